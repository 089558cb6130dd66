/* SPDX-License-Identifier: Apache-2.0 */
/* Implements advice.h. */
#include "sim/cases/advice.h"

#include <stdio.h>
#include <string.h>

#include "admin/meta_admin.h"
#include "admin/query/leader.h"
#include "admin/scrub.h"
#include "sim/observer.h"

enum { POLL_MIN_MS = 10, POLL_MAX_MS = 2000, PERSISTS_MS = 5000 };

static struct {
    struct sim_node *host;
    struct tool_members servers;
    struct report report;
    unsigned depth, entries;
    char advice[1024];
} admin = {.entries = 1};

/* A simulated disk frees the space of deleted files only when it commits. */
static void commit_disks(void *arg TC_UNUSED)
{
    for (uint32_t node = 1; node <= scene.c->opt.n_store; node++) {
        if (node_at(node)->server)
            sim_disk_commit(node_disk(node));
    }
    sim_at(scene.c->s, sim_now(scene.c->s) + (200 * NS_PER_MS), commit_disks, NULL);
}

static struct env *admin_env(void)
{
    if (admin.host)
        return sim_node_env(admin.host);
    admin.host = sim_node_new(scene.c->s, "admin");
    for (uint32_t id = 1; id <= scene.c->opt.n_meta; id++)
        tool_members_add(&admin.servers, id, server_at(id)->endpoint);
    commit_disks(NULL);
    return sim_node_boot(admin.host);
}

struct tool_members *configured_servers(void)
{
    (void)admin_env();
    return &admin.servers;
}

/* ---- status ---- */

const struct report *status_now(void)
{
    report_fini(&admin.report);
    report_init(&admin.report, configured_servers());
    if (!observer_ask(scene.c, admin_env(), &admin.report, 10 * NS_PER_S))
        stripes_abort(scene.c->failed ? scene.c->why : "status does not return");
    report_conclude(&admin.report);
    return &admin.report;
}

bool status_shows(enum problem_code code)
{
    const struct report *r = status_now();

    STATUS_FOREACH(p, r->problems) {
        if (p->code == code)
            return true;
    }
    return false;
}

static void print_status(void)
{
    STATUS_FOREACH(p, admin.report.problems)
        (void)fprintf(stderr, "# %s%s %s: %s -> %s\n", p->cause.present ? "  also: " : "", severity_words[p->severity],
                      problem_code_words[p->code], p->what, p->cure);
}

static void give_up(enum problem_code code, const char *why)
{
    if (scene.c->opt.verbose)
        cluster_dump_log();
    print_status();
    ck_abort_msg("%s: %s", code ? problem_code_words[code] : "the cluster", why);
}

/* It polls quickly at first, so that it sees a problem that is soon over. */
static void await_status(bool (*holds)(enum problem_code code, const char *words), enum problem_code code, const char *words,
                         const char *otherwise)
{
    for (uint64_t waited = 0; !holds(code, words);) {
        const uint64_t pause = MIN(MAX(waited / 4, (uint64_t)POLL_MIN_MS), (uint64_t)POLL_MAX_MS);

        if (waited >= PATIENCE_MS)
            give_up(code, otherwise);
        run_ms(pause);
        waited += pause;
    }
}

static const char *printed_advice(const struct report *r, const struct status_problem *p)
{
    STATUS_FOREACH(cause, r->problems) {
        if (report_is_cause_of(r, cause, p))
            return cause->cure;
    }
    return p->cure;
}

static bool is_advised(enum problem_code code, const char *words)
{
    const struct report *r = status_now();

    STATUS_FOREACH(p, r->problems) {
        if (p->code == code && strstr(printed_advice(r, p), words)) {
            (void)snprintf(admin.advice, sizeof admin.advice, "%s", printed_advice(r, p));
            return true;
        }
    }
    return false;
}

static bool is_gone(enum problem_code code, const char *words TC_UNUSED)
{
    return !status_shows(code);
}

static bool is_healthy(enum problem_code code, const char *words)
{
    return is_gone(code, words) && !admin.report.unhealthy;
}

static void check_wording(enum problem_code code)
{
    static const char *const placeholders[] = {" N`", " N ", "=FILE", "`tercet join`", "join HOST", "ssh HOST"};
    unsigned entries = 0;

    STATUS_FOREACH(p, admin.report.problems) {
        entries += p->severity > SEVERITY_INFO && !p->cause.present;
        if (!*p->cure)
            give_up(p->code, "there is no advice");
        for (size_t i = 0; i < ARRAY_SIZE(placeholders) && admin.report.leader->present; i++) {
            if (strstr(p->cure, placeholders[i]))
                give_up(p->code, "the advice has a placeholder");
        }
    }
    if (entries > admin.entries)
        give_up(code, "status shows too many entries");
}

bool advice_begin(enum problem_code code, const char *words)
{
    await_status(is_advised, code, words, "status does not show it with that advice");
    if (!strstr(words, "no action is needed") && !strstr(words, "automatically") && !strstr(words, "follow the progress")) {
        run_ms(PERSISTS_MS);
        if (!is_advised(code, words))
            give_up(code, "it has ended before the advice was followed");
    }
    if (getenv("TC_VERBOSE"))
        print_status();
    check_wording(code);
    admin.depth++;
    return true;
}

