/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Follows the changes that give files another class, updates their claims, and issues notices for the storage nodes (PROTOCOL 23.18).
 *
 * An operation only records what it has changed, and reclassify_finish() acts on that at the end of its entry. Work that has no bound, such
 * as visiting a directory that has moved, becomes a task or a scan, which further entries carry out one budget at a time.
 */
#include "common/wire/messages/class_notices.h"
#include "meta/class/reclassify_int.h"
#include "meta/versions/protected_tree.h"

enum { NOTICES_PER_REPLY = 512 };

enum change_kind {
    CHANGE_MOVED,        /* @ino has another directory, or none. @changed says whether it may have another class too. */
    CHANGE_LINK,         /* @ino has gained or lost a name in @dir. @changed says whether TAB_NAMES has that row now. */
    CHANGE_RELEASED,     /* @ino has lost a pre-image, or its base, which @dir then names. */
    CHANGE_RETAINED,     /* @ino, which only snapshots retain, has another class. With 0, any such file may have. */
    CHANGE_CLASS_IS_SET,
};

struct class_change {
    enum change_kind kind;
    uint64_t ino, dir;
    bool changed;
};

struct class_changes {
    uint32_t n, cap;
    struct class_change items[];
};

/* A clone whose claim is to be checked, or a directory whose entries after @cookie are to be visited. */
struct task {
    uint64_t ino, is_directory, cookie;
};

/* ---- Rows that consist of numbers ---- */

/* Leaves @out as it is if there is no such row. */
static void numbers_get(struct fsm *f, struct key key, void *out, size_t size)
{
    struct kv_value row = {0};
    struct rowget g;

    if (row_get(f, key, &row) < 0)
        return;
    g = rowget_of(value_slice(&row));
    for (size_t at = 0; at < size; at += sizeof(uint64_t))
        memcpy((uint8_t *)out + at, &(uint64_t){get_u64(&g)}, sizeof(uint64_t));
    if (g.bad)
        io_fail(f, -TC_E_DAMAGED);
    kv_value_free(&row);
}

static void numbers_put(struct fsm *f, struct key key, const void *numbers, size_t size)
{
    uint8_t row[sizeof(struct reclassify_progress)];
    struct rowbuf b = {row, row + sizeof(row), false};

    for (size_t at = 0; at < size; at += sizeof(uint64_t)) {
        uint64_t number;

        memcpy(&number, (const uint8_t *)numbers + at, sizeof(number));
        put_u64(&b, number);
    }
    row_put(f, key, row, size);
}

struct reclassify_progress reclassify_progress(struct fsm *f)
{
    struct reclassify_progress p = {0};

    numbers_get(f, class_key(ROW_PROGRESS, 0), &p, sizeof(p));
    return p;
}

bool claims_outdated(const struct reclassify_progress *p)
{
    return p->scan < SCAN_NONE || p->directories || p->retained_changed;
}

static struct reclassify begin(struct fsm *f)
{
    if (!f->has_pending)
        pending_begin(f); /* until usage_finish() */
    return (struct reclassify){f, reclassify_progress(f), work_budget_exact()};
}

static void end(const struct reclassify *r)
{
    const struct reclassify_progress stored = reclassify_progress(r->f);

    if (memcmp(&stored, &r->progress, sizeof(stored)) != 0)
        numbers_put(r->f, class_key(ROW_PROGRESS, 0), &r->progress, sizeof(r->progress));
}

void notice_add(struct reclassify *r, uint64_t ino)
{
    work_spend(&r->budget, WORK_ROWS, 1);
    numbers_put(r->f, class_key(ROW_NOTICE, ++r->progress.notices % CLASS_NOTICES_KEPT), &ino, sizeof(ino));
}

static void task_add(struct reclassify *r, uint64_t ino, bool is_directory)
{
    const struct task task = {ino, is_directory, 0};

    work_spend(&r->budget, WORK_ROWS, 1);
    numbers_put(r->f, class_key(ROW_TASK, r->progress.next_task++), &task, sizeof(task));
    r->progress.directories += is_directory;
}

