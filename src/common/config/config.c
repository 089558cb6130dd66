/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parsing and checking of the configuration. libinih takes the lines apart; a reader in between counts
 * them and strips indentation (which libinih would take for a continued value).
 *
 * What people mean is read as that: "Name" for "name", "m1:7101", quotes, "1 GB", a comment behind " #". Programs before
 * took quotes and such comments for a part of the value; where a value of theirs is in use, it stays what it was.
 *
 * ${NAME} is expanded in every value. If the variable is not set, a value that only one daemon needs is marked as unresolved, because the
 * variable may be set on that daemon's host. In any other value, that is an error, unless may_be_literal() lets it stay as written.
 *
 * The first error wins: it is written to the parser's buffer, and the rest is read without effect.
 */
#include "common/config/config.h"

#include <ctype.h>
#include <inttypes.h>
#include <limits.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <ini.h>

#include "common/base/input.h"
#include "common/base/text.h"
#include "common/clock/sntp.h"
#include "common/config/config_value.h"

#define FILE_MAX (1 << 20)
#define FIND_LEADER_MS 800 /* for a storage node to give up on a heartbeat to a dead leader and send one to the next */

#define AT(type, field) (uint32_t)offsetof(struct type, field)

/* clang-format off */
static const struct config_setting settings[] = {
    {"cluster", "name", "tercet", "The name of the cluster, as shown by tercet status",
     0, 0, CONFIG_STRING, AT(config_cluster, name)},
    {"cluster", "n", "3", "The replication factor: the number of replicas of each block",
     1, 7, CONFIG_NUMBER, AT(config_cluster, n)},
    {"cluster", "w", "2", "The write quorum: replicas that must be durable before a write is acknowledged. 2w must exceed n",
     1, 7, CONFIG_NUMBER, AT(config_cluster, w)},
    {"cluster", "r", "2", "The read quorum: replicas whose versions a read compares. w + r must exceed n",
     1, 7, CONFIG_NUMBER, AT(config_cluster, r)},
    {"cluster", "pg_count", "4096", "The number of placement groups that chunks are hashed to",
     1, CONFIG_PG_COUNT_MAX, CONFIG_NUMBER, AT(config_cluster, pg_count)},
    {"cluster", "rebuild_after_ms", "0", "How long a storage node may be down before its replicas are rebuilt elsewhere; 0 means no delay",
     0, UINT64_C(30) * 86400 * 1000, CONFIG_MS, AT(config_cluster, rebuild_after_ms)},
    /* A node that hears no leader for 2 s compares all its replicas, which limits the interval. Older nodes always use 200 ms. */
    {"cluster", "node_heartbeat_ms", "200", "The interval between the heartbeats of storage nodes",
     50, 1000, CONFIG_MS, AT(config_cluster, node_heartbeat_ms)},
    {"cluster", "node_suspect_ms", "1000", "The time without a heartbeat after which a storage node is suspect and gets no new replicas",
     600, 60000, CONFIG_MS, AT(config_cluster, node_suspect_ms)},
    {"cluster", "node_down_ms", "1800", "The time without a heartbeat after which a storage node is down",
     1000, 600000, CONFIG_MS, AT(config_cluster, node_down_ms)},
    {"cluster", "key", "", "The key file, or \"none\" to connect without a key. By default it is the file \"key\" next to this one",
     0, 0, CONFIG_STRING, AT(config_cluster, key)},
    {"meta.", "endpoint", NULL, "The address at which others reach this metadata server, as tcp://HOST:PORT",
     0, 0, CONFIG_ENDPOINT, AT(config_node, endpoint)},
    {"meta.", "listen", "", "The address to listen on, if it differs from the endpoint: tcp://ADDRESS:PORT or tcp://*:PORT",
     0, 0, CONFIG_ENDPOINT, AT(config_node, listen)},
    {"meta.", "data", NULL, "The absolute path of the data directory",
     0, 0, CONFIG_PATH, AT(config_node, data)},
    {"storage.", "endpoint", NULL, "The address at which others reach this storage node, as tcp://HOST:PORT",
     0, 0, CONFIG_ENDPOINT, AT(config_node, endpoint)},
    {"storage.", "listen", "", "The address to listen on, if it differs from the endpoint: tcp://ADDRESS:PORT or tcp://*:PORT",
     0, 0, CONFIG_ENDPOINT, AT(config_node, listen)},
    {"storage.", "data", NULL, "The absolute path of the data directory",
     0, 0, CONFIG_PATH, AT(config_node, data)},
    {"storage.", "fast", "",
     "A directory on a fast device for the journal and index, which several nodes may share. The node moves them when it starts",
     0, CONFIG_FAST_MAX, CONFIG_PATH, AT(config_node, fast)},
    {"storage.", "zone", "", "The failure domain, such as a rack or a room. Replicas are placed in different zones",
     0, CONFIG_ZONE_MAX, CONFIG_STRING, AT(config_node, zone)},
    {"storage.", "reserve", "0",
     "Disk space that is never used for file data. 0 reserves 5% of the disk, between 64M and 256M, or a quarter of a small disk",
     0, UINT64_C(1) << 50, CONFIG_BYTES, AT(config_node, reserve)},
    {"raft", "heartbeat_ms", "50", "The interval between heartbeats of the metadata leader",
     5, 60000, CONFIG_MS, AT(config_raft, heartbeat_ms)},
    {"raft", "election_ms", "300", "The election timeout. A follower waits a random time between this and 1.5 times this",
     50, 600000, CONFIG_MS, AT(config_raft, election_ms)},
    {"limits", "memory_max", "512M", "The limit on each server daemon's resident memory. Values below 96M are treated as 96M",
     UINT64_C(64) << 20, UINT64_C(1) << 44, CONFIG_BYTES, AT(config_limits, memory_max)},
    {"limits", "client_memory_max", "256M", "The limit on each mount's resident memory",
     UINT64_C(32) << 20, UINT64_C(1) << 44, CONFIG_BYTES, AT(config_limits, client_memory_max)},
    {"scrub", "rate", "32M", "The bytes per second that each storage node reads during a scrub",
     UINT64_C(64) << 10, UINT64_C(1) << 40, CONFIG_BYTES, AT(config_scrub, rate)},
    {"scrub", "interval", "7d", "The time from the start of one scrub to the start of the next; 0 disables scheduled scrubs",
     0, 315360000, CONFIG_SECONDS, AT(config_scrub, interval)},
    {"backup", "interval", "1h", "The time between metadata backups onto the data disks; 0 disables scheduled backups",
     0, 315360000, CONFIG_SECONDS, AT(config_backup, interval)},
    {"time", "servers", "", "NTP servers to compare the clocks with, as HOST[:PORT],... By default none are contacted",
     0, 0, CONFIG_STRING, AT(config_time, servers)},
    {"time", "warn", "1s", "The clock offset above which tercet status warns",
     10, 3600000, CONFIG_MS, AT(config_time, warn_ms)},
    {"log", "level", "info", "The log level: err, warn, info or debug",
     0, 0, CONFIG_LEVEL, AT(config_log, level)},
    {"gateway", "listen", "127.0.0.1:7480", "The ADDRESS:PORT that the gateway listens on. Anything but loopback requires a users file",
     0, 0, CONFIG_STRING, AT(config_gateway, listen)},
    {"gateway", "root", "/", "The directory of the cluster that the gateway serves as /",
     0, 0, CONFIG_PATH, AT(config_gateway, root)},
    {"gateway", "users", "", "The file of users and tokens, which tercet gateway maintains",
     0, 0, CONFIG_PATH, AT(config_gateway, users)},
    {"gateway", "local", "none", "The role of unauthenticated local requests when there is a users file: none, read, write or admin",
     0, 0, CONFIG_STRING, AT(config_gateway, local)},
    {"gateway", "names", "", "Comma-separated host names that the gateway answers to, besides IP addresses and localhost",
     0, 0, CONFIG_STRING, AT(config_gateway, names)},
    {"gateway", "wait", "30s", "How long a request waits for unavailable servers",
     1000, 600000, CONFIG_MS, AT(config_gateway, wait_ms)},
    {"gateway", "upload_max", "0", "The maximum size of an upload; 0 means no limit",
     0, UINT64_C(1) << 60, CONFIG_BYTES, AT(config_gateway, upload_max)},
    {"gateway", "connections_max", "4096", "The number of requests that each port serves at a time. Further ones get 503",
     1, 8192, CONFIG_NUMBER, AT(config_gateway, connections_max)}, /* A request takes up to five of a process's 65530 memory mappings. */
    {"gateway", "tls_cert", "", "The certificate chain, in PEM format. Setting it enables HTTPS",
     0, 0, CONFIG_PATH, AT(config_gateway, tls_cert)},
    {"gateway", "tls_key", "", "The private key of that certificate, in PEM format",
     0, 0, CONFIG_PATH, AT(config_gateway, tls_key)},
    {"gateway", "web", "", "A directory to serve the dashboard from instead of the built-in files, for development",
     0, 0, CONFIG_PATH, AT(config_gateway, web)},
    {"gateway", "access_log", "", "the access log: a file, - for standard output, or off; the service logs to /var/log/tercet-gateway",
     0, 0, CONFIG_STRING, AT(config_gateway, access_log)},
    {"gateway", "s3_listen", "", "The ADDRESS:PORT of the S3 API, which requires a users file. By default S3 is not served",
     0, 0, CONFIG_STRING, AT(config_gateway, s3_listen)},
    {"gateway", "s3_public_dir", "", "The directory, below root, whose S3 buckets can be made public. By default none can be",
     0, 0, CONFIG_PATH, AT(config_gateway, s3_public_dir)},
    {"gateway", "s3_script_hosts", "", "Comma-separated host names on which S3 objects may run scripts. Never list one of the dashboard",
     0, 0, CONFIG_STRING, AT(config_gateway, s3_script_hosts)},
};
/* clang-format on */

