// The dialogs and requests that create a directory, and that rename, move or delete files and directories. Nothing is overwritten. An
// operation on several entries continues after a failure, and reports how many of them succeeded.
import {ApiError, draw, fetchJson, fetchPages} from './api.js';
import {field, form, question, showError, showSuccess} from './dialogs.js';
import {explain} from './errors.js';
import {number, plural, quoted, size, withoutHidden} from './format.js';
import {reload} from './listing.js';
import {ROOT, bare, leaf, nameOf, parent, pathOf, resolve, view} from './paths.js';
import {mixedPromise, trashPromise} from './protection.js';
import {quotaAddress, refreshSpace} from './quotas.js';
import {fill, find, h, icon, waiting} from './ui.js';

const AT_ONCE = 4, ERRORS_SHOWN = 3, PICKER_MAX = 5000;

/** @param {Entry} e */
export const isDirectory = e => e.type === 'directory';
/** @param {Entry[]} list */
const describe = list => list.length === 1 ? quoted(list[0].name) : plural(list.length, 'item');
/** @param {string} href */
const destination = href => ({name: nameOf(href), parent: pathOf(parent(href))});
/** @param {Entry} e @param {string} href */
const moveTo = (e, href) => fetchJson(bare(e.href), {method: 'MOVE', headers: {Destination: href, Overwrite: 'F'}});

/** @type {Progress & {verb: string} | null} */
export let batch = null; // set while several entries are being changed

// Applies @change to each entry and reports the outcome, including every failure. @verbs: [in progress, done].
/**
 * @param {Entry[]} list
 * @param {[string, string]} pair
 * @param {(e: Entry) => Promise<unknown>} change
 * @param {(e: Entry) => About} [about]
 */
async function forEach(list, [verb, past], change, about) {
  /** @type {Explanation[]} */
  const errors = [];
  const queue = list.values(), mine = batch = {verb, done: 0, of: list.length}; // The workers share one iterator.
  draw();
  await Promise.all(Array.from({length: AT_ONCE}, async () => {
    for (const e of queue) {
      await change(e).catch(error => errors.push(explain(error, {name: e.name, ...about?.(e)})));
      mine.done++;
      draw();
    }
  }));
  if (batch === mine) batch = null;
  reload();
  refreshSpace();
  if (!errors.length) showSuccess(`${past} ${describe(list)}.`);
  else if (list.length === 1) showError(...errors[0]);
  else showError(`${past} ${number(list.length - errors.length)} of ${plural(list.length, 'item')}.`,
    ...errors.slice(0, ERRORS_SHOWN).map(e => e[0]), errors.length > ERRORS_SHOWN &&
      `${number(errors.length - ERRORS_SHOWN)} more failed.`);
}

/** @param {string} here */
export const makeDirectory = here => form({title: 'New directory', fields: field('Name', 'name', '', {required: true}), button: 'Create',
  about: ({name}) => ({name, to: destination(resolve(here, name))}),
  async submit({name}) {
    await fetchJson(resolve(here, name), {method: 'MKCOL'});
    location.hash = view(`${resolve(here, name)}/`);
  }});

/** @param {Protection} [protection] */
const historyStays = protection => protection?.versioning ? 'Previous versions stay under the old name.' : undefined;

/** @param {Entry} e @param {string} here @param {Protection} [protection] */
export function rename(e, here, protection) {
  const shown = withoutHidden(e.name), dot = isDirectory(e) ? 0 : shown.lastIndexOf('.');
  return form({title: `Rename ${quoted(e.name)}`, button: 'Rename', text: historyStays(protection),
    fields: field('New name', 'name', shown, {required: true, 'data-select': dot > 0 ? dot : shown.length}),
    about: ({name}) => ({name: e.name, to: destination(resolve(here, name))}),
    async submit({name}) {
      if (name === e.name) return;
      await moveTo(e, resolve(here, name));
      location.hash = view(resolve(here, name));
      reload();
    }});
}

