/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The FUSE session on the loop: the descriptor, request buffers, the INIT reply, life and end of a request.
 *
 * We read the descriptor ourselves: so a WRITE's buffer can be kept instead of copied, fields that libfuse
 * 3.14 hides can be read, and the INIT reply can be completed with flags that it never sends.
 */
#include "fuse/dentries/dentry_expiry.h"
#include "fuse/fuse_internal.h"
#include "fuse/pages/direct_reply.h"

#include <fcntl.h>
#include <linux/mount.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/base/invariant.h"
#include "common/base/log.h"
#include "common/host/takeover_memory.h"
#include "fuse/accounting.h"
#include "fuse/pages/bulk_reply.h"
#include "fuse/caller/guarded_ops.h"
#include "fuse/caller/idmap.h"
#include "fuse/pages/last_page.h"
#include "fuse/caller/location.h"
#include "fuse/takeover/notify_gate.h"
#include "fuse/pages/page_writeback.h"
#include "fuse/pages/pinned_pages.h"
#include "fuse/caller/proc.h"
#include "fuse/takeover/requests.h"
#include "fuse/takeover/supervise.h"
#include "fuse/takeover/mount_record.h"
#include "fuse/pages/truncation.h"
#include "fuse/dentries/snapshot_nodes.h"

/* ---- requests ---- */

struct fop *fop_new(fuse_req_t req, uint64_t nodeid)
{
    struct tc_mount *m = mount_of(req);
    struct fop *op = tc_calloc(1, sizeof(*op));

    op->m = m;
    op->req = req;
    op->request = m->handling;
    op->node = nodeid;
    op->ino = ino_of(m, nodeid);
    DL_APPEND(m->ops, op);
    op->tid = (int)fuse_req_ctx(req)->pid;
    last_page_passed(m, op->tid);
    walk_begin(op);
    slow_begin(op);
    fuse_req_interrupt_func(req, fop_on_interrupt, op);
    return op;
}

void fop_end(struct fop *op)
{
    slow_end(op);
    if (op->kind == FOP_GETATTR)
        attr_end(op);
    else if (op->kind != FOP_PLAIN)
        io_end(op);
    if (op->state)
        op->free_state(op->state);
    free(op->check);
    env_timer_cancel(op->m->env, &op->timer);
    DL_DELETE(op->m->ops, op);
    free(op);
}

void reply_status(void *fop, int status)
{
    struct fop *op = fop;

    fuse_reply_err(op->req, tc_error_to_errno(status));
    fop_end(op);
}

uint32_t raw_field(const struct tc_mount *m, size_t size, size_t offset)
{
    uint32_t value = 0;

    if (m->request && m->request->len >= sizeof(struct fuse_in_header) + size)
        memcpy(&value, m->request->data + sizeof(struct fuse_in_header) + offset, sizeof(value));
    return value;
}

/* ---- attributes ---- */

static struct timespec to_timespec(uint64_t ns)
{
    return (struct timespec){.tv_sec = (time_t)(ns / NS_PER_S), .tv_nsec = (long)(ns % NS_PER_S)};
}

void mount_attr(struct tc_mount *m, const struct attr *a, struct stat *st)
{
    guarded_told_owner(m, a);
    attr_to_stat(a, st);
}

void attr_to_stat(const struct attr *a, struct stat *st)
{
    *st = (struct stat){
        .st_ino = a->ino,
        .st_mode = a->mode,
        .st_nlink = a->nlink,
        .st_uid = a->uid,
        .st_gid = a->gid,
        .st_rdev = a->rdev,
        .st_size = (off_t)a->size,
        .st_blksize = 65536,
        .st_blocks = (blkcnt_t)(a->blocks * (BLOCK_SIZE / 512)),
        .st_atim = to_timespec(a->atime),
        .st_mtim = to_timespec(a->mtime),
        .st_ctim = to_timespec(a->ctime),
    };
}

double mount_timeout(const struct tc_mount *m, uint64_t until)
{
    uint64_t now = env_now(m->env);

    return until > now ? (double)(until - now) / (double)NS_PER_S : 0.0;
}

void mount_entry(struct tc_mount *m, const struct tc_entry *e, struct fuse_entry_param *ep)
{
    *ep = (struct fuse_entry_param){
        .ino = nodeid_of(m, e->ino),
        .generation = e->ino != m->root, /* inode numbers are never used again; the root's is 0, says the kernel */
        .attr_timeout = mount_timeout(m, e->attr_until),
        .entry_timeout = mount_timeout(m, e->entry_until),
    };
    mount_attr(m, &e->attr, &ep->attr);
}

