/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The disk of a real daemon: plain system calls, interrupted and short ones completed here.
 * Files are private to the daemon's user (0600, directories 0700).
 */
#include <dirent.h>
#include <fcntl.h>
#include <libgen.h>
#include <linux/btrfs.h>
#include <linux/magic.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <xxhash.h>

#include "common/env/vfs.h"
#include "common/env/vfs_fd.h"
#include "common/host/block_device.h"
#include "common/host/page_cache.h"

#define PWRITEV_BATCH 64 /* iovecs per system call */
#define CACHED_PAGES_MAX 512
#define SHRINK_ABOVE (32 << 20) /* bytes of a deleted file */
#define SHRINK_STEP_MIN (4 << 20)
#define SHRINK_STEPS_MAX 128

struct posix_file {
    struct vfs_file base;
    int fd;
};

static int fd_of(struct vfs_file *f)
{
    return container_of(f, struct posix_file, base)->fd;
}

/* A quota that is used up is a full disk to whoever writes there: it goes on when there is room. Descriptors run out for a process or
 * for the machine. */
static int last_error(void)
{
    return errno == EDQUOT ? -TC_E_NOSPC : errno == ENFILE ? -TC_E_MFILE : tc_error_from_errno(errno);
}

static struct vfs_file *file_new(struct vfs *v, int fd)
{
    struct posix_file *f = tc_calloc(1, sizeof *f);

    f->base.vfs = v;
    f->fd = fd;
    return &f->base;
}

static int posix_open(struct vfs *v, const char *path, int flags, struct vfs_file **ret_file)
{
    int oflags = O_CLOEXEC | ((flags & VFS_RDWR) ? O_RDWR : O_RDONLY);
    int fd;

    oflags |= (flags & VFS_CREATE) ? O_CREAT : 0;
    oflags |= (flags & VFS_EXCL) ? O_EXCL : 0;
    oflags |= (flags & VFS_TRUNC) ? O_TRUNC : 0;
    oflags |= (flags & VFS_DIRECT) ? O_DIRECT : 0;
    do
        fd = open(path, oflags, 0600);
    while (fd < 0 && errno == EINTR);
    if (fd < 0 && errno == EINVAL && (flags & VFS_DIRECT)) /* not on this filesystem */
        return posix_open(v, path, flags & ~VFS_DIRECT, ret_file);
    if (fd < 0)
        return last_error();
    *ret_file = file_new(v, fd);
    return 0;
}

static void posix_close(struct vfs_file *f)
{
    (void)close(fd_of(f)); /* what had to be durable was synced */
    free(container_of(f, struct posix_file, base));
}

static int64_t posix_pread(struct vfs_file *f, void *data, size_t len, uint64_t off)
{
    size_t n = 0;

    while (n < len) {
        ssize_t r = pread(fd_of(f), (char *)data + n, len - n, (off_t)(off + n));

        if (r < 0 && errno == EINTR)
            continue;
        if (r < 0)
            return last_error();
        if (r == 0)
            break;
        n += (size_t)r;
    }
    return (int64_t)n;
}

static int64_t posix_pread_nowait(struct vfs_file *f, void *data, size_t len, uint64_t off)
{
    struct iovec iov = {data, len};
    ssize_t r = preadv2(fd_of(f), &iov, 1, (off_t)off, RWF_NOWAIT);

    return r == (ssize_t)len ? r : -TC_E_AGAIN; /* short, not in memory, not supported: the job finds out */
}

/* By mincore(), which every kernel has: a read that may not wait begins to read ahead. */
static bool posix_cached(struct vfs_file *f, uint64_t off, size_t len)
{
    uint64_t page = (uint64_t)sysconf(_SC_PAGESIZE), from = off & ~(page - 1);
    size_t n = (size_t)((off + len - from + page - 1) / page);
    unsigned char *in, seen[CACHED_PAGES_MAX];
    void *at;
    bool all;

    if (n > CACHED_PAGES_MAX)
        return false;
    at = mmap(NULL, n * page, PROT_READ, MAP_SHARED, fd_of(f), (off_t)from);
    if (at == MAP_FAILED)
        return false;
    all = mincore(at, n * page, seen) == 0;
    for (in = seen; all && in < seen + n; in++)
        all = *in & 1;
    (void)munmap(at, n * page);
    return all;
}

