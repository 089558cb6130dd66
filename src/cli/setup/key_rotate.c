/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet key rotate: replaces the secret of the cluster key without downtime (PROTOCOL 12.6).
 *
 *   every server accepts the new secret ──► every server uses it ──► every client uses it ──► the old secret is retired
 *
 * Each step starts from what the servers report, and changes this host's key file first. The command can therefore be run again at any
 * point, and a server that cannot write its own file can be given a copy of this host's.
 *
 * The command sends the new key file to every daemon itself. Client keys are derived from the secret, so each has to be renewed; with
 * --ssh, the command installs the renewed keys on the hosts that they are named after. While a client still needs the old secret, the
 * command lists it and fails without retiring that secret. --force locks out such clients, and servers that do not respond.
 */
#include <fcntl.h>
#include <inttypes.h>
#include <sodium.h>
#include <unistd.h>

#include "cli/setup/key.h"
#include "cli/setup/setup.h"
#include "common/auth/own_key.h"
#include "common/auth/rights.h"
#include "common/host/program.h"
#include "common/wire/messages/secrets.h"

#define ASK_MS 4000
#define ATTEMPTS 3
#define POLL_MS 250
#define RELOAD_NS (3 * OWN_KEY_RELOAD_NS) /* for a client to load its new key and reconnect */
#define CONNECTED_MS 10000              /* A client that has been silent for longer is not waited for. */

struct server {
    const char *name, *endpoint;
    struct env_secrets has; /* none: it does not respond, and --force leaves it out */
};

struct rotation {
    struct context *c;
    const char *ssh;
    bool force;
    struct server *servers;
    unsigned n;
    const char *leader; /* its endpoint */
    uint32_t target;    /* the number of the new secret */
    bool switched;      /* This run has made it the current one. */
};

enum step { STEP_ACCEPT, STEP_USE, STEP_RETIRE };

/* ---- the servers ---- */

static void servers_add(struct rotation *r, const struct meta_status *leader)
{
    STATUS_FOREACH(d, leader->daemons) {
        char *name = tc_asprintf("%s %u (%s)", d->node ? "storage node" : "metadata server", d->id, d->endpoint);

        r->servers = tc_realloc(r->servers, (r->n + 1) * sizeof(*r->servers));
        r->servers[r->n++] = (struct server){.name = cli_keep(name), .endpoint = cli_keep(tc_strdup(d->endpoint))};
    }
}

/* A daemon that reloads its key file aborts the handshakes in progress, so a request can be lost although the daemon is up. */
static void servers_ask(const struct rotation *r, const struct server *servers, unsigned n, const struct secrets_req *body,
                        struct rpc_answer *ret)
{
    const struct rpc_request req = {.type = MSG_SECRETS, .body = body, .timeout_ms = ASK_MS, .once = true};
    const char **endpoints = tc_calloc(n, sizeof(*endpoints));

    for (unsigned i = 0; i < n; i++)
        endpoints[i] = servers[i].endpoint;
    for (unsigned attempt = 1;; attempt++) {
        bool all = true;

        rpc_ask(r->c->f, endpoints, n, &req, ret);
        for (unsigned i = 0; i < n; i++)
            all = all && ret[i].frame;
        if (all || attempt == ATTEMPTS)
            break;
        rpc_answers_fini(ret, n);
    }
    free(endpoints);
}

/* Updates @s from its answer to SECRETS. Returns the status, and the server's explanation in @why. */
static int server_take(struct server *s, const struct rpc_answer *a, char *why, size_t why_size)
{
    struct wire_arena arena = {0};
    struct secrets_res res = {0};
    int err = a->status;

    if (a->body.len && wire_decode(a->body, &secrets_res_schema, &arena, &res) < 0)
        res = (struct secrets_res){0};
    s->has.n = MIN(res.secrets.n, (uint32_t)ENV_SECRETS_MAX);
    for (uint32_t i = 0; i < s->has.n; i++) {
        s->has.numbers[i] = res.secrets.items[i].number;
        s->has.fingerprints[i] = res.secrets.items[i].fingerprint;
    }
    if (err == 0 && s->has.n == 0)
        err = -TC_E_BAD_MESSAGE;
    if (res.text.n)
        snprintf(why, why_size, "%.*s", (int)res.text.n, res.text.p);
    else
        snprintf(why, why_size, "%s", tc_strerror(err));
    wire_arena_fini(&arena);
    return err;
}

