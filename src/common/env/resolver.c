/* SPDX-License-Identifier: Apache-2.0 */
/* Implements resolver.h with getaddrinfo() and one thread for each query. */
#include "common/env/resolver.h"
#include "common/host/helpers.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define ASKS_MAX 32 /* concurrent queries of resolver_resolve_all() */

/* The caller and the thread each hold a reference. */
struct resolver_query {
    pthread_mutex_t lock;
    unsigned refs;
    int event_fd; /* -1 once the caller has abandoned the query */
    bool answered;
    struct host_addresses found;
    char host[HOST_MAX_BYTES];
};

int endpoint_split(const char *endpoint, char host[HOST_MAX_BYTES], const char **ret_port)
{
    const char *start = endpoint + strlen("tcp://"), *colon = strrchr(endpoint, ':');

    if (strncmp(endpoint, "tcp://", 6) != 0 || !colon || colon <= start || colon - start >= HOST_MAX_BYTES)
        return -TC_E_INVAL;
    memcpy(host, start, (size_t)(colon - start));
    host[colon - start] = '\0';
    *ret_port = colon + 1;
    return 0;
}

bool endpoint_same_host(const char *a, const char *b)
{
    char host_a[HOST_MAX_BYTES], host_b[HOST_MAX_BYTES];
    const char *port;

    return endpoint_split(a, host_a, &port) == 0 && endpoint_split(b, host_b, &port) == 0 && strcmp(host_a, host_b) == 0;
}

static bool is_loopback(const struct sockaddr *sa)
{
    if (sa->sa_family == AF_INET)
        return ntohl(((const struct sockaddr_in *)(const void *)sa)->sin_addr.s_addr) >> 24 == 127;
    return IN6_IS_ADDR_LOOPBACK(&((const struct sockaddr_in6 *)(const void *)sa)->sin6_addr);
}

static void add_address(struct host_addresses *f, const struct addrinfo *a)
{
    struct host_address *to = &f->list[f->n];
    char text[sizeof to->text - 2];

    if (f->n == HOST_ADDRESSES_MAX || getnameinfo(a->ai_addr, a->ai_addrlen, text, sizeof text, NULL, 0, NI_NUMERICHOST))
        return;
    snprintf(to->text, sizeof to->text, a->ai_family == AF_INET6 ? "[%s]" : "%s", text);
    if (host_has_address(f, to->text))
        return;
    to->loopback = is_loopback(a->ai_addr);
    f->n++;
}

static void look_up(const char *host, int flags, struct host_addresses *ret)
{
    static const int families[] = {AF_INET, AF_INET6};
    struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM, .ai_flags = flags}, *list = NULL;

    *ret = (struct host_addresses){.err = getaddrinfo(host, NULL, &hints, &list)};
    for (size_t i = 0; i < ARRAY_SIZE(families) && ret->err == 0; i++)
        for (const struct addrinfo *a = list; a; a = a->ai_next)
            if (a->ai_family == families[i])
                add_address(ret, a);
    if (ret->err == 0 && ret->n == 0)
        ret->err = EAI_NONAME;
    if (list)
        freeaddrinfo(list);
}

bool host_is_numeric(const char *host, struct host_addresses *ret)
{
    char bare[HOST_MAX_BYTES];
    size_t len = strlen(host);

    if (strcmp(host, "*") == 0) {
        *ret = (struct host_addresses){.n = 1, .list = {{.text = "*"}}};
        return true;
    }
    if (len >= sizeof bare)
        return false;
    snprintf(bare, sizeof bare, "%s", host[0] == '[' ? host + 1 : host);
    if (host[0] == '[' && host[len - 1] == ']')
        bare[len - 2] = '\0';
    look_up(bare, AI_NUMERICHOST, ret);
    return ret->err == 0;
}

bool host_is_loopback(const struct host_addresses *f)
{
    for (uint32_t i = 0; i < f->n; i++)
        if (!f->list[i].loopback)
            return false;
    return f->n > 0;
}

bool endpoint_is_loopback(const char *endpoint)
{
    char host[HOST_MAX_BYTES];
    const char *port;
    struct host_addresses f;

    if (endpoint_split(endpoint, host, &port) < 0)
        return false;
    return host_is_numeric(host, &f) ? host_is_loopback(&f) : strcmp(host, "localhost") == 0;
}

bool endpoint_has_name(const char *endpoint)
{
    char host[HOST_MAX_BYTES];
    const char *port;
    struct host_addresses f;

    return endpoint_split(endpoint, host, &port) == 0 && !host_is_numeric(host, &f);
}

bool host_has_address(const struct host_addresses *f, const char *text)
{
    for (uint32_t i = 0; i < f->n; i++)
        if (strcmp(f->list[i].text, text) == 0)
            return true;
    return false;
}

/* Converts the text of a host_address to a datagram socket address with port 0. Returns NULL if it is not an address. */
static struct addrinfo *parse_address(const char *text)
{
    struct addrinfo hints = {.ai_socktype = SOCK_DGRAM, .ai_flags = AI_NUMERICHOST | AI_NUMERICSERV}, *a = NULL;
    char bare[HOST_MAX_BYTES];

    snprintf(bare, sizeof bare, "%.*s", (int)strcspn(text, "]") - (text[0] == '['), text + (text[0] == '['));
    return getaddrinfo(bare, "0", &hints, &a) == 0 ? a : NULL;
}

bool host_can_bind(const struct host_addresses *f)
{
    bool can = false;

    for (uint32_t i = 0; i < f->n && !can; i++) {
        struct addrinfo *a = parse_address(f->list[i].text);
        int fd = a ? socket(a->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0) : -1;

        can = fd >= 0 && bind(fd, a->ai_addr, a->ai_addrlen) == 0;
        if (fd >= 0)
            (void)close(fd);
        if (a)
            freeaddrinfo(a);
    }
    return can;
}

