/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An edit is a sequence of calls, each of which makes a new version. A writer that dies or loses its lease may leave other versions, so
 * under faults the edit begins only after the response's headers, when the version that it must deliver is the original one.
 */
#include "sim/programs/gateway_edits.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { FILE_MIN = 300000, FILE_MAX = 1500000, STEP_MAX = 20000, STEPS = 3, ROOM = FILE_MAX + STEPS * STEP_MAX };
enum step { APPEND, TOUCH, OVERWRITE, TRUNCATE, REGROW, STEP_KINDS };

struct version {
    size_t len;
    uint8_t data[ROOM];
};

struct round {
    struct actor *a;
    struct tc_file *file;
    uint64_t ino, kills;
    struct version versions[STEPS + 1];
    unsigned n;
    bool harmless; /* Every step was an append or a touch. */
    struct sim_request request;
    char path[48], etag[ETAG_SIZE];
};

static int write_at(struct round *r, struct version *v, size_t off, size_t len)
{
    for (size_t i = 0; i < len; i++)
        v->data[off + i] = (uint8_t)(1 + r->n * 60 + (off + i) % 59);
    v->len = MAX(v->len, off + len);
    return a_write(r->a, r->file, v->data + off, len, off, false);
}

static int resize(struct round *r, struct version *v, size_t len)
{
    if (len < v->len)
        memset(v->data + len, 0, v->len - len);
    v->len = len;
    return a_truncate(r->a, r->ino, len);
}

static int create(struct round *r)
{
    struct actor *a = r->a;
    int status;

    snprintf(r->path, sizeof r->path, "/files/edited%" PRIu64, sim_now(a->c->s));
    status = a_make(a, tc_client_root(a->cl->tc), r->path + strlen("/files/"), S_IFREG | 0644, true);
    r->ino = a->ino;
    status = status ? status : a_open(a, r->ino, TC_OPEN_WRITE, &r->file);
    status = status ? status : write_at(r, &r->versions[0], 0, FILE_MIN + sim_below(&a->rng, FILE_MAX - FILE_MIN));
    status = status ? status : a_fsync(a, r->file);
    status = status ? status : a_getattr(a, r->ino);
    node_etag(&(struct node){.ino = r->ino, .ctime = a->ctime, .size = a->size}, r->etag);
    r->n = 1;
    return status;
}

static int edit(struct round *r, enum step step)
{
    struct version *v = &r->versions[r->n];
    size_t len = 1 + sim_below(&r->a->rng, STEP_MAX), off = sim_below(&r->a->rng, v[-1].len + 1);
    int status;

    *v = v[-1];
    if (step == APPEND || step == OVERWRITE)
        status = write_at(r, v, step == APPEND ? v->len : off, len);
    else if (step == TOUCH)
        status = a_utimes(r->a, r->ino, NS_PER_S);
    else
        status = resize(r, v, step == TRUNCATE ? off : r->versions[0].len);
    r->n++;
    return status;
}

static void judge(const struct round *r, const struct exchange *x, struct edit_counts *counts)
{
    struct cluster *c = r->a->c;
    const uint8_t *data;
    unsigned candidates;
    size_t len;

    if (sim_status(x) != 200 || !sim_content(x, &data, &len)) {
        counts->aborted += sim_status(x) == 200;
        if (!c->opt.faults && (r->harmless || sim_status(x) != 200))
            cluster_fail(c, "%s: the download failed, with status %u", r->path, sim_status(x));
        return;
    }
    counts->whole++;
    candidates = strcmp(sim_answer_header(x, "ETag"), r->etag) == 0 ? 1 : r->n;
    for (unsigned i = 0; i < candidates; i++) {
        if (len == r->versions[i].len && (len == 0 || memcmp(data, r->versions[i].data, len) == 0))
            return;
    }
    cluster_fail(c, "%s: the %zu bytes that were downloaded are not the version that the ETag names", r->path, len);
}

static void race(struct round *r, struct exchange *x)
{
    struct actor *a = r->a;
    bool after_headers = a->c->opt.faults || sim_below(&a->rng, 2);
    int status = 0;

    while (after_headers && !sim_has_headers(x) && !sim_answered(x) && !a->c->failed)
        actor_sleep(a, NS_PER_MS / 10);
    r->harmless = sim_below(&a->rng, 3) == 0;
    while (status == 0 && r->n <= STEPS && a->cl->kills == r->kills) {
        status = edit(r, (enum step)sim_below(&a->rng, r->harmless ? OVERWRITE : STEP_KINDS));
        actor_sleep(a, sim_below(&a->rng, 2 * NS_PER_MS));
    }
    while (!sim_answered(x) && !a->c->failed)
        actor_sleep(a, NS_PER_MS);
}

void edit_during_download(struct actor *a, struct sim_gateway *g, struct edit_counts *counts)
{
    struct round *r = tc_calloc(1, sizeof *r);
    struct exchange *x = NULL;

    r->a = a;
    r->kills = a->cl->kills;
    if (create(r) == 0 && sim_gateway_lives(g)) {
        r->request = (struct sim_request){.method = "GET", .path = r->path, .leaves_at = UINT64_MAX,
                                          .read_pace_ns = sim_below(&a->rng, 8) * NS_PER_MS};
        x = sim_ask(g, &r->request);
        race(r, x);
        judge(r, x, counts);
    }
    if (r->file)
        a_release(a, r->file, r->kills);
    if (!x || sim_exchange_free(x))
        free(r);
}
