/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Manages the frozen states of files, on which clones and previous versions are based (PROTOCOL 16).
 *
 * A *frozen state* is a file as it was at the end of a *generation*, the period between two snapshots or clones of it. The storage nodes
 * retain those blocks as they do for a snapshot. The state is stored as an inode without a type or a name, which has the file's size and
 * truncation history at that moment. A clone reads through to such a state, its *base*. If the source was itself a clone, the state has a
 * base too, so bases form chains. TAB_STATES lists the states of each file, even after the file has been deleted.
 *
 * The length of a chain, the number of states per file and the rate of new ones are limited. States are reference-counted: each inode or
 * state that uses one as its base counts, and so does each copy of such an inode that a snapshot preserves. The log entry that drops the
 * last reference deletes the state, and has the storage nodes delete the blocks that only it needed.
 *
 * This file also adds the chain of bases to the attributes that clients receive, lists the generations that a file's states need, and
 * creates or releases states after a restore of the metadata.
 */
#include "meta/clone/clone_int.h"

#include "common/base/test_rules.h"
#include "meta/class/class.h"
#include "meta/restore/fsm_salvage.h"

#define HOUR_NS (3600 * NS_PER_S)
#define CUTS_PER_HOUR 60u /* Below LEVEL_RETENTION, a file with this many new states gets none from a truncate. */

/* A copy can fall back to copying the bytes and the others cannot, so each use leaves room for the next. */
static const struct limits {
    unsigned depth;
    uint32_t states;
} limits[] = {
    [STATE_COPY] = {BASES_COPY_MAX, FSM_STATES_COPY_MAX},
    [STATE_TREE] = {(BASES_COPY_MAX + BASES_MAX) / 2, (FSM_STATES_COPY_MAX + FSM_STATES_MAX) / 2},
    [STATE_VERSION] = {BASES_MAX, FSM_STATES_MAX},
};

static struct key state_key(uint64_t file, uint32_t below)
{
    return key_u64x2(TAB_STATES, file, below);
}

static struct inode *state_get(struct fsm *f, uint64_t ino)
{
    struct inode *state = fsm_inode_get(f, ino);

    if (state && state->state.file)
        return state;
    io_fail(f, -TC_E_DAMAGED);
    return NULL;
}

bool clone_unmodified(const struct fsm *f, const struct inode *in)
{
    /* After a restore, the file may have been written without this state's knowledge. */
    return in->base.state && in->epoch == in->base.epoch && in->epoch >= f->epoch_floor;
}

/* Snapshots do not show this flag, so no pre-image is saved. */
static void generation_close(struct fsm *f, struct inode *in, bool closed)
{
    in->closed = closed;
    if (!in->dirty)
        inode_put(f, in);
}

/* ---- creating states ---- */

/* Returns the generation of a file, or of its view. A snapshot that has outlived a recovery sees nothing of the floor's generation. */
static uint32_t shown_gen(const struct fsm *f, const struct inode *in)
{
    const struct snapshot *snap = ino_is_view(in->ino) ? view_snapshot(f, in->ino) : NULL;

    return snap ? MIN(inode_gen(f, in), snap->k - 1) : inode_gen(f, in);
}

/* Returns the state that has the current content of @in, or 0 if there is none yet. */
static uint64_t state_find(struct fsm *f, uint64_t file, const struct inode *in)
{
    return clone_unmodified(f, in) ? in->base.state : row_get_u64(f, state_key(file, shown_gen(f, in) + 1));
}

bool state_is(struct fsm *f, uint64_t state, uint64_t file, const struct inode *in)
{
    return state_find(f, file, in) == state;
}

static bool file_has_room(struct fsm *f, uint64_t file, uint32_t max, uint32_t per_hour, struct work_budget *budget)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_u64(TAB_STATES, file), key_u64(TAB_STATES, file + 1));
    uint32_t n = 0, lately = 0;

    for (; kv_iter_valid(it); kv_iter_next(it), n++) {
        struct rowget g = rowget_of(kv_iter_value(it));
        uint64_t made;

        (void)get_u64(&g);
        made = get_u64(&g);
        lately += made + HOUR_NS > f->now && !time_is_void(f, made);
    }
    row_iter_end(f, it);
    if (budget) {
        work_spend(budget, WORK_ITERATORS, 1);
        work_spend(budget, WORK_ROWS, n);
    }
    return n < max && lately < per_hour;
}

