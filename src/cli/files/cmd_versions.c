/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet versions FILE: lists the previous versions of a file that are in snapshots and in the trash, along with the current one. With
 * --restore, it atomically replaces the file with the version from a given time or snapshot. It refuses if the current version would then
 * be neither in the trash nor in a snapshot, or if an SQLite journal of the current version would be applied to the restored one. The file
 * may have been deleted, and all requests go through the mount.
 *
 * In a versioned bucket, the list also has the versions and delete markers that S3 shows, and bucket_restore.c restores those. For a
 * directory there, --restore is in bucket_rewind.c.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/files/bucket.h"
#include "cli/files/mount_history.h"
#include "cli/files/trash.h"
#include "cli/files/version_copy.h"
#include "namespace/journal_rule.h"
#include "namespace/version_id.h"

static const char *wanted; /* the value of --restore, or NULL */
static bool dry_run;

/* ---- output ---- */

static void print_list(struct mount_history *v)
{
    char at[32], bytes[16], id[VERSION_ID_SIZE];

    printf("%-25s  %10s  %s\n", "TIME", "SIZE", "LOCATION");
    for (size_t i = 0; i < v->history.n; i++) {
        const struct file_version *one = &v->history.list[i];
        const struct version_place *it = one->it;
        uint32_t older = one->same - (one->at == VERSION_NOW && it->snapshot);

        printf("%-25s  %10s  ", one->at == VERSION_NOW ? "now" : format_time(one->at, at),
               it->is_marker ? "-" : format_bytes(one->size, bytes));
        if (one->at == VERSION_NOW)
            printf("current file%s", it->version_id ? ", " : "");
        if (it->version_id)
            printf("%s %s", it->is_marker ? "delete marker" : "version", version_id_format(it->version_id, id));
        if (one->at == VERSION_NOW && it->snapshot)
            printf(", same as ");
        if (it->snapshot)
            fputs(cli_quote(mount_history_path(v, it)), stdout);
        else if (it->trash_id)
            printf(one->until ? "deleted version, in the trash" : "in the trash");
        if (older)
            printf(" (and %u older identical version%s)", older, plural(older));
        putchar('\n');
    }
}

static json_t *version_json(struct mount_history *v, const struct file_version *one)
{
    const struct version_place *it = one->it;
    json_t *o = json_pack("{s:s, s:I, s:f, s:i}", "where", version_where(one), "bytes", (json_int_t)one->size, "mtime",
                          (double)one->mtime / 1e9, "same", (int)one->same);
    char id[VERSION_ID_SIZE];

    if (it->version_id)
        json_object_update_new(o, json_pack("{s:s, s:b}", "version_id", version_id_format(it->version_id, id), "delete_marker",
                                            it->is_marker));
    if (one->at != VERSION_NOW)
        json_object_set_new(o, "when", json_real((double)one->at / 1e9));
    if (it->snapshot)
        json_object_set_new(o, "path", json_name(mount_history_path(v, it)));
    if (it->snapshot)
        json_object_set_new(o, "snapshot", json_name(it->snapshot));
    if (it->trash_id)
        json_object_set_new(o, "id", json_integer((json_int_t)it->trash_id));
    return o;
}

static void print_json(struct mount_history *v)
{
    json_t *list = json_array();

    for (size_t i = 0; i < v->history.n; i++)
        json_array_append_new(list, version_json(v, &v->history.list[i]));
    json_print(list);
}

/* ---- choosing a version ---- */

/* The time that --restore names. One that the list shows stands for exactly that version. Returns 0 or an exit status. */
static int read_when(const struct mount_history *v, uint64_t *ret)
{
    struct parsed_time period;

    if (cli_time(v->cli, "time or snapshot name", wanted, CLI_TIME_UTC | CLI_TIME_END | CLI_TIME_PAST, ret) != 0)
        return CLI_USAGE;
    period = parse_time(wanted, *ret, ZONE_UTC);
    for (size_t i = 0; i < v->history.n && period.last - period.first == NS_PER_S - 1; i++) {
        if (v->history.list[i].at >= period.first && v->history.list[i].at <= period.last) {
            *ret = v->history.list[i].at;
            break;
        }
    }
    return 0;
}

