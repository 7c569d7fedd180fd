// Graphs of CPU and memory. They begin with the samples that the server has kept, and the tab collects further ones.

import { usageKey, usePastUsage, useUsage } from '../api/usage.js';
import { bytes, cores, sum, timeOfDay } from '../lib/format.js';
import { html, useLayoutEffect, useMemo, useRef, useState } from '../vendor/preact.js';
import uPlot from '../vendor/uplot.js';
import { Card, Problem } from './basics.js';

const HEIGHT = 130;
const SAMPLES_MAX = 720;
const SPAN_S_MIN = 30;
const AXIS = { stroke: '#7b8496', grid: { stroke: '#7b849622', width: 1 }, ticks: { show: false } };
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, power) => 2 ** power);
const FIGURES = [
  { name: 'cpu', title: 'CPU', format: cores, colour: '#6672f4', least: 0.01 },
  { name: 'memory', title: 'Memory', format: bytes, colour: '#14a394', least: 2 ** 20, incrs: POWERS_OF_TWO },
];
const histories = new Map();

function Chart({ figure: { name, title, format, colour, least, incrs }, samples, limit, level, suffix = '' }) {
  const element = useRef();
  const plot = useRef();
  const [pointed, setPointed] = useState(null);
  useLayoutEffect(() => {
    const end = () => Date.now() / 1000;
    const options = {
      width: element.current.clientWidth,
      height: HEIGHT,
      legend: { show: false },
      cursor: { y: false, drag: { x: false } },
      hooks: { setCursor: [({ cursor }) => setPointed(cursor.idx)] },
      scales: {
        x: { range: ({ data }) => [Math.min(data[0][0] ?? end(), end() - SPAN_S_MIN), end()] },
        y: { range: (_plot, _min, max) => [0, Math.max(max * 1.2, least)] },
      },
      axes: [
        { ...AXIS, size: 26, space: 90, values: (_, ticks) => ticks.map((tick) => timeOfDay(tick * 1000)) },
        { ...AXIS, size: 64, space: 24, incrs, values: (_, ticks) => ticks.map(format) },
      ],
      series: [{}, { stroke: colour, fill: `${colour}22`, width: 2, points: { size: 6, space: 30, fill: colour } }],
    };
    plot.current = new uPlot(options, [[], []], element.current);
    const observer = new ResizeObserver(([{ contentRect }]) =>
      plot.current.setSize({ width: contentRect.width, height: HEIGHT }),
    );
    observer.observe(element.current);
    return () => {
      observer.disconnect();
      plot.current.destroy();
    };
  }, []);
  useLayoutEffect(() => {
    plot.current.setData([samples.map(({ time }) => time), samples.map((sample) => sample[name])]);
  }, [samples]);
  const shown = samples.at(pointed ?? -1);
  const value = shown ? `${format(shown[name])}${limit ? ` of ${format(limit)}` : ''}` : 'no samples yet';
  return html`
    <${Card} title=${title + suffix} level=${level} aside=${html`<span class="muted">${value}</span>`}>
      <div class="chart" role="img" aria-label="${title}: ${value}" ref=${element}></div>
    <//>`;
}

/**
 * The sum over the pods or nodes that `selection` names. `limits` may give `cpu` and `memory`.
 * `part` narrows it to some `items` under an `id`. The server's samples are sums of all, so it has none of them.
 */
export function Usage({ resource, selection, part, limits, ...heading }) {
  const { value, error } = useUsage(resource, selection);
  const past = usePastUsage(resource, selection);
  const own = useMemo(() => {
    const key = JSON.stringify([resource, selection, part?.id]);
    const before = histories.get(key) ?? [];
    if (!value?.size) return before;
    const usages = part
      ? part.items.flatMap(({ metadata }) => value.get(usageKey(metadata)) ?? [])
      : [...value.values()];
    const total = (name) => sum(usages, (usage) => usage[name]);
    const sample = { time: Date.now() / 1000, cpu: total('cpu'), memory: total('memory') };
    return histories.set(key, [...before, sample].slice(-SAMPLES_MAX)).get(key);
  }, [value, part?.id]);
  const samples = useMemo(() => {
    const kept = (!part && !past.loading && past.value) || [];
    const later = own.filter(({ time }) => time > (kept.at(-1)?.time ?? 0));
    return [...kept, ...later];
  }, [past, own]);
  if (!value) return html`<${Problem} error=${error} />`;
  return html`
    <div class="columns">
      ${FIGURES.map(
        (figure) => html`
        <${Chart} figure=${figure} samples=${samples} limit=${limits?.[figure.name]} ...${heading} />`,
      )}
    </div>`;
}
