// The Files view of a directory: the table in which entries are searched, sorted and selected, and the details of the open file.
import {changed, draw, revision} from './api.js';
import {errorPanel} from './errors.js';
import {batch, isDirectory, makeDirectory, move, remove, rename} from './file-operations.js';
import {number, plural, quoted, size} from './format.js';
import {LIMIT, listing} from './listing.js';
import {isOperator, may} from './login.js';
import {ROOT, bare, encode, inSnapshot, leaf, nameOf, parent, view} from './paths.js';
import {forgetPreview, preview} from './preview.js';
import {canDelete, canMove, entryNote, protectionNotice, restriction} from './protection.js';
import {loadReplicas, replicas} from './replicas.js';
import {bar, cell, emptyPanel, fileIcon, h, icon, memoized, notice, timeTag, waiting} from './ui.js';
import {acceptDrops, uploadButtons, uploadProgress} from './upload-controls.js';
import {deletedVersions, loadVersions, versions} from './versions.js';

const ROWS = 500; // rows that are rendered at a time
const ARCHIVE_NAMES = 1000, ARCHIVE_URL = 60000; // the gateway's limits for one archive of selected entries
const SEARCHING = 'Searching the whole directory…';
const collator = new Intl.Collator(undefined, {numeric: true});
/** @type {Record<string, (a: Entry, b: Entry) => number>} */
const ORDERS = {name: (a, b) => collator.compare(a.name, b.name), size: (a, b) => a.size - b.size,
  mtime: (a, b) => a.mtime.localeCompare(b.mtime)};

let order = 'name', descending = false;
// The state of the current directory. `anchor` is the row that was clicked last, and `open` is the href of the open file, if any.
/** @param {string} here */
const initialState = here => ({here, filter: '', shown: ROWS, checked: new Set(), anchor: '', open: '', panel: 'Preview', reveal: false,
  protection: /** @type {Protection | undefined} */ (undefined)});
let at = initialState('');

// ---- the open file ----

/** @typedef {{show(e: Entry, health: Health): Content, load?(e: Entry): unknown, offered?(e: Entry): boolean}} Panel */
/** @type {Record<string, Panel>} */
const PANELS = {
  Preview: {show: (e, health) => health.noData ? h('p', {class: 'soft'}, 'There is no preview while data is unavailable.') : preview(e)},
  Versions: {show: versions, load: e => loadVersions(e.href), offered: e => !inSnapshot(e.href)},
  Replicas: {show: replicas, load: e => loadReplicas(e.href, 'explain'), offered: isOperator},
};

/** @param {Entry} e @param {Health} health */
function panels(e, health) {
  /** @param {[string, Panel]} pair */
  const tab = ([name, {load, offered}]) => (!offered || offered(e)) && h('button', {'aria-current': at.panel === name && 'true',
    onclick() { at.panel = name; forgetPreview(); load?.(e); changed(); }}, name);
  return [h('div', {class: 'tabs'}, Object.entries(PANELS).map(tab)), PANELS[at.panel].show(e, health)];
}

/** @param {Entry[]} list @param {boolean} writable */
function changeButtons(list, writable) {
  const {here, protection} = at, movable = list.every(e => canMove(e, protection));
  return writable && [
    movable && list.length === 1 && h('button', {onclick: () => rename(list[0], here, protection)}, 'Rename'),
    movable && h('button', {onclick: () => move(list, here, protection)}, 'Move'),
    list.every(e => canDelete(e, protection)) && h('button', {class: 'danger', onclick: () => remove(list, here, protection)}, 'Delete'),
    [...new Set(list.map(e => restriction(e, protection)))].map(text => text && h('span', {class: 'soft'}, text))];
}

/** @param {Entry[]} list */
function downloadButton(list) {
  const [e] = list;
  /** @param {string} href @param {string} download @param {string} text */
  const link = (href, download, text) => h('a', {class: 'button', href, download}, text);
  if (list.length === 1) return isDirectory(e) ? link(`${e.href}?archive=zip`, '', 'Download as ZIP') : link(e.href, e.name, 'Download');
  const href = `${at.here}?archive=zip${list.map(o => `&select=${leaf(o.href)}`).join('')}`;
  return list.length <= ARCHIVE_NAMES && href.length < ARCHIVE_URL ? link(href, '', 'Download')
    : h('span', {class: 'soft'}, 'Too many to download at once');
}

