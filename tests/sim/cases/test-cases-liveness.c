/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases which check that no operation waits forever on a healthy cluster (PROTOCOL 10). Every call of the client is made on every
 * kind of inode, open and closed, in every state of its life, by the client that created it and by another. Any result is accepted, as long
 * as there is one.
 */
#include <stdio.h>
#include <sys/stat.h>

#include "common/wire/messages/snapshot_diff.h"
#include "namespace/acl.h"
#include "sim/kernel.h"
#include "sim/scene.h"

#define PATIENCE_NS (10 * NS_PER_S) /* of simulated time */

enum kind { REGULAR, DIRECTORY, SYMLINK, FIFO, SNAPSHOT_LIST, KINDS };
enum fate { LIVE, DELETED, DELETED_ELSEWHERE, IN_SNAPSHOT, IN_DELETED_SNAPSHOT, FATES };

struct play {
    struct scene s;
    enum kind kind;
    enum fate fate;
    bool open;
    struct actor *a;
    uint64_t dir, ino; /* The inode is "it" in this directory, or is derived from that. */
    struct tc_file *file;
    bool answered;
};

static void on_status(void *arg, int status TC_UNUSED)
{
    ((struct play *)arg)->answered = true;
}

#define CALLBACK(name, ...)                              \
    static void name(void *arg, int status, __VA_ARGS__) \
    {                                                    \
        on_status(arg, status);                          \
    }
CALLBACK(on_entry, const struct tc_entry *entry TC_UNUSED)
CALLBACK(on_bytes, const void *data TC_UNUSED, size_t len TC_UNUSED)
CALLBACK(on_read, const struct iovec *iov TC_UNUSED, int n TC_UNUSED, size_t len TC_UNUSED)
CALLBACK(on_write, size_t len TC_UNUSED, uint64_t off TC_UNUSED)
CALLBACK(on_statfs, const struct statfs_res *res TC_UNUSED)
CALLBACK(on_seek, uint64_t off TC_UNUSED)
CALLBACK(on_readdir, const struct tc_dirent *entries TC_UNUSED, unsigned n TC_UNUSED, bool eof TC_UNUSED)
CALLBACK(on_lock, const struct file_lock *other TC_UNUSED)
CALLBACK(on_layers, const struct base *layers TC_UNUSED, unsigned n TC_UNUSED)
CALLBACK(on_lineage, const struct lineage *lineage TC_UNUSED)

static void await(struct play *p, const struct tc_call *call, const char *text)
{
    uint64_t began = sim_now(p->s.c->s);

    for (p->answered = !call; !p->answered && sim_now(p->s.c->s) < began + PATIENCE_NS;)
        actor_sleep(p->a, NS_PER_MS);
    if (!p->answered)
        ck_abort_msg("%s hangs: kind %d, fate %d, open %d, client %u", text, p->kind, p->fate, p->open, p->a->cl->index);
}

#define FINISHES(function, ...) await(p, function(p->a->cl->tc, __VA_ARGS__, p), #function "(" #__VA_ARGS__ ")")

static void query(struct play *p)
{
    FINISHES(tc_getxattr, p->ino, ACL_ACCESS, on_bytes);
    FINISHES(tc_getxattr, p->ino, ACL_DEFAULT, on_bytes);
    FINISHES(tc_getxattr, p->ino, "user.a", on_bytes);
    FINISHES(tc_listxattr, p->ino, on_bytes);
    FINISHES(tc_getattr, p->ino, on_entry);
    FINISHES(tc_refer, p->ino, on_entry);
    FINISHES(tc_readlink, p->ino, on_bytes);
    FINISHES(tc_statfs, p->ino, on_statfs);
    FINISHES(tc_lookup, p->ino, "s", on_entry);
    FINISHES(tc_lookup, p->ino, SNAPSHOTS_NAME, on_entry);
    FINISHES(tc_lookup_below, p->dir, p->ino, "s", on_entry);
    FINISHES(tc_readdir, p->ino, 0, 10, false, on_readdir);
    FINISHES(tc_readdir, p->ino, 0, 10, true, on_readdir);
    FINISHES(tc_lineage, p->ino, 0, TC_LINEAGE_ACLS | TC_LINEAGE_CACHED, on_lineage);
    FINISHES(tc_usage, p->ino, true, on_bytes);
    FINISHES(tc_layers, p->ino, on_layers);
    if (ino_is_view(p->ino))
        FINISHES(tc_block_versions, p->ino, 0, 1, on_bytes);
    FINISHES(tc_snapshot_list, p->ino, 0, on_bytes);
    FINISHES(tc_snapshot_diff, &(struct snapshot_diff_req){.older = p->ino, .newer = p->ino}, on_bytes);
    FINISHES(tc_trash_list, &(struct trash_list_req){.dir = p->ino}, on_bytes);
    FINISHES(tc_size_update, p->ino, TC_OPEN_READ | TC_OPEN_WRITE, on_status);
}

