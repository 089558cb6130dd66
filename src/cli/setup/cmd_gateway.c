/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet gateway: who may log in at tercet-gateway. It edits the users file, line by line: comments, and lines of others
 * that it does not understand, stay. A gateway takes a changed file within some seconds.
 */
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "gateway/session.h"
#include "tercet.h"
#include "terminal.h"

#define GATEWAY_GROUP "tercet-gateway" /* of its unit */
#define LISTEN "127.0.0.1:7480"
#define PASSWORD_SIZE 512

struct gateway_cmd {
    struct cli *cli;
    bool json;
    const char *users, *role, *directory, *url;
    const char *name;
    char *own_url; /* if none is given */
    char path[PATH_MAX]; /* of the users file; if it is a link: where that leads */
    char *text;          /* of it */
    size_t len;
    struct stat st;
    bool exists;
    int lock;
    struct users *all;
    bool lists; /* tells of broken lines, too */
    unsigned n_broken;
};

/* ---- the file ---- */

static void on_problem(void *arg, uint32_t line, const char *what)
{
    struct gateway_cmd *c = arg;

    if (c->lists)
        fprintf(stderr, "%s:%u: %s\n", c->path, line, what);
    c->n_broken++;
}

/* Returns 0 or an exit status. */
static int load(struct gateway_cmd *c)
{
    FILE *f;

    if (!realpath(c->users, c->path))
        snprintf(c->path, sizeof c->path, "%s", c->users);
    f = fopen(c->path, "re");
    if (!f && errno != ENOENT)
        return cli_failed(c->cli, "%s: %s", c->path, strerror(errno));
    c->exists = f != NULL;
    c->text = tc_calloc(1, USERS_FILE_MAX + 1);
    if (f) {
        c->len = fread(c->text, 1, USERS_FILE_MAX + 1, f);
        (void)fstat(fileno(f), &c->st);
        if (ferror(f) || c->len > USERS_FILE_MAX) {
            (void)fclose(f);
            return cli_failed(c->cli, "%s: %s", c->path, c->len > USERS_FILE_MAX ? "too long for a users file" : "cannot be read");
        }
        (void)fclose(f);
    }
    c->all = users_parse(c->text, c->len, NULL, on_problem, c);
    return 0;
}

/* One change at a time. The directory is locked: that leaves no file behind. */
static int lock(struct gateway_cmd *c)
{
    char *copy = tc_strdup(c->users);

    c->lock = open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    free(copy);
    if (c->lock < 0 || flock(c->lock, LOCK_EX) < 0)
        return cli_failed(c->cli, "the directory of %s: %s", c->users, strerror(errno));
    return 0;
}

/* Only who runs the gateway may read it. */
static void set_owner(const struct gateway_cmd *c, int fd)
{
    const struct group *g = c->exists ? NULL : getgrnam(GATEWAY_GROUP);
    bool given = c->exists ? fchown(fd, c->st.st_uid, c->st.st_gid) == 0 : g && fchown(fd, (uid_t)-1, g->gr_gid) == 0;

    (void)fchmod(fd, c->exists ? c->st.st_mode & 0777 : given ? 0640 : 0600);
}

/* Write it anew, with @line (NULL: none) in the place of the name's, or at the end. Returns 0 or an exit status. */
static int store(struct gateway_cmd *c, const char *line)
{
    char *path = tc_asprintf("%s.%d", c->path, (int)getpid());
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600), status;
    FILE *f = fd < 0 ? NULL : fdopen(fd, "w");
    size_t name_len = strlen(c->name);
    bool good = f != NULL;

    for (const char *s = c->text, *end = s + c->len; good && s < end;) {
        const char *eol = memchr(s, '\n', (size_t)(end - s)), *next = eol ? eol + 1 : end;
        bool its = (size_t)(next - s) > name_len && memcmp(s, c->name, name_len) == 0 && s[name_len] == ':';

        if (!its)
            good = fwrite(s, 1, (size_t)(next - s), f) == (size_t)(next - s) && (eol || fputc('\n', f) != EOF);
        else if (line)
            good = fprintf(f, "%s\n", line) > 0;
        line = its ? NULL : line;
        s = next;
    }
    if (good && line)
        good = fprintf(f, "%s\n", line) > 0;
    if (f)
        set_owner(c, fd);
    good = good && fflush(f) == 0 && fsync(fd) == 0 && rename(path, c->path) == 0 && fsync(c->lock) == 0;
    status = good ? 0 : cli_failed(c->cli, "%s: %s", path, strerror(errno));
    if (f)
        (void)fclose(f);
    if (!good && fd >= 0)
        (void)unlink(path);
    free(path);
    return status;
}

