/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader compares restored metadata with the storage nodes, one range of inode numbers at a time (PROTOCOL 1.13).
 *
 *   next range ──► rounds of CHUNK_SURVEY, until all placement groups are done ──► judge, and record the findings ──► next range
 *
 * Each round asks the replicas of some groups for a page from the same position. It counts as far as all pages reach, and only if a read
 * quorum of each group has answered and no group has changed, so every chunk is counted exactly once. The end of a range is committed
 * with its last findings, and a new leader starts the unfinished range again. After the last range, one entry for each modified
 * database has the state machine judge its journals (PROTOCOL 1.14).
 */
#include "meta/nodes/server_salvage.h"

#include <inttypes.h>

#include "common/base/units.h"
#include "meta/fsm/fsm_replication.h"

#define RANGE_INODES 16384u      /* bounds the memory, together with the inodes in the range that the metadata does not know */
#define JUDGED_PER_STEP 1024u    /* so that clients are served in between */
#define ROUND_NS (2 * NS_PER_S)  /* after this, the nodes that have answered must do */
#define RETRY_NS (250 * NS_PER_MS)

struct file {
    struct salvage_seen seen;
    UT_hash_handle hh;
};

struct asked {
    uint64_t store;
    bool answered, good;
};

struct round {
    uint64_t id; /* of its requests; 0: no round is running */
    uint64_t map_epoch, deadline;
    struct survey_cursor limit; /* all good answers are complete before this position */
    struct asked *asked;
    uint32_t n_asked;
    struct surveyed_chunk *chunks;
    uint32_t n_chunks;
};

struct salvage {
    uint64_t from, to; /* the range; to is 0 between two ranges */
    struct file *files;
    struct survey_cursor at;
    uint32_t span; /* the number of groups in the next round */
    struct round round;
    uint64_t retry_at;
    uint64_t steps;      /* rises with any progress */
    const char *blocked; /* why there is none, or NULL */
    struct cmd_salvage cmd;
    struct salvage_finding findings[SALVAGE_FINDINGS_MAX];
    bool recording; /* an operation carries cmd */
    struct proposal accept, release;
};

static void step(struct meta_server *s);

static struct salvage *salvage_of(struct meta_server *s)
{
    if (!s->lead->salvage)
        s->lead->salvage = tc_calloc(1, sizeof(struct salvage));
    return s->lead->salvage;
}

static void round_clear(struct round *r)
{
    free(r->asked);
    free(r->chunks);
    *r = (struct round){0};
}

static void range_clear(struct salvage *v)
{
    struct file *file = v->files;

    HASH_CLEAR(hh, v->files);
    while (file) {
        struct file *next = file->hh.next;

        free(file);
        file = next;
    }
    round_clear(&v->round);
    v->to = 0;
}

void salvage_end(struct lead *l)
{
    if (l->salvage)
        range_clear(l->salvage);
    free(l->salvage);
}

static struct salvage_seen *seen_of(struct salvage *v, uint64_t ino)
{
    struct file *file;

    HASH_FIND(hh, v->files, &ino, sizeof(ino), file);
    if (!file) {
        file = tc_calloc(1, sizeof(*file));
        file->seen.ino = ino;
        HASH_ADD(hh, v->files, seen.ino, sizeof(ino), file);
    }
    return &file->seen;
}

static void file_add(void *arg, uint64_t ino)
{
    (void)seen_of(arg, ino);
}

/* ---- asking the nodes ---- */

static int cursor_cmp(const struct survey_cursor *a, const struct survey_cursor *b)
{
    if (a->pg != b->pg)
        return a->pg < b->pg ? -1 : 1;
    if (a->ino != b->ino)
        return a->ino < b->ino ? -1 : 1;
    return a->index < b->index ? -1 : a->index > b->index;
}

static int by_position(const void *a, const void *b)
{
    return cursor_cmp(&((const struct surveyed_chunk *)a)->at, &((const struct surveyed_chunk *)b)->at);
}

