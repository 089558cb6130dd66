/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the gateway's authentication: the users file, password hashes from other programs, tokens, cookies, login links, the Authorization
 * header and the login throttle.
 */
#include <arpa/inet.h>
#include <check.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "users/guesses.h"
#include "users/session.h"

#define BCRYPT "$2y$05$V7s6h6SrC8JxM4pEAB2RK.gW0Vmt.9ogYEyEO.0D/3XgfYxTrNxwW" /* htpasswd -B: "secret" */
#define TOKEN "$token$TzyAA3P6DPVT19zd4S8NPs1N0FcNSSopodbJPZGPB0Y"

static uint32_t problem_line;
static char problem[200];
static bool problem_ignored;

static void on_problem(void *arg TC_UNUSED, uint32_t line, const char *what, bool ignored)
{
    problem_ignored = ignored;
    problem_line = line;
    snprintf(problem, sizeof problem, "%s", what);
}

static struct users *parse(const char *text)
{
    problem_line = 0;
    problem[0] = '\0';
    return users_parse(text, strlen(text), NULL, on_problem, NULL);
}

static const struct {
    const char *line, *name, *dir, *problem; /* problem NULL: good */
    enum role role;
} lines[] = {
    {"anna:" BCRYPT, "anna", "/", NULL, ROLE_READ},
    {"anna:" BCRYPT ":", "anna", "/", NULL, ROLE_READ},
    {"anna:" BCRYPT ":write\r", "anna", "/", NULL, ROLE_WRITE},
    {"anna:" BCRYPT ":Admin:/", "anna", "/", NULL, ROLE_ADMIN},
    {"\xef\xbb\xbf" "anna b:" BCRYPT ":read://home//a: b/", "anna b", "/home/a: b", NULL, ROLE_READ},
    {"\xfc:" TOKEN, "\xfc", "/", NULL, ROLE_READ},
    {"a:$y$j9T$3kE.qGb4QnKeceGnmdO2Q.$rJ4KskbwS/jAmNDYp976SfFoQXxNE77EIkKsOLIWcH.", "a", "/", NULL, ROLE_READ},
    {"a:$6$salt$x", "a", "/", NULL, ROLE_READ},
    {"anna", "", "", "expected NAME:HASH", 0},
    {":" BCRYPT, "", "", "the user name is missing", 0},
    {"a\tb:" BCRYPT, "", "", "the user name contains a control", 0},
    {"anna:", "", "", "the password hash is missing", 0},
    {"anna::admin", "", "", "the password hash is missing", 0},
    {"anna:secret", "", "", "the hash is not bcrypt", 0},
    {"anna:*", "", "", "the hash is not bcrypt", 0},
    {"anna:abXXXXXXXXXXX", "", "", "the hash is not bcrypt", 0},
    {"anna:$apr1$a$b", "", "", "this kind of hash is too weak", 0},
    {"anna:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=", "", "", "this kind of hash is too weak", 0},
    {"anna:$2y$05$zlUjcLAUBhZZcHbb", "", "", "the hash is truncated", 0},
    {"anna:$2y$", "", "", "the hash is truncated", 0},
    {"anna:$2y$31$zlUjcLAUBhZZcHbb/Z9bT.yC6LrpO9GJ3QVLfUg0P6YBDXJ1b55Yq", "", "", "the hash would take several", 0},
    {"anna:$6$rounds=999999999$a$b", "", "", "the hash would take several", 0},
    {"anna:$y$jFT$a$b", "", "", "the yescrypt hash needs more than 64 MiB", 0},
    {"anna:$y$", "", "", "the parameters of the yescrypt", 0},
    {"anna:$token$", "", "", "the hash is truncated", 0},
    {"anna:" BCRYPT ":root", "", "", "the role must be", 0},
    {"anna:" BCRYPT ":write:home", "", "", "the directory must begin", 0},
    {"anna:" BCRYPT ":write:/a/../b", "", "", "the directory path cannot contain", 0},
    {"anna:" BCRYPT ":write:/.tercet/upload", "", "", "/.tercet is reserved", 0},
    {"anna:" BCRYPT ":write:1000", "", "", "the uid and gid must both", 0},
    {"anna:" BCRYPT ":write:1000:/a", "", "", "the uid and gid must both", 0},
    {"anna:" BCRYPT ":write:-1:5", "", "", "the uid and gid must both", 0},
    {"anna:" BCRYPT ":write:4294967295:5", "", "", "the uid and gid must both", 0},
    {"anna:" BCRYPT ":write:1:2:home", "", "", "the directory must begin", 0},
    {"anna:" BCRYPT ":write:1:2:3:/a", "", "", "the directory must begin", 0},
    {"anna:" BCRYPT ":write: #:/a", "", "", "a comment cannot", 0},
    {"anna:" BCRYPT " \t", "anna", "/", NULL, ROLE_READ},
    {"anna:" BCRYPT ":write ", "anna", "/", NULL, ROLE_WRITE},
    {"anna:" BCRYPT ":write  # sales: north", "anna", "/", NULL, ROLE_WRITE},
    {"anna:" BCRYPT ": write : /a", "anna", "/a", NULL, ROLE_WRITE},
    {"anna:" BCRYPT ":write:/a #1 /", "anna", "/a #1 ", NULL, ROLE_WRITE},
    {"  # eve:" BCRYPT "\ranna:" BCRYPT ":write:/a\r", "anna", "/a", NULL, ROLE_WRITE},
};

