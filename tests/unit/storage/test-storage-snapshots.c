/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests snapshots while storage nodes die, lose their disks and are replaced (PROTOCOL 13). Until a snapshot is deleted, every quorum read
 * of it must return the data from the time when it was taken, and reads of the live files must return their current data.
 *
 * Only the client's quorum layer is used, and the test takes the place of the leases and the metadata cluster. It has one writer, takes a
 * snapshot while no write is in flight, and writes in a new generation from then on.
 */
#include <stdlib.h>
#include <xxhash.h>

#include "client/quorum/quorum.h"
#include "common/base/log.h"
#include "unit/seed-offset.h"
#include "unit/storage-world.h"

#define INOS 4
#define BLOCKS 40 /* of each file: some packed, some in its chunk's file */
#define SNAPSHOTS 30
#define READ_TRIES 3 /* by other voters each time */

struct state {
    uint64_t seq[INOS][BLOCKS]; /* last written; 0: never */
};

struct test {
    struct world *w;
    struct quorum *q;
    struct state now, then[SNAPSHOTS + 1];
    uint64_t kept[SNAPSHOTS + 1];
    uint32_t n_kept, made;
    uint64_t seq, epoch;
    int voters[4];
};

struct op {
    struct qwrite w;
    struct qread r;
    uint64_t sums[BLOCKS];
    bool done, all_done;
    int status;
};

static bool owner_session(void *arg TC_UNUSED, uint64_t *ret_session, uint32_t *ret_incarnation)
{
    *ret_session = 7;
    *ret_incarnation = 1;
    return true;
}

static struct map *owner_map(void *arg)
{
    return ((struct test *)arg)->w->map;
}

static void owner_look_map(void *arg TC_UNUSED)
{
}

static void write_done(struct qwrite *w, int status)
{
    container_of(w, struct op, w)->done = true;
    container_of(w, struct op, w)->status = status;
}

static void write_ended(struct qwrite *w, bool all TC_UNUSED)
{
    container_of(w, struct op, w)->all_done = true;
}

static void read_done(struct qread *r, int status)
{
    container_of(r, struct op, r)->done = true;
    container_of(r, struct op, r)->status = status;
}

static bool is_done(void *arg)
{
    struct op *o = arg;

    return o->done && (o->all_done || !o->w.ino);
}

static void finish(struct test *t, struct op *o)
{
    ck_assert(sim_run(t->w->sim, sim_now(t->w->sim) + 60 * NS_PER_S, is_done, o));
    ck_assert_int_eq(o->status, 0);
}

static void write_some(struct test *t)
{
    struct sim_rng *rng = sim_rng(t->w->sim);
    uint32_t ino = (uint32_t)sim_below(rng, INOS), first = (uint32_t)sim_below(rng, BLOCKS);
    uint32_t count = 1 + (uint32_t)sim_below(rng, BLOCKS - first);
    struct op *o = tc_calloc(1, sizeof(*o));
    bool zero = sim_below(rng, 6) == 0;
    uint64_t epoch = ((uint64_t)t->made << EPOCH_GEN_SHIFT) + ++t->epoch;

    o->w = (struct qwrite){.ino = 10 + ino, .first = first, .count = count, .vepoch = epoch, .vseq = ++t->seq, .size = 1, .mtime = 1,
                           .zero = zero, .deadline = UINT64_MAX, .done = write_done, .all_done = write_ended};
    if (!zero) {
        o->w.data = buf_new(count * BLOCK_SIZE);
        o->w.data->len = o->w.data->cap;
        o->w.sums = o->sums;
    }
    for (uint32_t b = 0; b < count; b++) {
        t->now.seq[ino][first + b] = zero ? 0 : t->seq;
        if (zero)
            continue;
        block_fill(o->w.data->data + (size_t)b * BLOCK_SIZE, ino, first + b, 0, t->seq);
        o->sums[b] = XXH3_64bits(o->w.data->data + (size_t)b * BLOCK_SIZE, BLOCK_SIZE);
    }
    quorum_write(t->q, &o->w);
    finish(t, o);
    buf_unref(o->w.data);
    free(o);
}

static void read_file(struct test *t, const struct state *s, uint32_t ino, uint32_t below)
{
    struct op *o = tc_calloc(1, sizeof(*o));
    uint8_t want[BLOCK_SIZE];

    o->r = (struct qread){.ino = 10 + ino, .count = BLOCKS, .below = below, .deadline = UINT64_MAX, .done = read_done};
    quorum_read(t->q, &o->r);
    finish(t, o);
    for (uint32_t b = 0; b < BLOCKS; b++) {
        const struct qblock *blk = &o->r.blocks[b];

        ck_assert_msg(blk->kind == RUN_DATA ? blk->vseq == s->seq[ino][b] : !s->seq[ino][b],
                      "below %u ino %u block %u: kind %u version %lu, wanted %lu; %u snapshots", below, ino, b, blk->kind,
                      blk->vseq, s->seq[ino][b], t->made);
        if (blk->kind != RUN_DATA)
            continue;
        block_fill(want, ino, b, 0, blk->vseq);
        ck_assert_mem_eq(blk->data, want, BLOCK_SIZE);
    }
    quorum_read_free(&o->r);
    free(o);
}

