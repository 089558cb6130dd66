/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The HTTP server behind http.h: libmicrohttpd, driven by our event loop, in which the library's epoll set is one descriptor. Resuming a
 * connection produces no event, so it is followed by a deferred MHD_run().
 *
 * The library calls on_request() for the headers, for each piece of the body, and once at its end. As long as there is no response at the
 * end, it calls again after each resume. A request that was suspended in the first call restarts with that call, so an upload can be
 * refused before the client receives "100 Continue".
 */
#include "gateway/http/http.h"

#include <microhttpd.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/base/json_any.h"
#include "client/activity.h"
#include "common/base/log.h"
#include "common/env/os_env.h"
#include "gateway/http/access_log.h"
#include "gateway/http/arrival.h"
#include "gateway/http/conditions.h"
#include "gateway/http/connections.h"
#include "gateway/http/tls.h"

#define CONNECTION_MEMORY (128u << 10)
#define IDLE_S 60                          /* the timeout for a client that is silent before or during a request */
#define SWALLOW_MAX (UINT64_C(64) << 20) /* So much of an unwanted body is discarded, so that its sender can read the error. */
#define READ_BLOCK (128u << 10)
#define READ_BLOCK_SMALL (32u << 10) /* saves memory once more than FEW_REQUESTS are in progress */
#define FEW_REQUESTS 128

/* TLS 1.2 and 1.3 (RFC 8996), with forward secrecy and authenticated encryption only (RFC 9325). */
#define TLS_PRIORITIES "NORMAL:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2:-KX-ALL:+ECDHE-ECDSA:+ECDHE-RSA:-CIPHER-ALL:+AES-256-GCM:+AES-128-GCM:" \
                       "+CHACHA20-POLY1305:-MAC-ALL:+AEAD:-SIGN-RSA-SHA1:-SIGN-ECDSA-SHA1"

/*
 * Request headers that may come in several lines. The lines of a list are joined (RFC 9110, 5.3). The others decide what a request
 * changes, so differing values are refused. Of any header that is not named here, the first line counts.
 */
static const struct repeatable {
    const char *name, *separator; /* A NULL separator means that the header is not a list. */
} repeatables[] = {
    {"Accept", ","}, {"Accept-Encoding", ","}, {"Content-Encoding", ","}, {"Cookie", "; "}, {"If-Match", ","}, {"If-None-Match", ","},
    {"Repr-Digest", ","}, {"Transfer-Encoding", ","}, {"Upload-Metadata", ","},
    {"Content-Length", NULL}, {"Depth", NULL}, {"Destination", NULL}, {"Host", NULL}, {"If-Unmodified-Since", NULL}, {"Overwrite", NULL},
    {"Upload-Length", NULL}, {"Upload-Offset", NULL},
};

struct http {
    struct env *env;
    struct http_config config;
    struct http_counts counts;
    struct MHD_Daemon *daemon;
    http_handler_fn *fn;
    void *arg;
    struct env_task run;
    struct env_timer timer;
    struct exchange *exchanges;
    struct connections connections;
    uint64_t renewed; /* the last time that the timeouts of responses were restarted */
    bool stopped;
};

enum phase { PHASE_HEADERS, PHASE_BODY, PHASE_END };

struct exchange {
    struct http *http;
    struct exchange *next, **at; /* in http.exchanges */
    struct MHD_Connection *connection; /* NULL: it is over */
    unsigned refs;
    const struct exchange_ops *ops;
    void *op;
    struct exchange_request req;
    uint64_t began;
    enum phase phase;
    bool held, wants_body, queued, http_1_0;
    bool unframed; /* the end of the body cannot be found */
    uint64_t swallowed, swallow_max;
    void (*arrived)(void *arg); /* not NULL: the body is being watched (arrival.h) */
    void *arrived_arg;
    struct MHD_Response *response;
    unsigned status;
    json_t *about;
    struct access access;
    uint64_t counted_sent, counted_received; /* the part of those in `access` that count_activity() has seen */
    char program[32];
    const void *fiber; /* that handles it; only compared */
    char *failure; /* the message of an error response */
    struct http_fields header_lines, query, response_headers;
    char *joined[ARRAY_SIZE(repeatables)]; /* request headers that came in several lines */
    const char *ambiguous;                 /* the name of a header that was repeated with different values but is not a list */
};

