/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Random histories with snapshots, the trash, clones, hard links and versions. Every change of a file's class must reach the storage nodes,
 * and no claim may be left with an outdated class (PROTOCOL 23.18). TC_SEED selects other histories, and TC_TRACE prints their operations.
 */
#include <inttypes.h>
#include <stdio.h>

#include "meta/versions/versions.h"
#include "sim/checks/class_follower.h"
#include "sim/sim_rng.h"
#include "unit/fsm/class-world.h"

enum { HISTORIES = 200, OPERATIONS = 250, NAMES = 3, ENTRIES_MAX = 2 * OPERATIONS, KEEP_S = 3600 };

struct entry {
    uint64_t dir, ino;
    char name[2];
};

static struct class_follower node;
static struct sim_rng rng;
static struct entry directories[ENTRIES_MAX], files[ENTRIES_MAX];
static uint32_t n_directories, n_files;

static uint32_t draw(uint32_t n)
{
    return (uint32_t)sim_below(&rng, n);
}

static struct wire_str any_name(void)
{
    return (struct wire_str){&"abcdef"[draw(2 * NAMES)], 1};
}

static void list_tree(void)
{
    n_directories = n_files = 0;
    for (enum rank rank = 0; rank < RANKS; rank++)
        directories[n_directories++] = (struct entry){.ino = dirs[rank]};
    for (uint32_t i = 0; i < n_directories; i++) {
        for (unsigned letter = 0; letter < 2 * NAMES; letter++) {
            struct entry e = {.dir = directories[i].ino, .name = {(char)('a' + letter)}};
            uint32_t mode;

            if (n_directories < ENTRIES_MAX && n_files < ENTRIES_MAX && fsm_dentry(w.f, e.dir, wire_str_of(e.name), &e.ino, &mode) == 0)
                *(S_ISDIR(mode) ? &directories[n_directories++] : &files[n_files++]) = e;
        }
    }
}

/* The operands of an operation, which may be refused. Entries that do not exist have the inode 0. */
struct operands {
    struct entry file, dir; /* The latter is not one of the directories of the fixture. */
    uint64_t to;
    char name[2];
};

static int make_directory(const struct operands *o)
{
    return w_make(&w, o->to, o->name, S_IFDIR | 0777, 0);
}

static int write_file(uint64_t ino)
{
    const struct commit_item item = {.ino = ino, .has_size = true, .size = SIZE, .blocks = 1, .action = COMMIT_RELEASE};
    const int r = w_get_x(&w, ino);

    return r < 0 ? r : w_commit(&w, item);
}

static int make_file(const struct operands *o)
{
    const int r = w_make(&w, o->to, o->name, S_IFREG | 0777, 0);

    return r < 0 ? r : write_file(w.entry.attr.ino);
}

static int overwrite_file(const struct operands *o)
{
    return write_file(o->file.ino);
}

static int truncate_file(const struct operands *o)
{
    const int r = w_truncate(&w, o->file.ino, 0, 0);

    return r < 0 ? r : w_commit(&w, (struct commit_item){.ino = o->file.ino, .action = COMMIT_RELEASE});
}

static int clone_file(const struct operands *o)
{
    const int r = w_make(&w, o->to, o->name, S_IFREG | 0777, 0);
    const struct snapshot *s = snapshot_live(w.f, fsm_snapshots_made(w.f));

    return r < 0 ? r : share(w.entry.attr.ino, s && draw(4) == 0 ? view_ino(s->slot, o->file.ino) : o->file.ino);
}

/* Snapshots and clones may still use the blocks that the file had before. */
static int clone_into_file(const struct operands *o)
{
    const int r = truncate_file(o);

    return r < 0 ? r : share(o->file.ino, files[draw(n_files)].ino);
}

static int link_file(const struct operands *o)
{
    return w_link(&w, o->file.ino, o->to, o->name);
}

static int move_file(const struct operands *o)
{
    return w_rename(&w, o->file.dir, o->file.name, o->to, o->name, draw(8) ? 0 : 2);
}

static int move_directory(const struct operands *o)
{
    return w_rename(&w, o->dir.dir, o->dir.name, o->to, o->name, draw(8) ? 0 : 2);
}

static int delete_file(const struct operands *o)
{
    return w_unlink(&w, o->file.dir, o->file.name, false);
}

static int delete_directory(const struct operands *o)
{
    return w_unlink(&w, o->dir.dir, o->dir.name, true);
}

static int delete_tree(const struct operands *o)
{
    return REQUEST(MSG_TRASH, trash_req, .op = TRASH_DROP, .dir = o->dir.dir, .name = wire_str_of(o->dir.name), .keep = 1);
}

