/* SPDX-License-Identifier: Apache-2.0 */
/* Implements settings_restore.h. The file is not trusted. */
#include "cli/mirror/settings_restore.h"

#include <ctype.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/keys.h"
#include "cli/cluster/data.h"
#include "cli/files/protection.h"
#include "cli/mount/mount_cluster.h"
#include "common/wire/messages/class_admin.h"
#include "control/mount_request.h"
#include "mirror/document.h"
#include "mirror/send/settings.h"

/* JSON has no place for arbitrary bytes, so those and '%' are written as %XX. */
static char *path_decode(const char *text)
{
    char *path = tc_strdup(text), *out = path;

    for (; *text; text++) {
        bool escaped = text[0] == '%' && isxdigit((unsigned char)text[1]) && isxdigit((unsigned char)text[2]);

        *out++ = (char)(escaped ? strtol((const char[]){text[1], text[2], 0}, NULL, 16) : *text);
        text += escaped ? 2 : 0;
    }
    *out = '\0';
    return path;
}

static const struct field quota_fields[] = {
    {.key = "hard_bytes", .type = FIELD_NUMBER},
    {.key = "soft_bytes", .type = FIELD_NUMBER},
    {.key = "hard_files", .type = FIELD_NUMBER},
    {.key = "soft_files", .type = FIELD_NUMBER},
    {0},
};
static const struct field schedule_fields[] = {
    {.key = "hourly", .type = FIELD_NUMBER_OR_ALL, .max = SCHEDULE_ALL - 1},
    {.key = "daily", .type = FIELD_NUMBER_OR_ALL, .max = SCHEDULE_ALL - 1},
    {.key = "weekly", .type = FIELD_NUMBER_OR_ALL, .max = SCHEDULE_ALL - 1},
    {.key = "monthly", .type = FIELD_NUMBER_OR_ALL, .max = SCHEDULE_ALL - 1},
    {0},
};
static const struct field retention_fields[] = {
    {.key = "keep_seconds", .type = FIELD_NUMBER, .max = RETAIN_MAX_S},
    {.key = "compliance", .type = FIELD_FLAG},
    {.key = "idle_seconds", .type = FIELD_NUMBER, .max = WRITE_ONCE_IDLE_MAX_S},
    {0},
};
static const struct field directory_fields[] = {
    {.key = "path", .type = FIELD_TEXT, .required = true},
    {.key = "quota", .type = FIELD_OBJECT, .members = quota_fields},
    {.key = "snapshot_schedule", .type = FIELD_OBJECT, .members = schedule_fields},
    {.key = "trash_keep_seconds", .type = FIELD_NUMBER},
    {.key = "class", .type = FIELD_TEXT},
    {.key = "own_keys", .type = FIELD_FLAG},
    {.key = "versioned", .type = FIELD_FLAG},
    {.key = "object_lock", .type = FIELD_OBJECT, .members = retention_fields},
    {.key = "write_once", .type = FIELD_OBJECT, .members = retention_fields},
    {.key = "snapshot_lock", .type = FIELD_OBJECT, .members = retention_fields},
    {0},
};
static const struct field settings_fields[] = {
    {.key = "format", .type = FIELD_NUMBER, .required = true, .max = SETTINGS_FORMAT},
    {.key = "directories", .type = FIELD_LIST, .required = true, .members = directory_fields},
    {0},
};

struct restorer {
    struct context *context;
    int top;
    char *in_cluster; /* the path of the top from the root of the filesystem; only for --own-keys */
};

