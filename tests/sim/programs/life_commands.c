/* SPDX-License-Identifier: Apache-2.0 */
/* The commands that the operator of sim-life runs (see life.h). They use the same code as `tercet`, and refuse what it refuses. */
#include <inttypes.h>
#include <stdio.h>

#include "admin/node_admin.h"
#include "admin/quarantine.h"
#include "admin/scrub.h"
#include "common/wire/messages/accept.h"
#include "sim/classes.h"
#include "sim/programs/life.h"

#define APPROVAL_MS 12000
#define ABANDON_MS 15000

struct call {
    struct life_story *l;
    uint32_t id;
    unsigned action;
    bool node;
    struct damaged *d;
};

/* ---- tercet node ---- */

static int node_main(struct fiber *f, void *arg)
{
    const struct call *c = arg;
    struct node_admin_result said = node_admin_ask(f, &c->l->members, c->id, c->action);

    if (said.refused)
        cluster_log(c->l->c, "operator: %s", said.text);
    free(said.text);
    return said.refused || said.idle ? -TC_E_PERM : 0;
}

bool life_node_command(struct life_story *l, uint32_t node, unsigned action)
{
    return life_command(l, node_main, &(struct call){.l = l, .id = node, .action = action}) == 0;
}

/* The fault tolerance is judged as if the command had been waiting for a while. */
static bool is_dispensable(const struct tool_status *answers, void *node)
{
    const struct status_node *n = status_find_node(tool_leader(answers), *(const uint32_t *)node);
    char name[32];
    struct stop_answer answer;
    bool ok;

    snprintf(name, sizeof name, "storage.%" PRIu32, *(const uint32_t *)node);
    answer = tolerance_ok_to_stop(answers, &(struct status_texts){(const char *[]){name}, 1}, 0);
    ok = n && (n->state != NODE_UP || answer.ok);
    status_fini(&answer);
    return ok;
}

/* Like the command, this returns a working node to its old disk if the leader refuses the new one. */
bool life_replace_disk(struct life_story *l, struct store *s)
{
    const uint64_t old = cluster_store_of(l->c, s->id), bytes = s->disk_bytes;
    const struct life_disk disk = l->disks[s->id - 1];
    const struct node_devices devices = s->devices;
    const bool works = s->server && sim_node_mounted(s->node) && !disk.dead && !disk.frozen;

    if (!life_ask(l, is_dispensable, &s->id))
        return false;
    if (works) {
        life_stop_node(s);
        sim_node_exchange_disk(s->node);
        l->disks[s->id - 1].other_data = false;
    }
    life_swap_disk(l, s);
    for (unsigned ms = 0; ms < APPROVAL_MS && cluster_store_of(l->c, s->id) == old && !l->c->failed; ms += 1000) {
        life_wait(l, 1000);
        (void)life_node_command(l, s->id, NODE_REPLACE);
    }
    if (works && cluster_store_of(l->c, s->id) == old) {
        life_stop_node(s);
        sim_node_exchange_disk(s->node);
        l->disks[s->id - 1] = disk;
        s->devices = devices;
        s->disk_bytes = bytes;
        life_start_node(l, s);
    }
    return true;
}

/* ---- tercet clean and tercet scrub ---- */

static int scrub_main(struct fiber *f, void *arg)
{
    const struct call *c = arg;
    struct scrub_servers *s = fiber_alloc(f, sizeof(*s), NULL);
    struct storage_query q;
    int r = -TC_E_NOENT;

    *s = (struct scrub_servers){0};
    if (storage_query_open(f, &c->l->members, &q)) {
        storage_query_probe(&q, false);
        scrub_servers_init(s, &q, 0, true);
    }
    if (c->action == SCRUB_START && s->n)
        scrub_servers_ask(s, &(struct scrub_req){.action = SCRUB_START});
    for (unsigned i = 0; i < s->n && c->action == SCRUB_CLEAN; i++) {
        const struct status_node *n = c->node ? status_find_node(storage_query_leader(&q), c->id) : NULL;

        if ((i < s->n_stores) != c->node || s->nodes[i] != c->id ||
            (n && n->scrub.aside && quarantine_needed_because(storage_query_leader(&q), c->id)))
            continue;
        storage_query_scrub(&q, &s->endpoints[i], &s->stores[i], 1, &(struct scrub_req){.action = SCRUB_CLEAN}, DATA_TIMEOUT_MS,
                            &s->reports[i], &s->statuses[i]);
        r = s->statuses[i];
    }
    scrub_servers_fini(s);
    storage_query_fini(&q);
    return r;
}

bool life_clean(struct life_story *l, bool node, uint32_t id)
{
    return life_command(l, scrub_main, &(struct call){.l = l, .id = id, .action = SCRUB_CLEAN, .node = node}) == 0;
}

void life_scrub(struct life_story *l)
{
    (void)life_command(l, scrub_main, &(struct call){.l = l, .action = SCRUB_START});
}

/* ---- tercet recover and tercet class resume ---- */

struct absent {
    struct life_story *l;
    uint64_t dead[STORES_MAX], waiting[STORES_MAX];
    uint32_t n_dead, n_waiting;
};

