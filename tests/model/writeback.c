/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: asynchronous metadata, in which a client changes a directory locally under a delegation (docs/internals/PROTOCOL.md 11).
 *
 * With all rules enabled, the model has 5.7 million states. For that setting, only the smaller runs are searched unless --all is given.
 *
 * There are two clients, A and B, two directories, d0 and d1, and a file f in d0. The holder of a directory's delegation (D), which is a
 * write lease on it, changes the directory without asking the leader. It appends these operations to its write-back log (the "stream"),
 * which reaches the state machine in batches of one entry each. Any other change goes to the leader as usual. Each object has a version,
 * which every change raises: "done" counts the changes that were acknowledged to callers, and "committed" those that were applied. A local
 * change records the versions against which it was validated.
 *
 * A batch that was sent may arrive at any later time, repeatedly or never. The state machine keeps the reply, so that may arrive at any
 * time after the batch was applied. A recall is modelled as a client that returns its delegation, which it may do at any time.
 *
 * Abstracted: the read leases (S) of other clients end as soon as the leader recalls them (caching.c has the details), except for those
 * that a new leader does not know. An entry is applied at once or never (leader-lease.c models Raft). The names within one directory are
 * not distinguished. There are no clocks: a client may stop considering its session valid at any time, and only then can the session be
 * suspended (2.7). Its leases are then revoked when another client needs them, and it still has the rest when it resumes.
 *
 * Checked:
 * - A read sees everything that was acknowledged before it began, except what a suspended client had not sent.
 * - No client has cached an object that another one changes.
 * - No acknowledged operation fails when it is applied, is applied twice, or becomes durable before an earlier one, unless another client
 *   needed its directory during a suspension.
 * - Whatever was synced survives, and a file that replaced another has its data.
 * - Every waiting client is served, provided that all clients do what they are asked to do.
 */
#include <string.h>

#include "common/base/base.h"
#include "model/explore.h"

enum { CLIENTS = 2, OPS = 4, BATCHES = 4, OBJECTS = 3, WINDOW = 1 };
enum { D0 = 1, D1 = 2, F = 4 };

enum {
    OFF_RECALL = 1 << 0,
    OFF_FLUSH = 1 << 1,
    OFF_STOP = 1 << 2,
    OFF_REFUSE = 1 << 3,
    OFF_OTHERS = 1 << 4,
    OFF_REPLICATED = 1 << 5,
    OFF_GRACE = 1 << 6,
    OFF_MADE = 1 << 7,
    OFF_STREAM = 1 << 8,
    OFF_ONE = 1 << 9,
    OFF_ONCE = 1 << 10,
    OFF_FROZEN = 1 << 11,
    OFF_AFTER = 1 << 12,
    OFF_HOLD = 1 << 13,
    OFF_APART = 1 << 14,
    OFF_NUMBERS = 1 << 15,
    OFF_FENCE = 1 << 16,
    OFF_TTL = 1 << 17,
    OFF_FSYNC = 1 << 18,
    OFF_SOLE = 1 << 19,
    OFF_CHILD = 1 << 20,
    OFF_AGAIN = 1 << 21,
    OFF_LATE = 1 << 22,
    OFF_OWN = 1 << 23,
    OFF_DATA = 1 << 24,
    OFF_BOTH = 1 << 25,
    OFF_TAKEN = 1 << 26,
    OFF_TOLD = 1 << 27,
    OFF_REST = 1 << 28,
    OFF_LIST = 1 << 29,
};

static const struct model_rule rules[] = {
    {"recall", "who looks into a directory waits until nobody else holds D of it"},
    {"flush", "D ends by an operation of the stream, behind all changes"},
    {"stop", "nothing is changed locally once the end of D is in the stream"},
    {"refuse", "a D that was recalled before its grant was heard of is not taken any more"},
    {"others", "D is granted when nobody else has S of the directory"},
    {"replicated", "D is an entry: a new leader knows it"},
    {"grace", "a new leader grants no D, and calls nothing sole, before all old S are over"},
    {"made", "the entry that makes a directory grants D of it"},
    {"stream", "there is one stream a session: a flush takes along all that was done before"},
    {"one", "a batch is sent when the one before was answered"},
    {"once", "a batch is applied once"},
    {"frozen", "a batch that is sent again bears what it bore"},
    {"after", "what the leader is asked for is applied behind all that was answered before"},
    {"hold", "local changes wait while the leader is asked to change the same directory"},
    {"apart", "what may have to wait for others does not stand in the stream"},
    {"numbers", "batches have numbers of their own, not of the window that requests share"},
    {"fence", "an operation whose D was taken in its sender's sleep is not applied"},
    {"ttl", "a client answers nothing when its session may have been put to sleep"},
    {"fsync", "fsync waits for the stream up to the last operation on what is synced"},
    {"sole", "what others refer to is not changed under D of its directory"},
    {"child", "who asks for an inode without a reference waits for D of its directory"},
    {"again", "where an inode is, is looked up again after each wait"},
    {"late", "what was answered under a D is void with it, also if it comes later"},
    {"own", "the leader is asked about an inode behind what the stream does to it"},
    {"data", "a name is replaced when the data of what replaces it is durable"},
    {"both", "what concerns two directories, as a rename or an rmdir does, needs D of both"},
    {"taken", "what others need of a sleeper is taken from it before they are answered"},
    {"told", "who wakes answers nothing before it knows what was taken and lost"},
    {"rest", "behind an operation that cannot be applied none is"},
    {"list", "a reference that is known from a list alone does not spare the wait for D"},
};

