/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The users of sim-custody. One changes files, takes snapshots and uses the trash, and tells the oracle about it. Another reads on a second
 * client. After the faults, a third reads everything that is protected, and overwrites the blocks that are lost.
 */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "sim/programs/custody.h"

/* Only the first SPAN blocks of each chunk are used. A write of LARGE_MIN blocks bypasses the journal, and SMALL_MAX blocks are packed. */
enum { SPAN = 48, LARGE_MIN = 32, SMALL_MAX = 6, FIRST_FILES = 10, FIRST_DELETED = 3, FIRST_TURNS = 6, SNAPSHOTS_TAKEN_MAX = 6 };
enum { BULK_CHUNKS = 3 }; /* for each node */

/* The file in a snapshot or, if that is NULL, in the directory. */
struct target {
    struct oracle_file *file;
    const struct oracle_snapshot *snapshot;
    const struct oracle_image *image;
    struct tc_file *handle;
};

static uint32_t below(struct actor *a, uint32_t n)
{
    ASSERT(n > 0);
    return (uint32_t)sim_below(&a->rng, n);
}

static void require(struct actor *a, int status, const char *what)
{
    if (status < 0)
        cluster_fail(a->c, "%s: %s", what, tc_error_name(status));
}

void custody_prepare(struct actor *a)
{
    struct custody *k = a->arg;
    int r;

    require(a, a_make(a, tc_client_root(a->cl->tc), "d", S_IFDIR | 0755, true), "creating the directory");
    k->options.dir = a->ino;
    require(a, a_sync(a), "syncing the directory");
    /* The leader cannot raise the feature level before it has heard from every server of the new cluster. */
    while ((r = a_schedule(a, k->options.dir, &(struct schedule){.hourly = k->options.hourly})) == -TC_E_OPNOTSUPP)
        actor_sleep(a, 100 * NS_PER_MS);
    require(a, r, "setting the schedule");
}

/* ---- changes ---- */

enum change { WRITE, PUNCH, TRUNCATE };

static int write_versions(struct actor *a, struct oracle_file *f, struct tc_file *handle, uint32_t first, uint32_t count, uint16_t *out)
{
    static uint8_t data[SPAN * BLOCK_SIZE];
    struct custody *k = a->arg;

    ASSERT(count <= SPAN);
    for (uint32_t i = 0; i < count; i++) {
        const struct oracle_version *v = oracle_version_new(k->o, f, first + i);

        out[i] = v->id;
        memcpy(data + (size_t)i * BLOCK_SIZE, v->data, BLOCK_SIZE);
    }
    cluster_log(a->c, "user: versions %u to %u go to %s from block %u", out[0], out[count - 1], f->name, first);
    return a_write(a, handle, data, (size_t)count * BLOCK_SIZE, (uint64_t)first * BLOCK_SIZE, false);
}

static int change(struct actor *a, struct oracle_file *f, enum change how, uint32_t first, uint32_t count)
{
    struct custody *k = a->arg;
    uint16_t versions[SPAN] = {0};
    struct tc_file *handle;
    int r = a_open(a, f->ino, TC_OPEN_WRITE, &handle);

    if (r < 0)
        return r;
    oracle_change_begin(k->o, f, first, count);
    if (how == WRITE)
        r = write_versions(a, f, handle, first, count, versions);
    else if (how == PUNCH)
        r = a_punch(a, handle, (uint64_t)first * BLOCK_SIZE, (uint64_t)count * BLOCK_SIZE);
    else
        r = a_truncate(a, f->ino, (uint64_t)first * BLOCK_SIZE);
    if (r == 0)
        r = a_fsync(a, handle);
    oracle_change_end(k->o, f, first, count, how == WRITE ? versions : NULL, r);
    tc_release(a->cl->tc, handle);
    return r;
}

/* While faults strike, a change may fail. The oracle then no longer judges its blocks. */
static void try_change(struct actor *a, struct oracle_file *f, enum change how, uint32_t first, uint32_t count)
{
    int r = change(a, f, how, first, count);

    require(a, r == -TC_E_IO || r == -TC_E_DAMAGED || r == -TC_E_NOSPC ? 0 : r, "changing a file");
}

