// The pods of an object, and their containers.

import { kindById } from '../api/kinds.js';
import { useList } from '../api/live.js';
import { controllerOf, deploymentOf, podsOf, statusesOf } from '../lib/objects.js';

const OWNERS = ['Deployment', 'ReplicaSet', 'StatefulSet', 'DaemonSet', 'Job', 'ReplicationController'];

const ownerOf = (item) => item.owner ?? controllerOf(item);

/**
 * As `useList`, for the pods of a workload, Service or node. A workload has only the pods that it controls;
 * `shared` says that its selector matches others too.
 */
export function usePods(object, options) {
  const selection = object.kind === 'Pod' ? undefined : podsOf(object);
  const list = useList(selection && kindById('pods'), { ...selection, ...options });
  const isDeployment = selection && object.kind === 'Deployment';
  const sets = useList(isDeployment && kindById('replicasets.apps'), { ...selection, table: true });
  if (!OWNERS.includes(object.kind)) return list;
  const { uid, name } = object.metadata;
  const ownSets = sets.items.filter(({ owner }) => owner?.uid === uid);
  const owners = new Set([uid, ...ownSets.map(({ metadata }) => metadata.uid)]);
  // For a user who may not list ReplicaSets, their names tell.
  const isOwn = (pod) =>
    sets.error?.code === 403 ? deploymentOf(pod, ownerOf(pod)) === name : owners.has(ownerOf(pod)?.uid);
  const items = list.items.filter(isOwn);
  return { ...list, items, loading: list.loading || sets.loading, shared: items.length < list.items.length };
}

/** Returns the list's state, and `containers`: each one's status with an `id`, a `label`, its `pod` and that `path`. */
export function useContainers(object) {
  const isPod = object.kind === 'Pod';
  const list = usePods(object);
  const containers = (isPod ? [object] : list.items).flatMap((pod) =>
    statusesOf(pod).map((status, _, all) => ({
      ...status,
      id: `${pod.metadata.uid}/${status.name}`,
      label: isPod ? status.name : `${pod.metadata.name}${all.length > 1 ? `/${status.name}` : ''}`,
      pod: pod.metadata,
      path: kindById('pods').path(pod.metadata),
    })),
  );
  return { ...list, containers };
}
