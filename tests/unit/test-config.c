/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The configuration: what is read from a good file, and that each mistake is told with its line and with
 * what to do.
 */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/config/config.h"
#include "common/config/config_text.h"

#define METAS                                                                                  \
    "[meta.1]\nendpoint=tcp://127.0.0.1:7101\ndata=/d/m1\n"                                    \
    "[meta.3]\nendpoint=tcp://127.0.0.1:7103\ndata=/d/m3\n"                                    \
    "[meta.2]\nendpoint=tcp://127.0.0.1:7102\ndata=/d/m2\n"
#define STORES                                                                                 \
    "[storage.1]\nendpoint=tcp://127.0.0.1:7201\ndata=/d/s1\nzone=a\nreserve=2G\n"             \
    "[storage.2]\nendpoint=tcp://127.0.0.1:7202\ndata=/d/s2\n"                                 \
    "[storage.3]\nendpoint=tcp://[::1]:7203\nlisten=tcp://*:7203\ndata=/d/s3\n"

static char err[512];

START_TEST(good)
{
    struct config *c = NULL;

    ck_assert_int_eq(config_parse("# a comment\n[cluster]\n  name = home\n\tpg_count=64 ; few\n" METAS STORES
                                  "[raft]\nelection_ms=500\n[limits]\nmemory_max=1G\n[log]\nlevel=debug\n",
                                  "f", &c, err, sizeof err),
                     0);
    ck_assert_str_eq(err, "");
    ck_assert_str_eq(c->cluster.name, "home");
    ck_assert_uint_eq(c->cluster.n, 3);
    ck_assert_uint_eq(c->cluster.w, 2);
    ck_assert_uint_eq(c->cluster.pg_count, 64);
    ck_assert_uint_eq(c->n_metas, 3);
    ck_assert_uint_eq(c->metas[2].id, 3);
    ck_assert_str_eq(config_meta(c, 2)->data, "/d/m2");
    ck_assert_ptr_null(config_meta(c, 4));
    ck_assert_uint_eq(config_storage(c, 1)->reserve, UINT64_C(2) << 30);
    ck_assert_str_eq(config_storage(c, 1)->zone, "a");
    ck_assert_ptr_null(config_storage(c, 2)->zone);
    ck_assert_str_eq(config_storage(c, 3)->listen, "tcp://*:7203");
    ck_assert_uint_eq(c->raft.election_ms, 500);
    ck_assert_uint_eq(c->raft.heartbeat_ms, 50);
    ck_assert_uint_eq(c->limits.memory_max, UINT64_C(1) << 30);
    ck_assert_uint_eq(c->log.level, LOG_LEVEL_DEBUG);
    ck_assert_str_eq(c->gateway.listen, "127.0.0.1:7480");
    ck_assert(strcmp(c->gateway.root, "/") == 0 && !c->gateway.users && c->gateway.wait_ms == 30000 && c->gateway.upload_max == 0);
    config_free(c);
}
END_TEST

/* [gateway], and options that say the same. */
START_TEST(gateway)
{
    struct config *c = NULL;

    ck_assert_int_eq(config_parse(METAS STORES "[gateway]\nlisten = 0.0.0.0:80 # all\nusers=/etc/u\nwait=1min\nupload_max=2 GB\n"
                                  "names = a, b.c\n", "f", &c, err, sizeof err), 0);
    ck_assert_str_eq(c->gateway.listen, "0.0.0.0:80");
    ck_assert_str_eq(c->gateway.names, "a, b.c");
    ck_assert(c->gateway.wait_ms == 60000 && c->gateway.upload_max == UINT64_C(2) << 30);
    ck_assert_int_eq(config_set(c, "gateway", "users", "/other", err, sizeof err), 0);
    ck_assert_str_eq(c->gateway.users, "/other");
    ck_assert_int_eq(config_set(c, "gateway", "users", "other", err, sizeof err), -TC_E_CONFIG);
    ck_assert_str_eq(err, "gateway: users=other: must be an absolute path");
    config_free(c);
    c = config_new();
    ck_assert(c->n_metas == 0 && strcmp(c->gateway.listen, "127.0.0.1:7480") == 0);
    config_free(c);
}
END_TEST

