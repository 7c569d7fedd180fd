// The address holds the view: `#/pods?q=web&open=pods/default/web-1&tab=logs`.

import { Cell } from './state.js';

function parse() {
  const [, page, query] = location.hash.match(/^#\/([^?]*)\??(.*)/) ?? [];
  return { page: page || 'overview', params: Object.fromEntries(new URLSearchParams(query)) };
}

export const route = new Cell(parse());

/** The editors and dialogs that hold typed text that leaving would lose. */
export const unsaved = new Set();
export const confirmLoss = () => confirm('Discard your changes?');

addEventListener('hashchange', ({ oldURL }) => {
  if (/^#(token|code)=/.test(location.hash)) location.reload();
  else if (unsaved.size && !confirmLoss()) history.replaceState(null, '', oldURL);
  else route.set(parse());
});
addEventListener('beforeunload', (event) => unsaved.size && event.preventDefault());

export function pageLink(page, params = {}) {
  const query = String(new URLSearchParams(Object.entries(params).filter(([, value]) => value)));
  return `#/${page}${query && '?'}${query.replaceAll('%2F', '/')}`;
}

/** A link to the current page with some parameters changed. */
export const linkWith = (params) => pageLink(route.value.page, { ...route.value.params, ...params });

/** A link that opens an object beside the current page. */
export const objectLink = (kind, { namespace = '', name }, tab = '') =>
  linkWith({ open: `${kind.id}/${namespace}/${name}`, tab });

export const go = (link) => location.assign(link);

/** Changes parameters without a new entry in the browser's history. */
export function setParams(params) {
  history.replaceState(null, '', linkWith(params));
  route.set(parse());
}
