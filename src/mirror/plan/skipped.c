/* SPDX-License-Identifier: Apache-2.0 */
/* Marks, lists, reports and retries the files that a run of a mirror could not copy (see skipped.h). */
#include "mirror/plan/skipped.h"

#include <fcntl.h>

#include "common/wire/schema.h"
#include "namespace/journal_rule.h"

#define ERROR_OF_SIBLING ECANCELED /* as the error of an item: another file of its database was skipped */

bool error_is_refusal(int error)
{
    return error == EFBIG || error == E2BIG || error == ERANGE || error == EOVERFLOW || error == ENAMETOOLONG || error == EMLINK ||
           error == EINVAL || error == EILSEQ || error == EOPNOTSUPP || error == EPERM || error == ENOSPC || error == EDQUOT;
}

bool error_is_unreadable(int error)
{
    return error != ENOTCONN && error != ECONNABORTED && error != ENOTTY && error != ENOENT && error != ESTALE && error != ENOMEM &&
           error != EMFILE && error != ENFILE;
}

/* ---- the plan of a run ---- */

void skipped_inherit(struct plan *p, uint32_t index)
{
    struct item *it = &p->items[index];

    if (!item_in(it, NEW))
        return;
    if (p->items[it->at[NEW].dir].skip & SKIP_MISSING)
        item_skip(it, SKIP_MISSING, p->items[it->at[NEW].dir].error);
    if (item_is_created(it) && (it->skip & SKIP_MISSING) && !it->is_linked)
        it->skip |= SKIP_DATA;
}

static int by_new_place(const void *left, const void *right)
{
    const struct item_place *a = &(*(struct item *const *)left)->at[NEW], *b = &(*(struct item *const *)right)->at[NEW];

    return a->dir != b->dir ? (a->dir < b->dir ? -1 : 1) : strcmp(a->name, b->name);
}

/* The name of the database that the item is, or whose journal it is. */
static struct slice database_of(const struct item *it)
{
    const struct wire_str name = wire_str_of(it->at[NEW].name), database = journal_name_parse(name, it->attrs.mode).database;

    return slice_of(name.p, database.n ? database.n : name.n);
}

static int by_database(const void *left, const void *right)
{
    const struct item *a = *(struct item *const *)left, *b = *(struct item *const *)right;

    return a->at[NEW].dir != b->at[NEW].dir ? (a->at[NEW].dir < b->at[NEW].dir ? -1 : 1) : slice_cmp(database_of(a), database_of(b));
}

/* A new directory has no older files, and its content is already in place. */
static bool updates_old_directory(const struct plan *p, const struct item *it)
{
    return item_in(it, NEW) && S_ISREG(it->attrs.mode) && ((it->flags & ITEM_PATCH) || item_is_created(it)) &&
           item_in(&p->items[it->at[NEW].dir], OLD);
}

/* A database and its journals are updated together or not at all, because one from another time would corrupt it (PROTOCOL 1.14). */
static void skip_whole_databases(struct plan *p)
{
    struct item **skipped = NULL;
    size_t n = 0;

    for (struct item *it = p->items; it < p->items + p->n; it++) {
        if ((it->skip & SKIP_DATA) && updates_old_directory(p, it)) {
            skipped = array_grow(skipped, n, sizeof(struct item *));
            skipped[n++] = it;
        }
    }
    if (n == 0)
        return;
    qsort(skipped, n, sizeof(struct item *), by_database);
    for (struct item *it = p->items; it < p->items + p->n; it++) {
        if (!(it->skip & SKIP_DATA) && updates_old_directory(p, it) && bsearch(&it, skipped, n, sizeof(struct item *), by_database))
            item_skip(it, SKIP_DATA | (item_is_created(it) ? SKIP_MISSING : 0), ERROR_OF_SIBLING);
        if (!item_in(it, NEW) && item_in(it, OLD) && S_ISREG(it->attrs.mode)) {
            const struct item removed = {.at[NEW] = it->at[OLD], .attrs.mode = S_IFREG}, *key = &removed;

            it->is_preserved = bsearch(&key, skipped, n, sizeof(struct item *), by_database);
        }
    }
    free(skipped);
}

