/* SPDX-License-Identifier: Apache-2.0 */
/* How a storage node divides its free space among users' writes, the cluster's own copies and the metadata backups. */
#pragma once

#include "storage/server/server_int.h"

/* ---- server_space.c (PROTOCOL 6.13) ---- */

void node_space_open(struct storage_server *s); /* right after the chunk store */
void node_space_close(struct storage_server *s);
/* The chunk store's callback `grown`. */
void node_space_grown(void *server, const struct chunk_write *w, uint64_t blocks, uint64_t chunks);
/* Notes the chunk store's @status for a client's write, and returns the status for the client. */
int node_space_answer(struct storage_server *s, int status);
void node_space_beat(struct storage_server *s, const struct chunk_store_stats *st, struct store_beat_req *req);
void node_space_on_beat(struct storage_server *s, const struct store_beat_res *res);
uint32_t node_space_sharing(const struct storage_server *s); /* the number of nodes on its disk */
/* Whether the cluster's own copies must wait for the sake of the trash or of scheduled snapshots, given the bytes already @in_flight. */
bool node_space_spares_retained(const struct storage_server *s, const struct chunk_store_stats *st, uint64_t in_flight);
/* Whether this node must wait for space before it copies more of @g, which may be a holder group. */
bool node_space_stops_copy(const struct storage_server *s, const struct map_pg *g, uint64_t in_flight);

/* ---- backup_space.c (PROTOCOL 17.9) ---- */

/* The bytes that a backup may take now. Negative if the disk has less free space than backups must leave. */
int64_t backup_space_left(const struct storage_server *s);
/* The likely size of the next backup; 0 if the node has none. */
uint64_t backup_space_expected(const struct storage_server *s);
/* Whether a batch of the shipped log fits. */
bool backup_space_admits_log(const struct storage_server *s, uint64_t bytes);
/* Renews the reservation, and reports whether the next backup would be refused. @partial is the size of the one being received. */
void backup_space_beat(struct storage_server *s, uint64_t partial, struct store_beat_req *req);
