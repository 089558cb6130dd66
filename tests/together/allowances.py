# SPDX-License-Identifier: Apache-2.0
"""Every place where the test accepts less than a local filesystem would give, or avoids a situation, with the reason.

An allowance belongs here only if the kernel leaves no other way, or if it follows from a rule of the protocol. Anything else is a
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

ONE_VERSION = Allowance(
    what='A truncated file with several names has to leave its version under one of them, but the test does not say which.',
    reason='The kernel names the inode in a truncate, and not the link that was used. One version serves all names (PROTOCOL 16.6).')

DEFERRED_TRUNCATE = Allowance(
    what='Before it lists or empties the trash, the test calls stat on the truncated files that are still open on another mount.',
    reason='The writer defers a truncate to zero, so that a crash cannot leave an empty file (PROTOCOL 5.6). The previous version enters '
           'the trash when the writer closes the file or another client asks about it.')

LATE_VERSION = Allowance(
    what='If an open file is truncated, and another mount then restores a name of it, the previous version may be kept under that name.',
    reason='The truncate is deferred too, and the version is kept under a name that the file has when it is committed (PROTOCOL 16.6).')

NEWS_OF_FREE_SPACE = Allowance(
    what='After a full disk has been freed, the test waits until every client keeps previous versions again.',
    reason='On a nearly full cluster a truncate has to free its space (PROTOCOL 16.6). Clients learn from their keepalives that the '
           'shortage is over, so that a truncate needs no round trip.')

SIZE_AFTER_FAILED_FSYNC = Allowance(
    what='A file whose fsync has failed may count against a quota with the size that the failed write would have given it.',
    reason='The write was acknowledged, and any of its blocks may have been stored, so the file may have that size (PROTOCOL 3.6).')

RESERVATION_AFTER_FAILED_FSYNC = Allowance(
    what='While the disk is full and a server is down, moving a file whose fsync has failed into a quota may fail with EDQUOT.',
    reason='The file needs space for its reservation, which ends only when its size has been recovered (PROTOCOL 15.2, 3.6).')

UPGRADE_AFTER_FAILED_WRITE = Allowance(
    what='While the disk is full, the upgrade of a mount may be refused because written data could not be saved.',
    reason='An upgrade flushes the mount first. If that fails, the command says so, and the running daemon continues unchanged.')

FAILED_WRITE_REPLACES_NOTHING = Allowance(
    what='Renaming a file whose write has failed on a full disk may fail with ENOSPC.',
    reason='It could replace an intact file by one that has lost data (PROTOCOL 5.5).')

RESTORE_ACROSS_QUOTAS = Allowance(
    what='Restoring a hard link may fail with EXDEV if the file has a live name below a quota that is not above the restored name, and '
         'the restored name is below a quota that is not above the live one.',
    reason='A file is counted in one directory, and every quota above one of its names has to include it (PROTOCOL 15.4).')

QUOTA_IN_ROLLBACK = Allowance(
    what='A rollback that its dry run has accepted may stop short at a quota, if old and new content do not fit together and the old '
         'is open, has several names, is shared by many clones, is less public in S3 (PROTOCOL 16.9), or has to be moved into the quota.',
    reason='A rollback never deletes a file before its replacement is in place, and a quota counts a file until its last name and its '
           'last descriptor are gone (PROTOCOL 15.9). The dry run cannot know what other clients will have open.')

SMALL_REMAINDERS = Allowance(
    what='Up to 64 KiB of a file may be in no stripe, and as much again for each file with which it shares blocks.',
    reason='So little new data stays replicated, because a stripe would cost more than it saves (PROTOCOL 23.7).')

NO_HISTORY_ON_MOUNTS = Allowance(
    what='A restore of a tree that reports failure may delete a later file from a key that then had a file without a version, or '
         'that has lost all its versions since.',
    reason='A mount creates no history of its own, and such a key has none left, so only the directory has a trace (PROTOCOL 20.6).')

ONLY_THE_CTIME = Allowance(
    what='A restore to a time may fail if the key then had a file from a mount, whose attributes changed before it became a version.',
    reason='Only the ctime proves since when such a file has had its content, because any writer can set the mtime (PROTOCOL 20.6).')

AGE_OF_A_FILE = Allowance(
    what='A restore of a tree may report a key that has since been given an older file without a version, for example from the trash.',
    reason='Nothing says which key that file had in the meantime (PROTOCOL 20.6).')

OWNER_OF_A_VERSION = Allowance(
    what='A version that loses the permissions of its group and of others may become readable by its owner, whom a directory had kept out.',
    reason='The owner of a version may read and restore it from any directory of the bucket (PROTOCOL 20.6, 20.7).')

CLOCK_ESTIMATES = Allowance(
    what='The times to which the test restores a bucket are at least 60 ms after one change, and 100 ms before the next.',
    reason='A version is dated by the client\'s estimate of the cluster time, which it learns from keepalives (PROTOCOL 9.1).')

WITHHELD_FROM_GRANTS = Allowance(
    what='A grant may leave out restored content if that or its directory had been away before the grant was put, if it is in a snapshot '
         'that is older than the grant or of a public-read bucket, or if it has replaced such content. So it may an older file that is '
         'moved into such a directory, and the HTTP API\'s copy of a restored file. Putting the grant again ends that.',
    reason='The content may have been private, so the restore would publish it. An inode records all its absences as one interval '
           '(docs/internals/DISK_FORMAT.md, "Restoring S3 objects").')

OPENED_DIRECTORIES = Allowance(
    what='If the private directories on the path of a deleted file or a snapshot have changed since, a restore in place may refuse it, '
         'or close it to other users, and say so. It has to if one of the users could otherwise reach the file for the first time.',
    reason='The servers do not know who belongs to which group, and a rollback deletes files while their directories are closed '
           '(PROTOCOL 14.9).')

SHORT_LIVED = Allowance(
    what='The trash need not keep an empty file, or content that was rewritten, if that has existed for less than two seconds.',
    reason='Lock files and files that are rewritten in a loop would otherwise fill it (PROTOCOL 14.1, 16.6).')

TRASH_GIVES_WAY = Allowance(
    what='While the disk is nearly full, the trash may drop any entry, and a truncate need not leave a version.',
    reason='Users need the space more than the trash does (PROTOCOL 14.5, 16.6).')

UNCOMMITTED = Allowance(
    what='Usage, and the sizes in a listing of the trash, may lag. The test asks again, and they have to become exact without any help.',
    reason='They come from the state machine, which knows neither the size of a file under a write lease nor the operations under a '
           'delegation until the client commits them (PROTOCOL 11, 14.3).')

BACKGROUND_MIGRATION = Allowance(
    what='At the end of a seed, the test reads the nodes\' disks repeatedly, until all blocks are in stripes and the replicas are stubs.',
    reason='Encoders work in rounds in the background, and a stripe is stored before its replicas give up their bytes (PROTOCOL 23.7).')

UNCLEAN_FILE = Allowance(
    what='After a fault, locking a file that is being written may fail with "try again later".',
    reason='An unclean file cannot be locked, because reading it would take the write lease (PROTOCOL 21.1).')

DEEP_CLONES = Allowance(
    what='A clone may be refused if the data has been shared through 16 copies.',
    reason='That bounds the cost of a read (PROTOCOL 16.5).')

SLOW_ETAG = Allowance(
    what='A GetObject that has taken ten seconds may return an ETag that is not the MD5 of the upload.',
    reason='The gateway waits only that long for the comparison that confirms the ETag of a copied file (docs/reference/s3.md).')

CRASH_LOOP = Allowance(
    what='Before every fourth time that it kills the daemon of a mount, the test lets that daemon run for 0.15 seconds.',
    reason='The supervisor gives up on a daemon that keeps dying at its start, so that programs get an error instead of waiting '
           'forever (docs/internals/FUSE.md 7.1).')

RESERVED_IN_KIB = Allowance(
    what='A part of a multipart upload may be refused if it would leave less than 1 KiB of a quota for each part that was sent.',
    reason='Unfinished uploads are counted in KiB (docs/internals/DISK_FORMAT.md, "Reservations of unfinished uploads").')
