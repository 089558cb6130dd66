/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Establishes whether the members of a placement group still need this node's replica of a chunk (PROTOCOL 6.12). Whatever removes a
 * replica of live data asks here first.
 *
 * The members read their copies from their disks. If one of them has a corrupt copy or none, and this node has the version that the group
 * uses, that version is written to it. Nothing is deleted here.
 */
#pragma once

#include "storage/chunks/chunk_purge.h"
#include "storage/server/server_int.h"

/* In ascending order. A chunk has the highest need of its blocks. */
enum retire_need {
    RETIRE_NOT_NEEDED,
    RETIRE_LAST_RESORT, /* A member lacks a block, and the copy here cannot supply it, because it is unreadable too or is outdated. */
    RETIRE_NEEDED,      /* A block is intact here, and a member that lacks it could not be given it. */
};

struct retire {
    struct storage_server *s;
    struct chunk_key key;
    uint64_t members[PG_VOTERS_MAX]; /* at least a read quorum of C1, without this node; all of them must answer */
    uint32_t n_members;
    bool one_suffices; /* This node is about to copy the chunk back, so it only needs one member to have each block intact. */
    /* These are the results. */
    enum retire_need need;
    bool foreign; /* The replica has a version that the group does not use, so it must not become part of the group (PROTOCOL 6.5). */
    /* With one_suffices: the blocks that a purge must spare, because a member may lack them. They belong to the fiber. */
    struct spared_block *spared;
    uint32_t n_spared;
};

/*
 * Returns 0 if the group has kept its epoch since the start. The results then hold until the fiber waits again. It runs to its end even if
 * the fiber is cancelled.
 */
TC_MUST_CHECK int retire_chunk(struct fiber *f, struct retire *r);

/* ---- retire_judge.c: the decision for one block ---- */

struct block_verdict {
    enum retire_need need;
    bool foreign;
    bool has_intact_copy; /* Some member has this version or a newer one intact. */
    bool unproven;        /* It is needed, but no member can confirm that it is current. */
    uint32_t give;        /* bit i: member i lacks this version, and may be given it */
};

/* @theirs has the block of each of @n members, as of the generation of @own. @read_quorum of them meet every write quorum. */
struct block_verdict retire_judge(const struct chunk_block *own, const struct chunk_block *theirs, uint32_t n, uint32_t read_quorum);
