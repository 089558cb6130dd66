/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Records and checks whether the copy at a mirror's destination is complete. Besides the snapshot that it matches, the destination keeps
 * the list of skipped files and a set of witnesses. These are a sample of paths from all over the tree, which show at a fixed cost whether
 * someone has emptied it since the last run.
 */
#include <dirent.h>
#include <fcntl.h>
#include <unistd.h>

#include "mirror/plan/skipped.h"
#include "mirror/receive/destination.h"

#define SKIPPED_FILE "state/skipped"
#define WITNESSES_MAX 128u
#define WITNESS_PATH_MAX 1024u

/* ---- witnesses ---- */

/* Appends up to @most entries of the directory @path to @found. Returns whether it has any entry, or -1. */
static int sample_directory(int tree, const char *path, size_t most, json_t *found)
{
    int fd = openat(tree, path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC), any = 0;
    DIR *stream = fd < 0 ? NULL : fdopendir(fd);
    const struct dirent *e;

    if (!stream) {
        close_fd(&fd);
        return -1;
    }
    while ((!any || json_array_size(found) < most) && (e = readdir(stream))) {
        char below[WITNESS_PATH_MAX];

        if (strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0)
            continue;
        any = 1;
        if (most && snprintf(below, sizeof(below), "%s/%s", path, e->d_name) < (int)sizeof(below))
            (void)json_array_append_new(found, json_string(below)); /* This omits a name that is not UTF-8. */
    }
    (void)closedir(stream);
    return any;
}

/* Replaces each directory by some of its entries, which divide its share of the sample, until only leaves remain. */
static json_t *sample_tree(int tree)
{
    json_t *leaves = json_array(), *todo = json_pack("[[s,i]]", ".", WITNESSES_MAX);

    for (size_t next = 0; next < json_array_size(todo); next++) {
        json_t *path = json_array_get(json_array_get(todo, next), 0), *found = json_array();
        size_t share = (size_t)json_integer_value(json_array_get(json_array_get(todo, next), 1)), n;

        (void)sample_directory(tree, json_string_value(path), share, found);
        n = json_array_size(found);
        if (n == 0 && next > 0)
            json_array_append(leaves, path);
        for (size_t i = 0; i < n; i++)
            json_array_append_new(todo, json_pack("[O,i]", json_array_get(found, i), (int)(share / n)));
        json_decref(found);
    }
    json_decref(todo);
    return leaves;
}

int destination_is_empty(const struct destination *d)
{
    int any = sample_directory(d->tree, ".", 0, NULL);

    return any < 0 ? mirror_fail_errno("cannot list %s/tree", cli_quote(d->options.path)) : !any;
}

/* Release 0.2.0 recorded no witnesses, so its tree is suspect only when it is empty. */
static int find_loss(const struct destination *d, char **ret_loss)
{
    int empty = destination_is_empty(d);
    const json_t *witness;
    size_t i;

    if (empty < 0)
        return -1;
    if (empty && (!d->witnesses || json_array_size(d->witnesses) > 0)) {
        *ret_loss = tc_strdup("tree is empty");
        return 0;
    }
    json_array_foreach(d->witnesses, i, witness) {
        const char *path = json_string_value(witness);
        struct stat st;

        if (!path || strncmp(path, "./", 2) != 0 || fstatat(d->tree, path, &st, AT_SYMLINK_NOFOLLOW) == 0)
            continue;
        if (errno != ENOENT && errno != ENOTDIR && errno != ELOOP)
            return mirror_fail_errno("cannot examine %s in the copy", cli_quote(path + 2));
        *ret_loss = tc_asprintf("tree no longer has %s", cli_quote(path + 2));
        break;
    }
    return 0;
}

/* ---- the copy ---- */

void destination_forget_copy(struct destination *d)
{
    d->copied = (struct frame_snapshot){0};
    d->has_skipped = false;
    json_decref(TAKE(d->witnesses));
}

int destination_record_copy(struct destination *d)
{
    struct plan list;
    int r = 0;

    skipped_list(&d->plan, &list);
    d->has_skipped = skipped_count(&list) > 0;
    if (d->has_skipped)
        r = destination_write_plan(d, SKIPPED_FILE, &list);
    else if (unlinkat(d->root, SKIPPED_FILE, 0) < 0 && errno != ENOENT)
        r = mirror_fail_errno("cannot delete " SKIPPED_FILE);
    plan_fini(&list);
    if (r < 0)
        return -1;
    if (d->has_skipped && fsync(d->state) < 0)
        return mirror_fail_errno("cannot sync " SKIPPED_FILE);
    json_decref(d->witnesses);
    d->witnesses = sample_tree(d->tree);
    d->copied = d->pending;
    d->pending = (struct frame_snapshot){0};
    return destination_save(d, PHASE_FINISHING);
}

int destination_skipped(const struct destination *d, struct plan *ret)
{
    int r = d->has_skipped ? destination_read_plan(d, SKIPPED_FILE, ret) : 0;

    if (r < 0 || !d->has_skipped)
        plan_init(ret);
    return r;
}

int destination_inspect(const struct destination *d, struct plan *ret_skipped, char **ret_loss)
{
    *ret_loss = NULL;
    if (destination_skipped(d, ret_skipped) == 0)
        return d->copied.number ? find_loss(d, ret_loss) : 0;
    *ret_loss = tc_asprintf("list of skipped files is lost (%s)", mirror_error());
    mirror_error_clear();
    return 0;
}

int destination_require_copy(const struct destination *d)
{
    struct plan skipped;
    char *loss;
    int r = destination_inspect(d, &skipped, &loss);

    if (r == 0 && (loss || !d->copied.number))
        r = mirror_fail_as(FAIL_INCOMPLETE, "%s holds no complete copy%s%s", cli_quote(d->options.path), loss ? ": its " : "",
                           loss ? loss : "");
    r = r < 0 ? -1 : skipped_report(&skipped, UINT32_MAX);
    plan_fini(&skipped);
    free(loss);
    return r;
}
