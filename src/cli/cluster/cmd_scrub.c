/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet scrub [PATH | node N]: everything on all stores, on one, or what lies below a path is read from the disks and
 * checked. The stores repair by themselves what they find; the command waits and shows how far they are. With everything,
 * the members of the metadata group read their own files, too.
 */
#include <ftw.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "admin/scrub.h"
#include "cli/cluster/data.h"
#include "cli/mount/mount_path.h"
#include "cli/progress.h"

#define AT_ONCE 16       /* chunks of one request */
#define REPAIR_TRIES 60  /* quarters of a second that a repair is waited for */
#define SILENT_MAX 4     /* times that a store which does not answer is asked again */
#define CHUNKS_TIMEOUT_MS 60000

struct scrub {
    struct context *d;
    struct scrub_servers s;
    uint64_t rate;
    /* of a path */
    uint64_t files, chunks, blocks, found, left, failed;
};

static bool no_wait, stop;
static const char *rate;
static struct scrub *walking; /* nftw() hands nothing on */

/* ---- stores ---- */

static void show_progress(const struct scrub *c)
{
    struct scrub_sums sums = scrub_servers_sums(&c->s);

    progress_show("scrubbing: %" PRIu64 "%%; corrupt blocks: %" PRIu64 " found, %" PRIu64 " repaired", (uint64_t)sums.permille / 10,
                  sums.found, sums.repaired);
}

static bool any_silent(const struct scrub *c)
{
    bool any = false;

    for (unsigned i = 0; i < c->s.n_stores; i++)
        any = any || (c->s.statuses[i] < 0 && !storage_query_is_unreachable(&c->d->query, c->s.stores[i]));
    return any;
}

static void print_member(const struct scrub *c, unsigned i, const struct scrub_status *r, int status)
{
    char when[TIME_TEXT];

    if (!r->present)
        printf("metadata server %" PRIu64 " is not responding: %s\n", c->s.nodes[i], tc_strerror(status));
    else
        printf("metadata server %" PRIu64 ": %s; %" PRIu64 " corrupt file%s found since it started%s; last checked: %s\n", c->s.nodes[i],
               r->running ? "checking its files" : "idle", r->found, plural(r->found),
               r->unrepaired ? ", and its database is NOT REPAIRED" : "", format_time(r->ended, when));
}

static void print_store(const struct scrub *c, unsigned i, const struct scrub_status *r, int status)
{
    char when[TIME_TEXT], bytes[16];

    if (!r->present) {
        printf("storage node %" PRIu64 " is not responding%s: %s\n", c->s.nodes[i],
               storage_query_is_unreachable(&c->d->query, c->s.stores[i]) ? " to this host" : "", tc_strerror(status));
        return;
    }
    printf("storage node %" PRIu64 ": %s; read %s in %" PRIu64 " chunk%s; last complete scrub: %s\n", c->s.nodes[i],
           r->running ? "scrubbing" : "idle", format_bytes(r->bytes, bytes), r->chunks,
           plural(r->chunks), format_time(r->ended, when));
    printf("  corrupt blocks in all scrubs and reads: %" PRIu64 " found, %" PRIu64 " repaired\n", r->found, r->repaired);
    if (r->unrepaired)
        printf("  %" PRIu64 " chunk%s CANNOT BE REPAIRED at the moment\n", r->unrepaired, plural(r->unrepaired));
    if (r->unrepaired_fragments)
        printf("  %" PRIu64 " fragment%s cannot be rebuilt at the moment\n", r->unrepaired_fragments, plural(r->unrepaired_fragments));
}

static int print_all(const struct scrub *c)
{
    const struct scrub_servers *s = &c->s;
    int status = 0;

    for (unsigned i = 0; i < s->n; i++) {
        if ((i < s->n_stores && s->statuses[i] < 0) || s->reports[i].unrepaired || s->reports[i].unrepaired_fragments)
            status = 1;
    }
    if (c->d->json) {
        json_print(scrub_servers_json(s));
        return status;
    }
    for (unsigned i = s->n_stores; i < s->n; i++)
        print_member(c, i, &s->reports[i], s->statuses[i]);
    for (unsigned i = 0; i < s->n_stores; i++)
        print_store(c, i, &s->reports[i], s->statuses[i]);
    return status;
}

