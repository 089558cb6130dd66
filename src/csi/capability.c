/* SPDX-License-Identifier: Apache-2.0 */
/* Implements capability.h. All volumes of a node share one FUSE mount, so only the flags of a bind mount can differ between them. */
#include "csi/capability.h"

#include <string.h>
#include <sys/mount.h>

#include "common/base/base.h"
#include "common/base/units.h"

#define CONTEXT "context="

static const struct {
    const char *name;
    uint64_t attribute;
} flags[] = {
    {"ro", MOUNT_ATTR_RDONLY},     {"rw", 0},                       {"nosuid", MOUNT_ATTR_NOSUID},         {"nodev", MOUNT_ATTR_NODEV},
    {"noexec", MOUNT_ATTR_NOEXEC}, {"noatime", MOUNT_ATTR_NOATIME}, {"nodiratime", MOUNT_ATTR_NODIRATIME},
    {"nosymfollow", MOUNT_ATTR_NOSYMFOLLOW},
    /* Like rw, these name a default and lift no restriction. */
    {"defaults", 0}, {"relatime", 0}, {"atime", 0}, {"diratime", 0}, {"exec", 0}, {"async", 0}, {"_netdev", 0},
};

struct options {
    uint64_t attributes;
    const char *context;     /* the SELinux label of context=, or NULL */
    const char *unsupported; /* the first such option, with those that follow it, or NULL */
};

/* Returns the length of context=LABEL or context="LABEL" at @text, or 0 if neither is there. Only a quoted label can contain commas. */
static size_t context_parse(const char *text, struct options *out)
{
    const char *label, *end;
    size_t len;
    bool quoted;

    if (strncmp(text, CONTEXT, strlen(CONTEXT)) != 0 || out->context)
        return 0;
    quoted = text[strlen(CONTEXT)] == '"';
    label = text + strlen(CONTEXT) + quoted;
    len = strcspn(label, quoted ? "\"" : ",");
    if (len == 0 || (quoted && !label[len]))
        return 0;
    end = label + len + quoted;
    if (*end && *end != ',')
        return 0;
    out->context = tc_asprintf("%.*s", (int)len, label);
    return (size_t)(end - text);
}

/* Returns the length of the option at @text. */
static size_t flag_parse(const char *text, struct options *out)
{
    size_t len = strcspn(text, ","), i = 0;

    while (i < ARRAY_SIZE(flags) && (strlen(flags[i].name) != len || strncmp(flags[i].name, text, len) != 0))
        i++;
    if (i < ARRAY_SIZE(flags))
        out->attributes |= flags[i].attribute;
    else if (!out->unsupported)
        out->unsupported = text;
    return len;
}

static void options_parse(const char *text, struct options *out)
{
    while (*text) {
        size_t len = context_parse(text, out);

        text += len ? len : flag_parse(text, out);
        text += *text == ',';
    }
}

static struct options options_of(const Csi__V1__VolumeCapability *c)
{
    struct options options = {0};

    for (size_t i = 0; i < c->mount->n_mount_flags; i++)
        options_parse(c->mount->mount_flags[i], &options);
    return options;
}

uint64_t mount_attributes_parse(const char *text)
{
    struct options options = {0};

    options_parse(text, &options);
    return options.attributes;
}

bool capability_is_complete(const Csi__V1__VolumeCapability *c)
{
    return c && c->access_type_case != CSI__V1__VOLUME_CAPABILITY__ACCESS_TYPE__NOT_SET && c->access_mode &&
           c->access_mode->mode != ACCESS_MODE(UNKNOWN);
}

const char *capability_problem(const Csi__V1__VolumeCapability *c)
{
    const char *option;

    if (!capability_is_complete(c))
        return "a volume capability with an access type and an access mode is required";
    if (c->access_type_case != CSI__V1__VOLUME_CAPABILITY__ACCESS_TYPE_MOUNT)
        return "block volumes are not supported; use volumeMode: Filesystem";
    if (c->access_mode->mode == ACCESS_MODE(MULTI_NODE_SINGLE_WRITER) ||
        (unsigned)c->access_mode->mode > ACCESS_MODE(SINGLE_NODE_MULTI_WRITER))
        return "this access mode is not supported; use ReadWriteMany, ReadOnlyMany, ReadWriteOnce or ReadWriteOncePod";
    if (*c->mount->fs_type && strcmp(c->mount->fs_type, "tercet") != 0 && strcmp(c->mount->fs_type, "fuse.tercet") != 0)
        return "the filesystem type must be tercet or empty";
    if (*c->mount->volume_mount_group && !capability_group(c, &(gid_t){0}))
        return "the volume mount group (fsGroup) must be a numeric group ID";
    option = options_of(c).unsupported;
    if (option)
        return tc_asprintf("the mount option '%.*s' is not supported; a volume accepts ro, noexec, noatime, nodiratime, nosymfollow, "
                           "defaults such as relatime, and one context=LABEL, whereas Tercet's own options belong to the node's mount",
                           (int)strcspn(option, ",= "), option);
    return NULL;
}

bool capability_only_reads(const Csi__V1__VolumeCapability *c)
{
    return c->access_mode->mode == ACCESS_MODE(SINGLE_NODE_READER_ONLY) || c->access_mode->mode == ACCESS_MODE(MULTI_NODE_READER_ONLY);
}

uint64_t capability_attributes(const Csi__V1__VolumeCapability *c)
{
    return options_of(c).attributes | (capability_only_reads(c) ? MOUNT_ATTR_RDONLY : 0);
}

const char *capability_context(const Csi__V1__VolumeCapability *c)
{
    return options_of(c).context;
}

bool capability_group(const Csi__V1__VolumeCapability *c, gid_t *out)
{
    struct parsed group = parse_number(c->mount->volume_mount_group);

    *out = (gid_t)group.value;
    return !group.error && group.value < UINT32_MAX;
}

bool capability_is_exclusive(const Csi__V1__VolumeCapability *c)
{
    return c->access_mode->mode == ACCESS_MODE(SINGLE_NODE_WRITER) || c->access_mode->mode == ACCESS_MODE(SINGLE_NODE_READER_ONLY) ||
           c->access_mode->mode == ACCESS_MODE(SINGLE_NODE_SINGLE_WRITER);
}
