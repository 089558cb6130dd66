/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The filesystem as a library: sessions, leases, caches and quorum I/O behind asynchronous POSIX-shaped
 * calls. The mount, the gateway and the simulator's workloads stand on it. Everything runs on the env's loop.
 *
 * Every call finishes by exactly one call of its callback, never from inside the call itself. Status is
 * 0 or -TC_E_x. Pointers handed to a callback are borrowed for its duration. Strings and buffers handed
 * to a call are copied or referenced by it before it returns, unless it says otherwise.
 *
 * Waiting: with wait_ms UINT64_MAX a call waits for ever while servers are away; otherwise it
 * fails with TC_E_DEADLINE after wait_ms. tc_client_cancel() ends one call early with TC_E_CANCELLED: an
 * operation already sent goes on or not, as after an interrupt of a local call.
 */
#pragma once

#include "common/base/stats.h"
#include "common/env/env.h"
#include "common/wire/schema.h"
#include "namespace/locks.h"

struct tc_client;
struct tc_file; /* one open file description: carries its pending error */
struct tc_call; /* one call in flight; valid until its callback runs */

/* BEHIND: changes of names are answered here where nobody else is, and are durable a moment later (PROTOCOL 11). */
enum tc_names { TC_NAMES_SYNCED, TC_NAMES_BEHIND, TC_NAMES_CLUSTER /* as the cluster's settings say */ };

#define TC_MEMORY_DEFAULT (UINT64_C(256) << 20)

/* The kernel has the new size of a file. With @lags, it has a smaller one that cannot be raised yet, and further calls may follow. */
typedef void tc_size_fn(void *arg, bool lags);
typedef void tc_probe_fn(void *arg, bool succeeded, uint64_t size);
enum tc_size_change {
    TC_SIZE_GROWS,   /* The kernel's size is not too large, and it has the current mode, owner and group. */
    TC_SIZE_SHRINKS, /* It is not too small. */
    TC_SIZE_ANY,
};

/* What the system call behind a write of the kernel says beyond the request. */
enum tc_write_origin {
    TC_ORIGIN_PENDING, /* It cannot be seen yet, so ask again shortly. */
    TC_ORIGIN_PLAIN,   /* nothing */
    TC_ORIGIN_APPEND,  /* RWF_APPEND */
    TC_ORIGIN_ASYNC,   /* AIO or io_uring */
    TC_ORIGIN_UNKNOWN, /* The caller cannot be inspected. */
};

struct tc_page_range {
    uint64_t ino, start, end; /* An end of UINT64_MAX is that of the file. */
};

struct tc_client_config {
    const char *const *members; /* endpoints of the metadata group, "tcp://host:port" */
    unsigned n_members;
    const char *const *stores; /* endpoints of storage nodes, who are asked where the group is when no member answers and no map
                                * has told of others. Borrowed for the client's life; may be stale, or NULL */
    unsigned n_stores;
    const char *name;   /* shown by status: "host:/mount/point" */
    const char *root;   /* directory of the filesystem to mount, "/" by default */
    const char *snapdir; /* name of the snapshot directory, borrowed; NULL: SNAPSHOTS_NAME; empty: there is none */
    const char *zone;   /* reads prefer the replicas in this zone; borrowed. NULL or empty: that of this machine's storage nodes */
    uint64_t wait_ms;   /* UINT64_MAX: for ever */
    uint64_t memory_max; /* resident bytes of the whole process; 0: TC_MEMORY_DEFAULT */
    bool read_anywhere;  /* half of the name and attribute reads go to members that do not lead: less load there, but
                          * nothing of these answers is cached */
    bool fence_on_lost_lock; /* The client becomes read-only for good if it loses a file lock (PROTOCOL 9.8). */
    uint64_t dirty_age_ms; /* flush dirty data this old; 0: 1000 */
    uint64_t clone_min;    /* a smaller file is copied, not cloned; 0: 1 MiB */
    enum tc_names names; /* when a change of a name is durable */

    struct takeover_mem *keep;   /* memory in which this client's state outlives the process; borrowed. NULL: it does not (FUSE.md 7) */
    uint32_t generation;         /* the number of processes that have used it, including this one */
    uint64_t resume_at;  /* env_now() time: names that the process before gave out may be cached outside until then */

