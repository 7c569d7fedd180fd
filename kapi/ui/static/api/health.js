// Live lists in which each object has its `health`.

import { routeHealth, rowHealth } from '../lib/health.js';
import { useCell } from '../lib/state.js';
import { useMemo } from '../vendor/preact.js';
import { kindById } from './kinds.js';
import { useList } from './live.js';
import { scope } from './scope.js';

export const ROUTES = [
  'ingresses.networking.k8s.io',
  'httproutes.gateway.networking.k8s.io',
  'grpcroutes.gateway.networking.k8s.io',
];
const REFERRED = {
  Service: 'services',
  Gateway: 'gateways.gateway.networking.k8s.io',
  IngressClass: 'ingressclasses.networking.k8s.io',
};

const keyOf = ({ namespace, name }) => `${namespace}/${name}`;
export const isKnown = ({ loading, error }) => !loading && !error;

/** The `find` of `routeHealth`. Nothing is listed while there is no route. */
function useFind(needed, namespaces) {
  const lists = Object.values(REFERRED).map((id) => useList(needed && kindById(id), { namespaces }));
  return useMemo(() => {
    const index = (list) => needed && isKnown(list) && new Map(list.items.map((item) => [keyOf(item.metadata), item]));
    const indexes = new Map(Object.keys(REFERRED).map((kind, i) => [kind, index(lists[i])]));
    return (kind, ref) => {
      const listed = indexes.get(kind) && (!ref.namespace || !namespaces.length || namespaces.includes(ref.namespace));
      return listed ? (indexes.get(kind).get(keyOf(ref)) ?? null) : undefined;
    };
  }, lists);
}

/** As `useList`, for a resource of VERDICTS or ROUTES. The items of the former are table rows. */
export function useHealth(id, options = {}) {
  const [kind, isRoute, chosen] = [kindById(id), ROUTES.includes(id), useCell(scope)];
  const list = useList(kind, { ...options, table: !isRoute || undefined });
  const find = useFind(isRoute && list.items.length > 0, options.namespaces ?? chosen);
  return useMemo(() => {
    const health = (item) => (isRoute ? routeHealth(item, find) : rowHealth(id, list.columns, item));
    return { ...list, kind, items: list.items.map((item) => ({ ...item, health: health(item) })) };
  }, [list, find]);
}