static bool has_line(const struct env_secrets *has, uint32_t i, const struct keyfile_line *line)
{
    return line && has->numbers[i] == line->secret && has->fingerprints[i] == keyfile_fingerprint(line);
}

static int server_check(const struct rotation *r, struct server *s, const struct rpc_answer *a)
{
    const struct cli *cli = r->c->cli;
    char why[1024];
    int err = server_take(s, a, why, sizeof why);

    if (!a->frame && r->force)
        return 0;
    if (!a->frame)
        return cli_fail(cli, FAIL_UNREACHABLE, "%s does not respond to this host's key, and would be locked out by the rotation. Start it "
                        "or copy %s to it, then run this command again. To continue without it, add --force", s->name,
                        cli_quote(own_key_path()));
    if (err == -TC_E_BAD_MESSAGE)
        return cli_fail(cli, FAIL_TOO_OLD, "%s runs an older version; upgrade it, or rotate the key by hand as the security guide "
                        "describes", s->name);
    if (err < 0)
        return cli_fail(cli, failure_of(err), "%s: %s", s->name, cli_printable(why));
    if (!has_line(&s->has, 0, keyfile_secret(own_key(), s->has.numbers[0])))
        return cli_fail(cli, FAIL_KEY, "%s uses secret %" PRIu32 ", which is not the one in %s. Run this command on that server, or copy "
                        "its key file here", s->name, s->has.numbers[0], cli_quote(own_key_path()));
    return 0;
}

/* Finds every daemon of the cluster, and asks it which secrets it has. */
static int servers_survey(struct rotation *r)
{
    struct rpc_answer *answers;
    int status = context_find_leader(r->c);

    if (status != 0)
        return status;
    r->n = 0;
    r->leader = cli_keep(tc_strdup(r->c->members.endpoints[r->c->reply.found.leader]));
    servers_add(r, context_leader(r->c));
    answers = tc_calloc(r->n, sizeof(*answers));
    servers_ask(r, r->servers, r->n, &(struct secrets_req){.file.n = 0}, answers);
    for (unsigned i = 0; i < r->n && status == 0; i++)
        status = server_check(r, &r->servers[i], &answers[i]);
    rpc_answers_fini(answers, r->n);
    free(answers);
    return status;
}

/* ---- the key files ---- */

static bool step_is_done(const struct rotation *r, enum step step, const struct env_secrets *has)
{
    const struct keyfile_line *target = keyfile_secret(own_key(), r->target);

    for (uint32_t i = 0; i < has->n; i++) {
        if (has_line(has, i, target))
            return step == STEP_ACCEPT || (i == 0 && (step == STEP_USE || has->n == 1));
    }
    return false;
}

/* The key file that a daemon which now uses secret @first has after @step. Its lines are taken from @from. */
static void step_text(const struct rotation *r, enum step step, const struct keyfile *from, uint32_t first, char ret[KEYFILE_TEXT_MAX])
{
    struct keyfile k = {.lines = {*keyfile_secret(from, step == STEP_ACCEPT ? first : r->target)}, .n = 1};

    for (uint32_t i = 0; i < from->n && step != STEP_RETIRE; i++) {
        if (from->lines[i].secret != k.lines[0].secret)
            k.lines[k.n++] = from->lines[i];
    }
    keyfile_format_secrets(&k, ret);
    keyfile_wipe(&k);
}

