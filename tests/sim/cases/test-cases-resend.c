/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for a client that returns from an outage with unsent metadata operations (PROTOCOL 11.4, 11.9 and 11.14). The holder works
 * in a directory that is delegated to it, and is cut off just before its script runs. The other client then runs a script of its own.
 *
 * A script is a list of shell-like commands, where "put NAME LETTER" fills a file with that letter and "save" also syncs it. The result is a
 * listing, in which a name is followed by "@" after utimes, by the file's letter or a slash, and by its mode if that has changed.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "client/link/link_internal.h"
#include "client/writeback/writeback.h"
#include "common/host/takeover_memory.h"
#include "meta/events/events.h"
#include "sim/scene.h"

enum { HOLDER, OTHER, READER };
enum trouble { NONE, FAILOVER, TAKEOVER, QUOTA, TROUBLES };

#define SETUP "put a a; put b b; put c c; mkdir s; sync"
#define UNCHANGED "a=a b=b c=c s/"
#define MTIME (1000 * NS_PER_S)

static struct run {
    const char *script;
    int status; /* of its first command that failed */
    char listing[256];
} run;

/* Returns the directory of *@path, and leaves its last name there. */
static uint64_t directory(struct actor *a, char **path)
{
    const struct scene *s = a->arg;
    char *slash = strchr(*path, '/');

    if (!slash)
        return s->ino;
    *slash = 0;
    ck_assert_int_eq(a_lookup(a, s->ino, *path), 0);
    *path = slash + 1;
    return a->ino;
}

static int put(struct actor *a, uint64_t dir, const char *name, char letter, bool sync)
{
    uint8_t data[LEN];
    struct tc_file *f = NULL;
    int r = a_lookup(a, dir, name) == 0 ? 0 : a_make(a, dir, name, S_IFREG | 0644, true);

    memset(data, letter, sizeof(data));
    r = r ? r : a_open(a, a->ino, TC_OPEN_WRITE, &f);
    if (r < 0)
        return r;
    r = a_write(a, f, data, LEN, 0, false);
    r = r || !sync ? r : a_fsync(a, f);
    tc_release(a->cl->tc, f);
    return r;
}

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct actor_entry *)a)->name, ((const struct actor_entry *)b)->name);
}

static void describe(struct actor *a, uint64_t dir, const char *name, FILE *out)
{
    struct tc_file *f;
    uint32_t mode;

    ck_assert_int_eq(a_lookup(a, dir, name), 0);
    mode = a->mode;
    (void)fprintf(out, "%s%s%s", ftell(out) ? " " : "", name, a->mtime == MTIME ? "@" : "");
    if (S_ISREG(mode)) {
        ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_READ, &f), 0);
        ck_assert_int_eq(a_read(a, f, 0, LEN), 0);
        (void)fprintf(out, "=%c", a->len == LEN ? a->data[LEN - 1] : '-');
        tc_release(a->cl->tc, f);
    }
    (void)fputs(S_ISDIR(mode) ? "/" : "", out);
    if ((mode & 0777) != (S_ISDIR(mode) ? 0755 : 0644))
        (void)fprintf(out, ":%o", mode & 0777);
}

static int list(struct actor *a, uint64_t dir)
{
    FILE *out = fmemopen(memset(run.listing, 0, sizeof(run.listing)), sizeof(run.listing), "w");

    ck_assert_int_eq(a_list(a, dir), 0);
    if (a->n_entries)
        qsort(a->entries, a->n_entries, sizeof(*a->entries), by_name);
    for (unsigned k = 0; k < a->n_entries; k++)
        describe(a, dir, a->entries[k].name, out);
    return fclose(out);
}

static int command_on_inode(struct actor *a, const char *verb, uint64_t ino, char *arg)
{
    if (!strcmp(verb, "ls"))
        return list(a, ino);
    if (!strcmp(verb, "stat")) /* The lookup has fetched the attributes. */
        return 0;
    if (!strcmp(verb, "chmod"))
        return a_chmod(a, ino, (uint32_t)strtoul(arg, NULL, 8));
    if (!strcmp(verb, "truncate"))
        return a_truncate(a, ino, 0);
    if (!strcmp(verb, "utimes"))
        return a_utimes(a, ino, MTIME);
    ck_assert_str_eq(verb, "ln");
    return a_link(a, ino, ((struct scene *)a->arg)->ino, arg);
}

