/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A store's duties towards the metadata leader: who it is (identity, registration), that it lives (heartbeats),
 * and the map it serves under. What it is to delete comes with the answers to heartbeats (server_gc.c).
 *
 * A map counts only when it is durable here (PROTOCOL 6.2): it is written in a job, and until then requests are
 * answered under the one before. The leader is whoever of the members last said so; silence moves on to the next.
 */
#include "storage/server/server_int.h"

#include "common/base/build.h"
#include "common/base/log.h"
#include "common/base/test_rules.h"
#include "common/env/vfs_tree.h"
#include "storage/chunks/chunk_watch.h"
#include "common/wire/devices.h"
#include "common/wire/stall.h"
#include "storage/chunks/chunk_gaps.h"
#include "datadir/backup_files.h"
#include "storage/server/server_space.h"
#include "storage/stripes/stripes.h"

#define CALL_NS (600 * NS_PER_MS)
#define ASK_NS NS_PER_S /* for one attempt of leader_request(), which includes connecting */
#define MAP_CALL_NS (250 * NS_PER_MS)
#define BEAT_MS_DEFAULT 200 /* until the leader names an interval */
#define BEAT_MS_MIN 50u
#define BEAT_MS_MAX 1000u /* well below CUT_OFF_NS */
#define RETRY_NS (50 * NS_PER_MS)
#define STALL_TOLD_NS (10 * NS_PER_S) /* for which heartbeats report a slow step */
#define READY_MAX 1024

/* ---- identity ------------------------------------------------------------------------------------------- */

static int see_name(void *arg, const char *name)
{
    bool *found = arg;

    *found = *found || !strcmp(name, "data") || !strcmp(name, "journal") || !strcmp(name, "kv");
    return 0;
}

/* Release 0.4.0 could save its map on an empty disk that had just been mounted over it. */
static int remove_stray_map(struct storage_server *s)
{
    static const char *const names[] = {"map.0", "map.1", "joined.0", "joined.1"};
    int r = 0;

    for (size_t i = 0; i < ARRAY_SIZE(names) && r == 0; i++) {
        char *path = tc_asprintf("%s/%s", s->id_file.dir, names[i]);

        r = vfs_has_name(s->vfs, s->id_file.dir, names[i]);
        if (r > 0)
            r = vfs_unlink(s->vfs, path);
        free(path);
    }
    return r;
}

static int identity_make(struct storage_server *s)
{
    bool found = false;
    int r = vfs_list(s->vfs, s->id_file.dir, see_name, &found);

    if (r < 0)
        return r;
    if (found) {
        LOG_ERR("storage", "the data directory contains chunks but no identity file", "dir=%s", s->dir);
        return -TC_E_DAMAGED;
    }
    r = remove_stray_map(s);
    if (r < 0)
        return r;
    s->id.store = s->successor;
    s->successor = 0;
    while (!s->id.store)
        s->id.store = env_random(s->env);
    s->empty = true;
    return identity_save(&s->id_file, &s->id);
}

int identity_load(struct storage_server *s)
{
    struct buf *b;
    int r = durable_load(&s->id_file, &b);

    if (r == -TC_E_NOENT) {
        r = identity_make(s);
    } else if (r == 0) {
        r = identity_decode(b, &s->id);
        s->empty = r == 0 && s->id.start == 0; /* formatted, never confirmed */
        buf_unref(b);
    }
    if (r == -TC_E_VERSION)
        LOG_ERR("storage", "the data directory was written by a newer version; upgrade this node", "dir=%s", s->dir);
    else if (r < 0)
        LOG_ERR("storage", "cannot read the identity file in the data directory", "dir=%s err=%s", s->dir, tc_error_name(r));
    s->cluster_tag = map_cluster_tag(s->id.cluster);
    identity_guard(&s->id_file, s->id.store);
    identity_guard(&s->map_file, s->id.store);
    identity_guard(&s->joined_file, s->id.store);
    return r;
}

/* ---- the map -------------------------------------------------------------------------------------------------- */

static int map_decode(struct slice bytes, struct map **ret_map)
{
    struct wire_arena a = {0};
    struct cluster_map msg;
    struct map *m = map_new();
    int r = wire_decode(bytes, &cluster_map_schema, &a, &msg);

    if (r == 0)
        r = map_apply(m, &msg);
    wire_arena_fini(&a);
    if (r < 0)
        map_free(m);
    else
        *ret_map = m;
    return r;
}

