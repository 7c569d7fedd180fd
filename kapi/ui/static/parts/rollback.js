// The dialog that returns a workload to an earlier revision, as `kubectl rollout undo` does.

import { kindById } from '../api/kinds.js';
import { useList } from '../api/live.js';
import { jsonPatch, latestOf } from '../api/writes.js';
import { controllerOf, podsOf } from '../lib/objects.js';
import { html, useRef } from '../vendor/preact.js';
import { Age, Empty, Pending } from './basics.js';
import { Form } from './overlays.js';

/** From a ReplicaSet or a ControllerRevision. */
function revisionOf({ metadata, spec, data, revision }) {
  const { $patch, ...template } = structuredClone((spec ?? data.spec).template);
  delete template.metadata?.labels?.['pod-template-hash'];
  return {
    uid: metadata.uid,
    number: Number(revision ?? metadata.annotations?.['deployment.kubernetes.io/revision']),
    cause: metadata.annotations?.['kubernetes.io/change-cause'],
    time: metadata.creationTimestamp,
    template,
  };
}

export const recordsOf = (kind) =>
  kindById(kind.name === 'Deployment' ? 'replicasets.apps' : 'controllerrevisions.apps');

export function Rollback({ verb, kind, targets: [object] }) {
  const list = useList(recordsOf(kind), podsOf(object));
  // The proposal stays with its revision when a rollout adds another.
  const proposed = useRef();
  if (list.loading || list.error) return html`<${Pending} of=${list} />`;
  const owned = list.items.filter((item) => controllerOf(item)?.uid === object.metadata.uid);
  const revisions = owned.map(revisionOf).sort((a, b) => b.number - a.number);
  if (revisions.length < 2) return html`<${Empty}>There is no earlier revision.<//>`;
  proposed.current ??= revisions[1].uid;
  async function submit({ revision }) {
    const chosen = revisions.find(({ uid }) => uid === revision);
    if (!chosen) throw new Error('Choose an earlier revision.');
    if ((await latestOf(kind, object.metadata)).spec.paused) throw new Error('The rollout is paused. Resume it first.');
    await jsonPatch(kind, object.metadata, [{ path: ['spec', 'template'], value: chosen.template }]);
    return `Rolled ${object.metadata.name} back to revision ${chosen.number}`;
  }
  return html`
    <${Form} verb=${verb} submit=${submit}>
      ${revisions.map(
        ({ uid, number, cause, time, template }, i) => html`
        <label class="line" key=${uid}>
          <input type="radio" name="revision" value=${uid} disabled=${i === 0}
            defaultChecked=${uid === proposed.current} />
          <b>Revision ${number}</b>
          <span class="grow"><code>${template.spec.containers.map((c) => c.image).join(', ')}</code> ${cause}</span>
          <span class="muted">${i === 0 ? 'current' : html`<${Age} time=${time} suffix=" ago" />`}</span>
        </label>`,
      )}
    <//>`;
}
