/* SPDX-License-Identifier: Apache-2.0 */
/*
 * GET with ?versions: the distinct states that a file has in the snapshots of its directory, in the trash, and now. The snapshots are
 * looked at one after the other, because there are some dozens, and the client has most of the answers after the first time. In a
 * versioned bucket, the list also has the versions that S3 shows, which ?version_id downloads or restores.
 */
#include "gateway/files/versions.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/base/json_any.h"
#include "common/wire/messages/schedule.h"
#include "gateway/files/protection.h"
#include "gateway/files/restore_limits.h"
#include "gateway/http/flags.h"
#include "gateway/upload/upload.h"
#include "namespace/history.h"
#include "namespace/journal_rule.h"
#include "pathfs/copy.h"
#include "pathfs/versions.h"

#define LISTED_MAX 5000U /* It bounds the memory of a request. `tercet versions` and S3 list the rest. */

struct search {
    struct request *rq;
    const struct path *path;
    struct pathfs_path at;
    struct node current;
    struct history history;
    json_t *details; /* NULL, or the further keys of the versions in the bucket and the trash, by detail_name() */
    struct lock_expiry expiry;
};

const struct path *version_path(struct fiber *f, const struct path *path, const char *name)
{
    struct path *there = files_own_path(f, path_copy(&(struct path){.names = path->names, .n = path->n - 1}));

    path_add(there, SNAPSHOTS_NAME);
    path_add(there, name);
    path_add(there, path->names[path->n - 1]);
    return there;
}

#define DETAIL_NAME_SIZE 24

static const char *detail_name(bool in_trash, uint64_t id, char out[DETAIL_NAME_SIZE])
{
    snprintf(out, DETAIL_NAME_SIZE, "%c%" PRIx64, in_trash ? 't' : 'v', id);
    return out;
}

static int note_locks(struct search *s, const struct version_list_res *res)
{
    char name[DETAIL_NAME_SIZE];
    int r = 0;

    for (uint32_t i = 0; r == 0 && i < res->items.n; i++) {
        const struct version_item *it = &res->items.items[i];
        const struct node file = node_of(&it->attr);
        json_t *detail = json_object();

        json_object_set_new(s->details, detail_name(false, it->id, name), detail);
        r = lock_describe(s->rq->f, &s->expiry, &file, detail);
    }
    return r;
}

static void note_deleted_versions(struct search *s, const struct trash_list_res *res)
{
    char name[DETAIL_NAME_SIZE];

    for (uint32_t i = 0; i < res->items.n; i++) {
        const struct trash_item *it = &res->items.items[i];

        if (it->superseded)
            json_object_set_new(s->details, detail_name(true, it->id, name), json_pack("{s:o}", "superseded", json_time(it->superseded)));
    }
}

/* Older clusters refuse to list the trash. Only the snapshots of the file's own directory have URLs that restore it. */
static int ask(void *arg, unsigned dir, uint16_t type, void *req, void *res)
{
    struct search *s = arg;
    const struct node *node = pathfs_parent(&s->at) - dir;
    struct fiber *f = s->rq->f;
    int r;

    if (type == MSG_SNAPSHOT_LIST && (dir > 0 || *s->at.rest))
        return -TC_E_NODATA;
    if (type == MSG_VERSION_LIST && tc_client_level(s->rq->files->fs.client) < LEVEL_BOUNDED)
        return -TC_E_NODATA;
    if (type == MSG_VERSION_LIST)
        ((struct version_list_req *)req)->dir = node->ino;
    else if (type == MSG_SNAPSHOT_LIST)
        ((struct snapshot_list_req *)req)->dir = node->ino;
    else
        ((struct trash_list_req *)req)->dir = node->ino;
    memset(res, 0, schema_of(type, WIRE_REPLY)->size);
    r = pathfs_decode_reply(f, PATHFS_CALL(f, tc_leader_request, type, req, pathfs_on_bytes), schema_of(type, WIRE_REPLY), res);
    if (r == 0 && type == MSG_VERSION_LIST && !node->versioning)
        versions_keep_below(res, node->btime);
    if (r == 0 && type == MSG_VERSION_LIST && s->details)
        r = note_locks(s, res);
    if (r == 0 && type == MSG_TRASH_LIST && s->details)
        note_deleted_versions(s, res);
    return r < 0 && type == MSG_TRASH_LIST && !failure_is_temporary(r) ? -TC_E_NODATA : r;
}

