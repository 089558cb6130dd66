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
#include "meta/restore/server_salvage.h"

#include <inttypes.h>

#include "common/base/units.h"
#include "meta/jobs/round.h"

#define RANGE_INODES 16384u     /* bounds the memory, together with the inodes in the range that the metadata does not know */
#define RANGE_PIECE 256u        /* of them are listed at once */
#define ROUND_NS (2 * NS_PER_S) /* after this, the nodes that have answered must do */
#define RETRY_NS (250 * NS_PER_MS)

struct file {
    struct salvage_seen seen;
    UT_hash_handle hh;
};

struct range {
    uint32_t generation;
    uint64_t from, to;
    struct file *files;
    struct survey_cursor at;
    uint32_t span;                 /* the number of groups in the next round */
    struct surveyed_chunk *chunks; /* of the current round */
    uint32_t n_chunks;
    struct salvage_finding findings[SALVAGE_FINDINGS_MAX];
};

struct salvage {
    struct fiber *job;
    uint64_t steps;      /* rises with any progress */
    const char *blocked; /* why there is none, or NULL */
    struct proposal accept, release;
};

static struct salvage *salvage_of(struct meta_server *s)
{
    if (!s->lead->salvage)
        s->lead->salvage = tc_calloc(1, sizeof(struct salvage));
    return s->lead->salvage;
}

static void range_free(void *range)
{
    struct range *v = range;
    struct file *file = v->files;

    HASH_CLEAR(hh, v->files);
    while (file) {
        struct file *next = file->hh.next;

        free(file);
        file = next;
    }
    free(v->chunks);
    free(v);
}

/* An operator may have accepted the restore without waiting for the comparison. */
static bool is_wanted(struct meta_server *s, uint32_t generation)
{
    struct salvage_row row = fsm_salvage(s->fsm);

    return row.phase == SALVAGE_COMPARING && row.generation == generation && fsm_store_error(s->fsm) == 0;
}

static struct salvage_seen *seen_of(struct range *v, uint64_t ino)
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

/* Collects the chunks of one round. Returns the position up to which they are complete. */
static struct survey_cursor survey_round(struct fiber *f, struct meta_server *s, struct range *v)
{
    struct chunk_survey_req req = {.below = v->generation, .from = v->from, .to = v->to, .at = v->at, .has_at = true,
                                   .pg_to = MIN(v->at.pg + v->span, fsm_genesis(s->fsm)->pg_count)};
    struct rpc_query q = {.type = MSG_CHUNK_SURVEY, .body = &req, .deadline = env_now(s->env) + ROUND_NS};
    size_t mark = fiber_mark(f);
    struct round *round = round_new(f, &(struct round_rules){.query = q, .barrier = &req.barrier, .only_up = true});
    struct survey_cursor limit = {.pg = req.pg_to};

