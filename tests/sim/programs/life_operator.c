/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulated operator of sim-life. The operator reads the text of the actions that `tercet status` suggests for the problems that it
 * shows, picks one of the alternatives at random, and does no more than it asks for. When it says to check something, they see what a
 * person would see there: a dead or unmounted disk, other programs' data, a broken link, or the reason in a daemon's log.
 */
#include <inttypes.h>
#include <string.h>

#include "admin/node_admin.h"
#include "admin/status_documents.h"
#include "common/wire/classes.h"
#include "sim/programs/life.h"

#define LOOK_MS 5000
#define AFTER_ACTION_MS 15000
#define PATIENCE_NS (900 * NS_PER_S)
#define ACTIONS_MAX 12u

struct advice {
    struct life_story *l;
    const char *text;
    struct store *node; /* the subject of the problem, if it is a daemon */
    struct member *server;
    bool first; /* of two alternatives */
};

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

static void add_disk_of_kind(struct life_story *l, unsigned server, uint64_t bytes, uint32_t kind)
{
    struct store *s = life_install_disk(l, server, bytes);

    s->disk_kind = kind;
    life_start_node(l, s);
}

/* @list is, for example, "90.0 MiB to m1, 80.0 MiB to m2 and 70.0 MiB to m3". */
static void add_disks(struct life_story *l, const char *list, uint32_t kind)
{
    bool new_servers = strstr(list, "new server") && sim_below(&l->rng, 2);

    while (*list >= '0' && *list <= '9') {
        uint64_t bytes = read_size(&list);
        char *end;
        unsigned server = (unsigned)strtoul(list + strlen(" to m"), &end, 10);

        add_disk_of_kind(l, new_servers ? 0 : server, bytes, kind);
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
    bool hdd;

    meta_status_parse(json_deep_copy(json_object_get(status, "cluster")), &leader);
    hdd = leader.classes.n > 1 && *leader.classes.items[1].disks;
    STATUS_FOREACH(n, leader.nodes) {
        if (n->state == NODE_UP && n->admin == ADMIN_IN && (!hdd || l->c->stores[n->node - 1].disk_kind == DISK_HDD))
            has[l->disks[n->node - 1].server] += fewest ? 1 : n->free;
    }
    for (unsigned server = 2; server <= l->servers; server++)
        least = has[server] < has[least] ? server : least;
    add_disk_of_kind(l, least, life_random_disk(l), hdd ? DISK_HDD : DISK_ANY);
    status_fini(&leader);
    json_decref(status);
}

static bool says(const struct advice *a, const char *words)
{
    return strstr(a->text, words) != NULL;
}

/* The daemon whose endpoint follows @words. The leader names a storage node by its own host, and the command by its server. */
static struct sim_node *daemon_after(const struct advice *a, const char *text, const char *words)
{
    const char *at = text ? after(text, words) : NULL;
    char *end;
    unsigned long id, port;

    if (!at || strncmp(at, "tcp://", 6) != 0)
        return NULL;
    id = strtoul(at + 7, &end, 10);
    port = strtoul(end + 1, NULL, 10);
    if (port == 7101)
        return a->l->c->members[id - 1].node;
    return a->l->c->stores[(at[6] == 's' ? id : port - 7200) - 1].node;
}

/* ---- each of these returns whether it has done something ---- */

static bool check_network(const struct advice *a)
{
    struct life_story *l = a->l;
    struct sim_node *remote = daemon_after(a, a->text, "firewall between this host and ");
    struct sim_node *between = daemon_after(a, a->text, "firewall between "), *from = daemon_after(a, a->text, "firewall from ");

    if (remote)
        return life_repair_network(l, sim_node_of(l->observer), remote);
    if (between)
        return life_repair_network(l, between, daemon_after(a, after(a->text, "firewall between "), " and "));
    if (from)
        return life_repair_network(l, from, daemon_after(a, after(a->text, "firewall from "), " to "));
    return a->node && (says(a, "firewall between them") || says(a, "no firewall blocks")) && life_repair_network(l, a->node->node, NULL);
}

/* The log says that the disk hangs, that it is full, that the key file is invalid, or that the daemon cannot reach the others. */
static bool check_daemon(const struct advice *a)
{
    struct life_story *l = a->l;
    const unsigned server = a->node ? l->disks[a->node->id - 1].server : a->server ? a->server->id : 0;

    if (!says(a, "check `systemctl status tercet-") || !server || (a->node && l->disks[a->node->id - 1].dead))
        return false;
    if (a->node && a->node->server && l->disks[a->node->id - 1].frozen) {
        l->disks[a->node->id - 1].frozen = false;
        sim_node_freeze_disk(a->node->node, false);
        return true;
    }
    if (a->node ? a->node->server != NULL : a->server->server != NULL)
        return life_repair_network(l, a->node ? a->node->node : a->server->node, NULL);
    if (a->node && l->disks[a->node->id - 1].other_data) {
        l->disks[a->node->id - 1].other_data = false;
        sim_disk_others(sim_node_disk(a->node->node), false);
    }
    life_set_key(l, server, false);
    if (a->node)
        life_start_node(l, a->node);
    else
        life_start_server(l, a->server);
    return true;
}

static bool check_disk(const struct advice *a)
{
    struct life_story *l = a->l;
    struct life_disk *disk = a->node ? &l->disks[a->node->id - 1] : a->server ? &l->meta_disks[a->server->id - 1] : NULL;
    struct sim_node *machine = a->node ? a->node->node : a->server ? a->server->node : NULL;

    if (a->node && says(a, "check that its disk is mounted") && !sim_node_mounted(machine) && !disk->dead) {
        life_mount(l, a->node, true);
    } else if (disk && disk->frozen && says(a, "whether its filesystem is frozen")) {
        disk->frozen = false;
        sim_node_freeze_disk(machine, false);
    } else if (a->node && a->node->server && disk->dead && says(a, "cannot be read any more, run `systemctl stop")) {
        life_stop_node(a->node);
    } else if (disk && disk->other_data && !disk->dead && (says(a, "remove any other data") ? a->first : says(a, "free up space on the filesystem"))) {
        disk->other_data = false;
        sim_disk_others(sim_node_disk(machine), false);
    } else {
        return false;
    }
    return true;
}

static bool free_server_disks(const struct advice *a)
{
    bool any = false;

    for (unsigned i = 0; i < a->l->c->n_members && says(a, "free up space on those disks"); i++) {
        if (!a->l->meta_disks[i].other_data)
            continue;
        a->l->meta_disks[i].other_data = false;
        sim_disk_others(sim_node_disk(a->l->c->members[i].node), false);
        any = true;
    }
    return any;
}

static bool end_removed_node(const struct advice *a)
{
    if (!a->node || !says(a, "To add it again, mount a new disk at "))
        return false;
    if (a->first && says(a, "run `systemctl disable --now tercet-storage@"))
        life_stop_node(a->node);
    else
        life_swap_disk(a->l, a->node);
    return true;
}

static bool replace_disk(const struct advice *a)
{
    struct life_story *l = a->l;
    const bool dead = a->node && l->disks[a->node->id - 1].dead;

    if (!a->node || !says(a, "run `tercet node replace "))
        return false;
    if (dead && says(a, "`tercet node remove ") && a->first)
        return life_node_command(l, a->node->id, NODE_REMOVE);
    if (says(a, " DIR` on "))
        return (dead || !says(a, "If its disk has failed")) && life_replace_disk(l, a->node);
    if (dead && says(a, "mount a new one at "))
        life_swap_disk(l, a->node);
    else if (says(a, "If the disk is lost") && !l->disks[a->node->id - 1].lost_store)
        return false;
    life_wait(l, 2000);
    return life_node_command(l, a->node->id, NODE_REPLACE) || dead;
}

static bool stop_duplicate(const struct advice *a)
{
    struct store *twin = &a->l->twin;

    if (!twin->server || !(says(a, "` on twin") || says(a, "if that daemon has the ID by mistake, stop it")))
        return false;
    life_stop_node(twin);
    if (says(a, "and start the real node"))
        life_start_node(a->l, a->node);
    return true;
}

static bool install_key(const struct advice *a)
{
    struct life_story *l = a->l;
    const unsigned from = number_after(a->text, "run `ssh m");

    if (!from || !says(a, "tercet key install --replace"))
        return false;
    life_set_key(l, a->node ? l->disks[a->node->id - 1].server : a->server->id, l->bad_key[from]);
    return true;
}

static bool set_clock(const struct advice *a)
{
    const unsigned server = number_after(a->text, "run `timedatectl` on m");
    const bool others = server && !a->l->bad_clock[server] && says(a, "if its clock is right, do that on the other servers");
    bool any = false;

    for (unsigned i = 1; i <= a->l->servers; i++) {
        if (a->l->bad_clock[i] && (i == server || others)) {
            life_set_clock(a->l, i, 0);
            any = true;
        }
    }
    return any;
}

static bool run_command(const struct advice *a)
{
    struct life_story *l = a->l;
    const uint32_t node = number_after(a->text, "`tercet clean node "), server = number_after(a->text, "`tercet clean member ");

    return ((node || server) && life_clean(l, node != 0, node + server)) || (says(a, "`tercet damaged`") && life_deal_with_damage(l)) ||
           (says(a, "`tercet recover` shows") && life_recover(l)) || (says(a, "`tercet class resume`") && life_resume_classes(l));
}

/* Such a program takes all the space that becomes free on its disk. */
static bool others_write(const struct life_story *l)
{
    for (unsigned i = 0; i < l->c->opt.n_store; i++) {
        if (l->disks[i].other_data && !l->disks[i].dead)
            return true;
    }
    return false;
}

static bool make_space(const struct advice *a)
{
    struct life_story *l = a->l;
    const char *disks = after(a->text, " of at least "), *files = after(a->text, "delete at least ");
    const uint32_t kind = a->node ? a->node->disk_kind : DISK_ANY;

    if (files && l->space_once && l->made_space && l->made_space == l->actions && !others_write(l))
        cluster_fail(l->c, "status has asked for too little space, and now says: %s", a->text);
    l->made_space = files ? l->actions + 1 : l->made_space;
    if (files && a->first) {
        life_delete(l, read_size(&files));
        if (strstr(files, "empty the trash"))
            life_empty_trash(l);
    } else if (disks) {
        add_disks(l, disks, says(a, "SSD") ? DISK_SSD : says(a, "that the class uses") ? DISK_HDD : kind);
        life_wait(l, 3000);
        if (says(a, "run `tercet node drain "))
            (void)life_node_command(l, number_after(a->text, "run `tercet node drain "), NODE_DRAIN);
    } else if (says(a, "add disks of the kind that") || says(a, "the servers that have the fewest fragments")) {
        add_class_disk(l, !says(a, "fullest"));
    } else if (says(a, "empty the trash with `tercet trash empty") && a->first) {
        life_empty_trash(l);
    } else if (says(a, "add a disk with `tercet join ")) {
        const uint64_t bytes = life_random_disk(l);

        add_disk_of_kind(l, (unsigned)sim_below(&l->rng, l->servers + 1), bytes, kind);
    } else if (says(a, "on a server that has no storage node") || says(a, "add a storage node") || says(a, "add servers with")) {
        add_disk_of_kind(l, 0, life_random_disk(l), says(a, "SSD") ? DISK_SSD : kind);
    } else {
        return false;
    }
    return true;
}

static bool act(struct life_story *l, const json_t *problem)
{
    static bool (*const steps[])(const struct advice *a) = {stop_duplicate, end_removed_node, check_disk,  free_server_disks,
                                                            check_daemon,   check_network,    replace_disk, install_key,
                                                            set_clock,      run_command,      make_space};
    const json_t *subject = json_object_get(problem, "subject");
    const char *kind = json_text(subject, "kind", "");
    const uint64_t id = json_u64(subject, "id", 0);
    const struct advice a = {.l = l, .text = json_text(problem, "cure", ""), .first = sim_below(&l->rng, 2),
                             .node = id && strcmp(kind, "storage") == 0 ? &l->c->stores[id - 1] : NULL,
                             .server = id && strcmp(kind, "meta") == 0 ? &l->c->members[id - 1] : NULL};

    for (size_t i = 0; i < ARRAY_SIZE(steps); i++) {
        if (steps[i](&a)) {
            cluster_log(l->c, "operator: has done step %zu for: %s (alternative %d)", i, json_text(problem, "what", ""), a.first);
            return true;
        }
    }
    return false;
}

/*
 * People do not always begin at the top, and the advice for one problem must not do harm because another is still there. After an action,
 * they try the next problem if the list has not become shorter.
 */
static bool act_on_one(struct life_story *l, const json_t *problems)
{
    const size_t n = json_array_size(problems);
    const size_t start = n == l->listed ? l->acted_on + 1 : n && !sim_below(&l->rng, 3) ? sim_below(&l->rng, n) : 0;

    for (size_t i = 0; i < n; i++) {
        const json_t *p = json_array_get(problems, (start + i) % n);

        if (life_is_serious(p) && !json_object_get(p, "cause") && act(l, p)) {
            l->listed = n;
            l->acted_on = (start + i) % n;
            return true;
        }
    }
    l->listed = 0;
    return false;
}

/* A server may lose any number of disks at once, and each of them takes a command of its own. */
static unsigned actions_allowed(const struct life_story *l)
{
    unsigned dead = 0;

    for (unsigned i = 0; i < l->c->opt.n_store; i++)
        dead += l->disks[i].dead && cluster_store_of(l->c, i + 1);
    return ACTIONS_MAX + dead - (dead > 0);
}

void life_follow_advice(struct life_story *l)
{
    uint64_t until = sim_now(l->c->s) + PATIENCE_NS;
    const unsigned before = l->actions, allowed = actions_allowed(l);

    for (bool healthy = false; !healthy && !l->c->failed;) {
        json_t *status;

        life_wait(l, LOOK_MS);
        status = life_status(l);
        healthy = life_is_healthy(status);
        if (!healthy && (sim_now(l->c->s) > until || l->actions > before + allowed)) {
            life_log_status(l, status);
            cluster_fail(l->c, "the cluster is not HEALTHY after %u actions", l->actions - before);
        } else if (act_on_one(l, json_object_get(status, "problems"))) {
            life_log_status(l, status);
            l->actions++;
            life_wait(l, AFTER_ACTION_MS);
        }
        json_decref(status);
    }
}
