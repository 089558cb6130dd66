/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads and writes the first two fields of an S3 key's line in the users file. The declarations are in users.h. There are two forms:
 *
 *   ID:$s3$SECRET               literal; the key may use every bucket
 *   ID:$s3key$BUCKETS$SECRET    percent-encoded; BUCKETS is * or a list of names with commas between them
 *
 * Release 0.2.0 knows only the first form and ignores a line of the second, so it refuses a limited key instead of granting it every
 * bucket. The buckets come before the secret, so that a truncated line never grants more than the whole one.
 */
#include <assert.h>
#include <sodium.h>
#include <string.h>
#include <strings.h>

#include "common/base/input.h"
#include "common/config/config_value.h"
#include "users/users.h"

#define ENCODED "$s3key$"
#define ALL_BUCKETS "*"
#define SYNTAX "expected " ENCODED "BUCKETS$SECRET, with special characters percent-encoded"

bool user_may_use_bucket(const struct user *u, const char *bucket)
{
    for (unsigned i = 0; i < u->n_buckets; i++) {
        if (strcmp(u->buckets[i], bucket) == 0)
            return true;
    }
    return u->n_buckets == 0;
}

static bool has_control_character(const char *text)
{
    for (; *text; text++) {
        if ((unsigned char)*text < ' ' || *text == 0x7f)
            return true;
    }
    return false;
}

const char *s3_key_id_problem(const char *id)
{
    for (const char *s = id; *s; s++) {
        if ((unsigned char)*s <= ' ' || (unsigned char)*s >= 0x7f || *s == ',') /* Spaces and commas delimit it in a signature. */
            return "an access key ID may contain only printable ASCII characters other than the space and the comma";
    }
    return *id && strlen(id) <= USER_NAME_MAX ? NULL : "an access key ID must have 1 to 128 characters";
}

const char *s3_key_secret_problem(const char *secret)
{
    if (has_control_character(secret))
        return "the S3 secret contains a line break or another control character";
    return strlen(secret) >= S3_IMPORTED_SECRET_MIN && strlen(secret) <= S3_SECRET_MAX ? NULL : "the S3 secret must have 8 to 256 bytes";
}

/* If @line is "[export] NAME = VALUE" for this @name in either case, returns the value. */
static char *assigned_value(char *line, const char *name)
{
    line += input_indent(line);
    if (strncmp(line, "export ", strlen("export ")) == 0)
        line += strlen("export ");
    if (strncasecmp(line, name, strlen(name)) != 0)
        return NULL;
    line += strlen(name);
    line += input_indent(line);
    return *line == '=' ? line + 1 : NULL;
}

/* Drops the blanks, quotes and comment around an assigned @value, in place. */
static const char *unquote(char *value)
{
    char *plain = config_read_text(value);
    size_t size = strlen(plain) + 1;

    memcpy(value, plain, size);
    sodium_memzero(plain, size);
    free(plain);
    return value;
}

static const char *secret_warning(const char *secret)
{
    size_t len = strlen(secret), name = strspn(secret, "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_");

    if (input_trim(input_span_of(secret)).n != len)
        return "the leading or trailing space is part of the secret";
    if (strcasestr(secret, "secret_access_key"))
        return "the name of the setting is part of the secret";
    if (memchr(secret, '_', name) && secret[name] == '=' && secret[name + 1] && secret[name + 1] != '=')
        return "the name before the equals sign is part of the secret";
    if (secret[0] == '{' && secret[len - 1] == '}')
        return "the whole JSON object is taken as the secret";
    static_assert(S3_SECRET_MIN == 16, "the message below");
    if (len < S3_SECRET_MIN)
        return "the secret is shorter than 16 characters, so it may be guessed from a signed URL";
    return input_literal_warning(secret);
}

const char *s3_key_find_secret(char *text, const char **ret_secret, const char **ret_warning)
{
    const char *secret = "", *why;
    unsigned lines = 0, assignments = 0;
    bool has_id = false;

    for (char *line; (line = strsep(&text, "\r\n"));) {
        char *value = assigned_value(line, "AWS_SECRET_ACCESS_KEY");

        if (!line[input_indent(line)])
            continue;
        if (value && value[strspn(value, " \t\"")] == '$')
            return "AWS_SECRET_ACCESS_KEY is set to a variable, which is not expanded; give the secret itself";
        has_id = has_id || assigned_value(line, "AWS_ACCESS_KEY_ID");
        if (value || lines == 0)
            secret = value ? unquote(value) : line;
        assignments += value != NULL;
        lines++;
    }
    if (assignments > 1)
        return "the file contains more than one secret";
    if (assignments == 0 && has_id)
        return "the file contains an access key ID, but no AWS_SECRET_ACCESS_KEY";
    if (assignments == 0 && lines > 1)
        return "the file has several lines; expected only the secret, or a line AWS_SECRET_ACCESS_KEY=SECRET";
    why = s3_key_secret_problem(secret);
    if (!why) {
        *ret_secret = secret;
        *ret_warning = secret_warning(secret);
    }
    return why;
}

