/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases for the path resolver (pathfs/resolve.h): confinement, symbolic links, its flags, creating directories, and hooks. */
#include <stdio.h>
#include <string.h>

#include "pathfs/publish.h"
#include "sim/cases/pathfs_scene.h"

#define TREE                                                                                                                     \
    "secret=s1 r/ r/secret=r1 r/d/ r/d/e/ r/d/f=f1 r/d/up>.. r/d/out>../../secret r/abs>/secret r/back>../r/d r/deep>d/e r/file>d/f " \
    "r/chain>file r/dangling>d/none r/loop>loop r/ping>pong r/pong>ping r/self>. r/d/top>/ private>.tercet/upload"

enum { OUTSIDE = -PATHFS_OUTSIDE, NOENT = -TC_E_NOENT, NOTDIR = -TC_E_NOTDIR, LOOP = -TC_E_LOOP, ACCES = -TC_E_ACCES };

/* ---- Tables of paths ---- */

struct row {
    const char *path;
    unsigned flags;
    int status;
    const char *is; /* the path of the result from the real root, without links; NULL: there is no node */
    unsigned create_max, create_depth;
};

static void check_rows(struct fiber *f, const char *root_path, const struct row *rows, size_t n)
{
    struct node root = scene_node(f, root_path);

    for (const struct row *row = rows; row < rows + n; row++) {
        const struct pathfs_how how = {.flags = row->flags, .create_max = row->create_max, .create_depth = row->create_depth};
        struct pathfs_path p;
        int r = pathfs_resolve(f, &root, row->path, &how, &p);
        uint64_t ino = row->is ? scene_node(f, row->is).ino : 0;

        ck_assert_msg(r == row->status, "%s with flags %u: %s", row->path, row->flags, tc_error_name(r));
        ck_assert_msg(r < 0 || p.node.ino == ino, "%s with flags %u leads to another file", row->path, row->flags);
    }
}

#define ROW(p, fl, st, node) {.path = (p), .flags = (fl), .status = (st), .is = (node)}
#define FINDS(path, flags, node) ROW(path, flags, 0, node)
#define FAILS(path, flags, status) ROW(path, flags, status, NULL)

static int resolve_table(struct fiber *f, void *arg TC_UNUSED)
{
    static const struct row rows[] = {
        FINDS("", 0, "r"), FINDS("/", 0, "r"), FINDS(".", 0, "r"), FINDS("/secret", 0, "r/secret"), FINDS("//d//./e/", 0, "r/d/e"),
        FINDS("d/..", 0, "r"), FINDS("d/e/../f", 0, "r/d/f"), FAILS("d/f/x", 0, NOTDIR), FAILS("d/f/..", 0, NOTDIR),

        FAILS("none", 0, NOENT), FAILS("none/../d", 0, NOENT), FINDS("none", PATHFS_OPTIONAL, NULL),
        FAILS("none/x", PATHFS_OPTIONAL, NOENT), FINDS("d/f", PATHFS_PARENT, NULL), FAILS("none/x", PATHFS_PARENT, NOENT),

        /* Only the last link needs FOLLOW or a slash. After a link, ".." is the parent of its target. */
        FINDS("file", 0, "r/file"), FINDS("chain", PATHFS_FOLLOW, "r/d/f"), FINDS("deep/", 0, "r/d/e"), FINDS("deep/../f", 0, "r/d/f"),
        FINDS("d/up/d/up/secret", 0, "r/secret"), FAILS("file/x", 0, NOTDIR), FAILS("dangling", PATHFS_FOLLOW, NOENT),
        FINDS("dangling", PATHFS_FOLLOW | PATHFS_OPTIONAL, NULL), FINDS("loop", 0, "r/loop"), FAILS("loop", PATHFS_FOLLOW, LOOP),
        FAILS("ping/x", 0, LOOP), FAILS("ping", PATHFS_FOLLOW | PATHFS_IN_ROOT, LOOP),

        /* It is an error to leave the root, even if the path comes back. */
        FAILS("..", 0, OUTSIDE), FAILS("../secret", 0, OUTSIDE), FAILS("d/../../secret", PATHFS_PARENT, OUTSIDE),
        FAILS("d/up/..", 0, OUTSIDE), FAILS("self/..", 0, OUTSIDE), FAILS("back/f", 0, OUTSIDE), FAILS("d/out", PATHFS_FOLLOW, OUTSIDE),
        FAILS("abs", PATHFS_FOLLOW, OUTSIDE), FAILS("d/top/secret", 0, OUTSIDE), FINDS("d/out", 0, "r/d/out"),

        FINDS("..", PATHFS_IN_ROOT, "r"), FINDS("../../secret", PATHFS_IN_ROOT, "r/secret"), FAILS("back/f", PATHFS_IN_ROOT, NOENT),
        FINDS("d/out", PATHFS_IN_ROOT | PATHFS_FOLLOW, "r/secret"), FINDS("abs", PATHFS_IN_ROOT | PATHFS_FOLLOW, "r/secret"),
        FINDS("d/top/", PATHFS_IN_ROOT, "r"), FINDS("d/top/../secret", PATHFS_IN_ROOT, "r/secret"),

        FAILS("deep/..", PATHFS_NO_SYMLINKS, NOTDIR), FINDS("file", PATHFS_NO_SYMLINKS | PATHFS_FOLLOW, "r/file"),
        FINDS("deep/", PATHFS_NO_SYMLINKS, "r/deep"), FINDS("d/f", PATHFS_NO_SYMLINKS, "r/d/f"),
    };

    check_rows(f, "r", rows, ARRAY_SIZE(rows));
    return 0;
}

