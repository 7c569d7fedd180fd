// Rollouts, restarts, evictions, leader changes and node failures on one time axis.

import { request } from '../api/client.js';
import { scope } from '../api/scope.js';
import { electionsOf, useStore } from '../api/store.js';
import { Gaps } from '../detail/causes.js';
import { counted, dateAndTime, matcher, parseDuration, timeOfDay, tone } from '../lib/format.js';
import { setParams } from '../lib/router.js';
import { clock, pause, useAsync, useCell, visible } from '../lib/state.js';
import { Button, Card, Filter, Grid, Heading, Note, Pending, Problem, Ref, Select, Status } from '../parts/basics.js';
import { html, useState } from '../vendor/preact.js';

const LANES = { rollout: 'Rollouts', restart: 'Restarts', eviction: 'Evictions', leader: 'Leaders', node: 'Nodes' };
const SPANS = ['5m', '15m', '1h', '6h', '24h'].map((span) => [span, `Last ${span}`]);
const ITEMS_MAX = 5000;
const ROWS_MAX = 200;
const WAIT_S = 25;

/** A long poll occupies one of the browser's six connections, so only a visible tab has one. */
function useTimeline(span, namespace) {
  const shown = useCell(visible);
  async function follow(signal, publish) {
    let known;
    while (shown && !signal.aborted) {
      const query = { namespace, limit: ITEMS_MAX, since: known?.now ?? span, wait: known && !known.error && WAIT_S };
      try {
        const answer = await request('/kubeling/timeline', { query, signal });
        const items = [...(known?.items ?? []), ...answer.items].slice(-ITEMS_MAX);
        known = { ...answer, ...known, now: answer.now, items, error: undefined };
      } catch (error) {
        if (!error.temporary) throw error;
        known = { ...known, error };
      }
      publish(known);
      await pause(known.error ? 3000 : 300);
    }
  }
  return useAsync(follow, [span, namespace, shown]);
}

function Axis({ items, span, pick }) {
  const now = useCell(clock);
  const slot = span / Math.max(6, Math.floor((innerWidth - 400) / 28));
  const start = now - span;
  function mark([index, group]) {
    const problem = group.some(({ severity }) => severity === 'problem');
    const others = group.length > 1 ? `, ${group.length > 99 ? 'over 99' : group.length} in all` : '';
    const label = `${timeOfDay(group[0].time)} ${group[0].message}${others}`;
    const left = `${(100 * Math.min(span, (index + 0.5) * slot - start)) / span}%`;
    return html`
      <${Button} key=${index} class=${problem ? 'bad' : 'info'} label=${label} style=${{ left }}
        onClick=${() => pick(group)}>${group.length > 1 && Math.min(group.length, 99)}<//>`;
  }
  function lane([category, title]) {
    const own = items.filter((item) => item.category === category && item.time >= start);
    const slots = Map.groupBy(own, ({ time }) => Math.floor(time / slot));
    return html`<span class="muted">${title}</span><div class="lane">${[...slots].map(mark)}</div>`;
  }
  return html`
    <div class="card axis">
      ${Object.entries(LANES).map(lane)}
      <div class="ticks">
        ${[0, 1, 2, 3].map((i) => html`<span>${timeOfDay(start + (span * i) / 4).slice(0, 5)}</span>`)}<span>now</span>
      </div>
    </div>`;
}

const row = ({ time, reason, severity, object, message }) => [
  html`<span class="age" title=${dateAndTime(time)}>${timeOfDay(time)}</span>`,
  html`<${Status} text=${reason} tone=${tone(severity)} />`,
  object ? html`<${Ref} to=${object} tab="why" />` : html`<a href="#/store">Store</a>`,
  message,
];

export default function Timeline({ params: { since = '15m', q } }) {
  const namespaces = useCell(scope);
  const answer = useTimeline(since, namespaces.length === 1 ? namespaces[0] : '');
  const [picked, setPicked] = useState();
  const elections = electionsOf(useStore().value?.members).map(({ time, leader, term }) => ({
    time,
    category: 'leader',
    reason: 'LeaderElected',
    message: `Store member ${leader} leads term ${term}.`,
  }));
  const { items: recorded = [], coverage, more, error } = answer.value ?? {};
  const span = parseDuration(since);
  const matches = matcher(q);
  const inScope = ({ category, object }) =>
    namespaces.length < 2 || ['leader', 'node'].includes(category) || namespaces.includes(object.namespace);
  const items = [...recorded.filter(inScope), ...elections]
    .map((item) => ({ ...item, time: Date.parse(item.time) }))
    .filter(
      ({ time, reason, object, message }) =>
        time >= Date.now() - span && matches(`${reason} ${object?.name} ${message}`),
    )
    .sort((a, b) => b.time - a.time);
  const listed = picked ?? items;
  const title = `${listed.length > ROWS_MAX ? `Latest ${ROWS_MAX} of ` : ''}${counted(listed.length, 'change')}`;
  return html`
    <${Heading} title="Timeline">
      <${Filter} />
      <${Select} label="Time range" value=${since} options=${SPANS} set=${(since) => setParams({ since })} />
    <//>
    ${answer.value ? html`<${Problem} error=${error} />` : html`<${Pending} of=${answer} />`}
    ${coverage && html`<${Gaps} coverage=${coverage} />`}
    ${more && html`<${Note}>Only the latest ${ITEMS_MAX} changes were loaded.<//>`}
    <${Axis} items=${items} span=${span} pick=${setPicked} />
    <${Card} title=${title} aside=${picked && html`<${Button} onClick=${() => setPicked()}>Show all<//>`}>
      <${Grid} columns=${['Time', 'Reason', 'Object', 'Message']} rows=${listed.slice(0, ROWS_MAX).map(row)}
        stacks empty="Nothing happened in this time." />
    <//>`;
}
