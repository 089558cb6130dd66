/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of `tercet status` that checks and prints the servers' clocks. Each daemon measures its own offset (common/clock/clock_watch.h)
 * and includes it in its status; the leader relays the figures of the storage nodes. It reports clocks that are off, hosts without time
 * synchronization and unusable time servers, and builds the list `clocks` of the JSON output. report_host(), which extracts the host from
 * an endpoint, is here too. report.h has the interface.
 *
 * Metadata servers of older releases report only their current time. Those readings are related through the local time at which each reply
 * arrived, so the comparison is accurate to within the round-trip times.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "admin/report.h"

#define APART_NS (2 * (int64_t)NS_PER_S)

struct reading {
    uint32_t id;
    int64_t at; /* the server's clock minus the local monotonic clock */
    int64_t took;
    const char *endpoint;
};

static int by_time(const void *a, const void *b)
{
    const struct reading *x = a, *y = b;

    return x->at < y->at ? -1 : x->at > y->at;
}

/* The length of the host in an endpoint, such as "m3" in tcp://m3:7101. */
static int host_len(const char *endpoint)
{
    const char *host = strstr(endpoint, "//") ? strstr(endpoint, "//") + 2 : endpoint, *end = strrchr(host, ':');

    return end ? (int)(end - host) : (int)strlen(host);
}

const char *report_host(const char *endpoint, int *ret_len)
{
    *ret_len = host_len(endpoint);
    return strstr(endpoint, "//") ? strstr(endpoint, "//") + 2 : endpoint;
}

/* ---- offsets that the daemons report ---- */

static json_t *server_new(const char *kind, uint64_t id, const char *endpoint, const json_t *time)
{
    json_t *o = json_pack("{s:s, s:I, s:s}", "kind", kind, "id", (json_int_t)id, "endpoint", endpoint);

    json_object_update(o, (json_t *)(uintptr_t)time); /* It is only read. */
    return o;
}

json_t *report_clocks_json(const struct report *r)
{
    json_t *list = json_array();
    const json_t *s, *time;
    size_t k;

    for (unsigned i = 0; i < r->s.n; i++) {
        time = json_object_get(r->s.docs[i], "time");
        if (json_is_object(time))
            json_array_append_new(list, server_new("member", report_member_id(r, i), r->m->endpoints[i], time));
    }
    json_array_foreach(json_object_get(r->leader, "stores"), k, s)
    {
        time = json_object_get(s, "time");
        if (json_is_object(time) && strcmp(json_text(s, "state", ""), "up") == 0)
            json_array_append_new(list, server_new("store", json_u64(s, "node", 0), json_text(s, "endpoint", "?"), time));
    }
    return list;
}

/* "35 ms", "6.2 s", "12 min", "3 h". */
static const char *duration(double seconds, char out[24])
{
    double s = seconds < 0 ? -seconds : seconds;

    if (s < 1)
        snprintf(out, 24, "%.*f ms", s < 0.01 ? 1 : 0, s * 1e3);
    else if (s < 600)
        snprintf(out, 24, "%.*f s", s < 60 ? 1 : 0, s);
    else
        snprintf(out, 24, "%.0f %s", s < 36000 ? s / 60 : s / 3600, s < 36000 ? "min" : "h");
    return out;
}

static double number(const json_t *o, const char *key)
{
    return json_number_value(json_object_get(o, key));
}

static const char *who(const json_t *c)
{
    return strcmp(json_text(c, "kind", ""), "member") == 0 ? "metadata server" : "storage node";
}

static void check_off(struct report *r, const json_t *c)
{
    bool servers = strcmp(json_text(c, "source", ""), "servers") == 0;
    double offset = number(c, "offset");
    const char *host;
    char much[24], *cure;
    int n;

    if (!json_is_true(json_object_get(c, "off")))
        return;
    host = report_host(json_text(c, "endpoint", "?"), &n);
    cure = tc_asprintf("run `timedatectl` on %.*s and enable NTP there (systemd-timesyncd or chrony)", n, host);
    report_problem(r, SEVERITY_WARNING, cure, "the clock of %s %" PRIu64 " is %s %s %s", who(c), json_u64(c, "id", 0),
                   duration(offset, much), offset < 0 ? "behind" : "ahead of", servers ? "the time servers" : "the other servers");
    free(cure);
}

/* Reports all unsynchronized hosts in one line, because virtual machines whose hypervisor sets the clock always appear so. */
static void check_synchronized(struct report *r, const json_t *clocks)
{
    json_t *hosts = json_object();
    const json_t *c;
    size_t i;

    json_array_foreach(clocks, i, c)
    {
        char name[256];
        int len;
        const char *host = report_host(json_text(c, "endpoint", "?"), &len);

        (void)snprintf(name, sizeof name, "%.*s", len, host);
        if (!json_is_true(json_object_get(c, "synchronized")) && strcmp(json_text(c, "source", ""), "servers") != 0 &&
            !json_is_true(json_object_get(c, "off")))
            json_object_set_new(hosts, name, json_true());
    }
    if (json_object_size(hosts))
        report_problem(r, SEVERITY_INFO,
                       "enable NTP (systemd-timesyncd or chrony), unless these are virtual machines whose hypervisor sets the clock",
                       "no time synchronization (NTP) detected on %zu host%s", json_object_size(hosts), plural(json_object_size(hosts)));
    json_decref(hosts);
}

