/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides whether an operation of a write-back log may still be applied after a lease that it relied on was revoked (PROTOCOL 11.9). Such
 * an operation is *resent*. The state machine marks each inode whose lease it revokes, and records what other clients change there
 * afterwards. A resent operation is applied unless one of those changes *contradicts* it.
 */
#pragma once

#include "meta/fsm/fsm.h"

#define RESEND_INOS 4u /* two directories, and the inodes that two names refer to */

/* The bits of command.expected for a batch. */
enum batch_flags {
    BATCH_HAS_ROOM = 1, /* The servers have disk space for new files. */
    BATCH_RECALLED = 2, /* The leader has recalled the leases that conflict with the first operation. */
    BATCH_DEADLOCK = 4, /* It cannot recall one of them, because the holder is resending too. */
};

/* For the leader: returns the number of inodes whose leases must be recalled before @req is proposed, and stores them in @ret. */
unsigned fsm_resend_recalls(struct fsm *f, const struct stream_req *req, uint64_t ret[RESEND_INOS]);

/* For the simulator: returns the session whose revocation has marked @ino, or 0. */
uint64_t fsm_revoked_session(struct fsm *f, uint64_t ino);

/* ---- for the state machine ---- */

struct inode;
struct session;

/* The leader has revoked the lease with the grant index @gcount, and fenced @s. */
void revoked_mark(struct fsm *f, struct inode *in, const struct session *s, uint64_t gcount);
void revoked_forget(struct fsm *f, struct inode *in);
/* The session @by, which may be 0, changes the data or attributes of @in. */
void revoked_note_inode(struct fsm *f, struct inode *in, uint64_t by);
/* The entry that is being applied adds or removes the name @name of @in in @dir. */
void revoked_note_name(struct fsm *f, struct inode *dir, struct wire_str name, struct inode *in);
/* Whether @s had a lease on @in that was revoked after it acknowledged the operation that is being resent. */
bool revoked_from(const struct fsm *f, const struct inode *in, const struct session *s);
bool revoked_and_reacquired(const struct fsm *f, const struct inode *in, const struct session *s); /* The same, if @s has a newer one. */

/*
 * Checks the request @req of the type @type in @batch. Returns 0 if it relies on no revoked lease, and LEASE_LOST if it is lost. Otherwise
 * it returns AGAIN until the leader has recalled the conflicting leases, and then 0 with f->resent set, which the caller clears.
 */
TC_MUST_CHECK int resend_check(struct fsm *f, const struct stream_req *batch, uint32_t type, const void *req, bool is_first);
void resend_done(struct fsm *f, const struct session *s, const struct stream_op *op, const void *req); /* It has been applied. */
