/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps previous versions of files in the state machine (PROTOCOL 16.6). A file that is truncated to zero leaves a clone of its old content
 * in the trash, under its own name, if its directory has a trash retention. With hard links, the directory with the longest retention gets
 * it.
 *
 * The number of versions of one file is bounded by dropping an older one, never the new one: the one that was current for the shortest time
 * goes. Whenever the retention asks for a version and none can be kept, the truncate still succeeds, and an FSM_VERSION_LOST effect tells
 * the leader why.
 */
#include "meta/class/class.h"
#include "meta/clone/clone_int.h"

#include <inttypes.h>
#include <stdio.h>

#include "meta/events/early_expiry.h"
#include "meta/fsm/standing.h"
#include "meta/versions/versions.h"

#define LINK_DIRS_MAX 64u /* directories of a hard-linked file whose retention is compared */

static void version_lost(struct fsm *f, const struct inode *in, enum fsm_refusal why)
{
    effect_add(f, FSM_VERSION_LOST, in->ino, 0)->epoch = why;
}

/* A truncate does not say which link was used, so the version goes where it is kept longest. A tie goes to @home. */
static struct inode *longest_retention(struct fsm *f, const struct inode *in, struct inode *home)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_u64(TAB_NAMES, in->ino), key_u64(TAB_NAMES, in->ino + 1));
    struct inode *best = home;

    for (unsigned n = 0; n < LINK_DIRS_MAX && kv_iter_valid(it); kv_iter_next(it), n++) {
        struct inode *dir = fsm_inode_get(f, key_get_u64(kv_iter_key(it), 9));

        if (dir && trash_retention(f, dir, NULL) > trash_retention(f, best, NULL))
            best = dir;
    }
    row_iter_end(f, it);
    return best;
}

/* The directory whose trash takes the versions of @in, or NULL if none is known. */
static struct inode *version_dir(struct fsm *f, const struct inode *in)
{
    uint64_t home = in->home ? in->home : in->nlink == 1 ? in->parent : 0;
    struct inode *dir = in->nlink && home ? fsm_inode_get(f, home) : NULL;

    return dir && in->listed && trash_has_retentions(f) && fsm_level(f) >= LEVEL_RETENTION ? longest_retention(f, in, dir) : dir;
}

/* No snapshot contains the new inode, and no directory vouches for its absence. */
static struct inode *inode_like(struct fsm *f, const struct inode *in)
{
    struct inode *like = inode_new_like(f, in, in->ino);

    like->btime = f->now;
    inode_inherit_absence(f, like, in, in->nlink && in->home ? fsm_inode_get(f, in->home) : NULL);
    return like;
}

/* The file as it is, without a name. It takes over the blocks that are counted for @in. */
static struct inode *version_new(struct fsm *f, const struct inode *in, struct inode *state)
{
    struct inode *old = inode_like(f, in);

    old->named = fsm_level(f) >= LEVEL_POSIX ? in->named : 0;
    versions_note_truncation(f, old, in);
    old->epoch++;
    base_set(f, old, state, in->size);
    old->base.blocks = in->base.blocks;
    inode_blocks_set(f, old, in->blocks);
    return old;
}

int version_clone_check(struct fsm *f, const struct inode *in)
{
    return in->size && (!fsm_clones_on(f) || state_refusal(f, in->ino, in, STATE_VERSION) != REFUSAL_NONE) ? -TC_E_OPNOTSUPP : 0;
}

struct inode *version_clone(struct fsm *f, const struct inode *in)
{
    struct inode *state = in->size ? state_keep(f, in->ino, in, STATE_VERSION, NULL, NULL) : NULL;
    struct inode *clone = inode_like(f, in);

    ASSERT(!in->has_lease && (state || !in->size || f->io_error));
    if (state)
        inode_share_data(f, clone, in, state);
    return clone;
}

/*
 * Which of @n versions, oldest first, is missed least: the one that was current for the shortest time, and the oldest among equals.
 * A burst of rewrites therefore displaces itself and not the content from before it, and steady rewriting is thinned out evenly.
 */
