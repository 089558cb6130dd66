/* SPDX-License-Identifier: Apache-2.0 */
/* The checks of `tercet status` for the metadata servers, as they and their leader see them (see report.h). */
#include <inttypes.h>

#include "admin/report.h"
#include "common/auth/own_key.h"

#define MEMBER_BEHIND 10000 /* entries */
#define MEMBER_STUCK_MS 10000

uint32_t report_member_id(const struct report *r, unsigned i)
{
    return r->m.ids[i] ? r->m.ids[i] : r->s.servers[i].id;
}

const struct status_member *report_leader_says(const struct report *r, unsigned i)
{
    return status_find_member(&r->leader->members, report_member_id(r, i));
}

/* The membership according to whoever knows best. It is empty if no server reports it. */
static const struct status_member_list *group_of(const struct report *r)
{
    return r->leader->has.members ? &r->leader->members : tool_last_group(&r->s);
}

/* A voter that loses its leader stops naming it within an election timeout. A learner never does. */
uint32_t report_unreachable_leader(const struct report *r)
{
    uint64_t term = 0;
    uint32_t named = 0;

    for (unsigned i = 0; i < r->s.n; i++)
        term = MAX(term, r->s.servers[i].term);
    for (const struct meta_status *d = r->s.servers; d < r->s.servers + r->s.n; d++) {
        if (d->role == SERVER_FOLLOWER && d->term == term && d->leader)
            named = d->leader;
    }
    for (unsigned i = 0; i < r->s.n && !r->leader->present; i++) {
        if (!r->s.servers[i].present && report_member_id(r, i) == named)
            return named;
    }
    return 0;
}

bool report_only_unreachable(const struct report *r, unsigned i)
{
    const struct status_member *said = report_leader_says(r, i);
    uint32_t id = report_member_id(r, i);

    return !r->s.servers[i].present && id && (said ? tolerance_server_heard(r->leader, said) : id == report_unreachable_leader(r));
}

static bool refuses_key(const struct report *r, unsigned i)
{
    return !r->s.answers[i].frame && r->s.answers[i].status == -TC_E_PERM;
}

bool report_refused(const struct report *r)
{
    unsigned refusals = 0;

    for (unsigned i = 0; i < r->s.n; i++)
        refusals += refuses_key(r, i);
    return own_key_refusal() && (tool_status_answers(&r->s) == 0 || (!r->leader->present && 2 * refusals > r->s.n));
}

/* ---- one server ---- */

static void check_answer(struct report *r, const struct meta_status *d, uint32_t id, const char *endpoint)
{
    struct status_problem *p;
    char size[16];

    if (d->has.trouble) {
        p = problem_add(r, PROBLEM_SERVER_FAILED, id, "metadata server %u (%s): %s", id, endpoint, d->trouble);
        p->cure = d->has.trouble_cure ? d->trouble_cure : p->cure;
    }
    if (d->has.aside) {
        p = problem_add(r, PROBLEM_SERVER_QUARANTINE, id, "metadata server %u (%s) has quarantined %s of corrupt files: %s", id, endpoint,
                        format_bytes(d->aside_bytes, size), d->aside_why);
        p->cure = report_text(r, "check its disk; once the cluster is otherwise healthy, delete the files with `tercet clean member %u`",
                              id);
    }
    if (d->full)
        problem_add(r, PROBLEM_SERVER_FULL, id, "the disk of metadata server %u (%s) is full", id, endpoint);
    else if (d->has.disk_free)
        problem_add(r, PROBLEM_SERVER_NEARLY_FULL, id, "the disk of metadata server %u (%s) is nearly full: %" PRIu64 " MiB free", id,
                    endpoint, d->disk_free >> 20);
    if (d->reserve_spent && !d->full)
        problem_add(r, PROBLEM_SERVER_RESERVE_SPENT, id, "metadata server %u (%s) may stop if its disk fills up: it cannot reserve space "
                    "for deleting files", id, endpoint);
    report_relay(r, &d->notify_problems);
    if (d->wrong_cluster)
        problem_add(r, PROBLEM_SERVER_WRONG_CLUSTER, id, "metadata server %u (%s) is receiving messages from another cluster", id,
                    endpoint);
}

