/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: the versions of one key, which gateways and a mount change at the same time (PROTOCOL 20).
 *
 * Versioning has just been enabled. The key has an uploaded file, and the mount still holds the delegation of a directory above it. The
 * mount writes under a write lease without asking anyone, and with that lease it can also link the file elsewhere. A gateway writes a
 * temporary file under a write lease, and may die at any time, after which the content of a file that it holds is in doubt.
 *
 * Abstracted: each request is one log entry that is applied at most once (2.1), so a lost or late message is a step that is never taken,
 * or taken later. A version's content is either intact or changed.
 *
 * Checked: the newest row is a delete marker or the file at the path, no other row has a name, and no version is lost or changed unless a
 * request has named it.
 */
#include <string.h>

#include "common/base/base.h"
#include "model/explore.h"

#define ROWS 5

enum { OFF_MARKER = 1, OFF_CLONE = 2, OFF_LEASE = 4, OFF_ADOPT = 8, OFF_LINKS = 16, OFF_DELEGATION = 32, OFF_NULL = 64 };

static const struct model_rule rules[] = {
    {"marker", "a mount that deletes a version adds a marker"},
    {"clone", "the grant of a write lease gives the row a clone"},
    {"lease", "a file gets a row only while it has no write lease"},
    {"adopt", "a file without a row gets one before the marker below it is deleted"},
    {"links", "the row of a file with another name gets a clone"},
    {"delegation", "a row is added only while no directory above the key is delegated"},
    {"null", "a file from before versioning gets its row before a mount changes it"},
};

enum { EXISTS = 1, LEASED = 2, LINKED = 4, AT_PATH = 8, PREDATES = 16 }; /* the state of an inode; a marker has none of these */

struct state {
    uint8_t rows[ROWS + 2], n; /* oldest first */
    uint8_t file;              /* the file at the path, if it has no row */
    uint8_t delegated;
};

static bool has_current_row(const struct state *s)
{
    return s->n && (s->rows[s->n - 1] & AT_PATH);
}

static void emit(struct state s, struct explorer *x, const char *what)
{
    for (unsigned i = 0; i < s.n; i++) {
        if (s.rows[i] & LEASED)
            model_violation(x, "%s, and the lease holder changes a version or dies with it", what);
        if (s.rows[i] & LINKED)
            model_violation(x, "%s, and a version has a name that its row does not know", what);
        if (s.rows[i] && !!(s.rows[i] & AT_PATH) != (i + 1 == s.n))
            model_violation(x, "%s, and the newest row is neither a marker nor the file at the path", what);
    }
    if (s.n <= ROWS)
        model_emit(x, &s, "%s", what);
}

/* Returns false if the entry is refused. */
static bool adopt(struct state *s, unsigned off)
{
    if ((s->delegated && !(off & OFF_DELEGATION)) || ((s->file & LEASED) && !(off & OFF_LEASE)))
        return false;
    if (s->file)
        s->rows[s->n++] = (uint8_t)((s->file & ~(PREDATES | (off & OFF_LINKS ? 0 : LINKED))) | AT_PATH);
    s->file = 0;
    return true;
}

static void supersede(struct state s, uint8_t row, unsigned off, struct explorer *x, const char *what)
{
    if (!adopt(&s, off))
        return;
    if (s.n)
        s.rows[s.n - 1] &= (uint8_t)~AT_PATH;
    s.rows[s.n++] = row;
    emit(s, x, what);
}

static void drop(struct state s, unsigned i, unsigned off, struct explorer *x)
{
    const bool uncovers = i + 1 == s.n && i > 0 && s.rows[i - 1];

    if (uncovers && s.file && !(off & OFF_ADOPT) && ((s.file & LINKED) || !adopt(&s, off)))
        return;
    memmove(&s.rows[i], &s.rows[i + 1], s.n - i);
    s.n--;
    if (s.n && s.rows[s.n - 1] && !s.file)
        s.rows[s.n - 1] |= AT_PATH;
    emit(s, x, "a gateway deletes a version");
}

static void mount_changes(struct state s, bool writes, unsigned off, struct explorer *x)
{
    if (s.file == (EXISTS | PREDATES) && !s.delegated && ((off & OFF_NULL) || !adopt(&s, off)))
        model_violation(x, "the mount destroys an object that was uploaded before versioning");
    if (has_current_row(&s) && writes && (off & OFF_CLONE)) {
        s.rows[s.n - 1] |= LEASED;
    } else if (has_current_row(&s)) {
        s.rows[s.n - 1] &= (uint8_t)~AT_PATH;
        s.n += !(off & OFF_MARKER);
    }
    s.file = writes ? (uint8_t)((s.file & LINKED) | EXISTS | LEASED) : 0;
    emit(s, x, writes ? "the mount gets the write lease, or creates the file" : "the mount deletes or renames the file");
}

/* A rollback or a gateway's move asks for this, and the write-once queue does it by itself. */
static void keep(struct state s, unsigned off, struct explorer *x)
{
    if (!(s.file & LINKED) && adopt(&s, off))
        emit(s, x, "the file at the path is kept as a version");
}

static void mount_acts_alone(const struct state *s, struct explorer *x)
{
    struct state n = *s;

    n.file &= (uint8_t)~LEASED;
    emit(n, x, "the write lease ends");
    n.file = s->file | (s->file & LEASED ? LINKED : 0);
    emit(n, x, "the lease holder links the file into a directory of its own");
    if (!s->delegated)
        return;
    n = *s;
    n.delegated = 0;
    emit(n, x, "the delegation ends");
    n.file = 0;
    if (n.n)
        n.rows[n.n - 1] &= (uint8_t)~AT_PATH;
    emit(n, x, "the holder of the delegation renames a directory above the key");
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    supersede(*s, EXISTS | AT_PATH | (off & OFF_LEASE ? LEASED : 0), off, x, "a gateway uploads");
    supersede(*s, 0, off, x, "a gateway deletes the key");
    for (unsigned i = 0; i < s->n; i++)
        drop(*s, i, off, x);
    keep(*s, off, x);
    mount_changes(*s, true, off, x);
    mount_changes(*s, false, off, x);
    mount_acts_alone(s, x);
}

static void init(void *state)
{
    *(struct state *)state = (struct state){.file = EXISTS | PREDATES, .delegated = 1};
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "versions", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules),
                                   .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