    /* Called when the kernel may no longer use what it has cached; @done must follow, from the loop. NULL: nothing
     * is cached outside. ino's data in [off, off+len) (len 0: none; UINT64_MAX: to the end) and its attributes. */
    void (*invalidate_inode)(void *arg, uint64_t ino, uint64_t off, uint64_t len, void (*done)(void *done_arg),
                             void *done_arg);
    /* Makes the kernel write back its dirty pages in these ranges, or reports that this is impossible. NULL if it has no such pages. */
    void (*write_back_pages)(void *arg, const struct tc_page_range *ranges, size_t n, void (*done)(void *done_arg, bool written),
                             void *done_arg);
    /* The entry @name of @parent, if the kernel was ever given it. */
    void (*invalidate_entry)(void *arg, uint64_t parent, const char *name, void (*done)(void *done_arg),
                             void *done_arg);
    bool invalidate_entry_may_miss; /* It can miss an entry that is being added or moved, so the client waits for the timeout as well. */
    /* Make the kernel revalidate these entries of @parent, and leave mounts on them in place. Unless @moved_from is 0, a rename in progress
     * moves the entry from that directory. If this returns false or is NULL, the client waits for their timeouts. */
    bool (*expire_entries)(void *arg, uint64_t parent, uint64_t moved_from, const char *const *names, unsigned n,
                           void (*done)(void *done_arg, bool succeeded), void *done_arg);
    /* Make the kernel take the size that tc_attr_known() gives. From the loop, @updated follows if that succeeds, and @done in any
     * case: when the kernel has finished, or with @timed_out if another attempt may succeed. NULL: no size is cached outside. */
    void (*update_size)(void *arg, uint64_t ino, enum tc_size_change change, tc_size_fn *updated,
                        void (*done)(void *done_arg, bool timed_out), void *done_arg);
    /* Reports the size that the kernel has cached, without changing it. @done follows from the loop. This may be NULL. */
    void (*read_size)(void *arg, uint64_t ino, tc_probe_fn *done, void *done_arg);
    /* Succeeds when any write or truncation of @ino that is in the kernel now has sent its request. TC_OPEN_UNSEEN needs this. */
    void (*await_calls)(void *arg, uint64_t ino, tc_probe_fn *done, void *done_arg);
    /* @write_arg is the callback's argument of a write with TC_WRITE_PAGED or TC_WRITE_DIRECT. NULL means TC_ORIGIN_PLAIN. */
    enum tc_write_origin (*write_origin)(void *write_arg);
    void *arg;
};

struct tc_cred {
    uint32_t uid, gid, umask;
};

/* How long an answer may be cached outside: until this env_now() time; 0: not at all (PROTOCOL section 8). */
struct tc_entry {
    uint64_t ino;   /* 0: negative */
    struct attr attr;
    uint64_t attr_until;
    uint64_t entry_until;
    bool fresh; /* nobody else can know the inode yet: what was told outside meanwhile is not about it */
};

typedef void tc_status_fn(void *arg, int status);
typedef void tc_entry_fn(void *arg, int status, const struct tc_entry *entry);
typedef void tc_bytes_fn(void *arg, int status, const void *data, size_t len);
/* @iov borrowed; short only at end of file. */
typedef void tc_read_fn(void *arg, int status, const struct iovec *iov, int n_iov, size_t len);
typedef void tc_write_fn(void *arg, int status, size_t len, uint64_t off /* where it went: O_APPEND */);
typedef void tc_statfs_fn(void *arg, int status, const struct statfs_res *res);
typedef void tc_seek_fn(void *arg, int status, uint64_t off);

struct tc_dirent {
    struct wire_str name;
    uint64_t cookie; /* of the position behind this entry */
    uint64_t ino;
    uint32_t mode;
    const struct tc_entry *entry; /* NULL: attributes not known */
};
/* @entries in cookie order. eof: nothing behind the last. */
typedef void tc_readdir_fn(void *arg, int status, const struct tc_dirent *entries, unsigned n, bool eof);

/* Start: connects and opens a session in the background. @ready runs once the session is open (0), or with
 * the error that makes it impossible (WRONG_CLUSTER, NO_GENESIS, NOENT of root, DEADLINE by wait_ms). */
int tc_client_open(struct env *env, const struct tc_client_config *cfg, tc_status_fn *ready, void *arg,
                   struct tc_client **ret_client);
