/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the listening side of an encrypted connection. A port with the cluster key echoes every message, and the test plays its clients by
 * hand. They also violate the protocol, abandon handshakes, and exceed the limits on connections and message sizes.
 */
#include <arpa/inet.h>
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <sodium.h>

#include "common/auth/rights.h"
#include "unit/common/link-end.h"

static struct net_port *server;
static struct os_link l; /* the client's end; its functions want an env's keys, so it is used by hand */
static uint64_t last_peer;
static int n_messages;
static bool answers;

static void on_message(void *arg TC_UNUSED, uint64_t peer, struct buf *head, struct buf *payload)
{
    n_messages++;
    last_peer = peer;
    if (answers)
        ck_assert_int_eq(env_send(server, peer, buf_ref(head), payload ? buf_ref(payload) : NULL), 0);
}

static void say(const struct buf *head, const struct buf *payload)
{
    ck_assert_int_ge(zmq_send(other_end, head->data, head->len, payload ? ZMQ_SNDMORE : 0), 0);
    if (payload)
        ck_assert_int_ge(zmq_send(other_end, payload->data, payload->len, 0), 0);
    pass();
}

/* What the server said; NULL: nothing. */
static struct buf *hear(void)
{
    uint8_t data[4096];
    int n = -1;

    for (int i = 0; i < 2000 / pass_ms && n < 0; i++) {
        n = zmq_recv(other_end, data, sizeof data, ZMQ_DONTWAIT);
        if (n < 0)
            pass();
    }
    return n < 0 ? NULL : buf_copy(data, (uint32_t)n);
}

static void say_frame(enum link_frame kind, uint64_t conn, const void *data, uint32_t len)
{
    struct buf *b = link_frame(kind, conn, data, len);

    say(b, NULL);
    buf_unref(b);
}

static void shake(uint64_t conn)
{
    struct buf *out, *b;
    struct link_head h;

    secure_free(l.tls);
    l = (struct os_link){.tls = secure_new(home, true), .conn = conn};
    (void)secure_handshake(l.tls, slice_of(NULL, 0), 0, &out);
    say_frame(FRAME_HELLO, conn, out->data, out->len);
    buf_unref(out);
    b = hear();
    ck_assert_ptr_nonnull(b);
    ck_assert(link_read(b, &h) && h.kind == FRAME_TLS && h.conn == conn);
    ck_assert_int_eq(secure_handshake(l.tls, h.in, 0, &out), SECURE_READY);
    say_frame(FRAME_TLS, conn, out->data, out->len);
    buf_unref(out);
    buf_unref(b);
}

static void say_message(const char *text)
{
    struct buf *b = secure_seal(l.tls, 0, slice_of(text, strlen(text)), NULL, 1);

    say_frame(FRAME_MESSAGE, l.conn, b->data, b->len);
    buf_unref(b);
}

static void connect_anew(void)
{
    int off = 0;

    other_end = zmq_socket(context, ZMQ_DEALER);
    ck_assert_int_eq(zmq_setsockopt(other_end, ZMQ_LINGER, &off, sizeof off), 0);
    ck_assert_int_eq(zmq_connect(other_end, os_env_endpoint(server)), 0);
}

static void setup(void)
{
    char err[256], line[256], text[KEY_TEXT_SIZE];
    uint8_t key[ENV_KEY_BYTES];
    struct keyfile k;

    link_begin(SECRET_ONE);
    keyfile_derive(&own_key()->lines[0], 7, 1, key);
    snprintf(line, sizeof line, "tercet-client 7.1 1 %s\n", keyfile_text(key, text));
    ck_assert_int_eq(keyfile_parse(line, "client", &k, err, sizeof err), 0);
    secure_context_set_keys(home, &k);
    ck_assert_int_eq(env_listen(env, "tcp://127.0.0.1:*", on_message, NULL, &server), 0);
    connect_anew();
    n_messages = 0;
    answers = true;
    l = (struct os_link){0};
}

static void teardown(void)
{
    secure_free(l.tls);
    env_port_close(server);
    link_end();
}

START_TEST(a_client)
{
    struct env_sender who;
    struct link_head h;
    struct buf *b, *head;
    uint8_t key[ENV_KEY_BYTES];
    bool keyed;

    shake(11);
    say_message("hello");
    ck_assert_int_eq(n_messages, 1);
    env_sender(server, last_peer, &who);
    ck_assert_int_eq(who.kind, SENDER_CLIENT);
    ck_assert_uint_eq(who.key, 7);
    b = hear();
    ck_assert(link_read(b, &h) && h.kind == FRAME_MESSAGE);
    ck_assert_int_eq(secure_open(l.tls, h.in, &head, &keyed, key), 0);
    ck_assert(head->len == 5 && memcmp(head->data, "hello", 5) == 0);
    buf_unref(head);
    buf_unref(b);
    env_refuse(server, last_peer, "key web1 was revoked");
    pass();
    b = hear();
    ck_assert(link_read(b, &h) && h.kind == FRAME_REFUSED);
    ck_assert_int_eq(secure_open(l.tls, h.in, &head, &keyed, key), 0);
    ck_assert(head->len == 20 && memcmp(head->data, "key web1 was revoked", 20) == 0);
    buf_unref(head);
    buf_unref(b);
    env_sender(server, last_peer, &who);
    ck_assert_int_eq(who.kind, SENDER_GONE);
}
END_TEST

