/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the physical disk or array below a block device, by walking the stack of partitions and volumes in sysfs. */
#pragma once

/*
 * @device is the sysfs directory of a block device. Returns that of the lowest single device that holds all of its data: the whole disk
 * below a partition or a logical volume, or the array or volume that spans several disks. The caller frees the result. On failure, it
 * returns NULL and sets errno.
 */
char *block_device_base(const char *device);
