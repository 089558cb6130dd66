/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides whether the cluster stays available if given machines stop (see tolerance.h).
 *
 * The status document is first reduced to a list of daemons, each with its machine and with the reason, if any, why it cannot be counted
 * on. outage_of() then works out what would lose its quorum without the daemons that are marked as stopped.
 */
#include "admin/tolerance.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "admin/status_documents.h"
#include "common/base/text.h"
#include "common/env/resolver.h"
#include "common/wire/map.h"

#define SERVER_SILENT_MS 1000   /* or two election timeouts, if that is longer */
#define SERVER_BEHIND_MS 3000   /* that an entry has been waiting for a follower's disk */
#define SERVER_BEHIND_ENTRIES 10000
#define HEARD_AGAIN_MS 3000     /* every running daemon is heard within this time: three of the longest heartbeat interval */
#define MACHINES_NAMED 3        /* in a verdict */
#define NOBODY UINT32_MAX

static const char catching_up[] = "is catching up", not_heard[] = "has not been heard from since this check began";

struct daemon {
    bool storage; /* otherwise a metadata server */
    bool votes;   /* it votes in Raft, or holds replicas */
    bool stopped;
    bool drained; /* or being drained */
    uint64_t id;
    const char *fault; /* why it does not count towards a quorum, or NULL */
    const char *zone;
    const json_t *item; /* of the leader's list */
    char machine[MACHINE_NAME_SIZE];
};

struct replicas {
    uint32_t n, quorum;              /* Both are 0 for a set that does not exist. */
    uint32_t daemons[PG_VOTERS_MAX]; /* indexes, or NOBODY */
};

struct topology {
    const json_t *leader;
    struct daemon *daemons; /* metadata servers first, then storage nodes by ascending ID */
    uint32_t n_daemons, n_servers;
    uint32_t n, quorum; /* replicas, and how many of them it takes to both read and write */
    struct set {
        uint64_t pgs;
        struct replicas current, next;
    } *sets;            /* NULL if the leader is of a release that does not list them */
    size_t n_sets;
    uint64_t heard_within_ms;
    bool ignore_links;
    uint32_t replaced; /* replaced nodes that placement groups still name; with sets, only whether a replica is missing */
};

struct outage {
    unsigned voters, voters_left;
    bool divided;   /* a majority is left, but it has no leader and lacks the links to elect one */
    uint64_t pgs;   /* that would lack a quorum */
    bool estimated; /* their number is unknown, and may be zero */
};

/* ---- daemons ---- */

void tolerance_machine(const char *endpoint, char ret[MACHINE_NAME_SIZE])
{
    int len;
    const char *host = report_host(endpoint, &len);

    if (len >= 2 && host[0] == '[') {
        host++;
        len -= 2;
    }
    snprintf(ret, MACHINE_NAME_SIZE, "%.*s", len, host);
    for (char *c = ret; *c; c++)
        *c = (char)tolower((unsigned char)*c);
    if (strcmp(ret, "::1") == 0 || (strncmp(ret, "127.", 4) == 0 && ret[strspn(ret, "0123456789.")] == '\0'))
        snprintf(ret, MACHINE_NAME_SIZE, "localhost");
}

/* A daemon that has not reported its machine, because it is down or of an older release, is on that of any other with the same host. */
static const char *reported_machine(const json_t *leader, const json_t *daemon)
{
    static const char *const lists[] = {"members", "stores"};
    const char *name = json_text(daemon, "machine", NULL), *endpoint = json_text(daemon, "endpoint", "");
    const json_t *other;
    size_t i;

    for (size_t k = 0; k < ARRAY_SIZE(lists) && !name; k++) {
        json_array_foreach(json_object_get(leader, lists[k]), i, other)
        {
            if (json_text(other, "machine", NULL) && endpoint_same_host(json_text(other, "endpoint", ""), endpoint))
                return json_text(other, "machine", NULL);
        }
    }
    return name;
}

void tolerance_machine_of(const json_t *leader, const json_t *daemon, char ret[MACHINE_NAME_SIZE])
{
    const char *name = reported_machine(leader, daemon);
    char *endpoint = name ? tc_asprintf("tcp://%s:0", name) : tc_strdup(json_text(daemon, "endpoint", ""));

    tolerance_machine(endpoint, ret);
    free(endpoint);
}

bool tolerance_server_heard(const json_t *leader, const json_t *member)
{
    return json_u64(member, "silent_ms", 0) <= MAX(2 * json_u64(leader, "election_ms", 0), (uint64_t)SERVER_SILENT_MS);
}

/* Returns NULL if one of the two is of a release that does not test its links. */
static const json_t *link_of(const json_t *from, const json_t *to)
{
    return json_object_get(from, "links") ? json_by_id(json_object_get(to, "links"), json_u64(from, "id", 0)) : NULL;
}

