/* SPDX-License-Identifier: Apache-2.0 */
/* Each file is read by one job, however many requests wait for it. Verdicts are cached in a direct-mapped table (verify.h). */
#include "gateway/s3/objects/verify.h"

#include <inttypes.h>
#include <sodium.h>
#include <utlist.h>

#include "gateway/s3/objects/digest.h"
#include "gateway/s3/objects/record_cache.h"
#include "namespace/xattr_cache.h"
#include "pathfs/reader.h"

#define AWAITED_MAX (UINT64_C(1) << 30)   /* A larger file is unlikely to be read before the request has to respond. */
#define REREAD_MAX (UINT64_C(16) << 20)   /* see recall() */
#define COMPUTED_MAX (UINT64_C(64) << 20) /* A copy that shares blocks should not become much slower for the sake of its ETag. */
#define HASH_INLINE_MAX (32u << 10)       /* Less than this is not worth a thread. */
#define JOBS_MAX 16                       /* Each buffers up to 768 KiB. */
#define LARGE_JOBS_MAX 2                  /* of those, for files above AWAITED_MAX */
#define ATTEMPTS_MAX 3
#define SLOTS 32768 /* 1 MiB */
#define CLAIM_SIZE 16

struct s3_verdict {
    uint8_t claim[CLAIM_SIZE]; /* a hash of the file's identity and size, and of the sums that its record claims */
    uint64_t epoch;
    bool matches;
};

struct job {
    struct s3 *s3;
    struct node node;
    struct s3_fields claimed;
    struct s3_verdict verdict;
    struct job *next;
};

struct waiter {
    struct fiber *f;
    struct waiter *prev, *next; /* prev is NULL once it has left the list */
};

struct s3_verifier {
    struct job *jobs;
    struct waiter *waiters;
    struct s3_verdict verdicts[SLOTS];
};

/* ---- reading a file ---- */

struct piece {
    struct s3_digest *digest;
    const char *data;
    size_t len;
};

static void hash_piece(void *arg)
{
    const struct piece *p = arg;

    s3_digest_add(p->digest, p->data, p->len);
}

/*
 * Sets the sums of @file in @record, and file->epoch to the epoch for which they hold. Pinning the version ends any other client's write
 * lease, so that epoch never has another content.
 */
static int read_sums(struct fiber *f, struct s3 *s3, struct node *file, const struct s3_fields *like, struct s3_fields *record)
{
    struct s3_digest digest;
    struct piece piece = {.digest = &digest};
    struct pathfs_reader *reader = NULL;
    int r = pathfs_reader_open(f, file->ino, &reader);

    r = r < 0 ? r : pathfs_reader_pin(reader);
    if (r < 0 || reader->node.size != file->size)
        return r < 0 ? r : -TC_E_CHANGED;
    file->epoch = reader->node.epoch;
    reader->ahead = true;
    s3_digest_init(&digest, like, file->size);
    do {
        ssize_t n = pathfs_of(f)->stopping ? -TC_E_SHUTDOWN : pathfs_reader_next(reader, &piece.data);

        r = (int)MIN(n, 0);
        piece.len = r == 0 ? (size_t)n : 0;
        if (piece.len > HASH_INLINE_MAX)
            fiber_run_job(f, &s3->hashing, hash_piece, &piece);
        else
            hash_piece(&piece);
        s3->bytes_verified += piece.len;
    } while (piece.len > 0);
    if (r == 0)
        s3_digest_end(&digest, record);
    s3_digest_fini(&digest);
    return r;
}

int s3_compute_etag(struct fiber *f, struct s3 *s3, struct s3_object *o)
{
    struct node file = o->node;
    int r;

    if (!S_ISREG(file.mode) || file.size > COMPUTED_MAX || s3_field(&o->record, "etag") || s3_object_is_unverified(o))
        return 0;
    r = read_sums(f, s3, &file, &(struct s3_fields){0}, &o->record);
    if (file.epoch != o->node.epoch)
        s3_fields_set(&o->record, "etag", NULL);
    return r == -TC_E_CHANGED || r == -TC_E_NODATA ? 0 : r;
}

