/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet key: creates or replaces the file with the cluster key, which all servers share. Through the metadata leader, it also adds, lists,
 * renews and revokes the keys of clients, which may be read-only, administrative, or limited to some addresses or one directory, and sets
 * where unauthenticated connections are accepted (docs/guide/security.md). The subcommands install and rotate have files of their own.
 *
 * When a client key is issued, standard output has only the key file, so that it can be piped. Messages go to standard error.
 */
#include "cli/setup/key.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include <sodium.h>

#include "admin/keys.h"
#include "cli/setup/setup.h"
#include "common/auth/own_key.h"

static const char *const plaintexts[] = {"everywhere", "loopback", "never"};

static struct {
    const char *from, *dir, *ssh;
    bool read_only, admin, governance, replace, beside, finish, force;
} given;

/* ---- this host's key file ---- */

/* Creates the first secret, adds one that is distributed before it is used (--beside), or replaces all of them (--replace). */
static int make_secret(struct context *c, const char *path)
{
    char text[KEYFILE_TEXT_MAX], err[1024];
    struct keyfile k = {0};
    uint32_t number = 1;
    int r = keyfile_load(path, &k, err, sizeof err), status;

    if (r < 0 && r != -TC_E_NOENT)
        return cli_fail(c->cli, FAIL_KEY, "%s", err);
    if (r == 0 && !k.lines[0].server)
        return cli_fail(c->cli, FAIL_KEY, "%s holds the client key %s; the cluster key must be created on a server", cli_quote(path),
                        cli_quote(k.name));
    if (r == 0 && !given.replace && !given.beside)
        return cli_fail(c->cli, FAIL_EXISTS, "%s already exists and holds the cluster key; nothing was changed. Use --replace to "
                        "invalidate it and all client keys", cli_quote(path));
    if (r < 0 && (given.replace || given.beside))
        return cli_fail(c->cli, FAIL_NOT_FOUND, "%s does not exist yet; create it with `tercet key new`", cli_quote(path));
    if (k.n == KEYFILE_LINES && given.beside)
        return cli_fail(c->cli, FAIL_LIMIT, "%s already holds %d secrets; delete the lines that are no longer in use", cli_quote(path),
                        KEYFILE_LINES);
    for (uint32_t i = 0; i < k.n; i++)
        number = MAX(number, k.lines[i].secret + 1);
    k.n = given.beside ? k.n + 1 : 1;
    k.lines[k.n - 1] = (struct keyfile_line){.server = true, .secret = number};
    randombytes_buf(k.lines[k.n - 1].value, ENV_KEY_BYTES);
    keyfile_format_secrets(&k, text);
    status = key_write(c->cli, path, text, r == 0);
    sodium_memzero(text, sizeof text);
    keyfile_wipe(&k);
    if (status)
        return status;
    if (given.replace)
        printf("Replaced the cluster key in %s. Install it on every server that you still trust, then renew each client key:\n",
               cli_quote(path));
    else if (given.beside)
        printf("Added another secret to %s. Install the file on every server before you move the new line to the top:\n", cli_quote(path));
    else
        printf("Created the cluster key %s. Install it on every other server:\n", cli_quote(path));
    printf("  ssh HOST tercet key install%s <%s\n", given.replace || given.beside ? " --replace" : "", cli_quote(path));
    return CLI_OK;
}

static bool has_daemons(const struct config *config)
{
    for (uint32_t i = 0; i < config->n_metas; i++)
        if (access(config->metas[i].data, F_OK) == 0)
            return true;
    for (uint32_t i = 0; i < config->n_storages; i++)
        if (setup_holds_node(config->storages[i].data))
            return true;
    return false;
}

/* Finds the file of --key, or else the one that the daemons would read. *@ret_for_daemons is set if there are any, and they read it. */
static int choose_file(const struct cli *cli, const char **ret_path, bool *ret_for_daemons)
{
    const char *usual = cli_keep(own_key_default_path(cli->config_path));
    struct config *config = NULL;
    char err[1024];

    if (cli->key && strcmp(cli->key, KEYFILE_NONE) == 0)
        return cli_usage_error(cli, "--key names the file that is to hold the new key, so it cannot be " KEYFILE_NONE);
    if (access(cli->config_path, F_OK) == 0 && config_load(cli->config_path, &config, err, sizeof err) < 0 && !cli->key)
        return cli_fail(cli, FAIL_CONFIG, "%s", err);
    if (config && config->cluster.key && strcmp(config->cluster.key, KEYFILE_NONE) != 0)
        usual = cli_keep(tc_strdup(config->cluster.key));
    *ret_path = cli->key ? cli->key : usual;
    *ret_for_daemons = config && strcmp(*ret_path, usual) == 0 && has_daemons(config);
    config_free(config);
    return 0;
}

