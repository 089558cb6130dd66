/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The faults of sim-custody, and its operator, who changes the replication factor, drains and adds nodes, and starts scrubs. Corruption may
 * destroy every copy of a block. Each class strikes independently of the others, at a rate of its own.
 */
#include <inttypes.h>

#include "common/store/space_reserve.h"
#include "common/wire/messages/accept.h"
#include "meta/fsm/fsm.h"
#include "sim/faults/stripe_faults.h"
#include "sim/programs/custody.h"
#include "storage/chunks/chunk_store.h"

#define TICK_NS (250 * NS_PER_MS)
#define NODES_MAX 6U

static uint64_t below(struct custody *k, uint64_t n)
{
    ASSERT(n > 0);
    return sim_below(&k->rng, n);
}

static uint64_t after_ms(struct custody *k, uint64_t least, uint64_t most)
{
    return sim_now(k->c->s) + (least + below(k, most - least)) * NS_PER_MS;
}

static unsigned any_node(struct custody *k)
{
    return (unsigned)below(k, k->c->opt.n_store);
}

/* Returns a protected version with an intact copy on @node, or NULL. Chunks are equally likely, so small files get their share. */
static struct oracle_version *any_version(struct custody *k, unsigned node)
{
    for (unsigned tries = 0; tries < 40; tries++) {
        struct oracle_file *f = k->o->files[below(k, k->o->n_files)];
        const struct oracle_chunk *chunk = &f->chunks[below(k, ORACLE_CHUNKS)];
        struct oracle_version *v = chunk->blocks ? chunk->versions[below(k, chunk->blocks)] : NULL;

        while (v && v->next && below(k, 2))
            v = v->next;
        if (v && v->holds && v->copies[node].intact)
            return v;
    }
    return NULL;
}

/* ---- reboots and clocks ---- */

static void stop_store(struct custody *k, unsigned node, uint64_t until)
{
    struct store *s = &k->c->stores[node];

    if (!s->server)
        return;
    store_kill(s);
    if (below(k, 2))
        sim_disk_power_loss(sim_node_disk(s->node), SIM_LOSS_RANDOM);
    k->store_back_at[node] = until;
    k->tally[TALLY_REBOOTS]++;
}

static void reboot(struct custody *k)
{
    struct member *m = &k->c->members[below(k, k->c->n_members)];

    if (below(k, 4)) {
        unsigned node = any_node(k);

        stop_store(k, node, after_ms(k, 200, 9000));
    } else if (m->server) {
        member_kill(m);
        sim_disk_power_loss(sim_node_disk(m->node), SIM_LOSS_RANDOM);
        k->member_back_at[m - k->c->members] = after_ms(k, 200, 3000);
        k->tally[TALLY_REBOOTS]++;
    }
}

/* This also restarts the servers that have exited by themselves, as their service manager would. */
static void restart_servers(struct custody *k)
{
    struct cluster *c = k->c;

    for (unsigned i = 0; i < c->n_members; i++) {
        if (!c->members[i].server && (!k->striking || sim_now(c->s) >= k->member_back_at[i]))
            member_boot(&c->members[i]);
    }
    for (unsigned i = 0; i < c->opt.n_store; i++) {
        if (!c->stores[i].server && (!k->striking || sim_now(c->s) >= k->store_back_at[i]))
            store_boot(&c->stores[i]);
    }
}

static void set_clocks_right(struct custody *k)
{
    struct sim_node *n;

    for (unsigned i = 0; (n = cluster_node(k->c, i)); i++)
        sim_node_set_wall(n, k->options.wall_offset);
    k->clocks_right_at = 0;
}

static void jump_clocks(struct custody *k)
{
    static const int64_t seconds[] = {INT64_C(365) * 86400, INT64_C(2) * 86400, 7200, 45, -45, -7200};
    int64_t jump = seconds[below(k, ARRAY_SIZE(seconds))];
    struct sim_node *n;

    if (k->clocks_right_at)
        return;
    for (unsigned i = 0; (n = cluster_node(k->c, i)); i++) {
        if (below(k, 4) == 0)
            continue;
        sim_node_set_wall(n, k->options.wall_offset + jump * (int64_t)NS_PER_S);
        cluster_log(k->c, "fault: the clock of %s jumps by %" PRId64 " s", sim_node_host(n), jump);
    }
    k->clocks_right_at = after_ms(k, 1000, 10000);
    k->tally[TALLY_JUMPS]++;
}