static void use_file(struct play *p, struct tc_file *f)
{
    struct file_lock lock = {.owner = 1, .end = LOCK_END, .family = LOCK_RANGES, .type = LOCK_SHARED};
    struct buf *data = buf_copy("data", 4);

    FINISHES(tc_read, f, 0, LEN, on_read);
    FINISHES(tc_seek, f, 0, true, on_seek);
    FINISHES(tc_lock_test, f, &lock, on_lock);
    FINISHES(tc_lock, f, &lock, true, on_status);
    if (tc_file_flags(f) & TC_OPEN_WRITE) {
        FINISHES(tc_write, f, data, 0, 4, 1, false, true, on_write);
        FINISHES(tc_write, f, data, 0, 4, 0, true, false, on_write);
        FINISHES(tc_write_mapped, p->ino, data, 0, 4, 0, on_write);
        FINISHES(tc_fallocate, f, TC_FALLOC_ZERO, 2, LEN, on_status);
        FINISHES(tc_clone, f, f, 0, LEN, on_write);
    }
    lock.type = LOCK_UNLOCK;
    FINISHES(tc_lock, f, &lock, false, on_status);
    FINISHES(tc_fsync, f, on_status);
    FINISHES(tc_flush, f, on_status);
    buf_unref(data);
}

static void reopen(struct play *p, uint32_t flags)
{
    struct tc_file *f = NULL;

    FINISHES(tc_open, p->ino, flags, &f, on_entry);
    if (f && p->kind == REGULAR)
        use_file(p, f);
    if (f)
        tc_release(p->a->cl->tc, f);
}

static void modify(struct play *p)
{
    FINISHES(tc_setattr, &(struct setattr_req){.ino = p->ino, .mask = SET_MODE | SET_MTIME_NOW, .mode = 0700}, on_entry);
    FINISHES(tc_setattr, &(struct setattr_req){.ino = p->ino, .mask = SET_SIZE, .size = 3}, on_entry);
    FINISHES(tc_setxattr, p->ino, "user.a", "b", 1, 0, on_status);
    FINISHES(tc_removexattr, p->ino, "user.a", on_status);
    FINISHES(tc_make, p->ino, "a", S_IFREG | 0644, 0, NULL, &(struct tc_cred){0}, true, on_entry);
    FINISHES(tc_rename, p->ino, "a", p->dir, "a", 0, on_status);
    FINISHES(tc_link, p->ino, p->dir, "link", on_entry);
    FINISHES(tc_rename, p->dir, "a", p->ino, "a", 0, on_status);
    FINISHES(tc_unlink, p->ino, "a", false, on_status);
    FINISHES(tc_unlink, p->ino, "s", true, on_status);
    FINISHES(tc_trash, &(struct trash_req){.op = TRASH_KEEP, .dir = p->ino, .inherit = true}, on_bytes);
    FINISHES(tc_snapshot, INO_VIEW | p->ino, "t", 0, on_entry);
    FINISHES(tc_snapshot_remove, INO_VIEW | p->ino, "t", 0, on_status);
    FINISHES(tc_mirror_report, p->ino, &(struct mirror_report){.mirror = wire_str_of("m")}, on_bytes);
    FINISHES(tc_clone_tree, &(struct clone_tree_req){.from = p->ino, .to = p->dir, .name = wire_str_of("clone")}, on_bytes);
    FINISHES(tc_fsync_dir, p->ino, on_status);
    FINISHES(tc_sync, on_status);
}

static bool is_directory(const struct play *p)
{
    return p->kind == DIRECTORY || p->kind == SNAPSHOT_LIST;
}

