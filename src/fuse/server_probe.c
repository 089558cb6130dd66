/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Probes the metadata servers for a diagnostic message (server_probe.h). One job for each server resolves its name, opens a TCP connection
 * and closes it again.
 */
#include "fuse/server_probe.h"

#include <netdb.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/config/config.h"
#include "common/env/resolver.h"

#define NAME_MS 800
#define CONNECT_MS 800

struct look {
    struct env_job job;
    char *endpoint;
    const char *finding; /* the result, which belongs to the job's thread */
    const char *found;   /* a copy for the event loop; NULL while the job runs */
};

struct server_probes {
    struct env_queue queue;
    unsigned n;
    struct look looks[];
};

static const char *try_address(const struct addrinfo *a)
{
    int fd = socket(a->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0), err = 0;
    struct pollfd p = {.fd = fd, .events = POLLOUT};
    socklen_t len = sizeof(err);

    if (fd < 0)
        return "unreachable";
    if (connect(fd, a->ai_addr, a->ai_addrlen) != 0)
        err = errno;
    if (err == EINPROGRESS) {
        err = poll(&p, 1, CONNECT_MS) > 0 ? 0 : ETIMEDOUT;
        if (!err)
            (void)getsockopt(fd, SOL_SOCKET, SO_ERROR, &err, &len);
    }
    (void)close(fd);
    return !err ? "runs" : err == ECONNREFUSED ? "refused" : err == ETIMEDOUT ? "no answer" : "unreachable";
}

static void look_run(struct env_job *j)
{
    struct look *l = container_of(j, struct look, job);
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICHOST}, *a;
    char host[HOST_MAX_BYTES], *end;
    struct host_addresses f = {0};
    const char *port;

    l->finding = "no answer";
    if (endpoint_split(l->endpoint, host, &port) < 0)
        return;
    resolver_resolve_all((const char *const[]){host}, 1, NAME_MS, &f);
    if (f.err)
        l->finding = resolver_error(&f);
    for (uint32_t i = 0; i < f.n && strcmp(l->finding, "runs") != 0; i++) {
        char *text = f.list[i].text;

        if (*text == '[' && (end = strchr(++text, ']')))
            *end = '\0';
        if (getaddrinfo(text, port, &hints, &a) != 0)
            continue;
        l->finding = try_address(a);
        freeaddrinfo(a);
    }
}

static void look_done(struct env_job *j)
{
    struct look *l = container_of(j, struct look, job);

    l->found = l->finding;
}

struct server_probes *server_probes_start(struct env *env, const char *const *endpoints, unsigned n)
{
    struct server_probes *a = tc_calloc(1, sizeof(*a) + n * sizeof(a->looks[0]));

    a->n = n;
    env_queue_init(env, &a->queue, false);
    a->queue.apart = true;
    for (unsigned i = 0; i < n; i++) {
        struct look *l = &a->looks[i];

        l->endpoint = tc_strdup(endpoints[i]);
        l->job.run = look_run;
        l->job.done = look_done;
        env_job_submit(env, &a->queue, &l->job);
    }
    return a;
}

char *server_probes_text(const struct server_probes *a)
{
    char *text = tc_strdup(""), *more;

    for (unsigned i = 0; i < a->n; i++) {
        const struct look *l = &a->looks[i];
        char host[HOST_MAX_BYTES] = "?";
        const char *port = "";
        bool usual;

        (void)!endpoint_split(l->endpoint, host, &port);
        usual = atoi(port) == CONFIG_PORT_META;
        more = tc_asprintf("%s%s%s%s%s: %s", text, i ? ", " : "", host, usual ? "" : ":", usual ? "" : port,
                           l->found ? l->found : "no answer");
        free(text);
        text = more;
    }
    return text;
}

void server_probes_free(struct server_probes *a)
{
    for (unsigned i = 0; a && i < a->n; i++)
        free(a->looks[i].endpoint);
    free(a);
}
