/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides how the clients share a directory, from the way in which they have used it (PROTOCOL 3.10, 11.1 and 11.15).
 *
 * The policy is a pure function of one record, one event and the time. It affects only speed, because the leases keep every mode coherent,
 * so a record may be forgotten at any moment. server_dir_usage.h stores the records, and namespace/sharing.h has the constants.
 */
#pragma once

#include "namespace/sharing.h"

enum dir_mode {
    DIR_CACHED,    /* Clients get read leases, and the leader makes the changes. */
    DIR_UNCACHED,  /* Several clients are changing it, so read leases would cost more recalls than they save. */
    DIR_DELEGATED, /* The session may have the delegation. */
    DIR_ROTATING,  /* The session may queue for a turn at the delegation, whoever holds it now. */
};

enum dir_event_kind {
    /* These are recorded, and yield DIR_CACHED or DIR_UNCACHED. */
    DIR_READ,
    DIR_CHANGED,      /* The session changes an entry through the leader. */
    DIR_GRANTED,      /* The directory has been delegated. */
    DIR_RECALLED,     /* The leader itself needs the delegation back. */
    DIR_AWAITED,      /* A request of the session waits for the recall of the delegation. */
    DIR_TURN_ASKED,   /* The session asks for a turn. */
    DIR_TURN_GRANTED, /* The delegation was granted in reply to such a request. */
    /* These are questions, which need the readers and leave the record unchanged. */
    DIR_MAY_DELEGATE,       /* DIR_DELEGATED means yes. */
    DIR_MAY_STILL_DELEGATE, /* the same for an admitted request that has recalled the read leases, and that no pause stops any more */
    DIR_MAY_ROTATE,         /* DIR_ROTATING means yes. */
};

/* This many readers rule out both a delegation and a turn, so further ones need not be listed. */
#define DIR_READERS_MAX 5u
static_assert(DIR_READERS_MAX > DELEGATION_READERS_MAX && DIR_READERS_MAX >= ROTATION_TAKERS_MAX, "an unlisted reader must not matter");

struct dir_user {
    uint64_t session, at;
};

struct dir_event {
    enum dir_event_kind kind;
    uint64_t session;
    const struct dir_user *readers; /* the other sessions that have a read lease, and when they got it */
    unsigned n_readers;
};

struct dir_pause {
    uint64_t until, length;
    uint64_t granted_at; /* the last grant of the kind that this pause prevents */
};

/* The record of a directory without a history is all zeros. */
struct dir_usage {
    uint64_t changer;    /* the session that made the last change */
    uint64_t window_end; /* of the window in which the following were counted */
    uint32_t switches, changes, reads;
    uint64_t contended_until;
    uint64_t cached_until; /* It has been read too much to do without leases. */
    struct dir_pause delegation, rotation;
    struct dir_user takers[ROTATION_TAKERS_MAX]; /* the sessions that have asked for turns, and when they last did */
};

/* Records @e in @u, and returns the mode in which to serve it. */
enum dir_mode dir_policy(struct dir_usage *u, const struct dir_event *e, uint64_t now);

/* Returns whether an event of this kind is worth a record for a directory that has none. */
bool dir_event_starts_record(enum dir_event_kind kind);
/* Returns the time until which @u is likely to influence decisions. */
uint64_t dir_usage_needed_until(const struct dir_usage *u);
