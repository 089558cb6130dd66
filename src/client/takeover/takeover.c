/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Daemon takeover in the client library: a new process continues from the takeover state that a crashed or replaced one has left
 * (docs/internals/FUSE.md 7.2 to 7.4). That state is shared memory, and the code calls what is in it `kept` or `lasting`.
 *
 * This file records open files, open directories and locks there. The ID of such a record is the file handle that the kernel gets
 * (tc_file_number()), so handles stay valid. tc_on_behalf() and tc_answered() tell the client which kernel request it is serving. This file
 * also runs the steps of a takeover:
 *
 *   restore open files, write leases, ──► the session ──► resolve the requests ──► verify each write lease with a commit,
 *   the write-back log and locks          is valid        that were in flight      and report that the client is ready
 *
 * The client is not ready before the inherited metadata write-back log has been applied or lost. If the session has expired meanwhile, its
 * write leases are gone, and lost_lease.c requests new ones for the unflushed data. Whatever the kernel has cached from the previous
 * process is invalidated before a recall is acknowledged. client.h and ops.h have the interface.
 */
#include <sys/stat.h>

#include "client/inodes/discards.h"
#include "client/inodes/kernel_size.h"
#include "client/ops/ops.h"
#include "client/takeover/takeover_internal.h"
#include "client/takeover/session_resume_internal.h"
#include "client/writeback/writeback.h"
#include "common/base/log.h"
#include "common/host/takeover_memory.h"

void tc_on_behalf(struct tc_client *c, uint64_t request)
{
    c->calls.behalf = request;
}

void tc_answered(struct tc_client *c, uint64_t request)
{
    resume_caller_answered(&c->link, request);
    writeback_answered(c, request);
}

/* ---- open files ------------------------------------------------------------------------------------------------------ */

static struct kept_file *number_new(struct tc_client *c, uint64_t ino, uint64_t request)
{
    struct kept_file *k = c->link.keep ? takeover_mem_alloc(c->link.keep, sizeof(*k)) : NULL;

    if (k)
        *k = (struct kept_file){.ino = ino, .request = request};
    else if (c->link.keep) /* A successor could not tell what the kernel has open, so it must refuse this state. */
        takeover_mem_need_version(c->link.keep, UINT32_MAX);
    return k;
}

/* Without a takeover record, the file handle is the address of @f, which cannot be mistaken for a record's ID. */
uint64_t tc_file_number(struct tc_client *c, struct tc_file *f, uint64_t request)
{
    f->kept = number_new(c, f->ino->ino, request);
    if (!f->kept)
        return (uint64_t)(uintptr_t)f;
    f->kept->file = f;
    f->kept->flags = f->flags;
    takeover_save_errors(f);
    takeover_save_size(f->ino);
    takeover_mem_add_kind(f->kept, RECORD_FILE);
    return takeover_mem_id(c->link.keep, f->kept);
}

static bool is_address(uint64_t number)
{
    return number >> 60 == 0;
}

struct tc_file *tc_file_of(struct tc_client *c, uint64_t number)
{
    const struct kept_file *k;

    if (is_address(number))
        return (struct tc_file *)(uintptr_t)number;
    k = takeover_mem_find(c->link.keep, number, RECORD_FILE);
    return k ? k->file : NULL;
}

void takeover_file_closed(struct tc_client *c, struct tc_file *f)
{
    if (f->kept && c->link.keep)
        takeover_mem_drop(c->link.keep, f->kept);
}

uint64_t tc_dir_number(struct tc_client *c, uint64_t ino, uint64_t request)
{
    struct kept_file *k = number_new(c, ino, request);

    if (!k)
        return 0;
    k->dir = true;
    takeover_mem_add_kind(k, RECORD_FILE);
    return takeover_mem_id(c->link.keep, k);
}

bool tc_dir_end(struct tc_client *c, uint64_t number)
{
    struct kept_file *k = is_address(number) ? NULL : takeover_mem_find(c->link.keep, number, RECORD_FILE);

    if (k)
        takeover_mem_drop(c->link.keep, k);
    return k || is_address(number);
}

static const struct size_history *size_history_of(const struct tc_client *c, const struct kept_file *k)
{
    return takeover_mem_size(k) >= sizeof(*k) && k->size_generation && k->size_generation + 1 == c->cfg.generation ? &k->size : NULL;
}

