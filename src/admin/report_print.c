/* SPDX-License-Identifier: Apache-2.0 */
/* Prints the problems and the table of metadata servers, for `tercet status` and `tercet meta list` (see report.h). */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "admin/report.h"
#include "common/base/text.h"

#define COLUMN_MAX 256 /* No valid endpoint or zone is longer. */

/* Older servers do not quote the names in their messages, so control characters are replaced here. */
static void print_line(const char *label, const char *arrow, const char *text)
{
    size_t left = strlen(text);

    printf("  %-8s %s", label, arrow);
    while (left > 0) {
        size_t n = text_printable(text, left);

        printf("%.*s", n ? (int)n : 1, n ? text : "?");
        text += MAX(n, 1);
        left -= MAX(n, 1);
    }
    putchar('\n');
}

void report_print_problems(const struct report *r)
{
    static const char *const labels[] = {[SEVERITY_INFO] = "notice:", [SEVERITY_WARNING] = "warning:", [SEVERITY_ERROR] = "error:"};

    if (r->problems.n)
        putchar('\n');
    STATUS_FOREACH(p, r->problems) {
        if (p->cause.present)
            continue;
        print_line(labels[p->severity], "", p->what);
        print_line("", "-> ", p->cure);
        STATUS_FOREACH(effect, r->problems) {
            if (report_is_cause_of(r, p, effect))
                print_line("", "also: ", effect->what);
        }
    }
}

void report_print_build(const char *version, const char *commit)
{
    printf("%s", *version ? version : "-");
    if (*commit)
        printf(" (%s)", commit);
}

static void print_figure(bool known, uint64_t value, int width)
{
    if (known)
        printf(" %*" PRIu64, width, value);
    else
        printf(" %*s", width, "-");
}

/* @d is the server's own status, and @said is the leader's view of it. */
static void print_replication(const struct meta_status *d, const struct status_member *said)
{
    char bytes[16];

    if (said->state == MEMBER_SNAPSHOT)
        printf("  receiving a Raft snapshot (%s sent)", format_bytes(said->snapshot_bytes, bytes));
    else if (d->installing)
        printf("  installing a Raft snapshot");
    else if (said->state != MEMBER_REPLICATE)
        printf("  not replicating yet");
}

int report_widen(int width, const char *text)
{
    return MAX(width, (int)strnlen(text, COLUMN_MAX));
}

int report_address_width(const struct report *r)
{
    int width = 28;

    STATUS_FOREACH(n, r->leader->stores)
        width = report_widen(width, n->endpoint);
    for (unsigned i = 0; i < r->s.n; i++)
        width = report_widen(width, r->m.endpoints[i]);
    return width;
}

void report_print_members(const struct report *r)
{
    const char *silent = report_refused(r) ? "auth failed" : "DOWN";
    int width = report_address_width(r);

    printf("\nMetadata servers\n  %-4s %-*s %-11s %5s %10s %10s %7s  VERSION\n", "ID", width, "ADDRESS", "STATE", "TERM", "COMMITTED",
           "APPLIED", "LAG");
    for (unsigned i = 0; i < r->s.n; i++) {
        const struct meta_status *d = &r->s.servers[i];
        const struct status_member *said = report_leader_says(r, i);
        bool follows = said && d != r->leader;

        if (report_member_id(r, i))
            printf("  %-4u %-*s ", report_member_id(r, i), width, r->m.endpoints[i]);
        else
            printf("  -    %-*s ", width, r->m.endpoints[i]);
        if (r->leader->has.members && !said) {
            printf("%snot in the metadata cluster\n", d->present ? "" : "DOWN, ");
            continue;
        }
        printf("%-11s", d->present ? d->role_text : report_only_unreachable(r, i) ? "UNREACHABLE" : silent);
        print_figure(d->has.term, d->term, 5);
        print_figure(d->has.commit, d->commit, 10);
        print_figure(d->has.applied, d->applied, 10);
        print_figure(follows && said->has.lag, follows ? said->lag : 0, 7);
        printf("  ");
        report_print_build(d->version, d->build_commit);
        if (follows && d->present)
            print_replication(d, said);
        putchar('\n');
    }
}