/* ---- disks ---- */

static void corrupt_copy(struct custody *k, struct oracle_version *v, unsigned node)
{
    if (oracle_corrupt_copy(k->o, v, node, &k->rng))
        cluster_log(k->c, "fault: version %u (ino=%" PRIu64 " index=%u block=%u) is corrupted on node %u", v->id, v->chunk->id.ino,
                    v->chunk->id.index, v->block % BLOCKS_PER_CHUNK, node + 1);
}

/* Corrupts a few copies on one disk, and sometimes the other copies of one of them too. */
static void rot(struct custody *k)
{
    unsigned node = any_node(k);
    struct oracle_version *v = NULL;

    if (k->c->stripes)
        stripes_strike(k->c, &k->rng, NULL);
    for (uint64_t n = 1 + below(k, 4); n && (v = any_version(k, node)); n--)
        corrupt_copy(k, v, node);
    if (!v || below(k, 6))
        return;
    for (unsigned i = 0; i < k->c->opt.n_store; i++) {
        if (below(k, 4))
            corrupt_copy(k, v, i);
    }
}

/* The node has most rows in its cache, so it usually restarts too. */
static void corrupt_index(struct custody *k, bool detected)
{
    unsigned node = any_node(k);
    struct oracle_version *v = any_version(k, node);

    if (!v || !oracle_corrupt_row(k->o, v->chunk, node, detected, &k->rng))
        return;
    cluster_log(k->c, "fault: a row of ino=%" PRIu64 " index=%u %s on node %u", v->chunk->id.ino, v->chunk->id.index,
                detected ? "fails the database's checksum" : "is silently corrupted", node + 1);
    if (below(k, 3))
        stop_store(k, node, after_ms(k, 100, 1500));
}

static void corrupt_row(struct custody *k)
{
    corrupt_index(k, false);
}

static void corrupt_database(struct custody *k)
{
    corrupt_index(k, true);
}

static int on_read(void *arg, const char *path, uint8_t *data, size_t len)
{
    struct custody_disk *disk = arg;
    struct custody *k = disk->k;
    struct probe_chunk chunk;
    int r = 0;

    if (!k->o || !probe_chunk_of_path(path, &chunk))
        return 0;
    for (size_t at = 0; at + BLOCK_SIZE <= len; at += BLOCK_SIZE) {
        struct oracle_version *v = oracle_identify(k->o, data + at);
        bool fails = v && k->striking && sim_now(k->c->s) < disk->unreadable_until[v->id];

        if (v)
            oracle_note_read(k->o, v, (unsigned)(disk - k->disks), fails);
        if (fails)
            data[at + BLOCK_SIZE / 2] ^= 1;
        if (fails && !disk->garbles)
            r = -TC_E_IO;
    }
    return r;
}

/* A few copies cannot be read for a while, although their bytes stay intact. A scrub often makes sure that the node notices. */
static void fail_reads(struct custody *k)
{
    unsigned node = any_node(k);
    uint64_t until = after_ms(k, 300, 5000);
    struct oracle_version *v;

    for (uint64_t n = 1 + below(k, 3); n && (v = any_version(k, node)); n--) {
        k->disks[node].unreadable_until[v->id] = until;
        cluster_log(k->c, "fault: version %u (ino=%" PRIu64 " index=%u block=%u) is unreadable on node %u until %.3f", v->id,
                    v->chunk->id.ino, v->chunk->id.index, v->block % BLOCKS_PER_CHUNK, node + 1, (double)until / 1e9);
    }
    if (below(k, 3) == 0)
        custody_scrub(k, node, SCRUB_START);
}

/* The headroom is mostly less than a rebuild needs, and a long reboot often causes one at once. */
void custody_squeeze(struct custody *k)
{
    uint64_t most = (below(k, 4) ? UINT64_C(256) : 4096) << 10;

    for (unsigned i = 0; i < k->c->opt.n_store; i++) {
        struct store *s = &k->c->stores[i];
        uint64_t headroom = (32 << 10) + below(k, most), keep = store_tight_below(s->disk_bytes) + headroom;
        struct chunk_store_stats stats;

        chunk_store_stats(storage_server_chunks(s->server), &stats);
        ASSERT(stats.free > keep);
        sim_disk_others_take(sim_node_disk(s->node), stats.free - keep);
        cluster_log(k->c, "fault: node %u is %" PRIu64 " KiB short of being nearly full", s->id, headroom >> 10);
    }
    k->tally[TALLY_SQUEEZES]++;
    if (custody_has(k, REBOOT) && below(k, 2)) {
        unsigned node = any_node(k);

        stop_store(k, node, after_ms(k, 4000, 9000));
    }
}