static int command(struct actor *a, const char *verb, char *name, char *arg)
{
    const uint64_t dir = directory(a, &name);
    int r;

    if (!strcmp(verb, "sync"))
        return a_sync(a);
    if (!strcmp(verb, "put") || !strcmp(verb, "save"))
        return put(a, dir, name, arg[0], verb[0] != 'p');
    if (!strcmp(verb, "mkdir") || !strcmp(verb, "excl"))
        return a_make(a, dir, name, verb[0] == 'm' ? S_IFDIR | 0755 : S_IFREG | 0644, true);
    if (!strcmp(verb, "rm") || !strcmp(verb, "rmdir"))
        return a_unlink(a, dir, name, verb[2] == 'd');
    if (!strcmp(verb, "mv")) {
        const uint64_t to = directory(a, &arg);

        return a_rename(a, dir, name, to, arg, 0);
    }
    while (!strcmp(verb, "await") && a_lookup(a, dir, name) == -TC_E_NOENT)
        actor_sleep(a, NS_PER_MS / 10);
    if (!strcmp(verb, "await"))
        return list(a, dir);
    name += !strcmp(name, ".");
    r = name[0] ? a_lookup(a, dir, name) : 0;
    return r < 0 ? r : command_on_inode(a, verb, name[0] ? a->ino : dir, arg);
}

static void scripted(struct actor *a)
{
    struct scene *s = a->arg;
    char *script = tc_asprintf("%s", run.script), *rest = script;

    ck_assert(actor_ready(a));
    if (!s->ino) {
        ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "d", S_IFDIR | 0755, true), 0);
        s->ino = a->ino;
        actor_sleep(a, 100 * NS_PER_MS); /* It has inode numbers by then. */
    }
    for (const char *line; run.status == 0 && (line = strsep(&rest, ";"));) {
        char verb[16] = "", name[16] = "", arg[16] = "";

        if (sscanf(line, "%15s %15s %15s", verb, name, arg) > 0)
            run.status = command(a, verb, name, arg);
    }
    free(script);
    s->ended = true;
}

static void script_start(struct scene *s, unsigned client, const char *script)
{
    run = (struct run){.script = script};
    s->ended = false;
    actor_new(&s->c->clients[client], scripted, s);
}

static int script_run(struct scene *s, unsigned client, const char *script)
{
    script_start(s, client, script);
    ck_assert_msg(scene_wait(s, &s->ended, 25000), "\"%s\" hangs", script);
    return run.status;
}

static void listing_is(struct scene *s, const char *script, const char *expected)
{
    for (int client = OTHER; client >= HOLDER; client--) {
        ck_assert_int_eq(script_run(s, (unsigned)client, script), 0);
        ck_assert_str_eq(run.listing, expected);
    }
}

static void take_over(struct scene *s)
{
    client_kill(&s->c->clients[HOLDER]);
    client_boot(&s->c->clients[HOLDER]);
}

static void begin_with(struct scene *s, enum trouble trouble, unsigned clients)
{
    struct client *holder;

    s->behind = true;
    ck_assert(scene_start(s, clients, NULL));
    holder = &s->c->clients[HOLDER];
    client_kill(holder);
    ck_assert_int_eq(takeover_mem_open(-1, &holder->keep), 0);
    client_boot(holder);
    scene_run(s, 500);
    if (trouble == QUOTA) {
        cluster_say_quota(s->c, &(struct quota_req){.dir = INO_ROOT, .mask = QUOTA_BYTES, .bytes = UINT64_C(1) << 30});
        scene_run(s, 3000);
    }
    ck_assert_int_eq(script_run(s, HOLDER, SETUP), 0);
}

static void begin(struct scene *s, enum trouble trouble)
{
    begin_with(s, trouble, 2);
}

static void begin_without_write_leases(struct scene *s)
{
    begin(s, NONE);
    scene_run(s, 2000);
    ck_assert_int_eq(script_run(s, HOLDER, "ls"), 0);
}

static void cut_off(struct scene *s, const char *script)
{
    scene_cut(s, HOLDER, true, true, true);
    ck_assert_int_eq(script_run(s, HOLDER, script), 0);
}

static void reconnect(struct scene *s)
{
    scene_cut(s, HOLDER, true, true, false);
    scene_run(s, 5000);
    ck_assert(writeback_idle(s->c->clients[HOLDER].tc));
}

static void find_loss(void *arg, const struct cluster_event *e)
{
    if (e->topic == EVENT_CLIENT && memmem(e->text.p, e->text.n, " lost ", 6))
        (void)snprintf(arg, EVENT_TEXT_MAX + 1, "%.*s", (int)e->text.n, e->text.p);
}

/* @expected is the end of the newest event about a loss, or NULL if there must be none. */
static void event_is(struct scene *s, const char *expected)
{
    char text[EVENT_TEXT_MAX + 1] = "";

    fsm_events(meta_server_fsm(cluster_leader(s->c)->server), find_loss, text);
    ck_assert_str_eq(text[0] ? strchr(strstr(text, " lost "), ':') + 2 : "", expected ? expected : "");
}

