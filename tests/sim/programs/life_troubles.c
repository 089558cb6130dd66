/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of sim-life that draws any two troubles at once. Status must show each of them, its advice must remove them, and no file may be
 * lost unless the troubles have destroyed more than its class survives. Such a loss must be named by `tercet damaged` and acknowledged.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "admin/node_admin.h"
#include "common/env/vfs_tree.h"
#include "common/store/kv_mem.h"
#include "meta/fsm/fsm.h"
#include "sim/damage.h"
#include "sim/nemesis.h"
#include "sim/programs/life.h"

enum { ROUNDS = 2, FILES = 4, CODES_MAX = 6 };
#define DETECTION_MS 150000 /* The slowest is an idle disk that fails. */
#define MIGRATION_MS 20000

/* The daemons that a trouble strikes, which are on different servers. */
struct target {
    struct life_story *l;
    struct store *node, *peer;
    struct member *server, *other;
    uint64_t file; /* of a random kind */
};

static struct life_disk *disk_of(const struct target *t)
{
    return &t->l->disks[t->node->id - 1];
}

/* ---- daemons and machines ---- */

static void node_stops(struct target *t)
{
    life_stop_node(t->node);
}

static void server_stops(struct target *t)
{
    life_stop_server(t->server);
}

static void machine_stops(struct target *t)
{
    life_stop_server(t->server);
    for (unsigned i = 0; i < t->l->c->opt.n_store; i++) {
        if (t->l->disks[i].server == t->server->id)
            life_stop_node(&t->l->c->stores[i]);
    }
}

static void id_is_duplicated(struct target *t)
{
    struct store *twin = &t->l->twin;

    if (twin->server)
        return;
    *twin = (struct store){.c = t->l->c, .id = t->node->id, .node = twin->node ? twin->node : sim_node_new(t->l->c->s, "twin"),
                           .endpoint = "tcp://twin:7201", .disk_bytes = t->node->disk_bytes};
    sim_disk_erase(sim_node_disk(twin->node));
    store_boot(twin);
}

static void key_is_overwritten(struct target *t)
{
    life_set_key(t->l, t->server->id, true);
}

static void wrong_key_at_boot(struct target *t)
{
    key_is_overwritten(t);
    machine_stops(t);
}

static void clock_is_behind(struct target *t)
{
    life_set_clock(t->l, t->server->id, -(int64_t)(30 * NS_PER_S));
}

/* ---- disks ---- */

static void disk_dies(struct target *t)
{
    life_lose_disk(t->l, t->node);
    for (unsigned op = 0; op < SIM_DISK_OPS && sim_node_mounted(t->node->node); op++)
        sim_disk_break(sim_node_disk(t->node->node), op, -TC_E_IO);
}

static void disk_is_not_mounted(struct target *t)
{
    life_mount(t->l, t->node, false);
}

static void disk_is_dead_at_boot(struct target *t)
{
    life_lose_disk(t->l, t->node);
    disk_is_not_mounted(t);
}

static void disk_is_swapped(struct target *t)
{
    life_swap_disk(t->l, t->node);
}

static void disk_freezes(struct target *t)
{
    disk_of(t)->frozen = true;
    sim_node_freeze_disk(t->node->node, true);
}

static void smart_fails(struct target *t)
{
    const bool ran = t->node->server;

    t->node->devices = (struct node_devices){.device = "/dev/sdb1", .disks = {{"/dev/sdb", .verdict = DISK_VERDICT_FAILING}}, .n_disks = 1};
    snprintf(t->node->devices.disks[0].serial, DEVICE_TEXT_SIZE, "S%u", t->node->id);
    snprintf(t->node->devices.disks[0].device, DEVICE_TEXT_SIZE, "/dev/sd%c", 'a' + t->node->id);
    life_stop_node(t->node);
    if (ran)
        life_start_node(t->l, t->node);
}

