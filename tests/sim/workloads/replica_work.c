/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements replica_work.h. The oracle learns from the census when to look at a chunk, and whether a fault has hit it. It then compares
 * the bytes with its own, and goes by what was acknowledged to the actor, so it does not depend on what the metadata says is live.
 */
#include "sim/workloads/replica_work.h"

#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>

#include "sim/checks/oracle.h"
#include "sim/checks/protection.h"
#include "sim/classes.h"
#include "sim/workload.h"

enum { FILES = 6, IDLE_FILES = 3, SMALL_BLOCKS = 4, LARGE_BLOCKS = 24, RESCRUB_S = 20, REPLICATED_S = 180 };
enum change { TRUNCATE, PUNCH, WRITE, CHANGES = 6 }; /* All others are writes too. */

/* Each run is a process of its own. */
static struct {
    struct oracle *o;
    void (*after_event)(struct cluster *c, struct sim_node *ran); /* of the other oracles */
    uint64_t stripes_released;
    struct kept_file {
        struct oracle_file *f;
        uint32_t first, blocks; /* the range that it uses */
        uint64_t changed_at;    /* when its last change ended; 0 if there has been none, and UINT64_MAX during one */
        bool retired;           /* A change has had no clear outcome and may still take effect, so no other may follow it. */
    } files[FILES];
} work;

/* ---- the oracle ---- */

static void after_event(struct cluster *c, struct sim_node *ran)
{
    bool on_member = !ran;

    work.after_event(c, ran);
    for (unsigned i = 0; i < c->n_members; i++)
        on_member = on_member || ran == c->members[i].node;
    oracle_guest_follow(work.o, on_member ? stripe_oracle_state(c->stripes) : NULL);
    /* The deletion of a stripe may void stubs on any node. */
    for (unsigned i = 0; i < FILES * ORACLE_CHUNKS && work.stripes_released != c->stripes->n_released; i++)
        census_revisit(c->protection->census, work.files[i / ORACLE_CHUNKS].f->chunks[i % ORACLE_CHUNKS].id);
    work.stripes_released = c->stripes->n_released;
}

void replica_work_forget_since(uint64_t at)
{
    for (struct kept_file *k = work.files; work.o && k < work.files + FILES; k++) {
        if (k->changed_at < at)
            continue;
        oracle_image_hold(work.o, &k->f->image, false);
        for (uint32_t b = 0; b < ORACLE_BLOCKS; b++)
            k->f->image.versions[b] = VERSION_UNSURE;
        k->retired = k->retired || k->changed_at == UINT64_MAX;
    }
}

void replica_work_stop(struct cluster *c)
{
    if (!work.o || c->failed)
        return;
    c->after_event = work.after_event;
    c->protection->census->on_scan = NULL;
    oracle_free_guest(TAKE(work.o));
}

/* ---- the actor ---- */

static int write_versions(struct actor *a, struct kept_file *k, struct tc_file *f, uint32_t first, uint32_t count, uint16_t *out)
{
    static uint8_t data[LARGE_BLOCKS * BLOCK_SIZE];

    for (uint32_t i = 0; i < count; i++) {
        const struct oracle_version *v = oracle_version_new(work.o, k->f, first + i);

        out[i] = v->id;
        memcpy(data + (size_t)i * BLOCK_SIZE, v->data, BLOCK_SIZE);
    }
    return a_write(a, f, data, (size_t)count * BLOCK_SIZE, (uint64_t)first * BLOCK_SIZE, false);
}

