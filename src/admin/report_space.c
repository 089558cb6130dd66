/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The checks of `tercet status` for a shortage of space (report.h). From the leader's status, it reports a cluster that is nearly full,
 * storage nodes that are short of space or inodes, placement groups that a full disk has left degraded, and space that is stranded because
 * the other replicas would not fit.
 *
 * Each problem comes with a suggested action, such as which disks to add to which hosts or how much to delete. The simulator follows these
 * sentences literally (tests/sim/life_main.c), so each of the alternatives in a suggestion must be enough by itself.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "admin/status_documents.h"
#include "common/base/text.h"

#define DISKS_NAMED 8
#define GENERAL_ACTION "delete files, add storage nodes or install a larger disk" /* when the usable space is not known */

static const json_t *capacity_of(const struct report *r)
{
    return json_object_get(r->leader, "capacity");
}

/* The size of a disk with @usable bytes left after the filesystem's overhead, the node's reserved space and its journal. */
static const char *disk_size(uint64_t usable, char out[16])
{
    return format_bytes(usable + usable / 10 + MIN(usable / 2 + (UINT64_C(32) << 20), UINT64_C(400) << 20), out);
}

static void print_disk(FILE *f, const json_t *leader, const json_t *beside, uint64_t usable)
{
    char machine[MACHINE_NAME_SIZE], size[16];

    tolerance_machine_of(leader, beside, machine);
    fprintf(f, "%s to %s", disk_size(usable, size), machine);
}

/* Prints, for example, "add disks of at least 2.0 TiB to m1 and 1.0 TiB to m2 with `tercet join`". */
static void print_growth(FILE *f, const struct report *r, const json_t *growth)
{
    const json_t *disks = json_object_get(growth, "disks");
    size_t n = json_array_size(disks);

    fprintf(f, "add %s of at least ", n == 1 ? "a disk" : "disks");
    for (size_t i = 0; i < MIN(n, (size_t)DISKS_NAMED); i++) {
        const json_t *disk = json_array_get(disks, i);

        fputs(i == 0 ? "" : i + 1 == n ? " and " : ", ", f);
        print_disk(f, r->leader, leader_node(r->leader, json_u64(disk, "beside", 0)), json_u64(disk, "bytes", 0));
    }
    if (n > DISKS_NAMED)
        fprintf(f, " and %zu more (listed by --json)", n - DISKS_NAMED);
    if (json_is_true(json_object_get(growth, "new_servers")))
        fprintf(f, " (or to %s)", n == 1 ? "a new server" : "as many new servers");
    fputs(" with `tercet join`", f);
}

struct action {
    char *text;
    size_t len;
    FILE *f;
};

static void action_begin(struct action *a)
{
    a->f = open_memstream(&a->text, &a->len);
    ASSERT(a->f);
}

/* The caller frees a->text. */
static const char *action_end(struct action *a)
{
    fclose(a->f);
    return a->text;
}

/* Whether so many nodes are full or down that some write finds no quorum. */
static bool writes_fail(const struct report *r)
{
    uint64_t n = json_u64(r->leader, "n", 0), w = json_u64(r->leader, "w", 0), full = 0;
    const json_t *s;
    size_t i;

    json_array_foreach(json_object_get(r->leader, "stores"), i, s) { /* An older leader does not count such groups. */
        const char *state = json_text(s, "state", "");

        full += strcmp(state, "replaced") != 0 && (node_has_flag(s, "full") || strcmp(state, "down") == 0);
    }
    return json_u64(json_object_get(r->leader, "pgs"), "full", full > n - MIN(n, w)) > 0;
}

static void check_fill(struct report *r)
{
    const json_t *capacity = capacity_of(r), *growth = json_object_get(capacity, "to_relieve");
    struct action a;
    char size[16];

    if (!growth)
        return;
    action_begin(&a);
    print_growth(a.f, r, growth);
    fprintf(a.f, ", or delete at least %s of files", format_bytes(json_u64(capacity, "excess", 0), size));
    if (json_u64(json_object_get(r->leader, "snapshots"), "count", 0))
        fputs(" and the snapshots that contain them (`tercet snapshot list --all`)", a.f);
    report_problem(r, writes_fail(r) ? SEVERITY_ERROR : SEVERITY_WARNING, action_end(&a),
                   "the cluster is %" PRIu64 "%% full, with %s available", json_u64(capacity, "percent_full", 0),
                   format_bytes(json_u64(capacity, "available", 0), size));
    free(a.text);
}

