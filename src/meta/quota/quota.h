/* SPDX-License-Identifier: Apache-2.0 */
/* Quotas of directories (fsm_quota.c, PROTOCOL 15.2). */
#pragma once

#include "meta/fsm/below.h"

struct quota_limits {
    uint64_t bytes, soft_bytes, files, soft_files; /* 0: none */
    uint64_t bytes_since, files_since;             /* over the soft one, leader time; 0: not */
};
struct fsm_quota {
    uint64_t dir;
    struct quota_limits limits;
    uint64_t bytes_now, files_now; /* what binds: a soft limit does after QUOTA_GRACE_NS */
    struct fsm_below used;
    uint64_t reserved; /* by those who write */
};
bool fsm_has_quotas(const struct fsm *f);
bool fsm_quota_next(struct fsm *f, uint64_t after, struct fsm_quota *ret); /* the first with a directory > @after */
bool fsm_quota_of(struct fsm *f, uint64_t ino, struct fsm_quota *ret);     /* the nearest at or above it; false: none */
/* Files below @dir whose writers have reserved something; their number. */
uint32_t fsm_quota_held(struct fsm *f, uint64_t dir, uint64_t *ret_inos, uint32_t max);
enum quota_entry { QUOTA_SAME, QUOTA_ENTERS, QUOTA_DIR_ENTERS };
/* Does what is renamed come below another quota? @ret_inos, *@n at most: if it does not fit, files whose writers have reserved
 * something there or in what moves. */
enum quota_entry fsm_quota_enters(struct fsm *f, const struct rename_req *req, uint64_t *ret_inos, uint32_t *n);
/* From the root of the filesystem: "/home/u17". RANGE: longer than @room. NOENT: not known. */
int fsm_path_of(struct fsm *f, uint64_t ino, char *ret, size_t room);