#define UNLESS_NEW_KEY "If you are replacing the cluster key, install the new one on the servers that still have the old one instead"

/* Only a leader that accepts this host's key shows that it is the cluster's. The server also counts as down, for programs that watch. */
static void report_other_key(struct report *r, uint32_t id, const char *who, const char *endpoint)
{
    char buffer[HOST_MAX_BYTES];
    const char *host = report_host(endpoint, buffer);

    if (r->leader->present)
        problem_add(r, PROBLEM_SERVER_KEY_FILE, id, "%s (%s) refuses the key that the other servers accept", who, endpoint)->cure =
            report_text(r, "on %s, run `ssh HOST cat /etc/tercet/key | tercet key install --replace`, unless that host was locked out on "
                        "purpose or now belongs to another cluster. " UNLESS_NEW_KEY, host);
    problem_add(r, PROBLEM_SERVER_DOWN, id, "%s (%s) is down: it has a different cluster key", who, endpoint)->cure =
        report_text(r, "find out whether %s or the servers that respond have the right cluster key, and install that on the others with "
                    "`tercet key install --replace`", host);
}

static void check_silent(struct report *r, unsigned i, uint32_t id, const char *endpoint)
{
    const char *who = id ? report_text(r, "metadata server %u", id) : "a metadata server", *why, *no_host = report_no_host(i, &why);
    const struct rpc_answer *a = &r->s.answers[i];
    struct status_problem *p;

    if (a->frame && (a->status == -TC_E_WRONG_CLUSTER || a->status == -TC_E_UNREACHABLE)) {
        p = problem_add(r, PROBLEM_SERVER_MISDIRECTED, id, "%s (%s): %s responds under that name", who, endpoint,
                        a->status == -TC_E_WRONG_CLUSTER ? "a server of another cluster" : "another metadata server");
    } else if (no_host) {
        p = problem_add(r, PROBLEM_SERVER_UNRESOLVED, id, "%s (%s): %s: %s", who, endpoint, no_host, why);
    } else if (report_only_unreachable(r, i)) {
        p = problem_add(r, PROBLEM_SERVER_UNREACHABLE, id,
                        r->leader->present ? "%s (%s) responds to the leader, but does not respond to this host: %s"
                                           : "this host cannot reach the leader, %s (%s), so filesystem operations on this host are "
                                             "blocked: %s",
                        who, endpoint, refuses_key(r, i) ? "it refuses this host's key" : tc_strerror(a->status));
        /* The others may have answered in the moment after it failed, so the suggested action allows for that. */
        p->cure = report_text(r, "check the network and firewall between this host and %s. If that server has only just stopped, run this "
                              "command again", endpoint);
        if (refuses_key(r, i))
            p->cure = report_text(r, "check that %s leads to that server from this host, and that its key file is the same as on the other "
                                  "servers", endpoint);
    } else if (refuses_key(r, i)) {
        report_other_key(r, id, who, endpoint);
        return;
    } else {
        p = problem_add(r, PROBLEM_SERVER_DOWN, id, "%s (%s) is down: %s", who, endpoint, tc_strerror(a->status));
        p->cure = id ? report_look_at(r, "tercet-meta", id, endpoint)
                     : "check that tercet-meta is running on that host and that its port is reachable from here";
    }
    if (id && id == report_unreachable_leader(r))
        p->severity = SEVERITY_ERROR;
}

