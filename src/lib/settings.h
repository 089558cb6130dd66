/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parses the source ("SERVERS:/DIRECTORY") and the options of tercet_connect() into the settings of a libtercet connection. The identity
 * and umask default to those of the process. The configuration file is read only if the source names no servers or the option config= is
 * given; it then supplies the servers, the key file and the memory limit where those are missing.
 */
#pragma once

#include <limits.h>

#include "common/config/config.h"
#include "lib/tercet.h"
#include "namespace/lineage.h"

struct settings {
    char **servers; /* endpoints of metadata servers */
    unsigned n_servers;
    const char **stores; /* endpoints of storage nodes, borrowed from @config */
    unsigned n_stores;
    char *root;
    char *config_path;
    struct config *config; /* NULL: none was read */
    char *key_path;
    bool key_required;
    char *snapdir;                /* NULL: the default */
    uint64_t connect_ms, wait_ms; /* UINT64_MAX: no limit */
    uint64_t memory_max;          /* 0: the default */
    bool read_only;
    struct identity who;
    uint32_t umask;
};

/* Returns 0 or a negative errno value, which @message explains. Call settings_fini() in either case. */
TC_MUST_CHECK int settings_init(struct settings *s, const char *source, const char *options, char message[TERCET_MESSAGE_SIZE]);
void settings_fini(struct settings *s);
