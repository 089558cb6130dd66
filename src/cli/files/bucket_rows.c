/* SPDX-License-Identifier: Apache-2.0 */
/* Lists the rows below a directory of a versioned bucket (bucket.h). */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/files/bucket.h"

#define PAGE 96U /* rows that are asked for at once; fewer if their keys are long */

/* Resolves the part of @path that exists, and appends the other names. The result has no final slash, or is NULL. */
static char *absolute(const char *path)
{
    char *whole = realpath(*path == '/' ? "/" : ".", NULL), *copy = tc_strdup(path), *rest = NULL;

    for (char *name = strtok_r(copy, "/", &rest); whole && name; name = strtok_r(NULL, "/", &rest)) {
        char *longer = tc_asprintf("%s/%s", whole[1] ? whole : "", name), *real = realpath(longer, NULL);

        if (real || strcmp(name, ".") != 0) {
            free(whole);
            whole = real || strcmp(name, "..") == 0 ? real : TAKE(longer);
        }
        free(longer);
    }
    if (whole && !whole[1])
        *whole = '\0';
    free(copy);
    return whole;
}

/* A directory shows only the rows since its creation, so the search goes on to the top of the bucket. */
bool bucket_tree_open(const char *path, struct bucket_tree *out)
{
    char *whole = absolute(path);
    struct stat top = {0}, st;

    *out = (struct bucket_tree){.top = -1};
    for (const char *end = whole ? strchr(whole, '\0') : NULL; end; end = memrchr(whole, '/', (size_t)(end - whole))) {
        char *dir = tc_asprintf("%.*s", (int)(end - whole), whole);
        int fd = open(*dir ? dir : "/", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        const bool exists = fd >= 0 && fstat(fd, &st) == 0;

        if (!exists || (out->top >= 0 && st.st_dev != top.st_dev) || !mount_has_fd(fd) || !mount_is_versioned(fd)) {
            close_fd(&fd);
            free(dir);
            if (exists || out->top >= 0)
                break;
            continue;
        }
        bucket_tree_close(out);
        *out = (struct bucket_tree){.top = fd, .path = dir, .prefix = *end ? tc_asprintf("%s/", end + 1) : tc_strdup("")};
        top = st;
    }
    free(whole);
    return out->top >= 0;
}

void bucket_tree_close(struct bucket_tree *tree)
{
    close_fd(&tree->top);
    free(TAKE(tree->path));
    free(TAKE(tree->prefix));
}

int bucket_tree_rows(struct bucket_tree *tree, bool (*visit)(void *arg, const struct version_item *row), void *arg)
{
    struct version_list_req req = {.has_ctx = true, .prefix = wire_str_of(tree->prefix), .max = PAGE};
    struct version_list_res res = {0};
    char from[VERSION_KEY_MAX + 1];

    while (!res.eof) {
        const int r = mount_request(tree->top, MSG_VERSION_LIST, &req, &res);

        if (r == -E2BIG && req.max > 1) {
            req.max /= 2;
            res.eof = false;
            continue;
        }
        if (r == -TC_E_INVAL) { /* This is how a mount of release 0.4.0 refuses, and mount_report_error() will say so. */
            errno = EINVAL;
            return 1;
        }
        if (r != 0 || res.from_key.n > sizeof from)
            return r ? r : -TC_E_BAD_MESSAGE;
        tree->versioned_since = res.versioned_since;
        tree->traced_since = res.traced_since;
        for (uint32_t i = 0; i < res.items.n; i++) {
            if (!visit(arg, &res.items.items[i]))
                return 0;
        }
        req.from_key = (struct wire_str){res.from_key.n ? memcpy(from, res.from_key.p, res.from_key.n) : from, res.from_key.n};
        req.from_seq = res.from_seq;
    }
    return 0;
}

bool bucket_tree_is_key(const struct bucket_tree *tree)
{
    const struct version_list_req req = {.has_ctx = true, .prefix = {tree->prefix, (uint32_t)strlen(tree->prefix) - 1}, .exact = true};
    struct version_list_res res;

    return *tree->prefix && mount_request(tree->top, MSG_VERSION_LIST, &req, &res) == 0 && res.items.n > 0;
}

bool bucket_has_rows(int fd)
{
    const struct version_list_req req = {.has_ctx = true, .max = 1};
    struct version_list_res res;

    return mount_request(fd, MSG_VERSION_LIST, &req, &res) != 0 || res.items.n > 0 || !res.eof;
}
