// The Overview page: whether the data is available, which problems the cluster has and what to do about them, followed by its capacity,
// activity, servers, backups, and versioned and public buckets.
import {draining} from './actions.js';
import {chart} from './chart.js';
import {classesPanel} from './classes.js';
import {damagedPanel} from './damaged.js';
import {DASH, duration, number, opsRate, percent, plural, sentence, size, throughput, timestamp} from './format.js';
import {nodesOf, replication} from './health.js';
import {history, points} from './performance.js';
import {protectionPanel} from './protection.js';
import {publicPanel} from './public.js';
import {bar, figure, h, icon, state, withCommands} from './ui.js';

const ORDER = ['error', 'warning', 'info'], SEVERITY = {error: 'Error', warning: 'Warning', info: 'Note'};

/** @param {Problem} p @param {Problem[]} all */
function problem(p, all) {
  /** @param {Problem['cause']} c */
  const names = c => c?.code === p.code && JSON.stringify(c.subject) === JSON.stringify(p.subject);
  const effects = all.find(q => !q.cause && names(q)) === p ? all.filter(q => names(q.cause)) : [];
  const node = p.subject.kind === 'storage' ? p.subject.id : undefined;
  return h('li', {class: `problem ${p.severity}`}, icon(p.severity),
    h('div', null, h('p', {class: 'what'}, h('span', {class: 'unseen'}, `${SEVERITY[p.severity]}: `), withCommands(sentence(p.what))),
      h('p', {class: 'cure'}, withCommands(sentence(p.cure))),
      effects.length > 0 && h('ul', {class: 'effects soft', 'aria-label': 'Consequences'},
        effects.map(e => h('li', null, withCommands(sentence(e.what)))))),
    node ? h('a', {class: 'button quiet', href: `#/servers/${node}`, 'aria-label': `Details of storage node ${node}`}, 'Details') : null);
}

/** @param {Capacity} capacity @returns {Figure} */
function freeSpace({total, usable, available, stranded, percent_full: full, to_relieve: short}) {
  if (!usable) return ['', DASH, total ? 'The leader does not report usable space yet' : 'No storage node is reporting'];
  const low = short ? 'warning' : '';
  return [low, size(available), bar(full / 100, `${percent(full / 100)} full`, low), `of ${size(usable)} usable capacity`,
    h('small', null, `${size(total)} raw${stranded ? `, ${size(stranded)} stranded` : ''}`)];
}

/** @param {Maybe<Leader>} leader @param {string} why */
function figures(leader, why) {
  /** @type {Figure} */
  const unknown = ['', DASH, why];
  return h('dl', {class: 'figures'},
    figure('Replication', ...(leader ? replication(leader) : unknown)),
    figure('Free space', ...(leader ? freeSpace(leader.capacity) : unknown)),
    !leader ? figure('Data', ...unknown) : figure('Data', '', size(leader.bytes),
      `in ${plural(Math.max(0, leader.inodes - 1), 'file or directory', 'files and directories')}`),
    !leader ? figure('Clients', ...unknown) : figure('Clients', '', number(leader.sessions),
      leader.unclean ? `${plural(leader.unclean, 'file')} awaiting recovery` : 'Mounts and gateways'));
}

/** @param {Status} status @param {Leader} [leader] */
function servers(status, leader) {
  /** @param {MetaServer} m */
  const server = m => !m.answers ? state('error', `${m.id || m.endpoint} (down)`)
    : !leader ? state('wait', `${m.id} (no leader)`) : state('ok', m.id === status.leader ? `${m.id} (leader)` : String(m.id));
  /** @param {StorageNode} s */
  const node = s => s.state === 'up' ? state('ok', String(s.node))
    : state(s.state === 'suspect' ? 'warning' : 'error', `${s.node} (${s.state})`);
  /** @param {Content[]} items */
  const list = items => h('ul', {class: 'row'}, items.map(item => h('li', null, item)));
  return h('section', {class: 'panel split'},
    h('div', null, h('h2', null, 'Metadata servers'), list(status.members.map(server))),
    h('div', null, h('h2', null, 'Storage nodes'), leader ? list(nodesOf(leader).sort((a, b) => a.node - b.node).map(node))
      : h('p', {class: 'soft'}, 'Unknown without a leader')));
}

/** @param {Leader} leader */
function backup({backup: b}) {
  if (!b) return null;
  const last = b.copies ? `${timestamp(b.time / 1e6)}, on ${plural(b.copies, 'storage node')}`
    : 'None yet on the storage nodes that are up';
  const remarks = `${b.current ? ' Nothing has changed since.' : ''}${b.interval_s ? '' : ' Scheduled backups are disabled.'}`;
  return [h('dt', null, 'Last metadata backup'), h('dd', null, `${last}.${remarks}`)];
}

/** @param {Leader} leader */
function mirrors({snapshots}) {
  /** @param {Mirror} m */
  const text = m => [m.copied ? `${duration(Math.max(m.lag_s, 1))} behind` : 'no complete copy yet', m.run_failed && 'last run failed',
    m.verify_failed && 'verification failed'].filter(part => part).join(', ');
  return (snapshots?.mirrors || []).map(m => [h('dt', null, `Mirror ${m.name} of ${m.directory}`),
    h('dd', null, state(m.late || m.run_failed || m.verify_failed ? 'warning' : m.copied ? 'ok' : 'wait', sentence(text(m))))]);
}

/** @param {Leader} leader */
function backups(leader) {
  const lines = [backup(leader), ...mirrors(leader)].filter(line => line);
  return lines.length > 0 && h('section', {class: 'panel backups'}, h('h2', null, 'Backups'), h('dl', {class: 'pairs'}, lines));
}

// Long-running operations and their progress.
/** @param {Leader} [leader] */
export function progressPanel(leader) {
  const list = leader ? nodesOf(leader).map(s => draining(s, leader)).filter(w => w) : [];
  return list.length > 0 && h('section', {class: 'panel work', 'aria-label': 'In progress'}, list);
}

function activity() {
  const d = history().value;
  return d && h('section', {class: 'charts'}, chart('Read throughput', points(d, d.read), throughput, 1024),
    chart('Write throughput', points(d, d.written), throughput, 1024), chart('Operations', points(d, d.operations), opsRate));
}

/** @param {Cluster} cluster */
export function overview({status, leader, error, health: {kind = '', title, detail, loading}}) {
  const problems = [...status?.problems || []].sort((a, b) => ORDER.indexOf(a.severity) - ORDER.indexOf(b.severity));
  const causes = problems.filter(p => !p.cause);
  const urgent = causes.filter(p => p.severity !== 'info'), notes = causes.filter(p => p.severity === 'info');
  return [
    h('section', {class: `headline ${kind}${loading ? ' waiting' : ''}`}, icon(kind),
      h('div', null, h('h1', {role: 'status'}, title), detail && h('p', null, detail))),
    urgent.length > 0 && h('ul', {class: 'problems panel', 'aria-label': 'Problems'}, urgent.map(p => problem(p, problems))),
    leader && !error && damagedPanel(leader),
    progressPanel(leader),
    status && (error ? figures(null, 'Unknown') : figures(leader, 'Unknown without a leader')),
    leader && !error && classesPanel(leader),
    !error && activity(),
    status && !error && servers(status, leader),
    leader && !error && [backups(leader), protectionPanel(leader), publicPanel()],
    notes.length > 0 && h('section', null, h('h2', null, 'Notes'), h('ul', {class: 'problems panel'}, notes.map(p => problem(p, problems)))),
  ];
}
