/* SPDX-License-Identifier: Apache-2.0 */
/* Implements listing.h. Both sources supply one item more than the page holds, which shows whether it is truncated. */
#include "gateway/s3/versions/listing.h"

#include "gateway/s3/objects/verify.h"
#include "gateway/s3/protocol/key.h"

#define ATTEMPTS_MAX 100
#define VERIFIED_MAX 16 /* files at a time */

struct merge {
    const struct s3_resolved *dir;
    struct s3_scan *page;
    uint64_t after_id;
    struct s3_scan *rows, *files;
    bool all_files, has_dirs; /* as in struct version_list_res */
};

/* ---- Rows ---- */

/* A page that ended with a common prefix is continued from within it, so the table reports that prefix again. */
static void add_row(struct merge *m, const struct version_item *row)
{
    struct s3_item *item = &m->rows->items[m->rows->n];

    *item = (struct s3_item){.key = tc_asprintf("%.*s", (int)row->key.n, row->key.p), .is_prefix = !row->id, .version = row->id,
                             .time = row->time, .is_noncurrent = row->superseded != 0};
    if (item->is_prefix && strcmp(item->key, m->rows->n ? item[-1].key : m->page->marker) <= 0) {
        free(item->key);
        return;
    }
    m->rows->n++;
    if (row->has_attr) {
        item->object.node = node_of(&row->attr);
        s3_record_parse((const char *)row->xattr.p, row->xattr.n, &item->object.record);
        s3_object_validate(&item->object);
        s3_record_drop_headers(&item->object.record);
    }
}

/* A marker or a delimiter may be longer than the key of any row. */
static struct version_list_req first_request(const struct merge *m)
{
    const struct s3_scan *s = m->page;
    const bool within_key = m->after_id && strlen(s->marker) <= VERSION_KEY_MAX;
    const char *from = within_key || !*s->marker ? s->marker
                                                 : fiber_own(m->dir->f, tc_asprintf("%.*s\001", (int)VERSION_KEY_MAX, s->marker));

    return (struct version_list_req){.dir = m->dir->steps[1].ino, .prefix = wire_str_of(s->prefix), .from_key = wire_str_of(from),
                                     .delimiter = wire_str_of(strlen(s->delimiter) <= VERSION_KEY_MAX ? s->delimiter : ""),
                                     .after_id = within_key ? m->after_id : 0, .xattr = wire_str_of(PATHFS_S3_RECORD)};
}

static int read_rows(struct merge *m)
{
    const unsigned wanted = m->page->max + 1;
    struct version_list_req req = first_request(m);
    struct version_list_res res = {.eof = req.prefix.n > VERSION_KEY_MAX};

    s3_scan_clear(m->rows);
    m->rows->items = tc_malloc(wanted * sizeof *m->rows->items);
    m->all_files = !res.eof;
    while (!res.eof && m->rows->n < wanted) {
        int r;

        req.max = MIN(wanted - m->rows->n, VERSION_LIST_MAX);
        r = pathfs_version_list(m->dir->f, &req, &res);
        if (r < 0)
            return pathfs_is_gone(r) || r == -TC_E_NODATA ? S3_NO_BUCKET : r;
        for (size_t i = 0; i < res.items.n && m->rows->n < wanted; i++)
            add_row(m, &res.items.items[i]);
        m->all_files = m->all_files && res.all_files;
        m->has_dirs = m->has_dirs || res.dirs > 0;
        req.from_key = res.from_key;
        req.from_seq = res.from_seq;
        req.after_id = 0;
    }
    return 0;
}

/* ---- Merging ---- */

static int read_sources(struct merge *m)
{
    struct fiber *f = m->dir->f;
    int status = read_rows(m);

    if (status != 0 || !S_ISDIR(m->dir->last.node.mode) || (m->all_files && !m->has_dirs))
        return status;
    m->files->max++;
    m->files->omit = m->all_files ? S3_OMIT_FILES : S3_OMIT_VERSIONS;
    m->files->until = m->rows->n > m->page->max ? fiber_own(f, tc_strdup(m->rows->items[m->page->max].key)) : NULL;
    status = s3_scan_page(f, m->files, &m->dir->last);
    return status != 0 || m->all_files ? status : read_rows(m);
}

/* Whether the rows from @at on make the scan's @file redundant. If the newest row of its key is a file, that has the path now. */
static bool is_covered(const struct s3_scan *rows, unsigned at, const struct s3_item *file)
{
    for (; at < rows->n && strcmp(rows->items[at].key, file->key) == 0; at++) {
        const struct s3_item *row = &rows->items[at];
        const uint64_t ino = row->object.node.ino;

        if (file->is_prefix || row->version == file->version || ino == file->object.node.ino || (ino && !row->is_noncurrent))
            return true;
    }
    return false;
}

static void append(struct s3_scan *page, struct s3_item *item)
{
    if (page->n > 0 && strcmp(page->items[page->n - 1].key, item->key) == 0)
        item->is_noncurrent = true;
    page->items[page->n++] = *item;
    *item = (struct s3_item){0};
}

