/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet snapshot: describes all subcommands, and implements create, remove, list and schedule. A schedule takes hourly, daily, weekly or
 * monthly snapshots and keeps the newest of each. The other subcommands (restore, diff, lock, list --all and policy) are declared in
 * cmd_snapshot.h.
 *
 * A snapshot is created and deleted with mkdir(2) and rmdir(2) in DIR/.snapshots, and lists and schedules are requests through the mount,
 * so all four run with the caller's own permissions and need no key.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/cluster/data.h"
#include "cli/files/cmd_snapshot.h"
#include "cli/tercet.h"
#include "control/snapshot_lock.h"
#include "namespace/mirror_name.h"

struct snapshot_options snapshot_options;
static bool whole_cluster;

int snapshot_failed(struct cli *cli, const char *dir, const char *name, int err)
{
    const char *d = cli_quote(dir), *n = cli_quote(name);

    if (err == EOPNOTSUPP)
        return tool_too_old(cli, "snapshots", dir);
    if (err == EBUSY)
        return cli_fail(cli, FAIL_AGAIN,
                        "%s: a file there is still being written or recovered; try again, or see tercet status for its name", d);
    if (err == EEXIST)
        return cli_fail(cli, FAIL_EXISTS, "%s already has a snapshot named %s", d, n);
    if (err == EPERM)
        return cli_fail(cli, FAIL_PERMISSION,
                        "%s: the snapshot policy of the cluster does not allow you to take snapshots; ask its administrator", d);
    if (err == EDQUOT)
        return cli_fail(cli, FAIL_LIMIT, "%s: you have as many snapshots as the snapshot policy allows per user; delete some first", d);
    if (err == EMLINK)
        return cli_fail(cli, FAIL_LIMIT, "%s: all 4095 snapshot numbers are in use or reserved for root, or the cluster has reached its "
                        "rate limit; see tercet snapshot list --all and tercet status", d);
    if (err == ENOENT)
        return cli_fail(cli, FAIL_NOT_FOUND, "%s has no snapshot %s of its own; see tercet snapshot list %s", d, n, d);
    return cli_fail(cli, failure_of(err), "%s, snapshot %s: %s", d, n, strerror(err));
}

static int create(struct context *c)
{
    const char *dir = c->cli->args[0], *name = c->cli->args[1];
    char *path = mount_snapshot_path(c->cli, dir, name);
    uint64_t begun = monotonic_ns();
    unsigned long long ms;
    int r;

    if (!path)
        return CLI_FAILED;
    r = mkdir(path, 0777) < 0 ? snapshot_failed(c->cli, dir, name, errno == ENOENT && access(dir, F_OK) == 0 ? EOPNOTSUPP : errno) : 0;
    ms = (monotonic_ns() - begun) / NS_PER_MS;
    if (r == 0 && c->json)
        json_print(json_pack("{s:o, s:o, s:I}", "name", json_name(name), "path", json_name(path), "ms", (json_int_t)ms));
    else if (r == 0)
        printf("Created snapshot %s in %llu ms\n", cli_quote(path), ms);
    free(path);
    return r;
}

static int remove_one(struct context *c)
{
    const char *dir = c->cli->args[0], *name = c->cli->args[1];
    char *path = mount_snapshot_path(c->cli, dir, name);
    int r = !path ? CLI_FAILED : 0;

    if (path && rmdir(path) < 0) {
        int err = errno;
        struct mirror_snapshot of;

        if (err == EPERM && mirror_snapshot_parse(wire_str_of(name), false, &of))
            r = cli_fail(c->cli, FAIL_PERMISSION, "%s: the snapshot %s is held by mirror %s, so only root can delete it", cli_quote(dir),
                         cli_quote(name), of.mirror);
        else if (err == EPERM)
            r = snapshot_deletion_refused(c->cli, dir, name);
        else
            r = snapshot_failed(c->cli, dir, name, err);
    }
    if (r == 0 && c->json)
        json_print(json_pack("{s:b, s:o, s:o}", "ok", true, "name", json_name(name), "path", json_name(path)));
    else if (r == 0)
        printf("Deleted snapshot %s of %s\n", cli_quote(name), cli_quote(dir));
    free(path);
    return r;
}

/* ---- lists and schedules ---- */

static const char *const every[] = {"hourly", "daily", "weekly", "monthly"}; /* enum every */

static void numbers_of(const struct schedule *s, uint32_t n[4])
{
    n[EVERY_HOUR] = s->hourly;
    n[EVERY_DAY] = s->daily;
    n[EVERY_WEEK] = s->weekly;
    n[EVERY_MONTH] = s->monthly;
}

