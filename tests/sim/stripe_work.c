/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements stripe_work.h. The files of the other workloads are small and rarely idle, so one more actor keeps an archive of larger files
 * that it seldom changes. It needs no model, because only the oracle judges them.
 */
#include "sim/stripe_work.h"

#include <sys/stat.h>

#include "common/base/le.h"
#include "meta/class/class.h"
#include "sim/classes.h"
#include "sim/nemesis_int.h"
#include "sim/stripe_oracle.h"
#include "sim/workload.h"

enum { FILES = 5, FILE_BLOCKS = 96, TICKS_PER_FAULT = 8 };

#define TICK_NS (100 * NS_PER_MS)
#define UNAIDED_NS (60 * NS_PER_S) /* for which the final check waits before each scrub */
/* With only these faults, a deletion follows its confirmations within a fraction of a second. */
#define PROMPT_FAULTS (FAULT_CLASSES | FAULT_ROT | FAULT_KILL_CLIENT | FAULT_CLOCK | FAULT_CUT)

/* ---- the archive ---- */

static int write_blocks(struct actor *a, struct tc_file *f, uint64_t first, uint64_t blocks)
{
    static uint8_t data[FILE_BLOCKS * BLOCK_SIZE];

    for (uint64_t b = 0; b < blocks; b++)
        put64(data + b * BLOCK_SIZE, sim_below(&a->rng, UINT64_MAX));
    return a_write(a, f, data, blocks * BLOCK_SIZE, first * BLOCK_SIZE, false);
}

/* The first file crosses the end of a span, and the second that of a chunk. */
static int change_file(struct actor *a, uint64_t dir)
{
    static const uint64_t bases[FILES] = {SPAN_BLOCKS - 8, BLOCKS_PER_CHUNK - 8};
    const uint64_t file = sim_below(&a->rng, FILES), kind = sim_below(&a->rng, 8), from = sim_below(&a->rng, FILE_BLOCKS);
    const uint64_t first = bases[file] + from, blocks = 1 + sim_below(&a->rng, FILE_BLOCKS - from), kills = a->cl->kills;
    const char name[] = {(char)('a' + file), 0};
    int r = a_make(a, dir, name, S_IFREG | 0644, false);
    const uint64_t ino = a->ino, size = a->size;
    struct handle h;

    if (r < 0 || kills != a->cl->kills)
        return r;
    if (size && kind == 0) {
        tc_forget(a->cl->tc, ino, UINT64_MAX);
        return a_unlink(a, dir, name, false);
    }
    if (size && kind == 1)
        return a_truncate(a, ino, sim_below(&a->rng, 2) * (first * BLOCK_SIZE + from));
    r = handle_open(a, &h, ino, TC_OPEN_WRITE);
    if (r < 0 || kills != a->cl->kills)
        return r;
    if (!size)
        r = write_blocks(a, h.f, bases[file], FILE_BLOCKS);
    else
        r = kind == 2 ? a_punch(a, h.f, first * BLOCK_SIZE, blocks * BLOCK_SIZE) : write_blocks(a, h.f, first, blocks);
    if (r == 0 && kills == a->cl->kills)
        r = a_fsync(a, h.f);
    handle_close(a, &h);
    return r;
}

static void archivist(struct actor *a)
{
    struct nemesis *n = a->arg;

    for (unsigned turn = 0; !a->c->stopping && actor_ready(a); turn++) {
        const int r = n->archive ? change_file(a, n->archive) : a_make(a, INO_ROOT, "archive", S_IFDIR | 0755, true);

        if (r == 0 && !n->archive) {
            n->archive = a->ino;
            (void)a_sync(a);
        }
        (void)outcome_unknown(a, r, "changing the archive");
        actor_sleep(a, turn <= FILES ? NS_PER_MS : sim_below(&a->rng, NS_PER_S));
    }
}

/* ---- faults ---- */