static void scan_begin(struct reclassify *r, uint64_t scan)
{
    r->progress.scan = scan;
    r->progress.scanned[0] = r->progress.scanned[1] = 0;
}

/* An earlier scan is followed by this one anyway. */
static void scan_claims_again(struct reclassify *r)
{
    if (r->progress.scan >= SCAN_CLAIMS)
        scan_begin(r, SCAN_CLAIMS);
}

/*
 * No directory lists the files that only snapshots retain, so the nodes must walk. The clones among them have an index. This follows all
 * other work, so that one scan and one walk serve any number of directories, and no scan is restarted.
 */
static void follow_retained(struct reclassify *r)
{
    struct reclassify_progress *p = &r->progress;

    if (!p->retained_changed || p->scan < SCAN_NONE || p->first_task < p->next_task)
        return;
    p->retained_changed = false;
    scan_begin(r, SCAN_RETAINED);
    notice_add(r, 0);
}

/* ---- What operations record ---- */

static void record(struct fsm *f, struct class_change change)
{
    struct class_changes *all = f->class_changes;
    const uint32_t n = all ? all->n : 0;

    if (!claims_enabled(f))
        return;
    if (!all || n == all->cap) {
        all = f->class_changes = tc_realloc(all, sizeof(*all) + ((2 * (size_t)n + 8) * sizeof(change)));
        all->cap = (2 * n) + 8;
    }
    all->items[n] = change;
    all->n = n + 1;
}

static void record_link(struct fsm *f, const struct inode *in, uint64_t dir)
{
    struct kv_value row = {0};

    if (dir)
        record(f, (struct class_change){CHANGE_LINK, in->ino, dir, row_get(f, key_u64x2(TAB_NAMES, in->ino, dir), &row) == 0});
    kv_value_free(&row);
}

void class_link_changed(struct fsm *f, const struct inode *in, const struct inode *dir, bool was_listed)
{
    if (!claims_enabled(f) || !S_ISREG(in->mode) || (!was_listed && !in->listed))
        return;
    record_link(f, in, dir->ino);
    if (in->home != dir->ino) /* The home has a row only while there are other names. */
        record_link(f, in, in->home);
}

static bool passes_class_on(const struct fsm *f, const struct inode *in)
{
    return S_ISDIR(in->mode) ? !in->class_id && class_covers_files(f, in) : may_be_striped(f, in);
}

static bool may_change_class(struct fsm *f, const struct inode *from, const struct inode *to, uint64_t deleted_class)
{
    if (!from)
        return !deleted_class || class_resolve(f, deleted_class) != class_of_dir(f, to);
    return from != to && (class_of_dir(f, from) != class_of_dir(f, to) || holds_uploads(f, from));
}

void class_name_added(struct fsm *f, struct inode *in, const struct inode *from, const struct inode *to)
{
    const bool is_new_directory = S_ISDIR(in->mode) && !from && !in->size && in->made_by == f->index;
    const uint64_t deleted_class = in->deleted_class;

    in->deleted_class = 0;
    if (!claims_enabled(f))
        return;
    class_link_changed(f, in, to, false);
    if (from)
        class_link_changed(f, in, from, false);
    if (!is_new_directory && passes_class_on(f, in) && (from || !in->listed))
        record(f, (struct class_change){.kind = CHANGE_MOVED, .ino = in->ino, .changed = may_change_class(f, from, to, deleted_class)});
}

/* A noncurrent version gets the class of its versioned directory. Everything else keeps its class, which its blocks may not have yet. */
void class_name_lost(struct fsm *f, const struct inode *in, const struct inode *dir)
{
    if (claims_enabled(f) && passes_class_on(f, in)) {
        const bool changed = in->version && class_of_dir(f, protected_root(f, dir)) != class_of_dir(f, dir);

        record(f, (struct class_change){.kind = CHANGE_MOVED, .ino = in->ino, .changed = changed});
    }
}

