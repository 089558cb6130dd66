/* SPDX-License-Identifier: Apache-2.0 */
/* tercet lock: write-once directories, the retention and legal hold of files, and the policy for compliance mode (PROTOCOL 21). */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>

#include "cli/files/protection.h"
#include "common/host/tree_walk.h"

static struct {
    const char *keep, *until, *idle, *max;
    bool compliance, bypass, recursive;
} given;

enum { SHOW, SET, UNSET, LOCK, REMOVE, HOLD, RELEASE };

/* ---- output ---- */

static void print_directory(const struct retention_res *res)
{
    char keep[DURATION_TEXT], idle[DURATION_TEXT];
    const char *mode = retention_mode_name(res->tree_lock);

    (void)format_duration(res->keep_s, NS_PER_S, keep);
    if (!res->tree)
        printf("not write-once\n");
    else if ((res->tree_lock & RETAIN_OBJECT_LOCK) && mode)
        printf("S3 object lock; uploads are locked for %s in %s mode\n", keep, mode);
    else if (res->tree_lock & RETAIN_OBJECT_LOCK)
        printf("S3 object lock without a default retention\n");
    else if (mode)
        printf("write-once; files are locked for %s in %s mode once they are unchanged for %s\n", keep, mode,
               format_duration(res->idle_s, NS_PER_S, idle));
    else
        printf("new files are no longer locked; repeat `tercet lock unset` after the last lock has ended\n");
}

static void print_file(const struct retention_res *res)
{
    char until[TIME_TEXT];

    printf("%s", res->locked ? "locked" : "unlocked");
    if (res->lock & RETAIN_LEGAL_HOLD)
        printf("; legal hold");
    if (retention_mode_name(res->lock))
        printf("; %s retention %s %s", retention_mode_name(res->lock), res->locked ? "until" : "ended at",
               format_time(res->until, until));
    printf("\n");
}

static json_t *describe(const char *path, bool is_dir, const struct retention_res *res)
{
    if (is_dir)
        return json_pack("{s:o,s:b,s:b,s:s?,s:I,s:I}", "path", json_name(path), "write_once", (res->tree_lock & RETAIN_WRITE_ONCE) != 0,
                         "object_lock", (res->tree_lock & RETAIN_OBJECT_LOCK) != 0, "mode", retention_mode_name(res->tree_lock),
                         "keep_s", (json_int_t)res->keep_s, "idle_s", (json_int_t)res->idle_s);
    return json_pack("{s:o,s:b,s:b,s:s?,s:o}", "path", json_name(path), "locked", res->locked, "legal_hold",
                     (res->lock & RETAIN_LEGAL_HOLD) != 0, "mode", retention_mode_name(res->lock), "until",
                     res->until ? json_time(res->until) : json_null());
}

static int refused(const struct cli *cli, const char *path, int r)
{
    enum failure code;
    const char *why = retention_refusal(r, &code);

    return why ? cli_fail(cli, code, "%s: %s", cli_quote(path), why) : mount_report_error(cli, "locks", path, r);
}

/* ---- files and directories ---- */

struct job {
    const struct cli *cli;
    struct retention_req req; /* without an operation, it only shows */
    json_t *items;            /* NULL without --json */
};

/* Applies the command to @name in @dir, which the user knows as @path. Only an operand may be a symbolic link. */
static int apply(const struct job *job, int dir, const char *name, const char *path, bool is_dir)
{
    int fd = openat(dir, name, O_RDONLY | O_NONBLOCK | O_CLOEXEC | (dir == AT_FDCWD ? 0 : O_NOFOLLOW)), r;
    struct retention_res res;

    if (fd < 0)
        return cli_fail_on(job->cli, path, errno);
    if (!mount_has_fd(fd)) {
        close_fd(&fd);
        return mount_not_tercet(job->cli, path);
    }
    r = job->req.op ? mount_request(fd, MSG_RETENTION, &job->req, &res)
                    : mount_request(fd, MSG_RETENTION_GET, &(struct retention_get_req){.has_ctx = true}, &res);
    close_fd(&fd);
    if (r != 0)
        return refused(job->cli, path, r);
    if (job->items) {
        json_array_append_new(job->items, describe(path, is_dir, &res));
        return 0;
    }
    printf("%s: ", cli_quote(path));
    (is_dir ? print_directory : print_file)(&res);
    return 0;
}