static const struct {
    const char *text, *err;
} bad[] = {
    {METAS STORES "[gateway]\nusers=u\n", "f:23: users=u: must be an absolute path"},
    {METAS STORES "[gateway]\nwait=0\n", "f:23: wait=0: must be from 1 second to 10 minutes (a number without a unit is in milliseconds)"},
    {"[cluster]\nname=x\nnmae=y\n" METAS STORES, "f:3: unknown key 'nmae' in [cluster]; valid keys are name, n, w, r, pg_count"},
    {"[clustre]\n" METAS STORES, "f:1: unknown section [clustre]"},
    {"name=x\n", "f:1: 'name' is outside any section"},
    {"[cluster]\nn=three\n", "f:2: n=three: expected a whole number"},
    {"[cluster]\nn=9\n", "f:2: n=9: must be from 1 to 7"},
    {"[cluster]\npg_count=65536\n", "f:2: pg_count=65536: must be from 1 to 65535"},
    {"[storage.1]\nzone=0123456789012345678901234567890123456789012345678901234567890123\n",
     "f:2: zone=0123456789012345678901234567890123456789012345678901234567890123: must be at most 63 bytes"},
    {"[cluster]\nn=3\nn=3\n", "f:3: n is set twice"},
    {"[cluster]\n[cluster]\n", "f:2: duplicate section [cluster], first defined on line 1"},
    {"[cluster]\nw=4\n" METAS STORES, "f:1: w=4 r=2: neither may exceed n=3"},
    {"\n[cluster]\nr=1\n" METAS STORES, "f:2: w + r must exceed n"},
    {"[cluster]\nw=1\nr=3\n" METAS STORES, "f:1: 2w must exceed n"},
    {METAS, "f: no storage node is defined"},
    {STORES, "f: no metadata server is defined; add a section [meta.1]"},
    {METAS "[meta.2]\n" STORES, "f:10: duplicate section [meta.2], first defined on line 7"},
    {METAS "[meta.x]\n" STORES, "f:10: [meta.x]: the id must be a number"},
    {METAS "[storage.9]\ndata=/x\n" STORES, "f:10: [storage.9] has no endpoint; add endpoint=tcp://HOST:PORT"},
    {METAS STORES "[storage.9]\nendpoint=tcp://h:7\n", "f:22: [storage.9] has no data; add data=/DIRECTORY"},
    {"[meta.1]\nendpoint=m1\n", "f:2: endpoint=tcp://m1: must be tcp://HOST:PORT"},
    {"[meta.1]\nendpoint=http://m1:7101\n", "f:2: endpoint=http://m1:7101: must be tcp://HOST:PORT"},
    {"[meta.1]\nendpoint=tcp://h:70000\n", "f:2: endpoint=tcp://h:70000: must be"},
    {"[meta.1]\ndata=relative\n", "f:2: data=relative: must be an absolute path"},
    {METAS STORES "[storage.4]\nendpoint=tcp://127.0.0.1:7101\ndata=/x\n",
     "f:22: endpoint tcp://127.0.0.1:7101 is already used on line 1"},
    {METAS STORES "[storage.4]\nendpoint=tcp://127.0.0.1:9\ndata=/d/m1\n", "f:22: data=/d/m1 is already used"},
    {METAS STORES "[raft]\nheartbeat_ms=200\n", "f:22: election_ms=300 must be at least three times"},
    {METAS STORES "[cluster]\nnode_heartbeat_ms=500\n", "f:22: node_suspect_ms=1000 must be at least three times node_heartbeat_ms=500"},
    {METAS STORES "[cluster]\nnode_suspect_ms=5s\n", "f:22: node_down_ms=1800 must be at least 5200 with node_suspect_ms=5000"},
    {METAS STORES "[cluster]\nnode_heartbeat_ms=250\nnode_suspect_ms=750\nnode_down_ms=1s\n",
     "f:22: node_down_ms=1000 must be at least 1050"},
    {METAS STORES "[cluster]\nnode_heartbeat_ms=2s\n", "f:23: node_heartbeat_ms=2s: must be from 50"},
    {METAS STORES "[limits]\nmemory_max=1X\n", "f:23: memory_max=1X: expected a size"},
    {METAS STORES "[limits]\nmemory_max=1,5 GB\n", "f:23: memory_max=1,5 GB: a comma can only separate thousands"},
    {METAS STORES "[scrub]\ninterval=7 moons\n", "f:23: interval=7 moons: expected a duration"},
    {METAS STORES "[scrub]\ninterval=1500ms\n", "f:23: interval=1500ms: the duration must be a whole number of seconds"},
    {METAS STORES "[time]\nservers=a,b c\n", "f:22: servers=a,b c: error at \"b c\"; expected up to 8 comma-separated"},
    {METAS STORES "[time]\nwarn=1ms\n", "f:23: warn=1ms: must be from 10"},
    {METAS STORES "[log]\nlevel=loud\n", "f:23: level=loud: must be err, warn, info or debug"},
    {METAS STORES "what is this\n", "f:22: expected a [section], key=value or a comment"},
    {"[cluster\nn=3\n", "f:1: a section header must look like"},
};