/* The bytes that may wait in the transport for one server, if the memory limit is to hold (os_env_set_window()). */
uint64_t tc_send_window(const struct tc_client_config *cfg);
/* The jobs that workers may have at a time, for the same reason (os_env_set_workers()). */
uint32_t tc_worker_jobs(const struct tc_client_config *cfg);
/* Flush everything, release leases, close the session (bounded by @timeout_ms), then @done. */
void tc_client_shutdown(struct tc_client *c, uint64_t timeout_ms, tc_status_fn *done, void *arg);
/* Free at once: nothing is flushed; calls in flight get no callback. Accepts NULL. */
void tc_client_free(struct tc_client *c);
/* All that this client has buffered is durable, as by an fsync of every file. It fails once for each earlier, unreported loss. */
struct tc_call *tc_sync(struct tc_client *c, tc_status_fn *fn, void *arg);
/* Bytes that tc_client_shutdown() could not write out. */
uint64_t tc_unsaved(const struct tc_client *c);
uint64_t tc_client_root(const struct tc_client *c);
/* The endpoints of up to @max metadata servers that the latest cluster map names; borrowed. Returns their number. */
unsigned tc_client_members(const struct tc_client *c, const char **ret, unsigned max);
const uint8_t *tc_client_cluster(const struct tc_client *c); /* its ID of 16 bytes; NULL: not known yet */
/* Waits until that ID is known. It arrives with the first cluster map, which after a takeover can be later than the first request. */
struct tc_call *tc_await_cluster(struct tc_client *c, tc_status_fn *fn, void *arg);
uint32_t tc_client_limits(const struct tc_client *c); /* of its key: enum key_limits */
/* ARMED: it fences itself if it loses a lock. CLOSED: it has done so or was evicted, and stays read-only (PROTOCOL 9.8). */
enum tc_fence { TC_FENCE_NONE, TC_FENCE_ARMED, TC_FENCE_CLOSED };
enum tc_fence tc_client_fence(const struct tc_client *c);
uint32_t tc_client_level(const struct tc_client *c);  /* the feature level in effect: enum cluster_level */
bool tc_client_is_heard(struct tc_client *c);         /* its session is valid now */
/* Whether the caching window has closed, so that other clients may soon change what the kernel has cached (PROTOCOL 3.1). */
bool tc_caching_expired(const struct tc_client *c);
void tc_client_cancel(struct tc_client *c, struct tc_call *call);
/* Ends @call with INTR, or with DEADLINE if it may take effect. With @repeated, a previous process may have sent it. */
void tc_client_abandon(struct tc_call *call, bool repeated);
/* Counters and state as JSON object text. Returns: caller frees. */
char *tc_client_stats(struct tc_client *c);

/* What this client has counted so far, for operators; whoever stands on it adds what only he knows. */
struct mount_stats *tc_client_counts(struct tc_client *c);

/*
 * ---- going on where another process has ended (takeover.c) ----
 *
 * With tc_client_config.keep a client goes on in the session of the one before, with its open files, locks and unsaved data. Each
 * request of the caller's that changes something is done once, also if another process begins it again.
 */
/* Calls made from now on carry out the request that has this number (takeover_mem_id()); 0: none. */
void tc_on_behalf(struct tc_client *c, uint64_t request);
/* The request has its answer, which will not be asked for again. */
void tc_answered(struct tc_client *c, uint64_t request);
/* Describes, in static strings, the operation that is carrying out @request and what it waits for. Returns false if there is none. */
struct tc_wait {
    const char *operation, *reason;
};
bool tc_request_waits(struct tc_client *c, uint64_t request, struct tc_wait *ret);
/* By which the next process knows an open file, or directory, too. @request: that opens it; until it is answered it opened nothing. */
uint64_t tc_file_number(struct tc_client *c, struct tc_file *f, uint64_t request);
uint64_t tc_dir_number(struct tc_client *c, uint64_t ino, uint64_t request);
struct tc_file *tc_file_of(struct tc_client *c, uint64_t number); /* NULL: it is closed */
/* The directory is closed; to be called before tc_dir_close(). False: it was. */
bool tc_dir_end(struct tc_client *c, uint64_t number);

