/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests client keys on the metadata servers (PROTOCOL 12): creating, restricting, renewing and revoking them, and when a client without a
 * key is admitted.
 */
#include "meta/fsm/fsm_int.h" /* first: the world has short names */
#include "unit/meta-world.h"

#include <string.h>

#include "common/auth/rights.h"
#include "common/base/log.h"
#include "meta/keys/keys_int.h"

static const struct env_sender server = {.kind = SENDER_SERVER}, none = {0};

static void shows(struct client *c, uint64_t key, uint32_t generation)
{
    sim_node_set_key(c->node, (struct env_sender){.kind = SENDER_CLIENT, .key = key, .generation = generation});
}

/* All servers have the cluster's key. */
static void keyed(void)
{
    for (unsigned i = 0; i < MEMBERS; i++)
        sim_node_set_key(members[i].node, server);
}

static int admin(struct client *c, struct key_admin_req req, struct key_admin_res *res)
{
    int r;

    do
        r = ASK(c, MSG_KEY_ADMIN, key_admin_req, req, key_admin_res, res);
    while (r == -TC_E_AGAIN);
    return r;
}

/* B asks as an operator on a server. Returns the key's number. */
static uint64_t add(const char *name, uint32_t flags)
{
    struct key_admin_req req = {.op = KEY_ADD, .name = wire_str_of(name), .flags = flags};
    struct key_admin_res res;

    sim_node_set_key(B->node, server);
    ck_assert_int_eq(admin(B, req, &res), 0);
    ck_assert(res.has_key);
    ck_assert_uint_eq(res.value.n, ENV_KEY_BYTES);
    ck_assert_uint_eq(res.key.newest, 1);
    return res.key.id;
}

static int change(uint32_t op, const char *name, struct key_admin_res *res)
{
    struct key_admin_req req = {.op = op, .name = wire_str_of(name)};

    return admin(B, req, res);
}

static int plaintext(enum plaintext to, bool force)
{
    struct key_admin_req req = {.op = KEY_PLAINTEXT, .plaintext = to, .force = force};

    return admin(B, req, NULL);
}

static int look(struct client *c)
{
    struct getattr_req req = {.ino = INO_ROOT};

    return ASK(c, MSG_GETATTR, getattr_req, req, entry_res, NULL);
}

static int try_make(struct client *c, const char *name)
{
    struct make_req req = {.parent = INO_ROOT, .name = wire_str_of(name), .mode = S_IFREG | 0644, .excl = true};

    return ASK(c, MSG_MAKE, make_req, req, entry_res, NULL);
}

static int open_session(struct client *c, uint64_t nonce, uint64_t previous, struct session_open_res *res)
{
    struct session_open_req req = {.nonce = nonce, .client = wire_str_of("again"), .previous = previous};
    uint64_t own = c->session;
    int r;

    c->session = 0;
    r = ASK(c, MSG_SESSION_OPEN, session_open_req, req, session_open_res, res);
    c->session = own;
    return r;
}

/* A mount whose session nobody may take any more opens another. */
static void opens_another(struct client *c)
{
    static uint64_t nonce = 2000;
    struct session_open_res open;

    ck_assert_int_eq(look(c), -TC_E_SESSION_UNKNOWN);
    ck_assert_int_eq(open_session(c, ++nonce, c->session, &open), 0);
    c->session = open.session;
    ck_assert_int_eq(look(c), 0);
}

START_TEST(made_used_revoked)
{
    struct key_admin_res res;
    uint64_t key;

    keyed();
    key = add("web1", KEY_WRITE);
    ck_assert_int_eq(change(KEY_ADD, "web1", &res), -TC_E_EXIST);
    ck_assert_int_eq(change(KEY_ADD, "no blanks", &res), -TC_E_INVAL);
    shows(A, key, 1); /* a mount that began without one goes over */
    ck_assert_int_eq(try_make(A, "f"), 0);
    for (unsigned i = 0; i < MEMBERS; i++) { /* what was made is on disk */
        member_kill(i);
        member_start(i);
    }
    ck_assert(sim_run(s, in_ms(5000), has_leader, NULL));
    ck_assert_int_eq(look(A), 0);
    ck_assert_int_eq(change(KEY_REVOKE, "web1", &res), 0);
    ck_assert_uint_eq(res.ended, 1);
    ck_assert_int_eq(look(A), -TC_E_DEADLINE); /* its connection ends with every word */
    sim_node_set_key(A->node, none);
    ck_assert_int_eq(look(A), -TC_E_SESSION_UNKNOWN);
    ck_assert_int_eq(change(KEY_REVOKE, "nobody", &res), -TC_E_NOENT);
    ck_assert_uint_gt(add("web1", KEY_WRITE), key); /* the same name, another key */
}
END_TEST

