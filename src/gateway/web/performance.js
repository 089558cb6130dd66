// The Performance page: charts of throughput and latency over the last hour or day, and the trade-offs, which say what other settings
// would cost or save. The Overview page uses the same history for its charts.
import {draw, fetchJson, poll, refetch} from './api.js';
import {chart} from './chart.js';
import {question, showFailure} from './dialogs.js';
import {errorPanel} from './errors.js';
import {duration, latency, opsRate, plural, sentence, throughput} from './format.js';
import {may} from './login.js';
import {cell, h, table, waiting} from './ui.js';

const KINDS = {lookup: 'lookup', list: 'directory listing', open: 'open', read: 'read', write: 'write', sync: 'fsync',
  change: 'metadata change', lock: 'lock'};
const POINTS = 720, TRADEOFFS = '/api/v1/tradeoffs';
let kind = 'read', measuring = false;

// Appends the points of @now to those of @old.
/** @param {any} old @param {any} now @returns {any} */
function join(old, now) {
  if (!old || now.step !== old.step) return now;
  if (Array.isArray(now)) return [...old, ...now].slice(-POINTS);
  const both = {...now};
  for (const key of Object.keys(now)) if (typeof now[key] === 'object' && now[key]) both[key] = join(old[key], now[key]);
  both.points &&= both.read.length;
  return both;
}

/** @param {string} [span] @returns {Polled<Metrics>} */
export const history = (span = 'hour') => poll(`/api/v1/history?span=${span}`, span === 'hour' ? 5000 : 60000,
  async (address, had) => join(had, await fetchJson(had ? `${address}&after=${had.end}` : address)));
/** @param {Metrics} metrics @param {Series} values @returns {Point[]} */
export const points = ({end, step}, values) => values.map((v, i) => [1000 * (end - (values.length - 1 - i) * step), v]);

/** @param {Metrics} d */
function charts(d) {
  /** @param {string} name @param {Series} values @param {Formatter} format @param {number} [base] @param {Content} [control] */
  const one = (name, values, format, base, control) => chart(name, points(d, values), format, base, control);
  const kinds = h('select', {'aria-label': 'Type of operation', onchange() { kind = this.value; draw(); }},
    Object.entries(KINDS).map(([value, name]) => h('option', {value, selected: value === kind}, name)));
  return h('section', {class: 'charts'}, one('Read throughput', d.read, throughput, 1024),
    one('Write throughput', d.written, throughput, 1024), one('Operations', d.operations, opsRate),
    one('Latency of', d.latency[kind], latency, 0, kinds), one('Write quorum latency', d.quorum, latency),
    one('Disk sync latency', d.sync, latency));
}

async function measure() {
  if (!await question({title: 'Run a measurement?', shell: 'tercet tradeoffs --measure', buttons: [['yes', 'Measure', 'main']],
    text: 'This writes 64 MiB to a temporary file and reads it back. It takes at most 5 seconds.'})) return;
  measuring = true;
  draw();
  try { await fetchJson(TRADEOFFS, {method: 'POST'}); } finally { measuring = false; draw(); }
  await refetch(TRADEOFFS);
}

/** @param {Tradeoff} c */
const choice = c => h('tr', {'data-key': c.choice}, h('th', {scope: 'row'}, c.choice, h('small', null, sentence(c.changed_by))),
  cell('Current', sentence(c.now)),
  cell('Measured', sentence(c.said), h('small', null, `${plural(c.samples, 'sample')}${c.period ? ` in ${duration(c.period)}` : ''}`)));

function tradeoffs() {
  /** @type {Polled<{choices: Tradeoff[]}>} */
  const {value, error} = poll(TRADEOFFS, 30000);
  if (!value) return error ? errorPanel(error) : waiting();
  const measured = value.choices.filter(c => c.enough), missing = value.choices.length - measured.length;
  return [measured.length > 0 && table('Trade-offs', ['Setting', 'Current', 'Measured'], measured.map(choice)),
    missing > 0 && h('p', {class: 'soft'}, 'There has not been enough activity yet to evaluate ',
      measured.length ? plural(missing, 'more setting') : 'any setting', '.')];
}

/** @param {Cluster} cluster @param {string} rest */
export function performancePage({health}, rest) {
  const span = rest === 'day' ? 'day' : 'hour', past = history(span);
  /** @param {string} name @param {string} href @param {string} own */
  const pick = (name, href, own) => h('a', {class: 'button', href, 'aria-current': String(own === span)}, name);
  return [
    h('div', {class: 'title'}, h('h1', null, 'Performance'),
      h('div', {class: 'row pick'}, pick('Last hour', '#/speed', 'hour'), pick('Last 24 hours', '#/speed/day', 'day'))),
    past.value ? charts(past.value) : past.error ? errorPanel(past.error) : waiting(),
    !health.noMetadata && h('section', null, h('div', {class: 'title'},
      h('div', null, h('h2', null, 'Trade-offs'), h('p', {class: 'soft'}, 'What other settings would cost or save on this cluster')),
      may('write') && h('button', {disabled: measuring || health.noData, onclick: () => measure().catch(showFailure)},
        measuring ? 'Measuring…' : 'Measure now')), tradeoffs()),
  ];
}
