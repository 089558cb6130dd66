/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: an SQLite database and its rollback journals across a restore of the metadata (docs/internals/PROTOCOL.md 1.14).
 *
 * Each transaction creates a journal, writes it, writes the two pages of the database, and deletes the journal. The metadata is saved at
 * any point, and the disaster comes at any later one. The nodes delete the data of deleted journals in order, or keep it for the trash.
 * After the restore, a client opens the database as soon as it can, and applies the journal that it finds.
 *
 * Abstracted: there are no other files, and no transaction lasts a minute. A journal is written in one step.
 *
 * Checked: the client finds a state that once existed. The exception is a transaction that began after the metadata was saved and was
 * interrupted between the two pages, because its journal has no name.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { TRANSACTIONS = 3, PAGES = 2 };
enum { IDLE, CREATED, JOURNALED, HALF_WRITTEN, WRITTEN };
enum { RUNNING, SAVED, RESTORED, JUDGED };

enum {
    OFF_SUCCESSOR = 1 << 0,
    OFF_CURRENT = 1 << 1,
    OFF_WITHHELD = 1 << 2,
};

static const struct model_rule rules[] = {
    {"successor", "a journal is renamed if a file without a name was written between it and the database"},
    {"current", "any other journal stays, even if the database is newer"},
    {"withheld", "clients wait for the verdict"},
};

struct state {
    uint8_t phase;
    uint8_t txn, step;    /* the last transaction that began, counted from 1, and how far it is */
    uint8_t pages[PAGES]; /* the transaction that wrote each */
    uint8_t trimmed;      /* the nodes have deleted the journals up to this one */
    uint8_t saved, named; /* the journal that the saved metadata has, and that clients find; 0: none */
};

static bool has_data(const struct state *s, unsigned journal)
{
    return journal > s->trimmed && (journal < s->txn || (journal == s->txn && s->step != CREATED));
}

static void application(const struct state *s, struct explorer *x)
{
    struct state n = *s;

    if (s->step == IDLE && s->txn == TRANSACTIONS)
        return;
    n.txn += s->step == IDLE;
    n.step = s->step == WRITTEN ? IDLE : s->step + 1;
    if (n.step >= HALF_WRITTEN)
        n.pages[n.step - HALF_WRITTEN] = n.txn;
    model_emit(x, &n, "transaction %u reaches step %u", n.txn, n.step);
}

static void verdict(const struct state *s, unsigned off, struct explorer *x)
{
    const unsigned written = s->pages[0]; /* The database's last write came after that transaction's journal, and before the next one. */
    struct state n = *s;
    bool outdated = (off & OFF_CURRENT) && written >= s->named;

    for (unsigned journal = s->named + 1; journal <= written && !(off & OFF_SUCCESSOR); journal++)
        outdated = outdated || has_data(s, journal);
    n.phase = JUDGED;
    n.named = outdated ? 0 : s->named;
    model_emit(x, &n, "the journal %s", outdated ? "is renamed" : "stays");
}

static void client(const struct state *s, struct explorer *x)
{
    const bool applies = s->named && has_data(s, s->named);

    /* Each transaction changes another two pages, so a journal undoes only its own. */
    if (applies && s->pages[0] > s->named)
        model_violation(x, "the journal of transaction %u is applied to the pages of transaction %u", s->named, s->pages[0]);
    else if (!applies && s->pages[0] != s->pages[1] && s->saved == s->txn)
        model_violation(x, "the interrupted transaction %u is not rolled back", s->txn);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n = *s;

    if (s->phase == JUDGED || (s->phase == RESTORED && (off & OFF_WITHHELD)))
        client(s, x);
    if (s->phase == RESTORED)
        verdict(s, off, x);
    if (s->phase >= RESTORED)
        return;
    application(s, x);
    n.phase++;
    if (s->phase == RUNNING)
        n.named = n.saved = s->step == IDLE ? 0 : s->txn;
    model_emit(x, &n, s->phase == RUNNING ? "the metadata is saved" : "the metadata is lost and restored");
    n = *s;
    if (++n.trimmed < s->txn + (s->step == IDLE))
        model_emit(x, &n, "the nodes delete journal %u", n.trimmed);
}

static void init(void *state)
{
    ((struct state *)state)->phase = RUNNING;
}

int main(int argc, char **argv)
{
    static const struct model m = {
        .name = "journal", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules),
        .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
