/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sweeps one bucket for expired objects and uploads. It reads only the directories that the prefixes of the rules lead to, unsorted and
 * with the attributes of their entries, so an object that is not due costs no request of its own. For one that may be due:
 *
 *   resolve the key ──► tags, if a rule needs them ──► due? ──► same bucket and rules? ──► delete, if it is still this version
 *
 * Any write, rename or change of tags advances the ctime, on which the deletion is conditional (PROTOCOL 9.6). That also makes it safe for
 * several gateways to sweep the same bucket. Symbolic links are not followed, and snapshots are not entered. In a versioned bucket, the
 * deletion adds a delete marker, even above a locked version.
 */
#include "gateway/s3/lifecycle/age.h"
#include "gateway/s3/lifecycle/steps.h"
#include "gateway/s3/multipart/upload.h"
#include "gateway/s3/objects/tags.h"
#include "pathfs/resolve.h"
#include "pathfs/walk.h"

#define RECHECK_EVERY 1024 /* entries; so a sweep that deletes nothing also notices that its rules are gone */

static struct s3_due expiry_of(const struct s3_expiry *e, const char *key, const struct node *node, const struct s3_fields *tags)
{
    return s3_rules_expiry(&e->configuration->rules, e->day_ms, key, node, tags);
}

/* ---- One object ---- */

struct candidate {
    struct s3_expiry *e;
    uint64_t dir, dir_named; /* the directory in which the walk found it, and when that got its key */
    char key[];
};

/* Where ctimes stand in for the times of names, the sweep's own deletions advance them, so those from before count. */
static int find_key_time(const struct s3_resolved *t, const struct candidate *c, uint64_t *out)
{
    if (s3_names_are_dated(t->f) || t->steps[t->path.n - 1].ino != c->dir)
        return s3_steps_named_since(t, out);
    *out = c->dir_named;
    return s3_named_since(t->f, c->dir, &t->last.node, out);
}

/* A directory expires only if it was uploaded as an object, and then no more than that object is deleted. */
static int expire_key(struct fiber *f, const struct candidate *c)
{
    struct s3_expiry *e = c->e;
    const char *key = c->key;
    struct s3_fields *tags = s3_tags_new(f);
    struct s3_resolved *t;
    int status = s3_expiry_resolve(f, e, key, 0, &t);
    const struct s3_object *o = t ? s3_resolved_object(t) : NULL;
    struct s3_due due;
    struct node seen;

    if (!o || (S_ISDIR(o->node.mode) && !s3_object_is_marked(o)))
        return status;
    seen = o->node;
    status = find_key_time(t, c, &seen.named);
    due = expiry_of(e, key, &seen, NULL);
    if (status == 0 && s3_is_due(e, due) && due.rule->tags.n > 0) {
        status = s3_tags_load(f, e->s3, o, tags);
        due = expiry_of(e, key, &seen, tags);
    }
    if (status != 0 || !s3_is_due(e, due))
        return status;
    if (!t->steps[1].versioning && s3_seems_locked(e, &seen))
        return 0;
    return s3_expiry_delete(e, t, &(struct s3_remove_if){.seen = &seen});
}

static int expire_candidate(struct fiber *f, void *arg)
{
    const struct candidate *c = arg;

    return s3_expiry_note(f, c->e, c->key, expire_key(f, c));
}

/* ---- The directories of the prefixes ---- */

/*
 * The walk of one directory, for the rules whose prefixes end in it. The name of each level is the key of its directory, and dir.named is
 * the time when it got that key.
 */
struct search {
    struct s3_expiry *e;
    const char *base;
    struct pathfs_walk walk;
    struct fiber_group deletions;
};

static bool deletes_objects(const struct s3_rule *rule)
{
    return rule->enabled && rule->expires;
}

/* The length of the part of a prefix that names a directory. */
static size_t base_length(const char *prefix)
{
    const char *slash = strrchr(prefix, '/');

    return slash ? (size_t)(slash + 1 - prefix) : 0;
}

static bool is_selected(const struct search *s, const char *key)
{
    const struct s3_rules *rules = &s->e->configuration->rules;

    for (const struct s3_rule *rule = rules->items; rule < rules->items + rules->n; rule++) {
        if (deletes_objects(rule) && s3_starts_with(key, rule->prefix) && base_length(rule->prefix) == strlen(s->base))
            return true;
    }
    return false;
}

/* @node is what the directory said about the entry, or is empty. It only saves work, because the candidate is looked up again. */
static int consider(struct search *s, const char *key, const struct node *node)
{
    static const struct s3_fields no_tags;
    size_t size = sizeof(struct candidate) + strlen(key) + 1;
    struct candidate *c;

    if (S_ISDIR(node->mode) && node->xattrs == 0)
        return 0;
    if (node->ino && !s3_is_due(s->e, expiry_of(s->e, key, node, node->xattrs ? NULL : &no_tags)))
        return 0;
    c = fiber_alloc(s->walk.f, size, NULL);
    *c = (struct candidate){s->e, s->walk.level->dir.ino, s->walk.level->dir.named};
    memcpy(c->key, key, strlen(key) + 1);
    return fiber_group_start(&s->deletions, expire_candidate, c, size);
}