static const char *const level_names[] = {"err", "warn", "info", "debug"};

/* Sections that may be there once. */
static const char *const single_names[] = {"cluster", "raft", "limits", "log", "scrub", "gateway", "time", "backup"};
enum { SINGLE_CLUSTER = 0, SINGLE_RAFT = 1, SINGLE_TIME = 6 };

struct parser {
    struct config *config;
    const char *path;
    const char *text; /* what is left of it */
    uint32_t line;
    uint32_t line_single[ARRAY_SIZE(single_names)]; /* where the sections of single_names began */
    char section[64];      /* being read */
    bool seen[ARRAY_SIZE(settings)]; /* keys of the section being read */
    char *err;
    size_t err_size;
    bool failed;
};

/* Record the first error. */
static TC_PRINTF(3, 4) void fail(struct parser *p, uint32_t line, const char *fmt, ...)
{
    va_list ap;
    int n;

    if (p->failed)
        return;
    p->failed = true;
    n = line > 0 ? snprintf(p->err, p->err_size, "%s:%" PRIu32 ": ", p->path, line)
                 : snprintf(p->err, p->err_size, "%s: ", p->path);
    if (n < 0 || (size_t)n >= p->err_size)
        return;
    va_start(ap, fmt);
    vsnprintf(p->err + n, p->err_size - (size_t)n, fmt, ap);
    va_end(ap);
}

