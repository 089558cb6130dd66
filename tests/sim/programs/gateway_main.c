/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sim-gateway: simulates uploads under faults. Users write files through gateways that get killed, on a cluster whose servers die and whose
 * network fails.
 *
 *   sim-gateway [--seed=N] [--runs=N] [--time=SECONDS] [--verbose]
 *
 * Each upload has unique content that identifies it. The checks are:
 * - A file always contains exactly one complete upload, whichever gateway it is read through.
 * - Once an upload has been acknowledged, no reader gets an older one or finds the file missing.
 * - Of the uploads whose If-Match names the same version, at most one succeeds, and none after that version has been replaced.
 * - The part of a resumable upload that Upload-Offset has acknowledged is present when the upload resumes, at any gateway.
 * - A file that another client changes in place is downloaded in one version, or not at all (gateway_edits.h).
 * - A running gateway deletes its aborted uploads, and a day later nothing remains of the uploads of killed gateways.
 * - In the end, no gateway holds an inode reference, an open file or a buffer.
 */
#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "gateway/files/cleanup.h"
#include "pathfs/resolve.h"
#include "sim/actor.h"
#include "sim/nemesis.h"
#include "sim/programs/fake_http.h"
#include "sim/programs/gateway_edits.h"
#include "sim/programs/seed_runner.h"

enum { GATEWAYS = 3, USERS = 6, NAMES = 4, WRITES_MAX = 20000, SMALL = 150000, LARGE = 2500000 };

struct write {
    uint64_t len, started, acked; /* true time; acked 0: not, or not known */
    unsigned name;
    bool replaced; /* by an acknowledged write with If-Match */
};

struct world {
    struct cluster *c;
    struct sim_gateway *gateways[GATEWAYS];
    struct write writes[WRITES_MAX];
    uint32_t n_writes;
    uint64_t whole, resumed, left, unanswered, matched, refused; /* what happened */
    struct edit_counts edits;
    unsigned ended;
    bool verified;
};

/* ---- content ---- */

static uint64_t word(uint64_t id, uint64_t i, uint64_t len)
{
    return i == 0 ? id : i == 1 ? len : (id * 0x9e3779b97f4a7c15 + i) * 0xbf58476d1ce4e5b9;
}

struct content {
    uint64_t id, len, from;
};

static void fill(void *arg, uint64_t off, uint8_t *buf, size_t n)
{
    const struct content *k = arg;

    for (size_t i = 0; i < n; i++) {
        uint64_t at = k->from + off + i;

        buf[i] = (uint8_t)(word(k->id, at / 8, k->len) >> (8 * (at % 8)));
    }
}

/* Whose write it is; -1: of none, or not all of it. */
static int64_t whose(struct world *w, const uint8_t *data, size_t len)
{
    struct content k;
    uint8_t want[4096];

    if (len < 16)
        return -1;
    memcpy(&k.id, data, 8);
    if (k.id >= w->n_writes || w->writes[k.id].len != len)
        return -1;
    k.len = len;
    k.from = 0;
    for (size_t at = 0; at < len; at += sizeof want) {
        fill(&k, at, want, MIN(sizeof want, len - at));
        if (memcmp(want, data + at, MIN(sizeof want, len - at)) != 0)
            return -1;
    }
    return (int64_t)k.id;
}

static uint32_t write_new(struct world *w, struct actor *a)
{
    uint64_t len = 16 + sim_below(&a->rng, sim_below(&a->rng, 12) ? SMALL : LARGE);

    ASSERT(w->n_writes < WRITES_MAX);
    w->writes[w->n_writes] = (struct write){.len = len, .started = sim_now(w->c->s), .name = (unsigned)sim_below(&a->rng, NAMES)};
    return w->n_writes++;
}

static void path_of(const struct write *k, char out[32])
{
    snprintf(out, 32, "/files/d%u/f%u", k->name % 2, k->name);
}

/* ---- asking ---- */

/* A request with all that it points to: it may last longer than its user waits. */
struct letter {
    struct sim_request r;
    struct content content;
    char path[64], header[2][80];
};

static struct letter *letter_new(const char *method, const char *path)
{
    struct letter *l = tc_calloc(1, sizeof *l);

    snprintf(l->path, sizeof l->path, "%s", path);
    l->r = (struct sim_request){.method = method, .path = l->path, .leaves_at = UINT64_MAX};
    return l;
}

