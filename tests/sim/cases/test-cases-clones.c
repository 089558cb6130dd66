/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for clones (PROTOCOL 16). They check what a clone contains after its source is changed or deleted, which previous version
 * a truncation leaves in the trash, and what becomes of a cloned tree if the client or the leader dies while creating it.
 */
#include <string.h>
#include <sys/stat.h>

#include "sim/scene.h"
#include "sim/workload.h"

enum { SIZE = 5 * BLOCK_SIZE + 100, TREE_FILES = 300 };
#define TRIMS_NS (8 * NS_PER_S) /* by then orphans are reaped, and stores have trimmed */

struct play {
    struct scene s;
    void (*script)(struct actor *a, struct play *p);
    uint64_t root, id;
    const char *failed;
    bool ended;
};

#define STEP(p, call)                \
    do {                             \
        if (!(p)->failed && (call))  \
            (p)->failed = #call;     \
    } while (0)

static int file_open(struct actor *a, uint64_t dir, const char *name, struct tc_file **ret)
{
    int r = a_make(a, dir, name, S_IFREG | 0644, false);

    return r ? r : a_open(a, a->ino, TC_OPEN_READ | TC_OPEN_WRITE, ret);
}

/* Not synced. */
static int fill(struct actor *a, uint64_t dir, const char *name, int byte, uint64_t off, size_t len)
{
    uint8_t data[SIZE];
    struct tc_file *f;
    int r = file_open(a, dir, name, &f);

    if (r)
        return r;
    memset(data, byte, len);
    r = a_write(a, f, data, len, off, false);
    a_release(a, f, a->cl->kills);
    return r;
}

static int cut(struct actor *a, uint64_t dir, const char *name, uint64_t size)
{
    int r = a_lookup(a, dir, name);

    return r ? r : a_truncate(a, a->ino, size);
}

static int share(struct actor *a, uint64_t dir, const char *from, const char *to, uint64_t off, uint64_t len)
{
    struct tc_file *in, *out;
    int r = file_open(a, dir, from, &in);

    if (r == 0)
        r = file_open(a, dir, to, &out);
    if (r)
        return r;
    r = a_clone(a, out, in, off, len);
    a_release(a, in, a->cl->kills);
    a_release(a, out, a->cl->kills);
    return r;
}

/* The file has SIZE bytes: @first up to @until, then @rest. */
static int reads(struct actor *a, uint64_t dir, const char *name, int first, size_t until, int rest)
{
    struct tc_file *f;
    int r = a_lookup(a, dir, name);

    if (r == 0)
        r = a_open(a, a->ino, TC_OPEN_READ, &f);
    if (r)
        return r;
    r = a_read(a, f, 0, SIZE + 1);
    for (size_t at = 0; r == 0 && at < SIZE; at++)
        r = a->len == SIZE && a->data[at] == (at < until ? first : rest) ? 0 : -TC_E_DAMAGED;
    a_release(a, f, a->cl->kills);
    return r;
}

static void play_main(struct actor *a)
{
    struct play *p = a->arg;

    if (!actor_ready(a))
        return;
    actor_sleep(a, 2 * NS_PER_S); /* a keepalive says that there may be clones */
    p->root = tc_client_root(a->cl->tc);
    p->script(a, p);
    p->ended = true;
}

static void run(struct play *p, unsigned client, void (*script)(struct actor *a, struct play *p))
{
    p->script = script;
    p->ended = false;
    actor_new(&p->s.c->clients[client], play_main, p);
    ck_assert(scene_wait(&p->s, &p->ended, 400000));
    ck_assert_msg(!p->failed, "%s", p->failed);
    ck_assert(!p->s.c->failed);
}

static void run_alone(unsigned trash, void (*script)(struct actor *a, struct play *p))
{
    struct play p = {.s = {.trash = trash}};

    ck_assert(scene_start(&p.s, 1, NULL));
    run(&p, 0, script);
    cluster_free(p.s.c);
}

/* ---- files ---- */

