/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The private interface between the parts of a snapshot rollback (rollback.h). rollback.c walks the two trees and handles directories,
 * rollback_files.c handles all other files, and rollback_settings.c handles quotas, snapshot schedules and trash retention.
 * rollback_protection.c handles versioning and locks, and rollback_privacy.c keeps private files private meanwhile.
 *
 * A rollback makes several passes over the tree in the snapshot (SAVED) and the live tree (LIVE). The first ones are plans, which change
 * nothing. The caller in the caller_ functions is the user who runs the command, and a scope is a quota that covers part of the tree.
 */
#pragma once

#include "cli/files/dir_access.h"
#include "cli/files/protection.h"
#include "cli/files/rollback.h"
#include "cli/files/version_copy.h"
#include "cli/tercet.h"
#include "common/host/tree_walk.h"
#include "control/mount_request.h"

/* What a rollback knows about a live directory. */
struct place_notes {
    bool wanted;  /* The snapshot contains this very directory, possibly under another path. */
    bool counted; /* It was reported as changed. */
    struct dir_access access; /* whom it admitted when the rollback began; all zero if that has created it */
    bool restricted;   /* It has lost permissions until it gets those of the snapshot ... */
    uint32_t withheld; /* ... and had not had these, which it must not gain. */
    struct quota_scope *quota;
};

/* The bits of walk_level.marks, which describe a directory that is being visited. */
enum {
    HOLDS_WANTED = 1, /* Something below is waiting to be moved back. */
    HOLDS_PROBLEM = 2, /* Something in it could not be restored or deleted. */
    ENTRIES_CHANGED = 4, /* Its entries have changed, or would, which changes its modification time. */
    CREATED = 8, /* This pass has created it. */
    NOT_WRITE_ONCE = 16, /* Its files need not be checked for locks. */
    HOLDS_PRESENT = 32, /* Something in or below it is not as in the snapshot, and may be private. */
};

#define NOTES_MAX 1000 /* of each kind, about files; every directory is named */

enum pass_kind {
    PASS_PLAN,    /* changes nothing and shows nothing */
    PASS_DRY_RUN, /* changes nothing and lists the changes */
    PASS_REAL,
};

/* The state of a rollback, which makes several passes over the trees. */
struct run {
    struct rollback *r;
    enum pass_kind kind;
    struct tree_walk walk;
    bool unfinished; /* Another pass may achieve more. */
    uint64_t steps;  /* The number of changes in this pass. */

    /* rollback_files.c */
    struct match *by_saved, *by_live; /* pairs of a snapshot file and an equal live file, hashed by either inode number */
    struct wire_arena matches;        /* their memory; everything else is in the pool of the walk */
    struct tracked *tracked; /* inodes that are in the way under one name, or missing under another */
    bool leader_lacks_locks; /* It is of an earlier release, and would log every query. */

    /* rollback_settings.c */
    struct known_settings *settings; /* the settings of directories, by inode number */
    struct quota_scope *quotas;
    enum { ADMIN_UNKNOWN, ADMIN_YES, ADMIN_NO } admin; /* whether the caller may change quotas */

    /* rollback_protection.c */
    const struct place *protection_place; /* the directory that was asked about last, and the answer */
    struct protection protection;
    struct lost_protection *lost; /* the directories that get their protection back after the last pass */
};

static inline int here(const struct run *x, enum side s)
{
    return walk_here(&x->walk)->fd[s];
}

static inline bool is_real(const struct run *x)
{
    return x->kind == PASS_REAL;
}

/* ---- rollback.c ---- */

/* Reports that @name in the current directory, or that directory if @name is NULL, is not restored. @err is -errno, or 0. */
void run_problem(struct run *x, const char *name, const char *what, int err);
/* Counts a change of @name, or of the current directory's attributes if @name is NULL. */
void run_changed(struct run *x, const char *name, uint64_t *counter);
/* Reports what @limits mean for @name, or for the current directory if @name is NULL. */
void run_note_limits(struct run *x, const char *name, const struct stat *was, const struct restore_limits *limits);
/* A free name for the live entry @name, which has to make way but may survive the rollback. The caller frees it. */
char *run_spare_name(struct run *x, const char *name);
/* Like walk_path(), but the result lasts until the end of the rollback. */
const char *run_path(struct run *x, const char *name);
int run_nearest_live(const struct run *x); /* The current live directory or, if a plan would create that, the nearest one above it. */
bool caller_owns(const struct stat *st);
bool caller_in_group(gid_t gid);
/* Whether the caller may create and delete entries in the current live directory. */
bool caller_may_change(const struct run *x);
/* Whether the caller may rename the entry @name, whose status is @st, out of the directory @from. */
bool caller_may_move(const struct run *x, int from, const char *name, const struct stat *st);

