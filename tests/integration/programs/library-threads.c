/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The program behind test-library-threads.py. Many threads share two connections of libtercet, with signals and cancellation. The argument
 * is the option string for tercet_connect().
 */
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>
#include <unistd.h>

#include <tercet.h>

enum { THREADS = 32, ROUNDS = 6, RECORD = 5000, CONNECTIONS = 2 };

#define EXPECT(call, wanted) expect((long)(call), (long)(wanted), #call, __LINE__)

/* A connection that stalls for seconds loses its unsynced writes if another one writes to the file, so each has its own log. */
static const char *const logs[CONNECTIONS] = {"even", "odd"};
static const char *options;
static struct tercet *connections[CONNECTIONS];
static pthread_barrier_t barrier;
static int log_fds[CONNECTIONS], shared_fd;
static atomic_int winners, listed, stats_done;

static void expect(long got, long wanted, const char *call, int line)
{
    if (got == wanted)
        return;
    fprintf(stderr, "line %d: %s is %ld instead of %ld\n", line, call, got, wanted);
    _exit(1);
}

static int must_open(struct tercet *fs, const char *path, int flags)
{
    int fd = tercet_open(fs, path, flags, 0644);

    EXPECT(fd < 0 ? fd : 0, 0);
    return fd;
}

/* A record consists of one repeated byte, which is returned. */
static int read_record(struct tercet *fs, int fd, int64_t offset)
{
    unsigned char record[RECORD];

    EXPECT(tercet_pread(fs, fd, record, RECORD, offset), RECORD);
    EXPECT(memcmp(record, record + 1, RECORD - 1), 0);
    return record[0];
}

/* Each thread appends to a shared descriptor, and replaces a file that all of them read. */
static void one_round(struct tercet *fs, int id, int round)
{
    char record[RECORD], name[64];
    int fd;

    memset(record, id, sizeof record);
    EXPECT(tercet_pwrite(fs, log_fds[id % CONNECTIONS], record, RECORD, 0), RECORD);
    (void)snprintf(name, sizeof name, "files/%d-%d", id, round);
    fd = must_open(fs, name, O_RDWR | O_CREAT | O_EXCL);
    EXPECT(tercet_pwrite(fs, fd, record, RECORD, 0), RECORD);
    EXPECT(read_record(fs, fd, 0), id);
    EXPECT(tercet_close(fs, fd), 0);
    if (round % 2 == 0)
        EXPECT(tercet_rename(fs, name, "current", 0), 0);
    fd = must_open(fs, "current", O_RDONLY);
    (void)read_record(fs, fd, 0);
    EXPECT(tercet_close(fs, fd), 0);
}

static void race_to_create(struct tercet *fs)
{
    int fd;

    (void)pthread_barrier_wait(&barrier);
    EXPECT(tercet_close(fs, must_open(fs, "anyone", O_WRONLY | O_CREAT)), 0);
    fd = tercet_open(fs, "only one", O_WRONLY | O_CREAT | O_EXCL, 0644);
    EXPECT(fd < 0 ? fd + EEXIST : tercet_close(fs, fd), 0);
    winners += fd >= 0;
}

/* All threads list one descriptor, and then one closes it while the others use it. */
static void share_directory(struct tercet *fs, int id)
{
    struct tercet_dirent entry;
    struct tercet_stat st;
    int r;

    (void)pthread_barrier_wait(&barrier);
    while ((r = tercet_readdir(fs, shared_fd, &entry)) == 1)
        listed++;
    EXPECT(r, 0);
    (void)pthread_barrier_wait(&barrier);
    if (id == 0)
        EXPECT(tercet_close(fs, shared_fd), 0);
    do {
        r = tercet_fstat(fs, shared_fd, &st);
    } while (r == 0);
    EXPECT(r, -EBADF);
}

static void *worker(void *arg)
{
    int id = *(const int *)arg;
    struct tercet *fs = connections[id % CONNECTIONS];

    for (int round = 0; round < ROUNDS; round++)
        one_round(fs, id, round);
    race_to_create(fs);
    share_directory(connections[0], id);
    return NULL;
}

