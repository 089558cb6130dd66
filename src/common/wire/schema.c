/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The descriptors of all messages (schema.h), and the registry by which the printer, the inspectors and
 * the fuzz targets find them. A new header of messages must be included here.
 */
#include "common/wire/instantiate.h"

#include "common/wire/schema.h"
#include "common/wire/losses.h"
#include "common/wire/owners.h"
#include "common/wire/retention.h"
#include "common/wire/snapshot_diff.h"
#include "common/wire/accept.h"
#include "common/wire/stripe_audit.h"
#include "common/wire/activity.h"
#include "common/wire/class_admin.h"
#include "common/wire/class_notices.h"
#include "common/wire/class_preview.h"
#include "common/wire/clients.h"
#include "common/wire/clock.h"
#include "common/wire/damage.h"
#include "common/wire/digests.h"
#include "common/wire/disk_kind.h"
#include "common/wire/events.h"
#include "common/wire/history_list.h"
#include "common/wire/migration.h"
#include "common/wire/lock_notice.h"
#include "common/wire/notify.h"
#include "common/wire/probes.h"
#include "common/wire/recovery.h"
#include "common/wire/replication.h"
#include "common/wire/salvage.h"
#include "common/wire/schedule.h"
#include "common/wire/secrets.h"
#include "common/wire/stripes.h"
#include "common/wire/poll_sizes.h"
#include "common/wire/versioning.h"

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
