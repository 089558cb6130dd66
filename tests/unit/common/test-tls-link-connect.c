/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the connecting side of an encrypted connection, against a peer that the test plays by hand. The cases check what the port sends and
 * reports when the peer dies or restarts, when the cluster key is replaced, and when plaintext is no longer allowed.
 */
#include <check.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <sodium.h>

#include "common/auth/rights.h"
#include "unit/common/link-end.h"

#define ONE SECRET_ONE
#define TWO "tercet-server 2 AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAI\n"
#define OTHER "tercet-server 1 AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAI\n" /* made after all copies were lost */

static struct net_port *port;
static struct secure *tls;
static uint8_t id[16]; /* of the port's connection */
static int id_len;
static uint64_t conn; /* of the last handshake */

static void on_message(void *arg TC_UNUSED, uint64_t peer TC_UNUSED, struct buf *head TC_UNUSED, struct buf *payload TC_UNUSED)
{
}

/* What the port said next; NULL: nothing. */
static struct buf *hear(void)
{
    uint8_t data[4096];
    int n = -1;

    for (int i = 0; i < 40 && n < 0; i++) {
        n = zmq_recv(other_end, id, sizeof id, ZMQ_DONTWAIT);
        if (n < 0)
            pass();
    }
    if (n < 0)
        return NULL;
    id_len = n;
    n = zmq_recv(other_end, data, sizeof data, 0);
    ck_assert_int_ge(n, 0);
    return buf_copy(data, (uint32_t)n);
}

static void say(struct buf *b)
{
    ck_assert_int_eq(zmq_send(other_end, id, (size_t)id_len, ZMQ_SNDMORE), id_len);
    ck_assert_int_eq(zmq_send(other_end, b->data, b->len, 0), (int)b->len);
    buf_unref(b);
}

/* Take what comes next of a handshake, and answer it. The port may begin another before that. */
static enum secure_state answer(void)
{
    struct buf *b = hear(), *out;
    struct link_head h;
    enum secure_state r;

    ck_assert(b && link_read(b, &h) && (h.kind == FRAME_HELLO || h.kind == FRAME_TLS));
    if (h.kind == FRAME_HELLO) {
        secure_free(tls);
        tls = secure_new(home, false);
        conn = h.conn;
    }
    r = secure_handshake(tls, h.in, 0, &out);
    if (out)
        say(link_frame(FRAME_TLS, h.conn, out->data, out->len));
    buf_unref(out);
    buf_unref(b);
    return r;
}

static void shake(void)
{
    enum secure_state r = SECURE_HANDSHAKING;

    for (int i = 0; i < 10 && r != SECURE_READY; i++)
        r = answer();
    ck_assert_int_eq(r, SECURE_READY);
}

static void send_text(const char *text)
{
    (void)env_send(port, 0, buf_copy(text, (uint32_t)strlen(text)), NULL);
}

/* Of all that comes within half a second: is there a message, with a key or without? */
static bool said_something(void)
{
    bool r = false;

    for (int i = 0; i < 10; i++) {
        uint8_t data[4096];
        struct link_head h;
        int n;

        pass();
        while (zmq_recv(other_end, id, sizeof id, ZMQ_DONTWAIT) >= 0) {
            struct buf *b;

            n = zmq_recv(other_end, data, sizeof data, 0);
            b = buf_copy(data, (uint32_t)n);
            r = r || !link_read(b, &h) || h.kind == FRAME_MESSAGE;
            buf_unref(b);
        }
    }
    return r;
}

/* Another end, and a port to it by the address @host. */
static void connect_by(const char *host)
{
    char endpoint[256], by[256];
    size_t len = sizeof endpoint;
    int linger = 1000;

    other_end = zmq_socket(context, ZMQ_ROUTER);
    ck_assert_int_eq(zmq_setsockopt(other_end, ZMQ_LINGER, &linger, sizeof linger), 0);
    ck_assert_int_eq(zmq_bind(other_end, "tcp://127.0.0.1:*"), 0);
    ck_assert_int_eq(zmq_getsockopt(other_end, ZMQ_LAST_ENDPOINT, endpoint, &len), 0);
    snprintf(by, sizeof by, "tcp://%s%s", host, strrchr(endpoint, ':'));
    ck_assert_int_eq(env_connect(env, by, on_message, NULL, &port), 0);
}

static void connect_one(void)
{
    connect_by("127.0.0.1");
}

static void setup(void)
{
    link_begin(ONE);
    secure_context_set_keys(home, own_key());
    connect_one();
}

static void teardown(void)
{
    env_port_close(port);
    tls = secure_free(tls);
    link_end();
}

