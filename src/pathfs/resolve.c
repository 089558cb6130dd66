/* SPDX-License-Identifier: Apache-2.0 */
/* The text is split in place. A symbolic link replaces its component with its target, and ".." pops the stack of directories. */
#include "pathfs/resolve.h"

#include <string.h>

#define LINKS_MAX 40 /* as in Linux */
#define DEPTH_MAX 2048 /* that links may lead to without PATHFS_IN_ROOT: as many names as fit into a path of Linux */
#define RACES_MAX 8  /* attempts to create a directory that other clients keep creating and deleting */

#define HOOK(f, p, name) ((p)->how.hooks && (p)->how.hooks->name ? (p)->how.hooks->name(f, p) : 0)

static void push_dir(struct fiber *f, struct pathfs_path *p, const struct node *dir)
{
    if (p->depth == p->capacity) {
        struct node *dirs;

        p->capacity = MAX(2 * p->capacity, 8u);
        dirs = fiber_own(f, tc_malloc(p->capacity * sizeof *dirs));
        p->dirs = p->depth ? memcpy(dirs, p->dirs, p->depth * sizeof *dirs) : dirs;
    }
    p->dirs[p->depth++] = *dir;
}

/* Makes the first of the remaining components the current one. */
static void advance(struct pathfs_path *p)
{
    char *at = p->rest + strspn(p->rest, "/"), *end = strchrnul(at, '/');

    p->rest = end + strspn(end, "/");
    p->slash = *end == '/';
    *end = '\0';
    p->name = at;
    p->kind = !*at ? PATHFS_ROOT : strcmp(at, ".") == 0 ? PATHFS_DOT : strcmp(at, "..") == 0 ? PATHFS_DOTDOT : PATHFS_NAME;
    p->node = (struct node){0};
}

unsigned pathfs_remaining(const struct pathfs_path *p)
{
    unsigned n = 1;

    for (const char *s = p->rest; *s; s++)
        n += *s != '/' && (s == p->rest || s[-1] == '/');
    return n;
}

/* Returns the depth of the directory to which ".", ".." or "/" refers, or an error. */
static int special_depth(const struct pathfs_path *p)
{
    if (p->kind != PATHFS_DOTDOT)
        return (int)p->depth;
    return p->depth > 1 ? (int)p->depth - 1 : p->how.flags & PATHFS_IN_ROOT ? 1 : -PATHFS_OUTSIDE;
}

int pathfs_resolve_last(struct fiber *f, struct pathfs_path *p)
{
    int r;

    if (p->kind != PATHFS_NAME) {
        r = special_depth(p);
        if (r > 0)
            p->node = p->dirs[r - 1];
        return MIN(r, 0);
    }
    if (strlen(p->name) > NAME_LEN_MAX)
        return -TC_E_NAMETOOLONG;
    r = pathfs_probe(f, p->how.flags & PATHFS_IN_ROOT ? 0 : p->dirs[0].ino, pathfs_parent(p)->ino, p->name, &p->node);
    return r == 0 && p->node.ino ? HOOK(f, p, found) : r;
}

static int create_dir(struct fiber *f, struct pathfs_path *p)
{
    const struct node *dir = pathfs_parent(p);
    int r;

    if (p->how.create_max == 0 || p->depth <= p->how.create_depth)
        return -TC_E_NOENT;
    if (ino_is_view(dir->ino)) /* A missing directory in .snapshots must not become a snapshot. */
        return -TC_E_ROFS;
    if (pathfs_remaining(p) - 1 > p->how.create_max)
        return -PATHFS_TOO_DEEP;
    r = p->how.create_mode
            ? pathfs_make(f, dir->ino, p->name, S_IFDIR | p->how.create_mode, NULL, pathfs_new_owner(p->how.user, dir), &p->node)
            : pathfs_mkdir(f, dir, p->name, p->how.user, &p->node);
    return r < 0 ? r : HOOK(f, p, created);
}

/* Looks up a component that is not the last one, and creates it if that is necessary and allowed. */
static int find_parent(struct fiber *f, struct pathfs_path *p)
{
    for (unsigned races = 0;; races++) {
        int r = pathfs_resolve_last(f, p);

        if (r == 0 && !p->node.ino)
            r = create_dir(f, p);
        if (r != -TC_E_EXIST || races == RACES_MAX)
            return r;
    }
}

