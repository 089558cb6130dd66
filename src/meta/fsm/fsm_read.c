/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The read side: what the leader answers from, and the work lists of its background jobs.
 *
 * A read that fails in the kv is reported as IO; it does not make the state machine unusable.
 */
#include "meta/fsm/fsm_evict.h"
#include "meta/fsm/fsm_int.h"
#include "meta/restore/fsm_salvage.h"

#include "namespace/acl.h"
#include "namespace/lineage.h"

#include "common/base/test_rules.h"
#include "common/base/work.h"

#include <xxhash.h>

#define READDIR_MAX 2000u

void attr_fill(struct fsm *f, uint64_t session, const struct inode *in, struct wire_arena *a,
               struct attr *ret)
{
    bool dead = lease_dead(f, in);

    *ret = (struct attr){
        .ino = in->ino,
        .mode = in->mode,
        .uid = in->uid,
        .gid = in->gid,
        .nlink = in->nlink,
        .size = in->size,
        .atime = in->atime,
        .mtime = in->mtime,
        .ctime = in->ctime,
        .btime = in->btime,
        .rdev = in->rdev,
        .blocks = in->blocks,
        .change = inode_change(f, in),
        .epoch = in->epoch,
        .unclean_from = in->unclean_from,
        .reach = inode_reach(in),
        .parent = S_ISDIR(in->mode) || in->nlink == 1 ? in->parent : 0,
        .xattrs = in->xattrs,
        .named = in->named,
        .version = in->version,
        .versioned_since = in->versioned_since,
        .versioning = (uint32_t)in->versioning,
        .lock = (uint32_t)in->lock,
        .retain_until = in->retain_until,
        .absent_from = in->absent_from,
        .absent_to = in->absent_to,
        .entered = in->entered,
        .lost_from = in->lost_from,
        .data_state = dead                            ? DATA_UNSIZED
                      : in->unclean_from              ? DATA_UNCLEAN
                      : salvage_confirms_clean(f, in) ? DATA_CLEAN
                                                      : DATA_SETTLED,
        .flags = lease_held(f, in) && (dead || in->lease.session != session) ? ATTR_HELD : 0,
    };
    if (in->n_horizon) {
        ret->horizons.items = wire_arena_alloc(a, in->n_horizon * sizeof(struct horizon));
        ASSERT(ret->horizons.items);
        memcpy(ret->horizons.items, in->horizon, in->n_horizon * sizeof(struct horizon));
        ret->horizons.n = in->n_horizon;
    }
    if (in->base.state)
        bases_fill(f, in, a, ret);
    if (ino_is_view(in->ino))
        view_attr(f, in, ret);
}

/* For a read. */
static void attr_show(struct fsm *f, uint64_t session, const struct inode *in, struct wire_arena *a, struct attr *ret)
{
    attr_fill(f, session, in, a, ret);
    if (!in->has_lease)
        ret->flags |= ATTR_FREE;
}

/* ---- namespace ------------------------------------------------------------------------------- */

int fsm_getattr(struct fsm *f, uint64_t session, uint64_t ino, struct wire_arena *a,
                struct attr *ret_attr)
{
    const struct inode *in;

    inode_cache_trim(f);
    if (fsm_is_list(ino))
        return io_error_take(f, view_list_getattr(f, ino, ret_attr));
    in = fsm_inode_get(f, ino);
    if (!in || in->state.file)
        return io_error_take(f, -TC_E_NOENT);
    attr_show(f, session, in, a, ret_attr);
    return 0;
}

static int lookup(struct fsm *f, uint64_t parent, struct wire_str name, struct inode **ret_dir,
                  struct dslot *ret_slot)
{
    int r;

    inode_cache_trim(f);
    r = name_check(name);
    if (r < 0)
        return r;
    *ret_dir = fsm_inode_get(f, parent);
    if (!*ret_dir)
        return -TC_E_STALE;
    if (!S_ISDIR((*ret_dir)->mode))
        return -TC_E_NOTDIR;
    r = dslot_find(f, parent, name, ret_slot);
    if (r < 0)
        return r;
    if (view_hides(f, parent, ret_slot->ino))
        return -TC_E_NOENT;
    ret_slot->ino = view_beside(parent, ret_slot->ino);
    return ret_slot->found ? 0 : -TC_E_NOENT;
}

