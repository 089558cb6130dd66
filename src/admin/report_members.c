/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The metadata members as they and their leader see them: conclusions, and the table.
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "admin/report.h"
#include "common/auth/own_key.h"
#include "common/base/text.h"

#define MEMBER_BEHIND 10000 /* entries */
#define COLUMN_MAX 256      /* No valid endpoint or zone is longer. */

static const char *const severities[] = {"info", "warning", "error"};

enum severity report_severity(const json_t *problem)
{
    const char *name = json_text(problem, "severity", "");

    return strcmp(name, severities[SEVERITY_ERROR]) == 0 ? SEVERITY_ERROR
           : strcmp(name, severities[SEVERITY_WARNING]) == 0 ? SEVERITY_WARNING : SEVERITY_INFO;
}

void report_problem(struct report *r, enum severity severity, const char *cure, const char *fmt, ...)
{
    size_t at = json_array_size(r->problems);
    char *what = NULL;
    va_list ap;

    va_start(ap, fmt);
    if (vasprintf(&what, fmt, ap) < 0)
        what = NULL;
    va_end(ap);
    while (at > 0 && report_severity(json_array_get(r->problems, at - 1)) < severity)
        at--;
    json_array_insert_new(r->problems, at,
                          json_pack("{s:s, s:s, s:s}", "severity", severities[severity], "what", what ? what : "?", "cure", cure));
    r->unhealthy = r->unhealthy || severity > SEVERITY_INFO;
    free(what);
}

const char *report_config(const struct report *r)
{
    return r->m->config ? r->m->config->path : "FILE";
}

uint32_t report_member_id(const struct report *r, unsigned i)
{
    return r->m->ids[i] ? r->m->ids[i] : (uint32_t)json_u64(r->s.docs[i], "id", 0);
}

const json_t *report_leader_says(const struct report *r, unsigned i)
{
    return json_by_id(json_object_get(r->leader, "members"), report_member_id(r, i));
}

/* Who is of the group, by whoever knows best; NULL: nobody says. */
static const json_t *group_of(const struct report *r)
{
    const json_t *now = json_object_get(r->leader, "members");

    return now ? now : tool_last_group(&r->s);
}

/* A voter that loses its leader stops naming it within an election timeout. A learner never does. */
uint32_t report_unreachable_leader(const struct report *r)
{
    const json_t *newest = NULL;
    uint64_t term = 0;

    for (unsigned i = 0; i < r->s.n; i++)
        term = MAX(term, json_u64(r->s.docs[i], "term", 0));
    for (unsigned i = 0; i < r->s.n; i++) {
        const json_t *d = r->s.docs[i];

        if (strcmp(json_text(d, "role", ""), "follower") == 0 && json_u64(d, "term", 0) == term && json_u64(d, "leader", 0))
            newest = d;
    }
    for (unsigned i = 0; i < r->s.n && newest && !r->leader; i++) {
        if (!r->s.docs[i] && report_member_id(r, i) == json_u64(newest, "leader", 0))
            return report_member_id(r, i);
    }
    return 0;
}

bool report_only_unreachable(const struct report *r, unsigned i)
{
    const json_t *said = report_leader_says(r, i);
    uint32_t id = report_member_id(r, i);

    return !r->s.docs[i] && id && (said ? tolerance_server_heard(r->leader, said) : id == report_unreachable_leader(r));
}

/* ---- one member ---- */

