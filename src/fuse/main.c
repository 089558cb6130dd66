/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet-fuse: one mount. Opens a session with the cluster, then mounts; ends when it is unmounted, or when
 * told to (SIGTERM, SIGINT): flush, unmount, leave.
 *
 *   OPENING ──session──► mounted           With wait=forever only, as at a boot where clients are up before servers:
 *      └──PATIENCE_NS──► mounted, requests wait (presession.c) ──session──► they are handled
 *                                                         └──refused──► asked again every AGAIN_NS
 *
 * The process that is started becomes the supervisor (supervise.c), and its child this daemon. One that follows another finds the
 * mount, and requests that wait.
 */
#include "fuse/dentries/dentry_expiry.h"
#include "fuse/fuse_internal.h"

#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/server_tracker.h"
#include "client/unsaved.h"
#include "common/auth/own_key.h"
#include "common/base/build.h"
#include "common/base/log.h"
#include "common/config/cli.h"
#include "common/host/takeover_memory.h"
#include "common/wire/messages/clients.h"
#include "fuse/accounting.h"
#include "fuse/pages/bulk_reply.h"
#include "fuse/server_probe.h"
#include "fuse/takeover/holder.h"
#include "fuse/host_setup.h"
#include "fuse/caller/idmap.h"
#include "fuse/options.h"
#include "fuse/pages/page_writeback.h"
#include "fuse/takeover/supervise.h"
#include "fuse/takeover/mount_record.h"
#include "fuse/caller/write_origin.h"

/* Flushing and giving back leases at the end; then the process goes. One that was unmounted stays while there is data to write. */
#define SHUTDOWN_MS 30000
#define LEAVE_CHECK_MS 2000 /* between checks of whether it is still worth waiting */
#define LEAVE_SILENCE_NS (5 * NS_PER_S) /* It outlasts an election, because an unclosed session delays other clients until it expires. */
/* So long a mount waits for servers before it is there without them. What is wrong with it (no such directory) is
 * mostly known by then, and said by mount(8). */
#define PATIENCE_NS (2 * NS_PER_S)
#define KEY_CHECK_NS (900 * NS_PER_MS) /* in which another server may still accept a key that one has refused */
#define AGAIN_NS (2 * NS_PER_S)
/* Names are given to the kernel for 150 ms at most. */
#define NAMES_OUT_NS (160 * NS_PER_MS)
/* A request that kills daemons has done so by then. */
#define WELL_NS (100 * NS_PER_MS)

struct daemon {
    struct tc_mount mount;
    struct mount_options opt;
    struct cli *cli;
    struct config *config;
    char *config_path; /* absolute */
    struct supervisor_link keeper;
    bool follows; /* another daemon has served this mount */
    char *source; /* as shown by /proc/mounts */
    char **endpoints;
    unsigned n_endpoints;
    char *root;
    int ready_fd; /* to the waiting parent, -1: none */
    struct tc_client_config client;
    struct env_timer patience, again, well, key_check;
    struct env_timer look; /* who answers, a moment before it is to be told */
    struct server_probes *answers;
    struct server_tracker *tracker;
    uint64_t memory_max;
    bool mounted;
    bool told_to_leave; /* by a signal */
    bool leaving;
    uint64_t leave_by;  /* when SHUTDOWN_MS have passed */
    uint64_t heard_at;  /* when it began to leave, or has since found its session valid */
    uint64_t discarded; /* unsaved_discarded() when it began to leave */
    int exit_code;
};

/* Tell whoever started us in the background: it ends with @status, after @text on standard error if there is any. */
static void tell_parent(struct daemon *d, int status, const char *text)
{
    char *message;

    if (d->ready_fd < 0)
        return;
    message = tc_asprintf("%d%s", status, text);
    os_env_remove_fd(d->mount.env, d->ready_fd);
    if (write(d->ready_fd, message, strlen(message)) < 0)
        LOG_WARN("fuse", "cannot report the result to the mount command, which has exited");
    (void)close(d->ready_fd);
    d->ready_fd = -1;
    free(message);
}

static void fail_text(struct daemon *d, const char *text)
{
    if (d->ready_fd >= 0)
        tell_parent(d, CLI_FAILED, text);
    else
        (void)cli_failed(d->cli, "%s", text);
    d->exit_code = CLI_FAILED;
    os_env_stop(d->mount.env, CLI_FAILED);
}

static void fail(struct daemon *d, const char *what, int status)
{
    char *text = tc_asprintf("%s: %s", what, tc_strerror(status));

    fail_text(d, text);
    free(text);
}

