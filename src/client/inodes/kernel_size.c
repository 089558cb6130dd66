/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the kernel's idea of the size of an open file correct (FUSE.md 3.6). An invalidation only marks that size as expired,
 * and several system calls use it without asking for a new one.
 *
 * Too small: copy_file_range, sendfile and splice stop at the kernel's size and send no request. So a file that is open for reading
 * is followed once it has lost its lease (size_poll.c), and the kernel's size is updated if the file has grown. The kernel
 * also cuts the writeback of a mapped page at its size, so a READ that brings data beyond that size waits for an update.
 *
 * Too large: the kernel fills the rest of a short READ with zeros, and it ignores the implied end of file if anything else touched
 * the inode since it sent the READ. So a short READ waits until the kernel's size has been updated.
 *
 * Changed by an answer: the kernel then zeroes the last page beyond the new size, as soon as it can lock that page. A READ that holds
 * the lock may be waiting for the next lease, and bring more data. So attributes of an open file are sent only after an update, and
 * change nothing. If an update timed out before it got that lock, the kernel's size lags: it is not raised until the page has been
 * invalidated, so READs must not wait for that.
 *
 * Appends: the kernel derives the file offset after an append from its size. A file that is open only for appending is not followed,
 * but its size is updated when a lock is granted, and after an append that went beyond the kernel's end of the file.
 *
 * Callers that cannot be inspected: only the kernel's size tells their appends and undos from other calls (write_series.h). If that size is
 * not known, an update reads it first. It ends only when every call that may have used the old size has sent its request.
 *
 * The client keeps a lower and an upper bound of the kernel's size, so that a file whose size only this mount changes needs no
 * update. An update cancels any GETATTR in flight, so one for which a call waits runs under the lease and leaves the current size.
 * An update after a poll runs without a lease. It sets the bounds like any other, so a call that finds a different size under a later
 * lease waits until it has ended, and then starts its own (tests/model/size.c).
 */
#include "client/inodes/kernel_size.h"

#define UPDATE_TRIES_MAX 100u /* then a call continues with the size that the kernel has */
#define FAILED_TRY_WEIGHT 10u /* a size that only lags is worth a longer wait */

/* Counts as a reader, so a recall waits for it. */
struct size_update {
    struct inode *ino; /* pinned */
    uint64_t breaks;   /* of the lease under which it began */
    enum tc_size_change change;
    bool leased;
    bool awaits_calls;     /* It has succeeded, but reports that only after tc_client_config.await_calls. */
    bool ended, timed_out; /* It has also ended meanwhile. */
    struct waitq calls;
};

static bool open_with(const struct inode *i, uint32_t flags)
{
    const struct tc_file *f;

    DL_FOREACH(i->files, f)
    {
        if (f->flags & flags)
            return true;
    }
    return false;
}

static uint64_t size_now(const struct inode *i)
{
    struct attr a;

    inode_attr(i, &a);
    return a.size;
}

static bool update_pending(const struct inode *i)
{
    return size_bounds_update(&i->kernel.size) == SIZE_UPDATE_PENDING;
}

/* ---- bounds ----------------------------------------------------------------------------------------------------------------- */

static bool permissions_current(const struct inode *i)
{
    return i->kernel.mode == i->attr.mode && i->kernel.uid == i->attr.uid && i->kernel.gid == i->attr.gid;
}

static void permissions_taken(struct inode *i)
{
    i->kernel.mode = i->attr.mode;
    i->kernel.uid = i->attr.uid;
    i->kernel.gid = i->attr.gid;
}

void kernel_size_given(struct inode *i, uint64_t size)
{
    size_bounds_given(&i->kernel.size, size, i->opens > 0);
    takeover_save_size(i);
    if (!i->opens)
        permissions_taken(i);
    else if (!permissions_current(i))
        i->kernel.mode = 0;
}

void kernel_size_extended(struct inode *i, uint64_t end)
{
    size_bounds_extended(&i->kernel.size, end);
    takeover_save_size(i);
}

