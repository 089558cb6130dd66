/* SPDX-License-Identifier: Apache-2.0 */
/* Implements migration.h. Sums are floating-point numbers, so that no report can make them overflow. */
#include "meta/class/migration.h"

#include <math.h>

#include "common/wire/map_work.h"
#include "common/wire/messages/migration.h"
#include "meta/class/class.h"
#include "meta/fsm/placement_space.h"
#include "meta/nodes/server_capacity.h"
#include "meta/nodes/server_promises.h"

#define RATE_WINDOW_S 10.0
#define QUIET_NS (30 * NS_PER_S) /* A layout that has not grown for so long has the rate 0. */
#define DATA_PER_STUB_BYTE 500

struct layout_figures {
    struct layout_report report;
    double rate;
    uint64_t grown_at;
    uint32_t groups; /* that the node had when migration_tick() last counted them */
};

/* Each array ends with a zeroed item, which lookups return for what the node has not reported. */
struct node_migration {
    struct layout_figures layouts[LAYOUTS_MAX + 1];
    struct class_report classes[CLASSES_MAX + 2];
    uint64_t at, examined, unreadable_spans, index_free, lag_ms;
    uint64_t checked_at; /* by migration_tick() */
    bool urgent, starved;
};

static const struct node_migration no_report;

/* ---- Reports ---- */

static const struct node_migration *report_of(const struct meta_store *h)
{
    return h && h->migration ? h->migration : &no_report;
}

static const struct layout_figures *layout_in(const struct node_migration *m, uint64_t id)
{
    const struct layout_figures *l = m->layouts;

    while (l->report.id && l->report.id != id)
        l++;
    return l;
}

static const struct class_report *class_in(const struct node_migration *m, uint64_t id)
{
    const struct class_report *c = m->classes;

    while (c->id && c->id != id)
        c++;
    return c;
}

static struct layout_figures layout_update(const struct node_migration *old, struct layout_report report, uint64_t now)
{
    const struct layout_figures *l = layout_in(old, report.id);
    const double seconds = (double)(now - old->at) / NS_PER_S;
    const uint64_t grown = l->report.id ? report.logical - MIN(report.logical, l->report.logical) : 0;

    return (struct layout_figures){report, (l->rate * RATE_WINDOW_S + (double)grown) / (RATE_WINDOW_S + seconds),
                                   grown || !l->report.id ? now : l->grown_at, l->groups};
}

void migration_take_beat(struct meta_server *s, struct meta_store *h, const struct store_beat_req *req)
{
    struct node_migration *m = NULL;
    struct wire_arena arena = {0};
    struct migration_report r;

    if (req->migration.n && wire_decode(slice_of(req->migration.p, req->migration.n), &migration_report_schema, &arena, &r) == 0 &&
        r.layouts.n <= LAYOUTS_MAX && r.classes.n <= CLASSES_MAX + 1) {
        m = tc_malloc(sizeof(*m));
        *m = (struct node_migration){.at = env_now(s->env), .examined = r.examined, .urgent = r.urgent, .index_free = r.index_free,
                                     .unreadable_spans = MIN(r.unreadable_spans, (uint64_t)INT64_MAX), .starved = r.starved,
                                     .lag_ms = MIN(r.lag_ms, SILENT_MS_MAX), .checked_at = report_of(h)->checked_at};
        for (uint32_t i = 0; i < r.layouts.n; i++)
            m->layouts[i] = layout_update(report_of(h), r.layouts.items[i], m->at);
        for (uint32_t i = 0; i < r.classes.n; i++)
            m->classes[i] = r.classes.items[i];
    }
    wire_arena_fini(&arena);
    free(h->migration);
    h->migration = m;
}

