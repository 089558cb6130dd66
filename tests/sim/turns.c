/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turn-taking files: one actor at a time works on such a file, on whatever client, and the model knows every byte.
 *
 * images[0] is what is settled; each later one is the state after one more operation of the same life, not synced
 * yet. A reader must find the last one, unless the writer has died or has had an outage (excuses.h): then the size is
 * that of some image, and each block is as in some image (what was not synced goes block by block). The writer itself finds
 * the last one even after a revocation, unless another client has changed the file (PROTOCOL 3.8).
 *
 * With --clones the file is cloned now and then: that copy stays as it is, until it is removed. And the file is cut to nothing, and
 * becomes a clone of one of its copies.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "sim/workload.h"

enum { WINDOW = 128 << 10, IMAGES_MAX = 24, COPIES_MAX = 3 };

struct image {
    uint32_t size; /* behind base */
    uint8_t *bytes; /* WINDOW, zero behind size */
    bool recorded;  /* It is among the states of its file. */
};

struct turns {
    struct cluster *c;
    char name[32];
    uint64_t ino, base;
    bool busy;
    struct image images[IMAGES_MAX];
    uint32_t n_images;
    uint32_t life;  /* that wrote images[1..] */
    bool uncertain; /* an operation of it had no answer */
    bool held;      /* cut to nothing, and perhaps nobody has been told (PROTOCOL 5.6): truncates since may be lost, too */
    uint64_t ghost_until; /* a truncate of a dead client may be done until then: nobody works here */
    bool unread;    /* the next to come must read it all before anything else */
    bool view;      /* it is as a snapshot has it, and stays so: */
    bool loose;     /* until it is read, some of what was not synced may be missing there */
    bool contested; /* Another client has changed it since images[1..] were written. */
    bool recording, truncating;
    uint32_t new_size; /* while truncating */
    struct image *states; /* while a snapshot was made and somebody was at work; a view has them until it is read */
    uint32_t n_states;
    uint64_t dir;
    struct turns *copies[COPIES_MAX]; /* as views; NULL: none */
    unsigned copies_made;
};

struct turns *turns_new(struct cluster *c, const char *name, uint64_t base)
{
    struct turns *t = tc_calloc(1, sizeof *t);

    t->c = c;
    t->base = base;
    snprintf(t->name, sizeof t->name, "%s", name);
    t->images[0].bytes = tc_calloc(1, WINDOW);
    t->n_images = 1;
    return t;
}

static void states_drop(struct turns *t)
{
    while (t->n_states)
        free(t->states[--t->n_states].bytes);
    free(TAKE(t->states));
}

static struct image *state_add(struct turns *t, const struct image *i)
{
    t->states = tc_realloc(t->states, (t->n_states + 1) * sizeof *t->states);
    t->states[t->n_states] = (struct image){.size = i->size, .bytes = memcpy(tc_malloc(WINDOW), i->bytes, WINDOW)};
    return &t->states[t->n_states++];
}

/* Is called before each call that may bring the file into one of its images. */
static void record(struct turns *t)
{
    for (struct image *i = t->images; t->recording && i < t->images + t->n_images; i++) {
        if (!i->recorded)
            (void)state_add(t, i);
        i->recorded = true;
    }
}

void turns_free(struct turns *t)
{
    if (!t)
        return;
    for (uint32_t i = 0; i < t->n_images; i++)
        free(t->images[i].bytes);
    for (unsigned i = 0; i < COPIES_MAX; i++)
        turns_free(t->copies[i]);
    states_drop(t);
    free(t);
}

bool turns_hold(struct turns *t)
{
    bool free_now = !t->busy;

    t->busy = true;
    return free_now;
}

void turns_let_go(struct turns *t)
{
    t->busy = false;
}

struct turns *turns_view(struct turns *t, const struct view *v, bool held)
{
    struct turns *r = tc_calloc(1, sizeof *r);

