/* SPDX-License-Identifier: Apache-2.0 */
/*
 * HTTP libraries send a false flag as "?recursive=false" instead of omitting it, so the presence of a parameter does not make it true.
 * A value that is neither true nor false is refused, because a guess could delete or replace files.
 */
#include "gateway/http/flags.h"

#include <errno.h>
#include <stdlib.h>
#include <strings.h>

static const char *const flags[] = {"below", "deleted", "fault_tolerant", "over", "recursive", "removed", "restore", "sha256", "versions"};
static const char *const true_words[] = {"", "1", "true", "t", "yes", "y", "on"};
static const char *const false_words[] = {"0", "false", "f", "no", "n", "off"};

static bool is_among(const char *value, const char *const *words, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (strcasecmp(value, words[i]) == 0)
            return true;
    }
    return false;
}

static bool is_false(const char *value)
{
    return value && is_among(value, false_words, ARRAY_SIZE(false_words));
}

uint64_t flag_restore_id(const struct exchange *x)
{
    const char *value = exchange_argument(x, "restore");
    uint64_t id;
    char *end;

    if (!value || *value < '0' || *value > '9')
        return 0;
    errno = 0;
    id = strtoull(value, &end, 10);
    return *end || errno ? 0 : id;
}

bool flags_valid(struct exchange *x)
{
    for (size_t i = 0; i < ARRAY_SIZE(flags); i++) {
        const char *value = exchange_argument(x, flags[i]);
        bool takes_id = strcasecmp(flags[i], "restore") == 0;

        if (!value || is_false(value) || is_among(value, true_words, ARRAY_SIZE(true_words)) || (takes_id && flag_restore_id(x)))
            continue;
        exchange_error(x, 400, "bad_parameter", takes_id ? "give no value, or an id from ?removed" : "give true, false or no value",
                       "the parameter ?%s has an invalid value", flags[i]);
        return false;
    }
    return true;
}

bool flag_is_set(const struct exchange *x, const char *name)
{
    return exchange_has_argument(x, name) && !is_false(exchange_argument(x, name));
}
