/* SPDX-License-Identifier: Apache-2.0 */
/* Stores the rows of fsm_former_nodes.h. */
#include "meta/fsm/fsm_int.h"
#include "meta/nodes/fsm_former_nodes.h"

static struct key key_of(uint32_t node)
{
    const uint32_t be = htobe32(node);
    struct key k = {.b = {TAB_SETTINGS, 'n'}, .n = 2 + sizeof be};

    memcpy(k.b + 2, &be, sizeof be);
    return k;
}

void former_node_record(struct fsm *f, const struct fsm_store *st)
{
    uint8_t row[sizeof st->capacity + sizeof st->endpoint];
    struct rowbuf b = {.p = row, .end = row + sizeof row};

    if (fsm_level(f) < LEVEL_POSIX || fsm_store_of_node(f, st->node))
        return;
    put_u64(&b, st->capacity);
    put_bytes(&b, st->endpoint, strlen(st->endpoint));
    row_put(f, key_of(st->node), row, (size_t)(b.p - row));
}

bool fsm_former_node(struct fsm *f, uint32_t node, struct fsm_store *ret)
{
    struct kv_value v = {0};
    struct slice row;
    bool found;

    for (const struct fsm_store *st = f->stores; st < f->stores + f->n_stores; st++) { /* A group may still list it. */
        if (st->node == node) {
            *ret = *st;
            return true;
        }
    }
    if (row_get(f, key_of(node), &v) < 0)
        return false;
    row = value_slice(&v);
    found = row.len > sizeof ret->capacity && row.len < sizeof ret->capacity + sizeof ret->endpoint;
    if (found) {
        struct rowget g = rowget_of(row);

        *ret = (struct fsm_store){.node = node, .capacity = get_u64(&g)};
        memcpy(ret->endpoint, g.p, row.len - sizeof ret->capacity);
    }
    kv_value_free(&v);
    return found;
}