static struct buf *map_encode(const struct map *m)
{
    struct wire_arena a = {0};
    struct cluster_map msg;
    struct buf *b;

    map_to_msg(m, &a, &msg);
    b = wire_encode(&cluster_map_schema, &msg);
    wire_arena_fini(&a);
    return b;
}

int map_load(struct storage_server *s)
{
    struct buf *b;
    int r = durable_load(&s->map_file, &b);

    if (r == -TC_E_NOENT)
        return 0;
    if (r == 0) {
        r = map_decode(slice_of(b->data, b->len), &s->map);
        s->map_bytes = b;
        if (r == 0 && memcmp(s->map->cluster, s->id.cluster, 16))
            r = -TC_E_WRONG_CLUSTER;
    }
    if (r < 0)
        LOG_ERR("storage", "cannot load the saved cluster map", "dir=%s err=%s", s->dir, tc_error_name(r));
    return r;
}

static void map_fetch(struct storage_server *s);

static void map_job_run(struct env_job *j)
{
    struct storage_server *s = container_of(j, struct storage_server, map_job);

    s->map_new_bytes = map_encode(s->map_new); /* This visits every placement group. The loop does not change the new map. */
    s->map_save_status = joined_map_save(s);
    if (s->map_save_status == 0 && TC_RULE(MAP_DURABLE))
        s->map_save_status = durable_save(&s->map_file, slice_of(s->map_new_bytes->data, s->map_new_bytes->len));
}

static void map_job_done(struct env_job *j)
{
    struct storage_server *s = container_of(j, struct storage_server, map_job);

    s->busy--;
    chunk_store_sync_ends(s->cs);
    if (s->map_save_status < 0) {
        server_fatal(s, s->map_save_status, s->map_save_status == -TC_E_AGAIN ? SERVER_DIR_OTHER : "cannot save the cluster map");
        return;
    }
    s->map_link = 0;
    if (s->map && s->map_new->epoch - s->map->epoch >= MAP_LEAP / 2)
        chunk_store_forget_removed(s->cs);
    map_free(s->map);
    buf_unref(s->map_bytes);
    s->map = TAKE(s->map_new);
    s->map_bytes = TAKE(s->map_new_bytes);
    joined_map_saved(s);
    LOG_DEBUG("storage", "new map", "node=%u epoch=%llu stores=%u table=%d", s->cfg.node,
             (unsigned long long)s->map->epoch, s->map->n_stores, s->map->pgs != NULL);
    leader_learn(s, s->map);
    keys_map_changed(s);
    writes_note_overtaken(s);
    recovery_map_changed(s);
    stripes_map_changed(s);
    joined_kick(s);
    requests_map_changed(s);
    if (s->map_wanted > s->map->epoch)
        map_fetch(s);
}

/* A node that kept running through a restore may be the only one to know that a snapshot was deleted (PROTOCOL 17.5). */
static bool must_report_snapshots(const struct storage_server *s, const struct cluster_map *msg)
{
    return s->map && s->map->has_snapshots && msg->snapshots.live.n > 0 &&
           msg->epoch >= MAX(s->map->epoch, s->registered_epoch) + MAP_LEAP / 2;
}

static void map_take(struct storage_server *s, const struct cluster_map *msg)
{
    int r;

    if (s->map_new || msg->epoch <= (s->map ? s->map->epoch : 0))
        return;
    if (must_report_snapshots(s, msg)) {
        s->registered = false;
        return;
    }
    r = s->map ? map_decode(slice_of(s->map_bytes->data, s->map_bytes->len), &s->map_new) : 0;
    if (r == 0 && !s->map_new)
        s->map_new = map_new();
    if (r == 0)
        r = map_apply(s->map_new, msg);
    if (r == 0 && memcmp(s->map_new->cluster, s->id.cluster, 16))
        r = -TC_E_WRONG_CLUSTER;
    if (r < 0) {
        LOG_WARN("storage", "received an unusable cluster map; requesting it again", "err=%s", tc_error_name(r));
        s->map_new = map_free(s->map_new);
        return;
    }
    joined_plan(s, s->map_new);
    s->map_job.run = map_job_run;
    s->map_job.done = map_job_done;
    s->busy++;
    chunk_store_sync_begins(s->cs); /* An idle node writes nothing else. */
    env_job_submit(s->env, &s->jobs, &s->map_job);
}

