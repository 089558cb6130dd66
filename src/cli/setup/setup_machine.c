/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Examines this host for the setup commands: which address it should advertise, whether its ports are free and reachable from the cluster,
 * whether its zone and key suit a server, and whether a directory can hold a daemon's data, also within the sandbox of the systemd units.
 * It changes nothing.
 *
 * The file also has the common start and end of those commands (options, key and event loop) and their small helpers, which parse the HOST
 * argument, explain why no server responds there, test whether a storage node is up, and print how to mount. setup.h describes the
 * functions.
 */
#include <arpa/inet.h>
#include <dirent.h>
#include <ifaddrs.h>
#include <inttypes.h>
#include <net/if.h>
#include <netdb.h>
#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/setup/setup.h"
#include "common/auth/own_key.h"
#include "common/host/program.h"
#include "datadir/disk_info.h"

#define CONNECT_MS 5000
#define PREFER_PUBLIC 2 /* IPV6_PREFER_SRC_PUBLIC of linux/in6.h, which cannot be included beside netinet/in.h */
#define BACK_TRIES 12 /* each takes at least BACK_PAUSE_MS */
#define BACK_PAUSE_MS 250

const char *setup_ssh_host(const char *servers)
{
    const char *host = servers + (strncasecmp(servers, "tcp://", 6) == 0 ? 6 : 0);
    bool bracketed = *host == '[';

    return cli_keep(tc_strdup(cli_quote_n(host + bracketed, strcspn(host + bracketed, bracketed ? "]" : ":,"))));
}

void setup_print_servers(uint64_t missing, bool writable, const char *host, bool zones)
{
    printf("%" PRIu64 " more server%s needed before %sOn %s, run:\n", missing, missing == 1 ? " is" : "s are",
           writable ? "each replica is on a different server. Files can already be written, but until then\nthe failure of one server "
                      "can lose them. " : "files can be written. ", missing == 1 ? "it" : "each");
    if (own_key()->n > 0)
        printf("    ssh %s cat %s | tercet key install\n", setup_ssh_host(host), cli_quote(own_key_path()));
    printf("    tercet join %s DIR%s\n", host, zones ? " --zone=NAME" : "");
}

void setup_print_clients(const char *host)
{
    if (own_key()->n > 0)
        printf("For each client, run the first command here and the second on the client:\n"
               "    tercet key add NAME | ssh NAME tercet key install\n");
    printf("    tercet mount %s /mnt/tercet\n", host);
}

/* The commands plan with the paths and zones of this host's daemons, so they need the same variables as those. */
static int check_resolved(const struct setup *s, struct config *c)
{
    for (uint32_t i = 0; i < c->n_storages; i++)
        disk_keep_literal_zone(vfs_posix(), c, &c->storages[i]);
    for (uint32_t i = 0; i < c->n_metas + c->n_storages; i++) {
        const struct config_node *node = i < c->n_metas ? &c->metas[i] : &c->storages[i - c->n_metas];
        const char *error = config_unresolved(c, i < c->n_metas ? "meta" : "storage", node->id, NULL);

        if (error && setup_endpoint_here(node->endpoint))
            return cli_fail(s->cli, FAIL_CONFIG, "%s; nothing was changed", error);
    }
    return 0;
}

/* Loads the key that this host's daemons use, or would use. */
static int key_open(struct setup *s)
{
    struct config *config = NULL;
    char err[600];
    int status = 0;

    if (s->cli->config && config_load(s->conf, &config, err, sizeof err) < 0)
        config = NULL; /* It does not exist yet, or the command reports the error later. */
    if (cli_key(s->cli, config, &status) && config)
        status = check_resolved(s, config);
    config_free(config);
    return status;
}

static int check_server_key(const struct setup *s)
{
    if (s->cli->key)
        return cli_usage_error(s->cli, "--key cannot be used here: the daemons read the file `key` in the directory of the configuration");
    if (own_key()->n > 0 && !own_key()->lines[0].server)
        return cli_fail(s->cli, FAIL_KEY, "%s holds the client key %s, but a server needs the cluster key; nothing was changed. Move that "
                        "file out of the way", cli_quote(own_key_path()), cli_quote(own_key()->name));
    return 0;
}