    *r = (struct turns){.c = t->c, .ino = ino_in_view(v, t->ino), .base = t->base, .n_images = held ? t->n_images : 1, .life = t->life,
                        .view = true, .loose = t->uncertain || life_may_lose(t->c, t->life)};
    record(t);
    r->states = TAKE(t->states);
    r->n_states = t->n_states;
    t->n_states = 0;
    snprintf(r->name, sizeof r->name, "%.16s@%.11s", t->name, v->name);
    for (uint32_t i = 0; i < r->n_images; i++) {
        r->images[i] = t->images[i];
        r->images[i].bytes = tc_malloc(WINDOW);
        memcpy(r->images[i].bytes, t->images[i].bytes, WINDOW);
    }
    return r;
}

void turns_setup(struct actor *a, struct turns *t, uint64_t dir)
{
    int r = a_make(a, dir, t->name, S_IFREG | 0644, true);

    t->ino = a->ino;
    t->dir = dir;
    t->life = a->cl->life;
    if (!r && t->base)
        r = a_truncate(a, t->ino, t->base);
    if (r)
        cluster_fail(a->c, "set-up of %s: %s", t->name, tc_error_name(r));
}

uint64_t turns_ino(const struct turns *t)
{
    return t->ino;
}

static struct image *last(struct turns *t)
{
    return &t->images[t->n_images - 1];
}

static struct image *push(struct turns *t)
{
    struct image *i;

    ASSERT(t->n_images < IMAGES_MAX);
    i = &t->images[t->n_images++];
    i->size = i[-1].size;
    i->recorded = false;
    i->bytes = tc_malloc(WINDOW);
    memcpy(i->bytes, i[-1].bytes, WINDOW);
    return i;
}

/* Only the last image counts from here on. */
static void settle(struct turns *t)
{
    struct image keep = *last(t);

    for (uint32_t i = 0; i + 1 < t->n_images; i++)
        free(t->images[i].bytes);
    t->images[0] = keep;
    t->n_images = 1;
    t->uncertain = t->held = t->loose = t->contested = false;
    if (t->view)
        states_drop(t);
}

static void cut(struct image *i, uint32_t size)
{
    if (size < i->size)
        memset(i->bytes + size, 0, WINDOW - size);
    i->size = size;
    i->recorded = false;
}

/* The truncate in flight may take effect before it returns. */
static void record_truncate(struct turns *t)
{
    record(t);
    if (t->recording && t->truncating)
        cut(state_add(t, last(t)), t->new_size);
}

void turns_record(struct turns *t, bool on)
{
    states_drop(t);
    t->recording = on;
    for (uint32_t i = 0; i < t->n_images; i++)
        t->images[i].recorded = false;
    record_truncate(t);
}

/* Does what was read agree with a loss of unsynced operations? */
static bool explained(const struct image *images, uint32_t n_images, const uint8_t *data, uint32_t size)
{
    bool ok = false;

    for (uint32_t i = 0; i < n_images; i++)
        ok |= images[i].size == size;
    for (uint32_t at = 0; ok && at < size; at += BLOCK_SIZE) {
        uint32_t n = MIN(BLOCK_SIZE, size - at);

        ok = false;
        for (uint32_t i = 0; i < n_images && !ok; i++)
            ok = memcmp(images[i].bytes + at, data + at, n) == 0;
    }
    return ok;
}

/* Whether the writer itself may miss what it has not synced. */
static bool writer_may_lose(const struct turns *t)
{
    return t->contested || (t->c->lives[t->life].outage & OUTAGE_DISCARDS);
}

/* Whether another process has retained data for this file, which it may still flush (PROTOCOL 3.8). */
static bool data_may_come(const struct actor *a, const struct turns *t)
{
    const struct life *l = &a->c->lives[t->life];

    return !t->view && t->n_images > 1 && !t->contested && !life_same_process(a->c, a->cl->life, t->life) && l->outage &&
           a->c->clients[l->client].deaths == l->process;
}

