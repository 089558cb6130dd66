/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the gateway's parsers for credentials: the users file, cookies, login links and the Authorization header. An accepted user must
 * have a name, a role and a usable hash, and no unsigned text may pass for a session.
 */
#include <string.h>

#include "fuzz/fuzz.h"
#include "users/session.h"

#define GOOD "anna:$2y$05$zlUjcLAUBhZZcHbb/Z9bT.yC6LrpO9GJ3QVLfUg0P6YBDXJ1b55Yq:admin:/home\n"

static void on_problem(void *arg, uint32_t line, const char *what, bool ignored TC_UNUSED)
{
    ASSERT(line > 0 && what[0] && !strchr(what, '\n'));
    ++*(unsigned *)arg;
}

/* A key that is written back, as tercet gateway s3key does, has the same ID, secret and buckets. */
static void check_s3_key(const struct user *u)
{
    unsigned problems = 0;
    char *line = s3_key_fields(u->name, hash_s3_secret(u->hash), u);
    struct users *again = users_parse(line, strlen(line), NULL, on_problem, &problems);
    const struct user *same = users_find(again, u->name);
    bool encoded;

    ASSERT(same && strcmp(same->hash, u->hash) == 0 && same->n_buckets == u->n_buckets && u->n_buckets <= USER_BUCKETS_MAX);
    ASSERT(users_line_is_for(line, strlen(line), u->name, &encoded) && (encoded || u->n_buckets == 0));
    for (unsigned i = 0; i < u->n_buckets; i++)
        ASSERT(user_may_use_bucket(same, u->buckets[i]));
    ASSERT(user_may_use_bucket(u, "") == (u->n_buckets == 0));
    users_free(again);
    free(line);
}

static void check_file(const char *text, size_t len)
{
    unsigned problems = 0;
    struct users *us = users_parse(text, len, NULL, on_problem, &problems);

    for (unsigned i = 0; i < us->n; i++) {
        const struct user *u = us->list[i];
        const char *secret = hash_s3_secret(u->hash);

        ASSERT(u->name[0] && u->role > ROLE_NONE && u->role <= ROLE_ADMIN);
        if (secret && !s3_key_id_problem(u->name) && !s3_key_secret_problem(secret))
            check_s3_key(u);
        else
            ASSERT(!strchr(u->name, ':') && !hash_problem(u->hash) && u->n_buckets == 0);
        ASSERT(users_find(us, u->name) == u);
        for (unsigned k = 0; k < u->root.n; k++)
            ASSERT(u->root.names[k][0] && strcmp(u->root.names[k], "..") != 0 && !strchr(u->root.names[k], '/'));
    }
    users_free(us);
}

static void check_words(const char *text)
{
    unsigned problems = 0;
    struct users *us = users_parse(GOOD, strlen(GOOD), NULL, on_problem, &problems);
    char *name = NULL, *secret = NULL, *cookie = cookie_value(text, "tercet");
    uint64_t until;
    bool encoded;

    ASSERT(!users_line_is_for(text, strlen(text), "a:b", &encoded) || encoded);
    ASSERT(us->n == 1 && problems == 0);
    ASSERT(!session_user(us, SESSION_COOKIE, text, 0, &until) && !session_user(us, SESSION_LINK, text, 0, &until));
    ASSERT(!users_by_token(us, text));
    if (authorization_parse(text, &name, &secret))
        ASSERT(secret && strlen(secret) <= strlen(text));
    free(name);
    free(secret);
    free(cookie);
    users_free(us);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = tc_malloc(size + 1);

    if (size)
        memcpy(text, data, size);
    text[size] = '\0';
    check_file((const char *)data, size);
    check_words(text);
    free(text);
    return 0;
}

size_t fuzz_seed(uint64_t n, uint8_t *buf, size_t cap)
{
    static const char users[] =
        GOOD "# nobody\nbob:$y$j9T$3kE.qGb4QnKeceGnmdO2Q.$rJ4KskbwS/jAmNDYp976SfFoQXxNE77EIkKsOLIWcH.:write\n"
             "prom:$token$TzyAA3P6DPVT19zd4S8NPs1N0FcNSSopodbJPZGPB0Y:read:/a/b\nc:$6$rounds=5000$a$b\ne:$5$a$b\r\n";
    static const char *const texts[] = {
        users,
        "app:$s3key$a,b%2Cc$0123456789abcdef:write:/s3\n%23a%3Ab/c:$s3key$*$p%3A%20%23/%2B%3Dword\nold:$s3$0123456789abcdef%$#\n",
        "Basic YW5uYTpzZWNyZXQ=",
        "Bearer tct_TIPZxLVNOrwcQfTNG1YV4E-D0Dx7j9i31m9ThgSJSZ4",
        "x=1; tercet=YW5uYQ.6b29bc93.PdOL7Tgh-wHTEHgDhv9JqEVT9cYh0h_PfayiQA6xdJQ; y=2",
        "YW5uYQ.6b29bc93.PdOL7Tgh-wHTEHgDhv9JqEVT9cYh0h_PfayiQA6xdJQ",
    };

    return n < ARRAY_SIZE(texts) ? fuzz_text(texts[n], buf, cap) : 0;
}