int setup_begin(struct setup *s, struct context *c)
{
    int status;

    s->cli = c->cli;
    s->json = c->json;
    s->conf = s->cli->config_path;
    if (!s->state)
        s->state = STATE_DIR_DEFAULT;
    if (s->state[0] != '/' || s->conf[0] != '/')
        return cli_usage_error(s->cli, "--state and --config must be absolute paths");
    if (setup_systemd(s) && strcmp(s->conf, CONFIG_PATH_DEFAULT) != 0)
        return cli_usage_error(s->cli, "the systemd units read " CONFIG_PATH_DEFAULT ", so --config=%s requires --no-systemd",
                               cli_quote(s->conf));
    if (!s->dry && setup_systemd(s) && geteuid() != 0)
        return cli_fail(s->cli, FAIL_PERMISSION, "this command must be run as root because it writes %s and starts daemons",
                        cli_quote(s->conf));
    status = setup_fast_resolve(s);
    if (status == 0)
        status = key_open(s);
    if (status == 0)
        status = context_new_loop(c); /* The new one has the key that was just loaded. */
    s->f = c->f;
    s->env = c->env;
    return status;
}

int setup_begin_server(struct setup *s, struct context *c)
{
    int status = setup_begin(s, c);

    return status ? status : check_server_key(s);
}

int setup_config(const struct setup *s, struct config **ret)
{
    char err[600];

    if (access(s->conf, F_OK) == 0 && config_load(s->conf, ret, err, sizeof err) < 0)
        return cli_fail(s->cli, FAIL_CONFIG, "%s; nothing was changed", err);
    return 0;
}

int setup_parse(const struct setup *s, const char *text, struct config **ret)
{
    char err[600];

    return config_parse(text, s->conf, ret, err, sizeof err) < 0 ? cli_fail(s->cli, FAIL_CONFIG, "%s; nothing was changed", err) : 0;
}

char *setup_text_add_meta(const struct setup *s, char *text, uint32_t id, const char *endpoint)
{
    return config_text_add_node(text, "meta", id, endpoint, cli_keep(tc_asprintf("%s/meta-%u", s->state, id)), NULL);
}

/* ---- addresses ---- */

bool setup_resolve(const char *endpoint, struct host_addresses *ret)
{
    char host[HOST_MAX_BYTES];
    const char *port;

    *ret = (struct host_addresses){0};
    if (endpoint_split(endpoint, host, &port) == 0 && !host_is_numeric(host, ret))
        resolver_resolve_all((const char *const[]){host}, 1, SETUP_NAME_MS, ret);
    return ret->n > 0;
}

int setup_servers(const struct setup *s, const char *host, struct tool_members *ret)
{
    struct config *c = NULL;
    struct host_addresses f;
    char **endpoints, err[600];
    int n = config_parse_servers(host, &endpoints);

    *ret = (struct tool_members){0};
    if (n < 1)
        return cli_usage_error(s->cli, "invalid host %s: expected HOST[:PORT],...", cli_quote(host));
    if (n == 1 && setup_resolve(endpoints[0], &f) && host_is_loopback(&f) && access(s->conf, F_OK) == 0 &&
        config_load(s->conf, &c, err, sizeof err) < 0)
        c = NULL; /* The error is reported later. */
    for (uint32_t i = 0; c && i < c->n_metas; i++)
        tool_members_add(ret, 0, c->metas[i].endpoint);
    for (int i = 0; i < n; i++) {
        if (!c)
            tool_members_add(ret, 0, endpoints[i]);
        free(endpoints[i]);
    }
    free(endpoints);
    config_free(c);
    return 0;
}

