/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The administrative subcommands of `tercet snapshot`, which ask the metadata leader directly and therefore need a key.
 *
 * `list --all` shows every snapshot of the cluster, or those below a directory, with its owner and an estimate of the space that deleting
 * it would free. It waits up to ten seconds for a fresh estimate. `policy` shows or changes which users may take snapshots, how many each
 * may have, and how many of the cluster's limited snapshot numbers are reserved for root.
 */
#include <inttypes.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cli/cluster/data.h"
#include "cli/files/cmd_snapshot.h"
#include "cli/tercet.h"
#include "cli/user_name.h"
#include "common/wire/messages/schedule.h"
#include "control/snapshot_lock.h"
#include "namespace/mirror_name.h"

#define ESTIMATE_WAIT_MS 10000u /* After that, the list shows the previous estimate. */
#define ESTIMATE_POLL_MS 100u
#define NO_ITEMS UINT32_MAX /* as `after` */

/* Asks for the snapshots at and below the directory with the inode number @dir. @res is valid until the next request. */
static int survey(struct context *c, uint64_t dir, uint32_t after, bool refresh, struct snapshot_survey_res *res)
{
    const struct snapshot_survey_req req = {.dir = dir, .after = after, .refresh = refresh};

    return context_ask(c, &(struct leader_request){.type = MSG_SNAPSHOT_SURVEY, .body = &req}, res);
}

/* ---- list --all ---- */

static json_t *facts_json(const struct snapshot_facts *f)
{
    struct mirror_snapshot of;

    return json_pack("{s:o, s:o, s:I, s:I, s:o, s:f, s:b, s:b, s:o, s:o, s:s*}", "name", json_any(f->name.p, f->name.n), "directory",
                     f->path.n ? json_any(f->path.p, f->path.n) : json_null(), "inode", (json_int_t)f->dir, "uid", (json_int_t)f->owner,
                     "owner", json_name(user_name(f->owner)), "made", (double)f->made / 1e9, "scheduled", f->scheduled, "temporary",
                     f->name.n == 0, "estimated_bytes", f->estimated ? json_integer((json_int_t)f->bytes) : json_null(),
                     "estimated_shared_bytes", f->estimated ? json_integer((json_int_t)f->shared) : json_null(), "mirror",
                     mirror_snapshot_parse(f->name, f->by_user, &of) ? of.mirror : NULL);
}

static void facts_print(const struct snapshot_facts *f)
{
    char *path = f->path.n ? text_quote(f->path.p, f->path.n) : tc_asprintf("(inode %" PRIu64 ")", f->dir);
    const char *name = f->name.n ? cli_quote_n(f->name.p, f->name.n) : "-";
    char own[16], shared[16], made[32];
    struct mirror_snapshot of;

    printf("%10s %10s  %-12s %-25s  %-9s  %s  %s", f->estimated ? format_bytes(f->bytes, own) : "-",
           f->estimated ? format_bytes(f->shared, shared) : "-", user_name(f->owner), format_time(f->made, made),
           f->scheduled ? "scheduled" : mirror_snapshot_parse(f->name, f->by_user, &of) ? "mirror" : f->name.n ? "manual" : "clone", path,
           name);
    snapshot_lock_print(f->lock, f->locked_until);
    putchar('\n');
    free(path);
}

static int estimate_await(struct context *c, uint64_t dir)
{
    struct snapshot_survey_res res = {0};
    uint64_t until = env_now(c->env) + ESTIMATE_WAIT_MS * NS_PER_MS;
    int r = survey(c, dir, NO_ITEMS, true, &res);
    uint64_t fresh_at = res.fresh_at;

    while (r == 0 && res.count && res.scans < fresh_at) {
        if (env_now(c->env) >= until) {
            cli_note(c->cli, "a new estimate is still being computed; the sizes are from the previous one");
            break;
        }
        (void)usleep(ESTIMATE_POLL_MS * 1000);
        r = survey(c, dir, NO_ITEMS, false, &res);
    }
    return r;
}

static int list_pages(struct context *c, uint64_t dir, json_t *all)
{
    struct snapshot_survey_res res = {0};
    uint64_t n = 0;

    do {
        int r = survey(c, dir, res.next, false, &res);

        if (r)
            return r;
        for (uint32_t i = 0; i < res.items.n; i++, n++) {
            const struct snapshot_facts *f = &res.items.items[i];

            if (!all && !n)
                printf("%10s %10s  %-12s %-25s  %-9s  %s\n", "FREES", "SHARED", "OWNER", "CREATED", "TYPE", "DIRECTORY  NAME");
            if (all)
                json_array_append_new(all, snapshot_lock_json(facts_json(f), f->lock, f->locked_until));
            else
                facts_print(f);
        }
    } while (res.next);
    if (!all && !n)
        puts("There are no snapshots.");
    else if (!all)
        printf("\n%u of %u snapshot numbers are in use. Sizes are estimates, before replication.\n"
               "FREES is the space that deleting only that snapshot would free. SHARED is freed as well once\n"
               "the older snapshots are deleted and the trash no longer holds those files.\n", res.count, FSM_SNAPSHOTS_MAX);
    return 0;
}

int snapshot_list_all(struct context *c)
{
    uint64_t dir = INO_ROOT;
    int r = tool_dir_open(c, c->cli->n_args ? c->cli->args[0] : NULL, &dir);
    bool confined;
    json_t *all;

    if (r)
        return r;
    all = c->json ? json_array() : NULL;
    r = estimate_await(c, dir);
    confined = r == -TC_E_ACCES && c->reply.answered; /* The key is limited to a directory, which has no snapshots. */
    r = confined ? 0 : r < 0 ? r : list_pages(c, dir, all);
    if (r == 0 && all)
        json_print(json_incref(all));
    else if (confined)
        puts("There are no snapshots in the directory that this key is limited to.");
    json_decref(all);
    return r < 0 ? context_failed(c, "cannot list the snapshots", r) : 0;
}

