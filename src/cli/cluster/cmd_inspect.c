/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The commands that inspect the replicas of files on a mount. Inode numbers are Tercet's own, so stat(2) is enough to find their chunks.
 *
 *   tercet locate    each chunk's placement group, and the blocks and newest version of each replica (admin/inspect/locate.c)
 *   tercet explain   also when each replica was last scrubbed, and what would happen if a node failed now (admin/inspect/explain.c)
 *   tercet verify    reads every replica of every block, and compares them (admin/inspect/verify.c), for all that a path has (path_walk.h)
 */
#include <inttypes.h>
#include <stdio.h>

#include "admin/report.h"
#include "cli/cluster/path_walk.h"
#include "common/config/progress.h"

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

static const char *verdict_of(const struct verify *v)
{
    const struct file_storage *s = &v->c.storage;

    if (s->unreadable_bytes)
        return "SOME STRIPES CANNOT BE READ";
    if (!verify_same(v))
        return "REPLICAS DIFFER";
    if (!stripes_intact(s))
        return "SOME FRAGMENTS ARE CORRUPT OR UNAVAILABLE";
    if (!verify_ok(v))
        return "SOME REPLICAS ARE UNAVAILABLE; the others match";
    return s->stripes.n ? "all replicas match, and all fragments are intact" : "all replicas match";
}

static void print_verify(const struct verify *v, const char *name)
{
    const struct file_storage *s = &v->c.storage;

    for (size_t i = 0; i < MIN(v->problems.n, (size_t)20); i++) {
        const struct verify_problem *p = &v->problems.items[i];

        printf("  chunk %u block %u on storage node %" PRIu64 ": %s\n", p->chunk, p->block, p->node, describe(p->what));
    }
    if (v->problems.n > 20)
        printf("  ... and more; use --json to list them\n");
    print_storage(&v->c.storage, false);
    printf("%s: %s\n", name, verdict_of(v));
    printf("  checked %" PRIu64 " block%s in %" PRIu32 " chunk%s (%" PRIu64 " block replica%s)\n", v->blocks, plural(v->blocks),
           v->c.file.chunks, plural(v->c.file.chunks), v->read, plural(v->read));
    if (s->stripes.n)
        printf("  checked %zu stripe%s, with %" PRIu64 " bad fragment%s\n", s->stripes.n, plural(s->stripes.n), s->bad_fragments,
               plural(s->bad_fragments));
    if (!verify_ok(v))
        printf("  block replicas: %" PRIu64 " corrupt, %" PRIu64 " outdated, %" PRIu64 " conflicting\n"
               "  unavailable chunk replicas: %" PRIu64 "\n  blocks without a good replica: %" PRIu64 "\n",
               v->damaged, v->behind, v->clash, v->unanswered, v->lost);
}

static bool no_history;

struct path_verify {
    struct path_walk walk;
    json_t *named;     /* the result for the argument, if that is a file */
    json_t *bad_files; /* the results for the first of the others that have a problem */
    bool named_is_bad;
    uint64_t n_bad, chunks, blocks_read, from_memory, stripes;
};

static void report_file(struct path_verify *p, const struct found_file *file, const struct verify *v)
{
    const bool was_named = !p->walk.is_dir && file->place == PLACE_LIVE;
    char *name;

    p->named_is_bad = p->named_is_bad || (was_named && !verify_ok(v));
    if (!was_named && verify_ok(v))
        return;
    if (p->walk.c->json) {
        if (was_named)
            p->named = verify_json(v, file->path);
        else if (json_array_size(p->bad_files) < PATH_WALK_LISTED_MAX)
            json_array_append_new(p->bad_files, found_file_json(file, verify_json(v, file->path)));
        return;
    }
    progress_end();
    name = found_file_text(file);
    if (was_named)
        print_verify(v, name);
    else
        printf("%s: %s\n", name, verdict_of(v));
    free(name);
}

