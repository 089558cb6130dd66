/* SPDX-License-Identifier: Apache-2.0 */
/* Implements own_key.h. The state is global, except in threads that have called own_key_thread_begin(). */
#include "common/auth/own_key.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/auth/process_hardening.h"
#include "common/base/error.h"
#include "common/base/log.h"
#include "common/config/config_text.h"

struct own_key_state {
    char path[PATH_MAX]; /* empty if the process uses plaintext and watches no file */
    char preferred[PATH_MAX];
    bool server;
    uint64_t version;
    struct keyfile keys;
    struct own_key_shared *kept;
    struct stat seen; /* the file's attributes when it was last read */
    char refused[2 * PATH_MAX];
    char unread[PATH_MAX + 256]; /* why the key file could not be read, if permission was denied */
    char unusable[PATH_MAX + 256];
};

static struct own_key_state of_process;
static _Thread_local struct own_key_state *own = &of_process;

void own_key_thread_begin(void)
{
    ASSERT(own == &of_process);
    own = tc_calloc(1, sizeof *own);
}

void own_key_thread_end(void)
{
    ASSERT(own != &of_process);
    keyfile_wipe(&own->keys);
    free(own);
    own = &of_process;
}

static bool same_file(const struct stat *a, const struct stat *b)
{
    return a->st_dev == b->st_dev && a->st_ino == b->st_ino && a->st_size == b->st_size && a->st_mtim.tv_sec == b->st_mtim.tv_sec &&
           a->st_mtim.tv_nsec == b->st_mtim.tv_nsec && a->st_ctim.tv_sec == b->st_ctim.tv_sec && a->st_ctim.tv_nsec == b->st_ctim.tv_nsec;
}

static int load(struct keyfile *ret, char *err, size_t err_size)
{
    struct keyfile k;
    int r;

    if (stat(own->path, &own->seen) < 0)
        own->seen = (struct stat){0};
    r = keyfile_load(own->path, &k, err, err_size);
    if (r < 0)
        return r;
    if (own->server && !k.lines[0].server) {
        snprintf(err, err_size, "%s is the client key %s, but a server needs the cluster key; copy it from another server", own->path,
                 k.name);
        keyfile_wipe(&k);
        return -TC_E_CONFIG;
    }
    process_disable_core_files();
    *ret = k;
    keyfile_wipe(&k);
    return 0;
}

char *own_key_default_path(const char *config_path)
{
    const char *slash = strrchr(config_path, '/');

    return tc_asprintf("%.*skey", slash ? (int)(slash - config_path) + 1 : 0, config_path);
}

/* Makes @path absolute, because a daemon changes its working directory. Returns false if the result is too long. */
static bool whole_path(const char *path, char ret[PATH_MAX])
{
    char here[PATH_MAX];
    bool relative = path[0] != '/' && getcwd(here, sizeof here);

    if (snprintf(ret, PATH_MAX, "%s%s%s", relative ? here : "", relative && here[1] ? "/" : "", path) < PATH_MAX)
        return true;
    ret[0] = '\0';
    return false;
}

void own_key_prefer(const char *path)
{
    (void)whole_path(path, own->preferred);
}

int own_key_open(const char *path, bool must, bool server, char *err, size_t err_size)
{
    int r;

    own->path[0] = own->preferred[0] = own->refused[0] = own->unread[0] = own->unusable[0] = '\0';
    own->server = server;
    own->version++;
    keyfile_wipe(&own->keys);
    if (strcmp(path, KEYFILE_NONE) == 0)
        return 0;
    if (!whole_path(path, own->path)) {
        snprintf(err, err_size, "key=%s: the path is too long", path);
        return -TC_E_CONFIG;
    }
    r = load(&own->keys, err, err_size);
    if (r == 0 || must || (r == -TC_E_ACCES && server))
        return r;
    if (r != -TC_E_NOENT && r != -TC_E_ACCES)
        return r;
    if (r == -TC_E_ACCES) /* The file is root's. Other users can connect without it while the cluster allows plaintext. */
        snprintf(own->unread, sizeof own->unread, "%s", err);
    return 0;
}

