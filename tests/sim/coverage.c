/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/coverage.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#include "common/wire/messages/digests.h"
#include "common/wire/messages/stripes.h"
#include "common/wire/wire.h"
#include "meta/replica/raft_wire.h"

/* Of log lines: what they contain. */
#define LOGGED(X)                                                                                      \
    X("leaders elected", "msg=\"became leader\"")                                                      \
    X("snapshots installed", "msg=\"installed a Raft snapshot\"")                                      \
    X("snapshots refused", "msg=\"rejected a Raft snapshot;")                                          \
    X("members damaged, without a vote", "msg=\"this server starts as a non-voter until it has been rebuilt from the others\"") \
    X("sessions expired by the leader", "msg=\"expiring a client session;")                            \
    X("leases taken from silent clients", "msg=\"revoking the leases of an unresponsive client\"")     \
    X("unsaved data written out after a lost lease", "msg=\"write lease reacquired;")                  \
    X("unsaved data lost to another writer", "msg=\"buffered writes were lost;")                       \
    X("sessions suspended", "msg=\"client suspended:")                                                 \
    X("sessions valid again", "msg=\"session resumed\"")                                               \
    X("clients told of expiry", "msg=\"session expired; opening")                                      \
    X("leases lost with unsaved data", "msg=\"write lease lost;")                                      \
    X("caching rights run out", "msg=\"read leases expired;")                                          \
    X("size recoveries refused", "msg=\"file size recovery was rejected\"")                            \
    X("stores down", "msg=\"storage node is down\"")                                                   \
    X("groups narrowed", "msg=\"narrowing placement groups")                                           \
    X("journals damaged", "msg=\"corrupt record in the synced part of the journal\"")                  \
    X("blocks rotten on disk", "msg=\"checksum mismatch in a stored block;")                           \
    X("power losses", "power loss everywhere")                                                         \
    X("leaders handed over", "hands leadership over")                                                  \
    X("clients cut off", " is cut off from ")                                                          \
    X("slow disks", ": disk stalls")                                                                   \
    X("planned stops", "stopped as planned")                                                           \
    X("damaged: a bit of a log", ": a bit of its log flips")                                           \
    X("damaged: a segment of a log cut short", ": a segment of its log is cut short")                  \
    X("damaged: segments of a log gone", ": segments of its log are gone")                             \
    X("damaged: term and vote", "its term and vote")                                                   \
    X("damaged: base of a log", ": its base is damaged")                                               \
    X("damaged: state of a member", ": its store is ")                                                 \
    X("damaged: files of another cluster", ": its files are those of another cluster")                 \
    X("damaged: journal of a store", "of its journal ")                                                \
    X("damaged: index of a store", ": its index is ")                                                  \
    X("damaged: identity of a store", "its identity ")                                                 \
    X("damaged: chunk files", ": a chunk file is cut short or gone")                                   \
    X("damaged while it runs", ", while it runs: ")                                                    \
    X("logs written anew", "msg=\"rewrote the Raft log\"")                                             \
    X("term and vote, or base written anew", "msg=\"corrupt Raft state file on disk;")                 \
    X("members' files set aside", "msg=\"quarantined corrupt files;")                                  \
    X("members filled that vote again", "msg=\"this server has been rebuilt and is voting again\"")    \
    X("stores emptied for damage", "the node starts empty to be rebuilt")                              \
    X("members added", "operator: a member was added")                                                                    \
    X("members removed", "operator: a member left")                                                              \
    X("dead members replaced", "operator: a dead member was forgotten")                                                        \
    X("members learned from a store, by a client", "msg=\"a storage node has a newer cluster map\"")   \
    X("members learned from a store, by another", "msg=\"another storage node has a newer cluster map\"") \
    X("nodes removed, others added", "was removed, node")                                              \
    X("stripes written", "oracle: stripe written")                                                     \
    X("stripes replaced", "oracle: stripe replaced")                                                   \
    X("stripes recoded", "oracle: stripe recoded")                                                     \
    X("dead stripes dropped", "oracle: dead stripe dropped")                                           \
    X("compressed stripes written", "oracle: stripe written with compression")                         \
    X("chunks sealed", "oracle: chunk sealed")                                                         \
    X("older generations sealed", "oracle: history sealed")                                            \
    X("stubs copied", "oracle: stubs copied")                                                          \
    X("fragments destroyed by faults", "oracle: fragment destroyed")                                   \
    X("fragments rebuilt", "oracle: fragment rebuilt")                                                 \
    X("fragments moved", "oracle: fragment moved")                                                     \
    X("rows of fragments garbled", "the row of a fragment is garbled")                                 \
    X("stores drained", " admin 1")                                                                    \
    X("stores in maintenance", " admin 2")