enum kind {
    IN_0,
    IN_1,
    ACROSS,
    ATTRIBUTES,
    MOVE,
    MAKE_DIR,
    MAKE_FILE,
    REPLACE,
    END_0,
    END_1,
    KINDS
};

static const struct {
    uint8_t touches;
    const char *name, *asked; /* done here; asked of the leader */
} kinds[KINDS] = {
    [IN_0] = {D0, "changes a name in d0", "asks to change a name in d0"},
    [IN_1] = {D1, "changes a name in d1", "asks to change a name in d1"},
    [ACROSS] = {D0 | D1, "renames from d0 to d1", "asks to rename from d0 to d1"},
    [ATTRIBUTES] = {F, "changes the mode of f", "asks to change the mode of f"},
    [MOVE] = {D0 | D1 | F, "renames f from d0 to d1", NULL},
    [MAKE_DIR] = {D0, "makes d1 in d0", NULL},
    [MAKE_FILE] = {D0, "makes a file in d0", NULL},
    [REPLACE] = {D0, "renames the file over another in d0", NULL},
    [END_0] = {0, "", NULL},
    [END_1] = {0, "", NULL},
};

#define K(kind) (1u << (kind))

/* A bit for what a client does once at most. */
static unsigned once(enum kind kind)
{
    return kind >= MAKE_DIR && kind <= REPLACE ? 1u << (kind - MAKE_DIR) : 0;
}

enum { LEADER = 1, SILENCE = 2, CRASH = 4, CACHES = 8, WAKES = 16 };

/* How much happens in one run; each is searched whole. */
static const struct run {
    uint8_t dirs[CLIENTS];                    /* D that a client asks for */
    uint8_t changes[CLIENTS], asked[CLIENTS]; /* how many it makes itself, and by the leader */
    uint16_t local, asks;                     /* kinds of them */
    uint8_t with;
} runs[] = {
    {{0}, {0}, {0}, 0, 0, 0},
    {{D0 | D1, 0}, {3, 0}, {0, 0}, K(IN_0) | K(IN_1) | K(ACROSS), 0, SILENCE | CRASH},
    {{D0, D0}, {1, 1}, {0, 0}, K(IN_0), 0, LEADER | SILENCE | CRASH | CACHES},
    {{D0, D0}, {2, 1}, {1, 1}, K(IN_0), K(IN_0) | K(ACROSS), 0},
    {{D0, D1}, {1, 1}, {1, 1}, K(IN_0) | K(IN_1), K(ACROSS), LEADER},
    {{D0 | D1, 0}, {2, 0}, {0, 0}, K(ATTRIBUTES) | K(MOVE), 0, LEADER | CACHES},
    {{D0, 0}, {2, 0}, {1, 1}, K(ATTRIBUTES), K(ATTRIBUTES), LEADER | CACHES},
    {{D0 | D1, 0}, {3, 0}, {0, 0}, K(MAKE_DIR) | K(IN_1), 0, LEADER | SILENCE},
    {{D0, 0}, {3, 0}, {0, 0}, K(MAKE_FILE) | K(REPLACE) | K(IN_0), 0, SILENCE | CRASH},
    {{D0 | D1, 0}, {2, 0}, {0, 0}, K(IN_0) | K(IN_1), 0, SILENCE | WAKES},
    {{D0, D0}, {1, 1}, {0, 0}, K(IN_0), 0, SILENCE | WAKES | CACHES},
    {{D0, 0}, {2, 0}, {1, 1}, K(IN_0), K(IN_0) | K(IN_1), SILENCE | WAKES},
};

enum { SMALL_RUNS = 1 << 2 | 1 << 5 | 1 << 7 | 1 << 8 };
static bool all;

struct op {
    uint8_t kind, base[OBJECTS]; /* versions that it was judged on */
};

/* What a session has answered itself, as far as it may still matter. */
struct stream {
    uint8_t n;                      /* operations */
    uint8_t sent, answered, synced; /* which of them */
    uint8_t slept;                  /* answered before a sleep */
    uint8_t applied;                /* replicated */
    uint8_t flight;                 /* batch under way + 1 */
    uint8_t batches, seen;          /* that were sent; which are applied */
    uint8_t batch[BATCHES];
    struct op op[OPS];
};

