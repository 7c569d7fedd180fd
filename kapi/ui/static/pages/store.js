// The Raft members of the store: who leads, in which term, and how far the others lag.

import { electionsOf, useStore } from '../api/store.js';
import { bytes, dateAndTime } from '../lib/format.js';
import { Age, Card, Empty, Facts, Grid, Heading, Note, Pending, Status } from '../parts/basics.js';
import { html } from '../vendor/preact.js';

const ROLES = { leader: 'good', follower: 'info', unreachable: 'bad' };
const ENTRIES = 16;

/** The newest entries of the cluster's log, as this member has them. */
function LogTail({ member, newest }) {
  const indexes = Array.from({ length: ENTRIES }, (_, i) => newest - ENTRIES + 1 + i);
  const stateOf = (index) => (index <= member.commit_index ? 'good' : index <= member.last_index ? 'warn' : 'missing');
  return html`<div class="entries-bar">${indexes.map((i) => html`<i key=${i} class=${stateOf(i)} />`)}</div>`;
}

/** A member has the name of its process, such as `store-2`, unless it was replaced and so has another id. */
function nameOf(id, members, builtIn) {
  return builtIn && members[id - 1]?.member === id ? `store-${id}` : `Member ${id ?? ''}`;
}

function Member({ member, name, newest }) {
  const role = member.error ? 'unreachable' : member.role;
  const tone = ROLES[role] ?? 'warn';
  const facts = [
    ['Address', member.address],
    ['Version', member.version],
    ['Last entry', member.last_index],
    ['Committed', member.commit_index],
    ['Applied', member.applied_index],
    ['Data', member.db_used_bytes && bytes(member.db_used_bytes)],
    ['Alarms', member.alarms?.join(', ')],
  ];
  return html`
    <div class="member ${tone}">
      <${Card} title=${name} aside=${html`<${Status} text=${role} tone=${tone} />`}>
        <dl class="figures">
          <div><dt>Term</dt><dd>${member.term ?? '–'}</dd></div>
          <div><dt>Lag in entries</dt><dd>${member.role ? newest - member.last_index : '–'}</dd></div>
        </dl>
        <${LogTail} member=${member} newest=${newest} />
        <${Facts} of=${facts} />
      <//>
    </div>`;
}

function Members({ driver, members, lost }) {
  if (lost) return html`<${Note}>The connection to the API server was lost. Reconnecting…<//>`;
  if (!members.length) return html`<${Empty}>The storage driver “${driver}” reports no members.<//>`;
  if (members.some(({ denied }) => denied)) {
    return html`<${Empty}>etcd does not show its members to the user of this cluster.<//>`;
  }
  const builtIn = driver === 'kstore';
  const name = (id) => nameOf(id, members, builtIn);
  const up = members.filter(({ error }) => !error);
  const term = Math.max(...up.map((member) => member.term));
  // The URL of an etcd may list only followers.
  const leader = up.find((member) => member.term === term && (builtIn ? member.role === 'leader' : member.leader));
  const majority = Math.floor((up[0]?.voters ?? members).length / 2) + 1;
  const newest = Math.max(...members.map((member) => member.last_index ?? 0));
  const leaderless = up.length < majority ? 'There is no quorum, so writes fail.' : 'An election is under way.';
  const elections = electionsOf(members).map(({ term, leader, time }) => [
    term,
    name(leader),
    dateAndTime(time),
    html`<${Age} time=${time} suffix=" ago" />`,
  ]);
  return html`
    <p class="notice ${leader ? (up.length < members.length ? 'warn' : 'good') : 'bad'}" role="status">
      <b>${leader ? `${name(leader.leader ?? leader.member)} leads term ${term}.` : leaderless}</b>
      ${` ${up.length} of ${members.length} members answer.${builtIn ? ` A write needs ${majority}.` : ''}`}
    </p>
    <div class="columns">
      ${members.map((member) => html`<${Member} member=${member} name=${name(member.member)} newest=${newest} />`)}
    </div>
    <p class="muted">
      Each square is one of the last ${ENTRIES} log entries: green if committed, amber if only stored, empty if missing.
      ${builtIn && up.length > majority && html` To see an election, run <code>kctl chaos kill store-leader</code>.`}
    </p>
    ${builtIn && html`<${Card} title="Elections"><${Grid} columns=${['Term', 'Leader', 'Time', 'Age']} rows=${elections} /><//>`}`;
}

export default function Store() {
  const store = useStore();
  return html`
    <${Heading} title="Store" note="The replicated log that holds every object" />
    ${store.value ? html`<${Members} ...${store.value} />` : html`<${Pending} of=${store} />`}`;
}
