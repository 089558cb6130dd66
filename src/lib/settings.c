/* SPDX-License-Identifier: Apache-2.0 */
/* Turns the source and options of tercet_connect() into the settings of a connection (settings.h). */
#include "lib/settings.h"

#include <string.h>
#include <unistd.h>

#include "common/auth/own_key.h"
#include "common/base/units.h"
#include "namespace/rules.h"

#define CONNECT_MS 30000 /* A program that starts with wrong addresses should fail rather than hang. */

/* ---- The identity of the process ---- */

/* umask(2) cannot read the mask without changing it, which would race with the program's other threads. */
static uint32_t process_umask(void)
{
    FILE *f = fopen("/proc/self/status", "re");
    uint32_t mask = 022;
    char line[128];

    while (f && fgets(line, sizeof line, f)) {
        if (strncmp(line, "Umask:", strlen("Umask:")) == 0)
            mask = (uint32_t)strtoul(line + strlen("Umask:"), NULL, 8);
    }
    if (f)
        (void)fclose(f);
    return mask;
}

static void take_process_identity(struct identity *who)
{
    int n = MAX(getgroups(0, NULL), 0);

    *who = (struct identity){.uid = geteuid(), .gid = getegid(), .groups_known = true, .groups = tc_calloc((size_t)n, sizeof(gid_t))};
    who->n_groups = n ? (uint32_t)MAX(getgroups(n, who->groups), 0) : 0;
}

/* ---- Options. Each parser returns NULL, or says what it expected. ---- */

static const char *parse_path(const char *value, char **path)
{
    if (!*value)
        return "the path of a file";
    free(*path);
    *path = tc_strdup(value);
    return NULL;
}

static const char *parse_wait(struct settings *s, const char *value)
{
    struct parsed ms = parse_wait_ms(value);

    if (!ms.error)
        s->connect_ms = s->wait_ms = ms.value;
    return ms.error;
}

static const char *parse_id(struct settings *s, const char *value, uint32_t *ret_id)
{
    struct parsed id = parse_number(value);

    if (id.error || id.value >= TERCET_ID_KEEP)
        return "a numeric ID";
    *ret_id = (uint32_t)id.value;
    s->who.n_groups = 0; /* They belong to the identity of the process. */
    return NULL;
}

static const char *parse_umask(struct settings *s, const char *value)
{
    unsigned long mask = strtoul(value, NULL, 8);

    if (!*value || value[strspn(value, "01234567")] || mask > 0777)
        return "an octal number from 0 to 777";
    s->umask = (uint32_t)mask;
    return NULL;
}

static const char *parse_memory(struct settings *s, const char *value)
{
    struct parsed size = parse_size(value);

    if (size.error || size.value < UINT64_C(32) << 20 || size.value > UINT64_C(1) << 44)
        return "a size from 32M to 16T";
    s->memory_max = size.value;
    return NULL;
}

static const char *parse_snapdir(struct settings *s, const char *value)
{
    if (name_check(wire_str_of(value)) < 0)
        return "a file name, or none";
    free(s->snapdir);
    s->snapdir = tc_strdup(strcmp(value, "none") == 0 ? "" : value);
    return NULL;
}

static const char *value_of(const char *option, const char *name)
{
    return strncmp(option, name, strlen(name)) == 0 ? option + strlen(name) : NULL;
}

static const char *parse_option(struct settings *s, const char *option)
{
    const char *value;

    if ((value = value_of(option, "config=")))
        return parse_path(value, &s->config_path);
    if ((value = value_of(option, "key=")))
        return parse_path(value, &s->key_path);
    if ((value = value_of(option, "wait=")))
        return parse_wait(s, value);
    if ((value = value_of(option, "uid=")))
        return parse_id(s, value, &s->who.uid);
    if ((value = value_of(option, "gid=")))
        return parse_id(s, value, &s->who.gid);
    if ((value = value_of(option, "umask=")))
        return parse_umask(s, value);
    if ((value = value_of(option, "memory=")))
        return parse_memory(s, value);
    if ((value = value_of(option, "snapdir=")))
        return parse_snapdir(s, value);
    if (strcmp(option, "ro") != 0 && strcmp(option, "rw") != 0)
        return "config=, key=, wait=, uid=, gid=, umask=, memory=, snapdir=, ro or rw";
    s->read_only = strcmp(option, "ro") == 0;
    return NULL;
}

