// Addresses of files. An "href" is a percent-encoded path below /files/, and that of a directory ends with a slash.

export const ROOT = '/files/';

// Encodes exactly as the gateway does, so that addresses can be compared as text.
/** @param {string} name */
export const encode = name => encodeURIComponent(name).replace(/[!'()*]/g, c => `%${c.charCodeAt(0).toString(16).toUpperCase()}`);

// Names that are not valid UTF-8 stay encoded.
/** @param {string} name */
export function decode(name) {
  try {
    return decodeURIComponent(name);
  } catch {
    return name;
  }
}

/** @param {string} href */
export const bare = href => href.replace(/\/$/, '');
/** @param {string} href */
export const parent = href => bare(href).replace(/[^/]*$/, '');
/** @param {string} href */
export const leaf = href => bare(href).replace(/.*\//, '');
/** @param {string} href */
export const pathOf = href => bare(href).slice(ROOT.length - 1).split('/').map(decode).join('/') || '/';
/** @param {string} href */
export const nameOf = href => href === ROOT ? '/' : decode(leaf(href));
/** @param {string} href */
export const inSnapshot = href => href.includes('/.snapshots/');

// The dashboard's address of a file or directory, in one of its views: files, trash, snapshots or quotas.
/** @param {string} href @param {string} [name] */
export const view = (href, name = 'files') => `#/${name}/${href.slice(ROOT.length)}`;

// The href, without a final slash, of a path that somebody typed in the directory @here.
/** @param {string} here @param {string} typed */
export function resolve(here, typed) {
  const names = typed.startsWith('/') ? [] : here.slice(ROOT.length).split('/').filter(n => n);
  for (const name of typed.split('/')) {
    if (name === '..') names.pop();
    else if (name && name !== '.') names.push(encode(name));
  }
  return bare(ROOT + names.join('/'));
}

// The href for the part of the browser's address that follows the name of the view.
/** @param {string} rest */
export const fromAddress = rest => ROOT + rest.replace(/[^\w.~%/-]+/g, encode);
