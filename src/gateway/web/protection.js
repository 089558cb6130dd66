// Versioned buckets, write-once directories and locked files: how they are described, which actions they rule out, and what becomes of a
// file that is deleted or replaced.
import {fetchJson, poll} from './api.js';
import {duration, plural, size, timestamp} from './format.js';
import {pathOf, view} from './paths.js';
import {h, icon, notice} from './ui.js';

// ---- descriptions ----

/** @param {FileLock} lock */
export function lockText({mode, until, legal_hold: held}) {
  const retained = mode && `until ${timestamp(until, {seconds: true})} in ${mode} mode`;
  return !held ? `Locked ${retained}` : retained ? `Under legal hold, and locked ${retained}` : 'Under legal hold';
}

// A retention is never rounded, because users rely on its end.
/** @param {number} seconds */
function exactly(seconds) {
  const [unit, length] = Object.entries({day: 86400, hour: 3600, minute: 60}).find(([, n]) => seconds % n === 0) ?? ['second', 1];
  return plural(seconds / length, unit);
}

/** @param {DefaultRetention} retention */
const period = ({mode, seconds}) => `for ${exactly(seconds)} in ${mode} mode`;

/** @param {Protection} p */
const kind = p => p.write_once ? 'Write-once' : p.object_lock ? 'Versioned, with object lock'
  : p.versioning === 'suspended' ? 'Versioning suspended' : 'Versioned';

/** @param {Protection} p */
function defaultLock({default_retention: retention, write_once: writeOnce, keeps_all_files: keepsAll}) {
  if (!retention) return writeOnce ? 'It locks no further files.' : '';
  return writeOnce ? `Files are locked ${period(retention)} once they have not changed for ${exactly(retention.idle_seconds ?? 0)}.`
    : `Uploads ${keepsAll ? '' : 'through S3 '}are locked ${period(retention)}.`;
}

// The line below the name of an entry in a listing.
/** @param {Entry} e */
export const entryNote = ({lock, protection}) => (lock || protection) && h('small', {class: 'protected'},
  icon(lock || protection?.write_once || protection?.object_lock ? 'lock' : 'wait'),
  h('span', null, lock ? lockText(lock) : protection && kind(protection)));

/** @param {Protection} p */
function heading(p) {
  const what = p.write_once ? 'a write-once directory' : p.object_lock ? 'a versioned bucket with object lock'
    : p.versioning === 'suspended' ? 'a bucket whose versioning is suspended' : 'a versioned bucket';
  return `This ${p.own ? 'is' : 'directory is in'} ${what}.`;
}

/** @param {Protection} p */
const consequence = p => p.write_once ? 'A locked file cannot be changed, moved or deleted.'
  : `${p.keeps_all_files ? 'Files that you delete or replace here' : 'S3 versions that you delete or replace here'} remain as previous ` +
    'versions.';

/** @param {Protection | undefined} p @param {...Content} more */
export const protectionNotice = (p, ...more) => p && notice('info', [[heading(p), defaultLock(p), consequence(p)].filter(s => s).join(' '),
  ...more]);

// ---- the overview ----

/** @returns {Polled<{buckets: ProtectedBucket[], truncated: boolean}>} */
export const protectedBuckets = () => poll('/api/v1/protected', 15000);

/** @param {Leader} leader */
export function protectionPanel({locks}) {
  const {value, error} = protectedBuckets(), buckets = [...value?.buckets || []].sort((a, b) => a.href.localeCompare(b.href));
  const locked = locks?.files && `${plural(locks.files, 'file')} (${size(locks.bytes)})` +
    (locks.last_expiry ? `. The last retention ends on ${timestamp(locks.last_expiry / 1e6)}.` : '');
  return (buckets.length > 0 || !!locked) && h('section', {class: 'panel protection'}, h('h2', null, 'Versions and locks'),
    (error || value?.truncated) && h('p', {class: 'soft'}, error ? 'This list could not be refreshed.' : 'This list is partial.'),
    h('dl', {class: 'pairs'}, !!locked && [h('dt', null, 'Locked'), h('dd', null, locked)],
      buckets.map(b => [h('dt', null, h('a', {href: view(b.href)}, pathOf(b.href))),
        h('dd', null, `${kind(b.protection)}. ${defaultLock(b.protection)}`.trim())])));
}

