/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gives blocks that several files or names share the safest of their classes (PROTOCOL 23.5).
 *
 * A clone has a *claim* on every file in its chain of bases, and each directory of a file with hard links has one on that file. A claim's
 * row records its demand and the files for which it is counted, so it can be withdrawn when those no longer exist. Each file's *tallies*
 * count its claims by demand, which makes the cost of a query independent of their number.
 */
#include "common/wire/messages/migration.h"
#include "meta/class/reclassify_int.h"

struct claim {
    uint64_t demand; /* 0: there is no claim */
    uint64_t files[BASES_MAX];
    uint32_t n;
};

/* ---- Demands ---- */

static uint64_t demand_class(uint64_t demand)
{
    return demand & AND_DEFAULT ? CLASS_DEFAULT : demand;
}

static uint64_t demand_code(uint64_t demand)
{
    return demand == CLASS_DEFAULT ? 0 : demand & ~AND_DEFAULT;
}

static uint64_t demand_join(const struct fsm *f, uint64_t a, uint64_t b)
{
    const uint64_t code = class_safer(f->classes, demand_code(a), demand_code(b));

    if (demand_class(a) != CLASS_DEFAULT && demand_class(b) != CLASS_DEFAULT)
        return code;
    return code ? code | AND_DEFAULT : CLASS_DEFAULT;
}

/* The class in a stored demand may have been removed since. */
static uint64_t demand_resolve(struct fsm *f, uint64_t stored)
{
    return demand_join(f, class_resolve(f, stored & ~AND_DEFAULT), stored & AND_DEFAULT ? CLASS_DEFAULT : 0);
}

/* ---- Tallies: pairs of a demand and a count that is not 0 ---- */

static uint64_t tally_demand(struct fsm *f, enum class_row tally, uint64_t file)
{
    struct kv_value row = {0};
    uint64_t demand = 0;

    if (row_get(f, class_key(tally, file), &row) < 0)
        return 0;
    for (struct rowget g = rowget_of(value_slice(&row)); g.p < g.end && !g.bad; (void)get_u64(&g))
        demand = demand_join(f, demand, demand_resolve(f, get_u64(&g)));
    kv_value_free(&row);
    return demand;
}

/* A claim with the class of the file's home changes nothing. */
static void claims_changed(struct reclassify *r, uint64_t file, uint64_t demand)
{
    struct inode room;
    const struct inode *in = inode_peek(r->f, file, &room);

    work_spend(&r->budget, WORK_ROWS, 4);
    if (!in || (may_be_striped(r->f, in) && (!in->home || class_of_home(r->f, in) != demand)))
        notice_add(r, file);
}

static void tally_add(struct reclassify *r, enum class_row tally, uint64_t file, uint64_t demand, int64_t change)
{
    const struct key key = class_key(tally, file);
    struct kv_value old = {0};
    const size_t size = (row_get(r->f, key, &old) == 0 ? old.len : 0) + (2 * sizeof(uint64_t));
    uint8_t *row = tc_malloc(size);
    struct rowbuf b = {row, row + size, false};
    uint64_t before = 0;

    for (struct rowget g = old.len ? rowget_of(value_slice(&old)) : (struct rowget){0}; g.p != g.end;) {
        const uint64_t id = get_u64(&g), count = get_u64(&g);

        if (g.bad) {
            io_fail(r->f, -TC_E_DAMAGED);
            break;
        }
        if (id == demand) {
            before = count;
        } else {
            put_u64(&b, id);
            put_u64(&b, count);
        }
    }
    kv_value_free(&old);
    if ((int64_t)before + change > 0) {
        put_u64(&b, demand);
        put_u64(&b, before + (uint64_t)change);
    }
    if (b.p > row)
        row_put(r->f, key, row, (size_t)(b.p - row));
    else
        row_del(r->f, key);
    free(row);
    work_spend(&r->budget, WORK_ROWS, 2);
    if (!before || !(before + (uint64_t)change))
        claims_changed(r, file, demand);
}

bool has_claiming_clones(struct fsm *f, uint64_t file)
{
    return row_get_u64(f, class_key(ROW_CLONES, file));
}

/* ---- Claims ---- */

struct key claim_key(uint64_t ino, uint64_t dir)
{
    struct key key = class_key(ROW_CLAIM, ino);
    const uint64_t be = htobe64(dir);

    memcpy(key.b + key.n, &be, sizeof(be));
    key.n += sizeof(be);
    return key;
}