static const char *repeated(struct fiber *f, const char *text, unsigned times)
{
    char *all = fiber_alloc(f, strlen(text) * times + 1, NULL);

    for (char *end = all; times > 0; times--)
        end = stpcpy(end, text);
    return all;
}

static int resolve_limits(struct fiber *f, void *arg TC_UNUSED)
{
    const struct row rows[] = {
        FINDS(repeated(f, "self/", 40), 0, "r"), FAILS(repeated(f, "self/", 41), 0, LOOP),
        FAILS(repeated(f, "n", NAME_LEN_MAX), 0, NOENT), FAILS(repeated(f, "n", NAME_LEN_MAX + 1), 0, -TC_E_NAMETOOLONG),
    };

    check_rows(f, "r", rows, ARRAY_SIZE(rows));
    return 0;
}

static int resolve_private(struct fiber *f, void *arg TC_UNUSED)
{
    static const struct row rows[] = {
        FINDS("private/", 0, ".tercet/upload"), FAILS(".tercet", PATHFS_NO_PRIVATE, ACCES), FAILS("private/", PATHFS_NO_PRIVATE, ACCES),
        FAILS("r/../.tercet/upload", PATHFS_NO_PRIVATE, ACCES), FAILS(".tercet", PATHFS_NO_PRIVATE | PATHFS_PARENT, ACCES),
        FINDS("private", PATHFS_NO_PRIVATE, "private"), FINDS("r/.tercet", PATHFS_NO_PRIVATE | PATHFS_OPTIONAL, NULL),
    };
    struct node dir;

    ck_assert_int_eq(pathfs_private_dir(f, PATHFS_TEMP_DIR, false, &dir), NOENT);
    ck_assert_int_eq(pathfs_private_dir(f, PATHFS_TEMP_DIR, true, &dir), 0);
    ck_assert_uint_eq(dir.mode, S_IFDIR | 0700);
    check_rows(f, "/", rows, ARRAY_SIZE(rows));
    return 0;
}

/* The rows depend on each other: a refusal must have created nothing. */
static int resolve_creating(struct fiber *f, void *arg TC_UNUSED)
{
    static const struct row rows[] = {
        {"a/b/c/.", 0, -PATHFS_TOO_DEEP, NULL, 2, 0},
        {"a/b/.", 0, NOENT, NULL, 2, 1},
        FAILS("a", 0, NOENT),
        {"a/b/last", PATHFS_OPTIONAL, 0, NULL, 2, 0},
        FINDS("a/b", 0, "r/a/b"),
        {"a/b/c/.", 0, NOENT, NULL, 1, 3},
        {"a/b/c/.", 0, 0, "r/a/b/c", 1, 2},
        {"deep/n/.", 0, 0, "r/d/e/n", 1, 0},
        {"d/f/n/.", 0, NOTDIR, NULL, 9, 0},
        {"back/n/.", 0, OUTSIDE, NULL, 9, 0},
        FAILS("d/n", 0, NOENT),
        {".snapshots/n/.", 0, -TC_E_ROFS, NULL, 9, 0},
    };

    check_rows(f, "r", rows, ARRAY_SIZE(rows));
    return 0;
}