static void letter_free(struct letter *l, struct exchange *x)
{
    if (sim_exchange_free(x))
        free(l);
}

/* One whose process lives and has a session. NULL: the run is over. */
static struct sim_gateway *pick(struct world *w, struct actor *a)
{
    while (!w->c->failed && !w->c->stopping) {
        unsigned i = (unsigned)sim_below(&a->rng, GATEWAYS);
        struct client *cl = &w->c->clients[i];

        if (cl->ready) {
            if (!w->gateways[i] || !sim_gateway_lives(w->gateways[i]))
                w->gateways[i] = sim_gateway_new(cl);
            return w->gateways[i];
        }
        actor_sleep(a, 20 * NS_PER_MS);
    }
    return NULL;
}

/* The answer, or that there is none: some users soon give up. Errors are those of servers that are away, and of the protocol where they are expected. */
static struct exchange *ask(struct world *w, struct actor *a, struct sim_gateway *g, const struct sim_request *r)
{
    uint64_t patience = sim_below(&a->rng, 4) ? UINT64_MAX : sim_now(w->c->s) + sim_below(&a->rng, 4000) * NS_PER_MS;
    struct exchange *x = sim_ask(g, r);
    unsigned status;

    a->doing = r->path;
    a->since = sim_now(w->c->s);
    while (!sim_answered(x) && !w->c->failed && sim_now(w->c->s) < patience)
        actor_sleep(a, NS_PER_MS);
    if (!sim_answered(x))
        sim_give_up(x);
    status = sim_status(x);
    w->c->n_ops++;
    w->c->n_errors += status >= 400;
    w->unanswered += status == 0;
    cluster_log(w->c, "%s %s at %u: %u %s", r->method, r->path, g->cl->index, status, status >= 400 ? sim_answer_header(x, "error") : "");
    if (status == 412 && r->headers[0] && strcmp(r->headers[0], "If-Match") == 0)
        w->refused++;
    else if (status >= 400 && status != 503 && status != 404 && status != 409 && status != 423)
        cluster_fail(w->c, "%s %s: %u %s (%s)", r->method, r->path, status, sim_answer_header(x, "error"), sim_answer_header(x, "message"));
    return x;
}

/* @etag: NULL, or the version of the file @name that it must replace. Returns whether it was acknowledged. */
static bool put(struct world *w, struct actor *a, struct sim_gateway *g, unsigned name, const char *etag)
{
    uint32_t id = write_new(w, a);
    struct write *k = &w->writes[id];
    struct letter *l = letter_new("PUT", "");
    struct exchange *x;

    k->name = name;
    path_of(k, l->path);
    if (etag) {
        snprintf(l->header[0], sizeof l->header[0], "%s", etag);
        memcpy(l->r.headers, (const char *[]){"If-Match", l->header[0]}, 2 * sizeof(char *));
    }
    l->content = (struct content){.id = id, .len = k->len};
    l->r.body = fill;
    l->r.arg = &l->content;
    l->r.body_len = k->len;
    l->r.pace_ns = sim_below(&a->rng, 5) * NS_PER_MS;
    if (sim_below(&a->rng, 6) == 0) {
        l->r.leaves_at = sim_below(&a->rng, k->len);
        w->left++;
    }
    x = ask(w, a, g, &l->r);
    if (sim_status(x) == 201 || sim_status(x) == 204) {
        k->acked = sim_now(w->c->s);
        w->whole++;
    }
    if (l->r.leaves_at != UINT64_MAX && k->acked)
        cluster_fail(w->c, "%s: write %u was acknowledged though its client had left", l->path, id);
    letter_free(l, x);
    return k->acked != 0;
}

/* ---- resumable ---- */

static const char *b64(const char *text, char *out)
{
    return sodium_bin2base64(out, 64, (const unsigned char *)text, strlen(text), sodium_base64_VARIANT_ORIGINAL);
}

static bool create(struct world *w, struct actor *a, uint32_t id, char location[64])
{
    struct sim_gateway *g = pick(w, a);
    struct letter *l;
    struct exchange *x;
    char path[32], text[64];
    bool made;

    if (!g)
        return false;
    l = letter_new("POST", "/uploads");
    path_of(&w->writes[id], path);
    snprintf(l->header[0], sizeof l->header[0], "path %s", b64(path + strlen("/files/"), text));
    snprintf(l->header[1], sizeof l->header[1], "%" PRIu64, w->writes[id].len);
    memcpy(l->r.headers, (const char *[]){"Tus-Resumable", "1.0.0", "Upload-Metadata", l->header[0], "Upload-Length", l->header[1]},
           6 * sizeof(char *));
    x = ask(w, a, g, &l->r);
    made = sim_status(x) == 201;
    if (made)
        snprintf(location, 64, "%s", sim_answer_header(x, "Location"));
    letter_free(l, x);
    return made;
}

