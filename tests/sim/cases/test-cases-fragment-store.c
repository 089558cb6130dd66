/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases for the durability of fragments (PROTOCOL 23.7). */
#include "sim/cases/stripes.h"

enum { NODES = 3 };

START_TEST(a_complete_stripe_survives_a_power_cut)
{
    const uint64_t class_id = stripes_start((struct stripes_setup){.k = 2, .m = 1, .manual = true});
    const uint64_t ino = file_create("f", 8);

    run_ms(2000);
    OK(encode_on(1, ino, 0, class_id));
    ck_assert(only_stripe(ino).complete);
    for (uint32_t node = 1; node <= NODES; node++)
        node_power_cut(node);
    for (uint32_t node = 1; node <= NODES; node++)
        store_boot(node_at(node));
    await_quiet();
    ck_assert(only_stripe(ino).complete);
    assert_decodes(ino);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {a_complete_stripe_survives_a_power_cut};

    return cases_run("fragment-store", tests, ARRAY_SIZE(tests));
}
