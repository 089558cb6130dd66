/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Unary gRPC calls on nghttp2. A stream is answered exactly once, and whatever arrives on it after that is discarded:
 *
 *   RECEIVING ──end of the request──► HELD ──reply or failure──► ANSWERED
 *       └───────────────────invalid request─────────────────────────┘
 *
 * The limits are shared by all connections. None of them refuses a small call on a new connection, which is how a probe arrives.
 */
#include "csi/server/grpc.h"

#include <errno.h>
#include <nghttp2/nghttp2.h>
#include <stdckdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <utlist.h>

enum {
    CONNECTION_STREAMS_MAX = 512, /* more than can wait for a handler, so that a client never has to delay a probe */
    STREAMS_MAX = 1024,
    HEADER_BYTES_MAX = 32 << 10, /* for each request; gRPC clients limit themselves to 8 KiB */
    SMALL_MESSAGE = 2048,        /* up to this size, the limits on streams and calls also bound the memory of their messages */
    BUFFERED_MAX = 6 << 20,      /* for all larger messages together */
    PREFIX_SIZE = 5,             /* a message is preceded by a compression flag and a big-endian length */
};

struct grpc_connection {
    nghttp2_session *session;
    const struct grpc_hooks *hooks;
    void *arg;
    struct grpc_stream *streams;
    size_t header_bytes; /* of the header block that is arriving */
    bool failed;         /* nghttp2 has reported a fatal error, after which the session may only be deleted */
};

struct grpc_stream {
    struct grpc_stream *prev, *next;
    struct grpc_connection *connection;
    int32_t id;
    enum { RECEIVING, HELD, ANSWERED } state;
    bool is_post, is_grpc, has_encoding, bad_timeout;
    const void *target;
    void *holder;
    uint64_t timeout_ns;
    uint8_t prefix[PREFIX_SIZE];
    size_t prefix_len;
    struct grpc_message message; /* first the request, and then the response with its prefix */
    size_t done;                 /* how much of it has been received or sent */
};

static size_t n_streams, buffered;

/* ---- buffers ---- */

