/* SPDX-License-Identifier: Apache-2.0 */
/*
 * libtercet's table of file descriptors, and the public functions that use it: open, close, pread, pwrite, fsync, fstat, ftruncate and
 * readdir. tercet_truncate() and tercet_disconnect() are here too, because they open or close descriptors. Closing a file that was opened
 * for writing syncs it.
 *
 * The table holds one reference to a descriptor, and each call in progress holds another, so one thread may close a descriptor that others
 * are using. Numbers are not reused until they wrap around, so a descriptor that was closed gives EBADF and not another file.
 */
#include <uthash.h>

#include "lib/path.h"
#include "pathfs/walk.h"
#include "namespace/rules.h"

#define FIRST_DESCRIPTOR (1 << 30) /* Passing one to close(2) by mistake does not close a file of the program. */
#define OPEN_FLAGS (O_ACCMODE | O_CREAT | O_EXCL | O_TRUNC | O_APPEND | O_SYNC | O_DSYNC | O_DIRECTORY | O_NOFOLLOW)
#define IGNORED_FLAGS (O_CLOEXEC | O_NOCTTY | O_NONBLOCK | O_NOATIME | O_DIRECT | O_LARGEFILE)

/* These sizes are part of the ABI. */
_Static_assert(sizeof(struct tercet_stat) == 128 && sizeof(struct tercet_statfs) == 64 && sizeof(struct tercet_dirent) == 272, "ABI");

#define READDIR_BATCH 128

/* What a descriptor refers to. */
struct open_file {
    uint64_t ino;
    uint32_t flags;       /* enum tc_open_flags */
    struct tc_file *file; /* NULL: it is a directory */
};

struct dirent_batch {
    struct tercet_dirent entries[READDIR_BATCH];
    unsigned n;
    uint64_t cookie; /* the position after the last entry */
    bool end;
};

struct descriptor {
    int number;
    unsigned refs; /* under the connection's lock */
    struct open_file f;
    pthread_mutex_t listing_lock; /* protects the following two */
    struct dirent_batch *batch;   /* NULL: nothing has been listed yet */
    unsigned next_entry;
    UT_hash_handle hh;
};

/* ---- The table ---- */

static struct descriptor *descriptor_find(const struct tercet *fs, int number)
{
    struct descriptor *d;

    HASH_FIND_INT(fs->descriptors, &number, d);
    return d;
}

static int descriptor_add(struct tercet *fs, const struct open_file *f)
{
    struct descriptor *d = tc_malloc(sizeof *d);
    int number;

    *d = (struct descriptor){.refs = 1, .f = *f, .listing_lock = PTHREAD_MUTEX_INITIALIZER};
    pthread_mutex_lock(&fs->lock);
    number = fs->last_descriptor;
    do {
        number = number < FIRST_DESCRIPTOR || number == INT_MAX ? FIRST_DESCRIPTOR : number + 1;
    } while (descriptor_find(fs, number));
    fs->last_descriptor = d->number = number;
    HASH_ADD_INT(fs->descriptors, number, d);
    pthread_mutex_unlock(&fs->lock);
    return number;
}

/* Returns a reference. With @remove, that is the table's own. */
static int descriptor_get(struct tercet *fs, int number, bool remove, struct descriptor **ret_descriptor)
{
    struct descriptor *d;
    int r = connection_check(fs);

    if (r < 0)
        return r;
    pthread_mutex_lock(&fs->lock);
    d = descriptor_find(fs, number);
    if (d && remove)
        HASH_DEL(fs->descriptors, d);
    else if (d)
        d->refs++;
    pthread_mutex_unlock(&fs->lock);
    *ret_descriptor = d;
    return d ? 0 : -EBADF;
}

static int release(const struct call *c)
{
    if (c->file->file)
        tc_release(pathfs_of(c->f)->client, c->file->file);
    else
        tc_dir_close(pathfs_of(c->f)->client, c->file->ino);
    return 0;
}

static void descriptor_put(struct tercet *fs, struct descriptor *d)
{
    bool last;

    pthread_mutex_lock(&fs->lock);
    last = --d->refs == 0;
    pthread_mutex_unlock(&fs->lock);
    if (!last)
        return;
    (void)connection_run(release, (struct call){.fs = fs, .file = &d->f});
    pthread_mutex_destroy(&d->listing_lock);
    free(d->batch);
    free(d);
}

