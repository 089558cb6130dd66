/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the checks of `tercet status`, and builds its JSON document (see report.h). The checks of the cluster as a whole and of its clients
 * are here, and the other report_*.c files have the rest.
 */
#include "admin/report.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/base/text.h"

#define IDS_NAMED 10
#define MOUNT_ASLEEP_MS 3600000u /* a client that is silent for longer is not reported, unless it was writing */

void report_init(struct report *r, const struct tool_members *m)
{
    *r = (struct report){.s.leader = -1, .leader = meta_status_none()};
    tool_members_copy(m, &r->m);
}

void report_fini(struct report *r)
{
    status_pool_fini(&r->pool);
    tool_status_fini(&r->s);
    tool_members_fini(&r->m);
}

/* ---- wording ---- */

const char *report_quote(struct report *r, const char *name)
{
    return status_keep(&r->pool, text_quote(name, strlen(name)));
}

const char *report_host(const char *endpoint, char out[HOST_MAX_BYTES])
{
    const char *port;

    if (endpoint_split(endpoint, out, &port) < 0)
        snprintf(out, HOST_MAX_BYTES, "%s", endpoint);
    return out;
}

const char *report_ids(struct report *r, const struct status_numbers *ids, const char *before_last)
{
    const char *text = "";

    for (size_t i = 0; i < MIN(ids->n, (size_t)IDS_NAMED); i++)
        text = report_text(r, "%s%s%" PRIu64, text, i == 0 ? "" : i + 1 == ids->n ? before_last : ", ", ids->items[i]);
    return ids->n > IDS_NAMED ? report_text(r, "%s and %zu more", text, ids->n - IDS_NAMED) : text;
}

bool report_machine_responds(const struct meta_status *leader, const char *endpoint)
{
    char machine[MACHINE_NAME_SIZE], name[MACHINE_NAME_SIZE];

    tolerance_machine(endpoint, machine);
    STATUS_FOREACH(d, leader->daemons) {
        tolerance_machine(d->endpoint, name);
        if (strcmp(name, machine) == 0 && (d->node ? d->node->state == NODE_UP : tolerance_server_heard(leader, d->member)))
            return true;
    }
    return false;
}

const char *report_look_at(struct report *r, const char *daemon, uint32_t id, const char *endpoint)
{
    char machine[MACHINE_NAME_SIZE], host[HOST_MAX_BYTES];
    const char *lost = "";

    tolerance_machine(endpoint, machine);
    if (r->leader->present && strcmp(machine, "localhost") != 0 && !report_machine_responds(r->leader, endpoint))
        lost = report_text(r, ". If that server is permanently lost, run `tercet join HOST DIR... --replace=%s` on its replacement. If "
                           "only its address has changed, run `tercet set-address` on it", machine);
    return report_text(r, "on %s, check `systemctl status %s@%u` and `journalctl -u %s@%u -n 20`; without systemd, start it with `%s "
                       "%s--id=%u`%s", report_host(endpoint, host), daemon, id, daemon, id, daemon,
                       r->m.config ? report_text(r, "--config=%s ", report_quote(r, r->m.config->path)) : "", id, lost);
}

/* A metadata server that responds, whose key file is sound and that has what @p lacks, or NULL. Commands can be pointed at it. */
static const char *sound_server(const struct report *r, const struct status_problem *p)
{
    const struct status_subject *but = &p->subject;
    const struct status_node *n = but->kind == SUBJECT_STORAGE ? status_find_node(r->leader, but->id) : NULL;
    const char *found = NULL;

    for (unsigned i = 0; i < r->s.n; i++) {
        const struct meta_status *d = &r->s.servers[i];

        if (d->present && d->formatted && !status_has_problem(&d->problems, PROBLEM_SERVER_KEY_FILE, d->id) &&
            (p->code != PROBLEM_NOTIFY_MISSING || !status_has_problem(&d->problems, p->code, d->id)) &&
            (!found || (n && endpoint_same_host(found, n->endpoint))))
            found = r->m.endpoints[i];
    }
    return found;
}

/* The servers word their suggestions without knowing which of them responds to this host. */
static void fill_in_hosts(struct report *r)
{
    for (struct status_problem *p = r->problems.items; p && p < r->problems.items + r->problems.n; p++) {
        const bool wanted = strstr(p->cure, "tercet join") || strstr(p->cure, "ssh HOST cat") || strstr(p->cure, "scp -p HOST:");
        const char *endpoint = wanted ? sound_server(r, p) : NULL;
        const char *port, *join;
        char host[HOST_MAX_BYTES];

        if (!endpoint || endpoint_split(endpoint, host, &port) < 0)
            continue;
        join = strtoul(port, NULL, 10) == CONFIG_PORT_META && !strchr(host, ':') ? host : endpoint + strlen("tcp://");
        p->cure = problem_substitute(&r->pool, p->cure, "`tercet join`", "`tercet join HOST DIR`");
        p->cure = problem_substitute(&r->pool, p->cure, "tercet join HOST", report_text(r, "tercet join %s", report_quote(r, join)));
        p->cure = problem_substitute(&r->pool, p->cure, "ssh HOST cat", report_text(r, "ssh %s cat", report_quote(r, host)));
        p->cure = problem_substitute(&r->pool, p->cure, "scp -p HOST:", report_text(r, "scp -p %s:", report_quote(r, strchr(host, ':') ?
                                     report_text(r, "[%s]", host) : host)));
    }
}