/* ---- names. The kernel (or caller) checks permissions. ---- */
struct tc_call *tc_lookup(struct tc_client *c, uint64_t parent, const char *name, tc_entry_fn *fn, void *arg);
/*
 * The same for somebody who is confined to the directory @top (0: to none). A snapshot is found only if @parent's directory was below
 * @top when it was taken, and if @top, unless it is the client's root, has not been moved since.
 */
struct tc_call *tc_lookup_below(struct tc_client *c, uint64_t top, uint64_t parent, const char *name, tc_entry_fn *fn, void *arg);
/* The caller no longer refers to the inode: n references of those counted by successful lookup, make, link,
 * readdir-plus entries. */
void tc_forget(struct tc_client *c, uint64_t ino, uint64_t n);
void tc_forget_later(struct tc_client *c, uint64_t ino, uint64_t n); /* The same in a later step, for a caller that has very many. */
/*
 * The kernel is being given @ino, with a reference that has been counted, as @name in @dir. With @certain it has no other dentry for
 * that inode. Returns false if it may have one elsewhere.
 */
bool tc_dentry_given(struct tc_client *c, uint64_t ino, uint64_t dir, const char *name, bool certain);
/* A directory is opened, and closed again: what was removed stays for whoever has it open. @ino is referred to by the caller. */
void tc_dir_open(struct tc_client *c, uint64_t ino);
void tc_dir_close(struct tc_client *c, uint64_t ino);
/* Does the caller refer to @ino (an answer that counted may still be on its way)? */
bool tc_referenced(struct tc_client *c, uint64_t ino);
struct tc_call *tc_getattr(struct tc_client *c, uint64_t ino, tc_entry_fn *fn, void *arg);
/* The same; the caller refers to the inode from then on, as after a lookup. Any number may be asked for. */
struct tc_call *tc_refer(struct tc_client *c, uint64_t ino, tc_entry_fn *fn, void *arg);
/* tc_getattr() for the kernel's GETATTR. It waits while the kernel has a revoked entry in that directory (docs/internals/FUSE.md 4). */
struct tc_call *tc_getattr_for_kernel(struct tc_client *c, uint64_t ino, tc_entry_fn *fn, void *arg);
/* @set: ino, mask and values; ctx ignored. @cred for ownership checks is the kernel's matter. */
struct tc_call *tc_setattr(struct tc_client *c, const struct setattr_req *set, tc_entry_fn *fn, void *arg);
/* The same through the open file @f, which may be NULL. It fails with IO once that file has lost its lock or its data. */
struct tc_call *tc_file_setattr(struct tc_client *c, struct tc_file *f, const struct setattr_req *set, tc_entry_fn *fn, void *arg);
/* mode with S_IFMT; target for symlinks; rdev for devices. */
struct tc_call *tc_make(struct tc_client *c, uint64_t parent, const char *name, uint32_t mode, uint64_t rdev,
                        const char *target, const struct tc_cred *cred, bool excl, tc_entry_fn *fn, void *arg);
struct tc_call *tc_link(struct tc_client *c, uint64_t ino, uint64_t parent, const char *name, tc_entry_fn *fn,
                        void *arg);
struct tc_call *tc_unlink(struct tc_client *c, uint64_t parent, const char *name, bool dir, tc_status_fn *fn,
                          void *arg);
struct tc_call *tc_rename(struct tc_client *c, uint64_t parent, const char *name, uint64_t new_parent,
                          const char *new_name, uint32_t flags, tc_status_fn *fn, void *arg);
/* The same, but they fail with CHANGED unless @name satisfies @expect and @new_name satisfies @expect_new (PROTOCOL 9.6). The conditions
 * are copied, and NULL means none. A leader of a release without LEVEL_EXPECT ignores them.
 * @by, which is copied too and may be NULL, is recorded in the trash as the user who deleted or replaced the file.
 * With TC_RENAME_PUBLISH among the @flags, a rename fails with NOLCK if the file would have to become a version (PROTOCOL 20.2). */
#define TC_RENAME_PUBLISH (1U << 16)
struct tc_call *tc_unlink_if(struct tc_client *c, uint64_t parent, const char *name, bool dir, const struct expected *expect,
                             const struct deleter *by, tc_status_fn *fn, void *arg);
struct tc_call *tc_rename_if(struct tc_client *c, uint64_t parent, const char *name, uint64_t new_parent, const char *new_name,
                             uint32_t flags, const struct expected *expect, const struct expected *expect_new, const struct deleter *by,
                             tc_status_fn *fn, void *arg);
