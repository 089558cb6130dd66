// The Quota view of a directory, with its usage, its limits and the form that edits them, and the summary of available space that appears
// beside the directory's path.
import {ApiError, fetchJson, poll, refetch, sendJson} from './api.js';
import {field, form, showSuccess} from './dialogs.js';
import {errorPanel} from './errors.js';
import {DASH, number, percent, plural, quoted, size} from './format.js';
import {isConfined, may} from './login.js';
import {ROOT, nameOf, pathOf, view} from './paths.js';
import {bar, cell, figure, h, notice, table, timeTag, waiting} from './ui.js';

const LIMITS = {hard_bytes: 'Size limit', soft_bytes: 'Soft size limit', hard_files: 'File limit', soft_files: 'Soft file limit'};
const LIMIT_NAMES = /** @type {LimitName[]} */ (Object.keys(LIMITS));

/** @param {string} href */
export const quotaAddress = href => `/api/v1/quota/${href.slice(ROOT.length)}`;

let watched = '';
/** @param {string} address @returns {Polled<Space>} */
const watch = address => poll(watched = address, 10000);
export const refreshSpace = () => refetch(watched);

// Deleted files count toward the size for as long as they are open, and directories count as files.
/** @param {Usage} q @returns {{bytes: Gauge, files: Gauge}} */
const gauges = q => ({
  bytes: {used: q.bytes + (q.deleted_bytes || 0), hard: q.hard_bytes ?? 0, soft: q.soft_bytes ?? 0, format: size},
  files: {used: q.files + q.directories, hard: q.hard_files ?? 0, soft: q.soft_files ?? 0, format: number},
});
/** @param {Gauge} gauge */
const severity = ({used, hard, soft}) => hard && used >= hard ? 'error' : (soft && used > soft) || (hard && used > 0.9 * hard) ? 'warning'
  : '';
/** @param {Gauge} gauge */
const usedOf = ({used, hard, soft, format}) => hard || soft ? `${format(used)} of ${format(hard || soft)}` : format(used);
/** @param {Gauge} g */
const gaugeBar = g => (g.hard || g.soft) > 0 && bar(g.used / (g.hard || g.soft), `${percent(g.used / (g.hard || g.soft))} used`,
  severity(g));

// One line beside the path: how much of the quota that applies here is used.
/** @param {string} here */
export function spaceSummary(here) {
  /** @type {Partial<Space>} */
  const {effective, usage, available_bytes: available} = watch(quotaAddress(here)).value || {};
  /** @param {...Content} content */
  const link = (...content) => h('a', {class: 'space', href: view(here, 'quotas')}, ...content);
  if (effective) {
    const {bytes, files} = gauges(effective), bySize = (bytes.hard || bytes.soft) > 0 && (severity(bytes) || !severity(files));
    const tighter = bySize && available != null && available < bytes.hard - bytes.used;
    return link(bySize ? `${usedOf(bytes)} used` : `${usedOf(files)} files used`, tighter && `, ${size(available)} available`,
      gaugeBar(bySize ? bytes : files));
  }
  if (Number.isFinite(available)) return link(`${size(available)} available`);
  return isConfined() && usage && link(`${size(usage.bytes)} used`);
}

// ---- setting limits ----

/** @param {number} n */
const exactSize = n => { // in the largest unit that loses nothing, such as "1.5 TiB"
  const unit = [5, 4, 3, 2, 1].find(u => n >= 1024 ** u && Number.isInteger(n / 1024 ** u * 4));
  return unit ? `${n / 1024 ** unit} ${'KMGTP'[unit - 1]}iB` : `${n} B`;
};

// As on the command line, sizes are powers of 1024 and counts are powers of 1000. A size needs its unit.
/** @param {LimitName} key @param {string} typed */
function parseLimit(key, typed) {
  const text = typed.trim().replace(/,(?=\d{3}(\D|$))/g, ''), isSize = key.endsWith('bytes');
  if (/^(0|none)?$/i.test(text)) return 0;
  const [, digits, unit = ''] = text.match(isSize ? /^(\d+(?:\.\d+)?)\s*(?:([kmgtp])(?:i?b)?|b)$/i : /^(\d+(?:\.\d+)?)\s*([kmg])?$/i) || [];
  const n = Math.ceil(Number(digits) * (isSize ? 1024 : 1000) ** (unit ? 'kmgtp'.indexOf(unit.toLowerCase()) + 1 : 0) - 1e-6);
  if (Number.isSafeInteger(n)) return n;
  throw new ApiError(400, {message: `${LIMITS[key]}: ${quoted(typed)} is not a valid ${isSize ? 'size' : 'number'}`,
    cure: isSize ? 'Enter a number and a unit, such as 500 MiB or 1.5T.' : 'Enter a number such as 50000 or 2M.'});
}

