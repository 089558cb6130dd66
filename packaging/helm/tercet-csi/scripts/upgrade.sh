# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2154
# Keeps the client on MOUNT_POINT at this image's version. The readiness probe fails with the text of /tmp/status unless that is "ok",
# so a rolling update stops at a node whose client cannot be upgraded. The driver beside this container keeps working.
report() {
    [ "$1" != "$status" ] || return 0
    status=$1
    echo "$status" >/tmp/status
    echo "Client status: $status"
}

# Looks at the running processes, because a daemon that crashes is replaced by the version that the mount pod began with.
client_is_current() {
    local name
    [ ! "$process/exe" -ef "$client/tercet-fuse" ] || return 0
    if [ "$(sha256sum <"$client/tercet-fuse")" = "$wanted" ]; then
        for process in /proc/[0-9]*; do
            if read -r name <"$process/comm" && [ "$name" = tercet-fuse ] && [ "$process/exe" -ef "$client/tercet-fuse" ]; then
                return 0
            fi
        done
    fi
    process=/none
    return 1
} 2>/dev/null

trap exit TERM
status='' process=/none retry_at=0 wanted=$(sha256sum <"$(command -v tercet-fuse)")
while true; do
    if ! is_mounted "$MOUNT_POINT"; then
        report "Tercet is not mounted on node $NODE; see the log of its mount pod."
        retry_at=0
    elif client_is_current; then
        report ok
    elif [ $SECONDS -ge $retry_at ]; then
        if output=$(install_client upgrade 2>&1 && tercet mount --upgrade "$MOUNT_POINT" 2>&1); then
            echo "$output"
        else
            report "The client was not upgraded ($output). If this persists, drain node $NODE and replace its mount pod with a current one."
        fi
        retry_at=$((SECONDS + 60)) # A new version that crashes at once must not exhaust the supervisor's restarts.
        continue
    elif [ "$status" = ok ]; then
        report "The client on node $NODE has restarted with another version, and will be upgraded within a minute."
    fi
    sleep 2 &
    wait $!
done
