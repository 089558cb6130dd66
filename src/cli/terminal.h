/* SPDX-License-Identifier: Apache-2.0 */
/* Cells of tables on a terminal, and the terminal itself for a program that fills the screen. */
#pragma once

#include "common/base/base.h"

#define CELL 24
const char *cell_bytes(double bytes, char out[CELL]);  /* "212 M", "1.5 G" */
const char *cell_time(double seconds, char out[CELL]); /* "0.4 ms"; "-" if negative */
/* @text in exactly @width columns, cut at the end or filled with blanks. What would steer a terminal becomes '?'. */
void cell_print(const char *text, unsigned width);
/* The same of a name whose end tells as much as its beginning: what is too long loses its middle. */
void cell_print_name(const char *name, unsigned width);

/* The keys come one by one and unseen, until terminal_end(), also when a signal ends the program. False: stdin is no terminal. */
bool terminal_begin(void);
void terminal_end(void);
void terminal_size(unsigned *ret_rows, unsigned *ret_columns); /* 0 rows: stdout is none */

/* A line of standard input, which is asked for and not shown where that is a terminal. False: it is too long. */
bool terminal_ask(const char *prompt, char *out, size_t size);
