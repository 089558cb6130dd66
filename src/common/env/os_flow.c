/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Asks the kernel what a TCP connection has moved. ZeroMQ reports only whole messages, and a chunk takes seconds on a slow link.
 *
 * The socket belongs to ZeroMQ's thread, which may have closed it, and its number may be another connection's by now. The figures are
 * therefore used only if the socket still leads to the expected address.
 */
#include <linux/tcp.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "common/auth/rights.h"
#include "common/env/os_env_impl.h"

#define BACKLOG_MIN 8192u

static bool leads_to(int fd, const char *address)
{
    union {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    } peer = {};
    uint8_t expected[16], actual[16] = {[10] = 0xff, [11] = 0xff};
    socklen_t len = sizeof(peer);
    char host[HOST_MAX_BYTES];
    const char *port;

    if (endpoint_split(address, host, &port) < 0 || getpeername(fd, &peer.any, &len) != 0)
        return false;
    host[strcspn(host, "%]")] = '\0';
    if (peer.any.sa_family == AF_INET)
        memcpy(actual + 12, &peer.v4.sin_addr, 4);
    else
        memcpy(actual, &peer.v6.sin6_addr, sizeof(actual));
    return address_parse(host + (host[0] == '['), expected) && memcmp(expected, actual, sizeof(actual)) == 0 &&
           ntohs(peer.v4.sin_port) == strtoul(port, NULL, 10); /* The port has the same offset in both families. */
}

bool os_socket_flow(int fd, const char *address, struct env_flow *ret)
{
    struct tcp_info info = {};
    socklen_t len = sizeof(info);

    if (fd < 0 || getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) != 0 || !leads_to(fd, address))
        return false;
    *ret = (struct env_flow){.delivered = info.tcpi_bytes_acked, .received = info.tcpi_bytes_received,
                             .backlogged = info.tcpi_notsent_bytes + ((uint64_t)info.tcpi_unacked * info.tcpi_snd_mss) >= BACKLOG_MIN};
    return true;
}
