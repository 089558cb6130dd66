/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the files that may lose data when an operator abandons storage nodes as permanently lost (PROTOCOL 6.8). pg_risk_of() classifies a
 * placement group as safe, without a read quorum or without any replica. fsm_risk_scan() reads the namespace page by page, and lists the
 * files that have chunks in such groups, including the chunks that a clone shares. It lists all directories too, so that the caller can
 * build paths. The same scan lists the files that were found to differ after a restore of the metadata (fsm_salvage.h).
 *
 * The metadata does not record which replicas acknowledged a write, only whether all of them have acknowledged every write to a file. The
 * scan therefore errs on the side of listing a file.
 */
#include "meta/fsm/fsm_int.h"
#include "meta/fsm/standing.h"
#include "meta/restore/fsm_recovery.h"
#include "meta/restore/fsm_salvage.h"
#include "meta/versions/version_rows.h"

#define PAGE_ENTRIES 1024u
#define PAGE_CHUNKS (1u << 18) /* that are hashed for one page */
#define CHUNKS_PER_PG 16u      /* a file with so many chunks for each group is assumed to touch all groups */
#define AT_VERSIONS (INO_VIEW - 1) /* the cursor's parent after the last directory; its cookie is then an inode number */

enum pg_risk pg_risk_of(const struct map *m, const struct map_pg *pg, struct wire_u64s lost)
{
    uint32_t left = 0;

    for (unsigned v = 0; v < pg->n; v++) {
        bool survives = map_store_there(m, pg->voters[v]) != NULL;

        for (uint32_t i = 0; i < lost.n; i++)
            survives = survives && lost.items[i] != pg->voters[v];
        left += survives;
    }
    return left == 0 ? PG_NO_REPLICA : left < map_read_quorum(pg) ? PG_NO_QUORUM : PG_SAFE;
}

struct scan {
    struct map map; /* only its pg_count */
    const uint8_t *pgs;
    uint32_t worst; /* of all groups */
    uint64_t chunks;
    const struct salvage_row *salvage; /* not NULL: its findings are listed instead */
    struct wire_arena *layers;         /* for those of every file, or NULL */
};

/* The risk to the first @size bytes that the nodes store for @file. @doubt is what a missing quorum means for them. */
static enum file_risk range_risk(struct scan *s, uint64_t file, uint64_t size, enum file_risk doubt)
{
    uint64_t chunks = (size + CHUNK_SIZE - 1) / CHUNK_SIZE;
    uint32_t worst = chunks >= (uint64_t)CHUNKS_PER_PG * s->map.pg_count ? s->worst : PG_SAFE;

    if (doubt == RISK_NONE && s->worst < PG_NO_REPLICA)
        return RISK_NONE;
    for (uint32_t i = 0; i < chunks && worst < s->worst; i++, s->chunks++)
        worst = MAX(worst, (uint32_t)s->pgs[map_pg_of(&s->map, file, i)]);
    return worst >= PG_NO_REPLICA ? RISK_NO_REPLICA : worst == PG_NO_QUORUM ? doubt : RISK_NONE;
}

static enum file_risk file_risk(struct scan *s, const struct attr *a)
{
    enum file_risk risk = RISK_NONE;

    if (a->flags & ATTR_HELD || a->data_state >= DATA_UNCLEAN)
        risk = range_risk(s, a->ino, MAX(a->size, a->reach), RISK_OPEN);
    else if (!a->unwritten)
        risk = range_risk(s, a->ino, a->size, a->data_state == DATA_CLEAN ? RISK_NONE : RISK_UNCONFIRMED);
    for (uint32_t i = 0; i < a->bases.n; i++) {
        const struct base *b = &a->bases.items[i];
        enum file_risk shared = range_risk(s, b->file, b->size, b->clean ? RISK_NONE : RISK_UNCONFIRMED);

        risk = MAX(risk, shared);
    }
    return risk;
}

