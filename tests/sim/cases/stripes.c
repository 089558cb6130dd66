/* SPDX-License-Identifier: Apache-2.0 */
/* Implements stripes.h, except for the calls on a node's fiber. */
#include "sim/cases/stripes.h"

#include <stdio.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "common/base/le.h"
#include "common/base/log.h"
#include "meta/class/class.h"

enum { SSDS = 3, TRAPS_MAX = 64, BATCH_BLOCKS = ACTOR_READ_MAX / BLOCK_SIZE };

#define TRAP_NS (UINT64_C(1) << 52) /* Trap number n delays its messages by n times this, which is longer than any case. */
#define QUIET_NS (5 * NS_PER_S)

struct scene scene;

static struct {
    struct stripes_setup setup;
    struct trap traps[TRAPS_MAX];
    unsigned n_traps;
    uint64_t requested_at, blocks_written;
} stage;

/* ---- messages ---- */

static bool asks_for_classes(const struct wire_header *h, struct slice body)
{
    struct wire_arena arena = {0};
    struct ino_check_req req;
    const bool asks = h->type == MSG_INO_CHECK && h->kind == WIRE_REQUEST && wire_decode(body, &ino_check_req_schema, &arena, &req) == 0 &&
                      req.classes && !req.for_round;

    wire_arena_fini(&arena);
    return asks;
}

static uint64_t delay_of(void *arg TC_UNUSED, struct sim_node *from, struct sim_node *to, struct buf *head)
{
    struct wire_header h;
    struct slice body;

    ASSERT(wire_check_frame(slice_of(head->data, head->len), &h, &body) == 0);
    if (h.type >= MSG_FRAGMENT_LIST && h.type <= MSG_SPAN_ENCODE)
        stage.requested_at = sim_now(scene.c->s);
    for (unsigned i = 0; i < stage.n_traps; i++) {
        struct trap *t = &stage.traps[i];

        if (t->type != h.type || t->replies != (h.kind == WIRE_REPLY) || (t->from && node_at(t->from)->node != from) ||
            (t->to && node_at(t->to)->node != to))
            continue;
        if (t->skip) {
            t->skip--;
            continue;
        }
        t->caught++;
        if (!t->pass)
            return t->drop ? UINT64_MAX : (i + 1) * TRAP_NS;
    }
    return stage.setup.manual && asks_for_classes(&h, body) ? UINT64_MAX : 0;
}

struct trap *trap_set(struct trap t)
{
    ck_assert_uint_lt(stage.n_traps, TRAPS_MAX);
    stage.traps[stage.n_traps] = t;
    return &stage.traps[stage.n_traps++];
}

void trap_stop(struct trap *t)
{
    t->type = 0;
}

void trap_release(struct trap *t)
{
    const uint64_t from = (uint64_t)(t - stage.traps + 1) * TRAP_NS;

    trap_stop(t);
    sim_net_hasten(scene.c->s, from, from + TRAP_NS);
}

void finders_enable(bool on)
{
    stage.setup.manual = !on;
}

/* ---- the cluster ---- */

void stripes_abort(const char *why)
{
    cluster_dump_log();
    for (const struct known_stripe *st = scene.c->stripes ? scene.c->stripes->stripes : NULL; st; st = st->hh.next) {
        if (st->fragments)
            (void)fprintf(stderr, "%s\n", stripe_describe(st));
    }
    ck_abort_msg("%s", why);
}

void run_ms(uint64_t ms)
{
    scene_run(&scene, ms);
    if (scene.c->failed)
        stripes_abort(scene.c->why);
}

struct fsm *leader_state(void)
{
    AWAIT(true);
    return meta_server_fsm(cluster_leader(scene.c)->server);
}

