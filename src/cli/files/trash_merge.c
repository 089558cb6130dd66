/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Restores a file or a directory tree from the trash, for `tercet trash restore` (trash.h). In a tree, the newest deleted entry of each
 * path comes back, and nothing that exists is overwritten.
 *
 * One walk serves two purposes. It merges the trash into directories that exist. It also follows every tree that the servers have just
 * restored, where it brings back what they left (below feature level 18, or from an earlier directory of the same path), and counts what
 * came back and what stays.
 *
 * Entries that were deleted before --since stay in the trash. So do an SQLite journal that its database has outlived, an entry of which a
 * bucket has had a later version, and whatever was in directories that were more private than those on its path now. A deleted
 * directory whose content has been merged completely is dropped from the trash. Whatever cannot be restored is reported, and the walk
 * continues.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/files/restore_limits.h"
#include "cli/files/trash.h"
#include "common/base/json_any.h"
#include "common/config/progress.h"
#include "common/host/tree_walk.h"
#include "namespace/trash_rule.h"

#define RUN_NS (60 * NS_PER_S) /* Deletions that are further apart do not belong together. */

/* All entries of one name, newest first. */
struct group {
    struct trash_entry *first;
    size_t n;
    size_t n_sources; /* deleted directories, moved to the front, whose content is still to be merged */
    bool refused;     /* its newest entry is a regular file that could not be restored */
    bool restored;    /* the name came back just now ... */
    bool counted;     /* ... as a tree that was deleted whole, whose totals are in the report */
};

struct merge {
    struct trash *t;
    struct trash_report *report;
    int fd;
    const char *path;
    bool fresh; /* this command restored the directory, so a name that is taken is no conflict but a newer version */
    bool is_named; /* the user has given it as the destination */
    struct trash_entries entries;
    struct group *groups; /* ordered by name */
    size_t n_groups;
};

static void merge_dir(struct merge *m, const struct trash_entry *sources, size_t n);

void trash_missing(const struct trash *t, struct trash_report *report, enum failure code, const char *path, const char *fmt, ...)
{
    char reason[2 * PATH_MAX];
    va_list ap;

    va_start(ap, fmt);
    (void)vsnprintf(reason, sizeof reason, fmt, ap);
    va_end(ap);
    (void)cli_fail(t->cli, code, "%s: %s", cli_quote(path), reason);
    json_array_append_new(report->problems, json_pack("{s:o, s:o}", "path", json_name(path), "reason", json_name(reason)));
    report->missing++;
    report->left++;
}

static void failed(struct merge *m, const char *name, const char *what, int r)
{
    const char *why = r == -TC_E_BUSY ? "an earlier restore did not finish; use --to" : mount_strerror(r);
    char *path = tc_asprintf("%s%s%s", m->path, *name ? "/" : "", name);

    trash_missing(m->t, m->report, FAIL_INCOMPLETE, path, "%s%s%s", what, r ? ": " : "", r ? why : "");
    free(path);
}

/* ---- one entry ---- */

static int restore(struct trash *t, const struct trash_entry *e, int fd, const char *name, const char *path, struct trash_report *report)
{
    struct trash_req req = {.has_ctx = true, .op = TRASH_RESTORE, .dir = e->dir, .id = e->id ? e->id : e->item, .name = wire_str_of(name),
                            .since = t->since, .entry = wire_str_of(e->id || e->item ? "" : e->path),
                            .if_latest = !t->chosen || t->chosen != e->id, .if_private = !t->to};
    struct trash_res res;
    int r;

    do {
        progress_show("restoring %s", cli_quote(path));
        r = mount_request_from(fd, e->fd == fd ? -1 : e->fd, MSG_TRASH, &req, &res);
        report->left_private += r == 0 ? res.left_private : 0;
        if (r == 0 && res.quotas_lost)
            trash_missing(t, report, FAIL_LIMIT, path,
                          "a directory in it lost its quota, because the cluster has the maximum number of quotas");
        if (r == 0 && res.protections_lost)
            trash_missing(t, report, FAIL_INCOMPLETE, path, "%" PRIu64 " %s no longer versioned or write-once, because such directories "
                          "cannot be nested, or there are too many; set the versioning or the lock again", res.protections_lost,
                          res.protections_lost == 1 ? "directory is" : "directories are");
    } while (r == 0 && res.more);
    if (r)
        return r;
    report->entries++;
    report->withheld = report->withheld || restore_limits_find_withheld(fd, name);
    report->newest = res.newest;
    report->dismantled = res.id != 0;
    report->whole = e->whole && res.ino == e->ino && !res.left_private;
    if (report->whole) {
        report->files += e->files;
        report->bytes += e->bytes;
    }
    return 0;
}

