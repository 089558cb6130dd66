/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Inside of the mount: FUSE requests in, client calls out, on one loop.
 *
 * The FUSE node id is the inode number; only the mounted directory (FUSE_ROOT_ID) and directories in snapshots (snapshot_nodes.h)
 * differ. A request that waits for the client is a fop: made by a handler, ended by exactly one reply in the client's
 * callback. Nothing here runs on another thread but the kernel notifications of invalidate.c, in env jobs.
 */
#pragma once

#define FUSE_USE_VERSION 314
#include <fuse_lowlevel.h>
#include <linux/fuse.h>
#include <uthash.h>
#include <utlist.h>

#include "client/client.h"
#include "common/env/env.h"
#include "common/env/os_env.h"
#include "fuse/dentries/unseen_rename.h"

#define FUSE_IO_MAX (1u << 20)
#define FUSE_BACKGROUND_MAX 128u /* The kernel sends no more asynchronous requests at a time. */
/* A request's buffer: the largest WRITE, its headers, and room so that the kernel accepts the read size. */
#define FUSE_BUF_SIZE (FUSE_IO_MAX + 4096u)
/* Below this a request is copied into a record of its size, so that it does not pin a whole megabyte. */
#define FUSE_KEEP_MIN (513u << 10) /* a WRITE of 512 KiB, with its headers, is below it */
#define FUSE_REQUESTS_PER_TURN 16

/* The bits that tell apart the node IDs of one directory in a snapshot (snapshot_nodes.h). No inode number has them. */
#define NODE_DEPTH_SHIFT 56
#define NODE_DEPTH (UINT64_C(63) << NODE_DEPTH_SHIFT)
#define NODE_ENTRY (UINT64_C(1) << 63) /* the directory through which an inherited snapshot was entered */
#define NODE_PATH (NODE_DEPTH | NODE_ENTRY)

/* A second node ID for a live inode, which is used only as an operand of one rename (lookup.c). */
#define NODE_STAND_IN NODE_ENTRY
static inline bool is_stand_in(fuse_ino_t node)
{
    return (node & NODE_STAND_IN) && !ino_is_view(node & ~NODE_PATH);
}

/* The names that a thread looked up last (walk.c). */
struct walk {
    int tid;      /* 0: nothing */
    bool again;   /* it was told ESTALE, and walks once more ... */
    bool told;    /* ... or looks up once more the name for which it was, having dropped what it had */
    bool gone;    /* it was told ESTALE for an inode without names, and since then only looked up names */
    struct {
        uint64_t parent, hash, ino; /* 0: none, or not found */
        bool renames;               /* It was certainly looked up by a rename(). */
    } last, other;                  /* the last name, and the last one that is not this */
    struct {
        uint64_t parent, ino;
        bool renames;
        unsigned requests; /* of the thread since then */
    } moving;      /* a directory that it has found in a new parent, where the kernel may have failed to move the dentry */
    bool stood_in; /* its last request was answered with a stand-in */
};
#define WALKS_MAX 4096

/* An entry of the set-associative tables in guarded_ops.c. */
struct told {
    uint64_t key, value;
};
#define TOLD_MAX 4096

/* A thread that has read the last page of a file (last_page.h). */
struct page_reader {
    int tid;
    uint64_t ino; /* 0 if the entry is unused */
    uint64_t read_at, cpu_ns;
};
#define PAGE_READERS_MAX 256u

struct tc_mount {
    struct env *env;
    struct tc_client *client;
    struct fuse_session *se;
    uint64_t root; /* inode behind FUSE_ROOT_ID; 0: no session has been opened yet */
    char *mountpoint;
    bool strict_pages; /* pages=strict */
    bool own_locks;    /* locks=mount: the kernel keeps them, for this mount alone */
    bool no_symlinks;  /* nosymfollow */
    bool restrict_containers; /* containers=restricted */
    bool wants_idmap;
    struct idmap *idmap; /* idmap.c; NULL unless ID-mapped mounts are allowed */
    struct recent_caller *recent_callers; /* caller.c */
    const char *snapdir; /* name of the snapshot directory; empty: there is none */
    char dev[32];        /* as in the mount table; empty if that cannot be read (location.h) */
    unsigned mount_id;
    struct cached_lineage *lineages; /* snapshot_nodes.c */
    struct confinement *confinement; /* confine.c */
    struct accounting *accounting;   /* accounting.c; NULL until there is a client */

