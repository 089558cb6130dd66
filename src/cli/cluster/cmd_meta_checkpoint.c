/* SPDX-License-Identifier: Apache-2.0 */
/* tercet meta checkpoint: every member that answers writes out what its log holds. */
#include <inttypes.h>
#include <stdio.h>

#include "admin/meta_admin.h"
#include "cli/tercet.h"

int meta_checkpoint(struct context *x)
{
    struct meta_checkpoint_result c;
    struct rpc_wait w;
    json_t *o;
    size_t i;

    rpc_wait_begin(&w, x->env);
    meta_checkpoint_start(x->env, &x->members, &c, rpc_wait_done, &w);
    rpc_wait(&w);
    json_array_foreach(c.list, i, o)
    {
        const char *endpoint = json_text(o, "endpoint", "?"), *error = json_text(o, "error", NULL);

        if (x->json)
            json_object_del(o, "error"); /* programs know it without */
        else if (error)
            (void)cli_fail(x->cli, FAIL_INCOMPLETE, "%s: checkpoint failed: %s", endpoint, error);
        else
            printf("%s: checkpoint written up to log entry %" PRIu64 " (%" PRIu64 " ms)\n", endpoint, json_u64(o, "index", 0),
                   json_u64(o, "micros", 0) / 1000);
    }
    if (x->json)
        json_print(json_incref(c.list));
    json_decref(c.list);
    return c.good == c.n ? CLI_OK : CLI_FAILED;
}
