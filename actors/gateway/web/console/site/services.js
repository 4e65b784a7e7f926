/* services: the page that lists service instances, their leases' remaining time and recent events
 * (docs/concepts/services.md). */

import {call, get, history, isTransient, link, put, range} from './api.js';
import {fromText, plain, prefixEnd, toText} from './bytes.js';
import {follow} from './follow.js';
import {mayChange, mayRead} from './session.js';
import {t} from './texts.js';
import {button, failure, keyLink, mark, moment, name, notice, safeText, seconds, table, waiting} from './ui.js';
import {h} from './view.js';

const ROOT = '/services/';
const RECENT_EVENTS_MAX = 30;
const LATELY_MS = 3600e3;
const LEASES_AT_ONCE = 200;
const INSTANCES_AT_ONCE = 1000;

const state = {found: new Map(), has: false, link: 'wait', recent: [], leases: new Map(), end: null,
    suspects: [], hasExpiries: false, asksForSuspects: false, mustReloadRecent: false, error: null, busy: '',
    redraw: () => {}};

/** Parses a key and its value as a service instance. Returns null if they are not one. */
export function instanceOf(key, value) {
    const parts = key.slice(ROOT.length).split('/');
    try {
        const json = JSON.parse(toText(value));
        return parts.length === 2 && parts[0] && parts[1] && typeof json.address === 'string'
            ? {service: parts[0], instance: parts[1], address: json.address, weight: json.weight ?? 1,
                state: json.state || 'ready',
                reason: typeof json.reason === 'string' ? json.reason : '', metadata: json.metadata
                    || {}, json} : null;
    } catch {
        return null;
    }
}

/* Returns the event to show for a change of an instance, or '' if there is nothing to show. */
function eventOf(change, before, now) {
    const what = !before && now ? 'came' : before && !now ? 'went' : before && now
        && before.state !== now.state ? 'is-' + now.state : '';
    return what && {...change, what, id: change.revision + change.key};
}

function take(change, isState) {
    const before = state.found.get(change.key);
    const now = change.isDelete ? null : instanceOf(change.key, change.value);
    if (now) {
        state.found.set(change.key, {...now, key: change.key, lease: change.lease});
    } else {
        state.found.delete(change.key);
    }
    const event = !isState && eventOf(change, before, now);
    state.recent = event ? [event, ...state.recent].slice(0, RECENT_EVENTS_MAX) : state.recent;
}

/* Loads the events from before the page was opened. The history also records why each instance was removed.
 * The page is usable without past events, so an error is not shown. After a transient one, the next refresh retries. */
async function loadRecent(redraw) {
    state.mustReloadRecent = false;
    const {changes, isCut} = await history(ROOT, false, Date.now() - LATELY_MS).catch((error) => {
        state.mustReloadRecent ||= isTransient(error);
        throw error;
    });
    /* Reads may complete out of order, so an older one must not clear the flag. */
    state.hasExpiries ||= isCut || changes.some((each) => each.removal === 'EXPIRED');
    suspects(redraw);
    const events = changes.map((each) => eventOf(each, each.before && instanceOf(each.key, each.before.value),
        each.isDelete ? null : instanceOf(each.key, each.row.value))).filter(Boolean);
    const known = new Set(events.map((each) => each.id));
    state.recent = [...state.recent.filter((each) => !known.has(each.id)), ...events].slice(0, RECENT_EVENTS_MAX);
    redraw();
}

/* Reads the instances once. This is the fallback without a leader, when there is no event stream. */
async function readOnce(redraw) {
    const {rows} = await range(ROOT, prefixEnd(ROOT), {limit: INSTANCES_AT_ONCE});
    if (!state.has) {
        rows.forEach((row) => take({...row, isDelete: false}, true));
        state.has = true;
        redraw();
    }
}

async function leases() {
    const held = new Set([...state.found.values()].map((each) => each.lease));
    const wanted = [...held].filter((id) => id !== '0').slice(0, LEASES_AT_ONCE);
    /* If the request fails, keep the last known times. */
    const ask = (ID) => call('/v3/lease/timetolive', {ID}).then((each) =>
        ({left: Number(each.TTL || 0), of: Number(each.grantedTTL || 0)}), () => state.leases.get(ID));
    const times = await Promise.all(wanted.map(ask));
    state.leases = new Map(wanted.map((id, i) => [id, times[i]]));
}

/* Fetches the suspects. They have no key, so the member computes them, as it does for DNS. On failure the last list is
 * kept. The request makes the member watch all services for some minutes, so it is sent only if there may be
 * suspects. */
async function suspects(redraw) {
    const mayBeSome = state.hasExpiries || state.suspects.length > 0
        || [...state.found.values()].some((each) => each.json.suspect_ms > LATELY_MS);
    if (!mayBeSome || state.asksForSuspects || !link.hasLeader || state.link === 'refused') {
        return;
    }
    state.asksForSuspects = true;
    const groups = await call('/v3/targets?suspects=only').catch(() => null);
    state.asksForSuspects = false;
    if (groups) {
        state.suspects = groups.slice(0, INSTANCES_AT_ONCE).map(({labels}) => ({
            service: labels.__meta_quoral_service, instance: labels.__meta_quoral_instance,
            key: ROOT + labels.__meta_quoral_service + '/' + labels.__meta_quoral_instance,
            address: labels.__meta_quoral_address, state: 'suspect', isSuspect: true}));
        redraw();
    }
}

