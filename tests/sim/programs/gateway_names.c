/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sim-gateway-names: simulates directory operations under faults. Users move, copy and delete whole directories through gateways that get
 * killed, on a cluster whose servers die and whose network fails.
 *
 *   sim-gateway-names [--seed=N] [--runs=N] [--time=SECONDS] [--verbose]
 *
 * A "treasure" is a directory with a symbolic link and three files whose content identifies it. Treasures are moved between a fixed set of
 * paths, and such a move never replaces its target. Copies of them are replaced, moved and deleted freely under other paths. The checks:
 * - In the end, each treasure has exactly one name and all of its files, whatever died in the middle of a move.
 * - A reader of a copy that nobody is changing sees either one complete treasure or nothing, in its files, its listing and its
 *   archive alike. Some users abandon the download of an archive.
 * - In the end, no gateway holds an inode reference, an open file or a buffer. A day later, the trash is empty.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "gateway/archive/archive.h"
#include "gateway/files/cleanup.h"
#include "pathfs/resolve.h"
#include "sim/actor.h"
#include "sim/nemesis.h"
#include "sim/programs/fake_http.h"
#include "sim/programs/seed_runner.h"

enum { GATEWAYS = 3, USERS = 6, TREASURES = 3, PLACES = 6, COPIES = 3, FILES = 3, PATH_SIZE = 48 };
#define UNSURE_NS (40 * NS_PER_S) /* after a request without an answer: it may still be done */

#define LINK "link"
#define LINK_TARGET "sub/c"

static const char *const files[FILES + 1] = {"a", "b", LINK_TARGET, LINK};

struct world {
    struct cluster *c;
    struct sim_gateway *gateways[GATEWAYS];
    struct {
        unsigned busy;    /* requests that may change it */
        uint64_t changes; /* begun */
        uint64_t unsure;  /* until then */
    } copies[COPIES];
    uint64_t moved, copied, deleted, looked, unanswered; /* what happened */
    unsigned ended;
    bool filled, verified;
};

/* One whose process lives and has a session. NULL: the run is over. */
static struct sim_gateway *pick(struct world *w, struct actor *a)
{
    while (!w->c->failed && !w->c->stopping) {
        unsigned i = (unsigned)sim_below(&a->rng, GATEWAYS);
        struct client *cl = &w->c->clients[i];

        if (cl->ready) {
            if (!w->gateways[i] || !sim_gateway_lives(w->gateways[i])) {
                w->gateways[i] = sim_gateway_new(cl);
                cleanup_trees(&w->gateways[i]->g.files);
            }
            return w->gateways[i];
        }
        actor_sleep(a, 20 * NS_PER_MS);
    }
    return NULL;
}

/*
 * Returns the status, or 0 if the gateway died or the body is incomplete. Errors are those of servers that are away, and those of names.
 * The body is appended to @body, unless that is NULL.
 */
static unsigned ask(struct world *w, struct actor *a, struct sim_gateway *g, const struct sim_request *r, struct bytes *body)
{
    struct exchange *x;
    const uint8_t *data;
    unsigned status;
    size_t len;

    if (!sim_gateway_lives(g)) /* since the last request */
        return 0;
    x = sim_ask(g, r);
    a->doing = r->path;
    a->since = sim_now(w->c->s);
    while (!sim_answered(x) && !w->c->failed)
        actor_sleep(a, NS_PER_MS);
    status = sim_status(x);
    w->c->n_ops++;
    w->c->n_errors += status >= 400;
    w->unanswered += status == 0;
    cluster_log(w->c, "%s %s to %s at %u: %u %s", r->method, r->path, r->headers[0] ? r->headers[1] : "", g->cl->index, status,
                status >= 400 ? sim_answer_header(x, "error") : "");
    if (status == 403 && strcmp(sim_answer_header(x, "error"), "same") == 0)
        status = 404; /* the source was moved there meanwhile */
    if (status == 507 && strcmp(r->method, "COPY") == 0) /* nothing else needs room */
        status = 503;
    if (status >= 400 && status != 503 && status != 404 && status != 409 && status != 412)
        cluster_fail(w->c, "%s %s: %u %s (%s)", r->method, r->path, status, sim_answer_header(x, "error"), sim_answer_header(x, "message"));
    if (body && !sim_content(x, &data, &len))
        status = 0;
    else if (body && len > 0)
        bytes_add(body, data, len);
    sim_exchange_free(x);
    return status;
}

