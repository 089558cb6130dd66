/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Applies a batch of namespace operations, such as creates and renames, that a client has completed locally and queued in its write-back
 * log (PROTOCOL 11). The code calls that log the client's *stream*. Each batch is one Raft entry.
 *
 * The client has already reported these operations as successful. Each is the request that would have been sent synchronously, and the same
 * function applies it, but with the timestamp and the inode number that the application has seen. Each operation sees the effects of those
 * before it. The first one that fails ends the batch: the earlier ones stand, and the later ones are not applied. Batches are numbered and
 * the last reply is stored, so each is applied only once. fsm_resend.c judges the operations whose leases have been revoked.
 *
 * The client recalled nobody's leases, so it may change only what no other client can depend on: the entries of directories that are
 * delegated to it (leased to it exclusively), and the inodes in those directories, except for those that another client has leased and for
 * files with further hard links. With the write lease of a file, it may also change one that has further links, and may set its attributes
 * or link to it wherever it is. It relies on the leader's word that no other client refers to these inodes. A batch can also return
 * delegations. This file gives each session the ranges of inode numbers for its creates, and tells the leader whether a batch is new and
 * whether a given operation has been applied or lost.
 */
#include "common/base/test_rules.h"
#include "meta/fsm/fsm_int.h"
#include "meta/fsm/fsm_resend.h"
#include "meta/owners/owners.h"
#include "namespace/ops.h"

enum { SKIPPED = 1 };

/* ---- preallocated inode numbers ---- */

static bool in_range(const struct stream *t, unsigned i, uint64_t ino)
{
    return ino_count(ino) >= t->ino_from[i] && ino_count(ino) < t->ino_to[i];
}

/* Marks @ino as used. The lower numbers are never used from now on. */
static void ino_used(struct stream *t, uint64_t ino)
{
    if (in_range(t, 1, ino)) {
        t->ino_to[0] = t->ino_to[1];
        t->ino_from[1] = t->ino_to[1] = 0;
    }
    t->ino_from[0] = ino_count(ino) + 1;
}

/* Allocates another range if less than half of one is left. */
static void ino_give(struct fsm *f, struct stream *t, struct stream_res *res)
{
    unsigned i = t->ino_from[0] < t->ino_to[0];

    if (!(f->expected & BATCH_HAS_ROOM) || t->ino_to[1] || (i && t->ino_to[0] - t->ino_from[0] >= STREAM_INOS / 2))
        return;
    res->ino_from = t->ino_from[i] = f->next_ino;
    res->ino_to = t->ino_to[i] = f->next_ino += STREAM_INOS;
}

bool stream_ino_open(const struct fsm *f, uint64_t ino)
{
    const struct session *s;

    for (s = f->live; s; s = s->next) {
        if (in_range(&s->stream, 0, ino) || in_range(&s->stream, 1, ino))
            return true;
    }
    return false;
}

/* ---- what the sender may change ---- */

static bool holds(const struct fsm *f, const struct session *s, const struct inode *in)
{
    return lease_own(f, in, s->id) || revoked_from(f, in, s);
}

static bool holds_dir(struct fsm *f, const struct session *s, uint64_t ino)
{
    const struct inode *dir = fsm_inode_get(f, ino);

    return dir && S_ISDIR(dir->mode) && holds(f, s, dir);
}

/* If @ino is not a directory, the operation itself fails. */
static int may_fill(struct fsm *f, const struct session *s, uint64_t ino)
{
    const struct inode *dir = fsm_inode_get(f, ino);

    return dir && S_ISDIR(dir->mode) && !holds(f, s, dir) ? -TC_E_LEASE_LOST : 0;
}

/* Returns whether @s may change @in, which has a name in a directory that is delegated to @s. */
static bool may_change(struct fsm *f, const struct session *s, const struct inode *in)
{
    if (lease_check(f, in, s->id) < 0)
        return false;
    return S_ISDIR(in->mode) || in->nlink <= 1 || holds(f, s, in);
}

/* The same for an inode that is given by its number, whose directory must therefore be known. */
static bool may_change_ino(struct fsm *f, const struct session *s, const struct inode *in)
{
    return may_change(f, s, in) && ((in->nlink > 1 && !S_ISDIR(in->mode)) || holds_dir(f, s, in->parent));
}

/* Checks both the directory and the inode, if there is one, that the name refers to. */
static int may_take(struct fsm *f, const struct session *s, uint64_t parent, struct wire_str name, bool goes)
{
    const struct inode *in;
    struct dslot slot;
    int r = may_fill(f, s, parent);

    if (r < 0 || name_check(name) < 0)
        return r;
    r = dslot_find(f, parent, name, &slot);
    if (r < 0 || !slot.found)
        return r;
    in = fsm_inode_get(f, slot.ino);
    if (!in)
        return -TC_E_DAMAGED;
    if (!may_change(f, s, in) || (goes && S_ISDIR(in->mode) && !holds(f, s, in)))
        return -TC_E_LEASE_LOST;
    return 0;
}