/* A file that cannot be read may be a clone of one that the plan removes, whose copy is then the only good one (PROTOCOL 18.8). */
static void preserve_if_unreadable(struct plan *p)
{
    bool unreadable = false;

    for (const struct item *it = p->items; it < p->items + p->n; it++)
        unreadable = unreadable || ((it->skip & SKIP_SOURCE) && (it->skip & SKIP_DATA));
    for (struct item *it = p->items; unreadable && it < p->items + p->n; it++)
        it->is_preserved = !item_in(it, NEW);
}

void skipped_settle(struct plan *p)
{
    struct item **absent = NULL;
    size_t n = 0;

    skip_whole_databases(p);
    preserve_if_unreadable(p);
    for (struct item *it = p->items; it < p->items + p->n; it++) {
        if ((it->flags & ITEM_LINK) && item_is_absent(&p->items[it->link]))
            item_skip(it, p->items[it->link].skip & (SKIP_MISSING | SKIP_DATA | SKIP_SOURCE), p->items[it->link].error);
        if (item_is_absent(it) && !S_ISDIR(it->attrs.mode)) {
            absent = array_grow(absent, n, sizeof(struct item *));
            absent[n++] = it;
        }
    }
    if (n == 0)
        return;
    qsort(absent, n, sizeof(struct item *), by_new_place);
    for (struct item *it = p->items; it < p->items + p->n; it++) {
        const struct item wanted = {.at[NEW] = it->at[OLD]}, *key = &wanted;
        struct item **found = item_in(it, NEW) || S_ISDIR(it->attrs.mode) ? NULL
                                                                          : bsearch(&key, absent, n, sizeof(struct item *), by_new_place);

        if (found) {
            it->stays = true;
            (*found)->skip |= SKIP_SUPERSEDED;
        }
    }
    free(absent);
}

/* A missing directory stands for its content, and a missing name for the data that never arrived. */
static uint32_t worth_listing(const struct plan *p, const struct item *it)
{
    uint32_t skip = item_in(it, NEW) ? it->skip : 0;

    if (item_is_absent(it))
        skip &= ~(uint32_t)SKIP_OF_INODE;
    if (p->items[it->at[NEW].dir].skip & SKIP_MISSING)
        skip &= ~(uint32_t)SKIP_OF_NAME;
    return skip & (SKIP_OF_NAME | SKIP_OF_INODE) ? skip : 0;
}

void skipped_list(const struct plan *p, struct plan *ret)
{
    uint32_t *listed_as = tc_calloc(p->n, sizeof(*listed_as));

    plan_init(ret);
    for (uint32_t i = 0; i < p->n; i++) {
        if (!worth_listing(p, &p->items[i]))
            continue;
        for (uint32_t at = i; at != PLAN_TOP && !listed_as[at]; at = p->items[at].at[NEW].dir)
            listed_as[at] = plan_add(ret, p->items[at].attrs.mode & S_IFMT);
    }
    for (uint32_t i = 0; i < p->n; i++) {
        const struct item *it = &p->items[i];

        for (int side = 0; side < PLAN_SIDES && listed_as[i]; side++)
            plan_place(ret, listed_as[i], side, listed_as[it->at[NEW].dir], it->at[NEW].name);
        if (worth_listing(p, it))
            item_skip(&ret->items[listed_as[i]], worth_listing(p, it), it->error);
    }
    free(listed_as);
}

/* ---- reporting ---- */

uint32_t skipped_count(const struct plan *list)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < list->n; i++)
        n += list->items[i].skip != 0;
    return n;
}

static char *reason_of(const struct item *it)
{
    bool attributes_only = !(it->skip & (SKIP_OF_NAME | SKIP_DATA));

    if (it->skip & SKIP_SOURCE)
        return tc_asprintf("reading the source failed (%s)%s", strerror(it->error), it->error == EIO ? "; see tercet damaged" : "");
    if (it->error == ERROR_OF_SIBLING)
        return tc_strdup("another file of the same SQLite database was skipped");
    if (it->error == EEXIST)
        return tc_strdup("it has the name of the destination's snapshot directory; mount the destination with another -o snapdir=NAME");
    if (attributes_only && it->error == EOVERFLOW)
        return tc_strdup("the destination cannot store its modification time");
    if (attributes_only && (it->error == ENOSPC || it->error == E2BIG))
        return tc_strdup("the destination has no space for its extended attributes");
    return tc_asprintf("the destination refused it (%s)", strerror(it->error));
}

