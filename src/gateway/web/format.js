// Formats numbers, sizes, durations, times and names for display. An unknown value is shown as a dash, never as zero.

export const DASH = '–';
const LOCALE = navigator.language.startsWith('en') ? navigator.language : 'en-GB';
const UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB', 'EiB'];

/** @param {unknown} n @returns {n is number} */
const isKnown = n => Number.isFinite(n);

/** @param {Maybe<number>} n */
export const number = n => isKnown(n) ? n.toLocaleString(LOCALE) : DASH;
/** @param {Maybe<number>} n @param {string} one @param {string} [more] */
export const plural = (n, one, more = one + 's') => `${number(n)} ${n === 1 ? one : more}`;
/** @param {(string | number)[]} list */
export const joined = list => list.length < 2 ? list.join() : `${list.slice(0, -1).join(', ')} and ${list.at(-1)}`;
/** @param {string} name */
export const quoted = name => `“${name}”`;

// Only the whole is 100% and only nothing is 0%.
/** @param {Maybe<number>} ratio */
export const percent = ratio => !isKnown(ratio) ? DASH : ratio > 0 && ratio < 0.01 ? '<1%' : `${Math.floor(100 * ratio)}%`;

// Capitalizes a message, unless it starts with a command or a file name.
/** @param {string} text */
export const sentence = text => !text || /^(tercet|systemctl|journalctl|\w*[-_./=])/.test(text) ? text
  : text[0].toUpperCase() + text.slice(1);

/** @param {Maybe<number>} bytes */
export function size(bytes) {
  if (!isKnown(bytes)) return DASH;
  let unit = 0;
  while (bytes >= 1000 && unit < 6) { bytes /= 1024; unit++; }
  const digits = unit && bytes < 99.95 ? (bytes < 9.995 ? 2 : 1) : 0;
  return `${bytes.toLocaleString(LOCALE, {maximumFractionDigits: digits})} ${UNITS[unit]}`;
}

/** @param {number} s */
export function duration(s) {
  if (s < 1) return `${number(Math.round(s * 1000))} ms`;
  for (const [unit, length] of Object.entries({day: 86400, hour: 3600, minute: 60}))
    if (s >= length) return plural(Math.round(s / length), unit);
  return plural(Math.round(s), 'second');
}

/** @param {Maybe<number>} v */
export const throughput = v => isKnown(v) ? `${size(v)}/s` : DASH;
/** @param {Maybe<number>} v */
export const opsRate = v => isKnown(v) ? `${number(v < 10 ? Math.round(v * 10) / 10 : Math.round(v))} ops/s` : DASH;
/** @param {Maybe<number>} s */
export const latency = s => !isKnown(s) ? DASH : s < 1 ? `${number(Number((1000 * s).toPrecision(2)))} ms`
  : `${number(Math.round(s * 10) / 10)} s`;

const CLOCK = new Intl.DateTimeFormat(LOCALE, {year: 'numeric', month: '2-digit', day: '2-digit', hour: '2-digit', minute: '2-digit',
  second: '2-digit', hourCycle: 'h23', timeZoneName: 'short'});

// A time in the browser's zone, such as "2026-12-17 12:00 UTC". @when is milliseconds since 1970 or ISO 8601 text.
/** @param {Maybe<number | string>} when @param {{date?: boolean, seconds?: boolean}} options */
export function timestamp(when, {date = true, seconds = false} = {}) {
  const at = new Date(when ?? NaN);
  if (Number.isNaN(at.getTime())) return DASH;
  const p = Object.fromEntries(CLOCK.formatToParts(at).map(part => [part.type, part.value]));
  return `${date ? `${p.year}-${p.month}-${p.day} ` : ''}${p.hour}:${p.minute}${seconds ? `:${p.second}` : ''} ${p.timeZoneName}`;
}

// Characters that are invisible or that reorder their neighbours. Joiners are allowed because emoji and several scripts need them.
const HIDDEN = /[\p{Cc}\p{Bidi_Control}\u200b\u2028\u2029\u2060\ufeff]/gu;
/** @param {string} c */
const codePoint = c => `<U+${c.charCodeAt(0).toString(16).toUpperCase().padStart(4, '0')}>`;

// Spells out such characters, except those in @allowed.
/** @param {unknown} text @param {string} [allowed] */
export const visible = (text, allowed = '') => String(text).replace(HIDDEN, c => allowed.includes(c) ? c : codePoint(c));
/** @param {string} text */
export const withoutHidden = text => text.replace(HIDDEN, '');
