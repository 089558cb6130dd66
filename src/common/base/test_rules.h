/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Switches that turn single rules of PROTOCOL off, so that the simulation can show that it would notice. Only in
 * builds with -Dtest_rules=true; in all others TC_RULE(x) is the constant true and costs nothing.
 */
#pragma once

#include "common/base/base.h"

/* clang-format off */
#define TC_TEST_RULES(X) \
    X(WRITE_QUORUM, "4.3: a write is done at W acknowledgements (off: at one)") \
    X(READ_QUORUM, "4.4: a read asks R voters (off: one)") \
    X(WRITE_BACK, "4.4: a version not known on W is written back (off: never)") \
    X(NEWER_WINS, "4.3: a replica keeps the newer version (off: the later to come)") \
    X(DURABLE_ACK, "4.2: a replica acknowledges what is durable (off: what it received)") \
    X(FENCING, "4.6: dead sessions are refused (off: served)") \
    X(HORIZON, "5.1: bytes behind a horizon entry read zero (off: as stored)") \
    X(RECALL_FLUSH, "3.5: a recall is acknowledged after the flush (off: before)") \
    X(FSYNC_DATA, "4.5: fsync waits for the blocks (off: returns at once)") \
    X(EXACTLY_ONCE, "2.1: the reply of a retried mutation is kept (off: applied again)") \
    X(EVERYWHERE, "3.6: a block of an unclean inode is shown without a rewrite only if all voters have it (off: a quorum)") \
    X(MASK_UNCLEAN, "3.6: a read of an unclean inode writes what it found (off: plain)") \
    X(EXPIRY, "2.3: a client without keepalives suspends itself (off: goes on)") \
    X(SHED, "6.5: a newcomer drops what it has of a former time (off: keeps it)") \
    X(VERIFY_STAYING, "6.12: before a live member leaves, a node that copies reads what it already has (off: it trusts its index)") \
    X(RETIRE, "6.12: a former replica goes only after the members have verified theirs (off: on the word of the map)") \
    X(DRAINED_EMPTY, "6.12: a node is drained when it has retired its replicas (off: when no group names it)") \
    X(BACKUP_READ_BACK, "17.2: a backup is read back before it supersedes an older one (off: it is only synced)") \
    X(NEXT_QUORUM, "4.3: in a transition W of C2 too acknowledge (off: W of C1 alone)") \
    X(NEWCOMER_READY, "6.3: C2 stands when newcomers are complete (off: at once)") \
    X(PG_EPOCH, "4.6: requests below the epoch of the group are refused (off: served)") \
    X(JOIN_EPOCH, "6.3: completeness is of this very epoch (off: of an earlier one too)") \
    X(FATE, "2.2: a client that was expired asks what became of its requests (off: repeats them)") \
    X(DAMAGE, "1.5: a bad record before the synced mark is damage (off: a torn tail)") \
    X(LEADER_TTL, "2.4: the leader waits 1.1 TTL (off: 0.9)") \
    X(TTL_ANEW, "2.4: a new leader gives everybody a whole TTL (off: it counts as silent)") \
    X(CHANGE, "2.5: attributes of an older change never replace newer ones (off: the later to come)") \
    X(FORGOTTEN_CHANGE, "2.5: a lookup or listing is repeated if an inode that changed meanwhile was evicted (off: it is believed)") \
    X(OWN_CHANGE, "2.5: nothing older than the own last mutation is cached (off: it is)") \
    X(CACHING_RIGHT, "3.1: S is used while the caching right runs (off: while the session lives)") \
    X(GENERATION, "3.1: a client caches under its own generation alone (off: under any)") \
    X(REAP_GRANT, "3.1: nothing is granted on what is being reaped (off: it is)") \
    X(GRANT_ID, "3.2: a grant that was recalled is ignored when it comes (off: taken)") \
    X(RECALL_COUNTER, "3.2: no answer older than the highest recall acknowledged is cached (off: it is)") \
    X(ACK_NUMBER, "3.2: an acknowledgement counts for its recall alone (off: for any of that inode)") \
    X(BARRIER, "4.6: a store with a map below the barrier fetches it first (off: answers)") \
    X(RECALL_LIMIT, "3.4: a recall without progress expires the holder (off: it waits)") \
    X(COMMIT_GRANT, "3.5: a commit of an X that has ended is refused (off: of the session's next X it is taken)") \
    X(RECOVERED_EPOCH, "3.6: a recovered size counts for the ended epoch alone (off: for any)") \
    X(RECONCILED_EPOCH, "3.6: the mark stays if an epoch was added meanwhile (off: it goes)") \
    X(RECONCILE_ALL, "3.6: reconciliation is with every voter (off: with those that answer)") \
    X(SIZE_PAIR, "4.7: a store keeps the size of the highest version (off: the last to come)") \
    X(ZERO_TAIL, "4.8: what is sent past the size is zero (off: as it lies)") \
    X(UNKNOWN, "4.9: a block that cannot be read is not absent (off: it counts as none)") \
    X(CORRUPT_VOTES, "4.9: a corrupt block is a vote for its version (off: a read does not count it)") \
    X(KEEP_VERSION, "4.9: a corrupt block's version is forgotten only if a quorum shows it unacknowledged (off: once no writer is left)") \
    X(LOST_FAILS, "4.13: a read of a lost block fails (off: it waits)") \
    X(AROUND_LOST, "4.13: rebuilds, comparisons and reconciliation finish around a lost block (off: they fail)") \
    X(REPLACE_UNKNOWN, "4.13: the lease holder may overwrite a block whose version is lost (off: nodes refuse that)") \
    X(TRIM_EPOCH, "5.3: a trim removes blocks of lower epochs only (off: all behind the size)") \
    X(GC_ALL, "5.4: a gc entry stays until every voter confirmed (off: until one did)") \
    X(START_COUNTER, "6.1: a store that comes with a lower start counter is a newcomer (off: taken as it is)") \
    X(MAP_DURABLE, "6.2: a map is durable before anything is answered under it (off: at once)") \
    X(BACKFILL_QUORUM, "6.3: a newcomer copies from a quorum of C1 (off: from one)") \
    X(CLEAN, "7: clean is claimed when all voters acknowledged (off: whenever W did)") \
    X(OLDEST_EPOCH, "3.6: the mark of an unclean inode is of the oldest epoch (off: the newest)") \
    X(HORIZON_COVER, "5.1: an entry goes when a later one covers it (off: an earlier does)") \
    X(QUEUES_AT_ONCE, "3.4: a request takes the queues of all its inodes at once (off: goes when first in one)") \
    X(HOLDER_PASSES, "3.4: what the holder of X says of its inode passes the queue (off: waits in it)") \
    X(HANDOFF_RELEASE, "3.12: a grant follows only a commit that leaves no read lease (off: a downgrade too)") \
    X(LOOK_PASSES, "3.4: attributes are answered past what waits for a recall (off: behind it)") \
    X(EPOCH_AGAIN, "3.7: X granted once more to its session has a new epoch (off: the same)") \
    X(SLEEP, "2.7: a silent session goes on, and X that others need are taken from it (off: it ends)") \
    X(TAKING_SILENCE, "2.8: nothing is answered to a session that something is being taken from (off: it is)") \
    X(RIGHT_TO_X, "2.9: X is used for no longer than S (off: as long as the session)") \
    X(TOLD, "2.9: who is heard again uses no X before it knows what was taken (off: does)") \
    X(WRITTEN_SINCE, "3.8: X is granted for data of before only if nobody wrote since (off: always)") \
    X(READERS_WRITE_NOT, "3.8: who took X and wrote nothing does not count (off: does)") \
    X(RECOVERY_WRITES_NOT, "3.8: nor does a recovery that finds nothing written (off: does)") \
    X(REPAIR_EPOCH, "6.4: what mends a block is refused below the PG's epoch (off: taken)") \
    X(ZERO_VERSION, "5.2: a zero mark is a version like any other (off: as if nothing was written)") \
    X(MAP_QUIET, "6.7: that a store is up or down raises no map epoch (off: it does)") \
    X(CLEAN_INTACT, "7: one voter's answer is enough only from an intact index (off: any answer)") \
    X(CLEAN_READ, "7: one voter's answer is enough for a clean file alone (off: for any)") \
    X(SEQ_ANEW, "4.1: a changed block has a new version (off: that of the one before)") \
    X(SYNC_VALID, "4.5: fsync succeeds only in a session that is valid afterwards (off: in any)") \
    X(REACH, "4.7: no block bears a size above the committed reach (off: it does)") \
    X(REACH_FIRST, "15.2: a write past the reach waits for more (off: only its blocks do)") \
    X(TRUNCATE_ALONE, "4.8: no block is sent while a truncate is under way (off: it is)") \
    X(ASK_NEXT, "2.6: what is not answered goes to the next member, too (off: to the same)") \
    X(COMPARE, "6.6: voters compare what they have (off: never)") \
    X(SLOTS, "3.4: what a recall needs has slots of its own (off: those of all)") \
    X(STORE_NAMED, "6.1: a store refuses what is meant for another (off: answers)") \
    X(END_OF_X, "3.5: X may be over when its end was sent (off: when that is answered)") \
    X(SAVED_BESIDE, "1.1: a leader writes while the followers do (off: before them)") \
    X(LEASE_MARGIN, "1.3: a lease lasts 0.8 of the election timeout (off: 1.2)") \
    X(TIMEOUT_NOW_AT, "1.4: TimeoutNow is for one log position (off: for any)") \
    X(FILLED, "1.5: a new incarnation votes again when it is filled (off: at once)") \
    X(CONFIG_AT_APPEND, "1.6: a configuration counts from its append (off: from its commit)") \
    X(PROMOTE_LAG, "1.6: who is promoted has nearly caught up (off: whoever answers)") \
    X(PROMOTE_KNOWS, "1.6: who is promoted has the configuration that names it (off: perhaps not)") \
    X(CHANGE_QUORUM, "1.6: a change is refused when those that answer are no majority after it (off: made)") \
    X(LEADER_LEAVES, "1.6: a leader that is removed hands over (off: stays)") \
    X(LEFT_OUT_ASKS, "1.6: who is left out asks for votes until that is committed (off: does not)") \
    X(LEFT_OUT_NO_VOTE, "1.6: who is left out does not count its own vote (off: does)") \
    X(LOG_LIMIT_LEADER, "1.7: a leader with too much log refuses proposals (off: takes them)") \
    X(LOG_LIMIT_FOLLOWER, "1.7: a follower with too much log takes no entries (off: takes them)") \
    X(FILL_HALF, "1.7: who is being filled holds back half of the log at most (off: all of it)") \
    X(SNAPSHOT_GOES_ON, "1.7: a piece that the follower has is not sent again (off: all anew)") \
    X(SNAPSHOT_SELDOM, "1.7: a snapshot that is refused is offered ever more seldom (off: as often)") \
    X(SNAPSHOT_READ_AGAIN, "1.7: a snapshot that was refused is read again first (off: offered again)") \
    X(READ_OWN_TERM, "1.8: ReadIndex needs an entry of the leader's own term (off: none)") \
    X(READ_APPLIED, "1.8: ReadIndex is answered when the index is applied (off: at once)") \
    X(ANYWHERE_X, "1.8: attributes that a mount holds X on are the leader's to give (off: anybody's)") \
    X(ANYWHERE_GRANT, "1.8: a request that may be given a grant is never answered without lease (off: it is)") \
    X(IDS_ONCE, "2.1: inode numbers are never used again (off: free ones are)") \
    X(REPLIES_STAY, "2.2: the replies of an ended session stay for an hour (off: a minute)") \
    X(LOSS_FAILS, "2.3: a descriptor that had dirty data stays failed (off: one error)") \
    X(CONFLICT_EXPIRY, "2.4: a silent session is expired when something conflicts (off: after 7 days)") \
    X(IDLE_EXPIRY, "2.4: a session silent for 7 days is expired (off: never)") \
    X(EXPIRING_SILENCE, "2.4: nothing is answered to a session whose expiry is proposed (off: it is)") \
    X(RIGHT_FROM_SEND, "3.1: the caching right runs from the sending of a keepalive (off: from the answer)") \
    X(NEXT_GENERATION, "3.1: a leader that goes on begins the next generation (off: the same goes on)") \
    X(LATE_GENERATION, "3.1: so does one that no list came to in time (off: it may come late)") \
    X(LIST_ALL, "3.1: a list is complete: what is not in it is not held (off: it is)") \
    X(FIRST_LIST, "3.1: S is asserted on the first list to a new leader alone (off: on any)") \
    X(LIST_REFUSED, "3.1: an S that cannot be taken ends the generation (off: is taken)") \
    X(LIST_RIGHT, "3.1: the right counts from the list on (off: from the next keepalive)") \
    X(UNLISTED_NO_S, "3.1: no S to a session that has not listed (off: granted)") \
    X(ONE_HOLDER, "3.1: X has one holder (off: the last to ask)") \
    X(S_BESIDE_X, "3.1: no S beside the X of another (off: granted)") \
    X(X_DIRECTORY, "3.1: X that is asked for is of a regular file (off: of anything)") \
    X(O_STAYS, "3.1: what ends S or X leaves O while the inode is open (off: nothing)") \
    X(REAP_LISTED, "3.1: a new leader reaps nothing before all have listed (off: at once)") \
    X(RECALL_ANY_ID, "3.2: a recall acts on whatever is held (off: on the id it names)") \
    X(BETWEEN, "3.2: between recall and application nothing is given to cache (off: it is)") \
    X(PROGRESS, "3.4: commits and flights that land are progress of a recall (off: they are not)") \
    X(ORPHAN_ASKED, "3.4: who holds a removed inode is asked whether it needs it (off: never)") \
    X(X_IDLE, "3.5: X idle for a second is given back unasked (off: kept)") \
    X(UNCLEAN_FENCES, "3.6: an unclean end fences the writer (off: it goes on)") \
    X(MARK_STAYS, "3.6: only reconciliation removes the mark (off: a clean end of X, too)") \
    X(RECOVER_MAX, "3.6: the size is the larger of committed and recorded (off: the recorded)") \
    X(RECOVER_HORIZON, "3.6: a recovered size leaves a horizon entry (off: none)") \
    X(CLASH, "4.1: equal versions with different sums are refused (off: taken for equal)") \
    X(NEWER_SEQ_ACK, "4.3: a newer seq of the epoch is an acknowledgement (off: a failure)") \
    X(HIGHER_EPOCH, "4.3: a higher epoch fails the write (off: acknowledges it)") \
    X(LAGGARD, "4.4: a laggard is mended in the background (off: left)") \
    X(KNOWN_EXACT, "4.4: one answer is enough if it bears exactly the known version (off: any)") \
    X(SIZE_AFTER_BLOCKS, "4.7: a size is committed after its blocks are durable (off: before)") \
    X(BLOCK_BEARS, "4.7: a block bears the size as of its version (off: the committed one)") \
    X(COMMIT_REACH, "4.7: no size above the reach is committed (off: it is)") \
    X(EPOCH_AFTER, "4.8: blocks after a truncate bear the new epoch (off: the one before)") \
    X(TRUNCATE_AWAITS, "4.8: a truncate waits for what is in flight (off: does not)") \
    X(INDEX_SALVAGE, "4.15: a corrupt index is salvaged (off: all of the node's files are quarantined)") \
    X(INDEX_GAP, "4.15: a chunk without a row is unknown where rows were lost (off: it is absent)") \
    X(QUARANTINE_ASKS, "4.15: files are quarantined only with the leader's consent (off: at once)") \
    X(ALIVE_WAITS, "4.9: a block whose version is lost waits for the end of X and of the mark (off: does not)") \
    X(HORIZON_MAX16, "5.1: 16 entries at most (off: a truncate adds one more)") \
    X(GONE, "5.4: a chunk whose inode is gone is not copied (off: it is)") \
    X(GONE_UNKNOWN, "5.4: what the leader does not know is kept (off: goes)") \
    X(GONE_REFUSED, "5.4: what comes for a removed inode is refused (off: taken)") \
    X(READ_ERROR_PASSES, "4.14: a block that fails its checksum keeps its bytes, and is read again (off: they are given up)") \
    X(HOLES_FREED, "5.9: the unused blocks of a chunk file are given back (off: only whole files are)") \
    X(REPLACE_SAVED, "5.5: what takes a file's place is written out before (off: when its time comes)") \
    X(REMOVED_READ, "5.7: what a removed file's other readers have not seen is written out (off: dropped)") \
    X(CUT_HELD, "5.6: what is cut to nothing is there until what follows leaves (off: gone at once)") \
    X(CUT_FIRST, "5.6: blocks written behind a cut leave after it (off: before)") \
    X(MOVE_EPOCH, "6.3: a transition names the epoch it starts from (off: any will do)") \
    X(BOTH_QUORUMS, "6.9: a write needs each set's own write quorum (off: that of C1 in both)") \
    X(OWN_POSITION, "23.3: a holder keeps its position in a transition (off: it may take another)") \
    X(ADOPT_TABLES, "23.6: a restore takes classes and layouts from the nodes' map (off: it keeps its own)") \
    X(SETTLED, "23.7: a version is first striped when a write quorum of each set has it (off: when any replica has)") \
    X(STRIPE_VERIFY, "23.7: new and rebuilt fragments are checked before they are stored (off: they are not)") \
    X(FRAGMENT_DURABLE, "23.7: a holder acknowledges a fragment after the sync (off: before)") \
    X(ALL_FRAGMENTS, "23.7: a stripe is complete when all its holders have confirmed it (off: when k have)") \
    X(HOLDER_EPOCH, "23.7: a holder answers only under the epoch of the request (off: under any)") \
    X(READ_FIRST, "23.7: a fragment is confirmed by reading it (off: by its row)") \
    X(SAME_VERSION, "23.7: SEAL changes only blocks whose version is in the stripe (off: whatever version they have)") \
    X(STUB_STAYS, "23.7: a failed fetch of a stub's bytes changes no row (off: the block counts as corrupt)") \
    X(COMPLETE_COPY, "23.8: a new holder lists k members and copies every stripe (off: it skips what it cannot get)") \
    X(ROW_STAYS, "23.8: a new holder records a placeholder for a fragment that it cannot rebuild (off: nothing)") \
    X(HOLDER_GAP, "23.8: a holder that may lack rows says so, and lists the others (off: it does neither)") \
    X(POSITION_KEY, "23.8: a fragment counts only at its own position (off: at any)") \
    X(MOVE_FIRST, "23.8: a former holder waits until the group is stable without it (off: it deletes as soon as it is leaving)") \
    X(SPREAD_FIRST, "6.14: a former holder or replica waits while its group survives less than promised (off: it does not)") \
    X(MOVES_KEEP_PROMISE, "6.14: no move makes a group survive less than promised (off: the least crowded node takes it)") \
    X(DRAINS_KEEP_PROMISE, "6.14: a drain that lowers a promise needs a confirmation (off: enough nodes suffice)") \
    X(STRIPES_KEEP_PROMISE, "6.14: a stripe replaces other copies only if it survives what is promised (off: if it is complete)") \
    X(SPILL_REPLICAS, "23.16: replicas use all kinds of disk while a class cannot take their data (off: writes fail)") \
    X(ASK_SUCCESSOR, "23.8: a former holder deletes a fragment when its successor has confirmed it (off: without asking)") \
    X(EVERY_BLOCK, "23.9: a stripe is dropped when all its blocks are replaced or dead (off: when one is)") \
    X(REPLACE_FIRST, "23.9: only a complete stripe replaces a block (off: a planned one does)") \
    X(HIGHER_WINS, "23.9: only a stripe with a higher ID replaces a block (off: one in the target layout does)") \
    X(ALL_REPLICAS, "23.9: a version is dead when all replicas give the same other answer (off: when one does)") \
    X(OWN_GENERATION, "23.9: replicas are asked about a version's own generation (off: about the newest)") \
    X(STABLE_GROUP, "23.9: no version is found dead in a transition (off: the answers of C1 suffice)") \
    X(LIST_FIRST, "23.9: stripes are listed before the replicas are asked (off: afterwards)") \
    X(DEAD_INODE, "23.9: only the trim of a dead inode that no snapshot sees deletes fragments (off: every trim does)") \
    X(MAP_FIRST, "23.10: a holder persists the map of a request before it acts (off: any map will do)") \
    X(STRIPE_PAUSE, "23.10: no fragment of a live inode is deleted in a pause (off: the pause is ignored)") \
    X(PAUSE_FENCE, "23.10: deletions that were decided before the last pause are refused (off: only during it)") \
    X(RESUME_ALL, "23.10: a pause ends after the former holders have handed over their fragments (off: at once)") \
    X(STAYS_EMPTY, "23.10: a closed layout accepts no new stripe (off: it does)") \
    X(ALL_EMPTY, "23.10: a layout is reported empty only without rows and gaps (off: as soon as it is closed)") \
    X(EVERYONE_COPIES, "6.9: when the quorums change, every member of C2 copies (off: only new replicas)") \
    X(FRESH_REPLIES, "6.9: replies to a read do not count under other quorums (off: they do)") \
    X(FRESH_SIZES, "6.9: size recovery asks again for a group that has changed (off: earlier replies count)") \
    X(ADOPT_QUORUMS, "6.9: a restore takes N, W and R from the nodes' map (off: keeps its own)") \
    X(EXPIRY_EVIDENCE, "6.13: retained data expires early only for users' writes (off: whenever a node is nearly full)") \
    X(COPIES_SPARE_RETAINED, "6.13: the cluster's own copies stop before they cost retained data (off: at 5% of free space)") \
    X(LOG_SPACE, "17.9: backups and the shipped log have space of their own (off: a nearly full node refuses them)") \
    X(NARROW, "6.11: a group leaves out a node that is down, so that a file can be reconciled (off: the file waits)") \
    X(NARROW_COPIES, "6.11: the nodes that remain in a narrowed group copy first (off: they do not)") \
    X(MISSED_EPOCH, "6.5: who missed an epoch forgets a newcomer's acknowledgements (off: counts them)") \
    X(CLEAN_BEFORE, "7: clean is claimed of an X granted on a clean inode (off: of any)") \
    X(STREAM_ONCE, "11.2: a batch is applied once, and in order (off: as it comes)") \
    X(STREAM_REST, "11.2: behind an operation that cannot be applied none is (off: the others are)") \
    X(LOSS_ALONE, "11.4: a request that follows a lost operation and deletes nothing is sent again (off: it fails)") \
    X(RESEND, "11.9: an operation whose lease was revoked is applied unless it was contradicted (off: it is lost)") \
    X(CONTRADICTED, "11.9: the changes of other clients contradict a resent operation (off: they are not recorded)") \
    X(RESEND_LEASE, "11.9: a file's write lease is reacquired before its operations are resent (off: afterwards)") \
    X(RESEND_RECALL, "11.9: read leases are recalled before a resent operation is applied (off: they stay)") \
    X(LOSS_DEPENDENTS, "11.9: a loss takes dependent operations and later deletions with it (off: they are resent)") \
    X(STREAM_AFTER, "11.4: a request is applied behind what its stream had answered before (off: at once)") \
    X(D_RECALL, "11.6: who looks into a directory waits until nobody else holds it (off: sees what is committed)") \
    X(D_LATE, "11.7: a reference known from a list alone spares nobody that wait (off: it does)") \
    X(ANYWHERE_D, "11.6: what is in a directory that somebody holds is the leader's to tell (off: anybody's)") \
    X(D_STOP, "11.5: nothing is changed locally in a directory whose D is to end (off: until its end is sent)") \
    X(D_ASKED, "11.4: nor while the leader is asked to change it (off: it is)") \
    X(MADE_FIRST, "11.10: only small synced files send blocks before their create is applied (off: at once)") \
    X(FSYNC_LOG, "11.14: fsync waits for all earlier metadata operations (off: for those on its file)") \
    X(FSYNC_NAMES, "11.14: fsync waits for the names of the file (off: for its data)") \
    X(D_PAUSE, "11.1: a directory that was asked back is not given to anybody for a while (off: at once)") \
    X(SOLE, "11.7: what others refer to is not called sole (off: it is)") \
    X(SOLE_LISTED, "11.8: a new leader calls nothing sole before all have listed (off: it does)") \
    X(PLAINTEXT, "12.3: who has shown no key is let in as the cluster's state says (off: always)") \
    X(KEY_ENDS_SESSIONS, "12.4: the sessions of a revoked key end with it (off: go on)") \
    X(KEYS_OWN, "12.4: a session is answered to the key that it belongs to (off: to any)") \
    X(REVOKED, "12.3: a revoked key opens nothing (off: what it did)") \
    X(RIGHTS, "12.3: a key does what it may, and nothing else (off: all)") \
    X(SHARE_NAMED, "12.5: with a key for one directory only what is in it is named (off: anything)") \
    X(SHARE_MADE, "12.5: what is made in a directory is of its share (off: of none)") \
    X(SHARE_BORDER, "12.5: names do not go from one share to another (off: they do)") \
    X(LOCKS_RECALL, "9.2: L is recalled before a lock of another session is set (off: set at once)") \
    X(LOCKS_REGISTER, "9.2: the end of L says what is locked (off: nothing)") \
    X(LOCKS_EXPIRE, "9.3: the locks of a dead session are nobody's (off: they stay)") \
    X(LOCK_TAKEN, "9.3: data buffered under a lock that another client has taken is discarded (off: flushed)") \
    X(FENCE_MOUNT, "9.8: a client that has fenced itself sends no more changes (off: it does)") \
    X(EVICT_SUCCESSORS, "2.11: an eviction covers the client's later sessions (off: only the one named)") \
    X(EVICT_REFUSES, "2.11: the leader refuses the changes of an evicted client (off: only the client does)") \
    X(EVICT_WINDOW, "2.11: an evicted session ends after its caching window (off: at once)") \
    X(EVICT_NODES, "2.11: an eviction waits for every replica of the unclean files (off: for none)") \
    X(OWNER_REFUSES, "22.2: the state machine refuses the changes of a former owner (off: applies them)") \
    X(OWNER_LEASES, "22.3: a claim waits until the former owner's write leases have ended (off: they stay)") \
    X(OWNER_FORGETS, "22.3: a former owner fails its open files before it claims again (off: they work again)") \
    X(FENCED_DRAIN, "4.6: recovery and eviction wait for fenced writes that are queued for a disk (off: they do not)") \
    X(LOCKS_WAIT, "9.2: from building the end of L to its answer lock calls wait (off: go on)") \
    X(LOCKS_SAVE, "9.2: what an exclusive lock guarded is on W before another mount has the lock (off: later)") \
    X(ERROR_UNHEARD, "4.5: a loss that nobody was told is told to who opens the file later (off: if none had it open)") \
    X(RECALL, "3.1: changes and grants of X wait for recalls (off: nothing is recalled)") \
    X(COPY_MODIFIED, "1.13: every modified file is copied to lost+found (off: only one whose size has changed)") \
    X(CLEAN_COMPARED, "7: a restored clean mark counts once the comparison has confirmed it (off: at once and for good)") \
    X(JOURNAL_JUDGED, "1.14: an outdated journal is renamed after a restore (off: every journal stays as it was restored)") \
    X(JOURNAL_WITHHELD, "1.14: clients wait for the verdict on a journal (off: they find it at once)") \
    X(LEASE_READ, "1.3: reads only inside the leader lease (off: whenever it leads)") \
    X(GRACE, "3.3: a new leader waits for re-assertions (off: goes on at once)") \
    X(ASK_HOLDER, "3.5: attributes under another's X are asked from the holder (off: as committed)") \
    X(SIZE_RECOVERY, "3.6: operations wait until the size is recovered (off: go on)") \
    X(REAP_REFS, "3.1: an open inode is not reaped (off: it is)") \
    X(CLOCK, "9.1: times in the log never fall (off: as the clock says)") \
    X(EXPIRY_HORIZON, "9.9: retentions end by the expiry horizon (off: by the cluster time)") \
    X(CLOCK_RESET, "9.9: entries that follow a reset carry the new time (off: the old one, until it is applied)") \
    X(FSM_CLOCK, "9.1: nor when a leader proposes an earlier one (off: taken as it is)") \
    X(WATERMARK, "2.1: at or below the watermark a request is ignored (off: applied)") \
    X(FSM_ONCE, "2.1: a request is applied once (off: as often as it comes)") \
    X(EPOCH, "3.1: a grant of X increments the epoch (off: the same goes on)") \
    X(DEAD_SESSIONS, "2.4: an ended session is named in the map (off: it is not)") \
    X(HORIZON_ENTRY, "5.1: a truncate leaves a horizon entry (off: none)") \
    X(OLDER_KEPT, "13.2: a store keeps the newest version of each generation (off: the newest of all)") \
    X(ALL_GENERATIONS, "13.3: copying and comparing take every generation (off: the newest versions alone)") \
    X(WHEREVER, "13.4: of a generation the newest of a store counts as what was replaced there (off: only that)") \
    X(KEPT_SEEN, "13.5: a trim leaves what a snapshot sees (off: takes it)") \
    X(LATE_TRIM, "13.6: a trim takes nothing that a later generation replaced (off: it does)") \
    X(LENT_FIRST, "13.8: an older block has its own place before its bytes are overwritten (off: after)") \
    X(GUARD, "9.7: the leader evaluates the permission guard of an operation (off: it ignores it)") \
    X(GUARD_QUEUED, "9.7: a guarded operation waits for a change of the owner that is in the log (off: it does not)") \
    X(EXPECT, "9.6: the state machine evaluates the condition of a rename or unlink (off: it ignores it)") \
    X(EXPECT_HELD, "9.6: the state machine refuses a conditional entry while a write lease exists (off: it applies it)") \
    X(EXPECT_RECALL, "9.6: the leader recalls write leases before a conditional entry (off: it does not)") \
    X(EXPECT_LEADER, "9.6: below the feature level the leader evaluates the condition (off: nobody does)") \
    X(STATE_CLOSES, "16.1: what is written after a state was kept is of the next generation (off: of the same)") \
    X(BASE_OVER, "16.2: what a clone had before lies under its base (off: over it)") \
    X(STATE_KEPT, "16.4: a trim names the states that clones have (off: only those of snapshots)") \
    X(STATE_LATE, "16.4: a trim bears no higher generation than its file has (off: that of the cluster)") \
    X(STATE_ROWS, "16.4: a row that is kept for a snapshot holds its base (off: it does not)")
