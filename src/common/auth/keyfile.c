/* SPDX-License-Identifier: Apache-2.0 */
/* Implements keyfile.h. Keys are derived with libsodium's KDF, with a separate context for each purpose. */
#include "common/auth/keyfile.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include <sodium.h>

#include "common/base/error.h"
#include "common/base/input.h"

#define VARIANT sodium_base64_VARIANT_URLSAFE_NO_PADDING
static_assert(sodium_base64_ENCODED_LEN(ENV_KEY_BYTES, VARIANT) == KEY_TEXT_SIZE, "43 characters");
static_assert(crypto_kdf_KEYBYTES == ENV_KEY_BYTES, "a secret is what keys are derived from");

/* ---- keys ---- */

static void derive(const uint8_t secret[ENV_KEY_BYTES], uint64_t id, const char *context, uint8_t ret[ENV_KEY_BYTES])
{
    int r = crypto_kdf_derive_from_key(ret, ENV_KEY_BYTES, id, context, secret);

    ASSERT(r == 0);
}

void keyfile_derive_server(const struct keyfile_line *line, uint8_t ret[ENV_KEY_BYTES])
{
    derive(line->value, 0, "tc-serve", ret);
}

void keyfile_derive(const struct keyfile_line *line, uint64_t key, uint32_t generation, uint8_t ret[ENV_KEY_BYTES])
{
    derive(line->value, key * (KEY_GENERATION_MAX + 1) + generation, "tc-clien", ret);
}

uint64_t keyfile_fingerprint(const struct keyfile_line *line)
{
    uint8_t derived[ENV_KEY_BYTES];
    uint64_t fingerprint = 0;

    derive(line->value, 0, "tc-print", derived);
    for (size_t i = 0; i < sizeof fingerprint; i++)
        fingerprint = fingerprint << 8 | derived[i];
    return fingerprint;
}

static bool holds(const struct keyfile *k, const struct keyfile_line *line)
{
    const struct keyfile_line *same = keyfile_secret(k, line->secret);

    return line->server && same && sodium_memcmp(same->value, line->value, sizeof line->value) == 0;
}

const char *keyfile_step_check(const struct keyfile *now, const struct keyfile *next)
{
    if (!holds(now, &next->lines[0]))
        return "it would switch to a secret that it does not have yet";
    if (!holds(next, &now->lines[0]))
        return "it would lose the secret that it is using";
    return NULL;
}

void keyfile_format_secrets(const struct keyfile *k, char ret[KEYFILE_TEXT_MAX])
{
    char secret[KEY_TEXT_SIZE];
    int n = snprintf(ret, KEYFILE_TEXT_MAX,
                     "# Tercet cluster key, for servers only. Anyone who has this file has full control of the cluster.\n");

    for (uint32_t i = 0; i < k->n; i++)
        n += snprintf(ret + n, KEYFILE_TEXT_MAX - (size_t)n, "tercet-server %u %s\n", (unsigned)k->lines[i].secret,
                      keyfile_text(k->lines[i].value, secret));
    sodium_memzero(secret, sizeof secret);
}

char *keyfile_text(const uint8_t value[ENV_KEY_BYTES], char out[KEY_TEXT_SIZE])
{
    return sodium_bin2base64(out, KEY_TEXT_SIZE, value, ENV_KEY_BYTES, VARIANT);
}

const struct keyfile_line *keyfile_secret(const struct keyfile *k, uint32_t secret)
{
    for (uint32_t i = 0; i < k->n; i++) {
        if (k->lines[i].server && k->lines[i].secret == secret)
            return &k->lines[i];
    }
    return NULL;
}

bool keyfile_equal(const struct keyfile *a, const struct keyfile *b)
{
    bool same = a->n == b->n;

    for (uint32_t i = 0; i < a->n && same; i++) {
        const struct keyfile_line *x = &a->lines[i], *y = &b->lines[i];

        same = x->server == y->server && x->key == y->key && x->generation == y->generation && x->secret == y->secret &&
               sodium_memcmp(x->value, y->value, sizeof x->value) == 0;
    }
    return same;
}

void keyfile_wipe(struct keyfile *k)
{
    sodium_memzero(k, sizeof *k);
}

/* ---- the file ---- */

/* Reads a positive decimal number that is terminated by @end, and advances *@p past the terminator. */
static bool number(const char **p, char end, uint64_t max, uint64_t *ret)
{
    uint64_t v = 0;
    const char *s = *p;

    if (*s < '1' || *s > '9')
        return false;
    for (; *s >= '0' && *s <= '9'; s++) {
        v = v * 10 + (uint64_t)(*s - '0');
        if (v > max)
            return false;
    }
    if (*s != end)
        return false;
    *p = s + 1;
    *ret = v;
    return true;
}

static bool value(const char *p, uint8_t ret[ENV_KEY_BYTES])
{
    size_t n, len = strlen(p);

    return len == KEY_TEXT_SIZE - 1 && sodium_base642bin(ret, ENV_KEY_BYTES, p, len, NULL, &n, NULL, VARIANT) == 0 && n == ENV_KEY_BYTES;
}

