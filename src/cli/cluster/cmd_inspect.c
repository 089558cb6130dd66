/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The commands that inspect the replicas of one file on a mount. Its inode number is Tercet's own, so stat(2) is enough to find its chunks.
 *
 *   tercet locate    each chunk's placement group, and the blocks and newest version of each replica (admin/locate.c)
 *   tercet explain   also when each replica was last scrubbed, and what would happen if a node failed now (admin/explain.c)
 *   tercet verify    reads every replica of every block, and compares them (admin/verify.c)
 */
#include <inttypes.h>
#include <stdio.h>

#include "admin/report.h"
#include "cli/cluster/data.h"

/* @c takes over d->query. */
static void walk(struct context *d, struct replica_walk *c)
{
    c->d = d->query;
    d->query = (struct storage_query){0};
    storage_query_probe(&c->d, true);
    while (replica_walk_next(c))
        ;
}

/* Why a storage node gave no answer. @error is the name of its error, and @state is its state according to the leader. */
static const char *no_answer(const char *error, const char *state)
{
    if (strcmp(state, "down") == 0 || strcmp(error, tc_error_name(-TC_E_UNREACHABLE)) == 0)
        return "down";
    return strcmp(error, tc_error_name(-TC_E_DEADLINE)) == 0 ? "UNREACHABLE from this host" : error;
}

/* Prints a line for each storage node that is up, but does not answer this host. */
static void print_mute(const struct storage_query *d)
{
    for (unsigned i = 0; d->mute && i < d->map->n_stores; i++) {
        const struct map_store *s = &d->map->stores[i];

        if (d->mute[i] && !storage_query_is_down(d, s->store))
            printf("storage node %" PRIu32 " (%s) is up but UNREACHABLE from this host; check the network and firewalls\n",
                   s->node, s->endpoint);
    }
}

/* Ends the line about a chunk, and returns the width of a column that fits the addresses of its @replicas and is at least @width. */
static int print_chunk(const struct chunk_view *chunk, const struct replica_view_list *replicas, int width)
{
    if (chunk->of_inode)
        printf(", shared with inode %" PRIu64, chunk->of_inode);
    putchar('\n');
    STATUS_FOREACH(r, *replicas)
        width = r->endpoint ? report_widen(width, r->endpoint) : width;
    return width;
}

static const char *stubs_text(const struct replica_view *r, char out[40])
{
    *out = '\0';
    if (r->stubs)
        (void)snprintf(out, 40, " (%" PRIu64 " in stripes)", r->stubs);
    return out;
}

/* Without @all, it lists only the stripes that lack a fragment. */
static void print_storage(const struct file_storage *s, bool all)
{
    char size[16], other[16], stored[16];

    STATUS_FOREACH(st, s->stripes) {
        if (!all && strcmp(st->state, "ok") == 0)
            continue;
        printf("  stripe of chunks %u to %u: %s, class %s, %u+%u, %s on storage nodes", st->first_chunk, st->last_chunk, st->state,
               *st->class ? cli_quote(st->class) : "-", st->k, st->m, format_bytes(st->stored_bytes, size));
        STATUS_FOREACH(x, st->fragments) {
            if (x->node)
                printf(" %u", x->node);
            else
                printf(" -");
            if (strcmp(x->state, "ok") != 0)
                printf(" (%s)", x->state);
        }
        putchar('\n');
    }
    if (s->unreadable_bytes)
        printf("Unavailable: %s cannot be read for lack of fragments; see `tercet status` and `tercet damaged --thorough`\n",
               format_bytes(s->unreadable_bytes, size));
    if (!s->present || !all)
        return;
    printf("Class %s: %s in stripes and %s replicated", s->class ? cli_quote(s->class) : "-", format_bytes(s->striped_bytes, size),
           format_bytes(s->replicated_bytes, other));
    if (s->has.saved_bytes)
        printf(", in %s of disk space, saving %s", format_bytes(s->stored_bytes, stored), format_bytes(s->saved_bytes, size));
    putchar('\n');
    if (s->waiting)
        printf("The replicated data has not moved: %s\n", s->waiting);
}

/* ---- locate ---- */