/* Fills in @item, which has its inode number. Returns whether the file is to be listed. */
static bool file_examine(struct fsm *f, struct scan *s, struct risk_item *item)
{
    struct wire_arena scratch = {0};
    struct inode room;
    const struct inode *in = inode_peek(f, item->ino, &room);
    struct attr attr;

    if (!in)
        return false;
    attr_fill(f, 0, in, &scratch, &attr);
    if (in->clean && attr.data_state == DATA_SETTLED) /* What has changed since the restored state is in the comparison's own list. */
        attr.data_state = DATA_CLEAN;
    if (s->salvage)
        salvage_describe(f, s->salvage, &attr, item);
    else
        item->risk = file_risk(s, &attr);
    item->size = attr.size;
    item->mtime = attr.mtime;
    if (s->layers && (attr.size || item->risk != RISK_NONE)) {
        item->layers.items = wire_arena_alloc(s->layers, (attr.bases.n + 1) * sizeof(uint64_t));
        ASSERT(item->layers.items);
        item->layers.items[item->layers.n++] = item->ino;
        for (uint32_t i = 0; i < attr.bases.n; i++)
            item->layers.items[item->layers.n++] = attr.bases.items[i].file;
    }
    wire_arena_fini(&scratch);
    return item->risk != RISK_NONE || item->layers.n;
}

/* Examines up to @max versions from the inode @from on, and lists the noncurrent ones that are at risk. */
static void versions_scan(struct fsm *f, struct scan *s, uint64_t from, uint32_t max, struct wire_arena *a, struct risk_scan_res *res)
{
    struct row_bounds bounds;
    struct kv_iter *it = version_inodes(f, &bounds, from);

    for (; kv_iter_valid(it) && max > 0 && s->chunks < PAGE_CHUNKS; max--, kv_iter_next(it)) {
        struct risk_item item = {.ino = version_inode_at(it)};
        struct inode room;
        const struct inode *in = file_examine(f, s, &item) ? inode_peek(f, item.ino, &room) : NULL;
        struct version_key key;
        char *name;

        if (!inode_is(in, STANDING_VERSION) || !version_key_of(f, in, &key))
            continue;
        name = wire_arena_alloc(a, key.n);
        ASSERT(name);
        item.parent = key.root->ino;
        item.name = (struct wire_str){memcpy(name, key.text, key.n), key.n};
        item.version = in->version;
        res->items.items[res->items.n++] = item;
    }
    res->eof = !kv_iter_valid(it);
    if (!res->eof) {
        res->parent = AT_VERSIONS;
        res->cookie = version_inode_at(it);
    }
    row_iter_end(f, it);
}

int fsm_risk_scan(struct fsm *f, const struct risk_scan_req *req, struct wire_arena *a, struct risk_scan_res *ret)
{
    struct risk_scan_res res = {.items.items = wire_arena_alloc(a, PAGE_ENTRIES * sizeof(struct risk_item)), .clock = f->clock};
    char *names = wire_arena_alloc(a, (size_t)PAGE_ENTRIES * NAME_LEN_MAX);
    const struct salvage_row salvage = fsm_salvage(f);
    struct scan s = {.map.pg_count = f->genesis.pg_count, .pgs = req->pgs.p, .salvage = req->salvage ? &salvage : NULL,
                     .layers = req->layers ? a : NULL};
    struct row_bounds bounds;
    struct kv_iter *it;

    if ((!req->salvage && req->pgs.n != f->genesis.pg_count) || ino_is_view(req->parent) || !res.items.items || !names)
        return -TC_E_INVAL;
    for (uint32_t i = 0; i < req->pgs.n; i++)
        s.worst = MAX(s.worst, (uint32_t)s.pgs[i]);
    it = row_iter(f, &bounds, key_u64x2(TAB_DENTRY, req->parent, req->cookie), key_u64(TAB_DENTRY, INO_VIEW));
    for (uint32_t n = 0; kv_iter_valid(it) && n < PAGE_ENTRIES && s.chunks < PAGE_CHUNKS; n++, kv_iter_next(it)) {
        struct risk_item item = {.parent = key_get_u64(kv_iter_key(it), 1)};
        uint32_t mode;

        if (!dslot_decode(kv_iter_value(it), &item.ino, &mode, &item.name) || item.name.n > NAME_LEN_MAX)
            continue;
        if (!S_ISDIR(mode) && !(S_ISREG(mode) && file_examine(f, &s, &item)))
            continue;
        item.name.p = memcpy(names + (size_t)res.items.n * NAME_LEN_MAX, item.name.p, item.name.n);
        res.items.items[res.items.n++] = item;
    }
    res.eof = !kv_iter_valid(it);
    if (!res.eof) {
        res.parent = key_get_u64(kv_iter_key(it), 1);
        res.cookie = key_get_u64(kv_iter_key(it), 9);
    }
    row_iter_end(f, it);
    if (res.eof)
        versions_scan(f, &s, req->parent == AT_VERSIONS ? req->cookie : 0, PAGE_ENTRIES - res.items.n, a, &res);
    *ret = res;
    return 0;
}