static void files_restore(struct tc_client *c)
{
    void **list = takeover_mem_list(c->link.keep, RECORD_FILE);

    for (void **r = list; *r; r++) {
        struct kept_file *k = *r;
        struct inode *i;

        if (takeover_mem_find(c->link.keep, k->request, RECORD_REQUEST)) {
            takeover_mem_drop(c->link.keep, k); /* Its OPEN was not answered, and will be repeated. */
            continue;
        }
        if (k->dir) {
            tc_dir_open(c, k->ino);
        } else {
            k->file = tc_file_new(c, k->ino, k->flags);
            k->file->kept = k;
            k->file->failed = k->failed;
            k->file->lock_lost = k->failed > 1;
            k->file->error = tc_error_from_wire(k->error);
        }
        i = inode_find(c, k->ino);
        lease_set_held(i, LEASE_INHERITED, i->held | LEASE_O); /* The servers have this reference, so lease lists must include it. */
        if (i->opens == 1 || size_history_of(c, k))
            kernel_size_inherit(c, i, size_history_of(c, k));
    }
    free(list);
}

/* ---- locks ---------------------------------------------------------------------------------------------------------------- */

/* A lock owner, and the open file through which it has set a lock. */
struct kept_locker {
    uint64_t file, owner;
    uint64_t family;
};

static struct kept_locker *lockers_of(struct kept_locks *k)
{
    return (struct kept_locker *)(void *)&k->locks[k->n];
}

static struct file_lock *maybe_of(struct kept_locks *k)
{
    return (struct file_lock *)(void *)&lockers_of(k)[k->n_lockers];
}

void takeover_save_locks(struct tc_client *c, struct inode *i, const struct lock_table *own, const struct lock_table *maybe, bool local)
{
    struct kept_locks *k = NULL, *was = i->lasting_locks;
    const struct tc_file *f;
    uint32_t n = 0;

    if (!c->link.keep || (!own->n && !maybe->n && !local && !was))
        return;
    DL_FOREACH(i->files, f)
    n += f->kept ? f->n_lockers : 0;
    if (own->n || maybe->n || local)
        k = takeover_mem_alloc(c->link.keep, sizeof(*k) + (own->n + maybe->n) * sizeof(k->locks[0]) + n * sizeof(struct kept_locker));
    if (k) {
        *k = (struct kept_locks){.ino = i->ino, .local = local, .n = own->n, .n_maybe = maybe->n};
        if (own->n)
            memcpy(k->locks, own->locks, own->n * sizeof(k->locks[0]));
        DL_FOREACH(i->files, f)
        {
            for (unsigned l = 0; f->kept && l < f->n_lockers; l++)
                lockers_of(k)[k->n_lockers++] =
                    (struct kept_locker){takeover_mem_id(c->link.keep, f->kept), f->lockers[l].owner, f->lockers[l].family};
        }
        if (maybe->n)
            memcpy(maybe_of(k), maybe->locks, maybe->n * sizeof(k->locks[0]));
        takeover_mem_add_kind(k, RECORD_LOCKS); /* If a successor finds two records, the later one is valid. */
    }
    i->lasting_locks = k;
    if (was)
        takeover_mem_drop(c->link.keep, was);
}

static void locks_restore(struct tc_client *c)
{
    void **list = takeover_mem_list(c->link.keep, RECORD_LOCKS);

    for (void **r = list; *r; r++) {
        struct kept_locks *k = *r;
        struct inode *i = inode_get(c, k->ino);
        bool older = false;

        for (void **later = r + 1; *later; later++)
            older = older || ((struct kept_locks *)*later)->ino == k->ino;
        for (uint32_t l = 0; l < k->n_lockers && !older; l++) {
            const struct kept_locker *by = &lockers_of(k)[l];
            struct tc_file *f = tc_file_of(c, by->file);

            if (!f)
                continue;
            f->lockers = tc_realloc(f->lockers, (f->n_lockers + 1) * sizeof(f->lockers[0]));
            f->lockers[f->n_lockers++] = (struct file_locker){by->owner, (uint8_t)by->family};
        }
        if (older) {
            takeover_mem_drop(c->link.keep, k);
            continue;
        }
        i->lasting_locks = k;
        locks_resume(c, i, &(struct lock_table){k->locks, k->n, k->n}, &(struct lock_table){maybe_of(k), k->n_maybe, k->n_maybe}, k->local);
    }
    free(list);
}

/* ---- the kernel's caches ---- */

/* A note says that the kernel may have pages of an inode, and is removed on eviction. This removes those of the previous process. */
static void note_expire(void *arg, uint64_t ino)
{
    struct tc_client *c = arg;

    if (!inode_find(c, ino))
        takeover_mem_unnote(c->link.keep, ino);
}

/* One invalidation of what the previous process left in the kernel's cache has finished. No known lease covered those pages. */
static void before_purged(void *arg)
{
    struct tc_client *c = arg;

    if (--c->purges_before == 0) {
        env_defer(c->env, &c->ack_task);
        if (c->link.keep)
            takeover_mem_notes(c->link.keep, note_expire, c);
    }
    lease_purged(c);
}

