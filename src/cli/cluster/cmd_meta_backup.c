/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet meta backup: asks the leader to back up the metadata to the storage nodes now, instead of at the scheduled time (PROTOCOL 17).
 *
 * The command waits for the backup, and prints its time, its size and the nodes that hold it, as text or JSON. It fails if fewer copies
 * were stored than the leader wanted.
 */
#include <inttypes.h>
#include <stdio.h>

#include "cli/tercet.h"

#define PATIENCE_NS (UINT64_C(6) * 3600 * NS_PER_S) /* The leader bounds each piece, so this only has to exceed the largest backup. */

static int tell(const struct cli *cli, const struct backup_res *res, bool json)
{
    json_t *nodes = json_array();
    char size[16], when[TIME_TEXT];

    for (uint32_t i = 0; i < res->nodes.n; i++)
        json_array_append_new(nodes, json_integer((json_int_t)res->nodes.items[i]));
    if (json) {
        json_print(json_pack("{s:b,s:I,s:I,s:I,s:O,s:I}", "ok", res->text.n == 0, "time", (json_int_t)res->backup.time, "index",
                             (json_int_t)res->backup.index, "bytes", (json_int_t)res->backup.bytes, "nodes", nodes, "wanted",
                             (json_int_t)res->wanted));
    } else {
        printf("Backed up the metadata as of %s (%s) to storage node%s", format_time(res->backup.time, when),
               format_bytes(res->backup.bytes, size), plural(res->nodes.n));
        for (uint32_t i = 0; i < res->nodes.n; i++)
            printf("%s %" PRIu64, i ? "," : "", res->nodes.items[i]);
        printf(".\n");
    }
    json_decref(nodes);
    if (!res->text.n)
        return 0;
    return cli_fail(cli, FAIL_INCOMPLETE, "the backup has only %" PRIu32 " of %" PRIu32 " copies: %.*s; see `tercet status`", res->nodes.n,
                    res->wanted, (int)res->text.n, res->text.p);
}

int meta_backup(struct context *c)
{
    const struct leader_request req = {.type = MSG_BACKUP, .body = &(struct backup_req){.id = env_random(c->env) | 1},
                                       .search.limits.until = env_now(c->env) + PATIENCE_NS};
    struct backup_res res;
    int r = context_ask(c, &req, &res);

    if (r == -TC_E_BAD_MESSAGE)
        return cli_fail(c->cli, FAIL_TOO_OLD, "the leader runs an older version, which takes no backups; upgrade it, or use "
                        "`tercet meta dump`");
    if (r < 0)
        return context_failed(c, "no backup was taken", r);
    if (!res.has_backup)
        return cli_fail(c->cli, FAIL_REFUSED, "no backup was taken: %.*s; see `tercet status`", (int)res.text.n,
                        res.text.n ? res.text.p : "");
    return tell(c->cli, &res, c->json);
}
