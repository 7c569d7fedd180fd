// Requests and WebSockets to the API server, with the user's token.
// Every stream is a WebSocket: all tabs of a browser share six HTTP/1.1 connections to a host.

import { fromJson, toBase64, toJson } from '../lib/objects.js';
import { Cell, pause } from '../lib/state.js';

const BASE = new URL('../..', import.meta.url).href.slice(0, -1);
const RETRY_MS = 1000;
// The refusal of a patch whose result has a wrong type quotes that whole result.
const PATCHED_OBJECT = /^.*?patch: Invalid value: "[^"\\]*(?:\\.[^"\\]*)*": /;

export const token = new Cell(sessionStorage.getItem('kubeling.token') ?? '');
token.subscribe((value) => sessionStorage.setItem('kubeling.token', value));

/** The path of the latest 401, and the latest Warning header of a write. */
export const rejection = new Cell();
export const warning = new Cell();

export class ApiError extends Error {
  /** `code` is the HTTP status, or 0 without an answer. */
  constructor({ code, message, details }) {
    super(message?.replace(PATCHED_OBJECT, ''));
    this.code = code;
    this.causes = details?.causes;
  }

  get temporary() {
    return [0, 410, 429].includes(this.code) || this.code >= 500;
  }
}

export function url(path, query = {}) {
  const address = new URL(BASE + path);
  for (const [name, values] of Object.entries(query)) {
    for (const value of [values].flat()) if (value) address.searchParams.append(name, value);
  }
  return address;
}

export const authorization = () => (token.value ? { Authorization: `Bearer ${token.value}` } : {});

function unreachable(error) {
  throw error instanceof TypeError ? new ApiError({ code: 0, message: 'The server does not answer.' }) : error;
}

/** Returns the response if its status is below 400, and throws an ApiError otherwise. */
export async function send(path, { query, accept = '*/*', type, ...options } = {}) {
  const headers = { ...authorization(), Accept: accept, ...(type && { 'Content-Type': type }) };
  const response = await fetch(url(path, query), { headers, cache: 'no-store', ...options }).catch(unreachable);
  if (options.method && response.headers.has('Warning')) {
    warning.set(response.headers.get('Warning').replaceAll(/299 - |\\(?=")/g, ''));
  }
  if (response.status < 400) return response;
  const isJson = response.headers.get('Content-Type')?.startsWith('application/json');
  const status = isJson ? await response.json() : { message: await response.text() };
  throw new ApiError({ ...status, message: status.message || statusLine(response), code: response.status });
}

/** HTTP/2 has no reason phrase. */
export const statusLine = ({ status, statusText }) => `${status} ${statusText || (status === 200 ? 'OK' : '')}`.trim();

/** Returns the JSON of the response. A `body` that is no string is sent as JSON. */
export async function request(path, { query, body, ...options } = {}) {
  const content = body && { type: 'application/json', body: typeof body === 'string' ? body : toJson(body) };
  try {
    const response = await send(path, { query: { pretty: 'false', ...query }, ...content, ...options });
    return fromJson(await response.text().catch(unreachable));
  } catch (error) {
    if (error.code === 401) rejection.set(path);
    throw error;
  }
}

/** Repeats `work`, which must change nothing, while the server is unavailable. */
export async function patiently(work, signal) {
  for (;;) {
    try {
      return await work();
    } catch (error) {
      if (!error.temporary || signal?.aborted) throw error;
    }
    await pause(RETRY_MS);
  }
}

const WRITE = { fieldManager: 'kubeling-dashboard', fieldValidation: 'Strict' };

export const post = (path, body, query) => request(path, { method: 'POST', body, query: { ...WRITE, ...query } });

export const patch = (path, body, { type = 'merge', ...query } = {}) =>
  request(path, { method: 'PATCH', body, type: `application/${type}-patch+json`, query: { ...WRITE, ...query } });

export function socket(path, query, protocol) {
  const encoded = toBase64(token.value).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
  const protocols = encoded ? [protocol, `base64url.bearer.authorization.k8s.io.${encoded}`] : [protocol];
  const opened = new WebSocket(url(path, query).href.replace(/^http/, 'ws'), protocols);
  opened.binaryType = 'arraybuffer';
  return opened;
}

/** Passes each message to `receive`. Resolves at the end: true if the server closed the stream in order. */
export function stream(path, { query, protocol = 'json.kubeling.dev', signal, silenceMs }, receive) {
  return new Promise((resolve) => {
    if (signal.aborted) return resolve(true);
    const opened = socket(path, query, protocol);
    const closeIfAborted = () => signal.aborted && opened.readyState === WebSocket.OPEN && opened.close();
    signal.addEventListener('abort', closeIfAborted);
    opened.onopen = closeIfAborted;
    function giveUp() {
      opened.close();
      resolve(false);
    }
    let watchdog = silenceMs && setTimeout(giveUp, silenceMs);
    opened.onmessage = ({ data }) => {
      clearTimeout(watchdog);
      watchdog = silenceMs && setTimeout(giveUp, silenceMs);
      if (!signal.aborted) receive(data);
    };
    opened.onclose = ({ code }) => {
      clearTimeout(watchdog);
      signal.removeEventListener('abort', closeIfAborted);
      resolve(code === 1000 || signal.aborted);
    };
  });
}
