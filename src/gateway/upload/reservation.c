/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements reservation.h. For each quota, a piece takes these steps:
 *
 *   would it fit? ──► sparse file with a random name ──► does it fit? ──► rename it to NUMBER-BYTES
 *        └──no──► delete stale reservations, wait, and try again ◄──no──┘
 *
 * A file with its final name has thus been confirmed. The attempts are repeated because the totals are briefly too high while another
 * gateway tries a piece, and between the completion of an upload and its release.
 */
#include "gateway/upload/reservation.h"

#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <string.h>

#include "gateway/files/cleanup.h"
#include "namespace/quota_rule.h"
#include "pathfs/publish.h"
#include "pathfs/remove.h"
#include "pathfs/resolve.h"
#include "pathfs/walk.h"

#define TOP_DIR "reserved"
#define ADDS "adds"
#define FREES "frees"
#define HOLDER_PREFIX "user.tercet.reserved." /* followed by QUOTA.NAME */
#define HEX_LEN 16                            /* of QUOTA and NAME */

#define UNIT 1024 /* A byte of a sparse file stands for so many, because a quota on the root directory counts these files too. */
#define ATTEMPTS 5
#define FIRST_WAIT_MS UINT64_C(40) /* It doubles with each attempt, and as much again is added at random. */
#define PRUNED_MAX 32              /* the oldest reservations, which a request examines before it is refused */
#define PAGE 200

struct ledger {
    const struct reservation *r;
    uint64_t quota;
    char quota_name[HEX_LEN + 1], target_name[HEX_LEN + 1];
    const char *upload_name;
    struct node adds, frees;
};

static int ask_usage(struct fiber *f, uint64_t dir, bool above, struct usage_res *out)
{
    int r = pathfs_decode_reply(f, PATHFS_CALL(f, tc_usage, dir, above, pathfs_on_bytes), &usage_res_schema, out);

    return r < 0 ? r : out->items.n == 0 ? -TC_E_BAD_MESSAGE : tc_error_from_wire(out->items.items[0].status);
}

static const struct usage_item *find_quota(const struct usage_res *res, uint64_t dir)
{
    for (uint32_t i = 1; i < res->items.n; i++) {
        if (res->items.items[i].ino == dir)
            return &res->items.items[i];
    }
    return NULL;
}

static int remove_name(struct fiber *f, uint64_t dir, const char *name)
{
    return pathfs_remove(f, (struct pathfs_name){.dir = dir, .name = name}, (struct pathfs_user){0}, NULL);
}

/* ---- the directories ---- */

static int need_dir(struct fiber *f, uint64_t parent, const char *name, struct node *out)
{
    int r = pathfs_lookup(f, 0, parent, name, out);

    r = r == -TC_E_NOENT ? pathfs_make(f, parent, name, S_IFDIR | 0700, NULL, (struct tc_cred){0}, out) : r;
    return r == -TC_E_EXIST ? pathfs_lookup(f, 0, parent, name, out) : r;
}

static int find_half(struct fiber *f, const char *quota_name, const char *half, bool create, struct node *out)
{
    return pathfs_private_dir(f, fiber_own(f, tc_asprintf(TOP_DIR "/%.*s/%s", HEX_LEN, quota_name, half)), create, out);
}

static int open_ledger(struct fiber *f, struct ledger *l)
{
    struct node top;
    int r = find_half(f, l->quota_name, ADDS, false, &l->adds);

    if (r == -TC_E_NOENT) {
        r = pathfs_private_dir(f, TOP_DIR, true, &top);
        if (r == 0 && tc_client_level(pathfs_of(f)->client) >= LEVEL_TRASH) /* A failure only leaves useless entries in the trash. */
            (void)pathfs_trash(f, (struct trash_req){.op = TRASH_KEEP, .dir = top.ino}, (struct pathfs_user){0}, NULL);
        r = r < 0 ? r : find_half(f, l->quota_name, ADDS, true, &l->adds);
    }
    return r < 0 ? r : find_half(f, l->quota_name, FREES, true, &l->frees);
}

