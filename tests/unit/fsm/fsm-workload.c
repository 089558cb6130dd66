/* SPDX-License-Identifier: Apache-2.0 */
/* Implements fsm-workload.h. No expression draws twice, because compilers differ in the order of evaluation. */
#include "unit/fsm/fsm-workload.h"

#include <check.h>

#include "meta/owners/owners.h"
#include "meta/retention/retention.h"
#include "meta/versions/version_rows.h"
#include "unit/wire-gen.h"

#define APPLY(type, body, ...) world_apply(w, type, &body##_schema, &(struct body){__VA_ARGS__})
#define REQUEST(type, body, ...) APPLY(type, body, .ctx = world_ctx(w), .has_ctx = true, __VA_ARGS__)

enum { ROWS_MAX = 4096, KEEP_S = 600, OWNER_UID = 10 };

static struct world *w;
static uint64_t state;
static uint32_t level;

/* What an action may use. All of it is drawn beforehand. */
struct operands {
    uint64_t dir, to;  /* directories, of which a few are deleted */
    uint64_t file;     /* a regular file of any standing */
    uint64_t bucket;   /* a versioned directory */
    const char *name;  /* which may be free */
    struct entry {
        uint64_t dir, ino;
        uint32_t mode;
        char name[NAME_LEN_MAX + 1];
    } entry;           /* a directory entry, which may be in a trashed tree */
    uint32_t uid, n;
};

static uint32_t draw(uint32_t n)
{
    ASSERT(n > 0);
    return (uint32_t)((gen_random(&state) >> 16) % n);
}

static void reply(const struct wire_schema *schema, void *out)
{
    ck_assert_int_eq(wire_decode(slice_of(w->res.body->data, w->res.body->len), schema, &w->a, out), 0);
}

/* ---- choosing rows ---- */

struct pair {
    uint64_t a, b;
};

/* Returns the first two numbers in the key of a random row that begins with @table and @kind, and that @fits. They are 0 without one. */
static struct pair pick(uint8_t table, uint8_t kind, bool (*fits)(struct slice key, struct slice value))
{
    static struct pair found[ROWS_MAX];
    const struct key from = {.b = {table, kind}, .n = kind ? 2 : 1};
    struct key to = from;
    struct kv_iter *it;
    uint32_t n = 0;

    to.b[to.n - 1]++;
    for (it = kv_iter_new(w->kv, NULL, key_slice(&from), key_slice(&to)); n < ROWS_MAX && kv_iter_valid(it); kv_iter_next(it)) {
        const struct slice key = kv_iter_key(it);

        if (!fits || fits(key, kv_iter_value(it)))
            found[n++] = (struct pair){key_get_u64(key, from.n), key.len >= from.n + 16 ? key_get_u64(key, from.n + 8) : 0};
    }
    kv_iter_free(it);
    return n ? found[draw(n)] : (struct pair){0};
}

static bool is_entry(struct slice, struct slice value)
{
    return dslot_decode(value, &(uint64_t){0}, &(uint32_t){0}, &(struct wire_str){0});
}

static struct entry entry_at(struct pair slot)
{
    struct entry e = {.dir = slot.a};
    struct kv_value v = {0};
    struct wire_str name;

    if (row_get(w->f, key_u64x2(TAB_DENTRY, slot.a, slot.b), &v) == 0 && dslot_decode(value_slice(&v), &e.ino, &e.mode, &name))
        memcpy(e.name, name.p, name.n);
    kv_value_free(&v);
    return e;
}

static void operands_draw(struct operands *o)
{
    static const char *const names[] = {"a", "b", "c", "d", "e", "f", "db", "db-journal"};
    static struct pool {
        uint32_t n;
        uint64_t inos[ROWS_MAX];
    } dirs, deleted, files, buckets;
    const struct key from = key_table(TAB_INODE), to = key_table(TAB_INODE + 1);
    struct kv_iter *it = kv_iter_new(w->kv, NULL, key_slice(&from), key_slice(&to));
    const struct pool *first;
    struct inode in;

    dirs.n = deleted.n = files.n = buckets.n = 0;
    for (uint32_t n = 0; n < ROWS_MAX && kv_iter_valid(it); kv_iter_next(it), n++) {
        struct pool *p;

        ck_assert(inode_decode(kv_iter_value(it), key_get_u64(kv_iter_key(it), 1), &in));
        p = S_ISREG(in.mode) ? &files : !S_ISDIR(in.mode) ? NULL : in.nlink ? &dirs : &deleted;
        if (p)
            p->inos[p->n++] = in.ino;
        if (in.versioning)
            buckets.inos[buckets.n++] = in.ino;
    }
    kv_iter_free(it);
    first = deleted.n && draw(20) == 0 ? &deleted : &dirs;
    o->dir = first->inos[draw(first->n)];
    o->to = draw(5) ? dirs.inos[draw(dirs.n)] : INO_ROOT;
    o->file = files.n ? files.inos[draw(files.n)] : 0;
    o->bucket = buckets.n ? buckets.inos[draw(buckets.n)] : 0;
    o->name = names[draw(ARRAY_SIZE(names))];
    o->entry = entry_at(pick(TAB_DENTRY, 0, is_entry));
    o->uid = draw(8) ? 0 : OWNER_UID + draw(2);
    o->n = draw(1 << 20);
}

