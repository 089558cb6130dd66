/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Takes and deletes snapshots in the state machine, and maintains their list (`struct past`; PROTOCOL 13). Taking or deleting a snapshot is
 * one log entry that does not visit the tree, however large that is. After a deletion, later entries *sweep* the old rows that were
 * preserved for it (fsm_preimage.c). op_snapshot() also passes on the requests that set a schedule or report on a mirror.
 *
 * The entry that takes a snapshot fails while a client may write below the directory, or may have written data there that is not on all
 * replicas yet. The leader recalls those leases before it proposes the entry (server_snapshot.c).
 *
 * Snapshots are numbered by the *generation* counter. File data is tagged with its generation, so that the storage nodes can retain older
 * blocks. Clones and truncates that keep a previous version use the same counter, so this file also limits their rate, stores whether
 * clones are enabled, and advances the counter after a restore of the metadata.
 */
#include "meta/fsm/standing.h"
#include "meta/snapshot/snapshot_int.h"
#include "meta/fsm/fsm_expiry.h"
#include "meta/restore/restore_plan.h"
#include "meta/snapshot/snapshot_lock.h"
#include "meta/snapshot/snapshot_rate.h"

#define FORM 1
#define FORM_OWNED 2 /* the format of a row that includes the owner; LEVEL_RETENTION */
#define FORM_FAULTS 3 /* the format that also has the faults of a mirror; LEVEL_SAFEGUARDS */
#define FORM_BIRTHS 4 /* the format that also has a struct births; LEVEL_EVIDENCE */
#define FORM_LOCKED 5 /* the format that also has a lock; LEVEL_BOUNDED */
#define LEAP 4096u /* generations that a restore skips: more than can have been begun since the dump */
/* Rate limits for the generations that clones and truncates begin (PROTOCOL 16.5). fsm_snapshot_rate.c limits the total. */
#define PACE_NS (60 * NS_PER_S)
#define PACE_BURST 1024u
#define PACE_BURST_CUTS 4096u
#define PACE_RESERVE_CUTS 256u /* on top of that, for the first truncate after a snapshot */

/* ---- in memory ---- */

static struct past *past_of(struct fsm *f)
{
    if (!f->past)
        f->past = tc_calloc(1, sizeof(*f->past));
    return f->past;
}

static void past_dirs(struct fsm *f)
{
    struct past *p = f->past;
    struct snap_dir *d, *tmp;

    HASH_ITER (hh, p->dirs, d, tmp) {
        HASH_DEL(p->dirs, d); // NOLINT(clang-analyzer-unix.Malloc): it does not follow uthash
        free(d->list);
        free(d);
    }
    p->dirs = NULL;
    locations_forget(p);
    dir_skips_end(f, NULL);
    p->newest = f->snapshots = 0;
    for (uint32_t i = 0; i < p->n; i++) {
        struct snapshot *s = p->list[i];

        if (s->state != SNAPSHOT_LIVE)
            continue;
        HASH_FIND(hh, p->dirs, &s->dir, sizeof(s->dir), d);
        if (!d) {
            d = tc_calloc(1, sizeof(*d));
            d->ino = s->dir;
            HASH_ADD(hh, p->dirs, ino, sizeof(d->ino), d);
        }
        if ((d->n & (d->n + 1)) == 0) /* Its capacity is one less than a power of two. */
            d->list = tc_realloc(d->list, (2 * d->n + 1) * sizeof(struct snapshot *));
        d->list[d->n++] = s;
        p->newest = s->k;
        f->snapshots++;
    }
    p->memo_ino = 0;
}

static void snapshot_add(struct past *p, const struct snapshot *s)
{
    struct snapshot *copy = tc_malloc(sizeof(*copy));

    ASSERT(s->slot > 0 && s->slot <= SNAPSHOTS_MAX && !p->slots[s->slot]);
    *copy = *s;
    p->list = tc_realloc(p->list, (p->n + 1) * sizeof(struct snapshot *));
    p->list[p->n++] = copy;
    p->slots[s->slot] = copy;
}

