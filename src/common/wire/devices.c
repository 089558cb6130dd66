/* SPDX-License-Identifier: Apache-2.0 */
/* Converts a node's devices to and from its heartbeat (devices.h). */
#include "common/wire/devices.h"

void device_text_take(char *out, size_t size, struct wire_str text)
{
    size_t n = MIN((size_t)text.n, size - 1);

    for (size_t i = 0; i < n; i++)
        out[i] = (char)(text.p[i] >= ' ' && text.p[i] <= '~' ? text.p[i] : '?');
    out[n] = '\0';
}

void devices_to_beat(const struct node_devices *d, struct disk_report items[DEVICE_DISKS_MAX], struct store_beat_req *beat)
{
    ASSERT(d->n_disks <= DEVICE_DISKS_MAX);
    for (uint32_t i = 0; i < d->n_disks; i++) {
        const struct node_disk *k = &d->disks[i];

        items[i] = (struct disk_report){.device = wire_str_of(k->device), .model = wire_str_of(k->model), .serial = wire_str_of(k->serial),
                                        .verdict = k->verdict, .fast = k->fast};
    }
    beat->device = wire_str_of(d->device);
    beat->fast_device = wire_str_of(d->fast_device);
    beat->disks.items = items;
    beat->disks.n = d->n_disks;
}

void devices_from_beat(const struct store_beat_req *beat, struct node_devices *out)
{
    device_text_take(out->device, sizeof out->device, beat->device);
    device_text_take(out->fast_device, sizeof out->fast_device, beat->fast_device);
    out->n_disks = MIN(beat->disks.n, DEVICE_DISKS_MAX);
    for (uint32_t i = 0; i < out->n_disks; i++) {
        const struct disk_report *from = &beat->disks.items[i];
        struct node_disk *k = &out->disks[i];

        device_text_take(k->device, sizeof k->device, from->device);
        device_text_take(k->model, sizeof k->model, from->model);
        device_text_take(k->serial, sizeof k->serial, from->serial);
        k->verdict = from->verdict <= DISK_VERDICT_TEMPERATURE ? (enum disk_verdict)from->verdict : DISK_VERDICT_UNKNOWN;
        k->fast = from->fast;
    }
}