/* ---- stale reservations ---- */

static bool is_gone(struct fiber *f, const char *upload_name)
{
    const char *dash = strchr(upload_name, '-');
    struct node dir;

    return dash && pathfs_private_dir(f, fiber_own(f, tc_asprintf("%.*s", (int)(dash - upload_name), upload_name)), false, &dir) == 0 &&
           pathfs_lookup(f, 0, dir.ino, dash + 1, NULL) == -TC_E_NOENT;
}

static int prune_adds(struct fiber *f, uint64_t adds, uint64_t max)
{
    struct pathfs_dir *d = pathfs_dir_open(f, adds, (unsigned)MIN(max, (uint64_t)PAGE));
    const struct pathfs_entry *e;
    int r = 0;

    for (size_t mark = fiber_mark(f); max > 0 && (r = pathfs_dir_next(f, d, &e)) > 0; fiber_release(f, mark), max--) {
        if (pathfs_of(f)->stopping)
            return -TC_E_SHUTDOWN;
        if (is_gone(f, e->name))
            (void)remove_name(f, adds, e->name);
    }
    return MIN(r, 0);
}

/* An upload that still needs one of these files creates it again with its next piece. */
static int prune_frees(struct fiber *f, uint64_t frees)
{
    struct pathfs_dir *d = pathfs_dir_open(f, frees, PAGE);
    const struct pathfs_entry *e;
    struct node file;
    int r;

    for (size_t mark = fiber_mark(f); (r = pathfs_dir_next(f, d, &e)) > 0; fiber_release(f, mark)) {
        if (pathfs_lookup(f, 0, frees, e->name, &file) == 0 && file.ctime + UPLOAD_KEPT_NS < cleanup_time(f))
            (void)remove_name(f, frees, e->name);
    }
    return r;
}

int reservation_sweep(struct fiber *f)
{
    const struct pathfs_entry *e;
    struct pathfs_dir *d;
    struct node dir;
    int r = pathfs_private_dir(f, TOP_DIR, false, &dir);

    if (r < 0)
        return r == -TC_E_NOENT ? 0 : r;
    d = pathfs_dir_open(f, dir.ino, PAGE);
    for (size_t mark = fiber_mark(f); !pathfs_of(f)->stopping && (r = pathfs_dir_next(f, d, &e)) > 0; fiber_release(f, mark)) {
        if (find_half(f, e->name, ADDS, false, &dir) == 0) /* The next sweep makes up for a failure. */
            (void)prune_adds(f, dir.ino, UINT64_MAX);
        if (find_half(f, e->name, FREES, false, &dir) == 0)
            (void)prune_frees(f, dir.ino);
    }
    return MIN(r, 0);
}

/* ---- reserving ---- */

static uint64_t units_of(uint64_t bytes)
{
    return bytes / UNIT + (bytes % UNIT != 0);
}

/* The least that the pieces may stand for, so that rounding never causes a refusal. */
static uint64_t bytes_at_least(const struct usage_item *adds)
{
    return (adds->bytes - MIN(adds->bytes, adds->files)) * UNIT + adds->files;
}

/* Like a rename, uploads that free as much as they add need no space, even if the limit has been exceeded already. */
static bool exceeds(uint64_t limit, uint64_t used, uint64_t freed, uint64_t added)
{
    freed = MIN(freed, used);
    return limit && added > freed && used - freed + added > limit;
}

/*
 * Whether the quota holds with a further piece of @bytes and @uploads further uploads. A completion moves its size from the reservations to
 * the quota, so reading them in this order cannot miss it.
 */