static int examine(void *arg, unsigned dir TC_UNUSED, const char *snapshot, struct file_version *ret)
{
    struct search *s = arg;
    size_t mark = fiber_mark(s->rq->f);
    struct pathfs_path p;
    int r = files_resolve(s->rq, snapshot ? version_path(s->rq->f, s->path, snapshot) : s->path, 0, &p);

    fiber_release(s->rq->f, mark);
    if (r < 0 || S_ISDIR(p.node.mode))
        return failure_is_temporary(r) ? r : -TC_E_NODATA;
    if (!snapshot)
        s->current = p.node;
    *ret = (struct file_version){.size = p.node.size, .mtime = p.node.mtime, .ctime = p.node.ctime, .ino = p.node.ino,
                                 .has_links = p.node.nlink > 1};
    return 0;
}

static int identify(void *arg, uint64_t versioned_since, uint64_t *ret_id)
{
    const struct search *s = arg;

    if (!S_ISREG(s->current.mode))
        return -TC_E_NODATA;
    *ret_id = version_id_of(VERSION_IDENTITY(&s->current), versioned_since);
    return 0;
}

/* Sets the file's path below each directory on the way. After a symbolic link, only the last one is known. */
static void search_set_paths(struct search *s)
{
    struct fiber *f = s->rq->f;
    const unsigned n = s->at.links ? 1 : s->at.depth;
    const char **paths = fiber_alloc(f, n * sizeof *paths, NULL);
    unsigned dir = 1;

    paths[0] = fiber_own(f, tc_asprintf("%s%s%s", s->at.name, *s->at.rest ? "/" : "", s->at.rest));
    for (; dir < n && strlen(paths[dir - 1]) < VERSION_KEY_MAX && !s->at.dirs[n - dir].versioning; dir++)
        paths[dir] = fiber_own(f, tc_asprintf("%s/%s", s->path->names[n - 1 - dir], paths[dir - 1]));
    s->history.paths = paths;
    s->history.n_dirs = dir;
}

static void search_free(void *object)
{
    struct search *s = object;

    history_fini(&s->history);
    free(s);
}

/* @at is @path as far as its deepest directory that exists. The result belongs to the fiber. */
static struct search *search_new(struct request *rq, const struct path *path, const struct pathfs_path *at)
{
    static const struct history_source source = {.ask = ask, .examine = examine, .identify = identify};
    struct search *s = tc_malloc(sizeof *s);

    *s = (struct search){.rq = rq, .path = path, .at = *at, .history = {.source = &source, .arg = s, .max = LISTED_MAX}};
    search_set_paths(s);
    return fiber_hold(rq->f, search_free, s);
}

/* Returns 1 if a snapshot has the current content of the file, or the trash would keep it, 0 if not, or an error. */
static int is_kept(struct request *rq, const struct path *path, const struct pathfs_path *at)
{
    struct search *s = search_new(rq, path, at);
    int r = history_collect(&s->history);

    return r < 0 ? r : history_keeps_current(&s->history);
}

/* Returns 1 if SQLite would apply a journal of this @kind to the file @at, 0 if not, or an error. */
static int has_active_journal(struct fiber *f, struct pathfs_name at, enum journal_kind kind)
{
    const char *name = fiber_own(f, tc_asprintf("%s%s", at.name, journal_suffix(kind))), *head;
    struct pathfs_reader *reader;
    struct node node = {0};
    int r = strlen(name) > NAME_LEN_MAX ? 0 : pathfs_probe(f, 0, at.dir, name, &node);
    ssize_t n;

    if (r < 0 || !S_ISREG(node.mode))
        return r;
    r = pathfs_reader_open(f, node.ino, &reader);
    if (r < 0)
        return r;
    n = pathfs_reader_next(reader, &head);
    return n <= 0 ? (int)n : journal_is_active(head, (size_t)n);
}

static int check_journals(struct request *rq, struct pathfs_name at)
{
    int r = 0;

    for (enum journal_kind kind = JOURNAL_ROLLBACK; r == 0 && kind < JOURNAL_SHM; kind++)
        r = has_active_journal(rq->f, at, kind);
    if (r > 0)
        return exchange_error(rq->x, 409, "journal", "close the database, or rename its -journal or -wal file",
                              "SQLite would corrupt the restored version with the current journal; nothing was restored");
    return r;
}

/* Copies the file @at to NAME.replaced-NUMBER. The copy has no ACL, so only the owner may use it if the original may have one. */
static int keep_beside(struct request *rq, struct pathfs_name at)
{
    struct fiber *f = rq->f;
    const char *name = fiber_own(f, tc_asprintf("%.200s.replaced-%08" PRIx32, at.name, (uint32_t)env_random(rq->files->fs.env)));
    struct node file = {0}, copy;
    struct pathfs_reader *in;
    struct tc_file *out;
    int r = pathfs_probe(f, 0, at.dir, at.name, &file);

    r = r < 0 ? r : upload_check_target(rq->x, &file);
    if (r < 0 || !file.ino)
        return r;
    r = pathfs_reader_open(f, file.ino, &in);
    file.mode &= file.xattrs ? 0700 : 0777;
    r = r < 0 ? r : pathfs_create(f, at.dir, name, file.mode, (struct tc_cred){.uid = file.uid, .gid = file.gid}, &out, &copy);
    return r < 0 ? r : pathfs_copy_file(in, copy.ino, out, true);
}

