/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet class: the command line, and the subcommands that assign and remove storage classes (PROTOCOL 23). Every change is one request to
 * the leader, after which the storage nodes move the data by themselves.
 */
#include "cli/cluster/cmd_class.h"

#include <stdio.h>

#include "cli/cluster/data.h"
#include "cli/tercet.h"
#include "control/mount_request.h"

#define AFTER_DEFAULT_S 86400U
#define AFTER_MAX_S (UINT64_C(36500) * 86400)

static struct class_arguments args = {.req = {.has_shape = true, .after_s = AFTER_DEFAULT_S}};
static struct {
    const char *disks, *code, *compress, *into;
    uint64_t replicas;
} given = {.compress = "on", .into = CLASS_DEFAULT_NAME};

/* ---- Errors ---- */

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

int class_failed(const struct context *c, const char *what, int err)
{
    if (err == -TC_E_BAD_MESSAGE)
        return cli_fail(c->cli, FAIL_TOO_OLD, "the metadata leader runs a version without storage classes; upgrade the servers first");
    if (err == -TC_E_DEADLINE)
        return cli_fail(c->cli, FAIL_NO_LEADER, "%s: the leader did not answer; it is safe to run the command again", what);
    return err == -TC_E_VERSION ? not_all_ready(c) : context_failed(c, what, err);
}

int class_not_found(const struct context *c, const char *name)
{
    return cli_fail(c->cli, FAIL_NOT_FOUND, "there is no class %s; see `tercet class list`", name);
}

int class_find_leader(struct context *c)
{
    const int status = context_find_leader(c);

    return status || context_leader(c)->class_commands ? status : class_failed(c, "cannot change classes", -TC_E_BAD_MESSAGE);
}

const struct status_class *class_in_status(const struct meta_status *leader, const char *name)
{
    STATUS_FOREACH(k, leader->classes) {
        if (strcmp(k->name, name) == 0)
            return k;
    }
    return NULL;
}

static int require_class(const struct context *c, const char *name)
{
    return strcmp(name, CLASS_DEFAULT_NAME) == 0 || class_in_status(context_leader(c), name) ? 0 : class_not_found(c, name);
}

/* ---- Subcommands ---- */

static int submit(struct context *c)
{
    return context_ask(c, &(struct leader_request){.type = MSG_CLASS, .body = &args.req}, NULL);
}

/* The leader must know a new directory, and the storage nodes must have the data that --wait is to cover. */
static int sync_mount(const struct context *c, const char *dir)
{
    int fd = mount_dir_open(c->cli, dir, NULL);
    const int status = fd < 0 ? CLI_FAILED : ioctl(fd, TERCET_IOC_SYNC) < 0 ? cli_fail_on(c->cli, dir, errno) : 0;

    close_fd(&fd);
    return status;
}

static int run_set(struct context *c)
{
    const char *name = args.req.name.p, *dir = c->cli->args[name ? 1 : 0];
    int r = tool_dir_open(c, dir, &args.req.ino);

    r = r ? r : class_find_leader(c);
    r = r || !name ? r : require_class(c, name);
    r = r ? r : sync_mount(c, dir);
    if (r)
        return r;
    args.req.op = CLASS_SET;
    r = submit(c);
    if (r == -TC_E_NOENT && !context_leader(c)->layouts.n)
        return cli_fail(c->cli, FAIL_NOT_FOUND, "this cluster has no storage classes; see `tercet class add`");
    if (r == -TC_E_ROFS)
        return cli_fail(c->cli, FAIL_REFUSED, "%s is in a snapshot, which follows the class of the original directory", cli_quote(dir));
    if (r < 0)
        return class_failed(c, "cannot set the class", r);
    if (!c->json && !name)
        printf("%s now inherits its class.\n", cli_quote(dir));
    else if (!c->json)
        printf("%s now has the class %s. %s\n", cli_quote(dir), name, strcmp(name, CLASS_DEFAULT_NAME) == 0
               ? "Data that has moved to another class stays there until it is overwritten."
               : "Its idle data moves in the background; see `tercet class list`.");
    return args.wait ? class_await(c, name) : 0;
}

