/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests host name resolution on the real event loop: a name server that does not answer, a host whose address changes, names with several
 * addresses, and Debian's habit of mapping the host's own name to loopback. It also tests stray connections to a listening port.
 * getaddrinfo() is replaced by a table, and all addresses that are used belong to this machine.
 */
#include <arpa/inet.h>
#include <check.h>
#include <dlfcn.h>
#include <netdb.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>
#include <zmq.h>

#include "common/config/config.h"
#include "common/config/reachability.h"
#include "common/env/resolver.h"
#include "common/env/os_env.h"

/* ---- the name server -------------------------------------------------------------------------- */

#define SILENT "?"  /* no answer until it is another */
#define AGAIN "!"   /* a temporary failure */

static struct {
    const char *name;
    const char *addresses; /* with blanks between; NULL: no such host */
} table[16];
static pthread_mutex_t table_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t table_changed = PTHREAD_COND_INITIALIZER;

static void name_set(const char *name, const char *addresses)
{
    size_t i = 0;

    pthread_mutex_lock(&table_lock);
    while (table[i].name && strcmp(table[i].name, name) != 0)
        i++;
    ck_assert_uint_lt(i, ARRAY_SIZE(table) - 1);
    table[i].name = name;
    table[i].addresses = addresses;
    pthread_cond_broadcast(&table_changed);
    pthread_mutex_unlock(&table_lock);
}

static const char *name_get(const char *name)
{
    const char *a = SILENT;

    pthread_mutex_lock(&table_lock);
    while (strcmp(a, SILENT) == 0) {
        size_t i = 0;

        while (table[i].name && strcmp(table[i].name, name) != 0)
            i++;
        a = table[i].addresses;
        if (!a)
            break;
        if (strcmp(a, SILENT) == 0)
            pthread_cond_wait(&table_changed, &table_lock);
    }
    pthread_mutex_unlock(&table_lock);
    return a;
}

int getaddrinfo(const char *node, const char *service, const struct addrinfo *hints, struct addrinfo **ret)
{
    int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **) =
        (int (*)(const char *, const char *, const struct addrinfo *, struct addrinfo **))dlsym(RTLD_NEXT, "getaddrinfo");
    struct addrinfo numeric = hints ? *hints : (struct addrinfo){0}, **end = ret;
    char list[256], *rest = list, *one;
    int r;

    numeric.ai_flags |= AI_NUMERICHOST;
    r = real(node, service, &numeric, ret);
    if (r == 0 || !node || (hints && (hints->ai_flags & AI_NUMERICHOST)))
        return r;
    snprintf(list, sizeof list, "%s", name_get(node) ? name_get(node) : "");
    if (strcmp(list, AGAIN) == 0)
        return EAI_AGAIN;
    r = EAI_NONAME;
    while ((one = strsep(&rest, " ")) && *one) {
        r = real(one, service, &numeric, end);
        ck_assert_int_eq(r, 0);
        while (*end)
            end = &(*end)->ai_next;
    }
    return r;
}

/* ---- both ends -------------------------------------------------------------------------------- */

static struct env *env;
static struct env_timer guard;
static uint32_t awaited; /* the number that reach() sends, which changes as soon as a server has echoed it */

static void guard_fire(struct env_timer *t TC_UNUSED)
{
    os_env_stop(env, 1);
}

static void setup(void)
{
    memset(table, 0, sizeof table);
    ck_assert_int_eq(os_env_new(&(struct os_env_options){.threads = 1}, &env), 0);
    guard = (struct env_timer){.fn = guard_fire};
    env_timer_set(env, &guard, env_now(env) + 30 * NS_PER_S);
}

static void teardown(void)
{
    env_timer_cancel(env, &guard);
    env = os_env_free(env);
}

struct server {
    struct net_port *port;
    uint64_t last_peer;
    int n;
};

