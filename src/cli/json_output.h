/* SPDX-License-Identifier: Apache-2.0 */
/*
 * With --json, standard output is always JSON. If a command has no document of its own, the framework prints one:
 *
 *   {"ok": true}                                           with "output" if the command printed plain text
 *   {"ok": false, "error": "usage", "message": "..."}      "error" is "usage" for exit status 2, and otherwise "failed"
 *
 * If the command has reported an error, either kind of document also gets its "code" (common/config/failure.h) and "message".
 */
#pragma once

#include <jansson.h>

/* Starts watching standard output if the command line has --json. */
void json_output_begin(int argc, char **argv);
/* The command writes its result to standard output itself, so nothing may be added to it. */
void json_output_disable(void);
/* Completes the output of a command that ended with @status. */
void json_output_end(int status);

/* Makes @doc the command's result, which is printed when the command ends. These functions release @doc. */
void json_print(json_t *doc);
/* The same, but the document is printed on one line. */
void json_print_line(json_t *doc);
/* Prints @doc at once as one line of a stream. @format is 0 or JSON_COMPACT. */
void json_print_progress(json_t *doc, size_t format);