/* Visits the regular files below the directory @top, in the same filesystem. */
static int visit_below(const struct job *job, const char *top)
{
    const bool wants_files = job->req.op != RETENTION_WRITE_ONCE;
    struct tree_walk w = {.enters_binds = true};
    struct walk_entry e;
    int status = walk_begin(&w, open(top, O_PATH | O_DIRECTORY | O_CLOEXEC), top);

    status = status < 0 ? cli_fail_on(job->cli, top, -status) : 0;
    for (enum walk_step step; (step = walk_step(&w, &e)) != WALK_END;) {
        char *path = e.name ? walk_path(&w, e.name) : tc_strdup(top);

        ASSERT(e.name || step == WALK_FAILED);
        if (step == WALK_FAILED && e.error != -EXDEV)
            status |= cli_fail_on(job->cli, path, -e.error);
        else if (step == WALK_FILE && e.is_regular && wants_files)
            status |= apply(job, walk_here(&w)->fd[LIVE], e.name, path, false);
        free(path);
    }
    walk_fini(&w);
    return status;
}

static int visit_all(const struct job *job, const char *path)
{
    const bool wants_dir = job->req.op == RETENTION_WRITE_ONCE;
    struct stat st;
    int status = 0;

    if (stat(path, &st) < 0 && lstat(path, &st) < 0)
        return cli_fail_on(job->cli, path, errno);
    if (S_ISREG(st.st_mode) && !wants_dir)
        return apply(job, AT_FDCWD, path, path, false);
    if (!S_ISDIR(st.st_mode))
        return cli_fail(job->cli, FAIL_REFUSED, "%s is not a %s", cli_quote(path), wants_dir ? "directory" : "regular file");
    if (wants_dir || !job->req.op)
        status = apply(job, AT_FDCWD, path, path, true);
    else if (!given.recursive)
        status = cli_fail(job->cli, FAIL_REFUSED, "%s is a directory; add --recursive", cli_quote(path));
    return given.recursive ? status | visit_below(job, path) : status;
}

/* Leaves @out alone if the option was not given. */
static int period_read(const struct cli *cli, const char *option, const char *text, uint64_t max_s, uint64_t *out)
{
    char longest[DURATION_TEXT];

    if (!text)
        return 0;
    if (cli_duration(cli, option, text, NS_PER_S, out) != 0)
        return CLI_USAGE;
    if (*out == 0 || *out > max_s)
        return cli_usage_error(cli, "%s must be between 1 second and %s", option, format_duration(max_s, NS_PER_S, longest));
    return 0;
}

static int request_read(const struct cli *cli, unsigned command, struct retention_req *out)
{
    static const uint32_t ops[] = {[SET] = RETENTION_WRITE_ONCE, [UNSET] = RETENTION_WRITE_ONCE, [LOCK] = RETENTION_SET,
                                   [REMOVE] = RETENTION_SET,     [HOLD] = RETENTION_HOLD,        [RELEASE] = RETENTION_RELEASE};

    *out = (struct retention_req){.has_ctx = true, .op = ops[command], .bypass_governance = given.bypass || command == RELEASE};
    if (period_read(cli, "--keep", given.keep, RETAIN_MAX_S, &out->keep_s) != 0 ||
        period_read(cli, "--idle", given.idle, WRITE_ONCE_IDLE_MAX_S, &out->idle_s) != 0 ||
        (given.until && cli_time(cli, "--until", given.until, CLI_TIME_END, &out->until) != 0))
        return CLI_USAGE;
    if (given.keep || given.until)
        out->mode = given.compliance ? RETAIN_COMPLIANCE : RETAIN_GOVERNANCE;
    else if (command == SET || (command == LOCK && (given.compliance || given.bypass)))
        return cli_usage_error(cli, "give the retention, as in --keep=30d");
    else if (command == LOCK)
        out->op = RETENTION_DEFAULT;
    return 0;
}

static int run(struct context *c)
{
    struct job job = {.cli = c->cli};
    int status = request_read(c->cli, c->command->op, &job.req);

    if (status)
        return status;
    job.items = c->json ? json_array() : NULL;
    for (int i = 0; i < c->cli->n_args; i++)
        status |= visit_all(&job, c->cli->args[i]);
    if (job.items)
        json_print(json_pack("{s:b,s:o}", "ok", status == 0, "items", job.items));
    return status;
}