/* Listed on this host, and not of the group: being brought in, removed and left in the list, or a silent server's other name. */
static void check_stranger(struct report *r, uint32_t id, const char *endpoint)
{
    struct status_problem *p;

    if (!id) {
        p = problem_add(r, PROBLEM_SERVER_NOT_MEMBER, 0, "no metadata server responds at %s, and the cluster has none with that address",
                        endpoint);
        p->cure = "unless it is another name for a server that does not respond, remove it from this host's list of servers";
        return;
    }
    p = problem_add(r, PROBLEM_SERVER_NOT_MEMBER, id, "meta.%u (%s) is in the configuration but not in the metadata cluster", id, endpoint);
    p->cure = r->m.config ? report_text(r, "add it with `tercet meta add %u`, or delete its section from %s", id, r->m.config->path)
                          : report_text(r, "add it by running `tercet meta add %u` on that server, or remove it from this host's list of "
                                        "servers", id);
}

static void check_follower(struct report *r, const struct status_member *m)
{
    const struct status_member *leader = report_leader_says(r, (unsigned)r->s.leader);
    uint64_t behind = m->has.match ? r->leader->last - MIN(r->leader->last, m->match) : 0;
    struct status_problem *p;

    if (!tolerance_server_heard(r->leader, m) && tool_server(&r->s, m->id)->present) {
        p = problem_add(r, PROBLEM_SERVER_LINK_DOWN, m->id, "metadata server %u is running, but the leader cannot reach it at %s", m->id,
                        m->endpoint);
        p->cure = report_text(r, "check the network, MTU and firewall between %s and %s. If its address has changed, run "
                              "`tercet set-address` on it", leader ? leader->endpoint : "the leader", m->endpoint);
    } else if (behind > MEMBER_BEHIND) {
        problem_add(r, PROBLEM_SERVER_LAGGING, m->id, "metadata server %u is %" PRIu64 " log entries behind the leader", m->id, behind);
    } else if (m->behind_ms > MEMBER_STUCK_MS && !m->learner && !m->full && tolerance_server_heard(r->leader, m)) {
        p = problem_add(r, PROBLEM_SERVER_LAGGING, m->id, "metadata server %u responds, but a log entry has been waiting for it for "
                        "%" PRIu64 " s", m->id, m->behind_ms / 1000);
        p->cure = report_text(r, "check its log and disk, and the MTU and firewall between %s and %s",
                              leader ? leader->endpoint : "the leader", m->endpoint);
    }
    if (m->standby)
        problem_add(r, PROBLEM_SERVER_STANDBY, m->id, "metadata server %u was added as a learner and does not vote yet", m->id)->cure =
            report_text(r, "run `tercet meta promote %u` once it has caught up", m->id);
    else if (m->learner)
        problem_add(r, PROBLEM_SERVER_REBUILDING, m->id, "metadata server %u is being rebuilt and does not vote yet", m->id);
}

/* ---- links ---- */

static void check_link(struct report *r, const struct status_member *a, const struct status_member *b)
{
    bool forth = tolerance_link_is_down(a, b), back = tolerance_link_is_down(b, a), both = forth && back;
    const struct status_member *from = forth ? a : b, *to = forth ? b : a;
    struct status_problem *p;

    if (!forth && !back)
        return;
    p = problem_add(r, PROBLEM_SERVER_LINK_DOWN, from->id,
                    both ? "metadata servers %u and %u cannot reach each other" : "metadata server %u cannot reach metadata server %u",
                    from->id, to->id);
    p->cure = report_text(r, "check the network and firewall %s %s %s %s; the servers need this link to elect a leader",
                          both ? "between" : "from", from->endpoint, both ? "and" : "to", to->endpoint);
}

/* The links between servers that are running, according to the leader or, without one, to the servers themselves. */
static void check_links(struct report *r)
{
    struct status_member_list running = {0};

    STATUS_FOREACH(m, r->leader->members) {
        if (tolerance_server_heard(r->leader, m))
            *STATUS_APPEND(&r->pool, running) = *m;
    }
    for (const struct meta_status *d = r->s.servers; d < r->s.servers + r->s.n && !r->leader->present; d++) {
        if (d->formatted && status_find_member(group_of(r), d->id))
            *STATUS_APPEND(&r->pool, running) =
                (struct status_member){.id = d->id, .endpoint = d->endpoint, .links = d->links, .has.links = d->has.links};
    }
    for (size_t i = 0; i < running.n; i++) {
        for (size_t k = i + 1; k < running.n; k++)
            check_link(r, &running.items[i], &running.items[k]);
    }
}

