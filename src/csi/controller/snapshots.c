/* SPDX-License-Identifier: Apache-2.0 */
/* The controller's calls about snapshots. A snapshot is taken of volumes/ID, so it includes the record and outlives the volume's data. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "csi/controller/arguments.h"
#include "csi/controller/handlers.h"
#include "csi/controller/tree.h"
#include "csi/ids.h"

#define TOKEN_PREFIX '/' /* No ID contains it, so a token is recognizable. */

struct description {
    Csi__V1__ListSnapshotsResponse__Entry entry;
    Csi__V1__Snapshot snapshot;
    Csi__V1__Timestamp time;
};

bool snapshot_read_link(const char *link, struct snapshot *out)
{
    char target[PATH_MAX] = "", volume[CSI_ID_MAX + 1];
    int name = 0;

    if (readlink(link, target, sizeof target - 1) < 0)
        return false;
    if (sscanf(target, "../volumes/%128[^/]/.snapshots/%n", volume, &name) != 1 || !name || !id_is_valid(volume) ||
        !strchr(target + name, '~') || strchr(target + name, '/')) {
        errno = EINVAL;
        return false;
    }
    out->volume = tc_strdup(volume);
    out->path = tc_strdup(target + strlen("../"));
    return true;
}

/* A link dangles until its snapshot has been taken, and again if an administrator deletes that. */
int snapshot_find(struct call *call, const char *id, struct snapshot *out)
{
    char *link = tc_asprintf("snapshots/%s", id);
    struct stat st;

    *out = (struct snapshot){0};
    if (!id_is_valid(id))
        return 0;
    out->size = snapshot_read_link(link, out) && lstat(link, &st) == 0 ? tree_size(out->path) : -1;
    if (out->size >= 0) {
        out->created = st.st_mtim;
        return 1;
    }
    if (errno == ENOENT || errno == ESTALE || errno == EINVAL)
        return 0;
    (void)tree_failed(call, "examine", link);
    return -1;
}

static struct description *describe(char *id, const struct snapshot *s)
{
    struct description *d = tc_malloc(sizeof *d);

    *d = (struct description){CSI__V1__LIST_SNAPSHOTS_RESPONSE__ENTRY__INIT, CSI__V1__SNAPSHOT__INIT, CSI__V1__TIMESTAMP__INIT};
    d->time.seconds = s->created.tv_sec;
    d->time.nanos = (int32_t)s->created.tv_nsec;
    d->snapshot.snapshot_id = id;
    d->snapshot.source_volume_id = s->volume;
    d->snapshot.size_bytes = s->size;
    d->snapshot.creation_time = &d->time;
    d->snapshot.ready_to_use = true;
    d->entry.snapshot = &d->snapshot;
    return d;
}

/* Hands the link of a snapshot to the cleanup job. */
static int retire(struct call *call, const char *id, const struct snapshot *s)
{
    call_wake_background(call);
    return tree_commit(call, tc_asprintf("snapshots/%s", id), tree_unique(tc_asprintf("deleted/%s", s->volume)));
}

static int lock_snapshot(struct call *call, const char *id)
{
    return tree_lock(call, tc_asprintf("snapshots/%s", id), F_WRLCK);
}

int snapshot_take_linked(struct call *call, const char *path)
{
    if (tree_sync(call) < 0)
        return -1;
    if (mkdir(path, 0700) == 0 || errno == EEXIST)
        return 0;
    if (errno == EMLINK)
        return call_fail(call, GRPC_RESOURCE_EXHAUSTED, "the cluster has reached its limit on snapshots; see tercet snapshot list --all");
    return tree_failed(call, "take the snapshot", path);
}

/*
 * The servers may complete the mkdir of a killed call much later. The link is therefore made first and outlives a failure, and a repeated
 * call takes the snapshot to which the link in @old points. The time of the link is reported as that of the snapshot.
 */
static int take(struct call *call, const char *id, const char *volume, const struct snapshot *old)
{
    int has_volume = tree_has_volume(call, volume);
    bool resumes = has_volume > 0 && old->path && strcmp(old->volume, volume) == 0;
    char *link = tc_asprintf("snapshots/%s", id);
    char *path = resumes ? old->path : tree_unique(tc_asprintf("volumes/%s/.snapshots/%s", volume, id));

    if (has_volume < 0 || (old->path && !resumes && retire(call, id, old) < 0) || tree_need_volume(call, volume) < 0)
        return -1;
    if ((resumes ? utimensat(AT_FDCWD, link, NULL, AT_SYMLINK_NOFOLLOW) : symlink(tc_asprintf("../%s", path), link)) < 0)
        return tree_failed(call, "create", link);
    return snapshot_take_linked(call, path);
}

