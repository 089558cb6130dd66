/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet key: the cluster's secret, keys of clients, and who may speak without one (docs/SECURITY.md).
 *
 * What goes to a client is on standard output alone, so that it can be piped; what people should know is on standard error.
 */
#include "tercet.h"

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

#include "admin/keys.h"
#include "admin/shares.h"
#include "common/os_env.h"
#include "common/own_key.h"

struct key_cmd {
    struct cli *cli;
    const char *servers, *from, *dir;
    bool read_only, admin, replace, beside, finish, force, json;
    struct tool_members m;
    struct env *env;
};

static const char *const plaintexts[] = {"everywhere", "loopback", "never"};

/* ---- new: the secret ------------------------------------------------------------------------------------ */

/* Its name is there after a loss of power, too: `tercet format` may follow at once, and every server has to have this very secret. */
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

    (void)unlink(fresh); /* of one that was interrupted */
    fd = open(fresh, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0 || write(fd, text, strlen(text)) != (ssize_t)strlen(text) || fsync(fd) < 0)
        r = cli_failed(cli, "cannot write %s: %s", fresh, strerror(errno));
    if (fd >= 0)
        (void)close(fd);
    if (r == 0 && (anew ? rename(fresh, path) : link(fresh, path)) < 0) /* a link never replaces what somebody else made meanwhile */
        r = cli_failed(cli, "cannot write %s: %s", path, strerror(errno));
    (void)unlink(fresh);
    if (r == 0 && sync_dir(path) < 0)
        r = cli_failed(cli, "cannot write the directory of %s: %s", path, strerror(errno));
    free(fresh);
    return r;
}

static void add_secret(char *text, size_t size, uint32_t number, const uint8_t value[ENV_KEY_BYTES])
{
    char secret[KEY_TEXT_SIZE];
    size_t n = strlen(text);

    snprintf(text + n, size - n, "tercet-server %" PRIu32 " %s\n", number, keyfile_text(value, secret));
    sodium_memzero(secret, sizeof secret);
}

/* Where the secret is looked for. Returns: caller frees; NULL: what is wrong was said. */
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
        path = own_key_beside(c->cli->config_path);
    config_free(config);
    return path;
}

/* The first secret; a further one, which others are to know before it is used; or one in place of all. */
static int make_secret(struct key_cmd *c, const char *path)
{
    char text[KEYFILE_TEXT_MAX], err[1024];
    struct keyfile k = {0};
    uint8_t value[ENV_KEY_BYTES];
    uint32_t number = 1;
    int r = keyfile_load(path, &k, err, sizeof err), status;

    if (r < 0 && r != -TC_E_NOENT)
        return cli_failed(c->cli, "%s", err);
    if (r == 0 && !k.lines[0].server)
        return cli_failed(c->cli, "%s is the client key %s: the cluster's secret is made on a server", path, k.name);
    if (r == 0 && !c->replace && !c->beside)
        return cli_failed(c->cli, "%s is there already, and is the secret of this cluster. Nothing was changed; --replace shuts out "
                          "whoever has a copy", path);
    if (r < 0 && (c->replace || c->beside))
        return cli_failed(c->cli, "there is no %s yet: say tercet key new", path);
    if (k.n == KEYFILE_LINES && c->beside)
        return cli_failed(c->cli, "%s has %d secrets already: remove those that are no longer used", path, KEYFILE_LINES);
    for (uint32_t i = 0; i < k.n; i++)
        number = MAX(number, k.lines[i].secret + 1);
    randombytes_buf(value, sizeof value);
    snprintf(text, sizeof text, "# Tercet: the secret of a cluster's servers. Whoever has this file may do everything.\n");
    for (uint32_t i = 0; i < k.n && c->beside; i++)
        add_secret(text, sizeof text, k.lines[i].secret, k.lines[i].value);
    add_secret(text, sizeof text, number, value);
    if (strcmp(path, KEYFILE_PATH) == 0)
        (void)mkdir("/etc/tercet", 0755); /* else writing there says why not */
    status = key_write(c->cli, path, text, k.n > 0);
    sodium_memzero(text, sizeof text);
    sodium_memzero(value, sizeof value);
    keyfile_wipe(&k);
    if (status)
        return status;
    if (c->replace)
        printf("Replaced the secret in %s. Copy the file to every server that is still yours, then renew the key of each client:\n", path);
    else if (c->beside)
        printf("Added a second secret to %s. Copy the file to every server, before the new line is moved to the top:\n", path);
    else
        printf("Made %s, the secret of this cluster. Every server needs it beside tercet.conf:\n", path);
    if (c->replace || c->beside)
        printf("  scp -p %s HOST:/etc/tercet/\n", path);
    else
        printf("  scp -p %s %s HOST:/etc/tercet/\n", c->cli->config_path, path);
    return CLI_OK;
}

