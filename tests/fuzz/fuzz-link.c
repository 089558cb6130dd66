/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the first handshake message of an unauthenticated connection, which must never complete the handshake, and the parser for key
 * files.
 */
#include <stdio.h>

#include "common/env/os_keys.h"
#include "fuzz/fuzz.h"

#define SECRET "tercet-server 1 AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAE\n"

static struct secure_context *home_of(uint64_t run)
{
    struct secure_context *h = secure_context_new(run);
    struct keyfile k;
    char err[256];

    ASSERT(keyfile_parse(SECRET, "key", &k, err, sizeof err) == 0);
    secure_context_set_keys(h, &k);
    return h;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct secure_context *home;
    struct buf *b = buf_copy(data, (uint32_t)size), *out;
    char *text = tc_calloc(1, size + 1), err[256] = "";
    struct link_head h;
    struct keyfile k;
    struct secure *s;

    home = home ? home : home_of(1);
    if (link_read(b, &h)) {
        ASSERT(h.in.len == size - LINK_PREFIX);
        s = secure_new(home, false);
        ASSERT(secure_handshake(s, h.in, 0, &out) != SECURE_READY); /* that takes an answer to what we said */
        buf_unref(out);
        secure_free(s);
    }
    if (size)
        memcpy(text, data, size);
    if (keyfile_parse(text, "key", &k, err, sizeof err) == 0)
        ASSERT(k.n > 0 && k.n <= KEYFILE_LINES);
    else
        ASSERT(err[0]);
    free(text);
    buf_unref(b);
    return 0;
}

size_t fuzz_seed(uint64_t n, uint8_t *buf, size_t cap)
{
    struct secure_context *home;
    struct secure *s;
    struct buf *out;
    size_t len;

    if (n == 0)
        return fuzz_text("# Tercet, cluster office: key web1. Whoever\ntercet-client 7.1 1 AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAE\n", buf, cap);
    if (n == 1)
        return fuzz_text("tercet-server 2 AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAI\n" SECRET, buf, cap);
    if (n > 2)
        return 0;
    home = home_of(2);
    s = secure_new(home, true);
    (void)secure_handshake(s, slice_of(NULL, 0), LINK_PREFIX, &out);
    memcpy(out->data, "TCS1\1\0\0\0\7\0\0\0\0\0\0\0", LINK_PREFIX);
    len = out->len;
    ASSERT(len <= cap);
    memcpy(buf, out->data, len);
    buf_unref(out);
    secure_free(s);
    secure_context_free(home);
    return len;
}
