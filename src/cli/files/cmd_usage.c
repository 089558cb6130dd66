/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet usage DIR...: prints the total apparent size and the number of files and directories below each directory, as text or JSON. The
 * metadata leader maintains these totals (PROTOCOL 15.1), so the time does not depend on the size of the tree.
 */
#include "cli/files/cmd_usage.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "cli/tercet.h"
#include "control/mount_request.h"

int usage_ask(struct context *c, const char *dir, const struct usage_req *req, struct usage_res *res)
{
    bool through_mount = dir && !c->env && geteuid() != 0 && !c->servers && !c->cli->key && !c->cli->config_given;
    int fd = through_mount ? open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
    int r = fd < 0 ? 1 : mount_request(fd, MSG_USAGE, req, res);

    close_fd(&fd);
    if (r != 1) /* Mounts of earlier releases do not pass this request on. */
        return r;
    r = c->env ? 0 : tool_dir_open(c, dir, &(uint64_t){0});
    return r ? r : context_ask(c, &(struct leader_request){.type = MSG_USAGE, .body = req}, res);
}

int usage_failed(const struct context *c, const char *dir, int err)
{
    if (err > 0)
        return err;
    if (err == -TC_E_NOENT && dir)
        return cli_fail(c->cli, FAIL_NOT_FOUND, "%s: the directory is being deleted", cli_quote(dir));
    if (err == -TC_E_PERM && !c->env) /* The mount has refused, so no key is involved. */
        return cli_fail_on(c->cli, dir, err);
    return context_failed(c, dir ? cli_quote(dir) : "cannot list the quotas", err);
}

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
    struct usage_req req = {0};
    struct usage_res res = {0};
    int r = tool_dir_inode(c->cli, dir, &req.ino);

    if (r == 0)
        r = usage_ask(c, dir, &req, &res);
    if (r == 0)
        r = res.items.n == 1 ? tc_error_from_wire(res.items.items[0].status) : -TC_E_BAD_MESSAGE;
    if (r == 0)
        show(c, dir, &res, list);
    else
        r = usage_failed(c, dir, r);
    context_close(c); /* The next directory may be on another cluster. */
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