    /* the request being handled, as the kernel sent it: what libfuse hides of it is read here */
    struct buf *request;
    bool handling_restored; /* the current request comes from the takeover state */
    uint64_t handling; /* its number (requests.h) */
    uint64_t init_unique;
    uint32_t init_offered;

    /* what outlives the process (docs/internals/FUSE.md 7) */
    struct supervisor_link *keeper; /* whoever started us, and keeps it */
    const char *const *argv; /* starts a daemon that follows: the installed program first, the mount point last */
    struct takeover_mem *keep;
    struct mount_record *kept;
    struct request *incoming;
    struct env_timer trim_timer; /* gives memory back */
    struct env_timer pause_timer; /* no requests are read until then */
    struct pending_request *taken[1024]; /* by number of the kernel's */
    unsigned n_transfers;                /* READs and WRITEs among them */
    bool kill_sgid;    /* the SETXATTR being handled says so */
    bool direct_reads; /* direct_io does not forbid shared mappings */
    bool init_done;
    bool agreed;    /* a mount that was taken over is as it was */
    bool unmounted; /* by somebody else */
    bool threads_stuck; /* mount_stop() has given up waiting for a notification */

    struct pending_request *early; /* requests that came before the session, in order */
    unsigned n_early;              /* those that have not been acknowledged */
    struct fop *early_truncations; /* the placeholders of presession.c */
    struct env_task early_task;    /* handles them once the session is open */
    int refused; /* errno that they get: the cluster has no such directory. 0: they wait */

    struct walk walks[WALKS_MAX]; /* by thread */
    struct unseen_renames unseen_renames;
    uint8_t retry_lookups[WALKS_MAX]; /* walk.c: by thread */
    struct held_file *held_files;     /* lookup.c */
    uint64_t stand_ins;
    struct told told_names[TOLD_MAX], told_owners[TOLD_MAX];
    struct fop *ops; /* in flight */
    struct env_timer interrupt_timer;
    struct env_timer slow_timer;
    struct fuse_inode_io *io; /* reads, writes and invalidations by inode */
    struct env_timer io_timer; /* frees those that were kept to remember */
    struct size_probe *probes; /* size_update.c: lookups of our own that are in flight */
    uint64_t probes_started;
    uint64_t unreachable; /* the last inode for which a failed probe was logged */
    struct size_raise *raises;
    struct direct_reply *checked_replies; /* direct_reply.c: those whose callers are being inspected */
    struct direct_reply *direct_replies;  /* those that are being sent, in order */
    struct tc_call *bulk_read;            /* bulk_reply.h: the read whose result is being passed to libfuse, or NULL */
    struct bulk_reply *bulk_replies;
    struct pinned_pages *pinned;          /* pinned_pages.c; NULL until it is needed */
    struct pin_graces *graces;            /* pin_grace.c; likewise */
    struct page_writeback *write_backs;
    uint32_t write_backs_started;
    bool write_back_failed; /* The last one did, and that has been logged. */
    struct buffered_write {
        int tid;
        uint64_t ino, end;
    } last_write; /* An fstat by the same thread needs no update of the size. */
    struct page_reader page_readers[PAGE_READERS_MAX];
    struct truncation *truncations;
    struct update *updates; /* size_update.c */
    struct inval_piece *pieces; /* invalidate.c: every notification that has not ended */
    struct inval_piece *pieces_waiting; /* invalidate.c: page invalidations that wait for a thread */
    unsigned pieces_running;
    struct expiries *expiries; /* dentry_expiry.c; NULL if the kernel cannot expire a dentry */
    struct env_queue notify_queue;
    struct env_queue pages_queue; /* each job on a thread of its own: all may hang */
    struct env_queue entry_queue; /* one at a time: each may hang on a directory's lock in the kernel */
    struct env_job ready_job; /* read-ahead setting */
    void (*on_unmounted)(struct tc_mount *m);
    void (*on_replace)(struct tc_mount *m); /* another program is to go on: does not return */
};

/* READ and WRITE: pages of the kernel's cache are concerned. */
enum fop_kind { FOP_PLAIN, FOP_READ, FOP_WRITE, FOP_GETATTR };

