/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens and locks a mirror's destination, and verifies that it belongs to the sender's source, or assigns it to a new one (destination.h).
 * This file manages the state directory: the status file, the stored plan with its marks for skipped files, the syncs that make each phase
 * durable, and the deletion of what a run leaves behind. It also decides whether a failure to store one file lets the run skip that file.
 */
#include "mirror/receive/destination.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/file.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "common/base/json_any.h"
#include "control/control.h"
#include "control/mount_path.h"
#include "mirror/document.h"
#include "mirror/plan/skipped.h"

#define STATUS_FILE "status.json"
#define STATUS_FORMAT 1
#define LOCK_WAIT_S 60 /* for the receiver of an interrupted run to exit */

static const char *const phase_names[] = {"idle", "receiving", "detaching", "attaching", "finishing"};

/* ---- the status file ---- */

static json_t *snapshot_json(struct frame_snapshot s)
{
    return s.number ? json_pack("{s:I,s:I}", "number", (json_int_t)s.number, "time_ns", (json_int_t)s.made) : json_null();
}

static struct frame_snapshot snapshot_of(const json_t *o)
{
    return (struct frame_snapshot){(uint32_t)json_u64(o, "number", 0), json_u64(o, "time_ns", 0)};
}

int destination_save(struct destination *d, enum phase phase)
{
    char without[48];

    if (json_save(d->state, STATUS_FILE,
                  json_pack("{s:i,s:s,s:I,s:s,s:s,s:o,s:o,s:s,s:I,s:I,s:I,s:b,s:b,s:b,s:O*,s:I}", "format", STATUS_FORMAT, "cluster",
                            d->cluster, "directory", (json_int_t)d->directory, "mirror", d->mirror, "without",
                            without_format(d->without, without), "copied", snapshot_json(d->copied), "pending", snapshot_json(d->pending),
                            "phase", phase_names[phase], "item", (json_int_t)d->item, "offset", (json_int_t)d->offset, "patch_bytes",
                            (json_int_t)d->patch_bytes, "may_skip", d->may_skip, "preserve", d->preserve, "has_skipped", d->has_skipped,
                            "witnesses", d->witnesses, "repeat", (json_int_t)d->repeat)) < 0)
        return -1;
    d->phase = phase;
    return 0;
}

static int not_a_destination(const struct destination *d)
{
    return mirror_fail_as(FAIL_NOT_FOUND, "%s is not the destination of a mirror; check that its disk is mounted, or start a new copy "
                          "there with tercet mirror add --take-over", cli_quote(d->options.path));
}

static const struct field snapshot_fields[] = {
    {.key = "number", .type = FIELD_NUMBER, .required = true, .max = UINT32_MAX},
    {.key = "time_ns", .type = FIELD_NUMBER, .required = true},
    {0},
};
static const struct field status_fields[] = {
    {.key = "format", .type = FIELD_NUMBER, .required = true},
    {.key = "cluster", .type = FIELD_TEXT, .required = true},
    {.key = "directory", .type = FIELD_NUMBER, .required = true},
    {.key = "mirror", .type = FIELD_TEXT, .required = true},
    {.key = "without", .type = FIELD_TEXT, .required = true},
    {.key = "copied", .type = FIELD_OBJECT, .members = snapshot_fields},
    {.key = "pending", .type = FIELD_OBJECT, .members = snapshot_fields},
    {.key = "phase", .type = FIELD_TEXT, .required = true},
    {.key = "item", .type = FIELD_NUMBER, .required = true, .max = UINT32_MAX},
    {.key = "offset", .type = FIELD_NUMBER, .required = true},
    {.key = "patch_bytes", .type = FIELD_NUMBER, .required = true},
    {.key = "may_skip", .type = FIELD_FLAG},
    {.key = "preserve", .type = FIELD_FLAG},
    {.key = "repeat", .type = FIELD_NUMBER, .max = UINT32_MAX},
    {.key = "has_skipped", .type = FIELD_FLAG},
    {0},
};

