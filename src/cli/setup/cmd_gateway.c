/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet gateway: manages the accounts of tercet-gateway, the HTTP and S3 server. It lists and removes them, creates or changes users with
 * passwords, API tokens and S3 keys (each with a role, a directory and an owner for new files), and prints single-use login links for the
 * dashboard. It contacts no daemon, and rewrites the users file atomically and line by line, so comments and other users' lines are
 * preserved even if they are invalid. A running gateway reloads the file within a few seconds.
 */
#include <ctype.h>
#include <fcntl.h>
#include <grp.h>
#include <libgen.h>
#include <inttypes.h>
#include <pwd.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "cli/tercet.h"
#include "cli/terminal.h"
#include "common/base/input.h"
#include "common/host/atomic_file.h"
#include "control/mount_path.h"
#include "users/session.h"

#define GATEWAY_GROUP "tercet-gateway" /* the group that the gateway's systemd unit runs as */
#define LISTEN "127.0.0.1:7480"
#define ACCESS_KEY_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._@-"
#define RESERVED_CHARACTER "a user name cannot contain : or begin with #"
#define DIRECTORY_WIDTH 20
#define INPUT_SIZE 4096 /* enough for a credentials file with comments */
#define PASSWORD_SIZE 512
#define PASSWORD_SHORT 8 /* a password with fewer bytes gets a warning */

struct gateway_cmd {
    struct cli *cli;
    bool json;
    const char *users, *role, *directory, *uid, *gid, *url;
    const char *name;
    struct config *config; /* NULL if --users makes it unnecessary */
    const char *buckets, *secret_file;
    bool all_buckets, keep_secret, governance, no_governance;
    char *secret;        /* the content of --secret-file */
    struct user owner;   /* mapped, uid and gid as the options give them */
    char path[PATH_MAX]; /* the users file, with symbolic links resolved */
    char *text;          /* its content */
    size_t len;
    struct stat st;
    bool exists;
    int lock;
    struct users *all;
    bool lists; /* invalid lines are reported */
    unsigned n_broken;
};

/* ---- the file ---- */

static void on_problem(void *arg, uint32_t line, const char *what, bool ignored)
{
    struct gateway_cmd *c = arg;

    if (c->lists)
        fprintf(stderr, "%s:%u: %s%s\n", cli_quote(c->path), line, ignored ? "" : "warning: ", what);
    c->n_broken += ignored;
}

/* Returns 0 or an exit status. */
static int load(struct gateway_cmd *c)
{
    FILE *f;

    if (!realpath(c->users, c->path))
        snprintf(c->path, sizeof c->path, "%s", c->users);
    f = fopen(c->path, "re");
    if (!f && errno != ENOENT)
        return cli_fail(c->cli, failure_of(errno), "%s: %s", c->path, strerror(errno));
    c->exists = f != NULL;
    c->text = tc_calloc(1, USERS_FILE_MAX + 1);
    if (f) {
        c->len = fread(c->text, 1, USERS_FILE_MAX + 1, f);
        (void)fstat(fileno(f), &c->st);
        if (ferror(f) || c->len > USERS_FILE_MAX) {
            (void)fclose(f);
            return cli_fail(c->cli, c->len > USERS_FILE_MAX ? FAIL_LIMIT : FAIL_IO, "%s: %s", c->path,
                            c->len > USERS_FILE_MAX ? "the file is larger than 1 MiB" : "read error");
        }
        (void)fclose(f);
    }
    if (input_utf16(c->text, c->len))
        return cli_fail(c->cli, FAIL_INPUT, "%s is %s", c->path, input_utf16(c->text, c->len));
    c->all = users_parse(c->text, c->len, NULL, on_problem, c);
    return 0;
}

