/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a ReadWriteOnce volume on one node. The node's mount owns the volume's directory (PROTOCOL 22) from before its first bind until
 * after its last. These functions wait for the servers, and return 0, or -1 after failing the call.
 */
#pragma once

#include "csi/volume.h"

#define OWNERSHIP_SWEEP_S 30

/* Call this before the first fork. Returns 0 or a negative errno value. */
TC_MUST_CHECK int ownership_init(void);
/* Makes sure that @q may publish the locked volume @v on this node. */
TC_MUST_CHECK int ownership_acquire(struct call *call, const struct volume *v, const Csi__V1__NodePublishVolumeRequest *q, bool read_only);
/* Fails if the volume has been taken from this node, or belongs to another. */
TC_MUST_CHECK int ownership_check(struct call *call, const struct volume *v);
/* Lets this mount change the deleted volume at @path even if it is a former owner, provided that its old pods are gone. */
TC_MUST_CHECK int ownership_unfence_deleted(struct call *call, const char *path);
/* Releases the volume if this node holds it and has not published it. It takes the volume's lock. */
int ownership_release(struct call *call, const char *id);
/* Does the same for all volumes, after calls that were killed or could not reach the servers. It also maintains the marks. */
int ownership_sweep(struct call *call);
