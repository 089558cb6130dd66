/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulator's workload for clients that are cut off with unsent metadata operations (PROTOCOL 11.9 and 11.14).
 *
 * In each round, an *owner* makes two directories with synced files, and asks the nemesis to cut it off. It then changes each file in one
 * way, and may sync an unrelated file. A *visitor* on another client looks at the files meanwhile, and sometimes changes something. When
 * the owner's log is empty again, it makes one more call in each directory, and looks at the result. The checks are:
 *
 * - A change that was synced, or that the visitor has seen, is never missing afterwards.
 * - A change is lost only with the owner's process or session, or as PROTOCOL 11.9 allows (check_losses.h).
 * - A surviving owner is told of a lost operation in its directory, and by an fsync. It is not told of a loss that cannot have happened.
 * - Buffered data survives the loss of other operations, and a name that the visitor has taken stays the visitor's.
 */
#include "sim/workloads/workload_outages.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "client/writeback/writeback.h"
#include "meta/events/events.h"
#include "sim/nemesis.h"
#include "sim/workload.h"

enum { DIRS = 2, FILES = 4, ITEMS = DIRS * FILES, ROUNDS_MAX = 64, MODE_OLD = 0644, MODE_NEW = 0600 };
enum change { KEEP, CHMOD, RENAME, MOVE, UNLINK, CREATE, WRITE, CHANGES };

static const char *const change_names[CHANGES] = {"content", "chmod", "rename", "move", "unlink", "create", "write"};
static const uint64_t old_data = 0x1111, new_data = 0x2222;

struct item {
    enum change change;
    unsigned dir, new_dir;
    char name[4], new_name[4];
    uint64_t ino;
    struct handle h; /* of a WRITE, while h.f is set */
    bool begun, acknowledged, durable;
    struct attempt attempt; /* of any other change */
    bool taken; /* The visitor has made a symbolic link under the new name, and synced it. */
};

struct round {
    struct client *owner;
    uint32_t life; /* in which the changes began */
    uint64_t begun, deaths, sync_errors;
    uint64_t dirs[DIRS], journal;
    struct item items[ITEMS];
    bool open, visited; /* to a visitor */
    bool told[DIRS];
    bool lost; /* A surviving owner has lost a metadata operation. */
};

struct outages {
    struct round rounds[ROUNDS_MAX];
    unsigned n;
};

/* Returns whether the call has succeeded, and fails the run if no fault explains its error. */
static bool succeeded(struct actor *a, int r)
{
    if (r != 0 && !outcome_unknown(a, r, "outages"))
        cluster_fail(a->c, "outages: %s on client %u: %s", a->doing, a->cl->index, tc_error_name(r));
    return r == 0;
}

static bool survives(const struct round *r)
{
    return r->owner->deaths == r->deaths && !r->owner->doomed;
}

/* The causes of the owner's outages since the changes began. */
static unsigned causes(const struct round *r)
{
    return exposure_of(r->owner->c, r->life, r->begun, UINT64_MAX).causes;
}

static bool adds_name(const struct item *it)
{
    return it->change == RENAME || it->change == MOVE || it->change == CREATE;
}

static bool dir_may_lose(const struct round *r, unsigned dir)
{
    return (causes(r) & OUTAGE_NO_RESEND) || operation_was_lost(r->owner, r->dirs[dir], 0, r->begun, UINT64_MAX);
}

/* ---- looking at a file ---- */

static int read_data(struct actor *a, const struct item *it, bool *ret_changed)
{
    uint64_t data = 0;
    struct handle h;
    int r = handle_open(a, &h, it->ino, TC_OPEN_READ);

    if (r != 0)
        return r;
    r = h.kills == a->cl->kills ? a_read(a, h.f, 0, sizeof data) : ACTOR_KILLED;
    memcpy(&data, a->data, r == 0 ? a->len : 0);
    if (r == 0 && data != old_data && data != new_data)
        cluster_fail(a->c, "outages: client %u reads wrong data from inode %llu", a->cl->index, (unsigned long long)it->ino);
    handle_close(a, &h);
    *ret_changed = data == new_data;
    return r;
}