static void mismatch(struct turns *t, struct actor *a, uint32_t size, const char *what)
{
    struct image *m = last(t);
    uint32_t at = 0;

    while (at < MIN(size, m->size) && m->bytes[at] == a->data[at])
        at++;
    cluster_fail(a->c,
                 "%s: %s: client %u read size %u, expected %u; first difference at %u (read %02x, expected %02x); "
                 "%u images of life %u (client %u)%s",
                 t->name, what, a->cl->index, size, m->size, at, at < size ? a->data[at] : 0,
                 at < m->size ? m->bytes[at] : 0, t->n_images, t->life, a->c->lives[t->life].client,
                 t->uncertain ? ", uncertain" : "");
}

/* Read all of it and compare; what was found is the truth from now on. False: no answer, or failed. */
static bool read_all(struct actor *a, struct turns *t, struct handle *h)
{
    bool other = !life_same_process(a->c, a->cl->life, t->life), loose, busy;
    uint32_t size, life = a->cl->life;
    int r = a_read(a, h->f, t->base, WINDOW + 1);

    if (r) {
        t->unread = true;
        if (!outcome_unknown(a, r, "read"))
            cluster_fail(a->c, "%s: read failed: %s", t->name, tc_error_name(r));
        return false;
    }
    size = (uint32_t)a->len;
    busy = t->view && t->n_states;
    loose = t->view ? t->loose : t->uncertain || (other ? life_may_lose(a->c, t->life) : writer_may_lose(t));
    if (data_may_come(a, t) && explained(t->images, t->n_images, a->data, size))
        return false; /* This read has caused the revocation, so nothing is settled yet. */
    if (!busy && size == last(t)->size && memcmp(a->data, last(t)->bytes, size) == 0) {
        if (other || t->view)
            settle(t);
    } else if (busy ? explained(t->states, t->n_states, a->data, size) : loose && explained(t->images, t->n_images, a->data, size)) {
        struct image *i = last(t);

        memset(i->bytes, 0, WINDOW);
        memcpy(i->bytes, a->data, size);
        i->size = size;
        i->recorded = false;
        settle(t);
    } else {
        mismatch(t, a, size, busy ? "no state during the snapshot explains it" : loose ? "no loss explains it" : "wrong");
        return false;
    }
    t->life = life;
    t->unread = false;
    return true;
}

/* The disks filled up while the write waited: what was not synced before may be gone, and this was written behind it. */
static void wrote_after_loss(struct turns *t, uint32_t off, uint32_t len)
{
    uint32_t whole = t->n_images - 1, end = whole;
    struct image keep;

    for (uint32_t i = 0; i < end && t->n_images < IMAGES_MAX - 2; i++) { /* room for two more operations */
        struct image *m = push(t);

        memcpy(m->bytes, t->images[i].bytes, WINDOW);
        memcpy(m->bytes + off, t->images[whole].bytes + off, len);
        m->size = MAX(t->images[i].size, off + len);
    }
    keep = *last(t);
    *last(t) = t->images[whole];
    t->images[whole] = keep;
}

static void write_at(struct actor *a, struct turns *t, struct handle *h, uint32_t off, uint32_t len, bool append)
{
    struct image *i = push(t);
    struct sim_rng rng = a->rng; /* A copy can stay in a register. */
    int r;

    for (uint8_t *p = i->bytes + off, *end = p + len; p < end; p++)
        *p = (uint8_t)(1 + sim_below(&rng, 255));
    a->rng = rng;
    i->size = MAX(i->size, off + len);
    record(t);
    r = a_write(a, h->f, i->bytes + off, len, t->base + off, append);
    if (r) {
        t->uncertain = true;
        if (!outcome_unknown(a, r, "write"))
            cluster_fail(a->c, "%s: write failed: %s", t->name, tc_error_name(r));
    } else if (append && a->off != t->base + off) {
        cluster_fail(a->c, "%s: append went to %" PRIu64 ", the end was at %" PRIu64, t->name, a->off, t->base + off);
    } else if (a->len != len) {
        cluster_fail(a->c, "%s: short write", t->name);
    } else if (writer_may_lose(t)) {
        wrote_after_loss(t, off, len);
    }
}

