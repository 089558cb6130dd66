/* SPDX-License-Identifier: Apache-2.0 */
/* Sends administrative actions on storage nodes to the leader, words their outcome, and tracks their progress (see node_admin.h). */
#include "admin/node_admin.h"

#include <inttypes.h>

#include "admin/class_needs.h"
#include "admin/query/leader.h"

#define NEWCOMER_MS 5000 /* how long an empty replacement node needs to notice a new disk, restart and contact the leader */

/* ---- messages ---- */

static char *refusal(uint32_t node, int err)
{
    switch (-err) {
    case TC_E_NOENT:
        return tc_asprintf("there is no storage node %u; `tercet node list` shows the registered nodes", node);
    case TC_E_QUORUM_LOST:
        return tc_asprintf("refused: without storage node %u, too few nodes would remain for the replication factor; add a node first "
                           "(nodes that are down, drained, in maintenance, failing or nearly full do not count)", node);
    case TC_E_BUSY:
        return tc_asprintf("refused: storage node %u still holds placement groups; drain it first (a node that stays down is rebuilt "
                           "elsewhere automatically if there is a spare node)", node);
    case TC_E_VERSION:
        return tc_strdup("refused: a storage class can accept less protection only when all metadata servers have been upgraded");
    case TC_E_NO_QUORUM:
        return tc_strdup("no metadata leader responds; see `tercet status`");
    default:
        return tc_asprintf("the metadata leader rejected the request: %s", tc_strerror(err));
    }
}

/* The message for an error that is specific to NODE_REPLACE, or NULL if the general one applies. */
static char *replace_refusal(uint32_t node, int err)
{
    switch (-err) {
    case TC_E_AGAIN:
        return tc_asprintf("storage node %u is not waiting with an empty data directory; mount the new disk, and run `tercet node replace "
                           "%u DIR` on its server, where DIR is the mount point", node, node);
    case TC_E_XDEV:
        return tc_asprintf("refused: the empty data directory of storage node %u is on the root filesystem. Mount the new disk there and "
                           "run this command again, or add --allow-system-disk to use the system disk anyway", node);
    case TC_E_EXIST:
        return tc_asprintf("refused: daemons at several addresses have the ID of storage node %u. Stop all but the one that is to replace "
                           "it; `tercet status` lists them", node);
    case TC_E_BUSY:
        return tc_asprintf("refused: storage node %u is up and has its data; stop it before you replace its disk", node);
    case TC_E_QUORUM_LOST:
        return tc_asprintf("refused: some placement groups have no quorum without the data of storage node %u. Start the other storage "
                           "nodes first, and keep the old disk", node);
    case TC_E_INVAL:
        return tc_strdup("the metadata servers run an older version, which rebuilds a node with an empty directory automatically");
    default:
        return NULL;
    }
}

static struct node_admin_result refuse(uint32_t node, enum node_action verb, int err)
{
    char *text = verb == NODE_REPLACE ? replace_refusal(node, err) : NULL;

    return (struct node_admin_result){.refused = true, .err = err, .error = text ? NULL : tc_error_name(err),
                                      .text = text ? text : refusal(node, err)};
}

static bool is_node(const struct status_node *n, const void *node)
{
    return n == node;
}

static char *promise_refusal(const struct meta_status *leader, const struct status_node *n, enum node_action verb)
{
    const struct weakening w = class_weakening(leader, &(struct departure){.leaves = is_node, .arg = n});
    char *text = w.text ? tc_asprintf("refused: without storage node %u, %s; add a disk to its server first, or accept that with `tercet "
                                      "node %s %u --survive=%u`", n->node, w.text, verb == NODE_DRAIN ? "drain" : "remove", n->node,
                                      w.survived) : NULL;

    free(w.text);
    return text;
}

/* Whether as many nodes as there are replicas would be able to take data without @leaving. */
static bool enough_takers(const struct meta_status *leader, const struct status_node *leaving)
{
    return class_takers(leader, &(struct departure){.leaves = is_node, .arg = leaving}, "") >= leader->n;
}

