/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Applies a pod's fsGroup to a volume without walking it. Only the top directory changes, and its setgid bit passes the group on to new
 * files. As with the kubelet's own method, the umask decides their mode: a default ACL would override it, and expose private files.
 */
#pragma once

#include "csi/volume.h"

/* Returns 0 once the change is durable, or -1 after failing the call. It writes nothing if the directory is already as it should be. */
TC_MUST_CHECK int group_apply(struct call *call, const struct volume *v, gid_t group);
