// Facts that are derived from API objects, and their encodings.

export const pairs = (map = {}) => Object.entries(map).map(([key, value]) => `${key}=${value}`);
export const controllerOf = (object) => object.metadata.ownerReferences?.find((owner) => owner.controller);
export const podSpecOf = ({ kind, spec }) =>
  kind === 'Pod' ? spec : (spec?.jobTemplate?.spec ?? spec)?.template?.spec;

export const containersOf = (spec) =>
  ['containers', 'initContainers', 'ephemeralContainers'].flatMap((list) => spec?.[list] ?? []);

export const statusesOf = ({ status }) =>
  ['initContainerStatuses', 'containerStatuses', 'ephemeralContainerStatuses'].flatMap((list) => status?.[list] ?? []);

/** The name of a pod's Deployment, judged by the name of the ReplicaSet that is its `owner`. */
export function deploymentOf({ metadata }, owner) {
  const suffix = `-${metadata.labels?.['pod-template-hash']}`;
  return owner?.kind === 'ReplicaSet' && owner.name.endsWith(suffix) ? owner.name.slice(0, -suffix.length) : undefined;
}

export const isReady = ({ status }) => status?.conditions?.some((c) => c.type === 'Ready' && c.status === 'True');

/** A field selector. Names of some kinds may contain its special characters. */
export const fieldIs = (field, value) => `${field}=${value.replace(/[\\,=]/g, '\\$&')}`;

function requirement({ key, operator, values }) {
  if (operator === 'Exists') return key;
  return operator === 'DoesNotExist' ? `!${key}` : `${key} ${operator.toLowerCase()} (${values.join(',')})`;
}

/** The options of `useList` that select an object's pods, if it has any. */
export function podsOf({ kind, metadata, spec }) {
  if (kind === 'Node') return { namespaces: [], fields: `spec.nodeName=${metadata.name}` };
  if (!metadata.namespace || kind === 'PersistentVolumeClaim') return undefined;
  const namespaces = [metadata.namespace];
  if (kind === 'Pod') return { namespaces, fields: `metadata.name=${metadata.name}` };
  const plain = kind === 'Service' || kind === 'ReplicationController';
  const { matchLabels, matchExpressions = [] } = plain ? { matchLabels: spec?.selector } : (spec?.selector ?? {});
  const labels = [...pairs(matchLabels), ...matchExpressions.map(requirement)].join(',');
  return labels ? { namespaces, labels } : undefined;
}

export const mayHaveLargeNumber = (json) => /[:,[]\s*-?(\d{16}[\d.]*|[\d.]+e\+?\d+)\s*[,\]}]/.test(json);

function keepDigits(_, value, { source }) {
  const rounded = Number.isInteger(value) && !Number.isSafeInteger(value) && Math.abs(value) <= 2 ** 64;
  return rounded ? BigInt(/^-?\d+$/.test(source) ? source : value) : value;
}

/** An integer of the API that a Number would round becomes a BigInt. */
export const fromJson = (text) => JSON.parse(text, mayHaveLargeNumber(text) ? keepDigits : undefined);
export const toJson = (value) =>
  JSON.stringify(value, (_, inner) => (typeof inner === 'bigint' ? JSON.rawJSON(inner) : inner));

export const toBase64 = (text) =>
  btoa(Array.from(new TextEncoder().encode(text), (b) => String.fromCharCode(b)).join(''));

/** Undefined if the bytes are not UTF-8. */
export function fromBase64(encoded) {
  const text = new TextDecoder().decode(Uint8Array.from(atob(encoded), (c) => c.charCodeAt(0)));
  return toBase64(text) === encoded ? text : undefined;
}
