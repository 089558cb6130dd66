/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replaces a corrupt index with a new one that has all its readable rows (PROTOCOL 4.15). This runs while the store is being opened.
 *
 *   kv/CORRUPT is created ──► kv becomes kv-corrupt ──► the rows are copied to a new kv ──► gaps, placeholders and totals are written
 *                                                     ──► what is left of kv-corrupt is quarantined, or deleted if nothing was lost
 *
 * The next start continues wherever a crash has interrupted this. The new index has a progress row from its first batch until its last.
 *
 * A chunk leaves a *trace* outside its row: a chunk file, packed data, a marker, or a row of another generation. Every chunk in a gap that
 * has a trace but no row gets a placeholder, which keeps it unknown and protects its file from the sweep, whatever other replicas say.
 * Its row is looked up in the old index first, and so is the packed data of each row, because a gap may include intact rows.
 * A file that is newer than the old index is no trace, because no lost row can have named it.
 *
 * The file of a fragment in a gap likewise gets a placeholder, and fragment_losses() stands for the lost rows that had no file.
 */
#include "storage/chunks/chunk_salvage.h"

#include "common/base/le.h"
#include "common/base/log.h"
#include "common/env/vfs_tree.h"
#include "common/store/aside.h"
#include "common/store/kv_salvage.h"
#include "storage/chunks/fragment_rows.h"

#define REQUEST_MARK "CORRUPT"
#define PARTIAL_MARK "PARTIAL" /* Tables of this index may have been deleted, so a salvage must never start over from it. */
#define COPY_END "g"           /* The digests are recounted, and the rows that follow them are rebuilt. */
#define STEP_BYTES (UINT64_C(16) << 20)
#define OVERLAP_BYTES (UINT64_C(192) << 20) /* about as much as is in both indexes at a time */
#define SPARE_BYTES (UINT64_C(4) << 20)
#define META_BYTES 32

static const char *index_home(const struct chunk_store *cs)
{
    return cs->opt.fast_dir ? cs->opt.fast_dir : cs->dir;
}

static int has_name(struct chunk_store *cs, const char *dir, const char *name)
{
    int r = vfs_has_name(cs->vfs, dir, name);

    return r == -TC_E_NOENT ? 0 : r;
}

/* The mark is not synced. If a power failure takes it, the corruption is found again. */
void salvage_request(struct chunk_store *cs)
{
    int r = vfs_write_text(cs->vfs, cs->kv_dir, REQUEST_MARK, "");

    if (r < 0)
        LOG_WARN("storage", "cannot mark the index as corrupt", "dir=%s err=%s", cs->kv_dir, tc_error_name(r));
}

/* ---- gaps ---- */

/* The chunk at which a bound of a gap lies. It has the prefix of a table and a placement group. */
static struct chunk_key chunk_at(const struct kv_bound *b)
{
    struct chunk_key key;

    chunk_key_get(b->bytes, &key);
    key.gen = 0;
    return key;
}

static struct chunk_span span_of(const struct kv_gap *gap, char table, uint64_t pg)
{
    struct chunk_span span = {true, {.pg = pg}, {pg, UINT64_MAX, UINT32_MAX, 0}};
    uint8_t first[CHUNK_KEY_BYTES], last[CHUNK_KEY_BYTES];
    struct slice from = kv_bound_key(&gap->from), to = kv_bound_key(&gap->to);

    chunk_key_put(first, table, &span.first);
    chunk_key_put(last, table, &span.last);
    if (slice_cmp(from, slice_of(last, sizeof last)) > 0 || slice_cmp(to, slice_of(first, sizeof first)) <= 0)
        return (struct chunk_span){0};
    if (slice_cmp(from, slice_of(first, sizeof first)) > 0)
        span.first = chunk_at(&gap->from);
    if (slice_cmp(to, slice_of(last, sizeof last)) < 0)
        span.last = chunk_at(&gap->to);
    return span;
}

