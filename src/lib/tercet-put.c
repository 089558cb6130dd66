/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An example for libtercet: stores standard input as a file in a cluster, and replaces an existing file atomically.
 *
 *     cc tercet-put.c -o tercet-put $(pkg-config --cflags --libs tercet)
 *     ./tercet-put m1,m2,m3:/ key=app.key /reports/today.csv <today.csv
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <tercet.h>

static int copy_input(struct tercet *fs, int fd)
{
    static char buffer[1 << 20];
    int64_t offset = 0;
    ssize_t length;

    while ((length = read(STDIN_FILENO, buffer, sizeof buffer)) > 0) {
        for (ssize_t done = 0, n; done < length; done += n) {
            n = tercet_pwrite(fs, fd, buffer + done, (size_t)(length - done), offset + done);
            if (n < 0)
                return (int)n;
        }
        offset += length;
    }
    return length < 0 ? -errno : 0;
}

static int put(struct tercet *fs, const char *path)
{
    char temporary[4096];
    int fd, result, closed;

    if (snprintf(temporary, sizeof temporary, "%s.%ld.tmp", path, (long)getpid()) >= (int)sizeof temporary)
        return -ENAMETOOLONG;
    fd = tercet_open(fs, temporary, O_WRONLY | O_CREAT | O_EXCL, 0666);
    if (fd < 0)
        return fd;
    result = copy_input(fs, fd);
    closed = tercet_close(fs, fd); /* This makes the data durable, so its result matters. */
    if (result == 0)
        result = closed;
    if (result == 0)
        result = tercet_rename(fs, temporary, path, 0);
    if (result < 0)
        tercet_unlink(fs, temporary);
    return result;
}

int main(int argc, char **argv)
{
    char message[TERCET_MESSAGE_SIZE];
    struct tercet *fs;
    int result;

    if (argc != 4) {
        fprintf(stderr, "usage: tercet-put SERVERS:/DIRECTORY OPTIONS PATH <FILE\n");
        return 2;
    }
    if (tercet_connect(argv[1], argv[2], &fs, message, sizeof message) < 0) {
        fprintf(stderr, "tercet-put: %s\n", message);
        return 1;
    }
    result = put(fs, argv[3]);
    if (result < 0)
        fprintf(stderr, "tercet-put: cannot store %s: %s\n", argv[3], strerror(-result));
    tercet_disconnect(fs);
    return result < 0;
}
