/* SPDX-License-Identifier: Apache-2.0 */
#include "common/config/cli.h"

#include <getopt.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/auth/own_key.h"
#include "common/base/build.h"
#include "common/config/daemon.h"
#include "common/config/reachability.h"

#define OPTIONS_MAX (CLI_OPTIONS_MAX + 10) /* with aliases and the common options */

enum { OPT_HELP = 256, OPT_VERSION, OPT_CONFIG, OPT_CHECK, OPT_KEY, OPT_OWN };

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

void cli_print_option(const struct cli_option *o)
{
    char left[64];

    snprintf(left, sizeof left, "%c%c%s--%s%s%s", o->letter ? '-' : ' ', o->letter ? o->letter : ' ', o->letter ? ", " : "  ", o->name,
             o->value ? "=" : "", o->value ? o->value : "");
    printf("  %-25s  %s", left, o->text);
    if (o->by_default)
        printf(" (default: %s)", o->by_default);
    putchar('\n');
}

static bool own_letter(const struct cli *c, char letter)
{
    for (const struct cli_option *o = c->options; o && o->name; o++) {
        if (o->letter == letter)
            return true;
    }
    return false;
}

void cli_print_common_options(const struct cli *c)
{
    if (c->config && !c->hides_config)
        cli_print_option(&(struct cli_option){.name = "config", .value = "FILE", .text = "the configuration file",
                                              .by_default = "$" CONFIG_PATH_VARIABLE " or " CONFIG_PATH_DEFAULT});
    if (c->config && !c->hides_config && !c->writes_config) {
        cli_print_option(&(struct cli_option){.name = "key", .value = "FILE", .text = "the key to authenticate with, or none"});
        cli_print_option(&(struct cli_option){.name = "check-config", .text = "check the configuration and exit"});
    }
    cli_print_option(&(struct cli_option){.name = "help", .letter = own_letter(c, 'h') ? 0 : 'h', .text = "show this help"});
    cli_print_option(&(struct cli_option){.name = "version", .text = "show the version and commit"});
}

static void print_help(struct cli *c)
{
    c->help = true;
    if (c->own_help)
        return;
    printf("usage: %s %s\n\n%s\n\nOptions:\n", c->program, c->synopsis, c->summary);
    for (const struct cli_option *o = c->options; o && o->name; o++)
        cli_print_option(o);
    cli_print_common_options(c);
    if (c->examples)
        printf("\nExamples:\n");
    for (const char *line = c->examples; line && *line;) {
        size_t n = strcspn(line, "\n");

        printf("  %.*s\n", (int)n, line);
        line += n + (line[n] == '\n');
    }
    if (c->config && c->settings)
        printf("\nSee tercet.conf(5) for the configuration file.\n");
}

/* Take the value of own option @o. Returns 0 or a status. */
static int take_own(struct cli *c, const struct cli_option *o)
{
    struct parsed p;
    char note[DURATION_NOTE];

    c->given |= 1u << (o - c->options);
    if (o->flag) {
        *o->flag = true;
        return 0;
    }
    if (o->string) {
        *o->string = optarg;
        return 0;
    }
    p = o->unit_ns ? parse_duration(optarg, o->unit_ns) : parse_number(optarg);
    if (p.error)
        return cli_usage_error(c, "invalid --%s %s: %s", o->name, cli_quote(optarg), p.error);
    if (parse_number(optarg).error && duration_note("", optarg, p, o->unit_ns, note)) /* The help gives the unit of a bare number. */
        cli_note(c, "%s", note);
    if (o->max && (p.value < o->min || p.value > o->max))
        return cli_usage_error(c, "invalid --%s %s: expected %" PRIu64 " to %" PRIu64 "%s", o->name, cli_quote(optarg), o->min, o->max,
                               o->unit_ns == NS_PER_S ? " seconds" : "");
    *o->number = p.value;
    return 0;
}

bool cli_given(const struct cli *c, const char *name)
{
    const struct cli_option *o = c->options;

    while (o->name && strcmp(o->name, name) != 0)
        o++;
    ASSERT(o->name);
    return c->given & (1u << (o - c->options));
}

