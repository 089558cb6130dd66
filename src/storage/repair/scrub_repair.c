/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Chunks with damaged blocks, each a patient from the moment when anybody found it until it is whole.
 *
 * Each attempt at a repair runs on a fiber, and a patient that waits for its next attempt has none.
 *
 * First the newest that a quorum has is fetched for blocks whose version is still known. What is then left (the version
 * itself was lost, or nobody has it) is settled when the leader says that no writer holds the inode: all that was
 * acknowledged is then on a write quorum, so a version that a read quorum of the others lacks may be forgotten (PROTOCOL 4.9).
 *
 * A chunk with a lost block stays a patient, and is tried again at growing intervals. It becomes whole when the bytes are readable again,
 * or when the file is overwritten, truncated or deleted (PROTOCOL 4.13).
 * If too few replicas vote for an intact version, the operator can accept it, which holds for one attempt.
 *
 * The table of patients is limited, and one sparse file in a gap can have thousands of lost chunks (PROTOCOL 4.15). When the table is full,
 * the file with the most patients therefore gives way to the others.
 */
#include <utlist.h>

#include "common/base/log.h"
#include "common/base/test_rules.h"
#include "common/base/work.h"
#include "common/wire/map_work.h"
#include "storage/background/backoff.h"
#include "storage/background/local_store.h"
#include "storage/chunks/chunk_file_gaps.h"
#include "storage/repair/ino_check.h"
#include "storage/repair/scrub_int.h"

#define HEALS_MAX 4
#define RETRY_MS 500u
#define RETRY_MAX_MS 30000u
#define RETRY_SPACING_MS 10u /* With thousands of lost chunks, the delay grows further, to keep the attempts this far apart. */
#define CHECKPOINT_PAUSE_NS (10 * NS_PER_MS) /* for each chunk that could not be repaired */
#define ACCEPT_NS (10 * NS_PER_S) /* An acceptance must not outlive its command for long, which repeats it as needed. */

struct patient_file {
    uint64_t ino;
    uint32_t n;
    struct patient *patients;
    UT_hash_handle hh;
};

struct patient {
    struct chunk_key key;
    UT_hash_handle hh;
    struct patient_file *file;
    struct patient *prev, *next; /* in file->patients */
    struct scrub *c;
    bool busy;   /* An attempt is running. */
    bool tried;  /* the first step is done */
    bool failed; /* and was not enough */
    bool lost;   /* All replicas have answered since the last corruption, and none could repair it. A later outage does not undo that. */
    bool disturbed; /* More may have become corrupt since the leader was asked, so its answer proves nothing. */
    bool worsened;  /* More has become corrupt since the last heal began, which may not have asked the replicas about it. */
    struct backoff retries;
    struct queue_place place; /* in c->waiting */
    uint64_t accepted_until; /* The operator has accepted the surviving versions for an attempt that starts before this time. */
    struct {            /* What the leader said after the loss. It is void if more may have been lost since. */
        uint64_t epoch; /* No lost version has a higher one. 0: not known */
        uint64_t kept;  /* No higher snapshot sees the history that is in doubt. */
        bool has_kept;
        uint32_t bare;    /* blocks without a version ... */
        uint64_t corrupt; /* ... and the node's count of corrupt blocks, when the leader was last asked */
    } bound;
    struct heal heal;
};

enum { PRIORITY_REQUESTED, PRIORITY_FOUND };

static void schedule(struct patient *p, unsigned priority, uint64_t at)
{
    ASSERT(!p->busy);
    work_queue_put(&p->c->waiting, &p->place, priority, at, env_now(p->c->s->env));
}

/* Adds @step to the totals that the patient counts in. */
static void count_patient(const struct patient *p, int step)
{
    struct scrub *c = p->c;

    if (!c->undecided)
        c->undecided = tc_calloc(c->s->map->pg_count, sizeof(*c->undecided));
    ASSERT(p->key.pg < c->s->map->pg_count);
    if (!p->failed) {
        c->undecided[p->key.pg] += (uint32_t)step;
        return;
    }
    c->n_failed += (uint32_t)step;
    *(p->lost ? &c->n_lost : &c->undecided[p->key.pg]) += (uint32_t)step;
    if (p->lost)
        losses_note_change(c, &p->key, step > 0);
    ASSERT(c->n_lost <= c->n_failed);
}