/* ---- the descriptor ---- */

static ssize_t io_read(int fd, void *buf, size_t len, void *userdata TC_UNUSED)
{
    return read(fd, buf, len);
}

/* FUSE_DIRECT_IO_ALLOW_MMAP (Linux 6.6), newer than the headers that we build with. */
#define FUSE2_DIRECT_IO_ALLOW_MMAP (1u << 4)

/* Flags that libfuse 3.14 knows but never sends (docs/internals/FUSE.md 1). */
static void patch_init(const struct tc_mount *m, struct fuse_init_out *out)
{
    uint32_t want = FUSE_PARALLEL_DIROPS | FUSE_HANDLE_KILLPRIV_V2 | FUSE_SETXATTR_EXT;

    out->flags |= m->init_offered & want;
    if (m->direct_reads) {
        out->flags |= FUSE_INIT_EXT;
        out->flags2 |= FUSE2_DIRECT_IO_ALLOW_MMAP;
    }
    if (m->idmap) {
        out->flags |= FUSE_INIT_EXT;
        out->flags2 |= FUSE2_ALLOW_IDMAP;
    }
}

/* Of a mount that is taken over nothing is sent: it has to agree with what was sent then. */
static ssize_t init_reply(struct tc_mount *m, int fd, const struct iovec *iov, int count)
{
    const struct fuse_out_header *out = iov[0].iov_base;

    if (!m->kept->generation) {
        mount_record_reply(m, iov, count);
        return request_answer(m, fd, iov, count);
    }
    m->agreed = mount_record_compatible(m, iov, count);
    return (ssize_t)out->len;
}

static ssize_t io_writev(int fd, struct iovec *iov, int count, void *userdata)
{
    struct tc_mount *m = userdata;
    const struct fuse_out_header *out = iov[0].iov_base;

    if (!out->unique)
        return notify_gate_send(fd, iov, count);
    if (out->unique == m->init_unique && !m->init_done && count >= 2 && out->error == 0) {
        struct fuse_init_out init = {0};

        memcpy(&init, iov[1].iov_base, MIN(iov[1].iov_len, sizeof(init)));
        patch_init(m, &init);
        memcpy(iov[1].iov_base, &init, MIN(iov[1].iov_len, sizeof(init)));
        m->init_done = true;
        return init_reply(m, fd, iov, count);
    }
    return request_answer(m, fd, iov, count);
}

static void look_at_init(struct tc_mount *m, const struct buf *b)
{
    struct fuse_in_header h;
    struct fuse_init_in in = {0};

    if (b->len < sizeof(h))
        return;
    memcpy(&h, b->data, sizeof(h));
    if (h.opcode != FUSE_INIT)
        return;
    memcpy(&in, b->data + sizeof(h), MIN(b->len - sizeof(h), sizeof(in)));
    if (!m->kept->generation)
        mount_record_init(m, b);
    m->init_unique = h.unique;
    m->init_offered = in.flags;
    expire_init(m, &in);
    idmap_init(m, &in);
    m->direct_reads = (in.flags & FUSE_INIT_EXT) && (in.flags2 & FUSE2_DIRECT_IO_ALLOW_MMAP);
}

static void unmounted(struct tc_mount *m)
{
    m->unmounted = true;
    os_env_remove_fd(m->env, fuse_session_fd(m->se));
    if (m->on_unmounted)
        m->on_unmounted(m);
}

/* With FUSE_SETXATTR_EXT the request has two fields more, which libfuse does not know: they are taken out. Returns a copy, or @b. */
static struct buf *look_at_setxattr(struct tc_mount *m, struct buf *b)
{
    const uint32_t extra = sizeof(struct fuse_setxattr_in) - FUSE_COMPAT_SETXATTR_IN_SIZE;
    struct fuse_in_header h;
    struct fuse_setxattr_in in;

    memcpy(&h, b->data, sizeof(h));
    if (h.opcode != FUSE_SETXATTR || !(m->init_offered & FUSE_SETXATTR_EXT) || b->len < sizeof(h) + sizeof(in))
        return buf_ref(b);
    memcpy(&in, b->data + sizeof(h), sizeof(in));
    m->kill_sgid = in.setxattr_flags & FUSE_SETXATTR_ACL_KILL_SGID;
    b = buf_copy(b->data, b->len);
    memmove(b->data + sizeof(h) + FUSE_COMPAT_SETXATTR_IN_SIZE, b->data + sizeof(h) + sizeof(in), b->len - sizeof(h) - sizeof(in));
    b->len -= extra;
    h.len -= extra;
    memcpy(b->data, &h, sizeof(h));
    return b;
}