/* Returns false while a node that is down could still be started. */
static bool list_absent(const struct tool_status *answers, void *arg)
{
    const struct meta_status *leader = tool_leader(answers);
    struct absent *a = arg;

    STATUS_FOREACH(n, leader->nodes) {
        const struct store *s = &a->l->c->stores[n->node - 1];

        if (n->state == NODE_DOWN && a->l->disks[n->node - 1].lost_store == n->store)
            a->dead[a->n_dead++] = n->store;
        else if (n->state == NODE_DOWN && s->server && sim_node_mounted(s->node) && status_find_problem(&leader->newcomers, n->node))
            a->waiting[a->n_waiting++] = n->store;
        else if (n->state != NODE_UP)
            return false;
    }
    return leader->pgs.unavailable || leader->holder_groups.unavailable;
}

/* The operator gives up a node whose files are corrupt only after those whose disks are gone. */
bool life_recover(struct life_story *l)
{
    struct absent a = {.l = l};

    if (!life_ask(l, list_absent, &a) || !(a.n_dead + a.n_waiting))
        return false;
    for (unsigned ms = 0; ms < ABANDON_MS; ms += 500) { /* The leader goes on only while the request is repeated. */
        cluster_say_abandon(l->c, a.n_dead ? (struct wire_u64s){a.dead, a.n_dead} : (struct wire_u64s){a.waiting, a.n_waiting});
        life_wait(l, 500);
    }
    return true;
}

bool life_resume_classes(struct life_story *l)
{
    json_t *status = life_status(l);
    const json_t *leader = json_object_get(status, "cluster");
    const struct class_req req = {.op = CLASS_RESUME, .checked_at = json_u64(leader, "map_epoch", 0)};
    struct damaged *d = json_array_size(json_object_get(leader, "resume_awaits")) ? NULL : life_list_damage(l);
    const bool resumed = d && !d->why && !d->report.unanswered_nodes.n && cluster_class(l->c, &req) == 0;

    if (d)
        damaged_fini(d);
    free(d);
    json_decref(status);
    return resumed;
}

/* ---- tercet damaged ---- */

static int list_main(struct fiber *f, void *arg)
{
    const struct call *c = arg;

    return damaged_find(f, &c->l->members, c->d);
}

struct damaged *life_list_damage(struct life_story *l)
{
    struct damaged *d = tc_calloc(1, sizeof(*d));

    (void)life_command(l, list_main, &(struct call){.l = l, .d = d});
    return d;
}

static int accept_all(struct damaged *d)
{
    struct storage_query *q = &d->verify.c.d;
    const struct accept_chunks_req req = {.chunks = {d->chunks, MIN((uint32_t)d->report.corrupt_chunks, ACCEPT_CHUNKS_MAX)}};
    int r = 0;

    for (const struct map_store *s = q->map->stores; s < q->map->stores + q->map->n_stores && r == 0; s++)
        r = map_store_there(q->map, s->store) ? storage_query_call(q, s, MSG_ACCEPT_CHUNKS, &req, NULL) : 0;
    return r;
}

static int repair_all(struct damaged *d)
{
    int r = 0;

    STATUS_FOREACH(file, d->report.files)
        r = r < 0 ? r : damaged_supply(d, file, life_read_backup, &(uint64_t){file->inode});
    return r;
}

enum remedy { REPAIR, DELETE, ACKNOWLEDGE };

/* Returns 1 if the operator has to delete the listed files. */
static int remedy_main(struct fiber *f, void *arg)
{
    const struct call *c = arg;
    struct life_story *l = c->l;
    const struct damage_report *report = &c->d->report;
    bool lost = false, unconfirmed = false;

    if (damaged_find(f, &l->members, c->d) < 0 || report->unanswered_nodes.n || report->nodes_with_gaps.n || !report->corrupt_chunks)
        return -TC_E_AGAIN;
    STATUS_FOREACH(file, report->files) {
        lost = lost || file->lost_bytes;
        unconfirmed = unconfirmed || file->unconfirmed_bytes;
        cluster_log(l->c, "damaged: %s has %" PRIu64 " lost and %" PRIu64 " unconfirmed bytes", file->path, file->lost_bytes,
                    file->unconfirmed_bytes);
    }
    if (unconfirmed || !report->files.n)
        return accept_all(c->d);
    if (!lost)
        return -TC_E_AGAIN;
    cluster_log(l->c, "operator: tries remedy %u", l->remedy);
    if (l->remedy++ == REPAIR)
        return repair_all(c->d);
    return l->remedy - 1 == DELETE ? 1 : damaged_acknowledge(c->d);
}

bool life_deal_with_damage(struct life_story *l)
{
    struct damaged *d = tc_calloc(1, sizeof(*d));
    const int r = life_command(l, remedy_main, &(struct call){.l = l, .d = d});

    for (size_t i = 0; r == 1 && i < d->report.files.n; i++)
        life_discard(l, d->report.files.items[i].inode);
    damaged_fini(d);
    free(d);
    return r >= 0;
}
