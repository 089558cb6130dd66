// Building blocks of the dashboard. Text only ever becomes a text node or an attribute, so a file name cannot inject markup, and it
// passes through visible(), so a file name cannot hide or reorder anything.
import {DASH, timestamp, visible} from './format.js';

const SVG = new Set(['svg', 'path', 'circle', 'rect', 'line', 'g', 'polyline', 'text']);

// Creates an element. In @props, "onNAME" is an event handler, ".NAME" is a DOM property, and the rest are attributes, which false,
// null and undefined omit.
/**
 * @template {string} Tag
 * @param {Tag} tag
 * @param {Props<ElementOf<Tag>> | null} [props]
 * @param {...Content} children
 * @returns {ElementOf<Tag>}
 */
export function h(tag, props, ...children) {
  /** @type {Patchable} */
  const e = SVG.has(tag) ? document.createElementNS('http://www.w3.org/2000/svg', tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(props || {})) {
    if (name.startsWith('on')) Reflect.set(e, name, (e.handlers ||= {})[name] = value);
    else if (name.startsWith('.')) Reflect.set(e, name.slice(1), (e.properties ||= {})[name.slice(1)] = value);
    else if (value !== false && value != null) e.setAttribute(name, value === true ? '' : visible(value));
  }
  e.append(...nodes(children));
  return /** @type {ElementOf<Tag>} */ (e);
}

// Returns an element that must exist.
/**
 * @template {Element} E
 * @param {string} selector @param {new () => E} type @param {ParentNode} [parent]
 */
export function find(selector, type, parent = document) {
  const e = parent.querySelector(selector);
  if (e instanceof type) return e;
  throw new Error(`the page has no ${selector}`);
}

/** @param {Node} node @returns {node is Patchable} */
const isElement = node => node instanceof Element;

/** @param {Content[]} list @returns {Node[]} */
function nodes(list) {
  return list.flatMap(c => Array.isArray(c) ? nodes(c) : c === false || c == null || c === '' ? []
    : c instanceof Node ? c : document.createTextNode(visible(c)));
}

/** @param {Node} a @param {Node} b */
function matches(a, b) {
  return a.nodeName === b.nodeName &&
    (!isElement(a) || !isElement(b) || (a.id === b.id && a.getAttribute('data-key') === b.getAttribute('data-key')));
}