static int refuse_removal(struct context *c, const char *name)
{
    const struct status_class *k = class_in_status(context_leader(c), name);
    const char *or_replicate = k && k->k == 1 ? "" : cli_keep(tc_asprintf(", or replicate the data with `tercet class edit %s "
                                                                          "--replicas=%u`", name, context_leader(c)->n));

    return cli_fail(c->cli, FAIL_REFUSED, "the class %s has data, which cannot return to the class default; name another class with "
                    "--into%s", name, or_replicate);
}

static int run_remove(struct context *c)
{
    const char *name = c->cli->args[0];
    int r = class_find_leader(c);

    r = r ? r : require_class(c, name);
    r = r ? r : require_class(c, given.into);
    if (r)
        return r;
    args.req.into = wire_str_of(given.into);
    r = submit(c);
    if (r == -TC_E_NOTEMPTY)
        return refuse_removal(c, name);
    if (r == -TC_E_QUORUM_LOST)
        return cli_fail(c->cli, FAIL_UNREACHABLE, "too many storage nodes are down to tell whether the class %s has data; start them, or "
                        "name another class with --into", name);
    if (r < 0 && !(r == -TC_E_NOENT && c->reply.in_doubt))
        return class_failed(c, "cannot remove the class", r);
    if (!c->json)
        printf("Removed the class %s. Its directories now have the class %s.\n", name, given.into);
    return args.wait ? class_await(c, given.into) : 0;
}

static int run_define(struct context *c)
{
    return args.req.op == CLASS_ADD ? class_run_add(c, &args) : class_run_edit(c, &args);
}

static int run_list(struct context *c)
{
    return class_run_list(c, &args);
}

static int run_resume(struct context *c)
{
    return class_run_resume(c, &args);
}

/* ---- The command line ---- */

static int check_name(const struct cli *cli, const char *name)
{
    if (class_name_valid(wire_str_of(name)))
        return 0;
    return cli_usage_error(cli, "invalid class name %s: use up to %d lowercase letters, digits, hyphens and underscores, starting with a "
                           "letter", cli_quote(name), CLASS_NAME_MAX);
}

static int parse(struct context *c)
{
    struct layout_shape *shape = &args.req.shape;
    const char *code = given.code;

    args.req.op = c->command->op;
    args.req.name = wire_str_of(c->cli->args[0]);
    args.req.uncompressed = strcmp(given.compress, "off") == 0;
    if (!args.req.uncompressed && strcmp(given.compress, "on") != 0)
        return cli_usage_error(c->cli, "invalid value %s for --compress: expected on or off", cli_quote(given.compress));
    if (given.replicas)
        *shape = (struct layout_shape){.k = 1, .m = (uint32_t)given.replicas - 1};
    if (code && strlen(code) == 3 && code[1] == '+')
        *shape = (struct layout_shape){.k = (uint32_t)(code[0] - '0'), .m = (uint32_t)(code[2] - '0')};
    if (code && !shape_valid(*shape))
        return cli_usage_error(c->cli, "invalid code %s: expected data and parity fragments such as 4+2, at least one of each and at "
                               "most %d in all", cli_quote(code), PG_VOTERS_MAX);
    while (given.disks && strcmp(given.disks, disk_kind_name(shape->disks)) != 0) {
        if (++shape->disks == DISK_KINDS)
            return cli_usage_error(c->cli, "invalid kind of disk %s: expected ssd, hdd or any", cli_quote(given.disks));
    }
    return check_name(c->cli, c->cli->args[0]);
}

static int parse_edit(struct context *c)
{
    const bool more_than_disks = given.code || given.replicas || cli_given(c->cli, "after") || cli_given(c->cli, "compress") ||
                                 cli_given(c->cli, "survive");

    if (strcmp(c->cli->args[0], CLASS_DEFAULT_NAME) == 0 && (more_than_disks || !given.disks))
        return cli_usage_error(c->cli, "the class default takes only --disks; change its replication factor with `tercet replicas`");
    if (!more_than_disks && !given.disks)
        return cli_usage_error(c->cli, "expected at least one of --code, --replicas, --disks, --after, --compress and --survive");
    args.req.accepts = cli_given(c->cli, "survive") ? (uint32_t)args.survive + 1 : 0;
    return parse(c);
}

