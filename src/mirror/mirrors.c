/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps this host's mirrors in files (see mirrors.h). NAME.json, in the directory `mirrors` beside the configuration, is the definition;
 * NAME.last has the latest results, and NAME.lock is the lock.
 */
#include "mirror/mirrors.h"

#include <fcntl.h>
#include <libgen.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/input.h"
#include "common/base/json_any.h"
#include "common/host/program.h"
#include "mirror/document.h"
#include "namespace/mirror_name.h"

#define SUFFIX ".json"

void mirrors_open(struct mirror_store *s, const char *config_path)
{
    const char *slash = strrchr(config_path, '/');

    *s = (struct mirror_store){.is_system = strcmp(config_path, CONFIG_PATH_DEFAULT) == 0, .lock = -1};
    s->definitions = tc_asprintf("%.*smirrors", slash ? (int)(slash + 1 - config_path) : 0, config_path);
    s->results = tc_strdup(s->is_system ? STATE_DIR_DEFAULT "/mirrors" : s->definitions);
}

static const char *path_of(const char *dir, const char *name, const char *suffix)
{
    return cli_keep(tc_asprintf("%s/%s%s", dir, name, suffix));
}

static int open_created(const char *path)
{
    int fd;

    (void)mkdir(dirname(cli_keep(tc_strdup(path))), 0755);
    fd = mkdir(path, 0700) < 0 && errno != EEXIST ? -1 : open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return fd < 0 ? mirror_fail_errno("cannot open %s", cli_quote(path)) : fd;
}

/* Takes @doc. */
static int save_in(const char *path, const char *name, const char *suffix, json_t *doc)
{
    const char *file = cli_keep(tc_asprintf("%s%s", name, suffix));
    int dir = open_created(path), r = dir < 0 ? -1 : json_save(dir, file, json_incref(doc));

    json_decref(doc);
    close_fd(&dir);
    return r;
}

static int delete_in(const char *dir, const char *name, const char *suffix)
{
    const char *path = path_of(dir, name, suffix);

    return unlink(path) < 0 && errno != ENOENT ? mirror_fail_errno("cannot delete %s", cli_quote(path)) : 0;
}