/* The same for the user @uid, whose permissions the caller has checked. They fail with CHANGED if that check, as described by @guard,
 * does not cover the inodes that have the names by now (PROTOCOL 9.7). The guard is copied, and is NULL for a privileged user. */
struct tc_call *tc_unlink_as(struct tc_client *c, uint64_t parent, const char *name, bool dir, uint32_t uid, const struct guard *guard,
                             tc_status_fn *fn, void *arg);
struct tc_call *tc_rename_as(struct tc_client *c, uint64_t parent, const char *name, uint64_t new_parent, const char *new_name,
                             uint32_t flags, uint32_t uid, const struct guard *guard, tc_status_fn *fn, void *arg);
/* Snapshots of a directory. @list: its `.snapshots`, which tc_lookup() finds.
 * BUSY: somebody did not give up what he was writing below the directory. */
bool tc_is_snapshots(uint64_t ino);
struct tc_call *tc_snapshot(struct tc_client *c, uint64_t list, const char *name, uint32_t uid, tc_entry_fn *fn, void *arg);
/* PERM: the snapshot is a mirror's, and @uid is not root. */
struct tc_call *tc_snapshot_remove(struct tc_client *c, uint64_t list, const char *name, uint32_t uid, tc_status_fn *fn, void *arg);
/* Records the faults of a mirror of @dir. NOENT: it has no snapshot. OPNOTSUPP: the feature level is too low. */
struct mirror_report;
struct tc_call *tc_mirror_report(struct tc_client *c, uint64_t dir, const struct mirror_report *report, tc_bytes_fn *fn, void *arg);
/* From now on some are made from time to time, or none if @schedule is empty. @uid asks. */
struct schedule;
struct tc_call *tc_schedule(struct tc_client *c, uint64_t dir, uint32_t uid, const struct schedule *schedule, tc_bytes_fn *fn, void *arg);
/* The answer is an encoded struct usage_res: what is below @dir, and with @above the quotas that apply to it. */
struct tc_call *tc_usage(struct tc_client *c, uint64_t dir, bool above, tc_bytes_fn *fn, void *arg);
/* The answer is an encoded struct snapshot_diff_res (common/wire/messages/snapshot_diff.h). */
struct snapshot_diff_req;
struct tc_call *tc_snapshot_diff(struct tc_client *c, const struct snapshot_diff_req *req, tc_bytes_fn *fn, void *arg);
/* The answer is an encoded struct snapshot_list_res (common/wire/messages/schedule.h). */
struct tc_call *tc_snapshot_list(struct tc_client *c, uint64_t dir, uint32_t after, tc_bytes_fn *fn, void *arg);
/*
 * The lineage of the directory or view @dir (namespace/lineage.h), up to the root of the filesystem or to @stop. It ends early where the
 * key of this client ends, or where the former parent of a deleted directory no longer exists.
 */
enum tc_lineage_flags { TC_LINEAGE_ACLS = 1, TC_LINEAGE_CACHED = 2 /* use and acquire read leases */ };
struct lineage;
typedef void tc_lineage_fn(void *arg, int status, const struct lineage *lineage);
struct tc_call *tc_lineage(struct tc_client *c, uint64_t dir, uint64_t stop, unsigned flags, tc_lineage_fn *fn, void *arg);
struct tc_call *tc_readdir(struct tc_client *c, uint64_t ino, uint64_t cookie, unsigned max, bool plus,
                           tc_readdir_fn *fn, void *arg);
struct tc_call *tc_readlink(struct tc_client *c, uint64_t ino, tc_bytes_fn *fn, void *arg);
/* @ino: as the quota nearest above it leaves; 0: of the whole. */
struct tc_call *tc_statfs(struct tc_client *c, uint64_t ino, tc_statfs_fn *fn, void *arg);
/*
 * Fails with NOSPC if @bytes exceed the space that tc_statfs() reports as free or in the trash. Before that, it waits up to 15 seconds
 * for space that is being freed (PROTOCOL 14.5). It reserves nothing.
 */