START_TEST(users_file)
{
    char *text = tc_asprintf("%s\n# eve:" BCRYPT "\n\n  \nlast:" BCRYPT, lines[_i].line);
    struct users *us = parse(text);
    struct user *u = users_find(us, lines[_i].name);

    ck_assert_ptr_nonnull(users_find(us, "last"));
    if (lines[_i].problem) {
        ck_assert_msg(strncmp(problem, lines[_i].problem, strlen(lines[_i].problem)) == 0, "%s: %s", lines[_i].line, problem);
        ck_assert_uint_eq(problem_line, 1);
        ck_assert_uint_eq(us->n, 1);
    } else {
        char *dir;

        ck_assert_msg(!problem[0] && us->n == 2 && u, "%s: %s", lines[_i].line, problem);
        dir = path_text(&u->root);
        ck_assert_str_eq(dir, lines[_i].dir);
        ck_assert_int_eq(u->role, lines[_i].role);
        free(dir);
    }
    users_free(us);
    free(text);
}
END_TEST

START_TEST(owners)
{
    struct users *us = parse("a:" BCRYPT ":write:1000:100\nb:" BCRYPT ":read:0:5:/x:1\nc:" BCRYPT ":write:/1:2\n");
    const struct user *a = users_find(us, "a"), *b = users_find(us, "b");

    ck_assert_uint_eq(problem_line, 0);
    ck_assert(a->mapped && a->uid == 1000 && a->gid == 100 && a->root.n == 0);
    ck_assert(b->mapped && b->uid == 0 && b->gid == 5 && b->root.n == 1);
    ck_assert_str_eq(b->root.names[0], "x:1");
    ck_assert(!users_find(us, "c")->mapped);
    users_free(us);
}
END_TEST

/* Earlier releases took these literally. They keep their meaning, but not silently. */
START_TEST(suspicious_directories)
{
    for (const char *const *name = (const char *const[]){"x ", "x\t", "x # sales", NULL}; *name; name++) {
        char *text = tc_asprintf("\r\na:" BCRYPT ":write:/%s\r\n", *name);
        struct users *us = parse(text);

        ck_assert(problem_line == 2 && !problem_ignored && strstr(problem, "is part of the directory name"));
        ck_assert_str_eq(users_find(us, "a")->root.names[0], *name);
        users_free(us);
        free(text);
    }
}
END_TEST

START_TEST(twice)
{
    struct users *us = parse("a:" BCRYPT ":read\nb:" TOKEN "\na:" BCRYPT ":admin\n");

    ck_assert_uint_eq(us->n, 2);
    ck_assert_uint_eq(problem_line, 3);
    ck_assert_int_eq(users_find(us, "a")->role, ROLE_READ);
    users_free(us);
    us = users_parse("a\0:" BCRYPT, sizeof "a\0:" BCRYPT - 1, NULL, on_problem, NULL);
    ck_assert_uint_eq(us->n, 0);
    users_free(us);
}
END_TEST

