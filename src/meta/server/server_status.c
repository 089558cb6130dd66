/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The requests that any metadata server answers: STATUS (common/status/status.h has the document) and WHO_LEADS. This file fills in what a
 * server knows about itself, and server_status_leader.c adds the leader's view of the cluster.
 */
#include "meta/server/server_internal.h"

#include <inttypes.h>
#include <sodium.h>

#include "common/base/text.h"
#include "common/store/space_marks.h"
#include "meta/replica/replica_probes.h"
#include "meta/backup/server_history.h"
#include "meta/status/server_activity.h"
#include "meta/status/server_notify.h"

#define PGS_LISTED_MAX 4096u /* for STATUS_PGS, which no command uses. The map has the same information for any number. */
#define DISK_HUNG_NS (2 * NS_PER_S) /* before the leader takes the server's silence for a network fault */

#define STORE_BAD_CURE "back up the metadata now with `tercet meta dump FILE`, add metadata servers if possible, and check the disk"
#define REPLACED_CURE "check its disk, and keep it running, because it still votes. Its database is replaced automatically once a " \
                      "server with an intact one and this version is the leader. If no database is intact, "
#define CORRUPT_CURE REPLACED_CURE "try to back up the metadata now with `tercet meta dump FILE`"
#define LOST_CURE REPLACED_CURE "restore the metadata as the backup and recovery guide describes"

#define PARTED "the leader is missing changes that were committed here, because it belongs to the servers that `tercet meta recover` " \
               "abandoned"
#define PARTED_CURE "stop all metadata servers now and keep their data directories. Start this one alone, then start the others with " \
                    "empty directories, as the backup and recovery guide describes. If it is restarted alongside them, it discards its " \
                    "changes"

static const char *hex(struct meta_status *d, struct wire_bin bytes)
{
    size_t size = 2 * (size_t)bytes.n + 1;

    return sodium_bin2hex(status_keep(&d->pool, tc_malloc(size)), size, bytes.p, bytes.n);
}

const char *status_client_name(struct meta_status *d, const struct fsm_session *f)
{
    return status_format(&d->pool, "%s", f->client ? f->client : "");
}

static enum server_role role_of(const struct replica_status *r)
{
    if (!r->formatted)
        return SERVER_BLANK;
    if (strcmp(r->role, "leader") == 0)
        return SERVER_LEADER;
    if (strcmp(r->role, "follower") != 0)
        return SERVER_CANDIDATE;
    return r->voter ? SERVER_FOLLOWER : SERVER_LEARNER;
}

static void add_trouble(struct meta_status *d, const char *what, const char *cure)
{
    struct status_problem *p = problem_add(d, PROBLEM_SERVER_FAILED, d->id, "metadata server %u: %s", d->id, what);

    p->severity = SEVERITY_ERROR;
    p->cure = d->trouble_cure = cure;
    d->trouble = what;
}

static void add_damage(struct meta_server *s, struct meta_status *d, const struct replica_status *r)
{
    struct aside aside = aside_keeper_now(s->kept);
    bool unreported = s->check.store_bad && !s->failed && !r->database_corrupt;

    if (s->failed)
        add_trouble(d, "its disk has failed", "check its log, replace the disk if it is faulty, and restart the server");
    else if (r->parted)
        add_trouble(d, PARTED, PARTED_CURE);
    else if (r->database_lost)
        add_trouble(d, r->damage, LOST_CURE);
    else if (r->database_corrupt)
        add_trouble(d, r->damage, s->n_members > 1 ? CORRUPT_CURE : STORE_BAD_CURE);
    else if (r->damage)
        add_trouble(d, r->damage, "check its disk; it is rebuilt automatically as long as a majority of the metadata servers is running. "
                    "The corrupt files are quarantined in aside-N in its data directory");
    d->loading = s->fsm && fsm_loading(s->fsm);
    if (d->loading)
        problem_add(d, PROBLEM_METADATA_LOADING, 0, "a metadata dump is being loaded; clients are blocked until it is complete");
    d->check = (struct status_check){.running = s->check.running, .found = s->check.found, .ended = s->check.ended};
    if (unreported && s->n_members > 1)
        add_trouble(d, "part of its database (kv) cannot be read", "check its disk, and replace the server if the next scrub fails too");
    else if (unreported)
        add_trouble(d, "its database (kv) is corrupt on disk", STORE_BAD_CURE);
    if (s->aside && (aside.n || aside.busy)) {
        STATUS_SET(d, aside_bytes, aside.bytes);
        STATUS_SET(d, aside, s->aside);
        STATUS_SET(d, aside_why, s->aside_why);
    }
}