/* Of messages: type, kind, status of a reply. */
#define SENT(X)                                                                                        \
    X("generations entered", MSG_LEASE_LIST, WIRE_REPLY, 0)                                            \
    X("recalls", MSG_RECALL, WIRE_NOTICE, 0)                                                           \
    X("fates asked", MSG_FATE, WIRE_REPLY, 0)                                                          \
    X("writes of the dead refused", MSG_WRITE, WIRE_REPLY, TC_E_FENCED)                                \
    X("writes relayed", MSG_RELAY, WIRE_REQUEST, 0)                                                    \
    X("sizes asked of stores", MSG_SIZE_QUERY, WIRE_REPLY, 0)                                          \
    X("reconciled by a store", MSG_RECONCILE, WIRE_REPLY, 0)                                           \
    X("digests compared", MSG_DIGESTS, WIRE_REPLY, 0)                                                  \
    X("recent chunks compared", MSG_RECENT_CHUNKS, WIRE_REPLY, 0)                                      \
    X("manifests compared", MSG_MANIFEST, WIRE_REPLY, 0)                                               \
    X("requests asked of the wrong member", MSG_SETATTR, WIRE_REPLY, TC_E_NOT_LEADER)                  \
    X("leases granted to write", MSG_LEASE_GET_X, WIRE_REPLY, 0)                                       \
    X("maps fetched", MSG_MAP_GET, WIRE_REPLY, 0)                                                      \
    X("inodes checked for deletion", MSG_INO_CHECK, WIRE_REPLY, 0)                                     \
    X("snapshots made and removed", MSG_SNAPSHOT, WIRE_REPLY, 0)                                       \
    X("snapshots refused: somebody writes", MSG_SNAPSHOT, WIRE_REPLY, TC_E_BUSY)                       \
    X("files cloned", MSG_CLONE, WIRE_REPLY, 0)                                                        \
    X("names restored from the trash", MSG_TRASH, WIRE_REPLY, 0)                                       \
    X("changes of the group", MSG_META_CHANGE, WIRE_REPLY, 0)                                          \
    X("changes refused: no majority would answer", MSG_META_CHANGE, WIRE_REPLY, TC_E_NO_QUORUM)         \
    X("changes refused: another is under way", MSG_META_CHANGE, WIRE_REPLY, TC_E_BUSY)                 \
    X("promotions refused: too far behind", MSG_META_CHANGE, WIRE_REPLY, TC_E_AGAIN)                   \
    X("promotions refused: no answer", MSG_META_CHANGE, WIRE_REPLY, TC_E_UNREACHABLE)                  \
    X("locks asked for", MSG_LOCK, WIRE_REPLY, 0)                                                      \
    X("ends of L, with what is locked", MSG_LOCK_END, WIRE_REPLY, 0)                                   \
    X("locks waited for, or looked at", MSG_LOCK_LOOK, WIRE_REPLY, 0)                                  \
    X("drains refused", MSG_NODE_ADMIN, WIRE_REPLY, TC_E_QUORUM_LOST)