/* If the node is @down, the fragments of the groups that it has lost since the last call are now in the reports of its successors. */
static void count_groups(struct layout_figures *figures, const struct layout *l, uint64_t store, bool down)
{
    uint32_t groups = 0;

    count_table_pass(l->n_groups, 1);
    for (uint32_t i = 0; i < l->n_groups; i++)
        groups += map_is_c1(&l->groups[i], store);
    if (down && (!groups || groups < figures->groups)) {
        const double share = groups ? (double)groups / figures->groups : 0;

        figures->report.logical = space_bytes((double)figures->report.logical * share);
        figures->report.stored = space_bytes((double)figures->report.stored * share);
    }
    figures->groups = groups;
}

static void check_next_node(struct meta_server *s, bool down)
{
    struct meta_store *next = NULL;

    for (struct meta_store *h = s->stores; h; h = h->hh.next) {
        if (h->migration && store_may_live(s, h->id) != down && (!next || h->migration->checked_at < next->migration->checked_at))
            next = h;
    }
    if (!next)
        return;
    next->migration->checked_at = env_now(s->env);
    for (struct layout_figures *figures = next->migration->layouts; figures->report.id; figures++) {
        const struct layout *l = layout_by_id(fsm_classes(s->fsm), figures->report.id);

        if (l)
            count_groups(figures, l, next->id, down);
    }
}

/* A rebuild can begin at once, so the groups of a node must have been counted while it was up. */
void migration_tick(struct meta_server *s)
{
    check_next_node(s, false);
    check_next_node(s, true);
}

uint64_t migration_leaving(struct meta_server *s, const struct meta_store *h)
{
    uint64_t bytes = 0;

    for (const struct class_report *c = report_of(h)->classes; c->id; c++) {
        const struct layout *l = layout_of_class(fsm_classes(s->fsm), c->id);

        if (l && !c->stalled && !disk_kind_fits(node_disk_kind(s, h->id), l->shape.disks))
            bytes += c->pending + c->not_idle;
    }
    return MIN(bytes, h->used - h->fragment_bytes);
}

unsigned migration_blocking_kinds(struct meta_server *s)
{
    unsigned kinds = 0;

    for (const struct meta_store *h = s->stores; h; h = h->hh.next) {
        if (!report_of(h)->starved || !store_up(s, h->id))
            continue;
        for (const struct class_report *c = report_of(h)->classes; c->id; c++) {
            const struct layout *l = layout_of_class(fsm_classes(s->fsm), c->id);

            if (l && c->refused && c->pending)
                kinds |= l->shape.disks == DISK_ANY ? ~0U : 1U << l->shape.disks;
        }
    }
    return kinds;
}

bool migration_starves(const struct meta_store *h)
{
    bool any = false;

    for (const struct class_report *c = report_of(h)->classes; report_of(h)->starved && c->id; c++) {
        if (c->id != CLASS_DEFAULT && c->pending && !c->stalled)
            return false;
        any = any || (c->pending && c->stalled);
    }
    return any;
}

uint64_t migration_stalled_since(struct meta_server *s, uint64_t class_id)
{
    const struct layout *l = layout_of_class(fsm_classes(s->fsm), class_id);
    uint64_t grown_at = 0;
    bool starves = false, stores = false;

    for (const struct meta_store *h = s->stores; l && h; h = h->hh.next) {
        const struct layout_figures *figures = layout_in(report_of(h), l->id);

        starves = starves || (class_in(report_of(h), class_id)->stalled && migration_starves(h) && store_up(s, h->id));
        stores = stores || figures->report.logical;
        grown_at = MAX(grown_at, figures->grown_at);
    }
    if (!starves)
        return UINT64_MAX;
    return stores ? server_time(s) - (env_now(s->env) - grown_at) : 0;
}

bool migration_is_urgent(struct meta_server *s, uint64_t class_id)
{
    for (const struct meta_store *h = s->stores; h; h = h->hh.next) {
        if (report_of(h)->urgent && class_in(report_of(h), class_id)->pending && store_up(s, h->id))
            return true;
    }
    return false;
}

double migration_stub_limit(const struct meta_store *h)
{
    return h && h->migration ? (double)h->migration->index_free * DATA_PER_STUB_BYTE : INFINITY;
}

/* ---- Sums ---- */

