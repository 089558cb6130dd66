/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Holds the FUSE requests that arrive before the first session is open, as happens when a mount at boot precedes its servers. The inode,
 * owner and mode of the mounted directory are unknown until then, and the kernel would use them to decide who may enter. So requests wait,
 * and are handled in order once the session is open. A previous daemon's unanswered requests wait here too.
 *
 *   waiting ──the session opens──► handled
 *      ├──────the caller is killed──► EINTR
 *      └──────the cluster has no such directory──► ENOENT, until it exists
 *
 * INIT and the query of cluster_info.c pass through, and requests beyond 65536 fail with ENOMEM. Of the others, only those of umount(8) and
 * systemd are answered at once. They ask for attributes and statfs, and get made-up values for a directory. The reply has no cache timeout,
 * so any other process causes a new request, which waits.
 */
#include "fuse/caller.h"
#include "fuse/proc.h"
#include "fuse/requests.h"
#include "fuse/mount_record.h"

#include <sys/stat.h>

#define EARLY_MAX 65536 /* one for each waiting thread; any more fail with ENOMEM */

/*
 * systemd examines mount points when it reloads and when it builds the sandbox of a service, and the cluster may need that service to
 * come up. Until it executes the service, its child is named "(name)". Only root qualifies, whom the made-up mode denies nothing.
 */
static bool is_systemd(struct tc_mount *m, const struct pending_request *t, const char *name)
{
    struct fuse_in_header h;

    memcpy(&h, t->b->data, sizeof(h));
    return h.nodeid == FUSE_ROOT_ID && (name[0] == '(' || strcmp(name, "systemd") == 0 || strcmp(name, "systemd-fstab-g") == 0) &&
           caller_is_root(caller_of_context(m, &(struct fuse_ctx){.uid = h.uid, .gid = h.gid, .pid = t->tid}));
}

/* Answers @t if it must not wait, and returns true if it did. */
static bool answered(struct tc_mount *m, const struct pending_request *t)
{
    struct fuse_attr_out attr = {.attr = {.ino = FUSE_ROOT_ID, .mode = S_IFDIR, .nlink = 2, .blksize = BLOCK_SIZE}};
    struct fuse_statfs_out statfs = {.st = {.bsize = BLOCK_SIZE, .frsize = BLOCK_SIZE, .namelen = 255}};
    char name[32];
    bool is_umount = proc_program(t->tid, name, sizeof(name)) && strcmp(name, "umount") == 0;

    if (is_umount || ((t->q->opcode == FUSE_GETATTR || t->q->opcode == FUSE_STATFS) && is_systemd(m, t, name))) {
        if (t->q->opcode == FUSE_GETATTR)
            request_reply(m, t->unique, 0, &attr, sizeof(attr));
        else if (t->q->opcode == FUSE_STATFS)
            request_reply(m, t->unique, 0, &statfs, sizeof(statfs));
        else if (m->kept->generation > 1)
            return false;
        else
            request_reply(m, t->unique, ENOTCONN, NULL, 0); /* `tercet umount` asks for a sync, but nothing can be buffered yet. */
        return true;
    }
    if (!m->refused && m->n_early < EARLY_MAX)
        return false;
    request_reply(m, t->unique, m->refused ? m->refused : ENOMEM, NULL, 0);
    return true;
}

static void interrupt(struct tc_mount *m, const struct pending_request *i)
{
    struct fuse_interrupt_in in;
    struct pending_request *t;

    if (i->b->len < sizeof(struct fuse_in_header) + sizeof(in))
        return;
    memcpy(&in, i->b->data + sizeof(struct fuse_in_header), sizeof(in));
    t = request_find(m, in.unique);
    if (!t)
        return;
    t->interrupted = true;
    t->q->interrupted = true;
    env_timer_set(m->env, &m->interrupt_timer, env_now(m->env));
}

void presession_add(struct tc_mount *m, struct pending_request *t)
{
    DL_APPEND(m->early, t);
    m->n_early++;
}

bool presession_take(struct tc_mount *m, struct pending_request *t)
{
    struct fuse_in_header h;

    memcpy(&h, t->b->data, sizeof(h));
    if (m->root || h.opcode == FUSE_INIT || cluster_info_is_asked(t))
        return false;
    if (!t->id) {
        if (h.opcode == FUSE_INTERRUPT)
            interrupt(m, t);
        request_put(m, t);
        return true;
    }
    if (!answered(m, t))
        presession_add(m, t);
    return true;
}

struct pending_request *presession_next(struct tc_mount *m)
{
    struct pending_request *t = m->early;

    if (t) {
        DL_DELETE(m->early, t);
        m->n_early--;
    }
    return t;
}

static void end(struct tc_mount *m, struct pending_request *t, int err)
{
    DL_DELETE(m->early, t);
    m->n_early--;
    request_reply(m, t->unique, err, NULL, 0);
}

bool presession_interrupts(struct tc_mount *m)
{
    struct pending_request *t, *next;
    bool again = false;

    for (t = m->early; t; t = next) {
        next = t->next;
        if (t->interrupted && proc_is_dying(t->tid))
            end(m, t, EINTR);
        else
            again = again || t->interrupted;
    }
    return again;
}

void presession_refuse(struct tc_mount *m, int err)
{
    m->refused = err;
    while (m->early && err)
        end(m, m->early, err);
}
