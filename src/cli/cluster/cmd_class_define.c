/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet class add and edit, which first preview the class (PROTOCOL 23.4). The leader judges each code as it would judge the real command,
 * and admin/class_outlook.h derives the fault tolerance and the suggestion from its replies.
 */
#include <stdio.h>

#include "admin/class_outlook.h"
#include "cli/cluster/cmd_class.h"

static struct {
    struct class_req req;
    bool dry_run, suggested;
} state;

/* ---- Output ---- */

static void print_domains(const char *kind, struct failure_domains d)
{
    printf("  %-20s %u of %u\n", kind, d.survived, d.count);
}

static void print_unequal(const char *kind, struct failure_domains d)
{
    if (d.survived < d.survived_if_equal)
        printf("The %s are unequal in size, so some hold several fragments of the same data to use their space.\n"
               "With %s of equal size, the data would survive the loss of %u.\n", kind, kind, d.survived_if_equal);
}

static void print_warnings(const struct class_outlook *o)
{
    if (o->zones.count < o->machines.count)
        print_unequal("zones", o->zones);
    print_unequal("machines", o->machines);
    if (o->disks.count < o->nodes)
        printf("Storage nodes that share a disk or a fast device fail together, so they count as one disk.\n");
    if (!o->machines.survived)
        printf("Warning: the loss of one machine can lose the data of this class.\n");
    else if (o->weaker_than_replicas && o->machines.count == 3)
        printf("Warning: one surviving machine of three can restore replicated data, but not the data of this class.\n");
    else if (o->weaker_than_replicas)
        printf("Warning: replicated data survives the loss of %u machines, but the data of this class may not.\n",
               o->machines.survived + 1);
    if (o->needs_confirmation)
        printf("Warning: %s can lose data, so this class requires --yes.\n",
               o->disks.survived ? "a second disk failure during a rebuild" : "a single disk failure");
}

static void print_outlook(const struct class_outlook *o, const struct meta_status *leader)
{
    const uint32_t width = shape_width(o->shape);
    char bytes[16], after[DURATION_TEXT];

    if (o->shape.k == 1)
        printf("%-22s %u\n", "Replicas:", width);
    else
        printf("%-22s %u+%u%s\n", "Code:", o->shape.k, o->shape.m, state.suggested ? " (suggested)" : "");
    printf("%-22s %s, on %u storage nodes\n", "Disks:", disk_kind_name(o->shape.disks), o->nodes);
    printf("%-22s %s\n", "Data moves when idle:", format_duration(state.req.after_s, NS_PER_S, after));
    printf("%-22s %s\n", "Compression:", state.req.uncompressed ? "off" : "on");
    printf("%-22s %s if the class has these nodes to itself (%.0f%% efficiency)\n", "Usable capacity:",
           o->usable ? format_bytes(o->usable, bytes) : "-", 100.0 * o->shape.k / width);
    printf("%-22s %s in the whole cluster, with %u replicas\n", "Usable today:",
           leader->capacity.has.usable ? format_bytes(leader->capacity.usable, bytes) : "-", leader->n);
    printf("Data survives the loss of either:\n");
    if (o->zones.count < o->machines.count)
        print_domains("Zones:", o->zones);
    print_domains("Machines:", o->machines);
    print_domains("Disks:", o->disks);
    if (o->machines_down)
        printf("Files stay available with at most %u machine%s down", o->machines_down, plural(o->machines_down));
    else
        printf("Files can become unavailable when one machine is down");
    printf("%s.\n", o->machines_down < o->machines.survived ? ", because they also need a quorum of replicas and of metadata servers" : "");
    print_warnings(o);
    if (class_zones_hide_a_machine(leader))
        printf("Warning: these figures can fall unless you give the storage nodes of each machine the same zone.\n");
    if (o->shape.k == 1 && !class_copies_help(leader, o->shape.m, o->shape.disks == DISK_ANY ? "" : disk_kind_name(o->shape.disks)))
        printf("Note: " CLASS_MOVES_NO_REPLICAS ".\n");
    STATUS_FOREACH(n, leader->nodes) {
        if (n->state == NODE_DOWN)
            printf("Warning: storage node %u does not respond, so these figures%s leave it out.\n", n->node,
                   state.suggested ? " and the suggestion" : "");
    }
    (void)fflush(stdout);
}