int mirrors_lock(struct mirror_store *s, const char *name)
{
    int dir = open_created(s->results);

    s->lock = dir < 0 ? -1 : open(path_of(s->results, name, ".lock"), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    close_fd(&dir);
    if (s->lock >= 0 && flock(s->lock, LOCK_EX | LOCK_NB) == 0)
        return 0;
    if (s->lock >= 0 && errno == EWOULDBLOCK)
        mirror_note("waiting for another run or verification to finish");
    return s->lock < 0 || flock(s->lock, LOCK_EX) < 0 ? mirror_fail_errno("cannot lock the mirror") : 0;
}

int mirrors_list(const struct mirror_store *s, struct listing *ret)
{
    int dir = open(s->definitions, O_PATH | O_DIRECTORY | O_CLOEXEC), r = 0;
    size_t n = 0;

    *ret = (struct listing){0};
    if (dir < 0 ? errno != ENOENT : listing_read(dir, ret) < 0)
        r = mirror_fail_errno("cannot list %s", cli_quote(s->definitions));
    close_fd(&dir);
    for (size_t i = 0; i < ret->n; i++) {
        const char *name = ret->entries[i].name, *dot = strchr(name, '.');

        if (dot && strcmp(dot, SUFFIX) == 0) {
            ret->entries[n].name = pool_copy(&ret->names, name, (size_t)(dot - name));
            n += mirror_name_valid(ret->entries[n].name);
        }
    }
    ret->n = n;
    return r;
}

bool mirrors_has(const struct mirror_store *s, const char *name)
{
    return access(path_of(s->definitions, name, SUFFIX), F_OK) == 0 || errno != ENOENT;
}

int mirrors_load(const struct mirror_store *s, const char *name, struct mirror *ret)
{
    static const struct field fields[] = {
        {.key = "source", .type = FIELD_TEXT, .required = true},
        {.key = "destination", .type = FIELD_TEXT, .required = true},
        {.key = "interval_s", .type = FIELD_NUMBER, .required = true, .max = UINT32_MAX},
        {.key = "keep_s", .type = FIELD_NUMBER, .required = true},
        {.key = "rate", .type = FIELD_NUMBER},
        {.key = "ssh", .type = FIELD_TEXT},
        {.key = "after", .type = FIELD_TEXT},
        {.key = "lock_s", .type = FIELD_NUMBER},
        {.key = "compliance", .type = FIELD_FLAG},
        {.key = "without_versions", .type = FIELD_FLAG},
        {0},
    };
    const char *path = path_of(s->definitions, name, SUFFIX);
    json_t *doc = document_read(AT_FDCWD, path, path);
    int r = doc               ? document_check(doc, fields, path, true)
            : errno == ENOENT ? mirror_fail_as(FAIL_NOT_FOUND, "this host has no such mirror; see tercet mirror status")
                              : -1;

    *ret = (struct mirror){.name = name, .doc = doc};
    ret->source = json_text(doc, "source", NULL);
    ret->destination = json_text(doc, "destination", NULL);
    ret->ssh = json_text(doc, "ssh", NULL);
    ret->after = json_text(doc, "after", NULL);
    ret->interval_s = json_u64(doc, "interval_s", 0);
    ret->rate = json_u64(doc, "rate", 0);
    ret->keep_s = json_u64(doc, "keep_s", 0);
    ret->lock_s = json_u64(doc, "lock_s", 0);
    ret->compliance = json_is_true(json_object_get(doc, "compliance"));
    ret->without_versions = json_is_true(json_object_get(doc, "without_versions"));
    if (r == 0 && (input_has_variable(ret->source) || input_has_variable(ret->destination)))
        fprintf(stderr, "tercet mirror: warning: %s: variables are not expanded in the source and the destination\n", cli_quote(path));
    return r;
}

int mirrors_save(const struct mirror_store *s, const struct mirror *m)
{
    json_t *doc = json_pack("{s:s,s:s,s:I,s:I,s:I,s:s*,s:s*}", "source", m->source, "destination", m->destination, "interval_s",
                            (json_int_t)m->interval_s, "rate", (json_int_t)m->rate, "keep_s", (json_int_t)m->keep_s, "ssh", m->ssh, "after",
                            m->after);

    if (m->lock_s) /* These keys are omitted unless they are used, because earlier releases do not know them. */
        json_object_update_new(doc, json_pack("{s:I,s:b}", "lock_s", (json_int_t)m->lock_s, "compliance", m->compliance));
    if (m->without_versions)
        json_object_set_new(doc, "without_versions", json_true());
    return save_in(s->definitions, m->name, SUFFIX, doc);
}

int mirrors_delete(const struct mirror_store *s, const char *name)
{
    return delete_in(s->results, name, ".last") < 0 || delete_in(s->definitions, name, SUFFIX) < 0 ? -1
                                                                                                   : delete_in(s->results, name, ".lock");
}

/* Only the command writes this file. If it is lost, the cluster still has the faults. */
json_t *mirrors_results(const struct mirror_store *s, const char *name)
{
    json_t *doc = json_load_file(path_of(s->results, name, ".last"), 0, NULL);

    if (json_is_object(doc))
        return doc;
    json_decref(doc);
    return json_object();
}

void mirrors_save_results(const struct mirror_store *s, const char *name, json_t *results)
{
    bool had_error = *mirror_error();

    if (save_in(s->results, name, ".last", results) < 0 && !had_error) /* The cluster is told regardless. */
        mirror_error_clear();
}

/* ---- timers ---- */

static int write_interval(const char *directory, uint64_t interval_s)
{
    char *text = tc_asprintf("# Written by tercet mirror add.\n[Timer]\nOnUnitActiveSec=%llu\n", (unsigned long long)interval_s);
    int dir = mkdir(directory, 0755) < 0 && errno != EEXIST ? -1 : open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int r = dir < 0 ? mirror_fail_errno("cannot create %s", directory) : file_replace(dir, "interval.conf", text, strlen(text));

    if (r == 0 && fchmodat(dir, "interval.conf", 0644, 0) < 0) /* systemd warns about units that not everyone can read. */
        r = mirror_fail_errno("cannot change the mode of %s/interval.conf", directory);
    close_fd(&dir);
    free(text);
    return r;
}

int timers_set(const char *name, uint64_t interval_s)
{
    const char *run = cli_keep(tc_asprintf("tercet-mirror@%s.timer", name)), *directory = path_of("/etc/systemd/system", run, ".d");
    const char *verify = cli_keep(tc_asprintf("tercet-mirror-verify@%s.timer", name));
    const char *verb = interval_s ? "enable" : "disable";
    const char *const reload[] = {"systemctl", "daemon-reload", NULL};
    const char *const change[] = {"systemctl", "--quiet", verb, "--now", run, verify, NULL};
    bool needed = interval_s || access(directory, F_OK) == 0;
    int r = interval_s ? write_interval(directory, interval_s) : 0;

    if (r == 0 && needed && (program_run(reload, false) != 0 || program_run(change, false) != 0))
        r = mirror_fail_as(FAIL_SYSTEM, "`systemctl %s --now %s %s` failed; if Tercet's systemd units are not installed, use "
                           "--no-systemd", verb, run, verify);
    if (r == 0 && !interval_s && delete_in(directory, "interval", ".conf") == 0)
        (void)rmdir(directory);
    return r;
}
