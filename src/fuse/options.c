/* SPDX-License-Identifier: Apache-2.0 */
#include "fuse/options.h"

#include <stdio.h>
#include <string.h>

#include "common/base/input.h"
#include "common/env/os_env.h"

#define BUSY_POLL_US 300 /* a round trip and a read of a fast disk */
#define BUSY_POLL_US_MAX 10000

/* What mount(8), fstab and systemd write there, and what means nothing to a mounted filesystem. */
static const char *const ignored[] = {"rw",       "_netdev", "nofail",  "auto",  "noauto", "user",    "users",
                                      "nouser",   "nousers", "owner",   "noowner", "group", "nogroup", "async",
                                      "defaults", "relatime", "norelatime", "strictatime", "nostrictatime", "diratime",
                                      "lazytime", "nolazytime", "loud", "silent", "nodiratime", "iversion", "noiversion",
                                      "mand", "nomand", "symfollow", "sloppy"};
/* The same, of words with a value. */
static const char *const ignored_values[] = {"x-", "X-", "comment=", "user=", "helper=", "uhelper="};
/* Security labels. */
static const char *const labels[] = {"context=", "fscontext=", "defcontext=", "rootcontext="};
static const char *const passed_on[] = {"ro",       "nosuid", "suid",    "nodev",     "dev",        "noexec",
                                        "exec",     "dirsync", "sync",   "allow_other", "allow_root"};

static bool in_list(const char *const *list, size_t n, const char *word)
{
    for (size_t i = 0; i < n; i++) {
        if (strcmp(list[i], word) == 0)
            return true;
    }
    return false;
}

static bool begins(const char *const *list, size_t n, const char *word)
{
    for (size_t i = 0; i < n; i++) {
        if (strncmp(word, list[i], strlen(list[i])) == 0)
            return true;
    }
    return false;
}

/* libfuse takes the text apart once more: a comma within a word, as in a label, is marked. */
static void pass_on(struct mount_options *o, const char *word)
{
    size_t at = strlen(o->kernel);
    char *joined = tc_malloc(at + 2 * strlen(word) + 2);

    memcpy(joined, o->kernel, at);
    if (at)
        joined[at++] = ',';
    for (; *word; word++) {
        if (*word == ',' || *word == '\\')
            joined[at++] = '\\';
        joined[at++] = *word;
    }
    joined[at] = '\0';
    free(o->kernel);
    o->kernel = joined;
}

static int parse_wait(const struct cli *c, const char *value, uint64_t *ret_ms)
{
    struct parsed ms = parse_wait_ms(value);
    char note[DURATION_NOTE];

    if (ms.error)
        return cli_usage_error(c, "invalid option wait=%s: expected %s", value, ms.error);
    if (duration_note("wait=", value, ms, NS_PER_MS, note))
        cli_note(c, "%s", note);
    *ret_ms = ms.value;
    return 0;
}

static int parse_busy_poll(const struct cli *c, const char *value, uint32_t *ret_us)
{
    struct parsed us = parse_duration(value, NS_PER_US);

    if (us.error || us.value > BUSY_POLL_US_MAX)
        return cli_usage_error(c, "invalid option busy_poll=%s: expected microseconds, from 0 (off) to %d", value, BUSY_POLL_US_MAX);
    *ret_us = (uint32_t)us.value;
    return 0;
}

static int parse_workers(const struct cli *c, const char *value, uint32_t *ret)
{
    const bool automatic = strcmp(value, "auto") == 0;
    const size_t digits = strspn(value, "0123456789");

    if (!automatic && (digits == 0 || value[digits] || strtoul(value, NULL, 10) > OS_ENV_WORKERS_MAX))
        return cli_usage_error(c, "invalid option workers=%s: expected auto, or a number from 0 to %d", value, OS_ENV_WORKERS_MAX);
    *ret = automatic ? WORKERS_AUTO : (uint32_t)strtoul(value, NULL, 10);
    return 0;
}

