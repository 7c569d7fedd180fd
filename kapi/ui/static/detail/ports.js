// The ports of a Service, pod or workload, and ways to reach them.

import { send, statusLine } from '../api/client.js';
import { containersOf, podSpecOf, podsOf } from '../lib/objects.js';
import { useAsync } from '../lib/state.js';
import { Button, Card, Grid, Pending } from '../parts/basics.js';
import { Copy, openDialog } from '../parts/overlays.js';
import { html } from '../vendor/preact.js';

const PREVIEW_CHARS = 4000;

/** Shows the start of the answer as text. A pod's markup is never rendered, and its redirects are not followed. */
function Preview({ path }) {
  const answer = useAsync(async (signal) => {
    const response = await send(path, { signal, redirect: 'manual' });
    if (response.type === 'opaqueredirect') return 'The answer is a redirect.';
    const start = new TextDecoder().decode((await response.body?.getReader().read())?.value);
    return `${statusLine(response)}\n\n${start.slice(0, PREVIEW_CHARS)}`;
  }, []);
  return answer.value ? html`<pre>${answer.value}</pre>` : html`<${Pending} of=${answer} />`;
}

export function Ports({ kind, object, may }) {
  const { namespace, name } = object.metadata;
  const ports =
    kind.id === 'services' ? object.spec.ports : containersOf(podSpecOf(object)).flatMap((c) => c.ports ?? []);
  if (!ports?.length) return null;
  const proxied = ['pods', 'services'].includes(kind.id) && may('get', kind, { sub: 'proxy' });
  function reach(port) {
    const command = `kctl port-forward -n ${namespace} ${kind.resource}/${name} :${port}`;
    const path = `${kind.path({ namespace, name: `${name}:${port}` }, 'proxy')}/`;
    const preview = () => openDialog(`GET / on port ${port}`, html`<${Preview} path=${path} />`);
    return html`
      <div class="line">
        <code class="grow">${command}</code>
        <${Copy} text=${command} label="Copy the command" />
        ${proxied && html`<${Button} onClick=${preview}>GET /<//>`}
      </div>`;
  }
  const rows = ports.map(({ name, containerPort, port = containerPort, protocol, targetPort, hostPort, nodePort }) => [
    `${port}/${protocol}${targetPort ? ` → ${targetPort}` : ''}`,
    name ?? '–',
    nodePort ?? hostPort ?? '–',
    protocol === 'TCP' && podsOf(object) && reach(port),
  ]);
  return html`
    <${Card} level="h3" title="Ports"><${Grid} columns=${['Port', 'Name', 'On node', 'Forward']} rows=${rows} /><//>`;
}
