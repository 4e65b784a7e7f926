/* load: the page with the busiest clients and keys of the cluster, as `quoralctl top` shows them. */

import {call} from './api.js';
import {from64} from './bytes.js';
import {may} from './session.js';
import {t} from './texts.js';
import {button, choice, duration, facts, failure, keyLink, mark, name, rate, safeText, table, waiting} from './ui.js';
import {h} from './view.js';

const ROWS = 5;
const ROWS_MAX = 50; /* the largest limit that a member accepts */
const TABLES = ['users', 'hosts', 'clients', 'prefixes', 'keys'];

/* A figure from fewer samples has a standard error above 30 %. */
const ROUGH_SAMPLES = 10;

/* Uses decimal units, like `quoralctl top`. */
function size(bytes) {
    const units = ['B', 'kB', 'MB', 'GB', 'TB'];
    let at = 0;
    for (; bytes >= 999.5 && at < units.length - 1; at++) {
        bytes /= 1000;
    }
    return (at && bytes < 9.95 ? bytes.toFixed(1) : Math.round(bytes)) + ' ' + units[at];
}

/* The fields of Load in native.proto, and how their rates are formatted. */
const MEASURES = {time_us: duration, requests: rate, read_bytes: size, written_bytes: size, watch_events: rate};

const state = {
    top: null, /* the last TopResponse */
    error: null,
    sort: 'time_us',
    isPaused: false,
    expanded: new Set(), /* the tables that show all their rows */
};

async function refresh() {
    if (!may.isRoot || state.isPaused) {
        return;
    }
    try {
        const top = await call('/v3/quoral/top', {limit: state.expanded.size ? ROWS_MAX : ROWS + 1});
        state.top = state.isPaused ? state.top : top;
        state.error = null;
    } catch (error) {
        state.error = error;
    }
}

const amount = (load, measure) => Number(load?.[measure] || 0);

/* `resolution` is omitted if the load is exact. */
function formatRate(load, measure, resolution) {
    const sum = amount(load, measure);
    const text = sum && state.top.window_ms && MEASURES[measure](sum * 1000 / state.top.window_ms);
    return sum < ROUGH_SAMPLES * amount(resolution, measure) ? '~' + (text || 0) : text || '–';
}

/* Rows are estimates, and may exceed the total. */
function share(part, total) {
    const value = part ? Math.min(1, part / total) : 0;
    return [Math.round(value * 100) + '%', h('meter', {max: 1, value, 'aria-hidden': 'true'})];
}

/* Returns what caused most of a row's load, in the measure that the rows are sorted by. */
function causes(entry) {
    const row = entry.causes?.find((each) => each.measure === state.sort) || entry;
    const parts = [row.user && safeText(row.user), row.client && safeText(row.client),
        row.prefix && rowName('prefixes', {name: row.prefix})].filter(Boolean);
    return parts.length ? h('span', {class: 'several'}, parts) : '';
}

function rowName(id, row) {
    const bytes = from64(row.name);
    if (bytes === '') { /* the empty prefix stands for ranges over all keys, or for the size of keys without a prefix */
        return h('span', {class: 'none'}, t(id === 'prefixes' ? 'covers-all' : 'none'));
    }
    /* The Keys page can open keys and folders, but not other prefixes. */
    const isLink = !row.is_truncated && (id === 'keys' || (['prefixes', 'sizes'].includes(id) && bytes.endsWith('/')));
    return [isLink ? keyLink(bytes) : name(bytes), row.is_truncated && '…'];
}

/* Renders a table with its title, and a button if it has further rows. */
function section(id, heads, rows, redraw) {
    const isExpanded = state.expanded.has(id);
    const toggle = () => {
        state.expanded[isExpanded ? 'delete' : 'add'](id);
        redraw();
        refresh().then(redraw);
    };
    return rows.length > 0 && h('section', {key: id, class: id === 'sizes' ? 'sizes' : 'busiest'},
        h('h2', null, t('load-' + id), (isExpanded || rows.length > ROWS)
            && button(t(isExpanded ? 'load-fewer' : 'load-more'), toggle, {class: 'link'})),
        table(t('load-' + id), heads, rows.slice(0, isExpanded ? ROWS_MAX : ROWS)));
}

function busiest(id, redraw) {
    const by = (measure) => (a, b) => amount(b.load, measure) - amount(a.load, measure);
    const rows = [...state.top[id] || []].sort(by('time_us')).sort(by(state.sort));
    const measures = Object.keys(MEASURES);
    const heads = [{text: t('name')}, {text: t('load-share'), class: 'num share'},
        ...measures.map((each) => ({text: t('rate-' + each), class: each === state.sort ? 'num sorted' : 'num'})),
        {text: t('load-cause'), class: 'cause'}];
    return section(id, heads, rows.map((row) => ({key: `${row.name} ${row.is_truncated}`, cells: [rowName(id, row),
        share(amount(row.load, state.sort), amount(state.top.total, state.sort)),
        ...measures.map((each) => formatRate(row.load, each, state.top.resolution)), causes(row)]})), redraw);
}

function sizes(redraw) {
    const rows = (state.top.largest_prefixes || []).map((row) => ({key: row.prefix || '',
        cells: [rowName('sizes', {name: row.prefix}), size(Number(row.bytes || 0))]}));
    return section('sizes', [{text: t('name')}, {text: t('load-size'), class: 'num'}], rows, redraw);
}

function controls(redraw) {
    const sortBy = (measure) => {
        state.sort = measure;
        redraw();
    };
    const pause = () => {
        state.isPaused = !state.isPaused;
        redraw();
    };
    return h('div', {class: 'bar'},
        h('h1', null, t('load'), h('small', null, t('load-window', Math.round((state.top.window_ms || 0) / 1000)))),
        choice(t('load-sort'), Object.keys(MEASURES).map((each) => [each, t('sort-' + each)]), state.sort, sortBy),
        button(t(state.isPaused ? 'go-on' : 'pause'), pause));
}

function missingMembers() {
    return (state.top.members || []).filter((each) => each.missing).map((each) => h('div', {class: 'problem'},
        mark('warn', safeText(t('load-missing', each.name || t('never-started')))),
        h('p', null, safeText(each.missing))));
}

export const page = {
    id: 'load',
    every: 2000,
    refresh,
    isOffered: () => may.isRoot,
    isStale: () => Boolean(state.top && state.error),
    leave() {
        Object.assign(state, {top: null, error: null, isPaused: false});
    },
    view(redraw) {
        if (!may.isRoot) {
            return h('p', {class: 'hint'}, t('load-root-only'));
        }
        if (!state.top) {
            return state.error ? failure(state.error) : waiting();
        }
        const tables = TABLES.map((id) => busiest(id, redraw));
        return [controls(redraw), state.error?.code > 0 && failure(state.error), missingMembers(),
            facts(Object.keys(MEASURES).map((each) => [t('rate-' + each), formatRate(state.top.total, each)])),
            tables.some(Boolean) ? tables : h('p', {class: 'hint'}, t('load-idle')), sizes(redraw)];
    },
};
