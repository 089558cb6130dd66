/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sweeps over the operations of src/pathfs (pathfs_scene.h). Each operation is cancelled at every step, and a second client changes its
 * files at every step. A case lists all outcomes that are allowed.
 */
#include <stdio.h>
#include <string.h>

#include "pathfs/copy.h"
#include "pathfs/publish.h"
#include "pathfs/reader.h"
#include "pathfs/remove.h"
#include "pathfs/walk.h"
#include "pathfs/writer.h"
#include "sim/cases/pathfs_scene.h"

#define SWEEP(tree, fn, rival, ...) (pathfs_scene_start(tree), pathfs_scene_sweep(fn, rival, (const struct outcome[]){__VA_ARGS__, {0}}))

#define TREE "d/ d/a=a10+ d/l>a d/sub/ d/sub/b=b5000 d/sub/c=c1"
#define LINKED TREE " x:d/sub/c" /* A hard link from outside keeps the tree from going to the trash in one step. */
#define OUTSIDE_LINK "x=c1"

enum { CANCELLED = -TC_E_CANCELLED, NOENT = -TC_E_NOENT, EXIST = -TC_E_EXIST, CHANGED = -TC_E_CHANGED };

static const struct pathfs_user nobody;

/* ---- Resolving ---- */

static int create_parents(struct fiber *f, void *arg TC_UNUSED)
{
    struct node root = scene_node(f, "/");
    struct pathfs_path p;

    return pathfs_resolve(f, &root, "l/b/c/.", &(struct pathfs_how){.create_max = 2}, &p);
}

static int mkdir_at(struct fiber *f, const char *path)
{
    struct pathfs_path p;
    int r = scene_find(f, path, PATHFS_PARENT, &p);

    return r < 0 ? r : pathfs_mkdir(f, pathfs_parent(&p), p.name, nobody, NULL);
}

static int create_first_parent(struct fiber *f, void *arg TC_UNUSED)
{
    return mkdir_at(f, "a/b");
}

START_TEST(resolve_cancelled)
{
    SWEEP("a/ l>a", create_parents, NULL, {CANCELLED, 0, "a/ l>a"}, {CANCELLED, 0, "a/ a/b/ l>a"}, {0, 0, "a/ a/b/ a/b/c/ l>a"});
}
END_TEST

START_TEST(resolve_while_a_parent_is_created)
{
    SWEEP("a/ l>a", create_parents, create_first_parent, {0, 0, "a/ a/b/ a/b/c/ l>a"}, {0, EXIST, "a/ a/b/ a/b/c/ l>a"});
}
END_TEST

/* ---- Walking ---- */

static void enter(struct pathfs_walk *w, const struct node *dir)
{
    struct pathfs_dir *entries = pathfs_walk_enter(w, dir, "", NULL)->entries;

    entries->page_size = 2;
    entries->attributes = true; /* Each entry then comes with a reference. */
}

/* Returns the number of entries below the top. */
static int count_entries(struct fiber *f, void *arg TC_UNUSED)
{
    struct node node = scene_node(f, "d");
    struct pathfs_walk w = {.f = f};
    int r = 0, n = 0;

    enter(&w, &node);
    while (r == 0 && (r = pathfs_walk_next(&w)) > 0) {
        node = (struct node){0};
        n += r == PATHFS_ENTRY;
        r = r == PATHFS_ENTRY ? pathfs_lookup(f, 0, w.level->dir.ino, w.entry->name, &node) : 0;
        if (S_ISDIR(node.mode))
            enter(&w, &node);
    }
    return r < 0 ? r : n;
}

START_TEST(walk_cancelled)
{
    SWEEP(TREE, count_entries, NULL, {CANCELLED, 0, TREE}, {5, 0, TREE});
}
END_TEST

/* ---- Reading ---- */

#define LARGE "f=a530000" /* three pieces */
enum { LARGE_SIZE = 530000, TRUNCATED_SIZE = 300000, APPENDED_SIZE = 530100, OVERWRITTEN = 1 };

