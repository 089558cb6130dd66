/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `tercet mirror serve`: the receiver's side of the mirror protocol (channel.h), on standard input and output. It needs no cluster, and
 * does not trust the sender.
 *
 * After the handshake, it opens the destination (destination.h), completes a run whose data had all arrived, and reports the state of the
 * copy. It then handles the sender's requests: to begin or resume a run, to stage its data, to commit it, or to describe every file of the
 * copy for a verification. If the connection ends, it records what has arrived, so that the run can resume.
 */
#include <fcntl.h>
#include <signal.h>
#include <unistd.h>

#include "mirror/receive/destination.h"
#include "mirror/verify_scan.h"

#define BATCH_RECORDS 256u

struct receiver {
    struct channel channel;
    struct destination d;
    struct stage stage;
    bool can_skip; /* the sender */
};

/* A sender of release 0.2.0 would overlook a loss and never retry skipped files, so it is made to compare the whole copy. */
static void warn_older_sender(const struct destination *d, struct frame_welcome *w)
{
    if (w->loss.n)
        w->copied = (struct frame_snapshot){0};
    else if (d->has_skipped && !w->stuck.n)
        w->stuck = wire_str_of("it skipped some files, which only a newer sender can retry");
    if (d->may_skip)
        w->pending = (struct frame_snapshot){0};
}

/* A run that began before the copy lost files would not bring them back. A repair is what does. */
static bool can_resume(const struct destination *d, bool has_loss)
{
    return d->phase == PHASE_RECEIVING && (!has_loss || d->preserve || same_snapshot(d->pending, d->copied)) &&
           faccessat(d->state, "plan", F_OK, 0) == 0;
}

static int welcome(struct receiver *r)
{
    struct destination *d = &r->d;
    struct frame_welcome w = {.has_copied = true, .has_pending = true, .without = d->without, .can_skip = r->can_skip,
                              .lock_s = d->options.lock_s, .compliance = d->options.compliance};
    char *stuck = destination_complete(d) < 0 ? tc_strdup(mirror_error()) : NULL, *loss;
    struct plan skipped;
    int result;

    mirror_error_clear();
    result = destination_inspect(d, &skipped, &loss);
    w.copied = d->copied;
    w.stuck = wire_str_of(stuck ? stuck : "");
    w.loss = wire_str_of(loss ? loss : "");
    if (can_resume(d, loss)) {
        w.pending = d->pending;
        w.item = d->item;
        w.offset = d->offset;
    }
    if (result == 0 && (loss || !w.copied.number))
        result = destination_is_empty(d);
    w.empty = result > 0;
    if (!r->can_skip)
        warn_older_sender(d, &w);
    if (loss && (w.empty || !r->can_skip)) /* The next plan starts from no snapshot, which is recorded when it begins. */
        destination_forget_copy(d);
    if (result >= 0)
        result = channel_send(&r->channel, FRAME_WELCOME, &w) < 0 ? -1 : r->can_skip ? channel_send_plan(&r->channel, &skipped) : 0;
    plan_fini(&skipped);
    free(loss);
    free(stuck);
    return result;
}

/* A new plan replaces any unfinished one. What that left must be durably gone, because the new items use the same numbers. */
static int begin(struct receiver *r, struct frame_begin run)
{
    struct destination *d = &r->d;
    char *path = NULL;
    int fits;

    stage_end(&r->stage);
    plan_fini(&d->plan);
    d->may_skip = r->can_skip;
    d->preserve = run.preserve || !d->copied.number || same_snapshot(run.target, d->copied); /* An older sender's repair does not ask. */
    if (channel_receive_plan(&r->channel, d->without, &d->plan) < 0 || destination_accept_plan(d) < 0 || destination_may_snapshot(d) < 0)
        return -1;
    d->pending = (struct frame_snapshot){0};
    d->item = 0;
    d->offset = d->patch_bytes = 0;
    if (displaced_begin(d, run.target) < 0 || destination_clear(d) < 0 || (d->phase != PHASE_IDLE && destination_save(d, PHASE_IDLE) < 0))
        return -1;
    fits = plan_fits(&d->plan, d->tree, d->may_skip, &path);
    if (fits != 0) {
        fits = fits < 0 ? -1 : channel_send(&r->channel, FRAME_MISMATCH, &(struct frame_text){.text = wire_str_of(path)});
        free(path);
        return fits;
    }
    d->pending = run.target;
    if ((!d->may_skip && destination_rehearse(d) < 0) || destination_write_plan(d, "state/plan", &d->plan) < 0 ||
        stage_begin(&r->stage, d) < 0 || stage_checkpoint(&r->stage) < 0)
        return -1;
    return channel_send(&r->channel, FRAME_READY, NULL);
}

static int resume(struct receiver *r)
{
    if (destination_load_plan(&r->d) < 0 || stage_begin(&r->stage, &r->d) < 0)
        return -1;
    return channel_send_plan(&r->channel, &r->d.plan);
}

static int take_data(struct receiver *r, const struct frame_data *data)
{
    int result = stage_data(&r->stage, data);

    return result > 0 ? channel_send(&r->channel, FRAME_SKIP, &(struct frame_skip){.item = data->item}) : result;
}

