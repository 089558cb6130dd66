// Turns the gateway's errors, which are written for API clients, into sentences for people. Every decision depends on an
// error's code, and none on the words of its message.
import {toApiError} from './api.js';
import {quoted, sentence} from './format.js';
import {isOperator} from './login.js';
import {h, state, withCommands} from './ui.js';

const ADMIN = 'Ask your administrator.';

// By error code: a function of the quoted name of the file and of its destination that returns [what happened, what to do].
/** @type {ErrorTexts} */
const TEXTS = {
  network: () => ['The gateway is not responding.', 'Check your connection, then try again.'],
  timeout: () => ['The gateway did not respond in time.', 'The operation may still complete. Check the result before you try again.'],
  unavailable: () => ['The cluster is not responding.', isOperator() ? 'The Overview page shows which servers are down.'
    : 'Try again later.'],
  no_leader: () => ['The metadata cluster has no leader.', 'The Overview page shows which servers are down.'],
  login: () => ['You are not logged in.', 'Reload the page to log in.'],
  role: () => ['You do not have permission to do this.', ADMIN],
  no_directory: () => ['Your home directory does not exist.', 'Ask your administrator to create it.'],
  not_found: it => [`${it} does not exist.`, 'It may have been moved or deleted.'],
  exists: (it, to) => [`${to.name || it} already exists.`, 'Choose another name, or rename the existing one first.'],
  no_parent: (it, to) => [to.parent ? `The directory ${to.parent} does not exist.` : `The parent directory of ${it} does not exist.`,
    'Create or restore that directory first.'],
  not_directory: (it, to) => [`Part of the path to ${to.name || it} is not a directory.`],
  is_directory: (it, to) => [`A directory named ${to.name || it} already exists.`, 'Choose another name.'],
  not_empty: it => [`The directory ${it} is not empty.`],
  inside: it => [`${it} cannot be moved into itself.`],
  above: (it, to) => [`${to.name} already exists and contains ${it}.`],
  same: it => [`${it} is already there.`],
  is_root: () => ['The root directory cannot be changed or replaced.'],
  bad_name: (it, to) => [`${to.name || it} is not a valid name.`, 'A name can be up to 255 bytes long and cannot be “.” or “..”.'],
  reserved: () => ['The name “.tercet” is reserved for Tercet.'],
  read_only: () => ['Snapshots are read-only.'],
  has_snapshots: it => [`${it} cannot be deleted, because it contains snapshots or a versioned bucket that is not empty.`,
    'Nothing in it was deleted. Delete the snapshots, and all versions through S3, first.'],
  partly_deleted: it => [`The deletion of ${it} failed after it had begun.`, 'Check what is left of it, then try again.'],
  changed: it => [`${it} was modified by someone else in the meantime.`, 'Check it, then try again.'],
  no_file: it => [`${it} is not a regular file.`],
  link_outside: it => [`${it} is behind a symbolic link that leads outside the files served here.`],
  link_loop: it => [`The symbolic links in the path to ${it} form a loop.`],
  quota: it => [`There is no space for ${it} within the quota.`, 'Delete some files, or ask your administrator to raise the quota.'],
  full: it => [`There is no space for ${it}, because the cluster is full.`, isOperator() ? 'Delete files or add storage nodes.' : ADMIN],
  too_large: it => [`${it} exceeds the maximum upload size.`],
  not_removed: it => [`${it} is no longer in the trash.`],
  objects_deleted: it => [`The directory ${it} was restored, but objects in it are still deleted.`,
    'Restore them from the list of deleted objects in its Trash view.'],
  no_version: it => [`That version of ${it} no longer exists.`],
  journal: it => [`${it} was not restored, because its SQLite journal would corrupt it.`, 'Close the database first.'],
  no_job: () => ['The gateway has lost track of this operation.', 'The Servers page shows its result.'],
  too_many_jobs: () => ['Too many operations are in progress.', 'Try again when some have finished.'],
};
TEXTS.bad_destination = TEXTS.bad_name;

// The remaining errors are shown in the gateway's words, except those that describe a malformed HTTP request.
const MALFORMED = new Set(['bad_after', 'bad_archive', 'bad_argument', 'bad_depth', 'bad_destination', 'bad_digest', 'bad_form', 'bad_from',
  'bad_metadata', 'bad_method', 'bad_overwrite', 'bad_parameter', 'bad_time', 'bad_type', 'bad_version', 'body', 'content_encoding',
  'digest', 'no_form', 'no_header', 'no_length', 'part', 'repeated_header', 'too_long', 'transfer_encoding', 'version']);
// The gateway's suggested action is shown for these codes. The empty code is that of the dashboard's own errors.
const ADVICE_FOR_ALL = new Set(['', 'beside', 'changed', 'device', 'foreign_host', 'full', 'in_use', 'link_loop', 'link_outside',
  'no_file', 'no_parent', 'no_quota', 'no_snapshot', 'no_snapshots', 'no_users', 'not_versioned', 'other_tree', 'overloaded',
  'overwritten', 'quota', 'quota_limit', 'snapshot_limit', 'stopped', 'too_deep', 'too_few', 'too_large', 'too_many']);
// For these, it needs access to the servers.
const ADVICE_FOR_OPERATORS = new Set(['busy', 'failed', 'forbidden', 'has_snapshots', 'is_down', 'nobody_waits', 'old_link',
  'snapshot_policy', 'too_old']);
// For these, it names a route of the API, which the Servers page replaces.
const SEE_SERVERS = new Set(['called_off', 'gone', 'is_drained', 'is_empty', 'no_answer', 'no_node', 'refused']);

/** @param {{code: string, cure?: string}} e */
function adviceFor({code, cure}) {
  if (SEE_SERVERS.has(code)) return 'The Servers page shows the current state.';
  if (ADVICE_FOR_OPERATORS.has(code) && !isOperator()) return ADMIN;
  return cure && (ADVICE_FOR_ALL.has(code) || ADVICE_FOR_OPERATORS.has(code)) && sentence(cure);
}

/** @param {string} text */
const period = text => /[.?!]$/.test(text) ? text : `${text}.`;

// Returns [what happened, what to do]. @about: {name, to: {name, parent}, texts}, where texts overrides TEXTS for one operation.
/** @param {unknown} error @param {About} about @returns {Explanation} */
export function explain(error, {name, to = {}, texts} = {}) {
  const e = toApiError(error);
  const it = name === undefined ? 'The file' : quoted(name), known = texts?.[e.code] || TEXTS[e.code];
  const own = name === undefined && known?.length > 0 && !texts?.[e.code]; // Without a file, the server's message says more.
  if (known && !own) return known(it, {name: to.name && quoted(to.name), parent: to.parent && quoted(to.parent)});
  const what = MALFORMED.has(e.code) ? `the gateway refused the request (${e.code})` : e.message;
  return [period(name === undefined ? sentence(what) : `${it}: ${what}`), adviceFor(e)];
}

// A panel that takes the place of what could not be loaded.
/** @param {unknown} e @param {About} [about] @param {...Content} more */
export function errorPanel(e, about, ...more) {
  const [what, advice] = explain(e, about);
  return h('section', {class: 'panel empty'}, state('error', what), advice && h('p', {class: 'soft'}, withCommands(advice)), ...more);
}
