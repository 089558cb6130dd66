/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rotating delegations: the client's side of taking turns at a directory in which several clients create files (PROTOCOL 11.15).
 *
 * A client that creates file after file through the leader, without an fsync, starts to ask for turns. From then on, any call that would
 * ask the leader about the directory waits for a turn instead. The holder keeps the delegation while it is busy, for as long as the recall
 * allows (hold_time.h). It stops asking when it stops creating, or when its turns complete too little to pay for their two log entries.
 *
 * Each grant brings the hashes of the names that were added since the last one. They are collected in a Bloom filter, which answers the
 * lookup that precedes each create.
 */
#include "client/writeback/delegation_turns.h"

#include <xxhash.h>

#include "client/writeback/bloom_filter.h"
#include "client/writeback/writeback_internal.h"

#define DIRECTORIES 4u
#define NAMES_QUIET_NS NS_PER_S
#define FILTER_BYTES (256u << 10) /* With 100,000 names, one lookup in 1000 still goes to the leader. */

struct turn {
    uint64_t dir;
    uint64_t used_at; /* of the last create or grant */
    unsigned streak;  /* creates through the leader in quick succession */
    bool taking;
    bool granted; /* The last request was granted, and @changes counts what its turn has completed. */
    unsigned changes, poor;
    uint64_t ask_at, retry;
    uint64_t log_id, log_position;
    struct bloom_filter *names; /* the hashes in that log, up to that position */
};

static struct turn *turn_find(struct tc_client *c, uint64_t dir)
{
    for (unsigned k = 0; c->writeback && c->writeback->turns && k < DIRECTORIES; k++) {
        if (c->writeback->turns[k].dir == dir)
            return &c->writeback->turns[k];
    }
    return NULL;
}

/* Takes the place of the directory that has been unused for longest. */
static struct turn *turn_new(struct tc_client *c, uint64_t dir)
{
    struct writeback *s = c->writeback;
    struct inode *old;
    struct turn *t;

    if (!s->turns)
        s->turns = tc_calloc(DIRECTORIES, sizeof(*s->turns));
    t = s->turns;
    for (unsigned k = 1; k < DIRECTORIES; k++)
        t = s->turns[k].used_at < t->used_at ? &s->turns[k] : t;
    old = t->dir ? inode_find(c, t->dir) : NULL;
    if (old && old->dir)
        old->dir->logged = false;
    free(t->names);
    *t = (struct turn){.dir = dir};
    return t;
}

void turns_fini(struct tc_client *c)
{
    for (unsigned k = 0; c->writeback->turns && k < DIRECTORIES; k++)
        free(c->writeback->turns[k].names);
    free(c->writeback->turns);
}

/* ---- whether to take turns ---- */

static bool is_taking(const struct tc_client *c, const struct turn *t)
{
    return t && t->taking && env_now(c->env) < t->used_at + ROTATION_IDLE_NS;
}

bool turns_taken(struct tc_client *c, const struct inode *d)
{
    return is_taking(c, turn_find(c, d->ino));
}

void turn_changed(struct tc_client *c, struct inode *d, uint16_t type, bool here)
{
    struct turn *t = turn_find(c, d->ino);
    uint64_t now = env_now(c->env);

    if (!t && (here || type != MSG_MAKE || c->link.level < LEVEL_SAFEGUARDS))
        return;
    if (!t)
        t = turn_new(c, d->ino);
    t->changes += here;
    if (!here && (type != MSG_MAKE || now >= t->used_at + ROTATION_STREAK_GAP_NS))
        t->streak = 0;
    if (type != MSG_MAKE)
        return;
    t->streak += !here;
    t->taking = is_taking(c, t) || t->streak >= ROTATION_STREAK_MIN;
    t->used_at = now;
}

/* A client that waits for the disks would keep the others waiting too. */
void turns_synced(struct tc_client *c)
{
    for (unsigned k = 0; c->writeback && c->writeback->turns && k < DIRECTORIES; k++)
        c->writeback->turns[k].streak = 0;
}

/* ---- a turn ---- */

bool turn_ends_soon(struct tc_client *c)
{
    for (unsigned k = 0; c->writeback->turns && k < DIRECTORIES; k++) {
        const struct inode *d = c->writeback->turns[k].granted ? inode_find(c, c->writeback->turns[k].dir) : NULL;

        if (d && d->deferred)
            return true;
    }
    return false;
}

static bool turn_was_worthwhile(struct tc_client *c, struct turn *t)
{
    if (t->granted)
        t->poor = t->changes < ROTATION_CHANGES_MIN ? t->poor + 1 : 0;
    t->granted = false;
    if (t->poor < ROTATION_POOR_MAX)
        return true;
    t->poor = t->streak = 0;
    t->taking = false;
    t->ask_at = env_now(c->env) + ROTATION_POOR_PAUSE_NS;
    return false;
}

bool turn_is_due(struct tc_client *c, const struct inode *d)
{
    return env_now(c->env) >= turn_find(c, d->ino)->ask_at && !d->claiming && d->attr.nlink > 0 && writeback_ready(c);
}

bool turn_asks(struct tc_client *c, struct inode *d, struct name_log *ret_known)
{
    struct turn *t = turn_find(c, d->ino);

    if (!turn_was_worthwhile(c, t))
        return false;
    /* Each turn would end with the revocation of the cached entries. */
    d->dentries.quiet_until = MAX(d->dentries.quiet_until, env_now(c->env) + NAMES_QUIET_NS);
    *ret_known = (struct name_log){.id = t->log_id, .position = t->log_position};
    return true;
}

/* Returns false if the filter does not have the whole log afterwards. */
static bool log_take(struct turn *t, const struct name_log *log)
{
    uint64_t from = log->position - log->hashes.n;

    if (!log->id || log->hashes.n > log->position || from > (log->id == t->log_id ? t->log_position : 0))
        return false;
    if (log->id != t->log_id) {
        free(t->names);
        t->names = bloom_filter_new(FILTER_BYTES);
    }
    for (uint32_t k = 0; k < log->hashes.n; k++)
        bloom_filter_add(t->names, (const char *)&log->hashes.items[k], sizeof(uint64_t));
    t->log_id = log->id;
    t->log_position = log->position;
    return true;
}

void turn_answered(struct tc_client *c, struct inode *d, const struct entry_res *res)
{
    struct turn *t = turn_find(c, d->ino);
    uint64_t now = env_now(c->env);

    if (!t)
        return;
    if (!res) {
        t->retry = MIN(MAX(2 * t->retry, ROTATION_RETRY_MIN_NS), ROTATION_RETRY_MAX_NS);
        t->ask_at = now + t->retry;
        return;
    }
    t->granted = true;
    t->changes = 0;
    t->retry = 0;
    t->used_at = now;
    /* The reply to a later change of our own may have overtaken this one, and its name has then been forgotten. */
    dir_of(d)->logged = res->has_names && log_take(t, &res->names) && d->min_change == res->attr.change;
    d->hold.used = now + ROTATION_WAKE_UP_NS; /* The recall for the next turn follows at once, before anything has been done in this one. */
    d->hold.streak = MAX(d->hold.streak, 2u);
}

bool turn_excludes_name(struct tc_client *c, const struct inode *d, const char *name)
{
    const struct turn *t = turn_find(c, d->ino);
    uint64_t hash = XXH3_64bits(name, strlen(name));

    return bloom_filter_excludes(t->names, (const char *)&hash, sizeof(hash));
}
