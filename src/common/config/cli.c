/* SPDX-License-Identifier: Apache-2.0 */
#include "common/cli.h"

#include <errno.h>
#include <getopt.h>
#include <inttypes.h>
#include <malloc.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "common/ballast.h"
#include "common/budget.h"
#include "common/build.h"
#include "common/daemon.h"
#include "common/os_env.h"
#include "common/own_key.h"
#include "common/reach.h"

#define OPTIONS_MAX 24
#define FILES_WANTED 65536
#define MMAP_THRESHOLD (32 << 20)

enum { OPT_HELP = 256, OPT_VERSION, OPT_CONFIG, OPT_CHECK, OPT_KEY, OPT_OWN };

static void print_error(const struct cli *c, const char *fmt, va_list ap)
{
    fprintf(stderr, "%s: ", c->program);
    vfprintf(stderr, fmt, ap);
    fputc('\n', stderr);
}

int cli_usage_error(const struct cli *c, const char *fmt, ...)
{
    va_list ap;

    va_start(ap, fmt);
    print_error(c, fmt, ap);
    va_end(ap);
    return CLI_USAGE;
}

int cli_failed(const struct cli *c, const char *fmt, ...)
{
    va_list ap;

    va_start(ap, fmt);
    print_error(c, fmt, ap);
    va_end(ap);
    return CLI_FAILED;
}

/* Letters to change, add, leave out or exchange with the next until @a is @b; at most WORD_MAX of either are looked at. */
enum { WORD_MAX = 16 };
static unsigned distance(const char *a, const char *b)
{
    unsigned d[WORD_MAX + 1][WORD_MAX + 1], n = (unsigned)strnlen(a, WORD_MAX), m = (unsigned)strnlen(b, WORD_MAX);

    for (unsigned i = 0; i <= n; i++) {
        for (unsigned k = 0; k <= m; k++) {
            if (i == 0 || k == 0) {
                d[i][k] = i + k;
                continue;
            }
            d[i][k] = MIN(MIN(d[i - 1][k], d[i][k - 1]) + 1, d[i - 1][k - 1] + (a[i - 1] != b[k - 1]));
            if (i > 1 && k > 1 && a[i - 1] == b[k - 2] && a[i - 2] == b[k - 1])
                d[i][k] = MIN(d[i][k], d[i - 2][k - 2] + 1);
        }
    }
    return d[n][m];
}

const char *cli_meant(const char *word, const char *const *names, size_t n)
{
    const char *best = NULL;
    unsigned least = 3;

    for (size_t i = 0; i < n; i++) {
        unsigned d = distance(word, names[i]);

        if (d < least && d < strlen(names[i]) / 2) {
            least = d;
            best = names[i];
        }
    }
    return best;
}

static void print_option(char letter, const char *name, const char *value, const char *text)
{
    char left[64];

    snprintf(left, sizeof left, "%c%c%s--%s%s%s", letter ? '-' : ' ', letter ? letter : ' ',
             letter ? ", " : "  ", name, value ? "=" : "", value ? value : "");
    printf("  %-26s %s\n", left, text);
}

static bool own_letter(const struct cli *c, char letter)
{
    for (const struct cli_option *o = c->options; o && o->name; o++) {
        if (o->letter == letter)
            return true;
    }
    return false;
}

static void print_help(const struct cli *c)
{
    printf("usage: %s %s\n\n%s\n\n", c->program, c->synopsis, c->summary);
    for (const struct cli_option *o = c->options; o && o->name; o++)
        print_option(o->letter, o->name, o->value, o->text);
    if (c->config)
        print_option(0, "config", "FILE", "the cluster's configuration (" CONFIG_PATH_DEFAULT ")");
    if (c->config && !c->writes_config)
        print_option(0, "check-config", NULL, "check the configuration, say what is wrong, and exit");
    print_option(own_letter(c, 'h') ? 0 : 'h', "help", NULL, "this");
    print_option(0, "version", NULL, "version and commit of the program");
    if (c->config && c->settings)
        printf("\ntercet.conf(5) has the settings of the configuration.\n");
}

static bool parse_u64(const char *s, uint64_t *ret)
{
    char *end;

    if (*s < '0' || *s > '9')
        return false;
    errno = 0;
    *ret = strtoull(s, &end, 10);
    return errno == 0 && *end == '\0';
}

/* Take the value of own option @o. Returns 0 or a status. */
static int take_own(const struct cli *c, const struct cli_option *o)
{
    if (o->flag)
        *o->flag = true;
    else if (o->string)
        *o->string = optarg;
    else if (!parse_u64(optarg, o->number))
        return cli_usage_error(c, "--%s=%s: not a number", o->name, optarg);
    return 0;
}

