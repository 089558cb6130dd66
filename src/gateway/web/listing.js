// Loads and caches the entries of the current directory for the Files view. Only the first LIMIT entries of a large directory are loaded,
// and a search in such a directory runs on the gateway.
import {changed, draw, fetchPages, toApiError} from './api.js';

export const LIMIT = 10000; // entries that are kept in memory
const REFRESH_MS = 10000, LARGE = 1000, LARGE_REFRESH_MS = 300000, TYPING_MS = 250;

/** @type {Listing} */
let listed = {}; // the directory
/** @type {Listing} */
let found = {}; // the result of a search on the gateway
let typing = 0;

// Fills @list, which stops when it is no longer wanted. The first page is shown while the others load.
/** @param {Listing} list @param {string} address @param {() => boolean} isWanted */
async function load(list, address, isWanted) {
  const first = !list.entries;
  list.busy = true;
  try {
    const {entries, partial, read_only: readOnly, protection} = await fetchPages(address, LIMIT, (some, page) => {
      if (isWanted() && first && !list.entries?.length) {
        Object.assign(list, {entries: [...some], partial: true, protection: page.protection});
        draw();
      }
      return isWanted();
    });
    if (JSON.stringify(list.entries) !== JSON.stringify(entries)) list.entries = entries;
    Object.assign(list, {partial, readOnly, protection, error: null});
  } catch (e) {
    if (first || toApiError(e).status === 404) list.error = toApiError(e);
  }
  Object.assign(list, {busy: false, at: Date.now()});
  changed();
}

/** @param {string} address */
function list(address) {
  const mine = listed = listed.address === address ? {...listed} : {address};
  load(mine, address, () => listed === mine);
}

/** @param {string} address @param {number} delay */
function search(address, delay) {
  const mine = found = found.address === address ? {...found, busy: true} : {address, busy: true};
  clearTimeout(typing);
  typing = setTimeout(() => load(mine, address, () => found === mine), delay);
}

// Loads the directory again after a change.
export function reload() {
  if (listed.address) list(listed.address);
  if (found.address) search(found.address, 0);
}

// Other clients change the directory too.
/** @param {Listing} list */
const due = ({busy, at = Date.now(), error, entries = []}) =>
  !busy && Date.now() - at > (error || entries.length <= LARGE ? REFRESH_MS : LARGE_REFRESH_MS);

// Unless the result has `searched`, the caller has to apply @filter to its entries.
/** @param {string} here @param {string} filter @returns {Listing} */
export function listing(here, filter) {
  if (listed.address !== here || due(listed)) list(here);
  if (!filter || !listed.partial || listed.error) {
    found = {};
    return listed;
  }
  const address = `${here}?find=${encodeURIComponent(filter)}`;
  if (found.address !== address) search(address, TYPING_MS);
  return {...found, readOnly: listed.readOnly, protection: listed.protection, searched: true};
}
