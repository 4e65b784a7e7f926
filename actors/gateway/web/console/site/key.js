/* key: the detail pane, which shows one key with its value, or one folder, above its history. */

import {get, isTransient, remove} from './api.js';
import {dump, plain, toPath, toText} from './bytes.js';
import * as editor from './editor.js';
import * as past from './history.js';
import {indented, isJson} from './json.js';
import {perform, refuse, report} from './outcome.js';
import {mayChange} from './session.js';
import {t} from './texts.js';
import {button, choice, cut, facts, failure, leaseLink, lines, name, notice, number, size, textLines,
    waiting} from './ui.js';
import {h} from './view.js';

const SHOWN_BYTES = 64 * 1024;

const state = {
    key: null, isFolder: false,
    row: null, isLoading: false, error: null,
    shows: '',      /* text, json, bytes */
    showsAll: false,
    edit: null,     /* the state of editor.js */
    isConfirming: false, /* a deletion awaits confirmation */
    redraw: () => {},
    changed: () => {}, /* makes the tree reload */
};

/** Shows a key, or nothing if `key` is null. changed() is called after keys were created or deleted. */
export function open(key, redraw, changed) {
    state.changed = changed;
    if (key === state.key && !state.error) {
        return;
    }
    Object.assign(state, {key, isFolder: key !== null && key.endsWith('/'), row: null, error: null, shows: '',
        showsAll: false, edit: null, isConfirming: false, redraw});
    if (key !== null) {
        load();
        past.open(key, state.isFolder, redraw, () => {
            load();
            changed();
        });
    }
}

/** Reloads the key after a transient error. */
export function retry() {
    if (state.key !== null && isTransient(state.error)) {
        load();
    }
    past.retry();
}

export function close() {
    state.key = null;
    past.close();
}

let round = 0; // responses can arrive in any order, so only the latest request counts

async function load() {
    const {key} = state;
    const mine = ++round;
    state.isLoading = true;
    const outcome = await get(key).then(
        ({row}) => ({row, error: null, shows: state.shows || bestView(row)}), (error) => ({error}));
    if (mine === round && key === state.key) {
        Object.assign(state, outcome, {isLoading: false});
        state.redraw();
    }
}

function reload() {
    Object.assign(state, {edit: null, isConfirming: false});
    load();
    past.reload();
}

/* ---- displaying a value ---- */

function isJsonValue(value) {
    const text = value.length > SHOWN_BYTES ? null : toText(value);
    return text !== null && isJson(text);
}

function bestView(row) {
    return !row ? '' : isJsonValue(row.value) ? 'json'
        : toText(cut(row.value, SHOWN_BYTES)) === null ? 'bytes' : 'text';
}

function dumped(bytes) {
    return h('pre', {class: 'hex', tabIndex: 0}, dump(bytes).map(([at, codes, text]) =>
        h('span', null, h('i', null, at), '  ' + codes.padEnd(49) + ' ' + text + '\n')));
}

function value({value: all}) {
    const bytes = state.showsAll ? all : cut(all, SHOWN_BYTES);
    const rest = all.length - bytes.length;
    const showAll = () => {
        state.showsAll = true;
        state.redraw();
    };
    if (all === '') {
        return h('p', {class: 'hint'}, t('empty-value'));
    }
    const isJsonShown = state.shows === 'json' && isJsonValue(all);
    return [state.shows === 'bytes' ? dumped(bytes)
        : h('pre', {class: 'text', tabIndex: 0}, isJsonShown ? textLines(indented(toText(all))) : lines(bytes)),
    rest ? button(t('show-rest', size(rest)), showAll) : ''];
}

/* ---- editing ---- */

function edit() {
    const {key, row, redraw} = state;
    if (!row) {
        return; /* another key was selected in the meantime */
    }
    state.edit = editor.newEditor({key, row, redraw, oncancel: reload, ondone: () => {
        report(t('saved', plain(key)));
        reload();
    }});
    state.redraw();
}

/** Opens the editor for a new key, whose name starts with `prefix`. */
export function create(prefix, redraw) {
    const end = () => {
        state.edit = null;
        redraw();
    };
    state.edit = editor.newEditor({key: null, row: null, prefix, redraw, oncancel: end, ondone: (key) => {
        end();
        report(t('key-created', plain(key)));
        state.changed();
        location.hash = '#/keys/' + toPath(key);
    }});
    redraw();
}

export function isNew() {
    return Boolean(state.edit) && state.edit.key === null;
}

async function erase(event) {
    const {key, row} = state;
    if (!row || event.detail > 1) {
        return; /* the second click of a double click on Delete is not a confirmation */
    }
    state.isConfirming = false;
    await perform(async () => (await remove(key, row) ? refuse(t('changed-since', plain(key)))
        : t('key-deleted', plain(key))));
    if (key === state.key) {
        reload();
    }
    state.changed();
}

function actions() {
    const setConfirming = (isConfirming) => () => {
        state.isConfirming = isConfirming;
        state.redraw();
    };
    if (!mayChange(state.key)) {
        return '';
    }
    return state.isConfirming
        ? h('div', {class: 'buttons ask', role: 'alertdialog', 'aria-label': t('delete-sure')},
            h('span', null, t('delete-sure')),
            button(t('delete'), erase, {class: 'danger', onmount: (node) => node.focus()}),
            button(t('cancel'), setConfirming(false)))
        : h('div', {class: 'buttons'}, button(t('edit'), edit), button(t('delete'), setConfirming(true)));
}

/* ---- the detail pane ---- */

function factsOf(row) {
    return facts([[t('revision'), number(row.revision)], [t('version'), number(row.version)],
        [t('size'), size(row.value.length)],
        ...(row.lease === '0' ? [] : [[t('lease'), leaseLink(row.lease)]])]);
}

function body() {
    const {row} = state;
    if (state.error) {
        return failure(state.error);
    }
    if (!row) {
        return state.isLoading ? waiting() : state.isFolder ? ''
            : notice('empty', t('no-such-key'), t('see-history'));
    }
    if (state.edit) {
        return [factsOf(row), editor.view(state.edit)];
    }
    const views = [['text', t('text')], ['json', 'JSON'], ['bytes', t('bytes')]]
        .filter(([id]) => id !== 'json' || isJsonValue(row.value));
    const show = (id) => {
        state.shows = id;
        state.redraw();
    };
    const bar = h('div', {class: 'bar'}, choice(t('show-as'), views, state.shows, show), actions());
    return [factsOf(row), bar, value(row)];
}

export function view() {
    if (isNew()) {
        return [h('h1', null, t('new-key')), editor.view(state.edit)];
    }
    return [h('h1', {class: 'path'}, name(state.key)), body(), past.view()];
}
