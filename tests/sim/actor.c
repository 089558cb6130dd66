/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Coroutines, and the client's calls on them. A callback only notes the result and has the actor resumed by an
 * event of its own, so that an actor never runs inside the library.
 */
#include "sim/actor.h"
#include "client/owner.h"
#include "sim/checks/excuses.h"
#include "sim/kernel.h"

#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <ucontext.h>

enum { STACK = 256 << 10 };

struct coro {
    ucontext_t self, main;
    uint8_t *stack;
};

static void coro_enter(unsigned hi, unsigned lo)
{
    struct actor *a = (struct actor *)(uintptr_t)((uint64_t)hi << 32 | lo);

    a->fn(a);
    a->done = true;
    swapcontext(&a->coro->self, &a->coro->main);
}

static void actor_resume(void *arg)
{
    struct actor *a = arg;

    if (a->done || !a->waiting)
        return;
    a->waiting = false;
    a->c->acted = a->cl;
    swapcontext(&a->coro->main, &a->coro->self);
}

static void actor_suspend(struct actor *a)
{
    a->waiting = true;
    swapcontext(&a->coro->self, &a->coro->main);
}

struct actor *actor_new(struct client *cl, actor_fn *fn, void *arg)
{
    struct actor *a = tc_calloc(1, sizeof *a);
    struct cluster *c = cl->c;

