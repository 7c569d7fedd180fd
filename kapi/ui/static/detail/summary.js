// The first tab: what `kubectl describe` would show.

import { kindById } from '../api/kinds.js';
import { useList } from '../api/live.js';
import { quantity } from '../lib/format.js';
import { containersOf, fieldIs, pairs, podSpecOf, podsOf, statusesOf } from '../lib/objects.js';
import { linkWith, pageLink } from '../lib/router.js';
import { Age, Card, Facts, Grid, Pending, Ref, Status } from '../parts/basics.js';
import { Usage } from '../parts/charts.js';
import { columnsOf, mayOpenNodes } from '../parts/columns.js';
import { html } from '../vendor/preact.js';
import { Data } from './data.js';
import { usePods } from './pods.js';
import { Ports } from './ports.js';

const PODS_MAX = 50;
const LAST_APPLIED = 'kubectl.kubernetes.io/last-applied-configuration';
const chips = (texts = []) => texts.map((text) => html`<span class="chip">${text}</span>`);

/** The ConfigMaps, Secrets and claims that a pod mounts or reads its environment from. */
function dependenciesOf(spec) {
  const volumes = spec?.volumes ?? [];
  const sources = containersOf(spec).flatMap((c) => [
    ...(c.envFrom ?? []),
    ...(c.env ?? []).flatMap((e) => e.valueFrom ?? []),
  ]);
  const named = (kind, nameOf) =>
    [...new Set([...volumes, ...sources].flatMap((s) => nameOf(s) ?? []))].map((name) => ({ kind, name }));
  return [
    ...named('ConfigMap', (s) => (s.configMap ?? s.configMapRef ?? s.configMapKeyRef)?.name),
    ...named('Secret', (s) => s.secret?.secretName ?? (s.secretRef ?? s.secretKeyRef)?.name),
    ...named('PersistentVolumeClaim', (s) => s.persistentVolumeClaim?.claimName),
  ];
}

function About({ kind, object, may }) {
  const { namespace, name, labels, annotations, ownerReferences = [], finalizers, deletionTimestamp } = object.metadata;
  const {
    items: [row],
    columns,
  } = useList(kind, { table: true, namespaces: [namespace], fields: fieldIs('metadata.name', name) });
  const printed = row ? columnsOf(kind, columns, { wide: true, nodes: mayOpenNodes(may) }) : [];
  const telling = printed.filter((column) => column.name !== 'Name' && !/^(<\w+>)?$/.test(column.value(row)));
  const links = (refs) => refs.map((ref) => html`<${Ref} class="chip" to=${{ ...ref, namespace }} />`);
  const filterLink = (q) => html`<a class="chip" href=${pageLink(kind.id, { q })}>${q}</a>`;
  const facts = [
    ['Owner', links(ownerReferences)],
    ['Uses', links(dependenciesOf(podSpecOf(object)))],
    ['Labels', may('list', kind) ? pairs(labels).map(filterLink) : chips(pairs(labels))],
    ['Annotations', chips(pairs(annotations).filter((text) => !text.startsWith(LAST_APPLIED)))],
    ['Taints', kind.id === 'nodes' ? chips(object.spec.taints?.map(({ key, effect }) => `${key}:${effect}`)) : []],
    ['Finalizers', chips(finalizers)],
    ['Deletion due', deletionTimestamp],
  ];
  return html`
    <dl class="figures">${telling.map((c) => html`<div><dt>${c.name}</dt><dd>${c.show(row)}</dd></div>`)}</dl>
    <${Facts} of=${facts} />`;
}

function Container({ container: { name, image, command = [], args = [], resources, volumeMounts }, status }) {
  const { running, waiting, terminated } = status?.state ?? {};
  const ended = terminated ?? status?.lastState?.terminated;
  const state = running ? 'Running' : (waiting ?? terminated)?.reason;
  const tone = running && !status.ready ? 'warn' : undefined;
  const line = [...command, ...args].join(' ');
  const facts = [
    ['Image', html`<code>${image}</code>`],
    ['Command', line && html`<code>${line}</code>`],
    ['Message', waiting?.message],
    ['Last exit', ended && html`${ended.reason}, code ${ended.exitCode}, <${Age} time=${ended.finishedAt} /> ago`],
    ['Requests', chips(pairs(resources?.requests))],
    ['Limits', chips(pairs(resources?.limits))],
    ['Mounts', chips(volumeMounts?.map((mount) => mount.mountPath))],
  ];
  return html`
    <${Card} level="h3" title="Container ${name}" aside=${state && html`<${Status} text=${state} tone=${tone} />`}>
      <${Facts} of=${facts} />
    <//>`;
}