static struct asked *asked_find(const struct round *r, uint64_t store)
{
    for (uint32_t i = 0; i < r->n_asked; i++) {
        if (r->asked[i].store == store)
            return &r->asked[i];
    }
    return NULL;
}

static void ask(struct meta_server *s, struct round *r, struct chunk_survey_req req)
{
    struct wire_header h = {.kind = WIRE_REQUEST, .type = MSG_CHUNK_SURVEY, .id = r->id, .cluster = s->cluster_tag};
    struct net_port *port = store_up(s, req.store) ? store_port(s, req.store) : NULL;
    bool sent = port && env_send(port, 0, wire_encode_frame(&h, &chunk_survey_req_schema, &req), NULL) == 0;

    r->asked = tc_realloc(r->asked, (r->n_asked + 1) * sizeof(*r->asked));
    r->asked[r->n_asked++] = (struct asked){.store = req.store, .answered = !sent};
}

static void round_begin(struct meta_server *s, struct salvage *v, uint32_t generation)
{
    struct round *r = &v->round;
    struct chunk_survey_req req = {.barrier = fsm_map_epoch(s->fsm), .below = generation, .from = v->from, .to = v->to, .at = v->at,
                                   .has_at = true, .pg_to = MIN(v->at.pg + v->span, fsm_genesis(s->fsm)->pg_count)};

    *r = (struct round){.id = ++s->serial, .map_epoch = req.barrier, .deadline = env_now(s->env) + ROUND_NS, .limit.pg = req.pg_to};
    for (uint32_t i = v->at.pg; i < req.pg_to; i++) {
        const struct map_pg *pg = fsm_pg(s->fsm, i);

        for (unsigned k = 0; k < pg->n; k++) {
            req.store = pg->voters[k];
            if (!asked_find(r, req.store))
                ask(s, r, req);
        }
    }
}

void salvage_on_reply(struct meta_server *s, uint64_t store, const struct wire_header *h, struct slice body)
{
    struct salvage *v = s->lead->salvage;
    struct asked *a = v && h->type == MSG_CHUNK_SURVEY && h->id == v->round.id ? asked_find(&v->round, store) : NULL;
    struct chunk_survey_res res = {0};

    if (!a || a->answered)
        return;
    a->answered = true;
    a->good = h->status == 0 && wire_decode(body, &chunk_survey_res_schema, &s->arena, &res) == 0 && cursor_cmp(&res.next, &v->at) > 0;
    if (a->good) {
        struct round *r = &v->round;

        if (cursor_cmp(&res.next, &r->limit) < 0)
            r->limit = res.next;
        r->chunks = tc_realloc(r->chunks, (r->n_chunks + res.items.n + 1) * sizeof(*r->chunks));
        for (uint32_t i = 0; i < res.items.n; i++)
            r->chunks[r->n_chunks++] = res.items.items[i];
    }
    step(s);
}

static bool round_is_over(const struct meta_server *s, const struct round *r)
{
    for (uint32_t i = 0; i < r->n_asked; i++) {
        if (!r->asked[i].answered)
            return env_now(s->env) >= r->deadline;
    }
    return true;
}

/* A read quorum has every acknowledged write. */
static bool group_answered(struct meta_server *s, const struct round *r, uint32_t i)
{
    const struct map_pg *pg = fsm_pg(s->fsm, i);
    uint32_t good = 0;

    for (unsigned k = 0; k < pg->n; k++) {
        const struct asked *a = asked_find(r, pg->voters[k]);

        good += a && a->good;
    }
    return good >= map_read_quorum(pg) && fsm_pg_changed(s->fsm, i) <= r->map_epoch;
}