bool tolerance_link_is_down(const json_t *from, const json_t *to)
{
    return strcmp(json_text(link_of(from, to), "state", ""), "down") == 0;
}

static const char *server_fault(const json_t *leader, const json_t *member)
{
    uint64_t last = json_u64(leader, "last", 0), match = json_u64(member, "match", 0);

    if (!tolerance_server_heard(leader, member))
        return "does not respond to the leader";
    if (json_is_true(json_object_get(member, "full")))
        return "has a full disk";
    if (!match || last - MIN(last, match) > SERVER_BEHIND_ENTRIES || json_u64(member, "behind_ms", 0) > SERVER_BEHIND_MS ||
        strcmp(json_text(member, "state", ""), "snapshot") == 0)
        return catching_up;
    return NULL;
}

const char *tolerance_own_fault(const json_t *leader, const json_t *own)
{
    if (json_text(own, "trouble", NULL))
        return "reports a failure";
    if (json_is_true(json_object_get(own, "full")))
        return "has a full disk";
    return json_u64(own, "term", 0) > json_u64(leader, "term", 0) ? "is electing another leader" : NULL;
}

/* What a metadata server's own reply, or the lack of one, adds to the leader's view. */
static const char *own_fault(const json_t *leader, const struct tool_status *answers, uint64_t id)
{
    for (unsigned i = 0; i < answers->n; i++) {
        if (json_u64(answers->docs[i], "id", 0) == id)
            return tolerance_own_fault(leader, answers->docs[i]);
    }
    return "does not respond to this host";
}

static const char *node_fault(const json_t *leader, const json_t *node)
{
    const json_t *unreachable;
    size_t i;

    if (strcmp(json_text(node, "state", ""), "up") != 0)
        return strcmp(json_text(node, "state", ""), "down") == 0 ? "is down" : "has not sent a heartbeat recently";
    json_array_foreach(json_object_get(leader, "unreachable"), i, unreachable)
    {
        if (json_u64(unreachable, "node", 0) == json_u64(node, "node", 0))
            return "cannot be reached at its address";
    }
    if (json_u64(node, "mute_to", 0))
        return "cannot be reached by some clients";
    if (node_has_flag(node, "disk_error"))
        return "reports disk errors";
    if (node_has_flag(node, "full"))
        return "is full";
    if (json_u64(json_object_get(node, "scrub"), "unrepaired", 0))
        return "has corrupt chunks";
    return json_u64(node, "behind", 0) ? catching_up : NULL;
}

/* A check that insists on fresh evidence does not count on a node before the leader has reached it. The status allows some seconds. */
static const char *stale_report(const json_t *item, uint64_t heard_within_ms)
{
    if (json_u64(item, "silent_ms", 0) > heard_within_ms)
        return not_heard;
    return heard_within_ms != UINT64_MAX && json_is_false(json_object_get(item, "reached")) ? "has not yet answered the leader" : NULL;
}

static void add_daemon(struct topology *t, const json_t *item, struct daemon d)
{
    if (!d.fault)
        d.fault = stale_report(item, t->heard_within_ms);
    d.item = item;
    tolerance_machine_of(t->leader, item, d.machine);
    t->daemons[t->n_daemons++] = d;
}

static int by_id(const void *a, const void *b)
{
    const struct daemon *x = a, *y = b;

    return (x->id > y->id) - (x->id < y->id);
}

/* After its count, a row has n nodes for each set, or an object for each while the replication factor is changing. */
static struct replicas read_set(const struct topology *t, const json_t *row, size_t which)
{
    const json_t *own = json_array_get(row, 1 + which), *nodes = row;
    struct replicas set = {.n = t->n, .quorum = t->quorum};
    size_t first = 1 + which * t->n;

    if (json_is_object(own)) {
        nodes = json_object_get(own, "nodes");
        first = 0;
        set.n = (uint32_t)MIN(json_array_size(nodes), (size_t)PG_VOTERS_MAX);
        set.quorum = (uint32_t)MAX(json_u64(own, "w", 1), json_u64(own, "r", 1));
    } else if (which && first >= json_array_size(row)) {
        return (struct replicas){0};
    }
    for (uint32_t k = 0; k < set.n; k++) {
        struct daemon key = {.id = (uint64_t)json_integer_value(json_array_get(nodes, first + k))};
        const struct daemon *d = bsearch(&key, t->daemons + t->n_servers, t->n_daemons - t->n_servers, sizeof key, by_id);

        set.daemons[k] = d ? (uint32_t)(d - t->daemons) : NOBODY;
    }
    return set;
}