/* Returns like status_load(). The fields of a newer format are not checked. */
static int status_read(const struct destination *d, bool replaceable, json_t **ret)
{
    char *shown = tc_asprintf("%s/state/" STATUS_FILE, d->options.path), *fault;
    json_t *doc = document_read(d->state, STATUS_FILE, shown);
    int error = errno;

    if (doc && json_u64(doc, "format", 0) <= STATUS_FORMAT && document_check(doc, status_fields, shown, false) < 0) {
        json_decref(TAKE(doc));
        error = EBADMSG;
    }
    free(shown);
    *ret = doc;
    if (doc || error != EBADMSG)
        return doc ? 0 : error == ENOENT ? 1 : -1;
    fault = tc_strdup(mirror_error());
    mirror_error_clear();
    if (!replaceable)
        (void)mirror_fail_as(FAIL_CORRUPT, "%s. Correct the file, or replace it with tercet mirror add --take-over", fault);
    free(fault);
    return replaceable ? 1 : -1;
}

/* Returns 1 if there is no status file, or if it is corrupt and may be replaced. */
static int status_load(struct destination *d, bool replaceable)
{
    json_t *doc;
    size_t phase = 0;
    int r = status_read(d, replaceable, &doc);

    if (r != 0)
        return r;
    while (phase < ARRAY_SIZE(phase_names) && strcmp(phase_names[phase], json_text(doc, "phase", "")) != 0)
        phase++;
    (void)snprintf(d->cluster, sizeof(d->cluster), "%s", json_text(doc, "cluster", ""));
    (void)snprintf(d->mirror, sizeof(d->mirror), "%s", json_text(doc, "mirror", ""));
    d->directory = json_u64(doc, "directory", 0);
    d->copied = snapshot_of(json_object_get(doc, "copied"));
    d->pending = snapshot_of(json_object_get(doc, "pending"));
    d->item = (uint32_t)json_u64(doc, "item", 0);
    d->offset = json_u64(doc, "offset", 0);
    d->patch_bytes = json_u64(doc, "patch_bytes", 0);
    d->may_skip = json_is_true(json_object_get(doc, "may_skip"));
    d->preserve = json_is_true(json_object_get(doc, "preserve"));
    d->repeat = (uint32_t)json_u64(doc, "repeat", 0);
    d->has_skipped = json_is_true(json_object_get(doc, "has_skipped"));
    d->witnesses = json_incref(json_object_get(doc, "witnesses"));
    if (json_u64(doc, "format", 0) != STATUS_FORMAT || phase == ARRAY_SIZE(phase_names)) {
        r = mirror_fail_as(FAIL_TOO_OLD, "state/" STATUS_FILE " was written by a newer version of tercet; upgrade this host");
    } else {
        d->phase = (enum phase)phase;
        r = without_parse(json_text(doc, "without", ""), &d->without);
    }
    json_decref(doc);
    return r;
}

/* ---- opening ---- */

