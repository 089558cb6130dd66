/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Classes and layouts in a restore, and when nodes are abandoned (PROTOCOL 23.6).
 *
 * A holder group cannot shrink, so an abandoned node leaves a *vacancy* at its position. That is a reserved ID which no node has.
 */
#pragma once

#include "common/wire/groups.h"
#include "meta/class/class.h"

static inline uint64_t vacancy_at(unsigned position)
{
    return UINT64_MAX - PG_VOTERS_MAX + position;
}

static inline bool is_vacancy(uint64_t store)
{
    return store >= vacancy_at(0);
}

/* ---- fsm_class_restore.c ---- */

/* Takes the classes of the nodes' @newer map, which may be NULL, and the nodes that they name. The caller saves nodes and PGs. */
void classes_adopt(struct fsm *f, const struct map *newer);
/* Raises the epoch of every holder group by @leap, and pauses deletions. */
void classes_bump(struct fsm *f, uint64_t leap);
/* Ends the pause that began at the map epoch @paused_at. AGAIN: another one has begun since. */
int classes_resume(struct fsm *f, uint64_t paused_at);
/* Takes all replaced nodes out of the holder groups, and pauses deletions. */
void holders_abandon(struct fsm *f);
/* Whether some group with fewer than k nodes could get one of @takers. */
bool fsm_vacancies_can_fill(const struct fsm *f, struct wire_u64s takers);
/* Gives empty nodes to those groups until they have k. */
void vacancies_fill(struct fsm *f, struct wire_u64s takers);

/* ---- fsm_stores.c ---- */

/* Adds or updates one node of a newer map. In the placement table, it replaces any other with its number. The caller saves both. */
void store_adopt(struct fsm *f, const struct map_store *from);

/* ---- server_layouts.c ---- */

/* Reallocates the planner's input with the vacancies appended, as nodes that are lost. */
struct placement_store *vacancies_append(struct placement_store *nodes, uint32_t *n);