/* The pages of mappings that were acknowledged before the session, and that the client has not received. */
static bool has_queued_writes(const struct daemon *d)
{
    const struct fuse_inode_io *io = d->mount.io;

    while (io && !io->queued)
        io = io->hh.next;
    return io != NULL;
}

static void report_losses(struct daemon *d, int status)
{
    struct unsaved lost;
    uint64_t discarded = unsaved_discarded(d->mount.client) - d->discarded;

    for (const struct fuse_inode_io *io = d->mount.io; io; io = io->hh.next) {
        if (io->queued)
            unsaved_add(d->mount.client, io->ino);
    }
    lost = unsaved_report(d->mount.client);
    if (lost.files || lost.operations) {
        LOG_ERR("fuse", "cannot flush buffered writes before exiting; they are lost", "files=%lu operations=%lu error=%s",
                (unsigned long)lost.files, (unsigned long)lost.operations, tc_error_name(status < 0 ? status : -TC_E_SHUTDOWN));
        d->exit_code = CLI_FAILED;
    }
    if (discarded) {
        LOG_ERR("fuse", "some buffered writes failed during the final flush; they are lost", "errors=%lu", (unsigned long)discarded);
        d->exit_code = CLI_FAILED;
    }
    if (unsaved_untold(d->mount.client)) {
        LOG_ERR("fuse", "written data was discarded, and no application has received the error; see the earlier messages", "files=%lu",
                (unsigned long)unsaved_untold(d->mount.client));
        d->exit_code = CLI_FAILED;
    }
    if (status < 0 && d->exit_code == CLI_OK)
        LOG_WARN("fuse", "all written data is durable, but the session cannot be closed; the metadata servers will expire it", "error=%s",
                 tc_error_name(status));
}

/* Once the servers have been silent for a while, only unwritten data is a reason to wait for them. */
static bool keeps_waiting(struct daemon *d)
{
    struct tc_client *c = d->mount.client;
    const bool unwritten = unsaved_exists(c) || has_queued_writes(d);
    const uint64_t now = env_now(d->mount.env);

    if (tc_client_is_heard(c))
        d->heard_at = now;
    if (now < d->leave_by) /* Without a root, the client has not adopted a previous daemon's data yet. */
        return unwritten || !d->mount.root || now < d->heard_at + LEAVE_SILENCE_NS || unsaved_is_arriving(c);
    if (!unwritten || d->told_to_leave || d->opt.wait_ms != UINT64_MAX)
        return false;
    LOG_WARN("fuse", "unmounted, but buffered writes cannot be flushed yet; waiting for the servers", "bytes=%lu",
             (unsigned long)tc_unsaved(c));
    d->leave_by = now + SHUTDOWN_MS * NS_PER_MS;
    return true;
}

static void left(void *arg, int status)
{
    struct daemon *d = arg;

    if (status == -TC_E_DEADLINE && keeps_waiting(d)) {
        tc_client_shutdown(d->mount.client, LEAVE_CHECK_MS, left, d);
        return;
    }
    report_losses(d, status);
    os_env_stop(d->mount.env, d->exit_code);
}

static void leave(struct daemon *d)
{
    if (d->leaving)
        return;
    d->leaving = true;
    if (!d->mount.client) {
        os_env_stop(d->mount.env, d->exit_code);
        return;
    }
    d->discarded = unsaved_discarded(d->mount.client);
    d->heard_at = env_now(d->mount.env);
    d->leave_by = d->heard_at + SHUTDOWN_MS * NS_PER_MS;
    tc_client_shutdown(d->mount.client, LEAVE_CHECK_MS, left, d);
}

static void on_unmounted(struct tc_mount *m)
{
    struct daemon *d = container_of(m, struct daemon, mount);

    LOG_INFO("fuse", "unmounted, flushing", "mount=%s", m->mountpoint);
    leave(d);
}

static void on_replace(struct tc_mount *m)
{
    LOG_INFO("fuse", "handing the mount over to a new daemon", "mount=%s", m->mountpoint);
    bulk_replies_finish(m, 0); /* The kernel may fail a request whose reply is cut off. */
    _exit(DAEMON_REPLACE);
}

static void on_signal(void *arg, int signo)
{
    struct daemon *d = arg;

    LOG_INFO("fuse", "shutdown requested", "signal=%d", signo);
    d->told_to_leave = true;
    leave(d);
}