static void set_lost(struct patient *p, bool lost)
{
    if (p->lost == lost)
        return;
    count_patient(p, -1);
    p->lost = lost;
    count_patient(p, 1);
}

static void patient_free(struct patient *p)
{
    struct patient_file *file = p->file;
    struct scrub *c = p->c;

    ASSERT(c->n_healing >= p->busy && c->n_failed >= p->failed);
    c->n_healing -= p->busy;
    count_patient(p, -1);
    work_queue_remove(&c->waiting, &p->place);
    if (c->losses.at == p)
        c->losses.at = p->hh.next;
    HASH_DEL(c->patients, p);
    DL_DELETE(file->patients, p);
    free(p);
    if (--file->n)
        return;
    c->largest = c->largest == file ? NULL : c->largest;
    HASH_DEL(c->files, file);
    free(file);
}

/* Frees a patient of the largest file, if that has more than @least. The next comparison or scrub finds its chunk again. */
static bool displace(struct scrub *c, uint32_t least)
{
    for (struct patient *p = c->largest && c->largest->n > least ? c->largest->patients : NULL; p; p = p->next) {
        if (!p->busy && env_now(c->s->env) >= p->accepted_until) {
            patient_free(p);
            return true;
        }
    }
    return false;
}

/* Returns NULL if the table is full and the chunk's file has its share of it. A chunk that the operator has @accepted needs no share. */
static struct patient *patient_new(struct scrub *c, const struct chunk_key *key, bool accepted)
{
    struct patient_file *file;
    struct patient *p;

    HASH_FIND(hh, c->files, &key->ino, sizeof(key->ino), file);
    if (file && (!c->largest || file->n > c->largest->n))
        c->largest = file;
    if (HASH_COUNT(c->patients) * sizeof(*p) + HASH_COUNT(c->files) * sizeof(*file) >= c->s->cfg.memory.listings &&
        !displace(c, accepted ? 0 : 1 + (file ? file->n : 0)))
        return NULL;
    HASH_FIND(hh, c->files, &key->ino, sizeof(key->ino), file); /* It may have lost its last patient. */
    if (!file) {
        file = tc_calloc(1, sizeof(*file));
        file->ino = key->ino;
        HASH_ADD(hh, c->files, ino, sizeof(file->ino), file);
    }
    p = tc_calloc(1, sizeof(*p));
    p->key = *key;
    p->c = c;
    p->file = file;
    HASH_ADD(hh, c->patients, key, sizeof(p->key), p);
    DL_APPEND(file->patients, p);
    count_patient(p, 1);
    if (++file->n > (c->largest ? c->largest->n : 0))
        c->largest = file;
    return p;
}

void patients_free(struct scrub *c)
{
    struct patient *p, *tmp;

    HASH_ITER(hh, c->patients, p, tmp)
        patient_free(p);
    work_queue_fini(&c->waiting);
    free(TAKE(c->undecided));
}

static void later(struct patient *p, bool failed)
{
    struct scrub *c = p->c;
    uint64_t now = env_now(c->s->env);
    struct backoff_rule rule = {.first_ms = RETRY_MS};

    ASSERT(p->busy && c->n_healing > 0);
    c->n_healing--;
    p->busy = false;
    if (failed && !p->failed) {
        count_patient(p, -1);
        p->failed = true;
        count_patient(p, 1);
        c->checkpoint_wanted = true; /* The journal does not record corruption, so a crash would hide it until the next scrub. */
        if (p->heal.lost)
            LOG_ERR("storage", "a block is lost or unconfirmed; tercet damaged names the file", "ino=%llu index=%u",
                    (unsigned long long)p->key.ino, p->key.index);
        else
            LOG_WARN("storage", "cannot repair a corrupt chunk yet; check that its other replicas are up", "ino=%llu index=%u",
                     (unsigned long long)p->key.ino, p->key.index);
    }
    rule.max_ms = MAX(RETRY_MAX_MS, c->n_failed * RETRY_SPACING_MS);
    schedule(p, PRIORITY_FOUND, now + (failed ? backoff_fail(&p->retries, rule) : 0));
    env_timer_set(c->s->env, &c->timer, now);
}

