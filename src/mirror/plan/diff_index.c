/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collects the files and directories that may differ between two snapshots from the metadata leader's index of changes (PROTOCOL 18.1), at
 * a cost that follows the number of changes. The requests go through the mount. diff_by_index() returns 1 if the leader or the mount cannot
 * give a complete answer, and diff.c then walks both trees instead.
 *
 * This file also implements diff_settings(), which uses the same request to list the directories that have a quota, a snapshot schedule, a
 * trash retention, a storage class or their own keys.
 */
#include "control/mount_request.h"
#include "mirror/plan/diff_int.h"

struct index {
    struct diff *d;
    uint64_t older;
    bool ask_links;
    int refusal; /* the result of mount_request() that made a function return 1 */
    struct diff_file *large; /* directories that the leader did not search for a file */
    size_t n_large;
    struct dir_settings *settings;
    size_t n_settings;
};

static struct index *index_new(struct diff *d)
{
    struct index *x = tc_calloc(1, sizeof(*x));
    struct stat st;

    x->d = d;
    x->older = fstat(d->trees[OLD].top, &st) == 0 ? st.st_ino : 0;
    return x;
}

static void index_free(struct index *x)
{
    free(x->large);
    free(x->settings);
    free(x);
}

static void take_entry(struct index *x, uint32_t query, const struct diff_entry *e)
{
    uint32_t dir = diff_dir(x->d, e->dir), child = e->is_dir ? diff_dir(x->d, e->ino) : PLAN_TOP;
    char name[NAME_MAX + 1];

    (void)snprintf(name, sizeof(name), "%.*s", (int)e->name.n, e->name.n ? e->name.p : "");
    if (query == DIFF_DIRECTORIES) {
        plan_place(x->d->plan, child, e->in == DIFF_IN_NEWER, dir, name);
    } else if (!*name) {
        x->large = array_grow(x->large, x->n_large, sizeof(*x->large));
        x->large[x->n_large++] = (struct diff_file){.ino = e->ino, .dir = dir};
    } else if (!e->is_dir) {
        diff_add_file(x->d, e->ino, dir, name, e->in);
    }
}

/* Asks about the @n inodes @inos, or for all pages if the query takes no inodes. */
static int ask(struct index *x, uint32_t query, uint64_t *inos, size_t n)
{
    struct snapshot_diff_req req = {.has_ctx = true, .older = x->older, .query = query};
    struct snapshot_diff_res res;
    uint8_t cursor[512];

    do {
        req.inos = (struct wire_u64s){inos, (uint32_t)MIN(n, (size_t)DIFF_INOS_MAX)};
        x->refusal = mount_request(x->d->trees[NEW].top, MSG_SNAPSHOT_DIFF, &req, &res);
        if (x->refusal || res.cursor.n > sizeof(cursor) || res.answered > n)
            return 1;
        for (uint32_t i = 0; i < res.entries.n; i++)
            take_entry(x, query, &res.entries.items[i]);
        for (uint32_t i = 0; i < res.settings.n; i++) {
            struct wire_str *name = &res.settings.items[i].class_name;

            name->p = name->n ? pool_copy(&x->d->plan->pool, name->p, name->n) : NULL; /* The next request replaces the reply. */
            x->settings = array_grow(x->settings, x->n_settings, sizeof(*x->settings));
            x->settings[x->n_settings++] = res.settings.items[i];
        }
        x->ask_links = x->ask_links || res.ask_links;
        if (res.cursor.n)
            memcpy(cursor, res.cursor.p, res.cursor.n);
        req.cursor = (struct wire_bin){cursor, res.cursor.n};
        inos = n ? inos + res.answered : NULL;
        n -= res.answered;
    } while (req.cursor.n || n);
    return 0;
}

/* ---- directories ---- */

static struct diff_dir *last_dir(const struct diff *d)
{
    return ELMT_FROM_HH(d->dirs->hh.tbl, d->dirs->hh.tbl->tail);
}

/* Finds the places of the directories that were discovered after @known, and of their ancestors. */
static int locate_after(struct index *x, const struct diff_dir *known)
{
    int r = 0;

    while (r == 0 && known->hh.next) {
        uint64_t *inos = NULL;
        size_t n = 0;

        while (known->hh.next) {
            known = known->hh.next;
            inos = array_grow(inos, n, sizeof(*inos));
            inos[n++] = known->ino;
        }
        r = ask(x, DIFF_DIRECTORIES, inos, n);
        free(inos);
    }
    return r;
}

/* The index says nothing about the content of a directory that is in only one of the snapshots. */
static int list_if_one_sided(struct diff *d, uint32_t dir)
{
    const struct item *it = &d->plan->items[dir];
    int side = item_in(it, NEW), r;
    struct listing l;

    if (item_in(it, OLD) == item_in(it, NEW))
        return item_in(it, NEW) ? 0 : 1;
    r = diff_list(d, dir, side, &l);
    for (size_t i = 0; r == 0 && i < l.n; i++) {
        if (l.entries[i].is_dir)
            (void)diff_dir(d, l.entries[i].ino);
        else
            diff_add_file(d, l.entries[i].ino, dir, l.entries[i].name, 1u << side);
    }
    listing_free(&l);
    return r;
}

