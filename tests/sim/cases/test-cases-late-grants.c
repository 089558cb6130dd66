/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases in which a reply names a read lease that has already ended at the leader (PROTOCOL 3.2). A client that accepted it would
 * cache data or names without ever being recalled. The grant of a write lease can be as late.
 */
#include <string.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "sim/scene.h"

enum { HOLDER, OTHER };
enum { LATE_MS = 3000, IDLE_MS = 2000, RELEASE_MS = 500 };

static void finish(struct actor *a, int status)
{
    struct scene *s = a->arg;

    s->status = status;
    s->ended = true;
}

static int run(struct scene *s, unsigned client, actor_fn *fn)
{
    s->ended = false;
    actor_new(&s->c->clients[client], fn, s);
    ck_assert(scene_wait(s, &s->ended, 20000));
    return s->status;
}

static struct inode *cached(const struct scene *s)
{
    struct inode *i = inode_find(s->c->clients[HOLDER].tc, s->ino);

    ck_assert_ptr_nonnull(i);
    return i;
}

static struct late_reply {
    uint16_t type;
    uint64_t ms;
    uint64_t id; /* of its request; 0 until it is sent */
    bool repeats; /* New requests of that type are lost too. */
} late[2];
static unsigned n_late;

static uint64_t delays_reply(void *arg, struct sim_node *from, struct sim_node *to, struct buf *head)
{
    const struct sim_node *holder = ((struct scene *)arg)->c->clients[HOLDER].node;
    struct wire_header h;
    struct slice body;

    if (wire_check_frame(slice_of(head->data, head->len), &h, &body) < 0)
        return 0;
    for (struct late_reply *l = late; l < late + n_late; l++) {
        if (h.type == l->type && to == holder && !l->id) {
            l->id = h.id;
            return l->ms * NS_PER_MS;
        }
        if (h.type == l->type && from == holder && (h.id == l->id || l->repeats))
            return UINT64_MAX;
    }
    return 0;
}

/* Starts @fn at the holder, and delays the reply to its request of that @type by @ms. Retransmissions of the request are lost. */
static void start_later(struct scene *s, uint16_t type, actor_fn *fn, uint64_t ms)
{
    struct client *holder = &s->c->clients[HOLDER];

    n_late = s->late ? n_late : 0;
    ck_assert_uint_lt(n_late, ARRAY_SIZE(late));
    late[n_late++] = (struct late_reply){.type = type, .ms = ms};
    holder->tc->link.read_anywhere = false;
    s->late = delays_reply;
    actor_new(holder, fn, s);
    scene_run(s, 20);
    ck_assert_uint_ne(late[n_late - 1].id, 0);
}

static void start_late(struct scene *s, uint16_t type, actor_fn *fn)
{
    start_later(s, type, fn, LATE_MS);
}

/* Waits for that reply, and for any release that it causes. */
static void finish_late(struct scene *s)
{
    ck_assert_uint_eq(s->done, 0);
    for (unsigned ms = 0; !s->done && ms < 2 * LATE_MS; ms += 5)
        scene_run(s, 5);
    ck_assert_uint_eq(s->done, 1);
    scene_run(s, RELEASE_MS);
}

/* ---- files ---- */

/* Fills the file with the letter in scene.n, syncs it and closes it. */
static void writes(struct actor *a)
{
    struct scene *s = a->arg;
    uint8_t data[LEN];
    struct tc_file *f;

    memset(data, (int)s->n, sizeof(data));
    ck_assert(actor_ready(a));
    if (!s->ino) {
        ck_assert_int_eq(a_make(a, INO_ROOT, "f", S_IFREG | 0644, true), 0);
        s->ino = a->ino;
    }
    ck_assert_int_eq(a_open(a, s->ino, TC_OPEN_WRITE, &f), 0);
    ck_assert_int_eq(a_write(a, f, data, LEN, 0, false), 0);
    ck_assert_int_eq(a_fsync(a, f), 0);
    tc_release(a->cl->tc, f);
    finish(a, 0);
}

static void opens(struct actor *a)
{
    struct scene *s = a->arg;

    finish(a, a_open(a, s->ino, TC_OPEN_READ | TC_OPEN_WRITE, &s->f));
}

/* Uses the descriptor of opens() if there is one, because opening the file again could renew the lease. */
static void reads(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *f = s->f;

    if (!f)
        ck_assert_int_eq(a_open(a, s->ino, TC_OPEN_READ, &f), 0);
    ck_assert_int_eq(a_read(a, f, 0, LEN), 0);
    ck_assert_uint_eq(a->len, LEN);
    if (!s->f)
        tc_release(a->cl->tc, f);
    finish(a, a->data[0]);
}

