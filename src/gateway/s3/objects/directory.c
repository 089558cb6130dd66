/* SPDX-License-Identifier: Apache-2.0 */
/* Implements directory.h. Nothing is stored about a directory's settings or contents, so changes on a mount apply at once. */
#include "gateway/s3/objects/directory.h"

#include <sys/xattr.h>

#include "common/wire/messages/schedule.h"
#include "gateway/home.h"
#include "gateway/s3/buckets/settings.h"
#include "gateway/s3/objects/record_cache.h"
#include "gateway/s3/objects/tags.h"
#include "gateway/s3/protocol/key.h"
#include "namespace/acl.h"
#include "pathfs/walk.h"

#define FIRST_PAGE 8                    /* entries; the first of them usually ends the search */
#define LATER_PAGE 256                  /* entries, with their attributes, which show most empty directories without a further request */
#define DEPTH_MAX (S3_KEY_READ_MAX / 2) /* No key is deeper, and each level takes memory. */
#define PERMANENT "permanent"           /* the field of a record which says that S3 has not created the directory */
#define CREATOR "owner"                 /* the field with the owner that S3 gave it */

/* ---- visibility ---- */

/* Returns 1 if the directory is an object, and otherwise enters it, unless it is empty or gone. */
static int examine(struct pathfs_walk *w, struct s3 *s3, uint64_t top, uint64_t parent, const char *name)
{
    struct s3_object *o = s3_object_new(w->f);
    int r = pathfs_lookup(w->f, top, parent, name, &o->node);

    if (r == 0 && !S_ISDIR(o->node.mode))
        return 0;
    r = r < 0 ? r : s3_record_load(w->f, s3, o);
    if (r < 0)
        return pathfs_is_gone(r) ? 0 : r;
    if (s3_object_is_marked(o) || (w->level && w->level->depth == DEPTH_MAX))
        return 1;
    if (o->node.size > 0) /* The size of a directory is its number of entries. */
        pathfs_walk_enter(w, &o->node, name, NULL)->entries->page_size = FIRST_PAGE;
    return 0;
}

static int search_entry(struct pathfs_walk *w, struct s3 *s3, uint64_t top)
{
    const struct pathfs_entry *e = w->entry;

    w->level->entries->page_size = LATER_PAGE;
    w->level->entries->attributes = true;
    if (!S_ISDIR(e->mode))
        return S_ISREG(e->mode);
    return e->node.ino && e->node.size == 0 && e->node.xattrs == 0 ? 0 : examine(w, s3, top, w->level->dir.ino, e->name);
}

int s3_directory_has_object(struct fiber *f, struct s3 *s3, uint64_t top, uint64_t parent, const char *name, bool *ret_found)
{
    struct pathfs_walk w = {.f = f};
    size_t mark = fiber_mark(f);
    int r = examine(&w, s3, top, parent, name);

    while (r == 0 && w.level) {
        int event = pathfs_walk_next(&w);

        r = event == PATHFS_ENTRY ? search_entry(&w, s3, top) : MIN(event, 0);
    }
    fiber_release(f, mark);
    if (r >= 0)
        *ret_found = r > 0;
    return MIN(r, 0);
}

/* ---- settings ---- */

/* A missing attribute is empty. */
static int read_acl(struct fiber *f, const struct node *dir, const char *name, struct wire_str *out)
{
    int r = dir->xattrs ? pathfs_getxattr(f, dir->ino, name, out) : -TC_E_NODATA;

    if (r < 0)
        *out = wire_str_of("");
    return r == -TC_E_NODATA ? 0 : r;
}

static bool same_bytes(struct wire_str a, struct wire_str b)
{
    return a.n == b.n && memcmp(a.p, b.p, a.n) == 0;
}

