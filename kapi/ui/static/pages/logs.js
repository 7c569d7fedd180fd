// Searches the stored logs of all pods, deleted ones included, through the server's Loki API.

import { request, stream } from '../api/client.js';
import { scope } from '../api/scope.js';
import { counted, dateAndTime, parseDuration } from '../lib/format.js';
import { pageLink, setParams } from '../lib/router.js';
import { batched, pause, useAsync, useCell } from '../lib/state.js';
import { Button, Heading, Note, Problem, Search, Select, Toggle } from '../parts/basics.js';
import { compile, download, LEVELS, LINES_MAX, Lines, levelTone, plain, sourceOf } from '../parts/lines.js';
import { html, useEffect, useState } from '../vendor/preact.js';

const LOKI = '/loki/api/v1';
const LIMIT = 1000;
const BARS = 60;
// The lines around a line end this long after it, so that they include its stack trace.
const AFTER_MS = 1000;
const SPANS = ['5m', '15m', '1h', '6h', '24h', '7d'].map((span) => [span, `Last ${span}`]);
const DETECTED = { warn: 'warn|error|critical|fatal', bad: 'error|critical|fatal' };
const quote = JSON.stringify;
const nanoseconds = (ms) => `${Math.round(ms)}000000`;

function labelMatcher(term) {
  const [, name, operator, value] = term.match(/^([^=!]+)(=~|!~|!=|=)(.*)$/) ?? [];
  if (!name) throw new Error(`“${term}” is not a label. Write app=web or pod=~web-.*`);
  return `${name.replace(/\W/g, '_')}${operator}${quote(value)}`;
}

/** The form as LogQL. A search that starts with a stream selector is LogQL already. */
function queryOf({ q = '', labels = '', level }, namespaces) {
  if (/^\{\s*(\}|\w+\s*[=!])/.test(q)) return q;
  const terms = labels.match(/[^\s,]+/g) ?? [];
  if (namespaces.length && !/\bnamespace=/.test(labels)) terms.push(`namespace=~${namespaces.join('|')}`);
  const text = q && ` |~ ${quote(`(?i)${sourceOf(q)}`)}`;
  return `{${terms.map(labelMatcher).join(', ')}}${text}${level ? ` | detected_level=~${quote(DETECTED[level])}` : ''}`;
}

const byTime = (a, b) => (a.stamp > b.stamp) - (a.stamp < b.stamp);
const linesOf = (streams) =>
  streams.flatMap(({ stream: { namespace, pod, detected_level }, values }) =>
    values.map(([stamp, text]) => ({
      stamp,
      time: Number(stamp) / 1e6,
      source: `${namespace}/${pod}`,
      level: levelTone(detected_level),
      text: plain(text),
    })),
  );

async function search(query, { since, until, live }, signal, publish) {
  const range = { start: nanoseconds(Date.now() - parseDuration(since)), end: until };
  const { data, warnings } = await request(`${LOKI}/query_range`, { query: { query, limit: LIMIT, ...range }, signal });
  const found = { query, warnings, lines: linesOf(data.result).sort(byTime) };
  const show = batched(() => {
    found.lines = found.lines.sort(byTime).slice(-LINES_MAX);
    publish({ ...found, lines: [...found.lines] });
  });
  while (live && !signal.aborted) {
    show();
    const start = String(BigInt(found.lines.at(-1)?.stamp ?? range.start) + 1n);
    let ending = 'The connection was lost.';
    await stream(`${LOKI}/tail`, { query: { query, start, limit: LIMIT }, signal }, (message) => {
      const { streams = [], warnings, error } = JSON.parse(message);
      ending = error ?? ending;
      Object.assign(found, { warnings, lines: found.lines.concat(linesOf(streams)) });
      show();
    });
    found.warnings = [`${ending} Reconnecting…`];
    show();
    await pause(2000);
  }
  return found;
}

