/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet trash: manages the trash, in which deleted and overwritten files stay until their directory's retention period expires. This file
 * parses the command line and implements three subcommands: `list` shows what was deleted at or below a path, `empty` deletes the trash of
 * a directory tree permanently, and `keep` shows or sets the retention. `restore` is in trash_restore.c. All requests go through the mount,
 * with the caller's permissions. trash_keep_read(), which parses a retention, is exported for other commands.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/files/trash.h"

static struct trash trash;
static const char *since;

/* ---- list ---- */

/* Removes the entries that --since and --id exclude. */
static void entries_select(const struct trash *t, struct trash_entries *l)
{
    size_t kept = 0;

    for (size_t i = 0; i < l->n; i++) {
        if (l->items[i].removed >= t->since && (!t->id || l->items[i].id == t->id))
            l->items[kept++] = l->items[i];
        else
            trash_entry_free(&l->items[i]);
    }
    l->n = kept;
}

static int read_below(struct trash *t, int fd, const char *dir, struct trash_entries *l)
{
    int r = trash_read(fd, (struct trash_list_req){.since = t->since}, l);

    entries_select(t, l);
    return r ? trash_refused(t, dir, r) : 0;
}

/* @path is no existing directory. Reads the content of the newest deleted directory with that path, or the versions of the file. */
static int read_deleted(struct trash *t, const char *path, struct trash_entries *l)
{
    struct trash_found found;
    int status = trash_find(t, path, &found);

    if (status == 0 && found.entries.n == 0 && access(path, F_OK) < 0) {
        status = cli_fail(t->cli, FAIL_NOT_FOUND, "%s does not exist, and is not in the trash", cli_quote(path));
    } else if (status == 0 && found.entries.n && S_ISDIR(found.entries.items[0].mode)) {
        status = trash_read_deleted(&found.entries.items[0], NULL, l);
        status = status ? trash_refused(t, path, status) : 0;
    } else if (status == 0) {
        *l = found.entries;
        found.entries = (struct trash_entries){0};
    }
    trash_found_free(&found);
    entries_select(t, l);
    return status;
}

static const char *kind_of(uint32_t mode)
{
    return S_ISDIR(mode) ? "directory" : S_ISREG(mode) ? "file" : S_ISLNK(mode) ? "symlink" : "special";
}

static void print_json(const struct trash_entries *l, const char *dir)
{
    json_t *list = json_array();

    for (size_t i = 0; i < l->n; i++) {
        const struct trash_entry *it = &l->items[i];
        json_t *one = json_pack("{s:o, s:s, s:I, s:f, s:f, s:I, s:o}", "path", json_name(it->path), "type", kind_of(it->mode), "bytes",
                                (json_int_t)it->bytes, "removed", (double)it->removed / 1e9, "until", (double)it->until / 1e9, "id",
                                (json_int_t)it->id, "by", json_name(it->client));

        if (it->user)
            json_object_set_new(one, "by_user", json_name(it->user));
        if (it->has_uid)
            json_object_set_new(one, "by_uid", json_integer(it->uid));
        if (S_ISDIR(it->mode))
            json_object_set_new(one, "files", json_integer((json_int_t)it->files));
        if (it->superseded)
            json_object_set_new(one, "superseded", json_real((double)it->superseded / 1e9));
        json_array_append_new(list, one);
    }
    json_print(json_pack("{s:o, s:I, s:o}", "directory", json_name(dir), "keep_seconds", (json_int_t)l->keep, "removed", list));
}

static void print_lines(const struct trash_entries *l)
{
    char at[32], bytes[16];
    int width = 2;

    for (size_t i = 0; i < l->n; i++)
        width = MAX(width, (int)strlen(cli_printable(l->items[i].by)));
    printf("%-25s  %10s  %-*s  %s\n", "DELETED", "SIZE", width, "BY", "PATH");
    for (size_t i = 0; i < l->n; i++) {
        const struct trash_entry *it = &l->items[i];

        printf("%-25s  %10s  %-*s  %s", format_time(it->removed, at), format_bytes(it->bytes, bytes), width,
               !*it->by ? "-" : cli_printable(it->by), cli_quote(it->path));
        if (S_ISDIR(it->mode))
            printf("/ (%" PRIu64 " %s)", it->files, it->files == 1 ? "file" : "files");
        if (it->superseded)
            printf(" (previous version of %s)", format_time(it->version_time, at));
        putchar('\n');
    }
}