/* ---- who is causing load ---- */

/* Bytes are counted as they move, so that a long transfer shows while it runs. The program is the first word of the User-Agent. */
static void count_activity(struct exchange *x, bool completed)
{
    struct activity_use use = {.operations = completed, .read = x->access.sent - x->counted_sent, .began = completed ? x->began : 0,
                               .written = x->access.received - x->counted_received, .program = x->program};

    x->counted_sent = x->access.sent;
    x->counted_received = x->access.received;
    use.user = x->req.user ? x->req.user->name : "";
    if (x->http->config.activity)
        activity_add(x->http->config.activity, &use);
}

/* Makes the work that follows a part of the step (steps.h). http_describe_step() finds the exchange again, if it still exists. */
static void charge_step_to(const struct exchange *x)
{
    step_part(STEP_REQUEST, x->http->config.signed_requests ? "S3" : "HTTP");
    step_about((uintptr_t)x, 0);
}

void exchange_set_fiber(struct exchange *x, const void *fiber)
{
    x->fiber = fiber;
}

void http_describe_step(const struct http *h, const struct step_cause *cause, struct slow_step *out)
{
    for (const struct exchange *x = h->exchanges; x; x = x->next) {
        const char *user = x->req.user ? x->req.user->name : "";

        if (!cause->client || (cause->client != (uintptr_t)x && cause->client != (uintptr_t)x->fiber))
            continue;
        (void)snprintf(out->client, sizeof out->client, "%s%s%s", user, *user ? "@" : "", x->access.address);
        (void)snprintf(out->path, sizeof out->path, "%s", x->req.path);
    }
}

/* ---- the loop ---- */

/*
 * A client may stop reading for any length of time, as a paused video does. TCP notices if it is gone, and connections.h aborts it if the
 * port is full. The timeout is restarted instead of disabled, because the library would visit each such connection in every run.
 */
static void spare_responses(struct http *h)
{
    if (env_now(h->env) < h->renewed + IDLE_S * NS_PER_S / 4)
        return;
    h->renewed = env_now(h->env);
    for (struct exchange *x = h->exchanges; x; x = x->next) {
        if (x->queued && !x->held) {
            (void)MHD_set_connection_option(x->connection, MHD_CONNECTION_OPTION_TIMEOUT, 0u);
            (void)MHD_set_connection_option(x->connection, MHD_CONNECTION_OPTION_TIMEOUT, (unsigned)IDLE_S);
        }
    }
}

static void turn(struct http *h)
{
    MHD_UNSIGNED_LONG_LONG ms;

    spare_responses(h);
    (void)MHD_run(h->daemon);
    connections_after_reading(&h->connections);
    if (MHD_get_timeout(h->daemon, &ms) != MHD_YES)
        env_timer_cancel(h->env, &h->timer);
    else if (ms == 0)
        env_defer(h->env, &h->run);
    else
        env_timer_set(h->env, &h->timer, env_now(h->env) + ms * NS_PER_MS);
}

static void on_fd(void *arg, short revents TC_UNUSED)
{
    turn(arg);
}

static void on_run(struct env_task *t)
{
    turn(container_of(t, struct http, run));
}

static void on_timer(struct env_timer *t)
{
    turn(container_of(t, struct http, timer));
}

/* ---- suspending and resuming ---- */

static struct connection *connection_of(struct MHD_Connection *connection)
{
    return MHD_get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT)->socket_context;
}

