/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The CSI node service. It publishes a volume by binding its directory on the node's mount, so the driver runs no FUSE daemon and
 * its binds outlive it. Each call changes the mount table in single steps, and can therefore be killed and repeated at any point.
 *
 * A call locks its target rather than its volume, so that the pods of one volume start in parallel. Whatever may wait for the servers runs
 * in a job with a deadline, because a blocked call would keep that lock and prevent the target from being unpublished.
 */
#include "csi/node.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/config/cli.h"
#include "control/control.h"
#include "csi/capability.h"
#include "csi/group.h"
#include "csi/ids.h"
#include "csi/ownership.h"
#include "csi/server/job.h"
#include "csi/sharing.h"
#include "csi/static.h"
#include "csi/volume.h"

#define RELEASE_TIMEOUT_SHARE 6 /* A pod can be removed without the release, which the sweep then makes. */

static int target_failed(struct call *call, const char *path, int r)
{
    const char *pods = strstr(path, "/pods/");
    int len = pods ? (int)(pods - path) : 0;

    if (r == -ENOENT && pods && access(tc_asprintf("%.*s/pods", len, path), F_OK) < 0)
        return call_fail(call, GRPC_FAILED_PRECONDITION, "the driver cannot see the kubelet's directory; upgrade the chart with "
                         "--set kubeletDir=%.*s", len, path);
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

/* A bind has the SELinux label of its mount. Without SELinux there is none, and context= has no effect, as with mount(8). */
static int check_context(struct job *j, const struct volume *v)
{
    const char *wanted = capability_context(j->publish->volume_capability);
    char label[PATH_MAX] = "";

    if (wanted && fgetxattr(v->data, "security.selinux", label, sizeof(label) - 1) < 0 && errno != ENODATA && errno != EOPNOTSUPP)
        return call_fail(j->call, GRPC_UNAVAILABLE, "cannot read the SELinux label of volume %s: %s", v->id, strerror(errno));
    if (wanted && *label && strcmp(label, wanted) != 0)
        return call_fail(j->call, GRPC_FAILED_PRECONDITION, "the mount option 'context' cannot change the label %s, which volume %s shares "
                         "with the node's mount; remove the option, or give it to that mount too", label, v->id);
    return 0;
}

/* Opens the volume if it can be published as requested. @out receives the bind's MOUNT_ATTR_ flags, including those that it inherits. */
static int open_source(struct job *j, struct volume *v, uint64_t *out)
{
    const char *id = j->volume_id;
    struct mountinfo source;

    *out = MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV | capability_attributes(j->publish->volume_capability);
    *out |= j->publish->readonly ? MOUNT_ATTR_RDONLY : 0;
    if ((id_is_static(id) ? static_open(j->call, id, !(*out & MOUNT_ATTR_RDONLY), v) : volume_open(j->call, id, v)) < 0)
        return -1;
    if (!mountinfo_of_fd(v->data, &source))
        return call_fail(j->call, GRPC_UNAVAILABLE, "the root directory %s has been unmounted", v->base);
    if (source.read_only && !(*out & MOUNT_ATTR_RDONLY))
        return call_fail(j->call, GRPC_FAILED_PRECONDITION, "cannot publish volume %s for writing: %s is mounted read-only", v->id,
                         v->base);
    *out |= mount_attributes_parse(source.options);
    return check_context(j, v);
}

/* A stale bind is covered, so that the local directory below it never shows. The kernel refuses that if its directory was deleted. */
static int bind_volume(struct job *j, const struct volume *v, uint64_t attributes)
{
    struct mountinfo now;
    int r = target_bind(&j->target, v->data, attributes);

    while (r == -ENOENT && target_use(&j->target, v->id, &now) == TARGET_VOLUME && target_unbind(&j->target) == 0)
        r = target_bind(&j->target, v->data, attributes);
    if (r == -ENOSYS)
        return call_fail(j->call, GRPC_FAILED_PRECONDITION, "cannot publish volume %s: the driver needs Linux 5.12 or later", v->id);
    if (r < 0)
        return call_fail(j->call, r == -ENOTDIR || r == -EPERM ? GRPC_FAILED_PRECONDITION : GRPC_INTERNAL,
                         "cannot bind volume %s at %s: %s%s", v->id, j->target.path, strerror(-r),
                         r == -EPERM ? "; the driver must run as root in a privileged container" : "");
    return 0;
}

/* The volume's lock makes the checks of the mount table and the bind one step. */
static int publish_job(struct job *j)
{
    const Csi__V1__VolumeCapability *capability = j->publish->volume_capability;
    const char *path = j->target.path;
    uint64_t wanted;
    struct mountinfo now;
    enum target_use use;
    struct volume v;
    gid_t group;

    if (open_source(j, &v, &wanted) < 0 || volume_lock(j->call, &v) < 0)
        return -1;
    use = target_use(&j->target, v.id, &now);
    if (use == TARGET_OTHER_VOLUME || use == TARGET_FOREIGN)
        return call_fail(j->call, GRPC_ALREADY_EXISTS, "something other than volume %s is mounted at %s", v.id, path);
    if (ownership_acquire(j->call, &v, j->publish, wanted & MOUNT_ATTR_RDONLY) < 0)
        return -1;
    if (use == TARGET_VOLUME && target_shows(&j->target, v.data, true)) {
        if (mount_attributes_parse(now.options) != wanted)
            return call_fail(j->call, GRPC_ALREADY_EXISTS, "volume %s is published at %s with other mount options", v.id, path);
        call_set_routine(j->call);
        return 0;
    }
    if (capability_is_exclusive(capability) && volume_is_published(v.id, v.data, true))
        return call_fail(j->call, GRPC_FAILED_PRECONDITION, "volume %s is published at another path, and its access mode allows only one",
                         v.id);
    /* Only the start of a pod changes the group. Otherwise, pods with different groups would take turns whenever they are republished. */
    if (use == TARGET_FREE && !(wanted & MOUNT_ATTR_RDONLY) && !id_is_static(v.id) && capability_group(capability, &group) &&
        group_apply(j->call, &v, group) < 0)
        return -1;
    if (use == TARGET_VOLUME)
        target_unbind_subpaths(&j->target, now.dev);
    return bind_volume(j, &v, wanted);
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
    sharing_apply(q);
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

static int release_job(struct job *j)
{
    return ownership_release(j->call, j->volume_id);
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
    if (job_run(&j, release_job, driver.timeout_s * 1000 / RELEASE_TIMEOUT_SHARE) < 0)
        call_wake_background(call);
    if (use == TARGET_FREE && unlinkat(j.target.parent, j.target.name, AT_REMOVEDIR) < 0 && errno != ENOENT && errno != ENOTDIR)
        return call_fail(call, errno == ENOTEMPTY ? GRPC_FAILED_PRECONDITION : GRPC_INTERNAL,
                         "cannot remove %s: %s; the volume is no longer mounted there", q->target_path, strerror(errno));
    return call_reply(call, &response.base);
}

/* ---- fixed answers ---- */

static int get_capabilities(struct call *call, const void *request TC_UNUSED)
{
    static const Csi__V1__NodeServiceCapability__RPC__Type types[] = {
        CSI__V1__NODE_SERVICE_CAPABILITY__RPC__TYPE__GET_VOLUME_STATS,
        CSI__V1__NODE_SERVICE_CAPABILITY__RPC__TYPE__VOLUME_CONDITION,
        CSI__V1__NODE_SERVICE_CAPABILITY__RPC__TYPE__SINGLE_NODE_MULTI_WRITER,
        CSI__V1__NODE_SERVICE_CAPABILITY__RPC__TYPE__VOLUME_MOUNT_GROUP,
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
    {.path = "/csi.v1.Node/NodeGetVolumeStats", .request = &csi__v1__node_get_volume_stats_request__descriptor,
     .handle = node_get_volume_stats},
    {.path = "/csi.v1.Node/NodeGetCapabilities", .request = &csi__v1__node_get_capabilities_request__descriptor, .handle = get_capabilities,
     .immediate = true},
    {.path = "/csi.v1.Node/NodeGetInfo", .request = &csi__v1__node_get_info_request__descriptor, .handle = get_info},
    {0},
};

const struct service node_service = {.methods = methods, .background = ownership_sweep, .background_period_s = OWNERSHIP_SWEEP_S};
