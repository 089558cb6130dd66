/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The ioctl(2) handler of a mount. It serves the requests of the `tercet` command that control.h defines: sync, upgrade in place, the
 * trash, snapshots, clones and block versions. It also answers lsattr(1) and chattr(1), for which no flags are supported.
 */
#include "fuse/fuse_internal.h"

#include <linux/fs.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "client/mapped_stores.h"
#include "client/owner.h"
#include "common/base/build.h"
#include "common/wire/messages/retention.h"
#include "common/wire/messages/snapshot_diff.h"
#include "common/wire/messages/schedule.h"
#include "fuse/bucket_versions.h"
#include "fuse/caller/caller.h"
#include "fuse/caller/confine.h"
#include "control/control.h"
#include "fuse/caller/location.h"
#include "fuse/takeover/supervise.h"
#include "fuse/takeover/mount_record.h"
#include "fuse/takeover/upgrade_check.h"

static void synced(void *arg, int status)
{
    struct fop *op = arg;

    if (status < 0)
        fuse_reply_err(op->req, tc_error_to_errno(status));
    else
        fuse_reply_ioctl(op->req, 0, NULL, 0);
    fop_end(op);
}

static void sync_all(fuse_req_t req, fuse_ino_t ino)
{
    struct fop *op = fop_new(req, ino);

    op->call = tc_sync(op->m->client, synced, op);
}

static void about(fuse_req_t req, size_t n_out)
{
    const struct tc_mount *m = mount_of(req);
    struct tercet_about a = {.generation = m->kept->generation, .went_back = m->keeper->went_back};

    snprintf(a.version, sizeof(a.version), "%s", tc_build);
    fuse_reply_ioctl(req, 0, &a, MIN(n_out, sizeof(a)));
}

static void snapdir(fuse_req_t req)
{
    struct tercet_snapdir answer = {0};

    (void)snprintf(answer.name, sizeof(answer.name), "%s", mount_of(req)->snapdir);
    fuse_reply_ioctl(req, 0, &answer, sizeof(answer));
}

static void cluster_known(void *arg, int status)
{
    struct fop *op = arg;
    const uint8_t *id = tc_client_cluster(op->m->client);
    struct tercet_cluster answer = {0};

    for (size_t i = 0; id && i < 16; i++)
        (void)snprintf(answer.id + 2 * i, 3, "%02x", id[i]);
    if (status < 0)
        fuse_reply_err(op->req, tc_error_to_errno(status));
    else
        fuse_reply_ioctl(op->req, 0, &answer, sizeof(answer));
    fop_end(op);
}

static void cluster(fuse_req_t req, fuse_ino_t ino)
{
    struct fop *op = fop_new(req, ino);

    op->call = tc_await_cluster(op->m->client, cluster_known, op);
}

static void replace_synced(void *arg, int status)
{
    struct fop *op = arg;
    struct tc_mount *m = op->m;

    synced(op, status);
    if (status == 0)
        m->on_replace(m);
}

/* After a successful upgrade check, buffered data is flushed. Only what is written meanwhile has to be taken over. */
static void replace_tried(void *arg, bool passed)
{
    struct fop *op = arg;

    if (passed) {
        op->call = tc_sync(op->m->client, replace_synced, op);
        return;
    }
    fuse_reply_err(op->req, ENOEXEC);
    fop_end(op);
}

static void replace(fuse_req_t req, fuse_ino_t ino)
{
    struct tc_mount *m = mount_of(req);
    uint32_t uid = caller_uid_for_servers(req);

    if ((uid != 0 && uid != geteuid()) || !confine_reaches_root(req, ino)) {
        fuse_reply_err(req, EPERM);
        return;
    }
    if (m->keeper->memory < 0) {
        fuse_reply_err(req, EOPNOTSUPP);
        return;
    }
    upgrade_check_start(m, replace_tried, fop_new(req, ino));
}

/* ---- the trash, and schedules of snapshots ---- */

static void trash_answered(void *arg, int status, const void *data, size_t len)
{
    struct fop *op = arg;
    struct tercet_message *m = tc_calloc(1, sizeof(*m));

    m->status = len > sizeof(m->body) ? -E2BIG : status;
    if (m->status == 0 && len) {
        memcpy(m->body, data, len);
        m->len = (uint32_t)len;
    }
    fuse_reply_ioctl(op->req, 0, m, sizeof(*m));
    free(m);
    fop_end(op);
}