static int check(struct fiber *f, const struct ledger *l, uint64_t bytes, uint64_t uploads)
{
    uint64_t now = env_realtime(f->env);
    struct usage_res adds, frees, used;
    const struct usage_item *q;
    int r = ask_usage(f, l->adds.ino, false, &adds);

    r = r < 0 ? r : ask_usage(f, l->quota, true, &used);
    r = r < 0 ? r : ask_usage(f, l->frees.ino, false, &frees);
    q = r < 0 ? NULL : find_quota(&used, l->quota);
    if (!q)
        return r;
    if (exceeds(quota_limit_at(now, q->hard_bytes, q->soft_bytes, q->bytes_since), q->bytes + q->deleted,
                frees.items.items[0].bytes * UNIT, bytes_at_least(&adds.items.items[0]) + bytes) ||
        exceeds(quota_limit_at(now, q->hard_files, q->soft_files, q->files_since), q->files + q->dirs, frees.items.items[0].files,
                adds.items.items[0].dirs + uploads))
        return -TC_E_DQUOT;
    return 0;
}

/* When it returns, the metadata cluster has counted the file, and everything that this gateway has created before it. */
static int write_sparse(struct fiber *f, uint64_t dir, const char *name, uint64_t bytes)
{
    size_t mark = fiber_mark(f);
    struct tc_file *file;
    struct node made;
    int r = pathfs_create(f, dir, name, 0600, (struct tc_cred){0}, &file, &made);

    r = r < 0 ? r : pathfs_setattr(f, &(struct setattr_req){.ino = made.ino, .mask = SET_SIZE, .size = units_of(bytes)});
    r = r < 0 ? r : PATHFS_CALL(f, tc_fsync, file, pathfs_on_status);
    fiber_release(f, mark);
    return r;
}

static int note_replaced(struct fiber *f, const struct ledger *l)
{
    const struct node *replaced = &l->r->replaced;
    struct node noted;
    int r = pathfs_probe(f, 0, l->frees.ino, l->target_name, &noted);

    if (r == 0 && noted.ino && (!replaced->ino || noted.size != units_of(replaced->size))) {
        r = remove_name(f, l->frees.ino, l->target_name);
        noted.ino = 0;
    }
    if (r == 0 && replaced->ino && !noted.ino)
        r = write_sparse(f, l->frees.ino, l->target_name, replaced->size);
    return r == -TC_E_EXIST || pathfs_is_gone(r) ? 0 : r; /* Another request has done the same. */
}

static int try_piece(struct fiber *f, const struct ledger *l, const char *name, uint64_t bytes)
{
    const char *trial = pathfs_random_name(f, "new-");
    struct node upload, piece = {0};
    int r = pathfs_probe(f, 0, l->adds.ino, l->upload_name, &upload);

    if (r == 0 && upload.ino && bytes > 0)
        r = pathfs_probe(f, 0, upload.ino, name, &piece);
    if (r < 0 || (bytes > 0 ? piece.ino : upload.ino))
        return r;
    r = note_replaced(f, l);
    r = r < 0 ? r : check(f, l, bytes, !upload.ino);
    r = r < 0 ? r : need_dir(f, l->adds.ino, l->upload_name, &upload);
    if (r < 0)
        return r;
    r = write_sparse(f, upload.ino, trial, bytes);
    r = r < 0 ? r : check(f, l, 0, 0);
    if (r == 0 && bytes > 0)
        return pathfs_rename(f, (struct pathfs_name){.dir = upload.ino, .name = trial},
                             (struct pathfs_name){.dir = upload.ino, .name = name}, 0, (struct pathfs_user){0});
    (void)remove_name(f, upload.ino, trial);
    return r;
}