static bool message_allocate(struct grpc_message *m, size_t len)
{
    void *data;

    if (len <= SMALL_MESSAGE) {
        *m = (struct grpc_message){tc_malloc(len + 1), len};
        return true;
    }
    if (buffered + len > BUFFERED_MAX)
        return false;
    /* Unlike malloc(), this is sure to return the memory to the kernel afterwards. */
    data = mmap(NULL, len, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (data == MAP_FAILED)
        return false;
    buffered += len;
    *m = (struct grpc_message){data, len};
    return true;
}

void grpc_message_free(struct grpc_message *m)
{
    if (m->len <= SMALL_MESSAGE) {
        free(m->data);
    } else {
        (void)munmap(m->data, m->len);
        buffered -= m->len;
    }
    *m = (struct grpc_message){0};
}

size_t grpc_buffered_bytes(void)
{
    return buffered;
}

/* ---- responses ---- */

static nghttp2_nv header(const char *name, const char *value)
{
    return (nghttp2_nv){(uint8_t *)name, (uint8_t *)value, strlen(name), strlen(value), NGHTTP2_NV_FLAG_NONE};
}

static void respond(struct grpc_stream *s, const nghttp2_nv *headers, size_t n, const nghttp2_data_provider *body)
{
    ASSERT(s->state != ANSWERED);
    s->state = ANSWERED;
    if (nghttp2_submit_response(s->connection->session, s->id, headers, n, body) != 0)
        (void)nghttp2_session_terminate_session(s->connection->session, NGHTTP2_INTERNAL_ERROR);
}

/* HTTP/2 forbids a space at either end of a header's value, so those are encoded as well. */
static void percent_encode(const char *text, char out[static 3 * GRPC_STATUS_MAX + 1])
{
    size_t len = strnlen(text, GRPC_STATUS_MAX);

    for (size_t i = 0; i < len; i++) {
        unsigned char c = (unsigned char)text[i];

        if (c < ' ' || c > '~' || c == '%' || (c == ' ' && (i == 0 || i == len - 1)))
            out += snprintf(out, 4, "%%%02X", c);
        else
            *out++ = (char)c;
    }
    *out = '\0';
}

static void fail_with_http_status(struct grpc_stream *s, const char *status, enum grpc_code code, const char *text)
{
    char number[12], encoded[3 * GRPC_STATUS_MAX + 1];

    snprintf(number, sizeof number, "%d", (int)code);
    percent_encode(text, encoded);
    const nghttp2_nv headers[] = {header(":status", status), header("content-type", "application/grpc"),
                                  header("grpc-accept-encoding", "identity"), header("grpc-status", number),
                                  header("grpc-message", encoded)};

    grpc_message_free(&s->message);
    respond(s, headers, ARRAY_SIZE(headers), NULL);
}

void grpc_stream_fail(struct grpc_stream *s, enum grpc_code code, const char *text)
{
    fail_with_http_status(s, "200", code, text);
}

static ssize_t read_response(nghttp2_session *session, int32_t id, uint8_t *out, size_t size, uint32_t *flags, nghttp2_data_source *source,
                             void *arg TC_UNUSED)
{
    struct grpc_stream *s = source->ptr;
    const nghttp2_nv trailer = header("grpc-status", "0");
    size_t n = MIN(size, s->message.len - s->done);

    memcpy(out, s->message.data + s->done, n);
    s->done += n;
    if (s->done == s->message.len) {
        *flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
        if (nghttp2_submit_trailer(session, id, &trailer, 1) != 0)
            return NGHTTP2_ERR_CALLBACK_FAILURE;
    }
    return (ssize_t)n;
}

void grpc_stream_reply(struct grpc_stream *s, const uint8_t *data, size_t len)
{
    const nghttp2_nv headers[] = {header(":status", "200"), header("content-type", "application/grpc")};
    const uint8_t prefix[PREFIX_SIZE] = {0, (uint8_t)(len >> 24), (uint8_t)(len >> 16), (uint8_t)(len >> 8), (uint8_t)len};

    if (!message_allocate(&s->message, PREFIX_SIZE + len)) {
        grpc_stream_fail(s, GRPC_UNAVAILABLE, "the driver has no buffer space for the response; try again later");
        return;
    }
    memcpy(s->message.data, prefix, PREFIX_SIZE);
    memcpy(s->message.data + PREFIX_SIZE, data, len);
    s->done = 0;
    respond(s, headers, ARRAY_SIZE(headers), &(nghttp2_data_provider){.source.ptr = s, .read_callback = read_response});
}

void grpc_stream_hold(struct grpc_stream *s, void *holder)
{
    s->state = HELD;
    s->holder = holder;
}

/* ---- requests ---- */

/* The format is up to eight digits and a unit. */
static bool parse_timeout(const char *text, uint64_t *ret_ns)
{
    static const char units[] = "numSMH";
    static const uint64_t unit_ns[] = {1, NS_PER_US, NS_PER_MS, NS_PER_S, 60 * NS_PER_S, 3600 * NS_PER_S};
    size_t digits = strspn(text, "0123456789");
    const char *unit = text[digits] ? strchr(units, text[digits]) : NULL;

    if (digits == 0 || digits > 8 || !unit || text[digits + 1])
        return false;
    if (ckd_mul(ret_ns, strtoull(text, NULL, 10), unit_ns[unit - units]))
        *ret_ns = UINT64_MAX;
    return true;
}

static bool is_grpc_content_type(const char *value)
{
    size_t len = strcspn(value, ";");

    return (len == strlen("application/grpc") || len == strlen("application/grpc+proto")) &&
           strncmp(value, "application/grpc+proto", len) == 0;
}

static struct grpc_stream *receiving_stream(nghttp2_session *session, int32_t id)
{
    struct grpc_stream *s = nghttp2_session_get_stream_user_data(session, id);

    return s && s->state == RECEIVING ? s : NULL;
}

static int on_begin_frame(nghttp2_session *session TC_UNUSED, const nghttp2_frame_hd *frame, void *arg)
{
    struct grpc_connection *c = arg;

    c->header_bytes = frame->length + (frame->type == NGHTTP2_CONTINUATION ? c->header_bytes : 0);
    return c->header_bytes > HEADER_BYTES_MAX ? NGHTTP2_ERR_CALLBACK_FAILURE : 0;
}

static int on_begin_headers(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    struct grpc_connection *c = arg;
    struct grpc_stream *s;

    if (frame->headers.cat != NGHTTP2_HCAT_REQUEST)
        return 0;
    if (n_streams >= STREAMS_MAX && c->streams) {
        (void)nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, frame->hd.stream_id, NGHTTP2_REFUSED_STREAM);
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    }
    s = tc_malloc(sizeof *s);
    *s = (struct grpc_stream){.connection = c, .id = frame->hd.stream_id, .timeout_ns = UINT64_MAX};
    DL_APPEND(c->streams, s);
    n_streams++;
    return nghttp2_session_set_stream_user_data(session, s->id, s) == 0 ? 0 : NGHTTP2_ERR_CALLBACK_FAILURE;
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name_bytes, size_t name_len,
                     const uint8_t *value_bytes, size_t value_len, uint8_t flags TC_UNUSED, void *arg)
{
    struct grpc_connection *c = arg;
    struct grpc_stream *s = receiving_stream(session, frame->hd.stream_id);
    const char *name = (const char *)name_bytes, *value = (const char *)value_bytes;

    if (!s || frame->headers.cat != NGHTTP2_HCAT_REQUEST || strlen(name) != name_len || strlen(value) != value_len)
        return 0;
    if (strcmp(name, ":method") == 0)
        s->is_post = strcmp(value, "POST") == 0;
    else if (strcmp(name, ":path") == 0)
        s->target = c->hooks->find(c->arg, value);
    else if (strcmp(name, "content-type") == 0)
        s->is_grpc = is_grpc_content_type(value);
    else if (strcmp(name, "grpc-encoding") == 0)
        s->has_encoding = strcmp(value, "identity") != 0;
    else if (strcmp(name, "grpc-timeout") == 0)
        s->bad_timeout = !parse_timeout(value, &s->timeout_ns);
    return 0;
}

