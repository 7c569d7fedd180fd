// The pages, and the side bar that lists those which the user may see.

import { kindById, kinds, listable } from '../api/kinds.js';
import { mayCreate, useRights } from '../api/rights.js';
import { scope } from '../api/scope.js';
import { pageLink } from '../lib/router.js';
import { useCell } from '../lib/state.js';
import { html } from '../vendor/preact.js';
import { Icon, lazy } from './basics.js';

const page = (id, title, icon, needs) => ({ id, title, icon, needs, View: lazy(() => import(`../pages/${id}.js`)) });

export const PAGES = [
  page('overview', 'Overview', 'LayoutDashboard'),
  page('topology', 'Topology', 'Network', (may) => may('list', kindById('pods'))),
  page('timeline', 'Timeline', 'Clock', (may) => may('get', '/kubeling/timeline')),
  page('logs', 'Log search', 'ScrollText', (may) => may('get', '/loki/api/v1/query_range')),
  page('helm', 'Helm releases', 'Package', (may) => ['list', 'get'].every((verb) => may(verb, kindById('secrets')))),
  page('store', 'Store', 'Database', (may) => may('get', '/debug/store/watch')),
  page('access', 'Access', 'ShieldCheck'),
  page('resources', 'All resources', 'Box'),
  page('create', 'Create', undefined, mayCreate),
];

const SECTIONS = [
  ['Workloads', 'Layers', 'pods deployments.apps statefulsets.apps daemonsets.apps jobs.batch cronjobs.batch'],
  ['Cluster', 'Server', 'nodes namespaces events'],
  ['Network', 'Globe', 'services ingresses.networking.k8s.io networkpolicies.networking.k8s.io'],
  ['Config', 'FileCog', 'configmaps secrets serviceaccounts'],
  ['Storage', 'HardDrive', 'persistentvolumeclaims persistentvolumes storageclasses.storage.k8s.io'],
];

export const pagesFor = (may) => PAGES.filter(({ needs }) => !needs || needs(may));
export const offers = (id, may) => pagesFor(may).some((page) => page.id === id);

export function Menu({ current, ...rest }) {
  useCell(kinds);
  const may = useRights(useCell(scope));
  const link = ({ id, title, icon }) => html`
    <a key=${id} href=${pageLink(id)} aria-current=${id === current ? 'page' : undefined}>
      ${icon && html`<${Icon} name=${icon} />`}${title}
    </a>`;
  function section(title, icon, members) {
    const allowed = members.filter((kind) => may('list', kind));
    if (!allowed.length) return null;
    return html`<details open><summary><${Icon} name=${icon} />${title}</summary>${allowed.map(link)}</details>`;
  }
  const custom = listable().filter(({ group }) => group.includes('.') && !group.endsWith('.k8s.io'));
  return html`
    <nav aria-label="Pages" ...${rest}>
      <a class="brand" href="#/"><img src="logo.svg" alt="" width="26" height="26" />Kubeling</a>
      ${pagesFor(may)
        .filter(({ icon }) => icon)
        .map(link)}
      ${SECTIONS.map(([title, icon, ids]) => section(title, icon, ids.split(' ').map(kindById)))}
      ${section('Custom resources', 'Braces', custom)}
      <a href="../swagger-ui/"><${Icon} name="BookOpen" />API reference</a>
    </nav>`;
}