static json_t *schedule_json(const struct snapshot_list_res *res)
{
    json_t *o = json_object();
    uint32_t n[4];

    numbers_of(&res->schedule, n);
    for (unsigned i = 0; res->has_schedule && i < 4; i++) {
        if (n[i])
            json_object_set_new(o, every[i], n[i] == SCHEDULE_ALL ? json_string("all") : json_integer(n[i]));
    }
    if (res->has_schedule)
        json_object_set_new(o, "next", json_real((double)res->next / 1e9));
    if (res->schedule.lock)
        json_object_update_new(o, json_pack("{s:s, s:I}", "lock", snapshot_lock_mode(res->schedule.lock), "lock_s",
                                            (json_int_t)res->schedule.lock_s));
    return o;
}

static void print_schedule(const struct snapshot_list_res *res, const char *dir)
{
    const char *sep = "; keeping";
    char at[32], period[DURATION_TEXT];
    uint32_t n[4];

    if (!res->has_schedule) {
        printf("%s has no snapshot schedule\n", cli_quote(dir));
        return;
    }
    printf("%s: next snapshot at %s", cli_quote(dir), format_time(res->next, at));
    numbers_of(&res->schedule, n);
    for (unsigned i = 0; i < 4; i++) {
        if (n[i] == SCHEDULE_ALL)
            printf("%s all %s", sep, every[i]);
        else if (n[i])
            printf("%s %u %s", sep, n[i], every[i]);
        sep = n[i] ? "," : sep;
    }
    if (res->schedule.lock)
        printf("; locking each for %s in %s mode", format_duration(res->schedule.lock_s, NS_PER_S, period),
               snapshot_lock_mode(res->schedule.lock));
    putchar('\n');
}

static void print_item(const struct snapshot_item *it)
{
    char made[TIME_TEXT], until[TIME_TEXT];
    struct mirror_snapshot of;

    printf("%-24s  %-25s  %s", cli_quote_n(it->name.p, it->name.n), format_time(it->made, made), format_time(it->until, until));
    if (it->until && it->until != it->locked_until)
        printf(" (%s)", every[it->every & 3]);
    else if (mirror_snapshot_parse(it->name, it->by_user, &of))
        printf(" (held by mirror %s)", of.mirror);
    snapshot_lock_print(it->lock, it->locked_until);
    putchar('\n');
}

static json_t *item_json(const struct snapshot_item *it, uint64_t dir)
{
    json_t *o = json_pack("{s:o, s:f, s:b, s:b}", "name", json_any(it->name.p, it->name.n), "made", (double)it->made / 1e9, "scheduled",
                          it->scheduled, "own", it->dir == dir);
    struct mirror_snapshot of;

    if (mirror_snapshot_parse(it->name, it->by_user, &of))
        json_object_set_new(o, "mirror", json_string(of.mirror));
    if (it->until)
        json_object_set_new(o, "until", json_real((double)it->until / 1e9));
    return snapshot_lock_json(o, it->lock, it->locked_until);
}

static int asked(const struct cli *cli, const char *path, int r)
{
    const char *dir = cli_quote(path);

    switch (r) {
    case 0:
        return 0;
    case -TC_E_PERM:
        return cli_fail(cli, FAIL_PERMISSION,
                        "%s: only its owner and root may set a schedule, and the snapshot policy has to allow the owner", dir);
    case -TC_E_DQUOT:
        return cli_fail(cli, FAIL_LIMIT, "%s: this schedule would keep more snapshots than the snapshot policy allows per user", dir);
    case -TC_E_ROFS:
        return cli_fail(cli, FAIL_REFUSED, "%s is inside a snapshot; use the live directory instead", dir);
    case -TC_E_LIMIT:
        return cli_fail(cli, FAIL_LIMIT,
                        "the cluster already has the maximum of 1024 schedules; end one with tercet snapshot schedule DIR off");
    default:
        return mount_report_error(cli, "snapshot lists or schedules", path, r);
    }
}

static int list(struct context *c)
{
    const char *dir = c->cli->args[0];
    struct snapshot_cursor cursor = {.fd = mount_dir_open(c->cli, dir, NULL)};
    json_t *all;
    int status;

    if (cursor.fd < 0)
        return CLI_FAILED;
    all = json_array();
    for (const struct snapshot_item *it; (it = snapshot_next(&cursor));) {
        if (!c->json && json_array_size(all) == 0)
            printf("%-24s  %-25s  %s\n", "NAME", "CREATED", "EXPIRES");
        if (!c->json)
            print_item(it);
        json_array_append_new(all, item_json(it, cursor.res.dir));
    }
    status = asked(c->cli, dir, cursor.status);
    if (status == 0 && c->json)
        json_print(json_incref(all));
    else if (status == 0 && json_array_size(all) == 0)
        printf("%s has no snapshots\n", cli_quote(dir));
    json_decref(all);
    close_fd(&cursor.fd);
    return status;
}

