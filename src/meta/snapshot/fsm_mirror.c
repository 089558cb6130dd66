/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state machine's special handling of the snapshots from which a mirror replicates a directory to another site (PROTOCOL 18.3 and
 * 18.4). Such a snapshot is recognized by its name. This file lists the mirrors with the time of their oldest snapshot, which shows their
 * lag, and stores in their snapshots the failures that a mirror reports. Only root can delete these snapshots.
 *
 * Unlike other snapshots, they also show *shares*, the subtrees to which client keys can be confined. An inode's number includes its share,
 * but its number in a snapshot (a *view*) has no room for that. The lower bits are unique, however, so view_true_ino() finds the share by
 * trying each one, unless a recent lookup has already told it. Only reads see into shares; log entries that are being applied never do.
 */
#include "meta/restore/fsm_recovery.h"
#include "meta/snapshot/diff.h"
#include "meta/snapshot/snapshot_int.h"

/* Other users' snapshots do not count, because they could raise false alerts. Below LEVEL_RETENTION the user is unknown. */
static bool is_mirror(const struct snapshot *s, struct mirror_snapshot *ret)
{
    return s->state == SNAPSHOT_LIVE && mirror_snapshot_parse((struct wire_str){s->name, s->name_len}, snapshot_by_user(s), ret);
}

static bool belongs_to(const struct snapshot *s, uint64_t dir, struct wire_str mirror)
{
    struct mirror_snapshot name;

    return s->dir == dir && is_mirror(s, &name) && strlen(name.mirror) == mirror.n && memcmp(name.mirror, mirror.p, mirror.n) == 0;
}

/* A client of an earlier release does not name the user, and may be the mirror's own mount. */
bool mirror_holds(const struct fsm *f, const struct snapshot_req *removal)
{
    const struct snapshot *s = f->past ? snapshot_find(f->past, removal->ino, removal->name) : NULL;
    struct mirror_snapshot name;

    return removal->with_uid && removal->uid != 0 && s && is_mirror(s, &name);
}

uint8_t mirror_faults(const struct fsm *f, const struct snapshot *s)
{
    struct mirror_snapshot name;

    for (uint32_t i = is_mirror(s, &name) ? f->past->n : 0; i > 0; i--) {
        if (belongs_to(f->past->list[i - 1], s->dir, wire_str_of(name.mirror)))
            return f->past->list[i - 1]->faults & MIRROR_FAULTS_ALL;
    }
    return 0;
}

void mirrors_recovered(struct fsm *f)
{
    for (uint32_t i = 0; f->past && i < f->past->n && fsm_level(f) >= LEVEL_EVIDENCE; i++) {
        struct snapshot *s = f->past->list[i];
        struct mirror_snapshot name;

        if (!is_mirror(s, &name) || name.added)
            continue;
        s->faults |= MIRROR_RECOVERED;
        snapshot_save(f, s);
    }
}

int mirror_report_apply(struct fsm *f, uint64_t dir, const struct mirror_report *report)
{
    int r = -TC_E_NOENT;

    if ((report->cleared | report->failed) & ~(uint32_t)MIRROR_FAULTS_ALL)
        return -TC_E_INVAL;
    for (uint32_t i = 0; f->past && i < f->past->n; i++) {
        struct snapshot *s = f->past->list[i];

        if (!belongs_to(s, dir, report->mirror))
            continue;
        s->faults = (uint8_t)((s->faults & ~report->cleared) | report->failed);
        snapshot_save(f, s);
        r = 0;
    }
    return r;
}

bool snapshot_shows_shares(const struct fsm *f, const struct snapshot *s)
{
    struct mirror_snapshot name;

    return f->shares && !f->res && s && is_mirror(s, &name);
}

static uint64_t *known_slot(struct past *p, uint64_t ino)
{
    return &p->known_inos[ino_count(ino) % ARRAY_SIZE(p->known_inos)];
}

bool view_hides(struct fsm *f, uint64_t dir, uint64_t ino)
{
    if (!ino_is_view(dir) || !ino_share(ino))
        return false;
    if (!snapshot_shows_shares(f, view_snapshot(f, dir)))
        return true;
    *known_slot(f->past, ino) = ino;
    f->past->recent_share = ino_share(ino);
    return false;
}

static bool has_row(struct fsm *f, const struct snapshot *s, uint64_t ino)
{
    struct key row = key_u64(TAB_INODE, ino);
    struct kv_value value = {0};
    bool found = row_get(f, row, &value) == 0;

    kv_value_free(&value);
    return found || preimage_since(f, &row, s->k);
}

uint64_t view_true_ino(struct fsm *f, uint64_t view)
{
    const struct snapshot *s = view_snapshot(f, view);
    uint64_t count = ino_count(view), *known;

    if (!snapshot_shows_shares(f, s))
        return count;
    known = known_slot(f->past, count);
    if (ino_count(*known) == count)
        return *known;
    for (uint64_t attempt = 0; attempt <= f->shares + 1; attempt++) {
        uint64_t share = attempt == 0 ? 0 : attempt == 1 ? f->past->recent_share : attempt - 1;
        uint64_t ino = count | share << INO_SHARE_SHIFT;

        if (has_row(f, s, ino)) {
            f->past->recent_share = share ? share : f->past->recent_share;
            *known = ino;
            return ino;
        }
    }
    return count;
}

static int by_mirror(const struct fsm_mirror *a, const struct fsm_mirror *b)
{
    int order = strcmp(a->name.mirror, b->name.mirror);

    return order ? order : (a->dir > b->dir) - (a->dir < b->dir);
}

static int by_mirror_and_age(const void *left, const void *right)
{
    const struct fsm_mirror *a = left, *b = right;
    int order = by_mirror(a, b);

    return order ? order : (a->made > b->made) - (a->made < b->made);
}

uint32_t fsm_mirrors(const struct fsm *f, struct fsm_mirror **ret)
{
    uint32_t snapshots = f->past ? f->past->n : 0, found = 0, n = 0;
    struct fsm_mirror *list = tc_calloc(snapshots + 1, sizeof(*list));

    for (uint32_t i = 0; i < snapshots; i++) {
        list[found].dir = f->past->list[i]->dir;
        list[found].made = f->past->list[i]->made;
        list[found].faults = f->past->list[i]->faults;
        found += is_mirror(f->past->list[i], &list[found].name);
    }
    qsort(list, found, sizeof(*list), by_mirror_and_age);
    for (uint32_t i = 0; i < found; i++) {
        if (n == 0 || by_mirror(&list[n - 1], &list[i]) != 0)
            list[n++] = list[i];
    }
    *ret = list;
    return n;
}