/* Its locks, leases and late writes are over with the very entry, wherever its mount is. */
START_TEST(ended_with_the_key)
{
    struct key_admin_res res;
    uint64_t key;

    keyed();
    key = add("web1", KEY_WRITE);
    shows(A, key, 1);
    (void)make(A, "f", LEASE_X);
    ck_assert(fsm_session_live(meta_server_fsm(members[leader()].server), A->session));
    ck_assert_int_eq(change(KEY_REVOKE, "web1", &res), 0);
    ck_assert(!fsm_session_live(meta_server_fsm(members[leader()].server), A->session));
}
END_TEST

/* The requests pass the leader's check before the revocation is applied, and follow it in the log. */
START_TEST(no_session_follows_the_revocation)
{
    struct key_admin_req revoke = {.op = KEY_REVOKE, .name = wire_str_of("web1")};
    struct session_open_req open = {.nonce = 3000, .client = wire_str_of("late")};
    struct make_req claim = {.parent = INO_ROOT, .name = wire_str_of("f"), .mode = S_IFREG | 0644};
    struct fsm *f;
    uint64_t key;

    keyed();
    while (meta_server_level(members[leader()].server, LEVEL_NOW) < 0)
        sim_run_until(s, in_ms(100));
    key = add("web1", KEY_WRITE);
    only = leader();
    f = meta_server_fsm(members[only].server);
    for (unsigned i = 0; i < MEMBERS; i++)
        sim_disk_slow(sim_node_disk(members[i].node), SIM_DISK_SYNC, 50 * NS_PER_MS);
    (void)post(B, MSG_KEY_ADMIN, &key_admin_req_schema, &revoke);
    sim_run_until(s, in_ms(10));
    shows(A, key, 1);
    (void)post(A, MSG_MAKE, &make_req_schema, &claim);
    A->session = 0;
    (void)post(A, MSG_SESSION_OPEN, &session_open_req_schema, &open);
    sim_run_until(s, in_ms(1000));
    ck_assert(keys_find(f, key)->revoked && !fsm_keys_revoking(f));
}
END_TEST

START_TEST(renewed)
{
    struct key_admin_res res;
    uint64_t key;

    keyed();
    key = add("web1", KEY_WRITE);
    ck_assert_int_eq(change(KEY_RENEW, "web1", &res), 0);
    ck_assert_uint_eq(res.key.newest, 2);
    shows(A, key, 1);
    ck_assert_int_eq(look(A), 0);
    shows(A, key, 2);
    ck_assert_int_eq(look(A), 0);
    ck_assert_int_eq(change(KEY_FINISH, "web1", &res), 0);
    ck_assert_int_eq(look(A), 0);
    shows(A, key, 1);
    ck_assert_int_eq(look(A), -TC_E_DEADLINE);
}
END_TEST

START_TEST(no_more_than_it_may)
{
    struct session_open_res open;
    uint64_t key;

    keyed();
    key = add("reader", 0);
    shows(A, key, 1);
    opens_another(A); /* that of before may write */
    ck_assert_int_eq(try_make(A, "f"), -TC_E_PERM);
    ck_assert_int_eq(admin(A, (struct key_admin_req){.op = KEY_LIST}, NULL), -TC_E_PERM);
    ck_assert_int_eq(open_session(A, 77, 0, &open), 0);
    ck_assert(open.read_only);
}
END_TEST

