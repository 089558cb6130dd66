/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The workload of `sim --restores`, during which an operator restores older metadata. Each actor appends to, overwrites, syncs and deletes
 * files in its own directory, and takes snapshots of it. Every cell of a file names that file and the write that filled it. The checks are
 * the promises that the guide makes for the time after a restore:
 *
 * - No file shows another file's data.
 * - After an fsync that succeeded, the file has everything that was written through that descriptor.
 * - A file that was synced before the restore point, and not changed since, is intact.
 * - A snapshot is unchanged or gone, and is not gone if it was taken before the restore point and never deleted.
 * - A file with a synced write from after the restore point is listed, or its data is in lost+found.
 */
#include "sim/workloads/restore_work.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include <xxhash.h>

#include "meta/restore/fsm_recovery.h"
#include "meta/restore/fsm_salvage.h"
#include "sim/restore.h"
#include "sim/workload.h"
#include "sim/workloads/replica_work.h"

enum { ROUNDS = 3, FILES_MAX = 400, SNAPSHOTS_MAX = 60, SNAPSHOT_FILES = 4, CELLS_MAX = 48, CELL_BYTES = 1504 };

struct file {
    char name[16];
    uint64_t id;
    uint32_t stamps[CELLS_MAX], n_cells;
    uint64_t synced_at; /* If this is not 0, the file must have exactly these cells. */
    uint64_t ino, written_at; /* when its last write began */
    bool differs;             /* from what the last restore has brought back */
};

struct shot {
    char name[16];
    uint64_t view, taken_at; /* If taken_at is not 0, the snapshot must exist. */
    struct file *files[SNAPSHOT_FILES];
    uint64_t sums[SNAPSHOT_FILES];
    unsigned n_files;
};

struct owner {
    uint64_t dir;
    struct file files[FILES_MAX];
    struct shot shots[SNAPSHOTS_MAX];
    unsigned n_files, n_shots;
    uint32_t stamp;
    struct file *open; /* NULL, or the file of the handle */
    struct handle handle;
    uint64_t basis_at; /* Until the first write through the handle, this is when the content that it builds on was synced. */
    bool basis_lost;
};

/* ---- reading ---- */

static int fetch(struct actor *a, uint64_t dir, const struct file *f)
{
    struct handle h;
    int r = a_lookup(a, dir, f->name);

    r = r ? r : handle_open(a, &h, a->ino, TC_OPEN_READ);
    if (r)
        return r;
    r = a_read(a, h.f, 0, (size_t)CELLS_MAX * CELL_BYTES);
    handle_close(a, &h);
    for (size_t at = 0; r == 0 && at + 8 <= a->len; at += 8) {
        uint64_t word;

        memcpy(&word, a->data + at, 8);
        if (word && word >> 32 != f->id)
            cluster_fail(a->c, "file %s shows data of file %" PRIu64 " at offset %zu", f->name, word >> 32, at);
    }
    return r;
}

static void cell_fill(const struct file *f, uint32_t cell, uint8_t *out)
{
    uint64_t word = f->id << 32 | f->stamps[cell];

    for (size_t at = 0; at < CELL_BYTES; at += 8)
        memcpy(out + at, &word, 8);
}

static bool has_cells(const struct actor *a, const struct file *f)
{
    uint8_t cell[CELL_BYTES];

    if (a->len != (size_t)f->n_cells * CELL_BYTES)
        return false;
    for (uint32_t i = 0; i < f->n_cells; i++) {
        cell_fill(f, i, cell);
        if (memcmp(a->data + (size_t)i * CELL_BYTES, cell, CELL_BYTES) != 0)
            return false;
    }
    return true;
}

