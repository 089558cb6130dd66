/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases for the whole life of stripes, and for the oracle that watches them (PROTOCOL 23.7). */
#include "sim/stripes.h"

START_TEST(data_that_is_not_idle_has_no_fragments)
{
    uint64_t ino;

    stripes_start((struct stripes_setup){.k = 2, .m = 1, .after_s = 3600, .separate = true});
    ino = file_create("f", 8);
    await_quiet();
    ck_assert(!is_striped(ino));
    ck_assert_uint_eq(fragments_seen(0, 0, NULL), 0);
    file_delete("f");
    await_tidy();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {data_that_is_not_idle_has_no_fragments};

    return cases_run("stripes", tests, ARRAY_SIZE(tests));
}