/* Where it stands, which is at least where it was said to. -1: nobody says. */
static int64_t stands_at(struct world *w, struct actor *a, const char *location, uint64_t said)
{
    struct sim_gateway *g = pick(w, a);
    struct letter *l;
    struct exchange *x;
    int64_t at = -1;

    if (!g)
        return -1;
    l = letter_new("GET", location);
    memcpy(l->r.headers, (const char *[]){"Tus-Resumable", "1.0.0"}, 2 * sizeof(char *));
    x = ask(w, a, g, &l->r);
    if (sim_status(x) == 200)
        at = strtoll(sim_answer_header(x, "Upload-Offset"), NULL, 10);
    if (sim_status(x) == 404 || (at >= 0 && (uint64_t)at < said))
        cluster_fail(w->c, "%s stands at %" PRId64 ", and %" PRIu64 " was acknowledged", location, at, said);
    letter_free(l, x);
    return at;
}

/* All of the rest, or a part. Returns what was acknowledged. */
static uint64_t append(struct world *w, struct actor *a, uint32_t id, const char *location, uint64_t at, uint64_t said)
{
    struct sim_gateway *g = pick(w, a);
    uint64_t len = w->writes[id].len;
    struct letter *l;
    struct exchange *x;

    if (!g)
        return said;
    l = letter_new("PATCH", location);
    l->content = (struct content){.id = id, .len = len, .from = at};
    l->r.body = fill;
    l->r.arg = &l->content;
    l->r.pace_ns = sim_below(&a->rng, 5) * NS_PER_MS;
    l->r.body_len = sim_below(&a->rng, 2) ? len - at : 1 + sim_below(&a->rng, len - at);
    if (sim_below(&a->rng, 5) == 0)
        l->r.leaves_at = sim_below(&a->rng, l->r.body_len);
    snprintf(l->header[0], sizeof l->header[0], "%" PRIu64, at);
    memcpy(l->r.headers, (const char *[]){"Tus-Resumable", "1.0.0", "Upload-Offset", l->header[0], "Content-Type",
                                          "application/offset+octet-stream"}, 6 * sizeof(char *));
    x = ask(w, a, g, &l->r);
    if (sim_status(x) == 204)
        said = strtoull(sim_answer_header(x, "Upload-Offset"), NULL, 10);
    if (sim_status(x) == 204 && said != at + l->r.body_len)
        cluster_fail(w->c, "%s: %" PRIu64 " bytes from %" PRIu64 " on are said to end at %" PRIu64, location, l->r.body_len, at, said);
    letter_free(l, x);
    return said;
}

static void resumable(struct world *w, struct actor *a)
{
    uint32_t id = write_new(w, a);
    struct write *k = &w->writes[id];
    char location[64];
    uint64_t said = 0;

    if (!create(w, a, id, location))
        return;
    while (said < k->len && !w->c->failed && !w->c->stopping) {
        int64_t at = stands_at(w, a, location, said);

        if (at < 0)
            actor_sleep(a, 50 * NS_PER_MS);
        else
            said = (uint64_t)at < k->len ? append(w, a, id, location, (uint64_t)at, MAX(said, (uint64_t)at)) : k->len;
    }
    if (said == k->len) {
        k->acked = sim_now(w->c->s);
        w->resumed++;
    }
}

/* ---- reading ---- */

static void judge(struct world *w, unsigned name, const struct exchange *x, uint64_t since)
{
    const uint8_t *data;
    size_t len;
    bool whole = sim_content(x, &data, &len);
    const struct write *is = NULL;
    int64_t id = -1;

    if ((sim_status(x) != 200 && sim_status(x) != 404) || !whole)
        return;
    if (sim_status(x) == 200) {
        id = whose(w, data, len);
        if (id < 0 || w->writes[id].name != name) {
            cluster_fail(w->c, "f%u has %zu bytes that are no whole write of it", name, len);
            return;
        }
        is = &w->writes[id];
    }
    for (uint32_t i = 0; i < w->n_writes; i++) {
        const struct write *k = &w->writes[i];

        if (k->name == name && k->acked && k->acked < since && (!is || (is->acked && is->acked < k->started)))
            cluster_fail(w->c, "f%u: write %u was acknowledged, and %" PRId64 " is read", name, i, id);
    }
}

