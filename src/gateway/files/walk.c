/* SPDX-License-Identifier: Apache-2.0 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "gateway/files/files.h"

#define RACES_MAX 8 /* a directory that is made and removed by others all the time */
#define LINKS_MAX 40   /* as Linux */
#define NAMES_MAX 2048 /* that links may lead through: as many as fit into a path of Linux */

struct facts facts_of(const struct attr *a)
{
    return (struct facts){.ino = a->ino, .size = a->size, .mtime = a->mtime, .ctime = a->ctime, .mode = a->mode,
                          .uid = a->uid, .gid = a->gid, .xattrs = a->xattrs, .file = a->file ? a->file : a->ino, .epoch = a->epoch,
                          .change = a->change, .btime = a->btime};
}

struct tc_cred new_owner(const struct user *user, const struct facts *dir)
{
    if (!user || !user->mapped)
        return (struct tc_cred){.uid = dir->uid, .gid = dir->gid};
    return (struct tc_cred){.uid = user->uid, .gid = dir->mode & S_ISGID ? dir->gid : user->gid};
}

const struct deleter *deleter_of(const struct user *user, struct deleter *room)
{
    if (!user || !user->name[0])
        return NULL;
    *room = (struct deleter){.user = wire_str_of(user->name)};
    return room;
}

/* The sticky bit says that the users who share a directory must not change each other's files. */
uint32_t new_mode(const struct facts *dir)
{
    return dir->mode & (dir->mode & S_ISVTX ? 0755 : 0777);
}

void facts_etag(const struct facts *f, char out[ETAG_SIZE])
{
    snprintf(out, ETAG_SIZE, "\"%" PRIx64 "-%" PRIx64 "-%" PRIx64 "\"", f->ino, f->ctime, f->size);
}

void walk_drop(struct walk *w)
{
    if (w->facts.ino)
        tc_forget(w->f->client, w->facts.ino, 1);
    w->facts.ino = 0;
}

static uint64_t share_of(uint64_t ino)
{
    return ino_is_view(ino) ? 0 : ino_share(ino);
}

/* Where Tercet's own directory is. No name goes from there over the border of a share (PROTOCOL 12.5). */
static uint64_t top(const struct files *f)
{
    uint64_t served = tc_client_root(f->client);

    return share_of(served) ? served : INO_ROOT;
}

bool is_own(const struct facts *dir, const char *name)
{
    return (ino_count(dir->ino) == INO_ROOT || share_of(dir->ino)) && strcmp(name, PATH_OWN) == 0; /* in snapshots, too */
}

int walk_parent_status(const struct walk *w, int status, const char *name)
{
    return status != 0 ? status : !S_ISDIR(w->facts.mode) ? -TC_E_NOTDIR : is_own(&w->facts, name) ? -TC_E_ACCES : 0;
}

static void end(struct walk *w, int status)
{
    if (w->uploads && (status == 0 || status == -TC_E_NOENT) && ino_is_view(w->facts.ino))
        status = -TC_E_ROFS;
    else if (w->uploads && (status == 0 || status == -TC_E_NOENT) && share_of(w->facts.ino) != share_of(top(w->f)))
        status = -TC_E_XDEV;
    path_fini(&w->expanded);
    user_unref(TAKE(w->user));
    w->done(w, status);
}

/* Not yet in the user's own directory? Its names come first. */
static bool is_above(const struct walk *w)
{
    return w->user && w->above < w->user->root.n;
}

static const char *wanted(const struct walk *w)
{
    ASSERT(is_above(w) || w->names);
    return is_above(w) ? w->user->root.names[w->above] : w->names[w->at];
}

static void step(struct walk *w)
{
    if (is_above(w))
        w->above++;
    else
        w->at++;
}

/* The walk continues at @attr. */
static void arrive(struct walk *w, const struct attr *attr)
{
    uint64_t top = is_above(w) ? attr->ino : w->facts.top;

    walk_drop(w);
    w->facts = facts_of(attr);
    w->facts.top = top;
    step(w);
}

static void next(struct walk *w);

static void on_made(void *arg, int status, const struct tc_entry *entry)
{
    struct walk *w = arg;

    w->call = NULL;
    if (status == -TC_E_EXIST && w->raced++ < RACES_MAX) { /* somebody else was first */
        next(w);
        return;
    }
    if (status < 0) {
        end(w, status);
        return;
    }
    arrive(w, &entry->attr);
    next(w);
}

static void make(struct walk *w)
{
    bool shared = is_above(w) && w->above + 1 < w->user->root.n; /* a parent of the user's home, such as /home */
    struct tc_cred cred = new_owner(shared ? NULL : w->user, &w->facts);
    uint32_t mode = w->own_mode ? w->own_mode : new_mode(&w->facts) | (w->facts.mode & S_ISGID);

    w->call = tc_make(w->f->client, w->facts.ino, wanted(w), S_IFDIR | mode, 0, NULL, &cred, true, on_made, w);
}