static bool is_in_same_place(const struct inode *a, const struct inode *b)
{
    return (S_ISDIR(a->mode) ? a->parent == b->parent : a->home == b->home) && a->class_id == b->class_id &&
           a->deleted_class == b->deleted_class && a->listed == b->listed;
}

void class_preimage_uncovered(struct fsm *f, uint64_t ino, struct slice removed, struct slice older, struct work_budget *budget)
{
    struct inode was, now;

    if (!claims_enabled(f) || !inode_decode(removed, ino, &was) || !inode_decode(older, ino, &now) || is_in_same_place(&was, &now))
        return;
    work_spend(budget, WORK_ITERATORS, 8);
    if (!fsm_inode_get(f, ino) && demand_of_preimage(f, &was, budget) != demand_of_preimage(f, &now, budget))
        record(f, (struct class_change){.kind = CHANGE_RETAINED, .ino = S_ISDIR(now.mode) ? 0 : ino});
}

void class_released(struct fsm *f, uint64_t ino)
{
    record(f, (struct class_change){.kind = CHANGE_RELEASED, .ino = ino});
}

void class_base_dropped(struct fsm *f, uint64_t ino, uint64_t state)
{
    record(f, (struct class_change){.kind = CHANGE_RELEASED, .ino = ino, .dir = state});
}

void reclassify_all(struct fsm *f)
{
    record(f, (struct class_change){.kind = CHANGE_CLASS_IS_SET});
}

/* ---- The end of an entry ---- */

/* @in may inherit another class than before. Nothing ever moves into the default class, so that needs no notice. */
static void inherit_again(struct reclassify *r, const struct inode *in)
{
    if (S_ISDIR(in->mode) && !in->class_id) {
        if (in->size)
            task_add(r, in->ino, true);
        if (snapshots_may_see(r->f, in))
            r->progress.retained_changed = true;
        if (in->version_rows) { /* Noncurrent versions have no directory entries. */
            scan_claims_again(r);
            notice_add(r, 0);
        }
    } else if (may_be_striped(r->f, in) && (!in->home || class_of_home(r->f, in) != CLASS_DEFAULT)) {
        notice_add(r, in->ino);
    }
}

static void follow_change(struct reclassify *r, const struct class_change *c)
{
    struct inode room;
    const struct inode *in;

    switch (c->kind) {
    case CHANGE_MOVED: /* While directories are being visited, it may have escaped from one of them. */
        in = c->changed || r->progress.directories ? fsm_inode_get(r->f, c->ino) : NULL;
        if (in)
            inherit_again(r, in);
        break;
    case CHANGE_LINK:
        claim_link(r, c->ino, c->dir, c->changed);
        break;
    case CHANGE_RELEASED: /* Only a later entry can tell which pre-images are left. */
        if (c->dir)
            claim_retain(r, c->ino, c->dir);
        if (claim_exists(r->f, c->ino, 0))
            task_add(r, c->ino, false);
        if (has_claiming_clones(r->f, c->ino) && !inode_peek(r->f, c->ino, &room))
            notice_add(r, c->ino);
        break;
    case CHANGE_RETAINED:
        if (c->ino)
            notice_add(r, c->ino);
        else
            r->progress.retained_changed = true;
        break;
    case CHANGE_CLASS_IS_SET:
        scan_claims_again(r);
        break;
    }
}

static bool is_relevant(const struct fsm *f, const struct inode *in)
{
    if (S_ISDIR(in->mode))
        return in->gone && f->past;
    return S_ISREG(in->mode) && (in->gone ? in->bound > unstriped_max(f) : in->base.state != 0);
}

static void follow_removal(struct reclassify *r, const struct inode *in)
{
    const uint64_t retained = demand_of_retained(r->f, in->ino, NULL);

    if (S_ISDIR(in->mode)) { /* Files that only snapshots retain below it had its class, and no directory lists them. */
        if (retained && retained != DEMAND_UNKNOWN && retained != class_of_dir(r->f, in))
            r->progress.retained_changed = true;
    } else if (has_claiming_clones(r->f, in->ino) || (retained && retained != class_of_home(r->f, in))) {
        notice_add(r, in->ino);
    }
}