static int parse_names(const struct cli *c, const char *value, enum tc_names *ret)
{
    static const struct {
        const char *word;
        enum tc_names mode;
    } modes[] = {{"async", TC_NAMES_BEHIND}, {"behind", TC_NAMES_BEHIND}, {"sync", TC_NAMES_SYNCED}, {"synced", TC_NAMES_SYNCED},
                 {"cluster", TC_NAMES_CLUSTER}};

    for (unsigned i = 0; i < ARRAY_SIZE(modes); i++) {
        if (strcmp(value, modes[i].word) == 0) {
            *ret = modes[i].mode;
            return 0;
        }
    }
    return cli_usage_error(c, "invalid option names=%s: expected async or behind (asynchronous metadata), sync or synced "
                           "(synchronous metadata), or cluster (the cluster's default)", value);
}

static int parse_snapdir(const struct cli *c, const char *value, char ret[NAME_MAX + 1])
{
    if (!*value || strlen(value) > NAME_MAX || strchr(value, '/') || strcmp(value, ".") == 0 || strcmp(value, "..") == 0)
        return cli_usage_error(c, "invalid option snapdir=%s: expected a file name such as .tercet-snapshots, or none", value);
    (void)snprintf(ret, NAME_MAX + 1, "%s", strcmp(value, "none") == 0 ? "" : value);
    return 0;
}

static int parse_zone(const struct cli *c, const char *value, char ret[CONFIG_ZONE_MAX + 1])
{
    if (!*value || strlen(value) > CONFIG_ZONE_MAX)
        return cli_usage_error(c, "invalid option zone=%s: expected a zone that `tercet node list` shows, of at most %d bytes", value,
                               CONFIG_ZONE_MAX);
    (void)snprintf(ret, CONFIG_ZONE_MAX + 1, "%s", value);
    return 0;
}

static int parse_fence(const struct cli *c, const char *value, bool *ret_mount)
{
    if (strcmp(value, "file") != 0 && strcmp(value, "mount") != 0)
        return cli_usage_error(c, "invalid option fence=%s: expected file or mount", value);
    *ret_mount = strcmp(value, "mount") == 0;
    return 0;
}

static int parse_idmap(const struct cli *c, const char *value, enum idmap_option *ret)
{
    static const char *const words[] = {[IDMAP_AUTO] = "auto", [IDMAP_ON] = "on", [IDMAP_OFF] = "off"};

    for (unsigned i = 0; i < ARRAY_SIZE(words); i++) {
        if (strcmp(value, words[i]) == 0) {
            *ret = (enum idmap_option)i;
            return 0;
        }
    }
    return cli_usage_error(c, "invalid option idmap=%s: expected auto, on or off", value);
}

/* Nothing expands or unquotes the options in /etc/fstab. */
static void warn_if_literal(const struct cli *c, const char *word)
{
    static const char *const texts[] = {"key=", "snapdir=", "zone="};
    const char *warning = begins(texts, ARRAY_SIZE(texts), word) ? input_literal_warning(strchr(word, '=') + 1) : NULL;

    if (warning)
        cli_note(c, "warning: %s: %s", word, warning);
}

