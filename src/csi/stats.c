/* SPDX-License-Identifier: Apache-2.0 */
/* NodeGetVolumeStats, which reports the usage and the condition of a published volume. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/statvfs.h>

#include "common/wire/schema.h"
#include "csi/ids.h"
#include "csi/server/job.h"
#include "csi/message.h"
#include "csi/ownership.h"
#include "csi/node.h"
#include "csi/root.h"
#include "csi/volume.h"
#include "control/control.h"

#define STATS_TIMEOUT_SHARE 6 /* The kubelet asks about every volume once a minute, and only a few calls run at a time. */

static Csi__V1__VolumeUsage *usage_of(Csi__V1__VolumeUsage__Unit unit, uint64_t total, uint64_t unused, uint64_t available, uint64_t scale)
{
    Csi__V1__VolumeUsage *u = tc_malloc(sizeof(*u));
    uint64_t max = INT64_MAX / MAX(scale, 1);

    csi__v1__volume_usage__init(u);
    u->unit = unit;
    u->total = (int64_t)(MIN(total, max) * scale);
    u->available = MIN((int64_t)(MIN(available, max) * scale), u->total);
    u->used = (int64_t)(MIN(total - MIN(total, unused), max) * scale);
    return u;
}

/* @figures is NULL if they are unknown. */
static int stats_reply(struct call *call, bool abnormal, const struct statvfs *figures, const char *message)
{
    Csi__V1__NodeGetVolumeStatsResponse response = CSI__V1__NODE_GET_VOLUME_STATS_RESPONSE__INIT;
    Csi__V1__VolumeCondition condition = CSI__V1__VOLUME_CONDITION__INIT;
    Csi__V1__VolumeUsage *usage[2];

    condition.abnormal = abnormal;
    condition.message = tc_strdup(message);
    response.volume_condition = &condition;
    if (figures) {
        usage[0] = usage_of(CSI__V1__VOLUME_USAGE__UNIT__BYTES, figures->f_blocks, figures->f_bfree, figures->f_bavail, figures->f_frsize);
        usage[1] = usage_of(CSI__V1__VOLUME_USAGE__UNIT__INODES, figures->f_files, figures->f_ffree, figures->f_favail, 1);
        response.usage = usage;
        response.n_usage = figures->f_favail == TERCET_FILES_UNLIMITED ? 1 : 2; /* Without a limit, all of the cluster's files count. */
    }
    return call_reply(call, &response.base);
}

/* Asks for the sums of @dir, followed by the quotas that apply to it. Returns false if the leader does not have them. */
static bool ask_usage(int dir, struct usage_res *out)
{
    return message_send(dir, MSG_USAGE, &(struct usage_req){.above = true}, out) == 0 && !out->counting && out->items.n > 0 &&
           out->items.items[0].status == 0;
}

/* Unless @dir has a limit of its own, statfs(2) also counts its neighbors. Its size is then what it holds plus what is available. */
static bool narrow_to_directory(int dir, struct statvfs *figures)
{
    struct usage_item sums, own = {0};
    struct usage_res res;

    if (!ask_usage(dir, &res))
        return false;
    if (!res.above) /* Without the quotas, a limit of its own would go unnoticed. */
        return false;
    sums = res.items.items[0];
    if (res.items.n > 1 && res.items.items[1].ino == sums.ino)
        own = res.items.items[1];
    if (!own.hard_bytes) {
        figures->f_bfree = figures->f_bavail;
        figures->f_blocks = figures->f_bavail + (sums.bytes + figures->f_frsize - 1) / figures->f_frsize;
    }
    if (!own.hard_files)
        figures->f_files = figures->f_ffree + sums.files + sums.dirs;
    return true;
}

/* During an outage, statfs(2) returns the last known figures. Only the lookup of the volume shows whether the servers answer. */
static int stats_job(struct job *j)
{
    int fd = openat(j->target.parent, j->target.name, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    struct volume v;
    struct statvfs figures;

    if (fd < 0 || fstatvfs(fd, &figures) < 0)
        return call_fail(j->call, GRPC_UNAVAILABLE, "the volume cannot be accessed: %s%s", strerror(errno),
                         errno == ENOTCONN ? "; mount Tercet again on this node, and replace the pod" : "");
    if (volume_open(j->call, j->volume_id, &v) < 0)
        return -1;
    if (!target_shows(&j->target, v.data, false))
        return call_fail(j->call, GRPC_NOT_FOUND, "the published directory has been deleted or replaced");
    if (!(figures.f_flag & ST_RDONLY) && ownership_check(j->call, &v) < 0)
        return -1;
    /* The leader has just been asked about the owner, so the mount knows of any eviction. */
    if (!(figures.f_flag & ST_RDONLY) && root_is_fenced(j->target.path))
        return call_fail(j->call, GRPC_FAILED_PRECONDITION, ROOT_FENCED "; drain node %s, and mount Tercet again there", driver.node);
    if (!narrow_to_directory(v.data, &figures) && id_is_static(v.id)) /* Other volumes normally have a quota. */
        return stats_reply(j->call, false, NULL, "the volume is available, but its usage is unknown; see tercet usage");
    return stats_reply(j->call, false, &figures, "the volume is available");
}

int node_get_volume_stats(struct call *call, const void *request)
{
    const Csi__V1__NodeGetVolumeStatsRequest *q = request;
    struct job j = {.call = call, .volume_id = q->volume_id};
    struct mountinfo now;

    if (!*q->volume_id || !*q->volume_path)
        return call_fail(call, GRPC_INVALID_ARGUMENT, "a volume ID and a volume path are required");
    if (target_open(q->volume_path, &j.target) < 0 || target_use(&j.target, q->volume_id, &now) != TARGET_VOLUME)
        return call_fail(call, GRPC_NOT_FOUND, "volume %s is not published at %s", q->volume_id, q->volume_path);
    return job_run(&j, stats_job, driver.timeout_s * 1000 / STATS_TIMEOUT_SHARE) < 0 ? stats_reply(call, true, NULL, call_error(call)) : 0;
}