    v->n_chunks = 0;
    for (uint32_t pg = v->at.pg; pg < req.pg_to; pg++)
        round_ask_group(round, pg);
    while (round_is_open(round)) {
        struct round_node *n = round_next(round);
        struct chunk_survey_res res;

        if (!n || rpc_decode(&n->answer, &chunk_survey_res_schema, &res) < 0 || cursor_cmp(&res.next, &v->at) <= 0)
            continue;
        n->counts = true;
        if (cursor_cmp(&res.next, &limit) < 0)
            limit = res.next;
        v->chunks = tc_realloc(v->chunks, (v->n_chunks + res.items.n + 1) * sizeof(*v->chunks));
        for (uint32_t i = 0; i < res.items.n; i++)
            v->chunks[v->n_chunks++] = res.items.items[i];
    }
    for (uint32_t pg = v->at.pg; cursor_cmp(&(struct survey_cursor){.pg = pg}, &limit) < 0; pg++) {
        if (!round_is_settled(round, pg))
            limit = (struct survey_cursor){.pg = pg};
    }
    fiber_release(f, mark);
    return limit;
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

/* Counts the chunks of the range in all placement groups, unless the comparison ends meanwhile. */
static void survey(struct fiber *f, struct meta_server *s, struct range *v)
{
    struct salvage *state = salvage_of(s);

    while (fsm_has_table(s->fsm) && v->at.pg < fsm_genesis(s->fsm)->pg_count && is_wanted(s, v->generation)) {
        struct survey_cursor limit = survey_round(f, s, v);
        uint32_t counted = 0;

        if (cursor_cmp(&limit, &v->at) <= 0) {
            state->blocked = "too few storage nodes respond, or they run an older version";
            (void)job_pause(f, RETRY_NS);
            continue;
        }
        if (v->n_chunks)
            qsort(v->chunks, v->n_chunks, sizeof(*v->chunks), by_position);
        for (uint32_t i = 0; i < v->n_chunks && cursor_cmp(&v->chunks[i].at, &limit) < 0; i++) {
            const struct surveyed_chunk *c = &v->chunks[i];

            counted = i > 0 && by_position(c - 1, c) == 0 ? MAX(counted, c[-1].blocks) : 0;
            chunk_count(seen_of(v, c->at.ino), c, counted);
        }
        v->span = MIN(2 * (limit.pg - v->at.pg) + 1, SURVEY_PGS_MAX); /* Pages of groups that a round does not reach are wasted. */
        v->at = limit;
        state->blocked = NULL;
        state->steps++;
    }
}

/* ---- recording the findings ---- */

/* Proposes @cmd, which changes the @n inodes @inos, and then lets a tick pass. Returns whether it has taken effect. */
static bool record(struct fiber *f, struct meta_server *s, const struct cmd_salvage *cmd, const uint64_t *inos, unsigned n)
{
    bool done = !s->lead->grace && job_propose_change(f, CMD_SALVAGE, &cmd_salvage_schema, cmd, inos, n) == 0;
    struct salvage_row row = fsm_salvage(s->fsm);

    if (done && cmd->upto >= INO_VIEW && row.phase != SALVAGE_COMPARING)
        LOG_INFO("meta", "compared the restored metadata with the storage nodes", "files_that_may_differ=%" PRIu64 " saved=%" PRIu64,
                 row.files, row.saved);
    salvage_of(s)->steps += done;
    (void)job_pause(f, TICK_NS);
    return done;
}

static void record_findings(struct fiber *f, struct meta_server *s, struct cmd_salvage *cmd)
{
    bool copies = false;

    for (uint32_t i = 0; i < cmd->findings.n; i++)
        copies = copies || cmd->findings.items[i].size;
    while (is_wanted(s, cmd->generation)) {
        bool blocked = copies && !fsm_clones_on(s->fsm);

        salvage_of(s)->blocked = blocked ? "a storage node or client runs an older version, or has not been heard from" : NULL;
        cmd->dir = copies ? fsm_salvage_dir(s->fsm) : 0;
        if (blocked)
            (void)job_pause(f, TICK_NS);
        else if (record(f, s, cmd, &cmd->dir, copies))
            return;
    }
}

static void compare_range(struct fiber *f, struct meta_server *s, const struct salvage_row *row)
{
    struct range *v = fiber_hold(f, range_free, tc_calloc(1, sizeof *v));

    v->generation = row->generation;
    v->from = v->to = row->cursor;
    v->span = SURVEY_PGS_MAX;
    for (uint32_t n = 0; n < RANGE_INODES && v->to < INO_VIEW; n += RANGE_PIECE, (void)fiber_yield(f))
        v->to = fsm_salvage_range(s->fsm, v->to, RANGE_PIECE, file_add, v);
    survey(f, s, v);
    for (bool last = false; !last && is_wanted(s, v->generation);) {
        struct cmd_salvage cmd = {.step = SALVAGE_RECORD, .generation = v->generation, .findings.items = v->findings};

        for (; v->files && cmd.findings.n < SALVAGE_FINDINGS_MAX; salvage_of(s)->steps++, (void)fiber_yield(f)) {
            struct file *file = v->files;

            cmd.findings.n += fsm_salvage_judge(s->fsm, &file->seen, &v->findings[cmd.findings.n]);
            HASH_DEL(v->files, file); // NOLINT(clang-analyzer-unix.Malloc): it does not follow uthash
            free(file);
        }
        last = !v->files;
        cmd.upto = last ? v->to : 0;
        record_findings(f, s, &cmd);
    }
}

static_assert(SALVAGE_DATABASE_INOS <= LEASE_OP_INOS, "one operation recalls them all");

/* Compares the next range, or has the journals of the next database judged. Nobody cancels this job. */
static void compare(struct fiber *f, struct meta_server *s, void *arg)
{
    struct salvage_row row = *(const struct salvage_row *)arg;

    if (row.databases) {
        struct cmd_salvage cmd = {0};
        uint64_t inos[SALVAGE_DATABASE_INOS];
        unsigned n = fsm_salvage_next_database(s->fsm, &cmd, inos);

        if (fsm_store_error(s->fsm) == 0)
            (void)record(f, s, &cmd, inos, n);
    } else {
        compare_range(f, s, &row);
    }
}

void salvage_tick(struct meta_server *s)
{
    struct salvage_row row = fsm_salvage(s->fsm);
    struct cmd_salvage release = {.step = SALVAGE_RELEASE, .generation = row.generation};

    if (row.phase == SALVAGE_COMPARING && !salvage_of(s)->job)
        (void)job_start(s, &salvage_of(s)->job, compare, &row); /* The next tick makes up for a failure. */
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
