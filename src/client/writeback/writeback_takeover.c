/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps asynchronous metadata (writeback.h) in the takeover state, which is shared memory that outlives the FUSE daemon, so that a new
 * daemon can continue after a crash or an upgrade without losing acknowledged operations (docs/internals/FUSE.md 7.6). There are four
 * kinds of record:
 *
 *  - the write-back log itself;
 *  - one for each directory delegation (kept_own), from its grant until the END operation that returns it has been applied;
 *  - one for each loss that has yet to be reported, with the number of the directory, or 0 for the next fsync;
 *  - the result of each local operation other than a SETATTR (kept_change), until the kernel's request has been answered. If the next
 *    daemon is given that request again, it returns the saved result and does not repeat the operation.
 *
 * An operation counts as done once the end of the log has moved past it. A saved result is valid only if its operation got that far.
 *
 * The next daemon resends the batch in flight unchanged, and then continues with the rest. It holds all the delegations, but has none of
 * their entries cached. It cannot know whether a delegation's allowance under a quota (its credit) was spent (PROTOCOL 15.5), so it returns
 * the delegations below quotas.
 */
#include "client/writeback/writeback_internal.h"

#include <sys/stat.h>

#include "common/base/log.h"
#include "common/host/takeover_memory.h"

#define CREDIT_UNKNOWN UINT64_MAX /* The delegation has a credit, and is about to end. */

struct kept_own {
    uint64_t ino;
    uint64_t credit; /* Earlier releases, which take no credits, have a record without this field. */
};

struct kept_change {
    uint64_t behalf;
    uint64_t number; /* of the operation; 0 if it was applied in a session that has ended */
    uint32_t type, has_attr;
    struct attr attr; /* of the created or linked inode, without truncation records */
    uint32_t told;    /* This process has returned the result, which it does only once. */
};

static void *kept_new(struct tc_client *c, size_t size, enum takeover_mem_kind kind, const void *content)
{
    void *r = c->link.keep ? takeover_mem_alloc(c->link.keep, size) : NULL;

    if (!r)
        return NULL;
    memcpy(r, content, size);
    takeover_mem_add_kind(r, kind);
    return r;
}

/* ---- the log ------------------------------------------------------------------------------------------------------------ */

bool writeback_is_inherited(struct takeover_mem *k)
{
    const struct writeback_log *l = takeover_mem_first(k, RECORD_METADATA_OP);

    return (l && (l->n > 0 || l->to > 0)) || takeover_mem_first(k, RECORD_DELEGATION);
}

struct writeback_log *writeback_log_open(struct tc_client *c, bool *ret_kept)
{
    struct writeback_log *l = takeover_mem_first(c->link.keep, RECORD_METADATA_OP);

    *ret_kept = true;
    if (l)
        return l;
    l = c->link.keep ? takeover_mem_alloc(c->link.keep, sizeof(*l)) : NULL;
    if (l) {
        memset(l, 0, offsetof(struct writeback_log, bytes));
        takeover_mem_add_kind(l, RECORD_METADATA_OP);
    } else {
        *ret_kept = false;
        l = tc_calloc(1, sizeof(*l));
    }
    l->next = 1;
    return l;
}

/* ---- saved results ---- */

static void change_forget(struct tc_client *c, unsigned n)
{
    struct writeback *s = c->writeback;

    takeover_mem_drop(c->link.keep, s->changes[n]);
    s->changes[n] = s->changes[--s->n_changes];
}

static void change_track(struct writeback *s, struct kept_change *k)
{
    if (s->n_changes == s->cap_changes) {
        s->cap_changes = s->cap_changes ? 2 * s->cap_changes : 64;
        s->changes = tc_realloc(s->changes, s->cap_changes * sizeof(s->changes[0]));
    }
    s->changes[s->n_changes++] = k;
}

void writeback_record_result(struct tc_client *c, uint16_t type, const struct attr *a)
{
    struct kept_change k = {.behalf = c->calls.behalf, .number = c->writeback->log->next, .type = type, .has_attr = a != NULL,
                            .told = true};
    struct kept_change *r;

    /* A SETATTR is not recorded, because repeating it gives the same result. */
    if (!c->link.keep || !k.behalf || type == MSG_SETATTR || !takeover_mem_find(c->link.keep, k.behalf, RECORD_REQUEST))
        return;
    if (a)
        k.attr = *a;
    k.attr.horizons.items = NULL;
    k.attr.horizons.n = 0;
    k.attr.bases.items = NULL;
    k.attr.bases.n = 0;
    k.attr.extras = (struct wire_bin){};
    r = kept_new(c, sizeof(k), RECORD_OP_RESULT, &k);
    if (r)
        change_track(c->writeback, r);
}