struct client {
    uint8_t up, valid;                   /* valid: its session, by its own clock */
    uint8_t hold;                        /* D, as far as it knows */
    uint8_t sole, parent, view[OBJECTS]; /* f is covered, by this directory; versions */
    uint8_t s;                           /* cached */
    uint8_t changes, once, data;         /* made locally; data of the file made: 1 here, 2 on W */
    struct {
        uint8_t object, floor, via; /* a read under way: object + 1 */
    } read;
    struct {
        uint8_t kind, after, via, n, batches; /* asked of the leader: kind + 1; since then */
    } ask;
    struct stream t;
    /* under way: grants; nobody else refers to f, which is in this directory + 1 */
    uint8_t grant, said, said_view;
    uint8_t live; /* replicated; 0: asleep */
    uint8_t open; /* has f open */
    /* the leader's memory; listed: 1 when its S are over, 2 when it has said what it has open */
    uint8_t ref, listed, late; /* late: its reference is known from a list alone */
};

struct state {
    uint8_t run, term, exists, parent;
    uint8_t lease[2]; /* client + 1 */
    uint8_t committed[OBJECTS], done[OBJECTS];
    struct client client[CLIENTS];
};

#define BROKEN(x, ...)                                                                             \
    do {                                                                                           \
        if (x)                                                                                     \
            model_violation(x, __VA_ARGS__);                                                       \
    } while (0)

static unsigned bits(unsigned n)
{
    return (1u << n) - 1;
}

static bool held_by_other(const struct state *s, unsigned dir, unsigned c)
{
    return s->lease[dir] && s->lease[dir] != c + 1;
}

/* Is one of @kind not applied yet? */
static bool pending(const struct stream *t, enum kind kind)
{
    for (unsigned i = 0; i < t->n; i++)
        if (t->op[i].kind == kind && !(t->applied >> i & 1))
            return true;
    return false;
}

/* Operations that are answered and applied have no effect any more, nor have their batches. */
static void forget(struct state *n, unsigned off)
{
    for (unsigned c = 0; c < CLIENTS; c++) {
        struct stream *t = &n->client[c].t;

        if (off & (OFF_STREAM | OFF_ONE | OFF_ONCE | OFF_FROZEN | OFF_FENCE))
            return;
        if (!n->client[c].live && !n->client[c].up)
            memset(t, 0, sizeof *t);
        if (t->flight)
            continue;
        t->batches = t->seen = 0;
        memset(t->batch, 0, sizeof t->batch);
        while (t->answered & 1) {
            memmove(&t->op[0], &t->op[1], sizeof t->op - sizeof t->op[0]);
            t->op[OPS - 1] = (struct op){0};
            t->n--;
            t->sent >>= 1;
            t->answered >>= 1;
            t->synced >>= 1;
            t->applied >>= 1;
            t->slept >>= 1;
            n->client[c].ask.after >>= 1;
        }
    }
}

enum { NOTHING = OBJECTS, THE_LEADER = CLIENTS };

static void emit(struct state n, unsigned off, struct explorer *x, unsigned who, const char *what,
                 unsigned object)
{
    static const char *const names[] = {"A", "B", "leader"};
    static const char *const objects[] = {" d0", " d1", " f", ""};

    forget(&n, off);
    model_emit(x, &n, "%s: %s%s", names[who], what, objects[object]);
}

/* ---- The state machine ----------------------------------------------------------------------- */

/* D of @dir is over. An answer under way that was given under it names it, and is void. */
static void lease_over(struct state *n, unsigned dir, unsigned off)
{
    struct client *holder = n->lease[dir] ? &n->client[n->lease[dir] - 1] : NULL;

    if (holder && holder->said == dir + 1 && !(off & OFF_LATE))
        holder->said = holder->said_view = 0;
    for (unsigned c = 0; c < CLIENTS && n->parent == dir; c++)
        n->client[c].late = 0;
    n->lease[dir] = 0;
}

static void op_applied(struct state *n, unsigned c, unsigned i, unsigned off, struct explorer *x)
{
    struct client *cl = &n->client[c];
    const struct op *op = &cl->t.op[i];

    if (cl->t.applied >> i & 1)
        BROKEN(x, "an operation of %c is applied twice", 'A' + c);
    if (bits(i) & ~cl->t.applied)
        BROKEN(x, "an operation of %c is durable, one answered before it is not", 'A' + c);
    for (unsigned k = 0; k < OBJECTS; k++) {
        if (!(kinds[op->kind].touches >> k & 1))
            continue;
        if (n->lease[k < 2 ? k : n->parent] != c + 1)
            BROKEN(x, "an operation of %c was answered, and comes without D", 'A' + c);
        if (n->committed[k] != op->base[k])
            BROKEN(x, "an operation of %c was judged on version %u, and meets %u", 'A' + c,
                   op->base[k], n->committed[k]);
        n->committed[k]++;
    }
    cl->t.applied |= 1u << i;
    if ((op->kind == END_0 || op->kind == END_1) && n->lease[op->kind - END_0] == c + 1)
        lease_over(n, op->kind - END_0, off);
    if (op->kind == MOVE)
        n->parent = 1;
    if (op->kind == MAKE_DIR) {
        n->exists = 1;
        n->lease[1] = (off & OFF_MADE) ? 0 : c + 1;
    }
    if (op->kind == REPLACE && !cl->up && cl->data == 1)
        BROKEN(x, "a name was replaced by a file whose data is lost");
}

