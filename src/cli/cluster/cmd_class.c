/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet class: previews a storage class (PROTOCOL 23.4). The leader judges each code as it would judge the real command, and
 * admin/class_outlook.h derives the fault tolerance and the suggestion from its replies.
 */
#include <stdio.h>

#include "admin/class_outlook.h"
#include "cli/tercet.h"

#define AFTER_DEFAULT_S 86400U
#define AFTER_MAX_S (UINT64_C(36500) * 86400)

static struct {
    const char *disks, *code;
    uint64_t replicas;
    bool yes, dry_run;
    struct class_req req; /* Its code is 0+0 until one is given or suggested. */
    bool suggested, preview_only;
} state = {.req = {.op = CLASS_ADD, .has_shape = true, .after_s = AFTER_DEFAULT_S}};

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
    return json_pack("{s:b,s:s,s:i,s:i,s:b,s:s,s:I,s:i,s:o,s:o,s:o,s:o,s:o,s:i,s:b,s:b,s:b,s:b}", "ok", true, "name", name,
                     "k", (int)o->shape.k, "m", (int)o->shape.m, "suggested", state.suggested,
                     "disk_kind", disk_kind_name(o->shape.disks), "after_s", (json_int_t)state.req.after_s, "nodes", (int)o->nodes,
                     "usable", bytes_json(o->usable), "usable_today", bytes_json(leader->capacity.usable),
                     "zones", domains_json(o->zones), "machines", domains_json(o->machines), "disks", domains_json(o->disks),
                     "machines_down_tolerated", (int)o->machines_down, "weaker_than_replicas", o->weaker_than_replicas,
                     "needs_confirmation", o->needs_confirmation, "dry_run", state.dry_run, "preview_only", state.preview_only);
}

/* The leader cannot tell the version of a node that is down, and so gives the same error for both. */
static int not_all_ready(const struct context *c)
{
    const char *rule = "the first class needs every storage node and metadata server to be up and upgraded; see `tercet status`";

    STATUS_FOREACH(n, context_leader(c)->stores) {
        if (n->state == NODE_DOWN || n->state == NODE_SUSPECT)
            return cli_fail(c->cli, FAIL_UNREACHABLE, "storage node %u does not respond, and %s", n->node, rule);
    }
    return cli_fail(c->cli, FAIL_TOO_OLD, "%s", rule);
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
    case TC_E_OPNOTSUPP:
        return cli_fail(c->cli, FAIL_REFUSED, "this release can only preview storage classes; add --dry-run");
    case TC_E_INVAL:
        return cli_fail(c->cli, FAIL_REFUSED, "%s needs a replication factor of at least %u, but the cluster has %u; see `tercet replicas`",
                        what, m + 1, o->replicas);
    case TC_E_QUORUM_LOST:
        return cli_fail(c->cli, FAIL_REFUSED, "%s needs %u storage nodes, counting at most %u in each zone, but found %u in %u zone%s "
                        "(--disks=%s); see `tercet node list`", what, k + m, m, o->nodes, o->zones.count, plural(o->zones.count),
                        disk_kind_name(o->shape.disks));
    case TC_E_VERSION:
        return not_all_ready(c);
    case TC_E_EXIST:
        return cli_fail(c->cli, FAIL_EXISTS, "the class %s already exists with other settings; choose another name", c->cli->args[0]);
    case TC_E_LIMIT:
        return cli_fail(c->cli, FAIL_LIMIT, "a cluster can have at most %d classes and %d layouts", CLASSES_MAX, LAYOUTS_MAX);
    default:
        return context_failed(c, "cannot add the class", err);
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
    if (r == -TC_E_BAD_MESSAGE)
        return cli_fail(c->cli, FAIL_TOO_OLD, "the metadata leader runs a version without storage classes; upgrade the servers first");
    if (r < 0)
        return context_failed(c, "cannot preview the class", r);
    state.preview_only = res.preview_only;
    *out = class_outlook_of(state.req.shape, &res, tool_leader(&c->reply.found));
    return 0;
}

static int create(struct context *c, const struct class_outlook *o)
{
    int r;

    if (o->needs_confirmation && !state.yes && !state.preview_only)
        return cli_fail(c->cli, FAIL_UNCONFIRMED, "this class may not survive the loss of two disks; add --yes to create it anyway");
    state.req.shape = o->shape;
    r = context_ask(c, &(struct leader_request){.type = MSG_CLASS, .body = &state.req}, NULL);
    return r < 0 ? refused(c, o, r) : 0;
}

