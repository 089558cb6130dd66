/* SPDX-License-Identifier: Apache-2.0 */
#include "gateway/s3/names.h"

#include <sys/stat.h>
#include <utlist.h>
#include <xxhash.h>

/* A pass keeps LIST_BYTES, which is about 200000 short names, or less if other passes and listings are using TOTAL_BYTES. */
#define TOTAL_BYTES ((size_t)32 << 20)
#define LIST_BYTES ((size_t)10 << 20)
#define LIST_BYTES_MIN ((size_t)128 << 10)
#define NAME_OVERHEAD 32
#define LISTS_MAX 64
#define PAGE 1000
#define OUTDATED_NS (60 * NS_PER_S)

struct pass {
    struct s3 *s3;
    struct s3_names *names;
    uint64_t cookie;
    const char *ceiling; /* the last entry that was kept when the list was trimmed */
    s3_names_fn *done;
    void *arg;
};

static size_t cost(const struct s3_name *name)
{
    return strlen(name->text) + NAME_OVERHEAD;
}

static void drop_last(struct s3 *s3, struct s3_names *l)
{
    struct s3_name *name = l->items[--l->n];

    l->bytes -= cost(name);
    s3->names_bytes -= cost(name);
    free(name);
}

static void list_free(struct s3 *s3, struct s3_names *l)
{
    while (l->n > 0)
        drop_last(s3, l);
    free(l->items);
    free(l->from);
    free(l);
}

/* ---- the cache ---- */

/* Evicts the least recently used lists until @room more bytes would fit. */
static void evict(struct s3 *s3, size_t room)
{
    for (;;) {
        struct s3_names **oldest = NULL, *l;
        unsigned n = 0;

        for (struct s3_names **at = &s3->names; *at; at = &(*at)->next, n++) {
            if ((*at)->refs == 0)
                oldest = at;
        }
        if (!oldest || (n <= LISTS_MAX && s3->names_bytes + room <= TOTAL_BYTES))
            return;
        l = *oldest;
        *oldest = l->next;
        list_free(s3, l);
    }
}

void s3_names_unref(struct s3 *s3, struct s3_names *names)
{
    if (names && --names->refs == 0)
        evict(s3, 0);
}

void s3_names_free_all(struct s3 *s3)
{
    evict(s3, TOTAL_BYTES + 1);
}

static uint64_t version_of(const struct facts *dir)
{
    const uint64_t state[] = {dir->ino, dir->change, dir->ctime, dir->size};

    return XXH3_64bits(state, sizeof state);
}

struct s3_names *s3_names_cached(struct s3 *s3, const struct facts *dir, const char *from, const struct s3_seen *seen)
{
    uint64_t current = version_of(dir);

    for (struct s3_names *l = s3->names; l; l = l->next) {
        if (l->dir.ino != dir->ino || strcmp(from, l->from) < 0 || (!l->complete && s3_names_seek(l, from) == l->n))
            continue;
        if (l->version == current || (s3_seen_has(seen, l->version) && env_now(s3->f->env) < l->read_at + OUTDATED_NS)) {
            LL_DELETE(s3->names, l);
            LL_PREPEND(s3->names, l);
            l->refs++;
            return l;
        }
    }
    return NULL;
}

size_t s3_names_seek(const struct s3_names *names, const char *from)
{
    size_t low = 0, high = names->n;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (strcmp(names->items[middle]->text, from) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* ---- a pass ---- */

static int compare_names(const void *a, const void *b)
{
    return strcmp((*(struct s3_name *const *)a)->text, (*(struct s3_name *const *)b)->text);
}

static void sort(struct s3_names *l)
{
    if (l->n > 1)
        qsort(l->items, l->n, sizeof(struct s3_name *), compare_names);
}

/* The list may exceed its limit by a half, so that it is sorted only a few times. */
static void trim(struct pass *p)
{
    struct s3_names *l = p->names;
    size_t others, limit;

    evict(p->s3, l->bytes);
    others = MIN(p->s3->names_bytes - l->bytes, TOTAL_BYTES);
    limit = MIN(MAX((TOTAL_BYTES - others) / 2, LIST_BYTES_MIN), LIST_BYTES);
    if (l->bytes <= limit + limit / 2)
        return;
    sort(l);
    while (l->bytes > limit)
        drop_last(p->s3, l);
    l->complete = false;
    p->ceiling = l->items[l->n - 1]->text;
}

static void add(struct pass *p, const struct tc_dirent *e)
{
    struct s3_names *l = p->names;
    char text[PATH_NAME_MAX + 2] = "";
    size_t len = MIN(e->name.n, (size_t)PATH_NAME_MAX);
    struct s3_name *name;

    memcpy(text, e->name.p, len);
    if (strcmp(text, ".") == 0 || strcmp(text, "..") == 0 || is_own(&l->dir, text))
        return;
    if (S_ISDIR(e->mode))
        text[len++] = '/';
    if (strcmp(text, l->from) < 0 || (p->ceiling && strcmp(text, p->ceiling) > 0))
        return;
    name = tc_malloc(sizeof *name + len + 1);
    name->special = !S_ISDIR(e->mode) && !S_ISREG(e->mode);
    memcpy(name->text, text, len + 1);
    if (l->n == l->cap) {
        l->cap = MAX(2 * l->cap, (size_t)16);
        l->items = tc_realloc(l->items, l->cap * sizeof(struct s3_name *));
    }
    l->items[l->n++] = name;
    l->bytes += cost(name);
    p->s3->names_bytes += cost(name);
}

static void on_entries(void *arg, int status, const struct tc_dirent *entries, unsigned n, bool eof)
{
    struct pass *p = arg;

    if (status == 0 && p->s3->f->leaving)
        status = -TC_E_SHUTDOWN;
    for (unsigned i = 0; status == 0 && i < n; i++) {
        add(p, &entries[i]);
        p->cookie = entries[i].cookie;
    }
    if (status == 0 && !eof) {
        trim(p);
        (void)tc_readdir(p->s3->f->client, p->names->dir.ino, p->cookie, PAGE, false, on_entries, p);
        return;
    }
    if (status == 0) {
        sort(p->names);
        p->names->read_at = env_now(p->s3->f->env);
        LL_PREPEND(p->s3->names, p->names);
    } else {
        list_free(p->s3, TAKE(p->names));
    }
    p->done(p->arg, status, p->names);
    free(p);
}

void s3_names_read(struct s3 *s3, const struct facts *dir, const char *from, s3_names_fn *done, void *arg)
{
    struct pass *p = tc_calloc(1, sizeof *p);

    *p = (struct pass){.s3 = s3, .names = tc_calloc(1, sizeof *p->names), .done = done, .arg = arg};
    *p->names = (struct s3_names){.version = version_of(dir), .dir = *dir, .from = tc_strdup(from), .complete = true, .refs = 1};
    s3->directory_passes++;
    (void)tc_readdir(s3->f->client, dir->ino, 0, PAGE, false, on_entries, p);
}
