/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/path.h"

#include "namespace/rules.h"

#define SYMLINKS_MAX 40  /* as in Linux */
#define ATTEMPTS_MAX 100 /* Each retry needs another deletion, unless the connection's root directory itself is gone. */

static void push_dir(struct path *p, const struct node *dir)
{
    if (p->depth == p->capacity) {
        p->capacity = MAX(2 * p->capacity, (size_t)8);
        p->dirs = tc_realloc(p->dirs, p->capacity * sizeof *p->dirs);
    }
    p->dirs[p->depth++] = *dir;
}

/* The depth of the directory to which ".", ".." or "/" refers. */
static size_t depth_of_special(const struct path *p)
{
    return p->kind == LAST_DOTDOT && p->depth > 1 ? p->depth - 1 : p->depth;
}

/* Makes the component at @at the last one, and returns what follows it and its slashes. */
static char *split(struct path *p, char *at)
{
    char *end = strchrnul(at, '/'), *rest = end + strspn(end, "/");

    p->slash = *end == '/';
    *end = '\0';
    p->name = at;
    p->kind = !*at ? LAST_ROOT : strcmp(at, ".") == 0 ? LAST_DOT : strcmp(at, "..") == 0 ? LAST_DOTDOT : LAST_NAME;
    return rest;
}

/* Replaces the text with the target of the symbolic link p->node, followed by @rest. */
static int substitute(struct tercet *fs, struct path *p, const char *rest)
{
    struct buf *target = NULL;
    char *text;
    int r = ++p->symlinks > SYMLINKS_MAX ? -ELOOP : blocking_readlink(fs, p->node.st.ino, &target);

    if (r < 0)
        return r;
    text = tc_asprintf("%.*s%s%s", (int)target->len, (const char *)target->data, p->slash ? "/" : "", rest);
    buf_unref(target);
    free(p->text);
    p->text = text;
    return 0;
}

/* Returns the first component of the text. An absolute path starts again at the root. */
static char *begin(struct path *p)
{
    if (p->text[0] == '/')
        p->depth = 1;
    return p->text + strspn(p->text, "/");
}

static int walk(struct tercet *fs, struct path *p)
{
    for (char *at = begin(p);;) {
        int r;

        at = split(p, at);
        r = p->kind == LAST_ROOT ? 0 : access_check(fs, path_dir(p), X_OK);
        if (r < 0 || !*at)
            return r;
        if (p->kind != LAST_NAME) {
            p->depth = depth_of_special(p);
            continue;
        }
        r = path_lookup(fs, p);
        if (r < 0 || !p->exists)
            return r < 0 ? r : -ENOENT;
        if (S_ISDIR(p->node.st.mode)) {
            push_dir(p, &p->node);
            continue;
        }
        r = S_ISLNK(p->node.st.mode) ? substitute(fs, p, at) : -ENOTDIR;
        if (r < 0)
            return r;
        at = begin(p);
    }
}

int path_parent(struct tercet *fs, const char *text, struct path *p)
{
    int r = connection_check(fs);

    if (r < 0 || !text)
        return r < 0 ? r : -EFAULT;
    if (!*text || strnlen(text, PATH_MAX) == PATH_MAX)
        return *text ? -ENAMETOOLONG : -ENOENT;
    r = blocking_getattr(fs, fs->root, &p->node);
    if (r < 0)
        return r;
    push_dir(p, &p->node);
    p->text = tc_strdup(text);
    return walk(fs, p);
}

int path_lookup(struct tercet *fs, struct path *p)
{
    uint64_t dir = path_dir(p)->st.ino;
    int r;

    if (p->kind != LAST_NAME) {
        p->node = p->dirs[depth_of_special(p) - 1];
        p->exists = true;
        return 0;
    }
    r = strlen(p->name) > NAME_LEN_MAX ? -ENAMETOOLONG : blocking_lookup(fs, dir, p->name, &p->node);
    p->exists = r == 0;
    if (p->exists && tc_is_snapshots(dir))
        return access_snapshot(fs, p->node.st.ino);
    return r == -ENOENT ? 0 : r;
}

int path_follow(struct tercet *fs, struct path *p)
{
    int r = access_follow(fs, path_dir(p), &p->node);

    r = r < 0 ? r : substitute(fs, p, "");
    return r < 0 ? r : walk(fs, p);
}

int path_resolve(struct tercet *fs, const char *text, unsigned flags, struct path *p)
{
    int r = flags & ~TERCET_NOFOLLOW ? -EINVAL : path_parent(fs, text, p);

    for (; r == 0; r = path_follow(fs, p)) {
        r = path_lookup(fs, p);
        if (r < 0 || !p->exists)
            return r < 0 ? r : -ENOENT;
        if (!S_ISLNK(p->node.st.mode) || ((flags & TERCET_NOFOLLOW) && !p->slash))
            return p->slash && !S_ISDIR(p->node.st.mode) ? -ENOTDIR : 0;
    }
    return r;
}

bool path_is_below(const struct path *p, uint64_t ino)
{
    for (size_t i = 0; i < p->depth; i++) {
        if (p->dirs[i].st.ino == ino)
            return true;
    }
    return false;
}

void path_fini(struct path *p)
{
    free(p->dirs);
    free(p->text);
    *p = (struct path){.attempts = p->attempts};
}

bool path_retry(struct path *p, int *result)
{
    path_fini(p);
    if (*result != -ESTALE)
        return false;
    *result = -ENOENT;
    return ++p->attempts < ATTEMPTS_MAX;
}