static int step_here(const struct rotation *r, enum step step, const struct keyfile *from)
{
    char text[KEYFILE_TEXT_MAX], why[1024];
    int err;

    step_text(r, step, from, from->lines[0].secret, text);
    err = env_secrets_replace(r->c->env, text, why, sizeof why);
    sodium_memzero(text, sizeof text);
    return err < 0 ? cli_fail(r->c->cli, failure_of(err), "%s", why) : 0;
}

static int step_there(const struct rotation *r, enum step step, struct server *s)
{
    char text[KEYFILE_TEXT_MAX] = "", why[1024];
    struct secrets_req body = {.file.p = (const uint8_t *)text};
    struct rpc_answer answer;
    int err;

    step_text(r, step, own_key(), s->has.numbers[0], text);
    body.file.n = (uint32_t)strlen(text);
    servers_ask(r, s, 1, &body, &answer);
    sodium_memzero(text, sizeof text);
    err = server_take(s, &answer, why, sizeof why);
    rpc_answers_fini(&answer, 1);
    if (err < 0)
        return cli_fail(r->c->cli, FAIL_INCOMPLETE, "cannot update the key file of %s: %s. Run this command again to resume; if that "
                        "server cannot write its key file, first copy %s to it", s->name, cli_printable(why), cli_quote(own_key_path()));
    return 0;
}

/* The servers are changed one at a time, because those of one host share their file. */
static int step_run(struct rotation *r, enum step step)
{
    int status = step_here(r, step, own_key());

    for (struct server *s = r->servers; s < r->servers + r->n && status == 0; s++) {
        if (s->has.n && !step_is_done(r, step, &s->has)) {
            r->switched = r->switched || step == STEP_USE;
            status = step_there(r, step, s);
        }
    }
    return status;
}

/* A rotation is under way if this host has several secrets, or if a server still has an older one. Otherwise one begins. */
static int target_choose(struct rotation *r)
{
    struct keyfile k = *own_key();
    bool under_way = k.n > 1;
    uint32_t top = 0;
    int status = 0;

    for (uint32_t i = 0; i < k.n; i++)
        r->target = MAX(r->target, k.lines[i].secret);
    for (const struct server *s = r->servers; s < r->servers + r->n; s++) {
        for (uint32_t i = 0; i < s->has.n; i++) {
            under_way = under_way || s->has.numbers[i] < r->target;
            top = MAX(top, s->has.numbers[i]);
        }
    }
    if (!under_way && top == UINT32_MAX) {
        status = cli_fail(r->c->cli, FAIL_LIMIT, "the secret has the highest possible number; replace the key as if it were lost");
    } else if (!under_way) {
        r->target = top + 1;
        k.lines[k.n++] = (struct keyfile_line){.server = true, .secret = r->target};
        randombytes_buf(k.lines[1].value, sizeof k.lines[1].value);
        status = step_here(r, STEP_ACCEPT, &k);
    }
    keyfile_wipe(&k);
    return status;
}

/* ---- the clients ---- */

static const struct key_info *key_by_id(const struct keys_answer *a, uint64_t id)
{
    const struct rights r = {.known = true, .keys = a->res.keys.keys.items, .n_keys = a->res.keys.keys.n};

    return rights_key(&r, id);
}

void key_print_behind(const struct keys_answer *a)
{
    for (uint32_t i = 0; i < a->res.behind.n; i++) {
        const struct key_use *u = &a->res.behind.items[i];
        const struct key_info *k = key_by_id(a, u->key);

        printf("  %-15s %s%s\n", k ? cli_quote_n(k->name.p, k->name.n) : "(cluster key)",
               u->client.n ? cli_quote_n(u->client.p, u->client.n) : "not mounted",
               u->client.n && u->silent_ms > CONNECTED_MS ? ", which does not respond" : "");
    }
}

