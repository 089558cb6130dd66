/* SPDX-License-Identifier: Apache-2.0 */
/* Fuzzes the classes of a cluster map. Whatever is accepted must be safe to walk, and must survive encoding both whole and as a delta. */
#include "common/wire/groups.h"
#include "fuzz/fuzz.h"

static void check_round_trip(const struct classes *c, uint64_t since)
{
    struct wire_arena arena = {0};
    struct classes *again;

    ASSERT(classes_decode(classes_encode(c, since, &arena), c, &again) == 0);
    FOR_EACH_HOLDER_GROUP(it, c) {
        const struct map_pg *g = groups_find((struct groups){.classes = again}, it.id);

        ASSERT(g && g->epoch == it.group->epoch && g->n == shape_width(it.layout->shape) && g->n_next == it.group->n_next);
        ASSERT(memcmp(g->voters, it.group->voters, sizeof(g->voters)) == 0 && memcmp(g->next, it.group->next, sizeof(g->next)) == 0);
    }
    classes_free(again);
    wire_arena_fini(&arena);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct classes *c;

    if (classes_decode((struct wire_bin){data, (uint32_t)size}, NULL, &c) < 0)
        return 0;
    check_round_trip(c, 0);
    check_round_trip(c, UINT64_MAX);
    classes_free(c);
    return 0;
}

size_t fuzz_seed(uint64_t n, uint8_t *buf, size_t cap)
{
    struct map_pg groups[] = {{.epoch = 1, .n = 3, .voters = {1, 2, 3}},
                              {.epoch = 2, .n = 3, .n_next = 3, .voters = {3, 1, 2}, .next = {3, 4, 2}}};
    struct node_kind kinds[] = {{1, DISK_SSD, 0}, {2, DISK_HDD, 7}};
    const struct classes c = {
        .items = {{.id = 5, .after_s = 60, .name = "archive"}},
        .layouts = {{.id = 5, .class_id = 5, .changed = 9, .shape = {2, 1, DISK_HDD}, .closed = true, .n_groups = 2, .groups = groups},
                    {.id = 9, .class_id = 5, .changed = 9, .shape = {1, 2, DISK_ANY}, .n_groups = 2, .groups = groups}},
        .kinds = kinds, .n = 1, .n_layouts = 2, .n_kinds = 2};
    struct wire_arena arena = {0};
    const struct wire_bin bytes = classes_encode(&c, 0, &arena);

    ASSERT(bytes.n <= cap);
    memcpy(buf, bytes.p, bytes.n);
    wire_arena_fini(&arena);
    return n == 0 ? bytes.n : 0;
}