/* The servers as of the last entry that is applied here. */
static void add_group(struct meta_server *s, struct meta_status *d)
{
    uint32_t n;
    const struct member_info *all = fsm_members(s->fsm, &n);

    d->has.group = true;
    for (const struct member_info *m = all; m < all + n; m++) {
        const char *endpoint = status_format(&d->pool, "%.*s", (int)m->endpoint.n, m->endpoint.p);

        *STATUS_APPEND(&d->pool, d->group) = (struct status_member){.id = m->id, .endpoint = endpoint, .learner = m->learner};
    }
}

/* Without a leader, a restarted server applies nothing beyond its last checkpoint. Elections follow the newest membership in its log. */
static void add_logged_group(struct meta_status *d, const struct replica_status *r)
{
    d->has.group = true;
    for (const struct replica_peer_status *p = r->peers; p < r->peers + r->n_peers; p++)
        *STATUS_APPEND(&d->pool, d->group) = (struct status_member){.id = p->id, .endpoint = p->endpoint, .learner = !p->voter};
    STATUS_SET(d, group_index, r->config_index);
}

static void add_identity(struct meta_server *s, struct meta_status *d, const struct replica_status *r)
{
    const struct genesis *g = s->fsm ? fsm_genesis(s->fsm) : NULL;
    struct slice begun = replica_genesis(s->replica);
    struct genesis first;
    struct wire_bin body;

    for (unsigned i = 0; i < s->n_members; i++)
        if (s->members[i].id == s->cfg.id)
            d->endpoint = s->members[i].endpoint;
    if (g)
        d->cluster = hex(d, g->cluster);
    if (r->formatted && !r->leader && (!g || r->config_index > r->applied))
        add_logged_group(d, r);
    else if (g && r->formatted)
        add_group(s, d);
    wire_arena_reset(&s->arena);
    if (begun.len && genesis_read(s, begun, &body, &first) == 0) { /* With this, an interrupted format can be completed. */
        d->cluster = hex(d, first.cluster);
        d->genesis = hex(d, body);
    }
}

bool status_links(struct meta_server *s, struct status_pool *pool, const struct replica_status *r, uint32_t id,
                  struct status_link_list *out)
{
    static const enum server_link_state states[] = {
        [REPLICA_CONTACT_UP] = LINK_STATE_UP, [REPLICA_CONTACT_PENDING] = LINK_STATE_PENDING, [REPLICA_CONTACT_DOWN] = LINK_STATE_DOWN};

    if (!replica_sends_probes(s->replica, id))
        return false;
    for (const struct replica_peer_status *p = r->peers; p < r->peers + r->n_peers; p++) {
        struct replica_contact c = replica_contact(s->replica, p->id, id);

        if (p->id != id)
            *STATUS_APPEND(pool, *out) = (struct status_link){.id = p->id, .state = states[c.state], .silent_ms = c.silent_ms};
    }
    return true;
}

/* Whether most voters have been heard lately, so that an election can succeed. */
static bool hears_majority(struct meta_server *s, const struct replica_status *r)
{
    unsigned voters = 0, heard = 0;

    for (const struct replica_peer_status *p = r->peers; p < r->peers + r->n_peers; p++) {
        const uint64_t message_ms = p->message_at ? (env_now(s->env) - p->message_at) / NS_PER_MS : UINT64_MAX;

        voters += p->voter;
        heard += p->voter && (p->self || MIN(message_ms, replica_contact(s->replica, p->id, r->id).silent_ms) <= MEMBER_DOWN_MS);
    }
    return 2 * heard > voters;
}

static void add_host(struct meta_server *s, struct meta_status *d, const struct replica_status *r)
{
    struct env_secrets secrets;

    if (r->disk_wait >= DISK_HUNG_NS)
        problem_add(d, PROBLEM_SERVER_DISK_HUNG, d->id, "the disk of metadata server %u has not completed a write for %" PRIu64 " s", d->id,
                    (uint64_t)(r->disk_wait / NS_PER_S));
    env_secrets(s->env, false, &secrets);
    if (secrets.unusable)
        problem_add(d, PROBLEM_SERVER_KEY_FILE, d->id, "metadata server %u could not restart with its key file: %s", d->id,
                    (char *)status_keep(&d->pool, text_to_utf8(secrets.unusable, strlen(secrets.unusable))));
}