/* ---- looking ---- */

/* Each of these functions returns the treasure that a response shows, or -3 if it shows a part or a mixture. */
static int64_t treasure_of_file(const char *data, size_t len)
{
    return len == 1 && (uint8_t)data[0] < TREASURES ? (uint8_t)data[0] : -3;
}

/* A listing does not identify the treasure, so this returns @is if it has the right entries. */
static int64_t treasure_of_listing(const struct bytes *body, int64_t is)
{
    static const char *const names[] = {"a", "b", "sub", LINK};
    json_t *doc = json_loadb(body->data, body->len, 0, NULL), *entries = json_object_get(doc, "entries");
    unsigned found = 0;

    for (size_t i = 0; i < json_array_size(entries); i++) {
        for (unsigned k = 0; k < ARRAY_SIZE(names); k++)
            found |= (unsigned)(strcmp(json_string_value(json_object_get(json_array_get(entries, i), "name")), names[k]) == 0) << k;
    }
    if (json_array_size(entries) != ARRAY_SIZE(names) || found != (1u << ARRAY_SIZE(names)) - 1)
        is = -3;
    json_decref(doc);
    return is;
}

static int64_t treasure_of_tar(const struct bytes *body)
{
    enum { BLOCK = 512, SIZE_AT = 124, TYPE_AT = 156, TARGET_AT = 157 };
    unsigned n_files = 0, n_links = 0, n_dirs = 0;
    int64_t is = -3;

    for (size_t at = 0, size; at + BLOCK < body->len && body->data[at]; at += BLOCK + (size + BLOCK - 1) / BLOCK * BLOCK) {
        const char *header = body->data + at;

        size = strtoul(header + SIZE_AT, NULL, 8);
        n_dirs += header[TYPE_AT] == '5';
        n_links += header[TYPE_AT] == '2' && strcmp(header + TARGET_AT, LINK_TARGET) == 0;
        if (header[TYPE_AT] != '0')
            continue;
        if (n_files++ > 0 && is != treasure_of_file(header + BLOCK, size))
            return -3;
        is = treasure_of_file(header + BLOCK, size);
    }
    return n_files == FILES && n_links == 1 && n_dirs == 2 ? is : -3;
}

/* Which treasure it is; -1: there is nothing; -2: not known, as servers did not answer; -3: a part, or a mixture. */
static int64_t look(struct world *w, struct actor *a, struct sim_gateway *g, const char *place)
{
    enum { LISTING = FILES + 1, ARCHIVE };
    int64_t is = -2;

    for (unsigned i = 0; i <= ARCHIVE; i++) {
        char path[PATH_SIZE];
        const struct sim_request r = {.method = "GET", .path = path, .headers = {i == ARCHIVE ? "?archive" : NULL, "tar"}};
        struct bytes body = {0};
        int64_t treasure = -1;
        unsigned status;

        snprintf(path, sizeof path, "%s/%s", place, i < LISTING ? files[i] : "");
        status = ask(w, a, g, &r, &body);
        if (status == 200 && i < LISTING)
            treasure = treasure_of_file(body.data, body.len);
        else if (status == 200)
            treasure = i == LISTING ? treasure_of_listing(&body, is < 0 ? -3 : is) : treasure_of_tar(&body);
        bytes_fini(&body);
        if (status != 200 && status != 404)
            return -2;
        if (treasure == -3 || (i > 0 && is != treasure))
            return -3;
        is = treasure;
    }
    return is;
}

static void copy_path(unsigned n, char out[PATH_SIZE])
{
    snprintf(out, PATH_SIZE, "/files/c%u", n);
}

