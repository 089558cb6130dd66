// Types for the JSDoc annotations of the dashboard, which `tsc --checkJs --strict` checks. This file is not served. The documents of
// the gateway (docs/reference/http-api.md) are described only as far as the dashboard reads them.

// ---- elements ----

/** Something that is absent. Conditions such as `count && text` produce these values, and h() omits all of them except 0. */
type Absent = false | null | undefined | '';
/** What an element can contain. */
type Content = Node | string | number | Absent | Content[];
/** The element that h() creates for a tag. */
type ElementOf<Tag> = Tag extends keyof HTMLElementTagNameMap ? HTMLElementTagNameMap[Tag] : SVGElement;
/** The event handlers, ".NAME" properties and attributes of an element. */
type Props<E> = {[Type in keyof HTMLElementEventMap as `on${Type}`]?: (this: E, event: HTMLElementEventMap[Type]) => unknown} &
  Record<string, unknown>;
/** What ui.js records on an element, so that it can patch it later. */
type Patchable = Element & {handlers?: Record<string, unknown>, properties?: Record<string, unknown>, same?: boolean};

/** Formats a number, or a dash if it is unknown. */
type Formatter = (value: Maybe<number>) => string;
type Maybe<T> = T | null | undefined;
type Point = [milliseconds: number, value: number | null];
type Figure = [kind: string, value: Content, ...details: Content[]];
type DialogButton = [value: string, label: string, kind?: string];
type FormValues = Record<string, string>;

// ---- requests and errors ----

type ApiError = import('./api.js').ApiError;
type RequestOptions = Omit<RequestInit, 'headers'> & {headers?: Record<string, string>, wait?: number};
/** A document that poll() keeps up to date. */
interface Polled<T> {value?: T, at?: number, error?: ApiError | null}
interface Page<T> {entries: T[], next?: string, partial: boolean, read_only?: boolean, protection?: Protection}
interface Progress {done: number, of: number}
interface Job {state: string, href: string, status: number, progress?: Progress, result?: any}

type Explanation = [what: string, advice?: string | Absent];
type ErrorTexts = Record<string, (quotedName: string, to: {name?: string, parent?: string}) => Explanation>;
/** What a failed request was about. `texts` overrides the usual explanations. */
interface About {name?: string, to?: {name?: string, parent?: string}, texts?: ErrorTexts}

interface User {
  name?: string, role?: string, login?: boolean, can_login?: boolean, confined?: boolean, key_forbids?: string[],
  /** The user has to log in. */
  out?: boolean,
  error?: ApiError | null,
}

// ---- the cluster ----

interface Status {
  leader: number | null, verdict: string, members: MetaServer[], problems: Problem[], tolerance: {level: string, summary: string},
  clocks?: {kind: string, id: number, offset: number | null, error: number, off: boolean, synchronized: boolean, source: string}[],
}
interface Problem {
  severity: 'error' | 'warning' | 'info', what: string, cure: string, code: string, subject: {kind: string, id?: number, name?: string},
  cause?: Pick<Problem, 'code' | 'subject'>,
}
type MetaServer = {id: number, endpoint: string} & ({answers: true, status: Leader} | {answers: false, status?: undefined, error: string});

/** The status of a metadata server. Only the leader reports the members that follow `group`. */
interface Leader {
  id: number, role: string, version: string, build_commit: string, formatted?: boolean, group?: {id: number, learner: boolean}[],
  name?: string, n: number, w: number, r: number, bytes: number, inodes: number, sessions: number, unclean: number,
  history?: string, stores_unheard?: number, refuses_new?: boolean, stores: StorageNode[], newcomers: {node: number}[],
  members: {id: number, lag: number}[], capacity: Capacity, snapshots?: {mirrors?: Mirror[]},
  pgs: {total: number, degraded: number, unavailable: number, moving: number, full?: number},
  holder_groups?: {unavailable: number, degraded: number}, classes?: StorageClass[], unreadable_spans?: number,
  losses_acknowledged?: boolean,
  protection?: {problems: {code: string}[]},
  locks?: {files: number, bytes: number, last_expiry?: number},
  backup?: {copies: number, time: number, current: boolean, interval_s: number},
}
interface StorageClass {
  name: string, k: number, m: number, disks?: string, logical?: number, stored?: number, free?: number, pending?: number,
  recoding?: number, waits: string[], stalled: boolean, settled: boolean,
}
interface Capacity {total: number, usable?: number, available: number, stranded: number, percent_full: number, to_relieve?: number}
interface Mirror {name: string, directory: string, copied: number, lag_s: number, late: boolean, run_failed?: boolean,
  verify_failed?: boolean}