/* A node that is down counts with its last report, until its fragments have been rebuilt elsewhere. */
struct layout_sum {
    double logical, stored, rate;
    bool growing;
};

static struct layout_sum sum_layout(struct meta_server *s, uint64_t id)
{
    struct layout_sum sum = {0};
    uint32_t n;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);

    work_count(WORK_ITEMS, n / SCANNED_PER_UNIT);
    for (uint32_t i = 0; i < n; i++) {
        const struct layout_figures *l = layout_in(report_of(store_find_health(s, st[i].store)), id);

        if (st[i].state == STORE_REPLACED || !l->report.id)
            continue;
        sum.logical += (double)l->report.logical;
        sum.stored += (double)l->report.stored;
        if (env_now(s->env) < l->grown_at + QUIET_NS) {
            sum.growing = true;
            sum.rate += l->rate;
        }
    }
    return sum;
}

uint64_t layout_stored(struct meta_server *s, uint64_t layout)
{
    return space_bytes(sum_layout(s, layout).stored);
}

double migration_striped(struct meta_server *s)
{
    const struct classes *c = fsm_classes(s->fsm);
    double bytes = 0;

    for (uint32_t i = 0; i < layout_count(c); i++)
        bytes += sum_layout(s, c->layouts[i].id).logical;
    return bytes;
}

/* The nodes that are up stand for all replicas, in proportion to their placement groups. */
static void add_backlog(struct meta_server *s, const struct space *space, struct status_class *c)
{
    double pending = 0, not_idle = 0, recoding = 0, held = 0;

    work_count(WORK_ITEMS, space->n_stores / SCANNED_PER_UNIT);
    for (uint32_t i = 0; i < space->n_stores; i++) {
        const uint64_t store = space->stores[i].store;
        const struct node_migration *m = report_of(store_find_health(s, store));
        const struct class_report *r = class_in(m, c->id);

        if (!store_up(s, store) || fsm_store(s->fsm, store)->state == STORE_REPLACED)
            continue;
        if (m->examined != fsm_classes(s->fsm)->last_command) {
            c->waits |= STATUS_BIT(CLASS_WAIT_SCANNING);
        } else if (space->nodes[i].held > 0) {
            held += space->nodes[i].held;
            pending += (double)r->pending;
            not_idle += (double)r->not_idle;
        }
        recoding += (double)r->recoding;
        c->lag_ms = MAX(c->lag_ms, m->lag_ms + (env_now(s->env) - m->at) / NS_PER_MS);
        c->waits |= (r->refused ? STATUS_BIT(CLASS_WAIT_HOLDERS_FULL) : 0) | (r->failing ? STATUS_BIT(CLASS_WAIT_ERRORS) : 0);
        c->settled = c->settled && !r->busy && !c->waits;
        c->stalled = c->stalled || r->stalled;
        c->urgent = c->urgent || (m->urgent && r->pending);
    }
    c->recoding = space_bytes(recoding);
    if (held > 0 && c->id != CLASS_DEFAULT) {
        STATUS_SET(c, pending, space_bytes(pending / held));
        STATUS_SET(c, not_idle, space_bytes(not_idle / held));
    }
}

/* Returns the figures of a class whose open layout is @open, without marking its sizes as known. */
static struct status_class class_figures(struct meta_server *s, const struct space *space, const struct layout *open)
{
    const struct classes *all = fsm_classes(s->fsm);
    const struct layout_space fits = capacity_of_layout(s, space, open);
    struct status_class c = {.id = open->class_id, .usable = fits.usable, .free = fits.free, .stranded = fits.stranded, .settled = true};
    struct layout_sum sum = sum_layout(s, open->id);
    double recoding = 0;

