/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader does not take this store in (PROTOCOL 6.1): its directory is of another cluster or node, its place is
 * taken, or it is empty where another store is known. What only an operator can mend ends the node; what passes is asked
 * again.
 *
 * A store looks at its directory once a second, too: when a disk was mounted over it, or it is gone, the node starts anew with what is
 * there now. Files are opened by their paths: those of another store would be taken for its own.
 */
#include "storage/server/server_int.h"

#include "common/base/log.h"

#define TAKEN_MAX 60 /* answers, some 4 s: one that moved to another address is let in when the leader misses it there */
#define ASK_NS (500 * NS_PER_MS)
#define LOOK_NS NS_PER_S
#define TAKEN_NS (75 * NS_PER_MS)

/* ---- the directory ----------------------------------------------------------------------------------------------- */

/* By its path: what was opened is below, if something is mounted there now. */
bool server_dir_other(struct storage_server *s)
{
    struct identity id;
    int r = identity_peek(s->vfs, s->id_file.dir, &id);

    return r == -TC_E_NOENT || (r == 0 && (id.store != s->id.store || id.token != s->fast.halves.id.token)) ||
           device_pair_displaced(&s->fast.halves);
}

static void look_run(struct env_job *j)
{
    struct storage_server *s = container_of(j, struct storage_server, look_job);

    s->look_other = server_dir_other(s);
}

static void look_done(struct env_job *j)
{
    struct storage_server *s = container_of(j, struct storage_server, look_job);

    s->busy--;
    s->looking = false;
    if (s->look_other && !s->closing)
        server_fatal(s, -TC_E_AGAIN, SERVER_DIR_OTHER);
}

void server_look(struct storage_server *s)
{
    if (s->looking || env_now(s->env) - s->looked_at < LOOK_NS)
        return;
    s->looked_at = env_now(s->env);
    s->looking = true;
    s->busy++;
    s->look_job.run = look_run;
    s->look_job.done = look_done;
    env_job_submit(s->env, &s->jobs, &s->look_job);
}

/* ---- refused ------------------------------------------------------------------------------------------------------- */

static void place_taken(struct storage_server *s)
{
    if (s->taken++ == 0)
        LOG_WARN("storage", s->empty ? "another running storage node has this node's ID; waiting until it is down"
                                     : "this storage node is already running at another address; waiting until it is down there",
                 "node=%u store=%016llx dir=%s", s->cfg.node, (unsigned long long)s->id.store, s->dir);
    if (!s->empty && s->taken == TAKEN_MAX)
        server_fatal(s, -TC_E_CONFIG, "this storage node is already running at another address, so one data directory is a copy of the "
                     "other. Stop one; never run a node from a copy");
}

/* True: the leader says what for. */
static bool waits(struct storage_server *s, struct slice body)
{
    struct wire_arena a = {0};
    struct store_register_res res = {0};

    if (!body.len || wire_decode(body, &store_register_res_schema, &a, &res) < 0)
        res.wait = 0;
    if (res.wait && res.wait != s->wait)
        LOG_WARN("storage", "waiting to be admitted to the cluster", "node=%u dir=%s why=\"%.*s\"", s->cfg.node, s->dir, (int)res.why.n,
                 res.why.n ? res.why.p : "");
    s->wait = res.wait;
    lost_follow_members(s, res.map_epoch);
    wire_arena_fini(&a);
    server_look(s);
    return s->wait != 0;
}

/* A single metadata server of another cluster may have taken over an address that a host name still resolves to. */
static bool belongs_elsewhere(const struct storage_server *s)
{
    uint32_t foreign = 0;

    for (uint32_t i = 0; i < s->n_links; i++)
        foreign += s->links[i].link->foreign;
    return 2 * foreign >= s->cfg.n_metas;
}

bool register_refused(struct storage_server *s, const struct rpc_reply *reply)
{
    uint64_t again = env_now(s->env) + ASK_NS;

    switch (reply->status) {
    case -TC_E_WRONG_CLUSTER:
        if (rpc_is_foreign(&reply->header, s->cluster_tag) && !belongs_elsewhere(s))
            return false;
        server_fatal(s, reply->status, "the data directory belongs to another cluster");
        return true;
    case -TC_E_CONFIG:
        server_fatal(s, reply->status, "the data directory belongs to another storage node; start it with that node's ID, or give this "
                     "node its own directory");
        return true;
    case -TC_E_BUSY:
        s->misses = 0;
        lost_heard(s);
        if (!waits(s, reply->body)) {
            place_taken(s);
            again = env_now(s->env) + TAKEN_NS;
        }
        env_timer_set(s->env, &s->beat_timer, again);
        return true;
    default:
        return false;
    }
}

void register_removed(struct storage_server *s, const struct store_register_res *res)
{
    char *why = res->why.n ? tc_asprintf("%.*s", (int)res->why.n, res->why.p)
                           : tc_strdup("this storage node was removed or replaced. Keep its data directory until tercet status reports "
                                       "no problems; the node can then rejoin with an empty one");

    s->removed = true;
    server_fatal(s, -TC_E_CONFIG, why);
    free(why);
}