static void place_path(unsigned n, char out[PATH_SIZE])
{
    snprintf(out, PATH_SIZE, "/files/p%u", n);
}

static void look_at_copy(struct world *w, struct actor *a, struct sim_gateway *g)
{
    unsigned n = (unsigned)sim_below(&a->rng, COPIES);
    uint64_t changes = w->copies[n].changes;
    bool quiet = w->copies[n].busy == 0 && w->copies[n].unsure < sim_now(w->c->s);
    char path[PATH_SIZE];
    int64_t is;

    copy_path(n, path);
    is = look(w, a, g, path);
    if (is == -3 && quiet && changes == w->copies[n].changes)
        cluster_fail(w->c, "%s is a part of a directory, or of several", path);
    w->looked += quiet && is != -2;
}

static void abandon_archive(struct world *w, struct actor *a, struct sim_gateway *g)
{
    static const struct sim_request r = {.method = "GET", .path = "/files/", .headers = {"?archive", "zip"}};
    struct exchange *x = sim_ask(g, &r);

    actor_sleep(a, sim_below(&a->rng, 2 * NS_PER_MS));
    sim_give_up(x);
    while (!sim_answered(x) && !w->c->failed)
        actor_sleep(a, NS_PER_MS);
    (void)sim_exchange_free(x);
}

/* ---- changing ---- */

static void change_begins(struct world *w, int n)
{
    if (n < 0)
        return;
    w->copies[n].busy++;
    w->copies[n].changes++;
}

static void change_ends(struct world *w, int n, unsigned status)
{
    if (n < 0)
        return;
    w->copies[n].busy--;
    w->copies[n].changes++;
    if (status == 0 || status == 503)
        w->copies[n].unsure = sim_now(w->c->s) + UNSURE_NS;
}

/* @from, @to: copies that change; -1: none does. */
static unsigned transfer(struct world *w, struct actor *a, struct sim_gateway *g, const char *method, const char *source, const char *target,
                         int from, int to)
{
    const struct sim_request r = {.method = method, .path = source, .headers = {"Destination", target, "Overwrite", to < 0 ? "F" : "T"}};
    unsigned status;

    change_begins(w, from);
    change_begins(w, to);
    status = ask(w, a, g, &r, NULL);
    change_ends(w, from, status);
    change_ends(w, to, status);
    return status;
}

static void change(struct world *w, struct actor *a, struct sim_gateway *g)
{
    unsigned p = (unsigned)sim_below(&a->rng, PLACES), p2 = (p + 1 + (unsigned)sim_below(&a->rng, PLACES - 1)) % PLACES;
    unsigned c = (unsigned)sim_below(&a->rng, COPIES), c2 = (c + 1) % COPIES;
    char place[PATH_SIZE], place2[PATH_SIZE], copy[PATH_SIZE], copy2[PATH_SIZE];
    const struct sim_request r = {.method = "DELETE", .path = copy, .headers = {"?recursive", ""}};
    unsigned status;

    place_path(p, place);
    place_path(p2, place2);
    copy_path(c, copy);
    copy_path(c2, copy2);
    switch (sim_below(&a->rng, 8)) {
    case 0:
    case 1:
    case 2:
        w->moved += transfer(w, a, g, "MOVE", place, place2, -1, -1) == 201;
        return;
    case 3:
    case 4:
        w->copied += transfer(w, a, g, "COPY", place, copy, -1, (int)c) / 100 == 2;
        return;
    case 5:
        w->copied += transfer(w, a, g, "COPY", copy, copy2, -1, (int)c2) / 100 == 2;
        return;
    case 6:
        (void)transfer(w, a, g, "MOVE", copy, copy2, (int)c, (int)c2);
        return;
    default:
        change_begins(w, (int)c);
        status = ask(w, a, g, &r, NULL);
        change_ends(w, (int)c, status);
        w->deleted += status == 204;
    }
}

