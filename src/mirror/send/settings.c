/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the settings.json of a mirror (see settings.h). */
#include "mirror/send/settings.h"

#include "common/base/text.h"
#include "common/wire/messages/retention.h"
#include "common/wire/messages/versioning.h"
#include "mirror/plan/diff.h"

#define SETTINGS_BYTES_MAX (WIRE_BODY_MAX - 1024)

/* ---- paths: JSON has no place for arbitrary bytes, so those and '%' are written as %XX ---- */

static json_t *path_encode(const char *path)
{
    size_t n = strlen(path), used = 0;
    char *text = tc_malloc(3 * n + 1);
    json_t *string;

    for (size_t at = 0, length; at < n; at += length) {
        length = path[at] == '%' ? 0 : text_printable_char(path + at, n - at);
        memcpy(text + used, path + at, length);
        used += length ? length : (size_t)snprintf(text + used, 4, "%%%02X", (unsigned char)path[at]);
        length += !length;
    }
    string = json_stringn(text, used);
    free(text);
    return string;
}

/* ---- collecting ---- */

struct collection {
    json_t *list;
    struct protected_paths protected;
};

/* The object is empty if @lock has no mode. */
static json_t *retention_json(uint32_t lock, uint64_t keep_s)
{
    if (!(lock & RETAIN_MODES))
        return json_object();
    return json_pack("{s:I,s:b}", "keep_seconds", (json_int_t)keep_s, "compliance", (lock & RETAIN_COMPLIANCE) != 0);
}

static void add_protection(struct collection *all, const char *path, const struct dir_settings *s, json_t *o)
{
    if (s->versioned && !all->protected.versioned)
        all->protected.versioned = cli_keep(tc_strdup(path));
    if ((s->lock & RETAIN_WRITE_ONCE) && !all->protected.write_once)
        all->protected.write_once = cli_keep(tc_strdup(path));
    if (s->versioned && s->versioning != VERSIONING_SUSPENDED) /* A leader of release 0.4.0 tells only the former. */
        json_object_set_new(o, "versioned", json_true());
    if (s->lock)
        json_object_set_new(o, s->lock & RETAIN_WRITE_ONCE ? "write_once" : "object_lock", retention_json(s->lock, s->retain_for));
    if (s->lock_idle)
        json_object_set_new(json_object_get(o, "write_once"), "idle_seconds", json_integer((json_int_t)s->lock_idle));
    if (s->schedule.lock)
        json_object_set_new(o, "snapshot_lock", retention_json(s->schedule.lock, s->schedule.lock_s));
}

static void add_directory(void *arg, const char *path, const struct dir_settings *s)
{
    const uint32_t kept[] = {s->schedule.hourly, s->schedule.daily, s->schedule.weekly, s->schedule.monthly};
    json_t *o = json_pack("{s:o}", "path", path_encode(path)), *schedule = json_object();
    struct collection *all = arg;

    if (s->bytes || s->soft_bytes || s->files || s->soft_files)
        json_object_set_new(o, "quota", json_pack("{s:I,s:I,s:I,s:I}", "hard_bytes", (json_int_t)s->bytes, "soft_bytes",
                                                  (json_int_t)s->soft_bytes, "hard_files", (json_int_t)s->files, "soft_files",
                                                  (json_int_t)s->soft_files));
    for (size_t i = 0; i < ARRAY_SIZE(settings_periods); i++) {
        if (kept[i])
            json_object_set_new(schedule, settings_periods[i], kept[i] == SCHEDULE_ALL ? json_string("all") : json_integer(kept[i]));
    }
    if (json_object_size(schedule))
        json_object_set(o, "snapshot_schedule", schedule);
    json_decref(schedule);
    if (s->has_retention)
        json_object_set_new(o, "trash_keep_seconds", json_integer((json_int_t)s->retention));
    if (s->class_name.n)
        json_object_set_new(o, "class", json_stringn(s->class_name.p, s->class_name.n));
    if (s->own_keys)
        json_object_set_new(o, "own_keys", json_true());
    add_protection(all, path, s, o);
    if (json_object_size(o) > 1)
        json_array_append(all->list, o);
    json_decref(o);
}

char *settings_collect(int top, struct protected_paths *out_protected)
{
    json_t *list = json_array(), *doc = json_pack("{s:i,s:o}", "format", SETTINGS_FORMAT, "directories", list);
    struct collection all = {.list = list};
    char *text = diff_settings(top, add_directory, &all) < 0 ? NULL : json_dumps(doc, JSON_INDENT(2));

    *out_protected = all.protected;
    json_decref(doc);
    if (text && strlen(text) > SETTINGS_BYTES_MAX) {
        (void)mirror_fail_as(FAIL_LIMIT, "the settings of the directories exceed 8 MiB; mirror the subdirectories separately");
        free(TAKE(text));
    }
    return text;
}
