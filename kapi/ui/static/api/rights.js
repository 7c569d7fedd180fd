// What the user may do, so that the dashboard offers only that. The server checks every request regardless.

import { refresh, useAsync, useCell } from '../lib/state.js';
import { patiently, post } from './client.js';
import { listable } from './kinds.js';

// No namespace can have this name, so only cluster-wide bindings apply to it.
const CLUSTER = '-';
const reviews = new Map();
refresh.subscribe(() => reviews.clear());

const has = (list, ...wanted) => list?.some((item) => item === '*' || wanted.includes(item));

/** Whether an RBAC rule covers the request. Source: RuleAllows in Kubernetes' RBAC authorizer. */
export function covers(rule, verb, { group, resource }, { sub, name } = {}) {
  const resources = sub ? [`${resource}/${sub}`, `*/${sub}`] : [resource];
  const named = !rule.resourceNames?.length || rule.resourceNames.includes(name);
  return named && has(rule.verbs, verb) && has(rule.apiGroups, group) && has(rule.resources, ...resources);
}

function review(namespace) {
  if (!reviews.has(namespace)) {
    const body = { apiVersion: 'authorization.k8s.io/v1', kind: 'SelfSubjectRulesReview', spec: { namespace } };
    const answer = post('/apis/authorization.k8s.io/v1/selfsubjectrulesreviews', body).then(({ status }) => status);
    reviews.set(namespace, answer);
    answer.catch(() => reviews.delete(namespace));
  }
  return reviews.get(namespace);
}

/** Returns `may(verb, kind or path, {sub, name})`: true if any of the namespaces allows it. */
export async function rightsIn(namespaces) {
  const all = await Promise.all([CLUSTER, ...namespaces.filter(Boolean)].map(review));
  return (verb, kind, target) => {
    if (!kind) return false;
    if (all[0].incomplete) return true; // a webhook decides, and cannot list its rules
    if (typeof kind === 'string') {
      const fits = (path) => path === kind || (path.endsWith('*') && kind.startsWith(path.slice(0, -1)));
      return all[0].nonResourceRules.some((rule) => has(rule.verbs, verb) && rule.nonResourceURLs.some(fits));
    }
    const applying = kind.namespaced ? all : [all[0]];
    return applying.some(({ resourceRules }) => resourceRules.some((rule) => covers(rule, verb, kind, target)));
  };
}

/** Allows nothing until the rights are known. If they cannot be read, it leaves the decision to the server. */
export function useRights(namespaces) {
  const ask = (signal) => patiently(() => rightsIn(namespaces), signal);
  const { value, error } = useAsync(ask, [namespaces.join(), useCell(refresh)]);
  return value ?? ((_, kind) => Boolean(error && kind));
}

export const mayCreate = (may) => listable().some((kind) => may('create', kind));
export const mayOpen = (may, kind, name) => may('get', kind, { name }) || may('list', kind, { name });

/** False once it is known that the user may not see the object. Cluster-wide rights spare a review of its namespace. */
export function useMayOpen(kind, { namespace, name }) {
  const allowedIn = async (namespaces) => mayOpen(await rightsIn(namespaces), kind, name);
  const ask = async () => (await allowedIn([])) || allowedIn([namespace]);
  return useAsync(ask, [kind, namespace, name, useCell(refresh)]).value !== false;
}