static int observe(struct actor *a, const struct round *r, const struct item *it, bool *ret_changed)
{
    int status;

    if (it->change == KEEP || it->change == WRITE)
        return read_data(a, it, ret_changed);
    status = a_lookup(a, r->dirs[it->dir], it->change == CREATE ? it->new_name : it->name);
    if (it->change == CHMOD) {
        *ret_changed = (a->mode & 0777) == MODE_NEW;
        return status;
    }
    *ret_changed = it->change == CREATE ? status == 0 && S_ISREG(a->mode) : status == -TC_E_NOENT;
    return status == -TC_E_NOENT ? 0 : status;
}

static void item_fails(struct actor *a, const struct round *r, const struct item *it, const char *what)
{
    cluster_fail(a->c, "outages: the %s of %s (inode %llu in %llu) by client %u %s, as client %u sees", change_names[it->change], it->name,
                 (unsigned long long)it->ino, (unsigned long long)r->dirs[it->dir], r->owner->index, what, a->cl->index);
}

/* Returns true if the change is missing, although it had been acknowledged. */
static bool is_missing(struct actor *a, const struct round *r, struct item *it)
{
    const struct item before = *it;
    bool changed = false;

    if (!succeeded(a, observe(a, r, it, &changed)))
        return false;
    if (changed && !it->begun)
        item_fails(a, r, it, "has appeared by itself");
    if (!changed && before.durable)
        item_fails(a, r, it, "is missing, although it was synced or seen");
    if (!changed && before.acknowledged && survives(r) && !causes(r))
        item_fails(a, r, it, "is missing without an outage");
    it->durable = it->durable || (changed && a->cl != r->owner);
    return !changed && before.acknowledged;
}

/* ---- the visitor ---- */

/* It takes the name that the owner has used, as a lock file would, or changes the same inode, or something else in the directory. */
static void contradict(struct actor *a, const struct round *r, struct item *it)
{
    const uint64_t sync_errors = a->cl->sync_errors;
    int status;

    if (it->change == CHMOD)
        status = a_utimes(a, it->ino, NS_PER_S);
    else
        status = a_symlink(a, r->dirs[it->new_dir], it->new_name, "visitor");
    if (status != -TC_E_EXIST && succeeded(a, status) && succeeded(a, a_fsync_dir(a, r->dirs[it->new_dir])))
        it->taken = adds_name(it) && a->cl->sync_errors == sync_errors;
}

static void visit(struct actor *a, struct round *r)
{
    const uint64_t first = sim_below(&a->rng, ITEMS), n = 1 + sim_below(&a->rng, ITEMS);
    const bool contradicts = sim_below(&a->rng, 3) > 0;

    r->visited = true;
    if (sim_below(&a->rng, 2))
        (void)succeeded(a, a_list(a, r->dirs[first / FILES]));
    for (uint64_t k = first; k < first + n && !a->c->failed; k++) {
        struct item *it = &r->items[k % ITEMS];

        if (is_missing(a, r, it) && contradicts && r->open && sim_below(&a->rng, 2))
            contradict(a, r, it);
    }
}

static void visitor_main(struct actor *a)
{
    struct outages *o = a->arg;

    while (!a->c->failed && !a->c->stopping && actor_ready(a)) {
        for (struct round *r = o->rounds; r < o->rounds + o->n && a->cl->ready; r++) {
            if (r->open && !r->visited && r->owner != a->cl)
                visit(a, r);
        }
        actor_sleep(a, sim_below(&a->rng, 200 * NS_PER_MS));
    }
}

/* ---- the owner ---- */

/* Opens the file, writes to it unless @data is NULL, and syncs it. */
static int sync_file(struct actor *a, uint64_t ino, const uint64_t *data)
{
    struct handle h;
    int r = handle_open(a, &h, ino, TC_OPEN_WRITE);

    if (r != 0)
        return r;
    if (data)
        r = h.kills == a->cl->kills ? a_write(a, h.f, data, sizeof(*data), 0, false) : ACTOR_KILLED;
    if (r == 0)
        r = h.kills == a->cl->kills ? a_fsync(a, h.f) : ACTOR_KILLED;
    handle_close(a, &h);
    return r;
}

static bool make(struct actor *a, uint64_t dir, const char *name, uint32_t mode, uint64_t *out)
{
    const bool made = succeeded(a, a_make(a, dir, name, mode, true));

    *out = a->ino;
    return made;
}

