/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the parsers for the metadata of tus clients and for the stored state of a resumable upload. Accepted metadata must be unchanged
 * after it is stored and parsed again.
 */
#include <string.h>

#include "fuzz/fuzz.h"
#include "gateway/upload/tus.h"

static void check_metadata(const char *text)
{
    uint64_t number;
    char *value;

    if (tus_number(text, &number))
        ASSERT(number <= INT64_MAX);
    if (!tus_metadata_good(text))
        return;
    value = tus_metadata_get(text, "path");
    ASSERT(!value || strlen(value) <= strlen(text));
    free(value);
    {
        struct tus_state s = {.length = 9, .offset = 3, .user = tc_strdup("\xff a"), .metadata = tc_strdup(text)}, back;
        char *state = tus_state_text(&s);

        ASSERT(tus_state_parse(state, strlen(state), &back));
        ASSERT(back.length == 9 && back.offset == 3 && strcmp(back.user, s.user) == 0 && strcmp(back.metadata, text) == 0);
        tus_state_fini(&back);
        tus_state_fini(&s);
        free(state);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = tc_malloc(size + 1);
    struct tus_state s;

    if (size)
        memcpy(text, data, size);
    text[size] = '\0';
    check_metadata(text);
    if (tus_state_parse(text, size, &s)) {
        ASSERT(s.offset <= s.length && s.user && tus_metadata_good(s.metadata));
        tus_state_fini(&s);
    }
    free(text);
    return 0;
}

size_t fuzz_seed(uint64_t n, uint8_t *buf, size_t cap)
{
    static const char *const texts[] = {
        "path YS9i,filename YQ==,empty",
        "path YS9i, filetype dGV4dC9wbGFpbg==",
        "{\"length\":9,\"offset\":3,\"only_new\":false,\"user\":\"6162\",\"metadata\":\"path YS9i\"}",
        "9223372036854775807",
    };

    return n < ARRAY_SIZE(texts) ? fuzz_text(texts[n], buf, cap) : 0;
}
