/* SPDX-License-Identifier: Apache-2.0 */
/* What a mount can be asked for beside the calls of a filesystem. */
#pragma once

#include <stdint.h>
#include <sys/ioctl.h>

/* On any directory of the mount: returns when all that this mount has buffered, of every program, is durable. */
#define TERCET_IOC_SYNC _IO('t', 0xc0)

/* Who serves the mount. */
struct tercet_about {
    char version[56];
    uint32_t generation; /* daemons so far */
    uint32_t went_back;  /* the program that should have followed the one before could not */
};
#define TERCET_IOC_ABOUT _IOR('t', 0xc1, struct tercet_about)

/*
 * What was removed and is kept (PROTOCOL 14): @body is a struct trash_req or trash_list_req as encoded for the wire, then the answer.
 * The directory that is asked is the one it is restored to, or looked into if @body names none. Who asks, the kernel says.
 * The same for schedules (snapshot_req) and lists (snapshot_list_req) of that directory's snapshots, and for trees that are cloned
 * into it (clone_tree_req).
 */
#define TERCET_MESSAGE_MAX 16300
struct tercet_message {
    uint32_t type; /* MSG_TRASH, MSG_TRASH_LIST, MSG_SNAPSHOT, MSG_SNAPSHOT_LIST, MSG_CLONE_TREE */
    uint32_t len;
    int32_t status; /* 0 or -TC_E_x; E2BIG: ask for fewer items */
    uint8_t body[TERCET_MESSAGE_MAX];
};
#define TERCET_IOC_TRASH _IOWR('t', 0xc3, struct tercet_message)

/* On any directory: there may be clones from now on. EOPNOTSUPP: a program of the cluster is too old. */
#define TERCET_IOC_CLONES _IO('t', 0xc4)

/* On a file: where stores have its data. Its own blocks come first, then what it shares with others (PROTOCOL 16.2). */
#define TERCET_LAYERS_MAX 9
struct tercet_layers {
    uint64_t n;
    struct {
        uint64_t file;  /* by which stores know it */
        uint64_t below; /* versions of generations below this; 0: the newest */
        uint64_t size;
    } layer[TERCET_LAYERS_MAX];
};
#define TERCET_IOC_LAYERS _IOR('t', 0xc5, struct tercet_layers)

/* After that the installed program goes on in place of the daemon. For root, and whoever has mounted it. */
#define TERCET_IOC_REPLACE _IO('t', 0xc2)
