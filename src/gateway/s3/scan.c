/* SPDX-License-Identifier: Apache-2.0 */
#include "gateway/s3/scan.h"

#include "gateway/s3/key.h"
#include "gateway/s3/names.h"
#include "gateway/s3/record_cache.h"

#define FLIGHT 32 /* lookups at a time */
#define LARGE_DIRECTORY 2000 /* entries; a smaller one is simply read again when it has changed between two pages */

struct s3_frame {
    struct s3_frame *above;
    struct facts dir; /* referred to, unless it is the first */
    char *base;       /* the key of the directory */
    char *from;       /* the lowest entry that is still needed */
    struct s3_names *names;
    size_t at;
};

static void advance(struct s3_scan *s);

/* ---- directories ---- */

/* Returns the lowest entry of the directory @base that can lead to a key above the marker and with the prefix. */
static char *first_needed(const struct s3_scan *s, const char *base)
{
    const char *by_prefix = s3_starts_with(s->prefix, base) ? s->prefix + strlen(base) : "";
    const char *rest = s3_starts_with(s->marker, base) ? s->marker + strlen(base) : "";
    size_t n = strcspn(rest, "/");
    char *by_marker = tc_asprintf("%.*s", (int)(n + (rest[n] == '/')), rest);

    if (strcmp(by_marker, by_prefix) >= 0)
        return by_marker;
    free(by_marker);
    return tc_strdup(by_prefix);
}

static void enter(struct s3_scan *s, const struct facts *dir, const char *base)
{
    struct s3_frame *f = tc_malloc(sizeof *f);

    *f = (struct s3_frame){.above = s->frame, .dir = *dir, .base = tc_strdup(base), .from = first_needed(s, base)};
    s->frame = f;
}

static void leave(struct s3_scan *s)
{
    struct s3_frame *f = s->frame;

    s->frame = f->above;
    if (f->above)
        tc_forget(s->s3->f->client, f->dir.ino, 1);
    s3_names_unref(s->s3, f->names);
    free(f->base);
    free(f->from);
    free(f);
}

static bool is_gone(int status)
{
    return status == -TC_E_NOENT || status == -TC_E_STALE;
}

static void note(struct s3_scan *s, int status)
{
    if (s->status == 0 && !is_gone(status))
        s->status = status;
}

static void use_names(struct s3_frame *f, struct s3_names *names)
{
    f->names = names;
    f->at = names ? s3_names_seek(names, f->from) : 0;
}

static void on_names(void *arg, int status, struct s3_names *names)
{
    struct s3_scan *s = arg;

    s->paused = false;
    note(s, status);
    use_names(s->frame, names);
    if (is_gone(status))
        leave(s);
    advance(s);
}

/* ---- items ---- */

static struct s3_item *add_item(struct s3_scan *s, const char *key, size_t len)
{
    struct s3_item *item = &s->items[s->n++];

    *item = (struct s3_item){.key = tc_asprintf("%.*s", (int)len, key), .scan = s, .parent = s->frame ? s->frame->dir.ino : 0};
    return item;
}

static void item_fini(struct s3_item *item)
{
    free(item->key);
    s3_fields_fini(&item->object.record);
}

static bool names_directory(const struct s3_item *item)
{
    return item->key[strlen(item->key) - 1] == '/';
}

static bool is_entered(const struct s3_item *item)
{
    return names_directory(item) && item->scan->mode != S3_SCAN_DIRECTORIES;
}

static void on_loaded(void *arg, int status)
{
    struct s3_item *item = arg;
    struct s3_scan *s = item->scan;
    const struct facts *facts = &item->object.facts;
    bool found = status == 0 && (names_directory(item) ? S_ISDIR(facts->mode) : S_ISREG(facts->mode));
    bool marked = s3_object_is_marked(&item->object);

    note(s, status == 0 && marked && s->mode == S3_SCAN_EMPTY_TREE ? S3_NOT_EMPTY : status);
    s3_record_drop_headers(&item->object.record);
    item->skipped = !found || strcmp(item->key, s->marker) <= 0 || (s->mode == S3_SCAN_OBJECTS && S_ISDIR(facts->mode) && !marked);
    if (found && is_entered(item))
        enter(s, facts, item->key);
    else if (facts->ino)
        tc_forget(s->s3->f->client, facts->ino, 1);
    s->flying--;
    if (is_entered(item))
        s->paused = false;
    advance(s);
}

static void on_found(void *arg, int status, const struct tc_entry *entry)
{
    struct s3_item *item = arg;

    if (status == 0 && entry->ino)
        item->object.facts = facts_of(&entry->attr);
    if (status < 0 || !s3_record_load(item->scan->s3, &item->object, on_loaded, item))
        on_loaded(item, status);
}

static void look_up(struct s3_scan *s, const char *key, const char *entry)
{
    struct s3_item *item = add_item(s, key, strlen(key));
    char *name = tc_asprintf("%.*s", (int)strcspn(entry, "/"), entry);

    s->flying++;
    s->paused = is_entered(item);
    (void)tc_lookup_below(s->s3->f->client, s->top, s->frame->dir.ino, name, on_found, item);
    free(name);
}

