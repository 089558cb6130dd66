/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases: permission guards (PROTOCOL 9.7), at the leader and under a delegation, and racing with a change of the owner. */
#include <stdio.h>
#include <sys/stat.h>

#include "namespace/acl.h"
#include "sim/scene.h"

enum { USER = 2001, PENDING = 1 };

static const struct guard user = {.uid = USER, .gid = USER};
static const uint32_t shared_acl[] = {2, ACL_USER_OBJ | 6 << 16, ~0u, ACL_GROUP_OBJ | 4 << 16, ~0u, ACL_GROUP | 4 << 16, 7,
                                      ACL_MASK | 4 << 16, ~0u, ACL_OTHER, ~0u};

static void on_status(void *arg, int status)
{
    *(int *)arg = status;
}

static void on_entry(void *arg, int status, const struct tc_entry *e TC_UNUSED)
{
    on_status(arg, status);
}

/* Callbacks never run inside the call that they belong to, so the call can be an argument. */
static int await(struct actor *a, const struct tc_call *call TC_UNUSED, int *status)
{
    for (*status = PENDING; *status == PENDING;)
        actor_sleep(a, NS_PER_MS / 10);
    return *status;
}

#define RESULT(function, ...) await(a, function(a->cl->tc, __VA_ARGS__, &a->status), &a->status)

static uint64_t make(struct actor *a, uint64_t dir, const char *name, uint32_t mode, uint32_t uid)
{
    ck_assert_int_eq(RESULT(tc_make, dir, name, mode, 0, NULL, &(struct tc_cred){.uid = uid, .gid = uid}, true, on_entry), 0);
    ck_assert_int_eq(a_lookup(a, dir, name), 0);
    return a->ino;
}

static int chmod_as(struct actor *a, uint64_t ino, uint32_t mode, struct guard guard)
{
    return RESULT(tc_setattr, &(struct setattr_req){.ino = ino, .mask = SET_MODE, .mode = mode, .has_guard = true, .guard = guard},
                  on_entry);
}

static void take_foreign(struct actor *a)
{
    uint64_t tmp = make(a, INO_ROOT, "tmp", S_IFDIR | 01777, 0), open = make(a, INO_ROOT, "open", S_IFDIR | 0777, 0), own, foreign, dir;

    actor_sleep(a, 100 * NS_PER_MS); /* The client's write-back log opens. */
    own = make(a, tmp, "own", S_IFREG | 0644, USER);
    foreign = make(a, tmp, "foreign", S_IFREG | 0644, 0);
    dir = make(a, open, "dir", S_IFDIR | 0755, 0);
    ck_assert_int_eq(RESULT(tc_unlink_as, tmp, "foreign", false, USER, &user, on_status), -TC_E_CHANGED);
    ck_assert_int_eq(RESULT(tc_rename_as, tmp, "foreign", open, "f", 0, USER, &user, on_status), -TC_E_CHANGED);
    ck_assert_int_eq(RESULT(tc_rename_as, tmp, "own", tmp, "foreign", 0, USER, &user, on_status), -TC_E_CHANGED);
    ck_assert_int_eq(RESULT(tc_rename_as, tmp, "own", tmp, "foreign", RENAME_NOREPLACE, USER, &user, on_status), -TC_E_EXIST);
    ck_assert_int_eq(chmod_as(a, foreign, 0777, user), -TC_E_CHANGED);
    ck_assert_int_eq(chmod_as(a, own, 02755, (struct guard){.uid = USER, .gid = USER + 1}), -TC_E_CHANGED);
    ck_assert_int_eq(RESULT(tc_rename_as, open, "dir", tmp, "dir", 0, USER, &user, on_status), -TC_E_CHANGED);
    ck_assert_int_eq(RESULT(tc_rename_as, tmp, "own", open, "dir", RENAME_EXCHANGE, USER, &user, on_status), -TC_E_CHANGED);
    ck_assert_int_eq(RESULT(tc_setxattr, foreign, ACL_ACCESS, shared_acl, sizeof(shared_acl), 0, on_status), 0);
    ck_assert_int_eq(RESULT(tc_change_xattr, foreign, ACL_ACCESS, NULL, 0, 0, &user, on_status), -TC_E_CHANGED);

    ck_assert_int_eq(chmod_as(a, own, 02755, user), 0);
    ck_assert_int_eq(RESULT(tc_rename_as, open, "dir", open, "moved", 0, USER, &user, on_status), 0);
    ck_assert_int_eq(RESULT(tc_rename_as, open, "moved", tmp, "dir", 0, USER, &(struct guard){.uid = USER, .checked = dir}, on_status), 0);
    ck_assert_int_eq(
        RESULT(tc_rename_as, tmp, "own", tmp, "foreign", 0, USER, &(struct guard){.uid = USER, .checked_new = foreign}, on_status), 0);
    ck_assert_int_eq(RESULT(tc_unlink_as, tmp, "foreign", false, USER, &user, on_status), 0);
}

