/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Booting, formatting and killing what the cluster is made of.
 */
#include "sim/cluster.h"
#include "sim/kernel.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "client/inodes/inodes.h"
#include "common/host/takeover_memory.h"
#include "common/store/space_reserve.h"
#include "common/base/log.h"
#include "sim/actor.h"
#include "sim/checks/excuses.h"
#include "sim/faults/hardware.h"
#include "sim/keyring.h"
#include "sim/nemesis.h"

/* ---- the log: the last lines are kept for the report of a failure --------------------------------- */

enum { LOG_LINES = 400, LOG_LINE = 400 };

static char log_ring[LOG_LINES][LOG_LINE];
static uint64_t log_n;
static struct cluster *log_cluster;

static void log_line(void *arg, const char *line)
{
    struct cluster *c = log_cluster;
    char *out = log_ring[log_n++ % LOG_LINES];

    (void)arg;
    if (c && strstr(line, "corrected the digest")) /* No fault may make a digest wrong. */
        cluster_fail(c, "%s", line);
    if (c && c->watch_log)
        c->watch_log(line);
    if (c && c->strike_log)
        c->strike_log(c->strike_arg, line);
    snprintf(out, LOG_LINE, "%10.6f %.*s", c ? (double)sim_now(c->s) / 1e9 : 0.0, (int)strcspn(line, "\n"), line);
    if (c && c->opt.verbose)
        fprintf(stderr, "%s\n", out);
}

void cluster_log(struct cluster *c, const char *fmt, ...)
{
    char line[LOG_LINE];
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(line, sizeof line, fmt, ap);
    va_end(ap);
    log_cluster = c;
    log_line(NULL, line);
}

void cluster_dump_log(void)
{
    for (uint64_t i = log_n > LOG_LINES ? log_n - LOG_LINES : 0; i < log_n; i++)
        fprintf(stderr, "%s\n", log_ring[i % LOG_LINES]);
}

void cluster_fail(struct cluster *c, const char *fmt, ...)
{
    va_list ap;

    if (c->failed)
        return;
    c->failed = true;
    va_start(ap, fmt);
    vsnprintf(c->why, sizeof c->why, fmt, ap);
    va_end(ap);
    cluster_log(c, "FAILED: %s", c->why);
}

/* ---- lives ---------------------------------------------------------------------------------------- */

void client_new_life(struct client *cl)
{
    struct cluster *c = cl->c;

    if (c->n_lives == c->lives_cap) {
        c->lives_cap = c->lives_cap ? 2 * c->lives_cap : 64;
        c->lives = tc_realloc(c->lives, c->lives_cap * sizeof *c->lives);
    }
    cl->life = c->n_lives;
    c->lives[c->n_lives++] = (struct life){.client = cl->index, .process = cl->deaths, .struck = UINT64_MAX, .ended = UINT64_MAX};
}

uint32_t life_of_nobody(struct cluster *c)
{
    uint32_t was = c->clients[0].life, r;

    client_new_life(&c->clients[0]);
    r = c->clients[0].life;
    c->lives[r].process = UINT64_MAX;
    c->clients[0].life = was;
    return r;
}

void client_died(struct client *cl, const char *why)
{
    struct life *l = &cl->c->lives[cl->life];

    cl->deaths++;
    l->lost = true;
    l->ended = sim_now(cl->c->s);
    l->struck = MIN(l->struck, l->ended);
    cl->outage = (struct outage){0};
    cl->losses = (struct losses){0};
    cluster_log(cl->c, "client %u life %u ended: %s", cl->index, cl->life, why);
    client_new_life(cl);
}

bool life_same_process(struct cluster *c, uint32_t a, uint32_t b)
{
    return c->lives[a].client == c->lives[b].client && c->lives[a].process == c->lives[b].process;
}

bool life_may_lose(struct cluster *c, uint32_t life)
{
    return c->lives[life].lost || c->lives[life].outage;
}

