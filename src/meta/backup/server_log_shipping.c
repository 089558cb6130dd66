/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader ships its committed log to the storage nodes that take its backups (PROTOCOL 17.6). It reads the entries from the Raft log
 * after they have been applied, so no commit waits for this. Each target has at most one batch in flight, and the next batch starts where
 * the node says that its log ends. A lost request or reply therefore needs no bookkeeping.
 *
 * Together with the last backup, this log lets a restore recover all but the last few seconds. Batches normally go out once a second.
 * shipping_state() tells the backup planner and the status how many of these nodes, the *targets*, have a log without a gap, and whether
 * the log has grown so long that a new backup is better.
 */
#include "meta/server/server_backup.h"

#include "common/store/space_marks.h"
#include "common/store/shipped_log.h"
#include "meta/jobs/job.h"

#define EVERY_NS NS_PER_S              /* An entry waits this long for others, so that a node syncs at most once a second. */
#define RESEND_NS NS_PER_S
#define RETRY_NS (5 * NS_PER_S)        /* after a node has refused a batch */
#define LATE_NS (5 * NS_PER_S)         /* A node that lacks an entry for this long is not counted as current. */
#define BATCH_BYTES (UINT64_C(1) << 20)
#define BATCH_ENTRIES 2048U            /* This many do not wait, because the Raft log keeps only a few times as many. */

/* Whether @at is of this cluster's history since its last restore. */
static bool is_current(struct meta_server *s, const struct backup_info *at)
{
    return at->index && at->term > fsm_term_floor(s->fsm);
}

static bool can_continue(struct meta_server *s, const struct backup_info *at)
{
    return is_current(s, at) && replica_term_at(s->replica, at->index) == at->term;
}

/* Whether the node's backup and log lead without a gap to an entry from which the leader can continue. */
static bool is_complete(struct meta_server *s, const struct meta_store *h)
{
    if (!is_current(s, &h->backup))
        return false;
    if (!backup_is_newer(&h->log.last, &h->backup))
        return can_continue(s, &h->backup);
    return !backup_is_newer(&h->log.from, &h->backup) && can_continue(s, &h->log.last);
}

/* The position that the next batch follows. After a gap, it is where the leader noticed that gap, and a backup will bridge it. */
static struct backup_info cursor_of(struct meta_server *s, struct meta_store *h)
{
    if (can_continue(s, &h->log.last))
        return h->log.last;
    if (can_continue(s, &h->backup))
        return h->backup;
    if (!can_continue(s, &h->shipping.after_gap))
        h->shipping.after_gap = (struct backup_info){.term = fsm_applied_term(s->fsm), .index = fsm_applied(s->fsm)};
    return h->shipping.after_gap;
}

/*
 * Returns the index at which the batch after @prev ends, and its size. A batch ends with a command, whose time makes it unique (17.7).
 * An election alone therefore writes nothing to the nodes.
 */
static uint64_t batch_end(struct meta_server *s, uint64_t prev, uint64_t *ret_bytes)
{
    uint64_t end = prev, bytes = 0;

    *ret_bytes = 0;
    for (uint64_t i = prev + 1; i <= fsm_applied(s->fsm) && *ret_bytes < BATCH_BYTES; i++) {
        size_t len = replica_applied_data(s->replica, i).len;

        bytes += SHIPPED_ENTRY_HEAD + len;
        if (len) {
            end = i;
            *ret_bytes = bytes;
        }
    }
    return end;
}

/* Sends the entries that the node lacks, or the first batch of them. */
static void ship(struct fiber *f, struct meta_server *s, void *arg)
{
    struct meta_store *h = arg;
    struct backup_info prev = cursor_of(s, h);
    struct log_put_req req = {.has_prev = true, .prev = {.term = prev.term, .index = prev.index}};
    uint64_t bytes, end = batch_end(s, prev.index, &bytes), now = env_now(s->env);
    struct rpc_query q = {.type = MSG_LOG_PUT, .body = &req, .store = h->id, .resend_ns = RESEND_NS, .deadline = now + RESEND_NS};
    struct shipped_log log;
    struct buf *batch;
    int r;

    if (end == prev.index) {
        h->shipping.owed_since = 0;
        return;
    }
    batch = fiber_own_buf(f, buf_new((uint32_t)bytes));
    batch->len = 0;
    for (uint64_t i = prev.index + 1; i <= end; i++)
        shipped_batch_add(batch, (struct shipped_entry){replica_term_at(s->replica, i), replica_applied_data(s->replica, i)});
    req.batch = (struct wire_bin){batch->data, batch->len};
    h->shipping.sent_at = now;
    h->shipping.send_at = q.deadline;
    h->shipping.backlog = end < fsm_applied(s->fsm) && bytes >= BATCH_BYTES;
    r = job_call(f, &q, &log);
    if (r == 0) {
        h->log = log;
        h->shipping.acked_at = env_now(s->env);
        h->shipping.send_at = 0;
        if (!h->shipping.backlog)
            h->shipping.owed_since = 0;
    } else if (r != -TC_E_AGAIN && r != -TC_E_DEADLINE && r != -TC_E_UNREACHABLE) {
        h->shipping.send_at = env_now(s->env) + RETRY_NS;
    }
}

static void target_tick(struct meta_server *s, struct meta_store *h)
{
    struct backup_info prev = cursor_of(s, h);
    uint64_t now = env_now(s->env), bytes;
    bool urgent = h->shipping.backlog || fsm_applied(s->fsm) - prev.index >= BATCH_ENTRIES;

    if (!h->shipping.owed_since && batch_end(s, prev.index, &bytes) > prev.index)
        h->shipping.owed_since = now;
    if (h->shipping.owed_since && !h->shipping.job && now >= h->shipping.send_at && (urgent || now >= h->shipping.sent_at + EVERY_NS))
        (void)job_start(s, &h->shipping.job, ship, h); /* The next tick makes up for a failure. */
}

static struct meta_store *target_at(struct meta_server *s, const struct backup_targets *targets, uint32_t i)
{
    struct meta_store *h = store_find_health(s, targets->items[i].store);

    return h && h->level >= LEVEL_SAFEGUARDS && store_up(s, h->id) ? h : NULL;
}

void shipping_tick(struct meta_server *s, const struct backup_targets *targets)
{
    for (uint32_t i = 0; i < targets->n; i++) {
        struct meta_store *h = target_at(s, targets, i);

        if (h)
            target_tick(s, h);
    }
}

bool store_refuses_backups(const struct meta_store *h)
{
    return h->level < LEVEL_EVIDENCE ? h->free < store_tight_below(h->capacity) : (h->notes & STORE_NO_BACKUP_SPACE) != 0;
}

struct shipping_state shipping_state(struct meta_server *s, const struct backup_targets *targets)
{
    struct shipping_state state = {0};

    for (uint32_t i = 0; i < targets->n; i++) {
        const struct meta_store *h = target_at(s, targets, i);
        bool complete = h && is_complete(s, h);

        state.able += h != NULL;
        if (!h || (!complete && store_refuses_backups(h)))
            continue;
        state.targets++;
        state.complete += complete;
        state.current += complete && (!h->shipping.owed_since || env_now(s->env) - h->shipping.owed_since < LATE_NS);
        state.too_long = state.too_long || (backup_is_newer(&h->log.last, &h->backup) &&
                                            h->log.bytes > MAX(store_short_log_bytes(h->capacity), 2 * h->backup.bytes));
    }
    return state;
}
