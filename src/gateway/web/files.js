// A directory: its names, what can be done with one of them, and files on their way into it.
import {changes, copies, look} from './copies.js';
import {ask, draw} from './live.js';
import {forbids, may} from './login.js';
import {removed, removedButton, wayBack} from './removed.js';
import {bar, cell, duration, encode, failed, h, icon, many, moment, number, question, refused, say, sentence, size, state,
  unless, waiting} from './ui.js';
import {lookBack, looks, versions} from './versions.js';
import {LARGE, begin, chosen, dropped, forget, onUploaded, pause, progress, resume, stop, uploads} from './uploads.js';

const KEPT = 20000, SHOWN = 500; // names of a directory in this page's memory; rows at once
const FRESH_MS = 10000;
const collator = new Intl.Collator(undefined, {numeric: true});
const ORDERS = {name: (a, b) => collator.compare(a.name, b.name), size: (a, b) => b.size - a.size,
  mtime: (a, b) => b.mtime.localeCompare(a.mtime)};

let dir = {}, order = 'name', filter = '', shown = SHOWN;
const readable = path => path.split('/').map(p => { try { return decodeURIComponent(p); } catch { return p; } }).join('/');

// All names of a directory, page after page.
async function read(address) {
  const d = dir = {address, entries: dir.address === address ? dir.entries : null, busy: true};
  const entries = [];
  try {
    for (let next = '', page; next !== null && entries.length < KEPT; next = page.next) {
      page = await ask(address + (next && `?after=${encodeURIComponent(next)}`));
      entries.push(...page.entries);
      d.more = page.next !== null;
      if (d !== dir) return;
      if (!d.entries) { d.entries = [...entries]; draw(); }
    }
    if (JSON.stringify(d.entries) !== JSON.stringify(entries)) d.entries = entries;
  } catch (e) {
    if (!d.entries || e.status === 404) d.error = e;
  }
  d.busy = false;
  d.at = Date.now();
  draw();
}
const reread = () => dir.address && read(dir.address);
onUploaded(reread);

// ---- one entry ----

const isDir = e => e.type === 'directory';
const page = href => '#' + href; // /files/a/b is at #/files/a/b

async function rename(e, here) {
  const dot = isDir(e) ? 0 : e.name.lastIndexOf('.'),
    name = await question({title: `Rename “${e.name}”`, text: 'A path like other/name moves it there.',
    field: {name: 'New name', value: e.name, select: dot > 0 ? dot : undefined}, buttons: [['ok', 'Rename', 'main']]});
  if (!name || name === e.name) return;
  const to = (name.startsWith('/') ? '/files/' : here) + name.split('/').filter(p => p).map(encode).join('/');
  await ask(e.href.replace(/\/$/, ''), {method: 'MOVE', headers: {Destination: new URL(to, location.href).href, Overwrite: 'F'}});
  location.hash = to;
  reread();
}

// What a directory has below it: enough of it to know what one is about to do.
async function count(address) {
  const queue = [address], sum = {n: 0, bytes: 0, more: false};
  for (let i = 0; i < queue.length; i++) {
    for (let next = ''; next !== null;) {
      if (i > 50 || sum.n > 5000) return {...sum, more: true};
      const list = await ask(queue[i] + (next && `?after=${encodeURIComponent(next)}`));
      for (const e of list.entries) {
        sum.n++;
        sum.bytes += isDir(e) ? 0 : e.size;
        if (isDir(e)) queue.push(e.href);
      }
      next = list.next;
    }
  }
  return sum;
}

async function remove(e, here) {
  const inside = isDir(e) && await count(e.href);
  const things = inside && `${inside.more ? 'More than ' : ''}${many(inside.n, 'file and directory', 'files and directories')} in it`;
  const what = !inside ? `The file has ${size(e.size)}.` : !inside.n ? 'The directory is empty.'
    : `${things}, ${size(inside.bytes)}, are deleted, too.`;
  if (!await question({title: `Delete “${e.name}”?`, text: `${what} ${await wayBack(here)}`,
    buttons: [['yes', 'Delete', 'main danger']]})) return;
  await ask(e.href + (inside?.n ? '?recursive' : ''), {method: 'DELETE'});
  say(`“${e.name}” is deleted`);
  location.hash = here;
  reread();
}