static void read_sets(struct topology *t, const json_t *rows)
{
    t->n_sets = json_array_size(rows);
    t->sets = tc_calloc(t->n_sets + 1, sizeof *t->sets);
    for (size_t i = 0; i < t->n_sets; i++) {
        const json_t *row = json_array_get(rows, i);

        t->sets[i] = (struct set){(uint64_t)json_integer_value(json_array_get(row, 0)), read_set(t, row, 0), read_set(t, row, 1)};
        for (uint32_t k = 0; k < t->sets[i].current.n; k++)
            t->replaced = t->replaced || t->sets[i].current.daemons[k] == NOBODY;
    }
}

static void topology_init(struct topology *t, const json_t *leader, const struct tool_status *answers, uint64_t heard_within_ms)
{
    const json_t *servers = json_object_get(leader, "members"), *nodes = json_object_get(leader, "stores"), *item;
    size_t i;

    *t = (struct topology){.leader = leader, .n = (uint32_t)MIN(json_u64(leader, "n", 1), (uint64_t)PG_VOTERS_MAX),
                           .quorum = (uint32_t)MAX(json_u64(leader, "w", 1), json_u64(leader, "r", 1)), .heard_within_ms = heard_within_ms};
    t->daemons = tc_calloc(json_array_size(servers) + json_array_size(nodes) + 1, sizeof *t->daemons);
    json_array_foreach(servers, i, item)
    {
        struct daemon d = {.id = json_u64(item, "id", 0), .votes = !json_is_true(json_object_get(item, "learner")),
                           .fault = server_fault(leader, item)};

        if (!d.fault && answers)
            d.fault = own_fault(leader, answers, d.id);
        if (!d.fault && !d.votes && !json_is_true(json_object_get(item, "standby")))
            d.fault = catching_up; /* it is being rebuilt, and will vote again by itself */
        add_daemon(t, item, d);
    }
    t->n_servers = t->n_daemons;
    json_array_foreach(nodes, i, item)
    {
        struct daemon d = {.storage = true, .id = json_u64(item, "node", 0), .zone = json_text(item, "zone", ""),
                           .votes = json_u64(item, "pgs", 1) + json_u64(item, "coming", 0) > 0, .fault = node_fault(leader, item),
                           .drained = strcmp(json_text(item, "admin", ""), "drain") == 0};

        if (strcmp(json_text(item, "state", ""), "replaced") == 0)
            t->replaced += d.votes;
        else
            add_daemon(t, item, d);
    }
    qsort(t->daemons + t->n_servers, t->n_daemons - t->n_servers, sizeof *t->daemons, by_id);
    if (json_object_get(leader, "replica_sets"))
        read_sets(t, json_object_get(leader, "replica_sets"));
}

static void topology_fini(struct topology *t)
{
    free(t->daemons);
    free(t->sets);
}

/* ---- the question ---- */

static bool counts(const struct daemon *d)
{
    return !d->fault && !d->stopped;
}

static bool can_vote(const struct daemon *d)
{
    return d->votes && counts(d);
}

static bool receives(const struct topology *t, const struct daemon *to, const struct daemon *from)
{
    const json_t *link = t->ignore_links ? NULL : link_of(from->item, to->item);

    return strcmp(json_text(link, "state", "up"), "up") == 0 && json_u64(link, "silent_ms", 0) <= t->heard_within_ms;
}

/*
 * Whether the voters that are left have a leader, or are sure to elect one. Only a server whose log is as new as its voters' can win, and
 * any of them may have the newest. So there must be a set in which every server forms a majority with those that it can exchange
 * messages with. It is found by dropping the servers that fall short until none does.
 */
static bool will_have_leader(const struct topology *t, unsigned voters)
{
    bool *in = tc_calloc(t->n_servers + 1, sizeof *in), leader_is_left = false, dropped = true, any = false;

    for (uint32_t i = 0; i < t->n_servers; i++) {
        in[i] = can_vote(&t->daemons[i]);
        leader_is_left = leader_is_left || (in[i] && t->daemons[i].id == json_u64(t->leader, "id", 0));
    }
    while (dropped && !leader_is_left) {
        dropped = any = false;
        for (uint32_t i = 0; i < t->n_servers; i++) {
            const struct daemon *d = &t->daemons[i];
            unsigned votes = 1;

            for (uint32_t k = 0; k < t->n_servers; k++)
                votes += k != i && in[k] && receives(t, d, &t->daemons[k]) && receives(t, &t->daemons[k], d);
            if (in[i] && 2 * votes <= voters) {
                in[i] = false;
                dropped = true;
            }
            any = any || in[i];
        }
    }
    free(in);
    return leader_is_left || any;
}