static uint64_t original_epoch;

/* The open ends the write lease under which the file was created, so any later write has a higher epoch. */
static int note_epoch(struct fiber *f, void *arg TC_UNUSED)
{
    struct tc_file *file;
    struct node node;
    int r = pathfs_open(f, scene_node(f, "f").ino, TC_OPEN_READ, &file, &node);

    original_epoch = node.epoch;
    return r;
}

#define SWEEP_READ(rival, ...)                                            \
    (pathfs_scene_start(LARGE), (void)pathfs_scene_run(note_epoch, NULL), \
     pathfs_scene_sweep(read_all, rival, (const struct outcome[]){__VA_ARGS__, {0}}))

/* Reads as a download does. Returns the number of bytes, or OVERWRITTEN for the version that overwrite_file() makes. */
static int read_all(struct fiber *f, void *arg TC_UNUSED)
{
    struct pathfs_reader *reader;
    const char *want, *data = NULL;
    int r = pathfs_reader_open(f, scene_node(f, "f").ino, &reader);
    ssize_t n, total = 0;

    if (r < 0)
        return r;
    (void)fiber_wait_until(f, env_now(f->env) + 100 * NS_PER_MS); /* This lets a rival act before the first piece is read. */
    reader->ahead = true;
    n = pathfs_reader_first(reader, &data);
    if (n == CHANGED) {
        r = pathfs_reader_pin(reader);
        n = r < 0 ? r : pathfs_reader_first(reader, &data);
    }
    want = scene_pattern(f, reader->node.epoch != original_epoch && reader->node.size == LARGE_SIZE ? 'b' : 'a', APPENDED_SIZE);
    for (; n > 0; n = pathfs_reader_next(reader, &data)) {
        (void)fiber_wait_until(f, env_now(f->env) + NS_PER_MS); /* The next piece may arrive, and must not overwrite this one. */
        ck_assert(total + n <= APPENDED_SIZE && memcmp(data, want + total, (size_t)n) == 0);
        total += n;
        if (fiber_cancelled(f))
            return CANCELLED; /* The reader may be released with a read in flight. */
    }
    ck_assert(n < 0 || (uint64_t)total == reader->node.size);
    (void)fiber_wait_until(f, env_now(f->env) + NS_PER_MS); /* This lets a rival act after the last piece. */
    return n < 0 ? (int)n : want[0] == 'b' ? OVERWRITTEN : (int)total;
}

static int truncate_file(struct fiber *f, void *arg TC_UNUSED)
{
    return pathfs_setattr(f, &(struct setattr_req){.ino = scene_node(f, "f").ino, .mask = SET_SIZE, .size = TRUNCATED_SIZE});
}

/* Writes the bytes [off, end) of a pattern, and restores the mtime. */
static int write_pattern(struct fiber *f, char letter, size_t off, size_t end)
{
    struct buf *data = buf_new((uint32_t)end);
    struct tc_file *file;
    struct node node;
    int r = pathfs_open(f, scene_node(f, "f").ino, TC_OPEN_WRITE, &file, &node);

    memcpy(data->data, scene_pattern(f, letter, end), end);
    data->len = (uint32_t)end;
    r = r < 0 ? r : PATHFS_CALL(f, tc_write, file, data, off, end - off, off, false, false, pathfs_on_write);
    buf_unref(data);
    return r < 0 ? r : pathfs_setattr(f, &(struct setattr_req){.ino = node.ino, .mask = SET_MTIME, .mtime = node.mtime});
}

static int overwrite_file(struct fiber *f, void *arg TC_UNUSED)
{
    return write_pattern(f, 'b', 0, LARGE_SIZE);
}

static int append_to_file(struct fiber *f, void *arg TC_UNUSED)
{
    return write_pattern(f, 'a', LARGE_SIZE, APPENDED_SIZE);
}