/* The terminal, or the shell script, that started us is gone: nobody wants this mount. */
static void on_parent_gone(void *arg, short revents TC_UNUSED)
{
    struct daemon *d = arg;

    LOG_INFO("fuse", "the mount command was terminated; abandoning the mount");
    os_env_remove_fd(d->mount.env, d->ready_fd);
    leave(d);
}

static void fail_open(struct daemon *d, int status)
{
    char *what, *answers;

    if (status == -TC_E_PERM)
        own_key_refused(NULL);
    if (own_key_refusal()) {
        fail_text(d, own_key_refusal());
        return;
    }
    answers = d->answers ? server_probes_text(d->answers) : tc_strdup(d->source);

    switch (status) {
    case -TC_E_NOENT:
    case -TC_E_NOTDIR:
        what = tc_asprintf("directory '%s' in the cluster", d->root);
        break;
    case -TC_E_DEADLINE:
        what = tc_asprintf("cannot reach the metadata leader (%s)", answers);
        break;
    case -TC_E_LIMIT:
        what = tc_asprintf("the cluster already has %u clients; unmount some, or evict those that `tercet client list` shows as silent",
                           CLIENT_SESSIONS_MAX);
        break;
    default:
        what = tc_asprintf("cannot open a session; check that the source names a metadata server (source: %s)", d->source);
    }
    fail(d, what, status);
    free(what);
    free(answers);
}

static bool mount_now(struct daemon *d)
{
    char *options = d->mount.client && (tc_client_limits(d->mount.client) & KEY_NO_WRITE)
                        ? tc_asprintf("%s%sro", d->opt.kernel, d->opt.kernel[0] ? "," : "") : tc_strdup(d->opt.kernel);
    int status = mount_start(&d->mount, d->source, options);

    free(options);
    if (status < 0) {
        fail(d, "cannot mount (check that /dev/fuse exists and that you have permission to mount here)", status);
        return false;
    }
    d->mounted = true;
    supervisor_record(&d->keeper, d->mount.mountpoint);
    LOG_INFO("fuse", "mounted", "mount=%s source=%s version=%s commit=%s", d->mount.mountpoint, d->source, tc_version, tc_commit);
    if (own_key()->n == 0 && own_key_watched()) /* not asked for by key=none */
        LOG_WARN("fuse", "no key is configured; traffic is neither encrypted nor authenticated", "file=%s", own_key_path());
    return true;
}

/*
 * Waiting cannot help if the key is refused, unless the refusal came from another cluster that has taken over an old address. The refusal
 * can arrive at any time. If the filesystem has been mounted by then, unmounting it would expose the directory below to running services.
 */
static void on_key_check(struct env_timer *t)
{
    struct daemon *d = container_of(t, struct daemon, key_check);

    env_timer_set(d->mount.env, t, env_now(d->mount.env) + KEY_CHECK_NS);
    if (d->leaving || !own_key_refusal() || server_tracker_is_searching(d->tracker))
        return;
    if (!d->mounted) {
        fail_text(d, own_key_refusal());
        return;
    }
    if (d->mount.refused != EACCES)
        LOG_ERR("fuse", "the key is refused; access fails until it is replaced", "why=\"%s\"", own_key_refusal());
    presession_refuse(&d->mount, EACCES);
}

static void on_look(struct env_timer *t)
{
    struct daemon *d = container_of(t, struct daemon, look);

    if (d->mounted) { /* After a takeover, failing would unmount and discard the buffered writes. */
        if (!d->leaving)
            LOG_WARN("fuse", "the mount waits for its servers", "why=\"%s\"", own_key_refusal() ? own_key_refusal() : "no answer yet");
        return;
    }
    d->answers = server_probes_start(d->mount.env, (const char *const *)d->endpoints, d->n_endpoints);
}

static void on_patience(struct env_timer *t)
{
    struct daemon *d = container_of(t, struct daemon, patience);
    char *answers = server_probes_text(d->answers), *text;

    if (d->leaving || !mount_now(d)) {
        free(answers);
        return;
    }
    text = tc_asprintf("%s is mounted, but the metadata leader is not reachable yet (%s). Access blocks until it is; use 'tercet umount' "
                       "to give up, or -o wait=30s to set a timeout%s%s", d->mount.mountpoint, answers,
                       own_key_refusal() ? ". Authentication failed: " : "", own_key_refusal() ? own_key_refusal() : "");
    LOG_WARN("fuse", "the metadata leader is not reachable yet; requests block until it is", "members=\"%s\"", answers);
    tell_parent(d, CLI_OK, text);
    free(text);
    free(answers);
}