static int parse_word(const struct cli *c, const char *word, struct mount_options *o)
{
    if (strncmp(word, "wait=", 5) == 0)
        return parse_wait(c, word + 5, &o->wait_ms);
    if (strncmp(word, "busy_poll=", 10) == 0)
        return parse_busy_poll(c, word + 10, &o->busy_poll_us);
    if (strncmp(word, "workers=", 8) == 0)
        return parse_workers(c, word + 8, &o->workers);
    if (strncmp(word, "key=", 4) == 0) {
        free(o->key);
        o->key = tc_strdup(word + 4);
        return 0;
    }
    if (strcmp(word, "pages=strict") == 0) {
        o->strict_pages = true;
        return 0;
    }
    if (strcmp(word, "pages=lease") == 0 || strcmp(word, "reads=leader") == 0)
        return 0;
    if (strcmp(word, "reads=anywhere") == 0) {
        o->read_anywhere = true;
        return 0;
    }
    if (strcmp(word, "locks=cluster") == 0)
        return 0;
    if (strcmp(word, "locks=mount") == 0) {
        o->own_locks = true;
        return 0;
    }
    if (strcmp(word, "containers=restricted") == 0 || strcmp(word, "containers=trusted") == 0) {
        o->restrict_containers = strcmp(word, "containers=restricted") == 0;
        return 0;
    }
    if (strncmp(word, "fence=", 6) == 0)
        return parse_fence(c, word + 6, &o->fence_mount);
    if (strncmp(word, "idmap=", 6) == 0)
        return parse_idmap(c, word + 6, &o->idmap);
    if (strncmp(word, "names=", 6) == 0)
        return parse_names(c, word + 6, &o->names);
    if (strncmp(word, "snapdir=", 8) == 0)
        return parse_snapdir(c, word + 8, o->snapdir);
    if (strncmp(word, "zone=", 5) == 0)
        return parse_zone(c, word + 5, o->zone);
    if (strcmp(word, "remount") == 0)
        return cli_usage_error(c, "option remount is not supported here; use mount -o remount,..., or unmount and mount again");
    if (strcmp(word, "atime") == 0 || strcmp(word, "noatime") == 0) { /* From 3.15, libfuse rejects atime. */
        o->no_atime = strcmp(word, "noatime") == 0;
        return 0;
    }
    if (strcmp(word, "nosymfollow") == 0) {
        o->no_symlinks = true;
        return 0;
    }
    if (in_list(ignored, ARRAY_SIZE(ignored), word) || begins(ignored_values, ARRAY_SIZE(ignored_values), word))
        return 0;
    if (in_list(passed_on, ARRAY_SIZE(passed_on), word) || begins(labels, ARRAY_SIZE(labels), word)) {
        pass_on(o, word);
        return 0;
    }
    return o->sloppy ? 0 : cli_usage_error(c, "unknown mount option '%s'", word);
}

/* The next word of a list with commas; between quotation marks a comma separates nothing. */
static char *next_word(char **rest)
{
    char *word = *rest, *p;
    bool quoted = false;

    for (p = word; *p && (*p != ',' || quoted); p++)
        quoted ^= *p == '"';
    *rest = *p ? p + 1 : p;
    *p = '\0';
    return word;
}

/* Is @word in the list for the kernel? */
static bool says(const char *list, const char *word)
{
    size_t n = strlen(word);

    for (const char *at = strstr(list, word); at; at = strstr(at + 1, word)) {
        if ((at == list || at[-1] == ',') && (at[n] == '\0' || at[n] == ','))
            return true;
    }
    return false;
}

int mount_options_parse(const struct cli *c, const char *text, struct mount_options *ret)
{
    char *copy = tc_strdup(text ? text : ""), *rest = copy;
    struct mount_options o = {.kernel = tc_strdup(""), .wait_ms = UINT64_MAX, .busy_poll_us = BUSY_POLL_US, .names = TC_NAMES_CLUSTER,
                              .snapdir = SNAPSHOTS_NAME, .workers = WORKERS_AUTO};
    int status = 0;

    while (*rest && status == 0) {
        const char *word = next_word(&rest);

        o.sloppy = o.sloppy || strcmp(word, "sloppy") == 0; /* mount -s: it comes first */
        warn_if_literal(c, word);
        status = *word ? parse_word(c, word, &o) : 0;
    }
    free(copy);
    if (o.no_atime)
        pass_on(&o, "noatime");
    if (status == 0 && o.fence_mount && o.own_locks)
        status = cli_usage_error(c, "option fence=mount needs locks that other clients can see; remove locks=mount");
    if (says(o.kernel, "dirsync") || says(o.kernel, "sync"))
        o.names = TC_NAMES_SYNCED;
    if (status) {
        mount_options_fini(&o);
        return status;
    }
    *ret = o;
    return 0;
}

void mount_options_fini(struct mount_options *o)
{
    free(o->kernel);
    free(o->key);
}