/* ---- verdicts ---- */

/* Returns what would have to be proved about @o. */
static struct s3_verdict wanted_verdict(const struct s3_object *o)
{
    struct s3_verdict v = {.epoch = o->node.epoch, .matches = true};
    struct s3_fields claimed = {0};
    char *text;

    s3_record_add_content(&claimed, &o->record);
    s3_fields_set_number(&claimed, "size", o->node.size);
    s3_fields_set_number(&claimed, "inode", o->node.file);
    s3_fields_set_number(&claimed, "btime", o->node.btime);
    text = s3_record_format(&claimed);
    crypto_generichash(v.claim, sizeof v.claim, (const uint8_t *)text, strlen(text), NULL, 0);
    free(text);
    s3_fields_fini(&claimed);
    return v;
}

/* The value of the attribute. */
static struct wire_str verdict_text(struct fiber *f, const struct s3_verdict *v)
{
    char hex[2 * CLAIM_SIZE + 1];

    sodium_bin2hex(hex, sizeof hex, v->claim, sizeof v->claim);
    return wire_str_of(fiber_own(f, tc_asprintf("%" PRIu64 " %s", v->epoch, hex)));
}

static struct s3_verdict *slot_of(struct s3 *s3, const struct s3_verdict *v)
{
    return &s3->verifier->verdicts[((unsigned)v->claim[0] << 8 | v->claim[1]) % SLOTS];
}

static bool is_stored(struct fiber *f, const struct s3_object *o, const struct s3_verdict *wanted)
{
    size_t mark = fiber_mark(f);
    struct wire_str text = verdict_text(f, wanted), stored;
    bool found = o->node.xattrs > 1 && pathfs_getxattr(f, o->node.ino, XATTR_S3_VERIFIED, &stored) == 0 && stored.n == text.n &&
                 memcmp(stored.p, text.p, text.n) == 0;

    fiber_release(f, mark);
    return found;
}

/*
 * Settles @o if there is a verdict. A large file that is modified in place, such as a disk image, is not read again after every write: once
 * it has differed, it is taken to differ until its mtime is that of the upload again.
 */
static bool recall(struct fiber *f, struct s3 *s3, struct s3_object *o, const struct s3_verdict *wanted)
{
    struct s3_verdict *slot = slot_of(s3, wanted);
    bool same_claim;

    if ((slot->epoch != wanted->epoch || memcmp(slot->claim, wanted->claim, CLAIM_SIZE) != 0) && is_stored(f, o, wanted))
        *slot = *wanted;
    same_claim = memcmp(slot->claim, wanted->claim, CLAIM_SIZE) == 0;
    if (!same_claim || (slot->epoch != wanted->epoch && (slot->matches || o->node.size <= REREAD_MAX || s3_object_has_upload_mtime(o))))
        return false;
    s3_object_settle(o, slot->matches);
    return true;
}

/* ---- jobs ---- */

/* A fiber that is woken may join the list again, at its end. */
static void wake_waiters(struct s3_verifier *v)
{
    struct waiter *w;
    unsigned n;

    DL_COUNT(v->waiters, w, n);
    for (; n > 0 && v->waiters; n--) {
        w = v->waiters;
        DL_DELETE(v->waiters, w);
        w->prev = NULL;
        fiber_wake(w->f);
    }
}

/* Waits until any job ends, or until @deadline. */
static void await_job(struct fiber *f, struct s3_verifier *v, uint64_t deadline)
{
    struct waiter w = {.f = f};

    DL_APPEND(v->waiters, &w);
    (void)fiber_wait_until(f, deadline);
    if (w.prev)
        DL_DELETE(v->waiters, &w);
}

static void job_fini(struct fiber *f TC_UNUSED, void *arg)
{
    struct job *j = arg;
    struct s3_verifier *v = j->s3->verifier;

    LL_DELETE(v->jobs, j);
    s3_fields_fini(&j->claimed);
    free(j);
    wake_waiters(v);
}

