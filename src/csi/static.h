/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides which existing directories pods may use as static volumes. The ID of such a volume is its path below --static-mount.
 *
 * The nearest rule at or above a directory gives its access, and without one it has none. A bind exposes the whole tree, so every rule
 * below the directory restricts it too. The root of the mount is never a volume, because containers=restricted trusts whoever reaches it.
 */
#pragma once

#include "csi/volume.h"

/* Sets the rules from "PATH:ACCESS,...", once, before the server runs. Returns NULL, or what is wrong with @text. */
const char *static_rules_parse(const char *text);
/* Like volume_open(), but only if the rules allow it, and the directory is separate from the driver's own. */
TC_MUST_CHECK int static_open(struct call *call, const char *id, bool writable, struct volume *out);