static void on_well(struct env_timer *t)
{
    supervisor_healthy(&container_of(t, struct daemon, well)->keeper);
}

static void open_client(struct daemon *d);

static void on_again(struct env_timer *t)
{
    struct daemon *d = container_of(t, struct daemon, again);

    if (d->leaving)
        return;
    invalidations_detach(&d->mount);
    tc_client_free(d->mount.client);
    d->mount.client = NULL;
    open_client(d);
}

static void on_servers_moved(void *arg, const char *const *servers, unsigned n, bool reconnect)
{
    struct daemon *d = arg;

    d->client.members = servers;
    d->client.n_members = n;
    if (!reconnect)
        return;
    own_key_refused("");
    env_timer_cancel(d->mount.env, &d->again);
    on_again(&d->again);
}

/* It is mounted already: the cluster may be formatted, or the directory made, any time. */
static void refused(struct daemon *d, int status)
{
    bool absent = status == -TC_E_NOENT || status == -TC_E_NOTDIR;

    if (absent && !d->mount.refused)
        LOG_ERR("fuse", "the mounted directory does not exist in the cluster; access fails until it is created", "directory=%s", d->root);
    /* With -o wait=30s a mount that is taken over does not wait for longer either. */
    presession_refuse(&d->mount, absent || (status == -TC_E_DEADLINE && d->follows) ? tc_error_to_errno(status) : 0);
    env_timer_set(d->mount.env, &d->again, env_now(d->mount.env) + AGAIN_NS);
}

static void on_root_known(void *arg TC_UNUSED, int status TC_UNUSED, const struct tc_entry *entry TC_UNUSED)
{
}

static void on_ready(void *arg, int status)
{
    struct daemon *d = arg;

    env_timer_cancel(d->mount.env, &d->patience);
    env_timer_cancel(d->mount.env, &d->look);
    if (status < 0) {
        if (d->mounted)
            refused(d, status);
        else
            fail_open(d, status);
        return;
    }
    env_timer_cancel(d->mount.env, &d->key_check);
    d->mount.root = tc_client_root(d->mount.client);
    /* During an outage, umount and systemd get the root's last known attributes, even if no application has used the mount yet. */
    (void)tc_getattr(d->mount.client, d->mount.root, on_root_known, NULL);
    if (d->mounted) {
        LOG_INFO("fuse", "connected to the metadata cluster", "mount=%s", d->mount.mountpoint);
        mount_opened(&d->mount);
        env_timer_set(d->mount.env, &d->well, env_now(d->mount.env) + WELL_NS);
    } else if (mount_now(d)) {
        tell_parent(d, CLI_OK, "");
    }
}

static void open_client(struct daemon *d)
{
    int r;

    d->client.generation = MAX(d->mount.kept->generation, 1u); /* It is 0 until the mount exists. */
    r = tc_client_open(d->mount.env, &d->client, on_ready, d, &d->mount.client);
    if (r < 0)
        fail(d, "cannot start", r);
    else
        accounting_attach(&d->mount);
}

/* When to look who answers, and when to be there without them. */
static void start_timers(struct daemon *d)
{
    uint64_t now = env_now(d->mount.env), wait = d->opt.wait_ms == UINT64_MAX ? PATIENCE_NS : d->opt.wait_ms * NS_PER_MS;

    d->look.fn = on_look;
    d->patience.fn = on_patience;
    d->key_check.fn = on_key_check;
    d->again.fn = on_again;
    d->well.fn = on_well;
    env_timer_set(d->mount.env, &d->look, now + wait - MIN(wait / 2, NS_PER_S));
    if (!d->follows) /* After a takeover, applications keep waiting, as they do if the key of a running mount is revoked. */
        env_timer_set(d->mount.env, &d->key_check, now + KEY_CHECK_NS);
    if (d->opt.wait_ms == UINT64_MAX && !d->mounted)
        env_timer_set(d->mount.env, &d->patience, now + PATIENCE_NS);
    if (d->ready_fd >= 0)
        os_env_add_fd(d->mount.env, d->ready_fd, 0, on_parent_gone, d);
}