static void do_write(struct actor *a, struct turns *t, struct handle *h)
{
    static const uint32_t sizes[] = {1, 100, 4096, 5000, 20000, 65536};
    bool append = sim_below(&a->rng, 5) == 0;
    uint32_t len = 1 + (uint32_t)sim_below(&a->rng, sizes[sim_below(&a->rng, ARRAY_SIZE(sizes))]);
    uint32_t off = (uint32_t)sim_below(&a->rng, WINDOW);

    if (append)
        off = last(t)->size;
    else if (sim_below(&a->rng, 2))
        off &= ~(BLOCK_SIZE - 1);
    if (off >= WINDOW)
        return;
    write_at(a, t, h, off, MIN(len, WINDOW - off), append);
}

/* A truncate without an answer: it may have met any of the images. */
static void may_be_cut(struct turns *t, uint32_t size)
{
    uint32_t n = t->n_images, room = n + 3 < IMAGES_MAX ? MIN(n, IMAGES_MAX - 2 - n) : 1; /* two more operations have to fit */

    for (uint32_t i = n - room; i < n; i++) {
        struct image *m = push(t);

        memcpy(m->bytes, t->images[i].bytes, WINDOW);
        m->size = t->images[i].size;
        cut(m, size);
    }
}

static int truncate_to(struct actor *a, struct turns *t, uint32_t size)
{
    int r;

    t->truncating = true;
    t->new_size = size;
    record_truncate(t);
    r = a_truncate(a, t->ino, t->base + size);
    t->truncating = false;
    t->held = t->held || t->base + size == 0;
    if (r == 0 && t->held && t->n_images < IMAGES_MAX) {
        cut(push(t), size);
    } else if (r == 0) {
        for (uint32_t i = 0; i < t->n_images; i++)
            cut(&t->images[i], size); /* committed: holds whatever of the data is lost */
    } else {
        may_be_cut(t, size);
        t->uncertain = true;
        t->ghost_until = sim_now(a->c->s) + 60 * NS_PER_S;
        if (!outcome_unknown(a, r, "truncate"))
            cluster_fail(a->c, "%s: truncate failed: %s", t->name, tc_error_name(r));
    }
    return r;
}

static void do_truncate(struct actor *a, struct turns *t)
{
    uint32_t size = (uint32_t)sim_below(&a->rng, WINDOW);

    if (sim_below(&a->rng, 3) == 0)
        size = (uint32_t)sim_below(&a->rng, last(t)->size + 1);
    (void)truncate_to(a, t, size);
}

static void do_sync(struct actor *a, struct turns *t, struct handle *h)
{
    int r = a_fsync(a, h->f);

    t->unread = r != 0; /* A loss is reported once, so a second fsync would say nothing. */
    if (r == 0)
        settle(t);
    else if (!outcome_unknown(a, r, "fsync"))
        cluster_fail(a->c, "%s: fsync failed: %s", t->name, tc_error_name(r));
}

static bool same_life(struct actor *a, struct turns *t, const struct handle *h)
{
    return !a->c->failed && a->cl->ready && a->cl->kills == h->kills && a->cl->life == t->life && !t->uncertain && !t->unread;
}

/* The writer lives, and what it did not sync may still come, unless somebody writes. So that is done first: it has to have
 * an end. False: no answer. */
static bool late_data_closed(struct actor *a, struct turns *t)
{
    if (!data_may_come(a, t))
        return true;
    t->contested = truncate_to(a, t, (uint32_t)sim_below(&a->rng, WINDOW)) == 0;
    return t->contested;
}