static void other_data_fills_node(struct target *t)
{
    if (!sim_node_mounted(t->node->node))
        return;
    disk_of(t)->other_data = true;
    sim_disk_others(sim_node_disk(t->node->node), true);
}

static void other_data_fills_server(struct target *t)
{
    t->l->meta_disks[t->server->id - 1].other_data = true;
    sim_disk_others(sim_node_disk(t->server->node), true);
}

/* With a class, this fills the class. */
static void user_fills_cluster(struct target *t)
{
    while (life_write_file(t->l, DENSE_BYTES, -TC_E_NOSPC) == 0)
        ;
}

/* A server notices this only when it writes. */
static void server_disk_freezes(struct target *t)
{
    t->l->meta_disks[t->server->id - 1].frozen = true;
    sim_node_freeze_disk(t->server->node, true);
    cluster_say(t->l->c, t->node->id, STORE_IN);
}

/* ---- corruption ---- */

/* Flips a bit in @blocks blocks of each chunk or fragment whose name has @part. */
static void corrupt(struct store *s, const char *part, unsigned blocks)
{
    struct sim_disk *d = sim_node_disk(s->node);

    for (unsigned i = 0; i < 256; i++) {
        const char *name;
        char dir[32], path[200];

        snprintf(dir, sizeof dir, "store/data/%02x", i);
        for (uint32_t k = 0; (name = sim_disk_peek_name(d, dir, k)); k++) {
            snprintf(path, sizeof path, "%s/%s", dir, name);
            for (unsigned b = 0; strstr(name, part) && b < blocks; b++)
                (void)sim_disk_flip(d, path, (name[0] == 's' ? 8 * BLOCK_SIZE : CHUNK_SIZE / 2) + b * BLOCK_SIZE + 5,
                                    (uint8_t)(1 + sim_now(s->c->s) % 251));
        }
    }
}

static void block_is_lost(struct target *t)
{
    char part[32];

    snprintf(part, sizeof part, "-%" PRIx64 "-0-", t->file);
    life_may_lose_file(t->file);
    for (unsigned i = 0; i < t->l->c->opt.n_store; i++)
        corrupt(&t->l->c->stores[i], part, 1);
    life_scrub(t->l);
}

static void disk_rots(struct target *t)
{
    for (unsigned i = 0; i < 8; i++) { /* A fragment counts only once, and a node may have few. */
        corrupt(t->node, "-", 24);
        life_scrub(t->l);
        life_wait(t->l, 3000);
    }
}

static void damage_stopped_node(struct target *t, const char *what)
{
    struct sim_disk *d = sim_node_disk(t->node->node);
    const bool ran = t->node->server;

    if (disk_of(t)->dead || !sim_node_mounted(t->node->node))
        return;
    if (ran)
        storage_server_checkpoint(t->node->server);
    life_wait(t->l, 1000);
    life_stop_node(t->node);
    sim_disk_reopen(d);
    if (strcmp(what, "index") == 0 && kv_mem_spoil(sim_disk_vfs(d), "store/kv", slice_of("c", 1), slice_of("d", 1)) == 0)
        (void)!vfs_write_text(sim_disk_vfs(d), "store/kv", "CORRUPT", "");
    for (unsigned i = 0; i < 2 && strcmp(what, "identity") == 0; i++)
        (void)sim_disk_flip(d, i ? "store/identity.1" : "store/identity.0", 20, 1);
    if (ran)
        life_start_node(t->l, t->node);
}

static void index_is_corrupt(struct target *t)
{
    damage_stopped_node(t, "index");
}

static void identity_is_corrupt(struct target *t)
{
    damage_stopped_node(t, "identity");
}

static void database_is_corrupt(struct target *t)
{
    struct sim_disk *d = sim_node_disk(t->server->node);
    const char *name;
    char path[64];

    for (uint32_t k = 0; (name = sim_disk_peek_name(d, "meta", k)); k++) {
        snprintf(path, sizeof path, "meta/%s/kv", name);
        if (strncmp(name, "kv-", 3) == 0)
            (void)sim_disk_flip(d, path, 100, 1);
    }
    if (t->server->server) {
        life_stop_server(t->server);
        life_start_server(t->l, t->server);
    }
}

