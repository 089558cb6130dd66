/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the users file (users.h) into reference-counted users. It does no I/O; users_file.c reads and watches the file. */
#include "users/users.h"

#include <sodium.h>
#include <string.h>
#include <strings.h>

#include "common/base/input.h"
#include "namespace/reserved_names.h"

#define BLANKS " \t"
#define SYNTAX "expected NAME:HASH[:ROLE[:UID:GID][:DIRECTORY]]"

static const char *const role_names[] = {"none", "read", "upload", "write", "admin"};

const char *role_name(enum role role)
{
    return role_names[role];
}

enum role role_parse(const char *text)
{
    for (int r = ROLE_READ; r <= ROLE_ADMIN; r++) {
        if (strcasecmp(text, role_names[r]) == 0)
            return (enum role)r;
    }
    return ROLE_NONE;
}

struct user *user_nobody(enum role role)
{
    struct user *u = tc_calloc(1, sizeof *u);

    *u = (struct user){.refs = 1, .name = tc_strdup(""), .role = role, .root.dir = true};
    return u;
}

struct user *user_ref(struct user *u)
{
    u->refs++;
    return u;
}

void user_unref(struct user *u)
{
    if (!u || --u->refs > 0)
        return;
    free(u->name);
    free(u->hash);
    free(u->comment);
    for (unsigned i = 0; i < u->n_buckets; i++)
        free(u->buckets[i]);
    free(u->buckets);
    path_fini(&u->root);
    free(u);
}

/* ---- a line ---- */

/* Parses a directory path, which is not percent-encoded. Returns NULL, or the reason why it is invalid. */
static const char *read_directory(const char *text, struct path *ret)
{
    if (text[0] != '/')
        return "the directory must begin with /";
    ret->dir = true;
    while (*(text += strspn(text, "/"))) {
        size_t n = strcspn(text, "/");
        char *name;

        if (n > PATH_NAME_MAX)
            return "a name in the directory path is longer than 255 bytes";
        name = tc_malloc(n + 1);
        memcpy(name, text, n);
        name[n] = '\0';
        ret->names = tc_realloc(ret->names, (ret->n + 1) * sizeof(char *));
        ret->names[ret->n++] = name;
        if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0)
            return "the directory path cannot contain . or ..";
        text += n;
    }
    return ret->n > 0 && strcmp(ret->names[0], PATHFS_PRIVATE) == 0 ? "/" PATHFS_PRIVATE " is reserved" : NULL;
}

const char *user_directory_problem(const char *directory)
{
    struct path path = {0};
    const char *why = read_directory(directory, &path);

    path_fini(&path);
    return why;
}

struct user *user_public(const char *directory)
{
    struct user *u = user_nobody(ROLE_READ);
    const char *why = read_directory(directory, &u->root);

    ASSERT(!why);
    return u;
}

static const char *name_problem(const char *name)
{
    if (*name == '\0')
        return "the user name is missing";
    if (strlen(name) > USER_NAME_MAX)
        return "the user name is longer than 128 bytes";
    for (const char *s = name; *s; s++) {
        if ((unsigned char)*s < ' ' || *s == 0x7f)
            return "the user name contains a control character";
    }
    return NULL;
}

static void make_key(struct user *u, const char *line, const uint8_t *salt)
{
    static const char purpose[] = "tercet session";
    crypto_generichash_state s;

    (void)crypto_generichash_init(&s, salt, salt ? USER_KEY_SIZE : 0, USER_KEY_SIZE);
    (void)crypto_generichash_update(&s, (const uint8_t *)purpose, sizeof purpose);
    (void)crypto_generichash_update(&s, (const uint8_t *)line, strlen(line));
    (void)crypto_generichash_final(&s, u->key, USER_KEY_SIZE);
}

bool users_read_id(const char *text, uint32_t *ret)
{
    size_t digits = strspn(text, "0123456789");
    unsigned long long id = strtoull(text, NULL, 10);

    *ret = (uint32_t)id;
    return digits > 0 && !text[digits] && id < UINT32_MAX;
}

static bool is_blank(char c)
{
    return c == ' ' || c == '\t';
}

/* The comment within the first @n bytes of @text, or NULL. */
static const char *find_comment(const char *text, size_t n)
{
    for (size_t i = 1; i < n; i++) {
        if (text[i] == '#' && is_blank(text[i - 1]))
            return text + i;
    }
    return NULL;
}

/* An S3 secret may contain anything, so only what earlier releases dropped is dropped from it. */
static struct input_span secret_field(struct input_span s, const char **ret_comment)
{
    *ret_comment = find_comment(s.p, s.n);
    if (*ret_comment)
        s.n = (size_t)(*ret_comment - s.p);
    while (is_blank(s.p[s.n - 1]))
        s.n--;
    return (struct input_span){s.p + strspn(s.p, BLANKS), s.n - strspn(s.p, BLANKS)};
}