static int lock(struct destination *d)
{
    d->lock = openat(d->state, "lock", O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    for (unsigned tenths = 0; d->lock < 0 || flock(d->lock, LOCK_EX | LOCK_NB) < 0; tenths++) {
        if (d->lock < 0 || errno != EWOULDBLOCK)
            return mirror_fail_errno("cannot lock %s", cli_quote(d->options.path));
        if (tenths == 10 * LOCK_WAIT_S)
            return mirror_fail_as(FAIL_AGAIN, "%s is in use by another run; try again later", cli_quote(d->options.path));
        (void)usleep(100000);
    }
    return 0;
}

static int open_subdirectory(const struct destination *d, const char *name, int *ret)
{
    *ret = openat(d->root, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    return *ret < 0 ? mirror_fail_errno("cannot open %s/%s", cli_quote(d->options.path), name) : 0;
}

static int open_directories(struct destination *d, bool create)
{
    struct statfs fs;

    if (create && mkdir(d->options.path, 0700) < 0 && errno != EEXIST)
        return mirror_fail_errno("cannot create %s", cli_quote(d->options.path));
    d->root = open(d->options.path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (d->root < 0)
        return errno == ENOENT ? not_a_destination(d) : mirror_fail_errno("cannot open %s", cli_quote(d->options.path));
    if (mount_has_fd(d->root)) {
        d->sync = SYNC_TERCET;
        mount_snapdir(d->root, d->snapdir);
    } else if (fstatfs(d->root, &fs) == 0 && fs.f_type == FUSE_SUPER_MAGIC) { /* syncfs(2) does not reach the daemon. */
        d->sync = SYNC_EACH_FILE;
    }
    if (destination_check_protection(d) < 0 || (create && destination_create(d) < 0))
        return -1;
    if (faccessat(d->root, "state/new", F_OK, 0) < 0 && errno == ENOENT)
        return not_a_destination(d);
    if (faccessat(d->root, "tree", F_OK, 0) < 0 && errno == ENOENT)
        return mirror_fail_as(FAIL_NOT_FOUND, "%s holds no copy, because its tree was deleted; to copy everything again, repeat tercet "
                              "mirror add", cli_quote(d->options.path));
    if (open_subdirectory(d, "state", &d->state) < 0 || open_subdirectory(d, "tree", &d->tree) < 0 ||
        open_subdirectory(d, "state/held", &d->held) < 0 || open_subdirectory(d, "state/new", &d->fresh) < 0)
        return -1;
    return lock(d);
}

static bool has_state(const char *path)
{
    char *state = tc_asprintf("%s/state", path);
    bool found = access(state, F_OK) == 0 || errno != ENOENT;

    free(state);
    return found;
}

static bool text_is(const char *text, struct wire_str other)
{
    return strlen(text) == other.n && memcmp(text, other.p, other.n) == 0;
}

/* The tree is left alone, but it no longer counts as a copy of any snapshot. */
static int adopt(struct destination *d, const struct frame_hello *hello)
{
    (void)snprintf(d->cluster, sizeof(d->cluster), "%.*s", (int)hello->cluster.n, hello->cluster.p);
    (void)snprintf(d->mirror, sizeof(d->mirror), "%.*s", (int)hello->mirror.n, hello->mirror.p);
    d->directory = hello->directory;
    d->without = hello->without & WITHOUT_ALL;
    d->pending = (struct frame_snapshot){0};
    destination_forget_copy(d);
    if (destination_probe(d, d->without) < 0)
        return -1;
    if (sync_at(d->root, ".") < 0)
        return mirror_fail_errno("cannot sync %s", cli_quote(d->options.path));
    return destination_save(d, PHASE_IDLE);
}

int destination_open(struct destination *d, const struct receiver_options *options, const struct frame_hello *hello)
{
    uint32_t action = hello ? hello->action : HELLO_USE;
    int r;

    *d = (struct destination){.options = *options, .root = -1, .state = -1, .lock = -1, .tree = -1, .held = -1, .fresh = -1};
    if (hello && (hello->cluster.n == 0 || hello->mirror.n == 0 || action > HELLO_TAKE_OVER))
        return mirror_fail_as(FAIL_PROTOCOL, "the sender did not identify itself");
    if (action == HELLO_ADD && hello->existing && !has_state(options->path))
        return not_a_destination(d);
    r = open_directories(d, action != HELLO_USE) < 0 ? -1 : status_load(d, action == HELLO_TAKE_OVER);
    if (r < 0)
        return -1;
    if (!hello || action == HELLO_USE) {
        if (r > 0 || !hello)
            return r > 0 ? not_a_destination(d) : 0;
    } else if (r > 0 || action == HELLO_TAKE_OVER) {
        return adopt(d, hello);
    }
    if (!text_is(d->cluster, hello->cluster) || d->directory != hello->directory || !text_is(d->mirror, hello->mirror))
        return mirror_fail_as(FAIL_EXISTS, "%s belongs to another source, the mirror %s of cluster %s; if you mean to replace that source, "
                              "use tercet mirror add --take-over", cli_quote(options->path), cli_quote(d->mirror), cli_quote(d->cluster));
    if (action == HELLO_ADD && hello->without != d->without)
        return mirror_fail_as(FAIL_EXISTS, "%s was set up with a different --without; use --take-over to change it",
                              cli_quote(options->path));
    return 0;
}

void destination_close(struct destination *d)
{
    int *const fds[] = {&d->root, &d->state, &d->tree, &d->held, &d->fresh, &d->lock};

    for (size_t i = 0; i < ARRAY_SIZE(fds); i++)
        close_fd(fds[i]);
    json_decref(TAKE(d->witnesses));
    plan_fini(&d->plan);
}

/* ---- durability ---- */

static int sync_each(struct destination *d, struct plan_tree *t, uint32_t from, uint32_t to, bool staged)
{
    for (uint32_t i = from; i < to; i++) {
        const struct item *it = &d->plan.items[i];
        bool is_file = t->side == NEW && S_ISREG(it->attrs.mode) && !(it->flags & ITEM_LINK);
        const char *name;
        int dir;

        if (!item_in(it, t->side) || item_is_absent(it) || (staged ? !item_is_created(it) : !is_file && !S_ISDIR(it->attrs.mode)))
            continue;
        dir = plan_tree_find(t, i, &name);
        if (dir < 0 || ((is_file || S_ISDIR(it->attrs.mode)) && sync_at(dir, name) < 0) || (staged && sync_at(dir, ".") < 0))
            return -1;
    }
    return fsync(d->held) < 0 || fsync(d->fresh) < 0 ? -1 : fsync(d->state);
}

int destination_sync(struct destination *d, struct plan_tree *t, uint32_t from, uint32_t to, bool staged)
{
    int r = d->sync == SYNC_EACH_FILE ? sync_each(d, t, from, to, staged)
            : d->sync == SYNC_TERCET  ? ioctl(d->root, TERCET_IOC_SYNC)
                                      : syncfs(d->root);

    return r < 0 ? mirror_fail_errno("cannot sync %s", cli_quote(d->options.path)) : 0;
}

/* ---- the files of a run ---- */

int destination_channel(const struct destination *d, const char *name, int flags, struct channel *ret)
{
    int fd = openat(d->root, name, flags | O_NOFOLLOW | O_CLOEXEC, 0600);
    bool reads = (flags & O_ACCMODE) == O_RDONLY;
    FILE *file = fd < 0 ? NULL : fdopen(fd, reads ? "r" : "w");

    *ret = (struct channel){.in = reads ? file : NULL, .out = reads ? NULL : file, .name = name, .is_file = true};
    if (file)
        return 0;
    close_fd(&fd);
    return mirror_fail_errno("cannot open %s", name);
}

int destination_write_plan(const struct destination *d, const char *name, const struct plan *p)
{
    struct channel file;
    int r = destination_channel(d, name, O_WRONLY | O_CREAT | O_TRUNC, &file);

    if (r == 0 && (channel_send_plan(&file, p) < 0 || channel_flush(&file) < 0))
        r = -1;
    if (r == 0 && fsync(fileno(file.out)) < 0)
        r = mirror_fail_errno("cannot sync %s", name);
    channel_close(&file);
    return r;
}

int destination_read_plan(const struct destination *d, const char *name, struct plan *ret)
{
    struct channel file;
    int r;

    *ret = (struct plan){0};
    r = destination_channel(d, name, O_RDONLY, &file) < 0 ? -1 : channel_receive_plan(&file, d->without, ret);
    channel_close(&file);
    if (r < 0)
        plan_fini(ret);
    return r;
}

int destination_accept_plan(struct destination *d)
{
    for (struct item *it = d->plan.items; it < d->plan.items + d->plan.n; it++) {
        bool reserved = item_in(it, NEW) && strcmp(it->at[NEW].name, d->snapdir) == 0;

        if ((reserved && (!d->may_skip || it == d->plan.items)) || (item_in(it, OLD) && strcmp(it->at[OLD].name, d->snapdir) == 0))
            return mirror_fail_as(FAIL_REFUSED, "the source has an entry named %s, which is the snapshot directory here; rename it, or "
                                  "mount the destination with another -o snapdir=NAME", d->snapdir);
        it->skip = d->may_skip && (it->skip & SKIP_ATTRIBUTES) ? SKIP_ATTRIBUTES | SKIP_SOURCE : 0; /* The sender may set no other. */
        if (reserved)
            item_skip(it, SKIP_MISSING, EEXIST);
        if (d->may_skip && (it->flags & ITEM_LINK))
            d->plan.items[it->link].is_linked = true;
    }
    for (uint32_t i = 0; i < d->plan.n; i++)
        skipped_inherit(&d->plan, i);
    return 0;
}

static int replay_marks(struct destination *d)
{
    struct channel log;
    int r = destination_channel(d, "state/patch", O_RDONLY, &log);

    // NOLINTNEXTLINE(clang-analyzer-unix.Stream): the stream is open if r is 0
    while (r == 0 && (uint64_t)ftello(log.in) < d->patch_bytes) {
        union frame frame;
        int type = channel_receive(&log, &frame);

        if (type == FRAME_SKIP && frame.skip.item < d->plan.n)
            item_skip(&d->plan.items[frame.skip.item], frame.skip.skip, (int)frame.skip.error);
        else if (type != FRAME_DATA)
            r = channel_unexpected(&log, type);
    }
    channel_close(&log);
    for (uint32_t i = 0; i < d->plan.n; i++)
        skipped_inherit(&d->plan, i);
    return r;
}

int destination_load_plan(struct destination *d)
{
    if (d->plan.n)
        return 0;
    if (destination_read_plan(d, "state/plan", &d->plan) == 0 && destination_accept_plan(d) == 0 && (!d->may_skip || replay_marks(d) == 0))
        return 0;
    plan_fini(&d->plan);
    return -1;
}

bool destination_refuses(const struct destination *d)
{
    return d->may_skip && error_is_refusal(errno);
}

/* A sender that cannot skip files has always accepted a time that the filesystem has changed. */
int destination_set_attributes(const struct destination *d, int dir, const char *name, const struct item *it)
{
    if (attributes_apply(dir, name, d->without, &it->attrs) == 0 || (!d->may_skip && errno == EOVERFLOW))
        return 0;
    return destination_refuses(d) ? 1 : -1;
}

/* Deletes the files in the subdirectory @name of @top, and moves its own subdirectories up into @top. */
static int dissolve(int top, const char *name)
{
    int dir = openat(top, name, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    struct listing l = {0};
    int r = dir < 0 ? -1 : listing_read(dir, &l);

    for (size_t i = 0; r == 0 && i < l.n; i++) {
        char unique[32];

        (void)snprintf(unique, sizeof(unique), "inode-%llu", (unsigned long long)l.entries[i].ino);
        r = l.entries[i].is_dir ? renameat(dir, l.entries[i].name, top, unique) : unlinkat(dir, l.entries[i].name, 0);
    }
    listing_free(&l);
    close_fd(&dir);
    return r < 0 ? -1 : unlinkat(top, name, AT_REMOVEDIR);
}

/* Flattening the tree needs no recursion, and fails at a mount point instead of entering it. */
int empty_directory(int dir)
{
    for (bool more = true; more;) {
        struct listing l;
        int r = listing_read(dir, &l);

        more = false;
        for (size_t i = 0; r == 0 && i < l.n; i++) {
            more = more || l.entries[i].is_dir;
            r = l.entries[i].is_dir ? dissolve(dir, l.entries[i].name) : unlinkat(dir, l.entries[i].name, 0);
        }
        listing_free(&l);
        if (r < 0)
            return -1;
    }
    return 0;
}

/* The plan goes first, which ends the run even on a disk that is too full for a new status file. */
int destination_clear(struct destination *d)
{
    if ((unlinkat(d->state, "plan", 0) == 0 ? fsync(d->state) < 0 : errno != ENOENT) || empty_directory(d->held) < 0 ||
        empty_directory(d->fresh) < 0 || (unlinkat(d->state, "patch", 0) < 0 && errno != ENOENT))
        return mirror_fail_errno("cannot delete the leftovers in %s/state", cli_quote(d->options.path));
    return 0;
}
