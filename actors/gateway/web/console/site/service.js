/* service: the page of one service: its instances by address, and its recent changes (docs/guides/monitoring.md). */

import {call, get, link, put, range} from './api.js';
import {fromText, prefixEnd, toText} from './bytes.js';
import {perform, refuse} from './outcome.js';
import {changeText, healthMark, instanceCount, isStale, layoutBadge, Listing, otherInstances, otherLayouts, OWN_LAYOUT,
    skippedSection} from './service_parts.js';
import {mayChange, mayRead} from './session.js';
import {t} from './texts.js';
import {choice, clock, confirmButton, failure, joined, keyLink, mark, moment, notice, number, safeText, table,
    waiting} from './ui.js';
import {h} from './view.js';

const ROWS = 50;
const CHANGES_MAX = 50; /* LIMIT_SERVICE_CHANGES */
const SHARDS_MAX = 10000;
const TEXT_MAX = 120; /* characters of an address or a metadata entry; the key has the rest */
const PAIRS_MAX = 8;
const RANGES_MAX = 4;
const NOT_FOUND = 5;
/* Shards and applied revisions are read for the whole service, so they are read less often the larger it is: every 30
 * seconds with 10,000 instances or shards. */
const EXTRAS_MS_EACH = 3;
const EXTRAS_FRESH_MS = 6000;

const STATE_MARKS = {ready: 'good', unready: 'warn', draining: 'half', suspect: 'warn'};
const CHANGE_MARKS = {registered: 'good', ready: 'good', unready: 'warn', draining: 'half', expired: 'bad'};

let state = null;

export function open(name) {
    state = {name, listing: new Listing('instances', ROWS, {name, state: ''}),
        shards: null, applied: null, extrasAt: 0, extrasDue: 0};
}

/* ---- shards and applied revisions, which only services in Quoral's own layout have ---- */

function ownerOf(row) {
    try {
        return JSON.parse(toText(row.value)).instance;
    } catch {
        return undefined;
    }
}

/* Returns the number of shards and each instance's shards, or null if the service has none. */
async function readShards(name) {
    const prefix = '/shards/' + name + '/';
    const count = mayRead(prefix) && Number((await get(prefix + 'count')).row?.value);
    if (!Number.isInteger(count) || count < 1 || count > SHARDS_MAX) {
        return null;
    }
    const {rows} = await range(prefix + '0', prefixEnd(prefix + '9'), {limit: SHARDS_MAX});
    const shards = {count, owned: 0, of: new Map()};
    for (const row of rows) {
        const [shard, owner] = [Number(row.key.slice(prefix.length)), ownerOf(row)];
        if (Number.isInteger(shard) && shard < count && typeof owner === 'string') {
            shards.of.set(owner, shards.of.get(owner) || []).get(owner).push(shard);
            shards.owned++;
        }
    }
    return shards;
}

/* Returns the revision that each instance has reported, for those that follow keys, or null if none does. */
async function readApplied(name) {
    const {instances = []} = await call('/v3/quoral/applied', {service: name});
    const following = instances.filter((each) => each.state !== 'NOT_FOLLOWING' && !each.expired);
    return following.length ? new Map(following.map((each) => [each.name, Number(each.revision || 0)])) : null;
}

/* On failure the earlier values stay, and the page says how old they are. */
async function refreshExtras(of, service) {
    of.extrasDue = Infinity;
    const [shards, applied] = await Promise.allSettled([readShards(of.name), readApplied(of.name)]);
    of.shards = shards.status === 'fulfilled' ? shards.value : of.shards;
    of.applied = applied.status === 'fulfilled' ? applied.value : of.applied;
    const hasFailed = shards.status === 'rejected' || applied.status === 'rejected';
    of.extrasAt = of.extrasAt && hasFailed ? of.extrasAt : Date.now();
    of.extrasDue = Date.now() + EXTRAS_MS_EACH * Math.max(instanceCount(service), of.shards?.count || 0);
}

export async function refresh(redraw) {
    const of = state; /* the user may open another service meanwhile */
    await of.listing.load();
    const service = !of.listing.error && of.listing.answer?.service;
    if (service && service.layouts.includes(OWN_LAYOUT) && link.hasLeader && Date.now() >= of.extrasDue) {
        refreshExtras(of, service).then(redraw); /* not awaited, so that it never delays the instances */
    }
}

/* ---- draining ---- */