static void user(struct actor *a)
{
    struct world *w = a->arg;
    struct sim_gateway *g;

    while ((g = pick(w, a))) {
        uint64_t what = sim_below(&a->rng, 15);

        if (what < 5)
            look_at_copy(w, a, g);
        else if (what == 5)
            abandon_archive(w, a, g);
        else
            change(w, a, g);
        actor_sleep(a, sim_below(&a->rng, 50) * NS_PER_MS);
    }
    w->ended++;
}

/* ---- the beginning and the end ---- */

static void one_byte(void *arg, uint64_t off TC_UNUSED, uint8_t *buf, size_t n)
{
    memset(buf, *(const int *)arg, n);
}

static void wait_idle(struct world *w, struct actor *a)
{
    for (unsigned i = 0; i < GATEWAYS; i++) {
        while (w->gateways[i] && sim_gateway_lives(w->gateways[i]) && w->gateways[i]->g.files.fs.fibers.n > 0 && !w->c->failed)
            actor_sleep(a, 10 * NS_PER_MS);
    }
}

/* The HTTP API cannot create symbolic links. */
static int add_links(struct fiber *f, void *arg)
{
    struct world *w = arg;
    int r = 0;

    for (int t = 0; t < TREASURES && r == 0; t++) {
        struct node dir;

        r = pathfs_lookup(f, 0, tc_client_root(pathfs_of(f)->client), fiber_own(f, tc_asprintf("p%d", t)), &dir);
        r = r < 0 ? r : pathfs_make(f, dir.ino, LINK, S_IFLNK | 0777, LINK_TARGET, (struct tc_cred){0}, NULL);
    }
    if (r < 0)
        cluster_fail(w->c, "a symbolic link could not be created: %s", tc_error_name(r));
    return r;
}

static void filler(struct actor *a)
{
    struct world *w = a->arg;
    struct sim_gateway *g = pick(w, a);

    for (int t = 0; t < TREASURES && g; t++) {
        for (unsigned i = 0; i < FILES; i++) {
            char path[PATH_SIZE];
            const struct sim_request r = {.method = "PUT", .path = path, .body = one_byte, .arg = &t, .body_len = 1, .leaves_at = UINT64_MAX};

            snprintf(path, sizeof path, "/files/p%d/%s", t, files[i]);
            if (ask(w, a, g, &r, NULL) != 201)
                cluster_fail(w->c, "%s could not be made", path);
        }
    }
    if (g) {
        pathfs_start(&g->g.files.fs, add_links, w);
        cleanup_trees(&g->g.files); /* makes it */
    }
    wait_idle(w, a);
    w->filled = true;
}

static int64_t look_for_sure(struct world *w, struct actor *a, struct sim_gateway *g, const char *place)
{
    int64_t is = -2;

    for (unsigned i = 0; i < 20 && is == -2 && !w->c->failed; i++)
        is = look(w, a, g, place);
    if (is <= -2)
        cluster_fail(w->c, "%s: %s", place, is == -2 ? "cannot be read in the end" : "is not whole in the end");
    return is;
}

static unsigned in_trash(struct actor *a)
{
    if (a_lookup(a, tc_client_root(a->cl->tc), PATHFS_PRIVATE) || a_lookup(a, a->ino, "trash") || a_list(a, a->ino))
        return 0;
    return a->n_entries;
}

static void verifier(struct actor *a)
{
    struct world *w = a->arg;
    struct sim_gateway *g;
    unsigned names[TREASURES] = {0};
    char path[PATH_SIZE];

    a->doing = "waiting for gateways to be idle";
    wait_idle(w, a);
    for (unsigned i = 0; i < GATEWAYS; i++)
        sim_gateway_check_idle(w->gateways[i]);
    g = w->gateways[0] = sim_gateway_new(&w->c->clients[0]);
    for (unsigned i = 0; i < PLACES && !w->c->failed; i++) {
        int64_t is;

        place_path(i, path);
        is = look_for_sure(w, a, g, path);
        if (is >= 0)
            names[is]++;
    }
    for (unsigned i = 0; i < TREASURES && !w->c->failed; i++) {
        if (names[i] != 1)
            cluster_fail(w->c, "treasure %u has %u names", i, names[i]);
    }
    for (unsigned i = 0; i < COPIES && !w->c->failed; i++) {
        copy_path(i, path);
        (void)look_for_sure(w, a, g, path);
    }
    sim_gateway_skip_time(a, NS_PER_S * 25 * 3600);
    cleanup_trees(&g->g.files);
    wait_idle(w, a);
    if (in_trash(a) > 0)
        cluster_fail(w->c, "%u things are left in the trash after a day", in_trash(a));
    w->verified = true;
}