struct tc_call *tc_check_space(struct tc_client *c, uint64_t ino, uint64_t bytes, tc_status_fn *fn, void *arg);
struct tc_call *tc_getxattr(struct tc_client *c, uint64_t ino, const char *name, tc_bytes_fn *fn, void *arg);
/* tc_getxattr() for the kernel's GETXATTR, whose result it may cache if that is an ACL (docs/internals/FUSE.md 4). */
struct tc_call *tc_getxattr_for_kernel(struct tc_client *c, uint64_t ino, const char *name, tc_bytes_fn *fn, void *arg);
struct tc_call *tc_listxattr(struct tc_client *c, uint64_t ino, tc_bytes_fn *fn, void *arg);
/* @flags: XATTR_CREATE, XATTR_REPLACE; with an ACL also: setgid goes, for whoever sets it is not in the file's group. */
#define TC_XATTR_KILL_SGID (1u << 31)
struct tc_call *tc_setxattr(struct tc_client *c, uint64_t ino, const char *name, const void *value, size_t len,
                            uint32_t flags, tc_status_fn *fn, void *arg);
struct tc_call *tc_removexattr(struct tc_client *c, uint64_t ino, const char *name, tc_status_fn *fn, void *arg);
/* Sets an attribute, or deletes it if @value is NULL. If @guard is given and names another owner, it fails with CHANGED or NOSPC. */
struct tc_call *tc_change_xattr(struct tc_client *c, uint64_t ino, const char *name, const void *value, size_t len, uint32_t flags,
                                const struct guard *guard, tc_status_fn *fn, void *arg);

/*
 * What was removed and is kept (PROTOCOL 14). The answer is an encoded struct trash_res or trash_list_res. @req: ctx ignored; uid is
 * whoever asks, for the servers check what he may. A RESTORE is asked again until `more` is not set.
 */
struct tc_call *tc_trash(struct tc_client *c, const struct trash_req *req, tc_bytes_fn *fn, void *arg);
struct tc_call *tc_trash_list(struct tc_client *c, const struct trash_list_req *req, tc_bytes_fn *fn, void *arg);
/* The same for any request of @type whose effects the leader recalls from this client, too. Its context is filled in. */
struct tc_call *tc_leader_request(struct tc_client *c, uint16_t type, const void *req, tc_bytes_fn *fn, void *arg);

/* ---- open files ---- */
enum tc_open_flags { TC_OPEN_READ = 1, TC_OPEN_WRITE = 2, TC_OPEN_APPEND = 4, TC_OPEN_TRUNC = 8, TC_OPEN_SYNC = 16,
                     TC_OPEN_DIRECT = 64, /* Only a file that was taken over from a daemon older than 0.4.0 has this. */
                     TC_OPEN_O_DIRECT = 128, /* It was opened with that flag, which fcntl() can change unnoticed. */
                     TC_OPEN_UNSEEN = 256,   /* It is open for writing, by a process whose system calls probably cannot be inspected. */
                     TC_OPEN_UNCACHED = TC_OPEN_APPEND | TC_OPEN_DIRECT /* any: data passes outside caches by */ };

/* On success *ret_file is set when the callback runs. */
struct tc_call *tc_open(struct tc_client *c, uint64_t ino, uint32_t flags, struct tc_file **ret_file,
                        tc_entry_fn *fn, void *arg);
/* The same for the user @uid, whom the trash names if TC_OPEN_TRUNC leaves a previous version. No permissions are checked. */
struct tc_call *tc_open_as(struct tc_client *c, uint64_t ino, uint32_t flags, uint32_t uid, struct tc_file **ret_file, tc_entry_fn *fn,
                           void *arg);
/* Open a file at once, without asking anybody: one that tc_make() made, from its callback. */
struct tc_file *tc_file_new(struct tc_client *c, uint64_t ino, uint32_t flags);
uint32_t tc_file_flags(const struct tc_file *f); /* as it was opened */
/* The kernel reads pages through it, which it caches and may map. With TC_OPEN_UNCACHED, that happens only once the file is mapped. */
void tc_file_mapped(struct tc_file *f);
/* Updates the kernel's size of the file if it may be wrong and the file is open with any of the flags @users.
 * Otherwise returns NULL and calls nothing. */