/* Is what @c's operation @i was answered under still its own? */
static bool stands(const struct state *s, unsigned c, unsigned i)
{
    unsigned touches = kinds[s->client[c].t.op[i].kind].touches;

    for (unsigned k = 0; k < OBJECTS; k++) {
        unsigned dir = k < 2 ? k : s->parent;

        if ((touches >> k & 1) && s->lease[dir] != c + 1 && (dir == 0 || s->exists))
            return false;
    }
    return true;
}

/* Nothing from @c's operation @from on is ever applied, and @c is told so. */
static void lost(struct state *n, unsigned c, unsigned from, struct explorer *x)
{
    struct client *cl = &n->client[c];
    struct stream *t = &cl->t;

    if (t->synced & ~t->applied & ~bits(from))
        BROKEN(x, "what %c has synced is lost", 'A' + c);
    for (unsigned i = from; i < t->n; i++) {
        if (t->applied >> i & 1)
            continue;
        if (t->op[i].kind == MAKE_DIR)
            cl->hold &= ~D1;
        for (unsigned d = 0; d < 2; d++) /* the end of a D, too: it is still to come */
            if (t->op[i].kind == END_0 + d && n->lease[d] == c + 1)
                cl->hold |= 1u << d;
        t->op[i] = (struct op){0};
    }
    for (unsigned k = 0; k < OBJECTS && cl->up; k++)
        cl->view[k] = n->committed[k]; /* what it knows is read anew */
    if (cl->ask.after & ~bits(from))
        memset(&cl->ask, 0, sizeof cl->ask);
    t->n = from;
    t->sent &= bits(from);
    t->synced &= bits(from);
    t->slept &= bits(from);
    for (unsigned q = 0; q < BATCHES; q++)
        t->batch[q] &= bits(from);
}

static bool batch_applied(struct state *n, unsigned c, unsigned q, unsigned off, struct explorer *x)
{
    struct client *cl = &n->client[c];

    if (q >= cl->t.batches || ((cl->t.seen >> q & 1) && !(off & OFF_ONCE)) || !cl->live)
        return false;
    cl->t.seen |= 1u << q;
    for (unsigned i = 0; i < OPS; i++) {
        if (!(cl->t.batch[q] >> i & 1))
            continue;
        if ((cl->t.slept >> i & 1) && !stands(n, c, i) && !(off & OFF_FENCE)) {
            if (off & OFF_REST)
                continue;
            lost(n, c, i, x);
            break;
        }
        op_applied(n, c, i, off, x);
    }
    return true;
}

/* Silent, and somebody waits for something that it holds. What it has not sent is late: it counts
 * from when it is applied. */
static bool asleep(struct state *n, unsigned c, unsigned off, struct explorer *x)
{
    struct client *cl = &n->client[c], *other = &n->client[!c];

    if (!cl->live || (cl->valid && !(off & OFF_TTL)) || !(runs[n->run].with & SILENCE))
        return false;
    for (unsigned i = 0; i < cl->t.n; i++)
        for (unsigned k = 0; k < OBJECTS && !(cl->t.applied >> i & 1); k++)
            if (kinds[cl->t.op[i].kind].touches >> k & 1)
                n->done[k] = n->committed[k];
    if (!cl->valid && !(runs[n->run].with & WAKES))
        cl->up = 0;
    if (!cl->up)
        lost(n, c, 0, x);
    if (other->read.object)
        other->read.floor = MIN(other->read.floor, n->done[other->read.object - 1]);
    cl->t.slept = bits(cl->t.n);
    cl->live = cl->ref = cl->late = 0;
    cl->listed = 1;
    if (!cl->valid)
        cl->s = 0;
    if (!cl->up)
        cl->hold = cl->sole = cl->grant = cl->read.object = 0;
    return true;
}

/* Somebody needs a directory whose D a sleeper has. */
static bool taken(struct state *n, unsigned c, unsigned dir, unsigned off)
{
    if (n->lease[dir] != c + 1 || n->client[c].live)
        return false;
    lease_over(n, dir, off);
    return true;
}

static bool woken(struct state *n, unsigned c, unsigned off)
{
    struct client *cl = &n->client[c];

    if (!cl->up || cl->live)
        return false;
    cl->live = cl->valid = 1;
    cl->listed = 2;
    cl->ref = cl->late = cl->open ? F : 0;
    for (unsigned i = 0; i < cl->t.n; i++) {
        if (cl->t.applied >> i & 1)
            continue;
        if (!stands(n, c, i))
            break;
        for (unsigned k = 0; k < OBJECTS; k++)
            n->done[k] += kinds[cl->t.op[i].kind].touches >> k & 1;
    }
    if (off & OFF_TOLD)
        return true;
    for (unsigned d = 0; d < 2; d++) {
        if (n->lease[d] == c + 1 || (d == 1 && !n->exists))
            continue;
        cl->hold &= ~(1u << d);
        cl->grant &= ~(1u << d);
        if (cl->parent == d)
            cl->sole = 0;
    }
    return true;
}

/* ---- The leader ------------------------------------------------------------------------------ */

/* A change of @objects was completed towards somebody. */
static void completed(struct state *n, unsigned c, unsigned objects, struct explorer *x)
{
    for (unsigned k = 0; k < OBJECTS; k++)
        n->done[k] += objects >> k & 1;
    if (n->client[!c].s & objects)
        BROKEN(x, "%c changes what %c has cached", 'A' + c, 'A' + !c);
}