/* Returns the access ACL that a new directory gets from the default ACL of its parent, and restricts @mode as its creation does. */
static struct wire_str inherited_acl(struct fiber *f, struct wire_str inherited, uint32_t *mode)
{
    uint8_t *acl = memcpy(fiber_alloc(f, inherited.n + 1, NULL), inherited.p, inherited.n);
    bool stored = acl_check((struct wire_bin){acl, inherited.n}) == 0 && acl_inherit(acl, inherited.n, mode);

    return (struct wire_str){(const char *)acl, stored ? inherited.n : 0};
}

static bool belongs_to_s3(const struct s3_directory *d, const char *name)
{
    return s3_starts_with(name, PATHFS_S3_RECORD) || (d->is_bucket && s3_starts_with(name, S3_SETTING_PREFIX));
}

/* Compares the mode and the extended attributes with those of a new directory. */
static int find_attribute(struct fiber *f, const struct s3_directory *d, const char **out)
{
    uint32_t mode = S_IFDIR | pathfs_new_mode(d->parent) | (d->parent->mode & S_ISGID);
    struct wire_str names = {0}, inherited, access = wire_str_of(""), by_default = access;
    int r = read_acl(f, d->parent, ACL_DEFAULT, &inherited);

    if (r == 0 && d->node->xattrs)
        r = pathfs_listxattr(f, d->node->ino, &names);
    for (size_t at = 0; r == 0 && at < names.n; at += strlen(names.p + at) + 1) {
        const char *name = names.p + at;

        if (strcmp(name, ACL_ACCESS) == 0)
            r = read_acl(f, d->node, name, &access);
        else if (strcmp(name, ACL_DEFAULT) == 0)
            r = read_acl(f, d->node, name, &by_default);
        else if (!belongs_to_s3(d, name))
            *out = "extended attributes";
    }
    if (!same_bytes(access, inherited_acl(f, inherited, &mode)) || !same_bytes(by_default, inherited))
        *out = "ACL";
    else if (d->node->mode != mode)
        *out = "mode";
    return r;
}

/* A leader of release 0.2.0 reports the quota and the retention only in replies of their own. */
static int ask_separately(struct fiber *f, uint64_t dir, struct dir_settings *s)
{
    uint32_t level = tc_client_level(pathfs_of(f)->client);
    struct usage_res usage = {0};
    struct trash_list_res trash = {0};
    int r = 0;

    if (level >= LEVEL_QUOTA)
        r = pathfs_decode_reply(f, PATHFS_CALL(f, tc_usage, dir, true, pathfs_on_bytes), &usage_res_schema, &usage);
    if (r == 0 && usage.items.n > 1 && usage.items.items[1].up == 0) { /* The nearest quota follows the directory's usage. */
        const struct usage_item *quota = &usage.items.items[1];

        *s = (struct dir_settings){.bytes = quota->hard_bytes, .soft_bytes = quota->soft_bytes, .files = quota->hard_files,
                                   .soft_files = quota->soft_files};
    }
    if (r == 0 && level >= LEVEL_TRASH)
        r = pathfs_trash_list(f, &(struct trash_list_req){.dir = dir, .here = true, .max = 1}, &trash);
    s->has_retention = trash.from == dir;
    return r;
}

/* Asks for the settings that only the metadata cluster knows. */
static int find_cluster_setting(struct fiber *f, uint64_t dir, const char **out)
{
    struct snapshot_list_res res = {0};
    const struct dir_settings *s = &res.settings;
    int r = 0;

    if (tc_client_level(pathfs_of(f)->client) >= LEVEL_SCHEDULE) {
        r = PATHFS_CALL(f, tc_snapshot_list, dir, SNAPSHOT_LIST_SETTINGS, pathfs_on_bytes);
        r = pathfs_decode_reply(f, r, &snapshot_list_res_schema, &res);
    }
    if (r == 0 && !res.has_settings)
        r = ask_separately(f, dir, &res.settings);
    if (s->bytes || s->soft_bytes || s->files || s->soft_files)
        *out = "quota";
    else if (s->has_retention)
        *out = "trash retention";
    else if (s->has_schedule || res.has_schedule)
        *out = "snapshot schedule";
    else if (s->own_class)
        *out = "storage class";
    return r;
}