struct tc_call *tc_size_update(struct tc_client *c, uint64_t ino, uint32_t users, tc_status_fn *fn, void *arg);
/* Where the kernel may have begun to zero its pages for a write at @off, because it took the bytes from there on for a new hole. */
uint64_t tc_size_before_write(const struct tc_file *f, uint64_t off);
/* The system call that wrote @ino up to @end has returned, so the kernel has raised its size. */
void tc_size_written(struct tc_client *c, uint64_t ino, uint64_t end);
/* An update that is still pending has raised the kernel's size to at least @size. */
void tc_size_raised(struct tc_client *c, uint64_t ino, uint64_t size);
/* The reply to a WRITE of @ino is about to be sent, so the next call starts from the size that the kernel has now. */
void tc_size_write_ended(struct tc_client *c, uint64_t ino);
/* Whether an update would be of the kind TC_SIZE_GROWS, which succeeds even during a write. */
bool tc_size_only_grows(const struct tc_file *f);
/* True if a recall waits for the update of the size, and a call that keeps the kernel from accepting a size waits for that recall. */
bool tc_size_frozen(struct tc_client *c, uint64_t ino);
/* The kernel is about to take @size from the answer to a truncate. */
void tc_size_truncated(struct tc_client *c, uint64_t ino, uint64_t size);
/* The newest attributes that this client has seen, for the kernel. They are current only under a lease. False: there are none. */
bool tc_attr_known(struct tc_client *c, uint64_t ino, struct attr *ret_attr);
/* Reports a pending error once; flushes nothing (data stays under the lease), unless the stores
 * are nearly full: then a close without an error is as good as an fsync. For close(2). */
struct tc_call *tc_flush(struct tc_client *c, struct tc_file *f, tc_status_fn *fn, void *arg);
/* Last reference gone. */
void tc_release(struct tc_client *c, struct tc_file *f);
struct tc_call *tc_read(struct tc_client *c, struct tc_file *f, uint64_t off, size_t len, tc_read_fn *fn, void *arg);
/* From the callback of a successful read: its data stays valid until it is released. Do that before freeing the client. */
struct tc_read_data;
struct tc_read_data *tc_read_keep(struct tc_call *call);
void tc_read_release(struct tc_client *c, struct tc_read_data *data);
/* @data: shared (the call takes a reference, keeps it until flushed): [data_off, data_off+len) of it. With
 * TC_OPEN_APPEND, or @append, it goes to the true end of file. A file opened with TC_OPEN_APPEND is taken not to be
 * cached outside through this descriptor: what others have cached there is dropped before the write is seen to be
 * done. kill_priv: clear suid and sgid as write(2) does. */
struct tc_call *tc_write(struct tc_client *c, struct tc_file *f, struct buf *data, size_t data_off, size_t len,
                         uint64_t off, bool append, bool kill_priv, tc_write_fn *fn, void *arg);
/* The same with flags. PARTIAL: if a quota has room for only a part of the data, that part is written, and the callback gets its length.
 * NO_APPEND: the data goes to @off despite TC_OPEN_APPEND, because fcntl() has cleared O_APPEND.
 * A request of the kernel has either PAGED or DIRECT, depending on whether the data has passed through the page cache. */
enum tc_write_flags { TC_WRITE_APPEND = 1, TC_WRITE_KILL_PRIV = 2, TC_WRITE_PARTIAL = 4, TC_WRITE_NO_APPEND = 8, TC_WRITE_PAGED = 16,
                      TC_WRITE_DIRECT = 32 };
struct tc_call *tc_write_with(struct tc_client *c, struct tc_file *f, struct buf *data, size_t data_off, size_t len, uint64_t off,
                              uint32_t flags, tc_write_fn *fn, void *arg);
/* Whether a direct append through @f has just failed, and the kernel took it to begin elsewhere than at the end of the file. */
bool tc_append_missed_end(const struct tc_file *f);
/* Undoes a failed direct write as far as that removes only the last writes through @f (PROTOCOL 5.8). IO: the file has another size. */
struct tc_call *tc_undo_write(struct tc_client *c, struct tc_file *f, const struct setattr_req *set, tc_entry_fn *fn, void *arg);
/*
 * For a caller that cannot be inspected: tc_undo_write() if the size is the kernel's own, and otherwise an ordinary truncation. @writer
 * says that the caller is far more likely to be writing than truncating.
 */
struct tc_call *tc_truncate_unseen(struct tc_client *c, struct tc_file *f, const struct setattr_req *set, bool writer, tc_entry_fn *fn,
                                   void *arg);
/* A page written back by the kernel for a shared mapping: never waits (docs/internals/FUSE.md 3.2). */
struct tc_call *tc_write_mapped(struct tc_client *c, uint64_t ino, struct buf *data, size_t data_off, size_t len,
                                uint64_t off, tc_write_fn *fn, void *arg);
