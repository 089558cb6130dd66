/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Manages a mirror's snapshots of its source, and the connection to its receiver: starting it, the handshake, and keepalives (see
 * sender.h).
 */
#include "mirror/send/sender.h"

#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <sys/random.h>
#include <sys/wait.h>
#include <unistd.h>

#include "control/mount_request.h"
#include "namespace/mirror_name.h"

/* ---- the source ---- */

static void note_snapshot(struct source *s, const struct snapshot_item *it)
{
    struct mirror_snapshot name;

    if (!mirror_snapshot_parse(it->name, it->by_user, &name) || strcmp(name.mirror, s->mirror->name) != 0)
        return;
    s->faults = it->faults & MIRROR_FAULTS_ALL;
    s->snapshots = array_grow(s->snapshots, s->n, sizeof(*s->snapshots));
    s->snapshots[s->n] = (struct source_snapshot){.id = {it->k, it->made}, .added = name.added, .recovered = it->faults & MIRROR_RECOVERED};
    (void)snprintf(s->snapshots[s->n++].name, NAME_MAX + 1, "%.*s", (int)it->name.n, it->name.p);
}

static int list_snapshots(struct source *s)
{
    struct snapshot_cursor c = {.fd = s->dir};

    s->n = 0;
    for (const struct snapshot_item *it; (it = snapshot_next(&c));) {
        if (it->dir == c.res.dir)
            note_snapshot(s, it);
    }
    if (c.status)
        return mirror_fail_as(failure_of(c.status == 1 ? errno : c.status), "cannot list the snapshots of %s: %s",
                              cli_quote(s->mirror->source), mount_strerror(c.status));
    return 0;
}

/* The owner of the source can store a file under the name of the snapshot directory, but cannot guess the name that is used instead. */
static bool find_snapdir(struct source *s)
{
    struct stat st;
    uint64_t random;

    mount_snapdir(s->dir, s->snapdir);
    if (!*s->snapdir || fstatat(s->dir, s->snapdir, &st, AT_SYMLINK_NOFOLLOW) < 0 || ino_is_view(st.st_ino))
        return *s->snapdir;
    if (getrandom(&random, sizeof(random), 0) != (ssize_t)sizeof(random))
        return false;
    (void)snprintf(s->snapdir, sizeof(s->snapdir), MIRROR_SNAPDIR_PREFIX "%016llx", (unsigned long long)random);
    return fstatat(s->dir, s->snapdir, &st, AT_SYMLINK_NOFOLLOW) == 0 && ino_is_view(st.st_ino);
}

int source_open(struct source *s, const struct mirror *m)
{
    struct stat st;

    *s = (struct source){.mirror = m, .dir = open(m->source, O_RDONLY | O_DIRECTORY | O_CLOEXEC)};
    if (s->dir < 0 || fstat(s->dir, &st) < 0)
        return mirror_fail_errno("cannot open %s", cli_quote(m->source));
    if (!mount_has_fd(s->dir))
        return mirror_fail_as(FAIL_NOT_TERCET, "%s is not on a Tercet mount", cli_quote(m->source));
    if (ino_is_view(st.st_ino))
        return mirror_fail_as(FAIL_REFUSED, "%s is inside a snapshot; use the live directory instead", cli_quote(m->source));
    if (ino_share(st.st_ino))
        return mirror_fail_as(FAIL_REFUSED, "%s is in a directory that has its own keys; mirror a directory above it, on a mount of the "
                              "whole filesystem", cli_quote(m->source));
    if (!find_snapdir(s))
        return mirror_fail_as(FAIL_REFUSED, "the snapshots of %s are hidden by snapdir=none or by a stored file; use a mount with another "
                              "-o snapdir=NAME", cli_quote(m->source));
    return list_snapshots(s);
}

void source_close(struct source *s)
{
    close_fd(&s->dir);
    free(TAKE(s->snapshots));
}

static const struct source_snapshot *find(const struct source *s, struct frame_snapshot id)
{
    for (size_t i = 0; i < s->n; i++) {
        if (same_snapshot(s->snapshots[i].id, id))
            return &s->snapshots[i];
    }
    return NULL;
}

static const char *path_of(const struct source *s, const struct source_snapshot *snapshot)
{
    return cli_keep(tc_asprintf("%s/%s", s->snapdir, snapshot->name));
}

