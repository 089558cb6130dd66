/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Where the other members are, and changes of who they are. Raft's core knows ids; endpoints come from the
 * configuration at the start, then from the owner, who reads them in the entries that change the group
 * (as soon as they are in the log: to commit one may need the very member it brings), and from members that are
 * not known here but say themselves where they are.
 *
 * A server whose address has changed cannot be reached at the listed one, and recording the new address may need its vote. So a link
 * that does not work tries the other addresses that are known (PROTOCOL 1.6, tests/model/addresses.c).
 */
#include <string.h>

#include "common/base/log.h"
#include "common/wire/messages/recovery.h"
#include "meta/replica/replica_int.h"

#define ENDPOINT_MAX 255u

struct replica_peer_link *replica_link(struct replica *r, uint64_t id)
{
    for (unsigned i = 0; i < r->n_peers; i++)
        if (r->peers[i].id == id)
            return &r->peers[i];
    return NULL;
}

const char *replica_endpoint(const struct replica *r, uint32_t id)
{
    for (unsigned i = 0; i < r->n_peers; i++)
        if (r->peers[i].id == id)
            return r->peers[i].endpoint;
    return NULL;
}

/* Answers come to the owner's own port: these carry only the verdict that this server was abandoned. */
static void on_peer_msg(void *arg, uint64_t peer, struct buf *head, struct buf *payload)
{
    struct wire_header h;
    struct slice body;

    (void)peer;
    (void)payload;
    if (wire_check_frame(slice_of(head->data, head->len), &h, &body) == 0 && h.type == MSG_ABANDONED)
        (void)replica_abandoned_recv(arg, &h, body);
}

int replica_link_open(struct replica *r, struct replica_peer_link *l)
{
    if (l->id == r->id || l->port)
        return 0;
    return env_connect(r->env, l->endpoint, on_peer_msg, r, &l->port);
}

void replica_link_close(struct replica_peer_link *l)
{
    env_port_close(l->port);
    free(l->endpoint);
    free(l->listed);
    *l = (struct replica_peer_link){0};
}

static bool link_is_at(const struct replica_peer_link *l, struct wire_str endpoint)
{
    return strlen(l->endpoint) == endpoint.n && memcmp(l->endpoint, endpoint.p, endpoint.n) == 0;
}

static void link_redirect(struct replica *r, struct replica_peer_link *l, struct wire_str endpoint)
{
    l->deaf_since = l->asked_since = 0;
    if (link_is_at(l, endpoint))
        return;
    env_port_close(l->port);
    l->port = NULL;
    l->confirmed = l->announced = false;
    free(l->endpoint);
    l->endpoint = tc_asprintf("%.*s", (int)endpoint.n, endpoint.p);
    if (r->started && replica_link_open(r, l) < 0)
        LOG_WARN("raft", "cannot connect to a metadata server", "member=%u endpoint=%s", l->id, l->endpoint);
}

void replica_link_use_listed(struct replica *r, struct replica_peer_link *l)
{
    link_redirect(r, l, wire_str_of(l->listed));
}

/* Room for one more: at the end, or that of a member which the configuration does not name. */
static struct replica_peer_link *link_room(struct replica *r)
{
    const struct raft_config *c = raft_config_now(r->core);

    if (r->n_peers < REPLICA_PEERS_MAX)
        return &r->peers[r->n_peers++];
    for (unsigned i = 0; i < r->n_peers; i++) {
        if (r->peers[i].id == r->id || raft_config_find(c, r->peers[i].id))
            continue;
        replica_link_close(&r->peers[i]);
        return &r->peers[i];
    }
    return NULL;
}

static struct replica_peer_link *link_add(struct replica *r, uint64_t id, const char *endpoint, size_t len)
{
    struct replica_peer_link *l = link_room(r);
    int err;

    if (!l)
        return NULL;
    *l = (struct replica_peer_link){.id = (uint32_t)id, .endpoint = tc_asprintf("%.*s", (int)len, endpoint)};
    l->listed = tc_strdup(l->endpoint);
    err = r->started ? replica_link_open(r, l) : 0;
    if (err < 0)
        LOG_WARN("raft", "cannot connect to a metadata server", "member=%u endpoint=%s error=%s", l->id, l->endpoint,
                 tc_error_name(err));
    return l;
}

struct replica_peer_link *replica_learn(struct replica *r, uint64_t id, struct wire_str endpoint)
{
    if (id == 0 || id > UINT32_MAX || endpoint.n == 0 || endpoint.n > ENDPOINT_MAX)
        return NULL;
    LOG_INFO("raft", "learned the address of a new metadata server", "member=%u endpoint=%.*s", (unsigned)id,
             (int)endpoint.n, endpoint.p);
    return link_add(r, id, endpoint.p, endpoint.n);
}

static bool peers_have(const struct replica_peer *peers, unsigned n, uint32_t id)
{
    for (unsigned i = 0; i < n; i++)
        if (peers[i].id == id)
            return true;
    return false;
}

void replica_set_peers(struct replica *r, const struct replica_peer *peers, unsigned n)
{
    uint32_t leader = replica_leader(r);
    unsigned kept = 0;

    for (unsigned i = 0; i < r->n_peers; i++) {
        struct replica_peer_link *l = &r->peers[i];

        if (l->id == r->id || l->id == leader || peers_have(peers, n, l->id))
            r->peers[kept++] = *l;
        else
            replica_link_close(l);
    }
    r->n_peers = kept;
    for (unsigned i = 0; i < n; i++) {
        struct replica_peer_link *l = replica_link(r, peers[i].id);

        if (!l) {
            (void)link_add(r, peers[i].id, peers[i].endpoint, strlen(peers[i].endpoint));
        } else if (strcmp(l->listed, peers[i].endpoint) != 0) {
            free(l->listed);
            l->listed = tc_strdup(peers[i].endpoint);
            replica_link_use_listed(r, l);
        }
    }
}