static const char *owner_text(struct fiber *f, const struct node *dir)
{
    return fiber_own(f, tc_asprintf("%u:%u", dir->uid, dir->gid));
}

static bool has_own_owner(struct fiber *f, const struct user *user, const struct s3_directory *d)
{
    struct tc_cred usual = pathfs_new_owner(user_identity(user), d->parent);

    return (d->node->uid != usual.uid || d->node->gid != usual.gid) &&
           strcmp(s3_field_text(d->record, CREATOR), owner_text(f, d->node)) != 0;
}

int s3_directory_find_setting(struct fiber *f, const struct user *user, const struct s3_directory *d, const char **ret_setting)
{
    size_t mark = fiber_mark(f);
    const char *setting = NULL;
    int r = 0;

    if (ino_is_view(d->node->ino))
        r = -TC_E_ROFS;
    else if (ino_share(d->node->ino) != ino_share(d->parent->ino))
        setting = "keys";
    else if (has_own_owner(f, user, d))
        setting = "owner";
    else
        r = find_attribute(f, d, &setting);
    if (r == 0 && !setting)
        r = find_cluster_setting(f, d->node->ino, &setting);
    fiber_release(f, mark);
    if (r == 0)
        *ret_setting = setting;
    return r;
}

/*
 * rmdir fails if a concurrent upload has put a file there. It is conditional on the ctime, so it also fails if the directory has been made
 * an object, or has been given another owner, mode or attribute, since it was examined.
 */
int s3_directory_delete(struct fiber *f, const struct user *user, const struct s3_directory *d)
{
    const struct pathfs_name at = {.dir = d->parent->ino, .name = d->name, .expect = node_expected(d->node)};
    const char *setting = NULL;
    int r = d->node->size > 0 ? -TC_E_NOTEMPTY : s3_directory_find_setting(f, user, d, &setting);

    return r < 0 ? r : setting ? -TC_E_NOTEMPTY : pathfs_unlink(f, at, true, user_identity(user));
}

/* ---- directories as objects ---- */

static int store_implied(struct fiber *f, uint64_t ino, const char *owner, uint32_t flags)
{
    struct s3_fields *record = &s3_object_new(f)->record;

    s3_fields_set(record, "directory", "implied");
    s3_fields_set(record, CREATOR, owner);
    return pathfs_setxattr(f, ino, PATHFS_S3_RECORD, wire_str_of(fiber_own(f, s3_record_format(record))), flags);
}

int s3_directory_imply(struct fiber *f, const struct node *dir)
{
    int r = store_implied(f, dir->ino, owner_text(f, dir), XATTR_CREATE);

    return r == -TC_E_EXIST ? 0 : r;
}

int s3_directory_mark(struct fiber *f, struct s3 *s3, uint64_t ino, struct s3_fields *record)
{
    struct s3_object *old = s3_object_new(f);
    int r = pathfs_getattr(f, ino, &old->node);
    bool permanent;

    r = r < 0 ? r : s3_record_load(f, s3, old);
    permanent = s3_object_is_marked(old) ? s3_field(&old->record, PERMANENT) != NULL : !s3_object_is_implied(old);
    s3_fields_set(record, PERMANENT, permanent ? "1" : NULL);
    s3_fields_set(record, CREATOR, s3_field(&old->record, CREATOR));
    return r < 0 ? r : s3_record_store(f, ino, record);
}

int s3_directory_unmark(struct fiber *f, const struct s3_object *dir)
{
    int r = s3_field(&dir->record, PERMANENT) ? PATHFS_CALL(f, tc_removexattr, dir->node.ino, PATHFS_S3_RECORD, pathfs_on_status)
                                              : store_implied(f, dir->node.ino, s3_field(&dir->record, CREATOR), 0);

    return r == 0 || r == -TC_E_NODATA ? s3_tags_store(f, dir, NULL) : r;
}
