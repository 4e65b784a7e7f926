/* services: the page with one row per service, worst first, and the health of the services in the header of every page
 * (docs/guides/monitoring.md#the-web-console). A service's own page is in service.js. */

import {call} from './api.js';
import {fromPath} from './bytes.js';
import * as service from './service.js';
import {changeText, HEALTH_MARKS, healthMark, instanceCount, isStale, layoutBadge, Listing, otherInstances,
    skippedSection, warningMarks} from './service_parts.js';
import {may, mayRead} from './session.js';
import {t} from './texts.js';
import {ago, failure, mark, notice, number, safeText, table, waiting} from './ui.js';
import {h} from './view.js';

const ROWS = 100;
const HEADER_MS = 4000; /* the header is not refreshed more often than this, even if the page is */

const state = {listing: null, user: null, name: ''};
/* `health` counts the services that `user` may read. */
const header = {health: null, user: null, at: 0, hasFailed: false, isBusy: false};

/* ---- the header ---- */

function noteHealth(answer, user) {
    Object.assign(header, {at: Date.now(), hasFailed: !answer}, answer && {health: answer.health, user});
}

/** Refreshes the header's counts. The member keeps its directory up to date for as long as these requests arrive, so
 * call this only in a visible tab. */
export async function refreshHeader() {
    const {user} = may;
    if (!header.isBusy && (Date.now() - header.at >= HEADER_MS || header.user !== user)) {
        header.isBusy = true;
        noteHealth(await call('/v3/services?limit=0').catch(() => null), user);
        header.isBusy = false;
    }
}

function knownHealth() {
    return header.user === may.user ? header.health : null;
}

/* Returns the worst health that any service has, or undefined if there are no services. */
function worstOf(health) {
    return health ? Object.keys(HEALTH_MARKS).find((id) => health[id] > 0) : undefined;
}

function verdict(health) {
    const worst = worstOf(health);
    return mark(HEALTH_MARKS[worst], t('services-' + worst + (health[worst] === 1 ? '-1' : ''), number(health[worst])));
}

/** Renders the trouble with services, or nothing if there is none. During an outage, the header reports that instead. */
export function headerState() {
    const worst = worstOf(knownHealth());
    if (!worst || isStale() || (worst === 'healthy' && !header.hasFailed)) {
        return '';
    }
    return h('a', {href: '#/services', class: 'service-state ' + worst},
        header.hasFailed ? mark('half', t('services-unknown')) : verdict(header.health));
}

/* ---- the list ---- */

/* Browsers keep dots in a URL fragment, so every name has an address. */
const addressOf = (name) => '#/services/' + encodeURIComponent(name);

function lastChange(change, now) {
    return !change ? '' : [h('span', {class: 'when'}, change.time_ms ? ago(change.time_ms, now) : ''),
        safeText(change.instance), ': ', changeText(change)];
}

function row(each, now) {
    const all = instanceCount(each);
    return {key: each.name, class: each.health, cells: [
        [h('a', {href: addressOf(each.name)}, safeText(each.name)), layoutBadge(each)],
        healthMark(each),
        [all ? t('some-of', number(each.ready), number(all)) : t('no-instances'), ...warningMarks(each)],
        otherInstances(each).join(''),
        lastChange(each.last_change, now),
    ]};
}

function rows(answer) {
    const heads = [{text: t('service')}, {text: t('health')}, {text: t('ready-instances')},
        {text: t('other-instances')}, {text: t('last-change')}];
    const now = answer.time_ms + Date.now() - answer.at; /* the cluster's time, also while no answers arrive */
    return answer.matches ? table(t('services'), heads, answer.services.map((each) => row(each, now)))
        : notice('empty', t('no-service-matches'));
}

function heading(health) {
    const worst = worstOf(health);
    const counts = Object.keys(HEALTH_MARKS).filter((id) => health[id] && (id !== worst || isStale()))
        .map((id) => t('count-' + id, number(health[id]))).join(' · ');
    return h('div', {class: 'verdict'}, h('h1', null, isStale() ? mark('off', t('services-unknown')) : verdict(health)),
        h('p', null, isStale() ? t('last-known', counts) : counts));
}

function list(redraw) {
    const {listing} = state;
    const {answer, error} = listing;
    const title = h('h1', {class: 'unseen'}, t('services'));
    /* An unreachable member has a banner of its own, and the rows stay, dimmed. */
    if (!answer || (error && error.code !== 0)) {
        return [title, error ? failure(error) : waiting()];
    }
    if (!worstOf(answer.health)) {
        const example = 'quoralctl service run --name resize --addr tcp://w1:5555 -- sleep infinity';
        return [title, notice('empty', t('no-services'), h('code', null, example)), skippedSection(answer)];
    }
    return h('section', {class: 'service-list', key: 'list'},
        h('div', {class: 'bar'}, heading(answer.health), listing.searchField(t('search-services'), redraw)),
        answer.incomplete ? notice('error', t('services-incomplete')) : '',
        rows(answer), listing.pager(redraw), skippedSection(answer));
}

async function refreshList() {
    const {listing, user} = state;
    if (listing) { /* there is none while the user is being logged out */
        await listing.load();
        noteHealth(listing.error ? null : listing.answer, user);
    }
}

export const page = {
    id: 'services',
    isOffered: () => mayRead('/services/') || Boolean(worstOf(knownHealth())),
    every: 2000,
    isStale,
    refresh: (redraw) => (state.name ? service.refresh(redraw) : refreshList()),
    enter(path, redraw) {
        const isOpen = state.listing && state.user === may.user;
        state.name = fromPath(path);
        if (state.name) {
            service.open(state.name);
        }
        if (isOpen) { /* the search stays while the user looks at a service; app.js refreshes only new pages */
            scrollTo(0, 0);
            page.refresh(redraw).then(redraw);
        } else {
            Object.assign(state, {listing: new Listing('services', ROWS), user: may.user});
        }
    },
    leave() {
        state.listing = null;
    },
    view: (redraw) => (!state.listing ? waiting() : state.name ? service.view(redraw) : list(redraw)),
};
