/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Starts and stops this host's daemons, and writes files for the setup commands. Where systemd runs, the daemons are its units. Elsewhere,
 * as in containers and network namespaces, they are background processes whose PID files and logs are in the state directory, and running
 * the same command again restarts them.
 *
 * Under systemd, starting and stopping also enable and disable the unit, except in setup_halt(). This file also finds and runs other
 * programs, replaces a file only if no other process has changed it, prints the result of --dry-run, and keeps the marker files that record
 * a new daemon's ID as provisional (setup.h).
 */
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/setup/setup.h"
#include "common/config/daemon.h"
#include "common/host/helpers.h"
#include "common/host/program.h"

#define START_S 120 /* generous, because a daemon may first have to replay a long log */
#define STOP_S 15

bool setup_systemd(const struct setup *s)
{
    return !s->no_systemd && access("/run/systemd/system", F_OK) == 0;
}

const char *setup_program(const char *name)
{
    static const char *const places[] = {"", "/../sbin", "/../lib/tercet"};
    char exe[PATH_MAX] = "";

    if (readlink("/proc/self/exe", exe, sizeof exe - 1) > 0)
        *strrchr(exe, '/') = 0;
    for (size_t i = 0; i < ARRAY_SIZE(places); i++) {
        const char *path = cli_keep(tc_asprintf("%s%s/%s", exe, places[i], name));

        if (access(path, X_OK) == 0)
            return path;
    }
    return name;
}

int setup_tercet(const struct setup *s, const char *const *words, bool quiet)
{
    const char *argv[8] = {setup_program("tercet")};
    size_t n = 1;

    for (; *words; words++) {
        ASSERT(n + 2 < ARRAY_SIZE(argv));
        argv[n++] = *words;
    }
    argv[n] = cli_keep(tc_asprintf("--config=%s", s->conf));
    return program_run(argv, quiet);
}

static const char *file_of(const struct setup *s, const char *kind, uint32_t id, const char *end)
{
    return cli_keep(tc_asprintf("%s/run/%s-%" PRIu32 ".%s", s->state, kind, id, end));
}

int setup_write(const struct setup *s, const char *path, const char *was, const char *text)
{
    char why[600];
    int r = (strcmp(path, s->conf) == 0 ? config_text_commit : config_text_replace)(path, was, text, why, sizeof why);

    return r == -TC_E_AGAIN ? SETUP_AGAIN : r < 0 ? cli_fail(s->cli, failure_of(r), "%s", why) : 0;
}

int setup_mark(const struct setup *s, const char *kind, uint32_t id)
{
    return setup_marked(s, kind, id) ? 0 : setup_write(s, file_of(s, kind, id, "joining"), NULL, "");
}

void setup_unmark(const struct setup *s, const char *kind, uint32_t id)
{
    (void)unlink(file_of(s, kind, id, "joining"));
}

bool setup_marked(const struct setup *s, const char *kind, uint32_t id)
{
    return access(file_of(s, kind, id, "joining"), F_OK) == 0;
}

int setup_print_dry(const struct setup *s, const char *path, const char *text, const char *then)
{
    if (s->json)
        json_print(json_pack("{s:b,s:s,s:s,s:s}", "dry_run", 1, "file", path, "text", text, "then", then));
    else
        printf("%s would contain:\n\n%s\nThen %s.\n", cli_quote(path), text, then);
    return 0;
}

/* ---- without systemd ---- */

/* Returns the PID in the daemon's PID file if that process is still the daemon, and otherwise 0. */
static pid_t running(const struct setup *s, const char *kind, uint32_t id)
{
    const char *text = cli_keep(config_text_read(file_of(s, kind, id, "pid"))), *own = cli_keep(tc_asprintf("--id=%" PRIu32, id));
    long pid = text ? strtol(text, NULL, 10) : 0;
    const char *line = pid > 1 ? cli_keep(config_text_read(cli_keep(tc_asprintf("/proc/%ld/cmdline", pid)))) : NULL;

    if (!line || !strstr(line, cli_keep(tc_asprintf("tercet-%s", kind))))
        return 0;
    for (; *line; line += strlen(line) + 1) { /* The arguments are separated by NUL bytes. */
        if (strcmp(line, own) == 0)
            return (pid_t)pid;
    }
    return 0;
}

static int notify_socket(char name[64])
{
    struct sockaddr_un sa = {.sun_family = AF_UNIX};
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);

    snprintf(name, 64, "@tercet-setup-%d", (int)getpid());
    memcpy(sa.sun_path + 1, name + 1, strlen(name) - 1);
    if (fd >= 0 && bind(fd, (struct sockaddr *)&sa, (socklen_t)(offsetof(struct sockaddr_un, sun_path) + strlen(name))) < 0)
        close_fd(&fd);
    return fd;
}

/* Reports that a daemon exited during startup, with the last line that it logged. */
static int failed_start(const struct setup *s, const char *kind, uint32_t id, const char *log, off_t from)
{
    FILE *f = fopen(log, "re");
    char line[1024], last[1024] = "no error was logged";

    while (f && fseeko(f, from, SEEK_SET) == 0 && fgets(line, sizeof line, f)) {
        from = ftello(f);
        line[strcspn(line, "\n")] = 0;
        if (*line)
            strcpy(last, line);
    }
    if (f)
        (void)fclose(f);
    return cli_fail(s->cli, FAIL_SYSTEM, "tercet-%s --id=%" PRIu32 " failed to start: %s (log: %s). Fix that, then run this command again",
                    kind, id, last, cli_quote(log));
}

