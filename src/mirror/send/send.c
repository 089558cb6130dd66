/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Carries out one run of a mirror at the sender. It takes a new snapshot, computes the plan that leads to it from the snapshot that the
 * destination has, and sends that plan and its data.
 *
 * A plan is the list of changes (plan.h). Only the changed ranges of existing files are sent, and a file that cannot be read is skipped and
 * reported. An interrupted run is resumed first, or abandoned if that fails. If the copy was modified or has lost files, the run repairs
 * it, but it refuses to overwrite files that are not a known copy of this source. send_repair() sends the plan of a repair for verify.c.
 */
#include <fcntl.h>
#include <unistd.h>

#include "common/config/progress.h"
#include "mirror/plan/blocks.h"
#include "mirror/plan/diff.h"
#include "mirror/send/sender.h"

#define NOTES_MAX 100u /* A run names this many skipped files besides the first. A verification lists all. */

struct transfer {
    struct sender *s;
    struct plan *plan;
    struct frame_snapshot target;
    struct plan_tree trees[PLAN_SIDES];
    char *settings;
    bool preserve; /* see frame_begin */
    uint32_t item; /* that is being sent */
    uint64_t end;  /* of what has been sent of it */
    int fd;
    uint8_t *buffer;
};

/* ---- data ---- */

/* The zeros of a new file are not sent. */
static int send_piece(struct transfer *t, uint64_t offset, const uint8_t *data, uint64_t length)
{
    struct frame_data frame = {.item = t->item, .offset = offset, .bytes = {data, data ? (uint32_t)length : 0}, .zeros = data ? 0 : length};
    char sent[16];

    if (!data && !(t->plan->items[t->item].flags & ITEM_PATCH))
        return 0;
    t->end = offset + length;
    t->s->data_bytes += frame.bytes.n;
    progress_show("Sending: %u of %u items, %s", t->item, t->plan->n, format_bytes(t->s->data_bytes, sent));
    return channel_send(&t->s->channel, FRAME_DATA, &frame);
}

static int send_buffer(struct transfer *t, uint64_t offset, size_t n)
{
    for (size_t start = 0, end = 0; start < n; start = end) {
        bool zeros = all_zeros(t->buffer + start, MIN(n - start, (size_t)BLOCK_SIZE));

        do
            end = MIN(end + BLOCK_SIZE, n);
        while (end < n && all_zeros(t->buffer + end, MIN(n - end, (size_t)BLOCK_SIZE)) == zeros);
        if (send_piece(t, offset + start, zeros ? NULL : t->buffer + start, end - start) < 0)
            return -1;
    }
    return 0;
}

/* Returns 1 if the receiver has said that it discards the current item. */
static int is_unwanted(struct transfer *t)
{
    union frame frame;

    while (channel_has_input(&t->s->channel)) {
        if (channel_expect(&t->s->channel, FRAME_SKIP, &frame) < 0)
            return -1;
        if (frame.skip.item == t->item)
            return 1;
    }
    return 0;
}

static int send_range(void *arg, uint64_t offset, uint64_t length, bool zeros)
{
    struct transfer *t = arg;
    /* A slow link gets small frames, so that the receiver hears from the sender in time. */
    uint64_t rate = t->s->channel.rate, most = rate && rate < CHUNK_SIZE ? (rate / BLOCK_SIZE + 1) * BLOCK_SIZE : CHUNK_SIZE;

    if (zeros)
        return send_piece(t, offset, NULL, length);
    for (uint64_t done = 0; done < length; done += most) {
        size_t n = MIN(length - done, most);
        int unwanted = is_unwanted(t);
        ssize_t got;

        if (unwanted)
            return unwanted;
        got = pread(t->fd, t->buffer, n, (off_t)(offset + done));
        if (got != (ssize_t)n) {
            errno = got < 0 ? errno : EIO;
            return -1;
        }
        if (send_buffer(t, offset + done, n) < 0)
            return -1;
    }
    return 0;
}

