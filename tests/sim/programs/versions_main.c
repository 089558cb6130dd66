/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sim-versions: two gateways and a mount work in one versioned directory under faults (PROTOCOL 20).
 *
 *   sim-versions [--seed=N] [--runs=N] [--time=SECONDS] [--verbose]
 *
 * The gateways upload, delete keys and delete versions with the calls that S3 uses, and also upload, move and delete as if they did not know
 * of the bucket. The mount overwrites, truncates, renames and deletes the same files. The checks:
 * - The invariants of the table hold after every log entry.
 * - An acknowledged version can be found by its ID and has its content, during the run and at the end, unless a request has named it.
 * - A version whose deletion was acknowledged is gone, and one that was uploaded with a legal hold stays.
 */
#include <stdio.h>
#include <string.h>

#include "meta/fsm/standing_check.h"
#include "meta/quota/quota.h"
#include "meta/versions/versions.h"
#include "pathfs/publish.h"
#include "pathfs/reader.h"
#include "pathfs/remove.h"
#include "pathfs/retention.h"
#include "pathfs/versions.h"
#include "pathfs/writer.h"
#include "sim/nemesis.h"
#include "sim/programs/seed_runner.h"
#include "sim/sim_rng.h"

enum { CLIENTS = 3, MOUNT = 2, WORKERS = 2, KEYS = 4, UPLOADS_MAX = 4096, SIZE_MAX_BYTES = 3 * BLOCK_SIZE };

static const char *const keys[KEYS] = {"a", "b", "d/a", "d/b"};

struct upload {
    unsigned key;
    unsigned content; /* its own number, unless it is a restored version */
    uint64_t id; /* 0 until it is acknowledged */
    bool held;
    enum { KEPT, IN_DOUBT, DELETED } fate;
};

/* One life of a client. */
struct process {
    struct pathfs fs;
    uint64_t kills;
};

static struct {
    struct cluster *c;
    struct sim_rng rng;
    struct process *processes[CLIENTS];
    struct upload uploads[UPLOADS_MAX];
    unsigned n_uploads, acknowledged, dropped, read, changed;
    uint64_t bucket, checked;
    bool done;
} w;

/* ---- The invariants ---- */

typeof(fsm_apply) real_apply __asm__("__real_fsm_apply");
typeof(fsm_apply) checked_apply __asm__("__wrap_fsm_apply");

int checked_apply(struct fsm *f, uint64_t index, uint64_t term, struct slice entry, struct fsm_result *ret)
{
    const int r = real_apply(f, index, term, entry, ret);
    const char *fault = r == 0 && index > w.checked ? fsm_versions_mismatch(f) : NULL;
    const struct standing_fault standing = r == 0 && index > w.checked ? fsm_standing_mismatch(f) : (struct standing_fault){0};

    if (fault && fsm_store_error(f) == 0)
        cluster_fail(w.c, "after entry %" PRIu64 ", %s", index, fault);
    if (standing.what && fsm_store_error(f) == 0)
        cluster_fail(w.c, "after entry %" PRIu64 ", inode %" PRIu64 " %s", index, standing.ino, standing.what);
    w.checked = MAX(w.checked, index);
    return r;
}

/* ---- Files ---- */

static unsigned draw(unsigned n)
{
    return (unsigned)sim_below(&w.rng, n);
}

static size_t content(uint64_t number, uint8_t out[SIZE_MAX_BYTES])
{
    const size_t size = 1 + (sim_mix(number) % SIZE_MAX_BYTES);

    for (size_t i = 0; i < size; i++)
        out[i] = (uint8_t)((number >> 8 * (i % 2)) + (i / 251));
    return size;
}

static int fill(struct fiber *f, struct tc_file *file, uint64_t number)
{
    struct pathfs_writer *writer = pathfs_writer_open(f, file, (struct pathfs_writer_options){.expected = SIZE_MAX_BYTES});
    uint8_t data[SIZE_MAX_BYTES];

    pathfs_writer_add(writer, data, content(number, data));
    return pathfs_writer_sync(writer);
}

