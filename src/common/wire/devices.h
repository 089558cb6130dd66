/* SPDX-License-Identifier: Apache-2.0 */
/* The devices and disks that a storage node reports in its heartbeats. They serve only the status, and are kept only in memory. */
#pragma once

#include "common/wire/schema.h"

#define DEVICE_DISKS_MAX 16u /* the disks that a node reports; those that are failing take precedence */
#define DEVICE_TEXT_SIZE 64u
#define DEVICE_PATH_SIZE 144u /* for /dev/mapper/ and the longest name of a volume */

/* TEMPERATURE: the disk is too hot or too cold, and otherwise sound. An older leader takes that as UNKNOWN. */
enum disk_verdict { DISK_VERDICT_UNKNOWN, DISK_VERDICT_PASSED, DISK_VERDICT_FAILING, DISK_VERDICT_TEMPERATURE };

struct node_disk {
    char device[DEVICE_TEXT_SIZE], model[DEVICE_TEXT_SIZE], serial[DEVICE_TEXT_SIZE];
    enum disk_verdict verdict;
    bool fast; /* It is below the fast device, and not below the data directory. */
};

/* A text is empty if it is not known. */
struct node_devices {
    char device[DEVICE_PATH_SIZE], fast_device[DEVICE_PATH_SIZE];
    struct node_disk disks[DEVICE_DISKS_MAX];
    uint32_t n_disks;
};

/* Copies as much of @text as fits, and replaces everything but printable ASCII. */
void device_text_take(char *out, size_t size, struct wire_str text);
/* The heartbeat borrows @d and @items. */
void devices_to_beat(const struct node_devices *d, struct disk_report items[DEVICE_DISKS_MAX], struct store_beat_req *beat);
void devices_from_beat(const struct store_beat_req *beat, struct node_devices *out);
