/* SPDX-License-Identifier: Apache-2.0 */
/* Walks a tree in sorted order and computes digests of each entry's extended attributes and content (see verify_scan.h). */
#include "mirror/verify_scan.h"

#include <endian.h>
#include <fcntl.h>
#include <limits.h>
#include <sodium.h>
#include <sys/xattr.h>
#include <unistd.h>
#include <uthash.h>
#include <xxhash.h>

#include "common/host/tree_walk.h"
#include "namespace/xattr_cache.h"

#define DIGEST_BYTES 32u
#define QUOTED_PATH_MAX ((size_t)1023)
#define PIECE 4096u
#define READ_BYTES (1u << 20)

struct first_link {
    uint64_t ino, path_hash;
    UT_hash_handle hh;
};

struct scan {
    int top, dir;          /* the latter has the current entry */
    struct tree_walk walk; /* The marks of a directory are the hash of its path. */
    uint32_t without;
    bool is_source, started;
    const char *name; /* of the current entry */
    struct stat st;
    uint64_t path_hash, dev;
    struct first_link *links;
    struct wire_arena pool; /* of the links */
    uint8_t xattrs[DIGEST_BYTES], content[DIGEST_BYTES];
    char names[XATTR_LIST_MAX];
    uint8_t buffer[READ_BYTES];
};

struct scan *scan_new(int top, uint32_t without, bool is_source)
{
    struct scan *s = tc_calloc(1, sizeof(*s));

    ASSERT(sodium_init() >= 0);
    s->pool.limit = SIZE_MAX;
    s->walk.enters_binds = true;
    s->top = s->dir = top;
    s->without = without;
    s->is_source = is_source;
    return s;
}

void scan_free(struct scan *s)
{
    HASH_CLEAR(hh, s->links);
    wire_arena_fini(&s->pool);
    walk_fini(&s->walk);
    free(s);
}

/* The path of the entry that was returned last. */
static const char *quoted_path(const struct scan *s)
{
    const int error = errno;
    char *path = walk_path(&s->walk, s->name);
    const char *quoted;

    path[MIN(strlen(path), QUOTED_PATH_MAX)] = '\0';
    quoted = cli_quote(path);
    free(path);
    errno = error;
    return quoted;
}

/* ---- moving through the tree ---- */

static int descend(struct scan *s)
{
    const int r = s->walk.depth ? walk_descend(&s->walk, s->name)
                                : walk_begin(&s->walk, openat(s->top, ".", O_PATH | O_DIRECTORY | O_CLOEXEC), ".");
    struct walk_level *l;
    nlink_t links = 2;

    errno = -r;
    if (r == -EXDEV)
        return mirror_fail_as(FAIL_REFUSED, "%s is a mount point", quoted_path(s));
    if (r < 0)
        return mirror_fail_errno("cannot list %s", quoted_path(s));
    l = walk_here(&s->walk);
    l->marks = s->path_hash;
    s->name = NULL;
    for (size_t i = 0; i < l->names[LIVE].n; i++)
        links += l->names[LIVE].entries[i].is_dir;
    if (s->is_source && links < s->st.st_nlink)
        return mirror_fail_as(FAIL_TOO_OLD, "the snapshot omits a directory with its own keys in %s; upgrade all metadata servers",
                              quoted_path(s));
    return 0;
}

static int ascend(struct scan *s)
{
    char *path = s->walk.depth > 1 ? walk_path(&s->walk, NULL) : NULL;
    const bool moved = walk_has_moved(&s->walk) || walk_leave(&s->walk) < 0;
    const int r = moved ? mirror_fail_as(FAIL_AGAIN, "%s was moved while it was being verified", cli_quote(path)) : 0;

    free(path);
    return r;
}

/* ---- describing an entry ---- */

static bool xattr_counts(const struct scan *s, const char *name)
{
    if (xattr_is_alias(name) || xattr_is_cache(name))
        return false;
    if (s->without)
        return xattr_is_copied(name, s->without);
    if (strncmp(name, "system.", 7) == 0)
        return strncmp(name, "system.posix_acl_", 17) == 0;
    return strcmp(name, "security.selinux") != 0 && strncmp(name, "btrfs.", 6) != 0;
}

/* The digests of the attributes are combined by XOR, because filesystems list them in different orders. */
static int digest_xattrs(struct scan *s, struct frame_record *r)
{
    char path[32 + NAME_MAX];
    ssize_t n;

    (void)snprintf(path, sizeof(path), "/proc/self/fd/%d/%s", s->dir, s->name);
    n = llistxattr(path, s->names, sizeof(s->names));
    r->unreadable = n < 0 && errno == E2BIG && s->is_source;
    if (n < 0)
        return errno == EOPNOTSUPP || r->unreadable ? 0 : -1;
    memset(s->xattrs, 0, sizeof(s->xattrs));
    for (const char *name = s->names; name < s->names + n; name += strlen(name) + 1) {
        size_t size = strlen(name) + 1;
        uint8_t digest[DIGEST_BYTES];
        ssize_t length;

        if (!xattr_counts(s, name))
            continue;
        memcpy(s->buffer, name, size);
        length = lgetxattr(path, name, s->buffer + size, XATTR_SIZE_MAX);
        if (length < 0)
            return -1;
        (void)crypto_generichash(digest, sizeof(digest), s->buffer, size + (size_t)length, NULL, 0);
        for (size_t i = 0; i < sizeof(digest); i++)
            s->xattrs[i] ^= digest[i];
        r->xattrs = (struct wire_bin){s->xattrs, DIGEST_BYTES};
    }
    return 0;
}