static void follow_inode(struct reclassify *r, const struct inode *in)
{
    if (in->gone) {
        follow_removal(r, in);
    } else if (!in->home && in->version) { /* The row that names its directory may not be readable in this entry. */
        task_add(r, in->ino, false);
    } else {
        claim_clone(r, in->ino, in);
    }
}

void reclassify_finish(struct fsm *f)
{
    struct class_changes *changes = TAKE(f->class_changes);
    const struct inode *in = claims_enabled(f) ? f->dirty : NULL;
    struct reclassify r;

    while (in && !is_relevant(f, in))
        in = in->next_dirty;
    if (!in && !changes)
        return;
    r = begin(f);
    for (uint32_t i = 0; changes && i < changes->n; i++)
        follow_change(&r, &changes->items[i]);
    for (; in; in = in->next_dirty) {
        if (is_relevant(f, in))
            follow_inode(&r, in);
    }
    follow_retained(&r);
    end(&r);
    free(changes);
}

/* ---- Tasks and scans ---- */

static bool may_continue(const struct reclassify *r)
{
    return work_left(&r->budget) && !r->f->io_error;
}

static void visit_entry(struct reclassify *r, uint64_t dir, uint64_t ino)
{
    struct inode room;
    const struct inode *in = inode_peek(r->f, ino, &room);

    work_spend(&r->budget, WORK_ITERATORS, 2); /* The inodes come in the order of their names' hashes, so most reads miss the cache. */
    if (!in)
        return;
    if (S_ISREG(in->mode) && in->listed)
        claim_link(r, ino, dir, true);
    if (S_ISREG(in->mode) && in->base.state)
        claim_clone(r, ino, in);
    inherit_again(r, in);
}

/* Returns whether the directory is complete. */
static bool visit_directory(struct reclassify *r, struct task *task)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(r->f, &bounds, key_u64x2(TAB_DENTRY, task->ino, task->cookie + 1), key_u64(TAB_DENTRY, task->ino + 1));
    struct wire_str name;
    bool complete;
    uint32_t mode;
    uint64_t ino;

    work_spend(&r->budget, WORK_ITERATORS, 1);
    for (; kv_iter_valid(it) && may_continue(r); kv_iter_next(it)) {
        work_spend(&r->budget, WORK_ROWS, 1);
        task->cookie = key_get_u64(kv_iter_key(it), 9);
        if (task->cookie >= FSM_COOKIE_MIN && dslot_decode(kv_iter_value(it), &ino, &mode, &name))
            visit_entry(r, task->ino, ino);
    }
    complete = !kv_iter_valid(it);
    row_iter_end(r->f, it);
    return complete;
}

static void run_task(struct reclassify *r)
{
    const struct key key = class_key(ROW_TASK, r->progress.first_task);
    struct task task = {0};
    struct inode room;

    work_spend(&r->budget, WORK_ROWS, 3);
    numbers_get(r->f, key, &task, sizeof(task));
    if (!task.is_directory) {
        claim_clone(r, task.ino, inode_peek(r->f, task.ino, &room));
    } else if (!visit_directory(r, &task)) {
        numbers_put(r->f, key, &task, sizeof(task));
        return;
    }
    row_del(r->f, key);
    r->progress.first_task++;
    r->progress.directories -= task.is_directory;
}

