/* history: the past changes of a key or a folder, and the buttons that undo them. */

import {history, isTransient, put, remove, undoRevision} from './api.js';
import {plain} from './bytes.js';
import {difference, prepare} from './difference.js';
import {contains} from './follow.js';
import {perform, refuse} from './outcome.js';
import {mayChange} from './session.js';
import {t} from './texts.js';
import {button, choice, failure, keyLink, mark, moment, notice, number, safeText, waiting} from './ui.js';
import {h} from './view.js';

const HOUR_MS = 3600e3;
const SPANS = {hour: HOUR_MS, day: 24 * HOUR_MS, all: 0};
const ROWS_AT_ONCE = 30;

const state = {
    key: null, isFolder: false, span: 'hour',
    found: null, error: null, stop: null,
    shown: ROWS_AT_ONCE,
    filter: '',
    isBusy: false, /* an undo or restore is in progress */
    redraw: () => {},
    restored: () => {},
};

/** Shows the history of a key or folder. restored() is called after this module has written to the store. */
export function open(key, isFolder, redraw, restored) {
    Object.assign(state, {key, isFolder, span: isFolder ? 'hour' : 'all', filter: '', redraw, restored});
    reload();
}

export function close() {
    state.stop?.abort();
    state.key = null;
}

/* Applies the search filter. It also matches the previous value, so that a search for removed text finds the change
 * that removed it. */
function matches(change) {
    const value = change.row.value + (change.before ? ' ' + change.before.value : '');
    return contains({...change, value}, state.filter);
}

export function retry() {
    if (state.key !== null && isTransient(state.error)) {
        reload();
    }
}

export async function reload() {
    state.stop?.abort();
    const stop = new AbortController();
    Object.assign(state, {stop, found: null, error: null, shown: ROWS_AT_ONCE});
    const span = SPANS[state.span];
    try {
        await prepare();
        const since = span ? Date.now() - span : 1;
        const found = await history(state.key, !state.isFolder, since, state.filter ? matches : null, stop.signal);
        state.found = stop.signal.aborted ? state.found : found;
    } catch (error) {
        state.error = stop.signal.aborted ? state.error : error;
    }
    state.redraw();
}

/* ---- undo and restore ---- */

/* Runs change(), which returns the text of its report. The list is reloaded in any case, so that it shows a conflicting
 * write, or one whose response was lost. */
async function act(change) {
    state.isBusy = true;
    await perform(change);
    if (state.key !== null) {
        state.restored();
        await reload();
    }
    state.isBusy = false;
    state.redraw();
}

/* Ignores the second click of a double click, which would hit the new change's button and revert the undo. */
const once = (change) => (event) => event.detail > 1 || act(change);

/* Sets a key to the value of `row`, or deletes it if `row` is null. `seen` is the key as the list shows it, or null if
 * deleted. The list may be minutes old, so a later write is overwritten only if the user insists. */
async function restore(key, row, seen) {
    const other = await (row ? put(key, row.value, seen) : remove(key, seen));
    if (other) {
        const insist = {text: t('mine-after-all'), run: () => act(() => restore(key, row, other.row))};
        return refuse(t('changed-since', plain(key)), row || other.row ? insist : undefined);
    }
    if (!row) {
        return t('key-deleted', plain(key));
    }
    const losesLease = row.lease !== '0' && (!seen || seen.lease === '0');
    return t(losesLease ? 'key-restored-no-lease' : 'key-restored', plain(key), number(row.revision));
}

const isNew = (change) => !change.isDelete && change.row.version === 1;

function restoreButtons(change, newest) {
    if (!mayChange(change.key)) {
        return '';
    }
    const disabled = state.isBusy;
    const which = ': ' + plain(change.key) + ', ' + t('rev', number(change.revision));
    const restoreTo = (row) => once(() => restore(change.key, row, newest.isDelete ? null : newest.row));
    if (change === newest) {
        const title = t(change.before ? 'undo-says' : 'undo-new');
        return change.before || isNew(change) ? button(t('undo'), restoreTo(change.before),
            {disabled, title, 'aria-label': t('undo') + which}) : '';
    }
    return change.isDelete ? '' : button(t('put-back'), restoreTo(change.row),
        {disabled, title: t('put-back-says'), 'aria-label': t('put-back') + which});
}

/* ---- the list ---- */

function entry(change, newest) {
    const kind = change.isDelete ? mark('bad', t('removal-' + change.removal) || t('deleted'))
        : isNew(change) ? mark('good', t('created')) : mark('half', t('changed'));
    const isUnknown = !change.before && !isNew(change);
    const [before, after] = [change.before ? change.before.value : '', change.isDelete ? '' : change.row.value];
    const isEmpty = !before && !after && (isNew(change) || change.isDelete);
    return h('li', {key: change.revision + '.' + change.sub},
        h('header', null, moment(change.time), kind,
            change.user || change.address ? h('span', {class: 'who'}, safeText(change.user || change.address)) : '',
            state.isFolder ? keyLink(change.key) : '', h('small', null, t('rev', number(change.revision))),
            h('span', {class: 'buttons'}, restoreButtons(change, newest))),
        isUnknown ? h('p', {class: 'hint'}, t('compacted'))
            : isEmpty ? h('p', {class: 'hint'}, t('empty-value')) : difference(before, after));
}

/* A revision that changed several keys can also be undone as a whole. */
function revisionHeader(changes) {
    const {revision} = changes[0];
    const undo = once(async () => {
        const {restored, deleted} = await undoRevision(state.key, revision);
        return t('revision-undone', number(revision), number(restored), number(deleted));
    });
    return h('li', {class: 'together', key: revision}, h('header', null,
        h('b', null, t('together', changes.length, number(revision))),
        changes.every((each) => mayChange(each.key))
            ? h('span', {class: 'buttons'}, button(t('undo-all'), undo, {disabled: state.isBusy})) : ''));
}

function list() {
    const shown = state.found.changes.slice(0, state.shown);
    const newest = new Map(shown.toReversed().map((change) => [change.key, change]));
    const revisions = new Map();
    for (const change of state.found.changes) {
        revisions.set(change.revision, [...(revisions.get(change.revision) || []), change]);
    }
    return h('ol', null, shown.map((change) => {
        const same = revisions.get(change.revision);
        return [same.length > 1 && same[0] === change ? revisionHeader(same) : '',
            entry(change, newest.get(change.key))];
    }));
}

function rest() {
    const {changes, isCut} = state.found;
    const more = () => {
        state.shown += ROWS_AT_ONCE;
        state.redraw();
    };
    return changes.length > state.shown ? button(t('more'), more)
        : isCut ? h('p', {class: 'hint'}, t('skipped')) : '';
}

function body() {
    if (state.error) {
        return failure(state.error);
    }
    if (!state.found) {
        return waiting();
    }
    return state.found.changes.length ? [list(), rest()] : notice('empty', t('nothing-changed'), t('history-ends'));
}

export function view() {
    const spans = Object.keys(SPANS).map((id) => [id, t('span-' + id)]);
    const choose = (id) => {
        state.span = id;
        reload();
        state.redraw();
    };
    const filter = (event) => {
        state.filter = event.currentTarget.value;
        reload();
        state.redraw();
    };
    return h('section', {class: 'history'},
        h('header', {class: 'bar'}, h('h2', null, t(state.isFolder ? 'changes-below' : 'history')),
            h('input', {type: 'search', value: state.filter, onchange: filter, placeholder: t('filter'),
                'aria-label': t('filter'), spellcheck: 'false', autocapitalize: 'off', autocomplete: 'off'}),
            choice(t('how-far'), spans, state.span, choose)),
        body());
}
