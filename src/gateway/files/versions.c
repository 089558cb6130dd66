/* SPDX-License-Identifier: Apache-2.0 */
/*
 * GET with ?versions: the different states of a file.
 *
 *   its directory ──► names of snapshots ... ──► the file in each of them ... ──► the trash ... ──► the file itself ──► JSON
 *
 * One question after the other: there are some dozens of snapshots, and a client has most of the answers after the first time.
 */
#include "gateway/files/versions.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/json_any.h"
#include "common/wire/schedule.h"
#include "gateway/files/operation.h"
#include "namespace/versions.h"

struct where {
    char *snapshot; /* the newest that has this version; NULL: none */
    json_t *all;    /* the names of all that have it, newest first */
    uint64_t id;    /* in the trash; 0: not there */
};

struct looking {
    struct operation op;
    struct path there; /* in the snapshot that is looked into */
    uint64_t dir;      /* referred to */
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
    json_decref(w->all);
    free(w);
}

static void merge(void *newer, void *older)
{
    struct where *w = newer, *was = older;

    if (!w->snapshot)
        w->snapshot = TAKE(was->snapshot);
    json_array_extend(w->all, was->all);
    drop(was);
}

static void looking_fini(void *state)
{
    struct looking *l = state;

    for (size_t i = 0; i < l->n; i++)
        drop(l->list[i].it);
    for (uint32_t i = 0; i < l->n_snapshots; i++)
        free(l->snapshots[i].name);
    free(l->list);
    free(l->snapshots);
    if (l->dir)
        tc_forget(l->op.f->client, l->dir, 1);
    path_fini(&l->there);
    wire_arena_fini(&l->arena);
}

static void add(struct looking *l, struct file_version one, const char *snapshot, uint64_t id)
{
    struct where *w = tc_calloc(1, sizeof(*w));

    w->snapshot = snapshot ? tc_strdup(snapshot) : NULL;
    w->all = snapshot ? json_pack("[o]", json_name(snapshot)) : json_array();
    w->id = id;
    one.it = w;
    l->list = tc_realloc(l->list, (l->n + 1) * sizeof(*l->list));
    l->list[l->n++] = one;
}

/* ---- the answer ---- */

