/* SPDX-License-Identifier: Apache-2.0 */
/* Implements select.h. */
#include "gateway/s3/versions/select.h"

#include "gateway/s3/protocol/key.h"

_Static_assert(S3_KEY_MAX == VERSION_KEY_MAX, "Every key that can be uploaded must fit into a row.");

uint32_t s3_bucket_versioning(const struct s3_resolved *t)
{
    return s3_resolved_has_bucket(t) && !ino_is_view(t->steps[1].ino) ? t->steps[1].versioning : VERSIONING_OFF;
}

uint32_t s3_key_versioning(const struct s3_resolved *t)
{
    const uint32_t state = s3_bucket_versioning(t);

    return state && !t->path.dir && s3_key_writable(&t->path) == S3_OK ? state : VERSIONING_OFF;
}

uint64_t s3_version_of(const struct s3_resolved *t, const struct node *node)
{
    if (!s3_bucket_versioning(t) || !S_ISREG(node->mode) || ino_is_view(node->ino))
        return VERSION_NULL;
    return version_id_of(VERSION_IDENTITY(node), t->steps[1].versioned_since);
}

bool s3_version_holds(const struct s3_resolved *t, const struct node *node)
{
    return !t->version || s3_version_of(t, node) == t->version;
}

enum s3_error s3_version_request(struct s3_resolved *t, const char *text)
{
    if (!text || !*text)
        return S3_OK;
    t->version = version_id_parse(text);
    return t->version ? S3_OK : S3_NO_VERSION;
}

static const char *key_of(const struct s3_resolved *t)
{
    const char *path = fiber_own(t->f, path_text(&t->path));

    ASSERT(t->path.n > 1);
    return strchr(path + 1, '/') + 1;
}

int s3_version_select(struct s3_resolved *t)
{
    const struct node at_path = t->last.node;
    struct version_item row;
    int r;

    if ((t->path.dir || S_ISREG(at_path.mode)) && s3_version_holds(t, &at_path))
        return 0;
    t->last.node = (struct node){0};
    if (t->without_history || !s3_key_versioning(t))
        return 0;
    r = pathfs_version_find(t->f, t->steps[1].ino, key_of(t), t->version, &row);
    if (r < 0)
        return r == -TC_E_NODATA ? 0 : r;
    t->is_marker = !row.has_attr;
    t->is_noncurrent = row.superseded || (t->is_marker && S_ISREG(at_path.mode));
    t->is_oldest = row.oldest;
    t->version_time = row.time;
    if (t->is_marker)
        return 0;
    r = pathfs_refer(t->f, row.attr.ino, &t->last.node);
    return r == 0 && t->last.node.version != t->version ? -TC_E_STALE : r;
}

int s3_latest_marker(const struct s3_resolved *t, uint64_t *ret_id)
{
    struct version_item row = {0};
    const int r = s3_key_versioning(t) ? pathfs_version_find(t->f, t->steps[1].ino, key_of(t), 0, &row) : 0;

    if (r < 0 && r != -TC_E_NODATA)
        return r;
    *ret_id = row.has_attr ? 0 : row.id;
    return 0;
}

enum s3_error s3_missing_error(const struct s3_resolved *t)
{
    if (!s3_resolved_has_bucket(t))
        return S3_NO_BUCKET;
    if (t->is_marker)
        return S3_IS_MARKER;
    return !t->version || (t->version == VERSION_NULL && !s3_key_versioning(t)) ? S3_NO_KEY : S3_NO_VERSION;
}

struct versioning_req s3_versioning_request(const struct s3_resolved *t, enum versioning_op op)
{
    const unsigned parent = t->path.n - 1;

    ASSERT(s3_key_versioning(t));
    return (struct versioning_req){.op = op, .bucket = t->steps[1].ino, .state = t->steps[1].versioning, .key = wire_str_of(key_of(t)),
                                   .dir = parent < t->n_steps && S_ISDIR(t->steps[parent].mode) ? t->steps[parent].ino : 0,
                                   .name = wire_str_of(t->path.names[parent])};
}