async function makeDirectory(here) {
  const name = await question({title: 'New folder', field: {name: 'Name', value: ''}, buttons: [['ok', 'Make it', 'main']]});
  if (!name) return;
  const address = here + name.split('/').filter(p => p).map(encode).join('/');
  await ask(address, {method: 'MKCOL'});
  location.hash = address + '/';
}

const act = (fn, ...args) => () => fn(...args).catch(failed);

const actions = (e, here) => h('tr', {'data-key': 'actions', class: 'actions'}, h('td', {colspan: 4}, h('div', {class: 'row'},
  isDir(e) ? [h('a', {class: 'button', href: page(e.href)}, 'Open'),
    h('a', {class: 'button', href: `${e.href}?archive=zip`, download: `${e.name}.zip`}, 'Download as zip')]
    : [h('a', {class: 'button', href: e.href, target: '_blank'}, 'Open'),
      h('a', {class: 'button', href: e.href, download: e.name}, 'Download')],
  e.type === 'file' && h('button', {onclick: act(lookBack, e.href)}, 'Versions'),
  e.type === 'file' && !forbids('cluster') && [h('button', {onclick: () => look(e.href, 'explain')}, 'Copies'),
    h('button', {onclick: () => look(e.href, 'verify')}, 'Verify')],
  may('write') && [h('button', {onclick: act(rename, e, here)}, 'Rename'),
    h('button', {class: 'danger', onclick: act(remove, e, here)}, 'Delete')]), versions(e.name, e.href, reread), copies(e.href)));

function row(e, here, selected) {
  const open = e.href.replace(/\/$/, '') === selected;
  return [h('tr', {'data-key': e.href, class: open && 'open'},
    h('th', {scope: 'row'}, icon(isDir(e) ? 'files' : e.type === 'symlink' ? 'link' : 'file'),
      h('a', {class: 'name', href: isDir(e) ? page(e.href) : page(open ? here : e.href), 'aria-expanded': !isDir(e) && String(open)},
        e.name)),
    cell('Size', isDir(e) ? '' : e.type === 'symlink' ? 'link' : size(e.size)),
    cell('Changed', moment(Date.parse(e.mtime))),
    h('td', {class: 'last'}, h('a', {class: 'button quiet', href: page(open ? here : e.href.replace(/\/$/, '')),
      'aria-label': `What can be done with ${e.name}`, 'aria-expanded': String(open)}, icon('more')))),
  open && actions(e, here)];
}

// ---- uploads ----

const percent = (part, all) => `${Math.floor(100 * part / (all || 1))} %`;
const button = (text, fn, item) => h('button', {class: 'quiet', 'aria-label': `${text}: ${item.name}`, onclick: () => fn(item)}, text);

function sending() {
  const {total, sent, speed, left} = progress(), of = name => uploads.filter(u => u.state === name),
    going = [...of('going'), ...of('paused')], waits = of('waiting').length, busy = of('going').length > 0;
  return h('section', {class: 'panel sending', 'aria-label': 'Uploads'},
    going.length > 0 && h('div', null, h('p', null,
      h('b', null, `${busy ? 'Uploading' : 'Paused:'} ${waits + going.length > 1 ? many(waits + going.length, 'file') : going[0].name}`),
      ' ',
      busy && speed > 0 && h('span', {class: 'soft'}, `${size(speed)}/s, ${left < 5 ? 'a moment' : duration(left)} left`)),
        bar(sent / total, `${percent(sent, total)} sent`)),
    h('ul', null, going.map(u => h('li', {'data-key': u.target}, h('span', null, u.name),
      h('span', {class: 'soft'}, u.state === 'paused' ? 'paused' : u.trouble ? `${u.trouble}, trying again` : percent(u.sent, u.size)),
      u.state === 'paused' ? button('Go on', resume, u) : u.size >= LARGE && button('Pause', pause, u), button('Cancel', stop, u))),
    of('failed').slice(0, 20).map(u => h('li', {'data-key': u.target}, state('error', u.name),
      h('span', {class: 'soft'}, sentence(u.error.message)), button('Close', forget, u)))));
}

