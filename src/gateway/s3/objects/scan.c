/* SPDX-License-Identifier: Apache-2.0 */
/* The scan is a tree walk whose entries come from sorted_names.h. Child fibers load the attributes and records of files. */
#include "gateway/s3/objects/scan.h"

#include "gateway/s3/objects/directory.h"
#include "gateway/s3/objects/record_cache.h"
#include "gateway/s3/objects/sorted_names.h"
#include "gateway/s3/objects/verify.h"
#include "gateway/s3/objects/tags.h"
#include "gateway/s3/protocol/key.h"
#include "pathfs/walk.h"

#define LOADS_MAX 32         /* lookups at a time */
#define LARGE_DIRECTORY 2000 /* entries; a smaller one is simply read again when it has changed between two pages */

struct page {
    struct s3_scan *s;
    struct pathfs_walk walk;
    struct fiber_group loads;
    struct pathfs_entry entry; /* Its name is the whole key, and its mode is 0 for a special file. */
};

/* The data of a level, whose name is the key of its directory. */
struct frame {
    struct s3 *s3;
    char *from; /* the lowest entry that is still needed */
    struct s3_names *names;
    size_t at;
};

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

static void frame_fini(struct fiber *f TC_UNUSED, void *arg)
{
    struct frame *frame = arg;

    s3_names_unref(frame->s3, frame->names);
    free(frame->from);
}

static void enter(struct page *p, const struct node *dir, const char *base)
{
    struct frame *frame = fiber_alloc(p->walk.f, sizeof *frame, frame_fini);

    *frame = (struct frame){.s3 = p->s->s3, .from = first_needed(p->s, base)};
    (void)pathfs_walk_enter(&p->walk, dir, base, frame);
}

static int next_name(struct pathfs_walk *w, const struct pathfs_entry **ret_entry)
{
    struct page *p = w->arg;
    struct frame *frame = w->level->data;
    const struct s3_name *name;

    if (p->s->omit == S3_OMIT_FILES && w->level->dir.nlink == 2) /* It has no subdirectories. */
        return 0;
    while (!frame->names || frame->at == frame->names->n) {
        int r;

        if (frame->names && frame->names->complete)
            return 0;
        if (frame->names) {
            free(frame->from);
            frame->from = tc_asprintf("%s\001", frame->names->items[frame->at - 1]->text);
            s3_names_unref(frame->s3, TAKE(frame->names));
        }
        r = s3_names_get(w->f, frame->s3, &w->level->dir, frame->from, &p->s->seen, &frame->names);
        if (r < 0)
            return r;
        frame->at = s3_names_seek(frame->names, frame->from);
    }
    name = frame->names->items[frame->at++];
    p->entry = (struct pathfs_entry){.name = fiber_own(w->f, tc_asprintf("%s%s", w->level->name, name->text)),
                                     .mode = name->special ? 0 : strchr(name->text, '/') ? S_IFDIR : S_IFREG};
    *ret_entry = &p->entry;
    return s3_starts_with(p->entry.name, p->s->prefix) && (!p->s->until || strcmp(p->entry.name, p->s->until) <= 0);
}

/* ---- items ---- */

static struct s3_item *add_item(struct page *p, const char *key, size_t len)
{
    struct s3_item *item = &p->s->items[p->s->n++];

    *item = (struct s3_item){.key = memcpy(tc_calloc(1, len + 1), key, len), .parent = p->walk.level ? p->walk.level->dir.ino : 0};
    return item;
}

static void item_fini(struct s3_item *item)
{
    free(item->key);
    s3_fields_fini(&item->object.record);
    s3_fields_fini(&item->tags);
}

struct load {
    const struct s3_scan *s;
    struct s3_item *item;
    char name[NAME_LEN_MAX + 1];
};

/* @key is that of an entry of the current directory. */
static struct load load_of(const struct page *p, struct s3_item *item, const char *key)
{
    const char *name = key + strlen(p->walk.level->name);
    struct load load = {.s = p->s, .item = item};