static void server_msg(void *arg, uint64_t peer, struct buf *head, struct buf *payload TC_UNUSED)
{
    struct server *s = arg;

    s->n++;
    s->last_peer = peer;
    (void)env_send(s->port, peer, buf_ref(head), NULL);
}

static void client_msg(void *arg TC_UNUSED, uint64_t peer TC_UNUSED, struct buf *head, struct buf *payload TC_UNUSED)
{
    if (head->len != sizeof awaited || memcmp(head->data, &awaited, sizeof awaited) != 0)
        return;
    awaited++;
    os_env_stop(env, 0);
}

struct sender {
    struct env_timer t;
    struct net_port *port;
    uint32_t number;
};

static void send_again(struct env_timer *t)
{
    struct sender *s = container_of(t, struct sender, t);

    (void)env_send(s->port, 0, buf_copy(&s->number, sizeof s->number), NULL);
    env_timer_set(env, t, env_now(env) + 20 * NS_PER_MS);
}

/* Sends messages until one of them is answered. Late replies to an earlier call do not count, as they may be from another server. */
static void reach(struct net_port *client)
{
    struct sender s = {.t = {.fn = send_again}, .port = client, .number = awaited};

    env_timer_set(env, &s.t, 0);
    ck_assert_int_eq(os_env_run(env), 0);
    env_timer_cancel(env, &s.t);
}

static struct net_port *connect_to(const char *host, int port)
{
    struct net_port *p = NULL;
    char endpoint[100];

    snprintf(endpoint, sizeof endpoint, "tcp://%s:%d", host, port);
    ck_assert_int_eq(env_connect(env, endpoint, client_msg, NULL, &p), 0);
    return p;
}

static int listen_at(struct server *s, const char *host, int port)
{
    char endpoint[100];

    snprintf(endpoint, sizeof endpoint, port ? "tcp://%s:%d" : "tcp://%s:*", host, port);
    return env_listen(env, endpoint, server_msg, s, &s->port);
}

static int port_of(const struct server *s)
{
    return atoi(strrchr(os_env_endpoint(s->port), ':') + 1);
}

/* One port at two addresses. */
static int listen_at_both(struct server *a, const char *host_a, struct server *b, const char *host_b)
{
    for (;;) {
        ck_assert_int_eq(listen_at(a, host_a, 0), 0);
        if (listen_at(b, host_b, port_of(a)) == 0)
            return port_of(a);
        env_port_close(a->port);
    }
}

/* ---- names ------------------------------------------------------------------------------------ */

/* Nothing else waits for an answer that does not come: neither messages, nor new connections, nor the end. */
START_TEST(silence_stalls_nobody)
{
    struct server s = {0};
    struct net_port *dark, *client, *late;

    name_set("dark", SILENT);
    ck_assert_int_eq(listen_at(&s, "127.0.0.1", 0), 0);
    dark = connect_to("dark", port_of(&s));
    client = connect_to("127.0.0.1", port_of(&s));
    (void)env_send(dark, 0, buf_copy("x", 1), NULL);
    for (int i = 0; i < 50; i++)
        reach(client);
    late = connect_to("127.0.0.1", port_of(&s));
    reach(late);
    name_set("dark", "127.0.0.1");
    reach(dark); /* as soon as there is one */
    name_set("dark", SILENT);
    (void)connect_to("darker", 1);
    env_port_close(client);
    env_port_close(late);
    env_port_close(dark);
    env_port_close(s.port);
}
END_TEST

