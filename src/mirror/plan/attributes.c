/* SPDX-License-Identifier: Apache-2.0 */
/* Reads and applies the attributes of mirrored files, leaving out those that the destination does without (see attributes.h). */
#include "mirror/plan/attributes.h"

#include <fcntl.h>
#include <limits.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "common/base/le.h"
#include "namespace/acl.h"
#include "namespace/xattr_cache.h"

#define PROC_PATH_MAX (32 + NAME_MAX)

static const char *const without_names[] = {"owners", "acls", "xattrs", "subseconds", "versions"};

int without_parse(const char *text, uint32_t *ret)
{
    *ret = 0;
    for (const char *word = text; *word;) {
        size_t n = strcspn(word, ","), i = 0;

        while (i < ARRAY_SIZE(without_names) && (strlen(without_names[i]) != n || strncmp(without_names[i], word, n) != 0))
            i++;
        if (i == ARRAY_SIZE(without_names))
            return mirror_fail_as(FAIL_INPUT, "invalid --without: expected a list of owners, acls, xattrs, subseconds and versions");
        *ret |= 1u << i;
        word += n + (word[n] == ',');
    }
    return 0;
}

const char *without_format(uint32_t without, char out[48])
{
    size_t n = 0;

    *out = '\0';
    for (size_t i = 0; i < ARRAY_SIZE(without_names); i++) {
        if (without & 1u << i)
            n += (size_t)snprintf(out + n, 48 - n, "%s%s", n ? "," : "", without_names[i]);
    }
    return out;
}