int fsm_lookup(struct fsm *f, uint64_t session, uint64_t parent, struct wire_str name,
               struct wire_arena *a, struct attr *ret_attr, struct attr *ret_dir)
{
    struct inode *dir = NULL, *in;
    struct dslot slot = {0};
    int r;

    if (fsm_is_list(parent))
        return io_error_take(f, view_list_lookup(f, session, parent, name, a, ret_attr, ret_dir));
    r = lookup(f, parent, name, &dir, &slot);
    if (ret_dir && dir && (r == 0 || r == -TC_E_NOENT))
        attr_fill(f, session, dir, a, ret_dir);
    if (r < 0)
        return io_error_take(f, r);
    if (salvage_withholds(f, parent, name, slot.ino, slot.mode))
        return io_error_take(f, -TC_E_BACKPRESSURE);
    in = fsm_inode_get(f, slot.ino);
    if (!in)
        return io_error_take(f, -TC_E_DAMAGED);
    attr_show(f, session, in, a, ret_attr);
    return 0;
}

int fsm_dentry(struct fsm *f, uint64_t parent, struct wire_str name, uint64_t *ret_ino,
               uint32_t *ret_mode)
{
    struct inode *dir = NULL;
    struct dslot slot = {0};
    int r = lookup(f, parent, name, &dir, &slot);

    if (r < 0)
        return io_error_take(f, r);
    *ret_ino = slot.ino;
    *ret_mode = slot.mode;
    return 0;
}

static void *copy_bytes(struct wire_arena *a, const void *p, size_t n)
{
    void *to = wire_arena_alloc(a, n ? n : 1);

    if (to && n)
        memcpy(to, p, n);
    return to;
}

/* False when the arena is full. */
static bool readdir_attr(struct fsm *f, uint64_t session, const struct inode *dir, struct wire_arena *a,
                         struct dirent_item *d)
{
    struct inode *room = tc_malloc(sizeof(*room));
    const struct inode *in = inode_peek(f, d->ino, room);

    if (in)
        attr_show(f, session, in, a, &d->attr);
    d->has_attr = in && !(d->attr.flags & ATTR_HELD);
    d->sole = d->has_attr && dir_alone(f, session, dir, in);
    if (!d->has_attr)
        d->attr = (struct attr){0};
    free(room);
    return true;
}

static int list_entries(struct fsm *f, struct listing *l, const struct inode *dir, struct wire_arena *a, struct readdir_res *ret)
{
    const struct work_budget budget = work_budget();
    const uint64_t start = l->cookie;
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_u64x2(TAB_DENTRY, l->ino, MIN(start, INT64_MAX) + 1), key_u64(TAB_DENTRY, l->ino + 1));
    size_t bytes = 0;
    int r = 0;

    for (; kv_iter_valid(it); l->cookie = key_get_u64(kv_iter_key(it), 9), kv_iter_next(it)) {
        struct dirent_item *d = &ret->entries.items[ret->entries.n];
        struct wire_str name;

        /* A client caches a live page as of one moment, so that cannot be put together in several steps. */
        if (!work_left(&budget) && (ino_is_view(l->ino) ? l->cookie != start : ret->entries.n > 0))
            break;
        *d = (struct dirent_item){.cookie = key_get_u64(kv_iter_key(it), 9)};
        if (!dslot_decode(kv_iter_value(it), &d->ino, &d->mode, &name))
            continue;
        if (view_hides(f, l->ino, d->ino))
            continue;
        d->ino = view_beside(l->ino, d->ino);
        if (ret->entries.n == l->max || (l->max_bytes && bytes >= l->max_bytes))
            break;
        d->name = (struct wire_str){copy_bytes(a, name.p, name.n), name.n};
        if (!d->name.p || salvage_withholds(f, l->ino, d->name, d->ino, d->mode)) {
            r = d->name.p ? -TC_E_BACKPRESSURE : -TC_E_LIMIT;
            break;
        }
        if (l->plus)
            readdir_attr(f, l->session, dir, a, d);
        bytes += name.n + 32 + (d->has_attr ? 120 : 0);
        for (uint32_t k = 0; k < d->attr.bases.n; k++)
            bytes += 40 + 9 * (size_t)d->attr.bases.items[k].horizons.n;
        ret->entries.n++;
    }
    ret->eof = !kv_iter_valid(it);
    row_iter_end(f, it);
    return r;
}

