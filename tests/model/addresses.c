/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: metadata servers that change their address (PROTOCOL 1.6).
 *
 * Two servers need each other for a quorum. Each may restart, at the same or another address, and with a configuration file that is or is
 * not up to date. A replaced server with the ID of one of them, and a copy of its disk, announce their own addresses at any time. Every
 * step is the expiry of a timer, so messages may be lost or late for any length of time.
 *
 * No server may send to the replaced one, or prefer the copy to an original that it reaches. If either server has a way to find the other,
 * they must not come to rest before both links work and the membership lists both addresses.
 */
#include "model/explore.h"

enum { ADDRESSES = 3, REPLACED = ADDRESSES, COPY, RESTARTS = 4 };
enum { ANNOUNCED, SAME_DISK, SILENT, CONFIGURED, RECORDED };

static const struct model_rule rules[] = {
    [ANNOUNCED] = {"announced", "a server is followed to the address that it announces"},
    [SAME_DISK] = {"same-disk", "only the disk that the membership names is believed"},
    [SILENT] = {"silent", "a link that works is not changed"},
    [CONFIGURED] = {"configured", "a candidate also tries the address in its configuration file"},
    [RECORDED] = {"recorded", "the address at which a server was found is written to the log"},
};

/* Indexed by server: where it is, where it is listed, and where its peer sends to and has it in the configuration file. */
struct state {
    uint8_t at[2], listed[2], link[2], file[2];
    uint8_t restarts;
};

#define ON(rule_) (!(off >> (rule_) & 1))

static void init(void *state)
{
    (void)state;
}

static bool reached(const struct state *s, int i)
{
    return s->link[i] == s->at[i];
}

static unsigned redirect(const struct state *s, int i, uint8_t to, const char *why, struct explorer *x)
{
    struct state n = *s;

    if (s->link[i] == to)
        return 0;
    if (to == REPLACED)
        model_violation(x, "the replaced server %d is followed", i);
    if (to == COPY && reached(s, i) && reached(s, !i))
        model_violation(x, "the copy of server %d is followed although the original answers", i);
    n.link[i] = to;
    model_emit(x, &n, "server %d is sought at %d, %s", i, to, why);
    return 1;
}

/* What the peer of server @i does about it. Returns the number of steps that change something. */
static unsigned seek(const struct state *s, int i, unsigned off, struct explorer *x)
{
    bool works = reached(s, i) && reached(s, !i);
    unsigned steps = 0;

    if (ON(ANNOUNCED) && reached(s, !i) && !reached(s, i))
        steps += redirect(s, i, s->at[i], "which it announces", x);
    if (ON(CONFIGURED) && !works)
        steps += redirect(s, i, s->link[i] == s->listed[i] ? s->file[i] : s->listed[i], "because it does not vote", x);
    if (ON(RECORDED) && works && s->listed[i] != s->at[i]) {
        struct state n = *s;

        n.listed[i] = s->at[i];
        model_emit(x, &n, "the address of server %d is recorded", i);
        steps++;
    }
    /* These two announce themselves whenever they like, so the servers must get by without them. */
    if ((!works || !ON(SILENT)) && !ON(SAME_DISK))
        (void)redirect(s, i, REPLACED, "where a replaced server announces itself", x);
    if (!ON(SILENT) || !works)
        (void)redirect(s, i, COPY, "where a copy announces itself", x);
    return steps;
}

static void restart(const struct state *s, int i, struct explorer *x)
{
    for (int to = 0; to < ADDRESSES; to++) {
        for (int edited = 0; edited < 2; edited++) {
            struct state n = *s;

            n.restarts++;
            n.at[i] = to;
            n.file[!i] = edited ? s->at[!i] : s->listed[!i];
            n.link[!i] = s->listed[!i];
            model_emit(x, &n, "server %d restarts at %d, and its file has the peer at %d", i, to, n.file[!i]);
        }
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    bool findable = false, settled = true;
    unsigned steps = 0;

    for (int i = 0; i < 2; i++) {
        steps += seek(s, i, off, x);
        findable = findable || reached(s, i) || s->listed[i] == s->at[i] || s->file[i] == s->at[i];
        settled = settled && reached(s, i) && s->listed[i] == s->at[i];
        if (s->restarts < RESTARTS)
            restart(s, i, x);
    }
    if (findable && !settled && steps == 0)
        model_violation(x, "nothing more happens, and a server is not reached or not listed at its address");
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "addresses", .state_size = sizeof(struct state), .rules = rules,
                                   .n_rules = sizeof rules / sizeof rules[0], .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
