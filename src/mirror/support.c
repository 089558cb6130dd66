/* SPDX-License-Identifier: Apache-2.0 */
/* Error reporting and durable file writes for `tercet mirror` (see support.h). Only the first error is kept. */
#include "mirror/support.h"

#include <fcntl.h>
#include <stdarg.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/host/atomic_file.h"

static char message[2048];
static enum failure failure;
static const struct cli *notes_cli;
static const char *notes_name;

static void record(enum failure code, const char *cause, const char *fmt, va_list args) TC_PRINTF(3, 0);
static void record(enum failure code, const char *cause, const char *fmt, va_list args)
{
    size_t n;

    if (*message)
        return;
    failure = code;
    (void)vsnprintf(message, sizeof(message) - 128, fmt, args); /* A long path must leave room for the cause. */
    n = strlen(message);
    if (cause)
        (void)snprintf(message + n, sizeof(message) - n, ": %s", cause);
}

int mirror_fail_as(enum failure code, const char *fmt, ...)
{
    va_list args;

    va_start(args, fmt);
    record(code, NULL, fmt, args);
    va_end(args);
    return -1;
}

int mirror_fail_errno(const char *fmt, ...)
{
    va_list args;

    va_start(args, fmt);
    record(failure_of(errno), strerror(errno), fmt, args);
    va_end(args);
    return -1;
}

enum failure mirror_failure(void)
{
    return failure;
}

const char *mirror_error(void)
{
    return message;
}

void mirror_error_clear(void)
{
    *message = '\0';
}

void mirror_notes_begin(const struct cli *cli, const char *name)
{
    notes_cli = cli;
    notes_name = name;
}

void mirror_note(const char *fmt, ...)
{
    char text[2 * sizeof(message)];
    va_list args;

    va_start(args, fmt);
    (void)vsnprintf(text, sizeof(text), fmt, args);
    va_end(args);
    cli_note(notes_cli, "%s%s%s", notes_name ? notes_name : "", notes_name ? ": " : "", text);
}

int sync_at(int dir, const char *name)
{
    int fd = openat(dir, name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC), r = fd < 0 ? -1 : fsync(fd);

    close_fd(&fd);
    return r;
}

int file_replace(int dir, const char *name, const void *data, size_t n)
{
    errno = -atomic_file_write(dir, name, data, n, (struct atomic_file_options){.no_follow = true});
    return errno ? mirror_fail_errno("cannot write %s", name) : 0;
}

int json_save(int dir, const char *name, json_t *doc)
{
    char *text = doc ? json_dumps(doc, JSON_INDENT(2)) : NULL, *line = text ? tc_asprintf("%s\n", text) : NULL;
    int r = line ? file_replace(dir, name, line, strlen(line))
                 : mirror_fail_as(FAIL_INPUT, "cannot write %s: a value is not valid UTF-8", name);

    json_decref(doc);
    free(text);
    free(line);
    return r;
}
