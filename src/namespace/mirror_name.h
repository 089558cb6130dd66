/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The names of the snapshots that mirrors take: mirror.NAME.INTERVAL.STAMP. They are all that a cluster knows about its mirrors
 * (PROTOCOL 18.4).
 */
#pragma once

#include "common/base/units.h"
#include "common/wire/wire.h"

#define MIRROR_SNAPSHOT_PREFIX "mirror."
#define MIRROR_NAME_MAX 48
#define MIRROR_STAMP_ADDED "added" /* The mirror has no complete copy while this snapshot exists. */

struct mirror_snapshot {
    char mirror[MIRROR_NAME_MAX + 1];
    uint32_t interval_s; /* 0: it is run manually */
    bool added;
};

bool mirror_name_valid(const char *name);
bool mirror_snapshot_parse(struct wire_str name, struct mirror_snapshot *ret);
/* The caller frees the result. */
char *mirror_snapshot_name(const char *mirror, uint32_t interval_s, const char *stamp);

/* Rounded down to seconds, minutes or hours. Returns @out. */
const char *mirror_lag_text(uint64_t lag_s, char out[DURATION_TEXT]);

static inline bool mirror_is_late(uint64_t lag_s, uint32_t interval_s)
{
    return interval_s && lag_s >= UINT64_C(3) * interval_s;
}