/* ---- the quorum ---- */

struct census {
    unsigned voters;
    unsigned up;      /* voters that respond to this host or to the leader */
    unsigned rebuilt; /* of those, the ones that have given up their vote until a leader has rebuilt them */
};

/* The voters are those of the cluster's own membership, because this host may list fewer servers, or others. */
static struct census take_census(const struct report *r)
{
    const struct status_member_list *group = group_of(r);
    struct census c = {0};

    if (!group->n)
        return (struct census){.voters = r->s.n, .up = tool_status_answers(&r->s)};
    STATUS_FOREACH(m, *group) {
        const struct meta_status *d = tool_server(&r->s, m->id);

        if (m->learner)
            continue;
        c.voters++;
        c.up += d->present || (m->has.silent_ms && tolerance_server_heard(r->leader, m));
        c.rebuilt += d->role == SERVER_LEARNER;
    }
    return c;
}

#define MOUNT_DISKS "mount the disks and restart those servers; only if the disks are permanently lost, use `tercet meta recover`"

/* There is no leader, and some servers are empty although others have the cluster. */
static void report_blank(struct report *r)
{
    struct status_numbers ids = {0};

    for (unsigned i = 0; i < r->s.n; i++) {
        if (r->s.servers[i].present && !r->s.servers[i].formatted)
            *STATUS_APPEND(&r->pool, ids) = report_member_id(r, i);
    }
    problem_add(r, PROBLEM_SERVER_EMPTY, ids.n == 1 ? (uint32_t)ids.items[0] : 0,
                "no leader: metadata server%s %s %s; are the disks mounted?", plural(ids.n), report_ids(r, &ids, ", "),
                ids.n > 1 ? "have empty data directories" : "has an empty data directory")
        ->cure = MOUNT_DISKS;
}

/* The last leader had begun to rebuild so many servers that the rest cannot elect another. */
static void report_rebuilt(struct report *r)
{
    struct status_numbers ids = {0};

    STATUS_FOREACH(m, *group_of(r)) {
        if (!m->learner && tool_server(&r->s, m->id)->role == SERVER_LEARNER)
            *STATUS_APPEND(&r->pool, ids) = m->id;
    }
    problem_add(r, PROBLEM_NO_LEADER, 0, "no leader: metadata server%s %s started without %s data, and cannot vote; are the disks mounted?",
                plural(ids.n), report_ids(r, &ids, ", "), ids.n > 1 ? "their" : "its")->cure = MOUNT_DISKS;
}

#define START_MAJORITY "start metadata servers until a majority is running, and check the network to them; no data is lost in the meantime"

static void check_quorum(struct report *r, const struct census *c)
{
    unsigned answers = tool_status_answers(&r->s), formatted = tool_status_formatted(&r->s);

    if (answers > 0 && formatted == 0)
        problem_add(r, PROBLEM_NOT_FORMATTED, 0, "the cluster is not formatted");
    else if (report_unreachable_leader(r))
        return;
    else if (!r->leader->present && answers > formatted)
        report_blank(r);
    else if (2 * c->up <= c->voters)
        problem_add(r, PROBLEM_NO_QUORUM, 0, "no quorum: %u of %u metadata servers respond, so filesystem operations are blocked", c->up,
                    c->voters)
            ->cure = c->up ? START_MAJORITY ". Only if the other servers' disks are permanently lost, run `tercet recover` on a surviving "
                                            "server"
                           : START_MAJORITY;
    else if (!r->leader->present && 2 * (c->up - c->rebuilt) <= c->voters && c->up < c->voters)
        problem_add(r, PROBLEM_NO_LEADER, 0, "no leader: %u of %u metadata servers respond, but %u of them cannot vote before being "
                    "rebuilt", c->up, c->voters, c->rebuilt)
            ->cure = "start the metadata servers that are down, and check the network to them";
    else if (!r->leader->present && 2 * (c->up - c->rebuilt) <= c->voters)
        report_rebuilt(r);
    else if (!r->leader->present)
        problem_add(r, PROBLEM_NO_LEADER, 0, "no leader: %u of %u metadata servers respond, but they have not elected one", c->up,
                    c->voters);
}