/* Returns the name of the key, whose directory is created if it has been pruned. After a failure, that directory is 0. */
static struct pathfs_name place(struct fiber *f, unsigned key, struct node *out)
{
    const bool nested = keys[key][1] == '/';

    if (pathfs_refer(f, w.bucket, out) == 0 && nested && pathfs_lookup(f, 0, w.bucket, "d", out) == -TC_E_NOENT)
        (void)pathfs_make(f, w.bucket, "d", S_IFDIR | 0755, NULL, (struct tc_cred){0}, out);
    return (struct pathfs_name){.dir = out->ino, .name = keys[key] + (nested ? 2 : 0)};
}

/* ---- Gateways ---- */

static int any_target(void *arg TC_UNUSED, const struct node *target TC_UNUSED, struct expected *ret_expect TC_UNUSED)
{
    return 0;
}

enum way { BEFORE_VERSIONING, AS_VERSION, AS_FILE };

static int upload(struct fiber *f, unsigned key, enum way way)
{
    const bool versioned = way == AS_VERSION;
    const struct versioning_req version = {.bucket = w.bucket, .key = wire_str_of(keys[key]),
                                           .lock = versioned && draw(5) == 0 ? RETAIN_LEGAL_HOLD : 0};
    const unsigned number = w.n_uploads++;
    struct node dir;
    struct pathfs_publication p = {.dir = &dir, .name = place(f, key, &dir).name, .check = any_target};
    struct pathfs_temp *temp = NULL;
    int r = dir.ino ? pathfs_temp_create(f, 0, &temp) : -TC_E_NOENT;

    ASSERT(number < UPLOADS_MAX);
    p.version = versioned ? &version : NULL;
    r = r != 0 ? r : fill(f, temp->file, number);
    r = r != 0 ? r : pathfs_publish(f, temp, &p);
    cluster_log(w.c, "upload %u to %s: %s, version %" PRIx64, number, keys[key], tc_error_name(r), p.version_id);
    if (r == 0 && way != BEFORE_VERSIONING && !p.version_id)
        cluster_fail(w.c, "upload %u has got no version", number);
    if (r == 0)
        w.uploads[number] = (struct upload){.key = key, .content = number, .id = way == BEFORE_VERSIONING ? VERSION_NULL : p.version_id,
                                            .held = version.lock != 0};
    w.acknowledged += r == 0;
    return r;
}

/* Without an @id, it adds a marker. */
static int erase(struct fiber *f, unsigned key, uint64_t id)
{
    const struct pathfs_name at = place(f, key, &(struct node){0});
    const struct versioning_req req = {.op = id ? VERSIONING_DROP : VERSIONING_DELETE, .bucket = w.bucket, .key = wire_str_of(keys[key]),
                                       .dir = at.dir, .name = wire_str_of(at.name), .id = id};
    const int r = pathfs_versioning(f, req, (struct pathfs_user){0}, &(struct versioning_res){0});

    cluster_log(w.c, "delete version %" PRIx64 " of %s: %s", id, keys[key], tc_error_name(r));
    return r;
}

static void drop(struct fiber *f, struct upload *u)
{
    if (!u->id || u->fate != KEPT)
        return;
    u->fate = u->held ? KEPT : IN_DOUBT;
    if (erase(f, u->key, u->id) == 0 && !u->held) {
        u->fate = DELETED;
        w.dropped++;
    }
}

