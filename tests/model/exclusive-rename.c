/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a file stays exclusive when the leader renames it between two delegated directories (PROTOCOL 11.7).
 *
 * The holder asks the leader for the rename, and at any time for a link in a directory that anyone can read. It can return either
 * delegation and get it again. Another client takes a reference whenever it can reach the file.
 *
 * Abstracted: requests are applied at most once (2.1), in any order, and replies arrive late or never. A delegation ends at the holder and
 * the leader in one step, because writeback.c shows that the holder stops first or loses its operations. A dead holder takes no step.
 *
 * Checked: while the holder takes the file for exclusive, no other client references it.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { SOURCE, TARGET, DIRS };
enum stage { UNSENT, SENT, APPLIED, ANSWERED };
enum { OFF_HELD = 1 << 0, OFF_ALONE = 1 << 1, OFF_BEFORE = 1 << 2 };

static const struct model_rule rules[] = {
    {"held", "both delegations last from the request to the reply"},
    {"alone", "the holder requests no other change meanwhile"},
    {"before", "the file was exclusive when the rename was sent"},
};

struct state {
    uint8_t held[DIRS], rename, link;
    uint8_t exclusive, keeps; /* what the holder believes, and whether the reply may restore that */
    uint8_t reply_links, referenced;
};

static void emit(struct state n, struct explorer *x, const char *what)
{
    if (n.exclusive && n.referenced)
        model_violation(x, "%s, and the holder may change a file that another client has cached", what);
    model_emit(x, &n, "%s", what);
}

static unsigned location(const struct state *s)
{
    return s->rename >= APPLIED ? TARGET : SOURCE;
}

static void rename_advances(struct state n, unsigned off, struct explorer *x)
{
    if (++n.rename == SENT) {
        n.keeps = (n.exclusive || (off & OFF_BEFORE)) && n.held[SOURCE] && n.held[TARGET];
        n.exclusive = 0;
        emit(n, x, "the holder sends the rename");
    } else if (n.rename == APPLIED) {
        n.reply_links = n.link >= APPLIED ? 2 : 1;
        emit(n, x, "the leader applies the rename");
    } else {
        n.exclusive = n.keeps && n.reply_links == 1 && n.held[SOURCE] && n.held[TARGET];
        emit(n, x, "the holder receives the reply to the rename");
    }
}

static void link_advances(struct state n, unsigned off, struct explorer *x)
{
    if (++n.link == SENT && !(off & OFF_ALONE))
        n.keeps = 0;
    if (n.link != APPLIED)
        n.exclusive = 0;
    emit(n, x, n.link == SENT ? "the holder sends the link" : n.link == APPLIED ? "the leader applies the link" : "the link is answered");
}

static void delegation_changes(struct state n, unsigned dir, unsigned off, struct explorer *x)
{
    n.held[dir] = !n.held[dir];
    n.exclusive = n.exclusive && dir != location(&n);
    n.keeps = n.keeps && (off & OFF_HELD);
    emit(n, x, n.held[dir] ? "a delegation is granted" : "a delegation ends");
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n = *s;

    if (s->rename < ANSWERED)
        rename_advances(*s, off, x);
    if (s->link < ANSWERED)
        link_advances(*s, off, x);
    for (unsigned dir = 0; dir < DIRS; dir++)
        delegation_changes(*s, dir, off, x);
    n.referenced = 1;
    if (!s->held[location(s)] || s->link >= APPLIED)
        emit(n, x, "another client looks the file up");
}

static void init(void *state)
{
    *(struct state *)state = (struct state){.held = {1, 1}, .exclusive = 1};
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "exclusive-rename", .state_size = sizeof(struct state), .rules = rules,
                                   .n_rules = ARRAY_SIZE(rules), .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
