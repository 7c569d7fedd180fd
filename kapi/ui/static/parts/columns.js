// Turns the server's printer columns into `{name, chars, value(row), show(row)}`.

import { kindById, listable } from '../api/kinds.js';
import { mayOpen } from '../api/rights.js';
import { usageKey } from '../api/usage.js';
import { bytes, cores, parseDuration, quantity } from '../lib/format.js';
import { rowHealth } from '../lib/health.js';
import { objectLink } from '../lib/router.js';
import { html } from '../vendor/preact.js';
import { Age, Ref, Status } from './basics.js';

const SAMPLE_ROWS = 200;
const AGES = ['Last Seen', 'First Seen', 'Last Schedule'];
const NONE = html`<span class="muted">–</span>`;

/** Ages keep counting between updates of their row. */
function ageColumn(name, time) {
  const show = (row) => (time(row) ? html`<${Age} time=${time(row)} />` : NONE);
  return { name, chars: 4, value: (row) => -time(row) || 0, show };
}

function eventSubject({ metadata }, text) {
  const [kindName, name] = text.split('/');
  const kind = listable().find((known) => known.name.toLowerCase() === kindName);
  if (!kind || !name) return text;
  const to = { apiVersion: kind.apiVersion, kind: kind.name, namespace: metadata.namespace, name };
  return html`<${Ref} to=${to} tab="events">${text}<//>`;
}

function printerColumn(kind, definitions, index, nodes) {
  const { name, type, format } = definitions[index];
  const cell = (row) => row.cells[index] ?? '';
  if (['Age', 'Created At'].includes(name))
    return ageColumn('Age', (row) => Date.parse(row.metadata.creationTimestamp));
  if (type === 'date' || AGES.includes(name)) {
    return ageColumn(name, (row) => row.received - parseDuration(cell(row)) || Date.parse(cell(row)));
  }
  const isEvent = kind.name === 'Event';
  const isStatus =
    ['Status', 'Phase'].includes(name) || (isEvent && name === 'Type') || (name === 'Ready' && kind.id !== 'pods');
  function show(row) {
    const text = String(cell(row));
    if (format === 'name') return html`<a class="name" href=${objectLink(kind, row.metadata)}>${text}</a>`;
    if (['', '<none>', '<unset>'].includes(text)) return NONE;
    if (isStatus) return html`<${Status} text=${text} tone=${rowHealth(kind.id, definitions, row)?.tone} />`;
    if (isEvent && name === 'Object') return eventSubject(row, text);
    if (name === 'Node' && nodes) return html`<a href=${objectLink(kindById('nodes'), { name: text })}>${text}</a>`;
    return name === 'Restarts' ? text.split(' ')[0] : html`<span title=${text}>${text}</span>`;
  }
  if (name === 'Capacity') return { name, chars: 6, show, value: (row) => quantity(String(cell(row))) || 0 };
  return { name, show, value: cell, chars: name === 'Restarts' ? 4 : undefined, padding: isStatus ? 4 : 0 };
}

function usageColumn(name, usage, figure, format) {
  const value = (row) => usage.get(usageKey(row.metadata))?.[figure] ?? -1;
  return { name, chars: 8, value, show: (row) => (value(row) < 0 ? NONE : format(value(row))) };
}

export const mayOpenNodes = (may) => mayOpen(may, kindById('nodes'));

/** With `nodes`, the name of a node is a link. */
export function columnsOf(kind, definitions = [], { wide, namespace, usage, nodes }) {
  const columns = definitions.flatMap((definition, index) =>
    wide || !definition.priority || definition.name === 'Node' ? printerColumn(kind, definitions, index, nodes) : [],
  );
  if (namespace) {
    const value = (row) => row.metadata.namespace;
    // On a phone, the state is worth more than the namespace.
    columns.splice(innerWidth < 600 ? 3 : 1, 0, { name: 'Namespace', value, show: value });
  }
  if (usage) columns.push(usageColumn('CPU', usage, 'cpu', cores), usageColumn('Memory', usage, 'memory', bytes));
  return columns;
}

/** The width of a column in characters, estimated from a sample of the rows. */
export function widthOf({ name, chars, value, padding = 0 }, rows) {
  const longest = chars ?? Math.max(...rows.slice(0, SAMPLE_ROWS).map((row) => String(value(row)).length + padding));
  return Math.min(Math.max(longest, name.length + 1), 60);
}

/** Returns a function that sorts rows by the column, with `web-2` before `web-10`. Keys are computed once per row. */
export function sorter(column, descending) {
  const keys = new WeakMap();
  const natural = (value) => (typeof value === 'string' ? value.replace(/\d+/g, (n) => n.padStart(8, '0')) : value);
  function keyed(row) {
    if (!keys.has(row)) keys.set(row, { row, key: natural(column.value(row)) });
    return keys.get(row);
  }
  const sign = descending ? -1 : 1;
  return (rows) =>
    rows
      .map(keyed)
      .sort((a, b) => sign * ((a.key > b.key) - (a.key < b.key)))
      .map(({ row }) => row);
}