/* ---- values ----------------------------------------------------------------------------------- */

bool config_endpoint_ok(const char *s)
{
    const char *host = s + 6, *colon = strrchr(s, ':');
    struct parsed port;

    if (strncmp(s, "tcp://", 6) != 0 || strlen(s) > 200 || !colon || colon <= host)
        return false;
    for (const char *c = host; c < colon; c++) {
        if (!isalnum((unsigned char)*c) && !strchr("-._:[]*%", *c))
            return false;
    }
    if (memchr(host, ':', (size_t)(colon - host)) && (*host != '[' || colon[-1] != ']'))
        return false;
    port = parse_number(colon + 1);
    return !port.error && !colon[1 + strspn(colon + 1, "0123456789")] && port.value >= 1 && port.value <= 65535;
}

static TC_PRINTF(2, 3) void note(struct parser *p, const char *fmt, ...)
{
    char text[600], line[16] = "", *before = p->config->notes;
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(text, sizeof text, fmt, ap);
    va_end(ap);
    if (p->line > 0)
        snprintf(line, sizeof line, ":%" PRIu32, p->line);
    p->config->notes = tc_asprintf("%s%s%s: %s\n", before ? before : "", p->path, line, text);
    free(before);
}

static void set_number(struct parser *p, const struct config_setting *s, const char *value,
                       uint64_t *out)
{
    struct parsed v = config_parse_number(value, s->type);
    bool duration = s->type == CONFIG_MS || s->type == CONFIG_SECONDS, bare = !parse_number(value).error;
    char min[DURATION_TEXT], max[DURATION_TEXT], understood[DURATION_TEXT], prefix[32], remark[DURATION_NOTE];

    if (v.error) {
        fail(p, p->line, "%s=%s: %s", s->key, value, v.error);
    } else if (v.value < s->min || v.value > s->max) {
        fail(p, p->line, "%s=%s: must be from %s to %s%s", s->key, value, config_format_number(s->min, s->type, min),
             config_format_number(s->max, s->type, max),
             bare && s->type == CONFIG_MS ? " (a number without a unit is in milliseconds)" : "");
    } else {
        *out = v.value;
        /* The manual gives each key's unit, and says that GB means GiB. */
        snprintf(prefix, sizeof prefix, "%s=", s->key);
        if (duration && !bare && duration_note(prefix, value, v, s->type == CONFIG_MS ? NS_PER_MS : NS_PER_S, remark))
            note(p, "%s", remark);
        else if (v.ambiguous && !bare && strpbrk(value, ",."))
            note(p, "interpreting %s=%s as %s", s->key, value, config_format_number(v.value, s->type, understood));
    }
}

static void set_level(struct parser *p, const char *value, uint64_t *out)
{
    for (size_t i = 0; i < ARRAY_SIZE(level_names); i++) {
        if (strcasecmp(value, level_names[i]) == 0) {
            *out = i;
            return;
        }
    }
    fail(p, p->line, "level=%s: must be err, warn, info or debug", value);
}

/* A directory that was made when comments were a part of the value: what is in it shall not be taken for lost. */
static bool is_old_path(const char *written, const char *value)
{
    struct stat st;

    return strcmp(written, value) != 0 && written[0] == '/' && stat(written, &st) == 0 && S_ISDIR(st.st_mode);
}

/* Whether the value of @s is a file or directory of this host. */
static bool is_local_path(const struct config_setting *s)
{
    if (s->type == CONFIG_PATH)
        return strcmp(s->key, "root") != 0 && strcmp(s->key, "s3_public_dir") != 0;
    return strcmp(s->key, "key") == 0 || strcmp(s->key, "access_log") == 0;
}

/* Up to release 0.3.0, "${" was ordinary text in a path. What was stored there must still be found, also while its disk is failing. */
static bool is_literal_path(const struct config_setting *s, const char *value)
{
    struct stat st;

    return is_local_path(s) && strstr(value, "${") && (lstat(value, &st) == 0 || errno == EIO);
}

/*
 * Up to release 0.3.0, "${" was also ordinary text in the cluster's name and in its directories. Only the cluster knows whether they are
 * meant literally. If they are not, the metadata servers refuse the name, and the gateway does not find the directory.
 */
static bool may_be_literal(const struct config_setting *s)
{
    return strcmp(s->key, "name") == 0 || (s->type == CONFIG_PATH && !is_local_path(s));
}

/* Whether only the daemon of the section uses the value of @s. Addresses are also needed to reach that daemon. */
static bool is_private(const struct config_setting *s)
{
    bool address = s->type == CONFIG_ENDPOINT || strstr(s->key, "listen") || strcmp(s->key, "names") == 0;

    return !address && (strchr(s->section, '.') || strcmp(s->section, "gateway") == 0);
}