function Pods({ list, may }) {
  const columns = columnsOf(kindById('pods'), list.columns, { nodes: mayOpenNodes(may) });
  const rows = list.items.slice(0, PODS_MAX).map((row) => columns.map(({ show }) => show(row)));
  return html`
    <${Card} level="h3" title="Pods" aside=${list.items.length > PODS_MAX && `${PODS_MAX} of ${list.items.length}`}>
      ${
        list.loading || list.error
          ? html`<${Pending} of=${list} />`
          : html`<${Grid} columns=${columns.map(({ name }) => name)} rows=${rows} empty="No pods." />`
      }
    <//>`;
}

function Conditions({ conditions }) {
  const rows = conditions.map(({ type, status, reason, message, lastTransitionTime }) => {
    const healthy = /Pressure|Unavailable|Fail|Disruption(?!Allowed)|Limited/.test(type) ? 'False' : 'True';
    const state = html`<${Status} text=${status} tone=${status === healthy ? 'good' : 'warn'} />`;
    return [type, state, html`<${Age} time=${lastTransitionTime} />`, message ?? reason];
  });
  return html`
    <${Card} level="h3" title="Conditions"><${Grid} columns=${['Type', 'Status', 'For', 'Reason']} rows=${rows} /><//>`;
}

function Rules({ rules }) {
  const rows = rules.map((r) =>
    [r.apiGroups?.map((group) => group || 'core'), r.resources ?? r.nonResourceURLs, r.resourceNames, r.verbs].map(
      (list) => chips(list),
    ),
  );
  return html`<${Grid} columns=${['Groups', 'Resources', 'Names', 'Verbs']} rows=${rows} />`;
}

function usageOf(object, pods) {
  const part = pods.shared ? { id: object.metadata.uid, items: pods.items } : undefined;
  if (object.kind !== 'Node') return { resource: 'pods', selection: podsOf(object), part };
  const { cpu, memory } = object.status.allocatable ?? {};
  const limits = { cpu: quantity(cpu), memory: quantity(memory) };
  return { resource: 'nodes', selection: { fields: `metadata.name=${object.metadata.name}` }, limits };
}

export default function Summary({ kind, object, may, health }) {
  const isPod = kind.id === 'pods';
  const selection = podsOf(object);
  const pods = usePods(object, { table: true });
  const measured = isPod ? object.status.phase === 'Running' : selection && !pods.loading;
  const conditions = object.status?.conditions;
  const cause = html`<a href=${linkWith({ tab: 'why' })}>See the cause</a>`;
  const statusOf = ({ name }) => statusesOf(object).find((status) => status.name === name);
  return html`
    ${
      ['bad', 'warn'].includes(health?.tone) &&
      html`
      <p class="notice ${health.tone}">This ${kind.name} needs attention. ${may('get', kind, object.metadata) && cause}</p>`
    }
    <${About} kind=${kind} object=${object} may=${may} />
    ${selection && !isPod && html`<${Pods} list=${pods} may=${may} />`}
    ${measured && html`<${Usage} level="h3" ...${usageOf(object, pods)} />`}
    ${containersOf(podSpecOf(object)).map((c) => html`<${Container} container=${c} status=${statusOf(c)} />`)}
    <${Ports} kind=${kind} object=${object} may=${may} />
    ${['configmaps', 'secrets'].includes(kind.id) && html`<${Data} kind=${kind} object=${object} may=${may} />`}
    ${kind.group === 'rbac.authorization.k8s.io' && object.rules && html`<${Rules} rules=${object.rules} />`}
    ${Array.isArray(conditions) && html`<${Conditions} conditions=${conditions} />`}`;
}
