/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Restored metadata may be older than the data, so nothing is deleted until the two have been compared (PROTOCOL 1.13).
 *
 *   restore ──► COMPARING ──► WAITING ──the operator accepts──► RELEASING ──► NONE
 *                   └── nothing differs, or the operator insists ──┘
 *
 * A restore begins a new generation (13.1), and nodes retain the newest block of each. While they get no trims, they can therefore show
 * what they had at the restore, whatever clients have written since. A file in lost+found is a clone of that state, and copies nothing.
 *
 * Below TAB_SETTINGS, one row has the phase. An inode may have a salvage_file_row, followed by a row for each of its deferred trims. From
 * LEVEL_EVIDENCE, the inode 0 has an empty row for each time at which a file without a name was last written.
 */
#include "meta/restore/fsm_salvage.h"

#include <inttypes.h>
#include <stdio.h>

#include "common/base/test_rules.h"
#include "meta/class/class.h"
#include "meta/fsm/standing.h"
#include "meta/restore/fsm_salvage_int.h"

#define LOST_FOUND "lost+found"
#define LOST_FOUND_MODE (S_IFDIR | 0700)
#define NAME_SIZE 48
#define RELEASE_ROWS 1000u /* in one entry */
#define FILE_KEY_SIZE 10u

/* ---- rows ---- */

static struct key phase_key(void)
{
    return (struct key){.b = {TAB_SETTINGS, 'L'}, .n = 2};
}

static struct key key_extended(struct key k, uint64_t number)
{
    uint64_t be = htobe64(number);

    memcpy(k.b + k.n, &be, sizeof(be));
    k.n += sizeof(be);
    return k;
}

static struct key file_key(uint64_t ino)
{
    return key_extended((struct key){.b = {TAB_SETTINGS, 'l'}, .n = 2}, ino);
}

/* Leaves @ret alone if there is no such row. The rows have only numbers, so nothing is borrowed. */
static void record_get(struct fsm *f, struct key k, const struct wire_schema *schema, void *ret)
{
    struct wire_arena arena = {0};
    struct kv_value v = {0};

    if (row_get(f, k, &v) == 0 && wire_decode(value_slice(&v), schema, &arena, ret) < 0)
        io_fail(f, -TC_E_DAMAGED);
    kv_value_free(&v);
    wire_arena_fini(&arena);
}

static void record_set(struct fsm *f, struct key k, const struct wire_schema *schema, const void *row)
{
    struct buf *b = wire_encode(schema, row);

    row_put(f, k, b->data, b->len);
    buf_unref(b);
}

struct salvage_file_row salvage_file(struct fsm *f, uint64_t ino)
{
    struct salvage_file_row row = {0};

    record_get(f, file_key(ino), &salvage_file_row_schema, &row);
    return row;
}

uint64_t salvage_file_next(struct fsm *f, uint64_t from)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, file_key(from), file_key(UINT64_MAX));
    uint64_t ino = kv_iter_valid(it) ? key_get_u64(kv_iter_key(it), 2) : INO_VIEW;

    row_iter_end(f, it);
    return ino;
}

static struct key nameless_key(uint64_t mtime)
{
    return key_extended(file_key(0), mtime);
}

bool salvage_nameless_between(struct fsm *f, uint64_t from, uint64_t to)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, nameless_key(from), to < UINT64_MAX ? nameless_key(to + 1) : file_key(1));
    bool any = kv_iter_valid(it);

    row_iter_end(f, it);
    return any;
}

struct salvage_row fsm_salvage(struct fsm *f)
{
    struct salvage_row row = {0};

    if (f->epoch_floor && fsm_level(f) >= LEVEL_SAFEGUARDS)
        record_get(f, phase_key(), &salvage_row_schema, &row);
    return row;
}

/* ---- holding the data ---- */

void salvage_begin(struct fsm *f)
{
    struct salvage_row row = fsm_salvage(f);

    if (fsm_level(f) < LEVEL_SAFEGUARDS)
        return;
    if (!salvage_holds_data(&row)) /* Otherwise the findings of the earlier restore still await the operator. */
        row = (struct salvage_row){.since = epoch_gen(f->epoch_floor)};
    row.phase = SALVAGE_COMPARING;
    row.generation = epoch_gen(f->epoch_floor);
    row.ino_floor = f->next_ino;
    row.cursor = INO_ROOT;
    row.databases = 0;
    record_set(f, phase_key(), &salvage_row_schema, &row);
}