/* ---- asking the leader ------------------------------------------------------------------------------------ */

static int ask(struct key_cmd *c, const struct key_admin_req *req, struct keys_answer *a)
{
    int status = CLI_FAILED;

    keys_ask(c->env, &c->m, req, a);
    if (a->end == KEYS_DONE)
        return CLI_OK;
    if (a->end == KEYS_REFUSED && a->status != -TC_E_PERM)
        status = cli_failed(c->cli, "%s", a->text);
    else if (a->end == KEYS_NO_ANSWER)
        status = cli_failed(c->cli, "the metadata leader did not answer in time: tercet key list shows whether it was done");
    else if (a->end == KEYS_NO_LEADER && !own_key_why())
        status = cli_failed(c->cli, "no leader of the metadata group answers (%s); see tercet status", tc_strerror(a->status));
    return status; /* else main() says what is wrong with the key */
}

static void print_key(const struct key_cmd *c, const struct keys_answer *a)
{
    const struct key_info *k = &a->res.key;
    char text[KEY_TEXT_SIZE];

    printf("# Tercet, cluster %.*s: key %.*s. Whoever has this file may do what the key may.\n", (int)a->res.cluster.n,
           a->res.cluster.p, (int)k->name.n, k->name.p);
    printf("tercet-client %" PRIu64 ".%" PRIu32 " %" PRIu32 " %s\n", k->id, k->newest, a->res.secret, keyfile_text(a->res.value.p, text));
    sodium_memzero(text, sizeof text);
    (void)c;
}

static void may_text(const struct key_info *k, char *out, size_t size)
{
    snprintf(out, size, "%s%s%s%.*s", k->flags & KEY_WRITE ? "read, write" : "read", k->flags & KEY_ADMIN ? ", administer" : "",
             k->dir.n ? " " : "", (int)k->dir.n, k->dir.n ? k->dir.p : "");
}

/* The directory that the key is for, made if need be. */
static int get_dir(struct key_cmd *c, struct key_admin_req *req)
{
    size_t n = strlen(c->dir);
    char *path = tc_strdup(c->dir), text[1024] = "";
    int r;

    while (n > 1 && path[n - 1] == '/')
        path[--n] = '\0';
    if (path[0] != '/' || n < 2 || n >= PATH_MAX || strstr(path, "//")) {
        free(path);
        return cli_usage_error(c->cli, "--dir=%s: say a directory of the cluster from its root, as in /home/web1", c->dir);
    }
    r = share_get(c->env, &c->m, path, &req->root, text, sizeof text);
    c->dir = path; /* until the process ends */
    req->dir = wire_str_of(path);
    if (r < 0 && r != -TC_E_PERM)
        return cli_failed(c->cli, "%s", text);
    return r < 0 ? CLI_FAILED : CLI_OK; /* main() says what is wrong with the key */
}

static int made(struct key_cmd *c, const struct key_admin_req *req)
{
    struct keys_answer a;
    int status = ask(c, req, &a), n;
    const struct key_info *k = &a.res.key;

    if (status == CLI_OK && a.res.value.n != ENV_KEY_BYTES)
        status = cli_failed(c->cli, "the metadata leader made the key and could not give it: tercet key renew makes it again");
    if (status == CLI_OK) {
        n = (int)k->name.n;
        print_key(c, &a);
        if (fflush(stdout) != 0)
            status = cli_failed(c->cli, "the key could not be written: %s. \"tercet key renew %.*s\" makes it again", strerror(errno), n,
                                k->name.p);
        else if (req->op == KEY_RENEW)
            fprintf(stderr, "The files of before work until \"tercet key renew %.*s --finish\".\n", n, k->name.p);
        else
            fprintf(stderr, "%.*s may read%s %.*s%s%s%.*s.%s\n", n, k->name.p, k->flags & KEY_WRITE ? " and write" : "",
                    k->dir.n ? (int)k->dir.n : 10, k->dir.n ? k->dir.p : "everything",
                    k->flags & KEY_ADMIN ? ", and administer the cluster" : "", k->from.n ? ", from " : "", (int)k->from.n, k->from.p,
                    k->dir.n ? " Snapshots leave this directory out." : "");
    }
    keys_answer_fini(&a);
    return status;
}

