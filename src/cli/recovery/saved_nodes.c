/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lists and downloads the metadata backups and Raft log segments that are kept on the storage nodes, for the commands that restore metadata
 * (saved_metadata.h). It also finds the newest log position that any node knows of. A backup is downloaded into an unnamed temporary file
 * and verified; if it is corrupt, missing or of another cluster, the next copy or an older backup is tried.
 */
#include <unistd.h>

#include "cli/recovery/saved_metadata.h"
#include "common/wire/messages/recovery.h"
#include "common/config/daemon.h"

#define PIECE_MS 30000

/* @ret borrows from the fiber. */
static int ask(const struct saved_metadata *s, const char *endpoint, uint16_t type, const void *body, void *ret)
{
    struct rpc_request req = {.type = type, .cluster = s->cluster, .body = body, .timeout_ms = PIECE_MS};

    return rpc_ask_one(s->f, endpoint, &req, ret);
}

/* ---- listing ---- */

static void backup_add(struct saved_metadata *s, const struct backup_info *backup)
{
    uint32_t at = s->n_backups++;

    s->backups = tc_realloc(s->backups, s->n_backups * sizeof(*s->backups));
    for (; at > 0 && backup_is_newer(backup, &s->backups[at - 1].info); at--)
        s->backups[at] = s->backups[at - 1];
    s->backups[at] = (struct saved_backup){*backup, s->n_nodes};
}

void saved_add_node(struct saved_metadata *s, const char *endpoint, const char *name, const struct backup_list_res *list)
{
    struct saved_node node = {.endpoint = cli_keep(tc_strdup(endpoint)), .name = cli_keep(tc_strdup(name)), .store = list->store};
    struct log_list_res res = {0};
    int err = ask(s, endpoint, MSG_LOG_LIST, &(struct empty_msg){0}, &res);

    node.log_status = err == -TC_E_BAD_MESSAGE ? 0 : err; /* An earlier release does not know the request. */
    if (err == 0) {
        node.log = res.log;
        node.segments = tc_calloc(res.segments.n + 1, sizeof(*node.segments));
        for (; node.n_segments < res.segments.n; node.n_segments++)
            node.segments[node.n_segments] = res.segments.items[node.n_segments];
    }
    for (uint32_t i = 0; i < list->backups.n; i++)
        backup_add(s, &list->backups.items[i]);
    s->nodes = tc_realloc(s->nodes, (s->n_nodes + 1) * sizeof(*s->nodes));
    s->nodes[s->n_nodes++] = node;
}

int saved_ask_node(struct saved_metadata *s, const char *endpoint)
{
    struct backup_list_res list = {0};
    int err = ask(s, endpoint, MSG_BACKUP_LIST, &(struct backup_list_req){LEVEL_NOW}, &list);

    if (err == 0)
        saved_add_node(s, endpoint, endpoint, &list);
    if (err == 0 || err == -TC_E_BAD_MESSAGE)
        return 0;
    return cli_fail(s->cli, failure_of(err), "cannot list the metadata backups on %s: %s; nothing was changed", cli_quote(endpoint),
                    tc_strerror(err));
}

void saved_metadata_fini(struct saved_metadata *s)
{
    for (uint32_t i = 0; i < s->n_nodes; i++)
        free(s->nodes[i].segments);
    free(TAKE(s->nodes));
    free(TAKE(s->backups));
    s->n_nodes = s->n_backups = 0;
}

struct shipped_log saved_newest(const struct saved_metadata *s)
{
    struct shipped_log newest = {.last = s->n_backups ? s->backups[0].info : (struct backup_info){0}};

    for (uint32_t i = 0; i < s->n_nodes; i++) {
        if (!backup_is_newer(&newest.last, &s->nodes[i].log.last))
            newest = s->nodes[i].log;
    }
    return newest;
}

/* ---- downloading ---- */

int saved_read(const struct saved_metadata *s, uint32_t node, uint16_t type, const struct backup_info *file, uint64_t offset,
               struct buf **ret)
{
    struct backup_get_req req = {.has_backup = true, .backup = *file, .offset = offset, .store = s->nodes[node].store};
    const size_t mark = fiber_mark(s->f);
    struct bytes_res res = {0};
    int err = ask(s, s->nodes[node].endpoint, type, &req, &res);

    if (err == 0)
        *ret = buf_copy(res.value.p, res.value.n);
    fiber_release(s->f, mark);
    return err;
}

int saved_temporary(const struct cli *cli, const char *dir, FILE **ret)
{
    char *path = tc_asprintf("%s/restore-XXXXXX", dir), why[600];
    int fd = daemon_make_parents(path, why, sizeof why) < 0 ? -1 : mkstemp(path);

    *ret = fd < 0 || unlink(path) < 0 ? NULL : fdopen(fd, "w+");
    free(path);
    return *ret ? 0 : cli_fail(cli, failure_of(errno), "cannot create a temporary file in %s: %s", cli_quote(dir), strerror(errno));
}

/* Only a defect of the copy itself, which is returned in *@ret_why, justifies falling back to an older backup. */
static int download(const struct saved_metadata *s, const struct saved_backup *backup, const char *dir, FILE *f, const char **ret_why)
{
    for (uint64_t offset = 0; offset < backup->info.bytes; offset += BACKUP_PIECE_BYTES) {
        struct buf *piece = NULL;
        int err = saved_read(s, backup->node, MSG_BACKUP_GET, &backup->info, offset, &piece);
        bool written = err == 0 && fwrite(piece->data, 1, piece->len, f) == piece->len && fflush(f) == 0;

        buf_unref(piece);
        if (err == -TC_E_IO || err == -TC_E_NOENT) {
            *ret_why = tc_strerror(err);
            return 0;
        }
        if (err < 0)
            return cli_fail(s->cli, FAIL_AGAIN, "cannot read the backup from %s: %s; run this command again",
                            s->nodes[backup->node].endpoint, tc_strerror(err));
        if (!written)
            return cli_fail(s->cli, failure_of(errno), "cannot save a copy of the backup in %s: %s", cli_quote(dir), strerror(errno));
    }
    return fseek(f, 0, SEEK_SET) == 0 ? 0 : cli_fail(s->cli, failure_of(errno), "cannot read the copy of the backup: %s", strerror(errno));
}

int saved_fetch_backup(const struct saved_metadata *s, const char *dir, struct dump_input *ret, const struct saved_backup **ret_backup)
{
    *ret = (struct dump_input){0};
    *ret_backup = NULL;
    for (uint32_t i = 0; i < s->n_backups; i++) {
        const struct saved_backup *backup = &s->backups[i];
        const char *why = NULL;
        char when[TIME_TEXT];
        int status = saved_temporary(s->cli, dir, &ret->f);

        if (!ret->f)
            return status;
        status = download(s, backup, dir, ret->f, &why);
        if (status == 0 && !why)
            why = dump_input_open(ret->f, ret);
        if (status == 0 && !why && map_cluster_tag(ret->head.genesis.cluster.p) != s->cluster)
            why = "it belongs to another cluster";
        if (status != 0 || !why) {
            *ret_backup = backup;
            return status;
        }
        cli_note(s->cli, "skipping the backup of %s on %s: %s", format_time(backup->info.time, when),
                 cli_quote(s->nodes[backup->node].name), why);
        dump_input_fini(ret);
    }
    return 0;
}