static void map_on_reply(struct rpc_call *c, const struct rpc_reply *reply)
{
    struct storage_server *s = container_of(c, struct storage_server, map_call);
    struct wire_arena a = {0};
    struct cluster_map msg;

    if (s->closing)
        return;
    if (reply->status == 0 && wire_decode(reply->body, &cluster_map_schema, &a, &msg) == 0)
        map_take(s, &msg);
    wire_arena_fini(&a);
    if (s->map_new || s->map_wanted <= (s->map ? s->map->epoch : 0))
        return;
    if (!requests_waiting(s)) {
        s->map_wanted = s->map_link = 0; /* the next beat says what there is, and who answered it is asked */
        return;
    }
    s->map_link++; /* the next member, soon */
    env_timer_set(s->env, &s->map_timer, env_now(s->env) + RETRY_NS);
}

static void map_timer_fire(struct env_timer *t)
{
    map_fetch(container_of(t, struct storage_server, map_timer));
}

/* ---- the members ------------------------------------------------------------------------------------------------- */

static void on_notice(void *arg, const struct wire_header *h, struct slice body);

static int link_find(const struct storage_server *s, struct wire_str endpoint)
{
    for (uint32_t i = 0; i < s->n_links; i++) {
        const char *ep = s->links[i].link->endpoint;

        if (strlen(ep) == endpoint.n && !memcmp(ep, endpoint.p, endpoint.n))
            return (int)i;
    }
    return -TC_E_NOENT;
}

/* The link to @endpoint, made if there is room. */
static int link_at(struct storage_server *s, struct wire_str endpoint)
{
    int i = link_find(s, endpoint), r;
    char *text;

    if (i >= 0)
        return i;
    if (s->n_links == LEADER_LINKS_MAX)
        return -TC_E_LIMIT;
    text = tc_asprintf("%.*s", (int)endpoint.n, endpoint.p);
    s->links[s->n_links] = (struct leader_link){0};
    r = rpc_link_open(s->env, text, &s->cluster_tag, &s->links[s->n_links].link);
    free(text);
    if (r < 0)
        return r;
    s->links[s->n_links].link->notice = on_notice;
    s->links[s->n_links].link->arg = s;
    return (int)s->n_links++;
}

/* Not from inside a link's callback: it may be one that is closed. */
static void link_drop(struct storage_server *s, uint32_t i)
{
    rpc_link_close(s->links[i].link);
    memmove(&s->links[i], &s->links[i + 1], (s->n_links - i - 1) * sizeof(s->links[0]));
    s->n_links--;
    if (s->leader >= i && s->leader > 0)
        s->leader--;
}

/* The map names every member. Those it once named and does not any more are asked no longer. */
void leader_learn(struct storage_server *s, const struct map *m)
{
    for (uint32_t i = 0; i < s->n_links; i++) {
        struct leader_link *l = &s->links[i];
        bool there = false;

        for (uint32_t k = 0; k < m->n_members; k++)
            there = there || !strcmp(m->members[k].endpoint, l->link->endpoint);
        l->gone = m->n_members && l->in_map && !there;
        l->in_map = l->in_map || there;
    }
    for (uint32_t k = 0; k < m->n_members; k++) {
        struct wire_str endpoint = wire_str_of(m->members[k].endpoint);
        int r;

        for (uint32_t i = 0; i < s->n_links && s->n_links == LEADER_LINKS_MAX; i++) {
            if (s->links[i].gone && link_find(s, endpoint) < 0)
                link_drop(s, i);
        }
        r = link_at(s, endpoint);
        if (r >= 0)
            s->links[r].in_map = true;
    }
}

/* The @k-th link behind @from whose member is not gone. */
static uint32_t link_behind(const struct storage_server *s, uint32_t from, uint32_t k)
{
    uint32_t i = from;

    for (uint32_t n = 0; n < k * s->n_links && k > 0; n++) {
        i = (i + 1) % s->n_links;
        if (!s->links[i].gone && --k == 0)
            return i;
    }
    return i;
}

struct rpc_link *leader_current(struct storage_server *s)
{
    return s->links[s->leader].link;
}