static unsigned bases_count(struct fsm *f, const struct inode *in)
{
    unsigned n = 0;

    for (; in && in->base.state; n++)
        in = state_get(f, in->base.state);
    return n;
}

static void state_hold(struct fsm *f, struct inode *state)
{
    if (!state)
        return;
    state->state.holders++;
    inode_dirty(f, state);
}

void state_version_set(struct fsm *f, const struct inode *state, uint64_t dir, uint64_t id)
{
    uint8_t row[32];
    struct rowbuf b = {row, row + sizeof(row), false};

    put_u64(&b, state->ino);
    put_u64(&b, f->now);
    if (id) {
        put_u64(&b, dir);
        put_u64(&b, id);
    }
    row_put(f, state_key(state->state.file, state->state.below), row, (size_t)(b.p - row));
}

uint32_t state_versions(struct fsm *f, uint64_t file, struct state_version *ret, uint32_t max)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_u64(TAB_STATES, file), key_u64(TAB_STATES, file + 1));
    uint32_t n = 0;

    for (; n < max && kv_iter_valid(it); kv_iter_next(it)) {
        struct rowget g = rowget_of(kv_iter_value(it));

        ret[n].state = get_u64(&g);
        ret[n].time = get_u64(&g);
        ret[n].dir = get_u64(&g);
        ret[n].id = get_u64(&g);
        n += !g.bad;
    }
    row_iter_end(f, it);
    return n;
}

static struct inode *state_new(struct fsm *f, uint64_t file, const struct inode *in)
{
    struct inode *state = inode_new(f, f->next_ino++);

    state->state = (struct inode_state){.file = file, .below = shown_gen(f, in) + 1};
    state->size = in->size;
    state->bound = inode_reach(in);
    state->clean = salvage_confirms_clean(f, in);
    state->btime = f->now;
    state->n_horizon = in->n_horizon;
    memcpy(state->horizon, in->horizon, in->n_horizon * sizeof(in->horizon[0]));
    state->base = in->base;
    if (state->base.state)
        state_hold(f, state_get(f, state->base.state));
    state_version_set(f, state, 0, 0);
    return state;
}

/* Of the file's own row, only what predates the restore applies. Later truncation records would mask the very data that is wanted. */
struct inode *state_at_restore(struct fsm *f, uint64_t file, uint32_t generation, uint64_t size, uint64_t bound)
{
    const struct inode *live = fsm_inode_get(f, file);
    struct inode *state = inode_new(f, f->next_ino++);

    state->state = (struct inode_state){.file = file, .below = generation};
    state->size = size;
    state->bound = bound;
    state->btime = f->now;
    for (uint32_t i = 0; live && i < live->n_horizon && epoch_gen(live->horizon[i].epoch) < generation; i++)
        state->horizon[state->n_horizon++] = live->horizon[i];
    if (live && live->base.state && epoch_gen(live->base.epoch) < generation && bases_count(f, live) < BASES_MAX) {
        state->base = live->base;
        state_hold(f, state_get(f, state->base.state));
    }
    state_version_set(f, state, 0, 0);
    return state;
}

static enum fsm_refusal refusal(struct fsm *f, uint64_t file, const struct inode *in, enum state_use use, bool state_exists,
                                struct work_budget *budget)
{
    bool retention = fsm_level(f) >= LEVEL_RETENTION, truncate = use == STATE_VERSION;
    const struct limits *most = &limits[retention ? use : STATE_COPY];
    const struct inode *live = fsm_inode_get(f, file);

    if (state_exists)
        return retention && bases_count(f, in) + !clone_unmodified(f, in) > most->depth ? REFUSAL_DEPTH : REFUSAL_NONE;
    if (live && live != in && live->has_lease && inode_gen(f, live) == shown_gen(f, in))
        return REFUSAL_WRITER; /* @in has the number of a view, but the file is not in that snapshot. */
    if (bases_count(f, in) >= most->depth)
        return REFUSAL_DEPTH;
    if (!generation_allowed(f, shown_gen(f, in) + 1, truncate))
        return REFUSAL_PACE;
    if (!file_has_room(f, file, most->states, truncate && !retention ? CUTS_PER_HOUR : UINT32_MAX, budget))
        return REFUSAL_STATES;
    return REFUSAL_NONE;
}

