/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet meta dump, and the command line of all that keeps the metadata. A dump (common/store/dump_file.h) is read piece by piece from a
 * view that the leader took, while the cluster keeps running.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/cluster/meta_load.h"
#include "cli/tercet.h"
#include "common/auth/own_key.h"
#include "common/env/os_env.h"
#include "common/store/dump_file.h"

#define PIECE_MS 10000
#define DUMP_TRIES 5 /* each is ended by the loss of the server that it reads from */
#define DUMP_REFUSED "a dump requires the cluster key, or a client key created with --admin"

/* ---- dump ---- */

struct out {
    int fd;
    struct dump_writer writer;
    uint64_t bytes;
    int err; /* errno */
    bool own; /* a temporary file, which can be emptied for another try */
};

static void out_write(struct out *o, const void *data, size_t len)
{
    const uint8_t *p = data;

    o->bytes += len;
    while (len > 0 && !o->err) {
        ssize_t n = write(o->fd, p, len);

        if (n < 0 && errno != EINTR)
            o->err = errno;
        if (n > 0) {
            p += n;
            len -= (size_t)n;
        }
    }
}

/* Takes @b. */
static void out_write_buf(struct out *o, struct buf *b)
{
    out_write(o, b->data, b->len);
    buf_unref(b);
}

/* The head and all rows of @view, which only the server at @endpoint has. Nothing is written before the first rows have come.
 * Returns 0 or -TC_E_x. */
static int dump_rows(struct env *env, const char *endpoint, const struct dump_res *view, const struct genesis *g, struct out *o)
{
    struct dump_req req = {.id = view->id};
    const struct rpc_request piece = {.type = MSG_DUMP, .body = &req, .timeout_ms = PIECE_MS};
    struct buf *from = NULL;
    bool more = true;
    int r = 0;

    while (r == 0 && more && !o->err) {
        struct wire_arena a = {0};
        struct rpc_answer answer;
        struct dump_res res;

        rpc_ask(env, &endpoint, 1, &piece, &answer);
        r = answer.status;
        if (r == 0)
            r = wire_decode(answer.body, &dump_res_schema, &a, &res);
        if (r == 0) {
            if (!from)
                out_write_buf(o, dump_writer_head(&o->writer, view, g->cluster));
            out_write(o, res.rows.p, res.rows.n);
            dump_writer_rows(&o->writer, res.rows, res.count);
            more = res.next.n > 0;
            buf_unref(from);
            from = buf_copy(res.next.p, res.next.n);
            req.from = (struct wire_bin){from->data, from->len};
        }
        wire_arena_fini(&a);
        rpc_answers_fini(&answer, 1);
    }
    buf_unref(from);
    return r;
}

/* One try. *@ret_begun: a leader has opened a view. Returns 0 or -TC_E_x. */
static int dump_once(struct env *env, struct tool_members *m, struct out *o, bool *ret_begun)
{
    const struct leader_request begin = {.type = MSG_DUMP, .body = &(struct dump_req){0}};
    struct wire_arena a = {0};
    struct leader_reply reply;
    struct dump_res res;
    struct genesis g;
    int r = leader_ask(env, m, &begin, &reply);

    if (r == 0 && reply.found.leader < 0)
        r = -TC_E_PERM;
    *ret_begun = r == 0;
    if (r == 0)
        r = wire_decode(reply.answer.body, &dump_res_schema, &a, &res);
    if (r == 0)
        r = wire_decode(slice_of(res.genesis.p, res.genesis.n), &genesis_schema, &a, &g);
    if (r == 0)
        r = dump_rows(env, m->endpoints[reply.found.leader], &res, &g, o);
    if (r == 0 && o->writer.sum)
        out_write_buf(o, dump_writer_tail(&o->writer));
    if (r == 0 && !o->err)
        fprintf(stderr, "Dumped %" PRIu64 " rows (%" PRIu64 " bytes) as of log entry %" PRIu64 ".\n", o->writer.rows, o->bytes,
                res.index);
    dump_writer_fini(&o->writer);
    wire_arena_fini(&a);
    leader_reply_fini(&reply);
    return r;
}