static void map_fetch(struct storage_server *s)
{
    struct map_get_req req = {.have = s->map ? s->map->epoch : 0};

    if (rpc_pending(&s->map_call) || s->map_new || !s->registered)
        return;
    s->map_call.done = map_on_reply;
    rpc_call(s->links[link_behind(s, s->leader, s->map_link)].link, &s->map_call, MSG_MAP_GET, &map_get_req_schema, &req,
             NULL, MAP_CALL_NS);
}

void leader_want_map(struct storage_server *s, uint64_t epoch)
{
    s->map_wanted = MAX(s->map_wanted, epoch);
    if (s->map_wanted > (s->map ? s->map->epoch : 0))
        map_fetch(s);
}

/* ---- register and beat ------------------------------------------------------------------------------------------ */

static void leader_next(struct storage_server *s)
{
    s->leader = link_behind(s, s->leader, 1);
}

static void leader_hint(struct storage_server *s, struct slice body)
{
    struct wire_arena a = {0};
    struct leader_msg msg;
    bool found = false;

    if (wire_decode(body, &leader_msg_schema, &a, &msg) == 0 && msg.endpoint.n) {
        int i = link_at(s, msg.endpoint);

        found = i >= 0 && (uint32_t)i != s->leader;
        if (i >= 0 && !found)
            env_doubt(leader_current(s)->port); /* Another server may be answering at the leader's previous address. */
        if (i >= 0)
            s->leader = (uint32_t)i;
    }
    if (!found)
        leader_next(s);
    wire_arena_fini(&a);
}

static void on_notice(void *arg, const struct wire_header *h, struct slice body)
{
    struct storage_server *s = arg;
    struct wire_arena a = {0};
    struct leader_msg msg;

    if (h->type == MSG_LEADER && wire_decode(body, &leader_msg_schema, &a, &msg) == 0 && msg.leader && msg.endpoint.n) {
        int i = link_at(s, msg.endpoint);

        if (i >= 0)
            s->leader = (uint32_t)i;
    }
    wire_arena_fini(&a);
}

static void beat_later(struct storage_server *s, bool soon)
{
    uint64_t ns = s->cfg.beat_ms * NS_PER_MS;

    if (soon)
        ns = RETRY_NS + env_random(s->env) % RETRY_NS;
    env_timer_set(s->env, &s->beat_timer, env_now(s->env) + ns);
}

/* Common end of a failed call; true if it was one. */
static bool call_failed(struct storage_server *s, const struct rpc_reply *reply)
{
    if (reply->status == 0) {
        s->misses = 0;
        lost_heard(s);
        return false;
    }
    s->misses++;
    if (reply->status == -TC_E_NOT_LEADER)
        leader_hint(s, reply->body);
    else
        leader_next(s);
    if (s->misses == 50)
        LOG_WARN("storage", "cannot reach the metadata leader; still serving data", "node=%u last=%s", s->cfg.node,
                 tc_error_name(reply->status));
    lost_silence(s);
    beat_later(s, true);
    return true;
}

static void id_job_run(struct env_job *j)
{
    struct storage_server *s = container_of(j, struct storage_server, id_job);
    struct identity *id = &s->fast.halves.id;

    memcpy(id->cluster, s->id_new.cluster, sizeof id->cluster);
    id->start = s->id_new.start;
    id->node = s->cfg.node;
    s->id_status = server_save_identity(s);
}

static void id_job_done(struct env_job *j)
{
    struct storage_server *s = container_of(j, struct storage_server, id_job);

    s->busy--;
    if (s->id_status < 0) {
        server_fatal(s, s->id_status, s->id_status == -TC_E_AGAIN ? SERVER_DIR_OTHER : "cannot save the identity file");
        return;
    }
    s->id = s->id_new;
    s->cluster_tag = map_cluster_tag(s->id.cluster);
    s->registered = true;
    if (!s->last_beat)
        s->last_beat = env_now(s->env);
    s->empty = false;
    LOG_INFO("storage", "registered", "node=%u store=%016llx start=%llu", s->cfg.node, (unsigned long long)s->id.store,
             (unsigned long long)s->id.start);
    map_fetch(s);
    beat_later(s, true);
}

