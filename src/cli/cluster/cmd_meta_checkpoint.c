/* SPDX-License-Identifier: Apache-2.0 */
/* tercet meta checkpoint: every member that answers writes out what its log holds. */
#include <inttypes.h>
#include <stdio.h>

#include "admin/meta_admin.h"
#include "cli/tercet.h"

int meta_checkpoint(struct context *x)
{
    struct meta_checkpoint_result c;

    RPC_AWAIT(x->env, meta_checkpoint_start, x->env, &x->members, &c);
    for (struct meta_checkpoint *s = c.servers.items; s < c.servers.items + c.servers.n; s++) {
        if (x->json)
            s->error = NULL; /* programs know it without */
        else if (s->error)
            (void)cli_fail(x->cli, FAIL_INCOMPLETE, "%s: checkpoint failed: %s", s->endpoint, s->error);
        else
            printf("%s: checkpoint written up to log entry %" PRIu64 " (%" PRIu64 " ms)\n", s->endpoint, s->index, s->micros / 1000);
    }
    if (x->json)
        json_print(status_write_list(meta_checkpoint_schema(), c.servers.items, c.servers.n));
    status_pool_fini(&c.pool);
    return c.good == c.servers.n ? CLI_OK : CLI_FAILED;
}
