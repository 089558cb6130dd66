/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets a client follow the size of a file that another client is writing, without taking the write lease away (PROTOCOL 8.1).
 *
 * The client polls the leader, which never waits. It returns the committed attributes and asks the writer, at a limited rate, to commit, so
 * that a later poll finds the new size. If nobody writes the file any more, the reply grants a read lease. Files for which polling would
 * not help are left out of the reply.
 */
#pragma once

#include "meta/server/server_internal.h"

/* Answers a poll at once with the committed attributes of each file, and asks the writers to commit their current sizes. */
void sizes_request(struct meta_server *s, const struct request *q);