static void add_unresolved(struct parser *p, const struct config_setting *s, uint32_t id, const char *why)
{
    struct config *c = p->config;

    c->unresolved = tc_realloc(c->unresolved, (c->n_unresolved + 1) * sizeof *c->unresolved);
    c->unresolved[c->n_unresolved++] = (struct config_unresolved){s, id, tc_asprintf("%s:%" PRIu32 ": %s", p->path, p->line, why),
                                                                  may_be_literal(s)};
}

/* Returns @value with its variables expanded, which the caller frees. Returns NULL after recording an error or an unresolved value. */
static char *expand_value(struct parser *p, const struct config_setting *s, void *base, const char *value)
{
    char why[300], *expanded, *error;

    if (is_literal_path(s, value)) {
        note(p, "%s: using the existing path \"%s\" without expanding it. Stop the daemon, rename that path to the intended one, and "
                "restart the daemon", s->key, value);
        return tc_strdup(value);
    }
    expanded = config_expand(value, why, sizeof why);
    if (expanded)
        return expanded;
    if (may_be_literal(s)) {
        note(p, "%s=%s: %s, so the value is used as written. If that is intended, write $${ instead of ${", s->key, value, why);
        error = tc_asprintf("%s=%s: %s; set the variable, give it a default as in ${NAME:-DEFAULT}, or write $${ for a literal ${",
                            s->key, value, why);
        add_unresolved(p, s, 0, error);
        free(error);
        return tc_strdup(value);
    }
    error = tc_asprintf("%s=%s: %s; each ${NAME} must be an environment variable that is set, or have a default as in ${NAME:-DEFAULT}",
                        s->key, value, why);
    if (is_private(s) && p->line > 0) { /* An option has no line, and is meant for this program. */
        add_unresolved(p, s, strchr(s->section, '.') ? ((const struct config_node *)base)->id : 0, error);
        note(p, "%s=%s: %s here, so the daemon of [%s] may not start in this environment", s->key, value, why, p->section);
        if (s->type <= CONFIG_PATH)
            *(char **)(void *)((char *)base + s->offset) = tc_strdup(value);
    } else {
        fail(p, p->line, "%s", error);
    }
    free(error);
    return NULL;
}

/* Turns @written, as it is in the file, into what is meant. Returns NULL if there is no value to set. The caller frees the result. */
static char *read_value(struct parser *p, const struct config_setting *s, void *base, const char *written)
{
    char *text = config_read_text(written), *value;
    const char *warning = s->type <= CONFIG_PATH ? config_text_warning(written, text) : NULL;

    if (s->type == CONFIG_PATH && strcmp(s->key, "fast") != 0 && is_old_path(written, text)) { /* Old releases had no `fast`. */
        note(p, "%s: using the existing directory \"%s\", whose name includes the comment or quotes. Stop the daemon, rename the "
                "directory to \"%s\", and restart it", s->key, written, text);
        free(text);
        return tc_strdup(written);
    }
    if (warning)
        note(p, "%s=%s: %s", s->key, text, warning);
    else if (p->line == 0 && strcmp(written, text) != 0) /* Nobody expects comments in an option. */
        note(p, "interpreting %s=%s as %s", s->key, written, text);
    value = expand_value(p, s, base, text);
    if (value && !*value && *text && s->value_default) { /* ${NAME:-} selects the key's default. */
        free(value);
        value = *s->value_default ? tc_strdup(s->value_default) : NULL;
    }
    free(text);
    if (value && *value && s->type == CONFIG_ENDPOINT) {
        text = value;
        value = config_read_endpoint(text);
        free(text);
    }
    if (value && s->type <= CONFIG_PATH && !config_is_utf8(value))
        note(p, "%s is not valid UTF-8 and may be displayed incorrectly; save the file as UTF-8", s->key);
    return value;
}

static void set_value(struct parser *p, const struct config_setting *s, void *base, const char *value)
{
    void *at = (char *)base + s->offset;

    if (s->type == CONFIG_LEVEL) {
        set_level(p, value, at);
        return;
    }
    if (s->type > CONFIG_PATH) {
        set_number(p, s, value, at);
        return;
    }
    if (s->type == CONFIG_ENDPOINT && !config_endpoint_ok(value))
        fail(p, p->line, "%s=%s: must be tcp://HOST:PORT", s->key, value);
    else if (s->type == CONFIG_PATH && (value[0] != '/' || strlen(value) >= PATH_MAX - 64))
        fail(p, p->line, "%s=%s: must be an absolute path", s->key, value);
    else if (*value == '\0')
        fail(p, p->line, "%s has no value", s->key);
    else if (s->max && strlen(value) > s->max)
        fail(p, p->line, "%s=%s: must be at most %" PRIu64 " bytes long", s->key, value, s->max);
    else
        *(char **)at = tc_strdup(value);
}

/* ---- sections and keys ------------------------------------------------------------------------ */

/* Does @section ("meta.2") belong to the settings of @name ("meta.")? */
static bool section_is(const char *section, const char *name)
{
    size_t len = strlen(name);

    return name[len - 1] == '.' ? strncmp(section, name, len) == 0 : strcmp(section, name) == 0;
}

