/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements size_raise.h with FUSE_NOTIFY_STORE for a range that ends at the new size. The kernel raises its size, locks the first page of
 * the range, and copies the data into it. We pass an address that cannot be read, so it stops there and the page stays as it is. A page
 * that was missing is left behind empty. The range is long so that this is rarely the last page, which readers wait for (last_page.h).
 *
 * The page may be locked under a request that waits for this very size. The notification therefore has its own thread, and has done its
 * work once that thread has returned or keeps sleeping.
 */
#include "fuse/pages/size_raise.h"

#include <fcntl.h>
#include <stdatomic.h>
#include <unistd.h>

#include "fuse/host_setup.h"
#include "fuse/takeover/notify_gate.h"

#define RANGE_MAX (UINT64_C(1) << 30)
#define LOOK_EVERY_NS (NS_PER_MS / 5)
#define LOOKS_ASLEEP 3u
#define LOOKS_BLIND 100u       /* without /proc */
#define NEWEST_KERNEL_READ 703 /* A later one may take these steps in another order. */

struct size_raise {
    struct env_job job;
    struct tc_mount *m;
    struct fuse_notify_store_out store;
    atomic_int stat; /* /proc/thread-self/stat of its thread: 0 before that has started, and -1 if it cannot be opened */
    int error;
    unsigned asleep;
    struct env_timer look;
    void (*done)(void *arg, bool certain); /* NULL once it has been called */
    void *arg;
    struct size_raise *prev, *next;
};

static void raise_run(struct env_job *j)
{
    struct size_raise *r = container_of(j, struct size_raise, job);
    struct fuse_out_header header = {.len = (uint32_t)(sizeof(header) + sizeof(r->store)) + r->store.size, .error = FUSE_NOTIFY_STORE};
    struct iovec iov[] = {{&header, sizeof(header)}, {&r->store, sizeof(r->store)}, {NULL, r->store.size}};

    atomic_store(&r->stat, open("/proc/thread-self/stat", O_RDONLY | O_CLOEXEC));
    r->error = notify_gate_send(fuse_session_fd(r->m->se), iov, ARRAY_SIZE(iov)) < 0 ? errno : 0;
}

static void raise_report(struct size_raise *r, bool raised)
{
    if (r->done)
        TAKE(r->done)(r->arg, raised && host_kernel_version() <= NEWEST_KERNEL_READ);
}

static void raise_look(struct env_timer *t)
{
    struct size_raise *r = container_of(t, struct size_raise, look);
    int fd = atomic_load(&r->stat);

    r->asleep = fd < 0 || (fd > 0 && notify_thread_sleeps(fd)) ? r->asleep + 1 : 0;
    if (r->asleep < (fd < 0 ? LOOKS_BLIND : LOOKS_ASLEEP))
        env_timer_set(r->m->env, t, env_now(r->m->env) + LOOK_EVERY_NS);
    else
        raise_report(r, fd > 0);
}

static void raise_done(struct env_job *j)
{
    struct size_raise *r = container_of(j, struct size_raise, job);

    if (r->stat > 0)
        (void)close(r->stat);
    env_timer_cancel(r->m->env, &r->look);
    raise_report(r, r->error == EFAULT);
    DL_DELETE(r->m->raises, r);
    free(r);
}

void size_raise(struct tc_mount *m, uint64_t ino, uint64_t size, void (*done)(void *arg, bool certain), void *arg)
{
    struct size_raise *r = tc_malloc(sizeof(*r));
    uint32_t len = (uint32_t)MIN(size, RANGE_MAX);

    ASSERT(size > 0);
    *r = (struct size_raise){.job = {.run = raise_run, .done = raise_done}, .m = m, .look.fn = raise_look, .done = done, .arg = arg,
                             .store = {.nodeid = nodeid_of(m, ino), .offset = size - len, .size = len}};
    DL_APPEND(m->raises, r);
    env_timer_set(m->env, &r->look, env_now(m->env) + LOOK_EVERY_NS);
    env_job_submit(m->env, &m->pages_queue, &r->job);
}

void size_raises_free(struct tc_mount *m)
{
    struct size_raise *r, *next;

    DL_FOREACH_SAFE(m->raises, r, next)
    {
        free(r);
    }
}