static int create(struct context *c)
{
    const char *path = NULL;
    bool for_daemons;
    int status;

    if (c->cli->n_args && !strchr(c->cli->args[0], '/') && c->cli->args[0][0] != '.')
        return cli_usage_error(c->cli, "unexpected argument %s; to name a client key, use `tercet key add`", cli_quote(c->cli->args[0]));
    if (c->cli->n_args)
        command_note_unused(c, cli_quote(c->cli->args[0]), "on new; to choose the key file, use --key=FILE");
    if (c->cli->key && c->cli->config_given)
        command_note_unused(c, "--config", "on new together with --key");
    status = choose_file(c->cli, &path, &for_daemons);
    return status ? status : make_secret(c, path);
}

static int install(struct context *c)
{
    const char *path = NULL;
    bool for_daemons = false;
    int status = choose_file(c->cli, &path, &for_daemons);

    return status ? status : key_install(c->cli, path, given.replace, for_daemons);
}

/* ---- requests to the leader ---- */

/* Servers refuse key management without a key even if they have none themselves, so the refusal alone would mislead. */
static bool cluster_is_keyless(struct context *c)
{
    if (own_key()->n > 0 || !own_key_watched() || access(own_key_path(), F_OK) == 0)
        return false;
    return context_search(c, NULL); /* without a key */
}

int key_ask(struct context *c, const struct key_admin_req *req, struct keys_answer *a)
{
    int status = CLI_FAILED;

    keys_ask(c->f, &c->members, req, a);
    if (a->end == KEYS_DONE)
        return CLI_OK;
    if (a->status == -TC_E_PERM && cluster_is_keyless(c)) {
        own_key_refused("");
        return cli_fail(c->cli, FAIL_REFUSED, c->members.config
                        ? "this cluster does not use keys (%s does not exist); enable them with `tercet key new`"
                        : "this cluster does not use keys for this host (%s does not exist); keys are managed on a server, starting "
                          "with `tercet key new`", own_key_path());
    }
    if (a->end == KEYS_REFUSED && a->status != -TC_E_PERM)
        status = cli_fail(c->cli, failure_of(a->status), "%s", a->text);
    else if (a->end == KEYS_NO_ANSWER)
        status = cli_fail(c->cli, FAIL_NO_LEADER, "the metadata leader did not respond in time; check `tercet key list` to see whether the "
                          "change was applied");
    else if (a->end == KEYS_NO_LEADER && !own_key_refusal())
        status = cli_fail(c->cli, FAIL_NO_LEADER, "the metadata leader does not respond (%s); see `tercet status`", tc_strerror(a->status));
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

    snprintf(out, size, "%s%s%s%s%.*s%s", k->flags & KEY_WRITE ? "read, write" : "read", k->flags & KEY_ADMIN ? ", administer" : "",
             k->flags & KEY_GOVERNANCE ? ", governance" : "",
             k->dir.n ? " " : "", (int)note, path ? k->dir.p : "", k->dir.n ? cli_quote_n(k->dir.p + note, k->dir.n - note) : "");
}

/* Finds or creates the share for --dir, and puts it into @req. */
static int get_dir(struct context *c, struct key_admin_req *req)
{
    size_t n = strlen(given.dir);
    char *path = cli_keep(tc_strdup(given.dir)), text[1024] = "";
    int r;

    while (n > 1 && path[n - 1] == '/')
        path[--n] = '\0';
    if (path[0] != '/' || n < 2 || n >= PATH_MAX || strstr(path, "//"))
        return cli_usage_error(c->cli, "invalid --dir=%s: expected an absolute path within the Tercet filesystem, such as /home/web1",
                               cli_quote(given.dir));
    r = share_get(c->f, &c->members, path, &req->root, text, sizeof text);
    req->dir = wire_str_of(path);
    if (r < 0 && r != -TC_E_PERM)
        return cli_fail(c->cli, failure_of(r), "%s", text);
    return r < 0 ? CLI_FAILED : CLI_OK; /* main() says what is wrong with the key */
}