static void print_locate(const struct locate *l, const char *path)
{
    printf("%s: inode %" PRIu64 ", %" PRIu64 " byte%s, %zu chunk%s, %u with outdated or unavailable replicas\n", cli_quote(path),
           l->c.file.ino, l->c.file.size, plural(l->c.file.size), l->chunks.n, plural(l->chunks.n), l->bad);
    STATUS_FOREACH(c, l->chunks) {
        int width;

        printf("  chunk %-6u placement group %-5" PRIu64 " %s", c->index, c->pg, c->alike ? "in sync" : "OUT OF SYNC");
        width = print_chunk(c, &c->replicas, 28);
        STATUS_FOREACH(r, c->replicas) {
            printf("    storage node %-4u %-*s ", r->node, width, r->endpoint ? r->endpoint : "?");
            if (r->version.n)
                printf("%-12s %3" PRIu64 " block%s%s, version (%" PRIu64 ",%" PRIu64 ")\n", r->state, r->blocks, plural(r->blocks),
                       stubs_text(r, (char[40]){0}), r->version.items[0], r->version.items[1]);
            else
                printf("%s\n", no_answer(r->state, ""));
        }
    }
    print_storage(&l->c.storage, true);
    print_mute(&l->c.d);
}

static int locate(struct context *c, const struct data_file *f)
{
    struct locate l;
    int status;

    locate_init(&l, f);
    walk(c, &l.c);
    if (c->json)
        json_print(locate_json(&l, c->cli->args[0]));
    else
        print_locate(&l, c->cli->args[0]);
    status = l.bad > 0 || !stripes_intact(&l.c.storage) ? CLI_FAILED : CLI_OK;
    replica_walk_fini(&l.c);
    return status;
}

/* ---- explain ---- */

static void print_explain(const struct explain *e, const char *path)
{
    char bytes[16];

    printf("%s: inode %" PRIu64 ", %s, %" PRIu32 " chunk%s of up to 1 MiB, replication factor %u\n", cli_quote(path), e->c.file.ino,
           format_bytes(e->c.file.size, bytes), e->c.file.chunks, plural(e->c.file.chunks), e->c.d.map->n);
    STATUS_FOREACH(c, e->chunks) {
        int width;

        printf("  chunk %u: placement group %" PRIu64 "%s", c->index, c->pg, c->moving ? ", being moved" : "");
        width = print_chunk(c, &c->copies, 26);
        STATUS_FOREACH(r, c->copies) {
            printf("    storage node %-4u %-*s ", r->node, width, r->endpoint);
            if (r->version.n)
                printf("%-8s %3" PRIu64 " block%s%s, version (%" PRIu64 ",%" PRIu64 ")%s; last scrubbed: %s\n", r->state, r->blocks,
                       plural(r->blocks), stubs_text(r, (char[40]){0}), r->version.items[0], r->version.items[1],
                       r->damaged ? ", CORRUPT blocks" : "", r->verified_text);
            else
                printf("%s\n", no_answer(r->answers, r->state));
        }
    }
    print_storage(&e->c.storage, true);
    print_mute(&e->c.d);
    if (e->waiting)
        printf("Unavailable: no quorum for %" PRIu64 " chunk%s%s, so reads and writes there block\n", e->waiting, plural(e->waiting),
               e->c.d.any_mute ? " as seen from this host" : "");
    for (const struct explain_node *x = e->nodes; x < e->nodes + e->n_nodes; x++) {
        printf("If storage node %" PRIu64 " (%" PRIu64 " chunk%s", x->node, x->chunks, plural(x->chunks));
        if (x->striped)
            printf(", and fragments of %" PRIu64, x->striped);
        printf(") failed now: %s\n", explain_fate(e, x));
    }
}

static int explain(struct context *c, const struct data_file *f)
{
    struct explain e;
    int status;

    explain_init(&e, f);
    walk(c, &e.c);
    if (c->json)
        json_print(explain_json(&e, c->cli->args[0]));
    else
        print_explain(&e, c->cli->args[0]);
    status = e.waiting || e.c.storage.unreadable_bytes ? CLI_FAILED : CLI_OK;
    replica_walk_fini(&e.c);
    return status;
}

/* ---- verify ---- */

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
    return no_answer(what, "");
}

