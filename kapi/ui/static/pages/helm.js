// Helm's releases, read from its Secrets with the user's rights. `release=NAMESPACE/NAME` shows one of them.

import { request } from '../api/client.js';
import { kindById, kindOf } from '../api/kinds.js';
import { useList } from '../api/live.js';
import { readYaml } from '../api/yaml.js';
import { counted, matcher } from '../lib/format.js';
import { decode, headersOf, OBJECTS_MAX, referenceTo, releasesOf } from '../lib/helm.js';
import { pageLink } from '../lib/router.js';
import { useAsync } from '../lib/state.js';
import { Age, Card, Empty, Filter, Grid, Heading, Note, Pending, Ref, Status } from '../parts/basics.js';
import { html, useMemo, useRef } from '../vendor/preact.js';

const SECRETS = { table: true, labels: 'owner=helm,name', fields: 'type=helm.sh/release.v1' };
const ROWS_MAX = 100;
const TONES = { deployed: 'good', failed: 'bad', superseded: 'idle', uninstalled: 'idle' };

const read = async ({ secret }, signal) => decode(await request(kindById('secrets').path(secret), { signal }));
const keyOf = ({ secret, status }) => `${secret.uid}/${status}`;
const State = ({ status }) =>
  html`<${Status} text=${status} tone=${Object.hasOwn(TONES, status) ? TONES[status] : 'warn'} />`;

/** Returns a function from a revision to its cells. Secrets are read one at a time, and only their summary is kept. */
function useCells(revisions) {
  const known = useRef(new Map()).current;
  async function load(signal, publish) {
    for (const revision of revisions.filter((revision) => !known.has(keyOf(revision)))) {
      const unreadable = (error) => ({ chart: `Unreadable: ${error.message}` });
      const { manifest, ...summary } = await read(revision, signal).catch(unreadable);
      if (signal.aborted) return;
      known.set(keyOf(revision), summary);
      publish({});
    }
  }
  useAsync(load, [revisions.map(keyOf).join()]);
  return (revision) => {
    const { chart = '…', appVersion, updated, description } = known.get(keyOf(revision)) ?? {};
    const [state, age] = [html`<${State} status=${revision.status} />`, html`<${Age} time=${updated} suffix=" ago" />`];
    return [revision.number, state, chart, appVersion, age, description];
  };
}

const COLUMNS = ['Revision', 'Status', 'Chart', 'App version', 'Updated', 'Description'];
const Omitted = ({ of, noun }) =>
  of.length > ROWS_MAX && html`<${Note}>${counted(of.length - ROWS_MAX, `more ${noun}`)} not shown.<//>`;

function Releases({ releases, filter }) {
  const matches = matcher(filter);
  const found = releases.filter(({ id, revisions: [{ status }] }) => matches(`${id} ${status}`));
  const shown = found.slice(0, ROWS_MAX);
  const cells = useCells(shown.map(({ revisions }) => revisions[0]));
  const rows = shown.map(({ id, name, namespace, revisions }) => [
    html`<a class="name" href=${pageLink('helm', { release: id })}>${name}</a>`,
    namespace,
    ...cells(revisions[0]),
  ]);
  return html`
    <${Omitted} of=${found} noun="release" />
    <div class="card"><${Grid} columns=${['Name', 'Namespace', ...COLUMNS]} rows=${rows} empty="No releases." /></div>`;
}

function Objects({ revision, namespace }) {
  async function load(signal) {
    const { headers, more } = headersOf((await read(revision, signal)).manifest);
    const references = (await readYaml(headers)).map(({ object }) => referenceTo(object, namespace));
    return { objects: references.filter(({ name }) => name), more };
  }
  const found = useAsync(load, [keyOf(revision)]);
  const rows = found.value?.objects.map((ref) => [
    html`<${Ref} class="name" to=${ref}>${ref.name}<//>`,
    ref.kind,
    kindOf(ref)?.namespaced === false ? '' : ref.namespace,
  ]);
  return html`
    <${Card} title="Objects of revision ${revision.number}">
      ${found.value?.more && html`<${Note}>These are the first ${OBJECTS_MAX} objects.<//>`}
      ${rows ? html`<${Grid} columns=${['Name', 'Kind', 'Namespace']} rows=${rows} />` : html`<${Pending} of=${found} />`}
    <//>`;
}

function Release({ namespace, revisions }) {
  const shown = revisions.slice(0, ROWS_MAX);
  const cells = useCells(shown);
  return html`
    <${Card} title="History">
      <${Grid} columns=${COLUMNS} rows=${shown.map(cells)} />
      <${Omitted} of=${revisions} noun="revision" />
    <//>
    <${Objects} revision=${revisions[0]} namespace=${namespace} />`;
}

export default function Helm({ params: { q, release: id } }) {
  const [namespace, name] = id?.split('/') ?? [];
  const list = useList(kindById('secrets'), { ...SECRETS, namespaces: id && [namespace] });
  const releases = useMemo(() => releasesOf(list.items), [list]);
  const release = releases.find((known) => known.id === id);
  function body() {
    if (list.loading || list.error) return html`<${Pending} of=${list} />`;
    if (!id) return html`<${Releases} releases=${releases} filter=${q} />`;
    return release ? html`<${Release} key=${id} ...${release} />` : html`<${Empty}>There is no such release.<//>`;
  }
  return html`
    <${Heading} title=${name ?? 'Helm releases'} note=${id ? `Helm release in ${namespace}` : releases.length}>
      ${id ? html`<a href=${pageLink('helm')}>All releases</a>` : html`<${Filter} />`}
    <//>
    ${body()}`;
}
