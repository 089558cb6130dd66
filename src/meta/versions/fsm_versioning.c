/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Applies the VERSIONING request (PROTOCOL 20.2): it enables versioning, uploads a version, adds a delete marker or deletes a version. Each
 * is one entry, which makes all its checks before it changes the key's rows and its directory entry together.
 */
#include "meta/fsm/standing.h"
#include "meta/versions/version_rows.h"
#include "meta/retention/retention.h"

#define PUT_ATTRS ((uint32_t)(SET_MODE | SET_UID | SET_GID | SET_MTIME))

/* The key of a request, and what its path leads to. */
struct target {
    const struct versioning_req *req;
    struct version_key key;
    struct inode *dir;    /* the deepest directory that exists */
    struct wire_str rest; /* the part of the key below it */
    struct wire_str name; /* the last component */
    int obstacle;         /* why no file can have the key now: NOENT, NOTDIR, ISDIR or 0 */
    struct inode *file;   /* the regular file that has it */
    uint64_t cookie;      /* of that file */
};

/* A version or a marker. */
struct found {
    struct version_row row; /* zero for a file without a row */
    struct inode *in;       /* NULL for a marker */
};

/* ---- Finding the key ---- */

static int path_step(struct fsm *f, struct target *t, bool last)
{
    struct inode *in;
    struct dslot slot;
    int r = name_check(t->name);

    if (r < 0 || t->obstacle)
        return r;
    r = dslot_find(f, t->dir->ino, t->name, &slot);
    in = r == 0 && slot.found ? fsm_inode_get(f, slot.ino) : NULL;
    if (!in) {
        t->obstacle = last ? 0 : -TC_E_NOENT;
        return r == 0 && slot.found ? -TC_E_DAMAGED : r;
    }
    t->cookie = slot.cookie;
    if (last && S_ISREG(in->mode))
        t->file = in;
    else if (!last && S_ISDIR(in->mode))
        t->dir = in;
    else
        t->obstacle = last ? -TC_E_ISDIR : -TC_E_NOTDIR;
    return 0;
}

static int target_find(struct fsm *f, const struct versioning_req *req, struct target *t)
{
    struct inode *top = fsm_inode_get(f, req->bucket);
    struct inode *root = req->op == VERSIONING_RESTORE || fsm_level(f) >= LEVEL_POSIX ? protected_root(f, top) : top;
    int r = 0;

    *t = (struct target){.req = req, .dir = top};
    if (!root || !root->versioning || (req->state && req->state != root->versioning))
        return -TC_E_CHANGED;
    if (req->key.n == 0 || !version_key_at(f, root, top, req->key, &t->key))
        return req->key.n ? -TC_E_NAMETOOLONG : -TC_E_INVAL;
    for (uint32_t at = 0; r == 0 && at <= req->key.n; at += t->name.n + 1) {
        const char *name = req->key.p + at, *slash = memchr(name, '/', req->key.n - at);

        t->name = (struct wire_str){name, slash ? (uint32_t)(slash - name) : req->key.n - at};
        if (!t->obstacle)
            t->rest = (struct wire_str){name, req->key.n - at};
        r = path_step(f, t, !slash);
    }
    return r;
}

/* May the entry change the key's directory entry, or its file? The leader has recalled the leases of the name in the request. */
static int name_change_check(const struct target *t)
{
    const struct versioning_req *req = t->req;

    if (t->obstacle)
        return t->obstacle;
    if (req->dir != t->dir->ino || req->name.n != t->name.n || memcmp(req->name.p, t->name.p, t->name.n) != 0)
        return -TC_E_CHANGED;
    return t->file && t->file->has_lease ? -TC_E_LEASE_CONFLICT : 0;
}

