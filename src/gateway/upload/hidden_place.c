/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How a hidden file gets its name.
 *
 *   directories ──► target ──► allowed? ──► attributes of the target, or the directory's default ACL ──► mode, owner, time ──► rename
 *                      └────────────────────────── others made it meanwhile ◄─────────────────────────────────────────────┘
 */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "gateway/upload/hidden_int.h"

#define MIME_TYPE "user.mime_type"
#define RACES_MAX 8 /* a name that others make and remove all the time */

/* Of a replaced file: what belongs to its content, not to its name. A write drops the first, too. */
static const char *const of_content[] = {"security.capability", "security.ima", "security.evm", S3_ATTRIBUTE};

static void look_at_target(struct hidden *h);

static const struct facts *parent(const struct hidden *h)
{
    return h->place.dir ? h->place.dir : &h->dir.facts;
}

static void on_renamed(void *arg, int status)
{
    struct hidden *h = arg;

    h->renaming = false;
    h->named = status == 0;
    if (!hidden_resume(h, 0))
        return;
    if (status == -TC_E_EXIST && h->raced++ < RACES_MAX) /* conditions, owner and mode are that one's */
        look_at_target(h);
    else
        hidden_done(h, status < 0 ? status : h->target.ino ? HIDDEN_REPLACED : HIDDEN_NEW);
}

static void on_set(void *arg, int status, const struct tc_entry *entry TC_UNUSED)
{
    struct hidden *h = arg;

    if (!hidden_resume(h, status))
        return;
    h->renaming = true;
    h->call = tc_rename_if(h->f->client, h->own.facts.ino, h->name, parent(h)->ino, h->place.path.names[h->place.path.n - 1],
                           h->target.ino ? 0 : RENAME_NOREPLACE, NULL, expected_if_any(&h->expect), DELETED_BY(h->place.user),
                           on_renamed, h);
}

static void set_mode(struct hidden *h, uint32_t mode)
{
    const struct facts *from = h->place.like ? h->place.like : h->target.ino ? &h->target : NULL;
    struct tc_cred owner = from ? new_owner(NULL, from) : new_owner(h->place.user, parent(h));
    struct setattr_req set = {.ino = h->ino, .mask = SET_MODE | SET_UID | SET_GID, .mode = mode, .uid = owner.uid, .gid = owner.gid};

    if (h->place.has_mtime) {
        set.mask |= SET_MTIME;
        set.mtime = h->place.mtime;
    }
    h->call = tc_setattr(h->f->client, &set, on_set, h);
}

static void set_plain_mode(struct hidden *h)
{
    set_mode(h, h->target.ino ? h->target.mode & 0777 : new_mode(parent(h)) & 0666);
}

/* ---- attributes of the file that is replaced ---- */

static bool is_kept(const struct attributes *a, const char *name)
{
    const struct hidden *h = container_of(a, struct hidden, attributes);

    for (size_t i = 0; i < ARRAY_SIZE(of_content); i++) {
        if (strcmp(name, of_content[i]) == 0)
            return false;
    }
    return !h->own_type || strcmp(name, MIME_TYPE) != 0;
}

static void on_attributes(struct attributes *a, int status)
{
    struct hidden *h = container_of(a, struct hidden, attributes);

    h->dressed = h->dressed || a->has_acl;
    if (hidden_resume(h, status))
        set_plain_mode(h);
}

/* ---- the default ACL of a new file's directory ---- */

/* What it allows, less execution: a chmod then limits the ACL as if the file had been made in its directory. */
static void on_inherited(void *arg, int status, const struct tc_entry *entry)
{
    struct hidden *h = arg;
    uint32_t mode = status == 0 ? entry->attr.mode & 0666 : 0;

    if (hidden_resume(h, status))
        set_mode(h, mode);
}

static void on_default_set(void *arg, int status)
{
    struct hidden *h = arg;

    if (hidden_resume(h, status))
        h->call = tc_getattr(h->f->client, h->ino, on_inherited, h);
}

