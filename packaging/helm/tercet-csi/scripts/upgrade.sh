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

trap exit TERM
status='' retry_at=0 wanted=$(client_checksum)
while true; do
    if ! is_mounted "$MOUNT_POINT" || [ ! -e "$client/serving" ]; then
        report "Tercet is not mounted on node $NODE; see the log of its mount pod."
        retry_at=0
    elif [ "$(<"$client/serving")" = "$wanted" ]; then
        report ok
    elif [ $SECONDS -ge $retry_at ]; then
        if output=$(install_client upgrade 2>&1 && tercet mount --upgrade "$MOUNT_POINT" 2>&1); then
            echo "$output"
            echo "$wanted" >"$client/serving"
            continue
        fi
        report "The client was not upgraded ($output). If this persists, drain node $NODE and replace its mount pod with a current one."
        retry_at=$((SECONDS + 60))
    fi
    sleep 2 &
    wait $!
done
