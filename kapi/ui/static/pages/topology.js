// The path from a route to a node, for every workload. Pointing at a card highlights its path.

import { isKnown, ROUTES, useHealth } from '../api/health.js';
import { kindById } from '../api/kinds.js';
import { useList } from '../api/live.js';
import { counted } from '../lib/format.js';
import { build, COLUMNS, layout, ROW, related } from '../lib/graph.js';
import { VERDICTS } from '../lib/health.js';
import { Empty, Filter, Heading, Note, Pending, Ref } from '../parts/basics.js';
import { html, useMemo, useState } from '../vendor/preact.js';

const PODS_MAX = 4;
// The part of its column that a card fills.
const CARD = 0.8;

function Pods({ pods }) {
  return html`
    <div class="pods">
      ${pods.slice(0, PODS_MAX).map(
        (pod) => html`
        <${Ref} to=${{ ...pod, kind: 'Pod' }} class=${pod.tone} title="${pod.name}: ${pod.status}"><i /><//>`,
      )}
      ${pods.length > PODS_MAX && `+${pods.length - PODS_MAX}`}
    </div>`;
}

function Graph({ rows }) {
  const [pointed, setPointed] = useState();
  const cards = [...rows.keys()].sort((a, b) => a.column - b.column);
  const lit = related(cards.filter(({ id }) => id === pointed));
  const columns = [...new Set(cards.map(({ column }) => column))];
  const width = columns.length - 1 + CARD;
  const height = Math.max(...rows.values()) + 1;
  const place = (column) => ({
    left: `${(100 * columns.indexOf(column)) / width}%`,
    width: `${(100 * CARD) / width}%`,
  });
  function edge(from, to) {
    const [x1, y1] = [columns.indexOf(from.column) + CARD, rows.get(from) + 0.43];
    const [x2, y2] = [columns.indexOf(to.column), rows.get(to) + 0.43];
    // An edge that skips a column bends only after it, so that it does not pass behind other rows' cards.
    const [start, middle] = [x2 - (1 - CARD), x2 - (1 - CARD) / 2];
    const path = `M${x1} ${y1} H${start} C${middle} ${y1} ${middle} ${y2} ${x2} ${y2}`;
    return html`<path d=${path} class=${lit.has(from) && lit.has(to) ? 'lit' : ''} />`;
  }
  const box = (card) => html`
    <div key=${card.id} class="vertex ${card.tone} ${lit.has(card) ? 'lit' : ''}"
      style=${{ ...place(card.column), top: `${rows.get(card) * ROW}px` }}
      onPointerEnter=${() => setPointed(card.id)} onPointerLeave=${() => setPointed()}
      onFocusIn=${() => setPointed(card.id)}>
      <p class="muted clip">${card.kind.replace('PersistentVolume', '')}${card.namespace && ` in ${card.namespace}`}</p>
      <${Ref} to=${card} class="name clip" title=${card.name}>${card.name}<//>
      ${card.pods.length ? html`<${Pods} pods=${card.pods} />` : html`<p class="muted note" title=${card.note}>${card.note}</p>`}
    </div>`;
  return html`
    <div class="graph">
      <div style=${{ height: `${height * ROW}px`, minWidth: `${width * 180}px`, maxWidth: `${width * 320}px` }}>
        ${columns.map((column) => html`<h2 style=${place(column)}>${COLUMNS[column]}</h2>`)}
        <svg viewBox="0 0 ${width} ${height}" preserveAspectRatio="none" aria-hidden="true">
          ${cards.flatMap((from) => [...from.to].filter((to) => rows.has(to)).map((to) => edge(from, to)))}
        </svg>
        ${cards.map(box)}
      </div>
    </div>`;
}

export default function Topology({ params }) {
  const [pods, services] = ['pods', 'services'].map((id) => useList(kindById(id)));
  const lists = [...Object.keys(VERDICTS), ...ROUTES].map((id) => useHealth(id));
  const cards = useMemo(() => {
    const judged = new Map(lists.filter((list) => list.kind && isKnown(list)).map((list) => [list.kind.name, list]));
    return isKnown(pods) && build(pods.items, isKnown(services) && services.items, judged);
  }, [pods, services, ...lists]);
  const { rows, omitted } = useMemo(() => layout(cards || [], params.q), [cards, params.q]);
  const nothing = cards ? html`<${Empty}>No object matches.<//>` : html`<${Pending} of=${pods} />`;
  return html`
    <${Heading} title="Topology"><${Filter} /><//>
    ${omitted > 0 && html`<${Note}>${counted(omitted, 'more object')} not drawn. Filter, or choose a namespace.<//>`}
    ${rows.size ? html`<${Graph} rows=${rows} />` : nothing}`;
}