static int clone_tree(const struct operands *o)
{
    struct clone_tree_res res = {.more = true};
    int r = n_directories + n_files < OPERATIONS / 8 ? 0 : -TC_E_NOSPC;

    while (r == 0 && res.more) {
        r = REQUEST(MSG_CLONE_TREE, clone_tree_req, .from = o->dir.ino, .to = o->to, .name = wire_str_of(o->name), .id = res.id);
        if (r == 0)
            OK(wire_decode(slice_of(w.res.body->data, w.res.body->len), &clone_tree_res_schema, &w.a, &res));
    }
    return r;
}

/* Returns whether the trash has an entry, and selects one by its directory and ID. */
static bool any_in_trash(uint64_t out[2])
{
    uint64_t pairs[2 * TRASH_PAIRS_MAX], until = 0, id = 0;
    const uint32_t n = fsm_trash_due(w.f, &until, &id, UINT64_MAX - 1, pairs, TRASH_PAIRS_MAX);

    if (n)
        memcpy(out, &pairs[2 * (size_t)draw(n)], 2 * sizeof(*out));
    return n;
}

static int restore_entry(const struct operands *o)
{
    struct trash_res res = {.more = true};
    uint64_t e[2];
    int r = any_in_trash(e) ? 0 : -TC_E_NOENT;

    while (r == 0 && res.more) {
        r = REQUEST(MSG_TRASH, trash_req, .op = TRASH_RESTORE, .dir = e[0], .id = e[1], .to = o->to, .name = wire_str_of(o->name));
        if (r == 0)
            OK(wire_decode(slice_of(w.res.body->data, w.res.body->len), &trash_res_schema, &w.a, &res));
    }
    return r;
}

/* Gives a file the content that it has in the newest snapshot, or that of an entry in the trash. */
static int restore_in_place(const struct operands *o)
{
    const struct snapshot *s = snapshot_live(w.f, fsm_snapshots_made(w.f));
    struct trash_req req = {.ctx = world_ctx(&w), .op = TRASH_RESTORE, .replace = true, .dir = o->file.dir, .to = o->file.dir,
                            .name = wire_str_of(o->file.name)};
    uint64_t e[2];

    if (s && draw(2)) {
        req.version = view_ino(s->slot, o->file.ino);
        req.version_dir = view_ino(s->slot, o->file.dir);
    } else if (any_in_trash(e)) {
        req.dir = e[0];
        req.id = e[1];
    }
    return world_apply(&w, MSG_TRASH, &trash_req_schema, &req);
}

static int drop_entry(const struct operands *o TC_UNUSED)
{
    uint64_t e[2];

    return any_in_trash(e) ? REQUEST(MSG_TRASH, trash_req, .op = TRASH_DROP, .drop = {e, 2}) : -TC_E_NOENT;
}

static int expire_entry(const struct operands *o TC_UNUSED)
{
    uint64_t e[2];

    w.now += KEEP_S * NS_PER_S / 4;
    return any_in_trash(e) ? APPLY(CMD_TRASH, cmd_trash, .rows = {e, 2}) : -TC_E_NOENT;
}

static int reap_orphans(const struct operands *o TC_UNUSED)
{
    uint64_t inos[8];
    const uint32_t n = fsm_orphans(w.f, 0, inos, 1 + draw(ARRAY_SIZE(inos)));

    return APPLY(CMD_REAP, cmd_reap, .inos = {inos, n});
}

static int set_class(const struct operands *o)
{
    const uint32_t rank = draw(2 * RANKS);

    return APPLY(CMD_CLASS, cmd_class, .has_req = true,
                 .req = {.op = CLASS_SET, .name = wire_str_of(rank < RANKS ? names[rank] : ""), .ino = draw(8) ? o->dir.ino : INO_ROOT});
}

static int set_versioning(const struct operands *o)
{
    if (draw(4)) /* Versioned directories refuse many other operations. */
        return -TC_E_AGAIN;
    return REQUEST(MSG_VERSIONING, versioning_req, .op = VERSIONING_SET, .bucket = o->dir.ino, .state = VERSIONING_ENABLED);
}

/* Takes a snapshot, or deletes it if it exists. */
static int toggle_snapshot(const struct operands *o)
{
    const uint64_t dir = draw(4) ? INO_ROOT : o->to;
    const struct wire_str name = any_name();
    const int r = REQUEST(MSG_SNAPSHOT, snapshot_req, .ino = dir, .name = name);

    return r == -TC_E_EXIST ? REQUEST(MSG_SNAPSHOT, snapshot_req, .ino = dir, .name = name, .remove = true) : r;
}

static int sweep_snapshot(const struct operands *o TC_UNUSED)
{
    struct fsm_snapshot s;

    return fsm_snapshot_ended(w.f, &s) ? APPLY(CMD_SNAPSHOT_SWEEP, cmd_snapshot_sweep, .k = s.k) : -TC_E_NOENT;
}