static bool version_find(struct fsm *f, const struct target *t, uint64_t id, struct found *out)
{
    *out = (struct found){.row = version_row_find(f, &t->key, id)};
    if (out->row.ino)
        out->in = fsm_inode_get(f, out->row.ino);
    else if (!out->row.seq && t->file && version_id_of(VERSION_IDENTITY(t->file), t->key.root->versioned_since) == id)
        out->in = t->file;
    return out->row.seq || out->in;
}

/* ---- Steps ---- */

static struct deletion deletion_of(const struct target *t)
{
    return (struct deletion){.recorded = true, .by = DELETER_OF(t->req)};
}

static void file_unlink(struct fsm *f, struct target *t)
{
    const struct deletion how = deletion_of(t);

    if (t->file->version)
        version_usage(f, &t->key, t->file, 1);
    name_delete(f, t->dir, t->cookie, t->name, TAKE(t->file), &how);
}

/* Missing directories become part of the name, as in a%2Fb. Otherwise the version would pass for one of another key. */
static struct wire_str name_in_trash(const struct target *t, char room[NAME_LEN_MAX])
{
    uint32_t n = 0, whole = 0;

    for (uint32_t i = 0; i < t->rest.n; i++) {
        const struct wire_str part = t->rest.p[i] == '/' ? wire_str_of("%2F") : (struct wire_str){t->rest.p + i, 1};

        if (((uint8_t)part.p[0] & 0xc0) != 0x80) /* It starts a UTF-8 character. */
            whole = n;
        if (n + part.n > NAME_LEN_MAX)
            return (struct wire_str){room, n - whole < 4 ? whole : n};
        memcpy(room + n, part.p, part.n);
        n += part.n;
    }
    return (struct wire_str){room, n};
}

/* Deletes the row, and sends its inode to the trash. */
static void version_discard(struct fsm *f, struct target *t, const struct found *v)
{
    struct inode *in = v->row.seq ? version_row_remove(f, &t->key, v->row.seq) : v->in;
    struct deletion how = deletion_of(t);

    lock_forget(f, in);
    if (in && in == t->file) {
        file_unlink(f, t);
    } else if (in) {
        char room[NAME_LEN_MAX];

        how.superseded = v->row.superseded;
        how.version_time = v->row.time;
        (void)version_enters(f, &t->key, t->dir, t->rest.n == t->name.n, in, how.superseded);
        trash_take(f, t->dir, name_in_trash(t, room), in, &how);
        inode_release(f, in);
        effect_add(f, FSM_LINKS_CHANGED, in->ino, 0);
    }
}

/* Links the version of @row at the key's path, which is free. Returns true if it has lost permissions. */
static bool version_return(struct fsm *f, const struct target *t, const struct version_row *row)
{
    struct inode *in = fsm_inode_get(f, row->ino);
    struct dslot slot;

    if (!inode_is(in, STANDING_VERSION) || dslot_find(f, t->dir->ino, t->name, &slot) < 0 || slot.found) {
        io_fail(f, -TC_E_DAMAGED);
        return false;
    }
    inode_returns(f, in, row->superseded);
    version_usage(f, &t->key, in, -1);
    name_put(f, t->dir, slot.cookie, t->name, in);
    t->dir->mtime = t->dir->ctime = f->now;
    effect_add(f, FSM_LINKS_CHANGED, in->ino, 0);
    return version_enters(f, &t->key, t->dir, true, in, row->superseded);
}

/* ---- Uploads and delete markers ---- */

/* While versioning is suspended, each new row is the version "null", and replaces the previous one. */
static uint64_t new_alias(const struct target *t)
{
    return t->key.root->versioning == VERSIONING_SUSPENDED ? VERSION_NULL : 0;
}

/* Sets @replaced to the version that a new row destroys, if there is one. */
static int supersede_check(struct fsm *f, const struct target *t, struct found *replaced)
{
    int r = t->file ? name_change_check(t) : 0;

    if (new_alias(t))
        (void)version_find(f, t, VERSION_NULL, replaced);
    if (r == 0)
        r = locked_check(f, replaced->in);
    if (r == 0 && t->req->has_expect)
        r = expect_check(f, &t->req->expect, t->file, 0);
    if (r == 0 && t->file && t->file != replaced->in && !file_has_one_name(t->file))
        r = version_clone_check(f, t->file);
    return r;
}