void snapshots_open(struct fsm *f)
{
    f->schedules = tc_calloc(1, sizeof(*f->schedules));
}

void snapshots_unload(struct fsm *f)
{
    if (!f->past)
        return;
    for (uint32_t i = 0; i < f->past->n; i++)
        free(f->past->list[i]);
    f->past->n = 0;
    past_dirs(f);
    known_parents_forget(f->past);
    free(f->past->list);
    free(TAKE(f->past));
}

void snapshots_close(struct fsm *f)
{
    busy_unload(f);
    free(f->schedules->list);
    free(f->schedules);
    snapshots_unload(f);
}

/* ---- rows ---- */

/* Row 0 has the generation counter. The other rows are the snapshots, by number. */
static void made_put(struct fsm *f, bool whole)
{
    uint8_t row[1 + 4 + 1 + 8 + 8 + 8];
    struct rowbuf b = {row, row + sizeof(row), false};

    put_u8(&b, FORM);
    put_u32(&b, f->past->made);
    if (whole) {
        put_u8(&b, f->past->used);
        put_u64(&b, f->past->paced);
    }
    if (whole && (f->past->paced_cuts || f->past->reset_ino))
        put_u64(&b, f->past->paced_cuts);
    if (whole && f->past->reset_ino)
        put_u64(&b, f->past->reset_ino);
    row_put(f, key_u64(TAB_SNAPSHOT, 0), row, (size_t)(b.p - row));
}

static void made_save(struct fsm *f)
{
    made_put(f, fsm_level(f) >= LEVEL_CLONES);
}

static bool made_decode(struct fsm *f, struct slice row)
{
    struct rowget g = rowget_of(row);
    struct past *p;

    if (get_u8(&g) != FORM)
        return false;
    p = past_of(f);
    p->made = get_u32(&g);
    p->used = g.p == g.end || get_u8(&g);
    p->paced = g.p == g.end ? 0 : get_u64(&g);
    p->paced_cuts = g.p == g.end ? 0 : get_u64(&g);
    p->reset_ino = g.p == g.end ? 0 : get_u64(&g);
    return !g.bad;
}

void snapshot_save(struct fsm *f, const struct snapshot *s)
{
    const struct births *births = &f->past->births[s->slot];
    uint8_t form = s->lock                              ? FORM_LOCKED
                   : births->from_ino || births->to_ino ? FORM_BIRTHS
                   : s->faults                          ? FORM_FAULTS
                   : s->owner                           ? FORM_OWNED
                                                        : FORM;
    uint8_t row[4 + 4 + 8 * 8 + NAME_LEN_MAX];
    struct rowbuf b = {row, row + sizeof(row), false};

    ASSERT(s->slot > 0 && s->slot <= SNAPSHOTS_MAX);
    put_u8(&b, form);
    put_u8(&b, s->state);
    put_u32(&b, s->slot);
    put_u64(&b, s->dir);
    put_u64(&b, s->made);
    put_u64(&b, s->scheduled);
    if (form >= FORM_OWNED)
        put_u64(&b, s->owner);
    if (form >= FORM_FAULTS)
        put_u8(&b, s->faults);
    if (form >= FORM_BIRTHS) {
        put_u64(&b, births->from_ino);
        put_u64(&b, births->to_ino);
        put_u64(&b, births->time);
    }
    if (form >= FORM_LOCKED) {
        put_u8(&b, s->lock);
        put_u64(&b, s->locked_until);
    }
    put_bytes(&b, s->name, s->name_len);
    row_put(f, key_u64(TAB_SNAPSHOT, s->k), row, (size_t)(b.p - row));
}