/* Whoever puts something into a connection that speaks TLS is not heard, and has no right of its. */
START_TEST(plain_among_keyed)
{
    struct env_sender who;
    struct buf *b = buf_copy("plain", 5);

    say(b, NULL); /* before: it is let in, and the servers look who it is */
    ck_assert_int_eq(n_messages, 1);
    env_sender(server, last_peer, &who);
    ck_assert_int_eq(who.kind, SENDER_PLAIN);
    buf_unref(hear());
    shake(11);
    say(b, NULL);
    ck_assert_int_eq(n_messages, 1);
    say_message("still here");
    ck_assert_int_eq(n_messages, 2);
    buf_unref(b);
}
END_TEST

/* A second handshake on the TCP connection gets none of the first one's answers. */
START_TEST(another_handshake)
{
    uint64_t first;

    answers = false;
    shake(11);
    say_message("a question");
    first = last_peer;
    shake(12);
    ck_assert_int_eq(env_send(server, first, buf_copy("an answer", 9), NULL), -TC_E_UNREACHABLE);
    say_message("another");
    ck_assert_int_eq(n_messages, 2);
    ck_assert_uint_ne(first, last_peer);
    ck_assert_int_eq(env_send(server, last_peer, buf_copy("an answer", 9), NULL), 0);
}
END_TEST

/* One that does not end leaves the first as it was. */
START_TEST(half_a_handshake)
{
    struct secure *other = secure_new(home, true);
    struct buf *out;

    shake(11);
    (void)secure_handshake(other, slice_of(NULL, 0), 0, &out);
    say_frame(FRAME_HELLO, 12, out->data, out->len);
    buf_unref(hear());
    say_frame(FRAME_TLS, 12, "nonsense", 8);
    say_message("still here");
    ck_assert_int_eq(n_messages, 1);
    buf_unref(out);
    secure_free(other);
}
END_TEST

/* A handshake that waits for its second half ends with its secret: else whoever stole that keeps one ready, and stays. */
START_TEST(replaced_while_shaking)
{
    struct buf *out, *b;
    struct link_head h;

    l = (struct os_link){.tls = secure_new(home, true), .conn = 11};
    (void)secure_handshake(l.tls, slice_of(NULL, 0), 0, &out);
    say_frame(FRAME_HELLO, 11, out->data, out->len);
    buf_unref(out);
    b = hear();
    ck_assert(b && link_read(b, &h) && h.kind == FRAME_TLS);
    ck_assert_int_eq(secure_handshake(l.tls, h.in, 0, &out), SECURE_READY);
    use_key("tercet-server 2 AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAI\n");
    os_env_look_key(env);
    say_frame(FRAME_TLS, 11, out->data, out->len);
    say_message("too late");
    ck_assert_int_eq(n_messages, 0);
    buf_unref(out);
    buf_unref(b);
}
END_TEST

/* A HELLO comes whole: the beginning of one would be kept for who has shown nothing. */
START_TEST(half_a_hello)
{
    struct secure *other = secure_new(home, true);
    struct buf *out, *b;
    struct link_head h;

    (void)secure_handshake(other, slice_of(NULL, 0), 0, &out);
    say_frame(FRAME_HELLO, 11, out->data, out->len / 2);
    b = hear();
    ck_assert(b && link_read(b, &h) && h.kind == FRAME_NOT && h.conn == 11);
    buf_unref(b);
    buf_unref(out);
    secure_free(other);
}
END_TEST

START_TEST(reset)
{
    struct link_head h;
    struct buf *b, *m;

    say_frame(FRAME_MESSAGE, 99, "of a connection that is over", 28);
    b = hear();
    ck_assert(b && b->len == LINK_PREFIX && link_read(b, &h) && h.kind == FRAME_RESET && h.conn == 99);
    buf_unref(b);
    shake(11);
    m = secure_seal(l.tls, 0, slice_of("once", 4), NULL, 1);
    say_frame(FRAME_MESSAGE, 11, m->data, m->len);
    ck_assert_int_eq(n_messages, 1);
    buf_unref(hear());
    say_frame(FRAME_MESSAGE, 11, m->data, m->len); /* repeated: it ends the link */
    ck_assert_int_eq(n_messages, 1);
    b = hear();
    ck_assert(b && link_read(b, &h) && h.kind == FRAME_RESET && h.conn == 11);
    buf_unref(b);
    buf_unref(m);
}
END_TEST

