/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests answered from the store, inside the leader lease, and the grants of S and O that ride on them.
 *
 * A read waits only where the committed state must not be shown (PROTOCOL 3.4): for the holder of X to commit, or for
 * size recovery; and a request for S waits in the inode's queue. Then it becomes a meta_op and is run again
 * from its frame when the wait is over.
 */
#include "common/wire/messages/accept.h"
#include "common/wire/messages/migration.h"
#include "meta/class/migration.h"
#include "meta/server/server_internal.h"
#include "meta/class/class.h"
#include "meta/fsm/fsm_extras.h"
#include "meta/restore/server_salvage.h"

#include "common/base/test_rules.h"
#include "common/wire/messages/schedule.h"
#include "meta/nodes/server_capacity.h"
#include "meta/retention/policy.h"
#include "meta/server/requests.h"
#include "meta/sharing/server_dir_usage.h"
#include "meta/sharing/server_lock_queue.h"
#include "meta/server/server_expiry.h"
#include "meta/server/server_narrow.h"
#include "meta/snapshot/file_sizes.h"

#define ATTR_BLOCK 4096u

/* Reads share lead->by_seq with mutations; their keys have this bit in the session and the wire id as seq. */
#define READ_KEY (UINT64_C(1) << 63)

static void read_done(struct meta_server *s, struct request *q, int status, const struct wire_schema *schema,
                      const void *body)
{
    struct meta_op *op = q->op;

    if (!op) {
        server_reply(s, q->peer, q->id, q->type, status, schema, body);
        return;
    }
    for (unsigned i = 0; i < op->n_waiters; i++)
        server_reply(s, op->waiters[i].peer, op->waiters[i].id, op->type, status, schema, body);
    op->answered = true;
    op_free(op);
    q->op = NULL;
}

/* The operation that @q has become; NULL: too many, it was answered so. */
static struct meta_op *read_op(struct meta_server *s, struct request *q)
{
    struct {
        uint64_t session, seq;
    } key = {q->ctx->session | READ_KEY, q->id};
    struct meta_op *op;

    if (q->op)
        return q->op;
    HASH_FIND(hh, s->lead->by_seq, &key, sizeof(key), op);
    if (op)
        return NULL; /* a copy of one that waits already */
    op = op_new(s, OP_READ, q);
    if (!op) {
        server_reply(s, q->peer, q->id, q->type, -TC_E_BACKPRESSURE, NULL, NULL);
        return NULL;
    }
    op->key_session = key.session;
    op->seq = key.seq;
    HASH_ADD(hh, s->lead->by_seq, key_session, sizeof(key), op);
    q->op = op;
    return op;
}

/* True: the answer has to wait until @ino's attributes may be shown. */
static bool attr_waits(struct meta_server *s, struct request *q, struct attr *attr)
{
    struct meta_op *op;

    if (!(attr->flags & ATTR_HELD))
        return false;
    op = read_op(s, q);
    if (!op)
        return true;
    if (op_wait_x(op, attr->ino, RECALL_ASK)) {
        server_turn(s);
        return true;
    }
    attr->flags &= ~(uint32_t)ATTR_HELD; /* committed since it was asked for */
    return false;
}

