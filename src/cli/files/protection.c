/* SPDX-License-Identifier: Apache-2.0 */
/* Implements protection.h through the mount. */
#include "cli/files/protection.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

const char *retention_mode_name(uint32_t lock)
{
    if (lock & RETAIN_COMPLIANCE)
        return "compliance";
    return lock & RETAIN_GOVERNANCE ? "governance" : NULL;
}

static const struct refusal {
    int error;
    enum failure code;
    const char *text;
} refusals[] = {
    {-TC_E_PERM, FAIL_REFUSED, "its retention can only be extended in the same mode; governance mode yields to --bypass-governance"},
    {-TC_E_ACCES, FAIL_PERMISSION, "this needs root outside a container and, unless it only locks files, a key with --governance"},
    {-TC_E_NOLCK, FAIL_REFUSED, "it is not in a write-once directory or a bucket with object lock; see `tercet lock set`"},
    {-TC_E_NODATA, FAIL_REFUSED, "its directory has no default retention; give --keep or --until"},
    {-TC_E_OPNOTSUPP, FAIL_REFUSED, "compliance mode is off; an administrator can allow it with `tercet lock policy --max=DURATION`"},
    {-TC_E_RANGE, FAIL_LIMIT, "that retention is longer than `tercet lock policy` allows, or than 200 years"},
    {-TC_E_INVAL, FAIL_REFUSED, "that time has already passed"},
    {-TC_E_BUSY, FAIL_AGAIN, "it is being written, recovered or counted; try again later"},
    {-TC_E_MLINK, FAIL_REFUSED, "it has another hard link, possibly in the trash; replace it with a copy"},
    {-TC_E_XDEV, FAIL_REFUSED, "it overlaps a versioned bucket or another write-once directory"},
    {-TC_E_LIMIT, FAIL_LIMIT, "the cluster has too many versioned buckets and write-once directories"},
    {-TC_E_VERSION, FAIL_TOO_OLD, "a metadata server is down or too old for locks; see `tercet status`"},
    {-TC_E_BAD_MESSAGE, FAIL_TOO_OLD, "the metadata leader is too old for locks; see `tercet status`"},
};

const char *retention_refusal(int r, enum failure *ret_code)
{
    for (const struct refusal *k = refusals; k < refusals + ARRAY_SIZE(refusals); k++) {
        if (k->error == r) {
            *ret_code = k->code;
            return k->text;
        }
    }
    return NULL;
}

struct protection protection_of(const struct dir_settings *s)
{
    return (struct protection){.versioning = s->versioning, .lock = s->lock, .keep_s = s->retain_for, .idle_s = s->lock_idle};
}

struct protection protection_at(int dir)
{
    int fd = openat(dir, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct protection p = {0};
    struct snapshot_list_res own;
    struct retention_res res;

    if (fd >= 0 && mount_request(fd, MSG_RETENTION_GET, &(struct retention_get_req){.has_ctx = true}, &res) == 0) {
        p = (struct protection){.lock = res.tree_lock, .keep_s = res.keep_s, .idle_s = res.idle_s};
        p.versioning = (p.lock & RETAIN_OBJECT_LOCK) || (!p.lock && mount_is_versioned(fd)) ? VERSIONING_ENABLED : VERSIONING_OFF;
    }
    if (p.versioning && !p.lock && /* Only the top of the bucket tells whether it is suspended. */
        mount_request(fd, MSG_SNAPSHOT_LIST, &(struct snapshot_list_req){.has_ctx = true, .after = SNAPSHOT_LIST_SETTINGS}, &own) == 0 &&
        own.settings.versioning)
        p.versioning = own.settings.versioning;
    close_fd(&fd);
    return p;
}

bool protection_covers(const struct protection *have, const struct protection *want)
{
    if (want->versioning == VERSIONING_ENABLED && have->versioning != VERSIONING_ENABLED)
        return false;
    if (want->lock & ~have->lock & RETAIN_OBJECT_LOCK)
        return false;
    if (!(want->lock & RETAIN_MODES))
        return true;
    return !(want->lock & ~have->lock & RETAIN_WRITE_ONCE) && (have->lock & (RETAIN_COMPLIANCE | (want->lock & RETAIN_MODES))) &&
           have->keep_s >= want->keep_s;
}

const char *protection_text(const struct protection *p, char out[PROTECTION_TEXT])
{
    const char *mode = retention_mode_name(p->lock), *kind = p->versioning ? "versioned" : "write-once";
    char keep[DURATION_TEXT];

    if (p->lock & RETAIN_OBJECT_LOCK)
        kind = "versioned with object lock";
    if (!mode)
        return kind;
    (void)snprintf(out, PROTECTION_TEXT, "%s (%s in %s mode)", kind, format_duration(p->keep_s, NS_PER_S, keep), mode);
    return out;
}

/* Returns a period as the options take it. */
static const char *period_option(uint64_t seconds, char out[32])
{
    const bool in_days = seconds % RETAIN_DAY_S == 0;

    (void)snprintf(out, 32, "%" PRIu64 "%s", in_days ? seconds / RETAIN_DAY_S : seconds, in_days ? "d" : "s");
    return out;
}

/* Returns like mount_request(). */
static int write_once_set(int dir, const struct protection *want)
{
    const struct retention_req req = {.has_ctx = true, .op = RETENTION_WRITE_ONCE, .mode = want->lock & RETAIN_MODES,
                                      .keep_s = want->keep_s, .idle_s = want->idle_s};
    int fd = openat(dir, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const int r = fd < 0 ? 1 : mount_request(fd, MSG_RETENTION, &req, &(struct retention_res){0});

    close_fd(&fd);
    return r;
}

char *protection_restore(int dir, const struct protection *want)
{
    char text[PROTECTION_TEXT], keep[32], idle[32];
    const char *was = protection_text(want, text), *why;
    int r = geteuid() == 0 ? 0 : -TC_E_ACCES;

    if (want->versioning)
        return tc_asprintf("was %s, which only S3 can set again; run `aws s3api put-bucket-versioning`%s for its bucket%s", was,
                           want->lock ? " and `aws s3api put-object-lock-configuration`" : "",
                           want->lock & RETAIN_MODES ? ", and then `tercet lock --recursive` on it" : "");
    if (dir >= 0)
        r = write_once_set(dir, want);
    if (r == 0)
        return NULL;
    why = retention_refusal(r, &(enum failure){0});
    return tc_asprintf("was %s, which cannot be set again: %s. To set it later, run `tercet lock set --keep=%s --idle=%s%s` on it",
                       was, why ? why : mount_strerror(r), period_option(want->keep_s, keep),
                       period_option(want->idle_s ? want->idle_s : WRITE_ONCE_IDLE_S, idle),
                       want->lock & RETAIN_COMPLIANCE ? " --compliance" : "");
}

char *protection_schedule_note(uint32_t mode, uint64_t lock_s)
{
    return tc_asprintf("has a snapshot schedule that no longer locks its snapshots; set it again with `tercet snapshot schedule`, and add "
                       "lock=%s%s", period_option(lock_s, (char[32]){0}), mode & RETAIN_COMPLIANCE ? " --compliance" : "");
}