START_TEST(mistakes)
{
    struct config *c = NULL;

    ck_assert_int_eq(config_parse(bad[_i].text, "f", &c, err, sizeof err), -TC_E_CONFIG);
    ck_assert_ptr_null(c);
    ck_assert_msg(strncmp(err, bad[_i].err, strlen(bad[_i].err)) == 0, "got \"%s\", want \"%s...\"", err,
                  bad[_i].err);
    ck_assert_ptr_null(strchr(err, '\n'));
}
END_TEST

/* As people and their editors save it. */
START_TEST(as_people_write)
{
    struct config *c = NULL;
    char text[2000];

    snprintf(text, sizeof text, "\xef\xbb\xbf[Cluster]\r\nName = \"home\"  # ours\r\nN=3 # copies\r\nrebuild_after_ms = 10 min\r\n"
             "#%0300d\r\n[ META.1 ]\r\n  Endpoint: M1:7101\t# the old one\r\n\tDATA = '/d/m 1'\r\n" STORES
             "listen=*:7203 # all\n[Limits]\nmemory_max = 1 GB\nclient_memory_max=\xc2\xa0""64MiB\n[scrub]\ninterval=7d\nrate=32mb\n"
             "[log]\nlevel=Debug", 0);
    strstr(text, "listen=tcp://*:7203\n")[0] = '#'; /* the one of STORES */
    ck_assert_msg(config_parse(text, "f", &c, err, sizeof err) == 0, "%s", err);
    ck_assert_str_eq(c->cluster.name, "home");
    ck_assert_uint_eq(c->cluster.rebuild_after_ms, 600000);
    ck_assert_str_eq(c->metas[0].endpoint, "tcp://M1:7101");
    ck_assert_str_eq(c->metas[0].data, "/d/m 1");
    ck_assert_str_eq(config_storage(c, 3)->listen, "tcp://*:7203");
    ck_assert_uint_eq(c->limits.memory_max, 1 << 30);
    ck_assert_uint_eq(c->limits.client_memory_max, 64 << 20);
    ck_assert_uint_eq(c->scrub.interval, 7 * 86400);
    ck_assert_uint_eq(c->scrub.rate, 32 << 20);
    ck_assert_uint_eq(c->log.level, LOG_LEVEL_DEBUG);
    ck_assert_ptr_null(c->notes);
    /* The name that a program before formatted it with, and as another editor may save it. */
    ck_assert(config_name_is(c, "home", 4) && config_name_is(c, "\"home\"  # ours", 14) && !config_name_is(c, "house", 5));
    config_free(c);
    for (char *at = text; (at = strpbrk(at, "\r\n")); at++)
        *at = '\r';
    ck_assert_msg(config_parse(text, "f", &c, err, sizeof err) == 0, "%s", err);
    ck_assert_str_eq(c->metas[0].data, "/d/m 1");
    config_free(c);
    ck_assert_int_eq(config_parse("[cluster]\nname=B\xfcro\n" METAS STORES, "f", &c, err, sizeof err), 0);
    ck_assert(config_name_is(c, "B\xfcro", 4) && config_name_is(c, "B\xc3\xbcro", 5) && !config_name_is(c, "Buro", 4));
    ck_assert_ptr_nonnull(strstr(c->notes, "f:2: name is not valid UTF-8"));
    config_free(c);
    ck_assert_int_eq(config_parse("[scrub]\ninterval=1M\nrate=1.5G\n" METAS STORES, "f", &c, err, sizeof err), 0);
    ck_assert(c->scrub.interval == 60 && c->scrub.rate == 3u << 29);
    ck_assert_str_eq(c->notes, "f:2: warning: interpreting interval=1M as 1 minute; write 1min for minutes or 1months for months\n");
    config_free(c);
}
END_TEST

