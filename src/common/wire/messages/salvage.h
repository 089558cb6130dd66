/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Messages and database rows for "salvage" (PROTOCOL 1.13). After the metadata has been restored from a backup, the leader compares it with
 * the chunks on the storage nodes, reports the files that may differ, and saves data without a name in lost+found. No data from before the
 * restore is deleted until the operator accepts the result, or the comparison has found nothing.
 *
 * CHUNK_SURVEY lists a storage node's chunks for the leader, and SALVAGE_ACCEPT is the operator's acceptance. CMD_SALVAGE is the Raft log
 * entry that records findings, the acceptance, or a step in releasing the held data. The two rows store the overall progress and each
 * file's finding. All require the feature level LEVEL_SAFEGUARDS.
 *
 * A "generation" is the upper part of a block version's epoch. Each restore begins a new one, which thus identifies the restore and
 * separates the blocks written before it from later ones.
 */
#pragma once

#include "common/wire/schema.h"

/* The operator accepts the restore. BUSY: the comparison is not complete. CHANGED: there has been another restore. */
#define SALVAGE_ACCEPT_REQ(F, S, L)                                                            \
    F(u32, generation, 1, true) /* of the restore, as the status shows it */                   \
    F(boolean, force, 2, false) /* even if the comparison is not complete */
WIRE_DECLARE(salvage_accept_req, SALVAGE_ACCEPT_REQ)

#define SURVEY_CHUNKS_MAX 256u /* that a node examines for one request */
#define SURVEY_PGS_MAX 1024u

/* A position in the order of a node's index. */
#define SURVEY_CURSOR(F, S, L)                                                                 \
    F(u32, pg, 1, false)                                                                       \
    F(u64, ino, 2, false)                                                                      \
    F(u32, index, 3, false)
WIRE_DECLARE(survey_cursor, SURVEY_CURSOR)

/* Lists a node's chunks of the inodes [from, to) as they were at the restore, from the position @at up to the placement group @pg_to. */
#define CHUNK_SURVEY_REQ(F, S, L)                                                              \
    F(u64, barrier, 1, true)                                                                   \
    F(u32, below, 2, true) /* the first generation after the restore */                        \
    F(u64, from, 3, true)                                                                      \
    F(u64, to, 4, true)                                                                        \
    S(survey_cursor, at, 5, false)                                                             \
    F(u32, pg_to, 6, true)                                                                     \
    F(u64, store, 20, false)
WIRE_DECLARE(chunk_survey_req, CHUNK_SURVEY_REQ)

#define SURVEYED_CHUNK(F, S, L)                                                                \
    S(survey_cursor, at, 1, true)                                                              \
    F(u64, vepoch, 2, false) F(u64, vseq, 3, false) /* the newest version in it */             \
    F(u64, size, 4, false) F(u64, mtime, 5, false)  /* of the file at that version; size 0: a write since the restore has replaced them */ \
    F(u32, blocks, 6, false)                        /* that hold data */                       \
    F(u32, end, 7, false)                           /* the number of the last of those, plus one */
WIRE_DECLARE(surveyed_chunk, SURVEYED_CHUNK)

#define CHUNK_SURVEY_RES(F, S, L)                                                              \
    L(surveyed_chunk, items, 1, false)                                                         \
    S(survey_cursor, next, 2, true) /* the list is complete before this position */
WIRE_DECLARE(chunk_survey_res, CHUNK_SURVEY_RES)

#define SALVAGE_FINDINGS_MAX 128u /* in one Raft log entry */

#define SALVAGE_FINDING(F, S, L)                                                               \
    F(u64, ino, 1, true)                                                                       \
    F(u32, risk, 2, false) /* enum file_risk; RISK_NONE for data without a name */             \
    F(u64, size, 3, false) /* of the copy in lost+found; 0: none is needed */                  \
    F(u64, mtime, 4, false)                                                                    \
    F(u64, end, 5, false) /* of its last block */                                              \
    F(u64, blocks, 6, false)                                                                   \
    F(u64, head_mtime, 7, false) /* as in salvage_seen; used from LEVEL_EVIDENCE */
WIRE_DECLARE(salvage_finding, SALVAGE_FINDING)

enum salvage_step { SALVAGE_RECORD = 1, SALVAGE_ACCEPT = 2, SALVAGE_RELEASE = 3, SALVAGE_JOURNALS = 4 /* LEVEL_EVIDENCE */ };
#define CMD_SALVAGE_BODY(F, S, L)                                                              \
    F(u32, step, 1, true)                                                                      \
    F(u32, generation, 2, true)                                                                \
    L(salvage_finding, findings, 3, false)                                                     \
    F(u64, dir, 4, false)  /* the directory whose leases were recalled */                      \
    F(u64, upto, 5, false) /* all inodes below this number have been compared; INO_VIEW: all */ \
    F(u64, database, 6, false) /* SALVAGE_JOURNALS: the file whose journals are judged; 0: none */
WIRE_DECLARE(cmd_salvage, CMD_SALVAGE_BODY)

enum salvage_phase { SALVAGE_NONE, SALVAGE_COMPARING, SALVAGE_WAITING /* for the operator */, SALVAGE_RELEASING };
#define SALVAGE_ROW(F, S, L)                                                                   \
    F(u32, phase, 1, true)                                                                     \
    F(u32, generation, 2, true) /* the first one after the last restore */                     \
    F(u32, since, 3, true)      /* the same for the first restore that has not been accepted */ \
    F(u64, ino_floor, 4, true)  /* the count of the first inode after the last restore */      \
    F(u64, cursor, 5, false)    /* the inode at which the comparison or the release continues */ \
    F(u64, files, 6, false)     /* that may differ */                                          \
    F(u64, deleted, 7, false)   /* deleted files that have lost data which the trash or a clone needs */ \
    F(u64, saved, 8, false)     /* files in lost+found */                                      \
    F(u64, databases, 9, false) /* once the cursor has passed all inodes, the one at which the search for journals continues */
WIRE_DECLARE(salvage_row, SALVAGE_ROW)

#define SALVAGE_FILE_ROW(F, S, L)                                                              \
    F(u32, noted, 1, false) /* the generation of the restore that the next fields describe */  \
    F(u64, epoch, 2, false)                                                                    \
    F(u64, size, 3, false)                                                                     \
    F(u64, blocks, 5, false) /* that the nodes must have */                                    \
    F(u64, reach, 6, false)  /* the size that its write lease had reserved; 0: it had no such lease */ \
    F(u32, judged, 7, false) /* the generation of the restore that the next fields describe */ \
    F(u32, risk, 8, false)                                                                     \
    F(u64, origin, 9, false) /* of a file in lost+found: whose data it has */              \
    /* From LEVEL_EVIDENCE, what the nodes have of a modified file: when it and its first chunk were last written, and its size. */ \
    F(u64, written, 10, false) F(u64, head_written, 11, false)                                 \
    F(u64, new_size, 12, false) F(u64, new_blocks, 13, false)
WIRE_DECLARE(salvage_file_row, SALVAGE_FILE_ROW)