static void count_file(struct trash_report *report, int fd, const char *name)
{
    struct stat st;

    report->files++;
    progress_show("restoring: %" PRIu64 " file%s", report->files, plural(report->files));
    if (fstatat(fd, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
        report->uncounted = true;
    else if (S_ISREG(st.st_mode))
        report->bytes += (uint64_t)st.st_size;
}

/* Leaves errno unchanged. */
static bool is_writable(int fd, const char *name)
{
    int err = errno;
    bool writable = faccessat(fd, name, W_OK, 0) == 0;

    errno = err;
    return writable;
}

/* Continues in the subdirectory @name of @above. */
static void enter(struct merge *above, const char *name, const char *path, bool fresh, const struct trash_entry *sources, size_t n)
{
    struct merge m = {.t = above->t, .report = above->report, .path = path, .fresh = fresh};

    m.fd = openat(above->fd, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (m.fd < 0 && errno == EACCES && n == 0 && (fresh ? m.report->newest : !is_writable(above->fd, name))) {
        m.report->uncounted = m.report->uncounted || fresh; /* the servers restored all of it, or the caller cannot have deleted there */
    } else if (m.fd < 0) {
        failed(&m, "", "some of its deleted files may not have been restored", 1);
    } else {
        if (walk_leaves_filesystem(above->fd, m.fd))
            m.report->left += n; /* another filesystem is mounted there */
        else
            merge_dir(&m, sources, n);
        (void)close(m.fd);
    }
}

int trash_restore_entry(struct trash *t, const struct trash_entry *e, int fd, const char *name, const char *path,
                        struct trash_report *report)
{
    struct merge above = {.t = t, .report = report, .fd = fd};
    int r = restore(t, e, fd, name, path, report);

    if (r == 0 && !S_ISDIR(e->mode))
        count_file(report, fd, name);
    else if (r == 0 && !report->whole)
        enter(&above, name, path, true, NULL, 0);
    return r;
}

/* ---- the names of one directory ---- */

static int by_name_then_age(const void *a, const void *b)
{
    const struct trash_entry *x = a, *y = b;
    int order = strcmp(x->path, y->path);

    if (order || x->dir != y->dir || !x->id || !y->id)
        return order ? order : trash_newest_first(a, b);
    return (x->id < y->id) - (x->id > y->id); /* as the servers order them */
}

static int group_by_name(const void *name, const void *group)
{
    return strcmp(name, ((const struct group *)group)->first->path);
}

static void groups_make(struct merge *m)
{
    struct trash_entries *l = &m->entries;

    if (l->n)
        qsort(l->items, l->n, sizeof(*l->items), by_name_then_age);
    m->groups = tc_calloc(l->n + 1, sizeof(*m->groups));
    for (size_t i = 0; i < l->n; i++) {
        if (i == 0 || strcmp(l->items[i].path, l->items[i - 1].path) != 0)
            m->groups[m->n_groups++].first = &l->items[i];
        m->groups[m->n_groups - 1].n++;
    }
}

/* The servers have dismantled the deleted directory of @e, and would have to search its items for every further name. */
static void items_learn(struct merge *m, const struct trash_entry *e)
{
    struct trash_entries items = {0};

    (void)trash_read(e->fd, (struct trash_list_req){.dir = e->dir, .here = true}, &items);
    for (size_t i = 0; i < items.n; i++) {
        const struct group *g = bsearch(items.items[i].path, m->groups, m->n_groups, sizeof(*m->groups), group_by_name);

        for (size_t k = 0; g && k < g->n; k++) {
            if (g->first[k].dir == e->dir && g->first[k].ino == items.items[i].ino)
                g->first[k].item = items.items[i].id;
        }
    }
    trash_entries_free(&items);
}

static uint64_t ns_of(struct statx_timestamp t)
{
    return (uint64_t)t.tv_sec * NS_PER_S + t.tv_nsec;
}

/* Returns whether the journal @e belongs to the file @st, which has its database's name now. @database has the entries of that name. */
static bool journal_belongs(const struct trash_entry *e, enum journal_kind kind, const struct group *database, const struct statx *st)
{
    if (!database || !database->restored) /* The deletion may have been interrupted. A rename would have changed the ctime. */
        return kind == JOURNAL_ROLLBACK && e->hot_journal && !e->in_deleted && ns_of(st->stx_ctime) <= e->removed;
    if (database->first->dir != e->dir || !database->first->id)
        return false;
    if (e->id > database->first->id)
        return true;
    return database->first->removed < e->removed + RUN_NS && (database->n == 1 || database->first[1].id < e->id) &&
           trash_journal_belongs(kind, e->hot_journal, e->removed, ns_of(st->stx_mtime), ns_of(st->stx_btime));
}

/* Returns whether @e is a journal that its database has outlived. Names are restored in sorted order, so the database comes first. */
static bool is_journal(const struct merge *m, const struct trash_entry *e)
{
    const struct journal_name journal = journal_name_parse(wire_str_of(e->path), e->mode);
    char *database = e->id && journal.database.n ? tc_asprintf("%.*s", (int)journal.database.n, journal.database.p) : NULL;
    const struct group *g = database ? bsearch(database, m->groups, m->n_groups, sizeof(*m->groups), group_by_name) : NULL;
    struct statx st;
    const bool exists = database && statx(m->fd, database, AT_SYMLINK_NOFOLLOW, STATX_BASIC_STATS | STATX_BTIME, &st) == 0;
    const bool spent = exists ? !journal_belongs(e, journal.kind, g, &st) : g && g->refused; /* It is judged when that returns. */

    free(database);
    return spent;
}

static bool is_wanted(const struct merge *m, const struct trash_entry *e)
{
    return e->removed >= m->t->since && !e->before_tree && !is_journal(m, e);
}

/* Returns whether the database @e may need a journal that will be refused as private. */
static bool has_hidden_journal(const struct merge *m, const struct trash_entry *e)
{
    bool found = false;
    struct stat st;

    for (enum journal_kind kind = JOURNAL_ROLLBACK; kind < JOURNAL_SHM && S_ISREG(e->mode) && e->id && !m->t->to && !found; kind++) {
        char *name = tc_asprintf("%s%s", e->path, journal_suffix(kind));
        const struct group *g = bsearch(name, m->groups, m->n_groups, sizeof(*m->groups), group_by_name);
        const struct trash_entry *j = g ? g->first : NULL;

        found = j && j->is_marked && S_ISREG(j->mode) && j->dir == e->dir && j->removed >= m->t->since && !j->before_tree &&
                (j->id > e->id ||
                 (e->removed < j->removed + RUN_NS && trash_journal_belongs(kind, j->hot_journal, j->removed, e->mtime, e->btime)));
        free(name);
    }
    /* The mark of an entry in a deleted directory says nothing about the directory that has replaced that. */
    return found && !(e->in_deleted && fstat(m->fd, &st) == 0 && !(st.st_mode & (S_IRWXG | S_IRWXO)) && st.st_uid == e->owner);
}

/* Restores @e if its name is free. Returns true if the name now leads to a directory. */
static bool name_restore(struct merge *m, struct group *g, const struct trash_entry *e)
{
    const bool stays = has_hidden_journal(m, e);
    bool look = m->fresh || e->replaced || S_ISDIR(e->mode) || stays; /* otherwise the name is most likely free */
    struct stat st;
    int r = -TC_E_EXIST;

    if (!look || fstatat(m->fd, e->path, &st, AT_SYMLINK_NOFOLLOW) < 0)
        r = stays ? -TC_E_ACCES : restore(m->t, e, m->fd, e->path, m->path, m->report);
    if (r == 0) {
        if (m->report->dismantled)
            items_learn(m, e);
        g->restored = true;
        g->counted = m->report->whole;
        return S_ISDIR(e->mode);
    }
    if (r == -TC_E_CHANGED) {
        m->report->older++;
        m->report->left += e->in_deleted;
        return false;
    }
    g->refused = S_ISREG(e->mode);
    if (r == -TC_E_ACCES && !m->t->to) {
        failed(m, e->path, "not restored: " HIDDEN_ADVICE, 0);
        return false;
    }
    if (r != -TC_E_EXIST || fstatat(m->fd, e->path, &st, AT_SYMLINK_NOFOLLOW) < 0) {
        failed(m, e->path, "not restored", r);
        return false;
    }
    if (S_ISDIR(st.st_mode) && S_ISDIR(e->mode))
        return true;
    if (m->fresh || (e->replaced && !e->in_deleted) || st.st_ino == e->ino) {
        m->report->older++;
        m->report->left += e->in_deleted;
    } else {
        failed(m, e->path, "not restored, because the name is in use; use --to=PLACE to restore it elsewhere", 0);
    }
    return S_ISDIR(st.st_mode);
}

static void group_restore(struct merge *m, struct group *g)
{
    const uint64_t outdated = trash_last_superseded(g->first, g->n);
    bool tried = false, is_dir = false;

    for (size_t i = 0; i < g->n; i++) {
        struct trash_entry e = g->first[i];
        bool wanted = is_wanted(m, &e) && !e.superseded && e.removed >= outdated, newest = wanted && !tried;

        if (newest)
            is_dir = name_restore(m, g, &e);
        tried = tried || wanted;
        if (wanted && is_dir && S_ISDIR(e.mode) && !(newest && g->restored) && !(g->counted && !newest)) {
            g->first[i] = g->first[g->n_sources];
            g->first[g->n_sources++] = e;
        } else if (!newest) {
            *(is_journal(m, &e) ? &m->report->journals : &m->report->older) += 1;
            m->report->left += e.in_deleted;
        }
    }
}

/* Counts the files that came back, and continues in every subdirectory. */
static void visit(struct merge *m, const struct listed *d)
{
    struct group *g = bsearch(d->name, m->groups, m->n_groups, sizeof(*m->groups), group_by_name);
    bool fresh = m->fresh || (g && g->restored);
    char *path;

    if (g && g->counted)
        return;
    if (!d->is_dir) {
        if (fresh)
            count_file(m->report, m->fd, d->name);
        return;
    }
    path = tc_asprintf("%s/%s", m->path, d->name);
    enter(m, d->name, path, fresh, g ? g->first : NULL, g ? g->n_sources : 0);
    if (g)
        g->n_sources = 0;
    free(path);
}

static void visit_all(struct merge *m)
{
    struct listing names;

    if (listing_read(m->fd, &names) < 0)
        failed(m, "", "deleted files in its subdirectories may not have been restored", 1);
    for (size_t i = 0; i < names.n; i++)
        visit(m, &names.entries[i]);
    listing_free(&names);
    for (size_t i = 0; i < m->n_groups; i++) {
        if (m->groups[i].n_sources)
            failed(m, m->groups[i].first->path, "not restored", -TC_E_NOENT); /* it was deleted again meanwhile */
    }
}

static void read_entries(struct merge *m, const struct trash_entry *sources, size_t n)
{
    bool complete = m->fresh && m->report->newest && !m->report->left_private; /* the servers have restored its own entries */
    int r = trash_read(m->fd, (struct trash_list_req){.here = true}, &m->entries);

    if (r == -TC_E_PERM && (complete || (!m->fresh && !is_writable(m->fd, "."))))
        r = 0; /* without write permission, the caller has deleted nothing here */
    if (r)
        failed(m, "", "some of its deleted files may not have been restored", r);
    if (complete) {
        m->report->older += m->entries.withheld;
        m->entries.withheld = 0;
    }
    for (size_t i = 0; i < n; i++) {
        const bool may_expose = sources[i].files && !m->is_named;

        if (may_expose && sources[i].was_hidden) {
            failed(m, "", "the deleted directory of this name was not merged into it: " HIDDEN_ADVICE, 0);
            continue;
        }
        if (may_expose && trash_would_expose(&sources[i], m->fd)) {
            trash_missing(m->t, m->report, FAIL_REFUSED, m->path, "a deleted directory of this name (%u:%u, mode %04o%s) was more private "
                          "and was not merged into it; give this one the same owner and permissions, or use --to=PLACE", sources[i].owner,
                          sources[i].group, sources[i].mode & 07777, sources[i].acl_hash ? ", with an ACL" : "");
            continue;
        }
        r = trash_read_deleted(&sources[i], NULL, &m->entries);
        if (r)
            failed(m, "", "the deleted directory of this name was not merged into it", r);
    }
    for (size_t i = 0; m->t->to && i < m->entries.n; i++)
        m->entries.items[i].was_hidden = false; /* The user has named the destination. */
    if (m->entries.withheld)
        trash_missing(m->t, m->report, FAIL_INCOMPLETE, m->path, "not restored: %" PRIu64 " deleted %s of other users", m->entries.withheld,
                      m->entries.withheld == 1 ? "entry" : "entries");
}

/* Deleted directories that have been merged completely hold nothing any more. If one cannot be dropped, it expires. */
static void sources_drop(const struct merge *m, const struct trash_entry *sources, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        uint64_t pair[] = {sources[i].dir, sources[i].id};
        struct trash_req req = {.op = TRASH_DROP, .drop = {pair, ARRAY_SIZE(pair)}};
        struct trash_res res;

        if (sources[i].id && trash_ask_change(sources[i].fd, &req, &res) == 0 && res.protections_lost)
            cli_note(m->t->cli, "%s keeps its present settings, but the deleted directory of that name was versioned or write-once; "
                     "see tercet lock show", cli_quote(m->path));
    }
}

static void merge_dir(struct merge *m, const struct trash_entry *sources, size_t n)
{
    uint64_t left = m->report->left;

    read_entries(m, sources, n);
    groups_make(m);
    for (size_t i = 0; i < m->n_groups; i++)
        group_restore(m, &m->groups[i]);
    visit_all(m);
    if (m->report->left == left && m->report->newest) /* older servers cannot list all that a deleted directory holds */
        sources_drop(m, sources, n);
    else
        m->report->left += n;
    free(m->groups);
    trash_entries_free(&m->entries);
}

void trash_merge(struct trash *t, int fd, const char *path, const struct trash_entry *sources, size_t n, struct trash_report *report)
{
    merge_dir(&(struct merge){.t = t, .report = report, .fd = fd, .path = path, .is_named = t->to}, sources, n);
}