static int parse_remove(struct context *c)
{
    if (strcmp(c->cli->args[0], CLASS_DEFAULT_NAME) == 0)
        return cli_usage_error(c->cli, "the class default receives all writes, and cannot be removed");
    if (strcmp(c->cli->args[0], given.into) == 0)
        return cli_usage_error(c->cli, "--into must name another class");
    return check_name(c->cli, given.into) ? CLI_USAGE : parse(c);
}

static const struct cli_option options[] = {
    {.name = "disks", .value = "KIND", .text = "use only disks of this kind: ssd or hdd", .by_default = "any", .string = &given.disks},
    {.name = "code", .value = "K+M", .text = "K data and M parity fragments", .by_default = "a suggestion", .string = &given.code,
     .excludes = "replicas"},
    {.name = "replicas", .value = "N", .text = "keep N replicas instead of an erasure code", .number = &given.replicas, .min = 2,
     .max = PG_VOTERS_MAX},
    {.name = "after", .value = "DURATION", .text = "move data that has been idle for this long", .by_default = "1d",
     .number = &args.req.after_s, .unit_ns = NS_PER_S, .max = AFTER_MAX_S},
    {.name = "compress", .value = "on|off", .text = "compress data as it moves", .by_default = "on", .string = &given.compress},
    {.name = "into", .value = "NAME", .text = "the class that takes over the directories and the data", .by_default = CLASS_DEFAULT_NAME,
     .string = &given.into},
    {.name = "wait", .text = "show the progress until no idle data is left to move", .flag = &args.wait, .excludes = "dry-run"},
    {.name = "yes", .text = "accept the risk that the command has described", .flag = &args.yes},
    OPTION_SURVIVE(&args.survive),
    OPTION_DRY_RUN(&args.dry_run),
    {0},
};

#define SETTINGS "disks code replicas after compress yes dry-run"

static const struct subcommand commands[] = {
    {.words = "list", .brief = "show the classes, their space, and why any data waits", .options = "wait", .needs = NEEDS_CLUSTER,
     .run = run_list},
    {.words = "add", .args = "NAME", .brief = "add a class, and show its capacity and fault tolerance", .options = SETTINGS,
     .needs = NEEDS_CLUSTER, .changes = true, .op = CLASS_ADD, .check = parse, .run = run_define},
    {.words = "set", .args = "NAME DIR", .brief = "give a class to a directory and everything below it", .options = "wait servers",
     .needs = NEEDS_MOUNT, .changes = true, .check = parse, .run = run_set},
    {.words = "unset", .args = "DIR", .brief = "let a directory inherit its class again", .options = "servers", .needs = NEEDS_MOUNT,
     .changes = true, .run = run_set},
    {.words = "get", .args = "PATH", .brief = "show the class of a path, and any other that a file's data has", .options = "servers",
     .needs = NEEDS_MOUNT, .run = class_run_get},
    {.words = "edit", .args = "NAME", .brief = "change the given settings, and keep the others", .options = SETTINGS " wait survive",
     .needs = NEEDS_CLUSTER, .changes = true, .op = CLASS_EDIT, .check = parse_edit, .run = run_define},
    {.words = "remove", .args = "NAME", .brief = "remove a class; if it has data, --into must name another", .options = "into wait",
     .needs = NEEDS_CLUSTER, .changes = true, .op = CLASS_REMOVE, .check = parse_remove, .run = run_remove},
    {.words = "resume", .brief = "after a recovery, check the data and allow fragments to be deleted again", .options = "yes dry-run",
     .needs = NEEDS_CLUSTER, .changes = true, .run = run_resume},
    {0},
};

const struct family class_command = {
    .name = "class",
    .brief = "erasure-code, compress and tier idle data",
    .summary = "A storage class selects an erasure code and a kind of disk for the idle data of directories.\n"
               "Data moves in the background while it stays in use, so --wait can be interrupted at any time.",
    .examples = "tercet class add archive --dry-run      # suggest a code for this cluster\n"
                "tercet class add archive --disks=hdd --code=4+2 --after=7d\n"
                "tercet class set archive /mnt/tercet/photos --wait\n"
                "tercet class edit default --disks=ssd   # keep new writes and small files on SSDs\n"
                "tercet class remove bulk --into=archive",
    .synonyms = "delete=remove",
    .by_default = "list",
    .options = options,
    .commands = commands,
};
