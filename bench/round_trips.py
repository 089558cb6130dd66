# SPDX-License-Identifier: Apache-2.0
"""Counts the round trips that an application waited for, from the debug log of a Tercet client (src/client/quorum/request_trace.h).

The count is the heaviest chain of requests in which each was sent after the reply to the one before, and was answered while an operation
of the application was waiting. A request counts once, or twice if it takes a round of the Raft log. The first request to a storage node
also counts the handshakes of its connection. A request that was sent ahead counts in full even if the application waited for only a part
of it. Time that the leader spends waiting for other clients is not counted.
"""
import bisect
import re
from dataclasses import dataclass

LINE = re.compile(r'mod=trace msg="(reply|wait)" type=(\S+) from=(\d+) to=(\d+)(?: server=(\w+) logged=(\d) ?(?:ctx=\{.*?\} )?(.*))?')
HANDSHAKES = 4  # TCP, two for ZeroMQ, and the key exchange


@dataclass
class Request:
    kind: str
    sent_ns: int
    answered_ns: int
    round_trips: int
    details: str


def awaited_requests(log: str, start_ns: int, end_ns: int) -> list[Request]:
    """They are in the order of their replies. The times are those of CLOCK_BOOTTIME."""
    lines = LINE.findall(log)
    waits = [(int(began), int(ended)) for what, _, began, ended, *_ in lines if what == 'wait' and start_ns <= int(began) <= end_ns]
    connected_at = {'0': 0}
    requests = []
    for what, kind, sent, answered, server, logged, details in lines:
        if what == 'reply':
            connects = int(sent) < connected_at.setdefault(server, int(answered))
            requests.append(Request(kind, int(sent), int(answered), 1 + int(logged) + HANDSHAKES * connects, details))
    return [r for r in requests if any(began < r.answered_ns <= ended for began, ended in waits)]


def critical_path(requests: list[Request]) -> list[Request]:
    answered = [r.answered_ns for r in requests]
    best: list[tuple[int, list[Request]]] = [(0, [])]  # the heaviest chain among the first n requests
    for n, r in enumerate(requests):
        weight, chain = best[bisect.bisect_right(answered, r.sent_ns, hi=n)]
        best.append((weight + r.round_trips, [*chain, r]) if weight + r.round_trips > best[-1][0] else best[-1])
    return best[-1][1]