// ---- actions on an entry of a directory that has the protection @p ----

/** @param {Entry} e @param {Protection} [p] */
export const canMove = (e, p) => !e.lock && !(p && e.type === 'directory');
// A bucket keeps a locked version when its name is deleted.
/** @param {Entry} e @param {Protection} [p] */
export const canDelete = (e, p) => !(e.lock && !p?.versioning) && !e.protection?.has_versions;

/** @param {Entry} e @param {Protection} [p] */
export function restriction(e, p) {
  if (e.lock) return canDelete(e, p) ? 'A locked file cannot be renamed or moved.' : 'A locked file cannot be renamed, moved or deleted.';
  if (!canDelete(e, p)) return 'A bucket cannot be deleted while it has versions.';
  return !canMove(e, p) && `Directories in ${p?.write_once ? 'a write-once directory' : 'a versioned bucket'} cannot be renamed or moved.`;
}

// ---- promises ----

// Tells a user who is about to delete or replace @what whether the trash can undo that, by the retention of each of @directories.
/** @param {string[]} directories @param {string} what @param {string} otherwise what follows if the trash is off */
export async function trashPromise(directories, what, otherwise = 'this cannot be undone') {
  const lists = await Promise.all([...new Set(directories)].map(d => fetchJson(`${d}?removed`, {wait: 10000}))).catch(() => null);
  if (!lists) return 'The trash could not be checked, so this may be permanent.';
  const periods = lists.map(l => l.keep_seconds), shortest = Math.min(...periods), differ = periods.some(p => p !== shortest);
  if (shortest) return `You can restore ${what} from the trash for ${differ ? 'at least ' : ''}${duration(shortest)}.`;
  return `The trash is turned off ${differ ? 'for some of them' : 'here'}, so ${otherwise}.`;
}

// The same in a bucket that keeps only the files that are versions already.
/** @param {string[]} directories */
export const mixedPromise = async directories => 'The bucket keeps the files that are S3 versions. ' +
  await trashPromise(directories, 'any others', 'any others cannot be restored');

// What becomes of the files that an upload to the directory @href replaces.
/** @param {string} href */
export async function replacementPromise(href) {
  /** @type {Partial<Trash>} */
  const {protection: p} = await fetchJson(`${href}?removed`, {wait: 10000}).catch(() => ({}));
  if (p?.keeps_all_files) return 'The bucket keeps the replaced files as previous versions.';
  if (p?.versioning) return mixedPromise([href]);
  return `${await trashPromise([href], 'the replaced files')}${p ? ' Locked files are not replaced.' : ''}`;
}

// Warns that a restore starts a retention.
/** @param {Protection | undefined} p @param {boolean} isVersion whether an S3 version is restored */
export const lockWarning = (p, isVersion) => p?.default_retention && (isVersion || p.keeps_all_files || p.write_once)
  ? `The restored file will be locked ${period(p.default_retention)}.` : '';

// What a restore could not bring back.
/** @param {RestoreReport} report */
export const restoreWarnings = ({permissions_reduced: reduced, protections_lost: protections, quotas_lost: quotas, withheld}) => [
  reduced && 'Its permissions were reduced, so that the restore does not make it readable by more people.',
  !!withheld && 'The bucket was made public later, which does not cover restored files. To publish them, put its ACL or policy again.',
  !!protections && `${plural(protections, 'directory is', 'directories are')} no longer versioned or write-once.`,
  !!quotas && `${plural(quotas, 'directory has', 'directories have')} no quota any more.`,
].filter(text => text);
