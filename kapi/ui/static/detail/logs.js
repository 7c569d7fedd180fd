// The logs of a pod, or of all pods of a workload merged by time. New pods and restarts are followed.

import { send, stream } from '../api/client.js';
import { podsOf } from '../lib/objects.js';
import { pageLink } from '../lib/router.js';
import { batched, Cell, pause, useCell } from '../lib/state.js';
import { Button, Note, Problem, Search, Select, Toggle } from '../parts/basics.js';
import { compile, download, LEVELS, LINES_MAX, Lines, levelOf, levelTone, plain } from '../parts/lines.js';
import { offers } from '../parts/menu.js';
import { report } from '../parts/overlays.js';
import { html, useEffect, useMemo, useState } from '../vendor/preact.js';
import { useContainers } from './pods.js';

const STREAMS_MAX = 40;
const TAIL_LINES = 2000;
const PARTIAL_CHARS_MAX = 32_768;

/** Merges the streams of containers into `{lines, error}`. */
class Follower extends Cell {
  control = new AbortController();
  runs = new Map();
  arrived = [];
  publish = batched(() => {
    const lines = this.value.lines.concat(this.arrived.splice(0)).sort((a, b) => a.time - b.time);
    this.set({ lines: lines.slice(-LINES_MAX) });
  });

  constructor(previous) {
    super({ lines: [] });
    this.previous = previous;
  }

  /** Reads each run of a container once, after the run before it. A previous run replaces the one before it. */
  follow(container) {
    const run = this.runs.get(container.id) ?? { done: Promise.resolve(), stamp: '' };
    // A container that waits for its restart has a new previous run, but the same count.
    const { containerID, finishedAt } = container.lastState?.terminated ?? {};
    const key = this.previous ? `${containerID} ${finishedAt}` : container.restartCount;
    if (run.key === key) return;
    run.key = key;
    run.done = run.done.then(() => {
      if (this.previous) this.forget(container, run);
      return this.read(container, run);
    });
    this.runs.set(container.id, run);
  }

  forget({ label }, run) {
    const isOther = ({ source }) => source !== label;
    run.stamp = '';
    this.arrived = this.arrived.filter(isOther);
    this.set({ lines: this.value.lines.filter(isOther) });
  }

  async read({ path, name, label }, run) {
    const { signal } = this.control;
    const which = { container: name, previous: this.previous };
    const query = { ...which, follow: !this.previous, timestamps: true, tailLines: TAIL_LINES };
    for (;;) {
      const receive = this.receiver(label, run);
      if (await stream(`${path}/log`, { query, protocol: 'binary.k8s.io', signal }, receive)) return receive();
      try {
        await send(`${path}/log`, { query: { ...which, limitBytes: 1 }, signal }); // a WebSocket does not say why
      } catch (error) {
        this.set({ ...this.value, error });
        if (!error.temporary) return;
      }
      await pause(2000);
    }
  }

  /** Cuts chunks into lines, and skips those that an earlier stream delivered. No chunk means the end. */
  receiver(source, run) {
    const decoder = new TextDecoder();
    const seen = run.stamp;
    let partial = '';
    return (chunk) => {
      const lines = (partial + (chunk ? decoder.decode(chunk, { stream: true }) : '\n')).split('\n');
      partial = lines.pop().slice(0, PARTIAL_CHARS_MAX);
      for (const line of lines) {
        const [stamp] = line.split(' ', 1);
        if (stamp <= seen) continue;
        const text = plain(line.slice(stamp.length + 1));
        run.stamp = stamp;
        this.arrived.push({ time: Date.parse(stamp), source, text, level: levelTone(levelOf(text)) });
      }
      this.publish();
    };
  }
}

async function downloadWhole(name, containers, previous) {
  const parts = [];
  for (const { path, name: container, label } of containers) {
    if (containers.length > 1) parts.push(`==> ${label} <==\n`);
    parts.push(await (await send(`${path}/log`, { query: { container, previous } })).blob());
  }
  download(`${name}.log`, parts);
}

export default function Logs({ object, target, may }) {
  const [view, setView] = useState({ only: '', level: '', search: '', previous: false, wrap: innerWidth < 600 });
  const { only, level, search, previous, wrap, held } = view;
  const setter = (name) => (value) => setView({ ...view, [name]: value });
  const { containers, error: listError } = useContainers(object);
  const hasLog = ({ state, lastState }) => lastState?.terminated || (!previous && !state.waiting);
  const chosen = containers.filter((container) => hasLog(container) && (!only || container.label === only));
  const follower = useMemo(() => new Follower(previous), [previous, only]);
  useEffect(() => () => follower.control.abort(), [follower]);
  useEffect(() => {
    for (const container of chosen.slice(0, STREAMS_MAX)) follower.follow(container);
  });
  const { lines, error } = useCell(follower);
  const paused = held?.follower === follower;
  const { pattern, error: searchError } = compile(search);
  const shown = (paused ? held.lines : lines).filter(
    (line) => (!level || line.level === 'bad' || line.level === level) && (!pattern || line.text.search(pattern) >= 0),
  );
  const none = previous ? 'No container has restarted.' : 'No container has started yet.';
  const empty = lines.length ? 'No line matches.' : chosen.length ? 'No output yet.' : none;
  const options = [['', 'All containers'], ...containers.map(({ label }) => label)];
  const pods = object.kind === 'Pod' ? `pod=${target.name}` : podLabels(object);
  const older = pageLink('logs', { labels: `namespace=${target.namespace} ${pods}`, q: search });
  return html`
    <div class="line">
      <${Search} label="Text or /regex/" value=${search} set=${setter('search')} />
      ${
        (containers.length > 1 || only) &&
        html`
        <${Select} label="Container" value=${only} set=${setter('only')} options=${options} />`
      }
      <${Select} label="Level" value=${level} set=${setter('level')} options=${LEVELS} />
      <${Toggle} on=${!paused} set=${(on) => setter('held')(on ? undefined : { follower, lines })}>Follow<//>
      <${Toggle} on=${previous} set=${setter('previous')}>Previous<//>
      <${Toggle} on=${wrap} set=${setter('wrap')}>Wrap<//>
      <${Button} icon="Download" label="Download the whole log" disabled=${!chosen.length}
        onClick=${() => downloadWhole(target.name, chosen, previous).catch(report)} />
    </div>
    <${Problem} error=${searchError ?? error ?? listError} />
    ${chosen.length > STREAMS_MAX && html`<${Note}>Following ${STREAMS_MAX} of ${chosen.length} containers.<//>`}
    <${Lines} lines=${shown} pattern=${pattern} wrap=${wrap} empty=${empty}
      sources=${object.kind !== 'Pod' || containers.length > 1} />
    ${offers('logs', may) && html`<a href=${older}>Search older lines and deleted pods</a>`}`;
}

const podLabels = (object) =>
  podsOf(object)
    .labels.split(',')
    .filter((term) => term.includes('='))
    .join(' ');
