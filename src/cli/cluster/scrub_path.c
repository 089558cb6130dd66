/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements scrub_path.h. No data crosses the network: SCRUB_CHUNKS makes the nodes read their replicas in all generations, and the
 * replica walk makes the holders read the fragments of every stripe that a stub refers to. A node repairs what such a read has found.
 * It serves recent writes from memory, so SCRUB_JOURNAL finally makes it read their copy on the disk.
 *
 * A file with corruption becomes a *suspect*. The affected chunks of many suspects are read again together until the repairs stop making
 * progress, so that the wait for data which cannot be repaired is not repeated for every file.
 */
#include "cli/cluster/scrub_path.h"

#include <inttypes.h>
#include <stdio.h>

#include "admin/scrub.h"
#include "cli/cluster/path_walk.h"
#include "common/config/progress.h"
#include "common/host/helpers.h"
#include "common/wire/messages/damage.h"

#define AT_ONCE 16U /* chunks of one request */
#define CHUNKS_TIMEOUT_MS 60000
#define SUSPECTS_MAX 256U               /* that wait together; each takes about 8 KiB */
#define PATIENCE_NS (20 * NS_PER_S)     /* without any repair; a holder retries a group at least every 16 s */
#define PAUSE_MS_MIN 250U
#define PAUSE_MS_MAX 2000U

/* What the reads of some chunks have found. */
struct tally {
    uint64_t chunks, blocks_read, fragments_read;
    uint64_t blocks_found, fragments_found; /* corrupt when they were read */
    uint64_t blocks_left, fragments_left;   /* and not known to be repaired */
    uint64_t stripeless;                    /* blocks that a replica has given up, although they are in no readable stripe */
    uint64_t unanswered;                    /* requests, and fragments whose holders were silent */
    uint64_t silent_max;                    /* the most nodes that failed to answer about one chunk */
};

/* One reading of a file, or of some of its chunks. */
struct reading {
    struct replica_walk c;
    struct path_scrub *scrub;
    struct tally tally;
    uint32_t *bad, n_bad; /* the chunks that are worth reading again */
    bool node_failed;     /* `unanswered` already has a request of this file. */
};

struct suspect {
    struct found_file file; /* with a path of its own */
    struct tally tally;
    uint32_t *bad, n_bad;
};

struct path_scrub {
    struct path_walk walk;
    struct scrub_path_options options;
    struct scrub_servers servers;
    struct tally total;
    bool refused;    /* The key may not start a scrub. */
    json_t *damaged; /* the files that were not repaired */
    struct suspect *suspects;
    uint32_t n_suspects;
};

static uint64_t tally_left(const struct tally *t)
{
    return t->blocks_left + t->fragments_left + t->stripeless;
}

/* ---- reading ---- */

static void note_unanswered(struct tally *t, uint64_t nodes)
{
    t->unanswered += nodes;
    t->silent_max = MAX(t->silent_max, nodes);
}

/* Sends @req to all nodes, and adds their reports to @t. Returns whether all of them have answered. */
static bool ask_nodes(struct path_scrub *scrub, struct storage_query *d, const struct scrub_req *req, struct tally *t)
{
    struct scrub_servers *s = &scrub->servers;
    uint64_t silent = 0;

    scrub_servers_init(s, d, 0, false);
    storage_query_scrub(d, s->endpoints, s->stores, s->n, req, CHUNKS_TIMEOUT_MS, s->reports, s->statuses);
    for (unsigned i = 0; i < s->n; i++) {
        t->blocks_read += s->reports[i].read_blocks;
        t->blocks_found += s->reports[i].read_damaged;
        t->blocks_left += s->reports[i].unknown;
        silent += !s->reports[i].present;
        scrub->refused = scrub->refused || s->statuses[i] == -TC_E_PERM;
    }
    scrub_servers_fini(s);
    note_unanswered(t, silent);
    return !silent;
}

