/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests snapshots in the metadata state machine (PROTOCOL 13). Whatever happens later, a snapshot must show the tree as it was. As a
 * reference, the test copies all rows when it takes a snapshot and opens the copy as a second state machine, which must give the same
 * answers.
 */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/wire/messages/clock.h"
#include "common/wire/messages/schedule.h"
#include "meta/snapshot/diff.h"
#include "namespace/lineage.h"
#include "unit/fsm-world.h"
#include "unit/op-batch.h"
#include "unit/wire-gen.h"

enum { COPIES = 8, INODES = 2000, STEADY_RUNS = 12, RUNS_WITH_RESETS = 4 };

struct copy {
    uint32_t k, slot; /* 0: free */
    uint64_t dir;
    char name[16];
    struct kv *kv;
    struct fsm *f;
};

static struct world w;
static struct op_batch p;
static struct copy copies[COPIES];
static uint64_t inos[INODES]; /* made so far */
static uint32_t n_inos;
static uint64_t seed;

static uint32_t roll(uint32_t n)
{
    return (uint32_t)(gen_random(&seed) % n);
}

/* ---- snapshots ---- */

static int snap(uint64_t dir, const char *name, bool remove)
{
    struct snapshot_req req = {.ctx = world_ctx(&w), .ino = dir, .name = wire_str_of(name), .remove = remove};

    return world_apply(&w, MSG_SNAPSHOT, &snapshot_req_schema, &req);
}

static struct fsm_snapshot by_name(const char *name)
{
    struct fsm_snapshot s = {0};

    while (fsm_snapshot_next(w.f, s.k, &s)) {
        if (s.name.n == strlen(name) && !memcmp(s.name.p, name, s.name.n) && !s.ended)
            return s;
    }
    return (struct fsm_snapshot){0};
}

/* An inode as the snapshot in @slot shows it. */
static uint64_t view(uint32_t slot, uint64_t ino)
{
    return INO_VIEW | (uint64_t)slot << 44 | ino;
}

static void sweep(uint32_t k)
{
    struct cmd_snapshot_sweep cmd = {.k = k};

    while (world_apply(&w, CMD_SNAPSHOT_SWEEP, &cmd_snapshot_sweep_schema, &cmd) == 0)
        ;
    ck_assert_int_eq(w.res.status, -TC_E_NOENT);
}

/* Everything that is held is given up, as the leader sees to. */
static void release_all(void)
{
    uint64_t session = w.session;
    struct fsm_lease l;

    for (uint32_t i = 0; i < n_inos; i++) {
        if (!fsm_lease(w.f, inos[i], &l))
            continue;
        w.session = l.session;
        ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = inos[i], .action = COMMIT_RELEASE, .data_state = DATA_SETTLED}), 0);
    }
    w.session = session;
}

static uint32_t rows_of(uint8_t table)
{
    struct kv_iter *it = kv_iter_new(w.kv, NULL, slice_of(&table, 1), slice_of(&(uint8_t){(uint8_t)(table + 1)}, 1));
    uint32_t n = 0;

    for (; kv_iter_valid(it); kv_iter_next(it))
        n++;
    kv_iter_free(it);
    return n;
}

/* ---- copies ---- */

static void copy_path(const struct copy *c, char out[300])
{
    snprintf(out, 300, "%s/copy%u", w.dir, (unsigned)(c - copies));
}

static void copy_make(struct copy *c, uint64_t dir)
{
    struct kv_iter *it = kv_iter_new(w.kv, NULL, slice_of("a", 1), slice_of("~", 1));
    struct kv_batch *b;
    char path[300];

    copy_path(c, path);
    ck_assert_int_eq(kv_open_mem(vfs_posix(), path, &c->kv), 0);
    b = kv_batch_new(c->kv);
    for (; kv_iter_valid(it); kv_iter_next(it))
        kv_batch_put(b, kv_iter_key(it), kv_iter_value(it));
    kv_iter_free(it);
    ck_assert_int_eq(kv_write(c->kv, b), 0);
    kv_batch_free(b);
    ck_assert_int_eq(fsm_open(c->kv, &c->f), 0);
    snprintf(c->name, sizeof(c->name), "s%u", fsm_snapshots_made(w.f) + 1);
    c->dir = dir;
}