static const struct story {
    const char *holder, *other, *result, *lost;
} stories[] = {
    /* Nobody contradicts these. */
    {"mv a x; chmod b 600; rm c; ln b y; utimes s", "", "b=b:600 s@/ x=a y=b:600", NULL},
    {"put n n; chmod n 600; utimes n; mv n m; mkdir t; put t/u u; mv t v", "", "a=a b=b c=c m@=n:600 s/ v/", NULL},
    {"mv a s/a; mv b c; mkdir l; rmdir l", "ls s", "c=b s/", NULL},
    {"chmod a 600; mv b x", "put n n; mv c z; sync", "a=a:600 n=n s/ x=b z=c", NULL},
    {"utimes a; put a n; put b m; utimes b", "", "a=n b@=m c=c s/", NULL},
    /* The other client has held the lock too, although nothing is left of that. */
    {"mkdir lock; chmod a 600", "mkdir lock; rmdir lock", "a=a:600 b=b c=c s/", "create of /d/lock"},
    {"excl lock; mv a x", "excl lock; rm lock", "b=b c=c s/ x=a", "create of /d/lock"},
    {"excl lock; rm lock", "excl lock", "a=a b=b c=c lock=- s/", "create of /d/lock, delete of /d/lock"},
    /* A later change wins, and only the operations that it contradicts are lost. */
    {"chmod a 600; chmod b 600; chmod c 600", "chmod b 640", "a=a:600 b=b:640 c=c:600 s/", "attribute change of /d/b"},
    {"chmod a 600; mv b x; mv c s/c", "chmod a 640", "a=a:640 s/ x=b", "attribute change of /d/a"},
    {"rm a; rm b", "save a z", "a=z c=c s/", "delete of /d/a"},
    {"mv a x; mv b a; mv x y; mkdir t", "save x z", "a=a b=b c=c s/ t/ x=z", "rename of /d/a, rename of /d/b, rename of /d/x"},
    {"put copy a; rm a; mv b c", "save copy z", "a=a b=b c=c copy=z s/", "create of /d/copy, delete of /d/a, rename of /d/b"},
    {"put s/n n; rm s/n; chmod a 600", "chmod s 700", "a=a:600 b=b c=c s/:700", "create of /d/s/n, delete of /d/s/n"},
    {"put t n; mv a a~; mv t a", "excl t; rm t", UNCHANGED, "create of /d/t, rename of /d/a, rename of /d/t"},
    {"rmdir s", "excl s/n", UNCHANGED, "delete of /d/s"},
};

static void tell_story(const struct story *story, enum trouble trouble)
{
    struct scene s = {0};

    begin(&s, trouble);
    cut_off(&s, story->holder);
    ck_assert_int_eq(script_run(&s, OTHER, "ls"), 0);
    ck_assert_str_eq(run.listing, UNCHANGED);
    ck_assert_int_eq(script_run(&s, OTHER, story->other), 0);
    if (trouble == FAILOVER)
        member_kill(cluster_leader(s.c));
    if (trouble == TAKEOVER)
        take_over(&s);
    ck_assert_int_eq(script_run(&s, OTHER, "ls"), 0); /* It caches what is about to change. */
    reconnect(&s);
    if (trouble == TAKEOVER)
        take_over(&s);
    ck_assert_msg(script_run(&s, HOLDER, "sync") == (story->lost ? -TC_E_IO : 0), "%s: %d", story->holder, run.status);
    listing_is(&s, "ls", story->result);
    event_is(&s, story->lost);
    cluster_free(s.c);
}

START_TEST(only_contradicted_operations_are_lost) /* Promise: disconnected-metadata */
{
    for (unsigned k = 0; k < ARRAY_SIZE(stories) * TROUBLES; k++)
        tell_story(&stories[k / TROUBLES], (enum trouble)(k % TROUBLES));
}
END_TEST

/* The next attribute change in the directory fails once, and so does the next fsync, whatever its file. */
START_TEST(lost_chmod_is_reported) /* Promise: disconnected-metadata */
{
    enum { NO_TAKEOVER, BEFORE_LOSS, AFTER_LOSS };

    for (int takeover = NO_TAKEOVER; takeover <= AFTER_LOSS; takeover++) {
        struct scene s = {0};

        begin_without_write_leases(&s);
        cut_off(&s, "chmod a 600");
        ck_assert_int_eq(script_run(&s, OTHER, "chmod a 640"), 0);
        if (takeover == BEFORE_LOSS)
            take_over(&s);
        reconnect(&s);
        if (takeover == AFTER_LOSS)
            take_over(&s);
        ck_assert_int_eq(script_run(&s, HOLDER, "chmod b 600"), -TC_E_IO);
        ck_assert_int_eq(script_run(&s, HOLDER, "chmod b 600"), 0);
        ck_assert_int_eq(script_run(&s, HOLDER, "save s/journal j"), -TC_E_IO);
        ck_assert_int_eq(script_run(&s, HOLDER, "save s/journal j"), 0);
        cluster_free(s.c);
    }
}
END_TEST

/* The file has no lease of its own, and both its old and its new directory were delegated to the holder. */
START_TEST(contradiction_follows_a_move)
{
    struct scene s = {0};

    begin_without_write_leases(&s);
    cut_off(&s, "chmod a 600");
    ck_assert_int_eq(script_run(&s, OTHER, "chmod a 640; mv a s/a"), 0);
    reconnect(&s);
    listing_is(&s, "ls s", "a=a:640");
}
END_TEST

