// The Events page, which shows the history of cluster events, newest first. The last part of the page's address selects a filter.
import {poll} from './api.js';
import {errorPanel} from './errors.js';
import {number, plural, sentence} from './format.js';
import {cell, emptyPanel, h, notice, state, table, timeTag, waiting, withCommands} from './ui.js';

const SHOWN = 500;
const FILTERS = [['', 'All', ''], ['problems', 'Problems', '&severity=warning'], ['commands', 'Commands', '&type=command']];

// The text can contain names that users chose, so commands in it are not marked up.
/** @param {ClusterEvent} e */
const row = e => h('tr', null,
  h('th', {scope: 'row'}, timeTag(e.time / 1e6, {seconds: true})),
  cell('Type', state(e.severity, sentence(e.type))),
  cell('Event', sentence(e.text), e.omitted > 0 && h('small', null, `${plural(e.omitted, 'similar event')} omitted`)));

/** @param {Cluster} _ @param {string} rest */
export function events(_, rest) {
  const chosen = FILTERS.find(f => f[0] === rest) || FILTERS[0];
  /** @type {Polled<{total: number, note?: string, events: ClusterEvent[]}>} */
  const {value, error} = poll(`/api/v1/events?limit=${SHOWN}${chosen[2]}`, 10000);
  return [
    h('div', {class: 'title'}, h('h1', null, 'Events'), h('div', {class: 'row'}, FILTERS.map(f =>
      h('a', {class: f === chosen ? 'button' : 'button quiet', href: `#/events/${f[0]}`, 'aria-current': f === chosen && 'true'}, f[1])))),
    error && errorPanel(error),
    value?.note && notice('info', withCommands(`${sentence(value.note)}.`)),
    !value ? !error && waiting()
      : value.total ? table('Events', ['Time', 'Type', 'Event'], value.events.map(row).reverse()) : emptyPanel('No events'),
    value && value.total > SHOWN &&
      h('p', {class: 'soft'}, withCommands(`Run \`tercet events\` to see all ${number(value.total)} events.`)),
  ];
}
