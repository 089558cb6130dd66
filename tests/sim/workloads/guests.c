/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The workloads of guests, which are clients whose keys get revoked. A writer has its own directory, in which it alternately appends a cell
 * to a file and creates a file, and syncs each. A reader reads the files of others, and must not be able to create anything. A guest whose
 * key is confined to a share acts like a writer, and must not see the root. All of them keep trying after they have been refused.
 */
#include "sim/workloads/guests.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "sim/keyring.h"

#define TRIES_NS (20 * NS_PER_MS)

static void on_ready(void *arg, int status)
{
    struct guest *g = arg;

    g->cl.ready = status == 0;
    cluster_log(g->cl.c, "guest %s ready: %s", g->name, tc_error_name(status));
}

static void fill(const struct guest *g, uint32_t n, uint8_t cell[GUEST_CELL])
{
    for (uint32_t i = 0; i < GUEST_CELL; i++)
        cell[i] = (uint8_t)(g->cl.index * 31 + n * 7 + i / 64 + 1);
}

static bool goes_on(const struct actor *a)
{
    return !a->c->stopping && !a->c->failed && a->cl->tc;
}

static int begin_file(struct actor *a, struct guest *g, struct tc_file **ret_file)
{
    int r = a_make(a, tc_client_root(a->cl->tc), g->name, S_IFDIR | 0755, true);
    uint64_t dir = a->ino;

    if (r == 0)
        r = a_make(a, dir, "f", S_IFREG | 0644, true);
    if (r == 0)
        r = a_open(a, a->ino, TC_OPEN_READ | TC_OPEN_WRITE, ret_file);
    if (r == 0)
        r = a_sync(a);
    if (r == 0)
        g->dir = dir;
    return r;
}

static const char *name_of(uint32_t n, char ret[16])
{
    snprintf(ret, 16, "n%u", n);
    return ret;
}

static void write_on(struct actor *a, struct guest *g)
{
    uint8_t cell[GUEST_CELL];
    struct tc_file *f;
    char name[16];
    int r = begin_file(a, g, &f);

    for (uint32_t n = 0; r == 0 && n < GUEST_CELLS_MAX && goes_on(a); n++) {
        fill(g, n, cell);
        r = a_write(a, f, cell, sizeof cell, (uint64_t)n * GUEST_CELL, false);
        if (r == 0)
            r = a_fsync(a, f);
        if (r == 0) {
            g->cells = n + 1;
            r = a_make(a, g->dir, name_of(n, name), S_IFREG | 0644, true);
        }
        if (r == 0)
            r = a_sync(a);
        if (r == 0) {
            g->names = n + 1;
            actor_sleep(a, sim_latency(&a->rng, 10 * NS_PER_MS));
        }
    }
}

static void read_one(struct actor *a)
{
    struct actor_entry e;
    struct tc_file *f;
    uint64_t kills = a->cl->kills;

    if (a_list(a, tc_client_root(a->cl->tc)) || !a->n_entries)
        return;
    e = a->entries[sim_below(&a->rng, a->n_entries)];
    if (!S_ISREG(e.mode) || a_open(a, e.ino, TC_OPEN_READ, &f))
        return;
    if (a_read(a, f, 0, 8192) == -TC_E_PERM)
        cluster_fail(a->c, "a guest may open a file, and not read it");
    a_release(a, f, kills);
}

static void guest_main(struct actor *a)
{
    struct guest *g = a->arg;

    if (!actor_ready(a))
        return;
    if (g->kind == GUEST_OF_SHARE && a_getattr(a, INO_ROOT) == 0)
        cluster_fail(a->c, "%s, whose key is for one directory, sees the root", g->name);
    if (g->kind != GUEST_READER && a->cl->tc)
        write_on(a, g);
    while (goes_on(a)) {
        if (a->cl->ready)
            read_one(a);
        if (goes_on(a) && a->cl->ready && a_make(a, tc_client_root(a->cl->tc), "no", S_IFDIR | 0755, false) == 0 && g->kind == GUEST_READER)
            cluster_fail(a->c, "%s made a directory, and may only read", g->name);
        actor_sleep(a, TRIES_NS);
    }
}

void guest_boot(struct guest *g, uint64_t key)
{
    struct cluster *c = g->cl.c;
    const char *members[MEMBERS_MAX];
    struct tc_client_config cfg = {.members = members, .name = g->name, .wait_ms = UINT64_MAX,
                                   .names = c->opt.behind ? TC_NAMES_BEHIND : TC_NAMES_SYNCED};

    for (unsigned i = 0; i < c->n_members; i++)
        if (c->members[i].in)
            members[cfg.n_members++] = c->members[i].endpoint;
    g->key = key;
    keyring_show(g->cl.node, key, 1);
    if (tc_client_open(sim_node_boot(g->cl.node), &cfg, on_ready, g, &g->cl.tc))
        cluster_fail(c, "guest %s does not open", g->name);
    else
        actor_new(&g->cl, guest_main, g);
}

void guest_kill(struct guest *g)
{
    g->gone = true;
    if (!g->cl.tc)
        return;
    g->cl.kills++;
    g->cl.ready = false;
    sim_node_kill(g->cl.node);
    tc_client_free(g->cl.tc);
    g->cl.tc = NULL;
    actors_killed(&g->cl);
}

void guest_verify(struct actor *a, const struct guest *g, uint64_t above)
{
    uint8_t cell[GUEST_CELL];
    struct tc_file *f;
    char name[16];
    int r = a_lookup(a, above, g->name);
    uint64_t dir = a->ino;

    for (uint32_t n = 0; r == 0 && n < g->names; n++)
        r = a_lookup(a, dir, name_of(n, name));
    if (r == 0)
        r = a_lookup(a, dir, "f");
    if (r == 0)
        r = a_open(a, a->ino, TC_OPEN_READ, &f);
    if (r == 0)
        r = a_read(a, f, 0, (size_t)g->cells * GUEST_CELL);
    if (r != 0 || a->len != (size_t)g->cells * GUEST_CELL) {
        cluster_fail(a->c, "what %s had synced is not there: %s, %zu bytes of %u", g->name, tc_error_name(r), a->len, g->cells * GUEST_CELL);
        return;
    }
    for (uint32_t n = 0; n < g->cells; n++) {
        fill(g, n, cell);
        if (memcmp(cell, a->data + (size_t)n * GUEST_CELL, GUEST_CELL) != 0)
            cluster_fail(a->c, "cell %u of %s is not what was synced", n, g->name);
    }
    a_release(a, f, a->cl->kills);
}
