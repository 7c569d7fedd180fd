// The namespaces that the user looks at. None means all.

import { Cell, remember } from '../lib/state.js';
import { patiently } from './client.js';
import { rightsIn } from './rights.js';
import { invitation, user } from './session.js';

export const scope = new Cell([]);

/** A user who cannot see the whole cluster starts in the namespace of their service account, or in `default`. */
export async function restoreScope() {
  const { username } = user.value;
  remember(`namespaces.${username}`, scope);
  if (invitation.has('namespace')) scope.set([invitation.get('namespace')]);
  const may = await patiently(() => rightsIn(scope.value));
  if (!scope.value.length && !may('list', { group: '', resource: 'pods' })) {
    scope.set([username.match(/^system:serviceaccount:([^:]+):/)?.[1] ?? 'default']);
  }
}
