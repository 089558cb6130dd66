/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sender's part of `tercet mirror verify`: compares the destination's tree with the snapshot that it should be a copy of, or with a new
 * snapshot if the source does not have that one, and reports each difference. The sender and the receiver scan their tree in the same
 * order, and only attributes and digests cross the connection. A quick comparison omits the content of regular files. For a repair, the
 * differences become a plan (plan.h) that replaces whole files or corrects attributes. The copy may be the better side, so whatever a
 * repair removes or replaces is preserved in DEST/displaced (PROTOCOL 18.9).
 */
#include <uthash.h>

#include "common/config/progress.h"
#include "common/wire/schema.h"
#include "mirror/plan/skipped.h"
#include "mirror/send/sender.h"
#include "mirror/verify_scan.h"

/* The first entry of a file with several links. */
struct linked {
    uint64_t path_hash;
    uint32_t index;
    UT_hash_handle hh;
};

struct comparison {
    struct sender *s;
    struct verification *v;
    struct scan *scan;
    struct scan_entry ours;
    bool has_ours;
    union frame batch;
    uint32_t next;                      /* in the batch */
    const struct frame_record *theirs;  /* NULL at the end */
    struct plan plan;
    uint32_t *dirs, depth; /* the items of the directories that lead to the current entry */
    struct linked *links;
    struct retries retries;
    uint64_t entries_there, dropped; /* of the destination: all its entries, and those that a repair deletes or replaces */
};

/* ---- the two streams ---- */

static int next_ours(struct comparison *c)
{
    int r = scan_next(c->scan, &c->ours);

    c->has_ours = r > 0;
    c->v->entries += c->has_ours;
    progress_show("Verifying: %llu files and directories", (unsigned long long)c->v->entries);
    return r < 0 ? -1 : 0;
}

static int next_theirs(struct comparison *c)
{
    struct frame_records *batch = &c->batch.records;

    while (c->next == batch->records.n && !batch->last) {
        if (channel_expect(&c->s->channel, FRAME_RECORDS, &c->batch) < 0)
            return -1;
        c->next = 0;
    }
    c->theirs = c->next < batch->records.n ? &batch->records.items[c->next++] : NULL;
    c->entries_there += c->theirs && c->theirs->depth > 0;
    return c->theirs && (c->theirs->name.n == 0 || c->theirs->name.n > NAME_MAX) ? channel_unexpected(&c->s->channel, FRAME_RECORDS) : 0;
}

/* A deeper entry comes first, because it is still inside a directory that the other side has left. */
static int order_of(const struct comparison *c)
{
    const struct frame_record *a = &c->ours.record, *b = c->theirs;

    if (!c->has_ours || !b)
        return c->has_ours ? -1 : 1;
    if (a->depth != b->depth)
        return a->depth > b->depth ? -1 : 1;
    return slice_cmp(slice_of(a->name.p, a->name.n), slice_of(b->name.p, b->name.n));
}

/* ---- the plan ---- */

static char *path_of(const struct comparison *c, const struct frame_record *r)
{
    char *dir = r->depth > 1 ? plan_path(&c->plan, c->dirs[r->depth - 1], NEW) : NULL;
    char *path = tc_asprintf("%s%s%.*s", dir ? dir : "", dir ? "/" : "", (int)r->name.n, r->name.p);

    free(dir);
    return path;
}

static void report(struct comparison *c, const struct frame_record *r, const char *difference)
{
    char *path = path_of(c, r);

    c->v->differences++;
    if (c->v->report)
        c->v->report(c->v->arg, path, difference);
    free(path);
}

static uint32_t add(struct comparison *c, const struct frame_record *r, bool in_old, bool in_new)
{
    uint32_t index = r->depth ? plan_add(&c->plan, r->mode & S_IFMT) : PLAN_TOP;
    char name[NAME_MAX + 1];

    (void)snprintf(name, sizeof(name), "%.*s", (int)r->name.n, r->name.p);
    for (int side = 0; side < PLAN_SIDES && r->depth; side++) {
        if (side == OLD ? in_old : in_new)
            plan_place(&c->plan, index, side, c->dirs[r->depth - 1], name);
    }
    if (in_new && S_ISDIR(r->mode)) {
        c->dirs = tc_realloc(c->dirs, (r->depth + 1) * sizeof(*c->dirs));
        c->dirs[r->depth] = index;
        c->depth = r->depth + 1;
    }
    return index;
}

static const struct linked *first_link(const struct comparison *c)
{
    const struct linked *l;

    HASH_FIND(hh, c->links, &c->ours.record.link, sizeof(uint64_t), l);
    return l;
}

