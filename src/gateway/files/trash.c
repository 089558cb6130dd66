/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The HTTP interface to the trash (PROTOCOL 14). GET of a directory with ?removed lists, in pages, what was deleted in or below it, and by
 * whom. POST to a former path with ?restore restores the newest entry of that name, or with ?restore=ID a particular one, if the name is
 * free. With ?over, the entry is restored under a temporary name, and then replaces the current file if that is still the same; otherwise
 * it keeps the temporary name. A version that was deleted from a bucket is restored only by its ID, and a file that returns to a versioned
 * bucket becomes its newest version.
 *
 * Only entries of the directory that the user's path leads to are found, so nothing from outside the home directory is shown or restored.
 */
#include <inttypes.h>
#include <stdio.h>

#include "common/base/json_any.h"
#include "gateway/http/flags.h"
#include "gateway/files/deleted_objects.h"
#include "gateway/files/protection.h"
#include "gateway/files/restore_limits.h"
#include "gateway/files/versions.h"
#include "gateway/upload/upload.h"
#include "pathfs/versions.h"

#define PAGE 500u

/* ---- listing ---- */

/* "by" is for people. The client's name is known only while its session lasts. */
static void add_deleter(json_t *j, const struct trash_item *it)
{
    const struct deleter *d = &it->deleter;
    char *text;

    if (d->user.n) {
        json_object_set_new(j, "by", json_any(d->user.p, d->user.n));
        json_object_set_new(j, "by_user", json_any(d->user.p, d->user.n));
    } else if (it->has_deleter) {
        text = tc_asprintf("uid %" PRIu32 "%s%.*s", d->uid, it->by.n ? " on " : "", (int)it->by.n, it->by.n ? it->by.p : "");
        json_object_set_new(j, "by", json_name(text));
        json_object_set_new(j, "by_uid", json_integer(d->uid));
        free(text);
    } else if (it->by.n) {
        json_object_set_new(j, "by", json_any(it->by.p, it->by.n));
    }
}

static json_t *item_json(const struct path *path, uint64_t dir, const struct trash_item *it)
{
    char *below = tc_asprintf("%.*s%s%.*s", (int)it->path.n, it->path.p ? it->path.p : "", it->path.n ? "/" : "", (int)it->name.n,
                              it->name.p);
    const char *why;
    char id[24], *href;
    struct path p = path_copy(path);
    json_t *j = NULL;

    snprintf(id, sizeof id, "%" PRIu64, it->id);
    if (path_extend(&p, below, &why) && p.n > path->n && !pathfs_is_private(dir, p.names[path->n])) {
        href = path_href(&p, NULL, false);
        j = json_pack("{s:o, s:s, s:s, s:s, s:I, s:I, s:o, s:o}", "name", json_name(below), "href", href, "id", id, "type",
                      files_type_name(it->mode), "size", (json_int_t)it->bytes, "files", (json_int_t)it->files, "removed",
                      json_time(it->removed), "until", json_time(it->until));
        add_deleter(j, it);
        if (it->superseded)
            json_object_update_new(j, json_pack("{s:o, s:o}", "superseded", json_time(it->superseded), "version_time",
                                                json_time(it->version_time)));
        free(href);
    }
    path_fini(&p);
    free(below);
    return j;
}

int files_list_trash(struct request *rq, const struct path *path, const struct pathfs_path *dir)
{
    const char *after = exchange_argument(rq->x, "after");
    struct trash_list_req req = {.dir = dir->node.ino, .max = PAGE};
    json_t *entries = request_own_json(rq, json_array());
    size_t mark = fiber_mark(rq->f);
    struct trash_list_res res;
    json_t *doc;
    int r;

    if (after && sscanf(after, "%" SCNu64 ".%" SCNu64, &req.after, &req.after_id) != 2)
        return exchange_error(rq->x, 400, "bad_after", "use the value of next from the previous page",
                              "the parameter ?after has an invalid value");
    do {
        r = pathfs_trash_list(rq->f, &req, &res);
        if (r < 0)
            return r;
        for (uint32_t i = 0; i < res.items.n; i++) {
            json_t *j = item_json(path, dir->node.ino, &res.items.items[i]);

            if (j)
                json_array_append_new(entries, j);
        }
        req.after = res.after;
        req.after_id = res.after_id;
        fiber_release(rq->f, mark);
    } while (!res.eof && json_array_size(entries) < PAGE);
    doc = request_own_json(rq, json_pack("{s:o, s:I, s:O, s:o}", "path", files_path_json(path), "keep_seconds", (json_int_t)res.keep,
                                         "entries", entries, "next",
                                         res.eof ? json_null() : json_sprintf("%" PRIu64 ".%" PRIu64, res.after, res.after_id)));
    r = protection_describe(rq, dir, doc);
    if (r == 0)
        exchange_json(rq->x, 200, json_incref(doc));
    return r;
}

