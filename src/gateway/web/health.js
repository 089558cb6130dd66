// Derives from the cluster's status document what it means for the user's data: the headline, the badge in the header and the state of
// replication. These functions make no requests and keep no state.
import {joined, percent, plural, timestamp} from './format.js';

// The leader's own status document, or undefined if there is no leader.
/** @param {Status} [status] */
export const leaderOf = status => status?.members.find(m => m.answers && m.status.id === status.leader)?.status;
/** @param {Leader} [leader] */
export const nodesOf = leader => (leader?.stores || []).filter(s => s.state !== 'replaced');

/** @param {number} n @param {string} what @param {string} how */
const are = (n, what, how) => `${plural(n, what)} ${n === 1 ? 'is' : 'are'} ${how}`;
/** @param {number} n @param {string} what */
const areDown = (n, what) => n > 0 && are(n, what, 'down');
/** @param {StorageNode} s */
const replicasOn = s => s.pgs - (s.holder_groups ?? 0);
/** @param {Leader} leader */
const holdersDown = leader => nodesOf(leader).filter(s => s.state !== 'up' && replicasOn(s) > 0);

// The number of placement groups that lack a replica. The leader counts those being rebuilt as moving rather than as degraded.
/** @param {Leader} leader */
const shortOfReplicas = leader => Math.max(leader.pgs.degraded, ...holdersDown(leader).map(replicasOn));
/** @param {Leader} leader */
const nodesBehind = leader => nodesOf(leader).filter(s => s.state === 'up' && s.behind > 0 && s.lagging !== 0).length;
/** @param {Leader} leader */
const shortOfFragments = leader => leader.holder_groups?.degraded || nodesOf(leader).some(s => s.state !== 'up' && s.holder_groups) ||
  leader.protection?.problems.some(p => p.code === 'node_lacks_fragments');

// Returns [kind, value, explanation] for the replication of the data that is worst off.
/** @param {Leader} leader @returns {Figure} */
export function replication(leader) {
  const {pgs, n, w, r} = leader, lacking = shortOfReplicas(leader), behind = nodesBehind(leader);
  if (!pgs?.total) return ['error', 'Data unavailable', 'Waiting for storage nodes to register'];
  if (pgs.unavailable) return ['error', 'Data unavailable', pgs.unavailable === pgs.total ? 'Too few replicas are online'
    : `${percent(pgs.unavailable / pgs.total)} of the data has too few replicas online`];
  if (leader.holder_groups?.unavailable || leader.unreadable_spans)
    return ['error', 'Data unavailable', 'Some stripes have too few fragments'];
  if (lacking) return ['warning', `${Math.max(w, r, n - Math.max(1, holdersDown(leader).length))} of ${n} replicas`,
    `Affects ${lacking === pgs.total ? 'all' : `${percent(lacking / pgs.total)} of the`} data${pgs.moving ? '; rebuilding' : ''}`];
  if (shortOfFragments(leader)) return ['warning', 'Degraded', 'Some stripes lack a fragment'];
  if (behind) return ['warning', 'Recovering', are(behind, 'storage node', 'catching up')];
  return ['', `${n} of ${plural(n, 'replica')}`, pgs.moving ? 'Rebalancing is in progress'
    : leader.classes ? 'Striped data has all its fragments' : 'All data is fully replicated'];
}

/** @param {string} cause @param {string} detail @param {Health} [more] @returns {Health} */
const unavailable = (cause, detail, more) => ({kind: 'error', badge: 'Unavailable', title: `Data unavailable: ${cause}`, detail, ...more});

/** @param {Status} status */
function withoutLeader({members}) {
  const up = members.flatMap(m => m.answers ? m : []), group = up.find(m => m.status.group)?.status.group;
  const voters = group ? group.filter(m => !m.learner) : members, quorum = Math.floor(voters.length / 2) + 1;
  const voting = up.filter(m => voters.some(v => v.id === m.id)).length, more = {noMetadata: true};
  if (up.length && up.every(m => m.status.formatted === false))
    return unavailable('the cluster is not formatted', 'Files can be stored once it has been formatted.', more);
  if (voting >= quorum)
    return unavailable('the metadata cluster has no leader', 'Files cannot be listed, read or written until a leader is elected.', more);
  return unavailable('the metadata cluster has no quorum', 'Files cannot be listed, read or written. ' +
    `${voting} of ${plural(voters.length, 'metadata server')} ${voting === 1 ? 'is' : 'are'} up, and a quorum needs ${quorum}.`, more);
}

