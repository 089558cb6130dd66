/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loads a dump or a backup into new metadata servers. The whole file is checked first. The servers are then formatted with the dump's
 * genesis, and its rows are sent as entries of the new log. A load that was interrupted resumes when it is run again.
 */
#include "cli/recovery/meta_load.h"

#include <inttypes.h>
#include <sodium.h>

#include "cli/recovery/recover.h"
#include "cli/recovery/restore.h"
#include "cli/recovery/running_servers.h"
#include "cli/recovery/saved_metadata.h"
#include "common/base/le.h"
#include "common/env/vfs_tree.h"
#include "meta/nodes/fsm_replication.h"
#include "meta/replica/kv_dump.h"
#include "common/wire/messages/clock.h"

enum { ROW_MAX = 16 << 20, PIECE_BYTES = 256 << 10 };
#define PIECE_MS 10000
#define LOAD_PATIENCE_MS 90000 /* a restore also waits for servers that restart */

/* ---- the file ---- */

static const char *in_head(struct dump_input *in)
{
    int r;

    in->first = buf_new(DUMP_HEAD_MAX);
    in->first->len = (uint32_t)fread(in->first->data, 1, DUMP_HEAD_MAX, in->f);
    r = dump_head_decode(slice_of(in->first->data, in->first->len), &in->arena, &in->head);
    if (r == 0)
        return NULL;
    if (r == -TC_E_VERSION)
        return "the dump was written by a newer version of Tercet";
    return r == -TC_E_INVAL ? "not a Tercet metadata dump" : "the dump is corrupt (invalid header)";
}

static bool in_rewind(struct dump_input *in)
{
    return fseek(in->f, (long)in->head.bytes + DUMP_STREAM_HEAD_BYTES, SEEK_SET) == 0;
}

/* Reads the next row into in->row, as it is stored in the file. Returns 0 at the end, and -1 if the file is truncated. */
static int in_row(struct dump_input *in, size_t *ret_len)
{
    uint32_t head[2];
    size_t len = 8;

    if (fread(head, 8, 1, in->f) != 1)
        return -1;
    if (head[0] != DUMP_STREAM_END) {
        if (head[0] > ROW_MAX || head[1] > ROW_MAX)
            return -1;
        len += (size_t)head[0] + head[1];
    }
    if (len > in->row_size) {
        in->row_size = len * 2;
        in->row = tc_realloc(in->row, in->row_size);
    }
    memcpy(in->row, head, 8);
    if (len > 8 && fread(in->row + 8, len - 8, 1, in->f) != 1)
        return -1;
    *ret_len = len;
    return head[0] != DUMP_STREAM_END;
}

/* Verifies the whole file before anything is changed. */
static const char *in_check(struct dump_input *in)
{
    XXH3_state_t *state = XXH3_createState();
    uint64_t count = 0, told = 0, sum = 0;
    struct fsm_store store;
    struct map_pg pg;
    bool good = false;
    size_t len;
    int more;

    ASSERT(state);
    XXH3_64bits_reset(state);
    XXH3_64bits_update(state, DUMP_STREAM_HEAD, DUMP_STREAM_HEAD_BYTES);
    while ((more = in_row(in, &len)) > 0) {
        const uint8_t *row = in->row;
        uint32_t key_len = get32(row), value_len = get32(row + 4);

        XXH3_64bits_update(state, row, len);
        count++;
        if (key_len == 1 && row[8] == 'a') {
            buf_unref(in->meta);
            in->meta = buf_copy(row + 9, value_len);
        } else if (fsm_row_store(slice_of(row + 8, key_len), slice_of(row + 8 + key_len, value_len), &store)) {
            in->stores = tc_realloc(in->stores, (in->n_stores + 1) * sizeof store);
            in->stores[in->n_stores++] = store;
        } else if (fsm_row_pg(&in->head.genesis, slice_of(row + 8, key_len), slice_of(row + 8 + key_len, value_len), &pg)) {
            in->replicas = in->replicas ? MIN(in->replicas, pg.quorums.n) : pg.quorums.n;
        } else if (fsm_row_locked_snapshot(slice_of(row + 8, key_len), slice_of(row + 8 + key_len, value_len))) {
            in->has_locked_snapshots = true;
        }
    }
    if (more == 0) {
        XXH3_64bits_update(state, in->row, len);
        good = fread(&told, 8, 1, in->f) == 1;
        XXH3_64bits_update(state, &told, 8);
        good = fread(&sum, 8, 1, in->f) == 1 && good && sum == XXH3_64bits_digest(state) && told == count &&
               fgetc(in->f) == EOF;
    }
    XXH3_freeState(state);
    in->id = sum | 1;
    return good && in->meta ? NULL : "the dump is corrupt or truncated";
}