START_TEST(read_cancelled)
{
    SWEEP_READ(NULL, {CANCELLED, 0, LARGE}, {LARGE_SIZE, 0, LARGE});
}
END_TEST

START_TEST(read_while_truncated)
{
    SWEEP_READ(truncate_file, {TRUNCATED_SIZE, 0, "f=a300000"}, {CHANGED, 0, "f=a300000"}, {LARGE_SIZE, 0, "f=a300000"});
}
END_TEST

START_TEST(read_while_overwritten)
{
    SWEEP_READ(overwrite_file, {OVERWRITTEN, 0, "f=b530000"}, {CHANGED, 0, "f=b530000"}, {LARGE_SIZE, 0, "f=b530000"});
}
END_TEST

START_TEST(read_while_appended_to)
{
    SWEEP_READ(append_to_file, {APPENDED_SIZE, 0, "f=a530100"}, {LARGE_SIZE, 0, "f=a530100"});
}
END_TEST

static void expect_pattern(struct pathfs_reader *reader, size_t off)
{
    const char *want = scene_pattern(reader->f, 'a', LARGE_SIZE), *data;
    ssize_t n;

    ck_assert(reader->version.unclean);
    pathfs_reader_select(reader, off, LARGE_SIZE - off);
    for (; (n = pathfs_reader_next(reader, &data)) > 0; off += (size_t)n)
        ck_assert(off + (size_t)n <= LARGE_SIZE && memcmp(data, want + off, (size_t)n) == 0);
    ck_assert_int_eq(n, 0);
    ck_assert_uint_eq(off, LARGE_SIZE);
}

/* Reading gives the blocks new versions. A reader must tolerate those of another reader, and its own even if the ctime has changed. */
static int read_unclean_files(struct fiber *f, void *arg TC_UNUSED)
{
    struct pathfs_reader *first = NULL, *second = NULL, *other = NULL;
    int r = pathfs_reader_open(f, scene_node(f, "f").ino, &first);

    r = r < 0 ? r : pathfs_reader_open(f, scene_node(f, "f").ino, &second);
    r = r < 0 ? r : pathfs_reader_open(f, scene_node(f, "g").ino, &other);
    r = r < 0 ? r : pathfs_setattr(f, &(struct setattr_req){.ino = other->node.ino, .mask = SET_MODE, .mode = 0600});
    if (r < 0)
        return r;
    expect_pattern(first, 0);
    expect_pattern(second, 0);
    expect_pattern(other, 77);
    return 0;
}

START_TEST(read_while_unclean)
{
    pathfs_scene_start(LARGE " g=a530000");
    pathfs_scene_lose_writer();
    ck_assert_int_eq(pathfs_scene_run(read_unclean_files, NULL), 0);
}
END_TEST

/* ---- Writing and publishing ---- */

#define CROWDED (UINT64_C(1) << 30) /* While other writers hold this much, pieces are small. */
enum { STREAM_SIZE = 140000, STREAM_STEP = 35000 };

struct upload {
    enum { REPLACE, CREATE, IF_UNCHANGED } policy;
    uint64_t original;
    int checks;
};

static int check_target(void *arg, const struct node *target, struct expected *ret_expect)
{
    struct upload *u = arg;

    u->checks++;
    if (u->policy == IF_UNCHANGED)
        *ret_expect = node_expected(target);
    return u->policy == CREATE && target->ino ? EXIST : u->policy == IF_UNCHANGED && target->ino != u->original ? CHANGED : 0;
}

/* Gives the file the name "f", and returns how often the target was checked. */
static int publish(struct fiber *f, struct pathfs_temp *temp, struct upload u)
{
    struct node root = scene_node(f, "/");
    int r = pathfs_publish(f, temp, &(struct pathfs_publication){.dir = &root, .name = "f", .check = check_target, .arg = &u});

    return r < 0 ? r : u.checks;
}

struct hashing {
    struct env_queue queue;
    const char *want;
    size_t len;
};