/* A directory that was made when a comment was a part of its name is used as long as it is there. */
START_TEST(old_directory)
{
    char dir[] = "/tmp/tercet-test-XXXXXX", *text, *old;
    struct config *c = NULL;

    ck_assert_ptr_nonnull(mkdtemp(dir));
    text = tc_asprintf(METAS STORES "[storage.4]\nendpoint=h:1\ndata=%s/disk1  # new\n", dir);
    old = tc_asprintf("%s/disk1  # new", dir);
    for (int there = 0; there < 2; there++) {
        if (there)
            ck_assert_int_eq(mkdir(old, 0700), 0);
        ck_assert_int_eq(config_parse(text, "f", &c, err, sizeof err), 0);
        ck_assert_int_eq(strcmp(config_storage(c, 4)->data, old) == 0, there);
        ck_assert_int_eq(strcmp(strrchr(config_storage(c, 4)->data, '/'), "/disk1") == 0, !there);
        ck_assert_int_eq(c->notes != NULL, there);
        config_free(c);
    }
    (void)rmdir(old);
    (void)rmdir(dir);
    free(old);
    free(text);
}
END_TEST

/* A file of @n bytes is refused with this. */
static void refused(const char *bytes, size_t n, const char *why)
{
    char path[] = "/tmp/tercet-test-XXXXXX";
    struct config *c = NULL;
    int fd = mkstemp(path);

    ck_assert_int_eq((int)write(fd, bytes, n), (int)n);
    (void)close(fd);
    ck_assert_int_eq(config_load(path, &c, err, sizeof err), -TC_E_CONFIG);
    ck_assert_msg(strstr(err, why) != NULL, "%s", err);
    (void)unlink(path);
}

START_TEST(variables)
{
    static const char *const wrong[] = {"${TC_UNSET}", "${TC_EMPTY}", "${TC_ZONE", "${}", "${TC_ZONE}${", "${TC_UNSET:-a",
                                        "${TC_UNSET:-${TC_ZONE}}"};
    struct config *c = NULL;

    ck_assert(setenv("TC_ZONE", "east", 1) == 0 && setenv("TC_EMPTY", "", 1) == 0 && setenv("TC_NESTED", "${TC_ZONE}", 1) == 0);
    ck_assert_msg(config_parse("[meta.1]\nendpoint=m1.${TC_ZONE:-west}.${TC_EMPTY:-svc}:7101\ndata=/d/${TC_ZONE}\n" STORES
                               "[gateway]\nlisten=${TC_UNSET:-127.0.0.2}:80\n"
                               "names=${TC_ZONE}, $a.${TC_ZONE}${TC_NESTED}", "f", &c, err, sizeof err) == 0, "%s", err);
    ck_assert_str_eq(c->metas[0].endpoint, "tcp://m1.east.svc:7101");
    ck_assert_str_eq(c->metas[0].data, "/d/east");
    ck_assert_str_eq(c->gateway.listen, "127.0.0.2:80");
    ck_assert_str_eq(c->gateway.names, "east, $a.east${TC_ZONE}");
    config_free(c);
    for (size_t i = 0; i < ARRAY_SIZE(wrong); i++) {
        char *text = tc_asprintf("[meta.1]\nendpoint=m1.%s:7101\ndata=/d\n" STORES, wrong[i]);

        refused(text, strlen(text), "must be an environment variable");
        free(text);
    }
}
END_TEST

