/* SPDX-License-Identifier: Apache-2.0 */
/* Implements config_text.h. A file is compared and replaced under a lock on its directory. */
#include "common/config/config_text.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <strings.h>
#include <sys/file.h>
#include <unistd.h>

#include "common/base/error.h"
#include "common/base/input.h"
#include "common/config/config_value.h"
#include "common/config/daemon.h"
#include "common/env/resolver.h"
#include "common/host/atomic_file.h"

#define FILE_MAX (1 << 20)

char *config_text_read(const char *path)
{
    FILE *f = fopen(path, "re");
    char *text;
    size_t n;

    if (!f)
        return NULL;
    text = tc_calloc(1, FILE_MAX + 1);
    n = fread(text, 1, FILE_MAX, f);
    text[n] = 0;
    (void)fclose(f);
    return text;
}

static char *dir_of(const char *path)
{
    char *dir = tc_strdup(path), *end = strrchr(dir, '/');

    if (!end)
        strcpy(dir, ".");
    else
        end[end == dir] = 0;
    return dir;
}

static bool still(const char *path, const char *was)
{
    char *now = config_text_read(path);
    bool same = now && was ? strcmp(now, was) == 0 : !now && !was;

    if (now)
        explicit_bzero(now, strlen(now)); /* It may be a key. */
    free(now);
    return same;
}

static int replace(const char *path, const char *was, const char *text, struct atomic_file_options options, char *why, size_t why_size)
{
    char *real = realpath(path, NULL); /* All names of the file must lead to the same lock. */
    const char *to = real ? real : path;
    char *dir = dir_of(to);
    int r = daemon_make_parents(to, why, why_size), lock;

    if (r == 0) { /* The lock makes the comparison and the replacement one step. */
        lock = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        if (lock < 0 || flock(lock, LOCK_EX) < 0)
            r = -errno;
        else
            r = still(to, was) ? atomic_file_write(AT_FDCWD, path, text, strlen(text), options) : -EAGAIN;
        if (lock >= 0)
            (void)close(lock);
        if (r == -EAGAIN)
            snprintf(why, why_size, "%s was modified by another process at the same time", to);
        else if (r < 0)
            snprintf(why, why_size, "cannot write %s: %s", to, strerror(-r));
        r = r < 0 ? tc_error_from_errno(-r) : 0;
    }
    free(dir);
    free(real);
    return r;
}

int config_text_replace(const char *path, const char *was, const char *text, char *why, size_t why_size)
{
    return replace(path, was, text, (struct atomic_file_options){.mode = 0644}, why, why_size);
}

int config_text_replace_secret(const char *path, const char *was, const char *text, char *why, size_t why_size)
{
    return replace(path, was, text, (struct atomic_file_options){.secret = true, .exclusive = !was}, why, why_size);
}

int config_text_commit(const char *path, const char *was, const char *text, char *why, size_t why_size)
{
    struct config *c = NULL;
    char err[400];

    if (config_parse(text, path, &c, err, sizeof err) < 0) {
        snprintf(why, why_size, "the configuration was not changed, because it would become invalid: %s", err);
        return -TC_E_CONFIG;
    }
    config_free(c);
    return config_text_replace(path, was, text, why, why_size);
}

/* Where the text of @line begins. The first line of a file may have a byte order mark. */
static char *first_word(char *line)
{
    line += input_bom(line, strnlen(line, 3));
    return line + input_indent(line);
}

/* Whether @word begins with the section header @head, apart from case and blanks. */
static bool is_header(const char *word, const char *head)
{
    for (; *head; head++, word++) {
        word += input_indent(word);
        if (tolower((unsigned char)*word) != *head)
            return false;
    }
    return true;
}

char *config_text_remove_node(char *text, const char *kind, uint32_t id)
{
    char *head = tc_asprintf("[%s.%" PRIu32 "]", kind, id), *out = tc_calloc(1, strlen(text) + 1);
    bool skip = false;
    size_t n = 0;

    for (char *line = text, *end; *line; line = end) {
        char *word = first_word(line);

        end = line + strcspn(line, "\n");
        end += *end == '\n';
        if (*word == '[')
            skip = is_header(word, head);
        if (!skip) {
            memcpy(out + n, line, (size_t)(end - line));
            n += (size_t)(end - line);
        }
    }
    free(head);
    free(text);
    return out;
}