/* With @had_gaps, the old index may have had gaps. If the rows that describe them are lost, they could have been anywhere. */
static int record_gaps(struct chunk_store *cs, const struct kv_salvage *s, bool had_gaps)
{
    const struct kv_gap all = {kv_bound_of(slice_of("", 0)), kv_bound_of(s->end)};
    bool lost_all = had_gaps && s->n_gaps && slice_cmp(kv_bound_key(&s->gaps[0].from), slice_of("c", 1)) < 0;
    uint32_t groups = cs->opt.pg_count ? cs->opt.pg_count : UINT16_MAX + 1u;
    int r = gaps_load(cs);

    for (uint32_t i = 0; i < s->n_gaps && r == 0; i++) {
        const struct kv_gap *gap = lost_all ? &all : &s->gaps[i];

        for (uint32_t pg = 0; pg < groups; pg++) {
            struct index_gap more = {.rows = span_of(gap, 'c', pg), .packed = span_of(gap, 'd', pg)};

            if (more.rows.any || more.packed.any)
                gaps_add(cs, pg, more);
        }
        r = kv_write(cs->kv, cs->batch);
    }
    return r;
}

/* ---- traces ---- */

struct tracer {
    struct chunk_store *cs;
    struct kv_salvage *salvage;
    uint64_t file_last; /* No row of the old index names a file with a higher number. */
};

/* Copies the chunk's row if it is intact after all, and otherwise writes a placeholder. */
static int trace_row(struct tracer *t, const struct chunk_key *key)
{
    uint8_t bytes[CHUNK_KEY_BYTES];
    int r;

    chunk_key_put(bytes, 'c', key);
    r = kv_salvage_rescue(t->salvage, slice_of(bytes, sizeof bytes));
    if (r == 0)
        r = gaps_put_placeholder(t->cs, key);
    return r < 0 ? r : kv_write(t->cs->kv, t->cs->batch);
}

/* The live chunk's row names its other generations. */
static int trace(struct tracer *t, struct chunk_key key)
{
    uint8_t bytes[CHUNK_KEY_BYTES];
    struct kv_value v = {0};
    struct row_summary row;
    int r;

    if (!gaps_hide(t->cs, &key, &key))
        return 0;
    r = key.gen ? trace_row(t, &key) : 0;
    key.gen = 0;
    chunk_key_put(bytes, 'c', &key);
    if (r == 0)
        r = trace_row(t, &key);
    if (r == 0)
        r = kv_get(t->cs->kv, slice_of(bytes, sizeof bytes), &v);
    if (r == 0 && chunk_row_summary(slice_of(v.data, v.len), &row)) {
        for (uint32_t i = 0; i < row.n_older && r == 0; i++) {
            key.gen = get32(row.older + 4 * (size_t)i);
            r = trace_row(t, &key);
        }
    }
    kv_value_free(&v);
    return r;
}

static int trace_fragment(struct tracer *t, const char *name)
{
    uint8_t bytes[FRAGMENT_KEY_BYTES];
    struct fragment_key fragment;
    struct slice key;
    uint64_t file;
    int r;

    if (!fragment_file_name_parse(name, &fragment, &file))
        return 0;
    t->cs->file_last = MAX(t->cs->file_last, file);
    key = fragment_key_encode(&fragment, bytes);
    if (!kv_salvage_in_gap(t->salvage, key))
        return 0;
    r = kv_salvage_rescue(t->salvage, key);
    return r < 0 ? r : fragment_row_trace(t->cs, &fragment, file);
}

static int trace_file(void *arg, const char *name)
{
    struct tracer *t = arg;
    uint8_t bytes[CHUNK_KEY_BYTES];
    struct chunk_key key;
    uint64_t file;

    if (!chunk_file_name_parse(name, &key, &file))
        return trace_fragment(t, name);
    t->cs->file_last = MAX(t->cs->file_last, file);
    if (file <= t->file_last)
        return trace(t, key);
    chunk_key_put(bytes, 'c', &key);
    return kv_salvage_rescue(t->salvage, slice_of(bytes, sizeof bytes));
}

static int restore_marker(struct chunk_store *cs, const struct chunk_key *key)
{
    uint8_t bytes[CHUNK_KEY_BYTES];
    struct kv_value v = {0};
    struct row_summary row;
    int r;

    chunk_key_put(bytes, 'c', key);
    r = kv_get(cs->kv, slice_of(bytes, sizeof bytes), &v);
    if (r == 0 && (!chunk_row_summary(slice_of(v.data, v.len), &row) || row.needs_marker))
        chunk_marker_put(cs, key);
    kv_value_free(&v);
    return r < 0 ? r : kv_write(cs->kv, cs->batch);
}