int version_prepare_replacement(struct request *rq, const struct path *path)
{
    struct protection protection = {0};
    struct pathfs_path p;
    int r = files_resolve(rq, path, PATHFS_OPTIONAL, &p);

    if (r < 0)
        return failure_is_temporary(r) ? r : 0; /* Without its directory, there is nothing to replace. */
    r = lock_check_replace(rq->f, &p.node);
    r = r < 0 ? r : check_journals(rq, pathfs_last(&p));
    r = r < 0 ? r : protection_find(rq, &p, &protection);
    r = r < 0 ? r : protection.keeps_all_files ? 1 : is_kept(rq, path, &p);
    return r == 0 ? keep_beside(rq, pathfs_last(&p)) : MIN(r, 0);
}

void version_respond(struct request *rq, bool replaced, json_t *report)
{
    if (json_object_size(report) > 0) {
        exchange_json(rq->x, replaced ? 200 : 201, report);
        return;
    }
    json_decref(report);
    exchange_empty(rq->x, replaced ? 204 : 201);
}

static json_t *snapshots_json(const struct version_place *place)
{
    json_t *names = json_array();

    for (; place; place = place->next)
        json_array_append_new(names, json_name(place->snapshot));
    return names;
}

static json_t *version_json(const struct search *s, const struct file_version *version)
{
    const struct version_place *o = version->it;
    const char *where = version_where(version);
    json_t *j = json_pack("{s:s, s:I, s:i}", "where", where, "size", (json_int_t)version->size, "same", (int)version->same);
    struct fiber *f = s->rq->f;
    char id[VERSION_ID_SIZE], name[DETAIL_NAME_SIZE];

    if (o->version_id)
        json_object_update_new(j, json_pack("{s:s, s:b}", "version_id", version_id_format(o->version_id, id), "delete_marker",
                                            o->is_marker));
    if (version->at == VERSION_NOW && o->has_row)
        json_object_set_new(j, "in_bucket", json_true());
    if (version->at != VERSION_NOW)
        json_object_set_new(j, "when", json_time(version->at));
    if (o->snapshot) {
        json_object_set_new(j, "snapshot", json_name(o->snapshot));
        json_object_set_new(j, "snapshots", snapshots_json(o));
        json_object_set_new(j, "href", json_string(fiber_own(f, path_href(version_path(f, s->path, o->snapshot), NULL, false))));
    } else if (o->trash_id) {
        json_object_set_new(j, "id", json_sprintf("%" PRIu64, o->trash_id));
    } else if (o->has_row && !o->is_marker) {
        json_object_set_new(j, "href", json_sprintf("%s?version_id=%s", (const char *)fiber_own(f, path_href(s->path, NULL, false)), id));
    }
    if (o->has_row || o->trash_id)
        json_object_update(j, json_object_get(s->details, detail_name(!o->has_row, o->has_row ? o->version_id : o->trash_id, name)));
    return j;
}

/* S3 deletes the directories of a key together with its last file. */
static int resolve_existing(struct request *rq, const struct path *path, struct pathfs_path *out)
{
    int r = files_resolve(rq, path, PATHFS_PARENT, out);

    return r == -TC_E_NOENT && out->depth ? 0 : r;
}

int files_list_versions(struct request *rq, const struct path *path)
{
    struct search *s;
    struct pathfs_path p;
    json_t *list, *doc;
    int r = resolve_existing(rq, path, &p);

    if (r < 0)
        return r;
    s = search_new(rq, path, &p);
    s->details = request_own_json(rq, json_object());
    r = history_collect(&s->history);
    if (r < 0)
        return r;
    if (s->history.n == 0)
        return exchange_error(rq->x, 404, "not_found", "list its directory with ?removed to see the trash",
                              "the file does not exist, and no snapshot contains it");
    history_fold(&s->history);
    list = json_array();
    for (size_t i = 0; i < s->history.n; i++)
        json_array_append_new(list, version_json(s, &s->history.list[i]));
    doc = request_own_json(rq, json_pack("{s:o, s:o, s:o*}", "path", files_path_json(path), "versions", list, "truncated",
                                         s->history.truncated ? json_true() : NULL));
    r = s->history.list[0].at == VERSION_NOW ? lock_describe(rq->f, &s->expiry, &s->current, json_array_get(list, 0)) : 0;
    r = r < 0 ? r : protection_describe(rq, &p, doc);
    if (r == 0)
        exchange_json(rq->x, 200, json_incref(doc));
    return r;
}

/* ---- one version of a bucket ---- */

#define VERSIONS_HINT "list the file's versions with ?versions"