/* Every key of the table, by its section. An address has its own test above, and literal_values has the rest. */
static const struct {
    const char *section, *keys;
    bool shared; /* Every program needs the value. */
} all_keys[] = {
    {"cluster", "n w r pg_count rebuild_after_ms node_heartbeat_ms node_suspect_ms node_down_ms key", true},
    {"raft", "heartbeat_ms election_ms", true},
    {"limits", "memory_max client_memory_max", true},
    {"scrub", "rate interval", true},
    {"backup", "interval", true},
    {"time", "servers warn", true},
    {"log", "level", true},
    {"gateway", "listen s3_listen names", true},
    {"gateway", "users local wait upload_max connections_max tls_cert tls_key web access_log", false},
    {"storage.9]\nendpoint=h:1\ndata=/d\n#", "fast zone reserve", false},
};

START_TEST(unset_variables)
{
    char *keys = tc_strdup(all_keys[_i].keys), *rest = keys;
    bool single = strcmp(all_keys[_i].section, "gateway") == 0;

    for (const char *key; (key = strsep(&rest, " "));) {
        char *text = tc_asprintf(METAS STORES "[%s]\n%s=/${TC_UNSET}\n", all_keys[_i].section, key);
        struct config *c = NULL;
        int r = config_parse(text, "f", &c, err, sizeof err);
        const char *error = r < 0 ? err : config_unresolved(c, single ? "gateway" : "storage", single ? 0 : 9, key);

        ck_assert_msg((r < 0) == all_keys[_i].shared && error && strstr(error, "the variable TC_UNSET is not set"), "%s: %s", key, err);
        ck_assert(r < 0 || (c->notes && !config_unresolved(c, "storage", 1, NULL) && !config_unresolved(c, "meta", 9, NULL)));
        config_free(c);
        free(text);
    }
    free(keys);
}
END_TEST

/* Release 0.3.0 expanded nothing in these values. Each row has the value in the file, and what it means now. */
static const char *const literals[][2] = {
    {"/${TC_UNSET}", "/${TC_UNSET}"}, {"/a${", "/a${"}, {"/${}", "/${}"}, {"/$${TC_UNSET}", "/${TC_UNSET}"}, {"/${TC_SET}", "/set"},
    {"/${TC_UNSET:-b}", "/b"},
};

START_TEST(literal_values)
{
    const char *written = literals[_i][0], *meant = literals[_i][1];
    char *text = tc_asprintf(METAS STORES "[cluster]\nname=\"%s\"\n[gateway]\nroot=%s\ns3_public_dir=%s\n", written, written, written);
    struct config *c = NULL;

    ck_assert_int_eq(setenv("TC_SET", "set", 1), 0);
    ck_assert_msg(config_parse(text, "f", &c, err, sizeof err) == 0, "%s", err);
    ck_assert_str_eq(c->cluster.name, meant);
    ck_assert_str_eq(c->gateway.root, meant);
    ck_assert_str_eq(c->gateway.s3_public_dir, meant);
    ck_assert_ptr_null(config_unresolved(c, "gateway", 0, NULL));
    ck_assert((config_literal(c, "cluster") != NULL) == (strcmp(written, meant) == 0));
    ck_assert((config_literal(c, "gateway") != NULL) == (strcmp(written, meant) == 0));
    ck_assert((c->notes && strstr(c->notes, "used as written")) == (strcmp(written, meant) == 0));
    ck_assert(config_name_is(c, written, strlen(written)) && config_name_is(c, meant, strlen(meant)) && !config_name_is(c, "/", 1));
    config_free(c);
    free(text);
}
END_TEST