/* Truncates to ever larger sizes, each below what was written: the horizon fills up (PROTOCOL 5.1). */
static void do_rising(struct actor *a, struct turns *t, struct handle *h)
{
    uint32_t size = (uint32_t)sim_below(&a->rng, WINDOW / 8), n = 4 + (uint32_t)sim_below(&a->rng, 24);
    uint32_t step = sim_below(&a->rng, 2) ? 600 : 4 * BLOCK_SIZE;

    while (n-- && same_life(a, t, h)) {
        uint32_t off = size + (uint32_t)sim_below(&a->rng, step);

        if (off + step >= WINDOW)
            return;
        if (t->n_images > IMAGES_MAX - 2)
            do_sync(a, t, h);
        if (!same_life(a, t, h) || t->n_images > IMAGES_MAX - 2)
            return;
        write_at(a, t, h, off, step, false);
        if (!same_life(a, t, h) || truncate_to(a, t, size))
            return;
        size += 1 + (uint32_t)sim_below(&a->rng, step);
    }
}

/* Attributes alone: what another client has written, not synced, counts. */
static void do_stat(struct actor *a, struct turns *t)
{
    int r = a_getattr(a, t->ino);

    if (r) {
        if (!outcome_unknown(a, r, "getattr"))
            cluster_fail(a->c, "%s: getattr failed: %s", t->name, tc_error_name(r));
        return;
    }
    if (t->uncertain || (life_same_process(a->c, a->cl->life, t->life) ? writer_may_lose(t) : life_may_lose(a->c, t->life)))
        return;
    if (a->size != t->base + last(t)->size)
        cluster_fail(a->c, "%s: client %u sees size %" PRIu64 ", expected %" PRIu64 " (writer: client %u)", t->name,
                     a->cl->index, a->size, t->base + last(t)->size, a->c->lives[t->life].client);
}

/* ---- clones ---- */

/* A refusal is an answer: its caller would copy. */
static bool clone_step(struct actor *a, const struct turns *t, int r, const char *what)
{
    if (r && r != -TC_E_OPNOTSUPP && !outcome_unknown(a, r, what))
        cluster_fail(a->c, "%s: %s failed: %s", t->name, what, tc_error_name(r));
    return r == 0;
}

/* What was not synced is in it, too. It is made in two pieces, as cp makes that of a large file. */
static void copy_make(struct actor *a, struct turns *t, struct handle *h, struct turns **slot)
{
    uint64_t size = t->base + last(t)->size, piece = 1 + sim_below(&a->rng, 2 * size);
    struct turns *copy = *slot;
    struct handle to;
    char name[32];
    bool ok;

    *slot = NULL;
    ok = !copy || clone_step(a, t, a_unlink(a, t->dir, copy->name, false), "removal of a copy");
    turns_free(copy);
    snprintf(name, sizeof name, "%.16s.%u", t->name, t->copies_made++);
    if (!ok || !clone_step(a, t, a_make(a, t->dir, name, S_IFREG | 0644, true), "making a copy"))
        return;
    copy = turns_new(t->c, name, t->base);
    copy->ino = a->ino;
    if (clone_step(a, t, handle_open(a, &to, copy->ino, TC_OPEN_WRITE), "opening a copy")) {
        ok = same_life(a, t, h) && clone_step(a, t, a_clone(a, to.f, h->f, 0, piece), "clone");
        if (ok && piece < size)
            ok = same_life(a, t, h) && clone_step(a, t, a_clone(a, to.f, h->f, piece, UINT32_MAX), "clone");
        handle_close(a, &to);
        if (ok && same_life(a, t, h) && !life_may_lose(a->c, t->life)) {
            copy->view = true;
            copy->life = t->life;
            last(copy)->size = last(t)->size;
            memcpy(last(copy)->bytes, last(t)->bytes, WINDOW);
            *slot = TAKE(copy);
        }
    }
    turns_free(copy);
}