bool writeback_replay_result(struct tc_client *c, uint16_t type, struct entry_res *ret)
{
    struct writeback *s = c->writeback;

    for (unsigned n = 0; s && c->calls.behalf && n < s->n_changes; n++) {
        struct kept_change *k = s->changes[n];

        if (k->behalf != c->calls.behalf || k->type != type || k->told)
            continue;
        *ret = (struct entry_res){.has_attr = k->has_attr, .attr = k->attr, .existed = true};
        ret->attr.change = MIN(ret->attr.change, 1u); /* Any attributes from the leader must replace these. */
        ret->attr.bases.n = 0;                        /* A release without clones stored something else at this offset. */
        ret->attr.extras = (struct wire_bin){};       /* The record of an earlier release ends before them. */
        k->told = true;
        return true;
    }
    return false;
}

void writeback_answered(struct tc_client *c, uint64_t behalf)
{
    for (unsigned n = c->writeback ? c->writeback->n_changes : 0; n-- > 0;) {
        if (c->writeback->changes[n]->behalf == behalf)
            change_forget(c, n);
    }
}

void writeback_expire_results(struct tc_client *c)
{
    struct writeback *s = c->writeback;

    for (unsigned n = s->n_changes; n-- > 0;) {
        if (s->changes[n]->number > c->link.settled)
            change_forget(c, n);
        else
            s->changes[n]->number = 0;
    }
}

/* ---- directories -------------------------------------------------------------------------------------------------------- */

void delegation_record_add(struct tc_client *c, struct inode *d)
{
    const struct kept_own k = {d->ino, d->credit};

    if (!d->delegation.lasting)
        d->delegation.lasting = kept_new(c, sizeof(k), RECORD_DELEGATION, &k);
}

void delegation_record_drop(struct tc_client *c, struct inode *d)
{
    struct kept_own *k = TAKE(d->delegation.lasting);

    if (k && c->link.keep)
        takeover_mem_drop(c->link.keep, k);
}

static void own_again(struct tc_client *c, struct inode *d)
{
    if (d->own)
        return;
    lease_set_held(d, LEASE_INHERITED, d->held | LEASE_X);
    delegation_begin(c, d);
}

void delegation_learn(struct tc_client *c, const struct grant *g)
{
    struct inode *d = inode_get(c, g->ino);

    if (!c->writeback || d->own)
        return;
    d->gterm = g->gterm;
    d->gcount = g->gcount;
    d->credit = g->credit;
    own_again(c, d);
    delegation_end(c, d); /* If it has already ended, the END operation has no effect. */
}

/* ---- unreported losses ---- */

static void loss_mark(struct writeback *s, struct pending_loss *loss, bool unreported)
{
    if (loss->unreported != unreported && loss != &s->lost)
        s->n_lost_dirs = unreported ? s->n_lost_dirs + 1 : s->n_lost_dirs - 1;
    loss->unreported = unreported;
}

void loss_set(struct tc_client *c, struct pending_loss *loss, uint64_t dir)
{
    loss_mark(c->writeback, loss, true);
    if (!loss->kept)
        loss->kept = kept_new(c, sizeof(dir), RECORD_LOSS, &dir);
}

bool loss_take(struct tc_client *c, struct pending_loss *loss)
{
    const bool unreported = loss->unreported;

    if (loss->kept && c->link.keep)
        takeover_mem_drop(c->link.keep, loss->kept);
    loss->kept = NULL;
    loss_mark(c->writeback, loss, false);
    return unreported;
}

static void losses_restore(struct tc_client *c)
{
    void **list = takeover_mem_list(c->link.keep, RECORD_LOSS);

    for (void **r = list; *r; r++) {
        const uint64_t dir = *(uint64_t *)*r;
        struct pending_loss *loss = dir ? &inode_get(c, dir)->lost : &c->writeback->lost;

        (void)loss_take(c, loss);
        loss->kept = *r;
        loss_mark(c->writeback, loss, true);
    }
    free(list);
}

/* ---- the next process --------------------------------------------------------------------------------------------------- */

/* Repairs the ranges of inode numbers, which the previous daemon may have left half updated. */
static void inos_sound(struct writeback_log *l)
{
    if (l->inos[0].next > l->inos[0].end)
        l->inos[0].next = l->inos[0].end;
    if (l->inos[1].next < l->inos[0].end || l->inos[1].next > l->inos[1].end)
        l->inos[1].next = l->inos[1].end = 0;
}