/* The destination's content is unknown, so the holes are sent too. */
static int send_hole_and_range(void *arg, uint64_t offset, uint64_t length, bool zeros)
{
    struct transfer *t = arg;

    if (t->end < offset && send_piece(t, t->end, NULL, offset - t->end) < 0)
        return -1;
    return length ? send_range(t, offset, length, zeros) : 0;
}

static int send_whole(struct transfer *t, uint64_t size, uint64_t from)
{
    int r;

    t->end = from;
    r = blocks_with_data(t->fd, size, from, send_hole_and_range, t);
    return r ? r : send_hole_and_range(t, size, 0, true);
}

/* A failure of the channel has left its own message. */
static int read_failed(struct transfer *t)
{
    if (*mirror_error() || !t->s->far.can_skip || !error_is_unreadable(errno))
        return plan_fail(t->plan, t->item, "read");
    return channel_send(&t->s->channel, FRAME_SKIP, &(struct frame_skip){.item = t->item, .error = (uint32_t)errno});
}

static int send_item(struct transfer *t, uint64_t from)
{
    const struct item *it = &t->plan->items[t->item];
    bool whole = it->flags & ITEM_WHOLE, patch = (it->flags & ITEM_PATCH) && !whole;
    int old = -1, r;

    if (!S_ISREG(it->attrs.mode) || it->attrs.size <= from || !(patch || whole || item_is_created(it)) || (it->skip & SKIP_DATA))
        return 0;
    t->fd = plan_tree_open(&t->trees[NEW], t->item, O_RDONLY);
    if (t->fd >= 0 && patch) {
        (void)posix_fadvise(t->fd, 0, 0, POSIX_FADV_RANDOM);
        old = plan_tree_open(&t->trees[OLD], t->item, O_RDONLY);
    }
    if (t->fd < 0 || (patch && old < 0))
        r = -1;
    else if (whole)
        r = send_whole(t, it->attrs.size, from);
    else
        r = patch ? blocks_changed(old, t->fd, from, send_range, t) : blocks_with_data(t->fd, it->attrs.size, from, send_range, t);
    close_fd(&old);
    close_fd(&t->fd);
    return r < 0 ? read_failed(t) : 0;
}

/* ---- a transfer ---- */

static int transfer_init(struct transfer *t, struct sender *s, struct plan *plan, struct frame_snapshot target, const int top[PLAN_SIDES])
{
    *t = (struct transfer){.s = s, .plan = plan, .target = target, .buffer = tc_malloc(CHUNK_SIZE)};
    for (int side = 0; side < PLAN_SIDES; side++)
        t->trees[side] = (struct plan_tree){.plan = plan, .side = side, .top = top[side]};
    t->settings = top[NEW] < 0 ? NULL : settings_collect(top[NEW], &s->protected);
    return t->settings ? 0 : -1;
}

static void transfer_fini(struct transfer *t)
{
    plan_tree_flush(&t->trees[OLD]);
    plan_tree_flush(&t->trees[NEW]);
    free(t->settings);
    free(t->buffer);
    progress_end();
}

static void count_changes(const struct transfer *t)
{
    for (uint32_t i = 0; i < t->plan->n; i++) {
        const struct item *it = &t->plan->items[i];

        t->s->changes += item_in(it, OLD) != item_in(it, NEW) || item_moves(it) || (it->flags & (ITEM_CHANGED | ITEM_PATCH));
    }
}

/* The old snapshot is deleted only when the receiver has confirmed the new one. */
static int transfer_data(struct transfer *t, uint32_t item, uint64_t offset)
{
    struct sender *s = t->s;
    union frame done;
    int type;

    for (t->item = item; t->item < t->plan->n; t->item++) {
        if (send_item(t, t->item == item ? offset : 0) < 0)
            return -1;
    }
    progress_show("Applying the changes");
    if (source_confirm(&s->source, t->target) < 0 ||
        channel_send(&s->channel, FRAME_COMMIT, &(struct frame_text){.text = wire_str_of(t->settings)}) < 0)
        return -1;
    do
        type = channel_receive(&s->channel, &done);
    while (type == FRAME_SKIP);
    if (type != FRAME_DONE)
        return channel_unexpected(&s->channel, type);
    if (done.text.text.n)
        (void)snprintf(s->displaced, sizeof(s->displaced), "%.*s", (int)done.text.text.n, done.text.text.p);
    if (sender_receive_skipped(s) < 0)
        return -1;
    count_changes(t);
    s->far.copied = t->target;
    s->far.pending = (struct frame_snapshot){0};
    free(TAKE(s->stuck));
    free(TAKE(s->loss));
    return sender_tidy(s);
}