/* The message for a BUSY or QUORUM_LOST that is due to a storage class or a promise, or NULL. */
static char *class_refusal(const struct meta_status *leader, const struct status_node *n, enum node_action verb, int err)
{
    char *need, *text;

    if (verb == NODE_REPLACE && err == -TC_E_QUORUM_LOST && n->holder_groups)
        return tc_asprintf("refused: some %s groups cannot be rebuilt without the data of storage node %u. Start the other storage "
                           "nodes first, and keep the old disk", n->pgs > n->holder_groups ? "placement or holder" : "holder", n->node);
    if (verb == NODE_REMOVE && err == -TC_E_BUSY && n->holder_groups)
        return tc_asprintf("refused: storage node %u is still in %" PRIu64 " holder groups of storage classes; drain it first", n->node,
                           n->holder_groups);
    if (verb == NODE_REPLACE || err != -TC_E_QUORUM_LOST)
        return NULL;
    need = class_needs(leader, &(struct departure){.leaves = is_node, .arg = n});
    text = need ? tc_asprintf("refused: %s without storage node %u; add a node first (nodes that are down, drained, in maintenance, "
                              "failing or nearly full do not count)", need, n->node) : NULL;
    free(need);
    return text || !enough_takers(leader, n) ? text : promise_refusal(leader, n, verb);
}

static char *space_refusal(const struct meta_status *leader, const struct status_node *n)
{
    char *need = class_lacks_space(leader, &(struct departure){.leaves = is_node, .arg = n});
    char *text = need ? tc_asprintf("refused: %s without storage node %u; add a disk or delete files first", need, n->node) : NULL;

    free(need);
    return text;
}

char *node_kept_text(uint32_t node, uint64_t kept)
{
    return tc_asprintf("storage node %u keeps %" PRIu64 " chunk%s that no other node has intact, in case its own read error passes. "
                       "Before you remove it, restore or delete the files that `tercet damaged` lists, or stop the node and keep its disk",
                       node, kept, plural(kept));
}

static char *said(uint32_t node, enum node_action verb)
{
    switch (verb) {
    case NODE_REMOVE:
        return tc_asprintf("storage node %u was removed. If its host still exists, run `systemctl disable --now tercet-storage@%u` there "
                           "and delete its section from the configuration. Before you reuse its disk, check that no other node now uses "
                           "the same directory", node, node);
    case NODE_MAINTENANCE:
        return tc_asprintf("storage node %u is in maintenance; its replicas will not be rebuilt elsewhere while it is down", node);
    case NODE_MAINTENANCE_STOP:
        return tc_asprintf("storage node %u is no longer in maintenance", node);
    default:
        return NULL;
    }
}

/* ---- the request ---- */

static const uint32_t admin_of[] = {
    [NODE_ADD] = STORE_IN,        [NODE_DRAIN] = STORE_DRAIN,             [NODE_DRAIN_STOP] = STORE_IN, [NODE_REPLACE] = STORE_REPLACE,
    [NODE_REMOVE] = STORE_REMOVE, [NODE_MAINTENANCE] = STORE_MAINTENANCE, [NODE_MAINTENANCE_STOP] = STORE_IN,
};

/* The disk may have been mounted just now, while the daemon still runs in the directory below it. */
static bool newcomer_may_come(int status)
{
    return status == -TC_E_AGAIN || status == -TC_E_BACKPRESSURE || status == -TC_E_XDEV;
}

