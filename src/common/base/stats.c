/* SPDX-License-Identifier: Apache-2.0 */
/* Implements stats.h: arithmetic on histograms, the summary line, and the encoding of a client's statistics. */
#include "common/base/stats.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/base/error.h"

#define US UINT64_C(1000)
#define MS UINT64_C(1000000)

const uint64_t stats_bounds[STATS_BUCKETS] = {50 * US, 100 * US, 250 * US, 500 * US, 1 * MS,   2500 * US, 5 * MS,
                                              10 * MS, 25 * MS,  50 * MS,  100 * MS, 500 * MS, 2000 * MS, 10000 * MS};

uint64_t stats_count(const struct stats_hist *h)
{
    uint64_t n = 0;

    for (unsigned i = 0; i <= STATS_BUCKETS; i++)
        n += h->n[i];
    return n;
}

uint64_t stats_quantile(const struct stats_hist *h, unsigned permille)
{
    uint64_t total = stats_count(h), below = 0;
    double want = (double)total * permille / 1000;

    for (unsigned i = 0; i < STATS_BUCKETS; i++) {
        uint64_t from = i ? stats_bounds[i - 1] : 0;

        if (h->n[i] && (double)(below + h->n[i]) >= want)
            return from + (uint64_t)((double)(stats_bounds[i] - from) * (want - (double)below) / (double)h->n[i]);
        below += h->n[i];
    }
    return total ? stats_bounds[STATS_BUCKETS - 1] : 0;
}

void stats_merge(void *to, const void *from, size_t size)
{
    uint64_t *a = to;
    const uint64_t *b = from;

    for (size_t i = 0; i < size / sizeof *a; i++)
        a[i] += b[i];
}

void stats_subtract(void *to, const void *from, size_t size)
{
    uint64_t *a = to;
    const uint64_t *b = from;

    for (size_t i = 0; i < size / sizeof *a; i++)
        a[i] -= MIN(a[i], b[i]);
}

/* ---- summary ---- */

#define SUMMARY_NS (300 * NS_PER_S)

bool summary_due(struct summary *s, uint64_t now)
{
    bool due = s->due && now >= s->due;

    if (due || !s->due)
        s->due = now + SUMMARY_NS;
    return due;
}

bool summary_text(struct summary *s, const struct summary_values *v, char out[SUMMARY_TEXT_MAX])
{
    struct summary_values d = *v;

    stats_subtract(&d, &s->last, sizeof d);
    s->last = *v;
    if (!d.ops && !d.errors)
        return false;
    snprintf(out, SUMMARY_TEXT_MAX, "ops=%" PRIu64 " errors=%" PRIu64 " p50_us=%" PRIu64 " p99_us=%" PRIu64
             " read_mib=%" PRIu64 " written_mib=%" PRIu64, d.ops, d.errors, stats_quantile(&d.seconds, 500) / 1000,
             stats_quantile(&d.seconds, 990) / 1000, d.read_bytes >> 20, d.written_bytes >> 20);
    return true;
}

/* ---- mounts ---- */

const char *const mount_op_names[MOUNT_OP_N] = {
#define X(name, text, kind) text,
    MOUNT_OPS(X)
#undef X
};
const uint8_t mount_op_kinds[MOUNT_OP_N] = {
#define X(name, text, kind) MOUNT_KIND_##kind,
    MOUNT_OPS(X)
#undef X
};
const char *const mount_kind_names[MOUNT_KIND_N] = {
#define X(name, text) text,
    MOUNT_KINDS(X)
#undef X
};

bool stats_is_failure(int status)
{
    switch (tc_error_to_errno(status)) {
    case EIO:
    case ENOMEM:
    case ENOSPC:
    case EDQUOT:
    case ETIMEDOUT:
    case ENOTCONN:
    case EMFILE:
    case ENOLCK:
        return true;
    default:
        return false;
    }
}

/* The first tag of each range of values. */
enum { TAG_OPS = 0, TAG_ERRORS = 64, TAG_COUNTERS = 128, TAG_NOW = 160, TAG_HISTS = 192, TAGS_A_HIST = 16 };
enum { HIST_SECONDS = 0, HIST_ACKS = 16, HIST_VOTES = 20, HIST_CONFIRM = 24, HIST_STEPS = 25, HIST_TURNS = 26, HIST_N = 32 };
#define TAG_END (TAG_HISTS + HIST_N * TAGS_A_HIST)
static_assert(sizeof(struct stats_hist) == TAGS_A_HIST * sizeof(uint64_t), "one tag for each value");

