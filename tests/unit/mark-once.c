/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Check writes the location of every assertion that passes to a file, so that it can say after which point a test crashed. In a loop,
 * those writes add up. The linker routes these reports through this file (--wrap), which drops the repeated ones.
 */
#define SEEN_MAX 4096

void mark(const char *file, int line) __asm__("__real__mark_point");
void mark_once(const char *file, int line) __asm__("__wrap__mark_point");

void mark_once(const char *file, int line)
{
    static _Thread_local const char *seen[SEEN_MAX];

    if (seen[line % SEEN_MAX] != file)
        mark(file, line);
    seen[line % SEEN_MAX] = file;
}
