/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet init DIR: a new cluster, with this machine as the first. It writes the configuration, starts a metadata member
 * and a storage node, and formats. Placement groups are made when as many machines as copies have joined.
 */
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/os_env.h"
#include "common/own_key.h"
#include "setup.h"

#define AWAIT_NS (60 * NS_PER_S)
#define ALONE_NS (5 * NS_PER_S)

struct init {
    struct setup s;
    const char *name, *address;
    uint64_t copies;
    bool plaintext; /* no keys */
    char dir[PATH_MAX], own[64];
    char *meta, *storage; /* endpoints */
};

static const char ports_open[] =
    "Whoever reaches ports 7101 and 7201 can read and change everything: keep them on a network of your own.\n";

/* @c is what an earlier run of this command wrote, or would be: then it goes on. */
static int goes_on(struct init *i, const struct config *c)
{
    const struct config_node *m = config_meta(c, 1), *st = config_storage(c, 1);

    if (!m || !st || strcmp(st->data, i->dir) != 0)
        return cli_failed(i->s.cli, "%s exists: this machine is in cluster \"%s\" already; nothing was changed. To add a disk: tercet join "
                          "HOST DIR", i->s.conf, c->cluster.name);
    free(i->meta);
    free(i->storage);
    i->meta = tc_strdup(m->endpoint);
    i->storage = tc_strdup(st->endpoint);
    i->copies = c->cluster.n;
    return 0;
}

/* The secret of the new cluster, before anything listens. */
static int make_key(const struct init *i)
{
    char *self = setup_program("tercet"), *conf = tc_asprintf("--config=%s", i->s.conf);
    const char *const argv[] = {self, "key", "new", conf, NULL};
    int status = own_key()->n > 0 || i->plaintext ? 0 : setup_run(argv, true);

    free(self);
    free(conf);
    if (status != 0)
        return cli_failed(i->s.cli, "no key could be made for the cluster; nothing else was changed");
    os_env_look_key(i->s.env);
    return 0;
}

static char *conf_text(const struct init *i)
{
    char *data = tc_asprintf("%s/meta-1", i->s.state);
    char *text = tc_asprintf(CONFIG_KEPT " init. While this line is here Tercet keeps the metadata members in it as they are.\n"
                             "# tercet.conf(5) has all settings.\n[cluster]\nname = \"%s\"\nn = %" PRIu64 "\nw = %" PRIu64
                             "\nr = %" PRIu64 "\n", i->name, i->copies, i->copies / 2 + 1, (i->copies + 1) / 2);

    text = config_text_with(text, "meta", 1, i->meta, data, NULL);
    text = config_text_with(text, "storage", 1, i->storage, i->dir, i->own);
    free(data);
    return text;
}

/* Everything that can be known before anything is changed, then the file. */
static int prepare(struct init *i)
{
    struct config *c = NULL;
    char *text = NULL, err[600];
    int status;

    if (access(i->s.conf, F_OK) == 0) {
        if (config_load(i->s.conf, &c, err, sizeof err) < 0)
            return cli_failed(i->s.cli, "%s; nothing was changed", err);
        status = goes_on(i, c);
        config_free(c);
        if (status == 0 && i->s.dry) {
            text = config_text_read(i->s.conf);
            status = setup_tell_dry(&i->s, i->s.conf, text ? text : "", "this machine's daemons would be started if they are not");
            free(text);
        }
        return status;
    }
    text = conf_text(i);
    if (config_parse(text, i->s.conf, &c, err, sizeof err) < 0)
        status = cli_usage_error(i->s.cli, "%s", err);
    else if (strcmp(c->cluster.name, i->name) != 0 || strcmp(config_storage(c, 1)->data, i->dir) != 0)
        status = cli_usage_error(i->s.cli, "a configuration cannot say '%s' and '%s'; use plainer ones", i->name, i->dir);
    else
        status = setup_disk_check(&i->s, i->dir);
    config_free(c);
    if (status == 0)
        status = setup_sandbox_check(&i->s, i->s.state);
    if (status == 0)
        status = setup_port_check(&i->s, i->meta, NULL);
    if (status == 0)
        status = setup_port_check(&i->s, i->storage, NULL);
    if (status == 0 && i->s.dry)
        status = setup_tell_dry(&i->s, i->s.conf, text, "this machine's daemons would be started, and the cluster formatted");
    else if (status == 0 && (status = make_key(i)) == 0)
        status = setup_write(&i->s, i->s.conf, NULL, text);
    if (status == SETUP_AGAIN)
        status = cli_failed(i->s.cli, "%s was made by somebody else just now; nothing was changed", i->s.conf);
    free(text);
    return status;
}