/* Rewrites the key with a compare-and-swap, unless it now belongs to another address. Returns whether it did. */
async function writeDraining(instance) {
    const {row} = await get(instance.key);
    let json = null;
    try {
        json = JSON.parse(toText(row.value));
    } catch {
        return false;
    }
    return json?.address === instance.address
        && !await put(row.key, fromText(JSON.stringify({...json, state: 'draining'})), row);
}

async function drain(instance, redraw) {
    const of = state;
    await perform(async () => (await writeDraining(instance)
        ? t('drain-done', instance.name, of.name, shortened(instance.address)) : refuse(t('drain-conflict'))));
    await of.listing.load();
    redraw();
}

/* A drain makes the instance exit, and rows move while the page refreshes, so it takes a second click. */
function drainButtons(service, instance, redraw) {
    if (instance.layout !== OWN_LAYOUT || !['ready', 'unready'].includes(instance.state) || !mayChange(instance.key)) {
        return '';
    }
    const isLast = service.ready === 1 && instance.state === 'ready' && instance.weight > 0;
    return confirmButton({id: 'drain ' + instance.key, text: t('drain'), label: t('drain') + ': ' + instance.name,
        question: t(isLast ? 'drain-last' : 'drain-says'), run: () => drain(instance, redraw), redraw});
}

/* ---- instances ---- */

function shortened(text) {
    return text.length > TEXT_MAX ? text.slice(0, TEXT_MAX) + '…' : text;
}

function metadataOf(instance) {
    const pairs = Object.entries(instance.metadata);
    return !pairs.length ? '' : h('ul', {class: 'pairs'},
        pairs.slice(0, PAIRS_MAX).map(([name, value]) => h('li', null, safeText(shortened(name + '=' + value)))),
        pairs.length > PAIRS_MAX ? h('li', {class: 'none'}, t('and-more', pairs.length - PAIRS_MAX)) : '');
}

/* Renders the number of shards, and the first of them as ranges, such as "0–3, 7". */
function shardsOf(instance) {
    const shards = [...state.shards.of.get(instance.name) || []].sort((a, b) => a - b);
    const firsts = shards.filter((each, i) => shards[i - 1] !== each - 1);
    const lasts = shards.filter((each, i) => shards[i + 1] !== each + 1);
    const ranges = firsts.map((first, i) => (first === lasts[i] ? first : first + '–' + lasts[i]));
    const shown = ranges.slice(0, RANGES_MAX).join(', ') + (ranges.length > RANGES_MAX ? ', …' : '');
    return [number(shards.length), shards.length ? h('small', {title: ranges.join(', ')}, '(' + shown + ')') : ''];
}

function appliedOf(instance) {
    const revision = state.applied.get(instance.name);
    return revision ? String(revision) : h('span', {class: 'none'}, revision === 0 ? t('none-yet') : '–');
}

function stateOf(instance) {
    return [mark(STATE_MARKS[instance.state], t('is-' + instance.state)),
        instance.until_ms ? h('small', null, t('suspect-until', clock(instance.until_ms))) : '',
        ...(instance.warnings || []).map((id) => h('div', null, mark('warn', t('warning-' + id)))),
        instance.health_error ? h('small', {class: 'health-error'}, safeText(instance.health_error)) : ''];
}

function nameOf(service, instance) {
    const isMarked = service.layouts.length > 1 && instance.layout !== OWN_LAYOUT;
    return [keyLink(fromText(instance.key), instance.name),
        isMarked ? h('span', {class: 'badge'}, t('layout-read-only', instance.layout)) : ''];
}

function instanceTable({service, instances}, redraw) {
    const drains = new Map(instances.map((each) => [each, drainButtons(service, each, redraw)]));
    const columns = [
        {text: t('address'), cell: (each) => safeText(shortened(each.address)), class: 'address'},
        {text: t('state'), cell: stateOf},
        {text: t('instance'), cell: (each) => nameOf(service, each)},
        instances.some((each) => each.host) && {text: t('host'), cell: (each) => safeText(shortened(each.host || '–'))},
        {text: t('weight'), cell: (each) => number(each.weight), class: 'num'},
        instances.some((each) => Object.keys(each.metadata).length)
            && {text: t('metadata'), cell: metadataOf, class: 'wide'},
        state.shards && {text: t('shards'), cell: shardsOf, class: 'shards'},
        state.applied && {text: t('applied-revision'), cell: appliedOf, class: 'num applied'},
        [...drains.values()].some(Boolean) && {text: '', cell: (each) => drains.get(each), class: 'act'},
    ].filter(Boolean);
    return table(t('instances'), columns,
        instances.map((each) => ({key: each.name, cells: columns.map((column) => column.cell(each))})));
}

