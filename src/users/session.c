/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements session.h. A credential is NAME.UNTIL.MAC: the user name in base64url, the expiry time in hexadecimal, and a keyed hash of the
 * kind, the time and the name.
 */
#include "users/session.h"

#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define MAC_SIZE 32
#define VARIANT sodium_base64_VARIANT_URLSAFE_NO_PADDING
#define NAME_TEXT_SIZE (USER_NAME_MAX * 4 / 3 + 4)
#define MAC_TEXT_SIZE 44
#define SECRET_MAX 1024

static void sign(const struct user *u, enum session_kind kind, uint64_t until, char ret[MAC_TEXT_SIZE])
{
    char *what = tc_asprintf("%c %" PRIx64 " %s", (char)kind, until, u->name);
    uint8_t mac[MAC_SIZE];

    (void)crypto_generichash(mac, sizeof mac, (const uint8_t *)what, strlen(what), u->key, sizeof u->key);
    (void)sodium_bin2base64(ret, MAC_TEXT_SIZE, mac, sizeof mac, VARIANT);
    free(what);
}

char *session_new(const struct user *u, enum session_kind kind, uint64_t until)
{
    char name[NAME_TEXT_SIZE], mac[MAC_TEXT_SIZE];

    (void)sodium_bin2base64(name, sizeof name, (const uint8_t *)u->name, strlen(u->name), VARIANT);
    sign(u, kind, until, mac);
    return tc_asprintf("%s.%" PRIx64 ".%s", name, until, mac);
}

struct user *session_user(const struct users *us, enum session_kind kind, const char *text, uint64_t now, uint64_t *ret_until)
{
    const char *time = strchr(text, '.'), *mac = time ? strchr(time + 1, '.') : NULL;
    char name[USER_NAME_MAX + 1], good[MAC_TEXT_SIZE];
    struct user *u;
    uint64_t until;
    size_t n;

    if (!mac || strlen(mac + 1) != MAC_TEXT_SIZE - 1 || mac - time > 17 ||
        sodium_base642bin((uint8_t *)name, sizeof name - 1, text, (size_t)(time - text), NULL, &n, NULL, VARIANT) != 0)
        return NULL;
    name[n] = '\0';
    u = users_find(us, name);
    until = strtoull(time + 1, NULL, 16);
    if (!u || until <= now || hash_s3_secret(u->hash)) /* the holder of an S3 key knows its line, and could sign for it */
        return NULL;
    sign(u, kind, until, good);
    if (sodium_memcmp(good, mac + 1, MAC_TEXT_SIZE - 1) != 0)
        return NULL;
    *ret_until = until;
    return u;
}

char *cookie_value(const char *header, const char *name)
{
    size_t len = strlen(name);

    for (const char *s = header; *s; s += *s == ';') {
        size_t n;

        s += strspn(s, " \t");
        n = strcspn(s, ";");
        if (n > len && strncmp(s, name, len) == 0 && s[len] == '=')
            return tc_asprintf("%.*s", (int)(n - len - 1), s + len + 1);
        s += n;
    }
    return NULL;
}

bool authorization_parse(const char *header, char **ret_name, char **ret_secret)
{
    char text[SECRET_MAX + 1], *colon;
    const char *rest = header + strcspn(header, " ");
    size_t n;

    rest += strspn(rest, " ");
    if (*rest == '\0' || strlen(rest) > SECRET_MAX)
        return false;
    if (strncasecmp(header, "Bearer ", 7) == 0) {
        *ret_name = NULL;
        *ret_secret = tc_strdup(rest);
        return true;
    }
    if (strncasecmp(header, "Basic ", 6) != 0 ||
        sodium_base642bin((uint8_t *)text, SECRET_MAX, rest, strlen(rest), " ", &n, NULL, sodium_base64_VARIANT_ORIGINAL) != 0)
        return false;
    text[n] = '\0';
    colon = strchr(text, ':');
    if (!colon || strlen(text) != n)
        return false;
    *colon = '\0';
    *ret_name = tc_strdup(text);
    *ret_secret = tc_strdup(colon + 1);
    sodium_memzero(text, sizeof text);
    return true;
}