static void copy_back(struct actor *a, struct turns *t, struct handle *h, struct turns *copy)
{
    struct handle from;
    struct image *i;
    int r;

    if (truncate_to(a, t, 0) || !same_life(a, t, h) || !clone_step(a, t, handle_open(a, &from, copy->ino, TC_OPEN_READ), "opening a copy"))
        return;
    i = push(t);
    i->size = last(copy)->size;
    memcpy(i->bytes, last(copy)->bytes, WINDOW);
    record(t);
    r = a->cl->kills == h->kills ? a_clone(a, h->f, from.f, 0, UINT32_MAX) : ACTOR_KILLED;
    handle_close(a, &from);
    if (r == 0)
        settle(t);
    if (r == -TC_E_OPNOTSUPP)
        r = a->cl->kills == h->kills ? a_write(a, h->f, i->bytes, i->size, 0, false) : ACTOR_KILLED;
    if (!clone_step(a, t, r, "clone of a copy")) {
        t->uncertain = true;
        t->ghost_until = sim_now(a->c->s) + 60 * NS_PER_S;
    }
}

static void do_clone(struct actor *a, struct turns *t, struct handle *h)
{
    struct turns **slot = &t->copies[sim_below(&a->rng, COPIES_MAX)];
    uint64_t what = sim_below(&a->rng, 3);

    if (*slot && what == 0)
        turns_verify(a, *slot);
    else if (*slot && what == 1 && !t->base && t->n_images < IMAGES_MAX - 2)
        copy_back(a, t, h, *slot);
    else if (t->base + last(t)->size)
        copy_make(a, t, h, slot);
}

static void turns_work(struct actor *a, struct turns *t)
{
    struct handle h;
    int r;

    if (sim_below(&a->rng, 4) == 0) {
        do_stat(a, t);
        if (sim_below(&a->rng, 2))
            return;
    }
    r = handle_open(a, &h, t->ino, TC_OPEN_READ | TC_OPEN_WRITE);
    if (r) {
        if (!outcome_unknown(a, r, "open"))
            cluster_fail(a->c, "%s: open failed: %s", t->name, tc_error_name(r));
        return;
    }
    if (a->cl->life == t->life && !t->uncertain && !t->unread && !life_may_lose(a->c, t->life))
        r = 0;
    else
        r = late_data_closed(a, t) && read_all(a, t, &h) ? 0 : -1;
    for (uint64_t n = 1 + sim_below(&a->rng, 6); r == 0 && n && same_life(a, t, &h); n--) {
        if (t->n_images > IMAGES_MAX - 2) {
            do_sync(a, t, &h);
            continue;
        }
        switch (sim_below(&a->rng, a->c->opt.clones ? 18 : 13)) {
        case 0 ... 5:
            do_write(a, t, &h);
            break;
        case 6:
            do_truncate(a, t);
            break;
        case 7:
            do_sync(a, t, &h);
            break;
        case 8:
            do_stat(a, t);
            break;
        case 9:
            do_rising(a, t, &h);
            break;
        case 13 ... 17:
            do_clone(a, t, &h);
            break;
        default:
            (void)read_all(a, t, &h); /* judges by itself */
            break;
        }
        if (sim_below(&a->rng, 2))
            actor_sleep(a, sim_latency(&a->rng, 3 * NS_PER_MS));
    }
    handle_close(a, &h);
}

void turns_turn(struct actor *a, struct turns *t)
{
    if (t->busy || sim_now(a->c->s) < t->ghost_until)
        return;
    t->busy = true;
    turns_work(a, t);
    t->busy = false;
}

void turns_verify(struct actor *a, struct turns *t)
{
    struct handle h;
    int r;

    if (sim_now(a->c->s) < t->ghost_until)
        actor_sleep(a, t->ghost_until - sim_now(a->c->s));
    r = handle_open(a, &h, t->ino, TC_OPEN_READ);

    if (r) {
        if (!t->view || !outcome_unknown(a, r, "open"))
            cluster_fail(a->c, "%s: open at the end: %s", t->name, tc_error_name(r));
        return;
    }
    if ((t->view || late_data_closed(a, t)) && read_all(a, t, &h))
        do_stat(a, t);
    handle_close(a, &h);
    for (unsigned i = 0; i < COPIES_MAX && !a->c->failed; i++) {
        if (t->copies[i])
            turns_verify(a, t->copies[i]);
    }
}