static const char *parse_line(const char *p, struct keyfile_line *ret)
{
    uint64_t key = 0, generation = 0, secret = 0;

    *ret = (struct keyfile_line){.server = strncasecmp(p, "tercet-server ", 14) == 0};
    if (!ret->server && strncasecmp(p, "tercet-client ", 14) != 0)
        return "expected a line that starts with tercet-client or tercet-server";
    p += 14;
    if (!ret->server && (!number(&p, '.', KEY_NUMBER_MAX, &key) || !number(&p, ' ', KEY_GENERATION_MAX, &generation)))
        return "expected a key number such as 7.1 after tercet-client; copy the line again";
    if (!number(&p, ' ', UINT32_MAX, &secret))
        return "the secret number is missing or invalid; copy the line again";
    if (strchr(p, ' ') && strcspn(p, " ") == KEY_TEXT_SIZE - 1)
        return "unexpected text after the key; begin a comment with #";
    if (!value(p, ret->value))
        return "the line must end with a key of 43 characters; it was truncated or altered, so copy it again";
    ret->key = key;
    ret->generation = (uint32_t)generation;
    ret->secret = (uint32_t)secret;
    return NULL;
}

static void take_name(const char *line, struct keyfile *k)
{
    const char *p = strstr(line, ": key ");

    if (p && !k->name[0])
        snprintf(k->name, sizeof k->name, "%.*s", (int)strcspn(p + 6, ". "), p + 6);
}

static const char *add_line(const char *line, struct keyfile *k)
{
    struct keyfile_line l;
    const char *why;

    why = parse_line(line, &l);
    if (!why && k->n == KEYFILE_LINES)
        why = "too many keys; one is enough, or two while the secret is being rotated";
    if (!why && k->n > 0 && !(l.server && k->lines[0].server))
        why = "a key file holds either one client key or only server secrets";
    if (!why && l.server && keyfile_secret(k, l.secret))
        why = "two secrets have the same number";
    if (!why)
        k->lines[k->n++] = l;
    sodium_memzero(&l, sizeof l);
    return why;
}

/* Copies as much of @s as fits, with one space for each run of blanks. Returns whether all of it fitted. */
static bool copy_words(struct input_span s, char *out, size_t size)
{
    size_t at = 0, n = 0;

    while (at < s.n && n < size - 1) {
        size_t blank = input_blank(s.p + at, s.n - at);

        if (!blank)
            out[n++] = s.p[at++];
        else if (n > 0 && out[n - 1] != ' ')
            out[n++] = ' ';
        at += blank;
    }
    out[n] = '\0';
    return at == s.n;
}

int keyfile_parse(const char *text, const char *path, struct keyfile *ret, char *err, size_t err_size)
{
    struct keyfile k = {0};
    const char *why = NULL;
    char line[256];
    int at = 0, r = -TC_E_CONFIG;

    text += input_bom(text, strlen(text));
    for (size_t left = strlen(text), next; left > 0 && !why; text += next, left -= next) {
        const struct input_span s = {text, input_line(text, left, &next)};

        at++;
        if (input_is_ignored(s)) {
            (void)copy_words(s, line, sizeof line);
            take_name(line, &k);
        } else if (copy_words(input_trim(input_value(s, INPUT_COMMENT_MARKS)), line, sizeof line)) {
            why = add_line(line, &k);
        } else {
            why = "the line is too long for a key";
        }
    }
    if (why) {
        snprintf(err, err_size, "%s:%d: %s", path, at, why);
    } else if (k.n == 0) {
        snprintf(err, err_size, "%s: the file contains no key", path);
    } else {
        *ret = k;
        r = 0;
    }
    sodium_memzero(line, sizeof line);
    keyfile_wipe(&k);
    return r;
}

static int load_fd(int fd, const char *path, struct keyfile *ret, char *err, size_t err_size)
{
    char text[KEYFILE_TEXT_MAX + 1];
    const char *why;
    struct stat st;
    ssize_t n;
    int r;

    if (fstat(fd, &st) < 0 || !S_ISREG(st.st_mode) || st.st_size > KEYFILE_TEXT_MAX) {
        snprintf(err, err_size, "%s: not a key file", path);
        return -TC_E_CONFIG;
    }
    if (st.st_mode & (S_IROTH | S_IWOTH)) {
        snprintf(err, err_size, "refusing to use the key %s because other users can access it; run chmod o= %s", path, path);
        return -TC_E_CONFIG;
    }
    n = read(fd, text, sizeof text - 1);
    if (n < 0) {
        r = tc_error_from_errno(errno);
        snprintf(err, err_size, "cannot read %s: %s", path, tc_strerror(r));
        return r;
    }
    why = input_decode(text, (size_t)n);
    if (why)
        snprintf(err, err_size, "%s: not a key file: it is %s", path, why);
    r = why ? -TC_E_CONFIG : keyfile_parse(text, path, ret, err, err_size);
    sodium_memzero(text, sizeof text);
    return r;
}

int keyfile_load(const char *path, struct keyfile *ret, char *err, size_t err_size)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK), r;

    if (fd < 0) {
        r = tc_error_from_errno(errno);
        snprintf(err, err_size, "cannot read %s: %s%s", path, tc_strerror(r),
                 r == -TC_E_ACCES ? "; run as root, or use your own key with --key=FILE (mount option key=FILE)" : "");
        return r;
    }
    r = load_fd(fd, path, ret, err, err_size);
    (void)close(fd);
    return r;
}