static int scrub_stores(struct scrub *c)
{
    unsigned silent = 0;

    scrub_servers_ask(&c->s, &(struct scrub_req){.action = stop ? SCRUB_STOP : SCRUB_START, .rate = c->rate});
    while (!no_wait && !stop && (scrub_servers_busy(&c->s) || (any_silent(c) && silent++ < SILENT_MAX))) {
        show_progress(c);
        usleep(250000);
        scrub_servers_ask(&c->s, &(struct scrub_req){.action = SCRUB_REPORT});
    }
    progress_end();
    return print_all(c);
}

/* ---- what lies below a path ---- */

/* Ask all stores for some chunks; returns how many blocks are unknown anywhere, and fills in what was read. */
static uint64_t scrub_chunks(struct scrub *c, uint64_t ino, uint64_t *indexes, uint32_t n, bool first)
{
    struct scrub_req req = {.action = SCRUB_CHUNKS, .ino = ino, .indexes = {indexes, n}};
    struct scrub_servers *s = &c->s;
    uint64_t unknown = 0;

    storage_query_scrub(s->d, s->endpoints, s->stores, s->n, &req, CHUNKS_TIMEOUT_MS, s->reports, s->statuses);
    for (unsigned i = 0; i < s->n; i++) {
        unknown += s->reports[i].unknown;
        if (first) {
            c->blocks += s->reports[i].read_blocks;
            c->found += s->reports[i].read_damaged;
            c->failed += s->statuses[i] < 0;
        }
    }
    scrub_servers_fini(s);
    return unknown;
}

static void scrub_layer(struct scrub *c, const char *path, const struct data_layer *layer)
{
    struct data_file f = data_file_of(layer->ino, layer->size);
    uint64_t indexes[AT_ONCE], unknown;

    for (uint32_t at = 0; (at = storage_query_seek(c->s.d, &f, at)) < f.chunks; at = MIN(at, UINT32_MAX - AT_ONCE) + AT_ONCE) {
        uint32_t n = MIN(f.chunks - at, (uint32_t)AT_ONCE);

        for (uint32_t i = 0; i < n; i++)
            indexes[i] = at + i;
        unknown = scrub_chunks(c, f.ino, indexes, n, true);
        for (int i = 0; i < REPAIR_TRIES && unknown && !no_wait; i++) {
            usleep(250000);
            unknown = scrub_chunks(c, f.ino, indexes, n, false);
        }
        if (unknown && !c->d->json) {
            progress_end();
            printf("%s: chunks %" PRIu32 " to %" PRIu32 ": %" PRIu64 " corrupt block%s not repaired\n", cli_quote(path), at, at + n - 1,
                   unknown, plural(unknown));
        }
        c->left += unknown;
        c->chunks += n;
        if (c->rate)
            (void)fiber_sleep_ms(c->d->f, MIN((uint64_t)n * CHUNK_SIZE, layer->size) * 1000 / c->rate);
        progress_show("scrubbing: %" PRIu64 " file%s, %" PRIu64 " chunk%s", c->files, plural(c->files), c->chunks, plural(c->chunks));
    }
}

static int scrub_file(struct scrub *c, const char *path)
{
    struct data_file f;
    int status;

    if (access(path, F_OK) < 0 && errno == ENOENT)
        return 0; /* removed meanwhile */
    status = tool_file_open(c->d, path, &f);
    if (status != 0)
        return access(path, F_OK) < 0 && errno == ENOENT ? 0 : status;
    c->files++;
    for (unsigned k = 0; k < f.n_layers; k++)
        scrub_layer(c, path, &f.layers[k]);
    return 0;
}

static int visit(const char *path, const struct stat *st, int flag, struct FTW *ftw TC_UNUSED)
{
    return flag == FTW_F && S_ISREG(st->st_mode) ? scrub_file(walking, path) : 0;
}

