# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Runs the controller on a private mount. If either of them exits, so does the container, and the kubelet starts both again.
stop() {
    for pid in $driver $mount; do
        kill "$pid" 2>/dev/null || continue
        wait "$pid" || true
    done
    exit "$1"
}

driver='' mount=''
trap 'stop 0' TERM
rm -f /csi/csi.sock
tercet-fuse "$SERVERS:/" /mnt &
mount=$!
until is_mounted /mnt; do
    kill -0 $mount 2>/dev/null || exit 1
    sleep 0.1
done

# This blocks during an outage, and bash handles signals only while it waits for a background job.
create_root &
wait $!

tercet-csi --controller --endpoint=/csi/csi.sock "--root=/mnt$ROOT" "--name=$DRIVER_NAME" &
driver=$!
while kill -0 $driver && kill -0 $mount && is_mounted /mnt; do
    sleep 1 &
    wait $!
done 2>/dev/null
echo "The controller or its mount has exited."
stop 1