START_TEST(variables_of_every_type)
{
    struct config *c = NULL;

    ck_assert(setenv("TC_DISK", "/srv/a #1", 1) == 0 && setenv("TC_SIZE", "2G", 1) == 0);
    ck_assert_msg(config_parse(METAS "[storage.1]\nendpoint=h:1\ndata=\"${TC_DISK}\" # c\nreserve=${TC_SIZE}\nfast=${TC_UNSET:-}\n"
                               "zone=$${TC_SIZE}\n[log]\nlevel=${TC_UNSET:-debug}\n[gateway]\nroot=${TC_UNSET:-}\n", "f", &c, err,
                               sizeof err) == 0, "%s", err);
    ck_assert_str_eq(c->storages[0].data, "/srv/a #1");
    ck_assert_str_eq(c->storages[0].zone, "${TC_SIZE}");
    ck_assert(c->storages[0].reserve == UINT64_C(2) << 30 && !c->storages[0].fast && c->log.level == LOG_LEVEL_DEBUG);
    ck_assert(strcmp(c->gateway.root, "/") == 0 && !c->notes && c->n_unresolved == 0);
    config_free(c);
}
END_TEST

START_TEST(option_replaces_unresolved_value)
{
    struct config *c = NULL;

    ck_assert_int_eq(config_parse(METAS STORES "[gateway]\nusers=${TC_UNSET}\n", "f", &c, err, sizeof err), 0);
    ck_assert_int_eq(config_set(c, "gateway", "users", "/u", err, sizeof err), 0);
    ck_assert_ptr_null(config_unresolved(c, "gateway", 0, NULL));
    ck_assert_int_eq(config_set(c, "gateway", "root", "/a #1", err, sizeof err), 0);
    ck_assert_ptr_nonnull(strstr(c->notes, "gateway: interpreting root=/a #1 as /a\n"));
    ck_assert_int_eq(config_set(c, "gateway", "users", "/${TC_UNSET}", err, sizeof err), -TC_E_CONFIG);
    config_free(c);
}
END_TEST

/* What a command writes into the file is read back unchanged, and the variables that were there stay. */
START_TEST(edits_keep_variables)
{
    static const char before[] = "\xef\xbb\xbf[storage.1]\r\nendpoint=h:1\r\ndata=/d/${TC_UNSET}\r\n" METAS;
    char *text = config_text_add_node(tc_strdup(before), "storage", 2, "h:2", "/d/${HOME}", "$${HOME}");
    struct config *c = NULL;

    ck_assert_int_eq(strncmp(text, before, strlen(before)), 0);
    text = config_text_fast(text, 1, "/f/${HOME}");
    ck_assert_msg(config_parse(text, "f", &c, err, sizeof err) == 0, "%s", err);
    ck_assert_pstr_eq(c->storages[0].fast, "/f/${HOME}");
    ck_assert_str_eq(c->storages[1].data, "/d/${HOME}");
    ck_assert_str_eq(c->storages[1].zone, "$${HOME}");
    config_free(c);
    free(text);
}
END_TEST

static const struct {
    const char *line, *warning;
} doubtful[] = {
    {"zone=$ZONE", "only ${NAME} is expanded"},
    {"fast=\"/ssd/$(hostname)\"", "only ${NAME} is expanded"},
    {"zone=\"rack1", "quotation mark"},
    {"zone=\"a ; b\"", "quotation mark"},
    {"zone= # none yet", "comment"},
    {"fast=/ssd // new", "comment"},
    {"[cluster]\nkey=~/key", "home directory"},
    {"[limits] memory_max=1G", "ignoring the text after [limits]"},
    {"zone='$ZONE'", NULL},
    {"zone=\"#1\" # first", NULL},
    {"zone=a$b#c", NULL},
    {"[limits] # memory", NULL},
};

