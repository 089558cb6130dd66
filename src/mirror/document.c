/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the JSON files of mirrors and validates them against a table of fields, with errors that name the key (see document.h). */
#include "mirror/document.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/input.h"
#include "common/config/cli.h"

#define EXACT_REAL_MAX 9007199254740992.0 /* 2^53 */
#define DOCUMENT_MAX (64u << 20)          /* several times the largest settings.json, which an editor may have indented */

/* A receiver may run with little memory, so only a pipe, whose length is unknown, gets the largest buffer. */
static size_t buffer_size(int fd)
{
    struct stat st = {.st_mode = S_IFREG};

    (void)fstat(fd, &st);
    return S_ISREG(st.st_mode) ? MIN((size_t)st.st_size + 1, (size_t)DOCUMENT_MAX) : DOCUMENT_MAX;
}

json_t *document_read(int dir, const char *name, const char *shown)
{
    int fd = openat(dir, name, O_RDONLY | O_CLOEXEC);
    FILE *file = fd < 0 ? NULL : fdopen(fd, "r");
    int error = file ? 0 : errno;
    const char *why = strerror(error);
    size_t size = buffer_size(fd);
    char *text = tc_malloc(size);
    int r = file ? input_read(file, text, size, &why) : 0;
    json_error_t syntax = {0};
    json_t *doc = file && r == 0 ? json_loads(text, JSON_REJECT_DUPLICATES, &syntax) : NULL;

    if (error || r < 0) {
        error = error ? error : ferror(file) ? EIO : EBADMSG;
        if (error != ENOENT)
            (void)mirror_fail_as(error == EBADMSG ? FAIL_CONFIG : failure_of(error), "cannot read %s: %s", cli_quote(shown), why);
    } else if (!json_is_object(doc)) {
        error = EBADMSG;
        (void)mirror_fail_as(FAIL_CONFIG, "%s, line %d: %s", cli_quote(shown), doc ? 1 : syntax.line,
                             doc ? "expected an object in braces" : cli_printable(syntax.text));
        json_decref(TAKE(doc));
    }
    if (file)
        (void)fclose(file);
    else
        close_fd(&fd);
    free(text);
    errno = error;
    return doc;
}

/* Returns -1 unless @value is a whole number that is not negative, in any spelling. */
static json_int_t whole_number(const json_t *value)
{
    const char *text = json_string_value(value);
    double real = json_real_value(value);

    if (json_is_real(value))
        return real >= 0 && real <= EXACT_REAL_MAX && real == (double)(json_int_t)real ? (json_int_t)real : -1;
    if (text)
        return *text && strlen(text) <= 18 && !text[strspn(text, "0123456789")] ? strtoll(text, NULL, 10) : -1;
    return json_is_integer(value) ? json_integer_value(value) : -1;
}

struct checker {
    const char *shown;
    bool warn_unknown;
};

static int invalid(const struct checker *c, const char *path, const json_t *value, const char *expected)
{
    char *text = json_dumps(value, JSON_ENCODE_ANY | JSON_COMPACT | JSON_ENSURE_ASCII);

    (void)mirror_fail_as(FAIL_CONFIG, "%s: invalid %s %.60s: expected %s", cli_quote(c->shown), path, text ? text : "", expected);
    free(text);
    return -1;
}

static int check_number(const struct checker *c, json_t *object, const struct field *f, const char *path)
{
    const json_t *value = json_object_get(object, f->key);
    json_int_t number = whole_number(value);
    char expected[80], range[40] = "";

    if (f->type == FIELD_NUMBER_OR_ALL && json_is_string(value) && strcmp(json_string_value(value), "all") == 0)
        return 0;
    if (number >= 0 && (!f->max || (uint64_t)number <= f->max))
        return json_object_set_new(object, f->key, json_integer(number));
    if (f->max)
        (void)snprintf(range, sizeof(range), " up to %llu", (unsigned long long)f->max);
    (void)snprintf(expected, sizeof(expected), "a whole number%s%s", range, f->type == FIELD_NUMBER ? ", without a unit" : ", or \"all\"");
    return invalid(c, path, value, expected);
}

static int check_object(const struct checker *c, json_t *object, const struct field *fields, const char *path);

// NOLINTNEXTLINE(misc-no-recursion): the tables of fields limit the depth
static int check_field(const struct checker *c, json_t *object, const struct field *f, const char *path)
{
    json_t *value = json_object_get(object, f->key);
    int r = 0;

    if (!value)
        return f->required ? mirror_fail_as(FAIL_CONFIG, "%s: %s is missing", cli_quote(c->shown), path) : 0;
    if (json_is_null(value) && !f->required && (f->type == FIELD_TEXT || f->type == FIELD_OBJECT))
        return json_object_del(object, f->key);
    switch (f->type) {
    case FIELD_TEXT:
        return json_is_string(value) ? 0 : invalid(c, path, value, "text in double quotes");
    case FIELD_FLAG:
        return json_is_boolean(value) ? 0 : invalid(c, path, value, "true or false, without quotes");
    case FIELD_OBJECT:
        return check_object(c, value, f->members, path);
    case FIELD_LIST:
        for (size_t i = 0; r == 0 && i < json_array_size(value); i++) {
            char *element = tc_asprintf("%s[%zu]", path, i);

            r = check_object(c, json_array_get(value, i), f->members, element);
            free(element);
        }
        return json_is_array(value) ? r : invalid(c, path, value, "a list in square brackets");
    default:
        return check_number(c, object, f, path);
    }
}

static bool is_known(const struct field *fields, const char *key)
{
    while (fields->key && strcmp(fields->key, key) != 0)
        fields++;
    return fields->key;
}

// NOLINTNEXTLINE(misc-no-recursion): the tables of fields limit the depth
static int check_object(const struct checker *c, json_t *object, const struct field *fields, const char *path)
{
    const char *dot = *path ? "." : "";
    int r = 0;

    if (!json_is_object(object))
        return invalid(c, path, object, "an object in braces");
    for (void *it = c->warn_unknown ? json_object_iter(object) : NULL; it; it = json_object_iter_next(object, it)) {
        if (!is_known(fields, json_object_iter_key(it)))
            fprintf(stderr, "tercet mirror: %s: ignoring the unknown key %s%s%s\n", cli_quote(c->shown), path, dot,
                    cli_quote(json_object_iter_key(it)));
    }
    for (const struct field *f = fields; r == 0 && f->key; f++) {
        char *member = tc_asprintf("%s%s%s", path, dot, f->key);

        r = check_field(c, object, f, member);
        free(member);
    }
    return r;
}

int document_check(json_t *doc, const struct field *fields, const char *shown, bool warn_unknown)
{
    return check_object(&(struct checker){shown, warn_unknown}, doc, fields, "");
}