static void restore(struct fiber *f, struct upload old)
{
    const struct pathfs_name at = place(f, old.key, &(struct node){0});
    const struct versioning_req req = {.op = VERSIONING_RESTORE, .bucket = w.bucket, .key = wire_str_of(keys[old.key]), .dir = at.dir,
                                       .name = wire_str_of(at.name), .id = old.id};
    struct versioning_res res = {0};
    const int r = pathfs_versioning(f, req, (struct pathfs_user){0}, &res);

    cluster_log(w.c, "restore version %" PRIx64 " of %s: %s, version %" PRIx64, old.id, keys[old.key], tc_error_name(r), res.id);
    ASSERT(w.n_uploads < UPLOADS_MAX);
    if (r == 0 && res.id != old.id)
        w.uploads[w.n_uploads++] = (struct upload){.key = old.key, .content = old.content, .id = res.id};
}

/* A file from before versioning has no row until it changes, so the path is examined first. NODATA: there is no such version. */
static int locate(struct fiber *f, const struct upload *u, uint64_t since, struct node *out)
{
    const struct pathfs_name at = place(f, u->key, out);
    struct version_item row = {0};
    int r = at.dir ? pathfs_probe(f, 0, at.dir, at.name, out) : -TC_E_CHANGED;

    if (r != 0 || (out->ino && version_id_of(VERSION_IDENTITY(out), since) == u->id))
        return r;
    r = pathfs_version_find(f, w.bucket, keys[u->key], u->id, &row);
    return r != 0 ? r : pathfs_refer(f, row.attr.ino, out);
}

/* Returns an error if a fault or a concurrent change has prevented the check. */
static int verify(struct fiber *f, unsigned number)
{
    const struct upload *u = &w.uploads[number], before = *u;
    struct pathfs_reader *reader = NULL;
    uint8_t expected[SIZE_MAX_BYTES];
    const size_t size = content(u->content, expected);
    struct node bucket, file;
    const char *data;
    ssize_t n;
    int r;

    if (!u->id)
        return 0;
    r = pathfs_refer(f, w.bucket, &bucket);
    r = r != 0 ? r : locate(f, u, bucket.versioned_since, &file);
    if (r == 0 ? before.fate == DELETED : r == -TC_E_NODATA && u->fate == KEPT)
        cluster_fail(w.c, "upload %u %s", number, r == 0 ? "exists after its deletion" : "is lost");
    if (r == -TC_E_NODATA)
        return 0;
    r = r != 0 ? r : pathfs_reader_open(f, file.ino, &reader);
    r = r != 0 ? r : pathfs_reader_pin(reader);
    if (r != 0 || version_id_of(VERSION_IDENTITY(&reader->node), bucket.versioned_since) != u->id)
        return r != 0 ? r : -TC_E_CHANGED;
    n = pathfs_reader_next(reader, &data);
    if (n >= 0 && ((size_t)n != size || memcmp(data, expected, size) != 0))
        cluster_fail(w.c, "upload %u has changed, in inode %" PRIu64, number, file.ino);
    w.read += n >= 0;
    return n < 0 ? (int)n : 0;
}

static void change_as_file(struct fiber *f, unsigned key)
{
    struct pathfs_move m = {.from = place(f, key, &(struct node){0}), .to = place(f, draw(KEYS), &(struct node){0}), .user.name = "user"};
    int r = m.from.dir && m.to.dir ? pathfs_probe(f, 0, m.to.dir, m.to.name, &m.target) : -TC_E_NOENT;

    if (r == 0)
        r = draw(2) ? pathfs_move(f, &m) : pathfs_unlink(f, m.from, false, m.user);
    cluster_log(w.c, "move or delete %s: %s", keys[key], tc_error_name(MIN(r, 0)));
}

static void gateway_step(struct fiber *f)
{
    const unsigned key = draw(KEYS), what = draw(12), number = w.n_uploads - 1 - draw(draw(2) ? w.n_uploads : MIN(w.n_uploads, 4U));
    struct version_item newest;

    if (what < 3)
        (void)upload(f, key, what ? AS_VERSION : AS_FILE);
    else if (what < 4)
        (void)erase(f, key, 0);
    else if (what < 5)
        drop(f, &w.uploads[number]);
    else if (what < 8)
        (void)verify(f, number);
    else if (what < 9)
        restore(f, w.uploads[number]);
    else if (what < 10)
        change_as_file(f, key);
    else if (pathfs_version_find(f, w.bucket, keys[key], 0, &newest) == 0 && !newest.has_attr)
        (void)erase(f, key, newest.id);
}