const char *s3_key_add_bucket(struct user *u, const char *bucket)
{
    if (!*bucket)
        return "a bucket name is empty";
    if (bucket[0] == '.' || strchr(bucket, '/') || has_control_character(bucket) || strlen(bucket) > PATH_NAME_MAX)
        return "a bucket name cannot begin with a dot, contain a slash or a control character, or be longer than 255 bytes";
    if (strchr(bucket, '*'))
        return "wildcards are not supported in bucket names";
    if (u->n_buckets > 0 && user_may_use_bucket(u, bucket))
        return NULL;
    if (u->n_buckets == USER_BUCKETS_MAX)
        return "a key can be limited to at most 256 buckets";
    u->buckets = tc_realloc(u->buckets, (u->n_buckets + 1) * sizeof *u->buckets);
    u->buckets[u->n_buckets++] = tc_strdup(bucket);
    return NULL;
}

/* ---- Reading ---- */

/* Decodes @text in place. Blanks must be encoded, because one that follows a comma is unlikely to be meant as part of a name. */
static bool decode(char *text)
{
    uint8_t *out = (uint8_t *)text;

    for (const char *s = text; *s; s++, out++) {
        uint8_t byte = (uint8_t)*s;

        if (byte <= ' ' || byte == '$')
            return false;
        if (byte == '%') {
            if (strnlen(s, 3) < 3 || sodium_hex2bin(&byte, 1, s + 1, 2, NULL, NULL, NULL) != 0 || byte == 0)
                return false;
            s += 2;
        }
        *out = byte;
    }
    *out = '\0';
    return true;
}

bool s3_key_is_encoded(const char *hash)
{
    return strncmp(hash, ENCODED, strlen(ENCODED)) == 0;
}

const char *s3_key_decode(struct user *u)
{
    char *field = u->hash, *secret = field + strlen(ENCODED), *buckets = strsep(&secret, "$");
    const char *why = decode(u->name) && secret && decode(secret) ? s3_key_id_problem(u->name) : SYNTAX;

    why = why ? why : s3_key_secret_problem(secret);
    if (strcmp(buckets, ALL_BUCKETS) == 0)
        buckets = NULL;
    while (buckets && !why) {
        char *bucket = strsep(&buckets, ",");

        why = decode(bucket) ? s3_key_add_bucket(u, bucket) : SYNTAX;
    }
    u->hash = tc_asprintf(S3_HASH "%s", why ? "" : secret);
    free(field);
    return why;
}

/* ---- Writing ---- */

char *s3_key_fields(const char *id, const char *secret, const struct user *limits)
{
    size_t size = sizeof ":" ENCODED ALL_BUCKETS "$" + 3 * (strlen(id) + strlen(secret));
    /* Release 0.3.0 refuses to edit an encoded line that it cannot read, but would replace a literal one and drop its directory. */
    bool plain = limits->n_buckets == 0 && limits->role != ROLE_UPLOAD && !limits->governance;
    char *text, *end;

    if (plain && id[0] != '#' && !strchr(id, ':') && strlen(secret) >= S3_SECRET_MIN && !strpbrk(secret, ": \t"))
        return tc_asprintf("%s:" S3_HASH "%s", id, secret);
    for (unsigned i = 0; i < limits->n_buckets; i++)
        size += 3 * strlen(limits->buckets[i]) + 1;
    text = tc_malloc(size);
    end = stpcpy(path_encode(text, id, true), limits->n_buckets ? ":" ENCODED : ":" ENCODED ALL_BUCKETS);
    for (unsigned i = 0; i < limits->n_buckets; i++)
        end = path_encode(stpcpy(end, i > 0 ? "," : ""), limits->buckets[i], false);
    *path_encode(stpcpy(end, "$"), secret, true) = '\0';
    return text;
}
