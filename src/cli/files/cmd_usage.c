/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet usage DIR...: prints the total apparent size and the number of files and directories below each directory, as text or JSON. The
 * metadata leader maintains these totals (PROTOCOL 15.1), so the time does not depend on the size of the tree.
 */
#include <inttypes.h>
#include <stdio.h>

#include "cli/files/cluster_query.h"

/* With --json, the result is appended to @list. */
static void show(const struct context *c, const char *dir, const struct usage_res *res, json_t *list)
{
    const struct usage_item *i = &res->items.items[0];
    char bytes[16], files[32], dirs[32];

    ASSERT(i);
    if (c->json) {
        json_t *o = json_pack("{s:o,s:b}", "directory", json_name(dir), "counting", res->counting);

        if (!res->counting)
            json_object_update_new(o, json_pack("{s:I,s:I,s:I}", "bytes", (json_int_t)i->bytes, "files", (json_int_t)i->files,
                                                "directories", (json_int_t)i->dirs));
        json_array_append_new(list, o);
        return;
    }
    if (c->cli->n_args > 1)
        printf("%s: ", cli_quote(dir));
    if (res->counting)
        printf("not available yet; the initial count of the cluster is %" PRIu64 "%% complete\n",
               res->inodes ? MIN(res->counted * 100 / res->inodes, 99u) : 0);
    else
        printf("%s in %s file%s and %s director%s\n", format_bytes(i->bytes, bytes), format_count(i->files, files), plural(i->files),
               format_count(i->dirs, dirs), i->dirs == 1 ? "y" : "ies");
}

static int usage_of(struct context *c, const char *dir, json_t *list)
{
    struct cluster_query s;
    struct usage_res res = {0};
    int r = cluster_query_open(&s, c, dir);

    if (r == 0)
        r = cluster_query_usage(&s, &(struct usage_req){.ino = s.ino}, &res);
    if (r == 0)
        r = res.items.n == 1 ? tc_error_from_wire(res.items.items[0].status) : -TC_E_BAD_MESSAGE;
    if (r == 0)
        show(c, dir, &res, list);
    else
        r = usage_query_failed(c, dir, r);
    cluster_query_close(&s);
    return r;
}

static int run(struct context *c)
{
    json_t *list = c->json ? json_array() : NULL;
    int status = 0;

    for (int i = 0; i < c->cli->n_args; i++) {
        int r = usage_of(c, c->cli->args[i], list);

        status = MAX(status, r);
    }
    if (list)
        json_print(list);
    return status;
}

const struct family usage_command = {
    .name = "usage",
    .brief = "show the size and file count of a directory tree",
    .summary = "Show the total size and the number of files and directories below each DIR. Unlike du, it answers immediately\n"
               "for a tree of any size. It adds up apparent sizes and counts hard links once. Writes from the last second or two\n"
               "may not be included yet.",
    .examples = "tercet usage /mnt/tercet/home/*",
    .commands = ONE_ROW(.args = "DIR...", .options = "servers", .needs = NEEDS_MOUNT, .run = run),
};
