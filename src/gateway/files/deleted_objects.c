/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements deleted_objects.h. The rows are read from the highest directory of the bucket that the user's path passes. Unless that is the
 * top, it shows only the versions that were uploaded since its creation (PROTOCOL 20.6), and a key is listed only if it has such a version,
 * because anyone who may delete can add a marker to a hidden key.
 *
 * A request reads a limited number of rows, and skips the older rows of a key. It can therefore end at a hidden key, so the position at
 * which the next one continues is encrypted.
 */
#include "gateway/files/deleted_objects.h"

#include <sodium.h>
#include <string.h>

#include "common/base/json_any.h"
#include "gateway/gateway.h"
#include "namespace/versions.h"
#include "pathfs/versions.h"

#define PAGE 500U
#define READS_MAX 16U        /* pages of rows that one request reads */
#define CANDIDATES_MAX 1000U /* keys with a delete marker that one request examines */
#define MARKERS_MAX 100U     /* The version below more consecutive markers is left to ?versions. */

struct position {
    char key[VERSION_KEY_MAX + 1]; /* the last key that was examined, padded with zeros */
};

struct search {
    struct request *rq;
    const struct path *path;
    struct node dir;
    struct node base;   /* the directory from which the rows are read */
    const char *prefix; /* the path of `dir` below `base`, with a final slash unless it is empty */
    unsigned max, candidates;
    struct position after;
    bool eof;
    json_t *entries;
};

/* ---- the position between two requests ---- */

#define BASE64 sodium_base64_VARIANT_URLSAFE_NO_PADDING

struct sealed_position {
    uint8_t nonce[crypto_secretbox_NONCEBYTES];
    uint8_t box[crypto_secretbox_MACBYTES + sizeof(struct position)];
};

/* Gateways with the same users file derive the same key. One user's line would not do, because the holder of a token can work it out. */
static void derive_key(const struct search *s, uint8_t out[crypto_secretbox_KEYBYTES])
{
    struct login *login = gateway_of(s->rq->files)->login;
    const struct users *users = login && !s->base.versioning ? login_users(login) : nullptr;
    const uint64_t words[] = {htole64(s->base.ino), htole64(s->base.btime)};
    crypto_generichash_state state;

    (void)crypto_generichash_init(&state, nullptr, 0, crypto_secretbox_KEYBYTES);
    (void)crypto_generichash_update(&state, (const uint8_t *)words, sizeof words);
    for (unsigned i = 0; users && i < users->n; i++)
        (void)crypto_generichash_update(&state, users->list[i]->key, USER_KEY_SIZE);
    (void)crypto_generichash_final(&state, out, crypto_secretbox_KEYBYTES);
}

static json_t *position_seal(const struct search *s)
{
    struct env *env = s->rq->f->env;
    uint64_t nonce[3];
    char text[sodium_base64_ENCODED_LEN(sizeof(struct sealed_position), BASE64)];
    uint8_t key[crypto_secretbox_KEYBYTES];
    struct sealed_position sealed;

    for (size_t i = 0; i < ARRAY_SIZE(nonce); i++)
        nonce[i] = env_random(env);
    static_assert(sizeof nonce == sizeof sealed.nonce);
    memcpy(sealed.nonce, nonce, sizeof nonce);
    derive_key(s, key);
    (void)crypto_secretbox_easy(sealed.box, (const uint8_t *)&s->after, sizeof s->after, sealed.nonce, key);
    return json_string(sodium_bin2base64(text, sizeof text, (const uint8_t *)&sealed, sizeof sealed, BASE64));
}

static bool position_open(struct search *s, const char *text)
{
    uint8_t key[crypto_secretbox_KEYBYTES];
    struct sealed_position sealed;
    size_t n;

    derive_key(s, key);
    return sodium_base642bin((uint8_t *)&sealed, sizeof sealed, text, strlen(text), nullptr, &n, nullptr, BASE64) == 0 &&
           n == sizeof sealed && crypto_secretbox_open_easy((uint8_t *)&s->after, sealed.box, sizeof sealed.box, sealed.nonce, key) == 0 &&
           s->after.key[VERSION_KEY_MAX] == '\0';
}

/* ---- one key ---- */

static bool same_key(struct wire_str a, struct wire_str b)
{
    return a.n == b.n && memcmp(a.p, b.p, a.n) == 0;
}

static int read_rows(const struct search *s, struct version_list_req req, struct version_list_res *out)
{
    req.dir = s->base.ino;
    return pathfs_version_list(s->rq->f, &req, out);
}

/* Finds the newest version below the marker @at of @page. *@ret_version is null if there is none that the user may see. */
static int find_version(const struct search *s, const struct version_list_res *page, uint32_t at, const struct version_item **ret_version)
{
    const struct wire_str key = page->items.items[at].key;
    struct version_list_res rows = *page;
    uint32_t end = at;

    while (end < page->items.n && same_key(page->items.items[end].key, key) && !page->items.items[end].has_attr)
        end++;
    if (end == page->items.n && !page->items.items[end - 1].oldest) {
        const int r = read_rows(s, (struct version_list_req){.prefix = key, .exact = true, .max = MARKERS_MAX + 1}, &rows);

        if (r < 0)
            return r;
        for (end = 0; end < rows.items.n && !rows.items.items[end].has_attr;)
            end++;
    }
    *ret_version = nullptr;
    if (end < rows.items.n && same_key(rows.items.items[end].key, key)) {
        struct version_item *version = memcpy(fiber_alloc(s->rq->f, sizeof *version, nullptr), &rows.items.items[end], sizeof *version);

        rows.items.items = version;
        rows.items.n = 1;
        if (!s->base.versioning)
            versions_keep_below(&rows, s->base.btime);
        *ret_version = rows.items.n ? version : nullptr;
    }
    return 0;
}