int fsm_list(struct fsm *f, struct listing *l, struct wire_arena *a, struct readdir_res *ret)
{
    struct inode *dir;

    inode_cache_trim(f);
    l->max = MIN(l->max, READDIR_MAX);
    if (fsm_is_list(l->ino))
        return io_error_take(f, view_list_readdir(f, l, a, ret));
    dir = fsm_inode_get(f, l->ino);
    if (!dir)
        return io_error_take(f, -TC_E_STALE);
    if (!S_ISDIR(dir->mode))
        return -TC_E_NOTDIR;
    *ret = (struct readdir_res){.change = inode_change(f, dir), .parent = dir->parent, .has_dir = true};
    attr_fill(f, l->session, dir, a, &ret->dir);
    ret->entries.items = wire_arena_alloc(a, (l->max + 1) * sizeof(struct dirent_item));
    if (!ret->entries.items)
        return -TC_E_LIMIT;
    ret->eof = dir->size == 0; /* There is no need to pass over the entries that were deleted, or that are newer than the snapshot. */
    return io_error_take(f, ret->eof ? 0 : list_entries(f, l, dir, a, ret));
}

int fsm_readdir(struct fsm *f, uint64_t session, uint64_t ino, uint64_t cookie, uint32_t max,
                size_t max_bytes, bool plus, struct wire_arena *a, struct readdir_res *ret)
{
    return fsm_list(f, &(struct listing){session, ino, cookie, max, max_bytes, plus}, a, ret);
}

static int get_bytes(struct fsm *f, struct key k, int absent, struct wire_arena *a,
                     struct wire_bin *ret)
{
    struct kv_value v = {0};
    int r = row_get(f, k, &v);

    if (r < 0)
        return io_error_take(f, r == -TC_E_NOENT ? absent : r);
    ret->p = copy_bytes(a, v.data, v.len);
    ret->n = (uint32_t)v.len;
    kv_value_free(&v);
    return ret->p ? 0 : -TC_E_LIMIT;
}

int fsm_readlink(struct fsm *f, uint64_t ino, struct wire_arena *a, struct wire_bin *ret_target)
{
    const struct inode *in = fsm_inode_get(f, ino);

    if (!in)
        return io_error_take(f, -TC_E_NOENT);
    if (!S_ISLNK(in->mode))
        return -TC_E_INVAL;
    return get_bytes(f, key_u64(TAB_TARGET, ino), -TC_E_DAMAGED, a, ret_target);
}

/* A snapshot directory has the access ACL of its directory, limited to its own mode, and no other extended attribute. */
static int list_getxattr(struct fsm *f, uint64_t ino, struct wire_str name, struct wire_arena *a, struct wire_bin *ret_value)
{
    struct attr list;
    int r;

    if (name.n != strlen(ACL_ACCESS) || memcmp(name.p, ACL_ACCESS, name.n) != 0 || view_list_getattr(f, ino, &list) < 0)
        return io_error_take(f, -TC_E_NODATA);
    r = get_bytes(f, key_xattr(list.file, name), -TC_E_NODATA, a, ret_value);
    if (r == 0)
        acl_chmod((uint8_t *)ret_value->p, ret_value->n, list.mode); /* This is a copy in the arena. */
    return r;
}

