/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Actors: programs of the simulated clients, written as straight code. Each is a coroutine; a call to the
 * client library suspends it until the callback came. When its client is killed the call returns ACTOR_KILLED,
 * and what became of the operation is unknown.
 */
#pragma once

#include "sim/cluster.h"

#define ACTOR_KILLED (-1000000)

struct actor;
typedef void actor_fn(struct actor *a);

enum { ACTOR_READ_MAX = 1 << 18, ACTOR_ENTRIES_MAX = 2048, ACTOR_NAME_MAX = 40 };

struct actor_entry {
    char name[ACTOR_NAME_MAX];
    uint64_t ino;
    uint32_t mode;
};

/* What a call is about, which decides whether it may report a loss (excuses.h). */
struct call_subject {
    enum call_effect {
        CALL_READS,
        CALL_WRITES,  /* the data of inos[0] */
        CALL_ALTERS,  /* the attributes of inos[0] */
        CALL_CREATES, /* an inode in the directory inos[0] */
        CALL_DELETES, /* a name in the directory inos[0]; without that, the call changes the trash */
        CALL_NAMES,   /* any other change of these directories */
        CALL_SYNCS,   /* the file inos[0], or everything if that is 0 */
        CALL_SYNCS_DIR,
    } kind;
    bool checks_directory; /* It truncates inos[0] or opens it for writing, which reports a loss in its directory. */
    bool locks;       /* It takes or releases a lock on inos[0]. */
    uint64_t inos[2]; /* 0: none */
    const char *names[2]; /* the names that it changes in those directories, valid only during the call; NULL: none */
    uint64_t name;      /* the key of the first (changes.h), or 0 */
    uint64_t linked;    /* the inode that gets another name, or 0 */
    uint64_t directory; /* of inos[0], if the call has failed and its client knows that (check_losses.c) */
    bool recorded;      /* It is among the changes of the cluster, at the index `change`. */
    size_t change;
    uint64_t since;   /* when the call began, or when its file was opened */
};

struct actor {
    struct cluster *c;
    struct client *cl;
    uint32_t index;
    actor_fn *fn;
    void *arg;
    struct sim_rng rng;
    bool done;
    /* state of the call under way */
    bool waiting, calling;
    int status;
    uint64_t ino, size; /* results */
    uint32_t mode, nlink;
    uint64_t mtime, ctime, off;
    size_t len;
    uint8_t *data; /* of a read */
    struct actor_entry *entries;
    unsigned n_entries;
    uint64_t cookie;
    bool eof;
    const char *doing;
    uint64_t since;
    struct tc_call *cancel; /* the call under way, to be cancelled at cancel_at */
    uint64_t cancel_at;
    bool found; /* by a_lock_test() */
    struct call_subject subject;
    bool excused; /* An outage explains the error of the last call. */
    struct opened {
        const struct tc_file *f;
        uint64_t ino, at;
    } opened[16]; /* the files that it has opened last, the newest first */
    struct coro *coro;
};

/* Starts in the next event. Freed by cluster_free(). */
struct actor *actor_new(struct client *cl, actor_fn *fn, void *arg);
void actor_free(struct actor *a);
void actors_killed(struct client *cl); /* cluster.c: calls under way return ACTOR_KILLED */

void actor_sleep(struct actor *a, uint64_t ns);
/* Wait until the client can be used; false: the run is over. */
bool actor_ready(struct actor *a);

/* The client library's calls. 0 or an error. Results are in the actor. */
int a_lookup(struct actor *a, uint64_t parent, const char *name); /* ino, mode, size, nlink, mtime */
int a_getattr(struct actor *a, uint64_t ino);
int a_truncate(struct actor *a, uint64_t ino, uint64_t size);
int a_utimes(struct actor *a, uint64_t ino, uint64_t mtime);
int a_chmod(struct actor *a, uint64_t ino, uint32_t mode);
int a_make(struct actor *a, uint64_t parent, const char *name, uint32_t mode, bool excl); /* ino, ... */
int a_symlink(struct actor *a, uint64_t parent, const char *name, const char *target);
int a_link(struct actor *a, uint64_t ino, uint64_t parent, const char *name);
int a_unlink(struct actor *a, uint64_t parent, const char *name, bool dir);
int a_rename(struct actor *a, uint64_t parent, const char *name, uint64_t new_parent, const char *new_name,
             uint32_t flags);
/* Rename within @dir, on the condition that @new_name satisfies @expect. */
int a_replace_if(struct actor *a, uint64_t dir, const char *name, const char *new_name, const struct expected *expect);
/* What was removed from @dir last under that name comes back as @as in @to: ino. NOENT: nothing is kept of it. */
int a_restore(struct actor *a, uint64_t dir, const char *name, uint64_t to, const char *as);
int a_drop(struct actor *a, uint64_t dir, const char *name); /* the same goes for good */
int a_snapshot(struct actor *a, uint64_t dir, const char *name); /* ino: the directory as it was */
int a_snapshot_remove(struct actor *a, uint64_t dir, const char *name);
int a_snapshot_lock(struct actor *a, uint64_t dir, const char *name, uint64_t keep_s); /* 0 removes the lock. */
int a_schedule(struct actor *a, uint64_t dir, const struct schedule *schedule);
int a_snapshot_diff(struct actor *a, const struct snapshot_diff_req *req); /* data, len: the encoded reply */
int a_leader_request(struct actor *a, uint16_t type, const void *req);     /* likewise */
struct owner_req;
int a_owner_acquire(struct actor *a, const struct owner_req *req);
int a_block_versions(struct actor *a, uint64_t view, uint64_t count); /* data: a struct tc_block_versions */
int a_list(struct actor *a, uint64_t ino); /* entries, n_entries: the whole directory */
int a_open(struct actor *a, uint64_t ino, uint32_t flags, struct tc_file **ret_file);
void a_release(struct actor *a, struct tc_file *f, uint64_t kills); /* kills: of the client when it was opened */
int a_read(struct actor *a, struct tc_file *f, uint64_t off, size_t len); /* data, len */
int a_write(struct actor *a, struct tc_file *f, const void *data, size_t len, uint64_t off, bool append); /* off */
int a_punch(struct actor *a, struct tc_file *f, uint64_t off, uint64_t len);
int a_clone(struct actor *a, struct tc_file *to, struct tc_file *from, uint64_t off, uint64_t len); /* len */
/* One step: *id is 0 for the first. eof: the tree is whole, and a_restore() gives it its name. */
int a_clone_tree(struct actor *a, uint64_t from, uint64_t to, const char *name, uint64_t *id);
int a_seek(struct actor *a, struct tc_file *f, uint64_t off, bool hole); /* off */
int a_fsync(struct actor *a, struct tc_file *f);
int a_fsync_dir(struct actor *a, uint64_t ino);
int a_sync(struct actor *a); /* all that its client has buffered or answered itself */
/* @wait_ns: how long it is waited for before the call is cancelled; 0: not at all. */
int a_lock(struct actor *a, struct tc_file *f, const struct file_lock *l, uint64_t wait_ns);
int a_lock_test(struct actor *a, struct tc_file *f, const struct file_lock *l); /* found */