/* Puts the target of the symbolic link p->node in front of the remaining components. */
static int substitute(struct fiber *f, struct pathfs_path *p)
{
    bool in_root = p->how.flags & PATHFS_IN_ROOT;
    const char *target = "";
    int r = ++p->links > LINKS_MAX ? -TC_E_LOOP : pathfs_readlink(f, p->node.ino, &target);

    if (r < 0)
        return r;
    if (!in_root && (*target == '/' || !*target))
        return -PATHFS_OUTSIDE;
    if (*target == '/')
        p->depth = 1;
    p->rest = fiber_own(f, tc_asprintf("%s%s%s", target, p->slash ? "/" : "", p->rest));
    return !in_root && p->depth - 1 + pathfs_remaining(p) - 1 > DEPTH_MAX ? -TC_E_LOOP : 0;
}

static bool is_followed(const struct pathfs_path *p)
{
    return S_ISLNK(p->node.mode) && !(p->how.flags & PATHFS_NO_SYMLINKS);
}

static int resolve_parents(struct fiber *f, struct pathfs_path *p)
{
    for (;;) {
        int r;

        advance(p);
        r = p->kind == PATHFS_ROOT ? 0 : HOOK(f, p, search);
        if (r == 0 && (p->how.flags & PATHFS_NO_PRIVATE) && pathfs_is_private(pathfs_parent(p)->ino, p->name))
            r = -TC_E_ACCES;
        if (r < 0 || !*p->rest)
            return r;
        r = find_parent(f, p);
        if (r < 0)
            return r;
        if (p->kind != PATHFS_NAME)
            p->depth = (unsigned)special_depth(p);
        else if (S_ISDIR(p->node.mode))
            push_dir(f, p, &p->node);
        else
            r = is_followed(p) ? substitute(f, p) : -TC_E_NOTDIR;
        if (r < 0)
            return r;
    }
}

int pathfs_resolve_link(struct fiber *f, struct pathfs_path *p)
{
    int r = HOOK(f, p, follow);

    r = r < 0 ? r : substitute(f, p);
    return r < 0 ? r : resolve_parents(f, p);
}

int pathfs_resolve(struct fiber *f, const struct node *root, const char *text, const struct pathfs_how *how, struct pathfs_path *out)
{
    struct pathfs_path p = {.how = *how, .rest = fiber_own(f, tc_strdup(text))};
    int r;

    ASSERT(S_ISDIR(root->mode));
    push_dir(f, &p, root);
    for (r = resolve_parents(f, &p); r == 0 && !(how->flags & PATHFS_PARENT); r = pathfs_resolve_link(f, &p)) {
        r = pathfs_resolve_last(f, &p);
        if (r == 0 && !p.node.ino && !(how->flags & PATHFS_OPTIONAL))
            r = -TC_E_NOENT;
        if (r < 0 || !is_followed(&p) || !((how->flags & PATHFS_FOLLOW) || p.slash))
            break;
    }
    *out = p;
    return r;
}

/* ---- The private directory ---- */

static uint64_t share_of(uint64_t ino)
{
    return ino_is_view(ino) ? 0 : ino_share(ino);
}

/* The directory that contains the private one. No rename crosses the boundary of a share (PROTOCOL 12.5), so each share has its own. */
static uint64_t private_parent(const struct pathfs *fs)
{
    uint64_t root = tc_client_root(fs->client);

    return share_of(root) ? root : INO_ROOT;
}

bool pathfs_is_private(uint64_t dir, const char *name)
{
    return (ino_count(dir) == INO_ROOT || share_of(dir)) && strcmp(name, PATHFS_PRIVATE) == 0;
}

int pathfs_private_dir(struct fiber *f, const char *name, bool create, struct node *out)
{
    const struct pathfs_how how = {.create_max = create ? 2 : 0, .create_mode = 0700};
    struct pathfs_path p = {0};
    struct node top;
    int r = pathfs_refer(f, private_parent(pathfs_of(f)), &top);

    r = r < 0 ? r : pathfs_resolve(f, &top, fiber_own(f, tc_asprintf(PATHFS_PRIVATE "/%s/.", name)), &how, &p);
    *out = r < 0 ? (struct node){0} : p.node;
    return r;
}

int pathfs_check_reachable(const struct pathfs *fs, uint64_t ino)
{
    return ino_is_view(ino) ? -TC_E_ROFS : share_of(ino) != share_of(private_parent(fs)) ? -TC_E_XDEV : 0;
}
