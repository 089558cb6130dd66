/* SPDX-License-Identifier: Apache-2.0 */
/* The cache of sorted lists, and the pass over a directory that makes one. */
#include "gateway/s3/objects/sorted_names.h"

#include <sys/stat.h>
#include <utlist.h>
#include <xxhash.h>

#include "pathfs/walk.h"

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
    const char *ceiling; /* the last entry that was kept when the list was trimmed */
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

static uint64_t version_of(const struct node *dir)
{
    const uint64_t state[] = {dir->ino, dir->change, dir->ctime, dir->size};

    return XXH3_64bits(state, sizeof state);
}

static struct s3_names *find_cached(struct s3 *s3, const struct node *dir, const char *from, const struct s3_seen *seen)
{
    uint64_t current = version_of(dir);

    for (struct s3_names *l = s3->names; l; l = l->next) {
        if (l->dir.ino != dir->ino || strcmp(from, l->from) < 0 || (!l->complete && s3_names_seek(l, from) == l->n))
            continue;
        if (l->version == current || (s3_seen_has(seen, l->version) && env_now(s3->files->fs.env) < l->read_at + OUTDATED_NS)) {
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

static void add(struct pass *p, const struct pathfs_entry *e)
{
    struct s3_names *l = p->names;
    char text[NAME_LEN_MAX + 2] = "";
    size_t len = (size_t)(stpcpy(text, e->name) - text);
    struct s3_name *name;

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

static int read_all(struct fiber *f, struct pass *p)
{
    size_t mark = fiber_mark(f);
    struct pathfs_dir *d = pathfs_dir_open(f, p->names->dir.ino, PAGE);
    int r = 0;

    while (r == 0 && !d->eof) {
        r = pathfs_dir_read(f, d);
        for (unsigned i = 0; i < d->n; i++)
            add(p, &d->page[i]);
        if (!d->eof)
            trim(p);
    }
    fiber_release(f, mark);
    return r;
}

int s3_names_get(struct fiber *f, struct s3 *s3, const struct node *dir, const char *from, const struct s3_seen *seen,
                 struct s3_names **ret_names)
{
    struct pass p = {.s3 = s3, .names = find_cached(s3, dir, from, seen)};

    if (!p.names) {
        int r;

        p.names = tc_malloc(sizeof *p.names);
        *p.names = (struct s3_names){.version = version_of(dir), .dir = *dir, .from = tc_strdup(from), .complete = true, .refs = 1};
        s3->directory_passes++;
        r = read_all(f, &p);
        if (r < 0) {
            list_free(s3, p.names);
            return r;
        }
        sort(p.names);
        p.names->read_at = env_now(f->env);
        LL_PREPEND(s3->names, p.names);
    }
    *ret_names = p.names;
    return 0;
}
