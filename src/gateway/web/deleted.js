// The deleted objects at and below a directory of a versioned bucket, which its Trash view shows above the trash itself.
import {draw, fetchPages, poll, refetch} from './api.js';
import {errorPanel} from './errors.js';
import {DASH, number, quoted, size} from './format.js';
import {isOperator, may} from './login.js';
import {nameOf} from './paths.js';
import {buttonsCell, cell, emptyPanel, fileIcon, h, notice, table, timeTag, waiting, withCommands} from './ui.js';
import {loadVersions, restoreVersion, versions} from './versions.js';

// Each round of the search ends after so many objects or requests. ROWS are rendered at a time.
const LIMIT = 2000, REQUESTS = 100, ROWS = 200;

/** @param {string} here */
const initialState = here => ({here, filter: '', shown: ROWS, rounds: 1, open: ''});
let at = initialState('');

/** @param {string} here */
const addressOf = here => `${here}?deleted`;
/** @param {string} here */
export const refreshDeleted = here => refetch(addressOf(here));

/** @param {string} address */
async function load(address) {
  let requests = 0;
  /** @type {Page<DeletedObject>} */
  const list = await fetchPages(address, LIMIT * at.rounds, () => ++requests < REQUESTS * at.rounds);
  list.entries.sort((a, b) => b.deleted.localeCompare(a.deleted));
  return list;
}

/** @param {DeletedObject} e @param {Protection} protection */
function row(e, protection) {
  const {here} = at, open = at.open === e.href;
  const file = {name: e.name, href: e.href, restored() { at.open = ''; refreshDeleted(here); }};
  const toggle = () => { at.open = open ? '' : e.href; if (!open) loadVersions(e.href); draw(); };
  const newest = {href: e.href, size: e.size ?? 0, when: e.mtime, version_id: e.version_id};
  return [h('tr', {'data-key': e.href, class: open && 'open'},
    h('th', {scope: 'row'}, h('div', {class: 'named'}, fileIcon('file'), h('span', null, e.name))),
    cell('Size', e.version_id ? size(e.size) : DASH),
    cell('Deleted', timeTag(e.deleted, {seconds: true})),
    buttonsCell(h('button', {'aria-label': `Versions of ${e.name}`, 'aria-expanded': String(open), onclick: toggle}, 'Versions'),
      may('write') && e.version_id && h('button', {'aria-label': `Restore the object ${e.name}`,
        onclick: () => restoreVersion(file, newest, {exists: false, protection})}, 'Restore'))),
  open && h('tr', {'data-key': `versions ${e.href}`, class: 'actions'}, h('td', {colspan: 4}, versions(file)))];
}

/** @param {Page<DeletedObject>} list @param {Protection} protection */
function contents({entries, partial}, protection) {
  const found = entries.filter(e => e.name.toLowerCase().includes(at.filter.toLowerCase()));
  return [
    partial && notice('warning', 'This list is partial, because the search has not reached the last key yet.',
      h('button', {onclick() { at.rounds *= 2; refreshDeleted(at.here); }}, 'Search further')),
    found.length > at.shown && h('p', {class: 'soft'}, `Showing the ${number(at.shown)} most recent of ${number(found.length)} objects.`),
    found.length ? table('Deleted objects', ['Name', 'Size', 'Deleted', ''], found.slice(0, at.shown).map(e => row(e, protection)))
      : !partial && emptyPanel(entries.length ? `No name in this list contains ${quoted(at.filter)}` : 'There are no deleted objects'),
    found.length > at.shown && h('button', {onclick() { at.shown += ROWS; draw(); }}, 'Show more objects'),
    entries.length > 1 && isOperator() && h('p', {class: 'soft'},
      withCommands('To return the whole directory to an earlier time, run `tercet versions DIRECTORY --restore=TIME` on a mount.')),
  ];
}

/** @param {string} here @param {Protection} protection */
export function deletedObjects(here, protection) {
  if (at.here !== here) at = initialState(here);
  const {value, error} = poll(addressOf(here), 60000, load);
  return [
    h('div', {class: 'title', 'data-key': 'objects'}, h('div', null, h('h2', null, 'Deleted objects'),
      h('p', {class: 'soft'}, 'The bucket keeps their versions until an S3 client or a lifecycle rule deletes them.')),
    !!value?.entries.length && h('input', {type: 'search', placeholder: 'Search the objects', 'aria-label': 'Search the deleted objects',
      '.value': at.filter, oninput() { at.filter = this.value; draw(); }})),
    error ? errorPanel(error, {name: nameOf(here)}) : value ? contents(value, protection) : waiting(),
  ];
}