/*
 * Connecting a datagram socket sends nothing, and makes the kernel choose a source, which for a local address is that address. IPv4
 * would choose the interface's primary address, so the socket is bound first. Binding alone proves nothing with ip_nonlocal_bind.
 */
static bool is_own_address(const char *text)
{
    struct addrinfo *a = parse_address(text);
    struct sockaddr_in6 source = {0};
    socklen_t len = sizeof source;
    bool own;
    int fd;

    if (!a)
        return false;
    fd = socket(a->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    own = fd >= 0 && (a->ai_family == AF_INET6 || bind(fd, a->ai_addr, a->ai_addrlen) == 0) && connect(fd, a->ai_addr, a->ai_addrlen) == 0;
    if (own && a->ai_family == AF_INET6)
        own = getsockname(fd, (struct sockaddr *)&source, &len) == 0 &&
              IN6_ARE_ADDR_EQUAL(&source.sin6_addr, &((const struct sockaddr_in6 *)(const void *)a->ai_addr)->sin6_addr);
    if (fd >= 0)
        (void)close(fd);
    freeaddrinfo(a);
    return own;
}

bool host_is_this_machine(const struct host_addresses *f)
{
    for (uint32_t i = 0; i < f->n; i++)
        if (f->list[i].loopback || is_own_address(f->list[i].text))
            return true;
    return false;
}

const char *resolver_error(const struct host_addresses *f)
{
    if (f->err == EAI_NONAME || f->err == EAI_NODATA)
        return "no such host";
    if (f->err == RESOLVER_TIMEOUT || f->err == EAI_AGAIN)
        return "the DNS server does not answer";
    return f->err ? gai_strerror(f->err) : "found";
}

/* ---- one query ---- */

static void ask_unref(struct resolver_query *a)
{
    bool last;

    pthread_mutex_lock(&a->lock);
    last = --a->refs == 0;
    pthread_mutex_unlock(&a->lock);
    if (!last)
        return;
    pthread_mutex_destroy(&a->lock);
    free(a);
}

static void *ask_thread(void *arg)
{
    struct resolver_query *a = arg;
    struct host_addresses f;

    look_up(a->host, 0, &f);
    pthread_mutex_lock(&a->lock);
    a->found = f;
    a->answered = true;
    if (a->event_fd >= 0)
        (void)eventfd_write(a->event_fd, 1); /* under the lock, as the caller may close it after abandoning the query */
    pthread_mutex_unlock(&a->lock);
    ask_unref(a);
    return NULL;
}

struct resolver_query *resolver_query_new(const char *host, int event_fd)
{
    struct resolver_query *a = tc_calloc(1, sizeof *a);
    sigset_t all, old;
    pthread_t thread;
    int r;

    pthread_mutex_init(&a->lock, NULL);
    a->refs = 2;
    a->event_fd = event_fd;
    snprintf(a->host, sizeof a->host, "%s", host);
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &old);
    r = pthread_create(&thread, NULL, ask_thread, a);
    pthread_sigmask(SIG_SETMASK, &old, NULL);
    if (r == 0) {
        (void)pthread_detach(thread);
        return a;
    }
    pthread_mutex_destroy(&a->lock);
    free(a);
    return NULL;
}

bool resolver_query_result(struct resolver_query *a, struct host_addresses *ret)
{
    bool answered;

    pthread_mutex_lock(&a->lock);
    answered = a->answered;
    if (answered)
        *ret = a->found;
    pthread_mutex_unlock(&a->lock);
    return answered;
}

struct resolver_query *resolver_query_free(struct resolver_query *a)
{
    if (!a)
        return NULL;
    pthread_mutex_lock(&a->lock);
    a->event_fd = -1;
    pthread_mutex_unlock(&a->lock);
    ask_unref(a);
    return NULL;
}

/* ---- many queries ---- */

/* Collects the results of finished queries. Returns the number that are still pending. */
static uint32_t collect(struct resolver_query **asks, uint32_t n, struct host_addresses *ret)
{
    uint32_t left = 0;

    for (uint32_t i = 0; i < n; i++) {
        if (asks[i] && resolver_query_result(asks[i], &ret[i]))
            asks[i] = resolver_query_free(asks[i]);
        left += asks[i] != NULL;
    }
    return left;
}

void resolver_resolve_all(const char *const *hosts, uint32_t n, uint32_t timeout_ms, struct host_addresses *ret)
{
    struct pollfd event = {.fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK), .events = POLLIN};
    struct resolver_query **asks = tc_calloc(n + 1, sizeof(struct resolver_query *));
    int64_t end = (int64_t)monotonic_ms() + timeout_ms, left;
    uint32_t next = 0, under_way;
    eventfd_t count;

    for (;;) {
        under_way = collect(asks, next, ret);
        for (; next < n && under_way < ASKS_MAX; next++) {
            if (host_is_numeric(hosts[next], &ret[next]))
                continue;
            ret[next] = (struct host_addresses){.err = RESOLVER_TIMEOUT};
            asks[next] = resolver_query_new(hosts[next], event.fd);
            under_way += asks[next] != NULL;
        }
        left = end - (int64_t)monotonic_ms();
        if (under_way == 0 || left <= 0)
            break;
        if (poll(&event, 1, (int)left) > 0)
            (void)eventfd_read(event.fd, &count);
    }
    for (; next < n; next++)
        ret[next] = (struct host_addresses){.err = RESOLVER_TIMEOUT};
    for (uint32_t i = 0; i < n; i++)
        asks[i] = resolver_query_free(asks[i]);
    free(asks);
    if (event.fd >= 0)
        (void)close(event.fd);
}
