/* SPDX-License-Identifier: Apache-2.0 */
/* Implements tree_walk.h. */
#include "common/host/tree_walk.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#define OPEN_LEVELS 16u /* Deeper directories are closed while the walk is below them. */

bool is_same_mount(const struct statx *a, const struct statx *b)
{
    return a->stx_mnt_id == b->stx_mnt_id && a->stx_dev_major == b->stx_dev_major && a->stx_dev_minor == b->stx_dev_minor;
}

int check_same_mount(int a, int b)
{
    struct statx here, there;

    if (statx(a, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_MNT_ID, &here) < 0 ||
        statx(b, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_MNT_ID, &there) < 0)
        return -errno;
    return is_same_mount(&here, &there) ? 0 : -EXDEV;
}

bool walk_leaves_filesystem(int dir, int subdir)
{
    struct stat here, there;

    return fstat(dir, &here) == 0 && fstat(subdir, &there) == 0 && here.st_dev != there.st_dev;
}

static int open_dir(int dir, const char *name, bool enters_binds, struct stat *ret)
{
    int fd = openat(dir, name, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    int r = fd < 0 ? -errno : check_same_mount(dir, fd);

    if (r == -EXDEV && enters_binds && !walk_leaves_filesystem(dir, fd))
        r = 0;
    if (r == 0 && fstat(fd, ret) == 0)
        return fd;
    r = r < 0 ? r : -errno;
    close_fd(&fd);
    return r < 0 ? r : -EIO;
}

int walk_open(int dir, const char *name, struct stat *ret)
{
    return open_dir(dir, name, false, ret);
}

/* Like open_dir(), but the directory has to be the inode @ino. */
static int open_known(const struct tree_walk *w, int dir, const char *name, uint64_t ino, struct stat *ret)
{
    int fd = open_dir(dir, name, w->enters_binds, ret);

    if (fd < 0 || ret->st_ino == ino)
        return fd;
    close_fd(&fd);
    return -ESTALE;
}

/* ---- places ---- */

int walk_open_place(const struct tree_walk *w, const struct place *p, struct stat *ret)
{
    const struct place **chain;
    size_t n = 0;
    int fd;

    for (const struct place *up = p; up->parent; up = up->parent) {
        if (++n > HASH_COUNT(w->places)) /* Concurrent renames can make the notes circular. */
            return -ESTALE;
    }
    chain = tc_calloc(n + 1, sizeof(const struct place *));
    for (size_t i = n; i > 0; p = p->parent)
        chain[--i] = p;
    fd = walk_open(w->top[LIVE], ".", ret);
    for (size_t i = 0; i < n && fd >= 0; i++) {
        int next = open_known(w, fd, chain[i]->name, chain[i]->ino, ret);

        close_fd(&fd);
        fd = next;
    }
    free(chain);
    return fd;
}

struct place *walk_find(const struct tree_walk *w, uint64_t ino)
{
    struct place *p;

    HASH_FIND(hh, w->places, &ino, sizeof(ino), p);
    return p;
}

struct place *walk_note(struct tree_walk *w, uint64_t ino, const char *name)
{
    struct place *p = walk_find(w, ino);

    if (!p) {
        p = pool_alloc(&w->pool, sizeof(*p));
        p->ino = ino;
        p->notes = w->notes_size ? pool_alloc(&w->pool, w->notes_size) : NULL;
        HASH_ADD(hh, w->places, ino, sizeof(p->ino), p);
    }
    if (!p->name || strcmp(p->name, name) != 0)
        p->name = pool_copy(&w->pool, name, strlen(name));
    p->parent = w->depth ? walk_here(w)->place : NULL;
    return p;
}

/* ---- moving about ---- */

static void level_fini(struct walk_level *l)
{
    if (l->stream) {
        (void)closedir(TAKE(l->stream));
        l->fd[LIVE] = -1;
    }
    for (enum side s = SAVED; s < SIDES; s++) {
        close_fd(&l->fd[s]);
        listing_free(&l->names[s]);
    }
}

/* The stream's descriptor replaces that of the level. */
static int stream_open(struct walk_level *l)
{
    int fd = openat(l->fd[LIVE], ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    ASSERT(!l->has[SAVED]);
    l->stream = fd < 0 ? NULL : fdopendir(fd);
    close_fd(l->stream ? &l->fd[LIVE] : &fd);
    if (!l->stream)
        return -1;
    l->fd[LIVE] = fd;
    return 0;
}

int walk_enter(struct tree_walk *w, const char *name, int saved, int live, struct place *place)
{
    struct walk_level l = {.name = name, .has = {saved >= 0, live >= 0}, .fd = {saved, live}, .place = place,
                           .live_ino = place ? place->ino : 0};
    struct stat st = {0};
    int r = saved >= 0 && fstat(saved, &st) < 0 ? -errno : 0;

    for (enum side s = SAVED; s < SIDES && r == 0; s++)
        r = l.has[s] && (w->streams ? stream_open(&l) : listing_read(l.fd[s], &l.names[s])) < 0 ? -errno : 0;
    if (r < 0) {
        level_fini(&l);
        return r;
    }
    ASSERT(w->levels || (w->depth == 0 && w->capacity == 0));
    l.saved_ino = st.st_ino;
    for (enum side s = SAVED; s < SIDES; s++) {
        if (w->depth > OPEN_LEVELS && l.has[s] && !w->streams)
            close_fd(&walk_here(w)->fd[s]);
    }
    if (w->depth == w->capacity) {
        w->capacity = 2 * w->capacity + OPEN_LEVELS;
        w->levels = tc_realloc(w->levels, w->capacity * sizeof(l));
    }
    w->levels[w->depth++] = l;
    return 0;
}

static int enter_single(struct tree_walk *w, const char *name, int fd, uint64_t ino)
{
    const int r = walk_enter(w, name, -1, fd, NULL);

    if (r == 0)
        walk_here(w)->live_ino = ino;
    return r;
}

int walk_begin(struct tree_walk *w, int dir, const char *path)
{
    struct stat st;

    ASSERT(!w->depth);
    if (dir >= 0 && fstat(dir, &st) == 0)
        return enter_single(w, path, dir, st.st_ino);
    close_fd(&dir);
    return errno ? -errno : -EBADF;
}

int walk_descend(struct tree_walk *w, const char *name)
{
    struct stat st = {0};
    const bool too_deep = w->streams && w->depth >= WALK_STREAM_DEPTH_MAX;
    const int fd = too_deep ? -ELOOP : open_dir(walk_here(w)->fd[LIVE], name, w->enters_binds, &st);

    return fd < 0 ? fd : enter_single(w, name, fd, st.st_ino);
}

static bool stream_next(struct tree_walk *w, struct walk_entry *ret)
{
    struct listed e;
    const int r = listing_next(walk_here(w)->stream, &e);

    if (r < 0)
        w->read_error = -errno;
    if (r > 0)
        *ret = (struct walk_entry){.name = e.name, .has[LIVE] = true, .is_dir = e.is_dir, .is_regular = e.is_regular};
    return r > 0;
}

void walk_rewind(struct tree_walk *w)
{
    rewinddir(walk_here(w)->stream);
}

bool walk_next(struct tree_walk *w, struct walk_entry *ret)
{
    struct walk_level *l = walk_here(w);
    const struct listed *next[SIDES];
    int order;

    if (w->streams)
        return stream_next(w, ret);
    for (enum side s = SAVED; s < SIDES; s++)
        next[s] = l->next[s] < l->names[s].n ? &l->names[s].entries[l->next[s]] : NULL;
    if (!next[SAVED] && !next[LIVE])
        return false;
    order = !next[SAVED] ? 1 : !next[LIVE] ? -1 : strcmp(next[SAVED]->name, next[LIVE]->name);
    *ret = (struct walk_entry){.has = {order <= 0, order >= 0}};
    for (enum side s = SAVED; s < SIDES; s++) {
        if (!ret->has[s] || !next[s])
            continue;
        l->next[s]++;
        ret->name = next[s]->name;
        ret->is_dir = ret->is_dir || next[s]->is_dir;
        ret->is_regular = ret->is_regular || next[s]->is_regular;
    }
    return true;
}

void walk_repeat_saved(struct tree_walk *w)
{
    walk_here(w)->next[SAVED]--;
}

/* Opens the current live directory by the names that have led to it, starting from the last one that is still open. */
static int open_by_names(const struct tree_walk *w, struct stat *ret)
{
    const struct walk_level *l = walk_here(w);
    int fd;

    while (l->fd[LIVE] < 0)
        l--;
    fd = walk_open(l->fd[LIVE], ".", ret);
    while (fd >= 0 && l++ < walk_here(w)) {
        const int next = open_known(w, fd, l->name, l->live_ino, ret);

        close_fd(&fd);
        fd = next;
    }
    return fd;
}

bool walk_has_moved(const struct tree_walk *w)
{
    struct stat st;

    return w->depth > 1 && (fstatat(walk_here(w)->fd[LIVE], "..", &st, 0) < 0 || st.st_ino != walk_here(w)[-1].live_ino);
}

int walk_leave(struct tree_walk *w)
{
    struct walk_level *child, *l;
    struct stat st;
    int r = 0;

    ASSERT(w->levels && w->depth);
    child = &w->levels[--w->depth];
    l = w->depth ? walk_here(w) : NULL;
    if (l && l->has[SAVED] && l->fd[SAVED] < 0)
        r = l->fd[SAVED] = open_known(w, child->fd[SAVED], "..", l->saved_ino, &st);
    if (l && l->has[LIVE] && l->fd[LIVE] < 0 && r >= 0) {
        r = open_known(w, child->fd[LIVE], "..", l->live_ino, &st);
        r = l->fd[LIVE] = r >= 0 ? r : l->place ? walk_open_place(w, l->place, &st) : open_by_names(w, &st);
    }
    level_fini(child);
    while (r < 0 && w->depth)
        level_fini(&w->levels[--w->depth]);
    return MIN(r, 0);
}

enum walk_step walk_step(struct tree_walk *w, struct walk_entry *ret)
{
    while (w->depth && !walk_next(w, ret)) {
        *ret = (struct walk_entry){.error = walk_leave(w)};
        if (ret->error < 0)
            return WALK_FAILED;
    }
    if (!w->depth)
        return WALK_END;
    if (!ret->is_dir)
        return WALK_FILE;
    ret->error = walk_descend(w, ret->name);
    return ret->error < 0 ? WALK_FAILED : WALK_ENTERED;
}

char *walk_path(const struct tree_walk *w, const char *name)
{
    size_t n = name ? strlen(name) + 1 : 1;
    char *path, *p;

    for (size_t i = 0; i < w->depth; i++)
        n += strlen(w->levels[i].name) + 1;
    path = p = tc_calloc(1, n);
    for (size_t i = 0; i < w->depth + (name != NULL); i++) {
        if (p > path && p[-1] != '/')
            *p++ = '/';
        p = stpcpy(p, i < w->depth ? w->levels[i].name : name);
    }
    return path;
}

void walk_fini(struct tree_walk *w)
{
    while (w->depth)
        level_fini(&w->levels[--w->depth]);
    HASH_CLEAR(hh, w->places);
    wire_arena_fini(&w->pool);
    free(w->levels);
}
