/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet snapshot create|remove DIR NAME: by the directory `.snapshots` of a mounted DIR. So whoever may make and remove names there
 * may do it here. Lists and schedules are asked of the mount, too.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/schedule.h"
#include "data.h"
#include "mount_ask.h"

static char *path_of(const char *dir, const char *name)
{
    size_t n = strlen(dir) + strlen(name) + sizeof("/" SNAPSHOTS_NAME "/");
    char *path = tc_malloc(n);

    snprintf(path, n, "%s/" SNAPSHOTS_NAME "%s%s", dir, *name ? "/" : "", name);
    return path;
}

static int failed(struct cli *cli, const char *dir, const char *name, int err)
{
    switch (err) {
    case EOPNOTSUPP:
        return tool_too_old(cli, "snapshots", dir);
    case EBUSY:
        return cli_failed(cli, "%s: a mount did not give up in time what it writes there. Try again; see tercet status", dir);
    case EEXIST:
        return cli_failed(cli, "%s has a snapshot '%s' already", dir, name);
    case EMLINK:
        return cli_failed(cli, "this cluster has 4095 snapshots, which is the limit: remove some first");
    case ENOENT:
        return cli_failed(cli, "%s has no snapshot '%s' of its own; see tercet snapshot list %s", dir, name, dir);
    default:
        return cli_failed(cli, "%s, snapshot '%s': %s", dir, name, strerror(err));
    }
}

static int create(struct cli *cli, const char *dir, const char *name, bool json)
{
    char *path = path_of(dir, name);
    struct timespec a, b;
    unsigned long long ms;
    int r;

    clock_gettime(CLOCK_MONOTONIC, &a);
    r = mkdir(path, 0777) < 0 ? failed(cli, dir, name, errno == ENOENT && access(dir, F_OK) == 0 ? EOPNOTSUPP : errno) : 0;
    clock_gettime(CLOCK_MONOTONIC, &b);
    ms = (unsigned long long)((b.tv_sec - a.tv_sec) * 1000 + (b.tv_nsec - a.tv_nsec) / 1000000);
    if (r == 0 && json) {
        json_t *o = json_pack("{s:s, s:s, s:I}", "name", name, "path", path, "ms", (json_int_t)ms);

        json_dumpf(o, stdout, JSON_INDENT(2));
        putchar('\n');
        json_decref(o);
    } else if (r == 0) {
        printf("%s made in %llu ms\n", path, ms);
    }
    free(path);
    return r;
}

static int remove_one(struct cli *cli, const char *dir, const char *name)
{
    char *path = path_of(dir, name);
    int r = rmdir(path) < 0 ? failed(cli, dir, name, errno) : 0;

    free(path);
    return r;
}

/* ---- lists and schedules ---- */

static const char *const every[] = {"hourly", "daily", "weekly", "monthly"}; /* enum every */

static const char *utc(uint64_t ns, char out[32])
{
    time_t at = (time_t)(ns / NS_PER_S);
    struct tm tm;

    (void)strftime(out, 32, "%Y-%m-%d %H:%M", gmtime_r(&at, &tm));
    return out;
}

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
    return o;
}

static void print_schedule(const struct snapshot_list_res *res, const char *dir)
{
    const char *sep = "; keeps";
    char at[32];
    uint32_t n[4];

    if (!res->has_schedule) {
        printf("%s: no snapshots are made from time to time\n", dir);
        return;
    }
    printf("%s: next at %s UTC", dir, utc(res->next, at));
    numbers_of(&res->schedule, n);
    for (unsigned i = 0; i < 4; i++) {
        if (n[i] == SCHEDULE_ALL)
            printf("%s all %s", sep, every[i]);
        else if (n[i])
            printf("%s %u %s", sep, n[i], every[i]);
        sep = n[i] ? "," : sep;
    }
    putchar('\n');
}