static void check_answer(struct report *r, unsigned i)
{
    const json_t *d = r->s.docs[i];
    uint32_t id = report_member_id(r, i);
    const char *endpoint = r->m->endpoints[i];

    if (json_text(d, "trouble", NULL))
        report_problem(r, SEVERITY_WARNING,
                       json_text(d, "trouble_cure", "check its log; if its disk has failed, replace the disk and start the server with an "
                                 "empty data directory"),
                       "metadata server %" PRIu32 " (%s): %s", id, endpoint, json_text(d, "trouble", ""));
    if (json_text(d, "aside", NULL)) {
        char *remove = tc_asprintf("check its disk; once the cluster is otherwise healthy, delete the files with `tercet clean member "
                                   "%" PRIu32 "`", id), text[16];

        report_problem(r, SEVERITY_INFO, remove, "metadata server %" PRIu32 " (%s) has quarantined %s of corrupt files: %s",
                       id, endpoint, format_bytes(json_u64(d, "aside_bytes", 0), text), json_text(d, "aside_why", ""));
        free(remove);
    }
    if (json_is_true(json_object_get(d, "full")))
        report_problem(r, SEVERITY_WARNING, "free up space on the filesystem that holds its data directory, or move the directory to a "
                       "larger disk",
                       "the disk of metadata server %" PRIu32 " (%s) is full", id, endpoint);
    else if (json_object_get(d, "disk_free"))
        report_problem(r, SEVERITY_WARNING, "free up space on the filesystem that holds its data directory, or move the directory to a "
                       "larger disk",
                       "the disk of metadata server %" PRIu32 " (%s) is nearly full: %" PRIu64 " MiB free", id, endpoint,
                       json_u64(d, "disk_free", 0) >> 20);
    if (json_is_true(json_object_get(d, "wrong_cluster")))
        report_problem(r, SEVERITY_ERROR, "check that every metadata server uses this cluster's configuration and data directory",
                       "metadata server %" PRIu32 " (%s) is receiving messages from another cluster", id, endpoint);
}

/* Whether the leader hears any daemon on @machine. */
static bool machine_responds(const struct report *r, const char *machine)
{
    static const char *const lists[] = {"members", "stores"};
    char name[MACHINE_NAME_SIZE];
    const json_t *d;
    size_t i;

    for (size_t k = 0; k < ARRAY_SIZE(lists); k++) {
        json_array_foreach(json_object_get(r->leader, lists[k]), i, d)
        {
            tolerance_machine(json_text(d, "endpoint", ""), name);
            if (strcmp(name, machine) == 0 && (k ? strcmp(json_text(d, "state", ""), "up") == 0 : tolerance_server_heard(r->leader, d)))
                return true;
        }
    }
    return false;
}

char *report_look_at(const struct report *r, const char *daemon, uint64_t id, const char *endpoint)
{
    char machine[MACHINE_NAME_SIZE], lost[MACHINE_NAME_SIZE + 200] = "";
    const char *host;
    int n;

    host = report_host(endpoint, &n);
    tolerance_machine(endpoint, machine);
    if (r->leader && strcmp(machine, "localhost") != 0 && !machine_responds(r, machine))
        snprintf(lost, sizeof lost, ". If that server is permanently lost, run `tercet join HOST DIR... --replace=%s` on its replacement. "
                 "If only its address has changed, run `tercet set-address` on it", machine);
    return tc_asprintf("on %.*s, check `systemctl status %s@%" PRIu64 "` and `journalctl -u %s@%" PRIu64 " -n 20`; without systemd, start "
                       "it with `%s --config=%s --id=%" PRIu64 "`%s", n, host, daemon, id, daemon, id, daemon, report_config(r), id, lost);
}

/* The others may have answered in the moment after it failed, so the suggested action allows for that. */
static void check_unreachable(struct report *r, unsigned i)
{
    const char *endpoint = r->m->endpoints[i], *why = tc_strerror(r->s.answers[i].status);
    char *cure = tc_asprintf("check the network and firewall between this host and %s. If that server has only just stopped, run this "
                             "command again", endpoint);

    if (r->leader)
        report_problem(r, SEVERITY_WARNING, cure, "metadata server %" PRIu32 " (%s) responds to the leader, but does not respond to this "
                       "host: %s", report_member_id(r, i), endpoint, why);
    else
        report_problem(r, SEVERITY_ERROR, cure, "this host cannot reach the leader, metadata server %" PRIu32 " (%s), so filesystem "
                       "operations on this host are blocked: %s", report_member_id(r, i), endpoint, why);
    free(cure);
}

