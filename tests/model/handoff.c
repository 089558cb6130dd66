/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a grant that follows a release in the log before the release is applied (PROTOCOL 3.12).
 *
 * Client A holds the write lease on a file and ends it in any of three ways, or sends a commit for a lease that has been replaced. It may
 * also change the file's mode, which passes the leader's queue while A is the holder. Client B asks for the write lease, and client C for a
 * read lease.
 *
 * Abstracted: the log is a queue of entries that are applied in order, and a change of leaders cuts off any part of its end. Requests and
 * replies are lost, duplicated or late. A client that dies is one that takes no further step, and its lease can be revoked as unclean.
 *
 * Checked: when B is granted the lease, no other client may cache the file, the committed size includes all of A's writes, and the mode
 * does not change behind B's back.
 */
#include <string.h>

#include "common/base/base.h"
#include "model/explore.h"

enum { LOG = 4, LEADERS = 2 };
enum kind { NONE, RELEASE, DOWNGRADE, UNCLEAN, OUTDATED, GRANT, CHMOD, REVOKE, RECOVERED };
enum holder { NOBODY, A, B, DEAD };

enum { OFF_APPLIED = 1 << 0, OFF_RELEASE = 1 << 1, OFF_CHANGING = 1 << 2, OFF_DEAD = 1 << 3, OFF_PASSED = 1 << 4 };

static const struct model_rule rules[] = {
    {"applied", "the state machine refuses the grant while another client has the write lease"},
    {"release", "a grant follows only a commit that leaves no read lease"},
    {"changing", "no read lease is granted while a grant is in the log"},
    {"dead", "the state machine refuses the grant until the size of an unclean file has been recovered"},
    {"passed", "the state machine refuses a change that passed the queue if its sender is no longer the holder"},
};

struct state {
    uint8_t log[LOG];
    uint8_t n, leaders;
    uint8_t holder;           /* in the state machine */
    uint8_t sized;            /* The state machine has the size that A left. */
    uint8_t commit;           /* what A has sent; it uses the lease until then */
    uint8_t a_reads, c_reads; /* read leases */
    uint8_t follows;          /* The leader has seen a commit that B's request may follow. */
    uint8_t changed;
};

static bool in_log(const struct state *s, uint8_t kind)
{
    return memchr(s->log, kind, s->n) != NULL;
}

static void propose(const struct state *s, uint8_t kind, struct explorer *x, const char *what)
{
    struct state n = *s;

    if (s->n == LOG)
        return;
    n.log[n.n++] = kind;
    model_emit(x, &n, "the leader proposes %s", what);
}

static void apply_grant(struct state *n, unsigned off, struct explorer *x)
{
    n->follows = 0;
    if ((n->holder == A && !(off & OFF_APPLIED)) || (n->holder == DEAD && !(off & OFF_DEAD)) || n->holder == B)
        return; /* B asks again. */
    if (n->a_reads || n->c_reads)
        model_violation(x, "B is granted the write lease while another client has a read lease");
    if (!n->sized)
        model_violation(x, "B is granted the write lease with a size that lacks A's writes");
    n->holder = B;
}

static void apply(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;
    uint8_t kind = s->log[0];

    memmove(&n.log[0], &n.log[1], LOG - 1);
    n.log[LOG - 1] = NONE;
    n.n--;
    if (kind == GRANT) {
        apply_grant(&n, off, x);
    } else if ((kind == RELEASE || kind == DOWNGRADE) && s->holder == A) {
        n.holder = NOBODY;
        n.sized = 1;
        n.a_reads = kind == DOWNGRADE;
    } else if ((kind == UNCLEAN || kind == REVOKE) && s->holder == A) {
        n.holder = DEAD;
    } else if (kind == RECOVERED && s->holder == DEAD) {
        n.holder = NOBODY;
        n.sized = 1;
    } else if (kind == CHMOD && s->holder == B && off & OFF_PASSED) {
        model_violation(x, "the mode changes while B caches it");
    }
    model_emit(x, &n, "entry %u is applied", kind);
}

static void leader_steps(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (s->commit && !in_log(s, s->commit)) { /* An outdated commit looks like a release. */
        n.follows = s->follows || (s->holder == A && (s->commit != DOWNGRADE || off & OFF_RELEASE));
        propose(&n, s->commit, x, "A's commit");
    }
    if (!in_log(s, GRANT) && !s->a_reads && !s->c_reads && (s->holder == NOBODY || (s->holder == A && s->follows)))
        propose(s, GRANT, x, "the grant to B");
    if (s->holder == A && !s->changed) {
        n = *s;
        n.changed = 1;
        propose(&n, CHMOD, x, "A's change of the mode");
    }
    if (s->holder == A && !in_log(s, REVOKE))
        propose(s, REVOKE, x, "to revoke the lease of A, which is silent");
    if (s->holder == DEAD && !in_log(s, RECOVERED))
        propose(s, RECOVERED, x, "the recovered size");
    if (s->holder == NOBODY && !s->c_reads && (!in_log(s, GRANT) || off & OFF_CHANGING)) {
        n = *s;
        n.c_reads = 1;
        model_emit(x, &n, "C is granted a read lease");
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n;

    for (uint8_t kind = RELEASE; kind <= OUTDATED && (!s->commit || s->commit == OUTDATED); kind++) {
        n = *s;
        n.commit = kind;
        if (kind != DOWNGRADE || !s->commit) /* After an outdated release, a client still has the recall of everything. */
            model_emit(x, &n, "A sends commit %u", kind);
    }
    leader_steps(s, off, x);
    if (s->a_reads || s->c_reads) {
        n = *s;
        n.a_reads = n.c_reads = 0;
        model_emit(x, &n, "the read leases are recalled");
    }
    if (s->n)
        apply(s, off, x);
    /* A new leader applies what it has of the log before it serves requests. */
    for (uint8_t keep = 0; keep <= s->n && s->leaders < LEADERS; keep++) {
        n = *s;
        memset(&n.log[keep], NONE, LOG - keep);
        n.n = keep;
        n.leaders++;
        n.follows = 0;
        model_emit(x, &n, "a new leader has %u of the entries", keep);
    }
}

static void init(void *state)
{
    ((struct state *)state)->holder = A;
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "handoff",
                                   .state_size = sizeof(struct state),
                                   .rules = rules,
                                   .n_rules = ARRAY_SIZE(rules),
                                   .init = init,
                                   .expand = expand};

    return model_main(argc, argv, &m);
}
