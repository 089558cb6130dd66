/* SPDX-License-Identifier: Apache-2.0 */
/* The controller's calls about volumes. Clones, quotas and the trash are left to the `tercet` command, which finds the mount's key. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "common/status/status.h"
#include "common/wire/classes.h"
#include "csi/capability.h"
#include "csi/controller/arguments.h"
#include "csi/controller/command.h"
#include "csi/controller/handlers.h"
#include "csi/controller/trash.h"
#include "csi/controller/tree.h"
#include "csi/sharing.h"

#define SIZE_DEFAULT (INT64_C(1) << 30)
/* Empty files use no bytes, so their number is limited too. This is four times as many as ext4 allows by default. */
#define BYTES_PER_FILE 4096
#define FILES_MIN 10000

struct creation {
    char *id, *dir; /* "volumes/ID" */
    struct size_range range;
    struct parameters parameters;
    const char *from_snapshot, *from_volume; /* at most one is not NULL */
    char *source;                            /* the directory to clone, or NULL */
    char *import;                            /* the directory to use instead of a new one, or NULL */
    int64_t size;
};

static int set_record(struct call *call, const char *dir, const char *attribute, const char *value)
{
    return setxattr(dir, attribute, value, strlen(value), 0) < 0 ? tree_failed(call, "write the record of", dir) : 0;
}

static int64_t files_allowed(int64_t size)
{
    return MAX(size / BYTES_PER_FILE, FILES_MIN);
}

/* The leader changes one quota at a time and makes the other commands retry. Taking turns here is faster, and needs less memory. */
static int set_quota(struct call *call, const char *data, int64_t size)
{
    int64_t files = files_allowed(size);
    int turn = open("volumes", O_RDONLY | O_DIRECTORY | O_CLOEXEC), r;

    if (turn < 0 || flock(turn, LOCK_EX) < 0)
        return tree_failed(call, "lock", "volumes");
    r = TERCET(call, "quota", "set", data, tc_asprintf("--bytes=%" PRId64, size), tc_asprintf("--files=%" PRId64, files));
    (void)close(turn);
    return r;
}

static char *request_text(const struct creation *c)
{
    const struct parameters *p = &c->parameters;

    return tc_asprintf("snapshot=%s volume=%s uid=%" PRIu64 " gid=%" PRIu64 " mode=%" PRIo64 " trash=%" PRId64 "%s%s",
                       c->from_snapshot ? c->from_snapshot : "", c->from_volume ? c->from_volume : "", p->uid, p->gid, p->mode,
                       (int64_t)p->trash_s, p->class_name ? " class=" : "", p->class_name ? p->class_name : "");
}

void volume_limit_trash(struct call *call, const char *id)
{
    char *dir = tc_asprintf("volumes/%s", id), *data = tree_data(id), *request = tree_record(dir, RECORD_REQUEST);
    const char *retention = request ? strstr(request, " trash=") : NULL;
    int64_t size = retention && strtoll(retention + strlen(" trash="), NULL, 10) > 0 ? tree_size(dir) : 0;

    if (size > 0 && tree_has_volume(call, id) > 0)
        (void)trash_trim(call, data, (struct trash_amount){(uint64_t)size, (uint64_t)files_allowed(size)});
    free(request);
    free(data);
    free(dir);
}

static const char *claim_of(const struct parameters *p)
{
    const char *claim = p->claim_namespace && p->claim_name ? tc_asprintf("%s/%s", p->claim_namespace, p->claim_name) : "";

    return claim_is_valid(claim) ? claim : "";
}

static int parse_creation(struct call *call, const Csi__V1__CreateVolumeRequest *req, struct creation *c)
{
    const Csi__V1__VolumeContentSource *source = req->volume_content_source;
    const char *problem;

    if (name_check(call, req->name) < 0)
        return -1;
    if (req->n_volume_capabilities == 0)
        return call_fail(call, GRPC_INVALID_ARGUMENT, "volume_capabilities is required");
    if (req->n_mutable_parameters || req->accessibility_requirements)
        return call_fail(call, GRPC_INVALID_ARGUMENT, "mutable parameters and topology are not supported");
    PARAMETERS_PARSE(req, &c->parameters, problem);
    problem = problem ? problem : capabilities_problem(req->volume_capabilities, req->n_volume_capabilities);
    problem = problem ? problem : capabilities_order_problem(req->volume_capabilities, req->n_volume_capabilities);
    if (problem)
        return call_fail(call, GRPC_INVALID_ARGUMENT, "%s", problem);
    if (source && source->type_case == CSI__V1__VOLUME_CONTENT_SOURCE__TYPE_SNAPSHOT && *source->snapshot->snapshot_id)
        c->from_snapshot = source->snapshot->snapshot_id;
    else if (source && source->type_case == CSI__V1__VOLUME_CONTENT_SOURCE__TYPE_VOLUME && *source->volume->volume_id)
        c->from_volume = source->volume->volume_id;
    else if (source)
        return call_fail(call, GRPC_INVALID_ARGUMENT, "volume_content_source names neither a snapshot nor a volume");
    return size_range_parse(call, req->capacity_range, &c->range);
}

