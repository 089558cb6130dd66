// Who asks, and the way in and out.
import {ME, ask, live} from './live.js';
import {failed, h, mark} from './ui.js';

// {name, role, login, key_forbids}; {}: not known yet; out: a name and a password are wanted.
export function me() {
  const {value, error} = live(ME, 60000);
  return error?.status === 401 ? {out: true} : value || {};
}
const ROLES = ['none', 'read', 'write', 'admin'];
// What the gateway's own key may not: 'write', 'admin', or see the 'cluster'.
export const forbids = what => !!me().key_forbids?.includes(what);
export const may = role => ROLES.indexOf(me().role) >= ROLES.indexOf(role) && !forbids(role);

async function enter(e) {
  e.preventDefault();
  const form = e.target, button = form.querySelector('button'), said = form.querySelector('[role=alert]');
  button.disabled = true;
  said.textContent = '';
  try {
    await ask('/login', {method: 'POST', headers: {'Content-Type': 'application/json'},
      body: JSON.stringify(Object.fromEntries(new FormData(form)))});
    location.reload();
  } catch (error) {
    said.textContent = error.status === 401 ? 'This name and password do not fit.' : `${error.message}. ${error.cure || ''}`;
    form.elements.password.select();
  }
  button.disabled = false;
}

export const leave = () => ask('/logout', {method: 'POST'}).then(() => location.reload(), failed);

export const login = () => h('form', {class: 'panel login', 'data-key': 'login', onsubmit: enter}, mark(), h('h1', null, 'Log in'),
  h('label', null, 'Name', h('input', {name: 'name', autocomplete: 'username', required: true, autocapitalize: 'none',
    spellcheck: 'false'})),
  h('label', null, 'Password', h('input', {name: 'password', type: 'password', autocomplete: 'current-password', required: true})),
  h('p', {role: 'alert'}), h('button', {class: 'main'}, 'Log in'));