static void *section_base(struct parser *p)
{
    struct config *c = p->config;

    if (section_is(p->section, "meta."))
        return &c->metas[c->n_metas - 1];
    if (section_is(p->section, "storage."))
        return &c->storages[c->n_storages - 1];
    if (strcmp(p->section, "cluster") == 0)
        return &c->cluster;
    if (strcmp(p->section, "raft") == 0)
        return &c->raft;
    if (strcmp(p->section, "scrub") == 0)
        return &c->scrub;
    if (strcmp(p->section, "backup") == 0)
        return &c->backup;
    if (strcmp(p->section, "limits") == 0)
        return &c->limits;
    if (strcmp(p->section, "gateway") == 0)
        return &c->gateway;
    if (strcmp(p->section, "time") == 0)
        return &c->time;
    ASSERT(strcmp(p->section, "log") == 0);
    return &c->log;
}

static void set_defaults(struct parser *p, const char *section, void *base)
{
    for (size_t i = 0; i < ARRAY_SIZE(settings); i++) {
        if (section_is(section, settings[i].section) && settings[i].value_default &&
            *settings[i].value_default)
            set_value(p, &settings[i], base, settings[i].value_default);
    }
}

/* The section just read is over: has it all it must have? */
static void section_end(struct parser *p)
{
    for (size_t i = 0; i < ARRAY_SIZE(settings) && p->section[0]; i++) {
        const struct config_setting *s = &settings[i];

        if (section_is(p->section, s->section) && !s->value_default && !p->seen[i]) {
            struct config_node *n = section_base(p);

            fail(p, n->line, "[%s] has no %s; add %s=%s", p->section, s->key, s->key,
                 s->type == CONFIG_ENDPOINT ? "tcp://HOST:PORT" : "/DIRECTORY");
        }
    }
    memset(p->seen, 0, sizeof p->seen);
}

static void node_begin(struct parser *p, const char *id_text, struct config_node **nodes, uint32_t *n,
                       uint32_t n_max)
{
    uint64_t id = strchr(id_text, ',') ? 0 : parse_number(id_text).value;

    if (id < 1 || id > 100000) {
        fail(p, p->line, "[%s]: the id must be a number from 1 to 100000", p->section);
        p->section[0] = '\0';
        return;
    }
    for (uint32_t i = 0; i < *n; i++) {
        if ((*nodes)[i].id == id)
            fail(p, p->line, "duplicate section [%s], first defined on line %" PRIu32 "; each needs its own id",
                 p->section, (*nodes)[i].line);
    }
    if (*n == n_max) {
        fail(p, p->line, "[%s]: at most %" PRIu32 " such sections are allowed", p->section, n_max);
        p->section[0] = '\0';
        return;
    }
    *nodes = tc_realloc(*nodes, (*n + 1) * sizeof **nodes);
    (*nodes)[*n] = (struct config_node){.id = (uint32_t)id, .line = p->line};
    set_defaults(p, p->section, &(*nodes)[(*n)++]);
}

static void section_begin(struct parser *p, const char *name)
{
    struct config *c = p->config;

    section_end(p);
    snprintf(p->section, sizeof p->section, "%s", name);
    if (section_is(name, "meta.")) {
        node_begin(p, name + 5, &c->metas, &c->n_metas, CONFIG_METAS_MAX);
        return;
    }
    if (section_is(name, "storage.")) {
        node_begin(p, name + 8, &c->storages, &c->n_storages, CONFIG_STORAGES_MAX);
        return;
    }
    for (size_t i = 0; i < ARRAY_SIZE(single_names); i++) {
        if (strcmp(name, single_names[i]) != 0)
            continue;
        if (p->line_single[i] > 0)
            fail(p, p->line, "duplicate section [%s], first defined on line %" PRIu32, name, p->line_single[i]);
        p->line_single[i] = p->line;
        return;
    }
    fail(p, p->line,
         "unknown section [%s]; expected [cluster], [meta.ID], [storage.ID], [raft], [limits], [scrub], [backup], [time], [log] or "
         "[gateway]",
         name);
    p->section[0] = '\0';
}

static void fail_unknown_key(struct parser *p, const char *key)
{
    char known[256] = "";
    size_t n = 0;

    for (size_t i = 0; i < ARRAY_SIZE(settings); i++) {
        if (section_is(p->section, settings[i].section) && n < sizeof known)
            n += (size_t)snprintf(known + n, sizeof known - n, "%s%s", n ? ", " : "", settings[i].key);
    }
    fail(p, p->line, "unknown key '%s' in [%s]; valid keys are %s", key, p->section, known);
}

/* libinih's handler: one key. */
static int on_key(void *user, const char *section, const char *key, const char *value)
{
    const struct input_span name = input_trim(input_span_of(key));
    struct parser *p = user;

    if (p->failed)
        return 1;
    if (section[0] == '\0') {
        fail(p, p->line, "'%s' is outside any section; put it below a header such as [cluster]", key);
        return 1;
    }
    for (size_t i = 0; i < ARRAY_SIZE(settings); i++) {
        char *text;

        if (!section_is(p->section, settings[i].section) || strlen(settings[i].key) != name.n ||
            strncasecmp(name.p, settings[i].key, name.n) != 0)
            continue;
        if (p->seen[i]) {
            fail(p, p->line, "%s is set twice in [%s]", key, p->section);
            return 1;
        }
        p->seen[i] = true;
        if (settings[i].type <= CONFIG_PATH) { /* a default's copy */
            char **at = (char **)(void *)((char *)section_base(p) + settings[i].offset);

            free(*at);
            *at = NULL;
        }
        if (settings[i].offset == AT(config_cluster, name) && strcmp(p->section, "cluster") == 0) {
            free(p->config->cluster.name_written);
            p->config->cluster.name_written = tc_strdup(value);
        }
        text = read_value(p, &settings[i], section_base(p), value);
        if (text)
            set_value(p, &settings[i], section_base(p), text);
        free(text);
        return 1;
    }
    fail_unknown_key(p, key);
    return 1;
}