static struct key trim_key(uint64_t ino, uint64_t size, uint64_t epoch)
{
    return key_extended(key_extended(file_key(ino), size), epoch);
}

static void trim_defer(struct fsm *f, uint64_t ino, uint64_t size, uint64_t epoch, uint64_t reach)
{
    uint64_t le = htole64(MAX(reach, row_get_u64(f, trim_key(ino, size, epoch))));

    row_put(f, trim_key(ino, size, epoch), &le, sizeof(le));
}

bool salvage_defers(struct fsm *f, uint64_t ino, uint64_t size, uint64_t epoch, uint64_t reach)
{
    struct salvage_row row = fsm_salvage(f);

    if (salvage_holds_inode(&row, ino))
        trim_defer(f, ino, size, epoch, reach);
    return salvage_holds_inode(&row, ino);
}

void salvage_take_garbage(struct fsm *f, struct slice row)
{
    struct gc_item item;

    if (fsm_level(f) >= LEVEL_SAFEGUARDS && gc_decode(row, &item))
        trim_defer(f, item.ino, item.size, item.epoch, item.reach);
}

static void file_as_restored(const struct salvage_row *row, const struct inode *in, struct salvage_file_row *file)
{
    file->noted = row->generation;
    file->epoch = in->epoch;
    file->size = in->size;
    file->blocks = in->base.state ? 0 : MIN(in->blocks, (in->size + BLOCK_SIZE - 1) / BLOCK_SIZE); /* A clone may count its base's. */
    file->reach = in->has_lease ? MAX(in->lease.reach, UINT64_C(1)) : 0;
}

bool salvage_is_as_restored(const struct fsm *f, const struct inode *in)
{
    return S_ISREG(in->mode) && in->epoch < f->epoch_floor;
}

void salvage_note(struct fsm *f, const struct inode *in)
{
    struct salvage_row row = salvage_is_as_restored(f, in) ? fsm_salvage(f) : (struct salvage_row){0};
    struct salvage_file_row file;

    if (row.phase != SALVAGE_COMPARING || in->ino < row.cursor)
        return;
    file = salvage_file(f, in->ino);
    file_as_restored(&row, in, &file);
    record_set(f, file_key(in->ino), &salvage_file_row_schema, &file);
}

/* ---- clean files ---- */

static bool doubts_clean_marks(const struct fsm *f)
{
    return fsm_level(f) >= LEVEL_POSIX && TC_RULE(CLEAN_COMPARED);
}

/* A snapshot that is newer than the restore shows the same blocks as the file did then, so it shares the verdict on the file. */
bool salvage_confirms_clean(struct fsm *f, const struct inode *in)
{
    struct salvage_row row;
    struct inode room;

    if (!in->clean || !doubts_clean_marks(f) || !salvage_is_as_restored(f, in))
        return in->clean;
    if (ino_is_view(in->ino)) {
        const struct snapshot *snap = view_snapshot(f, in->ino);

        if (snap && snap->k <= epoch_gen(f->epoch_floor))
            return true;
        in = inode_peek(f, view_true_ino(f, in->ino), &room);
        if (!in || !in->clean || !salvage_is_as_restored(f, in))
            return false;
    }
    row = fsm_salvage(f);
    return row.phase != SALVAGE_COMPARING || in->ino < row.cursor;
}

/* ---- comparing ---- */

static uint64_t table_range(struct fsm *f, uint8_t table, uint64_t from, uint64_t to, uint32_t max, void (*add)(void *arg, uint64_t ino),
                            void *arg)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_u64(table, from), key_u64(table, to));

    for (uint32_t n = 0; kv_iter_valid(it); kv_iter_next(it), n++) {
        uint64_t ino = key_get_u64(kv_iter_key(it), 1);

        if (n >= max && ino > from) {
            to = ino;
            break;
        }
        if (add)
            add(arg, ino);
    }
    row_iter_end(f, it);
    return to;
}

uint64_t fsm_salvage_range(struct fsm *f, uint64_t from, uint32_t max, void (*add)(void *arg, uint64_t ino), void *arg)
{
    uint64_t to = table_range(f, TAB_STATES, from, INO_VIEW, max, NULL, NULL);

    to = table_range(f, TAB_INODE, from, to, max, add, arg);
    return table_range(f, TAB_STATES, from, to, UINT32_MAX, add, arg);
}