const picker = (text, more) => h('label', {class: 'button' + (more.webkitdirectory ? ' wide' : ' main')}, text,
  h('input', {type: 'file', class: 'unseen', multiple: true, ...more,
    onchange() { if (this.files.length) begin(chosen(this), dir.address); this.value = ''; }}));

let over = 0;
function drag(e) {
  if (![...e.dataTransfer?.types || []].includes('Files')) return;
  const here = location.hash.startsWith('#/files') && may('write');
  e.preventDefault(); // else the browser would leave this page for the file
  clearTimeout(over);
  document.body.classList.toggle('over', here && e.type === 'dragover');
  over = setTimeout(() => document.body.classList.remove('over'), 300);
  if (!here) e.dataTransfer.dropEffect = 'none';
  else if (e.type === 'drop') dropped(e.dataTransfer).then(list => begin(list, dir.address)).catch(failed);
}
for (const type of ['dragover', 'drop']) addEventListener(type, drag);

// ---- the page ----

function arrows(e) {
  const step = {ArrowDown: 1, ArrowUp: -1}[e.key], names = [...document.querySelectorAll('a.name')], at = names.indexOf(e.target);
  if (!step || at < 0) return;
  e.preventDefault();
  names[at + step]?.focus();
}

function crumbs(here) {
  const parts = here.split('/').slice(2, -1);
  return h('h1', {class: 'crumbs'}, h('a', {href: '#/files/'}, 'Files'),
    parts.map((p, i) => [' / ', h('a', {href: `#/files/${parts.slice(0, i + 1).join('/')}/`}, readable(p))]));
}

export function files(now, typed) {
  const rest = typed.replace(/[^\w.~%/-]+/g, encode), cut = rest.lastIndexOf('/') + 1, here = '/files/' + rest.slice(0, cut),
    selected = '/files/' + rest;
  if (dir.address !== here) { filter = ''; shown = SHOWN; read(here); }
  else if (!dir.busy && Date.now() - dir.at > FRESH_MS && !(dir.entries?.length > 1000)) read(here); // others change it, too
  const {entries, error, more} = dir;
  const wanted = filter.toLowerCase(), found = (entries || []).filter(e => e.name.toLowerCase().includes(wanted));
  found.sort((a, b) => isDir(b) - isDir(a) || ORDERS[order](a, b) || ORDERS.name(a, b));
  const column = (name, key) => h('th', {scope: 'col', 'aria-sort': order === key && 'ascending'},
    h('button', {class: 'quiet', onclick() { order = key; draw(); }}, name));
  return [
    h('div', {class: 'title'}, crumbs(here), h('div', {class: 'row'},
      may('write') && [picker('Upload', {}), picker('Upload folder', {webkitdirectory: true}),
      h('button', {onclick: act(makeDirectory, here)}, 'New folder')],
      h('a', {class: 'button wide', href: `${here}?archive=zip`, download: ''}, 'Download all'),
      removedButton(here),
      h('input', {type: 'search', id: 'filter', placeholder: 'Filter', 'aria-label': 'Only names with',
        oninput() { filter = this.value; shown = SHOWN; draw(); }}))),
    uploads.length > 0 && sending(),
    removed(here, reread),
    error ? refused(error)
      : !entries ? waiting()
        : !found.length ? h('section', {class: 'panel empty'}, h('h2', null, filter ? 'No such name here' : 'Nothing here yet'),
          !filter && may('write') && h('p', {class: 'soft'}, 'Drop files or folders anywhere on this page to upload them.'))
          : unless([entries, order, filter, shown, selected, changes, looks, may('write')], 'table', 'names', () =>
            h('table', {class: 'list', id: 'names', 'aria-label': 'Files', onkeydown: arrows},
            h('thead', null, h('tr', null, column('Name', 'name'), column('Size', 'size'), column('Changed', 'mtime'), h('td'))),
            h('tbody', null, found.slice(0, shown).map(e => row(e, here, selected))))),
    found.length > shown && h('button', {onclick() { shown += SHOWN; draw(); }},
      `Show more: ${number(found.length - shown)} names are left`),
    more && entries?.length >= KEPT && h('p', {class: 'soft'},
      `This directory has more than ${number(KEPT)} names. Here are the first that it gave.`),
  ];
}