START_TEST(nonsense)
{
    static uint8_t large[HELLO_MAX + 1];
    struct buf *b, *payload = buf_copy("x", 1);
    struct link_head h;

    for (int kind = 0; kind < 256; kind++) {
        if (kind != FRAME_MESSAGE && (kind < 16 || kind % 64 == 0))
            say_frame((enum link_frame)kind, 1, "nonsense", (uint32_t)kind % 9);
    }
    say_frame(FRAME_HELLO, 1, large, sizeof large);
    while ((b = hear())) {
        ck_assert(link_read(b, &h) && h.kind == FRAME_NOT);
        buf_unref(b);
    }
    shake(11);
    b = secure_seal(l.tls, LINK_PREFIX, slice_of("a", 1), NULL, 1); /* a payload, and no key for it */
    memcpy(b->data, "TCS1\3\0\0\0\13\0\0\0\0\0\0\0", LINK_PREFIX);
    say(b, payload);
    ck_assert_int_eq(n_messages, 0);
    buf_unref(b);
    buf_unref(payload);
}
END_TEST

/* HELLOs can be recorded, and said again by anybody: of those that go no further the first are forgotten, and cost no more memory. */
START_TEST(half_open)
{
    enum { OTHERS = 64 };
    struct secure *first = secure_new(home, true);
    struct buf *out, *end, *b;
    void *others[OTHERS];
    struct link_head h;
    int off = 0;

    (void)secure_handshake(first, slice_of(NULL, 0), 0, &out);
    say_frame(FRAME_HELLO, 11, out->data, out->len);
    b = hear();
    ck_assert(b && link_read(b, &h) && h.kind == FRAME_TLS);
    ck_assert_int_eq(secure_handshake(first, h.in, 0, &end), SECURE_READY);
    buf_unref(b);
    b = link_frame(FRAME_HELLO, 12, out->data, out->len);
    for (int i = 0; i < OTHERS; i++) {
        others[i] = zmq_socket(context, ZMQ_DEALER);
        ck_assert_int_eq(zmq_setsockopt(others[i], ZMQ_LINGER, &off, sizeof off), 0);
        ck_assert_int_eq(zmq_connect(others[i], os_env_endpoint(server)), 0);
        ck_assert_int_ge(zmq_send(others[i], b->data, b->len, 0), 0);
    }
    for (int i = 0; i < OTHERS; i++) {
        char answer[512];
        int n = -1;

        for (int k = 0; k < 100 && n < 0; k++) {
            n = zmq_recv(others[i], answer, sizeof answer, ZMQ_DONTWAIT);
            if (n < 0)
                pass();
        }
        ck_assert_int_ge(n, 0);
    }
    say_frame(FRAME_TLS, 11, end->data, end->len);
    l = (struct os_link){.tls = first, .conn = 11};
    say_message("too late");
    ck_assert_int_eq(n_messages, 0);
    buf_unref(b);
    b = hear();
    ck_assert(b && link_read(b, &h) && h.kind == FRAME_RESET);
    shake(13); /* as who is told so does */
    say_message("in time");
    ck_assert_int_eq(n_messages, 1);
    for (int i = 0; i < OTHERS; i++)
        (void)zmq_close(others[i]);
    buf_unref(b);
    buf_unref(end);
    buf_unref(out);
}
END_TEST

static int stranger_from(uint32_t address)
{
    struct sockaddr_in from = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(address)};
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0);

    to.sin_port = htons((uint16_t)strtoul(strrchr(os_env_endpoint(server), ':') + 1, NULL, 10));
    ck_assert_int_eq(bind(fd, (struct sockaddr *)&from, sizeof from), 0);
    ck_assert_int_eq(connect(fd, (struct sockaddr *)&to, sizeof to), 0);
    return fd;
}

static bool is_ended(int fd)
{
    ssize_t n;
    char byte;

    while ((n = recv(fd, &byte, 1, MSG_DONTWAIT)) > 0)
        ; /* ZeroMQ's greeting */
    return n == 0;
}

/* Of too many that say nothing the first is ended; who has shown a key is not. */
START_TEST(strangers)
{
    int fds[70];

    shake(11);
    for (int i = 0; i < 70; i++) {
        fds[i] = stranger_from(INADDR_LOOPBACK);
        if (i % 10 == 0)
            pass();
    }
    for (int i = 0; i < 200 && !is_ended(fds[0]); i++)
        pass();
    ck_assert(is_ended(fds[0]));
    ck_assert(!is_ended(fds[69]));
    say_message("still here");
    ck_assert_int_eq(n_messages, 1);
    for (int i = 0; i < 70; i++)
        ck_assert_int_eq(close(fds[i]), 0);
}
END_TEST

