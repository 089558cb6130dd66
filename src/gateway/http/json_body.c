/* SPDX-License-Identifier: Apache-2.0 */
/* Implements json_body.h. A body that is too large is read to its end and then refused. */
#include "gateway/http/json_body.h"

#include <string.h>

#include "common/base/input.h"

#define BODY_MAX (64u << 10) /* enough for a path of 4096 bytes in which every byte is escaped */

struct body {
    struct gateway *g;
    struct exchange *x;
    const char *hint;
    json_body_fn *fn;
    size_t len; /* BODY_MAX + 1 if the body is too large */
    char text[BODY_MAX];
};

static size_t on_body(void *op, const void *data, size_t len)
{
    struct body *b = op;

    if (b->len + len <= BODY_MAX)
        memcpy(b->text + b->len, data, len);
    b->len = MIN(b->len + len, (size_t)BODY_MAX + 1);
    return len;
}

static void on_body_end(void *op)
{
    struct body *b = op;
    json_error_t error;
    size_t mark = input_bom(b->text, b->len);
    json_t *doc = b->len > BODY_MAX ? NULL : json_loadb(b->text + mark, b->len - mark, 0, &error);

    exchange_own(b->x, NULL, NULL);
    if (b->len > BODY_MAX)
        exchange_error(b->x, 413, "too_large", b->hint, "the request body is larger than %u KiB", BODY_MAX >> 10);
    else if (input_utf16(b->text, b->len))
        exchange_error(b->x, 400, "bad_json", b->hint, "the request body is %s", input_utf16(b->text, b->len));
    else if (!doc)
        exchange_error(b->x, 400, "bad_json", b->hint, "the request body is not valid JSON: %s, line %d", error.text, error.line);
    else if (!json_is_object(doc))
        exchange_error(b->x, 400, "bad_json", b->hint, "the request body is not a JSON object");
    else
        b->fn(b->g, b->x, doc);
    json_decref(doc);
    free(b);
}

void json_body_read(struct gateway *g, struct exchange *x, const char *hint, json_body_fn *fn)
{
    static const struct exchange_ops ops = {.body = on_body, .body_end = on_body_end, .over = free};
    struct body *b = tc_calloc(1, sizeof *b);

    b->g = g;
    b->x = x;
    b->hint = hint;
    b->fn = fn;
    exchange_own(x, &ops, b);
    exchange_take_body(x);
}
