/* ui: helpers shared by the pages: formatting of numbers, times and bytes, status icons, and notices. */

import {bytePieces, pieces, plain, toPath} from './bytes.js';
import {language, t} from './texts.js';
import {h} from './view.js';

/* ---- status icons: each state has its own shape, so that colour is never the only cue ---- */

const SHAPES = {
    good: 'M5 1a4 4 0 1 0 0 8a4 4 0 1 0 0-8z',
    lead: 'M5 0L10 5L5 10L0 5z',
    warn: 'M5 .5L10 9.5H0z',
    bad: 'M1 2.4L2.4 1L5 3.6L7.6 1L9 2.4L6.4 5L9 7.6L7.6 9L5 6.4L2.4 9L1 7.6L3.6 5z',
    off: 'M5 1a4 4 0 1 0 0 8a4 4 0 1 0 0-8zM5 2.5a2.5 2.5 0 1 1 0 5a2.5 2.5 0 1 1 0-5z',
    half: 'M5 1a4 4 0 1 0 0 8a4 4 0 1 0 0-8zM5 2.5v5a2.5 2.5 0 1 1 0-5z',
};

export function mark(kind, text) {
    return h('span', {class: 'mark ' + kind},
        h('svg', {viewBox: '0 0 10 10', 'aria-hidden': 'true'},
            h('path', {d: SHAPES[kind], 'fill-rule': 'evenodd'})),
        h('span', null, text));
}

/* ---- numbers ---- */

export function number(value) {
    return Math.round(value).toLocaleString('en').replace(/,/g, '\u2009');
}

/** Formats a rate with three significant digits, such as 8.31 k or 12.4 k. */
export function rate(value) {
    return value >= 10000 ? (value / 1000).toPrecision(3) + ' k' : value >= 10 || value === 0 ? number(value)
        : value.toFixed(1);
}

export function size(bytes) {
    const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
    let at = 0;
    while (bytes >= 1000 && at < units.length - 1) {
        bytes /= 1024;
        at++;
    }
    return (at && bytes < 10 ? bytes.toFixed(1) : Math.round(bytes)) + ' ' + units[at];
}

export function duration(us) {
    return us === 0 ? '–' : us < 1000 ? Math.round(us) + ' µs' : us < 9995 ? (us / 1000).toFixed(1) + ' ms'
        : us < 999500 ? Math.round(us / 1000) + ' ms' : (us / 1e6).toFixed(1) + ' s';
}

/* ---- times ---- */

const two = (value) => String(value).padStart(2, '0');

/** Formats a time, with the date unless it is today. */
export function clock(ms) {
    if (!ms) {
        return '–';
    }
    const at = new Date(ms);
    const time = [at.getHours(), at.getMinutes(), at.getSeconds()].map(two).join(':');
    const isToday = at.toDateString() === new Date().toDateString();
    return isToday ? time
        : at.getFullYear() + '-' + two(at.getMonth() + 1) + '-' + two(at.getDate()) + ' ' + time;
}

export function moment(ms) {
    return ms ? h('time', {datetime: new Date(ms).toISOString(), title: new Date(ms).toISOString()},
        clock(ms)) : '–';
}

const agoFormats = {}; /* by language; creating one for each row of a table is slow */

export function ago(ms, now = Date.now()) {
    const seconds = Math.max(0, Math.round((now - ms) / 1000));
    const format = agoFormats[language()] ||= new Intl.RelativeTimeFormat(language(), {style: 'short'});
    return seconds < 100 ? format.format(-seconds, 'second') : seconds < 6000
        ? format.format(-Math.round(seconds / 60), 'minute')
        : seconds < 172800 ? format.format(-Math.round(seconds / 3600), 'hour')
            : format.format(-Math.round(seconds / 86400), 'day');
}

export function seconds(value) {
    return value < 120 ? value + ' s' : value < 7200 ? Math.floor(value / 60) + ' min'
        : value < 172800 ? Math.floor(value / 3600) + ' h' : Math.floor(value / 86400) + ' d';
}

/* ---- stored keys and values ---- */

const shown = (list) => list.map(([text, isEscape]) => (isEscape ? h('i', {class: 'esc'}, text) : text));

/** Renders a key, or a part of one. */
export function name(bytes) {
    return h('bdi', {class: 'key'}, bytes === '' ? h('i', {class: 'esc'}, t('empty'))
        : shown(bytePieces(bytes)));
}

/** Renders untrusted text, such as a name or an error message, with invisible characters escaped. */
export function safeText(text) {
    return h('bdi', null, shown(pieces(text)));
}

const PREVIEW_BYTES = 160;

/** Renders the start of a value on one line. */
export function preview(bytes) {
    return h('bdi', {class: 'value'}, shown(bytePieces(cut(bytes, PREVIEW_BYTES))),
        bytes.length > PREVIEW_BYTES ? '…' : '');
}