/* A directory that is moved into the root must not bring along what it contained while it was outside. */
static int resolve_snapshots(struct fiber *f, void *arg TC_UNUSED)
{
    static const struct row rows[] = {
        FINDS("d/.snapshots/s/f", 0, "r/d/.snapshots/s/f"), FAILS("moved/.snapshots/s", 0, NOENT),
        FINDS("moved/.snapshots/s", PATHFS_IN_ROOT, "r/moved/.snapshots/s"),
    };
    struct node root = scene_node(f, "/");
    uint64_t list = scene_node(f, ".snapshots").ino;
    int r = pathfs_mkdir(f, &root, "moved", (struct pathfs_user){0}, NULL);

    r = r < 0 ? r : PATHFS_CHANGE(f, tc_snapshot, list, "s", 0, pathfs_on_entry);
    r = r < 0 ? r : pathfs_rename(f, scene_name(f, "moved"), scene_name(f, "r/moved"), 0, (struct pathfs_user){0});
    if (r == 0)
        check_rows(f, "r", rows, ARRAY_SIZE(rows));
    return r;
}

/* ---- Hooks ---- */

struct calls {
    char text[256];
    unsigned n, failing; /* The call with this number fails. */
};

static int record(const struct pathfs_path *p, const char *hook)
{
    struct calls *c = p->how.arg;
    size_t len = strlen(c->text);

    snprintf(c->text + len, sizeof c->text - len, "%s:%s ", hook, p->name);
    return ++c->n == c->failing ? -TC_E_PERM : 0;
}

static int on_search(struct fiber *f TC_UNUSED, const struct pathfs_path *p)
{
    return record(p, "search");
}

static int on_found(struct fiber *f TC_UNUSED, const struct pathfs_path *p)
{
    return record(p, "found");
}

static int on_follow(struct fiber *f TC_UNUSED, const struct pathfs_path *p)
{
    return record(p, "follow");
}

static int on_created(struct fiber *f TC_UNUSED, const struct pathfs_path *p)
{
    return record(p, "created");
}

static int resolve_with_hooks(struct fiber *f, void *arg TC_UNUSED)
{
    static const struct pathfs_hooks hooks = {on_search, on_found, on_follow, on_created};
    static const char all[] = "search:self found:self search:. search:new created:new search:.. search:file found:file follow:file "
                              "search:d found:d search:f found:f ";
    struct node root = scene_node(f, "r");

    for (unsigned failing = 0; failing <= 13; failing++) {
        struct calls c = {.failing = failing};
        const struct pathfs_how how = {.flags = PATHFS_FOLLOW, .hooks = &hooks, .arg = &c, .create_max = 2};
        struct pathfs_path p;
        int r = pathfs_resolve(f, &root, "self/new/../file", &how, &p);

        if (failing == 0)
            ck_assert_msg(r == 0 && p.links == 2 && strcmp(c.text, all) == 0, "%s: %s", tc_error_name(r), c.text);
        else
            ck_assert_msg(r == -TC_E_PERM && c.n == failing, "after the failure of hook %u: %s", failing, c.text);
        r = pathfs_unlink(f, scene_name(f, "r/new"), true, (struct pathfs_user){0});
        ck_assert_int_eq(r, failing == 0 || failing >= 5 ? 0 : NOENT);
    }
    return 0;
}

#define CASE(name, fn)                                   \
    START_TEST(name)                                     \
    {                                                    \
        pathfs_scene_start(TREE);                        \
        ck_assert_int_eq(pathfs_scene_run(fn, NULL), 0); \
    }                                                    \
    END_TEST

CASE(paths_and_flags, resolve_table)
CASE(limits, resolve_limits)
CASE(private_directory, resolve_private)
CASE(creation, resolve_creating)
CASE(snapshots, resolve_snapshots)
CASE(hooks_in_order, resolve_with_hooks)

int main(void)
{
    const TTest *const tests[] = {paths_and_flags, limits, private_directory, creation, snapshots, hooks_in_order};

    return cases_run("resolve", tests, ARRAY_SIZE(tests));
}