static void address_text(const struct sockaddr *sa, char ret[64])
{
    char text[INET6_ADDRSTRLEN] = "";

    if (sa->sa_family == AF_INET6 && IN6_IS_ADDR_V4MAPPED(&((const struct sockaddr_in6 *)(const void *)sa)->sin6_addr))
        (void)inet_ntop(AF_INET, &((const struct sockaddr_in6 *)(const void *)sa)->sin6_addr.s6_addr[12], text, sizeof text);
    else if (sa->sa_family == AF_INET6)
        (void)inet_ntop(AF_INET6, &((const struct sockaddr_in6 *)(const void *)sa)->sin6_addr, text, sizeof text);
    else
        (void)inet_ntop(AF_INET, &((const struct sockaddr_in *)(const void *)sa)->sin_addr, text, sizeof text);
    snprintf(ret, 64, strchr(text, ':') ? "[%s]" : "%s", text);
}

void setup_address_text(const char *address, char ret[64])
{
    struct in6_addr six;

    snprintf(ret, 64, inet_pton(AF_INET6, address, &six) == 1 ? "[%s]" : "%s", address);
}

/* Reads the interface of the default route from the kernel's routing table. */
static bool default_interface(int family, char ret[IF_NAMESIZE])
{
    FILE *f = fopen(family == AF_INET ? "/proc/net/route" : "/proc/net/ipv6_route", "re");
    char line[512], name[IF_NAMESIZE];
    unsigned long to, mask;
    bool found = false;

    while (f && !found && fgets(line, sizeof line, f)) {
        if (family == AF_INET)
            found = sscanf(line, "%15s %lx %*x %*x %*d %*d %*d %lx", name, &to, &mask) == 3 && to == 0 && mask == 0;
        else /* to/prefix, from/prefix, next hop, metric, two counts, flags, interface */
            found = strncmp(line, "00000000000000000000000000000000 00 ", 36) == 0 &&
                    sscanf(line, "%*s %*s %*s %*s %*s %*s %*s %*s %*s %15s", name) == 1 && strcmp(name, "lo") != 0;
        if (found)
            strcpy(ret, name);
    }
    if (f)
        (void)fclose(f);
    return found;
}

/*
 * Counts the addresses of @device, or of all interfaces if it is empty, other than loopback and link-local ones. @ret receives the first.
 */
static unsigned addresses_of(int family, const char *device, char ret[64])
{
    struct ifaddrs *all = NULL;
    unsigned n = 0;
    char text[64];

    if (getifaddrs(&all) < 0)
        return 0;
    for (const struct ifaddrs *a = all; a; a = a->ifa_next) {
        if (!a->ifa_addr || a->ifa_addr->sa_family != family || a->ifa_flags & IFF_LOOPBACK || !(a->ifa_flags & IFF_UP))
            continue;
        if (*device && strcmp(a->ifa_name, device) != 0)
            continue;
        if (family == AF_INET6 && IN6_IS_ADDR_LINKLOCAL(&((const struct sockaddr_in6 *)(const void *)a->ifa_addr)->sin6_addr))
            continue;
        address_text(a->ifa_addr, text);
        if (n++ == 0)
            strcpy(ret, text);
    }
    freeifaddrs(all);
    return n;
}

int setup_default_address(const struct setup *s, char ret[64])
{
    static const int families[] = {AF_INET, AF_INET6};
    char device[IF_NAMESIZE] = "";
    unsigned n = 0;

    for (size_t i = 0; i < ARRAY_SIZE(families); i++) { /* IPv4 is preferred. */
        if (!default_interface(families[i], device))
            continue;
        n = addresses_of(families[i], device, ret);
        if (n == 1 || (n > 1 && families[i] == AF_INET)) /* The first IPv4 address is the primary one; an IPv6 one may be temporary. */
            return 0;
    }
    for (size_t i = 0; i < ARRAY_SIZE(families) && n == 0; i++) {
        n = addresses_of(families[i], "", ret);
        if (n == 1)
            return 0;
    }
    return cli_fail(s->cli, FAIL_REFUSED, "this host has %s; %s to say where other hosts can reach it",
                    n ? "several addresses" : "only a loopback address",
                    s->address_argument ? "give an ADDRESS" : "use --address=ADDRESS");
}

