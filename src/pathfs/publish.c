/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements publish.h. Publishing a file takes these steps:
 *
 *   look up the target ──► check ──► attributes of the target, or the directory's default ACL ──► mode, owner, time ──► rename
 *           ▲──────────────────────────── another client has created the name meanwhile ────────────────────────────────┘
 */
#include "pathfs/publish.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/xattr.h>

#include "common/base/log.h"
#include "namespace/acl.h"
#include "namespace/xattr_cache.h"
#include "pathfs/resolve.h"
#include "pathfs/versions.h"

#define SPACE_CHECKED_MIN (UINT64_C(64) << 20) /* From this size on, a refusal at the end would waste too much. */
#define RACES_MAX 8                            /* attempts to take a name that other clients keep creating and deleting */

/* ---- Temporary files ---- */

static void temp_fini(struct fiber *f, void *arg)
{
    const struct pathfs_temp *t = arg;
    int r = t->keep ? 0 : pathfs_unlink(f, (struct pathfs_name){.dir = t->dir, .name = t->name}, false, (struct pathfs_user){0});

    if (r < 0 && r != -TC_E_NOENT)
        LOG_WARN("gateway", "cannot delete the temporary file of a failed upload; it will be deleted after a day", "name=%s error=%s",
                 t->name, tc_error_name(r));
}

static struct pathfs_temp *temp_new(struct fiber *f, uint64_t dir, const char *name, bool keep)
{
    struct pathfs_temp *t = fiber_alloc(f, sizeof *t, temp_fini);

    *t = (struct pathfs_temp){.dir = dir, .name = name, .keep = keep};
    return t;
}

const char *pathfs_random_name(struct fiber *f, const char *prefix)
{
    uint64_t high = env_random(f->env), low = env_random(f->env);

    return fiber_own(f, tc_asprintf("%s%016" PRIx64 "%016" PRIx64, prefix, high, low));
}

int pathfs_temp_create(struct fiber *f, uint64_t expected, struct pathfs_temp **ret_temp)
{
    struct pathfs_temp *t;
    struct node dir, made;
    int r = pathfs_private_dir(f, PATHFS_TEMP_DIR, true, &dir);

    if (r == 0 && expected >= SPACE_CHECKED_MIN)
        r = PATHFS_CALL(f, tc_check_space, 0, expected, pathfs_on_status);
    if (r < 0)
        return r;
    t = temp_new(f, dir.ino, pathfs_random_name(f, ""), false); /* first, because a create that times out may still take effect */
    r = pathfs_create(f, dir.ino, t->name, 0600, (struct tc_cred){0}, &t->file, &made);
    t->ino = made.ino;
    if (r == 0)
        *ret_temp = t;
    return r;
}

int pathfs_temp_open(struct fiber *f, uint64_t dir, const char *name, uint64_t size, struct pathfs_temp **ret_temp)
{
    struct pathfs_temp *t = temp_new(f, dir, fiber_own(f, tc_strdup(name)), true);
    struct node file;
    int r = pathfs_lookup(f, 0, dir, name, &file);

    t->ino = file.ino;
    r = r < 0 ? r : pathfs_open(f, t->ino, TC_OPEN_WRITE, &t->file, &file);
    if (r == 0 && file.size < size) {
        LOG_ERR("gateway", "the temporary file of a resumable upload is shorter than its recorded offset", "name=%s", name);
        r = -TC_E_IO;
    }
    if (r == 0 && file.size > size)
        r = pathfs_setattr(f, &(struct setattr_req){.ino = t->ino, .mask = SET_SIZE, .size = size});
    if (r == 0)
        *ret_temp = t;
    return r;
}

/* ---- Inheritance ---- */

static bool is_inherited(const struct pathfs_publication *p, const char *name)
{
    static const char *const of_content[] = {"security.capability", "security.ima", "security.evm", PATHFS_S3_RECORD, PATHFS_S3_TAGS};

    for (size_t i = 0; i < ARRAY_SIZE(of_content); i++) {
        if (strcmp(name, of_content[i]) == 0)
            return false;
    }
    return !xattr_is_cache(name) && (!p->mime_type || strcmp(name, PATHFS_MIME_TYPE) != 0);
}

/* The ACL matters most: without it, the group bits of the mode would give the owning group what was meant for others. */
static int inherit_xattrs(struct fiber *f, struct pathfs_temp *t, const struct pathfs_publication *p, uint64_t target)
{
    struct wire_str names = {0}, value;
    int r = pathfs_listxattr(f, target, &names);

    for (size_t at = 0; r == 0 && at < names.n; at += strlen(names.p + at) + 1) {
        const char *name = names.p + at;
        bool is_acl = strcmp(name, ACL_ACCESS) == 0;
        size_t mark = fiber_mark(f);

        r = is_inherited(p, name) ? pathfs_getxattr(f, target, name, &value) : -TC_E_NODATA;
        t->has_acl = t->has_acl || (is_acl && r == 0);
        r = r < 0 ? r : pathfs_setxattr(f, t->ino, name, value, is_acl ? 0 : XATTR_CREATE);
        r = r == -TC_E_NODATA || r == -TC_E_EXIST ? 0 : r;
        fiber_release(f, mark);
    }
    return r;
}

