/* SPDX-License-Identifier: Apache-2.0 */
/* The machines of sim-life: their disks, key files, clocks and network, and what systemd does on them (see life.h). */
#include <inttypes.h>
#include <stdio.h>

#include "sim/actor.h"
#include "sim/classes.h"
#include "sim/programs/life.h"

#define SYSTEM_DISK_BYTES (400 * MIB)
#define MTU 1500u
#define COMMAND_NS (300 * NS_PER_S)

static struct life_disk *disk_of(struct life_story *l, const struct store *s)
{
    return &l->disks[s->id - 1];
}

void life_wait(struct life_story *l, uint64_t ms)
{
    cluster_run_until(l->c, sim_now(l->c->s) + ms * NS_PER_MS);
}

/* ---- daemons ---- */

void life_stop_node(struct store *s)
{
    s->down = true;
    if (s->server)
        store_kill(s);
}

void life_stop_server(struct member *m)
{
    m->down = true;
    if (m->server)
        member_kill(m);
}

void life_start_node(struct life_story *l, struct store *s)
{
    s->down = l->bad_key[disk_of(l, s)->server] || (disk_of(l, s)->dead && sim_node_mounted(s->node));
    if (!s->down && !s->server)
        store_boot(s);
}

void life_start_server(struct life_story *l, struct member *m)
{
    m->down = l->bad_key[m->id];
    if (!m->down && !m->server)
        member_boot(m);
}

/* Daemons that exit are restarted. A deleted file frees its space when the filesystem commits. */
static void every_second(void *arg)
{
    struct life_story *l = arg;
    struct cluster *c = l->c;

    for (unsigned i = 0; i < c->opt.n_meta + c->opt.n_store; i++)
        sim_disk_commit(sim_node_disk(cluster_node(c, i)));
    for (struct member *m = c->members; m < c->members + c->n_members; m++) {
        if (!m->server && !m->down)
            life_start_server(l, m);
    }
    for (struct store *s = c->stores; s < c->stores + c->opt.n_store; s++) {
        if (!s->server && !s->down && !s->refused)
            life_start_node(l, s);
    }
    sim_at(c->s, sim_now(c->s) + NS_PER_S, every_second, l);
}

/* ---- disks ---- */

uint64_t life_random_disk(struct life_story *l)
{
    return (64 + sim_below(&l->rng, sim_below(&l->rng, 4) ? 64 : 256)) * MIB;
}

struct store *life_install_disk(struct life_story *l, unsigned server, uint64_t bytes)
{
    struct store *s = store_new(l->c);

    disk_of(l, s)->server = server ? server : ++l->servers;
    snprintf(s->zone, sizeof s->zone, "m%u", disk_of(l, s)->server);
    s->disk_bytes = bytes;
    s->root_below = true;
    cluster_log(l->c, "story: node %u has %" PRIu64 " MiB on %s", s->id, bytes / MIB, s->zone);
    return s;
}

void life_add_disk(struct life_story *l, unsigned server, uint64_t bytes)
{
    life_start_node(l, life_install_disk(l, server, bytes));
}

void life_mount(struct life_story *l, struct store *s, bool mounted)
{
    life_stop_node(s);
    if (mounted != sim_node_mounted(s->node)) {
        disk_of(l, s)->bytes = mounted ? disk_of(l, s)->bytes : s->disk_bytes;
        s->disk_bytes = mounted ? disk_of(l, s)->bytes : SYSTEM_DISK_BYTES;
    }
    sim_node_mount(s->node, mounted, SYSTEM_DISK_BYTES);
    life_start_node(l, s);
}

void life_swap_disk(struct life_story *l, struct store *s)
{
    const uint64_t bytes = sim_node_mounted(s->node) ? s->disk_bytes : disk_of(l, s)->bytes, old = cluster_store_of(l->c, s->id);

    life_stop_node(s);
    sim_node_mount(s->node, true, 0);
    for (unsigned op = 0; op < SIM_DISK_OPS; op++)
        sim_disk_break(sim_node_disk(s->node), op, 0);
    if (disk_of(l, s)->other_data)
        sim_disk_others(sim_node_disk(s->node), false);
    sim_disk_erase(sim_node_disk(s->node));
    sim_node_freeze_disk(s->node, false);
    *disk_of(l, s) = (struct life_disk){.server = disk_of(l, s)->server, .lost_store = old};
    s->devices = (struct node_devices){0};
    s->disk_bytes = sim_below(&l->rng, 2) ? bytes : life_random_disk(l);
    life_start_node(l, s);
}

void life_lose_disk(struct life_story *l, struct store *s)
{
    disk_of(l, s)->dead = true;
    disk_of(l, s)->lost_store = cluster_store_of(l->c, s->id);
}