static void copy_drop(struct copy *c)
{
    char path[300];

    copy_path(c, path);
    fsm_close(c->f);
    kv_close(c->kv);
    ck_assert_int_eq(kv_destroy_mem(vfs_posix(), path), 0);
    rmdir(path);
    *c = (struct copy){0};
}

/* ---- what a snapshot shows ---- */

static void same_bytes(struct wire_bin a, struct wire_bin b)
{
    ck_assert_uint_eq(a.n, b.n);
    if (a.n)
        ck_assert_mem_eq(a.p, b.p, a.n);
}

static void same_xattrs(struct copy *c, uint64_t ino, struct wire_arena *a)
{
    struct wire_bin have, want, v1, v2;

    ck_assert_int_eq(fsm_listxattr(w.f, view(c->slot, ino), a, &have), 0);
    ck_assert_int_eq(fsm_listxattr(c->f, ino, a, &want), 0);
    same_bytes(have, want);
    for (const char *s = (const char *)have.p; have.n && s < (const char *)have.p + have.n; s += strlen(s) + 1) {
        ck_assert_int_eq(fsm_getxattr(w.f, view(c->slot, ino), wire_str_of(s), a, &v1), 0);
        ck_assert_int_eq(fsm_getxattr(c->f, ino, wire_str_of(s), a, &v2), 0);
        same_bytes(v1, v2);
    }
}

static bool is_among(uint32_t k, uint64_t ino)
{
    static uint64_t ks[FSM_KEPT_MAX];
    uint32_t made;
    int n = fsm_kept(w.f, ino, ks, &made);

    ck_assert_int_ge(n, 0);
    for (int i = 0; i < n; i++) {
        ck_assert(i == 0 || ks[i] > ks[i - 1]);
        if (ks[i] == k)
            return true;
    }
    return false;
}

static void same_inode(struct copy *c, uint64_t ino, struct wire_arena *a, struct attr *want)
{
    struct attr have = {0};
    struct wire_bin t1, t2;
    struct buf *e1, *e2;

    ck_assert_int_eq(fsm_getattr(w.f, 0, view(c->slot, ino), a, &have), 0);
    ck_assert_int_eq(fsm_getattr(c->f, 0, ino, a, want), 0);
    ck_assert_uint_eq(have.ino, view(c->slot, ino));
    ck_assert_uint_eq(have.file, ino);
    ck_assert_uint_eq(have.below, c->k);
    have.ino = ino;
    have.file = have.below = 0;
    have.parent = want->parent; /* in the view's numbers */
    e1 = wire_encode(&attr_schema, &have);
    e2 = wire_encode(&attr_schema, want);
    same_bytes((struct wire_bin){e1->data, e1->len}, (struct wire_bin){e2->data, e2->len});
    buf_unref(e1);
    buf_unref(e2);
    same_xattrs(c, ino, a);
    if (S_ISLNK(want->mode)) {
        ck_assert_int_eq(fsm_readlink(w.f, view(c->slot, ino), a, &t1), 0);
        ck_assert_int_eq(fsm_readlink(c->f, ino, a, &t2), 0);
        same_bytes(t1, t2);
    }
    ck_assert(is_among(c->k, ino));
}