/* ---- members -------------------------------------------------------------------------------------- */

/* The nemesis restarts a server that gives up, but only a fault of its disk or its removal from the cluster is a reason to. */
static void check_giving_up(struct cluster *c, struct sim_node *node, int err)
{
    const uint32_t reasons = FAULT_DAMAGE | FAULT_FULL | FAULT_SYNC | FAULT_MOUNTS | FAULT_MEMBERS | FAULT_NODES;

    if (c->after_step && !(c->opt.faults & reasons) && !sim_node_crashed(node))
        cluster_fail(c, "%s gives up without a reason: %s", sim_node_host(node), tc_error_name(err));
}

static void member_on_failed(void *arg, int err, const char *what)
{
    struct member *m = arg;

    cluster_log(m->c, "member %u gives up: %s (%s)", m->id, tc_error_name(err), what);
    check_giving_up(m->c, m->node, err);
    m->fatal = true;
}

#define SMALL_DISK (UINT64_C(256) << 20)

/* Where disks get full servers keep room back, as they do everywhere else. */
static struct env *server_env(struct cluster *c, struct sim_node *node, const char *dir, uint64_t disk_bytes)
{
    struct env *env = sim_node_boot(node);

    if (c->opt.faults & FAULT_FULL) {
        sim_disk_set_limit(sim_node_disk(node), disk_bytes);
        env->vfs = space_reserve_new(env->vfs, dir); /* goes with the node's memory */
    }
    return env;
}

/* In every fourth run of a swarm, storage nodes compare a few chunks at a time, and the leader has memory for only a few leases. */
static bool memory_is_tight(const struct cluster *c)
{
    return c->opt.swarm && c->opt.seed % 4 == 3;
}

void member_boot(struct member *m)
{
    struct cluster *c = m->c;
    struct meta_member all[MEMBERS_MAX];
    struct meta_server_config cfg = {.id = m->id, .members = all, .dir = "meta", .failed = member_on_failed, .arg = m,
                                     .keep_entries = c->opt.keep_entries, .snapshots = c->opt.snapshots, .level = c->opt.level,
                                     .check_interval_ns = c->opt.faults & FAULT_DAMAGE ? 2 * NS_PER_S : 0,
                                     .backup_interval_ns = c->opt.backup_ms * NS_PER_MS, .sweep_ms = c->opt.sweep_ms,
                                     .kv_mem = true, .session_ttl_ms = c->opt.ttl_ms, .checkpoint_ms = 5000,
                                     .raft_rules_off = (uint32_t)c->opt.rules_off[RULE_RAFT]};
    struct env *env;
    char why[512] = "";
    int r;

    cfg.tiny_stripes = c->opt.tiny_stripes;
    cfg.store_beat_ms = c->opt.detection.heartbeat_ms;
    cfg.store_suspect_ms = c->opt.detection.suspect_ms;
    cfg.store_down_ms = c->opt.detection.down_ms;
    if (memory_is_tight(c)) {
        cfg.memory = budget_of_meta(BUDGET_MIN);
        cfg.memory.leases = 4 << 10;
    }
    for (unsigned i = 0; i < c->n_members; i++)
        if (c->members[i].in || &c->members[i] == m)
            all[cfg.n_members++] = (struct meta_member){c->members[i].id, c->members[i].endpoint};
    m->stopping = m->stopped = m->fatal = false;
    env = server_env(c, m->node, cfg.dir, SMALL_DISK);
    r = meta_server_open(env, &cfg, why, sizeof why, &m->server);
    if (r) {
        m->server = NULL;
        sim_node_kill(m->node);
        if (r == -TC_E_NOSPC && (c->opt.faults & FAULT_FULL))
            return; /* it waits, and is tried again */
        if (m->leaving)
            cluster_log(c, "member %u does not start again: %s", m->id, why);
        else
            cluster_fail(c, "member %u does not open: %s (%s)", m->id, tc_error_name(r), why);
        m->down = m->leaving;
        return;
    }
    m->boots++;
    cluster_log(c, "member %u booted", m->id);
}