/** @type {ErrorTexts} */
const TEXTS = {soft_above_hard: () => ['A soft limit cannot be higher than its hard limit.']};

/** @param {string} here @param {Quota | null} quota */
const edit = (here, quota) => form({title: `Quota of ${quoted(pathOf(here))}`, button: 'Save', about: () => ({texts: TEXTS}),
  text: 'Writes fail once a limit is reached, whereas exceeding a soft limit only raises a warning. ' +
    'Leave every field empty to remove the quota.',
  fields: h('div', {class: 'fields'}, LIMIT_NAMES.map(key => {
    const limit = quota?.[key];
    return field(LIMITS[key], key, !limit ? '' : key.endsWith('bytes') ? exactSize(limit) : limit, {placeholder: 'No limit'});
  })),
  async submit(values) {
    const limits = LIMIT_NAMES.map(key => [key, parseLimit(key, values[key])]), any = limits.some(l => l[1]);
    if (any) await sendJson('PUT', quotaAddress(here), Object.fromEntries(limits));
    else if (quota) await fetchJson(quotaAddress(here), {method: 'DELETE'});
    showSuccess(any ? 'Saved the quota.' : 'This directory has no quota now.');
    refreshSpace();
  }});

// ---- the view ----

/** @param {Gauge} gauge */
const limitText = ({hard, soft, format}) => soft ? `Soft limit: ${format(soft)}${hard ? '' : '; no hard limit'}`
  : !hard && 'No limit set here';

/** @param {Space} space */
function figures({usage, quota, available_bytes: bytes, available_files: files}) {
  const counted = quota || usage, own = counted && gauges(counted);
  /** @param {string} name @param {Gauge} [g] */
  const gauge = (name, g) => g ? figure(name, severity(g), usedOf(g), gaugeBar(g), limitText(g))
    : figure(name, '', DASH, 'Not counted yet');
  return h('dl', {class: 'figures three'}, gauge('Size', own?.bytes), gauge('Files and directories', own?.files),
    figure('Available', bytes === 0 || files === 0 ? 'error' : '', bytes === null ? 'No size limit' : size(bytes),
      files !== null && plural(files, 'more file')));
}

/** @param {Quota} q */
function exceeded(q) {
  const {bytes, files} = gauges(q), since = Math.min(...[q.bytes_over_since, q.files_over_since].map(t => t || Infinity));
  if (severity(bytes) === 'error') return notice('error', 'The size limit has been reached, so writes fail. Delete files to make space.');
  if (severity(files) === 'error') return notice('error', 'The file limit has been reached, so no files can be created.');
  return Number.isFinite(since) && notice('warning', ['A soft limit has been exceeded since ', timeTag(since * 1000), '.']);
}

/** @param {string} name @param {Gauge} g */
const gaugeCell = (name, g) => cell(name, h('div', {class: 'disk'}, h('span', null, usedOf(g)), gaugeBar(g)));
/** @param {string} title @param {Quota[]} list */
const others = (title, list) => [h('h2', null, title), table(title, ['Directory', 'Size', 'Files and directories'], list.map(q =>
  h('tr', {'data-key': q.path}, h('th', {scope: 'row'}, q.href ? h('a', {href: view(q.href, 'quotas')}, q.path) : q.path ?? DASH),
    gaugeCell('Size', gauges(q).bytes), gaugeCell('Files', gauges(q).files))))];

/** @param {string} here */
export function quotas(here) {
  const {value, error} = watch(`${quotaAddress(here)}?below`);
  if (error || !value) return error ? errorPanel(error, {name: nameOf(here)}) : waiting();
  const {quota, effective, below = []} = value, inherited = effective && effective.path !== quota?.path;
  return [
    h('div', {class: 'title'}, h('div', null, h('h2', null, 'Quota'), h('p', {class: 'soft'}, quota
      ? 'The limits apply to this directory and everything below it.' : 'This directory has no quota of its own.')),
    may('admin') && h('button', {class: 'main', onclick: () => edit(here, quota)}, quota ? 'Edit quota' : 'Set quota')),
    effective && exceeded(effective),
    figures(value),
    inherited && others('Quota of a parent directory', [effective]),
    below.length > 0 && others('Quotas of subdirectories', [...below].sort((a, b) => a.path.localeCompare(b.path))),
  ];
}
