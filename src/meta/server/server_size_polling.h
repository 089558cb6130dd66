/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "meta/server/server_internal.h"

void sizes_request(struct meta_server *s, const struct request *q);