/* The member's own status document. Returns: caller drops; NULL: it does not answer. */
static json_t *ask(const struct init *i)
{
    struct tool_members m = {0};
    struct tool_status t;
    json_t *doc;

    tool_members_add(&m, 1, i->meta);
    tool_status_ask(i->s.env, &m, 1000, &t);
    doc = t.leader >= 0 ? json_incref(t.docs[t.leader]) : json_incref(t.docs[0]);
    tool_status_fini(&t);
    tool_members_fini(&m);
    return doc;
}

static int format(const struct init *i)
{
    char *self = setup_program("tercet"), *conf = tc_asprintf("--config=%s", i->s.conf);
    const char *const argv[] = {self, "format", "--json", "--join", conf, own_key()->n == 0 && i->plaintext ? "--plaintext" : NULL, NULL};
    uint64_t until = env_now(i->s.env) + TOOL_TIMEOUT_MS * NS_PER_MS;
    json_t *doc;
    int status = 0;

    while (!(doc = ask(i)) && env_now(i->s.env) < until) /* it has only just been started */
        setup_pause(&i->s, 100);
    if (!doc)
        status = cli_failed(i->s.cli, "the metadata member at %s does not answer; run this command again", i->meta);
    else if (!json_is_true(json_object_get(doc, "formatted")) || json_object_get(doc, "genesis"))
        status = setup_run(argv, true) == 0 ? 0 : cli_failed(i->s.cli, "the cluster could not be formatted. When that is mended run "
                                                             "this command again");
    json_decref(doc);
    free(self);
    free(conf);
    return status;
}

/* Until the storage node is up; with one copy until files can be written. *@ret_alone: it has to wait for other members. */
static int await(const struct init *i, bool *ret_alone)
{
    uint64_t since = env_now(i->s.env);

    while (env_now(i->s.env) - since < AWAIT_NS) {
        json_t *doc = ask(i), *st;
        bool up = false;
        size_t n;

        *ret_alone = json_u64(doc, "leader", 0) == 0 && json_array_size(json_object_get(doc, "group")) > 1;
        if (*ret_alone && env_now(i->s.env) - since > ALONE_NS) {
            json_decref(doc);
            return 0;
        }

        json_array_foreach(json_object_get(doc, "stores"), n, st)
            up = up || (strcmp(json_text(st, "endpoint", ""), i->storage) == 0 && setup_store_up(&i->s, st, since));
        up = up && (i->copies > 1 || json_u64(json_object_get(doc, "pgs"), "total", 0) > 0);
        json_decref(doc);
        if (up)
            return 0;
        setup_pause(&i->s, 200);
    }
    return cli_failed(i->s.cli, "the storage node does not come up: see tercet status; then run this command again");
}

/* Others need the secret, too; whoever uses the cluster has a key of his own. */
static void tell_next(const struct init *i)
{
    bool keys = own_key()->n > 0;

    if (i->copies > 1) {
        printf("%" PRIu64 " more machine%s needed before files can be written. On %s:\n", i->copies - 1, i->copies == 2 ? " is" : "s are",
               i->copies == 2 ? "it" : "each");
        if (keys)
            printf("    mkdir -p /etc/tercet; scp -p %s:%s /etc/tercet/\n", i->own, own_key_path());
        printf("    tercet join %s DIR\n", i->own);
        return;
    }
    printf("The cluster is ready, with one copy of everything.%s", keys ? "\n" : " On every machine that uses it:\n");
    setup_tell_clients(i->own);
}