/* "m1,m2:/dir", or the members of the configuration. */
static int find_members(struct daemon *d, const char *spec)
{
    const char *dir = spec ? strstr(spec, ":/") : NULL;
    int n;

    if (!spec && !d->config) {
        d->n_endpoints = 0; /* of those that the mount was made with */
        d->endpoints = tc_calloc(sizeof(d->mount.kept->members), sizeof(char *));
        for (char *rest = d->mount.kept->members, *word; (word = strsep(&rest, ",")) && *word;)
            d->endpoints[d->n_endpoints++] = tc_strdup(word);
        d->root = tc_strdup("/");
        d->source = tc_strdup("tercet");
        return 0;
    }
    if (!spec) {
        d->n_endpoints = d->config->n_metas;
        d->endpoints = tc_calloc(d->n_endpoints, sizeof(char *));
        for (unsigned i = 0; i < d->n_endpoints; i++)
            d->endpoints[i] = tc_strdup(d->config->metas[i].endpoint);
        d->root = tc_strdup("/");
        d->source = tc_strdup("tercet");
        return 0;
    }
    for (const char *next = dir; next; next = strstr(next + 1, ":/"))
        dir = next;
    if (!dir)
        return cli_usage_error(d->cli, "source '%s' is not of the form host1,host2:/directory", spec);
    d->source = tc_strdup(spec);
    d->root = tc_strdup(dir + 1);
    d->source[dir - spec] = 0;
    n = config_parse_servers(d->source, &d->endpoints);
    d->source[dir - spec] = ':';
    if (n <= 0)
        return cli_usage_error(d->cli, "source '%s' names no servers", spec);
    d->n_endpoints = (unsigned)n;
    return 0;
}

/* A mount that names its servers takes only this setting from the host's configuration, and does not depend on that file. */
static uint64_t memory_limit(const struct daemon *d)
{
    struct config *config = NULL;
    uint64_t limit;
    char err[1024];

    if (d->config)
        return d->config->limits.client_memory_max;
    if (access(d->cli->config_path, R_OK) != 0)
        return TC_MEMORY_DEFAULT;
    if (config_load(d->cli->config_path, &config, err, sizeof err) < 0) {
        cli_note(d->cli, "warning: using the default client_memory_max because the configuration is invalid: %s", err);
        return TC_MEMORY_DEFAULT;
    }
    limit = config->limits.client_memory_max;
    config_free(config);
    return limit;
}

static int check_mountpoint(struct daemon *d, const char *path)
{
    struct stat st;

    d->mount.mountpoint = realpath(path, NULL);
    host_detach_dead(d->mount.mountpoint ? d->mount.mountpoint : path);
    if (!d->mount.mountpoint)
        d->mount.mountpoint = realpath(path, NULL);
    if (!d->mount.mountpoint || stat(d->mount.mountpoint, &st) != 0)
        return cli_failed(d->cli, "mount point '%s': %s", path, tc_strerror(-errno));
    if (!S_ISDIR(st.st_mode))
        return cli_failed(d->cli, "mount point '%s' is not a directory", path);
    return 0;
}

/* Fork; the parent waits for the child's word. Returns in the child only, or with an exit status. */
static int go_background(struct daemon *d)
{
    int fds[2];
    char text[4096];
    size_t used = 0;
    ssize_t n;
    pid_t pid;

    if (pipe2(fds, O_CLOEXEC) != 0)
        return cli_failed(d->cli, "pipe: %s", tc_strerror(-errno));
    pid = fork();
    if (pid < 0)
        return cli_failed(d->cli, "fork: %s", tc_strerror(-errno));
    if (pid == 0) {
        (void)close(fds[0]);
        d->ready_fd = fds[1];
        (void)setsid();
        return -1;
    }
    (void)close(fds[1]);
    while (used < sizeof(text) - 1 && (n = read(fds[0], text + used, sizeof(text) - 1 - used)) > 0)
        used += (size_t)n;
    text[used] = 0;
    if (used == 0)
        return cli_failed(d->cli, "the mount daemon exited unexpectedly; see its log");
    if (text[1])
        (void)cli_failed(d->cli, "%s", text + 1);
    return text[0] - '0';
}