static void source_changes(struct actor *a, struct play *p)
{
    STEP(p, fill(a, p->root, "a", 'a', 0, SIZE));
    STEP(p, share(a, p->root, "a", "b", 0, SIZE));
    STEP(p, fill(a, p->root, "a", 'x', 0, SIZE));
    STEP(p, a_sync(a));
    STEP(p, reads(a, p->root, "b", 'a', SIZE, 0));
    STEP(p, a_unlink(a, p->root, "a", false));
    actor_sleep(a, TRIMS_NS);
    STEP(p, fill(a, p->root, "b", 'b', 0, 5000));
    STEP(p, reads(a, p->root, "b", 'b', 5000, 'a'));
}

START_TEST(outlives_its_source)
{
    run_alone(0, source_changes);
}
END_TEST

/* No store hears of the trim: the old blocks are still there. */
static void target_had_data(struct actor *a, struct play *p)
{
    STEP(p, fill(a, p->root, "a", 'a', 0, SIZE));
    STEP(p, fill(a, p->root, "b", 'x', 0, SIZE));
    STEP(p, a_sync(a));
    p->s.holds[0] = (struct hold){.type = MSG_STORE_BEAT, .kind = WIRE_REPLY, .ns = UINT64_MAX, .times = 30};
    STEP(p, cut(a, p->root, "b", 0));
    STEP(p, share(a, p->root, "a", "b", 0, SIZE));
    STEP(p, fill(a, p->root, "b", 'b', 0, 1));
    STEP(p, reads(a, p->root, "b", 'b', 1, 'a'));
}

START_TEST(over_old_blocks)
{
    run_alone(0, target_had_data);
}
END_TEST

static void cut_and_grown(struct actor *a, struct play *p)
{
    STEP(p, fill(a, p->root, "a", 'a', 0, SIZE));
    STEP(p, share(a, p->root, "a", "b", 0, SIZE));
    STEP(p, cut(a, p->root, "b", 9000));
    STEP(p, cut(a, p->root, "b", SIZE));
    STEP(p, share(a, p->root, "b", "c", 0, SIZE));
    STEP(p, share(a, p->root, "a", "d", 0, 5000));
    STEP(p, cut(a, p->root, "d", SIZE));
    STEP(p, reads(a, p->root, "b", 'a', 9000, 0));
    STEP(p, reads(a, p->root, "c", 'a', 9000, 0));
    STEP(p, reads(a, p->root, "d", 'a', 5000, 0));
    STEP(p, reads(a, p->root, "a", 'a', SIZE, 0));
}

START_TEST(zeros_behind_a_cut)
{
    run_alone(0, cut_and_grown);
}
END_TEST

/* As cp(1) does it: from one piece of data to the next. A gap that has data is not passed. */
static void sparse(struct actor *a, struct play *p)
{
    const uint64_t far = UINT64_C(1) << 40;
    struct tc_file *f = NULL;

    STEP(p, fill(a, p->root, "a", 'a', 0, 2 * (size_t)BLOCK_SIZE));
    STEP(p, fill(a, p->root, "a", 'a', far, BLOCK_SIZE));
    STEP(p, share(a, p->root, "a", "b", 0, BLOCK_SIZE));
    STEP(p, share(a, p->root, "a", "b", far, BLOCK_SIZE) != -TC_E_OPNOTSUPP);
    STEP(p, share(a, p->root, "a", "b", BLOCK_SIZE, BLOCK_SIZE));
    STEP(p, share(a, p->root, "a", "b", far, BLOCK_SIZE));
    STEP(p, fill(a, p->root, "a", 'x', far, BLOCK_SIZE));
    STEP(p, a_unlink(a, p->root, "a", false));
    actor_sleep(a, TRIMS_NS);
    STEP(p, file_open(a, p->root, "b", &f));
    STEP(p, a_seek(a, f, 0, true) || a->off != 2 * (uint64_t)BLOCK_SIZE);
    STEP(p, a_seek(a, f, a->off, false) || a->off != far);
    STEP(p, a_read(a, f, far, BLOCK_SIZE) || a->len != BLOCK_SIZE || a->data[0] != 'a');
}

