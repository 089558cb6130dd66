/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Storage classes and their layouts on the metadata servers (PROTOCOL 23). The state is a struct classes (common/wire/classes.h), which
 * exists from the first class command on. Holder groups move by the same entries as placement groups (fsm_stores.c).
 */
#pragma once

#include "common/wire/messages/class_preview.h"
#include "meta/feature.h"

struct class_notices_res;
struct dir_settings;
struct inode;
struct work_budget;

/* ---- fsm_class_rows.c ---- */

/* NULL if there has never been a class. It is valid until the next entry. */
const struct classes *fsm_classes(const struct fsm *f);
/* These return the state for a change, which is saved at the end of the entry. */
struct classes *classes_change(struct fsm *f);
struct layout *layout_change(struct fsm *f, uint64_t id);
void layout_remove(struct fsm *f, uint64_t id);
void classes_flush(struct fsm *f);
TC_MUST_CHECK int classes_load(struct fsm *f);
/* Records the class that takes the place of a removed one, in the directories that still name it. */
void class_forward(struct fsm *f, uint64_t removed, uint64_t into);
/* Follows those records to a class that exists, which may be CLASS_DEFAULT. */
uint64_t class_resolve(struct fsm *f, uint64_t id);
/* Stores the class of @dir, or 0 for none, and maintains the index of such directories. Other inodes are ignored. */
void class_dir_set(struct fsm *f, struct inode *dir, uint64_t id);
/* The inode is being removed. Its last class stays in deleted_class until the end of the entry, which compares it with the next. */
void class_dir_ends(struct fsm *f, struct inode *dir);
/* The lowest directory above @after that was given a class, or UINT64_MAX. */
uint64_t class_dir_next(struct fsm *f, uint64_t after);

/* ---- fsm_class.c ---- */

/* Returns the error with which the entry would fail whatever the nodes are, or 1 if it needs a new layout, and otherwise 0. */
int fsm_class_check(const struct fsm *f, const struct class_req *req);
int op_class(struct fsm *f, const struct cmd_class *cmd);
int op_layouts(struct fsm *f, const struct cmd_layouts *cmd);
/* Lowers the promise of the layout @id, if there is one, so that it is at most @most. */
void layout_lower_promise(struct fsm *f, uint64_t id, struct survival most);
/* Returns a layout that has as many parity fragments as @replicas or more, or NULL. */
const struct layout *fsm_layout_exceeding(const struct fsm *f, uint32_t replicas);
/*
 * Whether every table that uses or may use the node @store has enough others. @others counts them by their kind, and its element DISK_ANY
 * counts all of them. Closed layouts are considered only with @closed_too.
 */
bool fsm_tables_fit_without(const struct fsm *f, uint64_t store, const uint32_t others[DISK_KINDS], bool closed_too);
void fsm_count_kind(const struct fsm *f, uint64_t store, uint32_t counts[DISK_KINDS]);

/* ---- fsm_class_dirs.c ---- */

/* Whether any file may inherit its class from @dir. An empty directory may have files that only snapshots retain. */
bool class_covers_files(const struct fsm *f, const struct inode *dir);
int class_assign(struct fsm *f, uint64_t ino, uint64_t id);
/* Gives @dir the default class unless it has one of its own, so that the blocks below it stay as they are. */
void class_exempt(struct fsm *f, struct inode *dir);
/* Call this before @in loses its name in @dir, so that it keeps its class in the trash. */
void class_name_deleted(struct fsm *f, struct inode *in, const struct inode *dir);
/* Adds the class of @dir, which is NULL if it no longer exists. The name is valid until the next entry. */
void class_describe(struct fsm *f, const struct inode *dir, struct dir_settings *out);
/* Whether the class of @ino, or the default class for 0, may use one of @kinds. That has a bit for each enum disk_kind, and 0 means all. */
bool fsm_class_uses(struct fsm *f, uint64_t ino, unsigned kinds);

/* ---- fsm_class_claims.c ---- */

