// The queue of uploads. It transfers two files at a time, and continues while the user visits other pages. A small file is sent with one
// PUT, and a large one with the resumable tus protocol. Transient errors are retried until the user cancels, and an existing file is
// replaced only if the user agrees.
import {ApiError, draw, fetchJson} from './api.js';
import {question, showError, showSuccess} from './dialogs.js';
import {explain} from './errors.js';
import {number, plural, quoted} from './format.js';
import {encode} from './paths.js';

const AT_ONCE = 2;
export const LARGE = 16 << 20; // Uploads of this size or more are resumable.
const PIECE = 32 << 20; // Proxies limit the size of a request.
const TUS = {'Tus-Resumable': '1.0.0'};

export const uploads = []; // {name, target, file, size, sent, state: waiting, going, paused, stopped, done, failed, skipped}
const listeners = [];
export const onUploaded = fn => listeners.push(fn);
let going = 0, at = 0; // the number of uploads in progress, and the index of the first one that has not started
let marks = []; // [time, bytes sent] for the last seconds, to calculate the speed

// Uses XMLHttpRequest, because fetch() does not report the progress of an upload.
function send(item, method, address, headers, body) {
  return new Promise((resolve, reject) => {
    const request = item.request = new XMLHttpRequest(), base = item.sent;
    request.open(method, address);
    for (const [name, value] of Object.entries({'X-Tercet': '1', ...headers})) request.setRequestHeader(name, value);
    if (body) request.upload.onprogress = e => { item.sent = base + e.loaded; item.trouble = null; redraw(); };
    request.onload = () => {
      if (request.status < 300) return resolve(request);
      let said = {};
      try { said = JSON.parse(request.responseText); } catch { /* A proxy's error page is not JSON. */ }
      reject(new ApiError(request.status, said));
    };
    request.onerror = request.onabort = () => reject(new ApiError(0, {error: 'network'}));
    request.send(body);
  });
}

let timer = 0;
function redraw() {
  timer ||= setTimeout(() => { timer = 0; draw(); }, 250);
}

// ---- one file ----

// Retries after transient errors, such as a restart of the gateway, a suspended laptop or a leader election.
async function withRetries(item, fn) {
  for (let tries = 0, before = item.sent; ; tries++) {
    try {
      return await fn();
    } catch (e) {
      const transient = !e.status || e.status === 423 || e.code === 'offset' || [502, 503, 504].includes(e.status);
      if (!transient || item.state !== 'going') throw e;
      item.trouble = e;
    }
    if (item.sent > before) tries = 0;
    before = item.sent;
    redraw();
    await new Promise(resolve => setTimeout(resolve, Math.min(5000, 500 * 2 ** tries)));
    if (item.state !== 'going') throw new ApiError(0, {message: 'stopped'});
  }
}

const time = item => String(Math.floor(item.file.lastModified / 1000));
const uploadWhole = (item, only) => {
  item.sent = 0;
  return send(item, 'PUT', item.target, {...only, 'X-OC-Mtime': time(item), ...(item.file.type && {'Content-Type': item.file.type})},
    item.file);
};

async function directory(item) {
  for (let at = item.target.indexOf('/', item.from); ; at = item.target.indexOf('/', at + 1)) {
    const address = at < 0 ? item.target : item.target.slice(0, at);
    await send(item, 'MKCOL', address).catch(e => { if (e.status !== 405) throw e; }); // 405 means that it exists.
    if (at < 0) return;
  }
}

// localStorage keeps the address of an unfinished upload under this key, so that a later visit can resume the same file.
const storageKey = item => `upload ${item.target} ${item.size} ${time(item)}`;
const bytes = address => address.replace(/%(..)/g, (_, hex) => String.fromCharCode(parseInt(hex, 16)));
const pairs = values => Object.entries(values).filter(v => v[1]).map(([key, value]) => `${key} ${btoa(value)}`).join();

function forgetParts(item) {
  const address = localStorage[storageKey(item)];
  delete localStorage[storageKey(item)];
  if (address) fetchJson(address, {method: 'DELETE', headers: TUS}).catch(() => { /* It expires after a day anyway. */ });
}

async function uploadResumable(item, only) {
  const key = storageKey(item);
  if (!localStorage[key]) {
    const answer = await send(item, 'POST', '/uploads', {...TUS, ...only, 'Upload-Length': item.size,
      'Upload-Metadata': pairs({path: bytes(item.target.slice('/files/'.length)), filetype: item.file.type, mtime: time(item)})});
    localStorage[key] = new URL(answer.getResponseHeader('Location'), location.href).pathname;
  }
  try {
    const offset = answer => { item.sent = Number(answer.getResponseHeader('Upload-Offset')); };
    offset(await send(item, 'HEAD', localStorage[key], TUS));
    while (item.sent < item.size)
      offset(await send(item, 'PATCH', localStorage[key],
        {...TUS, 'Upload-Offset': item.sent, 'Content-Type': 'application/offset+octet-stream'},
        item.file.slice(item.sent, item.sent + PIECE)));
    delete localStorage[key];
  } catch (e) {
    if ([404, 410, 412].includes(e.status)) forgetParts(item);
    throw e.status === 404 ? new ApiError(0, {message: 'the partial upload has expired, so it starts again'}) : e;
  }
}