/* ---- names and data ---- */

static int release(uint64_t ino, uint64_t size)
{
    struct commit_item it = {.ino = ino, .has_size = true, .size = size, .mtime = w->now, .blocks = size > 0, .action = COMMIT_RELEASE};
    struct fsm_lease lease;

    if (!fsm_lease(w->f, ino, &lease))
        return 0;
    it.epoch = lease.epoch;
    it.gterm = lease.gterm;
    it.gcount = lease.gcount;
    return REQUEST(MSG_COMMIT, commit_req, .items = {&it, 1});
}

static int write_file(const struct operands *o)
{
    const int r = w_get_x(w, o->file);

    return r < 0 ? r : release(o->file, 1 + o->n % 50000);
}

static int file_create(uint64_t dir, const char *name, uint64_t size, uint64_t *out_ino)
{
    const int r = w_make(w, dir, name, S_IFREG | 0666, LEASE_X);

    *out_ino = w->entry.attr.ino;
    return r < 0 ? r : release(*out_ino, size);
}

static int make_file(const struct operands *o)
{
    return file_create(o->dir, o->name, o->n % 8 ? o->n % 50000 : 0, &(uint64_t){0});
}

static int make_dir(const struct operands *o)
{
    return w_make(w, o->to, o->name, S_IFDIR | 0777, 0);
}

static int make_symlink(const struct operands *o)
{
    return w_make(w, o->dir, o->name, S_IFLNK | 0777, 0);
}

static int truncate_file(const struct operands *o)
{
    const int r = w_truncate(w, o->file, 0, 0);

    return r < 0 ? r : release(o->file, 0);
}

static int link_file(const struct operands *o)
{
    return w_link(w, o->file, o->dir, o->name);
}

static int unlink_entry(const struct operands *o)
{
    return w_unlink(w, o->entry.dir, o->entry.name, S_ISDIR(o->entry.mode));
}

static int rename_entry(const struct operands *o)
{
    return w_rename(w, o->entry.dir, o->entry.name, o->to, o->name, o->n % 6 ? 0 : RENAME_FLAG_EXCHANGE);
}

static struct entry first_entry(uint64_t dir)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(w->f, &bounds, key_u64(TAB_DENTRY, dir), key_u64(TAB_DENTRY, dir + 1));
    struct pair slot = {0};

    for (; !slot.a && kv_iter_valid(it); kv_iter_next(it)) {
        if (is_entry(kv_iter_key(it), kv_iter_value(it)))
            slot = (struct pair){dir, key_get_u64(kv_iter_key(it), 9)};
    }
    row_iter_end(w->f, it);
    return entry_at(slot);
}

/* Deletes the tree entry by entry, as rm -r does. */
static int remove_below(const struct entry *top)
{
    int r = 0;

    for (struct entry e; r == 0 && S_ISDIR(top->mode) && (e = first_entry(top->ino)).ino;)
        r = remove_below(&e);
    return r < 0 ? r : w_unlink(w, top->dir, top->name, S_ISDIR(top->mode));
}

static int remove_tree(const struct operands *o)
{
    return remove_below(&o->entry);
}

/* ---- the trash ---- */

static int set_retention(const struct operands *o)
{
    return REQUEST(MSG_TRASH, trash_req, .op = TRASH_KEEP, .dir = o->dir, .keep = (uint64_t)(o->n % 4) * KEEP_S,
                   .inherit = o->dir != INO_ROOT && o->n % 3 == 0);
}

static int delete_whole(const struct operands *o)
{
    return REQUEST(MSG_TRASH, trash_req, .op = TRASH_DROP, .uid = o->uid, .dir = o->entry.dir, .name = wire_str_of(o->entry.name));
}

