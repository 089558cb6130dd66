/* SPDX-License-Identifier: Apache-2.0 */
/* Mount options: ours, those passed on to the kernel, those of mount(8) and fstab that mean nothing here. */
#pragma once

#include <limits.h>

#include "client/client.h"
#include "common/config/cli.h"
#include "common/config/config.h"

#define WORKERS_AUTO UINT32_MAX

enum idmap_option { IDMAP_AUTO, IDMAP_ON, IDMAP_OFF };

struct mount_options {
    char *kernel;     /* comma list for libfuse */
    uint64_t wait_ms; /* UINT64_MAX: for ever */
    char *key; /* file; NULL: where it is looked for */
    bool strict_pages;
    bool own_locks; /* locks=mount */
    bool fence_mount; /* fence=mount */
    bool read_anywhere;
    bool restrict_containers; /* containers=restricted */
    enum idmap_option idmap;
    enum tc_names names; /* dirsync and sync: TC_NAMES_SYNCED */
    char snapdir[NAME_MAX + 1]; /* empty: snapdir=none */
    char zone[CONFIG_ZONE_MAX + 1]; /* empty: none was given */
    bool no_symlinks; /* nosymfollow */
    bool no_atime;    /* noatime came after any atime */
    bool sloppy;      /* unknown options are no errors */
    uint32_t busy_poll_us; /* 0: never */
    uint32_t workers;      /* or WORKERS_AUTO */
};

/* 0, or the exit status after one line on stderr. */
TC_MUST_CHECK int mount_options_parse(const struct cli *c, const char *text, struct mount_options *ret);
void mount_options_fini(struct mount_options *o);
