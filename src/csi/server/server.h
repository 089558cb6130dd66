/* SPDX-License-Identifier: Apache-2.0 */
/* The event loop of tercet-csi, which serves gRPC on Unix sockets. It never accesses a Tercet mount, so an outage cannot block it. */
#pragma once

#include "csi/server/call.h"

/*
 * Creates a socket that only the driver's user can connect to, and replaces a stale one. @path and @services, which ends with NULL, are
 * borrowed. Returns -EADDRINUSE if another process listens there, and -ENOTSOCK if the path is some other kind of file.
 */
TC_MUST_CHECK int server_listen(const char *path, const struct service *const *services);
/* Serves until SIGTERM, SIGINT or server_stop(), removes the sockets, and returns the exit status. */
int server_run(void);
/* Makes server_run() end as it does on SIGTERM, and return @status. A child process cannot do this. */
void server_stop(int status);