/* Waits briefly, because a case may have cut a node off. */
static void await_maps(void)
{
    for (const struct store *s = scene.c->stores; s < scene.c->stores + scene.c->opt.n_store; s++) {
        for (unsigned ms = 0; ms < 400 && s->server; ms += AWAIT_STEP_MS) {
            const uint64_t epoch = fsm_map_epoch(leader_state());

            if (!storage_server_map(s->server) || storage_server_map(s->server)->epoch < epoch)
                run_ms(AWAIT_STEP_MS);
        }
    }
}

uint64_t class_code(enum class_op op, const char *name, uint32_t k, uint32_t m)
{
    struct class_req req = class_command(op, name, (struct layout_shape){k, m, stage.setup.separate ? DISK_HDD : DISK_ANY});

    req.after_s = stage.setup.after_s;
    req.uncompressed = stage.setup.uncompressed;
    OK(cluster_class(scene.c, &req));
    await_maps();
    return class_by_name(fsm_classes(leader_state()), req.name)->id;
}

static bool replicas_on_ssds(void)
{
    FOR_EACH_GROUP(it, fsm_groups(leader_state())) {
        for (uint32_t i = 0; !it.layout && i < it.group->n; i++) {
            if (node_of_store(it.group->voters[i]) > SSDS)
                return false;
        }
    }
    return true;
}

static void separate_disks(void)
{
    const struct class_req req = class_command(CLASS_EDIT, CLASS_DEFAULT_NAME, (struct layout_shape){.disks = DISK_SSD});

    for (uint32_t i = 1; i <= scene.stores; i++) {
        store_kill(node_at(i));
        node_at(i)->disk_kind = i <= SSDS ? DISK_SSD : DISK_HDD;
        store_boot(node_at(i));
    }
    run_ms(2000);
    OK(cluster_class(scene.c, &req));
    AWAIT(replicas_on_ssds());
}

uint64_t stripes_start(struct stripes_setup setup)
{
    const struct class_req set = {.op = CLASS_SET, .name = wire_str_of("archive"), .ino = INO_ROOT};
    uint64_t id;

    stage.setup = setup;
    stage.n_traps = 0;
    scene.stores = scene.stores ? scene.stores : MAX(setup.k + setup.m + setup.spares + (setup.separate ? SSDS : 0), 3U);
    scene.metas = scene.metas ? scene.metas : 1;
    scene.pgs = scene.pgs ? scene.pgs : 4;
    scene.snapshots = true;
    scene.tiny_stripes = !setup.real_sizes;
    scene.late = delay_of;
    ck_assert_msg(scene_start(&scene, MAX(setup.clients, 1U), NULL), "%s", scene.c->why);
    scene.c->opt.verbose = getenv("TC_VERBOSE") != NULL;
    if (scene.c->opt.verbose)
        log_setup(LOG_LEVEL_DEBUG, 2);
    stripe_oracle_start(scene.c, setup.grace_ms * NS_PER_MS);
    if (setup.separate)
        separate_disks();
    id = class_code(CLASS_ADD, "archive", setup.k, setup.m);
    OK(cluster_class(scene.c, &set));
    AWAIT(cluster_placed(scene.c));
    await_maps();
    return id;
}

struct store *node_at(uint32_t node)
{
    ASSERT(node >= 1 && node <= scene.c->opt.n_store);
    return &scene.c->stores[node - 1];
}

uint32_t node_of_store(uint64_t store)
{
    const struct fsm_store *known = fsm_store(leader_state(), store);

    return known ? known->node : 0;
}

uint32_t node_add(void)
{
    struct store *s = store_new(scene.c);

    s->disk_kind = stage.setup.separate ? DISK_HDD : DISK_ANY;
    store_boot(s);
    AWAIT(cluster_store_of(scene.c, s->id));
    return s->id;
}

void node_power_cut(uint32_t node)
{
    if (node_at(node)->server)
        store_kill(node_at(node));
    sim_disk_power_loss(sim_node_disk(node_at(node)->node), SIM_LOSS_ALL);
}

void node_lose_disk(uint32_t node)
{
    node_power_cut(node);
    sim_disk_erase(sim_node_disk(node_at(node)->node));
    stripe_oracle_update(scene.c);
}

