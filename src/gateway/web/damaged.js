// The overview's list of files that have lost data, which is the dashboard's equivalent of `tercet damaged`.
import {awaitJob} from './actions.js';
import {fetchJson, poll} from './api.js';
import {errorPanel} from './errors.js';
import {joined, number, plural, size, visible} from './format.js';
import {may} from './login.js';
import {cell, h, state, table, waiting, withCommands} from './ui.js';

const FILES_SHOWN = 100, RANGES_SHOWN = 3;
const EVERY = 300000; // Finding the names reads the whole namespace.

/** @param {DamagedFile} file */
function row({path, in_trash: inTrash, lost_bytes: lost, unconfirmed_bytes: unconfirmed, unavailable_bytes: unavailable, ranges,
  version, gap_offset: gap}) {
  const shown = ranges.slice(0, RANGES_SHOWN).map(r => `${number(r.offset)} to ${number(r.offset + r.length - 1)}`);
  const more = ranges.length > RANGES_SHOWN ? [`${number(ranges.length - RANGES_SHOWN)} more`] : [];
  return h('tr', null, h('th', {scope: 'row'}, visible(path), inTrash && h('small', null, 'In the trash'),
    version !== undefined && h('small', null, `Version ${version}`)),
    cell('Data', lost > 0 && state('error', `${size(lost)} lost`), unconfirmed > 0 && state('warning', `${size(unconfirmed)} unconfirmed`),
      unavailable > 0 && state('warning', `${size(unavailable)} unavailable`)),
    cell('Bytes', joined([...shown, ...more, ...gap === undefined ? [] : [`possibly more from ${number(gap)} on`]])));
}

/** @param {DamageReport} report */
function files({files: list, complete}) {
  const advice = [
    list.some(f => f.unconfirmed_bytes) && 'Unconfirmed data has an intact replica, but nothing confirms that it is the newest. ' +
      'To use it anyway, run `tercet damaged accept --all`.',
    list.some(f => f.lost_bytes) &&
      'Restore files with lost data from a snapshot that is not listed, a mirror or a backup, or delete them.',
    list.some(f => f.unavailable_bytes) && 'A storage node that did not answer may have the unavailable data.'].filter(Boolean).join(' ');
  return [
    list.length ? table('Damaged files', ['File', 'Data', 'Bytes'], list.slice(0, FILES_SHOWN).map(row)) : null,
    h('p', {class: 'soft'}, list.length ? withCommands(advice) : 'No file is known to have lost data.',
      list.length > FILES_SHOWN && withCommands(` Run \`tercet damaged\` to see all ${plural(list.length, 'file')}.`),
      !complete && withCommands(' The list may be incomplete; `tercet damaged` says why.'))];
}

// The search is repeated early when the number of unrepaired chunks changes, because the address changes with it.
/** @param {Leader} leader */
export function damagedPanel(leader) {
  const unrepaired = leader.stores.reduce((sum, node) => sum + (node.scrub?.unrepaired ?? 0), leader.unreadable_spans ?? 0);
  if (!unrepaired || !may('admin')) return null;
  /** @type {Polled<DamageReport>} */
  const {value, error} = poll(`damaged ${Math.min(unrepaired, 100)}`, EVERY, async () => awaitJob(await fetchJson('/api/v1/damaged')));
  return h('section', {class: 'damaged'}, h('h2', null, 'Damaged files'), error ? errorPanel(error) : value ? files(value) : waiting());
}