/* ---- links ---- */

static void add(struct path *p, const char *name, size_t len)
{
    p->names = tc_realloc(p->names, (p->n + 1) * sizeof(char *));
    p->names[p->n++] = tc_asprintf("%.*s", (int)len, name);
}

/* @text stands in the place of names[at]. */
static void expand(struct walk *w, const char *text, size_t len)
{
    struct path p = {0};

    for (unsigned i = 0; i < w->at; i++)
        add(&p, w->names[i], strlen(w->names[i]));
    while (len > 0) {
        const char *slash = memchr(text, '/', len);
        size_t n = slash ? (size_t)(slash - text) : len;

        if (n > 0 && !(n == 1 && text[0] == '.'))
            add(&p, text, n);
        n += slash != NULL;
        text += n;
        len -= n;
    }
    for (unsigned i = w->at + 1; i < w->n; i++)
        add(&p, w->names[i], strlen(w->names[i]));
    path_fini(&w->expanded);
    w->expanded = p;
    w->names = p.names;
    w->n = p.n;
}

static void on_link(void *arg, int status, const void *text, size_t len)
{
    struct walk *w = arg;

    w->call = NULL;
    tc_forget(w->f->client, w->link, 1);
    if (status == 0 && (len == 0 || *(const char *)text == '/'))
        status = -WALK_OUTSIDE;
    if (status == 0 && ++w->links > LINKS_MAX)
        status = -TC_E_LOOP;
    if (status == 0)
        expand(w, text, len);
    if (status == 0 && w->n > NAMES_MAX)
        status = -TC_E_LOOP;
    if (status < 0)
        end(w, status);
    else
        next(w);
}

static void begin(struct walk *w);

/* names[0..at) are directories and no links: so the one above is found by their names. */
static void up(struct walk *w)
{
    struct path *p = &w->expanded;

    if (w->at == 0) {
        end(w, -WALK_OUTSIDE);
        return;
    }
    ASSERT(p->names);
    free(p->names[w->at - 1]);
    free(p->names[w->at]);
    memmove(p->names + w->at - 1, p->names + w->at + 1, (p->n - w->at - 1) * sizeof(char *));
    w->n = p->n -= 2;
    w->at = w->above = 0;
    walk_drop(w);
    begin(w);
}

/* ---- from name to name ---- */

static void on_found(void *arg, int status, const struct tc_entry *entry)
{
    struct walk *w = arg;

    w->call = NULL;
    if (status == 0 && entry->ino == 0)
        status = -TC_E_NOENT;
    if (status == -TC_E_NOENT && w->make && ino_is_view(w->facts.ino))
        status = -TC_E_ROFS; /* a missing directory of an upload must not become a snapshot */
    if (status == -TC_E_NOENT && (w->make || w->uploads) && w->n - w->at > WALK_MAKES_MAX + (w->make ? 0u : 1u))
        status = -WALK_TOO_DEEP;
    if (status == -TC_E_NOENT && (w->make || (is_above(w) && w->user->role >= ROLE_WRITE))) {
        make(w);
        return;
    }
    if (status == -TC_E_NOENT && is_above(w))
        status = -TC_E_NXIO; /* NOENT would mean that names[at] could be made here */
    if (status < 0) {
        end(w, status);
        return;
    }
    if (S_ISLNK(entry->attr.mode) && !is_above(w) && (w->follow || w->make || w->at + 1 < w->n)) {
        w->link = entry->ino;
        w->call = tc_readlink(w->f->client, w->link, on_link, w);
        return;
    }
    arrive(w, &entry->attr);
    next(w);
}

static void next(struct walk *w)
{
    if (w->at == w->n && !is_above(w))
        end(w, 0);
    else if (!S_ISDIR(w->facts.mode))
        end(w, -TC_E_NOTDIR);
    else if (strcmp(wanted(w), "..") == 0) /* of a link: paths have none */
        up(w);
    else if (w->user && is_own(&w->facts, wanted(w)))
        end(w, -TC_E_ACCES);
    else
        w->call = tc_lookup_below(w->f->client, w->facts.top, w->facts.ino, wanted(w), on_found, w);
}

static void on_root(void *arg, int status, const struct tc_entry *entry)
{
    struct walk *w = arg;

    w->call = NULL;
    if (status < 0) {
        end(w, status);
        return;
    }
    w->facts = facts_of(&entry->attr);
    w->facts.top = entry->ino;
    next(w);
}

static void begin(struct walk *w)
{
    w->call = tc_refer(w->f->client, w->user ? tc_client_root(w->f->client) : top(w->f), on_root, w);
}

void walk_start(struct walk *w, struct user *user)
{
    w->user = user ? user_ref(user) : NULL;
    begin(w);
}