// Updates @old in place to match @now, which preserves focus, text selection and scroll positions.
/** @param {Node} old @param {Node} now */
function patch(old, now) {
  if (!isElement(old) || !isElement(now)) {
    if (old.nodeValue !== now.nodeValue) old.nodeValue = now.nodeValue;
    return;
  }
  if (now.same) return;
  for (const {name} of [...old.attributes]) if (!now.hasAttribute(name)) old.removeAttribute(name);
  for (const {name, value} of now.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  for (const name of Object.keys(old.handlers || {})) if (!now.handlers?.[name]) Reflect.set(old, name, null);
  Object.assign(old, old.handlers = now.handlers);
  for (const [name, value] of Object.entries(old.properties = now.properties || {}))
    if (Reflect.get(old, name) !== value) Reflect.set(old, name, value);
  fill(old, [...now.childNodes]);
}

// Removes @node and returns the one that followed it.
/** @param {ChildNode} node */
function remove(node) {
  const next = node.nextSibling;
  node.remove();
  return next;
}

// The children of @parent become @list.
/** @param {Node} parent @param {...Content} list */
export function fill(parent, ...list) {
  let at = parent.firstChild;
  for (const now of nodes(list)) {
    let old = at;
    while (old && !matches(old, now)) old = old.nextSibling;
    if (old) patch(old, now);
    // Moving an element would take the focus from it, so the elements before it are removed instead.
    while (at && old && old !== at && old.contains(document.activeElement)) at = remove(at);
    if (old && old === at) at = at.nextSibling;
    else parent.insertBefore(old || now, at);
  }
  while (at) at = remove(at);
}

/** @type {Map<string, unknown[]>} */
const made = new Map();
// Skips rebuilding a large element for as long as the values in @of stay the same.
/** @param {unknown[]} of @param {string} tag @param {string} key @param {() => Element} make */
export function memoized(of, tag, key, make) {
  const had = made.get(key);
  if (had?.every((v, i) => v === of[i]) && document.getElementById(key)) return Object.assign(h(tag, {id: key}), {same: true});
  made.set(key, of);
  return make();
}

// ---- pieces ----

/** @type {Record<string, string>} */
const PATHS = {
  ok: 'M5 10.5l3.2 3.2L15 7', error: 'M10 5v6M10 14.2v.1', warning: 'M10 6v5.5M10 14v.1', info: 'M10 9v5M10 6v.1', wait: 'M10 6v4.5l3 1.6',
  overview: 'M3 11l7-7 7 7M5 9.5V16h10V9.5', files: 'M3 5.5h5l1.5 2H17V16H3z',
  servers: 'M3.5 4.5h13v4.5h-13zM3.5 11h13v4.5h-13zM6.5 6.8v.1M6.5 13.3v.1',
  mounts: 'M3.5 4.5h13v8.5h-13zM7 16.5h6M10 13v3.5', speed: 'M3 15.5l4.5-5 3 3 6.5-8', file: 'M5.5 3h6l3 3v11h-9zM11.5 3v3h3',
  link: 'M8.5 11.5l3-3M9 6.5l1.5-1.5a3 3 0 014.5 4.5L13.5 11M11 13.5L9.5 15A3 3 0 015 10.5L6.5 9', up: 'M10 16V5M5.5 9L10 4.5 14.5 9',
  events: 'M4 5.5v.1M4 10v.1M4 14.5v.1M7.5 5.5h9M7.5 10h9M7.5 14.5h9',
  lock: 'M5 9h10v7.5H5zM7 9V6.5a3 3 0 016 0V9',
  more: 'M5 10v.1M10 10v.1M15 10v.1', copy: 'M7.5 7.5h9v9h-9zM4 12.5V4h8.5',
};
/** @param {string} name @param {string} [more] */
export const icon = (name, more = '') => h('svg', {class: `icon ${name} ${more}`.trim(), viewBox: '0 0 20 20', 'aria-hidden': 'true'},
  h('path', {d: PATHS[name]}));

export const logo = () => h('svg', {class: 'sign', viewBox: '0 0 16 16', 'aria-hidden': 'true'},
  h('path', {d: 'M2 3.5h12M2 8h8.5M2 12.5h11'}));

/** @param {string} type */
export const fileIcon = type => icon({directory: 'files', symlink: 'link'}[type] || 'file');

// A status is an icon, a text and a colour, so that it never depends on colour alone.
/** @param {string} kind @param {Content} text */
export const state = (kind, text) => h('span', {class: `state ${kind}`}, icon(kind), h('span', null, text));

// An unknown ratio has no bar.
/** @param {number} ratio @param {string} text @param {string} [kind] */
export function bar(ratio, text, kind = '') {
  const full = 100 * Math.min(1, Math.max(ratio > 0 ? 0.02 : 0, ratio));
  return Number.isFinite(ratio) && h('svg', {class: `bar ${kind}`, viewBox: '0 0 100 8', preserveAspectRatio: 'none', role: 'img',
    'aria-label': text}, h('rect', {height: 8, width: full}));
}

/** @param {Maybe<number | string>} when @param {{seconds?: boolean}} [options] */
export const timeTag = (when, options) => h('time', {title: timestamp(when, {seconds: true})}, timestamp(when, options));
/** @param {string | Absent} [text] */
export const waiting = (text = 'Loading…') => h('p', {class: 'waiting'}, text);
/** @param {string} title @param {Content} [text] */
export const emptyPanel = (title, text) => h('section', {class: 'panel empty'}, h('h2', null, title),
  text && h('p', {class: 'soft'}, text));
/** @param {string} kind @param {Content} text @param {...Content} more */
export const notice = (kind, text, ...more) => h('div', {class: `notice ${kind}`, role: 'note'}, icon(kind),
  h('div', null, h('p', null, text), ...more));

/** @param {string} name @param {string} kind @param {Content} value @param {...Content} more */
export const figure = (name, kind, value, ...more) => h('div', {class: `figure ${kind}`.trim()}, h('dt', null, name),
  h('dd', {class: 'value'}, value), h('dd', {class: 'soft'}, ...more));

// A table that turns into cards on a narrow screen, where each cell shows the name of its column.
/** @param {string} name @param {string[]} columns @param {Content} rows */
export function table(name, columns, rows) {
  return h('table', {class: 'cards', 'aria-label': name},
    h('thead', null, h('tr', null, columns.map(c => c ? h('th', {scope: 'col'}, c) : h('td')))),
    h('tbody', null, rows));
}
/** @param {string} column @param {...Content} children */
export const cell = (column, ...children) => h('td', {'data-name': column}, h('div', null, ...children));
// A cell with nothing to report. Cards omit it.
/** @param {string} column @param {string} [text] */
export const emptyCell = (column, text = DASH) => h('td', {'data-name': column, class: 'idle'}, h('div', null, text));
/** @param {...Content} buttons */
export const buttonsCell = (...buttons) => h('td', {class: 'buttons'}, h('div', null, ...buttons));

// ---- commands ----

/** @this {HTMLButtonElement} */
async function copy() {
  const code = find('code', HTMLElement, this.parentNode ?? this);
  getSelection()?.selectAllChildren(code);
  try {
    await navigator.clipboard.writeText(code.textContent ?? '');
  } catch { // The clipboard API is missing on pages served over plain HTTP.
    if (!document.execCommand('copy')) return;
  }
  this.animate({color: ['var(--good)', 'var(--good)'], background: ['var(--good-back)', 'transparent']}, 1200);
}

// A shell command with a button that copies it. Lines break only between its words.
/** @param {string} text */
export const command = text => h('span', {class: 'command'},
  h('code', null, text.split(' ').map((word, i) => [i > 0 && ' ', h('span', null, word)])),
  h('button', {type: 'button', class: 'quiet', title: 'Copy', 'aria-label': `Copy the command ${text}`, onclick: copy}, icon('copy')));

const WORDS = 'node|meta|clean|member|verify|status|scrub|explain|drain|add|remove|replace|recover|promote|maintenance|off|list|key|new|' +
  'dump|load|format|upgrade|quota|set|trash|empty|snapshot|schedule|usage|start|restart|[A-Z]+';
const ARGUMENT = `--?[a-z][^\\s;,)]*(?<!\\.)|tercet-[a-z]+(?:@\\d+)?|(?:${WORDS}|\\d+)\\b`;
const COMMAND = new RegExp(`\`([^\`]+)\`|\\b(?:tercet(?:-[a-z]+)?|systemctl|journalctl)(?: (?:${ARGUMENT}))+|\\btimedatectl\\b`, 'g');

// A sentence from a server, with the commands in it marked up. They are either in backticks or recognized by their words.
/** @param {string} text */
export function withCommands(text) {
  const parts = [];
  let from = 0;
  for (const m of text.matchAll(COMMAND)) {
    const {index = 0} = m;
    parts.push(text.slice(from, index), command(m[1] || m[0]));
    from = index + m[0].length;
  }
  return [...parts, text.slice(from)];
}