START_TEST(holes_stay_holes)
{
    run_alone(0, sparse);
}
END_TEST

static void snapshot_has_it(struct actor *a, struct play *p)
{
    uint64_t view;

    STEP(p, fill(a, p->root, "a", 'a', 0, SIZE));
    STEP(p, share(a, p->root, "a", "b", 0, SIZE));
    STEP(p, a_unlink(a, p->root, "a", false));
    STEP(p, a_snapshot(a, p->root, "s"));
    view = a->ino;
    STEP(p, cut(a, p->root, "b", 0));
    actor_sleep(a, TRIMS_NS);
    STEP(p, reads(a, view, "b", 'a', SIZE, 0));
}

START_TEST(in_a_snapshot)
{
    run_alone(0, snapshot_has_it);
}
END_TEST

/* ---- cuts ---- */

/* By a truncate, and by a writer who holds the cut back; neither content had been written out. */
static void cuts(struct actor *a, struct play *p)
{
    struct tc_file *f = NULL;

    STEP(p, fill(a, p->root, "a", 'a', 0, SIZE));
    STEP(p, cut(a, p->root, "a", 0));
    STEP(p, a_restore(a, p->root, "a", p->root, "first"));
    actor_sleep(a, 3 * NS_PER_S);
    STEP(p, fill(a, p->root, "a", 'b', 0, SIZE));
    STEP(p, file_open(a, p->root, "a", &f));
    STEP(p, cut(a, p->root, "a", 0));
    STEP(p, fill(a, p->root, "a", 'c', 0, SIZE));
    STEP(p, a_fsync(a, f));
    actor_sleep(a, TRIMS_NS);
    STEP(p, a_restore(a, p->root, "a", p->root, "second"));
    STEP(p, reads(a, p->root, "first", 'a', SIZE, 0));
    STEP(p, reads(a, p->root, "second", 'b', SIZE, 0));
    STEP(p, reads(a, p->root, "a", 'c', SIZE, 0));
}

START_TEST(what_was_cut_comes_back)
{
    run_alone(1000, cuts);
}
END_TEST

/* Within one second: synced content is kept, unsynced content is skipped whole, and a resize hides no dirty blocks. */
static void quick_cuts(struct actor *a, struct play *p)
{
    struct tc_file *f = NULL;

    STEP(p, file_open(a, p->root, "a", &f));
    STEP(p, fill(a, p->root, "a", 'a', 0, SIZE));
    STEP(p, cut(a, p->root, "a", 0));
    STEP(p, fill(a, p->root, "a", 'b', 0, SIZE));
    STEP(p, a_fsync(a, f));
    STEP(p, cut(a, p->root, "a", 0));
    STEP(p, fill(a, p->root, "a", 'c', 0, SIZE));
    STEP(p, cut(a, p->root, "a", 0));
    STEP(p, a_fsync(a, f));
    STEP(p, fill(a, p->root, "a", 'd', 0, SIZE));
    STEP(p, fill(a, p->root, "a", 'd', SIZE, 1));
    STEP(p, cut(a, p->root, "a", SIZE));
    STEP(p, cut(a, p->root, "a", 0));
    STEP(p, a_fsync(a, f));
    actor_sleep(a, TRIMS_NS);
    for (const char *byte = "dba"; *byte; byte++) {
        const char name[] = {'v', *byte, 0};

        STEP(p, a_restore(a, p->root, "a", p->root, name));
        STEP(p, reads(a, p->root, name, *byte, SIZE, 0));
    }
}

START_TEST(versions_are_whole)
{
    run_alone(1000, quick_cuts);
}
END_TEST

static void written_and_synced(struct actor *a, struct play *p)
{
    struct tc_file *f = NULL;

    STEP(p, file_open(a, p->root, "a", &f));
    STEP(p, fill(a, p->root, "a", 'a', 0, SIZE));
    STEP(p, a_fsync(a, f));
}

