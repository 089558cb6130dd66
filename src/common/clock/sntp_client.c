/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements sntp_client.h. Queries run in rounds: all servers that are due are queried together, and the round ends when each has answered
 * or timed out.
 */
#include "common/clock/sntp_client.h"

#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/env/resolver.h"
#include "common/env/os_env.h"

#define ANSWER_NS (3 * NS_PER_S) /* for resolving the name and receiving the answer */
#define SOON_NS (16 * NS_PER_S)  /* RFC 4330, section 10, forbids intervals below 15 s */
#define USUAL_NS (64 * NS_PER_S)
#define POOL_NS (1800 * NS_PER_S)
enum { SOON_TIMES = 4, SLOWER_MAX = 5, POOL_RETRIES = 4 };

struct asked {
    struct sntp_client *a;
    unsigned i; /* the server's index, here and in the clock_watch */
    struct sntp_server server;
    struct resolver_query *name;
    struct host_addresses found;
    unsigned address; /* selects one of the addresses in `found` */
    /* -1 between queries. Each query has its own connected socket, so its port is random and only that server can answer. */
    int fd;
    uint64_t nonce, sent;
    uint64_t due;
    unsigned answers, misses, slower; /* `slower` counts the server's requests to slow down. */
    bool away;
};

struct sntp_client {
    struct env *env;
    struct clock_watch *watch;
    struct env_timer timer;
    int names_fd;
    uint64_t deadline; /* the end of the current round; 0 between rounds */
    unsigned n, under_way;
    struct asked all[SNTP_SERVERS_MAX];
};

static uint64_t usual(const struct asked *s)
{
    return (s->server.pool ? POOL_NS : USUAL_NS) << s->slower;
}

static void plan(struct sntp_client *a)
{
    uint64_t at = a->deadline ? a->deadline : UINT64_MAX;

    for (unsigned i = 0; i < a->n && !a->deadline; i++)
        if (!a->all[i].away)
            at = MIN(at, a->all[i].due);
    if (at != UINT64_MAX)
        env_timer_set(a->env, &a->timer, at);
}

static void round_end(struct sntp_client *a)
{
    uint64_t soon = env_now(a->env) + SOON_NS;
    bool again = clock_watch_round(a->watch, a->env);

    a->deadline = 0;
    for (unsigned i = 0; i < a->n && again; i++)
        if (!a->all[i].server.pool && !a->all[i].slower && !a->all[i].misses)
            a->all[i].due = MIN(a->all[i].due, soon);
    plan(a);
}

/* Ends a query and schedules the next. @r is the reading, or NULL if there was no usable answer. */
static void ended(struct asked *s, const struct clock_reading *r, enum clock_server_says says)
{
    struct sntp_client *a = s->a;
    uint64_t wait = usual(s);

    if (s->fd >= 0) {
        os_env_remove_fd(a->env, s->fd);
        (void)close(s->fd);
        s->fd = -1;
    }
    s->name = resolver_query_free(s->name);
    if (r) {
        s->misses = 0;
        s->answers++;
        if (s->answers < SOON_TIMES && !s->server.pool && !s->slower)
            wait = SOON_NS;
    } else {
        s->misses++;
        s->address++; /* Another of its addresses may answer. */
        if (!s->slower && s->server.pool && s->misses <= POOL_RETRIES)
            wait = MIN(wait, USUAL_NS << s->misses);
        else if (!s->slower && !s->server.pool && s->misses < SOON_TIMES)
            wait = SOON_NS;
    }
    s->due = env_now(a->env) + wait;
    clock_watch_heard(a->watch, s->i, r, says);
    if (--a->under_way == 0)
        round_end(a);
}

static void refused(struct asked *s, enum sntp_refusal why)
{
    if (why == SNTP_AWAY) {
        s->away = true;
        LOG_WARN("time", "a time server denied access; it will not be queried again", "server=%s", s->a->watch->server[s->i].name);
    } else if (why == SNTP_SLOWER && s->slower < SLOWER_MAX) {
        s->slower++;
        LOG_WARN("time", "a time server is rate limiting this host; querying it less often",
                 "server=%s every_s=%llu", s->a->watch->server[s->i].name,
                 (unsigned long long)(usual(s) / NS_PER_S));
    }
    ended(s, NULL, why == SNTP_UNSYNCED ? CLOCK_SERVER_UNSYNCED : CLOCK_SERVER_REFUSES);
}

static void on_answer(void *arg, short revents TC_UNUSED)
{
    struct asked *s = arg;
    struct sntp_answer answer;
    struct clock_reading r;
    enum sntp_refusal why;
    uint8_t packet[512];
    ssize_t n = recv(s->fd, packet, sizeof packet, 0);

    if (n < 0 && (errno == EAGAIN || errno == EINTR))
        return;
    if (n < 0) {
        ended(s, NULL, CLOCK_SERVER_SILENT); /* The port is unreachable. */
        return;
    }
    why = sntp_read(packet, (size_t)n, s->nonce, &answer);
    if (why == SNTP_FOREIGN)
        return;
    if (why != SNTP_GOOD) {
        refused(s, why);
        return;
    }
    r = clock_reading_of(s->sent, env_now(s->a->env), answer.received, answer.sent);
    r.error += answer.error;
    ended(s, &r, CLOCK_SERVER_GOOD);
}