static void hash(void *arg, const void *data, size_t len)
{
    struct hashing *h = arg;

    ASSERT(h->len + len <= STREAM_SIZE && memcmp(h->want + h->len, data, len) == 0);
    h->len += len;
}

static void end_crowding(struct fiber *f, void *arg TC_UNUSED)
{
    pathfs_of(f)->buffered -= CROWDED;
}

static int upload_stream(struct fiber *f, void *arg TC_UNUSED)
{
    static struct hashing h;
    struct pathfs_writer *writer;
    struct pathfs_temp *temp;
    int r = pathfs_temp_create(f, STREAM_SIZE, &temp);

    if (r < 0)
        return r;
    h.want = scene_pattern(f, 'n', STREAM_SIZE);
    env_queue_init(f->env, &h.queue, true);
    pathfs_of(f)->buffered += CROWDED;
    fiber_defer(f, end_crowding, NULL);
    writer = pathfs_writer_open(f, temp->file,
                                (struct pathfs_writer_options){.sync_every = 100000, .hash = hash, .hash_arg = &h, .queue = &h.queue});
    for (size_t at = 0; r == 0 && at < STREAM_SIZE; at += STREAM_STEP) {
        pathfs_writer_add(writer, h.want + at, STREAM_STEP);
        (void)fiber_wait_until(f, env_now(f->env) + 1);
        r = pathfs_writer_wait(writer);
    }
    r = r < 0 ? r : pathfs_writer_sync(writer);
    ck_assert(r < 0 || h.len == STREAM_SIZE);
    return r < 0 ? r : publish(f, temp, (struct upload){.policy = REPLACE});
}

static int upload_byte(struct fiber *f, struct upload u)
{
    struct pathfs_writer *writer;
    struct pathfs_temp *temp;
    int r = pathfs_temp_create(f, 1, &temp);

    if (r < 0)
        return r;
    writer = pathfs_writer_open(f, temp->file, (struct pathfs_writer_options){.expected = 1});
    pathfs_writer_add(writer, "n", 1);
    r = pathfs_writer_sync(writer);
    return r < 0 ? r : publish(f, temp, u);
}

static int upload_replacing(struct fiber *f, void *arg TC_UNUSED)
{
    return upload_byte(f, (struct upload){.policy = REPLACE});
}

static int upload_creating(struct fiber *f, void *arg TC_UNUSED)
{
    return upload_byte(f, (struct upload){.policy = CREATE});
}

static int upload_if_unchanged(struct fiber *f, void *arg TC_UNUSED)
{
    struct node original = scene_node(f, "f");

    return original.size == 10 ? upload_byte(f, (struct upload){.policy = IF_UNCHANGED, .original = original.ino}) : CHANGED;
}

static int take_name(struct fiber *f, void *arg TC_UNUSED)
{
    return pathfs_rename(f, scene_name(f, "r"), scene_name(f, "f"), RENAME_NOREPLACE, nobody);
}

static int replace_file(struct fiber *f, void *arg TC_UNUSED)
{
    return pathfs_rename(f, scene_name(f, "r"), scene_name(f, "f"), 0, nobody);
}

START_TEST(publish_cancelled)
{
    SWEEP("f=o10+", upload_stream, NULL, {CANCELLED, 0, "f=o10+"}, {1, 0, "f=n140000+"});
}
END_TEST

/* If the name is taken just before the rename, the new target is checked, and its attributes are inherited. */
START_TEST(publish_while_the_name_is_taken)
{
    SWEEP("r=r5+", upload_replacing, take_name, {1, 0, "f=n1+"}, {2, 0, "f=n1+"}, {1, EXIST, "f=n1 r=r5+"});
}
END_TEST

START_TEST(create_while_the_name_is_taken)
{
    SWEEP("r=r5", upload_creating, take_name, {EXIST, 0, "f=r5"}, {1, EXIST, "f=n1 r=r5"});
}
END_TEST