int controller_create_snapshot(struct call *call, const void *request)
{
    const Csi__V1__CreateSnapshotRequest *req = request;
    Csi__V1__CreateSnapshotResponse res = CSI__V1__CREATE_SNAPSHOT_RESPONSE__INIT;
    const char *volume = req->source_volume_id;
    char *id = id_of_name(req->name);
    struct snapshot s;
    int exists;

    if (name_check(call, req->name) < 0)
        return -1;
    if (!*volume)
        return call_fail(call, GRPC_INVALID_ARGUMENT, "source_volume_id is required");
    for (size_t i = 0; i < req->n_parameters; i++) {
        if (!parameter_is_metadata(req->parameters[i]->key))
            return call_fail(call, GRPC_INVALID_ARGUMENT, "unknown parameter %s: snapshots have none", req->parameters[i]->key);
    }
    if (tree_enter(call, true) < 0 || lock_snapshot(call, id) < 0 || tree_lock(call, volume, F_RDLCK) < 0)
        return -1;
    exists = snapshot_find(call, id, &s);
    if (exists == 0) {
        if (take(call, id, volume, &s) < 0)
            return -1;
        exists = snapshot_find(call, id, &s);
    }
    if (exists <= 0)
        return exists < 0 ? -1 : call_fail(call, GRPC_ABORTED, "snapshot %s was deleted while it was being created", id);
    if (strcmp(s.volume, volume) != 0)
        return call_fail(call, GRPC_ALREADY_EXISTS, "snapshot %s already exists, and was taken of volume %s", id, s.volume);
    res.snapshot = &describe(id, &s)->snapshot;
    return tree_sync(call) < 0 ? -1 : call_reply(call, &res.base);
}

int controller_delete_snapshot(struct call *call, const void *request)
{
    const char *id = ((const Csi__V1__DeleteSnapshotRequest *)request)->snapshot_id;
    Csi__V1__DeleteSnapshotResponse res = CSI__V1__DELETE_SNAPSHOT_RESPONSE__INIT;
    struct snapshot s;

    if (!*id)
        return call_fail(call, GRPC_INVALID_ARGUMENT, "snapshot_id is required");
    if (tree_enter(call, true) < 0 || lock_snapshot(call, id) < 0 || snapshot_find(call, id, &s) < 0 ||
        (s.path ? retire(call, id, &s) : tree_sync(call)) < 0)
        return -1;
    return call_reply(call, &res.base);
}

/* A token is the ID at which the page starts. The driver never sets a locale, so alphasort() agrees with strcmp(). */
int controller_list_snapshots(struct call *call, const void *request)
{
    const Csi__V1__ListSnapshotsRequest *req = request;
    Csi__V1__ListSnapshotsResponse res = CSI__V1__LIST_SNAPSHOTS_RESPONSE__INIT;
    const char *token = req->starting_token;
    struct dirent **links = NULL;
    int n;

    if (req->max_entries < 0)
        return call_fail(call, GRPC_INVALID_ARGUMENT, "max_entries must not be negative");
    if (*token && (*token != TOKEN_PREFIX || !token[1]))
        return call_fail(call, GRPC_ABORTED, "starting_token is not valid; start again without one");
    if (tree_enter(call, false) < 0)
        return -1;
    n = scandir("snapshots", &links, NULL, alphasort);
    if (n < 0 && errno != ENOENT)
        return tree_failed(call, "list", "snapshots");
    res.entries = tc_calloc((size_t)MAX(n, 1), sizeof(void *));
    for (int i = 0; i < n && !*res.next_token; i++) {
        char *id = links[i]->d_name;
        bool wanted = (!*token || strcmp(id, token + 1) >= 0) && (!*req->snapshot_id || strcmp(id, req->snapshot_id) == 0);
        struct snapshot s;
        int exists = wanted ? snapshot_find(call, id, &s) : 0;

        if (exists < 0)
            return -1;
        if (!exists || (*req->source_volume_id && strcmp(s.volume, req->source_volume_id) != 0))
            continue;
        if (req->max_entries && res.n_entries == (size_t)req->max_entries)
            res.next_token = tc_asprintf("%c%s", TOKEN_PREFIX, id); /* id_of_name() leaves room for the prefix. */
        else
            res.entries[res.n_entries++] = &describe(id, &s)->entry;
    }
    return call_reply(call, &res.base);
}
