/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides whether a storage node that registers with an empty data directory may replace the node that had its number (PROTOCOL 6.1). The
 * code calls such a node a *newcomer*.
 *
 * Usually the disk is merely not mounted, and its data is still needed. The newcomer then keeps retrying, and the status asks the operator
 * to check the disk. It is accepted as a replacement in three cases:
 *
 * - Automatically, if no data can be lost and no rebuild is wasted. Every placement group must have a quorum of complete replicas without
 *   the old node, and a rebuild must be due or already done. The directory must also be a mount point, or be on a disk of the old size.
 *   Somebody who empties a directory does so on purpose, whereas an unused mount point lies on a different disk.
 * - At once, if the old node was drained and its disk does not seem to be missing.
 * - On an operator's command (`tercet node replace`), if every group has a quorum without the old node.
 *
 * A newcomer at another address always needs that command, because it may have the number by mistake. So does one on the root filesystem
 * in place of a node that had a disk of its own, and the command must then allow the system disk. A daemon whose disk seems to be missing
 * still needs the command after its node has been removed or abandoned, when it would otherwise join as a new node.
 *
 * Replacements are accepted one at a time, and not while an entry of the planner is in flight, so that each is judged by the groups as the
 * previous entry left them.
 *
 * A replaced node that returns is reinstated if a group still lists it and its replacement is down. (That replacement has usually run in
 * the empty mount point.) The old node's block versions are comparable with the others', and a group may need it. In groups that have been
 * rebuilt in the meantime, it starts as a new replica (tests/model/replace.c).
 *
 * A returning node is told instead that it was removed if the cluster has forgotten it, or if its directory is an outdated copy. The reply
 * says whether that directory can safely be emptied.
 */
#include "meta/server/server_internal.h"

#include <stdio.h>

#include "common/env/resolver.h"
#include "meta/nodes/fsm_former_nodes.h"
#include "meta/nodes/server_lagging.h"

#define NEWCOMERS_MAX 64u
#define GONE_NS (5 * NS_PER_S)     /* A newcomer retries several times a second. */
#define LOOK_NS (500 * NS_PER_MS)  /* between two evaluations of a newcomer, because each scans all groups */
#define NOTICE_NS (2 * NS_PER_S)   /* for a newcomer to notice that a disk has been mounted over its directory */
#define SAVE_NS (8 * NS_PER_S)      /* for the other nodes to save a map, or to report that their disks have failed */
#define TEXT_MAX 1024
#define GONE "this data directory belongs to a storage node that was removed or replaced"

struct newcomer {
    uint64_t store;
    uint32_t node, wait;
    bool granted; /* An operator has approved the replacement ... */
    uint64_t granted_for; /* ... of this store, or 0 for a removed node. */
    bool corrupt; /* It stands in for the old node, whose corrupt files are still in its directory (PROTOCOL 4.15). */
    bool duplicate; /* The old node is running. */
    bool removed;   /* The old node has been removed or abandoned. */
    bool elsewhere, system_disk; /* It differs from the old node in its address, and in being on the root filesystem. */
    bool unmounted;              /* Its directory looks like a mount point without its disk. */
    uint64_t since, asked_at, looked_at, granted_at;
    uint64_t epoch; /* of the map whose saving tests the other disks; 0: not proposed yet */
    uint64_t held, groups, lacking; /* the old node's bytes, its groups, and those of them that lack a quorum without it */
    uint64_t blocked;               /* the groups that lack one even if incomplete replicas count, so that no operator can approve it */
    const char *kinds;              /* of those groups, for messages */
    char endpoint[128], dir[160];
};

/* ---- whether the placement groups can do without a node ---- */

/*
 * Returns whether the member @store of @group is readable and, with @whole, has no known gaps. The node must have been heard since @c
 * appeared, because one that lost power together with the old node still counts as up for a moment. It must also have passed the disk test.
 */
static bool copy_good(struct meta_server *s, uint64_t store, uint64_t group, bool whole, const struct newcomer *c)
{
    const struct fsm_store *st = fsm_store(s->fsm, store);
    const struct meta_store *h = store_find_health(s, store);

    if (!st || st->state == STORE_REPLACED || !h || h->heard_at < c->since || h->map_epoch < c->epoch || !store_up(s, store))
        return false;
    return !whole || (store_is_complete_in(h, group) && !(h->flags & STORE_DISK_ERROR));
}