    add_backlog(s, space, &c);
    for (const struct layout *l = all->layouts; l < all->layouts + all->n_layouts; l++) {
        if (l->closed && l->class_id == c.id) {
            const struct layout_sum closed = sum_layout(s, l->id);

            recoding += closed.logical;
            sum.stored += closed.stored;
        }
    }
    c.logical = space_bytes(sum.logical + recoding);
    c.stored = space_bytes(sum.stored);
    c.recoding = space_bytes(recoding + (double)c.recoding);
    c.settled = c.settled && !c.recoding;
    c.rate = c.settled ? 0 : space_bytes(sum.rate);
    /* Stripes that are rewritten within their layout are neither pending nor recoding. */
    c.stalled = c.stalled || (!c.pending && !sum.growing && (c.waits & STATUS_BIT(CLASS_WAIT_HOLDERS_FULL)));
    c.stalled = c.stalled || (c.recoding && !sum.growing && !all->paused && (c.waits & ~STATUS_BIT(CLASS_WAIT_SCANNING)));
    return c;
}

/* The bytes of files that the class could store in the space which other data takes on its disks. */
static uint64_t displaced_by_others(struct meta_server *s, const struct space *space, const struct layout *l, const struct status_class *c)
{
    double taken = -(double)c->stored;

    for (uint32_t i = 0; i < space->n_stores; i++) {
        const struct meta_store *h = store_find_health(s, space->stores[i].store);
        const struct class_report *own = class_in(report_of(h), c->id);

        if (space->stores[i].role != PLACEMENT_OUT && disk_kind_fits(node_disk_kind(s, space->stores[i].store), l->shape.disks))
            taken += (double)space->nodes[i].used - (double)own->pending - (double)own->not_idle;
    }
    return space_bytes(taken * l->shape.k / shape_width(l->shape));
}

/* The data of other classes counts as used wherever it takes the same disks, or monitoring would see them fill up too late. */
void migration_statfs(struct meta_server *s, uint64_t ino, struct statfs_res *res, uint64_t *redundant)
{
    const struct layout *l;
    struct space space;

    if (!layout_count(fsm_classes(s->fsm)))
        return;
    l = layout_of_class(fsm_classes(s->fsm), fsm_class_of(s->fsm, ino ? ino : INO_ROOT));
    space = capacity_space(s);
    if (l) {
        const struct status_class c = class_figures(s, &space, l);
        const uint64_t coming = c.pending + c.not_idle;

        res->bytes_used = c.logical + coming + displaced_by_others(s, &space, l, &c);
        if (!c.stalled && c.usable) /* On shared disks, the replicas make way for their own stripes. */
            res->bytes_free = *redundant = c.free - (disk_kind_fits(default_disks(s), l->shape.disks) ? 0 : MIN(c.free, coming));
    } else {
        const struct space_outlook o = capacity_of_default(s, &space);

        res->bytes_used = MIN(res->bytes_used, o.stored) + o.striped;
    }
    space_fini(&space);
}

/* ---- Status ---- */

/* A node knows only that its rounds fail. The leader names the likely causes, if it sees any. */
static void explain_waits(const struct meta_status *d, uint32_t disks, struct status_class *c)
{
    const bool separate = disks != DISK_ANY && c->disks && d->default_disks && strcmp(d->default_disks, c->disks) != 0;
    unsigned causes = 0;

    STATUS_FOREACH(n, d->stores) {
        const bool holder = n->holder_groups && (disks == DISK_ANY || c->recoding || !n->kind || !strcmp(n->kind, c->disks));

        if (n->state != NODE_UP && n->state != NODE_REPLACED && (holder || n->pgs > n->holder_groups))
            causes |= STATUS_BIT(holder && c->id != CLASS_DEFAULT ? CLASS_WAIT_HOLDER_DOWN : CLASS_WAIT_NODE_DOWN);
    }
    c->settled = c->settled && !causes && !d->stores_unheard;
    if (c->waits & STATUS_BIT(CLASS_WAIT_ERRORS)) {
        causes |= d->pgs.moving || d->holder_groups.moving ? STATUS_BIT(CLASS_WAIT_TRANSITION) : 0;
        /* `free` is also 0 if the replicas have no room for stubs, which says nothing about holders on separate disks. */
        causes |= c->usable && c->free < (uint64_t)c->k * CHUNK_SIZE && !separate ? STATUS_BIT(CLASS_WAIT_HOLDERS_FULL) : 0;
        causes |= d->deletions_paused ? STATUS_BIT(CLASS_WAIT_PAUSED) : 0;
    }
    if (causes)
        c->waits = (c->waits & ~STATUS_BIT(CLASS_WAIT_ERRORS)) | causes;
    if (c->not_idle)
        c->waits |= STATUS_BIT(CLASS_WAIT_NOT_IDLE);
}