/* Waits for the daemon's readiness notification (sd_notify(3)) or its exit. */
static int await_ready(const struct setup *s, const char *kind, uint32_t id, pid_t pid, int fd, const char *log, off_t from)
{
    struct pollfd p = {.fd = fd, .events = POLLIN};

    for (int i = 0; i < START_S * 10; i++) {
        if (poll(&p, 1, 100) > 0)
            return 0;
        if (waitpid(pid, NULL, WNOHANG) == pid)
            return failed_start(s, kind, id, log, from);
    }
    return cli_fail(s->cli, FAIL_INCOMPLETE, "tercet-%s --id=%" PRIu32 " is running but still not ready after %d s; check %s, then run "
                    "this command again", kind, id, START_S, cli_quote(log));
}

/* Runs in the child, which writes the PID file itself, because this command may be killed at any time. */
static void become_daemon(const char *const *argv, const char *pid_file, int out)
{
    int null = open("/dev/null", O_RDONLY), to = open(pid_file, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0644);
    char text[32];
    int n = snprintf(text, sizeof text, "%d\n", (int)getpid());

    if (to < 0 || write(to, text, (size_t)n) != n)
        _exit(127);
    (void)setsid();
    (void)dup2(null, STDIN_FILENO);
    program_exec(argv, out, out);
}

static int start_plain(const struct setup *s, const char *kind, uint32_t id)
{
    const char *log = file_of(s, kind, id, "log"), *pid_file = file_of(s, kind, id, "pid");
    const char *const argv[] = {setup_program(cli_keep(tc_asprintf("tercet-%s", kind))),
                                cli_keep(tc_asprintf("--config=%s", s->conf)), cli_keep(tc_asprintf("--id=%" PRIu32, id)), NULL};
    char why[600], address[64];
    int out, fd, status;
    struct stat st = {0};
    pid_t pid = -1;

    if (running(s, kind, id))
        return 0;
    if (daemon_make_parents(log, why, sizeof why) < 0)
        return cli_fail(s->cli, FAIL_SYSTEM, "%s", why);
    fd = notify_socket(address);
    out = fd < 0 ? -1 : open(log, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0640);
    (void)setenv("NOTIFY_SOCKET", address, 1);
    fflush(NULL);
    if (out >= 0 && fstat(out, &st) == 0)
        pid = fork();
    if (pid == 0)
        become_daemon(argv, pid_file, out);
    if (pid < 0)
        status = cli_fail(s->cli, failure_of(errno), "cannot start the daemon: %s: %s", cli_quote(log), strerror(errno));
    else
        status = await_ready(s, kind, id, pid, fd, log, st.st_size);
    (void)unsetenv("NOTIFY_SOCKET");
    close_fd(&out);
    close_fd(&fd);
    return status;
}

static int stop_plain(const struct setup *s, const char *kind, uint32_t id)
{
    pid_t pid = running(s, kind, id);
    struct pollfd p = {.fd = pid ? (int)syscall(SYS_pidfd_open, pid, 0) : -1, .events = POLLIN};
    int status = 0;

    if (p.fd >= 0) {
        (void)kill(pid, SIGTERM);
        if (poll(&p, 1, STOP_S * 1000) != 1) /* The pidfd becomes readable after its ports are closed. */
            status = cli_fail(s->cli, FAIL_SYSTEM, "tercet-%s --id=%" PRIu32 " (pid %d) did not exit after SIGTERM", kind, id, (int)pid);
        (void)close(p.fd);
    }
    if (status == 0)
        (void)unlink(file_of(s, kind, id, "pid"));
    return status;
}

/* ---- with or without systemd ---- */

static int systemctl(const struct setup *s, const char *verb, const char *kind, uint32_t id)
{
    const char *unit = cli_keep(tc_asprintf("tercet-%s@%" PRIu32, kind, id));
    bool now = strcmp(verb, "stop") != 0;
    const char *const argv[] = {"systemctl", "--quiet", verb, now ? "--now" : unit, now ? unit : NULL, NULL};

    if (program_run(argv, false) == 0)
        return 0;
    return cli_fail(s->cli, FAIL_SYSTEM, "`systemctl %s%s %s` failed; check `journalctl -u %s -n 20`, then run this command again. If "
                    "Tercet's systemd units are not installed, use --no-systemd", verb, now ? " --now" : "", unit, unit);
}

int setup_start(const struct setup *s, const char *kind, uint32_t id)
{
    return setup_systemd(s) ? systemctl(s, "enable", kind, id) : start_plain(s, kind, id);
}

int setup_stop(const struct setup *s, const char *kind, uint32_t id)
{
    return setup_systemd(s) ? systemctl(s, "disable", kind, id) : stop_plain(s, kind, id);
}

int setup_halt(const struct setup *s, const char *kind, uint32_t id)
{
    return setup_systemd(s) ? systemctl(s, "stop", kind, id) : stop_plain(s, kind, id);
}

static int start_list(const struct setup *s, const char *kind, const struct config_node *list, uint32_t n)
{
    int status = 0;

    for (uint32_t i = 0; i < n && status == 0; i++)
        if (setup_endpoint_local(list[i].endpoint) && !setup_marked(s, kind, list[i].id))
            status = setup_start(s, kind, list[i].id);
    return status;
}

int setup_start_known(const struct setup *s)
{
    struct config *c = NULL;
    int status = s->dry ? 0 : setup_config(s, &c);

    if (!c)
        return status;
    status = start_list(s, "meta", c->metas, c->n_metas);
    if (status == 0)
        status = start_list(s, "storage", c->storages, c->n_storages);
    config_free(c);
    return status;
}
