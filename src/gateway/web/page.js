// The entry point of the dashboard, with routing, the menu and keyboard shortcuts. A page is a function that takes the cluster's state
// and the rest of its address and returns elements. It is called again for every redraw.
import {STATUS, draw, poll, startPolling} from './api.js';
import {clients} from './clients.js';
import {dialog, dismissError} from './dialogs.js';
import {VIEWS, directory} from './directory.js';
import {errorPanel} from './errors.js';
import {events} from './events.js';
import {health, leaderOf} from './health.js';
import {forbids, isConfined, isOperator, logOut, login, me} from './login.js';
import {overview} from './overview.js';
import {performancePage} from './performance.js';
import {servers} from './servers.js';
import {fill, find, h, icon, logo, notice, waiting} from './ui.js';

/** @type {DashboardPage[]} */
const PAGES = [{path: 'overview', title: 'Overview', show: overview, key: 'o'}, {path: 'files', title: 'Files', show: directory, key: 'f'},
  {path: 'servers', title: 'Servers', show: servers, key: 's'}, {path: 'mounts', title: 'Clients', show: clients, key: 'c'},
  {path: 'speed', title: 'Performance', show: performancePage, key: 'p'}, {path: 'events', title: 'Events', show: events, key: 'e'}];
const [OVERVIEW, FILES] = PAGES, LOGIN = {path: 'login', title: 'Log in', show: login};

const header = find('#top', HTMLElement), main = find('#main', HTMLElement);
const pages = () => isOperator() ? PAGES : [FILES];
/** @type {DashboardPage | undefined} */
let shownPage;
let shownPlace = '', clusterName = '';

/** @param {User} user @returns {{page: DashboardPage, name?: string, rest?: string}} */
function route(user) {
  const [, name = '', rest = ''] = location.hash.match(/^#\/([a-z]*)\/?(.*)$/) || [];
  if (user.out || (name === 'login' && user.can_login && !user.login)) return {page: LOGIN};
  if (Object.hasOwn(VIEWS, name)) return {page: FILES, name, rest};
  const page = pages().find(p => p.path === name) || (isConfined() ? FILES : OVERVIEW);
  return {page, name: page.path, rest: page.path === name ? rest : ''};
}

// A user who may not read the status document still learns from /health whether files are available.
/** @param {User} user @returns {Cluster} */
function cluster(user) {
  if (!user.role) return {health: {}};
  /** @type {Polled<Status>} */
  const {value: status, at, error} = forbids('cluster') ? {} : poll(STATUS);
  if (!forbids('cluster') && error?.status !== 403) return {status, error, leader: leaderOf(status), health: health({status, error, at})};
  const down = poll('/health').error;
  return {health: !down ? {} : down.status ? {kind: 'error', noData: true} : health({error: down})};
}

/** @param {DashboardPage} page @param {User} user @param {Cluster} cluster */
function menu(page, user, {leader, health: {kind, badge, title}}) {
  clusterName = leader?.name || clusterName;
  return [
    h('a', {class: 'mark', href: '#/'}, logo(), h('b', null, 'Tercet'), clusterName && h('span', {class: 'wide'}, clusterName)),
    isOperator() && h('nav', {'aria-label': 'Pages'}, PAGES.map(p => h('a', {href: `#/${p.path}`, 'aria-current': p === page && 'page'},
      icon(p.path), h('span', null, p.title)))),
    isOperator() && badge && h('a', {class: `badge ${kind}`, href: '#/overview', title}, badge),
    h('div', {class: 'tools'},
      user.login ? h('button', {class: 'quiet', onclick: logOut}, h('span', {class: 'wide'}, user.name, ' · '), 'Log out')
        : user.can_login && page !== LOGIN && h('a', {class: 'button quiet', href: '#/login'}, 'Log in'),
      h('button', {class: 'quiet wide', 'aria-label': 'Keyboard shortcuts', title: 'Keyboard shortcuts', onclick: help}, '?')),
  ];
}

// Every page says when files are unavailable. The overview does so in its headline.
/** @param {Health} health @param {DashboardPage} page */
function outage({kind, title, detail, noData, noMetadata, noGateway}, page) {
  if (kind !== 'error' || page === OVERVIEW || page === LOGIN) return null;
  if (!isOperator() && (noData || noMetadata))
    return notice('error', h('b', null, 'Your files are temporarily unavailable'),
      h('p', null, 'Some of the servers that store them are down. This page updates when they are back.'));
  return (isOperator() || noGateway) && notice('error', h('b', null, title), h('p', null, detail));
}

function show() {
  const user = me(), {page, name = '', rest = ''} = route(user), now = cluster(user);
  const title = `${isOperator() && now.health.badge ? `${now.health.badge} – ` : ''}${page.title} – Tercet`;
  const place = `${name} ${rest.replace(/[^/]*$/, '')}`;
  fill(header, menu(page, user, now));
  if (user.role || user.out) fill(main, outage(now.health, page), page.show(now, rest, name));
  else fill(main, user.error ? errorPanel(user.error) : waiting());
  if (document.title !== title) document.title = title;
  if (shownPlace !== place) dismissError();
  if (shownPage && shownPage !== page) main.focus({preventScroll: true});
  if (shownPage && shownPlace !== place) scrollTo(0, 0);
  if (user.role || user.out) [shownPage, shownPlace] = [page, place];
}

function help() {
  const shortcuts = [...pages().map(p => [`g ${p.key}`, `Go to ${p.title}`]), ['/', 'Search this directory'],
    ['↑ ↓', 'Go to the previous or next file'], ['Enter', 'Open the file'], ['Space', 'Select the file'], ['Esc', 'Close a dialog'],
    ['?', 'Show these shortcuts']];
  dialog('Keyboard shortcuts', [
    h('dl', {class: 'pairs'}, shortcuts.map(([key, effect]) => [h('dt', null, h('kbd', null, key)), h('dd', null, effect)])),
    h('form', {method: 'dialog'}, h('div', {class: 'row end'}, h('button', null, 'Close')))]);
}

let afterG = false;
addEventListener('keydown', e => {
  const typing = e.target instanceof Element && e.target.matches('input:not([type=checkbox]), textarea, select');
  if (e.ctrlKey || e.altKey || e.metaKey || typing || document.querySelector('dialog[open]')) return;
  const filter = document.getElementById('filter');
  const page = afterG && pages().find(p => p.key === e.key || p.path[0] === e.key); // "g m" also leads to the mounts.
  afterG = e.key === 'g';
  if (page) location.hash = `#/${page.path}`;
  else if (e.key === '?') help();
  else if (e.key === '/' && filter) { e.preventDefault(); filter.focus(); }
});
// The address after "#" selects the page, so the skip link must not navigate.
find('.skip', HTMLElement).onclick = e => { e.preventDefault(); main.focus(); };
addEventListener('hashchange', draw);
startPolling(show);
