/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's part in directory quotas, which the state machine enforces (fsm_quota.c). It proposes an operator's changes, records when
 * soft limits are crossed, keeps clients that do not support quotas from writing below one, and reports quotas in statfs and the status.
 * server_quota_settle.c has the recalls that precede a refusal.
 *
 * Leases that were granted before a change do not obey it, so the operator gets the reply only after they have ended:
 *
 *   request ──► entry applied ──► older write leases and delegations recalled ──► reply
 *
 * On every tick it also recalls the directory delegations below quotas that have no valid reservation (a *credit*, see quota.h). Setting
 * the first quota raises the feature level, and no quota can be set while a client that is too old is active.
 */
#include <stdio.h>
#include <sys/stat.h>

#include "common/base/text.h"
#include "common/base/log.h"
#include "common/base/work.h"
#include "meta/quota/server_quota_int.h"

#define LOOK_NS (2 * NS_PER_S)
#define PATH_ROOM 1024
#define TOLD_MAX 20u /* problems in the status; `tercet quota list` shows all */

/* ---- recalling leases ---- */

/* The write leases below @dir that were granted up to entry @index. Their writers get a smaller reach with the next one. */
static void ask_below(struct meta_server *s, struct meta_op *op, uint64_t dir, uint64_t index)
{
    struct wire_u64s files = fsm_quota_charged(s->fsm, dir);
    struct fsm_lease f;

    for (uint32_t i = 0; i < files.n; i++) {
        if (fsm_lease(s->fsm, files.items[i], &f) && f.gcount <= index)
            x_downgrade(s, op, files.items[i], &f);
    }
    free(files.items);
}

/*
 * When a directory moves below a quota, its delegations are recalled first, but one may have been granted at that very moment. Its files
 * have already reserved what they may write.
 */
void quota_dirs_unsure(struct meta_server *s)
{
    s->lead->quota->no_dirs_held = false;
}

/* This runs on every tick, because until a delegation has ended, its holder also gets those of the subdirectories that it creates. */
static void ask_dirs(struct meta_server *s)
{
    struct lead *l = s->lead;

    credits_recall_closed(s, NULL, ANY_QUOTA);
    if (l->quota->no_dirs_held || !fsm_has_quotas(s->fsm))
        return;
    l->quota->no_dirs_held = !delegations_recall_uncredited(s, NULL, ANY_QUOTA) && !l->grace; /* Lease lists may still bring more. */
    server_turn(s);
}

/* ---- older clients ---- */

/*
 * An older client acknowledges a write before it asks whether there is room. LEVEL_SLEEP is the most that the state machine records of a
 * session, so that value may stand for a recent client.
 */
static bool is_old(const struct meta_session *x)
{
    return x->level && x->level < LEVEL_QUOTA && x->level != LEVEL_SLEEP;
}

/* Returns the directory or file in which @q may write file data, or 0. */
static uint64_t writes_in(const struct request *q)
{
    const struct make_req *make = q->msg;
    const struct setattr_req *set = q->msg;

    switch (q->type) {
    case MSG_MAKE:
        return S_ISREG(make->mode) ? make->parent : 0;
    case MSG_SETATTR:
        return set->mask & SET_SIZE ? set->ino : 0;
    case MSG_LEASE_GET_X:
        return ((const struct lease_get_req *)q->msg)->ino;
    default:
        return 0;
    }
}

bool quota_refuses(struct meta_server *s, const struct request *q)
{
    const struct meta_session *x = fsm_has_quotas(s->fsm) && q->ctx ? lead_session(s, q->ctx->session) : NULL;
    uint64_t ino = x && (is_old(x) || !x->level) ? writes_in(q) : 0;
    struct fsm_quota quota;

    if (!ino || !fsm_quota_of(s->fsm, ino, &quota))
        return false;
    /* If its version is unknown, its next keepalive will tell. */
    server_reply(s, q->peer, q->id, q->type, x->level ? -TC_E_ROFS : -TC_E_BACKPRESSURE, NULL, NULL);
    return true;
}

/* Checks whether a quota may be set. Returns OPNOTSUPP if a client is too old, or AGAIN if some have yet to learn that quotas may exist. */
static int mounts_ready(struct meta_server *s)
{
    struct meta_session *x, *tmp;

    HASH_ITER(hh, s->lead->sessions, x, tmp)
    {
        if (is_old(x) && !session_silent(s, x))
            return -TC_E_OPNOTSUPP;
    }
    return fsm_has_quotas(s->fsm) || (s->lead->quota->told_at && env_now(s->env) >= s->lead->quota->told_at) ? 0 : -TC_E_AGAIN;
}

/* ---- an operator's request ---- */

static void answer(struct meta_server *s, int status)
{
    struct lead *l = s->lead;

    if (l->quota->id)
        server_reply(s, l->quota->peer, l->quota->id, MSG_QUOTA, status, NULL, NULL);
    l->quota->id = 0;
}

