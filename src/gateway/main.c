/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet-gateway, the daemon that serves files, the administration API, the dashboard and optionally S3 over HTTP. It stores nothing
 * itself, so any number may run. This file has the options, --check-config, the startup of the listeners, users, TLS and access log, and
 * the shutdown. It opens the client session with the cluster, follows changes of the metadata servers' addresses, and starts the hourly
 * sweep of abandoned uploads. The gateway listens even while it has no session:
 *
 *   listening ──session──► serving files ──SIGTERM──► connections end ──► fibers end ──► session closed
 *       └──refused──► retried every AGAIN_NS
 */
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "client/activity.h"
#include "client/server_tracker.h"
#include "common/base/build.h"
#include "common/config/cli.h"
#include "common/config/daemon.h"
#include "common/base/log.h"
#include "common/env/os_env.h"
#include "common/auth/own_key.h"
#include "gateway/http/access_log.h"
#include "gateway/gateway.h"
#include "gateway/administration/jobs.h"
#include "gateway/http/connections.h"
#include "gateway/http/listen.h"
#include "gateway/http/tls.h"
#include "gateway/files/cleanup.h"
#include "gateway/administration/metrics_history.h"
#include "gateway/s3/protocol/fields.h"
#include "gateway/s3/s3.h"

#define AGAIN_NS (2 * NS_PER_S)
#define DAY_S 86400
#define SWEEP_NS (3600 * NS_PER_S)
#define LEAVE_MS 10000
#define LEAVE_LOOK_NS (20 * NS_PER_MS)

struct daemon {
    struct gateway gateway;
    struct tls *tls; /* NULL: none */
    char *names;     /* the host names that it accepts */
    struct access_log *access_log; /* NULL: none */
    char *access_path;
    unsigned connections_max; /* of each port */
    struct tool_members members;
    struct tc_client_config config;
    struct tc_client *client;
    struct server_tracker *tracker;
    struct env_timer again, sweep, leave;
    uint64_t leave_until;
    uint64_t lifecycle_day_s;
};

/* ---- addresses and access ---- */

static bool is_log_keyword(const char *value)
{
    return strcmp(value, "-") == 0 || strcmp(value, "off") == 0;
}

/* Checks that the settings are consistent. Returns 0 or an exit status. */
static int check_settings(const struct cli *cli, const struct config_gateway *g, bool *ret_local)
{
    const char *why = listen_check(g->listen, ret_local);
    bool s3_local = false;

    if (why)
        return cli_usage_error(cli, "listen=%s: %s", g->listen, why);
    if (!*ret_local && !g->users)
        return cli_usage_error(cli, "listen=%s: without a users file the gateway listens only on 127.0.0.1 or [::1]; see "
                               "tercet gateway --help", g->listen);
    why = g->s3_listen ? listen_check(g->s3_listen, &s3_local) : NULL;
    if (why)
        return cli_usage_error(cli, "s3_listen=%s: %s", g->s3_listen, why);
    if (g->s3_listen && !g->users)
        return cli_usage_error(cli, "s3_listen requires a users file, which holds the S3 keys; see tercet gateway --help");
    why = g->s3_public_dir ? user_directory_problem(g->s3_public_dir) : NULL;
    if (why)
        return cli_usage_error(cli, "s3_public_dir=%s: %s", g->s3_public_dir, why);
    if (role_parse(g->local) == ROLE_UPLOAD || (role_parse(g->local) == ROLE_NONE && strcmp(g->local, "none") != 0))
        return cli_usage_error(cli, "local=%s: expected none, read, write or admin", g->local);
    if (!g->tls_cert != !g->tls_key)
        return cli_usage_error(cli, "tls_cert and tls_key must be set together");
    if (g->access_log && g->access_log[0] != '/' && !is_log_keyword(g->access_log))
        return cli_usage_error(cli, "access_log=%s: expected an absolute path, - for standard output, or off", g->access_log);
    return 0;
}