/* @held: the X that there is, or NULL. */
static bool grant_beside(struct meta_server *s, struct meta_session *x, uint64_t ino, const struct fsm_lease *held, uint32_t want,
                         uint64_t request_id, const struct lease_op *own, struct grant *g)
{
    struct leases *ls = s->lead->leases;
    bool changing = TC_RULE(BETWEEN) && lease_changing(ls, ino, own);
    struct lease_ref *r = NULL;
    uint32_t kinds = want & LEASE_O;

    if (lease_reaping(ls, ino) || fsm_is_list(ino))
        return false;
    if ((want & LEASE_S) && clone_unreadable(s, x, ino))
        want &= ~(uint32_t)LEASE_S;
    if (held) {
        if (held->session == x->lease.id && !held->dead)
            return false; /* holds X, which is more */
        if ((want & LEASE_S) && !TC_RULE(S_BESIDE_X))
            kinds |= LEASE_S;
    } else if ((want & LEASE_S) && !changing && (x->lease.asserted || !TC_RULE(UNLISTED_NO_S))) { /* else it could not use it */
        kinds |= LEASE_S;
    }
    if (kinds) {
        r = lease_give(ls, &x->lease, ino, kinds, request_id);
        if (r && (kinds & LEASE_S))
            r->given_at = env_now(s->env);
    } else {
        r = lease_find(ls, &x->lease, ino);
        if (r && !(lease_kinds(r) & LEASE_S))
            r = NULL;
    }
    if (!r)
        return false;
    *g = (struct grant){
        .ino = ino,
        .kind = kinds & LEASE_S || (!kinds && lease_kinds(r) & LEASE_S) ? LEASE_S : LEASE_O,
        .gterm = r->gterm,
        .gcount = r->gcount,
        .barrier = fsm_map_epoch(s->fsm),
        .gen_term = s->lead->term,
        .gen_n = x->lease.gen_n,
        .recall = changing ? 0 : lease_counter(ls),
    };
    return true;
}

bool grant_fill(struct meta_server *s, struct meta_session *x, uint64_t ino, uint32_t want, uint64_t request_id,
                const struct lease_op *own, struct grant *g)
{
    struct fsm_lease f;

    return grant_beside(s, x, ino, fsm_lease(s->fsm, ino, &f) ? &f : NULL, want, request_id, own, g);
}

/* The part of @want that is granted with a reply to a client that does not depend on the lease. */
static uint32_t lease_worthwhile(struct meta_server *s, uint64_t ino, uint32_t want)
{
    return lease_affordable(s, dir_usage_read(s, ino, want));
}

void serve_lookup(struct meta_server *s, struct request *q)
{
    struct meta_session *x = q->session;
    const struct lookup_req *req = q->msg;
    struct entry_res res = {.has_dir = true};
    int r;

    r = fsm_lookup(s->fsm, q->ctx->session, req->parent, req->name, &s->arena, &res.attr, &res.dir);
    if (r == -TC_E_AGAIN) {
        if (read_op(s, q))
            lease_op_yield(s->lead->leases, &q->op->lease);
        server_turn(s);
        return;
    }
    if (r < 0 && r != -TC_E_NOENT) {
        read_done(s, q, r, NULL, NULL);
        return;
    }
    if (r == 0 && attr_waits(s, q, &res.attr))
        return;
    res.has_attr = r == 0;
    res.negative = r != 0;
    res.change = res.dir.change;
    res.replica_time = server_time(s);
    if (res.has_attr)
        res.has_grant = grant_fill(s, x, res.attr.ino, lease_worthwhile(s, res.attr.ino, req->want), q->id, NULL, &res.grant);
    res.has_dir_grant = grant_fill(s, x, req->parent, dir_usage_read(s, req->parent, req->want_dir), q->id, NULL, &res.dir_grant);
    res.sole = res.has_attr && is_sole(s, x, req->parent, res.attr.ino);
    (void)fsm_add_entry_extras(s->fsm, &s->arena, &res);
    read_done(s, q, 0, &entry_res_schema, &res);
}