/* Runs @fn for the file that @number refers to. */
static int descriptor_run(int number, call_fn *fn, struct call c)
{
    struct descriptor *d;
    int r = descriptor_get(c.fs, number, false, &d);

    if (r < 0)
        return r;
    c.file = &d->f;
    r = connection_run(fn, c);
    descriptor_put(c.fs, d);
    return r;
}

/* ---- Opening and closing ---- */

static uint32_t client_flags(int flags)
{
    return ((flags & O_ACCMODE) != O_WRONLY ? TC_OPEN_READ : 0u) | ((flags & O_ACCMODE) != O_RDONLY ? TC_OPEN_WRITE : 0u) |
           (flags & O_APPEND ? TC_OPEN_APPEND : 0u) | (flags & O_TRUNC ? TC_OPEN_TRUNC : 0u) | (flags & O_DSYNC ? TC_OPEN_SYNC : 0u);
}

static int create_last(const struct call *c, const struct pathfs_path *p)
{
    const struct node *dir = pathfs_parent(p);
    uint32_t mode = c->mode & 07777;
    struct node made;
    int r = access_create(c, dir);

    if ((dir->mode & S_ISGID) && (mode & S_IXGRP) && !access_in_group(c, dir->gid))
        mode &= ~(uint32_t)S_ISGID;
    r = r < 0 ? r : pathfs_make(c->f, dir->ino, p->name, S_IFREG | mode, NULL, path_creator(c), &made);
    if (r == 0) {
        c->file->ino = made.ino;
        c->file->file = tc_file_new(pathfs_of(c->f)->client, made.ino, c->file->flags);
    }
    return r == -TC_E_EXIST && !(c->flags & O_EXCL) ? -ESTALE : r; /* Someone else was faster, and the next attempt opens their file. */
}

static int open_node(const struct call *c, const struct node *node)
{
    struct open_file *f = c->file;
    uint32_t want = (f->flags & TC_OPEN_READ ? R_OK : 0u) | (f->flags & (TC_OPEN_WRITE | TC_OPEN_TRUNC) ? W_OK : 0u), mode = node->mode;
    int r;

    if ((c->flags & O_DIRECTORY) && !S_ISDIR(mode))
        return -ENOTDIR;
    if (S_ISLNK(mode))
        return -ELOOP;
    if (S_ISDIR(mode) && ((want & W_OK) || (c->flags & O_CREAT)))
        return -EISDIR;
    r = access_check(c, node, want);
    if (r == 0 && !S_ISREG(mode) && !S_ISDIR(mode))
        r = -ENXIO;
    if (r == 0 && (c->flags & O_TRUNC) && !c->fs->settings.who.privileged && mode_without_priv(mode) != mode)
        r = pathfs_setattr(c->f, &(struct setattr_req){.ino = node->ino, .mask = SET_KILL_PRIV});
    if (r < 0)
        return r;
    f->ino = node->ino;
    if (S_ISDIR(mode))
        tc_dir_open(pathfs_of(c->f)->client, f->ino);
    else
        r = PATHFS_CALL(c->f, tc_open_as, f->ino, f->flags, c->fs->settings.who.uid, &f->file, pathfs_on_attr);
    return r == -TC_E_NOENT ? -ESTALE : r;
}

static int open_existing(const struct call *c)
{
    struct pathfs_path p;
    int r = path_resolve(c, c->path, c->flags & O_NOFOLLOW ? TERCET_NOFOLLOW : 0, &p);

    return r < 0 ? r : open_node(c, &p.node);
}

static int open_or_create(const struct call *c)
{
    struct pathfs_path p;
    int r;

    for (r = path_parent(c, c->path, &p); r == 0; r = pathfs_resolve_link(c->f, &p)) {
        r = p.kind == PATHFS_NAME && p.slash ? -EISDIR : pathfs_resolve_last(c->f, &p);
        if (r < 0)
            return r;
        if (!p.node.ino)
            return create_last(c, &p);
        if (c->flags & O_EXCL)
            return -EEXIST;
        if (!S_ISLNK(p.node.mode) || (c->flags & O_NOFOLLOW))
            return open_node(c, &p.node);
    }
    return r;
}