START_TEST(publish_while_the_target_is_replaced)
{
    SWEEP("f=o10+ r=r5+", upload_replacing, replace_file, {1, 0, "f=n1+"}, {1, 0, "f=r5+"});
}
END_TEST

/* Whichever is first, the rival's file is never lost. */
START_TEST(conditional_publish_while_the_target_is_replaced)
{
    SWEEP("f=o10 r=r5", upload_if_unchanged, replace_file, {CHANGED, 0, "f=r5"}, {1, 0, "f=r5"});
}
END_TEST

/* ---- Removing and moving ---- */

static int remove_at(struct fiber *f, const char *path)
{
    return pathfs_remove(f, scene_name(f, path), nobody, NULL);
}

static int remove_tree(struct fiber *f, void *arg TC_UNUSED)
{
    return remove_at(f, "d");
}

/* Makes sure that the case does test the deletion in place. */
static int remove_linked_tree(struct fiber *f, void *arg TC_UNUSED)
{
    int r = pathfs_trash(f, (struct trash_req){.op = TRASH_DROP, .dir = INO_ROOT, .name = wire_str_of("d")}, nobody, NULL);

    ck_assert_int_ne(r, 0);
    return r == -TC_E_NODATA ? remove_at(f, "d") : r;
}

static int refill(struct fiber *f, void *arg TC_UNUSED)
{
    return mkdir_at(f, "d/sub/new");
}

static int remove_subdirectory(struct fiber *f, void *arg TC_UNUSED)
{
    struct pathfs_path p;
    int r = scene_find(f, "d/sub", PATHFS_PARENT, &p);

    return r < 0 ? r : pathfs_remove(f, pathfs_last(&p), nobody, NULL);
}

START_TEST(remove_cancelled)
{
    SWEEP(TREE, remove_tree, NULL, {CANCELLED, 0, TREE}, {0, 0, ""});
}
END_TEST

START_TEST(remove_in_place_cancelled)
{
    SWEEP(LINKED, remove_linked_tree, NULL, {CANCELLED, 0, TREE " " OUTSIDE_LINK}, {0, 0, OUTSIDE_LINK});
}
END_TEST

START_TEST(remove_in_place_while_refilled)
{
    SWEEP(LINKED, remove_linked_tree, refill, {0, 0, OUTSIDE_LINK}, {0, NOENT, OUTSIDE_LINK});
}
END_TEST

START_TEST(remove_in_place_while_a_part_is_removed)
{
    SWEEP(LINKED, remove_tree, remove_subdirectory, {0, 0, OUTSIDE_LINK}, {0, NOENT, OUTSIDE_LINK});
}
END_TEST

/* Moves "s" over "d", and returns the number of attempts. */
static int move_over(struct fiber *f, void *arg TC_UNUSED)
{
    struct pathfs_move m = {.from = scene_name(f, "s"), .to = scene_name(f, "d"), .target = scene_node(f, "d"), .overwrite = true};
    int r, attempts = 1;

    while ((r = pathfs_move(f, &m)) == PATHFS_MOVE_AGAIN)
        attempts++;
    ck_assert(r == 0 ? m.replaced : !m.lost);
    return r < 0 ? r : attempts;
}

static int create_target(struct fiber *f, void *arg TC_UNUSED)
{
    return mkdir_at(f, "d");
}

static int remove_source(struct fiber *f, void *arg TC_UNUSED)
{
    return remove_at(f, "s");
}

#define SOURCE " s/ s/n=n1"
#define MOVED "d/ d/n=n1"

START_TEST(move_cancelled)
{
    SWEEP(TREE SOURCE, move_over, NULL, {CANCELLED, 0, TREE SOURCE}, {1, 0, MOVED});
}
END_TEST

START_TEST(move_with_removal_in_place_cancelled)
{
    SWEEP(LINKED SOURCE, move_over, NULL, {CANCELLED, 0, TREE SOURCE " " OUTSIDE_LINK}, {1, 0, MOVED " " OUTSIDE_LINK});
}
END_TEST