struct tc_call *tc_fsync(struct tc_client *c, struct tc_file *f, tc_status_fn *fn, void *arg);
/* The names in a directory, and its attributes, are durable. */
struct tc_call *tc_fsync_dir(struct tc_client *c, uint64_t ino, tc_status_fn *fn, void *arg);
enum tc_fallocate_mode {
    TC_FALLOC = 0,
    TC_FALLOC_KEEP_SIZE = 1,
    TC_FALLOC_PUNCH = 2,
    TC_FALLOC_ZERO = 4,
    TC_FALLOC_KILL_PRIV = 8,
    TC_FALLOC_KILL_SGID = 16, /* with KILL_PRIV: the caller is not in the file's group */
};
bool tc_file_setgid(const struct tc_file *f, uint32_t *ret_gid); /* by the attributes seen last */
struct tc_call *tc_fallocate(struct tc_client *c, struct tc_file *f, uint32_t mode, uint64_t off, uint64_t len,
                             tc_status_fn *fn, void *arg);
/*
 * Advisory locks (locks.h), good against every client's. @l: session ignored; owner is a process, or an open file, of the
 * caller's choice. To set one needs nobody's leave: whether @f may be locked so is for the caller to check. Status AGAIN:
 * another lock is in the way; with @wait it is waited for. IO: the file's locks were lost with the session; it fails until it
 * is closed. NOLCK: too many. Cancelled, a lock is not held.
 */
struct tc_call *tc_lock(struct tc_client *c, struct tc_file *f, const struct file_lock *l, bool wait, tc_status_fn *fn,
                        void *arg);
/* Call this after a lock was granted, before a mapping may store under it. Returns NULL and calls nothing if there is no need to wait. */
struct tc_call *tc_lock_pages(struct tc_client *c, struct tc_file *f, tc_status_fn *fn, void *arg);
/* @other: one that is in the way, NULL if none is. */
typedef void tc_lock_fn(void *arg, int status, const struct file_lock *other);
struct tc_call *tc_lock_test(struct tc_client *c, struct tc_file *f, const struct file_lock *l, tc_lock_fn *fn, void *arg);
/* Might the owner have one, or soon get it? A file that is closed is to be unlocked. */
bool tc_lock_held(const struct tc_file *f, uint64_t owner, enum lock_family family);
/*
 * The bytes [off, off+len) of @from become those of @to at the same place, and none is copied (PROTOCOL 16). Durable when it returns.
 * The result is short at the end of @from. OPNOTSUPP: that cannot be done, or is not worth it; the caller copies.
 */
struct tc_call *tc_clone(struct tc_client *c, struct tc_file *to, struct tc_file *from, uint64_t off, uint64_t len, tc_write_fn *fn,
                         void *arg);
/* The next tc_clone() into @to continues to the end of the source, whatever its length says. Its refusal is INVAL, so nobody copies. */
void tc_clone_whole_next(struct tc_file *to);
/* One step of a tree's. The answer is an encoded struct clone_tree_res. @req: ctx ignored; uid is whoever asks. */
struct tc_call *tc_clone_tree(struct tc_client *c, const struct clone_tree_req *req, tc_bytes_fn *fn, void *arg);
/* There may be clones from now on. VERSION: a program of the cluster is too old. */
struct tc_call *tc_clones_ask(struct tc_client *c, tc_status_fn *fn, void *arg);
/* Where stores have the data of a file: its own blocks first, then its bases. Of each only file, below and size are set. */
typedef void tc_layers_fn(void *arg, int status, const struct base *layers, unsigned n);
struct tc_call *tc_layers(struct tc_client *c, uint64_t ino, tc_layers_fn *fn, void *arg);
/* The answer is a struct tc_block_versions for up to @count blocks from the block @first of @view, a regular file in a snapshot. */
struct tc_call *tc_block_versions(struct tc_client *c, uint64_t view, uint64_t first, uint64_t count, tc_bytes_fn *fn, void *arg);
/* SEEK_DATA (hole = false) or SEEK_HOLE from @off. NXIO past the end. */
struct tc_call *tc_seek(struct tc_client *c, struct tc_file *f, uint64_t off, bool hole, tc_seek_fn *fn, void *arg);
