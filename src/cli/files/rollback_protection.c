/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of a rollback (rollback.h) that deals with versioning and locks, neither of which a copy from a snapshot has.
 *
 * In a versioned bucket, a file becomes a version as soon as it is in place, and so does the one that it replaces. A directory that was
 * deleted gets its write-once setting back after the last pass, because locks would obstruct the passes. One that has existed throughout
 * keeps its present setting, which was changed on purpose. Whatever stays less protected than it was gets a note or a problem.
 */
#include "cli/files/bucket.h"
#include "cli/files/rollback_int.h"

#include <fcntl.h>
#include <time.h>
#include <unistd.h>

#include "namespace/trash_rule.h"

struct lost_protection {
    struct lost_protection *next;
    const struct place *place;
    const char *path;
    struct protection wanted;
};

/* Takes both strings. */
static void note_add(struct rollback *r, char *path, char *text, bool is_file)
{
    char *both = tc_asprintf("%s\n%s", path, text);
    const size_t length = strlen(both);
    struct rollback_note *note;

    both[strlen(path)] = '\0';
    HASH_FIND(hh, r->protection_notes, both, length, note); /* Later passes visit it again. */
    if (!note && is_file && HASH_COUNT(r->protection_notes) >= NOTES_MAX) {
        r->protection_notes_truncated = true;
    } else if (!note) {
        note = tc_malloc(sizeof(*note));
        *note = (struct rollback_note){.text = both + strlen(path) + 1};
        note->path = TAKE(both);
        HASH_ADD_KEYPTR(hh, r->protection_notes, note->path, length, note);
    }
    free(both);
    free(path);
    free(text);
}

void protection_note(struct run *x, const char *name, char *text)
{
    if (x->kind == PASS_PLAN)
        free(text);
    else
        note_add(x->r, walk_path(&x->walk, name), text, name != NULL);
}

const struct protection *protection_here(struct run *x)
{
    const struct place *place = walk_here(&x->walk)->place;

    if (place != x->protection_place) {
        x->protection_place = place;
        x->protection = place && !x->leader_lacks_locks ? protection_at(here(x, LIVE)) : (struct protection){0};
    }
    return &x->protection;
}

/* ---- files ---- */