/* Counts the groups of @store whose other replicas do not form a read quorum. */
static uint64_t groups_lacking(struct meta_server *s, uint64_t store, bool whole, const struct newcomer *c, uint64_t *ret_groups)
{
    uint64_t lacking = 0, groups = 0;

    FOR_EACH_GROUP(it, fsm_groups(s->fsm)) {
        const struct map_pg *pg = it.group;
        uint32_t others = 0;
        bool of_it = map_is_c1(pg, store);

        for (unsigned v = 0; of_it && v < pg->n; v++)
            others += pg->voters[v] != store && copy_good(s, pg->voters[v], it.id, whole, c);
        groups += of_it;
        lacking += of_it && others < pg->quorums.r;
    }
    if (ret_groups)
        *ret_groups = groups;
    return lacking;
}

/*
 * Counts the groups that lack a quorum. The member with the number @node cannot run beside the directory that asks, so a write quorum that
 * lacks only that member is no reason to keep the directory.
 */
static uint64_t groups_stuck(struct meta_server *s, uint32_t node, bool whole, const struct newcomer *c)
{
    const struct fsm_store *successor = fsm_store_of_node(s->fsm, node);
    uint64_t stuck = 0;

    FOR_EACH_GROUP(it, fsm_groups(s->fsm)) {
        const struct map_pg *pg = it.group;
        uint32_t up = 0, displaced = 0;

        for (unsigned v = 0; v < pg->n; v++) {
            /* A directory that has been away may have the intact copy of a block that is lost on the others. */
            const bool good = copy_good(s, pg->voters[v], it.id, whole, c) && !(whole && store_find_health(s, pg->voters[v])->lost);

            up += good;
            displaced += !good && successor && pg->voters[v] == successor->store;
        }
        stuck += up < pg->quorums.r || (!it.layout && up + displaced < pg->quorums.w); /* No client writes to holders. */
    }
    return stuck;
}

/* ---- waiting newcomers ---- */

static bool here(struct meta_server *s, const struct newcomer *c)
{
    return c->asked_at && env_now(s->env) - c->asked_at < GONE_NS;
}

static bool is_waiting(struct meta_server *s, const struct newcomer *c)
{
    return here(s, c) && c->wait && !fsm_store(s->fsm, c->store);
}

/* Copies text for JSON messages, and replaces quotes and everything except printable ASCII. */
static void copy_text(char *to, size_t room, struct wire_str from)
{
    size_t n = MIN((size_t)from.n, room - 1);

    for (size_t i = 0; i < n; i++)
        to[i] = from.p[i] < 0x20 || from.p[i] > 0x7e || from.p[i] == '"' ? '?' : from.p[i];
    to[n] = 0;
}

static bool is_text(const char *text, struct wire_str other)
{
    return strlen(text) == other.n && memcmp(text, other.p, other.n) == 0;
}

/* Finds or adds the newcomer. It takes the place of an earlier one at its address, or else of the one that has been silent longest. */
static struct newcomer *newcomer_get(struct meta_server *s, const struct store_register_req *req)
{
    struct lead *l = s->lead;
    struct newcomer *c = NULL, *earlier = NULL;

    if (!l->newcomers)
        l->newcomers = tc_calloc(NEWCOMERS_MAX, sizeof(*l->newcomers));
    for (uint32_t i = 0; i < NEWCOMERS_MAX; i++) {
        if (l->newcomers[i].store == req->store)
            return &l->newcomers[i];
        if (!c || l->newcomers[i].asked_at < c->asked_at)
            c = &l->newcomers[i];
        if (l->newcomers[i].node == req->node && is_text(l->newcomers[i].endpoint, req->endpoint))
            earlier = &l->newcomers[i];
    }
    c = earlier ? earlier : c;
    *c = (struct newcomer){.store = req->store, .node = req->node, .corrupt = req->corrupt};
    copy_text(c->endpoint, sizeof(c->endpoint), req->endpoint);
    copy_text(c->dir, sizeof(c->dir), req->dir);
    return c;
}

static struct newcomer *newcomer_ask(struct meta_server *s, const struct store_register_req *req, bool duplicate)
{
    const struct fsm_store *old = fsm_store_of_node(s->fsm, req->node);
    struct newcomer *c = newcomer_get(s, req);

