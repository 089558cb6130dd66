/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Terminal helpers for commands: fixed-width table cells, single-key input for the full-screen view of `tercet top`, and prompts for
 * secrets.
 */
#pragma once

#include "common/base/base.h"

#define CELL 24
const char *cell_bytes(double bytes, char out[CELL]);  /* "212 M", "1.5 G" */
const char *cell_time(double seconds, char out[CELL]); /* "0.4 ms"; "-" if negative */
/* Prints @text in exactly @width columns, truncated or padded with spaces. Control characters are printed as '?'. */
void cell_print(const char *text, unsigned width);
/* Like cell_print(), but a name that is too long loses its middle, because its end matters as much as its beginning. */
void cell_print_name(const char *name, unsigned width);

/* Turns off line buffering and echo until terminal_end() or a fatal signal. Returns false if standard input is not a terminal. */
bool terminal_begin(void);
/* Restores the terminal's settings and cursor, and leaves the alternate screen. */
void terminal_end(void);
void terminal_size(unsigned *ret_rows, unsigned *ret_columns); /* both are 0 if standard output is not a terminal */

/* Reads a line from standard input, as input_read_line() does. On a terminal, it shows @prompt and hides the input. */
const char *terminal_ask(const char *prompt, char *out, size_t size);