/* The file's create is pending, or its write lease is revoked. A consumer reads it as soon as it has its final name. */
START_TEST(published_file_has_its_data)
{
    /* In the last one, the commit that verifies the lease of the second file has to follow the log. */
    static const char *const scripts[] = {"put s/t n; mv s/t s/n", "put a n; mv a s/n", "put a n; mv a s/n; chmod b 600"};

    for (unsigned k = 0; k < ARRAY_SIZE(scripts) * 2; k++) {
        struct scene s = {0};

        begin(&s, NONE);
        cut_off(&s, scripts[k / 2]);
        ck_assert_int_eq(script_run(&s, OTHER, "ls; ls s"), 0);
        if (k % 2)
            take_over(&s);
        script_start(&s, OTHER, "await s/n");
        reconnect(&s);
        ck_assert(s.ended);
        ck_assert_str_eq(run.listing, "n=n");
        cluster_free(s.c);
    }
}
END_TEST

static void rewrite_and_publish(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert_int_eq(a_lookup(a, s->ino, "a"), 0);
    s->n = a->ino;
    ck_assert_int_eq(a_open(a, s->n, TC_OPEN_WRITE, &s->f), 0);
    ck_assert_int_eq(a_chmod(a, s->n, 0666), 0);
    ck_assert_int_eq(a_truncate(a, s->n, 0), 0);
    ck_assert_int_eq(put(a, s->ino, "a", 'n', false), 0);
    ck_assert_int_eq(command(a, "mv", (char[]){"a"}, (char[]){"s/n"}), 0);
}

/* The commit of the truncation is sent behind the rename, before the client knows that it is cut off. */
START_TEST(earlier_commit_does_not_hold_back_the_data)
{
    struct scene s = {0};

    begin(&s, NONE);
    scene_cut(&s, HOLDER, true, true, true);
    actor_new(&s.c->clients[HOLDER], rewrite_and_publish, &s);
    ck_assert_int_eq(script_run(&s, OTHER, "ls; ls s"), 0);
    ck_assert(inode_find(s.c->clients[HOLDER].tc, s.n)->commit_inflight);
    script_start(&s, OTHER, "await s/n");
    reconnect(&s);
    ck_assert(s.ended);
    ck_assert_str_eq(run.listing, "n=n:666");
}
END_TEST

START_TEST(resending_needs_no_storage_node)
{
    struct scene s = {0};

    begin(&s, NONE);
    cut_off(&s, "chmod a 600; excl n; chmod n 600; mkdir s/t");
    store_kill(&s.c->stores[0]);
    store_kill(&s.c->stores[1]);
    script_start(&s, OTHER, "ls"); /* It waits for the recovery of the first file's size. */
    scene_run(&s, 4000);
    reconnect(&s);
    ck_assert_uint_eq(writeback_losses(s.c->clients[HOLDER].tc), 0);
}
END_TEST

/* Only a file elsewhere is revoked. The END of the delegation leaves a read lease, which the holder returns a little later. */
START_TEST(returned_read_lease_is_not_taken_again)
{
    struct scene s = {0};
    uint64_t dir;

    begin(&s, NONE);
    dir = s.ino;
    s.ino = INO_ROOT;
    ck_assert_int_eq(script_run(&s, HOLDER, "put x x"), 0);
    cut_off(&s, "");
    ck_assert_int_eq(script_run(&s, OTHER, "stat x"), 0);
    s.ino = dir;
    script_start(&s, HOLDER, "sync; excl o; excl n"); /* The first reply names that lease. */
    reconnect(&s);
    ck_assert(s.ended);
    ck_assert_int_eq(script_run(&s, OTHER, "mv n s/m"), 0);
    ck_assert_int_eq(script_run(&s, HOLDER, "stat s/m; stat n"), -TC_E_NOENT);
}
END_TEST

static void keep_open(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert_int_eq(a_lookup(a, s->ino, "a"), 0);
    s->n = a->ino;
    ck_assert_int_eq(a_open(a, s->n, TC_OPEN_READ, &s->f), 0);
}

/* A file was exclusive under an earlier delegation of its directory, which has been evicted since. The other client has the file open. */
START_TEST(exclusivity_does_not_return_after_an_eviction)
{
    struct scene s = {0};
    struct tc_client *c;

    begin(&s, NONE);
    c = s.c->clients[HOLDER].tc;
    actor_new(&s.c->clients[OTHER], keep_open, &s);
    scene_run(&s, 20000);
    ck_assert(evict_is_immediate(c, inode_find(c, s.ino)));
    lease_release(c, inode_find(c, s.ino));
    inode_free(c, inode_find(c, s.ino));
    ck_assert_int_eq(script_run(&s, HOLDER, "excl k; excl l; excl m; excl n; excl o; excl p; sync"), 0);
    ck_assert_int_eq(inode_find(c, s.ino)->own, OWN_HELD);
    ck_assert(!inode_is_exclusive(c, inode_find(c, s.n)));
}
END_TEST

static void chmod_by_number(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert_int_eq(a_chmod(a, s->n, 0600), 0);
}

