// Shared values that components subscribe to, and hooks for asynchronous work.

import { useEffect, useLayoutEffect, useRef, useState } from '../vendor/preact.js';

const REFRESH_MS = 30_000;

export class Cell {
  listeners = new Set();

  constructor(value) {
    this.value = value;
  }

  set(value) {
    this.value = value;
    for (const listener of this.listeners) listener(value);
  }

  /** Returns the function that ends the subscription. */
  subscribe(listener) {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  /** Resolves when the cell is set next. */
  next() {
    const { promise, resolve } = Promise.withResolvers();
    return promise.finally(this.subscribe(resolve));
  }
}

/** Keeps a cell's value in the browser between visits. */
export function remember(key, cell) {
  const kept = localStorage.getItem(`kubeling.${key}`);
  if (kept) cell.set(JSON.parse(kept));
  cell.subscribe((value) => localStorage.setItem(`kubeling.${key}`, JSON.stringify(value)));
  return cell;
}

export function useCell(cell) {
  const [, redraw] = useState();
  useLayoutEffect(() => cell.subscribe(() => redraw({})), [cell]);
  return cell.value;
}

/**
 * Runs `work(signal, publish)` whenever `inputs` change, and returns `{value, error, loading}`.
 * Work that goes on, such as a stream, calls `publish`. The last value stays until the next one arrives.
 */
export function useAsync(work, inputs) {
  const [state, setState] = useState({ loading: true });
  useLayoutEffect(() => {
    const control = new AbortController();
    const settle = (next) => control.signal.aborted || setState(next);
    const publish = (value) => settle({ value });
    setState((before) => (before.loading ? before : { value: before.value, loading: true }));
    work(control.signal, publish).then(publish, (error) => settle({ error }));
    return () => control.abort();
  }, inputs);
  return state;
}

/** Follows `value`, but changes at most once a second. */
export function useThrottled(value) {
  const [shown, setShown] = useState(value);
  const changed = useRef(0);
  useEffect(() => {
    const show = () => {
      changed.current = Date.now();
      setShown(value);
    };
    // A timer takes its delay modulo 2^32, which can make a negative one weeks long.
    const timer = setTimeout(show, Math.max(0, changed.current + 1000 - Date.now()));
    return () => clearTimeout(timer);
  }, [value]);
  return shown;
}

/** Calls `action` once for all calls within `delay()` milliseconds. */
export function batched(action, delay = () => 100) {
  let timer;
  return () => {
    if (timer) return;
    timer = setTimeout(() => {
      timer = undefined;
      action();
    }, delay());
  };
}

export const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

export const visible = new Cell(!document.hidden);
document.addEventListener('visibilitychange', () => visible.set(!document.hidden));

export const clock = new Cell(Date.now());

/** Changes when the answers that no watch keeps current are due again: resources, rights and refusals. */
export const refresh = new Cell(Date.now());

setInterval(() => {
  if (!visible.value) return;
  clock.set(Date.now());
  if (clock.value - refresh.value >= REFRESH_MS) refresh.set(clock.value);
}, 1000);
