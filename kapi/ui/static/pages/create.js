// Creates objects from YAML.

import { post } from '../api/client.js';
import { discover, kindOf } from '../api/kinds.js';
import { mayCreate, useRights } from '../api/rights.js';
import { scope } from '../api/scope.js';
import { readYaml } from '../api/yaml.js';
import { counted } from '../lib/format.js';
import { toJson } from '../lib/objects.js';
import { go, pageLink } from '../lib/router.js';
import { pause, useCell } from '../lib/state.js';
import { Heading } from '../parts/basics.js';
import { Editor } from '../parts/editor.js';
import { toast } from '../parts/overlays.js';
import { html, useMemo, useRef } from '../vendor/preact.js';

const DEFINITION_ATTEMPTS = 20;

const example = (name) => `apiVersion: apps/v1
kind: Deployment
metadata:
  name: ${name}
spec:
  replicas: 2
  selector:
    matchLabels: {app: ${name}}
  template:
    metadata:
      labels: {app: ${name}}
    spec:
      containers:
        - name: web
          image: nginx
          ports:
            - containerPort: 80
`;

const defines = ({ kind, spec }, object) =>
  kind === 'CustomResourceDefinition' &&
  spec?.names?.kind === object.kind &&
  object.apiVersion.startsWith(`${spec.group}/`);

/** Whether a refusal says that the object `other` does not exist. */
function misses({ code, message }, { kind, metadata: { name } }) {
  const aboutKind = message.toLowerCase().includes(kind.toLowerCase());
  return (
    [403, 404].includes(code) && /(not|was) found/.test(message) && aboutKind && message.split(/[\s"]/).includes(name)
  );
}

/** `attempts` gives a new definition time to be served. */
async function findKind(object, attempts) {
  if (!/^([\w.-]+\/)?\w+$/.test(object.apiVersion)) throw new Error(`${object.apiVersion} is no apiVersion.`);
  for (let attempt = 0; !kindOf(object); attempt++) {
    if (attempt === attempts) throw new Error(`The cluster has no kind ${object.kind} in ${object.apiVersion}.`);
    if (attempt) await pause(250);
    await discover();
  }
  return kindOf(object);
}

/** Returns the kind and the metadata; nothing for a dry run that needs one of the `earlier` objects of the text. */
async function create(object, { earlier, namespace, dryRun }) {
  const identity = ({ apiVersion, kind, metadata }) =>
    `${apiVersion} ${kind} ${metadata.namespace || namespace} ${metadata.name}`;
  if (object.metadata.name && earlier.some((other) => identity(other) === identity(object))) {
    throw new Error(`The text has ${object.kind} ${object.metadata.name} more than once.`);
  }
  const defined = !kindOf(object) && earlier.some((other) => defines(other, object));
  if (defined && dryRun) return undefined;
  const kind = await findKind(object, defined ? DEFINITION_ATTEMPTS : 1);
  const path = kind.path({ namespace: object.metadata.namespace || namespace }, '', object.apiVersion);
  try {
    return { kind, ...(await post(path, object, { dryRun })).metadata };
  } catch (error) {
    if (dryRun && earlier.some((other) => misses(error, other))) return undefined;
    throw error;
  }
}

function reportCheck(unchecked) {
  if (!unchecked) return toast('The server accepts this. Nothing was changed.');
  const rest = `${counted(unchecked, 'object')} cannot be checked until the earlier ones exist`;
  toast(`${rest}. The server accepts the others. Nothing was changed.`, 'warn');
}

export default function Create() {
  const namespaces = useCell(scope);
  const [fallback = 'default'] = namespaces;
  const allowed = mayCreate(useRights(namespaces));
  const source = useMemo(() => ({ text: example(`hello-${Math.random().toString(36).slice(2, 6)}`) }), []);
  // After a refusal, the next attempt skips the objects that were created before it.
  const created = useRef([]).current;
  async function write({ text, dryRun }) {
    const items = await readYaml(text);
    if (!items.length) throw new Error('The text holds no object.');
    const skipped = Map.groupBy(created, ({ key }) => key);
    const earlier = [];
    let unchecked = 0;
    for (const item of items) {
      const key = toJson([item.object, item.object.metadata.namespace || fallback]);
      if (skipped.get(key)?.pop()) continue;
      const result = await create(item.object, { earlier, namespace: fallback, dryRun }).catch((error) => {
        throw Object.assign(error, { item });
      });
      earlier.push(item.object);
      if (!result) unchecked++;
      if (dryRun) continue;
      const { kind, namespace = '', name } = result;
      toast(`Created ${kind.name} ${name}`);
      created.push({ key, link: pageLink(kind.id, { open: `${kind.id}/${namespace}/${name}` }) });
    }
    return dryRun ? reportCheck(unchecked) : { text };
  }
  return html`
    <${Heading} title="Create" note="Objects without a namespace go to ${fallback}. Separate several with ---." />
    <${Editor} source=${source} verb="Create" write=${allowed && write} onDone=${() => go(created.at(-1).link)}
      hint=${!allowed && 'You may not create objects here.'} />`;
}