bool claim_exists(struct fsm *f, uint64_t ino, uint64_t dir)
{
    return row_get_u64(f, claim_key(ino, dir));
}

static struct claim claim_get(struct reclassify *r, uint64_t ino, uint64_t dir)
{
    struct kv_value row = {0};
    struct claim c = {0};
    struct rowget g;

    work_spend(&r->budget, WORK_ROWS, 4); /* with the inodes that give its class */
    if (row_get(r->f, claim_key(ino, dir), &row) < 0)
        return c;
    g = rowget_of(value_slice(&row));
    c.demand = get_u64(&g);
    while (g.p < g.end && !g.bad && c.n < BASES_MAX)
        c.files[c.n++] = get_u64(&g);
    if (g.bad || g.p < g.end)
        io_fail(r->f, -TC_E_DAMAGED);
    kv_value_free(&row);
    return c;
}

/* Returns whether the claim has changed. */
static bool claim_replace(struct reclassify *r, uint64_t ino, uint64_t dir, const struct claim *old, const struct claim *c)
{
    const enum class_row tally = dir ? ROW_LINKS : ROW_CLONES;
    uint8_t row[(1 + BASES_MAX) * sizeof(uint64_t)];
    struct rowbuf b = {row, row + sizeof(row), false};

    if (c->demand == old->demand && c->n == old->n && memcmp(c->files, old->files, c->n * sizeof(c->files[0])) == 0)
        return false;
    put_u64(&b, c->demand);
    for (uint32_t i = 0; i < c->n; i++) {
        put_u64(&b, c->files[i]);
        tally_add(r, tally, c->files[i], c->demand, 1);
    }
    for (uint32_t i = 0; i < old->n; i++)
        tally_add(r, tally, old->files[i], old->demand, -1);
    if (c->demand)
        row_put(r->f, claim_key(ino, dir), row, (size_t)(b.p - row));
    else
        row_del(r->f, claim_key(ino, dir));
    return true;
}

static uint64_t demand_of_names(struct fsm *f, const struct inode *in)
{
    return demand_join(f, class_of_home(f, in), in->listed ? tally_demand(f, ROW_LINKS, in->ino) : 0);
}

static uint64_t class_of_names(struct fsm *f, const struct inode *in)
{
    return demand_class(demand_of_names(f, in));
}

void claim_link(struct reclassify *r, uint64_t ino, uint64_t dir, bool listed)
{
    const struct claim old = claim_get(r, ino, dir);
    const struct claim c = listed ? (struct claim){class_of_dir(r->f, fsm_inode_get(r->f, dir)), {ino}, 1} : (struct claim){0};
    struct inode room;
    const struct inode *in;

    if (!claim_replace(r, ino, dir, &old, &c))
        return;
    in = inode_peek(r->f, ino, &room);
    if (in && in->home && in->base.state)
        claim_clone(r, ino, in);
}

/* An upload has no class yet, and most previous versions have none. They would claim the class of the root by accident. */
static bool has_class(struct fsm *f, const struct inode *in)
{
    return in->home ? !holds_uploads(f, fsm_inode_get(f, in->home)) : in->version || in->class_id;
}

/* A clone's claim would otherwise end with its base, although the previous version still uses that. */
void class_version_kept(struct fsm *f, struct inode *version, const struct inode *in)
{
    if (claims_enabled(f) && in->base.state && has_class(f, in))
        version->class_id = class_of_names(f, in);
}

static struct claim claim_on_chain(struct reclassify *r, uint64_t state, uint64_t demand)
{
    struct claim c = {.demand = demand};
    struct inode room;

    for (const struct inode *in = inode_peek(r->f, state, &room); in && c.n < BASES_MAX;) {
        c.files[c.n++] = in->state.file;
        in = in->base.state ? inode_peek(r->f, in->base.state, &room) : NULL;
    }
    work_spend(&r->budget, WORK_ROWS, c.n);
    return c;
}

/* The clone may get any number of other bases while the snapshots last, so its own row cannot hold this claim. */
void claim_retain(struct reclassify *r, uint64_t ino, uint64_t state)
{
    struct inode room;
    const struct inode *in = inode_peek(r->f, state, &room);
    struct claim old, c;

    in = in && in->state.kept_rows ? inode_peek(r->f, ino, &room) : NULL;
    if (!in || !has_class(r->f, in))
        return;
    old = claim_get(r, state, 0);
    c = claim_on_chain(r, state, demand_join(r->f, demand_of_names(r->f, in), old.n ? demand_resolve(r->f, old.demand) : 0));
    (void)claim_replace(r, state, 0, &old, &c);
}

