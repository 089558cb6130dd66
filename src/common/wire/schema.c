/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The descriptors of all messages (schema.h), and the registry by which the printer, the inspectors and
 * the fuzz targets find them. A new header of messages must be included here.
 */
#include "common/wire/instantiate.h"

#include "common/wire/schema.h"
#include "common/wire/messages/losses.h"
#include "common/wire/messages/owners.h"
#include "common/wire/messages/retention.h"
#include "common/wire/messages/snapshot_diff.h"
#include "common/wire/messages/accept.h"
#include "common/wire/messages/stripe_audit.h"
#include "common/wire/messages/activity.h"
#include "common/wire/messages/class_admin.h"
#include "common/wire/messages/class_notices.h"
#include "common/wire/messages/class_preview.h"
#include "common/wire/messages/clients.h"
#include "common/wire/messages/clock.h"
#include "common/wire/messages/damage.h"
#include "common/wire/messages/digests.h"
#include "common/wire/messages/disk_kind.h"
#include "common/wire/messages/events.h"
#include "common/wire/messages/history_list.h"
#include "common/wire/messages/migration.h"
#include "common/wire/messages/lock_notice.h"
#include "common/wire/messages/notify.h"
#include "common/wire/messages/probes.h"
#include "common/wire/messages/recovery.h"
#include "common/wire/messages/replication.h"
#include "common/wire/messages/salvage.h"
#include "common/wire/messages/schedule.h"
#include "common/wire/messages/secrets.h"
#include "common/wire/messages/stripes.h"
#include "common/wire/messages/poll_sizes.h"
#include "common/wire/messages/versioning.h"

#define REQUEST_MEMBERS(type_, name_, request_, reply_, right_) \
    .type = (type_), .name = (name_), .request = &request_##_schema, .reply = &reply_##_schema, .right = (right_)
#define REQUEST_ROW(id, number, request_, reply_, right_) [number] = {REQUEST_MEMBERS(number, #id, request_, reply_, RIGHT_##right_)},
#define ADDRESSED_ROW(id, number, request_, reply_, right_) \
    [number] = {REQUEST_MEMBERS(number, #id, request_, reply_, RIGHT_##right_), .addressed = true, \
                .store_at = offsetof(struct request_, store)},
#define NOTICE_ROW(id, number, body) [number] = {.type = (number), .name = #id, .notice = &body##_schema, .right = RIGHT_SERVERS},
#define OPAQUE_ROW(id, number) [number] = {.type = (number), .name = #id, .right = RIGHT_SERVERS},
#define COMMAND_ROW(id, number, body) [number] = {.type = (number), .name = "CMD_" #id, .request = &body##_schema, .right = RIGHT_SERVERS},
/* The compiler warns if two rows have the same number. */
static const struct msg_desc messages[] = {MESSAGE_TYPES(REQUEST_ROW, ADDRESSED_ROW, NOTICE_ROW, OPAQUE_ROW, COMMAND_ROW)};

const struct msg_desc *msg_find(uint32_t type)
{
    return type < ARRAY_SIZE(messages) && messages[type].name ? &messages[type] : NULL;
}

const char *msg_name(uint32_t type)
{
    const struct msg_desc *d = msg_find(type);

    return d ? d->name : "UNKNOWN";
}

const struct wire_schema *schema_of(uint32_t type, enum wire_frame_kind kind)
{
    const struct msg_desc *d = msg_find(type);

    if (!d)
        return NULL;
    switch (kind) {
    case WIRE_REQUEST:
        return d->request;
    case WIRE_REPLY:
        return d->reply;
    case WIRE_NOTICE:
        return d->notice;
    }
    return NULL;
}

uint64_t *request_store(uint32_t type, void *body)
{
    const struct msg_desc *d = msg_find(type);

    return d && d->addressed ? (void *)((char *)body + d->store_at) : NULL;
}

const struct wire_schema *const *schema_all(size_t *ret_n)
{
    /* The linker collects the entries of instantiate.h between these two symbols. */
    extern const struct wire_schema *const __start_wire_schemas[], *const __stop_wire_schemas[];

    *ret_n = (size_t)(__stop_wire_schemas - __start_wire_schemas);
    return __start_wire_schemas;
}
