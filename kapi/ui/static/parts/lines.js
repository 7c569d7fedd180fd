// Log lines: one colour per source, matches marked, and the end kept in view.

import RULE from '../levels.js';
import { dateAndTime, timeOfDay } from '../lib/format.js';
import { useViewport } from '../lib/viewport.js';
import { html, useLayoutEffect, useState } from '../vendor/preact.js';
import { Button, Empty } from './basics.js';

export const LINES_MAX = 20_000;
const LINE_CHARS_MAX = 16_384;
const WRAPPED_MAX = 1000;
const MARKS_MAX = 50;
const LINE_HEIGHT = 20;
const ESCAPES = new RegExp(`${RULE.escapes}|[\r\n]`, 'g');
const PATTERNS = RULE.patterns.map((source) => new RegExp(source));
const DELIMITERS = new RegExp(`[\\s${RULE.delimiters.replace(/./g, '\\$&')}]`);
const [WORDS, VALUES] = [RULE.words, RULE.values].map((table) => new Map(Object.entries(table)));
const TONES = { warn: 'warn', error: 'bad', critical: 'bad', fatal: 'bad' };

export const LEVELS = [
  ['', 'All levels'],
  ['warn', 'Warnings and errors'],
  ['bad', 'Errors'],
];

/** The level of a plain line, as the log store detects it (kcore/logql/fields.py). */
export function levelOf(text) {
  const head = text.slice(0, RULE.fieldChars).toLowerCase();
  const field = PATTERNS.map((pattern) => head.match(pattern)).find(Boolean);
  const words = head.slice(0, RULE.wordChars).split(DELIMITERS);
  return (field ? VALUES.get(field[1]) : WORDS.get(words.find((word) => WORDS.has(word)))) ?? 'unknown';
}

/** `bad`, `warn` or nothing. */
export const levelTone = (level) => TONES[level] ?? '';

export function plain(text) {
  const shown = text.replace(ESCAPES, '');
  return shown.length > LINE_CHARS_MAX ? `${shown.slice(0, LINE_CHARS_MAX)}…` : shown;
}

/** The regular expression of a search, which is plain text or stands between slashes. */
export const sourceOf = (search) => search.match(/^\/(.+)\/$/)?.[1] ?? search.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');

/** Returns `{pattern}` or `{error}`. */
export function compile(search) {
  try {
    return { pattern: search ? new RegExp(sourceOf(search), 'gi') : undefined };
  } catch (error) {
    return { error };
  }
}

export function download(name, parts) {
  const href = URL.createObjectURL(new Blob(parts, { type: 'application/octet-stream' }));
  Object.assign(document.createElement('a'), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

function marked(text, pattern) {
  const parts = [];
  let end = 0;
  for (const { 0: found, index } of pattern ? text.matchAll(pattern) : []) {
    if (parts.push(text.slice(end, index), html`<mark>${found}</mark>`) > 2 * MARKS_MAX) return text;
    end = index + found.length;
  }
  return [...parts, text.slice(end)];
}

const hues = new Map();

/** Sources that appear together get distant hues. Red is left to errors. */
function hueOf(source) {
  if (!hues.has(source)) hues.set(source, 100 + ((160 + hues.size * 142) % 230));
  return hues.get(source);
}

/** A line is `{time, source, level, text}`. With `around`, its time links to `around(line)`. */
export function Lines({ lines, pattern, wrap, sources, around, empty }) {
  const [pinned, setPinned] = useState(true);
  const { ref, first, last, above, below } = useViewport(lines.length, LINE_HEIGHT);
  useLayoutEffect(() => {
    if (pinned) ref.current.scrollTop = ref.current.scrollHeight;
  }, [lines, pinned, wrap]);
  const onScroll = ({ target }) =>
    setPinned(target.scrollHeight - target.scrollTop - target.clientHeight < LINE_HEIGHT);
  const today = new Date().setHours(0, 0, 0, 0);
  const when = (line) => (line.time < today ? dateAndTime : timeOfDay)(line.time);
  const linked = (line) => html`<a class="muted" href=${around(line)} title="The lines around it">${when(line)}</a>`;
  const row = (line) => html`
    <div key=${line} class=${line.level}>
      <span class="muted">${around ? linked(line) : when(line)} </span>
      ${sources && html`<span class="source" style=${{ '--hue': hueOf(line.source) }}>${line.source} </span>`}
      ${marked(line.text, pattern)}
    </div>`;
  return html`
    <div class="log">
      <div ref=${ref} role="log" aria-live="off" aria-label="Log lines" tabindex="0" onScroll=${onScroll}>
        ${wrap && lines.length > WRAPPED_MAX && html`<${Empty}>Turn wrapping off to see earlier lines.<//>`}
        <div class="lines ${wrap ? 'wrap' : ''}" style=${wrap ? {} : { paddingTop: above, paddingBottom: below }}>
          ${(wrap ? lines.slice(-WRAPPED_MAX) : lines.slice(first, last)).map(row)}
        </div>
        ${!lines.length && html`<${Empty}>${empty}<//>`}
      </div>
      ${!pinned && html`<${Button} class="primary" icon="ArrowDown" onClick=${() => setPinned(true)}>Newest<//>`}
    </div>`;
}
