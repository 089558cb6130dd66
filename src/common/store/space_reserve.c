/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements space_reserve.h. The open files of the underlying vfs are passed on as they are, except that they use this vfs's operations,
 * of which only writing differs. Several disk threads may find the disk full at once; each releases what it needs and retries.
 */
#include "common/store/space_reserve.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "common/base/log.h"

#define SPARE_PIECES 2u /* are released beyond what was asked for, because the filesystem needs some space for its own structures */

struct reserve {
    struct vfs vfs;
    struct vfs_ops ops;
    struct vfs *under;
    char *dir;
    pthread_mutex_t lock;
    bool looked;         /* whether the directory has been scanned to fill `have` */
    uint32_t have;       /* a bit for each piece that exists */
    uint64_t piece;      /* the size of one piece */
    uint64_t given;      /* the number of pieces ever released */
};

static struct reserve *of(struct vfs *v)
{
    return container_of(v, struct reserve, vfs);
}

static char *piece_path(const struct reserve *b, unsigned i)
{
    return tc_asprintf("%s/ballast/%02u", b->dir, i);
}

/* ---- pieces; the caller holds the lock ---- */

static void look(struct reserve *b)
{
    for (unsigned i = 0; i < SPACE_RESERVE_FILES && !b->looked; i++) {
        char *path = piece_path(b, i);
        struct vfs_file *f;
        uint64_t size = 0;

        if (vfs_open(b->under, path, VFS_RDONLY, &f) == 0) {
            if (vfs_size(f, &size) == 0 && size) {
                b->have |= 1u << i;
                b->piece = size;
            }
            vfs_close(f);
        }
        free(path);
    }
    if (!b->looked) { /* A crash may have left the file of can_allocate(). */
        char *path = tc_asprintf("%s/ballast/probe", b->dir);

        (void)!vfs_unlink(b->under, path);
        free(path);
    }
    b->looked = true;
}

static unsigned pieces(const struct reserve *b)
{
    return (unsigned)__builtin_popcount(b->have);
}

/* Deletes the file @path, and cuts that string down to its directory. */
static int unlink_synced(struct reserve *b, char *path)
{
    int r = vfs_unlink(b->under, path);

    *strrchr(path, '/') = '\0';
    return r < 0 ? r : vfs_sync_dir(b->under, path); /* Some filesystems reuse the blocks only after this sync. */
}

/* Deletes one piece. Returns false if none was left. */
static bool give(struct reserve *b)
{
    look(b);
    for (unsigned i = SPACE_RESERVE_FILES; i-- > 0;) {
        char *path;
        int r;

        if (!(b->have & 1u << i))
            continue;
        path = piece_path(b, i);
        r = unlink_synced(b, path);
        free(path);
        b->have &= ~(1u << i);
        if (r < 0)
            continue;
        b->given++;
        return true;
    }
    return false;
}

static int make(struct reserve *b, unsigned i)
{
    char *path = piece_path(b, i);
    struct vfs_file *f;
    int r = vfs_open(b->under, path, VFS_RDWR | VFS_CREATE, &f), unlinked;

    if (r == 0) {
        r = vfs_allocate(f, b->piece);
        vfs_close(f);
        if (r < 0) {
            unlinked = vfs_unlink(b->under, path);
            (void)unlinked; /* If this fails, the file is empty or the next attempt reuses it. */
        }
    }
    free(path);
    return r;
}

/* Recreates up to @n missing pieces, as far as space allows. Returns the bytes that they take. */
static uint64_t make_some(struct reserve *b, unsigned n)
{
    char *dir = tc_asprintf("%s/ballast", b->dir);
    uint64_t taken = 0;

    for (unsigned i = 0; i < SPACE_RESERVE_FILES && n > 0; i++) {
        if (b->have & 1u << i)
            continue;
        if ((!taken && vfs_mkdir(b->under, dir) < 0) || make(b, i) < 0)
            break;
        b->have |= 1u << i;
        taken += b->piece;
        n--;
    }
    free(dir);
    return taken;
}

/* Recreates missing pieces, but leaves the size of one reserve free: another server on this disk may just have released that for itself. */
static void make_again(struct reserve *b, uint64_t total, uint64_t *avail)
{
    uint64_t left = space_reserve_size(total);

    b->piece = left / SPACE_RESERVE_FILES;
    if (b->piece && *avail > left + b->piece)
        *avail -= make_some(b, (unsigned)MIN((*avail - left) / b->piece, (uint64_t)SPACE_RESERVE_FILES));
}

/* ---- operations that may draw on the reserve ---- */

/*
 * Whether to retry an operation that returned @r, and that began when *@given pieces had been released. It releases a piece if necessary.
 */
static bool again(struct reserve *b, int r, uint64_t *given)
{
    bool more;

    if (r != -TC_E_NOSPC)
        return false;
    pthread_mutex_lock(&b->lock);
    more = b->given != *given; /* A piece that another thread has released may be enough. */
    if (!more) {
        if (b->have == (1u << SPACE_RESERVE_FILES) - 1)
            LOG_WARN("disk", "the disk is full; using the space reserved for the log and the index", "dir=%s", b->dir);
        more = give(b);
    }
    *given = b->given;
    pthread_mutex_unlock(&b->lock);
    return more;
}

