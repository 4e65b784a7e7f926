/* difference: shows the diff between two values. */

import {hex, toText} from './bytes.js';
import {indented, isJson} from './json.js';
import {t} from './texts.js';
import {textLines} from './ui.js';
import {h} from './view.js';

const CONTEXT_LINES = 2;
const COMPARED_BYTES = 256 * 1024;
const COMPARED_LINES = 20; /* the most lines to compare word by word */

let diff = null;

/** Loads diff.js. Await it before calling difference(). It is loaded on demand, because most visits need no diff. */
export async function prepare() {
    diff = diff || await import('./diff.js');
}

/* Prepares values for a line diff: JSON is indented, other text is unchanged, and binary data becomes hexadecimal. */
function comparable(...values) {
    const texts = values.map(toText);
    if (texts.includes(null)) {
        return values.map((bytes) => hex(bytes).replace(/(.{48})/g, '$1\n'));
    }
    const [before, after] = texts.every((text) => text === '' || isJson(text)) ? texts.map(indented) : texts;
    return before === after ? texts : [before, after]; /* indenting would hide a change of whitespace alone */
}

const withoutEnd = (lines) => lines.replace(/\n$/, '');

/* Collapses unchanged lines that are far from any change. */
function folded(text, isFirst, isLast) {
    const all = withoutEnd(text).split('\n');
    const after = isFirst ? 0 : CONTEXT_LINES;
    const before = isLast ? 0 : CONTEXT_LINES;
    return all.length <= before + after + 1 ? all.join('\n')
        : [...all.slice(0, after), '⋯', ...all.slice(all.length - before)].join('\n');
}

/* Shows a replacement that keeps the number of lines, as a word diff of each line. */
function changed(before, after) {
    const pairs = withoutEnd(before).split('\n').map((line, i) =>
        diff.diffWords(line, withoutEnd(after).split('\n')[i]));
    const show = (part) => (part.added || part.removed ? h('mark', null, textLines(part.value))
        : textLines(part.value));
    const side = (other) => pairs.map((parts, i) => [i ? '\n' : '', parts.filter((part) => !part[other]).map(show)]);
    return [h('del', null, side('added')), h('ins', null, side('removed'))];
}

/* Returns whether one part of the diff replaces the other line for line. */
function replaces(next, part) {
    return Boolean(part && next && part.removed && next.added && part.count === next.count
        && part.count <= COMPARED_LINES);
}

export function difference(before, after) {
    if (before === after) {
        return h('p', {class: 'hint'}, t('same-value'));
    }
    if (before.length + after.length > COMPARED_BYTES) {
        return h('p', {class: 'hint'}, t('too-long'));
    }
    const parts = diff.diffLines(...comparable(before, after));
    return h('pre', {class: 'diff', tabIndex: 0}, parts.map((part, i) => {
        if (replaces(parts[i + 1], part)) {
            return changed(part.value, parts[i + 1].value);
        }
        if (replaces(part, parts[i - 1])) {
            return ''; /* already shown together with the adjacent part */
        }
        return part.added || part.removed ? h(part.added ? 'ins' : 'del', null, textLines(withoutEnd(part.value)))
            : h('span', null, textLines(folded(part.value, i === 0, i === parts.length - 1)));
    }));
}