/* Returns a descriptor, or -1 after printing the reason. @local says whether the address is a loopback address. */
static int open_listen(const struct cli *cli, const struct config_gateway *g, bool local)
{
    int fd = listen_open(g->listen);

    if (fd < 0) {
        (void)cli_failed(cli, "cannot listen on %s: %s; choose another address with --listen=ADDRESS:PORT", g->listen, strerror(-fd));
        return -1;
    }
    if (!local && !g->tls_cert)
        LOG_WARN("gateway", "passwords and files are sent unencrypted; set tls_cert and tls_key, or use a TLS proxy", "listen=%s",
                 g->listen);
    return fd;
}

/* Loads the users and the certificate. Returns false after printing the reason. */
static bool open_access(const struct cli *cli, struct daemon *d, const struct config_gateway *g, int *ret_status)
{
    char err[600];
    int r;

    d->gateway.everybody = user_nobody(ROLE_ADMIN);
    d->gateway.nobody = user_nobody(ROLE_NONE);
    d->gateway.local = user_nobody(role_parse(g->local));
    d->gateway.s3_anonymous = g->s3_public_dir ? user_public(g->s3_public_dir) : NULL;
    r = g->users ? login_new(d->gateway.env, g->users, &d->gateway.login) : 0;
    if (r < 0) {
        (void)cli_failed(cli, "the users file %s cannot be read: %s; create it with tercet gateway user NAME", g->users, tc_strerror(r));
        *ret_status = CLI_CONFIG;
        return false;
    }
    r = g->tls_cert ? tls_open(d->gateway.env, g->tls_cert, g->tls_key, &d->tls, err, sizeof err) : 0;
    if (r < 0) {
        (void)cli_failed(cli, "%s", err);
        *ret_status = CLI_CONFIG;
        return false;
    }
    return true;
}

/* Without a setting, the log goes to the directory that systemd provides for the unit. Returns false after printing the reason. */
static bool open_access_log(const struct cli *cli, struct daemon *d, const struct config_gateway *g, int *ret_status)
{
    const char *dir = getenv("LOGS_DIRECTORY");
    int r;

    if (g->access_log ? strcmp(g->access_log, "off") == 0 : !dir || dir[0] != '/')
        return true;
    d->access_path = g->access_log ? tc_strdup(g->access_log) : tc_asprintf("%.*s/access.log", (int)strcspn(dir, ":"), dir);
    r = access_log_open(d->gateway.env, d->access_path, &d->access_log);
    if (r < 0) {
        (void)cli_failed(cli, "cannot open the access log %s: %s; set access_log in [gateway] to another file, or to off", d->access_path,
                         strerror(-r));
        *ret_status = CLI_CONFIG;
    }
    return r == 0;
}

/* ---- the session ---- */

static void open_client(struct daemon *d);

static void on_again(struct env_timer *t)
{
    struct daemon *d = container_of(t, struct daemon, again);

    tc_client_free(TAKE(d->client));
    open_client(d);
}

static void on_servers_moved(void *arg, const char *const *servers, unsigned n, bool reconnect)
{
    struct daemon *d = arg;

    tool_members_replace(&d->members, servers, n);
    d->config.members = servers;
    d->config.n_members = n;
    if (!reconnect || d->leave_until)
        return;
    own_key_refused(""); /* Another cluster at the old addresses may have refused the key. */
    env_timer_cancel(d->gateway.env, &d->again);
    on_again(&d->again);
}

static void on_sweep(struct env_timer *t)
{
    struct daemon *d = container_of(t, struct daemon, sweep);

    cleanup_uploads(&d->gateway.files);
    if (d->gateway.s3)
        s3_sweep(d->gateway.s3);
    env_timer_set(d->gateway.env, t, env_now(d->gateway.env) + SWEEP_NS);
}

