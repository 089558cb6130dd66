/* SPDX-License-Identifier: Apache-2.0 */
/*
 * VERIFY asks a storage node which blocks it holds intact (PROTOCOL 6.12). It has the request and the reply of READ. The node reads the
 * items with `data` from its disk and checks them, unless it has just done so for the group's last transition, and sends only their
 * versions. Earlier releases answer with BAD_MESSAGE, and are sent the same request as a READ.
 */
#pragma once

#include "common/wire/schema.h"

enum { MSG_VERIFY = 142 }; /* of enum msg_type */