/* ---- a line ---- */

static void on_wrong(void *arg, uint32_t line TC_UNUSED, const char *what)
{
    (void)cli_usage_error(arg, "%s", what);
}

/* As it was, but for what the options say. @hash: taken. Returns 0 or an exit status. */
static int put(struct gateway_cmd *c, const struct user *old, char *hash)
{
    char *was = old ? path_text(&old->root) : tc_strdup("/"), *line;
    const char *role = c->role ? c->role : role_name(old ? old->role : ROLE_READ), *dir = c->directory ? c->directory : was;
    struct users *one;
    int status;

    line = tc_asprintf("%s:%s:%s%s%s", c->name, hash, role, strcmp(dir, "/") == 0 ? "" : ":", strcmp(dir, "/") == 0 ? "" : dir);
    one = strpbrk(line, "\r\n") ? NULL : users_parse(line, strlen(line), NULL, on_wrong, c->cli);
    if (!one || one->n == 0)
        status = one ? CLI_USAGE : cli_usage_error(c->cli, "a name or directory cannot have a line end");
    else
        status = store(c, line);
    if (status == 0 && !c->json)
        fprintf(stderr, "%s has the role %s, and sees %s\n", c->name, role, strcmp(dir, "/") == 0 ? "everything" : dir);
    users_free(one);
    free(line);
    free(was);
    free(hash);
    return status;
}

static void say(struct gateway_cmd *c, const char *key, const char *value)
{
    json_t *doc = json_pack("{s:o}", "name", json_name(c->name));

    if (value)
        json_object_set_new(doc, key, json_string(value));
    json_dumpf(doc, stdout, JSON_INDENT(2));
    putchar('\n');
    json_decref(doc);
}

/* ---- a password ---- */

/* Empty: the old one stays. Returns 0 or an exit status. */
static int read_password(struct gateway_cmd *c, bool has_one, char out[PASSWORD_SIZE])
{
    char again[PASSWORD_SIZE];
    int status = 0;

    if (!terminal_ask(has_one ? "New password (empty: keep the old one): " : "Password: ", out, PASSWORD_SIZE))
        return cli_usage_error(c->cli, "a password has at most 510 bytes");
    if (*out && isatty(STDIN_FILENO)) {
        (void)terminal_ask("Again: ", again, sizeof again);
        if (strcmp(out, again) != 0)
            status = cli_failed(c->cli, "the two are not the same: nothing was changed");
        explicit_bzero(again, sizeof again);
    }
    if (!*out && !has_one)
        status = cli_usage_error(c->cli, "a new user needs a password: type it, or give it on standard input");
    return status;
}

/* ---- verbs ---- */

static int do_user(struct gateway_cmd *c)
{
    const struct user *old = users_find(c->all, c->name);
    char password[PASSWORD_SIZE], *hash;
    uint8_t random[16];
    int status = read_password(c, old && !hash_is_token(old->hash), password);

    if (status)
        return status;
    ASSERT(old || *password);
    ASSERT(getrandom(random, sizeof random, 0) == (ssize_t)sizeof random);
    hash = *password ? hash_new(password, random) : tc_strdup(old->hash);
    explicit_bzero(password, sizeof password);
    if (!hash)
        return cli_failed(c->cli, "no hash can be made of this password");
    status = put(c, old, hash);
    if (status == 0 && c->json)
        say(c, NULL, NULL);
    return status;
}