static struct stats_hist *hist_of(struct mount_stats *s, unsigned k)
{
    if (k < HIST_ACKS)
        return k < MOUNT_KIND_N ? &s->seconds[k] : NULL;
    if (k < HIST_VOTES)
        return k - HIST_ACKS < MOUNT_ANSWERS ? &s->acks[k - HIST_ACKS] : NULL;
    if (k < HIST_CONFIRM)
        return k - HIST_VOTES < MOUNT_ANSWERS ? &s->votes[k - HIST_VOTES] : NULL;
    return k == HIST_CONFIRM ? &s->confirm : k == HIST_STEPS ? &s->steps : k == HIST_TURNS ? &s->turns : NULL;
}

/* Returns the value that has @tag, or NULL if this release does not know the tag. */
static uint64_t *value_of(struct mount_stats *s, struct mount_now *now, unsigned tag)
{
    uint64_t *nows[] = {&now->at, &now->dirty_bytes, &now->longest_step_cpu_ns, &now->longest_turn_cpu_ns};
    struct stats_hist *h;

    if (tag < TAG_ERRORS)
        return tag < MOUNT_OP_N ? &s->ops[tag] : NULL;
    if (tag < TAG_COUNTERS)
        return tag - TAG_ERRORS < MOUNT_OP_N ? &s->errors[tag - TAG_ERRORS] : NULL;
    if (tag < TAG_NOW)
        return tag - TAG_COUNTERS < MOUNT_COUNTER_N ? &s->counters[tag - TAG_COUNTERS] : NULL;
    if (tag < TAG_HISTS)
        return tag - TAG_NOW < ARRAY_SIZE(nows) ? nows[tag - TAG_NOW] : NULL;
    if (tag >= TAG_END)
        return NULL;
    h = hist_of(s, (tag - TAG_HISTS) / TAGS_A_HIST);
    return h ? (uint64_t *)h + (tag - TAG_HISTS) % TAGS_A_HIST : NULL;
}

static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/* Writes a variable-length integer with five bits per character, lowest first. The bit 32 marks every character but the last. */
static char *put(char *p, uint64_t v)
{
    while (v >= 32) {
        *p++ = digits[32 | (v & 31)];
        v >>= 5;
    }
    *p++ = digits[v];
    return p;
}

char *stats_encode(const struct mount_stats *s, const struct mount_now *now)
{
    struct mount_stats copy = *s;
    struct mount_now copy_now = *now;
    char text[TAG_END * 16 + 1], *p = text; /* 2 letters for a tag, 13 for a value */
    unsigned last = 0;

    for (unsigned tag = 0; tag < TAG_END; tag++) {
        const uint64_t *v = value_of(&copy, &copy_now, tag);

        if (!v || !*v)
            continue;
        p = put(put(p, tag - last), *v);
        last = tag;
    }
    *p = '\0';
    return tc_strdup(text);
}

/* Reads such an integer. Returns false if it is malformed or incomplete. */
static bool get(const char **p, const char *end, uint64_t *ret)
{
    uint64_t v = 0;

    for (unsigned shift = 0; *p < end && shift < 65; shift += 5) {
        const char *d = **p ? strchr(digits, **p) : NULL;
        unsigned bits = d ? (unsigned)(d - digits) : 0;

        if (!d)
            return false;
        (*p)++;
        v |= (uint64_t)(bits & 31) << shift;
        if (bits < 32) {
            *ret = v;
            return true;
        }
    }
    return false;
}

int stats_decode(const char *text, size_t len, struct mount_stats *ret_stats, struct mount_now *ret_now)
{
    const char *p = text, *end = text + len;
    struct mount_stats s = {0};
    struct mount_now now = {0};
    uint64_t tag = 0;

    if (len > STATS_TEXT_MAX)
        return -TC_E_BAD_MESSAGE;
    while (p < end) {
        uint64_t step, v, *to;

        if (!get(&p, end, &step) || !get(&p, end, &v) || step > UINT32_MAX)
            return -TC_E_BAD_MESSAGE;
        tag += step;
        to = tag < TAG_END ? value_of(&s, &now, (unsigned)tag) : NULL;
        if (to)
            *to = v;
    }
    *ret_stats = s;
    *ret_now = now;
    return 0;
}