static void print_item(const struct snapshot_item *it)
{
    char made[32], until[32];

    for (uint32_t i = 0; i < it->name.n; i++) /* names may move a terminal */
        putchar((unsigned char)it->name.p[i] < 32 || it->name.p[i] == 127 ? '?' : it->name.p[i]);
    printf("%*s  %s  ", it->name.n < 24 ? (int)(24 - it->name.n) : 0, "", utc(it->made, made));
    if (it->until)
        printf("%s (%s)\n", utc(it->until, until), every[it->every & 3]);
    else
        puts(it->scheduled ? "stays" : "removed by hand");
}

static json_t *item_json(const struct snapshot_item *it, uint64_t dir)
{
    char *name = text_to_utf8(it->name.p, it->name.n);
    json_t *o = json_pack("{s:s, s:f, s:b, s:b}", "name", name, "made", (double)it->made / 1e9, "scheduled", it->scheduled, "own",
                          it->dir == dir);

    if (it->until)
        json_object_set_new(o, "until", json_real((double)it->until / 1e9));
    free(name);
    return o;
}

static int asked(const struct mount_ask *q, const char *dir, int r)
{
    switch (r) {
    case 0:
        return 0;
    case -TC_E_PERM:
        return cli_failed(q->cli, "%s: only its owner and root may say when snapshots are made", dir);
    case -TC_E_ROFS:
        return cli_failed(q->cli, "%s is in a snapshot. Name the directory itself", dir);
    case -TC_E_LIMIT:
        return cli_failed(q->cli, "1024 directories have a schedule, which is the limit: end some with tercet snapshot schedule DIR off");
    default:
        return mount_refused(q, dir, r);
    }
}

static int list(struct mount_ask *q, const char *dir, bool json)
{
    int fd = mount_open(q, dir), r;
    struct snapshot_list_req req = {.has_ctx = true};
    struct snapshot_list_res res = {0};
    json_t *names = json_array();
    bool any = false;

    do {
        r = fd < 0 ? CLI_FAILED : asked(q, dir, mount_ask(q, fd, MSG_SNAPSHOT_LIST, &req, &res));
        if (r)
            break;
        for (uint32_t i = 0; i < res.items.n; i++) {
            if (!any && !json)
                printf("%-24s  %-16s  %s\n", "NAME", "MADE (UTC)", "UNTIL (UTC)");
            any = true;
            if (json)
                json_array_append_new(names, item_json(&res.items.items[i], res.dir));
            else
                print_item(&res.items.items[i]);
            req.after = res.items.items[i].k;
        }
    } while (!res.eof);
    if (r == 0 && json) {
        json_dumpf(names, stdout, JSON_INDENT(2));
        putchar('\n');
    } else if (r == 0 && !any) {
        printf("%s has no snapshots\n", dir);
    }
    json_decref(names);
    if (fd >= 0)
        (void)close(fd);
    return r;
}

/* "hourly=24 daily" as a schedule; how often nothing is said of is not made. */
static int read_schedule(struct cli *cli, struct schedule *s)
{
    uint32_t *const numbers[] = {&s->hourly, &s->daily, &s->weekly, &s->monthly};
    uint64_t sum = 0;

    if (cli->n_args == 3 && strcmp(cli->args[2], "off") == 0)
        return 0;
    for (int a = 2; a < cli->n_args; a++) {
        const char *word = cli->args[a], *value = strchr(word, '=');
        size_t n = value ? (size_t)(value - word) : strlen(word);
        unsigned long kept = SCHEDULE_ALL;
        char *end = NULL;
        unsigned i = 0;

        while (i < 4 && (strlen(every[i]) != n || strncmp(every[i], word, n) != 0))
            i++;
        if (i == 4)
            return cli_usage_error(cli, "'%s' is none of hourly=N, daily=N, weekly=N, monthly=N, off", word);
        if (*numbers[i])
            return cli_usage_error(cli, "%s is there twice", every[i]);
        if (value && value[1])
            kept = strtoul(value + 1, &end, 10);
        if (end && (*end || value[1] < '0' || value[1] > '9' || kept > 4095))
            return cli_usage_error(cli, "'%s': a number is needed, 4095 at most. Without one all are kept", word);
        if (kept == 0)
            return cli_usage_error(cli, "'%s': leave out what is not to be made", word);
        sum += kept == SCHEDULE_ALL ? 0 : kept;
        *numbers[i] = (uint32_t)kept;
    }
    return sum > 4095 ? cli_usage_error(cli, "a cluster has 4095 snapshots at most, and this would keep more") : 0;
}