const char *dump_input_open(FILE *f, struct dump_input *in)
{
    const char *why;

    *in = (struct dump_input){.f = f};
    why = in_head(in);
    if (!why)
        why = in_rewind(in) ? in_check(in) : strerror(errno);
    return why || in_rewind(in) ? why : strerror(errno);
}

struct older_state dump_input_state(const struct dump_input *in, enum placement placement)
{
    return (struct older_state){map_cluster_tag(in->head.genesis.cluster.p), in->stores, in->n_stores,
                                fsm_row_map_epoch(slice_of(in->meta->data, in->meta->len)), placement, in->replicas};
}

uint32_t dump_input_level(const struct dump_input *in)
{
    return fsm_load_level(&(struct load_req){.step = LOAD_END, .rows = {in->meta->data, in->meta->len}});
}

int dump_input_to_kv(struct dump_input *in, struct kv *kv)
{
    struct kv_batch *batch = kv_batch_new(kv);
    size_t len = 0, pending = 0;
    int more = 1, r = 0;

    while (r == 0 && more > 0) {
        more = in_row(in, &len);
        if (more > 0)
            kv_batch_put(batch, slice_of(in->row + 8, get32(in->row)), slice_of(in->row + 8 + get32(in->row), get32(in->row + 4)));
        pending += len;
        if (more == 0 || pending >= PIECE_BYTES) {
            r = kv_write(kv, batch);
            pending = 0;
        }
    }
    kv_batch_free(batch);
    return r == 0 && (more < 0 || !in_rewind(in)) ? -TC_E_IO : r;
}

/* Takes @b. */
static void out_put(FILE *f, struct buf *b)
{
    (void)!fwrite(b->data, 1, b->len, f); /* The caller checks ferror(). */
    buf_unref(b);
}

int dump_write_kv(FILE *f, struct fsm *fsm, struct kv *kv)
{
    struct buf *genesis = wire_encode(&genesis_schema, fsm_genesis(fsm)), *from = NULL;
    struct dump_res view = {.index = fsm_applied(fsm), .term = fsm_applied_term(fsm), .time = fsm_clock(fsm),
                            .genesis = {genesis->data, genesis->len}};
    struct dump_writer writer = {0};
    int r;

    out_put(f, dump_writer_head(&writer, &view, fsm_genesis(fsm)->cluster));
    do {
        struct buf *rows = NULL, *next = NULL;
        uint64_t count = 0;

        r = kv_dump_piece(kv, NULL, from, PIECE_BYTES, &rows, &next, &count);
        if (r == 0) {
            dump_writer_rows(&writer, (struct wire_bin){rows->data, rows->len}, count);
            out_put(f, rows);
        }
        buf_unref(from);
        from = next;
    } while (from);
    out_put(f, dump_writer_tail(&writer));
    dump_writer_fini(&writer);
    buf_unref(genesis);
    return r == 0 && (fflush(f) != 0 || ferror(f) || fseek(f, 0, SEEK_SET) != 0) ? (errno == ENOSPC ? -TC_E_NOSPC : -TC_E_IO) : r;
}

