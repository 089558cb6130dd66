/* SPDX-License-Identifier: Apache-2.0 */
/*
 * GET with ?versions: the distinct states that a file has in the snapshots of its directory, in the trash, and now. The snapshots are
 * looked at one after the other, because there are some dozens, and the client has most of the answers after the first time.
 */
#include "gateway/files/versions.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/base/json_any.h"
#include "common/wire/schedule.h"
#include "gateway/upload/upload.h"
#include "namespace/journal_rule.h"
#include "namespace/versions.h"
#include "pathfs/copy.h"

/* The `it` of a struct file_version. */
struct origin {
    const char *snapshot; /* the newest that has this version; NULL: none */
    json_t *snapshots;    /* the names of all that have it, newest first */
    uint64_t id;          /* in the trash; 0: it is not there */
};

struct search {
    struct request *rq;
    const struct path *path;
    struct file_version *list;
    size_t n;
};

const struct path *version_path(struct fiber *f, const struct path *path, const char *name)
{
    struct path *there = files_own_path(f, path_copy(&(struct path){.names = path->names, .n = path->n - 1}));

    path_add(there, SNAPSHOTS_NAME);
    path_add(there, name);
    path_add(there, path->names[path->n - 1]);
    return there;
}

static void add(struct search *s, struct file_version version, const char *snapshot, uint64_t id)
{
    struct origin *o = version.it = fiber_alloc(s->rq->f, sizeof *o, NULL);

    *o = (struct origin){snapshot, request_own_json(s->rq, snapshot ? json_pack("[o]", json_name(snapshot)) : json_array()), id};
    s->list = tc_realloc(s->list, (s->n + 1) * sizeof *s->list);
    s->list[s->n++] = version;
}

/* Adds the file in @snapshot, or the current one if that is NULL. A stored directory named .snapshots holds no versions. */
static int add_file(struct search *s, const char *snapshot, uint64_t at)
{
    size_t mark = fiber_mark(s->rq->f);
    struct pathfs_path p;
    int r = files_resolve(s->rq, snapshot ? version_path(s->rq->f, s->path, snapshot) : s->path, 0, &p);
    const struct node *it = &p.node;

    fiber_release(s->rq->f, mark);
    if (r == 0 && !S_ISDIR(it->mode) && (!snapshot || ino_is_view(it->ino)))
        add(s, (struct file_version){.at = at, .since = it->ctime, .size = it->size, .mtime = it->mtime, .ctime = it->ctime,
                                     .ino = ino_count(it->ino)}, snapshot, 0);
    return failure_is_temporary(r) ? r : 0;
}

static int add_snapshots(struct search *s, uint64_t dir)
{
    struct fiber *f = s->rq->f;
    struct snapshot_list_res res = {0};
    int r = 0;

    for (uint32_t after = 0; r == 0 && !res.eof;) {
        res = (struct snapshot_list_res){0};
        r = pathfs_decode_reply(f, PATHFS_CALL(f, tc_snapshot_list, dir, after, pathfs_on_bytes), &snapshot_list_res_schema, &res);
        for (uint32_t i = 0; r == 0 && i < res.items.n; i++) {
            const struct snapshot_item *it = &res.items.items[i];

            r = add_file(s, fiber_own(f, tc_asprintf("%.*s", (int)it->name.n, it->name.p)), it->made);
            after = it->k;
        }
    }
    return r;
}

/* A cluster that has no trash yet refuses the question. */
static int add_trash(struct search *s, struct pathfs_name at)
{
    struct trash_list_req req = {.dir = at.dir, .here = true, .name = wire_str_of(at.name)};
    struct trash_list_res res;
    int r;

    do {
        r = pathfs_trash_list(s->rq->f, &req, &res);
        for (uint32_t i = 0; r == 0 && i < res.items.n; i++) {
            if (!S_ISDIR(res.items.items[i].mode))
                add(s, version_in_trash(&res.items.items[i]), NULL, res.items.items[i].id);
        }
        req.after_id = res.after_id;
    } while (r == 0 && !res.eof);
    return failure_is_temporary(r) ? r : 0;
}