bool source_has(const struct source *s, struct frame_snapshot id)
{
    const struct source_snapshot *snapshot = find(s, id);

    return snapshot && !snapshot->recovered;
}

bool source_was_recovered(const struct source *s)
{
    for (size_t i = 0; i < s->n; i++) {
        if (s->snapshots[i].recovered)
            return true;
    }
    return false;
}

int source_confirm(struct source *s, struct frame_snapshot id)
{
    if (list_snapshots(s) < 0)
        return -1;
    return source_has(s, id) ? 0 : mirror_fail_as(FAIL_AGAIN, "the source was recovered or its snapshot was deleted during the run, so the "
                                                  "copy was left as it is; run the mirror again");
}

int source_take(struct source *s, const char *stamp, struct frame_snapshot *ret)
{
    char now[64];
    char *wanted = mirror_snapshot_name(s->mirror->name, (uint32_t)s->mirror->interval_s, stamp ? stamp : utc_stamp("%Y%m%dT%H%M%SZ", now));
    char *name = stamped_mkdir(s->dir, s->snapdir, wanted);
    int r = name ? list_snapshots(s) : mirror_fail_errno("cannot take a snapshot of %s (see tercet status)", cli_quote(s->mirror->source));

    *ret = (struct frame_snapshot){0};
    for (size_t i = 0; r == 0 && name && i < s->n; i++) {
        if (strcmp(s->snapshots[i].name, name) == 0)
            *ret = s->snapshots[i].id;
    }
    free(wanted);
    free(name);
    return r == 0 && !ret->number ? mirror_fail_as(FAIL_AGAIN, "the new snapshot was deleted by someone else") : r;
}

int source_keep_only(struct source *s, struct frame_snapshot one, struct frame_snapshot other)
{
    size_t kept = 0;
    int r = 0;

    for (size_t i = 0; i < s->n; i++) {
        if (same_snapshot(s->snapshots[i].id, one) || same_snapshot(s->snapshots[i].id, other))
            s->snapshots[kept++] = s->snapshots[i];
        else if (unlinkat(s->dir, path_of(s, &s->snapshots[i]), AT_REMOVEDIR) < 0 && errno != ENOENT)
            r = mirror_fail_errno("cannot delete the snapshot %s", cli_quote(s->snapshots[i].name));
    }
    s->n = kept;
    return r;
}

