/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements device_pair.h. Each arrow follows a durable step, and a crash may come anywhere:
 *
 *   renewal:  the fast half accepts both tokens ─► the identity has the new one ─► the fast half accepts only that
 *   move:     the identity names the target as a leftover ─► copy ─► the identity names it as the home, and the source as a leftover
 *             ─► renewal ─► the leftover is deleted ─► the identity forgets it
 */
#include "datadir/device_pair.h"

#include <inttypes.h>
#include <stdio.h>

#include "common/base/le.h"
#include "common/base/log.h"
#include "common/store/space_reserve.h"
#include "datadir/file_names.h"

#define HALF_PREFIX "store-"
#define COPY_BYTES (1u << 20)

static const char *const parts[] = {"journal", "kv"};

/* ---- places ---- */

static struct vfs *place_vfs(const struct device_pair *h, const char *place)
{
    return *place ? h->fast_vfs : h->data_vfs;
}

/* The directory that contains the parts. The caller frees it. */
static char *place_dir(const struct device_pair *h, const char *place)
{
    return *place ? tc_asprintf("%s/" HALF_PREFIX "%016" PRIx64, place, h->id.store) : tc_strdup(h->dir);
}

static char *part_dir(const struct device_pair *h, const char *place, const char *part)
{
    char *dir = place_dir(h, place), *path = tc_asprintf("%s/%s", dir, part);

    free(dir);
    return path;
}

static struct place_name place_named(const char *place)
{
    struct place_name name = {0};

    ASSERT(strlen(place) < sizeof name.dir);
    memcpy(name.dir, place, strlen(place));
    return name;
}

uint64_t device_pair_bytes(const struct device_pair *h)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < ARRAY_SIZE(parts); i++) {
        char *dir = part_dir(h, h->id.home.dir, parts[i]);

        bytes += vfs_tree_bytes(place_vfs(h, h->id.home.dir), dir);
        free(dir);
    }
    return bytes;
}

/* ---- the pair file ---- */

#define PAIR_NAME "pair"
enum { PAIR_VERSION = 1, PAIR_BYTES = 64 };

struct pair {
    uint64_t store, node, counter, token, old_token;
    uint8_t cluster[16];
};

/* It lies among the journal's segments, so that whoever restores an old journal restores its token too. */
static void pair_file_init(struct durable *file, struct vfs *vfs, const char *half)
{
    char *dir = tc_asprintf("%s/journal", half);

    durable_init(file, vfs, dir, PAIR_NAME);
    free(dir);
}

static int pair_peek(struct vfs *vfs, const char *half, struct pair *ret)
{
    struct durable file;
    struct buf *b = NULL;
    int r;

    pair_file_init(&file, vfs, half);
    r = durable_peek(&file, &b);
    if (r == 0)
        r = b->len < PAIR_BYTES ? -TC_E_DAMAGED : get64(b->data) > PAIR_VERSION ? -TC_E_VERSION : 0;
    if (r == 0) {
        *ret = (struct pair){.store = get64(b->data + 8), .node = get64(b->data + 16), .counter = get64(b->data + 24),
                             .token = get64(b->data + 32), .old_token = get64(b->data + 40)};
        memcpy(ret->cluster, b->data + 48, sizeof ret->cluster);
    }
    buf_unref(b);
    durable_fini(&file);
    return r;
}

static int pair_save(struct durable *file, const struct identity *id, uint64_t old_token)
{
    const uint64_t numbers[] = {PAIR_VERSION, id->store, id->node, id->counter, id->token, old_token};
    uint8_t bytes[PAIR_BYTES];

    for (size_t i = 0; i < ARRAY_SIZE(numbers); i++)
        put64(bytes + 8 * i, numbers[i]);
    memcpy(bytes + sizeof numbers, id->cluster, sizeof id->cluster);
    return durable_save(file, slice_of(bytes, sizeof bytes));
}

int device_pair_save(struct device_pair *h)
{
    uint64_t old_token = h->id.token;
    struct durable file;
    struct buf *b = NULL;
    int r;

    if (!h->half)
        return identity_save(h->file, &h->id);
    h->id.counter++;
    h->id.token = h->next_token++;
    pair_file_init(&file, h->half_vfs, h->half);
    r = durable_load(&file, &b);
    if (r == 0)
        r = pair_save(&file, &h->id, old_token);
    if (r == 0)
        r = identity_save(h->file, &h->id);
    if (r == 0)
        r = pair_save(&file, &h->id, h->id.token);
    buf_unref(b);
    durable_fini(&file);
    return r == -TC_E_DAMAGED ? -TC_E_IO : r; /* DAMAGED would quarantine the data half. */
}

