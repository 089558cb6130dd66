/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides when lifecycle rules are applied, and by which gateway. Every hour, a gateway looks at the buckets in the home directories of
 * its S3 keys that may write. Objects become due only at midnight UTC, so one sweep a day is enough for a bucket whose rules are unchanged.
 *
 * The gateways share that work through the file /.tercet/lifecycle/INODE of each bucket. The one that sweeps holds a lock on it, and at
 * the end records the day and a checksum of the rules there. This only saves work: if the file cannot be created, for example because the
 * disks are full, the bucket is swept anyway.
 *
 * The same rounds seal older settings (buckets/origin.h), and close the private objects of public buckets (buckets/modes.h).
 */
#include <inttypes.h>

#include "common/base/log.h"
#include "gateway/files/cleanup.h"
#include "gateway/home.h"
#include "gateway/s3/buckets/modes.h"
#include "gateway/s3/lifecycle/lifecycle.h"
#include "gateway/s3/protocol/crc.h"
#include "pathfs/walk.h"

#define CLAIMS_DIR "lifecycle"
#define SWEPT "user.tercet.swept"
#define CLAIM_KEPT_MS (7 * S3_DAY_MS)
#define ROUNDS_PER_DAY 24
#define PAGE 128

/* ---- Sharing the work ---- */

static int set_lock(struct fiber *f, struct tc_file *file, enum lock_type type)
{
    const struct file_lock lock = {.owner = 1, .end = LOCK_END, .family = LOCK_FLOCK, .type = (uint8_t)type};

    return PATHFS_CALL(f, tc_lock, file, &lock, false, pathfs_on_status);
}

static void unlock(struct fiber *f, void *file)
{
    (void)set_lock(f, file, LOCK_UNLOCK);
}

static bool was_swept(struct fiber *f, uint64_t claim, const char *sweep)
{
    struct wire_str last;

    return pathfs_getxattr(f, claim, SWEPT, &last) == 0 && strcmp(last.p, sweep) == 0;
}

/* Returns false if another gateway is sweeping the bucket, or if @sweep has been done. Otherwise @ret_claim is the locked file, or 0. */
static bool claim(struct fiber *f, uint64_t bucket, const char *suffix, const char *sweep, uint64_t *ret_claim)
{
    const char *name = fiber_own(f, tc_asprintf("%" PRIu64 "%s", bucket, suffix));
    struct tc_file *file = NULL;
    struct node dir, node = {0};
    int r = pathfs_private_dir(f, CLAIMS_DIR, true, &dir);

    r = r < 0 ? r : pathfs_lookup(f, 0, dir.ino, name, &node);
    if (r == -TC_E_NOENT)
        r = pathfs_make(f, dir.ino, name, S_IFREG | 0600, NULL, (struct tc_cred){0}, &node);
    if (r == 0 && was_swept(f, node.ino, sweep))
        return false;
    r = r < 0 ? r : pathfs_open(f, node.ino, TC_OPEN_READ, &file, NULL);
    r = r < 0 ? r : set_lock(f, file, LOCK_EXCLUSIVE);
    *ret_claim = r == 0 ? node.ino : 0;
    if (r < 0)
        return r != -TC_E_EXIST && r != -TC_E_AGAIN;
    fiber_defer(f, unlock, file);
    return !was_swept(f, node.ino, sweep);
}

/* Deletes the files of buckets that no longer exist or have no rules. */
static void delete_old_claims(struct fiber *f)
{
    const struct pathfs_entry *entry;
    struct pathfs_dir *d;
    struct node dir;

    if (pathfs_private_dir(f, CLAIMS_DIR, false, &dir) < 0)
        return;
    d = pathfs_dir_open(f, dir.ino, PAGE);
    d->attributes = true;
    while (pathfs_dir_next(f, d, &entry) > 0) {
        if (entry->node.ino && entry->node.ctime / NS_PER_MS + CLAIM_KEPT_MS < cleanup_time(f) / NS_PER_MS)
            (void)pathfs_unlink(f, (struct pathfs_name){.dir = dir.ino, .name = entry->name}, false, (struct pathfs_user){0});
    }
}

/* ---- One bucket ---- */