static void check_silent(struct report *r, unsigned i)
{
    uint32_t id = report_member_id(r, i);
    const char *endpoint = r->m->endpoints[i], *why, *no_host = report_no_host(i, &why);
    const struct rpc_answer *a = &r->s.answers[i];
    char who[48] = "a metadata server", *cure;

    if (id)
        snprintf(who, sizeof who, "metadata server %" PRIu32, id);
    if (a->frame && (a->status == -TC_E_WRONG_CLUSTER || a->status == -TC_E_UNREACHABLE)) {
        report_problem(r, id && id == report_unreachable_leader(r) ? SEVERITY_ERROR : SEVERITY_WARNING,
                       "if the server has just moved, wait for DNS to catch up; otherwise correct its host name or its data directory",
                       "%s (%s): %s responds under that name", who, endpoint,
                       a->status == -TC_E_WRONG_CLUSTER ? "a server of another cluster" : "another metadata server");
        return;
    }
    if (no_host) {
        report_problem(r, id && id == report_unreachable_leader(r) ? SEVERITY_ERROR : SEVERITY_WARNING,
                       "correct the host name, or add it to DNS or /etc/hosts", "%s (%s): %s: %s", who, endpoint, no_host, why);
        return;
    }
    if (report_only_unreachable(r, i)) {
        check_unreachable(r, i);
        return;
    }
    cure = id ? report_look_at(r, "tercet-meta", id, endpoint)
              : tc_strdup("check that tercet-meta is running on that host and that its port is reachable from here");
    report_problem(r, SEVERITY_WARNING, cure, "%s (%s) is down: %s", who, endpoint, tc_strerror(r->s.answers[i].status));
    free(cure);
}

/* Nobody leads, and some are as if they had never been formatted. */
static bool check_blank(struct report *r, unsigned formatted)
{
    char who[128] = "";
    unsigned blank = 0;

    for (unsigned i = 0; i < r->s.n; i++) {
        size_t len = strlen(who);

        if (!r->s.docs[i] || json_is_true(json_object_get(r->s.docs[i], "formatted")))
            continue;
        snprintf(who + len, sizeof who - len, "%s%" PRIu32, blank++ ? ", " : "", report_member_id(r, i));
    }
    if (!blank || !formatted || r->s.leader >= 0)
        return false;
    report_problem(r, SEVERITY_ERROR, "mount the disks and restart those servers; only if the disks are permanently lost, use `tercet meta "
                   "recover`",
                   "no leader: metadata server%s %s %s; are the disks mounted?", blank > 1 ? "s" : "", who,
                   blank > 1 ? "have empty data directories" : "has an empty data directory");
    return true;
}

/* A group that survives less than it was made for. */
static void check_alone(struct report *r, unsigned voters)
{
    bool more = json_u64(r->leader, "members_formatted", 0) > 1 || (r->m->config && r->m->config->n_metas > 1);

    if (r->leader && voters == 1 && more)
        report_problem(r, SEVERITY_WARNING, "add two metadata servers: run `tercet meta add N` for each, and `tercet meta promote N` once "
                       "it has caught up",
                       "there is only one metadata server: if its disk fails, the whole filesystem is lost");
    else if (voters == 2 && json_array_size(json_object_get(r->leader, "members")) == 2 && json_u64(r->leader, "members_formatted", 0) != 2)
        report_problem(r, SEVERITY_WARNING, "run `tercet join HOST` on a server that has none, or use `tercet meta add` and `tercet meta "
                       "promote`", "there are only two metadata servers: if either fails, the filesystem is unavailable");
}

/* Listed on this host, and not of the group: being brought in, removed and left in the list, or a silent server's other name. */
static void check_stranger(struct report *r, unsigned i)
{
    uint32_t id = report_member_id(r, i);
    const char *endpoint = r->m->endpoints[i];
    char *cure;

    if (!id) {
        report_problem(r, SEVERITY_INFO, "unless it is another name for a server that does not respond, remove it from this host's list "
                       "of servers", "no metadata server responds at %s, and the cluster has none with that address", endpoint);
        return;
    }
    cure = r->m->config ? tc_asprintf("add it with `tercet meta add %" PRIu32 "`, or delete its section from %s", id, report_config(r))
                        : tc_asprintf("add it by running `tercet meta add %" PRIu32 "` on that server, or remove it from this host's list "
                                      "of servers", id);
    report_problem(r, SEVERITY_INFO, cure, "meta.%" PRIu32 " (%s) is in the configuration but not in the metadata cluster", id, endpoint);
    free(cure);
}

/* The reply of server @id, or NULL. */
static const json_t *reply_of(const struct report *r, uint64_t id)
{
    for (unsigned i = 0; i < r->s.n; i++) {
        if (r->s.docs[i] && report_member_id(r, i) == id)
            return r->s.docs[i];
    }
    return NULL;
}