/* ---- restoring ---- */

/* Finds the last entry of a name that is not a deleted version. Leaves @id at 0, which no entry has, if there is none. */
static int find_newest(struct fiber *f, struct pathfs_name at, uint64_t *id)
{
    struct trash_list_req req = {.dir = at.dir, .here = true, .name = wire_str_of(at.name), .max = PAGE};
    size_t mark = fiber_mark(f);
    struct trash_list_res res;
    int r;

    do {
        r = pathfs_trash_list(f, &req, &res);
        for (uint32_t i = 0; r == 0 && i < res.items.n; i++) {
            if (!res.items.items[i].superseded)
                *id = res.items.items[i].id;
        }
        req.after_id = res.after_id;
        fiber_release(f, mark);
    } while (r == 0 && !res.eof);
    return r;
}

static void report_add(json_t *report, const char *key, uint64_t n)
{
    if (n)
        json_object_set_new(report, key, json_integer((json_int_t)(json_u64(report, key, 0) + n)));
}

/*
 * Restores the entry that was deleted from @at as @name, and notes in @report which settings did not return. From then on the request is
 * completed even if its client leaves.
 */
static int restore(struct request *rq, struct pathfs_name at, const char *name, json_t *report)
{
    const uint64_t id = flag_restore_id(rq->x);
    struct trash_req req = {.op = TRASH_RESTORE, .id = id, .dir = at.dir, .to = at.dir, .name = wire_str_of(name), .if_latest = id == 0,
                            .if_private = true};
    size_t mark = fiber_mark(rq->f);
    int r = id ? 0 : find_newest(rq->f, at, &req.id);

    if (r < 0)
        return r;
    rq->f->shielded = !fiber_cancelled(rq->f);
    for (bool more = true; r == 0 && more; fiber_release(rq->f, mark)) {
        struct trash_res res = {0};

        r = pathfs_trash(rq->f, req, (struct pathfs_user){0}, &res);
        more = res.more;
        report_add(report, "protections_lost", res.protections_lost);
        report_add(report, "quotas_lost", res.quotas_lost);
        report_add(report, "left_private", res.left_private);
    }
    if (r == -TC_E_ACCES)
        return exchange_error(rq->x, 409, "was_private", "restrict them again, or use tercet trash restore --to on a mount",
                              "its directories were more private when it was deleted; nothing was restored");
    if (r == -TC_E_CHANGED && req.if_latest)
        return exchange_error(rq->x, 409, "superseded", "list the file's versions with ?versions, and restore one of them by its ID",
                              "the bucket has had a later version of this file than the one in the trash; nothing was restored");
    if (r == -TC_E_NOENT)
        return exchange_error(rq->x, 404, "not_removed", "list the directory with ?removed to see its trash",
                              "there is no file or directory with this name in the trash");
    if (r == -TC_E_EXIST)
        return exchange_error(rq->x, 409, "exists", "rename the existing file first",
                              "a file or directory with this name already exists; nothing was restored");
    return r;
}

static int keep_as_version(struct request *rq, struct pathfs_name at)
{
    const int r = pathfs_version_keep(rq->f, at);

    if (r < 0)
        return exchange_error(rq->x, 409, "not_versioned", "upload it again, or lock it with tercet lock file",
                              "the file was restored, but it is not a version yet and has no retention: %s", tc_strerror(r));
    return 0;
}