static unsigned same_tree(struct copy *c, uint64_t ino)
{
    struct wire_arena a = {0};
    struct readdir_res have, want;
    struct attr attr;
    uint64_t cookie = 0;
    unsigned n = 1;

    same_inode(c, ino, &a, &attr);
    while (S_ISDIR(attr.mode)) {
        ck_assert_int_eq(fsm_readdir(w.f, 0, view(c->slot, ino), cookie, 3, 0, true, &a, &have), 0);
        ck_assert_int_eq(fsm_readdir(c->f, 0, ino, cookie, 3, 0, true, &a, &want), 0);
        ck_assert_uint_eq(have.entries.n, want.entries.n);
        ck_assert_int_eq(have.eof, want.eof);
        for (uint32_t i = 0; i < want.entries.n; i++) {
            const struct dirent_item *d = &have.entries.items[i], *e = &want.entries.items[i];
            uint64_t found;
            uint32_t mode;

            ck_assert_uint_eq(d->ino, view(c->slot, e->ino));
            ck_assert_uint_eq(d->cookie, e->cookie);
            ck_assert(d->name.n == e->name.n && !memcmp(d->name.p, e->name.p, e->name.n));
            ck_assert_int_eq(fsm_dentry(w.f, view(c->slot, ino), d->name, &found, &mode), 0);
            ck_assert_uint_eq(found, d->ino);
            n += same_tree(c, e->ino);
            cookie = e->cookie;
        }
        if (want.eof)
            break;
    }
    wire_arena_fini(&a);
    return n;
}

static void compare_all(void)
{
    for (unsigned i = 0; i < COPIES; i++) {
        if (copies[i].k)
            (void)same_tree(&copies[i], copies[i].dir);
    }
}

/* ---- random operations ---- */

static const char *any_name(void)
{
    static const char *const names[] = {"a", "b", "c", "d", "e", "f"};

    return names[roll(ARRAY_SIZE(names))];
}

static uint64_t any_ino(void)
{
    return inos[roll(roll(3) ? n_inos : MIN(n_inos, 8))];
}

static void note_made(uint64_t ino)
{
    if (ino && n_inos < INODES)
        inos[n_inos++] = ino;
}

static const uint32_t modes[] = {S_IFREG | 0644, S_IFREG | 0600, S_IFDIR | 0755, S_IFDIR | 0700, S_IFLNK};

static void any_request(void)
{
    uint64_t a = any_ino(), b = roll(2) ? a : any_ino();
    const char *n1 = any_name(), *n2 = any_name();
    char value[20] = {(char)roll(100)};

    w.session = 1 + roll(2);
    switch (roll(12)) {
    case 0:
    case 1:
    case 2:
        if (w_make(&w, a, n1, modes[roll(ARRAY_SIZE(modes))], roll(2) ? LEASE_X : 0) == 0)
            note_made(w.entry.attr.ino);
        break;
    case 3:
        (void)w_link(&w, a, b, n1);
        break;
    case 4:
        (void)w_unlink(&w, a, n1, roll(2));
        break;
    case 5:
    case 6:
        (void)w_rename(&w, a, n1, b, n2, roll(4) ? 0 : 2);
        break;
    case 7:
        (void)w_setattr(&w, (struct setattr_req){.ino = a, .mask = SET_MODE | SET_UID, .mode = roll(07777), .uid = roll(9)});
        break;
    case 8:
        (void)w_setxattr(&w, a, roll(2) ? "user.x" : "user.xy", value, roll(sizeof(value)), 0);
        break;
    case 9:
        (void)w_removexattr(&w, a, "user.x");
        break;
    case 10:
        (void)w_truncate(&w, a, roll(1u << 24), roll(1u << 24));
        break;
    default:
        (void)w_reap(&w, a);
        break;
    }
}