static bool has_states(struct fsm *f, uint64_t ino)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_u64(TAB_STATES, ino), key_u64(TAB_STATES, ino + 1));
    bool any = kv_iter_valid(it);

    row_iter_end(f, it);
    return any;
}

static bool is_seen_by_snapshot(struct fsm *f, uint64_t ino)
{
    uint64_t *ks = tc_malloc(FSM_KEPT_MAX * sizeof(*ks));
    uint32_t made;
    bool any = fsm_kept(f, ino, ks, &made) > 0;

    free(ks);
    return any;
}

/* The holder of a write lease may have gone on writing under the epoch that the metadata knows. */
static bool was_written(const struct salvage_file_row *file, const struct salvage_seen *seen)
{
    return seen->vepoch > file->epoch || (seen->vepoch == file->epoch && file->reach);
}

bool fsm_salvage_judge(struct fsm *f, const struct salvage_seen *seen, struct salvage_finding *ret)
{
    struct salvage_row row = fsm_salvage(f);
    struct salvage_file_row file = salvage_file(f, seen->ino);
    struct salvage_finding found = {.ino = seen->ino, .mtime = seen->mtime, .end = seen->end, .blocks = seen->blocks,
                                    .head_mtime = seen->head_mtime};
    uint64_t size = MIN(seen->size ? seen->size : seen->end, FSM_SIZE_MAX);
    struct inode room;
    const struct inode *in = inode_peek(f, seen->ino, &room);
    bool copy = false;

    if (!salvage_holds_inode(&row, seen->ino) || file.judged == row.generation)
        return false;
    if (in && salvage_is_as_restored(f, in))
        file_as_restored(&row, in, &file);
    if (file.noted != row.generation) { /* The restored metadata has no such file. */
        bool deleted = row_get_u64(f, trim_key(seen->ino, 0, UINT64_MAX)) != 0;

        copy = seen->blocks && !deleted && !is_seen_by_snapshot(f, seen->ino);
        found.risk = !seen->vepoch && has_states(f, seen->ino) ? RISK_MISSING : RISK_NONE;
    } else if (was_written(&file, seen)) {
        bool named = in && in->nlink;

        /* Even with the same size, a program that finds the file among older ones may damage it, as SQLite does with an old journal. */
        copy = TC_RULE(COPY_MODIFIED) || !named || size < file.size || size > MAX(file.size, file.reach);
        found.risk = !named ? RISK_NONE : file.reach ? RISK_OPEN : RISK_MODIFIED;
    } else if (seen->blocks < file.blocks && inode_is_retained(in)) {
        found.risk = RISK_MISSING;
    }
    found.size = copy ? size : 0;
    *ret = found;
    return found.risk != RISK_NONE || found.size > 0;
}

void salvage_describe(struct fsm *f, const struct salvage_row *row, const struct attr *a, struct risk_item *item)
{
    struct salvage_file_row file = salvage_file(f, a->ino);

    if (!salvage_holds_data(row))
        return;
    if (file.judged >= row->since) {
        item->risk = file.risk;
        item->origin = file.origin;
    }
    /* If a clone was deleted after the metadata was saved, the nodes stopped keeping the blocks that it shared. */
    for (uint32_t i = 0; i < a->bases.n && item->risk == RISK_NONE; i++) {
        file = salvage_file(f, a->bases.items[i].file);
        if (file.judged >= row->since && file.risk != RISK_NONE && a->bases.items[i].below < file.judged)
            item->risk = RISK_SOURCE;
    }
}

/* ---- lost+found ---- */

struct place {
    struct inode *in; /* NULL: the name is free */
    uint64_t cookie;
    char name[NAME_SIZE];
};

static bool is_private_dir(const struct inode *in)
{
    return in && in->mode == LOST_FOUND_MODE && in->uid == 0 && ino_share(in->ino) == 0;
}

/* Finds the first of NAME, NAME.1, NAME.2 and so on that is free or, with @reuse, is a directory that only root can enter. */
static struct place place_find(struct fsm *f, uint64_t dir, const char *name, bool reuse)
{
    struct place p = {0};
    struct dslot slot;

    snprintf(p.name, sizeof(p.name), "%s", name);
    for (uint32_t n = 1; dslot_find(f, dir, wire_str_of(p.name), &slot) == 0; n++) {
        p.cookie = slot.cookie;
        p.in = slot.found ? fsm_inode_get(f, slot.ino) : NULL;
        if (!slot.found || (reuse && is_private_dir(p.in)))
            break;
        snprintf(p.name, sizeof(p.name), "%.32s.%" PRIu32, name, n);
    }
    return p;
}

