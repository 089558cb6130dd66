/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Followers exchange Raft messages only during an election, so a broken link between two of them would show only once the leader had
 * failed. Every server therefore sends probes to every other, over the connections that Raft uses, and lists in them whose probes it has
 * received. Each server thus knows the state of every link in both directions, and a new leader can report it at once.
 *
 * Nothing here is written to disk.
 */
#include "meta/replica/replica_probes.h"

#include <string.h>

#include "common/wire/messages/probes.h"
#include "common/wire/stall.h"
#include "meta/replica/replica_int.h"

#define PROBE_NS (250 * NS_PER_MS)
#define INTERRUPTED_NS NS_PER_S      /* A server whose probes pause for longer was down, stalled or cut off. */
#define OUTDATED_NS (INTERRUPTED_NS + 2 * PROBE_NS) /* After a longer pause, its earlier reports could expire before it has new ones. */
#define STALL_TOLD_NS (2 * NS_PER_S) /* long enough for a new leader to hear of it, and too short for it to hide a later one */
#define SILENT_NS (2500 * NS_PER_MS) /* This includes two probe intervals: one for the probe, and one for the report of it. */

static uint64_t silence_limit(const struct replica *r)
{
    return MAX(SILENT_NS, 4 * r->raft_cfg.election_min);
}

bool replica_sends_probes(struct replica *r, uint32_t id)
{
    const struct replica_peer_link *l = replica_link(r, id);

    return (id == r->id ? r->level_known : l ? l->level : 0) >= LEVEL_SAFEGUARDS;
}

const char *replica_machine(struct replica *r, uint32_t id)
{
    const struct replica_peer_link *l = replica_link(r, id);

    return id == r->id ? r->machine : l ? l->machine : "";
}

/* Records a probe, and returns whether it is the first one after an interruption. */
static bool series_continue(struct replica_probe_series *s, uint64_t now)
{
    bool resumed = !s->begun || now - s->last_at > INTERRUPTED_NS;

    *s = (struct replica_probe_series){.begun = true, .first_at = resumed ? now : s->first_at, .last_at = now};
    return resumed;
}

/* Whether server @id has been sending probes without interruption for so long that they must have arrived wherever they can. */
static bool is_established(struct replica *r, uint32_t id)
{
    const struct replica_peer_link *l = replica_link(r, id);
    const struct replica_probe_series *s = id == r->id ? &r->probes : l ? &l->probes : NULL;

    return s && s->begun && env_now(r->env) - s->last_at <= INTERRUPTED_NS && s->last_at - s->first_at > silence_limit(r);
}

static const struct replica_probe_report *report_of(const struct replica_peer_link *l, uint32_t id)
{
    for (unsigned i = 0; i < l->n_reports; i++) {
        if (l->reports[i].id == id)
            return &l->reports[i];
    }
    return NULL;
}

static uint64_t silent_ms_of(struct replica *r, uint32_t from, uint32_t to)
{
    const struct replica_peer_link *l = replica_link(r, to == r->id ? from : to);
    const struct replica_probe_report *report = l ? report_of(l, from) : NULL;
    uint64_t now = env_now(r->env);

    if (to == r->id)
        return l && l->probes.begun ? (now - l->probes.last_at) / NS_PER_MS : UINT64_MAX;
    return report ? report->silent_ms + (now - report->at) / NS_PER_MS : UINT64_MAX;
}

struct replica_contact replica_contact(struct replica *r, uint32_t from, uint32_t to)
{
    struct replica_contact c = {.state = REPLICA_CONTACT_PENDING, .silent_ms = silent_ms_of(r, from, to)};

    if (c.silent_ms <= silence_limit(r) / NS_PER_MS)
        c.state = REPLICA_CONTACT_UP;
    else if (is_established(r, to) && (to == r->id || is_established(r, from)))
        c.state = REPLICA_CONTACT_DOWN;
    return c;
}

/* A server that restarts quickly has not received any probe yet. Its earlier reports stay valid until they expire. */
static void take_reports(struct replica *r, struct replica_peer_link *l, const struct peer_probe *probe)
{
    struct replica_probe_report reports[REPLICA_PEERS_MAX] = {0};
    unsigned n = 0;

    for (unsigned i = 0; i < r->n_peers; i++) {
        const struct replica_probe_report *earlier = report_of(l, r->peers[i].id);
        uint32_t k = 0;

        while (k < probe->heard.n && probe->heard.items[k].id != r->peers[i].id)
            k++;
        if (k < probe->heard.n)
            reports[n++] = (struct replica_probe_report){.id = r->peers[i].id, .at = env_now(r->env),
                                                         .silent_ms = MIN(probe->heard.items[k].silent_ms, (uint64_t)INT64_MAX)};
        else if (earlier)
            reports[n++] = *earlier;
    }
    memcpy(l->reports, reports, sizeof reports);
    l->n_reports = n;
}

/* Adds what a probe says about its sender. It borrows @text. */
static void describe_self(const struct replica *r, struct peer_probe *probe, char text[STEP_TEXT_SIZE])
{
    uint64_t now = env_now(r->env);

    probe->uptime_ms = 1 + (now - r->started_at) / NS_PER_MS;
    probe->has_stall = stall_report(now, now - MIN(now, STALL_TOLD_NS), text, &probe->stall);
}