static int list_listxattr(struct fsm *f, uint64_t ino, struct wire_arena *a, struct wire_bin *ret_names)
{
    struct wire_bin acl;
    int r = list_getxattr(f, ino, wire_str_of(ACL_ACCESS), a, &acl);

    if (r == 0)
        *ret_names = (struct wire_bin){(const uint8_t *)ACL_ACCESS, sizeof(ACL_ACCESS)};
    return r == -TC_E_NODATA ? 0 : r;
}

int fsm_getxattr(struct fsm *f, uint64_t ino, struct wire_str name, struct wire_arena *a,
                 struct wire_bin *ret_value)
{
    const struct inode *in = fsm_inode_get(f, ino);

    if (fsm_is_list(ino))
        return list_getxattr(f, ino, name, a, ret_value);
    if (!in)
        return io_error_take(f, -TC_E_NOENT);
    if (name.n == 0 || name.n > FSM_XATTR_NAME_MAX)
        return -TC_E_RANGE;
    if (ino_is_view(ino) && name.n == strlen(LINEAGE_XATTR) && memcmp(name.p, LINEAGE_XATTR, name.n) == 0)
        return lineage_recorded(f, ino, a, ret_value);
    if (in->xattrs == 0)
        return -TC_E_NODATA;
    return get_bytes(f, key_xattr(ino, name), -TC_E_NODATA, a, ret_value);
}

int fsm_listxattr(struct fsm *f, uint64_t ino, struct wire_arena *a, struct wire_bin *ret_names)
{
    const struct inode *in = fsm_inode_get(f, ino);
    struct row_bounds bounds;
    struct kv_iter *it;
    uint8_t *out;
    size_t room, n = 0;

    *ret_names = (struct wire_bin){0};
    if (fsm_is_list(ino))
        return list_listxattr(f, ino, a, ret_names);
    if (!in)
        return io_error_take(f, -TC_E_NOENT);
    if (in->xattrs == 0)
        return 0;
    room = in->xattr_bytes + in->xattrs;
    out = wire_arena_alloc(a, room);
    if (!out)
        return -TC_E_LIMIT;
    it = row_iter(f, &bounds, key_u64(TAB_XATTR, ino), key_u64(TAB_XATTR, ino + 1));
    for (; kv_iter_valid(it); kv_iter_next(it)) {
        struct slice k = kv_iter_key(it);
        size_t len = k.len - 9;

        ASSERT(n + len + 1 <= room);
        memcpy(out + n, (const uint8_t *)k.data + 9, len);
        out[n + len] = 0;
        n += len + 1;
    }
    row_iter_end(f, it);
    *ret_names = (struct wire_bin){out, (uint32_t)n};
    return io_error_take(f, 0);
}

void fsm_usage(const struct fsm *f, uint64_t *ret_inodes, uint64_t *ret_blocks)
{
    *ret_inodes = f->n_inodes;
    *ret_blocks = f->n_blocks;
}

uint8_t fsm_ino_state(struct fsm *f, uint64_t ino)
{
    struct inode *room;
    const struct inode *in;

    if (ino == 0 || ino_count(ino) >= f->next_ino)
        return 0;
    room = tc_malloc(sizeof(*room));
    in = inode_peek(f, ino, room);
    free(room);
    if (io_error_take(f, 0) < 0)
        return 0;
    if (!in && stream_ino_open(f, ino))
        return 0;
    return in ? 1 : 2;
}

uint32_t fsm_ino_garbage(struct fsm *f, uint64_t ino, bool *ret_held, struct horizon *ret_horizon)
{
    struct inode *room = tc_malloc(sizeof(*room));
    const struct inode *in = inode_peek(f, ino, room);
    uint32_t n = in ? in->n_horizon : 0;

    *ret_held = !in || in->has_lease || in->unclean_from;
    if (n)
        memcpy(ret_horizon, in->horizon, n * sizeof(*ret_horizon));
    free(room);
    f->io_error = 0;
    return n;
}

/* ---- leases, sessions ------------------------------------------------------------------------ */