void member_kill(struct member *m)
{
    sim_node_kill(m->node);
    m->server = meta_server_close(m->server);
    cluster_log(m->c, "member %u killed", m->id);
}

struct member *cluster_leader(struct cluster *c)
{
    for (unsigned i = 0; i < c->n_members; i++)
        if (c->members[i].server && !sim_node_paused(c->members[i].node) && meta_server_leads(c->members[i].server))
            return &c->members[i];
    return NULL;
}

/* ---- stores --------------------------------------------------------------------------------------- */

static int store_kv_open(void *arg, struct env *env, const char *path, struct kv **ret_kv)
{
    struct cluster *c = arg;
    int r = kv_open_mem(env_vfs(env), path, ret_kv);

    if (r == 0 && c->index_opened)
        c->index_opened(*ret_kv);
    return r;
}

static void store_on_fatal(void *arg, int err, const char *why)
{
    struct store *s = arg;

    cluster_log(s->c, "store %u gives up: %s (%s)", s->id, tc_error_name(err), why ? why : "");
    check_giving_up(s->c, s->node, err);
    s->fatal = true;
    s->refused = err == -TC_E_CONFIG;
    s->not_needed = err == -TC_E_CONFIG && why && strstr(why, "move the files out");
}

/* In half of the runs of a swarm, a node's journal and index may move at each start. Damage and filling expect them in one directory. */
static const char *fast_place(const struct cluster *c, struct env *env)
{
    static const char *const places[] = {NULL, "fast1", "fast2"};
    const char *place;

    if (!c->opt.swarm || c->opt.seed % 4 < 2 || (c->opt.faults & (FAULT_DAMAGE | FAULT_FULL)))
        return NULL;
    place = places[env_random(env) % ARRAY_SIZE(places)];
    return place && vfs_make_dir(env_vfs(env), place) == 0 ? place : NULL;
}

void store_boot(struct store *s)
{
    struct cluster *c = s->c;
    const char *metas[MEMBERS_MAX];
    struct storage_config cfg = {.node = s->id,
                                 .dir = "store",
                                 .mounted = sim_node_mounted(s->node),
                                 .scrub_interval_ns = c->opt.faults & (FAULT_ROT | FAULT_DAMAGE) ? 2 * NS_PER_S : 0,
                                 .memory.pending = c->opt.faults & (FAULT_ROT | FAULT_DAMAGE) ? 64 << 10 : 0, /* little outside of files */
                                 .memory.listings = memory_is_tight(c) ? 16 << 10 : 0,
                                 .quick_compare_ns = c->opt.swarm && c->opt.seed % 2 ? 700 * NS_PER_MS : 0,
                                 .listen = s->endpoint,
                                 .metas = metas,
                                 .kv_open = store_kv_open,
                                 .audit = true,
                                 .kv_arg = c,
                                 .journal = {.segment_bytes = 4 << 20, .spare_max = 2},
                                 .fatal = store_on_fatal,
                                 .fatal_arg = s};
    struct env *env;
    int r;

    for (unsigned i = 0; i < c->n_members; i++)
        if (c->members[i].in)
            metas[cfg.n_metas++] = c->members[i].endpoint;
    cfg.zone = s->zone[0] ? s->zone : NULL;
    cfg.devices = s->devices.n_disks ? &s->devices : NULL;
    cfg.disk_kind = s->disk_kind;
    cfg.system_disk = s->root_below && !cfg.mounted;
    if (c->opt.eager_merges)
        cfg.memory.pending = 64 << 10;
    cfg.tiny_stripes = c->opt.tiny_stripes;
    s->fatal = s->refused = false;
    env = server_env(c, s->node, cfg.dir, s->disk_bytes);
    if ((c->opt.faults & FAULT_SYNC) && vfs_unlink(env_vfs(env), "store/disk-error") == 0)
        cluster_log(c, "store %u: the disk is found to be sound", s->id);
    cfg.fast = fast_place(c, env);
    r = storage_server_open(env, &cfg, &s->server);
    if (r) {
        s->server = NULL;
        sim_node_kill(s->node);
        if (r == -TC_E_NOSPC && (c->opt.faults & FAULT_FULL))
            return;
        cluster_fail(c, "store %u does not open: %s", s->id, tc_error_name(r));
    }
    cluster_log(c, "store %u booted", s->id);
}

