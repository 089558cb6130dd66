/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Shared declarations of sim-life. It takes simulated clusters through outages of the metadata servers (life_outages.c), through growth and
 * full disks (life_space.c), and through any two troubles at once (life_troubles.c). An operator who does only what `tercet status` suggests
 * (life_operator.c) must make them healthy again, and must harm none of the user's files (life_user.c).
 */
#pragma once

#include "admin/inspect/damaged.h"
#include "admin/report.h"
#include "sim/cluster.h"

#define MIB (UINT64_C(1) << 20)
#define DENSE_BYTES ((size_t)128 << 10) /* of each chunk, so that small disks hold enough chunks for an even spread */

enum { FILE_CHUNKS = 8, CUTS_MAX = 16 };

struct life_disk {
    unsigned server; /* counted from 1; the first ones have the metadata server with the same number */
    uint64_t bytes;  /* while it is not mounted */
    uint64_t lost_store; /* the ID of the data that died with it, or with the disk before it */
    bool dead;       /* The disk will never work again. */
    bool frozen;
    bool other_data; /* Another program has filled it. */
};

struct life_story {
    struct cluster *c;
    struct sim_rng rng;
    struct env *observer;
    struct tool_members members;
    unsigned servers;
    struct life_disk disks[STORES_MAX];
    struct life_disk meta_disks[METAS_MAX];
    bool bad_key[STORES_MAX + 1], bad_clock[STORES_MAX + 1]; /* of each server */
    struct life_cut {
        struct sim_node *from, *to;
    } cuts[CUTS_MAX];
    struct sim_node *small_mtu; /* Large messages to and from it are lost. */
    struct store twin;          /* a daemon that has the ID of another */
    unsigned remedy;            /* for lost data, which the operator tries next: a backup, deleting the file, or acknowledging it */
    unsigned actions;
    bool space_once;     /* The space that status asks for must suffice, so it may not ask twice in a row. */
    unsigned made_space; /* the number of the action that has last made such space; 0 if the user has written since */
    size_t listed, acted_on; /* how many problems there were at the last action, and which of them it was for */
    uint64_t seen[(PROBLEM_OTHER + 64) / 64]; /* a bit for each code that status has shown */
};

/* ---- life_hosts.c: the machines and the network ---- */

/* Starts the cluster, whose disks are installed, with the observer, the user and something like systemd. Returns false if that fails. */
bool life_start(struct life_story *l);
void life_wait(struct life_story *l, uint64_t ms);
uint64_t life_random_disk(struct life_story *l);
/* A @server of 0 is a new one. Only life_add_disk() starts the node. */
struct store *life_install_disk(struct life_story *l, unsigned server, uint64_t bytes);
void life_add_disk(struct life_story *l, unsigned server, uint64_t bytes);
void life_add_class(struct life_story *l);
/* These keep a daemon stopped, and start it if it can be. */
void life_stop_node(struct store *s);
void life_stop_server(struct member *m);
void life_start_node(struct life_story *l, struct store *s);
void life_start_server(struct life_story *l, struct member *m);
/* Restarts the node with its own disk, or in the bare mount point on the system disk. */
void life_mount(struct life_story *l, struct store *s, bool mounted);
void life_lose_disk(struct life_story *l, struct store *s);
/* Puts an empty disk in place of the node's, and starts it. */
void life_swap_disk(struct life_story *l, struct store *s);
void life_set_key(struct life_story *l, unsigned server, bool bad);
void life_set_clock(struct life_story *l, unsigned server, int64_t offset_ns);
void life_cut(struct life_story *l, struct sim_node *from, struct sim_node *to);
/* Repairs whatever is wrong with the network between @a and @b, or any other machine if that is NULL. Returns whether anything was. */
bool life_repair_network(struct life_story *l, struct sim_node *a, struct sim_node *b);
/* Runs @fn as a command on the observer's machine. */
int life_command(struct life_story *l, int (*fn)(struct fiber *f, void *arg), void *arg);

/* ---- life_user.c ---- */

struct actor;
void life_user_main(struct actor *a);
/* Writes and syncs a file with @chunk_bytes in each chunk. Any error but @allowed fails the run. */
int life_write_file(struct life_story *l, size_t chunk_bytes, int allowed);
/* Each returns the inode of a new file of that kind. */
enum life_kind { FILE_ORDINARY, FILE_LOCKED, FILE_IN_TRASH, FILE_IN_SNAPSHOT, FILE_KINDS };
uint64_t life_write_special(struct life_story *l, enum life_kind kind);
/* Starts to create a symbolic link with a long target, and does not wait for that. */
void life_make_long_link(void);
unsigned life_files_written(void);
unsigned life_files_kept(void);
void life_delete(struct life_story *l, uint64_t bytes);
void life_empty_trash(struct life_story *l);
/* Deletes the file and its item in the trash, unless it is locked. */
void life_discard(struct life_story *l, uint64_t ino);
/* The troubles have destroyed more of the file @ino, or of any file if that is 0, than the cluster promises to survive. */
void life_may_lose_file(uint64_t ino);
/* A damaged_copy_fn for the file whose inode @arg points to. */
int life_read_backup(void *arg, uint64_t offset, uint8_t *bytes, size_t len);
/*
 * Reads all files, and fails the run if one has other contents, or is unreadable without a reason. With @named, an unreadable file must be
 * in that list. Returns how many are unreadable.
 */
unsigned life_read_files(struct life_story *l, const struct damage_report *named);

/* ---- life_status.c ---- */

/* Returns what `tercet status --json` would print, with the leader's document added as `cluster`. The caller drops it. */
json_t *life_status(struct life_story *l);
/* Whether an item of its `problems` is an error or a warning. */
bool life_is_serious(const json_t *problem);
bool life_is_healthy(const json_t *status);
void life_log_status(struct life_story *l, const json_t *status);
/* Asks for the status, and lets @fn look at the replies. */
bool life_ask(struct life_story *l, bool (*fn)(const struct tool_status *answers, void *arg), void *arg);

static inline bool life_has_seen(const struct life_story *l, enum problem_code code)
{
    return l->seen[code / 64] >> (code % 64) & 1;
}

/* ---- life_operator.c, life_commands.c ---- */

/* Follows the suggestions until the verdict is HEALTHY, and fails the run if that takes too long or too many actions. */
void life_follow_advice(struct life_story *l);
/* These do what the commands do, and return whether they have changed anything. */
bool life_node_command(struct life_story *l, uint32_t node, unsigned action); /* enum node_action */
bool life_replace_disk(struct life_story *l, struct store *s);                /* tercet node replace NODE DIR */
bool life_clean(struct life_story *l, bool node, uint32_t id);
bool life_recover(struct life_story *l);
bool life_resume_classes(struct life_story *l);
/* Runs `tercet damaged`, and takes one of the steps that it suggests. */
bool life_deal_with_damage(struct life_story *l);
void life_scrub(struct life_story *l);
/* The caller ends the result with damaged_fini() and free(). */
struct damaged *life_list_damage(struct life_story *l);

/* ---- the stories; each has a cluster of its own, and returns whether it has passed ---- */

bool life_outages(uint64_t seed, bool verbose);
bool life_space(uint64_t seed, bool verbose);
bool life_troubles(uint64_t seed, bool verbose);
/* Runs the trouble @seed alone, and requires that status shows its codes, as one problem, and that they clear. */
bool life_each_trouble(uint64_t seed, bool verbose);