/* Must @c wait for a D of somebody else's, of @dir, before it is told of @objects, or has them
 * changed? Where f was when @c asked is not enough to know. */
static bool in_the_way(const struct state *s, unsigned c, unsigned dir, unsigned objects,
                       unsigned via, unsigned off)
{
    if (!held_by_other(s, dir, c) || (off & OFF_RECALL))
        return false;
    if ((off & OFF_TAKEN) && !s->client[!c].live)
        return false;
    if (objects >> dir & 1)
        return true;
    return (objects & F) && dir == ((off & OFF_AGAIN) ? via : s->parent) &&
           (!(s->client[c].ref & F) || (s->client[c].late && !(off & OFF_LIST))) &&
           !(off & OFF_CHILD);
}

static bool d_granted(struct state *n, unsigned c, unsigned dir, unsigned off)
{
    struct client *cl = &n->client[c], *other = &n->client[!c];

    if (!cl->up || !cl->valid || !cl->live || !cl->listed || !(runs[n->run].dirs[c] >> dir & 1))
        return false;
    if (n->lease[dir] || ((cl->hold | cl->grant) >> dir & 1) || (dir == 1 && !n->exists))
        return false;
    if (!other->listed && !(off & OFF_GRACE))
        return false;
    if ((cl->t.slept & ~cl->t.applied) && !(off & OFF_AFTER))
        return false; /* it would cover what was answered under the one before */
    n->lease[dir] = c + 1;
    cl->grant |= 1u << dir;
    cl->s &= ~(1u << dir);
    if (other->listed && !(off & OFF_OTHERS))
        other->s &= ~(1u << dir);
    return true;
}

/* The recall came first. */
static bool d_declined(struct state *n, unsigned c, unsigned dir, unsigned off)
{
    if (n->lease[dir] != c + 1 || !(n->client[c].grant >> dir & 1))
        return false;
    lease_over(n, dir, off);
    if (!(off & OFF_REFUSE))
        n->client[c].grant &= ~(1u << dir);
    return true;
}

static bool ask_applied(struct state *n, unsigned c, unsigned off, struct explorer *x)
{
    struct client *cl = &n->client[c], *other = &n->client[!c];
    unsigned touches = cl->ask.kind ? kinds[cl->ask.kind - 1].touches : 0;

    if (!touches || !cl->live || (!other->listed && !(off & OFF_GRACE)))
        return false;
    if (in_the_way(n, c, 0, touches, cl->ask.via, off) ||
        in_the_way(n, c, 1, touches, cl->ask.via, off))
        return false;
    if (cl->ask.after & ~cl->t.applied) {
        if (!(off & OFF_AFTER))
            return false;
        BROKEN(x, "a change of %c is durable, one answered before it is not", 'A' + c);
    }
    if (other->listed)
        other->s &= ~touches;
    for (unsigned k = 0; k < OBJECTS; k++) {
        n->committed[k] += touches >> k & 1;
        if (touches >> k & 1)
            cl->view[k] = n->committed[k];
    }
    if (touches & F) /* older than our own change (2.5) */
        cl->said = cl->said_view = 0;
    completed(n, c, touches, x);
    cl->ask.kind = cl->ask.after = cl->ask.via = cl->ask.batches = 0;
    return true;
}

static bool read_answered(struct state *n, unsigned c, unsigned off, struct explorer *x)
{
    struct client *cl = &n->client[c];
    unsigned k = cl->read.object - 1, object = 1u << k;

    if (!cl->read.object || !cl->live || in_the_way(n, c, 0, object, cl->read.via, off) ||
        in_the_way(n, c, 1, object, cl->read.via, off))
        return false;
    if (n->committed[k] < cl->read.floor)
        BROKEN(x, "%c reads version %u, though %u was answered before", 'A' + c, n->committed[k],
               cl->read.floor);
    if (cl->listed && (runs[n->run].with & CACHES) && !(off & OFF_RECALL)) {
        cl->s |= object;
        cl->ref |= object & F;
    }
    cl->read.object = cl->read.floor = cl->read.via = 0;
    return true;
}

/* @c has asked about f, and holds D of its directory. */
static bool called_sole(struct state *n, unsigned c, unsigned off)
{
    struct client *cl = &n->client[c], *other = &n->client[!c];

    if (!(runs[n->run].local & K(ATTRIBUTES)) || !runs[n->run].changes[c] || !cl->up ||
        !cl->valid || !cl->live)
        return false;
    if (n->lease[n->parent] != c + 1 || cl->sole || cl->said)
        return false;
    if (((other->ref & F) && !(off & OFF_SOLE)) || (!other->listed && !(off & OFF_GRACE)))
        return false;
    for (unsigned i = 0; i < cl->t.n && !(off & OFF_OWN); i++)
        if ((kinds[cl->t.op[i].kind].touches & F) && !(cl->t.answered >> i & 1))
            return false;
    cl->said = n->parent + 1;
    cl->said_view = n->committed[2];
    return true;
}