    if (!here(s, c) || c->duplicate != duplicate) {
        c->since = env_now(s->env);
        c->epoch = 0;
    }
    c->duplicate = duplicate;
    c->granted = c->granted && !duplicate && c->granted_for == (old ? old->store : 0);
    c->asked_at = env_now(s->env);
    c->kinds = layout_count(fsm_groups(s->fsm).classes) ? "placement or holder" : "placement";
    return c;
}

/* Before the leader has heard the old node, only the size of its disk shows that it was on the same filesystem. */
static bool moves_to_system_disk(struct meta_server *s, const struct fsm_store *old, const struct store_register_req *req)
{
    const struct meta_store *h = store_find_health(s, old->store);

    return req->system_disk && !req->corrupt && req->capacity != old->capacity && !(h && (h->flags & STORE_SYSTEM_DISK));
}

/* This may also be a subdirectory of a new disk, so an operator's command needs no option to accept it. */
static bool seems_unmounted(const struct fsm_store *old, const struct store_register_req *req)
{
    return !req->mounted && req->capacity != old->capacity;
}

static void describe(struct meta_server *s, struct newcomer *c, const struct fsm_store *old, const struct store_register_req *req)
{
    const struct meta_store *h = store_find_health(s, old->store);

    c->removed = false;
    c->held = h ? h->used : 0;
    c->elsewhere = !is_text(old->endpoint, req->endpoint);
    c->system_disk = moves_to_system_disk(s, old, req);
    c->unmounted = seems_unmounted(old, req);
}

/* The advice is to mount a disk and then to approve, so an approval may be meant for that disk rather than for the directory below it. */
static bool may_be_covered(struct meta_server *s, const struct newcomer *c)
{
    return c->unmounted && env_now(s->env) - c->granted_at < NOTICE_NS;
}

/* Returns the reason why the newcomer has to wait (enum store_wait), or 0. */
static uint32_t judge(struct meta_server *s, struct newcomer *c, const struct fsm_store *old)
{
    c->lacking = groups_lacking(s, old->store, !c->granted, c, &c->groups);
    c->blocked = c->lacking && !c->granted ? groups_lacking(s, old->store, false, c, NULL) : c->lacking;
    if (c->granted)
        return c->blocked ? STORE_WAIT_COPIES : may_be_covered(s, c) ? STORE_WAIT_DISK : 0;
    if (c->elsewhere)
        return STORE_WAIT_ADDRESS;
    if (c->system_disk)
        return STORE_WAIT_SYSTEM_DISK;
    if (c->lacking)
        return STORE_WAIT_COPIES;
    if (c->unmounted)
        return STORE_WAIT_DISK;
    return !c->groups || placement_rebuilds(s, old) ? 0 : STORE_WAIT_REBUILD;
}

/* Returns whether an entry that changes the replica sets is in flight, so that its outcome is not known yet. */
static bool entry_under_way(struct meta_server *s)
{
    const struct lead *l = s->lead;

    return l->pg_update.in_flight || l->take_back.in_flight || (l->replacing && store_registering(s, l->replacing));
}

static void back_applied(struct meta_server *s, int status)
{
    if (status == 0)
        store_came(s, s->lead->take_back_store); /* The node registers again, and is then accepted. */
}

/* ---- messages and registration ---- */

static void what_text(const struct newcomer *c, char out[TEXT_MAX])
{
    char held[48];

    if (c->held >> 30)
        snprintf(held, sizeof(held), "%llu GiB", (unsigned long long)(c->held >> 30));
    else if (c->held >> 20)
        snprintf(held, sizeof(held), "%llu MiB", (unsigned long long)(c->held >> 20));
    else
        snprintf(held, sizeof(held), "%llu %s groups", (unsigned long long)c->groups, c->kinds);
    if (c->removed)
        snprintf(out, TEXT_MAX, "storage node %u was removed, but its daemon (%s) is running with an empty data directory %s, %s", c->node,
                 c->endpoint, c->system_disk ? "on the system disk" : "that is not a mount point", c->dir);
    else if (c->corrupt)
        snprintf(out, TEXT_MAX, "storage node %u cannot serve its %s, because the journal or the index in %s is corrupt or outdated; its "
                 "files are unchanged", c->node, held, c->dir);
    else if (c->elsewhere)
        snprintf(out, TEXT_MAX, "storage node %u is down, and a daemon at another address (%s) has started with its ID and an empty data "
                 "directory; the node previously held %s", c->node, c->endpoint, held);
    else
        snprintf(out, TEXT_MAX, "storage node %u started with an empty data directory%s%s, but previously held %s", c->node,
                 c->dir[0] ? " " : "", c->dir, held);
}