/* Some changes that session 1 has answered itself: those of directories that it holds get further. */
static void any_batch(void)
{
    struct stream_req req;
    uint64_t dir = any_ino(), first = p.ino;
    struct fsm_lease l;

    for (unsigned i = 0; i < 8 && !(fsm_lease(w.f, dir, &l) && l.dir && l.session == 1); i++)
        dir = any_ino();
    w.session = 1;
    p.time = w.now - roll(3000);
    for (unsigned i = roll(10) + 1; i > 0; i--) {
        if (roll(2))
            op_batch_make(&p, dir, any_name(), modes[roll(ARRAY_SIZE(modes))]);
        else if (roll(2))
            op_batch_chmod(&p, roll(2) ? any_ino() : p.ino - 1, roll(0777));
        else
            op_batch_unlink(&p, dir, any_name(), roll(2));
    }
    req = op_batch_request(&p, ++p.batch);
    req.ctx = (struct req_ctx){.session = 1, .incarnation = 1};
    w.expected = 1;
    ck_assert_int_eq(world_apply(&w, MSG_STREAM, &stream_req_schema, &req), 0);
    w.expected = 0;
    ck_assert_int_eq(wire_decode(slice_of(w.res.body->data, w.res.body->len), &stream_res_schema, &w.a, &p.res), 0);
    for (uint32_t i = 0; i < p.res.done; i++) {
        if (p.ops[i].ino)
            note_made(p.ops[i].ino);
    }
    p.first += p.n;
    op_batch_clear(&p);
    if (p.res.ino_to)
        p.ino = first = p.res.ino_from;
    ck_assert_uint_ge(p.ino, first);
}

static void any_snapshot(void)
{
    struct copy *c = &copies[roll(COPIES)];
    struct attr a;

    if (c->k) {
        w.session = 1;
        ck_assert_int_eq(snap(c->dir, c->name, true), 0);
        if (roll(4)) /* else later: others are made and removed meanwhile */
            sweep(c->k);
        copy_drop(c);
        return;
    }
    release_all();
    wire_arena_reset(&w.a);
    copy_make(c, any_ino());
    if (fsm_getattr(w.f, 0, c->dir, &w.a, &a) < 0 || !S_ISDIR(a.mode) || a.nlink == 0) {
        copy_drop(c);
        return;
    }
    ck_assert_int_eq(snap(c->dir, c->name, false), 0);
    c->k = by_name(c->name).k;
    c->slot = by_name(c->name).slot;
    ck_assert_uint_eq(w.entry.attr.ino, view(c->slot, c->dir));
    ck_assert_uint_eq(w.entry.attr.below, c->k);
}

static void sweep_ended(void)
{
    struct fsm_snapshot s;

    for (uint32_t after = 0; fsm_snapshot_next(w.f, after, &s); after = s.k) {
        if (s.ended)
            sweep(s.k);
    }
}

static int by_number(const void *a, const void *b)
{
    const uint64_t *x = a, *y = b;

    return *x < *y ? -1 : *x > *y;
}

/* What is kept in memory of files that are written is what the rows say. */
static void reopen_same(void)
{
    static uint64_t before[INODES], after[INODES];
    uint64_t dir = inos[n_inos / 3]; /* no roll: others come as often as they like */
    uint32_t n = fsm_busy_below(w.f, dir, before, INODES);

    world_reopen(&w);
    ck_assert_uint_eq(fsm_busy_below(w.f, dir, after, INODES), n);
    qsort(before, n, sizeof(before[0]), by_number);
    qsort(after, n, sizeof(after[0]), by_number);
    ck_assert_mem_eq(before, after, n * sizeof(before[0]));
}

/*
 * The same entries on a state machine that is closed and opened all the time must give the same rows: nothing depends on what was in
 * memory.
 */
static void world_setup(bool streams)
{
    struct cmd_level cmd = {.level = LEVEL_STREAM};

    w.snapshots = true;
    world_open(&w, false);
    world_format(&w, 2);
    if (streams)
        ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &cmd), 0);
    p = (struct op_batch){.first = 1};
    inos[0] = INO_ROOT;
    n_inos = 1;
}

static void world_end(void)
{
    for (unsigned i = 0; i < COPIES; i++) {
        if (copies[i].k) {
            ck_assert_int_eq(snap(copies[i].dir, copies[i].name, true), 0);
            copy_drop(&copies[i]);
        }
    }
    sweep_ended();
    ck_assert_uint_eq(rows_of('h'), 0);
    ck_assert_uint_eq(rows_of('j'), 0);
    ck_assert_uint_le(rows_of('z'), 1); /* how many there were */
    world_close(&w);
}

