/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulated operator of sim-life. The operator reads the text of the actions that `tercet status` suggests, picks one of the
 * alternatives at random, and does no more than it asks for. They know nothing else, except which disks have failed and where another
 * program has left data.
 */
#include <inttypes.h>
#include <string.h>

#include "admin/status_documents.h"
#include "sim/life.h"
#include "sim/observer.h"

#define LOOK_MS 5000
#define AFTER_ACTION_MS 15000
#define PATIENCE_NS (600 * NS_PER_S)
#define ACTIONS_MAX 8u

/* Each simulated daemon has its own host, so the endpoints are rewritten to show the servers of the story. */
static void name_servers(const struct life_story *l, json_t *leader)
{
    json_t *node;
    size_t i;

    json_array_foreach(json_object_get(leader, "stores"), i, node) {
        unsigned id = (unsigned)json_u64(node, "node", 1);

        json_object_set_new(node, "endpoint", json_sprintf("tcp://m%u:%u", l->server_of[id - 1], 7200 + id));
    }
}

json_t *life_status(struct life_story *l)
{
    struct report r;
    json_t *doc;

    if (l->c->failed)
        return NULL;
    report_init(&r, &l->members);
    if (!observer_ask(l->c, l->observer, &r, 10 * NS_PER_S)) {
        cluster_fail(l->c, "status does not return");
        return NULL;
    }
    if (r.s.leader >= 0) {
        name_servers(l, tool_leader(&r.s)->json);
        meta_status_copy(&r.s.servers[r.s.leader], tool_leader(&r.s));
    }
    tool_members_fini(&l->members);
    tool_members_copy(&r.m, &l->members); /* The replies may have named further servers. */
    report_conclude(&r);
    doc = report_json(&r);
    if (r.leader->present)
        json_object_set(doc, "cluster", r.leader->json);
    report_fini(&r);
    return doc;
}

bool life_is_serious(const json_t *problem)
{
    return strcmp(json_text(problem, "severity", ""), "info") != 0;
}

/* Returns the text that follows @words, or NULL. */
static const char *after(const char *text, const char *words)
{
    const char *at = strstr(text, words);

    return at ? at + strlen(words) : NULL;
}

static uint32_t number_after(const char *text, const char *words)
{
    const char *at = after(text, words);

    return at ? (uint32_t)strtoul(at, NULL, 10) : 0;
}

static uint64_t read_size(const char **text)
{
    char *unit;
    double value = strtod(*text, &unit);

    *text = strchr(unit, 'B') + 1;
    return (uint64_t)(value * (unit[1] == 'G' ? 0x1p30 : unit[1] == 'M' ? 0x1p20 : unit[1] == 'K' ? 0x1p10 : 1));
}

/* @list is, for example, "90.0 MiB to m1, 80.0 MiB to m2 and 70.0 MiB to m3". */
static void add_disks(struct life_story *l, const char *list)
{
    bool new_servers = strstr(list, "new server") && sim_below(&l->rng, 2);

    while (*list >= '0' && *list <= '9') {
        uint64_t bytes = read_size(&list);
        char *end;
        unsigned server = (unsigned)strtoul(list + strlen(" to m"), &end, 10);

        life_add_disk(l, new_servers ? 0 : server, bytes);
        list = end + strspn(end, ", and");
    }
}

/* Adds a disk to the server with the @fewest disks in service, or else to the one with the least free space on them. */
static void add_class_disk(struct life_story *l, bool fewest)
{
    json_t *status = life_status(l);
    uint64_t has[STORES_MAX + 1] = {0};
    struct meta_status leader;
    unsigned least = 1;

    meta_status_parse(json_deep_copy(json_object_get(status, "cluster")), &leader);
    STATUS_FOREACH(n, leader.nodes) {
        if (n->state == NODE_UP && n->admin == ADMIN_IN)
            has[l->server_of[n->node - 1]] += fewest ? 1 : n->free;
    }
    for (unsigned server = 2; server <= l->servers; server++)
        least = has[server] < has[least] ? server : least;
    life_add_disk(l, least, life_random_disk(l));
    status_fini(&leader);
    json_decref(status);
}

