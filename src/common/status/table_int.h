/* SPDX-License-Identifier: Apache-2.0 */
/* What the writer of text (table_text.c) shares with the writer of JSON values (table.c), so that both produce the same document. */
#pragma once

#include "common/status/table.h"

/* The layout of every list. */
struct status_list STATUS_LIST_OF(char);

struct status_list status_list_at(const void *member);
bool status_field_is_written(const struct status_field *f, const void *object, enum status_when writer);
/* Returns a new value, or NULL if JSON cannot express it. */
json_t *status_field_json(const struct status_field *f, const void *object);
