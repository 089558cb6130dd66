/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The record of a directory's owner (PROTOCOL 22.1). The owner and the serial number are in the inode, so that the owner's operations read
 * no further row. The rest is a struct owner_row.
 *
 *   no owner ──CLAIM──► held ──RELEASE──► released          CLAIM by the same client: held again
 *       ▲                 └──────────┬───────┘
 *       └─────REVOKE or SHARE────────┘
 */
#include "meta/fsm/fsm_evict.h"
#include "meta/fsm/fsm_int.h"
#include "meta/owners/owners.h"

struct record {
    struct owner_row row; /* It borrows from the other members. */
    uint64_t former[OWNER_FORMER_MAX];
    struct kv_value value;
    struct wire_arena arena;
};

static struct key record_key(uint64_t dir)
{
    return key_u64x2(TAB_OWNERS, 0, dir);
}

/* This row exists while @client holds @dir. */
static struct key held_key(uint64_t client, uint64_t dir)
{
    return key_u64x2(TAB_OWNERS, client, dir);
}

/* A failure sets f->io_error, and leaves an empty record. */
static void record_load(struct fsm *f, const struct inode *dir, struct record *out)
{
    int r = 0;

    *out = (struct record){0};
    if (dir->owner_serial)
        r = row_get(f, record_key(dir->ino), &out->value);
    if (dir->owner_serial && r == 0)
        r = wire_decode(value_slice(&out->value), &owner_row_schema, &out->arena, &out->row);
    if (r < 0 || out->row.former.n > OWNER_FORMER_MAX) {
        io_fail(f, f->io_error ? f->io_error : -TC_E_DAMAGED);
        out->row = (struct owner_row){0};
    }
    for (uint32_t i = 0; i < out->row.former.n; i++)
        out->former[i] = out->row.former.items[i];
    out->row.former.items = out->former;
}

static void record_free(struct record *rec)
{
    kv_value_free(&rec->value);
    wire_arena_fini(&rec->arena);
}

static void record_save(struct fsm *f, struct inode *dir, uint64_t owner, const struct record *rec)
{
    struct buf *row = wire_encode(&owner_row_schema, &rec->row);
    const bool held = owner && !rec->row.released;

    ASSERT(!owner || !dir->owner || owner == dir->owner);
    row_put(f, record_key(dir->ino), row->data, row->len);
    buf_unref(row);
    if (held)
        row_put(f, held_key(owner, dir->ino), "", 0);
    else if (dir->owner)
        row_del(f, held_key(dir->owner, dir->ino));
    if (!dir->owner_serial)
        dir_skips_end(f, dir);
    dir->owner = owner;
    dir->owner_serial = f->change_base + f->index; /* It does not repeat after a restore. */
    inode_dirty(f, dir);
}

void owner_reap(struct fsm *f, const struct inode *in)
{
    if (in->owner_serial)
        row_del(f, record_key(in->ino));
    if (in->owner)
        row_del(f, held_key(in->owner, in->ino));
}

bool owner_has_released(struct fsm *f, const struct inode *dir)
{
    struct record rec;
    bool released;

    record_load(f, dir, &rec);
    released = rec.row.released;
    record_free(&rec);
    return released;
}

static int dir_find(struct fsm *f, uint64_t ino, struct inode **ret)
{
    if (ino_is_view(ino))
        return -TC_E_ROFS;
    *ret = fsm_inode_get(f, ino);
    return !*ret ? -TC_E_STALE : S_ISDIR((*ret)->mode) ? 0 : -TC_E_NOTDIR;
}

/* ---- former owners ---- */

/* Returns whether @client was in the list. */
static bool former_remove(struct record *rec, uint64_t client)
{
    const uint32_t before = rec->row.former.n;

    rec->row.former.n = 0;
    for (uint32_t i = 0; i < before; i++) {
        if (rec->former[i] != client)
            rec->former[rec->row.former.n++] = rec->former[i];
    }
    return rec->row.former.n < before;
}

/* When the list is full, the oldest client that has no session makes room. It is evicted instead, in case it returns. */
static int former_add(struct fsm *f, struct record *rec, uint64_t client)
{
    for (uint32_t i = 0; rec->row.former.n == OWNER_FORMER_MAX; i++) {
        if (i == OWNER_FORMER_MAX)
            return -TC_E_LIMIT;
        if (!fsm_client_session_next(f, rec->former[i], 0)) {
            evict_absent_client(f, rec->former[i]);
            (void)former_remove(rec, rec->former[i]);
        }
    }
    rec->former[rec->row.former.n++] = client;
    return 0;
}

bool owner_is_former(struct fsm *f, const struct inode *dir, uint64_t client)
{
    struct record rec;
    bool found;

    record_load(f, dir, &rec);
    found = former_remove(&rec, client);
    record_free(&rec);
    return found;
}

/* ---- OWNER ---- */

