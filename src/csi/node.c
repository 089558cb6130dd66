/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The CSI node service. It publishes a volume by binding ROOT/volumes/ID/data of the node's mount, so the driver runs no FUSE daemon and
 * its binds outlive it. Each call changes the mount table in single steps, and can therefore be killed and repeated at any point.
 *
 * A call locks its target rather than its volume, so that the pods of one volume start in parallel. Whatever may wait for the servers runs
 * in a job with a deadline, because a blocked call would keep that lock and prevent the target from being unpublished.
 */
#include "csi/node.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mount.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/config/cli.h"
#include "csi/capability.h"
#include "csi/ids.h"
#include "csi/root.h"
#include "csi/target.h"
#include "fuse/control.h"

#define KILL_WAIT_MS 1000 /* A FUSE daemon needs 50 ms to notice that a caller has been killed. */
#define STATS_TIMEOUT_SHARE 6 /* The kubelet asks about every volume once a minute, and only a few calls run at a time. */

/* ---- jobs ---- */

struct job {
    struct call *call;
    const char *volume_id;
    struct target target;
    const Csi__V1__NodePublishVolumeRequest *publish;
};

/*
 * A job that has been killed still waits for its request if the FUSE daemon cannot see it in /proc. Its lock makes later jobs for the
 * target wait where they can be killed, so that such processes do not pile up during an outage.
 */