static char *sentence_for(const struct plan *list, uint32_t index)
{
    const struct item *it = &list->items[index];
    const char *outcome = it->skip & SKIP_SUPERSEDED ? "was not updated"
                          : it->skip & SKIP_MISSING  ? "was not copied"
                          : it->skip & SKIP_DATA     ? "was not updated"
                                                     : "was copied without some attributes";
    char *path = plan_path(list, index, NEW), *reason = reason_of(it);
    char *text = tc_asprintf("%s %s: %s", cli_quote(path), outcome, reason);

    free(path);
    free(reason);
    return text;
}

int skipped_report(const struct plan *list, uint32_t most)
{
    uint32_t count = skipped_count(list), seen = 0;

    for (uint32_t i = 0; i < list->n && seen <= most; i++) {
        char *text = list->items[i].skip ? sentence_for(list, i) : NULL;

        if (text && seen > 0)
            mirror_note("%s", text);
        else if (text && count == 1)
            (void)mirror_fail_as(FAIL_INCOMPLETE, "%s. Everything else was copied", text);
        else if (text)
            (void)mirror_fail_as(FAIL_INCOMPLETE, "%u files were skipped, and everything else was copied. %s", count, text);
        seen += text != NULL;
        free(text);
    }
    return count ? -1 : 0;
}

/* ---- retrying ---- */

static int by_inode(const void *left, const void *right)
{
    const struct retry *a = left, *b = right;

    return (a->ino > b->ino) - (a->ino < b->ino);
}

static int by_inode_and_name(const void *left, const void *right)
{
    const struct retry *a = left, *b = right;

    return a->ino != b->ino ? by_inode(a, b) : a->dir != b->dir ? (a->dir < b->dir ? -1 : 1) : strcmp(a->name, b->name);
}

static void share_marks(struct retries *r)
{
    for (size_t first = 0, end = 0; first < r->n; first = end) {
        uint32_t all = 0;

        for (; end < r->n && r->entries[end].ino == r->entries[first].ino; end++)
            all |= r->entries[end].skip;
        for (size_t i = first; i < end; i++)
            r->entries[i].skip_of_inode = all;
    }
}

int retries_load(const struct plan *list, int top, struct retries *ret)
{
    struct plan_tree tree = {.plan = list, .side = NEW, .top = top};
    int r = 0;

    *ret = (struct retries){0};
    for (uint32_t i = 0; i < list->n; i++) {
        struct stat st, parent;
        const char *name;
        int dir;

        if (!list->items[i].skip)
            continue;
        dir = plan_tree_find(&tree, i, &name);
        if (dir < 0 || fstat(dir, &parent) < 0 || fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW) < 0) {
            r = plan_fail(list, i, "examine the skipped file");
            break;
        }
        ret->entries = array_grow(ret->entries, ret->n, sizeof(*ret->entries));
        ret->entries[ret->n++] = (struct retry){.ino = ino_count(st.st_ino), .dir = ino_count(parent.st_ino), .name = name,
                                                .skip = list->items[i].skip, .is_dir = S_ISDIR(st.st_mode), .has_links = st.st_nlink > 1};
    }
    plan_tree_flush(&tree);
    if (ret->n)
        qsort(ret->entries, ret->n, sizeof(*ret->entries), by_inode_and_name);
    share_marks(ret);
    return r;
}

uint32_t retries_of_inode(const struct retries *r, uint64_t ino)
{
    const struct retry key = {.ino = ino}, *found = r && r->n ? bsearch(&key, r->entries, r->n, sizeof(key), by_inode) : NULL;

    return found ? found->skip_of_inode : 0;
}

uint32_t retries_of_name(const struct retries *r, uint64_t ino, uint64_t dir, const char *name)
{
    const struct retry key = {.ino = ino, .dir = dir, .name = name};
    const struct retry *found = r && r->n ? bsearch(&key, r->entries, r->n, sizeof(key), by_inode_and_name) : NULL;

    return found ? found->skip : 0;
}