static bool snapshot_decode(struct slice row, struct snapshot *s, struct births *births)
{
    struct rowget g = rowget_of(row);
    uint8_t form = get_u8(&g);

    s->state = get_u8(&g);
    s->slot = get_u32(&g);
    s->dir = get_u64(&g);
    s->made = get_u64(&g);
    s->scheduled = get_u64(&g);
    s->owner = form >= FORM_OWNED ? get_u64(&g) : 0;
    s->faults = form >= FORM_FAULTS ? get_u8(&g) : 0;
    if (form >= FORM_BIRTHS) {
        births->from_ino = get_u64(&g);
        births->to_ino = get_u64(&g);
        births->time = get_u64(&g);
    }
    s->lock = form >= FORM_LOCKED ? get_u8(&g) : 0;
    s->locked_until = form >= FORM_LOCKED ? get_u64(&g) : 0;
    if (g.bad || form < FORM || form > FORM_LOCKED || s->slot == 0 || s->slot > SNAPSHOTS_MAX || g.end - g.p > (ptrdiff_t)NAME_LEN_MAX)
        return false;
    s->name_len = (uint8_t)(g.end - g.p);
    memcpy(s->name, g.p, s->name_len);
    return true;
}

bool fsm_row_locked_snapshot(struct slice key, struct slice value)
{
    struct births births;
    struct snapshot s;

    return key.len == 9 && *(const uint8_t *)key.data == TAB_SNAPSHOT && key_get_u64(key, 1) && snapshot_decode(value, &s, &births) &&
           s.state == SNAPSHOT_LIVE && s.lock;
}

static int load_snapshot(struct fsm *f, uint64_t k, struct slice row)
{
    struct snapshot s = {.k = (uint32_t)k};
    struct births births = {0};

    if (s.k == 0)
        return made_decode(f, row) ? 0 : -TC_E_DAMAGED;
    if (!snapshot_decode(row, &s, &births) || !f->past || f->past->slots[s.slot])
        return -TC_E_DAMAGED;
    f->past->births[s.slot] = births;
    snapshot_add(f->past, &s);
    return 0;
}

int snapshots_load(struct fsm *f)
{
    int r = load_table(f, TAB_SNAPSHOT, load_snapshot);

    if (f->past) {
        past_dirs(f);
        f->past->trim_barrier = f->map_epoch;
    }
    return r;
}

void generations_restore(struct fsm *f, const struct key *row, struct slice value)
{
    if (row->b[0] != TAB_SNAPSHOT || row->n != 9 || key_get_u64(key_slice(row), 1) || !made_decode(f, value))
        return;
    f->past->made = MIN(f->past->made + LEAP, SNAPSHOTS_EVER);
    made_put(f, value.len > 1 + 4); /* The feature level is set after the rows are loaded, and a server may restart in between. */
}

void generations_recover(struct fsm *f)
{
    if (f->past && f->past->made)
        f->past->made = MIN(f->past->made + LEAP, SNAPSHOTS_EVER);
}

void generation_skip(struct fsm *f)
{
    past_of(f)->made = MIN(past_of(f)->made + 1, SNAPSHOTS_EVER);
    made_save(f);
}

/* This applies even if the dump has no generations, because the first may have been begun since. */
void bump_generations(struct fsm *f, uint64_t age, uint32_t more)
{
    uint64_t paced = PACE_BURST + 1 + age / PACE_NS + more * (uint64_t)(2 * LEAP);
    struct past *p;

    if (fsm_level(f) < LEVEL_CLONES)
        return;
    if (fsm_level(f) >= LEVEL_RETENTION) /* Each further bump covers the burst of truncates, and the age that a bump stands for. */
        paced += PACE_BURST_CUTS + PACE_RESERVE_CUTS + 1 + age / PACE_NS + more * (uint64_t)(2 * LEAP);
    p = past_of(f);
    p->made = (uint32_t)MIN((p->made ? p->made : LEAP) + paced, (uint64_t)SNAPSHOTS_EVER);
    made_save(f);
}