/* The space that is stranded only while a node is down is no reason to buy disks. */
static void check_stranded(struct report *r)
{
    const json_t *capacity = capacity_of(r), *growth = json_object_get(capacity, "to_use_stranded"), *s;
    struct action a;
    char size[16];
    size_t i;

    if (json_u64(capacity, "stranded", 0) < json_u64(capacity, "usable", 0) / 10 || !json_array_size(json_object_get(growth, "disks")))
        return;
    json_array_foreach(json_object_get(r->leader, "stores"), i, s) {
        if (strcmp(json_text(s, "state", ""), "down") == 0)
            return;
    }
    action_begin(&a);
    fprintf(a.f, "to raise the usable capacity to %s, ", format_bytes(json_u64(growth, "usable", 0), size));
    print_growth(a.f, r, growth);
    report_problem(r, SEVERITY_INFO, action_end(&a), "%s of disk space is stranded, because there is no space for the other replicas",
                   format_bytes(json_u64(capacity, "stranded", 0), size));
    free(a.text);
}

static void print_node_action(FILE *f, const struct report *r, const json_t *s)
{
    bool inodes = node_has_flag(s, "few_files");
    uint64_t usable = json_u64(s, "usable", 0);
    char size[16];

    if (node_has_flag(s, "fast_device_low")) {
        fprintf(f, "free up space on that device, or run `tercet node fast %" PRIu64 " DIR` on its server with a larger one",
                json_u64(s, "node", 0));
    } else if (!json_object_get(capacity_of(r), "usable") || strcmp(json_text(s, "state", ""), "down") == 0) {
        fputs(GENERAL_ACTION, f);
    } else if (strcmp(json_text(s, "admin", ""), "drain") == 0) {
        fputs("complete its drain", f);
    } else if (json_is_true(json_object_get(s, "crowded"))) {
        fprintf(f, "Tercet can use only %s of this disk, so remove any other data from it, or add a disk of at least ",
                format_bytes(usable, size));
        print_disk(f, r->leader, s, usable + usable / 2);
        fprintf(f, " and run `tercet node drain %" PRIu64 "`", json_u64(s, "node", 0));
    } else if (json_object_get(capacity_of(r), "to_relieve")) {
        fputs("add disks or delete files, as suggested for the cluster", f);
    } else {
        fputs("no action is needed; data is being moved to other nodes or dropped from the trash", f);
        return;
    }
    if (inodes)
        fputs("; give new filesystems more inodes (`mkfs.ext4 -i 16384`)", f);
}

static void check_node(struct report *r, const json_t *s)
{
    bool full = node_has_flag(s, "full"), inodes = node_has_flag(s, "few_files"), fail = full && writes_fail(r);
    struct action a;

    if ((!full && !node_has_flag(s, "nearly_full")) || strcmp(json_text(s, "state", ""), "replaced") == 0 ||
        (strcmp(json_text(s, "admin", ""), "drain") == 0 && !json_u64(s, "pgs", 0)))
        return;
    action_begin(&a);
    print_node_action(a.f, r, s);
    if (full)
        fputs(fail ? "; until then, writes fail with ENOSPC" : "; writes continue on the other nodes", a.f);
    report_problem(r, fail ? SEVERITY_ERROR : SEVERITY_WARNING, action_end(&a), "the %s of storage node %" PRIu64 " (%s) %s",
                   node_has_flag(s, "fast_device_low") ? "fast device" : "disk", json_u64(s, "node", 0), json_text(s, "endpoint", "?"),
                   inodes ? (full ? "has no inodes left" : "has few inodes left") : (full ? "is full" : "is nearly full"));
    free(a.text);
}

void report_space(struct report *r)
{
    const json_t *pgs = json_object_get(r->leader, "pgs"), *s;
    size_t i;

    check_fill(r);
    json_array_foreach(json_object_get(r->leader, "stores"), i, s)
        check_node(r, s);
    if (json_u64(pgs, "incomplete", 0))
        report_problem(r, SEVERITY_WARNING, "the missing replicas are rebuilt automatically once there is space for them",
                       "%" PRIu64 " of %" PRIu64 " placement groups are degraded (a full disk may have missed writes)",
                       json_u64(pgs, "incomplete", 0), json_u64(pgs, "total", 0));
    check_stranded(r);
}