/* "[ Meta.1 ]" is [meta.1]. */
static void section_name(const char *from, const char *to, char *ret)
{
    for (; (from += input_indent(from)) < to; from++)
        *ret++ = (char)tolower((unsigned char)*from);
    *ret = '\0';
}

/* libinih's reader, fgets() on our text: counts lines, strips indentation, sees sections begin. */
static char *next_line(char *str, int num, void *stream)
{
    struct parser *p = stream;
    const char *end;
    char *close;
    size_t len;

    if (*p->text == '\0')
        return NULL;
    p->line++;
    end = p->text + strcspn(p->text, "\r\n"); /* \r alone: an old Mac's */
    p->text += input_indent(p->text);
    len = (size_t)(end - p->text);
    if (input_is_ignored((struct input_span){p->text, len})) /* a comment may be long */
        len = 0;
    if (len > (size_t)num - 2) {
        fail(p, p->line, "the line is longer than %d characters", num - 2);
        len = 0;
    }
    memcpy(str, p->text, len);
    str[len] = '\n';
    str[len + 1] = '\0';
    p->text = end + (end[0] == '\r' && end[1] == '\n' ? 2 : *end != '\0');
    if (str[0] == '[' && !p->failed) {
        char name[64];

        close = strchr(str, ']');
        if (!close || (size_t)(close - str) >= sizeof name) {
            fail(p, p->line, "a section header must look like [cluster] or [meta.1]");
        } else {
            section_name(str + 1, close, name);
            section_begin(p, name);
            close += 1 + input_indent(close + 1);
            if (!strchr("#;\n", *close))
                note(p, "ignoring the text after [%s]; put each key on its own line", name);
        }
    }
    return str;
}

/* ---- the whole -------------------------------------------------------------------------------- */

static void check_quorum(struct parser *p)
{
    const struct config_cluster *c = &p->config->cluster;
    uint32_t line = p->line_single[SINGLE_CLUSTER];

    if (c->w > c->n || c->r > c->n)
        fail(p, line, "w=%" PRIu64 " r=%" PRIu64 ": neither may exceed n=%" PRIu64, c->w, c->r, c->n);
    else if (c->w + c->r <= c->n)
        fail(p, line, "w + r must exceed n, or a read could miss a write: w=%" PRIu64 " r=%" PRIu64
             " n=%" PRIu64 "; use n=3 w=2 r=2", c->w, c->r, c->n);
    else if (2 * c->w <= c->n)
        fail(p, line, "2w must exceed n, or two writes could miss each other: w=%" PRIu64 " n=%" PRIu64
             "; use n=3 w=2 r=2", c->w, c->n);
}

/* Are the hosts of two endpoints the same text? */
static bool same_host(const char *a, const char *b)
{
    size_t na = (size_t)(strrchr(a, ':') - a), nb = (size_t)(strrchr(b, ':') - b);

    return na == nb && memcmp(a, b, na) == 0;
}

static void check_pair(struct parser *p, const struct config_node *a, const struct config_node *b)
{
    if (strcmp(a->endpoint, b->endpoint) == 0)
        fail(p, b->line, "endpoint %s is already used on line %" PRIu32, b->endpoint, a->line);
    else if (same_host(a->endpoint, b->endpoint) && strcmp(a->data, b->data) == 0)
        fail(p, b->line, "data=%s is already used on the same host, by the section on line %" PRIu32, b->data,
             a->line);
}

/* A server that quarantines its directory would take the journals in it along. */
static void check_fast(struct parser *p, const struct config_node *node, const struct config_node *other)
{
    if (node->fast && same_host(node->endpoint, other->endpoint) && path_is_within(node->fast, other->data))
        fail(p, node->line, "fast=%s must be outside the data directory %s", node->fast, other->data);
}

static void check_nodes(struct parser *p)
{
    const struct config *c = p->config;

    for (uint32_t i = 0; i < c->n_metas + c->n_storages && !p->failed; i++) {
        for (uint32_t j = 0; j < i && !p->failed; j++)
            check_pair(p, j < c->n_metas ? &c->metas[j] : &c->storages[j - c->n_metas],
                       i < c->n_metas ? &c->metas[i] : &c->storages[i - c->n_metas]);
        for (uint32_t j = 0; j < c->n_storages && !p->failed; j++)
            check_fast(p, &c->storages[j], i < c->n_metas ? &c->metas[i] : &c->storages[i - c->n_metas]);
    }
}

static void check_time(struct parser *p)
{
    struct sntp_server list[SNTP_SERVERS_MAX];
    const char *bad;

    if (p->config->time.servers && sntp_servers(p->config->time.servers, list, &bad) < 0)
        fail(p, p->line_single[SINGLE_TIME], "servers=%s: error at \"%.60s\"; expected up to %d comma-separated HOST[:PORT] entries",
             p->config->time.servers, bad, SNTP_SERVERS_MAX);
}