START_TEST(hashes)
{
    uint8_t random[32] = {1, 2, 3};
    char token[TOKEN_SIZE], *hash = hash_new("geheim", random), *line;
    struct users *us;

    ck_assert(hash_matches(BCRYPT, "secret") && !hash_matches(BCRYPT, "Secret") && !hash_matches(BCRYPT, ""));
    /* SHA-512 of crypt(3)'s specification */
    ck_assert(hash_matches("$6$saltstring$svn8UoSVapNtMuq1ukKS4tPQd8iKwSMHWjl/O817G3uBnIFNjnQJuesI68u4OTLiBFdcbYEdFCoEOfaS35inz1",
                           "Hello world!"));
    ck_assert(hash && hash_matches(hash, "geheim") && !hash_matches(hash, "geheim "));
    ck_assert_ptr_null(hash_new("", random));
    free(hash);
    for (const char *const *bad = (const char *const[]){"", "*0", "*1", "x", "$6$", "$y$j9T$", "abXXXXXXXXXXX", NULL}; *bad; bad++)
        ck_assert_msg(!hash_matches(*bad, "") && !hash_matches(*bad, *bad), "%s", *bad);
    hash = token_new(random, token);
    ck_assert(hash_is_token(hash) && hash_matches(hash, token) && !hash_matches(hash, hash) && !hash_matches(hash, ""));
    line = tc_asprintf("a:" BCRYPT "\nt:%s", hash);
    us = parse(line);
    ck_assert_ptr_eq(users_by_token(us, token), users_find(us, "t"));
    ck_assert_ptr_null(users_by_token(us, "secret"));
    ck_assert_ptr_null(users_by_token(us, ""));
    users_free(us);
    free(line);
    free(hash);
}
END_TEST

START_TEST(sessions)
{
    const uint8_t salt[USER_KEY_SIZE] = {7};
    struct users *us = parse("a:" BCRYPT "\nb:" BCRYPT), *more = parse("x:" TOKEN "\na:" BCRYPT "\n"), *changed = parse("a:" BCRYPT ":admin"),
                 *salted = users_parse("a:" BCRYPT, strlen("a:" BCRYPT), salt, on_problem, NULL);
    struct user *a = users_find(us, "a");
    char *text = session_new(a, SESSION_COOKIE, 1000), *other = session_new(users_find(us, "b"), SESSION_COOKIE, 1000);
    uint64_t until = 0;

    ck_assert_ptr_eq(session_user(us, SESSION_COOKIE, text, 999, &until), a);
    ck_assert_uint_eq(until, 1000);
    ck_assert_ptr_null(session_user(us, SESSION_COOKIE, text, 1000, &until));
    ck_assert_ptr_null(session_user(us, SESSION_LINK, text, 999, &until));
    ck_assert_ptr_eq(session_user(more, SESSION_COOKIE, text, 999, &until), users_find(more, "a")); /* another user was added */
    ck_assert_ptr_null(session_user(changed, SESSION_COOKIE, text, 999, &until));
    ck_assert_ptr_null(session_user(salted, SESSION_COOKIE, text, 999, &until));
    for (char *s = text; *s; s++) { /* each character counts */
        char was = *s;

        *s = was == 'A' ? 'B' : 'A';
        ck_assert_msg(!session_user(us, SESSION_COOKIE, text, 999, &until), "%s", text);
        *s = was;
    }
    memcpy(other, text, 2); /* b's signature under a's name */
    ck_assert_ptr_null(session_user(us, SESSION_COOKIE, other, 999, &until));
    for (const char *const *bad = (const char *const[]){"", ".", "..", "YQ.3e8.", "YQ.3e8", "YQ..x", NULL}; *bad; bad++)
        ck_assert_ptr_null(session_user(us, SESSION_COOKIE, *bad, 0, &until));
    free(text);
    free(other);
    users_free(us);
    users_free(more);
    users_free(changed);
    users_free(salted);
}
END_TEST