static int made(struct context *c, const struct key_admin_req *req)
{
    struct keys_answer a;
    int status = key_ask(c, req, &a), n;
    const struct key_info *k = &a.res.key;

    if (status == CLI_OK && a.res.value.n != ENV_KEY_BYTES)
        status = cli_fail(c->cli, FAIL_INCOMPLETE, "the key was created, but the leader could not return it; run `tercet key renew NAME` "
                          "to issue it again");
    if (status == CLI_OK) {
        n = (int)k->name.n;
        key_print(stdout, &a);
        if (req->flags & ~k->flags & KEY_GOVERNANCE)
            status = cli_fail(c->cli, FAIL_TOO_OLD, "the key was created without --governance, which the leader's version does not know");
        if (own_key()->lines[0].server && own_key()->lines[0].secret != a.res.secret)
            cli_note(c->cli, "the leader derived this key from secret %" PRIu32 ", but %s begins with secret %" PRIu32 ". Install that "
                     "file on every server with `tercet key install --replace`, then renew the key", a.res.secret,
                     cli_quote(own_key_path()), own_key()->lines[0].secret);
        if (fflush(stdout) != 0)
            status = cli_fail(c->cli, failure_of(errno), "cannot write the key: %s; run `tercet key renew %.*s` to issue it again",
                              strerror(errno), n, k->name.p);
        else if (req->op == KEY_RENEW)
            fprintf(stderr, "The previous key files remain valid until you run `tercet key renew %.*s --finish`.\n", n, k->name.p);
        else
            fprintf(stderr, "Key %.*s may read%s %s%s%s%s%.*s.%s\n", n, k->name.p, k->flags & KEY_WRITE ? " and write" : "",
                    k->dir.n ? cli_quote_n(k->dir.p, k->dir.n) : "all files", k->flags & KEY_GOVERNANCE ? ", lift governance locks" : "",
                    k->flags & KEY_ADMIN ? ", and administer the cluster" : "", k->from.n ? ", from " : "", (int)k->from.n, k->from.p,
                    k->dir.n ? " This directory is excluded from snapshots." : "");
    }
    keys_answer_fini(&a);
    return status;
}