static int changed(struct key_cmd *c, const struct key_admin_req *req)
{
    struct keys_answer a;
    int status = ask(c, req, &a);

    if (status == CLI_OK && req->op == KEY_REVOKE)
        printf("Revoked %.*s; %" PRIu32 " mount%s ended.\n", (int)req->name.n, req->name.p, a.res.ended, a.res.ended == 1 ? "" : "s");
    else if (status == CLI_OK && req->op == KEY_PLAINTEXT)
        printf("Plaintext: %s.\n", plaintexts[req->plaintext]);
    else if (status == CLI_OK)
        printf("The earlier files of %.*s open nothing any more.\n", (int)req->name.n, req->name.p);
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
            n += (size_t)snprintf(names + n, size - n, "%s%.*s", n ? ", " : "", (int)u->client.n, u->client.p);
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

/* The machine of a mount's name, "web1:/mnt/t". */
static size_t host_len(const struct key_use *u)
{
    const char *colon = memchr(u->client.p ? u->client.p : "", ':', u->client.n);

    return colon ? (size_t)(colon - u->client.p) : u->client.n;
}

/* One key on two machines: each could pass for a server to the other. */
static void print_shared(const struct keys_answer *a, const struct key_info *k)
{
    const struct key_use *first = NULL;

    for (uint32_t i = 0; i < a->res.uses.n; i++) {
        const struct key_use *u = &a->res.uses.items[i];

        if (u->key != k->id)
            continue;
        if (first && (host_len(first) != host_len(u) || memcmp(first->client.p, u->client.p, host_len(u)) != 0)) {
            printf("%.*s is used by %.*s and %.*s: give each its own.\n", (int)k->name.n, k->name.p, (int)host_len(first), first->client.p,
                   (int)host_len(u), u->client.p);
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

    printf("%-15s %-25s %-18s %-25s %s\n", "KEY", "MAY", "FROM", "USED BY", "LAST");
    for (uint32_t i = 0; i < l->keys.n; i++) {
        const struct key_info *k = &l->keys.items[i];

        may_text(k, may, sizeof may);
        if (k->revoked) {
            char day[32];

            snprintf(may, sizeof may, "revoked %.10s", format_time(k->revoked, day));
        }
        used_by(a, k->id, names, sizeof names, &silent);
        if (silent == UINT64_MAX && k->used)
            silent = (now - MIN(now, k->used)) / NS_PER_MS;
        printf("%-15.*s %-25s %-18.*s %-25s %s\n", (int)k->name.n, k->name.p, may, k->from.n ? (int)k->from.n : 8,
               k->from.n ? k->from.p : "anywhere", names, when(silent, last));
    }
    used_by(a, KEY_OF_SERVERS, names, sizeof names, &silent);
    if (silent != UINT64_MAX)
        printf("%-15s %-25s %-18s %-25s %s\n", "(the servers')", "everything", "anywhere", names, when(silent, last));
    for (uint32_t i = 0; i < l->keys.n; i++)
        print_shared(a, &l->keys.items[i]);
    used_by(a, 0, without, sizeof without, &silent);
    printf("Plaintext: %s.", plaintexts[MIN(l->plaintext, (uint32_t)PLAINTEXT_NEVER)]);
    if (silent != UINT64_MAX || a->res.plain.n)
        printf(" In plaintext are %.*s%s%s.", (int)a->res.plain.n, a->res.plain.p ? a->res.plain.p : "",
               silent != UINT64_MAX && a->res.plain.n ? ", " : "", silent != UINT64_MAX ? without : "");
    printf("\n");
}

static json_t *json_text_of(struct wire_str s)
{
    return json_stringn(s.p ? s.p : "", s.n);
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
    }
    for (uint32_t i = 0; i < a->res.uses.n; i++) {
        const struct key_use *u = &a->res.uses.items[i];

        json_t *key = u->key == KEY_OF_SERVERS ? json_string("servers") : json_integer((json_int_t)u->key);

        json_array_append_new(uses, json_pack("{s:o, s:o, s:o, s:I}", "key", key, "client", json_text_of(u->client), "address",
                                              json_text_of(u->address), "silent_ms", (json_int_t)u->silent_ms));
    }
    doc = json_pack("{s:s, s:o, s:o, s:o}", "plaintext", plaintexts[MIN(l->plaintext, (uint32_t)PLAINTEXT_NEVER)], "keys", keys, "mounts",
                    uses, "plain_servers", json_text_of(a->res.plain));
    (void)json_dumpf(doc, stdout, JSON_INDENT(2));
    printf("\n");
    json_decref(doc);
}

static int list(struct key_cmd *c)
{
    struct keys_answer a;
    int status = ask(c, &(struct key_admin_req){.op = KEY_LIST}, &a);

    if (status == CLI_OK && c->json)
        print_json(&a);
    else if (status == CLI_OK)
        print_list(&a, env_realtime(c->env));
    keys_answer_fini(&a);
    return status;
}

/* ---- the command line ---------------------------------------------------------------------------------- */

static int set_plaintext(struct key_cmd *c)
{
    struct key_admin_req req = {.op = KEY_PLAINTEXT, .force = c->force};

    for (uint32_t i = 0; i < ARRAY_SIZE(plaintexts); i++) {
        req.plaintext = i;
        if (strcmp(c->cli->args[1], plaintexts[i]) == 0)
            return changed(c, &req);
    }
    return cli_usage_error(c->cli, "plaintext is never, loopback or everywhere, not '%s'", c->cli->args[1]);
}

static int run(struct key_cmd *c)
{
    const char *verb = c->cli->args[0];
    struct key_admin_req req = {.name = wire_str_of(c->cli->n_args > 1 ? c->cli->args[1] : "")};

    if (strcmp(verb, "list") == 0)
        return list(c);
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

/* Verb, number of words behind it, and the options that it takes. */
static int words_check(const struct key_cmd *c)
{
    static const struct {
        const char *verb;
        int n;
        const char *behind;
    } verbs[] = {{"new", 0, "nothing"}, {"add", 1, "one NAME"}, {"list", 0, "nothing"}, {"revoke", 1, "one NAME"}, {"renew", 1, "one NAME"},
                 {"plaintext", 1, "never, loopback or everywhere"}};
    const struct cli *cli = c->cli;
    const char *verb = cli->n_args ? cli->args[0] : "";

    for (size_t i = 0; i < ARRAY_SIZE(verbs); i++) {
        if (strcmp(verb, verbs[i].verb) != 0)
            continue;
        if (cli->n_args != verbs[i].n + 1)
            return cli_usage_error(cli, "behind tercet key %s belongs %s", verb, verbs[i].behind);
        if ((c->read_only || c->admin || c->from || c->dir) && strcmp(verb, "add") != 0)
            return cli_usage_error(cli, "--read-only, --admin, --from and --dir belong to add: what a key may stays as it is");
        if (c->admin && c->dir)
            return cli_usage_error(cli, "who may administer the cluster reaches all of it: say --admin or --dir");
        if ((c->replace || c->beside) && strcmp(verb, "new") != 0)
            return cli_usage_error(cli, "--replace and --beside belong to new");
        if (c->replace && c->beside)
            return cli_usage_error(cli, "say --replace or --beside: the first ends the old secret, the second keeps it");
        if (c->from && !c->from[0])
            return cli_usage_error(cli, "--from is empty: say addresses, as in 10.0.3.0/24,10.0.4.7, or leave it out for anywhere");
        if ((c->finish && strcmp(verb, "renew") != 0) || (c->force && strcmp(verb, "plaintext") != 0))
            return cli_usage_error(cli, "--finish belongs to renew, --force to plaintext");
        return CLI_OK;
    }
    return cli_usage_error(cli, "one of new, add, list, revoke, renew, plaintext is needed; see --help");
}

int cmd_key(int argc, char **argv)
{
    struct key_cmd c = {0};
    const struct cli_option options[] = {
        {.name = "read-only", .text = "add: the key may not write", .flag = &c.read_only},
        {.name = "admin", .text = "add: it may administer the cluster", .flag = &c.admin},
        {.name = "from", .value = "ADDRESSES", .text = "add: it works from there only: 10.0.3.0/24,10.0.4.7", .string = &c.from},
        {.name = "dir", .value = "DIR", .text = "add: it is for this new directory alone: /home/web1", .string = &c.dir},
        {.name = "finish", .text = "renew: the files of before end", .flag = &c.finish},
        {.name = "force", .text = "plaintext: also if that cuts somebody off", .flag = &c.force},
        {.name = "replace", .text = "new: another secret; all keys of before end", .flag = &c.replace},
        {.name = "beside", .text = "new: a second secret, for later", .flag = &c.beside},
        OPTION_JSON(&c.json),
        OPTION_SERVERS(&c.servers),
        {0},
    };
    struct cli cli = {.program = "tercet key",
                      .synopsis = "new | add NAME | list | revoke NAME | renew NAME | plaintext never|loopback|everywhere",
                      .summary = "Keys: of the servers (new), and of each client (add), whose file goes to standard output.",
                      .options = options,
                      .config = true};
    int status;

    c.cli = &cli;
    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    status = words_check(&c);
    if (status)
        return status;
    if (sodium_init() < 0)
        return cli_failed(&cli, "no random numbers");
    if (strcmp(cli.args[0], "new") == 0) {
        char *path = secret_path(&c);

        status = path ? make_secret(&c, path) : CLI_FAILED;
        free(path);
        return status;
    }
    if (!tool_members_open(&cli, c.servers, &c.m, &status))
        return status;
    if (os_env_new(&(struct os_env_options){.threads = 1}, &c.env) < 0)
        status = cli_failed(&cli, "cannot start");
    else
        status = run(&c);
    os_env_free(c.env);
    tool_members_fini(&c.m);
    return status;
}
