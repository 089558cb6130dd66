/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Brings a metadata backup or dump up to date by replaying the Raft log segments that are kept on the storage nodes (PROTOCOL 17.8,
 * saved_metadata.h). The result is either a local RocksDB database or a new dump that replaces the input.
 *
 * Each node may have any part of the log, so the replay moves from node to node until none of them has the next entry. Corrupt parts are
 * skipped, and saved_note_gap() tells the operator if the nodes know of later changes than the replay reached.
 */
#include "cli/recovery/saved_metadata.h"
#include "common/env/vfs_tree.h"
#include "common/store/shipped_log.h"

/* The segment that has the entry after @at, if the node has it at all. */
static const struct backup_info *segment_after(const struct saved_node *node, const struct backup_info *at)
{
    uint32_t low = 0, high = node->n_segments;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (backup_is_newer(&node->segments[middle], at))
            high = middle;
        else
            low = middle + 1;
    }
    return low > 0 && backup_is_newer(&node->log.last, at) ? &node->segments[low - 1] : NULL;
}

static bool is_defect(int err)
{
    return err == -TC_E_IO || err == -TC_E_NOENT;
}

/* A segment that is partly unreadable still yields its first records. */
static int segment_replay(const struct saved_metadata *s, uint32_t node, const struct backup_info *segment, struct fsm *fsm)
{
    uint32_t size = (uint32_t)MIN(segment->bytes, (uint64_t)SHIPPED_SEGMENT_MAX);
    struct buf *whole = buf_new(size + 1);
    int err = 0, status = 0;

    for (whole->len = 0; err == 0 && whole->len < size;) {
        struct buf *piece = NULL;

        err = saved_read(s, node, MSG_LOG_GET, segment, whole->len, &piece);
        if (err == 0) {
            uint32_t len = MIN(piece->len, size - whole->len);

            memcpy(whole->data + whole->len, piece->data, len);
            whole->len += len;
            err = len ? 0 : -TC_E_IO;
        }
        buf_unref(piece);
    }
    if (err < 0 && !is_defect(err))
        status = cli_fail(s->cli, FAIL_AGAIN, "cannot read the metadata log from %s: %s; run this command again", s->nodes[node].endpoint,
                          tc_strerror(err));
    err = status == 0 ? fsm_replay(fsm, slice_of(whole->data, whole->len)) : 0;
    buf_unref(whole);
    return err < 0 ? cli_fail(s->cli, failure_of(err), "cannot replay the metadata log: %s; nothing was changed",
                              tc_strerror(err)) : status;
}

static int logs_check(const struct saved_metadata *s)
{
    for (uint32_t i = 0; i < s->n_nodes; i++) {
        const struct saved_node *node = &s->nodes[i];

        if (is_defect(node->log_status))
            cli_note(s->cli, "skipping the metadata log on %s: %s", cli_quote(node->name), tc_strerror(node->log_status));
        else if (node->log_status < 0)
            return cli_fail(s->cli, FAIL_AGAIN, "cannot list the metadata log on %s: %s; run this command again", cli_quote(node->name),
                            tc_strerror(node->log_status));
    }
    return 0;
}

static int logs_replay(const struct saved_metadata *s, struct fsm *fsm)
{
    int status = 0;

    for (uint32_t node = 0, fruitless = 0; status == 0 && fruitless < s->n_nodes;) {
        struct backup_info at = fsm_position(fsm);
        const struct backup_info *segment = segment_after(&s->nodes[node], &at);

        if (segment)
            status = segment_replay(s, node, segment, fsm);
        fruitless = fsm_applied(fsm) > at.index ? 0 : fruitless + 1;
        if (fruitless)
            node = (node + 1) % s->n_nodes;
    }
    return status;
}

/* If @dump is not NULL, the result is written there instead of being flushed. */
static int replay_into(const struct saved_metadata *s, struct dump_input *in, const char *kv_path, FILE *dump, struct backup_info *ret_at)
{
    struct fsm *fsm = NULL;
    struct kv *kv = NULL;
    int status = 0, err = vfs_tree_remove(env_vfs(s->f->env), kv_path); /* An interrupted run may have left it. */

    if (err == 0)
        err = vfs_make_dir(env_vfs(s->f->env), kv_path); /* Only its owner may read it. */
    if (err == 0)
        err = kv_open_rocks(kv_path, NULL, &kv);
    if (err == 0)
        err = dump_input_to_kv(in, kv);
    if (err == 0)
        err = fsm_open(kv, &fsm);
    if (err == 0) {
        status = logs_replay(s, fsm);
        *ret_at = fsm_position(fsm);
    }
    if (err == 0 && status == 0)
        err = dump ? dump_write_kv(dump, fsm, kv) : kv_flush(kv);
    fsm_close(fsm);
    kv_close(kv);
    return err < 0 ? cli_fail(s->cli, failure_of(err), "cannot assemble the metadata in %s: %s; nothing was changed", cli_quote(kv_path),
                              tc_strerror(err))
                   : status;
}

int saved_replay(const struct saved_metadata *s, struct dump_input *in, const char *kv_path, struct backup_info *ret_at)
{
    int status = logs_check(s);

    return status ? status : replay_into(s, in, kv_path, NULL, ret_at);
}

static bool may_continue(const struct saved_metadata *s, const struct dump_input *in)
{
    for (uint32_t i = 0; i < s->n_nodes; i++) {
        if (segment_after(&s->nodes[i], &(struct backup_info){.term = in->head.term, .index = in->head.index}))
            return true;
    }
    return false;
}

int saved_continue(const struct saved_metadata *s, const char *dir, struct dump_input *in)
{
    struct backup_info at = {0};
    int status = logs_check(s);
    const char *why;
    char *kv_path;
    FILE *f = NULL;

    if (status == 0 && may_continue(s, in))
        status = saved_temporary(s->cli, dir, &f);
    if (!f)
        return status;
    kv_path = cli_keep(tc_asprintf("%s/replay", dir));
    status = replay_into(s, in, kv_path, f, &at);
    (void)!vfs_tree_remove(env_vfs(s->f->env), kv_path); /* If this fails, the next run tries again. */
    if (status != 0 || at.index == in->head.index) {
        (void)fclose(f);
        return status;
    }
    dump_input_fini(in);
    why = dump_input_open(f, in);
    return why ? cli_fail(s->cli, FAIL_CORRUPT, "cannot read the assembled metadata in %s: %s", cli_quote(dir), why) : 0;
}

void saved_note_gap(const struct saved_metadata *s, const struct backup_info *reached)
{
    struct backup_info newest = saved_newest(s).last;
    char from[TIME_TEXT], to[TIME_TEXT];

    if (backup_is_newer(&newest, reached) && newest.time > reached->time)
        cli_note(s->cli, "the changes from %s to %s cannot be restored, because a backup or a part of the log is corrupt or on a missing "
                 "disk", format_time(reached->time, from), format_time(newest.time, to));
}