static int rescue_packed(struct tracer *t, struct chunk_key key)
{
    uint8_t bytes[CHUNK_KEY_BYTES + 1];
    int r = restore_marker(t->cs, &key);

    chunk_key_put(bytes, 'd', &key);
    for (uint32_t b = 0; b < PACKED_BLOCKS && r == 0; b++) {
        bytes[CHUNK_KEY_BYTES] = (uint8_t)b;
        r = kv_salvage_rescue(t->salvage, slice_of(bytes, sizeof bytes));
    }
    return r;
}

static int for_rows(struct tracer *t, char table, const struct chunk_span *span, int (*fn)(struct tracer *t, struct chunk_key key))
{
    uint8_t from[CHUNK_KEY_BYTES], to[CHUNK_KEY_BYTES];
    struct chunk_key key = span->last;
    struct kv_iter *it;
    int r = 0;

    if (!span->any)
        return 0;
    key.gen = UINT32_MAX;
    chunk_key_put(from, table, &span->first);
    chunk_key_put(to, table, &key);
    it = kv_iter_new(t->cs->kv, NULL, slice_of(from, sizeof from), slice_of(to, sizeof to));
    for (; r == 0 && kv_iter_valid(it); kv_iter_next(it)) {
        if (kv_iter_key(it).len < CHUNK_KEY_BYTES)
            continue;
        chunk_key_get(kv_iter_key(it).data, &key);
        r = fn(t, key);
    }
    if (r == 0)
        r = kv_iter_error(it);
    kv_iter_free(it);
    return r;
}

static int follow_traces(struct chunk_store *cs, struct kv_salvage *s, uint64_t file_last)
{
    struct tracer t = {cs, s, file_last};
    int r = 0;

    for (int i = 0; i < FILE_DIRS && r == 0; i++)
        r = vfs_list(cs->vfs, cs->file_dirs[i], trace_file, &t);
    for (uint32_t pg = 0; pg < cs->n_gap_slots && r == 0; pg++) {
        r = for_rows(&t, 'c', &cs->gaps[pg].rows, trace);
        if (r == 0)
            r = for_rows(&t, 'd', &cs->gaps[pg].rows, trace);
        if (r == 0)
            r = for_rows(&t, 'c', &cs->gaps[pg].packed, rescue_packed);
    }
    return r;
}

/* ---- totals and position ---- */

/* A live chunk with a corrupt row counts as a chunk without data, as it does once it has been loaded. */
static int recount(struct chunk_store *cs)
{
    struct kv_iter *it = kv_iter_new(cs->kv, NULL, slice_of("c", 1), slice_of("d", 1));
    int r;

    cs->n_chunks_kv = cs->n_blocks_kv = cs->n_older_kv = cs->n_stubs_kv = 0;
    for (; kv_iter_valid(it); kv_iter_next(it)) {
        struct row_summary row;
        struct chunk_key key;

        if (kv_iter_key(it).len != CHUNK_KEY_BYTES)
            continue;
        chunk_key_get(kv_iter_key(it).data, &key);
        if (!chunk_row_summary(kv_iter_value(it), &row))
            row = (struct row_summary){.any = !key.gen};
        cs->n_chunks_kv += row.any;
        cs->n_blocks_kv += row.blocks;
        cs->n_stubs_kv += row.stubs;
        cs->n_older_kv += key.gen ? row.blocks : 0;
        cs->older_used = cs->older_used || key.gen;
        cs->file_last = MAX(cs->file_last, row.file);
    }
    r = kv_iter_error(it);
    kv_iter_free(it);
    return r;
}

struct old_row {
    bool lost;
    uint64_t words[META_BYTES / 8]; /* all 0 if the row is lost or absent */
};

static int old_row_read(struct kv_source *source, const char *key, struct old_row *out)
{
    struct kv_value v = {0};
    int r = kv_source_get(source, slice_of(key, strlen(key)), &v);

    *out = (struct old_row){.lost = r == -TC_E_DAMAGED || (r == 0 && v.len != META_BYTES)};
    for (size_t i = 0; i < ARRAY_SIZE(out->words) && r == 0 && !out->lost; i++)
        out->words[i] = get64(v.data + 8 * i);
    kv_value_free(&v);
    if (out->words[0] > META_VERSION_FILE_GAPS)
        return -TC_E_VERSION;
    return r == -TC_E_NOENT || out->lost ? 0 : r;
}

