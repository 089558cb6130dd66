/* SPDX-License-Identifier: Apache-2.0 */
/* Records the results of a mirror's runs and verifications on this host, and reports failures to the cluster (see outcome.h). */
#include "mirror/send/outcome.h"

#include <fcntl.h>
#include <libgen.h>
#include <time.h>

#include "common/base/json_any.h"
#include "control/mount_request.h"
#include "mirror/send/sender.h"

/* ---- the mirrored directory ---- */

/* The number of the mirrored directory if it is in the cluster of @here, or else 0. */
static uint64_t remembered(const json_t *results, const struct directory_id *here)
{
    return *here->cluster && strcmp(json_text(results, "cluster", ""), here->cluster) == 0 ? json_u64(results, "directory", 0) : 0;
}

static void remember(json_t *results, const char *source)
{
    struct directory_id id;

    if (directory_identify(source, &id))
        json_object_update_new(results, json_pack("{s:s,s:s,s:I}", "source", source, "cluster", id.cluster, "directory",
                                                  (json_int_t)id.ino));
}

void outcome_remember_source(const struct mirror_store *s, const struct mirror *m)
{
    json_t *results = mirrors_results(s, m->name);

    remember(results, m->source);
    mirrors_save_results(s, m->name, results);
}

int outcome_check_source(const struct mirror_store *s, const struct mirror *m)
{
    json_t *results = mirrors_results(s, m->name);
    struct directory_id id;
    uint64_t mirrored = directory_identify(m->source, &id) ? remembered(results, &id) : 0;

    json_decref(results);
    if (!mirrored || mirrored == id.ino)
        return 0;
    return mirror_fail_as(FAIL_REFUSED, "%s is no longer the directory that was mirrored. If that was renamed, tercet status shows its new "
                          "name; move it back, or mirror the new one with tercet mirror add --take-over", cli_quote(m->source));
}

/* ---- the cluster ---- */

/* Opens @path, or else the nearest directory above it that is on a Tercet mount. */
static int open_nearest(const char *path, struct directory_id *ret, bool *ret_exact)
{
    char *copy = tc_strdup(path), *at = copy;
    int fd = -1;

    for (*ret_exact = true;; *ret_exact = false) {
        if (directory_identify(at, ret))
            fd = open(at, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        if (fd >= 0 || strcmp(at, "/") == 0 || strcmp(at, ".") == 0)
            break;
        at = dirname(at);
    }
    free(copy);
    return fd;
}

static bool is_news(const struct mirror *m, uint64_t dir, const struct mirror_report *report)
{
    struct source source;
    struct stat st;
    bool known = source_open(&source, m) == 0 && fstat(source.dir, &st) == 0 && st.st_ino == dir;
    bool news = !known || (source.n > 0 && ((source.faults & ~report->cleared) | report->failed) != source.faults);

    source_close(&source);
    return news;
}

/* Returns NULL, or the reason why the cluster was not told. */
static const char *publish(const struct mirror *m, const json_t *results, const struct mirror_report *report)
{
    struct snapshot_req req = {.has_ctx = true, .name = wire_str_of(""), .has_report = true, .report = *report};
    struct directory_id here;
    bool exact = false;
    int fd = m->source ? open_nearest(m->source, &here, &exact) : -1, r = 0;

    if (fd >= 0)
        req.ino = remembered(results, &here) ? remembered(results, &here) : exact ? here.ino : 0;
    if (req.ino && is_news(m, req.ino, report)) {
        struct entry_res res;

        r = mount_request(fd, MSG_SNAPSHOT, &req, &res);
        r = r != 1 ? r : errno == EINVAL ? -TC_E_INVAL : errno == EROFS ? -TC_E_ROFS : -TC_E_IO;
    }
    close_fd(&fd);
    if (!req.ino)
        return "the source cannot be reached";
    if (r == -TC_E_OPNOTSUPP || r == -TC_E_INVAL)
        return "the upgrade is not complete; see tercet mount --upgrade and tercet meta upgrade";
    return r == 0 ? NULL : r == -TC_E_NOENT ? "the mirror has no snapshot" : tc_strerror(r);
}

/* ---- outcomes ---- */

uint32_t outcome_faults(const json_t *results)
{
    const json_t *verify = json_object_get(results, "verify");
    uint32_t faults = json_object_get(json_object_get(results, "run"), "error") ? MIRROR_RUN_FAILED : 0;

    if (json_object_get(verify, "error"))
        faults |= json_is_true(json_object_get(verify, "quick")) ? MIRROR_QUICK_FAILED : MIRROR_VERIFY_FAILED;
    return faults;
}

/*
 * Every failure that this host knows is reported again, in case an earlier report was lost. Only the current success clears anything,
 * because another host may have seen a failure since an earlier one.
 */
void outcome_record(const struct mirror_store *s, const struct mirror *m, enum mirror_fault kind, const char *error)
{
    struct mirror_report report = {.mirror = wire_str_of(m->name), .cleared = kind == MIRROR_VERIFY_FAILED ? MIRROR_UNVERIFIED : kind};
    json_t *results = mirrors_results(s, m->name);
    struct mirror located = *m;
    bool had_error = *mirror_error();
    const char *why;

    if (kind != MIRROR_QUICK_FAILED || !(outcome_faults(results) & MIRROR_VERIFY_FAILED))
        json_object_set_new(results, kind == MIRROR_RUN_FAILED ? "run" : "verify",
                            json_pack("{s:I,s:b,s:o*,s:o*}", "time", (json_int_t)time(NULL), "ok", !error, "error",
                                      error ? json_name(error) : NULL, "quick", kind == MIRROR_QUICK_FAILED ? json_true() : NULL));
    else if (!error)
        mirror_note("the last full verification failed, and only one without --quick can clear that");
    if (!error)
        remember(results, m->source);
    mirrors_save_results(s, m->name, json_incref(results));
    report.failed = outcome_faults(results);
    located.source = m->source ? m->source : json_text(results, "source", NULL);
    why = publish(&located, results, &report);
    if (why)
        mirror_note("this result does not appear in tercet status: %s", why);
    if (!had_error)
        mirror_error_clear();
    json_decref(results);
}