/* Returns 1 if a snapshot has the current content of the file, or the trash would keep it, 0 if not, or an error. */
static int is_kept(struct request *rq, const struct path *path, struct pathfs_name at)
{
    const struct trash_list_req req = {.dir = at.dir, .here = true, .name = wire_str_of(at.name), .max = 1};
    struct search s = {.rq = rq, .path = path};
    struct trash_list_res res;
    int r = pathfs_trash_list(rq->f, &req, &res);

    if (failure_is_temporary(r) || (r == 0 && res.keep))
        return r < 0 ? r : 1;
    r = add_file(&s, NULL, VERSION_NOW);
    if (r < 0 || s.n == 0)
        return r < 0 ? r : 1;
    r = add_snapshots(&s, at.dir);
    for (size_t i = 1; r == 0 && i < s.n; i++)
        r = versions_same(&s.list[0], &s.list[i]);
    free(s.list);
    return r;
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
    struct pathfs_path p;
    int r = files_resolve(rq, path, PATHFS_PARENT, &p);

    if (r < 0)
        return failure_is_temporary(r) ? r : 0; /* Without its directory, there is nothing to replace. */
    for (enum journal_kind kind = JOURNAL_ROLLBACK; r == 0 && kind < JOURNAL_SHM; kind++)
        r = has_active_journal(rq->f, pathfs_last(&p), kind);
    if (r > 0)
        return exchange_error(rq->x, 409, "journal", "close the database, or rename its -journal or -wal file",
                              "SQLite would corrupt the restored version with the current journal; nothing was restored");
    r = r < 0 ? r : is_kept(rq, path, pathfs_last(&p));
    return r == 0 ? keep_beside(rq, pathfs_last(&p)) : MIN(r, 0);
}

static void merge(void *newer, void *older)
{
    struct origin *o = newer;
    const struct origin *was = older;

    o->snapshot = o->snapshot ? o->snapshot : was->snapshot;
    json_array_extend(o->snapshots, was->snapshots);
}

static json_t *version_json(const struct search *s, const struct file_version *version)
{
    const struct origin *o = version->it;
    const char *where = version->at == VERSION_NOW ? "now" : o->snapshot ? "snapshot" : "trash";
    json_t *j = json_pack("{s:s, s:I, s:i}", "where", where, "size", (json_int_t)version->size, "same", (int)version->same);
    struct fiber *f = s->rq->f;

    if (version->at != VERSION_NOW)
        json_object_set_new(j, "when", json_time(version->at));
    if (o->snapshot) {
        json_object_set_new(j, "snapshot", json_name(o->snapshot));
        json_object_set(j, "snapshots", o->snapshots);
        json_object_set_new(j, "href", json_string(fiber_own(f, path_href(version_path(f, s->path, o->snapshot), NULL, false))));
    } else if (o->id) {
        json_object_set_new(j, "id", json_sprintf("%" PRIu64, o->id));
    }
    return j;
}

int files_list_versions(struct request *rq, const struct path *path)
{
    struct search s = {.rq = rq, .path = path};
    struct pathfs_path p;
    json_t *list;
    int r = files_resolve(rq, path, PATHFS_PARENT, &p);

    r = r < 0 ? r : add_snapshots(&s, pathfs_parent(&p)->ino);
    r = r < 0 ? r : add_trash(&s, pathfs_last(&p));
    r = r < 0 ? r : add_file(&s, NULL, VERSION_NOW);
    (void)fiber_own(rq->f, s.list);
    if (r < 0)
        return r;
    if (!s.list)
        return exchange_error(rq->x, 404, "not_found", "list its directory with ?removed to see the trash",
                              "the file does not exist, and no snapshot contains it");
    s.n = versions_fold(s.list, s.n, merge);
    list = json_array();
    for (size_t i = 0; i < s.n; i++)
        json_array_append_new(list, version_json(&s, &s.list[i]));
    exchange_json(rq->x, 200, json_pack("{s:o, s:o}", "path", files_path_json(path), "versions", list));
    return 0;
}
