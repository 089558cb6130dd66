/* SPDX-License-Identifier: Apache-2.0 */
/* Implements versions.h. */
#include "pathfs/versions.h"

int pathfs_versioning(struct fiber *f, struct versioning_req req, struct pathfs_user user, struct versioning_res *ret_res)
{
    req.has_deleter = pathfs_deleter(user, &req.deleter) != NULL;
    return pathfs_decode_reply(f, PATHFS_CHANGE(f, tc_leader_request, MSG_VERSIONING, &req, pathfs_on_bytes), &versioning_res_schema,
                               ret_res);
}

struct versioning_req pathfs_versioning_at(enum versioning_op op, struct pathfs_name at)
{
    return (struct versioning_req){.op = op, .bucket = at.dir, .key = wire_str_of(at.name), .dir = at.dir, .name = wire_str_of(at.name)};
}

int pathfs_version_keep(struct fiber *f, struct pathfs_name at)
{
    const int r = pathfs_versioning(f, pathfs_versioning_at(VERSIONING_KEEP, at), (struct pathfs_user){0}, &(struct versioning_res){0});

    return pathfs_is_gone(r) || r == -TC_E_CHANGED || r == -TC_E_ISDIR ? 0 : r;
}

int pathfs_version_list(struct fiber *f, const struct version_list_req *req, struct version_list_res *out)
{
    *out = (struct version_list_res){0};
    return pathfs_decode_reply(f, PATHFS_CALL(f, tc_leader_request, MSG_VERSION_LIST, req, pathfs_on_bytes), &version_list_res_schema, out);
}

int pathfs_version_find(struct fiber *f, uint64_t bucket, const char *key, uint64_t id, struct version_item *ret_item)
{
    const struct version_list_req req = {.dir = bucket, .prefix = wire_str_of(key), .exact = true, .id = id, .max = 1};
    struct version_list_res res;
    int r = pathfs_version_list(f, &req, &res);

    if (r < 0 || res.items.n == 0)
        return r < 0 ? r : -TC_E_NODATA;
    *ret_item = res.items.items[0];
    return 0;
}
