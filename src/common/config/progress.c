/* SPDX-License-Identifier: Apache-2.0 */
/* Shows one self-replacing line of progress on a terminal (see progress.h). */
#include "common/config/progress.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "common/base/text.h"
#include "common/config/cli.h"
#include "common/host/helpers.h"

#define FIRST_MS 500
#define EVERY_MS 200

static uint64_t due_ms; /* 0: no operation is running */
static bool shown;

void progress_show(const char *fmt, ...)
{
    struct winsize size;
    char line[256];
    uint64_t now = monotonic_ns() / NS_PER_MS;
    va_list ap;

    if (!due_ms)
        due_ms = now + FIRST_MS;
    if (now < due_ms)
        return;
    due_ms = now + EVERY_MS;
    if (ioctl(STDERR_FILENO, TIOCGWINSZ, &size) < 0)
        return;
    va_start(ap, fmt);
    vsnprintf(line, MIN(sizeof line, size.ws_col ? (size_t)size.ws_col : 80), fmt, ap);
    va_end(ap);
    fprintf(stderr, "\r%.*s\033[K", (int)text_printable(line, strlen(line)), line);
    shown = true;
    cli_before_report(progress_end);
}

void progress_end(void)
{
    if (shown)
        fputs("\r\033[K", stderr);
    shown = false;
    due_ms = 0;
}
