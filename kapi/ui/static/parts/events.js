// A short live table of events, newest first.

import { kindById } from '../api/kinds.js';
import { useList } from '../api/live.js';
import { html } from '../vendor/preact.js';
import { Age, Empty, Pending, Ref, Status } from './basics.js';

const timeOf = (event) =>
  event.series?.lastObservedTime ?? event.lastTimestamp ?? event.eventTime ?? event.metadata.creationTimestamp;
const countOf = (event) => event.series?.count ?? event.count;

export function Events({ selection, limit, subjects, empty }) {
  const list = useList(kindById('events'), selection);
  if (list.loading || list.error) return html`<${Pending} of=${list} />`;
  if (!list.items.length) return html`<${Empty}>${empty}<//>`;
  const newest = list.items.toSorted((a, b) => (timeOf(a) < timeOf(b) ? 1 : -1)).slice(0, limit);
  return html`
    <ul class="entries">
      ${newest.map(
        (event) => html`
        <li key=${event.metadata.uid}>
          <div class="line">
            <${Status} text=${event.reason} tone=${event.type === 'Warning' ? 'warn' : 'idle'} />
            <span class="grow clip">${subjects && html`<${Ref} to=${event.involvedObject} tab="why" />`}</span>
            <span class="muted">${countOf(event) > 1 && `${countOf(event)}× · `}<${Age} time=${timeOf(event)} /></span>
          </div>
          <p>${event.message}</p>
        </li>`,
      )}
    </ul>`;
}
