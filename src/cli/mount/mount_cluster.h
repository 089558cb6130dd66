/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds out which cluster a mount or an entry of /etc/fstab belongs to: its servers, configuration and key. Commands use this when they are
 * given a path instead of --config. The module also lists all mounts, tests whether a mount responds, and compares two lists of servers. No
 * function here waits long for a mount whose servers are down.
 */
#pragma once

#include <limits.h>

#include "common/base/base.h"

struct mount_cluster {
    char dir[PATH_MAX];    /* the mount point */
    char servers[2048];    /* HOST[:PORT],...; empty if an older mount does not tell */
    char config[PATH_MAX]; /* the configuration that it was mounted with; may be empty */
    char key[PATH_MAX];    /* its key file, or "none"; empty if unknown */
    bool silent;           /* Its daemon did not answer, so the rest is unknown. */
    bool never_connected;  /* it has been waiting for its servers ever since it was mounted */
    bool fenced;           /* It is read-only after an eviction or a lost lock. */
    bool fence_mount;      /* It has the option fence=mount, and is not fenced yet. */
};

/* The mount that @path is on, or else the entry of /etc/fstab that would mount it. Returns 0, ENODEV if there is none, or an errno. */
int mount_cluster_of_path(const char *path, struct mount_cluster *ret);
/* Tests whether the mount on @dir has a working session. Returns 0, an errno, or ETIMEDOUT after a few seconds. */
int mount_cluster_ping(const char *dir);
/* Whether the lists @a and @b, both HOST[:PORT],..., have a server in common. */
bool mount_servers_overlap(const char *a, const char *b);
/* The mounts of root and this user whose servers are known, or if there are none, all entries of /etc/fstab. The caller frees *@ret. */
size_t mount_clusters(struct mount_cluster **ret);

/* Runs @fn, which may hang in a mount, on a thread. Returns false after @seconds. The thread then keeps @arg until the program exits. */
bool mount_call_within(void *(*fn)(void *), void *arg, int seconds);