static int digest_target(struct scan *s, struct frame_record *r)
{
    ssize_t n = readlinkat(s->dir, s->name, (char *)s->buffer, sizeof(s->buffer));

    if (n < 0)
        return -1;
    (void)crypto_generichash(s->content, DIGEST_BYTES, s->buffer, (size_t)n, NULL, 0);
    r->content = (struct wire_bin){s->content, DIGEST_BYTES};
    return 0;
}

static uint64_t first_link_of(struct scan *s)
{
    uint64_t ino = s->st.st_ino;
    struct first_link *link;

    HASH_FIND(hh, s->links, &ino, sizeof(ino), link);
    if (link)
        return link->path_hash;
    link = pool_alloc(&s->pool, sizeof(*link));
    link->ino = ino;
    link->path_hash = s->path_hash;
    HASH_ADD(hh, s->links, ino, sizeof(link->ino), link);
    return 0;
}

static int describe(struct scan *s, struct scan_entry *ret)
{
    struct stat st;

    if (fstatat(s->dir, s->name, &s->st, AT_SYMLINK_NOFOLLOW) < 0)
        return mirror_fail_errno("cannot examine %s", quoted_path(s));
    s->dev = s->walk.depth ? s->dev : s->st.st_dev;
    if (S_ISDIR(s->st.st_mode) && s->st.st_dev != s->dev)
        return mirror_fail_as(FAIL_REFUSED, "%s is a mount point", quoted_path(s));
    st = s->st;
    if (s->is_source && stat_absorb_acl(s->dir, s->name, s->without, &st) < 0)
        return mirror_fail_errno("cannot read the ACL of %s", quoted_path(s));
    if (s->without)
        stat_reduce(&st, s->without);
    *ret = (struct scan_entry){
        .record = {.depth = (uint32_t)s->walk.depth, .name = wire_str_of(s->name), .mode = st.st_mode, .uid = st.st_uid, .gid = st.st_gid,
                   .size = S_ISREG(st.st_mode) ? (uint64_t)st.st_size : 0, .rdev = st.st_rdev, .seconds = st.st_mtim.tv_sec,
                   .nanoseconds = (uint32_t)st.st_mtim.tv_nsec},
        .path_hash = s->path_hash,
        .ino = st.st_ino,
        .has_links = !S_ISDIR(st.st_mode) && st.st_nlink > 1};
    ret->record.link = ret->has_links ? first_link_of(s) : 0;
    if (digest_xattrs(s, &ret->record) < 0 || (S_ISLNK(st.st_mode) && digest_target(s, &ret->record) < 0))
        return mirror_fail_errno("cannot read the attributes of %s", quoted_path(s));
    return 1;
}

int scan_next(struct scan *s, struct scan_entry *ret)
{
    struct walk_entry e;

    if (!s->started) {
        s->started = true;
        s->name = ".";
        return describe(s, ret);
    }
    if (S_ISDIR(s->st.st_mode) && descend(s) < 0)
        return -1;
    s->st.st_mode = 0;
    while (s->walk.depth && !walk_next(&s->walk, &e)) {
        if (ascend(s) < 0)
            return -1;
    }
    if (s->walk.depth == 0)
        return 0;
    s->dir = walk_here(&s->walk)->fd[LIVE];
    s->name = e.name;
    s->path_hash = XXH3_64bits_withSeed(s->name, strlen(s->name), walk_here(&s->walk)->marks) | 1;
    return describe(s, ret);
}

/* ---- content ---- */

/* The digest covers each piece that is not all zeros, with its offset, so it does not depend on where the holes are. */
static void digest_pieces(crypto_generichash_state *state, const uint8_t *data, size_t n, uint64_t offset)
{
    for (size_t at = 0; at < n; at += PIECE) {
        size_t length = MIN(n - at, (size_t)PIECE);
        uint64_t position = htole64(offset + at);

        if (data[at] == 0 && memcmp(data + at, data + at + 1, length - 1) == 0)
            continue;
        (void)crypto_generichash_update(state, (const uint8_t *)&position, sizeof(position));
        (void)crypto_generichash_update(state, data + at, length);
    }
}

static int digest_file(struct scan *s, int fd, uint64_t size)
{
    crypto_generichash_state state;

    (void)crypto_generichash_init(&state, NULL, 0, DIGEST_BYTES);
    for (uint64_t at = 0; at < size;) {
        off_t data = size - at > READ_BYTES ? lseek(fd, (off_t)at, SEEK_DATA) : (off_t)at;
        size_t n, done = 0;

        if (data < 0 && errno == ENXIO)
            break;
        at = data < 0 ? at : MIN((uint64_t)data, size) / PIECE * PIECE;
        n = MIN(size - at, (uint64_t)READ_BYTES);
        while (done < n) {
            ssize_t got = pread(fd, s->buffer + done, n - done, (off_t)(at + done));

            if (got <= 0) {
                errno = got == 0 ? EIO : errno;
                return -1;
            }
            done += (size_t)got;
        }
        digest_pieces(&state, s->buffer, n, at);
        at += n;
    }
    return crypto_generichash_final(&state, s->content, DIGEST_BYTES);
}

int scan_content(struct scan *s, struct scan_entry *e)
{
    int fd, r;

    if (!S_ISREG(e->record.mode) || e->record.link || e->record.size == 0)
        return 0;
    fd = openat(s->dir, s->name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0)
        return -1;
    (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED); /* The disk is to be verified, not the page cache. */
    r = digest_file(s, fd, e->record.size);
    close_fd(&fd);
    e->record.content = (struct wire_bin){s->content, r == 0 ? DIGEST_BYTES : 0};
    return r;
}