static void hold(struct exchange *x)
{
    ASSERT(!x->held);
    x->held = true;
    connection_set_held(&x->http->connections, connection_of(x->connection), true);
    MHD_suspend_connection(x->connection);
}

void exchange_go_on(struct exchange *x)
{
    if (!x->held)
        return;
    x->held = false;
    connection_unwatch(&x->http->connections, connection_of(x->connection));
    connection_set_held(&x->http->connections, connection_of(x->connection), false);
    MHD_resume_connection(x->connection);
    env_defer(x->http->env, &x->http->run);
}

void exchange_take_body(struct exchange *x)
{
    x->wants_body = true;
    exchange_go_on(x);
}

void exchange_discard_up_to(struct exchange *x, uint64_t bytes)
{
    x->swallow_max = bytes;
}

bool exchange_abort_if_stalled(struct exchange *x)
{
    return x->connection && connection_abort_if_stalled(&x->http->connections, connection_of(x->connection));
}

void exchange_own(struct exchange *x, const struct exchange_ops *ops, void *op)
{
    x->ops = ops;
    x->op = op;
}

/* ---- watching the body ---- */

static void on_arrived(void *arg)
{
    struct exchange *x = arg;
    void (*arrived)(void *arg) = x->arrived;

    connection_moved(&x->http->connections, connection_of(x->connection), ARRIVAL_MAX); /* An earlier stall no longer counts. */
    x->arrived = NULL;
    arrived(x->arrived_arg);
}

/* The library reveals how much it has @buffered only by offering it. The connection is then held, and the rest collects in the kernel. */
static void check_arrival(struct exchange *x, size_t buffered)
{
    uint64_t length = strtoull(exchange_header(x, "Content-Length"), NULL, 10), here = x->access.received + buffered;

    ASSERT(length <= ARRIVAL_MAX);
    if (here >= length)
        on_arrived(x);
    else if (buffered > 0)
        connection_watch(&x->http->connections, connection_of(x->connection), (int)(length - here), on_arrived, x);
}

void exchange_watch_body(struct exchange *x, void (*fn)(void *arg), void *arg)
{
    if (!x->connection)
        return;
    x->arrived = fn;
    x->arrived_arg = arg;
    exchange_take_body(x);
    check_arrival(x, 0);
}

void exchange_unwatch_body(struct exchange *x)
{
    if (x->arrived && x->connection)
        connection_unwatch(&x->http->connections, connection_of(x->connection));
    x->arrived = NULL;
}

/* ---- the request ---- */

static size_t repeatable_index(const char *name)
{
    size_t i = 0;

    while (i < ARRAY_SIZE(repeatables) && strcasecmp(repeatables[i].name, name) != 0)
        i++;
    return i;
}

static enum MHD_Result on_field(void *arg, enum MHD_ValueKind kind TC_UNUSED, const char *name, const char *value)
{
    http_fields_add(arg, name, value);
    return MHD_YES;
}

static void join_header_lines(struct exchange *x)
{
    for (unsigned k = 0; k < x->header_lines.n; k++) {
        const struct http_field *line = &x->header_lines.items[k];
        size_t i = repeatable_index(line->name);
        const char *first = i < ARRAY_SIZE(repeatables) ? http_fields_value(&x->header_lines, line->name) : NULL;
        char *before;

        if (!first || !line->value || strcmp(first, line->value) == 0)
            continue;
        if (!repeatables[i].separator) {
            x->ambiguous = repeatables[i].name;
            return;
        }
        before = x->joined[i];
        x->joined[i] = tc_asprintf("%s%s%s", before ? before : first, repeatables[i].separator, line->value);
        free(before);
    }
}

const char *exchange_header(const struct exchange *x, const char *name)
{
    for (size_t i = 0; i < ARRAY_SIZE(repeatables); i++) {
        if (x->joined[i] && strcasecmp(repeatables[i].name, name) == 0)
            return x->joined[i];
    }
    return http_fields_value(&x->header_lines, name);
}