/* Reports the configured time servers that are unusable, according to the first daemon that lists any. */
static void check_servers(struct report *r, const json_t *clocks)
{
    const json_t *c = NULL, *s, *list = NULL;
    size_t i;

    json_array_foreach(clocks, i, c)
    {
        list = json_object_get(c, "servers");
        if (list)
            break;
    }
    json_array_foreach(list, i, s)
    {
        const char *state = json_text(s, "state", ""), *name = json_text(s, "name", "?");
        uint64_t id = json_u64(c, "id", 0);

        if (strcmp(state, "silent") == 0)
            report_problem(r, SEVERITY_INFO, "check its name in the [time] section of the configuration, and that UDP port 123 is open",
                           "time server %s does not respond to metadata server %" PRIu64, name, id);
        else if (strcmp(state, "disagrees") == 0)
            report_problem(r, SEVERITY_INFO, "list at least three time servers in [time] and remove this one if it is wrong; do not mix "
                           "servers that smear leap seconds with servers that do not",
                           "time server %s disagrees with the other time servers", name);
        else if (strcmp(state, "good") != 0)
            report_problem(r, SEVERITY_INFO, "list a different time server in the [time] section of the configuration",
                           "time server %s %s metadata server %" PRIu64, name,
                           strcmp(state, "refuses") == 0 ? "refuses requests from" : "is unsynchronized, according to", id);
    }
}

/* ---- older servers, which report only their time ---- */

static void check_clock(struct report *r, const struct reading *c, int64_t others)
{
    int64_t ahead = c->at - others, much = ahead < 0 ? -ahead : ahead;
    const char *host;
    char *cure;
    int n;

    if (much < APART_NS + c->took)
        return;
    host = report_host(c->endpoint, &n);
    cure = tc_asprintf("run `timedatectl` on %.*s and enable NTP there (systemd-timesyncd or chrony)", n, host);
    report_problem(r, SEVERITY_WARNING, cure, "the clock of metadata server %" PRIu32 " is %" PRId64 " s %s the other servers", c->id,
                   much / (int64_t)NS_PER_S, ahead < 0 ? "behind" : "ahead of");
    free(cure);
}

static void compare(struct report *r)
{
    struct reading *c = tc_calloc(r->s.n + 1, sizeof *c);
    bool told = true; /* every server that responded reports its own offset */
    unsigned n = 0;

    for (unsigned i = 0; i < r->s.n; i++) {
        uint64_t clock = json_u64(r->s.docs[i], "clock", 0);

        if (!clock || !r->s.answers[i].came_at)
            continue;
        told = told && json_object_get(json_object_get(r->s.docs[i], "time"), "offset");
        c[n++] = (struct reading){report_member_id(r, i), (int64_t)(clock - r->s.answers[i].came_at), (int64_t)r->s.answers[i].took,
                                  r->m->endpoints[i]};
    }
    qsort(c, n, sizeof *c, by_time);
    if (n == 2 && !told && c[1].at - c[0].at > APART_NS + c[0].took + c[1].took) /* Either clock may be the wrong one. */
        report_problem(r, SEVERITY_WARNING, "run `timedatectl` on both hosts and enable NTP (systemd-timesyncd or chrony)",
                       "the clocks of metadata servers %" PRIu32 " and %" PRIu32 " differ by %" PRId64 " s, so file timestamps may be "
                       "wrong",
                       c[0].id, c[1].id, (c[1].at - c[0].at) / (int64_t)NS_PER_S);
    for (unsigned i = 0; n > 2 && !told && i < n; i++)
        check_clock(r, &c[i], c[n / 2].at);
    free(c);
}

/* ---- the report ---- */

void report_clocks(struct report *r)
{
    json_t *clocks = report_clocks_json(r);
    const json_t *c;
    size_t i;

    json_array_foreach(clocks, i, c)
        check_off(r, c);
    compare(r);
    check_servers(r, clocks);
    check_synchronized(r, clocks);
    json_decref(clocks);
}

void report_print_clocks(const struct report *r)
{
    json_t *clocks = report_clocks_json(r);
    const json_t *c;
    size_t i;

    if (json_array_size(clocks))
        printf("\n"
               "Clocks\n"
               "  DAEMON                 OFFSET     ERROR      DRIFT       SOURCE   SYNCHRONIZED\n");
    json_array_foreach(clocks, i, c)
    {
        char name[40], offset[24] = "-", error[24] = "-", drift[24] = "-", text[24];

        snprintf(name, sizeof name, "%s %" PRIu64, who(c), json_u64(c, "id", 0));
        if (json_object_get(c, "offset")) {
            snprintf(offset, sizeof offset, "%c%s", number(c, "offset") < 0 ? '-' : '+', duration(number(c, "offset"), text));
            (void)duration(number(c, "error"), error);
        }
        if (json_object_get(c, "drift"))
            snprintf(drift, sizeof drift, "%+.1f ppm", number(c, "drift") * 1e6);
        printf("  %-22s %-10s %-10s %-11s %-8s %s\n", name, offset, error, drift, json_text(c, "source", "?"),
               json_is_true(json_object_get(c, "synchronized")) ? "yes" : "no");
    }
    json_decref(clocks);
}
