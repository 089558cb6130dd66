/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the physical disks or the array below a block device, by walking the stack of partitions and volumes in sysfs. */
#pragma once

#include "common/host/mountinfo.h"

/*
 * @device is the sysfs directory of a block device. Returns that of the lowest single device that holds all of its data: the whole disk
 * below a partition or a logical volume, or the array or volume that spans several disks. The caller frees the result. On failure, it
 * returns NULL and sets errno.
 */
char *block_device_base(const char *device);

/* What a filesystem is stored on. */
struct block_stack {
    char *device; /* what is mounted, such as /dev/sda1, /dev/mapper/vg-data or a ZFS dataset; NULL for tmpfs and the like */
    char **disks; /* the whole disks below it, such as /dev/sda */
    size_t n_disks;
};

/* Reads only @sysfs, which is normally /sys, because a sandbox may hide /dev. End with block_stack_fini(). */
void block_stack_of_mount(const char *sysfs, const struct mountinfo *mount, struct block_stack *out);
/* The same for the filesystem of @dir. The stack is empty if that cannot be opened. */
struct block_stack block_stack_of_dir(const char *dir);
void block_stack_fini(struct block_stack *s);