static uint32_t least_missed(const struct state_version *list, uint32_t n)
{
    uint32_t least = 1; /* nothing says for how long the first one was current */

    for (uint32_t i = 2; i < n; i++) {
        if (list[i].time - list[i - 1].time < list[least].time - list[least - 1].time)
            least = i;
    }
    return least;
}

/* The entry may have been restored or have expired by now. Its state ends at once, without waiting for the reaper. */
static void version_drop(struct fsm *f, const struct state_version *v)
{
    struct inode *state = fsm_inode_get(f, v->state), *old = NULL;
    struct kv_value row = {0};
    struct fsm_trash t;

    if (!state)
        return;
    state_version_set(f, state, 0, 0);
    if (trash_get(f, v->dir, v->id, &row, &t) == 0)
        old = fsm_inode_get(f, t.ino);
    if (old && old->trash.names && old->base.state == v->state) { /* the row does not show a drop earlier in this entry */
        early_expiry_note(f, (struct early_expiry){.cause = EARLY_VERSION_LIMIT, .count = 1, .bytes = t.bytes});
        trash_drop_entry(f, &t);
        base_drop(f, old);
    }
    kv_value_free(&row);
}

/* Makes room for the version that this entry adds, which the rows do not show yet. */
static void versions_thin(struct fsm *f, uint64_t file)
{
    struct state_version *list = tc_malloc(FSM_VERSIONS_MAX * sizeof(*list));

    if (state_versions(f, file, list, FSM_VERSIONS_MAX) == FSM_VERSIONS_MAX)
        version_drop(f, &list[least_missed(list, FSM_VERSIONS_MAX + 1 - FSM_VERSIONS_NEWEST)]);
    free(list);
}

static enum fsm_refusal version_keep(struct fsm *f, struct inode *dir, struct inode *in, const struct deleter *by)
{
    bool bounded = fsm_level(f) >= LEVEL_RETENTION && !clone_unmodified(f, in); /* an unwritten clone adds no state */
    enum fsm_refusal why;
    struct inode *state = state_keep(f, in->ino, in, STATE_VERSION, NULL, &why), *old;
    char room[NAME_LEN_MAX];
    struct wire_str name;

    if (!state)
        return why; /* without a refusal, a row is corrupt and the whole entry fails */
    name = dslot_name(f, dir, in, room);
    if (!name.n)
        name = (struct wire_str){room, (uint32_t)snprintf(room, sizeof(room), "inode-%" PRIu64, in->ino)};
    old = version_new(f, in, state);
    class_version_kept(f, old, in);
    trash_take(f, dir, name, old, &(struct deletion){.version = true, .by = by});
    trash_added(dir); /* if the directory goes next, it comes back with the file, not with this */
    if (bounded) {
        state_version_set(f, state, dir->ino, f->trash_id);
        versions_thin(f, in->ino);
    }
    return REFUSAL_NONE;
}

void version_before_truncate(struct fsm *f, struct inode *in, bool unkept, const struct deleter *by)
{
    enum fsm_refusal why;
    struct inode *dir;

    if (in->size == 0 || !fsm_trash_on(f) || (in->nlink == 0 && !inode_is(in, STANDING_TRASHED)))
        return;
    dir = version_dir(f, in);
    if (dir && !trash_retention(f, dir, NULL))
        return;
    if (!dir)
        why = REFUSAL_NO_PATH;
    else if (unkept)
        why = REFUSAL_CLIENT;
    else if (!fsm_clones_on(f))
        why = REFUSAL_NO_CLONES;
    else if (in->unclean_from && fsm_level(f) < LEVEL_RETENTION)
        why = REFUSAL_UNCLEAN;
    else
        why = version_keep(f, dir, in, fsm_level(f) >= LEVEL_SAFEGUARDS ? by : NULL); /* older servers would store no user */
    if (why != REFUSAL_NONE)
        version_lost(f, in, why);
}
