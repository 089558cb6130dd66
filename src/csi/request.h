/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decodes a request, and enforces the size limits of CSI on it:
 *
 * - A string has at most 128 bytes, except for a path (PATH_MAX - 1) and the kubelet's error message.
 * - A map or a list of strings has at most 4 KiB in all.
 * - Strings are valid UTF-8 without NUL bytes.
 * - The whole request has at most REQUEST_FIELDS_MAX fields.
 */
#pragma once

#include "csi/server/call.h"

/* An empty message takes two bytes to encode and about a hundred once decoded, so the size of a request does not bound its memory. */
#define REQUEST_FIELDS_MAX 4096

/*
 * Returns a message for protobuf_c_message_free_unpacked(), or NULL after failing @call. The error names a field, but never quotes a
 * value, which might be a secret.
 */
ProtobufCMessage *request_decode(struct call *call, const ProtobufCMessageDescriptor *type, const uint8_t *data, size_t len);