uint64_t fsm_salvage_dir(struct fsm *f)
{
    const struct inode *dir = place_find(f, INO_ROOT, LOST_FOUND, true).in;

    return dir ? dir->ino : INO_ROOT;
}

static struct inode *inode_of_root(struct fsm *f, uint32_t mode)
{
    struct inode *in = inode_new(f, f->next_ino++);

    in->mode = mode;
    in->nlink = S_ISDIR(mode) ? 2 : 0;
    in->atime = in->mtime = in->ctime = in->btime = f->now;
    in->epoch = f->epoch_floor;
    in->clean = true;
    in->tells = S_ISDIR(mode);
    f->n_inodes++;
    return in;
}

static void name_add(struct fsm *f, struct inode *dir, const struct place *p, struct inode *in)
{
    dentry_add(f, &(struct dentry){.dir = dir, .cookie = p->cookie, .name = wire_str_of(p->name)}, in, NULL);
    dir->mtime = dir->ctime = f->now;
    inode_touch(f, dir);
    inode_touch(f, in);
}

static struct inode *lost_found(struct fsm *f, struct inode *root)
{
    struct place p = place_find(f, INO_ROOT, LOST_FOUND, true);

    if (!p.in) {
        p.in = inode_of_root(f, LOST_FOUND_MODE);
        name_add(f, root, &p, p.in);
    }
    class_exempt(f, p.in); /* Nothing says which class the data had, and that of the root may be weaker. */
    return p.in;
}

static void copy_make(struct fsm *f, const struct salvage_row *row, struct inode *dir, const struct salvage_finding *found)
{
    struct salvage_file_row file = {.judged = row->generation, .risk = RISK_SAVED, .origin = found->ino};
    uint64_t chunks = (MAX(found->size, found->end) + CHUNK_SIZE - 1) / CHUNK_SIZE; /* that are trimmed when the copy is deleted */
    struct inode *state = state_at_restore(f, found->ino, row->generation, found->size, chunks * CHUNK_SIZE);
    struct inode *in = inode_of_root(f, S_IFREG | 0600);
    char name[NAME_SIZE];
    struct place p;

    snprintf(name, sizeof(name), "inode-%" PRIu64, found->ino);
    p = place_find(f, dir->ino, name, false);
    in->mtime = found->mtime ? MIN(found->mtime, f->now) : f->now;
    in->epoch++;
    base_set(f, in, state, found->size);
    in->base.blocks = found->blocks;
    name_add(f, dir, &p, in);
    record_set(f, file_key(in->ino), &salvage_file_row_schema, &file);
}

/* ---- entries ---- */

void salvage_file_list(struct fsm *f, struct salvage_row *row, uint64_t ino, enum file_risk risk)
{
    struct salvage_file_row file = salvage_file(f, ino);

    row->files += file.judged < row->since || file.risk == RISK_NONE;
    file.judged = row->generation;
    file.risk = risk;
    record_set(f, file_key(ino), &salvage_file_row_schema, &file);
}

/* Records what the journals are judged by (PROTOCOL 1.14). */
static void writes_record(struct fsm *f, const struct salvage_finding *found, bool known, struct salvage_file_row *file)
{
    if (!known && found->size && found->mtime)
        row_put(f, nameless_key(found->mtime), "", 0);
    if (found->risk != RISK_MODIFIED && found->risk != RISK_OPEN)
        return;
    file->written = found->mtime ? found->mtime : SALVAGE_TIME_UNKNOWN;
    file->head_written = found->head_mtime ? found->head_mtime : file->written;
    file->new_size = found->size;
    file->new_blocks = found->blocks;
}

static void finding_record(struct fsm *f, struct salvage_row *row, struct inode *root, const struct salvage_finding *found)
{
    struct salvage_file_row file = salvage_file(f, found->ino);
    struct inode *in = fsm_inode_get(f, found->ino);
    bool counted = file.judged >= row->since && file.risk != RISK_NONE;

    if (file.judged == row->generation)
        return;
    if (in && in->clean && doubts_clean_marks(f)) { /* No client has been told that it is clean, so none needs a recall. */
        in->clean = false;
        inode_dirty(f, in);
    }
    if (found->risk != RISK_NONE && !counted)
        (*(in && in->nlink ? &row->files : &row->deleted))++;
    if (found->risk != RISK_NONE || !counted)
        file.risk = found->risk;
    file.judged = row->generation;
    if (fsm_level(f) >= LEVEL_EVIDENCE)
        writes_record(f, found, in, &file);
    record_set(f, file_key(found->ino), &salvage_file_row_schema, &file);
    if (found->size) {
        copy_make(f, row, lost_found(f, root), found);
        row->saved++;
    }
}