static int match_existing(struct call *call, struct creation *c)
{
    const char *request = tree_record(c->dir, RECORD_REQUEST);

    c->size = request ? tree_size(c->dir) : -1;
    if (c->size < 0)
        return tree_failed(call, "read the record of", c->dir);
    if (strcmp(request, request_text(c)) != 0)
        return call_fail(call, GRPC_ALREADY_EXISTS, "volume %s already exists with a different source or different parameters", c->id);
    if (c->size < c->range.min || c->size > c->range.max)
        return call_fail(call, GRPC_ALREADY_EXISTS, "volume %s already exists with a size of %" PRId64 " bytes", c->id, c->size);
    return tree_sync(call);
}

static int need_snapshot(struct call *call, const char *id, struct snapshot *out)
{
    int found = snapshot_find(call, id, out);

    return found == 0 ? call_fail(call, GRPC_NOT_FOUND, "snapshot %s does not exist", id) : MIN(found, 0);
}

static int find_import(struct call *call, struct creation *c)
{
    const char *claim = claim_of(&c->parameters);
    char *path = tc_asprintf("import/%s", claim);
    struct stat st;

    if (!*claim)
        return 0;
    if (lstat(path, &st) < 0)
        return errno == ENOENT ? 0 : tree_failed(call, "examine", path);
    if (!S_ISDIR(st.st_mode))
        return call_fail(call, GRPC_FAILED_PRECONDITION, "cannot import %s/%s: it is not a directory", driver.root, path);
    if (lstat(tc_asprintf("import/%s", c->parameters.claim_namespace), &st) < 0)
        return tree_failed(call, "examine", path);
    if (!S_ISDIR(st.st_mode)) /* The directory would be taken from wherever the link leads, and be deleted with the claim. */
        return call_fail(call, GRPC_FAILED_PRECONDITION, "cannot import %s/%s: its parent is a symbolic link", driver.root, path);
    c->import = path;
    return 0;
}

/* A source volume stays locked, because the cleanup job could otherwise begin to empty it. A snapshot disappears atomically. */
static int choose_source_and_size(struct call *call, struct creation *c)
{
    struct snapshot source = {0};

    if (find_import(call, c) < 0) /* It takes precedence, because a recovered claim may still name the source that it began with. */
        return -1;
    if (!c->import && c->from_snapshot && need_snapshot(call, c->from_snapshot, &source) < 0)
        return -1;
    if (!c->import && c->from_volume) {
        if (tree_lock(call, c->from_volume, F_RDLCK) < 0 || tree_need_volume(call, c->from_volume) < 0)
            return -1;
        source.path = tc_asprintf("volumes/%s", c->from_volume);
        source.size = tree_size(source.path);
        if (source.size < 0)
            return tree_failed(call, "read the record of", source.path);
    }
    if (source.size > c->range.max || (c->range.min && source.size > c->range.min))
        return call_fail(call, GRPC_OUT_OF_RANGE, "the volume must be at least as large as its source, which has %" PRId64 " bytes",
                         source.size);
    c->source = source.path ? tc_asprintf("%s/data", source.path) : NULL;
    c->size = c->range.min ? c->range.min : source.size ? source.size : MIN(SIZE_DEFAULT, c->range.max);
    return 0;
}

/* A clone or an import keeps its owner and mode. An import stays out of creating/, where a failure would get it deleted. */
static int create(struct call *call, const struct creation *c)
{
    const struct parameters *p = &c->parameters;
    char *data = c->import ? c->import : tree_unique(tc_asprintf("creating/%s", c->id)), *size = tc_asprintf("%" PRId64, c->size);
    bool empty = !c->source && !c->import;

    if (c->source && volume_copy(call, c->from_volume, c->source, data) < 0)
        return -1;
    if (empty && (mkdir(data, 0700) < 0 || chown(data, (uid_t)p->uid, (gid_t)p->gid) < 0 || chmod(data, (mode_t)p->mode) < 0))
        return tree_failed(call, "create", data);
    /* The command talks to the leader directly, so the directory must have arrived there. */
    if (tree_sync(call) < 0 || set_quota(call, data, c->size) < 0)
        return -1;
    if (p->trash_s != TRASH_INHERITED && TERCET(call, "trash", "keep", data, tc_asprintf("%" PRIu64 "s", p->trash_s)) < 0)
        return -1;
    if (p->class_name && TERCET(call, "class", "set", p->class_name, data) < 0)
        return -1;
    if (mkdir(c->dir, 0700) < 0 && errno != EEXIST)
        return tree_failed(call, "create", c->dir);
    if (set_record(call, c->dir, RECORD_REQUEST, request_text(c)) < 0 || set_record(call, c->dir, RECORD_SIZE, size) < 0 ||
        set_record(call, c->dir, RECORD_CLAIM, claim_of(p)) < 0)
        return -1;
    return tree_commit(call, data, tree_data(c->id));
}

