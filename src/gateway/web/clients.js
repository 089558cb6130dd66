// The Clients page, which lists the mounts and gateways that are connected to the cluster, with their state and current load.
import {activity} from './activity.js';
import {poll} from './api.js';
import {errorPanel} from './errors.js';
import {duration, latency, number, opsRate, plural, size, throughput} from './format.js';
import {cell, emptyCell, h, state, table, timeTag, waiting} from './ui.js';

/** @param {string} column @param {number} value @param {Formatter} format @param {Content} [more] */
const rate = (column, value, format, more) => value > 0 ? cell(column, format(value), more && h('small', null, more))
  : emptyCell(column, format(value));

/** @param {Client} m */
function row(m) {
  const [, machine, where] = m.client.match(/^([^:]*):(.*)$/) || ['', m.client, ''];
  return h('tr', {'data-key': String(m.session)},
    h('th', {scope: 'row'}, machine, h('small', null, m.kind === 'gateway' ? where.replace(/^gateway:/, 'Gateway at ') : where)),
    cell('State', m.silent ? state('warning', `Not responding for ${duration(m.silent_ms / 1000)}`)
      : m.mute ? state('warning', `Cannot reach ${plural(m.mute, 'storage node')}`) : state('ok', 'Connected')),
    cell('Since', timeTag(m.opened / 1e6)),
    m.version ? cell('Version', m.version, h('small', null, m.build_commit)) : emptyCell('Version'),
    rate('Read', m.read, throughput),
    rate('Write', m.written, throughput, m.dirty_bytes > 0 && `${size(m.dirty_bytes)} not yet flushed`),
    rate('Operations', m.operations, opsRate, `p99 latency ${latency(m.slowest)}`));
}

/** @param {string} rest @param {Content} [more] */
function title(rest, more) {
  /** @param {string} name @param {string} href @param {boolean} current */
  const pick = (name, href, current) => h('a', {class: 'button', href, 'aria-current': String(current)}, name);
  return h('div', {class: 'title'}, h('div', null, h('h1', null, 'Clients'), more && h('p', {class: 'soft'}, more)),
    h('div', {class: 'row pick'}, pick('Connections', '#/mounts', rest !== 'activity'),
      pick('Activity', '#/mounts/activity', rest === 'activity')));
}

/** @param {Cluster} cluster @param {string} rest */
export function clients({health}, rest) {
  if (health.noMetadata) return [h('h1', null, 'Clients'),
    h('p', {class: 'soft'}, 'The list of clients is unknown until the metadata cluster has a leader.')];
  if (rest === 'activity') return [title(rest, 'Who is causing load right now'), activity()];
  /** @type {Polled<{count: number, mounts: Client[]}>} */
  const {value, error} = poll('/api/v1/mounts');
  return [
    title(rest, value && `${number(value.count)} connected`),
    value ? table('Clients', ['Client', 'State', 'Since', 'Version', 'Read', 'Write', 'Operations'], value.mounts.map(row))
      : error ? errorPanel(error) : waiting(),
  ];
}