/* Repeats @req until it is complete, unless the client gives up after @steps. */
static int restore_steps(struct trash_req req, uint32_t steps)
{
    struct trash_res res = {.more = true};
    int r = 0;

    req.op = TRASH_RESTORE;
    req.groups = (struct wire_u64s){(uint64_t[]){20}, 1};
    for (; r == 0 && res.more && steps > 0; steps--) {
        req.ctx = world_ctx(w);
        r = world_apply(w, MSG_TRASH, &trash_req_schema, &req);
        if (r == 0)
            reply(&trash_res_schema, &res);
    }
    return r;
}

static uint32_t patience(const struct operands *o)
{
    return o->n % 4 ? 50 : 1 + o->n / 4 % 2;
}

static int restore_entry(const struct operands *o)
{
    const struct pair t = pick(TAB_TRASH, TRASH_NAMES, NULL);

    return restore_steps((struct trash_req){.uid = o->uid, .dir = t.a, .id = t.b, .to = o->to, .name = wire_str_of(o->name)}, patience(o));
}

static int restore_inside(const struct operands *o)
{
    return restore_steps((struct trash_req){.uid = o->uid, .dir = o->entry.dir, .entry = wire_str_of(o->entry.name), .to = o->to,
                                            .name = wire_str_of(o->name)}, patience(o));
}

static int restore_in_place(const struct operands *o)
{
    const struct pair t = pick(TAB_TRASH, TRASH_NAMES, NULL);

    return restore_steps((struct trash_req){.uid = o->uid, .dir = t.a, .id = t.b, .to = t.a, .replace = true,
                                            .name = wire_str_of(first_entry(t.a).name)}, 1);
}

static int drop_entry(const struct operands *o)
{
    const struct pair t = pick(TAB_TRASH, TRASH_NAMES, NULL);

    return REQUEST(MSG_TRASH, trash_req, .op = TRASH_DROP, .uid = o->uid, .dir = INO_ROOT, .drop = {(uint64_t[]){t.a, t.b}, 2});
}

static int expire_entries(const struct operands *o)
{
    struct row_bounds bounds;
    struct kv_iter *it;
    uint64_t pairs[32];
    uint32_t n = 0;

    w->now += o->n % 100 * NS_PER_S;
    it = row_iter(w->f, &bounds, key_trash(TRASH_TIMES, 0, 0), key_trash(TRASH_TIMES, w->now, 0));
    for (; n < ARRAY_SIZE(pairs) && kv_iter_valid(it); kv_iter_next(it)) {
        pairs[n++] = key_get_u64(kv_iter_key(it), 2);
        pairs[n++] = key_get_u64(kv_iter_key(it), 10);
    }
    row_iter_end(w->f, it);
    return n ? APPLY(CMD_TRASH, cmd_trash, .rows = {pairs, n}) : -TC_E_NOENT;
}

static int dismantle_abandoned(const struct operands *)
{
    const uint64_t top = pick(TAB_TRASH, TRASH_MARKS, NULL).a;

    return top ? APPLY(CMD_TRASH, cmd_trash, .rows = {(uint64_t[]){TRASH_ABANDONED, top}, 2}) : -TC_E_NOENT;
}

/* One of the orphans counts as open, so that only the entries in its trash are deleted. */
static int reap(const struct operands *o)
{
    uint64_t inos[16], open = pick(TAB_ORPHAN, 0, NULL).a;
    const uint32_t found = fsm_orphans(w->f, 0, inos, ARRAY_SIZE(inos));
    uint32_t n = 0;

    for (uint32_t i = 0; i < found; i++) {
        if (inos[i] != open)
            inos[n++] = inos[i];
    }
    return n ? APPLY(CMD_REAP, cmd_reap, .inos = {inos, n}, .held = {&open, o->n % 2}) : -TC_E_NOENT;
}

/* ---- snapshots, clones and quotas ---- */

static int take_snapshot(const struct operands *o)
{
    return REQUEST(MSG_SNAPSHOT, snapshot_req, .ino = o->to, .name = wire_str_of(o->name));
}

static int delete_snapshot(const struct operands *)
{
    struct fsm_snapshot s;
    char name[NAME_LEN_MAX];

    if (!fsm_snapshot_next(w->f, 0, &s))
        return -TC_E_NOENT;
    if (s.ended)
        return APPLY(CMD_SNAPSHOT_SWEEP, cmd_snapshot_sweep, .k = s.k);
    return REQUEST(MSG_SNAPSHOT, snapshot_req, .ino = s.dir, .name = {memcpy(name, s.name.p, s.name.n), s.name.n}, .remove = true);
}