static int do_list(struct trash *t, int n, char **dirs)
{
    const char *dir = n ? dirs[0] : ".";
    struct trash_entries l = {0};
    char text[DURATION_TEXT];
    struct stat st;
    int fd = -1, status;

    if (stat(dir, &st) == 0 && S_ISDIR(st.st_mode)) {
        fd = mount_dir_open(t->cli, dir, NULL);
        status = fd < 0 ? CLI_FAILED : read_below(t, fd, dir, &l);
    } else {
        status = read_deleted(t, dir, &l);
    }
    if (l.n)
        qsort(l.items, l.n, sizeof *l.items, trash_newest_first);
    if (status == 0 && t->json)
        print_json(&l, dir);
    else if (status == 0 && l.n)
        print_lines(&l);
    else if (status == 0 && t->id)
        printf("No entry in the trash of %s matches.\n", cli_quote(dir));
    else if (status == 0 && l.keep)
        printf("%s. Files deleted from %s are kept for %s.\n",
               t->since ? "Nothing in the trash was deleted since then" : "The trash is empty", cli_quote(dir),
               format_duration(l.keep, NS_PER_S, text));
    else if (status == 0)
        printf("The trash is disabled for %s; enable it with tercet trash keep.\n", cli_quote(dir));
    trash_entries_free(&l);
    close_fd(&fd);
    return status;
}

/* ---- empty, keep ---- */

#define DROP_PAIRS 100u /* in one request, which is one log entry. Below a snapshot, so many take most of a work budget. */
#define DROP_DIRS 64U   /* in one request; the servers check the permissions of each */

static int by_directory(const void *a, const void *b)
{
    const struct trash_entry *x = a, *y = b;

    return (x->dir > y->dir) - (x->dir < y->dir);
}

static bool confirmed(size_t entries)
{
    char answer[16];

    fprintf(stderr, "Permanently delete %zu %s from the trash of the current directory and its subdirectories? [y/N] ", entries,
            entries == 1 ? "entry" : "entries");
    return fgets(answer, sizeof answer, stdin) && (answer[0] == 'y' || answer[0] == 'Y');
}

/* Drops the leading entries among the @n, from at most @max_dirs directories, and sets *@ret_n to their number even if that fails. */
static int drop_some(int fd, const struct trash_entry *entries, size_t n, unsigned max_dirs, size_t *ret_n)
{
    uint64_t pairs[2 * DROP_PAIRS];
    struct trash_req req = {.op = TRASH_DROP, .drop = {pairs, 0}};
    struct trash_res res;
    unsigned dirs = 0;

    for (size_t i = 0; i < MIN(n, (size_t)DROP_PAIRS); i++) {
        dirs += i == 0 || entries[i].dir != entries[i - 1].dir;
        if (dirs > max_dirs)
            break;
        pairs[req.drop.n++] = entries[i].dir;
        pairs[req.drop.n++] = entries[i].id;
    }
    *ret_n = req.drop.n / 2;
    return trash_ask_change(fd, &req, &res);
}

static int do_empty(struct trash *t, int n, char **dirs)
{
    const char *dir = n ? dirs[0] : ".";
    uint64_t files = 0, bytes = 0, denied = 0;
    struct trash_entries l = {0};
    char text[16];
    int fd = mount_dir_open(t->cli, dir, NULL), status;

    if (fd < 0)
        return CLI_FAILED;
    status = read_below(t, fd, dir, &l);
    if (status == 0 && t->id && l.n == 0)
        status = cli_fail(t->cli, FAIL_NOT_FOUND, "the trash of %s has no entry with the ID %" PRIu64 "%s; nothing was deleted",
                          cli_quote(dir), t->id, t->since ? " for the given --since" : "");
    if (status == 0 && n == 0 && l.n && isatty(STDIN_FILENO) && !confirmed(l.n))
        status = cli_fail(t->cli, FAIL_UNCONFIRMED, "nothing was deleted");
    if (l.n)
        qsort(l.items, l.n, sizeof *l.items, by_directory);
    for (size_t at = 0, singly_until = 0, sent; status == 0 && at < l.n; at += sent) {
        int r = drop_some(fd, l.items + at, l.n - at, at < singly_until ? 1 : DROP_DIRS, &sent);

        if (r && l.items[at].dir != l.items[at + sent - 1].dir) { /* One directory may have caused the refusal of all. */
            singly_until = at + sent;
            sent = 0;
        } else if (r == -TC_E_PERM) {
            denied += sent;
        } else if (r) {
            status = trash_refused(t, dir, r);
        }
        for (size_t i = at; r == 0 && i < at + sent; i++) {
            files += S_ISDIR(l.items[i].mode) ? l.items[i].files : 1;
            bytes += l.items[i].bytes;
        }
    }
    if (status == 0 && t->json)
        json_print_line(json_pack("{s:I, s:I}", "files", (json_int_t)files, "bytes", (json_int_t)bytes));
    else if (status == 0 && l.n == 0)
        printf("The trash of %s is already empty.\n", cli_quote(dir));
    else if (status == 0)
        printf("Permanently deleted %" PRIu64 " file%s (%s). The space is freed in the background.\n", files, plural(files),
               format_bytes(bytes, text));
    if (status == 0 && denied)
        status = cli_fail(t->cli, FAIL_PERMISSION, "%" PRIu64 " %s not deleted, because you lack permission in other users' directories",
                          denied, denied == 1 ? "entry was" : "entries were");
    trash_entries_free(&l);
    (void)close(fd);
    return status;
}

