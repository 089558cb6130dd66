/* SPDX-License-Identifier: Apache-2.0 */
/* tercet verify FILE: every copy of every block of a file is read and compared (admin/verify.c). */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cli/cluster/data.h"

/* The JSON output keeps the released terms. */
static const char *describe(const char *what)
{
    static const char *const terms[][2] = {{"damaged", "corrupt"},
                                           {"older than another copy", "outdated"},
                                           {"another content under the same version", "different content with the same version"}};

    for (size_t i = 0; i < ARRAY_SIZE(terms); i++) {
        if (strcmp(what, terms[i][0]) == 0)
            return terms[i][1];
    }
    return tool_no_answer(what, "");
}

static int finish(const struct verify *v, const char *path, bool json)
{
    bool same = verify_same(v), ok = verify_ok(v);

    if (json) {
        json_print(verify_json(v, path));
        return ok ? 0 : 1;
    }
    for (size_t i = 0; i < MIN(v->problems.n, (size_t)20); i++) {
        const struct verify_problem *p = &v->problems.items[i];

        printf("  chunk %u block %u on storage node %" PRIu64 ": %s\n", p->chunk, p->block, p->node, describe(p->what));
    }
    if (v->problems.n > 20)
        printf("  ... and more; use --json to list them\n");
    tool_print_mute(&v->c.d);
    printf("%s: %s\n", cli_quote(path),
           ok ? "all replicas match" : same ? "SOME REPLICAS ARE UNAVAILABLE; the others match" : "REPLICAS DIFFER");
    printf("  checked %" PRIu64 " block%s in %" PRIu32 " chunk%s (%" PRIu64 " block replica%s)\n", v->blocks, plural(v->blocks),
           v->c.file.chunks, plural(v->c.file.chunks), v->read, plural(v->read));
    if (!ok)
        printf("  block replicas: %" PRIu64 " corrupt, %" PRIu64 " outdated, %" PRIu64 " conflicting\n"
               "  unavailable chunk replicas: %" PRIu64 "\n  blocks without a good replica: %" PRIu64 "\n",
               v->damaged, v->behind, v->clash, v->unanswered, v->lost);
    return ok ? 0 : 1;
}

static int run(struct context *c)
{
    struct data_file f;
    struct verify v;
    int status = tool_argument_open(c, &f);

    if (status != 0)
        return status;
    verify_init(&v, &f);
    tool_replica_walk(c, &v.c);
    status = finish(&v, c->cli->args[0], c->json);
    replica_walk_fini(&v.c);
    return status;
}

const struct family verify_command = {
    .name = "verify",
    .brief = "read all replicas of a file and compare their contents",
    .summary = "Read all replicas of a file and compare their versions, checksums and contents. Replicas can differ briefly\n"
               "while the file is being written. The exit status is 1 if any replica differs, is corrupt or is unavailable.",
    .examples = "tercet verify /mnt/tercet/vm/disk.img",
    .commands = ONE_ROW(.args = "FILE", .options = "servers", .needs = NEEDS_MOUNT, .run = run),
};
