// Choosing by typing: the "Go to" palette and the namespaces.

import { discover, kindById, listable } from '../api/kinds.js';
import { useList } from '../api/live.js';
import { useRights } from '../api/rights.js';
import { scope } from '../api/scope.js';
import { matcher } from '../lib/format.js';
import { go, objectLink, pageLink } from '../lib/router.js';
import { useAsync, useCell } from '../lib/state.js';
import { html, useEffect, useState } from '../vendor/preact.js';
import { Icon, Problem } from './basics.js';
import { pagesFor } from './menu.js';
import { closeDialog } from './overlays.js';

const OPTIONS_MAX = 50;
const SEARCHED = ['deployments.apps', 'statefulsets.apps', 'services', 'nodes', 'pods'];

/** An option is `{title, note, aliases, checked, choose, toggle}`. Exact matches come first. */
function Picker({ label, text, setText, options }) {
  const [cursor, setCursor] = useState(0);
  const matches = matcher(text);
  const exact = ({ title, aliases }) => title.toLowerCase() === text || Boolean(aliases?.includes(text));
  const shown = options
    .filter((option) => exact(option) || matches(option.title))
    .sort((a, b) => exact(b) - exact(a))
    .slice(0, OPTIONS_MAX);
  useEffect(() => {
    document.querySelector(`#option-${cursor}`)?.scrollIntoView({ block: 'nearest' });
  }, [cursor]);
  function pick(option, event) {
    if (option.toggle && (event.shiftKey || event.target.closest('.box'))) return option.toggle();
    closeDialog();
    option.choose();
  }
  function onKeyDown(event) {
    const step = { ArrowDown: 1, ArrowUp: -1, Enter: 0 }[event.key];
    if (step === undefined || !shown[cursor]) return;
    event.preventDefault();
    if (step) setCursor((cursor + step + shown.length) % shown.length);
    else pick(shown[cursor], event);
  }
  function onInput(event) {
    setText(event.target.value.trim().toLowerCase());
    setCursor(0);
  }
  return html`
    <input role="combobox" aria-label=${label} placeholder=${label} aria-expanded="true" aria-controls="options"
      aria-activedescendant=${shown[cursor] && `option-${cursor}`} onInput=${onInput} onKeyDown=${onKeyDown} />
    <ul id="options" class="options" role="listbox" aria-label="Matches">
      ${shown.map(
        (option, i) => html`
        <li id="option-${i}" role="option" aria-selected=${i === cursor} aria-checked=${option.checked}
          onClick=${(event) => pick(option, event)}>
          ${option.toggle && html`<span class="box">${option.checked && html`<${Icon} name="Check" />`}</span>`}
          <span class="clip grow">${option.title}</span><span class="muted clip">${option.note}</span>
        </li>`,
      )}
    </ul>`;
}

export function Palette() {
  const [text, setText] = useState('');
  const may = useRights(useCell(scope));
  const { error } = useAsync(discover, []);
  const pages = [...pagesFor(may), ...listable().filter((kind) => may('list', kind))].map((page) => ({
    title: page.title,
    note: page.apiVersion,
    aliases: page.shortNames,
    choose: () => go(pageLink(page.id)),
  }));
  const objects = SEARCHED.map(kindById).flatMap((kind) =>
    useList(text.length > 1 ? kind : undefined, { table: true }).items.map(({ metadata }) => ({
      title: metadata.name,
      note: [kind.name, metadata.namespace].filter(Boolean).join(' in '),
      choose: () => go(objectLink(kind, metadata)),
    })),
  );
  return html`
    <${Picker} label="Page, resource or object" text=${text} setText=${setText} options=${[...pages, ...objects]} />
    <${Problem} error=${error} />`;
}

export function Namespaces() {
  const [text, setText] = useState('');
  const chosen = useCell(scope);
  const { items, error } = useList(kindById('namespaces'));
  const may = useRights([]);
  const everywhere = listable().some((kind) => kind.namespaced && may('list', kind));
  const change = (names) => (names.length || everywhere) && scope.set(names);
  const typed = error && /^[a-z0-9-]+$/.test(text) ? [text] : [];
  const options = [...new Set([...items.map(({ metadata }) => metadata.name), ...chosen, ...typed])].map((name) => ({
    title: name,
    checked: chosen.includes(name),
    choose: () => scope.set([name]),
    toggle: () => change(chosen.includes(name) ? chosen.filter((other) => other !== name) : [...chosen, name]),
  }));
  const all = everywhere ? [{ title: 'All namespaces', choose: () => scope.set([]) }] : [];
  return html`
    <${Picker} label="Namespace" text=${text} setText=${setText}
      options=${text ? [...options, ...all] : [...all, ...options]} />
    <p class="muted">
      ${error && `${error.message} Type a name. `}To see several, tick their boxes or press Shift+Enter.
    </p>`;
}
