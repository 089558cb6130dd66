/* SPDX-License-Identifier: Apache-2.0 */
/* Makes sure that a command that is run with --json prints JSON, also when it fails or has only plain text to show (see json_output.h). */
#include "cli/json_output.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "common/base/json_any.h"
#include "common/config/cli.h"

static struct {
    FILE *real; /* NULL unless standard output is being watched */
    bool passing;
    char *text; /* plain text that the command has printed */
    size_t n_text;
} out;

/* A section header of a configuration file starts with a bracket too. */
static bool starts_document(const char *data, size_t n)
{
    return data[0] == '{' || (data[0] == '[' && (n == 1 || !isalpha((unsigned char)data[1])));
}

static ssize_t on_write(void *cookie TC_UNUSED, const char *data, size_t n)
{
    out.passing = out.passing || (!out.text && n > 0 && starts_document(data, n));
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

void json_output_end(int status)
{
    json_t *doc;

    if (!out.real)
        return;
    (void)fclose(stdout);
    stdout = TAKE(out.real);
    if (out.passing)
        return;
    doc = json_pack("{s:b}", "ok", status == CLI_OK);
    if (status != CLI_OK) {
        json_object_set_new(doc, "error", json_string(status == CLI_USAGE ? "usage" : "failed"));
        json_object_set_new(doc, "message", json_name(*cli_errors() ? cli_errors() : "the command failed"));
    }
    if (out.text)
        json_object_set_new(doc, "output", json_any(out.text, out.n_text));
    free(TAKE(out.text));
    json_print(doc);
}

void json_print(json_t *doc)
{
    char *text = json_dumps(doc, JSON_INDENT(2)); /* json_dumpf() would cause a write for each line */

    (void)puts(text ? text : "");
    free(text);
    json_decref(doc);
}
