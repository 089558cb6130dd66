/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides from versions alone whether a group needs one block of a replica that is not part of it (PROTOCOL 6.12). It has no state and
 * does no I/O, so tests/model/retire.c explores this very function.
 */
#include "storage/repair/heal_int.h"
#include "storage/repair/retire.h"

/* Sets of members, by what they have of the block. */
struct holders {
    uint32_t same, newer;  /* an intact copy of this version, or of a newer one */
    uint32_t corrupt;      /* a corrupt copy of this version */
    uint32_t older;        /* an older version or none, whether intact or not */
    uint32_t without_version;
    uint32_t readable;     /* whatever version, but not unknown */
};

static bool lacks_version(const struct chunk_block *b)
{
    return b->kind == RUN_UNKNOWN && !b->vepoch;
}

static struct holders sort_members(const struct chunk_block *own, const struct chunk_block *theirs, uint32_t n)
{
    struct holders h = {0};

    for (uint32_t i = 0; i < n; i++) {
        bool unknown = theirs[i].kind == RUN_UNKNOWN;
        int cmp = version_cmp(&theirs[i], own);
        uint32_t member = 1U << i;

        if (!unknown)
            h.readable |= member;
        if (lacks_version(&theirs[i]))
            h.without_version |= member;
        else if (cmp < 0)
            h.older |= member;
        else if (cmp == 0)
            *(unknown ? &h.corrupt : &h.same) |= member;
        else if (!unknown)
            h.newer |= member;
    }
    return h;
}

struct block_verdict retire_judge(const struct chunk_block *own, const struct chunk_block *theirs, uint32_t n, uint32_t read_quorum)
{
    struct holders h = sort_members(own, theirs, n);
    uint32_t everyone = (1U << n) - 1, intact = h.same | h.newer;
    /* Such a version was never acknowledged or has been trimmed, and must not come back. */
    bool disproved = !h.same && (uint32_t)__builtin_popcount(h.older) >= read_quorum;
    bool in_use = (h.same || h.corrupt) && !disproved;
    struct block_verdict v = {.foreign = !in_use, .has_intact_copy = intact != 0};

    ASSERT(own->kind != RUN_NONE && read_quorum > 0 && n >= read_quorum && n <= PG_VOTERS_MAX);
    if (lacks_version(own))
        return (struct block_verdict){.need = h.readable ? RETIRE_NOT_NEEDED : RETIRE_LAST_RESORT, .foreign = true};
    if (disproved || intact == everyone)
        return v;
    if (own->kind != RUN_UNKNOWN && in_use) {
        v.need = RETIRE_NEEDED;
        v.give = h.older | h.corrupt;
    } else if (!intact || in_use) {
        /* A member that has lost the version may have had this one, but it may also have had a newer one. */
        v.unproven = own->kind != RUN_UNKNOWN && h.without_version;
        v.need = v.unproven ? RETIRE_NEEDED : RETIRE_LAST_RESORT;
    }
    return v;
}