/* The writer's thread raises the size when it next runs. Attributes that got there first would zero the end of a reader's page. */
void kernel_size_extending(struct inode *i, uint64_t end)
{
    const struct tc_file *f;

    size_bounds_extending(&i->kernel.size, end);
    takeover_save_size(i);
    DL_FOREACH(i->files, f)
    {
        if ((f->flags & TC_OPEN_READ) && outside_caches(f))
            return;
    }
    size_bounds_extended(&i->kernel.size, end);
}

void tc_size_written(struct tc_client *c, uint64_t ino, uint64_t end)
{
    struct inode *i = inode_find(c, ino);

    if (i)
        size_bounds_written(&i->kernel.size, end);
}

void tc_size_raised(struct tc_client *c, uint64_t ino, uint64_t size)
{
    struct inode *i = inode_find(c, ino);

    if (!i)
        return;
    size_bounds_update_raised(&i->kernel.size, size);
    takeover_save_size(i);
}

void tc_size_write_ended(struct tc_client *c, uint64_t ino)
{
    struct inode *i = inode_find(c, ino);

    if (i)
        size_bounds_write_ended(&i->kernel.size);
}

uint64_t tc_size_before_write(const struct tc_file *f, uint64_t off)
{
    return MIN(size_bounds_for_writer(&f->ino->kernel.size).min, off);
}

void kernel_size_inherit(struct tc_client *c, struct inode *i, const struct size_history *history)
{
    size_bounds_inherit(&i->kernel.size, history);
    takeover_save_size(i);
    kernel_size_follow(c, i);
}

void kernel_size_expired(struct tc_client *c, struct inode *i)
{
    size_bounds_lease_ended(&i->kernel.size);
    kernel_size_follow(c, i);
}

void tc_size_truncated(struct tc_client *c, uint64_t ino, uint64_t size)
{
    struct inode *i = inode_find(c, ino);

    if (!i)
        return;
    size_bounds_truncated(&i->kernel.size, size, open_with(i, TC_OPEN_READ));
    takeover_save_size(i);
}

bool tc_attr_known(struct tc_client *c, uint64_t ino, struct attr *ret_attr)
{
    struct inode *i = inode_find(c, ino);

    if (!i || !i->attr_known)
        return false;
    inode_attr(i, ret_attr);
    kernel_size_given(i, ret_attr->size);
    return true;
}

/* ---- updates ---------------------------------------------------------------------------------------------------------------- */

/* Whether a request that may have been derived from the kernel's size is unanswered. */
static bool has_positioned_request(const struct inode *i)
{
    const struct tc_file *f = i->files;

    while (f && !f->series.appends)
        f = f->next;
    return f || i->recall.truncations > 0;
}

static void update_report(struct size_update *u, bool lags, bool calls_arrived)
{
    if (!size_bounds_update_progressed(&u->ino->kernel.size, lags))
        return;
    if (calls_arrived && !has_positioned_request(u->ino))
        size_bounds_calls_ended(&u->ino->kernel.size);
    takeover_save_size(u->ino);
    if (u->calls.head) /* The application has been waiting for this, not pausing. */
        u->ino->hold.used = MAX(u->ino->hold.used, env_now(u->ino->c->env));
    waitq_tick(&u->calls);
}

static void update_ended(void *arg, bool timed_out)
{
    struct size_update *u = arg;
    struct inode *i = u->ino;
    bool leased = u->leased;

    u->ended = true;
    u->timed_out = timed_out;
    if (u->awaits_calls)
        return;
    if (update_pending(i))
        i->kernel.mode = 0;
    i->kernel.unreachable = update_pending(i) && !timed_out;
    if (size_bounds_update_ended(&i->kernel.size, timed_out))
        kernel_size_follow(i->c, i);
    i->kernel.size_update = NULL;
    waitq_wake(&u->calls);
    free(u);
    i->readers--;
    recall_progress(i->c, i);
    if (!leased)
        kernel_size_raised(i->c);
    inode_unpin(i->c, i);
}

static void update_calls_awaited(void *arg, bool succeeded, uint64_t size TC_UNUSED)
{
    struct size_update *u = arg;

    u->awaits_calls = false;
    update_report(u, false, succeeded);
    if (u->ended)
        update_ended(u, u->timed_out);
}

