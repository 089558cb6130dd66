/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements connection.h. A connection goes through these states:
 *
 *   CONNECTING ──session──► RUNNING ──tercet_disconnect() or exit()──► LEAVING ──► the thread ends
 *       └──────────────────────failure──────────────────────────────────────────────────┘
 *
 * When the thread ends, it fails all requests that are left, so no caller waits for a loop that is gone.
 */
#include "lib/connection.h"

#include <openssl/ssl.h>
#include <semaphore.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <unistd.h>
#include <utlist.h>

#include "common/auth/own_key.h"
#include "common/base/build.h"
#include "common/env/os_env.h"

#define CONNECT_CHECK_NS (2 * NS_PER_S) /* A server may refuse a new key until it has heard of it. */
#define LEAVE_MS 5000                   /* for closing the session; otherwise the cluster expires it */
#define LEAVE_UNSAVED_MS 30000          /* for buffered data at exit(), as for a mount that is terminated */
#define SPARE_FDS 32                    /* ZeroMQ aborts the process if it cannot get descriptors for its threads. */

/* A request lives on the stack of the thread that waits for it. */
struct request {
    call_fn *fn;
    struct call call;
    int result;
    sem_t finished;
    struct request *prev, *next;
};

static pthread_mutex_t connections_lock = PTHREAD_MUTEX_INITIALIZER;
static struct tercet *connections;

/* ---- Requests ---- */

int connection_check(const struct tercet *fs)
{
    return !fs ? -EFAULT : fs->inherited ? -ENOTCONN : 0;
}

static int request_wait(struct request *q)
{
    while (sem_wait(&q->finished) < 0)
        ASSERT(errno == EINTR);
    (void)sem_destroy(&q->finished);
    return q->result;
}

static void request_wake(struct request *q, int result)
{
    q->result = result;
    (void)sem_post(&q->finished);
}

int connection_run(call_fn *fn, struct call c)
{
    struct request q = {.fn = fn, .call = c};
    struct tercet *fs = c.fs;
    bool first, closing;
    int cancel, r;

    (void)pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel); /* The loop will write to this thread's stack. */
    (void)sem_init(&q.finished, 0, 0);
    pthread_mutex_lock(&fs->lock);
    first = !fs->queued;
    closing = fs->closing;
    if (!closing)
        DL_APPEND(fs->queued, &q);
    pthread_mutex_unlock(&fs->lock);
    if (closing)
        request_wake(&q, -ENOTCONN);
    else if (first)
        (void)eventfd_write(fs->wake_fd, 1);
    r = request_wait(&q);
    (void)pthread_setcancelstate(cancel, NULL);
    return r; // NOLINT(clang-analyzer-core.StackAddressEscape): the loop has taken the request off the list
}

/* Wakes the waiting thread, after which @q is invalid. */
static void request_finish(struct request *q, int result)
{
    DL_DELETE(q->call.fs->running, q);
    request_wake(q, result < 0 ? -tc_error_to_errno(result) : result);
}

static int request_serve(struct fiber *f, void *arg)
{
    struct request *q = arg;
    int r;

    q->call.f = f;
    r = q->fn(&q->call);
    fiber_release(f, 0);
    request_finish(q, r);
    return 0;
}

/* ---- The loop's thread ---- */

/* A failure is not reported: tercet_close() has reported any data that is not durable, and at exit() there is nobody to tell. */
static void on_left(void *arg, int status)
{
    struct tercet *fs = arg;

    if (status < 0 && tc_unsaved(fs->loop.client) > 0 && env_now(fs->loop.env) < fs->leave_until)
        tc_client_shutdown(fs->loop.client, MIN(fs->settings.wait_ms, (uint64_t)LEAVE_MS), on_left, fs);
    else
        os_env_stop(fs->loop.env, 0);
}

static void leave(struct tercet *fs)
{
    fs->leaving = true;
    fs->leave_until = env_now(fs->loop.env) + MIN(fs->settings.wait_ms, (uint64_t)LEAVE_UNSAVED_MS) * NS_PER_MS;
    tc_client_shutdown(fs->loop.client, MIN(fs->settings.wait_ms, (uint64_t)LEAVE_MS), on_left, fs);
}

static void on_wake(void *arg, short revents TC_UNUSED)
{
    struct tercet *fs = arg;
    struct request *batch, *q;
    eventfd_t count;
    bool closing;

    (void)eventfd_read(fs->wake_fd, &count);
    pthread_mutex_lock(&fs->lock);
    batch = TAKE(fs->queued);
    closing = fs->closing;
    pthread_mutex_unlock(&fs->lock);
    while ((q = batch)) {
        batch = q->next;
        DL_APPEND(fs->running, q);
        if (pathfs_start(&fs->loop, request_serve, q) < 0)
            request_finish(q, -TC_E_NOMEM);
    }
    if (closing && !fs->leaving)
        leave(fs);
}

