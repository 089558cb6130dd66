/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Path resolution below a root directory, as in path_resolution(7) and openat2(2). By default, an absolute symbolic link or a ".." that
 * would leave the root fails with PATHFS_OUTSIDE, as with RESOLVE_BENEATH, and snapshots that could show files from outside are hidden.
 * With PATHFS_IN_ROOT, access to snapshots is for the caller's hooks to check.
 *
 * The result, and a reference to every inode on the path, are released with the calling fiber (the coroutine @f). The resolver checks no
 * permissions itself, but it calls the caller's hooks in the order in which Linux makes its checks.
 *
 * On request it creates missing parent directories. The module also locates the "private directory" /.tercet, which holds temporary files
 * and is hidden from the gateway's users. A client whose root is in a share, which is a directory with its own keys, keeps it in that root
 * instead, because no rename leaves a share.
 */
#pragma once

#include "namespace/reserved_names.h"
#include "pathfs/calls.h"


#define PATHFS_OUTSIDE TC_E_RANGE   /* A symbolic link or a ".." leads out of the root. */
#define PATHFS_TOO_DEEP TC_E_DEADLK /* More than `create_max` directories are missing. */

enum pathfs_resolve_flags {
    PATHFS_FOLLOW = 1,      /* Follow a symbolic link in the last component. A trailing slash implies this. */
    PATHFS_OPTIONAL = 2,    /* The last component may be missing. */
    PATHFS_PARENT = 4,      /* Do not look up the last component. */
    PATHFS_NO_SYMLINKS = 8, /* Treat a symbolic link like any other file that is not a directory. */
    /*
     * As after chroot(2), an absolute link starts at the root, and ".." in the root is the root itself. Lookups in .snapshots are then not
     * restricted to the root, as they otherwise are (pathfs_probe()).
     */
    PATHFS_IN_ROOT = 16,
    PATHFS_NO_PRIVATE = 32, /* Fail with TC_E_ACCES at the directory for temporary files. */
};

struct pathfs_path;

/* Each hook is optional, and an error from it ends the resolution. */
struct pathfs_hooks {
    int (*search)(struct fiber *f, const struct pathfs_path *p);  /* before a component is used in pathfs_parent(p) */
    int (*found)(struct fiber *f, const struct pathfs_path *p);   /* after p->node has been looked up */
    int (*follow)(struct fiber *f, const struct pathfs_path *p);  /* before the link p->node is followed as the last component */
    int (*created)(struct fiber *f, const struct pathfs_path *p); /* after the missing directory p->node has been created */
};

struct pathfs_how {
    unsigned flags;
    const struct pathfs_hooks *hooks;
    void *arg; /* for the hooks */

    /* Missing parent directories are created if there are at most so many. To create the last component too, append "/." to the path. */
    unsigned create_max;
    unsigned create_depth;   /* This many leading components are never created; if one is missing, the result is NOENT. */
    uint32_t create_mode;    /* 0: that of pathfs_mkdir() */
    struct pathfs_user user; /* the creator */
};

enum pathfs_kind { PATHFS_NAME, PATHFS_DOT, PATHFS_DOTDOT, PATHFS_ROOT };

/* The result. After a failure, it describes the component at which the resolution stopped. */
struct pathfs_path {
    struct node *dirs; /* from the root down to the directory that contains @name */
    unsigned depth;
    const char *name;
    enum pathfs_kind kind;
    bool slash;       /* A slash follows @name. */
    struct node node; /* what @name refers to */
    unsigned links;   /* the number of symbolic links that were followed */

    struct pathfs_how how;
    char *rest; /* the components after @name */
    unsigned capacity;
};

static inline const struct node *pathfs_parent(const struct pathfs_path *p)
{
    return &p->dirs[p->depth - 1];
}

/* The last component, as the operand of a change. */
static inline struct pathfs_name pathfs_last(const struct pathfs_path *p)
{
    return (struct pathfs_name){.dir = pathfs_parent(p)->ino, .name = p->name};
}

/* Resolves @text, in which a leading slash is optional, from the directory @root. */
int pathfs_resolve(struct fiber *f, const struct node *root, const char *text, const struct pathfs_how *how, struct pathfs_path *out);
/* Continues after PATHFS_PARENT by looking up the last component, which may be missing. */
int pathfs_resolve_last(struct fiber *f, struct pathfs_path *p);
/* Replaces the last component, which is a symbolic link, with its target, and resolves that as with PATHFS_PARENT. */
int pathfs_resolve_link(struct fiber *f, struct pathfs_path *p);
/* The number of components from @name to the end of the path. */
unsigned pathfs_remaining(const struct pathfs_path *p);

/* ---- The private directory ---- */

/*
 * Whether @name in @dir is reserved for a private directory. That is so for PATHFS_PRIVATE in the root of the filesystem, in a snapshot of
 * that root, and in every directory of a share.
 */
bool pathfs_is_private(uint64_t dir, const char *name);
/* Finds the subdirectory @name of this client's private directory. With @create, both are created if they are missing. */
int pathfs_private_dir(struct fiber *f, const char *name, bool create, struct node *out);
/* Fails with ROFS or XDEV unless a file can be renamed from the private directory to the directory or file @ino. */
int pathfs_check_reachable(const struct pathfs *fs, uint64_t ino);