static void identify_file(const struct s3_resolved *dir, struct s3_item *file)
{
    const struct node *node = &file->object.node;

    file->version = s3_version_of(dir, node);
    file->time = S_ISREG(node->mode) ? version_time_of(VERSION_IDENTITY(node), dir->steps[1].versioned_since) : node->mtime;
}

/* If rows were deleted between the two readings, the page ends early, where the scan did. */
static void merge(struct merge *m)
{
    struct s3_scan *page = m->page;
    const char *until = m->files->until;
    unsigned row = 0, file = 0;

    page->items = tc_malloc(page->max * sizeof *page->items);
    while (page->n < page->max && (row < m->rows->n || file < m->files->n)) {
        if (file < m->files->n && (row == m->rows->n || strcmp(m->files->items[file].key, m->rows->items[row].key) <= 0)) {
            struct s3_item *item = &m->files->items[file++];

            identify_file(m->dir, item);
            if (!is_covered(m->rows, row, item))
                append(page, item);
        } else if (!until || strcmp(m->rows->items[row].key, until) <= 0) {
            append(page, &m->rows->items[row++]);
        } else {
            break;
        }
    }
    page->truncated = until || row < m->rows->n || file < m->files->n;
    page->seen = m->files->seen;
}

/* ---- The page ---- */

/* The newest row of a key is not its latest version if the previous page has ended with a file that has no row. */
static int check_first(const struct s3_resolved *dir, struct s3_scan *page)
{
    struct s3_item *first = page->items;
    struct s3_resolved *t;
    struct path path;
    int status;

    if (page->n == 0 || first->is_noncurrent || first->object.node.ino || strcmp(first->key, page->marker) != 0)
        return 0;
    (void)s3_key_path(dir->path.names[0], first->key, &path);
    t = s3_resolved_new(dir->f, dir->s3, dir->user, path);
    status = s3_resolve(t);
    first->is_noncurrent = s3_resolved_object(t) != NULL;
    return status;
}

/* The client may delete the last row before it continues, and only a sequence number still tells then where that row was. */
static int locate_last(const struct s3_resolved *dir, struct s3_item *last)
{
    const struct version_list_req req = {.dir = dir->steps[1].ino, .prefix = wire_str_of(last->key), .exact = true, .id = last->version,
                                         .max = 1};
    const bool is_row = !last->is_prefix && (!last->object.node.ino || last->object.node.version);
    struct version_list_res res;
    int r;

    if (!is_row || !version_id_is_alias(last->version))
        return 0;
    r = pathfs_version_list(dir->f, &req, &res);
    if (r < 0)
        return pathfs_is_gone(r) || r == -TC_E_NODATA ? S3_NO_BUCKET : r;
    last->position = res.from_seq + 1;
    return res.items.n > 0 && res.items.items[0].time == last->time ? 0 : S3_CONTENDED;
}

struct unverified {
    const struct s3_scan *page;
    struct s3_object *object;
};

/* The item must go on describing its version even if a mount writes the file meanwhile. */
static int verify_item(struct fiber *f, void *arg)
{
    const struct unverified *u = arg;
    const struct node listed = u->object->node;

    if (pathfs_refer(f, listed.ino, NULL) == 0)
        s3_verify(f, u->page->s3, u->object, u->page->request_began);
    return u->object->node.version == listed.version ? 0 : S3_CONTENDED;
}

static int verify_rows(struct fiber *f, struct s3_scan *page)
{
    struct fiber_group group = {.parent = f, .max = VERIFIED_MAX};

    for (unsigned i = 0; i < page->n; i++) {
        const struct unverified u = {page, &page->items[i].object};

        if (u.object->node.version && s3_object_is_unverified(u.object))
            (void)fiber_group_start(&group, verify_item, &u, sizeof u);
    }
    return fiber_group_wait(&group, 0);
}

static int attempt(const struct s3_resolved *dir, struct s3_scan *s, uint64_t after_id)
{
    struct merge m = {.dir = dir, .page = s, .after_id = after_id, .rows = s3_scan_new(dir->f, *s), .files = s3_scan_new(dir->f, *s)};
    int status = read_sources(&m);

    if (status != 0)
        return status;
    merge(&m);
    status = s->truncated && s->n == 0 ? S3_CONTENDED : check_first(dir, s);
    if (status == 0 && s->truncated)
        status = locate_last(dir, &s->items[s->n - 1]);
    return status ? status : verify_rows(dir->f, s);
}

int s3_versions_page(const struct s3_resolved *dir, struct s3_scan *s, uint64_t after_id)
{
    int status = S3_CONTENDED;

    ASSERT(s->max > 0);
    for (unsigned i = 0; status == S3_CONTENDED && i < ATTEMPTS_MAX; i++) {
        const size_t mark = fiber_mark(dir->f);

        s3_scan_clear(s);
        status = attempt(dir, s, after_id);
        fiber_release(dir->f, mark);
    }
    return status;
}