/* @counted is the most blocks that another replica has reported for the same chunk. */
static void chunk_count(struct salvage_seen *seen, const struct surveyed_chunk *c, uint32_t counted)
{
    bool same = c->vepoch == seen->vepoch && c->vseq == seen->vseq;

    if (c->vepoch > seen->vepoch || (c->vepoch == seen->vepoch && c->vseq > seen->vseq) || (same && c->size > seen->size)) {
        seen->vepoch = c->vepoch;
        seen->vseq = c->vseq;
        seen->size = c->size;
        seen->mtime = c->mtime;
    }
    if (c->at.index == 0)
        seen->head_mtime = MAX(seen->head_mtime, c->mtime);
    seen->blocks += c->blocks - MIN(c->blocks, counted);
    if (c->end)
        seen->end = MAX(seen->end, (uint64_t)c->at.index * CHUNK_SIZE + (uint64_t)c->end * BLOCK_SIZE);
}

static void round_end(struct meta_server *s, struct salvage *v)
{
    struct round *r = &v->round;
    uint32_t counted = 0;

    for (uint32_t pg = v->at.pg; cursor_cmp(&(struct survey_cursor){.pg = pg}, &r->limit) < 0; pg++) {
        if (!group_answered(s, r, pg))
            r->limit = (struct survey_cursor){.pg = pg};
    }
    if (cursor_cmp(&r->limit, &v->at) <= 0) {
        v->blocked = "too few storage nodes respond, or they run an older version";
        v->retry_at = env_now(s->env) + RETRY_NS;
        round_clear(r);
        return;
    }
    if (r->n_chunks)
        qsort(r->chunks, r->n_chunks, sizeof(*r->chunks), by_position);
    for (uint32_t i = 0; i < r->n_chunks && cursor_cmp(&r->chunks[i].at, &r->limit) < 0; i++) {
        const struct surveyed_chunk *c = &r->chunks[i];

        counted = i > 0 && by_position(c - 1, c) == 0 ? MAX(counted, c[-1].blocks) : 0;
        chunk_count(seen_of(v, c->at.ino), c, counted);
    }
    v->span = MIN(2 * (r->limit.pg - v->at.pg) + 1, SURVEY_PGS_MAX); /* Pages of groups that a round does not reach are wasted. */
    v->at = r->limit;
    v->blocked = NULL;
    v->steps++;
    round_clear(r);
}

/* ---- recording the findings ---- */

static void recorded(struct meta_server *s, struct meta_op *op TC_UNUSED, int status)
{
    struct salvage *v = s->lead->salvage;

    v->recording = false;
    if (status < 0)
        return; /* The next tick tries again. */
    if (v->cmd.upto)
        range_clear(v);
    if (v->cmd.upto >= INO_VIEW && fsm_salvage(s->fsm).phase != SALVAGE_COMPARING)
        LOG_INFO("meta", "compared the restored metadata with the storage nodes", "files_that_may_differ=%" PRIu64 " saved=%" PRIu64,
                 fsm_salvage(s->fsm).files, fsm_salvage(s->fsm).saved);
    v->cmd = (struct cmd_salvage){0};
    v->steps++;
}

/* Like a client's create, the entry waits until nobody caches its inodes or holds a delegation for them (PROTOCOL 3.2). */
static bool is_recalled(struct meta_op *op)
{
    struct meta_server *s = op->s;

    if (op->lease.state == LEASE_OP_QUEUED && !lease_op_admissible(&op->lease))
        return false;
    if (op->lease.state == LEASE_OP_QUEUED)
        lease_op_begin(&op->lease);
    if (!op->told && !op_wait_dirs(op)) {
        op->told = true;
        for (unsigned i = 0; i < op->n_inos; i++)
            lease_recall_s(s->lead->leases, &op->lease, op->inos[i], 0, RECALL_ALL, wire_str_of(""), env_now(s->env));
    }
    if (op->lease.waits)
        server_turn(s);
    if (op->lease.waits || lease_op_blocked(&op->lease))
        return false;
    lease_op_proposed(s->lead->leases, &op->lease);
    return true;
}

void salvage_ready(struct meta_op *op)
{
    struct meta_server *s = op->s;
    struct buf *body;

    if (op->proposed || (op->n_inos && !is_recalled(op)))
        return;
    body = wire_encode(&cmd_salvage_schema, &s->lead->salvage->cmd);
    op->proposed = server_propose(s, CMD_SALVAGE, slice_of(body->data, body->len), op) == 0;
    buf_unref(body);
    if (!op->proposed) {
        s->lead->salvage->recording = false;
        op_free(op);
    }
}