static void update_progressed(void *arg, bool lags)
{
    struct size_update *u = arg;
    struct inode *i = u->ino;

    u->awaits_calls = !lags && size_bounds_history(&i->kernel.size).overtaken && open_with(i, TC_OPEN_UNSEEN);
    if (u->awaits_calls)
        i->c->cfg.await_calls(i->c->cfg.arg, i->ino, update_calls_awaited, u);
    else
        update_report(u, lags, !lags);
}

/* With @known, the kernel has just reported that it has @size. */
static void update_perform(void *arg, bool known, uint64_t size)
{
    struct size_update *u = arg;
    struct inode *i = u->ino;

    if (known)
        size_bounds_replacing(&i->kernel.size, size);
    takeover_save_size(i);
    i->c->cfg.update_size(i->c->cfg.arg, i->ino, u->change, update_progressed, update_ended, u);
}

bool tc_size_frozen(struct tc_client *c, uint64_t ino)
{
    const struct inode *i = inode_find(c, ino);

    if (!i || i->phase != RECALL_BLOCK)
        return false;
    for (const struct tc_call *call = i->wq.head; call; call = call->wnext) {
        enum mount_op op = call->kind->op;

        if (call->counted && (op == MOUNT_OP_WRITE || op == MOUNT_OP_FALLOCATE || op == MOUNT_OP_SETATTR || op == MOUNT_OP_OPEN))
            return true;
    }
    return false;
}

static bool only_grows(const struct inode *i)
{
    return size_bounds_now(&i->kernel.size).max <= size_now(i) && permissions_current(i);
}

bool tc_size_only_grows(const struct tc_file *f)
{
    return only_grows(f->ino);
}

static void update_start(struct tc_client *c, struct inode *i, bool leased)
{
    bool shrinks = size_bounds_now(&i->kernel.size).min >= size_now(i);
    enum tc_size_change change = only_grows(i) ? TC_SIZE_GROWS : shrinks ? TC_SIZE_SHRINKS : TC_SIZE_ANY;

    permissions_taken(i);
    size_bounds_update_began(&i->kernel.size, size_now(i), leased);
    i->kernel.size_update = tc_calloc(1, sizeof(*i->kernel.size_update));
    *i->kernel.size_update = (struct size_update){.ino = i, .breaks = i->breaks, .leased = leased, .change = change};
    i->readers++;
    inode_pin(i);
    waitq_wake(&i->wq); /* reads that a recall holds back are admitted now */
    if (size_bounds_history(&i->kernel.size).current.max == UINT64_MAX && c->cfg.read_size && open_with(i, TC_OPEN_WRITE))
        c->cfg.read_size(c->cfg.arg, i->ino, update_perform, i->kernel.size_update);
    else
        update_perform(i->kernel.size_update, false, 0);
}

/* The lease is held. */
static bool update_await(struct tc_call *call, unsigned *tries)
{
    struct inode *i = call->ino;

    if (*tries >= UPDATE_TRIES_MAX)
        return false;
    *tries += size_bounds_lag(&i->kernel.size) ? 1 : FAILED_TRY_WEIGHT;
    if (!i->kernel.size_update)
        update_start(call->c, i, true);
    call_leave(call);
    call_wait(call, &i->kernel.size_update->calls);
    return true;
}

/* A buffered write waits only so that a GETATTR is not overtaken again and again. It would keep a probe from succeeding. */
bool kernel_size_wait_write(struct tc_call *call, bool any)
{
    struct size_update *u = call->ino->kernel.size_update;

    if (!u || !(any || (u->change == TC_SIZE_GROWS && update_pending(call->ino) && !size_bounds_lag(&call->ino->kernel.size))))
        return false;
    call_wait(call, &u->calls);
    return true;
}

bool kernel_size_raise(struct tc_client *c, struct inode *i)
{
    if (!size_bounds_may_raise(&i->kernel.size, size_now(i)))
        return false;
    update_start(c, i, false);
    return true;
}

void kernel_size_catch_up(struct tc_client *c, struct inode *i, bool any)
{
    if (c->cfg.update_size && size_bounds_may_raise(&i->kernel.size, size_now(i)) && (any || only_grows(i)))
        update_start(c, i, true);
}

