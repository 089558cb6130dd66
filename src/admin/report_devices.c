/* SPDX-License-Identifier: Apache-2.0 */
/* The storage nodes' devices and SMART verdicts in `tercet status` and `tercet node list` (see report.h). */
#include <stdio.h>

#include "admin/report.h"

/* For example, "/dev/sdb (ST4000NM0035, serial number ZC11ABCD)". */
static const char *disk_name(struct report *r, const struct status_node_disk *k)
{
    if (!*k->model || !*k->serial)
        return k->device;
    return report_text(r, "%s (%s, serial number %s)", k->device, k->model, k->serial);
}

static void report_temperature(struct report *r, const struct status_node *n)
{
    const char *names = "", *device = "";
    char host[HOST_MAX_BYTES];

    STATUS_FOREACH(k, n->disks) {
        if (k->smart != SMART_TEMPERATURE)
            continue;
        names = report_text(r, "%s%s%s", names, *names ? " and " : "", disk_name(r, k));
        device = *device ? device : k->device;
    }
    if (!*names)
        return;
    problem_add(r, PROBLEM_NODE_TEMPERATURE, n->node, "storage node %u (%s) may slow down: SMART reports that the temperature of %s is "
                "outside its limits", n->node, n->endpoint, names)
        ->cure = report_text(r, "on %s, read the temperature with `smartctl -a %s`, and check the fans and the airflow. The disk reports "
                             "no other fault, and is checked again every hour", report_host(n->endpoint, host), device);
}

void report_smart(struct report *r, const struct status_node *n)
{
    const char *names = "", *devices = "";
    bool only_fast = true;
    struct status_problem *p;
    char host[HOST_MAX_BYTES];

    report_temperature(r, n);
    STATUS_FOREACH(k, n->disks) {
        if (k->smart != SMART_FAILING)
            continue;
        names = report_text(r, "%s%s%s", names, *names ? " and " : "", disk_name(r, k));
        devices = *devices ? devices : k->device;
        only_fast = only_fast && k->fast;
    }
    if (!*names)
        return;
    p = problem_add(r, PROBLEM_NODE_SMART_FAILING, n->node, "storage node %u (%s) may soon lose its %s: SMART reports a failure of %s",
                    n->node, n->endpoint, only_fast ? "fast device" : "disk", names);
    if (only_fast)
        p->cure = report_text(r, "on %s, check `smartctl -a %s`. Before you replace that disk, move the journal and index off it with "
                              "`tercet node fast %u DIR`", report_host(n->endpoint, host), devices, n->node);
    else
        p->cure = report_text(r, "on %s, check `smartctl -a %s`. To replace that disk, %s; or move the data off it with `tercet node "
                              "drain %u`", report_host(n->endpoint, host), devices, report_replace_disk(r, n), n->node);
}

const char *report_data_device(struct report *r, const struct status_node *n)
{
    if (!*n->device)
        return "";
    return *n->fast_device ? report_text(r, "; its data is on %s, and its fast device is %s", n->device, n->fast_device)
                           : report_text(r, " on %s", n->device);
}

static const char *or_dash(const char *text)
{
    return *text ? cli_printable(text) : "-";
}

/* Prints a line for each disk below the node's data directory, or below its fast device. */
static void print_device(const struct status_node *n, bool fast, int width)
{
    static const char *const verdicts[] = {[SMART_UNKNOWN] = "-", [SMART_PASSED] = "passed", [SMART_FAILING] = "FAILING",
                                           [SMART_TEMPERATURE] = "HOT/COLD"};
    int indent = printf("  %-4u %-5s %-*s ", n->node, fast ? "fast" : "data", width, or_dash(fast ? n->fast_device : n->device));
    bool first = true;

    STATUS_FOREACH(k, n->disks) {
        if (k->fast != fast)
            continue;
        printf("%*s%-14s %-8s %s", first ? 0 : indent, "", or_dash(k->device), verdicts[k->smart], or_dash(k->model));
        if (*k->serial)
            printf(" (%s)", cli_printable(k->serial));
        putchar('\n');
        first = false;
    }
    if (first)
        printf("%-14s %-8s -\n", "-", "-");
}

void report_print_devices(const struct meta_status *leader)
{
    bool any = false;
    int width = 14;

    STATUS_FOREACH(n, leader->nodes) {
        any = any || *n->device || *n->fast_device;
        width = report_widen(report_widen(width, n->device), n->fast_device);
    }
    if (!any)
        return;
    printf("\nDevices\n  %-4s %-5s %-*s %-14s %-8s MODEL\n", "NODE", "USE", width, "DEVICE", "DISK", "SMART");
    STATUS_FOREACH(n, leader->nodes) {
        print_device(n, false, width);
        if (*n->fast_device)
            print_device(n, true, width);
    }
}
