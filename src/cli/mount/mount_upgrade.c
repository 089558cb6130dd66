/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet mount --upgrade: replaces the daemon of one mount, or with --all of every mount, with the installed version, while the mount stays
 * in use (docs/internals/FUSE.md, section 7). The request is made from a child process, so that a mount that does not respond blocks the
 * command for at most a minute. The command then reports which version serves the mount, and fails if the replacement did not succeed.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>

#include "cli/mount/mount_daemon.h"
#include "cli/mount/mount_table.h"
#include "common/base/build.h"
#include "common/host/mountinfo.h"
#include "control/control.h"

#define WAIT_NS (60 * NS_PER_S)
#define ATTEMPTS 3

/* What the child has found, in memory that it shares with the parent. Only the parent prints, so that --json collects everything. */
struct outcome {
    const char *dir;
    bool dry_run;
    struct tercet_about before, after;
    int open_error, replace_error, after_error;
};

static void upgrade(struct outcome *o)
{
    int fd = open(o->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (fd < 0)
        o->open_error = errno;
    else if (ioctl(fd, TERCET_IOC_ABOUT, &o->before) != 0)
        o->replace_error = EOPNOTSUPP;
    else if (!o->dry_run && ioctl(fd, TERCET_IOC_REPLACE) != 0)
        o->replace_error = errno;
    if (fd >= 0 && o->replace_error != EOPNOTSUPP && ioctl(fd, TERCET_IOC_ABOUT, &o->after) != 0)
        o->after_error = errno;
}

/* The supervisor of ae601a4 can mistake a daemon whose threads are slow to exit for one that crashed, and restart the old program. */
static bool old_program_restarted(const struct outcome *o)
{
    return !o->dry_run && !o->after_error && o->replace_error != ENOEXEC && o->after.generation > o->before.generation &&
           !o->after.went_back && strcmp(o->after.version, UNNUMBERED_VERSION) == 0;
}

static int report(const struct cli *cli, const char *dir, const struct outcome *o)
{
    int error = o->replace_error;

    if (o->open_error)
        return cli_fail_on(cli, dir, o->open_error);
    if (error == EOPNOTSUPP)
        return cli_fail(cli, FAIL_TOO_OLD, "%s: this mount cannot be upgraded while in use; remount it with `tercet umount %s && mount %s`",
                        cli_quote(dir), cli_quote(dir), cli_quote(dir));
    if (o->dry_run) {
        printf("The daemon of %s (version %s) would be replaced with the installed version.\n", cli_quote(dir), o->before.version);
        return CLI_OK;
    }
    if (o->after_error)
        return cli_fail(cli, FAIL_SYSTEM, "%s: the mount failed during the upgrade (%s); see its log", cli_quote(dir),
                        strerror(o->after_error));
    if (o->after.generation == o->before.generation && error != ENOEXEC)
        return cli_fail(cli, failure_of(error), "cannot upgrade %s: %s; nothing was changed", cli_quote(dir),
                        error == EPERM ? "only root or the user who mounted it can do that"
                                       : "some written data could not be saved (see the mount's log, and try again)");
    if (error == ENOEXEC || o->after.went_back)
        return cli_fail(cli, FAIL_TOO_OLD, "%s: the installed version cannot take over this mount, so version %s continues to serve it; "
                        "see the mount's log", cli_quote(dir), o->after.version);
    if (old_program_restarted(o))
        return cli_fail(cli, FAIL_AGAIN, "%s is still served by version %s; see the mount's log, and run this command again",
                        cli_quote(dir), o->after.version);
    printf("%s is now served by version %s (previously %s).\n", cli_quote(dir), o->after.version, o->before.version);
    return CLI_OK;
}

static int upgrade_in_child(void *arg)
{
    struct outcome *o = arg;

    upgrade(o);
    for (int attempt = 1; attempt < ATTEMPTS && old_program_restarted(o); attempt++) {
        *o = (struct outcome){.dir = o->dir};
        upgrade(o);
    }
    return 0;
}

static int upgrade_one(const struct cli *cli, const char *dir)
{
    struct outcome *o = mmap(NULL, sizeof *o, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    int status;

    if (o == MAP_FAILED)
        return cli_fail_on(cli, dir, errno);
    *o = (struct outcome){.dir = dir, .dry_run = cli_given(cli, "dry-run")};
    status = process_run(upgrade_in_child, o, monotonic_ns() + WAIT_NS);
    if (status < 0)
        status = cli_fail(cli, FAIL_UNREACHABLE, "%s does not respond, possibly because the servers are down%s", cli_quote(dir),
                          o->dry_run ? "" : "; it will be upgraded once it responds");
    else if (status > 0)
        status = cli_fail(cli, FAIL_AGAIN, "%s: the upgrade was interrupted; run this command again", cli_quote(dir));
    else
        status = report(cli, dir, o);
    (void)munmap(o, sizeof *o);
    return status;
}

static int upgrade_all(const struct cli *cli)
{
    FILE *f = fopen("/proc/self/mountinfo", "re");
    struct mountinfo m;
    char(*seen)[sizeof m.dev] = NULL;
    int status = CLI_OK, one;
    size_t n = 0;

    if (!f)
        return cli_fail(cli, failure_of(errno), "cannot read /proc/self/mountinfo: %s", strerror(errno));
    while (mountinfo_next(f, &m)) {
        bool skip = strcmp(m.type, "fuse.tercet") != 0;

        for (size_t i = 0; i < n && !skip; i++)
            skip = strcmp(seen[i], m.dev) == 0; /* another mount point of the same filesystem */
        if (skip)
            continue;
        seen = tc_realloc(seen, (n + 1) * sizeof *seen);
        memcpy(seen[n++], m.dev, sizeof m.dev);
        one = upgrade_one(cli, m.dir);
        status = MAX(status, one);
    }
    (void)fclose(f);
    free(seen);
    if (n == 0)
        printf("No Tercet filesystem is mounted.\n");
    return status;
}

int mounts_upgrade(const struct cli *cli, const char *dir)
{
    struct mountinfo m;

    if (!dir)
        return upgrade_all(cli);
    if (mounts_find(dir, &m) < 0)
        return cli_fail(cli, FAIL_NOT_TERCET, "%s is not a Tercet mount point", cli_quote(dir));
    return upgrade_one(cli, m.dir);
}