/* A group that survives less than it was made for. */
static void check_alone(struct report *r, unsigned voters)
{
    bool more = r->leader->members_formatted > 1 || (r->m.config && r->m.config->n_metas > 1);

    if (r->leader->present && voters == 1 && more)
        problem_add(r, PROBLEM_TOO_FEW_SERVERS, 0, "there is only one metadata server: if its disk fails, the whole filesystem is lost")
            ->cure = "add two metadata servers: run `tercet join HOST` on each, or use `tercet meta add` and `tercet meta promote`";
    else if (voters == 2 && r->leader->members.n == 2 && r->leader->members_formatted != 2)
        problem_add(r, PROBLEM_TOO_FEW_SERVERS, 0, "there are only two metadata servers: if either fails, the filesystem is unavailable");
}

/* A server that refuses this host's key says nothing else, so the advice can only name the first that does not respond. */
static void report_refusal(struct report *r)
{
    const char *path = own_key_path(), *usual = status_keep(&r->pool, own_key_default_path(CONFIG_PATH_DEFAULT));
    const char *install = "tercet key install --replace", *ssh;
    char host[HOST_MAX_BYTES];
    unsigned first = 0;

    while (first + 1 < r->s.n && r->s.servers[first].present)
        first++;
    ssh = report_quote(r, report_host(r->m.endpoints[first], host));
    if (*path && strcmp(path, usual) != 0)
        install = report_text(r, "%s --key=%s", install, report_quote(r, path));
    problem_add(r, PROBLEM_AUTH_FAILED, 0, "authentication failed: %s", own_key_refusal())->cure =
        report_text(r, "on a client, run `ssh %s tercet key add $(hostname -s) | %s`, or `ssh %s tercet key renew $(hostname -s) | %s` if "
                    "that key exists. On a server, %s", ssh, install, ssh, install,
                    tool_status_answers(&r->s) ? report_text(r, "run `ssh %s cat /etc/tercet/key | %s`. " UNLESS_NEW_KEY, ssh, install)
                                               : "install the cluster key from another server instead");
}

void report_members(struct report *r)
{
    const struct status_member_list *group = group_of(r);
    struct census census = take_census(r);
    bool loading = false;

    if (report_refused(r)) {
        report_refusal(r);
        return;
    }
    if (r->leader->present)
        own_key_refused(""); /* The leader has accepted the key, so the command must not blame it for another server's refusal. */
    for (unsigned i = 0; i < r->s.n; i++) {
        const struct meta_status *d = &r->s.servers[i];
        uint32_t id = report_member_id(r, i);

        loading = loading || d->loading;
        if (group->n && !status_find_member(group, id) && !report_only_unreachable(r, i))
            check_stranger(r, id, r->m.endpoints[i]);
        else if (!d->present)
            check_silent(r, i, id, r->m.endpoints[i]);
        check_answer(r, d, id, r->m.endpoints[i]);
    }
    if (r->leader->level_available)
        problem_add(r, PROBLEM_UPGRADE_PENDING, 0, "the upgrade is not finalized: some fixes for the trash, snapshots and quotas need "
                    "feature level %u, and the cluster is at level %u", r->leader->level_available, r->leader->level);
    if (loading)
        problem_add(r, PROBLEM_METADATA_LOADING, 0, "a metadata dump is being loaded; clients are blocked until it is complete");
    check_quorum(r, &census);
    STATUS_FOREACH(m, r->leader->members)
        check_follower(r, m);
    check_links(r);
    check_alone(r, census.voters);
    report_clocks(r);
}
