/* SPDX-License-Identifier: Apache-2.0 */
/* tercet damaged: lists the files and byte ranges that corruption has made unreadable, and says how to get them back. */
#include <inttypes.h>
#include <stdio.h>

#include "cli/cluster/cmd_damaged.h"
#include "common/wire/messages/losses.h"

#define RANGES_SHOWN 8u
#define ACKNOWLEDGE_NS (30 * NS_PER_S)
#define POLL_MS 250

static bool all, yes, thorough;

static const char *range_state(const struct damaged_range *r)
{
    if (r->unconfirmed)
        return r->hole ? "unconfirmed; the surviving replica has no data here" : "unconfirmed; an intact replica survives";
    if (r->striped)
        return "lost; too few fragments of its stripe are left";
    return r->lost ? "lost" : "unavailable; a node that did not answer may have them";
}

void damaged_print_file(const struct damaged_file *f)
{
    char size[16];

    if (f->version)
        printf("%s (version %s)\n", cli_quote(f->path), f->version);
    else
        printf("%s%s\n", cli_quote(f->path), f->in_trash ? " (in the trash)" : "");
    for (size_t i = 0; i < MIN(f->ranges.n, (size_t)RANGES_SHOWN); i++) {
        const struct damaged_range *r = &f->ranges.items[i];

        printf("  bytes %" PRIu64 " to %" PRIu64 " (%s): %s\n", r->offset, r->offset + r->length - 1, format_bytes(r->length, size),
               range_state(r));
    }
    if (f->ranges.n > RANGES_SHOWN)
        printf("  and further ranges, %s in all; --json lists them\n",
               format_bytes(f->lost_bytes + f->unconfirmed_bytes + f->unavailable_bytes, size));
    if (f->gap_length)
        printf("  and possibly more in bytes %" PRIu64 " to %" PRIu64 " (%s), where a lost index cannot tell holes from data;\n"
               "  restore this file under a new name, because copying over it leaves its holes unreadable\n",
               f->gap_offset, f->gap_offset + f->gap_length - 1, format_bytes(f->gap_length, size));
}

static void print_report(const struct damage_report *r, bool acknowledged)
{
    bool lost = false, unconfirmed = false;

    STATUS_FOREACH(f, r->files) {
        damaged_print_file(f);
        unconfirmed = unconfirmed || f->unconfirmed_bytes;
        lost = lost || f->lost_bytes;
    }
    if (r->files.n)
        printf("\n%zu damaged file%s.\n", r->files.n, plural(r->files.n));
    else if (!r->unknown_stripes)
        printf("No damaged files were found%s.\n", r->complete ? "" : " so far");
    if (unconfirmed)
        printf("Reading an unconfirmed range fails with EIO, because the other replicas can no longer confirm that the surviving one\n"
               "is up to date. To use it anyway, run `tercet damaged accept PATH` or `tercet damaged accept --all`.\n");
    if (r->unknown_stripes)
        printf("%" PRIu64 " stripe%s data whose replicas are all lost. It reads as zeros, and `tercet class resume` deletes it.\n",
               r->unknown_stripes, r->unknown_stripes == 1 ? " has" : "s have");
    STATUS_FOREACH(path, r->unknown_files)
        printf("  %s\n", cli_quote(*path));
    if (lost)
        printf("Reading a lost range fails with EIO; the rest of the file is readable. If a disk or its cable may be at fault, fix that\n"
               "and run `tercet scrub`. If you still have the disk of a lost node, run `tercet-storage --rescue=DIR` on it.\n"
               "If you have a copy of the file, run `tercet damaged repair PATH COPY`, which also works for a locked file.\n"
               "Otherwise restore the file from a snapshot that is not listed, a mirror or a backup, or delete it.\n"
               "A snapshot or the trash keeps its damaged copy until that is deleted too.\n"
               "%s\n", acknowledged ? "These losses have been acknowledged."
                                    : "If the loss is final, `tercet damaged acknowledge --yes` stops `tercet status` from "
                                      "reporting an error.");
    if (!r->files.n && r->corrupt_chunks && r->complete)
        printf("%" PRIu64 " chunk%s a corrupt replica, but no file depends on it.\n"
               "If `tercet status` keeps reporting corrupt chunks, run `tercet damaged accept --all`.\n",
               r->corrupt_chunks, r->corrupt_chunks == 1 ? " has" : "s have");
    STATUS_FOREACH(node, r->unanswered_nodes)
        printf("The list may be incomplete: storage node %" PRIu64 " is down, unreachable or of an older version.\n", *node);
    STATUS_FOREACH(node, r->nodes_with_gaps)
        printf("The list may be incomplete: storage node %" PRIu64 " has lost entries of its index; see `tercet status`.\n", *node);
    if (r->truncated)
        printf("The list is incomplete, because there is too much damage. Run this command again after dealing with these files.\n");
}

int damaged_search(struct context *c, struct damaged *out)
{
    int r = damaged_find(c->f, &c->members, out);

    return r < 0 ? cli_fail(c->cli, r == -TC_E_PERM ? FAIL_KEY : failure_of(r), "cannot list the damaged files: %s", out->why) : 0;
}

static int run_list(struct context *c)
{
    struct damaged *d = tc_calloc(1, sizeof(*d));
    int status;

    d->thorough = thorough;
    status = damaged_search(c, d);
    if (status == 0) {
        if (c->json)
            json_print(damaged_json(d));
        else
            print_report(&d->report, storage_query_leader(&d->verify.c.d)->losses_acknowledged);
        status = d->report.files.n || d->report.unknown_stripes || !d->report.complete ? CLI_FAILED : 0;
    }
    damaged_fini(d);
    free(d);
    return status;
}