/* ---- The mount ---- */

static int overwrite(struct fiber *f, struct pathfs_name at)
{
    struct tc_file *file = NULL;
    struct node node;
    int r = pathfs_probe(f, 0, at.dir, at.name, &node);

    if (r == 0 && node.ino)
        r = pathfs_open(f, node.ino, TC_OPEN_WRITE | (draw(3) ? 0 : TC_OPEN_TRUNC), &file, NULL);
    else if (r == 0)
        r = pathfs_create(f, at.dir, at.name, 0644, (struct tc_cred){0}, &file, NULL);
    (void)fiber_sleep_ms(f, draw(200)); /* It may lose its name meanwhile. */
    return r != 0 ? r : fill(f, file, UPLOADS_MAX + draw(100));
}

static void mount_step(struct fiber *f)
{
    const struct pathfs_name at = place(f, draw(KEYS), &(struct node){0}), to = place(f, draw(KEYS), &(struct node){0});
    const struct pathfs_user root = {0};
    const unsigned what = draw(8);
    int r;

    if (!at.dir || !to.dir)
        return;
    if (what < 4)
        r = overwrite(f, at);
    else if (what < 6)
        r = pathfs_rename(f, at, to, 0, root);
    else
        r = pathfs_unlink(f, at, false, root);
    cluster_log(w.c, "mount, action %u on %s in %" PRIu64 ": %s", what, at.name, at.dir, tc_error_name(r));
    w.changed += r == 0;
    if (what == 7)
        (void)pathfs_unlink(f, (struct pathfs_name){.dir = w.bucket, .name = "d"}, true, root);
}

/* ---- The run ---- */

static int work(struct fiber *f, void *arg)
{
    const struct client *cl = arg;

    while (fiber_sleep_ms(f, draw(200)) == 0 && !w.c->stopping) {
        const size_t mark = fiber_mark(f);

        (cl->index == MOUNT ? mount_step : gateway_step)(f);
        fiber_release(f, mark);
    }
    return 0;
}

static int prepare(struct fiber *f, void *arg TC_UNUSED)
{
    struct versioning_req enable = {.op = VERSIONING_SET, .state = VERSIONING_ENABLED};
    struct node bucket;
    int r = pathfs_make(f, INO_ROOT, "bucket", S_IFDIR | 0755, NULL, (struct tc_cred){0}, &bucket);

    enable.bucket = w.bucket = bucket.ino;
    for (unsigned key = 0; key < KEYS && r == 0; key++)
        r = upload(f, key, BEFORE_VERSIONING);
    r = r != 0 ? r : pathfs_versioning(f, enable, (struct pathfs_user){0}, &(struct versioning_res){0});
    r = r != 0 ? r : pathfs_retention(f, (struct retention_req){.op = RETENTION_BUCKET, .ino = w.bucket});
    if (r != 0)
        cluster_fail(w.c, "the bucket cannot be prepared: %s", tc_error_name(r));
    w.done = true;
    return 0;
}

static int verify_all(struct fiber *f, void *arg TC_UNUSED)
{
    for (unsigned number = 0, failures = 0; number < w.n_uploads && !w.c->failed;) {
        const size_t mark = fiber_mark(f);
        const int r = verify(f, number);

        fiber_release(f, mark);
        number += r == 0;
        if (r != 0 && ++failures > KEYS) /* Reading an unclean file detaches it once. */
            cluster_fail(w.c, "upload %u cannot be read in the end: %s", number, tc_error_name(r));
    }
    w.done = true;
    return 0;
}

/* The memory of a process that was killed is abandoned. */
static struct pathfs *process_of(const struct client *cl)
{
    struct process **p = &w.processes[cl->index];