static int may_set(struct fsm *f, const struct session *s, uint64_t ino)
{
    const struct inode *in = fsm_inode_get(f, ino);

    if (!in)
        return -TC_E_STALE;
    if (holds(f, s, in))
        return 0;
    return may_change_ino(f, s, in) ? 0 : -TC_E_LEASE_LOST;
}

/* ---- operations: admit_name() checks that the sender was entitled to complete one itself ---- */

static int admit_make(struct fsm *f, const struct session *s, const struct stream_op *op, struct make_req *m)
{
    int r = may_fill(f, s, m->parent);

    if (r < 0)
        return r;
    if (!in_range(&s->stream, 0, op->ino) && !in_range(&s->stream, 1, op->ino))
        return -TC_E_INVAL;
    if (f->resent && S_ISDIR(m->mode)) /* A delegation could need a quota credit, so it begins as revoked. */
        m->want = 0;
    m->excl = true; /* the sender has reported a new inode, so an existing one will not do */
    return m->share || (ino_share(op->ino) != ino_share(m->parent) && TC_RULE(SHARE_MADE)) ? -TC_E_INVAL : 0;
}

static int admit_link(struct fsm *f, const struct session *s, const struct stream_op *op, const struct link_req *m)
{
    const struct inode *in = fsm_inode_get(f, m->ino);
    int r = may_fill(f, s, m->parent);

    (void)op;
    /* Another link affects no other client, so with the write lease it does not matter where the existing links are. */
    if (r == 0 && in && in->nlink && !S_ISDIR(in->mode) && !holds(f, s, in) && !may_change_ino(f, s, in))
        r = -TC_E_LEASE_LOST;
    return r;
}

static int admit_unlink(struct fsm *f, const struct session *s, const struct stream_op *op, const struct unlink_req *m)
{
    (void)op;
    quota_batch_closed(f, f->resent ? 0 : m->closed);
    return may_take(f, s, m->parent, m->name, true);
}

static int admit_rename(struct fsm *f, const struct session *s, const struct stream_op *op, const struct rename_req *m)
{
    int r = may_take(f, s, m->parent, m->name, false);

    (void)op;
    quota_batch_closed(f, f->resent ? 0 : m->closed);
    return r < 0 ? r : may_take(f, s, m->new_parent, m->new_name, !(m->flags & RENAME_FLAG_EXCHANGE));
}

static int admit_setattr(struct fsm *f, const struct session *s, const struct stream_op *op, struct setattr_req *m)
{
    const struct inode *in = f->resent ? fsm_inode_get(f, m->ino) : NULL;

    if (in && S_ISREG(in->mode) && in->mtime > op->time && !in->utimes_epoch) /* A later write of the sender has been recovered. */
        m->mask &= ~(uint32_t)(SET_MTIME | SET_MTIME_NOW);
    if (in && revoked_and_reacquired(f, in, s)) /* It counts the writes of the old lease. Those of the new one decide the mtime. */
        m->vseq = 0;
    return m->mask & SET_SIZE ? -TC_E_INVAL : may_set(f, s, m->ino); /* A truncate may have to wait for other clients. */
}

static int do_end(struct fsm *f, struct session *s, const struct stream_op *op)
{
    struct inode *dir = fsm_inode_get(f, op->ino);

    if (dir && S_ISDIR(dir->mode) && lease_own(f, dir, s->id)) /* Otherwise it was revoked, or the directory is gone. */
        dir_lease_end(f, dir, LEASE_S, 0);
    if (dir && S_ISDIR(dir->mode) && dir->revoked_session == s->id)
        revoked_forget(f, dir);
    return 0;
}

static int admit_and_apply(struct fsm *f, const struct session *s, const struct stream_op *op, union ns_writeback_req *m)
{
    int r = -TC_E_BAD_MESSAGE;

#define APPLY(message, request, name, ...) \
    if (op->type == MSG_##message) { \
        r = admit_##name(f, s, op, &m->name); \
        return r == 0 ? op_##name(f, &m->name, op) : r; \
    }
    NS_WRITEBACK_OPS(APPLY)
    return r;
}

/* Returns SKIPPED for an operation of a former owner, which must not cost it those in other trees (PROTOCOL 22.2). */
static int operate(struct fsm *f, struct session *s, const struct stream_req *req, const struct stream_op *op)
{
    union ns_writeback_req m;
    int r;

    if (op->type == STREAM_OP_END)
        return do_end(f, s, op);
    r = ns_writeback_decode(op->type, slice_of(op->body.p, op->body.n), &f->arena, &m);
    if (r < 0)
        return r;
    m.ctx.session = s->id;
    if (owner_check(f, s, op->type, &m) < 0)
        return SKIPPED;
    r = resend_check(f, req, op->type, &m, op == req->ops.items);
    if (f->resent) /* Other clients have seen the time in between without it. */
        f->now = f->clock;
    if (r == 0)
        r = admit_and_apply(f, s, op, &m);
    if (r == 0 && f->resent)
        resend_done(f, s, op, &m);
    f->resent = 0;
    return r;
}

