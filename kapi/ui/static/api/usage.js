// CPU and memory from the metrics API. It has no watch, so a visible tab asks every few seconds.

import { quantity, sum } from '../lib/format.js';
import { pause, useAsync, useCell, visible } from '../lib/state.js';
import { request } from './client.js';
import { kindById } from './kinds.js';
import { rightsIn } from './rights.js';

const INTERVAL_MS = 5000;
/** Pages with more pods do not poll the usage of each. */
export const USAGE_PODS_MAX = 1000;

export const usageKey = ({ namespace = '', name }) => `${namespace}/${name}`;

function figures(item) {
  const total = (name) => sum(item.containers ?? [item], ({ usage }) => quantity(usage[name]));
  return [usageKey(item.metadata), { cpu: total('cpu'), memory: total('memory') }];
}

function listAll(resource, { namespaces = [], labels, fields }, signal, more) {
  const kind = kindById(`${resource}.metrics.k8s.io`);
  const query = { labelSelector: labels, fieldSelector: fields, ...more };
  const places = kind.namespaced && namespaces.length ? namespaces : [''];
  return Promise.all(places.map((namespace) => request(kind.path({ namespace }), { query, signal })));
}

const mayList = async (resource, { namespaces = [] }) =>
  (await rightsIn(namespaces))('list', kindById(`${resource}.metrics.k8s.io`));

/** The value has the sums that the server has kept, as `{time, cpu, memory}` and oldest first. */
export function usePastUsage(resource, selection) {
  async function load(signal) {
    const lists = (await mayList(resource, selection))
      ? await listAll(resource, selection, signal, { history: true })
      : [];
    // Another server of the metrics API sends no samples.
    const rounds = Map.groupBy(
      lists.flatMap(({ samples = [] }) => samples),
      ({ round }) => round,
    );
    const now = Date.now() / 1000;
    const total = (parts, name) => sum(parts, (part) => part[name]);
    return [...rounds.values()]
      .map((parts) => ({ time: now - parts[0].ageSeconds, cpu: total(parts, 'cpu'), memory: total(parts, 'memory') }))
      .sort((a, b) => a.time - b.time);
  }
  return useAsync(load, [resource, JSON.stringify(selection)]);
}

/** The value maps `usageKey` to `{cpu, memory}`. It is undefined without a resource or without the right. */
export function useUsage(resource, selection) {
  const shown = useCell(visible);
  async function poll(signal, publish) {
    if (!shown || !(await mayList(resource, selection))) return;
    while (!signal.aborted) {
      try {
        const lists = await listAll(resource, selection, signal);
        publish(new Map(lists.flatMap(({ items }) => items.map(figures))));
      } catch (error) {
        if (!error.temporary) throw error;
        publish(new Map());
      }
      await pause(INTERVAL_MS);
    }
  }
  return useAsync(poll, [resource, JSON.stringify(selection), shown]);
}
