// The values of a ConfigMap or Secret. A Secret's are hidden at first, and are shown and edited decoded.

import { patch } from '../api/client.js';
import { fromBase64, toBase64 } from '../lib/objects.js';
import { Button, Card } from '../parts/basics.js';
import { Copy, Form, openDialog } from '../parts/overlays.js';
import { html, useState } from '../vendor/preact.js';

function Value({ kind, object: { metadata, data }, name, writable }) {
  const secret = kind.id === 'secrets';
  const [shown, setShown] = useState(!secret);
  const text = secret ? fromBase64(data[name]) : data[name];
  if (text === undefined) return html`<${Card} level="h3" title=${name}><p class="muted">Binary data</p><//>`;
  async function submit({ value: typed }) {
    // A textarea turns every line end into LF.
    const crlf = text.includes('\r\n') && !/(?<!\r)\n/.test(text);
    const value = crlf ? typed.replace(/\r?\n/g, '\r\n') : typed;
    const change = { [name]: secret ? toBase64(value) : value };
    await patch(kind.path(metadata), { metadata: { resourceVersion: metadata.resourceVersion }, data: change });
    return `Saved ${name}`;
  }
  const form = html`
    <${Form} verb="Save" submit=${submit}>
      <textarea name="value" aria-label="Value" rows="10" spellcheck=${false} defaultValue=${text} />
    <//>`;
  const tools = html`
    <div class="line">
      <${Copy} text=${text} label="Copy ${name}" />
      ${secret && html`<${Button} icon="Eye" onClick=${() => setShown(!shown)}>${shown ? 'Hide' : 'Reveal'}<//>`}
      ${writable && html`<${Button} onClick=${() => openDialog(`Edit ${name}`, form)}>Edit<//>`}
    </div>`;
  return html`<${Card} level="h3" title=${name} aside=${tools}><pre>${shown ? text : '••••••••'}</pre><//>`;
}

export function Data({ kind, object, may }) {
  const writable = !object.immutable && may('patch', kind, object.metadata);
  return Object.keys(object.data ?? {}).map(
    (name) => html`
    <${Value} key=${name} kind=${kind} object=${object} name=${name} writable=${writable} />`,
  );
}
