/* SPDX-License-Identifier: Apache-2.0 */
/* The parts of the client's struct inode (inodes.h) that belong to one module each. All start as zeros, and times are env_now(). */
#pragma once

#include "client/inodes/size_bounds.h"
#include "common/env/env.h"

/* recall.c: the recalls that have arrived, and the progress of ending or downgrading the lease. */
struct inode_recall {
    struct recall *list;
    uint64_t count;      /* of all that have arrived */
    uint64_t term, seen; /* the highest recall counter that is acknowledged or in progress, and its term */
    struct env_timer drain_timer;
    unsigned purge_pass, purge_pending;
    uint64_t purge_read_gen;
    uint64_t purge_since; /* for the time limits of a purge of dirty pages; 0 if none is running */
    uint64_t ask_seq, ask_size, ask_mtime, ask_recall; /* a request to commit the size and times, which leaves the write lease */
    uint32_t end_action;                               /* the enum commit_action in progress */
    bool downgrade;                                    /* A read lease will remain. */
    bool unasked;                                      /* The client is releasing the lease on its own initiative. */
    bool evicting;                                     /* That release is for evict.c, and ends the whole lease. */
    bool yields;                                       /* That release is for a client that is about to write, and does the same. */
    bool overdue;                                      /* Writers have delayed it for too long, and must not wait under the lease. */
    unsigned truncations;                              /* in progress; the kernel blocks writeback during them */
    unsigned abandoned;                                /* truncations that have failed, but whose requests are in flight */
    bool paused;                                       /* The recall waits until they have ended, and holds back reads. */
    uint64_t blocked_since;                            /* when it first paused, or 0 */
    struct env_timer blocked_timer;
    bool stepping;                                     /* inside recall_progress() */
};

/* client/writeback: the delegation of a directory. */
struct inode_delegation {
    struct inode *prev, *next; /* among those that are held, or those that are ending */
    uint64_t used;
    bool doubt;           /* It may have been revoked, so nothing that is cached is valid once it ends. */
    uint32_t incarnation; /* The same applies if this is no longer the session's incarnation. */
    unsigned changes;     /* that the leader has made for this client since @changes_since */
    uint64_t changes_since;
    uint64_t claim_at;        /* It is not requested before this time. */
    struct kept_own *lasting; /* its record in the takeover state */
};

/* outside.c: the attributes that were given to the kernel, and the invalidations of its pages. */
struct inode_outside {
    uint64_t attr_given; /* until when the attributes may be cached */
    uint64_t attr_gives; /* how often they were given out */
    uint64_t acl_state;  /* outside_acl_told(): of the access ACL that the kernel may have, or 0 if it has none */
    uint64_t told_size;
    uint64_t told_at;    /* when @told_size last changed */
    bool told;           /* The size has been given out since the last purge. */
    unsigned discarding; /* invalidations of pages whose write failed, for which fsync waits */
    unsigned voiding;    /* invalidations of pages that may have been changed under a lost lock */
    unsigned page_era;   /* It changes at the start and end of each of those. */
    unsigned mappable;   /* its files that are open for reading and writing */
    bool paged;          /* The kernel may have pages. Unlike kernel_pages, this is not set by direct I/O. */
    uint64_t holes_start, holes_end; /* This range includes every hole that the kernel may have pages for. The end is 0 if there is none. */
};

/* kernel_size.c: the attributes that the kernel uses without asking. */
struct inode_kernel {
    struct size_bounds size;
    struct size_update *size_update;
    uint32_t mode, uid, gid; /* The mode is 0 if these are not certain. */
    bool unreachable;        /* The last attempt to read or update the size has found no way to the file. */

    /* kernel_owner.c */
    bool owner_changing;               /* A change was announced, and no attributes have been seen under a lease since. */
    uint64_t dentry_dir, dentry_until; /* the directory of the name that was last given, and its timeout */
};

/* size_poll.c: an open file that another client extends. */
struct inode_follow {
    struct inode *prev, *next; /* c->follow.grown */
    uint64_t polled_breaks;    /* the inode's `breaks` when the last poll was sent */
    bool updating;             /* A poll or a background call is updating the kernel's size. */
};

/* dentry_revocation.c: the entries of a directory that the kernel may have cached. */
struct inode_dentries {
    struct given_name *given;
    uint64_t given_until;      /* when the last of them expires */
    uint64_t unrecorded_until; /* the same for those that are not in @given */
    uint64_t quiet_until;      /* A recall had to wait for cached entries, so none may be cached before this time. */
    struct revocation *revocations;
    unsigned kernel_locks; /* changes in progress for which the kernel has locked the directory */
};