const char *exchange_argument(const struct exchange *x, const char *name)
{
    return http_fields_value(&x->query, name);
}

unsigned exchange_arguments(const struct exchange *x, const char *name, const char **ret_values, unsigned max)
{
    unsigned n = 0;

    for (unsigned i = 0; i < x->query.n; i++) {
        const struct http_field *field = &x->query.items[i];

        if (strcasecmp(field->name, name) == 0 && n++ < max)
            ret_values[n - 1] = field->value ? field->value : "";
    }
    return n;
}

const struct http_fields *exchange_header_lines(const struct exchange *x)
{
    return &x->header_lines;
}

const struct http_fields *exchange_query(const struct exchange *x)
{
    return &x->query;
}

const struct sockaddr *exchange_peer(const struct exchange *x)
{
    const union MHD_ConnectionInfo *info =
        x->connection ? MHD_get_connection_info(x->connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS) : NULL;

    return info ? info->client_addr : NULL;
}

bool exchange_is_secure(const struct exchange *x)
{
    return x->http->config.tls;
}

const struct exchange_request *exchange_asks(const struct exchange *x)
{
    return &x->req;
}

struct user *exchange_user(const struct exchange *x)
{
    ASSERT(x->req.user);
    return x->req.user;
}

void exchange_set_user(struct exchange *x, struct user *user)
{
    struct user *previous = x->req.user;

    x->req.user = user_ref(user);
    user_unref(previous);
}

void exchange_log_field(struct exchange *x, const char *name, const char *value)
{
    if (x->connection)
        access_note(&x->access, name, value);
}

void exchange_log_target(struct exchange *x, const struct path *p)
{
    char *href = path_href(p, NULL, false);

    exchange_log_field(x, "target", href);
    free(href);
}

void exchange_log_failure(struct exchange *x, const char *message)
{
    free(x->failure);
    x->failure = tc_strdup(message);
}

bool exchange_has_argument(const struct exchange *x, const char *name)
{
    return http_fields_find(&x->query, name) != NULL;
}

/* ---- the answer ---- */

void exchange_add(struct exchange *x, const char *name, const char *value)
{
    http_fields_add(&x->response_headers, name, value);
}

unsigned exchange_status(const struct exchange *x)
{
    return x->status;
}

static void answer(struct exchange *x, unsigned status, struct MHD_Response *response)
{
    ASSERT(response && !x->response);
    x->response = response;
    x->status = status;
    exchange_add(x, "X-Content-Type-Options", "nosniff");
    if (!x->http->config.signed_requests)
        exchange_add(x, "Cross-Origin-Resource-Policy", "same-origin");
    /* Clients that are never idle for long must also make room. */
    if (!connections_may_keep(&x->http->connections) && !http_fields_find(&x->response_headers, "Connection"))
        exchange_add(x, "Connection", "close");
    for (unsigned i = 0; i < x->response_headers.n; i++)
        (void)MHD_add_response_header(response, x->response_headers.items[i].name, x->response_headers.items[i].value);
    exchange_go_on(x);
}

void exchange_empty(struct exchange *x, unsigned status)
{
    answer(x, status, MHD_create_response_from_buffer(0, NULL, MHD_RESPMEM_PERSISTENT));
}

void exchange_text(struct exchange *x, unsigned status, const char *type, const void *text, size_t len)
{
    exchange_add(x, "Content-Type", type);
    x->access.sent = strcmp(x->req.method, "HEAD") == 0 ? 0 : len;
    answer(x, status, MHD_create_response_from_buffer(len, (void *)text, MHD_RESPMEM_MUST_COPY));
}

void exchange_json(struct exchange *x, unsigned status, json_t *doc)
{
    char *text = json_dumps(doc, JSON_INDENT(2));

    ASSERT(text);
    exchange_add(x, "Cache-Control", "no-store");
    exchange_text(x, status, "application/json", text, strlen(text));
    free(text);
    json_decref(doc);
}