/* Reads one word such as "hourly=24" or "daily". Returns 0 or an exit status. */
static int read_interval(const struct cli *cli, const char *word, struct schedule *s)
{
    uint32_t *const numbers[] = {&s->hourly, &s->daily, &s->weekly, &s->monthly};
    size_t n = strcspn(word, "=");
    bool all = !word[n] || !word[n + 1] || strcmp(word + n + 1, "all") == 0;
    uint64_t kept = all ? 0 : parse_number(word + n + 1).value;
    unsigned i = 0;

    while (i < 4 && (strlen(every[i]) != n || strncmp(every[i], word, n) != 0))
        i++;
    if (i == 4)
        return cli_usage_error(cli, "invalid schedule %s: expected hourly=N, daily=N, weekly=N, monthly=N, lock=TIME, or just off",
                               cli_quote(word));
    if (*numbers[i])
        return cli_usage_error(cli, "%s is given twice", every[i]);
    if (!all && (kept == 0 || kept > 4095))
        return cli_usage_error(cli, "invalid schedule %s: the number of snapshots to keep must be 1 to 4095, or all; leave out an interval "
                                    "to disable it", cli_quote(word));
    *numbers[i] = all ? SCHEDULE_ALL : (uint32_t)kept;
    return 0;
}

static int read_word(const struct cli *cli, const char *word, struct snapshot_req *set)
{
    if (strncmp(word, "lock=", strlen("lock=")) != 0)
        return read_interval(cli, word, &set->schedule);
    if (set->has_lock)
        return cli_usage_error(cli, "lock is given twice");
    set->has_lock = true;
    return strcmp(word, "lock=off") == 0 ? 0 : snapshot_lock_read_period(cli, "lock", word + strlen("lock="), &set->lock);
}

/* The intervals are separate arguments, or separated by commas. */
static int read_schedule(struct cli *cli, struct snapshot_req *set)
{
    uint32_t n[4], sum = 0;
    int status = 0;

    if (cli->n_args == 2 && strcmp(cli->args[1], "off") == 0)
        return 0;
    for (int a = 1; a < cli->n_args && status == 0; a++) {
        char *copy = tc_strdup(cli->args[a]), *rest = copy;

        for (const char *word; status == 0 && (word = strsep(&rest, ","));)
            status = *word || word == copy ? read_word(cli, word, set) : 0;
        free(copy);
    }
    numbers_of(&set->schedule, n);
    if (status == 0 && set->has_lock && !(n[0] | n[1] | n[2] | n[3]))
        return cli_usage_error(cli, "give the whole schedule together with the lock, as in daily=14 lock=14d");
    for (unsigned i = 0; i < 4; i++)
        sum += n[i] == SCHEDULE_ALL ? 0 : n[i];
    if (status == 0 && sum > 4095)
        return cli_usage_error(cli, "this schedule would keep more than the 4095 snapshots that a cluster can have");
    return status;
}

static int schedule_ask(struct cli *cli, int fd, uint16_t type, const void *req, void *res)
{
    int r = mount_request(fd, type, req, res);

    return r == -TC_E_OPNOTSUPP ? tool_too_old(cli, "snapshots", cli->args[0]) : asked(cli, cli->args[0], r);
}

static int schedule_get(struct cli *cli, int fd, struct snapshot_list_res *res)
{
    return schedule_ask(cli, fd, MSG_SNAPSHOT_LIST, &(struct snapshot_list_req){.has_ctx = true}, res);
}

static int schedule_set(struct cli *cli, int fd, struct snapshot_req set)
{
    set.has_lock = false; /* A needless lock=off requires neither root nor a feature level. */
    return schedule_ask(cli, fd, MSG_SNAPSHOT, &set, &(struct entry_res){0});
}

static int schedule(struct context *c)
{
    const char *dir = c->cli->args[0];
    struct snapshot_req set = {.has_ctx = true, .name = wire_str_of(""), .has_schedule = true};
    struct snapshot_list_res res = {0};
    int fd, r = read_schedule(c->cli, &set);

    if (r)
        return r;
    if (snapshot_options.compliance && !set.lock.mode)
        return cli_usage_error(c->cli, "--compliance needs lock=TIME");
    fd = mount_dir_open(c->cli, dir, NULL);
    if (fd < 0)
        return CLI_FAILED;
    r = schedule_get(c->cli, fd, &res);
    if (r == 0 && c->cli->n_args > 1) {
        r = set.lock.mode || res.schedule.lock ? snapshot_schedule_locked(c->cli, fd, &set) : schedule_set(c->cli, fd, set);
        r = r ? r : schedule_get(c->cli, fd, &res);
    }
    (void)close(fd);
    if (r)
        return r;
    if (c->json)
        json_print(schedule_json(&res));
    else
        print_schedule(&res, dir);
    return 0;
}

/* ---- the command ---- */