interface StorageNode {
  node: number, store: string, endpoint: string, zone: string, state: string, admin: string, flags: string[], version?: string,
  build_commit?: string, capacity: number, free: number, used: number, silent_ms: number,
  pgs: number, coming: number, holder_groups?: number, leaving: number, behind: number, behind_groups?: number, lagging?: number,
  device?: string, fast_device?: string, smart?: string,
  disks?: {device: string, fast: boolean, smart?: string, model?: string, serial?: string}[],
  drain?: {of: number, since_ms: number}, seen?: {at_least: boolean, since_ms: number, failures: number},
  scrub: {permille: number, scrubbed: number, found: number, repaired: number, unrepaired: number, aside_bytes: number},
}

/** What the cluster's status means for the data. It is empty for a user who may not see the status, as long as files are available. */
interface Health {
  kind?: string, title?: string, detail?: string, badge?: string, loading?: boolean,
  noMetadata?: boolean, noData?: boolean, noGateway?: boolean,
}
/** The first argument of every page. */
interface Cluster {health: Health, status?: Status, leader?: Leader, error?: ApiError | null}
interface DashboardPage {path: string, title: string, key?: string, show(cluster: Cluster, rest: string, name: string): Content}
/** An action with `started` continues in the background, and `shell` is the equivalent command. */
interface Action {name: string, title: string, text: string, shell: string, address: string, kind?: string, started?: string}

interface DamagedFile {
  path: string, in_trash: boolean, version?: string, lost_bytes: number, unconfirmed_bytes: number, unavailable_bytes: number,
  ranges: {offset: number, length: number}[], gap_offset?: number,
}
interface DamageReport {files: DamagedFile[], complete: boolean}
interface ClusterEvent {time: number, severity: string, type: string, text: string, omitted: number}
interface Client {
  session: number, client: string, kind: string, opened: number, version?: string, build_commit?: string, silent: boolean,
  silent_ms: number, mute: number, read: number, written: number, operations: number, dirty_bytes: number, slowest: number | null,
}
interface Consumer {
  mount: string, uid?: number, user?: string, program?: string, pid?: number, inode?: number, path?: string, operations: number,
  read: number, written: number, waiting: number,
}
interface SlowStep {
  daemon: string, age_ms: number, elapsed_ms: number, cpu_ms: number, computing: boolean, steps: number, cause: string, client?: string,
  path?: string,
}
interface Activity {
  leader: boolean, leader_busy: number | null, leader_tasks: {name: string, share: number}[],
  clients: {mount: string, leader_share: number | null}[], users: Consumer[] | null, programs: Consumer[] | null,
  directories: Consumer[] | null, slow_steps: SlowStep[],
}
type Series = (number | null)[];
interface Metrics {end: number, step: number, read: Series, written: Series, operations: Series, quorum: Series, sync: Series,
  latency: Record<string, Series>}
interface Tradeoff {choice: string, changed_by: string, now: string, said: string, samples: number, period?: number, enough: boolean}

// ---- files ----