/* Of several snapshots with the wanted name, that of the nearest directory was found first. */
static const struct file_version *find_by_name(const struct mount_history *v)
{
    const uint64_t id = v->is_snapshot ? 0 : version_id_parse(wanted);

    for (size_t i = 0; i < v->history.n; i++) {
        const struct version_place *it = v->history.list[i].it;

        if (id ? it->version_id == id : it->snapshot && strcmp(it->snapshot, wanted) == 0)
            return &v->history.list[i];
    }
    return NULL;
}

/*
 * Whether the file was as in @one at @when, in a versioned bucket. Without a row, nothing says that it kept its content after it was last
 * seen, and only the ctime says since when it had it. The trash has allowed for that already (PROTOCOL 20.6).
 */
static bool is_proven(const struct history *h, const struct file_version *one, uint64_t when)
{
    const struct version_place *it = version_place_of(one);

    if (one->until || one->at == when)
        return true;
    if (it->trash_id)
        return one->at > when;
    return when < h->versioned_since || (one->at > when && (one->ctime <= when || it->version_id == VERSION_NULL));
}

/* Sorts the list, and finds the version that --restore names. The name of a snapshot is never taken for an ID or a time. */
static int choose(struct mount_history *v, const char *path, struct file_version *ret)
{
    const struct file_version *one = find_by_name(v);
    const struct cli *cli = v->cli;
    uint64_t when, oldest;
    char at[32];

    if (one)
        *ret = *one;
    versions_sort(v->history.list, v->history.n);
    if (one)
        return 0;
    if (v->is_snapshot && !*v->snapdir)
        return cli_fail(cli, FAIL_REFUSED, "%s: this mount hides snapshots (snapdir=none); restore from another mount", cli_quote(path));
    if (v->is_snapshot)
        return cli_fail(cli, FAIL_NOT_FOUND, "%s: the snapshot %s does not contain this file, or you may not read it there",
                        cli_quote(path), cli_quote(wanted));
    if (version_id_parse(wanted))
        return cli_fail(cli, FAIL_NOT_FOUND, "%s has no version %s, or you may not read it", cli_quote(path), wanted);
    if (read_when(v, &when) != 0)
        return CLI_USAGE;
    one = versions_at(v->history.list, v->history.n, when);
    oldest = v->history.list[v->history.n - 1].at;
    if (!one)
        return cli_fail(cli, FAIL_NOT_FOUND, "%s: no version is that old; the oldest is from %s", cli_quote(path),
                        oldest == VERSION_NOW ? "now" : format_time(oldest, at));
    if (versions_have_gap(v->history.list, v->history.n, one, when))
        return cli_fail(cli, FAIL_NOT_FOUND, "%s: the version or delete marker of %s has been deleted%s; choose another from the list",
                        cli_quote(path), format_time(when, at), geteuid() ? ", or you may not read it" : "");
    if (v->history.is_versioned && !is_proven(&v->history, one, when))
        return cli_fail(cli, FAIL_NOT_FOUND, "%s: no version of that time is known; the nearest one is from %s", cli_quote(path),
                        one->at == VERSION_NOW ? "now" : format_time(one->at, at));
    *ret = *one;
    return 0;
}

/* ---- restoring ---- */

/* Imposes the limits on the version that has been restored as @name. Returns 0 or an exit status. */
static int keep_private(const struct mount_history *v, const char *name)
{
    int r = v->limits.replaces ? restore_limits_apply(&v->limits, v->fd, name) : 0;

    return r == 0 ? 0 : cli_fail(v->cli, FAIL_INCOMPLETE, "the version was restored as %s/%s, but may be public through S3, because its "
                                 "ACL cannot be changed: %s", cli_quote(v->dir), cli_quote(name), strerror(-r));
}

/*
 * Lets the metadata cluster exchange the file for the version in one step, which needs no quota for both at once. Returns false if it
 * cannot: because of its release or feature level, the file's type or its owner. Nothing has changed then.
 */
static bool replace_in_place(struct mount_history *v, const char *path, const struct version_place *it, int *ret_status)
{
    struct trash_req req = {.op = TRASH_RESTORE, .id = it->trash_id, .name = wire_str_of(v->rest), .replace = true};
    struct trash_res res;
    struct stat st;
    int r;

    if (fstat(v->fd, &st) < 0)
        return false;
    req.dir = it->snapshot ? st.st_ino : it->trash_dir;
    if (it->snapshot && lstat(mount_history_path(v, it), &st) < 0)
        return false;
    req.version = it->snapshot ? st.st_ino : 0;
    r = trash_ask_change(v->fd, &req, &res);
    if (r == -TC_E_OPNOTSUPP || r == -TC_E_VERSION || r == -TC_E_EXIST || r == -TC_E_NOENT || r == -TC_E_PERM)
        return false;
    *ret_status = r ? mount_report_error(v->cli, "snapshot lists", path, r) : 0;
    return true;
}