static json_t *bytes_json(uint64_t bytes)
{
    return bytes ? json_integer((json_int_t)bytes) : json_null();
}

static json_t *domains_json(struct failure_domains d)
{
    return json_pack("{s:i,s:i,s:i}", "count", (int)d.count, "losses_survived", (int)d.survived,
                     "losses_survived_if_equal", (int)d.survived_if_equal);
}

static json_t *outlook_json(const char *name, const struct class_outlook *o, const struct meta_status *leader)
{
    return json_pack("{s:b,s:s,s:i,s:i,s:b,s:b,s:s,s:I,s:i,s:o,s:o,s:o,s:o,s:o,s:i,s:b,s:b,s:b}", "ok", true, "name", name,
                     "k", (int)o->shape.k, "m", (int)o->shape.m, "suggested", state.suggested, "compress", !state.req.uncompressed,
                     "disk_kind", disk_kind_name(o->shape.disks), "after_s", (json_int_t)state.req.after_s, "nodes", (int)o->nodes,
                     "usable", bytes_json(o->usable), "usable_today", bytes_json(leader->capacity.usable),
                     "zones", domains_json(o->zones), "machines", domains_json(o->machines), "disks", domains_json(o->disks),
                     "machines_down_tolerated", (int)o->machines_down, "weaker_than_replicas", o->weaker_than_replicas,
                     "needs_confirmation", o->needs_confirmation, "dry_run", state.dry_run);
}

static int refused(const struct context *c, const struct class_outlook *o, int err)
{
    const uint32_t k = o->shape.k, m = o->shape.m;
    char what[48];

    if (k == 1)
        (void)snprintf(what, sizeof(what), "a class with %u replicas", k + m);
    else
        (void)snprintf(what, sizeof(what), "%sthe code %u+%u", state.suggested && o->refusal ? "even " : "", k, m);
    switch (-err) {
    case TC_E_INVAL:
        return cli_fail(c->cli, FAIL_REFUSED, "%s needs a replication factor of at least %u, but the cluster has %u; see `tercet replicas`",
                        what, m + 1, o->replicas);
    case TC_E_QUORUM_LOST:
        return cli_fail(c->cli, FAIL_REFUSED, "%s needs %u storage nodes, counting at most %u in each zone, but found %u in %u zone%s "
                        "(--disks=%s); see `tercet node list`", what, k + m, m, o->nodes, o->zones.count, plural(o->zones.count),
                        disk_kind_name(o->shape.disks));
    case TC_E_EXIST:
        return cli_fail(c->cli, FAIL_EXISTS, "the class %s already exists with other settings; use `tercet class edit`, or another name",
                        c->cli->args[0]);
    case TC_E_LIMIT:
        return cli_fail(c->cli, FAIL_LIMIT, "a cluster can have at most %d classes and %d codes in use, including those that data "
                        "is still leaving. An old code also stays in use while a storage node is down; see `tercet class list` and "
                        "`tercet node list`", CLASSES_MAX, LAYOUTS_MAX);
    default:
        return class_failed(c, state.req.op == CLASS_ADD ? "cannot add the class" : "cannot change the class", err);
    }
}

/* ---- Requests ---- */

