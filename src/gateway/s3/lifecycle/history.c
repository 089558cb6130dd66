/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sweeps the history of a versioned bucket. It reads the rows below the prefixes of the rules, by key and newest first, so a version that
 * is not due costs no request of its own. For one that may be due:
 *
 *   resolve it ──► tags and newer versions, if a rule needs them ──► due? ──► same bucket and rules? ──► delete
 *
 * The deletion of a version is conditional on the inode and ctime in the listing, and on its being noncurrent. That of a current marker is
 * conditional on there being nothing below it. So a sweep never changes what a key reads as. The newer versions are counted again just
 * before the deletion, but not atomically with it. A marker that loses its last version is deleted by the next sweep.
 */
#include "gateway/s3/lifecycle/steps.h"
#include "gateway/s3/objects/tags.h"
#include "pathfs/versions.h"

/* A listing in progress. */
struct cursor {
    struct version_list_req req;
    char from_key[VERSION_KEY_MAX + 2];
    struct version_list_res page;
};

/* The rows belong to the fiber, which may release them before it reads the next page. */
static int read_page(struct fiber *f, struct cursor *c)
{
    int r = pathfs_version_list(f, &c->req, &c->page);

    if (r < 0 || c->page.eof)
        return r;
    (void)snprintf(c->from_key, sizeof c->from_key, "%.*s", (int)c->page.from_key.n, c->page.from_key.p);
    c->req.from_key = wire_str_of(c->from_key);
    c->req.from_seq = c->page.from_seq;
    return 0;
}

static bool is_noncurrent_version(const struct version_item *row)
{
    return row->has_attr && row->superseded;
}

/* ---- One row ---- */

struct candidate {
    struct s3_expiry *e;
    uint64_t id;
    struct s3_past past; /* without its pointers, because the candidate is copied */
    struct node node;    /* Its ino is 0 for a marker. */
    char key[VERSION_KEY_MAX + 1];
};

static struct s3_due expiry_of(const struct candidate *c, const struct s3_fields *tags)
{
    struct s3_past past = c->past;

    past.key = c->key;
    past.node = c->node.ino ? &c->node : NULL;
    past.tags = tags;
    return s3_rules_past_expiry(&c->e->configuration->rules, c->e->day_ms, &past);
}

/* Fails with S3_PRECONDITION unless the key still has @wanted noncurrent versions that are newer than the candidate. */
static int confirm_newer(struct fiber *f, const struct candidate *c, uint64_t wanted)
{
    struct cursor rows = {.req = {.dir = c->e->bucket, .prefix = wire_str_of(c->key), .exact = true}};
    size_t mark = fiber_mark(f);

    for (uint64_t max = wanted + 1; wanted > 0 && !rows.page.eof; max = VERSION_LIST_MAX) {
        int r;

        rows.req.max = (uint32_t)MIN(max, (uint64_t)VERSION_LIST_MAX);
        r = read_page(f, &rows);
        if (r < 0)
            return r;
        for (uint32_t i = 0; wanted > 0 && i < rows.page.items.n; i++) {
            if (rows.page.items.items[i].id == c->id)
                return S3_PRECONDITION;
            wanted -= is_noncurrent_version(&rows.page.items.items[i]);
        }
        fiber_release(f, mark);
    }
    return wanted > 0 ? S3_PRECONDITION : 0;
}

static int expire_row(struct fiber *f, const struct candidate *c)
{
    const struct s3_remove_if conditions = {.seen = c->node.ino ? &c->node : NULL, .noncurrent = c->past.superseded != 0,
                                            .oldest = !c->past.superseded, .marker = !c->node.ino};
    struct s3_fields *tags = s3_tags_new(f);
    struct s3_due due = expiry_of(c, NULL);
    struct s3_resolved *t;
    int status = s3_expiry_resolve(f, c->e, c->key, c->id, &t);

    if (!t || (c->node.ino ? t->last.node.ino != c->node.ino : !t->is_marker || t->version_time != c->past.time))
        return status;
    if (due.rule->tags.n > 0) {
        status = s3_tags_load(f, c->e->s3, &t->last, tags);
        due = expiry_of(c, tags);
    }
    if (status != 0 || !s3_is_due(c->e, due))
        return status;
    status = conditions.noncurrent ? confirm_newer(f, c, due.rule->versions_kept) : 0;
    return status ? status : s3_expiry_delete(c->e, t, &conditions);
}

static int expire_candidate(struct fiber *f, void *arg)
{
    const struct candidate *c = arg;

    return s3_expiry_note(f, c->e, c->key, expire_row(f, c));
}

/* ---- The rows of the prefixes ---- */

/* Moves @c from the previous row to @row. */
static void advance(struct candidate *c, const struct version_item *row)
{
    bool same_key = slice_cmp(slice_of(c->key, strlen(c->key)), slice_of(row->key.p, row->key.n)) == 0;
    uint64_t newer = same_key ? c->past.newer + (c->node.ino && c->past.superseded) : 0;

    c->id = row->id;
    c->past = (struct s3_past){.time = row->time, .superseded = row->superseded, .newer = newer, .oldest = row->oldest};
    c->node = row->has_attr ? node_of(&row->attr) : (struct node){0};
    (void)snprintf(c->key, sizeof c->key, "%.*s", (int)row->key.n, row->key.p);
}

static int search(struct fiber *f, struct s3_expiry *e, const char *prefix)
{
    struct fiber_group deletions = {.parent = f, .max = S3_EXPIRY_FLIGHT};
    struct cursor rows = {.req = {.dir = e->bucket, .prefix = wire_str_of(prefix)}};
    struct candidate c = {.e = e};
    int status = 0;

    for (size_t mark = fiber_mark(f); status == 0 && !rows.page.eof; fiber_release(f, mark)) {
        status = s3_expiry_check(f, e);
        status = status ? status : read_page(f, &rows);
        for (uint32_t i = 0; status == 0 && i < rows.page.items.n; i++) {
            advance(&c, &rows.page.items.items[i]);
            if (c.node.ino && !c.past.superseded)
                continue;
            e->examined++;
            e->s3->lifecycle.examined++;
            if (s3_is_due(e, expiry_of(&c, NULL)) && !s3_seems_locked(e, &c.node))
                status = fiber_group_start(&deletions, expire_candidate, &c, sizeof c);
        }
    }
    return fiber_group_wait(&deletions, status);
}

static bool deletes_history(const struct s3_rule *rule)
{
    return rule->enabled && (rule->expires_versions || rule->expires_markers || rule->days);
}

/* Whether the rows of @rule are read for another one, with a shorter prefix or with the same one and an earlier place. */
static bool is_covered(const struct s3_rules *rules, const struct s3_rule *rule)
{
    for (const struct s3_rule *other = rules->items; other < rules->items + rules->n; other++) {
        if (deletes_history(other) && s3_starts_with(rule->prefix, other->prefix) && (other < rule || rule->prefix[strlen(other->prefix)]))
            return true;
    }
    return false;
}

int s3_expire_history(struct fiber *f, struct s3_expiry *e)
{
    const struct s3_rules *rules = &e->configuration->rules;
    int status = 0;

    for (unsigned i = 0; status == 0 && e->versioned && i < rules->n; i++) {
        if (deletes_history(&rules->items[i]) && !is_covered(rules, &rules->items[i]))
            status = search(f, e, rules->items[i].prefix);
    }
    return status;
}
