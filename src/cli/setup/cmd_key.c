/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet key: creates or replaces the file with the cluster key, which all servers share. Through the metadata leader, it also adds, lists,
 * renews and revokes the keys of clients, which may be read-only, administrative, or limited to some addresses or one directory, and sets
 * where unauthenticated connections are accepted (docs/guide/security.md). The subcommand rotate is in key_rotate.c. key_write(), which
 * writes a key file durably, is also used by the setup commands.
 *
 * When a client key is issued, standard output has only the key file, so that it can be piped. Messages go to standard error.
 */
#include "cli/setup/key.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include <sodium.h>

#include "admin/shares.h"
#include "common/auth/own_key.h"
#include "common/env/os_env.h"

static const char *const plaintexts[] = {"everywhere", "loopback", "never"};

/* ---- creating the cluster key ---- */

/* Makes the directory entry of @path durable. `tercet format` may follow at once, and the cluster then depends on this very secret. */
static int sync_dir(const char *path)
{
    char *copy = tc_strdup(path);
    int fd = open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC), r = fd < 0 ? -1 : fsync(fd);

    if (fd >= 0)
        (void)close(fd);
    free(copy);
    return r;
}

int key_write(const struct cli *cli, const char *path, const char *text, bool anew)
{
    char *fresh = tc_asprintf("%s.new", path);
    int fd, r = 0;

    (void)unlink(fresh); /* left by an interrupted run */
    fd = open(fresh, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0 || write(fd, text, strlen(text)) != (ssize_t)strlen(text) || fsync(fd) < 0)
        r = cli_failed(cli, "cannot write %s: %s", cli_quote(fresh), strerror(errno));
    if (fd >= 0)
        (void)close(fd);
    if (r == 0 && (anew ? rename(fresh, path) : link(fresh, path)) < 0) /* A link cannot replace a file that has just appeared. */
        r = cli_failed(cli, "cannot write %s: %s", cli_quote(path), strerror(errno));
    (void)unlink(fresh);
    if (r == 0 && sync_dir(path) < 0)
        r = cli_failed(cli, "cannot sync the directory of %s: %s", cli_quote(path), strerror(errno));
    free(fresh);
    return r;
}

/* Returns the path of the cluster key file, which the caller frees, or NULL after printing the reason. */
static char *secret_path(const struct key_cmd *c)
{
    struct config *config = NULL;
    char err[1024], *path;

    if (c->cli->key)
        return tc_strdup(c->cli->key);
    if (access(c->cli->config_path, F_OK) == 0 && config_load(c->cli->config_path, &config, err, sizeof err) < 0) {
        (void)cli_failed(c->cli, "%s", err);
        return NULL;
    }
    if (config && config->cluster.key && strcmp(config->cluster.key, KEYFILE_NONE) != 0)
        path = tc_strdup(config->cluster.key);
    else
        path = own_key_default_path(c->cli->config_path);
    config_free(config);
    return path;
}

