/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the Destination header of MOVE and COPY requests into a path, and checks that it refers to this server. */
#pragma once

#include "users/path.h"

enum destination { DESTINATION_GOOD, DESTINATION_BAD /* 400 */, DESTINATION_ELSEWHERE /* 502 */ };
/*
 * @text is either "/files/..." or an absolute URL with such a path. The host and port of a URL must be those of @host, the request's Host
 * header; localhost, 127.0.0.1 and [::1] count as one host. If @host is NULL, every absolute URL gives DESTINATION_ELSEWHERE.
 *
 * @ret, the path below /files, is set only for DESTINATION_GOOD. Otherwise *@ret_why is a static description of the problem.
 */
enum destination destination_parse(const char *text, const char *host, struct path *ret, const char **ret_why);