static size_t fill_options(const struct cli *c, struct option *longs, char *letters)
{
    size_t n = 0, k = 0;

    letters[k++] = ':';
    for (const struct cli_option *o = c->options; o && o->name; o++) {
        ASSERT(n + 6 < OPTIONS_MAX);
        longs[n] = (struct option){o->name, o->value ? required_argument : no_argument, NULL,
                                   OPT_OWN + (int)n};
        n++;
        if (o->letter) {
            letters[k++] = o->letter;
            if (o->value)
                letters[k++] = ':';
        }
    }
    if (!own_letter(c, 'h'))
        letters[k++] = 'h';
    letters[k] = '\0';
    longs[n++] = (struct option){"help", no_argument, NULL, OPT_HELP};
    longs[n++] = (struct option){"version", no_argument, NULL, OPT_VERSION};
    if (c->config) {
        longs[n++] = (struct option){"config", required_argument, NULL, OPT_CONFIG};
        if (!c->writes_config)
            longs[n++] = (struct option){"check-config", no_argument, NULL, OPT_CHECK};
        longs[n++] = (struct option){"key", required_argument, NULL, OPT_KEY};
    }
    longs[n] = (struct option){0};
    return n;
}

static int no_such_option(const struct cli *c, const char *given)
{
    struct option longs[OPTIONS_MAX + 1];
    char letters[2 * OPTIONS_MAX + 3], *word = tc_strdup(given + strspn(given, "-"));
    const char *names[OPTIONS_MAX], *best;
    size_t n = fill_options(c, longs, letters);

    for (size_t i = 0; i < n; i++)
        names[i] = longs[i].name;
    word[strcspn(word, "=")] = 0;
    best = cli_meant(word, names, n);
    if (best && strcmp(best, word) != 0)
        (void)cli_usage_error(c, "%s: no such option; did you mean --%s? See --help", given, best);
    else
        (void)cli_usage_error(c, "%s: no such option, or a value where none belongs; see --help", given);
    free(word);
    return CLI_USAGE;
}

/* One option. Returns -1 to go on, else the exit status. */
static int take_option(struct cli *c, int opt, char **argv)
{
    int r = 0;

    switch (opt) {
    case OPT_HELP:
        print_help(c);
        return CLI_OK;
    case OPT_VERSION:
        printf("%s %s\n", c->program, tc_build);
        return CLI_OK;
    case OPT_CONFIG:
        c->config_path = optarg;
        c->config_given = true;
        return -1;
    case OPT_CHECK:
        c->check_config = true;
        return -1;
    case OPT_KEY:
        c->key = optarg;
        return -1;
    case ':':
        return cli_usage_error(c, "%s needs a value; see --help", argv[optind - 1]);
    case '?':
        if (optopt && optopt < 256)
            return cli_usage_error(c, "unknown option -%c; see --help", optopt);
        return no_such_option(c, argv[optind - 1]);
    default:
        break;
    }
    if (opt == 'h' && !own_letter(c, 'h')) {
        print_help(c);
        return CLI_OK;
    }
    if (opt >= OPT_OWN) {
        r = take_own(c, &c->options[opt - OPT_OWN]);
    } else {
        for (const struct cli_option *o = c->options; o && o->name; o++) {
            if (o->letter == opt)
                r = take_own(c, o);
        }
    }
    return r == 0 ? -1 : r;
}

bool cli_parse(struct cli *c, int argc, char **argv, int *ret_status)
{
    struct option longs[OPTIONS_MAX + 1];
    char letters[2 * OPTIONS_MAX + 3];
    int opt;

    fill_options(c, longs, letters);
    c->config_path = CONFIG_PATH_DEFAULT;
    optind = 0;
    opterr = 0;
    while ((opt = getopt_long(argc, argv, letters, longs, NULL)) != -1) {
        int r = take_option(c, opt, argv);

        if (r >= 0) {
            *ret_status = r;
            return false;
        }
    }
    c->n_args = argc - optind;
    c->args = argv + optind;
    c->argv = argv;
    return true;
}

/* The directory of the server that --id names, if one is named. Returns a status. */
static int check_directory(const struct cli *c, const struct config *g)
{
    bool meta = c->server && strcmp(c->server, "meta") == 0;
    const struct config_node *n;
    uint64_t id = 0;
    char why[600];

    for (const struct cli_option *o = c->server ? c->options : NULL; o && o->name; o++)
        if (strcmp(o->name, "id") == 0)
            id = *o->number;
    if (id == 0)
        return CLI_OK;
    n = id > UINT32_MAX ? NULL : meta ? config_meta(g, (uint32_t)id) : config_storage(g, (uint32_t)id);
    if (!n)
        return cli_usage_error(c, "%s has no section [%s.%" PRIu64 "]", c->config_path, c->server, id);
    if (daemon_check_dir(n->data, meta ? "identity.0" : "state-a", why, sizeof why) < 0)
        return cli_failed(c, "[%s.%" PRIu64 "] data=%s", c->server, id, why);
    return CLI_OK;
}

int cli_status_of(int err)
{
    return err == -TC_E_CONFIG || err == -TC_E_WRONG_CLUSTER || err == -TC_E_VERSION ? CLI_CONFIG : CLI_FAILED;
}