/* ---- matching ---- */

enum verdict { MATCHES, MISSING, UNREADABLE, FOREIGN, OLDER, NEWER };

static enum verdict judge(const struct device_pair *h, const char *place)
{
    struct pair p;
    char *half;
    int r;

    if (!*place)
        return MISSING;
    half = place_dir(h, place);
    r = pair_peek(h->fast_vfs, half, &p);
    free(half);
    if (r != 0)
        return r == -TC_E_NOENT ? MISSING : UNREADABLE;
    if (p.store != h->id.store)
        return FOREIGN;
    if (p.token == h->id.token || p.old_token == h->id.token)
        return MATCHES;
    return p.counter > h->id.counter ? NEWER : OLDER;
}

bool device_pair_displaced(const struct device_pair *h)
{
    enum verdict v = h->half ? judge(h, h->id.home.dir) : MATCHES;

    return v != MATCHES && v != UNREADABLE;
}

/* The device may have been mounted elsewhere. A node that was never admitted has nothing to lose, and starts over without its half. */
static const char *find_home(const struct device_pair *h, const char *wanted)
{
    const char *home = h->id.home.dir;
    enum verdict v = judge(h, home);

    if (!*home || v == MATCHES)
        return home;
    if (judge(h, wanted) == MATCHES)
        return wanted;
    return v == MISSING && h->id.start == 0 ? "" : home;
}

static bool lacks_index(const struct device_pair *h, const char *place)
{
    char *half = place_dir(h, place);
    bool lacks = h->id.start > 0 && vfs_has_name(h->fast_vfs, half, "kv") == 0 &&
                 vfs_has_name(h->fast_vfs, half, INDEX_SALVAGE_DIR) == 0;

    free(half);
    return lacks;
}

static char *explain(const struct device_pair *h, const char *place, enum verdict v)
{
    static const char *const texts[] = {
        [MISSING] = "are missing. Mount the fast device",
        [UNREADABLE] = "cannot be read. Check the fast device",
        [FOREIGN] = "belong to another storage node. Mount this node's fast device",
        [OLDER] = "are older than the data directory. Mount the fast device that was in use last",
        [NEWER] = "are newer than the data directory. Mount the data disk that was in use last",
    };
    char *half = place_dir(h, place), *text = tc_asprintf("the journal and index in %s %s", half, texts[v]);

    free(half);
    return text;
}

char *device_pair_problem(const struct device_pair *h, const char *wanted)
{
    const char *home = find_home(h, wanted), *overwritten[] = {wanted, h->id.has_leftover ? h->id.leftover.dir : ""};
    enum verdict v;

    for (size_t i = 0; i < ARRAY_SIZE(overwritten); i++) {
        v = judge(h, overwritten[i]);
        if (v == NEWER || v == FOREIGN)
            return explain(h, overwritten[i], v);
    }
    if (!*home)
        return NULL;
    v = judge(h, home);
    if (v == MATCHES && lacks_index(h, home))
        v = MISSING;
    return v == MATCHES ? NULL : explain(h, home, v);
}

/* ---- opening ---- */

static int place_clear(const struct device_pair *h, const char *place)
{
    struct vfs *vfs = place_vfs(h, place);
    const char *parent = *place ? place : h->dir;
    int r = 0;

    for (size_t i = 0; i < (*place ? 1 : ARRAY_SIZE(parts)) && r == 0; i++) {
        char *dir = *place ? place_dir(h, place) : part_dir(h, place, parts[i]);

        r = vfs_tree_remove(vfs, dir);
        free(dir);
    }
    return r == 0 ? vfs_sync_dir(vfs, parent) : r;
}