/* ---- the operator ---- */

static void ignore_reply(void *arg TC_UNUSED, uint64_t peer TC_UNUSED, struct buf *head TC_UNUSED, struct buf *payload TC_UNUSED)
{
}

struct store *custody_add_node(struct custody *k)
{
    struct store *s = store_new(k->c);
    unsigned node = s->id - 1;

    s->disk_bytes = CUSTODY_DISK_BYTES;
    sim_node_set_wall(s->node, k->options.wall_offset);
    k->disks[node].k = k;
    k->disks[node].garbles = below(k, 2);
    sim_disk_on_read(sim_node_disk(s->node), on_read, &k->disks[node]);
    return s;
}

/* Returns false if the node is not running. */
static bool send_to_node(struct custody *k, unsigned node, uint16_t type, const struct wire_schema *schema, const void *body)
{
    struct store *s = &k->c->stores[node];
    const struct map *map = s->server ? storage_server_map(s->server) : NULL;
    struct wire_header h = {.kind = WIRE_REQUEST, .type = type, .id = ++k->requests};

    if (!map)
        return false;
    h.cluster = map_cluster_tag(map->cluster);
    if (!k->ports[node])
        ASSERT(env_connect(k->operator_env, s->endpoint, ignore_reply, NULL, &k->ports[node]) == 0);
    (void)env_send(k->ports[node], 0, wire_encode_frame(&h, schema, body), NULL);
    return true;
}

void custody_scrub(struct custody *k, unsigned node, uint32_t action)
{
    if (send_to_node(k, node, MSG_SCRUB, &scrub_req_schema, &(struct scrub_req){.action = action}))
        k->tally[TALLY_SCRUBS] += k->striking;
}

void custody_accept(struct custody *k)
{
    for (uint32_t i = 0; i < k->o->n_files * ORACLE_CHUNKS; i++) {
        const struct oracle_chunk *chunk = &k->o->files[i / ORACLE_CHUNKS]->chunks[i % ORACLE_CHUNKS];
        struct chunk_id id = {chunk->id.ino, chunk->id.index};

        if (!oracle_lacks_votes(k->o, chunk))
            continue;
        cluster_log(k->c, "operator: the survivor of ino=%" PRIu64 " index=%u is accepted", id.ino, id.index);
        for (unsigned node = 0; node < k->c->opt.n_store; node++)
            (void)send_to_node(k, node, MSG_ACCEPT_CHUNKS, &accept_chunks_req_schema, &(struct accept_chunks_req){.chunks = {&id, 1}});
        k->tally[TALLY_ACCEPTED]++;
    }
}

struct replication custody_draw_factor(struct custody *k, unsigned nodes)
{
    static const uint32_t factors[] = {1, 1, 2, 3, 3, 3, 5, 5};
    uint32_t n;

    do
        n = factors[below(k, ARRAY_SIZE(factors))];
    while (n > nodes || n <= k->code.m);
    return (struct replication){n, n / 2 + 1, n - n / 2};
}

static void change_factor(struct custody *k)
{
    struct cluster_options *opt = &k->c->opt;
    struct replication to = custody_draw_factor(k, opt->n_store - (k->draining != 0));

    if (to.n == opt->n)
        return;
    opt->n = to.n;
    opt->w = to.w;
    opt->r = to.r;
    cluster_log(k->c, "operator: replicas %u", to.n);
    k->tally[TALLY_FACTORS]++;
}

static void move(struct custody *k)
{
    struct cluster *c = k->c;

    if (below(k, 3) == 0 && c->opt.n_store < NODES_MAX) {
        cluster_log(c, "operator: node %u is added", custody_add_node(k)->id);
        k->tally[TALLY_ADDED]++;
    } else if (k->draining) {
        cluster_log(c, "operator: node %u is taken back", k->draining);
        k->draining = 0;
    } else if (c->opt.n_store > c->opt.n) {
        k->draining = any_node(k) + 1;
        cluster_log(c, "operator: node %u is drained", k->draining);
        k->tally[TALLY_DRAINS]++;
    }
}