/* ---- the network ---- */

static void server_link_fails(struct target *t)
{
    life_cut(t->l, t->server->node, t->other->node);
}

static void node_link_fails(struct target *t)
{
    life_cut(t->l, t->node->node, t->peer->node);
}

static void node_has_small_mtu(struct target *t)
{
    t->l->small_mtu = t->l->small_mtu ? t->l->small_mtu : t->node->node;
}

/* Nobody notices this until there is a large log entry. */
static void server_has_small_mtu(struct target *t)
{
    t->l->small_mtu = t->l->small_mtu ? t->l->small_mtu : t->server->node;
    life_make_long_link();
}

/* ---- routine work ---- */

static void disk_is_added(struct target *t)
{
    life_add_disk(t->l, disk_of(t)->server, life_random_disk(t->l));
}

/* ---- the list ---- */

#define CODE(name) PROBLEM_##name

static const struct trouble {
    const char *name;
    void (*strike)(struct target *t);
    enum problem_code codes[CODES_MAX]; /* that it causes when it is alone; the first is the one that status shows for it */
    bool destroys;                      /* the data on one disk */
    enum problem_code with_class;       /* in place of the first */
} troubles[] = {
    {"a node stops", node_stops, .codes = {CODE(NODE_DOWN)}},
    {"a metadata server stops", server_stops, .codes = {CODE(SERVER_DOWN), CODE(AT_RISK)}},
    {"a machine stops", machine_stops, .codes = {CODE(SERVER_DOWN), CODE(NODE_DOWN)}},
    {"a second daemon has a node's ID", id_is_duplicated, .codes = {CODE(NODE_DUPLICATE)}},
    {"a key file is overwritten", key_is_overwritten, .codes = {CODE(SERVER_KEY_FILE), CODE(NODE_KEY_FILE)}},
    {"a machine boots with a wrong key", wrong_key_at_boot, .codes = {CODE(SERVER_DOWN)}},
    {"a clock is behind", clock_is_behind, .codes = {CODE(CLOCK_OFFSET)}},
    {"a disk dies", disk_dies, .codes = {CODE(NODE_DISK_ERROR)}, .destroys = true},
    {"a disk is not mounted", disk_is_not_mounted, .codes = {CODE(NODE_EMPTY)}},
    {"a disk is dead at boot", disk_is_dead_at_boot, .codes = {CODE(NODE_EMPTY)}, .destroys = true},
    {"a disk is swapped", disk_is_swapped, .codes = {}, .destroys = true},
    {"a disk freezes", disk_freezes, .codes = {CODE(NODE_DISK_ERROR)}},
    {"SMART reports a failure", smart_fails, .codes = {CODE(NODE_SMART_FAILING)}},
    {"other data fills a node's disk", other_data_fills_node, .codes = {CODE(NODE_FULL)}},
    {"other data fills a server's disk", other_data_fills_server, .codes = {CODE(SERVER_FULL)}},
    {"a server's disk freezes", server_disk_freezes, .codes = {CODE(SERVER_DISK_HUNG)}},
    {"a block is lost", block_is_lost, .codes = {CODE(DATA_LOST)}, .with_class = CODE(STRIPES_UNREADABLE)},
    {"a disk rots", disk_rots, .codes = {CODE(NODE_REPAIRED)}, .destroys = true},
    {"an index is corrupt", index_is_corrupt, .codes = {CODE(NODE_QUARANTINE)}, .destroys = true},
    {"an identity is corrupt", identity_is_corrupt, .codes = {CODE(NODE_QUARANTINE)}, .destroys = true},
    {"a database is corrupt", database_is_corrupt, .codes = {CODE(SERVER_QUARANTINE)}},
    {"a link between servers fails one way", server_link_fails, .codes = {CODE(SERVER_LINK_DOWN)}},
    {"a link between nodes fails one way", node_link_fails, .codes = {CODE(NODE_LINK_DOWN)}},
    {"a node loses large packets", node_has_small_mtu, .codes = {CODE(NODE_UNREACHABLE)}},
    {"a server loses large packets", server_has_small_mtu, .codes = {CODE(SERVER_LINK_DOWN)}},
    {"the user fills the cluster", user_fills_cluster, .codes = {CODE(CLUSTER_FULL)}},
    {"a disk is added", disk_is_added, .codes = {}},
};