/* False: what was written cannot be taken back. */
static bool out_rewind(struct out *o)
{
    if (o->bytes > 0 && (!o->own || ftruncate(o->fd, 0) < 0 || lseek(o->fd, 0, SEEK_SET) < 0))
        return false;
    o->bytes = 0;
    return true;
}

static int dump_to(const struct cli *cli, struct env *env, struct tool_members *m, struct out *o, const char *name)
{
    unsigned tries = 0;
    bool begun, lost;
    int r;

    do {
        r = dump_once(env, m, o, &begun);
        lost = r == -TC_E_UNREACHABLE || r == -TC_E_DEADLINE || r == -TC_E_STALE;
    } while (begun && lost && !o->err && ++tries < DUMP_TRIES && out_rewind(o));
    if (!begun && lost)
        return cli_failed(cli, "%s", own_key_refusal() ? DUMP_REFUSED : "the metadata cluster has no leader; see `tercet status`");
    if (o->err)
        return cli_failed(cli, "%s: %s", name, strerror(o->err));
    if (r == -TC_E_PERM)
        return cli_failed(cli, DUMP_REFUSED);
    return r == 0 ? 0
                  : cli_failed(cli, "the dump was interrupted: %s%s", tc_strerror(r),
                               r == -TC_E_BUSY ? " (another dump is in progress)" : "; run it again");
}

/* A device or a pipe, which a file of that name must not replace. */
static int dump_into(const struct cli *cli, struct env *env, struct tool_members *m, const char *file)
{
    struct out o = {.fd = open(file, O_WRONLY | O_CLOEXEC)};
    int status;

    if (o.fd < 0)
        return cli_failed(cli, "%s: %s", cli_quote(file), strerror(errno));
    status = dump_to(cli, env, m, &o, file);
    close(o.fd);
    return status;
}

