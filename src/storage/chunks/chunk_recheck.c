/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads suspect blocks again (PROTOCOL 4.14). A loose cable or a controller's reset can make a read fail although the disk has the right
 * bytes, and there may be no other replica. A block that matches its checksum again is therefore revived.
 *
 * Any read that meets a suspect block first waits for this. A bad sector can take seconds to fail, so a chunk has one recheck at a time,
 * and the same generation gets the next only a second later, unless the read is a scrub's.
 */
#include "storage/chunks/chunk_impl.h"

#include "common/base/block_checksum.h"
#include "common/base/log.h"

struct suspect {
    uint32_t block;
    uint32_t owner;    /* the key generation of the chunk that has the block */
    uint32_t file_gen; /* and of the chunk whose file has the bytes */
    uint64_t file;
    struct block was;
    bool intact;
};

struct recheck {
    struct env_job job;
    struct chunk_store *cs;
    struct chunk *live;   /* referenced */
    struct chunk_key key; /* of the live chunk */
    void (*done)(void *arg);
    void *arg;
    uint32_t n;
    struct suspect suspects[];
};

static struct chunk_key with_gen(struct chunk_key key, uint32_t gen)
{
    key.gen = gen;
    return key;
}

static void revive(struct chunk_store *cs, struct chunk *c, uint32_t b)
{
    LOG_WARN("storage", "a block that was unreadable matches its checksum again; check the disk and its cables",
             "ino=%llu index=%u block=%u", (unsigned long long)c->key.ino, c->key.index, b);
    block_revive(cs, c, b);
    cs->repaired++;
    chunk_mark_dirty(cs, c);
    merge_kick(cs);
}

static void recheck_run(struct env_job *j)
{
    struct recheck *r = container_of(j, struct recheck, job);
    struct vfs_file *f = NULL;
    uint8_t data[BLOCK_SIZE];

    for (uint32_t i = 0; i < r->n; i++) {
        struct suspect *s = &r->suspects[i];

        if (i == 0 || s->file != s[-1].file) {
            struct chunk_key key = with_gen(r->key, s->file_gen);
            char path[512];

            if (f)
                vfs_close(TAKE(f));
            chunk_file_path(r->cs, &key, s->file, path, sizeof path);
            if (vfs_open(r->cs->vfs, path, VFS_RDWR, &f) == 0)
                vfs_uncache(f); /* The page cache may hold the bytes of the bad transfer. */
        }
        s->intact = f && vfs_pread(f, data, BLOCK_SIZE, (uint64_t)s->block * BLOCK_SIZE) == BLOCK_SIZE && block_sum(data) == s->was.sum;
    }
    if (f)
        vfs_close(f);
}

/* Describes block @b of @c, and returns whether it is a suspect whose bytes are in a file. */
static bool suspect_in_file(const struct chunk *live, const struct chunk *c, uint32_t b, struct suspect *out)
{
    const struct chunk *holder = block_is_lent(c, b) ? live : c;

    *out = (struct suspect){b, c->key.gen, holder->key.gen, holder->file, chunk_block_get(c, b), false};
    return block_is_suspect(c, b) && (block_is_lent(c, b) || block_in_own_file(c, b)) && holder->file;
}

/* The block may have been repaired, replaced or deleted during the read. */
static void take_result(struct chunk_store *cs, const struct chunk *live, const struct suspect *s)
{
    struct chunk_key key = with_gen(live->key, s->owner);
    struct suspect now;
    struct chunk *c;

    if (chunk_get(cs, &key, false, &c) < 0)
        return;
    c->recheck_at = env_now(cs->env) + RECHECK_NS;
    if (s->intact && suspect_in_file(live, c, s->block, &now) && now.file == s->file && now.was.vepoch == s->was.vepoch &&
        now.was.vseq == s->was.vseq)
        revive(cs, c, s->block);
    chunk_put(cs, c);
}

static void recheck_done(struct env_job *j)
{
    struct recheck *r = container_of(j, struct recheck, job);
    struct chunk_store *cs = r->cs;

    cs_job_done(cs, j);
    r->live->rechecking = false;
    for (uint32_t i = 0; i < r->n; i++)
        take_result(cs, r->live, &r->suspects[i]);
    chunk_audit(cs, r->live);
    chunk_put(cs, r->live);
    r->done(r->arg);
    free(r);
}

/* Rechecks a block of the index at once, and adds one of a file to @r. Returns whether it was a suspect that was due. */
static bool take(struct recheck *r, const struct chunk *live, uint32_t gen, uint32_t b, bool always)
{
    struct chunk_key key = with_gen(r->key, gen);
    uint8_t data[BLOCK_SIZE];
    struct chunk *c;
    bool suspect;

    if (chunk_get(r->cs, &key, false, &c) < 0)
        return false;
    suspect = block_is_suspect(c, b) && (always || block_in_index(c, b) || env_now(r->cs->env) >= c->recheck_at);
    if (suspect && suspect_in_file(live, c, b, &r->suspects[r->n]))
        r->n++;
    else if (suspect && block_in_index(c, b) && chunk_packed_read(r->cs, &key, b, data) == 0 && block_sum(data) == c->blocks[b].sum)
        revive(r->cs, c, b);
    chunk_put(r->cs, c);
    return suspect;
}

static bool may_be_suspect(const struct chunk_block *v)
{
    return v->kind == RUN_UNKNOWN && v->vepoch;
}

bool recheck_start(struct chunk_store *cs, const struct chunk_read *rd, bool always, void (*done)(void *arg), void *arg)
{
    struct chunk_key key = with_gen(rd->key, 0);
    struct recheck *r;
    struct chunk *live;
    uint32_t n = 0;
    bool any = false;

    if (all_zeros((const uint8_t *)rd->blocks, rd->count * sizeof(*rd->blocks)))
        return false;
    for (uint32_t i = 0; i < rd->count; i++)
        n += may_be_suspect(&rd->blocks[i]);
    if (!n || chunk_get(cs, &key, false, &live) < 0)
        return false;
    uncovered_restore(cs, live);
    if (!always && live->rechecking) {
        chunk_put(cs, live);
        return false;
    }
    r = tc_calloc(1, sizeof(*r) + n * sizeof(*r->suspects));
    *r = (struct recheck){.job = {.run = recheck_run, .done = recheck_done}, .cs = cs, .key = key, .done = done, .arg = arg};
    for (uint32_t i = 0; i < rd->count; i++) {
        if (may_be_suspect(&rd->blocks[i]))
            any = take(r, live, rd->from ? rd->from[i] : 0, rd->first + i, always) || any;
    }
    ASSERT(r->n <= n);
    if (!any) {
        chunk_put(cs, live);
        free(r);
        return false;
    }
    r->live = live;
    live->rechecking = true;
    cs_job(cs, &cs->disk, &r->job);
    return true;
}
