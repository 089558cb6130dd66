# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2154
# Mounts SERVERS:ROOT on MOUNT_POINT with OPTIONS. It replaces a dead mount, but never covers one that is still in use.
while is_mounted "$MOUNT_POINT"; do
    case $(stat -f "$MOUNT_POINT" 2>&1) in
    *"not connected" | *"connection abort")
        echo "Replacing the dead mount. Pods that were using it get ENOTCONN until they are replaced."
        umount --internal-only --no-canonicalize --lazy "$MOUNT_POINT"
        ;;
    *)
        echo "Another daemon serves ${MOUNT_POINT#/host} on this node; waiting until it is unmounted."
        sleep 5
        ;;
    esac
done

tercet-fuse "$SERVERS:/" /mnt --background
create_root
tercet umount /mnt

mkdir -p "$MOUNT_POINT"
install_client mount
exec "$client/tercet-fuse" "$SERVERS:$ROOT" "$MOUNT_POINT" "--options=$OPTIONS"