static void register_reply(struct storage_server *s, const struct store_register_res *res)
{
    static const uint8_t none[16];

    if (res->cluster.n != 16 || (memcmp(s->id.cluster, none, 16) && memcmp(s->id.cluster, res->cluster.p, 16))) {
        server_fatal(s, -TC_E_WRONG_CLUSTER, "the data directory belongs to another cluster");
        return;
    }
    if (res->removed) {
        register_removed(s, res);
        return;
    }
    if (res->rolled_back) {
        server_outdated(s);
        return;
    }
    if (s->standby) {
        server_damaged(s, "the other replicas are enough, so the corrupt files will be quarantined and the node rebuilt");
        return;
    }
    s->id_new = s->id;
    memcpy(s->id_new.cluster, res->cluster.p, 16);
    s->id_new.start = res->start;
    s->registered_epoch = res->map_epoch;
    s->map_wanted = MAX(s->map_wanted, res->map_epoch);
    s->id_job.run = id_job_run;
    s->id_job.done = id_job_done;
    s->busy++;
    env_job_submit(s->env, &s->jobs, &s->id_job);
}

static void register_on_reply(struct rpc_call *c, const struct rpc_reply *reply)
{
    struct storage_server *s = container_of(c, struct storage_server, leader_call);
    struct store_register_res res;
    struct wire_arena a = {0};

    if (s->closing)
        return;
    if (register_refused(s, reply))
        return;
    if (call_failed(s, reply))
        return;
    if (wire_decode(reply->body, &store_register_res_schema, &a, &res) == 0)
        register_reply(s, &res);
    else
        beat_later(s, true);
    wire_arena_fini(&a);
}

static void send_register(struct storage_server *s)
{
    static const uint8_t none[16];
    struct chunk_store_stats st;
    struct store_register_req req = {.store = s->id.store, .start = s->id.start + 1, .node = s->cfg.node,
                                     .endpoint = wire_str_of(s->advertise), .zone = wire_str_of(s->zone),
                                     .empty = s->empty, .run = s->run, .dir = wire_str_of(s->dir), .mounted = s->cfg.mounted,
                                     .corrupt = s->standby != NULL, .system_disk = s->cfg.system_disk};

    chunk_store_stats(s->cs, &st);
    req.capacity = s->empty ? s->opened_on : st.total; /* not that of a disk that was mounted meanwhile */
    if (memcmp(s->id.cluster, none, 16))
        req.cluster = (struct wire_bin){s->id.cluster, 16};
    req.has_snapshots = s->map && s->map->has_snapshots;
    if (req.has_snapshots)
        req.snapshots = s->map->snapshots;
    req.level = LEVEL_NOW;
    req.map_epoch = s->map ? s->map->epoch : 0;
    req.has_backup = backups_held(s)->n > 0;
    req.backup = backups_held(s)->items[0];
    req.log = log_receiver_report(s);
    req.has_log = req.log.last.index > 0;
    s->leader_call.done = register_on_reply;
    rpc_call(leader_current(s), &s->leader_call, MSG_STORE_REGISTER, &store_register_req_schema, &req, NULL, CALL_NS);
}

static bool is_cut_off(const struct storage_server *s)
{
    return s->last_beat && env_now(s->env) > s->last_beat + CUT_OFF_NS;
}

static void beat_on_reply(struct rpc_call *c, const struct rpc_reply *reply)
{
    struct storage_server *s = container_of(c, struct storage_server, leader_call);
    struct store_beat_res res;
    struct wire_arena a = {0};

    if (s->closing || call_failed(s, reply))
        return;
    if (is_cut_off(s))
        recovery_cut_off(s);
    s->last_beat = env_now(s->env);
    if (wire_decode(reply->body, &store_beat_res_schema, &a, &res) == 0) {
        if (res.unknown)
            s->registered = false;
        s->time_off = res.time > s->last_beat ? res.time - s->last_beat : 0;
        if (res.beat_ms)
            s->cfg.beat_ms = MIN(MAX(res.beat_ms, BEAT_MS_MIN), BEAT_MS_MAX);
        clock_on_beat(s, &res);
        chunk_store_sharing(s->cs, res.sharing);
        node_space_on_beat(s, &res);
        leader_want_map(s, res.map_epoch);
        recovery_set_draining(s, res.draining);
        recovery_set_promised(s, res.promised);
        server_gc_take(s, &res);
        finder_on_beat(s, &res);
        scrub_on_beat(s, &res);
        beat_later(s, res.unknown);
    } else {
        beat_later(s, false);
    }
    wire_arena_fini(&a);
}