/* Returns 1, with a message, if the plan does not fit the destination's tree. */
static int transfer_plan(struct transfer *t)
{
    struct channel *c = &t->s->channel;
    union frame answer;
    int type;

    if (plan_compact(t->plan, false) < 0 || plan_describe(t->plan, t->trees, t->s->far.without) < 0)
        return -1;
    for (uint32_t i = 0; i < t->plan->n && !t->s->far.can_skip; i++) {
        if (t->s->repaired) /* This receiver does not report a time that it cannot store, which must not stop the mirror. */
            t->plan->items[i].flags &= ~(uint32_t)ITEM_EXPECTED;
        errno = t->plan->items[i].error;
        if (t->plan->items[i].skip)
            return plan_fail(t->plan, i, "read the attributes of");
    }
    if (channel_send(c, FRAME_BEGIN, &(struct frame_begin){.target = t->target, .has_target = true, .preserve = t->preserve}) < 0 ||
        channel_send_plan(c, t->plan) < 0)
        return -1;
    type = channel_receive(c, &answer);
    t->s->far.pending = (struct frame_snapshot){0};
    if (type == FRAME_READY)
        return transfer_data(t, 0, 0);
    if (type != FRAME_MISMATCH)
        return channel_unexpected(c, type);
    (void)mirror_fail_as(FAIL_CORRUPT, "%s was modified at the destination",
                         cli_quote_n(answer.text.text.n ? answer.text.text.p : "", answer.text.text.n));
    return 1;
}

int send_repair(struct sender *s, struct plan *plan, struct frame_snapshot target, int top)
{
    struct transfer t;
    int r = transfer_init(&t, s, plan, target, (const int[]){-1, top});

    t.preserve = true;
    r = r < 0 ? -1 : transfer_plan(&t);
    transfer_fini(&t);
    return r == 0 ? 0 : -1;
}

/* ---- a run ---- */

static int transfer_diff(struct transfer *t)
{
    struct retries retries = {0};
    struct diff_request req = {.top = {t->trees[OLD].top, t->trees[NEW].top}, .retries = &retries};
    struct diff_facts facts;
    int r = req.top[OLD] >= 0 && retries_load(&t->s->skipped, req.top[OLD], &retries) < 0 ? -1 : diff_compute(&req, t->plan, &facts);

    free(retries.entries);
    if (r < 0)
        return -1;
    if (facts.hidden)
        return mirror_fail_as(FAIL_TOO_OLD, "the snapshot omits directories with their own keys; upgrade all metadata servers, and run the "
                              "mirror as root");
    t->s->walked = t->s->walked || !facts.indexed;
    return transfer_plan(t);
}

/* The receiver has kept the plan, so it need not be computed again. */
static int transfer_resumed(struct transfer *t)
{
    struct sender *s = t->s;

    if (channel_send(&s->channel, FRAME_RESUME, NULL) < 0 || channel_receive_plan(&s->channel, s->far.without, t->plan) < 0)
        return -1;
    for (uint32_t i = 0; i < t->plan->n && t->trees[OLD].top < 0; i++) {
        if (t->plan->items[i].flags & ITEM_PATCH)
            return require_base(s) < 0 ? -1 : mirror_fail_as(FAIL_PROTOCOL, "the receiver's plan needs a snapshot that does not exist");
    }
    s->resumed = true;
    return transfer_data(t, s->far.item, s->far.offset);
}

