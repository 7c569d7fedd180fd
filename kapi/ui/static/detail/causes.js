// The tabs "Why" and "History", from the server's record of changes and their authors.

import { request } from '../api/client.js';
import { kindById } from '../api/kinds.js';
import { useList } from '../api/live.js';
import { dateAndTime, tone } from '../lib/format.js';
import { podsOf, toJson } from '../lib/objects.js';
import { useAsync, useThrottled } from '../lib/state.js';
import { Age, Button, Card, Grid, Note, Pending, Ref, Status, Toggle } from '../parts/basics.js';
import { html, useState } from '../vendor/preact.js';

const CHANGES_MAX = 1000;

const withCommands = (text) => text.split('`').map((part, i) => (i % 2 ? html`<code>${part}</code>` : part));
const asText = (value) => (typeof value === 'string' ? value : toJson(value));

export const Gaps = ({ coverage }) =>
  coverage.gaps.map(
    ({ from, to, reason }) => html`
    <${Note}>No record from ${dateAndTime(from)} to ${dateAndTime(to)}: ${reason}<//>`,
  );

const Finding = ({ reason, severity, object, message, details, advice, table, output, summary }) => html`
  <${Card} level="h3" title=${html`<${Status} text=${reason} tone=${tone(severity)} />`}
    aside=${html`<${Ref} to=${object} />`}>
    ${message !== summary && html`<p>${message}</p>`}
    ${details.length > 0 && html`<pre>${details.join('\n')}</pre>`}
    ${table && html`<${Grid} ...${table} />`}
    ${output && html`<p class="muted">Its last output:</p><pre>${output.join('\n')}</pre>`}
    ${advice.map((text) => html`<p class="advice">${withCommands(text)}</p>`)}
  <//>`;

const Step = ({ change: { author, type, object, time, inferred }, children }) => html`
  <li>
    <div class="line">
      <span class="grow"><b>${author.text}</b> ${type} <${Ref} to=${object} />${inferred && ' (inferred)'}</span>
      <span class="muted"><${Age} time=${time} suffix=" ago" /></span>
    </div>
    ${children}
  </li>`;

export function Why({ kind, target, object, version, health }) {
  // A workload's explanation also changes with its pods.
  const selection = object && podsOf(object);
  const pods = useList(selection && kindById('pods'), { ...selection, table: true });
  const ask = (signal) => request(`/kubeling/why${kind.path(target)}`, { signal });
  const answer = useAsync(ask, [useThrottled(version), useThrottled(pods)]);
  if (!answer.value) return html`<${Pending} of=${answer} />`;
  const { state, summary, findings, chains, notes } = answer.value;
  const troubled = ['warn', 'bad'].includes(health?.tone) && state !== 'ok';
  return html`
    <p class="notice ${troubled ? health.tone : tone(state)}"><b>${summary}</b></p>
    ${findings.map((finding) => html`<${Finding} ...${finding} summary=${summary} />`)}
    ${chains.map(
      ({ question, steps }) => html`
      <${Card} level="h3" title=${question}>
        <ol class="steps">
          ${steps.map(
            (step) => html`
            <${Step} change=${step}><p class="muted">${step.summary !== step.type && step.summary}</p><//>`,
          )}
        </ol>
      <//>`,
    )}
    ${notes.map((note) => html`<p class="muted">${note}</p>`)}`;
}

const Difference = ({ field }) => html`
  <div class="diff">
    ${field.path}
    ${'old' in field && html`<del class="bad">− ${asText(field.old)}</del>`}
    ${'new' in field && html`<ins class="good">+ ${asText(field.new)}</ins>`}
  </div>`;

export function History({ kind, target, version }) {
  const [status, setStatus] = useState(false);
  const [limit, setLimit] = useState(100);
  const query = { limit, status: String(status) };
  const ask = (signal) => request(`/kubeling/history${kind.path(target)}`, { query, signal });
  const answer = useAsync(ask, [useThrottled(version), status, limit]);
  if (!answer.value) return html`<${Pending} of=${answer} />`;
  const { changes, more, coverage } = answer.value;
  return html`
    <div class="line">
      <span class="muted grow">Recorded since ${dateAndTime(coverage.since)}</span>
      <${Toggle} on=${status} set=${setStatus}>Status changes<//>
    </div>
    <${Gaps} coverage=${coverage} />
    <ol class="steps">
      ${changes.map(
        (change) => html`
        <${Step} change=${change}>${change.fields.map((field) => html`<${Difference} field=${field} />`)}<//>`,
      )}
    </ol>
    ${
      more &&
      (limit < CHANGES_MAX
        ? html`<${Button} onClick=${() => setLimit(CHANGES_MAX)}>Show earlier changes<//>`
        : html`<${Note}>These are the latest ${CHANGES_MAX} changes.<//>`)
    }`;
}