/* The nodes take a moment to fetch the list. Losses that they have found since the search are not in it. */
static int await_acknowledgement(struct context *c)
{
    const uint64_t until = env_now(c->env) + ACKNOWLEDGE_NS;

    while (env_now(c->env) < until) {
        const struct meta_status *leader = context_search(c, NULL) ? context_leader(c) : NULL;
        bool lost = !leader || leader->stores_unheard || leader->unreadable_spans;

        for (size_t i = 0; leader && i < leader->nodes.n; i++)
            lost = lost || leader->nodes.items[i].scrub.lost;
        if (!lost || (leader && leader->losses_acknowledged))
            return 0;
        (void)fiber_sleep_ms(c->f, POLL_MS);
    }
    return cli_fail(c->cli, FAIL_INCOMPLETE, "the listed losses were acknowledged, but the storage nodes report others, or run an older "
                    "version; see `tercet damaged`");
}

static int acknowledge(struct context *c, struct damaged *d)
{
    int r;

    if (c->json)
        json_print(damaged_json(d));
    STATUS_FOREACH(f, d->report.files) {
        if (!c->json)
            damaged_print_file(f);
    }
    (void)fflush(stdout);
    if (!d->report.corrupt_chunks)
        return cli_fail(c->cli, FAIL_NOT_FOUND, "no data is known to be lost");
    STATUS_FOREACH(f, d->report.files) {
        if (f->unconfirmed_bytes)
            return cli_fail(c->cli, FAIL_REFUSED, "%s has unconfirmed ranges, which are not lost; run `tercet damaged accept` for it, or "
                            "delete it, first", cli_quote(f->path));
    }
    if (!yes)
        return cli_fail(c->cli, FAIL_UNCONFIRMED, "nothing was changed. To acknowledge that these ranges%s are lost, add --yes",
                        d->report.truncated || d->file_gaps ? ", and any others in these files," : "");
    r = damaged_acknowledge(d);
    if (r == -TC_E_LIMIT)
        return cli_fail(c->cli, FAIL_REFUSED, "at most %u files can be acknowledged; restore or delete some first", LOSS_RANGES_MAX);
    if (r == -TC_E_VERSION || r == -TC_E_BAD_MESSAGE)
        return cli_fail(c->cli, FAIL_TOO_OLD, "this needs feature level %u; upgrade the servers, and run `tercet meta upgrade`",
                        LEVEL_POSIX);
    if (r < 0)
        return context_failed(c, "cannot acknowledge the loss", r);
    r = await_acknowledgement(c);
    if (r == 0 && !c->json)
        printf("The loss is acknowledged. Reading these ranges still fails with EIO, and they can still be repaired.\n");
    return r;
}

static int run_acknowledge(struct context *c)
{
    struct damaged *d = tc_calloc(1, sizeof(*d));
    int status = context_connect(c, NEEDS_CLUSTER);

    status = status ? status : damaged_search_all_nodes(c, d);
    status = status ? status : acknowledge(c, d);
    damaged_fini(d);
    free(d);
    return status;
}

static int run_accept(struct context *c)
{
    int status = context_connect(c, NEEDS_CLUSTER);

    return status != 0 ? status : damaged_accept(c, yes);
}

static int run_repair(struct context *c)
{
    int status = context_connect(c, NEEDS_CLUSTER);

    return status != 0 ? status : damaged_repair(c);
}

static const struct cli_option options[] = {
    {.name = "all", .text = "accept every unconfirmed range", .flag = &all},
    {.name = "thorough", .text = "look for the stripes of all striped data, even without a sign of trouble", .flag = &thorough},
    {.name = "yes", .text = "carry out the plan; with accept, the surviving replica may be out of date", .flag = &yes},
    {0},
};

/* A path must not select the cluster for `accept`, where it would look like a limit on --all, so those rows connect by themselves. */
static const struct subcommand commands[] = {
    {"list", NULL, "list the damaged files and ranges", "thorough", .needs = NEEDS_CLUSTER, .run = run_list},
    {"accept", "PATH...", "repair the unconfirmed ranges at or below these paths from the surviving replica", "yes servers",
     .needs = NEEDS_MOUNT, .changes = true, .run = run_accept},
    {"accept --all", NULL, "repair all corrupt chunks from their surviving replicas", "yes servers", .needs = NEEDS_MOUNT, .changes = true,
     .run = run_accept},
    {"repair", "PATH COPY", "repair the lost ranges of a file from a local copy, as far as its checksums match", "servers",
     .needs = NEEDS_MOUNT, .changes = true, .run = run_repair},
    {"acknowledge", NULL, "make `tercet status` report the present losses as a notice instead of an error", "yes servers",
     .needs = NEEDS_MOUNT, .changes = true, .run = run_acknowledge},
    {0},
};

const struct family damaged_command = {
    .name = "damaged",
    .brief = "list the files that have lost data, repair them, or acknowledge the loss",
    .summary = "List the files and byte ranges that corruption has made unreadable, also in snapshots, clones and the trash.\n"
               "Paths start at the root of the filesystem. Only corruption that a read or a scrub has found is known.\n"
               "The exit status is 1 if a file is damaged or the list is incomplete.",
    .notes = "A lost range has no intact replica or stripe. An unconfirmed one has a replica, but nothing confirms that it is the newest.\n"
             "Accepting it requires that all storage nodes respond and that no client is writing the file.",
    .examples = "tercet damaged\n"
                "tercet scrub; tercet damaged          # check all data first\n"
                "tercet damaged accept /home/db        # show the plan\n"
                "tercet damaged accept --all --yes\n"
                "tercet damaged repair /home/db/a.img /backup/a.img",
    .by_default = "list",
    .options = options,
    .commands = commands,
};
