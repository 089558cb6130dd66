/* SPDX-License-Identifier: Apache-2.0 */
/* Implements home.h. Missing parents of a home directory are created as the gateway, and only the directory itself as the user. */
#include "gateway/home.h"

/* Every user has a name, because a bucket keeps only what a named user deletes, and not the gateway's own temporary files. */
struct pathfs_user user_identity(const struct user *user)
{
    const char *name = user->name && user->name[0] ? user->name : "anonymous";

    return (struct pathfs_user){.name = name, .mapped = user->mapped, .uid = user->uid, .gid = user->gid};
}

static void release_user(struct fiber *f TC_UNUSED, void *user)
{
    user_unref(user);
}

void user_hold(struct fiber *f, struct user *user)
{
    fiber_defer(f, release_user, user_ref(user));
}

/* Resolves the first @n names of the home directory's path. */
static int resolve_prefix(struct fiber *f, const struct node *root, const struct user *user, unsigned n, struct pathfs_how how,
                          struct node *out)
{
    const char *prefix = fiber_own(f, path_text(&(struct path){.names = user->root.names, .n = n}));
    struct pathfs_path p;
    int r;

    how.flags = PATHFS_NO_SYMLINKS | PATHFS_NO_PRIVATE;
    r = pathfs_resolve(f, root, fiber_own(f, tc_asprintf("%s/.", prefix)), &how, &p);
    *out = pathfs_remaining(&p) <= 2 ? p.node : (struct node){0};
    return r;
}

int home_find(struct fiber *f, const struct user *user, struct node *out)
{
    unsigned n = user->root.n;
    struct node root;
    int r = pathfs_refer(f, tc_client_root(pathfs_of(f)->client), &root);

    *out = root;
    if (r < 0 || n == 0)
        return r;
    r = resolve_prefix(f, &root, user, n, (struct pathfs_how){0}, out);
    if (r == -TC_E_NOENT && user->role >= ROLE_WRITE) { /* A parent such as /home is shared, so it does not belong to the user. */
        r = resolve_prefix(f, &root, user, n - 1, (struct pathfs_how){.create_max = n}, out);
        r = r < 0 ? r : resolve_prefix(f, &root, user, n, (struct pathfs_how){.create_max = 1, .user = user_identity(user)}, out);
    }
    return r == -TC_E_NOENT ? -TC_E_NXIO : r;
}

int home_resolve(struct fiber *f, const struct user *user, const struct path *path, struct pathfs_how how, struct pathfs_path *out)
{
    struct node home;
    int r = home_find(f, user, &home);

    *out = (struct pathfs_path){0};
    how.flags |= PATHFS_NO_PRIVATE;
    how.user = user_identity(user);
    return r < 0 ? r : pathfs_resolve(f, &home, fiber_own(f, path_text(path)), &how, out);
}