/* Returns whether the problem asked for an action. */
static bool act(struct life_story *l, const char *what, const char *advice)
{
    const char *disks = after(advice, " of at least "), *files = after(advice, "delete at least ");
    uint32_t node = number_after(what, "storage node ");
    struct store *s = node ? &l->c->stores[node - 1] : NULL;
    bool first = sim_below(&l->rng, 2);

    if (node && strstr(advice, "remove any other data") && l->other_data[node - 1] && first) {
        l->other_data[node - 1] = false;
        sim_disk_others(sim_node_disk(s->node), false);
    } else if (files && first) {
        life_delete(l, read_size(&files));
        if (strstr(files, "empty the trash"))
            life_empty_trash(l);
    } else if (disks) {
        add_disks(l, disks);
        life_wait(l, 3000);
        if (strstr(advice, "run `tercet node drain "))
            cluster_say(l->c, node, STORE_DRAIN);
    } else if (strstr(advice, "add disks of the kind that")) {
        add_class_disk(l, !strstr(advice, "fullest"));
    } else if (strstr(advice, "empty the trash with `tercet trash empty") && first) {
        life_empty_trash(l);
    } else if (strstr(advice, "add a disk with `tercet join`")) {
        const uint64_t bytes = life_random_disk(l);

        life_add_disk(l, (unsigned)sim_below(&l->rng, l->servers + 1), bytes);
    } else if (strstr(advice, "on a server that has no storage node") || strstr(advice, "add a storage node")) {
        life_add_disk(l, 0, life_random_disk(l));
    } else if (strstr(advice, "`tercet node remove ") && first) {
        cluster_say(l->c, node, STORE_REMOVE);
    } else if (node && strstr(advice, "If its disk has failed, mount a new one") && s->down) {
        s->down = false;
        s->disk_bytes = life_random_disk(l);
        store_boot(s);
    } else if (strstr(advice, "If the disk is lost, run `tercet node replace ")) {
        cluster_say(l->c, node, STORE_REPLACE);
    } else if (!life_act_on_outage(l, advice)) {
        return false;
    }
    cluster_log(l->c, "operator: %s: %s (alternative %d)", what, advice, first);
    return true;
}

static bool act_on_first(struct life_story *l, const json_t *problems)
{
    const json_t *p;
    size_t i;

    json_array_foreach(problems, i, p) {
        if (life_is_serious(p) && act(l, json_text(p, "what", ""), json_text(p, "cure", "")))
            return true;
    }
    return false;
}

static void log_status(struct life_story *l, const json_t *status)
{
    struct meta_status leader;
    const json_t *item;
    size_t i;

    meta_status_parse(json_deep_copy(json_object_get(status, "cluster")), &leader);
    STATUS_FOREACH(n, leader.stores)
        cluster_log(l->c, "status: node %u %s used=%" PRIu64 " free=%" PRIu64 " usable=%" PRIu64 " pgs=%" PRIu64 "+%" PRIu64,
                    n->node, node_state(n), n->used / MIB, n->free / MIB, n->usable / MIB, n->pgs, n->coming);
    status_fini(&leader);
    json_array_foreach(json_object_get(status, "problems"), i, item) {
        if (life_is_serious(item))
            cluster_log(l->c, "status: %s: %s", json_text(item, "what", ""), json_text(item, "cure", ""));
    }
}

/* The warning about an early expiry ends by itself after an hour, which would take too long to simulate. */
static bool is_healthy(const json_t *status)
{
    const json_t *p;
    size_t i;

    json_array_foreach(json_object_get(status, "problems"), i, p) {
        if (life_is_serious(p) && strcmp(json_text(p, "code", ""), "expired_early") != 0)
            return false;
    }
    return strcmp(json_text(json_object_get(status, "tolerance"), "level", ""), "one_machine") == 0;
}

void life_follow_advice(struct life_story *l)
{
    uint64_t until = sim_now(l->c->s) + PATIENCE_NS;
    unsigned before = l->actions;

    for (bool healthy = false; !healthy && !l->c->failed;) {
        json_t *status;

        life_wait(l, LOOK_MS);
        status = life_status(l);
        healthy = is_healthy(status);
        if (sim_now(l->c->s) > until || l->actions > before + ACTIONS_MAX) {
            log_status(l, status);
            cluster_fail(l->c, "the cluster is not HEALTHY after %u actions", l->actions - before);
        } else if (act_on_first(l, json_object_get(status, "problems"))) {
            log_status(l, status);
            l->actions++;
            life_wait(l, AFTER_ACTION_MS);
        }
        json_decref(status);
    }
}