/* ---- the batch ---- */

static void stream_save(struct fsm *f, const struct session *s)
{
    const struct stream *t = &s->stream;
    const uint64_t words[] = {t->n,           t->settled,     t->lost,      t->lost_to,
                              t->ino_from[0], t->ino_to[0], t->ino_from[1], t->ino_to[1]};
    uint8_t row[1 + sizeof(words) + STREAM_ANSWER_MAX];
    struct rowbuf b = {row, row + sizeof(row), false};

    put_u8(&b, FSM_FORMAT_VERSION);
    for (size_t i = 0; i < ARRAY_SIZE(words); i++)
        put_u64(&b, words[i]);
    put_bytes(&b, t->answer, t->answer_len);
    row_put(f, key_u64(TAB_STREAM, s->id), row, (size_t)(b.p - row));
}

static bool stream_decode(struct stream *t, struct slice row)
{
    struct rowget g = rowget_of(row);
    uint64_t *const words[] = {&t->n,           &t->settled,   &t->lost,        &t->lost_to,
                               &t->ino_from[0], &t->ino_to[0], &t->ino_from[1], &t->ino_to[1]};
    uint8_t version = get_u8(&g);

    for (size_t i = 0; i < ARRAY_SIZE(words); i++)
        *words[i] = get_u64(&g);
    if (g.bad || version != FSM_FORMAT_VERSION || g.end - g.p > STREAM_ANSWER_MAX)
        return false;
    t->answer_len = (uint8_t)(g.end - g.p);
    memcpy(t->answer, g.p, t->answer_len);
    return true;
}

static int load_stream(struct fsm *f, uint64_t session, struct slice row)
{
    struct session *s = session_find(f, session);

    return s && stream_decode(&s->stream, row) ? 0 : -TC_E_DAMAGED;
}

int stream_load(struct fsm *f)
{
    return load_table(f, TAB_STREAM, load_stream);
}

void stream_forget(struct fsm *f, const struct session *s)
{
    if (s->stream.n)
        row_del(f, key_u64(TAB_STREAM, s->id));
}

/* Applies the operations up to the first that fails, and returns how many succeeded or were marked in @skipped. */
static uint32_t operate_all(struct fsm *f, struct session *s, const struct stream_req *req, uint8_t *skipped, int *ret_status)
{
    uint32_t i;

    for (i = 0; i < req->ops.n; i++) {
        const struct stream_op *op = &req->ops.items[i];
        uint64_t changes = f->changes;

        f->now = op->time ? MIN(op->time, f->clock) : f->clock; /* The leader has made sure that the clock is not behind. */
        f->called = f->now;
        *ret_status = operate(f, s, req, op);
        f->called = 0;
        if (*ret_status == 0 && op->type == MSG_MAKE)
            ino_used(&s->stream, op->ino);
        if (f->io_error < 0)
            break;
        ASSERT(*ret_status == 0 || f->changes == changes); /* A failed operation leaves no changes. */
        if (*ret_status == SKIPPED) {
            skipped[i / 8] |= (uint8_t)(1U << i % 8);
            *ret_status = -TC_E_ROFS;
            continue;
        }
        if (*ret_status < 0 && TC_RULE(STREAM_REST))
            break;
    }
    return i;
}

bool stream_once(struct fsm *f, const struct session *s, const struct stream_req *req)
{
    struct fsm_result *res = f->res;

    if (!s) {
        res->status = -TC_E_SESSION_UNKNOWN;
        return false;
    }
    if (req->n && req->n == s->stream.n && TC_RULE(STREAM_ONCE)) {
        res->duplicate = true;
        res->body = buf_copy(s->stream.answer, s->stream.answer_len);
        return false;
    }
    if (s->state != FSM_SESSION_LIVE) {
        res->status = -TC_E_SESSION_EXPIRED;
        return false;
    }
    if (fsm_level(f) < LEVEL_STREAM || req->ctx.seq || req->ops.n > STREAM_OPS_MAX ||
        (req->ops.n && req->first <= s->stream.settled && TC_RULE(STREAM_ONCE))) {
        res->status = -TC_E_BAD_MESSAGE;
        return false;
    }
    if (req->n != s->stream.n + 1 && TC_RULE(STREAM_ONCE)) {
        res->ignored = true;
        res->status = -TC_E_DUPLICATE;
        return false;
    }
    return true;
}