    ASSERT(c->n_actors < ACTORS_MAX);
    a->c = c;
    a->cl = cl;
    a->index = c->n_actors;
    a->fn = fn;
    a->arg = arg;
    a->rng = sim_stream(c->opt.seed, 0xac70, a->index);
    a->data = tc_malloc(ACTOR_READ_MAX);
    a->entries = tc_calloc(ACTOR_ENTRIES_MAX, sizeof *a->entries);
    a->coro = tc_calloc(1, sizeof *a->coro);
    a->coro->stack = mmap(NULL, STACK, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    ASSERT(a->coro->stack != MAP_FAILED);
    getcontext(&a->coro->self);
    a->coro->self.uc_stack.ss_sp = a->coro->stack;
    a->coro->self.uc_stack.ss_size = STACK;
    makecontext(&a->coro->self, (void (*)(void))(uintptr_t)coro_enter, 2, (unsigned)((uint64_t)(uintptr_t)a >> 32),
                (unsigned)(uintptr_t)a);
    a->waiting = true;
    a->doing = "start";
    c->actors[c->n_actors++] = a;
    sim_at(c->s, sim_now(c->s) + sim_below(&a->rng, NS_PER_MS), actor_resume, a);
    return a;
}

void actor_free(struct actor *a)
{
    if (!a)
        return;
    munmap(a->coro->stack, STACK);
    free(a->coro);
    free(a->entries);
    free(a->data);
    free(a);
}

void actors_killed(struct client *cl)
{
    for (unsigned i = 0; i < cl->c->n_actors; i++) {
        struct actor *a = cl->c->actors[i];

        if (a->cl != cl || !a->calling)
            continue;
        a->calling = false;
        a->status = ACTOR_KILLED;
        excuses_call_ended(a, ACTOR_KILLED);
        sim_at(cl->c->s, sim_now(cl->c->s), actor_resume, a);
    }
}

void actor_sleep(struct actor *a, uint64_t ns)
{
    sim_at(a->c->s, sim_now(a->c->s) + ns, actor_resume, a);
    actor_suspend(a);
}

bool actor_ready(struct actor *a)
{
    a->doing = "waiting for its client";
    while (!a->c->failed) {
        if (a->cl->ready)
            return true;
        if (a->c->stopping && !a->cl->tc)
            return false;
        actor_sleep(a, 10 * NS_PER_MS);
    }
    return false;
}

/* ---- calls ---------------------------------------------------------------------------------------- */

static int call_begin(struct actor *a, const char *what)
{
    if (!a->cl->ready)
        return ACTOR_KILLED;
    a->calling = true;
    a->doing = what;
    a->since = sim_now(a->c->s);
    a->len = 0;
    a->subject = (struct call_subject){.since = a->since};
    return 0;
}

/* Describes the call that has just begun. */
static void about(struct actor *a, enum call_effect kind, uint64_t ino, uint64_t other)
{
    a->subject.kind = kind;
    a->subject.inos[0] = ino;
    a->subject.inos[1] = other;
    excuses_call_begins(a);
}

static void about_names(struct actor *a, enum call_effect kind, uint64_t dir, const char *name, uint64_t new_dir, const char *new_name)
{
    a->subject.names[0] = name;
    a->subject.names[1] = new_name;
    about(a, kind, dir, new_dir);
}

/* Scripted cases pass files from one actor to another, and such a call has no subject. */
static void about_file(struct actor *a, enum call_effect kind, const struct tc_file *f)
{
    for (const struct opened *o = a->opened; o < a->opened + ARRAY_SIZE(a->opened); o++) {
        if (o->f == f) {
            a->subject.since = o->at;
            about(a, kind, o->ino, 0);
            return;
        }
    }
}

static int call_wait(struct actor *a)
{
    actor_suspend(a);
    if (a->cl->doomed && (a->status == -TC_E_ROFS || a->status == -TC_E_IO)) { /* The workloads see the call end with its client. */
        a->calling = true;
        a->cancel = NULL;
        actor_suspend(a);
    }
    if (a->status != ACTOR_KILLED)
        excuses_call_ended(a, a->status);
    a->c->n_ops++;
    if (a->status < 0)
        a->c->n_errors++;
    cluster_log(a->c, "actor %u client %u %s since %.6f: %s ino %llu size %llu off %llu len %zu", a->index, a->cl->index,
                a->doing, (double)a->since / 1e9, a->status == ACTOR_KILLED ? "killed" : tc_error_name(a->status),
                (unsigned long long)a->ino, (unsigned long long)a->size, (unsigned long long)a->off, a->len);
    return a->status;
}

/* The same for a call that may change file data. */
static int change_wait(struct actor *a)
{
    const struct kernel_ops *kernel = a->c->opt.kernel;
    int status;

    if (kernel)
        kernel->changes(a->cl, true);
    status = call_wait(a);
    if (kernel)
        kernel->changes(a->cl, false);
    return status;
}

static void call_done(struct actor *a, int status)
{
    if (!a->calling) {
        cluster_fail(a->c, "a callback came twice, or for no call: %s", a->doing);
        return;
    }
    a->calling = false;
    a->status = status;
    sim_at(a->c->s, sim_now(a->c->s) + 1000, actor_resume, a);
}

static void on_status(void *arg, int status)
{
    call_done(arg, status);
}

static void on_entry(void *arg, int status, const struct tc_entry *e)
{
    struct actor *a = arg;

    if (status == 0 && e) {
        a->ino = e->ino;
        a->size = e->attr.size;
        a->mode = e->attr.mode;
        a->nlink = e->attr.nlink;
        a->mtime = e->attr.mtime;
        a->ctime = e->attr.ctime;
    }
    call_done(a, status);
}

static void on_read(void *arg, int status, const struct iovec *iov, int n, size_t len)
{
    struct actor *a = arg;

    if (status == 0) {
        size_t at = 0;

        for (int i = 0; i < n; i++) {
            ASSERT(at + iov[i].iov_len <= ACTOR_READ_MAX);
            memcpy(a->data + at, iov[i].iov_base, iov[i].iov_len);
            at += iov[i].iov_len;
        }
        ASSERT(at == len);
        a->len = len;
    }
    call_done(a, status);
}

static void on_write(void *arg, int status, size_t len, uint64_t off)
{
    struct actor *a = arg;

    a->len = len;
    a->off = off;
    call_done(a, status);
}

static void on_seek(void *arg, int status, uint64_t off)
{
    struct actor *a = arg;

    a->off = off;
    call_done(a, status);
}

static void on_readdir(void *arg, int status, const struct tc_dirent *e, unsigned n, bool eof)
{
    struct actor *a = arg;

    for (unsigned i = 0; status == 0 && i < n; i++) {
        a->cookie = e[i].cookie;
        if ((e[i].name.n == 1 && e[i].name.p[0] == '.') || (e[i].name.n == 2 && memcmp(e[i].name.p, "..", 2) == 0))
            continue;
        ASSERT(e[i].name.n < ACTOR_NAME_MAX);
        if (a->n_entries >= ACTOR_ENTRIES_MAX) /* as a root that is full of clones */
            a->entries = tc_realloc(a->entries, (a->n_entries + 1) * sizeof *a->entries);
        memcpy(a->entries[a->n_entries].name, e[i].name.p, e[i].name.n);
        a->entries[a->n_entries].name[e[i].name.n] = 0;
        a->entries[a->n_entries].ino = e[i].ino;
        a->entries[a->n_entries].mode = e[i].mode;
        a->n_entries++;
    }
    a->eof = eof || n == 0;
    call_done(a, status);
}

#define CALL(a, what, expr)              \
    do {                                 \
        int begun_ = call_begin(a, what); \
        if (begun_)                      \
            return begun_;               \
        (void)(expr);                    \
    } while (0)

int a_lookup(struct actor *a, uint64_t parent, const char *name)
{
    CALL(a, "lookup", tc_lookup(a->cl->tc, parent, name, on_entry, a));
    call_wait(a);
    return a->status == 0 && a->ino == 0 ? -TC_E_NOENT : a->status;
}

int a_getattr(struct actor *a, uint64_t ino)
{
    CALL(a, "getattr", tc_getattr(a->cl->tc, ino, on_entry, a));
    return call_wait(a);
}

int a_truncate(struct actor *a, uint64_t ino, uint64_t size)
{
    cluster_log(a->c, "actor %u client %u truncate begins: ino %llu size %llu", a->index, a->cl->index,
                (unsigned long long)ino, (unsigned long long)size);
    struct setattr_req set = {.ino = ino, .mask = SET_SIZE, .size = size};

    CALL(a, "truncate", tc_setattr(a->cl->tc, &set, on_entry, a));
    about(a, CALL_WRITES, ino, 0);
    a->subject.checks_directory = true;
    return change_wait(a);
}

int a_utimes(struct actor *a, uint64_t ino, uint64_t mtime)
{
    struct setattr_req set = {.ino = ino, .mask = SET_MTIME, .mtime = mtime};

    CALL(a, "utimes", tc_setattr(a->cl->tc, &set, on_entry, a));
    about(a, CALL_ALTERS, ino, 0);
    return call_wait(a);
}

int a_chmod(struct actor *a, uint64_t ino, uint32_t mode)
{
    struct setattr_req set = {.ino = ino, .mask = SET_MODE, .mode = mode};

    CALL(a, "chmod", tc_setattr(a->cl->tc, &set, on_entry, a));
    about(a, CALL_ALTERS, ino, 0);
    return call_wait(a);
}

static const struct tc_cred cred = {.uid = 0, .gid = 0, .umask = 022};

int a_make(struct actor *a, uint64_t parent, const char *name, uint32_t mode, bool excl)
{
    CALL(a, S_ISDIR(mode) ? "mkdir" : "create",
         tc_make(a->cl->tc, parent, name, mode, 0, NULL, &cred, excl, on_entry, a));
    about_names(a, CALL_CREATES, parent, name, 0, NULL);
    return call_wait(a);
}

int a_symlink(struct actor *a, uint64_t parent, const char *name, const char *target)
{
    CALL(a, "symlink",
         tc_make(a->cl->tc, parent, name, S_IFLNK | 0777, 0, target, &cred, true, on_entry, a));
    about_names(a, CALL_CREATES, parent, name, 0, NULL);
    return call_wait(a);
}

int a_link(struct actor *a, uint64_t ino, uint64_t parent, const char *name)
{
    CALL(a, "link", tc_link(a->cl->tc, ino, parent, name, on_entry, a));
    a->subject.linked = ino;
    about_names(a, CALL_NAMES, parent, name, 0, NULL);
    return call_wait(a);
}

int a_unlink(struct actor *a, uint64_t parent, const char *name, bool dir)
{
    CALL(a, dir ? "rmdir" : "unlink", tc_unlink(a->cl->tc, parent, name, dir, on_status, a));
    about_names(a, CALL_DELETES, parent, name, 0, NULL);
    return call_wait(a);
}

int a_replace_if(struct actor *a, uint64_t dir, const char *name, const char *new_name, const struct expected *expect)
{
    CALL(a, "rename", tc_rename_if(a->cl->tc, dir, name, dir, new_name, 0, NULL, expect, NULL, on_status, a));
    about_names(a, CALL_NAMES, dir, name, dir, new_name);
    return call_wait(a);
}

int a_snapshot(struct actor *a, uint64_t dir, const char *name)
{
    CALL(a, "snapshot", tc_snapshot(a->cl->tc, INO_VIEW | dir, name, 0, on_entry, a));
    return call_wait(a);
}

int a_snapshot_remove(struct actor *a, uint64_t dir, const char *name)
{
    CALL(a, "snapshot remove", tc_snapshot_remove(a->cl->tc, INO_VIEW | dir, name, 0, on_status, a));
    return call_wait(a);
}

int a_rename(struct actor *a, uint64_t parent, const char *name, uint64_t new_parent, const char *new_name,
             uint32_t flags)
{
    CALL(a, "rename", tc_rename(a->cl->tc, parent, name, new_parent, new_name, flags, on_status, a));
    about_names(a, CALL_NAMES, parent, name, new_parent, new_name);
    return call_wait(a);
}

static void on_trash(void *arg, int status, const void *data, size_t len)
{
    struct actor *a = arg;

    a->len = 0;
    if (status == 0 && data && len <= ACTOR_READ_MAX) {
        memcpy(a->data, data, len);
        a->len = len;
    }
    call_done(a, status);
}

int a_snapshot_lock(struct actor *a, uint64_t dir, const char *name, uint64_t keep_s)
{
    const struct snapshot_req req = {.ino = dir, .has_lock = true, .lock = {.name = wire_str_of(name), .keep_s = keep_s,
                                     .mode = keep_s ? RETAIN_GOVERNANCE : 0, .bypass_governance = !keep_s}};

    return a_leader_request(a, MSG_SNAPSHOT, &req);
}

static int list_trash(struct actor *a, const struct trash_list_req *req)
{
    CALL(a, "trash list", tc_trash_list(a->cl->tc, req, on_trash, a));
    return call_wait(a);
}

static int change_trash(struct actor *a, const struct trash_req *req)
{
    CALL(a, "trash", tc_trash(a->cl->tc, req, on_trash, a));
    about(a, CALL_DELETES, 0, 0);
    return call_wait(a);
}

/* The last that was removed from @dir under that name. */
static int find_trash(struct actor *a, uint64_t dir, const char *name, uint64_t *ret_id)
{
    struct trash_list_req find = {.dir = dir, .here = true, .name = wire_str_of(name)};
    struct trash_list_res list = {0};
    struct wire_arena arena = {0};
    uint64_t id = 0;
    int r = 0;

    while (r == 0 && !list.eof) {
        r = list_trash(a, &find);
        wire_arena_reset(&arena);
        if (r == 0)
            r = wire_decode(slice_of(a->data, a->len), &trash_list_res_schema, &arena, &list);
        if (r == 0 && list.items.n)
            id = list.items.items[list.items.n - 1].id;
        find.after_id = list.after_id;
    }
    wire_arena_fini(&arena);
    *ret_id = id;
    return r == 0 && !id ? -TC_E_NOENT : r;
}

int a_schedule(struct actor *a, uint64_t dir, const struct schedule *schedule)
{
    CALL(a, "schedule", tc_schedule(a->cl->tc, dir, 0, schedule, on_trash, a));
    return call_wait(a);
}

int a_restore(struct actor *a, uint64_t dir, const char *name, uint64_t to, const char *as)
{
    struct trash_req req = {.op = TRASH_RESTORE, .dir = dir, .to = to, .name = wire_str_of(as)};
    struct trash_res res = {.more = true};
    struct wire_arena arena = {0};
    int r = find_trash(a, dir, name, &req.id);

    while (r == 0 && res.more) {
        r = change_trash(a, &req);
        wire_arena_reset(&arena);
        if (r == 0)
            r = wire_decode(slice_of(a->data, a->len), &trash_res_schema, &arena, &res);
    }
    a->ino = res.ino;
    wire_arena_fini(&arena);
    return r;
}

int a_drop(struct actor *a, uint64_t dir, const char *name)
{
    uint64_t pair[2] = {dir};
    struct trash_req req = {.op = TRASH_DROP, .dir = dir, .drop = {pair, 2}};
    int r = find_trash(a, dir, name, &pair[1]);

    return r ? r : change_trash(a, &req);
}

static void list_next(struct actor *a, uint64_t ino)
{
    bool plus = sim_below(&a->rng, 2);

    (void)tc_readdir(a->cl->tc, ino, a->cookie, 8 + (unsigned)sim_below(&a->rng, 32), plus, on_readdir, a);
}

int a_list(struct actor *a, uint64_t ino)
{
    a->n_entries = 0;
    a->cookie = 0;
    do {
        CALL(a, "readdir", list_next(a, ino));
        if (call_wait(a))
            return a->status;
    } while (!a->eof);
    return 0;
}

int a_open(struct actor *a, uint64_t ino, uint32_t flags, struct tc_file **ret_file)
{
    CALL(a, "open", tc_open(a->cl->tc, ino, flags, ret_file, on_entry, a));
    about(a, flags & TC_OPEN_TRUNC ? CALL_WRITES : CALL_READS, ino, 0);
    a->subject.checks_directory = flags & (TC_OPEN_WRITE | TC_OPEN_TRUNC);
    if ((flags & TC_OPEN_TRUNC) ? change_wait(a) : call_wait(a))
        return a->status;
    memmove(a->opened + 1, a->opened, sizeof a->opened - sizeof a->opened[0]);
    a->opened[0] = (struct opened){*ret_file, ino, a->since};
    return 0;
}

void a_release(struct actor *a, struct tc_file *f, uint64_t kills)
{
    if (a->cl->tc && a->cl->kills == kills)
        tc_release(a->cl->tc, f);
}

int a_read(struct actor *a, struct tc_file *f, uint64_t off, size_t len)
{
    const struct kernel_ops *kernel = a->c->opt.kernel;
    uint64_t kills = a->cl->kills, stamp = 0;

    ASSERT(len <= ACTOR_READ_MAX);
    cluster_log(a->c, "actor %u client %u read begins: off %llu len %zu", a->index, a->cl->index, (unsigned long long)off, len);
    if (a->cl->kernel && a->cl->ready && kernel->read(a, f, off, len, &stamp)) {
        actor_sleep(a, 50 * NS_PER_US);
        return 0;
    }
    CALL(a, "read", tc_read(a->cl->tc, f, off, len, on_read, a));
    about_file(a, CALL_READS, f);
    if (call_wait(a) == 0 && a->cl->kernel && a->cl->kills == kills)
        kernel->fill(a, f, off, len, stamp);
    return a->status;
}

int a_write(struct actor *a, struct tc_file *f, const void *data, size_t len, uint64_t off, bool append)
{
    uint32_t lead = (uint32_t)sim_below(&a->rng, 3) * 8; /* the data need not begin its buffer */
    struct buf *b;

    if (!a->cl->ready)
        return ACTOR_KILLED;
    b = buf_new((uint32_t)len + lead);
    memcpy(b->data + lead, data, len);
    b->len = (uint32_t)len + lead;
    cluster_log(a->c, "actor %u client %u write begins: off %llu len %zu append %d", a->index, a->cl->index,
                (unsigned long long)off, len, append);
    call_begin(a, "write");
    (void)tc_write(a->cl->tc, f, b, lead, len, off, append, false, on_write, a);
    buf_unref(b);
    about_file(a, CALL_WRITES, f);
    return change_wait(a);
}

int a_punch(struct actor *a, struct tc_file *f, uint64_t off, uint64_t len)
{
    CALL(a, "punch", tc_fallocate(a->cl->tc, f, TC_FALLOC_PUNCH | TC_FALLOC_KEEP_SIZE, off, len, on_status, a));
    about_file(a, CALL_WRITES, f);
    return change_wait(a);
}

int a_clone(struct actor *a, struct tc_file *to, struct tc_file *from, uint64_t off, uint64_t len)
{
    CALL(a, "clone", tc_clone(a->cl->tc, to, from, off, len, on_write, a));
    about_file(a, CALL_WRITES, to);
    return change_wait(a);
}

int a_clone_tree(struct actor *a, uint64_t from, uint64_t to, const char *name, uint64_t *id)
{
    struct clone_tree_req req = {.from = from, .to = to, .name = wire_str_of(name), .id = *id};
    struct wire_arena arena = {0};
    struct clone_tree_res res;
    int r;

    CALL(a, "clone of a tree", tc_clone_tree(a->cl->tc, &req, on_trash, a));
    r = call_wait(a);
    if (r == 0)
        r = wire_decode(slice_of(a->data, a->len), &clone_tree_res_schema, &arena, &res);
    if (r == 0) {
        *id = res.id;
        a->eof = !res.more;
        r = tc_error_from_wire(res.status);
    }
    wire_arena_fini(&arena);
    return r;
}

int a_snapshot_diff(struct actor *a, const struct snapshot_diff_req *req)
{
    CALL(a, "snapshot diff", tc_snapshot_diff(a->cl->tc, req, on_trash, a));
    return call_wait(a);
}

int a_leader_request(struct actor *a, uint16_t type, const void *req)
{
    CALL(a, "leader request", tc_leader_request(a->cl->tc, type, req, on_trash, a));
    return call_wait(a);
}

int a_owner_acquire(struct actor *a, const struct owner_req *req)
{
    CALL(a, "owner", tc_owner_acquire(a->cl->tc, req, on_status, a));
    return call_wait(a);
}

int a_block_versions(struct actor *a, uint64_t view, uint64_t count)
{
    CALL(a, "block versions", tc_block_versions(a->cl->tc, view, 0, count, on_trash, a));
    return call_wait(a);
}

int a_seek(struct actor *a, struct tc_file *f, uint64_t off, bool hole)
{
    CALL(a, "seek", tc_seek(a->cl->tc, f, off, hole, on_seek, a));
    about_file(a, CALL_READS, f);
    return call_wait(a);
}

int a_fsync(struct actor *a, struct tc_file *f)
{
    CALL(a, "fsync", tc_fsync(a->cl->tc, f, on_status, a));
    about_file(a, CALL_SYNCS, f);
    return call_wait(a);
}

int a_fsync_dir(struct actor *a, uint64_t ino)
{
    CALL(a, "fsync of a directory", tc_fsync_dir(a->cl->tc, ino, on_status, a));
    about(a, CALL_SYNCS_DIR, ino, 0);
    return call_wait(a);
}

int a_sync(struct actor *a)
{
    CALL(a, "sync", tc_sync(a->cl->tc, on_status, a));
    about(a, CALL_SYNCS, 0, 0);
    return call_wait(a);
}

static void cancel_call(void *arg)
{
    struct actor *a = arg;
    struct tc_call *call = a->cancel;

    if (!a->calling || !call || sim_now(a->c->s) < a->cancel_at)
        return;
    a->cancel = NULL;
    tc_client_cancel(a->cl->tc, call);
}

static int lock_call(struct actor *a, struct tc_file *f, const struct file_lock *l, uint64_t wait_ns)
{
    CALL(a, l->type == LOCK_UNLOCK ? "unlock" : "lock", a->cancel = tc_lock(a->cl->tc, f, l, wait_ns > 0, on_status, a));
    a->subject.locks = true;
    about_file(a, CALL_READS, f);
    if (wait_ns) {
        a->cancel_at = sim_now(a->c->s) + wait_ns;
        sim_at(a->c->s, a->cancel_at, cancel_call, a);
    } else {
        a->cancel = NULL;
    }
    (void)call_wait(a);
    a->cancel = NULL;
    return a->status;
}

int a_lock(struct actor *a, struct tc_file *f, const struct file_lock *l, uint64_t wait_ns)
{
    cluster_log(a->c, "actor %u client %u lock begins: family %u type %u owner %llu from %llu to %llu wait %llu us", a->index,
                a->cl->index, l->family, l->type, (unsigned long long)l->owner, (unsigned long long)l->start,
                (unsigned long long)l->end, (unsigned long long)(wait_ns / 1000));
    return lock_call(a, f, l, wait_ns);
}

static void on_lock(void *arg, int status, const struct file_lock *other)
{
    struct actor *a = arg;

    a->found = status == 0 && other;
    call_done(a, status);
}

int a_lock_test(struct actor *a, struct tc_file *f, const struct file_lock *l)
{
    CALL(a, "lock test", tc_lock_test(a->cl->tc, f, l, on_lock, a));
    about_file(a, CALL_READS, f);
    return call_wait(a);
}