static int heal(struct fiber *f, struct patient *p, bool idle, bool clean, bool accepted)
{
    int r;

    p->heal = (struct heal){.s = p->c->s, .key = p->key, .mode = HEAL_LOCAL, .unsettled = !idle, .idle = idle,
                            .clean = idle && clean, .accepted = accepted};
    p->worsened = false;
    r = heal_chunk(f, &p->heal);
    p->tried = true;
    if (r == 0) /* The group still needs a survivor's node, until an administrator has accepted its replica. */
        set_lost(p, p->heal.lost && !p->heal.unconfirmed && !p->worsened);
    return r;
}

/*
 * Clears the unknown blocks and history that can no longer matter to anybody (PROTOCOL 4.13). A trim cannot do so, because it may be older
 * than the version that was lost.
 */
static void clear_obsolete(struct patient *p, const struct ino_check_res *res, bool held)
{
    struct chunk_store *cs = p->c->s->cs;
    const struct wire_u64s *kept = res->kept.n ? &res->kept.items[0].kept : &(struct wire_u64s){0};
    uint64_t size = held ? UINT64_MAX : res->facts.items[0].size, oldest = UINT64_MAX, newest = 0;

    if (!p->bound.epoch)
        p->bound.epoch = res->facts.items[0].epoch;
    for (uint32_t i = 0; i < res->trims.n && p->bound.epoch; i++) {
        if (res->trims.items[i].epoch > p->bound.epoch)
            size = MIN(size, res->trims.items[i].size);
    }
    if (p->bound.bare) {
        chunk_store_clear_beyond(cs, &p->key, size, kept->n > 0);
        return;
    }
    for (uint32_t i = 0; i < kept->n; i++) {
        oldest = MIN(oldest, kept->items[i]);
        newest = MAX(newest, kept->items[i]);
    }
    if (!p->bound.has_kept)
        p->bound.kept = newest;
    p->bound.has_kept = true;
    if (oldest > p->bound.kept)
        chunk_store_compared(cs, &p->key);
}

/* Uses up the operator's acceptance, and returns whether it applies. Reconciliation may itself be waiting for this repair. */
static bool take_acceptance(struct patient *p, bool writer)
{
    bool valid = env_now(p->c->s->env) < p->accepted_until;

    p->accepted_until = 0;
    if (valid && writer)
        LOG_WARN("storage", "cannot accept the surviving replica of a chunk while its file has a writer", "ino=%llu index=%u",
                 (unsigned long long)p->key.ino, p->key.index);
    else if (valid)
        LOG_WARN("storage", "repairing a chunk from its surviving replica, which the operator has accepted", "ino=%llu index=%u",
                 (unsigned long long)p->key.ino, p->key.index);
    return valid && !writer;
}

/* The second step, which needs the leader's word on the inode. The chunk has @bare blocks without a version. */
static void settle(struct fiber *f, struct patient *p, uint32_t bare)
{
    struct chunk_store_stats st;
    struct ino_check_res res;
    bool alive, known, held, writer, clean = false, accepted;

    chunk_store_stats(p->c->s->cs, &st);
    if (st.corrupt != p->bound.corrupt && bare >= p->bound.bare) /* The loss of an index row leaves all blocks without a version. */
        memset(&p->bound, 0, sizeof p->bound);
    p->bound.bare = bare;
    p->bound.corrupt = st.corrupt;
    p->tried = true;
    p->disturbed = false;
    ino_check(f, p->c->s, &p->key.ino, 1, &res);
    alive = res.states.p[0] == INO_ALIVE;
    known = res.held.n == 1 && !p->disturbed;
    held = !known || res.held.p[0];
    writer = held && (!known || res.held.p[0] != HELD_UNRECONCILED);
    if (alive && res.facts.n == 1 && !p->disturbed) {
        clean = res.facts.items[0].clean;
        clear_obsolete(p, &res, held);
    }
    accepted = alive && res.held.n == 1 && !p->disturbed && take_acceptance(p, writer);
    if (res.states.p[0] == INO_DEAD)
        (void)!local_drop(f, p->c->s, p->key); /* After a failure, the chunk stays a patient. */
    else if (alive && (!writer || !TC_RULE(ALIVE_WAITS)))
        (void)heal(f, p, true, clean, accepted);
    else
        p->tried = false; /* a writer may hold it for ever, and the first step may succeed by now */
    if (accepted && p->heal.accepted)
        file_gap_accept(f, p->c->s, &p->key);
}

