/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of `tercet status` that checks and prints the servers' clocks. Each daemon measures its own offset (common/clock/clock_watch.h)
 * and includes it in its status; the leader relays the figures of the storage nodes. It reports clocks that are off, hosts without time
 * synchronization and unusable time servers, and builds the list `clocks` of the JSON output. report.h has the interface.
 *
 * Metadata servers of older releases report only their current time. Those readings are related through the local time at which each reply
 * arrived, so the comparison is accurate to within the round-trip times.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "admin/report.h"

#define HOSTS_NAMED 10u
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

/* ---- offsets that the daemons report ---- */

json_t *report_clocks_json(const struct report *r)
{
    json_t *list = json_array();

    STATUS_FOREACH(c, r->clocks) {
        json_t *o = json_pack("{s:s, s:I, s:s}", "kind", c->storage ? "store" : "member", "id", (json_int_t)c->id, "endpoint", c->endpoint);

        json_object_update(o, c->time->json);
        json_array_append_new(list, o);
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

static void check_off(struct report *r, const struct report_clock *c, const char *much, bool behind, const char *reference)
{
    struct status_problem *p = problem_add(r, PROBLEM_CLOCK_OFFSET, c->id, "the clock of %s %u is %s %s the %s servers",
                                           c->storage ? "storage node" : "metadata server", c->id, much, behind ? "behind" : "ahead of",
                                           reference);
    char host[HOST_MAX_BYTES];

    p->subject.kind = c->storage ? SUBJECT_STORAGE : SUBJECT_META;
    p->cure = report_text(r, "run `timedatectl` on %s and enable NTP there (systemd-timesyncd or chrony)%s", report_host(c->endpoint, host),
                          strcmp(reference, "other") == 0 ? "; if its clock is right, do that on the other servers" : "");
}

/* Reports all unsynchronized hosts in one line, because virtual machines whose hypervisor sets the clock always appear so. */
static void check_synchronized(struct report *r)
{
    json_t *hosts = json_object();
    const char *names = "";
    char host[HOST_MAX_BYTES];

    STATUS_FOREACH(c, r->clocks) {
        const size_t known = json_object_size(hosts);

        if (!c->time->synchronized && c->time->source != TIME_SERVERS && !c->time->off)
            json_object_set_new(hosts, report_host(c->endpoint, host), json_true());
        if (json_object_size(hosts) > known && known <= HOSTS_NAMED)
            names = report_text(r, "%s%s%s", names, known ? ", " : "", known < HOSTS_NAMED ? host : "and the others");
    }
    if (json_object_size(hosts))
        problem_add(r, PROBLEM_CLOCK_UNSYNCHRONIZED, 0, "no time synchronization (NTP) detected on %zu host%s", json_object_size(hosts),
                    plural(json_object_size(hosts)))
            ->cure = report_text(r, "on %s, enable NTP (systemd-timesyncd or chrony) with `timedatectl set-ntp true`, unless a hypervisor "
                                 "sets the clock", names);
    json_decref(hosts);
}

/* Reports a configured time server that is unusable according to metadata server @id. */
static void check_time_server(struct report *r, const struct status_ntp *s, uint32_t id)
{
    struct status_problem *p;

    if (s->state == NTP_GOOD)
        return;
    if (s->state == NTP_SILENT) {
        p = problem_add(r, PROBLEM_TIME_SERVER_UNUSABLE, 0, "time server %s does not respond to metadata server %u", s->name, id);
        p->cure = report_text(r, "check its name, and that UDP port 123 is open; otherwise %s", p->cure);
    } else if (s->state == NTP_DISAGREES) {
        p = problem_add(r, PROBLEM_TIME_SERVER_UNUSABLE, 0, "time server %s disagrees with the other time servers", s->name);
        p->cure = report_text(r, "if it is wrong, %s. List at least three time servers, and do not mix those that smear leap seconds with "
                              "those that do not", p->cure);
    } else {
        p = problem_add(r, PROBLEM_TIME_SERVER_UNUSABLE, 0, "time server %s %s metadata server %u", s->name,
                        s->state == NTP_REFUSES ? "refuses requests from" : "is unsynchronized, according to", id);
    }
    p->subject.name = s->name;
}

/* ---- older servers, which report only their time ---- */

static void compare(struct report *r)
{
    struct reading *c = tc_calloc(r->s.n + 1, sizeof *c);
    bool told = true; /* every server that responded reports its own offset */
    unsigned n = 0;

    for (unsigned i = 0; i < r->s.n; i++) {
        uint64_t clock = r->s.servers[i].clock;

        if (!clock || !r->s.answers[i].came_at)
            continue;
        told = told && r->s.servers[i].time.has.offset;
        c[n++] = (struct reading){report_member_id(r, i), (int64_t)(clock - r->s.answers[i].came_at), (int64_t)r->s.answers[i].took,
                                  r->m.endpoints[i]};
    }
    qsort(c, n, sizeof *c, by_time);
    if (n == 2 && !told && c[1].at - c[0].at > APART_NS + c[0].took + c[1].took) /* Either clock may be the wrong one. */
        problem_add(r, PROBLEM_CLOCK_OFFSET, 0, "the clocks of metadata servers %u and %u differ by %" PRId64 " s, so file timestamps may "
                    "be wrong", c[0].id, c[1].id, (c[1].at - c[0].at) / (int64_t)NS_PER_S);
    for (unsigned i = 0; n > 2 && !told && i < n; i++) {
        int64_t much = imaxabs(c[i].at - c[n / 2].at);

        if (much >= APART_NS + c[i].took)
            check_off(r, &(struct report_clock){.id = c[i].id, .endpoint = c[i].endpoint},
                      report_text(r, "%" PRId64 " s", much / (int64_t)NS_PER_S), c[i].at < c[n / 2].at, "other");
    }
    free(c);
}

/* ---- the report ---- */

void report_clocks(struct report *r)
{
    char much[24];

    for (unsigned i = 0; i < r->s.n; i++) {
        if (r->s.servers[i].time.present)
            *STATUS_APPEND(&r->pool, r->clocks) =
                (struct report_clock){&r->s.servers[i].time, r->m.endpoints[i], report_member_id(r, i), false};
    }
    STATUS_FOREACH(n, r->leader->nodes) {
        if (n->time.present && n->state == NODE_UP)
            *STATUS_APPEND(&r->pool, r->clocks) = (struct report_clock){&n->time, n->endpoint, n->node, true};
    }
    STATUS_FOREACH(c, r->clocks) {
        if (c->time->off)
            check_off(r, c, duration(c->time->offset, much), c->time->offset < 0, c->time->source == TIME_SERVERS ? "time" : "other");
    }
    compare(r);
    STATUS_FOREACH(c, r->clocks) {
        STATUS_FOREACH(s, c->time->servers)
            check_time_server(r, s, c->id);
        if (c->time->has.servers) /* They are the same for all daemons. */
            break;
    }
    check_synchronized(r);
    STATUS_FOREACH(p, r->leader->problems) {
        if (p->code == PROBLEM_CLOCK_AHEAD || p->code == PROBLEM_EXPIRY_DELAYED)
            report_relay(r, &(struct status_problem_list){.items = (struct status_problem[]){*p}, .n = 1});
    }
}

void report_print_clocks(const struct report *r)
{
    if (r->clocks.n)
        printf("\n"
               "Clocks\n"
               "  DAEMON                 OFFSET     ERROR      DRIFT       SOURCE   SYNCHRONIZED\n");
    STATUS_FOREACH(c, r->clocks) {
        char name[40], offset[24] = "-", error[24] = "-", drift[24] = "-", text[24];
        const struct status_time *t = c->time;

        snprintf(name, sizeof name, "%s %u", c->storage ? "storage node" : "metadata server", c->id);
        if (t->has.offset) {
            snprintf(offset, sizeof offset, "%c%s", t->offset < 0 ? '-' : '+', duration(t->offset, text));
            (void)duration(t->error, error);
        }
        if (t->has.drift)
            snprintf(drift, sizeof drift, "%+.1f ppm", t->drift * 1e6);
        printf("  %-22s %-10s %-10s %-11s %-8s %s\n", name, offset, error, drift, t->source_text, t->synchronized ? "yes" : "no");
    }
}
