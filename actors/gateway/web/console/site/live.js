/* live: the page that shows changes under a prefix as they happen. */

import {fromPath, fromText, plain} from './bytes.js';
import {contains, follow} from './follow.js';
import {readablePrefix} from './session.js';
import {t} from './texts.js';
import {button, keyLink, mark, moment, notice, number, preview, safeText} from './ui.js';
import {h} from './view.js';

const KEPT = 500;

const state = {prefix: '', typed: '', filter: '', rows: [], held: [], isPaused: false, link: 'wait',
    end: null, count: 0, next: 0, redraw: () => {}};

function listen() {
    state.end?.();
    Object.assign(state, {rows: [], held: [], link: 'wait', count: 0});
    state.end = follow(state.prefix, {
        onevent(changes) {
            state.count += changes.length;
            const into = state.isPaused ? state.held : state.rows;
            into.unshift(...changes.map((each) => ({...each, id: state.next++})).reverse());
            into.length = Math.min(into.length, KEPT);
            state.redraw();
        },
        onlink(is) {
            state.link = is;
            state.redraw();
        },
    }, true);
}

function pause(redraw) {
    state.isPaused = !state.isPaused;
    if (!state.isPaused) {
        state.rows = [...state.held, ...state.rows].slice(0, KEPT);
        state.held = [];
    }
    redraw();
}

function listenTo(text) {
    state.prefix = fromText(text);
    listen();
    state.redraw();
}

function field(label, value, on) {
    return h('input', {type: 'search', value, ...on, placeholder: label, 'aria-label': label, spellcheck: 'false',
        autocapitalize: 'off', autocomplete: 'off'});
}

function linkState() {
    return state.isPaused ? mark('half', t('paused', number(state.held.length)))
        : state.link === 'open' ? mark('good', t('listening'))
            : mark(state.link === 'wait' ? 'off' : 'warn', t('link-' + state.link));
}

function controls(redraw) {
    const submit = (event) => {
        event.preventDefault();
        listenTo(state.typed);
    };
    const type = (event) => {
        state.typed = event.currentTarget.value;
    };
    const filter = (event) => {
        state.filter = event.currentTarget.value;
        redraw();
    };
    return h('form', {class: 'bar', onsubmit: submit},
        field(t('begin-with'), state.typed, {oninput: type, onchange: () => listenTo(state.typed)}),
        field(t('filter'), state.filter, {oninput: filter}),
        button(t(state.isPaused ? 'go-on' : 'pause'), () => pause(redraw), {'aria-pressed': String(state.isPaused)}),
        h('span', {class: 'state', role: 'status'}, linkState()));
}

function row(change, hasUsers) {
    const [kind, what] = change.isDelete ? ['bad', 'deleted']
        : change.version === 1 ? ['good', 'created'] : ['half', 'changed'];
    return h('li', {key: change.id}, moment(change.time), hasUsers ? h('span', {class: 'who'}, safeText(change.user))
        : '',
        mark(kind, t(what)), keyLink(change.key), change.isDelete ? h('span', null) : preview(change.value));
}

function list() {
    const shown = state.filter ? state.rows.filter((each) => contains(each, state.filter)) : state.rows;
    const hasUsers = shown.some((each) => each.user);
    if (state.link === 'refused') {
        return notice('error', t('not-allowed'), t('prefix-refused'));
    }
    return !shown.length ? notice('empty', t(state.rows.length ? 'none-fits' : 'nothing-yet'), t('appears-here'))
        : h('ol', {class: hasUsers ? 'events named' : 'events', 'aria-label': t('live')},
            shown.map((each) => row(each, hasUsers)));
}

export const page = {
    id: 'live',
    every: 0,
    enter(path, redraw) {
        state.redraw = redraw;
        state.prefix = path ? fromPath(path) : state.prefix || readablePrefix();
        state.typed = plain(state.prefix);
        listen();
    },
    leave() {
        state.end?.();
        state.end = null;
    },
    view(redraw) {
        return [h('h1', {class: 'unseen'}, t('live')), controls(redraw), list()];
    },
};