/* Write @n iovecs whole (at most PWRITEV_BATCH; the array is consumed). */
static int write_batch(int fd, struct iovec *iov, int n, uint64_t off)
{
    while (n > 0) {
        ssize_t r = pwritev(fd, iov, n, (off_t)off);

        if (r < 0 && errno == EINTR)
            continue;
        if (r < 0)
            return last_error();
        off += (uint64_t)r;
        while (n > 0 && (size_t)r >= iov->iov_len) {
            r -= (ssize_t)iov->iov_len;
            iov++;
            n--;
        }
        if (n > 0) {
            iov->iov_base = (char *)iov->iov_base + r;
            iov->iov_len -= (size_t)r;
        }
    }
    return 0;
}

static void posix_uncache(struct vfs_file *f)
{
    (void)posix_fadvise(fd_of(f), 0, 0, POSIX_FADV_DONTNEED);
}

static void posix_expect(struct vfs_file *f)
{
    (void)posix_fadvise(fd_of(f), 0, 0, POSIX_FADV_WILLNEED);
}

static int posix_through_cache(struct vfs_file *f)
{
    return fcntl(fd_of(f), F_SETFL, 0) < 0 ? last_error() : 0; /* none of the flags that this changes is set but O_DIRECT */
}

static int posix_pwritev(struct vfs_file *f, const struct iovec *iov, int n, uint64_t off)
{
    struct iovec batch[PWRITEV_BATCH];

    while (n > 0) {
        int k = MIN(n, PWRITEV_BATCH);
        uint64_t bytes = 0;
        int r;

        for (int i = 0; i < k; i++) {
            batch[i] = iov[i];
            bytes += iov[i].iov_len;
        }
        r = write_batch(fd_of(f), batch, k, off);
        if (r < 0)
            return r;
        off += bytes;
        iov += k;
        n -= k;
    }
    return 0;
}

/* It must not wait for the pages: that would consume a writeback error which the next sync has to report. */
static void posix_write_out(struct vfs_file *f)
{
    (void)sync_file_range(fd_of(f), 0, 0, SYNC_FILE_RANGE_WRITE);
}

static int posix_sync(struct vfs_file *f)
{
    return fdatasync(fd_of(f)) < 0 ? last_error() : 0;
}

static int posix_truncate(struct vfs_file *f, uint64_t size)
{
    return ftruncate(fd_of(f), (off_t)size) < 0 ? last_error() : 0;
}

static int posix_punch(struct vfs_file *f, uint64_t off, uint64_t len)
{
    if (len == 0)
        return 0;
    if (fallocate(fd_of(f), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)off, (off_t)len) < 0)
        return last_error();
    return 0;
}

static int posix_size(struct vfs_file *f, uint64_t *ret_size)
{
    struct stat st;

    if (fstat(fd_of(f), &st) < 0)
        return last_error();
    *ret_size = (uint64_t)st.st_size;
    return 0;
}

static int posix_rename(struct vfs *v TC_UNUSED, const char *from, const char *to)
{
    return rename(from, to) < 0 ? last_error() : 0;
}

static int posix_mkdir(struct vfs *v TC_UNUSED, const char *path)
{
    struct stat st;

    if (mkdir(path, 0700) == 0)
        return 0;
    if (errno == EEXIST && stat(path, &st) == 0 && S_ISDIR(st.st_mode))
        return 0;
    return last_error();
}

static int posix_rmdir(struct vfs *v TC_UNUSED, const char *path)
{
    return rmdir(path) < 0 ? last_error() : 0;
}

static int posix_sync_dir(struct vfs *v TC_UNUSED, const char *path)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int r = 0;

    if (fd < 0)
        return last_error();
    if (fsync(fd) < 0)
        r = last_error();
    (void)close(fd);
    return r;
}

int (vfs_sync_fd)(int fd)
{
    return fsync(fd) < 0 ? -errno : 0;
}

int (vfs_sync_dir_fd)(int dir, int file)
{
    int fd = openat(dir, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC), r;

    if (fd < 0) /* The caller may be allowed to write to the directory, but not to read it. */
        return syncfs(file) < 0 ? -errno : 0;
    r = fsync(fd) < 0 && errno != EINVAL ? -errno : 0; /* EINVAL: the filesystem has no such operation. */
    (void)close(fd);
    return r;
}

/* The kernel grants a write lease only to a file's sole opener. A broken lease would send SIGIO, which is fatal, whereas SIGURG is not. */
static bool is_last_reference(int fd)
{
    struct stat st;

    return fstat(fd, &st) == 0 && st.st_nlink == 0 && fcntl(fd, F_SETSIG, SIGURG) == 0 && fcntl(fd, F_SETLEASE, F_WRLCK) == 0 &&
           fcntl(fd, F_SETLEASE, F_UNLCK) == 0;
}