/* Has all nodes read the chunk of @k and the next ones, unless another file has shared them. */
static void scrub_replicas(struct reading *r, const struct chunk_replicas *k)
{
    const uint32_t n_chunks = data_file_of(k->layer->ino, k->layer->size).chunks;
    uint64_t indexes[AT_ONCE];
    struct scrub_req req = {.action = SCRUB_CHUNKS, .ino = k->layer->ino, .indexes.items = indexes};

    for (uint32_t at = k->index; at < n_chunks && req.indexes.n < AT_ONCE && seen_add(r->c.seen, SEEN_KEY(SEEN_REPLICAS, req.ino, at));)
        indexes[req.indexes.n++] = at++;
    if (!req.indexes.n)
        return;
    if (!ask_nodes(r->scrub, &r->c.d, &req, &r->tally))
        r->node_failed = true;
    r->tally.chunks += req.indexes.n;
    if (r->scrub->options.rate)
        (void)fiber_sleep_ms(r->c.d.f, MIN((uint64_t)req.indexes.n * CHUNK_SIZE, k->layer->size) * 1000 / r->scrub->options.rate);
}

/* The walk has had the fragments read. A stripe usually serves several chunks, and counts for the first. */
static void count_fragments(struct reading *r, const struct chunk_stubs *stubs)
{
    struct tally *t = &r->tally;
    bool hidden = stubs->n && !stubs->answered;

    STATUS_FOREACH(st, stubs->found.stripes) {
        uint64_t silent = 0;

        if (!seen_add(r->c.seen, SEEN_KEY(SEEN_STRIPE, st->id)))
            continue;
        STATUS_FOREACH(x, st->fragments) {
            const bool bad = x->health == FRAGMENT_IS_CORRUPT || x->health == FRAGMENT_IS_MISSING;

            silent += x->health == FRAGMENT_IS_SILENT;
            t->fragments_read += x->health == FRAGMENT_IS_CORRUPT || x->health == FRAGMENT_IS_INTACT;
            t->fragments_found += bad;
            t->fragments_left += bad;
        }
        note_unanswered(t, silent);
    }
    for (uint32_t b = 0; b < stubs->found.health.n; b++) {
        t->stripeless += stubs->stub[b] && stubs->found.health.p[b] == STRIPE_IS_LOST;
        hidden = hidden || (stubs->stub[b] && stubs->found.health.p[b] == STRIPE_IS_UNAVAILABLE);
    }
    note_unanswered(t, hidden);
}

static void on_chunk(struct replica_walk *c, const struct chunk_replicas *k)
{
    struct reading *r = container_of(c, struct reading, c);
    const uint64_t left = tally_left(&r->tally);
    uint64_t silent = 0;

    if (k->known)
        return;
    scrub_replicas(r, k);
    count_fragments(r, k->stubs);
    for (unsigned i = 0; i < k->n; i++)
        silent += k->versions[i].status < 0;
    note_unanswered(&r->tally, r->node_failed ? 0 : silent);
    if (tally_left(&r->tally) > left && (!r->n_bad || r->bad[r->n_bad - 1] != k->index)) {
        r->bad = array_grow(r->bad, r->n_bad, sizeof(*r->bad));
        r->bad[r->n_bad++] = k->index;
    }
}

static void reading_begin(struct reading *r, struct path_scrub *s, const struct found_file *file)
{
    *r = (struct reading){.c = {.file = file->data, .confirm = true, .chunk = on_chunk}, .scrub = s};
    path_walk_lend(&s->walk, &r->c);
}

static void reading_end(struct reading *r)
{
    path_walk_take_back(&r->scrub->walk, &r->c);
    replica_walk_fini(&r->c);
}

/* ---- waiting for repairs ---- */