/* Recalls the leases that predate the change, and replies once they have ended. */
static void settle(struct meta_server *s)
{
    struct lead *l = s->lead;
    struct meta_op *op = l->quota->op;

    if (!op || op->lease.waits)
        return;
    (void)delegations_recall_uncredited(s, op, l->quota->dir);
    credits_recall_closed(s, op, l->quota->dir);
    if (op->lease.waits) {
        l->quota->index = 0; /* The files that are created until these delegations end have the old reach too. */
    } else {
        l->quota->index = l->quota->index ? l->quota->index : fsm_applied(s->fsm);
        ask_below(s, op, l->quota->dir, l->quota->index);
    }
    server_turn(s);
    if (op->lease.waits)
        return;
    l->quota->op = NULL;
    op_free(op);
    answer(s, 0);
}

static void quota_applied(struct meta_server *s, int status)
{
    struct lead *l = s->lead;

    if (status == 0 && l->quota->id && l->quota->dir)
        l->quota->op = op_new(s, OP_INTERNAL, NULL);
    if (!l->quota->op) {
        answer(s, status);
        return;
    }
    l->quota->index = fsm_applied(s->fsm);
    settle(s);
}

/* RANGE: a soft limit would be above its hard limit. Limits that the request does not concern are left as they are. */
static int limits_check(struct meta_server *s, const struct quota_req *req)
{
    struct quota_limits l = {0};
    struct fsm_quota q;

    if (fsm_quota_of(s->fsm, req->dir, &q) && q.dir == req->dir)
        l = q.limits;
    quota_limits_set(&l, req);
    if ((req->mask & (QUOTA_BYTES | QUOTA_SOFT_BYTES)) && l.bytes && l.soft_bytes > l.bytes)
        return -TC_E_RANGE;
    return (req->mask & (QUOTA_FILES | QUOTA_SOFT_FILES)) && l.files && l.soft_files > l.files ? -TC_E_RANGE : 0;
}

void quota_request(struct meta_server *s, const struct request *q)
{
    const struct quota_req *req = q->msg;
    struct lead *l = s->lead;
    int r = req->remove && fsm_level(s->fsm) < LEVEL_QUOTA ? -TC_E_NODATA : level_ask(s, LEVEL_QUOTA);

    l->quota->wanted = true;
    if (r == 0 && !req->remove)
        r = limits_check(s, req);
    if (r == 0 && !req->remove)
        r = mounts_ready(s);
    if (r == 0)
        r = l->quota->op ? -TC_E_AGAIN : proposal_submit(s, &l->quota->change, CMD_QUOTA, &quota_req_schema, req, quota_applied);
    if (r < 0) {
        server_reply(s, q->peer, q->id, q->type, r == -TC_E_BACKPRESSURE ? -TC_E_AGAIN : r, NULL, NULL);
        return;
    }
    l->quota->peer = q->peer;
    l->quota->id = q->id;
    l->quota->dir = req->remove ? 0 : req->dir;
}

/* ---- soft limits ---- */

static bool is_over(uint64_t soft, uint64_t used)
{
    return soft && used > soft;
}

/* If a soft limit has been crossed in either direction since the last check, an entry makes the state machine record the time. */
void quota_tick(struct meta_server *s, uint64_t now)
{
    struct lead *l = s->lead;
    struct work_budget budget;
    struct fsm_quota q;

    if (!l->quota->told_at && fsm_level(s->fsm) >= LEVEL_QUOTA)
        l->quota->told_at = now + session_right_ns(s);
    settle(s);
    ask_dirs(s);
    quota_settle_tick(s, now);
    if (l->quota->change.in_flight || l->quota->op || now < l->quota->look_at)
        return;
    for (budget = work_budget(); work_left(&budget);) {
        if (!fsm_quota_next(s->fsm, l->quota->look_after, &q)) {
            l->quota->look_at = now + LOOK_NS;
            l->quota->look_after = 0;
            return;
        }
        l->quota->look_after = q.dir;
        if (is_over(q.limits.soft_bytes, q.used.bytes + q.deleted) == !!q.limits.bytes_since &&
            is_over(q.limits.soft_files, q.used.files + q.used.dirs) == !!q.limits.files_since)
            continue;
        (void)proposal_submit(s, &l->quota->change, CMD_QUOTA, &quota_req_schema, &(struct quota_req){.dir = q.dir}, quota_applied);
        return;
    }
}

/* ---- reporting ---- */

void quota_statfs(struct meta_server *s, uint64_t ino, struct statfs_res *res)
{
    struct fsm_quota q;
    uint64_t limit, used;

    if (!ino || !fsm_quota_of(s->fsm, ino, &q))
        return;
    used = q.used.bytes + q.deleted;
    limit = q.bytes_now;
    if (limit) {
        uint64_t left = limit > used ? limit - used : 0;

        res->bytes_free = MIN(res->bytes_free, left);
        res->bytes_trash = MIN(res->bytes_trash, left - res->bytes_free); /* Emptying the trash makes no room in a quota. */
        res->bytes_unsettled = MIN(res->bytes_unsettled, left - res->bytes_free - res->bytes_trash);
        res->bytes_used = used;
        res->bytes_total = MAX(limit, used);
    }
    if (q.files_now) {
        res->inodes = q.used.files + q.used.dirs;
        res->inodes_max = q.files_now;
    }
}