/* Creates the first secret, adds one that is distributed before it is used (--beside), or replaces all of them (--replace). */
static int make_secret(struct key_cmd *c, const char *path)
{
    char text[KEYFILE_TEXT_MAX], err[1024];
    struct keyfile k = {0};
    uint32_t number = 1;
    int r = keyfile_load(path, &k, err, sizeof err), status;

    if (r < 0 && r != -TC_E_NOENT)
        return cli_failed(c->cli, "%s", err);
    if (r == 0 && !k.lines[0].server)
        return cli_failed(c->cli, "%s holds the client key %s; the cluster key must be created on a server",
                          cli_quote(path), cli_quote(k.name));
    if (r == 0 && !c->replace && !c->beside)
        return cli_failed(c->cli, "%s already exists and holds the cluster key; nothing was changed. Use --replace to invalidate it and "
                          "all client keys", cli_quote(path));
    if (r < 0 && (c->replace || c->beside))
        return cli_failed(c->cli, "%s does not exist yet; create it with `tercet key new`", cli_quote(path));
    if (k.n == KEYFILE_LINES && c->beside)
        return cli_failed(c->cli, "%s already holds %d secrets; delete the lines that are no longer in use",
                          cli_quote(path), KEYFILE_LINES);
    for (uint32_t i = 0; i < k.n; i++)
        number = MAX(number, k.lines[i].secret + 1);
    k.n = c->beside ? k.n + 1 : 1;
    k.lines[k.n - 1] = (struct keyfile_line){.server = true, .secret = number};
    randombytes_buf(k.lines[k.n - 1].value, ENV_KEY_BYTES);
    keyfile_format_secrets(&k, text);
    if (strcmp(path, KEYFILE_PATH) == 0)
        (void)mkdir("/etc/tercet", 0755); /* A failure is reported when the file is written. */
    status = key_write(c->cli, path, text, r == 0);
    sodium_memzero(text, sizeof text);
    keyfile_wipe(&k);
    if (status)
        return status;
    if (c->replace)
        printf("Replaced the cluster key in %s. Copy the file to every server that you still trust, then renew each client key:\n",
               cli_quote(path));
    else if (c->beside)
        printf("Added another secret to %s. Copy the file to every server before you move the new line to the top:\n", cli_quote(path));
    else
        printf("Created the cluster key %s. Copy it to every server, next to tercet.conf:\n", cli_quote(path));
    if (c->replace || c->beside)
        printf("  scp -p %s HOST:/etc/tercet/\n", cli_quote(path));
    else
        printf("  scp -p %s %s HOST:/etc/tercet/\n", cli_quote(c->cli->config_path), cli_quote(path));
    return CLI_OK;
}

/* ---- requests to the leader ---- */

/* Servers refuse key management without a key even if they have none themselves, so the refusal alone would mislead. */
static bool cluster_is_keyless(struct key_cmd *c)
{
    struct tool_status s;
    bool keyless;

    if (own_key()->n > 0 || !own_key_watched() || access(own_key_path(), F_OK) == 0)
        return false;
    keyless = leader_find(c->env, &c->m, NULL, &s); /* without a key */
    tool_status_fini(&s);
    return keyless;
}

int key_ask(struct key_cmd *c, const struct key_admin_req *req, struct keys_answer *a)
{
    int status = CLI_FAILED;

    keys_ask(c->env, &c->m, req, a);
    if (a->end == KEYS_DONE)
        return CLI_OK;
    if (a->status == -TC_E_PERM && cluster_is_keyless(c)) {
        own_key_refused("");
        return cli_failed(c->cli, c->m.config ? "this cluster does not use keys (%s does not exist); enable them with `tercet key new`"
                                              : "this cluster does not use keys for this host (%s does not exist); keys are managed "
                                                "on a server, starting with `tercet key new`", own_key_path());
    }
    if (a->end == KEYS_REFUSED && a->status != -TC_E_PERM)
        status = cli_failed(c->cli, "%s", a->text);
    else if (a->end == KEYS_NO_ANSWER)
        status = cli_failed(c->cli, "the metadata leader did not respond in time; check `tercet key list` to see whether the change was "
                            "applied");
    else if (a->end == KEYS_NO_LEADER && !own_key_refusal())
        status = cli_failed(c->cli, "the metadata leader does not respond (%s); see `tercet status`", tc_strerror(a->status));
    return status; /* In the remaining cases, main() explains what is wrong with the key. */
}

void key_print(FILE *f, const struct keys_answer *a)
{
    const struct key_info *k = &a->res.key;
    char text[KEY_TEXT_SIZE];

    /* keyfile.c reads the key's name from this comment. */
    fprintf(f, "# Tercet, cluster %.*s: key %.*s. Keep this file secret.\n", (int)a->res.cluster.n,
           a->res.cluster.p, (int)k->name.n, k->name.p);
    fprintf(f, "tercet-client %" PRIu64 ".%" PRIu32 " %" PRIu32 " %s\n", k->id, k->newest, a->res.secret,
            keyfile_text(a->res.value.p, text));
    sodium_memzero(text, sizeof text);
}

