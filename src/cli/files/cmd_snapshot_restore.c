/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet snapshot restore DIR NAME: saves the present state of the directory in a new snapshot, prints the command that undoes the restore,
 * and then rolls the directory back in place (rollback.h). Finally it makes the changes durable and prints a summary as text or JSON. It
 * fails if anything could not be restored, and lists those paths. --dry-run lists the changes, and neither makes them nor takes a snapshot.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/files/cmd_snapshot.h"
#include "cli/files/dir_access.h"
#include "cli/files/rollback.h"
#include "cli/tercet.h"
#include "common/host/helpers.h"
#include "control/control.h"
#include "control/mount_path.h"
#include "control/mount_request.h"

struct restore {
    struct cli *cli;
    const char *name;
    bool json;
    int snapshots; /* the snapshot directory of the live directory */
    struct rollback r;
};

/* Opens the snapshot, and verifies that it shows the live directory and nothing else. Returns the descriptor or -errno. */
static int saved_open(const struct restore *c)
{
    int fd = openat(c->snapshots, c->name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct stat live, saved, list;

    if (fd < 0)
        return -errno;
    if (fstat(c->r.live, &live) == 0 && fstat(fd, &saved) == 0 && live.st_dev == saved.st_dev && ino_is_view(saved.st_ino) &&
        ino_count(saved.st_ino) == live.st_ino && fstat(c->snapshots, &list) == 0 && list.st_ino != saved.st_ino) /* not "." */
        return fd;
    (void)close(fd);
    return -ENOENT;
}

/* An ancestor can have a snapshot of the same name, and the earlier time publishes less. */
static uint64_t saved_time(const struct restore *c)
{
    struct snapshot_cursor cursor = {.fd = c->r.live};
    uint64_t made = 0;

    for (const struct snapshot_item *s; (s = snapshot_next(&cursor));) {
        if (s->name.n == strlen(c->name) && memcmp(s->name.p, c->name, s->name.n) == 0)
            made = made ? MIN(made, s->made) : s->made;
    }
    return made;
}

static int open_all(struct restore *c)
{
    char snapdir[NAME_MAX + 1], *path = mount_snapshot_path(c->cli, c->r.path, c->name);
    struct snapshot_list_res res;
    struct stat st;
    int r;

    if (!path)
        return CLI_FAILED;
    free(path);
    c->r.live = open(c->r.path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (c->r.live < 0 && (errno == ENOTDIR || errno == ELOOP))
        return cli_fail(c->cli, FAIL_REFUSED, "%s: is a symbolic link; name the directory itself", cli_quote(c->r.path));
    if (c->r.live < 0)
        return cli_fail_on(c->cli, c->r.path, errno);
    mount_snapdir(c->r.live, snapdir);
    c->snapshots = openat(c->r.live, snapdir, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    c->r.saved = c->snapshots >= 0 && fstat(c->snapshots, &st) == 0 && ino_is_view(st.st_ino) ? saved_open(c) : -ENOENT;
    if (c->r.saved == -ENOENT)
        return cli_fail(c->cli, FAIL_NOT_FOUND, "%s is not in a snapshot called %s; see tercet snapshot list. If the directory was created "
                        "again since, restore its parent", cli_quote(c->r.path), cli_quote(c->name));
    if (c->r.saved < 0)
        return cli_fail(c->cli, failure_of(c->r.saved), "%s: cannot open snapshot %s: %s", cli_quote(c->r.path), cli_quote(c->name),
                        strerror(-c->r.saved));
    c->r.saved_at = saved_time(c);
    r = dir_compare_path(c->r.saved, c->r.live, &res);
    if (r)
        return mount_report_error(c->cli, "snapshot lists", c->r.path, r);
    c->r.opened_above = res.opened_above;
    return 0;
}

/* Takes the snapshot that undoes the restore, and prints its name at once, in case the restore is interrupted. */
static int save_present(struct restore *c)
{
    char stamp[64], *name = stamped_mkdir(c->snapshots, ".", utc_stamp("before-restore-%Y-%m-%d_%H%M%S", stamp)), *command;

    if (!name) {
        (void)snapshot_failed(c->cli, c->r.path, stamp, errno);
        return cli_fail(c->cli, FAIL_REFUSED, "nothing was changed, because the present state could not be saved in a snapshot");
    }
    command = tc_asprintf("tercet snapshot restore %s%s %s", *c->r.path == '-' ? "./" : "", cli_quote(c->r.path), name);
    if (c->json) {
        json_t *o = json_pack("{s:s, s:s}", "undo_snapshot", name, "undo_command", command);

        json_output_disable();
        putchar('{');
        json_dumpf(o, stdout, JSON_EMBED);
        puts(",");
        json_decref(o);
    } else {
        printf("The present state is saved. To undo this restore, run:\n  %s\n", command);
    }
    free(command);
    free(name);
    if (fflush(stdout) == 0)
        return 0;
    return cli_fail(c->cli, failure_of(errno), "cannot write the output, so nothing was changed: %s", strerror(errno));
}

/* For a dry run. The snapshot policy may refuse too, but reading it takes a key. */
static int may_save_present(const struct restore *c)
{
    struct stat st;

    if (geteuid() == 0 || (fstat(c->r.live, &st) == 0 && st.st_uid == geteuid()))
        return 0;
    return cli_fail(c->cli, FAIL_PERMISSION, "%s: nothing would be changed, because only its owner and root can save the present state in "
                    "a snapshot", cli_quote(c->r.path));
}

static void planned(struct rollback *r, const char *action, const char *path)
{
    if (r->changes)
        json_array_append_new(r->changes, json_pack("{s:s, s:o}", "action", action, "path", json_name(path)));
    else
        printf("%-8s%s\n", action, cli_quote(path));
}

/* The restore is complete only if it is durable, and if the snapshot was there throughout. */
static void finish(struct restore *c)
{
    struct stat before, after;
    int fd = saved_open(c);

    if (fd < 0 || fstat(fd, &after) < 0 || fstat(c->r.saved, &before) < 0 || before.st_ino != after.st_ino)
        rollback_problem(&c->r, tc_strdup(c->r.path), tc_strdup("the snapshot was deleted or became unreadable during the restore"));
    close_fd(&fd);
    if (!c->r.dry_run && ioctl(c->r.live, TERCET_IOC_SYNC) < 0)
        rollback_problem(&c->r, tc_strdup(c->r.path), tc_asprintf("cannot make the changes durable: %s", strerror(errno)));
}

static json_t *notes_json(const struct rollback_note *notes)
{
    json_t *list = json_array();

    for (const struct rollback_note *note = notes; note; note = note->hh.next)
        json_array_append_new(list, json_pack("{s:o, s:s}", "path", json_name(note->path), "note", note->text));
    return list;
}

static void print_json(const struct restore *c)
{
    const struct rollback *r = &c->r;
    json_t *missing = json_array(), *o;

    for (size_t i = 0; i < r->n_problems; i++)
        json_array_append_new(missing,
                              json_pack("{s:o, s:o}", "path", json_name(r->problems[i].path), "reason", json_name(r->problems[i].reason)));
    o = json_pack("{s:o, s:o, s:b, s:b, s:I, s:I, s:I, s:I, s:o, s:O*}", "directory", json_name(r->path), "snapshot", json_name(c->name),
                  "dry_run", r->dry_run, "complete", r->n_problems == 0, "restored", (json_int_t)r->restored, "deleted",
                  (json_int_t)r->deleted, "moved", (json_int_t)r->moved, "unchanged", (json_int_t)r->unchanged, "missing", missing,
                  "changes", r->changes);
    if (r->s3_notes)
        json_object_update_new(o, json_pack("{s:o, s:b}", "s3_notes", notes_json(r->s3_notes), "s3_notes_truncated",
                                            r->s3_notes_truncated));
    if (r->protection_notes)
        json_object_update_new(o, json_pack("{s:o, s:b}", "protection_notes", notes_json(r->protection_notes), "protection_notes_truncated",
                                            r->protection_notes_truncated));
    if (r->n_problems)
        json_object_update_new(o, json_pack("{s:s, s:s}", "code", failure_name(r->refused ? FAIL_QUOTA : FAIL_INCOMPLETE), "message",
                                            r->refused ? "the snapshot would exceed a quota" : "some paths cannot be restored"));
    if (r->dry_run) {
        json_print_line(o);
        return;
    }
    putchar(' '); /* save_present() has opened the object. */
    json_dumpf(o, stdout, JSON_EMBED);
    puts("}");
    json_decref(o);
}

static void print_text(const struct restore *c)
{
    const struct rollback *r = &c->r;

    (void)fflush(stdout);
    for (size_t i = 0; i < r->n_problems; i++)
        (void)cli_fail(c->cli, r->refused ? FAIL_REFUSED : FAIL_INCOMPLETE, "%s: %s", cli_quote(r->problems[i].path),
                       r->problems[i].reason);
    if (r->refused) {
        printf("%s %s rolled back to snapshot %s\n", cli_quote(r->path), r->dry_run ? "would not be" : "was not", cli_quote(c->name));
        return;
    }
    printf("%s %s %s to snapshot %s: %" PRIu64 " restored, %" PRIu64 " deleted, %" PRIu64 " moved back, %" PRIu64 " unchanged",
           cli_quote(r->path), r->dry_run ? "would be" : "was", r->n_problems ? "only partly rolled back" : "rolled back",
           cli_quote(c->name), r->restored, r->deleted, r->moved, r->unchanged);
    if (r->n_problems)
        printf(", %zu not restored (listed above)", r->n_problems);
    putchar('\n');
}

static void print_notes(const struct restore *c)
{
    const struct rollback_note *notes = c->json ? NULL : c->r.s3_notes;

    (void)fflush(stdout);
    for (const struct rollback_note *note = notes; note; note = note->hh.next)
        cli_note(c->cli, "%s %s", cli_quote(note->path), note->text);
    if (notes && c->r.s3_notes_truncated)
        cli_note(c->cli, "the notes on the S3 access of further files are omitted");
    for (const struct rollback_note *note = c->json ? NULL : c->r.protection_notes; note; note = note->hh.next)
        cli_note(c->cli, "%s %s", cli_quote(note->path), note->text);
    if (!c->json && c->r.protection_notes_truncated)
        cli_note(c->cli, "the notes on the versions and locks of further files are omitted");
    if (c->r.top_settings_differ && !c->json)
        cli_note(c->cli, "%s itself keeps its present quota, class, snapshot schedule and trash retention, which differ from the "
                 "snapshot's",
                 cli_quote(c->r.path));
    if (c->r.stays_coded)
        cli_note(c->cli, "some files have returned to the class default, but data that is already erasure-coded stays so; check them with "
                 "tercet class get");
    if (c->r.settings_unrecorded)
        cli_note(c->cli, "this snapshot was taken before the cluster recorded directory settings; check the quotas, snapshot schedules and "
                 "trash retentions of the directories that had been deleted");
}

int snapshot_restore(struct context *x)
{
    bool dry_run = snapshot_options.dry_run;
    struct restore c = {.cli = x->cli, .name = x->cli->args[1], .json = x->json, .snapshots = -1,
                        .r = {.context = x, .path = x->cli->args[0], .saved = -1, .live = -1, .dry_run = dry_run, .planned = planned,
                              .changes = x->json && dry_run ? json_array() : NULL}};
    int status = open_all(&c);

    if (status == 0)
        status = dry_run ? may_save_present(&c) : save_present(&c);
    if (status == 0) {
        if (!dry_run)
            (void)ioctl(c.r.live, TERCET_IOC_CLONES); /* A cluster that cannot clone copies the data. */
        rollback_run(&c.r);
        finish(&c);
        (c.json ? print_json : print_text)(&c);
        print_notes(&c);
        status = c.r.n_problems ? CLI_FAILED : 0;
    }
    for (const int *fd = (const int[]){c.r.live, c.snapshots, c.r.saved, -1}; *fd >= 0; fd++)
        (void)close(*fd);
    rollback_problems_clear(&c.r);
    json_decref(c.r.changes);
    rollback_notes_free(&c.r);
    return status;
}
