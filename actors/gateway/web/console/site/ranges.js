/* ranges: the key ranges of permissions. A range is {from, end}. It excludes `end`, which is OPEN if the range has no
 * upper bound. The rules are those of the member (store/mvcc/auth/rights_read.c). */

import {from64, prefixEnd} from './bytes.js';

const FIRST_KEY = '\0'; /* keys cannot be empty */
const OPEN = '\u0100';  /* sorts after every key, because a key's characters are bytes */

/** Converts etcd's key and range end. An empty end selects one key, and a zero byte means no upper bound. */
function rangeOf(from, end) {
    return {from: from || FIRST_KEY, end: end === '' ? from + '\0' : end === '\0' ? OPEN : end};
}

export const permissionRange = (permission) => rangeOf(from64(permission.key), from64(permission.range_end));
export const keyRange = (key) => rangeOf(key, '');
export const prefixRange = (prefix) => rangeOf(prefix, prefixEnd(prefix));

/** Returns the range's end as requests specify it. */
export const rangeEnd = ({end}) => (end === OPEN ? '\0' : end);

/** Sorts ranges, and merges those that overlap or are adjacent. */
export function merged(ranges) {
    const out = [];
    for (const {from, end} of ranges.toSorted((a, b) => (a.from < b.from ? -1 : Number(a.from > b.from)))) {
        const last = out.at(-1);
        if (last && from <= last.end) {
            last.end = end > last.end ? end : last.end;
        } else {
            out.push({from, end});
        }
    }
    return out;
}

/** Returns whether merged ranges contain all of `wanted`. */
export function covers(ranges, wanted) {
    return ranges.some(({from, end}) => from <= wanted.from && wanted.end <= end);
}

/** Returns the parts of merged ranges that are inside `wanted`. */
export function within(ranges, wanted) {
    return ranges.map(({from, end}) => ({from: from > wanted.from ? from : wanted.from,
        end: end < wanted.end ? end : wanted.end})).filter(({from, end}) => from < end);
}

/** Classifies a range as 'all', 'key', 'prefix', 'from' (no upper bound), 'before' (no lower bound) or 'between'. */
export function formOf({from, end}) {
    if (from === FIRST_KEY && end === OPEN) {
        return 'all';
    }
    if (end === from + '\0') {
        return 'key';
    }
    if (end === prefixRange(from).end) {
        return 'prefix';
    }
    return end === OPEN ? 'from' : from === FIRST_KEY ? 'before' : 'between';
}