/* Each of these requests sets a state, so sending it twice does no harm. */
static struct node_admin_result say(struct fiber *f, struct tool_members *m, const struct leader_search *search, enum node_action verb,
                                    const struct node_admin_req *body)
{
    const uint32_t node = body->node;
    const struct leader_request req = {.type = MSG_NODE_ADMIN, .body = body, .search = *search,
                                       .transient = verb == NODE_REPLACE ? newcomer_may_come : NULL,
                                       .transient_ms = verb == NODE_REPLACE ? NEWCOMER_MS : 0};
    struct leader_reply reply;
    int err = leader_ask(f, m, &req, &reply);

    if (!reply.answered || err == -TC_E_NO_GENESIS)
        err = -TC_E_NO_QUORUM;
    if (verb == NODE_REMOVE && reply.in_doubt && err == -TC_E_NOENT)
        err = 0;
    leader_reply_fini(&reply);
    return err == 0 ? (struct node_admin_result){.text = said(node, verb)} : refuse(node, verb, err);
}

/* Checks the action against the node's administrative state, if that is known. The result has a text if nothing is to be sent. */
static struct node_admin_result check(struct fiber *f, struct tool_members *m, const struct leader_search *search, uint32_t id,
                                      enum node_action verb)
{
    struct node_admin_result result = {0};
    struct tool_status s;
    const bool found = leader_find(f, m, search, &s);
    const struct status_node *node = status_find_node(tool_leader(&s), id);
    enum admin_state now = node ? node->admin : ADMIN_STATE_UNKNOWN;

    if (!found && !tool_status_refused(&s)) {
        result = refuse(id, verb, -TC_E_NO_QUORUM);
    } else if (verb == NODE_DRAIN) {
        result.text = node && now != ADMIN_DRAIN ? space_refusal(tool_leader(&s), node) : NULL;
        result.refused = result.text != NULL;
    } else if (verb == NODE_REMOVE) {
        if (node && node->state == NODE_UP && node->kept_chunks && !node->pgs) /* The leader's check omits last resorts (PROTOCOL 6.12). */
            result = (struct node_admin_result){.refused = true, .err = -TC_E_NOTEMPTY, .error = tc_error_name(-TC_E_NOTEMPTY),
                                                .text = node_kept_text(id, node->kept_chunks)};
    } else if (verb == NODE_DRAIN_STOP && node && now != ADMIN_DRAIN) {
        result.idle = true;
        result.text = tc_asprintf("storage node %u is not being drained", id);
    } else if (verb != NODE_DRAIN_STOP && now == ADMIN_DRAIN) {
        result.refused = true;
        result.text = tc_asprintf("storage node %u is being drained; stop the drain first with `tercet node drain %u --cancel`", id, id);
    } else if (verb == NODE_MAINTENANCE_STOP && now == ADMIN_IN) {
        result.idle = true;
        result.text = tc_asprintf("storage node %u is not in maintenance", id);
    }
    tool_status_fini(&s);
    return result;
}

/* The leader's refusal is only an error code, so its status must tell whether a storage class is the reason. */
static void explain(struct fiber *f, struct tool_members *m, const struct leader_search *search, uint32_t id, enum node_action verb,
                    struct node_admin_result *result)
{
    struct tool_status s;
    const struct status_node *node = leader_find(f, m, search, &s) ? status_find_node(tool_leader(&s), id) : NULL;
    char *text = node ? class_refusal(tool_leader(&s), node, verb, result->err) : NULL;

    if (text) {
        free(result->text);
        result->text = text;
    }
    tool_status_fini(&s);
}

static struct node_admin_result request(struct fiber *f, const struct tool_members *m, enum node_action verb, struct node_admin_req body)
{
    const struct leader_search search = {.limits.until = leader_deadline(f->env, m)};
    struct node_admin_result result = {0};
    struct tool_members own;

    body.admin = admin_of[verb];
    tool_members_copy(m, &own);
    if (verb != NODE_ADD && verb != NODE_REPLACE)
        result = check(f, &own, &search, body.node, verb);
    if (!result.text)
        result = say(f, &own, &search, verb, &body);
    if (result.err == -TC_E_QUORUM_LOST || result.err == -TC_E_BUSY)
        explain(f, &own, &search, body.node, verb, &result);
    tool_members_fini(&own);
    return result;
}

