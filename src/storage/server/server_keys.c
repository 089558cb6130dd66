/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Access control on a storage node (PROTOCOL 12): it admits connections and checks the permission for each request with rights.h. The list
 * of client keys arrives with the cluster map, so a request with an unknown key waits for a newer map.
 *
 * Unauthenticated requests are refused, with a log message once a minute, unless the map's plaintext policy allows them; each new map
 * applies that policy to the transport. This file also answers the SECRETS request (common/auth/secrets.h), and removes the lists of keys
 * and snapshots from a map that is sent to a holder of a client key.
 */
#include "common/auth/rights.h"
#include "common/base/log.h"
#include "storage/server/server_int.h"

#define PLAIN_TOLD_NS (60 * NS_PER_S) /* between log messages about unauthenticated senders */

static struct rights rights_now(const struct storage_server *s)
{
    const struct cluster_keys *k;

    if (!s->map)
        return (struct rights){.keyed = env_keyed(s->env)};
    k = &s->map->keys.list; /* empty in a map from an older release */
    return (struct rights){.known = true, .plaintext = k->plaintext, .keys = k->keys.items, .n_keys = k->keys.n};
}

bool keys_let_in(struct storage_server *s, uint64_t peer, const struct wire_header *h)
{
    struct rights r = rights_now(s);
    char text[RIGHTS_TEXT_MAX], address[46];
    struct env_sender who;
    uint64_t now;

    env_sender(s->port, peer, &who);
    if (rights_admit(&r, &who, text) != -TC_E_PERM)
        return true; /* request_allowed() handles the other cases. */
    now = env_now(s->env);
    if (!s->plain_told || now - s->plain_told >= PLAIN_TOLD_NS) {
        s->plain_told = now;
        LOG_WARN("storage", "rejected an unauthenticated request; the sender needs a key", "node=%u from=%s request=%s", s->cfg.node,
                 address_text(who.address, address), msg_name(h->type));
    }
    return false;
}

bool request_allowed(struct request *q)
{
    struct storage_server *s = q->s;
    struct rights r = rights_now(s);
    char text[RIGHTS_TEXT_MAX];
    struct env_sender who;
    int err;

    env_sender(s->port, q->peer, &who);
    err = rights_admit(&r, &who, text);
    if (err == 0) {
        err = rights_check(&r, &who, q->type, &q->u);
        if (err < 0)
            request_reply(q, err, NULL, NULL, NULL);
        return err == 0;
    }
    if (err == -TC_E_AGAIN) {
        request_wait_map(q, s->map ? s->map->epoch + 1 : 1);
        return false;
    }
    if (err == -TC_E_ACCES)
        env_refuse(s->port, q->peer, text);
    request_reply(q, err, NULL, NULL, NULL);
    return false;
}

void handle_secrets(struct request *q)
{
    struct secrets_answer a;
    int r = secrets_serve(q->s->env, &q->u.secrets, &a);

    request_reply(q, r, &secrets_res_schema, &a.res, NULL);
}

struct map map_for_sender(const struct request *q)
{
    struct map view = *q->s->map;
    struct env_sender who;

    env_sender(q->s->port, q->peer, &who);
    if (who.kind == SENDER_CLIENT) {
        view.has_keys = view.has_snapshots = false;
        view.classes = NULL;
    }
    return view;
}

void keys_map_changed(struct storage_server *s)
{
    env_open_to(s->env, s->map && s->map->keys.list.plaintext == PLAINTEXT_EVERYWHERE);
    if (s->map && s->map->keys.list.plaintext == PLAINTEXT_NEVER)
        env_keys_only(s->env);
}
