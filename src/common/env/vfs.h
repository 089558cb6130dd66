/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The disk as logic sees it: blocking file operations, called from disk jobs (env.h) and at start-up,
 * never from the loop of a running daemon. Two implementations: POSIX files, and the simulated disk,
 * which keeps unsynced writes, sizes and directory entries apart and drops or tears them in a crash.
 *
 * Durability contract (that of POSIX and no more): bytes and size are durable after vfs_sync() of the
 * file; a created, renamed or removed name is durable after vfs_sync_dir() of its directory.
 *
 * Paths are relative to the root the vfs was made with, or absolute on the POSIX one. All calls return 0
 * or -TC_E_x (NOENT, EXIST, NOSPC, IO, ...). Thread safe; one file may be used by several threads.
 */
#pragma once

#include <sys/uio.h>

#include "common/base/base.h"
#include "common/base/error.h"
#include "common/base/test_rules.h"

enum {
    VFS_RDONLY = 0,
    VFS_RDWR = 1 << 0,
    VFS_CREATE = 1 << 1, /* create if absent */
    VFS_EXCL = 1 << 2,   /* with CREATE: fail with EXIST */
    VFS_TRUNC = 1 << 3,
    /* Past the page cache, where the filesystem can: memory, offset and length of reads and writes are multiples of DISK_ALIGN. What is
     * written needs its sync like all else. */
    VFS_DIRECT = 1 << 4,
    VFS_GROWS = 1 << 5, /* what users store: it is told of a full disk, and gets nothing of what is kept back (space_reserve.h) */
};

/* The filesystem that a path is on. */
struct vfs_disk {
    uint64_t total, free; /* bytes */
    uint64_t files_free;  /* so many more files can be made; UINT64_MAX: as many as there is room for */
    uint64_t id;          /* the same for all directories on it, and for no other's; 0: not known */
    bool few_files;       /* they run out before the bytes do */
};

/* Requests that a block device has completed, for any program. */
struct vfs_device_counts {
    uint64_t reads, writes;
};

#define VFS_FILE_BYTES (UINT64_C(1) << 20) /* what a file holds, at most: a chunk */

/* Room for chunks: bytes and files run out on their own. */
static inline uint64_t vfs_disk_room(const struct vfs_disk *d)
{
    return d->files_free < d->free / VFS_FILE_BYTES ? d->files_free * VFS_FILE_BYTES : d->free;
}

struct vfs;
struct vfs_file;