/* The holder of an S3 key knows its whole line, and could therefore compute the key that signs its sessions. */
START_TEST(s3_keys_have_no_sessions)
{
    static const enum session_kind kinds[] = {SESSION_COOKIE, SESSION_LINK};
    struct users *us = parse("a:$s3$0123456789abcdef:write:/s3");
    uint64_t until = 0;

    ck_assert_uint_eq(us->n, 1);
    for (size_t i = 0; i < ARRAY_SIZE(kinds); i++) {
        char *text = session_new(us->list[0], kinds[i], 1000);

        ck_assert_ptr_null(session_user(us, kinds[i], text, 999, &until));
        free(text);
    }
    users_free(us);
}
END_TEST

START_TEST(cookies)
{
    static const struct {
        const char *header, *value;
    } rows[] = {{"tercet=a", "a"}, {"x=1; tercet=a=b; y=2", "a=b"}, {"xtercet=a", NULL}, {"tercet_1=a;tercet=b", "b"}, {"tercet", NULL},
                {"", NULL}, {";;tercet=", ""}};

    for (size_t i = 0; i < ARRAY_SIZE(rows); i++) {
        char *value = cookie_value(rows[i].header, "tercet");

        ck_assert_msg(rows[i].value ? value && strcmp(value, rows[i].value) == 0 : !value, "%s", rows[i].header);
        free(value);
    }
}
END_TEST

START_TEST(authorization)
{
    static const struct {
        const char *header, *name, *secret; /* secret NULL: refused */
    } rows[] = {
        {"Basic YW5uYTpzZWNyZXQ=", "anna", "secret"}, {"basic  YW5uYTphOmI=", "anna", "a:b"}, {"Basic Og==", "", ""},
        {"Bearer tct_x", NULL, "tct_x"},             {"Basic YW5uYQ==", NULL, NULL},        {"Basic YW5uYTpzZWNyZXQ", NULL, NULL},
        {"Basic AGE6Yg==", NULL, NULL},              {"Basic ???", NULL, NULL},             {"Basic", NULL, NULL},
        {"Digest a=b", NULL, NULL},                  {"", NULL, NULL},                      {"Bearer ", NULL, NULL},
    };

    for (size_t i = 0; i < ARRAY_SIZE(rows); i++) {
        char *name = NULL, *secret = NULL;
        bool good = authorization_parse(rows[i].header, &name, &secret);

        ck_assert_msg(good == (rows[i].secret != NULL), "%s", rows[i].header);
        if (good) {
            ck_assert_str_eq(secret, rows[i].secret);
            ck_assert(rows[i].name ? strcmp(name, rows[i].name) == 0 : !name);
        }
        free(name);
        free(secret);
    }
}
END_TEST

/* Ten a minute and address. */
START_TEST(guessing)
{
    struct guesses *g = tc_calloc(1, sizeof *g);
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(0x0a000001)}, b = a;
    struct sockaddr_in6 six = {.sin6_family = AF_INET6, .sin6_addr.s6_addr = {0x20, 1, 0, 0, 0, 0, 0, 1, 7}}, same_net = six, mapped = six;
    struct peer pa = peer_of((struct sockaddr *)&a), pb, p6 = peer_of((struct sockaddr *)&six), p;
    uint64_t now = 5 * NS_PER_S;
    uint8_t guess[GUESS_SIZE] = {0};

    b.sin_addr.s_addr = htonl(0x0a000002);
    pb = peer_of((struct sockaddr *)&b);
    same_net.sin6_addr.s6_addr[15] = 9;
    p = peer_of((struct sockaddr *)&same_net);
    ck_assert(memcmp(&p, &p6, sizeof p) == 0 && memcmp(&pa, &pb, sizeof pa) != 0 && memcmp(&pa, &p6, sizeof pa) != 0);
    mapped.sin6_addr = (struct in6_addr){.s6_addr = {[10] = 0xff, [11] = 0xff, [12] = 10, [15] = 1}};
    p = peer_of((struct sockaddr *)&mapped);
    ck_assert(memcmp(&p, &pa, sizeof p) == 0);
    for (uint8_t i = 0; i < GUESSES_MAX; i++) {
        ck_assert(!guesses_too_many(g, &pa, now));
        guess[0] = i;
        ck_assert(!guesses_known(g, guess));
        guesses_add(g, &pa, guess, now);
        ck_assert(guesses_known(g, guess));
    }
    ck_assert(guesses_too_many(g, &pa, now) && !guesses_too_many(g, &pb, now) && !guesses_too_many(g, &p6, now));
    ck_assert(guesses_too_many(g, &pa, now + GUESSES_NS - 1) && !guesses_too_many(g, &pa, now + GUESSES_NS));
    guesses_add(g, &pa, guess, now + GUESSES_NS);
    ck_assert(!guesses_too_many(g, &pa, now + GUESSES_NS));
    guesses_forget(g);
    ck_assert(!guesses_known(g, guess));
    free(g);
}
END_TEST