static int preview(struct context *c, struct layout_shape code, struct class_outlook *out)
{
    const struct leader_request ask = {.type = MSG_CLASS_PREVIEW, .body = &state.req, .search.accept = leader_knows_stores};
    struct class_preview_res res;
    int r;

    state.req.shape.k = code.k;
    state.req.shape.m = code.m;
    r = context_ask(c, &ask, &res);
    if (r < 0)
        return class_failed(c, "cannot preview the class", r);
    *out = class_outlook_of(state.req.shape, &res, tool_leader(&c->reply.found));
    return 0;
}

static int submit(struct context *c)
{
    return state.dry_run ? 0 : context_ask(c, &(struct leader_request){.type = MSG_CLASS, .body = &state.req}, NULL);
}

static int finish(struct context *c, const struct class_arguments *args)
{
    const char *name = c->cli->args[0];

    if (!c->json && state.dry_run)
        printf("Nothing was changed.\n");
    else if (!c->json && state.req.op == CLASS_ADD)
        printf("Added the class %s. To use it, run `tercet class set %s DIR`.\n", name, name);
    else if (!c->json)
        printf("Changed the class %s. Data moves in the background; see `tercet class list`.\n", name);
    return args->wait ? class_await(c, name) : 0;
}

/* A class that keeps its layout needs no confirmation, and its outlook would count only the nodes that are up. */
static int define(struct context *c, const struct class_arguments *args, const struct class_outlook *o, bool new_layout)
{
    int r;

    if (o->refusal)
        return refused(c, o, o->refusal);
    if (!c->json && new_layout)
        print_outlook(o, context_leader(c));
    if (new_layout && o->needs_confirmation && !args->yes && !state.dry_run)
        return cli_fail(c->cli, FAIL_UNCONFIRMED, "this class may not survive the loss of two disks; add --yes to accept that");
    state.req.shape = o->shape;
    r = submit(c);
    r = r < 0 ? refused(c, o, r) : finish(c, args);
    if (r == 0 && c->json && new_layout)
        json_print(outlook_json(c->cli->args[0], o, context_leader(c)));
    return r;
}

/* A new cluster has no placement table until enough nodes have joined, and its leader would only answer AGAIN. */
static int begin(struct context *c, const struct class_arguments *args)
{
    const int status = args->dry_run ? context_find_leader(c) : class_find_leader(c);
    const struct meta_status *leader = status ? NULL : context_leader(c);

    state.req = args->req;
    state.dry_run = args->dry_run;
    if (leader && leader->stores.n < leader->n)
        return cli_fail(c->cli, FAIL_REFUSED, "the cluster has only %u of the %u storage nodes that its replicas need; add servers with "
                        "`tercet join` first", (unsigned)leader->stores.n, leader->n);
    return status;
}

int class_run_add(struct context *c, const struct class_arguments *args)
{
    struct class_outlook outlooks[CLASS_CODES] = {0};
    int status = begin(c, args);

    state.suggested = !state.req.shape.k;
    for (int i = 0; i < (state.suggested ? CLASS_CODES : 1) && !status; i++)
        status = preview(c, state.suggested ? class_codes[i] : state.req.shape, &outlooks[i]);
    return status ? status : define(c, args, state.suggested ? class_suggest(outlooks) : outlooks, true);
}

/* Whether the replicas on other disks fit into the free space of the nodes of that @kind. */
static bool replicas_fit(const struct meta_status *leader, const char *kind)
{
    uint64_t needed = 0, available = 0;

    STATUS_FOREACH(n, leader->nodes) {
        if (strcmp(n->kind, kind) == 0 && n->admin != ADMIN_DRAIN)
            available += n->free;
        else
            needed += n->used - MIN(n->used, n->fragment_bytes);
    }
    return needed <= available;
}