/* A new cluster has no placement table until enough nodes have joined, and its leader would only answer AGAIN. */
static int check_cluster(struct context *c)
{
    const int status = context_find_leader(c);
    const struct meta_status *leader = status ? NULL : context_leader(c);

    if (leader && leader->stores.n < leader->n)
        return cli_fail(c->cli, FAIL_REFUSED, "the cluster has only %u of the %u storage nodes that its replicas need; add servers with "
                        "`tercet join` first", (unsigned)leader->stores.n, leader->n);
    return status;
}

static int add(struct context *c)
{
    struct class_outlook outlooks[CLASS_CODES] = {0};
    const struct class_outlook *o;
    int status = check_cluster(c);

    state.suggested = !state.req.shape.k;
    for (int i = 0; i < (state.suggested ? CLASS_CODES : 1) && !status; i++)
        status = preview(c, state.suggested ? class_codes[i] : state.req.shape, &outlooks[i]);
    if (status)
        return status;
    o = state.suggested ? class_suggest(outlooks) : outlooks;
    if (state.preview_only && !state.dry_run) /* The leader's refusal makes any other advice pointless. */
        return create(c, o);
    if (o->refusal)
        return refused(c, o, o->refusal);
    if (!c->json)
        print_outlook(o, tool_leader(&c->reply.found));
    status = state.dry_run ? 0 : create(c, o);
    if (status)
        return status;
    if (c->json)
        json_print(outlook_json(c->cli->args[0], o, tool_leader(&c->reply.found)));
    else if (state.dry_run)
        printf("Nothing was changed.%s\n", state.preview_only ? " This release can only preview storage classes." : "");
    else
        printf("Added the class %s.\n", c->cli->args[0]);
    return 0;
}

/* ---- The command line ---- */

static int parse(struct context *c)
{
    struct layout_shape *shape = &state.req.shape;
    const char *code = state.code;

    state.req.name = wire_str_of(c->cli->args[0]);
    if (!class_name_valid(state.req.name))
        return cli_usage_error(c->cli, "invalid class name %s: use up to %d lowercase letters, digits, hyphens and underscores, starting "
                               "with a letter", cli_quote(c->cli->args[0]), CLASS_NAME_MAX);
    if (state.replicas)
        *shape = (struct layout_shape){.k = 1, .m = (uint32_t)state.replicas - 1};
    if (code && strlen(code) == 3 && code[1] == '+')
        *shape = (struct layout_shape){.k = (uint32_t)(code[0] - '0'), .m = (uint32_t)(code[2] - '0')};
    if (code && !shape_valid(*shape))
        return cli_usage_error(c->cli, "invalid code %s: expected data and parity fragments such as 4+2, at least one of each and at "
                               "most %d in all", cli_quote(code), PG_VOTERS_MAX);
    while (state.disks && strcmp(state.disks, disk_kind_name(shape->disks)) != 0) {
        if (++shape->disks == DISK_KINDS)
            return cli_usage_error(c->cli, "invalid kind of disk %s: expected ssd, hdd or any", cli_quote(state.disks));
    }
    return 0;
}

static const struct cli_option options[] = {
    {.name = "disks", .value = "KIND", .text = "use only disks of this kind: ssd or hdd", .by_default = "any", .string = &state.disks},
    {.name = "code", .value = "K+M", .text = "K data and M parity fragments", .by_default = "a suggestion", .string = &state.code,
     .excludes = "replicas"},
    {.name = "replicas", .value = "N", .text = "keep N replicas instead of an erasure code", .number = &state.replicas, .min = 2,
     .max = PG_VOTERS_MAX},
    {.name = "after", .value = "DURATION", .text = "move data that has been idle for this long", .by_default = "1d",
     .number = &state.req.after_s, .unit_ns = NS_PER_S, .max = AFTER_MAX_S},
    {.name = "yes", .text = "confirm a class that may not survive the loss of two disks", .flag = &state.yes},
    OPTION_DRY_RUN(&state.dry_run),
    {0},
};

static const struct subcommand commands[] = {
    {.words = "add", .args = "NAME", .brief = "with --dry-run, show a class's capacity and fault tolerance", .options = "*",
     .needs = NEEDS_CLUSTER, .changes = true, .check = parse, .run = add},
    {0},
};

const struct family class_command = {
    .name = "class",
    .brief = "preview an erasure-coded storage class",
    .summary = "A storage class selects an erasure code and a kind of disk for idle data.\n"
               "This release can only preview classes, and keeps all data replicated.",
    .examples = "tercet class add archive --dry-run      # suggest a code for this cluster\n"
                "tercet class add archive --dry-run --disks=hdd --code=4+2",
    .options = options,
    .commands = commands,
};