static int change(struct actor *a, struct kept_file *k, enum change how, uint32_t first, uint32_t count)
{
    const uint64_t begun = sim_now(a->c->s);
    uint16_t versions[LARGE_BLOCKS];
    struct handle h;
    int r = handle_open(a, &h, k->f->ino, TC_OPEN_WRITE);

    if (r < 0 || h.kills != a->cl->kills)
        return r;
    k->changed_at = UINT64_MAX;
    oracle_change_begin(work.o, k->f, first, count);
    if (how == TRUNCATE)
        r = a_truncate(a, k->f->ino, (uint64_t)first * BLOCK_SIZE);
    else if (how == PUNCH)
        r = a_punch(a, h.f, (uint64_t)first * BLOCK_SIZE, (uint64_t)count * BLOCK_SIZE);
    else
        r = write_versions(a, k, h.f, first, count, versions);
    if (r == 0 && h.kills == a->cl->kills)
        r = a_fsync(a, h.f);
    /* Another actor's fsync may have reported the loss of a truncation. */
    k->retired = k->retired || r != 0 || h.kills != a->cl->kills || (how == TRUNCATE && inode_may_have_lost(a->cl, k->f->ino, begun));
    k->changed_at = sim_now(a->c->s);
    oracle_change_end(work.o, k->f, first, count, how >= WRITE ? versions : NULL, k->retired ? -TC_E_IO : 0);
    cluster_log(a->c, "user: %s has %s change of %u blocks from %u", k->f->name, k->retired ? "an unsure" : "a synced", count, first);
    handle_close(a, &h);
    return r;
}

/* No file is truncated to zero, because that would leave a previous version in the trash, which the oracle does not model. */
static int change_somehow(struct actor *a, struct kept_file *k)
{
    const enum change how = (enum change)sim_below(&a->rng, CHANGES);
    const uint32_t start = (uint32_t)sim_below(&a->rng, k->blocks), first = k->first + start;

    if (how == TRUNCATE)
        return change(a, k, how, first + 1, ORACLE_BLOCKS - first - 1);
    return change(a, k, how, first, 1 + (uint32_t)sim_below(&a->rng, k->blocks - start));
}

static bool has_data(const struct kept_file *k)
{
    for (uint32_t b = k->first; b < k->first + k->blocks; b++) {
        if (k->f->image.versions[b] != VERSION_HOLE && k->f->image.versions[b] != VERSION_UNSURE)
            return true;
    }
    return false;
}

/* Some files are written only once, so that they are sealed and outlast restores. */
static void keeper(struct actor *a)
{
    for (unsigned turn = 0; !a->c->stopping && actor_ready(a); turn++) {
        struct kept_file *k = &work.files[turn % FILES];
        int r = 0;

        if (work.o->n_versions + LARGE_BLOCKS >= ORACLE_VERSIONS)
            return;
        if (!k->retired && !has_data(k))
            r = change(a, k, WRITE, k->first, k->blocks);
        else if (!k->retired && k >= work.files + IDLE_FILES)
            r = change_somehow(a, k);
        if (!a->c->opt.restores) /* Nothing follows the outages in those runs. */
            (void)outcome_unknown(a, r, "changing a file of the replica oracle");
        if (turn >= FILES)
            actor_sleep(a, sim_below(&a->rng, 500) * NS_PER_MS);
    }
}

/* Small and large files alternate, and the second one crosses the end of a chunk. */
static void create_files(struct actor *a)
{
    for (uint32_t i = 0; i < FILES && actor_ready(a); i++) {
        const char name[] = {'k', 'e', 'p', 't', (char)('0' + i), 0};

        if (a_make(a, INO_ROOT, name, S_IFREG | 0644, true) != 0)
            cluster_fail(a->c, "set-up: %s cannot be created", name);
        work.files[i] = (struct kept_file){.f = oracle_file_new(work.o, a->ino, name), .blocks = i % 2 ? LARGE_BLOCKS : SMALL_BLOCKS,
                                           .first = i == 1 ? BLOCKS_PER_CHUNK - SMALL_BLOCKS : 0};
    }
    if (!a->c->failed && a_sync(a) != 0)
        cluster_fail(a->c, "set-up: the files of the replica oracle cannot be synced");
}

static void run_actor(struct client *cl, actor_fn *fn, const char *phase)
{
    (void)actor_new(cl, fn, NULL);
    if (!cluster_run(cl->c, sim_now(cl->c->s) + cl->c->opt.settle_ns, workload_ended))
        workload_say_who_waits(cl->c, phase);
}