/* Found by looking closer. */
#define SEEN(X)                                                                                        \
    X(TRANSFER, "leaderships transferred")                                                             \
    X(PREVOTE, "pre-votes refused")                                                                    \
    X(REJECT, "appends refused, logs differ")                                                          \
    X(REPLY_AGAIN, "replies given twice")                                                              \
    X(BELOW_WATERMARK, "requests that came below the watermark")                                       \
    X(REPAIR, "blocks mended or written back")                                                         \
    X(UNCLEAN_END, "leases ended unclean (full disks; test-cases-data no_room)")               \
    X(REWRITTEN, "horizon entries rewritten")                                                          \
    X(HORIZON_FULL, "horizons of 16")                                                                  \
    X(DISOWNED, "commits of a lease that had ended")                                                   \
    X(LOCKS_LOCAL, "L granted")                                                                        \
    X(LOCKS_RECALL, "L recalled")                                                                      \
    X(LOCKS_REGISTERED, "locks registered at the end of L")                                            \
    X(LOCKS_WAITED, "locks found in the way")                                                          \
    X(BACKFILL, "blocks copied to a newcomer")                                                         \
    X(PG_EPOCH, "writes below a PG's epoch refused")                                                   \
    X(STUB_READ, "stubs read through a node") /* This and the rest are about stripes. */               \
    X(STUB_DIRECT, "stubs read directly by a client")                                                  \
    X(STUB_PAST, "stubs read in a snapshot or clone")                                                  \
    X(STUB_DECODED, "reads of stubs that needed parity")                                               \
    X(URGENT, "urgent rounds requested")

enum {
#define X(id, text) SEEN_##id,
    SEEN(X)
#undef X
    N_SEEN
};

static const char *const logged[][2] = {
#define X(text, what) {text, what},
    LOGGED(X)
#undef X
};

static const struct {
    const char *text;
    uint32_t type, kind;
    int status;
} sent[] = {
#define X(text, type, kind, status) {text, type, kind, status},
    SENT(X)
#undef X
};

static const char *const seen[] = {
#define X(id, text) text,
    SEEN(X)
#undef X
};

enum { REPLIES = 4096, WATERMARKS = 4096 };

static struct counts {
    uint64_t logged[ARRAY_SIZE(logged)], sent[ARRAY_SIZE(sent)], seen[N_SEEN];
} *counts, before_run, runs; /* The last counts the runs in which each state was reached. */
static uint64_t replies[REPLIES]; /* ids of the last mutations answered, by hash */
static uint64_t past_reads[REPLIES]; /* likewise of the last READs of data in older generations */
static struct watermark {
    uint64_t session, seq;
} watermarks[WATERMARKS]; /* the highest that came, by hash */
static struct wire_arena arena;

