/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds and parses the names of the snapshots that mirrors take, mirror.NAME.INTERVAL.STAMP. A mirror replicates a directory tree to
 * another place, snapshot by snapshot. The names and ages of these snapshots, and the faults that mirrors report, are all that a cluster
 * knows about its mirrors (PROTOCOL 18.4). This header also defines those faults, formats a mirror's lag, and says when a mirror is late:
 * after three intervals.
 */
#pragma once

#include "common/base/units.h"
#include "common/wire/wire.h"

#define MIRROR_SNAPSHOT_PREFIX "mirror."
/* On a mount, a name with this prefix that is not stored leads to the snapshots, even if a stored file hides their directory. */
#define MIRROR_SNAPDIR_PREFIX ".tercet-snapshots-of-mirror."
#define MIRROR_NAME_MAX 48
#define MIRROR_STAMP_ADDED "added" /* The mirror has no complete copy while this snapshot exists. */

/* What has failed and has not succeeded since. The values are stored, and sent in messages. */
enum mirror_fault {
    MIRROR_RUN_FAILED = 1,
    MIRROR_VERIFY_FAILED = 2,
    MIRROR_QUICK_FAILED = 4, /* a verification without the content */
    MIRROR_UNVERIFIED = MIRROR_VERIFY_FAILED | MIRROR_QUICK_FAILED,
    MIRROR_FAULTS_ALL = MIRROR_RUN_FAILED | MIRROR_UNVERIFIED,
    /* The cluster has been recovered since this snapshot was taken (PROTOCOL 18.9). No report changes this, and no snapshot inherits it. */
    MIRROR_RECOVERED = 8,
};

struct mirror_snapshot {
    char mirror[MIRROR_NAME_MAX + 1];
    uint32_t interval_s; /* 0: it is run manually */
    bool added;
};

bool mirror_name_valid(const char *name);
/* Is this a mirror's snapshot? One that was taken @by_user other than root is not, whatever its name. */
bool mirror_snapshot_parse(struct wire_str name, bool by_user, struct mirror_snapshot *ret);
/* The caller frees the result. */
char *mirror_snapshot_name(const char *mirror, uint32_t interval_s, const char *stamp);

/* Rounded down to seconds, minutes or hours. Returns @out. */
const char *mirror_lag_text(uint64_t lag_s, char out[DURATION_TEXT]);

static inline bool mirror_is_late(uint64_t lag_s, uint32_t interval_s)
{
    return interval_s && lag_s >= UINT64_C(3) * interval_s;
}
