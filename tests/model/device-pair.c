/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a storage node whose journal and index move between its data disk and two fast devices (PROTOCOL 6.10).
 *
 * Each step is one durable write, and the node may crash between any two. Whenever it starts, the configuration may name any place. At
 * any moment somebody may copy one half, which may later be put in place of the original, and be taken away again. The copy of a fast
 * half may be empty, which is a device that is not mounted. A half of another node has another name and token, so it is like an empty one.
 *
 * A journal is reduced to the number of writes in it. Rolling back a node that is entirely on its data disk is left to rule 6.1.
 *
 * Checked: the node never serves from an incomplete journal, or from a half that lacks a write that preceded a completed renewal. It
 * never deletes the only journal with all writes, and it starts whenever both original halves are present.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { DATA, PLACES = 3, NOWHERE = PLACES, TOKENS_MAX = 6, WRITES_MAX = 1 };
enum { OFF_MATCH = 1, OFF_BOTH = 2, OFF_RETIRE = 4, OFF_NEWER = 8, OFF_COPY = 16, OFF_RENEW = 32, OFF_INTENT = 64, OFF_COUNT = 128 };

static const struct model_rule rules[] = {
    {"match", "a node starts only if the fast half accepts the data half's token"},
    {"both-tokens", "the fast half accepts the old and the new token until the data half has the new one"},
    {"retire-token", "the fast half then stops accepting the old token"},
    {"keep-newer", "a node does not start while a half that it would overwrite has a higher counter"},
    {"copy-first", "the identity names a new place only after the copy is complete"},
    {"renew-first", "after a move, the token is renewed before the node serves"},
    {"intent", "the identity names a copy as a leftover before it is made"},
    {"count-move", "a move raises the counter before it copies"},
};

enum step { DOWN, OFFER, ACCEPT, RETIRE, DELETE, FORGET, INTEND, BEGIN, COPY, SWITCH, SERVE };
enum contents { ABSENT, PARTIAL, COMPLETE };

struct place {
    uint8_t contents, writes, counter, token, old_token;
};

struct identity {
    uint8_t home, leftover, counter, token;
    uint8_t writes; /* that the chunk files reflect */
};

struct state {
    struct identity id, other_id;
    struct place at[PLACES], other;
    uint8_t copied, swapped; /* the place of which `other` is a copy; whether that copy is in use */
    uint8_t step, wanted, tokens, writes;
    uint8_t sealed; /* writes that preceded the last completed renewal */
};

static bool may_start(const struct state *s, unsigned off)
{
    const struct place *home = &s->at[s->id.home];

    for (unsigned p = 1; p < PLACES && !(off & OFF_NEWER); p++)
        if (p != s->id.home && (p == s->wanted || p == s->id.leftover) && s->at[p].counter > s->id.counter)
            return false;
    return s->id.home == DATA || (off & OFF_MATCH) || home->token == s->id.token || home->old_token == s->id.token;
}

static void overwrite(struct state *n, unsigned p, enum contents contents, struct explorer *x)
{
    if (n->at[p].contents == COMPLETE && n->at[p].writes > n->at[n->id.home].writes)
        model_violation(x, "the journal in place %u is deleted, but it is newer than the one in use", p);
    n->at[p] = (struct place){.contents = contents};
}

static void serve(const struct state *s, struct explorer *x)
{
    const struct place *home = &s->at[s->id.home];
    struct state n = *s;

    if (home->contents != COMPLETE || (s->id.home != DATA && MIN(home->writes, s->id.writes) < s->sealed))
        model_violation(x, "the node serves from a missing or stale half");
    for (unsigned p = 0; p < PLACES && !s->swapped; p++)
        if (p != s->id.home && s->at[p].contents != ABSENT)
            model_violation(x, "files are left behind in place %u", p);
    if (s->writes < WRITES_MAX) {
        n.at[n.id.home].writes = n.id.writes = ++n.writes;
        model_emit(x, &n, "a write is acknowledged");
    }
}

static void node_step(const struct state *s, unsigned off, struct explorer *x)
{
    static const char *const names[] = {"", "offer", "accept", "retire", "delete", "forget", "intend", "begin", "copy", "switch", "renew"};
    struct state n = *s;
    struct place *home = &n.at[n.id.home];

    n.step++;
    switch (s->step) {
    case OFFER:
        if (n.id.home == DATA) {
            n.step = DELETE;
            break;
        }
        home->token = ++n.tokens;
        home->old_token = off & OFF_BOTH ? home->token : n.id.token;
        home->counter = n.id.counter + 1;
        break;
    case ACCEPT:
        n.id.token = home->token;
        n.id.counter++;
        break;
    case RETIRE:
        home->old_token = off & OFF_RETIRE ? home->old_token : home->token;
        n.sealed = n.swapped ? n.sealed : n.writes;
        break;
    case DELETE:
        if (n.id.leftover != NOWHERE)
            overwrite(&n, n.id.leftover, ABSENT, x);
        break;
    case FORGET:
        n.id.leftover = NOWHERE;
        n.step = n.wanted == n.id.home ? SERVE : INTEND;
        break;
    case INTEND:
        n.id.leftover = off & OFF_INTENT ? NOWHERE : n.wanted;
        n.id.counter += !(off & OFF_COUNT);
        n.tokens++;
        break;
    case BEGIN:
        overwrite(&n, n.wanted, PARTIAL, x);
        break;
    case COPY:
        n.at[n.wanted] = (struct place){off & OFF_COPY ? PARTIAL : home->contents, home->writes, n.id.counter, n.tokens, n.tokens};
        break;
    case SWITCH:
        n.id = (struct identity){n.wanted, n.id.home, n.id.counter, n.tokens, n.id.writes};
        n.step = off & OFF_RENEW ? DELETE : OFFER;
        break;
    default:
        serve(s, x);
        n.step = OFFER;
    }
    if (n.tokens <= TOKENS_MAX)
        model_emit(x, &n, "%s", names[s->step]);
}

/* The copy takes the place of the original, and the node is started with the configuration that matches the original. */
static void swap(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (s->copied == NOWHERE || s->id.home == DATA)
        return;
    n.swapped = true;
    n.wanted = s->id.home;
    n.at[s->copied] = s->other;
    if (s->copied == DATA)
        n.id = s->other_id;
    n.step = OFFER;
    if (may_start(&n, off)) /* A refusal changes nothing, so the original can be put back. */
        model_emit(x, &n, "the node starts with the copy of place %u", s->copied);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n;

    for (unsigned p = 0; p < PLACES && s->copied == NOWHERE; p++) {
        n = *s;
        n.copied = p;
        n.other = s->at[p];
        n.other_id = p == DATA ? s->id : s->other_id;
        model_emit(x, &n, "place %u is copied", p);
    }
    n = *s;
    if (s->step != DOWN) {
        node_step(s, off, x);
        n.step = n.wanted = DOWN;
        if (!s->swapped)
            model_emit(x, &n, "the node crashes");
        return;
    }
    swap(s, off, x);
    // NOLINTNEXTLINE(bugprone-too-small-loop-variable): the bound is a small constant
    for (n.step = OFFER; n.wanted < PLACES; n.wanted++) {
        if (!may_start(&n, off))
            model_violation(x, "the node refuses its own halves");
        model_emit(x, &n, "the node starts, configured for place %u", n.wanted);
    }
}

static void init(void *state)
{
    struct state *s = state;

    s->at[DATA].contents = COMPLETE;
    s->id.leftover = s->copied = NOWHERE;
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "device-pair", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules),
                                   .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