bool kernel_size_admits(struct tc_client *c, const struct inode *i)
{
    return i->kernel.size_update && lease_unbroken(c, i, i->kernel.size_update->breaks);
}

bool kernel_size_wait(struct tc_call *call, uint64_t size, uint64_t off, uint64_t len, unsigned *tries)
{
    return call->c->cfg.update_size &&
           size_bounds_read_waits(&call->ino->kernel.size, size, size_now(call->ino), off, len, outside_caches(call->file)) &&
           update_await(call, tries);
}

/* ---- updates under the lease ------------------------------------------------------------------------------------------------- */

struct follow_call {
    struct tc_call call;
    uint32_t users;
    unsigned tries;
};

/* @users: the flags of the open files to which the size matters. */
static bool is_followed(const struct tc_client *c, const struct inode *i, uint32_t users)
{
    return c->cfg.update_size && !c->leave.asked && !ino_is_view(i->ino) && open_with(i, users);
}

static bool is_doubtful(struct tc_client *c, struct inode *i, uint32_t users)
{
    if (!is_followed(c, i, users))
        return false;
    if (!lease_s_ok(c, i) && !kernel_size_admits(c, i))
        return true;
    return size_bounds_doubtful(&i->kernel.size, size_now(i));
}

bool kernel_size_doubtful(struct tc_client *c, struct inode *i)
{
    return is_doubtful(c, i, TC_OPEN_READ);
}

bool kernel_size_wait_attr(struct tc_call *call, unsigned *tries)
{
    struct inode *i = call->ino;
    bool waits = is_doubtful(call->c, i, TC_OPEN_READ | TC_OPEN_UNSEEN) && update_await(call, tries);

    /* A program that learns of a new size usually reads next, so the lease counts as busy. Otherwise that read would move it again. */
    if (*tries > 0) {
        i->hold.streak = MAX(i->hold.streak, 1u);
        i->hold.used = MAX(i->hold.used, env_now(call->c->env));
    }
    return waits;
}

bool kernel_permissions_wait(struct tc_call *call, unsigned *tries)
{
    struct inode *i = call->ino;

    if (!call->c->cfg.update_size)
        return false;
    if (!kernel_size_admits(call->c, i) && lease_need_s(call, i))
        return true;
    return (!permissions_current(i) || update_pending(i)) && update_await(call, tries);
}

static void follow_tick(struct tc_call *call)
{
    struct follow_call *f = container_of(call, struct follow_call, call);

    if (is_followed(call->c, call->ino, f->users) && !kernel_size_admits(call->c, call->ino) && lease_need_s(call, call->ino))
        return;
    if (!is_doubtful(call->c, call->ino, f->users) || !update_await(call, &f->tries))
        call_finish(call, 0);
}

static void follow_fini(struct tc_call *call)
{
    if (!call->fn.status)
        call->ino->follow.updating = false;
    inode_unpin(call->c, TAKE(call->ino));
}

static void follow_answer(struct tc_call *call, int status)
{
    if (call->fn.status)
        call->fn.status(call->arg, status);
}

static const struct call_kind follow_kind = {
    .size = sizeof(struct follow_call), .tick = follow_tick, .answer = follow_answer, .fini = follow_fini};

static struct tc_call *follow_new(struct tc_client *c, struct inode *i, uint32_t users, tc_status_fn *fn, void *arg)
{
    struct tc_call *call = call_new(&c->calls, &follow_kind, arg);

    call->fn.status = fn;
    container_of(call, struct follow_call, call)->users = users;
    call->ino = i;
    inode_pin(i);
    return call;
}

struct tc_call *tc_size_update(struct tc_client *c, uint64_t ino, uint32_t users, tc_status_fn *fn, void *arg)
{
    struct inode *i = inode_find(c, ino);

    return i && is_doubtful(c, i, users) ? call_start(follow_new(c, i, users, fn, arg)) : NULL;
}

void kernel_size_refresh(struct tc_client *c, struct inode *i)
{
    struct tc_call *call = follow_new(c, i, TC_OPEN_READ, NULL, NULL);

    i->follow.updating = true;
    call->deadline = UINT64_MAX;
    call_wake(call);
}
