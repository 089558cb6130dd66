/* SPDX-License-Identifier: Apache-2.0 */
/* Implements access_line.h. Query parameters are logged only if they are on a list of harmless ones, and URLs lose their credentials. */
#include "gateway/http/access_line.h"

#include <arpa/inet.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "common/base/log.h"

#define FIELD_MAX 4096 /* bytes of one value before escaping; the rest is replaced by "..." */
#define SELECTED_MAX 8 /* values of a repeated parameter */

/* Only these parameters are logged. Any other may hold a secret, such as the key of a login link or a token sent by mistake. */
static const char *const parameters[] = {"after",   "archive", "below",  "find",   "from", "name",    "over",    "recursive",
                                         "removed", "restore", "select", "sha256", "span", "version", "version_id", "versions",
                                         "delete",  "partNumber", "prefix", "uploadId", "uploads"};
/* Whoever knows the ID of a job can read its result or stop it. */
#define JOBS "/api/v1/jobs/"

static void put(struct bytes *b, const char *text)
{
    bytes_add(b, text, strlen(text));
}

/* Everything but printable ASCII becomes \xNN, as do the quote, the backslash and, in an unquoted field, the space. */
static void put_escaped(struct bytes *b, const char *text, size_t len, bool quoted)
{
    for (size_t i = 0; i < MIN(len, (size_t)FIELD_MAX); i++) {
        unsigned char c = (unsigned char)text[i];
        char code[8];

        if ((c > ' ' && c < 0x7f && c != '"' && c != '\\') || (c == ' ' && quoted)) {
            bytes_add(b, &c, 1);
        } else {
            snprintf(code, sizeof code, "\\x%02X", c);
            put(b, code);
        }
    }
    if (len > FIELD_MAX)
        put(b, "...");
}

static void put_word(struct bytes *b, const char *text)
{
    put_escaped(b, text, strlen(text), false);
}

static void put_quoted(struct bytes *b, const char *text, size_t len)
{
    put(b, "\"");
    put_escaped(b, text, len, true);
    put(b, "\"");
}

static void put_query(struct bytes *b, const struct exchange *x)
{
    const char *separator = "?", *values[SELECTED_MAX];

    for (size_t i = 0; i < ARRAY_SIZE(parameters); i++) {
        unsigned n = exchange_arguments(x, parameters[i], values, SELECTED_MAX);

        for (unsigned k = 0; k < MIN(n, (unsigned)SELECTED_MAX); k++) {
            put(b, separator);
            put(b, parameters[i]);
            put(b, *values[k] ? "=" : "");
            put_word(b, values[k]);
            separator = "&";
        }
        if (n > SELECTED_MAX)
            put(b, "&...");
    }
}

static void read_address(const struct sockaddr *peer, char out[INET6_ADDRSTRLEN])
{
    const struct sockaddr_in6 *v6 = (const struct sockaddr_in6 *)(const void *)peer;
    const char *text = NULL;

    if (peer && peer->sa_family == AF_INET)
        text = inet_ntop(AF_INET, &((const struct sockaddr_in *)(const void *)peer)->sin_addr, out, INET6_ADDRSTRLEN);
    else if (peer && peer->sa_family == AF_INET6 && IN6_IS_ADDR_V4MAPPED(&v6->sin6_addr))
        text = inet_ntop(AF_INET, &v6->sin6_addr.s6_addr[12], out, INET6_ADDRSTRLEN);
    else if (peer && peer->sa_family == AF_INET6)
        text = inet_ntop(AF_INET6, &v6->sin6_addr, out, INET6_ADDRSTRLEN);
    if (!text)
        snprintf(out, INET6_ADDRSTRLEN, "-");
}

/* A URL without its credentials, query and fragment. */
static void put_url(struct bytes *b, const char *url)
{
    const char *scheme = strstr(url, "://"), *host = url, *at;
    size_t len = strcspn(url, "?#");

    put(b, "\"");
    if (scheme && scheme < url + len && *url != '/') {
        host = scheme + 3;
        put_escaped(b, url, (size_t)(host - url), true);
        at = memrchr(host, '@', strcspn(host, "/?#"));
        host = at ? at + 1 : host;
    }
    put_escaped(b, host, strcspn(host, "?#"), true);
    put(b, "\"");
}

void access_note(struct access *a, const char *key, const char *value)
{
    put(&a->extra, " ");
    put(&a->extra, key);
    put(&a->extra, "=");
    put_url(&a->extra, value);
}

void access_begin(struct access *a, const struct exchange *x, const char *version, uint64_t time)
{
    const struct exchange_request *req = exchange_asks(x);
    const char *referer = exchange_header(x, "Referer"), *agent = exchange_header(x, "User-Agent");
    const char *target = exchange_header(x, "Destination"), *forwarded = exchange_header(x, "X-Forwarded-For");

    *a = (struct access){.time = time};
    read_address(exchange_peer(x), a->address);
    put_word(&a->request, req->method);
    put(&a->request, " ");
    put_word(&a->request, strncmp(req->path, JOBS, strlen(JOBS)) == 0 ? JOBS "-" : req->path);
    put_query(&a->request, x);
    put(&a->request, " ");
    put_word(&a->request, version);
    bytes_add(&a->request, "", 1);
    put_url(&a->agent, referer ? referer : "-");
    put(&a->agent, " ");
    put_quoted(&a->agent, agent ? agent : "-", agent ? strlen(agent) : 1);
    if (target)
        access_note(a, "target", target);
    if (forwarded)
        access_note(a, "forwarded_for", forwarded);
}

void access_format(const struct access *a, struct bytes *out)
{
    time_t t = (time_t)(a->time / NS_PER_S);
    char text[64];
    struct tm tm = {0};

    put(out, a->address);
    put(out, " - ");
    if (a->user && strcmp(a->user, "-") == 0)
        put(out, "\\x2D");
    else
        put_word(out, a->user && *a->user ? a->user : "-");
    (void)gmtime_r(&t, &tm);
    (void)strftime(text, sizeof text, " [%d/%b/%Y:%H:%M:%S +0000] \"", &tm);
    put(out, text);
    put(out, a->request.data);
    snprintf(text, sizeof text, "\" %u %" PRIu64 " ", a->status, a->sent);
    put(out, text);
    bytes_add(out, a->agent.data, a->agent.len);
    bytes_add(out, a->extra.data, a->extra.len);
    snprintf(text, sizeof text, " received=%" PRIu64, a->received);
    put(out, a->received ? text : "");
    put(out, "\n");
}

void access_warn(const struct access *a, const char *reason)
{
    struct bytes user = {0}, why = {0};

    put_word(&user, a->user && *a->user ? a->user : "-");
    put_quoted(&why, reason, strlen(reason));
    LOG_WARN("gateway", "request failed", "status=%u user=%.*s client=%s reason=%.*s request=\"%s\"", a->status, (int)user.len, user.data,
             a->address, (int)why.len, why.data, a->request.data);
    bytes_fini(&user);
    bytes_fini(&why);
}

void access_fini(struct access *a)
{
    bytes_fini(&a->request);
    bytes_fini(&a->agent);
    bytes_fini(&a->extra);
}