/* Adds the source's current entry as one that stays, or else as a new file or link. */
static uint32_t add_ours(struct comparison *c, bool stays)
{
    uint32_t index = add(c, &c->ours.record, stays, true);
    const struct linked *first = first_link(c);

    if (first && !stays) {
        c->plan.items[index].flags = ITEM_LINK;
        c->plan.items[index].link = first->index;
    } else if (!first && c->ours.has_links) {
        struct linked *l = pool_alloc(&c->plan.pool, sizeof(*l));

        l->path_hash = c->ours.path_hash;
        l->index = index;
        HASH_ADD(hh, c->links, path_hash, sizeof(l->path_hash), l);
    }
    return index;
}

/* ---- comparing ---- */

/* Neither the size nor the time need show that the content is outdated. */
static bool was_skipped(const struct comparison *c)
{
    return retries_of_inode(&c->retries, ino_count(c->ours.ino)) & (SKIP_DATA | SKIP_SUPERSEDED);
}

/* These two return NULL if there is no such difference. This one needs a new file. @unreadable refers to the source's content. */
static const char *data_difference(const struct comparison *c, bool unreadable)
{
    const struct frame_record *a = &c->ours.record, *b = c->theirs;

    if (a->link != b->link)
        return "hard links differ";
    if (a->size != b->size)
        return "size differs";
    if (b->unreadable)
        return "cannot be read";
    if (was_skipped(c))
        return "was not updated by the last run";
    if (a->rdev != b->rdev || (!unreadable && !bin_equal(a->content, b->content)))
        return "content differs";
    if ((c->v->quick || unreadable) && S_ISREG(a->mode) && (a->seconds != b->seconds || a->nanoseconds != b->nanoseconds))
        return "modification time differs";
    return NULL;
}

static const char *attribute_difference(const struct frame_record *a, const struct frame_record *b)
{
    if (a->uid != b->uid || a->gid != b->gid)
        return "owner differs";
    if (a->mode != b->mode)
        return "mode differs";
    if (a->unreadable)
        return "has too many extended attributes to list";
    if (!bin_equal(a->xattrs, b->xattrs))
        return "ACL or extended attributes differ";
    return a->seconds != b->seconds || a->nanoseconds != b->nanoseconds ? "modification time differs" : NULL;
}

static int compare_pair(struct comparison *c)
{
    const struct frame_record *a = &c->ours.record;
    const struct linked *first = first_link(c);
    const char *data, *attribute = attribute_difference(a, c->theirs);
    bool unreadable = !c->v->quick && a->size == c->theirs->size && !was_skipped(c) && scan_content(c->scan, &c->ours) < 0;

    if (unreadable && !error_is_unreadable(errno)) {
        int error = errno;
        char *path = path_of(c, a);

        (void)mirror_fail_as(failure_of(error), "cannot read %s at the source: %s", cli_quote(path), strerror(error));
        free(path);
        return -1;
    }
    data = S_ISDIR(a->mode) ? NULL : data_difference(c, unreadable);
    if (data || attribute || unreadable) /* A repair leaves the copy of an unreadable file alone, because it may be the only good one. */
        report(c, a, data ? data : unreadable ? "cannot be read at the source" : attribute);
    c->v->unreadable += unreadable && !data;
    c->dropped += data != NULL;
    if (c->v->repair && (data || (first && item_is_created(&c->plan.items[first->index])))) {
        (void)add(c, c->theirs, true, false);
        (void)add_ours(c, false);
    } else if (S_ISDIR(a->mode) || (c->v->repair && (attribute || c->ours.has_links))) {
        uint32_t index = add_ours(c, true);

        c->plan.items[index].flags = attribute ? ITEM_CHANGED : 0;
    }
    return next_ours(c) < 0 ? -1 : next_theirs(c);
}

static int skip_theirs(struct comparison *c)
{
    uint32_t depth = c->theirs->depth;

    if (c->v->repair)
        (void)add(c, c->theirs, true, false);
    do {
        c->dropped++;
        if (next_theirs(c) < 0)
            return -1;
    } while (c->theirs && c->theirs->depth > depth);
    return 0;
}

static int take_ours(struct comparison *c)
{
    uint32_t depth = c->ours.record.depth;

    do {
        if (c->v->repair)
            (void)add_ours(c, false);
        if (next_ours(c) < 0)
            return -1;
    } while (c->has_ours && c->ours.record.depth > depth);
    return 0;
}