static void may_text(const struct key_info *k, char *out, size_t size)
{
    const char *path = k->dir.n ? memchr(k->dir.p, '/', k->dir.n) : NULL;
    size_t note = path ? (size_t)(path - k->dir.p) : 0; /* the leader may put "gone, was " before the path */

    snprintf(out, size, "%s%s%s%.*s%s", k->flags & KEY_WRITE ? "read, write" : "read", k->flags & KEY_ADMIN ? ", administer" : "",
             k->dir.n ? " " : "", (int)note, path ? k->dir.p : "", k->dir.n ? cli_quote_n(k->dir.p + note, k->dir.n - note) : "");
}

/* Finds or creates the share for --dir, and puts it into @req. */
static int get_dir(struct key_cmd *c, struct key_admin_req *req)
{
    size_t n = strlen(c->dir);
    char *path = tc_strdup(c->dir), text[1024] = "";
    int r;

    while (n > 1 && path[n - 1] == '/')
        path[--n] = '\0';
    if (path[0] != '/' || n < 2 || n >= PATH_MAX || strstr(path, "//")) {
        free(path);
        return cli_usage_error(c->cli, "invalid --dir=%s: expected an absolute path within the Tercet filesystem, such as /home/web1",
                               cli_quote(c->dir));
    }
    r = share_get(c->env, &c->m, path, &req->root, text, sizeof text);
    c->dir = path; /* not freed before the process exits */
    req->dir = wire_str_of(path);
    if (r < 0 && r != -TC_E_PERM)
        return cli_failed(c->cli, "%s", text);
    return r < 0 ? CLI_FAILED : CLI_OK; /* main() says what is wrong with the key */
}

static int made(struct key_cmd *c, const struct key_admin_req *req)
{
    struct keys_answer a;
    int status = key_ask(c, req, &a), n;
    const struct key_info *k = &a.res.key;

    if (status == CLI_OK && a.res.value.n != ENV_KEY_BYTES)
        status = cli_failed(c->cli, "the key was created, but the leader could not return it; run `tercet key renew NAME` to issue it "
                            "again");
    if (status == CLI_OK) {
        n = (int)k->name.n;
        key_print(stdout, &a);
        if (own_key()->lines[0].server && own_key()->lines[0].secret != a.res.secret)
            cli_note(c->cli, "the leader derived this key from secret %" PRIu32 ", but %s begins with secret %" PRIu32 ". Copy that file "
                     "to every server, then renew the key", a.res.secret, cli_quote(own_key_path()), own_key()->lines[0].secret);
        if (fflush(stdout) != 0)
            status = cli_failed(c->cli, "cannot write the key: %s; run `tercet key renew %.*s` to issue it again", strerror(errno), n,
                                k->name.p);
        else if (req->op == KEY_RENEW)
            fprintf(stderr, "The previous key files remain valid until you run `tercet key renew %.*s --finish`.\n", n, k->name.p);
        else
            fprintf(stderr, "Key %.*s may read%s %s%s%s%.*s.%s\n", n, k->name.p, k->flags & KEY_WRITE ? " and write" : "",
                    k->dir.n ? cli_quote_n(k->dir.p, k->dir.n) : "all files",
                    k->flags & KEY_ADMIN ? ", and administer the cluster" : "", k->from.n ? ", from " : "", (int)k->from.n, k->from.p,
                    k->dir.n ? " This directory is excluded from snapshots." : "");
    }
    keys_answer_fini(&a);
    return status;
}

