/* SPDX-License-Identifier: Apache-2.0 */
/* The start_ and on_ functions run on the loop. They may use the caller's memory, because it sleeps until request_finish(). */
#include "lib/blocking.h"

#include "namespace/rules.h"

/* The arguments and results of any call. */
struct call {
    struct request q;
    uint64_t ino, other_ino;
    const char *name, *other_name;
    uint32_t mode, flags;
    const struct setattr_req *set;
    const struct guard *guard;
    struct tc_file *file;
    struct buf *data;
    uint64_t offset;
    size_t count;
    void *result; /* its type depends on the callback */
};

static struct call *call_of(struct request *q)
{
    return container_of(q, struct call, q);
}

static int run(struct tercet *fs, void (*start)(struct tc_client *client, struct request *q), struct call *c)
{
    c->q.start = start;
    return request_run(fs, &c->q);
}

static struct tc_cred cred_of(const struct tercet *fs)
{
    return (struct tc_cred){.uid = fs->settings.who.uid, .gid = fs->settings.who.gid, .umask = fs->settings.umask};
}

/* ---- Callbacks that several calls share ---- */

static void on_status(void *arg, int status)
{
    request_finish(&((struct call *)arg)->q, status);
}

static void on_attr(void *arg, int status, const struct tc_entry *e)
{
    struct node *node = ((struct call *)arg)->result;

    if (status == 0 && node) {
        const struct attr *a = &e->attr;

        node->st = (struct tercet_stat){.ino = e->ino, .size = a->size, .blocks = a->blocks * (BLOCK_SIZE / 512), .rdev = a->rdev,
                                        .atime_ns = a->atime, .mtime_ns = a->mtime, .ctime_ns = a->ctime, .mode = a->mode,
                                        .nlink = a->nlink, .uid = a->uid, .gid = a->gid};
        node->has_xattrs = a->xattrs > 0;
    }
    on_status(arg, status);
}

/* For answers that count as a reference to the inode. */
static void on_entry(void *arg, int status, const struct tc_entry *e)
{
    struct tc_client *client = ((struct call *)arg)->q.fs->client;

    on_attr(arg, status, e);
    if (status == 0)
        tc_forget(client, e->ino, 1);
}

static void on_bytes(void *arg, int status, const void *data, size_t len)
{
    if (status == 0)
        *(struct buf **)((struct call *)arg)->result = buf_copy(data, (uint32_t)len);
    on_status(arg, status);
}

/* ---- Attributes ---- */

static void start_lookup(struct tc_client *client, struct request *q)
{
    struct call *c = call_of(q);

    (void)tc_lookup(client, c->ino, c->name, on_entry, c);
}

int blocking_lookup(struct tercet *fs, uint64_t dir, const char *name, struct node *ret_node)
{
    return run(fs, start_lookup, &(struct call){.ino = dir, .name = name, .result = ret_node});
}

static void start_getattr(struct tc_client *client, struct request *q)
{
    (void)tc_getattr(client, call_of(q)->ino, on_attr, call_of(q));
}

int blocking_getattr(struct tercet *fs, uint64_t ino, struct node *ret_node)
{
    return run(fs, start_getattr, &(struct call){.ino = ino, .result = ret_node});
}

static void start_setattr(struct tc_client *client, struct request *q)
{
    struct setattr_req set = *call_of(q)->set;

    set.has_deleter = (set.mask & SET_SIZE) && set.size == 0;
    set.deleter.uid = cred_of(q->fs).uid;
    (void)tc_setattr(client, &set, on_attr, call_of(q));
}

int blocking_setattr(struct tercet *fs, const struct setattr_req *set)
{
    return run(fs, start_setattr, &(struct call){.set = set});
}

static void on_statfs(void *arg, int status, const struct statfs_res *res)
{
    if (status == 0)
        *(struct statfs_res *)((struct call *)arg)->result = *res;
    on_status(arg, status);
}

static void start_statfs(struct tc_client *client, struct request *q)
{
    (void)tc_statfs(client, call_of(q)->ino, on_statfs, call_of(q));
}

int blocking_statfs(struct tercet *fs, uint64_t ino, struct statfs_res *ret_res)
{
    return run(fs, start_statfs, &(struct call){.ino = ino, .result = ret_res});
}

static void start_readlink(struct tc_client *client, struct request *q)
{
    (void)tc_readlink(client, call_of(q)->ino, on_bytes, call_of(q));
}

int blocking_readlink(struct tercet *fs, uint64_t ino, struct buf **ret_target)
{
    return run(fs, start_readlink, &(struct call){.ino = ino, .result = ret_target});
}