static void create(struct actor *a, bool large)
{
    struct custody *k = a->arg;
    struct oracle_file *f;
    char name[ORACLE_NAME_BYTES];
    uint64_t ino;

    if (k->o->n_files == ORACLE_FILES)
        return;
    (void)snprintf(name, sizeof name, "f%u", k->o->n_files);
    require(a, a_make(a, k->options.dir, name, S_IFREG | 0644, true), "creating a file");
    ino = a->ino;
    require(a, a_sync(a), "syncing a new file");
    f = oracle_file_new(k->o, ino, name);
    try_change(a, f, WRITE, 0, large ? LARGE_MIN + below(a, SPAN - LARGE_MIN) : 1 + below(a, SMALL_MAX));
    if (large && below(a, 3) == 0) {
        const uint32_t count = 1 + below(a, SPAN / 2);

        try_change(a, f, WRITE, BLOCKS_PER_CHUNK + below(a, SPAN / 2), count);
    }
}

static void delete(struct actor *a, struct oracle_file *f)
{
    struct custody *k = a->arg;

    oracle_delete_begin(k->o, f);
    require(a, a_unlink(a, k->options.dir, f->name, false), "deleting a file");
    require(a, a_sync(a), "syncing a deletion");
    oracle_delete_end(k->o, f);
}

static void restore(struct actor *a, struct oracle_file *f)
{
    struct custody *k = a->arg;
    int r;

    oracle_restore_begin(f);
    r = a_restore(a, k->options.dir, f->name, k->options.dir, f->name);
    require(a, f->state == FILE_GONE ? 0 : r, "restoring a file");
    k->tally[TALLY_RESTORED] += r == 0;
}

static void take_snapshot(struct actor *a)
{
    struct custody *k = a->arg;
    char name[ORACLE_NAME_BYTES];
    int r;

    if (k->n_snapshots == SNAPSHOTS_TAKEN_MAX)
        return;
    (void)snprintf(name, sizeof name, "s%u", k->n_snapshots++);
    oracle_snapshot_begin(k->o, name);
    r = a_snapshot(a, k->options.dir, name);
    if (r == 0)
        oracle_snapshot_end(k->o);
    require(a, r == -TC_E_BUSY ? 0 : r, "taking a snapshot");
}

static void delete_snapshot(struct actor *a)
{
    struct custody *k = a->arg;
    struct oracle_snapshot *s = k->o->n_snapshots ? &k->o->snapshots[below(a, k->o->n_snapshots)] : NULL;

    if (!s || s->gone || s->scheduled)
        return;
    oracle_snapshot_release(k->o, s);
    require(a, a_snapshot_remove(a, k->options.dir, s->name), "deleting a snapshot");
}

/* A file is never truncated to zero, because that would leave a previous version in the trash, which the oracle does not model. */
static void modify(struct actor *a, struct oracle_file *f)
{
    const struct oracle_chunk *chunk = &f->chunks[f->chunks[1].blocks ? below(a, ORACLE_CHUNKS) : 0];
    uint32_t start = below(a, MAX(chunk->blocks, 1U)), first = chunk->id.index * BLOCKS_PER_CHUNK + start;
    uint32_t count = 1 + below(a, MIN(SPAN - start, below(a, 4) ? SMALL_MAX : SPAN));
    uint32_t what = below(a, 6);

    if (what == 0)
        try_change(a, f, TRUNCATE, first + 1, ORACLE_BLOCKS - first - 1);
    else
        try_change(a, f, what == 1 ? PUNCH : WRITE, first, count);
}

static void take_turn(struct actor *a)
{
    struct custody *k = a->arg;
    struct oracle_file *f = k->o->files[below(a, k->o->n_files)];
    uint32_t what = below(a, 20);

    if (what < 2)
        take_snapshot(a);
    else if (what == 2)
        delete_snapshot(a);
    else if (what < 5 && f->state == FILE_LIVE)
        delete(a, f);
    else if (what < 7 && f->state == FILE_TRASHED)
        restore(a, f);
    else if (what < 9 && !k->no_data)
        create(a, below(a, 3) == 0);
    else if (f->state == FILE_LIVE && !k->no_data)
        modify(a, f);
}

