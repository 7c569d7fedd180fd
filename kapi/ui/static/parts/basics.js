// Small components that every page uses.

import { patiently, send } from '../api/client.js';
import { kindOf } from '../api/kinds.js';
import { useMayOpen } from '../api/rights.js';
import { dateAndTime, duration, tone as toneOf } from '../lib/format.js';
import { objectLink, route, setParams, unsaved } from '../lib/router.js';
import { clock, useAsync, useCell } from '../lib/state.js';
import { h, html, icons, useErrorBoundary } from '../vendor/preact.js';

const RELOAD_MS_MIN = 10_000;

/** Libraries that add style elements need it to pass the Content-Security-Policy. */
export const { nonce } = document.querySelector('script[nonce]');

export const Icon = ({ name }) =>
  html`<svg class="icon" viewBox="0 0 24 24" aria-hidden="true">${icons[name].map((shape) => h(...shape))}</svg>`;

/** `label` names a button that shows only its icon. */
export const Button = ({ icon, label, children, ...rest }) => html`
  <button type="button" aria-label=${label} title=${label} ...${rest}>
    ${icon && html`<${Icon} name=${icon} />`}${children}
  </button>`;

export const Toggle = ({ on, set, children }) =>
  html`<${Button} aria-pressed=${Boolean(on)} onClick=${() => set(!on)}>${children}<//>`;

/** An option is a text, or a pair of value and text. */
export const Select = ({ label, value, set, options }) => html`
  <select aria-label=${label} value=${value} onChange=${(event) => set(event.target.value)}>
    ${options.map((option) => [option].flat()).map(([id, text = id]) => html`<option value=${id}>${text}</option>`)}
  </select>`;

export const Search = ({ label, value = '', set, ...rest }) => html`
  <label class="search">
    <${Icon} name="Search" />
    <input type="search" aria-label=${label} placeholder=${label} value=${value} spellcheck=${false}
      autocapitalize="off" onInput=${(event) => set(event.target.value)} ...${rest} />
  </label>`;

/** The page's filter, which is kept in the address. Enter moves on to the first result. */
export function Filter({ label = 'Filter' }) {
  function onKeyDown(event) {
    if (event.key === 'Escape') event.target.blur();
    if (event.key !== 'Enter' && event.key !== 'ArrowDown') return;
    event.preventDefault();
    document.querySelector('main :is(tbody, .graph) a')?.focus();
  }
  const set = (q) => setParams({ q });
  return html`<${Search} label=${label} value=${useCell(route).params.q} set=${set} onKeyDown=${onKeyDown} />`;
}

export const Status = ({ text, tone = toneOf(text) }) => html`<span class="status ${tone}">${text}</span>`;
export const Empty = ({ children }) => html`<p class="empty">${children}</p>`;
export const Note = ({ children }) => html`<p class="notice warn">${children}</p>`;
export const Problem = ({ error }) => error && html`<p class="notice bad" role="alert">${error.message}</p>`;

/** Stands in for a result that has failed or is still loading. */
export const Pending = ({ of }) =>
  of.error ? html`<${Problem} error=${of.error} />` : html`<p class="empty loading">Loading…</p>`;

/** Stands in for a resource that the `lookup` of `useKind` has not found, or not yet. */
export const Unknown = ({ lookup, children }) =>
  lookup.loading || lookup.error ? html`<${Pending} of=${lookup} />` : html`<${Empty}>${children}<//>`;

export function Age({ time, suffix }) {
  const now = useCell(clock);
  const exact = (event) => event.target.setAttribute('title', dateAndTime(time));
  return time && html`<span class="age" onPointerEnter=${exact}>${duration(now - new Date(time))}${suffix}</span>`;
}

/** A link to `{apiVersion, kind, namespace, name}`, or only its text if the user cannot open that. */
export function Ref({ to, tab, children = `${to.kind} ${to.name}`, ...rest }) {
  useCell(route);
  const kind = kindOf(to);
  if (!useMayOpen(kind, to) || !kind) return html`<span ...${rest}>${children}</span>`;
  return html`<a href=${objectLink(kind, to, tab)} ...${rest}>${children}</a>`;
}

export const Heading = ({ title, note, children }) => html`
  <div class="heading"><h1>${title}</h1><span class="muted">${note}</span><div class="tools">${children}</div></div>`;

export const Card = ({ title, aside, level = 'h2', children }) => html`
  <section class="card">
    <div class="card-head"><${level}>${title}<//>${aside}</div>
    ${children}
  </section>`;

/** Pairs of name and value. Those without a value are left out. */
export function Facts({ of }) {
  const given = of.filter(([, value]) => value !== undefined && value !== null && value.length !== 0);
  return html`<dl class="facts">${given.map(([name, value]) => html`<dt>${name}</dt><dd>${value}</dd>`)}</dl>`;
}

/** A short table whose cells may wrap. One that `stacks` puts its last cell below the others on a phone. */
export function Grid({ columns, rows, stacks, empty = 'None.' }) {
  if (!rows.length) return html`<${Empty}>${empty}<//>`;
  return html`
    <div class="grid ${stacks ? 'stacks' : ''}" tabindex="0">
      <table>
        <thead><tr>${columns.map((name) => html`<th>${name}</th>`)}</tr></thead>
        <tbody>${rows.map((cells) => html`<tr>${cells.map((cell) => html`<td>${cell}</td>`)}</tr>`)}</tbody>
      </table>
    </div>`;
}

/** Keeps the rest of the page working when one view cannot draw its data. */
export function Boundary({ children }) {
  const [error] = useErrorBoundary((caught) => console.error(caught));
  return error ? html`<${Problem} error=${error} />` : children;
}

/** A browser remembers that a module has failed to load, so only a new page can load it. */
async function reloadWhenServed(signal) {
  await patiently(() => send('/ui/logo.svg'), signal);
  const repeats = performance.getEntriesByType('navigation')[0].type === 'reload' && performance.now() < RELOAD_MS_MIN;
  if (!signal.aborted && !unsaved.size && !repeats) location.reload();
  else throw new Error('A part of the dashboard could not be loaded. Reload the page.');
}

function Unloaded() {
  const { error } = useAsync(reloadWhenServed, []);
  return html`<${Problem} error=${error ?? { message: 'The server does not answer. Waiting for it…' }} />`;
}

/** The default export of a module that is loaded when it is first shown. */
export function lazy(load) {
  return (props) => {
    const module = useAsync(load, []);
    if (module.error instanceof TypeError) return html`<${Unloaded} />`;
    return module.value ? h(module.value.default, props) : html`<${Pending} of=${module} />`;
  };
}
