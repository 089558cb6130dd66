/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the gRPC transport of tercet-csi and its decoding of requests. Each input is tried as the bytes of a connection, and as a
 * request. No buffer or call may outlive its connection, and a decoded request must be safe for a handler.
 */
#include <errno.h>
#include <limits.h>
#include <string.h>

#include "common/base/text.h"
#include "csi/request.h"
#include "csi/server/call_internal.h"
#include "fuzz/fuzz.h"

#define PREFACE "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"
#define HEADERS "\x83\x86\x04\x02/a\x0f\x10\x10" "application/grpc\0\x0cgrpc-timeout\x02" "1S"

static struct call call;
static size_t n_held, n_requests, n_decoded;
static unsigned send_turn;

/* Every string, including those that were left out, is a valid one. */
static void check_strings(const ProtobufCMessage *message)
{
    for (unsigned k = 0; k < message->descriptor->n_fields; k++) {
        const ProtobufCFieldDescriptor *f = &message->descriptor->fields[k];
        const void *quantifier = (const char *)message + f->quantifier_offset;
        void *const *values = (const void *)((const char *)message + f->offset);
        size_t n = 1;

        if (f->type != PROTOBUF_C_TYPE_STRING && f->type != PROTOBUF_C_TYPE_MESSAGE)
            continue;
        if (f->label == PROTOBUF_C_LABEL_REPEATED) {
            n = *(const size_t *)quantifier;
            values = *values;
        } else if (f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) {
            n = *(const uint32_t *)quantifier == f->id;
            ASSERT(n == 0 || values[0]);
        }
        for (size_t i = 0; i < n; i++) {
            if (f->type == PROTOBUF_C_TYPE_STRING)
                ASSERT(values[i] && strlen(values[i]) <= PATH_MAX && text_is_utf8(values[i], strlen(values[i])));
            else if (values[i])
                check_strings(values[i]);
        }
    }
}

static void decode(const uint8_t *data, size_t len)
{
    static const ProtobufCMessageDescriptor *const types[] = {&csi__v1__create_volume_request__descriptor,
                                                              &csi__v1__node_publish_volume_request__descriptor};

    for (size_t i = 0; i < ARRAY_SIZE(types); i++) {
        ProtobufCMessage *request;

        call.code = GRPC_OK;
        request = request_decode(&call, types[i], data, len);
        ASSERT(!request == (call.code != GRPC_OK));
        if (request) {
            check_strings(request);
            n_decoded++;
        }
        protobuf_c_message_free_unpacked(request, NULL);
    }
}

static ssize_t send_some(void *arg TC_UNUSED, const uint8_t *data TC_UNUSED, size_t len)
{
    return ++send_turn % 5 == 0 ? -EAGAIN : (ssize_t)MIN(len, (size_t)1000);
}

static const void *find(void *arg TC_UNUSED, const char *path)
{
    return strcmp(path, "/a") == 0 ? &call : NULL;
}

static void request(struct grpc_stream *stream, const void *target, struct grpc_message message, uint64_t timeout_ns TC_UNUSED)
{
    ASSERT(target == &call && message.len <= GRPC_MESSAGE_MAX);
    decode(message.data, message.len);
    switch (n_requests++ % 3) {
    case 0:
        grpc_stream_hold(stream, &call);
        n_held++;
        break;
    case 1:
        grpc_stream_reply(stream, call.response, 50 * message.len % GRPC_MESSAGE_MAX);
        break;
    default:
        grpc_stream_fail(stream, GRPC_NOT_FOUND, " \xff% ");
    }
    grpc_message_free(&message);
}

static void cancel(void *holder)
{
    ASSERT(holder == &call && n_held-- > 0);
}

static void serve(const uint8_t *data, size_t size, size_t step)
{
    static const struct grpc_hooks hooks = {send_some, find, request, cancel};
    struct grpc_connection *c = grpc_connection_new(&hooks, NULL);
    bool alive = grpc_connection_receive(c, (const uint8_t *)PREFACE, sizeof PREFACE - 1);

    n_requests = send_turn = 0;
    for (size_t at = 0; alive && at < size; at += step)
        alive = grpc_connection_receive(c, data + at, MIN(step, size - at)) && grpc_connection_flush(c);
    ASSERT(grpc_connection_has_held_streams(c) == (n_held > 0));
    grpc_connection_free(c);
    ASSERT(n_held == 0 && grpc_buffered_bytes() == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    decode(data, size);
    serve(data, size, size % 2 ? 16384 : 23);
    return 0;
}

static size_t put_frame(uint8_t *out, uint8_t type, uint8_t flags, uint8_t stream, const void *payload, size_t len)
{
    const uint8_t head[] = {0, 0, (uint8_t)len, type, flags, 0, 0, 0, stream};

    memcpy(out, head, sizeof head);
    memcpy(out + sizeof head, payload, len);
    return sizeof head + len;
}

size_t fuzz_seed(uint64_t n, uint8_t *buf, size_t cap)
{
    /* A CreateVolumeRequest with a name, a size, a capability, a parameter, a source and a topology, after its gRPC prefix. */
    static const char message[] = "\0\0\0\0\x33" "\x0a\x03pvc" "\x12\x03\x08\x80\x01" "\x1a\x0a\x12\x04\x12\x02ro\x1a\x02\x08\x05"
                                  "\x22\x08\x0a\x03uid\x12\x01" "0" "\x32\x05\x0a\x03\x0a\x01s" "\x3a\x0a\x0a\x08\x0a\x06\x0a\x01k\x12\x01v";
    enum { DATA = 0, HEAD = 1, RESET = 3, END_STREAM = 1, END_HEADERS = 4 };
    size_t len = 0;

    ASSERT(cap >= 1000);
    if (n == 0) {
        len = sizeof message - 6;
        memcpy(buf, message + 5, len);
        n_decoded = 0;
        decode(buf, len);
        ASSERT(n_decoded > 0);
    } else if (n <= 2) {
        for (uint8_t stream = 1; stream <= 5; stream += 2) {
            len += put_frame(buf + len, HEAD, END_HEADERS, stream, HEADERS, sizeof HEADERS - 1);
            len += put_frame(buf + len, DATA, 0, stream, message, 3);
            len += put_frame(buf + len, DATA, END_STREAM, stream, message + 3, sizeof message - 4);
            if (n == 2)
                len += put_frame(buf + len, RESET, 0, stream, "\0\0\0\x08", 4);
        }
        serve(buf, len, len);
        ASSERT(n_requests == 3);
    }
    return len;
}