static void fill(struct scene *s, unsigned client, char letter)
{
    s->n = (uint64_t)letter;
    ck_assert_int_eq(run(s, client, writes), 0);
}

static void adds_name(struct actor *a)
{
    finish(a, a_link(a, ((struct scene *)a->arg)->ino, INO_ROOT, "h"));
}

/* Writes a byte in the middle through the descriptor of opens(). */
static void writes_byte(struct actor *a)
{
    struct scene *s = a->arg;

    s->written = a_write(a, s->f, "w", 1, LEN / 2, false) == 0;
}

static void finds_file(struct actor *a)
{
    finish(a, a_lookup(a, INO_ROOT, "f"));
}

static void links_file(struct actor *a)
{
    struct scene *s = a->arg;

    s->done = a_link(a, s->ino, INO_ROOT, "g") == 0;
}

static void looks_up_file(struct actor *a)
{
    ((struct scene *)a->arg)->done = a_lookup(a, INO_ROOT, "f") == 0;
}

static void begin_with_file(struct scene *s)
{
    s->ttl_ms = 10000;
    ck_assert(scene_start(s, 2, NULL));
    fill(s, OTHER, 'a');
    scene_run(s, IDLE_MS);
}

/* The holder caches the file, which has that @letter, and must then see the other client's write. */
static void cache_is_recalled(struct scene *s, char letter)
{
    ck_assert_int_eq(run(s, HOLDER, reads), letter);
    fill(s, OTHER, 'z');
    ck_assert_int_eq(run(s, HOLDER, reads), 'z');
    ck_assert(!s->c->failed);
}

/* The reply to a lookup is late, and the holder writes the file meanwhile. */
static void begin_with_write(struct scene *s)
{
    begin_with_file(s);
    start_late(s, MSG_LOOKUP, looks_up_file);
    fill(s, HOLDER, 'b');
}

START_TEST(grant_arrives_after_a_downgrade)
{
    struct scene s = {0};

    begin_with_write(&s);
    ck_assert_int_eq(run(&s, OTHER, reads), 'b');
    finish_late(&s);
    cache_is_recalled(&s, 'b');
}
END_TEST

START_TEST(grant_arrives_after_a_recalled_write_lease)
{
    struct scene s = {0};

    begin_with_write(&s);
    ck_assert_int_eq(run(&s, HOLDER, opens), 0);
    fill(&s, OTHER, 'c');
    finish_late(&s);
    ck_assert(!(cached(&s)->held & LEASE_S));
    cache_is_recalled(&s, 'c');
}
END_TEST

START_TEST(grant_arrives_after_an_idle_write_lease)
{
    struct scene s = {0};

    begin_with_write(&s);
    scene_run(&s, IDLE_MS);
    ck_assert_uint_eq(cached(&s)->held, 0);
    finish_late(&s);
    ck_assert(!(cached(&s)->held & LEASE_S));
    cache_is_recalled(&s, 'b');
}
END_TEST

/* The reply to the link describes the read lease that the downgrade has left, which the lookup replaces. */
START_TEST(description_arrives_after_a_newer_grant)
{
    struct scene s = {0};

    begin_with_file(&s);
    fill(&s, HOLDER, 'b');
    ck_assert_int_eq(run(&s, OTHER, reads), 'b');
    start_late(&s, MSG_LINK, links_file);
    ck_assert_int_eq(run(&s, HOLDER, finds_file), 0);
    ck_assert(cached(&s)->gcount & GCOUNT_MEMORY);
    finish_late(&s);
    cache_is_recalled(&s, 'b');
}
END_TEST

/* A client gives up the read lease of a closed file when its attributes are recalled, and says so only in the acknowledgement. */
START_TEST(grant_arrives_after_an_acknowledgement)
{
    struct scene s = {0};

    begin_with_file(&s);
    start_late(&s, MSG_LOOKUP, looks_up_file);
    ck_assert_int_eq(run(&s, HOLDER, reads), 'a');
    ck_assert_int_eq(run(&s, OTHER, adds_name), 0);
    ck_assert_uint_eq(cached(&s)->held, 0);
    finish_late(&s);
    ck_assert(!(cached(&s)->held & LEASE_S));
    cache_is_recalled(&s, 'a');
}
END_TEST

START_TEST(grant_arrives_after_a_release)
{
    struct scene s = {0};

    begin_with_file(&s);
    start_late(&s, MSG_LOOKUP, looks_up_file);
    ck_assert_int_eq(run(&s, HOLDER, reads), 'a');
    lease_release(cached(&s)->c, cached(&s));
    finish_late(&s);
    ck_assert(!(cached(&s)->held & LEASE_S));
    cache_is_recalled(&s, 'a');
}
END_TEST

