# SPDX-License-Identifier: Apache-2.0
"""Starts tercet-csi, and calls it through Debian's gRPC library for Python, which shares no code with the driver.

    with Driver(directory, root, '--controller') as d:
        volume = d.CreateVolume(name='a', capacity_range={'required_bytes': 1 << 30}, volume_capabilities=[capability()]).volume
        fails('INVALID_ARGUMENT', d.DeleteVolume, volume_id='')
        pending = d.DeleteVolume.future(volume_id=volume.volume_id, timeout=5)

Import this module before doing any work, because it restarts the test under Debian's Python if the current one lacks gRPC.
Do not call os.fork() afterwards, or pass a user, a group or preexec_fn to subprocess: Debian 13's gRPC deadlocks in its fork handler.
"""
import os, socket, sys

try:
    os.environ.update(GRPC_ENABLE_FORK_SUPPORT='0', GRPC_VERBOSITY='NONE')
    import grpc
    from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
except ImportError:
    SYSTEM_PYTHON = '/usr/bin/python3'
    if sys.executable != SYSTEM_PYTHON and os.path.exists(SYSTEM_PYTHON):
        os.execv(SYSTEM_PYTHON, [SYSTEM_PYTHON, *sys.argv])
    grpc = None

from cluster import BUILD, Daemon, program, read, skip, wait_until

if not grpc:
    skip('python3-grpcio or python3-protobuf is not installed: tools/install-deps --tests')
if not os.path.exists(BUILD + '/tools/tercet-csi'):
    skip('tercet-csi is not built; it needs nghttp2 and protobuf-c')

POOL = descriptor_pool.DescriptorPool()
with open(BUILD + '/src/csi/csi.descriptors', 'rb') as descriptors:
    POOL.Add(descriptor_pb2.FileDescriptorSet.FromString(descriptors.read()).file[0])
METHODS = {m.name: m for service in POOL.FindFileByName('csi.proto').services_by_name.values() for m in service.methods}
message_class = getattr(message_factory, 'GetMessageClass', None) or message_factory.MessageFactory(POOL).GetPrototype


def capability(mode='MULTI_NODE_MULTI_WRITER', **mount):
    """A VolumeCapability for a mounted volume. @mount may have fs_type and mount_flags."""
    return {'mount': mount, 'access_mode': {'mode': mode}}


def fails(code, call, *args, **fields):
    """Asserts that the call fails with the named gRPC code, and returns the status message."""
    try:
        response = call(*args, **fields)
    except grpc.RpcError as e:
        assert e.code().name == code, 'expected %s, got %s: %s' % (code, e.code().name, e.details())
        assert e.details(), 'the status has no message'
        return e.details()
    raise AssertionError('expected %s, got the response {%s}' % (code, response))


class Method:
    """Takes the fields of the request as keyword arguments, with dictionaries for nested messages."""

    def __init__(self, channel, descriptor):
        service = descriptor.containing_service.full_name.replace('csi.v1.Registration', 'pluginregistration.Registration')
        self.path = '/%s/%s' % (service, descriptor.name)
        self.request = message_class(descriptor.input_type)
        self.stub = channel.unary_unary(self.path, self.request.SerializeToString, message_class(descriptor.output_type).FromString)

    def __call__(self, timeout=120, **fields):
        return self.stub(self.request(**fields), timeout=timeout)

    def future(self, timeout=120, **fields):
        return self.stub.future(self.request(**fields), timeout=timeout)


class Client:
    """One connection to a socket. Each method of csi.proto is an attribute."""

    def __init__(self, path):
        self.socket, self.channel = path, None
        self.reconnect()

    def reconnect(self):
        if self.channel:
            self.channel.close()
        self.channel = grpc.insecure_channel('unix:' + self.socket, [('grpc.use_local_subchannel_pool', 1), ('grpc.enable_http_proxy', 0),
                                                                     ('grpc.enable_retries', 0)])

    def __getattr__(self, name):
        if name not in METHODS:
            raise AttributeError(name)
        return Method(self.channel, METHODS[name])


class Driver(Daemon, Client):
    """A tercet-csi with its socket and its log in @directory, and the build's programs first in its PATH.

    @within begins the command line, for example ['env', 'NAME=VALUE'], and must execute the driver in the same process.
    """

    def __init__(self, directory, root, *options, name='csi', within=(), executable=None):
        Client.__init__(self, '%s/%s.sock' % (directory, name))
        command = [executable or program('tercet-csi'), '--endpoint=' + self.socket, '--root=' + root, *options]
        path = 'PATH=%s/tools:%s' % (BUILD, os.environ['PATH'])
        Daemon.__init__(self, name, ['env', path, *within, *command], '%s/%s.log' % (directory, name))

    def listens(self):
        assert self.alive(), read(self.log)
        with socket.socket(socket.AF_UNIX) as s:
            return s.connect_ex(self.socket) == 0

    def start(self):
        """Also starts the driver again after kill() or stop()."""
        super().start()
        wait_until('the socket of the driver', self.listens, 60, 0.01)
        self.reconnect()
        self.Probe()
        return self

    def children(self):
        """The process IDs of the running handlers and background jobs."""
        found = []
        for pid in filter(str.isdigit, os.listdir('/proc')):
            try:
                if int(read('/proc/%s/stat' % pid).rpartition(')')[2].split()[1]) == self.proc.pid:
                    found.append(int(pid))
            except (OSError, IndexError, UnicodeError):
                pass
        return found

    def __enter__(self):
        return self.start()

    def __exit__(self, kind, value, tb):
        self.channel.close()
        if kind:
            self.kill()
            print('---- %s ----\n%s' % (self.name, '\n'.join(read(self.log).split('\n')[-30:])), file=sys.stderr)
        elif self.alive():
            assert self.stop() == 0, read(self.log)