/* Frees the key's path for a new row. */
static void supersede(struct fsm *f, struct target *t, const struct found *replaced)
{
    if (t->file && t->file != replaced->in) {
        version_adopt(f, &t->key, t->file);
        version_leaves(f, &t->key, t->dir);
        file_unlink(f, t);
    }
    version_discard(f, t, replaced);
}

/* The newest row has taken the place of the version @replaced, which was destroyed, or is a copy of the row @source. */
static void new_row_describe(struct fsm *f, const struct target *t, const struct found *replaced, const struct version_row *source)
{
    struct version_row row;

    if (fsm_level(f) < LEVEL_POSIX || !(replaced->row.seq || replaced->in || source))
        return;
    row = version_row_find(f, &t->key, 0);
    if (source)
        row.origin = source->origin ? source->origin : source->seq;
    else if (!replaced->row.newer && (replaced->row.gap_from || !row.older))
        row.gap_from = replaced->row.gap_from ? replaced->row.gap_from : MAX(replaced->row.time, t->key.root->versioned_since);
    version_row_save(f, &t->key, &row);
}

static int upload_find(struct fsm *f, const struct versioning_req *req, struct inode **ret_dir, struct inode **ret_file)
{
    struct dslot slot = {0};
    struct inode *in;
    int r = name_check(req->from_name);

    r = r < 0 ? r : share_border(req->from_dir, req->dir);
    r = r < 0 ? r : dir_get(f, req->from_dir, 0, ret_dir);
    r = r < 0 ? r : dslot_find(f, req->from_dir, req->from_name, &slot);
    if (r != 0)
        return r;
    in = slot.found && slot.ino == req->attrs.ino ? fsm_inode_get(f, slot.ino) : NULL;
    if (!in)
        return -TC_E_NOENT;
    if (!file_has_one_name(in) || protected_root(f, *ret_dir) || (req->attrs.mask & ~PUT_ATTRS))
        return -TC_E_INVAL;
    if (in->has_lease || in->unclean_from) /* Reading an unclean file takes the write lease. */
        return in->has_lease ? -TC_E_LEASE_CONFLICT : -TC_E_BUSY;
    *ret_file = in;
    return 0;
}

/* The file that it supersedes continues to count, unless that is destroyed. */
static int upload_admit(struct fsm *f, const struct target *t, const struct inode *in, const struct inode *from,
                        const struct found *replaced)
{
    const bool frees = t->file && t->file == replaced->in && t->file->nlink == 1;

    return quota_admit(f, t->dir, version_weight(in), frees ? version_weight(t->file) : (struct fsm_below){0}, from);
}

static int put(struct fsm *f, struct target *t, struct versioning_res *res)
{
    const struct versioning_req *req = t->req;
    const struct rename_req rename = {.parent = req->from_dir, .name = req->from_name, .new_parent = req->dir, .new_name = req->name};
    const struct stream_op no_reply = {0};
    struct inode *from = NULL, *in = NULL;
    struct found replaced = {0};
    int r = name_change_check(t);

    r = r != 0 ? r : upload_find(f, req, &from, &in);
    if (r == 0 && t->file && req->no_replace)
        r = -TC_E_EXIST;
    r = r != 0 ? r : supersede_check(f, t, &replaced);
    r = r != 0 ? r : upload_lock_check(f, t->key.root, req);
    r = r != 0 ? r : upload_admit(f, t, in, from, &replaced);
    r = r != 0 ? r : op_setattr(f, &req->attrs, &no_reply);
    if (r != 0)
        return r;
    supersede(f, t, &replaced);
    if (op_rename(f, &rename, &no_reply) < 0)
        io_fail(f, -TC_E_DAMAGED);
    /* An upload that does not know of the bucket may have any modification time. */
    res->id = version_row_append(f, &t->key, in, new_alias(t), !req->state && fsm_level(f) >= LEVEL_POSIX ? f->now : in->mtime);
    new_row_describe(f, t, &replaced, NULL);
    upload_lock(f, t->key.root, in, req);
    return 0;
}

