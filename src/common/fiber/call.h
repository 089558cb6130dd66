/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests to other servers, as blocking calls on a fiber. This layer resends requests and enforces their deadlines; link.h matches the
 * replies. rpc() asks one server, and a batch asks several at once and yields their answers in the order of arrival.
 *
 * Once the fiber is cancelled, every request ends with CANCELLED and nothing more is sent. The fiber always continues in a step of its
 * own and never inside a port's callback, so it may close links.
 */
#pragma once

#include "common/fiber/fiber.h"
#include "common/fiber/link.h"

/* A request, and how hard to try. It is encoded when it is submitted, so only the payload is referenced afterwards. */
struct rpc_query {
    uint16_t type;       /* enum msg_type */
    const void *body;    /* the struct of the type's request schema */
    struct buf *payload; /* may be NULL */
    uint64_t store;      /* If this is not 0, the request names that storage node (request_store()). */
    uint64_t cluster;    /* the cluster tag; 0: the link's */
    uint64_t deadline;   /* in env_now() time; 0: none */

    /* Without these two, a request is sent once, and fails at once if it cannot be sent or its connection ends. */
    uint64_t retry_ns;  /* A request that the port does not take is offered again at this interval. It leaves at most once. */
    uint64_t resend_ns; /* An unanswered request is repeated after this time ... */
    unsigned backoff;   /* ... which doubles up to this many times. */
    bool probe;         /* At the deadline one more copy is sent, and the status is UNREACHABLE if the port does not take it. */
    bool watched;       /* A missed deadline marks the link as silent (rpc_mark_silent()). */
};

struct rpc_answer {
    struct buf *frame;   /* of the reply; NULL if none came */
    struct buf *payload; /* NULL: none */
    struct slice body;   /* in the frame */
    struct wire_header h;
    struct wire_arena arena; /* for what is decoded from the body */
    uint64_t came_at;        /* the env_now() time of the reply; 0: none came */
    uint64_t took;           /* since the request was last sent */
    int status;              /* 0, the server's error, CANCELLED, or without a reply DEADLINE (it was sent) or UNREACHABLE */
    bool sent;               /* The request has left this process, so the server may have acted on it even if no reply came. */
};

/* Decodes the body of @a into @out, which is valid as long as @a. Returns 0, or the error of the request or of the decoding. */
int rpc_decode(struct rpc_answer *a, const struct wire_schema *schema, void *out);
void rpc_answers_fini(struct rpc_answer *answers, unsigned n);
/* Returns an empty answer that belongs to the fiber. */
struct rpc_answer *rpc_answer_new(struct fiber *f);

/*
 * Sends @q over @link (NULL: UNREACHABLE), and waits for the reply. Returns its status. If that is 0 and @ret_res is not NULL, the reply
 * is decoded into @ret_res, and what that points to belongs to the fiber.
 */
int rpc(struct fiber *f, struct rpc_link *link, const struct rpc_query *q, void *ret_res);

/* ---- Several requests at once ---- */

struct rpc_batch;

/* The batch belongs to the fiber. Its release forgets the requests that are still under way, and does not touch their answers. */
struct rpc_batch *rpc_batch_new(struct fiber *f);
/*
 * Sends @q without waiting. @answer is overwritten, and must stay in place until rpc_batch_next() has returned it or the batch is released.
 * Until then its status is DEADLINE. The caller ends with rpc_answers_fini(), unless the answer is from rpc_answer_new().
 */
void rpc_batch_send(struct rpc_batch *b, struct rpc_link *link, const struct rpc_query *q, struct rpc_answer *answer);
/* Enough have answered, so the requests that are under way get at most @ns more. */
void rpc_batch_hurry(struct rpc_batch *b, uint64_t ns);
/* Waits for a request to end, and returns its answer. Returns NULL if none is left, or at the env_now() time @until, unless that is 0. */
struct rpc_answer *rpc_batch_next(struct rpc_batch *b, uint64_t until);