/* A snapshot lifts every file that is written to the highest generation. The reserve keeps those clear of another file's churn. */
bool generation_allowed(struct fsm *f, uint32_t gen, bool truncate)
{
    const struct past *p = f->past;

    if (gen <= p->made)
        return true;
    if (fsm_level(f) >= LEVEL_BOUNDED ? gen - p->made > fsm_numbers_left(f, NUMBERS_FOR_USERS, f->now) : gen > SNAPSHOTS_EVER / 2)
        return false;
    if (truncate && fsm_level(f) >= LEVEL_RETENTION)
        return p->paced_cuts < f->now + (PACE_BURST_CUTS + (p->newest == p->made ? PACE_RESERVE_CUTS : 0)) * PACE_NS;
    return p->paced < f->now + PACE_BURST * PACE_NS;
}

void snapshots_clock_reset(struct fsm *f, uint64_t by_ns)
{
    struct past *p = past_of(f);

    if (MAX(p->paced, p->paced_cuts) > f->clock) {
        p->paced -= MIN(p->paced, by_ns);
        p->paced_cuts -= MIN(p->paced_cuts, by_ns);
    }
    p->reset_ino = f->next_ino;
    made_save(f);
    for (uint32_t i = 0; i < p->n; i++) {
        struct births *births = &p->births[p->list[i]->slot];

        if (births->to_ino)
            continue;
        births->to_ino = p->reset_ino;
        births->time = p->list[i]->made;
        snapshot_save(f, p->list[i]);
    }
}

bool snapshot_follows_birth(const struct past *p, const struct snapshot *s, uint64_t ino, uint64_t btime)
{
    const struct births *births = &p->births[s->slot];

    if (ino_count(ino) < births->from_ino)
        return true;
    return births->to_ino ? ino_count(ino) < births->to_ino && btime <= births->time : btime <= s->made;
}

bool snapshot_follows(const struct past *p, const struct snapshot *s, const struct inode *in)
{
    return snapshot_follows_birth(p, s, in->ino, in->btime);
}

void generation_begin(struct fsm *f, uint32_t gen, bool truncate)
{
    struct past *p = f->past;
    uint64_t *paced = truncate && fsm_level(f) >= LEVEL_RETENTION ? &p->paced_cuts : &p->paced;

    if (gen <= p->made)
        return;
    p->made = gen;
    *paced = MAX(*paced, f->now) + PACE_NS;
    made_save(f);
}

int op_clones(struct fsm *f, const struct empty_msg *cmd TC_UNUSED)
{
    if (fsm_level(f) < LEVEL_CLONES)
        return -TC_E_VERSION;
    past_of(f)->used = true;
    made_save(f);
    return 0;
}

bool fsm_generations_used(const struct fsm *f)
{
    return f->past && f->past->used;
}

bool fsm_clones_on(const struct fsm *f)
{
    return fsm_generations_used(f) && fsm_level(f) >= LEVEL_CLONES;
}

uint64_t generation_epoch_floor(const struct fsm *f)
{
    return f->past ? (uint64_t)f->past->made << EPOCH_GEN_SHIFT : 0;
}

/* ---- entries ---- */

const struct snap_dir *snapshots_of_dir(const struct past *p, uint64_t dir)
{
    const struct snap_dir *d;

    HASH_FIND(hh, p->dirs, &dir, sizeof(dir), d);
    return d;
}

bool fsm_has_snapshots(const struct fsm *f, uint64_t dir)
{
    return f->snapshots && snapshots_of_dir(f->past, dir);
}

bool snapshots_within(struct fsm *f, const struct inode *top)
{
    for (const struct snap_dir *d = f->snapshots ? f->past->dirs : NULL; d; d = d->hh.next) {
        if (dir_is_within(f, d->ino, top))
            return true;
    }
    return false;
}

struct snapshot *snapshot_find(const struct past *p, uint64_t dir, struct wire_str name)
{
    const struct snap_dir *d = snapshots_of_dir(p, dir);

    for (uint32_t i = d ? d->n : 0; i > 0; i--) {
        struct snapshot *s = d->list[i - 1];

        if (s->name_len == name.n && !memcmp(s->name, name.p, name.n))
            return s;
    }
    return NULL;
}

uint32_t snapshot_from(const struct past *p, uint32_t k)
{
    return LOWER_BOUND(i, p->n, p->list[i]->k < k);
}

