/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Saves and loads the JSON report of `tercet recover`, and prints it as a plan or as a result. It also prints the report of `tercet
 * salvage`. Both list the files that may have lost data, grouped by the reason.
 *
 * The recovery saves its report before each step that cannot be undone, because the cluster repairs the files that were open and then no
 * longer knows which ones they were. The report is replaced atomically, only its owner can read it, and that of an earlier, completed
 * recovery is kept under another name.
 */
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/recovery/recover.h"
#include "cli/recovery/restore.h"
#include "common/config/daemon.h"
#include "common/host/atomic_file.h"

void recover_add_holders(json_t *report, struct holder_losses holders)
{
    if (holders.total)
        json_object_set_new(report, "holder_groups", json_pack("{s:I,s:I}", "total", (json_int_t)holders.total, "without_quorum",
                                                               (json_int_t)holders.without_quorum));
}

/* ---- on disk ---- */

static const char *path_in(const char *dir)
{
    return cli_keep(tc_asprintf("%s/" RECOVER_REPORT, dir));
}

json_t *recover_report_load(const char *dir)
{
    return json_load_file(path_in(dir), 0, NULL);
}

static bool keep_earlier(const char *dir, const char *path)
{
    json_t *earlier = recover_report_load(dir);
    bool complete = json_is_true(json_object_get(earlier, "complete"));
    struct stat st;

    json_decref(earlier);
    if (!complete || stat(path, &st) < 0)
        return true;
    return rename(path, cli_keep(tc_asprintf("%s/recovery-%lld.json", dir, (long long)st.st_mtime))) == 0;
}

/* Other users must not read it, because it names files that they may not be allowed to see. */
static int save(const char *dir, const char *path, const json_t *report)
{
    struct atomic_file f;
    int r = atomic_file_begin(&f, AT_FDCWD, path, (struct atomic_file_options){.secret = true, .no_follow = true});
    FILE *out;
    bool written;

    if (r < 0)
        return r;
    out = fdopen(dup(f.fd), "w");
    written = out && json_dumpf(report, out, JSON_INDENT(1)) == 0 && fputc('\n', out) != EOF;
    if (out && fclose(out) == 0 && written && keep_earlier(dir, path))
        return atomic_file_commit(&f);
    r = -errno;
    atomic_file_abort(&f);
    return r < 0 ? r : -EINVAL;
}

int recover_report_save(const struct cli *cli, const char *dir, const json_t *report)
{
    const char *path = path_in(dir);
    char why[600];
    int r = daemon_make_parents(path, why, sizeof why);

    if (r < 0)
        return cli_fail(cli, failure_of(r), "%s", why);
    r = save(dir, path, report);
    return r < 0 ? cli_fail(cli, failure_of(r), "cannot write %s: %s. Fix that, then run this command again", cli_quote(path),
                            strerror(-r)) : 0;
}

/* ---- as text ---- */

/* Returns how many files of @report have @reason. */
static size_t print_group(const json_t *report, const char *reason, const char *heading)
{
    const json_t *file;
    size_t shown = 0, i;

    json_array_foreach(json_object_get(report, "files"), i, file)
    {
        if (strcmp(json_text(file, "reason", ""), reason) != 0)
            continue;
        if (shown++ == 0)
            printf("%s:\n", heading);
        printf("  %s  %s", json_text(file, "mtime", "-"), cli_quote(json_text(file, "path", "")));
        if (json_object_get(file, "version"))
            printf("  (version %s)", json_text(file, "version", ""));
        if (json_object_get(file, "copy"))
            printf("  (newer version: %s)", cli_quote(json_text(file, "copy", "")));
        putchar('\n');
    }
    if (shown)
        putchar('\n');
    return shown;
}

static void print_files(const json_t *report)
{
    const json_t *holders = json_object_get(report, "holder_groups");
    uint64_t deleted = json_u64(report, "deleted_files", 0);
    size_t n = print_group(report, "no_replica",
                           "Files with data that has no surviving replica, and that reads as zeros after the recovery");

    n += print_group(report, "no_stripe", "Files with data that has too few surviving fragments, and whose reads fail with EIO");
    n += print_group(report, "open", "Files that were open for writing, and may have lost recent writes");
    n += print_group(report, "unconfirmed", "Files with writes that not every replica confirmed, which the surviving replicas may lack");
    printf("Files that may have lost data: %zu", n);
    if (deleted)
        printf(", and %" PRIu64 " more in deleted directories", deleted);
    printf(". Snapshots and the trash are not examined.\n");
    if (json_array_size(json_object_get(report, "unexamined_nodes")))
        printf("THE LIST IS NOT COMPLETE: some surviving storage nodes could not check their striped data.\n");
    if (json_u64(holders, "without_quorum", 0))
        printf("In the storage classes, %" PRIu64 " of %" PRIu64 " holder groups have too few surviving nodes to be rebuilt. They continue "
               "with empty nodes.\n", json_u64(holders, "without_quorum", 0), json_u64(holders, "total", 0));
}

static void print_findings(const json_t *report)
{
    uint64_t deleted = json_u64(report, "deleted_files", 0);
    size_t n = print_group(report, "modified", "Files that were modified after the metadata was saved, and may have their old size");
    size_t nameless;

    n += print_group(report, "open", "Files that were open for writing when the metadata was saved, and may have changed since");
    n += print_group(report, "missing", "Files that have lost data, which reads as zeros, because they were deleted or truncated since");
    n += print_group(report, "source", "Clones whose source has changed, and whose content may be wrong if they were deleted since");
    n += print_group(report, "journal", "Outdated SQLite journals, which were renamed because they would corrupt their databases");
    nameless = print_group(report, "nameless", "Data that has no name in the restored metadata, and was saved in lost+found");
    printf("Files that may differ after the restore: %zu", n);
    if (deleted)
        printf(", and %" PRIu64 " deleted file%s", deleted, plural(deleted));
    printf(". Files without a name: %zu.\n", nameless);
}

