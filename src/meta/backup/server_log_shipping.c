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

static void batch_send(struct meta_server *s, struct meta_store *h, const struct backup_info *prev, uint64_t end, uint64_t bytes)
{
    struct wire_header head = {.kind = WIRE_REQUEST, .type = MSG_LOG_PUT, .id = ++s->serial, .cluster = s->cluster_tag};
    struct log_put_req req = {.has_prev = true, .prev = {.term = prev->term, .index = prev->index}, .store = h->id};
    struct net_port *port = store_port(s, h->id);
    struct buf *batch = buf_new((uint32_t)bytes);

    batch->len = 0;
    for (uint64_t i = prev->index + 1; i <= end; i++)
        shipped_batch_add(batch, (struct shipped_entry){replica_term_at(s->replica, i), replica_applied_data(s->replica, i)});
    req.batch = (struct wire_bin){batch->data, batch->len};
    if (port)
        (void)env_send(port, 0, wire_encode_frame(&head, &log_put_req_schema, &req), NULL); /* It is resent if it is lost. */
    buf_unref(batch);
    h->shipping.request = head.id;
    h->shipping.sent_at = env_now(s->env);
    h->shipping.backlog = end < fsm_applied(s->fsm) && bytes >= BATCH_BYTES;
    h->shipping.send_at = h->shipping.sent_at + RESEND_NS;
}

static void target_tick(struct meta_server *s, struct meta_store *h)
{
    struct backup_info prev = cursor_of(s, h);
    uint64_t now = env_now(s->env), bytes, end;
    bool urgent = h->shipping.backlog || fsm_applied(s->fsm) - prev.index >= BATCH_ENTRIES;

    if (!h->shipping.owed_since && batch_end(s, prev.index, &bytes) > prev.index)
        h->shipping.owed_since = now;
    if (!h->shipping.owed_since || now < h->shipping.send_at || (!urgent && now < h->shipping.sent_at + EVERY_NS))
        return;
    end = batch_end(s, prev.index, &bytes);
    if (end > prev.index)
        batch_send(s, h, &prev, end, bytes);
    else
        h->shipping.owed_since = 0;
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

void shipping_on_reply(struct meta_server *s, struct meta_store *h, const struct wire_header *head, struct slice body)
{
    int status = tc_error_from_wire(head->status);
    struct shipped_log log;

    if (head->type != MSG_LOG_PUT || !head->id || head->id != h->shipping.request || status == -TC_E_AGAIN)
        return;
    h->shipping.request = 0;
    if (status < 0 || wire_decode(body, &shipped_log_schema, &s->arena, &log) < 0) {
        h->shipping.send_at = env_now(s->env) + RETRY_NS;
        return;
    }
    h->log = log;
    h->shipping.acked_at = env_now(s->env);
    h->shipping.send_at = 0;
    if (!h->shipping.backlog)
        h->shipping.owed_since = 0;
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