void dump_input_fini(struct dump_input *in)
{
    if (in->f)
        fclose(in->f);
    wire_arena_fini(&in->arena);
    buf_unref(in->first);
    buf_unref(in->meta);
    free(in->stores);
    free(in->row);
    buf_unref(in->map);
    *in = (struct dump_input){0};
}

/* ---- the metadata servers ---- */

/* Returns true if a metadata server was formatted for loading this dump and has nothing else, because the load was interrupted. */
static bool genesis_of_this(struct context *c, const struct meta_status *server, const struct dump_input *in)
{
    struct genesis g;

    return server->has.genesis && format_genesis_begun(c, server->genesis, &g) == 0 && g.loading &&
           memcmp(g.cluster.p, in->head.genesis.cluster.p, 16) == 0;
}

static int others_check(struct context *c, const struct dump_input *in)
{
    const struct genesis *g = &in->head.genesis;
    struct running running = {.cluster = map_cluster_tag(g->cluster.p)};
    int status;

    running_add_members(&running, &c->members);
    running_add_state(&running, g->members.items, g->members.n, in->stores, in->n_stores);
    status = running_refuse_others(&running, c->cli, c->f, &c->members);
    running_fini(&running);
    return status;
}

int load_check(struct context *c, const struct dump_input *in, bool *ret_begun)
{
    struct tool_status s;
    int status = 0;
    char hex[33];

    sodium_bin2hex(hex, sizeof hex, in->head.genesis.cluster.p, 16);
    tool_status_ask(c->f, &c->members, TOOL_TIMEOUT_MS, &s);
    *ret_begun = false;
    for (unsigned i = 0; i < s.n; i++)
        *ret_begun = *ret_begun || (s.servers[i].loading && strcmp(s.servers[i].cluster, hex) == 0);
    for (unsigned i = 0; i < s.n && status == 0 && !*ret_begun; i++) {
        if (!s.servers[i].present)
            status = format_member_silent(c, &s, i);
        else if (!status_is_blank(&s.servers[i]) && !genesis_of_this(c, &s.servers[i], in))
            status = cli_fail(c->cli, FAIL_EXISTS, "metadata server meta.%" PRIu32 " (%s) is not empty (cluster %s); nothing was changed. "
                              "A dump can only be loaded into unformatted servers: move their data directories aside and restart them with "
                              "empty ones", c->members.ids[i], c->members.endpoints[i], s.servers[i].cluster);
    }
    tool_status_fini(&s);
    return status ? status : others_check(c, in);
}

static struct leader_limits load_limits(struct context *c)
{
    return (struct leader_limits){leader_deadline(c->env, &c->members) + LOAD_PATIENCE_MS * NS_PER_MS, LOAD_PATIENCE_MS};
}

static bool piece_may_pass(int status)
{
    return status != 0 && status != -TC_E_INVAL && status != -TC_E_ALREADY_FORMATTED && status != -TC_E_BAD_MESSAGE && status != -TC_E_PERM;
}

/* Sends one piece and waits until it is committed. Pieces are numbered, so one that is sent again is not applied twice. */
static int piece_send(struct context *c, const struct load_req *body)
{
    const struct leader_request req = {.type = MSG_LOAD, .body = body, .search.limits = load_limits(c), .transient = piece_may_pass,
                                       .transient_ms = PIECE_MS};

    return context_ask(c, &req, NULL);
}

static bool serves_dump(const struct meta_status *leader, void *arg)
{
    return !leader->loading && leader_knows_stores(leader, arg);
}

