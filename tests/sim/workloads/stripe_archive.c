/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The files of the other workloads are small and rarely idle, so with classes one more actor keeps an archive of larger files, which it
 * reads often and seldom changes. Each change is synced. If its outcome is unknown, that file is still read, but no longer compared.
 */
#include <inttypes.h>
#include <sys/stat.h>

#include "common/base/le.h"
#include "sim/nemesis_int.h"
#include "sim/workload.h"
#include "sim/workloads/stripe_work.h"
#include "storage/stripes/stripe_format.h"

enum { FILES = 5, FILE_BLOCKS = 96, FILE_BYTES = FILE_BLOCKS * BLOCK_SIZE, READS_PER_CHANGE = 4 };
enum change { DELETE, TRUNCATE, PUNCH, CHANGES = 8 }; /* All others are writes. */

/* Each run is a process of its own. */
static struct archived {
    uint64_t ino; /* the last that it had, or 0 */
    bool known;
    uint8_t bytes[FILE_BYTES]; /* from base_of(), with zeros beyond the end of the file */
} files[FILES];

/* The first file crosses the end of a span, and the second that of a chunk. */
static uint64_t base_of(const struct archived *file)
{
    static const uint64_t blocks[FILES] = {SPAN_BLOCKS - 8, BLOCKS_PER_CHUNK - 8};

    return blocks[file - files] * BLOCK_SIZE;
}

/* The data is incompressible, or nearly all zeros, or different in each block, so that some frames of a stripe are compressed. */
static void fill(struct sim_rng *rng, uint8_t *data, size_t len)
{
    const uint64_t kind = sim_below(rng, 3);

    for (uint8_t *block = data; block < data + len; block += BLOCK_SIZE) {
        const uint64_t noise = kind == 0 ? BLOCK_SIZE : kind == 1 ? 1 : sim_below(rng, UINT64_C(2) * BLOCK_SIZE);

        for (size_t at = 0; at < BLOCK_SIZE; at += sizeof(uint64_t))
            put64(block + at, at < noise ? sim_next(rng) : 0);
    }
}

static int modify(struct actor *a, struct archived *file, struct tc_file *f, enum change how, bool empty)
{
    const uint64_t first = empty ? 0 : sim_below(&a->rng, FILE_BLOCKS), off = first * BLOCK_SIZE;
    const uint64_t len = empty ? FILE_BYTES : (1 + sim_below(&a->rng, FILE_BLOCKS - first)) * BLOCK_SIZE;

    if (!empty && how == TRUNCATE) {
        const uint64_t keep = sim_below(&a->rng, 2) * (off + first);

        memset(file->bytes + keep, 0, FILE_BYTES - keep);
        return a_truncate(a, file->ino, keep ? base_of(file) + keep : 0);
    }
    if (!empty && how == PUNCH) {
        memset(file->bytes + off, 0, len);
        return a_punch(a, f, base_of(file) + off, len);
    }
    fill(&a->rng, file->bytes + off, len);
    return a_write(a, f, file->bytes + off, len, base_of(file) + off, false);
}

static int change_file(struct actor *a, uint64_t dir, struct archived *file)
{
    const enum change how = (enum change)sim_below(&a->rng, CHANGES);
    const char name[] = {(char)('a' + (file - files)), 0};
    const uint64_t kills = a->cl->kills;
    int r = a_make(a, dir, name, S_IFREG | 0644, false);
    const bool empty = !a->size;
    struct handle h;
    bool known;

    if (r < 0 || kills != a->cl->kills)
        return r;
    known = a->ino == file->ino ? file->known : empty;
    file->known = false;
    file->ino = a->ino;
    if (!empty && how == DELETE) {
        tc_forget(a->cl->tc, file->ino, UINT64_MAX);
        return a_unlink(a, dir, name, false);
    }
    r = handle_open(a, &h, file->ino, TC_OPEN_WRITE);
    if (r < 0 || kills != a->cl->kills)
        return r;
    r = modify(a, file, h.f, how, empty);
    if (r == 0 && kills == a->cl->kills)
        r = a_fsync(a, h.f);
    file->known = known && r == 0 && kills == a->cl->kills;
    handle_close(a, &h);
    return r;
}

static void read_file(struct actor *a, const struct archived *file, uint64_t off, uint64_t len)
{
    struct handle h;
    int r;

    if (!file->ino || !actor_ready(a))
        return;
    r = handle_open(a, &h, file->ino, TC_OPEN_READ);
    if (r == 0 && h.kills == a->cl->kills) {
        r = a_read(a, h.f, base_of(file) + off, len);
        if (r == 0)
            memset(a->data + a->len, 0, len - a->len);
        if (r == 0 && file->known && memcmp(a->data, file->bytes + off, len) != 0)
            cluster_fail(a->c, "archive: ino=%" PRIu64 " has wrong data in %" PRIu64 " bytes at %" PRIu64, file->ino, len, off);
        handle_close(a, &h);
    }
    if (r < 0 && !outcome_unknown(a, r, "reading the archive") && (file->known || (r != -TC_E_NOENT && r != -TC_E_STALE)))
        cluster_fail(a->c, "archive: ino=%" PRIu64 " cannot be read: %s", file->ino, tc_error_name(r));
}

static void browse(struct actor *a)
{
    for (unsigned i = 0; i < READS_PER_CHANGE && !a->c->stopping; i++) {
        const uint64_t off = sim_below(&a->rng, FILE_BYTES), len = 1 + sim_below(&a->rng, MIN(FILE_BYTES - off, (uint64_t)ACTOR_READ_MAX));

        actor_sleep(a, sim_below(&a->rng, NS_PER_S / READS_PER_CHANGE));
        read_file(a, &files[sim_below(&a->rng, FILES)], off, len);
    }
}

static void archivist(struct actor *a)
{
    struct nemesis *n = a->arg;

    for (unsigned turn = 0; !a->c->stopping && actor_ready(a); turn++) {
        struct archived *file = &files[sim_below(&a->rng, FILES)];
        const int r = n->archive ? change_file(a, n->archive, file) : a_make(a, INO_ROOT, "archive", S_IFDIR | 0755, true);

        if (r == 0 && !n->archive) {
            n->archive = a->ino;
            (void)a_sync(a);
        }
        (void)outcome_unknown(a, r, "changing the archive");
        if (turn > FILES)
            browse(a);
    }
}

static void read_everything(struct actor *a)
{
    for (const struct archived *file = files; file < files + FILES; file++) {
        read_file(a, file, 0, FILE_BYTES / 2);
        read_file(a, file, FILE_BYTES / 2, FILE_BYTES / 2);
    }
}

void stripe_archive_start(struct nemesis *n)
{
    (void)actor_new(&n->c->clients[0], archivist, n);
}

void stripe_archive_verify(struct cluster *c)
{
    if (c->opt.n_client)
        (void)actor_new(&c->clients[c->opt.n_client - 1], read_everything, NULL);
}