/* A node is suspect for at least one heartbeat before it is down, and has the time to find a new leader. */
static void check_failure_detection(struct parser *p)
{
    const struct config_cluster *c = &p->config->cluster;
    uint64_t least_down_ms = MAX(c->node_suspect_ms + c->node_heartbeat_ms, c->node_heartbeat_ms + FIND_LEADER_MS);

    if (c->node_suspect_ms < 3 * c->node_heartbeat_ms)
        fail(p, p->line_single[SINGLE_CLUSTER], "node_suspect_ms=%" PRIu64 " must be at least three times node_heartbeat_ms=%" PRIu64,
             c->node_suspect_ms, c->node_heartbeat_ms);
    else if (c->node_down_ms < least_down_ms)
        fail(p, p->line_single[SINGLE_CLUSTER], "node_down_ms=%" PRIu64 " must be at least %" PRIu64 " with node_suspect_ms=%" PRIu64
             " and node_heartbeat_ms=%" PRIu64, c->node_down_ms, least_down_ms, c->node_suspect_ms, c->node_heartbeat_ms);
}

static void check(struct parser *p)
{
    const struct config *c = p->config;

    if (p->failed)
        return;
    check_quorum(p);
    check_failure_detection(p);
    check_time(p);
    if (c->n_metas == 0)
        fail(p, 0, "no metadata server is defined; add a section [meta.1] with endpoint= and data=");
    if (c->n_storages == 0) /* `tercet format` wants n of them; a machine that joined a cluster names its own */
        fail(p, p->line_single[SINGLE_CLUSTER], "no storage node is defined; add a section [storage.1] with endpoint= and data=");
    if (c->raft.election_ms < 3 * c->raft.heartbeat_ms)
        fail(p, p->line_single[SINGLE_RAFT], "election_ms=%" PRIu64 " must be at least three times heartbeat_ms=%" PRIu64,
             c->raft.election_ms, c->raft.heartbeat_ms);
    check_nodes(p);
}

static int by_id(const void *a, const void *b)
{
    const struct config_node *x = a, *y = b;

    return (x->id > y->id) - (x->id < y->id);
}

struct config *config_new(void)
{
    char err[200];
    struct parser p = {.config = tc_calloc(1, sizeof *p.config), .path = "", .err = err, .err_size = sizeof err};

    set_defaults(&p, "cluster", &p.config->cluster);
    set_defaults(&p, "raft", &p.config->raft);
    set_defaults(&p, "scrub", &p.config->scrub);
    set_defaults(&p, "backup", &p.config->backup);
    set_defaults(&p, "limits", &p.config->limits);
    set_defaults(&p, "log", &p.config->log);
    set_defaults(&p, "gateway", &p.config->gateway);
    set_defaults(&p, "time", &p.config->time);
    ASSERT(!p.failed);
    return p.config;
}

static bool is_unresolved(const struct config_unresolved *u, const char *section, uint32_t id, const char *key)
{
    return u->id == id && strncmp(u->setting->section, section, strlen(section)) == 0 && (!key || strcmp(u->setting->key, key) == 0);
}

const char *config_unresolved(const struct config *c, const char *section, uint32_t id, const char *key)
{
    for (uint32_t i = 0; i < c->n_unresolved; i++) {
        if (!c->unresolved[i].literal && is_unresolved(&c->unresolved[i], section, id, key))
            return c->unresolved[i].error;
    }
    return NULL;
}

const char *config_literal(const struct config *c, const char *section)
{
    for (uint32_t i = 0; i < c->n_unresolved; i++) {
        if (c->unresolved[i].literal && is_unresolved(&c->unresolved[i], section, 0, NULL))
            return c->unresolved[i].error;
    }
    return NULL;
}

void config_mark_resolved(struct config *c, const char *section, uint32_t id, const char *key)
{
    for (uint32_t i = c->n_unresolved; i-- > 0;) {
        if (is_unresolved(&c->unresolved[i], section, id, key)) {
            free(c->unresolved[i].error);
            c->unresolved[i] = c->unresolved[--c->n_unresolved];
        }
    }
}

int config_set(struct config *c, const char *section, const char *key, const char *value, char *err, size_t err_size)
{
    struct parser p = {.config = c, .path = section, .err = err, .err_size = err_size};

    snprintf(p.section, sizeof p.section, "%s", section);
    config_mark_resolved(c, section, 0, key);
    (void)on_key(&p, section, key, value);
    return p.failed ? -TC_E_CONFIG : 0;
}

int config_parse(const char *text, const char *path, struct config **ret_config, char *err,
                 size_t err_size)
{
    struct parser p = {.path = path, .text = text, .err = err, .err_size = err_size};
    int r;

    ASSERT(err_size > 0);
    err[0] = '\0';
    p.text += input_bom(text, strlen(text));
    p.config = config_new();
    p.config->path = tc_strdup(path);
    r = ini_parse_stream(next_line, &p, on_key, &p);
    if (r > 0)
        fail(&p, (uint32_t)r, "expected a [section], key=value or a comment");
    section_end(&p);
    check(&p);
    if (p.failed) {
        config_free(p.config);
        return -TC_E_CONFIG;
    }
    qsort(p.config->metas, p.config->n_metas, sizeof *p.config->metas, by_id);
    qsort(p.config->storages, p.config->n_storages, sizeof *p.config->storages, by_id);
    *ret_config = p.config;
    return 0;
}