static void on_ready(void *arg, int status)
{
    struct daemon *d = arg;

    if (d->leave_until)
        return;
    if (status < 0) {
        d->gateway.files.key_refused = status == -TC_E_PERM || (status != -TC_E_NOENT && own_key_refusal());
        if (status == -TC_E_NOENT)
            LOG_WARN("gateway", "the directory to serve does not exist; create it, or change root in [gateway]",
                     "root=\"%s\"", d->config.root);
        else if (d->gateway.files.key_refused)
            LOG_WARN("gateway", "the cluster requires a valid key for the gateway; files are not served", "error=%s cure=\"%s\"",
                     tc_error_name(status), GATEWAY_KEY_HINT);
        else
            LOG_WARN("gateway", "cannot reach the metadata cluster yet; files are not served", "error=%s", tc_error_name(status));
        env_timer_set(d->gateway.env, &d->again, env_now(d->gateway.env) + AGAIN_NS);
        return;
    }
    LOG_INFO("gateway", "connected to the cluster; serving files");
    d->gateway.files.fs.client = d->client;
    on_sweep(&d->sweep);
    cleanup_trees(&d->gateway.files);
    if (d->gateway.s3)
        s3_lifecycle_start(d->gateway.s3, d->config.root, d->lifecycle_day_s * 1000);
}

static void open_client(struct daemon *d)
{
    int r = tc_client_open(d->gateway.env, &d->config, on_ready, d, &d->client);

    if (r < 0) {
        LOG_ERR("gateway", "cannot open a session", "error=%s", tc_error_name(r));
        os_env_stop(d->gateway.env, CLI_FAILED);
        return;
    }
    tc_client_report_activity(d->client, d->gateway.activity);
}

static void describe_step(void *arg, const struct step_cause *cause, struct slow_step *out)
{
    const struct gateway *g = arg;

    http_describe_step(g->http, cause, out);
    if (g->s3_http)
        http_describe_step(g->s3_http, cause, out);
}

/* ---- shutdown ---- */

static void on_closed(void *arg, int status)
{
    struct daemon *d = arg;

    os_env_stop(d->gateway.env, status < 0 ? CLI_FAILED : CLI_OK);
}

/* Waits for interrupted uploads to delete their temporary files, and for jobs to end. */
static void on_leave(struct env_timer *t)
{
    struct daemon *d = container_of(t, struct daemon, leave);
    struct env *env = d->gateway.env;
    bool late = env_now(env) >= d->leave_until;

    jobs_shutdown(d->gateway.jobs, late);
    if (d->gateway.files.fs.fibers.n > 0 && !late)
        env_timer_set(env, t, env_now(env) + LEAVE_LOOK_NS);
    else if (d->gateway.files.fs.client)
        tc_client_shutdown(d->client, LEAVE_MS, on_closed, d);
    else
        os_env_stop(env, CLI_OK);
}

static void on_signal(void *arg, int signo)
{
    struct daemon *d = arg;

    if (d->leave_until)
        return;
    LOG_INFO("gateway", "shutting down", "signal=%d", signo);
    d->leave_until = env_now(d->gateway.env) + LEAVE_MS * NS_PER_MS;
    env_timer_cancel(d->gateway.env, &d->again);
    env_timer_cancel(d->gateway.env, &d->sweep);
    http_stop(d->gateway.http);
    if (d->gateway.s3_http)
        http_stop(d->gateway.s3_http);
    cleanup_stop(&d->gateway.files);
    history_stop(d->gateway.history);
    on_leave(&d->leave);
}

/* ---- startup ---- */

/* The caller frees the members `name` and `stores`. */
static struct tc_client_config client_config(const struct daemon *d, const struct config_gateway *g)
{
    const struct config *c = d->members.config;
    const char **stores = tc_calloc((c ? c->n_storages : 0) + 1, sizeof *stores);
    char host[256] = "?";

