/* SPDX-License-Identifier: Apache-2.0 */
/* The user of sim-life, who writes, deletes and checks files, and remembers what each must contain (see life.h). */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/wire/messages/retention.h"
#include "sim/actor.h"
#include "sim/programs/life.h"

enum { FILES_MAX = 4096 };
#define STEP_MS 50u
#define JOB_MS 120000u

static struct {
    struct file {
        uint64_t ino, dir;
        size_t chunk_bytes; /* 0: it is deleted, or was never synced */
        bool may_be_lost, unreadable;
    } files[FILES_MAX];
    unsigned n_files, oldest, oldest_trashed;
    size_t chunk_bytes; /* of the next file */
    enum life_kind kind;
    uint64_t vault; /* a write-once directory */
    uint64_t to_delete;
    struct file *chosen;
    int (*job)(struct actor *a); /* NULL: the user is idle */
    int status;
} user;

static const uint8_t *content(unsigned file, unsigned chunk)
{
    static uint8_t data[DENSE_BYTES];

    memset(data, (int)(1 + (file * FILE_CHUNKS + chunk) % 251), sizeof data);
    return data;
}

static uint64_t offset_of(unsigned chunk)
{
    return (uint64_t)chunk * CHUNK_SIZE + CHUNK_SIZE / 2;
}

static const char *name_of(const struct file *f)
{
    static char name[16];

    snprintf(name, sizeof name, "%u", (unsigned)(f - user.files));
    return name;
}

static struct file *file_of(uint64_t ino)
{
    for (struct file *f = user.files; f < user.files + user.n_files; f++) {
        if (f->ino == ino)
            return f;
    }
    return NULL;
}

/* ---- jobs ---- */

static int make_vault(struct actor *a)
{
    int r = user.vault ? 0 : a_make(a, tc_client_root(a->cl->tc), "vault", S_IFDIR | 0755, true);

    if (user.vault || r < 0)
        return r;
    user.vault = a->ino;
    r = a_sync(a);
    return r < 0 ? r : a_leader_request(a, MSG_RETENTION, &(struct retention_req){.op = RETENTION_WRITE_ONCE, .ino = user.vault,
                                                                                  .mode = RETAIN_GOVERNANCE, .keep_s = 86400, .idle_s = 3600});
}

static int give_kind(struct actor *a, struct file *file)
{
    int r = 0;

    if (user.kind == FILE_LOCKED)
        return a_leader_request(a, MSG_RETENTION, &(struct retention_req){.op = RETENTION_DEFAULT, .ino = file->ino});
    if (user.kind == FILE_IN_SNAPSHOT)
        r = a_snapshot(a, file->dir, name_of(file));
    if (user.kind == FILE_IN_TRASH && (r = a_unlink(a, file->dir, name_of(file), false)) == 0)
        file->chunk_bytes = 0;
    return r < 0 || user.kind == FILE_ORDINARY ? r : a_sync(a);
}

static int write_file(struct actor *a)
{
    const unsigned i = user.n_files++;
    struct file *file = &user.files[i];
    struct tc_file *f;
    int r = user.kind == FILE_LOCKED ? make_vault(a) : 0;

    ASSERT(i < FILES_MAX);
    file->dir = user.kind == FILE_LOCKED ? user.vault : tc_client_root(a->cl->tc);
    r = r < 0 ? r : a_make(a, file->dir, name_of(file), S_IFREG | 0644, true);
    if (r < 0)
        return r;
    file->ino = a->ino;
    if ((r = a_open(a, a->ino, TC_OPEN_WRITE, &f)) < 0)
        return r;
    for (unsigned k = 0; k < FILE_CHUNKS && r == 0; k++)
        r = a_write(a, f, content(i, k), user.chunk_bytes, offset_of(k), false);
    if (r == 0)
        r = a_fsync(a, f);
    tc_release(a->cl->tc, f);
    file->chunk_bytes = r == 0 ? user.chunk_bytes : 0;
    return r < 0 ? r : give_kind(a, file);
}

static int delete_files(struct actor *a)
{
    int r = 0;

    for (; user.to_delete && user.oldest < user.n_files && r == 0; user.oldest++) {
        struct file *f = &user.files[user.oldest];

        r = f->dir == user.vault ? 0 : a_unlink(a, f->dir, name_of(f), false);
        r = r == -TC_E_NOENT && !f->chunk_bytes ? 0 : r;
        if (f->dir == user.vault)
            continue;
        user.to_delete -= MIN(user.to_delete, (uint64_t)f->chunk_bytes * FILE_CHUNKS);
        f->chunk_bytes = 0;
    }
    return r;
}

static int empty_trash(struct actor *a)
{
    int r = 0;

    for (; user.oldest_trashed < user.oldest && (r == 0 || r == -TC_E_NOENT); user.oldest_trashed++)
        r = a_drop(a, tc_client_root(a->cl->tc), name_of(&user.files[user.oldest_trashed]));
    return r;
}

static int discard(struct actor *a)
{
    struct file *f = user.chosen;
    int r = f->chunk_bytes ? a_unlink(a, f->dir, name_of(f), false) : 0;

    if (f->dir == user.vault)
        return r == -TC_E_PERM ? 0 : -TC_E_INVAL; /* The lock must hold. */
    f->chunk_bytes = 0;
    r = r < 0 ? r : a_sync(a);
    return r < 0 ? r : a_drop(a, f->dir, name_of(f));
}