enum fsm_refusal state_refusal(struct fsm *f, uint64_t file, const struct inode *in, enum state_use use)
{
    return refusal(f, file, in, use, state_find(f, file, in), NULL);
}

struct inode *state_keep(struct fsm *f, uint64_t file, const struct inode *in, enum state_use use, struct work_budget *budget,
                         enum fsm_refusal *ret_why)
{
    uint64_t found = state_find(f, file, in);
    enum fsm_refusal why = refusal(f, file, in, use, found, budget);
    struct inode *live = fsm_inode_get(f, file);

    if (ret_why)
        *ret_why = why;
    if (why != REFUSAL_NONE)
        return NULL;
    if (found)
        return state_get(f, found);
    generation_begin(f, shown_gen(f, in) + 1, use == STATE_VERSION);
    /* This applies to the clone of a view too, because the snapshot may be deleted first. */
    if (live && inode_gen(f, live) == shown_gen(f, in))
        generation_close(f, live, true);
    return state_new(f, file, in);
}

void base_set(struct fsm *f, struct inode *in, struct inode *state, uint64_t size)
{
    ASSERT(!in->base.state);
    in->base = (struct inode_base){.state = state->ino, .epoch = in->epoch, .size = size};
    in->size = size;
    in->since = MAX(in->since, size);
    in->bound = MAX(in->bound, size);
    state_hold(f, state);
    inode_dirty(f, in);
}

/* ---- deleting states ---- */

/* Trims the blocks that the storage nodes have retained only for this state. */
static void state_trim(struct fsm *f, const struct inode *state)
{
    uint64_t file = state->state.file;
    struct inode *live = fsm_inode_get(f, file);

    if (!live) {
        gc_add(f, file, 0, UINT64_MAX, state->bound);
    } else if (inode_gen(f, live) < state->state.below) { /* Nothing was written since, so the generation can continue. */
        generation_close(f, live, false);
    } else {
        trim_old_blocks(f, live, state->bound);
    }
}

/* @state has lost a reference. If that was the last, it is deleted, and its own base loses one. */
static void state_left(struct fsm *f, struct inode *state)
{
    while (state) {
        inode_dirty(f, state);
        if (state->state.holders || state->state.kept_rows)
            return;
        row_del(f, state_key(state->state.file, state->state.below));
        state_trim(f, state);
        inode_remove(f, state);
        state = state->base.state ? state_get(f, state->base.state) : NULL;
        if (state)
            state->state.holders--;
    }
}

void base_drop(struct fsm *f, struct inode *in)
{
    struct inode *state = in->base.state ? state_get(f, in->base.state) : NULL;

    if (!state)
        return;
    if (f->snapshots)
        preimage_save_inode(f, in); /* The pre-image must take its reference before this one is dropped. */
    in->base = (struct inode_base){0};
    class_base_dropped(f, in->ino, state->ino);
    state->state.holders--;
    state_left(f, state);
}

void base_row_kept(struct fsm *f, struct slice row, bool kept)
{
    struct inode old, *state;

    if (!fsm_clones_on(f) || !inode_decode(row, 0, &old) || !old.base.state || !TC_RULE(STATE_ROWS))
        return;
    state = state_get(f, old.base.state);
    if (!state)
        return;
    state->state.kept_rows += kept ? 1 : UINT64_MAX;
    if (!state->state.kept_rows)
        class_released(f, state->ino);
    state_left(f, state);
}

/* A dump that is loaded without snapshots (PROTOCOL 13.16) orphans the states that only they held. It also ends every generation. */
bool state_restore(struct fsm *f, const struct key *row, struct slice value)
{
    struct inode in;

    if (row->b[0] != TAB_INODE || row->n != 9 || !inode_decode(value, key_get_u64(key_slice(row), 1), &in) ||
        !(in.state.kept_rows || in.closed))
        return false;
    in.closed = false;
    in.state.kept_rows = 0;
    if (in.state.file && !in.state.holders) {
        in.state.holders = 1;
        row_put(f, key_u64(TAB_ORPHAN, in.ino), "", 0);
    }
    inode_put(f, &in);
    return true;
}

