/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the devices below a storage node's directories and the SMART verdicts of their disks. It all happens in a job with a thread of its
 * own, so a hung disk or smartctl delays only this information.
 *
 * The sandbox of the packaged units hides the devices, so tercet-smart.service saves smartctl's output in SMART_SAVED_DIR. For a disk
 * without such a file, the node runs smartctl itself, once an hour and without waking a disk that sleeps.
 */
#pragma once

#include "common/env/env.h"
#include "common/host/block_device.h"
#include "common/wire/classes.h"
#include "common/wire/devices.h"

#define SMART_SAVED_DIR "/run/tercet-smart"

/* Returns the latest findings, which the loop keeps up to date for as long as the process lasts. @fast may be NULL. */
const struct node_devices *disk_monitor_start(struct env *env, const char *data, const char *fast);

/* One rotational disk makes the whole stack DISK_HDD. It is DISK_SSD only if all are known not to rotate. */
enum disk_kind disk_kind_of_stack(const char *sysfs, const struct block_stack *stack);
/* The kind of the disks below @dir, or below its parent if it does not exist yet. This runs in the caller's thread. */
enum disk_kind disk_kind_detect(const char *dir);

/*
 * Updates @disk from the output of `smartctl --json`, which may be NULL or malformed. Without a verdict, a disk that was failing stays so,
 * unless another one has taken its place.
 */
void disk_read_smart(struct node_disk *disk, const char *output);