static int attempt(struct fiber *f, void *patient)
{
    struct patient *p = patient;
    struct scrub *c = p->c;
    uint32_t bare, n = chunk_store_unknown(c->s->cs, &p->key, &bare);
    bool failed = true;

    ASSERT(!p->busy && bare <= n);
    p->busy = true;
    work_queue_remove(&c->waiting, &p->place);
    c->n_healing++;
    if (!p->tried && n > bare)
        failed = heal(f, p, false, false, false) < 0; /* Otherwise the second step follows at once. */
    else if (n > 0)
        settle(f, p, bare);
    if (chunk_store_unknown(c->s->cs, &p->key, NULL)) {
        later(p, failed);
    } else {
        LOG_INFO("storage", "repaired a corrupt chunk", "ino=%llu index=%u", (unsigned long long)p->key.ino, p->key.index);
        c->save_wanted = true;
        patient_free(p);
        env_timer_set(c->s->env, &c->timer, env_now(c->s->env)); /* Another patient may be waiting for its place. */
    }
    return 0;
}

static bool is_ours(struct storage_server *s, const struct chunk_key *key)
{
    return key->pg < s->map->pg_count && map_is_voter(&s->map->pgs[key->pg], s->id.store) && !joined_has_leftovers(s, key->pg);
}

uint32_t patients_count(const struct scrub *c)
{
    return HASH_COUNT(c->patients);
}

/* Each checkpoint adds a table to the index, so they become rarer as more chunks fail. Returns when to call this again. */
static uint64_t checkpoint_failures(struct scrub *c, uint64_t now)
{
    if (c->checkpoint_wanted && now >= c->checkpoint_after) {
        c->checkpoint_wanted = false;
        c->checkpoint_after = now + MIN(c->n_failed * CHECKPOINT_PAUSE_NS, RETRY_MAX_MS * NS_PER_MS);
        chunk_store_checkpoint(c->s->cs);
    }
    return c->checkpoint_wanted ? c->checkpoint_after : UINT64_MAX;
}

uint64_t patients_run(struct scrub *c)
{
    struct storage_server *s = c->s;
    uint64_t now = env_now(s->env), next = checkpoint_failures(c, now);
    const struct work_budget budget = work_budget();

    if (!c->patients)
        return next;
    if (!s->map || !s->map->pgs || !s->registered)
        return now + RETRY_MS * NS_PER_MS;
    while (c->n_healing < HEALS_MAX) {
        struct queue_place *place = work_queue_next(&c->waiting, now);
        struct patient *p;

        if (!place || !work_left(&budget))
            return MIN(next, MAX(now, work_queue_due(&c->waiting)));
        p = container_of(place, struct patient, place);
        work_count(WORK_ITEMS, 1);
        if (!is_ours(s, &p->key))
            patient_free(p); /* it goes, or is filled as a newcomer's */
        else if (fiber_start(&s->fibers, attempt, p) < 0)
            return MIN(next, now + RETRY_MS * NS_PER_MS);
    }
    return next;
}

static struct patient *patient_find(const struct storage_server *s, const struct chunk_key *key)
{
    struct patient *p = NULL;

    if (s->scrub)
        HASH_FIND(hh, s->scrub->patients, key, sizeof(*key), p);
    return p;
}

/* Returns NULL while the node has no map, or if there is no room. The next comparison or scrub then finds the chunk again. */
static struct patient *admit(struct storage_server *s, const struct chunk_key *key, bool accepted)
{
    struct patient *p = patient_find(s, key);
    struct scrub *c = s->scrub;

