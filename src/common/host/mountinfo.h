/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the mount table in the format of /proc/PID/mountinfo. The mounts themselves are never accessed, because they may hang. */
#pragma once

#include <limits.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

struct mountinfo {
    unsigned id;  /* as stx_mnt_id of statx(2) */
    char dev[32]; /* "0:42" */
    char root[PATH_MAX]; /* the mounted directory within its filesystem; "//deleted" is appended once the kernel has dropped that name */
    char dir[PATH_MAX];
    char options[128]; /* of this mount point: "ro,nosuid" */
    char type[64]; /* "fuse.tercet" */
    char source[2048];
    unsigned owner; /* the user who made a FUSE mount */
    bool read_only;
    bool shared; /* Mounts below it propagate to its peers. */
};

/* Reads the next entry of @f, and returns false at the end. A mount that covers another one comes after it. */
bool mountinfo_next(FILE *f, struct mountinfo *ret);
/* Finds the topmost mount at the canonical path @dir. Returns false if nothing is mounted there. */
bool mountinfo_find(const char *dir, struct mountinfo *ret);
/* Finds the mount through which @fd was opened. Returns false if it is detached or belongs to another namespace. */
bool mountinfo_of_fd(int fd, struct mountinfo *ret);
/* Identifies the FUSE filesystem that has the device number @dev now, because the kernel reuses the number right after the last
 * unmount. Returns 0 if there is no such filesystem or if sysfs is not mounted. */
uint64_t mountinfo_instance(const char *dev);
