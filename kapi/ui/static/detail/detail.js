// One object, beside the page: its actions and its tabs.

import { ROUTES, useHealth } from '../api/health.js';
import { kindById, useKind } from '../api/kinds.js';
import { useObject } from '../api/live.js';
import { useRights } from '../api/rights.js';
import { VERDICTS } from '../lib/health.js';
import { useKeys } from '../lib/keys.js';
import { fieldIs, podsOf } from '../lib/objects.js';
import { go, linkWith } from '../lib/router.js';
import Actions from '../parts/actions.js';
import { Boundary, Button, lazy, Note, Pending, Status, Unknown } from '../parts/basics.js';
import { Events } from '../parts/events.js';
import { html, useLayoutEffect, useRef } from '../vendor/preact.js';
import { History, Why } from './causes.js';

function OwnEvents({ kind, target: { namespace, name } }) {
  const fields = `involvedObject.kind=${kind.name},${fieldIs('involvedObject.name', name)}`;
  return html`<${Events} selection=${{ namespaces: [namespace], fields }} limit=${200} empty="No recent events." />`;
}

const exists = (object) => Boolean(object);
const explained =
  (route) =>
  (_, may, { kind, target }) =>
    may('get', kind, target) && may('get', `/kubeling/${route}${kind.path(target)}`);

function onPods(sub, ...verbs) {
  return (object, may) => {
    if (!object || object.kind === 'Node' || !podsOf(object)) return false;
    const pods = kindById('pods');
    const name = object.kind === 'Pod' ? object.metadata.name : undefined;
    return (name || may('list', pods)) && verbs.every((verb) => may(verb, pods, { sub, name }));
  };
}

const TABS = [
  { title: 'Summary', key: 'o', View: lazy(() => import('./summary.js')), when: exists },
  { title: 'Why', key: 'w', View: Why, when: explained('why') },
  { title: 'Logs', key: 'l', View: lazy(() => import('./logs.js')), when: onPods('log', 'get') },
  { title: 'Terminal', key: 's', View: lazy(() => import('./terminal.js')), when: onPods('exec', 'get', 'create') },
  { title: 'YAML', key: 'y', View: lazy(() => import('./yaml.js')), when: exists },
  { title: 'Events', key: 'e', View: OwnEvents, when: (_, may) => may('list', kindById('events')) },
  { title: 'History', key: 'h', View: History, when: explained('history') },
].map((tab) => ({ id: tab.title.toLowerCase(), ...tab }));

function Tabs({ tab, ...props }) {
  const tabs = TABS.filter(({ when }) => when(props.object, props.may, props));
  const current = tabs.find(({ id }) => id === tab) ?? tabs[0];
  useKeys(Object.fromEntries(tabs.map(({ key, id }) => [key, () => go(linkWith({ tab: id }))])));
  if (!current) return null;
  return html`
    <nav class="tabs" aria-label="Views of the object">
      ${tabs.map(
        ({ id, title, key }) => html`
        <a key=${id} href=${linkWith({ tab: id })} title="Key: ${key}" aria-current=${id === current.id}>${title}</a>`,
      )}
    </nav>
    <div class="tab" key=${current.id} tabindex="0"><${Boundary}><${current.View} ...${props} /><//></div>`;
}

function ObjectView({ kind, target, tab }) {
  const live = useObject(kind, target);
  const may = useRights([target.namespace]);
  const judged = kind.id in VERDICTS || ROUTES.includes(kind.id);
  const own = { namespaces: [target.namespace].filter(Boolean), fields: fieldIs('metadata.name', target.name) };
  const health = useHealth(judged && kind.id, own).items[0]?.health;
  // A deleted object stays on screen with its logs and any unsaved edit.
  const last = useRef();
  last.current = live.value ?? last.current;
  const object = last.current;
  const first = useRef();
  first.current ??= object?.metadata.uid;
  const replaced = live.value && live.value.metadata.uid !== first.current;
  const settled = !live.loading && !live.error;
  return html`
    <div class="drawer-head">
      <div class="grow">
        <p class="muted">${kind.name}${target.namespace && ` in ${target.namespace}`}</p>
        <div class="line">
          <h2 title=${target.name}>${target.name}</h2>
          ${health && html`<${Status} ...${health} />`}
        </div>
      </div>
      <div class="line">${live.value && html`<${Actions} kind=${kind} targets=${[object]} />`}</div>
    </div>
    ${settled && !live.value && html`<${Note}>This ${kind.name} ${object ? 'was deleted' : 'does not exist'}.<//>`}
    ${replaced && html`<${Note}>The ${kind.name} that you opened was deleted. This is a new one with its name.<//>`}
    ${
      object || settled
        ? html`<${Tabs} tab=${tab} kind=${kind} target=${target} object=${object} may=${may} health=${health}
          version=${live.value?.metadata.resourceVersion} />`
        : html`<${Pending} of=${live} />`
    }`;
}

const close = () => go(linkWith({ open: '', tab: '' }));

/** `open` is `resource/namespace/name`. */
export default function Detail({ open, tab }) {
  const [id, namespace, name] = open.split('/');
  const { kind, ...lookup } = useKind(id);
  const element = useRef();
  useKeys({ Escape: close });
  useLayoutEffect(() => {
    const opener = document.activeElement;
    element.current.focus();
    return () => document.activeElement.closest('main') ?? opener.focus();
  }, []);
  const target = { namespace: kind?.namespaced ? namespace : '', name };
  return html`
    <div class="detail" ref=${element} tabindex="-1">
      <${Button} class="quiet close" icon="X" label="Close" onClick=${close} />
      <${Boundary} key=${open}>
        ${
          kind && name
            ? html`<${ObjectView} kind=${kind} target=${target} tab=${tab} />`
            : html`<${Unknown} lookup=${lookup}>This address names no object.<//>`
        }
      <//>
    </div>`;
}
