/* SPDX-License-Identifier: Apache-2.0 */
/*
 * delay TUN MICROSECONDS: returns every packet that is routed to the tun device, in order and after a fixed delay.
 *
 * testbed.py uses it to model network latency, because not every kernel has netem.
 */
#include <fcntl.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#define NS_PER_S INT64_C(1000000000)
#define SLOTS 16384u            /* enough for 100 ms of Ethernet frames at 1 Gbit/s; further packets wait in the device */
#define PACKET_MAX (65536 + 64) /* with its virtio header */

static struct packet {
    int64_t due_ns;
    size_t length;
    char *bytes;
} queue[SLOTS];
static char *spare[SLOTS]; /* Buffers are reused, because new ones cost page faults. */
static unsigned head, tail, n_spare;

static int64_t now_ns(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec * NS_PER_S + t.tv_nsec;
}

static _Noreturn void fail(const char *what)
{
    perror(what);
    exit(1);
}

static void receive_all(int tun, int64_t delay_ns)
{
    while (tail - head < SLOTS) {
        ssize_t length;

        if (n_spare == 0)
            spare[n_spare++] = malloc(PACKET_MAX);
        if (!spare[n_spare - 1])
            fail("delay: cannot queue a packet");
        length = read(tun, spare[n_spare - 1], PACKET_MAX);
        if (length <= 0)
            return;
        queue[tail++ % SLOTS] = (struct packet){now_ns() + delay_ns, (size_t)length, spare[--n_spare]};
    }
}

/* Returns the time until the next packet is due. */
static int64_t send_due(int tun)
{
    for (; head != tail; head++) {
        struct packet *p = &queue[head % SLOTS];
        int64_t wait_ns = p->due_ns - now_ns();

        if (wait_ns > 0)
            return wait_ns;
        if (write(tun, p->bytes, p->length) < 0)
            perror("delay: dropped a packet");
        spare[n_spare++] = p->bytes;
    }
    return NS_PER_S;
}

int main(int argc, char **argv)
{
    struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI | IFF_VNET_HDR};
    char *end = NULL;
    int64_t delay_us = argc == 3 ? strtoll(argv[2], &end, 10) : -1;
    int tun;

    if (delay_us < 0 || delay_us > INT32_MAX || *end) {
        (void)fputs("usage: delay TUN MICROSECONDS\n", stderr);
        return 2;
    }
    (void)snprintf(request.ifr_name, sizeof(request.ifr_name), "%s", argv[1]);
    tun = open("/dev/net/tun", O_RDWR | O_NONBLOCK | O_CLOEXEC);
    /* With these offloads, a packet has up to 64 KiB and no checksum to compute, which keeps this program cheap. */
    if (tun < 0 || ioctl(tun, TUNSETIFF, &request) || ioctl(tun, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4))
        fail("delay: cannot open the tun device");
    prctl(PR_SET_TIMERSLACK, 1000);
    for (;;) {
        int64_t wait_ns = send_due(tun);
        struct pollfd ready = {tun, tail - head < SLOTS ? POLLIN : 0, 0};

        if (ppoll(&ready, 1, &(struct timespec){wait_ns / NS_PER_S, wait_ns % NS_PER_S}, NULL) > 0)
            receive_all(tun, delay_us * 1000);
    }
}