/* Returns 0 after responding if the request names no version, or has a parameter that does not apply to one. */
static uint64_t requested_version(struct exchange *x)
{
    const char *text = exchange_argument(x, "version_id");
    const uint64_t id = version_id_parse(text ? text : "");

    if (id && !exchange_has_argument(x, "version") && !exchange_has_argument(x, "restore") && !flag_is_set(x, "sha256"))
        return id;
    exchange_error(x, 400, "bad_version", VERSIONS_HINT, "expected only one version, as ?version_id with 16 hexadecimal digits or null");
    return 0;
}

static int no_such_version(struct exchange *x)
{
    return exchange_error(x, 404, "no_version", VERSIONS_HINT, "the file has no such previous version");
}

/* Sets the bucket and the key of @req to the nearest directory that lists its version, and @out to its row. */
static int locate(struct search *s, struct versioning_req *req, struct bucket_version *out)
{
    *out = (struct bucket_version){.id = req->id};
    for (unsigned dir = 0; dir < s->history.n_dirs; dir++) {
        struct version_list_req find = {.prefix = wire_str_of(s->history.paths[dir]), .exact = true, .id = req->id, .max = 1};
        struct version_list_res res = {0};
        int r = ask(s, dir, MSG_VERSION_LIST, &find, &res);

        req->bucket = find.dir;
        req->key = find.prefix;
        if (r < 0)
            return r;
        out->versioned_since = res.versioned_since;
        if (res.items.n && res.items.items[0].has_attr) {
            out->node = node_of(&res.items.items[0].attr);
            return 0;
        }
    }
    return -TC_E_NODATA;
}

bool bucket_version_is(const struct bucket_version *version, const struct node *file)
{
    return S_ISREG(file->mode) && version_id_of(VERSION_IDENTITY(file), version->versioned_since) == version->id;
}

int bucket_version_find(struct request *rq, const struct path *path, struct bucket_version *out)
{
    struct versioning_req req = {.id = requested_version(rq->x)};
    struct pathfs_path p;
    int r = req.id ? resolve_existing(rq, path, &p) : -TC_E_CANCELLED;

    if (r < 0)
        return r;
    r = locate(search_new(rq, path, &p), &req, out);
    if (r == 0) {
        r = pathfs_refer(rq->f, out->node.ino, &out->node);
    } else if (r == -TC_E_NODATA && out->versioned_since && !*p.rest) { /* The current file may have no row yet. */
        r = pathfs_resolve_last(rq->f, &p);
        out->node = p.node;
        r = r < 0 || bucket_version_is(out, &out->node) ? r : -TC_E_NODATA;
    }
    return r == -TC_E_NODATA || pathfs_is_gone(r) ? no_such_version(rq->x) : r;
}

static int restore_located(struct request *rq, const struct path *path, struct versioning_req req)
{
    const struct pathfs_how how = {.flags = PATHFS_OPTIONAL, .create_max = HOME_CREATE_MAX};
    struct versioning_res res;
    struct pathfs_path p;
    int r = home_resolve(rq->f, exchange_user(rq->x), path, how, &p);

    r = r < 0 ? r : upload_check_target(rq->x, &p.node);
    r = r < 0 ? r : check_journals(rq, pathfs_last(&p));
    if (r < 0)
        return r;
    req.dir = pathfs_parent(&p)->ino;
    req.name = wire_str_of(p.name);
    req.expect = change_expects(rq->x, &p.node);
    req.has_expect = expected_is_set(&req.expect);
    req.no_replace = !p.node.ino;
    r = pathfs_versioning(rq->f, req, files_user(rq), &res);
    if (r == 0) {
        json_t *report = json_pack("{s:o*}", "permissions_reduced", res.closed ? json_true() : NULL);

        version_respond(rq, p.node.ino != 0, json_incref(replacement_report_withheld(rq, path, request_own_json(rq, report))));
    }
    return r == -TC_E_EXIST ? -TC_E_CHANGED : r;
}

int files_restore_bucket_version(struct request *rq, const struct path *path)
{
    struct versioning_req req = {.op = VERSIONING_RESTORE, .id = requested_version(rq->x)};
    struct bucket_version version;
    struct pathfs_path p;
    int r;

    if (!req.id)
        return 0;
    r = resolve_existing(rq, path, &p);
    r = r < 0 ? r : locate(search_new(rq, path, &p), &req, &version);
    r = r < 0 ? r : restore_located(rq, path, req);
    if (r == -TC_E_NODATA)
        return no_such_version(rq->x);
    if (r == -TC_E_OPNOTSUPP || r == -TC_E_MLINK)
        return exchange_error(rq->x, 409, "no_clone", "copy the version through S3 instead",
                              "that version cannot be cloned, or the current file has other hard links");
    return r;
}