void claim_clone(struct reclassify *r, uint64_t ino, const struct inode *clone)
{
    const struct claim old = claim_get(r, ino, 0);
    struct claim c = {0};

    if (clone && clone->state.file) {
        c = clone->state.kept_rows ? old : c;
    } else if (!clone && old.demand) {
        const uint64_t retained = demand_of_retained(r->f, ino, &r->budget);

        work_spend(&r->budget, WORK_ITERATORS, 8);
        c = retained ? old : c;
        c.demand = retained == DEMAND_UNKNOWN ? old.demand : retained;
        if (retained)
            row_put(r->f, class_key(ROW_RETAINED, ino), "", 0);
        else
            row_del(r->f, class_key(ROW_RETAINED, ino));
    } else if (clone && clone->base.state && (old.demand || has_class(r->f, clone))) {
        c = claim_on_chain(r, clone->base.state, demand_of_names(r->f, clone));
    }
    (void)claim_replace(r, ino, 0, &old, &c);
}

/* ---- Queries ---- */

static bool has_states(struct fsm *f, uint64_t file)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_u64(TAB_STATES, file), key_u64(TAB_STATES, file + 1));
    const bool found = kv_iter_valid(it);

    row_iter_end(f, it);
    return found;
}

uint64_t fsm_class_of(struct fsm *f, uint64_t ino)
{
    struct inode room;
    const struct inode *in;
    uint64_t id;

    if (!f->classes)
        return CLASS_DEFAULT;
    in = ino_is_view(ino) ? NULL : inode_peek(f, ino, &room);
    id = in ? class_of_names(f, in) : demand_class(demand_of_retained(f, ino, NULL));
    return id ? id : class_of_dir(f, NULL);
}

uint64_t fsm_class_due(struct fsm *f, uint64_t ino)
{
    struct inode room;
    const struct inode *in;
    uint64_t clones, id;

    if (!f->classes || ino_is_view(ino))
        return fsm_class_of(f, ino);
    in = inode_peek(f, ino, &room);
    clones = demand_class(tally_demand(f, ROW_CLONES, ino));
    if (claims_enabled(f)) {
        const struct reclassify_progress p = reclassify_progress(f);

        if (claims_outdated(&p) && (clones || (in && in->listed) || (p.scan == SCAN_INODES && has_states(f, ino))))
            return CLASS_PROVISIONAL;
    }
    id = class_safer(f->classes, clones, in ? class_of_names(f, in) : demand_class(demand_of_retained(f, ino, NULL)));
    if (!id && !fsm_ino_state(f, ino)) /* The data of a small file can precede its create, which may also be lost. */
        return CLASS_DEFAULT | CLASS_PROVISIONAL;
    if (!id) /* If nothing says who uses the blocks, they stay as they are. */
        return CLASS_DEFAULT;
    return in && in->home && holds_uploads(f, fsm_inode_get(f, in->home)) ? id | CLASS_PROVISIONAL : id;
}

uint64_t fsm_class_of_stripes(struct fsm *f, uint64_t ino)
{
    struct inode room;
    const struct inode *in;
    uint64_t own, others;

    if (!claims_enabled(f) || ino_is_view(ino))
        return 0;
    in = inode_peek(f, ino, &room);
    own = !in ? demand_of_retained(f, ino, NULL) : has_class(f, in) ? class_of_home(f, in) : 0;
    others = demand_join(f, tally_demand(f, ROW_CLONES, ino), tally_demand(f, ROW_LINKS, ino));
    return demand_code(demand_join(f, own, others));
}

static bool may_be_coded(struct fsm *f, uint64_t file, uint64_t size)
{
    return claims_enabled(f) && size > UNSTRIPED_MAX && fsm_class_of(f, file) != CLASS_DEFAULT;
}

bool class_forbids_clone(struct fsm *f, const struct inode *in, uint64_t file, uint64_t size)
{
    return may_be_coded(f, file, size) && in->home && class_of_names(f, in) == CLASS_DEFAULT &&
           !holds_staged_files(f, fsm_inode_get(f, in->home));
}

bool class_forbids_clone_into(struct fsm *f, const struct inode *dir, uint64_t file, uint64_t size)
{
    return may_be_coded(f, file, size) && class_of_dir(f, dir) == CLASS_DEFAULT;
}
