/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet damaged repair: gives lost ranges their bytes back from a copy of the file (PROTOCOL 4.13). The storage nodes take only blocks
 * that match their stored checksums, so a wrong copy changes nothing, and the file may be locked, in a snapshot or in the trash.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/cluster/cmd_damaged.h"

struct copy {
    int fd, error;
};

static int read_copy(void *arg, uint64_t offset, uint8_t *bytes, size_t len)
{
    struct copy *copy = arg;
    ssize_t n = 1;

    memset(bytes, 0, len);
    for (size_t at = 0; at < len && n > 0; at += (size_t)n) {
        n = pread(copy->fd, bytes + at, len - at, (off_t)(offset + at));
        if (n < 0) {
            copy->error = errno;
            return -TC_E_IO;
        }
    }
    return 0;
}

/*
 * Several files can have one path, such as a file and its previous versions. A range that only a silent node may have counts as lost,
 * because that node may never return.
 */
static uint64_t lost_at(const struct damage_report *report, const char *path, uint64_t *ret_unreadable)
{
    uint64_t lost = 0;

    *ret_unreadable = 0;
    STATUS_FOREACH(f, report->files) {
        if (strcmp(f->path, path) != 0)
            continue;
        lost += f->lost_bytes + f->unavailable_bytes;
        *ret_unreadable += f->lost_bytes + f->unconfirmed_bytes + f->unavailable_bytes;
    }
    return lost;
}

static int supply(struct context *c, struct damaged *d, const char *path, struct copy *copy, int *ret_refusal)
{
    uint64_t unreadable;

    if (!lost_at(&d->report, path, &unreadable))
        return cli_fail(c->cli, FAIL_NOT_FOUND, unreadable ? "%s has only unconfirmed ranges, which need `tercet damaged accept`"
                        : "%s has no lost range; give a path as `tercet damaged` prints it, without the mount point", cli_quote(path));
    STATUS_FOREACH(f, d->report.files) {
        const int r = strcmp(f->path, path) == 0 ? damaged_supply(d, f, read_copy, copy) : 0;

        if (copy->error)
            return cli_fail(c->cli, failure_of(copy->error), "cannot read %s: %s", cli_quote(c->cli->args[1]), strerror(copy->error));
        *ret_refusal = *ret_refusal ? *ret_refusal : r;
    }
    return 0;
}

/* A list may leave out a silent node. It proves the repair if it is based on all the nodes that had reported the damage. */
static bool confirms(const struct damage_report *before, const struct damage_report *after)
{
    size_t known = 0;

    STATUS_FOREACH(node, after->unanswered_nodes) {
        STATUS_FOREACH(earlier, before->unanswered_nodes)
            known += *earlier == *node;
    }
    return !after->truncated && !after->nodes_with_gaps.n && known == after->unanswered_nodes.n;
}

static int conclude(struct context *c, const struct damaged *before, const struct damaged *after, int refusal)
{
    const char *path = c->cli->args[0];
    uint64_t was, left;
    char done[16], rest[16];

    (void)lost_at(&before->report, path, &was);
    (void)lost_at(&after->report, path, &left);
    (void)format_bytes(was - MIN(was, left), done);
    if (left && refusal)
        return cli_fail(c->cli, refusal == -TC_E_BAD_MESSAGE ? FAIL_TOO_OLD : FAIL_INCOMPLETE, "%s of %s is still unreadable, because a "
                        "storage node %s; see `tercet status`, and run this command again", format_bytes(left, rest), cli_quote(path),
                        refusal == -TC_E_BAD_MESSAGE ? "runs an older version"
                                                     : cli_keep(tc_asprintf("failed (%s)", tc_strerror(refusal))));
    if (left)
        return cli_fail(c->cli, FAIL_INCOMPLETE, "%s of %s is still unreadable, and %s was repaired. The copy differs from what was "
                        "stored, the checksums are lost too, or a storage class cannot write now; see `tercet damaged`",
                        format_bytes(left, rest), cli_quote(path), done);
    if (!confirms(&before->report, &after->report))
        return cli_fail(c->cli, FAIL_INCOMPLETE, "the repair cannot be confirmed, because the list of `tercet damaged` is incomplete");
    if (c->json)
        json_print(json_pack("{s:o, s:I}", "path", json_name(path), "repaired_bytes", (json_int_t)was));
    else
        printf("Repaired %s of %s, which is readable again.\n", done, cli_quote(path));
    return 0;
}

int damaged_repair(struct context *c)
{
    struct copy copy = {.fd = open(c->cli->args[1], O_RDONLY | O_CLOEXEC | O_NONBLOCK)};
    struct damaged *d;
    struct stat st;
    int status, refusal = 0;

    if (copy.fd < 0)
        return cli_fail(c->cli, failure_of(errno), "cannot open %s: %s", cli_quote(c->cli->args[1]), strerror(errno));
    d = tc_calloc(2, sizeof(*d));
    if (fstat(copy.fd, &st) < 0 || !S_ISREG(st.st_mode))
        status = cli_fail(c->cli, FAIL_REFUSED, "%s is not a regular file", cli_quote(c->cli->args[1]));
    else
        status = damaged_search(c, &d[0]);
    status = status ? status : supply(c, &d[0], c->cli->args[0], &copy, &refusal);
    if (status == 0) {
        STATUS_FOREACH(f, d[0].report.files) { /* The status may no longer give a reason to check the stripes. */
            STATUS_FOREACH(r, f->ranges)
                d[1].thorough = d[1].thorough || r->striped;
        }
        status = damaged_search(c, &d[1]);
    }
    status = status ? status : conclude(c, &d[0], &d[1], refusal);
    damaged_fini(&d[0]);
    damaged_fini(&d[1]);
    free(d);
    (void)close(copy.fd);
    return status;
}
