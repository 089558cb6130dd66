/* SPDX-License-Identifier: Apache-2.0 */
/* Names the client and the path of a metadata server's slow steps, and reports them in its status (server_activity.h). */
#include "meta/status/server_activity.h"

#include <stdio.h>

#include "common/base/steps.h"
#include "common/status/loop_status.h"
#include "meta/server/server_internal.h"

static void describe(void *arg, const struct step_cause *cause, struct slow_step *out)
{
    struct meta_server *s = arg;
    char path[DESCRIBED_PATH_SIZE];
    struct fsm_session session;
    size_t n, half = sizeof out->path / 2 - 2;

    if (s->failed || !meta_server_fsm(s) || fsm_loading(s->fsm))
        return;
    if (cause->client && fsm_session(s->fsm, cause->client, &session) && session.client)
        (void)snprintf(out->client, sizeof out->client, "%s", session.client);
    if (!cause->ino || !fsm_describe(s->fsm, cause->ino, path))
        return;
    n = strlen(path);
    if (n < sizeof out->path)
        memcpy(out->path, path, n + 1);
    else
        (void)snprintf(out->path, sizeof out->path, "%.*s...%.*s", (int)half, path, (int)half, path + n - half);
}

void activity_open(struct meta_server *s)
{
    static const struct step_observer observer = {.describe = describe};

    steps_observe(&observer, s);
}

void activity_close(struct meta_server *s TC_UNUSED)
{
    steps_observe(NULL, NULL);
}

void activity_status(struct meta_server *s, struct meta_status *d, bool detailed, bool admin)
{
    d->loop = loop_status(&d->pool, env_now(s->env), detailed, admin);
}