/* Writes so much that every node gets more than its margin (PROTOCOL 6.13). The oracle does not follow this file's blocks. */
static void write_bulk(struct actor *a)
{
    static uint8_t data[CHUNK_SIZE];
    struct custody *k = a->arg;
    struct tc_file *handle;
    int r = 0;

    memset(data, 0xff, sizeof data);
    require(a, a_make(a, tc_client_root(a->cl->tc), "bulk", S_IFREG | 0644, true), "creating a large file");
    if (a->c->failed || a_open(a, a->ino, TC_OPEN_WRITE, &handle) < 0)
        return;
    oracle_write_begin(k->o);
    for (uint64_t i = 0; i < BULK_CHUNKS * a->c->opt.n_store / a->c->opt.n && r == 0; i++)
        r = a_write(a, handle, data, sizeof data, i * CHUNK_SIZE, false);
    if (r == 0)
        r = a_fsync(a, handle);
    oracle_write_end(k->o);
    tc_release(a->cl->tc, handle);
    require(a, r == -TC_E_IO || r == -TC_E_NOSPC ? 0 : r, "writing a large file");
}

void custody_write(struct actor *a)
{
    struct custody *k = a->arg;

    for (unsigned i = 0; i < FIRST_FILES && !a->c->failed; i++)
        create(a, i < FIRST_DELETED || i % 2);
    for (unsigned i = 0; i < FIRST_DELETED && !a->c->failed; i++)
        delete(a, k->o->files[i]);
    for (unsigned i = 0; i < FIRST_TURNS && !a->c->failed; i++)
        take_turn(a);
    k->loaded = true;
    while (!k->finished && !a->c->failed) {
        if (k->bulk && below(a, 8) == 0) {
            k->bulk = false;
            write_bulk(a);
        }
        if (!k->paused)
            take_turn(a);
        actor_sleep(a, (50 + below(a, 700)) * NS_PER_MS);
    }
}

/* ---- reads ---- */

static bool is_protected(const struct target *t)
{
    return t->snapshot ? !t->snapshot->gone : t->file->state == FILE_LIVE;
}

static int target_open(struct actor *a, struct target *t)
{
    struct custody *k = a->arg;
    int r = t->snapshot ? a_lookup(a, INO_VIEW | k->options.dir, t->snapshot->name) : 0;

    if (r == 0)
        r = a_lookup(a, t->snapshot ? a->ino : k->options.dir, t->file->name);
    if (r == 0)
        r = a_open(a, a->ino, TC_OPEN_READ, &t->handle);
    return r;
}

static void fail_block(struct actor *a, const struct target *t, uint32_t block, enum oracle_verdict verdict, const char *what)
{
    struct oracle *o = ((struct custody *)a->arg)->o;
    uint16_t id = t->image->versions[block];

    oracle_fail(o, verdict, "block %u of %s in %s gives %s; expected %s", block, t->file->name,
                t->snapshot ? t->snapshot->name : "the directory", what,
                id == VERSION_HOLE || id == VERSION_UNSURE ? "a hole" : oracle_describe(o, o->versions[id]));
}

/* Reads blocks, and compares those that no user has changed in the meantime. What lies beyond the end of the file counts as a hole. */
static int read_and_compare(struct actor *a, const struct target *t, uint32_t first, uint32_t count)
{
    static const uint8_t zeros[BLOCK_SIZE];
    struct custody *k = a->arg;
    uint32_t known = k->o->n_versions;
    uint16_t before[SPAN];
    int r;

    memcpy(before, &t->image->versions[first], count * sizeof *before);
    r = a_read(a, t->handle, (uint64_t)first * BLOCK_SIZE, (size_t)count * BLOCK_SIZE);
    for (uint32_t i = 0; i < count && r == 0 && is_protected(t); i++) {
        const uint8_t *got = (size_t)(i + 1) * BLOCK_SIZE <= a->len ? a->data + (size_t)i * BLOCK_SIZE : zeros;
        const struct oracle_version *found = oracle_identify(k->o, got);
        uint16_t id = before[i];
        char what[32];

        if (id == VERSION_UNSURE || id != t->image->versions[first + i] || (found && found->id > known && !t->snapshot))
            continue;
        if (id == VERSION_HOLE ? memcmp(got, zeros, BLOCK_SIZE) == 0 : found && found->id == id) {
            k->tally[TALLY_VERIFIED] += id != VERSION_HOLE;
            continue;
        }
        (void)snprintf(what, sizeof what, "version %u", found ? found->id : 0);
        fail_block(a, t, first + i, VERDICT_WRONG_DATA, found ? what : memcmp(got, zeros, BLOCK_SIZE) == 0 ? "zeros" : "garbage");
    }
    return r;
}