void serve_getattr(struct meta_server *s, struct request *q)
{
    struct meta_session *x = q->session;
    const struct getattr_req *req = q->msg;
    struct entry_res res = {.has_attr = true};
    uint32_t want;
    bool closed;
    int r;

    r = fsm_getattr(s->fsm, q->ctx->session, req->ino, &s->arena, &res.attr);
    if (r == 0 && lease_reaping(s->lead->leases, req->ino))
        r = -TC_E_NOENT;
    closed = r == 0 && res.attr.nlink == 0 && lease_closed(s->lead->leases, &x->lease, req->ino);
    if (closed && q->type == MSG_LEASE_GET_READ)
        r = -TC_E_STALE; /* who has it may have thrown its data away */
    if (r == 0 && q->type == MSG_LEASE_GET_READ && (req->want & LEASE_S))
        r = clone_unreadable(s, x, req->ino);
    if (q->type == MSG_GETATTR && !TC_RULE(LOOK_PASSES) && lease_queue_length(s->lead->leases, req->ino) > 0)
        r = -TC_E_LEASE_CONFLICT; /* it is asked again */
    if (r < 0) {
        read_done(s, q, r, NULL, NULL);
        return;
    }
    if (attr_waits(s, q, &res.attr))
        return;
    if (q->type == MSG_LEASE_GET_READ && res.attr.data_state == DATA_UNCLEAN && keys_limits(s, q->peer) & KEY_NO_WRITE)
        recovery_hurry(s, req->ino); /* This client cannot rewrite blocks, so it waits for the mark to go. */
    res.replica_time = server_time(s);
    want = q->type == MSG_LEASE_GET_READ ? req->want : lease_worthwhile(s, req->ino, req->want);
    res.has_grant = !closed && grant_fill(s, x, req->ino, want, q->id, NULL, &res.grant);
    (void)fsm_add_extras(s->fsm, &s->arena, &res.attr);
    read_done(s, q, 0, &entry_res_schema, &res);
}

/* S: in the inode's queue, after X of others went down to S. */
void serve_lease_get_read(struct meta_server *s, struct request *q)
{
    const struct lease_get_req *req = q->msg;
    struct leases *ls = s->lead->leases;
    struct meta_op *op = q->op;

    if (!(req->want & LEASE_S) || !TC_RULE(RECALL)) {
        serve_getattr(s, q);
        return;
    }
    if (!op || op->lease.state == LEASE_OP_IDLE) { /* it may have waited for a directory (dir_waits) */
        struct fsm_lease f;

        if (lease_queue_length(ls, req->ino) == 0 && !fsm_lease(s->fsm, req->ino, &f)) {
            serve_getattr(s, q);
            return;
        }
        op = read_op(s, q);
        if (!op)
            return;
        lease_op_add(&op->lease, req->ino, LEASE_MODE_READ);
        lease_op_enqueue(ls, &op->lease);
    }
    if (op->lease.state == LEASE_OP_QUEUED) {
        if (!lease_op_admissible(&op->lease))
            return;
        lease_op_begin(&op->lease);
    }
    if (TC_RULE(S_BESIDE_X) && op_wait_x(op, req->ino, RECALL_DOWNGRADE)) {
        server_turn(s);
        return;
    }
    if (lease_op_blocked(&op->lease))
        return;
    serve_getattr(s, q);
}

static void readdir_grants(struct meta_server *s, struct request *q, struct meta_session *x, struct readdir_res *res)
{
    const struct readdir_req *req = q->msg;
    uint32_t want = lease_affordable(s, req->want);

    for (uint32_t i = 0; i < res->entries.n; i++) {
        struct dirent_item *d = &res->entries.items[i];

        if (d->attr.flags & ATTR_FREE) /* the inode's row was read for its attributes, and is not read again */
            d->has_grant = grant_beside(s, x, d->ino, NULL, want, q->id, NULL, &d->grant);
        else if (d->has_attr)
            d->has_grant = grant_fill(s, x, d->ino, want, q->id, NULL, &d->grant);
    }
}

/* Of those that the asker may change: which of them nobody else refers to. */
static void readdir_sole(struct meta_server *s, const struct meta_session *x, struct readdir_res *res)
{
    for (uint32_t i = 0; i < res->entries.n; i++)
        res->entries.items[i].sole = res->entries.items[i].sole && is_unreferred(s, x, res->entries.items[i].ino);
}

