/* SPDX-License-Identifier: Apache-2.0 */
/* Implements bucket_versions.h. A listing reads the directory's attributes, checks the search permission, and then asks the leader. */
#include "fuse/bucket_versions.h"

#include <unistd.h>

#include "fuse/caller/access.h"
#include "namespace/acl.h"
#include "namespace/version_id.h"
#include "namespace/versions.h"

#define PAGE_ITEMS 100U /* Without their keys, and with only the fields that are passed on, they fit into a struct tercet_message. */

struct version_listing {
    struct version_list_req req;
    char key[VERSION_KEY_MAX], from_key[VERSION_KEY_MAX + 1];
    uint64_t dir_btime;
    tc_bytes_fn *answered;
};

/* A key with a slash leads through directories whose permissions are unknown, because they may have been deleted. */
static bool may_see(const struct version_item *it, const struct identity *who, bool is_entry)
{
    const struct ancestor file = {.mode = it->attr.mode, .uid = it->attr.uid, .gid = it->attr.gid, .acl = it->xattr};

    if (who->privileged || who->uid == file.uid)
        return true;
    return is_entry && (!file.acl.n || acl_check(file.acl) == 0) && ancestor_permits(&file, who, R_OK) == SEARCH_ALLOWED;
}

static struct attr attr_shown(const struct attr *a)
{
    return (struct attr){.ino = a->ino, .size = a->size};
}

static void filter_tree(struct version_list_res *res, const struct identity *who, const struct version_listing *l)
{
    if (!who->privileged) { /* They could probe for names with a prefix or a position. */
        *res = (struct version_list_res){.items = {res->items.items, res->items.n && !l->req.prefix.n && !l->req.from_key.n}, .eof = true};
        if (res->items.n)
            res->items.items[0] = (struct version_item){0};
        return;
    }
    versions_keep_below(res, l->dir_btime);
    for (uint32_t i = 0; i < res->items.n; i++)
        res->items.items[i].attr = attr_shown(&res->items.items[i].attr);
}

static void filter(struct version_list_res *res, const struct identity *who, bool is_entry)
{
    bool shows_markers = is_entry || who->privileged;
    uint32_t n = 0;

    for (uint32_t i = 0; i < res->items.n && !shows_markers; i++)
        shows_markers = res->items.items[i].has_attr && may_see(&res->items.items[i], who, is_entry);
    for (uint32_t i = 0; i < res->items.n; i++) {
        struct version_item it = res->items.items[i];

        if (it.has_attr ? !may_see(&it, who, is_entry) : !shows_markers)
            continue;
        it.key.n = it.xattr.n = 0;
        it.attr = attr_shown(&it.attr);
        res->items.items[n++] = it;
    }
    *res = (struct version_list_res){.items = {res->items.items, n}, .eof = res->eof, .from_seq = res->eof ? 0 : res->from_seq,
                                     .versioned_since = res->versioned_since};
}

static void listed(void *arg, int status, const void *data, size_t len)
{
    struct fop *op = arg;
    const struct version_listing *l = op->state;
    struct wire_arena arena = {0};
    struct version_list_res res;
    struct buf *reply = NULL;
    struct identity who;

    if (status == 0)
        status = wire_decode(slice_of(data, len), &version_list_res_schema, &arena, &res);
    if (status == 0) {
        caller_identity(op->req, &who);
        res.items.n = identity_suits_servers(&who) ? res.items.n : 0;
        if (l->req.exact) {
            versions_keep_below(&res, l->dir_btime);
            filter(&res, &who, !memchr(l->key, '/', l->req.prefix.n));
        } else {
            filter_tree(&res, &who, l);
        }
        reply = wire_encode(&version_list_res_schema, &res);
        free(who.groups);
    }
    l->answered(op, status, reply ? reply->data : NULL, reply ? reply->len : 0);
    buf_unref(reply);
    wire_arena_fini(&arena);
}

static void dir_checked(struct fop *op, int status, enum search verdict)
{
    const struct version_listing *l = op->state;

    if (status == 0 && verdict == SEARCH_ALLOWED)
        op->call = tc_leader_request(op->m->client, MSG_VERSION_LIST, &l->req, listed, op);
    else
        l->answered(op, status ? status : -TC_E_PERM, NULL, 0);
}

static void dir_examined(void *arg, int status, const struct tc_entry *dir)
{
    struct fop *op = arg;
    struct version_listing *l = op->state;

    if (status != 0) {
        l->answered(op, status, NULL, 0);
        return;
    }
    l->dir_btime = dir->attr.versioning ? 0 : dir->attr.btime;
    access_check(op, &dir->attr, X_OK, dir_checked);
}

static struct wire_str copy_to(char *room, struct wire_str text)
{
    return (struct wire_str){text.n ? memcpy(room, text.p, text.n) : room, text.n};
}

void bucket_versions_list(struct fop *op, const struct version_list_req *req, tc_bytes_fn *answered)
{
    struct version_listing *l;

    if ((req->exact && req->prefix.n == 0) || req->prefix.n > sizeof(l->key) || req->from_key.n > sizeof(l->from_key) ||
        tc_client_level(op->m->client) < LEVEL_BOUNDED) {
        answered(op, -TC_E_NODATA, NULL, 0);
        return;
    }
    l = op->state = tc_calloc(1, sizeof(*l));
    op->free_state = free;
    l->answered = answered;
    l->req = (struct version_list_req){.dir = op->ino, .prefix = copy_to(l->key, req->prefix), .exact = req->exact,
                                       .from_key = copy_to(l->from_key, req->exact ? req->prefix : req->from_key),
                                       .from_seq = req->from_seq, .after_id = req->after_id,
                                       .max = req->max ? MIN(req->max, PAGE_ITEMS) : PAGE_ITEMS,
                                       .xattr = wire_str_of(req->exact ? ACL_ACCESS : "")};
    op->call = tc_getattr(op->m->client, op->ino, dir_examined, op);
}

void bucket_versions_restore(struct fop *op, const struct versioning_req *req, uint32_t uid, struct wire_u64s groups, tc_bytes_fn *answered)
{
    const struct versioning_req restore = {.op = req->op, .bucket = req->bucket, .key = req->key, .dir = op->ino,
                                           .name = req->name, .id = req->id, .uid = uid, .groups = groups};

    if (req->op == VERSIONING_RESTORE || req->op == VERSIONING_KEEP)
        op->call = tc_leader_request(op->m->client, MSG_VERSIONING, &restore, answered, op);
    else
        answered(op, -TC_E_INVAL, NULL, 0);
}

static void file_examined(void *arg, int status, const struct tc_entry *file)
{
    struct fop *op = arg;

    if (status == 0) {
        const uint64_t id = version_id_of(VERSION_IDENTITY(&file->attr), *(const uint64_t *)op->state);

        fuse_reply_ioctl(op->req, 0, &id, sizeof(id));
    } else {
        fuse_reply_err(op->req, tc_error_to_errno(status));
    }
    fop_end(op);
}

void bucket_versions_identify(fuse_req_t req, fuse_ino_t node, const void *in, size_t n_in, size_t n_out)
{
    struct fop *op;

    if (n_in != sizeof(uint64_t) || n_out != sizeof(uint64_t)) {
        fuse_reply_err(req, EINVAL);
        return;
    }
    op = fop_new(req, node);
    op->state = memcpy(tc_malloc(n_in), in, n_in);
    op->free_state = free;
    op->call = tc_getattr(op->m->client, op->ino, file_examined, op);
}
