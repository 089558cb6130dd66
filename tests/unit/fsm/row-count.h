/* SPDX-License-Identifier: Apache-2.0 */
/* Counts the rows that a metadata server reads from its database, so that tests can check the cost of an operation without timing it. */
#pragma once

struct meta_server;

/* Empties the inode cache of @s and starts counting, until row_count_end() returns the count. Only one server can be counted at a time. */
void row_count_begin(struct meta_server *s);
unsigned row_count_end(void);
