/* outcome: reports the result of the user's last change in a bar at the bottom of the window, which is visible wherever
 * the page is scrolled to. The report stays until the user closes it, makes another change or opens another page. */

import {PERMISSION_DENIED} from './api.js';
import {t} from './texts.js';
import {button, mark, safeText} from './ui.js';
import {h} from './view.js';

/* The gRPC codes with which a member rejects a write. After any other error, such as a timeout, a lost connection or a
 * proxy's error page, the write may have been applied. */
const REJECTIONS = new Set([3, 5, 6, 7, 8, 9, 10, 11, 12, 16]);

let last = null;
let redraw = () => {};

export function watchOutcome(onchange) {
    redraw = onchange;
}

function show(outcome) {
    last = outcome;
    redraw();
}

export function clearOutcome() {
    show(null);
}

/** Reports what a change did. */
export function report(text) {
    show({kind: 'good', text});
}

/**
 * Reports that a change was not made.
 * @param {string} text
 * @param {{text: string, run: () => void}} [offer] a button that lets the user insist
 */
export function refuse(text, offer) {
    show({kind: 'warn', text, offer});
}

/** Describes a failed write, and whether it may have been applied. */
export function writeError(error) {
    return !REJECTIONS.has(error.code) ? t('outcome-unknown', error.message)
        : t(error.code === PERMISSION_DENIED ? 'change-denied' : 'change-failed', error.message);
}

/**
 * Runs change(), and reports the text that it returns or the error that it throws. Returns whether there was a text.
 * @param {() => Promise<string | void>} change
 */
export async function perform(change) {
    clearOutcome();
    try {
        const text = await change();
        if (text) {
            report(text);
        }
        return Boolean(text);
    } catch (error) {
        show({kind: 'bad', text: writeError(error)});
        return false;
    }
}

/* The outer element is always present, because screen readers announce only changes of an existing live region. */
export function outcomeView() {
    return h('div', {class: 'outcome', role: 'status', key: 'outcome'}, last && h('div', {class: last.kind},
        mark(last.kind, safeText(last.text)),
        last.offer && button(last.offer.text, last.offer.run, {class: 'danger'}),
        button('×', clearOutcome, {class: 'small', 'aria-label': t('close')})));
}