/* The servers' clocks jump forward, or the cluster time is set back by more or less than that. */
static void any_clock_change(void)
{
    uint64_t by = (roll(3) + 1) * UINT64_C(3600) * NS_PER_S;

    if (roll(2)) {
        w.now += by;
        return;
    }
    w.now -= by;
    ck_assert_int_eq(world_apply(&w, CMD_CLOCK, &clock_req_schema, &(struct clock_req){CLOCK_OP_RESET, w.now}), 0);
}

static void run(int i, unsigned reopen, uint64_t *ret_hash)
{
    bool streams = i % 4;

    seed = (uint64_t)i * 7919 + 1;
    w.cookie_mask = i % 2 ? 3 : 0;
    world_setup(streams);
    if (i >= STEADY_RUNS)
        ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = LEVEL_EVIDENCE}), 0);
    for (unsigned n = 0; n < 900; n++) {
        if (i >= STEADY_RUNS && roll(50) == 0)
            any_clock_change();
        if (roll(40) == 0)
            any_snapshot();
        else if (streams && roll(4) == 0)
            any_batch();
        else
            any_request();
        if (n % reopen == 0)
            reopen_same();
        if (n % 100 == 99 && reopen > 100)
            compare_all();
    }
    *ret_hash = fsm_state_hash(w.f);
    world_end();
}

START_TEST(test_random)
{
    uint64_t warm, cold;

    run(_i, 333, &warm);
    run(_i, 10, &cold);
    ck_assert_uint_eq(warm, cold);
}
END_TEST

/* ---- by hand ---- */

static uint64_t made(uint64_t parent, const char *name, uint32_t mode)
{
    w.session = 1;
    ck_assert_int_eq(w_make(&w, parent, name, mode, 0), 0);
    note_made(w.entry.attr.ino);
    return w.entry.attr.ino;
}

/* Who is granted X on what a snapshot may see writes in its generation: also after the file, or a directory above it, has moved. */
START_TEST(test_generation)
{
    uint64_t home, scratch, d, f, g, moved;

    world_setup(true);
    home = made(INO_ROOT, "home", S_IFDIR | 0755);
    scratch = made(INO_ROOT, "scratch", S_IFDIR | 0755);
    d = made(home, "d", S_IFDIR | 0755);
    f = made(d, "f", S_IFREG | 0644);
    moved = made(home, "moved", S_IFREG | 0644);
    g = made(scratch, "g", S_IFREG | 0644);
    ck_assert_int_eq(snap(home, "one", false), 0);
    ck_assert_int_eq(w_get_x(&w, g), 0);
    ck_assert_uint_eq(epoch_gen(w.entry.attr.epoch), 0);
    ck_assert_int_eq(w_rename(&w, home, "d", scratch, "d", 0), 0);
    ck_assert_int_eq(w_rename(&w, home, "moved", scratch, "moved", 0), 0);
    world_reopen(&w);
    ck_assert_int_eq(w_get_x(&w, f), 0);
    ck_assert_uint_eq(epoch_gen(w.entry.attr.epoch), 1);
    ck_assert_int_eq(w_get_x(&w, moved), 0);
    ck_assert_uint_eq(epoch_gen(w.entry.attr.epoch), 1);
    ck_assert_int_eq(w_make(&w, home, "new", S_IFREG | 0644, LEASE_X), 0); /* nobody sees it but those who come later */
    ck_assert_uint_eq(w.entry.grant.epoch, 1);
    release_all();
    ck_assert_int_eq(snap(home, "one", true), 0);
    world_end();
}
END_TEST

