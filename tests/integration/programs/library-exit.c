/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A program that test-library-install.py builds with AddressSanitizer. It uses libtercet, prints a line, and waits for the end of its
 * input. It then exits while another thread is in a call. The argument is the option string for tercet_connect().
 */
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <tercet.h>

static struct tercet *fs;
static pthread_t thread;
static int result;

static void *make_directory(void *path)
{
    result = tercet_mkdir(fs, path, 0755);
    return NULL;
}

/* This runs after the library's own exit handler. */
static void check_result(void)
{
    if (pthread_join(thread, NULL) != 0 || result != -ENOTCONN)
        _exit(1);
}

int main(int argc, char **argv)
{
    if (argc != 2 || atexit(check_result) != 0 || tercet_connect(NULL, argv[1], &fs, NULL, 0) < 0 || tercet_mkdir(fs, "early", 0755) < 0)
        _exit(2);
    if (puts("ready") < 0 || fflush(stdout) != 0 || getchar() != EOF || pthread_create(&thread, NULL, make_directory, "early/late") != 0)
        _exit(3);
    (void)usleep(200000);
    return 0;
}