/* A machine that moved is found; its last good address stays in use while nobody tells another. */
START_TEST(moved_machine)
{
    struct server a = {0}, b = {0};
    int port = listen_at_both(&a, "127.0.0.2", &b, "127.0.0.3"), before;
    struct net_port *client;

    name_set("m", "127.0.0.2");
    client = connect_to("m", port);
    reach(client);
    ck_assert(a.n > 0 && b.n == 0);
    name_set("m", "127.0.0.3");
    env_port_close(a.port);
    reach(client);
    ck_assert_int_gt(b.n, 0);
    name_set("m", SILENT);
    before = b.n;
    env_port_close(b.port);
    while (listen_at(&b, "127.0.0.3", port) == -TC_E_ADDRINUSE) { /* closed behind our back */
        env_timer_set(env, &guard, env_now(env) + NS_PER_MS);
        ck_assert_int_eq(os_env_run(env), 1);
    }
    env_timer_set(env, &guard, env_now(env) + 30 * NS_PER_S);
    reach(client);
    ck_assert_int_gt(b.n, before);
    name_set("m", "127.0.0.3");
    env_port_close(client);
    env_port_close(b.port);
}
END_TEST

/* Of several addresses the one that answers is found; who listens at such a name is reached at each. */
START_TEST(several_addresses)
{
    struct server a = {0}, b = {0};
    struct net_port *client;
    int port;

    name_set("two", "127.0.0.4 127.0.0.5");
    ck_assert_int_eq(listen_at(&a, "127.0.0.5", 0), 0);
    port = port_of(&a);
    client = connect_to("two", port);
    reach(client);
    env_port_close(client);
    ck_assert_int_eq(listen_at(&b, "two", port), -TC_E_ADDRINUSE); /* not on half of it */
    name_set("free", "127.0.0.6 127.0.0.7 192.0.2.1");             /* the last is none of this machine */
    ck_assert_int_eq(listen_at(&b, "free", port), 0);
    for (int i = 6; i <= 7; i++) {
        char host[20];

        snprintf(host, sizeof host, "127.0.0.%d", i);
        client = connect_to(host, port);
        reach(client);
        env_port_close(client);
    }
    ck_assert_int_eq(listen_at(&b, "nowhere", port), -TC_E_NXIO);
    env_port_close(a.port);
    env_port_close(b.port);
}
END_TEST

static void run_for(uint64_t ms)
{
    env_timer_set(env, &guard, env_now(env) + ms * NS_PER_MS);
    ck_assert_int_eq(os_env_run(env), 1);
    env_timer_set(env, &guard, env_now(env) + 30 * NS_PER_S);
}

/* A port whose peer replies ignores DNS. Once it is in doubt, it leaves the address although the connection works. */
START_TEST(address_taken_over)
{
    struct server other = {0}, meant = {0};
    int port = listen_at_both(&other, "127.0.0.2", &meant, "127.0.0.3");
    struct net_port *client;

    name_set("m", "127.0.0.2");
    client = connect_to("m", port);
    reach(client);
    name_set("m", "127.0.0.3");
    while (meant.n == 0) { /* New ports get the new address soon, however short their lives. */
        struct net_port *brief = connect_to("m", port);

        (void)env_send(brief, 0, buf_copy("x", 1), NULL);
        run_for(100);
        env_port_close(brief);
    }
    other.n = 0;
    while (other.n == 0)
        reach(client);
    env_doubt(client);
    for (meant.n = 0; meant.n == 0;)
        reach(client);
    env_port_close(client);
    env_port_close(other.port);
    env_port_close(meant.port);
}
END_TEST

/* Trying the next address does not depend on the name server. */
START_TEST(next_address_without_dns)
{
    struct server first = {0}, second = {0};
    int port = listen_at_both(&first, "127.0.0.2", &second, "127.0.0.3");
    struct net_port *client;

    name_set("two", "127.0.0.2 127.0.0.3");
    client = connect_to("two", port);
    reach(client);
    name_set("two", SILENT);
    env_port_close(first.port);
    while (second.n == 0)
        reach(client);
    name_set("two", "127.0.0.3");
    env_port_close(client);
    env_port_close(second.port);
}
END_TEST

static bool has_ipv6(void)
{
    struct sockaddr_in6 sa = {.sin6_family = AF_INET6, .sin6_addr = in6addr_loopback};
    int fd = socket(AF_INET6, SOCK_STREAM, 0);
    bool yes = fd >= 0 && bind(fd, (struct sockaddr *)&sa, sizeof sa) == 0;

    if (fd >= 0)
        (void)close(fd);
    return yes;
}