static void trash_listed(void *arg, int status, const void *data, size_t len)
{
    if (status == 0)
        confine_listed(arg, data, len);
    trash_answered(arg, status, data, len);
}

/* The kernel passes ioctls on even to a read-only mount, and does not tell the daemon about a remount. */
static bool is_read_only(const struct tc_mount *m)
{
    struct mountinfo info;

    return location_find(m, &info) && info.read_only;
}

static bool is_asked(uint32_t type)
{
    return type == MSG_TRASH || type == MSG_TRASH_LIST || type == MSG_SNAPSHOT || type == MSG_SNAPSHOT_LIST || type == MSG_CLONE_TREE ||
           type == MSG_RETENTION || type == MSG_RETENTION_GET || type == MSG_VERSIONING || type == MSG_VERSION_LIST ||
           type == MSG_USAGE || type == MSG_SNAPSHOT_DIFF || type == MSG_OWNER || type == MSG_OWNER_GET;
}

/* All groups of the caller. The list is empty for root, who needs none, and if they are not known for certain. */
static struct wire_u64s caller_groups(const struct identity *who, struct wire_arena *a)
{
    struct wire_u64s all = {0};

    if (who->groups_known)
        all.items = wire_arena_alloc(a, (who->n_groups + 1) * sizeof(*all.items));
    for (; all.items && all.n <= who->n_groups; all.n++)
        all.items[all.n] = all.n ? who->groups[all.n - 1] : who->gid;
    return all;
}

struct clone_step {
    struct clone_tree_req req;
    char name[];
};

static void clone_tree_start(void *arg, int status)
{
    struct fop *op = arg;

    if (status < 0)
        trash_answered(op, status, NULL, 0);
    else
        op->call = tc_clone_tree(op->m->client, &((struct clone_step *)op->state)->req, trash_answered, op);
}

static void clone_tree(struct fop *op, const struct clone_tree_req *req)
{
    struct clone_step *step = op->state = tc_malloc(sizeof(*step) + req->name.n);

    op->free_state = free;
    step->req = *req;
    step->req.name.p = req->name.n ? memcpy(step->name, req->name.p, req->name.n) : step->name;
    op->call = req->id ? NULL : tc_collect_all_stores(op->m->client, clone_tree_start, op);
    if (!op->call)
        clone_tree_start(op, 0);
}

