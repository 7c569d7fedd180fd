// Dialogs and short messages.

import { warning } from '../api/client.js';
import { Cell, useCell } from '../lib/state.js';
import { html, useLayoutEffect, useRef, useState } from '../vendor/preact.js';
import { Button, Problem } from './basics.js';

const TOAST_MS = { good: 4000, warn: 12_000, bad: 12_000 };
const dialog = new Cell();
const toasts = new Cell([]);

export const openDialog = (title, content) => dialog.set({ title, content });
export const closeDialog = () => dialog.set(undefined);

export function toast(text, tone = 'good') {
  const added = { text, tone };
  toasts.set([...toasts.value.slice(-2), added]);
  setTimeout(() => toasts.set(toasts.value.filter((other) => other !== added)), TOAST_MS[tone]);
}
warning.subscribe((text) => toast(`Warning: ${text}`, 'warn'));

export const report = (error) => toast(error.message, 'bad');

export function Copy({ text, label }) {
  const copy = () => navigator.clipboard.writeText(text).then(() => toast('Copied'), report);
  return html`<${Button} class="quiet" icon="Copy" label=${label} onClick=${copy} />`;
}

/** A dialog's form. `submit` gets the fields and returns a message. If it throws, the dialog shows why. */
export function Form({ verb, danger, submit, children }) {
  const [state, setState] = useState({});
  async function onSubmit(event) {
    event.preventDefault();
    setState({ busy: true });
    const form = event.target; // the user may close it and open another dialog before the answer arrives
    try {
      toast(await submit(Object.fromEntries(new FormData(form))));
      if (form.isConnected) closeDialog();
    } catch (error) {
      if (form.isConnected) setState({ error });
      else report(error);
    }
  }
  return html`
    <form class="stack" onSubmit=${onSubmit}>
      ${children}
      <${Problem} error=${state.error} />
      <div class="tools">
        <${Button} onClick=${closeDialog}>Cancel<//>
        <${Button} type="submit" class=${danger ? 'danger' : 'primary'} disabled=${state.busy}>${verb}<//>
      </div>
    </form>`;
}

function Dialog({ title, content }) {
  const element = useRef();
  useLayoutEffect(() => {
    const shown = element.current;
    shown.showModal();
    return () => shown.close();
  }, []);
  const onBackdrop = (event) => event.target === element.current && closeDialog();
  return html`
    <dialog ref=${element} aria-label=${title} onCancel=${closeDialog} onPointerDown=${onBackdrop}>
      <div class="stack"><h2>${title}</h2>${content}</div>
    </dialog>`;
}

export function Overlays() {
  const shown = useCell(dialog);
  return html`
    ${shown && html`<${Dialog} key=${shown.title} ...${shown} />`}
    <div class="toasts" role="status">
      ${useCell(toasts).map(({ text, tone }) => html`<p class="notice ${tone}">${text}</p>`)}
    </div>`;
}
