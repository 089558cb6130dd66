/* SPDX-License-Identifier: Apache-2.0 */
/* Corrupts single fields of requests, guided by their wire schemas, for the tests with a misbehaving client. */
#include "unit/lies.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/log.h"
#include "unit/wire-gen.h"

struct wire_arena lies_arena;
static uint64_t seed;
static uint64_t (*lied_ino)(void);
static bool shows;

static unsigned number_of(const char *name, unsigned otherwise)
{
    const char *text = getenv(name);

    return text ? (unsigned)strtoul(text, NULL, 10) : otherwise;
}

void lies_begin(int run, uint64_t (*ino)(void))
{
    seed = (number_of("TC_LIAR_FIRST", 1) + (unsigned)run) * UINT64_C(0x9e3779b97f4a7c15) | 1;
    lied_ino = ino;
}

uint64_t roll(uint64_t n)
{
    return gen_random(&seed) % n;
}

void *items_new(void *list, uint32_t n, size_t size)
{
    void *items = wire_arena_alloc(&lies_arena, n * size + 1);

    ASSERT(items);
    memset(items, 0, n * size);
    *(struct wire_list *)list = (struct wire_list){items, n};
    return items;
}

static uint64_t extreme(void)
{
    uint64_t edge = roll(4) ? UINT64_C(1) << roll(64) : roll(2) << 63;

    return roll(4) == 0 ? roll(300) : edge - roll(2);
}

/* Makes @list, which is part of @msg, very long by repeating its items, unless the message would no longer fit into a frame. */
static void stretch(const struct wire_schema *schema, void *msg, struct wire_list *list, size_t size)
{
    struct wire_list was = *list;
    uint32_t n = roll(40) ? (uint32_t)roll(600) : 40000;
    uint8_t *items = items_new(list, n, size);
    struct buf *b;

    for (uint32_t i = 0; i < n; i++)
        memcpy(items + i * size, (uint8_t *)was.items + i % was.n * size, size);
    b = wire_encode(schema, msg);
    if (b->len > WIRE_BODY_MAX - (1u << 20))
        *list = was;
    buf_unref(b);
}

void lie(const struct wire_schema *schema, void *msg)
{
    static const char *const names[] = {"", ".", "..", "a/b", SNAPSHOTS_NAME, "system.posix_acl_access", "system.posix_acl_default"};
    const struct wire_field *f = schema->n_fields ? &schema->fields[roll(schema->n_fields)] : NULL;
    void *m = f ? (uint8_t *)msg + f->offset : NULL;
    struct wire_list *list = m;

    if (!f || f->kind == WIRE_boolean)
        return;
    if (f->kind == WIRE_ino && roll(4)) {
        *(uint64_t *)m = lied_ino();
    } else if (f->kind == WIRE_u32) {
        *(uint32_t *)m = (uint32_t)(extreme() >> 32 * roll(2));
    } else if (f->kind == WIRE_str || f->kind == WIRE_bin) {
        *(struct wire_str *)m = wire_str_of(PICK(names));
        if (roll(2))
            memset(items_new(m, UINT32_C(1) << roll(18), 1), 'x', list->n);
    } else if (f->kind == WIRE_SUB) {
        lie(f->sub, m);
    } else if (f->kind == WIRE_LIST || f->kind == WIRE_u64s) {
        if (list->n && f->kind == WIRE_LIST && roll(4))
            lie(f->sub, (uint8_t *)list->items + roll(list->n) * f->sub->size);
        if (list->n && roll(3) == 0)
            stretch(schema, msg, list, f->kind == WIRE_LIST ? f->sub->size : sizeof(uint64_t));
    } else {
        *(uint64_t *)m = extreme();
    }
}

void lies_show(uint16_t type, const void *req)
{
    if (!shows)
        return;
    printf("%s ", msg_name(type));
    wire_print(stdout, schema_of(type, WIRE_REQUEST), req);
    printf("\n");
    (void)fflush(stdout);
}

int lies_main(const char *name, const TTest *test)
{
    Suite *suite = suite_create(name);
    TCase *c = tcase_create(name);
    SRunner *r;
    int failed;

    shows = number_of("TC_LIAR_SHOW", 0);
    log_setup(shows ? LOG_LEVEL_INFO : LOG_LEVEL_ERR, 2);
    tcase_set_timeout(c, number_of("TC_LIAR_TIMEOUT", 120));
    tcase_add_loop_test(c, test, 0, (int)number_of("TC_LIAR_SEEDS", 8));
    suite_add_tcase(suite, c);
    r = srunner_create(suite);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed > 0;
}
