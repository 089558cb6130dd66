/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The messages between the sender and the receiver of a mirror (PROTOCOL 18.6), as checksummed frames on a stream. A channel encodes and
 * decodes them, can limit the sending rate, and transfers a plan (the list of changes in plan.h) in batches of ITEMS, whose size and form
 * it checks on receipt. A channel can also be a file: the receiver stores the plan and the patches (changed ranges of existing files) as
 * the same frames. The sender's messages are on the left, and the answers on the right:
 *
 *   HELLO                        -> WELCOME, ITEMS...
 *   BEGIN, ITEMS...              -> READY or MISMATCH
 *   RESUME                       -> ITEMS...
 *   DATA or SKIP..., COMMIT      -> SKIP..., DONE, ITEMS...
 *   SCAN                         -> RECORDS...
 *
 * SCAN asks for a description of the copy, for verification, and the sender sends PING as a keepalive. The receiver may answer anything
 * with ERROR, after which it exits. The ITEMS after WELCOME and DONE list the skipped files. They and SKIP are sent only if both sides have
 * said "can_skip", which release 0.2.0 does not.
 */
#pragma once

#include "mirror/plan/plan.h"

#define MIRROR_PROTOCOL 1u
#define MIRROR_PING_S 30     /* The sender proves this often that it is alive, */
#define MIRROR_SILENCE_S 300 /* so that the receiver of a dead one releases its lock. */

enum mirror_frame {
    FRAME_HELLO = 1,
    FRAME_WELCOME = 2,
    FRAME_BEGIN = 3,
    FRAME_ITEMS = 4,
    FRAME_READY = 5,
    FRAME_MISMATCH = 6,
    FRAME_RESUME = 7,
    FRAME_DATA = 8,
    FRAME_COMMIT = 9,
    FRAME_DONE = 10,
    FRAME_SCAN = 11,
    FRAME_RECORDS = 12,
    FRAME_ERROR = 13,
    FRAME_PING = 14,
    FRAME_SKIP = 15,
    FRAME_END, /* This is not sent: the stream ended between two frames. */
};

/* A name can be used again, so the number and the time identify a snapshot. The number 0 means none. */
#define FRAME_SNAPSHOT(F, S, L) F(u32, number, 1, false) F(u64, made, 2, false)
WIRE_DECLARE(frame_snapshot, FRAME_SNAPSHOT)

/* The sender uses an existing destination, sets one up, or claims one that may belong to another source. */
enum hello_action { HELLO_USE, HELLO_ADD, HELLO_TAKE_OVER };
#define FRAME_HELLO_FIELDS(F, S, L)                                                            \
    F(u32, protocol, 1, true)                                                                  \
    F(str, cluster, 2, false) F(u64, directory, 3, false) F(str, mirror, 4, false)             \
    F(u32, action, 5, false) F(u32, without, 6, false) F(boolean, can_skip, 7, false)          \
    F(boolean, existing, 12, false) /* HELLO_ADD is repeated, so it must find a destination and not create one */
WIRE_DECLARE(frame_hello, FRAME_HELLO_FIELDS)

#define FRAME_WELCOME_FIELDS(F, S, L)                                                          \
    S(frame_snapshot, copied, 1, true)  /* that the tree is a copy of */                       \
    S(frame_snapshot, pending, 2, true) /* of an interrupted run, which continues at ... */    \
    F(u32, item, 3, false) F(u64, offset, 4, false)                                            \
    F(u32, without, 5, false)                                                                  \
    F(boolean, empty, 6, false)                                                                \
    F(str, stuck, 7, false) /* why the last run cannot be completed */                         \
    F(boolean, can_skip, 8, false) /* It then also honors "preserve". */                       \
    F(str, loss, 9, false) /* how the copy was found to be incomplete */                       \
    F(u64, lock_s, 10, false) F(boolean, compliance, 11, false) /* how it locks its snapshots */
WIRE_DECLARE(frame_welcome, FRAME_WELCOME_FIELDS)

/* With "preserve", what the plan removes is moved to DEST/displaced instead of being deleted. */
#define FRAME_BEGIN_FIELDS(F, S, L) S(frame_snapshot, target, 1, true) F(boolean, preserve, 2, false)
WIRE_DECLARE(frame_begin, FRAME_BEGIN_FIELDS)

#define FRAME_ITEM(F, S, L)                                                                    \
    F(u32, old_dir, 1, false) F(str, old_name, 2, false)                                       \
    F(u32, new_dir, 3, false) F(str, new_name, 4, false)                                       \
    F(u32, flags, 5, false) F(u32, link, 6, false)                                             \
    F(u32, mode, 7, false) F(u32, uid, 8, false) F(u32, gid, 9, false)                         \
    F(u64, size, 10, false) F(u64, rdev, 11, false)                                            \
    F(i64, seconds, 12, false) F(u32, nanoseconds, 13, false)                                  \
    F(str, target, 14, false) F(bin, xattrs, 15, false)                                        \
    F(u64, old_size, 16, false) F(i64, old_seconds, 17, false) F(u32, old_nanoseconds, 18, false) \
    F(u32, skip, 19, false) F(u32, error, 20, false)
