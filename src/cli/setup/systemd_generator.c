/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A systemd generator (systemd.generator(7)) that reads the configuration, /etc/fstab and the definitions of mirrors, and writes drop-ins
 * that order Tercet's units and this host's mounts:
 *
 *   data disks ──► metadata servers and storage nodes ──► Tercet mounts ──► mirrors
 *
 * systemd stops them in the reverse order. It does not order mounts with `nofail` before any target, so each has to be named.
 * No mount is required: a daemon whose disk is missing, or a mirror whose source is, still starts and reports that.
 *
 * Generators run at boot and at every reload, and systemd waits for them. This one therefore reads only files in /etc.
 *
 * If Tercet is mounted on /home or /root, it also turns off ProtectHome= for the servers, which must start whatever state that mount is in.
 */
#include <ctype.h>
#include <errno.h>
#include <glob.h>
#include <inttypes.h>
#include <jansson.h>
#include <mntent.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/input.h"
#include "common/config/cli.h"
#include "common/config/config_text.h"

#define MIRRORS "/etc/tercet/mirrors/"
#define UNIT_NAME_MAX 255

static const char *const servers[] = {"meta", "storage"};

TC_NORETURN static void fail(const char *what)
{
    fprintf(stderr, "tercet-generator: cannot write to %s: %s\n", what, strerror(errno));
    _exit(CLI_FAILED);
}

/* Appends a setting to the drop-in of tercet-KIND@INSTANCE.service. An empty @instance stands for all. */
static void set(const char *kind, const char *instance, const char *section, const char *key, const char *value)
{
    char *dir = tc_asprintf("tercet-%s@%s.service.d", kind, instance);
    /* The names differ, because the drop-in of an instance would hide one of the same name for all instances. */
    char *path = tc_asprintf("%s/10-%s.conf", dir, *instance ? "directories" : "fstab");
    FILE *f = mkdir(dir, 0755) == 0 || errno == EEXIST ? fopen(path, "ae") : NULL;

    if (!f || fprintf(f, "[%s]\n%s=%s\n", section, key, value) < 0 || fclose(f) != 0)
        fail(path);
    free(path);
    free(dir);
}

/* Names the mount unit of the first @len bytes of @path, like systemd-escape. Returns false for "/" and if the name is too long. */
static bool mount_unit(const char *path, size_t len, char ret[UNIT_NAME_MAX + 1])
{
    int n = 0;

    for (size_t i = 0; i < len && n < UNIT_NAME_MAX; i++) {
        unsigned char c = (unsigned char)path[i];
        bool plain = isalnum(c) || c == ':' || c == '_' || (c == '.' && n > 0);

        if (c != '/')
            n += snprintf(ret + n, (size_t)(UNIT_NAME_MAX + 1 - n), plain ? "%s%c" : "%s\\x%02x", n && path[i - 1] == '/' ? "-" : "", c);
    }
    if (n == 0 || (size_t)n + strlen(".mount") > UNIT_NAME_MAX)
        return false;
    memcpy(ret + n, ".mount", sizeof(".mount"));
    return true;
}

/* Orders a service after whatever is mounted on @path or above it. A path on another host is ignored. */
static void after_mounts(const char *kind, const char *instance, const char *path)
{
    char unit[UNIT_NAME_MAX + 1];

    if (!path || path[0] != '/')
        return;
    for (size_t len = 1; path[len - 1]; len++) {
        if ((path[len] == '/' || !path[len]) && mount_unit(path, len, unit))
            set(kind, instance, "Unit", "After", unit);
    }
}

static void order_nodes(const char *kind, const struct config_node *nodes, uint32_t n)
{
    for (uint32_t i = 0; i < n; i++) {
        char id[16];

        (void)snprintf(id, sizeof(id), "%" PRIu32, nodes[i].id);
        after_mounts(kind, id, nodes[i].data);
        after_mounts(kind, id, nodes[i].fast);
    }
}

static void order_disks(void)
{
    struct config *config;
    char why[1024];

    if (config_load(CONFIG_PATH_DEFAULT, &config, why, sizeof(why)) < 0)
        return; /* A client has no configuration, and the daemons report an invalid one. */
    order_nodes("meta", config->metas, config->n_metas);
    order_nodes("storage", config->storages, config->n_storages);
    config_free(config);
}

static void order_mount(const struct mntent *e)
{
    char unit[UNIT_NAME_MAX + 1];

    if (!mount_unit(e->mnt_dir, strlen(e->mnt_dir), unit))
        return;
    for (size_t i = 0; i < ARRAY_SIZE(servers); i++) {
        if (hasmntopt(e, "_netdev")) /* Any other mount may precede all services, which would make a cycle. */
            set(servers[i], "", "Unit", "Before", unit);
        /* systemd examines a directory before it hides it, and a server must start whatever state the mount is in. */
        if (strcmp(unit, "home.mount") == 0 || strcmp(unit, "root.mount") == 0)
            set(servers[i], "", "Service", "ProtectHome", "no");
    }
}

static void order_mounts(void)
{
    FILE *fstab = setmntent("/etc/fstab", "re");

    if (!fstab)
        return;
    for (const struct mntent *e; (e = getmntent(fstab));) {
        if (strcmp(e->mnt_type, "tercet") == 0 || strcmp(e->mnt_type, "fuse.tercet") == 0)
            order_mount(e);
    }
    (void)endmntent(fstab);
}

static void order_mirrors(void)
{
    static const char *const kinds[] = {"mirror", "mirror-verify"};
    glob_t files;

    if (glob(MIRRORS "*.json", 0, NULL, &files) != 0)
        return;
    for (size_t i = 0; i < files.gl_pathc; i++) {
        char *text = config_text_read(files.gl_pathv[i]);
        json_t *mirror = text ? json_loads(text + input_bom(text, strlen(text)), 0, NULL) : NULL;
        char *name = files.gl_pathv[i] + strlen(MIRRORS);

        name[strcspn(name, ".")] = '\0';
        for (size_t k = 0; k < ARRAY_SIZE(kinds); k++) {
            after_mounts(kinds[k], name, json_string_value(json_object_get(mirror, "source")));
            after_mounts(kinds[k], name, json_string_value(json_object_get(mirror, "destination")));
        }
        json_decref(mirror);
        free(text);
    }
    globfree(&files);
}

int main(int argc, char **argv)
{
    if (argc < 2 || argv[1][0] == '-') {
        fprintf(stderr, "usage: tercet-generator OUTPUT-DIRECTORY (systemd runs this program; see systemd.generator(7))\n");
        return CLI_USAGE;
    }
    if (chdir(argv[1]) != 0)
        fail(argv[1]);
    order_disks();
    order_mounts();
    order_mirrors();
    return CLI_OK;
}