static int edit_default(struct context *c, const struct class_arguments *args)
{
    const char *kind = disk_kind_name(state.req.shape.disks);
    struct class_outlook o = {0};
    int r;

    state.req.after_s = 0;
    r = preview(c, state.req.shape, &o);
    if (r)
        return r;
    if (!o.refusal && state.req.shape.disks != DISK_ANY && !args->yes && !replicas_fit(context_leader(c), kind))
        return cli_fail(c->cli, FAIL_UNCONFIRMED, "the replicated data does not fit on the %s nodes; move it to another class first, or "
                        "add --yes to fill them anyway", kind);
    r = o.refusal ? o.refusal : submit(c);
    if (r == -TC_E_QUORUM_LOST)
        return cli_fail(c->cli, FAIL_REFUSED, "the class default needs %s nodes that are up in %u zones; see `tercet node list`", kind,
                        context_leader(c)->n);
    return r < 0 ? class_failed(c, "cannot change the class", r) : finish(c, args);
}

/* The request replaces all settings, so those that were not given are taken from @now. Returns whether the layout changes. */
static bool keep_settings(const struct cli *cli, const struct status_class *now)
{
    struct layout_shape *shape = &state.req.shape;
    uint32_t disks = DISK_KINDS - 1;

    while (disks != DISK_ANY && strcmp(disk_kind_name(disks), now->disks) != 0)
        disks--;
    if (!shape->k)
        *shape = (struct layout_shape){.k = now->k, .m = now->m, .disks = shape->disks};
    if (!cli_given(cli, "disks"))
        shape->disks = disks;
    if (!cli_given(cli, "after"))
        state.req.after_s = now->after_s;
    if (!cli_given(cli, "compress"))
        state.req.uncompressed = !now->compress;
    return shape->k != now->k || shape->m != now->m || shape->disks != disks;
}

/* A new layout makes a promise of its own, which may be lower because of its code, its disks or a node that is down. */
static int check_promise(const struct context *c, const struct class_arguments *args, const struct class_outlook *o)
{
    STATUS_FOREACH(l, context_leader(c)->layouts) {
        const struct survival owed = survival_min(survival_from_status(&l->promised), survival_uniform(state.req.accepts - 1));
        const enum domain_level level = survival_shortfall(o->promised, owed);
        const uint32_t survived = survival_level(o->promised, level);

        if (level != DOMAIN_LEVELS && !l->closed && strcmp(l->name, c->cli->args[0]) == 0 && !args->yes && !state.dry_run)
            return cli_fail(c->cli, FAIL_UNCONFIRMED, "the class would survive the loss of %u %s%s instead of %u; add --yes to accept that",
                            survived, domain_level_name(level), plural(survived), survival_level(owed, level));
    }
    return 0;
}

int class_run_edit(struct context *c, const struct class_arguments *args)
{
    const char *name = c->cli->args[0];
    const struct status_class *now;
    struct class_outlook o = {0};
    uint64_t compressed;
    char bytes[2][16];
    bool new_layout;
    int status = begin(c, args);

    if (status)
        return status;
    if (strcmp(name, CLASS_DEFAULT_NAME) == 0)
        return edit_default(c, args);
    now = class_in_status(context_leader(c), name);
    if (!now)
        return class_not_found(c, name);
    if (state.req.accepts && context_leader(c)->layouts.n && !context_leader(c)->layouts.items[0].promised.present)
        return cli_fail(c->cli, FAIL_TOO_OLD, "the metadata leader runs an older version, which has no --survive; upgrade it first");
    new_layout = keep_settings(c->cli, now);
    compressed = MIN(now->logical, now->stored / MAX(now->k + now->m, 1U) * now->k);
    status = preview(c, state.req.shape, &o);
    if (!status && new_layout && !o.refusal && o.usable && compressed > o.usable && !args->yes)
        return cli_fail(c->cli, FAIL_UNCONFIRMED, "the class has %s of data after compression, but would hold only %s; add disks first, or "
                        "add --yes to rewrite as much as fits", format_bytes(compressed, bytes[0]), format_bytes(o.usable, bytes[1]));
    if (!status && new_layout && !o.refusal && !o.needs_confirmation)
        status = check_promise(c, args, &o);
    return status ? status : define(c, args, &o, new_layout);
}
