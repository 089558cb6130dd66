// Shows images and text in the page. Content stays inert: an image is only ever the source of an <img>, where browsers run no script
// and load nothing else, and everything else, HTML included, becomes a text node.
import {changed, request} from './api.js';
import {explain} from './errors.js';
import {size, visible} from './format.js';
import {h, state, waiting} from './ui.js';

const TEXT_MAX = 64 << 10, IMAGE_MAX = 32 << 20;
const IMAGE = /\.(png|jpe?g|gif|webp|avif|bmp|svg)$/i;

/** @type {{key?: string, text?: string | null, broken?: boolean, error?: unknown}} */
let current = {}; // The text is undefined while it loads, and null for a binary file.

// UTF-8, or UTF-16 with a byte order mark, or else Latin-1. A character that the size limit splits is dropped.
/** @param {Uint8Array} bytes @param {boolean} cut */
function decodeText(bytes, cut) {
  const utf16 = {'255,254': 'utf-16le', '254,255': 'utf-16be'}[bytes.subarray(0, 2).join()];
  if (!utf16 && bytes.includes(0)) return null;
  try {
    return new TextDecoder(utf16 || 'utf-8', {fatal: true}).decode(bytes, {stream: cut});
  } catch {
    return bytes.some(b => b < 8) ? null : new TextDecoder('latin1').decode(bytes);
  }
}

/** @param {typeof current} c @param {Previewable} file */
async function load(c, file) {
  try {
    const {bytes} = await request(file.href, {headers: {Range: `bytes=0-${TEXT_MAX - 1}`}});
    c.text = decodeText(bytes, file.size > TEXT_MAX);
  } catch (e) {
    c.error = e;
  }
  changed();
}

export const forgetPreview = () => { current = {}; };
/** @param {string} text */
const note = text => h('p', {class: 'soft'}, text);

/** @param {Previewable} file */
function content(file) {
  const tag = file.etag || '', key = `${file.href} ${tag}`, isImage = IMAGE.test(file.name), fresh = current.key !== key;
  if (fresh) current = {key};
  const c = current;
  if (!file.size) return note('This file is empty.');
  if (isImage && file.size > IMAGE_MAX) return note(`Images larger than ${size(IMAGE_MAX)} have no preview.`);
  if (isImage) return c.broken ? note('This image cannot be displayed.') : h('img', {'data-key': key, alt: `Preview of ${file.name}`,
    src: `${file.href}${file.href.includes('?') ? '&' : '?'}etag=${encodeURIComponent(tag)}`, // The argument bypasses the cache.
    onerror() { c.broken = true; changed(); }});
  if (fresh) load(c, file);
  if (c.error) return state('error', explain(c.error, file)[0]);
  if (c.text === undefined) return waiting('Loading the preview…');
  if (c.text === null) return note('There is no preview for this type of file.');
  return [file.size > TEXT_MAX && note(`Showing the first ${size(TEXT_MAX)} of ${size(file.size)}. Download the file to see the rest.`),
    h('pre', {tabindex: 0, 'data-key': key}, document.createTextNode(visible(c.text, '\n\r\t')))];
}

// @file: {name, href, size, etag}. One preview is shown at a time.
/** @param {Previewable} file */
export const preview = file => h('section', {class: 'preview', 'aria-label': `Preview of ${file.name}`}, content(file));