int setup_zone_check(const struct setup *s, const char *zone)
{
    static const char allowed[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";

    if (!zone || (*zone && strlen(zone) <= CONFIG_ZONE_MAX && !zone[strspn(zone, allowed)]))
        return 0;
    return cli_usage_error(s->cli, "invalid zone %s: expected a name such as rack1, of up to %d letters, digits, dots, hyphens and "
                           "underscores", cli_quote(zone), CONFIG_ZONE_MAX);
}

int setup_zone_agrees(const struct setup *s, const char *zone, const struct config_node *node)
{
    if (!zone || (node->zone && strcmp(zone, node->zone) == 0))
        return 0;
    return cli_fail(s->cli, FAIL_REFUSED, "this host's storage node %u is not in zone %s, and all disks of a server belong in the same "
                    "zone; nothing was changed. To move the server, set `zone` for each of its storage nodes in %s and restart them",
                    (unsigned)node->id, cli_quote(zone), cli_quote(s->conf));
}

bool setup_endpoint_local(const char *endpoint)
{
    struct ifaddrs *all = NULL;
    bool here = false;
    char text[64];

    if (getifaddrs(&all) < 0)
        return false;
    for (const struct ifaddrs *a = all; a && !here; a = a->ifa_next) {
        if (!a->ifa_addr || (a->ifa_addr->sa_family != AF_INET && a->ifa_addr->sa_family != AF_INET6) || a->ifa_flags & IFF_LOOPBACK)
            continue;
        address_text(a->ifa_addr, text);
        here = setup_endpoint_at(endpoint, text);
    }
    freeifaddrs(all);
    return here;
}

/* Tries to connect to @a. Returns true with the local address in @ret, or false with errno set. */
static bool connects(const struct addrinfo *a, char ret[64])
{
    int fd = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0), err = 0;
    struct pollfd p = {.fd = fd, .events = POLLOUT};
    struct sockaddr_storage own = {0};
    socklen_t n = sizeof err, own_n = sizeof own;
    bool ok;

    if (fd < 0)
        return false;
    if (a->ai_family == AF_INET6) /* Avoid a temporary (privacy) address. */
        (void)setsockopt(fd, IPPROTO_IPV6, IPV6_ADDR_PREFERENCES, &(int){PREFER_PUBLIC}, sizeof(int));
    ok = connect(fd, a->ai_addr, a->ai_addrlen) == 0;
    if (!ok && errno == EINPROGRESS) {
        err = ETIMEDOUT;
        ok = poll(&p, 1, CONNECT_MS) == 1 && getsockopt(fd, SOL_SOCKET, SO_ERROR, &err, &n) == 0 && err == 0;
        errno = err;
    }
    ok = ok && getsockname(fd, (struct sockaddr *)&own, &own_n) == 0;
    err = errno;
    if (ok)
        address_text((struct sockaddr *)&own, ret);
    (void)close(fd);
    errno = err;
    return ok;
}

bool setup_address_towards(const char *endpoint, char ret[64])
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *list = NULL;
    char host[HOST_MAX_BYTES], *bare = host;
    const char *port;
    bool ok = false;

    if (endpoint_split(endpoint, host, &port) < 0)
        return false;
    if (*bare == '[') {
        bare[strlen(bare) - 1] = 0;
        bare++;
    }
    if (getaddrinfo(bare, port, &hints, &list) != 0)
        list = NULL;
    for (const struct addrinfo *a = list; a && !ok; a = a->ai_next)
        ok = connects(a, ret);
    if (list)
        freeaddrinfo(list);
    return ok;
}