static int visit(struct search *s, const struct pathfs_entry *entry)
{
    struct fiber *f = s->walk.f;
    const char *key = fiber_own(f, tc_asprintf("%s%s%s", s->walk.level->name, entry->name, S_ISDIR(entry->mode) ? "/" : ""));
    uint64_t named = s->walk.level->dir.named;
    struct node node = entry->node;

    if ((!S_ISDIR(entry->mode) && !S_ISREG(entry->mode)) || strlen(key) > S3_KEY_READ_MAX || !is_selected(s, key) ||
        strcmp(entry->name, SNAPSHOTS_NAME) == 0 || strcmp(entry->name, PATHFS_PRIVATE) == 0)
        return 0;
    if (S_ISDIR(entry->mode)) {
        int status = pathfs_lookup(f, 0, s->walk.level->dir.ino, entry->name, &node);

        status = status ? status : s3_named_since(f, s->walk.level->dir.ino, &node, &named);
        if (status != 0 || !S_ISDIR(node.mode))
            return s3_expiry_note(f, s->e, key, status);
        node.named = named;
        pathfs_walk_enter(&s->walk, &node, key, NULL)->entries->attributes = true;
    }
    s->e->s3->lifecycle.examined++;
    if (++s->e->examined % RECHECK_EVERY == 0) {
        int status = s3_expiry_check(f, s->e);

        if (status != 0)
            return status;
    }
    node.named = MAX(node.named, named);
    return consider(s, key, &node);
}

static int search(struct fiber *f, struct s3_expiry *e, const char *base)
{
    struct search s = {.e = e, .base = base, .walk = {.f = f}, .deletions = {.parent = f, .max = S3_EXPIRY_FLIGHT}};
    struct s3_resolved *t;
    int status = s3_expiry_resolve(f, e, base, 0, &t);

    if (t)
        status = s3_steps_named_since(t, &t->last.node.named);
    if (!t || status != 0 || !S_ISDIR(t->last.node.mode))
        return s3_expiry_note(f, e, base, status);
    pathfs_walk_enter(&s.walk, &t->last.node, base, NULL)->entries->attributes = true;
    if (*base && is_selected(&s, base))
        status = consider(&s, base, &t->last.node);
    while (status == 0 && s.walk.level) {
        int event = pathfs_walk_next(&s.walk);

        if (event < 0) {
            s.walk.level->skip = true;
            status = s3_expiry_note(f, e, s.walk.level->name, event);
        } else {
            status = event == PATHFS_ENTRY ? visit(&s, s.walk.entry) : s.deletions.status;
        }
    }
    return fiber_group_wait(&s.deletions, status);
}

/* Whether the directory of @rule is searched for another rule: an earlier one in the same directory, or one that covers it from above. */
static bool is_covered(const struct s3_rules *rules, const struct s3_rule *rule)
{
    size_t len = base_length(rule->prefix);

    for (const struct s3_rule *other = rules->items; other < rules->items + rules->n; other++) {
        size_t other_len = base_length(other->prefix);

        if (deletes_objects(other) && (other_len == len ? other < rule && memcmp(other->prefix, rule->prefix, len) == 0
                                                        : other_len < len && s3_starts_with(rule->prefix, other->prefix)))
            return true;
    }
    return false;
}

/* ---- Multipart uploads ---- */

static int abort_if_due(struct fiber *f, void *arg, const struct s3_upload *upload)
{
    struct s3_expiry *e = arg;
    const char *encoded = s3_field_text(&upload->dir->record, "key"), *key = fiber_own(f, s3_url_decode(encoded, strlen(encoded)));
    int status;

    if (!key || !*key || !s3_is_due(e, s3_rules_abort(&e->configuration->rules, e->day_ms, key, &upload->dir->node)))
        return 0;
    status = s3_expiry_check(f, e);
    status = status ? status : s3_upload_remove(f, e->s3, upload->parent, upload->id);
    if (status == 0) {
        e->aborted++;
        e->s3->lifecycle.aborted++;
    }
    return s3_expiry_note(f, e, key, status);
}

int s3_expire_bucket(struct fiber *f, struct s3_expiry *e)
{
    const struct s3_rules *rules = &e->configuration->rules;
    size_t mark = fiber_mark(f);
    bool aborts = false;
    int status = 0;

    for (unsigned i = 0; status == 0 && i < rules->n; i++) {
        const struct s3_rule *rule = &rules->items[i];

        aborts = aborts || (rule->enabled && rule->abort_days);
        if (deletes_objects(rule) && !is_covered(rules, rule))
            status = search(f, e, fiber_own(f, tc_asprintf("%.*s", (int)base_length(rule->prefix), rule->prefix)));
        fiber_release(f, mark);
    }
    status = status ? status : s3_expire_history(f, e);
    return status == 0 && aborts ? s3_uploads_visit(f, e->s3, e->bucket, abort_if_due, e) : status;
}