void serve_readdir(struct meta_server *s, struct request *q)
{
    struct meta_session *x = q->session;
    const struct readdir_req *req = q->msg;
    struct listing l = {q->ctx->session, req->ino, req->cookie, req->max, READDIR_BYTES_MAX, req->plus};
    struct readdir_res res = {0};
    int r = fsm_list(s->fsm, &l, &s->arena, &res);

    if (r < 0) {
        read_done(s, q, r, NULL, NULL);
        return;
    }
    if (req->max && !res.entries.n && !res.eof) {
        if (read_op(s, q)) {
            ((struct readdir_req *)q->op->msg)->cookie = l.cookie;
            listing_continue(q->op);
        }
        return;
    }
    fsm_add_listing_extras(s->fsm, &s->arena, &res, READDIR_BYTES_MAX);
    if (req->plus && req->want)
        readdir_grants(s, q, x, &res);
    readdir_sole(s, x, &res);
    res.has_dir_grant = grant_fill(s, x, req->ino, req->want_dir, q->id, NULL, &res.dir_grant);
    read_done(s, q, 0, &readdir_res_schema, &res);
}

void serve_snapshot_list(struct meta_server *s, struct request *q)
{
    struct snapshot_list_req req = *(const struct snapshot_list_req *)q->msg;
    struct snapshot_list_res res = {0};
    int r = fsm_snapshot_list(s->fsm, &req, &s->arena, &res);

    if (r == 0 && !res.items.n && !res.eof) {
        if (read_op(s, q)) {
            ((struct snapshot_list_req *)q->op->msg)->after = req.after;
            listing_continue(q->op);
        }
        return;
    }
    res.expiry_horizon = server_expiry_horizon(s);
    res.knows_locks = true;
    for (uint32_t i = 0; r == 0 && i < res.items.n; i++) {
        if (res.items.items[i].locked_until <= server_lock_horizon(s))
            res.items.items[i].lock = 0;
    }
    read_done(s, q, r, r == 0 ? &snapshot_list_res_schema : NULL, r == 0 ? &res : NULL);
}

int read_bytes(struct meta_server *s, const struct request *q, struct wire_bin *ret)
{
    const struct getxattr_req *x = q->msg;

    if (q->type == MSG_READLINK)
        return fsm_readlink(s->fsm, ((const struct readlink_req *)q->msg)->ino, &s->arena, ret);
    if (q->type == MSG_GETXATTR)
        return fsm_getxattr(s->fsm, x->ino, x->name, &s->arena, ret);
    return fsm_listxattr(s->fsm, ((const struct listxattr_req *)q->msg)->ino, &s->arena, ret);
}

void serve_bytes(struct meta_server *s, struct request *q)
{
    struct bytes_res res = {0};
    int r = read_bytes(s, q, &res.value);

    read_done(s, q, r, r == 0 ? &bytes_res_schema : NULL, r == 0 ? &res : NULL);
}

void serve_statfs(struct meta_server *s, struct request *q)
{
    const struct genesis *g = fsm_genesis(s->fsm);
    struct statfs_res res = {0};
    uint64_t total, avail, used, blocks, names, redundant;

    if (stores_unheard(s)) { /* their room would count as none */
        read_done(s, q, -TC_E_BACKPRESSURE, NULL, NULL);
        return;
    }
    store_capacity(s, &total, &avail, &used);
    fsm_usage(s->fsm, &res.inodes, &blocks);
    capacity_available(s, &redundant, &res.bytes_free);
    res.bytes_used = blocks * ATTR_BLOCK;
    migration_statfs(s, ((const struct statfs_req *)q->msg)->ino, &res, &redundant);
    res.bytes_total = res.bytes_used + redundant; /* the rest of the disks is others', or kept back */
    fsm_trash_usage(s->fsm, &names, &blocks);
    res.bytes_trash = blocks * BLOCK_SIZE;
    res.bytes_unsettled = stores_space_is_settled(s) ? 0 : (total - MIN(total, avail)) / g->n;
    quota_statfs(s, ((const struct statfs_req *)q->msg)->ino, &res);
    if (res.bytes_free > redundant) { /* df omits the space that lacks a replica, but one full disk must not make fallocate fail. */
        res.bytes_trash += res.bytes_free - redundant;
        res.bytes_free = redundant;
    }
    read_done(s, q, 0, &statfs_res_schema, &res);
}

