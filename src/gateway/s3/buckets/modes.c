/* SPDX-License-Identifier: Apache-2.0 */
/* Implements modes.h. A directory is never closed, because its ACL does not apply to the objects in it. */
#include "gateway/s3/buckets/modes.h"

#include "gateway/s3/buckets/settings.h"
#include "gateway/s3/objects/acl.h"
#include "gateway/s3/objects/record_cache.h"
#include "gateway/s3/protocol/key.h"
#include "namespace/acl.h"
#include "pathfs/walk.h"

#define DEPTH_MAX (S3_KEY_READ_MAX / 2) /* No key is deeper. */
#define S3_BUCKET_MODE "bucket-mode"    /* a field of the record */

/* Whether the directories have the search bits of @wanted, and the object has its read bits. */
static bool grant(const struct s3_resolved *t, const struct s3_object *o, uint32_t wanted)
{
    for (unsigned i = 2; i < MIN(t->n_steps, t->path.n); i++) {
        if (wanted & ~t->steps[i].mode & (S_IXGRP | S_IXOTH))
            return false;
    }
    return !(wanted & ~o->node.mode & (S_IRGRP | S_IROTH));
}

/* The permissions that the bucket's directory passes on, by its mode and its default ACL. */
static int inherited_mode(const struct s3_resolved *t, uint32_t *out)
{
    const struct node *dir = &t->steps[1];
    struct wire_str text = {0};
    int r = dir->xattrs ? pathfs_getxattr(t->f, dir->ino, ACL_DEFAULT, &text) : -TC_E_NODATA;
    const struct wire_bin acl = {(const uint8_t *)text.p, text.n};

    *out = dir->mode & (r == 0 && acl_check(acl) == 0 ? acl_to_mode(acl, &(bool){false}) : 0777);
    return r == -TC_E_NODATA ? 0 : pathfs_is_gone(r) ? S3_NO_BUCKET : r;
}

/*
 * An upload gets its mode from the bucket's directory, which may exclude others. That mode is no sign of privacy, as long as the record
 * proves that the file has not lost its attributes. What the directory passed on at the upload counts too, because restricting it would
 * otherwise publish the files that had been restricted before.
 */
int s3_modes_allow(const struct s3_resolved *t, const struct s3_object *o, bool *out)
{
    uint32_t usual, at_upload = (uint32_t)strtoul(s3_field_text(&o->record, S3_BUCKET_MODE), NULL, 8);
    int status;

    *out = grant(t, o, S_IRWXO);
    if (*out || o->record.n == (s3_field(&o->record, "acl") ? 1 : 0)) /* A restore can add that field to any file. */
        return 0;
    status = inherited_mode(t, &usual);
    *out = status == 0 && grant(t, o, usual | at_upload);
    return status;
}

int s3_modes_record(const struct s3_resolved *t, struct s3_fields *record)
{
    uint32_t usual = 0;
    int status = s3_resolved_has_bucket(t) ? inherited_mode(t, &usual) : S3_NO_BUCKET;

    s3_fields_set(record, S3_BUCKET_MODE, fiber_own(t->f, tc_asprintf("%o", usual)));
    return status;
}

int s3_modes_matter(const struct s3_resolved *t, bool *ret)
{
    const char *acl;
    int status = s3_setting_get(t->f, t->s3, &t->steps[1], S3_SETTING_ACL, &acl);

    *ret = acl != NULL;
    return status;
}

static bool is_open(const struct node *node)
{
    return S_ISREG(node->mode) && (node->mode & S_IROTH);
}

static int close_file(struct fiber *f, uint64_t ino)
{
    struct node now;
    int r = pathfs_getattr(f, ino, &now);

    return r < 0 || !is_open(&now) ? r : pathfs_setattr(f, &(struct setattr_req){.ino = ino, .mask = SET_MODE, .mode = now.mode & 07770});
}

int s3_modes_close(const struct s3_resolved *t, uint64_t ino)
{
    bool matter;
    int status = s3_modes_matter(t, &matter);

    return matter ? close_file(t->f, ino) : status;
}

/* Closing leaves the group's permissions, so a file without them was restricted by its owner. */
int s3_modes_reopen(const struct s3_resolved *t, uint64_t ino)
{
    struct node now = {0};
    uint32_t usual = 0;
    bool matter;
    int r = s3_modes_matter(t, &matter);

    r = matter ? pathfs_getattr(t->f, ino, &now) : r;
    if (r == 0 && S_ISREG(now.mode) && (now.mode & (S_IRGRP | S_IROTH)) == S_IRGRP) {
        r = pathfs_getxattr(t->f, ino, XATTR_S3_PRIVATE, &(struct wire_str){0});
        r = r ? r : inherited_mode(t, &usual);
    }
    if (r == 0 && (usual & S_IROTH))
        r = pathfs_setattr(t->f, &(struct setattr_req){.ino = ino, .mask = SET_MODE, .mode = (now.mode & 07777) | S_IROTH});
    return r == -TC_E_NODATA || pathfs_is_gone(r) ? 0 : r;
}

static int visit(struct pathfs_walk *w, struct s3 *s3)
{
    const struct pathfs_entry *e = w->entry;
    struct s3_object *o = s3_object_new(w->f);
    enum s3_acl acl = S3_ACL_NONE;
    int status;

    if (!S_ISDIR(e->mode) && e->node.ino && (!is_open(&e->node) || e->node.xattrs == 0))
        return 0;
    status = pathfs_lookup(w->f, 0, w->level->dir.ino, e->name, &o->node);
    if (S_ISDIR(o->node.mode) && !ino_is_view(o->node.ino) && w->level->depth < DEPTH_MAX)
        pathfs_walk_enter(w, &o->node, e->name, NULL)->entries->attributes = true;
    if (!is_open(&o->node))
        return status;
    status = s3_acl_load(w->f, o, &acl); /* Few objects have the attribute, and only their records are needed. */
    if (status != 0 || acl != S3_ACL_PRIVATE)
        return status;
    status = s3_record_load(w->f, s3, o);
    status = status ? status : s3_acl_load(w->f, o, &acl);
    return status == 0 && acl == S3_ACL_PRIVATE ? close_file(w->f, o->node.ino) : status;
}

int s3_modes_close_all(struct fiber *f, struct s3 *s3, const struct node *bucket, uint64_t max)
{
    struct pathfs_walk w = {.f = f};
    size_t mark = fiber_mark(f);
    int status = 0;

    pathfs_walk_enter(&w, bucket, "", NULL)->entries->attributes = true;
    for (uint64_t n = 0; status == 0 && w.level && n < max;) {
        int event = pathfs_walk_next(&w);

        status = MIN(event, 0);
        if (event == PATHFS_ENTRY) {
            n++;
            status = visit(&w, s3);
            status = pathfs_is_gone(status) || status == S3_CONTENDED ? 0 : status;
        }
    }
    fiber_release(f, mark);
    return status;
}
