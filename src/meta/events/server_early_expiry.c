/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reports retained data that has expired early (early_expiry.h), as events and as a problem. Each cause is a source of events, whose state
 * is the index of the last log entry that it has reported. An event sums up the entries since then, so none is lost to the rate limit.
 */
#include <inttypes.h>
#include <limits.h>

#include "common/base/text.h"
#include "common/base/timestamp.h"
#include "common/base/units.h"
#include "meta/events/early_expiry.h"
#include "meta/events/events_int.h"

#define REPORT_NS (30 * NS_PER_S)    /* between the events of one cause */
#define WARNING_NS (3600 * NS_PER_S) /* The problem is a warning for this long ... */
#define NOTICE_NS (24 * WARNING_NS)  /* ... and then a notice. */

static const struct cause {
    const char *word; /* in JSON and in the metrics */
    const char *what, *why, *action;
    bool routine; /* A healthy cluster does this all the time, so it is only a notice, with one event an hour. */
} causes[EARLY_CAUSES] = {
    [EARLY_TRASH_SPACE] = {"trash_space", "files in the trash", "writes needed the space",
                           "add disks, or shorten the retention (`tercet trash keep`)", false},
    [EARLY_TRASH_METADATA] = {"trash_metadata", "files in the trash", "the metadata servers' disks were too full for new files",
                              "free up space on those disks, or shorten the retention (`tercet trash keep`)", false},
    [EARLY_TRASH_LIMIT] = {"trash_limit", "files in the trash", "the trash reached its limit of entries",
                           "turn the trash off for scratch directories (`tercet trash keep DIR off`)", false},
    [EARLY_SNAPSHOT_SPACE] = {"snapshot_space", "scheduled snapshots", "writes needed the space",
                              "add disks, or keep fewer snapshots (`tercet snapshot schedule`)", false},
    [EARLY_SNAPSHOT_LIMIT] = {"snapshot_limit", "scheduled snapshots", "the cluster reached its limit of snapshots",
                              "delete snapshots, or keep fewer of them (`tercet snapshot schedule`)", false},
    [EARLY_VERSION_LIMIT] = {"version_limit", "short-lived previous versions", "a file reached its limit of versions",
                             "use snapshots for files that are rewritten often", true},
};

/* The caller frees the result. */
static char *loss_text(struct meta_server *s, const struct early_expiry *e)
{
    char path[PATH_MAX], size[16];
    char *quoted, *text;

    if (!e->dir)
        return tc_asprintf("%s%" PRIu64 " file%s with %s", e->at_least ? "at least " : "", e->count, e->count == 1 ? "" : "s",
                           format_bytes(e->bytes, size));
    if (fsm_path_of(s->fsm, e->dir, path, sizeof path) < 0)
        memcpy(path, "?", 2);
    quoted = text_quote(path, strlen(path));
    text = e->count == 1 ? tc_asprintf("%s of %s", e->name, quoted)
                         : tc_asprintf("%" PRIu64 " snapshots, the last being %s of %s", e->count, e->name, quoted);
    free(quoted);
    return text;
}

void early_expiry_observe(struct meta_server *s)
{
    for (enum early_cause cause = EARLY_TRASH_SPACE; cause < EARLY_CAUSES; cause++) {
        const struct event_source from = {EVENT_EXPIRY, cause};
        uint64_t reported = event_state(s, from); /* It is too high if the history is from before a restore. */
        struct early_expiry e = fsm_early_expiry(s->fsm, cause, reported <= fsm_applied(s->fsm) ? reported : 0);
        char *where, *loss;

        if (!e.index || env_now(s->env) < s->events->expiry_at[cause])
            continue;
        s->events->expiry_at[cause] = env_now(s->env) + (causes[cause].routine ? WARNING_NS : REPORT_NS);
        where = e.node ? tc_asprintf(" on storage node %" PRIu32, e.node) : tc_strdup("");
        loss = loss_text(s, &e);
        event_change(s, from, e.index, causes[cause].routine ? EVENT_INFO : EVENT_WARNING, "%s expired early, because %s%s: %s",
                     causes[cause].what, causes[cause].why, where, loss);
        free(where);
        free(loss);
    }
}

void early_expiry_status(struct meta_server *s, struct meta_status *d)
{
    uint64_t now = server_time(s);

    for (enum early_cause cause = EARLY_TRASH_SPACE; cause < EARLY_CAUSES; cause++) {
        struct early_expiry e = fsm_early_expiry(s->fsm, cause, 0);
        uint64_t time = e.index ? e.time : event_time(s, (struct event_source){EVENT_EXPIRY, cause});
        uint64_t age = MAX(now, time) - MIN(now, time); /* A time in the future must not prolong the warning. */
        struct status_problem *p;
        char when[TIME_TEXT];

        *STATUS_APPEND(&d->pool, d->protection.expired_early) = (struct status_early_expiry){.cause = causes[cause].word, .time = time};
        if (!time || age >= NOTICE_NS)
            continue;
        p = problem_add(d, PROBLEM_EXPIRED_EARLY, 0, "%s expired early, last at %s, because %s", causes[cause].what,
                        format_time(time, when), causes[cause].why);
        p->severity = age < WARNING_NS && !causes[cause].routine ? SEVERITY_WARNING : SEVERITY_INFO;
        p->subject.name = causes[cause].word;
        p->cure = status_format(&d->pool, "to prevent this, %s. `tercet events --type=expiry` shows what was lost. This is %sa notice "
                                "for a day", causes[cause].action, causes[cause].routine ? "" : "a warning for an hour, and ");
    }
}