/** @param {Entry} e @param {boolean} writable @param {Health} health */
const details = (e, writable, health) => h('tr', {'data-key': `details ${e.href}`, class: 'actions'}, h('td', {colspan: 5},
  h('div', {class: 'row'}, downloadButton([e]),
    !isDirectory(e) && h('a', {class: 'button', href: e.href, target: '_blank'}, 'Open in new tab'), changeButtons([e], writable)),
  e.type === 'file' && panels(e, health)));

// ---- the table ----

// With Shift, all rows from the one that was clicked last are included.
/** @param {Entry[]} rows @param {Entry} e @param {boolean} on @param {boolean} range */
function check(rows, e, on, range) {
  const to = rows.indexOf(e), from = range ? rows.findIndex(o => o.href === at.anchor) : -1;
  for (const o of from < 0 ? [e] : rows.slice(Math.min(from, to), Math.max(from, to) + 1)) at.checked[on ? 'add' : 'delete'](o.href);
  at.anchor = e.href;
  changed();
}

/** @param {string} label @param {Props<HTMLInputElement>} props */
const checkbox = (label, props) => h('td', {class: 'check'}, h('label', null, h('input', {type: 'checkbox', 'aria-label': label,
  ...props})));

/** @param {Entry} e @param {Entry[]} rows @param {boolean} writable @param {Health} health */
function row(e, rows, writable, health) {
  const open = bare(e.href) === at.open, toggle = {href: view(open ? at.here : bare(e.href)), 'aria-expanded': String(open)};
  return [h('tr', {'data-key': e.href, class: open && 'open'},
    checkbox(`Select ${e.name}`, {'.checked': at.checked.has(e.href), onclick(click) { check(rows, e, this.checked, click.shiftKey); }}),
    h('th', {scope: 'row'}, h('div', null, fileIcon(e.type),
      h('a', {class: 'name', ...(isDirectory(e) ? {href: view(e.href)} : toggle)}, e.name)), entryNote(e)),
    cell('Size', isDirectory(e) ? '' : e.type === 'symlink' ? 'Link' : size(e.size)),
    cell('Modified', timeTag(e.mtime)),
    h('td', {class: 'last'}, h('a', {class: 'button quiet', ...toggle, 'aria-label': `Actions for ${e.name}`}, icon('more')))),
  open && details(e, writable, health)];
}

/** @this {HTMLTableElement} @param {KeyboardEvent} e */
function onkeydown(e) {
  const names = /** @type {HTMLElement[]} */ ([...this.querySelectorAll('a.name')]);
  const index = names.findIndex(name => name === e.target), step = {ArrowDown: 1, ArrowUp: -1}[e.key];
  if (index < 0 || !(step || e.key === ' ')) return;
  e.preventDefault();
  if (step) names[index + step]?.focus();
  else names[index].closest('tr')?.querySelector('input')?.click();
}

/** @param {string} name @param {string} key */
const column = (name, key) => h('th', {scope: 'col', 'aria-sort': order === key && (descending ? 'descending' : 'ascending')},
  h('button', {class: 'quiet', onclick() { descending = order === key ? !descending : key !== 'name'; order = key; changed(); }}, name));

/** @param {Entry[]} rows @param {Entry[]} chosen @param {boolean} writable @param {Health} health */
const fileTable = (rows, chosen, writable, health) => h('table', {class: 'list', id: 'names', 'aria-label': 'Files', onkeydown},
  h('thead', null, h('tr', null,
    checkbox('Select all rows', {'.checked': chosen.length === rows.length, '.indeterminate': chosen.length % rows.length > 0,
      onclick() { at.checked = new Set(this.checked ? rows.map(e => e.href) : []); changed(); }}),
    column('Name', 'name'), column('Size', 'size'), column('Modified', 'mtime'), h('td'))),
  h('tbody', null, rows.map(e => row(e, rows, writable, health))));

// ---- the view ----

/** @type {{of: unknown[], list: Entry[]}} */
let sorted = {of: [], list: []};
/** @param {Listing} list */
function matching({entries = [], searched}) {
  const wanted = searched ? '' : at.filter.toLowerCase(), of = [entries, wanted, order, descending], sign = descending ? -1 : 1;
  if (of.some((v, i) => v !== sorted.of[i])) sorted = {of, list: entries.filter(e => e.name.toLowerCase().includes(wanted))
    .sort((a, b) => Number(isDirectory(b)) - Number(isDirectory(a)) || sign * (ORDERS[order](a, b) || ORDERS.name(a, b)))};
  return sorted.list;
}

