/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the parsers for SNTP replies and for lists of time servers. An accepted reply must have plausible timestamps and the right nonce,
 * and nothing may be read past the end of the input.
 */
#include <string.h>

#include "common/clock/sntp.h"
#include "fuzz/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct sntp_server servers[SNTP_SERVERS_MAX];
    struct sntp_answer a = {0};
    uint64_t nonce = 0;
    const char *bad;
    char *text = tc_malloc(size + 1);
    int n;

    if (size >= 32)
        memcpy(&nonce, data + 24, sizeof nonce);
    if (sntp_read(data, size, nonce, &a) == SNTP_GOOD) {
        ASSERT(size >= SNTP_PACKET && a.sent >= a.received && a.sent - a.received <= (int64_t)NS_PER_S);
        ASSERT(sntp_read(data, size, nonce + 1, &a) == SNTP_FOREIGN);
    }
    if (size)
        memcpy(text, data, size);
    text[size] = '\0';
    n = sntp_servers(text, servers, &bad);
    ASSERT(n != 0 && n <= SNTP_SERVERS_MAX);
    ASSERT(bad >= text && bad <= text + strlen(text));
    for (int i = 0; i < n; i++)
        ASSERT(servers[i].port && servers[i].host[0] && !strpbrk(servers[i].host, " ,\t\n"));
    free(text);
    return 0;
}

size_t fuzz_seed(uint64_t n, uint8_t *buf, size_t cap)
{
    static const uint8_t answer[SNTP_PACKET] = {0x24, 1, 6, 0xec, 0, 0, 0x80, 0, 0, 0, 0x40, 0, 'G', 'P', 'S', 0,
                                                [32] = 0xe8, 0xfe, 0x6f, 0x80, 0x80, 0, 0, 0, 0xe8, 0xfe, 0x6f, 0x80, 0xc0, 0, 0, 0};
    static const char list[] = "a, time.example.org:1123,[fd00::1]:5, pool.ntp.org";

    ASSERT(cap >= sizeof list && cap >= sizeof answer);
    if (n == 0)
        memcpy(buf, answer, sizeof answer);
    else if (n == 1)
        memcpy(buf, list, sizeof list - 1);
    return n == 0 ? sizeof answer : n == 1 ? sizeof list - 1 : 0;
}
