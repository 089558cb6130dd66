/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet scrub [PATH | node N]: everything on all stores, on one, or what lies below a path is read from the disks and
 * checked. The stores repair by themselves what they find; the command waits and shows how far they are. With everything,
 * the members of the metadata group read their own files, too.
 */
#include <errno.h>
#include <ftw.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "admin/scrub.h"
#include "data.h"

#define AT_ONCE 16       /* chunks of one request */
#define REPAIR_TRIES 60  /* quarters of a second that a repair is waited for */
#define SILENT_MAX 4     /* times that a store which does not answer is asked again */
#define CHUNKS_TIMEOUT_MS 60000

struct scrub {
    struct tool_data d;
    struct scrub_servers s;
    bool json, wait, stop;
    uint64_t rate;
    /* of a path */
    uint64_t files, chunks, blocks, found, left, failed;
};

static struct scrub *walking; /* nftw() hands nothing on */

/* ---- stores ---- */

static void show_progress(const struct scrub *c, bool last)
{
    struct scrub_sums sums = scrub_servers_sums(&c->s);

    if (!isatty(STDOUT_FILENO) || c->json)
        return;
    printf("\r[");
    for (uint64_t i = 0; i < 40; i++)
        putchar(i * 1000 < sums.permille * 40 ? '#' : '.');
    printf("] damaged blocks: %" PRIu64 " found, %" PRIu64 " repaired, %" PRIu64 " chunks not repairable now  %s", sums.found,
           sums.repaired, sums.unrepaired, last ? "\n" : "");
    fflush(stdout);
}

static bool any_silent(const struct scrub *c)
{
    bool any = false;

    for (unsigned i = 0; i < c->s.n_stores; i++)
        any = any || (c->s.statuses[i] < 0 && !data_store_mute(&c->d.d, c->s.stores[i]));
    return any;
}

static void print_member(const struct scrub *c, unsigned i, const json_t *doc, int status)
{
    char when[32];

    if (!doc)
        printf("member %-5" PRIu64 " does not answer: %s\n", c->s.nodes[i], tc_strerror(status));
    else
        printf("member %-5" PRIu64 " %s: %" PRIu64 " damaged files found since its start%s; last read %s\n", c->s.nodes[i],
               json_is_true(json_object_get(doc, "running")) ? "reads its files" : "idle", json_u64(doc, "found", 0),
               json_u64(doc, "unrepaired", 0) ? ", its store is NOT repaired" : "",
               format_time(json_u64(doc, "ended", 0), when));
}

static void print_store(const struct scrub *c, unsigned i, const json_t *doc, int status)
{
    char when[32], bytes[16];

    if (!doc)
        printf("storage %-4" PRIu64 " does not answer%s: %s\n", c->s.nodes[i],
               data_store_mute(&c->d.d, c->s.stores[i]) ? " this machine" : "", tc_strerror(status));
    else
        printf("storage %-4" PRIu64 " %s: %" PRIu64 " chunks, %s read; ever %" PRIu64 " damaged blocks found, %" PRIu64
               " repaired; now %" PRIu64 " chunks not repairable; last complete scrub %s\n",
               c->s.nodes[i], json_is_true(json_object_get(doc, "running")) ? "scrubs" : "idle", json_u64(doc, "chunks", 0),
               format_bytes(json_u64(doc, "bytes", 0), bytes), json_u64(doc, "found", 0), json_u64(doc, "repaired", 0),
               json_u64(doc, "unrepaired", 0), format_time(json_u64(doc, "ended", 0), when));
}

static int print_all(const struct scrub *c)
{
    const struct scrub_servers *s = &c->s;
    int status = 0;

    for (unsigned i = 0; i < s->n; i++) {
        if ((i < s->n_stores && s->statuses[i] < 0) || json_u64(s->docs[i], "unrepaired", 0))
            status = 1;
    }
    if (c->json) {
        json_t *o = scrub_servers_json(s);

        json_dumpf(o, stdout, JSON_INDENT(2));
        putchar('\n');
        json_decref(o);
        return status;
    }
    for (unsigned i = s->n_stores; i < s->n; i++)
        print_member(c, i, s->docs[i], s->statuses[i]);
    for (unsigned i = 0; i < s->n_stores; i++)
        print_store(c, i, s->docs[i], s->statuses[i]);
    return status;
}

static void ask(struct scrub *c, const struct scrub_req *req)
{
    struct rpc_wait w;

    rpc_wait_begin(&w, c->d.env);
    scrub_servers_ask(&c->s, req, rpc_wait_done, &w);
    rpc_wait(&w);
}

static int scrub_stores(struct scrub *c)
{
    unsigned silent = 0;

    ask(c, &(struct scrub_req){.action = c->stop ? SCRUB_STOP : SCRUB_START, .rate = c->rate});
    while (c->wait && !c->stop && (scrub_servers_busy(&c->s) || (any_silent(c) && silent++ < SILENT_MAX))) {
        show_progress(c, false);
        usleep(250000);
        ask(c, &(struct scrub_req){.action = SCRUB_REPORT});
    }
    show_progress(c, true);
    return print_all(c);
}

/* ---- what lies below a path ---- */