static void check_headers(struct grpc_stream *s)
{
    if (!s->is_post)
        fail_with_http_status(s, "405", GRPC_INTERNAL, "a gRPC request must use the POST method");
    else if (!s->is_grpc)
        fail_with_http_status(s, "415", GRPC_INTERNAL, "the content type must be application/grpc");
    else if (s->bad_timeout)
        grpc_stream_fail(s, GRPC_INTERNAL, "the grpc-timeout header is malformed");
    else if (!s->target)
        grpc_stream_fail(s, GRPC_UNIMPLEMENTED, "this method is not implemented, or its service is not enabled on this socket");
}

static void begin_message(struct grpc_stream *s)
{
    size_t len = (size_t)s->prefix[1] << 24 | (size_t)s->prefix[2] << 16 | (size_t)s->prefix[3] << 8 | s->prefix[4];

    if (s->prefix[0] == 1 && s->has_encoding)
        grpc_stream_fail(s, GRPC_UNIMPLEMENTED, "compressed requests are not supported");
    else if (s->prefix[0] != 0)
        grpc_stream_fail(s, GRPC_INTERNAL, "the message has an invalid compression flag");
    else if (len > GRPC_MESSAGE_MAX)
        grpc_stream_fail(s, GRPC_RESOURCE_EXHAUSTED, "the request is larger than the limit of 1 MiB");
    else if (!message_allocate(&s->message, len))
        grpc_stream_fail(s, GRPC_UNAVAILABLE, "the driver has no buffer space for the request; try again later");
}

static int on_data(nghttp2_session *session, uint8_t flags TC_UNUSED, int32_t id, const uint8_t *data, size_t len, void *arg TC_UNUSED)
{
    struct grpc_stream *s = receiving_stream(session, id);

    for (; s && len > 0 && s->prefix_len < PREFIX_SIZE; len--) {
        s->prefix[s->prefix_len++] = *data++;
        if (s->prefix_len == PREFIX_SIZE)
            begin_message(s);
    }
    if (!s || len == 0 || s->state != RECEIVING)
        return 0;
    if (len > s->message.len - s->done) {
        grpc_stream_fail(s, GRPC_UNIMPLEMENTED, "the call has more than one request message");
        return 0;
    }
    memcpy(s->message.data + s->done, data, len);
    s->done += len;
    return 0;
}