/* Repeats each request that the leader has not accepted yet. Returns whether there was none. */
static bool insist(struct custody *k)
{
    struct cluster *c = k->c;
    struct member *leader = cluster_leader(c);
    struct fsm *fsm = leader ? meta_server_fsm(leader->server) : NULL;
    bool accepted = fsm && fsm_genesis(fsm)->n == c->opt.n;

    if (fsm && !accepted)
        cluster_say_replication(c, (struct replication){c->opt.n, c->opt.w, c->opt.r});
    for (uint32_t node = 1; fsm && node <= c->opt.n_store; node++) {
        const struct fsm_store *known = fsm_store(fsm, cluster_store_of(c, node));
        uint32_t wanted = node == k->draining ? STORE_DRAIN : STORE_IN;

        if (!known || known->admin == wanted)
            continue;
        cluster_say(c, node, wanted);
        accepted = false;
    }
    return accepted;
}

/* A node that has had many read errors reports a failing disk. The operator finds the disk sound, and restarts the node. */
static void clear_disk_errors(struct custody *k)
{
    for (struct store *s = k->c->stores; s < k->c->stores + k->c->opt.n_store; s++) {
        struct chunk_store_stats stats = {0};

        if (probe_index(s))
            chunk_store_stats(storage_server_chunks(s->server), &stats);
        if (stats.disk_error)
            store_kill(s);
    }
}

bool custody_placed(struct custody *k)
{
    clear_disk_errors(k);
    return insist(k) && cluster_placed(k->c) && !(k->draining && cluster_store_holds(k->c, cluster_store_of(k->c, k->draining)));
}

/* ---- the timer ---- */

static void strike(struct custody *k)
{
    static const struct {
        void (*fn)(struct custody *k);
        unsigned ticks; /* between two strikes, on average */
    } classes[CUSTODY_FAULTS] = {
        [ROT] = {rot, 8}, [ROWS] = {corrupt_row, 24}, [INDEX] = {corrupt_database, 40}, [READ_ERRORS] = {fail_reads, 10},
        [CLOCK] = {jump_clocks, 30}, [REBOOT] = {reboot, 20}, [REPLICAS] = {change_factor, 16}, [MOVE] = {move, 20},
    };
    unsigned node = any_node(k);

    if (below(k, 8) == 0 && probe_index(&k->c->stores[node]))
        storage_server_checkpoint(k->c->stores[node].server);
    if (below(k, 40) == 0)
        custody_scrub(k, node, SCRUB_START);
    for (enum custody_fault fault = 0; fault < CUSTODY_FAULTS; fault++) {
        if (classes[fault].fn && custody_has(k, fault) && below(k, classes[fault].ticks) == 0)
            classes[fault].fn(k);
    }
    if (below(k, 2))
        (void)insist(k);
}

static void tick(void *arg)
{
    struct custody *k = arg;
    struct cluster *c = k->c;

    restart_servers(k);
    if (k->clocks_right_at && sim_now(c->s) >= k->clocks_right_at) {
        cluster_log(c, "fault: all clocks are right again");
        set_clocks_right(k);
    }
    if (k->striking)
        strike(k);
    for (unsigned i = 0; i < c->opt.n_store && sim_now(c->s) / TICK_NS % 4 == 0; i++) {
        if (c->stores[i].server) /* A deleted file frees its space when the filesystem commits. */
            sim_disk_commit(sim_node_disk(c->stores[i].node));
    }
    sim_at(c->s, sim_now(c->s) + TICK_NS, tick, k);
}

void custody_faults_start(struct custody *k)
{
    k->operator_env = sim_node_boot(sim_node_new(k->c->s, "scrubber"));
    tick(k);
}

void custody_faults_stop(struct custody *k)
{
    cluster_log(k->c, "fault: all faults stop");
    k->striking = false;
    set_clocks_right(k);
    for (unsigned i = 0; i < k->c->opt.n_store; i++)
        sim_disk_others(sim_node_disk(k->c->stores[i].node), false);
    restart_servers(k);
}
