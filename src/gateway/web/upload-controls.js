// The user interface for uploads: file pickers, drag and drop, and the progress panel. upload-queue.js does the transfers.
import {showFailure} from './dialogs.js';
import {explain} from './errors.js';
import {duration, number, percent, plural, throughput} from './format.js';
import {reload} from './listing.js';
import {refreshSpace} from './quotas.js';
import {bar, h, state} from './ui.js';
import {LARGE, chosen, dropped, enqueue, forget, onUploaded, pause, progress, resume, stop, uploads} from './upload-queue.js';

const FAILURES_SHOWN = 20;

onUploaded(reload);
onUploaded(refreshSpace);

/** @param {string} text @param {string} kind @param {string} here @param {Props<HTMLInputElement>} [more] */
const picker = (text, kind, here, more) => h('label', {class: `button ${kind}`}, text,
  h('input', {type: 'file', class: 'unseen', multiple: true, ...more,
    onchange() { if (this.files?.length) enqueue(chosen(this), here); this.value = ''; }}));
/** @param {string} here */
export const uploadButtons = here => [picker('Upload', 'main', here), picker('Upload directory', 'wide', here, {webkitdirectory: true})];

/** @param {string} text @param {(item: Upload) => void} fn @param {Upload} item */
const button = (text, fn, item) => h('button', {class: 'quiet', 'aria-label': `${text}: ${item.name}`, onclick: () => fn(item)}, text);

// Uploads in progress are shown in every directory, and failed ones only in the directory that they were meant for.
/** @param {string} here */
export function uploadProgress(here) {
  /** @param {Upload['state']} name */
  const of = name => uploads.filter(u => u.state === name);
  const active = [...of('going'), ...of('paused')];
  const failures = of('failed').filter(u => u.target.slice(0, u.from) === here);
  if (!active.length && !failures.length) return null;
  const {total, sent, speed, left} = progress(), count = of('waiting').length + active.length, busy = of('going').length > 0;
  return h('section', {class: 'panel sending', 'aria-label': 'Uploads', 'data-key': 'uploads'},
    active.length > 0 && h('div', null, h('p', null,
      h('b', null, `${busy ? 'Uploading' : 'Paused:'} ${count > 1 ? plural(count, 'file') : active[0].name}`), ' ',
      busy && speed > 0 && h('span', {class: 'soft'}, `${throughput(speed)}, ${left < 5 ? 'a few seconds' : duration(left)} left`)),
    bar(sent / total, `${percent(sent / total)} sent`)),
    h('ul', null, active.map(u => h('li', {'data-key': u.target}, h('span', null, u.name),
      h('span', {class: 'soft'}, u.state === 'paused' ? 'Paused' : u.trouble ? `${explain(u.trouble, u)[0]} Retrying…`
        : percent(u.sent / (u.size || 1))),
      u.state === 'paused' ? button('Resume', resume, u) : u.size >= LARGE && button('Pause', pause, u), button('Cancel', stop, u))),
    failures.slice(0, FAILURES_SHOWN).map(u => h('li', {'data-key': u.target}, state('error', u.name),
      h('span', {class: 'soft'}, explain(u.error, u)[0]), button('Dismiss', forget, u))),
    failures.length > FAILURES_SHOWN && h('li', {class: 'soft'}, `${number(failures.length - FAILURES_SHOWN)} more uploads failed.`)));
}

/** @type {string | false} */
let target = false;
let leaving = 0;
// @here is the directory that dropped files go to, or false if it is read-only.
/** @param {string | false} here */
export const acceptDrops = here => { target = here; };

/** @param {DragEvent} e */
function drag(e) {
  if (!e.dataTransfer?.types.includes('Files')) return;
  const here = document.getElementById('filter') && target;
  e.preventDefault(); // Otherwise the browser would navigate to the file.
  clearTimeout(leaving);
  document.body.classList.toggle('over', !!here && e.type === 'dragover');
  leaving = setTimeout(() => document.body.classList.remove('over'), 300);
  if (!here) e.dataTransfer.dropEffect = 'none';
  else if (e.type === 'drop') dropped(e.dataTransfer).then(list => enqueue(list, here)).catch(showFailure);
}
addEventListener('dragover', drag);
addEventListener('drop', drag);
