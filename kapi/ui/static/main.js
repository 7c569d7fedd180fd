// The entry point: the sign-in page or the dashboard.

import { patiently } from './api/client.js';
import { discover } from './api/kinds.js';
import { restoreScope } from './api/scope.js';
import { ended, resume, user } from './api/session.js';
import { route } from './lib/router.js';
import { useAsync, useCell } from './lib/state.js';
import { lazy, Pending } from './parts/basics.js';
import { Shell } from './parts/shell.js';
import { html, render } from './vendor/preact.js';

const SignIn = lazy(() => import('./pages/signin.js'));

function SignedIn() {
  const ready = useAsync(() => Promise.all([patiently(discover), restoreScope()]), []);
  if (route.value.params.next === 'swagger') return location.replace('../swagger-ui/');
  return ready.value ? html`<${Shell} />` : html`<${Pending} of=${ready} />`;
}

function App() {
  const resumed = useAsync(resume, []);
  const again = useCell(ended);
  if (useCell(user)) return html`<${SignedIn} />${again && html`<${SignIn} again />`}`;
  return resumed.loading ? html`<${Pending} of=${resumed} />` : html`<${SignIn} problem=${resumed.error} />`;
}

render(html`<${App} />`, document.querySelector('#app'));