static bool has_quorum(const struct topology *t, const struct replicas *set)
{
    uint32_t left = 0;

    for (uint32_t i = 0; i < set->n; i++)
        left += set->daemons[i] != NOBODY && counts(&t->daemons[set->daemons[i]]);
    return left >= set->quorum;
}

static bool first_of_zone(const struct topology *t, uint32_t i, bool among_lost)
{
    for (uint32_t k = t->n_servers; k < i && t->daemons[i].zone[0]; k++) {
        const struct daemon *d = &t->daemons[k];

        if (d->votes && !(among_lost && counts(d)) && strcmp(d->zone, t->daemons[i].zone) == 0)
            return false;
    }
    return true;
}

/*
 * The most replicas that any placement group can lose, for a leader that does not say where they are. Any nodes may share a group, unless
 * the planner has finished with every node at its disposal and with enough zones, because then no two replicas are in the same zone.
 */
static uint32_t worst_loss(const struct topology *t)
{
    bool spread = json_is_true(json_object_get(json_object_get(t->leader, "placement"), "idle"));
    uint32_t nodes_lost = 0, zones_lost = 0, zones = 0;

    for (uint32_t i = t->n_servers; i < t->n_daemons; i++) {
        const struct daemon *d = &t->daemons[i];
        const json_t *node = leader_node(t->leader, d->id);

        if (!d->votes)
            continue;
        spread = spread && (!d->fault || d->fault == not_heard) && strcmp(node_state(node), "up") == 0 &&
                 !node_has_flag(node, "nearly_full");
        zones += first_of_zone(t, i, false);
        nodes_lost += !counts(d);
        zones_lost += !counts(d) && first_of_zone(t, i, true);
    }
    return t->replaced + (spread && zones >= t->n ? zones_lost : nodes_lost);
}

/* What stops working without the daemons that are marked as stopped? During a transition, a write needs a quorum of both sets. */
static struct outage outage_of(const struct topology *t)
{
    struct outage o = {.estimated = !t->sets};

    for (uint32_t i = 0; i < t->n_servers; i++) {
        o.voters += t->daemons[i].votes;
        o.voters_left += can_vote(&t->daemons[i]);
    }
    o.divided = 2 * o.voters_left > o.voters && !will_have_leader(t, o.voters);
    if (!t->sets && worst_loss(t) + t->quorum > t->n)
        o.pgs = json_u64(json_object_get(t->leader, "pgs"), "total", 0);
    for (size_t i = 0; t->sets && i < t->n_sets; i++) {
        if (!has_quorum(t, &t->sets[i].current) || !has_quorum(t, &t->sets[i].next))
            o.pgs += t->sets[i].pgs;
    }
    return o;
}

static bool stops_metadata(const struct outage *o)
{
    return 2 * o->voters_left <= o->voters || o->divided;
}

/* ---- the verdict ---- */

TC_PRINTF(3, 4) static void append(char *text, size_t size, const char *fmt, ...)
{
    size_t len = strlen(text);
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(text + len, size - len, fmt, ap);
    va_end(ap);
}

static const char *kind_of(const struct daemon *d)
{
    return d->storage ? "storage node" : "metadata server";
}

/* A link between two followers that is not known to work. */
struct weak_link {
    const struct daemon *from, *to;
    bool down;
};

/* Prefers a link that is known to be down. With @left, it considers only the servers that are not marked as stopped. */
static struct weak_link weakest_link(const struct topology *t, bool left)
{
    const struct daemon *end = t->daemons + t->n_servers;
    struct weak_link weakest = {0};

    for (const struct daemon *from = t->daemons; from < end; from++) {
        for (const struct daemon *to = t->daemons; to < end && !weakest.down; to++) {
            if (from->votes && to->votes && !from->fault && !to->fault && !(left && (from->stopped || to->stopped)) &&
                !receives(t, to, from))
                weakest = (struct weak_link){from, to, tolerance_link_is_down(from->item, to->item)};
        }
    }
    return weakest;
}

static void describe_link(const struct weak_link *link, char *text, size_t size)
{
    if (link->from)
        append(text, size, "metadata server %" PRIu64 " %s metadata server %" PRIu64, link->from->id,
               link->down ? "cannot reach" : "has not yet confirmed that it can reach", link->to->id);
}

static const char *why_unavailable(const json_t *leader)
{
    const json_t *pgs = json_object_get(leader, "pgs");

    if (!leader)
        return "the metadata cluster has no leader";
    if (json_is_true(json_object_get(leader, "loading")))
        return "a metadata dump is being loaded";
    if (!json_u64(pgs, "total", 0))
        return "the cluster is waiting for storage nodes";
    return json_u64(pgs, "unavailable", 0) ? "some placement groups have no quorum" : NULL;
}

