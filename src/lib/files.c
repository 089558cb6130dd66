/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Descriptors and the public functions that use them.
 *
 * The table holds one reference to a descriptor, and each call in progress holds another, so one thread may close a descriptor that
 * others are using. Numbers are not reused until they wrap around, so a descriptor that was closed gives EBADF and not another file.
 */
#include <uthash.h>

#include "lib/path.h"
#include "namespace/rules.h"

#define FIRST_DESCRIPTOR (1 << 30) /* Passing one to close(2) by mistake does not close a file of the program. */
#define OPEN_FLAGS (O_ACCMODE | O_CREAT | O_EXCL | O_TRUNC | O_APPEND | O_SYNC | O_DSYNC | O_DIRECTORY | O_NOFOLLOW)
#define IGNORED_FLAGS (O_CLOEXEC | O_NOCTTY | O_NONBLOCK | O_NOATIME | O_DIRECT | O_LARGEFILE)

/* These sizes are part of the ABI. */
_Static_assert(sizeof(struct tercet_stat) == 128 && sizeof(struct tercet_statfs) == 64 && sizeof(struct tercet_dirent) == 272, "ABI");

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

static void descriptor_put(struct tercet *fs, struct descriptor *d)
{
    bool last;

    pthread_mutex_lock(&fs->lock);
    last = --d->refs == 0;
    pthread_mutex_unlock(&fs->lock);
    if (!last)
        return;
    blocking_release(fs, &d->f);
    pthread_mutex_destroy(&d->listing_lock);
    free(d->batch);
    free(d);
}

/* ---- Opening and closing ---- */

static uint32_t client_flags(int flags)
{
    return ((flags & O_ACCMODE) != O_WRONLY ? TC_OPEN_READ : 0u) | ((flags & O_ACCMODE) != O_RDONLY ? TC_OPEN_WRITE : 0u) |
           (flags & O_APPEND ? TC_OPEN_APPEND : 0u) | (flags & O_TRUNC ? TC_OPEN_TRUNC : 0u) | (flags & O_DSYNC ? TC_OPEN_SYNC : 0u);
}

static int create_last(struct tercet *fs, const struct path *p, int flags, uint32_t mode, struct open_file *f)
{
    const struct node *dir = path_dir(p);
    int r = access_create(fs, dir);

    if ((dir->st.mode & S_ISGID) && (mode & S_IXGRP) && !access_in_group(fs, dir->st.gid))
        mode &= ~(uint32_t)S_ISGID;
    r = r < 0 ? r : blocking_create(fs, dir->st.ino, p->name, mode & 07777, f);
    return r == -EEXIST && !(flags & O_EXCL) ? -ESTALE : r; /* Someone else was faster, and the next attempt opens their file. */
}

static int open_node(struct tercet *fs, const struct node *node, int flags, struct open_file *f)
{
    uint32_t want = (f->flags & TC_OPEN_READ ? R_OK : 0u) | (f->flags & (TC_OPEN_WRITE | TC_OPEN_TRUNC) ? W_OK : 0u), mode = node->st.mode;
    int r;

    if ((flags & O_DIRECTORY) && !S_ISDIR(mode))
        return -ENOTDIR;
    if (S_ISLNK(mode))
        return -ELOOP;
    if (S_ISDIR(mode) && ((want & W_OK) || (flags & O_CREAT)))
        return -EISDIR;
    r = access_check(fs, node, want);
    if (r == 0 && !S_ISREG(mode) && !S_ISDIR(mode))
        r = -ENXIO;
    if (r == 0 && (flags & O_TRUNC) && !fs->settings.who.privileged && mode_without_priv(mode) != mode)
        r = blocking_setattr(fs, &(struct setattr_req){.ino = node->st.ino, .mask = SET_KILL_PRIV});
    f->ino = node->st.ino;
    return r < 0 ? r : blocking_open(fs, f, S_ISDIR(mode));
}

static int open_or_create(struct tercet *fs, const char *text, int flags, uint32_t mode, struct path *p, struct open_file *f)
{
    int r;

    for (r = path_parent(fs, text, p); r == 0; r = path_follow(fs, p)) {
        r = p->kind == LAST_NAME && p->slash ? -EISDIR : path_lookup(fs, p);
        if (r < 0)
            return r;
        if (!p->exists)
            return create_last(fs, p, flags, mode, f);
        if (flags & O_EXCL)
            return -EEXIST;
        if (!S_ISLNK(p->node.st.mode) || (flags & O_NOFOLLOW))
            return open_node(fs, &p->node, flags, f);
    }
    return r;
}

int tercet_open(struct tercet *fs, const char *path, int flags, uint32_t mode)
{
    struct open_file f = {.flags = client_flags(flags)};
    struct path p = {0};
    int r;

    if ((flags & ~(OPEN_FLAGS | IGNORED_FLAGS)) || (flags & O_ACCMODE) == O_ACCMODE || ((flags & O_CREAT) && (flags & O_DIRECTORY)))
        return -EINVAL;
    do {
        if (flags & O_CREAT) {
            r = open_or_create(fs, path, flags, mode, &p, &f);
        } else {
            r = path_resolve(fs, path, flags & O_NOFOLLOW ? TERCET_NOFOLLOW : 0, &p);
            r = r < 0 ? r : open_node(fs, &p.node, flags, &f);
        }
    } while (path_retry(&p, &r));
    return r < 0 ? r : descriptor_add(fs, &f);
}