static void note_number(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert_int_eq(a_lookup(a, s->ino, "n"), 0);
    s->n = a->ino;
}

static void chmod_fails_once(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert(actor_ready(a));
    s->status = a_chmod(a, s->n, 0600);
    ck_assert(s->status == 0 || a_chmod(a, s->n, 0600) == 0);
    s->ended = true;
}

/* As with fchmod, no lookup tells the client in which directory the file is. */
START_TEST(loss_is_reported_without_a_lookup) /* Promise: disconnected-metadata */
{
    /* The write leases are released between the two scripts. */
    static const char *const origins[][2] = {
        {"", "save n n"}, {"", "mkdir n"}, {"", "save s/n n; ln s/n n; rm s/n"}, {"save n n", ""}, {"save s/n n", "ls s; mv s/n n"}};

    for (unsigned k = 0; k < ARRAY_SIZE(origins) * 2; k++) {
        struct scene s = {0};

        begin(&s, NONE);
        ck_assert_int_eq(script_run(&s, HOLDER, origins[k / 2][0]), 0);
        scene_run(&s, 2000);
        ck_assert_int_eq(script_run(&s, HOLDER, origins[k / 2][1]), 0);
        actor_new(&s.c->clients[HOLDER], note_number, &s);
        scene_run(&s, 100);
        cut_off(&s, "mkdir lock");
        ck_assert_int_eq(script_run(&s, OTHER, "mkdir lock"), 0);
        reconnect(&s);
        if (k % 2)
            take_over(&s);
        s.ended = false;
        actor_new(&s.c->clients[HOLDER], chmod_fails_once, &s);
        ck_assert(scene_wait(&s, &s.ended, 10000));
        ck_assert_msg(s.status == -TC_E_IO, "origin %u, takeover %u: %d", k / 2, k % 2, s.status);
        cluster_free(s.c);
    }
}
END_TEST

/* The other client still refers to the file after it has been moved into a directory whose delegation was not revoked. */
START_TEST(moved_file_can_still_be_contradicted)
{
    struct scene s = {0};
    const struct link *link;
    uint64_t settled;

    begin_without_write_leases(&s);
    link = &s.c->clients[HOLDER].tc->link;
    settled = link->settled;
    cut_off(&s, "mv a s/a; mkdir l; chmod s/a 666");
    actor_new(&s.c->clients[OTHER], keep_open, &s);
    scene_run(&s, 3000);
    s.holds[0] = (struct hold){MSG_STREAM, WIRE_REQUEST, NULL, 500 * NS_PER_MS, 1000};
    scene_cut(&s, HOLDER, true, true, false);
    while (link->settled == settled)
        scene_run(&s, 1);
    actor_new(&s.c->clients[OTHER], chmod_by_number, &s);
    reconnect(&s);
    listing_is(&s, "ls s", "a=a:600");
}
END_TEST

/* The call begins during the outage, and would destroy the only copy. */
START_TEST(waiting_overwrite_fails)
{
    for (unsigned k = 0; k < 4; k++) {
        struct scene s = {0};

        begin(&s, NONE);
        cut_off(&s, k % 2 ? "mv a x" : "put x a");
        ck_assert_int_eq(script_run(&s, OTHER, "excl x"), 0);
        script_start(&s, HOLDER, k / 2 ? "put a n" : "truncate a");
        scene_run(&s, 500);
        reconnect(&s);
        ck_assert(s.ended && run.status == -TC_E_IO);
        listing_is(&s, "ls", "a=a b=b c=c s/ x=-");
        cluster_free(s.c);
    }
}
END_TEST

START_TEST(secret_is_lost_with_its_protection) /* Promise: disconnected-metadata */
{
    struct scene s = {0};

    begin(&s, NONE);
    cut_off(&s, "chmod . 700; put s/secret x");
    ck_assert_int_eq(script_run(&s, OTHER, "utimes ."), 0);
    reconnect(&s);
    listing_is(&s, "ls s", "");
}
END_TEST

static void write_after_chmod(struct actor *a)
{
    struct scene *s = a->arg;
    uint8_t data[LEN];

    memset(data, 'x', sizeof(data));
    ck_assert_int_eq(a_lookup(a, s->ino, "a"), 0);
    s->n = a->ino;
    ck_assert_int_eq(a_open(a, s->n, TC_OPEN_WRITE, &s->f), 0);
    ck_assert_int_eq(a_chmod(a, s->n, 0600), 0);
    s->status = a_write(a, s->f, data, LEN, 0, false);
    s->replaced = true;
}

START_TEST(secret_is_written_only_under_its_protection) /* Promise: disconnected-metadata */
{
    for (int contradicted = 0; contradicted < 2; contradicted++) {
        struct scene s = {0};

        begin(&s, NONE);
        scene_cut(&s, HOLDER, true, true, true);
        actor_new(&s.c->clients[HOLDER], write_after_chmod, &s);
        ck_assert_int_eq(script_run(&s, OTHER, contradicted ? "utimes a" : "ls"), 0);
        reconnect(&s);
        listing_is(&s, "ls", contradicted ? "a@=a b=b c=c s/" : "a=x:600 b=b c=c s/");
        ck_assert(s.replaced && s.status == (contradicted ? -TC_E_IO : 0));
        cluster_free(s.c);
    }
}
END_TEST

