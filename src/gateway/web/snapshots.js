// The Snapshots view of a directory, which lists, creates and deletes its snapshots and edits its snapshot schedule.
import {ApiError, draw, fetchJson, poll, refetch, sendJson} from './api.js';
import {field, form, question, showFailure, showSuccess} from './dialogs.js';
import {errorPanel} from './errors.js';
import {DASH, joined, number, plural, quoted} from './format.js';
import {may} from './login.js';
import {ROOT, leaf, nameOf, pathOf, view} from './paths.js';
import {buttonsCell, cell, emptyPanel, h, table, timeTag, waiting} from './ui.js';

/** @type {Record<string, string>} */
const PERIODS = {hourly: 'Hourly', daily: 'Daily', weekly: 'Weekly', monthly: 'Monthly'};
const ROWS = 200, KEEP_MAX = 4095;
/** @type {ErrorTexts} */
const TEXTS = {
  exists: it => [`A snapshot named ${it} already exists.`, 'Choose another name.'],
  bad_name: it => [`${it} is not a valid name for a snapshot.`, 'A name cannot contain a slash or be “.” or “..”.'],
  no_snapshot: it => [`The snapshot ${it} no longer exists.`],
};

/** @param {string} what @param {string} here */
const api = (what, here) => `/api/v1/${what}/${here.slice(ROOT.length)}`;
let at = {here: '', shown: ROWS};

// Named like a scheduled snapshot, by the time in UTC, but with a prefix that keeps the two apart.
const suggestedName = () => `manual-${new Date().toISOString().slice(0, 19).replace('T', '_').replaceAll(':', '')}`;

/** @param {string} here */
const create = here => form({title: `Create a snapshot of ${quoted(pathOf(here))}`, button: 'Create',
  text: 'A snapshot is a read-only view of the directory and everything below it as they are now. It is kept until you delete it.',
  fields: field('Name', 'name', suggestedName(), {required: true, 'data-select': 99}), about: ({name}) => ({name, texts: TEXTS}),
  async submit({name}) {
    await fetchJson(`${api('snapshots', here)}?name=${encodeURIComponent(name)}`, {method: 'POST', wait: 120000});
    showSuccess(`Created the snapshot ${quoted(name)}.`);
    refetch(api('snapshots', here));
  }});

/** @param {Snapshot} s @param {string} here */
async function remove(s, here) {
  if (!await question({title: `Delete the snapshot ${quoted(s.name)}?`, buttons: [['yes', 'Delete', 'main danger']],
    text: (s.mirror ? `Mirror ${s.mirror} needs this snapshot, and will fail until its copy is repaired. ` : '') +
      'File versions that exist only in this snapshot will be lost. This cannot be undone. ' +
      'The current files are not affected.'})) return;
  await fetchJson(`${api('snapshots', here)}?name=${leaf(s.href)}`, {method: 'DELETE'})
    .then(() => showSuccess(`Deleted the snapshot ${quoted(s.name)}.`), e => showFailure(e, {name: s.name, texts: TEXTS}));
  refetch(api('snapshots', here));
}

// ---- the schedule ----

/** @param {string} period @param {string} typed */
function parseCount(period, typed) {
  const text = typed.trim().toLowerCase();
  if (text === 'all') return text;
  if (/^\d*$/.test(text) && Number(text) <= KEEP_MAX) return Number(text);
  throw new ApiError(400, {message: `${PERIODS[period]}: enter a number up to ${KEEP_MAX} or “all”, or leave the field empty`});
}

/** @param {string} here @param {Schedule} [schedule] */
const editSchedule = (here, schedule) => form({title: `Snapshot schedule of ${quoted(pathOf(here))}`, button: 'Save',
  text: 'Enter how many snapshots of each kind to keep, or “all”. Older scheduled snapshots are deleted automatically. ' +
    'Leave every field empty to turn the schedule off.',
  fields: h('div', {class: 'fields'}, Object.entries(PERIODS).map(([period, label]) => field(label, period, schedule?.[period] || '',
    {placeholder: 'None'}))),
  async submit(values) {
    const counts = Object.keys(PERIODS).map(p => [p, parseCount(p, values[p])]).filter(c => c[1]);
    if (counts.length) await sendJson('PUT', api('schedule', here), Object.fromEntries(counts));
    else if (schedule) await fetchJson(api('schedule', here), {method: 'DELETE'});
    showSuccess(counts.length ? 'Saved the schedule.' : 'The schedule is off. Existing snapshots are kept.');
    refetch(api('snapshots', here));
  }});

/** @param {Schedule} [schedule] */
function describe(schedule) {
  if (!schedule) return 'No snapshots are scheduled for this directory.';
  const kept = Object.keys(PERIODS).filter(p => schedule[p]).map(p => `${schedule[p]} ${p}`);
  return [`The schedule keeps ${joined(kept)} snapshots. The next one is due at `, timeTag(schedule.next), '.',
    schedule.lock && ' It locks its snapshots, so only root on a mount can change it.'];
}

// ---- the view ----

/** @param {Snapshot} s @param {string} here */
const row = (s, here) => h('tr', {'data-key': s.href},
  h('th', {scope: 'row'}, h('a', {class: 'name', href: view(s.href)}, s.name),
    h('small', null, s.mirror ? `Held by mirror ${s.mirror}` : s.scheduled ? 'Scheduled' : 'Manual', !s.own && ', of a parent directory',
      s.locked_until && [`, locked in ${s.lock} mode until `, timeTag(s.locked_until)])),
  cell('Created', timeTag(s.created, {seconds: true})),
  cell('Expires', s.expires ? timeTag(s.expires) : s.mirror ? 'When the mirror releases it' : s.own || !s.scheduled ? 'Never' : DASH),
  buttonsCell(h('a', {class: 'button', href: view(s.href), 'aria-label': `Browse ${s.name}`}, 'Browse'),
    s.own && !s.lock && may(s.mirror ? 'admin' : 'write') &&
      h('button', {class: 'danger', 'aria-label': `Delete ${s.name}`, onclick: () => remove(s, here)}, 'Delete')));

/** @param {string} here */
export function snapshots(here) {
  if (at.here !== here) at = {here, shown: ROWS};
  /** @type {Polled<{snapshots: Snapshot[], schedule?: Schedule}>} */
  const {value, error} = poll(api('snapshots', here), 10000);
  if (error || !value) return error ? errorPanel(error, {name: nameOf(here)}) : waiting();
  const {snapshots: list, schedule} = value, more = list.length > at.shown;
  return [
    h('div', {class: 'title'}, h('div', null, h('h2', null, 'Snapshots'), h('p', {class: 'soft'}, describe(schedule))),
      may('write') && h('div', {class: 'row'}, h('button', {class: 'main', onclick: () => create(here)}, 'Create snapshot'),
        !schedule?.lock && h('button', {onclick: () => editSchedule(here, schedule)}, schedule ? 'Edit schedule' : 'Set schedule'))),
    more && h('p', {class: 'soft'}, `Showing the ${number(at.shown)} most recent of ${plural(list.length, 'snapshot')}.`),
    list.length ? table('Snapshots', ['Name', 'Created', 'Expires', ''], list.slice(-at.shown).reverse().map(s => row(s, here)))
      : emptyPanel('This directory has no snapshots'),
    more && h('button', {onclick() { at.shown += ROWS; draw(); }}, 'Show more'),
  ];
}