/* Runs @argv with the key file in @a as its standard input. */
static bool run_with_key(const char *const *argv, const struct keys_answer *a)
{
    int fds[2];
    bool ready;
    FILE *f;

    if (pipe2(fds, O_CLOEXEC) < 0)
        return false;
    f = fdopen(fds[1], "w");
    ASSERT(f);
    key_print(f, a); /* It fits into the pipe. */
    ready = fclose(f) == 0 && dup2(fds[0], STDIN_FILENO) == STDIN_FILENO;
    (void)close(fds[0]);
    return ready && program_run(argv, true) == 0;
}

/*
 * The remote command replaces only a file that holds the same key, and then uses it once, which shows the leader that it works. It cannot
 * rely on `tercet key install`, which the clients of older releases lack.
 */
static void client_install(const struct rotation *r, const struct key_info *k)
{
    const char *address = r->leader + strlen("tcp://");
    const char *name = cli_keep(tc_asprintf("%.*s", (int)k->name.n, k->name.p)), *leader = cli_keep(text_quote(address, strlen(address)));
    char *remote = tc_asprintf("f=" KEYFILE_PATH "; grep -qs '^tercet-client %" PRIu64 "[.]' $f || { echo $f does not hold this key >&2; "
                               "exit 1; }; umask 077; cp -p $f $f.new && cat >$f.new && grep -q ^tercet-client $f.new && sync $f.new && "
                               "mv $f.new $f && sync $(dirname $f) && { tercet status --key=$f --servers=%s >/dev/null 2>&1; true; }",
                               k->id, leader);
    const char *script = cli_keep(tc_asprintf("exec %s \"$@\"", r->ssh));
    struct keys_answer a;

    if (key_ask(r->c, &(struct key_admin_req){.op = KEY_RENEW, .name = k->name}, &a) != 0 || a.res.value.n != ENV_KEY_BYTES ||
        !run_with_key((const char *const[]){"sh", "-c", script, "sh", name, remote, NULL}, &a))
        cli_note(r->c->cli, "could not install the renewed key on %s", cli_quote(name));
    else if (!r->c->json)
        printf("Installed a renewed key on %s.\n", cli_quote(name));
    keys_answer_fini(&a);
    free(remote);
}

static void clients_install(const struct rotation *r, const struct keys_answer *a)
{
    for (uint32_t i = 0; i < a->res.keys.keys.n; i++) {
        const struct key_info *k = &a->res.keys.keys.items[i];

        if (!k->revoked && k->secret != a->res.secret)
            client_install(r, k);
    }
}

/* Whether a client is connected that may already have its new key file, and so may switch by itself. */
static bool clients_may_move(const struct rotation *r, const struct keys_answer *a)
{
    for (uint32_t i = 0; i < a->res.behind.n; i++) {
        const struct key_use *u = &a->res.behind.items[i];
        const struct key_info *k = key_by_id(a, u->key);

        if (u->client.n && u->silent_ms <= CONNECTED_MS && (!k || !u->secret || k->secret == a->res.secret || (!r->switched && !r->ssh)))
            return true;
    }
    return false;
}

static int clients_list(const struct rotation *r, uint32_t op, struct keys_answer *a)
{
    int status = key_ask(r->c, &(struct key_admin_req){.op = op}, a);

    if (status == 0 && a->res.secret != r->target)
        return cli_fail(r->c->cli, FAIL_AGAIN, "the metadata leader does not use the new secret; run this command again");
    return status;
}

/* Leaves the last list of keys in @a. */
static int clients_await(const struct rotation *r, struct keys_answer *a)
{
    int status = clients_list(r, KEY_ROTATE, a);
    uint64_t until;

    if (status == 0 && r->ssh) {
        clients_install(r, a);
        keys_answer_fini(a);
        status = clients_list(r, KEY_LIST, a);
    }
    until = env_now(r->c->env) + (r->ssh ? RELOAD_NS : RELOAD_NS / 2);
    while (status == 0 && clients_may_move(r, a) && env_now(r->c->env) < until) {
        (void)fiber_sleep_ms(r->c->f, POLL_MS);
        keys_answer_fini(a);
        status = clients_list(r, KEY_LIST, a);
    }
    return status;
}