/* Serializes changes. It locks the directory, so that no lock file is needed. */
static int lock(struct gateway_cmd *c)
{
    c->lock = open(dirname(cli_keep(tc_strdup(c->users))), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (c->lock < 0 || flock(c->lock, LOCK_EX) < 0)
        return cli_fail(c->cli, failure_of(errno), "cannot lock the directory of %s: %s", c->users, strerror(errno));
    return 0;
}

/*
 * Rewrites the file, replacing the user's line with @line or appending it. NULL deletes it. A new file is readable only by its owner and
 * the gateway's group. Returns 0 or an exit status.
 */
static int store(struct gateway_cmd *c, const char *line)
{
    const struct group *g = getgrnam(GATEWAY_GROUP);
    const struct atomic_file_options options = {.mode = g ? 0640 : 0600, .group = g ? g->gr_gid : 0};
    char *text;
    size_t size;
    FILE *f = open_memstream(&text, &size);
    int r;

    ASSERT(f);
    for (size_t at = input_bom(c->text, c->len), next; at < c->len; at += next) {
        const char *s = c->text + at;
        size_t n = input_line(s, c->len - at, &next);
        bool encoded, its = users_line_is_for(s, n, c->name, &encoded);

        if (!its) {
            fwrite(s, 1, n, f);
            fputc('\n', f);
        } else if (line) {
            fprintf(f, "%s\n", TAKE(line));
        }
    }
    if (line)
        fprintf(f, "%s\n", line);
    r = ferror(f) | fclose(f);
    ASSERT(r == 0);
    r = atomic_file_write(AT_FDCWD, c->users, text, size, options);
    explicit_bzero(text, size);
    free(text);
    return r < 0 ? cli_fail(c->cli, failure_of(r), "cannot write %s: %s", cli_quote(c->path), strerror(-r)) : 0;
}

/* Whether the user has only an invalid line that may have been meant to limit an S3 key. Replacing it would silently lift the limit. */
static bool has_broken_limit(const struct gateway_cmd *c)
{
    for (size_t at = input_bom(c->text, c->len), next; at < c->len; at += next) {
        bool encoded;

        if (users_line_is_for(c->text + at, input_line(c->text + at, c->len - at, &next), c->name, &encoded) && encoded)
            return !users_find(c->all, c->name);
    }
    return false;
}

/* ---- the options of an S3 key ---- */

/* Returns 0 or an exit status. No message contains the secret. */
static int read_secret(struct cli *cli, const char *file, char **ret_secret)
{
    FILE *f = strcmp(file, "-") == 0 ? stdin : fopen(file, "re");
    const char *why = f ? NULL : strerror(errno), *secret = NULL, *warning = NULL;
    char text[INPUT_SIZE];
    int r = f ? 0 : tc_error_from_errno(errno), status = 0;

    if (f == stdin && isatty(STDIN_FILENO))
        (void)terminal_ask("Secret access key: ", text, sizeof text); /* A line that does not fit fails the check below. */
    else if (f)
        r = input_read(f, text, sizeof text, &why);
    if (f && f != stdin)
        (void)fclose(f);
    if (r < 0 && r != -TC_E_FBIG) /* The name is not shown, because it may be a secret that was given in place of its file. */
        status = cli_fail(cli, r == -TC_E_INVAL ? FAIL_INPUT : failure_of(r), "cannot read the secret from --secret-file: %s", why);
    else if ((why = s3_key_find_secret(text, &secret, &warning)))
        status = cli_usage_error(cli, "%s", why);
    else
        *ret_secret = tc_strdup(secret);
    if (warning)
        cli_note(cli, "warning: %s", warning);
    explicit_bzero(text, sizeof text);
    return status;
}

/* Adds to @limits the buckets that the options name, or else those of @old, which may be NULL. Returns 0 or an exit status. */
static int choose_buckets(const struct gateway_cmd *c, const struct user *old, struct user *limits)
{
    char *rest = c->buckets ? cli_keep(tc_strdup(c->buckets)) : NULL;
    const char *why = NULL;

    for (unsigned i = 0; !c->buckets && !c->all_buckets && old && i < old->n_buckets && !why; i++)
        why = s3_key_add_bucket(limits, old->buckets[i]);
    while (rest && !why) {
        const char *bucket = strsep(&rest, ",");

        why = bucket[0] == ' ' ? "a bucket name begins with a space" : s3_key_add_bucket(limits, bucket);
    }
    return why ? cli_usage_error(c->cli, "%s; expected --buckets=NAME,NAME or --all-buckets", why) : 0;
}

/* The buckets of @u for a terminal, or "" if it is not limited. */
static const char *buckets_text(const struct user *u)
{
    const char *text = "";

    for (unsigned i = 0; i < u->n_buckets; i++)
        text = cli_keep(tc_asprintf("%s%s%s", text, i > 0 ? "," : "", cli_quote(u->buckets[i])));
    return text;
}

/* ---- a line ---- */

/* Only the ID of an imported S3 key may have one, because it is stored encoded. */
static bool has_reserved_character(const char *name)
{
    return strchr(name, ':') || name[input_indent(name)] == '#';
}

static void on_wrong(void *arg, uint32_t line TC_UNUSED, const char *what, bool ignored)
{
    if (ignored)
        (void)cli_usage_error(arg, "%s", what);
    else
        cli_note(arg, "warning: %s", what);
}

/* Reads --uid and --gid, which may be numbers or local account names. Returns 0 or an exit status. */
static int read_owner(struct gateway_cmd *c)
{
    struct user *o = &c->owner;
    const struct passwd *account;
    const struct group *group;

    if (!c->uid || strcmp(c->uid, "none") == 0)
        return c->gid ? cli_usage_error(c->cli, "--gid requires --uid") : 0;
    o->mapped = users_read_id(c->uid, &o->uid);
    account = o->mapped ? getpwuid(o->uid) : getpwnam(c->uid);
    if (!o->mapped && !account)
        return cli_usage_error(c->cli, "invalid uid %s; expected a number, a local user name or none", cli_quote(c->uid));
    if (!account && !c->gid)
        return cli_usage_error(c->cli, "uid %s has no local account, so its group is unknown; add --gid", c->uid);
    if (account)
        *o = (struct user){.mapped = true, .uid = account->pw_uid, .gid = account->pw_gid};
    if (!c->gid || users_read_id(c->gid, &o->gid))
        return 0;
    group = getgrnam(c->gid);
    if (!group)
        return cli_usage_error(c->cli, "invalid gid %s; expected a number or a local group name", cli_quote(c->gid));
    o->gid = group->gr_gid;
    return 0;
}

/* "UID:GID", or "" if @u is NULL or not mapped. */
static const char *owner_text(const struct user *u)
{
    return u && u->mapped ? cli_keep(tc_asprintf("%" PRIu32 ":%" PRIu32, u->uid, u->gid)) : "";
}

/* Other commands take paths on a mount, so it is an easy mistake to give one here. */
static void warn_of_mount(const struct gateway_cmd *c, const char *dir)
{
    bool found = false;

    for (const char *end = dir; *end && !found;) {
        char *top;
        int fd;

        end = strchrnul(end + 1, '/');
        top = tc_asprintf("%.*s", (int)(end - dir), dir);
        fd = open(top, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        found = fd >= 0 && mount_has_fd(fd);
        if (found)
            cli_note(c->cli, "warning: %s is a Tercet mount, but a path inside the cluster is expected; "
                     "did you mean --directory=%s?", cli_quote(top), cli_quote(*end ? end : "/"));
        if (fd >= 0)
            (void)close(fd);
        free(top);
    }
}

static enum role new_role(const struct gateway_cmd *c, const struct user *old)
{
    return c->role ? role_parse(c->role) : old ? old->role : ROLE_READ;
}

/* A key loses the right together with the role that it needs. */
static bool new_governance(const struct gateway_cmd *c, const struct user *old)
{
    return c->governance || (old && old->governance && !c->no_governance && new_role(c, old) >= ROLE_WRITE);
}

static const char *role_text(enum role role, bool governance)
{
    return cli_keep(tc_asprintf("%s%s", role_name(role), governance ? USER_GOVERNANCE : ""));
}

/* The user's line: @old with the changes that the options ask for. */
static const char *line_of(const struct gateway_cmd *c, const struct user *old, const char *fields)
{
    const char *dir = c->directory ? c->directory : old ? cli_keep(path_text(&old->root)) : "/";
    const char *role = role_text(new_role(c, old), new_governance(c, old)), *owner = owner_text(c->uid ? &c->owner : old);
    bool confined = *dir && strcmp(dir, "/") != 0;
    /* A final slash says that the blanks are intended. */
    bool literal = confined && (strpbrk(dir, " \t") || strstr(dir, "\u00a0")) && dir[strlen(dir) - 1] != '/';

    return cli_keep(tc_asprintf("%s:%s%s%s%s%s%s", fields, role, *owner ? ":" : "", owner, confined ? ":" : "", confined ? dir : "",
                                literal ? "/" : ""));
}

static void print_user(const struct user *u, bool is_new)
{
    const char *dir = cli_keep(path_text(&u->root)), *buckets = buckets_text(u), *owner = owner_text(u);
    const char *role = role_text(u->role, u->governance);

    fprintf(stderr, "%s %s: role %s, directory %s%s%s%s%s\n", is_new ? "Added" : "Updated", cli_quote(u->name), role,
            cli_quote(dir), *buckets ? ", only the buckets " : "", buckets, *owner ? ", new files owned by " : "", owner);
}

/* Adds or replaces the user's line. @fields are NAME:HASH. Returns 0 or an exit status. */
static int put_fields(struct gateway_cmd *c, const struct user *old, const char *fields)
{
    const char *line = line_of(c, old, fields);
    struct users *one = strpbrk(line, "\r\n") ? NULL : users_parse(line, strlen(line), NULL, on_wrong, c->cli);
    int status = CLI_USAGE;

    if (!one)
        (void)cli_usage_error(c->cli, "a user name or directory cannot contain a line break");
    else if (one->n == 0 && line[input_indent(line)] == ';') /* An invalid line of that kind is taken for a comment. */
        (void)cli_usage_error(c->cli, "the account %s would be invalid; choose a name that does not begin with ;", cli_quote(c->name));
    else if (one->n > 0)
        status = store(c, old && old->comment ? cli_keep(tc_asprintf("%s\n%s", old->comment, line)) : line);
    if (status == 0 && !c->json)
        print_user(one->list[0], !old);
    if (status == 0 && c->directory)
        warn_of_mount(c, c->directory);
    users_free(one);
    return status;
}

/* The same for a password or token. Takes @hash. */
static int put(struct gateway_cmd *c, const struct user *old, char *hash)
{
    return put_fields(c, old, cli_keep(tc_asprintf("%s:%s", c->name, cli_keep(hash))));
}

static void say(struct gateway_cmd *c, const char *key, const char *value)
{
    json_t *doc = json_pack("{s:o}", "name", json_name(c->name));

    if (value)
        json_object_set_new(doc, key, json_string(value));
    json_print(doc);
}

/* ---- a password ---- */

/* Whether standard input is a file with more text. A pipe is not examined, because its writer may keep it open. */
static bool has_more_input(void)
{
    struct stat st;
    int c = EOF;

    if (fstat(STDIN_FILENO, &st) == 0 && S_ISREG(st.st_mode))
        while ((c = getchar()) != EOF && isspace(c))
            continue;
    return c != EOF;
}

/* Reads the new password. An empty one keeps the current password. Returns 0 or an exit status. */
static int read_password(struct gateway_cmd *c, bool has_one, char out[PASSWORD_SIZE])
{
    char again[PASSWORD_SIZE];
    const char *problem;
    int status = 0;

    problem = terminal_ask(has_one ? "New password (leave empty to keep the current one): " : "Password: ", out, PASSWORD_SIZE);
    if (problem)
        return cli_usage_error(c->cli, "the password is %s", problem);
    if (*out && isatty(STDIN_FILENO)) {
        (void)terminal_ask("Repeat the password: ", again, sizeof again);
        if (strcmp(out, again) != 0)
            status = cli_fail(c->cli, FAIL_REFUSED, "the passwords do not match; nothing was changed");
        explicit_bzero(again, sizeof again);
    }
    if (!*out && !has_one)
        status = cli_usage_error(c->cli, "a new user needs a password; type it, or provide it on standard input");
    problem = status == 0 ? input_literal_warning(out) : NULL; /* Dropping anything would change what the same file has always set. */
    if (problem)
        cli_note(c->cli, "warning: the password is used exactly as given: %s", problem);
    if (has_more_input())
        cli_note(c->cli, "warning: the input has several lines, but only the first is taken as the password");
    return status;
}

/* ---- subcommands ---- */

static int do_user(struct gateway_cmd *c)
{
    const struct user *old = users_find(c->all, c->name);
    char password[PASSWORD_SIZE], *hash;
    uint8_t random[16];
    int status = read_password(c, old && hash_is_password(old->hash), password);
    bool weak = status == 0 && *password && strlen(password) < PASSWORD_SHORT;

    if (status)
        return status;
    ASSERT(old || *password);
    ASSERT(getrandom(random, sizeof random, 0) == (ssize_t)sizeof random);
    hash = *password ? hash_new(password, random) : tc_strdup(old->hash);
    explicit_bzero(password, sizeof password);
    if (!hash)
        return cli_fail(c->cli, FAIL_INPUT, "cannot hash this password");
    status = put(c, old, hash);
    if (status == 0 && weak)
        cli_note(c->cli, "warning: the password is shorter than %d characters and easy to guess", PASSWORD_SHORT);
    if (status == 0 && c->json)
        say(c, NULL, NULL);
    return status;
}

static const char *kind_of(const struct user *u)
{
    return hash_is_token(u->hash) ? "a token" : hash_s3_secret(u->hash) ? "an S3 key" : "a user with a password";
}

static int do_token(struct gateway_cmd *c)
{
    const struct user *old = users_find(c->all, c->name);
    char token[TOKEN_SIZE];
    uint8_t random[32];
    int status;

    if (old && !hash_is_token(old->hash))
        return cli_fail(c->cli, FAIL_EXISTS, "%s is %s; give the token another name, such as %s-backup", c->name, kind_of(old), c->name);
    ASSERT(getrandom(random, sizeof random, 0) == (ssize_t)sizeof random);
    status = put(c, old, token_new(random, token));
    if (status == 0 && c->json)
        say(c, "token", token);
    else if (status == 0)
        printf("%s\n", token);
    return status;
}

static int check_s3key(const struct gateway_cmd *c, const struct user *old)
{
    if (old && !hash_s3_secret(old->hash))
        return cli_fail(c->cli, FAIL_EXISTS, "%s is %s; give the S3 key another name, such as %s-s3", c->name, kind_of(old), c->name);
    if (!old && c->keep_secret)
        return cli_fail(c->cli, FAIL_NOT_FOUND, "there is no S3 key %s in %s, so there is no secret to keep", cli_quote(c->name), c->path);
    if (!old && !c->secret && c->name[strspn(c->name, ACCESS_KEY_CHARACTERS)])
        return cli_usage_error(c->cli, "the name is the access key ID, so it may contain only ASCII letters, digits and . _ @ -");
    if (!old && s3_key_id_problem(c->name))
        return cli_usage_error(c->cli, "%s", s3_key_id_problem(c->name));
    if (c->st.st_mode & S_IROTH)
        return cli_fail(c->cli, FAIL_REFUSED, "cannot store a secret because %s is world-readable; run chmod o= %s", c->path, c->path);
    return 0;
}

static int do_s3key(struct gateway_cmd *c)
{
    const struct user *old = users_find(c->all, c->name);
    struct user *limits = user_nobody(new_role(c, old));
    uint8_t random[20];
    char *made = NULL;
    const char *secret = c->secret;
    int status = check_s3key(c, old);

    limits->governance = new_governance(c, old);
    if (status == 0)
        status = choose_buckets(c, old, limits);
    if (status == 0 && old && c->keep_secret) {
        secret = hash_s3_secret(old->hash);
    } else if (!secret) {
        ASSERT(getrandom(random, sizeof random, 0) == (ssize_t)sizeof random);
        secret = made = s3_secret_new(random);
    }
    if (status == 0)
        status = put_fields(c, old, cli_keep(s3_key_fields(c->name, secret, limits)));
    if (status == 0 && c->json)
        json_print(json_pack("{s:s, s:s, s:s*}", "name", c->name, "access_key_id", c->name, "secret_access_key", made));
    else if (status == 0 && made)
        printf("AWS_ACCESS_KEY_ID=%s\nAWS_SECRET_ACCESS_KEY=%s\n", c->name, made);
    user_unref(limits);
    free(made);
    return status;
}

static int no_such_user(const struct gateway_cmd *c)
{
    if (has_reserved_character(c->name))
        return cli_usage_error(c->cli, RESERVED_CHARACTER);
    return cli_fail(c->cli, FAIL_NOT_FOUND, "there is no user %s in %s", cli_quote(c->name), c->path);
}

static int do_remove(struct gateway_cmd *c)
{
    int status = users_find(c->all, c->name) || has_broken_limit(c) ? store(c, NULL) : no_such_user(c);

    if (status == 0 && c->json)
        say(c, NULL, NULL);
    else if (status == 0)
        fprintf(stderr, "Removed %s.\n", cli_quote(c->name));
    return status;
}

/* Returns the local URL of a gateway with the settings @g, or with the defaults if @g is NULL. The caller frees it. */
static char *url_of(const struct config_gateway *g)
{
    const char *listen = g ? g->listen : LISTEN, *port = strrchr(listen, ':');
    bool any = strncmp(listen, "0.0.0.0:", 8) == 0 || strncmp(listen, "[::]:", 5) == 0;

    return tc_asprintf("http%s://%s%s", g && g->tls_cert ? "s" : "", any ? "127.0.0.1" : listen, any ? port : "");
}

static int do_link(struct gateway_cmd *c)
{
    const struct user *u = users_find(c->all, c->name);
    const char *at = c->url ? c->url : cli_keep(url_of(c->config ? &c->config->gateway : NULL));
    const char *key, *url;
    struct timespec now;

    if (!u)
        return no_such_user(c);
    if (hash_s3_secret(u->hash))
        return cli_fail(c->cli, FAIL_REFUSED, "%s is an S3 key, which cannot log in to the dashboard", cli_quote(c->name));
    if (c->st.st_mode & S_IROTH)
        return cli_fail(c->cli, FAIL_REFUSED, "cannot sign a link because %s is world-readable; run chmod o= %s", c->path, c->path);
    (void)clock_gettime(CLOCK_REALTIME, &now);
    key = cli_keep(session_new(u, SESSION_LINK, (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec + SESSION_LINK_NS));
    url = cli_keep(tc_asprintf("%.*s/login?key=%s", (int)(strlen(at) - (*at && at[strlen(at) - 1] == '/')), at, key));
    if (c->json)
        say(c, "url", url);
    else
        printf("%s\n", url);
    return 0;
}

static json_t *buckets_json(const struct user *u)
{
    json_t *list = json_array();

    for (unsigned i = 0; i < u->n_buckets; i++)
        json_array_append_new(list, json_name(u->buckets[i]));
    return list;
}

static int do_list(struct gateway_cmd *c)
{
    json_t *doc = json_array();
    int width = 0; /* of the directory; the column of buckets appears only if a key is limited */
    int role_width = (int)strlen("upload");

    for (unsigned i = 0; i < c->all->n; i++) {
        width = c->all->list[i]->n_buckets > 0 ? DIRECTORY_WIDTH : width;
        role_width = c->all->list[i]->governance ? (int)strlen("write" USER_GOVERNANCE) : role_width;
    }
    if (!c->json && c->all->n > 0)
        printf("%-20s %-*s %-9s %-12s %-*s%s\n", "NAME", role_width, "ROLE", "LOGIN", "UID:GID", width, "DIRECTORY",
               width ? " BUCKETS" : "");
    for (unsigned i = 0; i < c->all->n; i++) {
        const struct user *u = c->all->list[i];
        const char *dir = cli_keep(path_text(&u->root)), *buckets = buckets_text(u), *owner = owner_text(u);
        const char *unlimited = !width ? "" : hash_s3_secret(u->hash) ? "*" : "-";
        const char *by = hash_is_token(u->hash) ? "token" : hash_s3_secret(u->hash) ? "s3" : "password";

        if (c->json)
            json_array_append_new(doc, json_pack("{s:o, s:s, s:s, s:o}", "name", json_name(u->name), "role", role_name(u->role), "by", by,
                                                 "directory", json_name(dir)));
        else
            printf("%-20s %-*s %-9s %-12s %-*s%s%s\n", cli_quote(u->name), role_width, role_text(u->role, u->governance), by,
                   *owner ? owner : "-", width, cli_quote(dir), width ? " " : "", *buckets ? buckets : unlimited);
        if (c->json && u->mapped)
            json_object_update_new(json_array_get(doc, i), json_pack("{s:I, s:I}", "uid", (json_int_t)u->uid, "gid", (json_int_t)u->gid));
        if (c->json && u->governance)
            json_object_set_new(json_array_get(doc, i), "governance", json_true());
        if (c->json && u->n_buckets > 0)
            json_object_set_new(json_array_get(doc, i), "buckets", buckets_json(u));
    }
    if (c->json)
        json_print(json_incref(doc));
    else if (c->all->n == 0)
        cli_note(c->cli, "there are no users in %s", c->path);
    json_decref(doc);
    return c->n_broken ? CLI_FAILED : CLI_OK;
}

/* ---- the command line ---- */

enum action { DO_LIST, DO_USER, DO_TOKEN, DO_S3KEY, DO_REMOVE, DO_LINK };

static struct gateway_cmd state; /* What it holds lasts until the process exits. */

/* With --users, a link needs the configuration only for the gateway's address, which has a default. */
static void read_address(struct gateway_cmd *c)
{
    char err[1024];

    if (config_load(c->cli->config_path, &c->config, err, sizeof err) < 0 && !c->json)
        cli_note(c->cli, "the link has the default address, which --url=URL overrides, because the configuration is unusable: %s", err);
}

/* Takes from the configuration whatever the options leave open. Returns 0 or an exit status. */
static int complete(const struct context *context, struct gateway_cmd *c, enum action action)
{
    char err[1024];

    if (c->users && c->cli->config_given && action == DO_LINK && !c->url)
        read_address(c);
    else if (c->users && c->cli->config_given)
        command_note_unused(context, "--config", "together with --users");
    if (c->users)
        return 0;
    if (config_load(c->cli->config_path, &c->config, err, sizeof err) < 0)
        return cli_fail(c->cli, FAIL_CONFIG, "%s%s", c->cli->config_from_env ? CONFIG_PATH_VARIABLE ": " : "", err);
    c->users = c->config->gateway.users;
    if (!c->users)
        return cli_usage_error(c->cli, "no users file is configured; add users = /etc/tercet/gateway.users to [gateway] in %s, "
                               "or use --users=FILE", c->cli->config_path);
    if (config_unresolved(c->config, "gateway", 0, "users"))
        return cli_fail(c->cli, FAIL_CONFIG, "%s", config_unresolved(c->config, "gateway", 0, "users"));
    return 0;
}

/* An edit drops the limit of an S3 key only if it asks for that. Returns 0 or an exit status. */
static int check_limit(const struct gateway_cmd *c, enum action action)
{
    const struct user *old = users_find(c->all, c->name);

    if (has_broken_limit(c))
        return cli_fail(c->cli, FAIL_CONFIG, "the line of the S3 key %s in %s is invalid; correct it (see tercet gateway list), or remove "
                        "the key", cli_quote(c->name), c->path);
    if (old && old->n_buckets > 0 && action != DO_S3KEY)
        return cli_fail(c->cli, FAIL_EXISTS, "%s is an S3 key that is limited to named buckets; choose another name, or remove the key",
                        cli_quote(c->name));
    return 0;
}

static int check(struct context *context)
{
    struct gateway_cmd *c = &state;
    enum action action = (enum action)context->command->op;

    c->cli = context->cli;
    c->json = context->json;
    c->lists = action == DO_LIST;
    c->name = c->lists ? "" : c->cli->args[0];
    if (c->role && role_parse(c->role) == ROLE_NONE)
        return cli_usage_error(c->cli, "invalid role %s; expected read, write or admin, or upload for an S3 key", c->role);
    if (c->directory && c->directory[0] && c->directory[0] != '/')
        return cli_usage_error(c->cli, "the directory must begin with /; it is a path inside the cluster, not on a mount");
    if ((action == DO_USER || action == DO_TOKEN) && has_reserved_character(c->name))
        return cli_usage_error(c->cli, RESERVED_CHARACTER);
    return read_owner(c);
}

static int run(struct context *context)
{
    static int (*const actions[])(struct gateway_cmd *c) = {[DO_LIST] = do_list,   [DO_USER] = do_user,     [DO_TOKEN] = do_token,
                                                            [DO_S3KEY] = do_s3key, [DO_REMOVE] = do_remove, [DO_LINK] = do_link};
    struct gateway_cmd *c = &state;
    enum action action = (enum action)context->command->op;
    bool creates = action == DO_USER || action == DO_TOKEN || action == DO_S3KEY;
    int status = complete(context, c, action);

    if (status == 0 && c->secret_file)
        status = read_secret(c->cli, c->secret_file, &c->secret);
    if (status == 0 && context->command->changes)
        status = lock(c);
    if (status == 0)
        status = load(c);
    if (status == 0 && !c->exists && !creates)
        status = cli_fail(c->cli, FAIL_NOT_FOUND, "%s does not exist; create it with tercet gateway user NAME", c->path);
    if (status == 0 && creates)
        status = check_limit(c, action);
    return status ? status : actions[action](c);
}

static const struct cli_option options[] = {
    {.name = "users", .value = "FILE", .text = "edit this users file instead of the one named in the configuration",
     .string = &state.users},
    {.name = "role", .value = "ROLE", .text = "read, upload (an S3 key that cannot destroy data), write or admin; a new user gets read",
     .string = &state.role},
    {.name = "directory", .value = "DIR", .text = "confine the user to this directory, a path inside the cluster",
     .string = &state.directory},
    {.name = "uid", .value = "USER", .text = "the owner of the user's new files: a number, a local user name, or none",
     .string = &state.uid},
    {.name = "gid", .value = "GROUP", .text = "their group; by default the primary group of --uid", .string = &state.gid},
    {.name = "buckets", .value = "NAME,...", .text = "limit the key to these buckets", .string = &state.buckets,
     .excludes = "all-buckets"},
    {.name = "all-buckets", .text = "remove that limit", .flag = &state.all_buckets},
    {.name = "governance", .text = "let the key bypass governance retention and lift legal holds", .flag = &state.governance,
     .excludes = "no-governance"},
    {.name = "no-governance", .text = "withdraw that right", .flag = &state.no_governance},
    {.name = "secret-file", .value = "FILE", .text = "import the secret from FILE, or from standard input if FILE is -",
     .string = &state.secret_file, .excludes = "keep-secret"},
    {.name = "keep-secret", .text = "change an existing key without replacing its secret", .flag = &state.keep_secret},
    {.name = "url", .value = "URL", .text = "the gateway's address, if it differs from the configuration", .string = &state.url},
    {0},
};

#define ACCOUNT "users role directory uid gid"
#define ACTION(action) .needs = NEEDS_FILES, .check = check, .run = run, .op = (action)
#define CHANGE(action) .tolerates = "url key", .changes = true, ACTION(action)

static const struct subcommand subcommands[] = {
    {"list", NULL, "list the users, and report invalid lines in the users file", "users", .tolerates = "url key", ACTION(DO_LIST)},
    {"user", "NAME", "add or change a user; prompts for the password, or reads it from standard input", ACCOUNT, CHANGE(DO_USER)},
    {"token", "NAME", "create an API token for a program; it is printed once, and only its hash is stored", ACCOUNT, CHANGE(DO_TOKEN)},
    {"s3key", "NAME", "create, import or change an S3 key; NAME is the access key ID, and a new secret is printed once",
     ACCOUNT " buckets all-buckets governance no-governance secret-file keep-secret", CHANGE(DO_S3KEY)},
    {"remove", "NAME", "remove a user, token or S3 key, which ends their sessions", "users", CHANGE(DO_REMOVE)},
    {"link", "NAME", "print a login link that works once, within 10 minutes", "users url", .tolerates = "key", ACTION(DO_LINK)},
    {0},
};

const struct family gateway_command = {
    .name = "gateway",
    .brief = "manage the users, tokens and S3 keys of the gateway and dashboard",
    .summary = "Manage the users of tercet-gateway. A running gateway applies changes within a few seconds.",
    .examples = "tercet gateway list\n"
                "tercet gateway user alice --role=write --directory=/home/alice --uid=1000 --gid=1000\n"
                "tercet gateway token backup --role=read\n"
                "tercet gateway s3key restic --role=write --directory=/s3\n"
                "tercet gateway s3key app --role=write --directory=/s3 --buckets=uploads,avatars --secret-file=app.secret\n"
                "tercet gateway remove alice\n"
                "tercet gateway link admin --url=https://files.example.com",
    .synonyms = "delete=remove",
    .options = options,
    .commands = subcommands,
};
