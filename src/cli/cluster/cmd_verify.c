/* SPDX-License-Identifier: Apache-2.0 */
/* tercet verify FILE: every copy of every block of a file is read and compared (admin/verify.c). */
#include <inttypes.h>
#include <stdio.h>

#include "data.h"

static int finish(const struct verify *v, const char *path, bool json)
{
    bool same = verify_same(v), ok = verify_ok(v);
    const json_t *p;
    size_t i;

    if (json) {
        json_t *o = verify_json(v, path);

        json_dumpf(o, stdout, JSON_INDENT(2));
        putchar('\n');
        json_decref(o);
        return ok ? 0 : 1;
    }
    json_array_foreach(v->problems, i, p)
    {
        if (i < 20)
            printf("  chunk %" PRIu64 " block %" PRIu64 " on storage %" PRIu64 ": %s\n", json_u64(p, "chunk", 0),
                   json_u64(p, "block", 0), json_u64(p, "node", 0), json_text(p, "what", "?"));
    }
    tool_print_mute(&v->c.d);
    printf("%s: %s: %" PRIu32 " chunks, %" PRIu64 " blocks, %" PRIu64 " copies read; %" PRIu64 " damaged, %" PRIu64
           " older, %" PRIu64 " with clashing contents; %" PRIu64 " copies of chunks not answered for; %" PRIu64
           " blocks without a good copy\n",
           path, ok ? "all copies are alike" : same ? "NOT ALL COPIES ANSWER, those that do are alike" : "DIFFERENT",
           v->c.file.chunks, v->blocks, v->read, v->damaged, v->behind, v->clash,
           v->unanswered, v->lost);
    return ok ? 0 : 1;
}

int cmd_verify(int argc, char **argv)
{
    struct tool_data d;
    struct data_file f;
    bool json = false;
    const char *servers = NULL;
    char *members;
    const struct cli_option options[] = {
        OPTION_JSON(&json),
        OPTION_SERVERS(&servers),
        {0},
    };
    struct cli cli = {
        .program = "tercet verify",
        .synopsis = "[--config=FILE | --servers=LIST] [--json] FILE",
        .summary = "Reads all copies of a file and compares versions, checksums and bytes. Copies of a file that is being\n"
                   "written differ for a moment. Exit status 1: some differ, are damaged, or do not answer.",
        .options = options,
        .config = true,
    };
    int status = 0;

    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args != 1)
        return cli_usage_error(&cli, "exactly one FILE is needed; see --help");
    members = tool_servers_of(&cli, servers, cli.args[0]);
    if (tool_data_open(&cli, members, &d, &status) && tool_file_open(&cli, cli.args[0], &f, &status)) {
        struct verify *v = verify_new(&f);

        tool_copies_run(&d, &v->c);
        status = finish(v, cli.args[0], json);
        verify_free(v);
    }
    tool_data_close(&d);
    free(members);
    return status;
}