/* Every cluster of the stories has three servers, which is enough for 2+1. */
void life_add_class(struct life_story *l)
{
    struct class_req req = class_command(CLASS_ADD, "archive", (struct layout_shape){.k = 2, .m = 1});
    int r;

    req.uncompressed = true; /* The disks would never fill up otherwise. */
    r = cluster_class(l->c, &req);
    if (r == 0)
        r = cluster_class(l->c, &(struct class_req){.op = CLASS_SET, .name = req.name, .ino = INO_ROOT});
    if (r < 0)
        cluster_fail(l->c, "the class is refused: %s", tc_error_name(r));
}

/* ---- what the daemons of a server share ---- */

static struct sim_node *daemon_on(struct life_story *l, unsigned server, unsigned i)
{
    if (i == l->c->opt.n_store)
        return server <= l->c->n_members ? l->c->members[server - 1].node : NULL;
    return l->disks[i].server == server ? l->c->stores[i].node : NULL;
}

void life_set_key(struct life_story *l, unsigned server, bool bad)
{
    l->bad_key[server] = bad;
    for (unsigned i = 0; i <= l->c->opt.n_store; i++) {
        if (daemon_on(l, server, i))
            sim_node_set_key_trouble(daemon_on(l, server, i), bad ? "/etc/tercet/key is the client key c1" : NULL);
    }
}

void life_set_clock(struct life_story *l, unsigned server, int64_t offset_ns)
{
    l->bad_clock[server] = offset_ns != 0;
    for (unsigned i = 0; i <= l->c->opt.n_store; i++) {
        if (daemon_on(l, server, i))
            sim_node_set_wall(daemon_on(l, server, i), offset_ns);
    }
}

/* ---- the network ---- */

static uint64_t drop_large(void *arg, struct sim_node *from, struct sim_node *to, struct buf *head)
{
    const struct life_story *l = arg;
    struct wire_header h = {0};

    if (from != l->small_mtu && to != l->small_mtu)
        return 0;
    (void)!wire_peek_header(slice_of(head->data, head->len), &h);
    return head->len + h.payload_len > MTU ? UINT64_MAX : 0;
}

void life_cut(struct life_story *l, struct sim_node *from, struct sim_node *to)
{
    struct life_cut *cut = l->cuts;

    while (cut->from)
        cut++;
    ASSERT(cut < l->cuts + CUTS_MAX - 1);
    *cut = (struct life_cut){from, to};
    sim_net_cut(l->c->s, from, to, true);
}

bool life_repair_network(struct life_story *l, struct sim_node *a, struct sim_node *b)
{
    bool any = l->small_mtu && (l->small_mtu == a || l->small_mtu == b);

    l->small_mtu = any ? NULL : l->small_mtu;
    for (struct life_cut *cut = l->cuts; cut < l->cuts + CUTS_MAX; cut++) {
        if (cut->from && ((cut->from == a && (!b || cut->to == b)) || (cut->to == a && (!b || cut->from == b)))) {
            sim_net_cut(l->c->s, cut->from, cut->to, false);
            *cut = (struct life_cut){0};
            any = true;
        }
    }
    return any;
}

/* ---- commands ---- */

static struct operation {
    int (*fn)(struct fiber *f, void *arg);
    void *arg;
    struct fiber *f; /* NULL once it has ended */
    int status;
} command;

static int command_main(struct fiber *f, void *arg TC_UNUSED)
{
    command.f = f;
    command.status = command.fn(f, command.arg);
    command.f = NULL;
    return 0;
}

static bool command_has_ended(struct cluster *c TC_UNUSED)
{
    return !command.f;
}

int life_command(struct life_story *l, int (*fn)(struct fiber *f, void *arg), void *arg)
{
    struct fibers set = {.env = l->observer};

    command = (struct operation){.fn = fn, .arg = arg, .status = -TC_E_DEADLINE};
    ASSERT(fiber_start(&set, command_main, NULL) == 0);
    if (!cluster_run(l->c, sim_now(l->c->s) + COMMAND_NS, command_has_ended))
        cluster_fail(l->c, "a command hangs");
    fibers_fini(&set);
    return command.status;
}

bool life_start(struct life_story *l)
{
    for (unsigned i = 0; i < l->c->n_members; i++)
        tool_members_add(&l->members, l->c->members[i].id, l->c->members[i].endpoint);
    l->observer = sim_node_boot(sim_node_new(l->c->s, "observer"));
    sim_net_set_late(l->c->s, drop_large, l);
    if (!cluster_start(l->c))
        return false;
    every_second(l);
    if (l->c->opt.n_client)
        actor_new(&l->c->clients[0], life_user_main, NULL);
    return true;
}
