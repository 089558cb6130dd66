// The current user and their permissions, the login form, and logging out. The permissions only decide which controls are shown; the
// gateway enforces them.
import {ME, fetchJson, poll} from './api.js';
import {showFailure} from './dialogs.js';
import {explain} from './errors.js';
import {find, h, logo} from './ui.js';

// {name, role, login, can_login, confined, key_forbids}. It is {} until known, and {out: true} if the user has to log in.
/** @returns {User} */
export function me() {
  /** @type {Polled<User>} */
  const {value, error} = poll(ME, user.role || user.out ? 60000 : 2000);
  return user = error?.status === 401 ? {out: true} : value || {error};
}
/** @type {User} */
let user = {};

const ROLES = ['none', 'read', 'write', 'admin'];
// Whether the gateway's own key rules out 'write', 'admin', or seeing the 'cluster'.
/** @param {string} what */
export const forbids = what => !!user.key_forbids?.includes(what);
/** @param {string} role */
export const may = role => ROLES.indexOf(user.role ?? '') >= ROLES.indexOf(role) && !forbids(role);
export const isConfined = () => !!user.confined || forbids('cluster');
// An operator sees the state of the cluster and advice on how to repair it.
export const isOperator = () => !!user.role && !forbids('cluster') && (!user.confined || user.role === 'admin');

function restart() {
  history.replaceState(null, '', location.hash.startsWith('#/login') ? '/' : `/${location.hash}`);
  location.reload();
}

/** @type {ErrorTexts} */
const TEXTS = {login: () => ['The user name or password is incorrect.'],
  too_many: () => ['Too many logins from this address have failed.', 'Try again in a minute.']};

/** @this {HTMLFormElement} @param {Event} e */
async function enter(e) {
  e.preventDefault();
  const button = find('button', HTMLButtonElement, this);
  button.disabled = true;
  try {
    await fetchJson('/login', {method: 'POST', headers: {'Content-Type': 'application/json'},
      body: JSON.stringify(Object.fromEntries(new FormData(this)))});
    restart();
  } catch (error) {
    find('[role=alert]', HTMLElement, this).textContent = alert = explain(error, {texts: TEXTS}).filter(t => t).join(' ');
    find('[name=password]', HTMLInputElement, this).select();
  }
  button.disabled = false;
}

export const logOut = () => fetchJson('/logout', {method: 'POST'}).then(restart, showFailure);

const linkExpired = new URLSearchParams(location.search).get('link') === 'expired';
let alert = linkExpired ? 'This login link has expired or was already used. Log in with your password, or get a new link.' : '';
if (linkExpired) history.replaceState(null, '', '/#/login');

export const login = () => h('form', {class: 'panel login', 'data-key': 'login', onsubmit: enter}, logo(), h('h1', null, 'Log in'),
  h('label', null, 'User name', h('input', {name: 'name', autocomplete: 'username', required: true, autocapitalize: 'none',
    spellcheck: 'false'})),
  h('label', null, 'Password', h('input', {name: 'password', type: 'password', autocomplete: 'current-password', required: true})),
  h('p', {role: 'alert'}, alert), h('button', {class: 'main'}, 'Log in'));