struct fop {
    struct tc_mount *m;
    fuse_req_t req;
    struct tc_call *call;
    uint64_t request; /* its number (requests.h) */
    uint64_t began;
    unsigned slow_reports;
    enum fop_kind kind;
    bool interrupted;
    bool any_signal; /* ends it, not only one that kills: waiting for a lock */
    fuse_ino_t node; /* as the kernel named it */
    uint64_t ino;
    void *state; /* of a handler with several steps */
    void (*free_state)(void *state);
    const char *name; /* in the kernel's request, so it is valid until the reply */
    unsigned retries;
    unsigned waits;      /* lookups: how often it has waited for its caller to sleep */
    void *check;         /* access.c */
    tc_entry_fn *opened; /* open.c */
    uint64_t off;
    size_t len;
    struct tc_file *file;
    uint64_t found;     /* lookups: the inode, or 0 */
    uint64_t name_hash; /* lookups: of the name */
    int tid;
    bool told_gone; /* by its thread's last request but for lookups */
    bool after_stand_in;
    struct env_timer timer; /* repeats a lookup */
    uint32_t flags;
    uint32_t uid;  /* snapshots: who asks */
    size_t size;   /* readdir: room; xattr: size asked */
    bool plus;
    bool direct; /* the file is not in the page cache */
    bool append;
    bool sync; /* a WRITE: answered when it is durable */
    bool truncates;
    struct fop *prev, *next;
    struct fop *io_prev, *io_next; /* among the reads and writes, or GETATTRs, of its inode */
    bool paged;                    /* READ, WRITE: they may be locked under it */
    bool writeback;                /* WRITE: of a mapping's dirty pages, so it is answered without waiting for anything */
    bool restored;                 /* READ, SETATTR: a previous daemon may have carried it out */
    bool held;                     /* READ: until the WRITEs over its pages are answered ... */
    void (*go)(struct fop *op);    /* ... and then this */
    bool overtaken;                /* READ: a WRITE over its pages came after it */
    bool cut;                      /* READ: the file was truncated to before its place */
    bool refilled;                 /* WRITE: its pages may have been read anew before it came */
    uint64_t seq;                  /* of GETATTRs; a waiting write: of the last it waits for */
    void (*answer)(struct fop *op);
    uint64_t zeroed; /* a WRITE: the kernel may have zeroed its pages from here to @off */
    uint64_t went; /* a WRITE: its true place */
    int status;     /* a WRITE: its result, ... */
    size_t written; /* ... and how much of it was accepted */
    struct fop *wait_prev, *wait_next;
};

/* mount.c */
struct fop *fop_new(fuse_req_t req, uint64_t nodeid);
void fop_end(struct fop *op); /* after the reply: frees */
void reply_status(void *fop, int status); /* replies with an error or plain success, and ends the operation */
/* A 32-bit field of the current request that libfuse does not pass on. It reads as 0 if the request is too short. */
#define RAW_FIELD(m, type, field) raw_field(m, sizeof(type), offsetof(type, field))
uint32_t raw_field(const struct tc_mount *m, size_t size, size_t offset);
static inline struct tc_mount *mount_of(fuse_req_t req)
{
    return fuse_req_userdata(req);
}
static inline uint64_t ino_of(const struct tc_mount *m, fuse_ino_t nodeid)
{
    return nodeid == FUSE_ROOT_ID ? m->root : nodeid & ~NODE_PATH;
}
static inline fuse_ino_t nodeid_of(const struct tc_mount *m, uint64_t ino)
{
    return ino == m->root ? FUSE_ROOT_ID : ino;
}
static inline struct tc_cred cred_of(fuse_req_t req)
{
    const struct fuse_ctx *ctx = fuse_req_ctx(req);

    return (struct tc_cred){.uid = ctx->uid, .gid = ctx->gid, .umask = ctx->umask};
}
/* Whether an invalidation must work around the pages of this READ or WRITE, because its answer may wait for that invalidation. */
static inline bool may_block_pages(const struct fop *op)
{
    return op->paged && !op->writeback;
}