static int changed(struct key_cmd *c, const struct key_admin_req *req)
{
    struct keys_answer a;
    int status = key_ask(c, req, &a);

    if (status == CLI_OK && req->op == KEY_REVOKE)
        printf("Revoked key %s and disconnected %" PRIu32 " client%s.\n",
               cli_quote_n(req->name.p, req->name.n), a.res.ended, a.res.ended == 1 ? "" : "s");
    else if (status == CLI_OK && req->op == KEY_PLAINTEXT)
        printf("Plaintext: %s.\n", plaintexts[req->plaintext]);
    else if (status == CLI_OK)
        printf("The previous key files of %s are no longer valid.\n", cli_quote_n(req->name.p, req->name.n));
    keys_answer_fini(&a);
    return status;
}

/* ---- list ---- */

static void used_by(const struct keys_answer *a, uint64_t key, char *names, size_t size, uint64_t *ret_silent)
{
    size_t n = 0;

    names[0] = '\0';
    *ret_silent = UINT64_MAX;
    for (uint32_t i = 0; i < a->res.uses.n; i++) {
        const struct key_use *u = &a->res.uses.items[i];

        if (u->key != key)
            continue;
        *ret_silent = MIN(*ret_silent, u->silent_ms);
        if (n < size)
            n += (size_t)snprintf(names + n, size - n, "%s%s", n ? ", " : "", cli_quote_n(u->client.p, u->client.n));
    }
    if (!names[0])
        snprintf(names, size, "-");
}

static const char *when(uint64_t silent_ms, char out[32])
{
    if (silent_ms == UINT64_MAX)
        return "-";
    if (silent_ms < 10000)
        return "now";
    if (silent_ms < 7200000)
        snprintf(out, 32, "%" PRIu64 " min ago", silent_ms / 60000);
    else if (silent_ms < 172800000)
        snprintf(out, 32, "%" PRIu64 " h ago", silent_ms / 3600000);
    else
        snprintf(out, 32, "%" PRIu64 " days ago", silent_ms / 86400000);
    return out;
}

/* The length of the host part of a client's name, such as "web1:/mnt/t". */
static size_t host_len(const struct key_use *u)
{
    const char *colon = memchr(u->client.p ? u->client.p : "", ':', u->client.n);

    return colon ? (size_t)(colon - u->client.p) : u->client.n;
}

/* Warns if two hosts use the same key, because each could then impersonate a server to the other. */
static void print_shared(const struct keys_answer *a, const struct key_info *k)
{
    const struct key_use *first = NULL;

    for (uint32_t i = 0; i < a->res.uses.n; i++) {
        const struct key_use *u = &a->res.uses.items[i];

        if (u->key != k->id)
            continue;
        if (first && (host_len(first) != host_len(u) || memcmp(first->client.p, u->client.p, host_len(u)) != 0)) {
            printf("Key %s is used by both %s and %s; give each host its own key.\n",
                   cli_quote_n(k->name.p, k->name.n), cli_quote_n(first->client.p, host_len(first)),
                   cli_quote_n(u->client.p, host_len(u)));
            return;
        }
        first = u;
    }
}