static uint64_t given_so_far(struct reserve *b)
{
    uint64_t n;

    pthread_mutex_lock(&b->lock);
    n = b->given;
    pthread_mutex_unlock(&b->lock);
    return n;
}

/* While pieces are missing, VFS_GROWS files are created one at a time, and must leave a free inode for each missing piece. */
static int open_growing(struct reserve *b, const char *path, int flags, struct vfs_file **ret_file)
{
    struct vfs_disk d;
    bool refused;
    int r;

    pthread_mutex_lock(&b->lock);
    look(b);
    if (pieces(b) == SPACE_RESERVE_FILES || !(flags & VFS_CREATE)) {
        pthread_mutex_unlock(&b->lock);
        return vfs_open(b->under, path, flags, ret_file);
    }
    refused = vfs_disk(b->under, b->dir, &d) == 0 && d.files_free <= SPACE_RESERVE_FILES - pieces(b);
    r = vfs_open(b->under, path, refused ? flags & ~VFS_CREATE : flags, ret_file);
    pthread_mutex_unlock(&b->lock);
    return refused && r == -TC_E_NOENT ? -TC_E_NOSPC : r;
}

static int b_open(struct vfs *v, const char *path, int flags, struct vfs_file **ret_file)
{
    struct reserve *b = of(v);
    uint64_t given = given_so_far(b);
    int r;

    if (flags & VFS_GROWS)
        return open_growing(b, path, flags, ret_file);
    do
        r = vfs_open(b->under, path, flags, ret_file);
    while (again(b, r, &given));
    if (r == 0)
        (*ret_file)->vfs = v;
    return r;
}

static int b_pwritev(struct vfs_file *f, const struct iovec *iov, int n, uint64_t off)
{
    struct reserve *b = of(f->vfs);
    uint64_t given = given_so_far(b);
    int r;

    do
        r = b->under->ops->pwritev(f, iov, n, off);
    while (again(b, r, &given));
    return r;
}

static int b_rename(struct vfs *v, const char *from, const char *to)
{
    struct reserve *b = of(v);
    uint64_t given = given_so_far(b);
    int r;

    do
        r = vfs_rename(b->under, from, to);
    while (again(b, r, &given));
    return r;
}

static int b_mkdir(struct vfs *v, const char *path)
{
    struct reserve *b = of(v);
    uint64_t given = given_so_far(b);
    int r;

    do
        r = vfs_mkdir(b->under, path);
    while (again(b, r, &given));
    return r;
}

/* ---- free space ---- */

static int b_disk(struct vfs *v, const char *path, struct vfs_disk *ret)
{
    struct reserve *b = of(v);
    int r = vfs_disk(b->under, path, ret);
    uint64_t avail, held;
    unsigned before;

    if (r < 0)
        return r;
    avail = vfs_disk_room(ret);
    pthread_mutex_lock(&b->lock);
    look(b);
    before = pieces(b);
    make_again(b, ret->total, &avail);
    /* The reserve counts as free space for its owner, which withholds more than this from clients anyway. */
    held = pieces(b) * b->piece;
    ret->free = avail + held;
    if (ret->files_free != UINT64_MAX) /* It counts as inodes too, at the rate of vfs_disk_room(). */
        ret->files_free = ret->files_free - MIN(ret->files_free, pieces(b) - before) + (held + VFS_FILE_BYTES - 1) / VFS_FILE_BYTES;
    pthread_mutex_unlock(&b->lock);
    return 0;
}

static int b_space(struct vfs *v, const char *path, uint64_t *ret_total, uint64_t *ret_free)
{
    struct vfs_disk d;
    int r = b_disk(v, path, &d);

    if (r < 0)
        return r;
    *ret_total = d.total;
    *ret_free = d.free;
    return 0;
}

/* Whether this process can allocate @bytes. The caller holds the lock. */
static bool can_allocate(struct reserve *b, uint64_t bytes)
{
    char *path = tc_asprintf("%s/ballast/probe", b->dir);
    struct vfs_file *f;
    int r = vfs_open(b->under, path, VFS_RDWR | VFS_CREATE, &f);

    if (r == 0) {
        r = vfs_allocate(f, bytes);
        (void)!vfs_truncate(f, 0); /* The unlink would free a large file in steps, while writers wait for the lock. */
        vfs_close(f);
        if (unlink_synced(b, path) < 0)
            r = -TC_E_IO; /* The next attempt reuses the file. */
    }
    free(path);
    return r == 0;
}

/*
 * Whether @bytes can be written, if the disk reports @d although at least @expected bytes should be free. statvfs() omits the blocks that
 * ext4 keeps for root, and shows those that Btrfs and XFS have freed only after a while. Where it may be hiding released pieces, only an
 * attempt tells. That is avoided otherwise, because a failing attempt briefly takes the space that another server has released for itself.
 */
