# SPDX-License-Identifier: Apache-2.0
# The values of the chart. Only `servers` has no default. docs/guide/kubernetes.md explains how to install it.

# The metadata servers as HOST[:PORT], in a list or separated by commas: --set 'servers={m1,m2,m3}'.
# One is enough, but list them all, so that pods can start while one is down.
servers: ""

# The directory of the Tercet filesystem that holds the volumes. It is created if it is missing.
# Give each installation its own, and do not change it once there are volumes.
root: /k8s

# The image of packaging/container/Dockerfile. Give every build its own tag, because only a change of tag upgrades the pods.
image:
  repository: tercet
  tag: "" # The default is the chart's appVersion.
  pullPolicy: IfNotPresent # This also applies to the sidecars.
imagePullSecrets: [] # for example, [{name: registry}]

# Existing Secrets in the release's namespace, each with a key file named "key". Set both to "" for a cluster without keys.
keys:
  controllerSecret: tercet-csi-controller # from `tercet key add NAME --admin`
  nodeSecret: tercet-csi-node # from `tercet key add NAME`; not used if mount.mode is host

# Each node has one mount of `root`, and every volume is a bind mount of a directory in it.
mount:
  # With "pod", a DaemonSet runs the client. Volumes keep working while its pods are deleted or replaced, because a standby in the
  # driver's pod holds the mount too. This needs kernel.yama.ptrace_scope below 3. See "MOUNT PODS" in tercet-csi(8).
  #
  # With "host", you install the tercet package and a key on every node, and mount `root` yourself. Volumes then depend on no pod.
  # The line for /etc/fstab is:
  #   m1,m2,m3:/k8s  /var/lib/tercet-csi/root  tercet  _netdev,nofail,snapdir=none,containers=restricted  0 0
  mode: pod
  # The mount point on each node. The pods get its parent directory, which should hold nothing else.
  # In pod mode, the client's state is kept in PATH.client.
  path: /var/lib/tercet-csi/root
  # Further mount options for pod mode, such as [wait=60s]. They follow snapdir=none and containers=restricted, which keep pods away
  # from snapshots and the trash. An upgrade applies them, except for those that the kernel knows, which need a new mount.
  options: []
  # This is accepted for compatibility. The client always has the version of image.tag.
  imageTag: ""
  # The requests of the mount pods. They can have no limits, because a client that is throttled or killed stalls every volume on its node.
  resources:
    requests: {cpu: 100m, memory: 256Mi}

# The existing directories that static PersistentVolumes may name, with those below them (see examples/static.yaml and tercet-csi(8)).
# The access is ro, rw or none, and the nearest entry decides. No volume can overlap `root`; list that of another installation with none.
# With any entry, each node has a second mount, of everything that its key can reach, at mount.path followed by ".static".
# In pod mode, the DaemonSet static-mount provides it, and stays until you delete it. In host mode, add this line to /etc/fstab:
#   m1,m2,m3:/  /var/lib/tercet-csi/root.static  tercet  _netdev,nofail,snapdir=none,containers=restricted  0 0
staticDirectories: [] # for example, [{path: /datasets, access: ro}, {path: /projects, access: rw}]

# Whether the mount pods and the controller use their node's network, with its addresses and /etc/hosts.
# They can resolve the names of Services either way.
hostNetwork: true

# The name under which Kubernetes knows the driver. A second installation needs its own name, root, mount.path and class names.
driverName: csi.tercet

# The kubelet's --root-dir, without symbolic links. MicroK8s needs /var/snap/microk8s/common/var/lib/kubelet.
kubeletDir: /var/lib/kubelet

# The driver's pods on the nodes. The selector and the tolerations also apply to the mount pods, so drain a node before excluding it.
node:
  nodeSelector: {kubernetes.io/os: linux}
  tolerations: [{operator: Exists}]
  # How many nodes an upgrade changes at once, as a number or a percentage. Nodes that are down count too, so the default lets an upgrade
  # proceed while up to half of them are. Volumes in use keep working meanwhile.
  maxUnavailable: 51%
  # These three apply to the mount pods too. Some clusters, such as GKE, admit the system-* priority classes only in a namespace with a
  # ResourceQuota for them. Create one, or name another class here and for the controller. With "", the pods are evicted like any other.
  priorityClassName: system-node-critical
  affinity: {}
  podAnnotations: {}
  resources:
    requests: {cpu: 10m, memory: 32Mi}

# The pod that creates, expands and deletes volumes and snapshots. Existing volumes work without it.
controller:
  replicas: 1 # With more, one is active, and another takes over without waiting for Kubernetes to replace the pod of a failed node.
  priorityClassName: system-cluster-critical
  affinity: {}
  podAnnotations: {}
  nodeSelector: {kubernetes.io/os: linux}
  tolerations: []
  resources: # of the container that runs the driver and its private mount
    requests: {cpu: 10m, memory: 128Mi}

# The Kubernetes project's sidecars, which turn claims and VolumeSnapshots into calls to the controller.
# One with a metricsPort serves Prometheus metrics at /metrics, including the count, duration and result of its calls. The port is named
# after the sidecar and has no authentication. With hostNetwork it is a port of the node, so each replica needs its own node.
sidecars:
  provisioner:
    enabled: true
    image: registry.k8s.io/sig-storage/csi-provisioner:v6.3.0
    metricsPort: 0
  resizer:
    enabled: true
    image: registry.k8s.io/sig-storage/csi-resizer:v2.2.1
    metricsPort: 0
  # The snapshotter is left out unless the cluster has the VolumeSnapshot API. The chart installs neither its CRDs nor its controller.
  snapshotter:
    enabled: true
    image: registry.k8s.io/sig-storage/csi-snapshotter:v8.6.0
    metricsPort: 0
  # If SELinux denies the sidecars the socket of the privileged driver, give them its type: {type: spc_t}.
  seLinuxOptions: {}
  resources: # of each sidecar
    requests: {cpu: 10m, memory: 32Mi}

# Kubernetes does not let you change the parameters or the reclaim policy of a class. Delete the class before such an upgrade;
# existing volumes are not affected.
storageClass:
  create: true
  name: tercet
  default: false # whether claims that name no class get this one
  reclaimPolicy: Delete # or Retain
  # The owner and the mode of a new volume's top directory, and how long its deleted files stay in the trash (a duration, or "off").
  # Quote mode and trash, or use --set-string. A pod's fsGroup replaces the gid, and adds permissions for that group.
  # Without trash, deleted files are not kept but a deleted volume is. With "off", neither is.
  # The parameter class names a storage class from `tercet class list` for the volume's idle data.
  parameters: {} # for example, {uid: 1000, gid: 1000, mode: "0770", trash: "1d"}

# This class is created only together with the snapshotter.
volumeSnapshotClass:
  create: true
  name: tercet
  deletionPolicy: Delete # or Retain