static void process(struct tc_mount *m, struct buf *b, uint64_t id)
{
    struct fuse_buf fb = {.size = b->len, .mem = b->data};

    m->request = b;
    m->handling = id;
    if (m->client)
        tc_on_behalf(m->client, id);
    if (fb.size >= sizeof(struct fuse_in_header))
        expire_request_arrived(m, fb.mem);
    fuse_session_process_buf(m->se, &fb);
    if (m->client)
        tc_on_behalf(m->client, 0);
    m->handling = 0;
    m->request = NULL;
}

static void handle(struct tc_mount *m, struct pending_request *t)
{
    struct buf *b;

    if (!m->init_done)
        look_at_init(m, t->b);
    accounting_begin(m, t);
    b = look_at_setxattr(m, t->b);
    m->handling_restored = t->restored;
    process(m, b, t->id);
    buf_unref(b);
}

/* Somebody wanted @unique to end before it was handled. */
static void interrupt_again(struct tc_mount *m, uint64_t unique)
{
    struct {
        struct fuse_in_header h;
        struct fuse_interrupt_in in;
    } i = {.h = {.len = sizeof(i), .opcode = FUSE_INTERRUPT, .unique = unique | 1}, .in = {.unique = unique}};
    struct buf *b = buf_copy(&i, sizeof(i));

    process(m, b, 0);
    buf_unref(b);
}

static void note_interrupt(struct tc_mount *m, const struct pending_request *i)
{
    struct fuse_interrupt_in in;
    struct fuse_in_header h;
    struct pending_request *t;

    memcpy(&h, i->b->data, sizeof(h));
    if (h.opcode != FUSE_INTERRUPT || i->b->len < sizeof(h) + sizeof(in))
        return;
    memcpy(&in, i->b->data + sizeof(h), sizeof(in));
    t = request_find(m, in.unique);
    if (t)
        t->q->interrupted = true; /* the kernel says it once */
}

#define TRIM_NS (2 * NS_PER_S)
#define PAUSE_NS (5 * NS_PER_MS)

static void on_readable(void *arg, short revents);

static void resume_reading(struct env_timer *t)
{
    struct tc_mount *m = container_of(t, struct tc_mount, pause_timer);

    os_env_add_fd(m->env, fuse_session_fd(m->se), POLLIN, on_readable, m);
}

/* There is no record to read a request into, until written data has left. */
static void pause_reading(struct tc_mount *m)
{
    os_env_remove_fd(m->env, fuse_session_fd(m->se));
    m->pause_timer.fn = resume_reading;
    env_timer_set(m->env, &m->pause_timer, env_now(m->env) + PAUSE_NS);
}

static void on_readable(void *arg, short revents TC_UNUSED)
{
    struct tc_mount *m = arg;

    ASSERT_INVARIANTS(mount_violation(m));
    if (m->root && m->early) /* Those go first. */
        return;
    for (int i = 0; i < FUSE_REQUESTS_PER_TURN; i++) {
        struct pending_request *t;
        bool plain;
        int err;

        t = request_read(m, fuse_session_fd(m->se), &err);
        if (!t) {
            if (err == 0 || err == ENODEV) {
                unmounted(m);
                return;
            }
            if (err == ENOENT || err == EINTR)
                continue; /* the request was taken back meanwhile */
            if (err == ENOBUFS)
                pause_reading(m);
            else if (err != EAGAIN)
                LOG_ERR("fuse", "cannot read a request from /dev/fuse", "errno=%d", err);
            return;
        }
        if (presession_take(m, t))
            continue;
        plain = !t->id;
        if (plain)
            note_interrupt(m, t);
        if (!env_timer_armed(&m->trim_timer))
            env_timer_set(m->env, &m->trim_timer, env_now(m->env) + TRIM_NS);
        handle(m, t);
        if (plain)
            request_put(m, t);
        if (fuse_session_exited(m->se)) {
            unmounted(m);
            return;
        }
    }
}

/* ---- start and end ---- */

