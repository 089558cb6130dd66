/* SPDX-License-Identifier: Apache-2.0 */
/* Implements static.h. */
#include "csi/static.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/base/text.h"
#include "common/wire/schema.h"
#include "csi/ids.h"
#include "csi/root.h"

#define RULES_MAX 256 /* Each publication examines all of them. */

enum access { ACCESS_NONE, ACCESS_READ, ACCESS_WRITE };

static struct rule {
    char *path;
    enum access access;
} rules[RULES_MAX];
static size_t n_rules;

static bool access_parse(const char *text, size_t len, enum access *ret)
{
    static const char *const names[] = {[ACCESS_NONE] = "none", [ACCESS_READ] = "ro", [ACCESS_WRITE] = "rw"};

    for (size_t i = 0; i < ARRAY_SIZE(names); i++) {
        if (strlen(names[i]) == len && strncmp(names[i], text, len) == 0) {
            *ret = (enum access)i;
            return true;
        }
    }
    return false;
}

const char *static_rules_parse(const char *text)
{
    ASSERT(n_rules == 0);
    while (n_rules < RULES_MAX) {
        struct rule *rule = &rules[n_rules++];
        const char *colon = strchrnul(text, ':'), *end = strchrnul(colon, ',');

        if (!*colon || !access_parse(colon + 1, (size_t)(end - colon - 1), &rule->access))
            return "expected PATH:ro, PATH:rw or PATH:none, separated by commas";
        rule->path = tc_asprintf("%.*s", (int)(colon - text), text);
        if (!id_is_plain_path(rule->path))
            return "expected absolute paths below /, without '.', '..' or extra slashes";
        if (!*end)
            return NULL;
        text = end + 1;
    }
    return "there are more than 256 entries";
}

/* The rule that limits the access to @path, or NULL if none allows any. */
static const struct rule *rule_of(const char *path)
{
    const struct rule *found = NULL;
    const char *nearest;

    for (const struct rule *r = rules; r < rules + n_rules; r++) {
        if (path_is_within(path, r->path) && (!found || strlen(r->path) > strlen(found->path)))
            found = r;
    }
    if (!found)
        return NULL;
    nearest = found->path;
    for (const struct rule *r = rules; r < rules + n_rules; r++) {
        if (r->access < found->access && (path_is_within(r->path, path) || strcmp(r->path, nearest) == 0))
            found = r;
    }
    return found;
}

/* Whether @dir or one of its ancestors on its mount is @top. All mounts have the same inode numbers. Returns 1, 0 or -1 with errno set. */
static int is_within(int dir, int top)
{
    char up[PATH_MAX + sizeof("/..")] = ".", *end = up + 1;
    struct stat wanted, at, parent;

    if (fstat(top, &wanted) < 0 || fstat(dir, &at) < 0)
        return -1;
    for (; at.st_ino != wanted.st_ino; at = parent) {
        end = stpcpy(end, "/..");
        if (fstatat(dir, up, &parent, 0) < 0) /* ENAMETOOLONG ends the loop before the buffer is full. */
            return -1;
        if (parent.st_dev != at.st_dev || parent.st_ino == at.st_ino)
            return 0;
    }
    return 1;
}

/* Compares the directories themselves, because an excluded one may have another path. @other is -1 if it could not be opened. */
static int check_separate(struct call *call, const struct volume *v, int other, const char *name)
{
    int r = other < 0 ? -1 : is_within(v->data, other);

    r = r ? r : is_within(other, v->data);
    if (r < 0)
        return call_fail(call, GRPC_UNAVAILABLE, "cannot compare volume %s with %s: %s", v->id, name, strerror(errno));
    (void)close(other);
    return r ? call_fail(call, GRPC_PERMISSION_DENIED, "%s cannot be a static volume, because it overlaps %s", v->id, name) : 0;
}

static int check_exclusions(struct call *call, const struct volume *v)
{
    struct open_how how = {.flags = O_PATH | O_DIRECTORY | O_CLOEXEC, .resolve = RESOLVE_IN_ROOT};
    int root = root_open(call);
    struct stat st;

    if (root < 0 || check_separate(call, v, root, "the driver's own directory") < 0)
        return -1;
    if (fstat(v->data, &st) < 0)
        return call_fail(call, GRPC_UNAVAILABLE, "cannot examine volume %s: %s", v->id, strerror(errno));
    if (ino_is_view(st.st_ino)) /* It could show an excluded directory under another path and inode number. */
        return call_fail(call, GRPC_PERMISSION_DENIED, "%s cannot be a static volume, because it is in a snapshot", v->id);
    for (const struct rule *r = rules; r < rules + n_rules; r++) {
        int excluded;

        if (r->access != ACCESS_NONE)
            continue;
        excluded = (int)syscall(SYS_openat2, v->guard, r->path, &how, sizeof(how));
        if ((excluded >= 0 || (errno != ENOENT && errno != ENOTDIR)) && check_separate(call, v, excluded, r->path) < 0)
            return -1;
    }
    return 0;
}

int static_open(struct call *call, const char *id, bool writable, struct volume *out)
{
    const struct rule *rule = rule_of(id);

    if (!id_is_plain_path(id))
        return call_fail(call, GRPC_INVALID_ARGUMENT, "invalid volumeHandle %s: expected a path without '.', '..' or extra slashes", id);
    if (!rule)
        return call_fail(call, GRPC_PERMISSION_DENIED, "%s is not allowed as a static volume; add it to the chart's staticDirectories", id);
    if (rule->access == ACCESS_NONE)
        return call_fail(call, GRPC_PERMISSION_DENIED, "%s cannot be a static volume, because it overlaps %s", id, rule->path);
    if (rule->access == ACCESS_READ && writable)
        return call_fail(call, GRPC_PERMISSION_DENIED, "cannot publish %s for writing, because staticDirectories makes %s read-only; "
                         "give the PersistentVolume the access mode ReadOnlyMany or the mount option ro", id, rule->path);
    return volume_open(call, id, out) < 0 ? -1 : check_exclusions(call, out);
}
