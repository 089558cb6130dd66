/* SPDX-License-Identifier: Apache-2.0 */
/* Implements pathfs.h. */
#include "pathfs/pathfs.h"

#include <assert.h>

#include "common/base/steps.h"

int pathfs_start(struct pathfs *fs, fiber_fn *fn, void *arg)
{
    fs->fibers.env = fs->env;
    return fiber_start(&fs->fibers, fn, arg);
}

void pathfs_fini(struct pathfs *fs)
{
    fs->fibers.env = NULL;
    fibers_fini(&fs->fibers);
    *fs = (struct pathfs){0};
}

static void interrupt(struct fiber *f, void *call)
{
    tc_client_cancel(pathfs_of(f)->client, call);
}

int pathfs_await(struct fiber *f, struct tc_call *call)
{
    int status = fiber_await_or_interrupt(f, call ? interrupt : NULL, call);

    step_part(STEP_TASK, "file operation");
    step_about((uintptr_t)f, 0);
    return status;
}

static_assert(sizeof(void *) >= sizeof(uint64_t), "an inode number is passed as a pointer");

static void forget(struct fiber *f, void *ino)
{
    tc_forget(pathfs_of(f)->client, (uintptr_t)ino, 1);
}

void pathfs_own_inode(struct fiber *f, uint64_t ino)
{
    fiber_defer(f, forget, (void *)(uintptr_t)ino);
}
