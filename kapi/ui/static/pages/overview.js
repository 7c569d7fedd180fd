// The first page: is everything well, and if not, where to look.

import { ROUTES, useHealth } from '../api/health.js';
import { kindById } from '../api/kinds.js';
import { useRights } from '../api/rights.js';
import { scope } from '../api/scope.js';
import { USAGE_PODS_MAX } from '../api/usage.js';
import { counted } from '../lib/format.js';
import { VERDICTS } from '../lib/health.js';
import { objectLink, pageLink } from '../lib/router.js';
import { useCell } from '../lib/state.js';
import { Button, Card, Empty, Heading, Note, Pending, Status } from '../parts/basics.js';
import { Usage } from '../parts/charts.js';
import { Events } from '../parts/events.js';
import { html, useMemo, useState } from '../vendor/preact.js';

const FIRST_SHOWN = 8;
const MORE_SHOWN = 100;
const ALWAYS = ['nodes', 'pods', 'deployments.apps'];

/** A list with its objects grouped by tone. */
function useTones(id) {
  const list = useHealth(id);
  return useMemo(() => {
    const tones = { good: [], idle: [], warn: [], bad: [] };
    for (const { health, metadata } of list.items) tones[health.tone].push({ kind: list.kind, health, metadata });
    return { ...list, id, tones };
  }, [list]);
}

function Tile({ kind, items, tones, loading }) {
  const troubled = tones.warn.length + tones.bad.length;
  const share = ([name, { length }]) => length > 0 && html`<i class=${name} style=${{ flexGrow: length }} />`;
  const verdict = troubled ? `${troubled.toLocaleString('en')} not ready` : items.length ? 'All healthy' : 'None';
  return html`
    <a class="card tile" href=${pageLink(kind.id)}>
      <span class="muted clip">${kind.title.replace('PersistentVolume', '')}</span>
      <b>${items.length.toLocaleString('en')}</b>
      <span class="meter">
        ${Object.entries(tones).map(share)}
      </span>
      <span class="muted">${loading ? 'Counting…' : verdict}</span>
    </a>`;
}

const Trouble = ({ kind, metadata, health }) => html`
  <li class="line">
    <div class="grow clip">
      <a class="name" href=${objectLink(kind, metadata, 'why')}>${metadata.name}</a>
      <p class="muted">${kind.name}${metadata.namespace && ` in ${metadata.namespace}`}</p>
    </div>
    <${Status} ...${health} />
  </li>`;

/** One object of each resource and state first, so that many equal ones hide no other. */
function varied(troubles) {
  const groups = Map.groupBy(troubles, ({ kind, health }) => `${kind.id} ${health.text}`);
  const ranked = [...groups.values()].flatMap((group) => group.map((trouble, rank) => ({ trouble, rank })));
  return ranked.sort((a, b) => a.rank - b.rank).map(({ trouble }) => trouble);
}

function Troubles({ troubles }) {
  const [limit, setLimit] = useState(FIRST_SHOWN);
  const more = Math.min(troubles.length - limit, MORE_SHOWN);
  return html`
    <ul class="entries">${varied(troubles).slice(0, limit).map(Trouble)}</ul>
    ${more > 0 && html`<${Button} onClick=${() => setLimit(limit + MORE_SHOWN)}>Show ${more} more<//>`}`;
}

export default function Overview() {
  const namespaces = useCell(scope);
  const may = useRights(namespaces);
  const lists = [...Object.keys(VERDICTS), ...ROUTES].map(useTones);
  const pods = lists.find(({ id }) => id === 'pods');
  const measured = pods.items.length > USAGE_PODS_MAX ? 'nodes' : 'pods';
  const tiles = lists.filter(({ id, items, error }) => items.length || (!error && ALWAYS.includes(id)));
  const troubles = ['bad', 'warn'].flatMap((name) => lists.flatMap(({ tones }) => tones[name]));
  const unsure = lists.find(({ id, loading, error }) => loading || (error && id === 'pods'));
  const calm = unsure ? html`<${Pending} of=${unsure} />` : html`<${Empty}>Everything is healthy.<//>`;
  const count = troubles.length > 0 && html`<span class="muted">${counted(troubles.length, 'object')}</span>`;
  return html`
    <${Heading} title="Overview" />
    ${pods.error?.code === 403 && html`<${Note}>Choose a namespace in which you have rights, in the top bar.<//>`}
    <div class="tiles">${tiles.map((list) => html`<${Tile} key=${list.kind.id} ...${list} />`)}</div>
    <div class="columns">
      <${Card} title="Needs attention" aside=${count}>
        ${troubles.length ? html`<${Troubles} troubles=${troubles} />` : calm}
      <//>
      <${Card} title="Recent warnings" aside=${may('list', kindById('events')) && html`<a href="#/events">All events</a>`}>
        <${Events} selection=${{ fields: 'type=Warning' }} limit=${5} subjects empty="No warnings." />
      <//>
    </div>
    ${!pods.loading && html`<${Usage} resource=${measured} suffix=" of all ${measured}" selection=${{ namespaces }} />`}`;
}