static const char *first_check(const struct newcomer *c)
{
    if (c->corrupt)
        return "check its disk, and restart the node if the error may have been temporary";
    if (c->elsewhere)
        return "if that daemon has the ID by mistake, stop it, and start the real node";
    return "check that its disk is mounted; the node resumes automatically once it is";
}

/* Waiting may never end, as with a full or corrupt replica, so the command is named whenever it would be accepted. */
static void cure_text(const struct newcomer *c, char out[TEXT_MAX])
{
    const char *when = c->corrupt ? "Otherwise," : "If the disk is lost,";
    char first[320] = "", meanwhile[256] = "";

    if (c->removed) {
        snprintf(out, TEXT_MAX, "on its host, run `systemctl disable --now tercet-storage@%u`, and delete its section from the "
                 "configuration. To add it again, mount a new disk at %s instead, or run `tercet node replace %u%s`",
                 c->node, c->dir, c->node, c->system_disk ? " --allow-system-disk" : "");
        return;
    }
    if (c->blocked) {
        snprintf(out, TEXT_MAX, "%s. Keep the old disk and its files: %llu %s groups have no quorum without them. Start the other storage "
                 "nodes; if their disks are lost too, `tercet recover` shows how to continue", first_check(c),
                 (unsigned long long)c->blocked, c->kinds);
        return;
    }
    if (c->system_disk)
        snprintf(first, sizeof first, " mount a new one at %s, which is on the system disk now, and", c->dir);
    else if (c->unmounted && !c->corrupt)
        snprintf(first, sizeof first, " mount a new one at %s, which is now a plain directory on a filesystem of another size, and",
                 c->dir);
    if (c->lacking)
        snprintf(meanwhile, sizeof meanwhile, " Keep the old disk: the other nodes of %llu %s groups are catching up, full or have corrupt "
                 "data, and may need it.", (unsigned long long)c->lacking, c->kinds);
    else if (c->wait == STORE_WAIT_REBUILD)
        snprintf(meanwhile, sizeof meanwhile, " It is rebuilt after rebuild_after_ms, unless a node is in maintenance.");
    snprintf(out, TEXT_MAX, "%s.%s %s%s run `tercet node replace %u`%s", first_check(c), meanwhile, when, first, c->node,
             c->lacking ? ", and then `tercet damaged` to list any files that have lost data" : "");
}

static void refuse(struct meta_server *s, const struct request *q, uint32_t wait, const char *why)
{
    const struct store_register_req *req = q->msg;
    struct store_register_res res = {.start = req->start, .map_epoch = fsm_map_epoch(s->fsm),
                                     .cluster = fsm_genesis(s->fsm)->cluster, .wait = wait, .why = wire_str_of(why)};

    server_reply(s, q->peer, q->id, q->type, -TC_E_BUSY, &store_register_res_schema, &res);
}

/* Tells the newcomer why it has to wait, and logs that unless the reason is still @was. */
static void keep_waiting(struct meta_server *s, const struct request *q, const struct newcomer *c, uint32_t was)
{
    char what[TEXT_MAX], cure[TEXT_MAX], *why;

    what_text(c, what);
    cure_text(c, cure);
    if (c->wait != was)
        LOG_WARN("meta", "a storage node started with an empty data directory", "node=%u what=\"%s\" cure=\"%s\"", c->node, what, cure);
    why = tc_asprintf("%s: %s", what, cure);
    refuse(s, q, c->wait, why);
    free(why);
}

static bool removed_node_waits(struct meta_server *s, const struct request *q)
{
    const struct store_register_req *req = q->msg;
    struct fsm_store former;
    struct newcomer *c;
    uint32_t was;

    if (req->corrupt || !fsm_former_node(s->fsm, req->node, &former) || !is_text(former.endpoint, req->endpoint) ||
        !(moves_to_system_disk(s, &former, req) || seems_unmounted(&former, req)))
        return false;
    c = newcomer_ask(s, req, false);
    was = c->removed ? c->wait : 0;
    c->removed = true;
    c->system_disk = moves_to_system_disk(s, &former, req);
    c->held = c->groups = c->lacking = 0;
    c->wait = c->system_disk ? STORE_WAIT_SYSTEM_DISK : STORE_WAIT_DISK;
    if (!c->granted)
        keep_waiting(s, q, c, was);
    return !c->granted;
}

