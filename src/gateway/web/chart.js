// Draws a time series as an SVG line chart. The pointer or the arrow keys select a point to read its value. All charts share that cursor,
// so they show their values for the same time.
import {draw} from './api.js';
import {DASH, timestamp} from './format.js';
import {h} from './ui.js';

let cursor = 0, frame = 0; // The selected time (0 for the newest point), and the pending animation frame.
/** @param {number} at */
function point(at) {
  cursor = at;
  if (!frame) frame = requestAnimationFrame(() => { frame = 0; draw(); });
}

// The smallest of 1, 2, 5 times a power of ten (or of two, for bytes) that is not below @v.
/** @param {number} v @param {number} [base] */
function ceiling(v, base) {
  const unit = base === 1024 ? 1024 ** Math.floor(Math.log2(v || 1) / 10) : 1, ten = 10 ** Math.floor(Math.log10(v / unit || 1));
  return [1, 2, 5, 10].map(n => n * ten * unit).find(n => n >= v) || v;
}

/** @param {number} at @param {boolean} [seconds] */
const time = (at, seconds) => timestamp(at, {date: false, seconds});

// Returns the SVG paths of the line and of the area below it.
/** @param {Point[]} points @param {(t: number) => number} x @param {(v: number) => number} y */
function shape(points, x, y) {
  let line = '', area = '', first = '', last = '';
  const close = () => { if (first) area += `L${last} 100L${first} 100Z`; first = ''; };
  for (const [t, v] of points) {
    if (v == null) { close(); continue; }
    const to = `${first ? 'L' : 'M'}${last = x(t).toFixed(1)} ${y(v).toFixed(1)}`;
    first ||= last;
    line += to;
    area += to;
  }
  close();
  return [line, area];
}

// @points are [milliseconds, value], oldest first, where null leaves a gap. @base is 1024 for bytes, and @control goes beside the name.
/** @param {string} name @param {Point[]} points @param {Formatter} format @param {number} [base] @param {Content} [control] */
export function chart(name, points, format, base, control) {
  const known = points.flatMap(([t, v]) => v == null ? [] : [[t, v]]);
  if (known.length < 2) return h('div', {class: 'chart', 'data-key': name}, h('h3', null, name, control),
    h('p', {class: 'value'}, format(points.at(-1)?.[1])), h('p', {class: 'soft'}, 'Not enough data for a chart yet'));
  const from = points[0][0], to = points[points.length - 1][0];
  const highest = Math.max(...known.map(p => p[1])), top = ceiling(highest, base);
  /** @param {number} t */
  const x = t => 1000 * (t - from) / (to - from);
  /** @param {number} v */
  const y = v => 98 - 94 * v / top;
  const [at, value] = cursor ? known.reduce((a, b) => Math.abs(b[0] - cursor) < Math.abs(a[0] - cursor) ? b : a)
    : known[known.length - 1];
  const [line, area] = shape(points, x, y), index = known.findIndex(p => p[0] === at);
  /** @param {KeyboardEvent} e */
  const keys = e => {
    const step = {ArrowLeft: -1, ArrowRight: 1, Home: -known.length, End: known.length}[e.key];
    if (!step) return;
    e.preventDefault();
    point(known[Math.min(known.length - 1, Math.max(0, index + step))][0]);
  };
  return h('div', {class: 'chart', 'data-key': name}, h('h3', null, name, control),
    h('p', {class: 'value'}, cursor || at === to ? format(value) : DASH,
      h('small', null, cursor ? time(at, true) : `peak ${format(highest)}`)),
    h('svg', {viewBox: '0 0 1000 100', preserveAspectRatio: 'none', tabindex: 0, role: 'slider', 'aria-label': name, 'aria-valuemin': 0,
      'aria-valuemax': known.length - 1, 'aria-valuenow': index,
      'aria-valuetext': `${format(value)} at ${time(at, true)}`, onkeydown: keys, onblur: () => point(0),
        onpointerleave: () => point(0),
      onpointermove(e) { const r = this.getBoundingClientRect(); point(from + (to - from) * (e.clientX - r.left) / r.width); }},
    h('path', {class: 'area', d: area}), h('path', {class: 'line', d: line}),
      cursor > 0 && h('path', {class: 'cursor', d: `M${x(at).toFixed(1)} 0V100`})),
    h('p', {class: 'scale'}, h('span', null, time(from)), h('span', null, time(to))));
}
