/* SPDX-License-Identifier: Apache-2.0 */
/* Implements sntp.h. NTP timestamps are converted to nanoseconds since 1970. */
#include "common/clock/sntp.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define UNIX_EPOCH INT64_C(2208988800) /* in seconds of era 0, which began in 1900 */
#define ERA (INT64_C(1) << 32)

enum { VERSION = 4, MODE_CLIENT = 3, MODE_SERVER = 4, LEAP_UNSYNCED = 3, STRATUM_MAX = 15 };

/* The offsets of a packet's fields. */
enum { AT_STRATUM = 1, AT_DELAY = 4, AT_DISPERSION = 8, AT_KISS = 12, AT_ORIGIN = 24, AT_RECEIVED = 32, AT_SENT = 40 };

static uint32_t get_be32(const uint8_t *p)
{
    return (uint32_t)p[0] << 24 | (uint32_t)p[1] << 16 | (uint32_t)p[2] << 8 | p[3];
}

void sntp_ask(uint8_t packet[SNTP_PACKET], uint64_t nonce)
{
    memset(packet, 0, SNTP_PACKET);
    packet[0] = VERSION << 3 | MODE_CLIENT;
    memcpy(packet + AT_SENT, &nonce, sizeof nonce);
}

/* Seconds below 2^31 are those of the next era, which begins in 2036. */
static int64_t get_time(const uint8_t *p)
{
    int64_t s = get_be32(p);

    s += s < ERA / 2 ? ERA : 0;
    return (s - UNIX_EPOCH) * (int64_t)NS_PER_S + (int64_t)((uint64_t)get_be32(p + 4) * NS_PER_S >> 32);
}

/* A short time: 16 bits of seconds, 16 of their fraction. */
static uint64_t get_short(const uint8_t *p)
{
    return (uint64_t)get_be32(p) * NS_PER_S >> 16;
}

static enum sntp_refusal kiss(const uint8_t *code)
{
    if (memcmp(code, "DENY", 4) == 0 || memcmp(code, "RSTR", 4) == 0)
        return SNTP_AWAY;
    return memcmp(code, "RATE", 4) == 0 ? SNTP_SLOWER : SNTP_UNSYNCED;
}

enum sntp_refusal sntp_read(const void *packet, size_t n, uint64_t nonce, struct sntp_answer *ret)
{
    const uint8_t *p = packet;
    struct sntp_answer a;

    if (n < SNTP_PACKET || (p[0] & 7) != MODE_SERVER || memcmp(p + AT_ORIGIN, &nonce, sizeof nonce) != 0)
        return SNTP_FOREIGN;
    if (p[AT_STRATUM] == 0)
        return kiss(p + AT_KISS);
    if (p[AT_STRATUM] > STRATUM_MAX || p[0] >> 6 == LEAP_UNSYNCED || (!get_be32(p + AT_SENT) && !get_be32(p + AT_SENT + 4)))
        return SNTP_UNSYNCED;
    a = (struct sntp_answer){get_time(p + AT_RECEIVED), get_time(p + AT_SENT), get_short(p + AT_DELAY) / 2 + get_short(p + AT_DISPERSION)};
    if (a.sent < a.received || a.sent - a.received > (int64_t)NS_PER_S)
        return SNTP_UNSYNCED; /* The server's clock was set while it answered. */
    *ret = a;
    return SNTP_GOOD;
}

/* ---- names ---- */

static bool is_pool(const char *host)
{
    static const char name[] = "pool.ntp.org";
    size_t n = strlen(host), len = sizeof name - 1;

    n -= n && host[n - 1] == '.';
    return n >= len && strncasecmp(host + n - len, name, len) == 0 && (n == len || host[n - len - 1] == '.');
}

static bool host_ok(const char *host)
{
    size_t n = strlen(host);

    if (host[0] == '[')
        return n > 3 && host[n - 1] == ']' && strspn(host + 1, "0123456789abcdefABCDEF:.%") == n - 2;
    for (const char *c = host; *c; c++)
        if (!isalnum((unsigned char)*c) && !strchr("-._", *c))
            return false;
    return n > 0 && host[0] != '-' && host[0] != '.';
}

static bool read_server(const char *text, size_t n, struct sntp_server *ret)
{
    const char *colon = memrchr(text, ':', n), *bracket = memrchr(text, ']', n);
    struct sntp_server s = {.port = SNTP_PORT};
    size_t len = n;

    if (colon && (!bracket || colon > bracket)) {
        size_t digits = n - (size_t)(colon + 1 - text);
        unsigned long port = digits && digits <= 5 && strspn(colon + 1, "0123456789") >= digits ? strtoul(colon + 1, NULL, 10) : 0;

        if (port < 1 || port > UINT16_MAX)
            return false;
        s.port = (uint16_t)port;
        len = (size_t)(colon - text);
    }
    if (len >= sizeof s.host)
        return false;
    memcpy(s.host, text, len);
    s.pool = is_pool(s.host);
    *ret = s;
    return host_ok(s.host);
}

int sntp_servers(const char *list, struct sntp_server ret[SNTP_SERVERS_MAX], const char **ret_bad)
{
    int n = 0;

    for (;;) {
        size_t len;

        list += strspn(list, " \t");
        len = strcspn(list, ",");
        *ret_bad = list;
        while (len && (list[len - 1] == ' ' || list[len - 1] == '\t'))
            len--;
        if (n == SNTP_SERVERS_MAX || !read_server(list, len, &ret[n]))
            return -TC_E_CONFIG;
        n++;
        list += strcspn(list, ",");
        if (!*list++)
            return n;
    }
}