/** Matches over time. A click shows the lines up to the end of that bar. */
function Histogram({ query, since, run }) {
  const { value: bars, error } = useAsync(
    async (signal) => {
      const step = parseDuration(since) / BARS;
      const first = (Math.ceil(Date.now() / step) - BARS + 1) * step;
      const bars = Array.from({ length: BARS }, (_, i) => ({
        end: first + i * step,
        total: 0,
        bad: 0,
        warn: 0,
        info: 0,
      }));
      const counts = `sum by (detected_level) (count_over_time(${query} [${step / 1000}s]))`;
      const range = { start: nanoseconds(first), end: nanoseconds(bars.at(-1).end), step: step / 1000 };
      const { data } = await request(`${LOKI}/query_range`, { query: { query: counts, ...range }, signal });
      for (const { metric, values } of data.result) {
        for (const [seconds, count] of values) {
          const bar = bars[Math.round((seconds * 1000 - first) / step)];
          for (const name of ['total', levelTone(metric.detected_level) || 'info']) bar[name] += Number(count);
        }
      }
      return bars;
    },
    [query, since, run],
  );
  if (error) return html`<${Note}>No graph: ${error.message}<//>`;
  const most = Math.max(1, ...(bars ?? []).map(({ total }) => total));
  const segment = (tone, count) => html`<i class=${tone} style=${{ height: `${(100 * count) / most}%` }} />`;
  return html`
    <div class="histogram" role="img" aria-label="Matching lines over time">
      ${bars?.map(
        (bar) => html`
        <div title="${counted(bar.total, 'line')} until ${dateAndTime(bar.end)}"
          onClick=${() => setParams({ until: nanoseconds(bar.end) })}>
          ${['bad', 'warn', 'info'].map((name) => segment(name, bar[name]))}
        </div>`,
      )}
    </div>`;
}

function Query({ params: { q, labels, level = '', since }, onSearch }) {
  const [draft, setDraft] = useState({ q, labels });
  useEffect(() => setDraft({ q, labels }), [q, labels]);
  const apply = (change) => setParams({ ...draft, until: '', ...change });
  function onSubmit(event) {
    event.preventDefault();
    apply();
    onSearch();
  }
  return html`
    <form class="line" onSubmit=${onSubmit}>
      <${Search} label="Text, /regex/ or LogQL" value=${draft.q} set=${(q) => setDraft({ ...draft, q })} />
      <input aria-label="Labels" placeholder="Labels: app=web" value=${draft.labels ?? ''} autocapitalize="off"
        onInput=${({ target }) => setDraft({ ...draft, labels: target.value })} />
      <${Select} label="Level" value=${level} options=${LEVELS} set=${(level) => apply({ level })} />
      <${Select} label="Time range" value=${since} options=${SPANS} set=${(since) => apply({ since })} />
      <${Button} type="submit" class="primary">Search<//>
    </form>`;
}

export default function LogSearch({ params }) {
  const { q, labels, level, since = '1h', until, live } = params;
  const [wrap, setWrap] = useState(innerWidth < 600);
  const namespaces = useCell(scope);
  const [run, setRun] = useState(0);
  const { value, error, loading } = useAsync(
    async (...control) => search(queryOf(params, namespaces), { since, until, live }, ...control),
    [q, labels, level, since, until, live, namespaces, run],
  );
  const { lines = [], warnings = [], query } = value ?? {};
  const save = () =>
    download(
      'search.log',
      lines.map((l) => `${new Date(l.time).toISOString()} ${l.source} ${l.text}\n`),
    );
  // Lines can share a time stamp, so the earlier page includes this page's first one.
  const earlier = () =>
    setParams({ until: String(BigInt(lines[0].stamp) + BigInt(lines[0].stamp !== lines.at(-1).stamp)) });
  function around({ source, time }) {
    const [namespace, pod] = source.split('/');
    return pageLink('logs', {
      labels: `namespace=${namespace} pod=${pod}`,
      since,
      until: nanoseconds(time + AFTER_MS),
    });
  }
  const count = `${counted(lines.length, 'line')}${until ? ` before ${dateAndTime(until / 1e6)}` : ''}`;
  return html`
    <${Heading} title="Log search" note=${loading ? 'Searching…' : count}>
      ${!live && lines.length >= LIMIT && html`<${Button} icon="ArrowUp" onClick=${earlier}>Earlier<//>`}
      ${until && html`<${Button} icon="ArrowDown" onClick=${() => setParams({ until: '' })}>Latest<//>`}
      <${Toggle} on=${live} set=${(live) => setParams({ live, until: '' })}>Follow<//>
      <${Toggle} on=${wrap} set=${setWrap}>Wrap<//>
      <${Button} icon="Download" label="Download these lines" onClick=${save} />
    <//>
    <${Query} params=${{ ...params, since }} onSearch=${() => setRun(run + 1)} />
    <${Problem} error=${error} />
    ${warnings.map((text) => html`<${Note}>${text}<//>`)}
    ${query && !live && html`<${Histogram} query=${query} since=${since} run=${run} />`}
    <${Lines} lines=${lines} pattern=${compile(q).pattern} wrap=${wrap} sources around=${around}
      empty=${value && 'No line matches.'} />
    ${query && html`<p class="muted">LogQL: <code>${query}</code></p>`}`;
}
