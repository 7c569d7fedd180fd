// Who is signed in. The token stays in the tab's session storage; a new tab asks the open ones for it.

import { unsaved } from '../lib/router.js';
import { Cell, pause, refresh } from '../lib/state.js';
import { patiently, post, rejection, send, token } from './client.js';

const ASK_TABS_MS = 150;
const WHOAMI = '/apis/authentication.k8s.io/v1/selfsubjectreviews';
const tabs = new BroadcastChannel('kubeling');

export const user = new Cell();
/** True while the session has ended, but the page stays for the sake of its unsaved text. */
export const ended = new Cell(false);

/** The parameters of a link from `kctl dashboard`. They leave the address at once. */
export const invitation = new URLSearchParams(/^#(token|code)=/.test(location.hash) ? location.hash.slice(1) : '');
if (invitation.size) history.replaceState(null, '', '#/');

async function identify() {
  const review = { apiVersion: 'authentication.k8s.io/v1', kind: 'SelfSubjectReview' };
  user.set((await post(WHOAMI, review)).status.userInfo);
}

export async function signIn(given) {
  if (!/^[!-~]+$/.test(given)) throw new Error('A token is one word of ASCII characters.');
  token.set(given);
  try {
    await identify();
  } catch (error) {
    if (error.code !== 401) throw error;
    token.set('');
    throw new Error(error.message === 'Unauthorized' ? 'The token is wrong or has expired.' : error.message);
  }
}

/** Signs in by link, earlier token or client certificate, if there is one. */
export async function resume() {
  if (invitation.has('code')) {
    const response = await send('/ui/session', { method: 'POST', body: invitation.get('code') });
    token.set((await response.json()).token);
  } else if (invitation.has('token')) token.set(invitation.get('token'));
  if (!token.value) {
    tabs.postMessage({ ask: true });
    await Promise.race([pause(ASK_TABS_MS), token.next()]);
  }
  if (token.value) return patiently(() => signIn(token.value));
  if (document.documentElement.dataset.credentials === 'true') await patiently(identify);
}

/** Goes on with the page of a session that has ended. Another user must not get it. */
export async function signInAgain(given) {
  const before = user.value;
  const { username } = before;
  await signIn(given);
  if (user.value.username !== username) {
    token.set('');
    user.set(before);
    throw new Error(`This token is not one of ${username}.`);
  }
  ended.set(false);
  refresh.set(Date.now());
}

/** Reloading drops all data of the session, and `resume` then reports why it ended. */
export function restart() {
  unsaved.clear();
  location.reload();
}

const end = () => (unsaved.size ? ended.set(true) : restart());

function forget() {
  token.set('');
  end();
}

export function signOut() {
  tabs.postMessage({ signOut: token.value });
  forget();
}

tabs.onmessage = ({ data }) => {
  if (data.ask && user.value) tabs.postMessage({ token: token.value });
  if (data.token && !token.value && !user.value) token.set(data.token);
  if (data.signOut === token.value) forget();
};

// A 401 may also come from an aggregated server, so the session is checked before it is ended.
rejection.subscribe((path) => {
  if (user.value && !ended.value && path !== WHOAMI) identify().catch((error) => error.code === 401 && end());
});