START_TEST(doubtful_values)
{
    char *text = tc_asprintf(METAS "[storage.1]\nendpoint=h:1\ndata=/d\n%s\n", doubtful[_i].line);
    struct config *c = NULL;

    ck_assert_msg(config_parse(text, "f", &c, err, sizeof err) == 0, "%s", err);
    ck_assert_msg(doubtful[_i].warning ? c->notes && strstr(c->notes, doubtful[_i].warning) : !c->notes, "%s", doubtful[_i].line);
    config_free(c);
    free(text);
}
END_TEST

START_TEST(utf16)
{
    refused("\xff\xfe[\0c\0", 6, "UTF-16");
    refused("\xfe\xff\0[\0c", 6, "UTF-16");
    refused("[\0c\0", 4, "UTF-16");
    refused("\x7f""ELF\0\1", 6, "not a text file");
}
END_TEST

START_TEST(long_lines)
{
    char text[600] = "[cluster]\nname=";
    struct config *c = NULL;

    memset(text + strlen(text), 'x', 300);
    ck_assert_int_eq(config_parse(text, "f", &c, err, sizeof err), -TC_E_CONFIG);
    ck_assert_msg(strncmp(err, "f:2: the line is longer", 23) == 0, "%s", err);
}
END_TEST

START_TEST(files)
{
    struct config *c = NULL;

    ck_assert_int_eq(config_load("/nonexistent/x.conf", &c, err, sizeof err), -TC_E_NOENT);
    ck_assert_ptr_nonnull(strstr(err, "/nonexistent/x.conf: No such file"));
    ck_assert_int_lt(config_load("/", &c, err, sizeof err), 0);
}
END_TEST

static const struct {
    const char *list;
    int n;
    const char *last;
} servers[] = {
    {"a", 1, "tcp://a:7101"},
    {"a,b:8,[::1]:9", 3, "tcp://[::1]:9"},
    {"a,[::1]", 2, "tcp://[::1]:7101"},
    {"", -TC_E_CONFIG, NULL},
    {"a,,b", -TC_E_CONFIG, NULL},
    {"a:x", -TC_E_CONFIG, NULL},
    {"a b", -TC_E_CONFIG, NULL},
    {"1,2,3,4,5,6,7,8", -TC_E_CONFIG, NULL},
};

START_TEST(server_lists)
{
    char **e = NULL;
    int n = config_parse_servers(servers[_i].list, &e);

    ck_assert_int_eq(n, servers[_i].n);
    if (n > 0)
        ck_assert_str_eq(e[n - 1], servers[_i].last);
    for (int i = 0; i < n; i++)
        free(e[i]);
    free(e);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("config");
    TCase *tc = tcase_create("config");
    SRunner *sr;

    tcase_add_test(tc, good);
    tcase_add_test(tc, gateway);
    tcase_add_loop_test(tc, mistakes, 0, (int)ARRAY_SIZE(bad));
    tcase_add_test(tc, as_people_write);
    tcase_add_test(tc, old_directory);
    tcase_add_test(tc, variables);
    tcase_add_loop_test(tc, unset_variables, 0, (int)ARRAY_SIZE(all_keys));
    tcase_add_loop_test(tc, literal_values, 0, (int)ARRAY_SIZE(literals));
    tcase_add_test(tc, variables_of_every_type);
    tcase_add_test(tc, option_replaces_unresolved_value);
    tcase_add_test(tc, edits_keep_variables);
    tcase_add_loop_test(tc, doubtful_values, 0, (int)ARRAY_SIZE(doubtful));
    tcase_add_test(tc, utf16);
    tcase_add_test(tc, long_lines);
    tcase_add_test(tc, files);
    tcase_add_loop_test(tc, server_lists, 0, (int)ARRAY_SIZE(servers));
    suite_add_tcase(s, tc);
    sr = srunner_create(s);
    srunner_run_all(sr, CK_ENV);
    srunner_free(sr);
    return 0;
}