static void create(struct play *p, struct actor *a, unsigned number)
{
    char name[16];

    snprintf(name, sizeof name, "%u", number);
    ck_assert_int_eq(a_make(a, INO_ROOT, name, S_IFDIR | 0755, true), 0);
    p->dir = a->ino;
    if (p->kind == SYMLINK)
        ck_assert_int_eq(a_symlink(a, p->dir, "it", "target"), 0);
    else
        ck_assert_int_eq(a_make(a, p->dir, "it", (is_directory(p) ? S_IFDIR : p->kind == FIFO ? S_IFIFO : S_IFREG) | 0755, true), 0);
    if (p->kind == REGULAR) {
        ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_WRITE, &p->file), 0);
        ck_assert_int_eq(a_write(a, p->file, "content", 7, 0, false), 0);
        tc_release(a->cl->tc, TAKE(p->file));
    }
    if (p->fate >= IN_SNAPSHOT)
        ck_assert_int_eq(a_snapshot(a, p->dir, "s"), 0);
}

/* The actor moves between the clients. Client 0 creates the inode, and @user uses it. */
static void combination(struct play *p, struct actor *a, unsigned number, unsigned user)
{
    bool view = p->fate >= IN_SNAPSHOT && p->kind != SNAPSHOT_LIST;

    a->cl = &a->c->clients[0];
    create(p, a, number);
    a->cl = &a->c->clients[user];
    ck_assert_int_eq(a_lookup(a, view ? a->ino : p->dir, "it"), 0);
    if (p->kind == SNAPSHOT_LIST)
        ck_assert_int_eq(a_lookup(a, a->ino, SNAPSHOTS_NAME), 0);
    p->ino = a->ino;
    if (p->open && is_directory(p))
        tc_dir_open(a->cl->tc, p->ino);
    if (p->open && p->kind == REGULAR)
        ck_assert_int_eq(a_open(a, p->ino, TC_OPEN_READ | (view ? 0 : TC_OPEN_WRITE), &p->file), 0);

    a->cl = &a->c->clients[p->fate == DELETED ? user : 1 - user];
    if (p->fate == DELETED || p->fate == DELETED_ELSEWHERE)
        ck_assert_int_eq(a_unlink(a, p->dir, "it", is_directory(p)), 0);
    if (p->fate == IN_DELETED_SNAPSHOT)
        ck_assert_int_eq(a_snapshot_remove(a, p->dir, "s"), 0);
    a->cl = &a->c->clients[user];

    query(p);
    if (p->file)
        use_file(p, p->file);
    reopen(p, TC_OPEN_READ);
    reopen(p, TC_OPEN_READ | TC_OPEN_WRITE | TC_OPEN_TRUNC);
    modify(p);
    actor_sleep(a, 1500 * NS_PER_MS); /* Idle leases end, and the leader reclaims deleted inodes. */
    query(p);
    if (p->file)
        tc_release(a->cl->tc, TAKE(p->file));
    if (p->open && is_directory(p))
        tc_dir_close(a->cl->tc, p->ino);
}

static void all_combinations(struct actor *a)
{
    struct play *p = a->arg;

    ck_assert(actor_ready(a));
    for (unsigned n = 0; n < 4 * KINDS * FATES; n++) {
        p->open = n / 2 % 2;
        p->kind = n / 4 % KINDS;
        p->fate = n / 4 / KINDS;
        if (!p->open || p->kind == REGULAR || is_directory(p))
            combination(p, a, n, n % 2);
    }
}

static void play(struct scene scene)
{
    struct play p = {.s = scene};

    ck_assert(scene_start(&p.s, 2, NULL));
    p.a = actor_new(&p.s.c->clients[0], all_combinations, &p);
    ck_assert_msg(scene_wait(&p.s, &p.a->done, 1000000), "%s: %s", p.a->doing, p.s.c->why);
    /* A new kind of operation fails this test until it has been added above. */
    for (unsigned op = 0; op < MOUNT_OP_N; op++)
        ck_assert_msg(op == MOUNT_OP_INTERRUPT || tc_client_counts(p.s.c->clients[1].tc)->ops[op], "%s was not tried", mount_op_names[op]);
    cluster_free(p.s.c);
}

START_TEST(default_mount)
{
    play((struct scene){.snapshots = true, .kernel = &sim_kernel, .behind = true, .trash = 3600});
}
END_TEST

START_TEST(synchronous_mount_without_trash)
{
    play((struct scene){.snapshots = true, .kernel = &sim_kernel});
}
END_TEST

START_TEST(library)
{
    play((struct scene){.snapshots = true, .behind = true});
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {default_mount, synchronous_mount_without_trash, library};

    return cases_run("liveness", tests, ARRAY_SIZE(tests));
}
