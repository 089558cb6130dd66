/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Records operators' commands in the cluster's event history (events.h), with the key that sent them. This covers changes to storage nodes,
 * metadata servers, keys, quotas, settings and the replication factor, as well as dumps, restores and disaster recovery. Listings and dry
 * runs are not recorded.
 *
 * The text is made when the request arrives, while its key and its arguments are at hand, and becomes an event only if the request is
 * answered with success. Only the state machine knows whether a request has overridden a lock, so those events follow from its effects.
 */
#include <inttypes.h>

#include "common/base/text.h"
#include "common/base/timestamp.h"
#include "common/base/units.h"
#include "common/wire/messages/class_admin.h"
#include "common/wire/messages/clients.h"
#include "common/wire/messages/clock.h"
#include "common/wire/messages/losses.h"
#include "common/wire/messages/recovery.h"
#include "common/wire/messages/replication.h"
#include "common/wire/messages/retention.h"
#include "common/wire/messages/salvage.h"
#include "common/wire/messages/schedule.h"
#include "common/wire/messages/versioning.h"
#include "meta/events/events_int.h"

#define NAME_SHOWN_MAX 100u /* bytes, so that a long argument leaves room for the rest of the text */

static char *with_name(const char *command, struct wire_str name)
{
    char *quoted = text_quote(name.n ? name.p : "", MIN(name.n, NAME_SHOWN_MAX)), *text = tc_asprintf("%s %s", command, quoted);

    free(quoted);
    return text;
}

static char *describe_node(const struct node_admin_req *req)
{
    static const char *const verbs[] = {[STORE_IN] = "return to service", [STORE_DRAIN] = "drain", [STORE_REMOVE] = "remove",
                                        [STORE_MAINTENANCE] = "start maintenance of", [STORE_REPLACE] = "replace"};

    return req->admin < ARRAY_SIZE(verbs) ? tc_asprintf("%s storage node %" PRIu32, verbs[req->admin], req->node) : NULL;
}

static char *describe_members(const struct meta_change_req *req)
{
    static const char *const verbs[] = {[META_ADD] = "add", [META_REMOVE] = "remove", [META_PROMOTE] = "promote",
                                        [META_TRANSFER] = "transfer leadership to", [META_MOVE] = "change the address of"};

    if (req->op == META_UPGRADE)
        return tc_strdup("finalize the upgrade");
    if (req->op == META_TRANSFER && !req->member)
        return tc_strdup("transfer leadership");
    return req->op < ARRAY_SIZE(verbs) && verbs[req->op] ? tc_asprintf("%s metadata server %" PRIu32, verbs[req->op], req->member) : NULL;
}

static char *describe_key(const struct key_admin_req *req)
{
    switch (req->op) {
    case KEY_ADD:
        return with_name("add key", req->name);
    case KEY_REVOKE:
        return with_name("revoke key", req->name);
    case KEY_RENEW:
        return with_name("renew key", req->name);
    case KEY_FINISH:
        return with_name("finish the renewal of key", req->name);
    case KEY_ROTATE:
        return tc_strdup("rotate the cluster key");
    case KEY_PLAINTEXT:
        return tc_asprintf("accept connections without a key %s", req->plaintext == PLAINTEXT_NEVER      ? "from nowhere"
                                                                  : req->plaintext == PLAINTEXT_LOOPBACK ? "from loopback only"
                                                                                                         : "from everywhere");
    default:
        return NULL;
    }
}

static char *with_directory(struct meta_server *s, const char *command, uint64_t dir)
{
    char path[NAME_SHOWN_MAX];

    if (!ino_is_view(dir) && fsm_path_of(s->fsm, dir, path, sizeof path) >= 0)
        return with_name(command, wire_str_of(path));
    return tc_asprintf("%s directory inode %" PRIu64, command, dir);
}

static char *describe_quota(struct meta_server *s, const struct quota_req *req)
{
    return with_directory(s, req->remove ? "remove the quota of" : "set the quota of", req->dir);
}

static char *describe_settings(const struct cluster_settings *req)
{
    if (req->has_snapshots)
        return tc_strdup("change the snapshot policy");
    return req->names ? tc_asprintf("switch to %s metadata", req->names == NAMES_BEHIND ? "asynchronous" : "synchronous") : NULL;
}

static char *describe_abandon(const struct abandon_nodes *req)
{
    return tc_asprintf("abandon %" PRIu32 " lost storage node%s and continue from the surviving replicas", req->stores.n,
                       plural(req->stores.n));
}

static char *describe_replication(const struct replication_req *req)
{
    if (req->dry_run)
        return NULL;
    return tc_asprintf("set the replication factor to %" PRIu32 " (write quorum %" PRIu32 ", read quorum %" PRIu32 ")", req->to.n,
                       req->to.w, req->to.r);
}