// The user is asked only once for all the files that were selected together.
function mayReplace(item) {
  return item.batch.answer ||= question({title: `${quoted(item.name)} already exists`,
    text: 'Your choice applies to every file in this upload that already exists.',
    buttons: [['replace', 'Replace', 'main'], ['skip', 'Skip']]});
}

async function upload(item) {
  const method = !item.file ? directory : item.size < LARGE ? uploadWhole : uploadResumable;
  item.state = 'going';
  try {
    await withRetries(item, () => method(item, item.batch.replace ? {} : {'If-None-Match': '*'})).catch(async e => {
      if (e.status !== 412) throw e;
      if (await mayReplace(item) !== 'replace') { item.state = 'skipped'; throw e; }
      item.batch.replace = true;
      return withRetries(item, () => method(item, {}));
    });
    item.state = 'done';
  } catch (e) {
    if (item.state === 'going') item.state = 'failed';
    item.error = e;
  }
  item.request = null;
  if (item.state !== 'paused') item.file = null;
  going--;
  next();
}

// ---- the queue ----

function next() {
  for (; going < AT_ONCE && at < uploads.length; at++) if (uploads[at].state === 'waiting') { going++; upload(uploads[at]); }
  if (!going && uploads.length && !uploads.some(u => u.state === 'paused')) end();
  redraw();
}

function end() {
  const done = uploads.filter(u => u.state === 'done'), failures = uploads.filter(u => u.state === 'failed' && !u.reported);
  const all = done.length + failures.length;
  if (failures.length) showError(...(all > 1 ? [`Uploaded ${number(done.length)} of ${plural(all, 'file')}.`] : []),
    ...explain(failures[0].error, failures[0]));
  else if (done.length) showSuccess(`Uploaded ${done.length === 1 ? quoted(done[0].name) : plural(done.length, 'file')}.`);
  for (const u of failures) u.reported = true;
  uploads.splice(0, uploads.length, ...uploads.filter(u => u.state === 'failed'));
  at = uploads.length;
  marks = [];
  for (const fn of listeners) fn();
}

// Queues @list for the directory with the href @where. Directories in the paths are created.
export function enqueue(list, where) {
  const batch = {};
  for (const {path, file} of list)
    uploads.push({name: path, from: where.length, target: where + path.split('/').map(encode).join('/'), file, size: file?.size || 0,
      sent: 0, state: 'waiting', batch});
  next();
}

function halt(item, state) {
  const busy = item.state === 'going';
  item.state = state;
  item.request?.abort();
  if (!busy) next();
}

export const pause = item => halt(item, 'paused');
export function stop(item) {
  if (item.size >= LARGE && item.file) forgetParts(item);
  halt(item, 'stopped');
}
export function resume(item) {
  item.state = 'waiting';
  at = Math.min(at, uploads.indexOf(item));
  next();
}
export function forget(item) {
  uploads.splice(uploads.indexOf(item), 1);
  at--;
  draw();
}

export function progress() {
  const total = uploads.reduce((n, u) => n + u.size, 0), sent = uploads.reduce((n, u) => n + (u.state === 'done' ? u.size : u.sent), 0),
    now = Date.now();
  marks = [...marks.filter(m => now - m[0] < 8000), [now, sent]];
  const speed = Math.max(0, sent - marks[0][1]) / Math.max(1, (now - marks[0][0]) / 1000);
  return {total, sent, speed, left: speed && (total - sent) / speed};
}

addEventListener('beforeunload', e => { if (going) e.preventDefault(); });

// ---- dropped files and directories ----

const promised = (object, method, ...args) => new Promise((yes, no) => object[method](...args, yes, no));

// Appends the files below @entry to @into. An empty directory becomes an item whose file is null.
async function walk(entry, into) {
  const before = into.length;
  if (entry.isFile) return into.push({path: entry.fullPath.slice(1), file: await promised(entry, 'file')});
  const reader = entry.createReader();
  for (let some; (some = await promised(reader, 'readEntries')).length;) // Browsers return about 100 at a time.
    for (const e of some) await walk(e, into);
  if (into.length === before) into.push({path: entry.fullPath.slice(1), file: null});
}

export async function dropped(transfer) {
  const entries = [...transfer.items].filter(i => i.kind === 'file').map(i => [i.webkitGetAsEntry?.(), i.getAsFile()]), list = [];
  for (const [entry, file] of entries) entry ? await walk(entry, list) : file && list.push({path: file.name, file});
  return list;
}
export const chosen = input => [...input.files].map(file => ({path: file.webkitRelativePath || file.name, file}));
