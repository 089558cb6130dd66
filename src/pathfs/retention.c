/* SPDX-License-Identifier: Apache-2.0 */
/* Implements retention.h. */
#include "pathfs/retention.h"

int pathfs_retention(struct fiber *f, struct retention_req req)
{
    return PATHFS_CHANGE(f, tc_leader_request, MSG_RETENTION, &req, pathfs_on_bytes);
}

int pathfs_retention_get(struct fiber *f, uint64_t ino, struct retention_res *out)
{
    const struct retention_get_req req = {.ino = ino};

    *out = (struct retention_res){0};
    return pathfs_decode_reply(f, PATHFS_CALL(f, tc_leader_request, MSG_RETENTION_GET, &req, pathfs_on_bytes), &retention_res_schema, out);
}