// A field for the path of a directory, above a list of subdirectories that fills it in. chosen() is the href in the field.
/** @param {string} start @param {Set<string>} excluded */
function directoryPicker(start, excluded) {
  const label = field('Destination directory', 'path', '', {required: true}), input = find('input', HTMLInputElement, label);
  const list = h('ul', {class: 'picker'});
  let at = start;
  /** @param {Content} text */
  const line = text => h('li', {class: 'soft'}, text);
  /** @param {string} href @param {string} sign @param {string} name */
  const choice = (href, sign, name) => h('li', {'data-key': href},
    h('button', {type: 'button', class: 'quiet', onclick() { enter(href); list.focus(); }}, icon(sign), h('span', null, name)));
  /** @param {string} href */
  async function enter(href) {
    at = href;
    input.value = withoutHidden(pathOf(href));
    const up = href !== ROOT && choice(parent(href), 'up', 'Parent directory');
    fill(list, up, line(waiting()));
    /** @type {Listing} */
    const {entries = [], partial, error} = await fetchPages(href, PICKER_MAX).catch(e => ({error: e}));
    const below = entries.filter(e => isDirectory(e) && !excluded.has(e.href)).sort((a, b) => a.name.localeCompare(b.name));
    if (at === href) fill(list, up, partial && line('This list is incomplete. You can also type a path.'),
      below.map(e => choice(e.href, 'files', e.name)),
      error ? line(explain(error, {name: nameOf(href)})[0]) : !below.length && !partial && line('No subdirectories'));
  }
  list.tabIndex = -1;
  enter(start);
  return {fields: [label, list], chosen: () => input.value === withoutHidden(pathOf(at)) ? at : `${resolve(start, input.value)}/`};
}

/** @param {Entry[]} list @param {string} href */
async function checkDestination(list, href) {
  if ((await fetchJson(href)).protection && list.some(isDirectory)) throw new ApiError(409, {error: 'other_tree'});
}

/** @param {Entry[]} list @param {string} here @param {Protection} [protection] */
export async function move(list, here, protection) {
  const {fields, chosen} = directoryPicker(here, new Set(list.map(e => e.href)));
  /** @type {ErrorTexts} */
  const texts = {not_found: it => [`The directory ${it} does not exist.`], not_directory: it => [`${it} is not a directory.`],
    other_tree: it => [`Directories cannot be moved to ${it}, because it is versioned or write-once.`]};
  if (!await form({title: `Move ${describe(list)}`, text: historyStays(protection), fields, button: 'Move',
    about: () => ({name: pathOf(chosen()), texts}), submit: () => checkDestination(list, chosen())})) return;
  /** @param {Entry} e */
  const target = e => chosen() + leaf(e.href);
  await forEach(list, ['Moving', 'Moved'], e => moveTo(e, target(e)),
    e => ({to: {...destination(target(e)), name: pathOf(target(e))}}));
}

// What is about to be deleted.
/** @param {Entry[]} list */
async function contents(list) {
  const directories = list.filter(isDirectory), bytes = list.reduce((sum, e) => sum + e.size, 0);
  if (!directories.length) return `${list.length === 1 ? 'Its size is' : 'Their total size is'} ${size(bytes)}.`;
  if (list.length > 1) return `This includes ${plural(directories.length, 'directory and its', 'directories and their')} contents.`;
  /** @type {Partial<Space>} */
  const {usage} = await fetchJson(quotaAddress(list[0].href), {wait: 3000}).catch(() => ({}));
  return `This deletes the directory and everything in it${usage?.files ? ` (${plural(usage.files, 'file')}, ${size(usage.bytes)})` : ''}.`;
}

// Whether that can be undone. A bucket keeps only regular files.
/** @param {Entry[]} list @param {string} here @param {Protection} [protection] */
function undo(list, here, protection) {
  const directories = list.map(e => isDirectory(e) ? e.href : here), it = list.length === 1 ? 'it' : 'them';
  if (!protection?.versioning || !list.some(e => e.type === 'file' || isDirectory(e))) return trashPromise(directories, it);
  if (!protection.keeps_all_files) return mixedPromise(directories);
  return list.length === 1 && !isDirectory(list[0])
    ? 'The bucket keeps it as a previous version, which you can restore from the list of deleted objects.'
    : 'The bucket keeps the files as previous versions, which you can restore one by one from the list of deleted objects.';
}

// What would make the gateway refuse to delete a directory.
/** @param {Entry[]} list @param {Protection} [protection] */
function obstacles(list, protection) {
  if (!list.some(isDirectory)) return '';
  const what = protection?.versioning ? 'snapshots' : protection ? 'snapshots or locked files'
    : 'snapshots, locked files or a versioned bucket that is not empty';
  return list.length === 1 ? `Nothing is deleted if it contains ${what}.` : `A directory is left unchanged if it contains ${what}.`;
}

/** @param {Entry[]} list @param {string} here @param {Protection} [protection] */
export async function remove(list, here, protection) {
  const text = (await Promise.all([contents(list), undo(list, here, protection), obstacles(list, protection)])).join(' ').trim();
  if (!await question({title: `Delete ${describe(list)}?`, text, buttons: [['yes', 'Delete', 'main danger']]})) return;
  /** @type {ErrorTexts} */
  const texts = {forbidden: it => [`${it} cannot be deleted, because it is locked or contains a locked file.`, 'Nothing was deleted.']};
  await forEach(list, ['Deleting', 'Deleted'], e => fetchJson(e.href + (isDirectory(e) ? '?recursive' : ''), {method: 'DELETE'}),
    () => ({texts}));
}
