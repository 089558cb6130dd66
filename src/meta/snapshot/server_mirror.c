/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's part in mirrors, which replicate a directory to another site from its snapshots (PROTOCOL 18). It answers the sender's
 * requests for the differences between two snapshots, and lists every mirror with its lag in the status. It adds a warning for each that is
 * late, or whose last run or verification failed.
 */
#include "meta/snapshot/server_snapshot_int.h"

#include <limits.h>

#include "common/base/json_any.h"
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

/* Frees @what and @cure. */
static json_t *warning(char *what, char *cure)
{
    json_t *problem = json_pack("{s:s,s:s,s:s}", "severity", "warning", "what", what, "cure", cure);

    free(what);
    free(cure);
    return problem;
}

static void add_faults(struct meta_server *s, const struct fsm_mirror *m, json_t *problems)
{
    char *dir = survey_path_quoted(s, m->dir);
    const char *name = m->name.mirror;

    if (m->faults & MIRROR_RUN_FAILED)
        json_array_append_new(problems,
                              warning(tc_asprintf("mirror %s of %s may be incomplete or out of date: its last run failed", name, dir),
                                      tc_asprintf("on the host that sends it, `tercet mirror status %s` shows the cause; fix it, and run "
                                                  "`tercet mirror run %s`", name, name)));
    if (m->faults & MIRROR_UNVERIFIED)
        json_array_append_new(problems,
                              warning(tc_asprintf("mirror %s of %s may differ from its source: its last verification failed", name, dir),
                                      tc_asprintf("on the host that sends it, run `tercet mirror verify %s`, and add --repair if the copy "
                                                  "differs and the source is right", name)));
    free(dir);
}

static json_t *late_problem(struct meta_server *s, const struct fsm_mirror *m, uint64_t lag_s)
{
    char lag[DURATION_TEXT], *dir = survey_path_quoted(s, m->dir), *what, *cure;
    const char *name = m->name.mirror;

    (void)mirror_lag_text(lag_s, lag);
    if (m->name.added)
        what = tc_asprintf("mirror %s of %s has no complete copy yet, %s after it was added", name, dir, lag);
    else
        what = tc_asprintf("mirror %s of %s is %s behind, and its snapshot holds the space of everything deleted since", name, dir, lag);
    cure = tc_asprintf("run `tercet mirror status` on the host that sends it. If that host is gone, add the mirror on another one, or "
                       "delete the snapshots named " MIRROR_SNAPSHOT_PREFIX "%s.*", name);
    free(dir);
    return warning(what, cure);
}

json_t *mirrors_json(struct meta_server *s, json_t *problems)
{
    uint64_t now = server_time(s);
    json_t *list = json_array();
    struct fsm_mirror *mirrors;
    uint32_t n = fsm_mirrors(s->fsm, &mirrors);

    for (const struct fsm_mirror *m = mirrors; m < mirrors + n; m++) {
        uint64_t lag_s = (MAX(now, m->made) - m->made) / NS_PER_S;
        bool late = mirror_is_late(lag_s, m->name.interval_s);
        char path[PATH_MAX];
        char *dir = fsm_path_of(s->fsm, m->dir, path, sizeof(path)) == 0 ? tc_strdup(path) : survey_path_quoted(s, m->dir);

        json_array_append_new(list, json_pack("{s:s,s:o,s:I,s:I,s:b,s:b,s:b,s:b}", "name", m->name.mirror, "directory", json_name(dir),
                                              "interval_s", (json_int_t)m->name.interval_s, "lag_s", (json_int_t)lag_s, "copied",
                                              !m->name.added, "late", late, "run_failed", (m->faults & MIRROR_RUN_FAILED) != 0,
                                              "verify_failed", (m->faults & MIRROR_UNVERIFIED) != 0));
        if (m->faults)
            add_faults(s, m, problems);
        if (late)
            json_array_append_new(problems, late_problem(s, m, lag_s));
        free(dir);
    }
    free(mirrors);
    return list;
}
