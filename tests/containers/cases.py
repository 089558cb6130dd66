# SPDX-License-Identifier: Apache-2.0
"""What the tests of tools/test-containers share: how they report results, and how they are interrupted.

Importing this module makes tests/integration importable, and turns SIGTERM, SIGHUP and SIGINT into SystemExit, so that `with` and
`finally` blocks clean up. Further signals are then ignored.
"""
import contextlib, os, signal, sys, time

SOURCE = os.path.abspath(os.path.join(os.path.dirname(__file__), '..', '..'))
STOP_SIGNALS = (signal.SIGTERM, signal.SIGHUP, signal.SIGINT)


def interrupted(number, _frame):
    for each in STOP_SIGNALS:
        signal.signal(each, signal.SIG_IGN)
    sys.exit(128 + number)


@contextlib.contextmanager
def case(name):
    """Reports the block as one test. A failure ends the program, because later cases build on the state of earlier ones."""
    began, result = time.monotonic(), 'not ok'
    try:
        yield
        result = 'ok'
    finally:
        print('%s - %s (%.0f s)' % (result, name, time.monotonic() - began), flush=True)


sys.path.append(SOURCE + '/tests/integration')
for stop_signal in STOP_SIGNALS:
    signal.signal(stop_signal, interrupted)