static int schedule(struct cli *cli, struct mount_ask *q, const char *dir, bool json)
{
    struct snapshot_req set = {.has_ctx = true, .name = wire_str_of(""), .has_schedule = true};
    struct snapshot_list_req look = {.has_ctx = true};
    struct snapshot_list_res res = {0};
    struct entry_res none;
    int fd, r = read_schedule(cli, &set.schedule);

    if (r)
        return r;
    fd = mount_open(q, dir);
    if (fd < 0)
        return CLI_FAILED;
    if (cli->n_args > 2)
        r = mount_ask(q, fd, MSG_SNAPSHOT, &set, &none);
    if (r == 0)
        r = mount_ask(q, fd, MSG_SNAPSHOT_LIST, &look, &res);
    r = r == -TC_E_OPNOTSUPP ? tool_too_old(cli, "snapshots", dir) : asked(q, dir, r);
    (void)close(fd);
    if (r)
        return r;
    if (json) {
        json_t *o = schedule_json(&res);

        json_dumpf(o, stdout, JSON_INDENT(2));
        putchar('\n');
        json_decref(o);
    } else {
        print_schedule(&res, dir);
    }
    return 0;
}

static int run(struct cli *cli, const char *verb, const char *dir, bool json)
{
    struct mount_ask *q;
    struct stat st;
    int r;

    if (stat(dir, &st) == 0 && ino_share(st.st_ino))
        return cli_failed(cli, "%s is in a directory with keys of its own, which snapshots leave out", dir);
    if (strcmp(verb, "create") == 0 || strcmp(verb, "remove") == 0) {
        if (cli->n_args != 3)
            return cli_usage_error(cli, "%s needs a directory and a name", verb);
        if (strchr(cli->args[2], '/') || !cli->args[2][0])
            return cli_usage_error(cli, "a name has no '/' and is not empty");
        return strcmp(verb, "create") == 0 ? create(cli, dir, cli->args[2], json) : remove_one(cli, dir, cli->args[2]);
    }
    if (strcmp(verb, "list") == 0 && cli->n_args != 2)
        return cli_usage_error(cli, "list needs one directory");
    q = tc_calloc(1, sizeof *q);
    q->cli = cli;
    q->what = "schedule of snapshots";
    r = strcmp(verb, "list") == 0 ? list(q, dir, json) : schedule(cli, q, dir, json);
    wire_arena_fini(&q->a);
    free(q);
    return r;
}

int cmd_snapshot(int argc, char **argv)
{
    static const char *const verbs[] = {"create", "list", "remove", "schedule"};
    bool json = false;
    const struct cli_option options[] = {OPTION_JSON(&json), {0}};
    struct cli cli = {
        .program = "tercet snapshot",
        .synopsis = "[--json] create DIR NAME | list DIR | remove DIR NAME | schedule DIR [KIND=N... | off]",
        .summary = "Keeps a directory, with all that is below it, as it is now: for all mounts at the same moment.\n"
                   "It is in DIR/.snapshots/NAME, where nothing can be changed. mkdir and rmdir there do the same.\n"
                   "  schedule  makes them from time to time: hourly=24 daily=14 weekly=8 monthly=12. The newest N\n"
                   "            of each KIND are kept, without =N all. off ends it and keeps what there is",
        .options = options,
        .config = true,
    };
    int status = 0;

    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args < 2)
        return cli_usage_error(&cli, "create, list, remove or schedule, and a directory, are needed; see --help");
    for (size_t i = 0; i < ARRAY_SIZE(verbs); i++) {
        if (strcmp(cli.args[0], verbs[i]) == 0)
            return run(&cli, verbs[i], cli.args[1], json);
    }
    return cli_usage_error(&cli, "'%s' is none of create, list, remove, schedule", cli.args[0]);
}
