// The list of any resource.

import { useList } from '../api/live.js';
import { useRights } from '../api/rights.js';
import { scope } from '../api/scope.js';
import { USAGE_PODS_MAX, useUsage } from '../api/usage.js';
import { matcher } from '../lib/format.js';
import { pairs } from '../lib/objects.js';
import { setParams } from '../lib/router.js';
import { useCell } from '../lib/state.js';
import { Empty, Filter, Heading, lazy, Note, Pending, Problem, Toggle } from '../parts/basics.js';
import { columnsOf, mayOpenNodes, sorter } from '../parts/columns.js';
import { Table } from '../parts/table.js';
import { html, useMemo, useState } from '../vendor/preact.js';

const Actions = lazy(() => import('../parts/actions.js'));

function textOf(row) {
  row.text ??= [row.metadata.namespace, ...row.cells, ...pairs(row.metadata.labels)].join(' ');
  return row.text;
}

export function List({ kind, params: { q, wide, sort: chosenSort, open } }) {
  const namespaces = useCell(scope);
  const list = useList(kind, { table: true });
  const [selected, setSelected] = useState(new Set());
  const usage = useUsage(!list.loading && list.items.length <= USAGE_PODS_MAX && kind.id, { namespaces }).value;
  const namespace = kind.namespaced && namespaces.length !== 1;
  const nodes = mayOpenNodes(useRights([]));
  const columns = useMemo(
    () => columnsOf(kind, list.columns, { wide, namespace, usage, nodes }),
    [list.columns, wide, namespace, usage, nodes],
  );
  const sort = chosenSort ?? columns[0]?.name ?? '';
  const sorted = useMemo(() => {
    const column = columns.find(({ name }) => name === sort.replace(/^-/, ''));
    return sorter(column ?? columns[0], sort.startsWith('-'));
  }, [columns, sort]);
  const rows = useMemo(() => {
    const matches = matcher(q);
    return sorted(q ? list.items.filter((row) => matches(textOf(row))) : list.items);
  }, [list, q, sorted]);

  // Rows that the filter hides are never acted on.
  const targets = selected.size ? rows.filter((row) => selected.has(row.metadata.uid)) : [];
  const total = `${list.items.length.toLocaleString('en')}${list.loading ? '…' : ''}`;
  const isOpen = ({ metadata }) => open === `${kind.id}/${metadata.namespace ?? ''}/${metadata.name}`;
  const where = kind.namespaced && namespaces.length ? ` in ${namespaces.join(', ')}` : '';
  const nothing = q ? `No ${kind.title}${where} match the filter.` : `No ${kind.title}${where}.`;
  return html`
    <${Heading} title=${kind.title} note=${q ? `${rows.length.toLocaleString('en')} of ${total}` : total}>
      ${
        targets.length > 0 &&
        !open &&
        html`
        <span class="muted">${targets.length} selected</span><${Actions} kind=${kind} targets=${targets} />`
      }
      <${Filter} label="Filter by name, state or label" />
      <${Toggle} on=${wide} set=${(on) => setParams({ wide: on })}>Wide<//>
    <//>
    <${Problem} error=${list.error} />
    ${list.frozen && html`<${Note}>You may not watch ${kind.title}. Reload the page to see changes.<//>`}
    <${Table} label=${kind.title} columns=${columns} rows=${rows} isOpen=${isOpen} selected=${selected}
      setSelected=${setSelected} sort=${sort} setSort=${(name) => setParams({ sort: name })}>
      ${!list.error && (list.loading ? html`<${Pending} of=${list} />` : html`<${Empty}>${nothing}<//>`)}
    <//>`;
}
