/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulator's workload for prefetching (PROTOCOL 3.13). Actors read through a tree of small files, and may pause or stop anywhere,
 * while others overwrite or replace single files. Each file holds a version number, and a reader must see at least the version that was
 * synced before its lookup began. A change whose fsync fails counts too, unless the protocol allows its loss.
 */
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>

#include "sim/workload.h"

enum { SCAN_DIRS = 5, SCAN_FILES = 6 };

struct scanned_file {
    uint64_t synced, begun; /* Versions. They stay different after a change with an unknown outcome, which is then the last one. */
};

struct scans {
    uint64_t top;
    struct scanned_file files[SCAN_DIRS][SCAN_FILES];
};

static const char *const names[SCAN_FILES] = {"a", "b", "c", "d", "e", "f"};

static int file_write(struct actor *a, uint64_t ino, uint64_t version)
{
    struct attempt write = attempt_begin(a);
    struct handle h;
    int r = handle_open(a, &h, ino, TC_OPEN_WRITE);

    if (r)
        return r;
    r = a_write(a, h.f, &version, sizeof version, 0, false);
    attempt_acknowledged(a, &write);
    r = r ? r : settle_write(a, &write, a_fsync(a, h.f));
    handle_close(a, &h);
    return r;
}

static int file_create(struct actor *a, uint64_t dir, const char *name, uint64_t version)
{
    int r = a_make(a, dir, name, S_IFREG | 0644, true);

    return r ? r : file_write(a, a->ino, version);
}

static int file_replace(struct actor *a, uint64_t dir, const char *temporary, const char *name)
{
    struct attempt replace = attempt_begin(a);
    const int r = a_rename(a, dir, temporary, dir, name, 0);

    attempt_acknowledged(a, &replace);
    return r ? r : settle_names(a, &replace, dir, a_fsync_dir(a, dir));
}

struct scans *scans_setup(struct actor *a, uint64_t root)
{
    struct scans *s = tc_calloc(1, sizeof(*s));
    int r = a_make(a, root, "scans", S_IFDIR | 0755, true);

    s->top = a->ino;
    for (unsigned d = 0; d < SCAN_DIRS && r == 0; d++) {
        uint64_t dir;

        r = a_make(a, s->top, names[d], S_IFDIR | 0755, true);
        dir = a->ino;
        for (unsigned k = 0; k < SCAN_FILES && r == 0; k++)
            r = file_create(a, dir, names[k], 0);
    }
    if (r)
        cluster_fail(a->c, "set-up of scans: %s", tc_error_name(r));
    return s;
}

static int file_change(struct actor *a, struct scans *s, unsigned d, unsigned k)
{
    struct scanned_file *f = &s->files[d][k];
    int r = a_lookup(a, s->top, names[d]);
    uint64_t dir = a->ino;
    char temporary[16];

    if (r || f->begun != f->synced)
        return r;
    f->begun++;
    if (sim_below(&a->rng, 3)) {
        r = a_lookup(a, dir, names[k]);
        r = r ? r : file_write(a, a->ino, f->begun);
    } else {
        snprintf(temporary, sizeof temporary, "%s.new", names[k]);
        r = file_create(a, dir, temporary, f->begun);
        r = r ? r : file_replace(a, dir, temporary, names[k]);
    }
    f->synced += r == 0;
    return r;
}

static int file_check(struct actor *a, uint64_t dir, const char *name, const struct scanned_file *f)
{
    uint64_t oldest = f->synced, version = UINT64_MAX;
    struct handle h;
    int r = a_lookup(a, dir, name);

    if (r)
        return r;
    r = handle_open(a, &h, a->ino, TC_OPEN_READ);
    if (r == 0) {
        r = a_read(a, h.f, 0, sizeof version);
        if (r == 0 && a->len == sizeof version)
            memcpy(&version, a->data, sizeof version);
        handle_close(a, &h);
    }
    if (r == 0 && (version < oldest || version > f->begun))
        cluster_fail(a->c, "scans: client %u reads version %" PRIu64 " of %s in %" PRIu64 ", and not %" PRIu64 " to %" PRIu64,
                     a->cl->index, version, name, dir, oldest, f->begun);
    return (r == -TC_E_STALE || r == -TC_E_NOENT) && f->begun > oldest ? 0 : r; /* It was replaced after the lookup. */
}

static int scan(struct actor *a, struct scans *s, unsigned first, unsigned files)
{
    uint64_t kills = a->cl->kills, dir = 0;
    int r = a_list(a, s->top);

    for (unsigned n = 0; n < files && r == 0 && a->cl->kills == kills && !a->c->failed; n++) {
        unsigned d = (first + n / SCAN_FILES) % SCAN_DIRS, k = n % SCAN_FILES;

        if (k == 0) {
            r = a_lookup(a, s->top, names[d]);
            dir = a->ino;
            r = r ? r : a_list(a, dir);
        }
        r = r ? r : file_check(a, dir, names[k], &s->files[d][k]);
        if (r == 0)
            actor_sleep(a, sim_latency(&a->rng, 20 * NS_PER_MS));
    }
    return r;
}

/* One actor of each client scans, and the other changes files. */
void scans_turn(struct actor *a, struct scans *s, bool reads)
{
    unsigned d = (unsigned)sim_below(&a->rng, SCAN_DIRS), n = (unsigned)sim_below(&a->rng, (uint64_t)SCAN_DIRS * SCAN_FILES);
    int r = reads ? scan(a, s, d, n + 1) : file_change(a, s, d, n % SCAN_FILES);

    if (r && !outcome_unknown(a, r, "scans"))
        cluster_fail(a->c, "scans: %s on client %u: %s", a->doing, a->cl->index, tc_error_name(r));
    actor_sleep(a, sim_below(&a->rng, reads ? 1000 : 200) * NS_PER_MS);
}

void scans_verify(struct actor *a, struct scans *s)
{
    int r = scan(a, s, 0, SCAN_DIRS * SCAN_FILES);

    if (r && !outcome_unknown(a, r, "scans"))
        cluster_fail(a->c, "verification of scans: %s", tc_error_name(r));
}