/* Its number can be guessed: to others there is no such session. */
START_TEST(sessions_of_others)
{
    uint64_t seq = 1, own = A->session, first, second;
    struct fate_req fate = {.old_session = own, .seqs = {&seq, 1}};
    struct session_open_res open;

    keyed();
    first = add("first", KEY_WRITE);
    second = add("second", KEY_WRITE);
    shows(A, first, 1);
    ck_assert_int_eq(try_make(A, "f"), 0); /* from now on it is the first key's */
    shows(A, second, 1);
    ck_assert_int_eq(look(A), -TC_E_SESSION_UNKNOWN);
    ck_assert_int_eq(open_session(A, 78, A->session, &open), 0); /* it ends no other's */
    own = A->session;
    A->session = open.session;
    ck_assert_int_eq(ASK(A, MSG_FATE, fate_req, fate, fate_res, NULL), -TC_E_FENCED); /* its own is sound */
    A->session = own;
    shows(A, first, 1);
    ck_assert_int_eq(look(A), 0);
    sim_node_set_key(A->node, none);
    ck_assert_int_eq(look(A), -TC_E_SESSION_UNKNOWN);
}
END_TEST

/* One that was opened without a key goes over to the first that names it, but only while anybody could name it. */
START_TEST(sessions_of_nobody)
{
    struct session_open_res open;
    uint64_t old = A->session, first, second;

    keyed();
    first = add("first", KEY_WRITE);
    second = add("second", KEY_WRITE);
    shows(A, first, 1);
    ck_assert_int_eq(look(A), 0); /* it is the first key's from now on, though no entry says so */
    ck_assert_int_eq(open_session(A, 79, 0, &open), 0);
    sim_node_set_key(A->node, none);
    ck_assert_int_eq(open_session(A, 80, 0, &open), 0);
    ck_assert_int_eq(plaintext(PLAINTEXT_NEVER, true), 0);
    member_kill((unsigned)leader()); /* the next one knows it, too */
    ck_assert(sim_run(s, in_ms(5000), has_leader, NULL));
    shows(A, second, 1);
    ck_assert_int_eq(look(A), -TC_E_SESSION_UNKNOWN);
    A->session = open.session;
    ck_assert_int_eq(look(A), -TC_E_SESSION_UNKNOWN);
    A->session = old;
    shows(A, first, 1);
    ck_assert_int_eq(look(A), 0);
}
END_TEST

START_TEST(without_a_key)
{
    struct key_admin_res res;

    keyed();
    ck_assert_int_eq(admin(A, (struct key_admin_req){.op = KEY_ADD, .name = wire_str_of("x")}, NULL), -TC_E_PERM);
    sim_node_set_key(B->node, server);
    ck_assert_int_eq(plaintext(PLAINTEXT_NEVER, false), -TC_E_BUSY); /* A would be cut off */
    ck_assert_int_eq(look(A), 0);
    ck_assert(!sim_node_keys_only(members[0].node));
    ck_assert_int_eq(plaintext(PLAINTEXT_NEVER, true), 0);
    sim_run_until(s, in_ms(200));
    for (unsigned i = 0; i < MEMBERS; i++)
        ck_assert(sim_node_keys_only(members[i].node)); /* nor do they say anything without one */
    ck_assert_int_eq(look(A), -TC_E_PERM);
    shows(A, add("a", KEY_WRITE), 1);
    opens_another(A);
    ck_assert_int_eq(admin(B, (struct key_admin_req){.op = KEY_LIST}, &res), 0);
    ck_assert_uint_eq(res.keys.plaintext, PLAINTEXT_NEVER);
    ck_assert_uint_eq(res.keys.keys.n, 1);
    ck_assert_uint_eq(res.uses.n, 2);
    ck_assert_int_eq(plaintext(PLAINTEXT_EVERYWHERE, false), 0);
    sim_node_set_key(A->node, none);
    sim_run_until(s, in_ms(200));
    ck_assert_int_ne(look(A), -TC_E_PERM);
}
END_TEST

/* Alone it applies nothing of its log, and its store is of before. */
static void restart_one_alone(void)
{
    sim_run_until(s, in_ms(200));
    for (unsigned i = 0; i < MEMBERS; i++)
        member_kill(i);
    member_start(0);
    only = 0;
    sim_run_until(s, in_ms(3000));
}