/* The holder learns of its write lease only from the recall. */
START_TEST(grant_arrives_after_an_unknown_write_lease)
{
    struct scene s = {0};

    begin_with_file(&s);
    ck_assert_int_eq(run(&s, HOLDER, opens), 0);
    start_late(&s, MSG_LOOKUP, looks_up_file);
    start_later(&s, MSG_LEASE_GET_X, writes_byte, LATE_MS + 1000);
    fill(&s, OTHER, 'c');
    finish_late(&s);
    ck_assert(!(cached(&s)->held & LEASE_S));
    cache_is_recalled(&s, 'c');
}
END_TEST

static void deletes_file(struct actor *a)
{
    finish(a, a_unlink(a, INO_ROOT, "f", false));
}

/* The write lease ends before its grant arrives after @ms. The holder's open reference must remain. */
static void open_file_outlives_unknown_write_lease(uint64_t ms)
{
    struct scene s = {0};

    begin_with_file(&s);
    ck_assert_int_eq(run(&s, HOLDER, opens), 0);
    start_later(&s, MSG_LEASE_GET_X, writes_byte, ms);
    late[0].repeats = true; /* Another request would bring a new reference. */
    fill(&s, OTHER, 'c');
    ck_assert_int_eq(run(&s, OTHER, deletes_file), 0);
    scene_run(&s, 15000);
    late[0].repeats = false;
    ck_assert(scene_wait(&s, &s.written, 5000));
    ck_assert_int_eq(run(&s, HOLDER, reads), 'c');
    ck_assert(!s.c->failed);
}

START_TEST(open_file_outlives_a_declined_write_lease)
{
    open_file_outlives_unknown_write_lease(100);
}
END_TEST

START_TEST(open_file_outlives_a_disowned_write_lease)
{
    open_file_outlives_unknown_write_lease(8000);
}
END_TEST

/* ---- directories ---- */

static void makes_directory(struct actor *a)
{
    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_make(a, INO_ROOT, "d", S_IFDIR | 0755, true), 0);
    ((struct scene *)a->arg)->ino = a->ino;
    finish(a, a_sync(a));
}

static void lists_late(struct actor *a)
{
    struct scene *s = a->arg;

    s->done = a_list(a, s->ino) == 0;
}

static void creates_until_delegated(struct actor *a)
{
    struct scene *s = a->arg;

    for (char name[] = "A"; cached(s)->own != OWN_HELD; name[0]++) {
        ck_assert_int_le(name[0], 'Z');
        ck_assert_int_eq(a_make(a, s->ino, name, S_IFREG | 0644, true), 0);
    }
    finish(a, a_sync(a));
}

static void looks_up_name(struct actor *a)
{
    finish(a, a_lookup(a, ((struct scene *)a->arg)->ino, "n"));
}

static void creates_name(struct actor *a)
{
    ck_assert_int_eq(a_make(a, ((struct scene *)a->arg)->ino, "n", S_IFREG | 0644, true), 0);
    finish(a, a_sync(a));
}

START_TEST(grant_arrives_after_a_delegation)
{
    struct scene s = {.ttl_ms = 10000, .behind = true};

    ck_assert(scene_start(&s, 2, NULL));
    ck_assert_int_eq(run(&s, OTHER, makes_directory), 0);
    scene_run(&s, 20000); /* A directory that another client has just used is not delegated. */
    ck_assert_int_eq(run(&s, HOLDER, looks_up_name), -TC_E_NOENT);
    start_late(&s, MSG_READDIR, lists_late);
    ck_assert_int_eq(run(&s, HOLDER, creates_until_delegated), 0);
    ck_assert_int_eq(run(&s, HOLDER, looks_up_name), -TC_E_NOENT);
    ck_assert_int_eq(run(&s, OTHER, looks_up_name), -TC_E_NOENT);
    scene_run(&s, 100);
    ck_assert_int_eq(cached(&s)->own, OWN_NONE);
    finish_late(&s);
    ck_assert_int_eq(run(&s, OTHER, creates_name), 0);
    ck_assert_int_eq(run(&s, HOLDER, looks_up_name), 0);
    ck_assert(!s.c->failed);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {grant_arrives_after_a_downgrade, grant_arrives_after_a_recalled_write_lease,
                                  grant_arrives_after_an_idle_write_lease, description_arrives_after_a_newer_grant,
                                  grant_arrives_after_an_acknowledgement, grant_arrives_after_a_release,
                                  grant_arrives_after_an_unknown_write_lease, open_file_outlives_a_declined_write_lease,
                                  open_file_outlives_a_disowned_write_lease, grant_arrives_after_a_delegation};

    return cases_run("late grants", tests, ARRAY_SIZE(tests));
}