/* Its list, or the end of its right: its S is over. Only the list says what it has open. */
static bool listed(struct state *n, unsigned c, unsigned how)
{
    struct client *cl = &n->client[c];

    if (cl->listed >= how || !cl->live)
        return false;
    if (how == 2 && cl->open) {
        cl->ref = F;
        cl->late = cl->listed == 1;
    }
    cl->listed = how;
    cl->s = 0;
    return true;
}

static bool new_leader(struct state *n, unsigned off)
{
    if (!(runs[n->run].with & LEADER) || n->term == 2)
        return false;
    n->term = 2;
    for (unsigned c = 0; c < CLIENTS; c++)
        n->client[c].ref = n->client[c].late = n->client[c].listed = 0;
    if (off & OFF_REPLICATED)
        n->lease[0] = n->lease[1] = 0;
    return true;
}

/* ---- A client -------------------------------------------------------------------------------- */

static void put(struct client *cl, enum kind kind)
{
    struct op *op = &cl->t.op[cl->t.n++];

    op->kind = kind;
    for (unsigned k = 0; k < OBJECTS; k++)
        if (kinds[kind].touches >> k & 1)
            op->base[k] = cl->view[k]++;
}

static bool changed(struct state *n, unsigned c, enum kind kind, unsigned off, struct explorer *x)
{
    struct client *cl = &n->client[c];
    unsigned touches = kinds[kind].touches, dirs = touches & (D0 | D1);
    unsigned asked = cl->ask.kind ? kinds[cl->ask.kind - 1].touches : 0;

    if (!(runs[n->run].local & K(kind)) || cl->changes == runs[n->run].changes[c] || cl->t.n == OPS)
        return false;
    if ((dirs & ~cl->hold) && (!(dirs & cl->hold) || !(off & OFF_BOTH)))
        return false;
    if ((cl->t.slept & ~cl->t.answered) && !(off & OFF_TOLD))
        return false;
    if ((asked & touches) && !(off & OFF_HOLD))
        return false;
    if ((touches & F) && (!cl->sole || !(cl->hold >> cl->parent & 1)))
        return false;
    if ((kind == MOVE && cl->parent) || (cl->once & once(kind)))
        return false;
    if (kind == REPLACE && (!cl->data || (cl->data == 1 && !(off & OFF_DATA))))
        return false;
    put(cl, kind);
    cl->changes++;
    cl->once |= once(kind);
    if (kind == MOVE)
        cl->parent = 1;
    if (kind == MAKE_DIR)
        cl->hold |= D1;
    completed(n, c, touches, x);
    return true;
}

static bool d_taken(struct state *n, unsigned c, unsigned dir)
{
    struct client *cl = &n->client[c];

    if (!(cl->grant >> dir & 1))
        return false;
    cl->grant &= ~(1u << dir);
    cl->hold |= 1u << dir;
    cl->view[dir] = n->committed[dir];
    return true;
}

static bool d_ended(struct state *n, unsigned c, unsigned dir, unsigned off)
{
    struct client *cl = &n->client[c];

    if (!(cl->hold >> dir & 1) || cl->t.n == OPS || pending(&cl->t, END_0 + dir))
        return false;
    if (off & OFF_FLUSH)
        lease_over(n, dir, off);
    else
        put(cl, END_0 + dir);
    if (!(off & OFF_STOP))
        cl->hold &= ~(1u << dir);
    if (cl->parent == dir)
        cl->sole = 0;
    return true;
}

static bool sole_heard(struct state *n, unsigned c)
{
    struct client *cl = &n->client[c];

    if (!cl->said || !(cl->hold >> (cl->said - 1) & 1))
        return false;
    cl->sole = 1;
    cl->parent = cl->said - 1;
    cl->view[2] = cl->said_view;
    cl->said = cl->said_view = 0;
    return true;
}

static bool batch_sent(struct state *n, unsigned c, unsigned which, unsigned off)
{
    struct client *cl = &n->client[c];
    struct stream *t = &cl->t;

    which &= bits(t->n) & ~t->sent;
    if (!which || t->batches == BATCHES || (t->flight && !(off & OFF_ONE)))
        return false;
    if (cl->ask.kind && ((off & OFF_APART) || ((off & OFF_NUMBERS) && cl->ask.batches == WINDOW)))
        return false;
    if (cl->ask.kind && (off & OFF_NUMBERS))
        cl->ask.batches++;
    t->batch[t->batches++] = which;
    t->sent |= which;
    t->flight = t->batches;
    return true;
}

/* A flush of one directory alone. */
static bool part_sent(struct state *n, unsigned c, unsigned dir, unsigned off)
{
    const struct stream *t = &n->client[c].t;
    unsigned which = 0;

    for (unsigned i = 0; i < t->n && (off & OFF_STREAM); i++)
        if ((kinds[t->op[i].kind].touches >> dir & 1) || t->op[i].kind == END_0 + dir)
            which |= 1u << i;
    return batch_sent(n, c, which, off);
}