static int commit(struct receiver *r, struct wire_str settings)
{
    int result = stage_commit(&r->stage, settings);
    struct plan skipped;
    char displaced[64];

    stage_end(&r->stage);
    if (result < 0 || destination_complete(&r->d) < 0)
        return -1;
    if (faccessat(r->d.root, displaced_path(&r->d, r->d.copied, displaced), F_OK, 0) < 0)
        *displaced = '\0';
    if (destination_skipped(&r->d, &skipped) < 0 ||
        channel_send(&r->channel, FRAME_DONE, &(struct frame_text){.text = wire_str_of(displaced)}) < 0)
        result = -1;
    else if (r->can_skip)
        result = channel_send_plan(&r->channel, &skipped);
    plan_fini(&skipped);
    return result;
}

static int send_records(struct receiver *r, bool quick)
{
    struct frame_record batch[BATCH_RECORDS];
    struct frame_records frame = {.records.items = batch};
    struct scan *scan = scan_new(r->d.tree, r->d.without, false);
    struct wire_arena pool = {.limit = SIZE_MAX};
    uint64_t sent_ns = monotonic_ns();
    int result = 0;

    while (result == 0 && !frame.last) {
        struct scan_entry e;
        int found = scan_next(scan, &e);

        if (found < 0) {
            result = -1;
            break;
        }
        if (found && !quick && scan_content(scan, &e) < 0)
            e.record.unreadable = true;
        if (found) {
            e.record.name.p = pool_copy(&pool, e.record.name.p, e.record.name.n);
            e.record.xattrs.p = (const uint8_t *)pool_copy(&pool, e.record.xattrs.p, e.record.xattrs.n);
            e.record.content.p = (const uint8_t *)pool_copy(&pool, e.record.content.p, e.record.content.n);
            batch[frame.records.n++] = e.record;
        }
        frame.last = !found;
        if (frame.last || frame.records.n == BATCH_RECORDS || monotonic_ns() - sent_ns > NS_PER_S / 10) {
            result = channel_send(&r->channel, FRAME_RECORDS, &frame) < 0 ? -1 : channel_flush(&r->channel);
            frame.records.n = 0;
            wire_arena_reset(&pool);
            sent_ns = monotonic_ns();
        }
    }
    wire_arena_fini(&pool);
    scan_free(scan);
    return result;
}

static int converse(struct receiver *r)
{
    int result = welcome(r);

    while (result == 0) {
        union frame frame;
        int type = channel_receive(&r->channel, &frame);

        if (type == FRAME_END || type < 0) {
            if (r->stage.d && stage_checkpoint(&r->stage) < 0) /* What has arrived need not be sent again. */
                return -1;
            return type < 0 ? -1 : 0;
        }
        if (type == FRAME_BEGIN && frame.begin.target.number)
            result = begin(r, frame.begin);
        else if (type == FRAME_RESUME && r->d.phase == PHASE_RECEIVING && !r->stage.d)
            result = resume(r);
        else if (type == FRAME_DATA && r->stage.d)
            result = take_data(r, &frame.data);
        else if (type == FRAME_SKIP && r->stage.d)
            result = stage_unreadable(&r->stage, &frame.skip);
        else if (type == FRAME_COMMIT && r->stage.d)
            result = commit(r, frame.text.text);
        else if (type == FRAME_SCAN)
            result = send_records(r, frame.scan.quick);
        else
            result = channel_unexpected(&r->channel, type);
    }
    return result;
}

int mirror_serve(const struct receiver_options *options, bool *ret_reported)
{
    struct receiver r = {.channel = {.in = fdopen(STDIN_FILENO, "r"), .out = fdopen(fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 3), "w"),
                                     .name = "the sender", .times_out = true}};
    union frame frame;
    int result;

    *ret_reported = false;
    if (!r.channel.in || !r.channel.out) {
        result = mirror_fail_errno("cannot use standard input and output");
        channel_close(&r.channel);
        return result;
    }
    (void)signal(SIGPIPE, SIG_IGN); /* A plan that is being applied is completed without the sender. */
    (void)signal(SIGALRM, SIG_DFL);
    result = channel_expect(&r.channel, FRAME_HELLO, &frame);
    if (result == 0 && frame.hello.protocol != MIRROR_PROTOCOL)
        result = mirror_fail_as(FAIL_TOO_OLD, "this host speaks version %u of the mirror protocol, and the sender version %u; upgrade the "
                                "older one", MIRROR_PROTOCOL, frame.hello.protocol);
    if (result == 0) {
        r.can_skip = frame.hello.can_skip;
        result = destination_open(&r.d, options, &frame.hello);
        if (result == 0 && frame.hello.action == HELLO_USE) /* This comes first, because expired snapshots may hold all the space. */
            result = destination_expire(&r.d);
        result = result < 0 ? -1 : converse(&r);
        stage_end(&r.stage);
        destination_close(&r.d);
        frame.text = (struct frame_text){wire_str_of(mirror_error()), wire_str_of(failure_name(mirror_failure()))};
        *ret_reported = result < 0 && channel_send(&r.channel, FRAME_ERROR, &frame.text) == 0 && channel_flush(&r.channel) == 0;
    }
    channel_close(&r.channel);
    return result;
}