static void print_list(const struct keys_answer *a, uint64_t now)
{
    const struct cluster_keys *l = &a->res.keys;
    char may[512], names[256], last[32], without[256];
    uint64_t silent;

    printf("%-15s %-25s %-18s %-25s %s\n", "KEY", "PERMISSIONS", "ALLOWED FROM", "USED BY", "LAST USED");
    for (uint32_t i = 0; i < l->keys.n; i++) {
        const struct key_info *k = &l->keys.items[i];

        may_text(k, may, sizeof may);
        if (k->revoked) {
            char day[32];

            snprintf(may, sizeof may, "revoked %s", format_time(k->revoked, day));
        }
        used_by(a, k->id, names, sizeof names, &silent);
        if (silent == UINT64_MAX && k->used)
            silent = (now - MIN(now, k->used)) / NS_PER_MS;
        printf("%-15.*s %-25s %-18.*s %-25s %s\n", (int)k->name.n, k->name.p, may, k->from.n ? (int)k->from.n : 8,
               k->from.n ? k->from.p : "anywhere", names, when(silent, last));
    }
    used_by(a, KEY_OF_SERVERS, names, sizeof names, &silent);
    if (silent != UINT64_MAX)
        printf("%-15s %-25s %-18s %-25s %s\n", "(cluster key)", "full control", "anywhere", names, when(silent, last));
    for (uint32_t i = 0; i < l->keys.n; i++)
        print_shared(a, &l->keys.items[i]);
    if (a->res.behind.n)
        printf("The current secret is number %" PRIu32 ". These clients still depend on an older one; see `tercet status`:\n",
               a->res.secret);
    key_print_behind(a);
    used_by(a, 0, without, sizeof without, &silent);
    printf("Plaintext: %s.", plaintexts[MIN(l->plaintext, (uint32_t)PLAINTEXT_NEVER)]);
    if (silent != UINT64_MAX || a->res.plain.n)
        printf(" Connected without a key: %.*s%s%s.", (int)a->res.plain.n, a->res.plain.p ? a->res.plain.p : "",
               silent != UINT64_MAX && a->res.plain.n ? ", " : "", silent != UINT64_MAX ? without : "");
    printf("\n");
}

static json_t *json_text_of(struct wire_str s)
{
    return json_stringn(s.p ? s.p : "", s.n);
}

static json_t *secret_json(uint32_t number)
{
    return number ? json_integer(number) : json_null();
}

static void print_json(const struct keys_answer *a)
{
    const struct cluster_keys *l = &a->res.keys;
    json_t *keys = json_array(), *uses = json_array(), *doc;

    for (uint32_t i = 0; i < l->keys.n; i++) {
        const struct key_info *k = &l->keys.items[i];

        json_array_append_new(keys, json_pack("{s:I, s:o, s:b, s:b, s:o, s:o, s:I, s:I, s:I, s:i, s:i}", "id", (json_int_t)k->id, "name",
                                              json_text_of(k->name), "write", (k->flags & KEY_WRITE) != 0, "admin",
                                              (k->flags & KEY_ADMIN) != 0, "from", json_text_of(k->from), "dir",
                                              json_text_of(k->dir), "made", (json_int_t)k->made, "session_ended", (json_int_t)k->used,
                                              "revoked", (json_int_t)k->revoked, "newest", (int)k->newest, "oldest", (int)k->oldest));
        json_object_set_new(json_array_get(keys, i), "secret", secret_json(k->secret));
    }
    for (uint32_t i = 0; i < a->res.uses.n; i++) {
        const struct key_use *u = &a->res.uses.items[i];

        json_t *key = u->key == KEY_OF_SERVERS ? json_string("servers") : json_integer((json_int_t)u->key);

        json_array_append_new(uses, json_pack("{s:o, s:o, s:o, s:I}", "key", key, "client", json_text_of(u->client), "address",
                                              json_text_of(u->address), "silent_ms", (json_int_t)u->silent_ms));
        json_object_set_new(json_array_get(uses, i), "secret", secret_json(u->secret));
    }
    doc = json_pack("{s:s, s:o, s:o, s:o}", "plaintext", plaintexts[MIN(l->plaintext, (uint32_t)PLAINTEXT_NEVER)], "keys", keys, "mounts",
                    uses, "plain_servers", json_text_of(a->res.plain));
    json_object_set_new(doc, "secret", secret_json(a->res.secret));
    json_print(doc);
}

static int list(struct key_cmd *c)
{
    struct keys_answer a;
    int status = key_ask(c, &(struct key_admin_req){.op = KEY_LIST}, &a);

    if (status == CLI_OK && c->json)
        print_json(&a);
    else if (status == CLI_OK)
        print_list(&a, env_realtime(c->env));
    keys_answer_fini(&a);
    return status;
}

