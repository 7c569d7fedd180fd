// The object graph of the topology page, and its layout in columns.

import { counted, matcher } from './format.js';
import { backendsOf } from './health.js';
import { controllerOf, deploymentOf, isReady } from './objects.js';

export const COLUMNS = ['Routes', 'Services', 'Workloads and pods', 'Claims', 'Nodes'];
export const ROW = 84;
const ROWS_MAX = 100;
const WORKLOADS = ['Deployment', 'StatefulSet', 'DaemonSet'];
const ROUTES = ['Ingress', 'HTTPRoute', 'GRPCRoute'];

const idOf = ({ kind, namespace, name }) => `${kind}/${namespace}/${name}`;

/** `jobs` has the rows of Jobs by id, which name their CronJob. */
function workloadOf(pod, jobs) {
  const owner = controllerOf(pod);
  const { namespace, name } = pod.metadata;
  if (!owner || owner.kind === 'Node') return { kind: 'Pod', namespace, name };
  const deployment = deploymentOf(pod, owner);
  if (deployment) return { ...owner, kind: 'Deployment', namespace, name: deployment };
  const above = jobs.get(idOf({ ...owner, namespace }))?.owner;
  return { ...(above?.kind === 'CronJob' ? above : owner), namespace };
}

class Cards extends Map {
  /** `known`: all objects of the kind have been added, so a new card is a missing object. */
  at(column, { apiVersion = 'v1', kind, namespace, name }, known) {
    const id = idOf({ kind, namespace, name });
    if (!this.has(id)) {
      const state = known ? { tone: 'bad', note: 'does not exist' } : {};
      this.set(id, {
        id,
        column,
        apiVersion,
        kind,
        namespace,
        name,
        pods: [],
        from: new Set(),
        to: new Set(),
        ...state,
      });
    }
    return this.get(id);
  }

  add(column, ref, { tone, text }) {
    return Object.assign(this.at(column, ref), { tone, note: text });
  }
}

function connect(left, right) {
  left.to.add(right);
  right.from.add(left);
}

/** Returns the pods by label, each with its workload's card. */
function addPods(cards, pods, judged, rows) {
  const byLabel = new Map();
  for (const pod of pods) {
    const { namespace, name, labels = {} } = pod.metadata;
    const workload = cards.at(2, workloadOf(pod, rows));
    const { tone = 'idle', text } = rows.get(idOf({ kind: 'Pod', namespace, name }))?.health ?? {};
    workload.pods.push({ namespace, name, status: text, tone });
    const node = pod.spec.nodeName && cards.at(4, { kind: 'Node', name: pod.spec.nodeName }, judged.has('Node'));
    const mounted = (pod.spec.volumes ?? [])
      .flatMap((volume) => volume.persistentVolumeClaim?.claimName ?? [])
      .map((name) =>
        cards.at(3, { kind: 'PersistentVolumeClaim', namespace, name }, judged.has('PersistentVolumeClaim')),
      );
    for (const claim of mounted) connect(workload, claim);
    if (node) for (const last of mounted.length ? mounted : [workload]) connect(last, node);
    for (const label of Object.entries(labels)) {
      const key = `${namespace}/${label}`;
      if (!byLabel.has(key)) byLabel.set(key, []);
      byLabel.get(key).push({ labels, workload, ready: isReady(pod) });
    }
  }
  return byLabel;
}

function addService(cards, { metadata, spec }, byLabel) {
  const selector = Object.entries(spec.selector ?? {});
  const selected = (byLabel.get(`${metadata.namespace}/${selector[0]}`) ?? []).filter(({ labels }) =>
    selector.every(([key, value]) => labels[key] === value),
  );
  const ready = selected.filter((pod) => pod.ready).length;
  const health = { tone: ready ? 'good' : 'bad', text: counted(ready, 'ready pod') };
  const own = cards.add(1, { kind: 'Service', ...metadata }, selector.length ? health : { text: 'no selector' });
  for (const { workload } of selected) connect(own, workload);
}

/**
 * Cards with `from` and `to` sets. `judged` has the lists of `useHealth` by kind. The objects of a kind that is not
 * in it, and the Services if `services` is false, are unknown and are not reported missing.
 */
export function build(pods, services, judged) {
  const cards = new Cards();
  const of = (kind) => {
    const list = judged.get(kind);
    return list?.items.map((item) => [{ ...item.metadata, kind, apiVersion: list.kind.apiVersion }, item]) ?? [];
  };
  for (const [ref, { health }] of of('Node')) cards.add(4, ref, health);
  for (const [ref, { health }] of of('PersistentVolumeClaim')) cards.add(3, ref, health);
  for (const [ref, { health }] of WORKLOADS.flatMap(of)) cards.add(2, ref, health);
  // A CronJob has the health of its newest Job.
  const jobs = of('Job').sort(([a], [b]) => a.creationTimestamp.localeCompare(b.creationTimestamp));
  for (const [ref, { health, owner }] of jobs)
    cards.add(2, owner?.kind === 'CronJob' ? { ...ref, ...owner } : ref, health);
  const byLabel = addPods(cards, pods, judged, new Map([...jobs, ...of('Pod')].map(([ref, row]) => [idOf(ref), row])));
  for (const service of services || []) addService(cards, service, byLabel);
  for (const [ref, route] of ROUTES.flatMap(of)) {
    const own = cards.add(0, ref, route.health);
    for (const { namespace, name } of backendsOf(route)) {
      connect(own, cards.at(1, { kind: 'Service', namespace, name }, namespace === own.namespace && services));
    }
  }
  return [...cards.values()].map(worstPodFirst);
}

/** A card without a verdict of its own gets that of its worst pod. */
function worstPodFirst(card) {
  card.pods = ['bad', 'warn', 'good', 'idle'].flatMap((wanted) => card.pods.filter((pod) => pod.tone === wanted));
  card.tone ??= card.pods[0]?.tone ?? 'idle';
  return card;
}

/** The cards with everything upstream and downstream of them. */
export function related(cards) {
  const reach = (side) => {
    const found = new Set(cards);
    for (const card of found) for (const next of card[side]) found.add(next);
    return [...found];
  };
  return new Set([...reach('from'), ...reach('to')]);
}

/** Gives each card a row beside its neighbours, from the workloads outwards. Returns a map from card to row. */
export function layout(cards, filter) {
  const matches = matcher(filter);
  const kept = [...related(cards.filter((card) => matches(card.id)))];
  const rows = new Map();
  const preferredRow = (card) => Math.min(...[...card.from, ...card.to].map((other) => rows.get(other) ?? Infinity));
  const label = (card) => `${card.namespace}/${card.name}`;
  for (const column of [2, 1, 0, 3, 4]) {
    const preferences = kept.filter((card) => card.column === column).map((card) => [card, preferredRow(card)]);
    preferences.sort(([a, x], [b, y]) => x - y || b.from.size - a.from.size || label(a).localeCompare(label(b)));
    let next = 0;
    for (const [card, wanted] of preferences.slice(0, ROWS_MAX)) {
      rows.set(card, Number.isFinite(wanted) ? Math.max(next, wanted) : next);
      next = rows.get(card) + 1;
    }
  }
  return { rows, omitted: kept.length - rows.size };
}