/*
 * Frees a deleted file in steps, unless somebody can still read it. The directory is synced first, or a power failure could bring the name
 * back with part of its content. Each step is synced, because a journaling filesystem discards when it commits. After any error, closing
 * the file frees the rest.
 */
static void shrink_deleted(struct vfs *v, const char *path, int fd, off_t size)
{
    const off_t step = MAX(size / SHRINK_STEPS_MAX, (off_t)SHRINK_STEP_MIN);
    char *copy = tc_strdup(path);

    if (is_last_reference(fd) && posix_sync_dir(v, dirname(copy)) == 0) {
        while (size > step && ftruncate(fd, size - step) == 0 && fdatasync(fd) == 0)
            size -= step;
    }
    free(copy);
}

/* A filesystem that discards freed blocks would do so for a whole file at once, and every sync on its disk would wait behind that. */
static int posix_unlink(struct vfs *v, const char *path)
{
    struct stat st;
    bool large = lstat(path, &st) == 0 && S_ISREG(st.st_mode) && st.st_blocks > SHRINK_ABOVE / S_BLKSIZE;
    int fd = large ? open(path, O_WRONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC) : -1;
    int r = unlink(path) < 0 ? last_error() : 0;

    if (fd >= 0) {
        shrink_deleted(v, path, fd, st.st_size);
        (void)close(fd);
    }
    return r;
}