/* ---- policy ---- */

static bool read_number(const char *text, uint64_t max, uint64_t *ret)
{
    struct parsed n = parse_number(text);

    *ret = n.value;
    return !n.error && n.value <= max;
}

static int read_users(struct cli *cli, const char *text, struct wire_u64s *uids)
{
    char *copy = tc_strdup(text), *rest = copy;
    int status = 0;

    for (const char *user; status == 0 && (user = strsep(&rest, ","));) {
        const struct passwd *pw = NULL;
        uint64_t uid;

        if (!read_number(user, UINT32_MAX - 1, &uid) && !(pw = getpwnam(user)))
            status = cli_usage_error(cli, "--allow: '%s' is not a user; expected owners, root, or comma-separated names or uids", user);
        else if (uids->n == SNAPSHOT_POLICY_UIDS_MAX)
            status = cli_usage_error(cli, "--allow takes at most %u users", SNAPSHOT_POLICY_UIDS_MAX);
        else if (pw ? pw->pw_uid : uid) /* Root is always allowed. */
            uids->items[uids->n++] = pw ? pw->pw_uid : uid;
    }
    free(copy);
    return status;
}

static int read_policy(struct cli *cli, const struct snapshot_options *o, struct snapshot_policy *p)
{
    uint64_t n = FSM_SNAPSHOTS_MAX;

    if (o->per_user && strcmp(o->per_user, "unlimited") != 0 && (!read_number(o->per_user, FSM_SNAPSHOTS_MAX, &n) || n == 0))
        return cli_usage_error(cli, "--per-user expects 1 to %u, or unlimited; --allow=root allows none", FSM_SNAPSHOTS_MAX);
    p->per_user = o->per_user ? (uint32_t)n : 0;
    if (o->reserve && !read_number(o->reserve, FSM_SNAPSHOTS_MAX, &n))
        return cli_usage_error(cli, "--reserve expects 0 to %u", FSM_SNAPSHOTS_MAX);
    p->reserve = o->reserve ? (uint32_t)n + 1 : 0;
    p->allow = !o->allow ? 0 : strcmp(o->allow, "owners") == 0 ? SNAPSHOT_ALLOW_OWNERS : SNAPSHOT_ALLOW_LISTED;
    return p->allow == SNAPSHOT_ALLOW_LISTED ? read_users(cli, o->allow, &p->uids) : 0;
}

static void policy_print_json(const struct snapshot_survey_res *res)
{
    const struct snapshot_policy *p = &res->policy;
    json_t *uids = json_array(), *o;

    for (uint32_t i = 0; i < p->uids.n; i++)
        json_array_append_new(uids, json_integer((json_int_t)p->uids.items[i]));
    o = json_pack("{s:s, s:o, s:o, s:I, s:I, s:I, s:I}", "allow",
                  p->allow == SNAPSHOT_ALLOW_OWNERS ? "owners" : p->uids.n ? "uids" : "root", "uids", uids,
                  "per_user", p->per_user < FSM_SNAPSHOTS_MAX ? json_integer(p->per_user) : json_null(), "reserve",
                  (json_int_t)p->reserve - 1, "reserved", (json_int_t)res->reserved, "count", (json_int_t)res->count, "limit",
                  (json_int_t)FSM_SNAPSHOTS_MAX);
    json_print(o);
}

static void policy_print(const struct snapshot_survey_res *res)
{
    const struct snapshot_policy *p = &res->policy;

    printf("allowed   root%s", p->allow == SNAPSHOT_ALLOW_OWNERS ? ", and every user in their own directories" : "");
    for (uint32_t i = 0; i < p->uids.n; i++)
        printf(", %s", user_name((uint32_t)p->uids.items[i]));
    if (p->per_user < FSM_SNAPSHOTS_MAX)
        printf("\nper user  %u (root is exempt)\n", p->per_user);
    else
        printf("\nper user  unlimited\n");
    printf("reserve   %u numbers for root, and %u more that its schedules will need\n", p->reserve - 1, res->reserved - (p->reserve - 1));
    printf("in use    %u of %u\n", res->count, FSM_SNAPSHOTS_MAX);
}

int snapshot_policy(struct context *c)
{
    const struct snapshot_options *o = &snapshot_options;
    uint64_t uids[SNAPSHOT_POLICY_UIDS_MAX];
    struct cluster_settings change = {.has_snapshots = true, .snapshots = {.uids = {uids, 0}}};
    struct snapshot_survey_res res;
    int r = read_policy(c->cli, o, &change.snapshots);

    c->cli->cluster_path = c->cli->n_args ? c->cli->args[0] : NULL;
    if (r == 0)
        r = context_connect(c, NEEDS_CLUSTER);
    if (r)
        return r;
    r = survey(c, INO_ROOT, NO_ITEMS, false, &res); /* An older leader refuses this, whereas it would accept the change and ignore it. */
    if (r == 0 && (o->allow || o->per_user || o->reserve)) {
        r = context_ask(c, &(struct leader_request){.type = MSG_SETTINGS, .body = &change, AWAIT_LEVEL}, NULL);
        r = r < 0 ? r : survey(c, INO_ROOT, NO_ITEMS, false, &res);
    }
    if (r)
        return context_failed(c, "cannot access the snapshot policy", r);
    (c->json ? policy_print_json : policy_print)(&res);
    return 0;
}
