/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The condition of a conditional rename or unlink (PROTOCOL 9.6), which makes it a compare-and-swap on a name. It can require that the name
 * exists, that it refers to a given inode with an unchanged ctime and size, or that the file's mtime is below a limit. A missing name
 * satisfies it unless one of the first two is required. The metadata state machine, the leader and the gateway evaluate it alike.
 */
#pragma once

#include "common/wire/schema.h"

/* Does the file with the attributes @a satisfy @e? @a is NULL if the name does not exist. */
static inline bool expected_holds(const struct expected *e, const struct attr *a)
{
    if (!a)
        return !e->exists && !e->ino;
    if (e->ino && (a->ino != e->ino || a->ctime != e->ctime || a->size != e->size))
        return false;
    return !e->mtime_below || a->mtime < e->mtime_below;
}