/* The trash has the directories of a versioned bucket, but their objects are under delete markers. */
static int check_objects(struct request *rq, const struct path *path)
{
    const int r = deleted_objects_below(rq, path);

    if (r == DELETED_NONE || pathfs_is_gone(r))
        return 0;
    return exchange_error(rq->x, 409, "objects_deleted", "list them with ?deleted, or use tercet versions DIR --restore=TIME",
                          "the directory was restored, but objects in it %s deleted", r == DELETED_SOME ? "are still" : "may still be");
}

/* Follows a restore to @path, whose parent directory has the protection @in. */
static int complete(struct request *rq, const struct path *path, struct pathfs_name at, const struct protection *in)
{
    struct node restored = {0};
    const int r = in->versioned ? pathfs_probe(rq->f, 0, at.dir, at.name, &restored) : 0;

    if (S_ISDIR(restored.mode))
        return check_objects(rq, path);
    return S_ISREG(restored.mode) && in->keeps_all_files ? keep_as_version(rq, at) : r;
}

/* The target is compared here as well as at the rename, because an older leader ignores the rename's condition. */
static int restore_over(struct request *rq, const struct pathfs_path *p, struct pathfs_user user, json_t *report)
{
    struct pathfs_name at = pathfs_last(p);
    struct s3_limits limits;
    char beside[40];
    struct node target, restored, now;
    int r = pathfs_probe(rq->f, 0, at.dir, at.name, &target);

    snprintf(beside, sizeof beside, S3_RESTORED_PREFIX "%016" PRIx64, env_random(rq->files->fs.env));
    r = r < 0 ? r : upload_check_target(rq->x, &target);
    r = r < 0 ? r : replacement_limits_find(rq, p, &target, &limits);
    r = r < 0 ? r : restore(rq, at, beside, report);
    if (r < 0)
        return r;
    at.expect = node_expected(&target);
    r = pathfs_lookup(rq->f, 0, at.dir, beside, &restored);
    r = r < 0 ? r : replacement_limits_apply(rq->f, restored.ino, &limits);
    r = r < 0 ? r : pathfs_probe(rq->f, 0, at.dir, at.name, &now);
    if (r == 0 && (now.ino != target.ino || now.size != target.size || now.ctime != target.ctime))
        r = -TC_E_CHANGED;
    if (r == 0)
        r = pathfs_rename(rq->f, (struct pathfs_name){.dir = at.dir, .name = beside}, at, now.ino ? 0 : RENAME_NOREPLACE, user);
    if (r < 0)
        return exchange_error(rq->x, 409, "beside", "rename the restored file",
                              "the file could not replace the current one and was restored as %s", beside);
    return 0;
}

int files_restore_deleted(struct request *rq, const struct path *path)
{
    const bool over = flag_is_set(rq->x, "over");
    json_t *report = request_own_json(rq, json_object());
    struct protection protection;
    struct pathfs_path p;
    int r = files_resolve(rq, path, PATHFS_PARENT, &p);

    if (r == -TC_E_NOENT)
        return exchange_error(rq->x, 409, "no_parent", "restore the parent directory first", "the parent directory no longer exists");
    r = r < 0 ? r : protection_find(rq, &p, &protection);
    if (r < 0)
        return r;
    if (over) {
        r = version_prepare_replacement(rq, path);
        r = r < 0 ? r : restore_over(rq, &p, files_user(rq), report);
    } else {
        r = change_check(rq->x, &(struct node){0}); /* It succeeds only if the name is free. */
        r = r < 0 ? r : restore(rq, pathfs_last(&p), p.name, report);
        json_object_set_new(report, "href", json_string(fiber_own(rq->f, path_href(path, NULL, false))));
    }
    if (r == 0 && json_object_get(report, "left_private"))
        return exchange_error(rq->x, 409, "partly_private", "list its trash with ?removed, and use tercet trash restore --to on a mount",
                              "the directory was restored without some entries, because it was more private when they were deleted");
    r = r < 0 ? r : complete(rq, path, pathfs_last(&p), &protection);
    if (r == 0)
        version_respond(rq, over, replacement_report_withheld(rq, path, json_incref(report)));
    return r;
}