static bool has_prefix(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

bool xattr_is_alias(const char *name)
{
    return strcmp(name, "trusted.SGI_ACL_FILE") == 0 || strcmp(name, "trusted.SGI_ACL_DEFAULT") == 0;
}

/* SELinux labels belong to the policy of each host. An access ACL would take back the access that WITHOUT_OWNERS grants. */
bool xattr_is_copied(const char *name, uint32_t without)
{
    if (strcmp(name, ACL_ACCESS) == 0 || strcmp(name, ACL_DEFAULT) == 0)
        return !(without & (WITHOUT_ACLS | WITHOUT_OWNERS));
    if (has_prefix(name, "trusted.") || (has_prefix(name, "security.") && strcmp(name, "security.selinux") != 0))
        return !(without & (WITHOUT_XATTRS | WITHOUT_OWNERS));
    return has_prefix(name, "user.") && !(without & WITHOUT_XATTRS);
}

void stat_reduce(struct stat *st, uint32_t without)
{
    if (without & WITHOUT_OWNERS) {
        st->st_uid = st->st_gid = 0;
        st->st_mode = (st->st_mode & ~(mode_t)(S_ISUID | S_ISGID)) | (S_ISDIR(st->st_mode) ? S_IRWXU : S_IRUSR | S_IWUSR);
    }
    if (without & WITHOUT_SUBSECONDS)
        st->st_mtim.tv_nsec = 0;
}

/* ---- extended attributes ---- */

struct xattr {
    const char *name;
    struct wire_bin value;
};

/* Takes the first one off @list. Returns false at the end, and if the list is malformed. */
static bool xattr_take(struct wire_bin *list, struct xattr *ret)
{
    const uint8_t *end = list->n ? memchr(list->p, 0, list->n) : NULL;
    uint32_t header = end ? (uint32_t)(end - list->p) + 5 : 0, length;

    if (!end || header > list->n)
        return false;
    length = get32(end + 1);
    if (length > list->n - header)
        return false;
    *ret = (struct xattr){(const char *)list->p, {list->p + header, length}};
    *list = (struct wire_bin){list->p + header + length, list->n - header - length};
    return true;
}

static bool xattrs_have(struct wire_bin list, const char *name)
{
    for (struct xattr x; xattr_take(&list, &x);) {
        if (strcmp(x.name, name) == 0)
            return true;
    }
    return false;
}

static int by_text(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

/* Most kernels have no calls for extended attributes that take a directory descriptor. */
static const char *proc_path(int dir, const char *name, char out[PROC_PATH_MAX])
{
    (void)snprintf(out, PROC_PATH_MAX, "/proc/self/fd/%d/%s", dir, name);
    return out;
}

/* The group bits of a file with an ACL are its mask. Without the ACL, a named user or group would count as the group or as others. */
int stat_absorb_acl(int dir, const char *name, uint32_t without, struct stat *st)
{
    static uint8_t value[XATTR_SIZE_MAX];
    const mode_t mask = (st->st_mode & S_IRWXG) >> 3;
    mode_t group = mask, others = st->st_mode & S_IRWXO;
    char path[PROC_PATH_MAX];
    struct acl_item item;
    ssize_t n;

    if (xattr_is_copied(ACL_ACCESS, without) || S_ISLNK(st->st_mode))
        return 0;
    n = lgetxattr(proc_path(dir, name, path), ACL_ACCESS, value, sizeof(value));
    if (n < 0 || acl_check((struct wire_bin){value, (uint32_t)n}) < 0)
        return n >= 0 || errno == ENODATA || errno == EOPNOTSUPP ? 0 : -1;
    for (uint32_t i = 0; acl_item((struct wire_bin){value, (uint32_t)n}, i, &item); i++) {
        if (item.tag == ACL_USER || item.tag == ACL_GROUP_OBJ)
            group &= item.perm;
        if (item.tag == ACL_USER || item.tag == ACL_GROUP)
            others &= item.perm & mask;
    }
    st->st_mode = (st->st_mode & ~(mode_t)(S_IRWXG | S_IRWXO)) | group << 3 | others;
    return 0;
}

static int xattrs_read(const char *path, uint32_t without, struct wire_arena *pool, struct wire_bin *ret)
{
    static char list[XATTR_LIST_MAX], value[XATTR_SIZE_MAX];
    ssize_t length = llistxattr(path, NULL, 0);
    const char **names = NULL;
    char *all = NULL;
    size_t n = 0, used = 0;

    *ret = (struct wire_bin){0};
    if (length > 0)
        length = llistxattr(path, list, sizeof(list));
    if (length <= 0)
        return length == 0 || errno == EOPNOTSUPP ? 0 : -1;
    for (const char *name = list; name < list + length; name += strlen(name) + 1) {
        names = array_grow(names, n, sizeof(*names));
        names[n] = name;
        n += xattr_is_copied(name, without) && !xattr_is_alias(name) && !xattr_is_cache(name);
    }
    qsort(names, n, sizeof(*names), by_text);
    for (size_t i = 0; i < n && (length = lgetxattr(path, names[i], value, sizeof(value))) >= 0; i++) {
        size_t name_size = strlen(names[i]) + 1;

        all = tc_realloc(all, used + name_size + 4 + (size_t)length);
        memcpy(all + used, names[i], name_size);
        put32((uint8_t *)all + used + name_size, (uint32_t)length);
        memcpy(all + used + name_size + 4, value, (size_t)length);
        used += name_size + 4 + (size_t)length;
    }
    if (used)
        *ret = (struct wire_bin){(const uint8_t *)pool_copy(pool, all, used), (uint32_t)used};
    free(names);
    free(all);
    return length < 0 ? -1 : 0;
}

bool bin_equal(struct wire_bin a, struct wire_bin b)
{
    return a.n == b.n && (a.n == 0 || memcmp(a.p, b.p, a.n) == 0);
}

static void note_failure(int result, int *first_error)
{
    if (result < 0 && *first_error == 0)
        *first_error = errno;
}

static int xattrs_apply(const char *path, uint32_t without, struct wire_bin wanted)
{
    struct wire_arena pool = {.limit = SIZE_MAX};
    struct wire_bin present;
    struct xattr x;
    int error = 0;

    note_failure(xattrs_read(path, without & ~(uint32_t)WITHOUT_ACLS, &pool, &present), &error); /* An inherited ACL is always removed. */
    if (error == 0 && !bin_equal(present, wanted)) {
        while (xattr_take(&present, &x)) {
            if (!xattrs_have(wanted, x.name))
                note_failure(lremovexattr(path, x.name), &error);
        }
        while (xattr_take(&wanted, &x)) {
            if (!xattr_is_alias(x.name))
                note_failure(lsetxattr(path, x.name, x.value.p, x.value.n, 0), &error);
        }
    }
    wire_arena_fini(&pool);
    errno = error;
    return error ? -1 : 0;
}

/* ---- all attributes ---- */

int attributes_read(int dir, const char *name, uint32_t without, struct wire_arena *pool, struct attributes *ret)
{
    char path[PROC_PATH_MAX], target[PATH_MAX];
    struct stat st;

    if (fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW) < 0 || stat_absorb_acl(dir, name, without, &st) < 0)
        return -1;
    stat_reduce(&st, without);
    *ret = (struct attributes){.mode = st.st_mode, .uid = st.st_uid, .gid = st.st_gid, .rdev = st.st_rdev, .mtime = st.st_mtim,
                               .size = S_ISREG(st.st_mode) ? (uint64_t)st.st_size : 0};
    if (S_ISLNK(st.st_mode)) {
        ssize_t n = readlinkat(dir, name, target, sizeof(target));

        if (n < 0)
            return -1;
        ret->target = pool_copy(pool, target, (size_t)n);
    }
    return xattrs_read(proc_path(dir, name, path), without, pool, &ret->xattrs);
}

/* A change of owner clears capabilities and the setuid bit, and an ACL changes the mode, which determines the order. */
int attributes_apply(int dir, const char *name, uint32_t without, const struct attributes *a)
{
    const struct timespec times[2] = {{.tv_nsec = UTIME_OMIT}, a->mtime};
    char path[PROC_PATH_MAX];
    struct stat st;
    int error = 0;

    if (fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
        return -1;
    if ((st.st_mode & S_IFMT) != (a->mode & S_IFMT)) {
        errno = ESTALE;
        return -1;
    }
    if (!(without & WITHOUT_OWNERS) && (st.st_uid != a->uid || st.st_gid != a->gid) &&
        fchownat(dir, name, a->uid, a->gid, AT_SYMLINK_NOFOLLOW) < 0)
        return -1; /* The setuid bit must not be set for another owner. */
    note_failure(xattrs_apply(proc_path(dir, name, path), without, a->xattrs), &error);
    if (fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
        return -1;
    if (!S_ISLNK(st.st_mode) && st.st_mode != a->mode)
        note_failure(fchmodat(dir, name, a->mode & 07777, 0), &error);
    if (!same_time(st.st_mtim, a->mtime)) {
        note_failure(utimensat(dir, name, times, AT_SYMLINK_NOFOLLOW), &error);
        note_failure(fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW), &error);
    }
    errno = error ? error : EOVERFLOW;
    return error || !same_time(st.st_mtim, a->mtime) ? -1 : 0;
}

bool attributes_equal(const struct attributes *a, const struct attributes *b)
{
    return a->mode == b->mode && a->uid == b->uid && a->gid == b->gid && a->size == b->size && same_time(a->mtime, b->mtime) &&
           bin_equal(a->xattrs, b->xattrs);
}

bool attributes_valid(const struct attributes *a, uint32_t without)
{
    const uint32_t m = a->mode;
    struct wire_bin rest = a->xattrs;

    for (struct xattr x; xattr_take(&rest, &x);) {
        if (!xattr_is_copied(x.name, without))
            return false;
    }
    return rest.n == 0 && m <= 0177777 && a->size <= INT64_MAX && a->mtime.tv_nsec < (long)NS_PER_S &&
           (S_ISREG(m) || S_ISDIR(m) || S_ISLNK(m) || S_ISFIFO(m) || S_ISSOCK(m) || S_ISCHR(m) || S_ISBLK(m));
}
