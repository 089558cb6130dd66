// The Servers page, which lists the storage nodes and metadata servers with their state, and offers administrators the actions that apply
// to each.
import {CHECKPOINT, SCRUB, TRANSFER, button, groupCount, nodeActions} from './actions.js';
import {errorPanel} from './errors.js';
import {DASH, duration, latency, number, percent, plural, sentence, size} from './format.js';
import {nodesOf} from './health.js';
import {may} from './login.js';
import {progressPanel} from './overview.js';
import {bar, cell, emptyCell, h, icon, state, table, timeTag, waiting} from './ui.js';

/** @param {string} endpoint */
const host = endpoint => endpoint.replace(/^tcp:\/\//, '');

/** @param {StorageNode} s */
function nodeState(s) {
  if (s.state !== 'up') return [state(s.state === 'suspect' ? 'warning' : 'error', sentence(s.state)),
    s.admin !== 'in' && h('small', null, s.admin === 'drain' ? 'draining' : 'in maintenance')];
  if (s.admin === 'drain') return groupCount(s) ? state('wait', 'Draining') : state('info', 'Drained');
  return s.admin === 'maintenance' ? state('wait', 'Maintenance') : state('ok', 'Up');
}

/** @type {Record<string, string>} */
const FLAGS = {full: 'full', nearly_full: 'nearly full', few_files: 'low on inodes', disk_error: 'reporting I/O errors',
  fast_device_low: 'limited by its fast device', fast_device_error: 'failing on its fast device',
  index_gaps: 'restoring lost index entries',
  system_disk: 'shared with the operating system'};

// A node that is not up reports nothing, and the zeros or old values in its status do not describe its disk.
/** @param {StorageNode} s */
const reports = s => s.state === 'up' && s.capacity > 0 && s.silent_ms < 2 ** 40;

/** @param {Status} status @param {string} kind @param {number} id */
function clock(status, kind, id) {
  const c = status.clocks?.find(o => o.kind === kind && o.id === id);
  if (typeof c?.offset !== 'number') return null;
  const synchronized = c.synchronized || c.source === 'servers'; // Otherwise, the clocks may agree and still all be wrong.
  const text = Math.abs(c.offset) >= Math.max(c.error, 0.001) ? `${latency(Math.abs(c.offset))} ${c.offset > 0 ? 'ahead' : 'behind'}`
    : synchronized ? 'In sync' : 'Matches the other servers';
  return [c.off ? state('warning', text) : text, !synchronized && h('small', null, 'No time synchronization (NTP)')];
}

/** @param {string} [verdict] */
const smart = verdict => verdict === 'failing' ? state('error', 'Failing')
  : verdict === 'temperature' ? state('warning', 'Too hot or cold') : verdict ? sentence(verdict) : DASH;

/** @param {StorageNode} s */
const disks = s => s.disks?.map(d => h('div', null, smart(d.smart),
  h('small', null, [d.device, d.fast && 'fast device', d.model, d.serial].filter(t => t).join(', ')))) || DASH;

/** @param {StorageNode} s @param {Status} status @param {Leader} leader */
function details(s, status, leader) {
  const {found, repaired, unrepaired, aside_bytes: aside} = s.scrub, seen = s.seen;
  /** @type {([string, Content] | Absent)[]} */
  const facts = [
    seen && [s.state === 'up' ? 'Uptime' : 'Downtime', [seen.at_least && 'At least ', duration(seen.since_ms / 1000),
      seen.failures > 0 && `, ${plural(seen.failures, 'failure')} in the last hour`]],
    ['Corruption', found ? `${plural(found, 'block')} found in total, ${number(repaired)} repaired` : reports(s) ? 'None found' : DASH],
    unrepaired > 0 && ['Unrepaired', plural(unrepaired, 'chunk')],
    aside > 0 && ['Quarantined', size(aside)],
    ['Device', s.device || DASH],
    s.fast_device && ['Fast device', s.fast_device],
    ['SMART', disks(s)],
    s.zone && ['Zone', s.zone],
    ['Clock', clock(status, 'store', s.node) || DASH],
    ['Version', s.build_commit ? `${s.version} (${s.build_commit})` : s.version || DASH],
    s.flags.length > 0 && ['Disk', sentence(s.flags.map(f => FLAGS[f] || f).join(', '))],
  ];
  return h('tr', {'data-key': `more ${s.store}`, class: 'actions'},
    h('td', {colspan: 7}, h('dl', {class: 'pairs'},
      facts.map(f => f && [h('dt', null, f[0]), h('dd', null, f[1])])),
    may('admin') && h('div', {class: 'row'}, nodeActions(s, leader).map(button))));
}

/** @param {StorageNode} s @param {string} chosen @param {Status} status @param {Leader} leader */
function node(s, chosen, status, leader) {
  const full = 1 - s.free / s.capacity, open = String(s.node) === chosen, known = reports(s);
  const toggle = {href: open ? '#/servers' : `#/servers/${s.node}`, 'aria-expanded': String(open)};
  const outdated = s.behind - (s.behind_groups || 0);
  const pending = [known && s.behind_groups && `${plural(s.behind_groups, 'group')} to check`,
    known && outdated && `${plural(outdated, 'chunk')} to resync`, s.coming && `${plural(s.coming, 'group')} incoming`,
    s.leaving && `${plural(s.leaving, 'group')} outgoing`].filter(t => t);
  const scrub = known && s.scrub.permille ? `${percent(s.scrub.permille / 1000)} done`
    : s.scrub.scrubbed && timeTag(s.scrub.scrubbed / 1e6);
  return [h('tr', {'data-key': s.store, class: open && 'open'},
    h('th', {scope: 'row'}, h('a', {class: 'name', ...toggle}, `Node ${s.node}`), h('small', null, host(s.endpoint))),
    cell('State', nodeState(s)),
    cell('Disk', !known ? DASH : h('div', {class: 'disk'}, bar(full, `${percent(full)} full`, full > 0.9 ? 'warning' : ''),
      h('span', null, `${size(s.free)} free`)), s.device && h('small', null, s.device),
    s.smart === 'failing' && state('error', 'SMART failing'), s.smart === 'temperature' && smart(s.smart)),
    cell('Data', known ? size(s.used) : DASH, h('small', null, plural(s.pgs, s.holder_groups ? 'group' : 'placement group'))),
    pending.length ? cell('Pending', pending.join(', ')) : emptyCell('Pending', known ? 'None' : DASH),
    scrub ? cell('Last scrub', scrub) : emptyCell('Last scrub', known ? 'Never' : DASH),
    h('td', {class: 'last'}, h('a', {class: 'button quiet', ...toggle, 'aria-label': `Details of node ${s.node}`}, icon('more')))),
  open && details(s, status, leader)];
}

/** @param {MetaServer} m @param {Status} status @param {Leader} [leader] */
function server(m, status, leader) {
  const lag = m.answers ? leader?.members.find(o => o.id === m.id)?.lag : undefined, time = clock(status, 'member', m.id);
  const role = m.id === status.leader ? 'Leader' : m.status?.role === 'follower' ? 'Follower' : 'Up, not voting';
  return h('tr', {'data-key': m.endpoint},
    h('th', {scope: 'row'}, m.id ? `Server ${m.id}` : 'Server', h('small', null, host(m.endpoint))),
    cell('State', !m.answers ? [state('error', 'Down'), h('small', null, sentence(m.error))]
      : leader ? state('ok', role) : state('wait', 'Up, no leader')),
    lag ? cell('Log lag', plural(lag, 'entry', 'entries')) : emptyCell('Log lag', lag === 0 ? 'None' : DASH),
    time ? cell('Clock', time) : emptyCell('Clock'),
    m.answers ? cell('Version', m.status.version, h('small', null, m.status.build_commit)) : emptyCell('Version'));
}

/** @param {string} name @param {...(Action | Absent)} actions */
const heading = (name, ...actions) => h('div', {class: 'title'}, h('h2', null, name),
  may('admin') && h('div', {class: 'row'}, actions.map(a => a && button(a))));

/** @param {Cluster} cluster @param {string} chosen */
export function servers({status, leader, error}, chosen) {
  if (!status) return [h('h1', null, 'Servers'), error ? errorPanel(error) : waiting()];
  const nodes = nodesOf(leader).sort((a, b) => a.zone.localeCompare(b.zone) || a.node - b.node);
  return [
    h('h1', null, 'Servers'),
    progressPanel(leader),
    h('section', null, heading('Storage nodes', leader && SCRUB),
      leader ? table('Storage nodes', ['Node', 'State', 'Disk', 'Data', 'Pending', 'Last scrub', ''],
        nodes.map(s => node(s, chosen, status, leader)))
        : h('p', {class: 'soft'}, 'The state of the storage nodes is unknown until the metadata cluster has a leader.')),
    h('section', null, heading('Metadata servers', leader && CHECKPOINT, leader && status.members.length > 1 && TRANSFER),
      table('Metadata servers', ['Server', 'State', 'Log lag', 'Clock', 'Version'], status.members.map(m => server(m, status, leader)))),
  ];
}