/* Data passes the kernel's page cache by. */
static inline bool file_direct(const struct tc_file *f)
{
    return tc_file_flags(f) & TC_OPEN_UNCACHED;
}
/* Counts a lost race. Each one needs a change by another client, so the limit only guards against an endless loop. */
static inline bool fop_may_retry(struct fop *op)
{
    return ++op->retries < 1000;
}
/* With m->root 0 requests wait for mount_opened(). The mount of another process: @source and @options as it had them. Errors: VERSION, if
 * the kernel would be told something else than by that. */
int mount_take_over(struct tc_mount *m, const char *source, const char *options);
int mount_start(struct tc_mount *m, const char *source, const char *options);
void mount_opened(struct tc_mount *m); /* there is a session, and m->root is known */
void mount_stop(struct tc_mount *m);
void mount_free(struct tc_mount *m); /* Call it after freeing the env, whose threads may be sending notifications until then. */
void mount_attr(struct tc_mount *m, const struct attr *a, struct stat *ret_st);
/* The same without recording the owner as one that the kernel has checked its callers against (guarded_ops.h). */
void attr_to_stat(const struct attr *a, struct stat *st);
double mount_timeout(const struct tc_mount *m, uint64_t until); /* seconds left of a right to cache */
void mount_entry(struct tc_mount *m, const struct tc_entry *e, struct fuse_entry_param *ret_ep);

/* invariants.c: see common/base/invariant.h */
const char *mount_violation(const struct tc_mount *m);

/* slow_requests.c */
void slow_begin(struct fop *op);
void slow_end(const struct fop *op);

/* interrupt.c */
void fop_on_interrupt(fuse_req_t req, void *arg);
void interrupt_tick(struct env_timer *t);

/* cluster_info.c: getxattr(2) of TERCET_XATTR_CLUSTER, which needs no session */
bool cluster_info_is_asked(const struct pending_request *t);
void cluster_info_reply(fuse_req_t req, size_t size);

/* presession.c: requests before the session is open */
bool presession_take(struct tc_mount *m, struct pending_request *t); /* true: it waits, or was answered */
void presession_add(struct tc_mount *m, struct pending_request *t);  /* it waits */
bool presession_interrupts(struct tc_mount *m);            /* true: to be looked at again */
void presession_refuse(struct tc_mount *m, int err);       /* answer them so, until it is called with 0 */
void presession_abandon(struct fop *truncation);           /* fails one of m->early_truncations */
struct pending_request *presession_next(struct tc_mount *m);         /* NULL: none */

/* file_handles.c. True: "." and ".." of a node, answered there */
bool handle_lookup(fuse_req_t req, fuse_ino_t node, const char *name);

/* names.c, open.c, files.c, control.c: the handlers */
void names_set_ops(struct fuse_lowlevel_ops *ops);
void open_set_ops(struct fuse_lowlevel_ops *ops);
void files_set_ops(struct fuse_lowlevel_ops *ops);
void control_set_ops(struct fuse_lowlevel_ops *ops);

/* names.c */
void answer_entry(struct fop *op, int status, const struct tc_entry *e, bool cacheable);

/* lookup.c */
void op_lookup(fuse_req_t req, fuse_ino_t parent, const char *name);
void lookup_release(struct tc_mount *m, const struct fop *op); /* ends the holds for the OPEN @op, or all if that is NULL */

/* walk.c */
void walk_begin(struct fop *op);                   /* each request, first */
void walk_name(struct fop *op, const char *name);  /* that of a lookup */
void walk_over(struct fop *op);                    /* what the thread found counts no more */
int walk_errno(struct fop *op, int status);        /* of an inode that the thread walked to */
int walk_inode_errno(struct fop *op, int status);  /* the same for a request without a name, where NOENT is about the inode */
bool walk_getattr(struct fop *op);                 /* If it returns false, the request must fail with ESTALE. */
/* How a lookup is answered: with its result, a stand-in, ESTALE or ENOENT, or not until it has been repeated. */
enum walk_move { MOVE_DENTRY, MOVE_STAND_IN, MOVE_WALK_AGAIN, MOVE_HIDE, MOVE_ASK_LATER };
enum walk_move walk_step(struct fop *op, int status, const struct tc_entry *e);
enum walk_move walk_moved_directory(struct fop *op); /* for a directory whose dentry may be in another parent */
bool walk_is_retry(const struct fop *op);          /* Call it once for a lookup that has found a file. */

