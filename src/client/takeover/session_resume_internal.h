/* SPDX-License-Identifier: Apache-2.0 */
/* The takeover state of the session. Code outside this folder uses the functions of session_resume.h. */
#pragma once

#include "client/takeover/session_resume.h"

struct kept_seq {
    uint64_t behalf; /* takeover_mem_id() of the caller's request; 0: nobody needs its reply again */
    uint32_t type;
    uint32_t unused;
};

/* The record. Numbers that are used are noted before. */
struct kept_session {
    uint64_t session, root, ttl_ns, cluster_tag;
    uint64_t next_seq, watermark;
    uint32_t incarnation, level;
    struct kept_seq seqs[MUTATION_WINDOW];
    char members[CLIENT_MEMBERS_MAX][128];
};

/* What became of a mutation that the process before had sent. */
struct request_outcome {
    uint64_t behalf;
    uint64_t seq; /* while its fate is asked for: that request borrows it */
    uint32_t type;
    bool known; /* it was done: */
    bool over;  /* in a session that has ended: what it granted has, too */
    int status;
    struct buf *body;
};

/* Is this the session that was resumed? Else that one is over. */
bool session_resumed(const struct link *l);
/* In a valid session: what became of all that was sent? @done is called from the loop. */
void resume_resolve_requests(struct link *l, void (*done)(struct tc_client *c));
/* One that is known, or NULL; @n counts from 0. */
const struct request_outcome *resume_outcome(const struct link *l, unsigned n);
void resume_fini(struct link *l);
