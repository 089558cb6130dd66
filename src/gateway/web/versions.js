// The Versions panel of an open file, which previews, downloads and restores its previous versions from snapshots, the trash and S3.
import {changed, fetchJson} from './api.js';
import {question, showFailure, showSuccess} from './dialogs.js';
import {errorPanel} from './errors.js';
import {joined, number, plural, quoted, size, timestamp} from './format.js';
import {reload} from './listing.js';
import {may} from './login.js';
import {nameOf, parent, pathOf} from './paths.js';
import {preview} from './preview.js';
import {retention} from './trash.js';
import {h, waiting} from './ui.js';

const ROWS = 500, NAMES = 3; // versions that are listed, and snapshots that are named in one row

/** @typedef {{name: string, href: string}} VersionedFile */
/** @type {{href?: string, deleted?: boolean, list?: Version[], error?: unknown, previewed?: Version | null}} */
let current = {};

/** @param {string} href */
export async function loadVersions(href, deleted = false) {
  current = {href, deleted};
  const c = current;
  try {
    c.list = (await fetchJson(`${href}?versions`, {wait: 60000})).versions;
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

/** @param {VersionedFile} file @param {Version} v */
async function restore({name, href}, v) {
  const undo = v.version_id ? 'The bucket keeps both.'
    : await retention([parent(href)], 'the replaced version', 'it is kept under another name unless a snapshot has it');
  const text = `The current version will be replaced by that of ${when(v)}. ${undo}`;
  if (!await question({title: `Restore this version of ${quoted(name)}?`, text, buttons: [['yes', 'Restore', 'main']]})) return;
  await fetchJson(`${href}?${restoreQuery(v)}`, {method: 'POST', wait: 600000});
  showSuccess(`Restored ${quoted(name)} to the version of ${when(v)}.`);
  reload();
  await loadVersions(href);
}

/** @param {Version} v */
function source(v) {
  const all = v.snapshots || (v.snapshot ? [v.snapshot] : []), more = all.length - NAMES;
  if (!all.length) return v.when && !v.version_id ? ', in the trash' : '';
  return `, ${v.when ? '' : 'also '}in ${all.length > 1 ? 'snapshots' : 'snapshot'} ` +
    joined([...all.slice(0, NAMES).map(quoted), ...(more > 0 ? [`${number(more)} more`] : [])]);
}

/** @param {VersionedFile} file @param {Version} v */
function row(file, v) {
  const open = current.previewed === v;
  /** @param {string} verb */
  const label = verb => `${verb} the version of ${when(v)}`;
  return h('li', {'data-key': v.when ? `${v.snapshot} ${v.id} ${v.version_id}` : 'now'},
    h('div', null, v.when ? when(v) : 'Current version',
      h('small', null, v.delete_marker ? 'Delete marker' : size(v.size), v.version_id && `, S3 version ${v.version_id}`, source(v))),
    v.when && v.href && [
      h('button', {'aria-label': label('Preview'), 'aria-expanded': String(open),
        onclick() { current.previewed = open ? null : v; changed(); }}, 'Preview'),
      h('a', {class: 'button', href: v.href, download: file.name, 'aria-label': label('Download')}, 'Download')],
    v.when && !v.delete_marker && may('write') && h('button', {'aria-label': label('Restore'),
      onclick: () => restore(file, v).catch(e => showFailure(e, file))}, 'Restore'),
    open && preview({name: file.name, href: v.href, size: v.size, etag: v.when}));
}

/** @param {VersionedFile} file */
export function versions(file) {
  const {list, error} = current;
  if (!list) return error ? errorPanel(error, file) : waiting();
  return h('section', {class: 'versions', 'aria-label': `Versions of ${file.name}`},
    list.length > ROWS && h('p', {class: 'soft'}, `Showing the ${number(ROWS)} most recent of ${plural(list.length, 'version')}.`),
    list.some(v => v.when) ? h('ul', null, list.slice(0, ROWS).map(v => row(file, v)))
      : h('p', {class: 'soft'}, 'No snapshot has a different version of this file, and there is none in the trash.'));
}

// A deleted file has no row in its directory, so its versions are found by its path.
/** @param {string} href */
export const deletedVersions = href => h('div', {class: 'panel'},
  current.deleted && current.href === href ? versions({name: nameOf(href), href})
    : h('button', {onclick: () => loadVersions(href, true)}, `Show previous versions of ${quoted(pathOf(href))}`));
