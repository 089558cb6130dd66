/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of metadata operations. The client, the leader and the state machine all expand it, so an operation is described once,
 * and a row whose functions are missing does not compile. docs/internals/HACKING.md shows how to add one.
 *
 *   message, request  MSG_message and its struct in common/wire/schema.h
 *   name              op_name() applies it in the state machine. A write-back operation also has local_name() in the client
 *                     (local_ops.c) and admit_name() in the state machine (fsm_writeback.c).
 *   operands          the inode and the names that the request refers to, which become struct ns_operands (ops.c)
 *   follows           which operations in the client's write-back log must be applied first (enum ns_follows, PROTOCOL 11.4)
 *   barrier           whether it waits while a snapshot is being taken (enum ns_barrier)
 *   concerns          the inodes in whose queues it waits at the leader, or NULL (server_conflicts.c)
 *   waits             the leases that the leader recalls first, or NULL (the same file). Cached names are always invalidated.
 *   traits            enum ns_trait
 *
 * A *write-back operation* is one that a client may complete locally and send later in its write-back log. NS_READS lists the reads that
 * must wait for that log. ops.c provides the columns that are looked up at run time, by message type (ns_op_find()),
 * and the decoder of write-back operations.
 */
#pragma once

#include "common/wire/messages/owners.h"
#include "common/wire/messages/retention.h"
#include "common/wire/messages/versioning.h"
#include "common/wire/schema.h"

enum ns_trait {
    NS_HOLDER_PASSES = 1, /* the holder of the inode's write lease bypasses the leader's queues */
    NS_TAKES_NAME = 2,    /* it takes its names from their inodes, whose holders are told; no other change of them may be in flight */
    NS_DELETES = 4,       /* it may delete a file, possibly under a condition (PROTOCOL 9.6, 15.9) */
    NS_GROWS = 8,         /* it is refused while the disks of the metadata servers are full */
    NS_GRANTS = 16,       /* its reply has attributes, and the leader adds leases on them */
    NS_KEEPS_REPLY = 32,  /* repeating it would be visible, so the reply is kept for a FUSE daemon that takes over */
    NS_RECALLS_SENDER = 64, /* the sender does not update its cache from the reply, so its leases are recalled like any others */
};

/* follow() in client/writeback/writeback_log.c evaluates these. Those named after a message depend on the request. */
enum ns_follows {
    NS_AFTER_NOTHING,
    NS_AFTER_ALL,
    NS_AFTER_INODE, /* the operations that changed its inode */
    NS_AFTER_GETATTR,
    NS_AFTER_SETATTR,
    NS_AFTER_LEASE,
    NS_AFTER_CLONE,
    NS_AFTER_COMMIT,
};

enum ns_barrier {
    NS_PASS,
    NS_WAIT,      /* it could move a file with a write lease into the snapshot's tree */
    NS_WAIT_IF_X, /* it waits if it acquires a write lease or delegation in that tree (ns_operands.takes_x) */
};

/* clang-format off */
/* X(message, request, name, operands,
 *   follows, barrier, concerns, waits, traits) */

/* A client that holds the delegations may complete these itself and append them to its write-back log (PROTOCOL 11). */
#define NS_WRITEBACK_OPS(X) \
    X(MAKE, make_req, make, (NAME(parent, name), TAKES_X(m->want & LEASE_X)), \
      NS_AFTER_ALL, NS_WAIT_IF_X, operands_concern, make_waits, NS_GROWS | NS_GRANTS | NS_KEEPS_REPLY) \
    X(LINK, link_req, link, (INODE(ino), NAME(parent, name)), \
      NS_AFTER_ALL, NS_WAIT, operands_concern, link_waits, NS_GROWS | NS_GRANTS | NS_KEEPS_REPLY) \
    X(UNLINK, unlink_req, unlink, (NAME(parent, name)), \
      NS_AFTER_ALL, NS_PASS, operands_concern, preconditions_recall, NS_TAKES_NAME | NS_DELETES | NS_GRANTS | NS_KEEPS_REPLY) \
    X(RENAME, rename_req, rename, (NAMES(parent, name, new_parent, new_name)), \
      NS_AFTER_ALL, NS_WAIT, operands_concern, rename_waits, NS_TAKES_NAME | NS_DELETES | NS_GRANTS | NS_KEEPS_REPLY) \
    X(SETATTR, setattr_req, setattr, (INODE(ino), TAKES_X(m->mask & SET_SIZE)), \
      NS_AFTER_SETATTR, NS_WAIT_IF_X, operands_concern, wait_alone, NS_HOLDER_PASSES | NS_GRANTS | NS_KEEPS_REPLY)

