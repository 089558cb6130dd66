// Modal dialogs (confirmations and forms), and the notification at the bottom of the page that reports a success or an error. A new
// notification replaces the previous one.
import {explain} from './errors.js';
import {sentence} from './format.js';
import {command, fill, find, h, icon, withCommands} from './ui.js';

// Shows a modal dialog. Resolves to the value that it was closed with, or to null if it was dismissed.
/** @param {string} title @param {Content} content @returns {Promise<string | null>} */
export function dialog(title, content) {
  return new Promise(resolve => {
    const box = h('dialog', {'aria-label': title, onclose() { box.remove(); resolve(box.returnValue || null); }},
      h('h2', null, title), content);
    document.body.append(box);
    box.showModal();
    const input = box.querySelector('input[data-select]');
    if (input instanceof HTMLInputElement) input.setSelectionRange(0, Number(input.dataset.select));
  });
}

// Enter presses the first button, which is displayed last. A destructive dialog starts with the focus on Cancel.
/** @param {DialogButton[]} buttons @param {boolean} [focus] */
function footer(buttons, focus) {
  const danger = buttons.some(b => b[2]?.includes('danger'));
  return h('div', {class: 'row end reverse'},
    buttons.map(([value, name, kind], i) => h('button', {value, class: kind, autofocus: focus && !danger && i === 0}, name)),
    h('button', {type: 'button', class: 'quiet', autofocus: danger, onclick() { this.closest('dialog')?.close(''); }}, 'Cancel'));
}

// @buttons: a list of [value, label, class]. @shell: the command that does the same.
/** @param {{title: string, text: string, shell?: string, buttons: DialogButton[]}} options */
export const question = ({title, text, shell, buttons}) => dialog(title, h('form', {method: 'dialog'}, h('div', {class: 'soft'}, text),
  shell && h('p', {class: 'same'}, 'Equivalent command:', command(shell)), footer(buttons, true)));

/** @param {string} label @param {string} name @param {string | number} [value] @param {Props<HTMLInputElement>} [more] */
export const field = (label, name, value = '', more = {}) => h('label', null, label,
  h('input', {name, '.value': value, autocomplete: 'off', autocapitalize: 'none', spellcheck: 'false', ...more}));

// A form that stays open until @submit(values) succeeds, so that a mistake can be corrected. @about(values) is for explain().
/**
 * @param {object} options
 * @param {string} options.title @param {string} [options.text] @param {Content} options.fields @param {string} options.button
 * @param {(values: FormValues) => Promise<unknown>} options.submit @param {(values: FormValues) => About} [options.about]
 */
export function form({title, text, fields, button, submit, about}) {
  const alert = h('div', {role: 'alert'});
  /** @this {HTMLFormElement} @param {Event} e */
  async function onsubmit(e) {
    e.preventDefault();
    const values = /** @type {FormValues} */ (Object.fromEntries(new FormData(this)));
    const box = this.closest('dialog'), ok = find('button.main', HTMLButtonElement, this);
    ok.disabled = true;
    fill(alert);
    try {
      await submit(values);
      box?.close('done');
    } catch (error) {
      const [what, advice] = explain(error, about?.(values));
      if (box?.open) fill(alert, what, advice && h('small', null, withCommands(advice)));
      else showError(what, advice);
    }
    ok.disabled = false;
  }
  return dialog(title, h('form', {onsubmit}, text && h('div', {class: 'soft'}, text), fields, alert, footer([['done', button, 'main']])));
}

// ---- messages ----

/** @param {string} kind @param {Content} text @param {(string | Absent)[]} details */
function message(kind, text, details) {
  const line = h('div', {class: `line ${kind}`}, icon(kind),
    h('div', null, text, details.map(d => d && h('small', null, withCommands(d)))),
    h('button', {class: 'quiet', 'aria-label': 'Dismiss', onclick() { line.remove(); }}, '×'));
  find('#said', HTMLElement).replaceChildren(line);
  return line;
}

// A confirmation disappears after a few seconds. An error stays until it is dismissed or the user goes somewhere else.
/** @param {string} text */
export function showSuccess(text) {
  const line = message('ok', sentence(text), []);
  setTimeout(() => line.remove(), 6000);
}
// A success with @warnings stays like an error.
/** @param {string} text @param {(string | Absent)[]} warnings */
export const showResult = (text, warnings) => { warnings.length ? message('warning', text, warnings) : showSuccess(text); };
/** @param {string} text @param {...(string | Absent)} details */
export const showError = (text, ...details) => { message('error', text, details); };
/** @param {unknown} e @param {About} [about] */
export const showFailure = (e, about) => showError(...explain(e, about));
export const dismissError = () => document.querySelector('#said .line:not(.ok)')?.remove();