/* The registrations of an unused ID are judged by the applied state, so the second of two entries in flight would replace the first. */
static bool new_node_waits(struct meta_server *s, const struct request *q)
{
    const struct store_register_req *req = q->msg;

    for (uint32_t i = 0; s->lead->newcomers && i < NEWCOMERS_MAX; i++) {
        if (s->lead->newcomers[i].node == req->node && store_registering(s, s->lead->newcomers[i].store)) {
            server_reply(s, q->peer, q->id, q->type, -TC_E_AGAIN, NULL, NULL);
            return true;
        }
    }
    if (removed_node_waits(s, q))
        return true;
    newcomer_ask(s, req, false)->wait = 0;
    return false;
}

/*
 * An idle node does not notice that its disk has died, but it does when it has to save a map. An entry that changes no setting makes a new
 * one, so the other nodes are judged after they have tried.
 */
static void test_disks(struct meta_server *s, struct newcomer *c)
{
    if (!c->epoch && fsm_level(s->fsm) >= LEVEL_POSIX &&
        internal_propose(s, CMD_SETTINGS, &cluster_settings_schema, &(struct cluster_settings){0}, NULL, NULL) == 0)
        c->epoch = fsm_map_epoch(s->fsm) + 1;
}

static bool awaits_other_nodes(struct meta_server *s, const struct newcomer *c, const struct fsm_store *old)
{
    const uint64_t waited = env_now(s->env) - c->since;

    if (waited < LOOK_NS || (!c->epoch && fsm_level(s->fsm) >= LEVEL_POSIX))
        return true;
    for (const struct meta_store *h = s->stores; h && waited < SAVE_NS; h = h->hh.next) {
        if (h->id != old->store && h->map_epoch < c->epoch && !(h->flags & STORE_DISK_ERROR) && store_up(s, h->id))
            return true;
    }
    return false;
}

bool replacement_waits(struct meta_server *s, const struct request *q)
{
    const struct store_register_req *req = q->msg;
    const struct fsm_store *old = fsm_store_of_node(s->fsm, req->node);
    uint64_t now = env_now(s->env);
    struct lead *l = s->lead;
    struct newcomer *c;
    uint32_t was;

    if (!req->empty || fsm_store(s->fsm, req->store))
        return false;
    if (!old)
        return new_node_waits(s, q);
    c = newcomer_ask(s, req, false);
    describe(s, c, old, req);
    test_disks(s, c);
    if (awaits_other_nodes(s, c, old)) {
        server_reply(s, q->peer, q->id, q->type, -TC_E_AGAIN, NULL, NULL);
        return true;
    }
    was = c->wait;
    if (!c->wait || c->granted || now - c->looked_at >= LOOK_NS) {
        c->looked_at = now;
        c->wait = judge(s, c, old);
    }
    if (!c->wait) {
        if (entry_under_way(s)) {
            server_reply(s, q->peer, q->id, q->type, -TC_E_AGAIN, NULL, NULL);
            return true;
        }
        LOG_INFO("meta", "a replacement is taking over from a storage node", "node=%u store=%016llx groups=%llu by=%s", req->node,
                 (unsigned long long)old->store, (unsigned long long)c->groups, c->granted ? "operator" : "itself");
        l->replacing = req->store;
        *c = (struct newcomer){0};
        return false;
    }
    keep_waiting(s, q, c, was);
    return true;
}

void replacement_note_duplicate(struct meta_server *s, const struct store_register_req *req)
{
    const struct fsm_store *old = fsm_store_of_node(s->fsm, req->node);
    struct newcomer *c = newcomer_ask(s, req, true);

    c->wait = 0;
    c->elsewhere = old && !is_text(old->endpoint, req->endpoint);
    if (c->since == c->asked_at)
        LOG_WARN("meta", "rejected a storage node whose ID is in use by a running node", "node=%u endpoint=%s", req->node, c->endpoint);
}

/* Returns whether the data directory is an outdated copy, which lacks writes that the node has acknowledged since. */
static bool older(const struct fsm_store *st, const struct store_register_req *req)
{
    return req->start < st->start || (req->start == st->start && st->served && req->run != st->run);
}

