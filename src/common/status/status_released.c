/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The conversions for servers of older releases. Up to 0.3.0, a problem had only a text, so this file recognizes the texts of those
 * releases, which can no longer change. It is the only place that may search the text of a problem.
 */
#include <string.h>

#include "common/base/build.h"
#include "common/status/status_int.h"

/* The first row that matches wins. The subject's ID or name follows the word @before, if there is one. */
static const struct {
    const char *words;
    enum problem_code code;
    const char *before;
} texts[] = {
    {"knows no quotas", PROBLEM_CLIENT_OLD_VERSION, "the mount "},
    {"older version that does not support quotas", PROBLEM_CLIENT_OLD_VERSION, "client "},
    {"older version, and cannot read or write", PROBLEM_CLIENT_OLD_VERSION, "client "},
    {"older version of Tercet, or is down", PROBLEM_NODE_OLD_VERSION, "storage node "},
    {"older version of Tercet, or is down", PROBLEM_SERVER_OLD_VERSION, "metadata server "},
    {"older version of Tercet, or is down", PROBLEM_SERVER_OLD_VERSION, "member "},
    {": its last run failed", PROBLEM_MIRROR_RUN_FAILED, "mirror "},
    {": its last verification failed", PROBLEM_MIRROR_VERIFY_FAILED, "mirror "},
    {"", PROBLEM_MIRROR_LATE, "mirror "},
    {"are not being taken", PROBLEM_SCHEDULE_REFUSED, NULL},
    {"the scheduled snapshot of", PROBLEM_SCHEDULE_LATE, NULL},
    {"a snapshot of", PROBLEM_SNAPSHOT_FAILED, NULL},
    {"snapshot numbers are in use", PROBLEM_SNAPSHOT_LIMIT, NULL},
    {"is the oldest of the", PROBLEM_SNAPSHOT_LIMIT, NULL},
    {"snapshots hold about", PROBLEM_SNAPSHOT_SPACE, NULL},
    {", holds about", PROBLEM_SNAPSHOT_SPACE, NULL},
    {"the replication factor is changing", PROBLEM_REPLICATION_CHANGING, NULL},
    {"", PROBLEM_REPLICATION_BLOCKED, "the change of the replication factor may not finish while storage node "},
    {"the replication factor is", PROBLEM_REPLICATION_LOW, NULL},
    {"has no leader: a majority", PROBLEM_NO_QUORUM, NULL},
    {"was retired", PROBLEM_KEY_RETIRED, NULL},
    {"the cluster key is", PROBLEM_KEY_ROTATING, NULL},
};

static void set_code(struct status_problem *p, enum problem_code code)
{
    p->code = code;
    p->subject = problem_of_code(code, p->node).subject;
}

static void recognize(struct status_pool *pool, struct status_problem *p)
{
    for (size_t i = 0; i < ARRAY_SIZE(texts); i++) {
        size_t skip = texts[i].before ? strlen(texts[i].before) : 0;
        const char *subject;

        if (!strstr(p->what, texts[i].words) || (skip && strncmp(p->what, texts[i].before, skip) != 0))
            continue;
        set_code(p, texts[i].code);
        subject = p->what + skip;
        if (skip && (p->subject.kind == SUBJECT_META || p->subject.kind == SUBJECT_STORAGE))
            p->subject.id = (uint32_t)strtoul(subject, NULL, 10);
        else if (skip && !strchr("'\"", *subject)) /* A name in quotes is not the real one. */
            p->subject.name = status_format(pool, "%.*s", (int)strcspn(subject, " "), subject);
        return;
    }
    set_code(p, PROBLEM_OTHER);
}

/* @code is that of all problems in @list, or PROBLEM_OTHER if they differ. */
static void add_codes(struct meta_status *s, struct status_problem_list *list, enum problem_code code)
{
    for (size_t i = 0; i < list->n; i++) {
        struct status_problem *p = &list->items[i];

        if (p->has.code)
            continue;
        if (code != PROBLEM_OTHER)
            set_code(p, code);
        else if (p->has.full)
            set_code(p, p->full ? PROBLEM_QUOTA_FULL : PROBLEM_QUOTA_SOFT);
        else
            recognize(&s->pool, p);
    }
}

void status_complete_released(struct meta_status *s)
{
    s->release = strverscmp(s->version, "0.2.0") < 0 ? STATUS_RELEASE_0_1
                 : strcmp(s->version, "0.2.0") == 0  ? STATUS_RELEASE_0_2
                                                     : STATUS_RELEASE_0_3;
    /* Two releases call themselves 0.1.0. The commit is also added to the JSON, which is passed on to the user. */
    if (!s->has.build_commit && strcmp(s->version, UNNUMBERED_VERSION) == 0) {
        STATUS_SET(s, build_commit, s->has.time ? SECOND_RELEASE_COMMIT : FIRST_RELEASE_COMMIT);
        json_object_set_new(s->json, "build_commit", json_string(s->build_commit));
    }
    if (!s->has.level)
        s->level = LEVEL_RELEASED;
    if (!s->has.names) {
        s->names = METADATA_SYNCHRONOUS;
        s->names_text = metadata_mode_words[s->names];
    }
    add_codes(s, &s->newcomers, PROBLEM_NODE_EMPTY);
    add_codes(s, &s->unreachable, PROBLEM_NODE_UNREACHABLE);
    add_codes(s, &s->backup.problems, PROBLEM_BACKUP_STALE);
    add_codes(s, &s->salvage.problems, PROBLEM_RESTORE_PENDING);
    add_codes(s, &s->quotas_over, PROBLEM_OTHER);
    add_codes(s, &s->snapshots.problems, PROBLEM_OTHER);
    add_codes(s, &s->replication.problems, PROBLEM_OTHER);
    add_codes(s, &s->cluster_key.problems, PROBLEM_OTHER);
    add_codes(s, &s->problems, PROBLEM_OTHER);
}