struct snapshot *snapshot_live(const struct fsm *f, uint32_t k)
{
    const struct past *p = f->past;
    uint32_t i = p ? snapshot_from(p, k) : 0;

    return p && i < p->n && p->list[i]->k == k && p->list[i]->state == SNAPSHOT_LIVE ? p->list[i] : NULL;
}

uint32_t snapshot_owner(struct fsm *f, const struct snapshot *s)
{
    const struct inode *dir = s->owner ? NULL : fsm_inode_get(f, s->dir);

    return s->owner ? (uint32_t)(s->owner - 1) : dir ? dir->uid : 0;
}

/* Returns a free slot. Slots are reused as late as is easily possible, because a client may still cache the previous snapshot. */
static uint32_t slot_free(const struct past *p)
{
    uint32_t slot = p->made % SNAPSHOTS_MAX;

    ASSERT(p->n < SNAPSHOTS_MAX);
    while (p->slots[slot + 1])
        slot = (slot + 1) % SNAPSHOTS_MAX;
    return slot + 1;
}

static void answer_view(struct fsm *f, const struct inode *dir, const struct snapshot *s)
{
    struct entry_res res = {.has_attr = true, .replica_time = f->now};
    struct inode *view = tc_malloc(sizeof(*view));

    *view = *dir;
    view->ino = view_ino(s->slot, dir->ino);
    attr_fill(f, 0, view, &f->arena, &res.attr);
    fsm_reply(f, &entry_res_schema, &res);
    free(view);
}

int snapshot_make(struct fsm *f, const struct inode *dir, struct wire_str name, bool scheduled, uint64_t owner)
{
    struct past *p = past_of(f);
    struct snapshot s = {.k = p->made + 1, .dir = dir->ino, .made = f->clock, .scheduled = scheduled, .name_len = (uint8_t)name.n};
    uint64_t any;

    ASSERT(name.n <= NAME_LEN_MAX);
    if (dir->nlink == 0 || trash_contains(f, dir))
        return -TC_E_NOENT;
    if (name.n && snapshot_find(p, dir->ino, name)) /* The snapshot of a tree clone has no name. */
        return -TC_E_EXIST;
    if (p->n >= SNAPSHOTS_MAX || p->made >= SNAPSHOTS_EVER)
        return -TC_E_MLINK;
    if (lease_held(f, dir) || busy_below(f, dir->ino, &any, 1))
        return -TC_E_BUSY;
    memcpy(s.name, name.p, name.n);
    s.slot = slot_free(p);
    s.owner = fsm_level(f) >= LEVEL_RETENTION ? owner : 0;
    s.faults = mirror_faults(f, &s);
    p->births[s.slot] = (struct births){.from_ino = p->reset_ino};
    p->made++;
    p->used = true;
    made_save(f);
    snapshot_save(f, &s);
    lineage_record(f, &s, dir);
    dir_settings_mark(f, &s);
    snapshot_add(p, &s);
    past_dirs(f);
    return 0;
}

void snapshot_end(struct fsm *f, struct snapshot *s)
{
    ASSERT(s->state == SNAPSHOT_LIVE && f->snapshots > 0 && !snapshot_is_locked(f, s));
    s->state = SNAPSHOT_ENDED;
    snapshot_save(f, s);
    view_forget(f, s->slot);
    past_dirs(f);
    if (fsm_level(f) >= LEVEL_REBUILD) { /* Nodes learn of it before they can lose any of its blocks (PROTOCOL 17.5). */
        map_touch(f);
        f->past->trim_barrier = f->map_epoch;
    }
}

static int make(struct fsm *f, const struct snapshot_req *req, const struct inode *dir)
{
    int r = snapshot_make(f, dir, req->name, false, UINT64_C(1) + (req->with_uid ? req->uid : dir->uid));

    if (r == 0)
        answer_view(f, dir, f->past->list[f->past->n - 1]);
    return r;
}

