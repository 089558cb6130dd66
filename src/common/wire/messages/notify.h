/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The messages of notifications (PROTOCOL 19.1). Each metadata server runs a notifier, tercet-notify. With NOTIFY_SYNC, the notifiers share
 * the ledger of announced problems and take turns at a target. NOTIFY_TEST asks a server's notifier to send a test message. Any metadata
 * server answers both from its memory, with or without a leader. Neither message carries a URL or a command.
 */
#pragma once

#include "common/wire/schema.h"

#define NOTIFY_FILE "notify.conf" /* next to the configuration */
#define NOTIFY_TARGETS_MAX 8u
#define NOTIFY_NAME_MAX 32u        /* bytes of a target's name */
#define NOTIFY_ERROR_MAX 400u      /* bytes of the reason for a failure */
#define NOTIFY_PROBLEM_MAX 1024u   /* bytes of a problem in the ledger */
#define NOTIFY_DELIVERY_MS 10000u  /* the longest that one delivery may take */
#define NOTIFY_LOCK_MS 30000u      /* A lock outlasts the claim, the delivery and the recording of its result. */
#define NOTIFY_SILENT_MS 120000u   /* A notifier that is silent for longer hangs: testing all of its targets takes less. */

/* What one target was last told about one problem. */
#define NOTIFY_ENTRY(F, S, L) \
    F(u64, target, 1, true)   /* a hash of its name */ \
    F(u64, id, 2, true)       /* a hash of the problem's code and subject */ \
    F(u64, stamp, 3, true)    /* The entry with the higher stamp replaces the other. */ \
    F(u64, subject, 4, false) /* a hash of the subject alone */ \
    F(str, problem, 5, false) /* as JSON; empty once the target has been told that it is resolved */ \
    F(u64, unseen_ms, 6, false) /* how long ago a notifier last saw the problem, as far as the sender knows */
WIRE_DECLARE(notify_entry, NOTIFY_ENTRY)

#define NOTIFY_RESULT(F, S, L) F(str, target, 1, true) F(str, error, 2, false)
WIRE_DECLARE(notify_result, NOTIFY_RESULT)

#define NOTIFY_SYNC_REQ(F, S, L) \
    F(u32, server, 1, true)            /* whose notifier this is */ \
    L(notify_entry, entries, 2, false) /* in ascending order of target and ID */ \
    F(u64, token, 3, false)            /* identifies a lock, or is 0 */ \
    F(u64, lock, 4, false)             /* the target to lock with that token; 0 releases the token's lock */ \
    F(str, trouble, 5, false)          /* why the notifier is failing, or empty */ \
    F(u64, test, 6, false)             /* the last test that it has run */ \
    L(notify_result, results, 7, false)
WIRE_DECLARE(notify_sync_req, NOTIFY_SYNC_REQ)

#define NOTIFY_SYNC_RES(F, S, L) \
    L(notify_entry, entries, 1, false) \
    F(boolean, locked, 2, false) \
    F(u64, test, 3, false) /* a test that the notifier is to run, or 0 */
WIRE_DECLARE(notify_sync_res, NOTIFY_SYNC_RES)

/* The request is repeated with the same random number until the state is no longer NOTIFY_TEST_PENDING. */
#define NOTIFY_TEST_REQ(F, S, L) F(u64, test, 1, true)
WIRE_DECLARE(notify_test_req, NOTIFY_TEST_REQ)

enum notify_test_state { NOTIFY_TEST_PENDING, NOTIFY_TEST_DONE, NOTIFY_TEST_FAILED };

#define NOTIFY_TEST_RES(F, S, L) \
    F(u32, state, 1, false) /* enum notify_test_state */ \
    F(str, error, 2, false) /* why no target could be tried */ \
    L(notify_result, results, 3, false)
WIRE_DECLARE(notify_test_res, NOTIFY_TEST_RES)