/* Ask all stores for some chunks; returns how many blocks are unknown anywhere, and fills in what was read. */
static uint64_t scrub_chunks(struct scrub *c, uint64_t ino, uint64_t *indexes, uint32_t n, bool first)
{
    struct scrub_req req = {.action = SCRUB_CHUNKS, .ino = ino, .indexes = {indexes, n}};
    struct scrub_servers *s = &c->s;
    uint64_t unknown = 0;

    tool_scrub_ask(&c->d, s->endpoints, s->stores, s->n, &req, CHUNKS_TIMEOUT_MS, s->docs, s->statuses);
    for (unsigned i = 0; i < s->n; i++) {
        unknown += json_u64(s->docs[i], "unknown", 0);
        if (first) {
            c->blocks += json_u64(s->docs[i], "read_blocks", 0);
            c->found += json_u64(s->docs[i], "read_damaged", 0);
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

    for (uint32_t at = 0; (at = tool_chunk_from(&c->d, &f, at)) < f.chunks; at = MIN(at, UINT32_MAX - AT_ONCE) + AT_ONCE) {
        uint32_t n = MIN(f.chunks - at, (uint32_t)AT_ONCE);

        for (uint32_t i = 0; i < n; i++)
            indexes[i] = at + i;
        unknown = scrub_chunks(c, f.ino, indexes, n, true);
        for (int i = 0; i < REPAIR_TRIES && unknown && c->wait; i++) {
            usleep(250000);
            unknown = scrub_chunks(c, f.ino, indexes, n, false);
        }
        if (unknown && !c->json)
            printf("%s: chunks %" PRIu32 " to %" PRIu32 ": %" PRIu64 " damaged blocks are not repaired\n", path, at,
                   at + n - 1, unknown);
        c->left += unknown;
        c->chunks += n;
    }
}

static int scrub_file(struct scrub *c, const char *path)
{
    struct data_file f;
    int status;

    if (access(path, F_OK) < 0 && errno == ENOENT)
        return 0; /* removed meanwhile */
    if (!tool_file_open(c->d.cli, path, &f, &status))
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
        return cli_failed(c->d.cli, "%s: not on a Tercet mount", path);
    walking = c;
    status = nftw(path, visit, 16, FTW_PHYS | FTW_MOUNT);
    if (status < 0)
        return cli_failed(c->d.cli, "%s: %s", path, strerror(errno));
    if (status > 0)
        return status;
    if (c->json)
        printf("{\"files\": %" PRIu64 ", \"chunks\": %" PRIu64 ", \"blocks_read\": %" PRIu64 ", \"found\": %" PRIu64
               ", \"repaired\": %" PRIu64 ", \"left\": %" PRIu64 ", \"unanswered\": %" PRIu64 "}\n",
               c->files, c->chunks, c->blocks, c->found, c->found - MIN(c->left, c->found), c->left, c->failed);
    else
        printf("%" PRIu64 " files, %" PRIu64 " chunks, %" PRIu64 " blocks read on %u stores: %" PRIu64
               " damaged, %" PRIu64 " repaired, %" PRIu64 " left%s\n",
               c->files, c->chunks, c->blocks, c->s.n, c->found, c->found - MIN(c->left, c->found), c->left,
               c->failed ? "; some stores did not answer" : "");
    return c->left || c->failed ? 1 : 0;
}

int cmd_scrub(int argc, char **argv)
{
    struct scrub c = {0};
    bool no_wait = false;
    const char *servers = NULL;
    uint64_t rate = 0;
    const struct cli_option options[] = {
        OPTION_JSON(&c.json),
        {.name = "no-wait", .text = "begin, and do not wait for the end", .flag = &no_wait},
        {.name = "stop", .text = "end the scrub of the stores", .flag = &c.stop},
        {.name = "rate", .value = "N", .text = "MiB a second and store, for this time (as configured)", .number = &rate},
        OPTION_SERVERS(&servers),
        {0},
    };
    struct cli cli = {
        .program = "tercet scrub",
        .synopsis = "[--config=FILE | --servers=LIST] [OPTION...] [PATH | node N]",
        .summary = "Reads data from the disks, all of it (and the files of metadata members), one storage node's, or that of a\n"
                   "file or directory, and checks it.\n"
                   "Stores repair from the other copies what they find damaged. Exit status 1: something is not repaired, or\n"
                   "a store does not answer.",
        .options = options,
        .config = true,
    };
    uint64_t node = 0;
    int status = 0;

    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args == 2 && !strcmp(cli.args[0], "node"))
        node = cli.args[1][strspn(cli.args[1], "0123456789")] ? 0 : strtoull(cli.args[1], NULL, 10);
    else if (cli.n_args > 1)
        return cli_usage_error(&cli, "a PATH, or node N, or nothing; see --help");
    if (cli.n_args == 2 && !node)
        return cli_usage_error(&cli, "node %s: not a number", cli.args[1]);
    c.wait = !no_wait;
    c.rate = rate << 20;
    if (tool_data_open(&cli, servers, &c.d, &status)) {
        tool_stores_probe(&c.d, false);
        scrub_servers_init(&c.s, &c.d.d, node, !cli.n_args);
        if (!c.s.n_stores)
            status = cli_failed(&cli, "there is no such storage node");
        else
            status = cli.n_args == 1 ? scrub_path(&c, cli.args[0]) : scrub_stores(&c);
        scrub_servers_fini(&c.s);
    }
    tool_data_close(&c.d);
    return status;
}
