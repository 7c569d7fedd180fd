// Scale, restart, roll back, cordon and delete, for one object or for the selected rows.

import { request } from '../api/client.js';
import { useRights } from '../api/rights.js';
import { scope } from '../api/scope.js';
import { guarded, jsonPatch, mergePatch } from '../api/writes.js';
import { useKeys } from '../lib/keys.js';
import { useAsync } from '../lib/state.js';
import { html, useRef } from '../vendor/preact.js';
import { Button, Pending } from './basics.js';
import { Form, openDialog } from './overlays.js';
import { Rollback, recordsOf } from './rollback.js';

const NAMES_MAX = 8;
const REPLICAS_MAX = 2 ** 31 - 1;
const ROLLED = ['deployments.apps', 'statefulsets.apps', 'daemonsets.apps'];

const subjectOf = (kind, targets) =>
  targets.length === 1 ? `${kind.name} ${targets[0].metadata.name}` : `${targets.length} ${kind.title}`;

/**
 * Confirms, then calls `change(metadata, fields)` for each target. One refusal does not stop the others, and the next
 * attempt repeats only what has failed. `describe(subject, answers)` words the result.
 */
function Confirm({ kind, targets, describe, change, children, ...form }) {
  const done = useRef(new Map()).current;
  async function submit(fields) {
    const failures = [];
    const keyOf = ({ metadata }) => JSON.stringify([metadata.uid, fields]);
    for (const target of targets.filter((target) => !done.has(keyOf(target)))) {
      await change(target.metadata, fields).then(
        (answer) => done.set(keyOf(target), answer),
        (error) => failures.push(error.message),
      );
    }
    const count = targets.length > 1 ? [`${failures.length} of ${targets.length} failed:`] : [];
    if (failures.length) throw new Error([...count, ...failures.slice(0, NAMES_MAX)].join('\n'));
    return describe(subjectOf(kind, targets), [...done.values()]);
  }
  const names = targets
    .slice(0, NAMES_MAX)
    .map(({ metadata: m }) => (m.namespace ? `${m.namespace}/${m.name}` : m.name));
  return html`
    <${Form} submit=${submit} ...${form}>
      <pre>${names.join('\n')}${targets.length > NAMES_MAX && `\nand ${targets.length - NAMES_MAX} more`}</pre>
      ${children}
    <//>`;
}

const selectText = (input) => queueMicrotask(() => input?.select());

function Scale(props) {
  const scale = useAsync(() => request(props.kind.path(props.targets[0].metadata, 'scale')), []);
  if (scale.loading) return html`<${Pending} of=${scale} />`;
  // The Scale of a custom resource heeds no uid in a merge patch.
  const change = (target, { replicas }) =>
    jsonPatch(props.kind, target, [{ path: ['spec'], value: { replicas: Number(replicas) } }], 'scale');
  const current = scale.value ? (scale.value.spec.replicas ?? 0) : '';
  return html`
    <${Confirm} ...${props} describe=${(subject) => `Scaled ${subject}`} change=${change}>
      <label class="field">
        Replicas
        <input name="replicas" type="number" min="0" max=${REPLICAS_MAX} required defaultValue=${current}
          ref=${selectText} />
      </label>
    <//>`;
}

function describeRestart(subject, answers) {
  const held = answers.some(({ spec }) => spec.paused || spec.updateStrategy?.type === 'OnDelete');
  return `Requested a restart of ${subject}.${held ? ' Pods stay while a rollout is paused or has OnDelete.' : ''}`;
}

function Restart(props) {
  const annotations = { 'kubectl.kubernetes.io/restartedAt': new Date().toISOString() };
  const change = (target) => mergePatch(props.kind, target, { spec: { template: { metadata: { annotations } } } });
  return html`
    <${Confirm} ...${props} describe=${describeRestart} change=${change}><p>A rollout replaces all pods.</p><//>`;
}

function Cordon(props) {
  const unschedulable = props.verb === 'Cordon';
  const change = (target) => mergePatch(props.kind, target, { spec: { unschedulable } });
  return html`
    <${Confirm} ...${props} describe=${(subject) => `${props.verb}ed ${subject}`} change=${change}>
      <p>${unschedulable ? 'Running pods stay. No new pods are scheduled here.' : 'Pods are scheduled here again.'}</p>
    <//>`;
}

/** An answer is a Status, or the object: as it was at its end, or as it stays for now. */
function describeDeletion(subject, answers) {
  const marked = answers.filter(({ metadata }) => metadata?.deletionTimestamp);
  const finalizers = marked.flatMap(({ kind, metadata, spec }) => [
    ...(metadata.finalizers ?? []),
    ...((kind === 'Namespace' && spec.finalizers) || []),
  ]);
  if (finalizers.length) return `Began to delete ${subject}. Finalizers remain: ${[...new Set(finalizers)].join(', ')}`;
  const stopping = marked.some(({ metadata }) => metadata.deletionGracePeriodSeconds > 0);
  return `${stopping ? 'Began to delete' : 'Deleted'} ${subject}`;
}

function Delete(props) {
  function change(target) {
    const body = { propagationPolicy: 'Background', preconditions: { uid: target.uid } };
    return guarded(props.kind, target, request(props.kind.path(target), { method: 'DELETE', body }));
  }
  return html`
    <${Confirm} ...${props} danger describe=${describeDeletion} change=${change}>
      <p>Owned and contained objects are deleted too. This cannot be undone.</p>
    <//>`;
}

/** A target is a whole object, or a row with only its metadata. */
export default function Actions({ kind, targets }) {
  const { metadata, spec } = targets.length === 1 ? targets[0] : {};
  const places = scope.value.filter((namespace) => targets.some((target) => target.metadata.namespace === namespace));
  const rights = useRights(metadata ? [metadata.namespace] : places);
  const may = (verb, sub) => rights(verb, kind, { sub, name: metadata?.name });
  const rolled = ROLLED.includes(kind.id) && may('patch');
  const node = kind.id === 'nodes' && may('patch');
  const offered = [
    kind.subresources.includes('scale') && may('patch', 'scale') && ['Scale', 'S', 'Scaling', Scale],
    rolled && ['Restart', 'R', 'RotateCw', Restart],
    rolled && spec && rights('list', recordsOf(kind)) && ['Roll back', 'U', 'Undo2', Rollback],
    node && (!spec || spec.unschedulable) && ['Uncordon', 'C', 'Check', Cordon],
    node && !spec?.unschedulable && ['Cordon', 'C', 'Ban', Cordon],
    may('delete') && ['Delete', 'D', 'Trash2', Delete],
  ]
    .filter(Boolean)
    .map(([verb, key, icon, View]) => {
      const content = html`<${View} verb=${verb} kind=${kind} targets=${targets} />`;
      return { verb, key, icon, open: () => openDialog(`${verb} ${subjectOf(kind, targets)}`, content) };
    });
  useKeys(Object.fromEntries(offered.map(({ key, open }) => [key, open])));
  return offered.map(({ verb, icon, open }) => html`<${Button} icon=${icon} onClick=${open}>${verb}<//>`);
}