int controller_create_volume(struct call *call, const void *request)
{
    const Csi__V1__CreateVolumeRequest *req = request;
    Csi__V1__CreateVolumeResponse res = CSI__V1__CREATE_VOLUME_RESPONSE__INIT;
    Csi__V1__Volume volume = CSI__V1__VOLUME__INIT;
    Csi__V1__Volume__VolumeContextEntry shared = CSI__V1__VOLUME__VOLUME_CONTEXT_ENTRY__INIT, *context = &shared;
    struct creation c = {.id = id_of_name(req->name), .parameters = PARAMETERS_DEFAULT};
    int exists;

    c.dir = tc_asprintf("volumes/%s", c.id);
    if (parse_creation(call, req, &c) < 0 || tree_enter(call, true) < 0 || tree_lock(call, c.id, F_WRLCK) < 0)
        return -1;
    exists = tree_has_volume(call, c.id);
    if (exists < 0 || (exists ? match_existing(call, &c) : choose_source_and_size(call, &c)) < 0)
        return -1;
    if (!exists && create(call, &c) < 0) {
        call_wake_background(call);
        if (c.from_snapshot && c.source) /* If it has been deleted meanwhile, that is the better explanation. */
            (void)need_snapshot(call, c.from_snapshot, &(struct snapshot){0});
        return -1;
    }
    volume.volume_id = c.id;
    volume.capacity_bytes = c.size;
    volume.content_source = req->volume_content_source;
    shared.key = tc_strdup(CONTEXT_SHARED);
    shared.value = tc_strdup(capabilities_sharing(req->volume_capabilities, req->n_volume_capabilities));
    volume.volume_context = &context;
    volume.n_volume_context = *shared.value != '\0';
    res.volume = &volume;
    return call_reply(call, &res.base);
}

/* Hands the data to the cleanup job, under a name by which an administrator can find it in the trash. */
static int retire(struct call *call, const char *id)
{
    char *dir = tc_asprintf("volumes/%s", id), *entry = tree_unique(id), *claim = tree_record(dir, RECORD_CLAIM);

    if (!claim)
        return tree_failed(call, "read the record of", dir);
    if (claim_is_valid(claim)) {
        claim[strcspn(claim, "/")] = '~';
        entry = tc_asprintf("%s~%s", entry, claim);
    }
    return tree_commit(call, tree_data(id), tc_asprintf("deleted/" ENTRY_INTACT "%.*s", ENTRY_MAX, entry));
}

/* The quota goes with the directory, so it also binds a pod that is still writing on an unreachable node. */
int controller_delete_volume(struct call *call, const void *request)
{
    const char *id = ((const Csi__V1__DeleteVolumeRequest *)request)->volume_id;
    Csi__V1__DeleteVolumeResponse res = CSI__V1__DELETE_VOLUME_RESPONSE__INIT;
    int exists;

    if (!*id)
        return call_fail(call, GRPC_INVALID_ARGUMENT, "volume_id is required");
    if (tree_enter(call, true) < 0 || tree_lock(call, id, F_WRLCK) < 0)
        return -1;
    call_wake_background(call);
    exists = tree_has_volume(call, id);
    if (exists < 0 || (exists ? retire(call, id) : tree_sync(call)) < 0)
        return -1;
    return call_reply(call, &res.base);
}

/*
 * Returns the new size, or -1 after failing the call. The quota is raised before the record, so that a volume has the space that the record
 * promises. The command can stall for so long that another controller takes the lock and expands further, and then that size is restored.
 */
static int64_t grow(struct call *call, const char *id, int64_t size)
{
    char *dir = tc_asprintf("volumes/%s", id);
    int64_t recorded = size;

    do {
        size = recorded;
        if (set_quota(call, tree_data(id), size) < 0)
            return -1;
        recorded = tree_size(dir);
    } while (recorded > size);
    if (recorded < 0)
        return tree_failed(call, "read the record of", dir);
    return set_record(call, dir, RECORD_SIZE, tc_asprintf("%" PRId64, size)) < 0 ? -1 : size;
}

