/* SPDX-License-Identifier: Apache-2.0 */
/* Implements path_walk.h. */
#include "cli/cluster/path_walk.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "common/config/progress.h"
#include "common/host/tree_walk.h"
#include "control/mount_path.h"
#include "namespace/version_id.h"

#define PRINTED_MAX 20U /* of the paths that were left out */

struct live_dir {
    uint64_t ino;
    char *path;
};

/* ---- what was left out ---- */

static void leave_out(struct path_walk *w, const char *path, const char *code, const char *why)
{
    if (w->n_left_out < PATH_WALK_LISTED_MAX)
        json_array_append_new(w->left_out, json_pack("{s:o, s:s, s:s}", "path", json_name(path), "code", code, "reason", why));
    if (w->n_left_out < PRINTED_MAX && !w->c->json) {
        progress_end();
        printf("%s: NOT CHECKED: %s\n", cli_quote(path), why);
    }
    w->n_left_out++;
}

static void fail_on(struct path_walk *w, const char *path, enum failure code, const char *why)
{
    leave_out(w, path, failure_name(code), why);
    w->failed = true;
}

/* Takes the errno of a call on the mount. Names vanish all the time in a tree that is in use, so that is no failure. */
static void fail_with(struct path_walk *w, const char *path, int error)
{
    if (error == EXDEV)
        fail_on(w, path, FAIL_REFUSED, "another filesystem is mounted there");
    else if (error == ENOENT)
        leave_out(w, path, failure_name(FAIL_NOT_FOUND), "it was deleted or moved during the check");
    else
        fail_on(w, path, failure_of(error), strerror(error));
}

/* ---- checking a file ---- */

static bool check_file(struct path_walk *w, const struct found_file *file)
{
    const bool checked = w->check(w, file);

    w->files[file->place] += checked;
    return checked;
}

void path_walk_lend(struct path_walk *w, struct replica_walk *c)
{
    c->d = w->c->query;
    w->c->query = (struct storage_query){0};
    c->seen = &w->seen;
    for (unsigned i = 0; i < c->file.n_layers; i++)
        c->peek = !seen_add(&w->seen, SEEN_KEY(SEEN_LAYER, c->file.layers[i].ino)) || c->peek;
    c->patient_until = w->patient_until;
}

void path_walk_take_back(struct path_walk *w, struct replica_walk *c)
{
    w->c->query = c->d;
    c->d = (struct storage_query){0};
    w->patient_until = c->patient_until;
}

bool path_walk_vanished(struct path_walk *w, const struct found_file *file)
{
    const bool was_named = !w->is_dir && file->place == PLACE_LIVE;

    if (was_named || !history_walk_is_gone(&w->history, file->ino))
        return false;
    seen_clear(&w->seen); /* The problem may be real, and in a chunk that another file shares. */
    return true;
}

/* ---- the live files ---- */

static void check_live(struct path_walk *w, const char *path, const struct mount_file *m)
{
    if (m->timed_out)
        fail_on(w, path, FAIL_UNREACHABLE, "its latest writes, which the mount could not flush in time; see tercet status");
    if (history_walk_exclude(&w->history, m->data.ino))
        (void)check_file(w, &(struct found_file){.path = path, .ino = m->data.ino, .data = m->data});
}

/* Checks an entry that is not a directory. Returns false if the mount has stopped responding. */
static bool visit_entry(struct path_walk *w, int dir, const char *name, const char *path)
{
    struct statx here, there;
    struct mount_file m;

    if (statx(dir, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_MNT_ID, &here) < 0 ||
        statx(dir, name, AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC, STATX_TYPE | STATX_MNT_ID, &there) < 0) {
        fail_with(w, path, errno);
        return true;
    }
    if (!is_same_mount(&here, &there))
        fail_with(w, path, EXDEV);
    if (!is_same_mount(&here, &there) || !S_ISREG(there.stx_mode))
        return true;
    mount_file_look(dir, name, O_NOFOLLOW, &m);
    if (m.error)
        fail_with(w, path, m.error);
    else if (m.is_regular && m.on_mount)
        check_live(w, path, &m);
    else if (m.known)
        fail_on(w, path, FAIL_AGAIN, "it was replaced during the check");
    return m.error || m.known;
}

