/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cluster's configuration: one file for all daemons and tools, the same on every machine.
 *
 * There is one table (config.c): the parser, --help and tercet.conf(5) are made from it. Anything it
 * does not know is an error: a mistyped key must not silently mean a default.
 */
#pragma once

#include <stdio.h>

#include "common/base/base.h"
#include "common/base/error.h"
#include "common/base/log.h"

#define CONFIG_METAS_MAX 7
#define CONFIG_STORAGES_MAX 1024
#define CONFIG_PG_COUNT_MAX 65535u
#define CONFIG_ZONE_MAX 63 /* bytes; the metadata servers store no more */
#define CONFIG_PORT_META 7101 /* where a metadata member is looked for when only a host is named */
#define CONFIG_PATH_DEFAULT "/etc/tercet/tercet.conf"
#define STATE_DIR_DEFAULT "/var/lib/tercet"
#define CONFIG_PATH_VARIABLE "TERCET_CONFIG" /* the environment variable that replaces the default */

struct config_cluster {
    char *name;
    char *name_written; /* with quotes and what may be a comment: programs before took it so, and clusters are called so */
    uint64_t n, w, r, pg_count;
    uint64_t rebuild_after_ms;
    uint64_t node_heartbeat_ms, node_suspect_ms, node_down_ms;
    char *key; /* own_key.h; NULL: where it is looked for */
};

#define CONFIG_FAST_MAX 160 /* bytes of the path of a fast device */

struct config_node { /* a [meta.ID] or [storage.ID] section */
    uint32_t id;
    uint32_t line; /* of the section, for messages */
    char *endpoint;
    char *listen; /* NULL: endpoint */
    char *data;
    char *fast;       /* storage; NULL: none */
    char *zone;       /* storage; NULL: none */
    uint64_t reserve; /* storage; 0: its default */
};

struct config_raft {
    uint64_t heartbeat_ms, election_ms;
};

struct config_limits {
    uint64_t memory_max, client_memory_max;
};

struct config_scrub {
    uint64_t rate, interval; /* bytes, seconds; interval 0: on request only */
};

struct config_backup {
    uint64_t interval; /* seconds; 0: on request only */
};

struct config_time {
    char *servers; /* as sntp_servers() reads them; NULL: none is asked */
    uint64_t warn_ms;
};

struct config_gateway { /* paths and texts: NULL if not given */
    char *listen, *root, *users, *local, *names, *tls_cert, *tls_key, *web, *access_log, *s3_listen, *s3_public_dir, *s3_script_hosts;
    uint64_t wait_ms, upload_max; /* upload_max 0: none */
    uint64_t connections_max;
};

struct config_log {
    uint64_t level; /* enum log_level */
};

/* A value in [meta.ID], [storage.ID] or [gateway] whose variable is not set. It stays as written, and must not be used. */
struct config_unresolved {
    const struct config_setting *setting;
    uint32_t id; /* of the section, or 0 */
    char *error; /* names the file, the line and the variable */
    bool literal; /* As an exception, an existing cluster may use it. This can also be the cluster's name. */
};

struct config {
    char *path;
    struct config_cluster cluster;
    struct config_raft raft;
    struct config_limits limits;
    struct config_scrub scrub;
    struct config_backup backup;
    struct config_log log;
    struct config_gateway gateway;
    struct config_time time;
    struct config_node *metas; /* ascending id */
    uint32_t n_metas;
    struct config_node *storages; /* ascending id */
    uint32_t n_storages;
    char *notes; /* lines on what was read in a way that its writer may not expect, or NULL */
    struct config_unresolved *unresolved;
    uint32_t n_unresolved;
};

/*
 * Read and check @path. On error (CONFIG, or what opening the file failed with) @err holds one line that
 * names file, line and what to do. Returns: caller frees with config_free().
 */
TC_MUST_CHECK int config_load(const char *path, struct config **ret_config, char *err, size_t err_size);
/* The same on text; @path is for messages. */
TC_MUST_CHECK int config_parse(const char *text, const char *path, struct config **ret_config, char *err,
                               size_t err_size);
/* All defaults, and no member or node: for a program that is told them in another way. Returns: caller frees. */
struct config *config_new(void);
/* One setting as if it stood in the file, for options that mean the same. CONFIG: @err has a line that says why. */
TC_MUST_CHECK int config_set(struct config *c, const char *section, const char *key, const char *value, char *err, size_t err_size);
/* Accepts NULL, returns NULL. */
struct config *config_free(struct config *c);

/* NULL if there is no such section. Borrowed. */
const struct config_node *config_meta(const struct config *c, uint32_t id);
const struct config_node *config_storage(const struct config *c, uint32_t id);
/*
 * A variable may be set only on the server that needs it, so a program calls this before it acts on the values of a section. @section is
 * "meta" or "storage" with an @id, or "gateway" with 0. Returns the error if @key, or any key if that is NULL, lacks a variable.
 */
const char *config_unresolved(const struct config *c, const char *section, uint32_t id, const char *key);
/*
 * Likewise for the cluster's name, in "cluster", and the gateway's directories, which are used as written if they cannot be expanded. That
 * is only for existing clusters, so `tercet format` and --check-config report this error.
 */
const char *config_literal(const struct config *c, const char *section);
/* Declares that an unresolved value may be used as written. */
void config_mark_resolved(struct config *c, const char *section, uint32_t id, const char *key);

/* tcp://HOST:PORT with a port from 1 to 65535 and no blanks. */
bool config_endpoint_ok(const char *s);

/*
 * A list of metadata members as users write it, "host1,host2:7102,[::1]:7103", into endpoints
 * ("tcp://host1:7101", ...). Returns their number; the caller frees strings and array. CONFIG: malformed.
 */
TC_MUST_CHECK int config_parse_servers(const char *list, char ***ret_endpoints);

/* Is the cluster that was formatted as @p the configuration's? */
bool config_name_is(const struct config *c, const char *p, size_t n);

enum config_type {
    CONFIG_STRING,
    CONFIG_ENDPOINT,
    CONFIG_PATH,
    CONFIG_NUMBER,
    CONFIG_BYTES,
    CONFIG_LEVEL,
    CONFIG_MS, /* numbers, or with a unit: 30s, 10min, 7d */
    CONFIG_SECONDS,
};

/* One setting: what parser, help and manual know of it. */
struct config_setting {
    const char *section; /* "meta." and "storage." take an id */
    const char *key;
    const char *value_default; /* NULL: required; "": none */
    const char *text;
    uint64_t min, max; /* of numbers and bytes; for a string, @max is its length, or 0 */
    enum config_type type;
    uint32_t offset; /* in the section's struct */
};
/* The table as the body of a manual page (man(7) source). */
void config_print_man(FILE *f);
