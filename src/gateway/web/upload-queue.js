// The queue of uploads. It transfers two files at a time, and continues while the user visits other pages. A small file is sent with one
// PUT, and a large one with the resumable tus protocol. Transient errors are retried until the user cancels, and an existing file is
// replaced only if the user agrees.
import {ApiError, draw, fetchJson, toApiError} from './api.js';
import {question, showError, showSuccess} from './dialogs.js';
import {explain} from './errors.js';
import {number, plural, quoted} from './format.js';
import {encode, parent} from './paths.js';
import {replacementPromise} from './protection.js';

const AT_ONCE = 2;
export const LARGE = 16 << 20; // Uploads of this size or more are resumable.
const PIECE = 32 << 20; // Proxies limit the size of a request.
const TUS = {'Tus-Resumable': '1.0.0'};

/** @type {Upload[]} */
export const uploads = [];
/** @type {(() => unknown)[]} */
const listeners = [];
/** @param {() => unknown} fn */
export const onUploaded = fn => listeners.push(fn);
let going = 0, at = 0; // the number of uploads in progress, and the index of the first one that has not started
/** @type {[number, number][]} */
let marks = []; // [time, bytes sent] for the last seconds, to calculate the speed

// Uses XMLHttpRequest, because fetch() does not report the progress of an upload.
/**
 * @param {Upload} item
 * @param {string} method
 * @param {string} address
 * @param {UploadHeaders} [headers]
 * @param {Blob} [body]
 * @returns {Promise<XMLHttpRequest>}
 */
