/* SPDX-License-Identifier: Apache-2.0 */
/*
 * After this header, each WIRE_DECLARE() also defines its schema, and registers it for schema_all(). Exactly one source file includes
 * it before the header of a table, and that file includes the headers of all other tables first.
 */
#pragma once

#include "common/wire/wire.h"

/*
 * A table does not name its struct, so each row expands to two macros: one opens the descriptor with the name of the struct, and the
 * other closes it with that of the field.
 */
/* clang-format off */
/* NOLINTBEGIN(bugprone-macro-parentheses): these arguments are types and member names. */
#define WIRE_OPEN(type) {.offset = __builtin_offsetof(struct type,
#define WIRE_CLOSE_F(k, nm, ky, req) nm), .name = #nm, .key = ky, .kind = WIRE_##k, .required = req},
#define WIRE_CLOSE_S(t, nm, ky, req) nm), .name = #nm, .key = ky, .kind = WIRE_SUB, .required = req, .sub = &t##_schema},
#define WIRE_CLOSE_L(t, nm, ky, req) nm), .name = #nm, .key = ky, .kind = WIRE_LIST, .required = req, .sub = &t##_schema},

#undef WIRE_INSTANCE
#define WIRE_INSTANCE(type, TABLE) \
    static const struct wire_field type##_fields[] = { \
        TABLE(WIRE_OPEN(type) WIRE_CLOSE_F, WIRE_OPEN(type) WIRE_CLOSE_S, WIRE_OPEN(type) WIRE_CLOSE_L)}; \
    const struct wire_schema type##_schema = { \
        .name = #type, .size = sizeof(struct type), .n_fields = ARRAY_SIZE(type##_fields), .fields = type##_fields}; \
    [[gnu::used, gnu::section("wire_schemas")]] static const struct wire_schema *const type##_entry = &type##_schema;
/* NOLINTEND(bugprone-macro-parentheses) */
/* clang-format on */
