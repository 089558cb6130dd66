// Administrative actions on storage nodes, metadata servers and the whole cluster. Each action is a description from which button() makes
// a button. Pressing it explains what will happen and shows the equivalent command, and the request is sent only after the user confirms.
import {ApiError, STATUS, fetchJson, refetch} from './api.js';
import {question, showFailure, showSuccess} from './dialogs.js';
import {duration, percent, plural} from './format.js';
import {may} from './login.js';
import {bar, h} from './ui.js';

/** @param {number} ms */
const pause = ms => new Promise(resolve => setTimeout(resolve, ms));

// The gateway turns a request that takes more than two seconds into a job. Waits for that job and returns its result.
/** @param {Job} job @param {(progress: Progress | undefined) => void} [progress] */
export async function awaitJob(job, progress) {
  for (; job.state === 'running'; job = await fetchJson(job.href)) {
    progress?.(job.progress);
    await pause(1000);
  }
  if (job.status >= 400) throw new ApiError(job.status, job.result);
  return job.result || job;
}

// An action with @started continues in the background. For any other, this waits for the result.
/** @param {Action} action */
async function perform({name, title, text, shell, address, kind, started}) {
  if (!await question({title, text, shell, buttons: [['yes', name, `main ${kind || ''}`]]})) return;
  const job = await fetchJson(address, {method: 'POST'}), {message} = started ? {message: started} : await awaitJob(job);
  showSuccess(message || `${name} complete.`);
  refetch(STATUS);
}
/** @param {Action} action */
export const button = action => h('button', {class: action.kind, onclick: () => perform(action).catch(showFailure)}, action.name);

// ---- storage nodes ----

/** @param {StorageNode} s */
export const groupCount = s => s.pgs + s.coming;

/** @param {StorageNode} s @param {Leader} leader */
export function nodeActions(s, leader) {
  const n = s.node, node = `storage node ${n}`, up = s.state === 'up';
  return [
    s.admin === 'in' && {name: 'Start maintenance', title: `Put ${node} into maintenance?`, route: 'maintenance',
      shell: `node maintenance ${n} on`, started: `${node} is in maintenance and can be shut down.`,
      text: 'You can then shut it down. Until you end maintenance, it is assigned no new data and its replicas are not rebuilt elsewhere.'},
    s.admin === 'maintenance' && {name: 'End maintenance', title: `End the maintenance of ${node}?`, route: 'maintenance/stop',
      shell: `node maintenance ${n} off`, started: `${node} is back in service.`,
      text: 'It returns to service and catches up on the writes that it missed.'},
    s.admin !== 'drain' && {name: 'Drain', title: `Drain ${node}?`, route: 'drain', shell: `node drain ${n}`,
      started: `${node} is being drained.`,
      text: 'Its replicas move to other nodes, and files stay available meanwhile. Once it is empty, you can remove it.'},
    s.admin === 'drain' && {name: groupCount(s) ? 'Stop draining' : 'Return to service', title: `Return ${node} to service?`,
      route: 'drain/stop', shell: `node drain ${n} --cancel`, started: `${node} is back in service.`,
      text: 'Data is rebalanced so that it holds its share again.'},
    up && !s.scrub.permille && {name: 'Scrub', title: `Scrub ${node}?`, route: 'scrub', shell: `scrub node ${n}`,
      started: `${node} is being scrubbed.`,
      text: 'It verifies all of its data at low priority and repairs corrupt blocks from other replicas.'},
    up && s.scrub.permille > 0 && {name: 'Stop scrub', title: `Stop scrubbing ${node}?`, route: 'scrub/stop',
      shell: `scrub node ${n} --stop`, started: `The scrub of ${node} was stopped.`, text: 'The next scrub starts from the beginning.'},
    leader.newcomers.some(o => o.node === n) && {name: 'Replace disk', title: `Replace the disk of ${node}?`, route: 'replace',
      shell: `node replace ${n}`, kind: 'danger', started: `${node} is being rebuilt.`,
      text: 'The data on its old disk is abandoned. The node starts with an empty directory and is rebuilt from the other replicas.'},
    !groupCount(s) && (s.admin === 'drain' || !up) && {name: 'Remove', title: `Remove ${node}?`, route: 'remove', shell: `node remove ${n}`,
      kind: 'danger', started: `${node} was removed.`, text: 'It holds no replicas and will be removed from the cluster.'},
  ].flatMap(a => a ? {...a, address: `/api/v1/nodes/${n}/${a.route}`, shell: `tercet ${a.shell}`} : []);
}

/** @param {StorageNode} s @param {Leader} leader */
export function draining(s, leader) {
  const left = groupCount(s), {of = left, since_ms: since = 0} = s.drain || {}, part = of > left ? 1 - left / of : 0;
  if (s.admin !== 'drain' || !left) return null;
  return h('div', {class: 'progress', 'data-key': `drain ${s.node}`}, h('p', null, h('b', null, `Draining storage node ${s.node}`), ' ',
    h('span', {class: 'soft'}, `${plural(left, s.holder_groups ? 'group' : 'placement group')} left`,
      part > 0 && `, about ${duration(since / 1000 * (1 - part) / part)}`)),
  bar(part, `${percent(part)} done`), may('admin') && nodeActions(s, leader).filter(a => a.route === 'drain/stop').map(button));
}

// ---- the metadata servers, and the whole cluster ----

export const TRANSFER = {name: 'Transfer leadership', title: 'Transfer leadership?', address: '/api/v1/members/transfer',
  shell: 'tercet meta transfer', text: 'The most up-to-date follower becomes the leader. Requests pause for less than a second.'};
export const CHECKPOINT = {name: 'Checkpoint', title: 'Write a checkpoint?', address: '/api/v1/checkpoint', shell: 'tercet meta checkpoint',
  text: 'Each metadata server flushes its log to its database. This also happens automatically; doing it now shortens the next restart.'};
export const SCRUB = {name: 'Scrub all', title: 'Scrub all servers?', address: '/api/v1/scrub', shell: 'tercet scrub',
  text: 'Every server verifies all of its data at low priority and repairs corrupt blocks from other replicas. This can take days.',
  started: 'All servers are being scrubbed.'};
