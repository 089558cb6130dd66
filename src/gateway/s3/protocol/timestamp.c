/* SPDX-License-Identifier: Apache-2.0 */
/* Implements timestamp.h. */
#include "gateway/s3/protocol/timestamp.h"

#include <stdio.h>
#include <time.h>

#define FORMAT "%Y-%m-%dT%H:%M:%S"

bool s3_timestamp_parse(const char *text, uint64_t *ret_ns)
{
    struct tm tm = {0};
    const char *end = text ? strptime(text, FORMAT, &tm) : NULL;
    uint64_t ms = 0;
    int64_t seconds;

    if (end && *end == '.') {
        end++;
        for (uint64_t weight = 100; *end >= '0' && *end <= '9'; weight /= 10)
            ms += weight * (uint64_t)(*end++ - '0');
    }
    end = end ? strptime(end, "%z", &tm) : NULL;
    if (!end || *end)
        return false;
    seconds = -tm.tm_gmtoff; /* timegm() clears it. */
    seconds += timegm(&tm);
    *ret_ns = seconds < 0 ? 0 : (uint64_t)seconds >= INT64_MAX / NS_PER_S ? UINT64_MAX : (uint64_t)seconds * NS_PER_S + ms * NS_PER_MS;
    return true;
}

char *s3_timestamp_format(uint64_t ns, char out[S3_TIMESTAMP_SIZE])
{
    const time_t seconds = (time_t)(ns / NS_PER_S);
    struct tm tm = {0};
    size_t n;

    (void)gmtime_r(&seconds, &tm);
    n = strftime(out, S3_TIMESTAMP_SIZE, FORMAT, &tm);
    (void)snprintf(out + n, S3_TIMESTAMP_SIZE - n, ".%03uZ", (unsigned)(ns % NS_PER_S / NS_PER_MS));
    return out;
}
