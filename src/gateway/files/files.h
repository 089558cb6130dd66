/* SPDX-License-Identifier: Apache-2.0 */
/*
 * /files: what HTTP asks of the filesystem, by calls of the client library. files.c reads and lists, upload.c writes, delete.c and
 * move.c change names, walk.c and place.c find what a path names.
 */
#pragma once

#include "client/client.h"
#include "gateway/http/conditions.h"
#include "gateway/http/http.h"
#include "gateway/http/path.h"
#include "pathfs/calls.h"

struct emptying;

struct files {
    struct pathfs fs;
    struct env *env;
    struct tc_client *client;
    unsigned n_ops;      /* until it is 0 the client is needed */
    uint64_t upload_room; /* bytes in buffers of uploads */
    struct emptying *emptying; /* of the trash; NULL: not now */
    struct env_timer empty_again;
    bool leaving;
    bool key_refused; /* there is no session because the cluster wants a key, or a different one */
    unsigned copies; /* being made */
    size_t zip_bytes; /* in the central directories of all zip archives that are being sent */
    uint64_t upload_max;  /* bytes of one file; 0: any */
    struct tus *tus;      /* requests of /uploads */
};

/* Of the gateway's key, as far as they are known yet: enum key_limits. */
static inline uint32_t files_limits(const struct files *f)
{
    return f->client ? tc_client_limits(f->client) : 0;
}

#define GATEWAY_KEY_HINT "create its key on a server: tercet key add gateway --admin >/etc/tercet/gateway.key; see tercet-gateway(8)"
/* Whether files can be served yet. If not, the request has been answered with 503. */
bool files_ready(const struct files *f, struct exchange *x);
/* How a client is told about an error of the client library. */
struct failure {
    int error;
    unsigned status;
    const char *name, *message, *cure;
};
/* Responds with the error @status of the client. */
void exchange_failed(struct exchange *x, int status);
/* Returns NULL unless @status is caused by the request itself. */
const struct failure *failure_of(int status);
/* Whether the error means that the cluster is unavailable for the moment. */
bool failure_is_temporary(int status);
/* path_parse() for a request. On failure the request has been answered with 400. */
TC_MUST_CHECK bool files_path(struct exchange *x, const char *raw, struct path *ret);

/* What is remembered of an inode. */
struct facts {
    uint64_t ino, size, mtime, ctime;
    uint32_t mode, uid, gid, xattrs;
    uint64_t top; /* of what a walk has found: the user's own directory, for tc_lookup_below() */
    uint64_t file; /* the inode number, which for a view is that of the file itself */
    uint64_t epoch, change, btime;
};
struct facts facts_of(const struct attr *a);
/* The owner of what @user (NULL: the gateway itself) creates in @dir: their mapped uid and gid, or else the directory's. */
struct tc_cred new_owner(const struct user *user, const struct facts *dir);
/* Fills @room with the user's name, for the trash. Returns @room, or NULL if nobody has logged in. The name is borrowed. */
const struct deleter *deleter_of(const struct user *user, struct deleter *room);
#define DELETED_BY(user) deleter_of(user, &(struct deleter){0})
/* The permissions of a directory created in @dir; those of a file are these without the execute bits. */
uint32_t new_mode(const struct facts *dir);
#define ETAG_SIZE 64
void facts_etag(const struct facts *f, char out[ETAG_SIZE]);
/* The ETag of a version of a file, with quotes. */
void node_etag(const struct node *node, char out[ETAG_SIZE]);

/*
 * From what a user sees as the root to the names of a path, one after the other. Relative symbolic links are followed, as long as
 * they stay below that root; the last name's only with follow or make.
 */
struct walk {
    struct files *f;
    struct user *user; /* a reference until done is called; NULL: from where Tercet's own directory is */
    char *const *names; /* borrowed until done */
    unsigned n, at;
    unsigned above; /* how many names of the user's own directory are behind it */
    bool make;         /* directories that are missing are made, as their parent is, or with own_mode */
    bool follow;
    bool uploads;      /* a hidden file is to get there: XDEV if it cannot */
    uint32_t own_mode; /* 0: as the parent */
    unsigned raced;
    struct path expanded; /* names, from the first link on */
    unsigned links;       /* that were followed */
    uint64_t link;        /* being read; referred to */
    struct facts facts; /* of the last that was found; referred to until walk_drop() */
    struct tc_call *call; /* in flight */
    void (*done)(struct walk *w, int status); /* NOENT: something is missing, or is a link to nothing */
};
#define WALK_MAKES_MAX 256 /* missing directories that one request may create */
#define WALK_TOO_DEEP TC_E_DEADLK /* it would take more */
#define WALK_OUTSIDE TC_E_RANGE /* a link leads out of the root */
/*
 * Is it the directory that Tercet keeps for itself? No request gets there. It is in the cluster's own root; a gateway that serves
 * a share, or a part of one, has it there. So anywhere in a share that name may be another gateway's.
 */
