/* SPDX-License-Identifier: Apache-2.0 */
/* Decides which volume capabilities the driver supports, for the controller and the node alike, and what they mean for a bind mount. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "csi/csi.pb-c.h"

#define ACCESS_MODE(name) CSI__V1__VOLUME_CAPABILITY__ACCESS_MODE__MODE__##name

/* Whether @c is not NULL and has an access type and an access mode. A request without them is invalid, rather than unsupported. */
bool capability_is_complete(const Csi__V1__VolumeCapability *c);
/* Returns NULL if @c is complete and supported, and otherwise a message. It never quotes the value of a mount flag, which may be secret. */
const char *capability_problem(const Csi__V1__VolumeCapability *c);

bool capability_only_reads(const Csi__V1__VolumeCapability *c);
/* The MOUNT_ATTR_ flags that the supported capability @c asks for through its access mode and its mount flags. */
uint64_t capability_attributes(const Csi__V1__VolumeCapability *c);
/* The SELinux label that the supported capability @c asks for with context=, or NULL. */
const char *capability_context(const Csi__V1__VolumeCapability *c);
/* Whether the supported capability @c carries a pod's fsGroup, which @out then receives. */
bool capability_group(const Csi__V1__VolumeCapability *c, gid_t *out);
/* Whether the supported capability @c allows only one target. */
bool capability_is_exclusive(const Csi__V1__VolumeCapability *c);
/* The MOUNT_ATTR_ flags for a comma-separated list of options from the mount table. Other options are skipped. */
uint64_t mount_attributes_parse(const char *text);