struct vfs_ops {
    int (*open)(struct vfs *v, const char *path, int flags, struct vfs_file **ret_file);
    void (*close)(struct vfs_file *f);
    /* Reads up to @len bytes; short only at the end of the file. Returns the count. */
    int64_t (*pread)(struct vfs_file *f, void *data, size_t len, uint64_t off);
    /* The same without waiting for a disk: AGAIN if not all of it is in memory. May be NULL: always AGAIN. */
    int64_t (*pread_nowait)(struct vfs_file *f, void *data, size_t len, uint64_t off);
    /* Is all of it in memory? Never waits for a disk. May be NULL: not to be known, no. */
    bool (*cached)(struct vfs_file *f, uint64_t off, size_t len);
    /* The next reads come from the disk, as far as the system can be told to. May be NULL. */
    void (*uncache)(struct vfs_file *f);
    /* All of it will be read soon: it may come into memory meanwhile. Waits for nothing. May be NULL. */
    void (*expect)(struct vfs_file *f);
    /* What was opened with VFS_DIRECT is as any other file from now on. May be NULL: it was so before. */
    int (*through_cache)(struct vfs_file *f);
    /* Writes all of it or fails. */
    int (*pwritev)(struct vfs_file *f, const struct iovec *iov, int n, uint64_t off);
    /* Starts writing the file's dirty pages to the disk. That makes nothing durable, and the next sync reports any error. May be NULL. */
    void (*write_out)(struct vfs_file *f);
    int (*sync)(struct vfs_file *f); /* fdatasync: bytes and size */
    int (*truncate)(struct vfs_file *f, uint64_t size);
    int (*punch)(struct vfs_file *f, uint64_t off, uint64_t len); /* keeps the size */
    int (*size)(struct vfs_file *f, uint64_t *ret_size);
    int (*rename)(struct vfs *v, const char *from, const char *to);
    int (*unlink)(struct vfs *v, const char *path);
    int (*mkdir)(struct vfs *v, const char *path); /* 0 if it exists already as a directory */
    int (*rmdir)(struct vfs *v, const char *path);
    int (*sync_dir)(struct vfs *v, const char *path);
    /* Calls @fn for every name in @path but . and .., in ascending name order; stops at non-zero. */
    int (*list)(struct vfs *v, const char *path, int (*fn)(void *arg, const char *name), void *arg);
    int (*space)(struct vfs *v, const char *path, uint64_t *ret_total, uint64_t *ret_free);
    /* More than space() says. May be NULL. */
    int (*disk)(struct vfs *v, const char *path, struct vfs_disk *ret);
    /* Have @bytes free on the disk: gives up what is kept back for that (space_reserve.h). Returns what to tell room_used(), or NOSPC: it
     * cannot be. May be NULL. */
    int (*make_room)(struct vfs *v, const char *path, uint64_t bytes);
    /* Of the room that was made (@made: as returned) @bytes were used; the rest is kept back again. May be NULL. */
    void (*room_used)(struct vfs *v, int made, uint64_t bytes);
    /* The file is @len zeros, and has its place on the disk. May be NULL: they are written. */
    int (*allocate)(struct vfs_file *f, uint64_t len);
    /* Opens the I/O statistics of the block device that holds @path, for device_counts(). May be NULL: there are none. */
    int (*device_open)(struct vfs *v, const char *path, struct vfs_file **ret_file);
    /* Never waits for the disk. */
    int (*device_counts)(struct vfs_file *f, struct vfs_device_counts *ret);
    /* Exclusive advisory lock on the (created) file, held until close. LOCKED_DIR if another process has it. */
    int (*lock)(struct vfs *v, const char *path, struct vfs_file **ret_file);
};

struct vfs {
    const struct vfs_ops *ops;
};

TC_MUST_CHECK static inline int vfs_open(struct vfs *v, const char *path, int flags, struct vfs_file **ret_file)
{
    return v->ops->open(v, path, flags, ret_file);
}

struct vfs_file {
    struct vfs *vfs;
};

/* Accepts NULL. */
static inline void vfs_close(struct vfs_file *f)
{
    if (f)
        f->vfs->ops->close(f);
}

TC_MUST_CHECK static inline int64_t vfs_pread(struct vfs_file *f, void *data, size_t len, uint64_t off)
{
    return f->vfs->ops->pread(f, data, len, off);
}

/* What is at hand in memory may be read on the loop: AGAIN says to use a job instead. */
TC_MUST_CHECK static inline int64_t vfs_pread_nowait(struct vfs_file *f, void *data, size_t len, uint64_t off)
{
    return f->vfs->ops->pread_nowait ? f->vfs->ops->pread_nowait(f, data, len, off) : -TC_E_AGAIN;
}

static inline bool vfs_cached(struct vfs_file *f, uint64_t off, size_t len)
{
    return f->vfs->ops->cached && f->vfs->ops->cached(f, off, len);
}

static inline void vfs_uncache(struct vfs_file *f)
{
    if (f->vfs->ops->uncache)
        f->vfs->ops->uncache(f);
}

static inline void vfs_expect(struct vfs_file *f)
{
    if (f->vfs->ops->expect)
        f->vfs->ops->expect(f);
}

TC_MUST_CHECK static inline int vfs_through_cache(struct vfs_file *f)
{
    return f->vfs->ops->through_cache ? f->vfs->ops->through_cache(f) : 0;
}

TC_MUST_CHECK static inline int vfs_pwritev(struct vfs_file *f, const struct iovec *iov, int n, uint64_t off)
{
    return f->vfs->ops->pwritev(f, iov, n, off);
}

TC_MUST_CHECK static inline int vfs_pwrite(struct vfs_file *f, const void *data, size_t len, uint64_t off)
{
    struct iovec iov = {(void *)(uintptr_t)data, len};

    return f->vfs->ops->pwritev(f, &iov, 1, off);
}