void store_kill(struct store *s)
{
    sim_node_kill(s->node);
    storage_server_close(s->server);
    s->server = NULL;
    cluster_log(s->c, "store %u killed", s->id);
}

/* ---- clients -------------------------------------------------------------------------------------- */

static void client_mount_again(void *arg)
{
    struct client *cl = arg;

    if (!cl->tc || cl->ready)
        return;
    client_kill(cl);
    client_boot(cl);
}

static void client_on_ready(void *arg, int status)
{
    struct client *cl = arg;

    cl->open_status = status;
    cl->ready = status == 0;
    cluster_log(cl->c, "client %u ready: %s", cl->index, tc_error_name(status));
    if (status == -TC_E_NO_GENESIS && cl->c->restores) /* Servers that restart before their first checkpoint replay the load. */
        sim_at(cl->c->s, sim_now(cl->c->s) + NS_PER_S, client_mount_again, cl);
    else if (status)
        cluster_fail(cl->c, "client %u cannot open a session: %s", cl->index, tc_error_name(status));
}

void client_boot(struct client *cl)
{
    struct cluster *c = cl->c;
    const char *members[MEMBERS_MAX];
    char name[32];
    struct tc_client_config cfg = {.members = members, .name = name, .wait_ms = c->opt.wait_ms ? c->opt.wait_ms : UINT64_MAX};
    struct env *env;
    int r;

    if (!cl->keep && c->opt.outlive && (c->opt.seed + cl->index) % 2 && takeover_mem_open(-1, &cl->keep) < 0)
        cluster_fail(c, "client %u has no memory that outlives it", cl->index);
    cfg.keep = cl->keep;
    cfg.clone_min = 1;
    cfg.fence_on_lost_lock = cl->fence_mount;
    cfg.read_anywhere = (c->opt.seed + cl->index) % 4 == 0;
    cfg.names = c->opt.behind ? TC_NAMES_BEHIND : TC_NAMES_SYNCED;
    snprintf(name, sizeof name, "sim:/c%u", cl->index);
    for (unsigned i = 0; i < c->n_members; i++)
        if (c->members[i].in)
            members[cfg.n_members++] = c->members[i].endpoint;
    env = sim_node_boot(cl->node);
    if (!cl->kills)
        client_new_life(cl);
    if (c->opt.kernel)
        c->opt.kernel->boot(cl, env, &cfg);
    r = tc_client_open(env, &cfg, client_on_ready, cl, &cl->tc);
    if (r)
        cluster_fail(c, "client %u does not open: %s", cl->index, tc_error_name(r));
    else if (c->opt.evict)
        cl->tc->budget.inodes = 8 * sizeof(struct inode);
}

void client_kill(struct client *cl)
{
    cl->kills++;
    if (!cl->keep)
        client_died(cl, "killed");
    cl->ready = false;
    sim_node_kill(cl->node);
    tc_client_free(cl->tc);
    cl->tc = NULL;
    if (cl->kernel)
        cl->c->opt.kernel->kill(cl);
    actors_killed(cl);
}

/* ---- format --------------------------------------------------------------------------------------- */

/* What `tercet format` does: sends genesis to every member until each has it. */
struct tool {
    struct cluster *c;
    struct sim_node *node;
    struct env *env;
    struct env_timer timer;
    bool foreign;
    unsigned n_meta;
    struct tool_peer {
        struct tool *t;
        struct net_port *port;
        bool formatted;
    } peers[METAS_MAX];
};