    for (uint32_t i = 0; c && i < c->n_storages; i++)
        stores[i] = c->storages[i].endpoint;
    (void)gethostname(host, sizeof host - 1);
    return (struct tc_client_config){
        .members = (const char *const *)d->members.endpoints,
        .n_members = d->members.n,
        .stores = stores,
        .n_stores = c ? c->n_storages : 0,
        .name = tc_asprintf("%s:gateway:%s", host, g->listen),
        .root = g->root,
        .wait_ms = g->wait_ms,
        .memory_max = c ? c->limits.client_memory_max : 0,
    };
}

/* Returns the accepted host names, which the caller frees. They include the machine's own, which no foreign page can have. */
static char *own_names(const struct config_gateway *g)
{
    char host[256] = "";

    (void)gethostname(host, sizeof host - 1);
    return tc_asprintf("%s,%s,%.*s.local", g->names ? g->names : "", host, (int)strcspn(host, "."), host);
}

/* Lowers the setting if the clients could otherwise take the descriptors that the connections to the cluster need. */
static unsigned connection_limit(const struct config_gateway *g)
{
    struct rlimit limit = {.rlim_cur = CLI_FILES_MIN};
    unsigned files, fitting;

    (void)getrlimit(RLIMIT_NOFILE, &limit);
    files = (unsigned)MIN(limit.rlim_cur, (rlim_t)UINT_MAX);
    files -= MAX(files / 8, MIN(files / 4, (unsigned)CLI_FILES_OWN));
    fitting = connections_fitting(g->s3_listen ? files / 2 : files);
    if (fitting < g->connections_max)
        LOG_WARN("gateway", "the limit on open files is too low for connections_max; raise it with ulimit -n or LimitNOFILE=",
                 "connections_max=%" PRIu64 " effective=%u", g->connections_max, fitting);
    return (unsigned)MIN(g->connections_max, (uint64_t)fitting);
}

/* Returns 0 or an exit status. */
static int serve_s3(const struct cli *cli, struct daemon *d, const struct config_gateway *g)
{
    const struct http_config http = {.fd = listen_open(g->s3_listen), .tls = d->tls != NULL, .access_log = d->access_log,
                                     .signed_requests = true, .refuse = s3_refuse, .connections_max = d->connections_max,
                                     .is_probe = gateway_is_s3_probe, .activity = d->gateway.activity};
    bool local = false;

    if (http.fd < 0)
        return cli_failed(cli, "cannot listen on %s: %s; choose another address with --s3-listen=ADDRESS:PORT", g->s3_listen,
                          strerror(-http.fd));
    d->gateway.s3 = s3_new(&d->gateway.files, d->gateway.login, d->names, g->s3_script_hosts, d->gateway.s3_anonymous);
    if (http_new(d->gateway.env, &http, gateway_route_s3, &d->gateway, &d->gateway.s3_http) < 0)
        return cli_failed(cli, "cannot start the S3 server");
    if (!listen_check(g->s3_listen, &local) && !local && !d->tls)
        LOG_WARN("gateway", "S3 objects are sent unencrypted; set tls_cert and tls_key, or use a TLS proxy", "s3_listen=%s", g->s3_listen);
    if (d->lifecycle_day_s != DAY_S)
        LOG_WARN("gateway", "lifecycle rules delete objects early; --s3-lifecycle-day is only for tests", "seconds=%" PRIu64,
                 d->lifecycle_day_s);
    LOG_INFO("gateway", "serving S3", "endpoint=http%s://%s", d->tls ? "s" : "", g->s3_listen);
    return 0;
}