/* ---- the command line ---- */

static int set_plaintext(struct key_cmd *c)
{
    struct key_admin_req req = {.op = KEY_PLAINTEXT, .force = c->force};

    for (uint32_t i = 0; i < ARRAY_SIZE(plaintexts); i++) {
        req.plaintext = i;
        if (strcmp(c->cli->args[1], plaintexts[i]) == 0)
            return changed(c, &req);
    }
    return cli_usage_error(c->cli, "expected never, loopback or everywhere, not %s", cli_quote(c->cli->args[1]));
}

static int run(struct key_cmd *c)
{
    const char *verb = c->cli->args[0];
    struct key_admin_req req = {.name = wire_str_of(c->cli->n_args > 1 ? c->cli->args[1] : "")};

    if (strcmp(verb, "list") == 0)
        return list(c);
    if (strcmp(verb, "rotate") == 0)
        return key_rotate(c);
    if (strcmp(verb, "plaintext") == 0)
        return set_plaintext(c);
    if (strcmp(verb, "revoke") == 0) {
        req.op = KEY_REVOKE;
        return changed(c, &req);
    }
    if (strcmp(verb, "renew") == 0) {
        req.op = c->finish ? KEY_FINISH : KEY_RENEW;
        return c->finish ? changed(c, &req) : made(c, &req);
    }
    req.op = KEY_ADD;
    req.flags = (c->read_only ? 0 : KEY_WRITE) | (c->admin ? KEY_ADMIN : 0);
    req.from = wire_str_of(c->from ? c->from : "");
    if (c->dir) {
        int status = get_dir(c, &req);

        if (status)
            return status;
    }
    return made(c, &req);
}

/* Checks the subcommand, its number of arguments, and that the options apply to it. */
static int words_check(const struct key_cmd *c)
{
    static const struct {
        const char *verb;
        int n;
        const char *behind;
    } verbs[] = {{"new", 0, "no arguments"},    {"add", 1, "one key name"},   {"list", 0, "no arguments"},
                 {"revoke", 1, "one key name"}, {"renew", 1, "one key name"}, {"plaintext", 1, "never, loopback or everywhere"},
                 {"rotate", 0, "no arguments"}};
    const struct cli *cli = c->cli;
    const char *verb = cli->n_args ? cli->args[0] : "";

    for (size_t i = 0; i < ARRAY_SIZE(verbs); i++) {
        if (strcmp(verb, verbs[i].verb) != 0)
            continue;
        if (cli->n_args != verbs[i].n + 1)
            return cli_usage_error(cli, "%s takes %s", verb, verbs[i].behind);
        if ((c->read_only || c->admin || c->from || c->dir) && strcmp(verb, "add") != 0)
            return cli_usage_error(cli, "--read-only, --admin, --from and --dir apply only to add; the permissions of an existing key "
                                   "cannot be changed");
        if (c->admin && c->dir)
            return cli_usage_error(cli, "--admin and --dir cannot be combined, because an administrator has access to the whole "
                                   "filesystem");
        if ((c->replace || c->beside) && strcmp(verb, "new") != 0)
            return cli_usage_error(cli, "--replace and --beside apply only to new");
        if (c->replace && c->beside)
            return cli_usage_error(cli, "--replace and --beside cannot be combined: --replace invalidates the old secret, and --beside "
                                   "keeps it");
        if (c->from && !c->from[0])
            return cli_usage_error(cli, "--from is empty; give addresses such as 10.0.3.0/24,10.0.4.7, or omit it to allow any address");
        if ((c->finish && strcmp(verb, "renew") != 0) || (c->force && strcmp(verb, "plaintext") != 0 && strcmp(verb, "rotate") != 0))
            return cli_usage_error(cli, "--finish applies only to renew, and --force only to plaintext and rotate");
        if (c->ssh && (strcmp(verb, "rotate") != 0 || !c->ssh[0]))
            return cli_usage_error(cli, "--ssh applies only to rotate, and takes a command, as in --ssh=ssh");
        return CLI_OK;
    }
    return cli_usage_error(cli, "expected a subcommand: new, add, list, revoke, renew, rotate or plaintext");
}