static int reserve_under(struct fiber *f, struct ledger *l, uint64_t number, uint64_t bytes)
{
    const char *name = fiber_own(f, tc_asprintf("%" PRIu64 "-%" PRIu64, number, bytes)), *attribute;
    int r;

    snprintf(l->quota_name, sizeof l->quota_name, "%016" PRIx64, l->quota);
    attribute = fiber_own(f, tc_asprintf(HOLDER_PREFIX "%s.%s", l->quota_name, l->target_name));
    r = pathfs_getxattr(f, l->r->holder, attribute, &(struct wire_str){0});
    r = r == -TC_E_NODATA ? pathfs_setxattr(f, l->r->holder, attribute, wire_str_of("1"), 0) : r;
    r = r < 0 ? r : open_ledger(f, l);
    for (unsigned attempt = 0; r == 0; attempt++) {
        uint64_t wait_ms = FIRST_WAIT_MS << attempt;

        r = try_piece(f, l, name, bytes);
        if (r != -TC_E_DQUOT || attempt + 1 == ATTEMPTS)
            break;
        r = attempt == 0 ? prune_adds(f, l->adds.ino, PRUNED_MAX) : 0;
        r = r < 0 ? r : fiber_sleep_ms(f, wait_ms + env_random(f->env) % wait_ms);
    }
    return r;
}

/* A quota that is also above the private directory counts the data of the upload itself. */
static int reserve(struct fiber *f, const struct reservation *res, uint64_t number, uint64_t bytes)
{
    struct ledger l = {.r = res, .upload_name = fiber_own(f, tc_asprintf("%s-%s", res->dir, res->id))};
    uint8_t hash[crypto_generichash_BYTES_MIN];
    struct usage_res quotas, counting;
    struct node staging;
    int r = ask_usage(f, res->parent, true, &quotas);

    if (r < 0 || quotas.items.n == 1 || quotas.counting)
        return r == -TC_E_VERSION ? 0 : pathfs_is_gone(r) ? -TC_E_CHANGED : r;
    (void)crypto_generichash(hash, sizeof hash, (const uint8_t *)res->target, strlen(res->target), NULL, 0);
    sodium_bin2hex(l.target_name, sizeof l.target_name, hash, HEX_LEN / 2);
    r = pathfs_private_dir(f, res->dir, false, &staging);
    r = r < 0 ? r : ask_usage(f, staging.ino, true, &counting);
    for (uint32_t i = 1; r == 0 && i < quotas.items.n; i++) {
        l.quota = quotas.items.items[i].ino;
        r = find_quota(&counting, l.quota) ? 0 : reserve_under(f, &l, number, bytes);
    }
    return r;
}

int reservation_add(struct fiber *f, const struct reservation *r, uint64_t number, uint64_t bytes)
{
    size_t mark = fiber_mark(f);
    int status = reserve(f, r, number, bytes);

    fiber_release(f, mark);
    return status;
}

/* ---- releasing ---- */

struct reservation_list {
    const char *upload_name;
    struct wire_str attributes; /* the names of all that the holder has */
};

const struct reservation_list *reservation_find(struct fiber *f, const char *dir, const char *id, uint64_t holder)
{
    struct reservation_list *list = fiber_alloc(f, sizeof *list, NULL);

    list->upload_name = fiber_own(f, tc_asprintf("%s-%s", dir, id));
    if (pathfs_listxattr(f, holder, &list->attributes) < 0)
        list->attributes = (struct wire_str){0};
    return list;
}

void reservation_release(struct fiber *f, const struct reservation_list *list)
{
    for (size_t at = 0; at < list->attributes.n; at += strlen(list->attributes.p + at) + 1) {
        const char *name = list->attributes.p + at;
        struct node dir;

        if (strncmp(name, HOLDER_PREFIX, strlen(HOLDER_PREFIX)) != 0 || strlen(name) != strlen(HOLDER_PREFIX) + HEX_LEN + 1 + HEX_LEN)
            continue;
        name += strlen(HOLDER_PREFIX);
        if (find_half(f, name, ADDS, false, &dir) == 0)
            (void)remove_name(f, dir.ino, list->upload_name);
        if (find_half(f, name, FREES, false, &dir) == 0)
            (void)remove_name(f, dir.ino, name + HEX_LEN + 1);
    }
}
