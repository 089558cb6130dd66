/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the physical disk or array below a block device, by walking the stack of partitions and volumes in sysfs. */
#pragma once

/*
 * Returns the sysfs directory of the lowest device that holds all of the device in the sysfs directory @device: the whole disk
 * below a partition or a logical volume, or the array or volume that spans several disks. NULL sets errno. The caller frees it.
 */
char *block_device_base(const char *device);
