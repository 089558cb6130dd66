/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the file size that the kernel has cached in step with the real one when other clients change it. The client tracks bounds of the
 * kernel's size (size_bounds.h), and makes reads and attribute replies wait for an update whenever a wrong size could expose zeros or hide
 * data. The FUSE layer carries out such an *update* (fuse/pages/size_update.c), and a call stops waiting after a bounded number of
 * attempts.
 *
 * A file that is open for reading and has lost its lease is *followed*: size_poll.c polls its size, because sendfile and splice stop at the
 * kernel's size without sending a request. kernel_size.c explains the rules. It also implements tc_attr_known() and the tc_size_
 * functions of client.h.
 */
#pragma once

#include "client/inodes/inodes.h"

/* The kernel may take @size from attributes that are being sent. */
void kernel_size_given(struct inode *i, uint64_t size);
/* A write succeeds, and the kernel raises its size to @end when the writer's call ends. A reader may need an update before that. */
void kernel_size_extending(struct inode *i, uint64_t end);
/* The same if the kernel has that size before anyone else can use it. */
void kernel_size_extended(struct inode *i, uint64_t end);
/* A write may wait for a running update, and keeps the lease meanwhile. Without @any, only a raise counts. Returns true if @call waits. */
bool kernel_size_wait_write(struct tc_call *call, bool any);
/* After a takeover, the next use of the size needs an update. @history is the previous daemon's, or NULL. */
void kernel_size_inherit(struct tc_client *c, struct inode *i, const struct size_history *history);
void kernel_size_expired(struct tc_client *c, struct inode *i); /* the lease has ended */
/* True if the file is open for reading, and the kernel's size may differ from the true one. */
bool kernel_size_doubtful(struct tc_client *c, struct inode *i);
/* Takes the lease in the background, and updates the size if it is doubtful. i->follow.updating is set until then. */
void kernel_size_refresh(struct tc_client *c, struct inode *i);
/* Raises the kernel's size to that in i->attr, which a poll has just returned. No lease is held. Returns whether an update began. */
bool kernel_size_raise(struct tc_client *c, struct inode *i);
/* Starts an update if the kernel's size may be too small, during a write. Without @any, it starts none that needs a probe. */
void kernel_size_catch_up(struct tc_client *c, struct inode *i, bool any);
void kernel_size_raised(struct tc_client *c); /* An update from kernel_size_raise() has ended (size_poll.c). */
/* If the size is doubtful, it is updated soon (size_poll.c). */
void kernel_size_follow(struct tc_client *c, struct inode *i);
void kernel_size_unfollow(struct tc_client *c, struct tc_file *f);
/*
 * The read @call is about to fill pages of a file of @size bytes. Returns true if the call has left the lease and waits until the
 * kernel's size is updated. @tries counts such waits, and begins at zero.
 */
bool kernel_size_wait(struct tc_call *call, uint64_t size, uint64_t off, uint64_t len, unsigned *tries);
/* The same for a call that is about to send attributes. It holds the lease. */
bool kernel_size_wait_attr(struct tc_call *call, unsigned *tries);
/* The same for a call that needs the kernel to have the current mode, owner and group. It also waits for the lease. */
bool kernel_permissions_wait(struct tc_call *call, unsigned *tries);
/*
 * Returns true if reads of @i may proceed despite a recall, because an update is running. The kernel then waits for locked pages, so the
 * reads that fill them must not be held back.
 */
bool kernel_size_admits(struct tc_client *c, const struct inode *i);
