/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a byte quota is exact although clients buffer their writes (docs/internals/PROTOCOL.md 15.2 to 15.4).
 *
 * Two clients each have a file below a directory whose quota is LIMIT units. The holder of the write lease (X) may write up to its size
 * reservation (its "reach"), which the metadata cluster has committed. The part beyond the file's size counts as reserved. A write past the
 * reservation waits until the cluster either extends it or answers EDQUOT. Before it refuses, the cluster recalls the write leases of other
 * clients to regain their unused reservations. A holder may die, and the size of its file is then recovered later from what it had written.
 *
 * Files may be truncated, and a holder may do so without telling the cluster. The second file may be deleted while it is open or closed,
 * and restored. The first client gets EDQUOT only after a round of recalls that began after its first refusal (15.3).
 *
 * A message may arrive late, repeatedly or never, so the reply that extends a reservation names the grant that it belongs to. The cluster's
 * state is replicated, and a new leader forgets only which leases were being recalled, so `asked` may be cleared at any time.
 *
 * Checked: sizes and reservations never exceed the limit, and a write that was acknowledged to a program can always be committed. A write
 * is refused only if no other client has an unused reservation, and only if the quota really was full at some moment during that write.
 */
#include <string.h>

#include "common/base/base.h"
#include "model/explore.h"

enum { MOUNTS = 2, LIMIT = 3, SLICE = 1, GRANTS_MAX = 3 };

enum {
    OFF_RESERVE = 1 << 0,
    OFF_FIRST = 1 << 1,
    OFF_DEAD = 1 << 2,
    OFF_GRANT = 1 << 3,
    OFF_ASK = 1 << 4,
    OFF_SIZE = 1 << 5,
    OFF_ROUND = 1 << 6,
    OFF_CLOSED = 1 << 7,
    OFF_DELETED = 1 << 8,
    OFF_RESTORE = 1 << 9,
};

static const struct model_rule rules[] = {
    {"reserve", "the reach counts, not the size: what a holder may write is taken (15.2)"},
    {"first", "a write past the reach is acknowledged when the group has raised it (15.2)"},
    {"dead", "what a dead holder had reserved is free when its size was recovered (15.2)"},
    {"grant", "an answer raises the reach only of the grant that it names (15.2)"},
    {"ask", "what others reserved and do not use is asked back before EDQUOT (15.3)"},
    {"size", "a grant reaches at least as far as the file: what overwrites is never refused (15.4)"},
    {"round", "EDQUOT waits until the write leases that were held at the first refusal have ended (15.3)"},
    {"closed", "EDQUOT waits until the deleted files that were closed at the first refusal are released (15.9)"},
    {"deleted", "a deleted file counts while it is open (15.9)"},
    {"restore", "a file that is restored under a write lease needs room for its reach (15.2)"},
};

enum { NONE, HELD, DEAD };
enum { NAMED, DELETED_OPEN, DELETED_CLOSED, RELEASED };

struct file {
    uint8_t size, reach, x, grant; /* as the group has them; grant: number of the last one */
    uint8_t mine, my_size, my_reach, my_grant; /* the mount's */
    uint8_t told, told_grant;      /* an answer that may arrive: reach, grant; 0: none */
    uint8_t asked;                 /* the group wants X back */
    uint8_t name;
};

struct state {
    struct file f[MOUNTS];
    uint8_t round;                  /* the first mount's write was refused, and the leader has begun a round ... */
    uint8_t waits_x, waits_release; /* ... which still waits for the other file */
    uint8_t fitted;                 /* that write has really fitted ever since */
};

static unsigned taken_by(const struct file *f, unsigned off)
{
    if (f->name == RELEASED || (f->name != NAMED && (off & OFF_DELETED)))
        return 0;
    if (f->x == NONE || (off & OFF_RESERVE) || (f->x == DEAD && (off & OFF_DEAD)))
        return f->size;
    return MAX(f->size, f->reach);
}

static unsigned room(const struct state *s, unsigned off)
{
    unsigned sum = 0;

    for (unsigned i = 0; i < MOUNTS; i++)
        sum += taken_by(&s->f[i], off);
    return sum < LIMIT ? LIMIT - sum : 0;
}