/* Gives the file the default ACL of @dir, if there is one. The chmod that follows limits it as a create would have. */
static int inherit_default_acl(struct fiber *f, struct pathfs_temp *t, const struct node *dir, uint32_t *mode)
{
    struct wire_str acl;
    struct node now;
    int r = pathfs_getxattr(f, dir->ino, ACL_DEFAULT, &acl);

    if (r < 0)
        return r == -TC_E_NODATA ? 0 : r;
    t->has_acl = true;
    r = pathfs_setxattr(f, t->ino, ACL_ACCESS, acl, 0);
    r = r < 0 ? r : pathfs_getattr(f, t->ino, &now);
    if (r == 0)
        *mode = now.mode & 0666;
    return r;
}

/* Sets the extended attributes, and returns the others in @out. */
static int inherit(struct fiber *f, struct pathfs_temp *t, const struct pathfs_publication *p, const struct node *target,
                   struct setattr_req *out)
{
    const struct node *model = p->like ? p->like : target->ino ? target : NULL;
    struct tc_cred owner = model ? (struct tc_cred){.uid = model->uid, .gid = model->gid} : pathfs_new_owner(p->user, p->dir);
    struct setattr_req set = {.ino = t->ino, .mask = SET_MODE | SET_UID | SET_GID | (p->mtime ? SET_MTIME : 0u), .uid = owner.uid,
                              .gid = owner.gid, .mode = model ? model->mode & 0777 : pathfs_new_mode(p->dir) & 0666,
                              .mtime = p->mtime ? *p->mtime : 0};
    int r = t->has_acl ? pathfs_setxattr(f, t->ino, ACL_ACCESS, wire_str_of(""), 0) : 0;

    if (r < 0)
        return r;
    t->has_acl = false;
    if (!p->like && target->xattrs)
        r = inherit_xattrs(f, t, p, target->ino);
    else if (!model && p->dir->xattrs)
        r = inherit_default_acl(f, t, p->dir, &set.mode);
    set.mode &= ~p->withheld;
    *out = set;
    return r;
}

/* The request includes the attributes, which makes up for the log entry that ends the write lease. */
static int put_version(struct fiber *f, const struct pathfs_temp *t, struct pathfs_publication *p, struct pathfs_name to,
                       const struct setattr_req *set)
{
    struct versioning_req req = p->version ? *p->version : pathfs_versioning_at(VERSIONING_PUT, to);
    struct versioning_res res = {0};
    int r;

    req.op = VERSIONING_PUT;
    req.dir = to.dir;
    req.name = wire_str_of(to.name);
    req.expect = to.expect;
    req.has_expect = expected_is_set(&to.expect);
    req.no_replace = !p->replaced;
    req.from_dir = t->dir;
    req.from_name = wire_str_of(t->name);
    req.attrs = *set;
    req.has_attrs = req.attrs.has_ctx = true;
    r = pathfs_versioning(f, req, p->user, &res);
    p->version_id = res.id;
    return r;
}

/* Only the metadata servers know whether a directory above the caller's root is versioned. */
static int put_file(struct fiber *f, const struct pathfs_temp *t, struct pathfs_publication *p, struct pathfs_name to,
                    const struct setattr_req *set)
{
    const struct pathfs_name from = {.dir = t->dir, .name = t->name};
    const uint32_t flags = p->replaced ? 0 : RENAME_NOREPLACE;
    int r = pathfs_setattr(f, set);

    r = r < 0 ? r : pathfs_rename(f, from, to, flags | TC_RENAME_PUBLISH, p->user);
    if (r != -TC_E_NOLCK)
        return r;
    r = put_version(f, t, p, to, set);
    if (r != -TC_E_ISDIR && r != -TC_E_INVAL) /* It replaces a symbolic link, or the temporary file is in the bucket too. */
        return r;
    r = pathfs_rename(f, from, to, flags, p->user);
    return r < 0 ? r : pathfs_version_keep(f, to);
}

int pathfs_publish(struct fiber *f, struct pathfs_temp *temp, struct pathfs_publication *p)
{
    int r = p->mime_type && *p->mime_type ? pathfs_setxattr(f, temp->ino, PATHFS_MIME_TYPE, wire_str_of(p->mime_type), 0) : 0;

    for (unsigned races = 0; r == 0; races++) {
        struct pathfs_name to = {.dir = p->dir->ino, .name = p->name};
        struct setattr_req set;
        struct node target;

        r = pathfs_probe(f, 0, to.dir, to.name, &target);
        r = r != 0 ? r : p->check(p->arg, &target, &to.expect);
        r = r != 0 ? r : inherit(f, temp, p, &target, &set);
        if (r != 0)
            break;
        p->replaced = target.ino != 0;
        r = p->version ? put_version(f, temp, p, to, &set) : put_file(f, temp, p, to, &set);
        temp->keep = temp->keep || r == 0;
        if (r != -TC_E_EXIST || races == RACES_MAX)
            break;
        r = 0;
    }
    return r;
}
