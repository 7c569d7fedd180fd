// The sign-in form: as the first page, and in front of a page whose session has ended.

import { restart, signIn, signInAgain, user } from '../api/session.js';
import { Button, Problem } from '../parts/basics.js';
import { Dialog } from '../parts/overlays.js';
import { html, useState } from '../vendor/preact.js';

function TokenForm({ submit, problem, children, ...rest }) {
  const [error, setError] = useState(problem);
  function onSubmit(event) {
    event.preventDefault();
    submit(event.target.token.value.trim()).catch(setError);
  }
  return html`
    <form onSubmit=${onSubmit} ...${rest}>
      ${children}
      <label class="field">Token<input name="token" type="password" autocomplete="off" required autofocus /></label>
      <${Problem} error=${error} />
      <${Button} type="submit" class="primary">Sign in<//>
      <p class="muted">For a service account: <code>kubectl create token NAME</code></p>
    </form>`;
}

const Again = () => html`
  <${Dialog} title="Your session has ended">
    <${TokenForm} class="stack" submit=${signInAgain}>
      <p>Your text is not saved yet. To go on, paste a new token of ${user.value.username}.</p>
    <//>
    <${Button} onClick=${restart}>Discard the text<//>
  <//>`;

export default function SignIn({ problem, again }) {
  if (again) return html`<${Again} />`;
  return html`
    <main class="signin">
      <${TokenForm} class="card" submit=${signIn} problem=${problem}>
        <img src="logo.svg" alt="" width="44" height="44" />
        <h1>Sign in to Kubeling</h1>
        <p class="muted">Run <code>kctl dashboard</code> to sign in with your kubeconfig, or paste a token.</p>
      <//>
    </main>`;
}