/* Before the fork: whoever starts us is told what is wrong with it. */
static int open_log(const struct daemon *d, const char *log_path, int *ret_fd)
{
    *ret_fd = open(log_path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
    if (*ret_fd < 0)
        return cli_failed(d->cli, "log '%s': %s", log_path, tc_strerror(-errno));
    return 0;
}

static void redirect_log(int fd)
{
    int null = open("/dev/null", O_RDONLY | O_CLOEXEC);

    if (null >= 0)
        (void)dup2(null, 0);
    (void)dup2(fd, 1);
    (void)dup2(fd, 2);
    (void)close(null);
    (void)close(fd);
}

static int write_pid_file(const struct daemon *d, const char *path)
{
    FILE *f = fopen(path, "we");

    if (!f || fprintf(f, "%d\n", (int)getpid()) < 0 || fclose(f) != 0)
        return cli_failed(d->cli, "pid file '%s': %s", path, tc_strerror(-errno));
    return 0;
}

/* Is a program waiting for us? */
static bool requests_in_flight(void *arg)
{
    const struct daemon *d = arg;

    return d->mount.ops;
}

static void take_over(struct daemon *d)
{
    int status;

    if (d->opt.fence_mount && d->mount.kept->want && !(d->mount.kept->want & FUSE_CAP_POSIX_LOCKS)) {
        LOG_ERR("fuse", "option fence=mount needs a new mount, because this one was made with locks=mount");
        _exit(DAEMON_REFUSES);
    }
    status = mount_take_over(&d->mount, d->source, d->opt.kernel);
    if (status < 0) {
        LOG_ERR("fuse", "this daemon cannot take over the mount", "mount=%s version=%s commit=%s error=%s", d->mount.mountpoint,
                tc_version, tc_commit, tc_error_name(status));
        _exit(DAEMON_REFUSES);
    }
    d->mounted = true;
    LOG_INFO("fuse", "took over the mount", "mount=%s version=%s commit=%s generation=%u", d->mount.mountpoint, tc_version, tc_commit,
             d->mount.kept->generation);
}

static int run(struct daemon *d)
{
    char host[256] = "?";
    char *name;
    unsigned n_stores = d->config ? d->config->n_storages : 0;
    const char **stores = tc_calloc(n_stores + 1, sizeof(*stores));
    int r;

    for (unsigned i = 0; i < n_stores; i++)
        stores[i] = d->config->storages[i].endpoint;
    (void)gethostname(host, sizeof(host) - 1);
    name = tc_asprintf("%s:%s", host, d->mount.mountpoint);
    d->client = (struct tc_client_config){
        .members = (const char *const *)d->endpoints,
        .n_members = d->n_endpoints,
        .stores = stores,
        .n_stores = n_stores,
        .name = name,
        .root = d->root,
        .snapdir = d->opt.snapdir,
        .zone = d->opt.zone,
        .wait_ms = d->opt.wait_ms,
        .memory_max = d->memory_max,
        .read_anywhere = d->opt.read_anywhere,
        .names = d->opt.names,
        .fence_on_lost_lock = d->opt.fence_mount,
        .invalidate_inode = invalidate_for_client,
        .write_back_pages = page_writeback_start,
        .invalidate_entry = invalidate_entry,
        .invalidate_entry_may_miss = !entry_notification_takes_lock(),
        .expire_entries = expire_entries,
        .update_size = size_update,
        .read_size = size_read,
        .await_calls = size_await_calls,
        .write_origin = write_origin,
        .arg = &d->mount,
    };
    os_env_set_workers(d->mount.env, d->opt.workers == WORKERS_AUTO ? os_env_usual_workers() : d->opt.workers, tc_worker_jobs(&d->client));
    os_env_set_window(d->mount.env, tc_send_window(&d->client));
    d->client.keep = d->mount.keep;
    d->client.resume_at = d->mount.kept->answered_at + NAMES_OUT_NS;
    d->mount.on_unmounted = on_unmounted;
    d->mount.on_replace = on_replace;
    os_env_busy_poll(d->mount.env, d->opt.busy_poll_us, requests_in_flight, d);
    os_env_on_signal(d->mount.env, SIGTERM, on_signal, d);
    os_env_on_signal(d->mount.env, SIGINT, on_signal, d);
    os_env_on_signal(d->mount.env, SIGHUP, on_signal, d);
    if (d->follows)
        take_over(d);
    start_timers(d);
    d->tracker = server_tracker_new(d->mount.env, d->client.members, d->client.n_members, &d->mount.client, on_servers_moved, d);
    open_client(d);
    r = os_env_run(d->mount.env);
    mount_stop(&d->mount);
    if (d->mount.threads_stuck) /* They cannot be joined, and umount -f may be waiting for a page that they hold (FUSE.md 6). */
        _exit(r);
    tc_client_free(d->mount.client);
    d->mount.env = os_env_free(d->mount.env);
    accounting_close(&d->mount);
    mount_free(&d->mount);
    server_tracker_free(d->tracker);
    own_key_share(NULL);
    d->mount.keep = takeover_mem_close(d->mount.keep);
    server_probes_free(d->answers);
    free(stores);
    free(name);
    return r;
}

static void daemon_free(struct daemon *d)
{
    for (unsigned i = 0; i < d->n_endpoints; i++)
        free(d->endpoints[i]);
    free(d->endpoints);
    free(d->source);
    free(d->root);
    free(d->mount.mountpoint);
    free(d->config_path);
    mount_options_fini(&d->opt);
    config_free(d->config);
}

/* The memory that outlives us: another daemon's, or new. */
static int open_memory(struct daemon *d)
{
    int status = takeover_mem_open(d->keeper.memory, &d->mount.keep);

    status = status ? status : mount_record_open(&d->mount);
    d->mount.keeper = &d->keeper;
    if (status < 0)
        return cli_failed(d->cli, "cannot set up the %s of the mount: %s", d->follows ? "takeover state" : "memory", tc_strerror(status));
    for (unsigned i = 0, at = 0; i < d->n_endpoints && at < sizeof(d->mount.kept->members) && !d->follows; i++)
        at += (unsigned)snprintf(d->mount.kept->members + at, sizeof(d->mount.kept->members) - at, "%s%s", i ? "," : "", d->endpoints[i]);
    return 0;
}

/* The command line of the daemons that take over. */
static struct supervised describe_daemon(struct daemon *d, const char *options, const char *spec)
{
    static const char *argv[7];
    static char program[PATH_MAX], config[PATH_MAX + 16];
    struct supervised s = {.argv = argv, .mountpoint = d->mount.mountpoint, .close = d->ready_fd};
    ssize_t len = readlink("/proc/self/exe", program, sizeof(program) - 1);
    int n = 0;

    program[len > 0 ? len : 0] = '\0';
    argv[n++] = program;
    if (d->cli->config_given || !spec) {
        (void)snprintf(config, sizeof(config), "--config=%s", d->config_path);
        argv[n++] = config;
    }
    if (*options)
        argv[n++] = tc_asprintf("--options=%s", options);
    if (d->cli->key)
        argv[n++] = tc_asprintf("--key=%s", d->cli->key);
    if (spec)
        argv[n++] = spec;
    argv[n] = d->mount.mountpoint;
    d->mount.argv = argv;
    return s;
}

/* From here on this is the daemon; whoever was started supervises it. */
static void begin_supervised(struct daemon *d, const char *options, const char *spec)
{
    struct supervised s = describe_daemon(d, options, spec);

    supervise(&s, &d->keeper);
}

/* Returns an exit status, or 0 in a process that is to mount. Nothing here asks an existing mount, which may have no daemon. */
static int begin_holding(struct daemon *d, const struct holder_options *holder, const char *options, const char *spec)
{
    const char *path = d->cli->args[d->cli->n_args - 1];
    struct supervised s;

    if (geteuid() != 0 || !takeover_mem_fits_file())
        return cli_failed(d->cli, "--handover needs root, and no low limit on the file size (ulimit -f)");
    d->mount.mountpoint = realpath(path, NULL);
    if (!d->mount.mountpoint)
        return cli_failed(d->cli, "mount point '%s': %s", path, tc_strerror(-errno));
    d->config_path = realpath(d->cli->config_path, NULL);
    s = describe_daemon(d, options, spec);
    holder_run(d->cli, holder, &s, d->source);
    free(TAKE(d->mount.mountpoint));
    free(TAKE(d->config_path));
    return 0;
}

int main(int argc, char **argv)
{
    const char *options = "", *log_path = NULL, *pid_path = NULL;
    bool background = false;
    struct holder_options holder = {0};
    const struct cli_option table[] = {
        {.name = "options", .letter = 'o', .value = "OPT,...", .text = "mount options; see mount.tercet(8)", .string = &options},
        {.name = "background", .text = "run in the background, and return once the mount is ready", .flag = &background},
        {.name = "log", .value = "FILE", .text = "append the log to FILE (without it, a background mount keeps no log)",
            .string = &log_path},
        {.name = "pid-file", .value = "FILE", .text = "write the process ID to FILE", .string = &pid_path},
        {.name = "handover", .value = "FILE", .text = "share the mount with the processes that use this lock file, and take it over",
            .string = &holder.lock_path},
        {.name = "standby", .text = "with --handover, serve only when no other process does", .flag = &holder.standby},
        {.name = "linger", .value = "DURATION", .text = "with --handover, how long to wait for a successor after SIGTERM",
            .by_default = "60s", .number = &holder.linger_s, .unit_ns = NS_PER_S, .min = 1, .max = 86400},
        {.name = "ready-file", .value = "FILE", .text = "with --handover, create FILE once this process has the mount",
            .string = &holder.ready_path},
        {.name = NULL},
    };
    struct cli cli = {.program = "tercet-fuse",
                      .synopsis = "[--config=FILE | HOST1,HOST2,...:/DIR] MOUNTPOINT [-o OPT,...]",
                      .summary = "Mounts a Tercet filesystem through FUSE. It is normally started by `tercet mount` or `mount -t tercet`.",
                      .examples = "tercet-fuse --config=/etc/tercet/tercet.conf /mnt/tercet\n"
                                  "tercet-fuse m1,m2,m3:/home /mnt/home --background -o wait=30s",
                      .options = table,
                      .config = true};
    struct daemon d = {.cli = &cli, .ready_fd = -1};
    const char *spec;
    int status, log_fd = -1;

    d.follows = supervise_inherited(&d.keeper); /* else it has none yet */
    d.mount.argv = (const char *const *)argv;
    if (!cli_parse(&cli, argc, argv, &status))
        return d.follows ? DAEMON_REFUSES : status;
    spec = cli.n_args == 2 ? cli.args[0] : NULL;
    if (!cli.check_config && cli.n_args != 1 && cli.n_args != 2)
        return cli_usage_error(&cli, "expected a mount point");
    if (holder.lock_path ? background || log_path || pid_path : holder.standby || holder.ready_path || holder.linger_s)
        return cli_usage_error(&cli, "--standby, --linger and --ready-file need --handover, which excludes --background, --log and "
                               "--pid-file");
    status = mount_options_parse(&cli, options, &d.opt);
    if (status)
        return d.follows ? DAEMON_REFUSES : status;
    if (d.follows && open_memory(&d) != 0)
        return DAEMON_REFUSES;
    cli.key = cli.key ? cli.key : d.opt.key;
    if (d.follows && takeover_mem_first(d.mount.keep, RECORD_KEY))
        cli.key = KEYFILE_NONE; /* until mount_key_open() */
    if ((!spec || cli.config_given ? !cli_config(&cli, &d.config, &status) : !cli_key(&cli, NULL, &status)) && !d.follows)
        return status;
    status = 0;
    status = status ? status : find_members(&d, spec);
    if (!status && holder.lock_path)
        status = begin_holding(&d, &holder, options, spec);
    if (d.follows) /* to look at the mount point would be to ask ourselves */
        d.mount.mountpoint = tc_strdup(cli.args[cli.n_args - 1]);
    else
        status = status ? status : check_mountpoint(&d, cli.args[cli.n_args - 1]);
    d.memory_max = memory_limit(&d);
    if (!status && !d.follows)
        status = host_check_limits(&cli, d.memory_max);
    if (!status)
        host_prepare(&cli);
    if (!status && (log_path || background))
        status = open_log(&d, log_path ? log_path : "/dev/null", &log_fd);
    if (!status && background) {
        status = go_background(&d);
        if (status >= 0) {
            daemon_free(&d);
            return status;
        }
        status = 0;
    }
    if (!status && log_fd >= 0)
        redirect_log(log_fd);
    if (!status && pid_path)
        status = write_pid_file(&d, pid_path);
    d.config_path = realpath(cli.config_path, NULL);
    if (!status && background && chdir("/") != 0) /* else where we were started from could not be unmounted */
        status = cli_failed(&cli, "/: %s", tc_strerror(-errno));
    if (!status && !d.follows)
        begin_supervised(&d, options, spec);
    status = status || d.follows ? status : open_memory(&d);
    if (!status && mount_key_open(&d.mount) < 0)
        status = cli_failed(&cli, "cannot allocate memory for the mount: %s", tc_strerror(-TC_E_NOMEM));
    status = status ? status : cli_daemon_env(&cli, d.config, &d.mount.env);
    d.mount.snapdir = d.opt.snapdir;
    d.mount.strict_pages = d.opt.strict_pages;
    d.mount.own_locks = d.opt.own_locks;
    d.mount.restrict_containers = d.opt.restrict_containers;
    d.mount.wants_idmap = d.opt.idmap == IDMAP_ON ||
                          (d.opt.idmap == IDMAP_AUTO && d.opt.restrict_containers && !d.opt.snapdir[0] && idmap_sees_callers());
    d.mount.no_symlinks = d.opt.no_symlinks;
    if (status && d.follows)
        return DAEMON_REFUSES;
    status = status ? status : run(&d);
    daemon_free(&d);
    return status;
}