static void on_default(void *arg, int status, const void *data, size_t len)
{
    struct hidden *h = arg;

    if (!hidden_resume(h, 0))
        return;
    if (status == -TC_E_NODATA) {
        set_plain_mode(h);
    } else if (status < 0) {
        hidden_done(h, status);
    } else {
        h->dressed = true;
        h->call = tc_setxattr(h->f->client, h->ino, ACL_ACCESS, data, len, 0, on_default_set, h);
    }
}

/* ---- the target ---- */

/* Without its ACL the group's bits of a mode would allow the group what was meant for others. */
static void dress(struct hidden *h)
{
    h->attributes = (struct attributes){.f = h->f, .from = h->target.ino, .to = h->ino, .inherits = is_kept, .done = on_attributes};
    if (h->place.like)
        set_mode(h, h->place.like->mode & 0777);
    else if (h->target.ino && h->target.xattrs)
        attributes_copy(&h->attributes);
    else if (!h->target.ino && parent(h)->xattrs)
        h->call = tc_getxattr(h->f->client, parent(h)->ino, ACL_DEFAULT, on_default, h);
    else
        set_plain_mode(h);
}

static void on_undressed(void *arg, int status)
{
    struct hidden *h = arg;

    h->dressed = false;
    if (hidden_resume(h, status))
        dress(h);
}

static bool is_allowed(struct hidden *h)
{
    hidden_fn *done = TAKE(h->done);

    if (h->place.allowed && !h->place.allowed(h->arg, &h->target, &h->expect))
        return false;
    h->done = done;
    return true;
}

static void on_target(void *arg, int status, const struct tc_entry *entry)
{
    struct hidden *h = arg;

    if (h->target.ino)
        tc_forget(h->f->client, h->target.ino, 1);
    h->target = status == 0 && entry->ino ? facts_of(&entry->attr) : (struct facts){0};
    if (!hidden_resume(h, 0))
        return;
    if (status == 0 && h->target.ino && !S_ISREG(h->target.mode) && !h->place.allowed)
        status = S_ISDIR(h->target.mode) ? -TC_E_ISDIR : -TC_E_EXIST;
    if (status < 0 && status != -TC_E_NOENT)
        hidden_done(h, status);
    else if (!is_allowed(h))
        return; /* it may be gone */
    else if (h->dressed) /* for a file that was there before, or was not */
        h->call = tc_setxattr(h->f->client, h->ino, ACL_ACCESS, "", 0, 0, on_undressed, h);
    else
        dress(h);
}

static void look_at_target(struct hidden *h)
{
    h->call = tc_lookup(h->f->client, parent(h)->ino, h->place.path.names[h->place.path.n - 1], on_target, h);
}

static void on_typed(void *arg, int status)
{
    struct hidden *h = arg;

    if (hidden_resume(h, status))
        look_at_target(h);
}

static void set_type(struct hidden *h)
{
    if (h->type[0])
        h->call = tc_setxattr(h->f->client, h->ino, MIME_TYPE, h->type, strlen(h->type), 0, on_typed, h);
    else
        look_at_target(h);
}

static void on_directory(struct walk *w, int status)
{
    struct hidden *h = container_of(w, struct hidden, dir);

    if (status == 0 && !S_ISDIR(w->facts.mode))
        status = -TC_E_NOTDIR;
    if (hidden_resume(h, status))
        set_type(h);
}

void hidden_place(struct hidden *h, struct hidden_place *place, hidden_fn *done)
{
    ASSERT(place->path.n > 0 && h->off == h->synced && !h->named);
    hidden_begin(h, done);
    path_fini(&h->place.path);
    user_unref(h->place.user);
    walk_drop(&h->dir);
    h->place = *place;
    h->place.user = user_ref(place->user);
    place->path = (struct path){0};
    h->own_type = type_given(place->type, h->place.path.names[h->place.path.n - 1], h->type);
    if (place->dir) {
        set_type(h);
        return;
    }
    h->dir = (struct walk){.f = h->f, .names = h->place.path.names, .n = h->place.path.n - 1, .make = true, .done = on_directory};
    walk_start(&h->dir, place->user);
}

void hidden_move(struct hidden *h, uint64_t dir, const char *name, hidden_fn *done)
{
    hidden_begin(h, done);
    h->renaming = true;
    h->call = tc_rename(h->f->client, h->own.facts.ino, h->name, dir, name, 0, on_renamed, h);
}