static bool verify_file(struct path_walk *w, const struct found_file *file)
{
    struct path_verify *p = container_of(w, struct path_verify, walk);
    struct verify v;
    bool exists;

    verify_init(&v, &file->data);
    path_walk_lend(w, &v.c);
    while (replica_walk_next(&v.c)) {
        p->chunks++;
        progress_show("verifying: %" PRIu64 " chunk%s", p->chunks, plural(p->chunks));
    }
    path_walk_take_back(w, &v.c);
    exists = verify_ok(&v) || !path_walk_vanished(w, file);
    if (exists) {
        report_file(p, file, &v);
        p->n_bad += !verify_ok(&v);
        p->blocks_read += v.read;
        p->from_memory += v.from_memory;
        p->stripes += v.c.storage.stripes.n;
    }
    replica_walk_fini(&v.c);
    return exists;
}

/* The released keys describe the live file, except that `alike` agrees with the exit status. The newer keys cover the path. */
static void print_total(struct path_verify *p, const char *path, bool ok)
{
    const uint64_t files = p->walk.files[PLACE_LIVE];

    if (p->walk.c->json) {
        json_t *doc = p->named ? p->named : json_pack("{s:o, s:I}", "file", json_name(path), "copies_read", (json_int_t)p->blocks_read);

        json_object_set_new(doc, "copies_from_memory", json_integer((json_int_t)p->from_memory));
        json_object_set_new(doc, "alike", json_boolean(ok));
        json_object_set_new(doc, "bad_files_count", json_integer((json_int_t)(p->n_bad - p->named_is_bad)));
        json_object_set(doc, "bad_files", p->bad_files);
        json_print(path_walk_json(&p->walk, doc));
        return;
    }
    print_mute(&p->walk.c->query);
    if (p->walk.is_dir)
        printf("Verified %" PRIu64 " file%s (%" PRIu64 " block replica%s and %" PRIu64 " stripe%s)\n", files, plural(files), p->blocks_read,
               plural(p->blocks_read), p->stripes, plural(p->stripes));
    if (p->from_memory)
        printf("%" PRIu64 " block replica%s may have come from journals or indexes, whose files only tercet scrub reads\n",
               p->from_memory, plural(p->from_memory));
    path_walk_print(&p->walk);
    if (p->n_bad > p->named_is_bad)
        printf("PROBLEMS in %" PRIu64 " file%s; --json has the details. Data that files share is listed once.\n", p->n_bad,
               plural(p->n_bad));
    else if (p->walk.is_dir && ok)
        printf("All replicas match, and all fragments are intact\n");
}

static int verify(struct context *c)
{
    struct path_verify p = {.walk = {.c = c, .no_history = no_history, .check = verify_file}, .bad_files = json_array()};
    int status = path_walk_run(&p.walk, c->cli->args[0]);

    if (status == 0) {
        status = p.n_bad || p.walk.failed ? CLI_FAILED : CLI_OK;
        print_total(&p, c->cli->args[0], status == CLI_OK);
    }
    path_walk_fini(&p.walk);
    json_decref(p.bad_files);
    return status;
}

/* ---- the command line ---- */

enum { LOCATE, EXPLAIN };

static int run(struct context *c)
{
    static int (*const inspect[])(struct context *, const struct data_file *) = {[LOCATE] = locate, [EXPLAIN] = explain};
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

static const struct cli_option verify_options[] = {OPTION_NO_HISTORY(&no_history), {0}};

const struct family verify_command = {
    .name = "verify",
    .brief = "read all replicas of a file or tree and compare their contents",
    .summary = "Read all replicas of a file, or of all files below a directory, and compare their versions, checksums and\n"
               "contents. Replicas can differ briefly while a file is being written. The exit status is 1 if any replica\n"
               "differs, is corrupt or is unavailable, or if part of the PATH cannot be checked.",
    .notes = "A PATH includes what its snapshots, the trash and noncurrent versions keep of it. Shared and striped data is read\n"
             "once, and each fragment is checked on its node. A bad fragment counts as a bad replica.",
    .examples = "tercet verify /mnt/tercet/vm/disk.img",
    .options = verify_options,
    .commands = ONE_ROW(.args = "PATH", .options = "no-history servers", .needs = NEEDS_MOUNT, .run = verify),
};
