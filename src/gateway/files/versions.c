/* SPDX-License-Identifier: Apache-2.0 */
/*
 * GET with ?versions: the different states of a file.
 *
 *   its directory ──► names of snapshots ... ──► the file in each of them ... ──► the trash ... ──► the file itself ──► JSON
 *
 * One question after the other: there are some dozens of snapshots, and a client has most of the answers after the first time.
 */
#include "gateway/versions.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include "common/json_any.h"
#include "common/schedule.h"
#include "common/versions.h"

struct where {
    char *snapshot; /* NULL: not in one */
    uint64_t id;    /* in the trash; 0: not there */
};

struct looking {
    struct files *f;
    struct exchange *x; /* NULL: over */
    struct path path, there; /* there: in the snapshot that is looked into */
    struct walk dir, walk;
    struct tc_call *call;
    struct wire_arena arena;
    struct snapshot_seen {
        char *name;
        uint64_t made;
    } *snapshots;
    uint32_t n_snapshots, at, after;
    struct trash_list_req trash;
    struct file_version *list;
    size_t n;
};

struct path version_path(const struct path *p, const char *name)
{
    struct path there = path_copy(p);

    there.names = tc_realloc(there.names, (there.n + 2) * sizeof(char *));
    there.names[there.n + 1] = there.names[there.n - 1];
    there.names[there.n - 1] = tc_strdup(SNAPSHOTS_NAME);
    there.names[there.n] = tc_strdup(name);
    there.n += 2;
    return there;
}

static void drop(void *it)
{
    struct where *w = it;

    free(w->snapshot);
    free(w);
}

static void looking_free(struct looking *l)
{
    for (size_t i = 0; i < l->n; i++)
        drop(l->list[i].it);
    for (uint32_t i = 0; i < l->n_snapshots; i++)
        free(l->snapshots[i].name);
    free(l->list);
    free(l->snapshots);
    walk_drop(&l->dir);
    walk_drop(&l->walk);
    path_fini(&l->path);
    path_fini(&l->there);
    wire_arena_fini(&l->arena);
    l->f->n_ops--;
    free(l);
}

/* A call has ended. False: nobody waits for it any more, and the operation is gone. */
static bool goes_on(struct looking *l)
{
    l->call = NULL;
    if (l->x)
        return true;
    looking_free(l);
    return false;
}

static void on_over(void *op)
{
    struct looking *l = op;
    struct tc_call *call = l->call ? l->call : l->walk.call ? l->walk.call : l->dir.call;

    l->x = NULL;
    if (call)
        tc_client_cancel(l->f->client, call); /* its callback frees */
    else
        looking_free(l);
}

static void add(struct looking *l, struct file_version one, const char *snapshot, uint64_t id)
{
    struct where *w = tc_calloc(1, sizeof(*w));

    w->snapshot = snapshot ? tc_strdup(snapshot) : NULL;
    w->id = id;
    one.it = w;
    l->list = tc_realloc(l->list, (l->n + 1) * sizeof(*l->list));
    l->list[l->n++] = one;
}

/* ---- the answer ---- */

static json_t *version_json(const struct looking *l, const struct file_version *one)
{
    const struct where *w = one->it;
    json_t *j = json_pack("{s:s, s:I, s:i}", "where", w->snapshot ? "snapshot" : w->id ? "trash" : "now", "size", (json_int_t)one->size,
                          "same", (int)one->same);
    time_t t = (time_t)(one->at / NS_PER_S);
    char text[32], *href;
    struct tm tm;

    if (one->at != VERSION_NOW) {
        (void)strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%SZ", gmtime_r(&t, &tm));
        json_object_set_new(j, "when", json_string(text));
    }
    if (w->snapshot) {
        struct path p = version_path(&l->path, w->snapshot);

        href = path_href(&p, NULL, false);
        json_object_set_new(j, "snapshot", json_name(w->snapshot));
        json_object_set_new(j, "href", json_string(href));
        free(href);
        path_fini(&p);
    } else if (w->id) {
        snprintf(text, sizeof text, "%" PRIu64, w->id);
        json_object_set_new(j, "id", json_string(text));
    }
    return j;
}

static void answer(struct looking *l)
{
    json_t *list = json_array();
    char *path = path_text(&l->path);

    l->n = versions_fold(l->list, l->n, drop);
    for (size_t i = 0; i < l->n; i++)
        json_array_append_new(list, version_json(l, &l->list[i]));
    if (l->n)
        exchange_json(l->x, 200, json_pack("{s:o, s:O}", "path", json_name(path), "versions", list));
    else
        exchange_error(l->x, 404, "not_found", "GET its directory with ?removed", "there is no such file, neither now nor in a snapshot");
    json_decref(list);
    free(path);
}

/* ---- the questions, from the last to the first ---- */

static struct file_version version_of(const struct facts *it, uint64_t at)
{
    return (struct file_version){.at = at, .since = it->ctime, .size = it->size, .mtime = it->mtime, .ctime = it->ctime};
}

