/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the parser for the Destination header of MOVE and COPY. The first line of the input is that header, and the rest is the request's
 * Host. An accepted path must consist of valid file names.
 */
#include <string.h>

#include "fuzz/fuzz.h"
#include "gateway/http/destination.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = tc_malloc(size + 1), *host;
    const char *why = NULL;
    struct path p = {0};

    if (size)
        memcpy(text, data, size);
    text[size] = '\0';
    host = strchr(text, '\n');
    if (host)
        *host++ = '\0';
    if (destination_parse(text, host, &p, &why) == DESTINATION_GOOD) {
        ASSERT(text[0] == '/' || host); /* an address needs to be compared */
        for (unsigned i = 0; i < p.n; i++)
            ASSERT(p.names[i][0] && strlen(p.names[i]) <= PATH_NAME_MAX && !strchr(p.names[i], '/') && strcmp(p.names[i], "..") != 0);
        path_fini(&p);
    } else {
        ASSERT(why && !p.names);
    }
    free(text);
    return 0;
}

size_t fuzz_seed(uint64_t n, uint8_t *buf, size_t cap)
{
    static const char *const texts[] = {
        "/files/a%20b\nlocalhost:7480",
        "http://127.0.0.1:7480/files/x/\nlocalhost:7480",
        "https://files.example/files/x\nfiles.example:443",
        "HTTP://[::1]:80/files\n[::1]",
        "http://other:1/files/x\nother",
        "/files/a?b#c\nh",
    };

    return n < ARRAY_SIZE(texts) ? fuzz_text(texts[n], buf, cap) : 0;
}
