/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The takeover record of the session, and the functions with which takeover.c finds out what became of the previous process's requests. The
 * record is in shared memory that outlives the FUSE daemon. A daemon of another release may read it, so its layout must not change. Code
 * outside this folder uses session_resume.h.
 */
#pragma once

#include "client/takeover/session_resume.h"

/* A mutation in flight. */
struct kept_seq {
    uint64_t behalf; /* the ID of the kernel request that it serves; 0 if nobody will need its reply again */
    uint32_t type;
    uint32_t unused;
};

/* The record of the session. A sequence number is recorded here before it is used. */
struct kept_session {
    uint64_t session, root, ttl_ns, cluster_tag;
    uint64_t next_seq, watermark; /* the next mutation's sequence number, and the one up to which all are finished */
    uint32_t incarnation, level; /* as in struct link; `level` is the cluster's feature level */
    struct kept_seq seqs[MUTATION_WINDOW]; /* the mutations in flight */
    char members[CLIENT_MEMBERS_MAX][128]; /* the endpoints of the metadata servers */
};

/* The record of the caching window. It decides only when a truncation fails (PROTOCOL 8.3), so an older release may leave it outdated. */
struct kept_caching {
    uint64_t closes_at;
    uint64_t overdue; /* 1 while the metadata servers leave its renewal unanswered */
};

/* The outcome of a mutation that the previous process had sent. */
struct request_outcome {
    uint64_t behalf;
    uint64_t seq; /* storage for the MSG_FATE request that asks about it */
    uint32_t type;
    bool known; /* The servers have executed it, and @status and @body are their reply. */
    bool over;  /* That was in a session that has ended, so any lease in the reply is void. */
    int status;
    struct buf *body;
};

/* Whether the current session is still the one that was adopted. */
bool session_resumed(const struct link *l);
/* Finds out the outcome of every mutation that was in flight, and then calls @done. The session must be valid. */
void resume_resolve_requests(struct link *l, void (*done)(struct tc_client *c));
/* Lets the servers forget those outcomes. Until then, a further takeover asks for them again. */
void resume_outcomes_applied(struct link *l);
/* Returns outcome number @n, counting from 0, or NULL after the last one. */
const struct request_outcome *resume_outcome(const struct link *l, unsigned n);
void resume_fini(struct link *l);