START_TEST(move_while_the_name_is_taken)
{
    SWEEP(TREE SOURCE, move_over, create_target, {1, EXIST, MOVED}, {2, 0, MOVED});
}
END_TEST

/* If the source vanishes after the target has been deleted, the target is restored. */
START_TEST(move_while_the_source_is_removed)
{
    SWEEP(TREE SOURCE, move_over, remove_source, {NOENT, 0, TREE}, {1, NOENT, MOVED});
}
END_TEST

/* ---- Copying ---- */

#define STAGING "staging"
#define COPY_WITHOUT_SUB "e/ e/a=a10+ e/l>a"
#define COPY COPY_WITHOUT_SUB " e/sub/ e/sub/b=b5000 e/sub/c=c1"
#define TREE_WITHOUT_SUB "d/ d/a=a10+ d/l>a"

static void remove_staging(struct fiber *f, void *arg TC_UNUSED)
{
    ck_assert_uint_eq(pathfs_of(f)->fibers.n, 1); /* Nothing is being copied any more. */
    ck_assert_int_eq(remove_at(f, STAGING), 0);
}

/* Copies "d" to "e" through a staging directory, as the gateway does. */
static int copy_tree(struct fiber *f, void *arg TC_UNUSED)
{
    struct pathfs_copy c = {.source = scene_name(f, "d"), .into = scene_node(f, STAGING)};
    struct pathfs_path source;
    int r = scene_find(f, "d", 0, &source);

    fiber_defer(f, remove_staging, NULL);
    c.discards = c.into.ino;
    r = r < 0 ? r : pathfs_copy_tree(f, &c, source.node.ino, "copy");
    return r < 0 ? r : pathfs_rename(f, (struct pathfs_name){.dir = c.into.ino, .name = "copy"}, scene_name(f, "e"), 0, nobody);
}

/* The directory loses its name first, and then its entries one by one. */
static int dismantle_subdirectory(struct fiber *f, void *arg TC_UNUSED)
{
    int r = pathfs_rename(f, scene_name(f, "d/sub"), scene_name(f, "away"), 0, nobody);

    r = r < 0 ? r : remove_at(f, "away/c");
    r = r < 0 ? r : remove_at(f, "away/b");
    return r < 0 ? r : remove_at(f, "away");
}

START_TEST(copy_cancelled)
{
    SWEEP(TREE " " STAGING "/", copy_tree, NULL, {CANCELLED, 0, TREE}, {0, 0, TREE " " COPY});
}
END_TEST

/* The copy has all of the subdirectory, or none of it. */
START_TEST(copy_while_a_part_is_removed)
{
    SWEEP(TREE " " STAGING "/", copy_tree, dismantle_subdirectory, {0, 0, TREE_WITHOUT_SUB " " COPY_WITHOUT_SUB},
          {0, 0, TREE_WITHOUT_SUB " " COPY});
}
END_TEST

START_TEST(copy_while_the_source_is_removed)
{
    SWEEP(TREE " " STAGING "/", copy_tree, remove_tree, {NOENT, 0, ""}, {0, 0, COPY});
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {resolve_cancelled, resolve_while_a_parent_is_created, walk_cancelled, read_cancelled,
                                  read_while_truncated, read_while_overwritten, read_while_appended_to, read_while_unclean,
                                  publish_cancelled, publish_while_the_name_is_taken, create_while_the_name_is_taken,
                                  publish_while_the_target_is_replaced, conditional_publish_while_the_target_is_replaced, remove_cancelled,
                                  remove_in_place_cancelled, remove_in_place_while_refilled, remove_in_place_while_a_part_is_removed,
                                  move_cancelled, move_with_removal_in_place_cancelled, move_while_the_name_is_taken,
                                  move_while_the_source_is_removed, copy_cancelled, copy_while_a_part_is_removed,
                                  copy_while_the_source_is_removed};

    return cases_run("pathfs", tests, ARRAY_SIZE(tests));
}
