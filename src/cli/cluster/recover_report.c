/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The report of a recovery, on disk and as text. It is saved before each step that cannot be undone, because the cluster repairs the
 * files that were open and then no longer knows which ones they were.
 */
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/cluster/recover.h"
#include "common/config/daemon.h"

/* ---- on disk ---- */

json_t *recover_report_load(const char *dir)
{
    char *path = tc_asprintf("%s/" RECOVER_REPORT, dir);
    json_t *report = json_load_file(path, 0, NULL);

    free(path);
    return report;
}

static bool keep_earlier(const char *dir, const char *path)
{
    json_t *earlier = recover_report_load(dir);
    bool complete = json_is_true(json_object_get(earlier, "complete")), kept = true;
    struct stat st;

    json_decref(earlier);
    if (complete && stat(path, &st) == 0) {
        char *to = tc_asprintf("%s/recovery-%lld.json", dir, (long long)st.st_mtime);

        kept = rename(path, to) == 0;
        free(to);
    }
    return kept;
}

/* Only its owner may read it, because it names files that other users may not be allowed to see. */
static bool write_synced(const char *path, const json_t *report)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
    FILE *f = fd < 0 ? NULL : fdopen(fd, "w");
    bool written = f && json_dumpf(report, f, JSON_INDENT(1)) == 0 && fputc('\n', f) != EOF && fflush(f) == 0 && fsync(fd) == 0;

    if (f)
        return fclose(f) == 0 && written;
    if (fd >= 0)
        (void)close(fd);
    return false;
}

int recover_report_save(const struct cli *cli, const char *dir, const json_t *report)
{
    char *path = tc_asprintf("%s/" RECOVER_REPORT, dir), *temporary = tc_asprintf("%s.new", path), why[600];
    int status = daemon_make_parents(path, why, sizeof why) < 0 ? cli_failed(cli, "%s", why) : 0;
    int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (status == 0 && (fd < 0 || !write_synced(temporary, report) || !keep_earlier(dir, path) || rename(temporary, path) < 0 || fsync(fd)))
        status = cli_failed(cli, "cannot write %s: %s. Fix that, then run this command again", cli_quote(path), strerror(errno));
    if (fd >= 0)
        (void)close(fd);
    free(temporary);
    free(path);
    return status;
}

/* ---- as text ---- */

static void print_files(const json_t *report)
{
    static const char *const headings[][2] = {
        {"no_replica", "Files with data that has no surviving replica, and that reads as zeros after the recovery"},
        {"open", "Files that were open for writing, and may have lost recent writes"},
        {"unconfirmed", "Files with writes that not every replica confirmed, which the surviving replicas may lack"},
    };
    const json_t *files = json_object_get(report, "files"), *file;
    uint64_t deleted = json_u64(report, "deleted_files", 0);
    size_t i;

    for (size_t k = 0; k < ARRAY_SIZE(headings); k++) {
        size_t shown = 0;

        json_array_foreach(files, i, file)
        {
            if (strcmp(json_text(file, "reason", ""), headings[k][0]) != 0)
                continue;
            if (shown++ == 0)
                printf("%s:\n", headings[k][1]);
            printf("  %s  %s\n", json_text(file, "mtime", "-"), cli_quote(json_text(file, "path", "")));
        }
        if (shown)
            putchar('\n');
    }
    printf("Files that may have lost data: %zu", json_array_size(files));
    if (deleted)
        printf(", and %" PRIu64 " more in deleted directories", deleted);
    printf(". Snapshots and the trash are not examined.\n");
}

static void print_unknown(const json_t *metadata)
{
    if (json_is_object(metadata))
        printf("Changes that the lost servers made after %s cannot be listed, because they may have reached neither this server nor "
               "the storage nodes.\n",
               json_text(metadata, "known_until", "?"));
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
    char *path = tc_asprintf("%s/" RECOVER_REPORT, dir);

    print_files(report);
    print_unknown(json_object_get(report, "metadata"));
    printf("This report is saved in %s.\n\nThe cluster has been recovered, but has not regained its redundancy yet.\n", cli_quote(path));
    if (json_array_size(json_object_get(report, "lost_nodes")))
        printf("All files can be read. Writes wait until the data has %" PRIu64 " replicas on different servers again.\n",
               json_u64(report, "write_quorum", 0));
    printf("Add a new server for each lost one with `tercet join`, and follow the rebuild with `tercet status`.\n");
    free(path);
}