static void checkpoint_all(void)
{
    sim_run_until(s, in_ms(200));
    for (unsigned i = 0; i < MEMBERS; i++)
        meta_server_checkpoint(members[i].server);
    sim_run_until(s, in_ms(200));
}

static int status_for(struct client *c)
{
    struct status_req req = {0};

    return ASK(c, MSG_STATUS, status_req, req, status_res, NULL);
}

START_TEST(shut_through_a_restart)
{
    struct key_admin_res res;
    uint64_t revoked, good;

    keyed();
    revoked = add("revoked", KEY_WRITE);
    good = add("good", KEY_WRITE);
    checkpoint_all();
    ck_assert_int_eq(change(KEY_REVOKE, "revoked", &res), 0);
    ck_assert_int_eq(plaintext(PLAINTEXT_NEVER, true), 0);
    restart_one_alone();
    ck_assert_uint_eq(fsm_keys(meta_server_fsm(members[0].server))->plaintext, PLAINTEXT_EVERYWHERE);
    ck_assert_int_eq(status_for(A), -TC_E_PERM);
    shows(A, revoked, 1);
    ck_assert_int_eq(status_for(A), -TC_E_DEADLINE);
    shows(A, good, 1);
    ck_assert_int_eq(status_for(A), 0);
}
END_TEST

/* The entry that says whose a session is waits in the log, too: that member must not end the mount. */
START_TEST(session_through_a_restart)
{
    keyed();
    shows(A, add("a", KEY_WRITE), 1);
    ck_assert_int_eq(look(A), 0);
    checkpoint_all();
    ck_assert_int_eq(plaintext(PLAINTEXT_NEVER, true), 0);
    restart_one_alone();
    ck_assert_int_ne(look(A), -TC_E_SESSION_UNKNOWN);
}
END_TEST

/* The leader is alone with the entry when it dies, and the others go on without: that list counts no longer when it hears of them. */
START_TEST(a_list_that_was_never_committed)
{
    struct key_admin_req req = {.op = KEY_REVOKE, .name = wire_str_of("web1")};
    unsigned old = (unsigned)leader();

    keyed();
    shows(A, add("web1", KEY_WRITE), 1);
    for (unsigned i = 1; i < MEMBERS; i++)
        member_kill((old + i) % MEMBERS);
    for (int i = 0; i < 5; i++) /* the entry lies behind all that the others will have */
        (void)post(B, MSG_MAKE, &make_req_schema, &(struct make_req){.parent = INO_ROOT, .name = {&"abcde"[i], 1}, .mode = S_IFREG});
    (void)post(B, MSG_KEY_ADMIN, &key_admin_req_schema, &req);
    sim_run_until(s, in_ms(100));
    member_kill(old);
    member_start(old);
    only = (int)old;
    ck_assert_int_eq(status_for(A), -TC_E_DEADLINE);
    member_kill(old);
    for (unsigned i = 1; i < MEMBERS; i++)
        member_start((old + i) % MEMBERS);
    ck_assert(sim_run(s, in_ms(5000), has_leader, NULL));
    member_start(old);
    sim_run_until(s, in_ms(1000));
    ck_assert_uint_lt(fsm_applied(meta_server_fsm(members[old].server)), members[old].server->keys->ahead_index);
    ck_assert_int_eq(status_for(A), 0);
}
END_TEST

static void note_status(void *arg, struct sim_node *from TC_UNUSED, struct buf *head, struct buf *payload TC_UNUSED)
{
    struct wire_header h;

    if (wire_peek_header(slice_of(head->data, head->len), &h) && h.kind == WIRE_REPLY && h.type == MSG_STATUS)
        *(int *)arg = tc_error_from_wire(h.status);
}

/* The genesis of a dump says what was allowed when that cluster was formatted. */
START_TEST(shut_while_a_dump_is_loaded)
{
    static int status;

    keyed();
    only = leader();
    ck_assert_int_eq(status_for(A), 0);
    meta_server_fsm(members[only].server)->loading = 1;
    ck_assert_int_eq(status_for(A), -TC_E_PERM);
    shows(A, 7, 1); /* which may be in the dump: it is not refused, and waits as for a leader */
    sim_net_set_tap(s, note_status, &status);
    (void)status_for(A);
    ck_assert_int_eq(status, -TC_E_NOT_LEADER);
}
END_TEST