static int check_dir(struct context *c)
{
    const char *dir = c->cli->args[0];
    struct stat st;

    if (!tool_on_mount(dir) || stat(dir, &st) < 0 || ino_is_view(st.st_ino) || !ino_share(st.st_ino))
        return 0;
    return cli_fail(c->cli, FAIL_OWN_KEYS, "%s is in a directory that has its own keys; such directories are excluded from snapshots",
                    cli_quote(dir));
}

static int check_dir_and_names(struct context *c)
{
    for (int i = 1; i < c->cli->n_args; i++) {
        if (strchr(c->cli->args[i], '/') || !c->cli->args[i][0])
            return cli_usage_error(c->cli, "a snapshot name must not be empty or contain '/'");
    }
    return check_dir(c);
}

static const struct cli_option options[] = {
    {.name = "all", .text = "show the snapshots of all users and directories", .flag = &whole_cluster},
    OPTION_DRY_RUN(&snapshot_options.dry_run),
    {.name = "walk", .text = "compare every directory instead of using the index of changes", .flag = &snapshot_options.walk},
    {.name = "allow", .value = "WHO", .text = "owners, root, or a list of users", .by_default = "owners",
     .string = &snapshot_options.allow},
    {.name = "per-user", .value = "N", .text = "snapshots per user", .by_default = "unlimited", .string = &snapshot_options.per_user},
    {.name = "reserve", .value = "N", .text = "snapshot numbers kept free for root", .by_default = "512",
     .string = &snapshot_options.reserve},
    {.name = "keep", .value = "DURATION", .text = "lock it for this long from now", .string = &snapshot_options.keep},
    {.name = "until", .value = "TIME", .text = "lock it until then (UTC by default)", .string = &snapshot_options.until},
    {.name = "compliance", .text = "let nobody shorten or remove the lock", .flag = &snapshot_options.compliance},
    {.name = "bypass-governance", .text = "shorten a governance lock, or change its mode", .flag = &snapshot_options.bypass_governance},
    {0},
};

/* The mount that DIR is on decides the cluster. */
#define THROUGH_MOUNT(check_) .tolerates = "servers", .needs = NEEDS_MOUNT, .check = (check_)

static const struct subcommand subcommands[] = {
    {"create", "DIR NAME", "take a snapshot of DIR", THROUGH_MOUNT(check_dir_and_names), .changes = true, .run = create},
    {"list", "DIR", "show the snapshots that contain DIR", THROUGH_MOUNT(check_dir), .run = list},
    {"list --all", "[DIR]", "show every snapshot of the cluster or below DIR, with its owner and space", "servers", .needs = NEEDS_MOUNT,
     .run = snapshot_list_all},
    {"diff", "DIR OLD NEW", "list what was added, removed, changed and renamed between two snapshots", "walk",
     THROUGH_MOUNT(check_dir_and_names), .run = snapshot_diff},
    {"restore", "DIR NAME", "roll DIR back in place, after saving its present state in a new snapshot", "dry-run servers",
     .needs = NEEDS_MOUNT, .check = check_dir_and_names, .changes = true, .run = snapshot_restore},
    {"remove", "DIR NAME", "delete a snapshot", THROUGH_MOUNT(check_dir_and_names), .changes = true,
     .run = remove_one},
    {"lock", "DIR NAME", "prevent the deletion of a snapshot for a time, or extend its lock", "keep until compliance bypass-governance",
     THROUGH_MOUNT(check_dir_and_names), .changes = true, .run = snapshot_lock},
    {"unlock", "DIR NAME", "remove a governance lock", THROUGH_MOUNT(check_dir_and_names), .changes = true, .run = snapshot_unlock},
    {"schedule", "DIR [hourly=N|daily=N|weekly=N|monthly=N|lock=TIME|off]...",
     "take snapshots regularly, and keep the newest N of each kind", "compliance",
     THROUGH_MOUNT(check_dir), .changes = true, .run = schedule},
    {"policy", "[DIR]", "show or set who may take snapshots, and how many", "allow per-user reserve servers", .needs = NEEDS_MOUNT,
     .changes = true, .run = snapshot_policy},
    {0},
};

const struct family snapshot_command = {
    .name = "snapshot",
    .brief = "create, list, compare, restore, lock, delete and schedule snapshots",
    .summary = "A snapshot is a read-only image of a directory tree at one point in time, found in DIR/.snapshots/NAME.",
    .examples = "tercet snapshot create /mnt/tercet/db before-upgrade\n"
                "tercet snapshot diff /mnt/tercet/home monday tuesday\n"
                "tercet snapshot restore --dry-run /mnt/tercet/db before-upgrade\n"
                "tercet snapshot schedule /mnt/tercet/home daily=7 weekly=4",
    .synonyms = "delete=remove rollback=restore",
    .options = options,
    .commands = subcommands,
};
