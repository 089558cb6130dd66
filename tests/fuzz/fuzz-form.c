/* SPDX-License-Identifier: Apache-2.0 */
/* Fuzzes the parser for multipart forms. The parts and their data must not depend on how the body is split into pieces. */
#include <string.h>

#include "fuzz/fuzz.h"
#include "gateway/http/form.h"

#define TYPE "multipart/form-data; boundary=b"

/* All events and their bytes, in one text; @step 0: in one piece. Returns its length. */
static size_t parse(const uint8_t *body, size_t size, size_t step, uint8_t *out)
{
    static struct form f;
    size_t len = 0;
    enum form_event last = FORM_MORE;

    ASSERT(form_start(&f, TYPE));
    for (size_t at = 0; at < size && last != FORM_BAD;) {
        size_t n = step ? MIN(step, size - at) : size, left = n, data_len;
        const char *piece = (const char *)body + at, *data;

        for (enum form_event e; (e = form_next(&f, &piece, &left, &data, &data_len)) != FORM_MORE;) {
            ASSERT(piece + left == (const char *)body + at + n);
            if (e != FORM_DATA || last != FORM_DATA)
                out[len++] = (uint8_t)e;
            if (e == FORM_DATA) {
                ASSERT(data_len > 0);
                memcpy(out + len, data, data_len);
                len += data_len;
            } else if (e == FORM_PART) {
                size_t name = strlen(f.filename);

                ASSERT(name <= FORM_LINE_MAX && strlen(f.type) < sizeof f.type);
                memcpy(out + len, f.filename, name);
                len += name;
            }
            last = e;
            if (e == FORM_BAD) {
                ASSERT(f.why);
                break;
            }
        }
        at += n;
    }
    return len;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t *whole = tc_malloc(3 * size + 1), *pieces = tc_malloc(3 * size + 1);
    size_t n = parse(data, size, 0, whole);

    for (size_t step = 1; step < 8; step += 3)
        ASSERT(parse(data, size, step, pieces) == n && memcmp(whole, pieces, n) == 0);
    free(whole);
    free(pieces);
    return 0;
}

size_t fuzz_seed(uint64_t n, uint8_t *buf, size_t cap)
{
    static const char *const bodies[] = {
        "--b\r\nContent-Disposition: form-data; name=\"f\"; filename=\"a%22.txt\"\r\nContent-Type: text/plain\r\n\r\nhel\r\n--lo\r\n--b--\r\n",
        "x\r\n--b \r\nContent-Disposition: form-data; filename*=UTF-8''%C3%BC; filename=\"u\"\r\n\r\n\r\n--b\r\n\r\nv\r\n--b--",
        "--b\r\n\r\n\r\r\n-\r\n--b--",
    };
    size_t len;

    if (n >= ARRAY_SIZE(bodies))
        return 0;
    len = strlen(bodies[n]);
    ASSERT(len <= cap);
    memcpy(buf, bodies[n], len);
    return len;
}
