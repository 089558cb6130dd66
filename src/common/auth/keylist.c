/* SPDX-License-Identifier: Apache-2.0 */
/* Implements keylist.h. A list is copied by encoding it and decoding the result. */
#include "common/auth/keylist.h"

#include "common/auth/rights.h"

bool keylist_ok(const struct cluster_keys *list)
{
    if (list->keys.n > KEYS_MAX || list->plaintext > PLAINTEXT_NEVER)
        return false;
    for (uint32_t i = 0; i < list->keys.n; i++) {
        const struct key_info *k = &list->keys.items[i];

        if (k->id == 0 || k->id > list->last || (i > 0 && k->id <= k[-1].id) || k->name.n == 0 || k->oldest > k->newest ||
            !addresses_ok(k->from))
            return false;
    }
    return true;
}

int keylist_set(struct keylist *k, const struct cluster_keys *list)
{
    struct buf *body;
    int r;

    if (!keylist_ok(list))
        return -TC_E_BAD_MESSAGE;
    body = wire_encode(&cluster_keys_schema, list);
    keylist_fini(k);
    k->body = body;
    r = wire_decode(slice_of(body->data, body->len), &cluster_keys_schema, &k->arena, &k->list);
    ASSERT(r == 0);
    return 0;
}

void keylist_fini(struct keylist *k)
{
    buf_unref(k->body);
    wire_arena_fini(&k->arena);
    *k = (struct keylist){0};
}