/*
 * The index is read on the loop. When it is not cached and the disk is busy, a single turn can wait for hundreds of seeks, and no
 * timer fires meanwhile. The node is alive, however, and being declared down would add a rebuild to the load. So it sends its last
 * heartbeat again between two accesses, which to the leader is a duplicate like any other; the reply is ignored.
 *
 * env_now() stands still within a callback, hence the wall clock. A jump of it only causes one more duplicate.
 */
void leader_repeat_beat(void *server)
{
    struct storage_server *s = server;
    uint64_t now;

    if (!s->beat_frame || !s->registered || s->closing || s->fatal_told)
        return;
    now = env_realtime(s->env);
    if (now - s->beat_sent < s->cfg.beat_ms * NS_PER_MS * 3 / 2)
        return;
    s->beat_sent = now;
    (void)env_send(leader_current(s)->port, 0, buf_ref(s->beat_frame), NULL);
}

static void beat_remember(struct storage_server *s, const struct store_beat_req *req)
{
    struct wire_header h = {.kind = WIRE_REQUEST, .type = MSG_STORE_BEAT, .cluster = s->cluster_tag};

    buf_unref(s->beat_frame);
    s->beat_frame = wire_encode_frame(&h, &store_beat_req_schema, req);
    s->beat_sent = env_realtime(s->env);
}

static void send_beat(struct storage_server *s)
{
    struct pg_ready ready[READY_MAX];
    struct disk_report disks[DEVICE_DISKS_MAX];
    char stall[STEP_TEXT_SIZE];
    struct chunk_store_stats st;
    struct env_secrets secrets;
    struct lagging lagging = {.overflow = is_cut_off(s) || chunk_store_gaps(s->cs)};
    struct recovery_backlog backlog = recovery_backlog(s);
    struct store_beat_req req = {.store = s->id.store, .start = s->id.start, .map_epoch = s->map ? s->map->epoch : 0,
                                 .fenced_writes = s->fenced_writes,
                                 .level = LEVEL_NOW, .version = wire_str_of(tc_version), .commit = wire_str_of(tc_commit),
                                 .gc_done = chunk_store_gc_cursor(s->cs), .behind = backlog.groups + backlog.chunks,
                                 .behind_groups = backlog.groups, .machine = wire_str_of(s->cfg.machine ? s->cfg.machine : "")};

    /* The leader may hear a node that gets no replies. Nothing may rely on such a node, nor on one whose index has gaps. */
    if (lagging.overflow && !req.behind)
        req.behind = req.behind_groups = 1;
    recovery_list_lagging(s, &lagging);
    scrub_list_lagging(s, &lagging);
    holder_list_lagging(s, &lagging);
    req.itemized = !lagging.overflow;
    req.lagging = (struct wire_u64s){lagging.groups, req.itemized ? lagging.n : 0};
    server_look(s);
    counts_tick(s);
    chunk_store_stats(s->cs, &st);
    if (s->cfg.devices)
        devices_to_beat(s->cfg.devices, disks, &req);
    req.capacity = st.total;
    req.free = st.free;
    req.fast_room = st.fast_room;
    req.used = st.blocks * BLOCK_SIZE + st.fragment_bytes;
    req.fragment_bytes = st.fragment_bytes;
    req.chunks = st.chunks;
    if (st.free < FULL_BYTES) /* free is above the reserve: writes are refused at once, or soon */
        req.flags |= STORE_FULL;
    if (st.free < st.total / NEARLY_FULL_DIVISOR)
        req.flags |= STORE_NEARLY_FULL;
    if (st.few_files)
        req.flags |= STORE_FEW_FILES;
    if (st.fast_limits)
        req.flags |= STORE_FAST_LIMITS | STORE_NEARLY_FULL;
    req.disk = st.disk;
    req.disk_kind = s->kind.current;
    if (st.disk_error || s->failing)
        req.flags |= STORE_DISK_ERROR;
    if (st.fast_error || s->failing_fast)
        req.flags |= STORE_FAST_ERROR;
    if (chunk_store_gaps(s->cs))
        req.flags |= STORE_INDEX_GAPS;
    if (s->cfg.system_disk)
        req.flags |= STORE_SYSTEM_DISK;
    node_space_beat(s, &st, &req);
    recovery_beat(s, &req);
    req.handed_over = former_holder_handed_over(s);
    scrub_beat(s, &req);
    backups_beat(s, &req);
    req.has_stall = stall_report(env_now(s->env), env_now(s->env) - MIN(env_now(s->env), STALL_TOLD_NS), stall, &req.stall);
    req.log = log_receiver_report(s);
    req.has_log = req.log.last.index > 0;
    req.aside = server_quarantined(s).n;
    req.aside_bytes = server_quarantined(s).bytes;
    clock_beat(s, &req);
    peer_watch_beat(s, &req);
    env_secrets(s->env, false, &secrets);
    req.key_trouble = wire_str_of(secrets.unusable ? secrets.unusable : "");
    req.ready.items = ready;
    req.ready.n = recovery_ready(s, ready, READY_MAX);
    beat_remember(s, &req);
    s->leader_call.done = beat_on_reply;
    rpc_call(leader_current(s), &s->leader_call, MSG_STORE_BEAT, &store_beat_req_schema, &req, NULL, CALL_NS);
}

