/* SPDX-License-Identifier: Apache-2.0 */
/* Assigns the parts of a multipart upload to regions of its data file (layout.h). The state exists only in memory. */
#include "gateway/s3/multipart/layout.h"

#include <stdio.h>
#include <utlist.h>

#include "gateway/s3/multipart/upload.h"

#define LAYOUTS_MAX 1024
#define FIRST_PART_WAIT_NS NS_PER_S
#define PART_SIZE_MAX (UINT64_C(5) << 30) /* as in S3; it keeps the offsets far below the maximum file size */

struct s3_layout {
    struct s3_layout *prev, *next;
    struct env *env;
    char id[S3_UPLOAD_ID_SIZE];
    uint64_t part_size; /* 0: not known yet */
    bool closed;
    unsigned writers;
    uint8_t taken[S3_PARTS_MAX / 8 + 1];
    struct s3_slot *waiting;
    struct env_timer timer;
};

static struct s3_layout *find(const struct s3 *s3, const char *id)
{
    struct s3_layout *l = s3->layouts;

    while (l && strcmp(l->id, id) != 0)
        l = l->next;
    return l;
}

static void grant(struct s3_layout *l, struct s3_slot *slot)
{
    uint8_t bit = (uint8_t)(1u << slot->number % 8);

    if (l && !l->closed && slot->len <= l->part_size && !(l->taken[slot->number / 8] & bit)) {
        l->taken[slot->number / 8] |= bit;
        l->writers++;
        slot->layout = l;
        slot->off = (slot->number - 1) * l->part_size;
    }
    slot->ready(slot);
}

static void wake(struct s3_layout *l)
{
    env_timer_cancel(l->env, &l->timer);
    while (l->waiting) {
        struct s3_slot *slot = l->waiting;

        l->waiting = slot->next;
        grant(l, slot);
    }
}

static void close_layout(struct s3_layout *l)
{
    l->closed = true;
    wake(l);
}

static void on_timer(struct env_timer *t)
{
    close_layout(container_of(t, struct s3_layout, timer));
}

void s3_slot_request(struct s3 *s3, const char *id, struct s3_slot *slot)
{
    struct s3_layout *l = slot->len > 0 && slot->len <= PART_SIZE_MAX ? find(s3, id) : NULL;

    if (l && !l->closed && l->part_size == 0 && slot->number > 1) {
        LL_PREPEND(l->waiting, slot);
        if (!env_timer_armed(&l->timer))
            env_timer_set(l->env, &l->timer, env_now(l->env) + FIRST_PART_WAIT_NS);
        return;
    }
    if (l && l->part_size == 0) {
        l->part_size = slot->len;
        wake(l);
    }
    grant(l, slot);
}

void s3_slot_release(struct s3_slot *slot, bool unused)
{
    struct s3_layout *l = TAKE(slot->layout);

    if (!l)
        return;
    l->writers--;
    if (unused)
        l->taken[slot->number / 8] &= (uint8_t) ~(1u << slot->number % 8);
}

bool s3_layout_close(struct s3 *s3, const char *id)
{
    struct s3_layout *l = find(s3, id);

    if (l)
        close_layout(l);
    return l && l->writers == 0;
}

static void layout_free(struct s3 *s3, struct s3_layout *l)
{
    DL_DELETE(s3->layouts, l);
    s3->n_layouts--;
    free(l);
}

/* A layout that still has writers stays until it is evicted. */
void s3_layout_forget(struct s3 *s3, const char *id)
{
    if (s3_layout_close(s3, id))
        layout_free(s3, find(s3, id));
}

void s3_layout_new(struct s3 *s3, const char *id)
{
    struct s3_layout *l = s3->n_layouts >= LAYOUTS_MAX ? s3->layouts : NULL;

    while (l && (l->writers || l->waiting))
        l = l->next;
    if (l)
        layout_free(s3, l);
    l = tc_calloc(1, sizeof *l);
    l->env = s3->files->fs.env;
    l->timer.fn = on_timer;
    snprintf(l->id, sizeof l->id, "%s", id);
    DL_APPEND(s3->layouts, l);
    s3->n_layouts++;
}

void s3_layouts_free(struct s3 *s3)
{
    while (s3->layouts)
        layout_free(s3, s3->layouts);
}