START_TEST(s3_keys)
{
    static const char *const invalid[] = {
        "k:$s3key$",           "k:$s3key$a",           "k:$s3key$$12345678",      "k:$s3key$a,$12345678",  "k:$s3key$a, b$12345678",
        "k:$s3key$a$1234567",  "k:$s3key$a$b$12345678", "k:$s3key$a,*$12345678",   "k:$s3key$.a$12345678",  "k:$s3key$a%2Fb$12345678",
        "k:$s3key$a$12345678%", "k:$s3key$a%00$12345678", "k:$s3key$a$12345678%0A", "k%2C:$s3key$a$12345678", ":$s3key$a$12345678",
        "k:$s3key$a #,b$12345678",
    };
    struct users *us = parse("%23k%3A/1:$s3key$a,b%2Cc,a$p%3A%20%23/+=%24:write:/s3\n"
                             "old%41:$s3$0123456789abcdef%41\nall:$s3key$*$12345678");
    const struct user *u = users_find(us, "#k:/1"), *old = users_find(us, "old%41");
    char *fields = s3_key_fields(old->name, hash_s3_secret(old->hash), old);

    ck_assert_str_eq(hash_s3_secret(u->hash), "p: #/+=$");
    ck_assert(u->role == ROLE_WRITE && u->root.n == 1 && u->n_buckets == 2 && !hash_matches(u->hash, "p: #/+=$"));
    ck_assert(user_may_use_bucket(u, "a") && user_may_use_bucket(u, "b,c"));
    ck_assert(!user_may_use_bucket(u, "b") && !user_may_use_bucket(u, "A") && !user_may_use_bucket(u, "aa") && !user_may_use_bucket(u, ""));
    ck_assert(user_may_use_bucket(old, "b") && user_may_use_bucket(users_find(us, "all"), "b"));
    ck_assert_str_eq(fields, "old%41:$s3$0123456789abcdef%41");
    free(fields);
    users_free(us);
    for (size_t i = 0; i < ARRAY_SIZE(invalid); i++) {
        us = parse(invalid[i]);
        ck_assert_msg(us->n == 0 && problem_ignored, "%s", invalid[i]);
        users_free(us);
    }
}
END_TEST

int main(void)
{
    Suite *s = suite_create("users");
    TCase *tc = tcase_create("users");
    SRunner *sr = srunner_create(s);

    tcase_add_loop_test(tc, users_file, 0, ARRAY_SIZE(lines));
    tcase_add_test(tc, twice);
    tcase_add_test(tc, owners);
    tcase_add_test(tc, suspicious_directories);
    tcase_add_test(tc, hashes);
    tcase_add_test(tc, sessions);
    tcase_add_test(tc, s3_keys_have_no_sessions);
    tcase_add_test(tc, s3_keys);
    tcase_add_test(tc, cookies);
    tcase_add_test(tc, authorization);
    tcase_add_test(tc, guessing);
    suite_add_tcase(s, tc);
    srunner_run_all(sr, CK_ENV);
    int failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return getenv("CK_TAP_LOG_FILE_NAME") ? 0 : failed != 0;
}