static bool read_back(struct world *w, struct actor *a, struct sim_gateway *g, unsigned name)
{
    struct letter *l = letter_new("GET", "");
    uint64_t since = sim_now(w->c->s);
    struct exchange *x;
    bool answered;

    path_of(&(struct write){.name = name}, l->path);
    x = ask(w, a, g, &l->r);
    judge(w, name, x, since);
    answered = sim_status(x) == 200 || sim_status(x) == 404;
    letter_free(l, x);
    return answered;
}

/* A write with If-Match, begun at @since, has replaced the write @id. */
static void judge_replaced(struct world *w, uint32_t id, uint64_t since)
{
    struct write *old = &w->writes[id];

    if (old->replaced)
        cluster_fail(w->c, "f%u: two writes with If-Match have replaced write %u", old->name, id);
    for (uint32_t i = 0; i < w->n_writes; i++) {
        const struct write *k = &w->writes[i];

        if (k->name == old->name && old->acked && k->started > old->acked && k->acked && k->acked < since)
            cluster_fail(w->c, "f%u: If-Match named write %u, which write %u had replaced", old->name, id, i);
    }
    old->replaced = true;
    w->matched++;
}

/* Read, modify, write. All users do it to one file, so that they meet. */
static void update(struct world *w, struct actor *a, struct sim_gateway *g)
{
    struct letter *l = letter_new("GET", "");
    char etag[ETAG_SIZE] = "";
    const uint8_t *data;
    struct exchange *x;
    int64_t id = -1;
    uint64_t since;
    size_t len;

    path_of(&(struct write){.name = 0}, l->path);
    x = ask(w, a, g, &l->r);
    if (sim_status(x) == 200 && sim_content(x, &data, &len)) {
        id = whose(w, data, len);
        snprintf(etag, sizeof etag, "%s", sim_answer_header(x, "ETag"));
    }
    letter_free(l, x);
    g = id < 0 ? NULL : pick(w, a);
    since = sim_now(w->c->s);
    if (g && put(w, a, g, 0, etag))
        judge_replaced(w, (uint32_t)id, since);
}

static void user(struct actor *a)
{
    struct world *w = a->arg;
    struct sim_gateway *g;

    while ((g = pick(w, a))) {
        uint64_t what = sim_below(&a->rng, 16);

        if (what >= 10)
            update(w, a, g);
        else if (what < 5)
            (void)put(w, a, g, (unsigned)sim_below(&a->rng, NAMES), NULL);
        else if (what < 7)
            resumable(w, a);
        else
            (void)read_back(w, a, g, (unsigned)sim_below(&a->rng, NAMES));
        actor_sleep(a, sim_below(&a->rng, 50) * NS_PER_MS);
    }
    w->ended++;
}

/* It runs on a client that has no gateway. */
static void editor(struct actor *a)
{
    struct world *w = a->arg;
    struct sim_gateway *g;

    while (actor_ready(a) && (g = pick(w, a))) {
        if (a->cl->ready)
            edit_during_download(a, g, &w->edits);
        actor_sleep(a, sim_below(&a->rng, 200) * NS_PER_MS);
    }
    w->ended++;
}

/* ---- the end ---- */

static unsigned hidden_files(struct actor *a)
{
    unsigned n = 0;

    if (a_lookup(a, tc_client_root(a->cl->tc), PATHFS_PRIVATE) || a_lookup(a, a->ino, "upload") || a_list(a, a->ino))
        return 0;
    for (unsigned i = 0; i < a->n_entries; i++)
        n += S_ISREG(a->entries[i].mode);
    return n;
}

static void wait_idle(struct world *w, struct actor *a)
{
    for (unsigned i = 0; i < GATEWAYS; i++) {
        while (w->gateways[i] && sim_gateway_lives(w->gateways[i]) && w->gateways[i]->g.files.fs.fibers.n > 0 && !w->c->failed)
            actor_sleep(a, 10 * NS_PER_MS);
    }
}

