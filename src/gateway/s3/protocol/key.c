/* SPDX-License-Identifier: Apache-2.0 */
/* Validates bucket names and keys, and converts them to paths (key.h). */
#include "gateway/s3/protocol/key.h"

#include <arpa/inet.h>
#include <sodium.h>
#include <string.h>

#include "pathfs/resolve.h"

#define LOWER_DIGITS "abcdefghijklmnopqrstuvwxyz0123456789"

char *s3_url_decode(const char *text, size_t len)
{
    char *out = tc_malloc(len + 1);
    size_t n = 0;

    for (size_t i = 0; i < len; i++) {
        uint8_t c = (uint8_t)text[i];

        if (c == '%') {
            if (len - i < 3 || sodium_hex2bin(&c, 1, text + i + 1, 2, NULL, NULL, NULL) != 0)
                c = 0;
            i += 2;
        }
        if (c == 0) {
            free(out);
            return NULL;
        }
        out[n++] = (char)c;
    }
    out[n] = '\0';
    return out;
}

char *s3_url_encode(const char *text, bool keep_slash)
{
    char *out = tc_malloc(3 * strlen(text) + 1);

    *path_encode(out, text, keep_slash) = '\0';
    return out;
}

bool s3_resource_parse(const char *raw, size_t len, char **ret_bucket, char **ret_key)
{
    char *text = s3_url_decode(raw, len), *key;

    if (!text)
        return false;
    key = text + (text[0] == '/');
    *ret_bucket = tc_strdup(strsep(&key, "/"));
    *ret_key = tc_strdup(key ? key : "");
    free(text);
    return true;
}

const char *s3_key_trim(const char *key)
{
    const char *rest = key + strspn(key, "/");

    return *rest ? rest : key;
}

bool s3_bucket_name_valid(const char *name)
{
    size_t n = strlen(name);
    struct in_addr address;

    if (n < 3 || n > 63 || strspn(name, LOWER_DIGITS ".-") != n || strchr(".-", name[0]) || strchr(".-", name[n - 1]))
        return false;
    return !strstr(name, "..") && !strstr(name, ".-") && !strstr(name, "-.") && inet_pton(AF_INET, name, &address) != 1;
}

bool s3_bucket_name_visible(const char *name)
{
    return name[0] && name[0] != '.' && strlen(name) <= PATH_NAME_MAX;
}

static enum s3_error check_components(const char *key)
{
    if (strlen(key) > S3_KEY_READ_MAX)
        return S3_KEY_TOO_LONG;
    while (*key) {
        size_t n = strcspn(key, "/");

        if (n > PATH_NAME_MAX)
            return S3_KEY_TOO_LONG;
        if (n <= 2 && strspn(key, ".") == n)
            return S3_BAD_KEY;
        key += n + (key[n] == '/');
    }
    return S3_OK;
}

enum s3_error s3_key_path(const char *bucket, const char *key, struct path *ret)
{
    enum s3_error error = check_components(key);
    const char *why;

    *ret = (struct path){.dir = true};
    path_add(ret, bucket);
    if (error == S3_OK)
        ret->dir = !path_extend(ret, key, &why);
    return error;
}

enum s3_error s3_key_writable(const struct path *p)
{
    size_t len = p->dir;

    for (unsigned i = 1; i < p->n; i++) {
        if (strcmp(p->names[i], SNAPSHOTS_NAME) == 0 || strcmp(p->names[i], PATHFS_PRIVATE) == 0)
            return S3_RESERVED_KEY;
        len += strlen(p->names[i]) + (i > 1);
    }
    return len > S3_KEY_MAX ? S3_KEY_TOO_LONG : S3_OK;
}