/** @param {string} text */
function setFilter(text) {
  Object.assign(at, {filter: text, shown: ROWS, checked: new Set()});
  changed();
}

/** @param {boolean} writable */
const toolbar = writable => h('div', {class: 'row toolbar'},
  writable && [uploadButtons(at.here), h('button', {onclick: () => makeDirectory(at.here)}, 'New directory')],
  h('a', {class: 'button wide', href: `${at.here}?archive=zip`, download: ''}, 'Download all'),
  h('input', {type: 'search', id: 'filter', placeholder: 'Search this directory', 'aria-label': 'Search this directory',
    '.value': at.filter, oninput() { setFilter(this.value); }}));

/** @param {Entry[]} chosen @param {boolean} writable */
const selectionBar = (chosen, writable) => h('div', {class: 'row selection panel', role: 'group', 'aria-label': 'Selected files'},
  h('b', {role: 'status'}, `${number(chosen.length)} selected`), downloadButton(chosen), !batch && changeButtons(chosen, writable),
  h('button', {class: 'quiet', onclick() { at.checked.clear(); changed(); }}, 'Clear'));

// Says above the table when it does not show everything.
/** @param {Listing} list @param {number} found @param {number} shown */
function extent({partial, busy, searched}, found, shown) {
  if (partial && busy) return waiting(searched ? SEARCHING : 'Loading more entries…');
  if (partial) return notice('warning', searched ? `More than ${number(LIMIT)} names match, so this list is partial. Type more of the name.`
    : `This list is partial: the directory has more than ${number(LIMIT)} entries. Search finds any of them.`);
  return found > shown && h('p', {class: 'soft'}, `Showing ${number(shown)} of ${plural(found, 'entry', 'entries')}.`);
}

/** @param {Listing} list @param {boolean} writable @param {Health} health */
function contents(list, writable, health) {
  const {here, filter} = at;
  if (list.error) return errorPanel(list.error, {name: nameOf(here), texts: {not_found: it => [`The directory ${it} does not exist.`]}},
    here !== ROOT && h('a', {class: 'button', href: view(parent(here))}, 'Go to the parent directory'));
  if (!list.entries || (list.busy && list.partial && !list.entries.length)) return waiting(list.searched && SEARCHING);
  const found = matching(list), rows = found.slice(0, at.shown), chosen = rows.filter(e => at.checked.has(e.href));
  if (at.reveal && !list.busy) { // A link to a file that is not among the rows searches for it.
    at.reveal = false;
    if (!rows.some(e => bare(e.href) === at.open)) queueMicrotask(() => setFilter(nameOf(at.open)));
  }
  if (!found.length && filter) return [emptyPanel(`No name in this directory contains ${quoted(filter)}`),
    !inSnapshot(here) && deletedVersions(here + filter.split('/').map(encode).join('/'))];
  if (!found.length) return emptyPanel('This directory is empty', writable && 'Drop files or directories on this page to upload them.');
  return [
    extent(list, found.length, rows.length),
    memoized([found, at, at.shown, at.open, revision, writable, health.noData], 'table', 'names',
      () => fileTable(rows, chosen, writable, health)),
    found.length > rows.length && h('button', {onclick() { at.shown += ROWS; draw(); }}, 'Show more'),
    chosen.length > 0 && selectionBar(chosen, writable),
  ];
}

/** @param {string} here @param {string} href @param {Health} health */
export function files(here, href, health) {
  const open = href === here ? '' : href;
  if (at.here !== here) at = initialState(here);
  if (at.open !== open) {
    Object.assign(at, {open, panel: 'Preview', reveal: !!open});
    forgetPreview();
  }
  const list = listing(here, at.filter), writable = may('write') && !inSnapshot(here) && !list.readOnly;
  at.protection = list.protection;
  acceptDrops(writable && here);
  return [
    protectionNotice(list.protection, list.protection?.versioning && [' ', h('a', {href: view(here, 'trash')}, 'Show deleted objects')]),
    toolbar(writable),
    uploadProgress(here),
    batch && batch.of > 1 && h('div', {class: 'panel sending', 'data-key': 'batch'}, `${batch.verb} ${plural(batch.of, 'item')}…`,
      bar(batch.done / batch.of, `${number(batch.done)} done`)),
    contents(list, writable, health),
  ];
}