/* The names need no quoting, because a request with an invalid one fails. */
static char *describe_class(struct meta_server *s, const struct class_req *req)
{
    const int n = class_name_valid(req->name) ? (int)req->name.n : 0;
    const char *name = n ? req->name.p : "", *disks = disk_kind_name(req->shape.disks);
    char command[NAME_SHOWN_MAX];

    switch (req->op) {
    case CLASS_ADD:
    case CLASS_EDIT:
        if (!req->shape.k)
            return tc_asprintf("edit the storage class %.*s (%s disks)", n, name, disks);
        return tc_asprintf("%s the storage class %.*s (%" PRIu32 "+%" PRIu32 ", %s disks, after %" PRIu64 " s, compression %s)",
                           req->op == CLASS_ADD ? "add" : "edit", n, name, req->shape.k, req->shape.m, disks, req->after_s,
                           req->uncompressed ? "off" : "on");
    case CLASS_REMOVE:
        (void)snprintf(command, sizeof command, "remove the storage class %.*s, and replace it with", n, name);
        return with_name(command, req->into);
    case CLASS_SET:
        (void)snprintf(command, sizeof command, "give the storage class %.*s to", n, name);
        return with_directory(s, n ? command : "unset the storage class of", req->ino);
    case CLASS_RESUME:
        return tc_strdup("resume the deletion of fragments");
    default:
        return NULL;
    }
}

static char *describe_clock(struct meta_server *s, const struct clock_req *req)
{
    char from[TIME_TEXT], to[TIME_TEXT];

    if (req->op == CLOCK_OP_CONFIRM)
        return tc_asprintf("confirm that the time is %s", format_time(req->server_time, to));
    return tc_asprintf("reset the cluster time from %s to %s", format_time(server_time(s), from), format_time(req->server_time, to));
}

/* Locking files is routine, whereas changing a default is worth recording. */
static char *describe_retention(struct meta_server *s, const struct retention_req *req)
{
    const char *command = req->mode ? "set the default retention of" : "remove the default retention of";

    return req->op == RETENTION_BUCKET || req->op == RETENTION_WRITE_ONCE ? with_directory(s, command, req->ino) : NULL;
}

static char *describe_lock_policy(const struct retention_policy *req)
{
    char longest[DURATION_TEXT];

    if (!req->max_s)
        return tc_strdup("turn compliance mode off");
    return tc_asprintf("allow compliance mode for up to %s", format_duration(MIN(req->max_s, RETAIN_MAX_S), NS_PER_S, longest));
}

/* Returns what the request asks for, which the caller frees, or NULL if it is not an operator's command. */
static char *describe(struct meta_server *s, const struct request *q)
{
    switch (q->type) {
    case MSG_NODE_ADMIN:
        return describe_node(q->msg);
    case MSG_META_CHANGE:
        return describe_members(q->msg);
    case MSG_KEY_ADMIN:
        return describe_key(q->msg);
    case MSG_QUOTA:
        return describe_quota(s, q->msg);
    case MSG_SETTINGS:
        return describe_settings(q->msg);
    case MSG_RETENTION:
        return describe_retention(s, q->msg);
    case MSG_RETENTION_POLICY:
        return describe_lock_policy(q->msg);
    case MSG_ABANDON_NODES:
        return describe_abandon(q->msg);
    case MSG_CLASS:
        return describe_class(s, q->msg);
    case MSG_REPLICATION:
        return describe_replication(q->msg);
    case MSG_SALVAGE_ACCEPT:
        return tc_strdup("accept the restored metadata");
    case MSG_LOSSES_ACKNOWLEDGE:
        return tc_strdup("acknowledge the lost data");
    case MSG_CLIENT_EVICT:
        return tc_asprintf("evict client session %" PRIu64, ((const struct client_req *)q->msg)->session);
    case MSG_CLOCK_CHANGE:
        return describe_clock(s, q->msg);
    case MSG_DUMP:
        return tc_strdup("dump the metadata");
    case MSG_LOAD:
        return ((const struct load_req *)q->msg)->step == LOAD_END ? tc_strdup("restore the metadata from a dump or backup") : NULL;
    default:
        return NULL;
    }
}

static char *describe_sender(struct meta_server *s, const struct env_sender *who)
{
    const struct cluster_keys *keys = fsm_keys(s->fsm);

    for (uint32_t i = 0; who->kind == SENDER_CLIENT && i < keys->keys.n; i++) {
        if (keys->keys.items[i].id == who->key)
            return with_name("with key", keys->keys.items[i].name);
    }
    return tc_strdup(who->kind == SENDER_SERVER ? "with the cluster key" : who->kind == SENDER_PLAIN ? "without a key" : "from an "
                     "unknown sender");
}

