/* SPDX-License-Identifier: Apache-2.0 */
/* Implements age.h. */
#include "gateway/s3/lifecycle/age.h"

/* The parent is read after the node, so that its ctime includes the rename that brought the node there. */
int s3_named_since(struct fiber *f, uint64_t parent, const struct node *node, uint64_t *time)
{
    struct node dir = {0};
    int r = s3_names_are_dated(f) ? 0 : pathfs_getattr(f, parent, &dir);
    uint64_t named = MAX(node->named, MIN(node->ctime, dir.ctime));

    *time = MAX(*time, named);
    return r;
}

/* The bucket's own time is not estimated, because a rename of the bucket moves no object under another rule. */
int s3_steps_named_since(const struct s3_resolved *t, uint64_t *time)
{
    int r = 0;

    *time = MAX(*time, t->steps[1].named);
    for (unsigned i = 2; r == 0 && i < t->n_steps; i++)
        r = s3_named_since(t->f, t->steps[i - 1].ino, &t->steps[i], time);
    return r;
}