void set_admin(uint32_t node, uint32_t admin)
{
    AWAIT(fsm_store(leader_state(), cluster_store_of(scene.c, node))->admin == admin || (cluster_say(scene.c, node, admin), false));
}

void node_isolate(uint32_t node, bool on)
{
    for (unsigned i = 0; cluster_node(scene.c, i); i++) {
        sim_net_cut(scene.c->s, node_at(node)->node, cluster_node(scene.c, i), on);
        sim_net_cut(scene.c->s, cluster_node(scene.c, i), node_at(node)->node, on);
    }
}

uint64_t group_of_span(uint64_t class_id, uint64_t ino, uint32_t span)
{
    return span_group(layout_of_class(fsm_classes(leader_state()), class_id), ino, span);
}

const struct map_pg *group_now(uint64_t group)
{
    return groups_find(fsm_groups(leader_state()), group);
}

uint32_t holder_at(uint64_t group, uint32_t position)
{
    return node_of_store(group_now(group)->voters[position]);
}

/* ---- files ---- */

struct change {
    const char *name;
    uint64_t ino;
    uint32_t first, blocks;
};

void client_reads_through_replicas(void)
{
    quorum_no_direct_reads(scene.c->clients[0].tc->link.quorum);
}

void as_client(actor_fn *fn, void *arg)
{
    struct cluster *c = scene.c;
    struct actor *a;

    AWAIT(c->clients[0].ready);
    a = actor_new(&c->clients[0], fn, arg);
    AWAIT(a->done);
    if (c->actors[c->n_actors - 1] == a) /* A case may need more than ACTORS_MAX of them. */
        actor_free(c->actors[--c->n_actors]);
}

static void do_write(struct actor *a)
{
    static uint8_t data[BATCH_BLOCKS * BLOCK_SIZE];
    const struct change *change = a->arg;
    struct tc_file *f;

    OK(a_open(a, change->ino, TC_OPEN_WRITE, &f));
    for (uint64_t done = 0; done < change->blocks; done += BATCH_BLOCKS) {
        const size_t len = MIN(change->blocks - done, (uint64_t)BATCH_BLOCKS) * BLOCK_SIZE;

        for (size_t at = 0; at < len; at += BLOCK_SIZE) {
            memset(data + at, (uint8_t)++stage.blocks_written, BLOCK_SIZE);
            put64(data + at, sim_mix(stage.blocks_written));
        }
        OK(a_write(a, f, data, len, (change->first + done) * BLOCK_SIZE, false));
    }
    OK(a_fsync(a, f));
    a_release(a, f, a->cl->kills);
}

static void do_create(struct actor *a)
{
    struct change *change = a->arg;

    OK(a_make(a, INO_ROOT, change->name, S_IFREG | 0644, true));
    change->ino = a->ino;
    do_write(a);
}

static void do_truncate(struct actor *a)
{
    const struct change *change = a->arg;

    OK(a_truncate(a, change->ino, (uint64_t)change->blocks * BLOCK_SIZE));
    OK(a_sync(a));
}

static void do_delete(struct actor *a)
{
    OK(a_lookup(a, INO_ROOT, ((struct change *)a->arg)->name));
    tc_forget(a->cl->tc, a->ino, UINT64_MAX);
    OK(a_unlink(a, INO_ROOT, ((struct change *)a->arg)->name, false));
    OK(a_sync(a));
}

static void do_snapshot(struct actor *a)
{
    OK(a_snapshot(a, INO_ROOT, ((struct change *)a->arg)->name));
}

static void do_snapshot_delete(struct actor *a)
{
    OK(a_snapshot_remove(a, INO_ROOT, ((struct change *)a->arg)->name));
}

uint64_t file_create(const char *name, uint32_t blocks)
{
    struct change change = {.name = name, .blocks = blocks};

    as_client(do_create, &change);
    return change.ino;
}