#define UNCHANGED "; nothing was changed. "
int setup_no_answer(const struct setup *s, const char *host, const struct tool_members *m)
{
    char own[64], name[HOST_MAX_BYTES] = "";
    struct host_addresses f;
    const char *port;

    if (m->n != 1 || endpoint_split(m->endpoints[0], name, &port) < 0)
        return cli_fail(s->cli, FAIL_UNREACHABLE, "no metadata server responds at %s" UNCHANGED "Check that the servers are up and that "
                        "TCP port %d is open", host, CONFIG_PORT_META);
    (void)setup_resolve(m->endpoints[0], &f);
    if (f.err)
        return cli_fail(s->cli, FAIL_UNREACHABLE, "%s: %s" UNCHANGED "Check the host name, or use an IP address", name, resolver_error(&f));
    if (host_is_loopback(&f) || setup_endpoint_local(m->endpoints[0]))
        return cli_fail(s->cli, FAIL_UNREACHABLE, "%s is this host, and no metadata server is running here" UNCHANGED "Give another server "
                        "of the cluster, or start the metadata server on this one", name);
    if (setup_address_towards(m->endpoints[0], own))
        return cli_fail(s->cli, FAIL_UNREACHABLE, "port %s on %s is open, but does not respond like a metadata server" UNCHANGED
                        "Check whether another program uses that port", port, name);
    if (errno == ECONNREFUSED)
        return cli_fail(s->cli, FAIL_UNREACHABLE, "no metadata server is running on %s (port %s)" UNCHANGED "Start it, or give another "
                        "host that runs one (normally the first three servers do)", name, port);
    return cli_fail(s->cli, FAIL_UNREACHABLE, "cannot reach %s on port %s (%s)" UNCHANGED "Check that it is up and that its firewall "
                    "allows that port, or give another server of the cluster", name, port, strerror(errno));
}

static bool is_private(const char *address, bool *ret_loopback)
{
    char bare[64];
    struct in6_addr six;
    struct in_addr four;
    uint32_t v;

    *ret_loopback = false;
    snprintf(bare, sizeof bare, "%s", *address == '[' ? address + 1 : address);
    bare[strcspn(bare, "]")] = 0;
    if (inet_pton(AF_INET6, bare, &six) == 1) {
        *ret_loopback = IN6_IS_ADDR_LOOPBACK(&six);
        return (six.s6_addr[0] & 0xfe) == 0xfc;
    }
    if (inet_pton(AF_INET, bare, &four) != 1)
        return false;
    v = ntohl(four.s_addr);
    *ret_loopback = v >> 24 == 127;
    return v >> 24 == 10 || v >> 20 == 0xac1 || v >> 16 == 0xc0a8 || v >> 22 == 0x191; /* the last: 100.64.0.0/10 */
}

int setup_address_check(const struct setup *s, const char *address)
{
    struct host_addresses f;
    bool loopback;

    if (!host_is_numeric(address, &f) || strcmp(address, "*") == 0 || strcmp(address, "0.0.0.0") == 0)
        return cli_usage_error(s->cli, "%s is not the IP address of a single host; expected an address such as 192.168.7.11 or [fd00::11]",
                               cli_quote(address));
    if (!is_private(address, &loopback) && !loopback && !s->public_address)
        return cli_fail(s->cli, FAIL_REFUSED, "%s is a public address, which would expose the cluster's ports to the Internet. Choose a "
                        "private one with --address, or add --allow-public if a firewall protects the ports", address);
    if (loopback)
        return cli_fail(s->cli, FAIL_REFUSED, "%s is a loopback address, which other hosts cannot reach; choose another with "
                        "--address. To try Tercet on a single host, use tools/quickstart", address);
    return 0;
}

const char *setup_with_host(const char *endpoint, const char *host)
{
    return cli_keep(tc_asprintf("tcp://%s%s", host, strrchr(endpoint, ':')));
}

bool setup_endpoint_here(const char *endpoint)
{
    struct host_addresses found;
    bool local = false;

    (void)setup_resolve(endpoint, &found);
    for (uint32_t i = 0; i < found.n && !local; i++)
        local = found.list[i].loopback || setup_endpoint_local(setup_with_host(endpoint, found.list[i].text));
    return local;
}

