/* SPDX-License-Identifier: Apache-2.0 */
/* Implements history_walk.h with HISTORY_LIST. It reports the files of each page at once, and puts the directories on a stack. */
#include "admin/inspect/history_walk.h"

#include <sys/stat.h>

#include "admin/query/leader.h"
#include "common/wire/messages/history_list.h"

#define ANSWER_MS 3000 /* After this, the leader is searched for again. */

enum { SEEN_INODE = 1, SEEN_CONTENT, SEEN_DIR };

struct history_dir {
    struct history_dir *next;
    uint64_t ino;
    enum file_place place;
    bool versions; /* as in history_list_req */
    char *rest;    /* Only this path below the directory is wanted, unless it is empty. */
    char *path;
};

/* ---- asking the leader ---- */

/* The reply belongs to the fiber. */
static int ask(struct history_walk *w, const struct history_list_req *body, struct history_list_res *ret)
{
    struct storage_query *d = w->query;
    const struct rpc_request req = {.type = MSG_HISTORY_LIST, .cluster = d->tag, .body = body, .timeout_ms = ANSWER_MS, .once = true,
                                    .pool = &d->connections};
    struct leader_reply reply;
    struct rpc_answer *answer;
    int r = w->leader && !w->fatal ? rpc_ask_one(d->f, w->leader, &req, ret) : -TC_E_NOT_LEADER;

    if (w->fatal || r == 0 || r == -TC_E_NOENT)
        return w->fatal ? w->fatal : r;
    r = leader_ask(d->f, &d->members, &(struct leader_request){.type = MSG_HISTORY_LIST, .body = body}, &reply);
    free(w->leader);
    w->leader = reply.found.leader >= 0 ? tc_strdup(d->members.endpoints[reply.found.leader]) : NULL;
    if (!reply.answered || r == -TC_E_BAD_MESSAGE)
        r = w->fatal = reply.answered ? -TC_E_VERSION : r;
    answer = rpc_answer_new(d->f);
    *answer = reply.answer;
    reply.answer = (struct rpc_answer){0};
    leader_reply_fini(&reply);
    return r < 0 ? r : rpc_decode(answer, &history_list_res_schema, ret);
}

bool history_walk_is_gone(struct history_walk *w, uint64_t ino)
{
    const size_t mark = fiber_mark(w->query->f);
    struct history_list_res res;
    const int r = ask(w, &(struct history_list_req){.ino = ino, .at.part = HISTORY_END, .has_at = true}, &res);

    fiber_release(w->query->f, mark);
    return r == -TC_E_NOENT;
}

/* ---- files ---- */

bool history_walk_exclude(struct history_walk *w, uint64_t ino)
{
    return seen_add(&w->seen, SEEN_KEY(SEEN_INODE, ino));
}

/* This is the same for the views of a file that has not changed between their snapshots. */
static uint64_t content_key(const struct attr *a)
{
    uint64_t key = SEEN_KEY(SEEN_CONTENT, a->file, a->epoch, a->size);

    STATUS_FOREACH(h, a->horizons)
        key = SEEN_KEY(key, h->size, h->epoch);
    STATUS_FOREACH(b, a->bases)
        key = SEEN_KEY(key, b->file, b->below, b->epoch);
    return key;
}

static void visit_file(struct history_walk *w, const struct history_item *item, const char *path, enum file_place place)
{
    struct attr a = item->attr;
    const uint64_t key = place == PLACE_SNAPSHOT ? content_key(&a) : SEEN_KEY(SEEN_INODE, a.ino);
    struct found_file file = {.path = path, .place = place, .ino = a.ino, .version = place == PLACE_VERSION ? a.version : 0};

    if (seen_has(&w->seen, key) || (item->unchanged && seen_has(&w->seen, SEEN_KEY(SEEN_INODE, a.file))))
        return;
    if (a.flags & ATTR_HELD) /* A writer's synced data can lie beyond the size that the metadata has (PROTOCOL 3.6). */
        a.size = MAX(a.size, a.reach);
    file.data = data_file_of_attr(&a);
    file.data.size = item->attr.size;
    if (w->file(w, &file))
        (void)seen_add(&w->seen, key);
}