/* ---- the story ---- */

/* Nodes that the operator has removed or given up are left alone. */
static struct store *pick_node(struct life_story *l, const struct store *apart)
{
    for (;;) {
        struct store *s = &l->c->stores[sim_below(&l->rng, l->c->opt.n_store)];

        if (s->server && cluster_store_holds(l->c, cluster_store_of(l->c, s->id)) &&
            (!apart || l->disks[s->id - 1].server != l->disks[apart->id - 1].server))
            return s;
    }
}

static struct target pick_target(struct life_story *l, uint64_t file)
{
    const unsigned server = (unsigned)sim_below(&l->rng, l->c->n_members), step = 1 + (unsigned)sim_below(&l->rng, l->c->n_members - 1);
    struct target t = {.l = l, .server = &l->c->members[server], .other = &l->c->members[(server + step) % l->c->n_members], .file = file};

    t.node = pick_node(l, NULL);
    t.peer = pick_node(l, t.node);
    return t;
}

static void strike(const struct trouble *trouble, struct target *t)
{
    cluster_log(t->l->c, "story: %s (node %u, peer %u, server %u, other %u, inode %" PRIu64 ")", trouble->name, t->node->id, t->peer->id,
                t->server->id, t->other->id, t->file);
    trouble->strike(t);
}

/* Two storage nodes that share no group never contact each other, so no daemon can know that their link is broken. */
static bool is_used(const struct life_story *l, const struct life_cut *cut)
{
    struct member *leader = cluster_leader(l->c);
    uint64_t from = 0, to = 0;

    for (const struct store *s = l->c->stores; s < l->c->stores + l->c->opt.n_store; s++) {
        from = s->node == cut->from ? cluster_store_of(l->c, s->id) : from;
        to = s->node == cut->to ? cluster_store_of(l->c, s->id) : to;
    }
    if (!leader || !from || !to)
        return true;
    FOR_EACH_GROUP(it, fsm_groups(meta_server_fsm(leader->server))) {
        if (map_is_voter(it.group, from) && map_is_voter(it.group, to))
            return true;
    }
    return false;
}

static const char *disk_trouble(const struct life_story *l, const struct store *s, const struct life_disk *disk)
{
    if (!cluster_store_of(l->c, s->id))
        return NULL;
    if (!sim_node_mounted(s->node))
        return "a node uses the system disk";
    if (!s->server || disk->dead || disk->frozen)
        return "a node or its disk does not work";
    return s->devices.n_disks ? "SMART still reports a failure" : NULL;
}

/* Returns a trouble that is still there, or NULL. */
static const char *remaining_trouble(const struct life_story *l)
{
    const char *left = l->twin.server ? "a daemon has the ID of another" : l->small_mtu ? "large packets are lost" : NULL;

    for (unsigned i = 0; i < l->c->opt.n_store && !left; i++)
        left = disk_trouble(l, &l->c->stores[i], &l->disks[i]);
    for (unsigned i = 0; i < l->c->n_members && !left; i++) {
        if (!l->c->members[i].server || l->meta_disks[i].frozen || l->meta_disks[i].other_data)
            left = "a metadata server or its disk does not work";
        else if (l->bad_key[i + 1] || l->bad_clock[i + 1])
            left = "a key file or a clock is wrong";
    }
    for (unsigned i = 0; i < CUTS_MAX && !left; i++)
        left = l->cuts[i].from && is_used(l, &l->cuts[i]) ? "a link is broken" : NULL;
    return left;
}

