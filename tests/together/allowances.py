# SPDX-License-Identifier: Apache-2.0
"""Every place where the test accepts less than a local filesystem would give, or avoids a situation, with the reason.

An allowance belongs here only if the kernel leaves no other way, or if it follows from a deliberate design rule. Anything else is a
fault of the product. The code that grants one asks it, as in `if allowances.NAME.covers(condition)`, and a run prints how often each
was used.
"""
import dataclasses


@dataclasses.dataclass
class Allowance:
    what: str
    reason: str
    uses: int = 0

    def covers(self, condition=True):
        """Returns whether @condition holds, and counts that as a use."""
        self.uses += bool(condition)
        return bool(condition)


def listed():
    return {name: value for name, value in globals().items() if isinstance(value, Allowance)}


CACHED_SIZE = Allowance(
    what='On a descriptor that was open while another client changed the file, copy_file_range, sendfile and a page fault may find '
         'the old end of the file. They are repeated, and have to succeed without any other call.',
    reason='The kernel compares the offset with its cached size and returns without a request: see i_size_read() in '
           'generic_copy_file_checks(), filemap_splice_read() and filemap_fault(). The holder of a write lease does not announce '
           'each write, so the reading mount has to poll for the size (docs/internals/FUSE.md 3.6).')

TWO_REPLICAS_WITH_SPACE = Allowance(
    what='While the disk is full and a storage node is down, a write may block, and so may a call on a file with a failed write. The '
         'node is then started, and the call has to complete.',
    reason='A write needs two replicas with free space, and so does the rewrite that settles a failed one (PROTOCOL 3.6, 4.3). It fails '
           'only if full nodes rule that out. While the node that is down could still accept it, ENOSPC would discard data needlessly.')