/* The class of a directory, or the safest class among the names of a file. */
uint64_t fsm_class_of(struct fsm *f, uint64_t ino);
/* The class that the blocks of @ino are to have, for its clones too, in the form of ino_check_res.classes. */
uint64_t fsm_class_due(struct fsm *f, uint64_t ino);
/* The safest class other than the default one among the users of those blocks, or 0. */
uint64_t fsm_class_of_stripes(struct fsm *f, uint64_t ino);
/* Whether the empty file @in could not get its class if it shared the @size bytes of @file. */
bool class_forbids_clone(struct fsm *f, const struct inode *in, uint64_t file, uint64_t size);
/* The same for a new file in @dir. */
bool class_forbids_clone_into(struct fsm *f, const struct inode *dir, uint64_t file, uint64_t size);
/* @version is the previous content of @in, which is being truncated. */
void class_version_kept(struct fsm *f, struct inode *version, const struct inode *in);

/* ---- fsm_reclassify.c ---- */

/* Call these after @in has got a name in @to, and after it has lost one in @dir. @from is NULL unless it has moved. */
void class_name_added(struct fsm *f, struct inode *in, const struct inode *from, const struct inode *to);
void class_link_changed(struct fsm *f, const struct inode *in, const struct inode *dir, bool was_listed);
/* Call this before @in loses its name in @dir, but after it has become a noncurrent version if it does. */
void class_name_lost(struct fsm *f, const struct inode *in, const struct inode *dir);
/* The pre-image @removed of @ino is being deleted, and @older is the one before it. Both are encoded inodes. */
void class_preimage_uncovered(struct fsm *f, uint64_t ino, struct slice removed, struct slice older, struct work_budget *budget);
/* The inode has lost one of its pre-images, or is a frozen state that the last pre-image has released. */
void class_released(struct fsm *f, uint64_t ino);
void class_base_dropped(struct fsm *f, uint64_t ino, uint64_t state);
/* The class of a directory that covers files has been set, or the metadata has been restored without its snapshots. */
void reclassify_all(struct fsm *f);
/* Call this at the end of every entry, before usage_finish(). */
void reclassify_finish(struct fsm *f);
int op_reclassify(struct fsm *f, const struct empty_msg *cmd);

struct reclassify_state {
    uint64_t notices;
    uint64_t tasks_added, tasks_done;
    bool undecided; /* The classes of shared blocks are being determined. */
    bool has_work;  /* for CMD_RECLASSIFY */
};
struct reclassify_state fsm_reclassify_state(struct fsm *f);
TC_MUST_CHECK int fsm_class_notices(struct fsm *f, uint64_t after, struct wire_arena *a, struct class_notices_res *out);

/* ---- server_reclassify.c ---- */

void reclassify_tick(struct meta_server *s);
void reclassify_beat(struct meta_server *s, struct store_beat_res *res);
void class_notices_request(struct meta_server *s, const struct request *q);

/* ---- fsm_cluster.c ---- */

/* Like fsm_map(), for a client with a key. */
void fsm_map_without_classes(struct fsm *f, uint64_t have, struct wire_arena *a, struct cluster_map *ret_map);

/* ---- server_class.c ---- */

void class_request(struct meta_server *s, const struct request *q);
void class_preview_request(struct meta_server *s, const struct request *q);
/* Starts to add a class for the stripes of a layout that has none, if that is possible now. */
void class_adopt_stripes(struct meta_server *s);
void class_lead_end(struct lead *l);

/* ---- server_layouts.c ---- */

struct meta_store;
struct placement_store;

/* The kind that the node has last reported to this leader, or else the recorded one. */
enum disk_kind node_disk_kind(struct meta_server *s, uint64_t store);
/* What the map should say about the node. */
struct node_kind node_record(struct meta_server *s, uint64_t store);
/* Changes the roles of the @n nodes for a table whose groups have @width members on @disks. */
void layout_restrict(struct meta_server *s, struct placement_store *nodes, uint32_t n, uint32_t disks, uint32_t width);
/* The kind to which the placement table is restricted. */
uint32_t default_disks(struct meta_server *s);
void layouts_beat(struct meta_store *h, const struct store_beat_req *req);
/* Whether the node has yet to hand over its former fragments in this pause. */
bool resume_awaits(struct meta_server *s, uint64_t store);
/* Returns the reason why the pause cannot end yet, or 0 (PROTOCOL 23.10). */
int resume_refusal(struct meta_server *s);
/* Records changed kinds, and removes the closed layouts that are empty. */
void layouts_tick(struct meta_server *s);