void state_reap(struct fsm *f, struct inode *state)
{
    struct key orphan = key_u64(TAB_ORPHAN, state->ino);
    struct kv_value v = {0};

    if (row_get(f, orphan, &v) < 0)
        return; /* This is a duplicate entry. */
    kv_value_free(&v);
    row_del_once(f, orphan);
    state->state.holders--;
    state_left(f, state);
}

/* ---- reporting ---- */

/* Returns the offset up to which the truncation history of @in leaves a block of @epoch visible. */
static uint64_t horizon_end(const struct inode *in, uint64_t epoch)
{
    for (uint32_t i = 0; i < in->n_horizon; i++) {
        if (epoch < in->horizon[i].epoch)
            return in->horizon[i].size;
    }
    return UINT64_MAX;
}

static void base_fill(const struct inode *state, struct wire_arena *a, struct base *b)
{
    b->file = state->state.file;
    b->below = state->state.below;
    b->clean = state->clean;
    if (!state->n_horizon)
        return;
    b->horizons.items = wire_arena_alloc(a, 2 * sizeof(uint64_t) * state->n_horizon);
    ASSERT(b->horizons.items);
    for (uint32_t i = 0; i < state->n_horizon; i++) {
        b->horizons.items[b->horizons.n++] = state->horizon[i].size;
        b->horizons.items[b->horizons.n++] = state->horizon[i].epoch;
    }
}

void bases_fill(struct fsm *f, const struct inode *in, struct wire_arena *a, struct attr *ret)
{
    struct base list[BASES_MAX];
    uint64_t size = UINT64_MAX;
    struct inode room;

    ret->unwritten = clone_unmodified(f, in);
    ret->blocks = MIN(in->blocks + in->base.blocks, (in->size + BLOCK_SIZE - 1) / BLOCK_SIZE);
    while (in->base.state && ret->bases.n < BASES_MAX) {
        struct base *b = &list[ret->bases.n++];

        size = MIN(MIN(size, in->base.size), horizon_end(in, in->base.epoch));
        *b = (struct base){.epoch = in->base.epoch, .size = size};
        in = inode_peek(f, in->base.state, &room);
        if (!in) { /* The base then has no file number, and no client reads it. */
            io_fail(f, -TC_E_DAMAGED);
            break;
        }
        base_fill(in, a, b);
        size = MIN(size, in->size);
        b->size = size;
    }
    ret->bases.items = wire_arena_alloc(a, ret->bases.n * sizeof(list[0]));
    ASSERT(ret->bases.items);
    memcpy(ret->bases.items, list, ret->bases.n * sizeof(list[0]));
}

unsigned fsm_clone_depth(struct fsm *f, uint64_t ino)
{
    unsigned depth = fsm_clones_on(f) ? bases_count(f, fsm_inode_get(f, ino)) : 0;

    f->io_error = 0;
    return depth;
}

static int by_value(const void *a, const void *b)
{
    return *(const uint64_t *)a < *(const uint64_t *)b ? -1 : *(const uint64_t *)a > *(const uint64_t *)b;
}

uint32_t states_add(struct fsm *f, uint64_t file, uint64_t *ks, uint32_t n)
{
    struct row_bounds bounds;
    struct kv_iter *it;
    uint32_t all = n;

    if (!fsm_clones_on(f) || !TC_RULE(STATE_KEPT))
        return n;
    it = row_iter(f, &bounds, key_u64(TAB_STATES, file), key_u64(TAB_STATES, file + 1));
    for (; kv_iter_valid(it) && all < FSM_KEPT_MAX; kv_iter_next(it)) {
        uint64_t k = key_get_u64(kv_iter_key(it), 9);

        if (!bsearch(&k, ks, n, sizeof(k), by_value))
            ks[all++] = k;
    }
    row_iter_end(f, it);
    qsort(ks, all, sizeof(*ks), by_value);
    return all;
}