static void read_all(struct test *t)
{
    for (uint32_t n = 0; n < READ_TRIES; n++) {
        for (uint32_t ino = 0; ino < INOS; ino++) {
            read_file(t, &t->now, ino, 0);
            for (uint32_t i = 0; i < t->n_kept; i++)
                read_file(t, &t->then[t->kept[i]], ino, (uint32_t)t->kept[i]);
        }
        world_run(t->w, 100); /* laggards are mended meanwhile */
    }
}

static bool gc_done(void *arg)
{
    struct test *t = arg;
    const struct fake_leader *f = &t->w->leader;

    for (const int *v = t->voters; *v; v++) {
        if (f->gc_done[*v] < f->gc[f->n_gc - 1].id)
            return false;
    }
    return true;
}

static void snapshot_end(struct test *t, uint32_t at)
{
    struct fake_leader *f = &t->w->leader;
    uint64_t last = f->n_gc ? f->gc[f->n_gc - 1].id : 0;

    memmove(t->kept + at, t->kept + at + 1, (--t->n_kept - at) * sizeof(*t->kept));
    f->n_gc = INOS;
    for (uint32_t ino = 0; ino < INOS; ino++)
        f->gc[ino] = (struct gc_item){.id = last + 1 + ino, .ino = 10 + ino, .reach = CHUNK_SIZE, .kept = {t->kept, t->n_kept},
                                      .made = t->made};
    ck_assert(sim_run(t->w->sim, sim_now(t->w->sim) + 60 * NS_PER_S, gc_done, t));
}

static bool caught_up(void *arg)
{
    struct test *t = arg;
    struct storage_status st;

    for (const int *v = t->voters; *v; v++) {
        storage_server_status(t->w->server[*v], &st);
        if (!st.registered || st.behind || st.map_epoch != t->w->leader.epoch)
            return false;
    }
    return true;
}

static void place(struct test *t, const int *voters, const int *next)
{
    world_place(t->w, voters, next);
    quorum_map_changed(t->q);
}

static int newcomer;

static bool is_ready(void *arg)
{
    struct test *t = arg;

    for (int i = 0; i < PGS; i++) {
        if (t->w->leader.ready[newcomer][i] != t->w->leader.pgs[i].epoch)
            return false;
    }
    return true;
}

/* One of three is away for some writes; or for good, and the fourth takes its place. */
static void fault(struct test *t)
{
    struct sim_rng *rng = sim_rng(t->w->sim);
    uint32_t at = (uint32_t)sim_below(rng, 3);
    int gone = t->voters[at], next[4];

    world_kill(t->w, gone);
    for (uint64_t n = sim_below(rng, 5); n > 0; n--) {
        write_some(t);
        if (sim_below(rng, 3) == 0 && t->made < SNAPSHOTS) {
            t->then[++t->made] = t->now;
            t->kept[t->n_kept++] = t->made;
        }
    }
    if (sim_below(rng, 2)) {
        if (sim_below(rng, 2))
            sim_disk_power_loss(sim_node_disk(t->w->s[gone]), SIM_LOSS_ALL);
        world_start(t->w, gone);
    } else {
        newcomer = 10 - t->voters[0] - t->voters[1] - t->voters[2];
        memcpy(next, t->voters, sizeof next);
        next[at] = newcomer;
        place(t, t->voters, next);
        ck_assert(sim_run(t->w->sim, sim_now(t->w->sim) + 60 * NS_PER_S, is_ready, t));
        memcpy(t->voters, next, sizeof next);
        place(t, t->voters, NULL);
        if (sim_below(rng, 2))
            sim_disk_erase(sim_node_disk(t->w->s[gone]));
        world_start(t->w, gone); /* it is no voter, and drops what it had */
        world_settle(t->w);
        quorum_map_changed(t->q);
    }
    ck_assert(sim_run(t->w->sim, sim_now(t->w->sim) + 60 * NS_PER_S, caught_up, t));
}

START_TEST(read_again_after_faults)
{
    struct test *t = tc_calloc(1, sizeof(*t));
    struct quorum_owner owner = {owner_session, owner_map, owner_look_map, t};
    struct sim_rng *rng;

    t->w = world_new(seed_offset() + 100 + (uint64_t)_i, 4);
    memcpy(t->voters, (int[]){1, 2, 3, 0}, sizeof t->voters);
    rng = sim_rng(t->w->sim);
    ck_assert_int_eq(quorum_open(t->w->client_env, &owner, t->w->cluster_tag, &t->q), 0);
    for (int i = 0; i < 12; i++) {
        for (uint64_t n = 1 + sim_below(rng, 5); n > 0; n--)
            write_some(t);
        if (t->made < SNAPSHOTS && sim_below(rng, 2)) {
            t->then[++t->made] = t->now;
            t->kept[t->n_kept++] = t->made;
        }
        if (sim_below(rng, 2))
            fault(t);
        if (t->n_kept > 1 && sim_below(rng, 3) == 0)
            snapshot_end(t, (uint32_t)sim_below(rng, t->n_kept));
        read_all(t);
    }
    quorum_close(t->q);
    world_free(t->w);
    free(t);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("storage-snapshots");
    TCase *t = tcase_create("all");
    const char *more = getenv("TC_SEEDS");
    SRunner *sr;
    int failed;

    log_set_sink(world_quiet, NULL);
    tcase_set_timeout(t, 60);
    tcase_add_loop_test(t, read_again_after_faults, 0, more ? atoi(more) : 6);
    suite_add_tcase(s, t);
    sr = srunner_create(s);
    srunner_run_all(sr, CK_ENV);
    failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return failed && !getenv("CK_TAP_LOG_FILE_NAME");
}
