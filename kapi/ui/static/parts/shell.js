// The frame around every page: side bar, top bar, the open object, and the global keys.

import { token } from '../api/client.js';
import { discover, useKind } from '../api/kinds.js';
import { offline } from '../api/live.js';
import { mayCreate, useRights } from '../api/rights.js';
import { scope } from '../api/scope.js';
import { signOut, user } from '../api/session.js';
import { useKeys } from '../lib/keys.js';
import { go, pageLink, route } from '../lib/router.js';
import { Cell, refresh, remember, useCell } from '../lib/state.js';
import { List } from '../pages/list.js';
import { html, useEffect, useState } from '../vendor/preact.js';
import { Boundary, Button, Facts, lazy, Status, Unknown } from './basics.js';
import { Menu, PAGES } from './menu.js';
import { Overlays, openDialog } from './overlays.js';
import { Namespaces, Palette } from './pickers.js';

const Detail = lazy(() => import('../detail/detail.js'));
const KEYS = [
  [': Ctrl+K', 'Go to a page, a resource or an object'],
  ['/', 'Filter'],
  ['n', 'Choose namespaces'],
  ['j k', 'Next and previous row'],
  ['Enter x', 'Open or select the row'],
  ['o w l s y e h', 'Summary, why, logs, shell, YAML, events, history'],
  ['S R U C D', 'Scale, restart, roll back, cordon, delete'],
  ['Ctrl+S', 'Save in the editor'],
  ['Esc', 'Close'],
  ['Shift+Esc', 'Leave the terminal'],
  ['c', 'Create from YAML'],
  ['t', 'Dark or light'],
];

const theme = new Cell();
theme.subscribe((name) => document.documentElement.style.setProperty('color-scheme', name));
remember('theme', theme);

function switchTheme() {
  const dark = theme.value ? theme.value === 'dark' : matchMedia('(prefers-color-scheme: dark)').matches;
  theme.set(dark ? 'light' : 'dark');
}

function showKeys() {
  const rows = KEYS.map(([keys, meaning]) => [keys.split(' ').map((key) => html`<kbd>${key}</kbd>`), meaning]);
  openDialog('Keys', html`<${Facts} of=${rows} />`);
}

const showPalette = () => openDialog('Go to', html`<${Palette} />`);
const showNamespaces = () => openDialog('Namespaces', html`<${Namespaces} />`);
const create = () => go(pageLink('create'));
const focusFilter = () => [...document.querySelectorAll('[type=search]')].at(-1)?.focus();

function TopBar({ toggleMenu }) {
  const lost = useCell(offline);
  const creates = mayCreate(useRights(useCell(scope)));
  useKeys({ c: creates && create });
  return html`
    <header class="top">
      <${Button} class="quiet narrow-only" icon="Menu" label="Menu" onClick=${toggleMenu} />
      <${Button} class="scope" icon="Layers" title="Choose namespaces (n)" onClick=${showNamespaces}>
        <span class="clip">${useCell(scope).join(', ') || 'All namespaces'}</span>
      <//>
      <${Button} class="jump" icon="Search" label="Go to… Ctrl K" onClick=${showPalette}>
        <span class="wide-only">Go to… </span><kbd class="wide-only">Ctrl K</kbd>
      <//>
      <span class="grow" role="status">${lost && html`<${Status} tone="bad" text="Reconnecting" />`}</span>
      ${creates && html`<${Button} class="quiet" icon="Plus" label="Create from YAML" onClick=${create} />`}
      <${Button} class="quiet" icon="SunMoon" label="Dark or light" onClick=${switchTheme} />
      <${Button} class="quiet wide-only" label="Keys" onClick=${showKeys}><kbd>?</kbd><//>
      <a class="muted clip wide-only" href="#/access">${user.value.username}</a>
      ${token.value && html`<${Button} class="quiet" icon="LogOut" label="Sign out" onClick=${signOut} />`}
    </header>`;
}

const NotFound = ({ lookup }) => html`<${Unknown} lookup=${lookup}>This cluster has no such page or resource.<//>`;

// The lists report an outage or an ended session, and the known resources stay until the next attempt.
const rediscover = () => discover().catch(console.warn);

export function Shell() {
  const { page, params } = useCell(route);
  const [menuOpen, setMenuOpen] = useState(false);
  const own = PAGES.find(({ id }) => id === page);
  const { kind, ...lookup } = useKind(own ? undefined : page);
  const { View = kind ? List : NotFound, title = 'Not found' } = kind ?? own ?? {};
  useEffect(() => refresh.subscribe(rediscover), []);
  useEffect(() => {
    document.title = `${params.open?.split('/').at(-1) ?? title} · Kubeling`;
  }, [title, params.open]);
  useKeys({
    ':': showPalette,
    'Mod+k': showPalette,
    '/': focusFilter,
    '?': showKeys,
    n: showNamespaces,
    t: switchTheme,
  });
  const onMenuClick = (event) => event.target.closest('a') && setMenuOpen(false);
  return html`
    <div class="shell">
      <${TopBar} toggleMenu=${() => setMenuOpen(!menuOpen)} />
      <${Menu} class="menu ${menuOpen ? 'open' : ''}" current=${page} onClick=${onMenuClick} />
      <main key=${page} tabindex="0"><${Boundary}><${View} kind=${kind} lookup=${lookup} params=${params} /><//></main>
      ${
        params.open &&
        html`
        <aside class="drawer" aria-label="Object">
          <${Detail} open=${params.open} tab=${params.tab} />
        </aside>`
      }
    </div>
    <${Overlays} />`;
}