bool advice_end(enum problem_code code)
{
    await_status(is_gone, code, NULL, "it stays after the advice was followed");
    if (--admin.depth == 0)
        await_status(is_healthy, code, NULL, "the cluster does not become healthy");
    return false;
}

void await_health(void)
{
    await_status(is_healthy, PROBLEM_UNKNOWN, NULL, "it does not become healthy");
}

void allow_entries(unsigned n)
{
    admin.entries = n;
}

const char *advice_text(void)
{
    return admin.advice;
}

/* ---- commands ---- */

static struct {
    int (*fn)(struct fiber *f, void *arg);
    int status;
    bool ended;
} command;

static int command_main(struct fiber *f, void *arg)
{
    command.status = command.fn(f, arg);
    command.ended = true;
    return 0;
}

void run_command(int (*fn)(struct fiber *f, void *arg), void *arg)
{
    struct fibers set = {.env = admin_env()};

    command.fn = fn;
    command.ended = false;
    OK(fiber_start(&set, command_main, arg));
    ck_assert_msg(scene_wait(&scene, &command.ended, PATIENCE_MS), "a command hangs; %s", scene.c->why);
    fibers_fini(&set);
    ck_assert_msg(command.status == 0, "a command fails: %s", tc_strerror(command.status));
}

struct arguments {
    uint32_t verb, id;
    const void *body;
    bool done;
};

static int node_main(struct fiber *f, void *arg)
{
    const struct arguments *a = arg;
    const struct node_admin_result said = node_admin_ask(f, &admin.servers, a->id, a->verb);

    ck_assert_msg(!said.refused && !said.idle, "%s", said.text);
    free(said.text);
    return 0;
}

void tercet_node(enum node_action verb, uint32_t node)
{
    run_command(node_main, &(struct arguments){.verb = verb, .id = node});
}

static int meta_main(struct fiber *f, void *arg)
{
    struct arguments *a = arg;
    const struct meta_change_req req = {.op = a->verb, .member = a->id,
                                        .endpoint = wire_str_of(a->verb == META_ADD ? server_at(a->id)->endpoint : "")};
    const struct meta_change_result result = meta_change_ask(f, &admin.servers, &req);

    if (result.text)
        cluster_log(scene.c, "tercet meta: %s", result.text);
    free(result.text);
    a->done = result.end == META_CHANGE_DONE;
    return 0;
}

bool tercet_meta(enum meta_change_op op, uint32_t server)
{
    struct arguments a = {.verb = op, .id = server};

    run_command(meta_main, &a);
    return a.done;
}

static int scrub_main(struct fiber *f, void *arg)
{
    const struct arguments *a = arg;
    struct scrub_servers *s = fiber_alloc(f, sizeof(*s), NULL);
    struct storage_query q;
    int r;

    *s = (struct scrub_servers){0};
    ck_assert(storage_query_open(f, &admin.servers, &q));
    storage_query_probe(&q, false);
    scrub_servers_init(s, &q, a->id, false);
    scrub_servers_ask(s, a->body);
    r = s->n == 1 ? s->statuses[0] : -TC_E_NOENT;
    scrub_servers_fini(s);
    storage_query_fini(&q);
    return r;
}

void tercet_scrub_node(uint32_t node, struct scrub_req req)
{
    run_command(scrub_main, &(struct arguments){.id = node, .body = &req});
}

static int leader_main(struct fiber *f, void *arg)
{
    const struct arguments *a = arg;
    struct leader_reply reply;
    const int r = leader_ask(f, &admin.servers, &(struct leader_request){.type = (uint16_t)a->verb, .body = a->body}, &reply);

    leader_reply_fini(&reply);
    return r;
}

void ask_leader(uint16_t type, const void *body)
{
    run_command(leader_main, &(struct arguments){.verb = type, .body = body});
}

/* ---- the cluster ---- */

void advice_start(unsigned clients)
{
    scene.snapshots = true;
    scene.ttl_ms = scene.ttl_ms ? scene.ttl_ms : 10000;
    ck_assert_msg(scene_start(&scene, clients, NULL), "the cluster does not start");
    scene.c->opt.verbose = getenv("TC_VERBOSE") != NULL;
    (void)admin_env();
}

struct member *server_at(uint32_t id)
{
    ASSERT(id >= 1 && id <= scene.c->n_members);
    return &scene.c->members[id - 1];
}

struct member *some_follower(void)
{
    AWAIT(true);
    return server_at(cluster_leader(scene.c)->id == 3 ? 2 : 3);
}

struct sim_disk *node_disk(uint32_t node)
{
    return sim_node_disk(node_at(node)->node);
}

void set_clocks(int64_t offset_ns)
{
    for (unsigned i = 0; cluster_node(scene.c, i); i++)
        sim_node_set_wall(cluster_node(scene.c, i), offset_ns);
    sim_node_set_wall(sim_node_of(admin_env()), offset_ns);
}