static void answer_gone(struct meta_server *s, const struct request *q)
{
    const struct store_register_req *req = q->msg;
    struct store_register_res res = {.start = req->start, .map_epoch = fsm_map_epoch(s->fsm),
                                     .cluster = fsm_genesis(s->fsm)->cluster, .rolled_back = true, .removed = true};
    struct newcomer *c = newcomer_ask(s, req, false);
    uint64_t stuck;
    char why[TEXT_MAX];

    if (env_now(s->env) - c->since < (s->cfg.store_down_ms + 200) * NS_PER_MS) { /* Wait to see which other nodes are up. */
        server_reply(s, q->peer, q->id, q->type, -TC_E_AGAIN, NULL, NULL);
        return;
    }
    stuck = groups_stuck(s, req->node, false, c);

    if (stuck)
        snprintf(why, sizeof(why), GONE ". Do NOT empty the directory: %llu %s groups have no quorum, and it may hold the only "
                 "replica of their data. Start the other storage nodes", (unsigned long long)stuck, c->kinds);
    else if (groups_stuck(s, req->node, true, c))
        snprintf(why, sizeof(why), GONE ". Do NOT delete its files: other nodes have corrupt or missing replicas, so it may hold the only "
                 "intact ones. To return the node to service, move the files out to a safe place, or mount another disk");
    else
        snprintf(why, sizeof(why), GONE "; every %s group has a quorum without it. Unless data was lost with the node, you can "
                 "move the files out of its data directory to return it to service", c->kinds);
    res.why = wire_str_of(why);
    server_reply(s, q->peer, q->id, q->type, 0, &store_register_res_schema, &res);
}

static void take_back(struct meta_server *s, const struct request *q, const struct fsm_store *st)
{
    struct store_info info = {.store = st->store, .node = st->node, .endpoint = wire_str_of(st->endpoint),
                              .zone = wire_str_of(st->zone), .start = st->start, .state = STORE_BACK};

    if (!entry_under_way(s) && proposal_submit(s, &s->lead->take_back, CMD_STORE_STATE, &store_info_schema, &info, back_applied) == 0) {
        s->lead->take_back_store = st->store;
        LOG_INFO("meta", "a replaced storage node has been reinstated", "node=%u store=%016llx endpoint=%.*s", st->node,
                 (unsigned long long)st->store, (int)((const struct store_register_req *)q->msg)->endpoint.n,
                 ((const struct store_register_req *)q->msg)->endpoint.p);
    }
    server_reply(s, q->peer, q->id, q->type, -TC_E_AGAIN, NULL, NULL); /* Its next attempt is an ordinary registration. */
}

bool replaced_node_returns(struct meta_server *s, const struct request *q)
{
    const struct store_register_req *req = q->msg;
    const struct fsm_store *st = fsm_store(s->fsm, req->store), *other;

    if (req->empty || (st && st->state != STORE_REPLACED))
        return false;
    other = fsm_store_of_node(s->fsm, req->node);
    if (!st || st->node != req->node || older(st, req))
        answer_gone(s, q);
    else if (other && store_may_live(s, other->store))
        refuse(s, q, STORE_WAIT_TAKEN, "this node was replaced, and its replacement is still being rebuilt. Keep this data directory until "
               "the rebuild is complete: it is used again if the replacement fails");
    else if (fsm_level(s->fsm) < LEVEL_TAKE_BACK)
        refuse(s, q, STORE_WAIT_TAKEN, "this node was replaced, but its replacement has not been rebuilt. Keep this data directory: it is "
               "used again once the upgrade is finalized with `tercet meta upgrade`");
    else
        take_back(s, q, st);
    return true;
}

/* ---- the operator's approval ---- */

/* Without an address in the request, a newcomer at the old one takes precedence. EXIST means that there are several others. */
static int choose(struct meta_server *s, const struct node_admin_req *req, struct newcomer **ret)
{
    unsigned others = 0;

    for (uint32_t i = 0; s->lead->newcomers && i < NEWCOMERS_MAX; i++) {
        struct newcomer *c = &s->lead->newcomers[i];

        if (c->node != req->node || !is_waiting(s, c) || (req->endpoint.n && !is_text(c->endpoint, req->endpoint)))
            continue;
        *ret = c;
        if (!c->elsewhere)
            return 0;
        others++;
    }
    return others == 1 ? 0 : others ? -TC_E_EXIST : -TC_E_AGAIN;
}