/** @param {Status} status @param {Leader} leader @returns {Health} */
function withLeader(status, leader) {
  const {pgs} = leader;
  /** @param {Problem['severity']} severity */
  const count = severity => status.problems.filter(p => p.severity === severity && !p.cause).length;
  const nodesDown = areDown(nodesOf(leader).filter(s => s.state !== 'up').length, 'storage node');
  const serversDown = areDown(status.members.filter(m => !m.answers && leader.members.some(o => o.id === m.id)).length,
    'metadata server');
  const full = nodesOf(leader).filter(s => s.flags.includes('full')).length;
  const down = joined([nodesDown, serversDown].flatMap(d => d || [])),
    available = leader.losses_acknowledged ? 'All files are available, apart from acknowledged losses.' : 'All files are available.';
  if (leader.history)
    return unavailable(leader.history === 'outdated' ? 'the metadata is out of date' : 'the leader is waiting for the storage nodes',
      'Files cannot be listed, read or written.', {noMetadata: true});
  if (leader.stores_unheard) return {kind: 'wait', title: 'A new leader is checking the storage nodes',
    detail: 'This takes a few seconds.'};
  if (!pgs?.total) return unavailable('waiting for storage nodes', 'Files can be stored once enough storage nodes have registered.');
  if (pgs.unavailable) return unavailable(nodesDown || 'too few replicas are online', pgs.unavailable === pgs.total
    ? 'Files can be listed, but their contents cannot be read or written.'
    : `${percent(pgs.unavailable / pgs.total)} of the data cannot be read or written. Files can still be listed.`, {noData: true});
  if (leader.holder_groups?.unavailable)
    return unavailable(nodesDown || 'too few fragments are online', 'Some data in storage classes cannot be read.', {noData: true});
  if (leader.unreadable_spans && !leader.losses_acknowledged)
    return unavailable('stripes have lost too many fragments', 'Parts of some files cannot be read.');
  if (leader.refuses_new) return {kind: 'error', badge: 'Full', title: 'Files cannot be created: the metadata servers are out of space',
    detail: 'Existing files can still be read and deleted.'};
  if (pgs.full ?? full > leader.n - leader.w)
    return {kind: 'error', badge: 'Full', title: `Writes can fail: ${are(full, 'storage node', 'full')}`,
      detail: 'Files can still be read and deleted.'};
  if (count('error')) return {kind: 'error', badge: 'Errors', title: 'Some reads or writes may fail',
    detail: `${plural(count('error'), 'error')} ${count('error') === 1 ? 'needs' : 'need'} your attention.`};
  if (shortOfReplicas(leader) || shortOfFragments(leader) || serversDown)
    return {kind: 'warning', badge: 'Degraded',
      title: `Degraded: ${down || `some data lacks a ${shortOfReplicas(leader) ? 'replica' : 'fragment'}`}`,
      detail: `${available} Another failure could interrupt access.`};
  if (nodesDown) return {kind: 'warning', badge: 'Warning', title: `Available: ${nodesDown}`,
    detail: 'All files are available and fully replicated on the other nodes.'};
  if (nodesBehind(leader)) return {kind: 'warning', badge: 'Recovering', title: 'Recovering: replicas are being resynchronized',
    detail: available};
  if (status.tolerance.level === 'at_risk')
    return {kind: 'warning', badge: 'At risk', title: 'At risk: the failure of one machine could interrupt access', detail: available};
  if (leader.capacity.to_relieve) return {kind: 'warning', badge: 'Filling',
    title: `Available, but ${percent(leader.capacity.percent_full / 100)} full`, detail: `${available} Add disks or delete files soon.`};
  if (count('warning')) return {kind: 'warning', badge: 'Warning', title: `Available, with ${plural(count('warning'), 'warning')}`,
    detail: available};
  if (status.verdict !== 'healthy') return {kind: 'ok', title: 'Available, but not redundant',
    detail: `${available} The cluster cannot survive the failure of a machine, because ${status.tolerance.summary}.`};
  return {kind: 'ok', title: 'Healthy', detail: `${available.slice(0, -1)}, and any one machine can fail.`};
}

// Returns {kind, title, detail, badge, noMetadata, noData, noGateway}. A healthy cluster has no badge.
/** @param {{status?: Status, error?: ApiError | null, at?: number}} options @returns {Health} */
export function health({status, error, at}) {
  if (error) return {kind: 'error', badge: 'Unknown', title: 'Status unknown: the gateway is not responding', noGateway: true,
    detail: `${at ? `The information shown is from ${timestamp(at, {seconds: true})}. ` : ''}The dashboard reconnects automatically.`};
  if (!status) return {kind: 'wait', title: 'Loading the cluster status…', loading: true};
  const leader = leaderOf(status);
  return leader ? withLeader(status, leader) : withoutLeader(status);
}