/* IPv6 beside IPv4: for a name that has both, and for all addresses. */
START_TEST(both_families)
{
    static const char *const hosts[] = {"*", "both"};
    struct net_port *client;

    name_set("both", "::1 127.0.0.1");
    for (size_t i = 0; i < ARRAY_SIZE(hosts) && has_ipv6(); i++) {
        struct server s = {0};
        int r;

        do { /* one that is free in both */
            struct server probe = {0};

            ck_assert_int_eq(listen_at(&probe, "*", 0), 0);
            r = port_of(&probe);
            env_port_close(probe.port);
            env_timer_set(env, &guard, env_now(env) + 50 * NS_PER_MS);
            ck_assert_int_eq(os_env_run(env), 1);
            env_timer_set(env, &guard, env_now(env) + 30 * NS_PER_S);
        } while (listen_at(&s, hosts[i], r) < 0);
        client = connect_to("127.0.0.1", r);
        reach(client);
        env_port_close(client);
        client = connect_to("[::1]", r);
        reach(client);
        env_port_close(client);
        env_port_close(s.port);
    }
}
END_TEST

/* A mount of the largest cluster has a port for each store. */
START_TEST(a_port_for_each_store)
{
    struct net_port *ports[CONFIG_STORAGES_MAX + CONFIG_METAS_MAX];
    struct server s = {0};
    struct rlimit files;

    ck_assert_int_eq(getrlimit(RLIMIT_NOFILE, &files), 0);
    files.rlim_cur = files.rlim_max;
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &files), 0);
    if (files.rlim_cur < 8 * ARRAY_SIZE(ports)) /* two a port, on both sides, and some */
        return;
    ck_assert_int_eq(listen_at(&s, "127.0.0.1", 0), 0);
    for (size_t i = 0; i < ARRAY_SIZE(ports); i++)
        ports[i] = connect_to("127.0.0.1", port_of(&s));
    reach(ports[ARRAY_SIZE(ports) - 1]);
    for (size_t i = 0; i < ARRAY_SIZE(ports); i++)
        env_port_close(ports[i]);
    env_port_close(s.port);
}
END_TEST

/* ---- where a daemon listens ------------------------------------------------------------------- */

static struct config *config_of(const char *meta, const char *more, const char *s1, const char *s2)
{
    struct config *c = NULL;
    char err[300];
    char *text = tc_asprintf("[cluster]\nn=1\nw=1\nr=1\n[meta.1]\nendpoint=tcp://%s:7101\ndata=/m\n%s\n"
                             "[storage.1]\nendpoint=tcp://%s:7201\ndata=/1\n[storage.2]\nendpoint=tcp://%s:7202\ndata=/2\n",
                             meta, more, s1, s2);

    ck_assert_msg(config_parse(text, "t.conf", &c, err, sizeof err) == 0, "%s", err);
    free(text);
    return c;
}

START_TEST(where_to_listen)
{
    static const struct {
        const char *s1, *s2, *more, *want;
    } cases[] = {
        {"127.0.0.1", "127.0.0.1", "", "tcp://127.0.0.1:7201"},
        {"127.0.0.1", "far", "", "tcp://127.0.0.1:7201"}, /* a number is meant */
        {"own", "own", "", "tcp://own:7201"},
        {"own", "alias", "", "tcp://own:7201"},
        {"own", "far", "", "tcp://*:7201"},
        {"own", "192.0.2.7", "", "tcp://*:7201"},
        {"own", "unknown", "", "tcp://*:7201"},
        {"unsure", "far", "", "tcp://*:7201"},
    };

    name_set("own", "127.0.1.1");
    name_set("alias", "127.0.0.1 ::1");
    name_set("far", "192.0.2.1");
    name_set("unsure", AGAIN);
    for (size_t i = 0; i < ARRAY_SIZE(cases); i++) {
        struct config *c = config_of("127.0.0.1", cases[i].more, cases[i].s1, cases[i].s2);
        char *at = NULL, why[1024];

        ck_assert_int_eq(reachability_listen_endpoint(env, c, config_storage(c, 1), 0, &at, why, sizeof why), 0);
        ck_assert_str_eq(at, cases[i].want);
        free(at);
        config_free(c);
    }
}
END_TEST