static uint64_t ms_before(uint64_t now, uint64_t ms)
{
    return ms < now / NS_PER_MS ? now - ms * NS_PER_MS : 0;
}

static struct replica_self_report self_report_of(const struct peer_probe *probe, uint64_t now)
{
    struct replica_self_report told = {.at = now, .started_at = probe->uptime_ms ? ms_before(now, probe->uptime_ms) : 0};

    if (probe->has_stall && probe->stall.text.n > 0) {
        told.stall_ms = MIN(probe->stall.elapsed_ms, (uint64_t)UINT32_MAX);
        told.stall_ended_at = ms_before(now, probe->stall.age_ms);
        memcpy(told.stall, probe->stall.text.p, MIN(probe->stall.text.n, STEP_TEXT_SIZE - 1));
    }
    return told;
}

struct replica_self_report replica_self_report(struct replica *r, uint32_t id)
{
    const struct replica_peer_link *l = replica_link(r, id);
    struct peer_probe probe = {0};
    char text[STEP_TEXT_SIZE];

    if (id != r->id)
        return l ? l->self : (struct replica_self_report){0};
    describe_self(r, &probe, text);
    return self_report_of(&probe, env_now(r->env));
}

bool replica_was_transferred(const struct replica *r)
{
    return r->transferred_term == replica_term(r);
}

void replica_probe_recv(struct replica *r, const struct wire_header *h, struct slice body)
{
    struct wire_arena arena = {0};
    struct replica_peer_link *l = NULL;
    struct peer_probe probe;

    if (!r->started || r->closing || r->failed || !h->cluster || h->cluster != r->state.cluster || !replica_sends_probes(r, r->id))
        return;
    if (wire_decode(body, &peer_probe_schema, &arena, &probe) == 0 && probe.to == r->id && probe.from != r->id)
        l = replica_link(r, probe.from);
    if (l) {
        if (env_now(r->env) - l->probes.last_at > OUTDATED_NS)
            l->n_reports = 0;
        if (series_continue(&l->probes, env_now(r->env)))
            env_timer_set(r->env, &r->probe_timer, env_now(r->env)); /* The others learn at once that the link is back. */
        take_reports(r, l, &probe);
        l->self = self_report_of(&probe, env_now(r->env));
        (void)machine_name_take(l->machine, probe.machine);
    }
    wire_arena_fini(&arena);
}

/* An election can leave a link at an address that was only a guess (replica_link_sending()). Between followers, Raft never revises it. */
static void revise_addresses(struct replica *r)
{
    uint32_t leader = replica_leader(r);
    uint64_t now = env_now(r->env);

    if (!leader || leader == r->id)
        r->follows_since = now;
    for (unsigned i = 0; i < r->n_peers && now - r->follows_since > silence_limit(r); i++) {
        struct replica_peer_link *l = &r->peers[i];

        if (l->id != r->id && l->id != leader && replica_contact(r, r->id, l->id).state != REPLICA_CONTACT_UP)
            replica_link_use_listed(r, l);
    }
}

static void send_probes(struct replica *r)
{
    struct wire_header h = {.kind = WIRE_NOTICE, .type = MSG_PEER_PROBE, .cluster = r->state.cluster};
    struct peer_heard heard[REPLICA_PEERS_MAX] = {0};
    struct peer_probe probe = {.from = r->id, .heard.items = heard, .machine = wire_str_of(r->machine)};
    char stall[STEP_TEXT_SIZE];

    describe_self(r, &probe, stall);
    (void)series_continue(&r->probes, env_now(r->env));
    for (unsigned i = 0; i < r->n_peers; i++) {
        if (r->peers[i].probes.begun)
            heard[probe.heard.n++] = (struct peer_heard){r->peers[i].id, silent_ms_of(r, r->peers[i].id, r->id)};
    }
    for (unsigned i = 0; i < r->n_peers; i++) {
        probe.to = r->peers[i].id;
        if (r->peers[i].port)
            (void)env_send(r->peers[i].port, 0, wire_encode_frame(&h, &peer_probe_schema, &probe), NULL); /* Another one follows. */
    }
}

/* Raft's connections carry no replies, so only the probes show that one leads nowhere, or to another server that has the address now. */
static void doubt_silent_links(struct replica *r)
{
    for (unsigned i = 0; i < r->n_peers; i++) {
        const struct replica_peer_link *l = &r->peers[i];
        bool would_report = !l->level || l->probes.begun || replica_sends_probes(r, l->id);

        if (l->port && would_report && silent_ms_of(r, r->id, l->id) > INTERRUPTED_NS / NS_PER_MS)
            env_doubt(l->port);
    }
}

static void on_probe_timer(struct env_timer *t)
{
    struct replica *r = container_of(t, struct replica, probe_timer);

    if (r->failed)
        return;
    revise_addresses(r);
    if (r->state.cluster) {
        doubt_silent_links(r);
        send_probes(r);
    }
    env_timer_set(r->env, t, env_now(r->env) + PROBE_NS);
}

void replica_probes_start(struct replica *r)
{
    r->started_at = env_now(r->env);
    r->probe_timer.fn = on_probe_timer;
    if (replica_sends_probes(r, r->id))
        on_probe_timer(&r->probe_timer);
}