bool setup_endpoint_at(const char *endpoint, const char *address)
{
    char host[HOST_MAX_BYTES];
    const char *port;

    return endpoint_split(endpoint, host, &port) == 0 && strcmp(host, address) == 0;
}

/* ---- disks ---- */

/* Returns true, with a name in @name, if @dir contains anything other than lost+found. */
static bool has_files(const char *dir, char name[256])
{
    DIR *d = opendir(dir);
    const struct dirent *e;
    bool found = false;

    while (d && !found && (e = readdir(d))) {
        found = strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0 && strcmp(e->d_name, "lost+found") != 0;
        if (found)
            snprintf(name, 256, "%s", e->d_name);
    }
    if (d)
        (void)closedir(d);
    return found;
}

bool setup_holds_node(const char *dir)
{
    return access(cli_keep(tc_asprintf("%s/identity.0", dir)), F_OK) == 0;
}

bool setup_on_system_disk(const char *dir)
{
    struct stat st, root;

    return stat(dir, &st) == 0 && stat("/", &root) == 0 && root.st_dev == st.st_dev;
}

/* Resolves the longest leading part of the absolute @path that exists. */
static void resolve_existing(const char *path, char ret[PATH_MAX])
{
    char *part = cli_keep(tc_strdup(path)), *slash;

    while (!realpath(*part ? part : "/", ret)) {
        slash = strrchr(part, '/');
        if (!slash) {
            *ret = 0;
            break;
        }
        *slash = 0;
    }
}

/* Asks systemd, because the administrator may have overridden the units. If it cannot be asked, they are taken to be as shipped. */
static bool units_have(const char *setting)
{
    static const char script[] = "values=$(systemctl show --value -p \"$0\" tercet-meta@1 tercet-storage@1 2>/dev/null) || exit 0; "
                                 "for value in $values; do [ \"$value\" = no ] || exit 0; done; exit 1";

    return program_run((const char *const[]){"sh", "-c", script, setting, NULL}, true) != 1;
}

int setup_sandbox_check(const struct setup *s, const char *dir)
{
    /* What PrivateTmp=, ProtectHome= and ProtectSystem= do in the units in packaging/systemd. */
    static const char deleted[] = "is private to the daemon and deleted whenever it stops", hidden[] = "is hidden from the daemon",
                      read_only[] = "is read-only for the daemon";
    static const struct {
        const char *top, *setting, *why;
    } places[] = {
        {"/tmp", "PrivateTmp", deleted},      {"/var/tmp", "PrivateTmp", deleted},   {"/home", "ProtectHome", hidden},
        {"/root", "ProtectHome", hidden},     {"/run/user", "ProtectHome", hidden},  {"/usr", "ProtectSystem", read_only},
        {"/boot", "ProtectSystem", read_only}, {"/efi", "ProtectSystem", read_only}, {"/etc", "ProtectSystem", read_only},
    };
    char real[PATH_MAX], top[PATH_MAX];

    if (!setup_systemd(s) || s->hidden_dir)
        return 0;
    resolve_existing(dir, real);
    for (size_t i = 0; i < ARRAY_SIZE(places); i++) {
        bool within = path_is_within(dir, places[i].top) || (realpath(places[i].top, top) && path_is_within(real, top));

        if (within && units_have(places[i].setting))
            return cli_fail(s->cli, FAIL_REFUSED, "%s cannot hold data: under the systemd units, %s %s" UNCHANGED "Use a directory "
                            "elsewhere, such as under /srv, or --no-systemd. If the units can reach it in another way, add "
                            "--allow-hidden-dir", cli_quote(dir), places[i].top, places[i].why);
    }
    return 0;
}

int setup_disk_resolve(const struct setup *s, const char *dir, char ret[PATH_MAX])
{
    if (realpath(dir, ret))
        return 0;
    return cli_fail(s->cli, failure_of(errno), "%s: %s; nothing was changed. Create the directory and mount the disk on it", cli_quote(dir),
                    strerror(errno));
}