/* Twenty addresses take all places, and then end their own connections: not that of one who came before. */
START_TEST(flood_of_strangers)
{
    enum { FLOOD = 1100 };
    int fds[FLOOD], first;
    struct rlimit limit;

    ck_assert_int_eq(getrlimit(RLIMIT_NOFILE, &limit), 0);
    limit.rlim_cur = limit.rlim_max;
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &limit), 0);
    shake(11);
    first = stranger_from(INADDR_LOOPBACK);
    pass_ms = 1;
    for (uint32_t i = 0; i < FLOOD; i++) {
        fds[i] = stranger_from(INADDR_LOOPBACK + 1 + i % 20);
        pass();
    }
    for (int i = 0; i < 10000 && !is_ended(fds[40]); i++)
        pass();
    ck_assert(is_ended(fds[40]));
    ck_assert(!is_ended(first));
    for (int i = 0; i < FLOOD; i++)
        ck_assert_int_eq(close(fds[i]), 0);
    ck_assert_int_eq(close(first), 0);
}
END_TEST

/* Only the servers' key makes an address one of a server. */
START_TEST(address_of_a_server)
{
    const struct handshake_limit *s = &os_env_of(env)->keys->handshakes;

    shake(11);
    say_message("a client");
    ck_assert_int_eq(n_messages, 1);
    buf_unref(hear());
    ck_assert_uint_eq(s->n_servers, 0);
    secure_context_set_keys(home, own_key());
    shake(12);
    say_message("a server");
    ck_assert_int_eq(n_messages, 2);
    ck_assert_uint_eq(s->n_servers, 1);
    ck_assert(address_is_loopback(s->servers[0].address));
}
END_TEST

/* One more than a key may have: the first one ends. */
START_TEST(connections_of_a_key)
{
    void *sockets[257];
    uint64_t peers[ARRAY_SIZE(sockets)];
    struct env_sender who;

    answers = false;
    pass_ms = 1;
    for (size_t i = 0; i < ARRAY_SIZE(sockets); i++) {
        sockets[i] = other_end;
        shake(i + 1);
        say_message("here");
        for (int turns = 0; n_messages <= (int)i && turns < 10000; turns++)
            pass();
        peers[i] = last_peer;
        env_sender(server, peers[0], &who);
        ck_assert_int_eq(who.kind, i < 256 ? SENDER_CLIENT : SENDER_GONE);
        connect_anew();
    }
    env_sender(server, peers[1], &who);
    ck_assert_int_eq(who.kind, SENDER_CLIENT);
    for (size_t i = 0; i < ARRAY_SIZE(sockets); i++)
        ck_assert_int_eq(zmq_close(sockets[i]), 0);
}
END_TEST

/* No request is that large: who says one is ended before it has come, and can go on anew. */
START_TEST(too_large)
{
    uint32_t len = 18u << 20;
    uint8_t *data = calloc(1, len);

    say_frame(FRAME_MESSAGE, 99, data, len);
    ck_assert_ptr_null(hear());
    shake(11);
    say_message("smaller");
    ck_assert_int_eq(n_messages, 1);
    free(data);
}
END_TEST

/* It would have the key. */
START_TEST(no_core_file)
{
    struct rlimit limit;

    ck_assert_int_eq(getrlimit(RLIMIT_CORE, &limit), 0);
    limit.rlim_cur = limit.rlim_max;
    ck_assert_int_eq(setrlimit(RLIMIT_CORE, &limit), 0);
    use_key(SECRET_ONE);
    ck_assert_int_eq(getrlimit(RLIMIT_CORE, &limit), 0);
    ck_assert_uint_eq(limit.rlim_cur, 0);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("links");
    TCase *c = tcase_create("links");
    SRunner *r;

    if (sodium_init() < 0)
        return 1;
    tcase_add_checked_fixture(c, setup, teardown);
    tcase_set_timeout(c, 120);
    tcase_add_test(c, a_client);
    tcase_add_test(c, plain_among_keyed);
    tcase_add_test(c, another_handshake);
    tcase_add_test(c, half_a_handshake);
    tcase_add_test(c, replaced_while_shaking);
    tcase_add_test(c, half_a_hello);
    tcase_add_test(c, half_open);
    tcase_add_test(c, reset);
    tcase_add_test(c, nonsense);
    tcase_add_test(c, address_of_a_server);
    tcase_add_test(c, connections_of_a_key);
    tcase_add_test(c, too_large);
    tcase_add_test(c, strangers);
    tcase_add_test(c, flood_of_strangers);
    tcase_add_test(c, no_core_file);
    suite_add_tcase(suite, c);
    r = srunner_create(suite);
    srunner_run_all(r, CK_ENV);
    srunner_free(r);
    return 0;
}