static void before_invalidate(struct tc_client *c, uint64_t ino, uint64_t len)
{
    c->purges++;
    c->purges_before++;
    c->cfg.invalidate_inode(c->cfg.arg, ino, 0, len, before_purged, c);
}

static void before_purge(void *arg, uint64_t ino)
{
    before_invalidate(arg, ino, UINT64_MAX);
}

static void before_purge_all(struct tc_client *c)
{
    struct inode *i, *tmp;

    takeover_mem_notes(c->link.keep, before_purge, c);
    HASH_ITER(hh, c->inodes, i, tmp)
    {
        if (outside_attr_or_acl(c, i))
            before_invalidate(c, i->ino, 0);
    }
}

void takeover_begin(struct tc_client *c)
{
    if (!c->link.keep)
        return;
    files_restore(c);
    discards_restore(c);
    takeover_restore_writes(c);
    writeback_restore(c);
    locks_restore(c); /* This comes last, so that the data that a lock protects is flushed before the lock is released. */
    if (c->cfg.invalidate_inode)
        before_purge_all(c);
}

/* ---- the session is valid ------------------------------------------------------------------------------------------------- */

/*
 * The client is not ready until the inherited write-back log has been applied or lost. The cached attributes that reflected those
 * operations ended with the previous process. A lookup or listing follows only the operations on its directory, so it could otherwise
 * cache outdated attributes of an entry, such as the size that decides whether a subdirectory is empty.
 */
static void drain_tick(struct tc_call *call)
{
    if (!writeback_wait(call, writeback_next_op(call->c) - 1))
        call_finish(call, 0);
}

static const struct call_kind drain_kind = {.size = sizeof(struct tc_call), .tick = drain_tick, .answer = status_answer};

static void takeover_end(struct tc_client *c, int status)
{
    tc_status_fn *ready = TAKE(c->ready);

    if (status == 0)
        locks_decided(c);
    if (status == 0 && !writeback_idle(c)) {
        struct tc_call *call = call_new(&c->calls, &drain_kind, c->ready_arg);

        call->fn.status = ready;
        call->deadline = UINT64_MAX; /* Like the other steps of a takeover, this one outlasts an outage. */
        (void)call_start(call);
    } else if (ready) {
        ready(c->ready_arg, status);
    }
}

/* Applies the effects of a request that succeeded, but whose reply the previous process did not handle. */
static void learn(struct tc_client *c, const struct request_outcome *d)
{
    struct slice body = slice_of(d->body->data, d->body->len);
    struct commit_res res;
    struct entry_res e;

    if (d->type == MSG_COMMIT && wire_decode(body, &commit_res_schema, &c->link.arena, &res) == 0) {
        for (uint32_t n = 0; n < res.items.n; n++) {
            if (res.items.items[n].status == 0 && res.items.items[n].has_attr)
                takeover_apply_truncate(c, &res.items.items[n].attr, false);
        }
    }
    if ((d->type != MSG_MAKE && d->type != MSG_SETATTR && d->type != MSG_LEASE_GET_X) ||
        wire_decode(body, &entry_res_schema, &c->link.arena, &e) < 0 || !e.has_attr)
        return;
    if (d->type == MSG_SETATTR)
        takeover_apply_truncate(c, &e.attr, true);
    if (e.has_grant && S_ISDIR(e.attr.mode) && e.grant.kind == LEASE_X)
        delegation_learn(c, &e.grant);
    else if (e.has_grant)
        takeover_apply_grant(c, &e.grant, &e.attr);
}

static void all_decided(struct tc_client *c)
{
    const struct request_outcome *d;

    for (unsigned n = 0; session_resumed(&c->link) && (d = resume_outcome(&c->link, n)); n++) {
        if (d->known && !d->over && d->status == 0)
            learn(c, d);
    }
    resume_outcomes_applied(&c->link);
    takeover_confirm_leases(c);
    takeover_end(c, 0);
}

void takeover_session_ready(void *arg, int status)
{
    struct tc_client *c = arg;

    if (status < 0 || !c->link.resume) {
        takeover_end(c, status);
        return;
    }
    LOG_INFO("client", "took over the state of the previous daemon", "session=%lu same=%d unsaved=%lu", (unsigned long)c->link.session,
             session_resumed(&c->link), (unsigned long)c->dirty_bytes);
    resume_resolve_requests(&c->link, all_decided);
}

void takeover_fini(struct tc_client *c)
{
    resume_fini(&c->link);
    takeover_writes_fini(c);
    c->link.keep = NULL;
    c->link.kept = NULL;
    c->link.kept_caching = NULL;
}
