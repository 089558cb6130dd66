// The Activity view of the Clients page: who is causing load right now, and the slow steps of the daemons.
import {poll} from './api.js';
import {errorPanel} from './errors.js';
import {DASH, duration, number, opsRate, percent, sentence, throughput} from './format.js';
import {cell, h, notice, state, table, waiting} from './ui.js';

/** @param {string} column @param {number} value @param {Formatter} format */
const rate = (column, value, format) =>
  h('td', {'data-name': column, class: value > 0 ? 'rate' : 'rate idle'}, h('div', null, format(value)));
/** @param {Consumer} c */
const userOf = c => c.user ?? (c.uid === undefined ? 'Anonymous' : c.uid ? `UID ${c.uid}` : 'root');
/** @param {Consumer} c */
const placeOf = c => c.path ?? (c.inode ? `Inode ${c.inode}` : DASH);

/** @param {string} title @param {string} column @param {Consumer[]} rows @param {(c: Consumer) => Content} name */
const consumers = (title, column, rows, name) => h('section', {class: 'load'}, h('h2', null, title),
  !rows.length ? h('p', {class: 'soft'}, 'No activity')
    : table(title, [column, 'Client', 'Operations', 'Read', 'Write', 'Waiting'], rows.map(c => h('tr', null,
      h('th', {scope: 'row'}, name(c)), cell('Client', c.mount), rate('Operations', c.operations, opsRate),
      rate('Read', c.read, throughput), rate('Write', c.written, throughput), rate('Waiting', c.waiting, percent)))));

/** @param {{share: number}} x @param {{share: number}} y */
const largestFirst = (x, y) => y.share - x.share;

/** @param {Activity} a */
function leaderTime(a) {
  const clients = a.clients.map(c => ({name: c.mount, kind: 'Client', share: c.leader_share ?? 0})).sort(largestFirst);
  const shares = [...clients.slice(0, 5),
    ...a.leader_tasks.slice(0, 3).map(t => ({name: sentence(t.name), kind: 'Server', share: t.share}))];
  return h('section', {class: 'load'}, h('h2', null, `The metadata leader is ${percent(a.leader_busy)} busy`),
    table('Time of the leader', ['Cause', 'Origin', 'Time of the leader'], shares.sort(largestFirst).map(s =>
      h('tr', null, h('th', {scope: 'row'}, s.name), cell('Origin', s.kind), cell('Time of the leader', percent(s.share))))));
}

/** @param {SlowStep} s */
const stepRow = s => h('tr', null,
  h('th', {scope: 'row'}, s.daemon, h('small', null, `${duration(s.age_ms / 1000)} ago`)),
  cell('Duration', `${number(s.elapsed_ms)} ms`, s.steps > 1 && h('small', null, `in ${number(s.steps)} steps`)),
  cell('CPU time', state(s.computing ? 'warning' : 'wait', `${number(s.cpu_ms)} ms`),
    !s.computing && h('small', null, 'Blocked or descheduled')),
  cell('Cause', sentence(s.cause), s.client && h('small', null, s.client), s.path && h('small', null, s.path)));

export function activity() {
  /** @type {Polled<Activity>} */
  const {value: a, error} = poll('/api/v1/top');
  if (!a) return error ? errorPanel(error) : waiting();
  return [
    error && errorPanel(error),
    !a.leader ? waiting('Waiting for a metadata leader…') : !a.users
      ? notice('info', 'The metadata leader runs an older release, which does not report this.')
      : a.leader_busy === null ? waiting('Measuring…') : [
        leaderTime(a),
        consumers('Users', 'User', a.users, userOf),
        a.programs && consumers('Programs', 'Program', a.programs, c => [c.program ?? 'Unknown',
          h('small', null, userOf(c), c.pid ? `, PID ${c.pid}` : '', c.inode ? `, in ${placeOf(c)}` : '')]),
        a.directories ? consumers('Directories', 'Directory', a.directories, placeOf)
          : notice('info', 'Programs and directories are shown only to the admin role, and only if the gateway has an admin key.')],
    h('section', {class: 'load'}, h('h2', null, 'Slow steps'),
      a.slow_steps.length ? table('Slow steps', ['Daemon', 'Duration', 'CPU time', 'Cause'], a.slow_steps.map(stepRow))
        : h('p', {class: 'soft'}, 'No daemon reports a step of more than 50 ms.')),
  ];
}