bool fsm_lease(struct fsm *f, uint64_t ino, struct fsm_lease *ret_lease)
{
    const struct inode *in;

    inode_cache_trim(f);
    in = fsm_inode_get(f, ino);
    f->io_error = 0;
    if (!in || !lease_held(f, in))
        return false;
    *ret_lease = (struct fsm_lease){
        .session = in->lease.session,
        .incarnation = in->lease.incarnation,
        .was_clean = in->lease.was_clean,
        .dir = S_ISDIR(in->mode),
        .dead = lease_dead(f, in),
        .gterm = in->lease.gterm,
        .gcount = in->lease.gcount,
        .epoch = in->lease.epoch,
        .reach = in->lease.reach,
    };
    return true;
}

static void session_fill(const struct session *s, struct fsm_session *ret)
{
    *ret = (struct fsm_session){.id = s->id,
                                .incarnation = s->incarnation,
                                .state = s->state,
                                .root = s->root,
                                .watermark = s->watermark,
                                .opened = s->opened,
                                .ended = s->ended,
                                .n_x = s->n_x,
                                .key = s->key,
                                .sleeps = s->sleeps,
                                .evicted = s->evicted,
                                .read_only = s->read_only,
                                .remembered = session_is_remembered(s),
                                .origin = origin_of(s),
                                .client = s->shown};
}

bool fsm_session(struct fsm *f, uint64_t session, struct fsm_session *ret_session)
{
    const struct session *s = session_find(f, session);

    if (s)
        session_fill(s, ret_session);
    return s != NULL;
}

bool fsm_session_next(struct fsm *f, uint64_t after, struct fsm_session *ret_session)
{
    const struct session *s = session_find(f, after);

    s = s ? s->hh.next : f->sessions;
    while (s && s->id <= after)
        s = s->hh.next;
    if (s)
        session_fill(s, ret_session);
    return s != NULL;
}

enum fsm_known fsm_fate(struct fsm *f, uint64_t session, uint64_t seq, struct fsm_result *ret)
{
    const struct session *s = session_find(f, session);

    if (!s)
        return FSM_NO_SESSION;
    if (seq <= s->watermark)
        return FSM_FINISHED;
    if (!reply_kept(s, seq))
        return FSM_NEW;
    if (ret && reply_load(f, session, seq, ret) < 0) {
        f->io_error = 0;
        return FSM_NEW; /* cannot be read: as an entry it will fail in the same way */
    }
    return FSM_KEPT;
}

enum fsm_known fsm_known(struct fsm *f, uint64_t session, uint64_t seq, struct fsm_result *ret)
{
    const struct session *s = session_find(f, session);
    enum fsm_known known = fsm_fate(f, session, seq, ret);

    if (known == FSM_KEPT && !TC_RULE(EXACTLY_ONCE))
        return FSM_NEW;
    if (known == FSM_FINISHED && !TC_RULE(WATERMARK))
        return FSM_NEW;
    if (known == FSM_NEW && s->state != FSM_SESSION_LIVE)
        return FSM_ENDED;
    if (known == FSM_NEW && seq - s->watermark > FSM_SEQ_WINDOW)
        return FSM_BEYOND;
    return known;
}

/* ---- the hash of the state ------------------------------------------------------------------- */

static void hash_part(XXH3_state_t *x, struct slice s)
{
    uint64_t len = htole64(s.len);

    XXH3_64bits_update(x, &len, sizeof(len));
    if (s.len)
        XXH3_64bits_update(x, s.data, s.len);
}

uint64_t fsm_state_hash(struct fsm *f)
{
    XXH3_state_t *x = XXH3_createState();
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_table(TAB_META), key_table(TAB_END));
    uint64_t h;

    ASSERT(x);
    XXH3_64bits_reset(x);
    for (; kv_iter_valid(it); kv_iter_next(it)) {
        hash_part(x, kv_iter_key(it));
        hash_part(x, kv_iter_value(it));
    }
    row_iter_end(f, it);
    f->io_error = 0;
    h = XXH3_64bits_digest(x);
    XXH3_freeState(x);
    return h;
}