/* What programs can see of the files. */
static unsigned really_used(const struct state *s)
{
    unsigned sum = 0;

    for (const struct file *f = s->f; f < s->f + MOUNTS; f++) {
        if (f->name <= DELETED_OPEN)
            sum += f->mine ? f->my_size : MAX(f->size, f->my_size);
    }
    return sum;
}

static void check(const struct state *s, struct explorer *x)
{
    unsigned sum = 0;

    for (unsigned i = 0; i < MOUNTS; i++)
        sum += s->f[i].name == RELEASED ? 0 : s->f[i].size;
    if (sum > LIMIT)
        model_violation(x, "%u units are used, of %u", sum, LIMIT);
}

static void release(struct file *f)
{
    f->x = NONE;
    f->reach = f->asked = 0;
    f->mine = f->my_size = f->my_reach = f->my_grant = 0;
}

static void grant(const struct state *s, unsigned i, unsigned off, struct explorer *x)
{
    struct state n = *s;
    struct file *f = &n.f[i];

    if (f->grant == GRANTS_MAX || f->name > DELETED_OPEN)
        return;
    f->x = HELD;
    f->grant++;
    f->reach = ((off & OFF_SIZE) ? 0 : f->size) + MIN(room(s, off), (unsigned)SLICE);
    f->mine = 1;
    f->my_size = f->size;
    f->my_reach = f->reach;
    f->my_grant = f->grant;
    model_emit(x, &n, "mount %u gets X, reach %u", i, f->reach);
}

static void round_end(struct state *s)
{
    s->round = s->waits_x = s->waits_release = s->fitted = 0;
}

/* The first mount's write finds no room. Its commit has told the size of its own file. */
static void refuse(const struct state *s, unsigned off, struct explorer *x)
{
    const struct file *o = &s->f[1];
    struct state n = *s;

    if (!s->round) {
        n.round = 1;
        n.waits_x = o->x != NONE && o->name != RELEASED && !(off & OFF_ROUND);
        n.waits_release = o->name == DELETED_CLOSED && !(off & OFF_CLOSED);
        n.fitted = really_used(s) < LIMIT;
        model_emit(x, &n, "mount 0 is refused, and a round begins");
    } else if (!s->waits_x && !s->waits_release && s->f[0].my_size + (o->name == RELEASED ? 0 : o->size) >= LIMIT) {
        if (s->fitted)
            model_violation(x, "mount 0 hears EDQUOT for a write that fits");
        round_end(&n);
        model_emit(x, &n, "mount 0 hears EDQUOT");
    }
}

/* The group is asked for one unit more than the reach. */
static void raise(const struct state *s, unsigned i, unsigned off, struct explorer *x)
{
    struct state n = *s;
    struct file *f = &n.f[i], *o = &n.f[1 - i];

    if (room(s, off) > 0) {
        f->reach = MAX(f->reach, f->size) + 1;
        f->told = f->reach;
        f->told_grant = f->my_grant;
        if (i == 0)
            round_end(&n);
        model_emit(x, &n, "the reach of mount %u is raised to %u; it is told so", i, f->reach);
        return;
    }
    if (i == 0)
        refuse(s, off, x);
    if (o->name == RELEASED)
        return;
    if (o->x == HELD && o->reach > o->my_size && !o->asked && !(off & OFF_ASK)) {
        o->asked = 1;
        model_emit(x, &n, "no room for mount %u: the other is asked for its X", i);
        return;
    }
    if (o->x == HELD && o->reach > o->my_size && !o->asked)
        model_violation(x, "mount %u hears EDQUOT, and the other does not use what it has", i);
}