static int serve(const struct cli *cli, struct daemon *d, const struct config_gateway *g, int fd)
{
    struct env *env = d->gateway.env;
    static const struct step_observer observer = {.describe = describe_step};
    const struct http_config http = {.fd = fd, .names = d->names, .tls = d->tls != NULL, .access_log = d->access_log,
                                     .connections_max = d->connections_max, .is_probe = gateway_is_probe, .activity = d->gateway.activity};

    admission_init(&d->gateway.files.admission, d->config.memory_max ? d->config.memory_max : TC_MEMORY_DEFAULT);
    d->gateway.watch = status_cache_new(&d->members);
    d->gateway.jobs = jobs_new(env);
    d->gateway.history = history_new(&d->gateway);
    if (http_new(env, &http, gateway_route, &d->gateway, &d->gateway.http) < 0)
        return cli_failed(cli, "cannot start the HTTP server");
    steps_observe(&observer, &d->gateway);
    if (g->s3_listen && serve_s3(cli, d, g) != 0)
        return CLI_FAILED;
    LOG_INFO("gateway", "listening", "url=http%s://%s/ version=%s commit=%s", d->tls ? "s" : "", g->listen, tc_version, tc_commit);
    if (own_key()->n > 0 && own_key()->lines[0].server)
        LOG_WARN("gateway", "the gateway is using the servers' key; give it its own in gateway.key", "file=%s", own_key_path());
    os_env_on_signal(env, SIGTERM, on_signal, d);
    os_env_on_signal(env, SIGINT, on_signal, d);
    d->tracker = server_tracker_new(env, d->config.members, d->config.n_members, &d->client, on_servers_moved, d);
    open_client(d);
    daemon_ready();
    return os_env_run(env);
}

static int run(const struct cli *cli, struct daemon *d, const struct config_gateway *g)
{
    struct env *env;
    bool local = false;
    int status = check_settings(cli, g, &local);

    if (status != CLI_OK)
        return status;
    if (cli_daemon_env(cli, d->members.config, &env) < 0)
        return cli_failed(cli, "cannot start the event loop");
    d->gateway.env = d->gateway.files.fs.env = env;
    d->gateway.settings = g;
    d->gateway.files.upload_max = g->upload_max;
    d->gateway.activity = activity_new(env);
    d->again.fn = on_again;
    d->sweep.fn = on_sweep;
    d->leave.fn = on_leave;
    d->config = client_config(d, g);
    os_env_set_window(env, tc_send_window(&d->config));
    d->names = own_names(g);
    d->connections_max = connection_limit(g);
    if (open_access(cli, d, g, &status) && open_access_log(cli, d, g, &status)) {
        /* The port opens last, because scripts create a login link once it is open, and links from before open_access() are refused. */
        int fd = open_listen(cli, g, local);

        status = fd < 0 ? CLI_FAILED : serve(cli, d, g, fd);
    }
    http_free(d->gateway.http);
    http_free(d->gateway.s3_http);
    history_free(d->gateway.history);
    tc_client_free(d->client);
    os_env_free(env);
    server_tracker_free(d->tracker);
    access_log_close(d->access_log);
    free(d->access_path);
    s3_free(d->gateway.s3);
    pathfs_fini(&d->gateway.files.fs);
    status_cache_free(d->gateway.watch);
    jobs_free(d->gateway.jobs);
    activity_free(d->gateway.activity);
    login_free(d->gateway.login);
    tls_close(d->tls);
    user_unref(d->gateway.everybody);
    user_unref(d->gateway.nobody);
    user_unref(d->gateway.local);
    user_unref(d->gateway.s3_anonymous);
    free((void *)(uintptr_t)d->config.stores);
    free((void *)(uintptr_t)d->config.name);
    free(d->names);
    return status;
}

/* The options that override keys of [gateway] in the configuration. */
static struct setting {
    const char *option, *key;
    bool is_file; /* It names a local file, and may be relative. */
    const char *value;
} given[] = {{"listen", "listen", false, NULL}, {"root", "root", false, NULL},        {"users", "users", true, NULL},
             {"local", "local", false, NULL},
             {"names", "names", false, NULL},   {"tls-cert", "tls_cert", true, NULL}, {"tls-key", "tls_key", true, NULL},
             {"web", "web", true, NULL},        {"access-log", "access_log", true, NULL},
             {"s3-listen", "s3_listen", false, NULL}, {"s3-public-dir", "s3_public_dir", false, NULL},
             {"connections-max", "connections_max", false, NULL}, {"s3-script-hosts", "s3_script_hosts", false, NULL}};
