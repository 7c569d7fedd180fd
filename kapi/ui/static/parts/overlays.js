// Dialogs and short messages.

import { warning } from '../api/client.js';
import { confirmLoss, route, unsaved } from '../lib/router.js';
import { Cell, useCell } from '../lib/state.js';
import { html, useLayoutEffect, useRef, useState } from '../vendor/preact.js';
import { Button, Problem } from './basics.js';

const TOAST_MS = { good: 4000, warn: 12_000, bad: 12_000 };
const dialog = new Cell();
const toasts = new Cell([]);

export const openDialog = (title, content) => dialog.set({ title, content });
export const closeDialog = () => dialog.set(undefined);

// The open dialog is in `unsaved` while its form has typed text. The router has asked before the address changes.
const dismiss = () => (!unsaved.has(dialog) || confirmLoss()) && closeDialog();
route.subscribe(() => unsaved.has(dialog) && closeDialog());
dialog.subscribe(() => unsaved.delete(dialog));

function noteTyping({ currentTarget: form }) {
  const typed = [...form.querySelectorAll('textarea, input:not([type=radio])')];
  if (typed.some(({ value, defaultValue }) => value !== defaultValue)) unsaved.add(dialog);
  else unsaved.delete(dialog);
}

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

/**
 * A dialog's form. `submit(fields, seen)` returns a message. If it throws, the dialog shows why.
 * If the error has `latest`, the user can submit again with that as `seen`.
 */
export function Form({ verb, danger, submit, children }) {
  const [{ busy, error }, setState] = useState({});
  async function onSubmit(event) {
    event.preventDefault();
    setState({ busy: true });
    const form = event.target; // the user may close it and open another dialog before the answer arrives
    const fields = () => Object.fromEntries(new FormData(form));
    const sent = fields();
    try {
      toast(await submit(sent, event.submitter?.name === 'overwrite' ? error.latest : undefined));
      if (!form.isConnected) return;
      if (JSON.stringify(fields()) === JSON.stringify(sent)) closeDialog();
      else setState({}); // the user has typed on
    } catch (error) {
      if (form.isConnected) setState({ error });
      else report(error);
    }
  }
  return html`
    <form class="stack" onSubmit=${onSubmit} onInput=${noteTyping}>
      ${children}
      <${Problem} error=${error} />
      <div class="tools">
        <${Button} onClick=${closeDialog}>Cancel<//>
        ${error?.latest && html`<${Button} type="submit" name="overwrite">Overwrite<//>`}
        <${Button} type="submit" class=${danger ? 'danger' : 'primary'} disabled=${busy}>${verb}<//>
      </div>
    </form>`;
}

/** Esc and a click beside it call `onDismiss`. It stays open until it is no longer drawn. */
export function Dialog({ title, onDismiss, children }) {
  const element = useRef();
  useLayoutEffect(() => {
    const shown = element.current;
    shown.showModal();
    return () => shown.close();
  }, []);
  function onCancel(event) {
    event.preventDefault();
    onDismiss?.();
  }
  // A browser lets a page refuse only the first of several requests to close.
  const reopen = ({ target }) => target.isConnected && target.showModal();
  return html`
    <dialog ref=${element} aria-label=${title} onCancel=${onCancel} onClose=${reopen}
      onPointerDown=${(event) => event.target === element.current && onDismiss?.()}>
      <div class="stack"><h2>${title}</h2>${children}</div>
    </dialog>`;
}

export function Overlays() {
  const shown = useCell(dialog);
  return html`
    ${shown && html`<${Dialog} key=${shown.title} title=${shown.title} onDismiss=${dismiss}>${shown.content}<//>`}
    <div class="toasts" role="status">
      ${useCell(toasts).map(({ text, tone }) => html`<p class="notice ${tone}">${text}</p>`)}
    </div>`;
}