/* -- following a peer to a new address -------------------------------------------------------- */

static bool is_wildcard(const char *endpoint)
{
    return strstr(endpoint, "//*:") || strstr(endpoint, "//0.0.0.0:") || strstr(endpoint, "//[::]:");
}

const char *replica_announced(struct replica *r)
{
    const struct replica_peer_link *l = replica_link(r, r->id);

    if (!l)
        return NULL;
    return l->configured && !is_wildcard(l->configured) ? l->configured : l->endpoint;
}

/* Within this time, a server without a leader has asked every voter for its vote and has had the answers. */
static uint64_t patience(const struct replica *r)
{
    return NS_PER_S + MAX(r->raft_cfg.election_max, NS_PER_S / 2);
}

static bool from_leader(const struct raft_msg *m)
{
    return m->type == RAFT_MSG_APPEND || m->type == RAFT_MSG_SNAPSHOT;
}

/* When most servers have moved at once, only the configuration file can tell where they are. A leader does not rely on that. */
void replica_link_sending(struct replica *r, struct replica_peer_link *l, const struct raft_msg *m)
{
    bool at_listed;

    if (l->confirmed && m->type != RAFT_MSG_PREVOTE)
        return;
    if (!l->configured || strcmp(l->configured, l->listed) == 0)
        return;
    at_listed = strcmp(l->endpoint, l->listed) == 0;
    if (from_leader(m) && !l->announced && !at_listed)
        replica_link_use_listed(r, l);
    else if (m->type == RAFT_MSG_PREVOTE && !l->asked_since)
        l->asked_since = env_now(r->env);
    else if (m->type == RAFT_MSG_PREVOTE && env_now(r->env) - l->asked_since > 3 * patience(r))
        link_redirect(r, l, wire_str_of(at_listed ? l->configured : l->listed));
}

/*
 * A server announces its address to a peer from which it has received nothing for a second. If it keeps doing so although we answer,
 * we are answering at the wrong address. Only the leader is believed, and the disk that the membership names: a server that was replaced
 * may come back under an ID that now belongs to another.
 */
void replica_link_received(struct replica *r, struct replica_peer_link *l, const struct raft_msg *m, struct wire_str announced)
{
    const struct raft_member *member = raft_config_find(raft_config_now(r->core), m->from);
    uint64_t now = env_now(r->env);
    uint32_t leader;
    bool leads, try_announced;

    if (announced.n == 0 && l->confirmed && !l->deaf_since && !l->asked_since)
        return;
    leads = from_leader(m) && m->term >= replica_term(r);
    if (!leads && (!member || member->incarnation != m->incarnation))
        return;
    if (announced.n == 0) {
        l->confirmed = true;
        l->deaf_since = l->asked_since = 0;
        return;
    }
    leader = replica_leader(r);
    /* A follower sends nothing to other followers, so it cannot know that the listed address is silent. */
    if (!l->deaf_since || now - l->heard_at > patience(r) || (!leads && leader && leader != r->id))
        l->deaf_since = now;
    if (now - l->deaf_since <= patience(r) || announced.n > ENDPOINT_MAX || memchr(announced.p, 0, announced.n))
        return;
    try_announced = !link_is_at(l, announced);
    if (try_announced)
        LOG_INFO("raft", "a metadata server is not reachable at its known address; trying the one that it announces",
                 "member=%u known=%s announced=%.*s", l->id, l->endpoint, (int)announced.n, announced.p);
    link_redirect(r, l, try_announced ? announced : wire_str_of(l->listed));
    l->announced = try_announced;
}

const char *replica_found_elsewhere(const struct replica *r, uint32_t id)
{
    for (unsigned i = 0; i < r->n_peers; i++) {
        const struct replica_peer_link *l = &r->peers[i];

        if (l->id == id && l->confirmed && strcmp(l->endpoint, l->listed) != 0)
            return l->endpoint;
    }
    return NULL;
}

/* -- changes ---------------------------------------------------------------------------------- */

/* Entries that change the members, from the applied one on: shown to the owner again when the list changed. */
void replica_members_work(struct replica *r)
{
    struct raft_status s;

    if (!r->members_changed)
        return;
    r->members_changed = false;
    if (!r->ops->members)
        return;
    raft_get_status(r->core, &s);
    for (uint64_t i = MAX(r->applied + 1, s.first); i <= s.config_index && !r->closing; i++) {
        const struct raft_entry *e = raft_entry_at(r->core, i);
        struct slice data;

        if (!e || e->type != RAFT_ENTRY_CONFIG)
            continue;
        data = replica_entry_data(e);
        if (data.len > 0)
            r->ops->members(r->arg, data);
    }
}

int replica_change(struct replica *r, uint32_t id, enum replica_change_how how, struct slice data,
                   uint64_t *ret_index)
{
    static const uint32_t roles[] = {
        [REPLICA_ADD] = RAFT_STANDBY, [REPLICA_PROMOTE] = RAFT_VOTER, [REPLICA_REMOVE] = RAFT_REMOVED};
    struct raft_event ev = {.type = RAFT_EV_CHANGE, .peer = id, .member_role = roles[how], .data = data.data,
                            .len = (uint32_t)data.len};
    struct raft_status s;
    int err;

    if (!r->started || r->failed || r->closing)
        return -TC_E_NOT_LEADER;
    err = replica_step_err(r, &ev);
    if (err < 0)
        return err;
    raft_get_status(r->core, &s);
    *ret_index = s.config_index;
    return 0;
}