/* Returns false if an error has prevented the check. A restore during the read clears synced_at if it may have lost the file. */
static bool file_check(struct actor *a, const struct file *f, const char *when)
{
    int r = fetch(a, ((struct owner *)a->arg)->dir, f);

    if (f->synced_at && (r == -TC_E_NOENT || (r == 0 && !has_cells(a, f))))
        cluster_fail(a->c, "%s: file %s of %u cells is %s, with %zu bytes", when, f->name, f->n_cells, r ? "gone" : "wrong", a->len);
    return r == 0 || !f->synced_at;
}

static int shot_find(struct actor *a, const struct shot *s)
{
    int r = a_lookup(a, ((struct owner *)a->arg)->dir, SNAPSHOTS_NAME);

    return r ? r : a_lookup(a, a->ino, s->name);
}

static bool shot_check(struct actor *a, const struct shot *s)
{
    int r = shot_find(a, s);
    uint64_t view = a->ino;

    if (r == -TC_E_NOENT && s->taken_at)
        cluster_fail(a->c, "snapshot %s is gone", s->name);
    for (unsigned i = 0; r == 0 && i < s->n_files; i++) {
        r = fetch(a, view, s->files[i]);
        if (r == 0 && XXH3_64bits(a->data, a->len) != s->sums[i])
            cluster_fail(a->c, "file %s has changed in snapshot %s", s->files[i]->name, s->name);
    }
    return r == 0 || !s->taken_at;
}

/* ---- writing ---- */

static void file_close(struct actor *a, struct owner *o)
{
    if (TAKE(o->open))
        handle_close(a, &o->handle);
}

static void file_open(struct actor *a, struct owner *o)
{
    struct file *f = o->n_files ? &o->files[sim_below(&a->rng, o->n_files)] : NULL;
    int r;

    o->basis_at = 0;
    o->basis_lost = false;
    if (f && f->synced_at && sim_below(&a->rng, 2)) {
        r = a_lookup(a, o->dir, f->name);
    } else if (o->n_files < FILES_MAX) {
        f = &o->files[o->n_files++];
        f->id = a->index * FILES_MAX + o->n_files;
        (void)snprintf(f->name, sizeof f->name, "f%" PRIu64, f->id);
        f->ino = a_make(a, o->dir, f->name, S_IFREG | 0644, true) == 0 ? a->ino : 0;
        if (f->ino && handle_open(a, &o->handle, f->ino, TC_OPEN_WRITE) == 0)
            o->open = f;
        return;
    } else {
        return;
    }
    if (r != 0 || handle_open(a, &o->handle, a->ino, TC_OPEN_WRITE) != 0)
        return;
    o->open = f;
    o->basis_at = f->synced_at;
    if (!f->synced_at) /* A restore has come in between, so its content is not known. */
        file_close(a, o);
}

static void file_write(struct actor *a, struct owner *o)
{
    struct file *f = o->open;
    bool append = f->n_cells == 0 || (f->n_cells < CELLS_MAX && sim_below(&a->rng, 3));
    uint32_t cell = append ? f->n_cells++ : (uint32_t)sim_below(&a->rng, f->n_cells);
    uint8_t data[CELL_BYTES];

    f->synced_at = 0;
    f->written_at = sim_now(a->c->s);
    f->stamps[cell] = ++o->stamp;
    cell_fill(f, cell, data);
    if (a_write(a, o->handle.f, data, CELL_BYTES, (uint64_t)cell * CELL_BYTES, append) != 0)
        file_close(a, o);
    o->basis_at = 0;
}

static void file_sync(struct actor *a, struct owner *o)
{
    if (a_fsync(a, o->handle.f) != 0 || o->basis_lost) {
        file_close(a, o);
        return;
    }
    o->open->synced_at = sim_now(a->c->s);
    (void)file_check(a, o->open, "after fsync");
}

static void file_delete(struct actor *a, struct owner *o, struct file *f)
{
    f->synced_at = 0;
    f->differs = false;
    (void)a_unlink(a, o->dir, f->name, false); /* It may be gone already. */
}

