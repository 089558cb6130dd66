/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Measures the lowest possible cost of a synced, replicated write with libzmq, without any of Tercet's code.
 *
 *   zmq-floor DIR [WRITES]
 *
 * A client sends 4 KiB to three processes on this machine and waits for two replies. Each process overwrites zeros in a file in DIR, calls
 * fdatasync and replies. For comparison, one process does the same write alone, and the three reply without writing. The three variants
 * alternate, and the output is the number of writes per second in each round.
 */
#include <fcntl.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#include <zmq.h>

enum { SERVERS = 3, QUORUM = 2, ROUNDS = 5, BLOCK = 4096, BLOCKS = 4096, ENDPOINT_MAX = 64 };
enum way { ALONE, NO_DISK, SYNCED, WAYS };

struct request {
    uint64_t n, way;
    char data[BLOCK - 2 * sizeof(uint64_t)];
};

static void must(bool ok, const char *what)
{
    if (ok)
        return;
    perror(what);
    exit(1);
}

static double seconds(void)
{
    struct timespec t;

    must(clock_gettime(CLOCK_MONOTONIC, &t) == 0, "clock");
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

/* Without a name, and filled as a journal is. */
static int file_new(const char *dir)
{
    static const char zeros[BLOCK];
    int fd = open(dir, O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);

    must(fd >= 0, dir);
    for (int i = 0; i < BLOCKS; i++)
        must(write(fd, zeros, BLOCK) == BLOCK, "write");
    must(fsync(fd) == 0, "fsync");
    return fd;
}

static void store(int fd, const struct request *q)
{
    must(pwrite(fd, q, BLOCK, (off_t)(q->n % BLOCKS * BLOCK)) == BLOCK && fdatasync(fd) == 0, "write");
}

/* Says its endpoint into @tell, and serves until it is killed. */
static void serve(const char *dir, int tell)
{
    void *socket = zmq_socket(zmq_ctx_new(), ZMQ_ROUTER);
    char endpoint[ENDPOINT_MAX] = "", id[256];
    size_t len = sizeof endpoint;
    int fd = file_new(dir);
    struct request q;

    must(zmq_bind(socket, "tcp://127.0.0.1:*") == 0 && zmq_getsockopt(socket, ZMQ_LAST_ENDPOINT, endpoint, &len) == 0, "bind");
    must(write(tell, endpoint, sizeof endpoint) == ENDPOINT_MAX, "pipe");
    for (;;) {
        int n = zmq_recv(socket, id, sizeof id, 0);

        must(n > 0 && zmq_recv(socket, &q, sizeof q, 0) == BLOCK, "receive");
        if (q.way == SYNCED)
            store(fd, &q);
        must(zmq_send(socket, id, (size_t)n, ZMQ_SNDMORE) == n && zmq_send(socket, &q.n, sizeof q.n, 0) > 0, "send");
    }
}

static pid_t server_start(const char *dir, char endpoint[ENDPOINT_MAX])
{
    int ends[2];
    pid_t pid;

    must(pipe2(ends, O_CLOEXEC) == 0, "pipe");
    pid = fork();
    must(pid >= 0, "fork");
    if (pid == 0) {
        must(prctl(PR_SET_PDEATHSIG, SIGKILL) == 0, "prctl");
        serve(dir, ends[1]);
    }
    (void)close(ends[1]);
    must(read(ends[0], endpoint, ENDPOINT_MAX) == ENDPOINT_MAX, "server");
    (void)close(ends[0]);
    return pid;
}

static void ask(zmq_pollitem_t servers[SERVERS], const struct request *q, int answers)
{
    for (int i = 0; i < SERVERS; i++)
        must(zmq_send(servers[i].socket, q, sizeof *q, 0) == BLOCK, "send");
    while (answers > 0) {
        must(zmq_poll(servers, SERVERS, -1) > 0, "poll");
        for (int i = 0; i < SERVERS; i++) {
            uint64_t n = 0;

            if (servers[i].revents)
                must(zmq_recv(servers[i].socket, &n, sizeof n, 0) > 0, "receive");
            answers -= n == q->n;
        }
    }
}

static double rate(zmq_pollitem_t servers[SERVERS], int fd, enum way way, long writes)
{
    static struct request q;
    double begun = seconds();

    q.way = way;
    for (long left = writes; left > 0; left--) {
        q.n++;
        if (way == ALONE)
            store(fd, &q);
        else
            ask(servers, &q, left > 1 ? QUORUM : SERVERS); /* nothing is left over for the next way */
    }
    return (double)writes / (seconds() - begun);
}

int main(int argc, char **argv)
{
    long writes = argc > 2 ? strtol(argv[2], NULL, 10) : 1000;
    char endpoints[SERVERS][ENDPOINT_MAX];
    zmq_pollitem_t servers[SERVERS];
    pid_t pids[SERVERS];
    void *context;
    int fd;

    if (argc < 2 || writes < 1) {
        fprintf(stderr, "usage: zmq-floor DIR [WRITES]\n");
        return 2;
    }
    for (int i = 0; i < SERVERS; i++)
        pids[i] = server_start(argv[1], endpoints[i]);
    fd = file_new(argv[1]);
    context = zmq_ctx_new();
    for (int i = 0; i < SERVERS; i++) {
        servers[i] = (zmq_pollitem_t){.socket = zmq_socket(context, ZMQ_DEALER), .events = ZMQ_POLLIN};
        must(zmq_connect(servers[i].socket, endpoints[i]) == 0, "connect");
    }
    printf("%12s %16s %16s\n", "one, synced", "three, no disk", "three, synced");
    for (int round = 0; round < ROUNDS; round++) {
        double r[WAYS];

        for (int way = 0; way < WAYS; way++)
            r[way] = rate(servers, fd, (enum way)way, writes);
        printf("%12.0f %16.0f %16.0f\n", r[ALONE], r[NO_DISK], r[SYNCED]);
    }
    for (int i = 0; i < SERVERS; i++)
        must(kill(pids[i], SIGKILL) == 0 && waitpid(pids[i], NULL, 0) == pids[i], "kill");
    return 0;
}