/* ---- the result ---- */

static void tell_json(const struct rotation *r, const struct keys_answer *a, bool complete)
{
    json_t *clients = json_array(), *servers = json_array();

    for (uint32_t i = 0; i < a->res.behind.n; i++) {
        const struct key_use *u = &a->res.behind.items[i];
        const struct key_info *k = key_by_id(a, u->key);

        json_array_append_new(clients, json_pack("{s:o?,s:o?}", "key", k ? json_any(k->name.p, k->name.n) : NULL, "client",
                                                 u->client.n ? json_any(u->client.p, u->client.n) : NULL));
    }
    for (const struct server *s = r->servers; s < r->servers + r->n; s++) {
        if (!s->has.n)
            json_array_append_new(servers, json_name(s->endpoint));
    }
    json_print(json_pack("{s:I,s:b,s:o,s:o}", "secret", (json_int_t)r->target, "complete", complete, "clients_behind", clients,
                         "servers_behind", servers));
}

static int tell_unfinished(const struct rotation *r, const struct keys_answer *a)
{
    if (r->c->json) {
        tell_json(r, a, false);
    } else {
        printf("The servers use secret %" PRIu32 " now, and still accept the old one. These clients would be locked out without it:\n",
               r->target);
        key_print_behind(a);
        printf("To renew a key, run `tercet key renew NAME | ssh HOST tercet key install --replace`. With --ssh=ssh, this\n"
               "command does that for every key that is named after its host. A key that is not mounted counts once it has been\n"
               "used, for example by `tercet status`. Revoke the keys that are no longer needed.\n");
    }
    fflush(stdout);
    return cli_fail(r->c->cli, FAIL_INCOMPLETE, "the rotation is not finished; renew these keys and run this command again, or add --force "
                    "to lock them out");
}

static void tell_finished(const struct rotation *r, const struct keys_answer *a)
{
    if (r->c->json) {
        tell_json(r, a, true);
        return;
    }
    printf("The cluster key has been rotated to secret %" PRIu32 ", and the old secret no longer works. Back up %s again.\n", r->target,
           cli_quote(own_key_path()));
    if (a->res.behind.n)
        printf("These clients are locked out until you renew their keys:\n");
    key_print_behind(a);
    for (const struct server *s = r->servers; s < r->servers + r->n; s++) {
        if (!s->has.n)
            printf("Warning: %s is locked out until you copy the key file to it.\n", s->name);
    }
}

static int servers_switch(struct rotation *r)
{
    int status = step_run(r, STEP_ACCEPT);

    return status ? status : step_run(r, STEP_USE);
}

static int run(struct rotation *r, struct keys_answer *a)
{
    int status = servers_survey(r);

    status = status ? status : target_choose(r);
    status = status ? status : servers_switch(r);
    status = status ? status : clients_await(r, a);
    if (status == 0 && a->res.behind.n && !r->force)
        return tell_unfinished(r, a);
    status = status ? status : servers_survey(r); /* A server may have joined meanwhile. */
    status = status ? status : servers_switch(r);
    status = status ? status : step_run(r, STEP_RETIRE);
    if (status == 0)
        tell_finished(r, a);
    return status;
}

int key_rotate(struct context *c, const char *ssh, bool force)
{
    struct rotation r = {.c = c, .ssh = ssh, .force = force};
    struct keys_answer a = {0};
    int status;

    if (own_key()->n == 0 || !own_key()->lines[0].server)
        return cli_fail(c->cli, FAIL_KEY, "%s does not hold the cluster key, or cannot be read; run this command as root on a server",
                        cli_quote(own_key_path()));
    status = run(&r, &a);
    keys_answer_fini(&a);
    free(r.servers);
    return status;
}