/* Returns a UDP socket that is connected to @address, or -1. */
static int open_socket(const struct host_address *address, uint16_t port)
{
    struct addrinfo hints = {.ai_socktype = SOCK_DGRAM, .ai_flags = AI_NUMERICHOST | AI_NUMERICSERV}, *to;
    char host[sizeof address->text], service[8];
    int fd;

    snprintf(host, sizeof host, "%s", address->text[0] == '[' ? address->text + 1 : address->text);
    host[strcspn(host, "]")] = '\0';
    snprintf(service, sizeof service, "%u", port);
    if (getaddrinfo(host, service, &hints, &to) != 0)
        return -1;
    fd = socket(to->ai_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd >= 0 && connect(fd, to->ai_addr, to->ai_addrlen) < 0) {
        (void)close(fd);
        fd = -1;
    }
    freeaddrinfo(to);
    return fd;
}

static void ask(struct asked *s)
{
    uint8_t packet[SNTP_PACKET];

    s->fd = open_socket(&s->found.list[s->address % s->found.n], s->server.port);
    if (s->fd < 0) {
        ended(s, NULL, CLOCK_SERVER_SILENT);
        return;
    }
    s->nonce = env_random(s->a->env);
    sntp_ask(packet, s->nonce);
    os_env_add_fd(s->a->env, s->fd, POLLIN, on_answer, s);
    s->sent = env_now(s->a->env);
    if (send(s->fd, packet, sizeof packet, 0) < 0)
        ended(s, NULL, CLOCK_SERVER_SILENT);
}

static void on_names(void *arg, short revents TC_UNUSED)
{
    struct sntp_client *a = arg;
    eventfd_t count;

    (void)eventfd_read(a->names_fd, &count);
    for (unsigned i = 0; i < a->n; i++) {
        struct asked *s = &a->all[i];
        struct host_addresses found;

        if (!s->name || !resolver_query_result(s->name, &found))
            continue;
        s->name = resolver_query_free(s->name);
        if (found.err == 0)
            s->found = found;
        if (s->found.n)
            ask(s);
        else
            ended(s, NULL, CLOCK_SERVER_SILENT);
    }
}

/*
 * Starts a query. The name is resolved again for a pool, which returns different hosts each time, and for a silent server, which may have
 * moved.
 */
static void begin(struct asked *s)
{
    if (s->found.n && !s->server.pool && !s->misses) {
        ask(s);
        return;
    }
    s->name = resolver_query_new(s->server.host, s->a->names_fd);
    if (!s->name)
        ended(s, NULL, CLOCK_SERVER_SILENT);
}

static void on_timer(struct env_timer *t)
{
    struct sntp_client *a = container_of(t, struct sntp_client, timer);
    uint64_t now = env_now(a->env);
    bool due[SNTP_SERVERS_MAX] = {false};

    if (a->deadline) { /* The round has timed out. */
        for (unsigned i = 0; i < a->n; i++)
            if (a->all[i].fd >= 0 || a->all[i].name)
                ended(&a->all[i], NULL, CLOCK_SERVER_SILENT);
        return;
    }
    a->deadline = now + ANSWER_NS;
    a->under_way = 1; /* Counting this call keeps the round from ending inside it. */
    for (unsigned i = 0; i < a->n; i++) {
        due[i] = !a->all[i].away && a->all[i].due <= now;
        a->under_way += due[i];
    }
    for (unsigned i = 0; i < a->n; i++)
        if (due[i])
            begin(&a->all[i]);
    if (--a->under_way == 0)
        round_end(a);
    else
        plan(a);
}

struct sntp_client *sntp_client_new(struct env *env, const struct config *config, struct clock_watch *w)
{
    struct sntp_server list[SNTP_SERVERS_MAX];
    struct sntp_client *a;
    const char *bad;
    int n = config->time.servers ? sntp_servers(config->time.servers, list, &bad) : 0;

    if (n <= 0) /* the configuration was checked */
        return NULL;
    a = tc_calloc(1, sizeof *a);
    *a = (struct sntp_client){.env = env, .watch = w, .timer.fn = on_timer, .n = (unsigned)n};
    a->names_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    ASSERT(a->names_fd >= 0);
    os_env_add_fd(env, a->names_fd, POLLIN, on_names, a);
    for (unsigned i = 0; i < a->n; i++)
        a->all[i] = (struct asked){.a = a, .i = i, .server = list[i], .fd = -1, .due = env_now(env)};
    clock_watch_name_servers(w, list, a->n);
    plan(a);
    return a;
}
