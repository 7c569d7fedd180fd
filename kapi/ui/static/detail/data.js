// The values of a ConfigMap or Secret. A Secret's are hidden at first, and are shown and edited decoded.

import { saveEdit } from '../api/writes.js';
import { fromBase64, toBase64 } from '../lib/objects.js';
import { Button, Card } from '../parts/basics.js';
import { Copy, Form, openDialog } from '../parts/overlays.js';
import { html, useRef, useState } from '../vendor/preact.js';

const RETURN_SIGN = '␍';

/** A textarea turns each line end into LF. Returns `{shown, restore, signed}` for a text, or nothing if it cannot. */
function forTextarea(text) {
  if (!text.includes('\r')) return { shown: text, restore: (typed) => typed };
  if (!/\r(?!\n)|(?<!\r)\n/.test(text)) {
    return { shown: text.replaceAll('\r', ''), restore: (typed) => typed.replaceAll('\n', '\r\n') };
  }
  if (text.includes(RETURN_SIGN)) return undefined;
  const restore = (typed) => typed.replaceAll(RETURN_SIGN, '\r');
  return { shown: text.replaceAll('\r', RETURN_SIGN), restore, signed: true };
}

function Edit({ kind, metadata, name, value, area: { shown, restore, signed } }) {
  const saved = useRef(value);
  async function submit(fields, seen) {
    const text = restore(fields.value);
    const typed = kind.id === 'secrets' ? toBase64(text) : text;
    if (typed === saved.current && !seen) return 'There is no change to save.';
    const [base, edited] = [saved.current, typed].map((value) => ({ data: { [name]: value } }));
    const { changed } = await saveEdit(kind, metadata, { base, edited, seen });
    saved.current = typed;
    return changed ? `Saved ${name}` : `Nothing was saved: your edit leaves ${name} as it is.`;
  }
  return html`
    <${Form} verb="Save" submit=${submit}>
      <textarea name="value" aria-label="Value" rows="10" spellcheck=${false} defaultValue=${shown} />
      ${signed && html`<p class="muted">${RETURN_SIGN} stands for a carriage return.</p>`}
    <//>`;
}

function Value({ kind, object: { metadata, data }, name, writable }) {
  const secret = kind.id === 'secrets';
  const [shown, setShown] = useState(!secret);
  const text = secret ? fromBase64(data[name]) : data[name];
  if (text === undefined) return html`<${Card} level="h3" title=${name}><p class="muted">Binary data</p><//>`;
  const area = writable && forTextarea(text);
  const form = html`<${Edit} kind=${kind} metadata=${metadata} name=${name} value=${data[name]} area=${area} />`;
  const tools = html`
    <div class="line">
      <${Copy} text=${text} label="Copy ${name}" />
      ${secret && html`<${Button} icon="Eye" onClick=${() => setShown(!shown)}>${shown ? 'Hide' : 'Reveal'}<//>`}
      ${area && html`<${Button} onClick=${() => openDialog(`Edit ${name}`, form)}>Edit<//>`}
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