/* The file may come from a compromised host, so its paths can neither climb nor follow a link. @parents: create and open those. */
static int open_below(int top, const char *path, bool parents)
{
    char *copy = tc_strdup(path), *rest = copy;
    int fd = fcntl(top, F_DUPFD_CLOEXEC, 0);

    for (const char *name; fd >= 0 && (name = strsep(&rest, "/"));) {
        int next = -1;

        errno = EINVAL;
        if (*name && strcmp(name, "..") != 0) {
            if (parents && !rest)
                break;
            if (!parents || mkdirat(fd, name, 0755) == 0 || errno == EEXIST)
                next = openat(fd, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
        }
        close_fd(&fd);
        fd = next;
    }
    free(copy);
    return fd;
}

static int create_with_own_keys(struct restorer *t, const char *path, const json_t *o TC_UNUSED)
{
    char *full = tc_asprintf("%s/%s", t->in_cluster, path), why[600];
    int parent = open_below(t->top, path, true), r;
    uint64_t root;

    if (parent < 0)
        r = mirror_fail_errno("cannot create its parent");
    else if (ioctl(parent, TERCET_IOC_SYNC) < 0)
        r = mirror_fail_errno("cannot sync its parent");
    else if ((r = share_get(t->context->f, &t->context->members, full, &root, why, sizeof(why))) < 0)
        r = mirror_fail_as(context_failure(r), "%s", why);
    if (r == 0)
        printf("Created %s; give its clients a new key with: tercet key add NAME --dir=%s\n", cli_quote(full), cli_quote(full));
    close_fd(&parent);
    free(full);
    return r;
}

static int refused(const char *what, int r)
{
    return r == 0 ? 0 : mirror_fail_as(failure_of(r == 1 ? errno : r), "cannot set the %s: %s", what, mount_strerror(r));
}

static int restore_quota(struct restorer *t, uint64_t ino, const json_t *q)
{
    struct quota_req req = {.dir = ino, .mask = QUOTA_BYTES | QUOTA_SOFT_BYTES | QUOTA_FILES | QUOTA_SOFT_FILES,
                            .bytes = json_u64(q, "hard_bytes", 0), .soft_bytes = json_u64(q, "soft_bytes", 0),
                            .files = json_u64(q, "hard_files", 0), .soft_files = json_u64(q, "soft_files", 0)};

    return refused("quota", context_ask(t->context, &(struct leader_request){.type = MSG_QUOTA, .body = &req}, NULL));
}

/* A cluster without classes does not know the default one either, but keeps all data in it. */
static int restore_class(struct restorer *t, uint64_t ino, const char *name)
{
    const struct class_req req = {.op = CLASS_SET, .name = wire_str_of(name), .ino = ino};
    const int r = context_ask(t->context, &(struct leader_request){.type = MSG_CLASS, .body = &req}, NULL);

    if (r != -TC_E_NOENT && r != -TC_E_OPNOTSUPP && r != -TC_E_BAD_MESSAGE)
        return refused("storage class", r);
    if (strcmp(name, CLASS_DEFAULT_NAME) == 0)
        return 0;
    return mirror_fail_as(FAIL_NOT_FOUND, "this cluster has no storage class %s; add it with `tercet class add`, and run this command "
                          "again", cli_quote(name));
}

/* The files would otherwise be stored as replicas first, and might not fit. Copying them also restores the directory's mode. */
static int create_with_class(struct restorer *t, const char *path, const json_t *o)
{
    const char *slash = strrchr(path, '/');
    int parent = open_below(t->top, path, true), fd = -1, r;
    struct stat st, top;

    if (parent >= 0 && (mkdirat(parent, slash ? slash + 1 : path, 0700) == 0 || errno == EEXIST))
        fd = open_below(t->top, path, false);
    if (fd < 0 || fstat(fd, &st) < 0 || fstat(t->top, &top) < 0)
        r = mirror_fail_errno("cannot create it");
    else if (st.st_dev != top.st_dev)
        r = mirror_fail_as(FAIL_REFUSED, "it is on another filesystem");
    else if (ioctl(fd, TERCET_IOC_SYNC) < 0)
        r = mirror_fail_errno("cannot sync it");
    else
        r = restore_class(t, st.st_ino, json_text(o, "class", ""));
    if (r == 0)
        printf("%s has the class %s\n", cli_quote(path), cli_quote(json_text(o, "class", "")));
    close_fd(&parent);
    close_fd(&fd);
    return r;
}

/* Reads an object that retention_json() has made, or NULL. The result has the flag @kind too if there is such an object. */
static struct protection retention_read(const json_t *o, uint32_t kind)
{
    struct protection p = {.lock = o ? kind : 0, .keep_s = json_u64(o, "keep_seconds", 0), .idle_s = json_u64(o, "idle_seconds", 0)};

    if (p.keep_s)
        p.lock |= json_is_true(json_object_get(o, "compliance")) ? RETAIN_COMPLIANCE : RETAIN_GOVERNANCE;
    return p;
}

static int restore_protection(const struct restorer *t, int fd, const char *path, const json_t *o)
{
    const json_t *object_lock = json_object_get(o, "object_lock");
    const bool versioned = object_lock || json_is_true(json_object_get(o, "versioned"));
    struct protection now, want = versioned ? retention_read(object_lock, RETAIN_OBJECT_LOCK)
                                            : retention_read(json_object_get(o, "write_once"), RETAIN_WRITE_ONCE);
    char text[PROTECTION_TEXT], *obstacle;

    if (!versioned && !want.lock)
        return 0;
    want.versioning = versioned ? VERSIONING_ENABLED : VERSIONING_OFF;
    if (want.lock)
        cli_note(t->context->cli, "the files in %s lack the retention dates and legal holds that they had, because a mirror does not copy "
                 "those; set them again with `tercet lock`", cli_quote(path));
    now = protection_at(fd);
    if (protection_covers(&now, &want))
        return 0;
    obstacle = protection_restore(fd, &want);
    if (obstacle && *mirror_error()) { /* Only the first failure would be reported. */
        (void)cli_fail(t->context->cli, mirror_failure(), "%s: %s", cli_quote(path), mirror_error());
        mirror_error_clear();
    }
    if (obstacle)
        return mirror_fail_as(FAIL_INCOMPLETE, "it %s", cli_keep(obstacle));
    printf("%s is %s again, so its files will be locked for that long\n", cli_quote(path), protection_text(&want, text));
    return 0;
}

/* As in a rollback, a schedule that locks its snapshots is neither set nor changed. */
static int restore_schedule(const struct restorer *t, int fd, const char *path, const json_t *o)
{
    const json_t *schedule = json_object_get(o, "snapshot_schedule");
    const struct protection lock = retention_read(json_object_get(o, "snapshot_lock"), 0);
    struct snapshot_list_res now;
    struct snapshot_req req = {.has_ctx = true, .name = wire_str_of(""), .has_schedule = true};
    uint32_t *const kept[] = {&req.schedule.hourly, &req.schedule.daily, &req.schedule.weekly, &req.schedule.monthly};
    struct entry_res res;

    if (mount_request(fd, MSG_SNAPSHOT_LIST, &(struct snapshot_list_req){.has_ctx = true, .after = UINT32_MAX}, &now) == 0 &&
        now.schedule.lock) {
        cli_note(t->context->cli, "%s keeps its present snapshot schedule, because that locks its snapshots", cli_quote(path));
        return 0;
    }
    if (lock.lock)
        cli_note(t->context->cli, "%s %s", cli_quote(path), cli_keep(protection_schedule_note(lock.lock, lock.keep_s)));
    for (size_t i = 0; i < ARRAY_SIZE(settings_periods); i++)
        *kept[i] = json_is_string(json_object_get(schedule, settings_periods[i])) ?
            SCHEDULE_ALL : (uint32_t)json_u64(schedule, settings_periods[i], 0);
    return refused("snapshot schedule", mount_request(fd, MSG_SNAPSHOT, &req, &res));
}

static int restore_directory(struct restorer *t, const char *path, const json_t *o)
{
    const json_t *quota = json_object_get(o, "quota"), *schedule = json_object_get(o, "snapshot_schedule");
    struct trash_req keep = {.has_ctx = true, .op = TRASH_KEEP, .keep = json_u64(o, "trash_keep_seconds", 0)};
    int fd = open_below(t->top, path, false), r = 0;
    struct stat st, top;
    struct trash_res res;

    if (fd < 0 || fstat(fd, &st) < 0 || fstat(t->top, &top) < 0 || st.st_dev != top.st_dev) {
        r = fd < 0 ? mirror_fail_errno("cannot open it") : mirror_fail_as(FAIL_REFUSED, "it is on another filesystem");
        close_fd(&fd);
        return r;
    }
    if (quota)
        r |= restore_quota(t, st.st_ino, quota);
    if (*json_text(o, "class", ""))
        r |= restore_class(t, st.st_ino, json_text(o, "class", ""));
    if (schedule)
        r |= restore_schedule(t, fd, path, o);
    if (json_object_get(o, "trash_keep_seconds"))
        r |= refused("trash retention", mount_request(fd, MSG_TRASH, &keep, &res));
    if (json_is_true(json_object_get(o, "own_keys")) && !ino_share(st.st_ino))
        r = mirror_fail_as(FAIL_REFUSED, "it had its own keys, but is an ordinary directory now; delete it, run this command with "
                           "--own-keys, and copy its files again");
    else /* Locks would prevent that. */
        r |= restore_protection(t, fd, path, o);
    close_fd(&fd);
    return r;
}

/* The caller frees the result. Returns NULL unless @dir is on a mount of the whole filesystem. */
static char *path_in_cluster(const char *dir)
{
    struct mount_cluster *mount = tc_calloc(1, sizeof(*mount));
    char *real = realpath(dir, NULL), *path = NULL;
    struct stat st;

    if (real && mount_cluster_of_path(real, mount) == 0 && stat(mount->dir, &st) == 0 && st.st_ino == INO_ROOT &&
        strncmp(real, mount->dir, strlen(mount->dir)) == 0)
        path = tc_strdup(real + strlen(mount->dir));
    free(real);
    free(mount);
    return path;
}

struct tally {
    size_t done, failed;
};

/* Calls @restore for each directory that has the setting @key, or for all if that is NULL. */
static struct tally restore_each(struct restorer *t, const json_t *list, const char *key,
                                 int (*restore)(struct restorer *t, const char *path, const json_t *o))
{
    struct tally n = {0};
    const json_t *o;
    size_t i;

    json_array_foreach(list, i, o) {
        char *path;

        if (key && !json_is_true(json_object_get(o, key)) && !*json_text(o, key, ""))
            continue;
        path = path_decode(json_text(o, "path", ""));
        if (restore(t, path, o) == 0) {
            n.done++;
        } else {
            n.failed++;
            (void)cli_fail(t->context->cli, mirror_failure(), "%s: %s", cli_quote(path), mirror_error());
        }
        mirror_error_clear();
        free(path);
    }
    return n;
}

/* The classes come second, because their directories may be in those that have their own keys. */
static int restore_before_files(struct restorer *t, const json_t *list)
{
    const struct tally n = restore_each(t, list, "own_keys", create_with_own_keys);

    if (n.done + n.failed == 0)
        printf("No directory had its own keys\n");
    return n.failed || restore_each(t, list, "class", create_with_class).failed ? CLI_FAILED : CLI_OK;
}

static int restore_all(struct restorer *t, const json_t *list)
{
    const struct tally n = restore_each(t, list, NULL, restore_directory);

    printf("Restored the settings of %zu of %zu directories\n", n.done, n.done + n.failed);
    /* Those settings are extended attributes, so finding the buckets would take a walk of the tree. */
    printf("The ACLs, policies and lifecycle rules of any S3 buckets stay inactive until you put them again\n");
    return n.failed ? CLI_FAILED : CLI_OK;
}

int settings_restore(struct context *c, bool own_keys)
{
    const char *file = c->cli->args[0], *dir = c->cli->args[1];
    json_t *doc = document_read(AT_FDCWD, file, file);
    struct restorer t = {.context = c};
    int status;

    if (!doc && errno == ENOENT)
        return cli_fail_on(c->cli, file, ENOENT);
    if (doc && (!json_object_get(doc, "directories") || json_u64(doc, "format", 0) > SETTINGS_FORMAT))
        (void)mirror_fail_as(FAIL_CONFIG, "%s is not the settings.json of a mirror, or was written by a newer version", cli_quote(file));
    if (*mirror_error() || document_check(doc, settings_fields, file, true) < 0) {
        json_decref(doc);
        return cli_fail(c->cli, mirror_failure(), "%s", mirror_error());
    }
    status = tool_dir_open(c, dir, &(uint64_t){0});
    t.top = status == 0 ? mount_dir_open(c->cli, dir, NULL) : -1;
    t.in_cluster = t.top >= 0 && own_keys ? cli_keep(path_in_cluster(dir)) : NULL;
    if (t.top < 0)
        status = status ? status : CLI_FAILED;
    else if (own_keys && !t.in_cluster)
        status = cli_fail(c->cli, FAIL_REFUSED, "%s must be on a mount of the whole filesystem", cli_quote(dir));
    else
        status = (own_keys ? restore_before_files : restore_all)(&t, json_object_get(doc, "directories"));
    close_fd(&t.top);
    json_decref(doc);
    return status;
}
