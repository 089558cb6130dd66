// Addresses, menu, keys. A page is a function of the rest of its address that returns what to show.
import {fill, h, icon, mark, moment, state, waiting} from './ui.js';
import {begin, draw, live} from './live.js';
import {files} from './files.js';
import {forbids, leave, login, me} from './login.js';
import {mounts} from './mounts.js';
import {overview} from './overview.js';
import {servers} from './servers.js';
import {speed} from './speed.js';

const PAGES = [['', 'Overview', overview, 'o'], ['files', 'Files', files, 'f'], ['servers', 'Servers', servers, 's'],
  ['mounts', 'Mounts', mounts, 'm'], ['speed', 'Speed', speed, 'p']];
const KEYS = [['g then o, f, s, m, p', 'go to a page'], ['/', 'filter files'], ['↑ ↓ Enter', 'move among files, and open one'],
  ['?', 'these keys'], ['Esc', 'close what is open']];

const $ = id => document.getElementById(id);
let shown, name = '';

const pages = () => PAGES.filter(p => p[0] === 'files' || !forbids('cluster'));

function place() {
  const [, name = '', rest = ''] = location.hash.match(/^#\/([a-z]*)\/?(.*)$/) || [];
  return {page: PAGES.find(p => p[0] === name) || PAGES[0], rest};
}

function menu(page, status) {
  name = leading(status)?.name || name;
  const count = (status?.problems || []).filter(p => p.severity !== 'info').length;
  return [
    h('a', {class: 'mark', href: '#/'}, mark(),
      h('b', null, 'Tercet'), name && h('span', null, name)),
    me().role && h('nav', {'aria-label': 'Pages'}, pages().map(([path, title]) =>
      h('a', {href: path === 'files' ? '#/files/' : `#/${path}`, 'aria-current': page[0] === path && 'page'}, icon(path || 'overview'),
        h('span', null, title),
        !path && count > 0 && h('i', {'aria-label': `${count} to look at`}, String(count))))),
    h('div', {class: 'tools'}, me().login && h('button', {class: 'quiet', onclick: leave}, h('span', {class: 'wide'}, me().name, ' · '),
      'Log out'), h('button', {class: 'quiet', 'aria-label': 'Keys', title: 'Keys', onclick: help}, '?')),
  ];
}

// What the member that leads says of the cluster; undefined: nobody leads.
export const leading = status => status?.members.find(m => m.answers && m.status.id === status.leader)?.status;

function show() {
  if (!pages().includes(place().page)) location.replace('#/files/');
  const {page, rest} = place(), who = me(), {value: status, at, error} = who.out || forbids('cluster') ? {} : live('/api/v1/status'),
    title = `${page[1]} – Tercet`;
  fill($('top'), menu(page, status));
  const old = error && at && page[0] && h('p', {'data-key': 'old'},
    state('error', ['The gateway does not answer. This is how it was at ', moment(at)]));
  if (who.out) fill($('main'), login());
  else if (!who.role && !error) fill($('main'), waiting());
  else fill($('main'), old, page[2]({status, at, error, leader: leading(status)}, rest));
  if (document.title !== title) document.title = title;
  if (shown !== page) {
    if (shown) { $('main').focus({preventScroll: true}); scrollTo(0, 0); }
    shown = page;
  }
}

function help() {
  const box = h('dialog', {'aria-labelledby': 'keys', onclose: () => box.remove()}, h('h2', {id: 'keys'}, 'Keys'),
    h('dl', {class: 'pairs'}, KEYS.flatMap(([key, does]) => [h('dt', null, h('kbd', null, key)), h('dd', null, does)])),
    h('form', {method: 'dialog', class: 'row end'}, h('button', null, 'Close')));
  document.body.append(box);
  box.showModal();
}

let g = false;
addEventListener('keydown', e => {
  if (e.ctrlKey || e.altKey || e.metaKey || e.target.matches?.('input, textarea, select') || document.querySelector('dialog[open]')) return;
  const page = g && pages().find(p => p[3] === e.key);
  g = e.key === 'g';
  if (page) location.hash = `#/${page[0]}`;
  else if (e.key === '?') help();
  else if (e.key === '/' && $('filter')) { e.preventDefault(); $('filter').focus(); }
});
addEventListener('hashchange', draw);
begin(show);