static void verifier(struct actor *a)
{
    struct world *w = a->arg;

    a->doing = "waiting for gateways to be idle";
    wait_idle(w, a);
    for (unsigned i = 0; i < GATEWAYS; i++)
        sim_gateway_check_idle(w->gateways[i]);
    for (unsigned i = 0; i < GATEWAYS && !w->c->failed; i++) {
        struct sim_gateway *g = sim_gateway_new(&w->c->clients[i]);

        for (unsigned name = 0; name < NAMES; name++) {
            bool answered = false;

            for (unsigned tries = 0; tries < 20 && !answered; tries++) /* he may give up, too */
                answered = read_back(w, a, g, name);
            if (!answered)
                cluster_fail(w->c, "f%u cannot be read in the end", name);
        }
        w->gateways[i] = g;
    }
    if (w->c->opt.faults == 0 && hidden_files(a) > 2 * (w->c->n_errors + w->resumed))
        cluster_fail(w->c, "%u hidden files are left, and no gateway died", hidden_files(a));
    sim_gateway_skip_time(a, UPLOAD_KEPT_NS + 3600 * NS_PER_S);
    cleanup_uploads(&w->gateways[0]->g.files);
    wait_idle(w, a);
    if (hidden_files(a) > 0)
        cluster_fail(w->c, "%u hidden files are left after a day", hidden_files(a));
    w->verified = true;
}

static struct world world; /* of this process */

static bool all_ended(struct cluster *c TC_UNUSED)
{
    return world.ended == USERS + 1;
}

static bool is_verified(struct cluster *c TC_UNUSED)
{
    return world.verified;
}

static bool run(uint64_t seed, uint64_t seconds, bool verbose)
{
    static const uint32_t faults[] = {
        0, FAULT_KILL_CLIENT, FAULT_KILL_CLIENT | FAULT_KILL_STORE | FAULT_KILL_META, FAULT_KILL_CLIENT | FAULT_PARTITION | FAULT_NET,
        FAULT_KILL_STORE | FAULT_POWER | FAULT_PAUSE,
    };
    struct cluster_options opt = {.seed = seed, .n_meta = 3, .n_store = 3, .n_client = GATEWAYS + 1, .n = 3, .w = 2, .r = 2,
                                  .pg_count = 16, .strike = 8, .hurt = 40, .change = 40, .move = 16, .cut = 40, .ttl_ms = 2000,
                                  .faults = faults[seed % ARRAY_SIZE(faults)], .wait_ms = 30000, .verbose = verbose};
    struct cluster *c = world.c = cluster_new(&opt);
    struct nemesis *n = nemesis_new(c);
    uint64_t end;

    if (cluster_start(c)) {
        end = sim_now(c->s) + seconds * NS_PER_S;
        for (unsigned i = 0; i < USERS; i++)
            actor_new(&c->clients[i % GATEWAYS], user, &world);
        actor_new(&c->clients[GATEWAYS], editor, &world);
        if (opt.faults)
            nemesis_start(n, end);
        cluster_run_until(c, end);
        c->stopping = true;
        if (!cluster_run(c, end + 120 * NS_PER_S, all_ended) && !c->failed)
            cluster_fail(c, "%u users wait for ever", USERS + 1 - world.ended);
        c->stopping = false;
        cluster_run_until(c, sim_now(c->s) + 2 * NS_PER_S);
        actor_new(&c->clients[0], verifier, &world);
        if (!cluster_run(c, sim_now(c->s) + 300 * NS_PER_S, is_verified) && !c->failed)
            cluster_fail(c, "reading back does not end");
    }
    printf("seed=%" PRIu64 " %s whole=%" PRIu64 " resumed=%" PRIu64 " left=%" PRIu64 " unanswered=%" PRIu64 " errors=%" PRIu64, seed,
           c->failed ? "FAILED" : "ok", world.whole, world.resumed, world.left, world.unanswered, c->n_errors);
    printf(" matched=%" PRIu64 " refused=%" PRIu64, world.matched, world.refused);
    printf(" edited=%" PRIu64 " aborted=%" PRIu64, world.edits.whole, world.edits.aborted);
    printf(" events=%" PRIu64 " trace=%016" PRIx64 "%s%s\n", sim_events(c->s), sim_trace(c->s), c->failed ? " why=" : "",
           c->failed ? c->why : "");
    fflush(stdout);
    if (c->failed && !verbose)
        cluster_dump_log();
    return !c->failed &&
           (opt.faults || (world.whole > 0 && world.resumed > 0 && world.matched > 0 && world.refused > 0 && world.edits.whole > 0));
}

int main(int argc, char **argv)
{
    return seed_runner_main(argc, argv, run);
}