static int rows_send(struct context *c, struct dump_input *in)
{
    struct load_req req = {.step = LOAD_ROWS, .id = in->id ^ (in->snapshots ? 2 : 0), .snapshots = in->snapshots}; /* The two never mix. */
    struct buf *piece = buf_new(PIECE_BYTES + 1024);
    size_t len = 0;
    int more = 1, r = 0;
    uint32_t key_len;

    piece->len = 0;
    while (r == 0 && more > 0) {
        more = in_row(in, &len);
        if (piece->len > 0 && (more <= 0 || piece->len + len > PIECE_BYTES)) {
            req.seq++;
            req.rows = (struct wire_bin){piece->data, piece->len};
            r = piece_send(c, &req);
            piece->len = 0;
        }
        if (more <= 0 || r < 0)
            continue;
        if (len > PIECE_BYTES) {
            r = -TC_E_LIMIT;
            continue;
        }
        key_len = get32(in->row);
        fsm_row_restore(slice_of(in->row + 8, key_len), in->row + 8 + key_len, len - 8 - key_len);
        memcpy(piece->data + piece->len, in->row, len);
        piece->len += (uint32_t)len;
    }
    buf_unref(piece);
    if (r < 0)
        return r;
    req.seq++;
    req.step = LOAD_END;
    req.stores_map = (struct wire_bin){in->map->data, in->map->len};
    req.rows = (struct wire_bin){in->meta->data, in->meta->len};
    return piece_send(c, &req);
}

int load_run(struct context *c, struct dump_input *in, bool begun)
{
    struct genesis g = in->head.genesis;
    int status, r;

    g.members.n = 0;
    g.loading = true;
    status = begun ? 0 : format_servers(c, g);
    if (status != 0)
        return status;
    r = rows_send(c, in);
    if (r == -TC_E_INVAL)
        return cli_fail(c->cli, FAIL_REFUSED, "the metadata servers hold part of a different dump. Resume the command that was loading it, "
                        "or restart the metadata servers with empty data directories");
    if (r < 0)
        return cli_fail(c->cli, FAIL_INCOMPLETE, "loading was interrupted: %s. Clients are blocked until it is complete; run the same "
                        "command again", tc_strerror(r));
    /* The leader that took the dump steps down for a higher term (PROTOCOL 1.10), so an election follows every load. */
    if (context_search(c, &(struct leader_search){.limits = load_limits(c), .accept = serves_dump}))
        return 0;
    return cli_fail(c->cli, FAIL_NO_LEADER, "the dump was loaded completely, but no leader has been elected yet; see `tercet status`");
}

/*
 * Times decide here, because a dump of a cluster that was rolled back can have a higher term than the changes that it lacks. A time in the
 * future proves nothing, since the cluster time may have been reset after it (PROTOCOL 9.9), so the positions in the log decide then.
 */
static bool is_later(struct env *env, const struct backup_info *a, const struct dump_input *in)
{
    const struct backup_info dumped = {.term = in->head.term, .index = in->head.index, .time = in->head.time};

    if (MAX(a->time, dumped.time) > env_realtime(env) + CLOCK_TOLERANCE_NS)
        return backup_is_newer(a, &dumped);
    return a->time > dumped.time;
}

static int newer_take(const struct saved_metadata *saved, const char *dir, struct dump_input *in)
{
    const struct saved_backup *backup = NULL;
    struct dump_input newer = {0};
    int status = saved_fetch_backup(saved, dir, &newer, &backup);

    if (status == 0 && backup)
        status = saved_continue(saved, dir, &newer);
    if (status == 0 && backup &&
        is_later(saved->f->env, &(struct backup_info){.term = newer.head.term, .index = newer.head.index, .time = newer.head.time}, in)) {
        dump_input_fini(in);
        *in = newer;
        return 0;
    }
    dump_input_fini(&newer);
    return status ? status : saved_continue(saved, dir, in);
}

