/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Prints a command's errors and notes on standard error, and returns the exit status for an error (cli.h). Unprintable characters in a
 * message are quoted as for a shell, so only the line breaks of the format string reach the terminal as control characters.
 *
 * It also quotes names for other output (cli_quote()), keeps the text of the errors for cli_errors(), and can call a hook before each
 * message.
 */
#include <stdarg.h>
#include <string.h>

#include "common/base/error.h"
#include "common/base/text.h"
#include "common/config/cli.h"

#define QUOTED_KEPT 16

static char errors[4096]; /* for cli_errors() */
static enum failure failure;
static void (*before_report)(void);

const char *cli_quote_n(const char *name, size_t n)
{
    static char *kept[QUOTED_KEPT];
    static unsigned next;
    char **slot = &kept[next++ % QUOTED_KEPT], *quoted = text_quote(name, n);

    free(*slot);
    *slot = quoted;
    return quoted;
}

const char *cli_quote(const char *name)
{
    return cli_quote_n(name, strlen(name));
}

const char *cli_printable(const char *text)
{
    return text_printable(text, strlen(text)) == strlen(text) ? text : cli_quote(text);
}

static size_t count_lines(const char *text)
{
    size_t n = 0;

    for (; *text; text++)
        n += *text == '\n';
    return n;
}

/* The length of the longest argument or option value with unprintable characters that @text starts with; 0 if there is none. */
static size_t unsafe_argument_at(const struct cli *c, const char *text)
{
    size_t longest = 0;

    for (char **arg = c->argv; arg && *arg; arg++) {
        const char *value = strncmp(*arg, "--", 2) == 0 && strchr(*arg, '=') ? strchr(*arg, '=') + 1 : *arg;

        if (*value == *text) {
            size_t n = strlen(value);

            if (n > longest && strncmp(text, value, n) == 0 && text_printable(value, n) < n)
                longest = n;
        }
    }
    return longest;
}

/*
 * Arguments are quoted as a whole, in place of any quotes that the message puts around them. Other unprintable characters are quoted where
 * they stand. Line breaks survive only if all of them come from the format. The caller frees the result.
 */
static char *make_safe(const struct cli *c, const char *fmt, const char *text)
{
    bool own_lines = count_lines(fmt) == count_lines(text);
    const char *end = text + strlen(text);
    char *safe = NULL;
    size_t size, n;
    FILE *out;

    if (text_printable(text, strlen(text)) == strlen(text))
        return tc_strdup(text);
    out = open_memstream(&safe, &size);
    ASSERT(out);
    for (; *text; text += n) {
        size_t inner = *text == '\'' ? unsafe_argument_at(c, text + 1) : 0;

        n = unsafe_argument_at(c, text);
        if (!n && inner && text[inner + 1] == '\'') {
            fputs(cli_quote_n(text + 1, inner), out);
            n = inner + 2;
        } else if (n) {
            fputs(cli_quote_n(text, n), out);
        } else if ((n = text_printable_char(text, (size_t)(end - text))) > 0 || (*text == '\n' && own_lines)) {
            n = MAX(n, (size_t)1);
            fwrite(text, 1, n, out);
        } else {
            for (n = 1; text[n] && !text_printable_char(text + n, (size_t)(end - text) - n);)
                n++;
            fputs(cli_quote_n(text, n), out);
        }
    }
    (void)fclose(out);
    return safe;
}

static TC_PRINTF(3, 0) void report(const struct cli *c, bool error, const char *fmt, va_list ap)
{
    size_t used = strlen(errors);
    char *text, *safe;
    int r = vasprintf(&text, fmt, ap);

    ASSERT(r >= 0);
    safe = make_safe(c, fmt, text);
    if (before_report)
        before_report();
    fprintf(stderr, "%s: %s\n", c->program, safe);
    if (error)
        snprintf(errors + used, sizeof errors - used, "%s%s", used ? "\n" : "", safe);
    free(safe);
    free(text);
}

int cli_usage_error(const struct cli *c, const char *fmt, ...)
{
    va_list ap;

    va_start(ap, fmt);
    report(c, true, fmt, ap);
    va_end(ap);
    return CLI_USAGE;
}

int cli_failed(const struct cli *c, const char *fmt, ...)
{
    va_list ap;

    va_start(ap, fmt);
    report(c, true, fmt, ap);
    va_end(ap);
    return CLI_FAILED;
}

int cli_fail(const struct cli *c, enum failure code, const char *fmt, ...)
{
    va_list ap;

    if (failure == FAIL_OTHER || code == FAIL_KEY)
        failure = code;
    va_start(ap, fmt);
    report(c, true, fmt, ap);
    va_end(ap);
    return CLI_FAILED;
}

int cli_fail_on(const struct cli *c, const char *name, int err)
{
    return cli_fail(c, failure_of(err), "%s: %s", cli_quote(name), abs(err) < TC_E_BASE ? strerror(abs(err)) : tc_strerror(err));
}

enum failure cli_failure(void)
{
    return failure;
}

void cli_note(const struct cli *c, const char *fmt, ...)
{
    va_list ap;

    va_start(ap, fmt);
    report(c, false, fmt, ap);
    va_end(ap);
}

void cli_before_report(void (*fn)(void))
{
    before_report = fn;
}

const char *cli_errors(void)
{
    return errors;
}