static void start_getxattr(struct tc_client *client, struct request *q)
{
    struct call *c = call_of(q);

    (void)tc_getxattr(client, c->ino, c->name, on_bytes, c);
}

int blocking_getxattr(struct tercet *fs, uint64_t ino, const char *name, struct buf **ret_value)
{
    return run(fs, start_getxattr, &(struct call){.ino = ino, .name = name, .result = ret_value});
}

static void on_lineage(void *arg, int status, const struct lineage *lineage)
{
    if (status == 0)
        lineage_copy(lineage, ((struct call *)arg)->result);
    on_status(arg, status);
}

static void start_lineage(struct tc_client *client, struct request *q)
{
    (void)tc_lineage(client, call_of(q)->ino, 0, TC_LINEAGE_ACLS | TC_LINEAGE_CACHED, on_lineage, call_of(q));
}

int blocking_lineage(struct tercet *fs, uint64_t dir, struct lineage *ret_lineage)
{
    return run(fs, start_lineage, &(struct call){.ino = dir, .result = ret_lineage});
}

/* ---- Directory entries ---- */

static void start_make(struct tc_client *client, struct request *q)
{
    struct call *c = call_of(q);
    struct tc_cred cred = cred_of(q->fs);

    if (S_ISDIR(c->mode) && tc_is_snapshots(c->ino))
        (void)tc_snapshot(client, c->ino, c->name, cred.uid, on_entry, c);
    else
        (void)tc_make(client, c->ino, c->name, c->mode, 0, c->other_name, &cred, true, on_entry, c);
}

int blocking_make(struct tercet *fs, uint64_t dir, const char *name, uint32_t mode, const char *target)
{
    return run(fs, start_make, &(struct call){.ino = dir, .name = name, .mode = mode, .other_name = target});
}

static void start_link(struct tc_client *client, struct request *q)
{
    struct call *c = call_of(q);

    (void)tc_link(client, c->other_ino, c->ino, c->name, on_entry, c);
}

int blocking_link(struct tercet *fs, uint64_t ino, uint64_t dir, const char *name)
{
    return run(fs, start_link, &(struct call){.ino = dir, .name = name, .other_ino = ino});
}

static const struct guard *guard_of(const struct call *c)
{
    return c->q.fs->settings.who.privileged ? NULL : c->guard;
}

static void start_unlink(struct tc_client *client, struct request *q)
{
    struct call *c = call_of(q);

    if (S_ISDIR(c->mode) && tc_is_snapshots(c->ino))
        (void)tc_snapshot_remove(client, c->ino, c->name, cred_of(q->fs).uid, on_status, c);
    else
        (void)tc_unlink_as(client, c->ino, c->name, S_ISDIR(c->mode), c->guard->uid, guard_of(c), on_status, c);
}

int blocking_unlink(struct tercet *fs, uint64_t dir, const char *name, bool is_dir, const struct guard *guard)
{
    return run(fs, start_unlink, &(struct call){.ino = dir, .name = name, .mode = is_dir ? S_IFDIR : 0, .guard = guard});
}

static void start_rename(struct tc_client *client, struct request *q)
{
    struct call *c = call_of(q);

    (void)tc_rename_as(client, c->ino, c->name, c->other_ino, c->other_name, c->flags, c->guard->uid, guard_of(c), on_status, c);
}

int blocking_rename(struct tercet *fs, uint64_t dir, const char *name, uint64_t new_dir, const char *new_name, uint32_t flags,
                    const struct guard *guard)
{
    return run(fs, start_rename,
               &(struct call){.ino = dir, .name = name, .other_ino = new_dir, .other_name = new_name, .flags = flags, .guard = guard});
}

/* ---- Open files ---- */

static void on_created(void *arg, int status, const struct tc_entry *e)
{
    struct call *c = arg;

    if (status == 0) {
        c->other_ino = e->ino;
        c->file = tc_file_new(c->q.fs->client, e->ino, c->flags);
    }
    on_entry(c, status, e);
}

static void start_create(struct tc_client *client, struct request *q)
{
    struct call *c = call_of(q);
    struct tc_cred cred = cred_of(q->fs);

    (void)tc_make(client, c->ino, c->name, c->mode, 0, NULL, &cred, true, on_created, c);
}

int blocking_create(struct tercet *fs, uint64_t dir, const char *name, uint32_t mode, struct open_file *f)
{
    struct call c = {.ino = dir, .name = name, .mode = S_IFREG | mode, .flags = f->flags};
    int r = run(fs, start_create, &c);

    f->ino = c.other_ino;
    f->file = c.file;
    return r;
}

