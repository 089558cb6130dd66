/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Records which nodes write to a volume that they do not own, because they published it before owners could be recorded (PROTOCOL 22.4).
 * A *mark* is a symbolic link in the driver's directory, so it works with every feature level and every client.
 *
 * The caller holds the volume's lock. These functions return 0, or -1 after failing the call.
 */
#pragma once

#include "csi/volume.h"

/* Durably marks @v as used by this node. */
TC_MUST_CHECK int unowned_mark(struct call *call, const struct volume *v);
/* Removes this node's mark from @v, or with @all those of every node. */
TC_MUST_CHECK int unowned_unmark(struct call *call, const struct volume *v, bool all);
/* Fails if another node has marked @v. */
TC_MUST_CHECK int unowned_check(struct call *call, const struct volume *v);
/* Removes this node's marks from the volumes to which it no longer writes. It takes their locks itself. */
TC_MUST_CHECK int unowned_sweep(struct call *call);
