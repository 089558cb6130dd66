/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks that a restored cluster issues no session ID, inode number or lease epoch that was issued before the restore (PROTOCOL 1.10). The
 * checker watches the servers' replies, and reports a violation with cluster_fail().
 */
#pragma once

#include "sim/cluster.h"

struct check_issued;
struct check_issued *check_issued_new(struct cluster *c);
void check_issued_free(struct check_issued *k);
/* Call it with every reply as it is sent. */
void check_issued_reply(struct check_issued *k, const struct wire_header *h, struct slice body, struct wire_arena *arena);