/* Offers the states that instances are in, if there is more than one. */
function stateFilter(service, redraw) {
    const chosen = state.listing.parameters.state;
    const states = Object.keys(STATE_MARKS).filter((id) => id === chosen || service[id] > 0
        || (id === 'ready' && service.weight_zero > 0));
    return states.length < 2 && !chosen ? '' : choice(t('state'),
        [['', t('any-state')], ...states.map((id) => [id, t('is-' + id)])], chosen,
        (id) => state.listing.filter({state: id}, redraw));
}

function instanceSection(answer, redraw) {
    const {listing} = state;
    if (!instanceCount(answer.service)) {
        return notice('empty', t('all-gone'), t('all-gone-says'));
    }
    const isOld = (state.shards || state.applied) && Date.now() - state.extrasAt > EXTRAS_FRESH_MS;
    /* The filter has an element even when it is empty, so that the search field is not recreated when it appears. */
    return h('section', {class: 'service-instances', key: 'instances'},
        h('div', {class: 'bar'}, h('h2', null, t('instances')), h('div', null, stateFilter(answer.service, redraw)),
            listing.searchField(t('search-instances'), redraw)),
        answer.matches ? instanceTable(answer, redraw) : notice('empty', t('no-instance-matches')),
        listing.pager(redraw), isOld ? h('p', {class: 'hint'}, t('extras-as-of', clock(state.extrasAt))) : '');
}

/* ---- the page ---- */

function changeRow(change) {
    return h('li', null,
        h('span', {class: 'who'}, change.time_ms ? moment(change.time_ms) : t('rev', change.revision)),
        mark(CHANGE_MARKS[change.event] || 'off', changeText(change)),
        safeText(shortened(change.address)), h('span', {class: 'who'}, safeText(change.instance),
            change.health_error ? [': ', safeText(change.health_error)] : ''));
}

function changeSection({changes}) {
    return !changes.length ? '' : h('section', {key: 'changes'},
        h('h2', null, t('recent-changes'),
            changes.length >= CHANGES_MAX ? h('small', null, t('newest-changes', changes.length)) : ''),
        h('ol', {class: 'service-changes'}, changes.map(changeRow)));
}

function crashLoop({crash_loop: crash}) {
    return !crash ? '' : h('p', {class: 'hint'}, mark('warn', t('crash-loop')), ' (', safeText(crash.instance), ': ',
        crash.health_error ? safeText(crash.health_error) : changeText(crash), '): ', t('crash-loop-says'));
}

function summary(service) {
    const {shards} = state;
    const owned = shards && t('shards-owned', number(shards.owned), number(shards.count));
    const parts = [t('count-ready', number(service.ready)), otherInstances(service).join(''),
        shards && (shards.owned < shards.count ? mark('warn', owned) : owned)];
    return [h('p', {class: 'hint'}, joined(parts.filter(Boolean))), crashLoop(service),
        ...Object.entries(service.warnings || {}).map(([id, {count, first}]) => h('p', {class: 'hint'},
            mark('warn', t('count-' + id, number(count))), ' (', safeText(first), count > 1 ? ', …): ' : '): ',
            t('warning-' + id + '-says'))),
        service.suspect ? h('p', {class: 'hint'}, t('suspects-says')) : '',
        otherLayouts(service) ? h('p', {class: 'hint'}, t('layout-says', otherLayouts(service))) : ''];
}

function healthOf(service) {
    return isStale() ? mark('off', t('last-known', t('health-' + service.health))) : healthMark(service);
}

export function view(redraw) {
    const {error} = state.listing;
    /* An unreachable member has a banner of its own, and the rows stay, dimmed. */
    const answer = error && error.code !== 0 ? null : state.listing.answer;
    const head = h('div', {class: 'service-head', key: 'head'}, h('a', {href: '#/services'}, '‹ ' + t('all-services')),
        h('div', {class: 'bar'}, h('h1', null, safeText(state.name)),
            answer ? [healthOf(answer.service), layoutBadge(answer.service)] : ''),
        answer ? summary(answer.service) : '');
    if (!answer) {
        return [head, !error ? waiting() : error.code === NOT_FOUND
            ? notice('empty', t('no-such-service'), t('no-such-service-says')) : failure(error)];
    }
    return [head, instanceSection(answer, redraw), skippedSection(answer), changeSection(answer)];
}
