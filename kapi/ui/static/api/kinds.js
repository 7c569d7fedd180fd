// The resources that the server has, from aggregated discovery.

import { Cell, useAsync, useCell } from '../lib/state.js';
import { useRef } from '../vendor/preact.js';
import { patiently, request } from './client.js';

const DISCOVERY = 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList';

/** By id, which is kubectl's full name: `pods`, `deployments.apps`. */
export const kinds = new Cell(new Map());

class Kind {
  constructor(group, version, { resource, responseKind, scope, verbs, shortNames = [], subresources = [] }) {
    Object.assign(this, { group, resource, verbs, shortNames });
    this.id = group ? `${resource}.${group}` : resource;
    this.apiVersion = group ? `${group}/${version}` : version;
    this.name = responseKind?.kind ?? resource;
    this.namespaced = scope === 'Namespaced';
    this.subresources = subresources.map(({ subresource }) => subresource);
    // The plural with the kind's capitals: NetworkPolicies.
    this.title = [...resource].map((c, i) => (this.name[i]?.toLowerCase() === c ? this.name[i] : c)).join('');
  }

  path({ namespace, name } = {}, subresource = '', apiVersion = this.apiVersion) {
    const scope = this.namespaced && namespace ? ['namespaces', namespace] : [];
    const steps = [...scope, this.resource, name, subresource].filter(Boolean);
    if (steps.some((step) => /^\.\.?$|\//.test(step)))
      throw new Error('A name may not be "." or "..", or contain "/".');
    return `/${this.group ? 'apis' : 'api'}/${apiVersion}/${steps.map(encodeURIComponent).join('/')}`;
  }
}

export async function discover() {
  const options = { accept: DISCOVERY, cache: 'no-cache' }; // an unchanged document is not sent again
  const documents = await Promise.all(['/api', '/apis'].map((path) => request(path, options)));
  const found = new Map();
  for (const { metadata, versions } of documents.flatMap(({ items }) => items)) {
    for (const { version, resources } of versions) {
      for (const resource of resources ?? []) {
        const kind = new Kind(metadata?.name ?? '', version, resource);
        if (!found.has(kind.id)) found.set(kind.id, kind); // the preferred version comes first
      }
    }
  }
  if (JSON.stringify([...found]) !== JSON.stringify([...kinds.value])) kinds.set(found);
}

export const kindById = (id) => kinds.value.get(id);
export const listable = () => [...kinds.value.values()].filter((kind) => kind.verbs.includes('watch'));

/** Returns `{kind, loading, error}`. The server is asked about an unknown id, and a removed resource stays known. */
export function useKind(id) {
  const known = useCell(kinds).get(id);
  const last = useRef();
  last.current = known ?? (last.current?.id === id ? last.current : undefined);
  const kind = last.current;
  return { ...useAsync(async (signal) => id && !kind && patiently(discover, signal), [id]), kind };
}

/** The resource of an object or of a reference to one. */
export function kindOf({ apiVersion = 'v1', kind }) {
  const group = String(apiVersion).split('/').at(-2) ?? '';
  return [...kinds.value.values()].find((known) => known.name === kind && known.group === group);
}
