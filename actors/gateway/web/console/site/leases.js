/* leases: the page that lists leases and revokes them. The API returns all IDs in one call, but needs another call for
 * each lease's time and keys, so only the leases on the current page are read in full. */

import {call, link, PERMISSION_DENIED, range} from './api.js';
import {from64, fromPath, fromText, plain, toPath} from './bytes.js';
import {perform} from './outcome.js';
import {within} from './ranges.js';
import {may, mayChange, readKeys} from './session.js';
import {t} from './texts.js';
import {button, confirmButton, failure, keyLink, leaseName, mark, notice, number, seconds, table,
    waiting} from './ui.js';
import {h} from './view.js';

const PAGE_LEASES = 25;
const CALLS_AT_ONCE = 3; /* half of a browser's connections to one host, so that the header still refreshes */
const KEYS_SEARCHED = 1000;
const KEYS_SHOWN = 3;
const KEYS_KEPT = 200; /* a lease with more keys does not have them read again at each refresh */
const TYPING_MS = 250;

const state = {
    isOpen: false,
    query: '', typed: '', timer: 0,
    found: null,        /* the result of find() */
    first: 0,           /* the index of the first lease on the page */
    details: new Map(), /* by ID, for the leases on the page */
    expanded: '',       /* the lease that shows all of its kept keys */
    error: null,
    round: 0,           /* a refresh stops when a newer one starts */
    redraw: () => {},
};

/* Returns the IDs of all leases, or null if this user may not read the keys of every lease. */
async function allLeases() {
    try {
        return ((await call('/v3/lease/leases', {})).leases || []).map(({ID}) => ID);
    } catch (error) {
        if (error.code !== PERMISSION_DENIED) {
            throw error;
        }
        return null;
    }
}

/* Returns the leases of the first keys under a prefix. Like etcd, a member omits the lease from a keys-only response
 * unless it sorts by value. Such a request reads its whole range despite a limit, so a first one finds where to end. */
async function leasesOfKeys(prefix) {
    const {rows, more} = await readKeys(prefix, prefix, KEYS_SEARCHED);
    const ids = new Set();
    const parts = rows.length ? within(may.readable, {from: rows[0].key, end: rows.at(-1).key + '\0'}) : [];
    for (const {from, end} of parts) {
        (await range(from, end, {keys_only: true, sort_target: 'VALUE'})).rows.forEach((row) => ids.add(row.lease));
    }
    ids.delete('0');
    return {ids, more};
}

/* Returns the leases whose ID contains the query, and the leases of the keys that start with it. The query is one or
 * the other, but a text like "cafe" could be both. */
async function find(query) {
    /* The member logs each denied call, so the page does not repeat it. */
    const all = state.found?.total === null ? null : await allLeases();
    const {ids, more} = all && !query ? {ids: new Set(), more: false} : await leasesOfKeys(query);
    const digits = query.toLowerCase();
    const isWholeId = /^[0-9a-f]{16}$/.test(digits);
    const candidates = all || (isWholeId ? [String(BigInt.asIntN(64, BigInt('0x' + digits)))] : []);
    const leases = [...new Set([...ids, ...candidates])].map((id) => ({id, name: leaseName(id)}))
        .filter(({id, name}) => ids.has(id) || id === query || name.includes(digits));
    return {leases: leases.sort((a, b) => (a.name < b.name ? -1 : 1)), total: all && all.length, isCut: more};
}

/* Reads a lease's time and keys. `keys` is null if the user may not read all of them. */
async function readLease(id, known) {
    const keepsKeys = known?.count > KEYS_KEPT || known?.keys === null;
    const ask = (keys) => call('/v3/lease/timetolive', {ID: id, keys});
    let isDenied = false;
    const answer = await ask(!keepsKeys).catch((error) => {
        isDenied = error.code === PERMISSION_DENIED;
        return isDenied ? ask(false) : Promise.reject(error);
    });
    const time = {left: Number(answer.TTL || 0), granted: Number(answer.grantedTTL || 0)};
    if (keepsKeys) {
        return {...known, ...time};
    }
    const keys = (answer.keys || []).map(from64);
    return {...time, keys: isDenied ? null : keys.slice(0, KEYS_KEPT), count: keys.length,
        mayRevoke: !isDenied && keys.every(mayChange)};
}

const shown = () => state.found.leases.slice(state.first, state.first + PAGE_LEASES);

/* Only the leader knows how much time a lease has left. Without one, each call would wait for its timeout. */
async function readPage(isCurrent) {
    const queue = link.hasLeader ? shown().map(({id}) => id) : [];
    state.details = new Map(shown().map(({id}) => [id, state.details.get(id)]));
    await Promise.all(Array.from({length: CALLS_AT_ONCE}, async () => {
        while (queue.length && isCurrent()) {
            const id = queue.shift();
            const details = await readLease(id, state.details.get(id));
            if (isCurrent()) {
                state.details.set(id, details);
                state.redraw();
            }
        }
    }));
}

