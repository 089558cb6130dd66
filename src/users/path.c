/* SPDX-License-Identifier: Apache-2.0 */
/* Parsing and percent-encoding of the paths in URLs (path.h). */
#include "users/path.h"

#include <string.h>

#define TOO_LONG "a name is longer than 255 bytes"
#define DOTS "the names . and .. are not allowed"

static int hex(char c)
{
    if (c >= '0' && c <= '9')
        return c - '0';
    if (c >= 'a' && c <= 'f')
        return c - 'a' + 10;
    return c >= 'A' && c <= 'F' ? c - 'A' + 10 : -1;
}

/* Decodes one component into @out, which has PATH_NAME_MAX + 1 bytes. Returns NULL, or a description of the fault. */
static const char *decode(const char *s, size_t n, char *out)
{
    size_t len = 0;

    for (size_t i = 0; i < n; i++) {
        int c = (unsigned char)s[i];

        if (c == '%') {
            if (i + 2 >= n || hex(s[i + 1]) < 0 || hex(s[i + 2]) < 0)
                return "a % is not followed by two hexadecimal digits (write a literal % as %25)";
            c = hex(s[i + 1]) * 16 + hex(s[i + 2]);
            i += 2;
        }
        if (c == 0 || c == '/')
            return "a name cannot contain a slash or a NUL byte";
        if (len == PATH_NAME_MAX)
            return TOO_LONG;
        out[len++] = (char)c;
    }
    out[len] = '\0';
    return NULL;
}

static const char *decode_name(const char *s, size_t n, char *out)
{
    const char *why = decode(s, n, out);

    return !why && (strcmp(out, ".") == 0 || strcmp(out, "..") == 0) ? DOTS : why;
}

const char *path_decode(const char *raw, char out[PATH_NAME_MAX + 1])
{
    return decode(raw, raw ? strlen(raw) : 0, out);
}

const char *path_decode_name(const char *raw, char out[PATH_NAME_MAX + 1])
{
    return raw && *raw ? decode_name(raw, strlen(raw), out) : "the name is empty";
}

bool path_parse(const char *raw, struct path *ret, const char **ret_why)
{
    struct path p = {.dir = true};
    char name[PATH_NAME_MAX + 1];

    while (*raw) {
        size_t n = strcspn(raw, "/");

        p.dir = n == 0;
        if (n > 0) {
            const char *why = decode_name(raw, n, name);

            if (why) {
                *ret_why = why;
                path_fini(&p);
                return false;
            }
            p.names = tc_realloc(p.names, (p.n + 1) * sizeof(char *));
            p.names[p.n++] = tc_strdup(name);
        }
        raw += n;
        if (*raw == '/') {
            p.dir = true;
            raw++;
        }
    }
    *ret = p;
    return true;
}

void path_add(struct path *p, const char *name)
{
    p->names = tc_realloc(p->names, (p->n + 1) * sizeof(char *));
    p->names[p->n++] = tc_strdup(name);
}

bool path_extend(struct path *p, const char *text, const char **ret_why)
{
    char name[PATH_NAME_MAX + 1];

    *ret_why = "the file name is missing";
    p->dir = true;
    while (*text) {
        size_t n = strcspn(text, "/");

        if (n > PATH_NAME_MAX) {
            *ret_why = TOO_LONG;
            return false;
        }
        memcpy(name, text, n);
        name[n] = '\0';
        if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0) {
            *ret_why = DOTS;
            return false;
        }
        if (n > 0)
            path_add(p, name);
        text += n;
        p->dir = *text == '/';
        text += p->dir;
    }
    return !p->dir;
}

struct path path_copy(const struct path *p)
{
    struct path copy = {.dir = p->dir};

    for (unsigned i = 0; i < p->n; i++)
        path_add(&copy, p->names[i]);
    return copy;
}

void path_fini(struct path *p)
{
    for (unsigned i = 0; i < p->n; i++)
        free(p->names[i]);
    free(p->names);
    *p = (struct path){0};
}

bool path_is_above(const struct path *above, const struct path *p)
{
    for (unsigned i = 0; i < above->n; i++) {
        if (i == p->n || strcmp(above->names[i], p->names[i]) != 0)
            return false;
    }
    return above->n < p->n;
}

char *path_encode(char *out, const char *name, bool keep_slash)
{
    static const char digits[] = "0123456789ABCDEF";

    for (; *name; name++) {
        unsigned char c = (unsigned char)*name;

        if ((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || strchr("-._~", c) || (keep_slash && c == '/')) {
            *out++ = (char)c;
        } else {
            *out++ = '%';
            *out++ = digits[c >> 4];
            *out++ = digits[c & 15];
        }
    }
    return out;
}

char *path_href(const struct path *p, const char *name, bool dir)
{
    size_t room = sizeof "/files/" + (name ? 3 * strlen(name) + 1 : 0);
    char *href, *out;

    for (unsigned i = 0; i < p->n; i++)
        room += 3 * strlen(p->names[i]) + 1;
    href = tc_malloc(room + 1);
    memcpy(href, "/files/", 7);
    out = href + 7;
    for (unsigned i = 0; i < p->n; i++) {
        out = path_encode(out, p->names[i], false);
        *out++ = '/';
    }
    if (name) {
        out = path_encode(out, name, false);
        *out++ = '/';
    }
    if (!dir && out[-1] == '/' && (name || p->n > 0))
        out--;
    *out = '\0';
    return href;
}

char *path_text(const struct path *p)
{
    size_t room = 2, at = 0;
    char *text;

    for (unsigned i = 0; i < p->n; i++)
        room += strlen(p->names[i]) + 1;
    text = tc_malloc(room);
    text[at++] = '/';
    for (unsigned i = 0; i < p->n; i++) {
        size_t n = strlen(p->names[i]);

        memcpy(text + at, p->names[i], n);
        at += n;
        if (i + 1 < p->n)
            text[at++] = '/';
    }
    text[at] = '\0';
    return text;
}