static void check_cut_off(struct report *r, const json_t *member)
{
    const char *endpoint = json_text(member, "endpoint", "?");
    char *cure = tc_asprintf("check the network and firewall between %s and %s. If its address has changed, run `tercet set-address` on it",
                             json_text(report_leader_says(r, (unsigned)r->s.leader), "endpoint", "the leader"), endpoint);

    report_problem(r, SEVERITY_WARNING, cure, "metadata server %" PRIu64 " is running, but the leader cannot reach it at %s",
                   json_u64(member, "id", 0), endpoint);
    free(cure);
}

static void check_lag(struct report *r)
{
    uint64_t last = json_u64(r->leader, "last", 0);
    const json_t *m;
    size_t i;

    json_array_foreach(json_object_get(r->leader, "members"), i, m)
    {
        uint64_t match = json_u64(m, "match", last), id = json_u64(m, "id", 0);
        bool standby = json_is_true(json_object_get(m, "standby"));
        char *cure = tc_asprintf("run `tercet meta promote %" PRIu64 "` once it has caught up", id);

        if (!tolerance_server_heard(r->leader, m) && reply_of(r, id))
            check_cut_off(r, m);
        else if (last > match && last - match > MEMBER_BEHIND)
            report_problem(r, SEVERITY_WARNING, "it should catch up automatically; if it does not, check its log, disk and network",
                           "metadata server %" PRIu64 " is %" PRIu64 " log entries behind the leader", id, last - match);
        if (standby)
            report_problem(r, SEVERITY_INFO, cure, "metadata server %" PRIu64 " was added as a learner and does not vote yet", id);
        else if (json_is_true(json_object_get(m, "learner")))
            report_problem(r, SEVERITY_WARNING, "no action is needed; it votes again once it has caught up with the leader",
                           "metadata server %" PRIu64 " is being rebuilt and does not vote yet", id);
        free(cure);
    }
}

static void check_link(struct report *r, const json_t *a, const json_t *b)
{
    bool forth = tolerance_link_is_down(a, b), back = tolerance_link_is_down(b, a);
    const json_t *from = forth ? a : b, *to = forth ? b : a;
    char *cure;

    if (!forth && !back)
        return;
    cure = tc_asprintf("check the network and firewall %s %s %s %s; the servers need this link to elect a leader", forth && back ? "between"
                       : "from", json_text(from, "endpoint", "?"), forth && back ? "and" : "to", json_text(to, "endpoint", "?"));
    if (forth && back)
        report_problem(r, SEVERITY_WARNING, cure, "metadata servers %" PRIu64 " and %" PRIu64 " cannot reach each other",
                       json_u64(from, "id", 0), json_u64(to, "id", 0));
    else
        report_problem(r, SEVERITY_WARNING, cure, "metadata server %" PRIu64 " cannot reach metadata server %" PRIu64,
                       json_u64(from, "id", 0), json_u64(to, "id", 0));
    free(cure);
}

/* The links between servers that are running, according to the leader or, without one, to the servers themselves. */
static void check_links(struct report *r)
{
    const json_t *members = json_object_get(r->leader, "members"), *running[TOOL_MEMBERS_MAX], *m;
    size_t n = 0, i;

    json_array_foreach(members, i, m)
    {
        if (tolerance_server_heard(r->leader, m) && n < ARRAY_SIZE(running))
            running[n++] = m;
    }
    for (i = 0; i < r->s.n && !r->leader && n < ARRAY_SIZE(running); i++) {
        if (json_is_true(json_object_get(r->s.docs[i], "formatted")) && json_by_id(group_of(r), report_member_id(r, (unsigned)i)))
            running[n++] = r->s.docs[i];
    }
    for (i = 0; i < n; i++) {
        for (size_t k = i + 1; k < n; k++)
            check_link(r, running[i], running[k]);
    }
}

/* Nobody leads, and some have nothing where others have the cluster: "1, 3"; false: there are none. */
static bool blank_members(const struct report *r, char *text, size_t size)
{
    size_t n = 0;

    for (unsigned i = 0; i < r->s.n && n < size; i++) {
        if (r->s.docs[i] && !json_is_true(json_object_get(r->s.docs[i], "formatted")))
            n += (size_t)snprintf(text + n, size - n, "%s%" PRIu32, n ? ", " : "", report_member_id(r, i));
    }
    return n > 0;
}

/* Nobody answers, and somebody said that it is for want of a key. */
static bool not_let_in(const struct report *r)
{
    for (unsigned i = 0; i < r->s.n; i++) {
        if (r->s.docs[i])
            return false;
    }
    return own_key_refusal() != NULL;
}