/* A backslash makes the next character literal, so that a path can contain a comma. */
static int parse_options(struct settings *s, const char *list, char *message)
{
    char *option = tc_malloc(strlen(list) + 1);
    const char *expected = NULL;

    while (*list && !expected) {
        size_t n = 0;

        for (; *list && *list != ','; list++) {
            list += *list == '\\' && list[1];
            option[n++] = *list;
        }
        list += *list == ',';
        option[n] = '\0';
        expected = n ? parse_option(s, option) : NULL;
    }
    if (expected)
        (void)snprintf(message, TERCET_MESSAGE_SIZE, "invalid option '%.200s': expected %s", option, expected);
    free(option);
    return expected ? -EINVAL : 0;
}

/* ---- Servers and key ---- */

static int parse_source(struct settings *s, const char *source, char *message)
{
    const char *separator = source[0] == '/' ? NULL : strstr(source, ":/");
    size_t length = separator ? (size_t)(separator - source) : source[0] == '/' ? 0 : strlen(source);
    const char *root = separator ? separator + 1 : source + length;
    char *list = tc_asprintf("%.*s", (int)MIN(length, (size_t)INT_MAX), source);
    int n = length ? config_parse_servers(list, &s->servers) : 0;

    free(list);
    s->n_servers = (unsigned)MAX(n, 0);
    s->root = tc_strdup(*root ? root : "/");
    if (n >= 0 && strlen(root) < PATH_MAX && !(separator && root[1] == '/')) /* The last condition catches a URL. */
        return 0;
    (void)snprintf(message, TERCET_MESSAGE_SIZE, "invalid source '%.200s': expected HOST[:PORT],...:/DIRECTORY with at most %d servers",
                   source, CONFIG_METAS_MAX);
    return -EINVAL;
}

static int read_config(struct settings *s, char *message)
{
    const struct config *c;
    int r = config_load(s->config_path, &s->config, message, TERCET_MESSAGE_SIZE);

    if (r == -TC_E_NOENT || r == -TC_E_ACCES) /* The usual message suggests a command-line flag. */
        (void)snprintf(message, TERCET_MESSAGE_SIZE, "cannot read the configuration file %s: %s; name the servers in the source, or "
                       "another file with the option config=FILE", s->config_path, tc_strerror(r));
    if (r < 0)
        return -tc_error_to_errno(r);
    c = s->config;
    if (s->n_servers == 0) {
        s->servers = tc_calloc(c->n_metas, sizeof *s->servers);
        for (; s->n_servers < c->n_metas; s->n_servers++)
            s->servers[s->n_servers] = tc_strdup(c->metas[s->n_servers].endpoint);
    }
    s->stores = tc_calloc(c->n_storages, sizeof *s->stores);
    for (; s->n_stores < c->n_storages; s->n_stores++)
        s->stores[s->n_stores] = c->storages[s->n_stores].endpoint;
    if (!s->key_path && c->cluster.key)
        s->key_path = tc_strdup(c->cluster.key);
    if (!s->memory_max)
        s->memory_max = c->limits.client_memory_max;
    return 0;
}

int settings_init(struct settings *s, const char *source, const char *options, char message[TERCET_MESSAGE_SIZE])
{
    const char *variable = secure_getenv(CONFIG_PATH_VARIABLE);
    bool needs_config;
    int r;

    *s = (struct settings){.connect_ms = CONNECT_MS, .wait_ms = UINT64_MAX, .umask = process_umask()};
    take_process_identity(&s->who);
    r = parse_options(s, options ? options : "", message);
    r = r < 0 ? r : parse_source(s, source ? source : "", message);
    if (r < 0)
        return r;
    s->who.privileged = s->who.uid == 0;
    needs_config = s->config_path || s->n_servers == 0;
    if (!s->config_path)
        s->config_path = tc_strdup(variable && *variable ? variable : CONFIG_PATH_DEFAULT);
    r = needs_config ? read_config(s, message) : 0;
    s->key_required = s->key_path != NULL;
    if (!s->key_path)
        s->key_path = own_key_default_path(s->config_path);
    return r;
}

void settings_fini(struct settings *s)
{
    for (unsigned i = 0; i < s->n_servers; i++)
        free(s->servers[i]);
    free(s->servers);
    free(s->stores);
    free(s->root);
    free(s->config_path);
    config_free(s->config);
    free(s->key_path);
    free(s->snapdir);
    free(s->who.groups);
}