/* Sends a request about the file @name in @dir. Returns like mount_request(). */
static int file_ask(int dir, const char *name, uint16_t type, const void *req, struct retention_res *res)
{
    int fd = openat(dir, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    const int r = fd < 0 ? 1 : mount_request(fd, type, req, res);

    close_fd(&fd);
    return r;
}

/* Makes the live file @name a version. Returns like mount_request(). */
void protection_keep_present(struct run *x, const char *name, const struct stat *is)
{
    const bool is_temporary = strncmp(name, TRASH_UNFINISHED_PREFIX, strlen(TRASH_UNFINISHED_PREFIX)) == 0;

    if (is_real(x) && S_ISREG(is->st_mode) && protection_here(x)->versioning && !is_temporary)
        (void)!bucket_keep(here(x, LIVE), name); /* If that fails, the snapshot that undoes the rollback still has the file. */
}

static const char *why_not_kept(int r)
{
    switch (r) {
    case -TC_E_VERSION:
    case -TC_E_INVAL:
        return "the mount or the cluster's feature level is too old; see `tercet status`";
    case -TC_E_MLINK:
        return "it has another hard link, possibly in the trash";
    case -TC_E_ACCES:
    case -TC_E_PERM:
        return "only its owner and root can ask for that";
    default:
        return mount_strerror(r);
    }
}

/* Returns whether the file that has just got the name @name is a version now. */
static bool file_protect(struct run *x, const char *name)
{
    const struct retention_req lock = {.has_ctx = true, .op = RETENTION_DEFAULT};
    const bool has_default = protection_here(x)->lock & RETAIN_MODES;
    const int r = bucket_keep(here(x, LIVE), name);
    char *note;

    if (r == 0)
        return true;
    note = tc_asprintf("is %s, so a mount can overwrite it: %s", has_default ? "neither a version nor locked" : "not a version",
                       why_not_kept(r));
    if (has_default && file_ask(here(x, LIVE), name, MSG_RETENTION, &lock, &(struct retention_res){0}) == 0) { /* as in release 0.4.0 */
        free(note);
        return true;
    }
    protection_note(x, name, note);
    return false;
}

/* Whether a retention in the mode of @lock that ends at @until is as strict as the one in the snapshot. */
static bool retention_covers(uint32_t lock, uint64_t until, const struct retention_res *saved)
{
    return (lock & (RETAIN_COMPLIANCE | (saved->had_lock & RETAIN_MODES))) && until >= saved->had_until;
}

/* With @gets_default, the file has the default retention of its directory, or will have it soon. */
static void note_lost_locks(struct run *x, const char *name, bool gets_default)
{
    const struct retention_get_req req = {.has_ctx = true};
    const uint64_t now = ((uint64_t)time(NULL) + 1) * NS_PER_S;
    struct retention_res saved, live = {0};
    char until[TIME_TEXT];
    const int r = file_ask(here(x, SAVED), name, MSG_RETENTION_GET, &req, &saved);

    x->leader_lacks_locks = r == -TC_E_BAD_MESSAGE;
    if (r != 0 || !saved.had_lock)
        return;
    if (is_real(x) && file_ask(here(x, LIVE), name, MSG_RETENTION_GET, &req, &live) != 0)
        live = (struct retention_res){0};
    if (saved.had_lock & ~live.lock & RETAIN_LEGAL_HOLD)
        protection_note(x, name, tc_strdup("lacks the legal hold that it had in the snapshot; place it again with `tercet lock hold`"));
    if (saved.had_until <= now || retention_covers(live.lock, live.until, &saved) ||
        (gets_default && retention_covers(protection_here(x)->lock, now + protection_here(x)->keep_s * NS_PER_S, &saved)))
        return;
    protection_note(x, name, tc_asprintf("lacks the %s retention until %s that it had in the snapshot; set it again with `tercet lock "
                                         "--until`", retention_mode_name(saved.had_lock), format_time(saved.had_until, until)));
}

void protection_file_restored(struct run *x, const char *name, const struct stat *was)
{
    bool gets_default = true;

    if (x->kind == PASS_PLAN || !S_ISREG(was->st_mode) || x->leader_lacks_locks)
        return;
    if (is_real(x) && protection_here(x)->versioning)
        gets_default = file_protect(x, name);
    note_lost_locks(x, name, gets_default);
}

/* ---- directories ---- */

static void restore_later(struct run *x, const struct protection *wanted)
{
    const struct place *place = walk_here(&x->walk)->place;
    struct lost_protection *lost = x->lost;

    while (lost && lost->place != place)
        lost = lost->next;
    if (lost)
        return;
    lost = pool_alloc(&x->walk.pool, sizeof(*lost));
    *lost = (struct lost_protection){.next = x->lost, .place = place, .path = run_path(x, NULL), .wanted = *wanted};
    x->lost = lost;
}

bool protection_enter(struct run *x, const struct dir_settings *then)
{
    const struct walk_level *l = walk_here(&x->walk);
    const struct protection wanted = protection_of(then);
    const struct protection *now = x->kind != PASS_PLAN && (wanted.versioning || wanted.lock) ? protection_here(x) : &wanted;
    char text[PROTECTION_TEXT], *obstacle;

    if (protection_covers(now, &wanted))
        return false;
    if (l->place && (l->place->ino == ino_count(l->saved_ino) || now->versioning || now->lock)) {
        protection_note(x, NULL, tc_asprintf("was %s in the snapshot, but keeps its present setting", protection_text(&wanted, text)));
        return false;
    }
    obstacle = protection_restore(-1, &wanted);
    if (obstacle) {
        rollback_problem(x->r, walk_path(&x->walk, NULL), obstacle);
        return false;
    }
    if (is_real(x))
        restore_later(x, &wanted);
    else
        protection_note(x, NULL, tc_asprintf("would be %s again", protection_text(&wanted, text)));
    return true;
}

void protection_finish(struct run *x)
{
    for (const struct lost_protection *lost = x->lost; lost; lost = lost->next) {
        int fd = walk_open_place(&x->walk, lost->place, &(struct stat){0});
        char *obstacle = fd < 0 ? tc_asprintf("cannot be made write-once again: %s", strerror(-fd)) : protection_restore(fd, &lost->wanted);
        char text[PROTECTION_TEXT];

        close_fd(&fd);
        if (obstacle)
            rollback_problem(x->r, tc_strdup(lost->path), obstacle);
        else
            note_add(x->r, tc_strdup(lost->path), tc_asprintf("is %s again, so its files will be locked for that long",
                                                              protection_text(&lost->wanted, text)), false);
    }
}