/* A directory that is a common prefix is not opened, so it is listed even if it is empty. */
static void add_prefix(struct s3_scan *s, const char *key, size_t len)
{
    struct s3_item *item = add_item(s, key, len);

    item->is_prefix = true;
    if (strcmp(item->key, s->marker) <= 0 || (s->n > 1 && item[-1].is_prefix && strcmp(item[-1].key, item->key) == 0))
        item_fini(&s->items[--s->n]);
}

static void visit(struct s3_scan *s, const struct s3_name *name, const char *key)
{
    const char *delimiter = *s->delimiter ? strstr(key + strlen(s->prefix), s->delimiter) : NULL;
    bool is_dir = strchr(name->text, '/') != NULL;

    if (s->mode == S3_SCAN_EMPTY_TREE && !is_dir)
        note(s, S3_NOT_EMPTY);
    else if (name->special || (s->mode == S3_SCAN_DIRECTORIES && (!is_dir || name->text[0] == '.')))
        return;
    else if (delimiter)
        add_prefix(s, key, (size_t)(delimiter - key) + strlen(s->delimiter));
    else if (strlen(key) > S3_KEY_READ_MAX)
        note(s, S3_KEY_TOO_LONG);
    else
        look_up(s, key, name->text);
}

/* ---- the page ---- */

static void step(struct s3_scan *s)
{
    struct s3_frame *f = s->frame;

    if (!f->names)
        use_names(f, s3_names_cached(s->s3, &f->dir, f->from, &s->seen));
    if (!f->names) {
        s->paused = true;
        s3_names_read(s->s3, &f->dir, f->from, on_names, s);
    } else if (f->at < f->names->n) {
        const struct s3_name *name = f->names->items[f->at++];
        char *key = tc_asprintf("%s%s", f->base, name->text);

        if (s3_starts_with(key, s->prefix))
            visit(s, name, key);
        else
            leave(s);
        free(key);
    } else if (f->names->complete) {
        leave(s);
    } else {
        free(f->from);
        f->from = tc_asprintf("%s\001", f->names->items[f->at - 1]->text);
        s3_names_unref(s->s3, TAKE(f->names));
    }
}

static void remove_skipped(struct s3_scan *s)
{
    unsigned kept = 0;

    for (unsigned i = 0; i < s->n; i++) {
        if (s->items[i].skipped)
            item_fini(&s->items[i]);
        else
            s->items[kept++] = s->items[i];
    }
    s->n = kept;
}

static bool wants_more(const struct s3_scan *s)
{
    return s->status == 0 && s->frame && s->n <= s->max;
}

/* Outside of large directories, the next page needs nothing but the last key. */
static void leave_all(struct s3_scan *s)
{
    bool large = false;

    for (; s->frame; leave(s)) {
        if (s->frame->names && s->frame->dir.size >= LARGE_DIRECTORY) {
            s3_seen_add(&s->seen, s->frame->names->version);
            large = true;
        }
    }
    if (!large)
        s->seen.n = 0;
}

/* The scan looks for one item more than the page holds, which shows that it is truncated. */
static void advance(struct s3_scan *s)
{
    do {
        while (wants_more(s) && !s->paused && s->flying < FLIGHT)
            step(s);
        if (s->paused || s->flying > 0)
            return;
        remove_skipped(s);
    } while (wants_more(s));
    s->truncated = s->n > s->max;
    if (s->truncated)
        item_fini(&s->items[--s->n]);
    leave_all(s);
    s->done(s->arg, s->status);
}

static void on_task(struct env_task *t)
{
    advance(container_of(t, struct s3_scan, task));
}

void s3_scan_start(struct s3_scan *s, const struct s3_object *dir)
{
    const char *slash;
    char *base;

    s->prefix = s->prefix ? s->prefix : "";
    s->delimiter = s->delimiter ? s->delimiter : "";
    s->marker = s->marker ? s->marker : "";
    s->items = tc_calloc(s->max + 1, sizeof *s->items);
    s->top = dir->facts.top;
    slash = strrchr(s->prefix, '/');
    base = tc_asprintf("%.*s", slash ? (int)(slash + 1 - s->prefix) : 0, s->prefix);
    if (slash && !slash[1] && s3_object_is_marked(dir) && strcmp(base, s->marker) > 0) {
        struct s3_item *item = add_item(s, base, strlen(base));

        item->object.facts = dir->facts;
        s3_record_add_content(&item->object.record, &dir->record);
    }
    if (strcmp(s->marker, base) <= 0 || s3_starts_with(s->marker, base))
        enter(s, &dir->facts, base);
    free(base);
    s->task.fn = on_task;
    env_defer(s->s3->f->env, &s->task);
}

void s3_scan_fini(struct s3_scan *s)
{
    while (s->n > 0)
        item_fini(&s->items[--s->n]);
    free(TAKE(s->items));
}