void file_write(uint64_t ino, uint32_t first, uint32_t blocks)
{
    as_client(do_write, &(struct change){.ino = ino, .first = first, .blocks = blocks});
}

void file_truncate(uint64_t ino, uint32_t blocks)
{
    as_client(do_truncate, &(struct change){.ino = ino, .blocks = blocks});
}

void file_delete(const char *name)
{
    as_client(do_delete, &(struct change){.name = name});
}

void snapshot_take(const char *name)
{
    as_client(do_snapshot, &(struct change){.name = name});
}

void snapshot_delete(const char *name)
{
    as_client(do_snapshot_delete, &(struct change){.name = name});
}

/* ---- fragments ---- */

struct census {
    uint64_t ino;
    uint32_t node, n;
    struct seen_fragment *items;
};

static void census_add(void *arg, const struct seen_fragment *f, struct slice header TC_UNUSED)
{
    struct census *all = arg;

    if ((all->ino && all->ino != f->key.ino) || (all->node && all->node != f->node))
        return;
    for (uint32_t i = 0; !f->row && i < all->n; i++) {
        if (all->items[i].node == f->node && strcmp(all->items[i].path, f->path) == 0)
            return;
    }
    all->items = tc_realloc(all->items, (all->n + 1) * sizeof(*f));
    all->items[all->n++] = *f;
}

static int fragment_order(const void *a, const void *b)
{
    const struct seen_fragment *x = a, *y = b;
    uint8_t keys[2][FRAGMENT_KEY_BYTES];
    const int order = slice_cmp(fragment_key_encode(&x->key, keys[0]), fragment_key_encode(&y->key, keys[1]));

    return order ? order : (int)x->node - (int)y->node;
}

static struct census census_take(uint64_t ino, uint32_t node)
{
    struct census all = {.ino = ino, .node = node, .items = tc_malloc(sizeof(*all.items))};

    stripe_oracle_update(scene.c);
    for (const struct known_stripe *st = scene.c->stripes->stripes; st; st = st->hh.next) {
        for (const struct known_fragment *f = st->fragments; f; f = f->next)
            census_add(&all, &f->seen, st->header.bytes);
    }
    for (uint32_t i = 1; i <= scene.c->opt.n_store; i++)
        probe_fragment_files(node_at(i), census_add, &all);
    qsort(all.items, all.n, sizeof(*all.items), fragment_order);
    return all;
}

uint32_t fragments_seen(uint64_t ino, uint32_t node, struct seen_fragment *out)
{
    struct census all = census_take(ino, node);

    ASSERT(!out || all.n <= SEEN_MAX);
    if (out)
        memcpy(out, all.items, all.n * sizeof(*out));
    free(all.items);
    return all.n;
}

uint32_t stripes_seen(uint64_t ino, struct seen_stripe *out)
{
    struct census all = census_take(ino, 0);
    uint32_t n = 0;

    for (struct seen_fragment *f = all.items; f < all.items + all.n; f++) {
        const struct known_stripe *st = stripe_find(scene.c->stripes, f->key);

        f->node = f->key.position = 0;
        if (n && fragment_order(f - 1, f) == 0)
            continue;
        ASSERT(!out || n < SEEN_MAX);
        if (out && st)
            out[n] = (struct seen_stripe){f->key, st->header, (uint32_t)__builtin_popcount(stripe_intact_positions(st)),
                                          stripe_is_complete(scene.c, st)};
        else if (out)
            out[n] = (struct seen_stripe){.key = f->key};
        n++;
    }
    free(all.items);
    return n;
}

struct seen_stripe only_stripe(uint64_t ino)
{
    static struct seen_stripe all[SEEN_MAX];

    if (stripes_seen(ino, all) != 1)
        stripes_abort("the file does not have exactly one stripe");
    return all[0];
}

struct seen_fragment only_fragment(uint64_t ino, uint32_t node)
{
    static struct seen_fragment all[SEEN_MAX];

