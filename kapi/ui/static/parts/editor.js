// The YAML editor. It shows syntax errors and the server's refusals at their lines.

import { complaints, locate, parse } from '../lib/manifests.js';
import { unsaved } from '../lib/router.js';
import * as cm from '../vendor/codemirror.js';
import { html, useLayoutEffect, useRef, useState } from '../vendor/preact.js';
import { Button, nonce } from './basics.js';
import { Copy, toast } from './overlays.js';

const COLOURS = cm.HighlightStyle.define([
  { tag: cm.tags.propertyName, color: 'var(--accent)' },
  { tag: cm.tags.string, color: 'var(--good)' },
  { tag: [cm.tags.comment, cm.tags.punctuation, cm.tags.meta], color: 'var(--muted)' },
]);

function createView(parent, { onChange, onSave }) {
  const keys = [
    { key: 'Mod-s', run: onSave, preventDefault: true },
    { key: 'Escape', run: (view) => view.contentDOM.blur(), preventDefault: true },
  ];
  const extensions = [
    cm.basicSetup,
    cm.yaml(),
    cm.lintGutter(),
    cm.syntaxHighlighting(COLOURS),
    cm.keymap.of(keys),
    cm.EditorView.cspNonce.of(nonce),
    cm.EditorView.contentAttributes.of({ 'aria-label': 'YAML', tabindex: '0' }),
    cm.EditorView.updateListener.of(({ docChanged, state }) => docChanged && onChange(String(state.doc))),
  ];
  return new cm.EditorView({ parent, extensions });
}

/** Sends the documents in order until one is refused. Returns the problems as `{from, to, message}`. */
async function submit(text, write, dryRun) {
  const documents = parse(text);
  const errors = documents.flatMap((document) => document.errors);
  if (errors.length)
    return errors.map(({ pos: [from, to], message }) => ({ from, to: Math.min(to, text.length), message }));
  if (!documents.length) throw new Error('The text holds no object.');
  for (const document of documents) {
    try {
      await write(document.toJS(), { dryRun, count: documents.length });
    } catch (error) {
      return complaints(error).map(({ field = '', message }) => {
        const [from, to] = locate(document.contents, field);
        return { from, to, message: field ? `${field}: ${message}` : message };
      });
    }
  }
  return [];
}

function Problems({ problems, view }) {
  function jump(from) {
    view.dispatch({ selection: { anchor: Math.min(from, view.state.doc.length) }, scrollIntoView: true });
    view.focus();
  }
  return html`
    <div class="notice bad problems" role="alert">
      ${problems.map(
        ({ from, line, message }) => html`
        <p><${Button} onClick=${() => jump(from)}>Line ${line}<//> ${message}</p>`,
      )}
    </div>`;
}

/**
 * Follows `text` until the user edits. `write(object, {dryRun, count, base})` sends one of `count` documents;
 * `base` is the text that the edit began with. Without `write`, nothing can be saved.
 */
export function Editor({ text, verb, write, onDone, children }) {
  const element = useRef();
  const own = useRef({}).current;
  const [draft, setDraft] = useState();
  const [problems, setProblems] = useState([]);
  const dirty = draft !== undefined;
  own.draft = draft;

  function show(found) {
    const { state } = own.view;
    const valid = found.filter(({ to }) => to <= state.doc.length);
    own.view.dispatch(
      cm.setDiagnostics(
        state,
        valid.map((problem) => ({ ...problem, severity: 'error' })),
      ),
    );
    if (valid.length) own.view.dispatch({ effects: cm.EditorView.scrollIntoView(valid[0].from, { y: 'center' }) });
    setProblems(valid.map((problem) => ({ ...problem, line: state.doc.lineAt(problem.from).number })));
  }
  own.send = async (dryRun) => {
    if (!write || own.busy) return;
    own.busy = true;
    const withBase = (object, options) => write(object, { ...options, base: own.base });
    const sent = draft ?? text;
    const found = await submit(sent, withBase, dryRun).catch(({ message }) => [{ from: 0, to: 0, message }]);
    own.busy = false;
    show(found);
    if (found.length) return;
    if (dryRun) return toast('The server accepts this. Nothing was changed.');
    // Text that was typed during the request is a new edit of the saved text.
    const newer = own.draft !== undefined && own.draft !== sent;
    if (newer) own.base = sent;
    else setDraft(undefined);
    onDone();
  };
  useLayoutEffect(() => {
    const onChange = (now) => setDraft(now === own.base ? undefined : now);
    own.view = createView(element.current, { onChange, onSave: () => own.send() });
    return () => own.view.destroy();
  }, []);
  useLayoutEffect(() => {
    if (dirty) unsaved.add(own);
    else {
      own.base = text;
      replaceText(own.view, text);
      show([]);
    }
    return () => unsaved.delete(own);
  }, [text, dirty]);
  return html`
    <div class="line">
      ${!dirty && children}
      <span class="muted grow">${write ? dirty && 'Unsaved changes' : 'You may not change this object.'}</span>
      <${Copy} text=${draft ?? text} label="Copy the YAML" />
      ${dirty && html`<${Button} onClick=${() => setDraft(undefined)}>Discard<//>`}
      ${
        write &&
        html`
        <${Button} onClick=${() => own.send('All')}>Check<//>
        <${Button} class="primary" onClick=${() => own.send()}>${verb}<//>`
      }
    </div>
    <div class="editor" ref=${element}></div>
    ${problems.length > 0 && html`<${Problems} problems=${problems} view=${own.view} />`}`;
}

/** Keeps the scroll position, and stays out of the undo history. */
function replaceText(view, insert) {
  const { scrollTop } = view.scrollDOM;
  const annotations = cm.Transaction.addToHistory.of(false);
  view.dispatch({ changes: { from: 0, to: view.state.doc.length, insert }, annotations });
  view.scrollDOM.scrollTop = scrollTop;
}
