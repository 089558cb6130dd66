/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The kind of the node's disk (PROTOCOL 23.1). The first detection is recorded in the data directory, and only an operator changes the
 * record, because another kind may move all of the node's data. No problem with the record stops the node.
 */
#include "common/base/log.h"
#include "common/wire/classes.h"
#include "storage/server/server_int.h"

static bool is_known(uint32_t kind)
{
    return kind == DISK_SSD || kind == DISK_HDD;
}

static int record(struct storage_server *s, uint32_t kind)
{
    const uint8_t byte = (uint8_t)kind;

    return durable_save(&s->kind.file, slice_of(&byte, 1));
}

void disk_kind_open(struct storage_server *s)
{
    struct buf *b = NULL;
    int r;

    durable_init(&s->kind.file, s->vfs, s->dir, DISK_KIND_FILE);
    r = durable_load(&s->kind.file, &b);
    if (r == 0 && b->len > 0 && is_known(b->data[0])) {
        s->kind.current = b->data[0];
    } else if (r == -TC_E_NOENT) {
        s->kind.current = s->cfg.disk_kind;
        r = is_known(s->kind.current) ? record(s, s->kind.current) : 0;
    }
    if (r < 0)
        LOG_WARN("storage", "cannot read or write the record of the disk's kind; set it with `tercet node kind`", "node=%u dir=%s err=%s",
                 s->cfg.node, s->dir, tc_error_name(r));
    buf_unref(b);
}

static void override_run(struct env_job *j)
{
    struct storage_server *s = container_of(j, struct storage_server, kind.job);
    struct request *q = s->kind.request;

    q->status = server_dir_other(s) ? -TC_E_WRONG_STORE : record(s, q->u.disk_kind.kind);
}

static void override_done(struct env_job *j)
{
    struct storage_server *s = container_of(j, struct storage_server, kind.job);
    struct request *q = TAKE(s->kind.request);

    s->busy--;
    if (q->status == 0) {
        s->kind.current = q->u.disk_kind.kind;
        LOG_INFO("storage", "an operator has set the disk's kind", "node=%u kind=%s", s->cfg.node, disk_kind_name(s->kind.current));
        leader_tell(s);
    }
    request_reply(q, q->status, NULL, NULL, NULL);
}

void handle_disk_kind(struct request *q)
{
    struct storage_server *s = q->s;

    if (!is_known(q->u.disk_kind.kind) || s->kind.request) {
        request_reply(q, s->kind.request ? -TC_E_AGAIN : -TC_E_INVAL, NULL, NULL, NULL);
        return;
    }
    s->kind.request = q;
    s->kind.job.run = override_run;
    s->kind.job.done = override_done;
    s->busy++;
    env_job_submit(s->env, &s->jobs, &s->kind.job);
}