/* Some troubles take a while to be noticed, but status must not stay HEALTHY for longer. */
static void remove_troubles(struct life_story *l)
{
    uint64_t until = sim_now(l->c->s) + DETECTION_MS * NS_PER_MS;

    do {
        const unsigned before = l->actions;

        life_follow_advice(l);
        if (l->actions != before)
            until = sim_now(l->c->s) + DETECTION_MS * NS_PER_MS;
        if (remaining_trouble(l) && sim_now(l->c->s) > until)
            cluster_fail(l->c, "the cluster is HEALTHY, but %s", remaining_trouble(l));
    } while (remaining_trouble(l) && !l->c->failed);
}

/* A new client reads everything, because the old one has it cached. The scrub finds what only the trash and snapshots have lost. */
static void check_files(struct life_story *l)
{
    struct damaged *d;
    json_t *status;

    client_kill(&l->c->clients[0]);
    client_boot(&l->c->clients[0]);
    life_scrub(l);
    life_wait(l, 40000);
    life_follow_advice(l);
    if (l->c->failed)
        return;
    d = life_list_damage(l);
    status = life_status(l);
    if (life_read_files(l, &d->report) && !json_is_true(json_object_get(json_object_get(status, "cluster"), "losses_acknowledged")))
        cluster_fail(l->c, "the cluster is HEALTHY, but has lost data that nobody has acknowledged");
    json_decref(status);
    damaged_fini(d);
    free(d);
}

static uint64_t prepare(struct life_story *l, bool has_class)
{
    const uint64_t file = life_write_special(l, (enum life_kind)sim_below(&l->rng, FILE_KINDS));

    l->remedy = (unsigned)sim_below(&l->rng, 3);
    life_wait(l, has_class ? MIGRATION_MS : 6000);
    return file;
}

static void suffer_two(struct life_story *l, bool has_class)
{
    const uint64_t file = prepare(l, has_class);
    struct target targets[2];
    const struct trouble *drawn[2];
    unsigned destroyed = 0;

    for (unsigned i = 0; i < 2; i++)
        targets[i] = pick_target(l, file);
    for (unsigned i = 0; i < 2; i++)
        drawn[i] = &troubles[sim_below(&l->rng, ARRAY_SIZE(troubles))];
    for (unsigned i = 0; i < 2 && !l->c->failed; i++) {
        const struct trouble *trouble = drawn[drawn[1]->strike == user_fills_cluster ? 1 - i : i]; /* The other may block writes. */

        strike(trouble, &targets[i]);
        destroyed += trouble->destroys;
        life_wait(l, sim_below(&l->rng, 2) ? sim_below(&l->rng, 3000) : sim_below(&l->rng, 40000));
    }
    if (has_class && destroyed > 1)
        life_may_lose_file(0);
    remove_troubles(l);
    check_files(l);
}

static bool begin(struct life_story *l, uint64_t seed, bool verbose, bool has_class)
{
    const struct cluster_options opt = {.seed = seed, .n_meta = 3, .n_client = 1, .n = 3, .w = 2, .r = 2, .pg_count = 16, .ttl_ms = 60000,
                                        .faults = FAULT_FULL, .trash = 86400, .behind = true, .snapshots = true, .verbose = verbose};

    *l = (struct life_story){.c = cluster_new(&opt), .rng = sim_stream(seed, 2, 0)};
    for (uint64_t n = 3 + sim_below(&l->rng, 4); l->c->opt.n_store < n;) {
        const uint64_t bytes = life_random_disk(l);

        (void)life_install_disk(l, l->servers < 3 ? 0 : (unsigned)sim_below(&l->rng, l->servers + 1), bytes);
    }
    if (life_start(l))
        life_follow_advice(l);
    if (has_class && !l->c->failed)
        life_add_class(l);
    for (unsigned i = 0; i < FILES && !l->c->failed; i++)
        (void)life_write_file(l, DENSE_BYTES, 0);
    return !l->c->failed;
}