/*
 * One member of many cannot lead with the files of another cluster. One that is a whole group of one does, by right: nothing
 * tells it from the other cluster, and it never gives its files up (replica_foreign()).
 */
static unsigned foreign_metas(const struct cluster *c)
{
    return MAX(c->opt.n_meta, 3U);
}

static void tool_on_msg(void *arg, uint64_t peer, struct buf *head, struct buf *payload)
{
    struct tool_peer *p = arg;
    struct wire_header h;
    struct slice body;

    (void)peer;
    (void)payload;
    if (wire_check_frame(slice_of(head->data, head->len), &h, &body) < 0 || h.kind != WIRE_REPLY)
        return;
    if (h.status == 0 || tc_error_from_wire(h.status) == -TC_E_ALREADY_FORMATTED)
        p->formatted = true;
    else
        cluster_log(p->t->c, "format: %s", tc_error_name(tc_error_from_wire(h.status)));
}

static void tool_endpoint(const struct tool *t, unsigned i, char ret[32])
{
    snprintf(ret, 32, "tcp://%c%u:7101", t->foreign ? 'x' : 'm', i + 1);
}

static void tool_on_timer(struct env_timer *t)
{
    struct tool *tool = container_of(t, struct tool, timer);
    struct cluster *c = tool->c;
    [[gnu::nonstring]] static const uint8_t ids[2][16] = {"simulatedcluster", "anothersimulated"}, key[16] = "keyofthecookies!";
    struct member_info members[METAS_MAX];
    char endpoints[METAS_MAX][32];
    struct genesis g = {.cluster = {ids[tool->foreign], 16}, .name = wire_str_of("sim"), .n = c->opt.n, .w = c->opt.w, .r = c->opt.r,
                        .pg_count = c->opt.pg_count, .siphash_key = {key, 16}, .time = env_realtime(tool->env),
                        .stores = c->opt.n_store, .root_mode = 0755, .trash = c->opt.trash};

    for (unsigned i = 0; i < tool->n_meta; i++) {
        tool_endpoint(tool, i, endpoints[i]);
        members[i] = (struct member_info){.id = i + 1, .endpoint = wire_str_of(endpoints[i])};
    }
    g.members.items = members;
    g.members.n = tool->n_meta;
    g.time = UINT64_C(1700000000) * NS_PER_S; /* the same in every copy */
    for (unsigned i = 0; i < tool->n_meta; i++) {
        struct wire_header h = {.kind = WIRE_REQUEST, .type = MSG_FORMAT, .id = 1 + i};

        if (!tool->peers[i].formatted)
            env_send(tool->peers[i].port, 0, wire_encode_frame(&h, &genesis_schema, &g), NULL);
    }
    env_timer_set(tool->env, t, env_now(tool->env) + 200 * NS_PER_MS);
}

static bool tool_done(struct cluster *c)
{
    for (unsigned i = 0; i < c->tool->n_meta; i++)
        if (!c->tool->peers[i].formatted)
            return false;
    return true;
}

static void cluster_format(struct cluster *c, bool foreign)
{
    struct tool *t = c->tool = tc_calloc(1, sizeof *t);
    char endpoint[32];

    t->c = c;
    t->foreign = foreign;
    t->n_meta = foreign ? foreign_metas(c) : c->opt.n_meta;
    t->node = sim_node_new(c->s, foreign ? "xtool" : "tool");
    if (!foreign)
        keyring_server(c, t->node);
    t->env = sim_node_boot(t->node);
    for (unsigned i = 0; i < t->n_meta; i++) {
        t->peers[i].t = t;
        tool_endpoint(t, i, endpoint);
        ASSERT(env_connect(t->env, endpoint, tool_on_msg, &t->peers[i], &t->peers[i].port) == 0);
    }
    t->timer.fn = tool_on_timer;
    env_timer_set(t->env, &t->timer, 0);
    if (!cluster_run(c, sim_now(c->s) + 30 * NS_PER_S, tool_done))
        cluster_fail(c, "the cluster cannot be formatted");
    env_timer_cancel(t->env, &t->timer);
    for (unsigned i = 0; i < t->n_meta; i++)
        env_port_close(t->peers[i].port);
    sim_node_kill(t->node);
    free(TAKE(c->tool));
}