async function drain(instance, redraw) {
    state.busy = instance.key;
    state.error = null;
    redraw();
    try {
        const {row} = await get(instance.key);
        const now = row && instanceOf(row.key, row.value);
        const draining = now && fromText(JSON.stringify({...now.json, state: 'draining'}));
        const other = now && await put(row.key, draining, row);
        state.error = other || !now ? {code: 9, message: t('changed-meanwhile')} : null;
    } catch (error) {
        state.error = error;
    }
    state.busy = '';
    redraw();
}

const MARKS = {ready: 'good', unready: 'off', draining: 'half', suspect: 'warn'};

function stateOf(instance) {
    const known = t('is-' + instance.state);
    return [mark(MARKS[instance.state] || 'warn', known || safeText(instance.state)),
        instance.reason ? h('small', null, safeText(instance.reason)) : ''];
}

function left(instance) {
    const lease = state.leases.get(instance.lease);
    return instance.isSuspect ? h('span', {class: 'none'}, t('lease-expired'))
        : instance.lease === '0' ? h('span', {class: 'none'}, t('no-lease')) : !lease ? '…'
        : [seconds(Math.max(0, lease.left)), h('span', {class: 'of'}, ' / ' + seconds(lease.of))];
}

function row(instance, redraw) {
    const canDrain = !instance.isSuspect && instance.state !== 'draining' && mayChange(instance.key);
    return {key: instance.key, cells: [
        keyLink(instance.key, instance.instance),
        stateOf(instance),
        safeText(instance.address),
        instance.isSuspect ? '' : String(instance.weight),
        left(instance),
        canDrain ? button(t('drain'), () => drain(instance, redraw),
            {disabled: state.busy === instance.key, title: t('drain-says'),
                'aria-label': t('drain') + ': ' + plain(instance.instance)}) : '',
    ]};
}

function service(id, instances, redraw) {
    const ready = instances.filter((each) => each.state === 'ready' && each.weight !== 0).length;
    const heads = [{text: t('instance')}, {text: t('state')}, {text: t('address')}, {text: t('weight'), class: 'num'},
        {text: t('lease-left'), class: 'num'}, {text: '', class: 'act'}];
    return h('section', {key: id},
        h('h2', null, name(id),
            h('small', null, ready ? t('ready-of', ready, instances.length) : mark('warn', t('none-ready')))),
        table(id, heads, instances.map((each) => row(each, redraw))));
}

function eventRow(event) {
    return h('li', {key: event.id}, moment(event.time), h('span', null, t(event.what) || safeText(event.what)),
        keyLink(event.key), h('span', {class: 'who'}, t('removal-' + event.removal) || safeText(event.user)));
}

function recentEvents() {
    return h('section', null, h('h2', null, t('lately')),
        state.recent.length ? h('ol', {class: 'events'}, state.recent.map(eventRow))
            : h('p', {class: 'hint'}, t('none-since')));
}

function list(redraw) {
    if (state.link === 'refused') {
        return notice('error', t('not-allowed'));
    }
    const listed = [...state.found.values(), ...state.suspects.filter((each) => !state.found.has(each.key))];
    if (!listed.length) {
        const example = 'quoralctl service run --name resize --addr tcp://w1:5555 -- sleep infinity';
        return state.has ? notice('empty', t('no-services'), h('code', null, example)) : waiting();
    }
    const services = new Map();
    for (const each of listed.sort((a, b) => (a.key < b.key ? -1 : 1))) {
        services.set(each.service, [...(services.get(each.service) || []), each]);
    }
    return [state.error ? failure(state.error) : '', [...services].map(([id, all]) => service(id, all, redraw))];
}

export const page = {
    id: 'services',
    isOffered: () => mayRead(ROOT),
    every: 2000,
    refresh(redraw) {
        if (state.mustReloadRecent) {
            loadRecent(redraw).catch(() => {});
        }
        suspects(redraw); /* not awaited: a member without a leader may take seconds */
        return leases();
    },
    enter(path, redraw) {
        state.redraw = redraw;
        state.recent = [];
        state.hasExpiries = false;
        loadRecent(redraw).catch(() => {}); /* without a leader, the stream does not start */
        state.end = follow(ROOT, {
            onevent(changes, isState, begins) {
                if (begins) {
                    state.found.clear();
                }
                const first = !state.has;
                state.has = true;
                changes.forEach((change) => take(change, isState));
                /* The stream's initial state omits instances that were removed after the last history read. */
                if (begins || changes.some((change) => change.isDelete)) {
                    loadRecent(redraw).catch(() => {});
                }
                if (first) {
                    leases().then(redraw, () => {});
                }
                redraw();
            },
            onlink(is) {
                state.link = is;
                if (is === 'lost' && !state.has) {
                    readOnce(redraw).catch(() => {});
                }
                redraw();
            },
        });
    },
    leave() {
        state.end?.();
        state.has = false;
        state.suspects = [];
    },
    view(redraw) {
        return [h('h1', {class: 'unseen'}, t('services')), list(redraw), state.has ? recentEvents() : ''];
    },
};