/* ---- rollback_files.c: everything but directories. @was is the status in the snapshot, and @is that of the live entry. ---- */

void file_restore(struct run *x, const char *name, const struct stat *was, const struct stat *is); /* @is may be NULL. */
/* Returns whether the name is free now. With @name_needed, a file that has to stay gets a spare name. */
bool file_delete(struct run *x, const char *name, const struct stat *is, bool name_needed);
/* In a pass that changes nothing: whether an earlier step would have moved the live file @name elsewhere. */
bool file_moved_away(const struct run *x, const char *name, const struct stat *is);
/* At the end of a pass, reports the files that were not deleted because they could not be restored under their old names. */
void files_report_kept(struct run *x);
void files_forget_plan(struct run *x); /* Discards what a pass that changed nothing has assumed about the files. */
void files_free(struct run *x);

/* ---- rollback_privacy.c ---- */

void privacy_survey(struct place *p, int fd); /* Call this for each live directory before anything changes. */
const struct place *privacy_nearest_place(const struct run *x); /* like run_nearest_live() */
/* Whether a move from one directory to another could open an entry to more users. The rollback must not have left @to. */
bool privacy_is_lost(const struct place *from, const struct place *to);
/*
 * The walk has entered a directory, which from now on admits only the users whom it admits both now and in the snapshot. If that is not
 * possible, this reports it and returns false, and the walk has to leave the directory unchanged.
 */
TC_MUST_CHECK bool privacy_enter(struct run *x);
/* Closes the directory @p in @parent to all but the caller, until it gets its attributes. Returns false if that is not possible. */
bool privacy_close(const struct run *x, struct place *p, int parent, const struct stat *st);
void privacy_reopen(struct place *p, int parent, const struct stat *st); /* Undoes that, because the directory stays where it is. */
/* Whether the attributes of the snapshot would expose something that is still in or below the current directory. */
bool privacy_holds_back(const struct run *x);
/*
 * If the current directory is the top, and has to take the place of a private one above it that has been opened, this reports that and
 * restricts the attributes that it is about to get.
 */
void privacy_limit_top(struct run *x, struct stat *was, struct restore_limits *limits);
/* Whether something that is not as in the snapshot, and may be private, remains in or below a directory with these @marks. */
bool privacy_holds_present(const struct run *x, uint64_t marks);

/* ---- rollback_protection.c ---- */

/* The versioning and the lock setting that apply to the current live directory. */
const struct protection *protection_here(struct run *x);
/* Call this before the live file @name is deleted or replaced. */
void protection_keep_present(struct run *x, const char *name, const struct stat *is);
/* @name has been restored or moved back, or would be. */
void protection_file_restored(struct run *x, const char *name, const struct stat *was);
/* The current directory had the settings @then. Returns true if it is going to get their protection back. */
bool protection_enter(struct run *x, const struct dir_settings *then);
void protection_finish(struct run *x); /* after the last real pass */
/* Adds a note about @name, or about the current directory if @name is NULL. Takes @text. */
void protection_note(struct run *x, const char *name, char *text);

/* ---- rollback_settings.c ---- */

/* The walk has entered a directory. @is_new: its live side has just been created, or would be. */
void settings_enter(struct run *x, bool is_new);
void settings_leave(struct run *x); /* after the directory has its owner again */
/* Whether the caller could give the live directory @name its settings again if it were deleted. */
bool settings_replaceable(struct run *x, const char *name);
void settings_moved(struct run *x, int from); /* Something has been moved from that live directory into the current one. */
void settings_finish(struct run *x); /* sets the quotas, after the last real pass */
void settings_free(struct run *x);

/* A quota that is in force during the rollback. NULL stands for none. */
struct quota_scope;
unsigned scope_depth(const struct quota_scope *q);                                 /* the number of quotas at and above it */
bool scope_within(const struct quota_scope *q, const struct quota_scope *outer); /* whether @q is @outer or lies below it */
/* A plan notes that the current directory will hold an entry of @bytes. */
void scope_count(struct run *x, uint64_t bytes);
/* A plan notes that bytes or entries have to be admitted to the current directory, by all quotas but those at and above @from. */
void scope_grows(struct run *x, const struct quota_scope *from, bool bytes, bool entries);
/* At the end of a plan, reports each quota that would refuse the result. Returns whether there is one. */
bool scopes_report_exceeded(struct run *x);