static int transfer_to(struct sender *s, struct frame_snapshot target, int (*send)(struct transfer *t))
{
    bool has_base = source_has(&s->source, s->far.copied);
    int top[PLAN_SIDES] = {has_base ? source_enter(&s->source, s->far.copied) : -1, source_enter(&s->source, target)};
    struct plan plan = {0};
    struct transfer t;
    int r = transfer_init(&t, s, &plan, target, top) < 0 || (has_base && top[OLD] < 0) ? -1 : send(&t);

    transfer_fini(&t);
    plan_fini(&plan);
    close_fd(&top[OLD]);
    close_fd(&top[NEW]);
    return r;
}

/* A source that was restored from an older state must not overwrite a newer copy unasked. */
int require_base(const struct sender *s)
{
    const char *name = s->source.mirror->name;
    char time[TIME_TEXT];

    if (s->stuck)
        return mirror_fail_as(FAIL_INCOMPLETE, "the destination cannot complete its last run: %s. Fix the cause and try again, or use "
                              "tercet mirror verify --repair %s", s->stuck, name);
    if (source_has(&s->source, s->far.copied))
        return 0;
    if (s->far.copied.number && source_was_recovered(&s->source))
        return mirror_fail_as(FAIL_REFUSED, "the source has been through a recovery, so the copy as of %s may have data that the source "
                              "has lost. Compare them with tercet mirror verify %s, restore the lost files from the copy, and then resume "
                              "with tercet mirror verify --repair %s", format_time(s->far.copied.made, time), name, name);
    if (s->far.copied.number)
        return mirror_fail_as(FAIL_REFUSED, "the destination is a copy as of %s, but the source no longer has that snapshot. Compare them "
                              "with tercet mirror verify %s, and if the source is the state to keep, use tercet mirror verify --repair %s",
                              format_time(s->far.copied.made, time), name, name);
    if (s->far.empty)
        return mirror_fail_as(FAIL_NOT_FOUND, "there is no copy yet; make one with tercet mirror run %s", name);
    return mirror_fail_as(FAIL_REFUSED, "the destination holds files that are not a known copy of this source. Compare them with tercet "
                          "mirror verify %s, and if the source is the state to keep, use tercet mirror verify --repair %s", name, name);
}

static int send_new_snapshot(struct sender *s)
{
    struct frame_snapshot target;

    return source_take(&s->source, NULL, &target) < 0 ? -1 : transfer_to(s, target, transfer_diff);
}

/* Turns the recorded message into a note, because the run has a way to continue. */
static void recover_by(const char *remedy)
{
    mirror_note("%s; %s", mirror_error(), remedy);
    mirror_error_clear();
}

/* A run that fails a second time is abandoned, because the cause may be in its snapshot. A lost connection is no such cause. */
static int resume_or_abandon(struct sender *s)
{
    if (transfer_to(s, s->far.pending, transfer_resumed) == 0)
        return 0;
    if (s->channel.lost)
        return -1;
    recover_by("abandoning the interrupted run");
    s->resumed = false;
    return sender_reconnect(s);
}

/* The tree becomes the old snapshot again, so that patches fit. */
static int repair_base(struct sender *s)
{
    recover_by("comparing the whole copy to repair it");
    return mirror_compare(s, &(struct verification){.quick = true, .repair = true});
}

static int make_up_loss(struct sender *s)
{
    (void)mirror_fail_as(FAIL_CORRUPT, "the destination's %s", cli_printable(s->loss));
    if (!s->far.empty)
        return repair_base(s);
    recover_by("copying everything again");
    s->far.copied = (struct frame_snapshot){0};
    s->repaired = true;
    return 0;
}

int mirror_run(struct sender *s, bool restart)
{
    int r;

    if (!restart && source_has(&s->source, s->far.pending) && resume_or_abandon(s) < 0)
        return -1;
    if (((s->stuck || !s->far.empty) && require_base(s) < 0) || (s->loss && make_up_loss(s) < 0))
        return -1;
    r = send_new_snapshot(s);
    if (r > 0 && source_has(&s->source, s->far.copied))
        r = repair_base(s) < 0 ? -1 : send_new_snapshot(s);
    return r == 0 ? skipped_report(&s->skipped, NOTES_MAX) : -1;
}