static struct target target_of(struct oracle *o, const struct oracle_snapshot *s, uint32_t file)
{
    return (struct target){.file = o->files[file], .snapshot = s, .image = s ? s->images[file] : &o->files[file]->image};
}

/* While faults strike, a read may fail, but it must never return wrong data. */
void custody_read(struct actor *a)
{
    struct custody *k = a->arg;

    for (; !k->finished && !a->c->failed; actor_sleep(a, (50 + below(a, 500)) * NS_PER_MS)) {
        const struct oracle_snapshot *s = k->o->n_snapshots && below(a, 3) == 0 ? &k->o->snapshots[below(a, k->o->n_snapshots)] : NULL;
        struct target t = target_of(k->o, s, below(a, k->o->n_files));

        if (!t.image || !is_protected(&t) || target_open(a, &t) < 0)
            continue;
        (void)read_and_compare(a, &t, t.file->chunks[1].blocks && below(a, 2) ? BLOCKS_PER_CHUNK : 0, SPAN);
        tc_release(a->cl->tc, t.handle);
    }
}

/* ---- after the faults ---- */

static enum oracle_fate fate_of(const struct oracle *o, const struct target *t, uint32_t block)
{
    uint16_t id = t->image->versions[block];

    if (id == VERSION_UNSURE)
        return FATE_DOUBTFUL;
    if (id == VERSION_HOLE)
        return oracle_holes_doubtful(&t->file->chunks[block / BLOCKS_PER_CHUNK]) ? FATE_DOUBTFUL : FATE_READABLE;
    return oracle_fate(o, o->versions[id]);
}

/* Reads a run of blocks that have the same fate. If they are lost, it overwrites them. */
static void verify_run(struct actor *a, const struct target *t, uint32_t first, uint32_t count, enum oracle_fate fate)
{
    struct custody *k = a->arg;
    int r = read_and_compare(a, t, first, count);

    if (r == 0 || !is_protected(t))
        return;
    if (fate == FATE_READABLE || r != -TC_E_DAMAGED) {
        char what[64];

        (void)snprintf(what, sizeof what, "%s in a read of %u blocks", tc_error_name(r), count);
        fail_block(a, t, first, VERDICT_UNREADABLE, what);
        return;
    }
    k->tally[fate == FATE_LOST ? TALLY_LOST : TALLY_DOUBTFUL] += count;
    if (t->snapshot || a->c->failed)
        return;
    r = change(a, t->file, WRITE, first, count);
    if (r == 0)
        r = read_and_compare(a, t, first, count);
    if (r < 0)
        oracle_fail(k->o, VERDICT_OVERWRITE_FAILS, "%u lost blocks of %s from %u: %s", count, t->file->name, first, tc_error_name(r));
    k->tally[TALLY_OVERWRITTEN] += count;
}

static void verify_file(struct actor *a, struct target t)
{
    struct custody *k = a->arg;
    int r;

    if (!t.image || !is_protected(&t) || a->c->failed)
        return;
    r = target_open(a, &t);
    if (r < 0) {
        if (is_protected(&t))
            fail_block(a, &t, 0, VERDICT_UNREADABLE, tc_error_name(r));
        return;
    }
    for (const struct oracle_chunk *chunk = t.file->chunks; chunk < t.file->chunks + ORACLE_CHUNKS; chunk++) {
        uint32_t first = chunk->id.index * BLOCKS_PER_CHUNK, end = first + chunk->blocks;

        for (uint32_t count = 1; first < end && !a->c->failed; first += count) {
            enum oracle_fate fate = fate_of(k->o, &t, first);

            for (count = 1; first + count < end && fate_of(k->o, &t, first + count) == fate;)
                count++;
            verify_run(a, &t, first, count, fate);
        }
    }
    tc_release(a->cl->tc, t.handle);
}

/* Snapshots are read last, so that they also show whether overwriting lost blocks has harmed them. */
void custody_verify(struct actor *a)
{
    struct oracle *o = ((struct custody *)a->arg)->o;

    for (uint32_t i = 0; i < o->n_files; i++) {
        if (o->files[i]->state == FILE_TRASHED)
            restore(a, o->files[i]);
        verify_file(a, target_of(o, NULL, i));
    }
    for (uint32_t s = 0; s < o->n_snapshots; s++) {
        for (uint32_t i = 0; i < o->n_files; i++)
            verify_file(a, target_of(o, &o->snapshots[s], i));
    }
}
