/* SPDX-License-Identifier: Apache-2.0 */
/* The state that the finder's files and pressure.c share (PROTOCOL 23.13). */
#pragma once

#include "storage/background/backoff.h"
#include "storage/chunks/span_list.h"
#include "storage/stripes/stripes.h"

enum { ROUNDS_MAX = 6 }; /* at once on a node: enough to use every turn while others are listing */

struct finder_backoff {
    uint64_t until; /* in env_now() time */
    struct backoff retries;
};

struct finder_pace {
    uint64_t written_at, round_at; /* env_now() at a client's last small write, and at the end of the last round that had blocks */
    uint64_t tail_ns;              /* the 95th percentile of such writes without migration */
    uint32_t owed;                 /* So many more must pass undisturbed. */
    uint32_t batch_blocks;         /* what a batch may have beyond one chunk while it gives way */
};

/* The numbers are those of the leader's notices, and the times are env_now() times. */
struct finder_notices {
    uint64_t done, last;        /* the last one that is listed here, and the last one that is known to exist */
    uint64_t gaps, gaps_walked; /* how often some were missed, and how many of those gaps a walk has covered */
    uint64_t rest_until;        /* A gap causes no walk before this time. */
    uint64_t heard_at;          /* the last reply to a heartbeat */
    uint64_t goal, goal_at;     /* All changes before that time have notices up to this one. The time is 0 without a goal. */
    uint64_t pending_until;     /* By this time, the node asks again about each file whose create was pending, which gets no notice. */
    uint64_t goal_pending;      /* the same for the goal */
    uint64_t sorted_at;         /* All changes before this time have been sorted. */
    struct finder_backoff retry;
    bool fetching;
};

struct finder {
    struct storage_server *s;
    struct span_list *list; /* NULL unless there are layouts, or its rows are still to be deleted */
    struct env_timer start;
    struct fiber *sleeper; /* the main fiber, while it has nothing to do */
    bool counted, walking;
    unsigned asking; /* a bit for each queue that has a batch of rounds under way */
    struct span_walk walked;
    uint64_t scrub_ended; /* 0 until the scrub has reported it */
    struct finder_backoff errors, walks, closed, queues[SPAN_QUEUES];
    struct finder_pace pace;
    struct finder_notices notices;
    uint64_t changed;  /* the map epoch of the last class command or change of a layout */
    uint64_t examined; /* the last class command since which all data has been sorted */

    /* pressure.c */
    bool urgent;            /* The node is short of space. */
    uint32_t urgent_asks;   /* in flight */
    int64_t credit;         /* the bytes that writers may add before they have to wait */
    uint64_t unlisted;      /* the bytes that they have written since the last merge that was started for them */
    uint64_t freeing_until; /* env_now() */
    struct buf *report;

    struct round_request *requests; /* in the order of arrival */
    uint32_t n_requests;
    struct round_request *running[ROUNDS_MAX]; /* the first request of each round */
};

static inline uint64_t finder_time(const struct finder *d)
{
    return d->s->time_off + env_now(d->s->env);
}

/* Returns @seconds in nanoseconds, or a short time with cfg.tiny_stripes. */
uint64_t finder_delay_ns(const struct finder *d, uint64_t seconds);
/* Shortens the back-off of the failed rounds, whose conditions have changed. */
void finder_retry_soon(struct finder *d);
/* Advances up to @max entries of @queue that are due at @time. Returns their number or an error, and counts the rounds that @failed. */
TC_MUST_CHECK int finder_batch(struct fiber *f, struct finder *d, enum span_queue queue, uint64_t time, uint32_t max, uint32_t *failed);
void pressure_note_sealed(struct finder *d, uint32_t blocks);
/* Whether migration proceeds in small batches for the sake of clients, and whether it waits altogether. */
bool finder_gives_way(const struct finder *d);
bool finder_pauses(const struct finder *d);
void finder_batch_ended(struct finder *d); /* of ready spans */

void notices_on_beat(struct finder *d, const struct store_beat_res *res);
/* Lists the files of the next notices. */
TC_MUST_CHECK int notices_fetch(struct fiber *f, struct finder *d);
int notices_record(struct finder *d);
/* All changes of class that are older than this have been listed and sorted. Call it for every heartbeat. */
uint64_t notices_lag_ns(struct finder *d);

/* Has the span's encoder run a round, and waits for it. The result is that of encode_span(), or UNREACHABLE if no holder answers. */
TC_MUST_CHECK int encoder_ask(struct fiber *f, struct storage_server *s, struct span_encode_req req, uint64_t *out_idle_in_s);
void rounds_close(struct finder *d);
