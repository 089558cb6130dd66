/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet meta dump: a dump (common/store/dump_file.h) is read piece by piece from a view
 * that the leader took, while the cluster keeps running.
 */
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/tercet.h"
#include "common/auth/own_key.h"
#include "common/host/atomic_file.h"
#include "common/store/dump_file.h"

#define PIECE_MS 10000
#define DUMP_TRIES 5 /* each is ended by the loss of the server that it reads from */
#define DUMP_REFUSED "a dump requires the cluster key, or a client key created with --admin"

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
static int dump_rows(struct fiber *f, const char *endpoint, const struct dump_res *view, const struct genesis *g, struct out *o)
{
    struct dump_req req = {.id = view->id};
    const struct rpc_request piece = {.type = MSG_DUMP, .body = &req, .timeout_ms = PIECE_MS};
    const size_t mark = fiber_mark(f);
    struct buf *from = NULL;
    bool more = true;
    int r = 0;

    while (r == 0 && more && !o->err) {
        struct dump_res res;

        r = rpc_ask_one(f, endpoint, &piece, &res);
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
        fiber_release(f, mark);
    }
    buf_unref(from);
    return r;
}

/* One try. *@ret_begun: a leader has opened a view. Returns 0 or -TC_E_x. */
static int dump_once(struct context *c, struct out *o, bool *ret_begun)
{
    const struct leader_request begin = {.type = MSG_DUMP, .body = &(struct dump_req){0}};
    struct dump_res res;
    struct genesis g;
    int r = context_ask(c, &begin, &res);

    if (r == 0 && c->reply.found.leader < 0)
        r = -TC_E_PERM;
    *ret_begun = r == 0;
    if (r == 0)
        r = wire_decode(slice_of(res.genesis.p, res.genesis.n), &genesis_schema, &c->arena, &g);
    if (r == 0)
        r = dump_rows(c->f, c->members.endpoints[c->reply.found.leader], &res, &g, o);
    if (r == 0 && o->writer.sum)
        out_write_buf(o, dump_writer_tail(&o->writer));
    if (r == 0 && !o->err)
        fprintf(stderr, "Dumped %" PRIu64 " rows (%" PRIu64 " bytes) as of log entry %" PRIu64 ".\n", o->writer.rows, o->bytes,
                res.index);
    dump_writer_fini(&o->writer);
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

static int dump_to(struct context *c, struct out *o, const char *name)
{
    unsigned tries = 0;
    bool begun, lost;
    int r;

    do {
        r = dump_once(c, o, &begun);
        lost = r == -TC_E_UNREACHABLE || r == -TC_E_DEADLINE || r == -TC_E_STALE;
    } while (begun && lost && !o->err && ++tries < DUMP_TRIES && out_rewind(o));
    if (r == -TC_E_PERM || (!begun && lost && own_key_refusal()))
        return cli_fail(c->cli, FAIL_KEY, DUMP_REFUSED);
    if (!begun && lost)
        return cli_fail(c->cli, FAIL_NO_LEADER, "the metadata cluster has no leader; see `tercet status`");
    if (o->err)
        return cli_fail(c->cli, failure_of(o->err), "%s: %s", name, strerror(o->err));
    return r == 0 ? 0
                  : cli_fail(c->cli, failure_of(r), "the dump was interrupted: %s%s", tc_strerror(r),
                             r == -TC_E_BUSY ? " (another dump is in progress)" : "; run it again");
}

/* A device or a pipe, which a file of that name must not replace. */
static int dump_into(struct context *c, const char *file)
{
    struct out o = {.fd = open(file, O_WRONLY | O_CLOEXEC)};
    int status;

    if (o.fd < 0)
        return cli_fail_on(c->cli, file, errno);
    status = dump_to(c, &o, file);
    close(o.fd);
    return status;
}

int meta_dump(struct context *c)
{
    const struct cli *cli = c->cli;
    const char *file = cli->n_args ? cli->args[0] : NULL;
    struct out o = {.fd = STDOUT_FILENO};
    struct atomic_file dump;
    struct stat st;
    int status, r;

    if (!file || strcmp(file, "-") == 0) {
        if (isatty(STDOUT_FILENO))
            return cli_usage_error(cli, "refusing to write a binary dump to a terminal; give a FILE or redirect the output");
        json_output_disable();
        return dump_to(c, &o, "standard output");
    }
    if (stat(file, &st) == 0 && !S_ISREG(st.st_mode))
        return dump_into(c, file);
    r = atomic_file_begin(&dump, AT_FDCWD, file, (struct atomic_file_options){.secret = true});
    if (r < 0)
        return cli_fail_on(cli, file, r);
    o = (struct out){.fd = dump.fd, .own = true};
    status = dump_to(c, &o, file);
    if (status != 0) {
        atomic_file_abort(&dump);
        return status;
    }
    r = atomic_file_commit(&dump);
    return r < 0 ? cli_fail_on(cli, file, r) : 0;
}
