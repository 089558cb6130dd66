/* SPDX-License-Identifier: Apache-2.0 */
/*
 * FAULT_CLASSES: an operator adds, recodes and removes storage classes, whatever else is going on. The final checks expect every holder
 * group to be complete, and every closed layout to have been removed (cluster_placed()).
 */
#include "sim/classes.h"
#include "sim/nemesis_int.h"

#define TICKS_PER_COMMAND 6

void classes_tick(struct nemesis *n)
{
    static const enum class_op ops[] = {CLASS_ADD, CLASS_ADD, CLASS_ADD, CLASS_EDIT, CLASS_EDIT, CLASS_SET, CLASS_REMOVE};
    static const char *const names[] = {"archive", "bulk"};
    struct sim_rng *rng = &n->classes_rng;
    struct cluster *c = n->c;
    struct class_req req = {.has_shape = true, .into = wire_str_of(CLASS_DEFAULT_NAME), .ino = INO_ROOT};

    if (!(c->opt.faults & FAULT_CLASSES) || !n->until || c->opt.n < 2 || c->opt.n_store < c->opt.n || sim_below(rng, TICKS_PER_COMMAND))
        return;
    req.op = ops[sim_below(rng, ARRAY_SIZE(ops))];
    req.name = wire_str_of(names[sim_below(rng, ARRAY_SIZE(names))]);
    req.shape.m = 1 + (uint32_t)sim_below(rng, c->opt.n - 1);
    req.shape.k = 1 + (uint32_t)sim_below(rng, MIN(c->opt.n_store, (unsigned)PG_VOTERS_MAX) - req.shape.m);
    cluster_log(c, "operator: class %s op=%u code=%u+%u", req.name.p, req.op, req.shape.k, req.shape.m);
    cluster_say_class(c, &req);
}