static bool batch_grown(struct state *n, unsigned c, unsigned off)
{
    struct stream *t = &n->client[c].t;

    if (!t->flight || t->sent == bits(t->n) || !(off & OFF_FROZEN))
        return false;
    t->batch[t->flight - 1] |= bits(t->n) & ~t->sent;
    t->sent = bits(t->n);
    return true;
}

static bool batch_answered(struct state *n, unsigned c, unsigned off)
{
    struct client *cl = &n->client[c];
    struct stream *t = &cl->t;

    if (!cl->up || !t->flight || !(t->seen >> (t->flight - 1) & 1))
        return false;
    t->answered |= t->batch[t->flight - 1];
    for (unsigned i = 0; i < t->n && (off & OFF_STOP); i++)
        if ((t->batch[t->flight - 1] >> i & 1) && t->op[i].kind >= END_0)
            cl->hold &= ~(1u << (t->op[i].kind - END_0));
    t->flight = 0;
    return true;
}

/* fsync of object @k: all up to the last operation that concerns it. */
static bool synced(struct state *n, unsigned c, unsigned k, unsigned off)
{
    struct stream *t = &n->client[c].t;
    unsigned upto = t->n;

    while (upto > 0 && !(kinds[t->op[upto - 1].kind].touches >> k & 1))
        upto--;
    if (!(runs[n->run].with & SILENCE) || !(bits(upto) & ~t->synced))
        return false;
    if ((bits(upto) & ~t->answered) && !(off & OFF_FSYNC))
        return false;
    t->synced |= bits(upto);
    return true;
}

static bool leader_asked(struct state *n, unsigned c, enum kind kind)
{
    struct client *cl = &n->client[c];

    if (!(runs[n->run].asks & K(kind)) || cl->ask.kind || cl->ask.n == runs[n->run].asked[c])
        return false;
    if ((kinds[kind].touches & D1) && !n->exists)
        return false;
    cl->ask.kind = kind + 1;
    cl->ask.n++;
    cl->ask.after = bits(cl->t.n);
    cl->ask.via = n->parent;
    return true;
}

static bool read_begun(struct state *n, unsigned c, unsigned k)
{
    struct client *cl = &n->client[c];

    if (c != 1 || cl->read.object || ((cl->s | cl->hold | cl->grant) >> k & 1))
        return false;
    if ((k == 1 && !n->exists) || (k == 2 && !(runs[n->run].local & K(ATTRIBUTES))))
        return false;
    if (bits(cl->t.n) & ~cl->t.applied)
        return false; /* what it reads it would put together with its own */
    cl->read.object = k + 1;
    cl->read.floor = n->done[k];
    cl->read.via = n->parent;
    return true;
}

/* The create may still be pending. early-write.c checks what becomes of the data if it is lost. */
static bool data_written(struct state *n, unsigned c, unsigned to)
{
    struct client *cl = &n->client[c];

    if (!(cl->once & once(MAKE_FILE)) || cl->data + 1u != to)
        return false;
    cl->data = to;
    return true;
}

static bool crashed(struct state *n, unsigned c, struct explorer *x)
{
    struct client *cl = &n->client[c];

    if (!(runs[n->run].with & CRASH))
        return false;
    if ((cl->once & once(REPLACE)) && !pending(&cl->t, REPLACE) && cl->data == 1)
        BROKEN(x, "a name was replaced by a file whose data is lost");
    cl->up = cl->valid = cl->s = cl->hold = cl->sole = cl->grant = cl->open = 0;
    memset(cl->view, 0, sizeof cl->view);
    memset(&cl->read, 0, sizeof cl->read);
    return true;
}

/* ---- Everything ------------------------------------------------------------------------------ */

static bool waits(const struct client *cl)
{
    return cl->up && cl->valid && cl->live && (cl->read.object || cl->ask.kind);
}

static bool recalled(const struct state *s, unsigned c, unsigned dir, unsigned off)
{
    const struct client *cl = &s->client[!c];

    return (cl->read.object &&
            in_the_way(s, !c, dir, 1u << (cl->read.object - 1), cl->read.via, off)) ||
           (cl->ask.kind &&
            in_the_way(s, !c, dir, kinds[cl->ask.kind - 1].touches, cl->ask.via, off));
}

/* From here everybody does what he is asked for, and nothing else happens: is nobody left waiting?
 */
static bool settles(struct state n, unsigned off)
{
    for (unsigned round = 0; waits(&n.client[0]) || waits(&n.client[1]); round++) {
        bool moves = false;

        for (unsigned c = 0; c < CLIENTS; c++) {
            moves |= asleep(&n, c, off, NULL);
            moves |= listed(&n, c, 2);
            for (unsigned q = 0; q < BATCHES; q++)
                moves |= batch_applied(&n, c, q, off, NULL);
            moves |= batch_answered(&n, c, off);
            for (unsigned d = 0; d < 2; d++)
                if (recalled(&n, c, d, off))
                    moves |=
                        taken(&n, c, d, off) || d_declined(&n, c, d, off) || d_ended(&n, c, d, off);
            moves |= n.client[c].up && n.client[c].valid && batch_sent(&n, c, ~0u, off);
            moves |= ask_applied(&n, c, off, NULL);
            moves |= read_answered(&n, c, off, NULL);
        }
        forget(&n, off);
        if (!moves || round == 30)
            return false;
    }
    return true;
}

