/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet snapshot diff DIR OLD NEW: lists the paths that were added, removed, changed and renamed between two snapshots of a directory, in
 * sorted order, as text or JSON. The comparison is the one that mirroring uses (mirror/plan/diff.h) and works through the mount. It uses
 * the cluster's index of changes if it can; --walk makes it compare every directory instead.
 */
#include <fcntl.h>

#include "cli/files/cmd_snapshot.h"
#include "control/mount_path.h"
#include "mirror/plan/diff.h"

struct change {
    const char *kind;
    char *path, *from;
    bool is_dir, changed;
};

static int open_snapshot(struct cli *cli, const char *dir, const char *name)
{
    char *path = mount_snapshot_path(cli, dir, name);
    int fd = path ? open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;

    if (path && fd < 0 && errno == ENOENT)
        (void)cli_fail(cli, FAIL_NOT_FOUND, "%s is in no snapshot named %s; see tercet snapshot list", cli_quote(dir), cli_quote(name));
    else if (path && fd < 0)
        (void)snapshot_failed(cli, dir, name, errno);
    free(path);
    return fd;
}

/* A name that was removed and added again is listed in that order. */
static int by_path(const void *left, const void *right)
{
    const struct change *a = left, *b = right;
    int order = strcmp(a->path, b->path);

    return order ? order : (strcmp(b->kind, "removed") == 0) - (strcmp(a->kind, "removed") == 0);
}

static size_t list_changes(const struct plan *p, struct change *ret)
{
    size_t n = 0;

    for (uint32_t i = 0; i < p->n; i++) {
        const struct item *it = &p->items[i];
        bool changed = it->flags & (ITEM_CHANGED | ITEM_PATCH);
        const char *kind = !item_in(it, OLD) ? "added" : !item_in(it, NEW) ? "removed" : item_moves(it) ? "renamed" : "changed";

        if (changed || strcmp(kind, "changed") != 0)
            ret[n++] = (struct change){kind, plan_path(p, i, item_in(it, NEW)), item_moves(it) ? plan_path(p, i, OLD) : NULL,
                                       S_ISDIR(it->attrs.mode), changed};
    }
    qsort(ret, n, sizeof(*ret), by_path);
    return n;
}

static void print_line(const struct change *c)
{
    const char *slash = c->is_dir ? "/" : "";

    if (c->from)
        printf("%-8s %s%s -> %s%s\n", c->kind, cli_quote(c->from), slash, cli_quote(c->path), slash);
    if (!c->from || c->changed)
        printf("%-8s %s%s\n", c->from ? "changed" : c->kind, cli_quote(c->path), slash);
}

static json_t *change_json(const struct change *c)
{
    json_t *o = json_pack("{s:s,s:o,s:b}", "change", c->kind, "path", json_name(c->path), "directory", c->is_dir);

    if (c->from) {
        json_object_set_new(o, "from", json_name(c->from));
        json_object_set_new(o, "changed", json_boolean(c->changed));
    }
    return o;
}

static void print_changes(const struct plan *p, const struct diff_facts *facts, bool json)
{
    struct change *changes = tc_calloc(p->n, sizeof(*changes));
    size_t n = list_changes(p, changes);
    json_t *list = json ? json_array() : NULL;

    for (size_t i = 0; i < n; i++) {
        if (json)
            json_array_append_new(list, change_json(&changes[i]));
        else
            print_line(&changes[i]);
        free(changes[i].path);
        free(changes[i].from);
    }
    if (json)
        json_print(json_pack("{s:s,s:o}", "method", facts->indexed ? "index" : "walk", "changes", list));
    free(changes);
}

int snapshot_diff(struct context *c)
{
    struct cli *cli = c->cli;
    const char *dir = cli->args[0];
    struct diff_request req = {.top = {-1, -1}, .walk = snapshot_options.walk, .exact = true};
    struct diff_facts facts;
    struct plan plan = {0};
    int status = CLI_FAILED;

    for (int i = 1; i < cli->n_args; i++) {
        if (strcmp(cli->args[i], ".") == 0 || strcmp(cli->args[i], "..") == 0)
            return cli_usage_error(cli, "%s is not the name of a snapshot", cli_quote(cli->args[i]));
    }
    req.top[OLD] = open_snapshot(cli, dir, cli->args[1]);
    req.top[NEW] = req.top[OLD] < 0 ? -1 : open_snapshot(cli, dir, cli->args[2]);
    if (req.top[NEW] >= 0)
        status = diff_compute(&req, &plan, &facts) < 0 ? cli_fail(cli, mirror_failure(), "%s: %s", cli_quote(dir), mirror_error()) : 0;
    if (req.top[NEW] >= 0 && status == CLI_OK) {
        print_changes(&plan, &facts, c->json);
        if (facts.hidden)
            cli_note(cli, "directories with their own keys were not compared, because these snapshots exclude them");
    }
    plan_fini(&plan);
    close_fd(&req.top[OLD]);
    close_fd(&req.top[NEW]);
    return status;
}