static bool same_field(const struct s3_fields *a, const struct s3_fields *b, const char *name)
{
    return strcmp(s3_field_text(a, name), s3_field_text(b, name)) == 0;
}

/* The attribute cannot be set in a snapshot, with a read-only key or in a full cluster. The verdict then stays in memory only. */
static int run_job(struct fiber *f, void *arg)
{
    struct job *j = arg;
    struct s3_object *found = s3_object_new(f);
    int r;

    fiber_defer(f, job_fini, j);
    r = pathfs_refer(f, j->node.ino, NULL);
    r = r < 0 ? r : read_sums(f, j->s3, &j->node, &j->claimed, &found->record);
    if (r < 0)
        return r;
    j->verdict.epoch = j->node.epoch;
    j->verdict.matches = same_field(&found->record, &j->claimed, "etag") &&
                         (!s3_record_algorithm(&j->claimed) || same_field(&found->record, &j->claimed, "checksum"));
    if (j->verdict.matches)
        (void)pathfs_setxattr(f, j->node.ino, XATTR_S3_VERIFIED, verdict_text(f, &j->verdict), 0);
    *slot_of(j->s3, &j->verdict) = j->verdict;
    return 0;
}

static bool has_job(const struct s3_verifier *v, uint64_t ino)
{
    const struct job *j;

    LL_SEARCH_SCALAR(v->jobs, j, node.ino, ino);
    return j != NULL;
}

static bool has_room(const struct s3_verifier *v, uint64_t size)
{
    unsigned n = 0, n_large = 0;

    for (const struct job *j = v->jobs; j; j = j->next) {
        n++;
        n_large += j->node.size > AWAITED_MAX;
    }
    return n < JOBS_MAX && (size <= AWAITED_MAX || n_large < LARGE_JOBS_MAX);
}

static void start_job(struct s3 *s3, const struct s3_object *o, const struct s3_verdict *wanted)
{
    struct job *j = tc_malloc(sizeof *j);

    *j = (struct job){.s3 = s3, .node = o->node, .verdict = *wanted};
    s3_record_add_content(&j->claimed, &o->record);
    s3_record_confirm(&j->claimed);
    LL_PREPEND(s3->verifier->jobs, j);
    if (pathfs_start(&s3->files->fs, run_job, j) < 0) {
        LL_DELETE(s3->verifier->jobs, j);
        free(j);
    }
}

/* Starts a job for the file unless it has one, and returns whether that has ended in time. */
static bool read_file(struct fiber *f, struct s3 *s3, const struct s3_object *o, const struct s3_verdict *wanted, uint64_t deadline)
{
    struct s3_verifier *v = s3->verifier;

    for (bool started = false;; await_job(f, v, deadline)) {
        if (!started && !has_job(v, o->node.ino) && has_room(v, o->node.size)) {
            start_job(s3, o, wanted);
            started = true;
        }
        if (has_job(v, o->node.ino))
            started = true;
        else if (started)
            return true;
        if (env_now(f->env) >= deadline || fiber_cancelled(f))
            return false;
    }
}

/* Storing the verdict has changed the ctime, and anything else may have changed during the wait. */
static bool reload(struct fiber *f, struct s3 *s3, struct s3_object *o)
{
    struct s3_object now = {0};

    if (pathfs_getattr(f, o->node.ino, &now.node) < 0 || s3_record_load(f, s3, &now) < 0)
        return false;
    s3_fields_fini(&o->record);
    *o = now;
    return true;
}

void s3_verify(struct fiber *f, struct s3 *s3, struct s3_object *o, uint64_t began)
{
    for (unsigned attempts = 0; s3_object_is_unverified(o); attempts++) {
        struct s3_verdict wanted = wanted_verdict(o);

        if (!s3->verifier)
            s3->verifier = tc_calloc(1, sizeof *s3->verifier);
        if (recall(f, s3, o, &wanted) || attempts == ATTEMPTS_MAX ||
            !read_file(f, s3, o, &wanted, o->node.size > AWAITED_MAX ? 0 : began + S3_VERIFY_WAIT_NS) || !reload(f, s3, o))
            return;
    }
}