static int claim(struct fsm *f, struct session *s, struct inode *dir, struct record *rec, const struct owner_req *req)
{
    if (dir->owner && dir->owner != origin_of(s))
        return -TC_E_BUSY;
    if (req->name.n > OWNER_NAME_MAX || req->note.n > OWNER_NOTE_MAX)
        return -TC_E_NAMETOOLONG;
    (void)former_remove(rec, origin_of(s));
    rec->row = (struct owner_row){.name = req->name, .note = req->note, .former = rec->row.former};
    record_save(f, dir, origin_of(s), rec);
    s->claimant = true;
    session_save(f, s);
    return 0;
}

static int release(struct fsm *f, const struct session *s, struct inode *dir, struct record *rec)
{
    if (dir->owner != origin_of(s))
        return -TC_E_BUSY;
    rec->row.released = true;
    record_save(f, dir, dir->owner, rec);
    return 0;
}

/* Only the leader knows whether the owner is silent (owner_refuses()). Safety does not depend on that. */
static int take_away(struct fsm *f, struct inode *dir, struct record *rec)
{
    const int r = dir->owner ? former_add(f, rec, dir->owner) : -TC_E_INVAL;

    if (r == 0)
        record_save(f, dir, 0, rec);
    return r;
}

static int share(struct fsm *f, const struct session *s, struct inode *dir, struct record *rec)
{
    if (dir->owner && dir->owner != origin_of(s) && !rec->row.released)
        return -TC_E_BUSY;
    if (dir->ino != INO_ROOT && owner_fences(f, s, dir->parent))
        return -TC_E_ROFS;
    if (former_remove(rec, origin_of(s)) || dir->owner)
        record_save(f, dir, 0, rec);
    return 0;
}

static int operate(struct fsm *f, struct inode *dir, struct record *rec, const struct owner_req *req)
{
    struct session *s = session_find(f, req->ctx.session);

    switch (req->op) {
    case OWNER_CLAIM:
        return claim(f, s, dir, rec, req);
    case OWNER_RELEASE:
        return release(f, s, dir, rec);
    case OWNER_REVOKE:
        return take_away(f, dir, rec);
    case OWNER_SHARE:
        return share(f, s, dir, rec);
    default:
        return -TC_E_INVAL;
    }
}

int op_owner(struct fsm *f, const struct owner_req *req)
{
    struct inode *dir = NULL;
    struct record rec;
    int r = fsm_level(f) < LEVEL_BOUNDED ? -TC_E_VERSION : dir_find(f, req->ino, &dir);

    if (r < 0)
        return r;
    if (req->serial != dir->owner_serial)
        return -TC_E_CHANGED;
    record_load(f, dir, &rec);
    r = operate(f, dir, &rec, req);
    record_free(&rec);
    return r;
}

/* ---- queries for the leader ---- */

static struct wire_str text_copy(struct wire_arena *arena, struct wire_str text)
{
    char *copy = text.n ? wire_arena_alloc(arena, text.n) : NULL;

    return copy ? (struct wire_str){memcpy(copy, text.p, text.n), text.n} : wire_str_of("");
}

int fsm_owner(struct fsm *f, uint64_t session, uint64_t ino, struct wire_arena *arena, struct fsm_owner *out)
{
    const struct session *s = session_find(f, session);
    struct inode *dir = NULL;
    struct record rec;
    int r;

    ASSERT(s);
    *out = (struct fsm_owner){0};
    inode_cache_trim(f);
    r = dir_find(f, ino, &dir);
    if (r < 0)
        return io_error_take(f, r);
    record_load(f, dir, &rec);
    out->owner = dir->owner;
    out->latest_former = rec.row.former.n ? rec.former[rec.row.former.n - 1] : 0;
    out->res = (struct owner_res){.ino = ino,
                                  .serial = dir->owner_serial,
                                  .state = !dir->owner ? OWNER_NONE : rec.row.released ? OWNER_RELEASED : OWNER_HELD,
                                  .mine = dir->owner == origin_of(s),
                                  .fenced = owner_fences(f, s, ino),
                                  .name = text_copy(arena, rec.row.name),
                                  .note = text_copy(arena, rec.row.note)};
    record_free(&rec);
    return io_error_take(f, 0);
}

int fsm_owned_next(struct fsm *f, uint64_t session, uint64_t after, uint64_t *ret_ino)
{
    const struct session *s = session_find(f, session);
    struct row_bounds bounds;
    struct kv_iter *it;

    if (!s || !s->claimant || after == UINT64_MAX)
        return -TC_E_NOENT;
    it = row_iter(f, &bounds, held_key(origin_of(s), after + 1), held_key(origin_of(s) + 1, 0));
    *ret_ino = kv_iter_valid(it) ? key_get_u64(kv_iter_key(it), 9) : 0;
    row_iter_end(f, it);
    return io_error_take(f, *ret_ino ? 0 : -TC_E_NOENT);
}