/* An outage makes it give up, so that no report of an earlier loss is left in these directories. */
static bool prepare(struct actor *a, struct round *r, unsigned number)
{
    const uint32_t life = a->cl->life;
    char name[16];
    uint64_t top, spare;
    bool ok;

    (void)snprintf(name, sizeof name, "outage%u", number);
    ok = make(a, INO_ROOT, name, S_IFDIR | 0755, &top) && make(a, top, "journal", S_IFREG | MODE_OLD, &r->journal);
    for (unsigned d = 0; d < DIRS && ok; d++)
        ok = make(a, top, d ? "b" : "a", S_IFDIR | 0755, &r->dirs[d]) && make(a, r->dirs[d], "spare", S_IFREG | MODE_OLD, &spare);
    for (unsigned k = 0; k < ITEMS && ok && a->cl->life == life; k++) {
        struct item *it = &r->items[k];

        *it = (struct item){.change = (enum change)sim_below(&a->rng, CHANGES), .dir = k / FILES, .name = {'f', (char)('0' + k)},
                            .new_name = {'n', (char)('0' + k)}};
        it->new_dir = it->change == MOVE ? !it->dir : it->dir;
        ok = it->change == CREATE ||
             (make(a, r->dirs[it->dir], it->name, S_IFREG | MODE_OLD, &it->ino) && succeeded(a, sync_file(a, it->ino, &old_data)));
    }
    return ok && succeeded(a, a_sync(a)) && a->cl->life == life && !life_may_lose(a->c, life);
}

/* Records an error of a call in the directories @dir and @other as the report of a loss. */
static bool dir_call_succeeded(struct actor *a, struct round *r, unsigned dir, unsigned other, int status)
{
    if (status == -TC_E_IO) {
        r->told[dir] = r->told[other] = true;
        if (survives(r) && !dir_may_lose(r, dir) && !dir_may_lose(r, other) && a->subject.kind != CALL_SYNCS_DIR)
            cluster_fail(a->c, "outages: %s by client %u in %llu reports a loss, although nobody has contradicted it", a->doing,
                         a->cl->index, (unsigned long long)r->dirs[dir]);
    }
    return succeeded(a, status);
}

static int write_buffered(struct actor *a, struct item *it)
{
    const int r = handle_open(a, &it->h, it->ino, TC_OPEN_WRITE);

    if (r != 0) {
        it->h.f = NULL;
        return r;
    }
    return it->h.kills == a->cl->kills ? a_write(a, it->h.f, &new_data, sizeof new_data, 0, false) : ACTOR_KILLED;
}

static void change(struct actor *a, struct round *r, struct item *it)
{
    const uint64_t dir = r->dirs[it->dir];
    int status;

    it->begun = true;
    if (it->change == WRITE) {
        it->acknowledged = dir_call_succeeded(a, r, it->dir, it->dir, write_buffered(a, it));
        return;
    }
    it->attempt = attempt_begin(a);
    if (it->change == CHMOD)
        status = a_chmod(a, it->ino, MODE_NEW);
    else if (it->change == UNLINK)
        status = a_unlink(a, dir, it->name, false);
    else if (it->change == CREATE)
        status = a_make(a, dir, it->new_name, S_IFREG | MODE_OLD, true);
    else
        status = a_rename(a, dir, it->name, r->dirs[it->new_dir], it->new_name, 0);
    attempt_acknowledged(a, &it->attempt);
    it->acknowledged = dir_call_succeeded(a, r, it->dir, it->new_dir, status);
}

/* An fsync of any file covers all earlier metadata operations, unless this or another fsync of the client has reported a loss. */
static bool sync_journal(struct actor *a, struct round *r)
{
    const int status = sync_file(a, r->journal, NULL);

    if (succeeded(a, status) && survives(r) && a->cl->sync_errors == r->sync_errors) {
        for (struct item *it = r->items; it < r->items + ITEMS; it++)
            it->durable = it->durable || (it->acknowledged && it->change != WRITE);
    }
    return status != ACTOR_KILLED;
}

/* Returns false if the call has to be repeated after a takeover. */
static bool probe(struct actor *a, struct round *r, unsigned dir)
{
    const uint64_t how = sim_below(&a->rng, 4);
    int status;

    if (how == 0)
        status = a_fsync_dir(a, r->dirs[dir]);
    else if (how == 1)
        status = a_make(a, r->dirs[dir], "probe", S_IFREG | MODE_OLD, false);
    else if ((status = a_lookup(a, r->dirs[dir], "spare")) == 0)
        status = a_chmod(a, a->ino, MODE_NEW);
    (void)dir_call_succeeded(a, r, dir, dir, status);
    return status != ACTOR_KILLED && status != -TC_E_NOSPC;
}