/* Reads the suspect's bad chunks again. Returns whether there has been a repair. A node that has since fallen silent proves none. */
static bool read_again(struct path_scrub *s, struct suspect *x)
{
    struct seen_set seen = {0};
    struct reading r;

    reading_begin(&r, s, &x->file);
    r.c.seen = &seen;
    for (uint32_t i = 0; i < x->n_bad; i++) {
        r.c.at = x->bad[i];
        replica_walk_visit(&r.c);
    }
    reading_end(&r);
    seen_clear(&seen);
    if (r.tally.silent_max > x->tally.silent_max || tally_left(&r.tally) >= tally_left(&x->tally)) {
        free(r.bad);
        return false;
    }
    free(x->bad);
    x->bad = r.bad;
    x->n_bad = r.n_bad;
    x->tally.blocks_left = r.tally.blocks_left;
    x->tally.fragments_left = r.tally.fragments_left;
    x->tally.stripeless = r.tally.stripeless;
    return true;
}

static void await_repairs(struct path_scrub *s)
{
    struct fiber *f = s->walk.c->f;
    uint64_t until = env_now(f->env) + PATIENCE_NS;
    bool any = s->n_suspects > 0;

    for (unsigned pause = PAUSE_MS_MIN; any && env_now(f->env) < until; pause = MIN(2 * pause, PAUSE_MS_MAX)) {
        progress_show("scrubbing: waiting for the repair of %" PRIu32 " file%s", s->n_suspects, plural(s->n_suspects));
        (void)fiber_sleep_ms(f, pause);
        any = false;
        for (struct suspect *x = s->suspects; x < s->suspects + s->n_suspects; x++) {
            if (x->n_bad && read_again(s, x))
                until = env_now(f->env) + PATIENCE_NS;
            any = any || x->n_bad;
        }
    }
}

static void tally_add(struct tally *sum, const struct tally *t)
{
    sum->chunks += t->chunks;
    sum->blocks_read += t->blocks_read;
    sum->fragments_read += t->fragments_read;
    sum->blocks_found += t->blocks_found;
    sum->fragments_found += t->fragments_found;
    sum->blocks_left += t->blocks_left;
    sum->fragments_left += t->fragments_left;
    sum->stripeless += t->stripeless;
    sum->unanswered += t->unanswered;
}

static void report_suspect(struct path_scrub *s, const struct suspect *x)
{
    const struct tally *t = &x->tally;
    char *name = found_file_text(&x->file), size[16];
    json_t *doc = json_pack("{s:o, s:I, s:I, s:I}", "file", json_name(x->file.path), "blocks_left", (json_int_t)t->blocks_left,
                            "fragments_left", (json_int_t)t->fragments_left, "undecodable_bytes", (json_int_t)t->stripeless * BLOCK_SIZE);

    if (json_array_size(s->damaged) < PATH_WALK_LISTED_MAX)
        json_array_append(s->damaged, found_file_json(&x->file, doc));
    json_decref(doc);
    if (!s->walk.c->json) {
        progress_end();
        printf("%s: %" PRIu64 " corrupt block%s and %" PRIu64 " fragment%s not repaired", name, t->blocks_left, plural(t->blocks_left),
               t->fragments_left, plural(t->fragments_left));
        if (t->stripeless)
            printf("; %s CANNOT BE DECODED", format_bytes(t->stripeless * BLOCK_SIZE, size));
        putchar('\n');
    }
    free(name);
}

static void settle_suspects(struct path_scrub *s)
{
    if (!s->options.no_wait)
        await_repairs(s);
    for (struct suspect *x = s->suspects; x < s->suspects + s->n_suspects; x++) {
        if (x->n_bad)
            report_suspect(s, x);
        tally_add(&s->total, &x->tally);
        free((char *)x->file.path);
        free(x->bad);
    }
    s->n_suspects = 0;
}

/* ---- the command ---- */

static bool scrub_file(struct path_walk *w, const struct found_file *file)
{
    struct path_scrub *s = container_of(w, struct path_scrub, walk);
    struct suspect *x = &s->suspects[s->n_suspects];
    struct reading r;

    reading_begin(&r, s, file);
    while (replica_walk_next(&r.c))
        progress_show("scrubbing: %" PRIu64 " chunk%s", s->total.chunks + r.tally.chunks, plural(s->total.chunks + r.tally.chunks));
    reading_end(&r);
    if (!r.n_bad) {
        tally_add(&s->total, &r.tally);
        return true;
    }
    if (path_walk_vanished(w, file)) {
        free(r.bad);
        return false;
    }
    *x = (struct suspect){*file, r.tally, r.bad, r.n_bad};
    x->file.path = tc_strdup(file->path);
    if (++s->n_suspects == SUSPECTS_MAX)
        settle_suspects(s);
    return true;
}