char *config_text_begin(const char *command, const char *name, uint64_t n, uint64_t w, uint64_t r)
{
    char *escaped = config_escape(name);
    char *text = tc_asprintf(CONFIG_MANAGED_MARK " %s. Tercet updates the [meta.N] sections as long as this line is present.\n"
                             "# See tercet.conf(5) for all settings.\n"
                             "[cluster]\nname = \"%s\"\nn = %" PRIu64 "\nw = %" PRIu64 "\nr = %" PRIu64 "\n", command, escaped, n, w, r);

    free(escaped);
    return text;
}

char *config_text_add_node(char *text, const char *kind, uint32_t id, const char *endpoint, const char *data, const char *zone)
{
    size_t n = strlen(text);
    char *dir = config_escape(data), *domain = config_escape(zone ? zone : "");
    char *out = tc_asprintf("%s%s\n[%s.%" PRIu32 "]\nendpoint = %s\ndata = %s\n%s%s%s", text, n && text[n - 1] != '\n' ? "\n" : "", kind,
                            id, endpoint, dir, zone ? "zone = " : "", domain, zone ? "\n" : "");

    free(dir);
    free(domain);
    free(text);
    return out;
}

/* Where @key begins in [@kind.@id], or NULL. */
static char *find_key(char *text, const char *kind, uint32_t id, const char *key)
{
    char *head = tc_asprintf("[%s.%" PRIu32 "]", kind, id), *found = NULL;
    size_t n = strlen(key);
    bool within = false;

    for (char *line = text, *end; *line && !found; line = end + (*end == '\n')) {
        char *word = first_word(line);

        end = line + strcspn(line, "\n");
        if (*word == '[')
            within = is_header(word, head);
        else if (within && strncasecmp(word, key, n) == 0 && word[n] && (input_indent(word + n) || strchr("=:", word[n])))
            found = word;
    }
    free(head);
    return found;
}

char *config_text_set(char *text, const char *kind, uint32_t id, const char *key, const char *value)
{
    char *word = find_key(text, kind, id, key), *out;

    if (!word)
        return text;
    out = tc_asprintf("%.*s%s = %s%s", (int)(word - text), text, key, value, word + strcspn(word, "\n"));
    free(text);
    return out;
}

char *config_text_fast(char *text, uint32_t id, const char *dir)
{
    char *old = find_key(text, "storage", id, "fast"), *data = find_key(text, "storage", id, "data"), *from, *to, *value, *out;

    if (!old && !data)
        return text;
    from = to = strchrnul(old ? old : data, '\n');
    if (old)
        from = memrchr(text, '\n', (size_t)(old - text));
    value = config_escape(dir);
    out = tc_asprintf("%.*s%s%s%s", (int)(from - text), text, *dir ? "\nfast = " : "", value, to);
    free(value);
    free(text);
    return out;
}

static bool is_at(const char *endpoint, const char *host)
{
    char at[HOST_MAX_BYTES];
    const char *port;

    return endpoint_split(endpoint, at, &port) == 0 && strcmp(at, host) == 0;
}

char *config_text_members(char *text, const struct config *c, const struct config_member *members, uint32_t n, const char *own,
                          const char *state)
{
    bool has_example = c->n_metas && !config_unresolved(c, "meta", c->metas[0].id, "data");
    char *dir = state ? tc_strdup(state) : has_example ? dir_of(c->metas[0].data) : tc_strdup(STATE_DIR_DEFAULT);

    for (uint32_t i = 0; i < c->n_metas; i++) {
        bool stays = is_at(c->metas[i].endpoint, own);

        for (uint32_t k = 0; k < n; k++)
            stays = stays || members[k].id == c->metas[i].id;
        if (!stays)
            text = config_text_remove_node(text, "meta", c->metas[i].id);
    }
    for (uint32_t k = 0; k < n; k++) {
        char *data = tc_asprintf("%s/meta-%" PRIu32, dir, members[k].id);
        const struct config_node *known = config_meta(c, members[k].id);

        if (!known)
            text = config_text_add_node(text, "meta", members[k].id, members[k].endpoint, data, NULL);
        else if (strcmp(known->endpoint, members[k].endpoint) != 0 && !is_at(known->endpoint, own))
            text = config_text_set(text, "meta", members[k].id, "endpoint", members[k].endpoint);
        free(data);
    }
    free(dir);
    return text;
}
