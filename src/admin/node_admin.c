/* SPDX-License-Identifier: Apache-2.0 */
/* Sends administrative actions on storage nodes to the leader, words their outcome, and tracks their progress (see node_admin.h). */
#include "admin/node_admin.h"

#include "admin/leader.h"

#define NEWCOMER_MS 2500 /* how long an empty replacement node needs to contact a new leader */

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
        return tc_asprintf("storage node %u is not waiting with an empty data directory; mount the new disk in place of the old one, start "
                           "tercet-storage, and run this command again", node);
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

static void refuse(struct node_admin_result *ret, uint32_t node, enum node_action verb, int err)
{
    ret->refused = true;
    ret->err = err;
    ret->text = verb == NODE_REPLACE ? replace_refusal(node, err) : NULL;
    if (ret->text)
        return;
    ret->error = tc_error_name(err);
    ret->text = refusal(node, err);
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

/* One action in progress. If it depends on the node's administrative state, the leader's status is fetched before the request is sent. */
struct say {
    struct env *env;
    struct tool_members m;
    enum node_action verb;
    struct node_admin_req body;
    struct leader_search search;
    struct leader_reply reply;
    struct node_admin_result *ret;
    void (*done)(void *arg);
    void *arg;
};

static const uint32_t admin_of[] = {
    [NODE_ADD] = STORE_IN,        [NODE_DRAIN] = STORE_DRAIN,             [NODE_DRAIN_STOP] = STORE_IN, [NODE_REPLACE] = STORE_REPLACE,
    [NODE_REMOVE] = STORE_REMOVE, [NODE_MAINTENANCE] = STORE_MAINTENANCE, [NODE_MAINTENANCE_STOP] = STORE_IN,
};

static void finish(struct say *y)
{
    tool_members_fini(&y->m);
    RPC_FINISH(y);
}

static void on_answer(void *arg)
{
    struct say *y = arg;
    int err = y->reply.answered && y->reply.status != -TC_E_NO_GENESIS ? y->reply.status : -TC_E_NO_QUORUM;

    if (y->verb == NODE_REMOVE && y->reply.in_doubt && err == -TC_E_NOENT)
        err = 0;
    leader_reply_fini(&y->reply);
    if (err == 0)
        y->ret->text = said(y->body.node, y->verb);
    else
        refuse(y->ret, y->body.node, y->verb, err);
    finish(y);
}

/* Each of these requests sets a state, so sending it twice does no harm. */
static void say(struct say *y)
{
    struct leader_request req = {.type = MSG_NODE_ADMIN, .body = &y->body, .search = y->search,
                                 .transient_ms = y->verb == NODE_REPLACE ? NEWCOMER_MS : 0};

    leader_ask_start(y->env, &y->m, &req, &y->reply, on_answer, y);
}

/* Checks the action against the node's administrative state, if that is known. */
static void on_looked(void *arg)
{
    struct say *y = arg;
    const struct status_node *node = status_find_node(tool_leader(&y->reply.found), y->body.node);
    enum admin_state now = node ? node->admin : ADMIN_STATE_UNKNOWN;

    if (y->reply.found.leader < 0 && !tool_status_refused(&y->reply.found)) {
        refuse(y->ret, y->body.node, y->verb, -TC_E_NO_QUORUM);
    } else if (y->verb == NODE_DRAIN_STOP && node && now != ADMIN_DRAIN) {
        y->ret->idle = true;
        y->ret->text = tc_asprintf("storage node %u is not being drained", y->body.node);
    } else if (y->verb != NODE_DRAIN_STOP && now == ADMIN_DRAIN) {
        y->ret->refused = true;
        y->ret->text = tc_asprintf("storage node %u is being drained; stop the drain first with `tercet node drain %u --cancel`",
                                   y->body.node, y->body.node);
    } else if (y->verb == NODE_MAINTENANCE_STOP && now == ADMIN_IN) {
        y->ret->idle = true;
        y->ret->text = tc_asprintf("storage node %u is not in maintenance", y->body.node);
    }
    tool_status_fini(&y->reply.found);
    if (y->ret->text)
        finish(y);
    else
        say(y);
}

void node_admin_start(struct env *env, const struct tool_members *m, uint32_t node, enum node_action verb, struct node_admin_result *ret,
                      void (*done)(void *arg), void *arg)
{
    struct say *y = tc_calloc(1, sizeof *y);

    *ret = (struct node_admin_result){0};
    *y = (struct say){.env = env, .verb = verb, .body = {.node = node, .admin = admin_of[verb]}, .ret = ret, .done = done, .arg = arg};
    tool_members_copy(m, &y->m);
    y->search.limits.until = leader_deadline(env, m);
    if (verb == NODE_DRAIN_STOP || verb == NODE_MAINTENANCE || verb == NODE_MAINTENANCE_STOP)
        leader_find_start(env, &y->m, &y->search, &y->reply.found, on_looked, y);
    else
        say(y);
}

/* ---- progress ---- */

static void look_drain(struct node_progress *p, const struct meta_status *leader, const struct status_node *n)
{
    uint64_t left = n->pgs + n->coming;

    p->off = n->admin != ADMIN_DRAIN;
    if (p->off)
        return;
    p->stuck = leader->placement.stuck;
    p->stuck_for = p->stuck && !leader->placement.waiting && !n->leaving ? p->stuck_for + 1 : 0;
    p->waiting_for = left && p->begun && p->done == p->first - MIN(p->first, left) && leader->placement.idle ? p->waiting_for + 1 : 0;
    p->fresh = true;
    if (!p->begun)
        p->first = left;
    p->begun = true;
    p->done = p->first > left ? p->first - left : 0;
    p->of = p->first;
    p->moving = n->leaving;
    p->end = left == 0;
}

static void look_add(struct node_progress *p, const struct meta_status *leader, const struct status_node *n)
{
    p->end = leader->placement.idle;
    p->begun = p->fresh = true;
    p->done = p->end ? MAX(n->pgs, n->share) : MIN(n->pgs, n->share);
    p->of = MAX(n->share, p->end ? n->pgs : 0);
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
    p->gone = !n;
    if (p->gone)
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