#define OPERATION(function, weight) {function, #function, weight}
static const struct operation {
    int (*run)(const struct operands *o);
    const char *name;
    uint32_t weight;
} operations[] = {
    OPERATION(make_directory, 4), OPERATION(make_file, 5),        OPERATION(overwrite_file, 1), OPERATION(truncate_file, 1),
    OPERATION(clone_file, 2),     OPERATION(link_file, 2),        OPERATION(move_file, 2),      OPERATION(move_directory, 5),
    OPERATION(delete_file, 5),    OPERATION(delete_directory, 3), OPERATION(delete_tree, 1),    OPERATION(clone_tree, 1),
    OPERATION(restore_entry, 1),  OPERATION(drop_entry, 2),       OPERATION(expire_entry, 2),   OPERATION(reap_orphans, 5),
    OPERATION(set_class, 1),      OPERATION(set_versioning, 1),   OPERATION(toggle_snapshot, 3), OPERATION(sweep_snapshot, 3),
    OPERATION(clone_into_file, 2), OPERATION(restore_in_place, 2),
};

static const struct operation *any_operation(void)
{
    for (;;) {
        const struct operation *op = &operations[draw(ARRAY_SIZE(operations))];

        if (draw(5) < op->weight)
            return op;
    }
}

static void judge(const char *after)
{
    const char *fault = class_follower_check(&node, w.f);

    ck_assert_msg(!fault, "after %s: %s", after, fault);
}

static const char *run_operation(void)
{
    const struct operation *op = any_operation();
    struct operands o = {.name = {*any_name().p}};
    int r;

    list_tree();
    o.to = directories[draw(n_directories)].ino;
    o.file = n_files ? files[draw(n_files)] : o.file;
    o.dir = n_directories > RANKS ? directories[RANKS + draw(n_directories - RANKS)] : o.dir;
    w.watermark = w.seq;
    r = op->run(&o);
    ck_assert_int_ne(r, -TC_E_DAMAGED);
    if (getenv("TC_TRACE") && r == 0) {
        printf("# %s file=%" PRIu64 "/%" PRIu64 " dir=%" PRIu64 "/%" PRIu64 " to=%" PRIu64 " next=%" PRIu64 "\n", op->name, o.file.dir,
               o.file.ino, o.dir.dir, o.dir.ino, o.to, w.f->next_ino);
        (void)fflush(stdout);
    }
    judge(op->name);
    return op->name;
}

/* The node hears nothing of this scan, so it fails if that changes any file's class. */
static void scan_claims_secretly(void)
{
    struct followed_file *before = tc_calloc(node.n_files + 1, sizeof(*before));
    const uint32_t n = node.n_files;

    for (uint32_t i = 0; i < n; i++)
        before[i] = (struct followed_file){node.files[i].ino, fsm_class_due(w.f, node.files[i].ino), false};
    assign(WEAK, dirs[WEAK]);
    (void)settle();
    for (uint32_t i = 0; i < n; i++)
        ck_assert_msg(fsm_class_due(w.f, before[i].ino) == before[i].code, "a claim on ino=%" PRIu64 " was outdated", before[i].ino);
    free(before);
}

START_TEST(no_change_of_class_goes_unnoticed)
{
    const char *seed = getenv("TC_SEED");

    rng = sim_stream(seed ? strtoull(seed, NULL, 0) : 0, (uint64_t)_i, 0);
    (void)make(dirs[WEAK], "pipe", S_IFIFO); /* The class of an empty directory would cause no scan. */
    if (draw(2)) { /* Some directories then inherit no class at all. */
        OK(APPLY(CMD_CLASS, cmd_class, .req = {.op = CLASS_SET, .ino = INO_ROOT}, .has_req = true));
        OK(APPLY(CMD_CLASS, cmd_class, .req = {.op = CLASS_SET, .ino = dirs[DEFAULT]}, .has_req = true));
    }
    OK(REQUEST(MSG_TRASH, trash_req, .op = TRASH_KEEP, .dir = INO_ROOT, .keep = draw(2) ? KEEP_S : 0));
    for (unsigned i = 0; i < OPERATIONS; i++) {
        const char *last = run_operation();

        for (bool hurry = draw(3); hurry && fsm_reclassify_state(w.f).has_work;) {
            step();
            judge(last);
        }
        if (draw(32) == 0 && !fsm_reclassify_state(w.f).has_work)
            scan_claims_secretly();
    }
    class_follower_reset(&node);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("fsm-class-notices");
    TCase *all = tcase_create("all");
    SRunner *runner = srunner_create(suite);

    tcase_add_checked_fixture(all, start, finish);
    tcase_set_timeout(all, 60);
    tcase_add_loop_test(all, no_change_of_class_goes_unnoticed, 0, HISTORIES);
    suite_add_tcase(suite, all);
    srunner_run_all(runner, CK_ENV);
    srunner_free(runner);
    return 0;
}