static int dump_run(const struct cli *cli, struct env *env, struct tool_members *m, const char *file)
{
    struct out o = {.fd = STDOUT_FILENO};
    struct stat st;
    char *tmp;
    int status;

    if (!file || strcmp(file, "-") == 0) {
        if (isatty(STDOUT_FILENO))
            return cli_usage_error(cli, "refusing to write a binary dump to a terminal; give a FILE or redirect the output");
        json_output_disable();
        return dump_to(cli, env, m, &o, "standard output");
    }
    if (stat(file, &st) == 0 && !S_ISREG(st.st_mode))
        return dump_into(cli, env, m, file);
    tmp = tc_asprintf("%s.tmp", file);
    o.own = true;
    o.fd = open(tmp, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (o.fd < 0) {
        status = cli_failed(cli, "%s: %s", tmp, strerror(errno));
    } else {
        status = dump_to(cli, env, m, &o, tmp);
        if (status == 0 && (fsync(o.fd) < 0 || rename(tmp, file) < 0))
            status = cli_failed(cli, "%s: %s", cli_quote(file), strerror(errno));
        if (status != 0)
            (void)unlink(tmp);
        close(o.fd);
    }
    free(tmp);
    return status;
}

/* ---- the verbs ---- */

/* The word behind `meta`, wherever options stand; NULL. */
static const char *meta_verb(int argc, char **argv)
{
    for (int i = 1; i < argc; i++) {
        if (argv[i][0] != '-')
            return argv[i];
        if (strcmp(argv[i], "--config") == 0 || strcmp(argv[i], "--id") == 0 || strcmp(argv[i], "--placement") == 0)
            i++;
    }
    return NULL;
}

bool cmd_meta_keeps(int argc, char **argv)
{
    static const char *const own[] = {"backup", "dump", "load", "checkpoint", "recover"};
    const char *verb = meta_verb(argc, argv);

    for (size_t i = 0; verb && i < ARRAY_SIZE(own); i++)
        if (strcmp(verb, own[i]) == 0)
            return true;
    return false;
}

int cmd_meta_keep(int argc, char **argv)
{
    bool json = false, sure = false, as_dumped = false;
    enum placement placement = PLACEMENT_AUTO;
    const char *whose = NULL;
    uint64_t id = 0;
    const struct cli_option options[] = {
        OPTION_JSON(&json),
        {.name = "id", .value = "N", .text = "recover: the ID of the surviving metadata server", .number = &id},
        {.name = "yes-i-lose-data", .text = "recover: confirm that recent changes may be lost", .flag = &sure},
        {.name = "placement", .value = "own|nodes", .text = "load, recover: trust the data placement in the restored metadata (own) or on "
         "the storage nodes (nodes)",
         .string = &whose},
        {.name = "as-dumped", .text = "load: restore the dump even if the storage nodes hold newer metadata", .flag = &as_dumped},
        {0},
    };
    struct cli cli = {
        .program = "tercet meta",
        .synopsis = "backup | dump [FILE] | load FILE | checkpoint | recover --id=N --yes-i-lose-data",
        .summary = "Back up and recover the metadata.\n"
                   "  backup      back up the metadata onto the data disks now; see `tercet rebuild` for how to use it\n"
                   "  dump        write a consistent dump to FILE or standard output while the cluster is running\n"
                   "  load        restore a dump, or the newer metadata on the storage nodes, into unformatted metadata\n"
                   "              servers; start the storage nodes first\n"
                   "  checkpoint  flush the committed log to each server's database, which shortens its next restart\n"
                   "  recover     after a majority of the metadata servers is permanently lost, restart the metadata\n"
                   "              cluster from one survivor; run it on that host while its daemon is stopped",
        .options = options,
        .config = true,
        .examples = "tercet meta backup\n"
                    "tercet meta dump /backup/tercet.dump\n"
                    "tercet meta load /backup/tercet.dump    # into new, empty metadata servers\n"
                    "tercet meta checkpoint\n"
                    "tercet meta recover --id=1              # show what would be lost, without changing anything",
    };
    struct tool_members m;
    struct env *env = NULL;
    const char *verb;
    int status = 0;

    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args < 1 || cli.n_args > 2)
        return cli_usage_error(&cli, "expected one subcommand and at most one file");
    verb = cli.args[0];
    if (cli.n_args != 2 && strcmp(verb, "load") == 0)
        return cli_usage_error(&cli, "load takes the dump file to restore");
    if (cli.n_args == 2 && strcmp(verb, "load") != 0 && strcmp(verb, "dump") != 0)
        return cli_usage_error(&cli, "unexpected argument %s; see --help", cli_quote(cli.args[1]));
    if (whose && strcmp(whose, "own") != 0 && strcmp(whose, "nodes") != 0)
        return cli_usage_error(&cli, "invalid --placement=%s: expected own or nodes", whose);
    if (whose)
        placement = strcmp(whose, "own") == 0 ? PLACEMENT_OWN : PLACEMENT_NODES;
    if (!(strcmp(verb, "load") == 0 || strcmp(verb, "recover") == 0 ? tool_members_open : tool_cluster_open)(&cli, NULL, &m, &status))
        return status;
    if (os_env_new(&(struct os_env_options){.threads = 1}, &env) < 0)
        status = cli_failed(&cli, "cannot initialize the event loop");
    else if (strcmp(verb, "backup") == 0)
        status = meta_backup(&cli, env, &m, json);
    else if (strcmp(verb, "dump") == 0)
        status = dump_run(&cli, env, &m, cli.n_args == 2 ? cli.args[1] : NULL);
    else if (strcmp(verb, "load") == 0)
        status = meta_load_file(&cli, env, &m, cli.args[1], placement, as_dumped);
    else if (strcmp(verb, "checkpoint") == 0)
        status = meta_checkpoint(&cli, env, &m, json);
    else
        status = meta_recover(&cli, env, &m, (uint32_t)MIN(id, (uint64_t)UINT32_MAX), sure, placement);
    os_env_free(env);
    tool_members_fini(&m);
    return status;
}