/* Any number of a stripe's fragments may be hit, because the encoder can write it again from the replicas. */
static void strike_fragment(struct cluster *c, struct sim_rng *rng)
{
    struct seen_fragment victim = {0};
    struct sim_disk *disk;
    uint64_t seen = 0;

    for (const struct known_stripe *st = c->stripes->stripes; st; st = st->hh.next) {
        for (const struct known_fragment *f = st->fragments; f; f = f->next) {
            if (f->seen.intact && sim_below(rng, ++seen) == 0)
                victim = f->seen;
        }
    }
    if (!seen)
        return;
    disk = sim_node_disk(c->stores[victim.node - 1].node);
    if (sim_below(rng, 2))
        (void)sim_disk_flip(disk, victim.path, sim_below(rng, BLOCK_SIZE), 1);
    else if (sim_below(rng, 2))
        (void)sim_disk_chop(disk, victim.path, sim_below(rng, BLOCK_SIZE));
    else if (stripe_oracle_corrupt_row(c, &victim, false))
        cluster_log(c, "s%u: the row of a fragment is garbled: %s", victim.node, victim.path);
}

static bool is_beyond_repair(const struct known_stripe *st)
{
    bool corrupt = false;

    for (const struct known_fragment *f = st->fragments; f; f = f->next)
        corrupt = corrupt || !f->seen.intact;
    return corrupt && (uint32_t)__builtin_popcount(stripe_intact_positions(st)) < MAX(st->header.k, 1U);
}

/* A node is not replaced automatically while its old disk might save a stripe (PROTOCOL 6.1), so the operator has to give that up. */
static void replace_if_stuck(struct store *s)
{
    struct storage_status status;

    storage_server_status(s->server, &status);
    for (const struct known_stripe *st = s->c->stripes->stripes; st && !status.registered; st = st->hh.next) {
        if (is_beyond_repair(st)) {
            cluster_say(s->c, s->id, STORE_REPLACE);
            return;
        }
    }
}

/* A node notices new data only when it writes its index, which it would hardly do in so short a run. */
static void tick(void *arg)
{
    struct nemesis *n = arg;
    struct cluster *c = n->c;
    struct store *s = &c->stores[sim_below(&n->classes_rng, c->opt.n_store)];

    if (!c->stopping && probe_index(s) && !s->fatal && sim_below(&n->classes_rng, 4) == 0)
        storage_server_checkpoint(s->server);
    if (n->until && (c->opt.faults & (FAULT_ROT | FAULT_DAMAGE)) && sim_below(&n->classes_rng, TICKS_PER_FAULT) == 0)
        strike_fragment(c, &n->classes_rng);
    if (c->stopping && s->server)
        replace_if_stuck(s);
    sim_at(c->s, sim_now(c->s) + TICK_NS, tick, n);
}

bool stripe_work_start(struct cluster *c, struct nemesis *n)
{
    if (!(c->opt.faults & FAULT_CLASSES) || !c->opt.n_store)
        return true;
    stripe_oracle_start(c, (c->opt.faults & ~(uint32_t)PROMPT_FAULTS ? 20 : 1) * NS_PER_S);
    classes_prepare(n);
    if (c->opt.n_client && !c->opt.restores) /* That workload has files that stay idle. */
        (void)actor_new(&c->clients[0], archivist, n);
    cluster_run_until(c, sim_now(c->s) + 100 * NS_PER_MS);
    tick(n);
    return !c->failed;
}

/* ---- the final check ---- */

static const char *await_tidy(struct cluster *c)
{
    const uint64_t until = sim_now(c->s) + UNAIDED_NS;
    const char *why;

    while ((why = stripes_untidy(c)) && !c->failed && sim_now(c->s) < until)
        cluster_run_until(c, sim_now(c->s) + NS_PER_S);
    return why;
}

void stripe_work_verify(struct cluster *c)
{
    const char *why;

    if (c->restores && cluster_class(c, &(struct class_req){.op = CLASS_RESUME}) < 0)
        cluster_fail(c, "the deletion of fragments cannot be resumed");
    why = await_tidy(c);
    if (why && !c->failed && c->opt.faults != FAULT_CLASSES) { /* The work list is only a hint, which a fault can make incomplete. */
        cluster_log(c, "stripes need a scrub: %s", why);
        cluster_say_scrub(c);
        why = await_tidy(c);
    }
    if (why)
        cluster_fail(c, "untidy: %s", why);
}
