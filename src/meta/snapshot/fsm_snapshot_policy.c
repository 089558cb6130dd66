/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stores and evaluates the snapshot policy (PROTOCOL 13.19): which users may take snapshots or set schedules, how many snapshots each may
 * have, and how many of the cluster's limited number are reserved for root. Root is exempt. The temporary snapshot of a tree clone is
 * checked only against the reserve. The same check refuses an ordinary user's request to delete a mirror's snapshot.
 *
 * The policy is one row. The leader checks it before it starts a snapshot, whether requested or scheduled, so a refusal delays no writer,
 * and the default applies at every feature level.
 */
#include "meta/snapshot/snapshot_int.h"
#include "meta/snapshot/snapshot_admin_int.h"
#include "meta/snapshot/snapshot_rate.h"

#define RESERVE_DEFAULT 512u

static struct key policy_key(void)
{
    return (struct key){.b = {TAB_SETTINGS, 1}, .n = 2};
}

static void policy_merge(struct snapshot_policy *p, const struct snapshot_policy *change)
{
    if (change->allow) {
        p->allow = change->allow;
        p->uids = change->uids;
    }
    p->per_user = change->per_user ? change->per_user : p->per_user;
    p->reserve = change->reserve ? change->reserve : p->reserve;
}

static struct snapshot_policy policy_read(struct fsm *f, struct wire_arena *a)
{
    struct snapshot_policy p = {.allow = SNAPSHOT_ALLOW_OWNERS, .per_user = SNAPSHOTS_MAX, .reserve = RESERVE_DEFAULT + 1}, stored;
    struct kv_value v = {0};

    if (row_get(f, policy_key(), &v) < 0)
        return p;
    if (wire_decode(value_slice(&v), &snapshot_policy_schema, a, &stored) == 0)
        policy_merge(&p, &stored);
    else
        io_fail(f, -TC_E_DAMAGED);
    kv_value_free(&v);
    return p;
}

int policy_change(struct fsm *f, const struct snapshot_policy *change)
{
    struct snapshot_policy p;
    struct buf *row;

    if (change->allow > SNAPSHOT_ALLOW_LISTED || change->uids.n > (change->allow == SNAPSHOT_ALLOW_LISTED ? SNAPSHOT_POLICY_UIDS_MAX : 0) ||
        change->per_user > SNAPSHOTS_MAX || change->reserve > SNAPSHOTS_MAX + 1)
        return -TC_E_INVAL;
    p = policy_read(f, &f->arena);
    policy_merge(&p, change);
    row = wire_encode(&snapshot_policy_schema, &p);
    row_put(f, policy_key(), row->data, row->len);
    buf_unref(row);
    return 0;
}

struct snapshot_policy fsm_policy(struct fsm *f, struct wire_arena *a)
{
    struct snapshot_policy p = policy_read(f, a);

    f->io_error = 0;
    return p;
}

/* The named snapshots of @uid, or only the scheduled ones. */
static uint32_t owned_by(struct fsm *f, uint32_t uid, bool only_scheduled)
{
    uint32_t n = 0;

    for (uint32_t i = 0; f->past && i < f->past->n; i++) {
        const struct snapshot *s = f->past->list[i];

        n += s->state == SNAPSHOT_LIVE && s->name_len && (s->scheduled || !only_scheduled) && snapshot_owner(f, s) == uid;
    }
    return n;
}

uint32_t fsm_policy_reserved(struct fsm *f, const struct snapshot_policy *policy)
{
    uint64_t kept = schedules_of_root_keep(f), taken = kept ? owned_by(f, 0, true) : 0;

    f->io_error = 0;
    return (uint32_t)MIN(policy->reserve - 1 + kept - MIN(kept, taken), (uint64_t)SNAPSHOTS_MAX);
}

struct demand {
    uint32_t uid;
    uint64_t keeps;    /* A schedule is being set, which takes no number yet but will keep this many. */
    uint32_t replaces; /* snapshots that end when this one is taken */
    enum { TAKES, SCHEDULES, CLONES, UNKNOWN_SCHEDULE } kind;
};