/* The old number of losses may be lost itself, so the new one comes from the clock. */
static int recount_fragments(struct chunk_store *cs, const struct kv_salvage *s)
{
    struct fragments *fragments = cs->fragments;
    struct old_row old = {0};
    bool in_gap = false;
    int r = old_row_read(s->source, FRAGMENT_TOTALS_KEY, &old);

    if (r == 0)
        r = fragment_totals_count(cs, NULL, &fragments->totals);
    if (r < 0)
        return r;
    for (uint32_t i = 0; i < s->n_gaps; i++)
        in_gap = in_gap || slice_cmp(kv_bound_key(&s->gaps[i].to), slice_of(&(char){FRAGMENT_TABLE}, 1)) > 0; /* It is the last table. */
    fragments->losses = old.words[3];
    if (old.lost || (in_gap && (old.words[1] || fragments->totals.rows)))
        fragments->losses = MAX(fragments->losses + 1, env_realtime(cs->env));
    if (fragments->losses || fragments->totals.rows)
        fragment_totals_put(cs);
    return 0;
}

static bool version_has_gaps(uint64_t version)
{
    return version == META_VERSION_GAPS || version == META_VERSION_FRAGMENTS_AND_GAPS || version >= META_VERSION_STUBS_AND_GAPS;
}

static int finish(struct chunk_store *cs, struct kv_salvage *s)
{
    struct old_row position = {0}, totals = {0}, older = {0};
    int r = old_row_read(s->source, "m", &position);

    if (r == 0)
        r = old_row_read(s->source, "mt", &totals);
    if (r == 0)
        r = old_row_read(s->source, "mo", &older);
    if (r < 0)
        return r;
    cs->gc_cursor = position.words[2];
    cs->file_last = MAX(totals.words[3], 1u); /* Any number above 0 starts a new series of digests. */
    cs->older_used = older.lost || older.words[0];
    r = record_gaps(cs, s, totals.lost || version_has_gaps(totals.words[0]));
    if (r == 0) /* Every batch of rows includes the totals. */
        r = follow_traces(cs, s, totals.words[0] ? totals.words[3] : UINT64_MAX);
    if (r == 0)
        r = recount(cs);
    if (r == 0)
        r = recount_fragments(cs, s);
    if (r < 0)
        return r;
    cs_meta_put(cs, true, position.lost ? POSITION_LOST : position.words[1]);
    kv_batch_del(cs->batch, slice_of(KV_SALVAGE_KEY, strlen(KV_SALVAGE_KEY)));
    r = kv_write(cs->kv, cs->batch);
    return r < 0 ? r : kv_flush(cs->kv);
}

/* ---- the steps ---- */

static int source_open(struct chunk_store *cs, const char *path, struct kv_source **ret_source)
{
    struct kv *kv = NULL;
    int r;

    if (!cs->opt.kv_open)
        return kv_source_open_rocks(path, ret_source);
    r = cs->opt.kv_open(cs->opt.kv_arg, cs->env, path, &kv);
    if (r == 0)
        *ret_source = kv_source_of(kv);
    return r;
}

/* Returns 1 if the copy has been finished already. Its first batch makes earlier releases refuse the directory. */
static int copy_begin(struct chunk_store *cs, struct kv_salvage *s, const char *old)
{
    struct kv_value v = {0};
    int r = kv_salvage_resume(s);

    if (r != -TC_E_NOENT)
        return r;
    r = kv_get(cs->kv, slice_of("mt", 2), &v);
    kv_value_free(&v);
    if (r != -TC_E_NOENT)
        return r < 0 ? r : 1;
    r = has_name(cs, old, PARTIAL_MARK);
    if (r != 0)
        return r < 0 ? r : -TC_E_DAMAGED;
    cs->position_lost = true;
    cs_meta_put(cs, false, 0);
    return kv_salvage_save(s);
}