struct range {
    uint64_t start, end;
};

#define RANGES_MAX 16
struct ranges {
    unsigned n;
    struct range r[RANGES_MAX];
};

/* What goes on with the data of one inode; exists while something does. */
struct fuse_inode_io {
    uint64_t ino;
    struct tc_mount *m;
    struct fop *ops;
    struct fop *attrs; /* GETATTRs in flight, in order */
    uint64_t attr_seq;
    struct fop *waiting; /* direct writes whose answer waits for GETATTRs */
    struct inval *invals;
    unsigned queued;        /* acknowledged WRITEs of mapped pages that wait for the session */
    uint64_t dropped_at;    /* env_now() when pages were last taken back; 0: long ago */
    struct ranges refilled; /* read since then */
    bool busy;              /* do not free */
    UT_hash_handle hh;
};

/* size_update.c */
void size_update(void *arg, uint64_t ino, enum tc_size_change change, tc_size_fn *updated, void (*done)(void *done_arg, bool timed_out),
                 void *done_arg);
void size_read(void *arg, uint64_t ino, tc_probe_fn *done, void *done_arg);
void size_await_calls(void *arg, uint64_t ino, tc_probe_fn *done, void *done_arg);
void size_free(struct tc_mount *m);
/* True: the request was our own, and has been answered. */
bool size_lookup(fuse_req_t req, const char *name);
bool size_getattr(fuse_req_t req, uint64_t ino);

/* read_order.c */
struct range pages_around(uint64_t off, uint64_t len); /* the whole pages of this kernel that the bytes lie in */
struct range pages_of(const struct fop *op);
void ranges_add(struct ranges *rs, struct range r);
/* True: @op, a READ into pages, waits for the WRITEs over them; @go is called when they are answered. */
bool read_order_wait(struct fop *op, void (*go)(struct fop *op));
void read_order_began(struct fuse_inode_io *io, struct fop *op); /* it is the last of io->ops */
void read_order_ended(struct fuse_inode_io *io, struct fop *op); /* it is among them no more */
/* A truncate is about to be answered: the kernel will then wait for what is read behind the new end, and cannot be killed. */
void read_order_truncated(struct tc_mount *m, uint64_t ino, uint64_t size);
void read_order_invalidating(struct fuse_inode_io *io, struct range r);
bool read_order_tracks_refills(const struct fuse_inode_io *io);

/* invalidate.c */
void invalidate_inode(void *arg, uint64_t ino, uint64_t off, uint64_t len, void (*done)(void *done_arg),
                      void *done_arg);
void invalidate_entry(void *arg, uint64_t parent, const char *name, void (*done)(void *done_arg), void *done_arg);
bool invalidation_is_running(const struct tc_mount *m, uint64_t ino);
/* Whether a truncation of @ino must fail at once, because an earlier one has blocked an invalidation that is still running. */
bool invalidation_refuses_truncation(struct tc_mount *m, uint64_t ino);
/* The same as invalidate_inode(), but @done is not called after invalidations_detach(). This is the client's entry point. */
void invalidate_for_client(void *arg, uint64_t ino, uint64_t off, uint64_t len, void (*done)(void *done_arg), void *done_arg);
void invalidations_detach(struct tc_mount *m); /* The client is about to be freed. */
/* A WRITE of mapped pages has been acknowledged before the session. No invalidation of the file's pages ends until the client has it. */
void io_writeback_queued(struct tc_mount *m, uint64_t ino);
void io_writeback_dequeued(struct tc_mount *m, uint64_t ino);
void io_begin(struct fop *op); /* a READ or WRITE came */
void io_end(struct fop *op);   /* its answer was written */
/*
 * When a WRITE's answer arrives the kernel throws away the size that a GETATTR under way will bring: it would
 * go on with its own idea of the end of file, though another client's appends have moved it. So an answer
 * to a write past the kernel's cache waits for the GETATTRs that came before it (true), then calls @answer.
 */
void attr_begin(struct fop *op);
void attr_end(struct fop *op);
bool attr_wait(struct fop *op, void (*answer)(struct fop *op));
const char *invalidations_violation(const struct tc_mount *m);
void invalidate_free(struct tc_mount *m);