void serve_map_get(struct meta_server *s, struct request *q)
{
    const struct map_get_req *req = q->msg;
    struct cluster_map map;
    struct env_sender who;

    env_sender(s->port, q->peer, &who);
    if (who.kind == SENDER_CLIENT)
        fsm_map_without_classes(s->fsm, req->have, &s->arena, &map);
    else
        fsm_map(s->fsm, req->have, &s->arena, &map);
    keys_hide(s, q->peer, &map);
    read_done(s, q, 0, &cluster_map_schema, &map);
}

void serve_fate(struct meta_server *s, struct request *q)
{
    const struct fate_req *req = q->msg;
    struct fsm_result kept[FSM_SEQ_WINDOW] = {0};
    struct fate_item items[FSM_SEQ_WINDOW] = {0};
    struct fate_res res = {.items = {items, 0}};
    int status = 0;

    if (fsm_session_live(s->fsm, req->old_session) || req->seqs.n > FSM_SEQ_WINDOW)
        status = req->seqs.n > FSM_SEQ_WINDOW ? -TC_E_BAD_MESSAGE : -TC_E_BACKPRESSURE; /* it may yet be applied */
    for (uint32_t i = 0; i < req->seqs.n && status == 0; i++) {
        struct fate_item *it = &items[res.items.n++];

        it->seq = req->seqs.items[i];
        it->known = fsm_fate(s->fsm, req->old_session, it->seq, &kept[i]) == FSM_KEPT;
        it->status = tc_error_to_wire(refusal_status((uint16_t)kept[i].type, kept[i].status));
        if (kept[i].body)
            it->body = (struct wire_bin){kept[i].body->data, kept[i].body->len};
    }
    read_done(s, q, status, status == 0 ? &fate_res_schema : NULL, status == 0 ? &res : NULL);
    for (uint32_t i = 0; i < FSM_SEQ_WINDOW; i++)
        fsm_result_fini(&kept[i]);
}

#define INO_TRIMS_MAX 1024 /* of one answer */

static void classes_of_inos(struct meta_server *s, const struct ino_check_req *req, struct ino_check_res *res)
{
    const struct work_budget budget = work_budget();
    struct wire_u64s *classes = &res->classes;

    classes->items = wire_arena_alloc(&s->arena, (req->inos.n + 1) * sizeof(*classes->items));
    for (; classes->items && classes->n < req->inos.n && work_left(&budget); classes->n++)
        classes->items[classes->n] = fsm_class_due(s->fsm, req->inos.items[classes->n]);
    if (req->for_round && classes->n == 1 && (classes->items[0] & ~CLASS_PROVISIONAL) == CLASS_DEFAULT)
        res->stripe_class = fsm_class_of_stripes(s->fsm, req->inos.items[0]);
}

void serve_ino_check(struct meta_server *s, struct request *q)
{
    const struct ino_check_req *req = q->msg;
    struct ino_check_res res = {0};
    uint8_t *states = wire_arena_alloc(&s->arena, req->inos.n ? req->inos.n : 1);
    uint8_t *held = wire_arena_alloc(&s->arena, req->inos.n ? req->inos.n : 1);
    struct ino_trim *trims = wire_arena_alloc(&s->arena, INO_TRIMS_MAX * sizeof(*trims));
    struct horizon horizon[HORIZON_ROOM];
    struct ino_facts facts;
    struct attr attr;

    if (!states || !held || !trims || req->inos.n > 65536) {
        read_done(s, q, -TC_E_BAD_MESSAGE, NULL, NULL);
        return;
    }
    if (req->map_epoch && req->map_epoch < fsm_trim_barrier(s->fsm)) {
        read_done(s, q, -TC_E_STALE_MAP, NULL, NULL);
        return;
    }
    for (uint32_t i = 0; i < req->inos.n; i++) {
        bool is_held = true;
        uint32_t n;

        states[i] = fsm_ino_state(s->fsm, req->inos.items[i]);
        n = states[i] == 1 ? fsm_ino_garbage(s->fsm, req->inos.items[i], &is_held, horizon) : 0;
        held[i] = is_held;
        for (uint32_t k = 0; k < n && res.trims.n < INO_TRIMS_MAX; k++) /* what does not fit is left for another time */
            trims[res.trims.n++] = (struct ino_trim){.at = i, .size = horizon[k].size, .epoch = horizon[k].epoch};
    }
    res.states = (struct wire_bin){states, req->inos.n};
    res.held = (struct wire_bin){held, req->inos.n};
    res.trims.items = trims;
    if (req->inos.n == 1 && states[0] == 1 && fsm_getattr(s->fsm, 0, req->inos.items[0], &s->arena, &attr) == 0) {
        facts = (struct ino_facts){.size = attr.size, .epoch = attr.epoch, .clean = attr.data_state == DATA_CLEAN};
        res.facts.items = &facts;
        res.facts.n = 1;
        if (attr.data_state == DATA_UNCLEAN && !(attr.flags & ATTR_HELD))
            held[0] = HELD_UNRECONCILED;
    }
    snapshots_of_inos(s, req, states, held, &res);
    salvage_of_inos(s, req, states, held, &res);
    if (req->classes)
        classes_of_inos(s, req, &res);
    read_done(s, q, 0, &ino_check_res_schema, &res);
}

