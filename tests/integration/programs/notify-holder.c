/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Imitates a notifier that keeps taking a target's lock (PROTOCOL 19.1) and never gets as far as a delivery, for test-notify.py.
 *
 *   notify-holder KEY ENDPOINT TARGET     prints "locked" once it has the lock, and renews it until it is killed
 */
#include <stdio.h>

#include "admin/query/ask.h"
#include "common/auth/own_key.h"
#include "common/wire/messages/notify.h"

int main(int argc, char **argv)
{
    struct notify_sync_req req = {.server = UINT32_MAX, .token = 1};
    struct fiber *f;
    char why[512];

    if (argc != 4 || own_key_open(argv[1], false, false, why, sizeof why) < 0)
        return 2;
    req.lock = (uint64_t)strtoll(argv[3], NULL, 10);
    f = tool_loop_open();
    ASSERT(f);
    for (bool said = false;; (void)fiber_sleep_ms(f, 200)) {
        const size_t mark = fiber_mark(f);
        struct notify_sync_res res;

        if (rpc_ask_one(f, argv[2], &(struct rpc_request){.type = MSG_NOTIFY_SYNC, .body = &req, .timeout_ms = 5000}, &res) == 0 &&
            res.locked && !said)
            said = puts("locked") >= 0 && fflush(stdout) == 0;
        fiber_release(f, mark);
    }
}
