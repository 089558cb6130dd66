/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A model of one spinning disk, served through FUSE as a single file. testbed.py puts a loop device and ext4 on it.
 *
 * The disk serves one request at a time and transfers 180 MB/s. A read that does not continue the previous request costs a seek of
 * 8 ms. Writes go into the drive's cache, which sorts them, so each separate run costs 2 ms. A flush after writes takes one rotation,
 * 8 ms. That is roughly a 7200 rpm drive, with 120 random reads or synced writes per second.
 *
 *   slow-disk IMAGE MOUNTPOINT
 *
 * Both arguments are existing files. The program stays in the foreground until MOUNTPOINT is unmounted.
 */
#define FUSE_USE_VERSION 31
#include <errno.h>
#include <fcntl.h>
#include <fuse.h>
#include <stdbool.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#define UNUSED __attribute__((unused))

static const double BYTES_PER_S = 180e6, SEEK_S = 0.008, CACHED_SEEK_S = 0.002, FLUSH_S = 0.008;
static const off_t GAP_MAX = 1 << 20; /* the head passes over a gap of this size without a seek */

static int image;
static off_t head;
static bool dirty;
static double free_at;

static double now(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

/* Small costs accumulate before the process sleeps, so that the overhead of FUSE is not charged on top of them. */
static void busy(double seconds)
{
    double t = now();

    free_at = (free_at > t - 0.002 ? free_at : t) + seconds;
    if (free_at - t > 0.001)
        usleep((useconds_t)((free_at - t) * 1e6));
}

static void transfer(off_t at, size_t len, double seek_s)
{
    bool ahead = at >= head && at - head <= GAP_MAX;

    busy((ahead ? (double)(at - head) / BYTES_PER_S : seek_s) + (double)len / BYTES_PER_S);
    head = at + (off_t)len;
}

static int result_of(ssize_t r)
{
    return r < 0 ? -errno : (int)r;
}

static int disk_getattr(const char *path UNUSED, struct stat *st, struct fuse_file_info *fi UNUSED)
{
    return result_of(fstat(image, st));
}

static int disk_open(const char *path UNUSED, struct fuse_file_info *fi)
{
    fi->direct_io = 1;
    return 0;
}

static int disk_read(const char *path UNUSED, char *buf, size_t len, off_t at, struct fuse_file_info *fi UNUSED)
{
    transfer(at, len, SEEK_S);
    return result_of(pread(image, buf, len, at));
}

static int disk_write(const char *path UNUSED, const char *buf, size_t len, off_t at, struct fuse_file_info *fi UNUSED)
{
    transfer(at, len, CACHED_SEEK_S);
    dirty = true;
    return result_of(pwrite(image, buf, len, at));
}

static int disk_fsync(const char *path UNUSED, int datasync UNUSED, struct fuse_file_info *fi UNUSED)
{
    if (dirty)
        busy(FLUSH_S);
    dirty = false;
    return 0;
}

int main(int argc, char **argv)
{
    static const struct fuse_operations ops = {
        .getattr = disk_getattr, .open = disk_open, .read = disk_read, .write = disk_write, .fsync = disk_fsync};
    char foreground[] = "-f", single_threaded[] = "-s";

    if (argc != 3) {
        fprintf(stderr, "usage: slow-disk IMAGE MOUNTPOINT\n");
        return 2;
    }
    image = open(argv[1], O_RDWR | O_CLOEXEC);
    if (image < 0) {
        perror(argv[1]);
        return 1;
    }
    prctl(PR_SET_TIMERSLACK, 1);
    return fuse_main(4, ((char *[]){argv[0], foreground, single_threaded, argv[2], NULL}), &ops, NULL);
}
