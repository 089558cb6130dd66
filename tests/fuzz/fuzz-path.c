/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the parser for paths in the gateway's URLs. An accepted path must consist of valid file names, and must be unchanged after it is
 * encoded as a URL and parsed again.
 */
#include <string.h>

#include "fuzz/fuzz.h"
#include "users/path.h"

static void check_names(const struct path *p)
{
    for (unsigned i = 0; i < p->n; i++) {
        size_t n = strlen(p->names[i]);

        ASSERT(n > 0 && n <= PATH_NAME_MAX && !strchr(p->names[i], '/'));
        ASSERT(strcmp(p->names[i], ".") != 0 && strcmp(p->names[i], "..") != 0);
    }
    ASSERT(p->n > 0 || p->dir);
    ASSERT(!path_is_above(p, p));
}

static void check_href(const struct path *p)
{
    char *href = path_href(p, NULL, p->dir), *text = path_text(p), *text2;
    const char *why = NULL;
    struct path again;

    ASSERT(strncmp(href, "/files/", 7) == 0 && !strpbrk(href, "?#\"<> \r\n"));
    ASSERT(path_parse(href + strlen("/files"), &again, &why));
    text2 = path_text(&again);
    ASSERT(again.n == p->n && again.dir == p->dir && strcmp(text, text2) == 0);
    path_fini(&again);
    free(href);
    free(text);
    free(text2);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *raw = tc_malloc(size + 1);
    const char *why = NULL;
    struct path p;

    if (size)
        memcpy(raw, data, size);
    raw[size] = '\0';
    if (path_parse(raw, &p, &why)) {
        check_names(&p);
        check_href(&p);
        path_fini(&p);
    } else {
        ASSERT(why);
    }
    free(raw);
    return 0;
}

size_t fuzz_seed(uint64_t n, uint8_t *buf, size_t cap)
{
    static const char *const texts[] = {"/a/b%20c/", "//%C3%BC/%ff", "/..%2F..", "/%2e%2e/%00", "/100%25/+/..."};

    if (n == ARRAY_SIZE(texts)) { /* a long name */
        memset(buf, 'n', PATH_NAME_MAX + 1);
        buf[0] = '/';
        return PATH_NAME_MAX + 1;
    }
    return n < ARRAY_SIZE(texts) ? fuzz_text(texts[n], buf, cap) : 0;
}