    memcpy(load.name, name, strcspn(name, "/"));
    return load;
}

/* The item's node stays empty if the entry has been deleted, or replaced by another kind of file. */
static int load_item(struct fiber *f, void *arg)
{
    const struct load *l = arg;
    struct s3_object *o = &l->item->object;
    bool is_dir = l->item->key[strlen(l->item->key) - 1] == '/', marked;
    int r = pathfs_lookup(f, l->s->top, l->item->parent, l->name, &o->node);

    if (l->s->omit && o->node.version)
        o->node = (struct node){0};
    r = r < 0 ? r : s3_record_load(f, l->s->s3, o);
    if (l->s->request_began)
        s3_verify(f, l->s->s3, o, l->s->request_began);
    marked = s3_object_is_marked(o);
    if (!l->s->metadata)
        s3_record_drop_headers(&o->record);
    else if (r == 0)
        r = s3_tags_load(f, l->s->s3, o, &l->item->tags);
    if (r < 0 || (o->node.mode & S_IFMT) != (is_dir ? S_IFDIR : S_IFREG))
        o->node = (struct node){0};
    l->item->skipped = !o->node.ino || strcmp(l->item->key, l->s->marker) <= 0 || (l->s->mode == S3_SCAN_OBJECTS && is_dir && !marked);
    return pathfs_is_gone(r) ? 0 : r == 0 && marked && l->s->mode == S3_SCAN_EMPTY_TREE ? S3_NOT_EMPTY : r;
}

static int look_up(struct page *p, const char *key, bool enters)
{
    struct load load = load_of(p, add_item(p, key, strlen(key)), key);
    int status = enters ? load_item(p->walk.f, &load) : fiber_group_start(&p->loads, load_item, &load, sizeof load);

    if (enters && load.item->object.node.ino)
        enter(p, &load.item->object.node, key);
    return status;
}

static int confirm_prefix(struct fiber *f, void *arg)
{
    const struct load *l = arg;
    bool found = false;
    int r = s3_directory_has_object(f, l->s->s3, l->s->top, l->item->parent, l->name, &found);

    l->item->skipped = !found;
    return r;
}

/*
 * Adds the first @len bytes of an entry's key as a common prefix. If that is less than the key of a directory, the following entries may
 * have the same prefix, so the search for an object must end before they are visited.
 */
static int add_prefix(struct page *p, const char *key, size_t len, bool is_dir)
{
    struct s3_scan *s = p->s;
    struct s3_item *item = add_item(p, key, len);
    struct load load = load_of(p, item, key);
    int status = 0;

    item->is_prefix = true;
    item->skipped = strcmp(item->key, s->marker) <= 0 || (s->n > 1 && item[-1].is_prefix && strcmp(item[-1].key, item->key) == 0);
    if (!item->skipped && is_dir && !key[len])
        return fiber_group_start(&p->loads, confirm_prefix, &load, sizeof load);
    if (!item->skipped && is_dir)
        status = confirm_prefix(p->walk.f, &load);
    if (item->skipped)
        item_fini(&s->items[--s->n]);
    return status;
}

static bool is_hidden_directory(const struct s3_scan *s, const char *name_and_slash)
{
    char name[NAME_LEN_MAX + 1] = "";

    memcpy(name, name_and_slash, strcspn(name_and_slash, "/"));
    return name[0] == '.' || (s->user && !user_may_use_bucket(s->user, name));
}

static int visit(struct page *p, const char *key, uint32_t mode)
{
    const struct s3_scan *s = p->s;
    const char *delimiter = *s->delimiter ? strstr(key + strlen(s->prefix), s->delimiter) : NULL;

    if (s->mode == S3_SCAN_EMPTY_TREE && !S_ISDIR(mode))
        return S3_NOT_EMPTY;
    if (mode == 0 || (s->mode == S3_SCAN_DIRECTORIES && (!S_ISDIR(mode) || is_hidden_directory(s, key + strlen(p->walk.level->name)))))
        return 0;
    if (s->omit == S3_OMIT_FILES && !S_ISDIR(mode))
        return 0;
    if (!delimiter)
        return strlen(key) > S3_KEY_READ_MAX ? S3_KEY_TOO_LONG : look_up(p, key, S_ISDIR(mode) && s->mode != S3_SCAN_DIRECTORIES);
    return add_prefix(p, key, (size_t)(delimiter - key) + strlen(s->delimiter), S_ISDIR(mode));
}

