/* SPDX-License-Identifier: Apache-2.0 */
/* Implements message.h. */
#include "csi/message.h"

#include <errno.h>
#include <string.h>

#include "control/control.h"

int message_send(int dir, uint16_t type, const void *req, void *res)
{
    static struct tercet_message m;
    static struct wire_arena arena;
    struct buf *body = wire_encode(schema_of(type, WIRE_REQUEST), req);

    m = (struct tercet_message){.type = type, .len = body->len};
    memcpy(m.body, body->data, MIN(body->len, sizeof(m.body)));
    buf_unref(body);
    if (m.len > sizeof(m.body))
        return -E2BIG;
    if (ioctl(dir, TERCET_IOC_TRASH, &m) < 0)
        return errno == EINVAL || errno == ENOTTY ? -TC_E_VERSION : -errno;
    wire_arena_reset(&arena);
    return m.status || !res ? m.status : wire_decode(slice_of(m.body, m.len), schema_of(type, WIRE_REPLY), &arena, res);
}
