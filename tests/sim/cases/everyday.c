/* SPDX-License-Identifier: Apache-2.0 */
/* Implements everyday.h. */
#include "sim/cases/everyday.h"

#include <stdio.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"

/* The directories in depth-first order. */
static const struct {
    unsigned depth;
    const char *name;
    uint64_t files;
} shape[] = {
    {1, "asyncio", 33}, {2, "cache", 33}, {1, "concurrent", 1}, {2, "cache", 1}, {2, "futures", 4}, {3, "cache", 4},
    {1, "email", 21}, {2, "cache", 20}, {2, "mime", 9}, {3, "cache", 9}, {1, "html", 3}, {2, "cache", 3},
    {1, "http", 5}, {2, "cache", 5}, {1, "importlib", 9}, {2, "cache", 9}, {2, "metadata", 7}, {3, "cache", 7},
    {2, "resources", 8}, {3, "cache", 8}, {1, "json", 5}, {2, "cache", 5}, {1, "logging", 3}, {2, "cache", 3},
    {1, "multiprocessing", 21}, {2, "cache", 21}, {2, "dummy", 2}, {3, "cache", 2}, {1, "urllib", 6}, {2, "cache", 6},
    {1, "xml", 1}, {2, "cache", 1}, {2, "dom", 8}, {3, "cache", 8}, {2, "etree", 5}, {3, "cache", 5},
    {2, "parsers", 2}, {3, "cache", 2}, {2, "sax", 6}, {3, "cache", 6},
};

const char *everyday_name(unsigned n)
{
    static char name[16];

    snprintf(name, sizeof name, "f%05u", n);
    return name;
}

void everyday_make_files(struct actor *a, uint64_t dir, unsigned n, size_t bytes)
{
    uint8_t *data = tc_malloc(bytes);
    struct tc_file *f;

    for (unsigned k = 0; k < n; k++) {
        ck_assert_int_eq(a_make(a, dir, everyday_name(k), S_IFREG | 0644, true), 0);
        memset(data, (uint8_t)a->ino, bytes);
        ck_assert(a_open(a, a->ino, TC_OPEN_WRITE, &f) == 0 && a_write(a, f, data, bytes, 0, false) == 0);
        a_release(a, f, a->cl->kills);
    }
    free(data);
}

void everyday_make_tree(struct actor *a)
{
    struct scene *s = a->arg;
    uint64_t path[4] = {0};

    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "tree", S_IFDIR | 0755, true), 0);
    s->ino = path[0] = a->ino;
    for (unsigned k = 0; k < ARRAY_SIZE(shape); k++) {
        ck_assert_int_eq(a_make(a, path[shape[k].depth - 1], shape[k].name, S_IFDIR | 0755, true), 0);
        path[shape[k].depth] = a->ino;
        everyday_make_files(a, a->ino, (unsigned)shape[k].files, EVERYDAY_FILE_BYTES);
    }
}

static struct {
    actor_fn *fn;
    uint64_t took_ns;
} timed;

static void run_timed(struct actor *a)
{
    uint64_t began;

    ck_assert(actor_ready(a));
    began = sim_now(a->c->s);
    timed.fn(a);
    timed.took_ns = sim_now(a->c->s) - began;
}

unsigned everyday_round_trips(struct scene *s, unsigned client, actor_fn *fn)
{
    timed.fn = fn;
    ck_assert_msg(scene_wait(s, &actor_new(&s->c->clients[client], run_timed, s)->done, 300000), "it did not finish: %s", s->c->why);
    return (unsigned)(timed.took_ns / EVERYDAY_RTT_NS);
}

static void on_unmounted(void *arg, int status)
{
    ck_assert_int_eq(status, 0);
    *(bool *)arg = true;
}

void everyday_start(struct scene *s, unsigned clients, actor_fn *prepare)
{
    bool unmounted = false;

    s->behind = true;
    ck_assert(scene_start(s, clients + 1, NULL));
    for (unsigned k = 0; k <= clients; k++)
        s->c->clients[k].tc->link.read_anywhere = false; /* as in a mount with the default options */
    (void)everyday_round_trips(s, clients, prepare);
    tc_client_shutdown(s->c->clients[clients].tc, 30000, on_unmounted, &unmounted);
    ck_assert(scene_wait(s, &unmounted, 30000));
    for (unsigned from = 0; cluster_node(s->c, from); from++) {
        for (unsigned to = 0; cluster_node(s->c, to); to++)
            sim_net_lag(s->c->s, cluster_node(s->c, from), cluster_node(s->c, to), EVERYDAY_RTT_NS / 2);
    }
    scene_run(s, 2000);
}

void everyday_read(struct actor *a, uint64_t dir, const char *name)
{
    struct tc_file *f;

    ck_assert(a_lookup(a, dir, name) == 0 && a_open(a, a->ino, TC_OPEN_READ, &f) == 0 && a_read(a, f, 0, a->size) == 0);
    ck_assert(a->len == a->size && a->data[0] == (uint8_t)a->ino && memcmp(a->data, a->data + 1, a->len - 1) == 0);
    a_release(a, f, a->cl->kills);
}

struct listing {
    struct actor_entry *entries;
    unsigned n;
    uint64_t cookie;
    bool answered, eof;
};

static void on_entries(void *arg, int status, const struct tc_dirent *e, unsigned n, bool eof)
{
    struct listing *l = arg;

    ck_assert_int_eq(status, 0);
    l->entries = tc_realloc(l->entries, (l->n + n + 1) * sizeof(*l->entries));
    for (unsigned k = 0; k < n; k++) {
        l->cookie = e[k].cookie;
        if (e[k].cookie <= 2) /* "." and ".." */
            continue;
        l->entries[l->n] = (struct actor_entry){.ino = e[k].ino, .mode = e[k].mode};
        snprintf(l->entries[l->n++].name, ACTOR_NAME_MAX, "%.*s", (int)e[k].name.n, e[k].name.p);
    }
    l->eof = eof;
    l->answered = true;
}

struct actor_entry *everyday_list(struct actor *a, uint64_t dir, unsigned *ret_n)
{
    struct listing l = {0};

    while (!l.eof) {
        l.answered = false;
        (void)tc_readdir(a->cl->tc, dir, l.cookie, 200, true, on_entries, &l);
        while (!l.answered)
            actor_sleep(a, 50 * NS_PER_US);
    }
    *ret_n = l.n;
    return l.entries;
}

void everyday_walk(struct actor *a, uint64_t dir, everyday_visit_fn *before, everyday_visit_fn *after)
{
    struct actor_entry *entries;
    unsigned n;

    tc_dir_open(a->cl->tc, dir);
    entries = everyday_list(a, dir, &n);
    for (unsigned k = 0; k < n; k++) {
        ck_assert_int_eq(a_lookup(a, dir, entries[k].name), 0);
        if (before)
            before(a, dir, &entries[k]);
        if (S_ISDIR(entries[k].mode))
            everyday_walk(a, entries[k].ino, before, after);
        if (after)
            after(a, dir, &entries[k]);
    }
    free(entries);
    tc_dir_close(a->cl->tc, dir);
}