void salvage_print(const json_t *report)
{
    const char *state = json_text(report, "state", "none");

    if (json_is_true(json_object_get(report, "deletions_paused"))) /* The comparison does not see fragments. */
        printf("Older metadata can revive a deleted file whose fragments are gone, and reading it then fails with EIO. Run\n"
               "`tercet damaged` to list such files, and delete them again or restore them from a backup.\n");
    if (strcmp(state, "none") == 0)
        return;
    if (strcmp(state, "unknown") != 0)
        print_findings(report);
    if (strcmp(state, "accepted") == 0)
        printf("The restore has been accepted. The files in lost+found stay there until you delete them.\n");
    else if (strcmp(state, "waiting") == 0)
        printf("Nothing from before the restore is deleted until you have checked these files and run `tercet salvage --accept`.\n");
    else
        printf("THE LIST OF FILES THAT MAY DIFFER IS NOT COMPLETE: %s.\nThe cluster continues to compare its metadata with the data, and "
               "deletes none of it. Run `tercet salvage` later.\n", json_text(report, "blocked", "the comparison is still running"));
}

void recover_print_protections(const char *since)
{
    printf("Every protection reverts to its state of %s. Repeat what was done after that time:\n"
           "  - Later locks, legal holds, versions and lock settings are lost, and locks that were lifted return.\n"
           "    Check `tercet lock show --recursive`, `tercet lock policy`, `tercet snapshot list` and the versioning of buckets.\n"
           "  - Access that was withdrawn is open again. Check modes, owners and ACLs, and the ACLs and policies in S3.\n"
           "  - Client keys revoked since then are valid again, newer ones are not, and plaintext may be allowed again.\n"
           "    Check `tercet key list`.\n"
           "  - Quotas, storage classes, trash retentions and snapshot schedules have their earlier values.\n", since);
}

static void print_unknown(const json_t *metadata)
{
    if (!json_is_object(metadata))
        return;
    printf("Changes that the lost servers made after %s cannot be listed, because they may have reached neither this server nor "
           "the storage nodes.\n",
           json_text(metadata, "known_until", "?"));
    recover_print_protections(json_text(metadata, "known_until", "?"));
}

static void print_servers(const json_t *list, const char *kind)
{
    const json_t *server;
    size_t i;

    json_array_foreach(list, i, server)
        printf("       %s %" PRIu64 " at %s\n", kind, json_u64(server, "id", 0), cli_quote(json_text(server, "endpoint", "?")));
}

void recover_print_plan(const json_t *report)
{
    const json_t *metadata = json_object_get(report, "metadata"), *nodes = json_object_get(report, "lost_nodes");
    const json_t *pgs = json_object_get(report, "placement_groups");
    unsigned step = 0;

    print_files(report);
    print_unknown(metadata);
    if (json_is_object(metadata))
        printf("The list is provisional until the metadata has been recovered.\n");
    printf("\nThe recovery will:\n");
    if (json_is_object(metadata)) {
        printf("  %u. Make metadata server %" PRIu64 " the only one, and permanently abandon:\n", ++step,
               json_u64(metadata, "survivor", 0));
        print_servers(json_object_get(metadata, "abandoned"), "metadata server");
    }
    if (json_array_size(nodes)) {
        printf("  %u. Continue from the surviving replicas, and permanently abandon:\n", ++step);
        print_servers(nodes, "storage node");
        printf("     Of %" PRIu64 " placement groups, %" PRIu64 " have no quorum without them, and %" PRIu64 " of those have no replica.\n",
               json_u64(pgs, "total", 0), json_u64(pgs, "without_quorum", 0), json_u64(pgs, "without_replica", 0));
    }
    printf("  %u. End all client sessions, and raise the cluster's feature level if necessary.\n"
           "\n"
           "If one of those servers can be brought back with its disks, do that instead: it may make this loss unnecessary.\n"
           "Otherwise, make sure that they are switched off and not merely unreachable. Nothing was changed. To proceed, run:\n"
           "    %s\n",
           ++step, json_text(report, "command", ""));
}

void recover_print_result(const json_t *report, const char *dir)
{
    const bool classes = json_object_get(report, "holder_groups") != NULL;

    print_files(report);
    print_unknown(json_object_get(report, "metadata"));
    salvage_print(json_object_get(report, "salvage"));
    printf("This report is saved in %s.\n\nThe cluster has been recovered, but has not regained its redundancy yet.\n",
           cli_quote(path_in(dir)));
    if (json_array_size(json_object_get(report, "lost_nodes")))
        printf("%s can be read. Writes wait until the data has %" PRIu64 " replicas on different servers again.\n",
               classes ? "Data with a replica and enough fragments" : "All files", json_u64(report, "write_quorum", 0));
    if (json_array_size(json_object_get(report, "lost_nodes")))
        printf("Keep the old disks. " RESCUE_ADVICE);
    if (classes)
        printf("Check `tercet damaged`, and run `tercet class resume` once the servers have been replaced.\n");
    printf("Add a new server for each lost one with `tercet join`, and follow the rebuild with `tercet status`.\n");
    if (json_array_size(json_object_get(json_object_get(report, "metadata"), "abandoned")) &&
        !json_array_size(json_object_get(report, "lost_nodes")))
        printf("If an abandoned metadata server's host is intact, start that server with an empty data directory instead, and run\n"
               "`tercet meta add` and `tercet meta promote` for it.\n");
}