static struct world world; /* of this process */

static bool is_filled(struct cluster *c TC_UNUSED)
{
    return world.filled;
}

static bool all_ended(struct cluster *c TC_UNUSED)
{
    return world.ended == USERS;
}

static bool is_verified(struct cluster *c TC_UNUSED)
{
    return world.verified;
}

static bool run(uint64_t seed, uint64_t seconds, bool verbose)
{
    static const uint32_t faults[] = {
        0, FAULT_KILL_CLIENT, FAULT_KILL_CLIENT | FAULT_KILL_STORE | FAULT_KILL_META, FAULT_KILL_CLIENT | FAULT_PARTITION | FAULT_NET,
        FAULT_KILL_META | FAULT_POWER | FAULT_PAUSE, FAULT_FULL | FAULT_KILL_CLIENT,
    };
    struct cluster_options opt = {.seed = seed, .n_meta = 3, .n_store = 3, .n_client = GATEWAYS, .n = 3, .w = 2, .r = 2, .pg_count = 16,
                                  .strike = 8, .hurt = 40, .change = 40, .move = 16, .cut = 40, .ttl_ms = 2000,
                                  .faults = faults[seed % ARRAY_SIZE(faults)], .wait_ms = 30000, .verbose = verbose};
    struct cluster *c = world.c = cluster_new(&opt);
    struct nemesis *n = nemesis_new(c);
    uint64_t end;

    if (cluster_start(c)) {
        actor_new(&c->clients[0], filler, &world);
        if (!cluster_run(c, sim_now(c->s) + 60 * NS_PER_S, is_filled) && !c->failed)
            cluster_fail(c, "the beginning does not end");
        end = sim_now(c->s) + seconds * NS_PER_S;
        for (unsigned i = 0; i < USERS; i++)
            actor_new(&c->clients[i % GATEWAYS], user, &world);
        if (opt.faults)
            nemesis_start(n, end);
        cluster_run_until(c, end);
        c->stopping = true;
        if (!cluster_run(c, end + 120 * NS_PER_S, all_ended) && !c->failed)
            cluster_fail(c, "%u users wait for ever", USERS - world.ended);
        c->stopping = false;
        cluster_run_until(c, sim_now(c->s) + 2 * NS_PER_S);
        actor_new(&c->clients[0], verifier, &world);
        if (!cluster_run(c, sim_now(c->s) + 300 * NS_PER_S, is_verified) && !c->failed)
            cluster_fail(c, "looking at all of it does not end");
    }
    printf("seed=%" PRIu64 " %s moved=%" PRIu64 " copied=%" PRIu64 " deleted=%" PRIu64 " looked=%" PRIu64 " unanswered=%" PRIu64
           " errors=%" PRIu64 " events=%" PRIu64 " trace=%016" PRIx64 "%s%s\n",
           seed, c->failed ? "FAILED" : "ok", world.moved, world.copied, world.deleted, world.looked, world.unanswered, c->n_errors,
           sim_events(c->s), sim_trace(c->s), c->failed ? " why=" : "", c->failed ? c->why : "");
    fflush(stdout);
    if (c->failed && !verbose)
        cluster_dump_log();
    return !c->failed && (opt.faults || (world.moved > 0 && world.copied > 0 && world.deleted > 0)); /* servers may be away all the time */
}

int main(int argc, char **argv)
{
    return seed_runner_main(argc, argv, run);
}
