# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Mounts SERVERS:ROOT on MOUNT_POINT with OPTIONS, or takes the existing mount over. The arguments are passed on to tercet-fuse.
if [ "${1:-}" != --standby ]; then
    # This also keeps a pod with wrong servers or a wrong key from taking over.
    tercet-fuse "$SERVERS:/" /mnt --background
    create_root
    tercet umount /mnt
fi

is_mounted "$MOUNT_POINT" || mkdir -p "$MOUNT_POINT"
exec tercet-fuse "$SERVERS:$ROOT" "$MOUNT_POINT" "--options=$OPTIONS" --handover=/var/lib/tercet/handover.lock "$@"
