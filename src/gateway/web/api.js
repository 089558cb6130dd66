// The dashboard's client for the gateway's HTTP API. fetchJson() and its relatives make one request, and reject with an ApiError if it
// fails or times out. poll() keeps a document up to date for as long as the visible page asks for it, and redraws the page after each
// response. draw() and changed() redraw it on demand.

export const ME = '/api/v1/me', STATUS = '/api/v1/status';
// The state of a polled document. It was last wanted in the redraw number `used`, and is `stale` if it may have changed since the request.
/** @typedef {Polled<any> & {used?: number, busy?: boolean, stale?: boolean, timer?: number, every: number, load: Function}} Polling */
/** @type {Map<string, Polling>} */
const known = new Map(); // by address
// TypeScript 4.8 does not know this method yet.
const Signal = /** @type {typeof AbortSignal & {timeout(milliseconds: number): AbortSignal}} */ (AbortSignal);
let drawn = () => {}, turn = 0;

// A failed request. The status is 0 if there was no response.
export class ApiError extends Error {
  /** @param {number} status @param {{message?: string, error?: string, cure?: string}} body */
  constructor(status, body) {
    super(body.message || `the gateway responded with status ${status}`);
    this.status = status;
    this.code = body.error ?? '';
    this.cure = body.cure;
  }
}

// Gives any other exception the same members, so that it can be shown like a failed request.
/** @param {unknown} e */
export const toApiError = e => e instanceof ApiError ? e : new ApiError(0, {message: e instanceof Error ? e.message : String(e)});

// Resolves to the response and its body as bytes. Every failure is a Refusal.
/** @param {string} address @param {RequestOptions} [options] */
export async function request(address, options = {}) {
  let response, bytes;
  try {
    response = await fetch(address, {signal: Signal.timeout(options.wait || 40000), ...options,
      headers: {Accept: 'application/json', 'X-Tercet': '1', ...options.headers}});
    bytes = new Uint8Array(await response.arrayBuffer());
  } catch (e) {
    const timedOut = e instanceof Error && e.name === 'TimeoutError';
    throw new ApiError(0, {error: timedOut ? 'timeout' : 'network', message: toApiError(e).message});
  }
  if (!response.ok) throw new ApiError(response.status, json({response, bytes}));
  return {response, bytes};
}

/** @param {{response: Response, bytes: Uint8Array}} options */
const json = ({response, bytes}) => bytes.length && response.headers.get('Content-Type')?.startsWith('application/json')
  ? JSON.parse(new TextDecoder().decode(bytes)) : {};

/** @param {string} address @param {RequestOptions} [options] @returns {Promise<any>} */
export const fetchJson = (address, options) => request(address, options).then(json);
/** @param {string} method @param {string} address @param {object} body */
export const sendJson = (method, address, body) => fetchJson(address, {method, headers: {'Content-Type': 'application/json'},
  body: JSON.stringify(body)});

// Fetches a list page by page, until it has @limit entries or @each returns false. Resolves to the last page with all the entries.
/**
 * @template T
 * @param {string} address
 * @param {number} limit
 * @param {(entries: T[], page: Page<T>) => boolean} [each]
 * @returns {Promise<Page<T>>}
 */
export async function fetchPages(address, limit, each) {
  /** @type {T[]} */
  const entries = [];
  for (let after = ''; ;) {
    const page = await fetchJson(after ? `${address}${address.includes('?') ? '&' : '?'}after=${encodeURIComponent(after)}` : address);
    entries.push(...page.entries);
    after = page.next;
    if (!after || entries.length >= limit || each?.(entries, page) === false) return {...page, entries, partial: !!after};
  }
}

/** @param {string} address @param {Polling} d */
async function refresh(address, d) {
  clearTimeout(d.timer);
  if (d.busy) return;
  d.busy = true;
  d.stale = false;
  try {
    d.value = await d.load(address, d.value);
    d.at = Date.now();
    d.error = null;
  } catch (e) {
    d.error = toApiError(e);
    if (d.error.status === 401 && address !== ME) refetch(ME); // The session has expired.
  }
  d.busy = false;
  if (d.used === turn) drawn();
  if (d.used === turn && !document.hidden) d.timer = setTimeout(refresh, d.stale ? 0 : d.every, address, d);
}

// The document at @address, fetched again every @every ms for as long as the visible page calls this.
// Returns {value, at, error}. The value is undefined until the first response, and is kept when a later request fails.
// @load(address, previous value) replaces the plain request.
/**
 * @template T
 * @param {string} address
 * @param {number} [every]
 * @param {(address: string, previous?: T) => Promise<T>} [load]
 * @returns {Polled<T>}
 */
export function poll(address, every = 2000, load = a => fetchJson(a)) {
  let d = known.get(address);
  if (!d) known.set(address, d = {every, load});
  const asleep = d.used !== turn && d.used !== turn - 1;
  Object.assign(d, {used: turn, every, load});
  if (asleep) {
    d.error = null;
    refresh(address, d);
  }
  return d;
}

// Fetches a document again after a change. A request that is already in flight may predate the change, so another follows it.
/** @param {string} address */
export function refetch(address) {
  const d = known.get(address);
  if (!d) return undefined;
  d.stale = true;
  return refresh(address, d);
}

// @render shows the page, and its calls of poll() determine which documents are kept up to date.
/** @param {() => void} render */
export function startPolling(render) {
  drawn = () => {
    turn++;
    render();
    for (const d of known.values()) if (d.used !== turn) { clearTimeout(d.timer); d.used = -9; }
  };
  document.addEventListener('visibilitychange', () => {
    for (const [address, d] of known) if (d.used === turn) document.hidden ? clearTimeout(d.timer) : refresh(address, d);
  });
  drawn();
}

export const draw = () => drawn();

// Counts the changes that affect the file table, which is too large to rebuild at every draw().
export let revision = 0;
export function changed() {
  revision++;
  draw();
}