    if (!p && c && s->map && key->pg < s->map->pg_count)
        p = patient_new(c, key, accepted);
    if (!p)
        return NULL;
    p->disturbed = true;
    p->heal.idle = p->heal.clean = false;
    if (!p->busy && !p->failed) {
        p->tried = false;
        if (!work_queue_has(&p->place)) /* Otherwise it is due already, and keeps its turn. */
            schedule(p, PRIORITY_FOUND, 0);
        env_timer_set(s->env, &c->timer, env_now(s->env));
    }
    c->save_wanted = true;
    return p;
}

void scrub_damaged(struct storage_server *s, const struct chunk_key *key)
{
    (void)admit(s, key, false);
}

static bool is_served(const struct storage_server *s, const struct chunk_key *key)
{
    return s->map && key->pg < s->map->pg_count && s->map->pgs && map_is_c1(&s->map->pgs[key->pg], s->id.store);
}

void scrub_newly_damaged(struct storage_server *s, const struct chunk_key *key)
{
    struct patient *p = patient_find(s, key);

    if (p && !p->heal.recording) {
        p->accepted_until = 0;
        p->heal.accepted = false;
        p->worsened = true;
        p->c->checkpoint_wanted = p->c->checkpoint_wanted || p->failed; /* Only its first failure starts one otherwise. */
        set_lost(p, false);
    }
    p = admit(s, key, false);
    /* A new replica only records what the others have lost. */
    if (p && !p->heal.recording && is_served(s, key) && !chunk_store_is_covering(s->cs))
        losses_note_damage(s, key->ino, key->index, key->index);
}

bool patients_are_acknowledged(struct fiber *f, struct scrub *c)
{
    const struct loss_list *list = &c->losses.list;
    bool all = true;

    for (c->losses.at = c->n_lost ? c->patients : NULL; c->losses.at && all;) {
        const struct patient *p = c->losses.at;

        all = !p->lost || !p->failed || loss_list_overlaps(list, p->key.ino, p->key.index, p->key.index);
        c->losses.at = p->hh.next;
        work_count(WORK_ITEMS, 1);
        all = all && fiber_yield(f) == 0;
    }
    c->losses.at = NULL;
    return all;
}

uint32_t scrub_untried(const struct storage_server *s)
{
    return patients_count(s->scrub) - s->scrub->n_failed;
}

void scrub_list_lagging(const struct storage_server *s, struct lagging *to)
{
    const struct scrub *c = s->scrub;
    const uint32_t n = patients_count(c) > c->n_lost ? s->map->pg_count : 0;

    count_table_pass(n, 0);
    for (uint32_t i = 0; i < n && !to->overflow; i++) {
        if (c->undecided[i])
            lagging_add(to, i);
    }
}

void scrub_retry(struct storage_server *s, const struct chunk_key *key)
{
    struct patient *p = patient_find(s, key);

    if (!p)
        return;
    p->retries = (struct backoff){0};
    if (!p->busy)
        schedule(p, PRIORITY_REQUESTED, 0);
    env_timer_set(s->env, &p->c->timer, env_now(s->env));
}

static void accept_chunk(struct storage_server *s, const struct chunk_id *id)
{
    struct chunk_key key = {map_pg_of(s->map, id->ino, id->index), id->ino, id->index, 0};
    uint64_t now = env_now(s->env);
    struct patient *p;

    if (!map_is_c1(&s->map->pgs[key.pg], s->id.store) || !chunk_store_unknown(s->cs, &key, NULL))
        return;
    p = admit(s, &key, true); /* This also voids an answer that the leader gave before the acceptance. */
    if (!p)
        return;
    p->accepted_until = now + ACCEPT_NS;
    scrub_retry(s, &key); /* An acceptance expires, so it goes ahead of any backlog. */
}

void handle_accept_chunks(struct request *q)
{
    const struct accept_chunks_req *req = &q->u.accept_chunks;
    int r = req->chunks.n > ACCEPT_CHUNKS_MAX ? -TC_E_INVAL : 0;

    for (uint32_t i = 0; r == 0 && i < req->chunks.n; i++)
        accept_chunk(q->s, &req->chunks.items[i]);
    request_reply(q, r, r == 0 ? &empty_msg_schema : NULL, &(struct empty_msg){0}, NULL);
}