static void print_verify(const struct verify *v, const char *path)
{
    const struct file_storage *s = &v->c.storage;
    const bool ok = verify_ok(v);
    const char *verdict = ok ? "all replicas match" : "SOME REPLICAS ARE UNAVAILABLE; the others match";

    for (size_t i = 0; i < MIN(v->problems.n, (size_t)20); i++) {
        const struct verify_problem *p = &v->problems.items[i];

        printf("  chunk %u block %u on storage node %" PRIu64 ": %s\n", p->chunk, p->block, p->node, describe(p->what));
    }
    if (v->problems.n > 20)
        printf("  ... and more; use --json to list them\n");
    print_storage(&v->c.storage, false);
    print_mute(&v->c.d);
    if (s->unreadable_bytes)
        verdict = "SOME STRIPES CANNOT BE READ";
    else if (!verify_same(v))
        verdict = "REPLICAS DIFFER";
    else if (s->bad_fragments)
        verdict = "SOME FRAGMENTS ARE CORRUPT OR UNAVAILABLE";
    printf("%s: %s%s\n", cli_quote(path), verdict, ok && s->stripes.n ? ", and all fragments are intact" : "");
    printf("  checked %" PRIu64 " block%s in %" PRIu32 " chunk%s (%" PRIu64 " block replica%s)\n", v->blocks, plural(v->blocks),
           v->c.file.chunks, plural(v->c.file.chunks), v->read, plural(v->read));
    if (s->stripes.n)
        printf("  checked %zu stripe%s, with %" PRIu64 " bad fragment%s\n", s->stripes.n, plural(s->stripes.n), s->bad_fragments,
               plural(s->bad_fragments));
    if (!ok)
        printf("  block replicas: %" PRIu64 " corrupt, %" PRIu64 " outdated, %" PRIu64 " conflicting\n"
               "  unavailable chunk replicas: %" PRIu64 "\n  blocks without a good replica: %" PRIu64 "\n",
               v->damaged, v->behind, v->clash, v->unanswered, v->lost);
}

static int verify(struct context *c, const struct data_file *f)
{
    struct verify v;
    int status;

    verify_init(&v, f);
    walk(c, &v.c);
    if (c->json)
        json_print(verify_json(&v, c->cli->args[0]));
    else
        print_verify(&v, c->cli->args[0]);
    status = verify_ok(&v) ? CLI_OK : CLI_FAILED;
    replica_walk_fini(&v.c);
    return status;
}

/* ---- the command line ---- */

enum { LOCATE, EXPLAIN, VERIFY };

static int run(struct context *c)
{
    static int (*const inspect[])(struct context *, const struct data_file *) = {[LOCATE] = locate, [EXPLAIN] = explain, [VERIFY] = verify};
    struct data_file f;
    int status;

    c->cli->cluster_path = c->cli->args[0];
    status = context_connect(c, NEEDS_MAP);
    if (status == 0)
        status = tool_file_open(c, c->cli->args[0], &f);
    return status ? status : inspect[c->command->op](c, &f);
}

const struct family locate_command = {
    .name = "locate",
    .brief = "show which storage nodes hold each chunk of a file",
    .summary = "Show which storage nodes hold each chunk of a file, and whether the replicas have the same version. It does not\n"
               "read the data; tercet verify does. The exit status is 1 if any replica differs or is unavailable.",
    .notes = "With storage classes, it also shows the stripes and the space that they save. A bad fragment counts as a bad replica.",
    .examples = "tercet locate /mnt/tercet/vm/disk.img",
    .commands = ONE_ROW(.args = "FILE", .options = "servers", .needs = NEEDS_MOUNT, .run = run, .op = LOCATE),
};

static bool tradeoffs;

static const struct cli_option options[] = {
    {.name = "tradeoffs", .text = "run tercet tradeoffs instead", .flag = &tradeoffs},
    {.name = "measure", .text = "with --tradeoffs: first run a benchmark", .flag = &tradeoffs_measure},
    {0},
};

static const struct subcommand subcommands[] = {
    {.words = "", .args = "FILE", .options = "servers", .needs = NEEDS_MOUNT, .run = run, .op = EXPLAIN},
    {.words = "--tradeoffs", .options = "measure", .needs = NEEDS_CLUSTER, .changes = true, .run = tradeoffs_run},
    {0},
};

const struct family explain_command = {
    .name = "explain",
    .brief = "show how the failure of each storage node would affect a file",
    .summary = "Show the replicas of each chunk of a file, when they were last scrubbed, and what would happen to the file if\n"
               "one of its storage nodes failed now. The exit status is 1 if part of the file is already unavailable.",
    .examples = "tercet explain /mnt/tercet/vm/disk.img",
    .options = options,
    .commands = subcommands,
};

const struct family verify_command = {
    .name = "verify",
    .brief = "read all replicas of a file and compare their contents",
    .summary = "Read all replicas of a file and compare their versions, checksums and contents. Replicas can differ briefly\n"
               "while the file is being written. The exit status is 1 if any replica differs, is corrupt or is unavailable.",
    .notes = "Striped data is read once, and each of its fragments is checked on its node. A bad fragment counts as a bad replica.",
    .examples = "tercet verify /mnt/tercet/vm/disk.img",
    .commands = ONE_ROW(.args = "FILE", .options = "servers", .needs = NEEDS_MOUNT, .run = run, .op = VERIFY),
};