/* Synced content rides on the commit of the held truncate. */
static void cut_of_synced(struct actor *a, struct play *p)
{
    written_and_synced(a, p);
    STEP(p, cut(a, p->root, "a", 0));
    STEP(p, a_rename(a, p->root, "a", p->root, "b", 0));
    STEP(p, a_restore(a, p->root, "a", p->root, "back"));
    STEP(p, reads(a, p->root, "back", 'a', SIZE, 0));
}

START_TEST(a_held_cut_keeps_its_name)
{
    run_alone(1000, cut_of_synced);
}
END_TEST

static void cut_and_restored(struct actor *a, struct play *p)
{
    STEP(p, cut(a, p->root, "a", 0));
    actor_sleep(a, TRIMS_NS);
    STEP(p, a_restore(a, p->root, "a", p->root, "back"));
    STEP(p, reads(a, p->root, "back", 'a', SIZE, 0));
}

/* The writer dies, and the file is still unclean when it is truncated, because a storage node is down. */
START_TEST(an_unclean_file_is_kept)
{
    struct play p = {.s = {.trash = 1000}};

    ck_assert(scene_start(&p.s, 2, NULL));
    run(&p, 0, written_and_synced);
    client_kill(&p.s.c->clients[0]);
    store_kill(&p.s.c->stores[0]);
    run(&p, 1, cut_and_restored);
    cluster_free(p.s.c);
}
END_TEST

/* ---- trees ---- */

static void tree_begun(struct actor *a, struct play *p)
{
    STEP(p, tree_make(a, p->root, "d", TREE_FILES));
    STEP(p, a_clone_tree(a, a->ino, p->root, "e", &p->id));
    STEP(p, a_clone_tree(a, 0, p->root, "e", &p->id) || a->eof);
    STEP(p, a_lookup(a, p->root, "e") != -TC_E_NOENT);
    STEP(p, a_restore(a, p->root, "e", p->root, "e") != -TC_E_NOENT);
}

static void tree_ended(struct actor *a, struct play *p)
{
    uint64_t dir;

    STEP(p, a_lookup(a, p->root, "d"));
    dir = a->ino;
    STEP(p, fill(a, dir, "f0", 'x', 0, SIZE));
    STEP(p, fill(a, dir, "f299", 'x', 0, SIZE));
    for (a->eof = false; !a->eof && !p->failed;)
        STEP(p, a_clone_tree(a, 0, p->root, "e", &p->id));
    STEP(p, a_restore(a, p->root, "e", p->root, "e"));
    STEP(p, tree_remove(a, p->root, "d", dir, TREE_FILES));
    actor_sleep(a, TRIMS_NS);
    STEP(p, tree_check(a, p->root, "e", TREE_FILES));
}

static void tree_left(struct actor *a, struct play *p)
{
    actor_sleep(a, 135 * NS_PER_S);
    STEP(p, a_clone_tree(a, 0, p->root, "e", &p->id) != -TC_E_STALE);
    STEP(p, a_lookup(a, p->root, "d"));
    STEP(p, tree_remove(a, p->root, "d", a->ino, TREE_FILES)); /* no snapshot is in the way */
}

static void maker_and_leader_die(void (*then)(struct actor *a, struct play *p))
{
    struct play p = {.s = {.behind = true}};

    ck_assert(scene_start(&p.s, 2, NULL));
    run(&p, 0, tree_begun);
    client_kill(&p.s.c->clients[0]);
    member_kill(cluster_leader(p.s.c));
    run(&p, 1, then);
    cluster_free(p.s.c);
}

START_TEST(a_tree_is_as_it_was_begun)
{
    maker_and_leader_die(tree_ended);
}
END_TEST

START_TEST(a_tree_that_is_left_goes)
{
    maker_and_leader_die(tree_left);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {outlives_its_source, over_old_blocks,         zeros_behind_a_cut,        holes_stay_holes,
                                  in_a_snapshot,       what_was_cut_comes_back, a_tree_is_as_it_was_begun, a_tree_that_is_left_goes,
                                  versions_are_whole,  an_unclean_file_is_kept, a_held_cut_keeps_its_name};

    return cases_run("clones", tests, ARRAY_SIZE(tests));
}