static void op_init(void *userdata, struct fuse_conn_info *conn)
{
    struct tc_mount *m = userdata;
    unsigned want = FUSE_CAP_ASYNC_READ | FUSE_CAP_ATOMIC_O_TRUNC | FUSE_CAP_DONT_MASK | FUSE_CAP_POSIX_ACL |
                    FUSE_CAP_READDIRPLUS | FUSE_CAP_READDIRPLUS_AUTO | FUSE_CAP_ASYNC_DIO | FUSE_CAP_EXPORT_SUPPORT |
                    FUSE_CAP_IOCTL_DIR /* control.h */;

    want |= m->own_locks ? 0 : FUSE_CAP_POSIX_LOCKS | FUSE_CAP_FLOCK_LOCKS;
    /* Pages go when a lease is recalled; with pages=strict also whenever the kernel sees another mtime. */
    want |= m->strict_pages ? FUSE_CAP_AUTO_INVAL_DATA : FUSE_CAP_EXPLICIT_INVAL_DATA;

    /* Whatever this program would rather have: a mount stays as it was made. */
    conn->want = m->kept->generation ? m->kept->want : conn->capable & want;
    m->kept->want = conn->want;
    conn->max_write = FUSE_IO_MAX;
    conn->max_readahead = FUSE_IO_MAX;
    conn->max_background = FUSE_BACKGROUND_MAX;
    conn->congestion_threshold = 96;
    conn->time_gran = 1;
}

static void ready_run(struct env_job *j)
{
    struct tc_mount *m = container_of(j, struct tc_mount, ready_job);
    char path[128];
    int fd;

    /* INIT cannot raise read-ahead above the kernel's 128 KiB; root can, before the first open. */
    (void)snprintf(path, sizeof(path), "/sys/class/bdi/%s/read_ahead_kb", m->dev);
    fd = open(path, O_WRONLY | O_CLOEXEC);
    if (fd < 0)
        return; /* not root: read-ahead stays at 128 KiB */
    if (write(fd, "1024", 4) != 4)
        LOG_INFO("fuse", "cannot set read-ahead; using the kernel's default");
    (void)close(fd);
}

static void ready_done(struct env_job *j TC_UNUSED)
{
}

static struct fuse_session *session_new(struct tc_mount *m, const char *source, const char *options)
{
    struct fuse_args args = FUSE_ARGS_INIT(0, NULL);
    struct fuse_lowlevel_ops ops = {.init = op_init};
    struct fuse_session *se = NULL;
    char *fsname = tc_asprintf("fsname=%s", source), *opts = NULL;
    int r = fuse_opt_add_opt(&opts, "default_permissions,subtype=tercet");

    if (r == 0)
        r = fuse_opt_add_opt_escaped(&opts, fsname); /* a list of servers has commas */
    if (r == 0 && geteuid() == 0)
        r = fuse_opt_add_opt(&opts, "allow_other");
    if (r == 0 && options && options[0])
        r = fuse_opt_add_opt(&opts, options);
    free(fsname);
    names_set_ops(&ops);
    open_set_ops(&ops);
    files_set_ops(&ops);
    control_set_ops(&ops);
    if (r == 0 && fuse_opt_add_arg(&args, "tercet") == 0 && fuse_opt_add_arg(&args, "-o") == 0 &&
        fuse_opt_add_arg(&args, opts) == 0)
        se = fuse_session_new(&args, &ops, sizeof(ops), m);
    fuse_opt_free_args(&args);
    free(opts);
    return se;
}

/* libfuse does not know nosymfollow. The path ends at the mount's root: nothing is asked of us. */
static bool forbid_symlinks(const char *mountpoint)
{
    struct mount_attr a = {.attr_set = MOUNT_ATTR_NOSYMFOLLOW};

    return syscall(SYS_mount_setattr, AT_FDCWD, mountpoint, 0, &a, sizeof(a)) == 0;
}

static void trim(struct env_timer *t)
{
    struct tc_mount *m = container_of(t, struct tc_mount, trim_timer);

    if (takeover_mem_trim(m->keep))
        env_timer_set(m->env, t, env_now(m->env) + TRIM_NS);
}

static int prepare(struct tc_mount *m, const char *source, const char *options)
{
    proc_protect_loop();
    m->trim_timer.fn = trim;
    m->interrupt_timer.fn = interrupt_tick;
    env_queue_init(m->env, &m->notify_queue, false);
    env_queue_init(m->env, &m->pages_queue, false);
    m->pages_queue.apart = true;
    env_queue_init(m->env, &m->entry_queue, true);
    m->se = session_new(m, source, options);
    return m->se ? 0 : -TC_E_INVAL;
}