static void on_now(struct walk *w, int status)
{
    struct looking *l = container_of(w, struct looking, walk);

    if (!goes_on(l))
        return;
    if (status == 0 && !S_ISDIR(w->facts.mode))
        add(l, version_of(&w->facts, VERSION_NOW), NULL, 0);
    answer(l);
}

static void look_trash(struct looking *l);

static void on_trash(void *arg, int status, const void *data, size_t len)
{
    struct looking *l = arg;
    struct trash_list_res res = {0};

    if (!goes_on(l))
        return;
    wire_arena_reset(&l->arena);
    if (status == 0 && wire_decode(slice_of(data, len), &trash_list_res_schema, &l->arena, &res) < 0)
        status = -TC_E_BAD_MESSAGE;
    for (uint32_t i = 0; status == 0 && i < res.items.n; i++) {
        const struct trash_item *it = &res.items.items[i];

        if (!S_ISDIR(it->mode))
            add(l,
                (struct file_version){.at = it->removed, .since = MAX(it->mtime, it->btime), .size = it->bytes, .mtime = it->mtime},
                NULL, it->id);
    }
    l->trash.after_id = res.after_id;
    if (status == 0 && !res.eof) {
        look_trash(l);
        return;
    }
    l->walk = (struct walk){.f = l->f, .names = l->path.names, .n = l->path.n, .done = on_now};
    walk_start(&l->walk, exchange_user(l->x));
}

static void look_trash(struct looking *l)
{
    l->call = tc_trash_list(l->f->client, &l->trash, on_trash, l);
}

static void look_into(struct looking *l);

static void on_looked(struct walk *w, int status)
{
    struct looking *l = container_of(w, struct looking, walk);

    if (!goes_on(l))
        return;
    if (status == 0 && !S_ISDIR(w->facts.mode))
        add(l, version_of(&w->facts, l->snapshots[l->at].made), l->snapshots[l->at].name, 0);
    walk_drop(w);
    l->at++;
    look_into(l);
}

static void look_into(struct looking *l)
{
    path_fini(&l->there);
    l->there = (struct path){0};
    if (l->at == l->n_snapshots) {
        l->trash = (struct trash_list_req){.dir = l->dir.facts.ino, .here = true, .name = wire_str_of(l->path.names[l->path.n - 1])};
        look_trash(l);
        return;
    }
    l->there = version_path(&l->path, l->snapshots[l->at].name);
    l->walk = (struct walk){.f = l->f, .names = l->there.names, .n = l->there.n, .done = on_looked};
    walk_start(&l->walk, exchange_user(l->x));
}

static void on_snapshots(void *arg, int status, const void *data, size_t len)
{
    struct looking *l = arg;
    struct snapshot_list_res res = {0};

    if (!goes_on(l))
        return;
    wire_arena_reset(&l->arena);
    if (status == 0 && wire_decode(slice_of(data, len), &snapshot_list_res_schema, &l->arena, &res) < 0)
        status = -TC_E_BAD_MESSAGE;
    if (status < 0) {
        exchange_failed(l->x, status);
        return;
    }
    l->snapshots = tc_realloc(l->snapshots, (l->n_snapshots + res.items.n + 1) * sizeof(*l->snapshots));
    for (uint32_t i = 0; i < res.items.n; i++) {
        const struct snapshot_item *it = &res.items.items[i];

        l->snapshots[l->n_snapshots++] = (struct snapshot_seen){tc_asprintf("%.*s", (int)it->name.n, it->name.p), it->made};
        l->after = it->k;
    }
    if (res.eof)
        look_into(l);
    else
        l->call = tc_snapshot_list(l->f->client, l->dir.facts.ino, l->after, on_snapshots, l);
}

static void on_dir(struct walk *w, int status)
{
    struct looking *l = container_of(w, struct looking, dir);

    if (status == 0 && !S_ISDIR(w->facts.mode))
        status = -TC_E_NOTDIR;
    else if (status == 0 && is_own(&w->facts, l->path.names[l->path.n - 1]))
        status = -TC_E_ACCES;
    if (!goes_on(l))
        return;
    if (status < 0)
        exchange_failed(l->x, status);
    else
        l->call = tc_snapshot_list(l->f->client, w->facts.ino, 0, on_snapshots, l);
}

void versions_list_start(struct files *f, struct exchange *x, struct path *p)
{
    static const struct exchange_ops ops = {.over = on_over};
    struct looking *l = tc_calloc(1, sizeof(*l));

    *l = (struct looking){.f = f, .x = x, .path = *p};
    f->n_ops++;
    exchange_own(x, &ops, l);
    l->dir = (struct walk){.f = f, .names = l->path.names, .n = l->path.n - 1, .follow = true, .done = on_dir};
    walk_start(&l->dir, exchange_user(x));
}
