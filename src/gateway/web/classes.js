// The overview's table of storage classes, which is the dashboard's equivalent of `tercet class list`.
import {DASH, joined, sentence, size} from './format.js';
import {cell, emptyCell, h, state, table} from './ui.js';

/** @type {Record<string, string>} */
const WAITS = {
  not_idle: 'some data is not idle yet', scanning: 'the nodes are looking for data to move', node_down: 'a storage node is down',
  holder_down: 'one of its nodes is down', holders_full: 'its disks are full', transition: 'groups are moving',
  paused: 'deletions are paused', errors: 'some stripes could not be completed',
  crowded: 'it would survive fewer failures than promised',
};

/** @param {StorageClass} c */
function migration({pending = 0, recoding = 0, stalled, settled, waits}) {
  const left = pending + recoding, text = left ? `${size(left)} to move` : settled ? 'Up to date' : 'In progress';
  return [stalled ? state('warning', left ? `Stalled with ${text}` : 'Stalled') : state(settled ? 'ok' : 'wait', text),
    waits.length > 0 && h('small', null, sentence(joined(waits.map(word => WAITS[word] ?? word))))];
}

/** @param {string} column @param {number} [bytes] */
const sizeCell = (column, bytes) => cell(column, bytes === undefined ? DASH : size(bytes));

/** @param {StorageClass} c @param {number} replicas */
function row(c, replicas) {
  const code = `${c.k === 1 ? `${c.m + 1} replicas` : `${c.k}+${c.m}`}${c.disks ? ` on ${c.disks.toUpperCase()}s` : ''}`;
  const saved = c.logical === undefined || c.stored === undefined ? undefined : Math.max(0, c.logical * replicas - c.stored);
  return h('tr', null, h('th', {scope: 'row'}, c.name, h('small', null, code)), sizeCell('Data', c.logical),
    sizeCell('On disk', c.stored), c.name === 'default' ? emptyCell('Saved') : sizeCell('Saved', saved), sizeCell('Free', c.free),
    c.name === 'default' ? emptyCell('Migration') : cell('Migration', migration(c)));
}

/** @param {Leader} leader */
export const classesPanel = ({classes, n}) => classes && h('section', {class: 'classes'}, h('h2', null, 'Storage classes'),
  table('Storage classes', ['Class', 'Data', 'On disk', 'Saved', 'Free', 'Migration'], classes.map(c => row(c, n))));
