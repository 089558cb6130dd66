/* SPDX-License-Identifier: Apache-2.0 */
/* Implements known_servers.h. Each file is named after a hash of the list of named servers that it belongs to. */
#include "common/config/known_servers.h"

#include <errno.h>
#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <xxhash.h>

#include "common/config/config_text.h"
#include "common/env/resolver.h"

#define SCHEME "tcp://"
#define CLUSTER_KEY "\ncluster = "
#define SERVERS_KEY "\nservers = "

/* ---- sets of servers ---- */

void server_set_add(struct server_set *set, const char *endpoint)
{
    unsigned at = 0;

    if (set->n == KNOWN_SERVERS_MAX || strlen(endpoint) >= KNOWN_SERVER_BYTES || strncmp(endpoint, SCHEME, strlen(SCHEME)) != 0)
        return;
    while (at < set->n && strcmp(set->endpoints[at], endpoint) < 0)
        at++;
    if (at < set->n && strcmp(set->endpoints[at], endpoint) == 0)
        return;
    memmove(set->endpoints + at + 1, set->endpoints + at, (set->n - at) * sizeof set->endpoints[0]);
    memset(set->endpoints[at], 0, KNOWN_SERVER_BYTES);
    memcpy(set->endpoints[at], endpoint, strlen(endpoint));
    set->n++;
}

struct server_set server_set_of(const char *const *endpoints, unsigned n)
{
    struct server_set set = {0};

    for (unsigned i = 0; i < n; i++)
        server_set_add(&set, endpoints[i]);
    return set;
}

bool server_set_equal(const struct server_set *a, const struct server_set *b)
{
    return a->n == b->n && memcmp(a->endpoints, b->endpoints, a->n * sizeof a->endpoints[0]) == 0;
}

unsigned server_set_list(const struct server_set *set, const char *ret[KNOWN_SERVERS_MAX])
{
    for (unsigned i = 0; i < set->n; i++)
        ret[i] = set->endpoints[i];
    return set->n;
}

/* "HOST:PORT,...". The caller frees it. */
static char *server_set_text(const struct server_set *set)
{
    char *text = tc_calloc(1, sizeof set->endpoints), *end = text;

    for (unsigned i = 0; i < set->n; i++)
        end = stpcpy(stpcpy(end, i ? "," : ""), set->endpoints[i] + strlen(SCHEME));
    return text;
}

/* ---- files ---- */

bool known_servers_apply_to(const struct server_set *named)
{
    for (unsigned i = 0; i < named->n; i++) {
        if (!endpoint_is_loopback(named->endpoints[i]))
            return true;
    }
    return false;
}

/* The directory in which this process may write. The caller frees it. */
static char *state_directory(void)
{
    const char *unit = getenv("STATE_DIRECTORY"), *xdg = getenv("XDG_STATE_HOME"), *home = getenv("HOME");

    if (geteuid() == 0)
        return tc_strdup(STATE_DIR_DEFAULT);
    if (unit && unit[0] == '/')
        return tc_asprintf("%.*s", (int)strcspn(unit, ":"), unit);
    if (xdg && xdg[0] == '/')
        return tc_asprintf("%s/tercet", xdg);
    return home && home[0] == '/' ? tc_asprintf("%s/.local/state/tercet", home) : tc_strdup(STATE_DIR_DEFAULT);
}

static char *path_in(const char *directory, const struct server_set *named)
{
    char *list = server_set_text(named);
    char *path = tc_asprintf("%s/known-servers/%016" PRIx64, directory, (uint64_t)XXH3_64bits(list, strlen(list)));

    free(list);
    return path;
}

static bool parse(char *text, struct known_servers *ret)
{
    const char *cluster = strstr(text, CLUSTER_KEY);
    char *list = strstr(text, SERVERS_KEY), *end = list ? strchr(list + 1, '\n') : NULL, **endpoints = NULL;
    struct known_servers known = {0};
    size_t len = 0;
    int n;

    if (!cluster || !end)
        return false;
    cluster += strlen(CLUSTER_KEY);
    if (sodium_hex2bin(known.cluster, sizeof known.cluster, cluster, strcspn(cluster, "\n"), NULL, &len, NULL) != 0 ||
        len != sizeof known.cluster || sodium_is_zero(known.cluster, sizeof(uint64_t))) /* Unformatted servers answer with zeros. */
        return false;
    *end = '\0';
    n = config_parse_servers(list + strlen(SERVERS_KEY), &endpoints);
    for (int i = 0; i < n; i++) {
        server_set_add(&known.servers, endpoints[i]);
        free(endpoints[i]);
    }
    free(endpoints);
    if (known.servers.n > 0)
        *ret = known;
    return known.servers.n > 0;
}

static bool read_in(const char *directory, const struct server_set *named, struct known_servers *ret)
{
    char *path = path_in(directory, named), *text = config_text_read(path);
    bool found = text && parse(text, ret);

    free(text);
    free(path);
    return found;
}

bool known_servers_read(const struct server_set *named, struct known_servers *ret)
{
    char *own = state_directory();
    bool found = read_in(own, named, ret) || (strcmp(own, STATE_DIR_DEFAULT) != 0 && read_in(STATE_DIR_DEFAULT, named, ret));

    free(own);
    return found;
}

static char *format(const struct server_set *named, const struct known_servers *now)
{
    char *given = server_set_text(named), *current = server_set_text(&now->servers), id[2 * sizeof now->cluster + 1];
    char *text = tc_asprintf("# Tercet last saw the cluster of %s at these addresses." CLUSTER_KEY "%s" SERVERS_KEY "%s\n", given,
                             sodium_bin2hex(id, sizeof id, now->cluster, sizeof now->cluster), current);

    free(given);
    free(current);
    return text;
}

int known_servers_write(const struct server_set *named, const struct known_servers *now, char *why, size_t why_size)
{
    char *directory = state_directory(), *path = path_in(directory, named), *was = config_text_read(path), *text = format(named, now);
    int r = 0;

    if (!server_set_equal(named, &now->servers)) {
        if (!was || strcmp(was, text) != 0)
            r = config_text_replace(path, was, text, why, why_size);
    } else if (was && unlink(path) < 0 && errno != ENOENT) {
        r = tc_error_from_errno(errno);
        (void)snprintf(why, why_size, "cannot delete %s: %s", path, tc_strerror(r));
    }
    free(text);
    free(was);
    free(path);
    free(directory);
    return r;
}
