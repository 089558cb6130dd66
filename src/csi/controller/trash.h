/* SPDX-License-Identifier: Apache-2.0 */
/* Limits and measures the trash of volumes, which no quota covers. The functions return 0, or -1 after failing the call. */
#pragma once

#include "csi/server/call.h"

struct trash_amount {
    uint64_t bytes, files;
};

/* Turns the trash off for volumes/, unless an administrator has given that directory a retention. */
int trash_default_off(struct call *call);
/* Adds up what a restore would bring back from the trash in and below the directory @path. */
TC_MUST_CHECK int trash_measure(struct call *call, const char *path, struct trash_amount *out);
/*
 * Drops each item in and below @path whose newer items have reached one of the amounts in @keep. It never drops what was deleted after the
 * directory had left @path, however long the process is suspended, so it needs no lock.
 */
int trash_trim(struct call *call, const char *path, struct trash_amount keep);