/* Enters the subdirectory @name if @top is -1, and otherwise the directory @top, whose path is @name. */
static void enter_dir(struct path_walk *w, struct tree_walk *t, const char *name, int top)
{
    char *path = walk_path(t, name);
    const int r = top < 0 ? walk_descend(t, name) : walk_begin(t, openat(top, ".", O_PATH | O_DIRECTORY | O_CLOEXEC), name);

    if (r < 0) {
        fail_with(w, path, -r);
        free(path);
        return;
    }
    w->dirs = array_grow(w->dirs, w->n_dirs, sizeof(*w->dirs));
    w->dirs[w->n_dirs++] = (struct live_dir){walk_here(t)->live_ino, path};
}

/* The leader lists a deleted file in the trash only once the mount has sent the deletion (PROTOCOL 11). */
static void flush_dir(struct path_walk *w, const struct tree_walk *t)
{
    int fd = openat(walk_here(t)->fd[LIVE], ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (fd < 0 || fsync(fd) < 0) {
        const int error = errno;
        char *path = walk_path(t, NULL);

        fail_with(w, path, error);
        free(path);
    }
    close_fd(&fd);
}

static void walk_tree(struct path_walk *w, int top, const char *top_path)
{
    struct tree_walk t = {0};
    bool responds = true;
    struct walk_entry e;

    for (enter_dir(w, &t, top_path, top); t.depth;) {
        if (!responds || !walk_next(&t, &e)) {
            if (responds && !w->no_history)
                flush_dir(w, &t);
            if (walk_leave(&t) < 0)
                fail_on(w, top_path, FAIL_AGAIN, "the rest of the tree, because a directory was moved during the check");
        } else if (e.is_dir) {
            enter_dir(w, &t, e.name, -1);
        } else {
            char *path = walk_path(&t, e.name);

            responds = visit_entry(w, walk_here(&t)->fd[LIVE], e.name, path);
            free(path);
        }
    }
    if (!responds)
        fail_on(w, top_path, FAIL_UNREACHABLE, "the rest of the tree, because the mount is not responding; see tercet status");
    walk_fini(&t);
}

/* ---- the history ---- */

static bool on_old_file(struct history_walk *h, const struct found_file *file)
{
    return check_file(container_of(h, struct path_walk, history), file);
}

/* An error that ends the whole walk is reported once, by walk_history(). */
static void on_unlisted(struct history_walk *h, const char *path, int status)
{
    char why[200];

    (void)snprintf(why, sizeof why, "its snapshots, trash and versions, which the metadata leader could not list: %s", tc_strerror(status));
    if (!h->fatal)
        fail_on(container_of(h, struct path_walk, history), path, failure_of(status), why);
}

/* An ancestor may have had another file or directory at this path, which is now in its trash or its snapshots. */
static void walk_ancestors(struct path_walk *w, const char *path)
{
    char *whole = realpath(path, NULL), *dir = whole ? tc_strdup(whole) : NULL;
    struct statx here, above;
    unsigned n = 0;

    if (!whole || statx(AT_FDCWD, whole, AT_STATX_DONT_SYNC, STATX_MNT_ID, &here) < 0) {
        fail_on(w, path, failure_of(errno), "its snapshots, trash and versions, because the path can no longer be resolved");
    } else {
        for (char *slash; (slash = strrchr(dir, '/')) && slash[1]; n++) {
            slash[slash == dir] = '\0';
            if (statx(AT_FDCWD, dir, AT_STATX_DONT_SYNC, STATX_INO | STATX_MNT_ID, &above) < 0 || !is_same_mount(&here, &above))
                break;
            history_walk_path(&w->history, above.stx_ino, dir, whole + (slash - dir) + 1);
        }
        if (!n && !w->is_dir)
            fail_on(w, path, FAIL_REFUSED, "its snapshots, trash and versions, because the file is a mount point");
    }
    free(dir);
    free(whole);
}

static void walk_history(struct path_walk *w, const char *path)
{
    struct history_walk *h = &w->history;

    for (size_t i = 0; i < w->n_dirs; i++)
        history_walk_dir(h, w->dirs[i].ino, w->dirs[i].path, i == 0);
    walk_ancestors(w, path);
    history_walk_shadowed(h);
    if (h->fatal == -TC_E_VERSION) /* The exit status stays as it was with that release, so that an upgrade breaks no script. */
        leave_out(w, path, failure_name(FAIL_TOO_OLD),
                  "its snapshots, trash and versions, because the metadata leader runs an older release");
    else if (h->fatal)
        fail_on(w, path, FAIL_NO_LEADER, "its snapshots, trash and versions, because there is no metadata leader; see tercet status");
}

/* ---- the walk ---- */

int path_walk_run(struct path_walk *w, const char *path)
{
    struct context *c = w->c;
    char snapdir[NAME_MAX + 1] = "";
    struct mount_file top;
    int status, fd;

    w->left_out = json_array();
    w->history = (struct history_walk){.query = &c->query, .file = on_old_file, .failed = on_unlisted};
    c->cli->cluster_path = path;
    status = context_connect(c, NEEDS_MAP);
    if (status == 0)
        status = tool_path_open(c, path, true, &top);
    if (status != 0)
        return status;
    w->is_dir = top.is_dir;
    storage_query_probe(&c->query, !w->is_dir); /* A tree takes long enough for a silent node to return. */
    fd = top.timed_out ? -1 : open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (fd >= 0)
        mount_snapdir(fd, snapdir);
    if (!w->is_dir)
        check_live(w, path, &top);
    else if (fd >= 0)
        walk_tree(w, fd, path);
    else
        fail_on(w, path, failure_of(top.timed_out ? ETIMEDOUT : errno), strerror(top.timed_out ? ETIMEDOUT : errno));
    close_fd(&fd);
    w->history.snapdir = *snapdir ? snapdir : ".snapshots";
    if (!w->no_history && !ino_is_view(top.data.ino))
        walk_history(w, path);
    w->history.snapdir = NULL;
    if (storage_query_checks_partly(&c->query)) /* As with an older leader, this is no failure. */
        leave_out(w, path, failure_name(FAIL_TOO_OLD), PARTLY_CHECKED_TEXT);
    progress_end();
    return 0;
}

void path_walk_fini(struct path_walk *w)
{
    for (size_t i = 0; i < w->n_dirs; i++)
        free(w->dirs[i].path);
    free(w->dirs);
    json_decref(w->left_out);
    seen_clear(&w->seen);
    history_walk_fini(&w->history);
}

/* ---- output ---- */

static const char *const place_names[PLACES] = {"live", "snapshot", "trash", "version"};

char *found_file_text(const struct found_file *file)
{
    char id[VERSION_ID_SIZE];

    if (file->place == PLACE_VERSION)
        return tc_asprintf("%s (noncurrent version %s)", cli_quote(file->path), version_id_format(file->version, id));
    return tc_asprintf("%s%s", cli_quote(file->path), file->place == PLACE_TRASH ? " (in the trash)" : "");
}

json_t *found_file_json(const struct found_file *file, json_t *doc)
{
    char id[VERSION_ID_SIZE];

    json_object_set_new(doc, "place", json_string(place_names[file->place]));
    if (file->place == PLACE_VERSION)
        json_object_set_new(doc, "version", json_string(version_id_format(file->version, id)));
    return doc;
}

void path_walk_print(const struct path_walk *w)
{
    const uint64_t *n = w->files;

    if (n[PLACE_SNAPSHOT] || n[PLACE_TRASH] || n[PLACE_VERSION])
        printf("Also checked %" PRIu64 " file%s that only snapshots have, %" PRIu64 " in the trash and %" PRIu64 " noncurrent version%s\n",
               n[PLACE_SNAPSHOT], plural(n[PLACE_SNAPSHOT]), n[PLACE_TRASH], n[PLACE_VERSION], plural(n[PLACE_VERSION]));
    if (w->n_left_out)
        printf("INCOMPLETE: %" PRIu64 " path%s could not be checked fully%s\n", w->n_left_out, plural(w->n_left_out),
               w->n_left_out > PRINTED_MAX ? "; --json lists more of them" : "");
}

json_t *path_walk_json(const struct path_walk *w, json_t *doc)
{
    json_t *checked = json_object();

    for (enum file_place place = PLACE_LIVE; place < PLACES; place++)
        json_object_set_new(checked, place_names[place], json_integer((json_int_t)w->files[place]));
    json_object_set_new(doc, "checked", checked);
    json_object_set_new(doc, "left_out_count", json_integer((json_int_t)w->n_left_out));
    json_object_set(doc, "left_out", w->left_out);
    return doc;
}
