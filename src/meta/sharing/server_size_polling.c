/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Clients that keep a file open poll for its size while another client writes it (PROTOCOL 8.1).
 *
 * A poll waits for nothing and leaves the write lease in place. It returns the committed attributes, and asks the writer to commit, so
 * that a later poll finds the new size. The writer is asked at a fixed rate, however many clients poll.
 */
#include "meta/sharing/server_size_polling.h"

#include <sys/stat.h>
#include <utlist.h>

#include "common/wire/messages/poll_sizes.h"
#include "namespace/sharing.h"

static bool is_recalled(const struct lease_session *holder, uint64_t ino)
{
    const struct lease_recall *c;

    DL_FOREACH2(lease_recalls_of(holder, ino), c, same_next)
    {
        if (c->of_x)
            return true;
    }
    return false;
}

/* Returns false if the holder cannot be asked. */
static bool ask_holder(struct meta_server *s, uint64_t ino, const struct fsm_lease *f)
{
    struct meta_session *holder = f->dead ? NULL : lead_session(s, f->session);
    struct lease_ref *r = holder ? lease_find(s->lead->leases, &holder->lease, ino) : NULL;
    uint64_t now = env_now(s->env);

    if (!r)
        return false;
    if (now >= r->ask_at && !is_recalled(&holder->lease, ino)) {
        r->ask_at = now + SIZE_ASK_NS;
        lease_recall_x(s->lead->leases, NULL, ino, &holder->lease, RECALL_ASK, f->gterm, f->gcount, now);
        server_turn(s);
    }
    return true;
}

/* Returns false if polling would not help the client, which then requests the lease and learns the reason. */
static bool poll_file(struct meta_server *s, const struct request *q, struct meta_session *x, uint64_t ino, struct polled_size *ret)
{
    struct polled_size p = {.has_attr = true};
    struct fsm_lease f;

    if (fsm_getattr(s->fsm, x->lease.id, ino, &s->arena, &p.attr) < 0 || !S_ISREG(p.attr.mode) || ino_is_view(ino))
        return false;
    if (p.attr.nlink == 0 && lease_closed(s->lead->leases, &x->lease, ino))
        return false;
    if (fsm_lease(s->fsm, ino, &f)) {
        if (f.session == x->lease.id || !ask_holder(s, ino, &f))
            return false;
    } else if (lease_queue_length(s->lead->leases, ino) == 0) {
        p.has_grant = grant_fill(s, x, ino, LEASE_S, q->id, NULL, &p.grant);
        if (!p.has_grant)
            return false;
    }
    *ret = p;
    return true;
}

void sizes_request(struct meta_server *s, const struct request *q)
{
    const struct poll_sizes_req *req = q->msg;
    struct meta_session *x = session_of(s, q);
    struct poll_sizes_res res = {0};

    if (!x)
        return;
    if (req->files.n > POLL_FILES_MAX) {
        server_reply(s, q->peer, q->id, q->type, -TC_E_BAD_MESSAGE, NULL, NULL);
        return;
    }
    s->n.reads++;
    res.files.items = tc_calloc(req->files.n + 1, sizeof(*res.files.items));
    for (uint32_t k = 0; k < req->files.n; k++)
        res.files.n += poll_file(s, q, x, req->files.items[k].ino, &res.files.items[res.files.n]);
    server_reply(s, q->peer, q->id, q->type, 0, &poll_sizes_res_schema, &res);
    free(res.files.items);
}