static int scrub_path(struct scrub *c, const char *path)
{
    int status;

    if (!tool_on_mount(path))
        return mount_not_tercet(c->d->cli, path);
    walking = c;
    status = nftw(path, visit, 16, FTW_PHYS | FTW_MOUNT);
    if (status < 0)
        return cli_fail_on(c->d->cli, path, errno);
    progress_end();
    if (status > 0)
        return status;
    if (c->d->json)
        json_print_line(json_pack("{s:I, s:I, s:I, s:I, s:I, s:I, s:I}", "files", (json_int_t)c->files, "chunks", (json_int_t)c->chunks,
                                  "blocks_read", (json_int_t)c->blocks, "found", (json_int_t)c->found, "repaired",
                                  (json_int_t)(c->found - MIN(c->left, c->found)), "left", (json_int_t)c->left, "unanswered",
                                  (json_int_t)c->failed));
    else
        printf("Scrubbed %" PRIu64 " file%s (%" PRIu64 " block replica%s on %u storage node%s): %" PRIu64 " corrupt, %" PRIu64
               " repaired, %" PRIu64 " not repaired%s\n",
               c->files, plural(c->files), c->blocks, plural(c->blocks), c->s.n, plural(c->s.n), c->found,
               c->found - MIN(c->left, c->found), c->left, c->failed ? "; some storage nodes did not respond" : "");
    return c->left || c->failed ? 1 : 0;
}

/* A file takes precedence over a daemon with the same name. */
static bool is_path(const char *word)
{
    struct daemon_name name;

    return access(word, F_OK) == 0 || !(daemon_name_parse(word, DAEMON_STORAGE, &name) || daemon_name_parse(word, DAEMON_META, &name));
}

static int run(struct context *context)
{
    struct scrub c = {.d = context};
    struct cli *cli = context->cli;
    struct daemon_name node = {0};
    int status;

    /* A bare number is in MiB per second. */
    if (rate && cli_size(cli, "--rate", parse_number(rate).error ? rate : cli_keep(tc_asprintf("%sM", rate)), &c.rate) != 0)
        return CLI_USAGE;
    if (cli->n_args && !context->daemon.id && is_path(cli->args[0]))
        cli->cluster_path = cli->args[0];
    else if (cli->n_args && daemon_name_read(cli, cli->args[0], DAEMON_STORAGE, &node) != 0)
        return CLI_USAGE;
    status = context_connect(context, NEEDS_MAP);
    if (status != 0)
        return status;
    storage_query_probe(&context->query, false);
    scrub_servers_init(&c.s, &context->query, node.id, !node.id && (stop || !cli->cluster_path));
    if (!c.s.n_stores)
        status = cli_fail(cli, FAIL_NOT_FOUND, "no such storage node; see tercet node list");
    else
        status = cli->cluster_path && !stop ? scrub_path(&c, cli->cluster_path) : scrub_stores(&c);
    scrub_servers_fini(&c.s);
    return status;
}

static const struct cli_option options[] = {
    {.name = "no-wait", .text = "return without waiting for the scrub or, with a PATH, for repairs", .flag = &no_wait},
    {.name = "stop", .text = "stop a running scrub; a PATH then only selects the cluster", .flag = &stop},
    {.name = "rate", .value = "RATE", .text = "MiB/s per storage node for this scrub, or a size such as 1G", .string = &rate,
     .by_default = "as configured"},
    {0},
};

static const struct subcommand subcommands[] = {
    {"", "[PATH|NODE]", .options = "no-wait rate servers", .needs = NEEDS_MOUNT, .changes = true, .run = run},
    {"--stop", "[PATH|NODE]", .options = "servers", .tolerates = "no-wait rate", .needs = NEEDS_MOUNT, .changes = true, .run = run},
    {0},
};

const struct family scrub_command = {
    .name = "scrub",
    .brief = "check stored data against its checksums and repair corruption",
    .summary = "Read stored data from disk and check it against its checksums. Storage nodes repair corrupt blocks from other\n"
               "replicas. Without an argument, all storage nodes and metadata servers are scrubbed.\n"
               "The exit status is 1 if corruption remains or a storage node does not respond.",
    .examples = "tercet scrub                            # the whole cluster\n"
                "tercet scrub --rate=200 node 2          # one storage node, at 200 MiB/s\n"
                "tercet scrub /mnt/tercet/projects       # one directory tree",
    .options = options,
    .commands = subcommands,
};
