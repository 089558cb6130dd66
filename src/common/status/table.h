/* SPDX-License-Identifier: Apache-2.0 */
/*
 * JSON objects as field tables. One table yields a struct, its writer and its parser, so a misspelled key is a compile error.
 *
 *   #define STATUS_LINK(F) F(ALWAYS, u32, id) F(OPTIONAL, state, state, link_state)
 *   STATUS_DECLARE(status_link, STATUS_LINK)     struct status_link, struct status_link_list and status_link_schema()
 *
 * A row says when the field is written (enum status_when), and gives its type and its name, which is also its JSON key:
 *
 *   u32, u64, real, flag   a number or a boolean
 *   hex                    a uint64_t, written as 16 hexadecimal digits
 *   text                   a string, which is never NULL after parsing
 *   state, ENUM            a word of STATUS_ENUM(). A word that this release does not know is 0, and NAME_text has it as it was received.
 *   bits, ENUM             a list of such words, as a mask for STATUS_BIT(). Any unknown word sets STATUS_BIT(0).
 *   object, STRUCT         a nested object, which is embedded, so its members can be read even if it is absent
 *   list, STRUCT           a list of objects; `texts` and `numbers` are lists of strings and of integers
 *   hist                   a latency histogram
 *   raw                    any JSON value, borrowed
 *
 * An absent field is zero or empty, and its member of `has` is false. So is a field of the wrong type, which also makes the document
 * invalid. The parser ignores keys that the table lacks, but they stay in the member `json`, from which a reader can pass them on.
 */
#pragma once

#include <jansson.h>
#include <stddef.h>

#include "common/base/base.h"
#include "common/base/stats.h"

/*
 * When a field is written even though it is zero. A field that is not zero, or whose member of `has` is set, is always written. An object
 * that was parsed is written with exactly the fields that it had.
 */
enum status_when {
    STATUS_ALWAYS,
    STATUS_LEADER,  /* by the metadata leader */
    STATUS_SERVING, /* by a leader that serves requests */
    STATUS_STORAGE, /* by a storage node, in a document that metadata servers write too */
    STATUS_OPTIONAL,
};

/* Owns the lists and the formatted strings of a document. Zeroed, it is empty. */
struct status_pool {
    void **blocks;
    size_t n;
};
void status_pool_fini(struct status_pool *pool);
/* Hands @block, which is from malloc(), over to @pool, and returns it. */
void *status_keep(struct status_pool *pool, void *block);
#define status_format(pool, ...) ((const char *)status_keep(pool, tc_asprintf(__VA_ARGS__)))

/* NOLINTBEGIN(bugprone-macro-parentheses): these arguments are types and declared names. */
#define STATUS_LIST_OF(type) { type *items; size_t n; }
struct status_texts STATUS_LIST_OF(const char *);
struct status_numbers STATUS_LIST_OF(uint64_t);

/* Appends a zeroed item to a list that only this macro has filled. The result points to it until the next one is appended. */
#define STATUS_APPEND(pool, list) \
    ((list).items = status_grow(pool, (list).items, (list).n, sizeof *(list).items), &(list).items[(list).n++])
void *status_grow(struct status_pool *pool, void *items, size_t n, size_t size);
#define STATUS_FOREACH(item, list) \
    for (const typeof(*(list).items) *item = (list).items; (list).n && item < (list).items + (list).n; item++)
