/* SPDX-License-Identifier: Apache-2.0 */
/* Implements trash.h with requests through the mount, because the `tercet` command cannot check anything between listing and dropping. */
#include "csi/controller/trash.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/error.h"
#include "common/base/log.h"
#include "common/wire/schema.h"
#include "csi/controller/tree.h"
#include "csi/message.h"

#define PAGE_ITEMS 96U /* Fewer fit into a reply if their names are long. */
#define DROP_ITEMS 64U /* A request is one log entry, in which the servers check each item's directory. */

struct item {
    uint64_t dir, id;
    uint64_t holder;            /* the inode of a deleted directory that can have items of its own, or 0 */
    struct trash_amount amount; /* what a restore would bring back, which omits the previous versions in a directory */
};

/* The cluster's limit of 10 million items bounds this. */
struct items {
    struct item *all;
    size_t n;
};

/* Returns 0, or -1 with errno set. The lists in @out are valid until the next request. */
static int ask(int dir, uint16_t type, const void *request, void *out)
{
    int r = message_send(dir, type, request, out);

    if (r < 0)
        errno = r == -E2BIG ? E2BIG : abs(tc_error_to_errno(r));
    return r < 0 ? -1 : 0;
}

static int open_directory(const char *path)
{
    return open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
}

/* Closes @dir unless it is negative, and explains errno unless the work is @done. */
static int finish(struct call *call, int dir, bool done, const char *action, const char *path)
{
    int r = done ? 0 : tree_failed(call, action, path);

    if (dir >= 0)
        (void)close(dir);
    return r;
}

int trash_default_off(struct call *call)
{
    const struct trash_list_req look = {.has_ctx = true, .here = true, .max = 1};
    struct trash_list_res now = {0};
    struct stat st;
    int dir = open_directory("volumes");
    bool done = dir >= 0 && fstat(dir, &st) == 0 && ask(dir, MSG_TRASH_LIST, &look, &now) == 0;

    if (done && now.keep && now.from != st.st_ino) {
        LOG_INFO("csi", "turning off the trash that volumes inherit; to keep it, run tercet trash keep on this directory",
                 "path=%s/volumes inherited_seconds=%" PRIu64, driver.root, now.keep);
        done = ask(dir, MSG_TRASH, &(struct trash_req){.has_ctx = true, .op = TRASH_KEEP}, &(struct trash_res){0}) == 0;
    }
    return finish(call, dir, done, "turn off the trash of", "volumes");
}

static int newest_first(const void *a, const void *b)
{
    const struct item *x = a, *y = b;

    return (x->id < y->id) - (x->id > y->id);
}

/* A listing can repeat items after a failover (PROTOCOL 14.8). */
static void items_sort_unique(struct items *l)
{
    size_t n = 0;

    if (l->n)
        qsort(l->all, l->n, sizeof *l->all, newest_first);
    for (size_t i = 0; i < l->n; i++) {
        if (n == 0 || l->all[i].id != l->all[n - 1].id)
            l->all[n++] = l->all[i];
    }
    l->n = n;
}

/* Appends the items of the deleted directory @holder, or if that is 0, those in and below @dir. */
static bool items_append(int dir, uint64_t holder, struct items *out)
{
    struct trash_list_req req = {.has_ctx = true, .dir = holder, .here = holder != 0, .max = PAGE_ITEMS};
    struct trash_list_res page = {0};

    while (!page.eof) {
        if (ask(dir, MSG_TRASH_LIST, &req, &page) < 0) {
            if (errno != E2BIG || req.max == 1)
                return false;
            req.max /= 2;
            continue;
        }
        out->all = tc_realloc(out->all, (out->n + page.items.n + 1) * sizeof *out->all);
        for (uint32_t i = 0; i < page.items.n; i++) {
            const struct trash_item *it = &page.items.items[i];

            out->all[out->n++] = (struct item){it->dir, it->id, S_ISDIR(it->mode) && !it->whole ? it->ino : 0,
                                               {it->bytes, S_ISDIR(it->mode) ? it->files : 1}};
        }
        req.after = page.after;
        req.after_id = page.after_id;
    }
    return true;
}

static bool items_read(int dir, struct items *out)
{
    if (!items_append(dir, 0, out))
        return false;
    items_sort_unique(out);
    return true;
}

static bool has_room(const struct trash_amount *room)
{
    return room->bytes && room->files;
}

/* Subtracts all that @top occupies from @room, until that is used up. A directory counts as a file, as it does for a quota. */
static bool item_subtract(int dir, struct item top, struct trash_amount *room)
{
    struct items stack = {tc_malloc(sizeof top), 1};
    bool listed = true;

    stack.all[0] = top;
    while (listed && stack.n && has_room(room)) {
        const struct item it = stack.all[--stack.n];

        room->bytes -= it.holder ? 0 : MIN(room->bytes, it.amount.bytes);
        room->files -= it.holder ? 1 : MIN(room->files, it.amount.files);
        listed = !it.holder || items_append(dir, it.holder, &stack) || errno == ENOENT; /* It may have expired meanwhile. */
    }
    free(stack.all);
    return listed;
}

/* The oldest go first, so that an interruption leaves no version of a file without the newer ones. */
static bool items_drop(int dir, const struct items *l, size_t kept)
{
    for (size_t left = l->n; left > kept;) {
        uint64_t pairs[2 * DROP_ITEMS];
        struct trash_req req = {.has_ctx = true, .op = TRASH_DROP, .drop = {pairs, 0}};

        for (; left > kept && req.drop.n < ARRAY_SIZE(pairs); left--) {
            pairs[req.drop.n++] = l->all[left - 1].dir;
            pairs[req.drop.n++] = l->all[left - 1].id;
        }
        if (ask(dir, MSG_TRASH, &req, &(struct trash_res){0}) < 0)
            return false;
    }
    return true;
}

int trash_measure(struct call *call, const char *path, struct trash_amount *out)
{
    struct items l = {0};
    int dir = open_directory(path), r = finish(call, dir, dir >= 0 && items_read(dir, &l), "list the trash of", path);

    *out = (struct trash_amount){0};
    for (size_t i = 0; i < l.n; i++) {
        out->bytes += l.all[i].amount.bytes;
        out->files += l.all[i].amount.files;
    }
    free(l.all);
    return r;
}

static bool is_still_at(int dir, const char *path)
{
    struct stat opened, named;

    if (fstat(dir, &opened) < 0 || lstat(path, &named) < 0)
        return false;
    errno = ESTALE;
    return opened.st_ino == named.st_ino;
}

int trash_trim(struct call *call, const char *path, struct trash_amount keep)
{
    struct items l = {0};
    int dir = open_directory(path), r;
    bool listed = dir >= 0 && items_read(dir, &l) && is_still_at(dir, path);
    size_t kept = 0;

    while (listed && kept < l.n && has_room(&keep))
        listed = item_subtract(dir, l.all[kept++], &keep);
    r = finish(call, dir, listed && items_drop(dir, &l, kept), "reduce the trash of", path);
    if (r == 0 && kept < l.n)
        LOG_INFO("csi", "dropped the oldest items of a volume's trash", "path=%s dropped=%zu kept=%zu", path, l.n - kept, kept);
    free(l.all);
    return r;
}