static void scan_row(struct reclassify *r, struct slice key, struct slice value)
{
    struct reclassify_progress *p = &r->progress;
    const size_t start = p->scan >= SCAN_CLAIMS ? 9 : 1;
    const uint64_t ino = p->scanned[0] = key_get_u64(key, start);
    const uint64_t dir = p->scanned[1] = p->scan == SCAN_INODES || p->scan == SCAN_RETAINED ? 0 : key_get_u64(key, start + 8);
    struct inode room;
    const struct inode *in;

    work_spend(&r->budget, WORK_ROWS, 2);
    if (p->scan == SCAN_INODES) {
        if (inode_decode(value, ino, &room) && S_ISREG(room.mode) && room.base.state)
            claim_clone(r, ino, inode_peek(r->f, ino, &room));
        return;
    }
    in = inode_peek(r->f, ino, &room);
    if (!dir)
        claim_clone(r, ino, in);
    else if (in && S_ISREG(in->mode))
        claim_link(r, ino, dir, true);
}

static struct kv_iter *rows_to_scan(struct fsm *f, const struct reclassify_progress *p, struct row_bounds *bounds)
{
    const uint8_t table = p->scan == SCAN_INODES ? TAB_INODE : TAB_NAMES;

    if (p->scan == SCAN_CLAIMS)
        return row_iter(f, bounds, claim_key(p->scanned[0], p->scanned[1] + 1), class_key(ROW_CLAIM + 1, 0));
    if (p->scan == SCAN_RETAINED)
        return row_iter(f, bounds, class_key(ROW_RETAINED, p->scanned[0] + 1), class_key(ROW_RETAINED + 1, 0));
    return row_iter(f, bounds, key_u64x2(table, p->scanned[0], p->scanned[1] + 1), key_table((uint8_t)(table + 1)));
}

static void run_scan(struct reclassify *r)
{
    const struct reclassify_progress *p = &r->progress;
    struct row_bounds bounds;
    struct kv_iter *it = rows_to_scan(r->f, p, &bounds);

    work_spend(&r->budget, WORK_ITERATORS, 1);
    for (; kv_iter_valid(it) && may_continue(r); kv_iter_next(it))
        scan_row(r, kv_iter_key(it), kv_iter_value(it));
    if (!kv_iter_valid(it))
        scan_begin(r, p->scan + 1);
    row_iter_end(r->f, it);
}

/* Scans come first, because their iterators would still show a claim that a task of this entry has withdrawn. */
int op_reclassify(struct fsm *f, const struct empty_msg *cmd TC_UNUSED)
{
    struct reclassify r;

    if (!claims_enabled(f))
        return -TC_E_VERSION;
    r = begin(f);
    while (r.progress.scan < SCAN_NONE && may_continue(&r))
        run_scan(&r);
    while (r.progress.first_task < r.progress.next_task && may_continue(&r))
        run_task(&r);
    follow_retained(&r);
    end(&r);
    return 0;
}

/* ---- Queries ---- */

struct reclassify_state fsm_reclassify_state(struct fsm *f)
{
    struct reclassify_progress p;

    if (!claims_enabled(f))
        return (struct reclassify_state){0};
    p = reclassify_progress(f);
    f->io_error = 0;
    return (struct reclassify_state){.notices = p.notices, .tasks_added = p.next_task, .tasks_done = p.first_task,
                                     .undecided = claims_outdated(&p), .has_work = claims_outdated(&p) || p.first_task < p.next_task};
}

int fsm_class_notices(struct fsm *f, uint64_t after, struct wire_arena *a, struct class_notices_res *out)
{
    const uint64_t last = reclassify_progress(f).notices;

    *out = (struct class_notices_res){.inos.items = wire_arena_alloc(a, NOTICES_PER_REPLY * sizeof(uint64_t)), .last = after,
                                      .walk = after > last || last - after > CLASS_NOTICES_KEPT};
    if (!out->inos.items)
        return io_error_take(f, -TC_E_NOMEM);
    if (out->walk)
        out->last = last;
    while (out->last < last && out->last - after < NOTICES_PER_REPLY) {
        const uint64_t ino = row_get_u64(f, class_key(ROW_NOTICE, ++out->last % CLASS_NOTICES_KEPT));

        if (ino)
            out->inos.items[out->inos.n++] = ino;
        else
            out->walk = true;
    }
    return io_error_take(f, 0);
}