static void tell(const struct init *i, bool alone)
{
    if (alone) {
        printf("The daemons of this machine run. They wait for other machines of the cluster: start those, too.\n");
        return;
    }
    printf("This machine is the first of the cluster: metadata at %s, data at %s in %s.\n%s", i->meta + strlen("tcp://"),
           i->storage + strlen("tcp://"), i->dir, own_key()->n > 0 ? "" : ports_open);
    tell_next(i);
    if (!setup_systemd(&i->s))
        printf("systemd does not start the daemons here: after a restart of the machine run this command again.\n");
}

static int run(struct init *i)
{
    int status = prepare(i);
    bool alone = false;

    if (status != 0 || i->s.dry)
        return status;
    status = setup_start(&i->s, "meta", 1);
    if (status == 0)
        status = format(i);
    if (status == 0)
        status = setup_start(&i->s, "storage", 1);
    if (status == 0)
        status = await(i, &alone);
    if (status != 0)
        return status;
    if (i->s.json)
        setup_tell_json(json_pack("{s:s,s:b,s:b,s:I,s:I,s:s,s:I,s:[{s:I,s:s,s:o}]}", "name", i->name, "ready", !alone && i->copies == 1,
                                  "alone", alone, "missing", (json_int_t)i->copies - 1, "copies", (json_int_t)i->copies, "address", i->own,
                                  "member", (json_int_t)1, "storage", "node", (json_int_t)1, "endpoint", i->storage, "dir",
                                  json_name(i->dir)));
    else
        tell(i, alone);
    return 0;
}

int cmd_init(int argc, char **argv)
{
    struct init i = {.name = "tercet", .copies = 3};
    const struct cli_option options[] = {
        {.name = "name", .value = "NAME", .text = "of the cluster (tercet)", .string = &i.name},
        {.name = "copies", .value = "N", .text = "of everything, each on another machine (3); 1 is for trying", .number = &i.copies},
        {.name = "address", .value = "ADDRESS", .text = "where others reach this machine (the interface of the default route)",
         .string = &i.address},
        {.name = "plaintext", .text = "without keys: whoever reaches the ports may do everything", .flag = &i.plaintext},
        SETUP_OPTIONS(&i.s),
        {0},
    };
    struct cli cli = {
        .program = "tercet init",
        .synopsis = "DIR [OPTION...]",
        .summary = "Makes a new cluster, with this machine as the first. DIR is where an empty disk is mounted.\n"
                   "The other machines follow with `tercet join`. Run again after a failure, it goes on.",
        .options = options,
        .config = true,
        .writes_config = true,
    };
    int status = 0;

    i.s.cli = &cli;
    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args != 1)
        return cli_usage_error(&cli, "which directory? One, where an empty disk is mounted; further ones by tercet join");
    if (i.copies < 1 || i.copies > 5)
        return cli_usage_error(&cli, "--copies must be from 1 to 5");
    if (!realpath(cli.args[0], i.dir))
        return cli_failed(&cli, "%s: %s; nothing was changed. Make it, and mount the disk there", cli.args[0], strerror(errno));
    status = setup_begin(&i.s);
    if (status == 0)
        status = setup_server_key(&i.s);
    if (status == 0 && i.address)
        setup_address_text(i.address, i.own);
    else if (status == 0)
        status = setup_address_here(&i.s, i.own);
    if (status == 0)
        status = setup_address_check(&i.s, i.own);
    if (status == 0) {
        i.meta = tc_asprintf("tcp://%s:%d", i.own, CONFIG_PORT_META);
        i.storage = tc_asprintf("tcp://%s:%d", i.own, SETUP_PORT_STORAGE);
        status = run(&i);
    }
    free(i.meta);
    free(i.storage);
    setup_end(&i.s);
    return status;
}