struct census {
    unsigned voters;
    unsigned up;      /* voters that respond to this host or to the leader */
    unsigned rebuilt; /* of those, the ones that have given up their vote until a leader has rebuilt them */
    unsigned answers, formatted;
};

/* The voters are those of the cluster's own membership, because this host may list fewer servers, or others. */
static struct census take_census(const struct report *r)
{
    const json_t *group = group_of(r), *m;
    struct census c = {0};
    size_t i;

    for (i = 0; i < r->s.n; i++) {
        c.answers += r->s.docs[i] != NULL;
        c.formatted += json_is_true(json_object_get(r->s.docs[i], "formatted"));
    }
    if (!group) {
        c.voters = r->s.n;
        c.up = c.answers;
    }
    json_array_foreach(group, i, m)
    {
        const json_t *d = reply_of(r, json_u64(m, "id", 0));

        if (json_is_true(json_object_get(m, "learner")))
            continue;
        c.voters++;
        c.up += d || (json_object_get(m, "silent_ms") && tolerance_server_heard(r->leader, m));
        c.rebuilt += strcmp(json_text(d, "role", ""), "learner") == 0;
    }
    return c;
}

static void check_quorum(struct report *r, const struct census *c)
{
    char blank[64];

    if (c->answers > 0 && c->formatted == 0)
        report_problem(r, SEVERITY_ERROR, "run `tercet format` to create a new filesystem, or `tercet meta load FILE` to restore a "
                       "metadata dump", "the cluster is not formatted");
    else if (report_unreachable_leader(r) || check_blank(r, c->formatted))
        ;
    else if (2 * c->up <= c->voters)
        report_problem(r, SEVERITY_ERROR,
                       c->up ? "start metadata servers until a majority is running, and check the network to them; no data is lost in the "
                               "meantime. Only if the other servers' disks are permanently lost, run `tercet recover` on a surviving server"
                             : "start metadata servers until a majority is running, and check the network to them; no data is lost in the "
                               "meantime",
                       "no quorum: %u of %u metadata servers respond, so filesystem operations are blocked", c->up, c->voters);
    else if (r->s.leader < 0 && c->answers > c->formatted && blank_members(r, blank, sizeof blank))
        report_problem(r, SEVERITY_ERROR, "check that the disks are mounted; if `tercet format` was interrupted, run it again",
                       "no leader: metadata server %s has an empty data directory", blank);
    else if (r->s.leader < 0 && 2 * (c->up - c->rebuilt) <= c->voters && c->up < c->voters)
        report_problem(r, SEVERITY_ERROR, "start the metadata servers that are down, and check the network to them",
                       "no leader: %u of %u metadata servers respond, but %u of them cannot vote before being rebuilt", c->up, c->voters,
                       c->rebuilt);
    else if (r->s.leader < 0)
        report_problem(r, SEVERITY_ERROR, "an election normally takes about a second; if this persists, check the servers' logs and the "
                       "network between them",
                       "no leader: %u of %u metadata servers respond, but they have not elected one", c->up, c->voters);
}

void report_members(struct report *r)
{
    const json_t *group = group_of(r);
    struct census census = take_census(r);
    bool loading = false;

    if (not_let_in(r)) {
        report_problem(r, SEVERITY_ERROR, "run `tercet key add NAME` on a server and save its output on this host, in the key file named "
                       "above, with mode 0600", "authentication failed: %s", own_key_refusal());
        return;
    }
    for (unsigned i = 0; i < r->s.n; i++) {
        const json_t *d = r->s.docs[i];

        loading = loading || json_is_true(json_object_get(d, "loading"));
        if (group && !json_by_id(group, report_member_id(r, i)) && !report_only_unreachable(r, i))
            check_stranger(r, i);
        else if (!d)
            check_silent(r, i);
        if (d)
            check_answer(r, i);
    }
    if (json_u64(r->leader, "level_available", 0))
        report_problem(r, SEVERITY_INFO, "run `tercet meta upgrade`; the metadata servers cannot be downgraded after that",
                       "the upgrade is not finalized: some fixes for the trash, snapshots and quotas need feature level %" PRIu64 ", and "
                       "the cluster is at level %" PRIu64, json_u64(r->leader, "level_available", 0), json_u64(r->leader, "level", 0));
    if (loading)
        report_problem(r, SEVERITY_ERROR, "wait for `tercet meta load FILE` to finish, or run it again if it was interrupted",
                       "a metadata dump is being loaded; clients are blocked until it is complete");
    check_quorum(r, &census);
    if (r->leader)
        check_lag(r);
    check_links(r);
    check_alone(r, census.voters);
    report_clocks(r);
}