/* clang-format on */

enum tc_test_rule {
#define X(name, text) TC_RULE_##name,
    TC_TEST_RULES(X)
#undef X
    TC_RULE_COUNT,
    TC_RULE_WORDS = (TC_RULE_COUNT + 63) / 64
};

#ifdef TC_TEST_RULES_BUILD
extern uint64_t tc_test_rules_off[TC_RULE_WORDS]; /* bit (rule % 64) of word (rule / 64) */
#define TC_RULE(name) (!(tc_test_rules_off[TC_RULE_##name / 64] >> TC_RULE_##name % 64 & 1))
#else
#define TC_RULE(name) true
#endif

/*
 * Turn rules off, beside those that the environment variable TERCET_RULES_OFF (names, comma separated) turns off in the
 * whole program; nothing in a build without them. TERCET_RAFT_RULES_OFF does the same to the rules of the Raft core, whose
 * tests run members with different rules side by side (raft.h), as a mask. `sim --list-rules` says names and masks.
 */
void tc_test_rules_set(const uint64_t off[TC_RULE_WORDS]);

#ifdef TC_TEST_RULES_BUILD
/*
 * Whether the sync at this place is to be left out: its name, "FILE:FUNCTION:EXPRESSION", is that in the environment
 * variable TERCET_SYNC_OFF. Names of places reached are appended once to the file TERCET_SYNC_LOG.
 */
bool tc_sync_off(const char *file, const char *function, const char *expression);
/* The number in environment variable @name, or @normal: sizes and times that make rare events frequent. */
uint64_t tc_test_value(const char *name, uint64_t normal);
#else
static inline uint64_t tc_test_value(const char *name TC_UNUSED, uint64_t normal)
{
    return normal;
}
#endif