/* Proposes v->cmd, which changes the @n inodes @inos. */
static void propose(struct meta_server *s, struct salvage *v, const uint64_t *inos, unsigned n)
{
    struct meta_op *op = s->lead->grace ? NULL : op_new(s, OP_INTERNAL, NULL);

    if (!op)
        return;
    v->recording = true;
    op->type = CMD_SALVAGE;
    op->applied = recorded;
    for (; op->n_inos < n; op->n_inos++) {
        op->inos[op->n_inos] = inos[op->n_inos];
        lease_op_add(&op->lease, inos[op->n_inos], LEASE_MODE_CHANGE);
    }
    if (n)
        lease_op_enqueue(s->lead->leases, &op->lease);
    salvage_ready(op);
}

static void record(struct meta_server *s, struct salvage *v)
{
    bool copies = false;

    for (uint32_t i = 0; i < v->cmd.findings.n; i++)
        copies = copies || v->findings[i].size;
    v->blocked = copies && !fsm_clones_on(s->fsm) ? "a storage node or client runs an older version, or has not been heard from" : NULL;
    v->cmd.dir = copies ? fsm_salvage_dir(s->fsm) : 0;
    if (!v->blocked)
        propose(s, v, &v->cmd.dir, copies);
}

static_assert(SALVAGE_DATABASE_INOS <= LEASE_OP_INOS, "one operation recalls them all");

static void judge_journals(struct meta_server *s, struct salvage *v)
{
    uint64_t inos[SALVAGE_DATABASE_INOS];
    unsigned n = fsm_salvage_next_database(s->fsm, &v->cmd, inos);

    if (fsm_store_error(s->fsm) == 0)
        propose(s, v, inos, n);
}

static void judge(struct meta_server *s, struct salvage *v, uint32_t generation)
{
    struct cmd_salvage *cmd = &v->cmd;

    cmd->step = SALVAGE_RECORD;
    cmd->generation = generation;
    cmd->findings.items = v->findings;
    for (uint32_t n = 0; v->files && n < JUDGED_PER_STEP && cmd->findings.n < SALVAGE_FINDINGS_MAX; n++, v->steps++) {
        struct file *file = v->files;

        cmd->findings.n += fsm_salvage_judge(s->fsm, &file->seen, &v->findings[cmd->findings.n]);
        HASH_DEL(v->files, file); // NOLINT(clang-analyzer-unix.Malloc): it does not follow uthash
        free(file);
    }
    cmd->upto = v->files ? 0 : v->to;
    if ((cmd->upto || cmd->findings.n == SALVAGE_FINDINGS_MAX) && fsm_store_error(s->fsm) == 0)
        record(s, v);
}

static void step(struct meta_server *s)
{
    struct salvage_row row = fsm_salvage(s->fsm);
    struct salvage *v = salvage_of(s);

    if (v->recording)
        return;
    if (row.phase != SALVAGE_COMPARING) {
        range_clear(v);
        return;
    }
    if (row.databases) {
        judge_journals(s, v);
        return;
    }
    if (!v->to) {
        v->from = row.cursor;
        v->to = fsm_salvage_range(s->fsm, v->from, RANGE_INODES, file_add, v);
        v->at = (struct survey_cursor){.pg = fsm_has_table(s->fsm) ? 0 : UINT32_MAX};
        v->span = SURVEY_PGS_MAX;
    }
    if (v->round.id && round_is_over(s, &v->round))
        round_end(s, v);
    if (v->at.pg >= fsm_genesis(s->fsm)->pg_count)
        judge(s, v, row.generation);
    else if (!v->round.id && env_now(s->env) >= v->retry_at)
        round_begin(s, v, row.generation);
}