/* Locates and, where necessary, lists all directories that were discovered after @done. */
static int explore_after(struct index *x, const struct diff_dir *done)
{
    int r = 0;

    while (r == 0 && done->hh.next) {
        const struct diff_dir *located;

        r = locate_after(x, done);
        located = last_dir(x->d);
        while (r == 0 && done != located) {
            done = done->hh.next;
            r = list_if_one_sided(x->d, done->index);
        }
    }
    return r;
}

/* ---- files ---- */

/* A file that has only new entries may still be a link to one that the old snapshot has. */
static int ask_for_old_links(struct index *x)
{
    const struct diff *d = x->d;
    uint64_t *inos = NULL;
    size_t n = 0;
    int r;

    diff_sort_files(x->d);
    for (size_t first = 0, end = 0; first < d->n_files; first = end) {
        uint32_t in = 0;

        for (; end < d->n_files && d->files[end].ino == d->files[first].ino; end++)
            in |= d->files[end].in;
        if (in == DIFF_IN_NEWER) {
            inos = array_grow(inos, n, sizeof(*inos));
            inos[n++] = d->files[first].ino;
        }
    }
    r = n ? ask(x, DIFF_FILES, inos, n) : 0;
    free(inos);
    return r;
}

static int by_directory_and_inode(const void *left, const void *right)
{
    const struct diff_file *a = left, *b = right;

    return a->dir != b->dir ? (a->dir < b->dir ? -1 : 1) : (a->ino > b->ino) - (a->ino < b->ino);
}

static int search_large_dir(struct index *x, uint32_t dir, int side)
{
    struct listing l;
    int r = diff_list(x->d, dir, side, &l);

    for (size_t i = 0; r == 0 && i < l.n; i++) {
        const struct diff_file key = {.ino = l.entries[i].ino, .dir = dir};

        if (bsearch(&key, x->large, x->n_large, sizeof(key), by_directory_and_inode))
            diff_add_file(x->d, key.ino, dir, l.entries[i].name, 1u << side);
    }
    listing_free(&l);
    return r;
}

static int search_large_dirs(struct index *x)
{
    if (x->n_large)
        qsort(x->large, x->n_large, sizeof(*x->large), by_directory_and_inode);
    for (size_t i = 0; i < x->n_large; i++) {
        uint32_t dir = x->large[i].dir;

        if ((i == 0 || dir != x->large[i - 1].dir) && (search_large_dir(x, dir, OLD) < 0 || search_large_dir(x, dir, NEW) < 0))
            return -1;
    }
    return 0;
}

int diff_by_index(struct diff *d)
{
    struct index *x = index_new(d);
    const struct diff_dir *explored;
    int r = ask(x, DIFF_CHANGES, NULL, 0);

    for (size_t i = 0; d->retries && i < d->retries->n; i++) {
        const struct retry *skipped = &d->retries->entries[i];

        (void)diff_dir(d, skipped->is_dir ? skipped->ino : skipped->dir);
    }
    r = r ? r : explore_after(x, d->dirs);
    explored = last_dir(d);
    r = r ? r : ask_for_old_links(x);
    if (r == 0 && x->ask_links) /* This must come last, so that it covers every link that was removed before the other queries. */
        r = ask(x, DIFF_LINKS, NULL, 0);
    r = r ? r : explore_after(x, explored);
    r = r ? r : search_large_dirs(x);
    if (r == 0)
        diff_add_retries(d);
    index_free(x);
    return r;
}

/* ---- settings ---- */

static int settings_refused(int refusal)
{
    if (refusal == 1 || refusal == -TC_E_BAD_MESSAGE)
        return mirror_fail_as(FAIL_TOO_OLD, "the mount or the metadata leader runs an older version without mirrors; see tercet status and "
                              "tercet mount --upgrade");
    if (refusal == -TC_E_PERM)
        return mirror_fail_as(FAIL_PERMISSION, "a mirror must be run by root, outside of containers");
    if (refusal == -TC_E_OPNOTSUPP)
        return mirror_fail_as(FAIL_AGAIN, "the cluster has not counted its directories yet; run tercet usage on the source, and try again "
                              "when that count is complete");
    return mirror_fail_as(failure_of(refusal), "cannot read the settings of the directories: %s", tc_strerror(refusal));
}

int diff_settings(int top, settings_fn *fn, void *arg)
{
    struct plan plan;
    struct diff d;
    int r = diff_begin(&d, (const int[]){top, top}, &plan);
    struct index *x = index_new(&d);

    r = r ? r : ask(x, DIFF_SETTINGS, NULL, 0);
    for (size_t i = 0; r == 0 && i < x->n_settings; i++)
        (void)diff_dir(&d, x->settings[i].dir);
    r = r ? r : locate_after(x, d.dirs);
    r = r > 0 ? settings_refused(x->refusal) : r < 0 ? r : plan_measure(&plan);
    for (size_t i = 0; r == 0 && i < x->n_settings; i++) {
        uint32_t index = diff_dir(&d, x->settings[i].dir);
        char *path = item_in(&plan.items[index], NEW) ? plan_path(&plan, index, NEW) : NULL;

        if (path)
            fn(arg, path, &x->settings[i]);
        else
            r = mirror_fail_as(FAIL_NOT_FOUND, "cannot find a directory that has settings in the snapshot");
        free(path);
    }
    index_free(x);
    diff_end(&d);
    plan_fini(&plan);
    return r;
}
