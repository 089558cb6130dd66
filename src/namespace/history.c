/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements history.h. Snapshots are searched through the directory that contains the file today, even if that directory had another path
 * at the time. In case the directory is newer than a snapshot, the snapshots of its ancestors are also searched by path.
 */
#include "namespace/history.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/wire/messages/schedule.h"
#include "namespace/version_id.h"

struct found {
    struct version_place place;
    uint32_t snapshot_number;
    struct version_place *oldest; /* the end of the list that begins at `place` */
};

static int unless_absent(int r)
{
    return r == -TC_E_NODATA ? 0 : r;
}

static void *allocate(struct history *h, size_t size)
{
    void *p = wire_arena_alloc(&h->places, size);

    ASSERT(p);
    return memset(p, 0, size);
}

static struct found *add(struct history *h, struct file_version version, struct version_place place)
{
    struct found *found = allocate(h, sizeof(*found));

    *found = (struct found){.place = place, .oldest = &found->place};
    version.it = found;
    if ((h->n & (h->n + 1)) == 0) /* Its capacity is one less than a power of two. */
        h->list = tc_realloc(h->list, (2 * h->n + 1) * sizeof(*h->list));
    h->list[h->n++] = version;
    return found;
}

/* ---- the current file and snapshots ---- */

/* @snapshot is NULL for the current file. A stored directory named .snapshots holds no versions. */
static int add_file(struct history *h, unsigned dir, const struct snapshot_item *snapshot)
{
    const char *name = snapshot ? memcpy(allocate(h, snapshot->name.n + 1), snapshot->name.p, snapshot->name.n) : NULL;
    struct file_version version = {0};
    int r = h->source->examine(h->arg, dir, name, &version);

    if (r || (snapshot && !ino_is_view(version.ino)))
        return unless_absent(r);
    version.at = snapshot ? snapshot->made : VERSION_NOW;
    version.since = version.ctime;
    version.ino = ino_count(version.ino);
    add(h, version, (struct version_place){.snapshot = name, .dir = dir})->snapshot_number = snapshot ? snapshot->k : 0;
    return 0;
}

static bool has_snapshot(const struct history *h, uint32_t number)
{
    for (size_t i = 0; i < h->n; i++) {
        if (((const struct found *)h->list[i].it)->snapshot_number == number)
            return true;
    }
    return false;
}

static int add_snapshots(struct history *h, unsigned dir)
{
    struct snapshot_list_req req = {.has_ctx = true};
    struct snapshot_list_res res = {0};
    int r = 0;

    while (r == 0 && !res.eof) {
        r = h->source->ask(h->arg, dir, MSG_SNAPSHOT_LIST, &req, &res);
        for (uint32_t i = 0; r == 0 && i < res.items.n; i++) {
            req.after = res.items.items[i].k;
            r = dir > 0 && has_snapshot(h, req.after) ? 0 : add_file(h, dir, &res.items.items[i]);
        }
    }
    return unless_absent(r);
}

/* ---- the trash ---- */

static int add_trash(struct history *h)
{
    struct trash_list_req req = {.has_ctx = true, .here = true, .name = wire_str_of(h->paths[0])};
    struct trash_list_res res = {0};

    if (strchr(h->paths[0], '/'))
        return 0; /* Its directory has been deleted too. */
    while (!res.eof) {
        int r = h->source->ask(h->arg, 0, MSG_TRASH_LIST, &req, &res);

        if (r)
            return unless_absent(r);
        for (uint32_t i = 0; i < res.items.n; i++) {
            const struct trash_item *it = &res.items.items[i];

            if (!S_ISDIR(it->mode))
                (void)add(h, version_in_trash(it),
                          (struct version_place){.trash_dir = it->dir, .trash_id = it->id, .was_hidden = it->was_hidden});
        }
        req.after = res.after;
        req.after_id = res.after_id;
    }
    h->trash_keep_s = res.keep;
    h->knows_trash = true;
    return 0;
}

/* ---- a versioned bucket ---- */

/* The last row that was read. Each directory shows only the rows since its creation, so the next one up continues from here. */
struct row_cursor {
    uint64_t id, at;
    uint64_t versioned_since;
    bool done;
};

static struct version_place *current_place(const struct history *h)
{
    return h->n && h->list[0].at == VERSION_NOW ? h->list[0].it : NULL;
}