static int by_name(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

/* Read all names of @path into a new array. Returns, also with an error: caller frees names and array. */
static int read_names(const char *path, char ***ret_names, size_t *ret_n)
{
    DIR *d = opendir(path);
    char **names = NULL;
    size_t n = 0, cap = 0;
    struct dirent *e;
    int r;

    if (!d)
        return last_error();
    while ((errno = 0, e = readdir(d))) {
        if (strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0)
            continue;
        if (n == cap) {
            cap = cap ? cap * 2 : 64;
            names = tc_realloc(names, cap * sizeof *names);
        }
        names[n++] = tc_strdup(e->d_name);
    }
    r = errno ? last_error() : 0; /* a directory that cannot be read to its end is not one that has no more */
    (void)closedir(d);
    if (n > 1)
        qsort(names, n, sizeof *names, by_name);
    *ret_names = names;
    *ret_n = n;
    return r;
}

static int posix_list(struct vfs *v TC_UNUSED, const char *path,
                      int (*fn)(void *arg, const char *name), void *arg)
{
    char **names = NULL;
    size_t n = 0;
    int r = read_names(path, &names, &n);

    for (size_t i = 0; i < n; i++) {
        if (r == 0)
            r = fn(arg, names[i]);
        free(names[i]);
    }
    free(names);
    return r;
}

/* Each btrfs subvolume has its own device number, but all of them share the space of one filesystem, which its UUID identifies. */
static bool btrfs_uuid(const char *path, char ret[BTRFS_FSID_SIZE])
{
    struct btrfs_ioctl_fs_info_args info = {0};
    struct statfs fs;
    bool found;
    int fd;

    if (statfs(path, &fs) < 0 || (uint32_t)fs.f_type != BTRFS_SUPER_MAGIC)
        return false;
    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return false;
    found = ioctl(fd, BTRFS_IOC_FS_INFO, &info) == 0;
    (void)close(fd);
    if (found)
        memcpy(ret, info.fsid, BTRFS_FSID_SIZE);
    return found;
}

/* Where a filesystem is: numbers of devices are the machine's own, and may be others after its next start. */
static uint64_t device_id(const char *path)
{
    static const char boot[] = "/proc/sys/kernel/random/boot_id";
    char key[64] = "";
    struct stat st;
    int fd;

    if (stat(path, &st) < 0)
        return 0;
    fd = open(boot, O_RDONLY | O_CLOEXEC);
    if (fd < 0 || read(fd, key, 36) != 36)
        key[0] = '\0';
    if (fd >= 0)
        (void)close(fd);
    if (!key[0])
        return 0;
    if (!btrfs_uuid(path, key + 40))
        memcpy(key + 40, &st.st_dev, sizeof st.st_dev);
    return XXH3_64bits(key, sizeof key) | 1;
}

static int measure(const char *path, struct vfs_disk *ret)
{
    struct statvfs s;

    if (statvfs(path, &s) < 0)
        return last_error();
    ret->total = (uint64_t)s.f_blocks * s.f_frsize;
    ret->free = (uint64_t)s.f_bavail * s.f_frsize;
    ret->files_free = s.f_files ? (uint64_t)s.f_favail : UINT64_MAX; /* 0 of 0: it makes them as it needs them */
    ret->few_files = vfs_disk_room(ret) < ret->free;
    return 0;
}

static int posix_disk(struct vfs *v TC_UNUSED, const char *path, struct vfs_disk *ret)
{
    int r = measure(path, ret);

    ret->id = r == 0 ? device_id(path) : 0;
    return r;
}

/* Files run out on their own: a disk that can make no more of them is full, whatever room there is. */
static int posix_space(struct vfs *v TC_UNUSED, const char *path, uint64_t *ret_total, uint64_t *ret_free)
{
    struct vfs_disk d = {0};
    int r = measure(path, &d);

    if (r < 0)
        return r;
    *ret_total = d.total;
    *ret_free = vfs_disk_room(&d);
    return 0;
}

/* Where the filesystem cannot do it the C library writes into every block. */
static int posix_allocate(struct vfs_file *f, uint64_t len)
{
    int r = posix_fallocate(fd_of(f), 0, (off_t)len);

    return r == EDQUOT ? -TC_E_NOSPC : tc_error_from_errno(r);
}

/* Other partitions and volumes of the same disk can saturate it too, so the statistics are those of the whole disk. */
static int posix_device_open(struct vfs *v, const char *path, struct vfs_file **ret_file)
{
    struct stat st;
    char device[64], *base, *name;
    int r;

    if (stat(path, &st) < 0)
        return last_error();
    snprintf(device, sizeof device, "/sys/dev/block/%u:%u", major(st.st_dev), minor(st.st_dev));
    base = block_device_base(device);
    if (!base)
        return last_error();
    name = tc_asprintf("%s/stat", base);
    r = posix_open(v, name, VFS_RDONLY, ret_file);
    free(name);
    free(base);
    return r;
}

/* The first and the fifth number of the line count completed reads and writes. */
static int posix_device_counts(struct vfs_file *f, struct vfs_device_counts *ret)
{
    char line[512], *at = line, *end;
    ssize_t n = pread(fd_of(f), line, sizeof line - 1, 0);
    uint64_t fields[5];

    if (n < 0)
        return last_error();
    line[n] = '\0';
    for (size_t i = 0; i < ARRAY_SIZE(fields); i++, at = end) {
        fields[i] = strtoull(at, &end, 10);
        if (end == at)
            return -TC_E_INVAL;
    }
    *ret = (struct vfs_device_counts){.reads = fields[0], .writes = fields[4]};
    return 0;
}

static int posix_lock(struct vfs *v, const char *path, struct vfs_file **ret_file)
{
    int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    int r = 0;

    if (fd < 0)
        return last_error();
    if (flock(fd, LOCK_EX | LOCK_NB) < 0)
        r = errno == EWOULDBLOCK ? -TC_E_LOCKED_DIR : last_error();
    if (r < 0) {
        (void)close(fd);
        return r;
    }
    *ret_file = file_new(v, fd);
    return 0;
}

static const struct vfs_ops posix_ops = {
    .open = posix_open,
    .close = posix_close,
    .pread = posix_pread,
    .pread_nowait = posix_pread_nowait,
    .cached = posix_cached,
    .uncache = posix_uncache,
    .expect = posix_expect,
    .through_cache = posix_through_cache,
    .pwritev = posix_pwritev,
    .write_out = posix_write_out,
    .sync = posix_sync,
    .truncate = posix_truncate,
    .punch = posix_punch,
    .size = posix_size,
    .rename = posix_rename,
    .unlink = posix_unlink,
    .mkdir = posix_mkdir,
    .rmdir = posix_rmdir,
    .sync_dir = posix_sync_dir,
    .list = posix_list,
    .space = posix_space,
    .disk = posix_disk,
    .allocate = posix_allocate,
    .device_open = posix_device_open,
    .device_counts = posix_device_counts,
    .lock = posix_lock,
};

struct vfs *vfs_posix(void)
{
    static struct vfs v = {&posix_ops};

    return &v;
}

bool page_cache_write_range(int fd, uint64_t start, uint64_t end)
{
    const unsigned flags = SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;

    return sync_file_range(fd, (off_t)start, end > INT64_MAX ? 0 : (off_t)(end - start), flags) == 0;
}

bool page_cache_write_mount(int fd)
{
    return syncfs(fd) == 0;
}