/* A name that stays wrong is an error in the end. The daemon does not listen on all addresses instead. */
START_TEST(name_stays_wrong)
{
    static const struct {
        const char *name, *want;
    } cases[] = {
        {"far", "far resolves to 192.0.2.1, which is not an address of this host"},
        {"unknown", "unknown does not resolve: no such host"},
    };

    name_set("far", "192.0.2.1");
    for (size_t i = 0; i < ARRAY_SIZE(cases); i++) {
        struct config *c = config_of("127.0.0.1", "", cases[i].name, "192.0.2.2");
        char *at = NULL, why[1024];

        ck_assert_int_eq(reachability_listen_endpoint(env, c, config_storage(c, 1), 0, &at, why, sizeof why), -TC_E_NXIO);
        ck_assert_msg(strstr(why, cases[i].want) && !strstr(why, "set-address"), "%s", why);
        config_free(c);
    }
}
END_TEST

static char *warnings(struct config *c, uint32_t want)
{
    char *text = NULL;
    size_t len;
    FILE *f = open_memstream(&text, &len);

    ck_assert_uint_eq(reachability_warn(c, f), want);
    (void)fclose(f);
    config_free(c);
    return text;
}

START_TEST(what_is_said)
{
    char *text;

    name_set("own", "127.0.1.1");
    name_set("far", "192.0.2.1");
    name_set("unsure", AGAIN);
    free(warnings(config_of("127.0.0.1", "", "127.0.0.1", "127.0.0.1"), 0));
    free(warnings(config_of("own", "", "own", "own"), 0));
    free(warnings(config_of("far", "", "far", "192.0.2.9"), 0));
    text = warnings(config_of("own", "", "far", "unknown"), 2);
    ck_assert_ptr_nonnull(strstr(text, "t.conf:5: warning: [meta.1] endpoint=tcp://own:7101: own is 127.0.1.1 on this host"));
    ck_assert_ptr_nonnull(strstr(text, "[storage.2] endpoint=tcp://unknown:7202: unknown: no such host"));
    free(text);
    text = warnings(config_of("far", "[meta.2]\nendpoint=tcp://127.0.0.1:7102\ndata=/n\n", "0.0.0.0", "unsure"), 4);
    ck_assert_ptr_nonnull(strstr(text, "2 metadata servers tolerate no more failures than 1"));
    ck_assert_ptr_nonnull(strstr(text, "127.0.0.1 is loopback on this host"));
    ck_assert_ptr_nonnull(strstr(text, "wildcard address"));
    ck_assert_ptr_nonnull(strstr(text, "does not answer"));
    free(text);
}
END_TEST

/* ---- strangers -------------------------------------------------------------------------------- */

/* How libzmq draws the number that a ROUTER's ids begin at (random.cpp). */
static uint32_t zmq_draw(void)
{
    uint32_t low = (uint32_t)rand(), high = (uint32_t)rand();

    return high << 31 | low;
}

/*
 * A peer of ZeroMQ may choose its id. If that is the one which the server would give next, the library ends the process. A
 * program whose random numbers begin like those of any other must not have ids that one can know.
 */
