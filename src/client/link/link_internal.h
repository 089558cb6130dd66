/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Timeouts and functions that the files of the client's connection to the metadata cluster (the *link*, link.h) share: the session and the
 * cluster map (session.c), requests and their retransmission (meta_conn.c), the list of metadata servers (meta_members.c), and the search
 * for servers when none answers (lost.c).
 */
#pragma once

#include "client/link/link.h"

#define RPC_RESERVED 256                /* slots of RPC_MAX that are reserved for requests that a recall needs (PROTOCOL 3.4) */
#define MUTATION_RESERVED 32            /* the same for MUTATION_WINDOW */
#define RPC_RESEND_NS (150 * NS_PER_MS) /* An unanswered request is then also sent to the next server (2.6). */
#define RPC_RESEND_MAX_NS (1000 * NS_PER_MS) /* the longest interval between retransmissions */
#define KEEPALIVE_NS (500 * NS_PER_MS)
#define MAP_RETRY_NS (50 * NS_PER_MS) /* between requests for a map that is known to exist */
#define MAP_LOOK_NS (500 * NS_PER_MS) /* between checks whether there is a newer map */

/* ---- meta_members.c ---- */

/* Connects to the metadata servers in @map that are not known yet. */
void meta_conn_learn(struct link *l, const struct cluster_map *map);
/* Returns the index of the server at @endpoint, and connects to it if it is new. Errors: LIMIT, or those of connecting. */
int meta_member_at(struct link *l, struct wire_str endpoint);
/* Returns the index of the @k-th server after @from, skipping those that have left the cluster. */
unsigned meta_member_behind(const struct link *l, unsigned from, unsigned k);
/* The number of servers that can be asked other than the last leader, which may itself have left the cluster. */
unsigned meta_members_beside(const struct link *l);

/* ---- meta_conn.c ---- */

void rpc_on_msg(void *arg, uint64_t peer, struct buf *head, struct buf *payload); /* Handles a message from a metadata server. */
/* Like rpc_send(), for a mutation that already has its sequence number. The reply is not decoded. */
void rpc_send_as(struct link *l, uint64_t seq, uint16_t type, const struct wire_schema *req_schema, const void *req, size_t size,
                 rpc_done_fn *done, void *arg);
/* Completes @r, which was never sent, with this result. Any grants in @res are ignored. */
void rpc_answer(struct rpc *r, int status, const void *res);
void rpc_pump(struct link *l); /* Sends the queued requests for which the window now has space. */
/* Marks the mutation number @seq as finished, and advances the watermark, up to which all mutations are finished. */
void seq_finished(struct link *l, uint64_t seq);
/* The session has become valid, so the waiting requests are sent. */
void rpc_session_valid(struct link *l);
/* The session has expired, so the outcome of each of its mutations must be found out. */
void rpc_session_expired(struct link *l, uint64_t old_session);
/* Sends a keepalive, which takes no slot in the table of requests. */
void meta_send_keepalive(struct link *l, uint64_t id, bool next_member);

/* ---- lost.c ---- */

/* A keepalive or a request for a session is overdue. If that persists, storage nodes are asked for the current metadata servers. */
void lost_watch(struct link *l);
void lost_stop(struct link *l); /* Ends that search. */

/* ---- session.c ---- */

void session_on_keepalive(struct link *l, uint64_t id, int status, const struct keepalive_res *res);
void session_followed(struct link *l); /* Another server has become the leader. */
void session_ended(struct link *l); /* The leader has said that the session has expired. */
void map_take(struct link *l, const struct cluster_map *m); /* Adopts a newer map, from any server. */