/* Root takes a file over while its owner makes it setuid, with various head starts. It must never end up setuid root. */
static void race_chown(struct actor *a)
{
    unsigned refused = 0;
    char name[16];

    for (unsigned round = 0; round < 40; round++) {
        int taken = PENDING;
        uint64_t ino;

        snprintf(name, sizeof name, "%u", round);
        ino = make(a, INO_ROOT, name, S_IFREG | 0755, USER);
        actor_sleep(a, round % 2 * (3 * NS_PER_S)); /* with and without the creator's write lease */
        (void)tc_setattr(a->c->clients[1].tc, &(struct setattr_req){.ino = ino, .mask = SET_UID | SET_GID}, on_entry, &taken);
        actor_sleep(a, round * NS_PER_MS / 10);
        refused += chmod_as(a, ino, 04755, user) == -TC_E_CHANGED;
        while (taken == PENDING)
            actor_sleep(a, NS_PER_MS);
        ck_assert_int_eq(taken, 0);
        ck_assert_int_eq(a_getattr(a, ino), 0);
        ck_assert_uint_eq(a->mode, S_IFREG | 0755);
    }
    ck_assert_uint_gt(refused, 0);
}

/* Snapshots reuse inode numbers. A descriptor from a deleted one must not read the version in a later one, whose mode may forbid that. */
static void outlive_snapshot(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *old, *current;
    uint64_t root, view;

    ck_assert_int_eq(make_file(a, 6), 0);
    ck_assert_int_eq(a_snapshot(a, INO_ROOT, "s"), 0);
    root = a->ino;
    ck_assert_int_eq(a_lookup(a, root, "f"), 0);
    view = a->ino;
    ck_assert_int_eq(a_open(a, view, TC_OPEN_READ, &old), 0);
    ck_assert_int_eq(a_write(a, s->f, "secret", 6, 0, false), 0);
    do {
        ck_assert_int_eq(a_snapshot_remove(a, INO_ROOT, "s"), 0);
        ck_assert_int_eq(a_snapshot(a, INO_ROOT, "s"), 0);
    } while (a->ino != root);
    ck_assert_int_eq(a_read(a, old, 0, 6), -TC_E_STALE);
    a_release(a, old, a->cl->kills);
    ck_assert_int_eq(a_open(a, view, TC_OPEN_READ, &current), 0);
    ck_assert_int_eq(a_read(a, current, 0, 6), 0);
    ck_assert_mem_eq(a->data, "secret", 6);
}

static void play(actor_fn *fn)
{
    for (int behind = 0; behind < 2; behind++) {
        struct scene s = {.behind = behind, .snapshots = true};

        ck_assert(scene_start(&s, 2, NULL));
        ck_assert_msg(scene_wait(&s, &actor_new(&s.c->clients[0], fn, &s)->done, 2000000), "%s", s.c->why);
        cluster_free(s.c);
    }
}

START_TEST(unchecked_inodes)
{
    play(take_foreign);
}
END_TEST

START_TEST(owner_changes)
{
    play(race_chown);
}
END_TEST

START_TEST(reused_view)
{
    play(outlive_snapshot);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {unchecked_inodes, owner_changes, reused_view};

    return cases_run("guard", tests, ARRAY_SIZE(tests));
}