static void extend(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert_int_eq(a_lookup(a, s->ino, "a"), 0);
    s->n = a->ino;
    ck_assert_int_eq(a_open(a, s->n, TC_OPEN_WRITE, &s->f), 0);
    ck_assert_int_eq(a_write(a, s->f, "x", 1, LEN, false), 0);
}

static void size_by_name(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert_int_eq(a_lookup(a, s->ino, "a"), 0);
    s->done = a->size;
}

static void size_by_number(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert_int_eq(a_getattr(a, s->n), 0);
    s->done = a->size;
}

/* The request is sent before the client knows of the revocation, and answered before it knows that its write is lost. */
START_TEST(discarded_write_does_not_show_in_the_size) /* Promise: same-state */
{
    for (int by_name = 0; by_name < 2; by_name++) {
        struct scene s = {0};

        begin(&s, NONE);
        scene_cut(&s, HOLDER, true, true, true);
        actor_new(&s.c->clients[HOLDER], extend, &s);
        ck_assert_int_eq(script_run(&s, OTHER, "save a z"), 0);
        actor_new(&s.c->clients[HOLDER], by_name ? size_by_name : size_by_number, &s);
        scene_run(&s, 100);
        reconnect(&s);
        ck_assert_uint_eq(s.done, LEN);
        cluster_free(s.c);
    }
}
END_TEST

static void write_after_hiding(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *outside;
    uint8_t data[LEN];
    uint64_t dir;

    memset(data, 'x', sizeof(data));
    ck_assert_int_eq(a_lookup(a, s->ino, "a"), 0);
    ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_WRITE, &outside), 0);
    ck_assert_int_eq(a_lookup(a, s->ino, "s"), 0);
    dir = a->ino;
    ck_assert_int_eq(a_lookup(a, dir, "old"), 0);
    ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_WRITE, &s->f), 0);
    ck_assert_int_eq(a_chmod(a, dir, 0744), 0);
    s->status = a_write(a, s->f, data, LEN, 0, false);
    ck_assert_int_eq(a_write(a, outside, data, LEN, 0, false), 0);
    s->replaced = true;
}

START_TEST(secret_is_written_only_in_a_hidden_directory) /* Promise: disconnected-metadata */
{
    for (int contradicted = 0; contradicted < 2; contradicted++) {
        struct scene s = {0};

        begin(&s, NONE);
        ck_assert_int_eq(script_run(&s, HOLDER, "put s/old o; sync"), 0);
        scene_cut(&s, HOLDER, true, true, true);
        actor_new(&s.c->clients[HOLDER], write_after_hiding, &s);
        ck_assert_int_eq(script_run(&s, OTHER, contradicted ? "utimes s" : "ls s"), 0);
        reconnect(&s);
        listing_is(&s, "ls s", contradicted ? "old=o" : "old=x");
        ck_assert(s.replaced && s.status == (contradicted ? -TC_E_IO : 0));
        cluster_free(s.c);
    }
}
END_TEST

static void delete_a(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert_int_eq(a_unlink(a, s->ino, "a", false), 0);
    s->replaced = true;
}

static void create_a_twice(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert_int_eq(a_make(a, s->ino, "a", S_IFREG | 0644, true), 0);
    ck_assert_int_eq(a_make(a, s->ino, "a", S_IFREG | 0644, true), -TC_E_EXIST);
    while (!s->replaced)
        actor_sleep(a, 10 * NS_PER_MS);
    ck_assert_int_eq(a_lookup(a, s->ino, "a"), 0);
    s->ended = true;
}

/* The refusal drops the cached entry, which would otherwise have shown that the reply to the deletion is outdated. */
START_TEST(late_reply_does_not_hide_a_name)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 1, NULL));
    ck_assert_int_eq(script_run(&s, HOLDER, SETUP "; ls"), 0);
    s.ended = false;
    s.holds[0] = (struct hold){MSG_UNLINK, WIRE_REPLY, s.c->clients[HOLDER].node, 500 * NS_PER_MS, 100};
    actor_new(&s.c->clients[HOLDER], delete_a, &s);
    scene_run(&s, 50);
    actor_new(&s.c->clients[HOLDER], create_a_twice, &s);
    ck_assert(scene_wait(&s, &s.ended, 3000));
}
END_TEST

/* One commit verifies all the write leases after the outage, and follows the operation that is lost. */
START_TEST(loss_leaves_other_leases_alone)
{
    struct scene s = {0};

    begin(&s, NONE);
    ck_assert_int_eq(script_run(&s, HOLDER, "save s/m m; save s/n n"), 0);
    cut_off(&s, "mv a x");
    ck_assert_int_eq(script_run(&s, OTHER, "excl x"), 0);
    reconnect(&s);
    ck_assert_int_eq(script_run(&s, HOLDER, "ls s"), 0);
    ck_assert_str_eq(run.listing, "m=m n=n");
}
END_TEST

