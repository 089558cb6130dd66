/* SPDX-License-Identifier: Apache-2.0 */
/* Makes sure that a command that is run with --json prints JSON, also when it fails or has only plain text to show (see json_output.h). */
#include "cli/json_output.h"

#include <stdio.h>
#include <string.h>

#include "common/base/json_any.h"
#include "common/config/cli.h"

static struct {
    FILE *real; /* NULL unless standard output is being watched */
    bool passing;
    char *text; /* plain text that the command has printed */
    size_t n_text;
    json_t *result; /* held back until the outcome is known */
    size_t format;
} out;

static ssize_t on_write(void *cookie TC_UNUSED, const char *data, size_t n)
{
    if (out.passing)
        return fwrite(data, 1, n, out.real) == n && fflush(out.real) == 0 ? (ssize_t)n : 0;
    out.text = tc_realloc(out.text, out.n_text + n + 1);
    memcpy(out.text + out.n_text, data, n);
    out.n_text += n;
    return (ssize_t)n;
}

void json_output_begin(int argc, char **argv)
{
    bool json = false;

    for (int i = 1; i < argc && strcmp(argv[i], "--") != 0; i++) {
        if (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0)
            return;
        json = json || (strlen(argv[i]) > 2 && strncmp(argv[i], "--json", strlen(argv[i])) == 0); /* options may be abbreviated */
    }
    if (!json)
        return;
    out.real = stdout;
    stdout = fopencookie(NULL, "w", (cookie_io_functions_t){.write = on_write});
    ASSERT(stdout);
    (void)setvbuf(stdout, NULL, _IOLBF, 0);
}

void json_output_disable(void)
{
    out.passing = true;
}

static void emit(json_t *doc, size_t format)
{
    char *text = json_dumps(doc, format); /* json_dumpf() would cause a write for each token */
    FILE *to = out.real ? out.real : stdout;

    (void)fprintf(to, "%s\n", text ? text : "");
    (void)fflush(to);
    free(text);
    json_decref(doc);
}

/* The document of a command that has none of its own. */
static json_t *outcome(int status)
{
    json_t *doc = json_pack("{s:b}", "ok", status == CLI_OK);

    if (status != CLI_OK) {
        json_object_set_new(doc, "error", json_string(status == CLI_USAGE ? "usage" : "failed"));
        json_object_set_new(doc, "message", json_name(*cli_errors() ? cli_errors() : "the command failed"));
    }
    if (out.text)
        json_object_set_new(doc, "output", json_any(out.text, out.n_text));
    return doc;
}

void json_output_end(int status)
{
    const char *code = failure_name(status == CLI_USAGE ? FAIL_USAGE : cli_failure());
    bool own = out.result != NULL;

    if (out.real) {
        (void)fclose(stdout);
        stdout = TAKE(out.real);
        if (!own && !out.passing)
            json_print(outcome(status));
    }
    /* A check that has merely found a problem reports no error, and its document stays as it is. */
    if (status != CLI_OK && json_is_object(out.result) && (!own || *cli_errors()))
        json_object_update_missing_new(out.result, json_pack("{s:s, s:o}", "code", code, "message", json_name(cli_errors())));
    if (out.result)
        emit(TAKE(out.result), out.format);
    free(TAKE(out.text));
}

void json_print(json_t *doc)
{
    if (out.result)
        emit(out.result, out.format);
    out.result = doc;
    out.format = JSON_INDENT(2);
}

void json_print_line(json_t *doc)
{
    json_print(doc);
    out.format = 0;
}

void json_print_progress(json_t *doc, size_t format)
{
    out.passing = true;
    emit(doc, format);
}