/** Truncates to at most `most` bytes, without splitting a UTF-8 character. */
export function cut(bytes, most) {
    let end = Math.min(bytes.length, most);
    while (end > 0 && end < bytes.length && end > most - 4 && (bytes.charCodeAt(end) & 0xc0) === 0x80) {
        end--;
    }
    return bytes.slice(0, end);
}

/** Renders a value, preserving its line breaks. */
export function lines(bytes) {
    return shown(bytePieces(bytes, '\n\t'));
}

export function textLines(text) {
    return shown(pieces(text, '\n\t'));
}

/** Renders a link to a key. `shown` is the part of its name to display. */
export function keyLink(key, shown = key) {
    return h('a', {href: '#/keys/' + toPath(key), title: plain(key)}, name(shown));
}

/** Formats a lease ID, which the API gives in decimal, as quoralctl does. */
export function leaseName(id) {
    return BigInt.asUintN(64, BigInt(id)).toString(16).padStart(16, '0');
}

export function leaseLink(id) {
    return h('a', {href: '#/leases/' + leaseName(id)}, leaseName(id));
}

/* ---- notices shown in place of content ---- */

/** Renders a notice. `kind` is 'empty', 'error', 'wait' or 'lost'. */
export function notice(kind, title, ...more) {
    return h('div', {class: 'notice ' + kind, role: kind === 'error' || kind === 'lost' ? 'alert' : 'status'},
        h('p', {class: 'title'}, title), more.map((each) => (typeof each === 'string' ? h('p', null, each)
            : each)));
}

export function failure(error) {
    return error.code === 0 ? notice('lost', t('no-answer'), t('tries-again'))
        : notice('error', t(error.code === 7 ? 'not-allowed' : 'failed'), h('p', null, safeText(error.message)));
}

/** Renders the loading notice. console.css delays it, so that it does not flash for fast responses. */
export function waiting() {
    return notice('wait', t('waiting'));
}

export function none() {
    return h('span', {class: 'none'}, t('none'));
}

/** Renders [label, value] pairs on one line. */
export function facts(all) {
    return h('dl', {class: 'facts'}, all.map(([what, value]) => h('div', null, h('dt', null, what),
        h('dd', null, value))));
}

/** Renders a list of items on one line. */
export function joined(list) {
    return list.flatMap((each, i) => (i ? [' · ', each] : [each]));
}

export function button(text, onclick, props) {
    return h('button', {type: 'button', onclick, ...props}, text);
}

let confirming = ''; /* the id of the button that awaits confirmation */

addEventListener('hashchange', () => {
    confirming = '';
});

/**
 * Renders a button for an irreversible action, which asks for confirmation.
 * @param {{id: string, text: string, label: string, question?: string, isSmall?: boolean, run: () => void,
 *          redraw: () => void}} of
 *        label: names the action and its object for screen readers. question: states the consequences
 */
export function confirmButton(of) {
    const ask = (id) => {
        confirming = id;
        of.redraw();
    };
    const confirm = (event) => {
        if (event.detail <= 1) { /* the second click of a double click is not a confirmation */
            ask('');
            of.run();
        }
    };
    if (confirming !== of.id) {
        return button(of.isSmall ? '×' : of.text, () => ask(of.id),
            {class: of.isSmall ? 'small' : null, 'aria-label': of.label});
    }
    return h('span', {class: 'buttons ask', role: 'alertdialog', 'aria-label': of.label},
        of.question && h('span', null, of.question),
        button(t('yes-do', of.text), confirm, {class: 'danger', onmount: (node) => node.focus()}),
        button(t('cancel'), () => ask('')));
}

/** Renders a group of mutually exclusive choices, each given as [id, text]. */
export function choice(label, choices, chosen, onchoose) {
    return h('div', {class: 'choice', role: 'group', 'aria-label': label}, choices.map(([id, text]) =>
        button(text, () => onchoose(id), {'aria-pressed': String(id === chosen), key: id})));
}

/** Renders a table. On a phone each row becomes a card, and each cell shows its heading. In a row with fewer cells than
 * headings, the last cell spans the remaining columns. */
export function table(label, heads, rows) {
    return h('table', {class: 'grid', 'aria-label': label},
        h('thead', null, h('tr', null, heads.map((head) => h('th', {scope: 'col', class: head.class},
            head.text)))),
        h('tbody', null, rows.map((row) => h('tr', {key: row.key, class: row.class},
            row.cells.map((cell, i) =>
            h('td', i === row.cells.length - 1 && i < heads.length - 1
                ? {colspan: heads.length - i, class: 'rest'}
                : {class: heads[i].class, 'data-head': heads[i].text}, cell === '' ? ''
                    : h('div', null, cell)))))));
}
