# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2154,SC2164 # The script has set the variables, and errexit.
# What kubernetes-node and podman-node share: a Debian root directory that runs in namespaces and a cgroup of its own, with no route
# out. Such a script sets $kind, $debian_packages and $conda_packages, sources this file, defines the functions below, and calls main.
#
#   prepare_root    runs in the new root directory, before that becomes /
#   node_boot       runs on the node, and starts its services
#
# A second node in the subdirectory "worker" is stopped together with the first.

self=$(realpath "$0")
source_tree=$(realpath -m "$self/../../..")
dir=$(realpath -m "${TERCET_NODE_DIR:-${TERCET_BUILD:-$source_tree/build}/$kind-node}")
root=$dir/root
node_env=(env -i HOME=/root LANG=C.UTF-8 "PATH=/usr/sbin:/usr/bin:/opt/$kind/bin")

die() {
    echo "$kind-node: $*" >&2
    exit 1
}

wait_for() {
    local what=$1 deadline=$((SECONDS + 240))
    shift
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -lt $deadline ] || die "timed out waiting for $what; see the node's /var/log"
        sleep 1
    done
}

# On the machine

running() {
    [ -s "$dir/cgroup" ] && grep -qs 'populated 1' "$(<"$dir/cgroup")/cgroup.events"
}

stopped() {
    ! running
}

# Each step leaves a mark when it is complete, so that an interrupted installation is resumed.
cmd_install() {
    [ ! -e "$dir/installed" ] || return 0
    command -v debootstrap >/dev/null || die "debootstrap is not installed; run tools/install-deps --containers"
    command -v micromamba >/dev/null || die "micromamba is not in PATH. It installs programs that Debian lacks from" \
        "conda-forge. Install it as https://mamba.readthedocs.io describes, and try again."
    mkdir -p "$dir"
    if [ ! -e "$dir/bootstrapped" ]; then
        rm -rf --one-file-system "$root"
        unshare --mount --pid --fork --kill-child debootstrap --variant=minbase --include="$debian_packages" bookworm "$root"
        touch "$dir/bootstrapped"
    fi
    rm -rf --one-file-system "$root/opt/$kind"
    # shellcheck disable=SC2086 # This is a list.
    micromamba create -y -q -p "$root/opt/$kind" -c conda-forge $conda_packages
    touch "$dir/installed"
}

cmd_start() {
    [ -e "$dir/installed" ] || die "there is no node in $dir; run '$0 install' first"
    stopped || die "the node in $dir is already running; run '$0 stop', or choose another with TERCET_NODE_DIR"
    cmd_stop
    rm -f "$root"/var/log/{containerd,coredns,etcd,kube*,podman}.log
    trap cmd_stop EXIT
    power_on
    cmd_run one-node node-boot </dev/null
    trap - EXIT
}

# Creates the cgroup and the namespaces, in which only init runs at first.
power_on() {
    local hierarchy cgroup
    hierarchy=$(findmnt -fn -t cgroup2 -o TARGET) || die "cgroup2 is not mounted"
    cgroup=$(mktemp -d "$hierarchy$(sed -n 's/^0:://p' /proc/self/cgroup)/$kind.XXXXXX")
    echo "$cgroup" >"$dir/cgroup"
    install "$self" "$root/usr/sbin/one-node"
    install -m 644 "${self%/*}/node.sh" "$root/usr/sbin/"
    : >"$root/var/log/init.log"
    (
        echo $BASHPID >"$cgroup/cgroup.procs"
        exec setsid unshare --mount --net --pid --uts --ipc --cgroup --fork --kill-child "$self" node-init
    ) </dev/null >"$root/var/log/init.log" 2>&1 &
    wait_for "the namespaces" grep -qx ready "$root/var/log/init.log"
    pgrep -P $! >"$dir/pid"
}

cmd_run() (
    running || die "the node is not running"
    echo $BASHPID >"$(<"$dir/cgroup")/cgroup.procs"
    exec nsenter --target "$(<"$dir/pid")" --mount --net --pid --uts --ipc --cgroup --wd "${node_env[@]}" "$@"
)

power_off() {
    if running; then
        echo 1 >"$(<"$dir/cgroup")/cgroup.kill"
        wait_for "the node's processes to end" stopped
    fi
    if [ -s "$dir/cgroup" ] && [ -d "$(<"$dir/cgroup")" ]; then
        find "$(<"$dir/cgroup")" -depth -type d -delete
    fi
    rm -f "$dir"/{cgroup,pid}
}

cmd_stop() {
    [ ! -d "$dir/worker" ] || TERCET_NODE_DIR=$dir/worker "$self" stop
    power_off
    rm -rf --one-file-system "$root"/var/lib/{cluster,cni,containerd,containers,kubelet,tercet*} "$root"/var/log/{pods,containers}
}

# On the node

node_init() {
    mount --bind "$root" "$root"
    mkdir -p "$root"/{old,src}
    mount --bind -o ro "$source_tree" "$root/src"
    cd "$root"
    mount -t proc proc proc
    mount -t sysfs -o ro sysfs sys
    mount -t cgroup2 cgroup2 sys/fs/cgroup
    mount -t tmpfs tmpfs run
    mount -t tmpfs tmpfs dev/shm
    mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
    [ -e dev/fuse ] || mknod -m 666 dev/fuse c 10 229
    [ -e dev/kmsg ] || mkfifo dev/kmsg
    prepare_root
    pivot_root . old
    cd /src
    exec /usr/bin/env "${node_env[@]}" catatonit -- sh -ec 'umount -l /old; mount --make-rshared /; echo ready; sleep infinity 3<>/dev/kmsg'
}

daemon() {
    setsid "$@" </dev/null >>"/var/log/$1.log" 2>&1 &
    echo $! >"/run/$1.pid"
}

# A command runs the function cmd_COMMAND on the machine. Those that the first argument lists run node_COMMAND on the node instead.
main() {
    local own=" $1 " command=${2:-}
    shift
    [ $# -eq 0 ] || [ $EUID -eq 0 ] || die "the node needs root"
    if declare -F "cmd_${command//-/_}" >/dev/null; then
        "cmd_${command//-/_}" "${@:2}"
    elif [[ $own == *" $command "* ]]; then
        cmd_run one-node "node-$command" "${@:2}"
    elif [[ $command == node-init && $$ -eq 1 ]]; then
        node_init
    elif [[ " boot$own" == *" ${command#node-} "* && $self == /usr/sbin/one-node ]]; then
        "${command//-/_}" "${@:2}"
    else
        sed -n '3,/^set /s/^# \{0,1\}//p' "$self" >&2
        exit 2
    fi
}
