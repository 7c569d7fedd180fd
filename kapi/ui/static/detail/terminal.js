// A shell in a container. The first byte of each message is its channel, as in Kubernetes' v4.channel.k8s.io.

import { socket } from '../api/client.js';
import { kindById } from '../api/kinds.js';
import { latestOf } from '../api/writes.js';
import { useAsync } from '../lib/state.js';
import { Button, Empty, nonce, Pending, Select, Status } from '../parts/basics.js';
import { html, useLayoutEffect, useRef, useState } from '../vendor/preact.js';
import { FitAddon, Terminal } from '../vendor/xterm.js';
import { useContainers } from './pods.js';

const [STDIN, RESULT, RESIZE] = [0, 3, 4];
const SHELL = ['sh', '-c', 'export TERM=xterm-256color; command -v bash >/dev/null && exec bash; exec sh'];

/** xterm.js adds style elements while it opens, and has no option for their nonce. */
function openWithNonce(terminal, element) {
  document.createElement = (tag) => Object.assign(Document.prototype.createElement.call(document, tag), { nonce });
  try {
    terminal.open(element);
  } finally {
    delete document.createElement;
  }
}

/** Returns the function that ends the session. */
function connect(element, { path, name }, setState) {
  const { fontFamily, backgroundColor: background } = getComputedStyle(element);
  const terminal = new Terminal({
    fontFamily,
    fontSize: 13,
    scrollback: 5000,
    theme: { background },
    minimumContrastRatio: 4.5,
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  openWithNonce(terminal, element);
  const query = { container: name, command: SHELL, stdin: true, stdout: true, tty: true };
  const opened = socket(`${path}/exec`, query, 'v4.channel.k8s.io');
  const send = (channel, text) =>
    opened.readyState === WebSocket.OPEN && opened.send(new TextEncoder().encode(String.fromCharCode(channel) + text));
  function resize() {
    fit.fit();
    send(RESIZE, JSON.stringify({ Width: terminal.cols, Height: terminal.rows }));
  }
  const observer = new ResizeObserver(resize);
  let ending = 'The session could not be opened.';
  opened.onopen = () => {
    ending = 'The connection was lost.';
    observer.observe(element);
    terminal.focus();
    setState({ text: 'Connected', tone: 'good' });
  };
  opened.onmessage = ({ data }) => {
    const message = new Uint8Array(data);
    const body = message.subarray(1);
    if (message[0] !== RESULT) terminal.write(body);
    else if (body.length) ending = JSON.parse(new TextDecoder().decode(body)).message ?? 'The shell has ended.';
  };
  opened.onclose = () => setState({ text: 'Closed', tone: 'idle', ending });
  terminal.onData((text) => send(STDIN, text));
  terminal.attachCustomKeyEventHandler(({ key, shiftKey }) => {
    const leaving = key === 'Escape' && shiftKey;
    if (leaving) terminal.blur();
    return !leaving;
  });
  return () => {
    opened.close();
    observer.disconnect();
    terminal.dispose();
  };
}

function Session({ container, running, reconnect, children }) {
  const element = useRef();
  const [shell, setShell] = useState({ text: 'Connecting', tone: 'warn' });
  // A request for a shell can name only a pod's name, which a later pod may have.
  const pod = useAsync(() => latestOf(kindById('pods'), container.pod), []);
  useLayoutEffect(() => pod.value && connect(element.current, container, setShell), [pod.value]);
  const state = pod.error ? { text: 'Closed', tone: 'idle', ending: pod.error.message } : shell;
  const ending = state.ending && (running ? state.ending : `The container ${container.label} is not running.`);
  return html`
    <div class="line">
      ${children}<${Status} ...${state} />
      <span class="muted grow" role="status">${ending ?? 'Shift+Esc leaves the terminal.'}</span>
      ${ending && running && html`<${Button} icon="RotateCw" onClick=${reconnect}>Reconnect<//>`}
    </div>
    <div class="console" ref=${element}></div>`;
}

export default function Shell({ object }) {
  const list = useContainers(object);
  const running = list.containers.filter(({ state }) => state.running);
  // The choice is kept when its container ends, so that keystrokes never go to another one unasked.
  const chosen = useRef();
  const [attempt, setAttempt] = useState(0);
  chosen.current ??= running[0];
  if (!chosen.current) {
    return list.loading || list.error ? html`<${Pending} of=${list} />` : html`<${Empty}>No container is running.<//>`;
  }
  const { id, label } = chosen.current;
  function choose(wanted) {
    chosen.current = running.find((container) => container.id === wanted) ?? chosen.current;
    setAttempt(attempt + 1);
  }
  const options = running.map((container) => [container.id, container.label]);
  const runs = running.some((container) => container.id === id);
  if (!runs) options.push([id, `${label} (ended)`]);
  return html`
    <${Session} key=${attempt} container=${chosen.current} running=${runs} reconnect=${() => choose(id)}>
      <${Select} label="Container" value=${id} set=${choose} options=${options} />
    <//>`;
}