void salvage_tick(struct meta_server *s)
{
    struct salvage_row row = fsm_salvage(s->fsm);
    struct cmd_salvage release = {.step = SALVAGE_RELEASE, .generation = row.generation};

    if (row.phase == SALVAGE_NONE)
        return;
    step(s);
    if (row.phase == SALVAGE_RELEASING) /* If this fails, the next tick tries again. */
        (void)proposal_submit(s, &salvage_of(s)->release, CMD_SALVAGE, &cmd_salvage_schema, &release, NULL);
}

/* ---- scrubs and rebuilds ---- */

void salvage_of_inos(struct meta_server *s, const struct ino_check_req *req, uint8_t *states, uint8_t *held, struct ino_check_res *res)
{
    enum { ALIVE = 1, DEAD = 2 };
    struct salvage_row row = fsm_salvage(s->fsm);
    uint32_t trims = 0;

    if (!salvage_holds_data(&row))
        return;
    for (uint32_t i = 0; i < req->inos.n; i++) {
        if (states[i] == DEAD && salvage_holds_inode(&row, req->inos.items[i])) {
            states[i] = ALIVE;
            held[i] = false;
        }
    }
    for (uint32_t i = 0; i < res->trims.n; i++) {
        if (!salvage_holds_inode(&row, req->inos.items[res->trims.items[i].at]))
            res->trims.items[trims++] = res->trims.items[i];
    }
    res->trims.n = trims;
    res->facts.n = 0; /* The data may be newer than the restored size and epoch. */
    res->made = 0; /* A node keeps the versions that a generation above this number has superseded. */
    for (uint32_t i = 0; i < res->kept.n; i++) {
        if (salvage_holds_inode(&row, req->inos.items[res->kept.items[i].at]))
            res->kept.items[i].made = 0;
    }
}

/* ---- the operator ---- */

void salvage_accept_request(struct meta_server *s, const struct request *q)
{
    const struct salvage_accept_req *req = q->msg;
    struct cmd_salvage cmd = {.step = SALVAGE_ACCEPT, .generation = req->generation};
    struct salvage_row row = fsm_salvage(s->fsm);
    int r = -TC_E_AGAIN; /* The command repeats its request until the entry has been applied. */

    if (!salvage_holds_data(&row))
        r = 0;
    else if (req->generation != row.generation)
        r = -TC_E_CHANGED;
    else if (row.phase == SALVAGE_COMPARING && !req->force)
        r = -TC_E_BUSY;
    else
        (void)proposal_submit(s, &salvage_of(s)->accept, CMD_SALVAGE, &cmd_salvage_schema, &cmd, NULL);
    server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
}

static void add_problem(struct meta_status *d, const struct status_salvage *o)
{
    uint64_t differ = o->files + o->deleted_files;

    if (o->state == RESTORE_WAITING)
        problem_add(d, PROBLEM_RESTORE_PENDING, 0, "the restored metadata is older than the data: %" PRIu64 " file%s may differ, and "
                    "lost+found has %" PRIu64 " new file%s", differ, plural(differ), o->saved, plural(o->saved));
    else if (o->blocked)
        problem_add(d, PROBLEM_RESTORE_PENDING, 0, "the restored metadata cannot be compared with the data yet: %s", o->blocked)
            ->cure = "start or upgrade them, and the comparison continues; `tercet salvage` shows its result";
    else
        problem_add(d, PROBLEM_RESTORE_PENDING, 0, "the restored metadata is being compared with the data, to find the files that may "
                    "differ")->cure = "wait for the result, which `tercet salvage` shows";
}

void salvage_status(struct meta_server *s, struct meta_status *d)
{
    struct salvage_row row = fsm_salvage(s->fsm);
    const struct salvage *v;

    if (!salvage_holds_data(&row))
        return;
    v = salvage_of(s);
    d->salvage = (struct status_salvage){.present = true, .state = row.phase == SALVAGE_WAITING ? RESTORE_WAITING : RESTORE_COMPARING,
                                         .generation = row.generation, .files = row.files, .deleted_files = row.deleted,
                                         .saved = row.saved, .steps = v->steps, .blocked = v->blocked};
    add_problem(d, &d->salvage);
    d->salvage.problems = problems_from(&d->problems, d->problems.n - 1);
}
