/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The members of the metadata group as a client knows them: a port to each, those it was started with and those of
 * maps and hints. A member that left the map is not asked any more, and gives its place to another.
 */
#include "client/link/link_internal.h"

#include "common/base/log.h"

static bool member_is(const struct meta_member_port *m, struct wire_str endpoint)
{
    return strlen(m->endpoint) == endpoint.n && !memcmp(m->endpoint, endpoint.p, endpoint.n);
}

/* A place for one more: behind the last, or that of a member that left the group. CLIENT_MEMBERS_MAX: none. */
static unsigned member_place(struct link *l)
{
    for (unsigned i = 0; i < l->n_members && l->n_members == CLIENT_MEMBERS_MAX; i++) {
        if (!l->members[i].gone || i == l->leader)
            continue;
        env_port_close(l->members[i].port);
        free(l->members[i].endpoint);
        return i;
    }
    return l->n_members;
}

int meta_member_at(struct link *l, struct wire_str endpoint)
{
    struct meta_member_port *m;
    unsigned at;
    int r;

    for (unsigned i = 0; i < l->n_members; i++) {
        if (member_is(&l->members[i], endpoint))
            return (int)i;
    }
    at = member_place(l);
    if (at == CLIENT_MEMBERS_MAX)
        return -TC_E_LIMIT;
    m = &l->members[at];
    *m = (struct meta_member_port){.link = l, .endpoint = tc_asprintf("%.*s", (int)endpoint.n, endpoint.p)};
    r = env_connect(l->env, m->endpoint, rpc_on_msg, m, &m->port);
    if (r < 0 && at == l->n_members) {
        free(m->endpoint);
        return r;
    }
    m->gone = r < 0; /* its port is NULL: nothing is sent there */
    l->n_members = MAX(l->n_members, at + 1);
    return r < 0 ? r : (int)at;
}

unsigned meta_member_behind(const struct link *l, unsigned from, unsigned k)
{
    unsigned i = from;

    for (unsigned n = 0; n < l->n_members; n++) {
        i = (i + 1) % l->n_members;
        if (!l->members[i].gone && k-- <= 1)
            return i;
    }
    return from;
}

unsigned meta_members_beside(const struct link *l)
{
    unsigned n = 0;

    for (unsigned i = 0; i < l->n_members; i++)
        n += !l->members[i].gone && i != l->leader;
    return n;
}

/* The map names every member: we may have been told of some only, and those may go. A name that the map never had
 * is kept: it may be another of the same machine's. */
void meta_conn_learn(struct link *l, const struct cluster_map *map)
{
    for (unsigned i = 0; i < l->n_members && map->members.n; i++) {
        struct meta_member_port *m = &l->members[i];
        bool there = false;

        for (uint32_t k = 0; k < map->members.n; k++)
            there = there || member_is(m, map->members.items[k].endpoint);
        m->gone = m->in_map && !there;
        m->in_map = m->in_map || there;
    }
    for (uint32_t i = 0; i < map->members.n; i++) {
        int r = meta_member_at(l, map->members.items[i].endpoint);

        if (r < 0)
            LOG_WARN("client", "cannot connect to a metadata server", "member=%u error=%s", map->members.items[i].id,
                     tc_error_name(r));
        else
            l->members[r].in_map = true;
    }
}