/* ---- the page ---- */

/* Adds items until there is one more than the page holds, which shows that it is truncated. Some may turn out to be skipped. */
static int fill(struct page *p)
{
    struct s3_scan *s = p->s;
    unsigned kept = 0;
    int status = 0;

    while (status == 0 && p->walk.level && s->n <= s->max) {
        int event = pathfs_walk_next(&p->walk);

        status = event == PATHFS_ENTRY ? visit(p, p->entry.name, p->entry.mode) : MIN(event, 0);
    }
    status = fiber_group_wait(&p->loads, status);
    for (unsigned i = 0; i < s->n; i++) {
        if (s->items[i].skipped)
            item_fini(&s->items[i]);
        else
            s->items[kept++] = s->items[i];
    }
    s->n = kept;
    return status;
}

/* Outside of large directories, the next page needs nothing but the last key. */
static void note_versions(struct page *p)
{
    bool large = false;

    for (const struct pathfs_level *level = p->walk.level; level; level = level->parent) {
        const struct frame *frame = level->data;

        if (frame->names && level->dir.size >= LARGE_DIRECTORY) {
            s3_seen_add(&p->s->seen, frame->names->version);
            large = true;
        }
    }
    if (!large)
        p->s->seen.n = 0;
}

int s3_scan_page(struct fiber *f, struct s3_scan *s, const struct s3_object *dir)
{
    struct page p = {.s = s, .walk = {.f = f, .source = next_name, .arg = &p}, .loads = {.parent = f, .max = LOADS_MAX}};
    size_t mark = fiber_mark(f);
    const char *slash = strrchr(s->prefix, '/');
    const char *base = fiber_own(f, tc_asprintf("%.*s", slash ? (int)(slash + 1 - s->prefix) : 0, s->prefix));
    int status = 0;

    s3_scan_clear(s);
    s->items = tc_malloc((s->max + 1) * sizeof *s->items);
    if (slash && !slash[1] && s3_object_is_marked(dir) && strcmp(base, s->marker) > 0) {
        struct s3_item *item = add_item(&p, base, strlen(base));

        item->object.node = dir->node;
        s3_record_add_content(&item->object.record, &dir->record);
        if (s->metadata) {
            (void)s3_record_add_headers(&item->object.record, &dir->record); /* A record that was forged on a mount may be cut short. */
            status = s3_tags_load(f, s->s3, dir, &item->tags);
        }
    }
    if (strcmp(s->marker, base) <= 0 || s3_starts_with(s->marker, base))
        enter(&p, &dir->node, base);
    while (status == 0 && p.walk.level && s->n <= s->max)
        status = fill(&p);
    s->truncated = s->n > s->max;
    if (s->truncated)
        item_fini(&s->items[--s->n]);
    note_versions(&p);
    fiber_release(f, mark);
    return status;
}

void s3_scan_clear(struct s3_scan *s)
{
    while (s->n > 0)
        item_fini(&s->items[--s->n]);
    free(TAKE(s->items));
}

static void scan_fini(struct fiber *f TC_UNUSED, void *s)
{
    s3_scan_clear(s);
}

struct s3_scan *s3_scan_new(struct fiber *f, struct s3_scan settings)
{
    struct s3_scan *s = fiber_alloc(f, sizeof *s, scan_fini);

    *s = settings;
    s->prefix = s->prefix ? s->prefix : "";
    s->delimiter = s->delimiter ? s->delimiter : "";
    s->marker = s->marker ? s->marker : "";
    return s;
}