static void add_default(struct meta_server *s, const struct space *space, bool complete, struct meta_status *d)
{
    struct status_class c = {.id = CLASS_DEFAULT, .name = CLASS_DEFAULT_NAME, .k = 1, .m = d->n - 1, .disks = d->default_disks,
                             .usable = d->capacity.usable, .free = d->capacity.available, .stranded = d->capacity.stranded,
                             .settled = true};
    double stored = 0, held = 0;

    c.has.usable = c.has.free = c.has.stranded = d->capacity.has.usable;
    for (uint32_t i = 0; i < space->n_stores; i++) {
        if (space->nodes[i].total && d->stores.items[i].state != NODE_REPLACED) {
            stored += (double)(space->nodes[i].used - space->nodes[i].fragment_bytes);
            held += space->nodes[i].held;
        }
    }
    if (complete && held > 0) {
        STATUS_SET(&c, stored, space_bytes(stored));
        STATUS_SET(&c, logical, space_bytes(stored / held));
    }
    add_backlog(s, space, &c);
    explain_waits(d, DISK_ANY, &c);
    *STATUS_APPEND(&d->pool, d->classes) = c;
}

static void add_class(struct meta_server *s, const struct space *space, const struct storage_class *of, bool complete,
                      struct meta_status *d)
{
    const struct layout *l = layout_of_class(fsm_classes(s->fsm), of->id);
    struct status_class c = class_figures(s, space, l);

    c.name = of->name;
    c.k = l->shape.k;
    c.m = l->shape.m;
    c.disks = l->shape.disks == DISK_ANY ? NULL : disk_kind_name(l->shape.disks);
    c.compress = !of->uncompressed;
    STATUS_SET(&c, after_s, of->after_s);
    if (layout_is_crowded(s, l) && (c.waits & STATUS_BIT(CLASS_WAIT_ERRORS)))
        c.waits = (c.waits & ~STATUS_BIT(CLASS_WAIT_ERRORS)) | STATUS_BIT(CLASS_WAIT_CROWDED);
    explain_waits(d, l->shape.disks, &c);
    c.has.logical = c.has.stored = c.has.recoding = complete;
    if (!complete)
        c.logical = c.stored = c.recoding = 0;
    c.has.rate = c.has.pending;
    c.has.usable = c.has.free = c.has.stranded = c.usable > 0;
    *STATUS_APPEND(&d->pool, d->classes) = c;
}

void migration_status(struct meta_server *s, struct meta_status *d)
{
    const struct classes *c = fsm_classes(s->fsm);
    bool complete = true;
    struct space space;

    if (!layout_count(c))
        return;
    STATUS_FOREACH(n, d->stores) {
        const struct node_migration *m = report_of(store_find_health(s, n->store));

        complete = complete && (m->at >= s->lead->began || n->state == NODE_REPLACED || !n->pgs);
        if (n->state == NODE_UP) /* Several nodes list the same span. */
            d->unreadable_spans = MAX(d->unreadable_spans, m->unreadable_spans);
    }
    for (size_t i = 0; i < d->layouts.n && complete; i++) {
        const struct layout_sum sum = sum_layout(s, d->layouts.items[i].id);

        STATUS_SET(&d->layouts.items[i], logical, space_bytes(sum.logical));
        STATUS_SET(&d->layouts.items[i], stored, space_bytes(sum.stored));
    }
    space = capacity_space(s);
    add_default(s, &space, complete, d);
    for (uint32_t i = 0; i < c->n; i++)
        add_class(s, &space, &c->items[i], complete, d);
    space_fini(&space);
}
