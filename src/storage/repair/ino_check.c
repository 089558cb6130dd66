/* SPDX-License-Identifier: Apache-2.0 */
/* Implements ino_check.h. */
#include "storage/repair/ino_check.h"

#define CALL_NS NS_PER_S

void ino_check_send(struct storage_server *s, struct rpc_call *call, uint64_t *inos, uint32_t n)
{
    struct ino_check_req req = {.inos = {inos, n}, .map_epoch = s->map->epoch};

    ASSERT(n > 0 && req.map_epoch > 0); /* The leader would take an epoch of 0 for an earlier release, and skip the barrier. */
    rpc_call(leader_current(s), call, MSG_INO_CHECK, &ino_check_req_schema, &req, NULL, CALL_NS);
}

bool ino_check_decode(const struct rpc_reply *reply, uint32_t n, struct wire_arena *arena, struct ino_check_res *out)
{
    uint8_t *states;

    if (reply->status != 0 || wire_decode(reply->body, &ino_check_res_schema, arena, out) < 0 || out->states.n != n)
        return false;
    states = wire_arena_alloc(arena, n);
    if (!states)
        return false;
    memcpy(states, out->states.p, n);
    for (uint32_t i = 0; i < out->kept.n; i++) {
        const struct ino_kept *kept = &out->kept.items[i];

        if (kept->at < n && kept->kept.n && states[kept->at] == INO_DEAD)
            states[kept->at] = INO_ALIVE;
    }
    out->states.p = states;
    return true;
}