int setup_disk_check(const struct setup *s, const char *dir)
{
    struct stat st;
    char name[256];

    if (setup_sandbox_check(s, dir) != 0)
        return CLI_FAILED;
    if (stat(dir, &st) == 0 && !S_ISDIR(st.st_mode))
        return cli_fail(s->cli, FAIL_REFUSED, "%s is not a directory; nothing was changed. Give the mount point of the disk",
                        cli_quote(dir));
    if (access(dir, R_OK | W_OK | X_OK) < 0)
        return cli_fail(s->cli, failure_of(errno), "%s: %s; nothing was changed", cli_quote(dir), strerror(errno));
    if (has_files(dir, name) && setup_holds_node(dir))
        return cli_fail(s->cli, FAIL_EXISTS, "%s already contains the data of a storage node" UNCHANGED "It may be the last replica of "
                        "some files. To return it to its cluster, or to rebuild that cluster if it is lost, copy its key to this host and "
                        "run `tercet rebuild HOST,HOST,... %s`; otherwise use an empty disk", cli_quote(dir), cli_quote(dir));
    if (has_files(dir, name))
        return cli_fail(s->cli, FAIL_EXISTS, "%s is not empty (it contains %s); nothing was changed. A storage node needs an empty "
                        "directory of its own", cli_quote(dir), cli_quote(name));
    if (!s->system_disk && setup_on_system_disk(dir))
        return cli_fail(s->cli, FAIL_REFUSED, "%s is on the root filesystem; nothing was changed. Check that its disk is mounted, or add "
                        "--allow-system-disk to use it anyway", cli_quote(dir));
    return 0;
}

/* ---- ports ---- */

struct back {
    struct net_port *port;
    bool reached;
};

/* The metadata server has connected back. Echoing its message completes its test. */
static void on_msg(void *arg, uint64_t peer, struct buf *head, struct buf *payload TC_UNUSED)
{
    struct back *b = arg;

    b->reached = true;
    (void)env_send(b->port, peer, buf_ref(head), NULL);
}

bool setup_store_up(const struct setup *s, const struct status_node *store, uint64_t since)
{
    return store->state == NODE_UP && store->has.silent_ms && store->silent_ms * NS_PER_MS < env_now(s->env) - since;
}

/* Asks the metadata server at @member to connect back to @own. Returns false if it stops responding, so that the test has no result. */
static bool ask_back(struct fiber *f, const char *own, const char *member, const struct back *b)
{
    struct status_req body = {.back = wire_str_of(own)};
    struct rpc_request req = {.type = MSG_STATUS, .body = &body, .timeout_ms = 2000};
    bool answers = true;

    for (int i = 0; i < BACK_TRIES && !b->reached && answers; i++) {
        answers = rpc_ask_one(f, member, &req, NULL) == 0;
        if (!b->reached)
            (void)fiber_sleep_ms(f, BACK_PAUSE_MS);
    }
    return answers || b->reached;
}

int setup_port_check(const struct setup *s, const char *own, const char *member)
{
    struct fiber *f = tool_loop_open(); /* a separate one, because freeing it releases the port for the daemon */
    struct back b = {0};
    int r, status = 0;

    if (!f)
        return cli_fail(s->cli, FAIL_SYSTEM, "cannot initialize the event loop");
    r = env_listen(f->env, own, on_msg, &b, &b.port);
    if (r < 0)
        status = cli_fail(s->cli, failure_of(r), "cannot listen on %s: %s; nothing was changed. `ss -ltnp` shows which process uses the "
                          "port", own, tc_strerror(r));
    else if (member && !ask_back(f, own, member, &b))
        status = SETUP_AGAIN;
    else if (member && !b.reached)
        status = cli_fail(s->cli, FAIL_UNREACHABLE, "%s cannot reach %s; nothing was changed. Open that port in this host's firewall, or "
                          "choose another address with --address. (A leader that runs version 0.1.0 cannot perform this check; upgrade it "
                          "first)", member, own);
    if (r == 0)
        env_port_close(b.port);
    tool_loop_close(f);
    return status;
}