/* What is in the way of a snapshot, and what a snapshot is in the way of. */
START_TEST(test_refused)
{
    uint64_t home, f, busy[2];

    w.snapshots = false;
    world_open(&w, false);
    world_format(&w, 1);
    ck_assert_int_eq(snap(INO_ROOT, "early", false), -TC_E_OPNOTSUPP);
    world_close(&w);
    world_setup(true);
    home = made(INO_ROOT, "home", S_IFDIR | 0755);
    f = made(home, "f", S_IFREG | 0644);
    ck_assert_int_eq(snap(home, "a/b", false), -TC_E_INVAL);
    ck_assert_int_eq(snap(f, "one", false), -TC_E_NOTDIR);
    ck_assert_int_eq(snap(home + 99, "one", false), -TC_E_STALE);
    ck_assert_int_eq(w_get_x(&w, f), 0);
    ck_assert_uint_eq(fsm_busy_below(w.f, home, busy, 2), 1);
    ck_assert_uint_eq(busy[0], f);
    ck_assert_int_eq(snap(home, "one", false), -TC_E_BUSY);
    release_all();
    ck_assert_int_eq(snap(home, "one", false), 0);
    ck_assert_int_eq(snap(home, "one", false), -TC_E_EXIST);
    ck_assert_int_eq(w_unlink(&w, home, "f", false), 0);
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "home", true), -TC_E_NOTEMPTY);
    ck_assert_int_eq(w_setattr(&w, (struct setattr_req){.ino = view(1, f), .mask = SET_MODE}), -TC_E_STALE);
    ck_assert_int_eq(snap(home, "two", true), -TC_E_NOENT);
    ck_assert_int_eq(snap(home, "one", true), 0);
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "home", true), 0);
    world_end();
}
END_TEST

static uint32_t listed(uint64_t ino, char *names)
{
    struct readdir_res res;

    names[0] = 0;
    ck_assert_int_eq(fsm_readdir(w.f, 1, view(0, ino), 0, 100, 0, true, &w.a, &res), 0);
    for (uint32_t i = 0; i < res.entries.n; i++) {
        strncat(names, res.entries.items[i].name.p, res.entries.items[i].name.n);
        ck_assert(res.entries.items[i].has_attr && res.entries.items[i].attr.ino == res.entries.items[i].ino);
    }
    return res.entries.n;
}

/* The directory `.snapshots`: those of the directories above are there, too, if they have it. */
START_TEST(test_list)
{
    uint64_t home, u, late;
    struct attr a, dir;
    char names[99];

    world_setup(true);
    home = made(INO_ROOT, "home", S_IFDIR | 0750);
    u = made(home, "u", S_IFDIR | 0755);
    ck_assert_int_eq(fsm_getattr(w.f, 1, view(0, home), &w.a, &a), 0);
    ck_assert_uint_eq(a.mode, S_IFDIR | 0750);
    ck_assert_uint_eq(listed(home, names), 0);
    ck_assert_int_eq(snap(home, "A", false), 0);
    late = made(home, "late", S_IFDIR | 0755);
    ck_assert_int_eq(snap(INO_ROOT, "B", false), 0);
    ck_assert_int_eq(snap(u, "C", false), 0);
    ck_assert_int_eq(snap(u, "A", false), 0);
    listed(INO_ROOT, names);
    ck_assert_str_eq(names, "B");
    listed(home, names);
    ck_assert_str_eq(names, "AB");
    listed(late, names);
    ck_assert_str_eq(names, "B");
    listed(u, names);
    ck_assert_str_eq(names, "BCA"); /* its own A */
    ck_assert_int_eq(fsm_lookup(w.f, 1, view(0, u), wire_str_of("B"), &w.a, &a, &dir), 0);
    ck_assert_uint_eq(a.ino, view(2, u));
    ck_assert_uint_eq(dir.ino, view(0, u));
    ck_assert_int_eq(fsm_lookup(w.f, 1, view(0, late), wire_str_of("A"), &w.a, &a, &dir), -TC_E_NOENT);
    ck_assert_int_eq(snap(home, "A", true), 0);
    ck_assert_int_eq(fsm_getattr(w.f, 1, view(1, home), &w.a, &a), -TC_E_NOENT);
    ck_assert_int_eq(snap(INO_ROOT, "B", true), 0);
    ck_assert_int_eq(snap(u, "C", true), 0);
    ck_assert_int_eq(snap(u, "A", true), 0);
    world_end();
}
END_TEST