static size_t fill_options(const struct cli *c, struct option *longs, char *letters)
{
    size_t n = 0, k = 0;

    letters[k++] = ':';
    for (const struct cli_option *o = c->options; o && o->name; o++) {
        ASSERT(n + 7 < OPTIONS_MAX && o - c->options < CLI_OPTIONS_MAX);
        longs[n++] = (struct option){o->name, o->value ? required_argument : no_argument, NULL, OPT_OWN + (int)(o - c->options)};
        if (o->alias)
            longs[n++] = (struct option){o->alias, o->value ? required_argument : no_argument, NULL, OPT_OWN + (int)(o - c->options)};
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

bool cli_value_follows(const struct cli_option *options, const char *word)
{
    struct option longs[OPTIONS_MAX + 1];
    char letters[2 * OPTIONS_MAX + 3];
    size_t n = fill_options(&(struct cli){.options = options, .config = true}, longs, letters);
    bool follows = false;

    if (word[1] != '-') {
        const char *letter = strchr(letters + 1, word[1]);

        return letter && !word[2] && letter[1] == ':';
    }
    for (size_t i = 0; word[2] && i < n; i++) {
        if (strcmp(longs[i].name, word + 2) == 0)
            return longs[i].has_arg;
        follows = follows || (longs[i].has_arg && strncmp(longs[i].name, word + 2, strlen(word + 2)) == 0); /* an abbreviation */
    }
    return follows;
}

/* getopt_long() has refused the long option @given. */
static int bad_option(const struct cli *c, const char *given)
{
    struct option longs[OPTIONS_MAX + 1];
    char letters[2 * OPTIONS_MAX + 3], *option = tc_asprintf("%.*s", (int)strcspn(given, "="), given);
    const char *names[OPTIONS_MAX], *matches[OPTIONS_MAX], *word = option + strspn(option, "-"), *best;
    size_t n = fill_options(c, longs, letters), n_matches = 0;

    for (size_t i = 0; i < n; i++) {
        names[i] = longs[i].name;
        if (*word && strncmp(names[i], word, strlen(word)) == 0)
            matches[n_matches++] = names[i];
    }
    best = cli_meant(word, names, n);
    if (optopt)
        (void)cli_usage_error(c, "option %s does not take a value", cli_quote(option));
    else if (n_matches > 1)
        (void)cli_usage_error(c, "option %s is ambiguous; did you mean --%s or --%s?", cli_quote(option), matches[0], matches[1]);
    else if (best)
        (void)cli_usage_error(c, "unknown option %s; did you mean --%s?", cli_quote(option), best);
    else
        (void)cli_usage_error(c, "unknown option %s; see --help", cli_quote(option));
    free(option);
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
        c->config_from_env = false;
        return -1;
    case OPT_CHECK:
        c->check_config = true;
        return -1;
    case OPT_KEY:
        c->key = optarg;
        return -1;
    case ':':
        return cli_usage_error(c, "option %s needs a value; see --help", argv[optind - 1]);
    case '?':
        if (optopt && optopt < OPT_HELP)
            return cli_usage_error(c, "unknown option -%c; see --help", optopt);
        return bad_option(c, argv[optind - 1]);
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
    const char *from_env = c->config ? secure_getenv(CONFIG_PATH_VARIABLE) : NULL;
    int opt;

    fill_options(c, longs, letters);
    c->config_from_env = from_env && *from_env;
    c->config_path = c->config_from_env ? from_env : CONFIG_PATH_DEFAULT;
    c->argv = argv;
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
    if (config_unresolved(g, c->server, n->id, NULL))
        return cli_fail(c, FAIL_CONFIG, "%s", config_unresolved(g, c->server, n->id, NULL));
    if (daemon_check_dir(n->data, meta ? "identity.0" : "state-a", why, sizeof why) < 0)
        return cli_fail(c, FAIL_CONFIG, "[%s.%" PRIu64 "] data=%s", c->server, id, why);
    if (n->fast && access(n->fast, F_OK) < 0 && errno != EACCES)
        return cli_fail(c, FAIL_CONFIG, "[%s.%" PRIu64 "] fast=%s: %s", c->server, id, n->fast, strerror(errno));
    if (n->fast && (daemon_check_mounted(n->fast, why, sizeof why) < 0 || daemon_check_dir(n->fast, "state-a", why, sizeof why) < 0))
        return cli_fail(c, FAIL_CONFIG, "[%s.%" PRIu64 "] fast=%s", c->server, id, why);
    return CLI_OK;
}

int cli_status_of(int err)
{
    return err == -TC_E_CONFIG || err == -TC_E_WRONG_CLUSTER || err == -TC_E_VERSION ? CLI_CONFIG : CLI_FAILED;
}

bool cli_key(struct cli *c, const struct config *config, int *ret_status)
{
    const char *given = c->key ? c->key : config ? config->cluster.key : NULL;
    char *beside = own_key_default_path(c->config_path), err[1024];
    char *own = tc_asprintf("%.*s%s", (int)(strlen(beside) - 3), beside, c->key_name ? c->key_name : "key");
    bool named = given || (c->key_name && access(own, F_OK) == 0);
    const char *path = c->key ? c->key : c->mount_key ? c->mount_key : given ? given : named ? own : beside;
    int r = own_key_open(path, named && path != c->mount_key, c->server != NULL, err, sizeof err);

    if (r == 0 && c->key_name && !named)
        own_key_prefer(own);
    free(own);
    free(beside);
    if (r == 0)
        return true;
    *ret_status = cli_fail(c, FAIL_KEY, "%s", err);
    if (c->server && !c->check_config)
        *ret_status = CLI_CONFIG;
    return false;
}

bool cli_config(struct cli *c, struct config **ret_config, int *ret_status)
{
    char err[1024];
    int r = config_load(c->config_path, ret_config, err, sizeof err);

    if (r < 0) {
        *ret_status = cli_fail(c, FAIL_CONFIG, "%s%s", c->config_from_env ? CONFIG_PATH_VARIABLE ": " : "", err);
        if (c->server && !c->check_config)
            *ret_status = CLI_CONFIG;
        return false;
    }
    if (c->check_config && config_literal(*ret_config, "cluster")) {
        *ret_status = cli_fail(c, FAIL_CONFIG, "%s", config_literal(*ret_config, "cluster"));
        *ret_config = config_free(*ret_config);
        return false;
    }
    if (!cli_key(c, *ret_config, ret_status)) {
        *ret_config = config_free(*ret_config);
        return false;
    }
    if (c->check_config) {
        const struct config *g = *ret_config;

        printf("%s is valid: cluster %s, %" PRIu32 " metadata server%s, %" PRIu32 " storage node%s, n=%" PRIu64 " w=%" PRIu64 " r=%" PRIu64
               "\n", cli_quote(c->config_path), cli_quote(g->cluster.name), g->n_metas, plural(g->n_metas), g->n_storages,
               plural(g->n_storages), g->cluster.n, g->cluster.w, g->cluster.r);
        (void)fflush(stdout);
        for (const char *line = g->notes; line && *line; line += strcspn(line, "\n") + 1)
            cli_note(c, "%.*s", (int)strcspn(line, "\n"), line);
        (void)reachability_warn(g, stderr);
        *ret_status = check_directory(c, g);
        *ret_config = config_free(*ret_config);
        return false;
    }
    return true;
}
