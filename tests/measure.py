#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs a command for tools/test, and prints its CPU time on standard error, including that of the daemons which it orphans.

    measure.py NICENESS COMMAND...

With autogroups (see sched(7)), a niceness counts only within a session, and meson gives every test its own. A command with a
niceness therefore runs in a session that has this niceness too.

Under SCHED_BATCH, a thread that wakes up does not preempt another, which saves context switches on a busy machine.
"""
import contextlib
import ctypes
import os
import signal
import subprocess
import sys

PR_SET_CHILD_SUBREAPER = 36


def main() -> int:
    niceness, command = int(sys.argv[1]), sys.argv[2:]
    new_session = niceness > 0 and os.getsid(0) != os.getpid()
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    os.nice(niceness)
    with contextlib.suppress(OSError):
        os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))
    child = None
    # These are sent to our whole process group. With a handler, the command also does not inherit a signal that our caller ignores.
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda received, _: os.killpg(child.pid, received) if new_session and child else None)
    child = subprocess.Popen(command, start_new_session=new_session)
    if niceness:
        with contextlib.suppress(OSError), open('/proc/%d/autogroup' % child.pid, 'w') as group:
            group.write(str(niceness))
    while (ended := os.wait())[0] != child.pid:
        pass
    with contextlib.suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    code, used = os.waitstatus_to_exitcode(ended[1]), os.times()
    print('\nCPU time: %.1f s' % (used.children_user + used.children_system), file=sys.stderr)
    return code if code >= 0 else 128 - code


if __name__ == '__main__':
    sys.exit(main())