int tercet_open(struct tercet *fs, const char *path, int flags, uint32_t mode)
{
    struct open_file f = {.flags = client_flags(flags)};
    int r;

    if ((flags & ~(OPEN_FLAGS | IGNORED_FLAGS)) || (flags & O_ACCMODE) == O_ACCMODE || ((flags & O_CREAT) && (flags & O_DIRECTORY)))
        return -EINVAL;
    r = path_run(flags & O_CREAT ? open_or_create : open_existing,
                 (struct call){.fs = fs, .path = path, .flags = (unsigned)flags, .mode = mode, .file = &f});
    return r < 0 ? r : descriptor_add(fs, &f);
}

static int sync_file(const struct call *c)
{
    if (c->file->file)
        return PATHFS_CALL(c->f, tc_fsync, c->file->file, pathfs_on_status);
    return PATHFS_CALL(c->f, tc_fsync_dir, c->file->ino, pathfs_on_status);
}

/* A mount daemon writes buffered data after the program has crashed. Here nobody would, so closing a file syncs it. */
int tercet_close(struct tercet *fs, int fd)
{
    struct descriptor *d;
    int r = descriptor_get(fs, fd, true, &d);

    if (r < 0)
        return r;
    if (d->f.flags & (TC_OPEN_WRITE | TC_OPEN_TRUNC))
        r = connection_run(sync_file, (struct call){.fs = fs, .file = &d->f});
    descriptor_put(fs, d);
    return r;
}

int tercet_disconnect(struct tercet *fs)
{
    int r = 0;

    if (!fs || fs->inherited)
        return fs ? -ENOTCONN : 0;
    while (fs->descriptors) {
        int closed = tercet_close(fs, fs->descriptors->number);

        r = r < 0 ? r : closed;
    }
    connection_close(fs);
    return r;
}

/* ---- Data ---- */

static int read_piece(const struct call *c)
{
    return (int)pathfs_pread(c->f, c->file->file, c->data, c->size, c->offset);
}

static int write_piece(const struct call *c)
{
    uint32_t flags = TC_WRITE_PARTIAL | (c->fs->settings.who.privileged ? 0u : TC_WRITE_KILL_PRIV);
    int r = PATHFS_CALL(c->f, tc_write_with, c->file->file, c->data, 0, c->size, c->offset, flags, pathfs_on_write);

    return r < 0 ? r : (int)c->f->reply.len;
}

/* Data to be written is copied on the program's thread, which keeps that work off the loop. */
static int transfer_piece(uint32_t access, struct call c)
{
    int r;

    if (access == TC_OPEN_READ)
        return connection_run(read_piece, c);
    c.data = buf_copy(c.data, (uint32_t)c.size);
    r = connection_run(write_piece, c);
    buf_unref(c.data);
    return r;
}

/* Reads or writes, depending on @access. */
static ssize_t transfer(struct tercet *fs, int fd, uint32_t access, char *buffer, size_t count, int64_t offset)
{
    struct descriptor *d;
    size_t done = 0;
    int r = offset < 0 ? -EINVAL : descriptor_get(fs, fd, false, &d);

    if (r < 0)
        return r;
    if (!(d->f.flags & access))
        r = -EBADF;
    else if (!buffer && count > 0)
        r = -EFAULT;
    else if (count > SSIZE_MAX || count > (uint64_t)(INT64_MAX - offset))
        r = -EINVAL;
    else if (!d->f.file)
        r = -EISDIR;
    for (bool more = r == 0; more && done < count; more = r == CHUNK_SIZE) {
        r = transfer_piece(access, (struct call){.fs = fs, .file = &d->f, .data = buffer + done,
                                                 .size = MIN(count - done, (size_t)CHUNK_SIZE), .offset = (uint64_t)offset + done});
        done += (size_t)MAX(r, 0);
    }
    descriptor_put(fs, d);
    return done > 0 ? (ssize_t)done : r;
}

ssize_t tercet_pread(struct tercet *fs, int fd, void *buffer, size_t count, int64_t offset)
{
    return transfer(fs, fd, TC_OPEN_READ, buffer, count, offset);
}

