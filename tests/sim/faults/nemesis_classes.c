/* SPDX-License-Identifier: Apache-2.0 */
/*
 * FAULT_CLASSES: an operator adds, recodes, assigns and removes storage classes, whatever else is going on. stripe_work.c has the files,
 * the faults in fragments and the final check. FAULT_KINDS: the operator also changes the kinds of the disks.
 */
#include "meta/fsm/fsm.h"
#include "sim/classes.h"
#include "sim/faults/hardware.h"
#include "sim/nemesis_int.h"

enum { TICKS_PER_KIND = 20 };

static const char *const names[] = {"archive", "bulk", CLASS_DEFAULT_NAME};

static bool can_have_classes(const struct cluster *c)
{
    return (c->opt.faults & FAULT_CLASSES) && c->opt.n >= 2 && c->opt.n_store >= c->opt.n;
}

/* The operator confirms no loss of protection, and so asks only for codes that the hardware can spread, but often for the widest. */
static struct class_req draw_command(struct nemesis *n, enum class_op op, const char *name)
{
    struct class_req req = class_command(op, name, (struct layout_shape){0});
    struct sim_rng *rng = &n->classes_rng;
    struct cluster *c = n->c;
    uint32_t widest;

    req.shape.m = 1 + (uint32_t)sim_below(rng, c->opt.n - 1);
    while (req.shape.m > 1 && hardware_widest_code(c, req.shape.m) <= req.shape.m)
        req.shape.m--;
    widest = MIN(hardware_widest_code(c, req.shape.m), (unsigned)PG_VOTERS_MAX) - req.shape.m;
    req.shape.k = 1 + (uint32_t)sim_below(rng, widest);
    if (c->opt.hardware[0].machine && sim_below(rng, 2))
        req.shape.k = widest;
    if ((c->opt.faults & FAULT_KINDS) && sim_below(rng, 4))
        req.shape.disks = DISK_HDD;
    req.after_s = sim_below(rng, 4) == 0;
    req.uncompressed = sim_below(rng, 3) == 0;
    req.into = wire_str_of(names[sim_below(rng, ARRAY_SIZE(names))]);
    req.ino = n->archive && sim_below(rng, 2) ? n->archive : INO_ROOT;
    cluster_log(c, "operator: class %s op=%u code=%u+%u into=%s dir=%llu", name, op, req.shape.k, req.shape.m, req.into.p,
                (unsigned long long)req.ino);
    return req;
}

void classes_prepare(struct nemesis *n)
{
    static const enum class_op ops[] = {CLASS_ADD, CLASS_SET};

    (void)cluster_run(n->c, sim_now(n->c->s) + 10 * NS_PER_S, cluster_placed);
    for (size_t i = 0; i < ARRAY_SIZE(ops) && can_have_classes(n->c); i++) {
        const struct class_req req = draw_command(n, ops[i], names[0]);
        const int r = cluster_class(n->c, &req);

        if (r < 0 && !n->c->opt.zones)
            cluster_fail(n->c, "the first class is refused: %s", tc_error_name(r));
    }
}

void classes_tick(struct nemesis *n)
{
    static const enum class_op ops[] = {CLASS_ADD, CLASS_ADD, CLASS_ADD, CLASS_EDIT, CLASS_EDIT,   CLASS_EDIT,
                                        CLASS_EDIT, CLASS_SET, CLASS_SET, CLASS_SET,  CLASS_REMOVE, CLASS_RESUME};
    static const unsigned ticks_per_command[] = {6, 12, 30};
    struct sim_rng *rng = &n->classes_rng;
    struct class_req req;
    enum class_op op;

    if (!can_have_classes(n->c) || !n->until || sim_below(rng, ticks_per_command[n->c->opt.seed % ARRAY_SIZE(ticks_per_command)]))
        return;
    op = ops[sim_below(rng, ARRAY_SIZE(ops))];
    req = draw_command(n, op, names[op == CLASS_SET && sim_below(rng, 6) == 0 ? 2 : sim_below(rng, 2)]);
    cluster_say_class(n->c, &req);
}

/* After the faults, the operator corrects every node that is not a hard disk again. */
void kinds_tick(struct nemesis *n)
{
    struct cluster *c = n->c;
    const struct member *leader = c->opt.faults & FAULT_KINDS ? cluster_leader(c) : NULL;
    const struct classes *classes = leader ? fsm_groups(meta_server_fsm(leader->server)).classes : NULL;
    struct store *s;
    enum disk_kind kind;

    if (!classes || sim_below(&n->classes_rng, n->until ? TICKS_PER_KIND : 2))
        return;
    s = &c->stores[sim_below(&n->classes_rng, c->opt.n_store)];
    kind = classes_kind_of(classes, cluster_store_of(c, s->id)) == DISK_HDD ? DISK_SSD : DISK_HDD;
    if (!cluster_store_of(c, s->id) || (!n->until && kind == DISK_SSD))
        return;
    cluster_log(c, "operator: store %u is of kind %s", s->id, disk_kind_name(kind));
    cluster_say_kind(s, kind);
}

bool classes_can_lose(const struct nemesis *n, struct store *s, const char *path)
{
    return !n->can_lose || n->can_lose(s, path, n->hurt.store);
}