static void end_request(struct grpc_stream *s)
{
    struct grpc_message message = s->message;

    if (s->prefix_len == 0) {
        grpc_stream_fail(s, GRPC_UNIMPLEMENTED, "the call has no request message");
    } else if (s->prefix_len < PREFIX_SIZE || s->done < message.len) {
        grpc_stream_fail(s, GRPC_INTERNAL, "the request message is truncated");
    } else {
        s->message = (struct grpc_message){0};
        s->connection->hooks->request(s, s->target, message, s->timeout_ns);
        ASSERT(s->state != RECEIVING);
    }
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *arg TC_UNUSED)
{
    struct grpc_stream *s = receiving_stream(session, frame->hd.stream_id);

    if (!s || (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA))
        return 0;
    check_headers(s);
    if (s->state == RECEIVING && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM))
        end_request(s);
    return 0;
}

static void stream_free(struct grpc_connection *c, struct grpc_stream *s)
{
    if (s->state == HELD && c->hooks)
        c->hooks->cancel(s->holder);
    DL_DELETE(c->streams, s);
    n_streams--;
    grpc_message_free(&s->message);
    free(s);
}

static int on_stream_close(nghttp2_session *session, int32_t id, uint32_t error TC_UNUSED, void *arg)
{
    struct grpc_stream *s = nghttp2_session_get_stream_user_data(session, id);

    if (s)
        stream_free(arg, s);
    return 0;
}

/* ---- connections ---- */

static ssize_t on_send(nghttp2_session *session TC_UNUSED, const uint8_t *data, size_t len, int flags TC_UNUSED, void *arg)
{
    struct grpc_connection *c = arg;
    ssize_t n = c->hooks->send(c->arg, data, len);

    return n >= 0 ? n : n == -EAGAIN ? NGHTTP2_ERR_WOULDBLOCK : NGHTTP2_ERR_CALLBACK_FAILURE;
}

struct grpc_connection *grpc_connection_new(const struct grpc_hooks *hooks, void *arg)
{
    const nghttp2_settings_entry settings[] = {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, CONNECTION_STREAMS_MAX},
                                               {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, HEADER_BYTES_MAX}};
    struct grpc_connection *c = tc_calloc(1, sizeof *c);
    nghttp2_session_callbacks *callbacks;
    nghttp2_option *options;

    c->hooks = hooks;
    c->arg = arg;
    ASSERT(nghttp2_session_callbacks_new(&callbacks) == 0 && nghttp2_option_new(&options) == 0);
    nghttp2_session_callbacks_set_send_callback(callbacks, on_send);
    nghttp2_session_callbacks_set_on_begin_frame_callback(callbacks, on_begin_frame);
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_close);
    /* Older kubelets send the socket's path as :authority, which the checks for HTTP would reject. */
    nghttp2_option_set_no_http_messaging(options, 1);
    nghttp2_option_set_no_closed_streams(options, 1);
    ASSERT(nghttp2_session_server_new2(&c->session, callbacks, c, options) == 0);
    ASSERT(nghttp2_submit_settings(c->session, NGHTTP2_FLAG_NONE, settings, ARRAY_SIZE(settings)) == 0);
    nghttp2_option_del(options);
    nghttp2_session_callbacks_del(callbacks);
    return c;
}

void grpc_connection_free(struct grpc_connection *c)
{
    if (!c->failed && nghttp2_session_terminate_session(c->session, NGHTTP2_NO_ERROR) == 0)
        (void)nghttp2_session_send(c->session);
    nghttp2_session_del(c->session);
    while (c->streams)
        stream_free(c, c->streams);
    free(c);
}

void grpc_connection_forget(struct grpc_connection *c)
{
    c->hooks = NULL;
    c->failed = true;
    grpc_connection_free(c);
}

bool grpc_connection_receive(struct grpc_connection *c, const uint8_t *data, size_t len)
{
    c->failed = nghttp2_session_mem_recv(c->session, data, len) < 0;
    return !c->failed;
}

bool grpc_connection_flush(struct grpc_connection *c)
{
    c->failed = nghttp2_session_send(c->session) != 0;
    return !c->failed && (nghttp2_session_want_read(c->session) || nghttp2_session_want_write(c->session));
}

bool grpc_connection_wants_to_send(const struct grpc_connection *c)
{
    return nghttp2_session_want_write(c->session);
}

bool grpc_connection_has_held_streams(const struct grpc_connection *c)
{
    for (const struct grpc_stream *s = c->streams; s; s = s->next) {
        if (s->state == HELD)
            return true;
    }
    return false;
}
