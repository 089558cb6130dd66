// The Versions panel of an open file, which previews, downloads and restores its previous versions from snapshots, the trash and S3.
import {changed, fetchJson} from './api.js';
import {question, showFailure, showResult} from './dialogs.js';
import {errorPanel} from './errors.js';
import {joined, number, plural, quoted, size, timestamp} from './format.js';
import {reload} from './listing.js';
import {may} from './login.js';
import {nameOf, parent, pathOf} from './paths.js';
import {preview} from './preview.js';
import {lockText, lockWarning, restoreWarnings, trashPromise} from './protection.js';
import {h, waiting} from './ui.js';

const ROWS = 500, NAMES = 3; // versions that are listed, and snapshots that are named in one row

/** @typedef {{name: string, href: string, restored?(): unknown}} VersionedFile */
/** @type {{href?: string, deleted?: boolean, list?: Version[], protection?: Protection, error?: unknown, previewed?: Version | null}} */
let current = {};

/** @param {string} href */
export async function loadVersions(href, deleted = false) {
  current = {href, deleted};
  const c = current;
  try {
    ({versions: c.list, protection: c.protection} = await fetchJson(`${href}?versions`, {wait: 60000}));
  } catch (e) {
    c.error = e;
  }
  changed();
}

/** @param {Version} v */
const when = v => timestamp(v.when, {seconds: true});

/** @param {Version} v */
function restoreQuery(v) {
  if (v.version_id) return `version_id=${v.version_id}`;
  return v.snapshot ? `version=${v.href.match(/\/\.snapshots\/([^/]+)/)?.[1]}` : `restore=${v.id}&over`;
}

/** @typedef {{exists: boolean, isVersion?: boolean, protection?: Protection}} Present the file's state before a restore */

/** @param {VersionedFile} file @param {Version} v @param {Present} present */
async function consequence({href}, v, {exists, isVersion, protection}) {
  if (!exists) return `The file will be restored to the version of ${when(v)}.`;
  const undo = v.version_id || isVersion || protection?.keeps_all_files ? 'The bucket keeps the replaced version.'
    : await trashPromise([parent(href)], 'the replaced version', 'it is kept under another name unless a snapshot has it');
  return `The current version will be replaced by that of ${when(v)}. ${undo}`;
}

// A file that has appeared since the dialog said that there was none is not replaced.
/** @param {VersionedFile} file @param {Version} v @param {Present} present */
export async function restoreVersion(file, v, present) {
  const {name, href} = file, text = `${await consequence(file, v, present)} ${lockWarning(present.protection, !!v.version_id)}`.trim();
  if (!await question({title: `Restore this version of ${quoted(name)}?`, text, buttons: [['yes', 'Restore', 'main']]})) return;
  try {
    const report = await fetchJson(`${href}?${restoreQuery(v)}`, {method: 'POST', wait: 600000,
      headers: present.exists ? {} : {'If-None-Match': '*'}});
    showResult(`Restored ${quoted(name)} to the version of ${when(v)}.`, restoreWarnings(report));
  } catch (e) {
    showFailure(e, {name});
  }
  reload();
  file.restored?.();
  if (current.href === href) await loadVersions(href);
}

/** @param {Version} v */
function source(v) {
  const all = v.snapshots || (v.snapshot ? [v.snapshot] : []), more = all.length - NAMES;
  if (v.superseded) return ', a deleted version in the trash';
  if (!all.length) return v.when && !v.version_id ? ', in the trash' : '';
  return `, ${v.when ? '' : 'also '}in ${all.length > 1 ? 'snapshots' : 'snapshot'} ` +
    joined([...all.slice(0, NAMES).map(quoted), ...(more > 0 ? [`${number(more)} more`] : [])]);
}

/** @param {VersionedFile} file @param {Version} v @param {Present | null} present null if the user cannot replace the file */
function row(file, v, present) {
  const open = current.previewed === v;
  /** @param {string} verb */
  const label = verb => `${verb} the version of ${when(v)}`;
  return h('li', {'data-key': v.when ? `${v.snapshot} ${v.id} ${v.version_id}` : 'now'},
    h('div', null, v.when ? when(v) : 'Current version',
      h('small', null, v.delete_marker ? 'Delete marker' : size(v.size), v.version_id && `, S3 version ${v.version_id}`, source(v)),
      v.lock && h('small', null, lockText(v.lock))),
    v.when && v.href && [
      h('button', {'aria-label': label('Preview'), 'aria-expanded': String(open),
        onclick() { current.previewed = open ? null : v; changed(); }}, 'Preview'),
      h('a', {class: 'button', href: v.href, download: file.name, 'aria-label': label('Download')}, 'Download')],
    v.when && !v.delete_marker && present && h('button', {'aria-label': label('Restore'),
      onclick: () => restoreVersion(file, v, present)}, 'Restore'),
    open && preview({name: file.name, href: v.href, size: v.size, etag: v.when}));
}

/** @param {VersionedFile} file */
export function versions(file) {
  const {list, protection, error} = current;
  if (!list) return error ? errorPanel(error, file) : waiting();
  const now = list.find(v => !v.when), locked = !!now?.lock && !protection?.versioning;
  const present = may('write') && !locked ? {exists: !!now, isVersion: !!now?.in_bucket, protection} : null;
  return h('section', {class: 'versions', 'aria-label': `Versions of ${file.name}`},
    locked && list.length > 1 && h('p', {class: 'soft'}, 'A locked file cannot be replaced by a previous version.'),
    list.length > ROWS && h('p', {class: 'soft'}, `Showing the ${number(ROWS)} most recent of ${plural(list.length, 'version')}.`),
    list.some(v => v.when) ? h('ul', null, list.slice(0, ROWS).map(v => row(file, v, present)))
      : h('p', {class: 'soft'}, protection?.versioning ? 'This file has no previous versions.'
        : 'No snapshot has a different version of this file, and there is none in the trash.'));
}

// A deleted file has no row in its directory, so its versions are found by its path.
/** @param {string} href */
export const deletedVersions = href => h('div', {class: 'panel'},
  current.deleted && current.href === href ? versions({name: nameOf(href), href})
    : h('button', {onclick: () => loadVersions(href, true)}, `Show previous versions of ${quoted(pathOf(href))}`));