static int read_file(struct actor *a, struct file *file)
{
    struct tc_file *f;
    int r = a_open(a, file->ino, TC_OPEN_READ, &f);

    if (r < 0)
        return r;
    file->unreadable = false;
    for (unsigned k = 0; k < FILE_CHUNKS && r == 0; k++) {
        r = a_read(a, f, offset_of(k), file->chunk_bytes);
        if (r == 0 && (a->len != file->chunk_bytes || memcmp(a->data, content((unsigned)(file - user.files), k), a->len) != 0))
            cluster_fail(a->c, "chunk %u of the file %s has other contents", k, name_of(file));
        if ((r == -TC_E_DAMAGED || r == -TC_E_IO) && file->may_be_lost) {
            file->unreadable = true;
            r = 0;
        }
    }
    tc_release(a->cl->tc, f);
    return r;
}

static int read_files(struct actor *a)
{
    int r = 0;

    for (struct file *f = user.files; f < user.files + user.n_files && r == 0; f++)
        r = f->chunk_bytes ? read_file(a, f) : 0;
    return r;
}

static int make_long_link(struct actor *a)
{
    char name[32], target[3000] = "";

    snprintf(name, sizeof name, "link-%" PRIu64, sim_now(a->c->s));
    memset(target, 'x', sizeof target - 1);
    return a_symlink(a, tc_client_root(a->cl->tc), name, target) < 0 ? 0 : a_sync(a);
}

void life_user_main(struct actor *a)
{
    while (actor_ready(a)) {
        if (user.job)
            user.status = user.job(a);
        user.job = NULL;
        actor_sleep(a, STEP_MS * NS_PER_MS);
    }
}

/* Returns the job's status. Any error but @allowed fails the run. */
static int perform(struct life_story *l, int (*job)(struct actor *a), int allowed, const char *what)
{
    for (unsigned ms = 0; user.job && ms < JOB_MS; ms += STEP_MS)
        life_wait(l, STEP_MS);
    user.job = user.job ? user.job : job;
    for (unsigned ms = 0; user.job && ms < JOB_MS; ms += STEP_MS)
        life_wait(l, STEP_MS);
    if (user.job || (user.status < 0 && user.status != allowed))
        cluster_fail(l->c, "%s: %s", what, user.job ? "it hangs" : tc_error_name(user.status));
    return l->c->failed ? -TC_E_IO : user.status;
}

/* ---- what the stories ask for ---- */

void life_make_long_link(void)
{
    user.job = user.job ? user.job : make_long_link;
}

int life_write_file(struct life_story *l, size_t chunk_bytes, int allowed)
{
    user.chunk_bytes = chunk_bytes;
    user.kind = FILE_ORDINARY;
    return perform(l, write_file, allowed, "writing a file");
}

uint64_t life_write_special(struct life_story *l, enum life_kind kind)
{
    user.chunk_bytes = DENSE_BYTES;
    user.kind = kind;
    (void)perform(l, write_file, 0, "writing a file");
    return user.files[user.n_files - 1].ino;
}

unsigned life_files_written(void)
{
    return user.n_files;
}

unsigned life_files_kept(void)
{
    unsigned n = 0;

    for (const struct file *f = user.files; f < user.files + user.n_files; f++)
        n += f->chunk_bytes != 0;
    return n;
}

void life_delete(struct life_story *l, uint64_t bytes)
{
    user.to_delete = bytes;
    (void)perform(l, delete_files, 0, "deleting files");
}

void life_empty_trash(struct life_story *l)
{
    (void)perform(l, empty_trash, -TC_E_NOENT, "emptying the trash");
}

void life_discard(struct life_story *l, uint64_t ino)
{
    user.chosen = file_of(ino);
    ASSERT(user.chosen);
    (void)perform(l, discard, -TC_E_NOENT, "deleting a damaged file");
}

void life_may_lose_file(uint64_t ino)
{
    for (struct file *f = user.files; f < user.files + user.n_files; f++)
        f->may_be_lost = f->may_be_lost || !ino || f->ino == ino;
}

int life_read_backup(void *arg, uint64_t offset, uint8_t *bytes, size_t len)
{
    const struct file *f = file_of(*(const uint64_t *)arg);
    const unsigned chunk = (unsigned)(offset / CHUNK_SIZE);

    ASSERT(f && len == CHUNK_SIZE && offset % CHUNK_SIZE == 0);
    memset(bytes, 0, len);
    memcpy(bytes + offset_of(0), content((unsigned)(f - user.files), chunk), DENSE_BYTES);
    return 0;
}

static bool is_named(const struct damage_report *named, uint64_t ino)
{
    STATUS_FOREACH(f, named->files) {
        if (f->inode == ino)
            return true;
    }
    return false;
}

unsigned life_read_files(struct life_story *l, const struct damage_report *named)
{
    unsigned n = 0;

    (void)perform(l, read_files, 0, "reading the synced files");
    for (const struct file *f = user.files; f < user.files + user.n_files; f++) {
        n += f->chunk_bytes && f->unreadable;
        if (named && f->chunk_bytes && f->unreadable && !is_named(named, f->ino))
            cluster_fail(l->c, "the file %s is unreadable, but `tercet damaged` does not name it", name_of(f));
    }
    return n;
}
