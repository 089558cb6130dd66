/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's part in mirrors, which replicate a directory to another site from its snapshots (PROTOCOL 18). It answers the sender's
 * requests for the differences between two snapshots, and lists every mirror with its lag in the status. It adds a warning for each that is
 * late, or whose last run or verification failed.
 */
#include "meta/snapshot/server_snapshot_int.h"

#include "meta/snapshot/diff.h"

void snapshot_diff_request(struct meta_server *s, const struct request *q)
{
    struct snapshot_diff_res res;
    int r;

    if (!session_of(s, q))
        return;
    r = fsm_snapshot_diff(s->fsm, q->msg, &s->arena, &res);
    server_reply(s, q->peer, q->id, q->type, r, r < 0 ? NULL : &snapshot_diff_res_schema, r < 0 ? NULL : &res);
}

static void add_problems(struct meta_status *d, const struct status_mirror *m, const char *dir, bool recovered, bool in_future)
{
    const char *name = m->name;
    char lag[DURATION_TEXT];
    struct status_problem *p;

    if (m->run_failed) {
        p = problem_add(d, PROBLEM_MIRROR_RUN_FAILED, 0, "mirror %s of %s may be incomplete or out of date: its last run failed",
                        name, dir);
        p->cure = status_format(&d->pool, "on the host that sends it, `tercet mirror status %s` shows the cause; fix it, and run `tercet "
                                "mirror run %s`", name, name);
        p->subject.name = name;
    }
    if (recovered) {
        p = problem_add(d, PROBLEM_MIRROR_VERIFY_FAILED, 0, "mirror %s of %s is suspended: its copy may have data that the source lost "
                        "in a recovery", name, dir);
        p->cure = status_format(&d->pool, "on the host that sends it, run `tercet mirror verify %s`, restore what the source has lost from "
                                "the copy, and only then add --repair", name);
        p->subject.name = name;
    } else if (m->verify_failed) {
        p = problem_add(d, PROBLEM_MIRROR_VERIFY_FAILED, 0, "mirror %s of %s may differ from its source: its last verification failed",
                        name, dir);
        p->cure = status_format(&d->pool, "on the host that sends it, run `tercet mirror verify %s`, and add --repair if the copy differs "
                                "and the source is right", name);
        p->subject.name = name;
    }
    if (m->late && in_future) {
        p = problem_add(d, PROBLEM_MIRROR_LATE, 0, "mirror %s of %s may be out of date: it has not run since the cluster time was reset",
                        name, dir);
        p->cure = status_format(&d->pool, "on the host that sends it, run `tercet mirror run %s`", name);
        p->subject.name = name;
    } else if (m->late) {
        p = problem_add(d, PROBLEM_MIRROR_LATE, 0,
                        m->copied ? "mirror %s of %s is %s behind, and its snapshot holds the space of everything deleted since"
                                  : "mirror %s of %s has no complete copy yet, %s after it was added",
                        name, dir, mirror_lag_text(m->lag_s, lag));
        p->cure = status_format(&d->pool, "on the host that sends it, check `tercet mirror status %s`, and run `tercet mirror run %s`. If "
                                "that host is gone, add the mirror on another one, or delete the snapshots named " MIRROR_SNAPSHOT_PREFIX
                                "%s.*", name, name, name);
        p->subject.name = name;
    }
}

void mirrors_status(struct meta_server *s, struct meta_status *d)
{
    uint64_t now = server_time(s);
    struct fsm_mirror *mirrors;
    uint32_t n = fsm_mirrors(s->fsm, &mirrors);

    status_keep(&d->pool, mirrors);
    for (const struct fsm_mirror *m = mirrors; m < mirrors + n; m++) {
        struct status_mirror *o = STATUS_APPEND(&d->pool, d->snapshots.mirrors);
        uint64_t lag_s = (MAX(now, m->made) - MIN(now, m->made)) / NS_PER_S; /* A time in the future must not hide a stopped mirror. */
        const char *quoted = status_keep(&d->pool, survey_path_quoted(s, m->dir));

        *o = (struct status_mirror){.name = m->name.mirror, .directory = survey_path(s, d, m->dir), .interval_s = m->name.interval_s,
                                    .lag_s = lag_s, .copied = !m->name.added, .late = mirror_is_late(lag_s, m->name.interval_s),
                                    .run_failed = m->faults & MIRROR_RUN_FAILED,
                                    .verify_failed = m->faults & (MIRROR_UNVERIFIED | MIRROR_RECOVERED)};
        o->directory = o->directory ? o->directory : quoted;
        add_problems(d, o, quoted, m->faults & MIRROR_RECOVERED, m->made > now);
    }
}