static json_t *version_json(const struct looking *l, const struct file_version *one)
{
    const struct where *w = one->it;
    const char *where = one->at == VERSION_NOW ? "now" : w->snapshot ? "snapshot" : "trash";
    json_t *j = json_pack("{s:s, s:I, s:i}", "where", where, "size", (json_int_t)one->size, "same", (int)one->same);
    char text[32], *href;

    if (one->at != VERSION_NOW)
        json_object_set_new(j, "when", json_time(one->at));
    if (w->snapshot) {
        struct path p = version_path(&l->op.path, w->snapshot);

        href = path_href(&p, NULL, false);
        json_object_set_new(j, "snapshot", json_name(w->snapshot));
        json_object_set(j, "snapshots", w->all);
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
    char *path = path_text(&l->op.path);

    l->n = versions_fold(l->list, l->n, merge);
    for (size_t i = 0; i < l->n; i++)
        json_array_append_new(list, version_json(l, &l->list[i]));
    if (l->n)
        exchange_json(l->op.x, 200, json_pack("{s:o, s:O}", "path", json_name(path), "versions", list));
    else
        exchange_error(l->op.x, 404, "not_found", "list its directory with ?removed to see the trash",
                       "the file does not exist, and no snapshot contains it");
    json_decref(list);
    free(path);
}

/* ---- the questions, from the last to the first ---- */

static struct file_version version_of(const struct facts *it, uint64_t at)
{
    return (struct file_version){.at = at, .since = it->ctime, .size = it->size, .mtime = it->mtime, .ctime = it->ctime,
                                 .ino = ino_count(it->ino)};
}

static void on_now(struct walk *w, int status)
{
    struct looking *l = container_of(w, struct looking, op.walk);

    if (!operation_resume(&l->op, 0))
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

    if (!operation_resume(&l->op, 0))
        return;
    wire_arena_reset(&l->arena);
    if (status == 0 && wire_decode(slice_of(data, len), &trash_list_res_schema, &l->arena, &res) < 0)
        status = -TC_E_BAD_MESSAGE;
    for (uint32_t i = 0; status == 0 && i < res.items.n; i++) {
        const struct trash_item *it = &res.items.items[i];

        if (!S_ISDIR(it->mode))
            add(l, version_in_trash(it), NULL, it->id);
    }
    l->trash.after_id = res.after_id;
    if (status == 0 && !res.eof) {
        look_trash(l);
        return;
    }
    l->op.walk = (struct walk){.f = l->op.f, .names = l->op.path.names, .n = l->op.path.n, .done = on_now};
    walk_start(&l->op.walk, exchange_user(l->op.x));
}

static void look_trash(struct looking *l)
{
    l->op.call = tc_trash_list(l->op.f->client, &l->trash, on_trash, l);
}

static void look_into(struct looking *l);

static void on_looked(struct walk *w, int status)
{
    struct looking *l = container_of(w, struct looking, op.walk);

    if (!operation_resume(&l->op, 0))
        return;
    if (status == 0 && !S_ISDIR(w->facts.mode) && ino_is_view(w->facts.ino)) /* A stored .snapshots holds no versions. */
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
        l->trash = (struct trash_list_req){.dir = l->dir, .here = true, .name = wire_str_of(l->op.path.names[l->op.path.n - 1])};
        look_trash(l);
        return;
    }
    l->there = version_path(&l->op.path, l->snapshots[l->at].name);
    l->op.walk = (struct walk){.f = l->op.f, .names = l->there.names, .n = l->there.n, .done = on_looked};
    walk_start(&l->op.walk, exchange_user(l->op.x));
}

static void on_snapshots(void *arg, int status, const void *data, size_t len)
{
    struct looking *l = arg;
    struct snapshot_list_res res = {0};

    wire_arena_reset(&l->arena);
    if (status == 0 && wire_decode(slice_of(data, len), &snapshot_list_res_schema, &l->arena, &res) < 0)
        status = -TC_E_BAD_MESSAGE;
    if (!operation_resume(&l->op, status))
        return;
    l->snapshots = tc_realloc(l->snapshots, (l->n_snapshots + res.items.n + 1) * sizeof(*l->snapshots));
    for (uint32_t i = 0; i < res.items.n; i++) {
        const struct snapshot_item *it = &res.items.items[i];

        l->snapshots[l->n_snapshots++] = (struct snapshot_seen){tc_asprintf("%.*s", (int)it->name.n, it->name.p), it->made};
        l->after = it->k;
    }
    if (res.eof)
        look_into(l);
    else
        l->op.call = tc_snapshot_list(l->op.f->client, l->dir, l->after, on_snapshots, l);
}

static void on_dir(struct walk *w, int status)
{
    struct looking *l = container_of(w, struct looking, op.walk);

    status = walk_parent_status(w, status, l->op.path.names[l->op.path.n - 1]);
    if (!operation_resume(&l->op, status))
        return;
    l->dir = w->facts.ino;
    w->facts.ino = 0;
    l->op.call = tc_snapshot_list(l->op.f->client, l->dir, 0, on_snapshots, l);
}

void versions_list_start(struct files *f, struct exchange *x, struct path *p)
{
    static const struct operation_ops ops = {.exchange = {.over = operation_over}, .fini = looking_fini};
    struct looking *l = operation_new(sizeof *l, &ops, f, x, p);

    l->op.walk = (struct walk){.f = f, .names = l->op.path.names, .n = l->op.path.n - 1, .follow = true, .done = on_dir};
    walk_start(&l->op.walk, exchange_user(x));
}
