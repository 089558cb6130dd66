/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements accounting.h by looking at the raw requests and replies, so that no handler has to take part. A program's name is read from
 * /proc when its request arrives, because it may have exited by the time of the report, and is remembered for a second.
 */
#include "fuse/accounting.h"

#include <stdio.h>
#include <sys/stat.h>
#include <sys/uio.h>

#include "client/activity.h"
#include "common/base/steps.h"
#include "fuse/caller/caller.h"
#include "fuse/caller/proc.h"

#define THREADS 256u
#define NOBODY 65534u /* is charged for callers who cannot be identified */

struct accounting {
    struct activity *activity;
    struct thread {
        int tid;
        uint32_t uid; /* only if requests do not name it */
        uint64_t read_at;
        char program[PROGRAM_NAME_SIZE];
    } threads[THREADS];
};

static const char *opcode_name(uint32_t opcode)
{
#define NAME(op) [FUSE_##op] = #op
    static const char *const names[] = {
        NAME(LOOKUP), NAME(FORGET), NAME(GETATTR), NAME(SETATTR), NAME(READLINK), NAME(SYMLINK), NAME(MKNOD), NAME(MKDIR), NAME(UNLINK),
        NAME(RMDIR), NAME(RENAME), NAME(LINK), NAME(OPEN), NAME(READ), NAME(WRITE), NAME(STATFS), NAME(RELEASE), NAME(FSYNC),
        NAME(SETXATTR), NAME(GETXATTR), NAME(LISTXATTR), NAME(REMOVEXATTR), NAME(FLUSH), NAME(INIT), NAME(OPENDIR), NAME(READDIR),
        NAME(RELEASEDIR), NAME(FSYNCDIR), NAME(GETLK), NAME(SETLK), NAME(SETLKW), NAME(ACCESS), NAME(CREATE), NAME(INTERRUPT), NAME(IOCTL),
        NAME(BATCH_FORGET), NAME(FALLOCATE), NAME(READDIRPLUS), NAME(RENAME2), NAME(LSEEK), NAME(COPY_FILE_RANGE)};
#undef NAME

    return opcode < ARRAY_SIZE(names) && names[opcode] ? names[opcode] : "FUSE";
}

static void describe(void *arg TC_UNUSED, const struct step_cause *cause, struct slow_step *out)
{
    char program[PROGRAM_NAME_SIZE];

    if (!cause->client)
        return;
    (void)proc_program((int)cause->client, program, sizeof program);
    (void)snprintf(out->client, sizeof out->client, "%s[%d]", program, (int)cause->client);
}

void accounting_attach(struct tc_mount *m)
{
    static const struct step_observer observer = {.describe = describe};

    if (!m->accounting) {
        m->accounting = tc_calloc(1, sizeof *m->accounting);
        m->accounting->activity = activity_new(m->env);
        steps_observe(&observer, NULL);
    }
    tc_client_report_activity(m->client, m->accounting->activity);
}

void accounting_close(struct tc_mount *m)
{
    if (m->accounting)
        activity_free(m->accounting->activity);
    free(TAKE(m->accounting));
}

void accounting_begin(struct tc_mount *m, struct pending_request *t)
{
    struct fuse_in_header h;
    struct thread *thread;

    memcpy(&h, t->b->data, sizeof h);
    step_part(STEP_REQUEST, opcode_name(h.opcode));
    step_about(h.pid, ino_of(m, h.nodeid));
    /* The kernel releases a file later and in nobody's name. */
    if (!m->accounting || !activity_watched(m->accounting->activity) || !t->id || h.opcode == FUSE_RELEASE || h.opcode == FUSE_RELEASEDIR)
        return;
    t->counted_from = env_now(m->env);
    thread = &m->accounting->threads[h.pid % THREADS];
    if (thread->tid != t->tid || t->counted_from - thread->read_at > NS_PER_S) {
        /* A FLUSH may come from within execve(2), whose lock some kernels also take to show the thread's namespaces. */
        const bool postpones = m->idmap && h.opcode == FUSE_FLUSH;
        const uint32_t last_uid = thread->tid == t->tid ? thread->uid : ID_UNKNOWN;

        *thread = (struct thread){.tid = t->tid, .read_at = postpones ? 0 : t->counted_from};
        (void)proc_program(t->tid, thread->program, sizeof thread->program);
        thread->uid = postpones ? last_uid : caller_of_context(m, &(struct fuse_ctx){.uid = h.uid, .gid = h.gid, .pid = t->tid}).uid;
    }
    t->uid = h.uid != ID_UNKNOWN ? h.uid : t->tid && thread->uid != ID_UNKNOWN ? thread->uid : NOBODY;
    memcpy(t->program, thread->program, sizeof t->program);
}

static void locate_entry(struct tc_mount *m, uint64_t parent, const uint8_t *entry)
{
    uint64_t node;
    uint32_t mode;

    memcpy(&node, entry + offsetof(struct fuse_entry_out, nodeid), sizeof node);
    memcpy(&mode, entry + offsetof(struct fuse_entry_out, attr.mode), sizeof mode);
    if (node) /* It is 0 for a name that does not exist, and for "." and "..". */
        activity_locate(m->accounting->activity, ino_of(m, node), parent, S_ISDIR(mode));
}

static void locate_entries(struct tc_mount *m, uint64_t parent, const uint8_t *page, size_t len)
{
    uint32_t name_len;

    for (size_t at = 0; at + FUSE_NAME_OFFSET_DIRENTPLUS <= len; at += FUSE_DIRENT_ALIGN(FUSE_NAME_OFFSET_DIRENTPLUS + name_len)) {
        memcpy(&name_len, page + at + offsetof(struct fuse_direntplus, dirent.namelen), sizeof name_len);
        locate_entry(m, parent, page + at);
    }
}

void accounting_end(struct tc_mount *m, const struct pending_request *t, const struct iovec *reply, int count)
{
    const struct fuse_out_header *out = reply[0].iov_base;
    const struct iovec body = count > 1 && out->error == 0 ? reply[1] : (struct iovec){0};
    struct fuse_write_out written = {0};
    struct fuse_in_header h;

    if (!m->accounting)
        return;
    memcpy(&h, t->q->raw, sizeof h);
    if ((h.opcode == FUSE_LOOKUP || h.opcode == FUSE_CREATE || h.opcode == FUSE_MKDIR) && body.iov_len >= sizeof(struct fuse_entry_out))
        locate_entry(m, ino_of(m, h.nodeid), body.iov_base);
    else if (h.opcode == FUSE_READDIRPLUS)
        locate_entries(m, ino_of(m, h.nodeid), body.iov_base, body.iov_len);
    if (!t->counted_from)
        return;
    if (h.opcode == FUSE_WRITE && body.iov_len >= sizeof written)
        memcpy(&written, body.iov_base, sizeof written);
    activity_add(m->accounting->activity,
                 &(struct activity_use){.uid = t->uid, .pid = h.pid, .program = t->program, .ino = ino_of(m, h.nodeid), .operations = 1,
                                        .read = h.opcode == FUSE_READ && body.iov_len ? out->len - sizeof *out : 0,
                                        .written = written.size, .began = t->counted_from});
}