int cmd_key(int argc, char **argv)
{
    struct key_cmd c = {0};
    const struct cli_option options[] = {
        {.name = "read-only", .text = "add: allow read access only", .flag = &c.read_only},
        {.name = "admin", .text = "add: also allow administering the cluster", .flag = &c.admin},
        {.name = "from", .value = "ADDRESSES", .text = "add: accept the key only from these addresses, such as 10.0.3.0/24,10.0.4.7",
         .string = &c.from},
        {.name = "dir", .value = "DIR", .text = "add: confine the key to this new directory, such as /home/web1", .string = &c.dir},
        {.name = "finish", .text = "renew: invalidate the previous key files", .flag = &c.finish},
        {.name = "force", .text = "plaintext, rotate: proceed even if servers or clients would be locked out", .flag = &c.force},
        {.name = "ssh", .value = "COMMAND", .text = "rotate: install each renewed key on the host of its name with this ssh command",
         .string = &c.ssh},
        {.name = "replace", .text = "new: replace the cluster key, which invalidates all existing keys", .flag = &c.replace},
        {.name = "beside", .text = "new: add another secret to the cluster key, to rotate it by hand", .flag = &c.beside},
        OPTION_JSON(&c.json),
        OPTION_SERVERS(&c.servers),
        {0},
    };
    struct cli cli = {.program = "tercet key",
                      .synopsis = "(new | add NAME | list | revoke NAME | renew NAME | rotate | "
                                  "plaintext never|loopback|everywhere) [PATH]",
                      .summary = "Manage the keys that authenticate and encrypt connections. Servers share the cluster key, and each\n"
                                 "client has a key of its own. PATH is any path on a Tercet mount.\n"
                                 "  new        create the cluster key file on this server\n"
                                 "  add        create a client key and print its key file to standard output\n"
                                 "  list       show the keys, their permissions and the clients that use them\n"
                                 "  revoke     invalidate a client key and disconnect its clients\n"
                                 "  renew      print a new key file for a client; the previous ones work until --finish\n"
                                 "  rotate     replace the cluster key without downtime; run it again until no client needs the old one\n"
                                 "  plaintext  set where connections without a key are accepted\n"
                                 "To enable authentication on a running cluster, run `new`, copy the key to every server, `add` a key for\n"
                                 "each client, and then run `plaintext never`.",
                      .options = options,
                      .config = true,
                      .examples = "tercet key add web1 > web1.key          # a key for a new client\n"
                                  "tercet key add backup --read-only --from=10.0.3.0/24 > backup.key\n"
                                  "tercet key list\n"
                                  "tercet key renew web1 > web1.key\n"
                                  "tercet key revoke web1\n"
                                  "tercet key rotate --ssh=ssh             # a new cluster key, and a renewed key on each client\n"
                                  "tercet key plaintext never              # require a key for every connection",
                      .takes_path = CLI_PATH_LAST};
    int status;

    c.cli = &cli;
    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    status = words_check(&c);
    if (status)
        return status;
    if (sodium_init() < 0)
        return cli_failed(&cli, "cannot initialize the random number generator");
    if (strcmp(cli.args[0], "new") == 0) {
        char *path = secret_path(&c);

        status = path ? make_secret(&c, path) : CLI_FAILED;
        free(path);
        return status;
    }
    if (!tool_cluster_open(&cli, c.servers, &c.m, &status))
        return status;
    if (os_env_new(&(struct os_env_options){.threads = 1}, &c.env) < 0)
        status = cli_failed(&cli, "cannot initialize the event loop");
    else
        status = run(&c);
    os_env_free(c.env);
    tool_members_fini(&c.m);
    return status;
}