/* Takes the next field from @rest, without the blanks and quotes around it. A comment ends the line. Returns "" if no field is left. */
static char *next_field(char **rest, struct user *u)
{
    static char none[] = "";
    struct input_span s, value;
    const char *comment;
    char *field = *rest;

    if (!field)
        return none;
    s = (struct input_span){field, strcspn(field, ":")};
    if (strncmp(field + strspn(field, BLANKS), "$s3", 3) == 0) {
        value = secret_field(s, &comment);
    } else {
        comment = input_comment(s, INPUT_COMMENT_MARKS);
        value = input_value((struct input_span){field, comment ? (size_t)(comment - field) : s.n}, "");
    }
    if (comment)
        u->comment = tc_asprintf("#%s", comment + 1);
    *rest = field[s.n] && !comment ? field + s.n + 1 : NULL;
    field += value.p - field;
    field[value.n] = '\0';
    return field;
}

static bool is_directory_next(const char *rest)
{
    struct input_span s;

    if (!rest)
        return false;
    s = input_trim(input_span_of(rest));
    (void)input_quoted(s, INPUT_COMMENT_MARKS, &s);
    return s.n > 0 && *s.p == '/';
}

/*
 * Earlier releases take everything after the slash literally, and files may already be stored under such a name. Trimming it would
 * also give the user another directory, which may be someone else's. So it stays as it is, with a warning. A final slash says that
 * the name is intended.
 */
static const char *directory_warning(const char *text)
{
    size_t n = strlen(text);

    if (text[n - 1] == '/')
        return NULL;
    if (input_has_variable(text))
        return "variables are not expanded here; write out the directory, or end it with / if the dollar sign is part of its name";
    if (input_comment(input_span_of(text), INPUT_COMMENT_MARKS))
        return "the text after # or ; is part of the directory name; move a comment to its own line, or end the directory with /";
    if (input_trim(input_span_of(text)).n != n)
        return "the trailing white space is part of the directory name; remove it, or end the directory with /";
    return NULL;
}

/* Reads [UID:GID][:DIRECTORY]. */
static const char *read_tail(char *rest, struct user *u, const char **ret_warning)
{
    struct input_span inside;
    const char *warning;

    if (!is_directory_next(rest)) {
        const char *uid = next_field(&rest, u), *gid = is_directory_next(rest) ? "" : next_field(&rest, u);

        if (*uid && !*gid && !users_read_id(uid, &u->uid))
            return "the directory must begin with /";
        u->mapped = *uid || *gid;
        if (u->mapped && (!users_read_id(uid, &u->uid) || !users_read_id(gid, &u->gid)))
            return "the uid and gid must both be given, as numbers: UID:GID";
    }
    if (!is_directory_next(rest))
        return *next_field(&rest, u) || rest ? "the directory must begin with /" : NULL;
    rest += input_indent(rest);
    if (input_quoted(input_span_of(rest), INPUT_COMMENT_MARKS, &inside)) {
        const char *comment = input_comment(input_span_of(inside.p + inside.n), INPUT_COMMENT_MARKS);

        u->comment = comment ? tc_asprintf("#%s", comment + 1) : NULL;
        rest += inside.p - rest;
        rest[inside.n] = '\0';
        warning = input_has_variable(rest) ? directory_warning(rest) : NULL;
    } else {
        warning = directory_warning(rest);
    }
    *ret_warning = warning ? warning : *ret_warning;
    return read_directory(rest, &u->root);
}

/* Reads ROLE[+governance]. The hash of @u is known. */
static const char *read_role(char *text, struct user *u)
{
    char *right = strchr(text, '+');

    u->governance = right && strcasecmp(right, USER_GOVERNANCE) == 0;
    if (u->governance)
        *right = '\0';
    u->role = *text ? role_parse(text) : ROLE_READ;
    if (u->role == ROLE_NONE)
        return "the role must be read, write or admin, or upload for an S3 key";
    if (u->role == ROLE_UPLOAD && !hash_s3_secret(u->hash))
        return "only an S3 key can have the role upload";
    if (u->governance && (!hash_s3_secret(u->hash) || u->role < ROLE_WRITE))
        return "only an S3 key with the role write can have the governance right";
    return NULL;
}

/* Earlier releases take names and S3 secrets literally, so these stay as they are. */
static const char *line_warning(const char *name, const char *hash)
{
    const struct input_span s = input_span_of(name), secret = input_span_of(hash_s3_secret(hash) ? hash : "");
    struct input_span inside;

    if (name[input_indent(name)] == ';')
        return "the semicolon is part of the user name, so this account is enabled; use # to disable it";
    if (input_trim(s).n != s.n)
        return "the leading or trailing space is part of the user name";
    if (input_quoted(s, "", &inside))
        return "the quotation marks are part of the user name";
    return input_trim(secret).n != secret.n || input_comment(secret, ";") ? "the trailing space or comment is part of the S3 secret" : NULL;
}