static void add_problems(struct meta_server *s, struct meta_status *d, const struct replica_status *r)
{
    struct status_problem *p;

    if (r->refused) {
        d->snapshot_refused = tc_error_name(r->refused);
        p = problem_add(d, PROBLEM_SERVER_REBUILD_FAILED, d->id, "metadata server %u cannot install the leader's Raft snapshot: %s", d->id,
                        tc_strerror(r->refused));
        p->cure = r->refused == -TC_E_NOSPC
                      ? "free up space on the filesystem that holds its data directory; the transfer is retried automatically"
                      : "check its disk and its log; the transfer is retried automatically";
    }
    add_damage(s, d, r);
    add_host(s, d, r);
    if (r->outgrown) {
        p = problem_add(d, PROBLEM_SERVER_OLD_VERSION, d->id, "metadata server %u cannot participate: its version is too old for this "
                        "cluster", d->id);
        p->severity = SEVERITY_ERROR;
        p->cure = "upgrade it to the version that the other metadata servers run";
    }
    if (r->wrong_cluster)
        problem_add(d, PROBLEM_SERVER_WRONG_CLUSTER, d->id, "metadata server %u is receiving messages from another cluster", d->id);
    if (NEARLY_FULL(s->data_total, s->data_free)) {
        STATUS_SET(d, disk_free, s->data_free);
        problem_add(d, PROBLEM_SERVER_NEARLY_FULL, d->id, "the disk of metadata server %u is nearly full: %" PRIu64 " MiB free", d->id,
                    d->disk_free >> 20);
    }
    if (members_outside(s))
        problem_add(d, PROBLEM_SERVER_NOT_MEMBER, d->id, "metadata server %u is not in the metadata cluster: it was removed, or it has not "
                    "yet learned that it was added", d->id);
    if (!r->formatted) {
        problem_add(d, PROBLEM_SERVER_EMPTY, d->id, "metadata server %u is not formatted", d->id);
    } else if (!r->leader && hears_majority(s, r)) {
        problem_add(d, PROBLEM_NO_LEADER, 0, "metadata server %u has no leader, and is waiting for an election", d->id);
    } else if (!r->leader) {
        p = problem_add(d, PROBLEM_NO_QUORUM, 0, "metadata server %u has no leader: a majority of the metadata servers does not respond",
                        d->id);
        p->cure = "start the other metadata servers, or repair the network between them, until a majority is reachable";
    }
}

static void own_status(struct meta_server *s, const struct replica_status *r, struct meta_status *d)
{
    *d = (struct meta_status){
        .version = tc_version, .build_commit = tc_commit, .id = s->cfg.id, .clock = env_realtime(s->env), .formatted = r->formatted,
        .role = role_of(r), .lease = r->lease && (server_ready(s) || history_objection(s)), .history = history_objection(s),
        .term = r->term, .leader = r->leader, .leader_endpoint = replica_endpoint(s->replica, r->leader), .installing = r->installing,
        .first = r->first, .last = r->last, .commit = r->commit, .applied = s->fsm ? fsm_applied(s->fsm) : 0,
        .checkpoint = s->checkpoint_index, .log_bytes = r->log_bytes, .wrong_cluster = r->wrong_cluster, .full = s->full,
        .reserve_spent = s->reserve_failed >= RESERVE_CHECKS_FAILED,
    };
    clock_status(s, d);
    add_identity(s, d, r);
    d->has.links = status_links(s, &d->pool, r, d->id, &d->links);
    add_problems(s, d, r);
    notify_status(s, d);
}

static char *status_text(struct meta_server *s, uint32_t what, bool admin)
{
    enum status_when writer = STATUS_ALWAYS;
    struct replica_status r = {0};
    struct meta_status d;
    char *text;

    replica_get_status(s->replica, &r);
    own_status(s, &r, &d);
    if (r.formatted && replica_leads(s->replica) && s->fsm && fsm_genesis(s->fsm)) {
        writer = s->lead ? STATUS_SERVING : STATUS_LEADER;
        leader_status(s, &d, &r, what == STATUS_PGS);
    }
    if (what == STATUS_MOUNTS && s->lead)
        mounts_status(s, &d);
    if (what == STATUS_EVENTS && s->fsm && r.formatted)
        events_status(s, &d);
    if (what == STATUS_STATS)
        stats_status(s, &d);
    activity_status(s, &d, what == STATUS_STATS, admin);
    text = status_write_text(meta_status_schema(), &d, writer);
    json_decref(d.replica_sets);
    status_fini(&d);
    return text;
}

char *meta_server_status_json(struct meta_server *s)
{
    return status_text(s, STATUS_HEALTH, true);
}

char *meta_server_stats_json(struct meta_server *s)
{
    return status_text(s, STATUS_STATS, true);
}

void status_request(struct meta_server *s, const struct request *q)
{
    const struct status_req *req = q->msg;
    char *text;

    if (req->what == STATUS_PGS && s->fsm && fsm_pg(s->fsm, PGS_LISTED_MAX)) {
        server_reply(s, q->peer, q->id, q->type, -TC_E_LIMIT, NULL, NULL);
        return;
    }
    text = status_text(s, req->what, keys_is_admin(s, q->peer));
    connect_back(s, req->back);
    server_reply(s, q->peer, q->id, q->type, 0, &status_res_schema, &(struct status_res){.json = wire_str_of(text)});
    free(text);
}

void who_leads(struct meta_server *s, const struct request *q)
{
    struct leader_msg m;

    server_leader_msg(s, &m);
    server_reply(s, q->peer, q->id, q->type, 0, &leader_msg_schema, &m);
}