/*
 * In HTTP/1.0, a response of unknown length ends when the connection is closed, so only a TCP reset tells the client that it is incomplete.
 * The library would shut the socket down in order, but connecting it to no address resets it at once.
 */
static void reset_connection(const struct exchange *x)
{
    const struct sockaddr nowhere = {.sa_family = AF_UNSPEC};

    (void)connect(MHD_get_connection_info(x->connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd, &nowhere, sizeof nowhere);
}

static ssize_t on_read(void *arg, uint64_t pos TC_UNUSED, char *buf, size_t max)
{
    struct exchange *x = arg;
    ssize_t n;

    charge_step_to(x);
    n = x->ops->read(x->op, buf, max);
    if (n == 0)
        hold(x);
    if (n > 0) {
        x->access.sent += (uint64_t)n;
        count_activity(x, false);
        connection_moved(&x->http->connections, connection_of(x->connection), (size_t)n);
    }
    if (n == EXCHANGE_END)
        return MHD_CONTENT_READER_END_OF_STREAM;
    if (n < 0 && x->http_1_0)
        reset_connection(x);
    return n < 0 ? MHD_CONTENT_READER_END_WITH_ERROR : n;
}

static ssize_t read_nothing(void *arg TC_UNUSED, uint64_t pos TC_UNUSED, char *buf TC_UNUSED, size_t max TC_UNUSED)
{
    return MHD_CONTENT_READER_END_OF_STREAM;
}

void exchange_stream(struct exchange *x, unsigned status, uint64_t len)
{
    size_t block = x->http->connections.load.requests > FEW_REQUESTS ? READ_BLOCK_SMALL : READ_BLOCK;

    answer(x, status, MHD_create_response_from_callback(len == EXCHANGE_ANY ? MHD_SIZE_UNKNOWN : len, block, on_read, x, NULL));
}

/* The library sends no body with this status, but it announces the length of the one that it was given. */
void exchange_not_modified(struct exchange *x, uint64_t len)
{
    answer(x, MHD_HTTP_NOT_MODIFIED, MHD_create_response_from_callback(len, 1, read_nothing, NULL, NULL));
}

void exchange_about(struct exchange *x, json_t *about)
{
    json_decref(x->about);
    x->about = about;
}

int exchange_error(struct exchange *x, unsigned status, const char *error, const char *cure, const char *fmt, ...)
{
    char *message = NULL;
    json_t *doc;
    va_list ap;

    va_start(ap, fmt);
    if (vasprintf(&message, fmt, ap) < 0)
        message = NULL;
    va_end(ap);
    free(x->failure);
    x->failure = message;
    if (status == MHD_HTTP_SERVICE_UNAVAILABLE)
        exchange_add(x, "Retry-After", "5");
    if (x->http->config.refuse) {
        x->http->config.refuse(x, status, message ? message : error);
        return -TC_E_CANCELLED;
    }
    doc = json_pack("{s:s, s:o, s:s}", "error", error, "message", json_name(message ? message : error), "cure", cure);
    if (x->about)
        (void)json_object_update(doc, x->about);
    exchange_json(x, status, doc);
    return -TC_E_CANCELLED;
}

/* ---- what the library calls ---- */

static enum MHD_Result send_answer(struct exchange *x)
{
    ASSERT(!x->queued);
    x->queued = true;
    return MHD_queue_response(x->connection, x->status, x->response);
}

/* Checks the framing, the Host header and the origin of a request. If it returns false, an error response has been set. */
static bool guard(struct exchange *x, const char *method)
{
    const char *host = exchange_header(x, "Host"), *coding = exchange_header(x, "Transfer-Encoding");
    bool changes = strcmp(method, "GET") != 0 && strcmp(method, "HEAD") != 0;

    if (x->ambiguous) {
        exchange_error(x, 400, "repeated_header", "send the header only once", "the header %s appears with different values", x->ambiguous);
        return false;
    }
    if (coding && strcasecmp(coding, "chunked") != 0) {
        x->unframed = true;
        exchange_error(x, 501, "transfer_encoding", "send the body with Content-Length, or chunked only",
                       "the Transfer-Encoding %s is not supported", coding);
        return false;
    }
    if (coding && exchange_header(x, "Content-Length")) /* A proxy may have taken the other end of the body (RFC 9112, 6.1). */
        exchange_add(x, "Connection", "close");
    if (x->http->config.signed_requests)
        return true;
    if (host && !host_is_local(host) && !host_in(x->http->config.names, host)) {
        exchange_error(x, 421, "foreign_host",
                       "use the gateway's IP address, or add the host name to names in the [gateway] section of its configuration",
                       "this gateway is not configured for the host name %s", host);
        return false;
    }
    if (changes && !exchange_header(x, "X-Tercet") &&
        from_other_site(host, exchange_header(x, "Origin"), exchange_header(x, "Sec-Fetch-Site"))) {
        exchange_error(x, 403, "other_site", "add the header X-Tercet to the request", "cross-site requests cannot make changes");
        return false;
    }
    return true;
}

/* Counts the request against the limit. If it returns false, an error response has been set. */
static bool admit(struct exchange *x)
{
    struct http *h = x->http;

    if (connection_begin(&h->connections, connection_of(x->connection), h->config.is_probe(h->arg, x)))
        return true;
    exchange_add(x, "Connection", "close");
    exchange_error(x, 503, "overloaded", "try again; an administrator can raise connections_max",
                   "the gateway is already serving its limit of %u requests", h->config.connections_max);
    return false;
}

static void on_connection(void *cls, struct MHD_Connection *connection, void **context, enum MHD_ConnectionNotificationCode what)
{
    struct http *h = cls;

    if (what == MHD_CONNECTION_NOTIFY_STARTED) {
        *context = connection_opened(&h->connections, MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd);
        return;
    }
    connection_closed(&h->connections, TAKE(*context));
    env_defer(h->env, &h->run); /* at its limit the library stops listening, and resumes only in its next run */
}

static struct exchange *exchange_new(struct http *h, struct MHD_Connection *connection, const char *method, const char *url)
{
    struct exchange *x = tc_calloc(1, sizeof *x);

    *x = (struct exchange){.http = h, .connection = connection, .refs = 1, .next = h->exchanges, .at = &h->exchanges,
                           .swallow_max = SWALLOW_MAX, .req = {.method = tc_strdup(method), .path = tc_strdup(url)}};
    if (x->next)
        x->next->at = &x->next;
    h->exchanges = x;
    (void)MHD_get_connection_values(connection, MHD_HEADER_KIND, on_field, &x->header_lines);
    (void)MHD_get_connection_values(connection, MHD_GET_ARGUMENT_KIND, on_field, &x->query);
    join_header_lines(x);
    return x;
}

struct exchange *exchange_ref(struct exchange *x)
{
    x->refs++;
    return x;
}

void exchange_unref(struct exchange *x)
{
    if (--x->refs > 0)
        return;
    if (x->response)
        MHD_destroy_response(x->response);
    http_fields_fini(&x->header_lines);
    http_fields_fini(&x->query);
    http_fields_fini(&x->response_headers);
    for (size_t i = 0; i < ARRAY_SIZE(x->joined); i++)
        free(x->joined[i]);
    user_unref(x->req.user);
    json_decref(x->about);
    free((char *)x->req.method);
    free((char *)x->req.path);
    free(x->failure);
    free(x);
}

bool exchange_has_body(const struct exchange *x)
{
    const char *len = exchange_header(x, "Content-Length");

    return exchange_header(x, "Transfer-Encoding") || (len && strcmp(len, "0") != 0);
}

/*
 * Whether to respond before the body has ended. That closes the connection, and a client that is still sending may never read the response.
 * It is therefore done only if the client waits for "100 Continue", or if the body is too large or has no known end.
 */
static bool is_answered_early(const struct exchange *x)
{
    const char *length = exchange_header(x, "Content-Length");

    if (x->unframed || x->ambiguous) /* the end of the body may be unknown */
        return true;
    return exchange_header(x, "Expect") || (length && strtoull(length, NULL, 10) > x->swallow_max);
}

/* Passes a piece of the body to the exchange's owner, or discards it. */
static enum MHD_Result take(struct exchange *x, const char *data, size_t *size)
{
    size_t n;

    x->phase = PHASE_BODY;
    if (x->response || !x->wants_body) { /* The response cannot be sent before the body has ended. */
        connection_moved(&x->http->connections, connection_of(x->connection), *size);
        x->swallowed += *size;
        *size = 0;
        return x->swallowed > x->swallow_max ? MHD_NO : MHD_YES;
    }
    n = x->ops->body(x->op, data, *size);
    x->access.received += n;
    count_activity(x, false);
    connection_moved(&x->http->connections, connection_of(x->connection), n);
    *size = x->response ? 0 : *size - n; /* The library would offer the rest again only after more data has arrived. */
    if (*size > 0)
        hold(x);
    if (x->arrived)
        check_arrival(x, *size);
    return MHD_YES;
}

static enum MHD_Result on_request(void *cls, struct MHD_Connection *connection, const char *url, const char *method,
                                  const char *version, const char *data, size_t *size, void **state)
{
    struct exchange *x = *state;

    if (!x) {
        const char *agent;

        x = *state = exchange_new(cls, connection, method, url);
        charge_step_to(x);
        agent = exchange_header(x, "User-Agent");
        if (agent)
            (void)snprintf(x->program, sizeof x->program, "%.*s", (int)strcspn(agent, " /"), agent);
        x->began = env_now(x->http->env);
        x->http_1_0 = strcmp(version, MHD_HTTP_VERSION_1_0) == 0;
        access_begin(&x->access, x, version, env_realtime(x->http->env));
        if (admit(x) && guard(x, method))
            x->http->fn(x->http->arg, x, &x->req);
        if (!x->response && !x->wants_body)
            hold(x);
        else if (x->response && exchange_has_body(x) && is_answered_early(x))
            return send_answer(x);
        else if (x->response)
            x->phase = exchange_has_body(x) ? PHASE_BODY : PHASE_END;
        return MHD_YES;
    }
    charge_step_to(x);
    if (*size > 0)
        return take(x, data, size);
    if (x->phase == PHASE_HEADERS && x->response && !(exchange_has_body(x) && is_answered_early(x))) {
        x->phase = exchange_has_body(x) ? PHASE_BODY : PHASE_END; /* the library calls again, at once or with the body */
        return MHD_YES;
    }
    if (x->response)
        return send_answer(x);
    if (x->phase == PHASE_HEADERS && x->wants_body) {
        x->phase = PHASE_BODY;
        return MHD_YES;
    }
    if (x->phase == PHASE_BODY) {
        x->phase = PHASE_END;
        x->ops->body_end(x->op);
        if (x->response)
            return send_answer(x);
    }
    hold(x);
    return MHD_YES;
}

static void log_request(struct exchange *x)
{
    struct access *a = &x->access;

    a->user = x->req.user ? x->req.user->name : NULL;
    a->status = x->response ? x->status : ACCESS_CLIENT_LEFT;
    if (x->http->config.access_log)
        access_log_add(x->http->config.access_log, a);
    if (a->status >= MHD_HTTP_INTERNAL_SERVER_ERROR && x->failure)
        access_warn(a, x->failure);
    access_fini(a);
}

static void on_completed(void *cls TC_UNUSED, struct MHD_Connection *connection, void **state,
                         enum MHD_RequestTerminationCode why TC_UNUSED)
{
    struct exchange *x = *state;

    if (!x)
        return;
    *state = NULL;
    if (x->response)
        http_count(&x->http->counts, x->req.method, x->status, env_now(x->http->env) - x->began);
    count_activity(x, true);
    log_request(x);
    exchange_unwatch_body(x);
    x->connection = NULL;
    if (x->ops)
        x->ops->over(x->op);
    connection_end(&x->http->connections, connection_of(connection));
    *x->at = x->next;
    if (x->next)
        x->next->at = x->at;
    exchange_unref(x);
}

/* Keeps the library from decoding the URL. Each path component is decoded separately, as "%2F" would otherwise become a separator. */
static size_t leave_escaped(void *cls TC_UNUSED, struct MHD_Connection *connection TC_UNUSED, char *s)
{
    return strlen(s);
}

static void on_library_log(void *cls TC_UNUSED, const char *fmt, va_list ap)
{
    char text[200];

    vsnprintf(text, sizeof text, fmt, ap);
    text[strcspn(text, "\n")] = '\0';
    LOG_DEBUG("gateway", "http", "text=\"%s\"", text);
}

int http_new(struct env *env, const struct http_config *config, http_handler_fn *fn, void *arg, struct http **ret_http)
{
    struct http *h = tc_calloc(1, sizeof *h);
    const union MHD_DaemonInfo *info;
    int r;

    *h = (struct http){.env = env, .config = *config, .fn = fn, .arg = arg, .run.fn = on_run, .timer.fn = on_timer};
    r = connections_init(&h->connections, env, config->connections_max);
    if (r < 0) {
        free(h);
        return r;
    }
    h->daemon = MHD_start_daemon(
        (config->tls ? MHD_USE_TLS : 0) | MHD_USE_EPOLL | MHD_ALLOW_SUSPEND_RESUME | MHD_USE_ERROR_LOG, 0, NULL, NULL, on_request, h,
        MHD_OPTION_EXTERNAL_LOGGER, on_library_log, NULL, MHD_OPTION_LISTEN_SOCKET, config->fd,
        MHD_OPTION_NOTIFY_COMPLETED, on_completed, NULL, MHD_OPTION_UNESCAPE_CALLBACK, leave_escaped, NULL,
        MHD_OPTION_CONNECTION_LIMIT, connections_sockets(config->connections_max),
        MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t)CONNECTION_MEMORY,
        MHD_OPTION_CONNECTION_TIMEOUT, (unsigned)IDLE_S, MHD_OPTION_NOTIFY_CONNECTION, on_connection, h,
        config->tls ? MHD_OPTION_HTTPS_CERT_CALLBACK : MHD_OPTION_END, tls_choose, MHD_OPTION_HTTPS_PRIORITIES, TLS_PRIORITIES,
        MHD_OPTION_END);
    info = h->daemon ? MHD_get_daemon_info(h->daemon, MHD_DAEMON_INFO_EPOLL_FD) : NULL;
    if (!info) {
        connections_fini(&h->connections);
        free(h);
        return -TC_E_NOMEM;
    }
    os_env_add_fd(env, info->epoll_fd, POLLIN, on_fd, h);
    env_defer(env, &h->run);
    *ret_http = h;
    return 0;
}

const struct http_counts *http_counts(const struct http *h)
{
    return &h->counts;
}

const struct http_load *http_load(const struct http *h)
{
    return &h->connections.load;
}

bool http_is_full(const struct http *h)
{
    return connections_full(&h->connections);
}

void http_stop(struct http *h)
{
    if (h->stopped)
        return;
    h->stopped = true;
    os_env_remove_fd(h->env, MHD_get_daemon_info(h->daemon, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd);
    for (struct exchange *x = h->exchanges; x; x = x->next)
        exchange_go_on(x);
    MHD_stop_daemon(TAKE(h->daemon));
    connections_fini(&h->connections);
    env_defer_cancel(h->env, &h->run);
    env_timer_cancel(h->env, &h->timer);
}

void http_free(struct http *h)
{
    if (h)
        http_stop(h);
    free(h);
}