/* A device that is no longer needed must not keep the node from starting, so a failure to delete waits for the next start. */
static int drop_leftover(struct device_pair *h)
{
    const char *place = h->id.leftover.dir;
    int r;

    if (!h->id.has_leftover)
        return 0;
    r = judge(h, place) == MATCHES ? 0 : place_clear(h, place); /* It matches if the home has since been mounted there. */
    if (r < 0 && r != -TC_E_NOENT) {
        LOG_WARN("storage", "cannot delete an unused copy of the journal and index", "dir=%s store=%016" PRIx64 " err=%s",
                 *place ? place : h->dir, h->id.store, tc_error_name(r));
        return 0;
    }
    h->id.has_leftover = false;
    h->id.leftover = place_named("");
    return identity_save(h->file, &h->id);
}

static int half_lock(struct vfs *vfs, const char *half, struct vfs_file **ret_lock)
{
    char *path = tc_asprintf("%s/lock", half);
    int r = vfs_lock(vfs, path, ret_lock);

    free(path);
    return r;
}

void device_pair_close(struct device_pair *h)
{
    vfs_close(TAKE(h->lock));
    if (h->half_vfs != h->fast_vfs)
        space_reserve_free(h->half_vfs);
    h->half_vfs = NULL;
    free(TAKE(h->half));
}

static int use_home(struct device_pair *h)
{
    int r = 0;

    device_pair_close(h);
    if (h->id.home.dir[0]) {
        h->half = place_dir(h, h->id.home.dir);
        h->half_vfs = h->data_vfs->ops->make_room ? space_reserve_new(h->fast_vfs, h->half) : h->fast_vfs;
        r = half_lock(h->fast_vfs, h->half, &h->lock);
        if (r == 0)
            r = device_pair_save(h);
    }
    return r == 0 ? drop_leftover(h) : r;
}

int device_pair_open(struct device_pair *h, const char *wanted)
{
    h->id.home = place_named(find_home(h, wanted));
    return use_home(h);
}

/* ---- moving ---- */

struct copy {
    struct vfs *from_vfs, *to_vfs;
    char *from, *to;
};

/* The source is deleted after the move, so both files are read from their devices once more. Returns IO if they differ. */
static int compare_files(struct vfs_file *source, struct vfs_file *copy)
{
    uint8_t *expected = tc_malloc(COPY_BYTES), *found = tc_malloc(COPY_BYTES);
    int64_t n = COPY_BYTES;
    int r = 0;

    vfs_uncache(source);
    vfs_uncache(copy);
    for (uint64_t at = 0; r == 0 && n == COPY_BYTES; at += COPY_BYTES) {
        n = vfs_pread(source, expected, COPY_BYTES, at);
        if (n < 0 || vfs_pread(copy, found, COPY_BYTES, at) != n || memcmp(expected, found, (size_t)n) != 0)
            r = -TC_E_IO;
    }
    free(expected);
    free(found);
    return r;
}

static int copy_file(const struct copy *c, const char *name)
{
    char *from = tc_asprintf("%s/%s", c->from, name), *to = tc_asprintf("%s/%s", c->to, name);
    struct vfs_file *in = NULL, *out = NULL;
    uint8_t *piece = tc_malloc(COPY_BYTES);
    int64_t n = COPY_BYTES;
    int r = vfs_open(c->from_vfs, from, VFS_RDONLY, &in);

    if (r == 0)
        r = vfs_open(c->to_vfs, to, VFS_RDWR | VFS_CREATE | VFS_EXCL | VFS_GROWS, &out);
    for (uint64_t at = 0; r == 0 && n == COPY_BYTES; at += COPY_BYTES) {
        n = vfs_pread(in, piece, COPY_BYTES, at);
        r = n > 0 ? vfs_pwrite(out, piece, (size_t)n, at) : (int)n;
    }
    if (r == 0)
        r = vfs_sync(out);
    if (r == 0)
        r = compare_files(in, out);
    vfs_close(in);
    vfs_close(out);
    free(piece);
    free(from);
    free(to);
    return r;
}

static int copy_part(const struct device_pair *h, const char *target, const char *part)
{
    const char *home = h->id.home.dir;
    struct copy c = {place_vfs(h, home), place_vfs(h, target), part_dir(h, home, part), part_dir(h, target, part)};
    struct vfs_names names;
    int r = vfs_names(c.from_vfs, c.from, &names);

    if (r == 0 || (r == -TC_E_NOENT && h->id.start == 0))
        r = vfs_make_dir(c.to_vfs, c.to);
    for (size_t i = 0; i < names.n && r == 0; i++) {
        if (strncmp(names.list[i], PAIR_NAME ".", strlen(PAIR_NAME ".")) != 0)
            r = copy_file(&c, names.list[i]);
    }
    if (r == 0)
        r = vfs_sync_dir(c.to_vfs, c.to);
    vfs_names_free(&names);
    free(c.from);
    free(c.to);
    return r;
}