START_TEST(stray_ids)
{
    void *zmq = zmq_ctx_new(), *stray[8];
    struct server s = {0};
    struct net_port *client;
    uint32_t first;

    srand(1);
    first = zmq_draw();
    srand(1);
    ck_assert_int_eq(listen_at(&s, "127.0.0.1", 0), 0);
    for (uint32_t i = 0; i < ARRAY_SIZE(stray); i++) {
        uint32_t n = htonl(first + i);
        char id[5] = {0}, endpoint[64];
        int zero = 0;

        memcpy(id + 1, &n, 4);
        snprintf(endpoint, sizeof endpoint, "tcp://127.0.0.1:%d", port_of(&s));
        stray[i] = zmq_socket(zmq, ZMQ_DEALER);
        ck_assert_int_eq(zmq_setsockopt(stray[i], ZMQ_ROUTING_ID, id, sizeof id), 0);
        ck_assert_int_eq(zmq_setsockopt(stray[i], ZMQ_LINGER, &zero, sizeof zero), 0);
        ck_assert_int_eq(zmq_connect(stray[i], endpoint), 0);
        ck_assert_int_eq(zmq_send(stray[i], "x", 1, 0), 1);
    }
    while (s.n < (int)ARRAY_SIZE(stray)) { /* all are connected */
        env_timer_set(env, &guard, env_now(env) + 10 * NS_PER_MS);
        ck_assert_int_eq(os_env_run(env), 1);
    }
    env_timer_set(env, &guard, env_now(env) + 30 * NS_PER_S);
    client = connect_to("127.0.0.1", port_of(&s));
    reach(client);
    env_port_close(client);
    env_port_close(s.port);
    for (uint32_t i = 0; i < ARRAY_SIZE(stray); i++)
        (void)zmq_close(stray[i]);
    (void)zmq_ctx_term(zmq);
}
END_TEST

/* Connections that say nothing, nonsense, or half of a greeting. */
START_TEST(stray_connections)
{
    static const char *const says[] = {"", "GET / HTTP/1.0\r\n\r\n", "\xff\0\0\0\0\0\0\0\1\x7f", "\xff\0\0\0\0\0\0\0\1\x7f\3\0NULL"};
    static const size_t len[] = {0, 18, 10, 16};
    struct sockaddr_in sa = {.sin_family = AF_INET};
    struct server s = {0};
    struct net_port *client;
    int fds[2 * ARRAY_SIZE(says)];

    ck_assert_int_eq(listen_at(&s, "127.0.0.1", 0), 0);
    client = connect_to("127.0.0.1", port_of(&s));
    sa.sin_port = htons((uint16_t)port_of(&s));
    sa.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    for (size_t i = 0; i < ARRAY_SIZE(fds); i++) {
        size_t k = i / 2;

        fds[i] = socket(AF_INET, SOCK_STREAM, 0);
        ck_assert_int_eq(connect(fds[i], (struct sockaddr *)&sa, sizeof sa), 0);
        ck_assert_int_eq((int)send(fds[i], says[k], len[k], MSG_NOSIGNAL), (int)len[k]);
        if (i % 2)
            (void)close(fds[i]);
        reach(client);
    }
    for (size_t i = 0; i < ARRAY_SIZE(fds); i += 2)
        (void)close(fds[i]);
    reach(client);
    env_port_close(client);
    env_port_close(s.port);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("names");
    TCase *tc = tcase_create("names");
    SRunner *sr = srunner_create(s);

    tcase_add_checked_fixture(tc, setup, teardown);
    tcase_add_test(tc, silence_stalls_nobody);
    tcase_add_test(tc, moved_machine);
    tcase_add_test(tc, several_addresses);
    tcase_add_test(tc, address_taken_over);
    tcase_add_test(tc, next_address_without_dns);
    tcase_add_test(tc, both_families);
    tcase_add_test(tc, a_port_for_each_store);
    tcase_add_test(tc, where_to_listen);
    tcase_add_test(tc, name_stays_wrong);
    tcase_add_test(tc, what_is_said);
    tcase_add_test(tc, stray_ids);
    tcase_add_test(tc, stray_connections);
    suite_add_tcase(s, tc);
    srunner_run_all(sr, CK_ENV);
    int failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return getenv("CK_TAP_LOG_FILE_NAME") ? 0 : failed != 0;
}