static bool on_one_machine(const struct topology *t, uint32_t first, uint32_t end)
{
    for (uint32_t i = first; i < end; i++) {
        if (strcmp(t->daemons[i].machine, t->daemons[first].machine) != 0)
            return false;
    }
    return true;
}

/* Why the metadata was never meant to survive a machine's failure, or NULL. A cluster that began with fewer nodes than replicas was
 * set up with `tercet init`, and is meant to get a metadata server on each of its first three machines. */
static const char *metadata_by_design(const struct topology *t)
{
    uint64_t formatted = json_u64(t->leader, "members_formatted", 0);

    if (json_u64(t->leader, "stores_configured", 0) < t->n || t->n_servers != formatted || !on_one_machine(t, 0, t->n_servers))
        return NULL;
    return formatted == 1 ? "there is only one metadata server" : "all metadata servers run on one machine";
}

static const char *data_by_design(const struct topology *t)
{
    if (t->quorum >= t->n)
        return t->n == 1 ? "the replication factor is 1" : "the quorums require every replica";
    return on_one_machine(t, t->n_servers, t->n_daemons) ? "all storage nodes run on one machine" : NULL;
}

/* The machines whose failure would stop something. */
struct critical {
    const char *names[MACHINES_NAMED];
    uint32_t n, machines;
    bool metadata, data;
    bool divided; /* the links between the followers are a reason */
};

static struct critical find_critical(struct topology *t, bool metadata, bool data)
{
    struct critical c = {0};

    for (uint32_t i = 0; i < t->n_daemons; i++) {
        bool first = true;
        struct outage o;

        for (uint32_t k = 0; k < t->n_daemons; k++) {
            t->daemons[k].stopped = strcmp(t->daemons[k].machine, t->daemons[i].machine) == 0;
            first = first && !(k < i && t->daemons[k].stopped);
        }
        if (!first)
            continue;
        c.machines++;
        o = outage_of(t);
        if (!(metadata && stops_metadata(&o)) && !(data && o.pgs))
            continue;
        c.metadata = c.metadata || (metadata && stops_metadata(&o));
        c.divided = c.divided || (metadata && o.divided);
        c.data = c.data || (data && o.pgs);
        if (c.n < MACHINES_NAMED)
            c.names[c.n] = t->daemons[i].machine;
        c.n++;
    }
    return c;
}

static void describe_risk(const struct critical *c, struct tolerance *v)
{
    uint32_t named = MIN(c->n, (uint32_t)MACHINES_NAMED);

    append(v->text, sizeof v->text, "the failure of %s", c->n == c->machines ? "any machine" : "");
    for (uint32_t i = 0; i < named && c->n < c->machines; i++)
        append(v->text, sizeof v->text, "%s%.64s", i == 0 ? "" : i + 1 == c->n ? " or " : ", ", c->names[i]);
    if (c->n > named && c->n < c->machines)
        append(v->text, sizeof v->text, " or any of %" PRIu32 " other machines", c->n - named);
    append(v->text, sizeof v->text, " could block %s, because ", c->metadata ? "the whole filesystem" : "reads and writes");
}

static uint32_t storage_machines(const struct topology *t)
{
    uint32_t n = 0;

    for (uint32_t i = t->n_servers; i < t->n_daemons; i++) {
        uint32_t first = t->n_servers;

        if (t->daemons[i].drained)
            continue;
        while (t->daemons[first].drained || strcmp(t->daemons[first].machine, t->daemons[i].machine) != 0)
            first++;
        n += first == i;
    }
    return n;
}

