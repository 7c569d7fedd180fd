// Writes to an object that the user has chosen. None reaches a later object of the same name.

import { changes, operation } from '../lib/edits.js';
import { fieldIs } from '../lib/objects.js';
import { ApiError, patch, request } from './client.js';

const ATTEMPTS = 5;

/** The stored object of this name, or undefined. A user who may not `get` it lists it. */
async function lookUp(kind, { namespace, name }) {
  try {
    return await request(kind.path({ namespace, name }));
  } catch (error) {
    if (error.code === 404) return undefined;
    if (error.code !== 403) throw error;
    const query = { fieldSelector: fieldIs('metadata.name', name) };
    const { apiVersion, items } = await request(kind.path({ namespace }), { query });
    return items[0] && { apiVersion, kind: kind.name, ...items[0] };
  }
}

/** The latest state of the object with this uid. Throws if it is gone. */
export async function latestOf(kind, target) {
  const found = await lookUp(kind, target);
  if (found?.metadata.uid === target.uid) return found;
  throw new Error(`${kind.name} ${target.name} was deleted${found ? ', and another one has its name now' : ''}.`);
}

/** Returns the result of a `write` that names the target's uid. If another uid is why it failed, the error says so. */
export async function guarded(kind, target, write) {
  try {
    return await write;
  } catch (error) {
    if (![409, 422].includes(error.code)) throw error;
    throw await latestOf(kind, target).then(
      () => error,
      (gone) => (gone instanceof ApiError ? error : gone),
    );
  }
}

export const mergePatch = (kind, target, body) =>
  guarded(kind, target, patch(kind.path(target), { ...body, metadata: { uid: target.uid } }));

/** `changed` has the `{path, value}` of each field. */
export function jsonPatch(kind, target, changed, subresource) {
  const operations = [{ op: 'test', path: '/metadata/uid', value: target.uid }, ...changed.map(operation)];
  return guarded(kind, target, patch(kind.path(target, subresource), operations, { type: 'json' }));
}

/**
 * Stores what differs between `base` and `edited`, and keeps what others have changed meanwhile.
 * Returns `{stored, changed}`. If both have changed a field, it throws an error with `latest`; pass that as `seen` to
 * overwrite it.
 */
export async function saveEdit(kind, target, { base, edited, seen, dryRun }) {
  for (let attempt = 1; ; attempt++) {
    const latest = await latestOf(kind, target);
    const changed = changes({ base, edited, latest, seen: seen ?? base });
    const causes = changed
      .filter(({ conflict }) => conflict)
      .map(({ path }) => ({ field: path.join('.'), message: 'changed on the server while you were editing.' }));
    if (causes.length) {
      const message = causes.map(({ field, message }) => `${field}: ${message}`).join('\n');
      throw Object.assign(new ApiError({ code: 409, message, details: { causes } }), { latest });
    }
    if (!changed.length) return { stored: latest, changed: false };
    const { resourceVersion } = latest.metadata;
    const operations = [...changed, { path: ['metadata', 'resourceVersion'], value: resourceVersion }].map(operation);
    try {
      const stored = await patch(kind.path(target), operations, { type: 'json', dryRun });
      return { stored, changed: stored.metadata.resourceVersion !== resourceVersion };
    } catch (error) {
      if (error.code !== 409 || attempt === ATTEMPTS) throw error;
    }
  }
}