static bool end(struct life_story *l, const char *story)
{
    if (!l->c->failed)
        (void)life_write_file(l, DENSE_BYTES, 0);
    printf("seed=%" PRIu64 " %s %s disks=%u actions=%u seconds=%" PRIu64 " trace=%016" PRIx64 " %s\n", l->c->opt.seed, story,
           l->c->failed ? "FAILED" : "ok", l->c->opt.n_store, l->actions, (uint64_t)(sim_now(l->c->s) / NS_PER_S), sim_trace(l->c->s),
           l->c->why);
    fflush(stdout);
    return !l->c->failed;
}

bool life_troubles(uint64_t seed, bool verbose)
{
    struct life_story l;

    (void)begin(&l, seed, verbose, seed % 2);
    for (unsigned i = 0; i < ROUNDS && !l.c->failed; i++)
        suffer_two(&l, seed % 2);
    return end(&l, "troubles");
}

/* ---- one trouble ---- */

/* Returns how many errors and warnings status shows as entries of their own, and whether @code is one of them. */
static unsigned count_entries(const json_t *status, enum problem_code code, bool *ret_found)
{
    const json_t *p;
    unsigned n = 0;
    size_t i;

    json_array_foreach(json_object_get(status, "problems"), i, p) {
        if (!life_is_serious(p) || json_object_get(p, "cause"))
            continue;
        n++;
        *ret_found = *ret_found || strcmp(json_text(p, "code", ""), problem_code_words[code]) == 0;
    }
    return n;
}

static void await_entry(struct life_story *l, enum problem_code code)
{
    const uint64_t until = sim_now(l->c->s) + DETECTION_MS * NS_PER_MS;

    for (unsigned in_a_row = 0; in_a_row < 3 && !l->c->failed; life_wait(l, 2000)) {
        json_t *status = life_status(l);
        bool found = false;

        in_a_row = count_entries(status, code, &found) == 1 && found ? in_a_row + 1 : 0;
        if (sim_now(l->c->s) > until) {
            life_log_status(l, status);
            cluster_fail(l->c, "status does not show %s as the one problem", problem_code_words[code]);
        }
        json_decref(status);
    }
}

/* Routine work never makes the cluster unhealthy. */
static void watch_routine(struct life_story *l)
{
    for (unsigned ms = 0; ms < 20000 && !l->c->failed; ms += 100) {
        json_t *status = life_status(l);

        if (!json_is_true(json_object_get(status, "healthy"))) {
            life_log_status(l, status);
            cluster_fail(l->c, "routine work is shown as a problem");
        }
        json_decref(status);
        life_wait(l, 100);
    }
}

bool life_each_trouble(uint64_t seed, bool verbose)
{
    const struct trouble *trouble = &troubles[seed % ARRAY_SIZE(troubles)];
    const bool has_class = seed / ARRAY_SIZE(troubles) % 2;
    const enum problem_code shown = has_class && trouble->with_class ? trouble->with_class : trouble->codes[0];
    struct life_story l;

    if (begin(&l, seed, verbose, has_class)) {
        const uint64_t file = prepare(&l, has_class);
        struct target target = pick_target(&l, file);

        memset(l.seen, 0, sizeof l.seen);
        strike(trouble, &target);
        if (shown)
            await_entry(&l, shown);
        else if (!trouble->destroys)
            watch_routine(&l);
        remove_troubles(&l);
        check_files(&l);
    }
    for (size_t i = 1; i < CODES_MAX && trouble->codes[i] && !l.c->failed; i++) {
        if (!life_has_seen(&l, trouble->codes[i]))
            cluster_fail(l.c, "status has not shown %s", problem_code_words[trouble->codes[i]]);
    }
    return end(&l, trouble->name);
}