/* Adds the cause: preferably a daemon that needs attention, then one that is catching up, and otherwise the layout. */
static void describe_cause(const struct topology *t, const struct critical *c, struct tolerance *v)
{
    const struct daemon *worst = NULL;
    const char *action;
    unsigned voters = outage_of(t).voters;
    bool moving = json_u64(json_object_get(t->leader, "pgs"), "moving", 0) > 0 ||
                  json_is_true(json_object_get(json_object_get(t->leader, "replication"), "changing"));

    for (const struct daemon *d = t->daemons; d < t->daemons + t->n_daemons; d++) {
        if (d->fault && (d->storage ? c->data && d->votes : c->metadata) && (!worst || worst->fault == catching_up))
            worst = d;
    }
    if (worst) {
        append(v->text, sizeof v->text, "%s %" PRIu64 " %s", kind_of(worst), worst->id, worst->fault);
        v->settling = worst->fault == catching_up || json_is_true(json_object_get(t->leader, "stores_unheard"));
        action = v->settling ? "do not stop any machine until it has caught up" : "repair that first, and do not stop any other machine";
    } else if (c->divided) {
        struct weak_link link = weakest_link(t, false);

        describe_link(&link, v->text, sizeof v->text);
        v->settling = !link.down;
        action = link.down ? "repair the network between them, and do not stop any machine until then"
                           : "this normally takes about a second; do not stop any machine until then";
    } else if (c->metadata && voters < 3) {
        append(v->text, sizeof v->text, "only %s", voters == 1 ? "one metadata server votes" : "two metadata servers vote");
        action = "run `tercet join HOST` on servers that have no metadata server until there are three, or use `tercet meta add` and "
                 "`tercet meta promote`";
    } else if (c->metadata) {
        append(v->text, sizeof v->text, "too many metadata servers run on the same machine");
        action = "move the metadata servers to separate machines with `tercet meta add`, `promote` and `remove`";
    } else if (t->replaced && !moving && storage_machines(t) < t->n) {
        append(v->text, sizeof v->text, "replicas are missing, and too few servers have a storage node");
        action = "run `tercet join HOST DIR` on a server that has no storage node";
    } else if (t->replaced || moving) {
        append(v->text, sizeof v->text, "replicas are being rebuilt or moved");
        v->settling = true;
        action = "do not stop any machine until that has finished";
    } else if (storage_machines(t) < t->n) {
        append(v->text, sizeof v->text, "some placement groups have several replicas on one machine");
        action = "run `tercet join HOST DIR` on a server that has no storage node in service";
    } else {
        append(v->text, sizeof v->text, "some placement groups %s several replicas on one machine", t->sets ? "have" : "may have");
        action = "make sure that every server has free space, and give the storage nodes of each server the same `zone` in the "
                 "configuration";
    }
    append(v->action, sizeof v->action, "%s", action);
}

/* Marks all daemons on the machines of @zone as stopped. Returns whether those are several machines. */
static bool stop_zone(struct topology *t, const char *zone)
{
    unsigned machines = 0;

    for (uint32_t k = 0; k < t->n_daemons; k++)
        t->daemons[k].stopped = false;
    for (uint32_t i = t->n_servers; i < t->n_daemons; i++) {
        if (t->daemons[i].stopped || strcmp(t->daemons[i].zone, zone) != 0)
            continue;
        machines++;
        for (uint32_t k = 0; k < t->n_daemons; k++)
            t->daemons[k].stopped = t->daemons[k].stopped || strcmp(t->daemons[k].machine, t->daemons[i].machine) == 0;
    }
    return machines > 1;
}

/* Where zones are larger than machines, such as racks, the verdict also says whether any one of them can fail. */
static void judge_zones(struct topology *t, struct tolerance *v)
{
    bool any = false;

    for (uint32_t i = t->n_servers; i < t->n_daemons; i++) {
        const char *zone = t->daemons[i].zone;
        struct outage o;
        char *quoted;

        if (!zone[0] || !first_of_zone(t, i, false) || !stop_zone(t, zone))
            continue;
        any = true;
        o = outage_of(t);
        if (!stops_metadata(&o) && !o.pgs)
            continue;
        v->zone_at_risk = true;
        quoted = text_quote(zone, strlen(zone));
        append(v->text, sizeof v->text, ", but the failure of zone %s could leave %s without a quorum", quoted,
               stops_metadata(&o) ? "the metadata cluster" : "some placement groups");
        free(quoted);
        return;
    }
    append(v->text, sizeof v->text, "%s", any ? ", and so can any one zone" : "");
}

static void judge(struct topology *t, struct tolerance *v)
{
    const char *metadata = metadata_by_design(t), *data = data_by_design(t);
    struct critical c;

    v->level = TOLERANCE_NOT_REDUNDANT;
    if (on_one_machine(t, 0, t->n_daemons)) {
        append(v->text, sizeof v->text, "all daemons run on one machine");
        return;
    }
    c = find_critical(t, !metadata, !data);
    if (c.n) {
        v->level = TOLERANCE_AT_RISK;
        describe_risk(&c, v);
        describe_cause(t, &c, v);
    } else if (metadata || data) {
        append(v->text, sizeof v->text, "%s%s%s", metadata ? metadata : "", metadata && data ? " and " : "", data ? data : "");
    } else {
        v->level = TOLERANCE_ONE_MACHINE;
        append(v->text, sizeof v->text, "any one machine can fail");
        judge_zones(t, v);
    }
}

struct tolerance tolerance_of(const json_t *leader, const struct tool_status *answers)
{
    struct tolerance v = {.level = TOLERANCE_UNAVAILABLE};
    const char *unavailable = why_unavailable(leader);
    struct topology t;