    if (!*p || (*p)->kills != cl->kills) {
        *p = tc_malloc(sizeof(**p));
        **p = (struct process){.fs = {.env = sim_node_env(cl->node), .client = cl->tc}, .kills = cl->kills};
    }
    return &(*p)->fs;
}

/* Starts the workers of each client that has come up. Returns true once the run is over and all clients are idle. */
static bool supervise(struct cluster *c)
{
    bool idle = c->stopping;

    for (struct client *cl = c->clients; cl < c->clients + CLIENTS; cl++) {
        while (cl->ready && !c->stopping && process_of(cl)->fibers.n < WORKERS)
            ASSERT(pathfs_start(process_of(cl), work, cl) == 0);
        idle = idle && cl->ready && process_of(cl)->fibers.n == 0;
    }
    return idle;
}

static bool is_done(struct cluster *c TC_UNUSED)
{
    return w.done;
}

static void run_alone(fiber_fn *fn, const char *what)
{
    w.done = false;
    if (!w.c->failed &&
        (pathfs_start(process_of(&w.c->clients[0]), fn, NULL) < 0 || !cluster_run(w.c, sim_now(w.c->s) + (300 * NS_PER_S), is_done)))
        cluster_fail(w.c, "%s does not end", what);
}

static bool run(uint64_t seed, uint64_t seconds, bool verbose)
{
    static const uint32_t faults[] = {
        0, FAULT_KILL_CLIENT, FAULT_KILL_CLIENT | FAULT_KILL_STORE | FAULT_KILL_META, FAULT_KILL_CLIENT | FAULT_PARTITION | FAULT_NET,
        FAULT_KILL_META | FAULT_POWER | FAULT_PAUSE, FAULT_FULL | FAULT_KILL_CLIENT, FAULT_ALL,
    };
    const struct cluster_options opt = {
        .seed = seed, .n_meta = 3, .n_store = 3, .n_client = CLIENTS, .n = 3, .w = 2, .r = 2, .pg_count = 16, .strike = 12, .ttl_ms = 2000,
        .faults = faults[seed % ARRAY_SIZE(faults)], .behind = seed % 3 != 0, .trash = (unsigned)(seed % 2), .verbose = verbose};
    struct cluster *c = w.c = cluster_new(&opt);
    struct nemesis *n = nemesis_new(c);

    w.rng = sim_stream(seed, 0, 0);
    if (cluster_start(c)) {
        uint64_t end;

        run_alone(prepare, "the preparation");
        end = sim_now(c->s) + (seconds * NS_PER_S);
        if (opt.faults)
            nemesis_start(n, end);
        (void)cluster_run(c, end, supervise);
        c->stopping = true;
        if (!cluster_run(c, end + (120 * NS_PER_S), supervise))
            cluster_fail(c, "an operation does not end");
        cluster_run_until(c, sim_now(c->s) + (8 * NS_PER_S)); /* Whatever was deleted is reclaimed. */
        run_alone(verify_all, "the verification");
        if (!c->failed && fsm_usage_mismatch(meta_server_fsm(cluster_leader(c)->server)))
            cluster_fail(c, "the usage of a directory is wrong");
    }
    if (!opt.faults && !(w.dropped && w.changed && w.acknowledged > KEYS))
        cluster_fail(c, "too little was done to show anything");
    printf("seed=%" PRIu64 " %s uploads=%u dropped=%u read=%u changed=%u entries=%" PRIu64 " trace=%016" PRIx64 " %s\n", seed,
           c->failed ? "FAILED" : "ok", w.acknowledged, w.dropped, w.read, w.changed, w.checked, sim_trace(c->s), c->why);
    (void)fflush(stdout);
    if (c->failed && !verbose)
        cluster_dump_log();
    return !c->failed;
}

int main(int argc, char **argv)
{
    return seed_runner_main(argc, argv, run);
}