/* ---- checks ---- */

void report_relay(struct report *r, const struct status_problem_list *list)
{
    STATUS_FOREACH(p, *list)
        *STATUS_APPEND(&r->pool, r->problems) = (struct status_problem){
            .severity = p->severity == SEVERITY_INFO ? SEVERITY_INFO : SEVERITY_WARNING, .what = p->what, .cure = p->cure,
            .code = p->code, .code_text = p->code_text, .subject = p->subject, .node = p->node};
}

/* The checks conclude these from the replies of all servers, each of which sees only a part. */
static bool is_concluded(enum problem_code code)
{
    static const enum problem_code codes[] = {
        PROBLEM_NO_QUORUM,     PROBLEM_NO_LEADER,        PROBLEM_SERVER_DOWN,      PROBLEM_SERVER_EMPTY,     PROBLEM_SERVER_NEARLY_FULL,
        PROBLEM_SERVER_LAGGING, PROBLEM_SERVER_REBUILDING, PROBLEM_NODE_DOWN,      PROBLEM_NODE_CATCHING_UP, PROBLEM_NODE_FULL,
        PROBLEM_NODE_NEARLY_FULL, PROBLEM_PGS_UNAVAILABLE, PROBLEM_CLOCK_AHEAD,    PROBLEM_EXPIRY_DELAYED,
        PROBLEM_REPLICATION_LOW, /* A cluster that cannot have more replicas is healthy, and its verdict says that it is not redundant. */
    };

    for (size_t i = 0; i < ARRAY_SIZE(codes); i++) {
        if (codes[i] == code)
            return true;
    }
    return false;
}

static bool is_listed(const struct report *r, const struct status_problem *p)
{
    STATUS_FOREACH(q, r->problems) {
        if (q->code == p->code && report_same_subject(&q->subject, &p->subject) && (p->code || strcmp(q->code_text, p->code_text) == 0))
            return true;
    }
    return false;
}

/*
 * Adds whatever a server reports and the checks have not, so that no problem depends on this command knowing its code. Releases before
 * 0.4.0 send no codes, so their problems cannot be told from those that were found already.
 */
static void relay_the_rest(struct report *r, bool of_cluster)
{
    for (unsigned pass = 0; pass < 2; pass++) { /* A server knows more about itself than its leader does. */
        for (const struct meta_status *d = r->s.servers; d < r->s.servers + r->s.n; d++) {
            STATUS_FOREACH(p, d->problems) {
                const bool own = p->subject.kind == SUBJECT_META && p->subject.id == d->id;
                const bool wanted = pass == 0 ? own : d == r->leader && (of_cluster || p->subject.kind == SUBJECT_META);

                if (wanted && p->has.code && !is_concluded(p->code) && !is_listed(r, p))
                    report_relay(r, &(struct status_problem_list){(struct status_problem *)p, 1});
            }
        }
    }
}

static void check_clients(struct report *r)
{
    STATUS_FOREACH(c, r->leader->silent_sessions) {
        if ((c->writing || c->silent_ms <= MOUNT_ASLEEP_MS) && !c->locked_out) /* That is reported with the cluster key. */
            problem_add(r, PROBLEM_CLIENT_SILENT, 0, "client %s has not responded for %" PRIu64 " s; it had %" PRIu64 " files open for "
                        "writing", report_quote(r, c->client), c->silent_ms / 1000, c->writing)->subject.name = c->client;
    }
    STATUS_FOREACH(name, r->leader->fenced_clients)
        problem_add(r, PROBLEM_CLIENT_FENCED, 0, "client %s is read-only because it was evicted or has lost a lock", report_quote(r, *name))
            ->subject.name = *name;
}

/* A server that has been added already needs only its vote. */
static const char *with_standby(struct report *r, const char *otherwise)
{
    STATUS_FOREACH(m, r->leader->members) {
        if (m->standby)
            return report_text(r, "run `tercet meta promote %u` once that server has caught up", m->id);
    }
    return otherwise;
}

