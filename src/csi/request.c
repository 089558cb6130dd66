/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks a request in its encoded form before protobuf-c decodes it. The decoded form would be too late: it has already taken its memory,
 * and its strings end at the first NUL byte, so that "a\0b" would name the volume "a".
 */
#include "csi/request.h"

#include <limits.h>
#include <string.h>

#include "common/base/text.h"
#include "csi/ids.h"

enum { COLLECTION_MAX = 4096, MESSAGE_FIELDS_MAX = 16 };

struct reader {
    const uint8_t *at, *end;
};

struct check {
    struct call *call;
    unsigned fields;
};

/* A map or a list of strings, whose total size is limited. */
struct collection {
    const char *name;
    size_t bytes;
};

static int malformed(struct call *call)
{
    return call_fail(call, GRPC_INTERNAL, "the request is not a valid protocol buffer of the expected type");
}

static bool read_varint(struct reader *r, uint64_t *out)
{
    *out = 0;
    for (unsigned shift = 0; shift < 64 && r->at < r->end; shift += 7) {
        *out |= (uint64_t)(*r->at & 0x7f) << shift;
        if (!(*r->at++ & 0x80))
            return true;
    }
    return false;
}

/* Skips one field. For a length-prefixed one, @value is its content. */
static bool read_field(struct reader *r, uint64_t *tag, struct reader *value)
{
    uint64_t len;

    if (!read_varint(r, tag) || *tag > UINT32_MAX || *tag >> 3 == 0)
        return false;
    switch (*tag & 7) {
    case PROTOBUF_C_WIRE_TYPE_VARINT:
        return read_varint(r, &len);
    case PROTOBUF_C_WIRE_TYPE_64BIT:
        len = 8;
        break;
    case PROTOBUF_C_WIRE_TYPE_32BIT:
        len = 4;
        break;
    case PROTOBUF_C_WIRE_TYPE_LENGTH_PREFIXED:
        if (!read_varint(r, &len))
            return false;
        break;
    default:
        return false;
    }
    if (len > (size_t)(r->end - r->at))
        return false;
    *value = (struct reader){r->at, r->at + len};
    r->at += len;
    return true;
}

static size_t string_limit(const char *field)
{
    const char *suffix = strrchr(field, '_');

    if (suffix && strcmp(suffix, "_path") == 0)
        return PATH_MAX - 1;
    return strcmp(field, "error") == 0 ? GRPC_MESSAGE_MAX : CSI_ID_MAX;
}

static int check_string(struct call *call, const char *field, struct reader value, struct collection *within)
{
    const char *name = within ? within->name : field;
    size_t len = (size_t)(value.end - value.at), limit = within ? COLLECTION_MAX : string_limit(field);

    if (within)
        within->bytes += len;
    if ((within ? within->bytes : len) > limit)
        return call_fail(call, GRPC_INVALID_ARGUMENT, "%s is larger than the limit of %zu bytes", name, limit);
    if (len > 0 && (memchr(value.at, '\0', len) || !text_is_utf8((const char *)value.at, len)))
        return call_fail(call, GRPC_INVALID_ARGUMENT, "%s contains a NUL byte or invalid UTF-8", name);
    return 0;
}

/* No message of csi.proto contains itself, so the recursion is bounded. @map is set if the message is an entry of that map. */
static int check_message(struct check *check, const ProtobufCMessageDescriptor *type, struct reader r, struct collection *map)
{
    struct collection seen[MESSAGE_FIELDS_MAX] = {0};

    ASSERT(type->n_fields <= MESSAGE_FIELDS_MAX);
    while (r.at < r.end) {
        const ProtobufCFieldDescriptor *field;
        struct reader value = {0};
        struct collection *own;
        uint64_t tag;
        bool is_number, repeated;
        int result = 0;

        if (!read_field(&r, &tag, &value))
            return malformed(check->call);
        if (++check->fields > REQUEST_FIELDS_MAX)
            return call_fail(check->call, GRPC_INVALID_ARGUMENT, "the request has more than %d fields", REQUEST_FIELDS_MAX);
        field = protobuf_c_message_descriptor_get_field(type, (unsigned)(tag >> 3));
        if (!field)
            continue;
        own = &seen[field - type->fields];
        repeated = field->label == PROTOBUF_C_LABEL_REPEATED;
        is_number = field->type != PROTOBUF_C_TYPE_STRING && field->type != PROTOBUF_C_TYPE_MESSAGE;
        if ((tag & 7) != (is_number ? PROTOBUF_C_WIRE_TYPE_VARINT : PROTOBUF_C_WIRE_TYPE_LENGTH_PREFIXED))
            return malformed(check->call);
        /* No encoder sends a message in several parts, and merging them would evade the limits. */
        if (field->type == PROTOBUF_C_TYPE_MESSAGE && !repeated && own->name)
            return call_fail(check->call, GRPC_INVALID_ARGUMENT, "%s occurs more than once", field->name);
        own->name = field->name;
        if (field->type == PROTOBUF_C_TYPE_STRING)
            result = check_string(check->call, field->name, value, repeated ? own : map);
        else if (field->type == PROTOBUF_C_TYPE_MESSAGE)
            result = check_message(check, field->descriptor, value,
                                   protobuf_c_message_descriptor_get_field_by_name(field->descriptor, "key") ? own : NULL);
        if (result < 0)
            return result;
    }
    return 0;
}

ProtobufCMessage *request_decode(struct call *call, const ProtobufCMessageDescriptor *type, const uint8_t *data, size_t len)
{
    ProtobufCMessage *request;

    if (check_message(&(struct check){.call = call}, type, (struct reader){data, data + len}, NULL) < 0)
        return NULL;
    request = protobuf_c_message_unpack(type, NULL, len, data);
    if (!request)
        (void)malformed(call);
    return request;
}