int controller_expand_volume(struct call *call, const void *request)
{
    const Csi__V1__ControllerExpandVolumeRequest *req = request;
    Csi__V1__ControllerExpandVolumeResponse res = CSI__V1__CONTROLLER_EXPAND_VOLUME_RESPONSE__INIT;
    const char *problem = req->volume_capability ? capability_problem(req->volume_capability) : NULL, *id = req->volume_id;
    char *dir = tc_asprintf("volumes/%s", id);
    struct size_range range = {0};
    int64_t size;

    if (!*id || !req->capacity_range || (!req->capacity_range->required_bytes && !req->capacity_range->limit_bytes))
        return call_fail(call, GRPC_INVALID_ARGUMENT, "volume_id and capacity_range are required");
    if (problem)
        return call_fail(call, GRPC_INVALID_ARGUMENT, "%s", problem);
    if (size_range_parse(call, req->capacity_range, &range) < 0 || tree_enter(call, true) < 0 || tree_lock(call, id, F_WRLCK) < 0 ||
        tree_need_volume(call, id) < 0)
        return -1;
    size = tree_size(dir);
    if (size < 0)
        return tree_failed(call, "read the record of", dir);
    if (size > range.max)
        return call_fail(call, GRPC_OUT_OF_RANGE, "volume %s has %" PRId64 " bytes, and cannot shrink", id, size);
    res.capacity_bytes = size < range.min ? grow(call, id, range.min) : size;
    return res.capacity_bytes < 0 || tree_sync(call) < 0 ? -1 : call_reply(call, &res.base);
}

/* Only capabilities are confirmed. The specification tells the caller to treat whatever the response omits as unchecked. */
int controller_validate_volume(struct call *call, const void *request)
{
    const Csi__V1__ValidateVolumeCapabilitiesRequest *req = request;
    Csi__V1__ValidateVolumeCapabilitiesResponse res = CSI__V1__VALIDATE_VOLUME_CAPABILITIES_RESPONSE__INIT;
    Csi__V1__ValidateVolumeCapabilitiesResponse__Confirmed confirmed = CSI__V1__VALIDATE_VOLUME_CAPABILITIES_RESPONSE__CONFIRMED__INIT;
    const char *problem = capabilities_problem(req->volume_capabilities, req->n_volume_capabilities);

    if (!*req->volume_id || req->n_volume_capabilities == 0)
        return call_fail(call, GRPC_INVALID_ARGUMENT, "volume_id and volume_capabilities are required");
    for (size_t i = 0; i < req->n_volume_capabilities; i++) {
        if (!capability_is_complete(req->volume_capabilities[i]))
            return call_fail(call, GRPC_INVALID_ARGUMENT, "%s", capability_problem(req->volume_capabilities[i]));
    }
    if (tree_enter(call, false) < 0 || tree_need_volume(call, req->volume_id) < 0)
        return -1;
    confirmed.n_volume_capabilities = req->n_volume_capabilities;
    confirmed.volume_capabilities = req->volume_capabilities;
    res.confirmed = problem ? NULL : &confirmed;
    res.message = tc_strdup(problem ? problem : "");
    return call_reply(call, &res.base);
}

/* Replaces *@bytes with the free space of a class. As in `df`, a stalled class has that of the default class, which is listed first. */
static int class_capacity(struct call *call, const char *name, int64_t *bytes)
{
    json_t *doc;
    const int r = command_query(call, (const char *const[]){"tercet", "class", "list", "--json", NULL}, &doc);
    bool exists = strcmp(name, CLASS_DEFAULT_NAME) == 0;
    struct meta_status list;

    meta_status_parse(doc, &list); /* The list has the same `classes` as the leader's status. */
    STATUS_FOREACH(c, list.classes) {
        const bool wanted = strcmp(c->name, name) == 0;

        if (c->has.free && (c->id == CLASS_DEFAULT || (wanted && !c->stalled)))
            *bytes = (int64_t)c->free;
        exists = exists || wanted;
    }
    if (!exists)
        *bytes = 0;
    status_fini(&list);
    return r;
}

/* Volumes are thinly provisioned, so this is the free space and not what the sizes of the volumes leave over. */
int controller_get_capacity(struct call *call, const void *request)
{
    const Csi__V1__GetCapacityRequest *req = request;
    Csi__V1__GetCapacityResponse res = CSI__V1__GET_CAPACITY_RESPONSE__INIT;
    struct parameters parameters = PARAMETERS_DEFAULT;
    const char *problem;
    struct statvfs st;

    PARAMETERS_PARSE(req, &parameters, problem);
    if (problem)
        return call_fail(call, GRPC_INVALID_ARGUMENT, "%s", problem);
    if (tree_enter(call, false) < 0)
        return -1;
    if (statvfs(".", &st) < 0)
        return tree_failed(call, "measure", "");
    if (capabilities_problem(req->volume_capabilities, req->n_volume_capabilities))
        return call_reply(call, &res.base);
    res.available_capacity = (int64_t)(st.f_bavail * st.f_frsize);
    if (parameters.class_name && class_capacity(call, parameters.class_name, &res.available_capacity) < 0)
        return -1;
    return call_reply(call, &res.base);
}