/* A mount daemon writes buffered data after the program has crashed. Here nobody would, so closing a file syncs it. */
int tercet_close(struct tercet *fs, int fd)
{
    struct descriptor *d;
    int r = descriptor_get(fs, fd, true, &d);

    if (r < 0)
        return r;
    if (d->f.flags & (TC_OPEN_WRITE | TC_OPEN_TRUNC))
        r = blocking_fsync(fs, &d->f);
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

/* Gets a descriptor for reading or writing, depending on @access. */
static int transfer_begin(struct tercet *fs, int fd, uint32_t access, const void *buffer, size_t count, int64_t offset,
                          struct descriptor **ret_descriptor)
{
    int r = offset < 0 ? -EINVAL : descriptor_get(fs, fd, false, ret_descriptor);

    if (r < 0)
        return r;
    if (!((*ret_descriptor)->f.flags & access))
        r = -EBADF;
    else if (!buffer && count > 0)
        r = -EFAULT;
    else if (count > SSIZE_MAX || count > (uint64_t)(INT64_MAX - offset))
        r = -EINVAL;
    else if (!(*ret_descriptor)->f.file)
        r = -EISDIR;
    if (r < 0)
        descriptor_put(fs, *ret_descriptor);
    return r;
}

ssize_t tercet_pread(struct tercet *fs, int fd, void *buffer, size_t count, int64_t offset)
{
    struct descriptor *d;
    size_t done = 0;
    ssize_t n = transfer_begin(fs, fd, TC_OPEN_READ, buffer, count, offset, &d);

    if (n < 0)
        return n;
    while (done < count) {
        n = blocking_read(fs, &d->f, (char *)buffer + done, MIN(count - done, (size_t)CHUNK_SIZE), (uint64_t)offset + done);
        done += (size_t)MAX(n, 0);
        if (n < (ssize_t)CHUNK_SIZE)
            break;
    }
    descriptor_put(fs, d);
    return done > 0 ? (ssize_t)done : n;
}

ssize_t tercet_pwrite(struct tercet *fs, int fd, const void *buffer, size_t count, int64_t offset)
{
    struct descriptor *d;
    size_t done = 0;
    ssize_t n = transfer_begin(fs, fd, TC_OPEN_WRITE, buffer, count, offset, &d);

    if (n < 0)
        return n;
    while (done < count) {
        n = blocking_write(fs, &d->f, (const char *)buffer + done, MIN(count - done, (size_t)CHUNK_SIZE), (uint64_t)offset + done);
        done += (size_t)MAX(n, 0);
        if (n < (ssize_t)CHUNK_SIZE)
            break;
    }
    descriptor_put(fs, d);
    return done > 0 ? (ssize_t)done : n;
}

int tercet_fsync(struct tercet *fs, int fd)
{
    struct descriptor *d;
    int r = descriptor_get(fs, fd, false, &d);

    if (r < 0)
        return r;
    r = blocking_fsync(fs, &d->f);
    descriptor_put(fs, d);
    return r;
}

/* ---- Attributes ---- */

int tercet_fstat(struct tercet *fs, int fd, struct tercet_stat *ret_stat)
{
    struct descriptor *d;
    struct node node;
    int r = ret_stat ? descriptor_get(fs, fd, false, &d) : -EFAULT;

    if (r < 0)
        return r;
    r = blocking_getattr(fs, d->f.ino, &node);
    if (r == 0)
        *ret_stat = node.st;
    descriptor_put(fs, d);
    return r;
}

static int set_size(struct tercet *fs, uint64_t ino, int64_t size)
{
    uint32_t mask = SET_SIZE | (fs->settings.who.privileged ? 0u : SET_KILL_PRIV);

    return blocking_setattr(fs, &(struct setattr_req){.ino = ino, .mask = mask, .size = (uint64_t)size});
}

int tercet_ftruncate(struct tercet *fs, int fd, int64_t size)
{
    struct descriptor *d;
    int r = size < 0 ? -EINVAL : descriptor_get(fs, fd, false, &d);

    if (r < 0)
        return r;
    r = d->f.flags & TC_OPEN_WRITE ? set_size(fs, d->f.ino, size) : -EINVAL;
    descriptor_put(fs, d);
    return r;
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

static int next_entry(struct tercet *fs, struct descriptor *d, struct tercet_dirent *ret_entry)
{
    if (!d->batch)
        d->batch = tc_calloc(1, sizeof *d->batch);
    while (d->next_entry == d->batch->n && !d->batch->end) {
        int r;

        d->next_entry = d->batch->n = 0;
        r = blocking_readdir(fs, d->f.ino, d->batch);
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
