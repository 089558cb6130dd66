/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Records which directory entries the kernel may have cached, and revokes them before the client acknowledges a recall, which is the
 * leader's request to give up a lease or a cached name. As in outside.c, *outside* means the kernel's caches, and to *give* a name is to
 * send it to the kernel with a timeout.
 *
 * A revocation notifies the kernel, or waits for the timeout where that is impossible. The notification needs the directory's lock, which
 * one of our own requests may hold while it waits for the recall. To avoid that deadlock, the revocation closes a *gate*: it invalidates
 * the directory's attributes and holds back the GETATTR that every later path walk sends. For 5 s after a revocation, the kernel is not
 * allowed to cache names in that directory.
 */
#pragma once

#include "client/inodes/inodes.h"

/* The kernel counts from when the process that asked runs again, which on a busy machine takes a while. */
#define OUTSIDE_MARGIN_NS (150 * NS_PER_MS)

/* Returns the time until which the kernel may cache what is sent now, or 0, and raises *@given to that time (outside.c). */
uint64_t outside_give(struct tc_client *c, uint64_t *given);
/* Whether the kernel may still use something that it was allowed to cache until @given. */
bool outside_running(struct tc_client *c, uint64_t given);

/* Returns until when the kernel may cache @name, or 0. @listed: it comes from a current page of the listing. */
uint64_t outside_give_name(struct tc_client *c, struct inode *d, struct wire_str name, uint64_t ino, bool listed);

/* A dentry that the kernel may have cached. */
struct outside_dentry {
    uint64_t until;       /* 0: there is none */
    uint64_t ino, serial; /* 0: not recorded. The serial number changes whenever the name is given. */
};

/* A rename moves the dentry of @name, with its timeout. Returns that dentry. */
struct outside_dentry outside_renamed(struct inode *from, const char *name, struct inode *to, const char *new_name);

/*
 * Each of these returns false if the kernel has nothing to give up. Otherwise @done is called, in a later turn, as soon as no system call
 * that begins afterwards can use the dentries.
 */
bool outside_recall_name(struct recall *rc, void (*done)(void *rc));
bool outside_expire_names(struct inode *d, void (*done)(void *arg), void *arg);
/* For a dentry that a rename is about to move from the directory @from. This also returns false if the kernel cannot expire it. */
bool outside_expire_moved(struct inode *to, const char *new_name, struct inode *from, void (*done)(void *arg), void *arg);
/* Waits for the timeout of a dentry that the kernel will move from @from when it gets the reply to a rename. */
bool outside_wait_moved(struct inode *to, const char *new_name, struct inode *from, void (*done)(void *arg), void *arg);
void outside_recall_forget(struct recall *rc); /* @rc is freed */

/* A change of a name in @d begins or ends. The kernel holds the directory's lock meanwhile. */
void outside_dir_locked(struct inode *d);
void outside_dir_unlocked(struct inode *d);

/* The kernel may still have a dentry in @d that has been revoked. It must not cache the attributes of @d meanwhile. */
static inline bool outside_revoking(const struct inode *d)
{
    return d->dentries.revocations != NULL;
}
/* True: the call, which is the kernel's GETATTR, waits until no such dentry is left in its directory. */
bool outside_gate_wait(struct tc_call *call);

void outside_names_forget(struct inode *d); /* @d is freed */
void outside_names_fini(struct tc_client *c);
