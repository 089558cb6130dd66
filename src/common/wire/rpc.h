/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Two stateless helpers: one frames and sends a request, and the other checks a reply's frame and extracts its header and status. The
 * caller matches replies to requests and decodes their bodies. When to resend and when to give up is the caller's policy: a client repeats
 * a request until it is answered, a storage node gives each one a deadline, and a command asks several servers at once.
 */
#pragma once

#include "common/env/env.h"
#include "common/wire/schema.h"

struct rpc_reply {
    int status; /* of the header, or DEADLINE, UNREACHABLE, BACKPRESSURE, BAD_MESSAGE */
    struct wire_header header;
    struct slice body;   /* borrowed for the callback */
    struct buf *payload; /* borrowed; take a reference to keep it */
    struct buf *frame;   /* borrowed; a link sets it if a reply came */
};

/* Sends @body, and a reference to @payload if there is one. Returns as env_send() does. */
static inline int rpc_send_request(struct net_port *port, uint64_t cluster, uint64_t id, uint16_t type, const struct wire_schema *schema,
                                   const void *body, struct buf *payload)
{
    struct wire_header h = {.kind = WIRE_REQUEST, .type = type, .id = id, .cluster = cluster, .payload_len = payload ? payload->len : 0};

    return env_send(port, 0, wire_encode_frame(&h, schema, body), payload ? buf_ref(payload) : NULL);
}

/* Whether the message with the header @h comes from a cluster other than @own. A tag is 0 until its daemon knows the cluster. */
static inline bool rpc_is_foreign(const struct wire_header *h, uint64_t own)
{
    return own && h->cluster && h->cluster != own;
}

/* Whether a reply comes from another daemon than the one that was meant, which has taken over its address. */
static inline bool rpc_is_misdirected(const struct wire_header *h, uint64_t own)
{
    return rpc_is_foreign(h, own) || tc_error_from_wire(h->status) == -TC_E_WRONG_STORE;
}

/* Fails if the frame is malformed. The message may also be a notice, as ret->header.kind says. */
static inline TC_MUST_CHECK int rpc_parse_reply(const struct buf *head, struct buf *payload, struct rpc_reply *ret)
{
    int r = wire_check_frame(slice_of(head->data, head->len), &ret->header, &ret->body);

    ret->status = r < 0 ? r : tc_error_from_wire(ret->header.status);
    ret->payload = payload;
    return r;
}
