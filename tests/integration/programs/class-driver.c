/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends class requests without the checks of `tercet class`, and prints the classes and layouts of the leader's map (see classes.py).
 * The argument is a class_req as a JSON object. The output is a JSON document: the request's status, or the map's part without a request.
 */
#include <stdio.h>
#include <unistd.h>

#include "admin/query/leader.h"
#include "admin/query/storage_query.h"
#include "common/wire/messages/class_admin.h"

static json_t *nodes_json(const struct map *m, const uint64_t *stores, unsigned n)
{
    json_t *list = json_array();

    for (unsigned i = 0; i < n; i++) {
        const struct map_store *st = map_store(m, stores[i]);

        json_array_append_new(list, st ? json_integer(st->node) : json_null());
    }
    return list;
}

static json_t *layout_json(const struct map *m, const struct layout *l)
{
    json_t *groups = json_array();

    for (const struct map_pg *g = l->groups; g < l->groups + l->n_groups; g++)
        json_array_append_new(groups, json_pack("{s:I,s:o,s:o}", "epoch", (json_int_t)g->epoch, "holders", nodes_json(m, g->voters, g->n),
                                                "next", nodes_json(m, g->next, g->n_next)));
    return json_pack("{s:I,s:I,s:i,s:i,s:s,s:b,s:o}", "id", (json_int_t)l->id, "class", (json_int_t)l->class_id, "k", (int)l->shape.k, "m",
                     (int)l->shape.m, "disks", disk_kind_name(l->shape.disks), "closed", l->closed, "groups", groups);
}

static json_t *classes_json(const struct map *m)
{
    const struct classes none = {0}, *c = m->classes ? m->classes : &none;
    json_t *classes = json_object(), *layouts = json_array(), *nodes = json_array();

    for (const struct storage_class *k = c->items; k < c->items + c->n; k++)
        json_object_set_new(classes, k->name, json_pack("{s:I,s:I}", "id", (json_int_t)k->id, "after_s", (json_int_t)k->after_s));
    for (uint32_t i = 0; i < c->n_layouts; i++)
        json_array_append_new(layouts, layout_json(m, &c->layouts[i]));
    for (const struct map_store *st = m->stores; st < m->stores + m->n_stores; st++)
        json_array_append_new(nodes, json_pack("{s:i,s:s}", "node", (int)st->node, "kind", disk_kind_name(classes_kind_of(c, st->store))));
    return json_pack("{s:o,s:o,s:o,s:s,s:b}", "classes", classes, "layouts", layouts, "nodes", nodes, "default_disks",
                     disk_kind_name(c->default_disks), "paused", c->paused);
}

static json_t *dump(struct fiber *f, const struct tool_members *members)
{
    struct storage_query query;
    json_t *doc = storage_query_open(f, members, &query) ? classes_json(query.map) : NULL;

    storage_query_fini(&query);
    return doc;
}

static json_t *ask(struct fiber *f, struct tool_members *members, const char *text)
{
    json_t *doc = json_loads(text, 0, NULL);
    struct class_req req = {.has_shape = true};
    const char *name = "", *into = "";
    json_int_t after_s = 0, ino = 0;
    struct leader_reply reply;
    int r = json_unpack(doc, "{s:i,s?s,s?i,s?i,s?i,s?I,s?s,s?I!}", "op", &req.op, "name", &name, "k", &req.shape.k, "m", &req.shape.m,
                        "disks", &req.shape.disks, "after_s", &after_s, "into", &into, "ino", &ino);

    ASSERT(r == 0);
    req.name = wire_str_of(name);
    req.into = wire_str_of(into);
    req.after_s = (uint64_t)after_s;
    req.ino = (uint64_t)ino;
    r = leader_ask(f, members, &(struct leader_request){.type = MSG_CLASS, .body = &req}, &reply);
    leader_reply_fini(&reply);
    json_decref(doc);
    return json_string(tc_error_name(r));
}

int main(int argc, char **argv)
{
    struct cli cli = {.program = "class-driver", .synopsis = "[REQUEST]", .summary = "Change or show storage classes.", .config = true};
    struct tool_members members;
    struct fiber *f;
    json_t *doc;
    int status;

    log_setup(LOG_LEVEL_ERR, STDERR_FILENO);
    if (!cli_parse(&cli, argc, argv, &status) || !tool_members_open(&cli, NULL, &members, &status))
        return status;
    f = tool_loop_open();
    ASSERT(f);
    doc = cli.n_args ? ask(f, &members, cli.args[0]) : dump(f, &members);
    status = json_dumpf(doc, stdout, JSON_ENCODE_ANY) == 0 ? CLI_OK : cli_failed(&cli, "cannot get the cluster map");
    json_decref(doc);
    tool_loop_close(f);
    tool_members_fini(&members);
    return status;
}