int trash_keep_read(const struct cli *cli, const char *text, uint64_t *ret_seconds)
{
    *ret_seconds = 0;
    if (strcmp(text, "off") != 0 && cli_duration(cli, "retention", text, NS_PER_S, ret_seconds) != 0)
        return CLI_USAGE;
    return *ret_seconds > TRASH_KEEP_MAX ? cli_usage_error(cli, "invalid retention %s: the maximum is 366 days", cli_quote(text)) : 0;
}

static int do_keep(struct trash *t, int n, char **args)
{
    struct trash_list_req look = {.here = true, .max = 1};
    struct trash_req req = {.op = TRASH_KEEP};
    struct trash_list_res now;
    struct trash_res res;
    char text[DURATION_TEXT];
    int fd, r = 0;

    if (n == 2 && strcmp(args[1], "inherit") == 0)
        req.inherit = true;
    else if (n == 2 && trash_keep_read(t->cli, args[1], &req.keep) != 0)
        return CLI_USAGE;
    fd = mount_dir_open(t->cli, args[0], NULL);
    if (fd < 0)
        return CLI_FAILED;
    if (n == 2)
        r = trash_ask_change(fd, &req, &res);
    if (r == 0)
        r = trash_ask_list(fd, &look, &now);
    if (r)
        r = trash_refused(t, args[0], r);
    else if (t->json)
        json_print_line(json_pack("{s:I}", "keep_seconds", (json_int_t)now.keep));
    else if (now.keep)
        printf("%s: deleted files are%s kept for %s\n", cli_quote(args[0]), n == 2 ? " now" : "",
               format_duration(now.keep, NS_PER_S, text));
    else
        printf("%s: the trash is%s disabled, so deleted files cannot be restored\n", cli_quote(args[0]), n == 2 ? " now" : "");
    (void)close(fd);
    return r;
}

/* ---- the command ---- */

enum { LIST, RESTORE, EMPTY, KEEP };

static int run(struct context *c)
{
    static int (*const handlers[])(struct trash *t, int n, char **args) = {
        [LIST] = do_list, [RESTORE] = trash_restore_paths, [EMPTY] = do_empty, [KEEP] = do_keep};

    trash.cli = c->cli;
    trash.json = c->json;
    if (since && cli_time(c->cli, "--since", since, 0, &trash.since) != 0)
        return CLI_USAGE;
    if (c->command->op != RESTORE && cli_given(c->cli, "id") && trash.id == 0)
        return cli_usage_error(c->cli, "--id=0 selects no single entry; the content of a directory that was deleted whole has no IDs");
    return handlers[c->command->op](&trash, c->cli->n_args, c->cli->args);
}

static const struct cli_option options[] = {
    {.name = "since", .value = "TIME", .text = "only files deleted since TIME, such as 10:00, yesterday or 2h", .string = &since},
    {.name = "to", .value = "PLACE", .text = "into this directory, under this new name, or in place if it is PATH", .string = &trash.to},
    {.name = "id", .value = "N", .text = "only the entry with this ID, as shown by list --json", .number = &trash.id},
    {0},
};

#define RUN(op_) .needs = NEEDS_MOUNT, .run = run, .op = (op_)

static const struct subcommand subcommands[] = {
    {"list", "[PATH]", "show what was deleted in a directory and below it, or what a deleted directory contains", "since id", "to",
     RUN(LIST)},
    {"restore", "PATH...", "restore a file, or the newest version of everything that was deleted in a directory", "*", RUN(RESTORE),
     .changes = true},
    {"empty", "[DIR]", "permanently delete everything in the trash of DIR and its subdirectories", "since id", RUN(EMPTY),
     .changes = true},
    {"keep", "DIR [RETENTION]", "show or set the retention: a duration such as 7d, off, or inherit (from the parent directory)",
     .tolerates = "to", RUN(KEEP), .changes = true},
    {0},
};

const struct family trash_command = {
    .name = "trash",
    .brief = "list and restore deleted files, and set their retention",
    .summary = "Deleted and overwritten files stay in the trash until their retention expires.",
    .notes = "A restore merges existing directories, and overwrites nothing. 'retention' does the same as 'keep'.\n"
             "Root and the owner of a directory can use its whole trash. Other users with write permission can use their own files.",
    .examples = "tercet trash list /mnt/tercet/home --since=yesterday\n"
                "tercet trash restore /mnt/tercet/home/ann/report.odt\n"
                "tercet trash restore --since=10min project      # undo rm -rf project/*\n"
                "tercet trash keep /mnt/tercet/home 30d",
    .synonyms = "retention=keep",
    .options = options,
    .commands = subcommands,
};
