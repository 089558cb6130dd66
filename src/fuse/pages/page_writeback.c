/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements page_writeback.h with a worker thread that uses this very mount:
 *
 *   open the root ──► open each file by its handle, and call sync_file_range() ──► close the root ──► RELEASEDIR arrives: done
 *
 * The request that waits for this may hold the locks of the file and of any directory, so the thread must take none of them. That rules
 * out fsync() and the lookup of a name. If a file cannot be opened by its handle, syncfs() writes back the whole mount instead.
 *
 * Some kernels return from these calls as soon as they have queued the WRITEs. RELEASEDIR joins the same queue, so it arrives after them.
 */
#include "fuse/pages/page_writeback.h"

#include <fcntl.h>
#include <stdatomic.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/host/page_cache.h"
#include "fuse/caller/location.h"
#include "fuse/takeover/mount_record.h"
#include "fuse/takeover/notify_gate.h"

#define HANDLE_TAG (UINT64_C(0xFFFF) << 48) /* No other directory handle has all of these bits. */

struct page_writeback {
    struct env_job job;
    struct tc_mount *m;
    atomic_int tid;  /* 0 unless the thread is at work */
    atomic_int error;
    uint64_t handle; /* of the root while that is open, and otherwise 0 */
    bool running;
    void (*done)(void *arg, bool written); /* NULL once it has been called */
    void *arg;
    struct page_writeback *prev, *next;
    size_t n_ranges;
    struct tc_page_range ranges[];
};

/* Returns the file's descriptor, or -1 if its pages have not been written. O_NONBLOCK avoids waiting for the holder of an F_SETLEASE. */
static int write_range(const struct tc_mount *m, int root, const struct tc_page_range *r)
{
    int fd = location_open_handle_at(m, root, r->ino, O_RDONLY | O_NONBLOCK);

    if (fd < 0 || page_cache_write_range(fd, r->start, r->end))
        return fd;
    (void)close(fd);
    return -1;
}

static void write_ranges(struct page_writeback *w, int root)
{
    int fd = -1;

    for (size_t n = 0; n < w->n_ranges && (n == 0 || fd >= 0); n++) {
        if (fd >= 0)
            (void)close(fd);
        fd = write_range(w->m, root, &w->ranges[n]);
    }
    atomic_store(&w->error, fd >= 0 || page_cache_write_mount(root) ? 0 : errno);
    (void)close(root);
    if (fd >= 0) /* This comes last, because before Linux 5.16 it takes the file's lock, which a request for that one file holds. */
        (void)close(fd);
}

static void writeback_run(struct env_job *j)
{
    struct page_writeback *w = container_of(j, struct page_writeback, job);
    int root;

    if (!notify_gate_enter())
        return;
    atomic_store(&w->tid, gettid());
    root = location_open_root(w->m);
    if (root >= 0)
        write_ranges(w, root);
    atomic_store(&w->tid, 0);
    notify_gate_leave();
}

/* The end of the thread and RELEASEDIR come in either order. */
static void writeback_progress(struct page_writeback *w)
{
    int error = atomic_load(&w->error);

    if (w->handle)
        return;
    if (w->done) {
        if (error && !w->m->write_back_failed)
            LOG_WARN("fuse", "writing back mapped files now drops their cached pages; is the mount covered or detached?", "errno=%d",
                     error);
        w->m->write_back_failed = error != 0;
        TAKE(w->done)(w->arg, error == 0);
    }
    if (w->running)
        return;
    DL_DELETE(w->m->write_backs, w);
    free(w);
}

static void writeback_ended(struct env_job *j)
{
    struct page_writeback *w = container_of(j, struct page_writeback, job);

    w->running = false;
    writeback_progress(w);
}

void page_writeback_start(void *arg, const struct tc_page_range *ranges, size_t n, void (*done)(void *done_arg, bool written),
                          void *done_arg)
{
    struct page_writeback *w = tc_malloc(sizeof(*w) + n * sizeof(*ranges));

    *w = (struct page_writeback){.job = {.run = writeback_run, .done = writeback_ended}, .m = arg, .error = ENOENT, .running = true,
                                 .done = done, .arg = done_arg, .n_ranges = n};
    memcpy(w->ranges, ranges, n * sizeof(*ranges));
    DL_APPEND(w->m->write_backs, w);
    env_job_submit(w->m->env, &w->m->pages_queue, &w->job);
}

static struct page_writeback *writeback_of(const struct tc_mount *m, int tid)
{
    struct page_writeback *w;

    DL_FOREACH(m->write_backs, w)
    {
        if (tid && tid == atomic_load(&w->tid))
            break;
    }
    return w;
}

bool page_writeback_is_caller(const struct tc_mount *m, int tid)
{
    return writeback_of(m, tid) != NULL;
}

bool page_writeback_opendir(fuse_req_t req, struct fuse_file_info *fi)
{
    struct page_writeback *w = writeback_of(mount_of(req), fuse_req_ctx(req)->pid);

    if (!w)
        return false;
    fi->fh = HANDLE_TAG | (uint64_t)w->m->kept->generation << 32 | ++w->m->write_backs_started;
    w->handle = fuse_reply_open(req, fi) == 0 ? fi->fh : 0;
    return true;
}

bool page_writeback_releasedir(fuse_req_t req, const struct fuse_file_info *fi)
{
    struct page_writeback *w;

    if ((fi->fh & HANDLE_TAG) != HANDLE_TAG)
        return false;
    DL_SEARCH_SCALAR(mount_of(req)->write_backs, w, handle, fi->fh);
    fuse_reply_err(req, 0);
    if (w) { /* Otherwise it was a thread of the previous daemon. */
        w->handle = 0;
        writeback_progress(w);
    }
    return true;
}

void page_writebacks_free(struct tc_mount *m)
{
    struct page_writeback *w, *next;

    DL_FOREACH_SAFE(m->write_backs, w, next)
    {
        free(w);
    }
}
