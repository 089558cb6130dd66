/* SPDX-License-Identifier: Apache-2.0 */
#include "gateway/users.h"

#include <sodium.h>
#include <string.h>
#include <strings.h>


static const char *const role_names[] = {"none", "read", "write", "admin"};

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
    path_fini(&u->root);
    free(u);
}

/* ---- a line ---- */

/* A directory as a person writes it: nothing is encoded. NULL: good. */
static const char *read_directory(const char *text, struct path *ret)
{
    if (text[0] != '/')
        return "the directory must begin with /";
    ret->dir = true;
    while (*(text += strspn(text, "/"))) {
        size_t n = strcspn(text, "/");
        char *name;

        if (n > PATH_NAME_MAX)
            return "the directory has a name of more than 255 bytes";
        name = tc_malloc(n + 1);
        memcpy(name, text, n);
        name[n] = '\0';
        ret->names = tc_realloc(ret->names, (ret->n + 1) * sizeof(char *));
        ret->names[ret->n++] = name;
        if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0)
            return "the names . and .. cannot be a part of the directory";
        text += n;
    }
    return ret->n > 0 && strcmp(ret->names[0], PATH_OWN) == 0 ? "/" PATH_OWN " is Tercet's own directory" : NULL;
}

static const char *name_problem(const char *name)
{
    if (*name == '\0')
        return "there is no name before the first :";
    if (strlen(name) > USER_NAME_MAX)
        return "the name has more than 128 bytes";
    for (const char *s = name; *s; s++) {
        if ((unsigned char)*s < ' ' || *s == 0x7f)
            return "the name has a control character";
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

/* Into @u. NULL: good, else what is wrong: nobody can log in by this line. */
static const char *read_line(const char *line, const uint8_t *salt, struct user *u)
{
    char *copy = tc_strdup(line), *rest = copy;
    const char *name = strsep(&rest, ":"), *hash = strsep(&rest, ":"), *role = strsep(&rest, ":"), *why;

    u->name = tc_strdup(name);
    u->role = !role || !*role ? ROLE_READ : role_parse(role);
    u->root.dir = true;
    if (!hash)
        why = "it must be NAME:HASH[:ROLE[:DIRECTORY]]";
    else if (!(why = name_problem(name)) && !(why = hash_problem(hash)) && u->role == ROLE_NONE)
        why = "the role must be read, write or admin";
    else if (!why && rest && *rest)
        why = read_directory(rest, &u->root);
    u->hash = tc_strdup(hash ? hash : "");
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
    const char *why;

    if (n > 0 && text[n - 1] == '\r')
        n--;
    if (n == 0 || text[0] == '#' || strspn(text, " \t") >= n)
        return;
    line = tc_malloc(n + 1);
    memcpy(line, text, n);
    line[n] = '\0';
    u = tc_calloc(1, sizeof *u);
    u->refs = 1;
    why = strlen(line) < n ? "a NUL stands in it" : read_line(line, r->salt, u);
    if (!why) {
        for (unsigned i = 0; i < us->n && !why; i++)
            why = strcmp(us->list[i]->name, u->name) == 0 ? "the name was there before, and that line counts" : NULL;
    }
    if (why) {
        r->problem(r->arg, r->line, why);
        user_unref(u);
    } else {
        us->list = tc_realloc(us->list, (us->n + 1) * sizeof *us->list);
        us->list[us->n++] = u;
    }
    free(line);
}

struct users *users_parse(const char *text, size_t len, const uint8_t *salt, users_problem_fn *problem, void *arg)
{
    struct reader r = {.users = tc_calloc(1, sizeof *r.users), .salt = salt, .problem = problem, .arg = arg};
    const char *end = text + len;

    if (len >= 3 && memcmp(text, "\xef\xbb\xbf", 3) == 0)
        text += 3;
    while (text < end) {
        const char *eol = memchr(text, '\n', (size_t)(end - text));

        r.line++;
        take_line(&r, text, (size_t)((eol ? eol : end) - text));
        text = eol ? eol + 1 : end;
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
