/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The gRPC server of tercet-csi with handlers that test-csi-protocol.py controls. They append a line to ROOT/events when they begin and
 * end, and wait in between for as long as the test holds a lock on ROOT/gate.
 *
 *   csi-driver --endpoint=SOCKET --root=ROOT
 */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "csi/identity.h"
#include "csi/server/server.h"

static void note(const char *event, const char *name)
{
    int fd = open("events", O_WRONLY | O_APPEND | O_CREAT, 0600);

    ASSERT(fd >= 0 && dprintf(fd, "%s %s %d\n", event, name, getpid()) > 0 && close(fd) == 0);
}

static void pass_gate(const char *name)
{
    int fd = open("gate", O_RDONLY | O_CREAT, 0600);

    note("begin", name);
    ASSERT(fd >= 0 && flock(fd, LOCK_SH) == 0 && close(fd) == 0);
    note("end", name);
}

/* Every empty message has the same encoding. */
static int succeed(struct call *call, const void *request TC_UNUSED)
{
    return call_reply(call, &(Csi__V1__DeleteVolumeResponse)CSI__V1__DELETE_VOLUME_RESPONSE__INIT.base);
}

/* Leaves a process in the handler's group that SIGKILL does not remove until the gate opens: a zombie whose parent is elsewhere. */
static void start_unkillable_process(void)
{
    pid_t group = getpgrp(), member;

    if (fork() != 0)
        return;
    member = fork();
    if (member == 0)
        _exit(0);
    ASSERT(member > 0 && getpgid(member) == group && setpgid(0, 0) == 0);
    pass_gate("keeper");
    _exit(0);
}

static char *lock_volume(const void *request)
{
    return tc_strdup(((const Csi__V1__DeleteVolumeRequest *)request)->volume_id);
}

static int delete_volume(struct call *call, const void *request)
{
    const char *id = ((const Csi__V1__DeleteVolumeRequest *)request)->volume_id;

    if (strcmp(id, "silent") == 0)
        return 0;
    if (strcmp(id, "wake") == 0) {
        call_wake_background(call);
        return succeed(call, request);
    }
    if (strcmp(id, "unkillable") == 0)
        start_unkillable_process();
    if (strcmp(id, "parent") == 0 && call_fork() == 0) {
        pass_gate("command");
        _exit(0);
    }
    (void)succeed(call, request); /* This answer must not count if the handler dies. */
    pass_gate(id);
    return 0;
}

static int get_volume_stats(struct call *call, const void *request)
{
    pass_gate(((const Csi__V1__NodeGetVolumeStatsRequest *)request)->volume_id);
    return succeed(call, request);
}

static int unpublish(struct call *call, const void *request)
{
    return call_fail(call, GRPC_NOT_FOUND, "%s", ((const Csi__V1__NodeUnpublishVolumeRequest *)request)->target_path);
}

static int list_snapshots(struct call *call, const void *request)
{
    Csi__V1__ListSnapshotsResponse response = CSI__V1__LIST_SNAPSHOTS_RESPONSE__INIT;
    size_t len = (size_t)((const Csi__V1__ListSnapshotsRequest *)request)->max_entries;
    static char token[2 * GRPC_MESSAGE_MAX];

    response.next_token = memset(token, 'x', len);
    return call_reply(call, &response.base);
}

static int background(struct call *call TC_UNUSED)
{
    pass_gate("background");
    return 0;
}

static const struct method methods[] = {
    {"/csi.v1.Controller/CreateVolume", &csi__v1__create_volume_request__descriptor, .handle = succeed},
    {"/csi.v1.Controller/DeleteVolume", &csi__v1__delete_volume_request__descriptor, .lock = lock_volume, .handle = delete_volume},
    {"/csi.v1.Controller/ListSnapshots", &csi__v1__list_snapshots_request__descriptor, .handle = list_snapshots},
    {"/csi.v1.Node/NodeGetVolumeStats", &csi__v1__node_get_volume_stats_request__descriptor, .handle = get_volume_stats},
    {"/csi.v1.Node/NodeUnpublishVolume", &csi__v1__node_unpublish_volume_request__descriptor, .handle = unpublish},
    {0},
};

static const struct method second_methods[] = {
    {"/pluginregistration.Registration/NotifyRegistrationStatus", &csi__v1__registration_status__descriptor, .handle = succeed},
    {0},
};

int main(int argc, char **argv)
{
    static const struct service first = {.methods = methods, .background = background}, second = {.methods = second_methods};
    static const struct service *const services[] = {&identity_service, &first, NULL}, *const second_services[] = {&second, NULL};

    ASSERT(argc == 3 && chdir(argv[2] + strlen("--root=")) == 0);
    driver.name = "test";
    ASSERT(server_listen("second.sock", second_services) == 0 && server_listen(argv[1] + strlen("--endpoint="), services) == 0);
    return server_run();
}