    if (unavailable) {
        append(v.text, sizeof v.text, "%s", unavailable);
        append(v.action, sizeof v.action, "run `tercet status` for details");
        return v;
    }
    topology_init(&t, leader, answers, UINT64_MAX);
    judge(&t, &v);
    topology_fini(&t);
    return v;
}

const char *tolerance_name(enum tolerance_level level)
{
    static const char *const names[] = {"unavailable", "at_risk", "not_redundant", "one_machine"};

    return names[level];
}

/* ---- stopping chosen machines ---- */

/* Marks the daemons of @targets as stopped, and lists them and the targets that match none in @doc. */
static void stop_targets(struct topology *t, const json_t *targets, json_t *doc)
{
    const json_t *target;
    size_t i;

    json_array_foreach(targets, i, target)
    {
        const char *name = json_string_value(target);
        char machine[MACHINE_NAME_SIZE], host[MACHINE_NAME_SIZE], section[32], *endpoint = tc_asprintf("tcp://%s:0", name);
        bool known = false;

        tolerance_machine(endpoint, machine);
        free(endpoint);
        for (struct daemon *d = t->daemons; d < t->daemons + t->n_daemons; d++) {
            snprintf(section, sizeof section, "%s.%" PRIu64, d->storage ? "storage" : "meta", d->id);
            tolerance_machine(json_text(d->item, "endpoint", ""), host);
            if (strcmp(d->machine, machine) != 0 && strcmp(host, machine) != 0 && strcmp(section, name) != 0)
                continue;
            if (!d->stopped)
                json_array_append_new(json_object_get(doc, "daemons"), json_string(section));
            known = d->stopped = true;
        }
        if (!known)
            json_array_append_new(json_object_get(doc, "unknown"), json_string(name));
    }
}

static void explain_outage(const struct topology *t, const struct outage *o, json_t *reasons)
{
    uint64_t total = json_u64(json_object_get(t->leader, "pgs"), "total", 0);

    if (o->divided) {
        struct weak_link link = weakest_link(t, true);
        char text[256] = "the remaining metadata servers might be unable to elect a leader, because ";

        describe_link(&link, text, sizeof text);
        json_array_append_new(reasons, json_string(text));
    } else if (stops_metadata(o)) {
        json_array_append_new(reasons, json_sprintf("%u of %u voting metadata servers would be left, and a quorum needs %u",
                                                    o->voters_left, o->voters, o->voters / 2 + 1));
    }
    if (o->pgs && o->estimated)
        json_array_append_new(reasons, json_string("some placement groups might be left without a quorum of up-to-date replicas"));
    else if (o->pgs)
        json_array_append_new(reasons, json_sprintf("%" PRIu64 " of %" PRIu64 " placement groups would be left without a quorum of "
                                                    "up-to-date replicas", o->pgs, total));
    for (const struct daemon *d = t->daemons; d < t->daemons + t->n_daemons; d++) {
        if (d->fault && !d->stopped && (d->storage ? o->pgs && d->votes : stops_metadata(o)))
            json_array_append_new(reasons, json_sprintf("%s %" PRIu64 " (%s) %s", kind_of(d), d->id, d->machine, d->fault));
    }
}

/* Whether the cluster was set up so that it needs the marked daemons even when all others are well. Clears the faults. */
static bool refused_by_design(struct topology *t, json_t *reasons)
{
    struct tolerance v = tolerance_of(t->leader, NULL);
    struct outage o;

    for (struct daemon *d = t->daemons; d < t->daemons + t->n_daemons; d++)
        d->fault = NULL;
    t->ignore_links = true;
    o = outage_of(t);
    if (v.level != TOLERANCE_NOT_REDUNDANT || (!stops_metadata(&o) && !o.pgs))
        return false;
    json_array_append_new(reasons, json_sprintf("waiting will not help, because %s", v.text));
    return true;
}

/* Adds the reasons against stopping @targets to @doc, counting only on daemons that were heard within the given time. */
static bool can_stop(const struct tool_status *answers, const json_t *targets, uint64_t heard_within_ms, json_t *doc)
{
    struct topology t;
    struct outage o;

    json_object_update_new(doc, json_pack("{s:[], s:[], s:[]}", "daemons", "unknown", "reasons"));
    topology_init(&t, answers->docs[answers->leader], answers, heard_within_ms);
    stop_targets(&t, targets, doc);
    o = outage_of(&t);
    explain_outage(&t, &o, json_object_get(doc, "reasons"));
    if (why_unavailable(t.leader))
        json_array_insert_new(json_object_get(doc, "reasons"), 0, json_string(why_unavailable(t.leader)));
    json_object_set_new(doc, "permanent", json_boolean(refused_by_design(&t, json_object_get(doc, "reasons"))));
    topology_fini(&t);
    return !json_array_size(json_object_get(doc, "reasons")) && !json_array_size(json_object_get(doc, "unknown"));
}

