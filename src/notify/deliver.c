/* SPDX-License-Identifier: Apache-2.0 */
/* Implements deliver.h. A command runs without a shell, and reads the message from its standard input. */
#include "notify/deliver.h"

#include <curl/curl.h>
#include <errno.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/host/subprocess.h"

static size_t discard(char *data TC_UNUSED, size_t size, size_t n, void *arg TC_UNUSED)
{
    return size * n;
}

/* Adds "@name: @value", unless the target has its own header of that name. */
static struct curl_slist *add_header(struct curl_slist *list, const struct target *t, const char *name, const char *value)
{
    char *line = tc_asprintf("%s: %s", name, value);
    bool own = false;

    for (unsigned i = 0; i < t->n_headers; i++)
        own = own || strncasecmp(t->headers[i], line, strlen(name) + 1) == 0;
    list = own ? list : curl_slist_append(list, line);
    free(line);
    return list;
}

static struct curl_slist *headers_of(const struct target *t, const struct message *m)
{
    struct curl_slist *list = curl_slist_append(NULL, "Expect:");

    for (unsigned i = 0; i < t->n_headers; i++)
        list = curl_slist_append(list, t->headers[i]);
    list = add_header(list, t, "User-Agent", "tercet-notify");
    list = add_header(list, t, "Content-Type", t->text ? "text/plain; charset=utf-8" : "application/json");
    if (t->text) { /* ntfy understands these. */
        list = add_header(list, t, "X-Title", m->title);
        list = add_header(list, t, "X-Priority", m->severity == SEVERITY_ERROR ? "5" : m->severity == SEVERITY_WARNING ? "4" : "3");
    }
    return list;
}

/* libcurl verifies certificates and follows no redirects by default. Its detailed error text may quote the URL, so it is not used. */
static char *post(const struct target *t, const struct message *m, const char *body)
{
    struct curl_slist *headers = headers_of(t, m);
    CURL *curl = curl_easy_init();
    CURLcode r = curl ? curl_easy_setopt(curl, CURLOPT_URL, t->url) : CURLE_FAILED_INIT;
    long status = 0;

    r = r ? r : curl_easy_setopt(curl, CURLOPT_POSTFIELDS, body);
    r = r ? r : curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers);
    r = r ? r : curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, (long)NOTIFY_DELIVERY_MS);
    r = r ? r : curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    r = r ? r : curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, discard);
    r = r || !t->ca_file ? r : curl_easy_setopt(curl, CURLOPT_CAINFO, t->ca_file);
    r = r ? r : curl_easy_perform(curl);
    if (curl)
        (void)curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
    curl_easy_cleanup(curl);
    curl_slist_free_all(headers);
    if (status >= 200 && status < 300) /* The message was accepted, even if the rest of the response is missing. */
        return NULL;
    return r ? tc_asprintf("the request failed: %s", curl_easy_strerror(r)) : tc_asprintf("the webhook returned HTTP status %ld", status);
}

static char *run_command(const struct target *t, const struct message *m, const char *body)
{
    int fd = memfd_create("message", MFD_CLOEXEC), r = 0; /* Unlike a pipe, it cannot block if the command does not read. */
    size_t n = strlen(body);
    char *how, *why;
    pid_t pid = 0;

    while (waitpid(-1, NULL, WNOHANG) > 0) /* earlier commands that were killed */
        continue;
    if (fd < 0 || pwrite(fd, body, n, 0) != (ssize_t)n || setenv("TERCET_TITLE", m->title, 1) < 0 ||
        setenv("TERCET_SEVERITY", severity_words[m->severity], 1) < 0)
        r = -ENOMEM;
    if (r == 0)
        r = subprocess_start((const char *const[]){t->command, NULL}, fd, -1, STDERR_FILENO, &pid);
    if (fd >= 0)
        (void)close(fd);
    if (r < 0)
        return tc_asprintf("cannot run the command: %s", strerror(-r));
    r = subprocess_wait(pid, NOTIFY_DELIVERY_MS);
    if (r <= 0)
        return r == 0 ? NULL : tc_asprintf("the command did not finish within %u seconds", NOTIFY_DELIVERY_MS / 1000);
    how = subprocess_describe(r);
    why = tc_asprintf("the command %s", how);
    free(how);
    return why;
}

char *deliver(const struct target *t, const struct message *m)
{
    const char *body = t->text ? m->text : m->json;

    return t->url ? post(t, m, body) : run_command(t, m, body);
}