/*
 * Whether @path, which starts at the root of the filesystem, may be in the copy of a mirror. That is the directory "tree" next to
 * "state/status.json". The rules there were copied from the source, and the mirror will repeat the source's deletions.
 */
static bool is_mirrored(struct fiber *f, const char *path)
{
    const struct node root = {.ino = INO_ROOT, .mode = S_IFDIR | 0755};

    for (const char *at = strstr(path, "/tree/"); at; at = strstr(at + 1, "/tree/")) {
        const char *status_file = fiber_own(f, tc_asprintf("%.*s/state/status.json", (int)(at - path), path));
        struct pathfs_path p;
        int r = pathfs_resolve(f, &root, status_file, &(struct pathfs_how){0}, &p);

        if (r == 0 || failure_is_temporary(r))
            return true;
    }
    return false;
}

static void report(const struct s3_expiry *e, const char *path, int status, uint64_t ns)
{
#define COUNTS "bucket=%s examined=%" PRIu64 " expired=%" PRIu64 " uploads_aborted=%" PRIu64 " failed=%" PRIu64 " seconds=%.1f"
    double seconds = (double)ns / NS_PER_S;

    if (status == 0)
        LOG_INFO("gateway", "applied the lifecycle rules of a bucket", COUNTS, path, e->examined, e->expired, e->aborted, e->failed,
                 seconds);
    else
        LOG_INFO("gateway", "stopped applying the lifecycle rules of a bucket", COUNTS " reason=\"%s\"", path, e->examined, e->expired,
                 e->aborted, e->failed, seconds, status == -TC_E_CHANGED ? "the bucket or its rules changed" : s3_expiry_error(status));
}

static void sweep_bucket(struct fiber *f, struct s3_expiry *e, const char *path)
{
    const char *text = e->configuration->text, *shown = fiber_own(f, s3_url_encode(path, true));
    const char *sweep = fiber_own(f, tc_asprintf("%" PRIu64 " %016" PRIx64, e->now_ms / e->day_ms * e->day_ms,
                                                 s3_crc_add(S3_CRC_64_NVME, 0, text, strlen(text))));
    uint64_t claimed = 0, began = env_now(f->env);
    int status = 0;

    if (!claim(f, e->bucket, "", sweep, &claimed))
        return;
    if (e->configuration->problem) {
        LOG_WARN("gateway", "the lifecycle configuration of a bucket is invalid and has no effect; set it again", "bucket=%s reason=\"%s\"",
                 shown, e->configuration->problem);
        e->s3->lifecycle.failures++;
    } else {
        status = s3_expire_bucket(f, e);
        report(e, shown, status, env_now(f->env) - began);
        e->s3->lifecycle.sweeps += status == 0;
    }
    if (status == 0 && !e->temporary && claimed)
        (void)pathfs_setxattr(f, claimed, SWEPT, wire_str_of(sweep), 0);
}

/* They may be older than the bucket's ACL, have been moved there on a mount, or come from a gateway of release 0.3.0. */
static void close_private_objects(struct fiber *f, const struct s3_expiry *e, const struct s3_bucket *b)
{
    const char *acl, *day = fiber_own(f, tc_asprintf("%" PRIu64, e->now_ms / e->day_ms * e->day_ms));
    uint64_t claimed = 0;
    int status;

    if (s3_own_setting_get(f, e->s3, b, S3_SETTING_ACL, &acl) != 0 || !acl || !claim(f, e->bucket, ".modes", day, &claimed))
        return;
    status = s3_modes_close_all(f, e->s3, b->dir, UINT64_MAX);
    if (status == 0 && claimed)
        (void)pathfs_setxattr(f, claimed, SWEPT, wire_str_of(day), 0);
    if (status != 0 && !pathfs_of(f)->stopping)
        LOG_WARN("gateway", "cannot restrict the modes of the private objects in a public bucket; trying again in an hour",
                 "bucket=%s error=\"%s\"", (char *)fiber_own(f, s3_url_encode(b->name, false)), s3_expiry_error(status));
}