static const char *risk_action(struct report *r)
{
    STATUS_FOREACH(l, r->leader->layouts) {
        const char *spread = r->tolerance.crowded_holders ? report_spread_disks(r, l) : NULL;

        if (spread)
            return report_text(r, "%s, and give the storage nodes of each server the same `zone`", spread);
    }
    return r->tolerance.cause == PROBLEM_TOO_FEW_SERVERS ? with_standby(r, r->tolerance.action) : r->tolerance.action;
}

static void check_cluster(struct report *r)
{
    const struct meta_status *leader = r->leader;

    report_space(r);
    report_classes(r);
    report_storage(r);
    if (r->tolerance.level == TOLERANCE_AT_RISK) {
        struct status_problem *p = problem_add(r, PROBLEM_AT_RISK, r->tolerance.node, "%s", r->tolerance.text);

        p->cure = risk_action(r);
        p->subject.kind = r->tolerance.node ? SUBJECT_STORAGE : SUBJECT_CLUSTER;
    }
    check_clients(r);
    report_relay(r, &leader->quotas_over);
    report_relay(r, &leader->snapshots.problems);
    report_relay(r, &leader->backup.problems);
    report_relay(r, &leader->protection.problems);
    report_relay(r, &leader->locks.problems);
    report_relay(r, &leader->replication.problems);
    report_relay(r, &leader->salvage.problems);
    report_relay(r, &leader->cluster_key.problems);
    if (leader->open_to_all)
        problem_add(r, PROBLEM_AUTH_DISABLED, 0, "authentication is disabled: anyone who can reach the cluster's ports can read and modify "
                    "all data");
}

/* Problems of the same severity keep the order in which they were found. */
static void sort_problems(struct report *r)
{
    struct status_problem_list found = r->problems;

    r->problems = (struct status_problem_list){0};
    for (enum severity severity = SEVERITY_ERROR; severity >= SEVERITY_INFO; severity--) {
        STATUS_FOREACH(p, found) {
            if (p->severity == severity)
                *STATUS_APPEND(&r->pool, r->problems) = *p;
        }
    }
    ASSERT(r->problems.n == found.n);
    r->unhealthy = found.n && r->problems.items[0].severity > SEVERITY_INFO;
}

static void finish(struct report *r, bool of_cluster)
{
    relay_the_rest(r, of_cluster);
    sort_problems(r);
    fill_in_hosts(r);
    report_find_causes(r);
}

void report_conclude_servers(struct report *r)
{
    r->leader = tool_leader(&r->s);
    report_members(r);
    finish(r, false);
}

/* A leader that doubts its history or has only part of a dump takes no heartbeats, so what it says about the cluster means nothing. */
void report_conclude(struct report *r)
{
    r->leader = tool_leader(&r->s);
    report_members(r);
    r->tolerance = tolerance_of(r->leader, &r->s);
    if (r->leader->history == HISTORY_STATE_OUTDATED)
        problem_add(r, PROBLEM_METADATA_OUTDATED, 0, "the metadata is out of date: the storage nodes have seen later changes, as after a "
                    "system disk was restored from an image. Nothing is served until it has been recovered");
    else if (r->leader->has.history)
        problem_add(r, PROBLEM_METADATA_UNVERIFIED, 0, "the metadata servers have restarted, and are waiting to compare their metadata "
                    "with the storage nodes");
    else if (r->leader->present && !r->leader->loading)
        check_cluster(r);
    finish(r, !r->leader->has.history && !r->leader->loading);
}

/* ---- JSON ---- */

json_t *report_problems_json(const struct report *r)
{
    return status_write_list(status_problem_schema(), r->problems.items, r->problems.n);
}

/* A server's status is passed on as it was received, so that the keys of a newer release are not lost. */
json_t *report_members_json(const struct report *r)
{
    json_t *members = json_array();

    for (unsigned i = 0; i < r->s.n; i++) {
        json_t *status = json_copy(r->s.servers[i].json);

        json_object_del(status, "replica_sets"); /* thousands of lines in a large cluster */
        json_object_del(status, "holder_sets");
        json_array_append_new(members, json_pack("{s:I, s:s, s:b, s:o*, s:s*}", "id", (json_int_t)report_member_id(r, i), "endpoint",
                                                 r->m.endpoints[i], "answers", status != NULL, "status", status, "error",
                                                 status ? NULL : tc_strerror(r->s.answers[i].status)));
    }
    return members;
}

json_t *report_json(const struct report *r)
{
    json_t *o = json_object();

    report_add_verdict(r, o);
    json_object_update_new(o, json_pack("{s:o, s:o?, s:o, s:o}", "problems", report_problems_json(r), "leader",
                                        r->leader->present ? json_integer(r->leader->id) : NULL, "members", report_members_json(r),
                                        "clocks", report_clocks_json(r)));
    return o;
}
