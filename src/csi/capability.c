/* SPDX-License-Identifier: Apache-2.0 */
/* Implements capability.h. All volumes of a node share one FUSE mount, so only the flags of a bind mount can differ between them. */
#include "csi/capability.h"

#include <string.h>
#include <sys/mount.h>

#include "common/base/base.h"

#define MODE(name) CSI__V1__VOLUME_CAPABILITY__ACCESS_MODE__MODE__##name

static const struct {
    const char *name;
    uint64_t attribute;
} flags[] = {
    {"ro", MOUNT_ATTR_RDONLY},     {"rw", 0},                       {"nosuid", MOUNT_ATTR_NOSUID},         {"nodev", MOUNT_ATTR_NODEV},
    {"noexec", MOUNT_ATTR_NOEXEC}, {"noatime", MOUNT_ATTR_NOATIME}, {"nodiratime", MOUNT_ATTR_NODIRATIME},
    {"nosymfollow", MOUNT_ATTR_NOSYMFOLLOW},
};

bool mount_attributes_parse(const char *options, uint64_t *out)
{
    bool supported = true;

    while (*options) {
        size_t len = strcspn(options, ","), i = 0;

        while (i < ARRAY_SIZE(flags) && (strlen(flags[i].name) != len || strncmp(flags[i].name, options, len) != 0))
            i++;
        if (i < ARRAY_SIZE(flags))
            *out |= flags[i].attribute;
        else
            supported = false;
        options += len + (options[len] == ',');
    }
    return supported;
}

static bool flags_parse(const Csi__V1__VolumeCapability__MountVolume *mount, uint64_t *out)
{
    for (size_t i = 0; i < mount->n_mount_flags; i++) {
        if (!mount_attributes_parse(mount->mount_flags[i], out))
            return false;
    }
    return true;
}

bool capability_is_complete(const Csi__V1__VolumeCapability *c)
{
    return c && c->access_type_case != CSI__V1__VOLUME_CAPABILITY__ACCESS_TYPE__NOT_SET && c->access_mode &&
           c->access_mode->mode != MODE(UNKNOWN);
}

const char *capability_problem(const Csi__V1__VolumeCapability *c)
{
    uint64_t attributes = 0;

    if (!capability_is_complete(c))
        return "a volume capability with an access type and an access mode is required";
    if (c->access_type_case != CSI__V1__VOLUME_CAPABILITY__ACCESS_TYPE_MOUNT)
        return "block volumes are not supported; use volumeMode: Filesystem";
    if (c->access_mode->mode == MODE(MULTI_NODE_SINGLE_WRITER) || (unsigned)c->access_mode->mode > MODE(SINGLE_NODE_MULTI_WRITER))
        return "this access mode is not supported; use ReadWriteMany, ReadOnlyMany, ReadWriteOnce or ReadWriteOncePod";
    if (*c->mount->fs_type && strcmp(c->mount->fs_type, "tercet") != 0 && strcmp(c->mount->fs_type, "fuse.tercet") != 0)
        return "the filesystem type must be tercet or empty";
    if (*c->mount->volume_mount_group)
        return "a volume mount group is not supported; set gid in the StorageClass";
    if (!flags_parse(c->mount, &attributes))
        return "a mount option is not supported; a volume accepts ro, rw, nosuid, nodev, noexec, noatime, nodiratime and nosymfollow, "
               "and Tercet's own options belong to the node's mount";
    return NULL;
}

uint64_t capability_attributes(const Csi__V1__VolumeCapability *c)
{
    bool reads = c->access_mode->mode == MODE(SINGLE_NODE_READER_ONLY) || c->access_mode->mode == MODE(MULTI_NODE_READER_ONLY);
    uint64_t attributes = reads ? MOUNT_ATTR_RDONLY : 0;

    (void)flags_parse(c->mount, &attributes);
    return attributes;
}

bool capability_is_exclusive(const Csi__V1__VolumeCapability *c)
{
    return c->access_mode->mode == MODE(SINGLE_NODE_WRITER) || c->access_mode->mode == MODE(SINGLE_NODE_READER_ONLY) ||
           c->access_mode->mode == MODE(SINGLE_NODE_SINGLE_WRITER);
}
