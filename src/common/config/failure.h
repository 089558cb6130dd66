/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The stable codes with which a command reports a failure in JSON (docs/reference/commands.md). Programs branch on the code, and never on
 * the message. A released code keeps its name and its meaning.
 */
#pragma once

#define FAILURES(X)                         \
    X(OTHER, "failed")                      \
    X(USAGE, "usage")                       \
    X(CONFIG, "bad_config")                 \
    X(NO_CLUSTER, "no_cluster")             \
    X(NOT_TERCET, "not_tercet")             \
    X(KEY, "unauthorized")                  \
    X(PERMISSION, "permission_denied")      \
    X(NO_LEADER, "no_leader")               \
    X(UNREACHABLE, "unreachable")           \
    X(TOO_OLD, "version_mismatch")          \
    X(NOT_FOUND, "not_found")               \
    X(EXISTS, "exists")                     \
    X(NO_SPACE, "no_space")                 \
    X(QUOTA, "quota_exceeded")              \
    X(LIMIT, "limit_reached")               \
    X(OWN_KEYS, "own_keys")                 \
    X(AGAIN, "try_again")                   \
    X(REFUSED, "refused")                   \
    X(UNCONFIRMED, "confirmation_required") \
    X(INCOMPLETE, "incomplete")             \
    X(CORRUPT, "corrupt")                   \
    X(INPUT, "invalid_input")               \
    X(IO, "io_error")                       \
    X(SYSTEM, "system_error")               \
    X(PROTOCOL, "protocol_error")           \
    X(INTERRUPTED, "interrupted")

enum failure {
#define X(name, text) FAIL_##name,
    FAILURES(X)
#undef X
};

const char *failure_name(enum failure code);
/* The code with this name. An unknown name, or NULL, gives FAIL_OTHER. */
enum failure failure_named(const char *name);
/* The code for @err, which is an errno of either sign or -TC_E_x. */
enum failure failure_of(int err);