/* One step from @s, if it can be taken. */
#define STEP(taken, who, what, object)                                                             \
    do {                                                                                           \
        struct state n = *s;                                                                       \
        if (taken)                                                                                 \
            emit(n, off, x, who, what, object);                                                    \
    } while (0)

static void leader_steps(const struct state *s, unsigned c, unsigned off, struct explorer *x)
{
    for (unsigned q = 0; q < s->client[c].t.batches; q++)
        STEP(batch_applied(&n, c, q, off, x), c, "its batch is applied", NOTHING);
    STEP(ask_applied(&n, c, off, x), c, "the leader has made its change", NOTHING);
    STEP(read_answered(&n, c, off, x), c, "has read", NOTHING);
    for (unsigned d = 0; d < 2; d++) {
        STEP(d_granted(&n, c, d, off), c, "is granted D of", d);
        STEP(d_declined(&n, c, d, off), c, "gives back, before it has heard of the grant, D of", d);
    }
    STEP(called_sole(&n, c, off), c, "is answered that nobody else refers to", 2);
    STEP(listed(&n, c, 1), c, "its caching right has run out", NOTHING);
    STEP(listed(&n, c, 2), c, "has listed", NOTHING);
    STEP(asleep(&n, c, off, x), c, "is put to sleep", NOTHING);
    for (unsigned d = 0; d < 2; d++)
        STEP(taken(&n, c, d, off), c, "is asleep, and loses D of", d);
}

static void client_steps(const struct state *s, unsigned c, unsigned off, struct explorer *x)
{
    for (enum kind kind = 0; kind < END_0; kind++) {
        STEP(changed(&n, c, kind, off, x), c, kinds[kind].name, NOTHING);
        STEP(leader_asked(&n, c, kind), c, kinds[kind].asked, NOTHING);
    }
    for (unsigned d = 0; d < 2; d++) {
        STEP(d_taken(&n, c, d), c, "takes D of", d);
        STEP(d_ended(&n, c, d, off), c, "ends D of", d);
        STEP(part_sent(&n, c, d, off), c, "sends a batch of what concerns", d);
    }
    STEP(sole_heard(&n, c), c, "hears that nobody else refers to", 2);
    STEP(batch_sent(&n, c, ~0u, off), c, "sends a batch", NOTHING);
    STEP(batch_grown(&n, c, off), c, "sends the batch again, with what came meanwhile", NOTHING);
    STEP(batch_answered(&n, c, off), c, "its batch is answered", NOTHING);
    for (unsigned k = 0; k < OBJECTS; k++) {
        STEP(synced(&n, c, k, off), c, "fsync returns, of", k);
        STEP(read_begun(&n, c, k), c, "begins to read", k);
    }
    STEP(data_written(&n, c, 1), c, "writes the file", NOTHING);
    STEP(data_written(&n, c, 2), c, "the file's data is on W", NOTHING);
    if ((s->client[c].s & F) && !s->client[c].open) {
        STEP((n.client[c].s &= ~F, n.client[c].ref = 0, true), c, "gives back", 2);
        if (runs[s->run].with & LEADER)
            STEP((n.client[c].open = 1, true), c, "opens", 2);
    }
    if (runs[s->run].with & SILENCE)
        STEP((n.client[c].valid = 0, true), c, "is suspended", NOTHING);
    STEP(crashed(&n, c, x), c, "crashes", NOTHING);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    for (unsigned i = 1; i < ARRAY_SIZE(runs) && !s->run; i++) {
        struct state n = *s;

        if (!off && !all && !(SMALL_RUNS >> i & 1))
            continue;
        n.run = i;
        n.exists = !(runs[i].local & K(MAKE_DIR));
        model_emit(x, &n, "run %u", i);
    }
    if (!s->run)
        return;
    if (!(off & ~(OFF_APART | OFF_NUMBERS)) && !settles(*s, off))
        model_violation(x, "whoever waits now waits for ever");
    for (unsigned c = 0; c < CLIENTS; c++) {
        const struct client *cl = &s->client[c];

        leader_steps(s, c, off, x);
        if (cl->up && cl->valid)
            client_steps(s, c, off, x);
        else if (cl->up && cl->live)
            STEP((n.client[c].valid = 1, true), c, "a keepalive is answered after all", NOTHING);
        STEP(woken(&n, c, off), c, "wakes", NOTHING);
    }
    STEP(new_leader(&n, off), THE_LEADER, "another one", NOTHING);
}

static void init(void *state)
{
    struct state *s = state;

    s->term = 1;
    for (unsigned c = 0; c < CLIENTS; c++)
        s->client[c].up = s->client[c].valid = s->client[c].live = 1, s->client[c].listed = 2;
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "writeback",
                                   .state_size = sizeof(struct state),
                                   .rules = rules,
                                   .n_rules = ARRAY_SIZE(rules),
                                   .init = init,
                                   .expand = expand};

    all = argc == 2 && !strcmp(argv[1], "--all");
    return model_main(all ? 1 : argc, argv, &m);
}