/* Inode numbers that a request may choose freely must be checked in collect() of confine.c. */
static void trash(fuse_req_t req, fuse_ino_t node, const struct tercet_message *m, const struct identity *who)
{
    uint32_t uid = who->uid;
    uint64_t ino = ino_of(mount_of(req), node);
    struct wire_arena a = {0};
    union {
        struct trash_req change;
        struct trash_list_req list;
        struct snapshot_req schedule;
        struct snapshot_list_req snapshots;
        struct clone_tree_req clone;
        struct version_list_req versions;
        struct versioning_req restore;
        struct usage_req usage;
        struct snapshot_diff_req diff;
    } q;
    struct fop *op = NULL;

    if (wire_decode(slice_of(m->body, m->len), schema_of(m->type, WIRE_REQUEST), &a, &q) == 0 &&
        (m->type != MSG_SNAPSHOT || q.schedule.has_schedule || q.schedule.has_report || q.schedule.has_lock))
        op = fop_new(req, node);
    if (!op) {
        fuse_reply_err(req, EINVAL);
    } else if (m->type == MSG_TRASH) {
        q.change.uid = uid;
        q.change.has_deleter = true;
        q.change.deleter = (struct deleter){.uid = uid};
        q.change.groups = caller_groups(who, &a);
        if (q.change.op == TRASH_RESTORE)
            q.change.to = ino;
        else
            q.change.dir = ino;
        op->call = tc_trash(op->m->client, &q.change, trash_answered, op);
    } else if (m->type == MSG_SNAPSHOT && q.schedule.has_report) { /* It names the directory, which may have lost its path. */
        if (who->privileged && confine_reaches_root(req, node))
            op->call = tc_mirror_report(op->m->client, q.schedule.ino, &q.schedule.report, trash_answered, op);
        else
            trash_answered(op, -TC_E_PERM, NULL, 0);
    } else if (m->type == MSG_SNAPSHOT && q.schedule.has_lock) { /* Root in a container must not pin the cluster's space. */
        const struct snapshot_req lock = {.ino = ino, .with_uid = true, .has_schedule = q.schedule.has_schedule,
                                          .schedule = q.schedule.schedule, .has_lock = true, .lock = q.schedule.lock};

        if (uid == 0 && confine_reaches_root(req, node))
            op->call = tc_leader_request(op->m->client, MSG_SNAPSHOT, &lock, trash_answered, op);
        else
            trash_answered(op, -TC_E_ACCES, NULL, 0);
    } else if (m->type == MSG_SNAPSHOT) { /* This sets a schedule. Snapshots themselves are created by mkdir(2). */
        uid = uid == 0 && q.schedule.with_uid ? q.schedule.uid : uid; /* Root restores a user's schedule as that user's. */
        op->call = tc_schedule(op->m->client, ino, uid, &q.schedule.schedule, trash_answered, op);
    } else if (m->type == MSG_CLONE_TREE) {
        q.clone.uid = uid;
        q.clone.to = ino;
        clone_tree(op, &q.clone);
    } else if (m->type == MSG_VERSION_LIST) {
        bucket_versions_list(op, &q.versions, trash_answered);
    } else if (m->type == MSG_VERSIONING) {
        bucket_versions_restore(op, &q.restore, uid, caller_groups(who, &a), trash_answered);
    } else if (m->type == MSG_USAGE) { /* A container does not learn about the directories above its own. */
        op->call = tc_usage(op->m->client, ino, q.usage.above && confine_reaches_root(req, node), trash_answered, op);
    } else if (m->type == MSG_SNAPSHOT_DIFF) { /* The answer shows names regardless of permissions. */
        q.diff.newer = ino;
        if (who->privileged && confine_reaches_root(req, node))
            op->call = tc_snapshot_diff(op->m->client, &q.diff, trash_answered, op);
        else
            trash_answered(op, -TC_E_PERM, NULL, 0);
    } else if (m->type == MSG_SNAPSHOT_LIST) {
        q.snapshots.dir = ino;
        op->call = tc_leader_request(op->m->client, MSG_SNAPSHOT_LIST, &q.snapshots, trash_answered, op);
    } else {
        q.list.uid = uid;
        q.list.groups = caller_groups(who, &a);
        q.list.dir = q.list.dir ? q.list.dir : ino;
        op->call = tc_trash_list(op->m->client, &q.list, trash_listed, op);
    }
    wire_arena_fini(&a);
}

/* Both requests are about the file or directory of the ioctl. */
static void retention(fuse_req_t req, fuse_ino_t node, const struct tercet_message *m, const struct identity *who)
{
    struct retention_req change = {0};
    struct wire_arena a = {0};
    struct fop *op = fop_new(req, node);
    struct tc_client *c = op->m->client;

    if (m->type == MSG_RETENTION_GET) {
        op->call = tc_leader_request(c, MSG_RETENTION_GET, &(struct retention_get_req){.ino = op->ino}, trash_answered, op);
    } else if (wire_decode(slice_of(m->body, m->len), &retention_req_schema, &a, &change) < 0 || change.op == RETENTION_BUCKET) {
        trash_answered(op, -TC_E_INVAL, NULL, 0);
    } else if (change.op != RETENTION_DEFAULT && !confine_reaches_root(req, node)) { /* The key's rights are those of the host. */
        trash_answered(op, -TC_E_ACCES, NULL, 0);
    } else {
        change.ino = op->ino;
        change.uid = who->uid;
        op->call = tc_leader_request(c, MSG_RETENTION, &change, trash_answered, op);
    }
    wire_arena_fini(&a);
}

static void acquired(void *arg, int status)
{
    trash_answered(arg, status, NULL, 0);
}

