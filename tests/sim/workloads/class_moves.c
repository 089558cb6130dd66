/* SPDX-License-Identifier: Apache-2.0 */
/*
 * In half of the swarm's runs with classes, an actor moves directories between two classes, while it deletes their files and takes and
 * deletes snapshots of them. In every run with classes, a class_follower checks that the notices cover each change of a file's class.
 */
#include <sys/stat.h>

#include "common/wire/messages/migration.h"
#include "sim/checks/class_follower.h"
#include "sim/classes.h"
#include "sim/workload.h"
#include "sim/workloads/stripe_work.h"

#define CHECK_NS (50 * NS_PER_MS)

enum { SHELVES = 2, BOXES = 2, SNAPSHOTS = 2 };
enum action { MOVE, SNAPSHOT, FILL_OR_EMPTY, ACTIONS };

/* Each run is a process of its own. The files are /library/SHELF/BOX/f, and the snapshots are those of /library. */
static struct {
    uint64_t top, shelves[SHELVES];
    struct box {
        uint64_t ino, file;
        unsigned shelf;
    } boxes[BOXES];
} library;

static const char *const names[] = {"0", "1"};

/* ---- The actor ---- */

static int make_directory(struct actor *a, uint64_t parent, const char *name, uint64_t *out)
{
    const int r = a_make(a, parent, name, S_IFDIR | 0755, true);

    *out = a->ino;
    return r;
}

static int set_up(struct actor *a)
{
    static const char *const classes[SHELVES] = {"archive", CLASS_DEFAULT_NAME};
    int r = make_directory(a, INO_ROOT, "library", &library.top);

    for (unsigned i = 0; r == 0 && i < SHELVES; i++)
        r = make_directory(a, library.top, names[i], &library.shelves[i]);
    for (unsigned i = 0; r == 0 && i < BOXES; i++) {
        library.boxes[i].shelf = 1;
        r = make_directory(a, library.shelves[1], names[i], &library.boxes[i].ino);
    }
    r = r < 0 ? r : a_sync(a);
    for (unsigned i = 0; r == 0 && i < SHELVES; i++) {
        struct class_req req = class_command(CLASS_SET, classes[i], (struct layout_shape){0});

        req.ino = library.shelves[i];
        cluster_say_class(a->c, &req);
    }
    return r;
}

/* The file is sparse, and just long enough to count as large. */
static int fill(struct actor *a, struct box *box)
{
    static const uint8_t block[BLOCK_SIZE] = {1};
    const uint64_t kills = a->cl->kills;
    int r = a_make(a, box->ino, "f", S_IFREG | 0644, false);
    struct handle h;

    if (r < 0 || kills != a->cl->kills)
        return r;
    box->file = a->ino;
    r = handle_open(a, &h, box->file, TC_OPEN_WRITE);
    if (r < 0 || kills != a->cl->kills)
        return r;
    r = a_write(a, h.f, block, sizeof(block), UNSTRIPED_MAX, false);
    if (r == 0 && kills == a->cl->kills)
        r = a_fsync(a, h.f);
    handle_close(a, &h);
    return r;
}

static int empty(struct actor *a, struct box *box)
{
    int r;

    tc_forget(a->cl->tc, box->file, UINT64_MAX);
    box->file = 0;
    r = a_unlink(a, box->ino, "f", false);
    return r == 0 && actor_ready(a) ? a_drop(a, box->ino, "f") : r;
}

static int act(struct actor *a)
{
    struct box *box = &library.boxes[sim_below(&a->rng, BOXES)];
    const char *name = names[box - library.boxes];
    int r;

    switch ((enum action)sim_below(&a->rng, ACTIONS)) {
    case MOVE:
        box->shelf = !box->shelf; /* If an unanswered move has not happened, the next one fails and corrects this. */
        return a_rename(a, library.shelves[!box->shelf], name, library.shelves[box->shelf], name, 0);
    case SNAPSHOT:
        name = names[sim_below(&a->rng, SNAPSHOTS)];
        r = a_snapshot(a, library.top, name);
        return r == -TC_E_EXIST && actor_ready(a) ? a_snapshot_remove(a, library.top, name) : r;
    default:
        return box->file ? empty(a, box) : fill(a, box);
    }
}

static void librarian(struct actor *a)
{
    if (!actor_ready(a) || outcome_unknown(a, set_up(a), "setting up the library"))
        return;
    while (!a->c->stopping && actor_ready(a)) {
        (void)outcome_unknown(a, act(a), "changing the library");
        actor_sleep(a, sim_below(&a->rng, 4 * CHECK_NS));
    }
}

/* ---- The check ---- */

static void follow(void *cluster)
{
    static struct class_follower node;
    static uint64_t applied;
    struct cluster *c = cluster;
    const struct member *leader = cluster_leader(c);

    if (leader && meta_server_applied(leader->server) > applied) {
        const char *fault = class_follower_check(&node, meta_server_fsm(leader->server));

        applied = meta_server_applied(leader->server);
        if (fault)
            cluster_fail(c, "%s", fault);
    }
    if (c->stopping)
        class_follower_reset(&node);
    else
        sim_at(c->s, sim_now(c->s) + CHECK_NS, follow, c);
}

void class_moves_start(struct cluster *c)
{
    if (c->opt.swarm && sim_mix(c->opt.seed) % 2)
        (void)actor_new(&c->clients[c->opt.n_client - 1], librarian, NULL);
    follow(c);
}