/* The ancestors of a snapshot's root are recorded from LEVEL_RETENTION on, never change, and end with the snapshot. */
START_TEST(test_ancestors)
{
    struct lineage above = {0};
    struct wire_bin value;
    uint64_t home, u;

    world_setup(true);
    home = made(INO_ROOT, "home", S_IFDIR | 0700);
    u = made(home, "u", S_IFDIR | 0755);
    ck_assert_int_eq(snap(u, "old", false), 0);
    ck_assert_uint_eq(rows_of('h'), 0);
    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = LEVEL_RETENTION}), 0);
    ck_assert_int_eq(snap(u, "new", false), 0);
    ck_assert_int_eq(w_setattr(&w, (struct setattr_req){.ino = home, .mask = SET_MODE, .mode = 0755}), 0);
    ck_assert_int_eq(fsm_getxattr(w.f, view(1, u), wire_str_of(LINEAGE_XATTR), &w.a, &value), -TC_E_NODATA);
    ck_assert_int_eq(fsm_getxattr(w.f, view(2, u), wire_str_of(LINEAGE_XATTR), &w.a, &value), 0);
    ck_assert_int_eq(lineage_decode(slice_of(value.p, value.n), &above), 0);
    ck_assert(above.n == 2 && above.items[0].ino == home && above.items[0].mode == (S_IFDIR | 0700) && above.items[1].ino == INO_ROOT);
    lineage_fini(&above);
    ck_assert_int_eq(snap(u, "new", true), 0);
    sweep(2);
    ck_assert_uint_eq(rows_of('h') + rows_of('j'), 0);
    ck_assert_int_eq(snap(u, "old", true), 0);
    world_end();
}
END_TEST

static void quota_set(uint64_t dir, uint64_t bytes)
{
    struct quota_req req = {.dir = dir, .mask = QUOTA_BYTES, .bytes = bytes, .remove = !bytes};

    ck_assert_int_eq(world_apply(&w, CMD_QUOTA, &quota_req_schema, &req), 0);
}

static void quota_is(uint64_t dir, uint64_t bytes, bool approximate)
{
    struct snapshot_list_res res;

    ck_assert_int_eq(fsm_snapshot_list(w.f, &(struct snapshot_list_req){.dir = dir, .after = SNAPSHOT_LIST_SETTINGS}, &w.a, &res), 0);
    ck_assert(res.has_settings && res.approximate == approximate);
    ck_assert_uint_eq(res.settings.bytes, bytes);
}

START_TEST(test_settings)
{
    static const char *const names[] = {"unrecorded", "first", "second", "without"};
    uint64_t home, u;

    world_setup(true);
    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = LEVEL_SAFEGUARDS - 1}), 0);
    home = made(INO_ROOT, "home", S_IFDIR | 0755);
    u = made(home, "u", S_IFDIR | 0755);
    quota_set(u, 100);
    ck_assert_int_eq(snap(home, names[0], false), 0);
    quota_set(u, 200);
    ck_assert_uint_eq(rows_of('h'), 1); /* only the ancestors, as on an older server */
    quota_is(view(1, u), 200, true);

    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = LEVEL_SAFEGUARDS}), 0);
    ck_assert_int_eq(snap(home, names[1], false), 0);
    ck_assert_int_eq(snap(home, names[2], false), 0);
    quota_set(u, 300);
    quota_set(u, 0);
    ck_assert_int_eq(snap(home, names[3], false), 0);
    quota_set(u, 400);
    quota_is(u, 400, false);
    quota_is(view(4, u), 0, false);
    quota_is(view(3, u), 200, false);
    ck_assert_int_eq(snap(home, names[2], true), 0);
    sweep(3);
    quota_is(view(2, u), 200, false);
    quota_is(view(1, u), 200, true);
    for (uint32_t k = 4; k > 0; k--) {
        ck_assert_int_eq(snap(home, names[k - 1], true), k == 3 ? -TC_E_NOENT : 0);
        sweep(k);
    }
    ck_assert_uint_eq(rows_of('h') + rows_of('j'), 0);
    world_end();
}
END_TEST