static void *connect_one(void *arg)
{
    EXPECT(tercet_connect(NULL, options, arg, NULL, 0), 0);
    return NULL;
}

/* A cancellation that is pending during the calls takes effect only after them. */
static void *cancelled(void *arg)
{
    struct tercet_stat st;

    (void)pthread_cancel(pthread_self());
    stats_done += tercet_stat(arg, "current", &st, 0) == 0;
    pthread_testcancel();
    return NULL;
}

static void check_log(struct tercet *fs, int writer)
{
    int fd = must_open(fs, logs[writer], O_RDONLY), records[256] = {0};
    struct tercet_stat st;

    EXPECT(tercet_fstat(fs, fd, &st), 0);
    EXPECT(st.size, THREADS / CONNECTIONS * ROUNDS * RECORD);
    for (int64_t offset = 0; offset < (int64_t)st.size; offset += RECORD)
        records[read_record(fs, fd, offset)]++;
    for (int id = writer; id < THREADS; id += CONNECTIONS)
        EXPECT(records[id], ROUNDS);
}

static void on_alarm(int number)
{
    (void)number;
}

int main(int argc, char **argv)
{
    const struct itimerval often = {{0, 5000}, {0, 5000}}, never = {{0, 0}, {0, 0}};
    char record[RECORD] = {0};
    pthread_t threads[THREADS];
    int ids[THREADS];
    sigset_t alarm_only;
    void *result;

    options = argc > 1 ? argv[1] : NULL;
    for (int i = 0; i < CONNECTIONS; i++)
        EXPECT(pthread_create(&threads[i], NULL, connect_one, &connections[i]), 0);
    for (int i = 0; i < CONNECTIONS; i++) {
        EXPECT(pthread_join(threads[i], NULL), 0);
        log_fds[i] = must_open(connections[i], logs[i], O_WRONLY | O_CREAT | O_APPEND);
    }
    EXPECT(tercet_mkdir(connections[0], "files", 0755), 0);
    EXPECT(tercet_pwrite(connections[0], must_open(connections[0], "current", O_WRONLY | O_CREAT | O_SYNC), record, RECORD, 0), RECORD);
    shared_fd = must_open(connections[0], "files", O_DIRECTORY);

    EXPECT(pthread_barrier_init(&barrier, NULL, THREADS), 0);
    for (int i = 0; i < THREADS; i++) {
        ids[i] = i;
        EXPECT(pthread_create(&threads[i], NULL, worker, &ids[i]), 0);
    }
    sigemptyset(&alarm_only);
    sigaddset(&alarm_only, SIGALRM);
    EXPECT(pthread_sigmask(SIG_BLOCK, &alarm_only, NULL), 0); /* The signals go to the workers, and without SA_RESTART. */
    EXPECT(sigaction(SIGALRM, &(struct sigaction){.sa_handler = on_alarm}, NULL), 0);
    EXPECT(setitimer(ITIMER_REAL, &often, NULL), 0);
    for (int i = 0; i < THREADS; i++)
        EXPECT(pthread_join(threads[i], NULL), 0);
    EXPECT(setitimer(ITIMER_REAL, &never, NULL), 0);
    EXPECT(winners, 1);
    EXPECT(listed, THREADS * ROUNDS / 2);
    for (int i = 0; i < CONNECTIONS; i++) {
        EXPECT(tercet_fsync(connections[i], log_fds[i]), 0);
        check_log(connections[(i + 1) % CONNECTIONS], i);
    }

    EXPECT(pthread_create(&threads[0], NULL, cancelled, connections[0]), 0);
    EXPECT(pthread_join(threads[0], &result), 0);
    EXPECT(result == PTHREAD_CANCELED && stats_done == 1, 1);
    for (int i = 0; i < CONNECTIONS; i++)
        EXPECT(tercet_disconnect(connections[i]), 0);
    return 0;
}