static int do_token(struct gateway_cmd *c)
{
    const struct user *old = users_find(c->all, c->name);
    char token[TOKEN_SIZE];
    uint8_t random[32];
    int status;

    if (old && !hash_is_token(old->hash))
        return cli_failed(c->cli, "%s has a password: give the token a name of its own, as %s-backup", c->name, c->name);
    ASSERT(getrandom(random, sizeof random, 0) == (ssize_t)sizeof random);
    status = put(c, old, token_new(random, token));
    if (status == 0 && c->json)
        say(c, "token", token);
    else if (status == 0)
        printf("%s\n", token);
    return status;
}

static int do_remove(struct gateway_cmd *c)
{
    int status = users_find(c->all, c->name) ? store(c, NULL) : cli_failed(c->cli, "%s has no user %s", c->path, c->name);

    if (status == 0 && c->json)
        say(c, NULL, NULL);
    return status;
}

static int do_link(struct gateway_cmd *c)
{
    const struct user *u = users_find(c->all, c->name);
    const char *at = c->url ? c->url : c->own_url;
    char *key, *url;
    struct timespec ts;
    uint64_t now;

    (void)clock_gettime(CLOCK_REALTIME, &ts);
    now = (uint64_t)ts.tv_sec * NS_PER_S + (uint64_t)ts.tv_nsec;
    if (!u)
        return cli_failed(c->cli, "%s has no user %s", c->path, c->name);
    if (c->st.st_mode & S_IROTH)
        return cli_failed(c->cli, "every user of this machine may read %s, so nothing is signed with it: chmod o= %s", c->path, c->path);
    key = session_new(u, SESSION_LINK, now + SESSION_LINK_NS);
    url = tc_asprintf("%.*s/login?key=%s", (int)(strlen(at) - (*at && at[strlen(at) - 1] == '/')), at, key);
    if (c->json)
        say(c, "url", url);
    else
        printf("%s\n", url);
    free(url);
    free(key);
    return 0;
}

static int do_list(struct gateway_cmd *c)
{
    json_t *doc = json_array();

    if (!c->json && c->all->n > 0)
        printf("%-20s %-6s %-9s %s\n", "NAME", "ROLE", "BY", "DIRECTORY");
    for (unsigned i = 0; i < c->all->n; i++) {
        const struct user *u = c->all->list[i];
        char *dir = path_text(&u->root);
        const char *by = hash_is_token(u->hash) ? "token" : "password";

        if (c->json)
            json_array_append_new(doc, json_pack("{s:o, s:s, s:s, s:o}", "name", json_name(u->name), "role", role_name(u->role), "by", by,
                                                 "directory", json_name(dir)));
        else
            printf("%-20s %-6s %-9s %s\n", u->name, role_name(u->role), by, dir);
        free(dir);
    }
    if (c->json) {
        json_dumpf(doc, stdout, JSON_INDENT(2));
        putchar('\n');
    }
    json_decref(doc);
    return c->n_broken ? CLI_FAILED : CLI_OK;
}

static const struct verb {
    const char *name;
    int (*run)(struct gateway_cmd *c);
    bool changes;
    bool makes; /* takes role and directory */
} verbs[] = {{"list", do_list, false, false},
             {"user", do_user, true, true},
             {"token", do_token, true, true},
             {"remove", do_remove, true, false},
             {"link", do_link, false, false}};

/* ---- the command ---- */

static const struct verb *find_verb(const struct cli *cli)
{
    for (size_t i = 0; cli->n_args > 0 && i < ARRAY_SIZE(verbs); i++) {
        if (strcmp(cli->args[0], verbs[i].name) == 0)
            return &verbs[i];
    }
    return NULL;
}