struct node_admin_result node_admin_ask(struct fiber *f, const struct tool_members *m, uint32_t node, enum node_action verb)
{
    return node_admin_accept(f, m, node, verb, 0);
}

struct node_admin_result node_admin_accept(struct fiber *f, const struct tool_members *m, uint32_t node, enum node_action verb,
                                           uint32_t accepts)
{
    return request(f, m, verb, (struct node_admin_req){.node = node, .accepts = accepts});
}

struct node_admin_result node_admin_replace(struct fiber *f, const struct tool_members *m, uint32_t node, const char *endpoint,
                                            bool system_disk)
{
    return request(f, m, NODE_REPLACE,
                   (struct node_admin_req){.node = node, .endpoint = wire_str_of(endpoint ? endpoint : ""), .system_disk = system_disk});
}

/* ---- progress ---- */

static void look_drain(struct node_progress *p, const struct meta_status *leader, const struct status_node *n)
{
    uint64_t left = n->pgs + n->coming;

    p->off = n->admin != ADMIN_DRAIN;
    if (p->off)
        return;
    p->stuck = leader->placement.stuck;
    p->withheld = leader->placement.withheld;
    p->stuck_for = p->stuck && !leader->placement.waiting && !n->leaving ? p->stuck_for + 1 : 0;
    p->waiting_for = left && p->begun && p->done == p->first - MIN(p->first, left) && leader->placement.idle ? p->waiting_for + 1 : 0;
    p->fresh = true;
    if (!p->begun)
        p->first = left;
    p->begun = true;
    p->done = p->first > left ? p->first - left : 0;
    p->of = p->first;
    p->moving = n->leaving;
    p->kept = n->kept_chunks;
    p->end = left == 0;
}

static void look_add(struct node_progress *p, const struct meta_status *leader, const struct status_node *n)
{
    const uint64_t share = n->share + n->holder_groups; /* The leader gives no target for holder groups. */

    p->end = leader->placement.idle;
    p->begun = p->fresh = true;
    p->done = p->end ? MAX(n->pgs, share) : MIN(n->pgs, share);
    p->of = MAX(share, p->end ? n->pgs : leader->layouts.n ? n->pgs + n->coming : 0);
    p->moving = n->coming;
}

/* A replacement node is first accepted by the leader, and then rebuilt. */
static void look_replace(struct node_progress *p, const struct meta_status *leader, const struct status_node *n)
{
    p->unheard = status_find_problem(&leader->newcomers, p->node) != NULL;
    p->again = p->again || p->unheard;
    if (p->unheard || (!p->begun && !n->coming && n->state != NODE_UP))
        return;
    p->begun = p->fresh = true;
    p->done = n->pgs;
    p->of = n->pgs + n->coming;
    p->moving = n->coming;
    p->end = n->coming == 0;
}

bool node_already_applied(const struct node_progress *p, const struct node_admin_result *said)
{
    return p->again && said->refused && (said->err == -TC_E_AGAIN || said->err == -TC_E_BUSY);
}

void node_progress_update(struct node_progress *p, const struct meta_status *leader)
{
    const struct status_node *n = status_find_node(leader, p->node);

    p->fresh = false;
    p->gone = !n && !(p->verb == NODE_REPLACE && status_find_problem(&leader->newcomers, p->node)); /* A removed node is coming back. */
    if (!n)
        return;
    if (p->verb == NODE_DRAIN)
        look_drain(p, leader, n);
    else if (p->verb == NODE_REPLACE)
        look_replace(p, leader, n);
    else
        look_add(p, leader, n);
}

json_t *node_progress_json(const struct node_progress *p)
{
    return json_pack("{s:I, s:I, s:I, s:I, s:I, s:b}", "node", (json_int_t)p->node, "done", (json_int_t)p->done, "of",
                     (json_int_t)p->of, "moving", (json_int_t)p->moving, "stuck", (json_int_t)p->stuck, "end", p->end);
}
