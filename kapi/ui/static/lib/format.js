// Times, quantities and states as people read them.

const SECONDS = { y: 31536000, d: 86400, h: 3600, m: 60, s: 1 };
const DECIMAL = { n: 1e-9, u: 1e-6, m: 1e-3, k: 1e3, M: 1e6, G: 1e9, T: 1e12, P: 1e15, E: 1e18 };
const BINARY = ['', 'Ki', 'Mi', 'Gi', 'Ti', 'Pi', 'Ei'];

export function duration(ms) {
  const seconds = Math.max(0, ms / 1000);
  const [unit, size] = Object.entries(SECONDS).find(([, size]) => seconds >= 2 * size) ?? ['s', 1];
  return `${Math.floor(seconds / size)}${unit}`;
}

/** `3m20s` in milliseconds; NaN for any other text. */
export function parseDuration(text) {
  if (!/^(\d+[ydhms])+$/.test(text)) return Number.NaN;
  return sum([...text.matchAll(/(\d+)(\w)/g)], ([, number, unit]) => number * SECONDS[unit] * 1000);
}

/** A Kubernetes quantity such as `250m` or `1.5Gi` as a number. */
export function quantity(text = '0') {
  const suffix = text.match(/[A-Za-z]*$/)[0];
  return Number.parseFloat(text) * (DECIMAL[suffix] ?? 1024 ** BINARY.indexOf(suffix));
}

export function bytes(size) {
  const power = Math.floor(Math.log2(Math.max(size, 1)) / 10);
  return `${Number((size / 1024 ** power).toFixed(1))} ${BINARY[power]}B`;
}

export const cores = (cpu) => (cpu >= 1 ? `${Number(cpu.toFixed(2))}` : `${Number((cpu * 1000).toFixed(1))}m`);
export const sum = (items, amount) => items.reduce((total, item) => total + amount(item), 0);
export const counted = (count, noun) => `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`;
export const timeOfDay = (time) => new Date(time).toTimeString().slice(0, 8);
export const dateAndTime = (time) => new Date(time).toLocaleString('sv');

const TONES = [
  [
    'bad',
    /Err|Fail|BackOff|OOM|NotReady|Evicted|Lost|Invalid|Unknown|Exceeded|OutOf|ExitCode|Signal|Affinity|Forbidden|^problem$/,
  ],
  ['warn', /Pending|Creating|Init|Terminating|Warning|Disabled|Gated|Suspended|^waiting$/],
  ['good', /^(Running|Ready|Active|Bound|Available|Complete|True|ok)$/],
];

/** The colour of a status word or of `ready/wanted`: good, warn, bad or idle. */
export function tone(status) {
  const [, ready, wanted] = String(status).match(/^(\d+)\/(\d+)$/) ?? [];
  if (wanted) return Number(ready) >= Number(wanted) ? 'good' : 'warn';
  return TONES.find(([, pattern]) => pattern.test(status))?.[0] ?? 'idle';
}

/** Every word of the filter must occur in the text. A word that starts with `!` must not. */
export function matcher(filter = '') {
  const words = filter.toLowerCase().match(/!?[^\s!]\S*/g) ?? [];
  return (text) => {
    const lower = text.toLowerCase();
    return words.every((word) => (word[0] === '!' ? !lower.includes(word.slice(1)) : lower.includes(word)));
  };
}