static int changed(struct context *c, const struct key_admin_req *req)
{
    struct keys_answer a;
    int status = key_ask(c, req, &a);

    if (status == CLI_OK && req->op == KEY_REVOKE)
        printf("Revoked key %s and disconnected %" PRIu32 " client%s.\n",
               cli_quote_n(req->name.p, req->name.n), a.res.ended, plural(a.res.ended));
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
    const char *colon = u->client.p ? memchr(u->client.p, ':', u->client.n) : nullptr;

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
        json_object_set_new(json_array_get(keys, i), "governance", json_boolean(k->flags & KEY_GOVERNANCE));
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

static int list(struct context *c)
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

static int check(struct context *c)
{
    /* The releases ignored the cluster that `key new` was given, which is harmless unless an existing key is changed. */
    if ((given.replace || given.beside) && (c->servers || c->cli->n_args))
        return cli_usage_error(c->cli, "--replace and --beside change this host's key file, so they take neither --servers nor a path");
    if (given.from && !given.from[0])
        return cli_usage_error(c->cli, "--from is empty; give addresses such as 10.0.3.0/24,10.0.4.7, or omit it to allow any address");
    if (given.ssh && !given.ssh[0])
        return cli_usage_error(c->cli, "--ssh takes a command, as in --ssh=ssh");
    return sodium_init() < 0 ? cli_fail(c->cli, FAIL_SYSTEM, "cannot initialize the random number generator") : 0;
}

static int add(struct context *c)
{
    struct key_admin_req req = {.op = KEY_ADD, .name = wire_str_of(c->cli->args[0]), .from = wire_str_of(given.from ? given.from : ""),
                                .flags = (given.read_only ? 0 : KEY_WRITE) | (given.admin ? KEY_ADMIN : 0) |
                                         (given.governance ? KEY_GOVERNANCE : 0)};
    int status = given.dir ? get_dir(c, &req) : 0;

    return status ? status : made(c, &req);
}

static int revoke_key(struct context *c)
{
    return changed(c, &(struct key_admin_req){.op = KEY_REVOKE, .name = wire_str_of(c->cli->args[0])});
}

static int renew(struct context *c)
{
    struct key_admin_req req = {.op = given.finish ? KEY_FINISH : KEY_RENEW, .name = wire_str_of(c->cli->args[0])};

    return given.finish ? changed(c, &req) : made(c, &req);
}

static int rotate(struct context *c)
{
    return key_rotate(c, given.ssh, given.force);
}

static int set_plaintext(struct context *c)
{
    struct key_admin_req req = {.op = KEY_PLAINTEXT, .force = given.force};

    while (req.plaintext < ARRAY_SIZE(plaintexts) && strcmp(c->cli->args[0], plaintexts[req.plaintext]) != 0)
        req.plaintext++;
    ASSERT(req.plaintext < ARRAY_SIZE(plaintexts));
    return changed(c, &req);
}

static const struct cli_option options[] = {
    {.name = "read-only", .text = "allow read access only", .flag = &given.read_only},
    {.name = "admin", .text = "also allow administering the cluster, and so access to all files", .flag = &given.admin, .excludes = "dir"},
    {.name = "governance", .text = "also allow lifting governance locks and legal holds, and setting up write-once directories",
     .flag = &given.governance, .excludes = "read-only"},
    {.name = "from", .value = "ADDRESSES", .text = "accept the key only from these addresses, such as 10.0.3.0/24,10.0.4.7",
     .string = &given.from},
    {.name = "dir", .alias = "directory", .value = "DIR", .text = "confine the key to this new directory, such as /home/web1",
     .string = &given.dir},
    {.name = "finish", .text = "invalidate the previous key files", .flag = &given.finish},
    {.name = "force", .text = "proceed even if servers or clients would be locked out", .flag = &given.force},
    {.name = "ssh", .value = "COMMAND", .text = "install each renewed key on the host of its name with this ssh command",
     .string = &given.ssh},
    {.name = "replace", .text = "replace this host's key file, and keep a backup; with new, this invalidates all keys",
     .flag = &given.replace, .excludes = "beside"},
    {.name = "beside", .text = "add another secret to the cluster key, to rotate it by hand", .flag = &given.beside},
    {0},
};

#define CHANGE(run_) .needs = NEEDS_CLUSTER, .changes = true, .check = check, .run = (run_)

static const struct subcommand subcommands[] = {
    {"new", "[PATH]", "create the cluster key file on this server", "replace beside", "servers", .needs = NEEDS_FILES, .changes = true,
     .check = check, .run = create},
    {"install", NULL, "store the key on standard input in this host's key file, or in that of --key", "replace", .needs = NEEDS_FILES,
     .changes = true, .run = install},
    {"add", "NAME", "create a client key and print its key file to standard output", "read-only admin governance from dir", CHANGE(add)},
    {"list", NULL, "show the keys, their permissions and the clients that use them", .needs = NEEDS_CLUSTER, .run = list},
    {"revoke", "NAME", "invalidate a client key and disconnect its clients", CHANGE(revoke_key)},
    {"renew", "NAME", "print a new key file for a client; the previous ones work until --finish", "finish", CHANGE(renew)},
    {"rotate", NULL, "replace the cluster key without downtime; repeat until no client needs the old one", "force ssh", CHANGE(rotate)},
    {"plaintext", "never|loopback|everywhere", "set where connections without a key are accepted", "force", CHANGE(set_plaintext)},
    {0},
};

const struct family key_command = {
    .name = "key",
    .brief = "create, install, renew and revoke authentication keys",
    .summary = "Manage the keys that authenticate and encrypt connections. Servers share the cluster key, and each\n"
               "client has a key of its own, whose permissions cannot be changed later.",
    .notes = "To enable authentication on a running cluster, run `new`, `install` the key on every server, `add` a key\n"
             "for each client, and then run `plaintext never`.",
    .examples = "tercet key add web1 | ssh web1 tercet key install\n"
                "tercet key add backup --read-only --from=10.0.3.0/24 | tercet key install --key=backup.key\n"
                "ssh m1 cat /etc/tercet/key | tercet key install    # on a new server\n"
                "tercet key renew web1 | ssh web1 tercet key install --replace\n"
                "tercet key revoke web1\n"
                "tercet key rotate --ssh=ssh             # a new cluster key, and a renewed key on each client\n"
                "tercet key plaintext never              # require a key for every connection",
    .synonyms = "delete=revoke remove=revoke",
    .options = options,
    .commands = subcommands,
};