/* Records which operations are applied or lost. Lost ones may be followed by some that were never sent, whose numbers are skipped. */
static void settle(struct stream *t, const struct stream_req *req, uint32_t done)
{
    uint64_t behind = req->first + req->ops.n;

    if (t->lost_to && t->lost_to == t->settled + 1 && req->first > t->lost_to)
        t->lost_to = req->first;
    if (done < req->ops.n) {
        t->lost = req->first + done;
        t->lost_to = behind;
    }
    if (behind > t->settled + 1)
        t->settled = behind - 1;
}

/* The same for a client that sends the rest again. A request is refused if any operation before it was lost (PROTOCOL 11.4). */
static void settle_resumed(struct stream *t, const struct stream_req *req, uint32_t done, bool lost)
{
    const uint64_t next = req->first + done;

    if (t->lost) /* Otherwise the range would include 0, which every request names that follows nothing. */
        t->lost_to = MAX(t->lost_to, req->lost_to);
    if (lost && next >= t->lost_to) {
        t->lost = t->lost ? t->lost : next; /* A deletion that follows an earlier loss may still be on its way. */
        t->lost_to = next + 1;
    }
    if (next + lost > t->settled + 1)
        t->settled = next + lost - 1;
}

/* `done` stops at the first skipped operation, so that a daemon which knows nothing of skipping never takes that for applied. */
static void skips_report(struct stream_res *res, const uint8_t skipped[STREAM_OPS_MAX / 8])
{
    for (uint32_t i = 0; i < res->done; i++) {
        if (!(skipped[i / 8] >> i % 8 & 1))
            continue;
        res->passed = res->done - i;
        res->done = i;
        res->skipped = (struct wire_bin){skipped, STREAM_OPS_MAX / 8};
    }
}

int op_stream(struct fsm *f, const struct stream_req *req)
{
    struct session *s = session_find(f, req->ctx.session);
    struct stream *t = &s->stream;
    struct stream_res res = {.n = req->n,
                             .gterm = f->term,
                             .gcount = f->index,
                             .epoch = f->epoch_floor + 1,
                             .barrier = f->map_epoch,
                             .reach = FSM_REACH_MIN,
                             .change = f->change_base + f->index};
    uint8_t skipped[STREAM_OPS_MAX / 8] = {0};
    int status = 0;

    for (uint32_t i = 0; i < req->ops.n; i++)
        inode_cache_trim(f);
    pending_begin(f);
    res.done = operate_all(f, s, req, skipped, &status);
    pending_end(f);
    res.status = tc_error_to_wire(status);
    res.spent = credit_take_spent(f);
    t->n = req->n;
    if (req->resends && fsm_level(f) >= LEVEL_POSIX) {
        res.resumes = res.done < req->ops.n;
        settle_resumed(t, req, res.done, res.resumes && status != -TC_E_AGAIN);
    } else {
        settle(t, req, res.done);
    }
    skips_report(&res, skipped);
    if (req->want_inos)
        ino_give(f, t, &res);
    fsm_reply(f, &stream_res_schema, &res);
    ASSERT(f->res->body->len <= STREAM_ANSWER_MAX);
    t->answer_len = (uint8_t)f->res->body->len;
    memcpy(t->answer, f->res->body->data, t->answer_len);
    stream_save(f, s);
    return 0;
}

/* ---- queries for the leader ---- */

enum fsm_known fsm_stream_known(struct fsm *f, uint64_t session, uint64_t n, struct fsm_result *ret)
{
    const struct session *s = session_find(f, session);

    if (!s)
        return FSM_NO_SESSION;
    if (n && n == s->stream.n && TC_RULE(STREAM_ONCE)) {
        *ret = (struct fsm_result){.type = MSG_STREAM, .session = session, .duplicate = true};
        ret->body = buf_copy(s->stream.answer, s->stream.answer_len);
        return FSM_KEPT;
    }
    if (s->state != FSM_SESSION_LIVE)
        return FSM_ENDED;
    if (n < s->stream.n && TC_RULE(STREAM_ONCE))
        return FSM_FINISHED;
    return n == s->stream.n + 1 || !TC_RULE(STREAM_ONCE) ? FSM_NEW : FSM_BEYOND;
}

uint64_t fsm_stream_next(const struct fsm *f, uint64_t session)
{
    const struct session *s = session_find(f, session);

    return s ? s->stream.n + 1 : 0;
}

int fsm_stream_after(const struct fsm *f, uint64_t session, uint64_t after)
{
    const struct session *s = session_find(f, session);

    if (!s || !TC_RULE(STREAM_AFTER))
        return 0;
    if (after > s->stream.settled)
        return -TC_E_AGAIN;
    return after >= s->stream.lost && after < s->stream.lost_to ? -TC_E_FENCED : 0;
}