/* Another cluster lives for a moment: what its members leave is what may be found in the place of a member's files. */
static void cluster_live_foreign(struct cluster *c)
{
    struct meta_server *servers[METAS_MAX];
    struct meta_member all[METAS_MAX];
    char endpoints[METAS_MAX][32], host[16];
    unsigned n = foreign_metas(c);

    for (unsigned i = 0; i < n; i++) {
        snprintf(host, sizeof host, "x%u", i + 1);
        snprintf(endpoints[i], sizeof endpoints[i], "tcp://%s:7101", host);
        c->foreign[i] = sim_node_new(c->s, host);
        all[i] = (struct meta_member){i + 1, endpoints[i]};
    }
    for (unsigned i = 0; i < n; i++) {
        struct meta_server_config cfg = {.id = i + 1, .members = all, .n_members = n, .dir = "meta", .kv_mem = true};

        ASSERT(meta_server_open(sim_node_boot(c->foreign[i]), &cfg, NULL, 0, &servers[i]) == 0);
    }
    cluster_format(c, true);
    cluster_run_until(c, sim_now(c->s) + 2 * NS_PER_S);
    for (unsigned i = 0; i < n; i++) {
        sim_node_kill(c->foreign[i]);
        meta_server_close(servers[i]);
    }
}

/* ---- the cluster ---------------------------------------------------------------------------------- */

struct sim_node *cluster_node(struct cluster *c, unsigned i)
{
    if (i < c->opt.n_meta)
        return c->members[i].node;
    i -= c->opt.n_meta;
    if (i < c->opt.n_store)
        return c->stores[i].node;
    i -= c->opt.n_store;
    if (i < c->opt.n_client)
        return c->clients[i].node;
    i += c->opt.n_meta - c->opt.n_client;
    return i < c->n_members ? c->members[i].node : NULL;
}

static void member_new(struct cluster *c, bool in)
{
    unsigned i = c->n_members++;
    struct member *m = &c->members[i];
    char host[16];

    snprintf(host, sizeof host, "m%u", i + 1);
    *m = (struct member){.c = c, .id = i + 1, .node = sim_node_new(c->s, host), .in = in, .down = !in};
    snprintf(m->endpoint, sizeof m->endpoint, "tcp://%s:7101", host);
    keyring_server(c, m->node);
}

struct store *store_new(struct cluster *c)
{
    unsigned i = c->opt.n_store++;
    struct store *s = &c->stores[i];
    char host[16];

    ASSERT(i < STORES_MAX);
    snprintf(host, sizeof host, "s%u", i + 1);
    *s = (struct store){.c = c, .id = i + 1, .node = sim_node_new(c->s, host), .disk_bytes = SMALL_DISK};
    snprintf(s->endpoint, sizeof s->endpoint, "tcp://%s:7201", host);
    if (c->opt.zones)
        s->zone[0] = (char)('a' + i % c->opt.zones);
    hardware_install(s);
    keyring_server(c, s->node);
    return s;
}

struct cluster *cluster_new(const struct cluster_options *opt)
{
    struct cluster *c = tc_calloc(1, sizeof *c);
    char host[16];