/* ---- directories ---- */

static void dir_push(struct history_dir **stack, struct history_dir dir, const char *path, const char *rest)
{
    dir.next = *stack;
    dir.path = tc_strdup(path);
    dir.rest = tc_strdup(rest);
    *stack = tc_malloc(sizeof dir);
    **stack = dir;
}

static void visit_item(struct history_walk *w, const struct history_dir *dir, const struct history_item *item)
{
    static const enum file_place places[] = {[HISTORY_TRASH] = PLACE_TRASH, [HISTORY_SNAPSHOTS] = PLACE_SNAPSHOT,
                                             [HISTORY_VERSIONS] = PLACE_VERSION};
    const bool is_snapshot = item->part == HISTORY_SNAPSHOTS;
    const enum file_place place = item->part == HISTORY_ENTRIES || item->part >= HISTORY_END ? dir->place : places[item->part];
    const char *rest = is_snapshot ? dir->rest : dir->rest + strcspn(dir->rest, "/");
    const size_t len = strlen(dir->path);
    char *path = tc_asprintf("%s%s%s%s%.*s%s", dir->path, len && dir->path[len - 1] == '/' ? "" : "/", is_snapshot ? w->snapdir : "",
                             is_snapshot ? "/" : "", (int)item->name.n, item->name.p, item->shadowed ? " (shadowed)" : "");

    rest += *rest == '/';
    if (S_ISDIR(item->attr.mode))
        dir_push(item->shadowed ? &w->shadowed : &w->due, (struct history_dir){.ino = item->attr.ino, .place = place}, path, rest);
    else if (!*rest)
        visit_file(w, item, path, place);
    free(path);
}

static void dir_list(struct history_walk *w, const struct history_dir *dir)
{
    struct fiber *f = w->query->f;
    struct history_list_req req = {.ino = dir->ino, .at.part = dir->place == PLACE_LIVE ? HISTORY_TRASH : HISTORY_ENTRIES, .has_at = true,
                                   .name = {dir->rest, (uint32_t)strcspn(dir->rest, "/")}, .versions = dir->versions};
    const size_t mark = fiber_mark(f);
    char *key = NULL;
    int r = 0;

    for (; r == 0 && req.at.part < HISTORY_END; fiber_release(f, mark)) {
        struct history_list_res page = {0};

        r = ask(w, &req, &page);
        for (uint32_t i = 0; r == 0 && i < page.items.n; i++)
            visit_item(w, dir, &page.items.items[i]);
        free(key);
        req.at = page.next;
        req.at.key.p = key = tc_malloc(page.next.key.n + 1);
        if (page.next.key.n)
            memcpy(key, page.next.key.p, page.next.key.n);
    }
    free(key);
    if (r < 0 && r != -TC_E_NOENT)
        w->failed(w, dir->path, r);
}

static void walk_due(struct history_walk *w)
{
    while (w->due) {
        struct history_dir *dir = w->due;

        w->due = dir->next;
        if (!w->fatal && seen_add(&w->seen, SEEN_KEY(SEEN_DIR, dir->ino, strlen(dir->rest))))
            dir_list(w, dir);
        free(dir->rest);
        free(dir->path);
        free(dir);
    }
}

void history_walk_dir(struct history_walk *w, uint64_t dir, const char *path, bool is_top)
{
    dir_push(&w->due, (struct history_dir){.ino = dir, .versions = is_top}, path, "");
    walk_due(w);
}

void history_walk_path(struct history_walk *w, uint64_t dir, const char *path, const char *rest)
{
    ASSERT(*rest);
    dir_push(&w->due, (struct history_dir){.ino = dir, .versions = !strchr(rest, '/')}, path, rest);
    walk_due(w);
}

void history_walk_shadowed(struct history_walk *w)
{
    w->due = w->shadowed;
    w->shadowed = NULL;
    walk_due(w);
}

void history_walk_fini(struct history_walk *w)
{
    ASSERT(!w->due && !w->shadowed);
    seen_clear(&w->seen);
    free(w->leader);
}