/* A deletion that begins while the outcome of the copy before it is unknown waits in the client, and then reports the loss. */
START_TEST(unsent_deletion_fails) /* Promise: disconnected-metadata */
{
    struct scene s = {0};

    begin(&s, NONE);
    cut_off(&s, "put copy a");
    ck_assert_int_eq(script_run(&s, OTHER, "excl copy"), 0);
    s.holds[0] = (struct hold){MSG_STREAM, WIRE_REQUEST, NULL, UINT64_MAX, 1000};
    scene_cut(&s, HOLDER, true, true, false);
    script_start(&s, HOLDER, "rm a");
    scene_run(&s, 2000);
    s.holds[0].times = 0;
    ck_assert(scene_wait(&s, &s.ended, 10000));
    ck_assert_int_eq(run.status, -TC_E_IO);
    listing_is(&s, "ls", "a=a b=b c=c copy=- s/");
}
END_TEST

static void delete_original(struct actor *a)
{
    struct scene *s = a->arg;

    s->status = a_unlink(a, tc_client_root(a->cl->tc), "f", false);
    s->replaced = true;
}

static void make_original(struct actor *a)
{
    ck_assert_int_eq(put(a, tc_client_root(a->cl->tc), "f", 'f', true), 0);
}

static void find_original(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert_int_eq(a_lookup(a, tc_client_root(a->cl->tc), "f"), 0);
    s->written = true;
}

/* The deletion is sent, because its directory is not delegated. It waits at the leader, and must not be applied without the copy. */
START_TEST(waiting_deletion_fails) /* Promise: disconnected-metadata */
{
    struct scene s = {0};

    begin(&s, NONE);
    actor_new(&s.c->clients[OTHER], make_original, &s);
    scene_run(&s, 100);
    cut_off(&s, "put copy f");
    actor_new(&s.c->clients[HOLDER], delete_original, &s);
    ck_assert_int_eq(script_run(&s, OTHER, "excl copy"), 0);
    s.holds[0] = (struct hold){MSG_STREAM, WIRE_REQUEST, NULL, UINT64_MAX, 1000};
    s.holds[1] = (struct hold){MSG_UNLINK, WIRE_REQUEST, cluster_leader(s.c)->node, 0, 1000};
    scene_cut(&s, HOLDER, true, true, false);
    scene_run(&s, 2000);
    ck_assert_uint_lt(s.holds[1].times, 1000);
    ck_assert(!s.replaced);
    s.holds[0].times = 0;
    ck_assert(scene_wait(&s, &s.replaced, 10000));
    ck_assert_int_eq(s.status, -TC_E_FENCED);
    actor_new(&s.c->clients[OTHER], find_original, &s);
    ck_assert(scene_wait(&s, &s.written, 10000));
}
END_TEST

/* The leader does not receive the deletion until another operation is lost too. */
START_TEST(sent_deletion_fails_after_another_loss) /* Promise: disconnected-metadata */
{
    struct scene s = {0};

    begin(&s, NONE);
    actor_new(&s.c->clients[OTHER], make_original, &s);
    scene_run(&s, 100);
    s.holds[0] = (struct hold){MSG_UNLINK, WIRE_REQUEST, NULL, UINT64_MAX, 1000};
    cut_off(&s, "put copy f");
    actor_new(&s.c->clients[HOLDER], delete_original, &s);
    ck_assert_int_eq(script_run(&s, OTHER, "excl copy"), 0);
    reconnect(&s);
    ck_assert_uint_lt(s.holds[0].times, 1000);
    ck_assert_int_eq(script_run(&s, HOLDER, "put s/n n"), 0);
    cut_off(&s, "chmod s/n 600");
    ck_assert_int_eq(script_run(&s, OTHER, "chmod s/n 640"), 0);
    reconnect(&s);
    event_is(&s, "attribute change of /d/s/n");
    s.holds[0].times = 0;
    ck_assert(scene_wait(&s, &s.replaced, 10000));
    ck_assert_int_eq(s.status, -TC_E_FENCED);
}
END_TEST

START_TEST(evicted_client_resends_nothing) /* Promise: disconnected-metadata */
{
    struct scene s = {0};

    begin(&s, NONE);
    cut_off(&s, "mv a x");
    ck_assert_int_eq(script_run(&s, OTHER, "ls"), 0);
    while (cluster_evict(s.c, s.c->clients[HOLDER].tc->link.session) == -TC_E_AGAIN)
        scene_run(&s, 100);
    reconnect(&s);
    ck_assert_int_eq(script_run(&s, HOLDER, "sync"), -TC_E_IO);
    listing_is(&s, "ls", UNCHANGED);
}
END_TEST

