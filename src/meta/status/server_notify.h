/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The metadata server's part in notifications (PROTOCOL 19.1). It relays the ledger between the notifiers, grants them locks, passes tests
 * on to its own notifier, and reports that notifier's failures in its status. All of this is in memory, and needs neither a leader nor a
 * disk. The server never delivers anything itself.
 */
#pragma once

#include "meta/feature.h"

void notify_open(struct meta_server *s);
void notify_close(struct meta_server *s);
void notify_sync_request(struct meta_server *s, const struct request *q);
void notify_test_request(struct meta_server *s, const struct request *q);
void notify_status(struct meta_server *s, struct meta_status *d);

/* The daemon reports whether this host has a notify.conf, and why its notifier is not running. @trouble is copied, and may be empty. */
void meta_server_notifier(struct meta_server *s, bool configured, const char *trouble);