bool cli_key(struct cli *c, const struct config *config, int *ret_status)
{
    const char *given = c->key ? c->key : config ? config->cluster.key : NULL;
    char *beside = own_key_beside(c->config_path), err[1024];
    char *own = tc_asprintf("%.*s%s", (int)(strlen(beside) - 3), beside, c->key_name ? c->key_name : "key");
    bool named = given || (c->key_name && access(own, F_OK) == 0);
    int r = own_key_open(given ? given : named ? own : beside, named, c->server != NULL, err, sizeof err);

    if (r == 0 && c->key_name && !named)
        own_key_prefer(own);
    free(own);
    free(beside);
    if (r == 0)
        return true;
    *ret_status = cli_failed(c, "%s", err);
    if (c->server && !c->check_config)
        *ret_status = CLI_CONFIG;
    return false;
}

bool cli_config(struct cli *c, struct config **ret_config, int *ret_status)
{
    char err[1024];
    int r = config_load(c->config_path, ret_config, err, sizeof err);

    if (r < 0) {
        *ret_status = cli_failed(c, "%s", err);
        if (c->server && !c->check_config)
            *ret_status = CLI_CONFIG;
        return false;
    }
    if (!cli_key(c, *ret_config, ret_status)) {
        *ret_config = config_free(*ret_config);
        return false;
    }
    if (c->check_config) {
        const struct config *g = *ret_config;

        printf("%s: good: cluster %s, %" PRIu32 " metadata members, %" PRIu32
               " storage nodes, n=%" PRIu64 " w=%" PRIu64 " r=%" PRIu64 "\n",
               c->config_path, g->cluster.name, g->n_metas, g->n_storages, g->cluster.n, g->cluster.w,
               g->cluster.r);
        (void)fflush(stdout);
        (void)reach_warn(g, stderr);
        *ret_status = check_directory(c, g);
        *ret_config = config_free(*ret_config);
        return false;
    }
    return true;
}

int cli_daemon_env(const struct cli *c, const struct config *config, struct env **ret_env)
{
    struct rlimit files;
    int r;

    (void)signal(SIGPIPE, SIG_IGN);
    /* Buffers of up to 1 MiB come and go all the time: not by mmap and page faults, each time. */
    (void)mallopt(M_MMAP_THRESHOLD, MMAP_THRESHOLD);
    (void)mallopt(M_TRIM_THRESHOLD, 2 * MMAP_THRESHOLD);
    /*
     * A server's loop moves between threads (os_env_do_quick_jobs), and memory freed in one arena is never reused by another.
     * With several arenas, each of them would grow to the size of the whole working set.
     */
    (void)mallopt(M_ARENA_MAX, c->server ? 1 : 4);
    if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur < FILES_WANTED) {
        files.rlim_cur = MIN(files.rlim_max, (rlim_t)FILES_WANTED);
        (void)setrlimit(RLIMIT_NOFILE, &files); /* fewer will do for a small cluster */
    }
    log_setup(config ? (enum log_level)config->log.level : LOG_LEVEL_INFO, 2);
    if (config && config->notes)
        LOG_WARN("config", "read in a way that may not be expected", "notes=\"%s\"", config->notes);
    if (c->server && config && config->limits.memory_max < BUDGET_MIN)
        LOG_WARN("config", "memory_max is below the minimum that a server needs; the minimum applies instead",
                 "memory_max=%llu minimum=%llu", (unsigned long long)config->limits.memory_max, (unsigned long long)BUDGET_MIN);
    r = os_env_new(NULL, ret_env);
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
    *ret_status = cli_failed(c, "it may open %u files, and needs %d: raise the limit (ulimit -n, LimitNOFILE= of its unit)", *ret_files,
                             CLI_FILES_MIN);
    return false;
}

#define ROOM_VARIABLE "TERCET_AWAIT_ROOM"

/* What is kept back is for this, too. */
static bool room(const char *dir)
{
    uint64_t total, avail;

    if (vfs_space(vfs_posix(), dir, &total, &avail) < 0)
        return true; /* opening it will say why */
    return avail + ballast_held(vfs_posix(), dir) >= ballast_size(total) / 4;
}

int cli_again(const struct cli *c, const char *why)
{
    sigset_t none;

    LOG_WARN("main", "starting again", "why=\"%s\"", why);
    (void)sigemptyset(&none);
    (void)sigprocmask(SIG_SETMASK, &none, NULL);
    (void)execv("/proc/self/exe", c->argv);
    return cli_failed(c, "cannot start again: %s", strerror(errno));
}

int cli_again_with_room(const struct cli *c, const char *dir)
{
    LOG_ERR("main", "the disk is full: ending, to start again when there is room", "dir=%s", dir);
    (void)setenv(ROOM_VARIABLE, "1", 1);
    return cli_again(c, "disk full");
}

void cli_await_room(const char *dir)
{
    if (!getenv(ROOM_VARIABLE))
        return;
    (void)unsetenv(ROOM_VARIABLE);
    do
        (void)sleep(1);
    while (!room(dir));
}
