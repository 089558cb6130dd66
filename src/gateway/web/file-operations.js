// The dialogs and requests that create a directory, and that rename, move or delete files and directories. Nothing is overwritten. An
// operation on several entries continues after a failure, and reports how many of them succeeded.
import {draw, fetchJson, fetchPages} from './api.js';
import {field, form, question, showError, showSuccess} from './dialogs.js';
import {explain} from './errors.js';
import {number, plural, quoted, size, withoutHidden} from './format.js';
import {reload} from './listing.js';
import {ROOT, bare, leaf, nameOf, parent, pathOf, resolve, view} from './paths.js';
import {quotaAddress, refreshSpace} from './quotas.js';
import {retention} from './trash.js';
import {fill, h, icon, waiting} from './ui.js';

const AT_ONCE = 4, ERRORS_SHOWN = 3, PICKER_MAX = 5000;

export const isDirectory = e => e.type === 'directory';
const describe = list => list.length === 1 ? quoted(list[0].name) : plural(list.length, 'item');
const destination = href => ({name: nameOf(href), parent: pathOf(parent(href))});
const moveTo = (e, href) => fetchJson(bare(e.href), {method: 'MOVE', headers: {Destination: href, Overwrite: 'F'}});

export let batch = null; // {verb, done, of} while several entries are being changed

// Applies @change to each entry and reports the outcome, including every failure. @verbs: [in progress, done].
async function forEach(list, [verb, past], change, about) {
  const errors = [], queue = [...list], mine = batch = {verb, done: 0, of: list.length};
  draw();
  await Promise.all(Array.from({length: AT_ONCE}, async () => {
    for (let e; (e = queue.shift()); mine.done++, draw())
      await change(e).catch(error => errors.push(explain(error, {name: e.name, ...about?.(e)})));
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

export const makeDirectory = here => form({title: 'New directory', fields: field('Name', 'name', '', {required: true}), button: 'Create',
  about: ({name}) => ({name, to: destination(resolve(here, name))}),
  async submit({name}) {
    await fetchJson(resolve(here, name), {method: 'MKCOL'});
    location.hash = view(`${resolve(here, name)}/`);
  }});

export function rename(e, here) {
  const shown = withoutHidden(e.name), dot = isDirectory(e) ? 0 : shown.lastIndexOf('.');
  return form({title: `Rename ${quoted(e.name)}`, button: 'Rename',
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
function directoryPicker(start, excluded) {
  const label = field('Destination directory', 'path', '', {required: true}), input = label.lastChild, list = h('ul', {class: 'picker'});
  let at;
  const choice = (href, sign, name) => h('li', {'data-key': href},
    h('button', {type: 'button', class: 'quiet', onclick() { enter(href); list.focus(); }}, icon(sign), h('span', null, name)));
  async function enter(href) {
    at = href;
    input.value = withoutHidden(pathOf(href));
    const up = href !== ROOT && choice(parent(href), 'up', 'Parent directory'), line = text => h('li', {class: 'soft'}, text);
    fill(list, up, line(waiting()));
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

export async function move(list, here) {
  const {fields, chosen} = directoryPicker(here, new Set(list.map(e => e.href)));
  const texts = {not_found: it => [`The directory ${it} does not exist.`], not_directory: it => [`${it} is not a directory.`]};
  if (!await form({title: `Move ${describe(list)}`, fields, button: 'Move', about: () => ({name: pathOf(chosen()), texts}),
    submit: () => fetchJson(chosen())})) return;
  const target = e => chosen() + leaf(e.href);
  await forEach(list, ['Moving', 'Moved'], e => moveTo(e, target(e)),
    e => ({to: {...destination(target(e)), name: pathOf(target(e))}}));
}

// What is about to be deleted.
async function contents(list) {
  const directories = list.filter(isDirectory), bytes = list.reduce((sum, e) => sum + e.size, 0);
  if (!directories.length) return `${list.length === 1 ? 'Its size is' : 'Their total size is'} ${size(bytes)}.`;
  if (list.length > 1) return `This includes ${plural(directories.length, 'directory and its', 'directories and their')} contents.`;
  const {usage} = await fetchJson(quotaAddress(list[0].href), {wait: 3000}).catch(() => ({}));
  return `This deletes the directory and everything in it${usage?.files ? ` (${plural(usage.files, 'file')}, ${size(usage.bytes)})` : ''}.`;
}

export async function remove(list, here) {
  const directories = list.map(e => isDirectory(e) ? e.href : here);
  const text = (await Promise.all([contents(list), retention(directories, list.length === 1 ? 'it' : 'them')])).join(' ');
  if (!await question({title: `Delete ${describe(list)}?`, text, buttons: [['yes', 'Delete', 'main danger']]})) return;
  await forEach(list, ['Deleting', 'Deleted'], e => fetchJson(e.href + (isDirectory(e) ? '?recursive' : ''), {method: 'DELETE'}));
}
