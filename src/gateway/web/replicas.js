// The Replicas panel of an open file, which is the dashboard's equivalent of `tercet explain` and `tercet verify`. It shows where the
// replicas are, whether they match, and what the loss of a storage node would mean.
import {awaitJob} from './actions.js';
import {changed, fetchJson} from './api.js';
import {errorPanel} from './errors.js';
import {joined, number, plural, size} from './format.js';
import {bar, command, h, state, timeTag, waiting} from './ui.js';

/** @type {{href?: string, explain?: ExplainedFile, verify?: VerifiedFile, error?: unknown, progress?: Progress, busy?: string}} */
let current = {};

// @what is "explain" or "verify".
/** @param {string} href @param {'explain' | 'verify'} what */
export async function loadReplicas(href, what) {
  current = {href, explain: what === 'verify' && current.href === href ? current.explain : undefined, busy: what};
  const c = current;
  changed();
  try {
    c[what] = await awaitJob(await fetchJson(href.replace('/files/', `/api/v1/${what}/`)),
      progress => { c.progress = progress; changed(); });
  } catch (e) {
    c.error = e;
  }
  c.busy = undefined;
  changed();
}

/** @param {string} kind @param {Content} text */
const item = (kind, text) => h('li', null, state(kind, text));
/** @param {number[]} nodes */
const nodeList = nodes => `storage ${nodes.length > 1 ? 'nodes' : 'node'} ${joined([...nodes].sort((a, b) => a - b))}`;
/** @param {Replica[]} replicas */
const nodesWith = replicas => [...new Set(replicas.map(r => r.node))];

/** @param {FileStorage} s */
const stripeProblems = s => [s.unreadable_bytes > 0 && item('error', `${size(s.unreadable_bytes)} cannot be read for lack of fragments`),
  s.bad_fragments > 0 && item('warning', `${plural(s.bad_fragments, 'fragment is', 'fragments are')} corrupt, missing or unavailable`)];

/** @param {FileStorage} s */
function stripes(s) {
  const nodes = new Set(s.stripes.flatMap(st => st.fragments.flatMap(x => x.node ?? [])));
  const codes = new Set(s.stripes.map(st => `${st.k}+${st.m}`));
  return [stripeProblems(s), s.class && item('info', `The file has the storage class ${s.class}`),
    s.stripes.length > 0 && item('info', [`${size(s.striped_bytes)} in ${plural(s.stripes.length, 'stripe')} (${joined([...codes])}) on `,
      nodeList([...nodes]), !!s.saved_bytes && `, saving ${size(s.saved_bytes)}`, '; the replicas keep only its versions']),
    s.waiting && item('wait', `${size(s.replicated_bytes)} is still replicated: ${s.waiting}`)];
}

/** @param {ExplainedFile} file */
function explained({chunks, if_died: died, waiting: unreadable, next, storage}) {
  if (!chunks.length) return h('p', null, 'The file holds no data, so it has no replicas.');
  const replicas = chunks.flatMap(c => c.copies), down = nodesWith(replicas.filter(r => r.state !== 'up'));
  /** @param {{copies: Replica[]}} c */
  const online = c => c.copies.filter(r => r.state === 'up');
  const differ = chunks.filter(c => new Set(online(c).map(r => String(r.version))).size > 1).length;
  const scrubbed = Math.min(...replicas.map(r => r.verified)), risky = died.filter(d => d.waits || d.alone);
  return h('ul', null,
    unreadable > 0 && item('error', `${plural(unreadable, 'chunk')} cannot be read`),
    storage && stripes(storage),
    item(down.length ? 'warning' : 'ok', [`${plural(chunks[0].copies.length, 'replica')} of ${plural(chunks.length, 'chunk')}, on `,
      nodeList(nodesWith(replicas)), down.length > 0 && `; ${nodeList(down)} ${down.length > 1 ? 'are' : 'is'} down`]),
    !unreadable && (differ ? item('wait', `Outdated replicas of ${plural(differ, 'chunk')} are being resynchronized`)
      : item('ok', `All ${down.length ? 'online ' : ''}replicas have the same version`)),
    !down.length && item('info', scrubbed ? ['All replicas have been scrubbed since ', timeTag(scrubbed / 1e6)]
      : 'Some replicas have not been scrubbed yet'),
    !unreadable && !storage?.unreadable_bytes && (risky.length
      ? risky.map(d => item('warning', `If storage node ${d.node} failed now: ${d.text}`))
      : item('ok', 'The file stays available if any one of these nodes fails')),
    !!next && h('li', {class: 'soft'}, `This covers the first ${number(chunks.length)} chunks.`));
}

/** @param {VerifiedFile} v */
const verified = v => h('ul', null,
  v.alike ? item('ok', `Verified: all replicas ${v.storage?.stripes.length ? 'and fragments ' : ''}match ` +
    `(${plural(v.copies_read, 'block')} read)`)
    : item('warning', 'Verification found problems'),
  v.copies_from_memory > 0 &&
    item('info', `${plural(v.copies_from_memory, 'block')} may have come from journals or indexes, whose files only a scrub reads`),
  v.left_out.map(x => item('info', `Not checked: ${x.reason}`)),
  v.storage && stripeProblems(v.storage),
  v.problems.slice(0, 20).map(p => h('li', {class: 'soft'}, `Storage node ${p.node}, chunk ${p.chunk}, block ${p.block}: ${p.what}`)));

/** @param {Entry} file */
export function replicas({name, href}) {
  const {explain, verify, error, busy, progress} = current;
  return h('section', {class: 'copies', 'aria-label': `Replicas of ${name}`}, explain && explained(explain), verify && verified(verify),
    !!error && errorPanel(error, {name}),
    busy && (progress?.of ? bar(progress.done / progress.of, `${number(progress.done)} of ${number(progress.of)} chunks`) : waiting()),
    h('div', {class: 'row'}, h('button', {disabled: !!busy, onclick: () => loadReplicas(href, 'verify')}, 'Verify'),
      h('p', {class: 'soft'}, 'On a mount: ', command('tercet verify FILE'))));
}