static int sweep_snapshot(const struct operands *)
{
    struct fsm_snapshot s;

    return fsm_snapshot_ended(w->f, &s) ? APPLY(CMD_SNAPSHOT_SWEEP, cmd_snapshot_sweep, .k = s.k) : -TC_E_NOENT;
}

static int clone_file(const struct operands *o)
{
    uint64_t ino;
    const int r = file_create(o->dir, o->name, 0, &ino);

    return r < 0 ? r : REQUEST(MSG_CLONE, clone_req, .ino = ino, .from = o->file, .len = UINT32_MAX);
}

static int clone_tree(const struct operands *o)
{
    const struct wire_str name = wire_str_of(o->name);
    struct clone_tree_res res = {.more = true};
    int r = o->dir == INO_ROOT ? -TC_E_INVAL : 0; /* The filesystem would keep doubling. */

    for (uint32_t steps = patience(o); r == 0 && res.more && steps > 0; steps--) {
        r = REQUEST(MSG_CLONE_TREE, clone_tree_req, .from = o->dir, .to = o->to, .name = name, .id = res.id);
        if (r == 0)
            reply(&clone_tree_res_schema, &res);
    }
    return r < 0 || res.more ? r : restore_steps((struct trash_req){.dir = o->to, .id = res.id, .to = o->to, .name = name}, 1);
}

static int set_quota(const struct operands *o)
{
    return APPLY(CMD_QUOTA, quota_req, .dir = o->dir, .mask = QUOTA_BYTES | QUOTA_FILES, .bytes = o->dir == INO_ROOT ? 0 : o->n * 8ULL,
                   .files = o->dir == INO_ROOT ? 1000 : 2 + o->n % 30);
}

static bool is_quota(struct slice key, struct slice)
{
    return key_get_u64(key, 1) != 0;
}

static int remove_quota(const struct operands *)
{
    const uint64_t dir = pick(TAB_QUOTA, 0, is_quota).a;

    return APPLY(CMD_QUOTA, quota_req, .dir = dir, .remove = true);
}

static int release_charge(const struct operands *o)
{
    uint64_t charged = pick(TAB_QUOTA, 0, NULL).b, reopened = o->file;

    return APPLY(CMD_QUOTA_RELEASE, cmd_reap, .inos = {&charged, 1}, .held = {&reopened, 1});
}

static int count_usage(const struct operands *o)
{
    return APPLY(CMD_USAGE, cmd_usage, .names = 1 + o->n % 40);
}

/* ---- versions, locks and owners ---- */

#define KEY_REQUEST(o, ...) \
    REQUEST(MSG_VERSIONING, versioning_req, .bucket = (o)->bucket, .dir = (o)->bucket, .key = wire_str_of((o)->name), \
            .name = wire_str_of((o)->name), __VA_ARGS__)

/* The root stays unprotected, because a protected tree permits neither hard links nor trashed trees. */
static int set_versioning(const struct operands *o)
{
    const uint64_t dir = o->bucket && o->n % 4 ? o->bucket : o->dir;

    if (dir == INO_ROOT)
        return -TC_E_INVAL;
    return REQUEST(MSG_VERSIONING, versioning_req, .op = VERSIONING_SET, .bucket = dir,
                   .state = o->n % 5 ? VERSIONING_ENABLED : VERSIONING_SUSPENDED);
}

static int put_version(const struct operands *o)
{
    uint64_t ino;
    int r = o->bucket ? file_create(INO_ROOT, "upload", o->n % 50000, &ino) : -TC_E_NOENT;

    if (r == 0)
        r = KEY_REQUEST(o, .op = VERSIONING_PUT, .from_dir = INO_ROOT, .from_name = wire_str_of("upload"), .has_attrs = true,
                        .attrs = {.ino = ino});
    if (r < 0)
        (void)w_unlink(w, INO_ROOT, "upload", false);
    return r;
}

static int put_marker(const struct operands *o)
{
    return KEY_REQUEST(o, .op = VERSIONING_DELETE);
}

/* Sends @op for a random version or marker of the key. */
static int with_version(const struct operands *o, enum versioning_op op)
{
    struct version_key key = {.root = fsm_inode_get(w->f, o->bucket), .n = (uint32_t)strlen(o->name)};
    struct version_row row;

    if (!key.root)
        return -TC_E_NOENT;
    memcpy(key.text, o->name, key.n);
    row = version_row_find(w->f, &key, 0);
    for (uint32_t back = o->n % 3; back > 0 && row.older; back--)
        row = version_row_get(w->f, &key, row.older);
    return KEY_REQUEST(o, .op = op, .id = row.id);
}