START_TEST(not_shut_while_a_member_is_away)
{
    unsigned away = ((unsigned)leader() + 1) % MEMBERS;

    keyed();
    shows(A, add("a", KEY_WRITE), 1);
    member_kill(away);
    sim_run_until(s, in_ms(11000)); /* nobody has spoken without a key for long */
    ck_assert(look(A) == 0 && look(B) == 0); /* both sessions have a key now */
    ck_assert_int_eq(plaintext(PLAINTEXT_NEVER, false), -TC_E_BUSY);
    member_start(away);
    sim_run_until(s, in_ms(2000));
    ck_assert_int_eq(plaintext(PLAINTEXT_NEVER, false), 0);
}
END_TEST

/* However long their addresses are, there is room to revoke each. */
START_TEST(a_full_list)
{
    static struct key_info many[1100];
    struct cluster_keys l = {.version = 2, .keys = {many, ARRAY_SIZE(many)}, .last = ARRAY_SIZE(many)};
    char from[1024] = "10.0.0.1";
    struct key_admin_res res;

    for (size_t n = strlen(from); n + 10 < sizeof from; n += 9)
        memcpy(from + n, ",10.0.0.1", 10);
    for (unsigned i = 0; i < ARRAY_SIZE(many); i++)
        many[i] = (struct key_info){.id = i + 1, .name = wire_str_of("k"), .newest = 1, .oldest = 1, .from = wire_str_of(from)};
    keyed();
    (void)add("first", 0);
    for (int revoked = 0; revoked < 2; revoked++) {
        for (unsigned i = 0; i < 200; i++)
            many[i].revoked = (uint64_t)revoked;
        ck_assert_int_eq(internal_propose(members[leader()].server, CMD_KEYS, &cluster_keys_schema, &l, NULL, NULL), 0);
        sim_run_until(s, in_ms(500));
        ck_assert_int_eq(change(KEY_ADD, "more", &res), revoked ? 0 : -TC_E_LIMIT);
        ck_assert_int_eq(change(KEY_REVOKE, "k", &res), 0);
        l.version += 2;
    }
}
END_TEST

/* What a stranger says is not looked at: also where it makes no sense he is told that he may not speak, or nothing. */
START_TEST(nonsense_of_strangers)
{
    struct getattr_req getattr = {.ino = INO_ROOT};
    struct wire_header h = {.kind = WIRE_REQUEST, .type = MSG_GETATTR, .id = 12345};

    keyed();
    sim_node_set_key(B->node, server);
    ck_assert_int_eq(plaintext(PLAINTEXT_NEVER, true), 0);
    sim_run_until(s, in_ms(200));
    for (unsigned i = 0; i < MEMBERS; i++) {
        struct buf *b = wire_encode_frame(&h, &getattr_req_schema, &getattr);

        b->data[b->len - 1] ^= 1;
        ck_assert_int_eq(env_send(A->ports[i], 0, b, NULL), 0);
    }
    expect(A, h.id);
    ck_assert_int_eq(await_answer(A, NULL, NULL, 1000), -TC_E_PERM);
}
END_TEST

static bool read_waits(void *arg)
{
    return members[*(unsigned *)arg].server->n_anywhere > 0;
}

/* A read at a member that does not lead waits for the leader; the key may end meanwhile. */
START_TEST(ended_while_it_waits)
{
    struct getattr_req req = {.ctx.anywhere = true, .ino = INO_ROOT};
    unsigned other = ((unsigned)leader() + 1) % MEMBERS;

    keyed();
    sim_node_set_key(B->node, server);
    ck_assert_int_eq(plaintext(PLAINTEXT_NEVER, true), 0);
    shows(A, add("a", 0), 1);
    opens_another(A);
    sim_run_until(s, in_ms(200));
    only = (int)other;
    ck_assert_int_eq(ASK(A, MSG_GETATTR, getattr_req, req, entry_res, NULL), 0);
    expect(A, post(A, MSG_GETATTR, &getattr_req_schema, &req));
    ck_assert(sim_run(s, in_ms(1000), read_waits, &other));
    sim_node_set_key(A->node, none);
    ck_assert_int_eq(await_answer(A, &entry_res_schema, NULL, 1000), -TC_E_PERM);
}
END_TEST

