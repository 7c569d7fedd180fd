// Lists that a watch keeps current. Components that show the same list share one watch.

import { controllerOf, fieldIs, fromJson } from '../lib/objects.js';
import { batched, Cell, pause, refresh, useAsync, useCell } from '../lib/state.js';
import { useLayoutEffect, useMemo, useState } from '../vendor/preact.js';
import { ApiError, request, stream } from './client.js';
import { rightsIn } from './rights.js';
import { scope } from './scope.js';

const TABLE = 'application/json;as=Table;g=meta.k8s.io;v=v1';
const FIRST_PAGE = 200;
const PAGE = 2000;
const LINGER_MS = 15_000;
const RETRY_MS_MAX = 8000;
// The server sends a bookmark about once a minute.
const SILENCE_MS = 90_000;
const collections = new Map();

/** True while some list has lost its connection and may be out of date. */
export const offline = new Cell(false);

function updateOffline() {
  const lost = [...collections.values()].some(({ value, listeners }) => listeners.size && value.error?.temporary);
  if (lost !== offline.value) offline.set(lost);
}

class Collection extends Cell {
  items = new Map();
  control = new AbortController();
  // A longer list is sorted and drawn less often.
  publishSoon = batched(
    () => this.publish(this.state),
    () => 50 + this.items.size / 20,
  );

  constructor(key, kind, namespace, { table, labels, fields }) {
    super({ items: [], loading: true });
    Object.assign(this, { key, kind, namespace, table, path: kind.path({ namespace }) });
    this.query = { labelSelector: labels, fieldSelector: fields };
    this.name = fields?.match(/^metadata\.name=(.*)/)?.[1];
    this.run();
  }

  /** The watch outlives its last subscriber for a while, so that going back to a page is instant. */
  subscribe(listener) {
    const unsubscribe = super.subscribe(listener);
    clearTimeout(this.linger);
    return () => {
      unsubscribe();
      updateOffline();
      if (this.listeners.size) return;
      this.linger = setTimeout(() => {
        this.control.abort();
        collections.delete(this.key);
      }, LINGER_MS);
    };
  }

  publish(state) {
    this.state = state;
    this.set({ items: [...this.items.values()], columns: this.columns, ...state });
    updateOffline();
  }

  async run() {
    for (let failures = 0; !this.control.signal.aborted; failures++) {
      const began = Date.now();
      try {
        const may = await rightsIn([this.namespace]);
        if (!may('list', this.kind, { name: this.name })) throw this.forbidden();
        const frozen = !may('watch', this.kind, { name: this.name });
        await this.list();
        this.publish({ frozen });
        if (frozen) return;
        await this.watch();
      } catch (error) {
        if (!error.temporary) this.items.clear();
        this.publish({ error });
        if (!error.temporary) await refresh.next();
      }
      if (Date.now() - began > RETRY_MS_MAX) failures = 0;
      await pause(Math.min(250 * 2 ** failures, RETRY_MS_MAX));
    }
  }

  forbidden() {
    const where = this.namespace ? `in the namespace ${this.namespace}` : 'across the cluster';
    return new ApiError({ code: 403, message: `You may not list ${this.kind.title} ${where}.` });
  }

  /** The first list appears page by page. A later one replaces the old items when it is complete. */
  async list() {
    const items = this.items.size ? new Map() : this.items;
    let next;
    do {
      const query = { ...this.query, limit: next ? PAGE : FIRST_PAGE, continue: next };
      const page = await request(this.path, { query, accept: this.table && TABLE, signal: this.control.signal });
      for (const item of this.itemsOf(page.rows ?? page.items ?? [])) items.set(item.metadata.uid, item);
      this.columns = page.columnDefinitions;
      this.version = page.metadata.resourceVersion;
      next = page.metadata.continue;
      if (next) this.publish({ loading: true });
    } while (next);
    this.items = items;
  }

  /** Returns when a new list is needed. A watch that merely timed out is resumed. */
  async watch() {
    const { signal } = this.control;
    const options = { signal, protocol: this.table && 'table.kubeling.dev', silenceMs: SILENCE_MS };
    while (this.version && !signal.aborted) {
      const query = { ...this.query, watch: true, allowWatchBookmarks: true, resourceVersion: this.version };
      const orderly = await stream(this.path, { query, ...options }, (data) => this.apply(fromJson(data)));
      if (!orderly) throw new ApiError({ code: 0, message: 'The connection to the server was lost.' });
      await pause(250);
    }
  }

  apply({ type, object }) {
    this.version = object.metadata?.resourceVersion; // an ERROR has none
    if (type === 'ERROR' || type === 'BOOKMARK') return;
    for (const item of this.itemsOf(this.table ? object.rows : [object])) {
      if (type === 'DELETED') this.items.delete(item.metadata.uid);
      else this.items.set(item.metadata.uid, item);
    }
    this.publishSoon();
  }

  /** Drops what no view shows, which is most of a row's size. */
  itemsOf(sent) {
    return sent.map((item) => {
      const { managedFields, ...metadata } = (this.table ? item.object : item).metadata;
      if (!this.table) return { apiVersion: this.kind.apiVersion, kind: this.kind.name, ...item, metadata };
      const { uid, namespace, name, labels, creationTimestamp } = metadata;
      const kept = { uid, namespace, name, labels, creationTimestamp };
      return { cells: item.cells, received: Date.now(), metadata: kept, owner: controllerOf({ metadata }) };
    });
  }
}

function collection(kind, namespace, options) {
  const key = JSON.stringify([kind.id, namespace, options.table, options.labels, options.fields]);
  if (!collections.has(key)) collections.set(key, new Collection(key, kind, namespace, options));
  return collections.get(key);
}

/**
 * Returns `{items, columns, loading, error, frozen}`, by default for the chosen namespaces. Without a kind it is empty.
 * With `table`, the items are rows with the server's printer columns. `labels` and `fields` are selectors.
 */
export function useList(kind, options = {}) {
  const chosen = useCell(scope);
  const { namespaces = chosen } = options;
  const places = kind?.namespaced && namespaces.length ? namespaces : [''];
  const sources = kind ? places.map((namespace) => collection(kind, namespace, options)) : [];
  const key = sources.map((source) => source.key).join();
  const [change, setChange] = useState();
  useLayoutEffect(() => {
    const ends = sources.map((source) => source.subscribe(setChange));
    return () => ends.map((end) => end());
  }, [key]);
  return useMemo(() => {
    const first = (name) => sources.map(({ value }) => value[name]).find(Boolean);
    const items = [].concat(...sources.map(({ value }) => value.items));
    return {
      items,
      columns: first('columns'),
      loading: first('loading'),
      error: first('error'),
      frozen: first('frozen'),
    };
  }, [key, change]);
}

/** One live object as `{value, loading, error}`. A user who may only `get` it sees its changes later. */
export function useObject(kind, { namespace, name }) {
  const fields = fieldIs('metadata.name', name);
  const list = useList(kind, { namespaces: [namespace], fields });
  const unlisted = list.error?.code === 403;
  const read = async () => (unlisted ? request(kind.path({ namespace, name })) : undefined);
  const polled = useAsync(read, [unlisted, useCell(refresh)]);
  return unlisted ? polled : { ...list, value: list.items[0] };
}