/*
 * The pre-images of a diff belong to a snapshot in between, which is swept after page @_i. Each page comes from a new process, as after a
 * change of leader.
 */
START_TEST(test_diff_while_swept)
{
    enum { FILES = 900 };
    struct snapshot_diff_req req = {.query = DIFF_CHANGES};
    struct snapshot_diff_res res;
    bool found[FILES] = {0};
    uint8_t cursor[300];
    uint64_t top, first = 0;
    int pages = 0;

    world_setup(true);
    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = LEVEL_NOW}), 0);
    top = made(INO_ROOT, "top", S_IFDIR | 0755);
    for (unsigned i = 0; i < FILES; i++) {
        char name[16];

        (void)snprintf(name, sizeof(name), "%u", i);
        first = made(top, name, S_IFREG | 0644) - i;
    }
    ck_assert_int_eq(snap(top, "older", false), 0);
    for (unsigned i = 0; i < FILES; i++) {
        if (i == FILES / 2) /* These sort first, so the sweep moves them to where an ascending cursor has already been. */
            ck_assert_int_eq(snap(top, "between", false), 0);
        ck_assert_int_eq(w_setattr(&w, (struct setattr_req){.ino = first + FILES - 1 - i, .mask = SET_MODE, .mode = 0600}), 0);
    }
    ck_assert_int_eq(snap(top, "newer", false), 0);
    req.older = view(by_name("older").slot, top);
    req.newer = view(by_name("newer").slot, top);
    do {
        wire_arena_reset(&w.a);
        ck_assert_int_eq(fsm_snapshot_diff(w.f, &req, &w.a, &res), 0);
        for (uint32_t i = 0; i < res.entries.n; i++) {
            ck_assert_uint_lt(res.entries.items[i].ino - first, FILES);
            found[res.entries.items[i].ino - first] = true;
        }
        if (res.cursor.n)
            memcpy(cursor, res.cursor.p, res.cursor.n);
        req.cursor = (struct wire_bin){cursor, res.cursor.n};
        if (pages++ == _i) {
            ck_assert_int_eq(snap(top, "between", true), 0);
            sweep_ended();
        }
        world_reopen(&w);
    } while (req.cursor.n);
    ck_assert_int_gt(pages, _i + 1);
    for (unsigned i = 0; i < FILES; i++)
        ck_assert_msg(found[i], "file %u is missing", i);
    ck_assert_int_eq(snap(top, "older", true), 0);
    ck_assert_int_eq(fsm_snapshot_diff(w.f, &req, &w.a, &res), -TC_E_NOENT);
    ck_assert_int_eq(snap(top, "newer", true), 0);
    world_end();
}
END_TEST

int main(void)
{
    Suite *s = suite_create("past");
    TCase *c = tcase_create("past");
    SRunner *r;
    int failed;

    tcase_add_test(c, test_generation);
    tcase_add_test(c, test_refused);
    tcase_add_test(c, test_list);
    tcase_add_test(c, test_ancestors);
    tcase_add_test(c, test_settings);
    tcase_add_loop_test(c, test_diff_while_swept, 0, 2);
    tcase_add_loop_test(c, test_random, 0, STEADY_RUNS + RUNS_WITH_RESETS);
    suite_add_tcase(s, c);
    r = srunner_create(s);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed ? 1 : 0;
}
