/* SPDX-License-Identifier: Apache-2.0 */
/* Formats table cells, and switches the terminal's modes for full-screen output and hidden input (see terminal.h). */
#include "cli/terminal.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <unistd.h>

#include "common/base/input.h"
#include "common/base/text.h"

/* ---- cells ---- */

const char *cell_bytes(double bytes, char out[CELL])
{
    static const char units[] = " KMGTPE";
    unsigned unit = 0;

    while (bytes >= 999.5 && unit < 6) {
        bytes /= 1024;
        unit++;
    }
    snprintf(out, CELL, unit && bytes < 9.95 ? "%.1f %c" : "%.0f %c", bytes, units[unit]);
    return out;
}

const char *cell_time(double seconds, char out[CELL])
{
    if (seconds < 0)
        snprintf(out, CELL, "-");
    else if (seconds < 0.9995)
        snprintf(out, CELL, seconds < 0.00995 ? "%.2f ms" : "%.0f ms", seconds * 1000);
    else
        snprintf(out, CELL, "%.1f s", seconds);
    return out;
}

/* The length in bytes of the character at @s. The text must be valid UTF-8, as all JSON strings are. */
static unsigned char_len(const char *s)
{
    unsigned n = 1;

    while ((s[n] & 0xc0) == 0x80)
        n++;
    return n;
}

void cell_print(const char *text, unsigned width)
{
    unsigned columns = 0;

    for (; *text && columns < width; text += char_len(text), columns++) {
        if (text_printable_char(text, char_len(text)) != char_len(text))
            putchar('?');
        else
            fwrite(text, 1, char_len(text), stdout);
    }
    printf("%*s", (int)(width - columns), "");
}

void cell_print_name(const char *name, unsigned width)
{
    unsigned columns = 0, head = width / 3;
    const char *tail = name;

    for (const char *p = name; *p; p += char_len(p))
        columns++;
    if (columns <= width || width < 4) {
        cell_print(name, width);
        return;
    }
    for (unsigned i = 0; i < columns - (width - head - 1); i++)
        tail += char_len(tail);
    cell_print(name, head);
    putchar('~');
    cell_print(tail, width - head - 1);
}

/* ---- the terminal ---- */

static struct termios before;
static volatile sig_atomic_t begun;

static void on_end(int signo)
{
    terminal_end();
    (void)signal(signo, SIG_DFL);
    (void)raise(signo);
}

bool terminal_begin(void)
{
    static const int ends[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT};
    struct termios now;

    if (tcgetattr(STDIN_FILENO, &before) < 0)
        return false;
    now = before;
    now.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
    now.c_cc[VMIN] = 0;
    now.c_cc[VTIME] = 0;
    for (size_t i = 0; i < ARRAY_SIZE(ends); i++)
        (void)signal(ends[i], on_end);
    begun = 1;
    return tcsetattr(STDIN_FILENO, TCSANOW, &now) == 0;
}

void terminal_end(void)
{
    static const char back[] = "\033[?7h\033[?25h\033[?1049l"; /* restores wrapping, the cursor and the main screen */

    if (!begun)
        return;
    begun = 0;
    (void)tcsetattr(STDIN_FILENO, TCSANOW, &before);
    (void)!write(STDOUT_FILENO, back, sizeof back - 1);
}

void terminal_size(unsigned *ret_rows, unsigned *ret_columns)
{
    struct winsize w;

    *ret_rows = *ret_columns = 0;
    if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &w) == 0) {
        *ret_rows = w.ws_row ? w.ws_row : 24;
        *ret_columns = w.ws_col ? w.ws_col : 80;
    }
}

/* ---- one line ---- */

const char *terminal_ask(const char *prompt, char *out, size_t size)
{
    struct termios was, quiet;
    bool terminal = tcgetattr(STDIN_FILENO, &was) == 0;
    const char *problem;

    if (terminal) {
        quiet = was;
        quiet.c_lflag &= ~(tcflag_t)ECHO;
        (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &quiet); /* before the prompt, so that no input is echoed */
        fputs(prompt, stderr);
    }
    problem = input_read_line(stdin, out, size - 1);
    if (terminal) {
        (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &was);
        fputc('\n', stderr);
    }
    return problem;
}