/* Reads @line into @u. Returns NULL, or the reason why the line is invalid. */
static const char *read_line(const char *line, const uint8_t *salt, struct user *u, const char **ret_warning)
{
    char *copy = tc_strdup(line), *rest = copy;
    const char *name = strsep(&rest, ":"), *why = rest ? NULL : SYNTAX;
    bool encoded;

    u->name = tc_strdup(name);
    u->hash = tc_strdup(next_field(&rest, u));
    encoded = s3_key_is_encoded(u->hash);
    if (!why)
        why = encoded ? s3_key_decode(u) : name_problem(name);
    u->root.dir = true;
    if (!why)
        *ret_warning = line_warning(name, u->hash);
    if (!why && !encoded)
        why = hash_problem(u->hash);
    if (!why)
        why = read_role(next_field(&rest, u), u);
    if (!why)
        why = read_tail(rest, u, ret_warning);
    if (!why && u->comment && strstr(u->comment, ":/")) /* ignoring it could leave a user unconfined */
        why = "a comment cannot come before the directory; move it to its own line";
    make_key(u, line, salt);
    free(copy);
    return why;
}

/* ---- the file ---- */

struct reader {
    struct users *users;
    const uint8_t *salt;
    users_problem_fn *problem;
    void *arg;
    uint32_t line;
};

static void take_line(struct reader *r, const char *text, size_t n)
{
    struct users *us = r->users;
    struct user *u;
    char *line;
    const char *why, *warning = NULL;
    const struct input_span words = input_trim((struct input_span){text, n});

    if (words.n == 0 || *words.p == '#')
        return;
    line = tc_malloc(n + 1);
    memcpy(line, text, n);
    line[n] = '\0';
    u = tc_calloc(1, sizeof *u);
    u->refs = 1;
    why = strlen(line) < n ? "the line contains a NUL byte" : read_line(line, r->salt, u, &warning);
    if (!why) {
        for (unsigned i = 0; i < us->n && !why; i++)
            why = strcmp(us->list[i]->name, u->name) == 0 ? "duplicate user name; the earlier line is in effect" : NULL;
    }
    if (why) {
        if (*words.p != ';') /* A comment. Only a valid line is an account whose name begins with that. */
            r->problem(r->arg, r->line, why, true);
        user_unref(u);
    } else {
        if (warning)
            r->problem(r->arg, r->line, warning, false);
        us->list = tc_realloc(us->list, (us->n + 1) * sizeof *us->list);
        us->list[us->n++] = u;
    }
    free(line);
}

bool users_line_is_for(const char *text, size_t len, const char *name, bool *ret_encoded)
{
    char *line = tc_asprintf("%.*s", (int)len, text), *rest = line;
    struct user *u = tc_calloc(1, sizeof *u);
    bool has_fields, encoded, is_for;

    *u = (struct user){.refs = 1, .name = tc_strdup(strsep(&rest, ":"))};
    has_fields = rest && u->name[input_indent(u->name)] != '#';
    u->hash = tc_strdup(next_field(&rest, u));
    encoded = s3_key_is_encoded(u->hash);
    if (encoded)
        (void)s3_key_decode(u);
    is_for = has_fields && strcmp(u->name, name) == 0;
    if (is_for)
        *ret_encoded = encoded;
    user_unref(u);
    free(line);
    return is_for;
}

struct users *users_parse(const char *text, size_t len, const uint8_t *salt, users_problem_fn *problem, void *arg)
{
    struct reader r = {.users = tc_calloc(1, sizeof *r.users), .salt = salt, .problem = problem, .arg = arg};

    if (input_utf16(text, len)) {
        problem(arg, 1, "the file is encoded as UTF-16; save it as UTF-8", true);
        return r.users;
    }
    for (size_t at = input_bom(text, len), next; at < len; at += next) {
        r.line++;
        take_line(&r, text + at, input_line(text + at, len - at, &next));
    }
    return r.users;
}

struct users *users_free(struct users *us)
{
    for (unsigned i = 0; us && i < us->n; i++)
        user_unref(us->list[i]);
    free(us ? us->list : NULL);
    free(us);
    return NULL;
}

struct user *users_find(const struct users *us, const char *name)
{
    for (unsigned i = 0; i < us->n; i++) {
        if (strcmp(us->list[i]->name, name) == 0)
            return us->list[i];
    }
    return NULL;
}

struct user *users_by_token(const struct users *us, const char *token)
{
    for (unsigned i = 0; i < us->n; i++) {
        if (hash_is_token(us->list[i]->hash) && hash_matches(us->list[i]->hash, token))
            return us->list[i];
    }
    return NULL;
}