bool is_own(const struct facts *dir, const char *name);
/*
 * @w: zeroed but for f, names, n, make, own_mode, done. Never calls back from inside.
 * @user: whose path it is, exchange_user(); NULL only for Tercet's own directory. Nothing outside of his directory is found.
 */
void walk_start(struct walk *w, struct user *user);
void walk_drop(struct walk *w);
/* Returns @status of a walk to the parent of @name, or the error if that is not a directory in which requests may use the name. */
int walk_parent_status(const struct walk *w, int status, const char *name);
/* Copies the result of a tc_read() to @to, and returns its length, which is 0 after an error. */
size_t read_gather(void *to, int status, const struct iovec *iov, int n_iov);

/* The name of a path, and what has it. */
struct place {
    struct files *f;
    struct path path; /* owned */
    struct walk dir;  /* to the directory above */
    struct facts it;  /* ino 0: nothing has this name; referred to until place_drop() */
    struct tc_call *call;
    void (*done)(struct place *p, int status); /* NOENT, NOTDIR: of the directory above */
};
/* @p: zeroed but for f, path (not the root), done. Never calls back from inside. */
void place_find(struct place *p, struct exchange *x);
/* Its directory is known; what has the name may be another by now. */
void place_look(struct place *p);
/* What has the name is a link: what does it lead to? done follows; the directory above is not known from then on. */
void place_follow(struct place *p, struct exchange *x);
/* Nothing has the name any more. */
void place_forget(struct place *p);
void place_drop(struct place *p);
static inline const char *place_name(const struct place *p)
{
    return p->path.names[p->path.n - 1];
}
/* What is in flight, NULL if nothing is. */
static inline struct tc_call *place_call(const struct place *p)
{
    return p->call ? p->call : p->dir.call;
}

/* Do the request's If-... headers allow to change what has these facts (ino 0: nothing)? Else it is answered: 412. */
bool change_allowed(struct exchange *x, const struct facts *f);
/* They do: what must still hold when the rename or unlink is applied (PROTOCOL 9.6). All zero if nothing must. */
struct expected change_expects(const struct exchange *x, const struct facts *f);
/* The condition that a name still refers to exactly this version. */
struct expected facts_expected(const struct facts *f);
/* For tc_rename_if() and tc_unlink_if(): NULL if @e demands nothing. */
static inline const struct expected *expected_if_any(const struct expected *e)
{
    return e->exists || e->ino || e->mtime_below ? e : NULL;
}

/* Evaluate the If-... headers of a GET or HEAD of @f. If the result is FAILED, the request has been answered with 412. */
enum verdict read_verdict(struct exchange *x, const struct facts *f);

/* Requests below /files. Each takes @p. */
void read_start(struct files *f, struct exchange *x, struct path *p);
void head_start(struct files *f, struct exchange *x, struct path *p);
void delete_start(struct files *f, struct exchange *x, struct path *p);
void make_start(struct files *f, struct exchange *x, struct path *p);
void move_start(struct files *f, struct exchange *x, struct path *p);
void copy_start(struct files *f, struct exchange *x, struct path *p);
/* Takes @p, and a reference to what it names: a directory, a file. */
void list_start(struct files *f, struct exchange *x, struct path *p, const struct facts *dir);
/* With ?archive=. */
void archive_start(struct files *f, struct exchange *x, struct path *p, const struct facts *dir);
void sum_start(struct files *f, struct exchange *x, struct path *p, const struct facts *file);

/* PUT. Takes @p. */
void upload_start(struct files *f, struct exchange *x, struct path *p);

/* ---- for all that write files ---- */

/* Do the request's conditions allow to write over @target (ino 0: there is none), and can it be? Else there is an answer. */
bool upload_allowed(struct exchange *x, const struct facts *target);
/* The same as hidden_place.allowed, for a handler whose state begins with a struct operation. */
bool upload_may_replace(void *state, const struct facts *target, struct expected *ret_expect);
uint64_t upload_length(const struct exchange *x); /* of the body; 0: not known */
/* Larger than upload_max? Then that is the answer. */
bool upload_too_large(const struct files *f, struct exchange *x, uint64_t size);
/* Hidden files that nobody has written to for so long are removed. */
#define UPLOAD_KEPT_NS (UINT64_C(86400) * NS_PER_S)
void upload_sweep(struct files *f);
