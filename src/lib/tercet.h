/* SPDX-License-Identifier: Apache-2.0 */
/*
 * libtercet gives a program access to a Tercet filesystem without a mount. Build with `pkg-config --cflags --libs tercet`.
 * The manual page libtercet(3) has the options and further details.
 *
 * Errors. A function returns a negative errno value when it fails, which is the one that the system call of the same name sets on a
 * mount. Do not rely on the variable errno. A NULL pointer where an object is required gives -EFAULT.
 *
 * Threads. Every function blocks until it is done, and any number of threads may use the same connection and descriptors at once.
 * Signals do not interrupt a call, and no function is a cancellation point or async-signal-safe.
 *
 * Paths start at the root directory of the connection, with or without a leading slash. As in a chroot, neither ".." nor a symbolic
 * link leads out of it. Permissions and ACLs are checked as they are on a mount.
 *
 * Consistency. Once a call has returned, every later operation on any client sees its effect.
 *
 * Durability. A change of a directory entry, mode, owner or time is durable when the call returns. A change of a file's data or size
 * through a descriptor is durable when tercet_fsync() or tercet_close() returns 0.
 *
 * Compatibility. The structures have a fixed size, and their reserved members are set to zero. Later releases only add functions,
 * options and flags; unknown options and flags give -EINVAL.
 */
#pragma once

#include <fcntl.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/types.h>