/* Returns 1 if a regular file has the path @name below the directory, 0 if not, or an error. */
static int has_file(const struct search *s, const char *name)
{
    struct pathfs_path p;
    const int r = pathfs_resolve(s->rq->f, &s->dir, name, &(struct pathfs_how){.flags = PATHFS_NO_SYMLINKS}, &p);

    return pathfs_is_gone(r) || r == -TC_E_NOTDIR ? 0 : r < 0 ? r : S_ISREG(p.node.mode);
}

static void add_entry(struct search *s, const char *name, const struct version_item *marker, const struct version_item *version)
{
    struct fiber *f = s->rq->f;
    struct path *path = files_own_path(f, path_copy(s->path));
    char id[VERSION_ID_SIZE];
    const char *why;
    json_t *j;

    if (!path_extend(path, name, &why))
        return;
    j = json_pack("{s:o, s:s, s:o}", "name", json_name(name), "href", (const char *)fiber_own(f, path_href(path, nullptr, false)),
                  "deleted", json_time(marker->time));
    if (version)
        json_object_update_new(j, json_pack("{s:s, s:I, s:o}", "version_id", version_id_format(version->id, id), "size",
                                            (json_int_t)version->attr.size, "mtime", json_time(version->time)));
    json_array_append_new(s->entries, j);
}

/* The row @at of @page is the newest one of its key, which is in s->after. */
static int examine_key(struct search *s, const struct version_list_res *page, uint32_t at)
{
    const char *name = s->after.key + strlen(s->prefix);
    const struct version_item *version;
    int r;

    if (page->items.items[at].has_attr)
        return 0;
    s->candidates++;
    r = find_version(s, page, at, &version);
    if (r < 0 || (!version && !s->base.versioning))
        return r;
    r = has_file(s, name);
    if (r == 0)
        add_entry(s, name, &page->items.items[at], version);
    return MIN(r, 0);
}

/* ---- the search ---- */

static bool is_full(const struct search *s)
{
    return json_array_size(s->entries) >= s->max || s->candidates >= CANDIDATES_MAX;
}

static int search_page(struct search *s)
{
    struct fiber *f = s->rq->f;
    const char *from = *s->after.key ? fiber_own(f, tc_asprintf("%s\x01", s->after.key)) : "";
    struct version_list_res page;
    int r = read_rows(s, (struct version_list_req){.prefix = wire_str_of(s->prefix), .from_key = wire_str_of(from)}, &page);
    const size_t mark = fiber_mark(f);

    for (uint32_t i = 0; r == 0 && i < page.items.n; i++) {
        const struct wire_str key = page.items.items[i].key;

        if (same_key(key, wire_str_of(s->after.key)))
            continue;
        if (is_full(s))
            return 0;
        if (key.n <= strlen(s->prefix) || key.n > VERSION_KEY_MAX)
            return -TC_E_BAD_MESSAGE;
        s->after = (struct position){0};
        memcpy(s->after.key, key.p, key.n);
        r = examine_key(s, &page, i);
        fiber_release(f, mark);
    }
    s->eof = page.eof;
    return r;
}

static int search_run(struct search *s)
{
    const size_t mark = fiber_mark(s->rq->f);
    int r = ino_is_view(s->dir.ino) || tc_client_level(s->rq->files->fs.client) < LEVEL_BOUNDED ? -TC_E_NODATA : 0;

    for (unsigned reads = 0; r == 0 && !s->eof && !is_full(s) && reads < READS_MAX; reads++) {
        r = search_page(s);
        fiber_release(s->rq->f, mark);
    }
    s->eof = s->eof || r == -TC_E_NODATA; /* The directory is not versioned. */
    return r == -TC_E_NODATA ? 0 : r;
}

/* After a symbolic link, the path does not name the directories that were passed, so only the last one is used. */
static struct search *search_new(struct request *rq, const struct path *path, const struct pathfs_path *at, unsigned max)
{
    struct search *s = fiber_alloc(rq->f, sizeof *s, nullptr);

    *s = (struct search){.rq = rq, .path = path, .dir = at->node, .base = at->node, .prefix = "", .max = max,
                         .entries = request_own_json(rq, json_array())};
    for (unsigned i = at->links ? 0 : path->n; i > 0 && !s->base.versioning && strlen(s->prefix) < VERSION_KEY_MAX; i--) {
        s->base = at->dirs[i - 1];
        s->prefix = fiber_own(rq->f, tc_asprintf("%s/%s", path->names[i - 1], s->prefix));
    }
    return s;
}

int deleted_objects_below(struct request *rq, const struct path *path)
{
    struct pathfs_path p;
    struct search *s;
    int r = files_resolve(rq, path, 0, &p);

    if (r < 0 || !S_ISDIR(p.node.mode))
        return r;
    s = search_new(rq, path, &p, 1);
    r = search_run(s);
    return r < 0 ? r : json_array_size(s->entries) ? DELETED_SOME : s->eof ? DELETED_NONE : DELETED_UNKNOWN;
}

int files_list_deleted(struct request *rq, const struct path *path, const struct pathfs_path *dir)
{
    const char *after = exchange_argument(rq->x, "after");
    struct search *s = search_new(rq, path, dir, PAGE);
    int r;

    if (after && !position_open(s, after))
        return exchange_error(rq->x, 400, "bad_after", "use the value of next from the previous page, or start again",
                              "the parameter ?after is invalid or outdated");
    r = search_run(s);
    if (r == 0)
        exchange_json(rq->x, 200, json_pack("{s:o, s:O, s:o}", "path", files_path_json(path), "entries", s->entries, "next",
                                            s->eof ? json_null() : position_seal(s)));
    return r;
}