/* Where a browser on this machine finds a gateway with settings @g (NULL: the usual ones). Returns: caller frees. */
static char *url_of(const struct config_gateway *g)
{
    const char *listen = g ? g->listen : LISTEN, *port = strrchr(listen, ':');
    bool any = strncmp(listen, "0.0.0.0:", 8) == 0 || strncmp(listen, "[::]:", 5) == 0;

    return tc_asprintf("http%s://%s%s", g && g->tls_cert ? "s" : "", any ? "127.0.0.1" : listen, any ? port : "");
}

/* What is not said stands in the configuration. Returns 0 or an exit status. */
static int complete(struct gateway_cmd *c, struct config **config)
{
    const struct config_gateway *g;
    int status = 0;

    if (!c->users && !cli_config(c->cli, config, &status))
        return status ? status : -1;
    g = *config ? &(*config)->gateway : NULL;
    ASSERT(c->users || g);
    if (!c->users && !g->users)
        return cli_usage_error(c->cli, "which file? Add users=/etc/tercet/gateway.users to [gateway] in %s, or give --users=FILE",
                               c->cli->config_path);
    c->users = c->users ? c->users : g->users;
    c->own_url = url_of(g);
    return 0;
}

static int run(struct gateway_cmd *c, const struct verb *v)
{
    int status = v->changes ? lock(c) : 0;

    if (status == 0)
        status = load(c);
    if (status == 0 && !c->exists && !v->makes)
        status = cli_failed(c->cli, "%s: there is no such file; tercet gateway user NAME makes it", c->path);
    if (status == 0)
        status = v->run(c);
    if (c->lock >= 0)
        (void)close(c->lock);
    users_free(c->all);
    free(c->text);
    return status;
}

int cmd_gateway(int argc, char **argv)
{
    struct gateway_cmd c = {.lock = -1};
    const struct cli_option options[] = {
        {.name = "users", .value = "FILE", .text = "the users file, instead of the configuration's", .string = &c.users},
        {.name = "role", .value = "ROLE", .text = "read (for a new one), write or admin", .string = &c.role},
        {.name = "directory", .value = "DIR", .text = "all that he sees, as his /", .string = &c.directory},
        {.name = "url", .value = "URL", .text = "link: where the gateway is, if not as the configuration says", .string = &c.url},
        OPTION_JSON(&c.json),
        {0},
    };
    struct cli cli = {
        .program = "tercet gateway",
        .synopsis = "list | user NAME | token NAME | remove NAME | link NAME",
        .summary = "Who may log in at tercet-gateway.\n"
                   "  list         names, roles and directories; lines that are broken\n"
                   "  user         make one, or change him; asks for the password, or reads it from standard input\n"
                   "  token        a secret for a program: printed once, kept as a hash\n"
                   "  remove       a user or a token; his sessions end\n"
                   "  link         an address that logs him in: once, within 10 minutes",
        .options = options,
        .config = true,
    };
    struct config *config = NULL;
    const struct verb *v;
    int status;

    c.cli = &cli;
    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    v = find_verb(&cli);
    if (!v)
        return cli_usage_error(&cli, "list, user, token, remove or link; see --help");
    if (cli.n_args != (v->run == do_list ? 1 : 2))
        return cli_usage_error(&cli, "%s takes %s", v->name, v->run == do_list ? "no name" : "one NAME");
    if ((c.role || c.directory) && !v->makes)
        return cli_usage_error(&cli, "--role and --directory belong to user and token");
    if (c.role && role_parse(c.role) == ROLE_NONE)
        return cli_usage_error(&cli, "--role=%s: must be read, write or admin", c.role);
    c.lists = v->run == do_list;
    c.name = cli.n_args > 1 ? cli.args[1] : "";
    if (strchr(c.name, ':') || c.name[0] == '#')
        return cli_usage_error(&cli, "a name has no : in it, and no # at its beginning");
    status = complete(&c, &config);
    if (status == 0)
        status = run(&c, v);
    config_free(config);
    free(c.own_url);
    return status < 0 ? CLI_OK : status;
}
