/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements history.h. Snapshots are searched through the directory that contains the file today, even if that directory had another path
 * at the time. In case the directory is newer than a snapshot, the snapshots of its ancestors are also searched by path.
 */
#include "namespace/history.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/wire/schedule.h"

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
                (void)add(h, version_in_trash(it), (struct version_place){.trash_dir = it->dir, .trash_id = it->id});
        }
        req.after = res.after;
        req.after_id = res.after_id;
    }
    h->trash_keep_s = res.keep;
    h->knows_trash = true;
    return 0;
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
    return r ? r : add_trash(h);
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
    if (h->n == 0 || h->list[0].at != VERSION_NOW || h->trash_keep_s)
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
    return version_place_of(version)->snapshot ? "snapshot" : "trash";
}