void serve_file_sizes(struct meta_server *s, struct request *q)
{
    struct file_sizes_res res;
    int r = fsm_file_sizes(s->fsm, q->msg, &s->arena, &res);

    read_done(s, q, r, r == 0 ? &file_sizes_res_schema : NULL, &res);
}

void serve_lock_look(struct meta_server *s, struct request *q)
{
    uint64_t session;
    struct lock_res res;
    int r = fsm_lock_look(s->fsm, q->msg, &res, &session);

    if (r == 0 && res.has_other)
        lock_refused(s, session);
    if (r == 0 && !res.held)
        res.deadlock = lock_waits_look(s, q->msg, res.has_other ? &res.other : NULL, session);
    if (r == 0)
        res.queued = lock_queue_look(s, q->msg, &res, session);
    read_done(s, q, r, r == 0 ? &lock_res_schema : NULL, &res);
}

uint64_t read_concerns(const struct request *q)
{
    switch (q->type) {
    case MSG_LOOKUP:
        return ((const struct lookup_req *)q->msg)->parent;
    case MSG_READDIR:
        return ((const struct readdir_req *)q->msg)->ino;
    case MSG_GETATTR:
    case MSG_LEASE_GET_READ:
    case MSG_READLINK:
    case MSG_LISTXATTR:
        return ((const struct getattr_req *)q->msg)->ino;
    case MSG_GETXATTR:
        return ((const struct getxattr_req *)q->msg)->ino;
    default:
        return 0;
    }
}

/* True: it has to wait, as what is committed is not what somebody was answered (PROTOCOL 11.6). */
static bool dir_waits(struct meta_server *s, struct request *q)
{
    uint64_t ino = read_concerns(q);
    struct meta_op *op;

    if (!ino || !fsm_dir_held(s->fsm, q->ctx->session, ino, false))
        return false;
    op = read_op(s, q);
    if (op && !op_wait_dir(op, ino))
        return false;
    if (op)
        server_turn(s);
    return true;
}

void read_request(struct meta_server *s, struct request *q)
{
    struct meta_session *x = NULL;

    s->n.reads++;
    if (q->ctx) {
        x = session_of(s, q);
        if (!x) {
            if (q->op)
                op_free(q->op);
            return;
        }
    }
    if (dir_waits(s, q))
        return;
    q->session = x;
    request_kind(q->type)->read(s, q);
}

void read_ready(struct meta_op *op)
{
    struct meta_server *s = op->s;
    struct request q = {
        .peer = op->waiters[0].peer,
        .id = op->waiters[0].id,
        .type = op->type,
        .frame = op->frame,
        .body = op->body,
        .msg = op->msg,
        .ctx = op->msg, /* only requests with one ever wait */
        .op = op,
    };

    wire_arena_reset(&s->arena);
    read_request(s, &q);
}