/* A node's corrupt journal counts as one block, whichever files its records belong to. */
static void scrub_journals(struct path_scrub *s)
{
    struct tally t = {0};

    if (s->total.chunks)
        (void)ask_nodes(s, &s->walk.c->query, &(struct scrub_req){.action = SCRUB_JOURNAL}, &t);
    if (s->total.unanswered) /* A node that is down has been counted for each file already. */
        t.unanswered = 0;
    if (t.blocks_found && !s->walk.c->json) {
        progress_end();
        printf("Found a corrupt journal record on %" PRIu64 " storage node%s\n", t.blocks_found, plural(t.blocks_found));
    }
    tally_add(&s->total, &t);
}

/* Like the counters of the nodes, `found`, `repaired` and `left` include both blocks and fragments. */
static void print_total(const struct path_scrub *s)
{
    const struct tally *t = &s->total;
    const uint64_t files = s->walk.files[PLACE_LIVE], found = t->blocks_found + t->fragments_found;
    const uint64_t left = t->blocks_left + t->fragments_left, repaired = found - MIN(left, found);
    char size[16];

    if (s->walk.c->json) {
        json_print_line(path_walk_json(&s->walk, json_pack(
            "{s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:O, s:b}", "files", (json_int_t)files, "chunks", (json_int_t)t->chunks,
            "blocks_read", (json_int_t)t->blocks_read, "fragments_read", (json_int_t)t->fragments_read, "found", (json_int_t)found,
            "repaired", (json_int_t)repaired, "left", (json_int_t)left, "undecodable_bytes", (json_int_t)t->stripeless * BLOCK_SIZE,
            "unanswered", (json_int_t)t->unanswered, "bad_files", s->damaged, "index_files_left_out", t->chunks > 0)));
        return;
    }
    printf("Scrubbed %" PRIu64 " file%s (%" PRIu64 " block replica%s and %" PRIu64 " fragment%s): %" PRIu64 " corrupt, %" PRIu64
           " repaired, %" PRIu64 " not repaired\n",
           files, plural(files), t->blocks_read, plural(t->blocks_read), t->fragments_read, plural(t->fragments_read), found, repaired,
           left);
    path_walk_print(&s->walk);
    if (t->chunks)
        printf("Not checked: the nodes' index files, which also hold small files; `tercet scrub` without a path reads them\n");
    if (s->refused)
        printf("INCOMPLETE: scrubbing replicas requires an administrator's key\n");
    else if (t->unanswered)
        printf("INCOMPLETE: some storage nodes did not respond or could not read their disks; see tercet status\n");
    if (t->stripeless)
        printf("%s cannot be decoded for lack of fragments\n", format_bytes(t->stripeless * BLOCK_SIZE, size));
    if (tally_left(t))
        printf("A chunk is listed under one file, although its corrupt blocks may belong only to a snapshot or a clone.\n"
               "`tercet damaged` lists the files that have lost data.\n");
}

int scrub_path(struct context *c, const char *path, struct scrub_path_options options)
{
    struct path_scrub *s = tc_calloc(1, sizeof(*s));
    int status;

    s->walk = (struct path_walk){.c = c, .no_history = options.no_history, .check = scrub_file};
    s->options = options;
    s->damaged = json_array();
    s->suspects = tc_calloc(SUSPECTS_MAX, sizeof(*s->suspects));
    status = path_walk_run(&s->walk, path);
    if (status == 0) {
        settle_suspects(s);
        scrub_journals(s);
        progress_end();
        print_total(s);
        status = tally_left(&s->total) || s->total.unanswered || s->walk.failed ? CLI_FAILED : CLI_OK;
    }
    path_walk_fini(&s->walk);
    json_decref(s->damaged);
    free(s->suspects);
    free(s);
    return status;
}