void events_command(struct meta_server *s, const struct request *q)
{
    struct events_server *ev = s->events;
    char *what = describe(s, q), *by;
    struct pending_command *c = &ev->commands[ev->next_command];
    struct env_sender who;

    if (!what)
        return;
    env_sender(s->port, q->peer, &who);
    by = describe_sender(s, &who);
    ev->next_command = (ev->next_command + 1) % COMMANDS_MAX;
    ev->n_commands += c->text == NULL;
    free(c->text);
    *c = (struct pending_command){.asker = {q->peer, q->id}, .key = who.kind == SENDER_CLIENT ? (uint32_t)who.key : 0,
                                  .text = tc_asprintf("command %s: %s", by, what)};
    free(by);
    free(what);
}

void events_answered(struct meta_server *s, uint64_t peer, uint64_t id, int status)
{
    struct events_server *ev = s->events;

    for (unsigned i = 0; ev->n_commands && i < COMMANDS_MAX; i++) {
        struct pending_command *c = &ev->commands[i];

        if (!c->text || c->asker.peer != peer || c->asker.id != id)
            continue;
        if (status == 0)
            event_add(s, (struct event_source){EVENT_COMMAND, c->key}, EVENT_INFO, "%s", c->text);
        free(TAKE(c->text));
        ev->n_commands--;
        return;
    }
}

/* ---- the governance right ---- */

static char *with_path(struct meta_server *s, const char *command, uint64_t ino)
{
    char *path = path_quoted(s, ino, wire_str_of("")), *text = tc_asprintf("%s %s", command, path);

    free(path);
    return text;
}

/* Describes a command on @name, which lies in the directory @dir. */
static char *with_name_in(struct meta_server *s, const char *command, struct wire_str name, uint64_t dir)
{
    char *first = with_name(command, name), *second = with_path(s, "in", dir), *text = tc_asprintf("%s %s", first, second);

    free(first);
    free(second);
    return text;
}

static char *describe_governance(struct meta_server *s, const void *request, const struct fsm_effect *e)
{
    const struct versioning_req *drop = request;
    const struct snapshot_req *unlock = request;

    switch ((enum governance_use)e->epoch) {
    case GOVERNED_VERSION:
        return request ? with_name_in(s, "delete a locked version of", drop->key, drop->bucket)
                       : tc_asprintf("delete the locked version with inode %" PRIu64, e->ino);
    case GOVERNED_RETENTION:
        return with_path(s, "override the retention of", e->ino);
    case GOVERNED_HOLD:
        return with_path(s, "release the legal hold of", e->ino);
    case GOVERNED_SNAPSHOT:
        return request ? with_name_in(s, "override the lock of snapshot", unlock->lock.name, e->ino)
                       : with_path(s, "override the lock of a snapshot in", e->ino);
    case GOVERNED_SCHEDULE:
        return with_path(s, "weaken or remove the lock of the snapshot schedule of", e->ino);
    }
    return tc_strdup("override a lock");
}

/* Each key and each use has its own rate limit, so that a bulk delete hides nothing else. The log has every use. */
static void governance_record(struct meta_server *s, const void *request, const struct fsm_effect *e)
{
    const struct versioning_req *drop = e->epoch == GOVERNED_VERSION ? request : NULL;
    struct fsm_session session = {};
    const char *client = fsm_session(s->fsm, e->session, &session) && session.client ? session.client : "unknown";
    const struct env_sender who = {.kind = session.key == KEY_OF_SERVERS ? SENDER_SERVER : session.key ? SENDER_CLIENT : SENDER_PLAIN,
                                   .key = session.key};
    const uint32_t key = who.kind == SENDER_CLIENT ? (uint32_t)who.key : 0;
    char *by = describe_sender(s, &who), *what = describe_governance(s, request, e), *from = with_name("from", wire_str_of(client));
    char *user = drop && drop->deleter.user.n ? with_name(" for user", drop->deleter.user) : tc_strdup("");
    char *text = tc_asprintf("command %s: %s%s, %s", by, what, user, from), *quoted = text_quote(text, strlen(text));

    event_add(s, (struct event_source){EVENT_GOVERNANCE, key * 8 + (uint32_t)e->epoch}, EVENT_WARNING, "%s", text);
    LOG_INFO("meta", "the governance right was used", "ino=%" PRIu64 " event=%s", e->ino, quoted);
    free(quoted);
    free(text);
    free(user);
    free(from);
    free(what);
    free(by);
}

void events_governance(struct meta_server *s, const void *request, const struct fsm_result *res)
{
    for (uint32_t i = 0; i < res->n_effects; i++) {
        if (res->effects[i].kind == FSM_GOVERNED)
            governance_record(s, request, &res->effects[i]);
    }
}