/* Replaces the dump with the newest state that it and the storage nodes can make together. */
static int newest_take(const struct cli *cli, struct fiber *f, const struct config *config, struct dump_input *in)
{
    struct older_state o = dump_input_state(in, PLACEMENT_AUTO);
    struct saved_metadata saved = {.cli = cli, .f = f, .cluster = o.cluster};
    struct backup_info dumped = {.term = in->head.term, .index = in->head.index, .time = in->head.time}, at;
    char *dir = tc_asprintf("%s/tercet-load-XXXXXX", getenv("TMPDIR") ? getenv("TMPDIR") : "/var/tmp"), from[TIME_TEXT], to[TIME_TEXT];
    int status = saved_survey(&saved, config, &o);

    at = saved_newest(&saved).last;
    if (status == 0 && (is_later(f->env, &at, in) || backup_is_newer(&at, &dumped)) && !backup_is_same(&at, &dumped)) {
        if (!mkdtemp(dir)) {
            status = cli_fail(cli, failure_of(errno), "cannot create %s: %s; set TMPDIR to another directory", cli_quote(dir),
                              strerror(errno));
        } else {
            status = newer_take(&saved, dir, in);
            (void)!vfs_tree_remove(env_vfs(f->env), dir);
        }
    }
    at = (struct backup_info){.term = in->head.term, .index = in->head.index, .time = in->head.time};
    if (status == 0 && !backup_is_same(&at, &dumped))
        cli_note(cli, "the dump is from %s, but the storage nodes hold the metadata up to %s, which is loaded instead; --as-dumped "
                 "would load the dump as it is", format_time(dumped.time, from), format_time(at.time, to));
    if (status == 0)
        saved_note_gap(&saved, &at);
    saved_metadata_fini(&saved);
    free(dir);
    return status;
}

int meta_load_file(struct context *c, const char *file, enum placement placement, bool as_dumped)
{
    FILE *f = fopen(file, "re");
    struct dump_input in;
    const struct genesis *g = &in.head.genesis;
    const char *why;
    bool begun = false;
    int status = 0;

    if (!f)
        return cli_fail(c->cli, failure_of(errno), "%s: %s", cli_quote(file), strerror(errno));
    why = dump_input_open(f, &in);
    if (why)
        status = cli_fail(c->cli, FAIL_CORRUPT, "%s: %s; nothing was changed", cli_quote(file), why);
    else if (!config_name_is(c->members.config, g->name.p, g->name.n))
        status = cli_fail(c->cli, FAIL_CONFIG, "%s is a dump of cluster %s, but the configuration is for cluster %s; nothing was changed",
                          cli_quote(file), cli_quote_n(g->name.p, g->name.n), cli_quote(c->members.config->cluster.name));
    if (status == 0)
        status = load_check(c, &in, &begun);
    if (status == 0 && !as_dumped)
        status = newest_take(c->cli, c->f, c->members.config, &in);
    if (status == 0) {
        struct older_state o = dump_input_state(&in, placement);

        status = stores_map_for_restore(c->cli, c->f, c->members.config, &o, &in.map);
        in.snapshots = dump_input_level(&in) >= LEVEL_REBUILD && restore_map_lists_snapshots(in.map);
    }
    if (status == 0 && in.has_locked_snapshots && !in.snapshots)
        status = cli_fail(c->cli, FAIL_REFUSED, "the dump has locked snapshots, which can be restored only if a storage node answers; "
                          "nothing was changed. Start the storage nodes and try again");
    if (status == 0)
        status = load_run(c, &in, begun);
    if (status == 0)
        printf("Loaded the metadata as of log entry %" PRIu64 ". Storage nodes and clients reconnect automatically.\n%s\n",
               in.head.index, in.snapshots ? "The snapshots in the dump were restored, except those that have been deleted since."
                                           : "No snapshots were restored, because it is not known which of them are still intact.");
    if (status == 0) {
        json_t *salvage;

        recover_print_protections(format_time(in.head.time, (char[TIME_TEXT]){0}));
        (void)fflush(stdout);
        salvage = salvage_report(c);
        salvage_print(salvage);
        json_decref(salvage);
    }
    dump_input_fini(&in);
    return status;
}