/* ---- for humans ---- */

/* Older servers do not quote the names in their messages, so control characters are replaced here. */
static void print_line(const char *label, const char *text)
{
    size_t left = strlen(text);

    printf("  %-8s ", label);
    while (left > 0) {
        size_t n = text_printable(text, left);

        printf("%.*s", n ? (int)n : 1, n ? text : "?");
        text += MAX(n, 1);
        left -= MAX(n, 1);
    }
    putchar('\n');
}

void report_print_problems(const struct report *r)
{
    static const char *const labels[] = {"notice:", "warning:", "error:"};
    const json_t *p;
    size_t i;

    if (json_array_size(r->problems))
        putchar('\n');
    json_array_foreach(r->problems, i, p)
    {
        char *action = tc_asprintf("-> %s", json_text(p, "cure", ""));

        print_line(labels[report_severity(p)], json_text(p, "what", ""));
        print_line("", action);
        free(action);
    }
}

void report_print_build(const json_t *daemon)
{
    printf("%s", json_text(daemon, "version", "-"));
    if (json_text(daemon, "build_commit", NULL))
        printf(" (%s)", json_text(daemon, "build_commit", ""));
}

static void print_figure(const json_t *o, const char *key, int width)
{
    if (json_object_get(o, key))
        printf(" %*" PRIu64, width, json_u64(o, key, 0));
    else
        printf(" %*s", width, "-");
}

/* @d is the server's own status, and @said is the leader's view of it. */
static void print_replication(const json_t *d, const json_t *said)
{
    const char *state = json_text(said, "state", "");
    char bytes[16];

    if (strcmp(state, "snapshot") == 0)
        printf("  receiving a Raft snapshot (%s sent)", format_bytes(json_u64(said, "snapshot_bytes", 0), bytes));
    else if (json_is_true(json_object_get(d, "installing")))
        printf("  installing a Raft snapshot");
    else if (strcmp(state, "replicate") != 0)
        printf("  not replicating yet");
}

int report_column_width(const json_t *list, const char *key, int least)
{
    const json_t *item;
    size_t i, width = (size_t)least;

    json_array_foreach(list, i, item)
        width = MAX(width, strlen(json_text(item, key, "")));
    return (int)MIN(width, (size_t)COLUMN_MAX);
}

int report_address_width(const struct report *r)
{
    size_t width = (size_t)report_column_width(json_object_get(r->leader, "stores"), "endpoint", 28);

    for (unsigned i = 0; i < r->s.n; i++)
        width = MAX(width, strlen(r->m->endpoints[i]));
    return (int)MIN(width, (size_t)COLUMN_MAX);
}

void report_print_members(const struct report *r)
{
    bool refused = not_let_in(r);
    int width = report_address_width(r);

    printf("\nMetadata servers\n  %-4s %-*s %-11s %5s %10s %10s %7s  VERSION\n", "ID", width, "ADDRESS", "STATE", "TERM", "COMMITTED",
           "APPLIED", "LAG");
    for (unsigned i = 0; i < r->s.n; i++) {
        const json_t *d = r->s.docs[i], *said = report_leader_says(r, i);
        bool follows = d && said && d != r->leader;

        if (report_member_id(r, i))
            printf("  %-4" PRIu32 " %-*s ", report_member_id(r, i), width, r->m->endpoints[i]);
        else
            printf("  -    %-*s ", width, r->m->endpoints[i]);
        if (r->leader && json_object_get(r->leader, "members") && !said) {
            printf("%snot in the metadata cluster\n", d ? "" : "DOWN, ");
            continue;
        }
        printf("%-11s", d ? json_text(d, "role", "?") : refused ? "auth failed" : report_only_unreachable(r, i) ? "UNREACHABLE" : "DOWN");
        print_figure(d, "term", 5);
        print_figure(d, "commit", 10);
        print_figure(d, "applied", 10);
        print_figure(d != r->leader ? said : NULL, "lag", 7);
        printf("  ");
        report_print_build(d);
        if (follows)
            print_replication(d, said);
        putchar('\n');
    }
}