static void start_open(struct tc_client *client, struct request *q)
{
    struct call *c = call_of(q);

    if (S_ISDIR(c->mode)) {
        tc_dir_open(client, c->ino);
        request_finish(q, 0);
    } else {
        (void)tc_open_as(client, c->ino, c->flags, cred_of(q->fs).uid, &c->file, on_attr, c);
    }
}

int blocking_open(struct tercet *fs, struct open_file *f, bool is_dir)
{
    struct call c = {.ino = f->ino, .mode = is_dir ? S_IFDIR : 0, .flags = f->flags};
    int r = run(fs, start_open, &c);

    f->file = c.file;
    return r == -ENOENT ? -ESTALE : r;
}

static void start_release(struct tc_client *client, struct request *q)
{
    struct call *c = call_of(q);

    if (c->file)
        tc_release(client, c->file);
    else
        tc_dir_close(client, c->ino);
    request_finish(q, 0);
}

void blocking_release(struct tercet *fs, const struct open_file *f)
{
    (void)run(fs, start_release, &(struct call){.ino = f->ino, .file = f->file});
}

static void start_fsync(struct tc_client *client, struct request *q)
{
    struct call *c = call_of(q);

    if (c->file)
        (void)tc_fsync(client, c->file, on_status, c);
    else
        (void)tc_fsync_dir(client, c->ino, on_status, c);
}

int blocking_fsync(struct tercet *fs, const struct open_file *f)
{
    return run(fs, start_fsync, &(struct call){.ino = f->ino, .file = f->file});
}

static void on_read(void *arg, int status, const struct iovec *iov, int n_iov, size_t len)
{
    struct call *c = arg;
    uint8_t *to = c->result;

    ASSERT(len <= c->count);
    for (int i = 0; i < n_iov; i++)
        to = mempcpy(to, iov[i].iov_base, iov[i].iov_len);
    c->count = len;
    on_status(c, status);
}

static void start_read(struct tc_client *client, struct request *q)
{
    struct call *c = call_of(q);

    (void)tc_read(client, c->file, c->offset, c->count, on_read, c);
}

ssize_t blocking_read(struct tercet *fs, const struct open_file *f, void *buffer, size_t count, uint64_t offset)
{
    struct call c = {.file = f->file, .offset = offset, .count = count, .result = buffer};
    int r = run(fs, start_read, &c);

    return r < 0 ? r : (ssize_t)c.count;
}

static void on_written(void *arg, int status, size_t len, uint64_t off TC_UNUSED)
{
    ((struct call *)arg)->count = len;
    on_status(arg, status);
}

static void start_write(struct tc_client *client, struct request *q)
{
    struct call *c = call_of(q);
    uint32_t flags = TC_WRITE_PARTIAL | (q->fs->settings.who.privileged ? 0u : TC_WRITE_KILL_PRIV);

    (void)tc_write_with(client, c->file, c->data, 0, c->data->len, c->offset, flags, on_written, c);
}

ssize_t blocking_write(struct tercet *fs, const struct open_file *f, const void *buffer, size_t count, uint64_t offset)
{
    struct call c = {.file = f->file, .offset = offset, .data = buf_copy(buffer, (uint32_t)count)};
    int r = run(fs, start_write, &c);

    buf_unref(c.data);
    return r < 0 ? r : (ssize_t)c.count;
}

static void on_listed(void *arg, int status, const struct tc_dirent *entries, unsigned n, bool eof)
{
    struct dirent_batch *batch = ((struct call *)arg)->result;

    ASSERT(n <= READDIR_BATCH);
    batch->n = 0;
    batch->end = status == 0 && (eof || n == 0);
    for (unsigned i = 0; i < n; i++) {
        struct tercet_dirent *to = &batch->entries[batch->n];

        batch->cookie = entries[i].cookie;
        if (name_check(entries[i].name) < 0) /* "." and ".." */
            continue;
        *to = (struct tercet_dirent){.ino = entries[i].ino, .type = entries[i].mode & S_IFMT};
        memcpy(to->name, entries[i].name.p, entries[i].name.n);
        batch->n++;
    }
    on_status(arg, status);
}

static void start_readdir(struct tc_client *client, struct request *q)
{
    struct call *c = call_of(q);

    (void)tc_readdir(client, c->ino, c->offset, READDIR_BATCH, false, on_listed, c);
}

int blocking_readdir(struct tercet *fs, uint64_t ino, struct dirent_batch *batch)
{
    return run(fs, start_readdir, &(struct call){.ino = ino, .offset = batch->cookie, .result = batch});
}
