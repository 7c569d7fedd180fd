// The health of an object as `{tone, text}`. Every view takes it from here, so that all of them agree.

import { tone } from './format.js';

const isShort = (fraction) => tone(fraction) === 'warn';
const word = (cell) => ({ tone: tone(cell('Status')), text: cell('Status') });
const replicas = (fraction) => ({ tone: tone(fraction), text: `${fraction} ready` });

function pod(cell) {
  const status = cell('Status');
  if (status !== 'Running' && status !== 'NotReady') return word(cell);
  const ready = status === 'Running' && !isShort(cell('Ready')) && !isShort(cell('Readiness Gates'));
  return ready ? word(cell) : { tone: 'warn', text: 'NotReady' };
}

/** By resource: the verdict from the cells that `kubectl get` prints. */
export const VERDICTS = {
  nodes: word,
  pods: pod,
  'deployments.apps': (cell) => replicas(cell('Ready')),
  'statefulsets.apps': (cell) => replicas(cell('Ready')),
  'daemonsets.apps': (cell) => replicas(`${cell('Ready')}/${cell('Desired')}`),
  'jobs.batch': word,
  persistentvolumeclaims: word,
};

/** The verdict on a table row. It is undefined for a resource without a rule. */
export const rowHealth = (id, columns, row) =>
  VERDICTS[id]?.((name) => row.cells[columns.findIndex((column) => column.name === name)]);

/** The Services of an Ingress or a route, as `{namespace, name, port}`. */
export function backendsOf({ kind, metadata: { namespace }, spec }) {
  const rules = spec.rules ?? [];
  if (kind !== 'Ingress') {
    const refs = rules.flatMap((rule) => rule.backendRefs ?? []);
    return refs.filter((ref) => (ref.kind ?? 'Service') === 'Service').map((ref) => ({ namespace, ...ref }));
  }
  const backends = [spec.defaultBackend, ...rules.flatMap((rule) => rule.http?.paths ?? []).map((p) => p.backend)];
  const services = backends.flatMap((backend) => backend?.service ?? []);
  return services.map(({ name, port }) => ({ namespace, name, port: port.number ?? port.name }));
}

function backendProblem(backend, find) {
  const service = find('Service', backend);
  if (service === null) return `Service ${backend.name} does not exist`;
  if (!service || service.spec.type === 'ExternalName') return undefined;
  const fits = ({ name, port, protocol }) => protocol === 'TCP' && [name, port].includes(backend.port);
  return service.spec.ports?.some(fits) ? undefined : `Service ${backend.name} has no port ${backend.port}`;
}

function classProblem({ spec: { ingressClassName: name } }, find) {
  // The built-in proxy serves the class nginx without such an object.
  const missing = name && name !== 'nginx' && find('IngressClass', { name }) === null;
  return missing ? `IngressClass ${name} does not exist` : undefined;
}

function parentProblem({ metadata: { namespace }, spec: { parentRefs = [] }, status }, find) {
  if (!parentRefs.length) return 'It names no Gateway';
  const gateways = parentRefs.filter((ref) => (ref.kind ?? 'Gateway') === 'Gateway');
  const missing = gateways.find((ref) => find('Gateway', { namespace, ...ref }) === null);
  if (missing) return `Gateway ${missing.name} does not exist`;
  const conditions = status?.parents?.flatMap((parent) => parent.conditions ?? []) ?? [];
  const failed = conditions.find(({ type, status }) => (status === 'True') === (type === 'PartiallyInvalid'));
  return failed && (failed.message || failed.reason);
}

/** `find(kind, {namespace, name})` returns the object, null if it is missing, and undefined if that is unknown. */
export function routeHealth(route, find) {
  const { kind, spec, status } = route;
  const served = (kind === 'Ingress' ? status?.loadBalancer?.ingress : status?.parents)?.length > 0;
  const problems = backendsOf(route).map((backend) => backendProblem(backend, find));
  problems.push(kind === 'Ingress' ? !served && classProblem(route, find) : parentProblem(route, find));
  const text = problems.find(Boolean);
  if (text) return { tone: 'bad', text };
  if (!served) return { tone: 'warn', text: 'No controller serves it' };
  return { tone: 'good', text: spec.hostnames?.[0] ?? spec.rules?.[0]?.host ?? 'any host' };
}