async function refresh(keepsList = false) {
    const round = ++state.round;
    const isCurrent = () => round === state.round;
    try {
        const found = keepsList ? state.found : await find(state.query);
        if (isCurrent()) {
            const lastPage = Math.max(0, Math.ceil(found.leases.length / PAGE_LEASES) - 1);
            Object.assign(state, {found, error: null, first: Math.min(state.first, lastPage * PAGE_LEASES)});
            await readPage(isCurrent);
        }
    } catch (error) {
        state.error = isCurrent() ? error : state.error;
    }
    state.redraw();
}

/* The keys are read again first, so that the report does not rely on a count from an earlier refresh. */
async function revoke({id, name}) {
    await perform(async () => {
        const {count} = await readLease(id);
        await call('/v3/lease/revoke', {ID: id});
        return t(count === 0 ? 'revoked-empty' : count === 1 ? 'revoked-one' : 'revoked-many', name, number(count));
    });
    await refresh();
}

/* ---- the list ---- */

function keysCell(id, {keys, count}) {
    if (!count) {
        return h('span', {class: 'none'}, t(keys ? 'lease-empty' : 'keys-denied'));
    }
    const listed = state.expanded === id ? keys : keys.slice(0, KEYS_SHOWN);
    const rest = t('and-more', number(count - listed.length));
    const expand = () => {
        state.expanded = id;
        state.redraw();
    };
    return h('span', {class: 'several'}, listed.map((key) => keyLink(key)),
        listed.length < keys.length ? button(rest, expand, {class: 'link'}) : listed.length < count && rest);
}

function row(lease) {
    const {id, name} = lease;
    const details = state.details.get(id);
    const isLive = link.hasLeader && !link.lostSince && !state.error;
    const title = h('code', null, name);
    if (!details || details.left < 0) {
        return {key: id, cells: [title, details ? mark('off', t('lease-gone')) : isLive ? '…' : '–', '', '']};
    }
    const {left, granted, count} = details;
    const question = t(count === 0 ? 'revoke-empty' : count === 1 ? 'revoke-one' : 'revoke-many', number(count));
    return {key: id, cells: [
        title,
        [isLive ? seconds(left) : '–', h('span', {class: 'of'}, ' / ' + seconds(granted))],
        keysCell(id, details),
        isLive && may.writes && details.mayRevoke ? confirmButton({id: 'lease ' + id, text: t('revoke'),
            label: t('revoke') + ': ' + name, question, run: () => revoke(lease), redraw: state.redraw}) : '',
    ]};
}

function pager() {
    const {length} = state.found.leases;
    const turn = (text, first) => button(text, () => {
        state.first = first;
        refresh(true);
    }, {disabled: first < 0 || first >= length});
    return length > PAGE_LEASES && h('div', {class: 'buttons pager'},
        h('span', {class: 'hint'},
            t('range-of', number(state.first + 1), number(state.first + shown().length), number(length))),
        turn(t('previous'), state.first - PAGE_LEASES), turn(t('next'), state.first + PAGE_LEASES));
}

function list() {
    const {leases, total, isCut} = state.found;
    const heads = [{text: t('lease')}, {text: t('time-to-live'), class: 'num'}, {text: t('keys')},
        {text: '', class: 'act'}];
    return [total === null && h('p', {class: 'hint'}, t('own-leases')),
        isCut && h('p', {class: 'hint'}, t('keys-searched', number(KEYS_SEARCHED))),
        leases.length ? table(t('leases'), heads, shown().map(row))
            : notice('empty', t(state.query ? 'no-lease-matches' : 'no-leases'))];
}

/* The query is in the URL, so that other pages can link to a lease. Typing replaces the entry in the browser's
 * history, so that Back leaves the page. It causes no hashchange event, which could arrive after the next keystroke and
 * undo it. */
function searchField() {
    const search = () => {
        Object.assign(state, {query: fromText(state.typed.trim()), first: 0});
        history.replaceState(null, '', '#/leases/' + toPath(state.query));
        refresh();
    };
    const type = (event) => {
        state.typed = event.currentTarget.value;
        clearTimeout(state.timer);
        state.timer = setTimeout(search, TYPING_MS);
    };
    return h('input', {type: 'search', value: state.typed, oninput: type, placeholder: t('find-lease'),
        'aria-label': t('find-lease'), spellcheck: 'false', autocapitalize: 'off', autocomplete: 'off'});
}

export const page = {
    id: 'leases',
    every: 5000,
    refresh: () => refresh(),
    enter(path, redraw) {
        const {isOpen} = state;
        const query = fromPath(path);
        clearTimeout(state.timer);
        Object.assign(state, {query, typed: plain(query), first: 0, isOpen: true, redraw});
        if (isOpen) {
            refresh(); /* app.js refreshes a page only when it opens */
        }
    },
    leave() {
        clearTimeout(state.timer);
        Object.assign(state, {isOpen: false, found: null, error: null, details: new Map(), round: state.round + 1});
    },
    view() {
        const {found, error} = state;
        const total = found && found.total !== null && h('small', null, number(found.total));
        return [h('header', {class: 'bar'}, h('h1', null, t('leases'), total), searchField(), found && pager()),
            error && !(found && link.lostSince) && failure(error), found ? list() : !error && waiting()];
    },
};