void leader_last_word(struct storage_server *s)
{
    if (!s->registered || s->closing)
        return;
    rpc_cancel(&s->leader_call);
    send_beat(s);
}

void leader_tell(struct storage_server *s)
{
    if (!s->registered || s->closing)
        return;
    rpc_cancel(&s->leader_call); /* a beat: its answer is not waited for, the next one's says the same */
    env_timer_set(s->env, &s->beat_timer, env_now(s->env));
}

static void beat_fire(struct env_timer *t)
{
    struct storage_server *s = container_of(t, struct storage_server, beat_timer);

    if (s->fatal_told || rpc_pending(&s->leader_call))
        return;
    if (s->registered)
        send_beat(s);
    else
        send_register(s);
}

int leader_request(struct fiber *f, struct storage_server *s, uint16_t type, const void *req, uint64_t deadline, void *ret_res)
{
    const size_t mark = fiber_mark(f);

    for (; env_now(s->env) < deadline && !fiber_cancelled(f); fiber_release(f, mark)) {
        const struct rpc_query q = {.type = type, .body = req, .deadline = env_now(s->env) + ASK_NS, .retry_ns = RETRY_NS};
        struct rpc_answer *a = rpc_answer_new(f);
        struct rpc_batch *batch = rpc_batch_new(f);

        rpc_batch_send(batch, leader_current(s), &q, a);
        (void)rpc_batch_next(batch, 0);
        if (a->status == 0)
            return rpc_decode(a, schema_of(type, WIRE_REPLY), ret_res);
        if (a->status == -TC_E_NOT_LEADER)
            leader_hint(s, a->body);
        else
            leader_next(s);
        lost_silence(s);
        (void)fiber_sleep_until(f, env_now(s->env) + RETRY_NS);
    }
    return -TC_E_UNREACHABLE;
}

int leader_links_open(struct storage_server *s)
{
    if (!s->cfg.n_metas)
        return -TC_E_CONFIG;
    s->links = tc_calloc(LEADER_LINKS_MAX, sizeof(*s->links));
    for (uint32_t i = 0; i < s->cfg.n_metas; i++) {
        int r = link_at(s, wire_str_of(s->cfg.metas[i]));

        if (r < 0)
            return r;
    }
    if (s->map)
        leader_learn(s, s->map);
    return 0;
}

int leader_open(struct storage_server *s)
{
    struct chunk_store_stats st;

    chunk_store_stats(s->cs, &st);
    s->opened_on = st.total;
    s->cfg.beat_ms = s->cfg.beat_ms ? s->cfg.beat_ms : BEAT_MS_DEFAULT;
    clock_open(s);
    s->beat_timer.fn = beat_fire;
    s->map_timer.fn = map_timer_fire;
    s->run = env_random(s->env) | 1;
    env_timer_set(s->env, &s->beat_timer, env_now(s->env));
    return leader_links_open(s);
}

void leader_close(struct storage_server *s)
{
    env_timer_cancel(s->env, &s->beat_timer);
    env_timer_cancel(s->env, &s->map_timer);
    for (uint32_t i = 0; i < s->n_links; i++)
        rpc_link_close(s->links[i].link);
    free(s->links);
    s->beat_frame = buf_unref(s->beat_frame);
    server_gc_end(s);
}