static bool is_allowed(const struct snapshot_policy *p, uint32_t uid)
{
    for (uint32_t i = 0; i < p->uids.n; i++) {
        if (p->uids.items[i] == uid)
            return true;
    }
    return p->allow == SNAPSHOT_ALLOW_OWNERS;
}

static int judge(struct fsm *f, const struct snapshot_policy *p, const struct demand *d)
{
    uint32_t left = SNAPSHOTS_MAX - (f->past ? f->past->n : 0); /* A deleted snapshot has its number until it is swept. */
    uint32_t reserved = fsm_policy_reserved(f, p);

    if (d->kind == CLONES) /* Its snapshot ends with the work, so only a flood of them has to be kept out of the reserve. */
        return left > reserved - MIN(reserved, p->reserve / 2) ? 0 : -TC_E_MLINK;
    if (!is_allowed(p, d->uid))
        return -TC_E_PERM;
    if (d->kind == SCHEDULES)
        return d->keeps > p->per_user ? -TC_E_DQUOT : 0;
    if (d->replaces)
        return 0;
    if (p->per_user < SNAPSHOTS_MAX && owned_by(f, d->uid, false) >= p->per_user)
        return -TC_E_DQUOT;
    return left > reserved || d->kind == UNKNOWN_SCHEDULE ? 0 : -TC_E_MLINK;
}

static int check(struct fsm *f, const struct demand *d)
{
    struct wire_arena a = {0};
    struct snapshot_policy p = policy_read(f, &a);
    int r = d->uid ? judge(f, &p, d) : 0;

    wire_arena_fini(&a);
    f->io_error = 0;
    return r;
}

/* For a request that takes a snapshot now. */
static int check_request(struct fsm *f, const struct demand *d)
{
    bool has_number = fsm_numbers_left(f, d->uid ? NUMBERS_FOR_USERS : NUMBERS_FOR_ROOT, f->clock) > 0;
    int r = check(f, d);

    return r == 0 && !has_number ? -TC_E_MLINK : r;
}

int fsm_policy_check(struct fsm *f, uint16_t type, const void *msg)
{
    const struct clone_tree_req *clone = msg;
    const struct snapshot_req *req = msg;
    const struct schedule *s = &req->schedule;
    const struct inode *dir;

    if (type == MSG_CLONE_TREE)
        return clone->id || ino_is_view(clone->from) ? 0 : check_request(f, &(struct demand){.uid = clone->uid, .kind = CLONES});
    if (req->has_schedule && (s->hourly || s->daily || s->weekly || s->monthly))
        return check(f, &(struct demand){.uid = req->uid, .keeps = schedule_keeps(s), .kind = SCHEDULES});
    if (req->has_schedule || req->has_lock)
        return 0;
    if (req->remove)
        return mirror_holds(f, req) ? -TC_E_PERM : 0;
    dir = fsm_inode_get(f, req->ino);
    return check_request(f, &(struct demand){.uid = req->with_uid ? req->uid : dir ? dir->uid : 0, .kind = TAKES});
}

/* A schedule of an earlier release may well be root's, so it can use the reserve. */
int fsm_policy_check_due(struct fsm *f, uint64_t ino, uint64_t now)
{
    const struct schedule *s = schedule_of(f, ino);
    const struct inode *dir = fsm_inode_get(f, ino);
    struct demand d = {0};

    if (s && !schedule_has_number(f, s->done, now))
        return io_error_take(f, -TC_E_LIMIT);
    if (s && dir)
        d = (struct demand){.uid = s->owner ? (uint32_t)(s->owner - 1) : dir->uid, .kind = s->owner ? TAKES : UNKNOWN_SCHEDULE};
    if (d.uid)
        d.replaces = schedule_replaces(f, ino, now);
    return check(f, &d);
}