#ifdef __cplusplus
extern "C" {
#endif

/* ---- Connections ---- */

struct tercet;

#define TERCET_MESSAGE_SIZE 1024 /* enough for a message of tercet_connect(), unless a path in it is very long */

/*
 * Connects to a cluster, and stores the connection in *@ret_fs.
 *
 * @source is "HOST[:PORT],...:/DIRECTORY", as in /etc/fstab: the metadata servers, and the directory that becomes the root. Without
 * the servers, they are taken from the configuration file. Without the directory, the root is "/". NULL omits both.
 *
 * @options is NULL or a comma-separated list, such as "key=/run/secrets/tercet.key,wait=30s".
 *
 * On failure, @message receives one line that explains it, truncated to @message_size bytes. It may be NULL. The errors include:
 *   -EINVAL     the source, an option, the configuration file or the key file is malformed
 *   -ENOENT     the directory, the configuration file or the key file does not exist
 *   -EACCES     the cluster does not accept the key or requires one, or a file is not readable
 *   -ETIMEDOUT  the cluster did not answer within the time of the option wait=, or within 30 seconds without that option
 *
 * A connection does not survive fork(). In the child, all calls on it fail with -ENOTCONN, and the parent is not affected.
 */
int tercet_connect(const char *source, const char *options, struct tercet **ret_fs, char *message, size_t message_size);

/*
 * Closes the descriptors that are still open, ends the session and frees @fs, which may be NULL. Returns the first error of
 * tercet_close(); @fs is invalid afterwards in any case. No other thread may be using it.
 */
int tercet_disconnect(struct tercet *fs);

/* The release of the library, such as "0.2.0". */
const char *tercet_version(void);

/* ---- Attributes ---- */

/* Times are nanoseconds since 1970-01-01 00:00 UTC. */
struct tercet_stat {
    uint64_t ino;
    uint64_t size;
    uint64_t blocks; /* of 512 bytes */
    uint64_t rdev;
    uint64_t atime_ns, mtime_ns, ctime_ns;
    uint32_t mode; /* file type and permissions, for S_ISDIR() and the like */
    uint32_t nlink;
    uint32_t uid, gid;
    uint64_t reserved[7];
};

struct tercet_statfs {
    uint64_t bytes_total, bytes_free;
    uint64_t files_total, files_free;
    uint64_t bytes_used; /* It is less than total minus free if a quota exceeds the cluster's free space. Before 0.4.0, it was 0. */
    uint64_t reserved[3];
};

#define TERCET_NOFOLLOW 1u /* If the last component of the path is a symbolic link, act on the link itself. */

#define TERCET_ID_KEEP UINT32_MAX         /* for tercet_chown(): leave this ID unchanged */
#define TERCET_TIME_KEEP UINT64_MAX       /* for tercet_utimens(): leave this time unchanged */
#define TERCET_TIME_NOW (UINT64_MAX - 1u) /* for tercet_utimens(): use the current time */

/* @flags is 0 or TERCET_NOFOLLOW. */
int tercet_stat(struct tercet *fs, const char *path, struct tercet_stat *ret_stat, unsigned flags);
int tercet_chown(struct tercet *fs, const char *path, uint32_t uid, uint32_t gid, unsigned flags);
int tercet_utimens(struct tercet *fs, const char *path, uint64_t atime_ns, uint64_t mtime_ns, unsigned flags);

int tercet_chmod(struct tercet *fs, const char *path, uint32_t mode);
/* The new size is durable when the call returns. */
int tercet_truncate(struct tercet *fs, const char *path, int64_t size);
/* Reports the capacity of the cluster, or of the nearest quota that applies to @path. */
int tercet_statfs(struct tercet *fs, const char *path, struct tercet_statfs *ret_statfs);

/* ---- Directory entries ---- */

#define TERCET_RENAME_NOREPLACE 1u /* Fail with -EEXIST if the new path exists. */
#define TERCET_RENAME_EXCHANGE 2u  /* Swap the two files, which must both exist. */

/* As on a mount, creating or removing "DIRECTORY/.snapshots/NAME" takes or deletes a snapshot. */
int tercet_mkdir(struct tercet *fs, const char *path, uint32_t mode);
int tercet_rmdir(struct tercet *fs, const char *path);

int tercet_unlink(struct tercet *fs, const char *path);
/* @flags is 0 or one of the TERCET_RENAME_ flags. */
int tercet_rename(struct tercet *fs, const char *path, const char *new_path, unsigned flags);
/* A symbolic link at @path is not followed. */
int tercet_link(struct tercet *fs, const char *path, const char *new_path);
int tercet_symlink(struct tercet *fs, const char *target, const char *path);
/*
 * Returns the length of the link's target, which is at most 4095. Unlike readlink(2), it terminates @buffer with a zero byte, and
 * fails with -ERANGE if that does not fit.
 */
ssize_t tercet_readlink(struct tercet *fs, const char *path, char *buffer, size_t size);

/* ---- Open files and directories ---- */

/*
 * Opens a regular file or a directory, and returns a positive descriptor. It belongs to @fs and means nothing to the kernel. Other
 * types of file give -ENXIO.
 *
 * @flags is O_RDONLY, O_WRONLY or O_RDWR, combined with O_CREAT, O_EXCL, O_TRUNC, O_APPEND, O_SYNC, O_DSYNC, O_DIRECTORY and
 * O_NOFOLLOW. O_CLOEXEC, O_NOCTTY, O_NONBLOCK, O_NOATIME and O_DIRECT are accepted and have no effect. @mode applies to a new file.
 */
int tercet_open(struct tercet *fs, const char *path, int flags, uint32_t mode);
/* Makes a file that was opened for writing durable, as tercet_fsync() does. The descriptor is closed even if that fails. */
int tercet_close(struct tercet *fs, int fd);

/* Returns the number of bytes read. It is less than @count only at the end of the file, or if an error follows them. */
ssize_t tercet_pread(struct tercet *fs, int fd, void *buffer, size_t count, int64_t offset);
/*
 * Returns the number of bytes written. It is less than @count only if an error, such as an exceeded quota, follows them. With
 * O_APPEND, the data goes to the end of the file and @offset is not used. A write of up to 1 MiB is never interleaved with another.
 */
ssize_t tercet_pwrite(struct tercet *fs, int fd, const void *buffer, size_t count, int64_t offset);

int tercet_fsync(struct tercet *fs, int fd);
int tercet_fstat(struct tercet *fs, int fd, struct tercet_stat *ret_stat);
int tercet_ftruncate(struct tercet *fs, int fd, int64_t size);

struct tercet_dirent {
    uint64_t ino;
    uint32_t type; /* the S_IFMT bits of the file's mode */
    uint32_t reserved;
    char name[256]; /* terminated with a zero byte */
};

/*
 * Stores the next entry of an open directory and returns 1, or returns 0 at the end. "." and ".." are left out. An entry that exists
 * during the whole listing is returned exactly once, in no particular order.
 */
int tercet_readdir(struct tercet *fs, int fd, struct tercet_dirent *ret_entry);

#ifdef __cplusplus
}
#endif