/* The whole mount is the owner, so only its administrator decides. A release names its directory, which may have lost its path. */
static void ownership(fuse_req_t req, fuse_ino_t node, const struct tercet_message *m, const struct identity *who)
{
    union {
        struct owner_req change;
        struct owner_get_req get;
    } q;
    struct wire_arena a = {0};
    struct fop *op = fop_new(req, node);
    int r = wire_decode(slice_of(m->body, m->len), schema_of(m->type, WIRE_REQUEST), &a, &q);

    if (!who->privileged || !confine_reaches_root(req, node)) {
        acquired(op, -TC_E_PERM);
    } else if (r == 0 && m->type == MSG_OWNER && (q.change.op == OWNER_CLAIM || q.change.op == OWNER_SHARE)) {
        q.change.ino = op->ino;
        op->call = tc_owner_acquire(op->m->client, &q.change, acquired, op);
    } else if (tc_owners_unsupported(op->m->client)) {
        acquired(op, -TC_E_VERSION);
    } else if (r == 0 && m->type == MSG_OWNER_GET) {
        q.get.ino = op->ino;
        op->call = tc_leader_request(op->m->client, MSG_OWNER_GET, &q.get, trash_answered, op);
    } else if (r == 0 && q.change.op == OWNER_RELEASE) {
        op->call = tc_leader_request(op->m->client, MSG_OWNER, &q.change, trash_answered, op);
    } else {
        acquired(op, -TC_E_INVAL);
    }
    wire_arena_fini(&a);
}

static void message(fuse_req_t req, fuse_ino_t node, const struct tercet_message *m, size_t n_in, size_t n_out)
{
    bool changes;

    if (n_in != sizeof(*m) || n_out != sizeof(*m) || m->len > sizeof(m->body) || !is_asked(m->type)) {
        fuse_reply_err(req, EINVAL);
        return;
    }
    changes = m->type == MSG_TRASH || m->type == MSG_RETENTION || m->type == MSG_SNAPSHOT || m->type == MSG_CLONE_TREE ||
              m->type == MSG_VERSIONING;
    if (changes && is_read_only(mount_of(req)))
        fuse_reply_err(req, EROFS);
    else if (changes && confine_is_restricted(req, node))
        fuse_reply_err(req, EPERM);
    else if (m->type == MSG_OWNER || m->type == MSG_OWNER_GET)
        confine(req, node, m, false, ownership);
    else
        confine(req, node, m, changes, m->type == MSG_RETENTION || m->type == MSG_RETENTION_GET ? retention : trash);
}

/* ---- clones ---- */

static void clones_answered(void *arg, int status)
{
    synced(arg, status == -TC_E_VERSION ? -TC_E_OPNOTSUPP : status);
}

static void clones(fuse_req_t req, fuse_ino_t ino)
{
    struct fop *op = fop_new(req, ino);

    op->call = tc_clones_ask(op->m->client, clones_answered, op);
}

static void clone_whole(fuse_req_t req, const struct fuse_file_info *fi, unsigned flags)
{
    struct tc_file *f = flags & FUSE_IOCTL_DIR ? NULL : tc_file_of(mount_of(req)->client, fi->fh);

    if (!f || mount_of(req)->restrict_containers) {
        fuse_reply_err(req, EOPNOTSUPP);
        return;
    }
    tc_clone_whole_next(f);
    fuse_reply_ioctl(req, 0, NULL, 0);
}

static void layers_answered(void *arg, int status, const struct base *layers, unsigned n)
{
    struct tercet_layers l = {.n = n};
    struct fop *op = arg;

    if (status == 0 && n > TERCET_LAYERS_MAX) {
        fuse_reply_err(op->req, EOVERFLOW);
        fop_end(op);
        return;
    }
    for (unsigned k = 0; status == 0 && k < n; k++) {
        l.layer[k].file = layers[k].file;
        l.layer[k].below = layers[k].below;
        l.layer[k].size = layers[k].size;
    }
    if (status < 0)
        fuse_reply_err(op->req, tc_error_to_errno(status));
    else
        fuse_reply_ioctl(op->req, 0, &l, sizeof(l));
    fop_end(op);
}

static void chain_answered(void *arg, int status, const struct base *layers, unsigned n)
{
    struct tercet_chain chain = {.n = n};
    struct fop *op = arg;

    static_assert(TERCET_CHAIN_MAX == BASES_MAX + 1, "its own, and its bases");
    for (unsigned k = 0; k < n; k++) {
        struct tercet_chain_layer *y = &chain.layer[k];

        *y = (struct tercet_chain_layer){.file = layers[k].file, .below = layers[k].below, .size = layers[k].size,
                                         .n_horizons = MIN(layers[k].horizons.n / 2, (uint32_t)TERCET_HORIZONS_MAX)};
        for (unsigned h = 0; h < 2 * y->n_horizons; h++)
            y->horizons[h] = layers[k].horizons.items[h];
    }
    if (status < 0)
        fuse_reply_err(op->req, tc_error_to_errno(status));
    else
        fuse_reply_ioctl(op->req, 0, &chain, sizeof(chain));
    fop_end(op);
}