static int bring_back(struct mount_history *v, const char *path, const struct file_version *one)
{
    const struct cli *cli = v->cli;
    const struct version_place *it = one->it;
    char *temp = version_temp(v->fd);
    struct trash_req req = {.op = TRASH_RESTORE, .dir = it->trash_dir, .id = it->trash_id, .name = wire_str_of(temp)};
    struct trash_res res;
    int r = 0;

    if (it->snapshot) {
        r = version_copy(cli, mount_history_path(v, it), v->fd, temp, &v->limits);
    } else {
        int asked;

        do
            asked = trash_ask_change(v->fd, &req, &res);
        while (asked == 0 && res.more);
        if (asked == -TC_E_NOENT)
            r = cli_fail(cli, FAIL_NOT_FOUND, "%s: that version is no longer in the trash", cli_quote(path));
        else if (asked)
            r = mount_report_error(cli, "snapshot lists", path, asked);
        else
            r = keep_private(v, temp);
    }
    if (r == 0 && renameat(v->fd, temp, v->fd, v->rest) < 0)
        r = cli_fail(cli, FAIL_INCOMPLETE, "%s: %s. The restored version is in %s/%s", cli_quote(path), strerror(errno), cli_quote(v->dir),
                     temp);
    else if (r == 0 && fsync(v->fd) < 0)
        r = cli_fail(cli, FAIL_INCOMPLETE, "%s: the restore may not be durable: %s", cli_quote(path), strerror(errno));
    free(temp);
    return r;
}

/* Returns the suffix of a journal that SQLite would apply to the file @path in @dir, or NULL. One that cannot be read counts too. */
static const char *active_journal(int dir, const char *path)
{
    for (enum journal_kind kind = JOURNAL_ROLLBACK; kind < JOURNAL_SHM; kind++) {
        char *name = tc_asprintf("%s%s", path, journal_suffix(kind)), head[JOURNAL_MAGIC_BYTES];
        struct stat st;
        bool has_data = fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISREG(st.st_mode) && st.st_size > 0;
        int fd = has_data ? openat(dir, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC) : -1;
        ssize_t n = fd < 0 ? -1 : read(fd, head, sizeof(head));

        close_fd(&fd);
        free(name);
        if (has_data && (n < 0 || journal_is_active(head, (size_t)n)))
            return journal_suffix(kind);
    }
    return NULL;
}

static int describe_restore(const char *path, const struct file_version *one, bool json)
{
    char at[32];

    if (json)
        json_print_line(json_pack("{s:f}", "would_restore", (double)one->at / 1e9));
    else
        printf("Would restore %s to its version of %s\n", cli_quote(path), format_time(one->at, at));
    return 0;
}

static void note_withheld(const struct mount_history *v, const char *path)
{
    if (restore_limits_find_withheld(v->fd, v->rest))
        cli_note(v->cli, "%s is " WITHHELD_NOTE, cli_quote(path));
}

