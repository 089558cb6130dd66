// The Trash view of a directory, which lists what was deleted in or below it and restores entries. retention() tells other dialogs
// whether a deletion can be undone.
import {draw, fetchJson, fetchPages, poll, refetch} from './api.js';
import {showFailure, showSuccess} from './dialogs.js';
import {errorPanel} from './errors.js';
import {DASH, duration, number, plural, quoted, size} from './format.js';
import {reload} from './listing.js';
import {may} from './login.js';
import {nameOf} from './paths.js';
import {refreshSpace} from './quotas.js';
import {buttonsCell, cell, emptyPanel, fileIcon, h, notice, table, timeTag, waiting} from './ui.js';

const LIMIT = 5000, ROWS = 200; // entries that are kept in memory, and rows that are rendered at a time

let at = {here: '', filter: '', shown: ROWS};

// Tells a user who is about to delete or replace @what whether that can be undone, by the retention of each of @directories.
/** @param {string[]} directories @param {string} what @param {string} otherwise what follows if the trash is off */
export async function retention(directories, what, otherwise = 'this cannot be undone') {
  const lists = await Promise.all([...new Set(directories)].map(d => fetchJson(`${d}?removed`, {wait: 10000}))).catch(() => null);
  if (!lists) return 'The trash could not be checked, so this may be permanent.';
  const periods = lists.map(l => l.keep_seconds), shortest = Math.min(...periods), differ = periods.some(p => p !== shortest);
  if (shortest) return `You can restore ${what} from the trash for ${differ ? 'at least ' : ''}${duration(shortest)}.`;
  return `The trash is turned off ${differ ? 'for some of them' : 'here'}, so ${otherwise}.`;
}

/** @param {string} address */
async function load(address) {
  const list = /** @type {Trash} */ (await fetchPages(address, LIMIT));
  list.entries.sort((a, b) => b.removed.localeCompare(a.removed));
  return list;
}

/** @param {TrashEntry} e @param {string} address */
async function restore(e, address) {
  /** @type {ErrorTexts} */
  const texts = {exists: it => [`${it} cannot be restored, because that name is in use again.`, 'Rename the existing one first.']};
  try {
    await fetchJson(`${e.href}?restore=${e.id}`, {method: 'POST', wait: 600000});
    showSuccess(`Restored ${quoted(e.name)}.`);
  } catch (error) {
    showFailure(error, {name: e.name, texts});
  }
  refetch(address);
  reload();
  refreshSpace();
}

/** @param {TrashEntry} e @param {string} address */
const row = (e, address) => h('tr', {'data-key': `${e.href} ${e.id}`},
  h('th', {scope: 'row'}, h('div', {class: 'named'}, fileIcon(e.type), h('span', null, e.name))),
  cell('Size', size(e.size), e.type === 'directory' && h('small', null, plural(e.files, 'file'))),
  cell('Deleted', timeTag(e.removed, {seconds: true}), h('small', null, 'expires ', timeTag(e.until))),
  cell('Deleted by', e.by || DASH),
  buttonsCell(may('write') && h('button', {'aria-label': `Restore ${e.name}`, onclick: () => restore(e, address)}, 'Restore')));

/** @param {string} here */
export function trash(here) {
  if (at.here !== here) at = {here, filter: '', shown: ROWS};
  const address = `${here}?removed`, {value, error} = poll(address, 30000, load);
  if (error || !value) return error ? errorPanel(error, {name: nameOf(here)}) : waiting();
  const {entries, partial, keep_seconds: keep} = value, found = entries.filter(e => e.name.toLowerCase().includes(at.filter.toLowerCase()));
  return [
    h('div', {class: 'title'}, h('div', null, h('h2', null, 'Trash'), h('p', {class: 'soft'}, keep
      ? `Files deleted in this directory can be restored for ${duration(keep)}.` : 'The trash is turned off for this directory.')),
    entries.length > 0 && h('input', {type: 'search', placeholder: 'Search the trash', 'aria-label': 'Search the trash',
      '.value': at.filter,
      oninput() { at.filter = this.value; draw(); }})),
    partial && notice('warning', `This list is partial: the trash has more than ${number(LIMIT)} entries here. ` +
      'Open the trash of a subdirectory to see others.'),
    found.length > at.shown && h('p', {class: 'soft'}, `Showing the ${number(at.shown)} most recent of ${number(found.length)} entries.`),
    found.length ? table('Trash', ['Name', 'Size', 'Deleted', 'Deleted by', ''], found.slice(0, at.shown).map(e => row(e, address)))
      : emptyPanel(entries.length ? `No name in this list contains ${quoted(at.filter)}` : 'The trash is empty'),
    found.length > at.shown && h('button', {onclick() { at.shown += ROWS; draw(); }}, 'Show more'),
  ];
}