/* Fills the home of @next. Its token is new, so the copy matches nothing until @next is saved. */
static int copy_all(const struct device_pair *h, const struct identity *next)
{
    const char *target = next->home.dir;
    char *half = place_dir(h, target);
    struct durable file;
    int r = place_clear(h, target);

    if (r == 0 && *target)
        r = vfs_make_dir(h->fast_vfs, half);
    for (size_t i = 0; i < ARRAY_SIZE(parts) && r == 0; i++)
        r = copy_part(h, target, parts[i]);
    if (r == 0 && *target) {
        pair_file_init(&file, h->fast_vfs, half);
        r = pair_save(&file, next, next->token);
        durable_fini(&file);
    }
    free(half);
    return r;
}

/* Other nodes may be using the device, so a copy that cannot fit must not fill it first. */
static int check_target(const struct device_pair *h, const char *target)
{
    uint64_t total, avail;
    int r = vfs_space(place_vfs(h, target), *target ? target : h->dir, &total, &avail);

    if (r == 0 && judge(h, target) == UNREADABLE) /* It may be newer. */
        return -TC_E_IO;
    return r == 0 && avail < device_pair_bytes(h) + 2 * space_reserve_size(total) ? -TC_E_NOSPC : r;
}

int device_pair_move(struct device_pair *h, const char *wanted, int *ret_refusal)
{
    struct identity next;
    int r;

    *ret_refusal = 0;
    if (h->half && judge(h, wanted) == MATCHES) { /* The token was just renewed, so this is the same directory under another name. */
        h->id.home = place_named(wanted);
        return use_home(h);
    }
    *ret_refusal = check_target(h, wanted);
    if (*ret_refusal < 0)
        return 0;
    h->id.counter++;
    h->id.has_leftover = true;
    h->id.leftover = place_named(wanted);
    r = identity_save(h->file, &h->id);
    if (r < 0)
        return r;
    next = h->id;
    next.home = h->id.leftover;
    next.leftover = h->id.home;
    next.token = h->next_token++;
    *ret_refusal = copy_all(h, &next);
    if (*ret_refusal < 0)
        return drop_leftover(h);
    h->id = next;
    r = identity_save(h->file, &h->id);
    return r == 0 ? use_home(h) : r;
}

/* ---- other halves on the device ---- */

/* The index goes first, so that an interruption leaves the pair file to identify most of what remains. */
static int half_delete(struct vfs *vfs, const char *half)
{
    char *index = tc_asprintf("%s/kv", half);
    struct vfs_file *lock = NULL;
    int r = half_lock(vfs, half, &lock);

    if (r == 0)
        r = vfs_tree_remove(vfs, index);
    if (r == 0)
        r = vfs_tree_remove(vfs, half);
    if (r < 0)
        LOG_ERR("storage", "cannot delete the journal and index of a replaced node", "dir=%s err=%s", half, tc_error_name(r));
    vfs_close(lock);
    free(index);
    return r;
}

struct device_pair_survey device_pair_survey(const struct device_pair *h, bool delete_replaced)
{
    struct device_pair_survey found = {0};
    struct vfs_names names;
    int r = vfs_names(h->fast_vfs, h->id.home.dir, &names);

    for (size_t i = 0; i < names.n && r == 0; i++) {
        char *half = tc_asprintf("%s/%s", h->id.home.dir, names.list[i]);
        struct pair p;

        if (strncmp(names.list[i], HALF_PREFIX, strlen(HALF_PREFIX)) == 0 && pair_peek(h->fast_vfs, half, &p) == 0 &&
            p.node && p.store != h->id.store) {
            if (p.node != h->id.node || memcmp(p.cluster, h->id.cluster, sizeof p.cluster) != 0) {
                found.others++;
            } else if (!delete_replaced || half_delete(h->fast_vfs, half) < 0) {
                found.replaced.n++;
                found.replaced.bytes += vfs_tree_bytes(h->fast_vfs, half);
            }
        }
        free(half);
    }
    vfs_names_free(&names);
    return found;
}
