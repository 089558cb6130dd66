/* SPDX-License-Identifier: Apache-2.0 */
/* Tests the rate limit on handshakes. A flood from some addresses must not lock out other clients or the cluster's own servers. */
#include "common/auth/handshake_limit.h"

#include <check.h>
#include <stdio.h>

#include "common/auth/rights.h"

static struct handshake_limit s;
static uint64_t now;

static void setup(void)
{
    s = (struct handshake_limit){.seed = 1};
    now = 5 * NS_PER_S;
}

static unsigned allowed(const char *text, unsigned tries)
{
    uint8_t address[16];
    unsigned n = 0;

    ck_assert(address_parse(text, address));
    while (tries--)
        n += handshake_limit_allow(&s, address, now);
    return n;
}

static void server_at(const char *text)
{
    uint8_t address[16];

    ck_assert(address_parse(text, address));
    handshake_limit_add_server(&s, address);
}

static const char *numbered(unsigned i)
{
    static char text[32];

    snprintf(text, sizeof text, "2001:db8::%x", i);
    return text;
}

static unsigned flood(unsigned addresses)
{
    unsigned n = 0;

    for (unsigned i = 0; i < addresses; i++)
        n += allowed(numbered(i), 200);
    return n;
}

START_TEST(of_one_address)
{
    ck_assert_uint_eq(allowed("192.0.2.1", 300), HANDSHAKES_PER_ADDRESS);
    ck_assert_uint_eq(allowed("192.0.2.2", 300), HANDSHAKES_PER_ADDRESS);
    ck_assert_uint_eq(allowed("127.0.0.1", 2000), HANDSHAKES_PER_SECOND / 2 - 2 * HANDSHAKES_PER_ADDRESS);
    now += NS_PER_S;
    ck_assert_uint_eq(allowed("192.0.2.1", 300), HANDSHAKES_PER_ADDRESS);
}
END_TEST

START_TEST(a_hundred_addresses_keep_nobody_out)
{
    ck_assert_uint_lt(flood(100), HANDSHAKES_PER_SECOND);
    ck_assert_uint_eq(allowed("192.0.2.1", 300), HANDSHAKES_FEW);
}
END_TEST

START_TEST(no_flood_keeps_a_server_out)
{
    server_at("192.0.2.1");
    for (int second = 0; second < 2; second++) {
        ck_assert_uint_eq(flood(5000), HANDSHAKES_PER_SECOND);
        ck_assert_uint_eq(allowed("192.0.2.2", 1), 0);
        ck_assert_uint_eq(allowed("192.0.2.1", 50), 50);
        server_at("192.0.2.1"); /* once more: that gives it no more */
        ck_assert_uint_eq(allowed("192.0.2.1", 300), HANDSHAKES_PER_ADDRESS - 50);
        now += NS_PER_S;
    }
}
END_TEST

START_TEST(the_oldest_server_gives_way)
{
    ck_assert_uint_eq(flood(5000), HANDSHAKES_PER_SECOND);
    for (unsigned i = 0; i <= HANDSHAKE_SERVERS_MAX; i++)
        server_at(numbered(i));
    ck_assert_uint_eq(allowed(numbered(0), 1), 0);
    ck_assert_uint_eq(allowed(numbered(1), 1), 1);
    ck_assert_uint_eq(allowed(numbered(HANDSHAKE_SERVERS_MAX), 1), 1);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("shakes");
    TCase *c = tcase_create("shakes");
    SRunner *r = srunner_create(suite);
    int failed;

    tcase_add_checked_fixture(c, setup, NULL);
    tcase_add_test(c, of_one_address);
    tcase_add_test(c, a_hundred_addresses_keep_nobody_out);
    tcase_add_test(c, no_flood_keeps_a_server_out);
    tcase_add_test(c, the_oldest_server_gives_way);
    suite_add_tcase(suite, c);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed != 0;
}