json_t *tolerance_ok_to_stop(const struct tool_status *answers, const json_t *targets, uint64_t since, bool *ret_early)
{
    json_t *doc = json_pack("{s:b, s:b, s:[], s:[], s:[s]}", "ok", false, "permanent", false, "daemons", "unknown", "reasons",
                            why_unavailable(NULL));
    uint64_t asked, waited_ms;

    *ret_early = false;
    if (answers->leader < 0 || !can_stop(answers, targets, UINT64_MAX, doc))
        return doc;
    asked = answers->answers[answers->leader].came_at - answers->answers[answers->leader].took;
    waited_ms = (asked - MIN(asked, since)) / NS_PER_MS;
    if (asked >= since && can_stop(answers, targets, waited_ms, doc))
        json_object_set_new(doc, "ok", json_true());
    else
        *ret_early = waited_ms < HEARD_AGAIN_MS;
    return doc;
}

/* ---- relying on one daemon ---- */

/* Whether a link of metadata server @d is not known to work, and that could prevent an election. */
static bool weakens_election(struct topology *t, const struct daemon *d)
{
    bool weak = false, divided = false;

    for (struct daemon *other = t->daemons; other < t->daemons + t->n_servers; other++) {
        weak = weak || (d->votes && can_vote(other) && (!receives(t, d, other) || !receives(t, other, d)));
        other->stopped = true;
        divided = divided || outage_of(t).divided;
        other->stopped = false;
    }
    return weak && divided;
}

static bool holds(const struct replicas *set, uint32_t daemon)
{
    for (uint32_t i = 0; i < set->n; i++) {
        if (set->daemons[i] == daemon)
            return true;
    }
    return false;
}

/* Whether a storage node is receiving replicas of groups that have none to spare, or may be chosen to receive a missing one. */
static bool is_being_rebuilt(const struct topology *t, uint32_t daemon)
{
    for (const struct set *s = t->sets; s && s < t->sets + t->n_sets; s++) {
        bool receiver = s->next.n ? holds(&s->next, daemon) : holds(&s->current, NOBODY) && !t->daemons[daemon].drained;
        struct replicas spare = s->current;

        spare.quorum++;
        if (receiver && !holds(&s->current, daemon) && !has_quorum(t, &spare))
            return true;
    }
    return false;
}

static const char *fault_of(struct topology *t, const struct daemon *d)
{
    if (d->storage && !d->votes && d->drained && strcmp(json_text(d->item, "state", ""), "up") == 0)
        return NULL; /* Nothing depends on its disk. */
    if (d->fault)
        return d->fault;
    if (!d->storage)
        return weakens_election(t, d) ? "has not confirmed that it can reach the other metadata servers" : NULL;
    if (!json_u64(json_object_get(t->leader, "pgs"), "total", 0))
        return "is waiting for the other storage nodes";
    return is_being_rebuilt(t, (uint32_t)(d - t->daemons)) ? "is needed to rebuild missing replicas" : NULL;
}

const char *tolerance_fault(const json_t *leader, bool storage, uint64_t id, uint64_t heard_within_ms)
{
    const char *fault = storage ? "is not registered with the cluster" : "is not a member of the metadata cluster";
    struct topology t;

    if (json_is_true(json_object_get(leader, "loading")) || json_object_get(leader, "history"))
        return "is waiting for the leader to resume service; see `tercet status`";
    topology_init(&t, leader, NULL, UINT64_MAX);
    for (struct daemon *d = t.daemons; d < t.daemons + t.n_daemons; d++) {
        if (d->storage != storage || d->id != id)
            continue;
        d->fault = d->fault ? d->fault : stale_report(d->item, heard_within_ms);
        fault = fault_of(&t, d);
    }
    topology_fini(&t);
    return fault;
}

const char *tolerance_machine_fault(const json_t *leader, bool storage, uint64_t id)
{
    const struct daemon *own = NULL;
    bool fault = false;
    struct topology t;

    topology_init(&t, leader, NULL, UINT64_MAX);
    for (uint32_t i = 0; i < t.n_daemons; i++)
        own = t.daemons[i].storage == storage && t.daemons[i].id == id ? &t.daemons[i] : own;
    if (on_one_machine(&t, 0, t.n_daemons))
        own = NULL;
    for (const struct daemon *d = t.daemons; own && d < t.daemons + t.n_daemons; d++)
        fault = fault || ((d->votes || !d->storage) && strcmp(d->machine, own->machine) == 0 && fault_of(&t, d));
    topology_fini(&t);
    return fault ? "shares its machine with a daemon that is not ready; see `tercet status`" : NULL;
}