enum { LISTEN, ROOT, USERS, LOCAL, NAMES, TLS_CERT, TLS_KEY, WEB, ACCESS_LOG, S3_LISTEN, S3_PUBLIC_DIR, CONNECTIONS_MAX, S3_SCRIPT_HOSTS };

static bool take_options(const struct cli *cli, struct config *c, int *ret_status)
{
    char err[400], cwd[PATH_MAX];
    bool good = true;

    for (size_t i = 0; i < ARRAY_SIZE(given) && good; i++) {
        bool keyword = i == ACCESS_LOG && given[i].value && is_log_keyword(given[i].value);
        bool relative = given[i].is_file && !keyword && given[i].value && given[i].value[0] != '/' && getcwd(cwd, sizeof cwd);
        char *value = given[i].value ? tc_asprintf("%s%s%s", relative ? cwd : "", relative ? "/" : "", given[i].value) : NULL;

        if (value && config_set(c, "gateway", given[i].key, value, err, sizeof err) < 0) {
            *ret_status = cli_usage_error(cli, "--%s: %s", given[i].option, err);
            good = false;
        }
        free(value);
    }
    if (good && config_unresolved(c, "gateway", 0, NULL)) {
        (void)cli_failed(cli, "%s", config_unresolved(c, "gateway", 0, NULL));
        *ret_status = CLI_CONFIG;
        good = false;
    }
    return good;
}

struct broken {
    const char *path;
    unsigned n;
};

static void on_broken_line(void *arg, uint32_t line, const char *what, bool ignored)
{
    struct broken *b = arg;

    b->n += ignored;
    fprintf(stderr, "%s:%" PRIu32 ": %s%s\n", b->path, line, ignored ? "" : "warning: ", what);
}

/* Returns an exit status. */
static int check_users(const struct cli *cli, const char *path)
{
    FILE *f = fopen(path, "re");
    char *text = tc_malloc(USERS_FILE_MAX);
    struct broken broken = {.path = path};
    size_t n = f ? fread(text, 1, USERS_FILE_MAX, f) : 0;

    if (f)
        users_free(users_parse(text, n, NULL, on_broken_line, &broken));
    else
        (void)cli_failed(cli, "the users file %s cannot be read: %s", path, strerror(errno));
    if (f)
        (void)fclose(f);
    free(text);
    return !f ? CLI_CONFIG : broken.n ? CLI_FAILED : CLI_OK;
}

/* The gateway's part of --check-config, which runs before the common part prints its verdict. Returns an exit status. */
static int check(const struct cli *cli)
{
    struct config *c;
    struct env *env = NULL;
    struct tls *tls = NULL;
    char err[1024];
    bool local = false;
    int status = CLI_OK;

    if (config_load(cli->config_path, &c, err, sizeof err) < 0)
        return CLI_OK; /* the common part reports it */
    if (take_options(cli, c, &status))
        status = check_settings(cli, &c->gateway, &local);
    if (status == CLI_OK && config_literal(c, "gateway")) {
        (void)cli_failed(cli, "%s", config_literal(c, "gateway"));
        status = CLI_CONFIG;
    }
    if (status == CLI_OK && c->gateway.users)
        status = check_users(cli, c->gateway.users);
    if (status == CLI_OK && c->gateway.tls_cert && os_env_new(NULL, &env) == 0 &&
        tls_open(env, c->gateway.tls_cert, c->gateway.tls_key, &tls, err, sizeof err) < 0) {
        (void)cli_failed(cli, "%s", err);
        status = CLI_CONFIG;
    }
    os_env_free(env);
    tls_close(tls);
    config_free(c);
    return status;
}