static int drop_version(const struct operands *o)
{
    return with_version(o, VERSIONING_DROP);
}

static int restore_version(const struct operands *o)
{
    return with_version(o, VERSIONING_RESTORE);
}

static int set_write_once(const struct operands *o)
{
    return o->dir == INO_ROOT ? -TC_E_INVAL
                              : REQUEST(MSG_RETENTION, retention_req, .op = RETENTION_WRITE_ONCE, .ino = o->dir,
                                        .mode = RETAIN_GOVERNANCE, .keep_s = KEEP_S, .idle_s = 1);
}

static int claim_dir(const struct operands *o)
{
    return REQUEST(MSG_OWNER, owner_req, .op = OWNER_CLAIM, .ino = o->dir, .name = wire_str_of("node"));
}

static struct action {
    const char *name;
    int (*perform)(const struct operands *o);
    uint32_t weight, level;
    bool succeeded;
} actions[] = {
#define ACTION(fn, weight_, level_) {.name = #fn, .perform = (fn), .weight = (weight_), .level = LEVEL_##level_}
    ACTION(make_file, 30, RELEASED),       ACTION(make_dir, 24, RELEASED),     ACTION(make_symlink, 2, RELEASED),
    ACTION(write_file, 6, RELEASED),       ACTION(truncate_file, 6, RELEASED), ACTION(link_file, 10, RELEASED),
    ACTION(unlink_entry, 14, RELEASED),    ACTION(rename_entry, 14, RELEASED), ACTION(remove_tree, 8, RELEASED),
    ACTION(reap, 8, RELEASED),             ACTION(set_retention, 2, TRASH),    ACTION(delete_whole, 10, TRASH),
    ACTION(restore_entry, 20, TRASH),      ACTION(drop_entry, 4, TRASH),       ACTION(expire_entries, 6, TRASH),
    ACTION(take_snapshot, 2, SNAPSHOTS),   ACTION(delete_snapshot, 4, SNAPSHOTS), ACTION(sweep_snapshot, 4, SNAPSHOTS),
    ACTION(count_usage, 2, USAGE),         ACTION(set_quota, 3, QUOTA),        ACTION(remove_quota, 2, QUOTA),
    ACTION(release_charge, 4, QUOTA),      ACTION(clone_file, 4, CLONES),      ACTION(clone_tree, 2, CLONES),
    ACTION(restore_inside, 10, RETENTION), ACTION(restore_in_place, 4, RETENTION), ACTION(dismantle_abandoned, 3, SAFEGUARDS),
    ACTION(set_versioning, 2, BOUNDED),    ACTION(put_version, 10, BOUNDED),   ACTION(put_marker, 4, BOUNDED),
    ACTION(drop_version, 10, BOUNDED),     ACTION(restore_version, 3, BOUNDED), ACTION(set_write_once, 1, BOUNDED),
    ACTION(claim_dir, 1, BOUNDED),
#undef ACTION
};

void workload_raise(uint32_t to)
{
    ck_assert_int_eq(APPLY(CMD_LEVEL, cmd_level, .level = to), 0);
    if (level < LEVEL_TRASH && to >= LEVEL_TRASH)
        ck_assert_int_eq(REQUEST(MSG_TRASH, trash_req, .op = TRASH_KEEP, .dir = INO_ROOT, .keep = KEEP_S), 0);
    if (level < LEVEL_CLONES && to >= LEVEL_CLONES)
        ck_assert_int_eq(world_apply(w, CMD_CLONES, &empty_msg_schema, &(struct empty_msg){0}), 0);
    level = to;
}

void workload_begin(struct world *world, uint64_t seed, uint32_t first_level)
{
    w = world;
    state = seed * UINT64_C(0x9e3779b97f4a7c15) | 1;
    level = 0;
    world_open(w, false);
    world_format(w, 1);
    workload_raise(first_level);
}

int workload_step(void)
{
    struct action *a = NULL;
    struct operands o;
    uint32_t total = 0;
    int r;

    for (struct action *next = actions; next < actions + ARRAY_SIZE(actions) && next->level <= level; next++) {
        total += next->weight;
        a = draw(total) < next->weight ? next : a;
    }
    ck_assert_ptr_nonnull(a);
    operands_draw(&o);
    w->now += NS_PER_S;
    r = a->perform(&o);
    a->succeeded |= r == 0;
    return r;
}

const char *workload_unexercised(void)
{
    for (const struct action *a = actions; a < actions + ARRAY_SIZE(actions) && a->level <= level; a++) {
        if (!a->succeeded)
            return a->name;
    }
    return NULL;
}