bool replica_work_setup(struct cluster *c)
{
    if (!c->opt.swarm || c->opt.n_store > ORACLE_NODES)
        return true;
    work.o = oracle_new_guest(c, &(struct oracle_options){.dir = INO_ROOT, .factor_for = protection_factor});
    run_actor(&c->clients[0], create_files, "set-up");
    if (c->failed)
        return false;
    c->protection->census->on_scan = oracle_guest_scan;
    c->protection->census->on_scan_arg = work.o;
    work.after_event = c->after_event;
    c->after_event = after_event;
    return true;
}

void replica_work_start(struct cluster *c)
{
    if (work.o)
        (void)actor_new(&c->clients[c->opt.seed % c->opt.n_client], keeper, NULL);
}

/* ---- the final check ---- */

static int fetch(struct actor *a, const struct kept_file *k)
{
    const size_t len = (size_t)k->blocks * BLOCK_SIZE;
    struct handle h;
    int r = handle_open(a, &h, k->f->ino, TC_OPEN_READ);

    if (r < 0 || h.kills != a->cl->kills)
        return r < 0 ? r : ACTOR_KILLED;
    r = a_read(a, h.f, (uint64_t)k->first * BLOCK_SIZE, len);
    if (r == 0)
        memset(a->data + a->len, 0, len - a->len);
    handle_close(a, &h);
    return r;
}

static void compare(struct actor *a, const struct kept_file *k)
{
    static const uint8_t zeros[BLOCK_SIZE];

    for (uint32_t i = 0; i < k->blocks; i++) {
        const uint16_t id = k->f->image.versions[k->first + i];

        if (id != VERSION_UNSURE && memcmp(a->data + (size_t)i * BLOCK_SIZE, id ? work.o->versions[id]->data : zeros, BLOCK_SIZE) != 0)
            oracle_fail(work.o, VERDICT_WRONG_DATA, "block %u of %s should be %s", k->first + i, k->f->name,
                        id ? oracle_describe(work.o, work.o->versions[id]) : "a hole");
    }
}

/* Whether to repeat a read that has returned @status. outcome_unknown() accepts each report of an earlier loss only once. */
static bool may_repeat(struct actor *a, int status)
{
    return !a->c->failed && (status == ACTOR_KILLED || (!a->c->opt.restores && outcome_unknown(a, status, "the final read")));
}

static void read_back(struct actor *a)
{
    for (const struct kept_file *k = work.files; k < work.files + FILES; k++) {
        int r;

        if (!has_data(k))
            continue;
        do {
            while (!a->cl->ready && !a->c->failed) /* A client that has ended last comes back by itself. */
                actor_sleep(a, 10 * NS_PER_MS);
            r = a->c->failed ? ACTOR_KILLED : fetch(a, k);
        } while (may_repeat(a, r));
        if (r != 0)
            oracle_fail(work.o, VERDICT_UNREADABLE, "%s (ino=%" PRIu64 "): %s", k->f->name, k->f->ino, tc_error_name(r));
        else
            compare(a, k);
    }
}

/* A node may find a corrupt block only in a scrub, so the operator asks for those. It must find a missed one by itself (PROTOCOL 6.6). */
void replica_work_verify(struct cluster *c)
{
    const uint64_t until = sim_now(c->s) + REPLICATED_S * NS_PER_S;
    const struct oracle_version *v;

    if (!work.o)
        return;
    for (unsigned s = 0; !c->failed && (v = oracle_underreplicated(work.o)); s++) {
        if (s % RESCRUB_S == 0)
            cluster_say_scrub(c);
        if (sim_now(c->s) >= until)
            oracle_fail(work.o, VERDICT_NOT_REPLICATED, "%s", oracle_describe(work.o, v));
        cluster_run_until(c, sim_now(c->s) + NS_PER_S);
    }
    if (!c->failed)
        run_actor(&c->clients[(c->opt.seed + 1) % c->opt.n_client], read_back, "reading the files of the replica oracle");
    cluster_log(c, "oracle: %" PRIu64 " versions were acknowledged, and %" PRIu64 " surplus copies discarded",
                work.o->counts[COUNT_VERSIONS], work.o->counts[COUNT_DISCARDED]);
}