static bool has_bytes(struct reserve *b, const struct vfs_disk *d, uint64_t expected, uint64_t bytes)
{
    uint64_t piece = space_reserve_size(d->total) / SPACE_RESERVE_FILES, released = (SPACE_RESERVE_FILES - pieces(b)) * piece;

    if (d->free >= bytes)
        return true;
    return (d->free < piece || d->free < expected) && d->free + released >= bytes && can_allocate(b, bytes);
}

/*
 * On a nearly full disk, the free space may be what another server has just released for itself, so the space comes from this reserve as
 * far as possible. Nothing is released if even the whole reserve would not be enough. If the released space does not become usable, as for
 * a user other than root on an ext4 disk that root has filled, the rest of the reserve is kept.
 */
static int b_make_room(struct vfs *v, const char *path, uint64_t bytes)
{
    struct reserve *b = of(v);
    uint64_t inodes = space_reserve_inodes_for(bytes), before;
    unsigned given = 0;
    struct vfs_disk d = {0};
    int r;

    pthread_mutex_lock(&b->lock);
    look(b);
    r = vfs_disk(b->under, path, &d);
    before = d.free;
    if (r == 0 && (MIN(d.files_free, inodes) + pieces(b) < inodes ||
                   (d.free + pieces(b) * b->piece < bytes && !has_bytes(b, &d, 0, bytes))))
        r = -TC_E_NOSPC;
    while (r == 0) {
        uint64_t released = given * b->piece;
        bool lacks_bytes, futile;

        if (d.free >= bytes + space_reserve_size(d.total) || released >= bytes || !give(b)) {
            lacks_bytes = !has_bytes(b, &d, before + released, bytes);
            if (!lacks_bytes && d.files_free >= inodes) {
                r = (int)given;
                break;
            }
            futile = lacks_bytes && released >= bytes + SPARE_PIECES * b->piece;
            if (futile)
                LOG_WARN("disk", "released reserved space, but cannot use it; another program took it, or the filesystem keeps it for root",
                         "dir=%s", b->dir);
            if (futile || !give(b)) {
                r = -TC_E_NOSPC;
                break;
            }
        }
        given++;
        r = vfs_disk(b->under, path, &d);
    }
    pthread_mutex_unlock(&b->lock);
    return r;
}

static void b_room_used(struct vfs *v, int made, uint64_t bytes)
{
    struct reserve *b = of(v);
    uint64_t used;

    pthread_mutex_lock(&b->lock);
    used = b->piece ? (bytes + b->piece - 1) / b->piece : 0;
    if ((uint64_t)made > used)
        (void)make_some(b, (unsigned)made - (unsigned)used);
    pthread_mutex_unlock(&b->lock);
}

/* ---- operations that are passed through ---- */

static int b_unlink(struct vfs *v, const char *path)
{
    return vfs_unlink(of(v)->under, path);
}

static int b_rmdir(struct vfs *v, const char *path)
{
    return vfs_rmdir(of(v)->under, path);
}

static int b_sync_dir(struct vfs *v, const char *path)
{
    return of(v)->under->ops->sync_dir(of(v)->under, path);
}

static int b_list(struct vfs *v, const char *path, int (*fn)(void *arg, const char *name), void *arg)
{
    return vfs_list(of(v)->under, path, fn, arg);
}

static int b_lock(struct vfs *v, const char *path, struct vfs_file **ret_file)
{
    return vfs_lock(of(v)->under, path, ret_file);
}

static int b_device_open(struct vfs *v, const char *path, struct vfs_file **ret_file)
{
    return vfs_device_open(of(v)->under, path, ret_file);
}

struct vfs *space_reserve_new(struct vfs *under, const char *dir)
{
    struct reserve *b = tc_calloc(1, sizeof *b);

    b->under = under;
    b->dir = tc_strdup(dir);
    b->ops = *under->ops;
    b->ops.open = b_open;
    b->ops.pwritev = b_pwritev;
    b->ops.rename = b_rename;
    b->ops.mkdir = b_mkdir;
    b->ops.disk = b_disk;
    b->ops.space = b_space;
    b->ops.make_room = b_make_room;
    b->ops.room_used = b_room_used;
    b->ops.unlink = b_unlink;
    b->ops.rmdir = b_rmdir;
    b->ops.sync_dir = b_sync_dir;
    b->ops.list = b_list;
    b->ops.lock = b_lock;
    b->ops.device_open = b_device_open;
    b->vfs.ops = &b->ops;
    pthread_mutex_init(&b->lock, NULL);
    return &b->vfs;
}

void space_reserve_free(struct vfs *v)
{
    if (!v)
        return;
    pthread_mutex_destroy(&of(v)->lock);
    free(of(v)->dir);
    free(of(v));
}

uint64_t space_reserve_held(struct vfs *v, const char *dir)
{
    uint64_t held = 0;

    for (unsigned i = 0; i < SPACE_RESERVE_FILES; i++) {
        char *path = tc_asprintf("%s/ballast/%02u", dir, i);
        struct vfs_file *f;
        uint64_t size = 0;

        if (vfs_open(v, path, VFS_RDONLY, &f) == 0) {
            if (vfs_size(f, &size) == 0)
                held += size;
            vfs_close(f);
        }
        free(path);
    }
    return held;
}
