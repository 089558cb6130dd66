// Is all well? What is wrong, and what to do?
import {draining} from './act.js';
import {chart} from './chart.js';
import {history, often, points, rate} from './speed.js';
import {bar, h, icon, many, moment, number, sentence, size, state, withCommands} from './ui.js';

const ORDER = ['error', 'warning', 'info'], WORDS = {error: 'Error', warning: 'Warning', info: 'Note'};

function headline({status, error, at}) {
  if (error && error.status === 403) return ['warning', 'This gateway shows files only', sentence(error.message)];
  if (!status) return error ? ['error', 'The gateway does not answer', error.message] : ['wait waiting', 'Asking the cluster …', ''];
  if (error) return ['error', 'The gateway does not answer',
    ['This is what it said at ', moment(at), '. See whether tercet-gateway runs; this page goes on by itself.']];
  const passing = status.problems.filter(p => p.severity === 'warning' && /\bwait$/.test(p.cure)).length;
  const serious = status.problems.filter(p => p.severity === 'error').length,
    others = status.problems.filter(p => p.severity === 'warning').length;
  if (serious) return ['error', 'Something does not work', `${many(serious + others, 'thing')} to do, the most urgent first.`];
  if (others && others === passing) return ['wait', 'All works, and more copies are being made',
    'There is nothing to do: this ends by itself.'];
  if (others) return ['warning', 'All works, but needs care', `${many(others, 'thing')} to do, before something else fails.`];
  return ['ok', 'Everything is well', ''];
}

function problem(p) {
  const node = p.what.match(/\bstorage node (\d+)/);
  return h('li', {class: `problem ${p.severity}`}, icon(p.severity),
    h('div', null, h('p', {class: 'what'}, h('span', {class: 'unseen'}, `${WORDS[p.severity]}: `), sentence(p.what)),
      h('p', {class: 'cure'}, withCommands(sentence(p.cure)))),
    node && h('a', {class: 'button quiet', href: `#/servers/${node[1]}`, 'aria-label': `Show node ${node[1]}`}, 'Show'));
}

function copies({pgs, n}) {
  if (!pgs?.total) return ['None yet', 'storage nodes have to register first'];
  if (pgs.unavailable) return [`${number(pgs.unavailable)} of ${number(pgs.total)}`, 'groups of data wait for storage nodes'];
  if (pgs.degraded) return [`${Math.floor(100 * (1 - pgs.degraded / pgs.total))} %`, `of all data has its ${n} copies, the rest has fewer`];
  return [`All ${n}`, `copies of everything are there${pgs.moving ? '; some data moves' : ''}`];
}

const figure = (name, value, ...more) => h('div', {class: 'figure'}, h('dt', null, name), h('dd', {class: 'value'}, value),
  h('dd', {class: 'soft'}, ...more));

function figures(leader) {
  const {total, free, used} = leader.capacity;
  return h('dl', {class: 'figures'},
    figure('Copies', ...copies(leader)),
    figure('Space', size(free) + ' free', bar(1 - free / total, `${Math.round(100 - 100 * free / total)} % full`,
      free < total / 10 ? 'warning' : ''), `of ${size(total)}; Tercet has ${size(used)}`),
    figure('Files', number(Math.max(0, leader.inodes - 1)), `and directories, ${size(leader.bytes)}`),
    figure('In use by', many(leader.sessions, 'mount'),
      leader.unclean ? `${many(leader.unclean, 'file')} left by a lost writer` : 'gateways are among them'));
}

function servers(status, leader) {
  const stores = (leader?.stores || []).filter(s => s.state !== 'replaced');
  return h('section', {class: 'panel split'},
    h('div', null, h('h2', null, 'Metadata members'), h('ul', {class: 'row'}, status.members.map(m => h('li', null,
      !m.answers ? state('error', `${m.id || m.endpoint} is down`)
        : state('ok', m.id === status.leader ? `${m.id} leads` : String(m.id)))))),
    leader && h('div', null, h('h2', null, 'Storage nodes'), h('ul', {class: 'row'}, stores.map(s => h('li', null,
      state(s.state === 'up' ? 'ok' : 'error', s.state === 'up' ? String(s.node) : `${s.node} is ${s.state}`))))));
}

// What goes on, and how far it is.
export function work(leader) {
  const list = (leader?.stores || []).map(s => draining(s, leader)).filter(w => w);
  return list.length > 0 && h('section', {class: 'panel work', 'aria-label': 'Under way'}, list);
}

function lately() {
  const d = history().value;
  return d && h('section', {class: 'charts'}, chart('Read', points(d, d.read), rate, 1024),
    chart('Written', points(d, d.written), rate, 1024), chart('Operations', points(d, d.operations), often));
}

export function overview(now) {
  const {status, leader} = now, [kind, title, more] = headline(now);
  const problems = [...status?.problems || []].sort((a, b) => ORDER.indexOf(a.severity) - ORDER.indexOf(b.severity));
  const urgent = problems.filter(p => p.severity !== 'info'), notes = problems.filter(p => p.severity === 'info');
  return [
    h('section', {class: `headline ${kind}`}, icon(kind.split(' ')[0]),
      h('div', null, h('h1', {role: 'status'}, title), more && h('p', null, more))),
    urgent.length > 0 && h('ul', {class: 'problems panel', 'aria-label': 'What is wrong'}, urgent.map(problem)),
    work(leader),
    leader && figures(leader),
    lately(),
    status && servers(status, leader),
    notes.length > 0 && h('section', null, h('h2', null, 'Good to know'), h('ul', {class: 'problems panel'}, notes.map(problem))),
  ];
}