int source_enter(const struct source *s, struct frame_snapshot id)
{
    const struct source_snapshot *snapshot = find(s, id);
    int fd = -1;

    errno = ENOENT;
    if (snapshot)
        fd = openat(s->dir, path_of(s, snapshot), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return fd < 0 ? mirror_fail_errno("cannot open a snapshot of %s", cli_quote(s->mirror->source)) : fd;
}

/* ---- starting the receiver ---- */

/* The colon that ends the host of HOST:PATH or [ADDRESS]:PATH, or NULL. */
static const char *host_end(const char *destination)
{
    const char *bracket = strstr(destination, "]:"), *colon = bracket ? bracket + 1 : strchr(destination, ':');
    const char *slash = strchr(destination, '/');

    return colon && (!slash || colon < slash) ? colon : NULL;
}

const char *destination_local(const char *destination)
{
    return host_end(destination) ? NULL : destination;
}

/* Quotes the words for any POSIX shell. */
static char *shell_line(const char *const *words)
{
    char *line = NULL;
    size_t size;
    FILE *out = open_memstream(&line, &size);

    ASSERT(out);
    for (; *words; words++) {
        (void)fputc('\'', out);
        for (const char *c = *words; *c; c++)
            (void)(*c == '\'' ? fputs("'\\''", out) : fputc(*c, out));
        (void)fputs(words[1] ? "' " : "'", out);
    }
    (void)fclose(out);
    return cli_keep(line);
}

static int spawn(struct sender *s, const char *program, const char *const *argv)
{
    posix_spawn_file_actions_t actions;
    int down[2] = {-1, -1}, up[2] = {-1, -1}, error = pipe2(down, O_CLOEXEC) < 0 || pipe2(up, O_CLOEXEC) < 0 ? errno : 0;

    (void)posix_spawn_file_actions_init(&actions);
    error = error ? error : posix_spawn_file_actions_adddup2(&actions, down[0], STDIN_FILENO);
    error = error ? error : posix_spawn_file_actions_adddup2(&actions, up[1], STDOUT_FILENO);
    error = error ? error : posix_spawn(&s->child, program, &actions, NULL, (char *const *)argv, environ);
    (void)posix_spawn_file_actions_destroy(&actions);
    close_fd(&down[0]);
    close_fd(&up[1]);
    if (error) {
        close_fd(&down[1]);
        close_fd(&up[0]);
        return mirror_fail_as(failure_of(error), "cannot start the receiver: %s", strerror(error));
    }
    (void)fcntl(down[1], F_SETPIPE_SZ, 1 << 20);
    s->channel.out = fdopen(down[1], "w");
    s->channel.in = fdopen(up[0], "r");
    ASSERT(s->channel.out && s->channel.in);
    (void)setvbuf(s->channel.in, NULL, _IONBF, 0);
    return 0;
}

/* The keepalives end a connection whose peer has vanished, which would otherwise hold the mirror's lock for hours. */
static int spawn_ssh(struct sender *s, const struct mirror *m, const char *const *serve)
{
    char *script = cli_keep(tc_asprintf("exec %s \"$@\"", m->ssh ? m->ssh : "ssh")), *host = cli_keep(tc_strdup(m->destination));
    const char *const argv[] = {"sh", "-c", script, "sh", "-T", "-o", "ServerAliveInterval=15", "-o", "ServerAliveCountMax=8", "--", host,
                                shell_line(serve), NULL};
    size_t n = 0;

    for (const char *c = m->destination; c < host_end(m->destination); c++) {
        if (*c != '[' && *c != ']')
            host[n++] = *c;
    }
    host[n] = '\0';
    return spawn(s, "/bin/sh", argv);
}

static int start_receiver(struct sender *s, const struct mirror *m)
{
    const char *colon = host_end(m->destination);
    const char *keep = m->keep_s ? cli_keep(tc_asprintf("--keep=%llus", (unsigned long long)m->keep_s)) : "--keep=off";
    const char *after = cli_keep(tc_asprintf("--after=%s", m->after ? m->after : ""));
    const char *serve[10] = {"tercet", "mirror", "serve", keep, after};
    size_t n = 5;

    if (m->lock_s)
        serve[n++] = cli_keep(tc_asprintf("--lock=%llus", (unsigned long long)m->lock_s));
    if (m->compliance)
        serve[n++] = "--compliance";
    serve[n++] = "--";
    serve[n] = colon ? colon + 1 : m->destination;
    return colon ? spawn_ssh(s, m, serve) : spawn(s, "/proc/self/exe", serve);
}

/* ---- the connection ---- */

static void *ping(void *arg)
{
    struct sender *s = arg;

    (void)pthread_mutex_lock(&s->mutex);
    while (s->pinging) {
        uint64_t due_ns = monotonic_ns() + MIRROR_PING_S * NS_PER_S;

        if (pthread_cond_timedwait(&s->closing, &s->mutex, &(struct timespec){(time_t)(due_ns / NS_PER_S), 0}) != 0) {
            (void)pthread_mutex_unlock(&s->mutex);
            channel_ping(&s->channel);
            (void)pthread_mutex_lock(&s->mutex);
        }
    }
    (void)pthread_mutex_unlock(&s->mutex);
    return NULL;
}

int sender_receive_skipped(struct sender *s)
{
    plan_fini(&s->skipped);
    if (!s->far.can_skip || channel_receive_plan(&s->channel, s->far.without, &s->skipped) == 0)
        return 0;
    plan_fini(&s->skipped);
    return -1;
}

static int greet(struct sender *s, enum hello_action action, uint32_t without)
{
    struct frame_hello hello = {.protocol = MIRROR_PROTOCOL, .mirror = wire_str_of(s->source.mirror->name), .action = action,
                                .without = without, .can_skip = true};
    struct tercet_cluster cluster;
    union frame frame;
    struct stat st;
    int type;

    if (fstat(s->source.dir, &st) < 0 || ioctl(s->source.dir, TERCET_IOC_CLUSTER, &cluster) < 0)
        return mirror_fail_as(FAIL_TOO_OLD, "the mount runs an older version without mirrors; see tercet mount --upgrade");
    hello.cluster = wire_str_of(cluster.id);
    hello.directory = st.st_ino;
    hello.existing = s->source.mirror->redefined || (s->source.n > 0 && !s->source.snapshots[0].added);
    if (start_receiver(s, s->source.mirror) < 0 || channel_send(&s->channel, FRAME_HELLO, &hello) < 0)
        return -1;
    (void)fflush(s->channel.out);
    clearerr(s->channel.out); /* If ssh has failed already, the end of its output says so. */
    type = channel_receive(&s->channel, &frame);
    if (type == FRAME_END)
        return mirror_fail_as(FAIL_UNREACHABLE, "%s did not answer; check that ssh can log in without a password, and that tercet is "
                              "installed there%s", cli_quote(s->channel.name), s->source.mirror->lock_s ? " and supports --lock" : "");
    if (type != FRAME_WELCOME)
        return channel_unexpected(&s->channel, type);
    s->far = frame.welcome;
    if (s->far.lock_s < s->source.mirror->lock_s || (s->source.mirror->compliance && !s->far.compliance))
        return mirror_fail_as(FAIL_REFUSED, "%s would not lock its snapshots as this mirror requires; give its forced command the same "
                              "--lock and --compliance", cli_quote(s->channel.name));
    s->stuck = s->far.stuck.n ? tc_asprintf("%.*s", (int)s->far.stuck.n, s->far.stuck.p) : NULL;
    s->loss = s->far.loss.n ? tc_asprintf("%.*s", (int)s->far.loss.n, s->far.loss.p) : NULL;
    s->far.stuck = s->far.loss = (struct wire_str){0};
    if (sender_receive_skipped(s) < 0)
        return -1;
    s->pinging = true;
    if (pthread_create(&s->pinger, NULL, ping, s) == 0)
        return 0;
    s->pinging = false;
    return mirror_fail_as(FAIL_SYSTEM, "cannot create a thread");
}

int sender_tidy(struct sender *s)
{
    struct source *source = &s->source;
    struct frame_snapshot oldest = s->far.copied;

    if (s->stuck && !oldest.number && source->n > 0) /* The receiver does not name the snapshot that it is halfway to. */
        return 0;
    if (!source_has(source, oldest)) {
        if (source->n > 0)
            oldest = source->snapshots[0].id;
        else if (source_take(source, MIRROR_STAMP_ADDED, &oldest) < 0)
            return -1;
    }
    return source_keep_only(source, oldest, s->far.pending);
}

static void init_monotonic(pthread_cond_t *cond)
{
    pthread_condattr_t attr;
    bool ok = pthread_condattr_init(&attr) == 0 && pthread_condattr_setclock(&attr, CLOCK_MONOTONIC) == 0 &&
              pthread_cond_init(cond, &attr) == 0;

    ASSERT(ok);
    (void)pthread_condattr_destroy(&attr);
}

int sender_open(struct sender *s, const struct mirror *m, enum hello_action action, uint32_t without)
{
    *s = (struct sender){.channel = {.name = m->destination, .rate = m->rate}, .mutex = PTHREAD_MUTEX_INITIALIZER};
    init_monotonic(&s->closing);
    (void)signal(SIGPIPE, SIG_IGN);
    if (source_open(&s->source, m) < 0)
        return -1;
    /* A mirror without any snapshot would raise no alert, however long its destination stays unreachable. */
    if (action == HELLO_USE && s->source.n == 0 && sender_tidy(s) < 0)
        return -1;
    return greet(s, action, without) < 0 || list_snapshots(&s->source) < 0 ? -1 : sender_tidy(s);
}

static void disconnect(struct sender *s)
{
    if (s->channel.in) /* A receiver that is still sending fails, and releases a ping that it has blocked. */
        (void)fclose(TAKE(s->channel.in));
    if (s->pinging) {
        (void)pthread_mutex_lock(&s->mutex);
        s->pinging = false;
        (void)pthread_cond_signal(&s->closing);
        (void)pthread_mutex_unlock(&s->mutex);
        (void)pthread_join(s->pinger, NULL);
    }
    channel_close(&s->channel);
    if (s->child > 0)
        (void)waitpid(s->child, NULL, 0);
    s->child = 0;
    free(TAKE(s->stuck));
    free(TAKE(s->loss));
    plan_fini(&s->skipped);
}

int sender_reconnect(struct sender *s)
{
    disconnect(s);
    s->channel = (struct channel){.name = s->channel.name, .rate = s->channel.rate, .sent = s->channel.sent};
    return greet(s, HELLO_USE, 0);
}

void sender_close(struct sender *s)
{
    disconnect(s);
    source_close(&s->source);
}