static void shot_take(struct actor *a, struct owner *o)
{
    struct shot *s = &o->shots[o->n_shots];
    unsigned restores = a->c->restores;
    uint64_t taken_at;

    *s = (struct shot){0};
    (void)snprintf(s->name, sizeof s->name, "s%u.%u", a->index, ++o->stamp);
    if (a_snapshot(a, o->dir, s->name) != 0)
        return;
    s->view = a->ino;
    taken_at = sim_now(a->c->s);
    for (unsigned i = o->n_files; i > 0 && s->n_files < SNAPSHOT_FILES; i--) {
        if (fetch(a, s->view, &o->files[i - 1]) != 0)
            continue;
        s->files[s->n_files] = &o->files[i - 1];
        s->sums[s->n_files++] = XXH3_64bits(a->data, a->len);
    }
    s->taken_at = taken_at;
    o->n_shots += restores == a->c->restores;
}

static void turn(struct actor *a, struct owner *o)
{
    uint64_t what = sim_below(&a->rng, 20);
    struct file *f = o->n_files ? &o->files[o->n_files - 1 - sim_below(&a->rng, MIN(o->n_files, 8u))] : NULL;
    struct shot *s = o->n_shots ? &o->shots[sim_below(&a->rng, o->n_shots)] : NULL;

    if (o->open && o->handle.kills != a->cl->kills)
        o->open = NULL;
    if (o->open && what < 10) {
        file_write(a, o);
    } else if (o->open && what < 13) {
        file_sync(a, o);
    } else if (o->open && what < 15) {
        if (what == 13)
            file_sync(a, o);
        file_close(a, o);
    } else if (o->open && what == 15) {
        actor_sleep(a, 2 * NS_PER_S); /* Its data is written back, and its lease ends. */
    } else if (!o->open && what < 10) {
        file_open(a, o);
    } else if (!o->open && what < 12 && f) {
        file_delete(a, o, f);
    } else if (!o->open && what < 16 && o->n_shots < SNAPSHOTS_MAX) {
        shot_take(a, o);
    } else if (what == 16 && s) {
        s->taken_at = 0;
        (void)a_snapshot_remove(a, o->dir, s->name);
    } else if (what == 17 && s) {
        (void)shot_check(a, s);
    } else if (f && f != o->open) {
        (void)file_check(a, f, "while working");
    }
}

static void verify(struct actor *a, struct owner *o)
{
    for (unsigned i = 0; i < o->n_files; i++) {
        if (!file_check(a, &o->files[i], "at the end") && !file_check(a, &o->files[i], "at the end"))
            cluster_fail(a->c, "file %s cannot be read at the end: %s", o->files[i].name, tc_error_name(a->status));
    }
    for (unsigned i = 0; i < o->n_shots; i++) {
        if (!shot_check(a, &o->shots[i]))
            cluster_fail(a->c, "snapshot %s cannot be read at the end: %s", o->shots[i].name, tc_error_name(a->status));
    }
}

static void verifier(struct actor *a)
{
    verify(a, a->arg);
}

static void worker(struct actor *a)
{
    struct owner *o = a->arg;

    while (actor_ready(a) && !a->c->stopping && !a->c->failed) {
        turn(a, o);
        actor_sleep(a, sim_below(&a->rng, 100) * NS_PER_MS);
    }
    file_close(a, o);
}

static void founder(struct actor *a)
{
    char name[16];
    uint64_t root = tc_client_root(a->cl->tc);

    (void)snprintf(name, sizeof name, "d%u", a->index);
    if (a_make(a, root, name, S_IFDIR | 0755, true) == 0)
        ((struct owner *)a->arg)->dir = a->ino;
    if (!((struct owner *)a->arg)->dir || a_fsync_dir(a, root) != 0)
        cluster_fail(a->c, "directory %s cannot be created", name);
}

/* ---- the operator ---- */

struct run {
    struct cluster *c;
    struct nemesis *nemesis;
    struct restorer *restorer;
    struct sim_rng rng;
    struct owner *owners;
    unsigned n_owners;
    struct restore_point dump; /* It may be loaded again in a later round. */
    uint64_t dumped_at;        /* It has nothing from after this time. */
};