/* Recalls have names in them: none goes to a mount that may no longer speak, also if those of the servers' machines may. */
START_TEST(no_names_in_plaintext)
{
    struct entry_res made;
    struct getattr_req req = {0};

    keyed();
    made = make(A, "f", LEASE_X);
    sim_node_set_key(B->node, server);
    sim_run_until(s, in_ms(200));
    ck_assert_int_eq(plaintext(PLAINTEXT_LOOPBACK, true), 0);
    sim_run_until(s, in_ms(200));
    A->n_recalls = 0;
    req.ino = made.attr.ino;
    expect(B, post(B, MSG_GETATTR, &getattr_req_schema, &req));
    sim_run_until(s, in_ms(1000));
    ck_assert_uint_eq(A->n_recalls, 0);
}
END_TEST

/* What a client calls itself ends on the terminals of operators. */
START_TEST(names_on_terminals)
{
    struct session_open_req req = {.nonce = 77, .client = wire_str_of("web\x1b[2J1:/m\xc3\xbcll\n\xc2\x9b")};
    struct session_open_res opened;
    struct key_admin_res res;
    bool found = false;

    keyed();
    sim_node_set_key(B->node, server);
    A->session = 0;
    ck_assert_int_eq(ASK(A, MSG_SESSION_OPEN, session_open_req, req, session_open_res, &opened), 0);
    ck_assert_int_eq(admin(B, (struct key_admin_req){.op = KEY_LIST}, &res), 0);
    for (uint32_t i = 0; i < res.uses.n; i++) {
        struct wire_str name = res.uses.items[i].client;

        found = found || (name.n == 18 && memcmp(name.p, "web?[2J1:/m\xc3\xbcll???", 18) == 0);
        for (uint32_t k = 0; k < name.n; k++)
            ck_assert_int_ge((unsigned char)name.p[k], ' ');
    }
    ck_assert(found);
}
END_TEST

/* Maps for clients name no keys; those for servers do, or a store would refuse everybody. */
START_TEST(who_is_told)
{
    struct map_get_req req = {0};
    struct cluster_map map;

    keyed();
    shows(A, add("a", KEY_WRITE), 1);
    ck_assert_int_eq(ASK(A, MSG_MAP_GET, map_get_req, req, cluster_map, &map), 0);
    ck_assert(!map.has_keys);
    ck_assert_int_eq(ASK(B, MSG_MAP_GET, map_get_req, req, cluster_map, &map), 0);
    ck_assert(map.has_keys);
    ck_assert_uint_eq(map.keys.keys.n, 1);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("keys");
    TCase *c = tcase_create("keys");
    SRunner *r;

    log_setup(LOG_LEVEL_ERR + 1, 2);
    tcase_add_checked_fixture(c, setup, teardown);
    tcase_set_timeout(c, 60);
    tcase_add_test(c, made_used_revoked);
    tcase_add_test(c, ended_with_the_key);
    tcase_add_test(c, no_session_follows_the_revocation);
    tcase_add_test(c, renewed);
    tcase_add_test(c, no_more_than_it_may);
    tcase_add_test(c, sessions_of_others);
    tcase_add_test(c, sessions_of_nobody);
    tcase_add_test(c, without_a_key);
    tcase_add_test(c, shut_through_a_restart);
    tcase_add_test(c, session_through_a_restart);
    tcase_add_test(c, a_list_that_was_never_committed);
    tcase_add_test(c, shut_while_a_dump_is_loaded);
    tcase_add_test(c, not_shut_while_a_member_is_away);
    tcase_add_test(c, a_full_list);
    tcase_add_test(c, nonsense_of_strangers);
    tcase_add_test(c, ended_while_it_waits);
    tcase_add_test(c, no_names_in_plaintext);
    tcase_add_test(c, names_on_terminals);
    tcase_add_test(c, who_is_told);
    suite_add_tcase(suite, c);
    r = srunner_create(suite);
    srunner_run_all(r, CK_ENV);
    srunner_free(r);
    return 0;
}
