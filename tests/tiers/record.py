# SPDX-License-Identifier: Apache-2.0
"""Records the results of tests by source tree, in the cache that all clones share.

A tree is named by its git hash, and includes changes that are not committed. Its record is a file of JSON lines. A line either
gives the result of a test, or lists all tests of the full tier. The last result of a test counts.
"""
import contextlib
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1]))
import pass_cache  # noqa: E402

UNUSED_SECONDS = 90 * 86400
# These variables change what the tests check, so a run with one of them proves nothing about the tree.
SETTINGS = re.compile(r'TC_|CK_|[A-Z]+SAN_OPTIONS$|MALLOC_PERTURB_$|PYTHONOPTIMIZE$|(C|CPP|LD)FLAGS$'
                      r'|TERCET_(?!(CACHE|TEST_JOBS|RERUN|KEEP)$)')


def directory() -> Path:
    return Path(pass_cache.directory()).with_name('trees')


def git(*arguments: str, **environment: str) -> str:
    return subprocess.run(['git', *arguments], env={**os.environ, **environment}, stdin=subprocess.DEVNULL, capture_output=True,
                          text=True, errors='surrogateescape', check=True).stdout.rstrip('\n')


def working_tree() -> str | None:
    """The hash of the tree that a commit of all files would have, or None outside a git clone. The repository does not change."""
    with contextlib.suppress(OSError, subprocess.CalledProcessError), tempfile.TemporaryDirectory() as scratch:
        if not git('rev-parse', '--show-prefix'):
            objects = json.dumps(os.path.abspath(git('rev-parse', '--git-path', 'objects')), ensure_ascii=False)  # quoted as in C
            private = {'GIT_INDEX_FILE': scratch + '/index', 'GIT_OBJECT_DIRECTORY': scratch, 'GIT_ALTERNATE_OBJECT_DIRECTORIES': objects}
            git('read-tree', 'HEAD', **private)
            git('add', '--all', **private)
            return git('write-tree', **private)
    return None


def change_times() -> dict[str, int]:
    """Unlike the hash, these also reveal a change that has been reverted."""
    times = {}
    with contextlib.suppress(OSError, subprocess.CalledProcessError):
        for name in git('ls-files', '-z', '--cached', '--others', '--exclude-standard').split('\0'):
            with contextlib.suppress(OSError):
                times[name] = os.lstat(name).st_ctime_ns
    return times


class Record:
    def __init__(self, tree: str):
        self.path = directory() / tree
        self.expected: list[str] = []
        self.results: dict[str, dict[str, Any]] = {}
        self.ever_failed: set[str] = set()
        with contextlib.suppress(OSError):
            for line in self.path.read_text(encoding='utf-8', errors='replace').splitlines():
                with contextlib.suppress(ValueError, KeyError, TypeError):  # A crash can leave half a line.
                    self.apply(json.loads(line))

    def apply(self, entry: dict[str, Any]) -> None:
        if 'expected' in entry:
            self.expected = entry['expected']
            return
        if entry['verdict'] == 'failed':
            self.ever_failed.add(entry['test'])
        self.results[entry['test']] = entry

    def append(self, entries: list[dict[str, Any]]) -> None:
        self.path.parent.mkdir(parents=True, exist_ok=True)
        with open(self.path, 'a', encoding='utf-8') as f:
            f.write(''.join('\n' + json.dumps(entry) for entry in entries))
        for entry in entries:
            self.apply(entry)

    def passed(self, test: str) -> bool:
        return test in self.results and self.results[test]['verdict'] == 'passed'

    def is_complete(self) -> bool:
        return bool(self.expected) and all(map(self.passed, self.expected))

    def describe(self) -> str:
        missing = [test for test in self.expected if not self.passed(test)]
        if not self.expected:
            return f'The full tier has not been started on this tree; its record would be {self.path}.'
        if missing:
            return f'{len(missing)} of {len(self.expected)} tests have not passed on this tree, such as {", ".join(missing[:3])}.'
        text = f'All {len(self.expected)} tests have passed on the tree {self.path.name[:12]}.'
        return text + f' These passed only when they were repeated: {", ".join(sorted(self.ever_failed))}.' * bool(self.ever_failed)


class Recorder:
    """Adds results to the record of the working tree, but only once it has seen that no file changed while they were produced."""
    INTERVAL = 10

    def __init__(self) -> None:
        self.times = change_times()
        self.pending: list[dict[str, Any]] = []
        self.checked = time.monotonic()
        tree = working_tree()
        settings = sorted(filter(SETTINGS.match, os.environ))
        self.obstacle = 'this is not a git clone' if not tree else f'{settings[0]} is set' if settings else ''
        self.record = Record(tree or 'none')

    def add(self, entry: dict[str, Any]) -> None:
        self.pending.append(entry)
        if entry.get('verdict') != 'passed' or time.monotonic() > self.checked + self.INTERVAL:
            self.flush()

    def flush(self) -> None:
        if not self.obstacle and (times := change_times()) != self.times:
            self.obstacle = f'{min(times.items() ^ self.times.items())[0]} changed during the run'
        if not self.obstacle:
            try:
                self.record.append(self.pending)
            except OSError as error:
                self.obstacle = f'{self.record.path} cannot be written: {error.strerror}'
        self.pending, self.checked = [], time.monotonic()


def records() -> list[Path]:
    """All records, the oldest first."""
    return sorted((path for path in directory().glob('*') if re.fullmatch('[0-9a-f]{40,64}', path.name)), key=os.path.getmtime)


def measured_costs() -> dict[str, float]:
    """The CPU seconds of each test's latest pass on this machine, whatever the tree."""
    return {test: entry['cpu'] for path in records()[-20:] for test, entry in Record(path.name).results.items()
            if entry['verdict'] == 'passed' and entry.get('cpu')}


def delete_unused() -> None:
    with contextlib.suppress(OSError):
        for path in records():
            if path.stat().st_mtime < time.time() - UNUSED_SECONDS:
                path.unlink()


if __name__ == '__main__':  # record.py [TREE] succeeds only if the record of that tree, or of the working tree, is complete.
    record = Record(sys.argv[1] if sys.argv[1:] else working_tree() or 'none')
    print(record.describe())
    sys.exit(not record.is_complete())