/* Records why the connection failed. The caller of tercet_connect() is woken when the thread ends. */
static void connect_failed(struct tercet *fs, int status)
{
    const struct settings *s = &fs->settings;
    bool directory = status == -TC_E_NOENT || status == -TC_E_NOTDIR;

    fs->connecting->result = -tc_error_to_errno(status);
    if (status == -TC_E_PERM)
        own_key_refused(NULL);
    if (own_key_refusal() && !directory) {
        fs->connecting->result = -EACCES;
        (void)snprintf(fs->message, sizeof fs->message, "%s", own_key_refusal());
    } else if (directory) {
        (void)snprintf(fs->message, sizeof fs->message, "directory '%s' in the cluster: %s", s->root, tc_strerror(status));
    } else if (status == -TC_E_DEADLINE) {
        (void)snprintf(fs->message, sizeof fs->message, "cannot reach the metadata leader through %s%s; check the addresses, and run "
                       "'tercet status'", s->servers[0], s->n_servers > 1 ? " or the other servers" : "");
    } else {
        (void)snprintf(fs->message, sizeof fs->message, "cannot open a session: %s", tc_strerror(status));
    }
}

static void on_ready(void *arg, int status)
{
    struct tercet *fs = arg;

    if (fs->message[0]) /* The connection has already failed in this turn of the loop. */
        return;
    env_timer_cancel(fs->loop.env, &fs->connect_check);
    if (status < 0) {
        connect_failed(fs, status);
        os_env_stop(fs->loop.env, 0);
        return;
    }
    fs->root = tc_client_root(fs->loop.client);
    if (tc_client_limits(fs->loop.client) & KEY_NO_WRITE)
        fs->settings.read_only = true;
    request_wake(TAKE(fs->connecting), 0);
}

/* The transport retries a refused key indefinitely, so the client itself would only report a timeout. */
static void on_connect_check(struct env_timer *t)
{
    struct tercet *fs = container_of(t, struct tercet, connect_check);

    if (own_key_refusal() || env_now(fs->loop.env) >= fs->connect_until)
        on_ready(fs, -TC_E_DEADLINE);
    else
        env_timer_set(fs->loop.env, t, MIN(env_now(fs->loop.env) + CONNECT_CHECK_NS, fs->connect_until));
}

/* How status shows this client. The caller frees it. */
static char *client_name(void)
{
    char host[HOST_NAME_MAX + 1] = "?";

    (void)gethostname(host, sizeof host - 1);
    return tc_asprintf("%s:libtercet:%.100s[%ld]", host, program_invocation_short_name, (long)getpid());
}

/* Metadata is synchronous, because unlike a mount daemon, the program may be gone right after a call has returned. */
static void run_client(struct tercet *fs)
{
    const struct settings *s = &fs->settings;
    char *name = client_name();
    const struct tc_client_config config = {
        .members = (const char *const *)s->servers, .n_members = s->n_servers, .stores = s->stores, .n_stores = s->n_stores, .name = name,
        .root = s->root, .snapdir = s->snapdir, .wait_ms = s->wait_ms, .memory_max = s->memory_max, .names = TC_NAMES_SYNCED};
    int r = os_env_new(&(struct os_env_options){.threads = 1}, &fs->loop.env);

    if (r == 0) {
        os_env_set_window(fs->loop.env, tc_send_window(&config));
        r = tc_client_open(fs->loop.env, &config, on_ready, fs, &fs->loop.client);
    }
    if (r == 0) {
        fs->connect_until = s->connect_ms == UINT64_MAX ? UINT64_MAX : env_now(fs->loop.env) + s->connect_ms * NS_PER_MS;
        fs->connect_check.fn = on_connect_check;
        env_timer_set(fs->loop.env, &fs->connect_check, MIN(env_now(fs->loop.env) + CONNECT_CHECK_NS, fs->connect_until));
        os_env_add_fd(fs->loop.env, fs->wake_fd, POLLIN, on_wake, fs);
        (void)os_env_run(fs->loop.env);
    } else {
        connect_failed(fs, r);
    }
    tc_client_free(TAKE(fs->loop.client));
    os_env_free(fs->loop.env);
    pathfs_fini(&fs->loop);
    free(name);
}

static void fail_requests(struct tercet *fs)
{
    struct request *q, *next;

    pthread_mutex_lock(&fs->lock);
    fs->closing = true;
    DL_CONCAT(fs->running, fs->queued);
    fs->queued = NULL;
    pthread_mutex_unlock(&fs->lock);
    DL_FOREACH_SAFE(fs->running, q, next)
    request_finish(q, -TC_E_NOTCONN);
    q = TAKE(fs->connecting);
    if (q)
        request_wake(q, q->result);
}

/* The thread has its own key, and its own OpenSSL context, to which the algorithm policy in the program's openssl.cnf does not apply. */
static void *loop_thread(void *arg)
{
    struct tercet *fs = arg;
    OSSL_LIB_CTX *openssl = OSSL_LIB_CTX_new(), *previous = OSSL_LIB_CTX_set0_default(openssl);
    int r;

    (void)pthread_setname_np(pthread_self(), "libtercet");
    own_key_thread_begin();
    r = own_key_open(fs->settings.key_path, fs->settings.key_required, false, fs->message, sizeof fs->message);
    if (r == 0) {
        fs->message[0] = '\0';
        run_client(fs);
    } else {
        fs->connecting->result = -tc_error_to_errno(r);
    }
    own_key_thread_end();
    OPENSSL_thread_stop();
    (void)OSSL_LIB_CTX_set0_default(previous);
    OSSL_LIB_CTX_free(openssl);
    fail_requests(fs);
    return NULL;
}