static void visit_bucket(struct fiber *f, struct s3 *s3, const struct s3_bucket *b)
{
    struct s3_expiry e = {.s3 = s3, .user = b->user, .name = b->name, .bucket = b->dir->ino, .day_ms = s3->lifecycle.day_ms,
                          .versioned = b->dir->versioning != 0, .now_ms = cleanup_time(f) / NS_PER_MS};
    const char *path = s3_bucket_path(f, s3, b);

    if (is_mirrored(f, path))
        return;
    (void)s3_origins_update(f, s3, b); /* The next round tries again. */
    if (s3_lifecycle_get(f, s3, b, &e.configuration) == 0 && e.configuration)
        sweep_bucket(f, &e, path);
    close_private_objects(f, &e, b);
}

static void sweep_home(struct fiber *f, struct s3 *s3, const struct user *user)
{
    const struct pathfs_entry *entry;
    struct pathfs_dir *d;
    struct node home, dir;

    if (home_find(f, user, &home) < 0 || ino_is_view(home.ino))
        return;
    d = pathfs_dir_open(f, home.ino, PAGE);
    for (size_t mark = fiber_mark(f); !pathfs_of(f)->stopping && pathfs_dir_next(f, d, &entry) > 0; fiber_release(f, mark)) {
        if (S_ISDIR(entry->mode) && s3_bucket_name_visible(entry->name) && pathfs_lookup(f, home.ino, home.ino, entry->name, &dir) == 0 &&
            S_ISDIR(dir.mode) && dir.xattrs > 0)
            visit_bucket(f, s3, &(struct s3_bucket){user, entry->name, &dir});
    }
}

/* ---- Rounds ---- */

struct home {
    const char *text;
    const struct user *key;
};

static int by_text(const void *a, const void *b)
{
    return strcmp(((const struct home *)a)->text, ((const struct home *)b)->text);
}

/*
 * The sweeper has the role of a reader, so that it does not create a home directory that is missing. It has the uid and gid of a key, so
 * that it prunes the directories which that key would prune.
 */
static void sweep_homes(struct fiber *f, struct s3 *s3)
{
    static char name[] = S3_LIFECYCLE_USER;
    const struct users *users = login_users(s3->login);
    struct home *homes = fiber_alloc(f, (users->n + 1) * sizeof *homes, NULL);
    size_t n = 0;

    for (unsigned i = 0; i < users->n; i++) {
        struct user *key = users->list[i];

        if (key->role < ROLE_UPLOAD || !hash_s3_secret(key->hash))
            continue;
        user_hold(f, key);
        homes[n++] = (struct home){fiber_own(f, path_text(&key->root)), key};
    }
    qsort(homes, n, sizeof *homes, by_text);
    for (size_t i = 0, mark = fiber_mark(f); i < n && !pathfs_of(f)->stopping; i++, fiber_release(f, mark)) {
        const struct user *key = homes[i].key;
        const struct user sweeper = {.name = name, .role = ROLE_READ, .root = key->root, .mapped = key->mapped, .uid = key->uid,
                                     .gid = key->gid};

        if (i == 0 || by_text(&homes[i - 1], &homes[i]) != 0)
            sweep_home(f, s3, &sweeper);
    }
}

static int run_round(struct fiber *f, void *arg)
{
    struct s3 *s3 = arg;
    struct env *env = f->env;

    if (!(files_limits(s3->files) & KEY_NO_WRITE) && tc_client_level(pathfs_of(f)->client) >= LEVEL_EXPECT) {
        sweep_homes(f, s3);
        delete_old_claims(f);
    }
    if (!pathfs_of(f)->stopping)
        env_timer_set(env, &s3->lifecycle.timer, env_now(env) + s3->lifecycle.day_ms * NS_PER_MS / ROUNDS_PER_DAY);
    return 0;
}

static void on_timer(struct env_timer *t)
{
    struct s3 *s3 = container_of(t, struct s3, lifecycle.timer);

    if (!s3->files->fs.stopping && pathfs_start(&s3->files->fs, run_round, s3) < 0)
        env_timer_set(s3->files->fs.env, t, env_now(s3->files->fs.env) + NS_PER_S);
}

void s3_lifecycle_start(struct s3 *s3, const char *root, uint64_t day_ms)
{
    s3->lifecycle.root = root;
    s3->lifecycle.day_ms = day_ms;
    s3->lifecycle.timer.fn = on_timer;
    on_timer(&s3->lifecycle.timer);
}
