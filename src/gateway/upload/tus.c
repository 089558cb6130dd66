/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the headers of tus, and converts the state of an upload to and from JSON (tus.h). */
#include "gateway/upload/tus.h"

#include <jansson.h>
#include <sodium.h>
#include <string.h>

bool tus_number(const char *text, uint64_t *ret)
{
    uint64_t v = 0;

    if (!text || !*text)
        return false;
    for (; *text; text++) {
        if (*text < '0' || *text > '9' || v > (INT64_MAX - 9) / 10)
            return false;
        v = v * 10 + (uint64_t)(*text - '0');
    }
    *ret = v;
    return true;
}

/* Locates the key and the value of the pair at @s, and returns what follows the pair. */
static const char *pair(const char *s, size_t *ret_key, const char **ret_value, size_t *ret_len)
{
    const char *end = s + strcspn(s, ",");

    *ret_key = strcspn(s, " ,");
    *ret_value = s + *ret_key + (s[*ret_key] == ' ');
    while (end > *ret_value && end[-1] == ' ')
        end--;
    *ret_len = (size_t)(end - *ret_value);
    s += strcspn(s, ",");
    return s + (*s == ',') + strspn(s + (*s == ','), " ");
}

static bool decode(const char *value, size_t len, char *out, size_t size, size_t *ret_len)
{
    const char *end = value;

    *ret_len = 0;
    return len == 0 || (sodium_base642bin((unsigned char *)out, size, value, len, NULL, ret_len, &end,
                                          sodium_base64_VARIANT_ORIGINAL) == 0 &&
                        end == value + len);
}

bool tus_metadata_good(const char *metadata)
{
    char out[TUS_METADATA_MAX];
    const char *value;
    size_t key, len, n;

    if (strlen(metadata) > TUS_METADATA_MAX)
        return false;
    for (const char *s = metadata; *s;) {
        s = pair(s, &key, &value, &len);
        if (key == 0 || !decode(value, len, out, sizeof out, &n))
            return false;
    }
    for (const char *s = metadata; *s; s++) {
        if (*s < ' ' || *s > '~')
            return false;
    }
    return true;
}

char *tus_metadata_get(const char *metadata, const char *key)
{
    for (const char *s = metadata; *s;) {
        const char *name = s, *value;
        size_t key_len, len, n;
        char *out;

        s = pair(s, &key_len, &value, &len);
        if (key_len != strlen(key) || memcmp(name, key, key_len) != 0)
            continue;
        out = tc_malloc(len + 1);
        if (!decode(value, len, out, len, &n) || memchr(out, '\0', n)) {
            free(out);
            return NULL;
        }
        out[n] = '\0';
        return out;
    }
    return NULL;
}

static json_t *expect_json(const struct expected *e)
{
    return json_pack("{s:b, s:I, s:I, s:I, s:I}", "exists", e->exists, "ino", (json_int_t)e->ino, "ctime", (json_int_t)e->ctime, "size",
                     (json_int_t)e->size, "mtime_below", (json_int_t)e->mtime_below);
}

static uint64_t number_in(const json_t *j, const char *key)
{
    return (uint64_t)json_integer_value(json_object_get(j, key));
}

/* @j is NULL in the state that an older gateway wrote, which then has no condition. */
static struct expected expect_of(const json_t *j)
{
    return (struct expected){.exists = json_is_true(json_object_get(j, "exists")), .ino = number_in(j, "ino"),
                             .ctime = number_in(j, "ctime"), .size = number_in(j, "size"), .mtime_below = number_in(j, "mtime_below")};
}

char *tus_state_text(const struct tus_state *s)
{
    size_t n = strlen(s->user);
    char *user = tc_malloc(2 * n + 1), *text; /* a name may be any bytes */
    json_t *j;

    sodium_bin2hex(user, 2 * n + 1, (const unsigned char *)s->user, n);
    j = json_pack("{s:I, s:I, s:b, s:s, s:s}", "length", (json_int_t)s->length, "offset", (json_int_t)s->offset, "only_new", s->only_new,
                  "user", user, "metadata", s->metadata);
    ASSERT(j);
    json_object_set_new(j, "expect", expect_json(&s->expect));
    text = json_dumps(j, JSON_COMPACT);
    json_decref(j);
    free(user);
    return text;
}

bool tus_state_parse(const void *data, size_t len, struct tus_state *ret)
{
    json_t *j = json_loadb(data, len, 0, NULL);
    json_int_t length, offset;
    const char *user, *metadata;
    size_t n = 0;
    int only_new;
    char *name;

    if (!j || json_unpack(j, "{s:I, s:I, s:b, s:s, s:s}", "length", &length, "offset", &offset, "only_new", &only_new, "user", &user,
                          "metadata", &metadata) < 0 ||
        offset < 0 || offset > length || !tus_metadata_good(metadata)) {
        json_decref(j);
        return false;
    }
    name = tc_malloc(strlen(user) / 2 + 1);
    if (sodium_hex2bin((unsigned char *)name, strlen(user) / 2, user, strlen(user), NULL, &n, NULL) < 0 || memchr(name, '\0', n)) {
        free(name);
        json_decref(j);
        return false;
    }
    name[n] = '\0';
    *ret = (struct tus_state){.length = (uint64_t)length, .offset = (uint64_t)offset, .only_new = only_new, .user = name,
                              .metadata = tc_strdup(metadata), .expect = expect_of(json_object_get(j, "expect"))};
    json_decref(j);
    return true;
}

void tus_state_fini(struct tus_state *s)
{
    free(s->user);
    free(s->metadata);
    *s = (struct tus_state){0};
}
