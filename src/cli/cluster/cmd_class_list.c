/* SPDX-License-Identifier: Apache-2.0 */
/* tercet class list, and the option --wait. Both only read the leader's status (PROTOCOL 23.16), so they can be interrupted at any time. */
#include <stdio.h>

#include "admin/class_outlook.h"
#include "cli/cluster/cmd_class.h"
#include "common/config/progress.h"

enum { POLL_MS = 500, PROGRESS_TEXT = 128 };

static const char *const wait_reasons[] = {
    [CLASS_WAIT_UNKNOWN] = "data waits for a reason that this version of the command does not know",
    [CLASS_WAIT_SCANNING] = "the storage nodes are still looking for data to move",
    [CLASS_WAIT_NODE_DOWN] = "a storage node is down, so its replicas have to wait; see `tercet status`",
    [CLASS_WAIT_HOLDER_DOWN] = "a storage node of this class is down; start it, or replace or drain it if it is lost",
    [CLASS_WAIT_HOLDERS_FULL] = "the disks of this class are full, or too full for a less efficient code; add disks or delete files",
    [CLASS_WAIT_TRANSITION] = "data waits for a rebuild or for rebalancing",
    [CLASS_WAIT_PAUSED] = "old fragments are kept until you run `tercet class resume`",
    [CLASS_WAIT_ERRORS] = "some moves have failed and will be retried; if this persists, see `tercet status` and the nodes' logs",
    [CLASS_WAIT_CROWDED] = "data stays where it is, because it would survive fewer failures than promised; see `tercet status`",
};

static const char *figure(bool known, uint64_t bytes, char out[16])
{
    return known ? format_bytes(bytes, out) : "-";
}

static const char *progress_text(const struct status_class *k, char out[PROGRESS_TEXT])
{
    const uint64_t left = k->pending + k->recoding, seconds = k->rate ? left / k->rate : 0;
    const uint64_t unit = seconds < 120 ? 1 : seconds < 7200 ? 60 : 3600;
    char bytes[16], rate[16], time[DURATION_TEXT];

    if (k->settled)
        return "waiting until the latest writes, renames and deletions have been counted";
    if (!left)
        return k->stalled ? "stalled" : "waiting for the storage nodes to check its stripes";
    if (k->stalled || !k->rate || k->waits & STATUS_BIT(CLASS_WAIT_HOLDER_DOWN))
        (void)snprintf(out, PROGRESS_TEXT, "%s to move%s", format_bytes(left, bytes), k->stalled ? ", stalled" : "");
    else
        (void)snprintf(out, PROGRESS_TEXT, "%s to move at %s/s, about %s remaining", format_bytes(left, bytes),
                       format_bytes(k->rate, rate), format_duration(seconds / unit + 1, unit * NS_PER_S, time));
    return out;
}

static void print_reasons(FILE *to, const struct status_class *k, unsigned waits)
{
    for (unsigned i = 0; i < ARRAY_SIZE(wait_reasons); i++) {
        if (waits & STATUS_BIT(i) && wait_reasons[i])
            (void)fprintf(to, "%s: %s.\n", k->name, wait_reasons[i]);
    }
}

static void print_not_idle(const struct status_class *k)
{
    char bytes[16], after[DURATION_TEXT];

    if (k->not_idle)
        printf("%s: %s will move once it has been idle for %s.\n", k->name, format_bytes(k->not_idle, bytes),
               format_duration(k->after_s, NS_PER_S, after));
}

/* Counts the nodes that still have replicas, although the default class is restricted to another kind of disk. */
static unsigned nodes_to_vacate(const struct meta_status *leader)
{
    unsigned count = 0;

    STATUS_FOREACH(n, leader->nodes)
        count += *leader->default_disks && strcmp(n->kind, leader->default_disks) != 0 && n->pgs > n->holder_groups;
    return count;
}

/* Returns false if nothing is left to move. *@told has the reasons for waiting that have been printed. */
static bool show_progress(const struct meta_status *leader, const char *name, uint64_t waited_ms, unsigned *told)
{
    const unsigned nodes = !name || strcmp(name, CLASS_DEFAULT_NAME) == 0 ? nodes_to_vacate(leader) : 0;
    char text[PROGRESS_TEXT];

    STATUS_FOREACH(k, leader->classes) {
        if (k->id == CLASS_DEFAULT || (name && strcmp(k->name, name) != 0) || (k->settled && k->lag_ms <= waited_ms))
            continue;
        if (k->waits & ~*told)
            progress_end();
        print_reasons(stderr, k, k->waits & ~*told);
        *told |= k->waits;
        progress_show("%s: %s%s", k->name, progress_text(k, text), k->waits & STATUS_BIT(CLASS_WAIT_SCANNING) ? " (still counting)" : "");
        return true;
    }
    if (nodes)
        progress_show("default: moving replicas away from %u storage node%s", nodes, plural(nodes));
    return nodes > 0;
}