static int restore_from_bucket(const struct mount_history *v, const char *path, const struct file_version *one, bool json)
{
    const struct version_place *it = one->it;
    struct bucket_restore b = {.from = v->fd, .key = v->paths[it->dir], .rest = v->rest, .id = it->version_id, .time = one->at};
    char at[32], text[VERSION_ID_SIZE];
    const char *refusal;
    enum failure code;
    int r;

    if (it->is_marker)
        return cli_fail(v->cli, FAIL_NOT_FOUND, "%s: that is the delete marker of %s; choose an earlier version", cli_quote(path),
                        format_time(one->at, at));
    if (dry_run)
        return describe_restore(path, one, json);
    b.top = open(v->dirs[it->dir], O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    r = b.top < 0 ? 1 : bucket_restore(&b);
    refusal = bucket_restore_refusal(r, &code);
    if (refusal)
        r = cli_fail(v->cli, code, "%s: %s", cli_quote(path), refusal);
    else if (r)
        r = mount_report_error(v->cli, "versioned buckets", path, r);
    else if (json)
        json_print_line(json_pack("{s:f, s:s, s:b}", "restored", (double)one->at / 1e9, "version_id", version_id_format(b.res.id, text),
                                  "restricted", b.res.closed));
    else
        printf("Restored %s to its version of %s, as the new version %s\n", cli_quote(path), format_time(one->at, at),
               version_id_format(b.res.id, text));
    if (r == 0 && b.res.closed)
        cli_note(v->cli, "%s got a stricter mode or ACL than that version had, to stay as private as before", cli_quote(path));
    if (r == 0)
        note_withheld(v, path);
    close_fd(&b.top);
    bucket_restore_fini(&b);
    return r;
}

/* What returns to a bucket from a snapshot or the trash becomes a version, like an upload. */
static void keep_in_bucket(const struct mount_history *v, const char *path)
{
    const int r = v->history.is_versioned ? bucket_keep(v->fd, v->rest) : 0;

    if (r && r != -TC_E_ISDIR)
        cli_note(v->cli, "%s is not a version of its bucket, and is not locked: %s", cli_quote(path),
                 r == -TC_E_VERSION ? "that needs tercet meta upgrade" : mount_strerror(r));
}

/* Says where the file that a restore has replaced is now. */
static const char *fate_of_current(const struct history *h)
{
    const struct version_place *it = h->list[0].it;

    if (it->has_row || it->version_id == VERSION_NULL)
        return "; the bucket keeps the replaced version";
    return h->trash_keep_s ? "; the replaced version is in the trash" : "";
}

static int restore(struct mount_history *v, const char *path, bool json)
{
    const struct cli *cli = v->cli;
    struct file_version chosen = {0};
    const struct file_version *one = &chosen;
    int r = choose(v, path, &chosen);
    bool there = v->history.list[0].at == VERSION_NOW;
    const char *journal, *saved;
    bool was_hidden;
    char at[32];

    if (r)
        return r;
    if (there && versions_same(one, &v->history.list[0])) {
        if (!json)
            printf("%s already matches that version; nothing was changed\n", cli_quote(path));
        return 0;
    }
    journal = active_journal(v->fd, v->rest);
    if (journal)
        return cli_fail(cli, FAIL_REFUSED, "%s: SQLite would corrupt the restored version with the current %s file; close the database, or "
                        "rename that file, and try again", cli_quote(path), journal);
    if (version_place_of(one)->has_row)
        return restore_from_bucket(v, path, one, json);
    if (strchr(v->rest, '/'))
        return cli_fail(cli, FAIL_NOT_FOUND, "%s: its directory does not exist; create it, or restore it with tercet trash restore",
                        cli_quote(path));
    if (!history_keeps_current(&v->history) && !v->history.knows_trash)
        return cli_fail(cli, FAIL_REFUSED, "%s: the current version could be lost, because only the owner of %s can check whether the "
                        "trash is enabled there; rename the file and try again", cli_quote(path), cli_quote(v->dir));
    if (!history_keeps_current(&v->history))
        return cli_fail(cli, FAIL_REFUSED, "%s: the current version would be lost, because the trash is disabled for %s; rename the file "
                        "first, or see tercet trash keep", cli_quote(path), cli_quote(v->dir));
    was_hidden = mount_history_was_hidden(v, one->it);
    if (was_hidden && !version_place_of(one)->snapshot) /* The inode itself would return, and could not get a stricter mode before. */
        return cli_fail(cli, FAIL_REFUSED, "%s: " HIDDEN_REASON "; restrict them again, or use tercet trash restore --id=%" PRIu64
                        " --to=PLACE", cli_quote(path), version_place_of(one)->trash_id);
    if (dry_run)
        return describe_restore(path, one, json);
    r = restore_limits_find(v->fd, v->rest, S_IFREG | 0777, &v->limits);
    saved = version_place_of(one)->snapshot ? mount_history_path(v, one->it) : NULL;
    if (r == 0 && saved)
        r = restore_limits_withhold(&v->limits, v->fd, saved, one->at);
    if (r < 0)
        return cli_fail_on(cli, path, -r);
    if (was_hidden)
        v->limits.object.withheld |= S_IRWXG | S_IRWXO;
    if (!there || !restore_limits_allow_in_place(&v->limits, v->fd, saved) || !replace_in_place(v, path, one->it, &r))
        r = bring_back(v, path, one);
    if (r == 0) {
        keep_in_bucket(v, path);
        note_withheld(v, path);
    }
    if (r == 0 && was_hidden)
        cli_note(cli, "only the owner of %s may access it, because it was in a more private directory", cli_quote(path));
    saved = mount_history_path(v, one->it);
    journal = r == 0 && saved ? active_journal(AT_FDCWD, saved) : NULL;
    if (journal)
        cli_note(cli, "this version is incomplete without the %s file beside %s; copy that too before you open the database", journal,
                 cli_quote(saved));
    if (r == 0 && json) {
        uint64_t ms = (one->at + NS_PER_MS / 2) / NS_PER_MS;

        json_print_line(json_pack("{s:f}", "restored", (double)ms / 1e3));
    } else if (r == 0) {
        printf("Restored %s to its version of %s%s\n", cli_quote(path), format_time(one->at, at),
               there ? fate_of_current(&v->history) : "");
    }
    return r;
}

/* ---- the command ---- */

static int list_or_restore(struct mount_history *v, const char *path, bool json)
{
    int r = mount_history_read(v, path);

    if (r)
        return r;
    if (v->history.n == 0)
        return cli_fail(v->cli, FAIL_NOT_FOUND, "%s: no such file, and no previous version in a snapshot or the trash",
                        cli_quote(path));
    if (wanted)
        return restore(v, path, json);
    history_fold(&v->history);
    if (json)
        print_json(v);
    else
        print_list(v);
    return 0;
}

static bool note_row(void *found, const struct version_item *row TC_UNUSED)
{
    *(bool *)found = true;
    return false;
}

/* Is @path a directory, or was it one until its keys were deleted? If it has also been a key, that takes a final slash. */
static bool means_tree(const char *path, struct bucket_tree *tree)
{
    struct stat st;
    bool found = false;

    if (*path && path[strlen(path) - 1] == '/')
        return true;
    if (lstat(path, &st) == 0)
        return S_ISDIR(st.st_mode) && !bucket_tree_is_key(tree);
    return geteuid() == 0 && bucket_tree_rows(tree, note_row, &found) == 0 && found && !bucket_tree_is_key(tree);
}

static int run(struct context *c)
{
    const char *path = c->cli->args[0];
    struct mount_history v = {.cli = c->cli, .wanted = wanted, .fd = -1};
    struct bucket_tree tree = {.top = -1};
    uint64_t when;
    int status;

    if (wanted && bucket_tree_open(path, &tree) && means_tree(path, &tree))
        status = cli_time(c->cli, "time", wanted, CLI_TIME_UTC | CLI_TIME_END | CLI_TIME_PAST, &when) != 0
                     ? CLI_USAGE
                     : bucket_rewind(c->cli, &tree, path, when, dry_run, c->json);
    else if (dry_run && !wanted)
        status = cli_usage_error(c->cli, "--dry-run requires --restore");
    else
        status = list_or_restore(&v, path, c->json);
    bucket_tree_close(&tree);
    mount_history_fini(&v);
    return status;
}

static const struct cli_option options[] = {
    {.name = "restore", .value = "WHEN", .text = "restore the version from a time or a snapshot, or with an ID", .string = &wanted},
    OPTION_DRY_RUN(&dry_run),
    {0},
};

const struct family versions_command = {
    .name = "versions",
    .brief = "list and restore previous versions of a file",
    .summary = "List the previous versions of a file in snapshots, the trash and a versioned bucket, even if it has been deleted.\n"
               "--restore replaces the file atomically with one of them, and the trash or the bucket keeps the current version.\n"
               "WHEN is the name of a snapshot, or a version ID or time as shown in the list. A time without a zone is in UTC.\n"
               "For a directory of a versioned bucket, root can restore every key below it to a time, by adding versions and markers.",
    .examples = "tercet versions report.odt\n"
                "tercet versions --restore='2 hours ago' report.odt\n"
                "tercet versions --restore='2026-12-18 14:00 +0100' report.odt\n"
                "tercet versions --restore='2026-12-18 14:00' --dry-run s3/vault",
    .options = options,
    .commands = ONE_ROW(.args = "PATH", .options = "*", .needs = NEEDS_MOUNT, .changes = true, .run = run),
};