static void layers(fuse_req_t req, fuse_ino_t ino, unsigned flags, tc_layers_fn *answered)
{
    struct fop *op = flags & FUSE_IOCTL_DIR ? NULL : fop_new(req, ino);

    if (op)
        op->call = tc_layers(op->m->client, op->ino, answered, op);
    else
        fuse_reply_err(req, EINVAL);
}

/* ---- versions of blocks ---- */

static void versions_answered(void *arg, int status, const void *data, size_t len)
{
    struct tercet_versions v = {0};
    struct fop *op = arg;

    if (status < 0) {
        fuse_reply_err(op->req, tc_error_to_errno(status));
    } else {
        memcpy(&v.answer, data, MIN(len, sizeof(v.answer)));
        fuse_reply_ioctl(op->req, 0, &v, sizeof(v));
    }
    fop_end(op);
}

static void versions(fuse_req_t req, fuse_ino_t node, unsigned flags, const struct tercet_versions *v, size_t n_in, size_t n_out)
{
    struct fop *op;

    if (n_in != sizeof(*v) || n_out != sizeof(*v) || (flags & FUSE_IOCTL_DIR) || !ino_is_view(ino_of(mount_of(req), node))) {
        fuse_reply_err(req, EINVAL);
        return;
    }
    op = fop_new(req, node);
    op->call = tc_block_versions(op->m->client, op->ino, v->first, v->count, versions_answered, op);
}

/* No flags are ever set, so the only change that succeeds is to set none. */
static void attribute_flags(fuse_req_t req, unsigned cmd, const void *in, size_t n_in, size_t n_out)
{
    static const struct fsxattr none;
    unsigned flags = 0;

    if (cmd == FS_IOC_SETFLAGS) {
        memcpy(&flags, in, MIN(n_in, sizeof(flags)));
        if (flags == 0)
            fuse_reply_ioctl(req, 0, NULL, 0);
        else
            fuse_reply_err(req, EOPNOTSUPP);
        return;
    }
    fuse_reply_ioctl(req, 0, &none, MIN(n_out, cmd == FS_IOC_GETFLAGS ? sizeof(flags) : sizeof(none)));
}

static void op_ioctl(fuse_req_t req, fuse_ino_t ino, unsigned cmd, void *arg TC_UNUSED, struct fuse_file_info *fi,
                     unsigned flags, const void *in, size_t n_in, size_t n_out)
{
    switch (cmd) {
    case TERCET_IOC_SYNC:
        sync_all(req, ino);
        break;
    case TERCET_IOC_ABOUT:
        about(req, n_out);
        break;
    case TERCET_IOC_REPLACE:
        replace(req, ino);
        break;
    case TERCET_IOC_TRASH:
        message(req, ino, in, n_in, n_out);
        break;
    case TERCET_IOC_PROOF:
        confine_prove(req, ino);
        break;
    case TERCET_IOC_CLUSTER:
        cluster(req, ino);
        break;
    case TERCET_IOC_SNAPDIR:
        snapdir(req);
        break;
    case TERCET_IOC_CLONES:
        if (is_read_only(mount_of(req)))
            fuse_reply_err(req, EROFS);
        else
            clones(req, ino);
        break;
    case TERCET_IOC_CLONE_WHOLE:
        clone_whole(req, fi, flags);
        break;
    case TERCET_IOC_LAYERS:
        layers(req, ino, flags, layers_answered);
        break;
    case TERCET_IOC_CHAIN:
        layers(req, ino, flags, chain_answered);
        break;
    case TERCET_IOC_VERSIONS:
        versions(req, ino, flags, in, n_in, n_out);
        break;
    case TERCET_IOC_VERSION_ID:
        bucket_versions_identify(req, ino, in, n_in, n_out);
        break;
    case FS_IOC_GETFLAGS:
    case FS_IOC_SETFLAGS:
    case FS_IOC_FSGETXATTR:
        attribute_flags(req, cmd, in, n_in, n_out);
        break;
    default:
        fuse_reply_err(req, ENOTTY);
    }
}

void control_set_ops(struct fuse_lowlevel_ops *ops)
{
    ops->ioctl = op_ioctl;
}