int config_load(const char *path, struct config **ret_config, char *err, size_t err_size)
{
    FILE *f = fopen(path, "re");
    const char *why;
    char *text;
    int r;

    if (!f) {
        r = tc_error_from_errno(errno);
        snprintf(err, err_size, "%s: %s; use --config=FILE to specify the configuration", path,
                 strerror(errno));
        return r;
    }
    text = tc_malloc(FILE_MAX + 1);
    r = input_read(f, text, FILE_MAX + 1, &why);
    (void)fclose(f);
    if (r < 0) {
        snprintf(err, err_size, "%s: %s", path, why);
        r = r == -TC_E_FBIG || r == -TC_E_INVAL ? -TC_E_CONFIG : -TC_E_IO;
    } else {
        r = config_parse(text, path, ret_config, err, err_size);
    }
    free(text);
    return r;
}

static void nodes_free(struct config_node *nodes, uint32_t n)
{
    for (uint32_t i = 0; i < n; i++) {
        free(nodes[i].endpoint);
        free(nodes[i].listen);
        free(nodes[i].data);
        free(nodes[i].fast);
        free(nodes[i].zone);
    }
    free(nodes);
}

struct config *config_free(struct config *c)
{
    if (!c)
        return NULL;
    nodes_free(c->metas, c->n_metas);
    nodes_free(c->storages, c->n_storages);
    free(c->gateway.listen);
    free(c->gateway.root);
    free(c->gateway.users);
    free(c->gateway.local);
    free(c->gateway.names);
    free(c->gateway.tls_cert);
    free(c->gateway.tls_key);
    free(c->gateway.web);
    free(c->gateway.access_log);
    free(c->gateway.s3_listen);
    free(c->gateway.s3_public_dir);
    free(c->gateway.s3_script_hosts);
    free(c->cluster.name);
    free(c->cluster.name_written);
    free(c->cluster.key);
    free(c->time.servers);
    free(c->notes);
    for (uint32_t i = 0; i < c->n_unresolved; i++)
        free(c->unresolved[i].error);
    free(c->unresolved);
    free(c->path);
    free(c);
    return NULL;
}

static const struct config_node *find_node(const struct config_node *nodes, uint32_t n, uint32_t id)
{
    for (uint32_t i = 0; i < n; i++) {
        if (nodes[i].id == id)
            return &nodes[i];
    }
    return NULL;
}

const struct config_node *config_meta(const struct config *c, uint32_t id)
{
    return find_node(c->metas, c->n_metas, id);
}

const struct config_node *config_storage(const struct config *c, uint32_t id)
{
    return find_node(c->storages, c->n_storages, id);
}

bool config_name_is(const struct config *c, const char *p, size_t n)
{
    const char *written = c->cluster.name_written ? c->cluster.name_written : c->cluster.name;
    char *unexpanded = config_read_text(written); /* Releases up to 0.3.0 formatted the cluster with this name. */
    bool same = config_same_name(c->cluster.name, p, n) || config_same_name(written, p, n) || config_same_name(unexpanded, p, n);

    free(unexpanded);
    return same;
}

int config_parse_servers(const char *list, char ***ret_endpoints)
{
    char **endpoints = tc_calloc(CONFIG_METAS_MAX, sizeof(char *));
    char *copy = tc_strdup(list), *rest = copy, *host;
    int n = 0, r = 0;

    while (r == 0 && (host = strsep(&rest, ","))) {
        const char *colon = strrchr(host, ':');
        bool has_port = colon && (host[0] != '[' || colon[-1] == ']'), bare = colon && host[0] != '[' && strchr(host, ':') != colon;

        if (n == CONFIG_METAS_MAX) {
            r = -TC_E_CONFIG;
            break;
        }
        endpoints[n] = bare       ? tc_asprintf("tcp://[%s]:%d", host, CONFIG_PORT_META) /* an IPv6 address */
                       : has_port ? tc_asprintf("tcp://%s", host)
                                  : tc_asprintf("tcp://%s:%d", host, CONFIG_PORT_META);
        if (!config_endpoint_ok(endpoints[n++]) || *host == '\0')
            r = -TC_E_CONFIG;
    }
    free(copy);
    if (r == 0) {
        *ret_endpoints = endpoints;
        return n;
    }
    while (n > 0)
        free(endpoints[--n]);
    free(endpoints);
    return r;
}

/* ---- help ------------------------------------------------------------------------------------- */

void config_print_man(FILE *f)
{
    const char *section = "";

    for (size_t i = 0; i < ARRAY_SIZE(settings); i++) {
        const struct config_setting *s = &settings[i];
        char min[DURATION_TEXT], max[DURATION_TEXT];

        if (strcmp(section, s->section) != 0) {
            section = s->section;
            fprintf(f, ".SS [%s%s]\n", section, section[strlen(section) - 1] == '.' ? "ID" : "");
        }
        fprintf(f, ".TP\n.B %s\n%s.", s->key, s->text);
        if (!s->value_default)
            fprintf(f, " Required.");
        else if (*s->value_default)
            fprintf(f, " Default: %s.", s->value_default);
        if (s->type > CONFIG_PATH && s->type != CONFIG_LEVEL)
            fprintf(f, " Range: %s to %s.", config_format_number(s->min, s->type, min), config_format_number(s->max, s->type, max));
        else if (s->max)
            fprintf(f, " At most %" PRIu64 " bytes.", s->max);
        if (s->type == CONFIG_MS || s->type == CONFIG_SECONDS)
            fprintf(f, " A number without a unit is in %s.", s->type == CONFIG_MS ? "milliseconds" : "seconds");
        fputc('\n', f);
    }
}