void coverage_init(void)
{
    counts = mmap(NULL, sizeof *counts, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    ASSERT(counts != MAP_FAILED);
}

void coverage_log(const char *line)
{
    for (size_t i = 0; counts && i < ARRAY_SIZE(logged); i++)
        if (strstr(line, logged[i][1]))
            counts->logged[i]++;
}

static void saw(unsigned what)
{
    counts->seen[what]++;
}

static void look_raft(struct slice body)
{
    struct raft_wire m;

    if (wire_decode(body, &raft_wire_schema, &arena, &m) < 0)
        return;
    if (m.type == RAFT_MSG_TIMEOUT_NOW)
        saw(SEEN_TRANSFER);
    if (m.type == RAFT_MSG_PREVOTE_RES && !m.granted)
        saw(SEEN_PREVOTE);
    if (m.type == RAFT_MSG_APPEND_RES && m.reject)
        saw(SEEN_REJECT);
}

static void look_mutation_reply(const struct wire_header *h)
{
    uint64_t *slot = &replies[(h->id ^ h->id >> 17) % REPLIES];

    if (*slot == h->id)
        saw(SEEN_REPLY_AGAIN);
    *slot = h->id;
}

static void look_write(const struct sim_node *from, struct slice body)
{
    struct write_req req;

    if (wire_decode(body, &write_req_schema, &arena, &req) < 0)
        return;
    for (uint32_t i = 0; i < req.items.n; i++)
        if (req.items.items[i].flags & WRITE_REPAIR)
            saw(sim_node_host(from)[0] == 's' ? SEEN_BACKFILL : SEEN_REPAIR);
}

static void look_write_reply(struct slice body)
{
    struct write_res res;

    if (wire_decode(body, &write_res_schema, &arena, &res) < 0)
        return;
    for (uint32_t i = 0; i < res.items.n; i++)
        if (res.items.items[i].status == tc_error_to_wire(-TC_E_STALE_EPOCH))
            saw(SEEN_PG_EPOCH);
}

static void look_commit_reply(struct slice body)
{
    struct commit_res res;

    if (wire_decode(body, &commit_res_schema, &arena, &res) < 0)
        return;
    for (uint32_t i = 0; i < res.items.n; i++)
        if (res.items.items[i].status == tc_error_to_wire(-TC_E_LEASE_LOST))
            saw(SEEN_DISOWNED);
}

static void look_commit(struct slice body)
{
    struct commit_req req;

    if (wire_decode(body, &commit_req_schema, &arena, &req) < 0)
        return;
    for (uint32_t i = 0; i < req.items.n; i++) {
        if (req.items.items[i].rewritten)
            saw(SEEN_REWRITTEN);
        if (req.items.items[i].action && req.items.items[i].data_state >= DATA_UNCLEAN)
            saw(SEEN_UNCLEAN_END);
    }
}

static void look_setattr_reply(struct slice body)
{
    struct entry_res res;

    if (wire_decode(body, &entry_res_schema, &arena, &res) == 0 && res.attr.horizons.n >= 15)
        saw(SEEN_HORIZON_FULL);
}

static void look_lock_reply(struct slice body)
{
    struct lock_res res;

    if (wire_decode(body, &lock_res_schema, &arena, &res) < 0)
        return;
    if (res.local)
        saw(SEEN_LOCKS_LOCAL);
    if (res.has_other)
        saw(SEEN_LOCKS_WAITED);
}

static void look_lock_end(struct slice body)
{
    struct lock_end_req req;

    if (wire_decode(body, &lock_end_req_schema, &arena, &req) == 0 && req.locks.n)
        saw(SEEN_LOCKS_REGISTERED);
}

static void look_recall(struct slice body)
{
    struct recall_msg m;

    if (wire_decode(body, &recall_msg_schema, &arena, &m) < 0)
        return;
    for (uint32_t i = 0; i < m.items.n; i++)
        if (m.items.items[i].kind == RECALL_LOCKS)
            saw(SEEN_LOCKS_RECALL);
}

static void look_read(const struct sim_node *from, const struct wire_header *h, struct slice body)
{
    uint64_t *slot = &past_reads[sim_mix(h->id) % REPLIES];
    struct read_req req;
    struct read_res res;

    if (sim_node_host(from)[0] == 'c' && wire_decode(body, &read_req_schema, &arena, &req) == 0 && req.items.n && req.items.items->below)
        *slot = h->id;
    if (h->kind != WIRE_REPLY || *slot != h->id || wire_decode(body, &read_res_schema, &arena, &res) < 0)
        return;
    if (res.items.n && res.items.items->holder)
        saw(SEEN_STUB_PAST);
}

static void look_stripes(const struct sim_node *from, const struct wire_header *h, struct slice body)
{
    struct span_encode_req req;

    if (h->type == MSG_READ)
        look_read(from, h, body);
    if (h->kind != WIRE_REQUEST)
        return;
    if (h->type == MSG_STRIPE_READ)
        saw(sim_node_host(from)[0] == 'c' ? SEEN_STUB_DIRECT : SEEN_STUB_READ);
    if (h->type == MSG_SPAN_ENCODE && wire_decode(body, &span_encode_req_schema, &arena, &req) == 0 && req.urgent)
        saw(SEEN_URGENT);
}

void coverage_decoded(uint64_t n)
{
    if (counts)
        counts->seen[SEEN_STUB_DECODED] += n;
}

void coverage_message(const struct sim_node *from, const struct wire_header *h, struct slice body)
{
    if (!counts)
        return;
    wire_arena_reset(&arena);
    for (size_t i = 0; i < ARRAY_SIZE(sent); i++)
        if (sent[i].type == h->type && sent[i].kind == h->kind &&
            (h->kind != WIRE_REPLY || h->status == tc_error_to_wire(-sent[i].status)))
            counts->sent[i]++;
    look_stripes(from, h, body);
    if (h->type == MSG_RAFT)
        look_raft(body);
    else if (h->kind == WIRE_REPLY && h->status == 0 && h->type >= MSG_MAKE && h->type <= MSG_COMMIT)
        look_mutation_reply(h);
    if (h->kind == WIRE_REPLY && h->status == 0 && (h->type == MSG_LOCK || h->type == MSG_LOCK_LOOK))
        look_lock_reply(body);
    if (h->kind == WIRE_REQUEST && h->type == MSG_LOCK_END)
        look_lock_end(body);
    if (h->kind == WIRE_NOTICE && h->type == MSG_RECALL)
        look_recall(body);
    if (h->kind == WIRE_REQUEST && h->type == MSG_WRITE)
        look_write(from, body);
    if (h->kind == WIRE_REPLY && h->status == 0 && h->type == MSG_WRITE)
        look_write_reply(body);
    if (h->kind == WIRE_REQUEST && h->type == MSG_COMMIT)
        look_commit(body);
    if (h->kind == WIRE_REPLY && h->status == 0 && h->type == MSG_COMMIT)
        look_commit_reply(body);
    if (h->kind == WIRE_REPLY && h->status == 0 && h->type == MSG_SETATTR)
        look_setattr_reply(body);
}

void coverage_arrived(const struct wire_header *h, struct slice body)
{
    const struct wire_schema *schema = schema_of(h->type, WIRE_REQUEST);
    const struct req_ctx *ctx;
    struct watermark *w;
    void *req;

    if (!counts || !schema || h->kind != WIRE_REQUEST || h->type < MSG_MAKE || h->type > MSG_COMMIT)
        return;
    wire_arena_reset(&arena);
    req = wire_arena_alloc(&arena, schema->size);
    if (!req || wire_decode(body, schema, &arena, req) < 0)
        return;
    ctx = req; /* the first of every request of a session */
    w = &watermarks[ctx->session % WATERMARKS];
    if (w->session != ctx->session)
        *w = (struct watermark){.session = ctx->session};
    if (ctx->seq <= w->seq)
        saw(SEEN_BELOW_WATERMARK);
    w->seq = MAX(w->seq, ctx->watermark);
}

void coverage_run_ended(void)
{
    if (!counts)
        return;
    for (size_t i = 0; i < ARRAY_SIZE(logged); i++)
        runs.logged[i] += counts->logged[i] > before_run.logged[i];
    for (size_t i = 0; i < ARRAY_SIZE(sent); i++)
        runs.sent[i] += counts->sent[i] > before_run.sent[i];
    for (size_t i = 0; i < N_SEEN; i++)
        runs.seen[i] += counts->seen[i] > before_run.seen[i];
    before_run = *counts;
}

static bool print_one(const char *text, uint64_t n, uint64_t in_runs)
{
    printf("  %10" PRIu64 " in %5" PRIu64 " runs  %s%s\n", n, in_runs, text, n ? "" : "   <- never reached");
    return n > 0;
}

bool coverage_print(void)
{
    bool all = true;

    for (size_t i = 0; i < ARRAY_SIZE(logged); i++)
        all &= print_one(logged[i][0], counts->logged[i], runs.logged[i]);
    for (size_t i = 0; i < ARRAY_SIZE(sent); i++)
        all &= print_one(sent[i].text, counts->sent[i], runs.sent[i]);
    for (size_t i = 0; i < N_SEEN; i++)
        all &= print_one(seen[i], counts->seen[i], runs.seen[i]) || i == SEEN_UNCLEAN_END;
    return all;
}

bool coverage_of_stripes(void)
{
    for (size_t i = 0; i < ARRAY_SIZE(logged); i++) {
        if (strstr(logged[i][1], "oracle: ") && !counts->logged[i])
            return false;
    }
    for (size_t i = SEEN_STUB_READ; i < N_SEEN; i++) {
        if (!counts->seen[i])
            return false;
    }
    return true;
}