const struct keyfile *own_key(void)
{
    return &own->keys;
}

uint64_t own_key_version(void)
{
    return own->version;
}

const char *own_key_path(void)
{
    return own->path[0] ? own->path : KEYFILE_PATH;
}

bool own_key_watched(void)
{
    return own->path[0];
}

bool own_key_in_server(void)
{
    return own->server;
}

void own_key_share(struct own_key_shared *k)
{
    own->kept = k;
    if (!k)
        return;
    memcpy(k->path, own->path, sizeof k->path);
    k->keys = own->keys;
}

void own_key_inherit(const struct own_key_shared *k)
{
    memcpy(own->path, k->path, sizeof own->path);
    own->keys = k->keys;
    own->seen = (struct stat){0};
    own->version++;
    if (own->keys.n > 0)
        process_disable_core_files();
    own_key_reload();
}

void own_key_reload(void)
{
    struct keyfile k;
    struct stat st;

    if (own->preferred[0] && stat(own->preferred, &st) == 0) {
        memcpy(own->path, own->preferred, sizeof own->path);
        own->preferred[0] = '\0';
    }
    if (!own->path[0])
        return;
    if (stat(own->path, &st) < 0) {
        own->unusable[0] = '\0';
        if (own->keys.n)
            snprintf(own->unusable, sizeof own->unusable, "%s: %s", own->path, strerror(errno));
        own->seen = (struct stat){0};
        return;
    }
    if (same_file(&st, &own->seen))
        return;
    if (load(&k, own->unusable, sizeof own->unusable) < 0) {
        LOG_WARN("key", "the key file has changed but is invalid; keeping the previous key", "why=\"%s\"", own->unusable);
        return;
    }
    own->unusable[0] = '\0';
    if (!keyfile_equal(&k, &own->keys)) {
        own->keys = k;
        own->version++;
        own->refused[0] = '\0';
        own_key_share(own->kept);
        LOG_INFO("key", "reloaded the key file", "file=%s", own->path);
    }
    keyfile_wipe(&k);
}

const char *own_key_unusable(void)
{
    return own->unusable[0] ? own->unusable : NULL;
}

/* The rule is applied to the file and not to the loaded key, because the daemons of one host share it. */
int own_key_rotate(const char *text, char *why, size_t why_size)
{
    char *was = config_text_read(own->path);
    struct keyfile now = {0}, next = {0};
    const char *refusal;
    int r = was ? keyfile_parse(was, own->path, &now, why, why_size) : -TC_E_NOENT;

    if (!was)
        snprintf(why, why_size, "cannot read %s", own_key_path());
    if (r == 0)
        r = keyfile_parse(text, "the new key file", &next, why, why_size);
    refusal = r == 0 ? keyfile_step_check(&now, &next) : NULL;
    if (refusal) {
        snprintf(why, why_size, "%s was not changed, because %s; another rotation may be running", own->path, refusal);
        r = -TC_E_INVAL;
    }
    if (r == 0 && !keyfile_equal(&now, &next))
        r = config_text_replace(own->path, was, text, why, why_size);
    if (was)
        explicit_bzero(was, strlen(was));
    free(was);
    keyfile_wipe(&now);
    keyfile_wipe(&next);
    return r;
}

void own_key_refused(const char *text)
{
    if (text)
        snprintf(own->refused, sizeof own->refused, "%s", text);
    else if (own->keys.n > 0 && !own->refused[0])
        snprintf(own->refused, sizeof own->refused, "the key in %s is not authorized for this operation; run the command on a server, or "
                 "create an admin key there with 'tercet key add NAME --admin' and pass it with --key=FILE", own->path);
    else if (own->unread[0])
        snprintf(own->refused, sizeof own->refused, "this cluster requires a key: %s", own->unread);
    else if (!own->refused[0])
        snprintf(own->refused, sizeof own->refused, "this cluster requires a key, but %s%s; create one on a server with "
                 "'tercet key add NAME'", own->path, own->path[0] ? " does not exist" : "none was given");
}

const char *own_key_refusal(void)
{
    return own->refused[0] ? own->refused : NULL;
}