function send(item, method, address, headers, body) {
  return new Promise((resolve, reject) => {
    const request = item.request = new XMLHttpRequest(), base = item.sent;
    request.open(method, address);
    for (const [name, value] of Object.entries({'X-Tercet': '1', ...headers})) request.setRequestHeader(name, String(value));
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
  if (!timer) timer = setTimeout(() => { timer = 0; draw(); }, 250);
}

// ---- one file ----

// Retries after transient errors, such as a restart of the gateway, a suspended laptop or a leader election.
/** @param {Upload} item @param {() => Promise<unknown>} fn */
async function withRetries(item, fn) {
  for (let tries = 0, before = item.sent; ; tries++) {
    try {
      return await fn();
    } catch (e) {
      const {status, code} = toApiError(e), transient = !status || code === 'offset' || [423, 502, 503, 504].includes(status);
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

/** @param {File} file */
const time = file => String(Math.floor(file.lastModified / 1000));
/** @param {Upload} item @param {File} file @param {UploadHeaders} only */
const uploadWhole = (item, file, only) => {
  item.sent = 0;
  return send(item, 'PUT', item.target, {...only, 'X-OC-Mtime': time(file), ...(file.type && {'Content-Type': file.type})}, file);
};

/** @param {Upload} item */
async function directory(item) {
  for (let at = item.target.indexOf('/', item.from); ; at = item.target.indexOf('/', at + 1)) {
    const address = at < 0 ? item.target : item.target.slice(0, at);
    await send(item, 'MKCOL', address).catch(e => { if (e.status !== 405) throw e; }); // 405 means that it exists.
    if (at < 0) return;
  }
}

// localStorage keeps the address of an unfinished upload under this key, so that a later visit can resume the same file.
/** @param {Upload} item @param {File} file */
const storageKey = (item, file) => `upload ${item.target} ${item.size} ${time(file)}`;
/** @param {string} address */
const bytes = address => address.replace(/%(..)/g, (_, hex) => String.fromCharCode(parseInt(hex, 16)));
/** @param {Record<string, string>} values */
const pairs = values => Object.entries(values).filter(v => v[1]).map(([key, value]) => `${key} ${btoa(value)}`).join();

/** @param {Upload} item @param {File} file */
function forgetParts(item, file) {
  const address = localStorage[storageKey(item, file)];
  delete localStorage[storageKey(item, file)];
  if (address) fetchJson(address, {method: 'DELETE', headers: TUS}).catch(() => { /* It expires after a day anyway. */ });
}

/** @param {Upload} item @param {File} file @param {UploadHeaders} only */
async function uploadResumable(item, file, only) {
  const key = storageKey(item, file);
  if (!localStorage[key]) {
    const answer = await send(item, 'POST', '/uploads', {...TUS, ...only, 'Upload-Length': item.size,
      'Upload-Metadata': pairs({path: bytes(item.target.slice('/files/'.length)), filetype: file.type, mtime: time(file)})});
    localStorage[key] = new URL(answer.getResponseHeader('Location') ?? '', location.href).pathname;
  }
  try {
    /** @param {XMLHttpRequest} answer */
    const offset = answer => { item.sent = Number(answer.getResponseHeader('Upload-Offset')); };
    offset(await send(item, 'HEAD', localStorage[key], TUS));
    while (item.sent < item.size)
      offset(await send(item, 'PATCH', localStorage[key],
        {...TUS, 'Upload-Offset': item.sent, 'Content-Type': 'application/offset+octet-stream'},
        file.slice(item.sent, item.sent + PIECE)));
    delete localStorage[key];
  } catch (e) {
    const {status} = toApiError(e);
    if ([404, 410, 412].includes(status)) forgetParts(item, file);
    throw status === 404 ? new ApiError(0, {message: 'the partial upload has expired, so it starts again'}) : e;
  }
}

// The user is asked only once for all the files that were selected together.
/** @param {Upload} item */
function mayReplace(item) {
  return item.batch.answer ||= replacementPromise(parent(item.target)).then(promise => question({
    title: `${quoted(item.name)} already exists`, text: `Your choice applies to every file in this upload that already exists. ${promise}`,
    buttons: [['replace', 'Replace', 'main'], ['skip', 'Skip']]}));
}

/** @param {Upload} item */
async function upload(item) {
  const {file} = item, method = item.size < LARGE ? uploadWhole : uploadResumable;
  /** @param {UploadHeaders} only */
  const attempt = only => file ? method(item, file, only) : directory(item);
  item.state = 'going';
  item.running = true;
  try {
    await withRetries(item, () => attempt(item.batch.replace ? {} : {'If-None-Match': '*'})).catch(async e => {
      if (e.status !== 412) throw e;
      if (await mayReplace(item) !== 'replace') { item.state = 'skipped'; throw e; }
      item.batch.replace = true;
      return withRetries(item, () => attempt({}));
    });
    item.state = 'done';
  } catch (e) {
    if (item.state === 'going') item.state = 'failed';
    item.error = e;
  }
  release(item);
}

// Frees the upload's slot for the next one. A paused upload keeps its file.
/** @param {Upload} item */
function release(item) {
  item.request = null;
  item.running = false;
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
  const reason = failures[0] && explain(failures[0].error, failures[0]);
  if (reason && all > 1) showError(`Uploaded ${number(done.length)} of ${plural(all, 'file')}.`, ...reason);
  else if (reason) showError(...reason);
  else if (done.length) showSuccess(`Uploaded ${done.length === 1 ? quoted(done[0].name) : plural(done.length, 'file')}.`);
  for (const u of failures) u.reported = true;
  uploads.splice(0, uploads.length, ...uploads.filter(u => u.state === 'failed'));
  at = uploads.length;
  marks = [];
  for (const fn of listeners) fn();
}

// Queues @list for the directory with the href @where. Directories in the paths are created.
/** @param {Selected[]} list @param {string} where */
export function enqueue(list, where) {
  const batch = {};
  for (const {path, file} of list)
    uploads.push({name: path, from: where.length, target: where + path.split('/').map(encode).join('/'), file, size: file?.size || 0,
      sent: 0, state: 'waiting', batch});
  next();
}

/** @param {Upload} item @param {Upload['state']} state */
function halt(item, state) {
  const busy = item.state === 'going';
  item.state = state;
  item.request?.abort();
  if (!busy) next();
}

/** @param {Upload} item */
export const pause = item => halt(item, 'paused');
/** @param {Upload} item */
export function stop(item) {
  if (item.size >= LARGE && item.file) forgetParts(item, item.file);
  halt(item, 'stopped');
}
/** @param {Upload} item */
export function resume(item) {
  item.state = item.running ? 'going' : 'waiting';
  at = Math.min(at, uploads.indexOf(item));
  next();
}
/** @param {Upload} item */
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

// Appends the files below @entry to @into. An empty directory becomes an item whose file is null.
/** @param {FileSystemEntry} entry @param {Selected[]} into */
async function walk(entry, into) {
  const before = into.length;
  if (entry.isFile) {
    const file = await new Promise((resolve, reject) => /** @type {FileSystemFileEntry} */ (entry).file(resolve, reject));
    into.push({path: entry.fullPath.slice(1), file});
    return;
  }
  const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
  /** @returns {Promise<FileSystemEntry[]>} */
  const read = () => new Promise((resolve, reject) => reader.readEntries(resolve, reject)); // Browsers return about 100 at a time.
  for (let some; (some = await read()).length;) for (const e of some) await walk(e, into);
  if (into.length === before) into.push({path: entry.fullPath.slice(1), file: null});
}

/** @param {DataTransfer} transfer */
export async function dropped(transfer) {
  const entries = [...transfer.items].filter(i => i.kind === 'file').map(i => ({entry: i.webkitGetAsEntry?.(), file: i.getAsFile()}));
  /** @type {Selected[]} */
  const list = [];
  for (const {entry, file} of entries) entry ? await walk(entry, list) : file && list.push({path: file.name, file});
  return list;
}
/** @param {HTMLInputElement} input */
export const chosen = input => [...input.files ?? []].map(file => ({path: file.webkitRelativePath || file.name, file}));