    if (fragments_seen(ino, node, all) != 1)
        stripes_abort("the node does not have exactly one fragment");
    return all[0];
}

void fragment_corrupt(struct seen_fragment f)
{
    ck_assert(sim_disk_flip(sim_node_disk(node_at(f.node)->node), f.path, BLOCK_SIZE / 2, 1));
    stripe_oracle_update(scene.c);
}

void fragment_lose_file(struct seen_fragment f)
{
    struct sim_disk *disk = sim_node_disk(node_at(f.node)->node);

    if (!node_at(f.node)->server)
        sim_disk_reopen(disk);
    sim_disk_note_damage(disk, f.path);
    OK(vfs_unlink(sim_disk_vfs(disk), f.path));
    sim_disk_commit(disk);
    stripe_oracle_update(scene.c);
}

void fragment_corrupt_row(struct seen_fragment f)
{
    storage_server_checkpoint(node_at(f.node)->server); /* Otherwise the journal would restore the row. */
    run_ms(100);
    ck_assert(stripe_oracle_corrupt_row(scene.c, &f, true));
}

bool is_striped(uint64_t ino)
{
    return !stripes_missing(scene.c, ino);
}

bool is_sealed(uint64_t ino)
{
    return !stubs_missing(scene.c, ino);
}

void await_tidy(void)
{
    const char *why;

    for (unsigned waited = 0; (why = stripes_untidy(scene.c)); waited += 10 * AWAIT_STEP_MS) {
        if (waited >= PATIENCE_MS)
            stripes_abort(why);
        run_ms(UINT64_C(10) * AWAIT_STEP_MS);
    }
}

void await_quiet(void)
{
    stage.requested_at = sim_now(scene.c->s);
    AWAIT(sim_now(scene.c->s) >= MAX(stage.requested_at, scene.c->stripes->changed_at) + QUIET_NS);
}

struct contents {
    uint64_t ino, blocks;
    uint8_t *data;
};

static void do_read(struct actor *a)
{
    struct contents *file = a->arg;
    struct tc_file *f;

    OK(a_getattr(a, file->ino));
    file->blocks = (a->size + BLOCK_SIZE - 1) / BLOCK_SIZE;
    file->data = tc_calloc(file->blocks + 1, BLOCK_SIZE);
    OK(a_open(a, file->ino, TC_OPEN_READ, &f));
    for (uint64_t at = 0; at < file->blocks * BLOCK_SIZE; at += ACTOR_READ_MAX) {
        OK(a_read(a, f, at, ACTOR_READ_MAX));
        memcpy(file->data + at, a->data, a->len);
    }
    a_release(a, f, a->cl->kills);
}

static void mark_decoded(const struct contents *file, const struct known_stripe *st, bool *decoded)
{
    const uint8_t *blocks[STRIPE_BLOCKS_MAX];
    uint64_t sums[STRIPE_BLOCKS_MAX];
    struct fragment_set set = {0};
    const bool readable = st->key.ino == file->ino && stripe_read(scene.c, st, &set, blocks, sums);

    for (uint32_t i = 0; readable && i < st->header.n_blocks; i++) {
        const uint64_t b = (uint64_t)st->key.span * SPAN_BLOCKS + st->versions[i].block;

        if (b < file->blocks && memcmp(file->data + b * BLOCK_SIZE, blocks[i], BLOCK_SIZE) == 0)
            decoded[b] = true;
    }
    fragment_set_fini(&set);
}

void assert_decodes(uint64_t ino)
{
    struct contents file = {.ino = ino};
    bool *decoded;

    as_client(do_read, &file);
    decoded = tc_calloc(file.blocks + 1, sizeof(*decoded));
    for (const struct known_stripe *st = scene.c->stripes->stripes; st; st = st->hh.next)
        mark_decoded(&file, st, decoded);
    if (memchr(decoded, false, file.blocks))
        stripes_abort("some block of the file does not decode from fragments");
    free(decoded);
    free(file.data);
}