static int copy(struct chunk_store *cs, const char *old)
{
    struct kv_salvage s = {.target = cs->kv, .batch = cs->batch, .end = slice_of(COPY_END, 1), .step_bytes = STEP_BYTES};
    int r = copy_begin(cs, &s, old);

    if (r > 0)
        return gaps_load(cs);
    if (r == 0)
        r = vfs_write_text(cs->vfs, old, PARTIAL_MARK, "");
    if (r == 0)
        r = source_open(cs, old, &s.source);
    if (r == 0)
        r = kv_salvage_run(&s);
    if (r == 0)
        r = finish(cs, &s);
    if (r == 0)
        LOG_WARN("storage", "salvaged the corrupt index; any lost entries are restored from the other replicas. Check the disk",
                 "dir=%s rows=%llu gaps=%u groups=%u", cs->kv_dir, (unsigned long long)s.rows, s.n_gaps, cs->n_gaps);
    if (s.source)
        s.source->close(s.source);
    free(s.gaps);
    return r;
}

/* Renames @from, or deletes it if @to is NULL. */
static int move_durably(struct chunk_store *cs, const char *from, const char *to)
{
    int r = to ? vfs_rename(cs->vfs, from, to) : vfs_tree_remove(cs->vfs, from);

    return r < 0 ? r : vfs_sync_dir(cs->vfs, index_home(cs));
}

/* The tables that overlap a gap may hold the last trace of a row, so they are kept until an operator deletes them. */
static int dispose_of(struct chunk_store *cs, const char *old)
{
    uint64_t last = 0;
    uint32_t n = 0;
    int r = aside_count(cs->vfs, index_home(cs), "damaged", &n, &last);
    char *to = cs->n_gaps ? tc_asprintf("%s/damaged-%llu", index_home(cs), (unsigned long long)last + 1) : NULL;

    if (r == 0)
        r = move_durably(cs, old, to);
    free(to);
    return r;
}

static int run(struct chunk_store *cs, const char *old)
{
    struct kv_options opt = kv_options_within(cs->opt.memory.kv, cs->vfs);
    int r = cs->opt.kv_open ? cs->opt.kv_open(cs->opt.kv_arg, cs->env, cs->kv_dir, &cs->kv) : kv_open_rocks(cs->kv_dir, &opt, &cs->kv);

    if (r < 0)
        return r;
    cs->batch = kv_batch_new(cs->kv);
    r = copy(cs, old);
    if (r == 0)
        r = kv_flush(cs->kv); /* An earlier attempt may have left its last batch in the page cache. */
    kv_batch_free(TAKE(cs->batch));
    kv_close(TAKE(cs->kv));
    if (r == 0 && !cs->n_gaps) { /* Nothing is quarantined, so this is how the operator hears of it. */
        cs->corrupt++;
        cs->repaired++;
    }
    return r < 0 ? r : dispose_of(cs, old);
}

/* Returns 1 if the salvage has to wait for free space. The corrupt index is then used as it is, for reading. */
static int begin(struct chunk_store *cs, const char *old)
{
    uint64_t bytes = MIN(vfs_tree_bytes(cs->vfs, cs->kv_dir), OVERLAP_BYTES), needs = bytes + bytes / 8 + SPARE_BYTES;
    struct kv_source *source = NULL;
    int r = cs->opt.kv_open ? 0 : vfs_make_room(cs->vfs, cs->kv_dir, needs);

    if (r == -TC_E_NOSPC) {
        LOG_ERR("storage", "the index is corrupt, and there is no space to salvage it; serving what is intact until space is freed",
                "dir=%s needs=%llu", cs->kv_dir, (unsigned long long)needs);
        cs->salvage_needs = needs;
        return 1;
    }
    vfs_room_used(cs->vfs, r, 0); /* Each flush makes its own room. */
    if (r >= 0)
        r = source_open(cs, cs->kv_dir, &source);
    if (r < 0)
        return r;
    ASSERT(source);
    source->close(source);
    LOG_WARN("storage", "the index is corrupt; salvaging it before the node starts", "dir=%s", cs->kv_dir);
    salvage_request(cs);
    return move_durably(cs, cs->kv_dir, old);
}

int salvage_index(struct chunk_store *cs, bool force)
{
    char *old = tc_asprintf("%s/" INDEX_SALVAGE_DIR, index_home(cs));
    int r = has_name(cs, index_home(cs), INDEX_SALVAGE_DIR);

    ASSERT(!cs->kv);
    if (r > 0)
        r = run(cs, old);
    if (r == 0)
        r = force ? 1 : has_name(cs, cs->kv_dir, REQUEST_MARK);
    if (r > 0) {
        r = begin(cs, old);
        if (r == 0)
            r = run(cs, old);
    }
    free(old);
    return MIN(r, 0);
}