static void ask_to_leave(struct tercet *fs)
{
    pthread_mutex_lock(&fs->lock);
    fs->closing = true;
    pthread_mutex_unlock(&fs->lock);
    (void)eventfd_write(fs->wake_fd, 1);
}

/* ---- fork() and exit() ---- */

static void lock_connections(void)
{
    pthread_mutex_lock(&connections_lock);
}

static void unlock_connections(void)
{
    pthread_mutex_unlock(&connections_lock);
}

static void after_fork_in_child(void)
{
    for (struct tercet *fs = TAKE(connections); fs; fs = fs->next)
        fs->inherited = true;
    unlock_connections();
}

/*
 * On a mount, a program that exits without closing its files loses nothing, so the same holds here. This also stops the loops before
 * OpenSSL's exit handler, which was registered earlier, frees what they use. The connections stay allocated for later exit handlers.
 */
static void at_exit(void)
{
    struct tercet *fs;

    lock_connections();
    LL_FOREACH(connections, fs)
    ask_to_leave(fs);
    for (fs = TAKE(connections); fs; fs = fs->next) {
        (void)pthread_join(fs->thread, NULL);
        fs->listed = false;
    }
    unlock_connections();
}

static void discard_log_line(void *arg TC_UNUSED, const char *line TC_UNUSED)
{
}

static void init_library(void)
{
    log_setup(LOG_LEVEL_ERR, -1);
    log_set_sink(discard_log_line, NULL);
    (void)OPENSSL_init_ssl(0, NULL);
    (void)pthread_atfork(lock_connections, unlock_connections, after_fork_in_child);
    (void)atexit(at_exit);
}

/* ---- Connecting and disconnecting ---- */

static int check_spare_fds(int fd)
{
    int copies[SPARE_FDS], n = 0, r;

    while (n < SPARE_FDS && (copies[n] = fcntl(fd, F_DUPFD_CLOEXEC, 0)) >= 0)
        n++;
    r = n < SPARE_FDS ? -errno : 0;
    while (n > 0)
        (void)close(copies[--n]);
    return r;
}

/* The thread, and those that it starts, block all signals. The program's handlers never run there, and SIGPIPE has no effect. */
static int start_thread(struct tercet *fs)
{
    sigset_t all, old;
    int r;

    fs->wake_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    r = fs->wake_fd < 0 ? -errno : check_spare_fds(fs->wake_fd);
    if (r < 0)
        return r;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &old);
    lock_connections();
    r = -pthread_create(&fs->thread, NULL, loop_thread, fs);
    fs->listed = r == 0;
    if (fs->listed)
        LL_PREPEND(connections, fs);
    unlock_connections();
    pthread_sigmask(SIG_SETMASK, &old, NULL);
    return r;
}

static int connection_open(struct tercet *fs, const char *source, const char *options)
{
    struct request connecting = {.result = -ENOTCONN};
    int r = settings_init(&fs->settings, source, options, fs->message);

    if (r < 0)
        return r;
    (void)sem_init(&connecting.finished, 0, 0);
    fs->connecting = &connecting;
    r = start_thread(fs);
    if (r < 0) {
        (void)snprintf(fs->message, sizeof fs->message, "cannot start the connection's thread: %s", strerror(-r));
        request_wake(TAKE(fs->connecting), r);
    }
    return request_wait(&connecting); // NOLINT(clang-analyzer-core.StackAddressEscape): the thread has cleared fs->connecting
}

void connection_close(struct tercet *fs)
{
    bool listed;
    int cancel;

    (void)pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel);
    lock_connections();
    listed = fs->listed;
    if (listed)
        LL_DELETE(connections, fs);
    unlock_connections();
    if (listed) {
        ask_to_leave(fs);
        (void)pthread_join(fs->thread, NULL);
    }
    if (fs->wake_fd >= 0)
        (void)close(fs->wake_fd);
    settings_fini(&fs->settings);
    pthread_mutex_destroy(&fs->lock);
    free(fs);
    (void)pthread_setcancelstate(cancel, NULL);
}

int tercet_connect(const char *source, const char *options, struct tercet **ret_fs, char *message, size_t message_size)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct tercet *fs = tc_calloc(1, sizeof *fs);
    int cancel, r;

    (void)pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel);
    (void)pthread_once(&once, init_library);
    fs->wake_fd = -1;
    pthread_mutex_init(&fs->lock, NULL);
    r = ret_fs ? connection_open(fs, source, options) : -EFAULT;
    if (message)
        (void)snprintf(message, message_size, "%s", r == 0 ? "" : fs->message[0] ? fs->message : strerror(-r));
    if (r == 0)
        *ret_fs = fs;
    else
        connection_close(fs);
    (void)pthread_setcancelstate(cancel, NULL);
    return r;
}

const char *tercet_version(void)
{
    return tc_version;
}