static void actors_start(struct run *r, actor_fn *fn, unsigned client_shift)
{
    for (unsigned i = 0; i < r->n_owners; i++)
        actor_new(&r->c->clients[(i + client_shift) % r->c->opt.n_client], fn, &r->owners[i]);
}

static void actors_await(struct run *r, const char *phase)
{
    if (!cluster_run(r->c, sim_now(r->c->s) + r->c->opt.settle_ns, workload_ended) && !r->c->failed)
        workload_say_who_waits(r->c, phase);
}

static void work_under_faults(struct run *r)
{
    uint64_t until = sim_now(r->c->s) + sim_below(&r->rng, r->c->opt.duration_ns / ROUNDS) + NS_PER_MS;

    nemesis_resume(r->nemesis, until);
    cluster_run_until(r->c, until);
    nemesis_heal(r->nemesis);
}

static void expect_findings(struct run *r, uint64_t since)
{
    for (struct owner *o = r->owners; o < r->owners + r->n_owners; o++) {
        for (struct file *f = o->files; f < o->files + o->n_files; f++)
            f->differs = f->synced_at && f->written_at > since;
    }
}

static bool compared(struct cluster *c)
{
    return cluster_leader(c) && fsm_salvage(meta_server_fsm(cluster_leader(c)->server)).phase != SALVAGE_COMPARING;
}

static bool is_listed(struct fsm *fsm, uint64_t ino)
{
    struct risk_scan_req req = {.salvage = true};
    struct risk_scan_res res = {0};
    struct wire_arena arena = {0};
    bool listed = false;

    for (; !res.eof; req.parent = res.parent, req.cookie = res.cookie) {
        wire_arena_reset(&arena);
        ASSERT(fsm_risk_scan(fsm, &req, &arena, &res) == 0);
        for (const struct risk_item *item = res.items.items; item < res.items.items + res.items.n; item++)
            listed = listed || (item->risk != RISK_NONE && (item->ino == ino || item->origin == ino));
    }
    wire_arena_fini(&arena);
    return listed;
}

/* The operator sometimes accepts, and otherwise the next restore finds this one still pending. */
static void check_findings(struct run *r)
{
    struct cluster *c = r->c;

    if (!cluster_run(c, sim_now(c->s) + c->opt.settle_ns, compared) && !c->failed)
        cluster_fail(c, "the comparison after a restore does not end");
    for (struct owner *o = r->owners; o < r->owners + r->n_owners && !c->failed; o++) {
        for (struct file *f = o->files; f < o->files + o->n_files; f++) {
            if (f->differs && !is_listed(meta_server_fsm(cluster_leader(c)->server), f->ino))
                cluster_fail(c, "file %s was written after the restore point, but is neither listed nor in lost+found", f->name);
            f->differs = false;
        }
    }
    if (!c->failed && sim_below(&r->rng, 2))
        restore_accept(r->restorer);
}

static void forget_since(struct run *r, uint64_t at)
{
    for (struct owner *o = r->owners; o < r->owners + r->n_owners; o++) {
        o->basis_lost = o->basis_lost || o->basis_at >= at;
        for (struct file *f = o->files; f < o->files + o->n_files; f++)
            f->synced_at = f->synced_at < at ? f->synced_at : 0;
        for (struct shot *s = o->shots; s < o->shots + o->n_shots; s++)
            s->taken_at = s->taken_at < at ? s->taken_at : 0;
    }
}

static bool clients_ready(struct cluster *c)
{
    for (unsigned i = 0; i < c->opt.n_client; i++) {
        if (!c->clients[i].ready)
            return false;
    }
    return true;
}

