/* SPDX-License-Identifier: Apache-2.0 */
/* The header Destination of MOVE and COPY. Pure. */
#pragma once

#include "gateway/http/path.h"

enum destination { DESTINATION_GOOD, DESTINATION_BAD /* 400 */, DESTINATION_ELSEWHERE /* 502 */ };
/*
 * @text: "/files/..." or an address with a host, which must be that of the request (@host, may be NULL).
 * Only if it is good @ret is set; else @ret_why says what is wrong, as static text.
 */
enum destination destination_parse(const char *text, const char *host, struct path *ret, const char **ret_why);