static inline void vfs_write_out(struct vfs_file *f)
{
    if (f->vfs->ops->write_out)
        f->vfs->ops->write_out(f);
}

TC_MUST_CHECK static inline int vfs_sync(struct vfs_file *f)
{
    return f->vfs->ops->sync(f);
}

TC_MUST_CHECK static inline int vfs_truncate(struct vfs_file *f, uint64_t size)
{
    return f->vfs->ops->truncate(f, size);
}

TC_MUST_CHECK static inline int vfs_punch(struct vfs_file *f, uint64_t off, uint64_t len)
{
    return f->vfs->ops->punch(f, off, len);
}

TC_MUST_CHECK static inline int vfs_size(struct vfs_file *f, uint64_t *ret_size)
{
    return f->vfs->ops->size(f, ret_size);
}

TC_MUST_CHECK static inline int vfs_rename(struct vfs *v, const char *from, const char *to)
{
    return v->ops->rename(v, from, to);
}

TC_MUST_CHECK static inline int vfs_unlink(struct vfs *v, const char *path)
{
    return v->ops->unlink(v, path);
}

TC_MUST_CHECK static inline int vfs_mkdir(struct vfs *v, const char *path)
{
    return v->ops->mkdir(v, path);
}

TC_MUST_CHECK static inline int vfs_rmdir(struct vfs *v, const char *path)
{
    return v->ops->rmdir(v, path);
}

TC_MUST_CHECK static inline int vfs_sync_dir(struct vfs *v, const char *path)
{
    return v->ops->sync_dir(v, path);
}

TC_MUST_CHECK static inline int vfs_list(struct vfs *v, const char *path,
                                         int (*fn)(void *arg, const char *name), void *arg)
{
    return v->ops->list(v, path, fn, arg);
}

TC_MUST_CHECK static inline int vfs_space(struct vfs *v, const char *path, uint64_t *ret_total, uint64_t *ret_free)
{
    return v->ops->space(v, path, ret_total, ret_free);
}

/* Fails on filesystems that have no block device of their own, such as btrfs, ZFS and tmpfs. */
TC_MUST_CHECK static inline int vfs_device_open(struct vfs *v, const char *path, struct vfs_file **ret_file)
{
    return v->ops->device_open ? v->ops->device_open(v, path, ret_file) : -TC_E_NOENT;
}

TC_MUST_CHECK static inline int vfs_device_counts(struct vfs_file *f, struct vfs_device_counts *ret)
{
    return f->vfs->ops->device_counts(f, ret);
}

/* What vfs_space() says, and what limits it. */
TC_MUST_CHECK int vfs_disk(struct vfs *v, const char *path, struct vfs_disk *ret);
TC_MUST_CHECK int vfs_make_room(struct vfs *v, const char *path, uint64_t bytes);
static inline void vfs_room_used(struct vfs *v, int made, uint64_t bytes)
{
    if (made > 0)
        v->ops->room_used(v, made, bytes);
}

TC_MUST_CHECK int vfs_allocate(struct vfs_file *f, uint64_t len);

TC_MUST_CHECK static inline int vfs_lock(struct vfs *v, const char *path, struct vfs_file **ret_file)
{
    return v->ops->lock(v, path, ret_file);
}

/* Make a directory (or find it) durably: its parent is synced, too. The parent must exist. */
TC_MUST_CHECK int vfs_make_dir(struct vfs *v, const char *path);

/* The POSIX implementation: one per process, stateless. Static storage. */
struct vfs *vfs_posix(void);

#ifdef TC_TEST_RULES_BUILD
/* Any one sync may be left out, to show that its absence is noticed (test_rules.h). */
#define vfs_sync(f) (tc_sync_off(__FILE__, __func__, "vfs_sync(" #f ")") ? 0 : vfs_sync(f))
#define vfs_sync_dir(v, path) \
    (tc_sync_off(__FILE__, __func__, "vfs_sync_dir(" #v ", " #path ")") ? 0 : vfs_sync_dir(v, path))
#endif