static void holder(const struct state *s, unsigned i, unsigned off, struct explorer *x)
{
    const struct file *f = &s->f[i];
    struct state n = *s;

    if (f->name <= DELETED_OPEN && f->my_size < LIMIT + 1 && (f->my_size < f->my_reach || (off & OFF_FIRST))) {
        n.f[i].my_size++;
        if (i == 0)
            round_end(&n);
        model_emit(x, &n, "mount %u acknowledges a write, size %u", i, n.f[i].my_size);
    }
    if (f->size > 0 && f->my_reach == 0)
        model_violation(x, "mount %u may not overwrite its own file", i);
    if (f->name <= DELETED_OPEN && f->my_size == f->my_reach && f->x == HELD && f->grant == f->my_grant)
        raise(s, i, off, x);
    if (f->told) {
        n = *s;
        if (f->told_grant == f->my_grant || (off & OFF_GRANT))
            n.f[i].my_reach = MAX(f->my_reach, f->told);
        model_emit(x, &n, "mount %u hears of reach %u", i, f->told);
    }
    if (f->my_size > f->reach && f->my_size > f->size)
        model_violation(x, "mount %u has acknowledged %u units, and may commit %u", i, f->my_size, f->reach);
    n = *s;
    n.f[i].size = f->my_size;
    model_emit(x, &n, "mount %u commits size %u", i, f->my_size);
    release(&n.f[i]);
    model_emit(x, &n, "mount %u commits size %u, and gives X back", i, f->my_size);
    if (i == 1 && f->my_size > 0 && f->name <= DELETED_OPEN) {
        n = *s;
        n.f[i].my_size = 0;
        model_emit(x, &n, "mount %u truncates its file, and holds that back", i);
    }
    if (f->size > 0) {
        n = *s;
        n.f[i].size = n.f[i].my_size = 0;
        model_emit(x, &n, "mount %u cuts its file", i);
    }
    n = *s;
    n.f[i].x = DEAD;
    n.f[i].mine = n.f[i].asked = 0;
    n.fitted = s->fitted && f->my_size >= f->size; /* a truncate that was held back is lost */
    model_emit(x, &n, "mount %u dies", i);
    if (f->asked) {
        n = *s;
        n.f[i].asked = 0;
        model_emit(x, &n, "another leads, and does not know that mount %u was asked", i);
    }
}

/* The second file is deleted, closed, released and restored. */
static void names(const struct state *s, unsigned off, struct explorer *x)
{
    const struct file *f = &s->f[1];
    unsigned weight = f->x == NONE || (off & OFF_RESTORE) ? f->size : MAX(f->size, f->reach);
    struct state n = *s;

    if (f->name == NAMED) {
        n.f[1].name = DELETED_OPEN;
        model_emit(x, &n, "the second file is deleted while it is open");
        n.f[1].name = RELEASED;
        model_emit(x, &n, "the second file is deleted, and is known to be closed");
    } else if (f->name == DELETED_OPEN) {
        n.f[1].name = DELETED_CLOSED;
        model_emit(x, &n, "the deleted file is closed");
    } else if (f->name == DELETED_CLOSED && f->x == NONE) {
        n.f[1].name = RELEASED;
        n.waits_release = 0;
        model_emit(x, &n, "the deleted file is released");
    } else if (f->name == RELEASED && weight <= room(s, off)) {
        n.f[1].name = NAMED;
        n.fitted = s->fitted && (f->x == NONE || f->my_size >= f->size); /* during a round, it enters with its committed size */
        model_emit(x, &n, "the deleted file is restored");
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    struct state now = *(const struct state *)state;
    const struct state *s = &now;

    now.waits_x = now.waits_x && now.f[1].x != NONE;
    now.fitted = now.fitted && really_used(s) < LIMIT;
    check(s, x);
    names(s, off, x);
    if (s->round) {
        struct state n = *s;

        round_end(&n);
        model_emit(x, &n, "another leads, and knows of no round");
    }
    for (unsigned i = 0; i < MOUNTS; i++) {
        struct state n = *s;

        if (s->f[i].mine) {
            holder(s, i, off, x);
        } else if (s->f[i].x == NONE) {
            grant(s, i, off, x);
        } else { /* whatever of its writes had reached the stores */
            for (unsigned size = s->f[i].size; size <= (unsigned)MAX(s->f[i].size, s->f[i].my_size); size++) {
                n = *s;
                n.f[i].size = size;
                release(&n.f[i]);
                model_emit(x, &n, "the size of dead mount %u is recovered: %u", i, size);
            }
        }
    }
}

static void init(void *state)
{
    (void)state; /* two empty files */
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "quota",
                                   .state_size = sizeof(struct state),
                                   .rules = rules,
                                   .n_rules = ARRAY_SIZE(rules),
                                   .init = init,
                                   .expand = expand};

    return model_main(argc, argv, &m);
}