static int listen_to(struct tc_mount *m, int fd)
{
    static const struct fuse_custom_io io = {.writev = io_writev, .read = io_read};

    if (fuse_session_custom_io(m->se, &io, fd) != 0)
        return -TC_E_UNKNOWN;
    if (fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) | O_NONBLOCK) < 0 || fcntl(fd, F_SETFD, FD_CLOEXEC) < 0)
        return tc_error_from_errno(errno);
    return 0;
}

int mount_start(struct tc_mount *m, const char *source, const char *options)
{
    int fd, r = prepare(m, source, options);

    if (r < 0)
        return r;
    if (fuse_session_mount(m->se, m->mountpoint) != 0)
        return -TC_E_PERM;
    location_init(m);
    if (m->no_symlinks && !forbid_symlinks(m->mountpoint))
        return -TC_E_OPNOTSUPP;
    fd = fuse_session_fd(m->se);
    r = listen_to(m, fd);
    if (r < 0)
        return r;
    supervisor_mounted(m->keeper, fd);
    os_env_add_fd(m->env, fd, POLLIN, on_readable, m);
    m->ready_job.run = ready_run;
    m->ready_job.done = ready_done;
    env_job_submit(m->env, &m->notify_queue, &m->ready_job);
    return 0;
}

int mount_take_over(struct tc_mount *m, const char *source, const char *options)
{
    struct buf *init = buf_copy(m->kept->init, m->kept->init_len);
    int r = prepare(m, source, options);

    r = r < 0 ? r : listen_to(m, m->keeper->fuse);
    if (r == 0) {
        look_at_init(m, init);
        process(m, init, 0);
        r = m->agreed ? 0 : -TC_E_VERSION;
    }
    buf_unref(init);
    if (r < 0)
        return r;
    m->kept->generation++;
    location_init(m);
    supervisor_mounted(m->keeper, -1);
    truncations_adopt(m);
    requests_restore(m, m->keeper->fuse, presession_add);
    os_env_add_fd(m->env, m->keeper->fuse, POLLIN, on_readable, m);
    return 0;
}

/* Each other request has a waiting thread, but a mapping may have left any number of WRITEs. */
static void handle_early(struct env_task *task)
{
    struct tc_mount *m = container_of(task, struct tc_mount, early_task);
    struct pending_request *t;
    unsigned writebacks = 0;

    while (writebacks < FUSE_BACKGROUND_MAX && (t = presession_next(m))) {
        uint64_t unique = t->unique;
        bool interrupted = t->interrupted;

        writebacks += t->acknowledged;
        handle(m, t);
        if (interrupted && request_find(m, unique))
            interrupt_again(m, unique);
    }
    if (m->early)
        env_defer(m->env, task);
}

void mount_opened(struct tc_mount *m)
{
    m->refused = 0;
    m->early_task.fn = handle_early;
    handle_early(&m->early_task);
}

void mount_stop(struct tc_mount *m)
{
    struct fop *op, *tmp;

    if (!m->se)
        return;
    os_env_remove_fd(m->env, fuse_session_fd(m->se));
    bulk_replies_finish(m, 0);
    env_timer_cancel(m->env, &m->interrupt_timer);
    env_timer_cancel(m->env, &m->slow_timer);
    env_timer_cancel(m->env, &m->trim_timer);
    env_timer_cancel(m->env, &m->pause_timer);
    env_defer_cancel(m->env, &m->early_task);
    DL_FOREACH_SAFE(m->ops, op, tmp)
    {
        fuse_reply_err(op->req, EIO);
        fop_end(op);
    }
    lookup_release(m, NULL);
    presession_refuse(m, EIO);
    m->threads_stuck = !notify_gate_close(fuse_session_fd(m->se));
    supervisor_leave(m->keeper);
    location_unmount(m);
    views_free(m);
    free(TAKE(m->confinement));
    requests_free(m);
}

void mount_free(struct tc_mount *m)
{
    if (m->se)
        fuse_session_destroy(TAKE(m->se));
    invalidate_free(m);
    expire_free(m);
    idmap_free(m);
    free(TAKE(m->recent_callers));
    size_free(m);
    page_writebacks_free(m);
    direct_replies_free(m);
    pinned_pages_free(m);
    truncations_free(m);
}
