/* SPDX-License-Identifier: Apache-2.0 */
/* tercet damaged: lists the files and byte ranges that have no intact replica, and says how to get them back. */
#include <inttypes.h>
#include <stdio.h>

#include "admin/damaged.h"
#include "cli/tercet.h"

#define RANGES_SHOWN 8u

static void print_file(const struct damaged_file *f)
{
    char size[16];

    printf("%s%s\n", cli_quote(f->path), f->in_trash ? " (in the trash)" : "");
    for (size_t i = 0; i < MIN(f->ranges.n, (size_t)RANGES_SHOWN); i++) {
        const struct damaged_range *r = &f->ranges.items[i];

        printf("  bytes %" PRIu64 " to %" PRIu64 " (%s): %s\n", r->offset, r->offset + r->length - 1, format_bytes(r->length, size),
               r->lost ? "lost" : "unavailable; a node that did not answer may have them");
    }
    if (f->ranges.n > RANGES_SHOWN)
        printf("  and further ranges, %s in all; --json lists them\n", format_bytes(f->lost_bytes + f->unavailable_bytes, size));
}

static void print_report(const struct damage_report *r)
{
    bool lost = false;

    STATUS_FOREACH(f, r->files) {
        print_file(f);
        lost = lost || f->lost_bytes;
    }
    if (r->files.n)
        printf("\n%zu damaged file%s.\n", r->files.n, plural(r->files.n));
    else
        printf("No damaged files were found%s.\n", r->complete ? "" : " so far");
    if (lost)
        printf("Reading a lost range fails with EIO; the rest of the file is readable. If a disk or its cable may be at fault, fix that\n"
               "and run `tercet scrub`. Otherwise restore the file from a snapshot that is not listed, a mirror or a backup, or\n"
               "delete it. A snapshot or the trash keeps its damaged copy until that is deleted too.\n");
    if (!r->files.n && r->corrupt_chunks && r->complete)
        printf("%" PRIu64 " chunk%s a corrupt replica, but no file depends on it.\n", r->corrupt_chunks,
               r->corrupt_chunks == 1 ? " has" : "s have");
    STATUS_FOREACH(node, r->unanswered_nodes)
        printf("The list may be incomplete: storage node %" PRIu64 " is down, unreachable or of an older version.\n", *node);
    STATUS_FOREACH(node, r->nodes_with_gaps)
        printf("The list may be incomplete: storage node %" PRIu64 " has lost entries of its index; see `tercet status`.\n", *node);
    if (r->truncated)
        printf("The list is incomplete, because there is too much damage. Run this command again after dealing with these files.\n");
}

static int run(struct context *c)
{
    struct damaged *d = tc_calloc(1, sizeof(*d));
    int status;

    RPC_AWAIT(c->env, damaged_start, c->env, &c->members, d);
    status = d->report.files.n || !d->report.complete ? CLI_FAILED : 0;
    if (d->status < 0)
        status = cli_fail(c->cli, d->status == -TC_E_PERM ? FAIL_KEY : failure_of(d->status), "cannot list the damaged files: %s", d->why);
    else if (c->json)
        json_print(damaged_json(d));
    else
        print_report(&d->report);
    damaged_fini(d);
    free(d);
    return status;
}

const struct family damaged_command = {
    .name = "damaged",
    .brief = "list the files that have lost data",
    .summary = "List the files and byte ranges that have no intact replica, also in snapshots, clones and the trash.\n"
               "Paths start at the root of the filesystem. Only corruption that a read or a scrub has found is known.\n"
               "The exit status is 1 if a file is damaged or the list is incomplete.",
    .examples = "tercet damaged\n"
                "tercet scrub; tercet damaged   # check all data first\n"
                "tercet damaged --json",
    .commands = ONE_ROW(.needs = NEEDS_CLUSTER, .run = run),
};