/* Some storage nodes, or all, are suspended during the first attempt. If it is refused, the operator brings them back. */
static void restore(struct run *r, const struct restore_point *p, uint64_t saved_at)
{
    struct cluster *c = r->c;
    uint64_t silent = sim_below(&r->rng, 2) ? sim_below(&r->rng, 1u << c->opt.n_store) : 0;
    enum restore_refusal refusal = RESTORE_NO_NODES;

    if (!cluster_run(c, sim_now(c->s) + c->opt.settle_ns, clients_ready)) /* A mount that is starting gives up on empty servers. */
        cluster_fail(c, "clients do not get sessions");
    restore_disaster(r->restorer, p);
    expect_findings(r, saved_at);
    forget_since(r, p->at);
    replica_work_forget_since(p->at);
    for (unsigned attempt = 0; attempt < 5 && refusal != RESTORE_ALLOWED && !c->failed; attempt++, silent = 0) {
        for (unsigned i = 0; i < c->opt.n_store; i++) {
            if (c->stores[i].server && (silent >> i & 1))
                sim_node_pause(c->stores[i].node, true);
        }
        refusal = restore_run(r->restorer, p, PLACEMENT_AUTO);
        for (unsigned i = 0; i < c->opt.n_store; i++) {
            if (sim_node_paused(c->stores[i].node))
                sim_node_pause(c->stores[i].node, false);
        }
    }
    if (refusal != RESTORE_ALLOWED)
        cluster_fail(c, "the restore is refused although all storage nodes are running");
    else
        restore_redundancy(r->restorer);
}

static void round_run(struct run *r)
{
    struct restore_point stopped = {0};
    bool recover = r->c->opt.n_meta >= 3 && sim_below(&r->rng, 2), found = true;
    uint64_t saved_at;

    work_under_faults(r);
    check_findings(r);
    if (recover) {
        found = restore_point_stop(r->restorer, &stopped);
    } else if (!r->dump.meta || sim_below(&r->rng, 2)) {
        restore_point_fini(&r->dump);
        found = restore_point_dump(r->restorer, &r->dump);
        r->dumped_at = sim_now(r->c->s);
    }
    if (!found) {
        cluster_fail(r->c, "there is no leader after the faults");
        return;
    }
    saved_at = recover ? sim_now(r->c->s) : r->dumped_at;
    work_under_faults(r);
    restore(r, recover ? &stopped : &r->dump, saved_at);
}

void restore_work_run(struct cluster *c, struct nemesis *n)
{
    struct run r = {.c = c, .nemesis = n, .restorer = restorer_new(c), .rng = sim_stream(c->opt.seed, 0x5ab, 0),
                    .n_owners = MIN(c->opt.n_client * c->opt.n_actor, (ACTORS_MAX - REPLICA_WORK_ACTORS) / 3u)};

    r.owners = tc_calloc(r.n_owners + 1, sizeof *r.owners);
    actors_start(&r, founder, 0);
    actors_await(&r, "at the start");
    cluster_run_until(c, sim_now(c->s) + 2 * NS_PER_S); /* The placement table is created. */
    actors_start(&r, worker, 0);
    replica_work_start(c);
    nemesis_start(n, 0);
    for (unsigned i = 0; i < ROUNDS && !c->failed; i++)
        round_run(&r);
    cluster_run_until(c, sim_now(c->s) + 5 * NS_PER_S);
    check_findings(&r);
    c->stopping = true;
    actors_await(&r, "after the restores");
    cluster_run_until(c, sim_now(c->s) + 10 * NS_PER_S); /* The nodes delete whatever they consider garbage. */
    if (!c->failed) {
        actors_start(&r, verifier, 1);
        actors_await(&r, "while verifying");
    }
    if ((c->opt.faults & FAULT_CLASSES) && !c->failed) /* Until then, the nodes keep the fragments of files that the restore has lost. */
        restore_accept(r.restorer);
    restore_point_fini(&r.dump);
    restorer_free(r.restorer);
    if (!c->failed) /* Otherwise actors may still be running. */
        free(r.owners);
}