static int job_main(struct job *j, int (*work)(struct job *j))
{
    int lock = openat(j->target.parent, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (lock < 0 || flock(lock, LOCK_EX) < 0)
        return call_fail(j->call, GRPC_INTERNAL, "cannot lock the parent of %s: %s", j->target.path, strerror(errno));
    return work(j);
}

/* Runs @work in a child process, which may answer the call. Returns 0 if it succeeded in time, and otherwise fails the call. */
static int job_run(struct job *j, int (*work)(struct job *j), uint64_t timeout_ms)
{
    struct pollfd ended = {.events = POLLIN};
    int status;
    pid_t pid = call_fork();

    if (pid == 0)
        _exit(job_main(j, work) < 0 ? EXIT_FAILURE : EXIT_SUCCESS);
    ended.fd = pid < 0 ? -1 : (int)syscall(SYS_pidfd_open, pid, 0);
    if (ended.fd < 0)
        return call_fail(j->call, GRPC_UNAVAILABLE, "the driver cannot start a process: %s", strerror(errno));
    if (poll(&ended, 1, (int)timeout_ms) != 1) {
        (void)kill(pid, SIGKILL);
        (void)poll(&ended, 1, KILL_WAIT_MS);
        return call_fail(j->call, GRPC_UNAVAILABLE, "the Tercet mount does not respond; check the servers with tercet status");
    }
    if (waitpid(pid, &status, 0) != pid || !WIFEXITED(status))
        return call_fail(j->call, GRPC_UNAVAILABLE, "the operation was interrupted, because its process was killed; try again");
    return WEXITSTATUS(status) == EXIT_SUCCESS ? 0 : -1;
}

/* ---- volumes and targets ---- */

/* Opens the volume's published directory without following links or mounts, and if asked also its parent, which no pod can reach. */
static int volume_open(struct job *j, int *ret_parent)
{
    struct open_how how = {.flags = O_RDONLY | O_DIRECTORY | O_CLOEXEC, .resolve = RESOLVE_NO_SYMLINKS | RESOLVE_NO_XDEV};
    int root = root_open(j->call), parent, data;

    if (root < 0)
        return -1;
    if (!id_is_valid(j->volume_id))
        return call_fail(j->call, GRPC_NOT_FOUND, "there is no volume with the ID '%s'", j->volume_id);
    parent = (int)syscall(SYS_openat2, root, tc_asprintf("volumes/%s", j->volume_id), &how, sizeof(how));
    data = parent < 0 ? -1 : (int)syscall(SYS_openat2, parent, "data", &how, sizeof(how));
    if (data < 0 && (errno == ENOENT || errno == ENOTDIR || errno == ELOOP || errno == EXDEV))
        return call_fail(j->call, GRPC_NOT_FOUND, "volume %s does not exist: %s/volumes/%s/data is not a directory on the Tercet mount",
                         j->volume_id, driver.root, j->volume_id);
    if (data < 0)
        return call_fail(j->call, GRPC_UNAVAILABLE, "cannot open volume %s: %s", j->volume_id, strerror(errno));
    if (ret_parent)
        *ret_parent = parent;
    return data;
}

static int target_failed(struct call *call, const char *path, int r)
{
    if (r == -EINVAL || r == -ENAMETOOLONG || r == -ELOOP)
        return call_fail(call, GRPC_INVALID_ARGUMENT, "invalid target %s: expected an absolute path without symbolic links", path);
    return call_fail(call, GRPC_FAILED_PRECONDITION, "cannot open the parent directory of %s: %s", path, strerror(-r));
}

/* ---- NodePublishVolume ---- */

/* A bind below a mount that is not shared would stay in the driver's container, and the pod would get an empty local directory. */
static bool reaches_kubelet(const struct target *t)
{
    struct mountinfo parent;

    return !driver.kubelet_endpoint || (mountinfo_of_fd(t->parent, &parent) && parent.shared);
}

static int publish_job(struct job *j)
{
    const Csi__V1__VolumeCapability *capability = j->publish->volume_capability;
    uint64_t wanted = MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV | capability_attributes(capability), present = 0;
    const char *path = j->target.path;
    struct mountinfo source, now;
    enum target_use use;
    int parent = -1, data = volume_open(j, &parent), r;

    if (data < 0)
        return -1;
    if (!mountinfo_of_fd(data, &source))
        return call_fail(j->call, GRPC_UNAVAILABLE, "the root directory %s has been unmounted", driver.root);
    wanted |= j->publish->readonly ? MOUNT_ATTR_RDONLY : 0;
    if (source.read_only && !(wanted & MOUNT_ATTR_RDONLY))
        return call_fail(j->call, GRPC_FAILED_PRECONDITION, "cannot publish volume %s for writing: %s is mounted read-only", j->volume_id,
                         driver.root);
    (void)mount_attributes_parse(source.options, &wanted); /* A bind inherits them. */
    if (flock(parent, LOCK_EX) < 0) /* The lock of a directory is local to this mount. It makes the checks below and the bind one step. */
        return call_fail(j->call, GRPC_INTERNAL, "cannot lock volume %s: %s", j->volume_id, strerror(errno));

    use = target_use(&j->target, j->volume_id, &now);
    if (use == TARGET_OTHER_VOLUME || use == TARGET_FOREIGN)
        return call_fail(j->call, GRPC_ALREADY_EXISTS, "something other than volume %s is mounted at %s", j->volume_id, path);
    if (use == TARGET_VOLUME && target_shows(&j->target, data, true)) {
        (void)mount_attributes_parse(now.options, &present);
        if (present != wanted)
            return call_fail(j->call, GRPC_ALREADY_EXISTS, "volume %s is published at %s with other mount options", j->volume_id, path);
        return 0;
    }
    if (capability_is_exclusive(capability) && volume_is_published(j->volume_id, data))
        return call_fail(j->call, GRPC_FAILED_PRECONDITION, "volume %s is published at another path, and its access mode allows only one",
                         j->volume_id);
    /* A stale bind is covered, so that the local directory below it never shows. The kernel refuses that if its directory was deleted. */
    while ((r = target_bind(&j->target, data, wanted)) == -ENOENT && use == TARGET_VOLUME && target_unbind(&j->target) == 0)
        use = target_use(&j->target, j->volume_id, &now);
    if (r == -ENOSYS)
        return call_fail(j->call, GRPC_FAILED_PRECONDITION, "cannot publish volume %s: the driver needs Linux 5.12 or later", j->volume_id);
    if (r < 0)
        return call_fail(j->call, r == -ENOTDIR || r == -EPERM ? GRPC_FAILED_PRECONDITION : GRPC_INTERNAL,
                         "cannot bind volume %s at %s: %s%s", j->volume_id, path, strerror(-r),
                         r == -EPERM ? "; the driver must run as root in a privileged container" : "");
    return 0;
}

static int publish(struct call *call, const void *request)
{
    const Csi__V1__NodePublishVolumeRequest *q = request;
    Csi__V1__NodePublishVolumeResponse response = CSI__V1__NODE_PUBLISH_VOLUME_RESPONSE__INIT;
    const char *problem = capability_problem(q->volume_capability);
    struct job j = {.call = call, .volume_id = q->volume_id};
    int r;

    if (!*q->volume_id || !*q->target_path)
        return call_fail(call, GRPC_INVALID_ARGUMENT, "a volume ID and a target path are required");
    if (problem)
        return call_fail(call, capability_is_complete(q->volume_capability) ? GRPC_FAILED_PRECONDITION : GRPC_INVALID_ARGUMENT, "%s",
                         problem);
    r = target_open(q->target_path, &j.target);
    if (r < 0)
        return target_failed(call, q->target_path, r);
    if (!reaches_kubelet(&j.target))
        return call_fail(call, GRPC_FAILED_PRECONDITION, "a mount at %s would not reach the kubelet; give the driver the kubelet's "
                         "directory with mountPropagation: Bidirectional", q->target_path);
    j.publish = q;
    return job_run(&j, publish_job, driver.timeout_s * 1000) < 0 ? -1 : call_reply(call, &response.base);
}

/* ---- NodeUnpublishVolume ---- */

static int sync_job(struct job *j)
{
    int fd = openat(j->target.parent, j->target.name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

    return fd < 0 || ioctl(fd, TERCET_IOC_SYNC) < 0 ? call_fail(j->call, GRPC_UNAVAILABLE, "%s", strerror(errno)) : 0;
}

static int unpublish(struct call *call, const void *request)
{
    const Csi__V1__NodeUnpublishVolumeRequest *q = request;
    Csi__V1__NodeUnpublishVolumeResponse response = CSI__V1__NODE_UNPUBLISH_VOLUME_RESPONSE__INIT;
    struct job j = {.call = call, .volume_id = q->volume_id};
    struct mountinfo now;
    enum target_use use;
    int r;

    if (!*q->volume_id || !*q->target_path)
        return call_fail(call, GRPC_INVALID_ARGUMENT, "a volume ID and a target path are required");
    r = target_open(q->target_path, &j.target);
    if (r < 0)
        return r == -ENOENT || r == -ENOTDIR ? call_reply(call, &response.base) : target_failed(call, q->target_path, r);
    use = target_use(&j.target, q->volume_id, &now);
    /* Removing a bind discards nothing: the node's mount keeps what it has buffered, and writes it when the servers return. */
    if (use == TARGET_VOLUME && !now.read_only && job_run(&j, sync_job, driver.timeout_s * 1000) < 0)
        LOG_WARN("csi", "unpublishing a volume whose latest writes may not be durable yet", "target=%s error=%s",
                 cli_quote(now.dir), cli_quote(call_error(call)));
    for (; use == TARGET_VOLUME; use = target_use(&j.target, q->volume_id, &now)) {
        r = target_unbind(&j.target);
        if (r < 0)
            return call_fail(call, GRPC_INTERNAL, "cannot unmount %s: %s", q->target_path, strerror(-r));
    }
    if (use == TARGET_FOREIGN)
        return call_fail(call, GRPC_FAILED_PRECONDITION, "the mount at %s is not a Tercet volume; unmount it by hand", q->target_path);
    if (use == TARGET_FREE && unlinkat(j.target.parent, j.target.name, AT_REMOVEDIR) < 0 && errno != ENOENT && errno != ENOTDIR)
        return call_fail(call, errno == ENOTEMPTY ? GRPC_FAILED_PRECONDITION : GRPC_INTERNAL,
                         "cannot remove %s: %s; the volume is no longer mounted there", q->target_path, strerror(errno));
    return call_reply(call, &response.base);
}

/* ---- NodeGetVolumeStats ---- */

static Csi__V1__VolumeUsage *usage_of(Csi__V1__VolumeUsage__Unit unit, uint64_t total, uint64_t available, uint64_t scale)
{
    Csi__V1__VolumeUsage *u = tc_malloc(sizeof(*u));
    uint64_t max = INT64_MAX / MAX(scale, 1);

    csi__v1__volume_usage__init(u);
    u->unit = unit;
    u->total = (int64_t)(MIN(total, max) * scale);
    u->available = MIN((int64_t)(MIN(available, max) * scale), u->total);
    u->used = u->total - u->available;
    return u;
}

/* Without @figures, the volume is abnormal. */
static int stats_reply(struct call *call, const struct statvfs *figures, const char *message)
{
    Csi__V1__NodeGetVolumeStatsResponse response = CSI__V1__NODE_GET_VOLUME_STATS_RESPONSE__INIT;
    Csi__V1__VolumeCondition condition = CSI__V1__VOLUME_CONDITION__INIT;
    Csi__V1__VolumeUsage *usage[2];

    condition.abnormal = !figures;
    condition.message = tc_strdup(message);
    response.volume_condition = &condition;
    if (figures) {
        usage[0] = usage_of(CSI__V1__VOLUME_USAGE__UNIT__BYTES, figures->f_blocks, figures->f_bavail, figures->f_frsize);
        usage[1] = usage_of(CSI__V1__VOLUME_USAGE__UNIT__INODES, figures->f_files, figures->f_favail, 1);
        response.usage = usage;
        response.n_usage = figures->f_favail == TERCET_FILES_UNLIMITED ? 1 : 2; /* Without a limit, all of the cluster's files count. */
    }
    return call_reply(call, &response.base);
}

/* During an outage, statfs(2) returns the last known figures. Only the lookup of the volume shows whether the servers answer. */
static int stats_job(struct job *j)
{
    int fd = openat(j->target.parent, j->target.name, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC), data;
    struct statvfs figures;

    if (fd < 0 || fstatvfs(fd, &figures) < 0)
        return call_fail(j->call, GRPC_UNAVAILABLE, "the volume cannot be accessed: %s%s", strerror(errno),
                         errno == ENOTCONN ? "; mount Tercet again on this node, and replace the pod" : "");
    data = volume_open(j, NULL);
    if (data < 0)
        return -1;
    if (!target_shows(&j->target, data, false))
        return call_fail(j->call, GRPC_NOT_FOUND, "the published directory has been deleted or replaced");
    return stats_reply(j->call, &figures, "the volume is available");
}

static int get_volume_stats(struct call *call, const void *request)
{
    const Csi__V1__NodeGetVolumeStatsRequest *q = request;
    struct job j = {.call = call, .volume_id = q->volume_id};
    struct mountinfo now;

    if (!*q->volume_id || !*q->volume_path)
        return call_fail(call, GRPC_INVALID_ARGUMENT, "a volume ID and a volume path are required");
    if (target_open(q->volume_path, &j.target) < 0 || target_use(&j.target, q->volume_id, &now) != TARGET_VOLUME)
        return call_fail(call, GRPC_NOT_FOUND, "volume %s is not published at %s", q->volume_id, q->volume_path);
    return job_run(&j, stats_job, driver.timeout_s * 1000 / STATS_TIMEOUT_SHARE) < 0 ? stats_reply(call, NULL, call_error(call)) : 0;
}

/* ---- fixed answers ---- */

static int get_capabilities(struct call *call, const void *request TC_UNUSED)
{
    static const Csi__V1__NodeServiceCapability__RPC__Type types[] = {
        CSI__V1__NODE_SERVICE_CAPABILITY__RPC__TYPE__GET_VOLUME_STATS,
        CSI__V1__NODE_SERVICE_CAPABILITY__RPC__TYPE__VOLUME_CONDITION,
        CSI__V1__NODE_SERVICE_CAPABILITY__RPC__TYPE__SINGLE_NODE_MULTI_WRITER,
    };
    Csi__V1__NodeGetCapabilitiesResponse response = CSI__V1__NODE_GET_CAPABILITIES_RESPONSE__INIT;
    Csi__V1__NodeServiceCapability capabilities[ARRAY_SIZE(types)], *list[ARRAY_SIZE(types)];
    Csi__V1__NodeServiceCapability__RPC rpcs[ARRAY_SIZE(types)];

    for (size_t i = 0; i < ARRAY_SIZE(types); i++) {
        csi__v1__node_service_capability__rpc__init(&rpcs[i]);
        csi__v1__node_service_capability__init(&capabilities[i]);
        rpcs[i].type = types[i];
        capabilities[i].type_case = CSI__V1__NODE_SERVICE_CAPABILITY__TYPE_RPC;
        capabilities[i].rpc = &rpcs[i];
        list[i] = &capabilities[i];
    }
    response.capabilities = list;
    response.n_capabilities = ARRAY_SIZE(list);
    return call_reply(call, &response.base);
}

static int get_info(struct call *call, const void *request TC_UNUSED)
{
    Csi__V1__NodeGetInfoResponse response = CSI__V1__NODE_GET_INFO_RESPONSE__INIT;

    response.node_id = tc_strdup(driver.node);
    return call_reply(call, &response.base);
}

static char *publish_lock(const void *request)
{
    return tc_strdup(((const Csi__V1__NodePublishVolumeRequest *)request)->target_path);
}

static char *unpublish_lock(const void *request)
{
    return tc_strdup(((const Csi__V1__NodeUnpublishVolumeRequest *)request)->target_path);
}

static const struct method methods[] = {
    {.path = "/csi.v1.Node/NodePublishVolume", .request = &csi__v1__node_publish_volume_request__descriptor, .lock = publish_lock,
     .handle = publish},
    {.path = "/csi.v1.Node/NodeUnpublishVolume", .request = &csi__v1__node_unpublish_volume_request__descriptor, .lock = unpublish_lock,
     .handle = unpublish},
    {.path = "/csi.v1.Node/NodeGetVolumeStats", .request = &csi__v1__node_get_volume_stats_request__descriptor, .handle = get_volume_stats},
    {.path = "/csi.v1.Node/NodeGetCapabilities", .request = &csi__v1__node_get_capabilities_request__descriptor, .handle = get_capabilities,
     .immediate = true},
    {.path = "/csi.v1.Node/NodeGetInfo", .request = &csi__v1__node_get_info_request__descriptor, .handle = get_info},
    {0},
};

const struct service node_service = {.methods = methods};
