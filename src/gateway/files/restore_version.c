/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves POST of a file with ?version=SNAPSHOT, which restores the file from that snapshot. The file that it replaces goes to the trash.
 *
 * The metadata cluster normally does that in one step, as for `tercet versions` (PROTOCOL 16.9). The version is instead copied to a
 * temporary file and published like an upload if there is no current file, if the request has a precondition, if the version has extended
 * attributes or a setuid, setgid or sticky bit, if it has to stay private (restore_limits.h), if it has to become a version of its bucket,
 * or if the single step fails.
 */
#include "common/wire/messages/schedule.h"
#include "gateway/files/protection.h"
#include "gateway/files/restore_limits.h"
#include "gateway/files/versions.h"
#include "gateway/upload/upload.h"
#include "pathfs/copy.h"

/*
 * The single step cannot check a precondition, or leave out the setuid bit and the attributes that the gateway never restores. If it is
 * refused, nothing has changed, and the copy reports the reason if that applies there too.
 */
static bool replace_in_place(struct request *rq, const struct pathfs_path *current, const struct node *version)
{
    const struct expected expect = change_expects(rq->x, &current->node);
    uint64_t dir = pathfs_parent(current)->ino;
    const struct trash_req req = {.op = TRASH_RESTORE, .replace = true, .version = version->ino, .dir = dir, .to = dir,
                                  .name = wire_str_of(current->name)};
    struct protection protection;

    if (!current->node.ino || expected_is_set(&expect) || (version->mode & 07000) || version->xattrs)
        return false;
    if (protection_find(rq, current, &protection) < 0 || protection.versioned)
        return false;
    return pathfs_trash(rq->f, req, files_user(rq), NULL) == 0;
}

/* Sets @out if the path of the live file @at admits users whom that of its @version kept out (PROTOCOL 14.9). */
static int was_hidden(struct fiber *f, const struct pathfs_path *at, const struct pathfs_path *version, bool *out)
{
    const struct snapshot_list_req req = {.has_ctx = true, .dir = pathfs_parent(at)->ino, .compare = pathfs_parent(version)->ino};
    struct snapshot_list_res res = {0};
    const int r = pathfs_decode_reply(f, PATHFS_CALL(f, tc_leader_request, MSG_SNAPSHOT_LIST, &req, pathfs_on_bytes),
                                      schema_of(MSG_SNAPSHOT_LIST, WIRE_REPLY), &res);

    *out = res.opened && (version->node.mode & (S_IRWXG | S_IRWXO));
    return r;
}

static int replace_by_copy(struct request *rq, const struct path *path, const struct node *version, const struct s3_limits *limits,
                           bool hidden)
{
    struct pathfs_publication p = {.mtime = &version->mtime, .like = version, .withheld = limits->withheld};
    struct pathfs_temp *temp;
    struct pathfs_reader *reader;
    int r = pathfs_reader_open(rq->f, version->ino, &reader);

    r = r < 0 ? r : pathfs_temp_create(rq->f, version->size, &temp);
    r = r < 0 ? r : pathfs_copy_file(reader, temp->ino, temp->file, false);
    r = r < 0 ? r : replacement_limits_apply(rq->f, temp->ino, limits);
    if (r < 0)
        return r;
    r = upload_publish(rq, temp, path, NULL, &p);
    if (r == 0)
        version_respond(rq, p.replaced,
                        replacement_report_withheld(rq, path, json_pack("{s:o*}", "permissions_reduced", hidden ? json_true() : NULL)));
    return r;
}

int files_restore_version(struct request *rq, const struct path *path)
{
    const char *name = exchange_argument(rq->x, "version"), *why;
    struct path *snapshot = files_own_path(rq->f, (struct path){0});
    const struct path *saved;
    struct pathfs_path version, current;
    struct s3_limits limits = {.not_public = true}; /* for a deleted file */
    bool is_resolved = true, hidden = false;
    int r;

    if (!path_parse(name ? name : "", snapshot, &why) || snapshot->n != 1)
        return exchange_error(rq->x, 400, "bad_version", "list the file's versions with ?versions",
                              "the parameter ?version is not a valid snapshot name");
    saved = version_path(rq->f, path, snapshot->names[0]);
    r = files_resolve(rq, saved, 0, &version);
    if (r == -TC_E_NOENT)
        return exchange_error(rq->x, 404, "no_version", "list the file's versions with ?versions",
                              "that snapshot does not contain this file");
    if (r < 0)
        return r;
    if (!S_ISREG(version.node.mode))
        return exchange_error(rq->x, 409, "no_file", "access it through a mount", "this is not a regular file in that snapshot");
    r = version_prepare_replacement(rq, path);
    if (r < 0)
        return r;
    r = files_resolve(rq, path, PATHFS_OPTIONAL, &current);
    if (r < 0) {
        r = failure_is_temporary(r) ? r : files_resolve(rq, path, PATHFS_PARENT, &current);
        is_resolved = false;
    } else {
        r = upload_check_target(rq->x, &current.node);
        r = r < 0 || !current.node.ino ? r : replacement_limits_find(rq, &current, &current.node, &limits);
    }
    r = r < 0 ? r : replacement_limits_withhold(rq, &current, saved, &limits);
    r = r < 0 ? r : was_hidden(rq->f, &current, &version, &hidden);
    if (r < 0)
        return r;
    limits.withheld |= hidden ? S_IRWXG | S_IRWXO : 0;
    if (!is_resolved || limits.is_private || limits.withheld_until || (version.node.mode & limits.withheld) ||
        !replace_in_place(rq, &current, &version.node))
        return replace_by_copy(rq, path, &version.node, &limits, hidden);
    exchange_empty(rq->x, 204);
    return 0;
}