interface Previewable {name: string, href: string, size: number, etag?: string}
interface DefaultRetention {mode: string, seconds: number, idle_seconds?: number}
/** The settings of the versioned bucket or write-once directory that a directory is in. With `own`, it is that directory itself. */
interface Protection {
  own: boolean, versioning: string | null, keeps_all_files: boolean, object_lock: boolean, write_once: boolean,
  default_retention: DefaultRetention | null, has_versions?: boolean,
}
interface FileLock {mode: string | null, until: string | null, legal_hold: boolean}
interface ProtectedBucket {name: string, href: string, protection: Protection}
interface DeletedObject {name: string, href: string, deleted: string, version_id?: string, size?: number, mtime?: string}
interface RestoreReport {permissions_reduced?: boolean, protections_lost?: number, quotas_lost?: number, withheld?: string}
interface Entry extends Previewable {type: string, mtime: string, lock?: FileLock, protection?: Protection}
interface Listing {
  address?: string, entries?: Entry[], partial?: boolean, readOnly?: boolean, busy?: boolean, searched?: boolean, at?: number,
  error?: ApiError | null, protection?: Protection,
}
interface TrashEntry {name: string, href: string, id: number, type: string, size: number, files?: number, removed: string, until: string,
  by?: string, superseded?: string, version_time?: string}
type Trash = Page<TrashEntry> & {keep_seconds: number};
/** The current version has no `when`. */
interface Version {
  href: string, size: number, when?: string, id?: number, snapshot?: string, snapshots?: string[], version_id?: string,
  delete_marker?: boolean, in_bucket?: boolean, superseded?: string, lock?: FileLock,
}
interface Snapshot {
  name: string, href: string, created: string, expires?: string, own: boolean, scheduled: boolean, mirror?: string, lock?: string,
  locked_until?: string,
}
type Schedule = Record<string, number | string>;

interface Replica {node: number, state: string, version: unknown, verified: number}
interface FileStorage {
  class?: string, striped_bytes: number, replicated_bytes: number, saved_bytes?: number, waiting?: string, unreadable_bytes: number,
  bad_fragments: number, stripes: {k: number, m: number, fragments: {node?: number, state: string}[]}[],
}
interface ExplainedFile {
  storage?: FileStorage,
  chunks: {copies: Replica[]}[], if_died: {node: number, waits: number, alone: number, text: string}[], waiting: number, next?: number,
}
interface VerifiedFile {
  alike: boolean, copies_read: number, problems: {node: number, chunk: number, block: number, what: string}[], storage?: FileStorage,
  copies_from_memory: number,
  left_out: {path: string, code: string, reason: string}[],
}

type LimitName = 'hard_bytes' | 'soft_bytes' | 'hard_files' | 'soft_files';
interface Usage extends Partial<Record<LimitName, number>> {bytes: number, deleted_bytes?: number, files: number, directories: number}
interface Quota extends Usage {path: string, href?: string, bytes_over_since?: number, files_over_since?: number}
interface Space {
  usage: Usage | null, quota: Quota | null, effective: Quota | null, below?: Quota[], available_bytes: number | null,
  available_files: number | null,
}
/** An S3 bucket that grants something to everybody. `read` and `list` are the patterns of its policy. */
interface PublicBucket {name: string, href: string, read: string[], list: string[], bucket_acl: boolean, object_acls: boolean}
/** One kind of usage with its limits. A limit of 0 is not set. */
interface Gauge {used: number, hard: number, soft: number, format: Formatter}

// ---- uploads ----

/** A file that the user has selected, or an empty directory if `file` is null. */
interface Selected {path: string, file: File | null}
interface Upload {
  name: string, size: number, sent: number,
  /** The href of the destination, whose first `from` characters are the directory that the user chose. */
  target: string, from: number,
  /** It is null for a directory, and once the upload has ended. */
  file: File | null,
  state: 'waiting' | 'going' | 'paused' | 'stopped' | 'done' | 'failed' | 'skipped',
  /** The uploads that were selected together share the answer to whether existing files may be replaced. */
  batch: {answer?: Promise<string | null>, replace?: boolean},
  request?: XMLHttpRequest | null,
  /** Whether it occupies a slot. An upload that is paused between two attempts keeps its slot until the delay ends. */
  running?: boolean,
  /** The transient error that is being retried, and the final one. */
  trouble?: unknown, error?: unknown, reported?: boolean,
}
type UploadHeaders = Record<string, string | number>;