static void release_begin(struct salvage_row *row)
{
    row->phase = SALVAGE_RELEASING;
    row->cursor = 0;
}

static void comparison_end(struct salvage_row *row)
{
    if (row->files || row->deleted || row->saved)
        row->phase = SALVAGE_WAITING;
    else
        release_begin(row);
}

static int record(struct fsm *f, struct salvage_row *row, const struct cmd_salvage *cmd)
{
    struct inode *root = fsm_inode_get(f, INO_ROOT), *dir;
    bool copies = false;

    if (row->phase != SALVAGE_COMPARING || !root || cmd->findings.n > SALVAGE_FINDINGS_MAX)
        return -TC_E_INVAL;
    for (uint32_t i = 0; i < cmd->findings.n; i++)
        copies = copies || cmd->findings.items[i].size;
    if (copies && (!fsm_clones_on(f) || cmd->dir != fsm_salvage_dir(f) || dir_get(f, cmd->dir, 0, &dir) < 0))
        return -TC_E_AGAIN;
    pending_begin(f); /* until usage_finish(): the names that this entry adds must be found */
    for (uint32_t i = 0; i < cmd->findings.n; i++)
        finding_record(f, row, root, &cmd->findings.items[i]);
    row->cursor = MAX(row->cursor, cmd->upto);
    if (row->cursor >= INO_VIEW && row->files && fsm_level(f) >= LEVEL_EVIDENCE && TC_RULE(JOURNAL_JUDGED))
        row->databases = MAX(row->databases, INO_ROOT);
    else if (row->cursor >= INO_VIEW)
        comparison_end(row);
    return 0;
}

static int record_journals(struct fsm *f, struct salvage_row *row, const struct cmd_salvage *cmd)
{
    int r;

    if (row->phase != SALVAGE_COMPARING || !row->databases)
        return -TC_E_INVAL;
    r = cmd->database >= row->databases ? salvage_journals_judge(f, row, cmd) : 0;
    if (r < 0)
        return r;
    row->databases = MAX(row->databases, cmd->upto);
    if (row->databases >= INO_VIEW)
        comparison_end(row);
    return 0;
}

/* Sends some of the deferred trims, and forgets the findings. */
static void release(struct fsm *f, struct salvage_row *row)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, file_key(row->cursor), file_key(UINT64_MAX));

    for (uint32_t n = 0; n < RELEASE_ROWS && kv_iter_valid(it); kv_iter_next(it), n++) {
        struct slice key = kv_iter_key(it);
        struct rowget reach = rowget_of(kv_iter_value(it));
        struct key k = {.n = key.len};

        row->cursor = key_get_u64(key, 2);
        if (key.len > FILE_KEY_SIZE && row->cursor)
            gc_add(f, row->cursor, key_get_u64(key, FILE_KEY_SIZE), key_get_u64(key, FILE_KEY_SIZE + 8), get_u64(&reach));
        memcpy(k.b, key.data, key.len);
        row_del(f, k);
    }
    if (!kv_iter_valid(it))
        row->phase = SALVAGE_NONE;
    row_iter_end(f, it);
}

int op_salvage(struct fsm *f, const struct cmd_salvage *cmd)
{
    struct salvage_row row = fsm_salvage(f);
    int r = 0;

    if (row.phase == SALVAGE_NONE || row.generation != cmd->generation)
        return -TC_E_CHANGED;
    if (cmd->step == SALVAGE_RECORD)
        r = record(f, &row, cmd);
    else if (cmd->step == SALVAGE_JOURNALS)
        r = record_journals(f, &row, cmd);
    else if (cmd->step == SALVAGE_ACCEPT && salvage_holds_data(&row))
        release_begin(&row);
    else if (cmd->step == SALVAGE_RELEASE && row.phase == SALVAGE_RELEASING)
        release(f, &row);
    if (r == 0 && row.phase == SALVAGE_NONE)
        row_del(f, phase_key());
    else if (r == 0)
        record_set(f, phase_key(), &salvage_row_schema, &row);
    return r;
}