/* ---- the policy ---- */

static struct retention_policy policy;

static int policy_read(struct context *c)
{
    return given.max && strcmp(given.max, "off") == 0 ? 0 : period_read(c->cli, "--max", given.max, RETAIN_MAX_S, &policy.max_s);
}

static int policy_run(struct context *c)
{
    char longest[DURATION_TEXT];
    int r = given.max ? context_ask(c, &(struct leader_request){.type = MSG_RETENTION_POLICY, .body = &policy, AWAIT_LEVEL}, NULL)
                      : context_find_leader(c);

    if (r != 0)
        return given.max ? context_failed(c, "cannot change the lock policy", r) : r;
    if (!given.max)
        policy.max_s = context_leader(c)->locks.max_compliance_s;
    if (c->json)
        json_print(json_pack("{s:b,s:I}", "ok", true, "max_compliance_s", (json_int_t)policy.max_s));
    else if (policy.max_s)
        printf("Compliance mode is allowed for up to %s.\n", format_duration(policy.max_s, NS_PER_S, longest));
    else
        printf("Compliance mode is off.\n");
    if (given.max && !c->json)
        printf("Existing locks and default retentions are unchanged.\n");
    return 0;
}

static const struct cli_option options[] = {
    {.name = "keep", .value = "DURATION", .text = "the retention, such as 30d", .string = &given.keep, .excludes = "until"},
    {.name = "until", .value = "TIME", .text = "the end of the retention, such as 2030-12-31", .string = &given.until},
    {.name = "compliance", .text = "use compliance mode, in which nobody can shorten the retention", .flag = &given.compliance},
    {.name = "bypass-governance", .text = "shorten a retention in governance mode, or change its mode", .flag = &given.bypass},
    {.name = "idle", .value = "DURATION", .text = "lock a file once it is unchanged for this long", .by_default = "10min",
     .string = &given.idle},
    {.name = "recursive", .letter = 'r', .text = "include all files below a directory", .flag = &given.recursive},
    {.name = "max", .value = "DURATION", .text = "the longest retention in compliance mode, or off", .string = &given.max},
    {0},
};

#define CHANGE(op_) .needs = NEEDS_MOUNT, .changes = true, .run = run, .op = (op_)

static const struct subcommand subcommands[] = {
    {"set", "DIR", "make a directory write-once, which locks its present and future files", "keep compliance idle", CHANGE(SET)},
    {"unset", "DIR", "stop locking the files of a directory; existing locks remain", CHANGE(UNSET)},
    {"file", "FILE...", "lock files now, or extend their retention; the default is that of their directory",
     "keep until compliance bypass-governance recursive", CHANGE(LOCK)},
    {"remove", "FILE...", "remove a retention in governance mode", "bypass-governance recursive", CHANGE(REMOVE)},
    {"hold", "FILE...", "place a legal hold, which locks files until it is released", "recursive", CHANGE(HOLD)},
    {"release", "FILE...", "release a legal hold", "recursive", CHANGE(RELEASE)},
    {"show", "PATH...", "show the lock of a file or the setting of a directory", "recursive", .needs = NEEDS_MOUNT, .run = run, .op = SHOW},
    {"policy", NULL, "show or set the longest retention in compliance mode", "max", .needs = NEEDS_CLUSTER, .changes = true,
     .check = policy_read, .run = policy_run},
    {0},
};

const struct family lock_command = {
    .name = "lock",
    .brief = "protect files against changes and deletion for a time",
    .summary = "A locked file cannot be changed, renamed or deleted, even by root. Files can be locked in write-once\n"
               "directories and in S3 buckets with object lock.",
    .notes = "Users can lock their own files with the default retention. Other changes need root outside a container, and\n"
             "set, unset, release and --bypass-governance also need a mount with the cluster key or a --governance key.\n"
             "The policy needs an admin key. The first use raises the feature level to 25, which ends the rollback to 0.3.0.",
    .examples = "tercet lock set /mnt/tercet/archive --keep=30d\n"
                "tercet lock /mnt/tercet/archive/monday.tar     # without waiting for ten minutes\n"
                "tercet lock show --recursive /mnt/tercet/archive\n"
                "tercet lock policy --max=90d                   # allow --compliance",
    .by_default = "file",
    .options = options,
    .commands = subcommands,
};