/* Several messages wait for the handshake, and the other end dies in the middle of it. */
START_TEST(dies_while_shaking)
{
    send_text("one");
    send_text("two");
    send_text("three");
    ck_assert_int_eq(answer(), SECURE_HANDSHAKING);
    (void)zmq_close(other_end);
    other_end = NULL;
    (void)usleep(200000); /* the answer is there, and the connection is gone, before the port looks */
    pass();
    send_text("four");
    pass();
}
END_TEST

static unsigned resets;

static void resend(void *arg TC_UNUSED)
{
    resets++;
    send_text("again");
}

/* A restarted server answers every message with RESET. The owner is told once, and what it sends then goes over the new connection. */
START_TEST(reset_is_reported)
{
    port->on_reset = resend;
    send_text("one");
    shake();
    ck_assert(said_something());
    ck_assert_uint_eq(resets, 0);
    say(link_frame(FRAME_RESET, conn, NULL, 0));
    say(link_frame(FRAME_RESET, conn, NULL, 0));
    shake();
    ck_assert(said_something());
    ck_assert_uint_eq(resets, 1);
}
END_TEST

/* A send fails because the server is gone. It will never send a RESET for this connection, so the owner is told now. */
START_TEST(failed_send_is_reported)
{
    port->on_reset = resend;
    resets = 0;
    send_text("one");
    shake();
    (void)zmq_close(other_end);
    other_end = NULL;
    while (env_send(port, 0, buf_copy("two", 3), NULL) == 0)
        pass();
    ck_assert_uint_eq(resets, 0);
    pass();
    ck_assert_uint_eq(resets, 1);
}
END_TEST

static uint64_t handshakes, frozen_at;

/* Each handshake draws its own number. */
static uint64_t count_handshake(struct env *e TC_UNUSED)
{
    return ++handshakes;
}

static uint64_t frozen_clock(struct env *e TC_UNUSED)
{
    return frozen_at;
}

START_TEST(sends_to_a_dead_peer_share_one_handshake)
{
    const struct env_ops *real = env->ops;
    struct env_ops ops = *real;

    send_text("one");
    shake();
    (void)zmq_close(TAKE(other_end));
    while (env_send(port, 0, buf_copy("two", 3), NULL) == 0)
        pass();
    frozen_at = env_now(env) + NS_PER_S;
    ops.random = count_handshake;
    ops.now = frozen_clock;
    env->ops = &ops;
    for (int i = 0; i < 100; i++)
        send_text("three");
    env->ops = real;
    ck_assert_uint_eq(handshakes, 1);
}
END_TEST

/* A server that was connected to has handshakes of its own, before it has asked for one. */
START_TEST(address_of_a_server)
{
    const struct handshake_limit *s = &os_env_of(env)->keys->handshakes;

    send_text("one");
    shake();
    ck_assert_uint_eq(s->n_servers, 1);
    ck_assert(address_is_loopback(s->servers[0].address));
}
END_TEST

/* After a theft the secret is replaced: a server that was stolen hears nothing more on connections that stand. */
static const char *const replaced[] = {TWO, OTHER};

START_TEST(secret_replaced)
{
    send_text("before");
    shake();
    ck_assert(said_something());
    use_key(replaced[_i]);
    os_env_look_key(env);
    send_text("a name");
    ck_assert(!said_something());
}
END_TEST

/* The same when the answer to a HELLO is there before the port tries the new secret. */
START_TEST(replaced_while_shaking)
{
    send_text("a name");
    ck_assert_int_eq(answer(), SECURE_HANDSHAKING);
    (void)usleep(200000);
    use_key(TWO);
    os_env_look_key(env);
    ck_assert(!said_something());
}
END_TEST

/* The kind of a frame is not sealed. An answer that was made a refusal on its way is no text for the log. */
START_TEST(answer_as_refusal)
{
    static const char *const said[] = {"key web1 was revoked", "\1\2a name"};
    struct buf *b;

    shake();
    b = secure_seal(tls, 0, slice_of(said[_i], strlen(said[_i])), NULL, 1);
    say(link_frame(FRAME_REFUSED, conn, b->data, b->len));
    buf_unref(b);
    for (int i = 0; i < (_i ? 10 : 200) && !own_key_refusal(); i++)
        pass();
    ck_assert_pstr_eq(own_key_refusal(), _i ? NULL : said[0]);
}
END_TEST

/* A second one beside it changes nothing. */
START_TEST(secret_beside)
{
    send_text("before");
    shake();
    ck_assert(said_something());
    use_key(TWO ONE);
    os_env_look_key(env);
    send_text("a name");
    ck_assert(said_something());
}
END_TEST

/* The key that `tercet key add` makes of the first secret of @servers; they are the other ends from now on. */
static void use_client_key(const char *servers)
{
    char line[256], text[KEY_TEXT_SIZE], err[256];
    uint8_t key[ENV_KEY_BYTES];
    struct keyfile k;

    ck_assert_int_eq(keyfile_parse(servers, "servers", &k, err, sizeof err), 0);
    secure_context_set_keys(home, &k);
    keyfile_derive(&k.lines[0], 7, 1, key);
    snprintf(line, sizeof line, "tercet-client 7.1 %u %s\n", k.lines[0].secret, keyfile_text(key, text));
    use_key(line);
    os_env_look_key(env);
}

