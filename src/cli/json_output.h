/* SPDX-License-Identifier: Apache-2.0 */
/*
 * With --json, standard output is always JSON. A command that prints a document of its own is left alone. For every other outcome the
 * framework prints one:
 *
 *   {"ok": true}                                           with "output" if the command printed plain text
 *   {"ok": false, "error": "usage", "message": "..."}      "error" is "usage" for exit status 2, and otherwise "failed"
 */
#pragma once

#include <jansson.h>

/* Starts watching standard output if the command line has --json. */
void json_output_begin(int argc, char **argv);
/* The command writes binary data to standard output, so nothing may be added to it. */
void json_output_disable(void);
/* Completes the output of a command that ended with @status. */
void json_output_end(int status);

/* Prints @doc as the command's result, and releases it. */
void json_print(json_t *doc);
