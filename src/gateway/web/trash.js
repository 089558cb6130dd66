// The Trash view of a directory, which lists what was deleted in or below it and restores entries. In a versioned bucket, it
// begins with the deleted objects, which are not in the trash.
import {draw, fetchJson, fetchPages, poll, refetch} from './api.js';
import {deletedObjects, refreshDeleted} from './deleted.js';
import {showFailure, showResult} from './dialogs.js';
import {errorPanel} from './errors.js';
import {DASH, duration, number, plural, quoted, size, timestamp} from './format.js';
import {reload} from './listing.js';
import {may} from './login.js';
import {nameOf, pathOf, view} from './paths.js';
import {protectedBuckets, protectionNotice, restoreWarnings} from './protection.js';
import {refreshSpace} from './quotas.js';
import {buttonsCell, cell, emptyPanel, fileIcon, h, notice, table, timeTag, waiting} from './ui.js';

const LIMIT = 5000, ROWS = 200; // entries that are kept in memory, and rows that are rendered at a time
const BUCKETS = 10; // that the notice about deleted objects names

let at = {here: '', filter: '', shown: ROWS};

/** @param {string} address */
async function load(address) {
  const list = /** @type {Trash} */ (await fetchPages(address, LIMIT));
  list.entries.sort((a, b) => b.removed.localeCompare(a.removed));
  return list;
}

/** @param {TrashEntry} e */
const versionTime = e => timestamp(e.version_time, {seconds: true});

/** @param {TrashEntry} e @param {string} address */
async function restore(e, address) {
  /** @type {ErrorTexts} */
  const texts = {exists: it => [`${it} cannot be restored, because that name is in use again.`,
    e.superseded ? 'To replace the current file, restore this version from its Versions tab.' : 'Rename the existing one first.']};
  try {
    const report = await fetchJson(`${e.href}?restore=${e.id}`, {method: 'POST', wait: 600000});
    showResult(`Restored ${quoted(e.name)}${e.superseded ? ` to the version of ${versionTime(e)}` : ''}.`, restoreWarnings(report));
  } catch (error) {
    showFailure(error, {name: e.name, texts});
  }
  refetch(address);
  refreshDeleted(at.here);
  reload();
  refreshSpace();
}

/** @param {TrashEntry} e @param {string} address */
const row = (e, address) => h('tr', {'data-key': `${e.href} ${e.id}`},
  h('th', {scope: 'row'}, h('div', {class: 'named'}, fileIcon(e.type), h('span', null, e.name,
    e.superseded && h('small', null, `Previous version of ${versionTime(e)}`)))),
  cell('Size', size(e.size), e.type === 'directory' && h('small', null, plural(e.files, 'file'))),
  cell('Deleted', timeTag(e.removed, {seconds: true}), h('small', null, 'expires ', timeTag(e.until))),
  cell('Deleted by', e.by || DASH),
  buttonsCell(may('write') && h('button', {'aria-label': `Restore ${e.name}`, onclick: () => restore(e, address)}, 'Restore')));

// Someone who has deleted an object may well look for it in the trash above its bucket.
/** @param {string} here */
function bucketsBelow(here) {
  const buckets = protectedBuckets().value?.buckets.filter(b => b.protection.has_versions && b.href.startsWith(here)) || [];
  return buckets.length > 0 && notice('info', ['Versioned buckets list their deleted objects separately: ',
    buckets.slice(0, BUCKETS).map((b, i) => [i > 0 && ', ', h('a', {href: view(b.href, 'trash')}, pathOf(b.href))]),
    buckets.length > BUCKETS && ` and ${number(buckets.length - BUCKETS)} more`]);
}

/** @param {Trash} list */
function purpose({keep_seconds: keep, protection}) {
  if (!keep) return 'The trash is turned off for this directory.';
  const what = protection?.versioning ? 'Deleted versions, directories, and files that were not versions'
    : 'Files deleted in this directory';
  return `${what} can be restored for ${duration(keep)}.`;
}

/** @param {string} here */
export function trash(here) {
  if (at.here !== here) at = {here, filter: '', shown: ROWS};
  const address = `${here}?removed`, {value, error} = poll(address, 30000, load);
  if (error || !value) return error ? errorPanel(error, {name: nameOf(here)}) : waiting();
  const {entries, partial, protection} = value, found = entries.filter(e => e.name.toLowerCase().includes(at.filter.toLowerCase()));
  return [
    protection ? protectionNotice(protection) : bucketsBelow(here),
    protection?.versioning && deletedObjects(here, protection),
    h('div', {class: 'title', 'data-key': 'trash'}, h('div', null, h('h2', null, 'Trash'), h('p', {class: 'soft'}, purpose(value))),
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
