/* SPDX-License-Identifier: Apache-2.0 */
/* Formats and parses the continuation tokens of listings (list_token.h). */
#include "gateway/s3/protocol/list_token.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/base/base.h"

#define SEPARATOR "//tercet_" /* No key has an empty component. */
#define DIGITS ((size_t)16)

bool s3_seen_has(const struct s3_seen *seen, uint64_t version)
{
    for (unsigned i = 0; i < seen->n; i++) {
        if (seen->versions[i] == version)
            return true;
    }
    return false;
}

void s3_seen_add(struct s3_seen *seen, uint64_t version)
{
    if (s3_seen_has(seen, version))
        return;
    if (seen->n == ARRAY_SIZE(seen->versions))
        memmove(seen->versions, seen->versions + 1, --seen->n * sizeof version);
    seen->versions[seen->n++] = version;
}

char *s3_token_format(const char *key, const struct s3_seen *seen)
{
    char digits[ARRAY_SIZE(seen->versions) * DIGITS + 1] = "";

    for (unsigned i = 0; i < seen->n; i++)
        snprintf(digits + i * DIGITS, DIGITS + 1, "%016" PRIx64, seen->versions[i]);
    return tc_asprintf("%s%s%s", key, seen->n ? SEPARATOR : "", digits);
}

void s3_token_parse(char *token, struct s3_seen *ret)
{
    char *suffix = strstr(token, SEPARATOR), one[DIGITS + 1] = "";
    const char *digits = suffix ? suffix + strlen(SEPARATOR) : "";
    size_t n = strspn(digits, "0123456789abcdef");

    ret->n = 0;
    if (!suffix || digits[n] || n == 0 || n % DIGITS || n / DIGITS > ARRAY_SIZE(ret->versions))
        return;
    for (; *digits; digits += DIGITS)
        ret->versions[ret->n++] = strtoull(memcpy(one, digits, DIGITS), NULL, 16);
    *suffix = '\0';
}