static int mark_deleted(struct fsm *f, struct target *t, struct versioning_res *res)
{
    struct found replaced = {0};
    int r = supersede_check(f, t, &replaced);

    if (r == 0 && !t->file && !replaced.row.seq) /* It deletes nothing, and could be repeated without limit. */
        r = quota_make(f, t->key.root);
    if (r < 0)
        return r;
    supersede(f, t, &replaced);
    *res = (struct versioning_res){.id = version_row_append(f, &t->key, NULL, new_alias(t), f->now), .marker = true};
    new_row_describe(f, t, &replaced, NULL);
    return 0;
}

/* ---- Restoring a version ---- */

static int restore(struct fsm *f, struct target *t, struct versioning_res *res)
{
    const struct versioning_req *req = t->req;
    struct dslot slot;
    struct inode *in;
    struct found v;
    int r = name_change_check(t);

    if (r != 0)
        return r;
    if (!req->id || !version_find(f, t, req->id, &v) || !v.in)
        return -TC_E_NODATA;
    r = version_copy_check(f, req, t->dir, t->file, v.in);
    res->id = req->id;
    if (r != 0 || v.in == t->file)
        return r;
    r = upload_lock_check(f, t->key.root, req);
    if (r != 0)
        return r;
    in = version_copy_make(f, &t->key, t->file, v.in, &res->closed);
    res->closed = version_enters(f, &t->key, t->dir, true, in, v.row.superseded) || res->closed;
    inode_returns(f, in, v.row.superseded);
    supersede(f, t, &(struct found){0});
    if (dslot_find(f, t->dir->ino, t->name, &slot) < 0 || slot.found) {
        io_fail(f, -TC_E_DAMAGED);
        return -TC_E_DAMAGED;
    }
    name_put(f, t->dir, slot.cookie, t->name, in);
    t->dir->mtime = t->dir->ctime = f->now;
    res->id = version_row_append(f, &t->key, in, 0, in->mtime);
    new_row_describe(f, t, &(struct found){0}, &v.row);
    upload_lock(f, t->key.root, in, req);
    return 0;
}

/* ---- Keeping a file ---- */

static int keep(struct fsm *f, struct target *t, struct versioning_res *res)
{
    int r = name_change_check(t);

    if (r != 0 || !t->file)
        return r != 0 ? r : -TC_E_NOENT;
    if (!trash_is_owner(t->file, t->req->uid))
        return -TC_E_ACCES;
    if (!t->file->version) {
        r = version_admit(t->file);
        if (r < 0)
            return r;
        version_adopt(f, &t->key, t->file);
        upload_lock(f, t->key.root, t->file, &(struct versioning_req){0});
    }
    res->id = t->file->version;
    return 0;
}

/* ---- Deleting a version ---- */

static int drop_conditions_check(struct fsm *f, const struct target *t, const struct found *v)
{
    const struct versioning_req *req = t->req;
    const bool has_newer = v->row.newer || (t->file && t->file != v->in);
    const bool has_older = v->row.seq ? v->row.older : version_row_find(f, &t->key, 0).seq;

    if ((req->if_noncurrent && !has_newer) || (req->if_oldest && has_older))
        return -TC_E_CHANGED;
    return req->has_expect ? expect_check(f, &req->expect, v->in, 0) : 0;
}

