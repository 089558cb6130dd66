/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements ownership.h. A claim's note is "DRIVER ID", so that a release needs no state on the node. It starts with NOTE_READERS if
 * read-only pods need no owner, and therefore do not keep the volume on their node.
 */
#include "csi/ownership.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/config/cli.h"
#include "common/wire/messages/owners.h"
#include "csi/capability.h"
#include "csi/ids.h"
#include "csi/message.h"
#include "csi/root.h"
#include "csi/sharing.h"
#include "csi/target.h"
#include "csi/unowned.h"

#define SHARED_ATTRIBUTE "user.tercet.csi.shared"
#define NOTE_READERS "+"

static _Atomic bool *inherited_are_marked; /* shared with the children */

int ownership_init(void)
{
    inherited_are_marked = mmap(NULL, sizeof *inherited_are_marked, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    return inherited_are_marked == MAP_FAILED ? -errno : 0;
}

static char *text_of(struct wire_str s)
{
    return tc_asprintf("%.*s", (int)s.n, s.n ? s.p : "");
}

static bool note_frees_readers(struct wire_str note)
{
    return note.n > 0 && note.p[0] == NOTE_READERS[0];
}

static int record_get(int dir, struct owner_res *out)
{
    return message_send(dir, MSG_OWNER_GET, &(struct owner_get_req){.has_ctx = true}, out);
}

/* Whether the error @r means that this node cannot own any volume. */
static bool owns_nothing(int r)
{
    return r == -TC_E_VERSION || r == -TC_E_PERM;
}

static int request_failed(struct call *call, const char *id, int r)
{
    return call_fail(call, GRPC_UNAVAILABLE, "cannot read or change the owner of volume %s: %s", id, tc_strerror(r));
}

static int has_moved(struct call *call, const struct volume *v)
{
    return call_fail(call, GRPC_FAILED_PRECONDITION, "another node has taken over volume %s, so the pods that use it on node %s can no "
                     "longer write to it; delete them", v->id, driver.node);
}

int ownership_check(struct call *call, const struct volume *v)
{
    struct owner_res now;
    const int r = record_get(v->data, &now);

    if (r < 0)
        return owns_nothing(r) ? 0 : request_failed(call, v->id, r);
    if (now.fenced)
        return has_moved(call, v);
    if (now.state == OWNER_HELD && !now.mine) /* It was published here before it had an owner, so this node is not fenced. */
        return call_fail(call, GRPC_FAILED_PRECONDITION, "volume %s belongs to node %s, but pods on node %s can write to it too; delete "
                         "them", v->id, text_of(now.name), driver.node);
    return 0;
}

/* If the record cannot be read, the deletion itself shows whether there is a problem. */
int ownership_unfence_deleted(struct call *call, const char *path)
{
    const int dir = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    struct owner_req req = {.has_ctx = true, .op = OWNER_SHARE};
    struct owner_res now;
    int r = 0;

    if (dir < 0)
        return 0;
    if (record_get(dir, &now) == 0 && now.fenced) {
        req.in_use = volume_is_published("", dir, false);
        r = message_send(dir, MSG_OWNER, &req, NULL);
    }
    (void)close(dir);
    if (r == -TC_E_BUSY || (r == -TC_E_ROFS && req.in_use))
        return call_fail(call, GRPC_FAILED_PRECONDITION, "cannot empty %s/%s yet, because a node still uses it", driver.root, path);
    return r < 0 ? request_failed(call, path, r) : 0;
}

/* ---- publishing ---- */

/* The kubelet passes only a claim's first access mode. The others are in the context or, since that is immutable, in an attribute. */
static const char *shared_setting(const struct volume *v, const Csi__V1__NodePublishVolumeRequest *q)
{
    const char *shared = sharing_in_context(q);
    char value[16] = "";

    if (shared)
        return shared;
    return !id_is_static(v->id) && fgetxattr(v->guard, SHARED_ATTRIBUTE, value, sizeof(value) - 1) > 0 ? tc_strdup(value) : "";
}

static bool is_shared(const struct volume *v, const Csi__V1__NodePublishVolumeRequest *q, bool read_only)
{
    const Csi__V1__VolumeCapability__AccessMode__Mode mode = q->volume_capability->access_mode->mode;
    const char *setting;

    if (mode == ACCESS_MODE(MULTI_NODE_MULTI_WRITER) || mode == ACCESS_MODE(MULTI_NODE_READER_ONLY))
        return true;
    setting = shared_setting(v, q);
    return strcmp(setting, "true") == 0 || (read_only && (id_is_static(v->id) || strcmp(setting, "readers") == 0));
}

static int acquire_failed(struct call *call, const struct volume *v, const struct owner_req *req, int r)
{
    struct owner_res now;

    if (r == -TC_E_PERM)
        return call_fail(call, GRPC_FAILED_PRECONDITION, "the driver may not claim volume %s; it must run as root, have the whole Tercet "
                         "mount in its container, and be visible in the PID namespace of tercet-fuse", v->id);
    if (r == -TC_E_AGAIN)
        return call_fail(call, GRPC_UNAVAILABLE, "the writes of the node that had volume %s are not fenced yet; if this persists, check "
                         "the storage nodes with tercet status", v->id);
    if ((r != -TC_E_BUSY && r != -TC_E_ROFS) || record_get(v->data, &now) < 0)
        return request_failed(call, v->id, r);
    if (r == -TC_E_BUSY)
        return call_fail(call, GRPC_FAILED_PRECONDITION, "volume %s is in use on node %s, and its access mode allows only one; it moves "
                         "when the pods there have ended, or when that mount has been unresponsive for 11 s", v->id, text_of(now.name));
    if (now.fenced && req->in_use)
        return has_moved(call, v);
    return call_fail(call, GRPC_FAILED_PRECONDITION, "node %s cannot write to volume %s: its client has been evicted or has a read-only "
                     "key, or another node has taken over a directory above the volume", driver.node, v->id);
}

/* Precedes a claim. Of a node that marks the volume and one that claims it, at least one sees what the other has done (PROTOCOL 22.4). */
static int claim_prepare(struct call *call, const struct volume *v, bool read_only, bool writes)
{
    const int r = record_get(v->data, &(struct owner_res){0});

    if (r == -TC_E_VERSION)
        return read_only ? 0 : unowned_mark(call, v);
    if (r < 0)
        return r == -TC_E_PERM ? 0 : request_failed(call, v->id, r);
    return writes ? 0 : unowned_check(call, v);
}

/* Follows a claim that has ended with @r. If this node @writes already, other marks are stale, or their nodes will renew them. */
static int claim_conclude(struct call *call, const struct volume *v, int r, bool writes)
{
    if (r == -TC_E_VERSION)
        return 0;
    if (writes)
        return r == 0 ? unowned_unmark(call, v, true) : r == -TC_E_BUSY ? unowned_mark(call, v) : 0;
    if (unowned_unmark(call, v, false) < 0)
        return -1;
    if (r < 0 || unowned_check(call, v) == 0)
        return 0;
    call_wake_background(call); /* The sweep releases the claim. */
    return -1;
}

int ownership_acquire(struct call *call, const struct volume *v, const Csi__V1__NodePublishVolumeRequest *q, bool read_only)
{
    const bool shared = is_shared(v, q, read_only), frees_readers = is_shared(v, q, true);
    struct owner_req req = {.has_ctx = true, .op = shared ? OWNER_SHARE : OWNER_CLAIM, .name = wire_str_of(driver.node)};
    bool writes;
    int r;

    if (shared && read_only)
        return 0;
    writes = volume_is_published(v->id, v->data, false);
    if ((shared ? unowned_unmark(call, v, false) : claim_prepare(call, v, read_only, writes)) < 0)
        return -1;
    req.note = wire_str_of(tc_asprintf("%s%s %s", frees_readers ? NOTE_READERS : "", driver.name, v->id));
    req.in_use = volume_is_published(v->id, v->data, !frees_readers);
    r = message_send(v->data, MSG_OWNER, &req, NULL);
    if (shared && owns_nothing(r))
        return 0;
    if (!shared && claim_conclude(call, v, r, writes) < 0)
        return -1;
    if (r == -TC_E_VERSION)
        LOG_WARN("csi", "ReadWriteOnce is not enforced; upgrade this node's client and the servers, and then run tercet meta upgrade",
                 "volume=%s", cli_quote(v->id));
    return r == 0 || r == -TC_E_VERSION || (r == -TC_E_ROFS && read_only) ? 0 : acquire_failed(call, v, &req, r);
}

/* ---- releasing ---- */

/* If the record has changed since it was read, the volume has been claimed again, here or elsewhere. */
static int release(struct call *call, int dir, const char *id, const struct owner_res *held)
{
    const struct owner_req req = {.has_ctx = true, .op = OWNER_RELEASE, .ino = held->ino, .serial = held->serial};
    const int r = message_send(dir, MSG_OWNER, &req, NULL);

    return r == 0 || r == -TC_E_CHANGED ? 0 : request_failed(call, id, r);
}

static int release_if_unused(struct call *call, const struct volume *v, struct owner_res *out)
{
    int r;

    *out = (struct owner_res){0};
    if (volume_lock(call, v) < 0 || (!volume_is_published(v->id, v->data, false) && unowned_unmark(call, v, false) < 0))
        return -1;
    r = record_get(v->data, out);
    if (r < 0)
        return owns_nothing(r) ? 0 : request_failed(call, v->id, r);
    if (!out->mine || out->state != OWNER_HELD || volume_is_published(v->id, v->data, !note_frees_readers(out->note)))
        return 0;
    return release(call, v->data, v->id, out);
}

int ownership_release(struct call *call, const char *id)
{
    struct volume v;

    return volume_open(call, id, &v) < 0 ? -1 : release_if_unused(call, &v, &(struct owner_res){0});
}

/* A directory that is no longer the volume's is released too, because it may be recovered as another volume. */
static int sweep_volume(struct call *call, int root, const char *id, const struct owner_res *held)
{
    struct owner_res now = {0};
    struct volume v;

    if (volume_open(call, id, &v) < 0 ? call_code(call) != GRPC_NOT_FOUND : release_if_unused(call, &v, &now) < 0)
        return -1;
    return now.ino == held->ino ? 0 : release(call, root, id, held);
}

/* Each volume gets a process, whose exit unlocks it. */
static int sweep_mount(struct call *call, const char *path, bool of_static_volumes)
{
    const char *prefix = tc_asprintf("%s ", driver.name);
    struct owner_get_req next = {.has_ctx = true, .next = true};
    const int root = root_open_at(call, path);
    struct owner_res held;
    int r;

    if (root < 0)
        return -1;
    for (; (r = message_send(root, MSG_OWNER_GET, &next, &held)) == 0; next.after = held.ino) {
        const char *note = text_of(held.note) + note_frees_readers(held.note);
        pid_t pid;

        if (strncmp(note, prefix, strlen(prefix)) != 0 || id_is_static(note + strlen(prefix)) != of_static_volumes)
            continue;
        pid = call_fork();
        if (pid == 0)
            _exit(sweep_volume(call, root, note + strlen(prefix), &held) < 0 ? EXIT_FAILURE : EXIT_SUCCESS);
        if (pid < 0 || waitpid(pid, NULL, 0) < 0)
            return call_fail(call, GRPC_UNAVAILABLE, "the driver cannot start a process: %s", strerror(errno));
    }
    if (r != -TC_E_NOENT && !owns_nothing(r))
        return call_fail(call, GRPC_UNAVAILABLE, "cannot list the volumes that this node owns: %s", tc_strerror(r));
    return 0;
}

static int mark_unless_owned(struct call *call, const struct volume *v)
{
    struct owner_res now;
    int r;

    if (volume_lock(call, v) < 0)
        return -1;
    if (!volume_is_published(v->id, v->data, false))
        return 0;
    r = record_get(v->data, &now);
    if (r < 0 && r != -TC_E_VERSION)
        return r == -TC_E_PERM ? 0 : request_failed(call, v->id, r);
    return r == 0 && (now.mine || now.fenced) ? 0 : unowned_mark(call, v);
}

/* Marks what an earlier driver has published. Only the kubelet knows the access modes, so its next call claims or unmarks each volume. */
static int mark_inherited(struct call *call)
{
    FILE *table = fopen("/proc/self/mountinfo", "re");
    struct mountinfo m;
    int r = 0;

    if (!table)
        return call_fail(call, GRPC_INTERNAL, "cannot read the mount table: %s", strerror(errno));
    while (mountinfo_next(table, &m)) {
        const char *id = target_writable_volume(&m);
        struct volume v;

        if (!id)
            continue;
        if (volume_open(call, id, &v) < 0 ? call_code(call) != GRPC_NOT_FOUND : mark_unless_owned(call, &v) < 0)
            r = -1;
        volume_close(&v);
    }
    (void)fclose(table);
    return r;
}

int ownership_sweep(struct call *call)
{
    bool failed;

    if (!*inherited_are_marked)
        *inherited_are_marked = mark_inherited(call) == 0;
    failed = unowned_sweep(call) < 0 || !*inherited_are_marked;
    failed = sweep_mount(call, driver.root, false) < 0 || failed;
    return (driver.static_mount && sweep_mount(call, driver.static_mount, true) < 0) || failed ? -1 : 0;
}