/* A client that has its new key takes nobody for a server who knows the one before alone. */
START_TEST(client_of_replaced)
{
    struct net_port *stolen = port;
    void *thief = other_end, *own;

    use_client_key(ONE);
    send_text("before");
    shake();
    ck_assert(said_something());
    connect_one();
    shake();
    use_client_key(TWO);
    shake();
    own = other_end;
    other_end = thief;
    (void)env_send(stolen, 0, buf_copy("a name", 6), NULL);
    ck_assert(!said_something());
    env_port_close(stolen);
    (void)zmq_close(own);
}
END_TEST

/* Who has no key is spoken to until the cluster lets in keys alone. */
START_TEST(no_more_plaintext)
{
    uint8_t why = WHY_NO_KEY;
    struct link_head h;
    struct buf *b;

    env_open_to(env, true);
    b = hear();
    ck_assert(b && link_read(b, &h) && h.kind == FRAME_HELLO);
    say(link_frame(FRAME_NOT, h.conn, &why, 1));
    buf_unref(b);
    pass();
    send_text("in plaintext");
    ck_assert(said_something());
    env_open_to(env, false);
    send_text("a name");
    ck_assert(!said_something());
}
END_TEST

/* The process is one that has no key, and speaks so to @host. */
static void begin_without_key(const char *host)
{
    char err[256];

    env_port_close(port);
    (void)zmq_close(other_end);
    env = os_env_free(env);
    ck_assert_int_eq(own_key_open(KEYFILE_NONE, false, false, err, sizeof err), 0);
    ck_assert_int_eq(os_env_new(&(struct os_env_options){.threads = 1}, &env), 0);
    connect_by(host);
    send_text("before there was a key");
    ck_assert(said_something());
}

/* A server that gets its key goes on without it only where nobody is on the way, or the cluster is open to all anyway. */
static const struct {
    const char *host; /* Linux takes 0.0.0.0 to loopback; to the port it is any address */
    bool open, goes_on;
} late_keys[] = {{"0.0.0.0", false, false}, {"0.0.0.0", true, true}, {"127.0.0.1", false, true}};

START_TEST(server_gets_key)
{
    begin_without_key(late_keys[_i].host);
    env_open_to(env, late_keys[_i].open);
    use_key(ONE);
    os_env_look_key(env);
    send_text("a name");
    ck_assert_int_eq(said_something(), late_keys[_i].goes_on);
    env_open_to(env, false);
    env_keys_only(env); /* nor through loopback, then */
    send_text("a name");
    ck_assert(!said_something());
}
END_TEST

/*
 * A mount that began without a key goes on so where its handshakes get no answer, unless it has heard that servers let in keys
 * alone: then somebody on the way keeps them off, and is to hear nothing.
 */
static const bool told[] = {false, true};

START_TEST(handshake_kept_off)
{
    begin_without_key("127.0.0.1");
    if (told[_i])
        env_keys_only(env);
    use_client_key(ONE);
    for (int i = 0; i < 3; i++) {
        send_text("a name");
        ck_assert_int_eq(said_something(), !told[_i]);
    }
    env_keys_only(env); /* also if it hears so later */
    send_text("a name");
    ck_assert(!said_something());
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("links-out");
    TCase *c = tcase_create("links-out");
    SRunner *r;

    if (sodium_init() < 0)
        return 1;
    tcase_add_checked_fixture(c, setup, teardown);
    tcase_set_timeout(c, 120);
    tcase_add_test(c, dies_while_shaking);
    tcase_add_test(c, reset_is_reported);
    tcase_add_test(c, failed_send_is_reported);
    tcase_add_test(c, sends_to_a_dead_peer_share_one_handshake);
    tcase_add_test(c, address_of_a_server);
    tcase_add_loop_test(c, secret_replaced, 0, (int)ARRAY_SIZE(replaced));
    tcase_add_test(c, replaced_while_shaking);
    tcase_add_loop_test(c, answer_as_refusal, 0, 2);
    tcase_add_test(c, secret_beside);
    tcase_add_test(c, client_of_replaced);
    tcase_add_test(c, no_more_plaintext);
    tcase_add_loop_test(c, server_gets_key, 0, (int)ARRAY_SIZE(late_keys));
    tcase_add_loop_test(c, handshake_kept_off, 0, (int)ARRAY_SIZE(told));
    suite_add_tcase(suite, c);
    r = srunner_create(suite);
    srunner_run_all(r, CK_ENV);
    srunner_free(r);
    return 0;
}