static int drop(struct fsm *f, struct target *t, struct versioning_res *res)
{
    struct version_row below;
    uint64_t uncovered;
    struct found v;
    bool adopts;
    int r;

    if (t->req->dir && t->file && t->file->has_lease) /* Its ID is not final. */
        return name_change_check(t);
    if (!t->req->id || !version_find(f, t, t->req->id, &v))
        return -TC_E_NODATA;
    below = version_row_get(f, &t->key, v.row.newer ? 0 : v.row.older);
    uncovered = below.ino;
    adopts = uncovered && t->file && t->file != v.in; /* A file from a mount stays current, so it needs the newest row. */
    r = drop_conditions_check(f, t, &v);
    if (r == 0)
        r = locked_check_drop(f, v.in, t->req);
    if (r == 0 && (uncovered || (v.in && v.in == t->file)))
        r = name_change_check(t);
    if (r == 0 && uncovered && (adopts ? !file_has_one_name(t->file) : share_border(uncovered, t->dir->ino) < 0))
        r = -TC_E_ISDIR;
    if (r < 0)
        return r;
    locked_note_drop(f, v.in);
    if (adopts)
        version_adopt(f, &t->key, t->file);
    version_discard(f, t, &v);
    if (!v.row.older && !v.row.newer)
        versions_note_last_row(f, t->dir, &v.row);
    *res = (struct versioning_res){.id = t->req->id, .marker = !v.in};
    if (uncovered && !adopts)
        res->closed = version_return(f, t, &below);
    return 0;
}

/* ---- The request ---- */

static int set_state(struct fsm *f, const struct versioning_req *req)
{
    struct inode *dir;
    int r;

    if (req->state != VERSIONING_ENABLED && req->state != VERSIONING_SUSPENDED)
        return -TC_E_INVAL;
    r = dir_get(f, req->bucket, 0, &dir);
    r = r != 0 ? r : protected_tree_admit(f, dir);
    if (r != 0)
        return r;
    if (dir->lock & RETAIN_WRITE_ONCE)
        return -TC_E_XDEV;
    if (dir->lock && req->state == VERSIONING_SUSPENDED)
        return -TC_E_PERM;
    if (!dir->versioning) {
        dir->versioned_since = f->now;
        dir->traced_since = fsm_level(f) >= LEVEL_POSIX ? f->now : 0;
        dir->may_have_links = dir->size > 0;
    }
    dir->versioning = req->state;
    protected_tree_changed(f, dir);
    return 0;
}

static int change_key(struct fsm *f, const struct versioning_req *req, struct versioning_res *res)
{
    struct target t;
    int r = target_find(f, req, &t);

    if (r != 0)
        return r;
    if (protected_delegation(f, t.key.root, t.dir))
        return -TC_E_LEASE_CONFLICT;
    pending_begin(f); /* until usage_finish(): a name is looked up again after it was deleted */
    switch (req->op) {
    case VERSIONING_PUT:
        return put(f, &t, res);
    case VERSIONING_DELETE:
        return mark_deleted(f, &t, res);
    case VERSIONING_DROP:
        return drop(f, &t, res);
    case VERSIONING_RESTORE:
        return restore(f, &t, res);
    case VERSIONING_KEEP:
        return fsm_level(f) >= LEVEL_POSIX ? keep(f, &t, res) : -TC_E_INVAL;
    default:
        return -TC_E_INVAL;
    }
}

int op_versioning(struct fsm *f, const struct versioning_req *req)
{
    struct versioning_res res = {0};
    int r;

    if (fsm_level(f) < LEVEL_BOUNDED)
        return -TC_E_VERSION;
    r = req->op == VERSIONING_SET ? set_state(f, req) : change_key(f, req, &res);
    if (r == 0)
        fsm_reply(f, &versioning_res_schema, &res);
    return r;
}

uint64_t fsm_versioning_delegation(struct fsm *f, const struct versioning_req *req)
{
    struct target t;
    uint64_t dir;

    inode_cache_trim(f);
    dir = target_find(f, req, &t) == 0 ? protected_delegation(f, t.key.root, t.dir) : 0;
    f->io_error = 0;
    return dir;
}