struct usage_item quota_usage(const struct fsm_quota *q)
{
    return (struct usage_item){.ino = q->dir, .bytes = q->used.bytes, .files = q->used.files, .dirs = q->used.dirs,
                               .hard_bytes = q->limits.bytes, .soft_bytes = q->limits.soft_bytes, .hard_files = q->limits.files,
                               .soft_files = q->limits.soft_files, .bytes_since = q->limits.bytes_since,
                               .files_since = q->limits.files_since, .reserved = q->reserved, .deleted = q->deleted};
}

bool quota_item(struct meta_server *s, uint64_t after, struct usage_item *ret)
{
    char *path = wire_arena_alloc(&s->arena, PATH_ROOM);
    struct fsm_quota q;

    if (!path || !fsm_quota_next(s->fsm, after, &q))
        return false;
    if (fsm_path_of(s->fsm, q.dir, path, PATH_ROOM) < 0)
        snprintf(path, PATH_ROOM, "inode %llu", (unsigned long long)q.dir);
    *ret = quota_usage(&q);
    ret->path = wire_str_of(path);
    return true;
}

/* The option of `tercet quota set` for the limit that is in the way. A soft limit is the one in force once its grace period has ended. */
static const char *limit_to_raise(const struct fsm_quota *q, bool bytes_full, bool files_full)
{
    if (bytes_full)
        return q->bytes_now == q->limits.bytes ? "--bytes=SIZE" : "--soft=SIZE";
    if (files_full)
        return q->files_now == q->limits.files ? "--files=COUNT" : "--soft-files=COUNT";
    return q->limits.bytes_since ? "--soft=SIZE" : "--soft-files=COUNT";
}

static void quota_problem(struct meta_server *s, struct meta_status *d, const struct fsm_quota *q)
{
    uint64_t since = q->limits.bytes_since && q->limits.files_since ? MIN(q->limits.bytes_since, q->limits.files_since)
                                                                    : MAX(q->limits.bytes_since, q->limits.files_since);
    const bool bytes_full = q->bytes_now && q->used.bytes + q->deleted >= q->bytes_now;
    const bool files_full = q->files_now && q->used.files + q->used.dirs >= q->files_now, full = bytes_full || files_full;
    char path[PATH_ROOM], *quoted;
    struct status_problem *p;
    bool has_path;

    if (!full && !since)
        return;
    has_path = fsm_path_of(s->fsm, q->dir, path, sizeof(path)) == 0;
    if (!has_path)
        snprintf(path, sizeof(path), "inode %llu", (unsigned long long)q->dir);
    quoted = text_quote(path, strlen(path));
    p = problem_add(d, full ? PROBLEM_QUOTA_FULL : PROBLEM_QUOTA_SOFT, 0, full ? "the quota of %s is full" : "%s is over its soft limit",
                    quoted);
    p->cure = status_format(&d->pool, "delete files in that directory, or raise the limit with `tercet quota set %s%s %s`%s",
                            has_path ? "MOUNT" : "DIR", has_path ? quoted : "", limit_to_raise(q, bytes_full, files_full),
                            full ? "" : "; a soft limit is enforced once it has been exceeded for 7 days");
    p->subject.name = has_path ? status_format(&d->pool, "%s", path) : NULL;
    STATUS_SET(p, since, since / NS_PER_S);
    STATUS_SET(p, full, full);
    free(quoted);
}

/* Reports the clients that cannot write below a quota, until @d has @most problems. */
static void old_mounts(struct meta_server *s, struct meta_status *d, size_t most)
{
    struct fsm_session f;

    for (struct meta_session *x = s->lead->sessions; x && d->problems.n < most; x = x->hh.next) {
        struct status_problem *p;

        if (!is_old(x) || session_silent(s, x) || !fsm_session(s->fsm, x->lease.id, &f))
            continue;
        p = problem_add(d, PROBLEM_CLIENT_OLD_VERSION, 0, "client %s runs an older version that does not support quotas",
                        f.client ? f.client : "?");
        p->cure = "upgrade the client; until then it can only read and delete files in directories with a quota";
        p->subject.name = status_client_name(d, &f);
        p->mount = true;
    }
}

void quotas_status(struct meta_server *s, struct meta_status *d)
{
    size_t first = d->problems.n;
    struct fsm_quota q;

    for (uint64_t after = 0; d->problems.n < first + TOLD_MAX && fsm_quota_next(s->fsm, after, &q); after = q.dir)
        quota_problem(s, d, &q);
    if (fsm_has_quotas(s->fsm) || s->lead->quota->wanted)
        old_mounts(s, d, first + TOLD_MAX);
    d->quotas_over = problems_from(&d->problems, first);
}
