/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet class get. The class that a file should have comes through the mount, so that needs no key. Only the storage nodes know the class
 * that its data really has, and the command says so if it cannot ask them.
 */
#include <libgen.h>
#include <stdio.h>
#include <sys/stat.h>

#include "admin/report.h"
#include "cli/cluster/cmd_class.h"
#include "cli/cluster/data.h"
#include "cli/tercet.h"
#include "control/mount_request.h"

enum { CHUNKS_MAX = 4096 }; /* keeps the command quick */

struct survey {
    struct replica_walk walk;
    bool unanswered;
};

static void on_chunk(struct replica_walk *w, const struct chunk_replicas *k)
{
    bool answered = false;

    for (unsigned i = 0; i < k->n; i++)
        answered = answered || k->versions[i].status == 0;
    if (!answered || (k->stubs->unreadable && !k->stubs->found.stripes.n))
        container_of(w, struct survey, walk)->unanswered = true;
}

/* A narrow stripe has fewer data fragments than its class, and is no less safe. */
static bool is_in_class(const struct stripe_view *st, const struct status_class *k)
{
    return k && strcmp(st->class, k->name) == 0 && st->m == k->m && st->k <= k->k;
}

static void add_once(json_t *list, json_t *item)
{
    const json_t *other;
    size_t i;

    json_array_foreach(list, i, other) {
        if (json_equal(other, item)) {
            json_decref(item);
            return;
        }
    }
    json_array_append_new(list, item);
}

/* Adds to @doc whatever part of the file is not stored as the class @name says. */
static void compare(const struct context *c, const struct replica_walk *w, const char *name, json_t *doc)
{
    const struct meta_status *leader = storage_query_leader(&w->d);
    const struct status_class *k = class_in_status(leader, name);
    const struct file_storage *sum = &w->storage;
    json_t *others = json_array();
    char bytes[16];

    if (sum->replicated_bytes && strcmp(name, CLASS_DEFAULT_NAME) != 0) {
        add_once(others, json_pack("{s:s,s:i,s:i}", "class", CLASS_DEFAULT_NAME, "k", 1, "m", (int)leader->n - 1));
        if (!c->json)
            printf("%s of its data is stored in the class default%s%s.\n", format_bytes(sum->replicated_bytes, bytes),
                   sum->waiting ? ": " : "", sum->waiting ? sum->waiting : "");
    }
    STATUS_FOREACH(st, sum->stripes) {
        const size_t before = json_array_size(others);

        if (!is_in_class(st, k))
            add_once(others, json_pack("{s:s,s:i,s:i}", "class", st->class, "k", (int)st->k, "m", (int)st->m));
        if (!c->json && json_array_size(others) > before)
            printf("Some of its data is stored in %s%s, as %u+%u.\n", *st->class ? "the class " : "a removed class", st->class, st->k,
                   st->m);
    }
    (void)fflush(stdout);
    if (!c->json && json_array_size(others) && strcmp(name, CLASS_DEFAULT_NAME) == 0)
        cli_note(c->cli, "that data does not return to the class default by itself; a copy made with cp --reflink=never is replicated");
    json_object_set_new(doc, "stored_otherwise", others);
}

/* Returns whether it has examined all the data. */
static bool survey_file(struct context *c, const char *path, const char *name, json_t *doc)
{
    struct survey s = {.walk = {.max = CHUNKS_MAX, .chunk = on_chunk}};
    bool complete;

    c->cli->cluster_path = path;
    if (context_connect(c, NEEDS_MAP) != 0)
        return false;
    if (!storage_query_leader(&c->query)->layouts.n) {
        json_object_set_new(doc, "stored_otherwise", json_array());
        return true;
    }
    if (tool_file_open(c, path, &s.walk.file) != 0)
        return false;
    s.walk.d = c->query;
    c->query = (struct storage_query){0};
    storage_query_probe(&s.walk.d, true);
    while (replica_walk_next(&s.walk))
        ;
    compare(c, &s.walk, name, doc);
    complete = !s.unanswered && s.walk.at >= s.walk.file.chunks;
    replica_walk_fini(&s.walk);
    return complete;
}

/* An older leader names no class, and indeed has only the default one. */
int class_run_get(struct context *c)
{
    const char *path = c->cli->args[0];
    char real[PATH_MAX], name[CLASS_NAME_MAX + 1] = CLASS_DEFAULT_NAME;
    struct snapshot_list_res res;
    struct stat st;
    bool inherited;
    json_t *doc;
    int fd, r;

    if (!realpath(path, real) || stat(real, &st) < 0)
        return cli_fail_on(c->cli, path, errno);
    fd = mount_dir_open(c->cli, S_ISDIR(st.st_mode) ? path : dirname(real), NULL);
    if (fd < 0)
        return CLI_FAILED;
    r = mount_request(fd, MSG_SNAPSHOT_LIST, &(struct snapshot_list_req){.has_ctx = true, .after = SNAPSHOT_LIST_SETTINGS}, &res);
    close_fd(&fd);
    if (r)
        return mount_report_error(c->cli, "storage classes", path, r);
    if (class_name_valid(res.settings.class_name))
        (void)snprintf(name, sizeof(name), "%.*s", (int)res.settings.class_name.n, res.settings.class_name.p);
    inherited = !S_ISDIR(st.st_mode) || !res.settings.own_class;
    doc = json_pack("{s:s,s:b}", "class", name, "inherited", inherited);
    if (!c->json)
        printf("%s%s\n", name, inherited ? " (inherited)" : "");
    (void)fflush(stdout);
    if (S_ISREG(st.st_mode)) {
        const bool complete = !st.st_size || survey_file(c, path, name, doc);

        json_object_set_new(doc, "data_checked", json_boolean(complete));
        if (!complete)
            cli_note(c->cli, "not all data of %s was checked, so some may be in another class; see `tercet locate`", cli_quote(path));
    }
    if (c->json)
        json_print(doc);
    else
        json_decref(doc);
    return 0;
}