int main(int argc, char **argv)
{
    const char *servers = NULL, *day = NULL;
    const struct cli_option options[] = {
        {.name = "servers", .value = "LIST", .text = "connect to these metadata servers, HOST[:PORT],..., without a configuration file",
         .string = &servers},
        {.name = "listen", .value = "ADDRESS:PORT", .text = "listen here; a non-loopback address requires --users",
         .by_default = "127.0.0.1:7480", .string = &given[LISTEN].value},
        {.name = "s3-listen", .value = "ADDRESS:PORT", .text = "also serve the S3 API, here; requires --users",
         .string = &given[S3_LISTEN].value},
        {.name = "s3-public-dir", .value = "DIR", .text = "allow the S3 buckets in this directory to be made public",
         .string = &given[S3_PUBLIC_DIR].value},
        {.name = "s3-script-hosts", .value = "LIST", .text = "let S3 objects run scripts on these host names",
         .string = &given[S3_SCRIPT_HOSTS].value},
        {.name = "users", .value = "FILE", .text = "require a login, with this users file (see tercet gateway)",
         .string = &given[USERS].value},
        {.name = "local", .value = "ROLE", .text = "the role of local clients that do not log in", .by_default = "none",
         .string = &given[LOCAL].value},
        {.name = "root", .value = "DIR", .text = "serve this directory of the cluster as /", .by_default = "/",
         .string = &given[ROOT].value},
        {.name = "names", .value = "LIST", .text = "host names to accept besides IP addresses and localhost",
         .string = &given[NAMES].value},
        {.name = "tls-cert", .value = "FILE", .text = "serve HTTPS with this PEM certificate chain", .string = &given[TLS_CERT].value},
        {.name = "tls-key", .value = "FILE", .text = "the certificate's private key, in PEM format", .string = &given[TLS_KEY].value},
        {.name = "access-log", .value = "FILE", .text = "log every request to FILE; - is standard output, and off disables the log",
         .string = &given[ACCESS_LOG].value},
        {.name = "connections-max", .value = "N", .text = "serve at most N requests at a time on each port", .by_default = "4096",
         .string = &given[CONNECTIONS_MAX].value},
        {.name = "web", .value = "DIR", .text = "serve the dashboard from this directory (for development)", .string = &given[WEB].value},
        {.name = "s3-lifecycle-day", .value = "SECONDS", .text = "shorten the day of S3 lifecycle rules (for tests)", .string = &day},
        {0},
    };
    struct cli cli = {
        .program = "tercet-gateway",
        .synopsis = "[--config=FILE | --servers=LIST] [OPTION...]",
        .summary = "Serves the files of a Tercet cluster, its management API and the dashboard over HTTP.\n"
                   "The options can also be set in the [gateway] section of the configuration file; see tercet.conf(5).",
        .examples = "tercet-gateway --config=/etc/tercet/tercet.conf\n"
                    "tercet-gateway --servers=m1,m2,m3 --listen=0.0.0.0:7480 --users=gateway.users --access-log=access.log",
        .options = options,
        .config = true,
        .key_name = "gateway.key",
    };
    struct daemon d = {.lifecycle_day_s = DAY_S};
    struct config *own = NULL;
    int status;

    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args > 0)
        return cli_usage_error(&cli, "unexpected argument '%s'; see --help", cli.args[0]);
    if (day && (!s3_number(day, &d.lifecycle_day_s) || d.lifecycle_day_s == 0 || d.lifecycle_day_s > DAY_S))
        return cli_usage_error(&cli, "--s3-lifecycle-day=%s: expected 1 to %d seconds", day, DAY_S);
    status = cli.check_config ? check(&cli) : CLI_OK;
    if (status != CLI_OK || !tool_members_open(&cli, servers, &d.members, &status))
        return status;
    if (!d.members.config)
        own = config_new();
    if (take_options(&cli, own ? own : d.members.config, &status)) {
        if (own && own->notes) /* Those of a configuration file are logged. */
            fputs(own->notes, stderr);
        status = run(&cli, &d, own ? &own->gateway : &d.members.config->gateway);
    }
    config_free(own);
    tool_members_fini(&d.members);
    return status;
}