static bool has_predecessor(struct meta_server *s, uint32_t node)
{
    uint32_t n;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);

    for (uint32_t i = 0; i < n; i++) {
        if (st[i].node == node && st[i].state == STORE_REPLACED)
            return true;
    }
    return false;
}

int replacement_approve(struct meta_server *s, const struct node_admin_req *req)
{
    const struct fsm_store *old = fsm_store_of_node(s->fsm, req->node);
    struct newcomer *c = NULL;
    int r;

    r = choose(s, req, &c);
    if (!old && (r < 0 || !c->removed))
        return -TC_E_NOENT;
    if (r == -TC_E_AGAIN && store_up(s, old->store))
        return has_predecessor(s, req->node) ? 0 : -TC_E_BUSY; /* The rebuild may have just begun by itself. */
    if (r < 0)
        return r;
    if (c->system_disk && !req->system_disk)
        return -TC_E_XDEV;
    if (old && !(c->granted && awaits_other_nodes(s, c, old)) && groups_lacking(s, old->store, false, c, NULL)) {
        c->granted = false; /* The command reports this refusal, so its earlier requests must not take effect later. */
        return -TC_E_QUORUM_LOST;
    }
    if (c->granted)
        return 0;
    LOG_INFO("meta", "an administrator approved the replacement of a storage node", "node=%u store=%016llx endpoint=%s", req->node,
             (unsigned long long)(old ? old->store : 0), c->endpoint);
    c->granted_at = c->since = env_now(s->env);
    c->epoch = 0; /* The last test of the other disks may be old. */
    c->granted = true;
    c->granted_for = old ? old->store : 0;
    return 0;
}

/* An approval does not outlast the return of the old node, even if its newcomer is silent for all that time. */
void replacement_note_beat(struct meta_server *s, uint32_t node)
{
    for (uint32_t i = 0; s->lead->newcomers && i < NEWCOMERS_MAX; i++)
        s->lead->newcomers[i].granted = s->lead->newcomers[i].granted && s->lead->newcomers[i].node != node;
}

/* ---- status ---- */

void replacement_problems(struct meta_server *s, struct meta_status *d)
{
    for (uint32_t i = 0; s->lead && s->lead->newcomers && i < NEWCOMERS_MAX; i++) {
        const struct newcomer *c = &s->lead->newcomers[i];
        char what[TEXT_MAX], cure[TEXT_MAX];
        struct status_problem *p;

        if (!is_waiting(s, c))
            continue;
        what_text(c, what);
        cure_text(c, cure);
        p = problem_add(d, PROBLEM_NODE_EMPTY, c->node, "%s", what);
        p->cure = status_format(&d->pool, "%s", cure);
        STATUS_SET(p, node, c->node);
        STATUS_SET(p, endpoint, c->endpoint);
        STATUS_SET(p, dir, c->dir);
        STATUS_SET(p, held, c->held);
        STATUS_SET(p, groups, c->groups);
        STATUS_SET(p, lacking, c->lacking);
    }
}

/* A new disk at the old address is refused too, until the leader has missed the old node. */
void replacement_duplicates(struct meta_server *s, struct meta_status *d)
{
    for (uint32_t i = 0; s->lead && s->lead->newcomers && i < NEWCOMERS_MAX; i++) {
        const struct newcomer *c = &s->lead->newcomers[i];
        const struct fsm_store *old = here(s, c) && c->duplicate && c->elsewhere ? fsm_store_of_node(s->fsm, c->node) : NULL;
        struct status_problem *p;
        char host[HOST_MAX_BYTES];
        const char *port, *stop;

        if (!old || !store_up(s, old->store))
            continue;
        if (endpoint_same_host(old->endpoint, c->endpoint) || endpoint_split(c->endpoint, host, &port) < 0)
            stop = status_format(&d->pool, "stop the daemon at %s", c->endpoint);
        else
            stop = status_format(&d->pool, "run `systemctl disable --now tercet-storage@%u` on %s", c->node, host);
        p = problem_add(d, PROBLEM_NODE_DUPLICATE, c->node, "a second daemon (%s) has the ID of storage node %u (%s), so its disk is not "
                        "used", c->endpoint, c->node, old->endpoint);
        p->cure = status_format(&d->pool, "%s, and give it an unused ID in its configuration. If a `tercet join` was interrupted there, "
                                "run that again instead", stop);
        STATUS_SET(p, endpoint, c->endpoint);
        STATUS_SET(p, dir, c->dir);
    }
}