/* A row is dated as S3 shows it, unless that would change the order of the rows. */
static void add_row(struct history *h, unsigned dir, const struct version_item *it, struct row_cursor *last)
{
    const struct version_place place = {.dir = dir, .version_id = it->id, .has_row = true, .is_marker = !it->has_attr};
    struct file_version row = version_in_bucket(it);

    row.at = row.since = last->at = MIN(row.at, last->at - (last->at > 0));
    last->id = it->id;
    last->done = it->oldest;
    if (it->has_attr && !it->superseded && current_place(h) && h->list[0].ino == ino_count(it->attr.ino)) {
        *current_place(h) = place;
        h->list[0].since = MIN(h->list[0].since, row.since);
        h->list[0].until = row.until;
        h->list[0].hole_from = row.hole_from;
        h->list[0].hole_to = row.hole_to;
    } else {
        (void)add(h, row, place);
    }
}

static int add_rows(struct history *h, unsigned dir, struct row_cursor *last)
{
    const struct wire_str key = wire_str_of(h->paths[dir]);
    struct version_list_req req = {.has_ctx = true, .prefix = key, .exact = true, .from_key = key, .after_id = last->id};
    struct version_list_res res = {0};

    while (!res.eof && !last->done) {
        int r = h->source->ask(h->arg, dir, MSG_VERSION_LIST, &req, &res);

        if (r)
            return r;
        for (uint32_t i = 0; i < res.items.n; i++)
            add_row(h, dir, &res.items.items[i], last);
        last->versioned_since = res.versioned_since;
        h->is_versioned = true;
        h->versioned_since = res.versioned_since;
        req.from_seq = res.from_seq;
        h->truncated = !res.eof && h->max && h->n >= h->max;
        last->done = last->done || h->truncated;
    }
    return 0;
}

/* The version null gets a row before its content changes, unless it has hard links (PROTOCOL 20.4). Its ctime therefore means nothing. */
static int identify_current(struct history *h, uint64_t versioned_since)
{
    struct file_version *file = &h->list[0];
    const int r = h->source->identify(h->arg, versioned_since, &current_place(h)->version_id);

    if (r == 0 && current_place(h)->version_id == VERSION_NULL && !file->has_links) {
        file->since = MIN(file->since, versioned_since);
        file->until = VERSION_NOW;
        file->is_certain = true;
    }
    return r;
}

static int add_bucket(struct history *h)
{
    struct row_cursor last = {.at = VERSION_NOW};
    int r = 0;

    for (unsigned dir = 0; r == 0 && dir < h->n_dirs && (dir == 0 || last.versioned_since); dir++)
        r = unless_absent(add_rows(h, dir, &last));
    if (r == 0 && last.versioned_since && current_place(h) && !current_place(h)->has_row)
        r = identify_current(h, last.versioned_since);
    return unless_absent(r);
}

/* ---- the list ---- */

int history_collect(struct history *h)
{
    int r;

    ASSERT(h->n == 0 && h->n_dirs > 0);
    h->places.limit = SIZE_MAX;
    r = add_file(h, 0, NULL); /* This comes first, because it makes another client commit a truncate that it has deferred. */
    for (unsigned dir = 0; r == 0 && dir < h->n_dirs; dir++)
        r = add_snapshots(h, dir);
    r = r ? r : add_trash(h);
    return r ? r : add_bucket(h);
}

void history_fini(struct history *h)
{
    free(h->list);
    wire_arena_fini(&h->places);
}

static void merge(void *newer, void *older)
{
    struct found *found = newer;
    struct version_place *place = older;

    if (found->place.snapshot) {
        found->oldest->next = place;
        found->oldest = place;
    } else {
        found->place.snapshot = place->snapshot;
        found->place.dir = place->dir;
    }
}

void history_fold(struct history *h)
{
    h->n = versions_fold(h->list, h->n, merge);
}

bool history_keeps_current(const struct history *h)
{
    if (!current_place(h) || current_place(h)->has_row || h->trash_keep_s)
        return true;
    for (size_t i = 1; i < h->n; i++) {
        if (versions_same(&h->list[0], &h->list[i]))
            return true;
    }
    return false;
}

const char *version_where(const struct file_version *version)
{
    if (version->at == VERSION_NOW)
        return "now";
    if (version_place_of(version)->has_row)
        return "bucket";
    return version_place_of(version)->snapshot ? "snapshot" : "trash";
}