int class_await(struct context *c, const char *name)
{
    unsigned told = STATUS_BIT(CLASS_WAIT_SCANNING);
    const struct status_class *k;
    const uint64_t began = env_now(c->f->env);
    uint64_t waited_ms = 0;
    int status;

    (void)fflush(stdout);
    while ((status = context_find_leader(c)) == 0 && show_progress(context_leader(c), name, waited_ms, &told)) {
        (void)fiber_sleep_ms(c->f, POLL_MS);
        waited_ms = (env_now(c->f->env) - began) / NS_PER_MS;
    }
    progress_end();
    if (status)
        cli_note(c->cli, "data continues to move when the cluster is back; follow it with `tercet class list --wait`");
    if (status || !name)
        return status;
    k = class_in_status(context_leader(c), name);
    if (!k && strcmp(name, CLASS_DEFAULT_NAME) != 0)
        return cli_fail(c->cli, FAIL_INCOMPLETE, "the class %s has been removed meanwhile; see `tercet class list`", name);
    if (!c->json)
        printf("No idle data is left to move.\n");
    if (!c->json && k)
        print_not_idle(k);
    return 0;
}

static void print_row(const struct status_class *k, int width)
{
    const bool replicas = k->id == CLASS_DEFAULT;
    char code[32], after[DURATION_TEXT], bytes[4][16];

    if (k->k == 1)
        (void)snprintf(code, sizeof(code), "%u replicas", 1 + k->m);
    else
        (void)snprintf(code, sizeof(code), "%u+%u", k->k, k->m);
    printf("%-*s  %-10s  %-5s  %-10s  %-8s %10s %10s %10s %10s\n", width, k->name, code, *k->disks ? k->disks : "any",
           replicas ? "-" : format_duration(k->after_s, NS_PER_S, after), k->compress ? "on" : "off",
           figure(k->has.logical, k->logical, bytes[0]), figure(k->has.stored, k->stored, bytes[1]),
           figure(k->has.pending || k->recoding, k->pending + k->recoding, bytes[2]), figure(k->has.free, k->free, bytes[3]));
}

static void print_notes(const struct meta_status *leader, const struct status_class *k)
{
    const int survived = class_machines_survived(leader, k->name);
    char text[PROGRESS_TEXT];

    if (survived > 0)
        printf("%s: its current placement survives the loss of %d machine%s.\n", k->name, survived, plural((unsigned)survived));
    else if (survived == 0)
        printf("%s: its current placement may not survive the loss of a machine; see `tercet status`.\n", k->name);
    if (k->has.stored && k->logical * leader->n > k->stored)
        printf("%s: saves %s of disk space compared with %u replicas.\n", k->name, format_bytes(k->logical * leader->n - k->stored, text),
               leader->n);
    if (k->k == 1 && !class_copies_help(leader, k->m, k->disks))
        printf("%s: " CLASS_MOVES_NO_REPLICAS ".\n", k->name);
    if (!k->settled)
        printf("%s: %s.\n", k->name, progress_text(k, text));
    print_not_idle(k);
    print_reasons(stdout, k, k->waits);
}

static void print_classes(const struct meta_status *leader)
{
    const unsigned nodes = nodes_to_vacate(leader);
    int width = 0;
    char bytes[16];

    STATUS_FOREACH(k, leader->classes)
        width = MAX(width, (int)strlen(k->name));
    if (leader->classes.n)
        printf("%-*s  CODE        DISKS  AFTER       COMPRESS    LOGICAL     STORED    PENDING       FREE\n", width, "CLASS");
    else
        printf("All data is in the class default, with %u replica%s on %s disks.\n", leader->n, plural(leader->n),
               *leader->default_disks ? leader->default_disks : "all");
    STATUS_FOREACH(k, leader->classes)
        print_row(k, width);
    STATUS_FOREACH(k, leader->classes) {
        if (k->id != CLASS_DEFAULT)
            print_notes(leader, k);
    }
    STATUS_FOREACH(l, leader->layouts) {
        if (!*l->name && l->stored)
            printf("A removed class still occupies %s. A new class takes that data over once enough nodes are up.\n",
                   format_bytes(l->stored, bytes));
    }
    if (nodes)
        printf("default: replicas have yet to leave %u storage node%s with another kind of disk.\n", nodes, plural(nodes));
    if (leader->deletions_paused)
        printf("The deletion of fragments is paused after a recovery; see `tercet class resume`.\n");
}

static json_t *classes_json(const struct meta_status *leader)
{
    json_t *classes = json_array(), *layouts = json_array();

    STATUS_FOREACH(k, leader->classes) {
        const int survived = class_machines_survived(leader, k->name);
        json_t *entry = json_copy(k->json);

        json_object_set_new(entry, "machine_losses_survived", survived < 0 ? json_null() : json_integer(survived));
        json_array_append_new(classes, entry);
    }
    STATUS_FOREACH(l, leader->layouts)
        json_array_append(layouts, l->json);
    return json_pack("{s:o,s:o,s:s,s:b}", "classes", classes, "layouts", layouts, "default_disks",
                     *leader->default_disks ? leader->default_disks : "any", "deletions_paused", leader->deletions_paused);
}

int class_run_list(struct context *c, const struct class_arguments *args)
{
    const int status = args->wait ? class_await(c, NULL) : context_find_leader(c);

    if (status == 0 && c->json)
        json_print(classes_json(context_leader(c)));
    else if (status == 0)
        print_classes(context_leader(c));
    return status;
}