/* Sets an optional field, so that it is written even if it is zero. */
#define STATUS_SET(object, field, value) ((object)->has.field = true, (object)->field = (value))
/* Copies a field of a parsed object, if it has it, to the JSON object @to as it was received. */
#define STATUS_PASS_ON(to, object, field) \
    ((void)((object)->has.field && json_object_set(to, #field, json_object_get((object)->json, #field))))
#define STATUS_BIT(value) (1u << (value))

/* ---- enumerations: W(CONSTANT, "word") for each value, after the one for unknown words ---- */

#define STATUS_ENUM_CONSTANT(constant, ...) constant,
#define STATUS_ENUM_WORD(constant, word, ...) [constant] = word,
#define STATUS_ENUM(name, unknown, WORDS) \
    enum name { unknown, WORDS(STATUS_ENUM_CONSTANT) }; \
    _Static_assert(sizeof(enum name) == sizeof(unsigned), "the codec accesses it as an unsigned int"); \
    [[maybe_unused]] static const char *const name##_words[] = {"unknown", WORDS(STATUS_ENUM_WORD) NULL};
/* NOLINTEND(bugprone-macro-parentheses) */
/* The value of @word among the @words of an enumeration, or 0. */
unsigned status_word_value(const char *const *words, const char *word);

/* ---- objects ---- */

#define STATUS_MEMBER_u32(name) uint32_t name;
#define STATUS_MEMBER_u64(name) uint64_t name;
#define STATUS_MEMBER_hex(name) uint64_t name;
#define STATUS_MEMBER_real(name) double name;
#define STATUS_MEMBER_flag(name) bool name;
#define STATUS_MEMBER_text(name) const char *name;
#define STATUS_MEMBER_state(name, of) enum of name; const char *name##_text;
#define STATUS_MEMBER_bits(name, of) unsigned name;
#define STATUS_MEMBER_object(name, of) struct of name;
#define STATUS_MEMBER_list(name, of) struct of##_list name;
#define STATUS_MEMBER_texts(name) struct status_texts name;
#define STATUS_MEMBER_numbers(name) struct status_numbers name;
#define STATUS_MEMBER_hist(name) struct stats_hist name;
#define STATUS_MEMBER_raw(name) json_t *name;
#define STATUS_MEMBER(when, type, ...) STATUS_MEMBER_##type(__VA_ARGS__)
#define STATUS_HAS(when, type, name, ...) bool name;

enum status_type {
    STATUS_TYPE_u32, STATUS_TYPE_u64, STATUS_TYPE_hex, STATUS_TYPE_real, STATUS_TYPE_flag, STATUS_TYPE_text, STATUS_TYPE_state,
    STATUS_TYPE_bits, STATUS_TYPE_object, STATUS_TYPE_list, STATUS_TYPE_texts, STATUS_TYPE_numbers, STATUS_TYPE_hist, STATUS_TYPE_raw,
};

struct status_field {
    const char *key;
    enum status_when when;
    enum status_type type;
    size_t at, has_at, text_at; /* the offsets of the member, of its flag in `has`, and of the word of a state */
    const char *const *words;
    const struct status_schema *(*of)(void);
};

struct status_schema {
    const struct status_field *fields;
    size_t n, size;
};

#define STATUS_DETAIL_state(name, of_) .words = of_##_words, .text_at = offsetof(object, name##_text)
#define STATUS_DETAIL_bits(name, of_) .words = of_##_words
#define STATUS_DETAIL_object(name, of_) .of = of_##_schema
#define STATUS_DETAIL_list(name, of_) .of = of_##_schema
#define STATUS_FIELD(when_, type_, name, ...) \
    {.key = #name, .when = STATUS_##when_, .type = STATUS_TYPE_##type_, .at = offsetof(object, name), \
     .has_at = offsetof(object, has.name), __VA_OPT__(STATUS_DETAIL_##type_(name, __VA_ARGS__))},

/*
 * The variable arguments declare further members, which are not part of the JSON. The schema is inside a function, because only there
 * can each table have its own type named `object`.
 */
#define STATUS_DECLARE(name, FIELDS, ...) \
    struct name { \
        json_t *json; /* the object that it was parsed from, or NULL */ \
        bool present; /* It was in the document. A writer sets this for an optional object. */ \
        FIELDS(STATUS_MEMBER) \
        struct { FIELDS(STATUS_HAS) } has; \
        __VA_ARGS__ \
    }; \
    struct name##_list STATUS_LIST_OF(struct name); \
    [[maybe_unused]] static inline const struct status_schema *name##_schema(void) \
    { \
        typedef struct name object; \
        static const struct status_field fields[] = {FIELDS(STATUS_FIELD)}; \
        static const struct status_schema schema = {fields, ARRAY_SIZE(fields), sizeof(object)}; \
        return &schema; \
    }

/*
 * Fills the members of the table in @out, which must be zeroed, from @json, which may be NULL. Strings are borrowed from @json, and lists
 * belong to @pool. Returns the key of the first field that has the wrong type, or NULL.
 */
const char *status_parse(const struct status_schema *schema, json_t *json, struct status_pool *pool, void *out);
/* Returns a new JSON object. @writer selects the fields that are written although they are zero. Strings need not be valid UTF-8. */
json_t *status_write(const struct status_schema *schema, const void *object, enum status_when writer);
/* The same as compact text, which the caller frees. */
char *status_write_text(const struct status_schema *schema, const void *object, enum status_when writer);
/* Returns a new JSON array of the @n objects at @items. */
json_t *status_write_list(const struct status_schema *schema, const void *items, size_t n);