static int compare_next(struct comparison *c)
{
    int order = order_of(c);
    const struct frame_record *first = order <= 0 ? &c->ours.record : c->theirs;

    if (order == 0 && (c->ours.record.mode & S_IFMT) == (c->theirs->mode & S_IFMT))
        return compare_pair(c);
    if (first->depth == 0 || first->depth > c->depth)
        return channel_unexpected(&c->s->channel, FRAME_RECORDS);
    report(c, first, order < 0 ? "missing" : order > 0 ? "not in the source" : "type differs");
    if (order >= 0 && skip_theirs(c) < 0)
        return -1;
    return order <= 0 ? take_ours(c) : 0;
}

static int compare(struct comparison *c, int top)
{
    int r = channel_send(&c->s->channel, FRAME_SCAN, &(struct frame_scan){.quick = c->v->quick});

    c->scan = scan_new(top, c->s->far.without, true);
    r = r < 0 || next_ours(c) < 0 ? -1 : next_theirs(c);
    while (r == 0 && (c->has_ours || c->theirs))
        r = compare_next(c);
    HASH_CLEAR(hh, c->links);
    scan_free(c->scan);
    free(c->dirs);
    progress_end();
    return r;
}

/*
 * A receiver of release 0.2.0 cannot preserve anything. It may delete only what differs in name, size or time from the snapshot that it
 * has copied, because that proves that the destination has changed, whereas different content may mean that the source has lost data.
 */
static int repair(struct comparison *c, struct frame_snapshot target, int top)
{
    struct sender *s = c->s;

    if (!s->far.can_skip && c->dropped && !(c->v->has_base && c->v->quick))
        return mirror_fail_as(FAIL_REFUSED, "the repair would delete or replace %llu of the %llu files and directories at the destination; "
                              "upgrade tercet there so that it preserves them, or move them out of its tree yourself",
                              (unsigned long long)c->dropped, (unsigned long long)c->entries_there);
    if (send_repair(s, &c->plan, target, top) < 0)
        return -1;
    s->repaired = c->v->differences > 0;
    return 0;
}

int mirror_compare(struct sender *s, struct verification *v)
{
    struct comparison c = {.s = s, .v = v};
    struct frame_snapshot target = s->far.copied;
    bool has_base = !s->stuck && source_has(&s->source, target);
    int top, r;

    if (!has_base && (!v->repair && (s->stuck || s->far.empty) ? require_base(s) : source_take(&s->source, NULL, &target)) < 0)
        return -1;
    v->as_of = target.made;
    v->has_base = has_base;
    top = source_enter(&s->source, target);
    r = top < 0 ? -1 : has_base ? retries_load(&s->skipped, top, &c.retries) : 0;
    if (r < 0 && top >= 0 && !v->quick) { /* Comparing the content does not depend on the list. */
        mirror_error_clear();
        r = 0;
    }
    plan_init(&c.plan);
    r = r < 0 ? -1 : compare(&c, top);
    if (r == 0 && v->repair && (v->differences || !has_base || s->far.pending.number || s->loss || skipped_count(&s->skipped)))
        r = repair(&c, target, top);
    free(c.retries.entries);
    plan_fini(&c.plan);
    close_fd(&top);
    return !has_base && !v->repair && sender_tidy(s) < 0 ? -1 : r;
}

static int fail_unreadable(const struct sender *s, const struct verification *v)
{
    return mirror_fail_as(v->repair ? FAIL_INCOMPLETE : FAIL_CORRUPT, "%llu file%s cannot be read at the source, so the copy may be the "
                          "only good one; see tercet damaged, restore from %s/tree, and run the mirror again",
                          (unsigned long long)v->unreadable, plural(v->unreadable), cli_quote(s->source.mirror->destination));
}

void mirror_fail_differences(const struct sender *s, const struct verification *v)
{
    const unsigned long long n = v->differences;
    const struct mirror *m = s->source.mirror;

    if (v->unreadable)
        (void)fail_unreadable(s, v);
    else if (v->has_base)
        (void)mirror_fail_as(FAIL_CORRUPT, "the copy differs from the source in %llu place%s. If the source is right, use tercet mirror "
                             "verify --repair %s, which preserves what it replaces", n, plural(n), m->name);
    else
        (void)mirror_fail_as(FAIL_CORRUPT, "the copy differs from the source in %llu place%s, and may be the better one, because the "
                             "source %s. Restore the files that the source has lost from %s/tree, and only then use tercet mirror verify "
                             "--repair %s", n, plural(n),
                             source_was_recovered(&s->source) ? "has been through a recovery" : "lacks the snapshot that was copied",
                             cli_quote(m->destination), m->name);
}

int mirror_verify(struct sender *s, struct verification *v)
{
    if (mirror_compare(s, v) < 0 || (v->repair && skipped_report(&s->skipped, 0) < 0))
        return -1;
    return v->repair && v->unreadable ? fail_unreadable(s, v) : 0;
}