/* These always go to the leader. SESSION_OPEN has no row because it has no session yet; fsm.c applies it as a command. */
#define NS_LEADER_OPS(X) \
    X(SETXATTR, setxattr_req, setxattr, (INODE(ino)), \
      NS_AFTER_ALL, NS_PASS, operands_concern, wait_alone, NS_HOLDER_PASSES | NS_GROWS | NS_GRANTS | NS_KEEPS_REPLY) \
    X(REMOVEXATTR, removexattr_req, removexattr, (INODE(ino)), \
      NS_AFTER_ALL, NS_PASS, operands_concern, wait_alone, NS_HOLDER_PASSES | NS_GRANTS | NS_KEEPS_REPLY) \
    X(LEASE_GET_X, lease_get_req, lease_get_x, (INODE(ino), TAKES_X(true)), \
      NS_AFTER_LEASE, NS_WAIT_IF_X, operands_concern, wait_alone, NS_GRANTS) \
    X(TRASH, trash_req, trash, (TRASH_OPERANDS), \
      NS_AFTER_ALL, NS_WAIT, trash_concerns, NULL, NS_DELETES | NS_KEEPS_REPLY | NS_RECALLS_SENDER) \
    X(VERSIONING, versioning_req, versioning, (VERSIONING_OPERANDS), \
      NS_AFTER_ALL, NS_PASS, operands_concern, versioning_waits, NS_TAKES_NAME | NS_DELETES | NS_KEEPS_REPLY | NS_RECALLS_SENDER) \
    X(RETENTION, retention_req, retention, (INODE(ino)), \
      NS_AFTER_ALL, NS_PASS, operands_concern, retention_waits, NS_KEEPS_REPLY | NS_RECALLS_SENDER) \
    X(CLONE,         clone_req,         clone,      (INODE(ino)), NS_AFTER_CLONE,   NS_PASS, clone_concerns, clone_waits, NS_GROWS) \
    X(CLONE_TREE,    clone_tree_req,    clone_tree, (NOTHING),    NS_AFTER_ALL,     NS_PASS, NULL, NULL, NS_GROWS | NS_KEEPS_REPLY) \
    X(SNAPSHOT,      snapshot_req,      snapshot,   (NOTHING),    NS_AFTER_ALL,     NS_PASS, NULL, NULL, NS_KEEPS_REPLY) \
    X(OWNER,         owner_req,         owner,      (NOTHING),    NS_AFTER_ALL,     NS_PASS, NULL, NULL, 0) \
    X(COMMIT,        commit_req,        commit,     (NOTHING),    NS_AFTER_COMMIT,  NS_PASS, NULL, NULL, NS_GRANTS) \
    X(LOCK,          lock_req,          lock,       (INODE(ino)), NS_AFTER_INODE,   NS_PASS, lock_concerns, wait_locks, 0) \
    X(LOCK_END,      lock_end_req,      lock_end,   (INODE(ino)), NS_AFTER_INODE,   NS_PASS, NULL, NULL, 0) \
    X(STREAM,        stream_req,        stream,     (NOTHING),    NS_AFTER_NOTHING, NS_WAIT, NULL, NULL, 0) \
    X(SESSION_CLOSE, session_close_req, close,      (NOTHING),    NS_AFTER_ALL,     NS_PASS, NULL, NULL, 0)

#define NS_OPS(X) NS_WRITEBACK_OPS(X) NS_LEADER_OPS(X)

/* Reads that must see the client's own write-back log: X(message, request, the field with the inode, follows). */
#define NS_READS(X) \
    X(LOOKUP,         lookup_req,     parent, NS_AFTER_INODE) \
    X(GETATTR,        getattr_req,    ino,    NS_AFTER_GETATTR) \
    X(READDIR,        readdir_req,    ino,    NS_AFTER_INODE) \
    X(READLINK,       readlink_req,   ino,    NS_AFTER_INODE) \
    X(GETXATTR,       getxattr_req,   ino,    NS_AFTER_INODE) \
    X(LISTXATTR,      listxattr_req,  ino,    NS_AFTER_INODE) \
    X(LEASE_GET_READ, lease_get_req,  ino,    NS_AFTER_INODE) \
    X(LOCK_LOOK,      lock_req,       ino,    NS_AFTER_INODE) \
    X(OWNER_GET,      owner_get_req,  ino,    NS_AFTER_INODE) \
    X(TRASH_LIST,     trash_list_req, dir,    NS_AFTER_ALL)
/* clang-format on */

struct ns_operands {
    bool has_ino, takes_x;
    uint64_t ino;
    unsigned n_names; /* that the operation changes */
    struct ns_name {
        uint64_t dir;
        struct wire_str name;
    } names[2];
};

struct ns_op {
    struct ns_operands (*operands)(const void *req);
    enum ns_follows follows;
    enum ns_barrier barrier;
    unsigned traits;
};

const struct ns_op *ns_op_find(uint32_t type); /* NULL if the message is not a metadata operation */
bool ns_op_has(uint32_t type, enum ns_trait trait);
bool ns_names_overlap(const struct ns_operands *x, const struct ns_operands *y);

/* The request of a write-back operation, under the name of its row. */
#define NS_REQUEST_MEMBER(message, request, name, ...) struct request name;
union ns_writeback_req {
    struct req_ctx ctx; /* Every request begins with it. */
    NS_WRITEBACK_OPS(NS_REQUEST_MEMBER)
};

/* Fails with BAD_MESSAGE if @type is not a write-back operation. The names in *@ret point into @body. */
TC_MUST_CHECK int ns_writeback_decode(uint32_t type, struct slice body, struct wire_arena *arena, union ns_writeback_req *ret);

/* Does the request move a directory entry to the trash, with everything below it? */
static inline bool trash_req_takes(const struct trash_req *m)
{
    return m->op == TRASH_DROP && m->name.n;
}
