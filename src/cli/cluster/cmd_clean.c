/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet clean [node N | member N]: damaged files that daemons put aside. Shown for all; removed where it is said.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cli/cluster/data.h"

#define DAEMONS_MAX 1024
#define POLL_US 250000
#define POLLS_MAX 2400 /* ten minutes */

struct clean {
    struct context *d;
    struct {
        const char *kind, *endpoint;
        uint64_t id, store;
    } who[DAEMONS_MAX];
    unsigned n;
};

static void add(struct clean *c, const char *kind, uint64_t id, uint64_t store, const char *endpoint)
{
    if (c->n < DAEMONS_MAX) {
        c->who[c->n].kind = kind;
        c->who[c->n].id = id;
        c->who[c->n].store = store;
        c->who[c->n++].endpoint = endpoint;
    }
}

static void add_all(struct clean *c)
{
    const json_t *s;
    size_t i;

    for (unsigned m = 0; m < c->d->query.members.n; m++) {
        if (!storage_query_meta_silent(&c->d->query, c->d->query.members.ids[m]))
            add(c, "member", c->d->query.members.ids[m], 0, c->d->query.members.endpoints[m]);
    }
    json_array_foreach(json_object_get(storage_query_leader(&c->d->query), "stores"), i, s)
    {
        const struct map_store *store = map_store(c->d->query.map, node_store_id(s)); /* the status is replaced when it is asked for again */

        if (store && strcmp(json_text(s, "state", ""), "up") == 0)
            add(c, "node", json_u64(s, "node", 0), store->store, store->endpoint);
    }
}

/* NULL: it does not answer. */
static json_t *ask(struct clean *c, unsigned at, uint32_t action)
{
    struct scrub_req req = {.action = action};
    json_t *doc = NULL;
    int status;

    tool_scrub_ask(c->d, &c->who[at].endpoint, &c->who[at].store, 1, &req, DATA_TIMEOUT_MS, &doc, &status);
    return doc;
}

static const char *label(const struct clean *c, unsigned at)
{
    return strcmp(c->who[at].kind, "member") == 0 ? "metadata server" : "storage node";
}

static int show(struct clean *c)
{
    json_t *list = json_array();
    bool none = true;
    int status = 0;

    for (unsigned i = 0; i < c->n; i++) {
        json_t *doc = ask(c, i, SCRUB_REPORT);
        uint64_t n = json_u64(doc, "aside", 0), bytes = json_u64(doc, "aside_bytes", 0);
        char text[16];

        status = doc ? status : 1;
        none = none && doc && n == 0;
        if (c->d->json)
            json_array_append_new(list, json_pack("{s:s, s:I, s:b, s:I, s:I}", "kind", c->who[i].kind, "id",
                                                  (json_int_t)c->who[i].id, "answers", doc != NULL, "aside", (json_int_t)n,
                                                  "bytes", (json_int_t)bytes));
        else if (!doc)
            printf("%s %" PRIu64 " does not respond\n", label(c, i), c->who[i].id);
        else if (n)
            printf("%s %" PRIu64 " has quarantined %s of corrupt files (directories: %" PRIu64 "); to delete them, run `tercet clean %s "
                   "%" PRIu64 "`\n",
                   label(c, i), c->who[i].id, format_bytes(bytes, text), n, c->who[i].kind, c->who[i].id);
        json_decref(doc);
    }
    if (c->d->json)
        json_print(json_incref(list));
    else if (none)
        printf("There are no quarantined files.\n");
    json_decref(list);
    return status;
}

/* It is removed in the background there; watch until nothing is left. */
static int clean(struct clean *c, unsigned at)
{
    json_t *doc = ask(c, at, SCRUB_CLEAN);
    int status = 1;

    for (unsigned i = 0; doc && i < POLLS_MAX && json_is_true(json_object_get(doc, "cleaning")); i++) {
        json_decref(doc);
        usleep(POLL_US);
        doc = ask(c, at, SCRUB_REPORT);
    }
    if (!doc)
        (void)cli_fail(c->d->cli, FAIL_UNREACHABLE, "%s %" PRIu64 " does not respond", label(c, at), c->who[at].id);
    else if (json_u64(doc, "aside", 0))
        (void)cli_failed(c->d->cli, "%s %" PRIu64 " could not delete all of its quarantined files; see its log",
                         label(c, at), c->who[at].id);
    else
        status = 0;
    json_decref(doc);
    return status;
}

static int run(struct context *context)
{
    struct clean c = {.d = context};
    const char *kind = context->daemon.storage ? "node" : "member";

    tool_stores_probe(context, false);
    add_all(&c);
    if (!context->daemon.id)
        return show(&c);
    for (unsigned at = 0; at < c.n; at++) {
        if (strcmp(c.who[at].kind, kind) == 0 && c.who[at].id == context->daemon.id)
            return clean(&c, at);
    }
    return cli_fail(context->cli, FAIL_NOT_FOUND, "%s %" PRIu32 " is not running or does not exist", kind, context->daemon.id);
}

const struct family clean_command = {
    .name = "clean",
    .brief = "list and delete quarantined corrupt files",
    .summary = "List the corrupt files that daemons have quarantined, or delete those of one storage node or metadata server.\n"
               "Delete them only when the cluster is healthy: until then, they may hold the last replica of some data.",
    .examples = "tercet clean                            # list quarantined files\n"
                "tercet clean node 2                     # delete those of storage node 2",
    .commands = ONE_ROW(.args = "[DAEMON]", .needs = NEEDS_MAP, .changes = true, .run = run),
};