ssize_t tercet_pwrite(struct tercet *fs, int fd, const void *buffer, size_t count, int64_t offset)
{
    return transfer(fs, fd, TC_OPEN_WRITE, (char *)buffer, count, offset);
}

int tercet_fsync(struct tercet *fs, int fd)
{
    return descriptor_run(fd, sync_file, (struct call){.fs = fs});
}

/* ---- Attributes ---- */

static int stat_file(const struct call *c)
{
    struct node node;
    int r = pathfs_getattr(c->f, c->file->ino, &node);

    if (r == 0)
        *(struct tercet_stat *)c->data = path_stat_of(&node);
    return r;
}

int tercet_fstat(struct tercet *fs, int fd, struct tercet_stat *ret_stat)
{
    return ret_stat ? descriptor_run(fd, stat_file, (struct call){.fs = fs, .data = ret_stat}) : -EFAULT;
}

static int set_size(const struct call *c)
{
    struct setattr_req set = {.ino = c->file->ino, .mask = SET_SIZE | (c->fs->settings.who.privileged ? 0u : SET_KILL_PRIV),
                              .size = c->offset, .has_deleter = c->offset == 0, .deleter.uid = c->fs->settings.who.uid};

    return c->file->flags & TC_OPEN_WRITE ? pathfs_setattr(c->f, &set) : -EINVAL;
}

int tercet_ftruncate(struct tercet *fs, int fd, int64_t size)
{
    return size < 0 ? -EINVAL : descriptor_run(fd, set_size, (struct call){.fs = fs, .offset = (uint64_t)size});
}

/* The client may defer a truncation until the file is synced (PROTOCOL 5.6), so this goes through a descriptor. */
int tercet_truncate(struct tercet *fs, const char *path, int64_t size)
{
    int fd = size < 0 ? -EINVAL : tercet_open(fs, path, O_WRONLY, 0), r, closed;

    if (fd < 0)
        return fd == -ENXIO ? -EINVAL : fd;
    r = tercet_ftruncate(fs, fd, size);
    closed = tercet_close(fs, fd);
    return r < 0 ? r : closed;
}

/* ---- Directories ---- */

/* Replaces the entries of the batch with those after its cookie. It may be empty although the directory has not ended. */
static int read_batch(const struct call *c)
{
    struct dirent_batch *batch = c->data;
    struct pathfs_dir *d = pathfs_dir_open(c->f, c->file->ino, READDIR_BATCH);
    int r;

    d->cookie = batch->cookie;
    d->private_too = true;
    r = pathfs_dir_read(c->f, d);
    ASSERT(d->n <= READDIR_BATCH);
    for (batch->n = 0; batch->n < d->n; batch->n++) {
        const struct pathfs_entry *e = &d->page[batch->n];

        batch->entries[batch->n] = (struct tercet_dirent){.ino = e->ino, .type = e->mode & S_IFMT};
        memcpy(batch->entries[batch->n].name, e->name, strlen(e->name) + 1);
    }
    batch->cookie = d->cookie;
    batch->end = d->eof;
    return r;
}

static int next_entry(struct tercet *fs, struct descriptor *d, struct tercet_dirent *ret_entry)
{
    if (!d->batch)
        d->batch = tc_calloc(1, sizeof *d->batch);
    while (d->next_entry == d->batch->n && !d->batch->end) {
        int r;

        d->next_entry = d->batch->n = 0;
        r = connection_run(read_batch, (struct call){.fs = fs, .file = &d->f, .data = d->batch});
        if (r < 0)
            return r == -ESTALE ? -ENOENT : r;
    }
    if (d->next_entry == d->batch->n)
        return 0;
    *ret_entry = d->batch->entries[d->next_entry++];
    return 1;
}

int tercet_readdir(struct tercet *fs, int fd, struct tercet_dirent *ret_entry)
{
    struct descriptor *d;
    int r = ret_entry ? descriptor_get(fs, fd, false, &d) : -EFAULT;

    if (r < 0)
        return r;
    pthread_mutex_lock(&d->listing_lock);
    r = d->f.file ? -ENOTDIR : next_entry(fs, d, ret_entry);
    pthread_mutex_unlock(&d->listing_lock);
    descriptor_put(fs, d);
    return r;
}
