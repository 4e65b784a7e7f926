/* editor: edits a value and writes it to the store. It never silently overwrites a concurrent write, and
 * saving a value without editing it writes the same bytes. */

import {put} from './api.js';
import {fromHex, fromText, hex, toText} from './bytes.js';
import {difference, prepare} from './difference.js';
import {indented, isJson, spacedLike, syntaxError} from './json.js';
import {clearOutcome, writeError} from './outcome.js';
import {t} from './texts.js';
import {button, choice, notice, safeText} from './ui.js';
import {h} from './view.js';

const ROWS_LEAST = 4;
const ROWS_MOST = 24;
const INDENTED_MOST = 256 * 1024; /* indenting makes a text several times longer, and long text fields are slow */

/* Decides how a value is edited. A text field turns every line ending into LF, so CRLF is converted in both directions,
 * and text with other or mixed line endings is edited as bytes. JSON on one line is indented. JSON on several lines
 * keeps the layout that its author chose. */
function draftOf(bytes) {
    const stored = toText(bytes);
    const lineEnd = stored?.includes('\r\n') ? '\r\n' : '\n';
    const text = stored?.replace(/\r\n?/g, '\n');
    if (stored === null || text.replaceAll('\n', lineEnd) !== stored) {
        return {isText: false, text: hex(bytes)};
    }
    const wasJson = isJson(text);
    const isIndented = wasJson && text.length <= INDENTED_MOST && !text.trim().includes('\n');
    return {isText: true, lineEnd, wasJson, oneLine: isIndented ? text : null, keepsOneLine: isIndented,
        text: isIndented ? indented(text) : text};
}

/**
 * @param {{key: string | null, row: import('./api.js').Row | null, prefix?: string,
 *          ondone: (key: string) => void, oncancel: () => void, redraw: () => void}} of
 *        key: null for a new key, whose name starts with prefix. ondone: called after a successful write
 */
export function newEditor(of) {
    return {...of, ...draftOf(of.row ? of.row.value : ''), name: toText(of.prefix || '') || '',
        other: null, error: '', syntax: '', accepted: null, isBusy: false};
}

/* Returns the bytes to store, or null for invalid hexadecimal digits. */
function bytesOf(the, isValidJson) {
    if (!the.isText) {
        return fromHex(the.text);
    }
    const text = the.keepsOneLine && isValidJson ? spacedLike(the.text, the.oneLine) : the.text;
    return fromText(text.replaceAll('\n', the.lineEnd));
}

async function save(the) {
    if (the.isBusy) {
        return;
    }
    const syntax = the.wasJson ? syntaxError(the.text) : '';
    const bytes = bytesOf(the, !syntax);
    const key = the.key === null ? fromText(the.name) : the.key;
    clearOutcome();
    Object.assign(the, {other: null, syntax: the.accepted === the.text ? '' : syntax,
        error: key === '' ? t('needs-name') : bytes === null ? t('no-hex') : ''});
    the.isBusy = !the.error && !the.syntax;
    the.redraw();
    if (!the.isBusy) {
        return;
    }
    try {
        await prepare();
        the.other = await put(key, bytes, the.row);
        if (!the.other) {
            the.ondone(key);
        }
    } catch (error) {
        the.error = writeError(error);
    }
    the.isBusy = false;
    the.redraw();
}

/* Shown if a value that was JSON no longer is, which is usually a typing error. */
function invalidJson(the) {
    const insist = () => {
        the.accepted = the.text;
        save(the);
    };
    return h('div', {class: 'conflict', role: 'alert'}, h('p', {class: 'title'}, t('no-json')),
        h('p', null, safeText(the.syntax)), h('div', {class: 'buttons'}, button(t('save-as-typed'), insist)));
}

function layoutChoice(the) {
    const choose = (id) => {
        the.keepsOneLine = id === 'one-line';
        the.redraw();
    };
    return h('div', {class: 'buttons layout'}, h('span', {class: 'hint'}, t('save-layout')),
        choice(t('save-layout'), ['one-line', 'as-shown'].map((id) => [id, t(id)]),
            the.keepsOneLine ? 'one-line' : 'as-shown', choose));
}

/* Shown after a concurrent write: presents both values and lets the user choose. */
function conflict(the) {
    const theirs = the.other.row;
    const insist = () => {
        the.row = theirs;
        save(the);
    };
    return h('div', {class: 'conflict', role: 'alert'}, h('p', {class: 'title'}, t('changed-meanwhile')),
        theirs ? difference(the.row ? the.row.value : '', theirs.value) : h('p', null, t('deleted-meanwhile')),
        h('div', {class: 'buttons'}, button(t('take-theirs'), the.oncancel), button(t('mine-after-all'), insist)));
}

function pressed(event, the) {
    if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) {
        event.preventDefault();
        save(the);
    } else if (event.key === 'Escape') {
        the.oncancel();
    }
}

export function view(the) {
    const keep = (what) => (event) => {
        the[what] = event.currentTarget.value;
    };
    const plainly = {spellcheck: 'false', autocapitalize: 'off', autocomplete: 'off'};
    const focus = (node) => node.focus();
    const isNew = the.key === null;
    const rows = Math.min(ROWS_MOST, Math.max(ROWS_LEAST, the.text.split('\n').length + 1));
    const submit = (event) => {
        event.preventDefault();
        save(the);
    };
    return h('form', {class: 'editor', onsubmit: submit, onkeydown: (event) => pressed(event, the)},
        isNew ? h('label', null, t('key'),
            h('input', {...plainly, value: the.name, oninput: keep('name'), onmount: focus})) : '',
        h('label', null, t(the.isText ? 'value' : 'value-hex'),
            h('textarea', {...plainly, value: the.text, oninput: keep('text'), rows, onmount: isNew ? null : focus})),
        the.error ? notice('error', safeText(the.error)) : '',
        the.syntax ? invalidJson(the) : '',
        the.other ? conflict(the) : h('div', {class: 'bar', key: 'actions'},
            h('button', {type: 'submit', class: 'main', disabled: the.isBusy}, t('save')),
            button(t('cancel'), the.oncancel), the.oneLine ? layoutChoice(the) : ''));
}