static void make_restore(struct tc_client *c, const struct writeback_record *r)
{
    struct inode *i = inode_get(c, r->ino);
    struct make_req m;

    if (wire_decode(slice_of(r->body, (size_t)r->len), &make_req_schema, &c->link.arena, &m) < 0)
        return;
    i->making = S_ISREG(m.mode) || S_ISDIR(m.mode);
    i->credit_reach = (uint32_t)m.reach;
    if (S_ISDIR(m.mode)) {
        i->credit = m.reach ? CREDIT_UNKNOWN : 0;
        own_again(c, i);
        if (i->credit)
            delegation_end(c, i);
    } else if (S_ISREG(m.mode) && !i->x) { /* The daemon died before it recorded the write lease. */
        lease_set_held(i, LEASE_INHERITED, i->held | LEASE_X);
        x_new(c, i, &(struct grant){.gterm = UINT64_MAX, .gcount = r->number, .was_clean = true}, &(struct attr){.mtime = r->time});
        i->attr_cached = false;
        i->x->doubt = 1;
    }
}

/* The previous mode and owner are unknown, so any change of them may be a restriction. */
static void setattr_restore(struct tc_client *c, const struct writeback_record *r)
{
    struct setattr_req set;

    if (wire_decode(slice_of(r->body, (size_t)r->len), &setattr_req_schema, &c->link.arena, &set) < 0 ||
        set.mask & (SET_MODE | SET_UID | SET_GID))
        restriction_logged(c, inode_get(c, r->touched[0]), r->number);
}

static void record_restore(struct tc_client *c, const struct writeback_record *r)
{
    for (unsigned k = 0; k < WRITEBACK_TOUCHED && r->touched[k]; k++)
        inode_get(c, r->touched[k])->op = r->number;
    c->link.last_time = MAX(c->link.last_time, r->time);
    if (r->type == MSG_MAKE) {
        make_restore(c, r);
    } else if (r->type == MSG_SETATTR) {
        setattr_restore(c, r);
    } else if (r->type == STREAM_OP_END) {
        struct inode *d = inode_get(c, r->ino);

        delegation_end(c, d);
        delegation_end_logged(c, d);
        d->delegation.doubt = true;
    }
}

/* If two records have the same number, the later one includes the earlier one (set_join()). */
static void records_restore(struct tc_client *c)
{
    struct writeback *s = c->writeback;
    struct writeback_record *r, *before = NULL;
    uint64_t at = s->log->from;

    for (; (r = writeback_record_next(s, &at, s->log->to)); at += r->size) {
        if (before && before->number == r->number)
            before->type = 0;
        before = r;
    }
    if (before)
        s->log->next = MAX(s->log->next, before->number + 1);
    c->link.settled = s->log->next - 1;
    at = s->log->from;
    if ((r = writeback_record_next(s, &at, s->log->to)))
        c->link.settled = r->number - 1;
    for (; (r = writeback_record_next(s, &at, s->log->to)); at += r->size) {
        record_restore(c, r);
        s->n_behind += at >= s->log->sent;
    }
}

static void owns_restore(struct tc_client *c)
{
    void **list = takeover_mem_list(c->link.keep, RECORD_DELEGATION);

    for (void **r = list; *r; r++) {
        struct kept_own *k = *r;
        struct inode *d = inode_get(c, k->ino);

        if (d->delegation.lasting) {
            takeover_mem_drop(c->link.keep, k);
            continue;
        }
        d->delegation.lasting = k;
        own_again(c, d);
        if (takeover_mem_size(k) >= sizeof(*k) && k->credit)
            delegation_end(c, d);
    }
    free(list);
}

static void changes_restore(struct tc_client *c)
{
    void **list = takeover_mem_list(c->link.keep, RECORD_OP_RESULT);

    for (void **r = list; *r; r++) {
        struct kept_change *k = *r;

        k->told = false;
        if (k->number < c->writeback->log->next && takeover_mem_find(c->link.keep, k->behalf, RECORD_REQUEST))
            change_track(c->writeback, k);
        else
            takeover_mem_drop(c->link.keep, k);
    }
    free(list);
}

void writeback_restore(struct tc_client *c)
{
    struct writeback *s = c->writeback;

    if (!s || !s->kept)
        return;
    inos_sound(s->log);
    s->again = s->log->under_way == s->log->n + 1;
    if (!s->again)
        s->log->sent = s->log->from;
    owns_restore(c);
    records_restore(c);
    losses_restore(c);
    changes_restore(c);
    if (s->log->next > c->link.settled + 1)
        LOG_INFO("client", "resuming the pending metadata operations of the previous daemon", "operations=%lu",
                 (unsigned long)(s->log->next - c->link.settled - 1));
    writeback_kick(c);
}