static int end(struct fsm *f, const struct snapshot_req *req)
{
    struct snapshot *s = f->past ? snapshot_find(f->past, req->ino, req->name) : NULL;

    if (!s)
        return -TC_E_NOENT;
    if (fsm_level(f) >= LEVEL_SAFEGUARDS && mirror_holds(f, req)) /* The snapshot may be newer than the leader's check. */
        return -TC_E_PERM;
    if (snapshot_is_locked(f, s))
        return -TC_E_PERM;
    snapshot_end(f, s);
    return 0;
}

int op_snapshot(struct fsm *f, const struct snapshot_req *req)
{
    struct inode *dir = fsm_inode_get(f, req->ino);
    bool locks = req->has_lock && fsm_level(f) >= LEVEL_BOUNDED;
    int r = req->has_schedule || locks ? 0 : name_check(req->name);

    if (req->has_report && fsm_level(f) >= LEVEL_SAFEGUARDS)
        return mirror_report_apply(f, req->ino, &req->report);
    if (ino_is_view(req->ino))
        return -TC_E_ROFS;
    if (ino_share(req->ino))
        return -TC_E_OPNOTSUPP;
    if (fsm_level(f) < LEVEL_SNAPSHOTS && !f->test_snapshots)
        return -TC_E_OPNOTSUPP;
    if (r < 0)
        return r;
    if (!dir)
        return -TC_E_STALE;
    if (!S_ISDIR(dir->mode))
        return -TC_E_NOTDIR;
    if (dir->nlink == 0)
        return -TC_E_NOENT;
    if (req->has_schedule)
        return schedule_set(f, req, dir);
    if (locks)
        return snapshot_lock_apply(f, req);
    return req->remove ? end(f, req) : make(f, req, dir);
}

/* The leader repeats this entry until the snapshot has no pre-images left. The snapshot is then forgotten. */
int op_snapshot_sweep(struct fsm *f, const struct cmd_snapshot_sweep *cmd)
{
    struct past *p = f->past;
    uint32_t i = p ? snapshot_from(p, cmd->k) : 0;

    if (!p || i == p->n || p->list[i]->k != cmd->k || p->list[i]->state == SNAPSHOT_LIVE)
        return -TC_E_NOENT;
    if (p->list[i]->state == SNAPSHOT_ENDED) {
        p->list[i]->state = SNAPSHOT_SWEPT;
        snapshot_save(f, p->list[i]);
    }
    if (preimages_sweep(f, cmd->k) > 0)
        return 0;
    row_del(f, key_u64(TAB_SNAPSHOT, cmd->k));
    ASSERT(p->slots[p->list[i]->slot] == p->list[i]);
    p->slots[p->list[i]->slot] = NULL;
    free(p->list[i]);
    memmove(&p->list[i], &p->list[i + 1], (p->n - i - 1) * sizeof(struct snapshot *));
    p->n--;
    past_dirs(f);
    return 0;
}

/* ---- queries for the leader ---- */

uint32_t fsm_snapshots_made(const struct fsm *f)
{
    return f->past ? f->past->made : 0;
}

static struct fsm_snapshot shown(const struct snapshot *s)
{
    return (struct fsm_snapshot){.k = s->k, .slot = s->slot, .ended = s->state != SNAPSHOT_LIVE, .dir = s->dir, .made = s->made,
                                 .name = {s->name, s->name_len}};
}

bool fsm_snapshot_next(const struct fsm *f, uint32_t after, struct fsm_snapshot *ret)
{
    const struct past *p = f->past;
    uint32_t at = p ? LOWER_BOUND(i, p->n, p->list[i]->k <= after) : 0;

    if (!p || at == p->n)
        return false;
    *ret = shown(p->list[at]);
    return true;
}

bool fsm_snapshot_ended(const struct fsm *f, struct fsm_snapshot *ret)
{
    const struct past *p = f->past;

    for (uint32_t i = 0; p && p->n > f->snapshots && i < p->n; i++) {
        if (p->list[i]->state == SNAPSHOT_LIVE)
            continue;
        *ret = shown(p->list[i]);
        return true;
    }
    return false;
}
