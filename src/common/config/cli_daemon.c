/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Startup code that the main() of every daemon shares. It sets up the allocator and logging, ignores SIGPIPE, raises and checks the limit
 * on open files, warns about doubtful settings, and creates the event loop.
 *
 * It also restarts a daemon by executing it again in the same process. After such a restart because of a full disk, the daemon waits here
 * until there is enough free space ("room"). The declarations are in cli.h.
 */
#include <errno.h>
#include <limits.h>
#include <malloc.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "common/config/budget.h"
#include "common/config/cli.h"
#include "common/env/os_env.h"
#include "common/env/os_step.h"
#include "common/store/space_reserve.h"

#define FILES_WANTED 65536
#define MMAP_THRESHOLD (32 << 20)

int cli_daemon_env(const struct cli *c, const struct config *config, struct env **ret_env)
{
    struct rlimit files;
    int r;

    (void)signal(SIGPIPE, SIG_IGN);
    /* Buffers of up to 1 MiB are allocated and freed constantly. Using mmap() for them would cause page faults every time. */
    (void)mallopt(M_MMAP_THRESHOLD, MMAP_THRESHOLD);
    (void)mallopt(M_TRIM_THRESHOLD, 2 * MMAP_THRESHOLD);
    /*
     * A server's loop moves between threads (os_env_allow_inline_jobs), and memory freed in one arena is never reused by another.
     * With several arenas, each of them would grow to the size of the whole working set.
     */
    (void)mallopt(M_ARENA_MAX, c->server ? 1 : 4);
    if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur < FILES_WANTED) {
        files.rlim_cur = MIN(files.rlim_max, (rlim_t)FILES_WANTED);
        (void)setrlimit(RLIMIT_NOFILE, &files); /* A small cluster works with a lower limit. */
    }
    log_setup(config ? (enum log_level)config->log.level : LOG_LEVEL_INFO, 2);
    if (config && config->notes)
        LOG_WARN("config", "the configuration may not be interpreted as intended", "notes=\"%s\"", config->notes);
    if (c->server && config && config->limits.memory_max < BUDGET_MIN)
        LOG_WARN("config", "memory_max is below the minimum that a server needs; the minimum applies instead",
                 "memory_max=%llu minimum=%llu", (unsigned long long)config->limits.memory_max, (unsigned long long)BUDGET_MIN);
    r = os_env_new(NULL, ret_env);
    if (r == 0)
        os_env_measure_steps(*ret_env);
    return r;
}

bool cli_files(const struct cli *c, uint32_t *ret_files, int *ret_status)
{
    struct rlimit files;

    *ret_files = FILES_WANTED;
    if (getrlimit(RLIMIT_NOFILE, &files) < 0)
        return true;
    *ret_files = (uint32_t)MIN(files.rlim_cur, (rlim_t)FILES_WANTED);
    if (*ret_files >= CLI_FILES_MIN)
        return true;
    *ret_status = cli_failed(c, "the limit on open files is %u, but at least %d are needed; raise it with ulimit -n, or with "
                             "LimitNOFILE= in the systemd unit", *ret_files, CLI_FILES_MIN);
    return false;
}

#define ROOM_VARIABLE "TERCET_AWAIT_ROOM"

/* Whether @dir has enough free space to start. The reserved space counts, because it is meant for this too. */
static bool room(const char *dir)
{
    uint64_t total, avail;

    if (vfs_space(vfs_posix(), dir, &total, &avail) < 0)
        return true; /* Opening the directory will report the error. */
    return avail + space_reserve_held(vfs_posix(), dir) >= space_reserve_size(total) / 4;
}

int cli_again(const struct cli *c, const char *why)
{
    sigset_t none;

    LOG_WARN("main", "restarting", "why=\"%s\"", why);
    (void)sigemptyset(&none);
    (void)sigprocmask(SIG_SETMASK, &none, NULL);
    (void)execv("/proc/self/exe", c->argv);
    return cli_failed(c, "cannot restart: %s", strerror(errno));
}

int cli_again_with_room(const struct cli *c, const char *dir)
{
    LOG_ERR("main", "the disk is full; stopping until there is free space", "dir=%s", dir);
    (void)setenv(ROOM_VARIABLE, "1", 1);
    return cli_again(c, "disk full");
}

void cli_await_room_for(const char *dir, unsigned seconds)
{
    if (!getenv(ROOM_VARIABLE))
        return;
    (void)unsetenv(ROOM_VARIABLE);
    do
        (void)sleep(1);
    while (!room(dir) && --seconds > 0);
}

void cli_await_room(const char *dir)
{
    cli_await_room_for(dir, UINT_MAX);
}
