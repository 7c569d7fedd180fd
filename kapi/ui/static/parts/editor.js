// The YAML editor. It shows syntax errors and the server's refusals at their lines.

import { problemsOf } from '../api/yaml.js';
import { unsaved } from '../lib/router.js';
import * as cm from '../vendor/codemirror.js';
import { html, useLayoutEffect, useRef, useState } from '../vendor/preact.js';
import { Button, nonce } from './basics.js';
import { Copy } from './overlays.js';

const COLOURS = cm.HighlightStyle.define([
  { tag: cm.tags.propertyName, color: 'var(--accent)' },
  { tag: cm.tags.string, color: 'var(--good)' },
  { tag: [cm.tags.comment, cm.tags.punctuation, cm.tags.meta], color: 'var(--muted)' },
]);

const locking = new cm.Compartment();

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
    locking.of([]),
    cm.EditorView.cspNonce.of(nonce),
    cm.EditorView.contentAttributes.of({ 'aria-label': 'YAML', tabindex: '0' }),
    cm.EditorView.updateListener.of(({ docChanged, state }) => docChanged && onChange(String(state.doc))),
  ];
  return new cm.EditorView({ parent, extensions });
}

/** From a problem's column to the end of its line. */
function rangeOf({ doc }, { line, column }) {
  const { from, to } = doc.line(Math.min(line, doc.lines));
  return { from: Math.min(from + column - 1, to), to };
}

function mark(view, problems) {
  const marks = problems
    .filter(({ line }) => line)
    .map((problem) => ({ ...rangeOf(view.state, problem), message: problem.message, severity: 'error' }));
  view.dispatch(cm.setDiagnostics(view.state, marks));
  if (marks.length) view.dispatch({ effects: cm.EditorView.scrollIntoView(marks[0].from, { y: 'center' }) });
}

function Problems({ problems, view }) {
  function jump(problem) {
    view.dispatch({ selection: { anchor: rangeOf(view.state, problem).from }, scrollIntoView: true });
    view.focus();
  }
  const line = (problem) => html`<${Button} onClick=${() => jump(problem)}>Line ${problem.line}<//>`;
  return html`
    <div class="notice bad problems" role="alert">
      ${problems.map((problem) => html`<p>${problem.line && line(problem)} ${problem.message}</p>`)}
    </div>`;
}

/**
 * Follows `source`, which has a `text` and may be `locked`, until the user edits. Without a source it keeps its text.
 * `write({text, base, seen, dryRun})` gets as `base` the source that the edit began with. It returns the source that
 * it has saved, if any. If its error has `latest`, the user can write again with that as `seen`.
 */
export function Editor({ source, verb, write, onDone, hint, children }) {
  const element = useRef();
  const own = useRef({}).current;
  const [draft, setDraft] = useState();
  const [{ problems = [], latest }, setRefusal] = useState({});
  const dirty = draft !== undefined;
  if (source && !dirty) own.base = source;
  const writable = Boolean(write && own.base && !own.base.locked);

  function show(refusal) {
    mark(own.view, refusal.problems ?? []);
    setRefusal(refusal);
  }
  own.onChange = (text) => setDraft(text === own.base.text ? undefined : text);
  own.send = async (options) => {
    if (!writable || own.busy) return;
    own.busy = true;
    const text = String(own.view.state.doc);
    try {
      const saved = await write({ text, base: own.base, ...options });
      show({});
      if (!saved) return;
      own.base = saved;
      own.onChange(String(own.view.state.doc)); // text that was typed during the request is a new edit
      onDone?.();
    } catch (error) {
      show({ problems: await problemsOf(error, text), latest: error.latest });
    } finally {
      own.busy = false;
    }
  };
  useLayoutEffect(() => {
    own.view = createView(element.current, { onChange: (text) => own.onChange(text), onSave: () => own.send() });
    return () => own.view.destroy();
  }, []);
  useLayoutEffect(() => {
    own.view.dispatch({ effects: locking.reconfigure(cm.EditorState.readOnly.of(!writable)) });
  }, [writable]);
  useLayoutEffect(() => {
    if (dirty) unsaved.add(own);
    else if (own.base) {
      replaceText(own.view, own.base.text);
      show({});
    }
    return () => unsaved.delete(own);
  }, [own.base?.text, dirty]);
  return html`
    <div class="line">
      ${!dirty && children}
      <span class="muted grow">${hint || (dirty && 'Unsaved changes')}</span>
      <${Copy} text=${draft ?? own.base?.text ?? ''} label="Copy the YAML" />
      ${dirty && html`<${Button} onClick=${() => setDraft(undefined)}>Discard<//>`}
      ${writable && latest && html`<${Button} onClick=${() => own.send({ seen: latest })}>Overwrite<//>`}
      ${
        writable &&
        html`
        <${Button} onClick=${() => own.send({ dryRun: 'All' })}>Check<//>
        <${Button} class="primary" onClick=${() => own.send()}>${verb}<//>`
      }
    </div>
    <div class="editor" ref=${element}></div>
    ${problems.length > 0 && html`<${Problems} problems=${problems} view=${own.view} />`}`;
}

/** Keeps the scroll position, and stays out of the undo history. */
function replaceText(view, insert) {
  if (insert === String(view.state.doc)) return;
  const { scrollTop } = view.scrollDOM;
  const annotations = cm.Transaction.addToHistory.of(false);
  view.dispatch({ changes: { from: 0, to: view.state.doc.length, insert }, annotations });
  view.scrollDOM.scrollTop = scrollTop;
}
