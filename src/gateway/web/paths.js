// Addresses of files. An "href" is a percent-encoded path below /files/, and that of a directory ends with a slash.

export const ROOT = '/files/';

// Encodes exactly as the gateway does, so that addresses can be compared as text.
export const encode = name => encodeURIComponent(name).replace(/[!'()*]/g, c => `%${c.charCodeAt(0).toString(16).toUpperCase()}`);

// Names that are not valid UTF-8 stay encoded.
export function decode(name) {
  try {
    return decodeURIComponent(name);
  } catch {
    return name;
  }
}

export const bare = href => href.replace(/\/$/, '');
export const parent = href => bare(href).replace(/[^/]*$/, '');
export const leaf = href => bare(href).split('/').pop();
export const pathOf = href => bare(href).slice(ROOT.length - 1).split('/').map(decode).join('/') || '/';
export const nameOf = href => href === ROOT ? '/' : decode(leaf(href));
export const inSnapshot = href => href.includes('/.snapshots/');

// The dashboard's address of a file or directory, in one of its views: files, trash, snapshots or quotas.
export const view = (href, name = 'files') => `#/${name}/${href.slice(ROOT.length)}`;

// The href, without a final slash, of a path that somebody typed in the directory @here.
export function resolve(here, typed) {
  const names = typed.startsWith('/') ? [] : here.slice(ROOT.length).split('/').filter(n => n);
  for (const name of typed.split('/')) {
    if (name === '..') names.pop();
    else if (name && name !== '.') names.push(encode(name));
  }
  return bare(ROOT + names.join('/'));
}

// The href for the part of the browser's address that follows the name of the view.
export const fromAddress = rest => ROOT + rest.replace(/[^\w.~%/-]+/g, encode);
