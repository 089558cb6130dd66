/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Hidden files that nobody has touched for a day: their gateway died, or their client never came back.
 *
 *   directory ──► a page of names ──► each: still old? removed ──► the next page ...
 */
#include <string.h>
#include <sys/stat.h>

#include "common/base/log.h"
#include "gateway/upload/hidden_int.h"

#define PAGE 1000

struct sweep {
    struct files *f;
    struct walk walk;
    char (*names)[PATH_NAME_MAX + 1];
    unsigned n;
    uint64_t cookie;
    bool eof;
};

/* An upload may set the time of its last write; nobody sets that of its last change. */
static bool abandoned(const struct sweep *s, const struct attr *a)
{
    return S_ISREG(a->mode) && MAX(a->mtime, a->ctime) + UPLOAD_KEPT_NS < env_realtime(s->f->env);
}

static void next(struct sweep *s);

static void on_removed(void *arg, int status TC_UNUSED)
{
    next(arg);
}

static void on_candidate(void *arg, int status, const struct tc_entry *entry)
{
    struct sweep *s = arg;
    bool old = status == 0 && entry->ino && abandoned(s, &entry->attr);

    if (status == 0 && entry->ino)
        tc_forget(s->f->client, entry->ino, 1);
    if (old) {
        LOG_INFO("gateway", "deleting an abandoned upload", "name=%s", s->names[s->n]);
        (void)tc_unlink(s->f->client, s->walk.facts.ino, s->names[s->n], false, on_removed, s);
    } else {
        next(s);
    }
}

/* Those that are old, and those whose attributes only another client knows. */
static void on_names(void *arg, int status, const struct tc_dirent *entries, unsigned n, bool eof)
{
    struct sweep *s = arg;

    for (unsigned i = 0; status == 0 && i < n; i++) {
        const struct tc_dirent *e = &entries[i];

        if (S_ISREG(e->mode) && (!e->entry || abandoned(s, &e->entry->attr)) && e->name.n <= PATH_NAME_MAX) {
            memcpy(s->names[s->n], e->name.p, e->name.n);
            s->names[s->n++][e->name.n] = '\0';
        }
        s->cookie = e->cookie;
        if (e->entry)
            tc_forget(s->f->client, e->ino, 1);
    }
    s->eof = eof || status < 0 || n == 0;
    next(s);
}

static void next(struct sweep *s)
{
    if (s->n > 0) {
        (void)tc_lookup(s->f->client, s->walk.facts.ino, s->names[--s->n], on_candidate, s);
    } else if (!s->eof) {
        (void)tc_readdir(s->f->client, s->walk.facts.ino, s->cookie, PAGE, true, on_names, s);
    } else {
        walk_drop(&s->walk);
        s->f->n_ops--;
        free(s->names);
        free(s);
    }
}

static void on_directory(struct walk *w, int status)
{
    struct sweep *s = container_of(w, struct sweep, walk);

    s->eof = status < 0;
    next(s);
}

void upload_sweep(struct files *f)
{
    struct sweep *s = tc_calloc(1, sizeof *s);

    *s = (struct sweep){.f = f, .names = tc_calloc(PAGE, sizeof *s->names),
                        .walk = {.f = f, .names = hidden_dir, .n = HIDDEN_DIR_N, .done = on_directory}};
    f->n_ops++;
    walk_start(&s->walk, NULL);
}