/* The holder's mkdir needs a delegation of the other client, whose own resent operation is waiting for a slow reader. */
START_TEST(resending_clients_do_not_wait_for_each_other)
{
    struct scene s = {0};

    begin_with(&s, NONE, 3);
    cut_off(&s, "mkdir s/t; chmod c 600");
    ck_assert_int_eq(script_run(&s, OTHER, "ls; ls s"), 0);
    scene_run(&s, 11000); /* The directory can be delegated again. */
    ck_assert_int_eq(script_run(&s, OTHER, "save b m; excl s/1; excl s/2; excl s/3; excl s/4; excl s/5; sync"), 0);
    scene_run(&s, 100);
    scene_cut(&s, OTHER, true, true, true);
    ck_assert_int_eq(script_run(&s, OTHER, "chmod b 600; mkdir s/u"), 0);
    ck_assert_int_eq(script_run(&s, READER, "stat b"), 0);
    s.holds[0] = (struct hold){MSG_RECALL, WIRE_NOTICE, s.c->clients[READER].node, UINT64_MAX, 1000};
    scene_cut(&s, OTHER, true, true, false);
    while (s.holds[0].times == 1000)
        scene_run(&s, 10);
    scene_cut(&s, HOLDER, true, true, false);
    scene_run(&s, 1500);
    s.holds[0].times = 0;
    reconnect(&s);
    event_is(&s, "create of /d/s/t");
    ck_assert_int_eq(script_run(&s, HOLDER, "sync"), -TC_E_IO);
    ck_assert_int_eq(script_run(&s, OTHER, "sync"), 0);
    listing_is(&s, "ls", "a=a b=m:600 c=c:600 s/");
    listing_is(&s, "ls s", "1=- 2=- 3=- 4=- 5=- u/");
}
END_TEST

START_TEST(next_session_reports_the_loss)
{
    struct scene s = {0};

    begin(&s, NONE);
    cut_off(&s, "mv a x");
    session_ended(&s.c->clients[HOLDER].tc->link);
    ck_assert_int_eq(script_run(&s, OTHER, "ls"), 0);
    reconnect(&s);
    event_is(&s, "rename of /d/a");
    ck_assert_int_eq(script_run(&s, HOLDER, "sync"), -TC_E_IO);
    listing_is(&s, "ls", UNCHANGED);
}
END_TEST

/* The record of a directory holds thousands of changes. Beyond its limit, every operation there counts as contradicted. */
START_TEST(busy_directory) /* Promise: disconnected-metadata */
{
    for (unsigned changes = 2000; changes <= 10000; changes += 8000) {
        struct scene s = {0};
        char *script = NULL;
        size_t len;
        FILE *out = open_memstream(&script, &len);

        for (unsigned k = 0; k < changes; k++)
            (void)fprintf(out, "mkdir %u;", k);
        ck_assert_int_eq(fclose(out), 0);
        begin(&s, NONE);
        cut_off(&s, "mv a x");
        ck_assert_int_eq(script_run(&s, OTHER, script), 0);
        reconnect(&s);
        ck_assert_int_eq(script_run(&s, HOLDER, "sync"), changes == 2000 ? 0 : -TC_E_IO);
        ck_assert_int_eq(script_run(&s, OTHER, changes == 2000 ? "rm x" : "rm a"), 0);
        free(script);
        cluster_free(s.c);
    }
}
END_TEST

START_TEST(fsync_waits_for_earlier_operations) /* Promise: fsync-durable, async-metadata */
{
    struct scene s = {0};

    begin(&s, NONE);
    s.holds[0] = (struct hold){MSG_STREAM, WIRE_REQUEST, NULL, UINT64_MAX, 1000};
    script_start(&s, HOLDER, "mv a s/a; save b j");
    ck_assert(!scene_wait(&s, &s.ended, 1000));
    s.holds[0].times = 0;
    ck_assert(scene_wait(&s, &s.ended, 10000));
    ck_assert_int_eq(run.status, 0);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {only_contradicted_operations_are_lost, lost_chmod_is_reported, loss_leaves_other_leases_alone,
                                  waiting_deletion_fails, evicted_client_resends_nothing, next_session_reports_the_loss, busy_directory,
                                  contradiction_follows_a_move, published_file_has_its_data, resending_needs_no_storage_node,
                                  moved_file_can_still_be_contradicted, waiting_overwrite_fails, secret_is_lost_with_its_protection,
                                  fsync_waits_for_earlier_operations, loss_is_reported_without_a_lookup,
                                  secret_is_written_only_in_a_hidden_directory, returned_read_lease_is_not_taken_again,
                                  secret_is_written_only_under_its_protection, discarded_write_does_not_show_in_the_size,
                                  sent_deletion_fails_after_another_loss, earlier_commit_does_not_hold_back_the_data,
                                  resending_clients_do_not_wait_for_each_other, unsent_deletion_fails,
                                  late_reply_does_not_hide_a_name,
                                  exclusivity_does_not_return_after_an_eviction};

    return cases_run("resend", tests, ARRAY_SIZE(tests));
}