static void judge(struct actor *a, struct round *r, struct item *it)
{
    const bool taken = it->taken;

    if (is_missing(a, r, it) && survives(r)) {
        if (it->change == WRITE ? !(causes(r) & OUTAGE_DISCARDS) : !attempt_may_be_lost(&it->attempt))
            item_fails(a, r, it, "was lost, although nobody has contradicted it");
        r->lost = r->lost || it->change != WRITE;
        if (it->change != WRITE && !r->told[it->dir])
            item_fails(a, r, it, "was lost, and the next call in its directory has succeeded");
        if (it->change != WRITE && r->owner->sync_errors == r->sync_errors)
            item_fails(a, r, it, "was lost, and no fsync has failed");
    }
    if (taken && succeeded(a, a_lookup(a, r->dirs[it->new_dir], it->new_name)) && !S_ISLNK(a->mode))
        item_fails(a, r, it, "has replaced the visitor's link");
}

/* Waits without a call that could report a loss. */
static void await_empty_log(struct actor *a, const struct round *r)
{
    const struct client *cl = a->cl;

    while (actor_ready(a) && survives(r) && (!writeback_idle(cl->tc) || (cl->outage.causes & ~(unsigned)OUTAGE_FULL) || cl->cut_off)) {
        a->doing = "waiting for its write-back log";
        actor_sleep(a, 7 * NS_PER_MS);
    }
}

static void play(struct actor *a, struct round *r)
{
    const uint64_t first = sim_below(&a->rng, ITEMS);
    const bool syncs = sim_below(&a->rng, 3) == 0;

    r->life = a->cl->life;
    r->begun = sim_now(a->c->s);
    r->deaths = a->cl->deaths;
    r->sync_errors = a->cl->sync_errors;
    ask_for_cut(a, 1);
    for (uint64_t k = first; k < first + ITEMS && survives(r) && !a->c->failed; k++) {
        if (r->items[k % ITEMS].change != KEEP)
            change(a, r, &r->items[k % ITEMS]);
    }
    r->open = true;
    if (syncs)
        (void)sync_journal(a, r);
    await_empty_log(a, r);
    r->open = false;
    for (unsigned dir = 0; dir < DIRS; dir++) {
        while (actor_ready(a) && survives(r) && !probe(a, r, dir))
            actor_sleep(a, 100 * NS_PER_MS);
    }
    while (actor_ready(a) && survives(r) && !sync_journal(a, r))
        continue;
    for (struct item *it = r->items; it < r->items + ITEMS; it++) {
        if (it->h.f)
            handle_close(a, &it->h);
        if (actor_ready(a))
            judge(a, r, it);
    }
}

static void owner_main(struct actor *a)
{
    struct outages *o = a->arg;

    for (;;) {
        struct round *r;

        actor_sleep(a, sim_below(&a->rng, 1500 * NS_PER_MS));
        if (a->c->stopping || !actor_ready(a) || o->n == ROUNDS_MAX)
            return;
        r = &o->rounds[o->n++];
        r->owner = a->cl;
        if (prepare(a, r, o->n))
            play(a, r);
    }
}

struct outages *outages_start(struct cluster *c)
{
    struct outages *o = tc_calloc(1, sizeof(*o));

    for (struct client *cl = c->clients; cl < c->clients + c->opt.n_client; cl++) {
        actor_new(cl, owner_main, o);
        actor_new(cl, visitor_main, o);
    }
    return o;
}

static void find_loss(void *arg, const struct cluster_event *e)
{
    static const char text[] = "acknowledged metadata operation";
    bool *found = arg;

    *found = *found || (e->topic == EVENT_CLIENT && memmem(e->text.p, e->text.n, text, sizeof text - 1));
}

void outages_check_events(struct cluster *c, const struct outages *o)
{
    bool lost = false, found = false;

    for (const struct round *r = o->rounds; r < o->rounds + o->n; r++)
        lost = lost || r->lost;
    if (!lost || c->opt.faults != FAULT_CUT)
        return;
    cluster_run_until(c, sim_now(c->s) + (10 * NS_PER_S));
    fsm_events(meta_server_fsm(cluster_leader(c)->server), find_loss, &found);
    if (!found)
        cluster_fail(c, "outages: no event records the lost operations");
}