    c->opt = *opt;
    c->s = sim_new(opt->seed);
    if (opt->keys)
        sim_net_encrypt(c->s);
    log_cluster = c;
    log_n = 0;
    log_set_sink(log_line, NULL);
    log_setup(opt->verbose ? LOG_LEVEL_DEBUG : LOG_LEVEL_INFO, 2);
    for (unsigned i = 0; i < opt->n_meta; i++)
        member_new(c, true);
    for (c->opt.n_store = 0; c->opt.n_store < opt->n_store;)
        (void)store_new(c);
    for (unsigned i = 0; i < opt->n_client; i++) {
        snprintf(host, sizeof host, "c%u", i + 1);
        c->clients[i] = (struct client){.c = c, .index = i, .node = sim_node_new(c->s, host)};
        if (opt->swarm && (opt->seed + i) % 3 == 0)
            sim_node_place_beside(c->clients[i].node, c->stores[i % opt->n_store].node);
    }
    for (unsigned i = 0; (opt->faults & FAULT_MEMBERS) && i < SPARES_MAX; i++)
        member_new(c, false);
    return c;
}

static bool all_ready(struct cluster *c)
{
    for (unsigned i = 0; i < c->opt.n_client; i++)
        if (!c->clients[i].ready)
            return false;
    return true;
}

bool cluster_start(struct cluster *c)
{
    if (c->opt.faults & FAULT_DAMAGE)
        cluster_live_foreign(c);
    for (unsigned i = 0; i < c->opt.n_meta && !c->failed; i++)
        member_boot(&c->members[i]);
    for (unsigned i = 0; i < c->opt.n_store && !c->failed; i++)
        store_boot(&c->stores[i]);
    if (!c->failed)
        cluster_format(c, false);
    for (unsigned i = 0; i < c->opt.n_client && !c->failed; i++)
        client_boot(&c->clients[i]);
    if (!cluster_run(c, sim_now(c->s) + 60 * NS_PER_S, all_ready))
        cluster_fail(c, "clients do not get sessions");
    return !c->failed;
}

/* Those whose disk froze in the middle of something have crashed: end them. */
static void cluster_reap(struct cluster *c)
{
    for (unsigned i = 0; i < c->n_members; i++)
        if (c->members[i].server && (sim_node_crashed(c->members[i].node) || c->members[i].fatal)) {
            c->members[i].fatal = false;
            member_kill(&c->members[i]);
        }
    for (unsigned i = 0; i < c->opt.n_store; i++) {
        if (sim_node_crashed(c->stores[i].node) || c->stores[i].fatal) {
            c->stores[i].fatal = false;
            store_kill(&c->stores[i]);
        }
    }
}

void cluster_run_until(struct cluster *c, uint64_t until)
{
    cluster_run(c, until, NULL);
}

static void wake(void *arg)
{
    (void)arg;
}

bool cluster_run(struct cluster *c, uint64_t until, bool (*done)(struct cluster *c))
{
    sim_at(c->s, until, wake, NULL); /* so that time gets there */
    while (!c->failed) {
        if (done && done(c))
            return true;
        if (sim_now(c->s) >= until)
            return false;
        sim_step(c->s);
        if (c->after_step)
            c->after_step(c);
        cluster_reap(c);
    }
    return false;
}

void cluster_free(struct cluster *c)
{
    if (!c)
        return;
    if (c->keyring_end)
        c->keyring_end(c);
    for (unsigned i = 0; i < c->opt.n_client; i++)
        if (c->clients[i].tc)
            client_kill(&c->clients[i]);
    for (unsigned i = 0; i < c->opt.n_store; i++)
        if (c->stores[i].server)
            store_kill(&c->stores[i]);
    for (unsigned i = 0; i < c->n_members; i++)
        if (c->members[i].server)
            member_kill(&c->members[i]);
    for (unsigned i = 0; i < c->n_actors; i++)
        actor_free(c->actors[i]);
    operator_free(c);
    excuses_free(c);
    sim_free(c->s);
    for (unsigned i = 0; i < c->opt.n_client; i++)
        takeover_mem_close(c->clients[i].keep);
    log_cluster = NULL;
    log_set_sink(NULL, NULL);
    free(c->changes);
    free(c->lives);
    free(c);
}