WIRE_DECLARE(frame_item, FRAME_ITEM) // NOLINT(clang-analyzer-optin.performance.Padding): its members are in wire order
#define FRAME_ITEMS_FIELDS(F, S, L) L(frame_item, items, 1, false) F(boolean, last, 2, false)
WIRE_DECLARE(frame_items, FRAME_ITEMS_FIELDS)

/* These come in ascending order of item and offset. What a new file gets no data for is a hole. */
#define FRAME_DATA_FIELDS(F, S, L)                                                             \
    F(u32, item, 1, true) F(u64, offset, 2, false)                                             \
    F(bin, bytes, 3, false) F(u64, zeros, 4, false) /* one or the other */
WIRE_DECLARE(frame_data, FRAME_DATA_FIELDS)

/* The sender cannot read the item, or the receiver wants no more of its data. In state/patch, it records a mark of the plan. */
#define FRAME_SKIP_FIELDS(F, S, L) F(u32, item, 1, false) F(u32, skip, 2, false) F(u32, error, 3, false)
WIRE_DECLARE(frame_skip, FRAME_SKIP_FIELDS)

/*
 * The path of MISMATCH, the settings of COMMIT, the directory of displaced files in DONE, or the message of ERROR. It is also the body of
 * frames that say nothing. ERROR also has the name of its failure (failure.h), unless the receiver is of an earlier release.
 */
#define FRAME_TEXT_FIELDS(F, S, L) F(str, text, 1, false) F(str, code, 2, false)
WIRE_DECLARE(frame_text, FRAME_TEXT_FIELDS)

/* A quick scan omits the content of regular files. */
#define FRAME_SCAN_FIELDS(F, S, L) F(boolean, quick, 1, false)
WIRE_DECLARE(frame_scan, FRAME_SCAN_FIELDS)

/* One entry of a tree. Each directory is followed by its content, sorted by name. */
#define FRAME_RECORD(F, S, L)                                                                  \
    F(u32, depth, 1, false) F(str, name, 2, false)                                             \
    F(u32, mode, 3, false) F(u32, uid, 4, false) F(u32, gid, 5, false)                         \
    F(u64, size, 6, false) F(u64, rdev, 7, false)                                              \
    F(i64, seconds, 8, false) F(u32, nanoseconds, 9, false)                                    \
    F(bin, xattrs, 10, false) F(bin, content, 11, false) /* digests */                         \
    F(u64, link, 12, false) /* the hash of the path of the file's first entry, unless this is it */ \
    F(boolean, unreadable, 13, false)
WIRE_DECLARE(frame_record, FRAME_RECORD) // NOLINT(clang-analyzer-optin.performance.Padding): its members are in wire order
#define FRAME_RECORDS_FIELDS(F, S, L) L(frame_record, records, 1, false) F(boolean, last, 2, false)
WIRE_DECLARE(frame_records, FRAME_RECORDS_FIELDS)

union frame {
    struct frame_hello hello;
    struct frame_welcome welcome;
    struct frame_begin begin;
    struct frame_items items;
    struct frame_data data;
    struct frame_skip skip;
    struct frame_text text;
    struct frame_scan scan;
    struct frame_records records;
};

struct channel {
    FILE *in, *out; /* either may be NULL */
    const char *name; /* of the other end, for messages */
    bool is_file;
    bool lost;        /* The connection ended without an ERROR. */
    bool times_out;   /* The process is killed by SIGALRM when nothing arrives for MIRROR_SILENCE_S. */
    uint64_t rate;    /* bytes per second; 0 is unlimited */
    uint64_t sent, due_ns; /* the bytes sent so far, and the time until which the rate limit delays further ones */
    uint8_t *frame;
    struct wire_arena arena;
};

/* Frames are buffered until channel_flush(), or until something is received. A NULL @body stands for an empty frame_text. */
TC_MUST_CHECK int channel_send(struct channel *c, enum mirror_frame type, const void *body);
TC_MUST_CHECK int channel_flush(struct channel *c);
/* Another thread may call this. It ignores errors. */
void channel_ping(const struct channel *c);
/* Returns the type or -1. ERROR counts as a failure. *@ret is valid until the next call. */
TC_MUST_CHECK int channel_receive(struct channel *c, union frame *ret);
/* Has a frame begun to arrive? The input must be unbuffered. */
bool channel_has_input(const struct channel *c);
/* Fails unless the next frame has this type. */
TC_MUST_CHECK int channel_expect(struct channel *c, enum mirror_frame type, union frame *ret);
/* Records that the result @type of channel_receive() does not fit, and returns -1. */
int channel_unexpected(struct channel *c, int type);
void channel_close(struct channel *c);

TC_MUST_CHECK int channel_send_plan(struct channel *c, const struct plan *p);
/* Receives a plan and validates it. The caller ends with plan_fini() in any case. */
TC_MUST_CHECK int channel_receive_plan(struct channel *c, uint32_t without, struct plan *ret);

static inline bool same_snapshot(struct frame_snapshot a, struct frame_snapshot b)
{
    return a.number && a.number == b.number && a.made == b.made;
}
