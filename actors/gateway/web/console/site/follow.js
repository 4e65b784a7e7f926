/* follow: streams changes as server-sent events (GET /v3/events). The browser reconnects and resumes automatically. */

import {call, get, link} from './api.js';
import {from64, fromText, plain, toPath} from './bytes.js';

const bytesOf = (json, field) => (json[field + '_base64'] !== undefined ? from64(json[field + '_base64'])
    : fromText(json[field] || ''));

function changeOf(event, json) {
    const key = bytesOf(json, 'key');
    return {revision: event.revision, time: event.time_ms || 0, user: event.user || '', address: event.address
        || '',
        key, isDelete: json.type === 'delete', value: bytesOf(json, 'value'), lease: String(json.lease || 0),
            version: json.version || 0,
        mod: json.mod_revision || event.revision, before: json.previous ? bytesOf(json.previous, 'value')
            : null};
}

/** Returns whether a change's key, value or user contains this text, ignoring case. */
export function contains(change, text) {
    const {key, value = '', user} = change;
    return [key, value].map(plain).concat(user).join(' ').toLowerCase().includes(text.toLowerCase());
}

/* Opens one stream. `place` holds the query parameters for its start. passed() receives those for resuming, and whether
 * this stream has ended. If the start is no longer available, the server sends the full state first; with changesOnly,
 * this stream ends instead, so that the next one starts after that state. */
function listen(prefix, place, changesOnly, to, passed) {
    const source = new EventSource('v3/events?prefix=' + toPath(prefix).replaceAll('/', '%2f') + place);
    let isState = false;
    source.onopen = () => to.onlink('open');
    source.onerror = () => {
        const isOver = source.readyState === EventSource.CLOSED;
        to.onlink(isOver ? 'refused' : 'lost');
        if (isOver) {
            call('/console/session').then((session) => session.users && !session.user
                && link.ended(), () => {});
        }
    };
    source.onmessage = (message) => {
        const event = JSON.parse(message.data);
        const begins = Boolean(event.reset);
        const next = `&rev=${event.revision + 1}&cluster=${event.cluster_id}`;
        if (begins && changesOnly) {
            source.close();
            passed(next, true);
            return;
        }
        isState = isState || begins;
        to.onevent(event.changes.map((each) => changeOf(event, each)), isState, begins);
        if (!event.more) {
            isState = false;
            passed(next, false);
        }
    };
    return source;
}

/**
 * Watches a prefix. The stream is closed while the tab is hidden, and resumes afterwards: a browser opens at most six
 * connections to a server, and background tabs would use them all.
 * @param {string} prefix
 * @param {{onevent: (changes: Array<any>, isState: boolean, begins: boolean) => void,
 *          onlink: (state: string) => void}} to
 *        isState: the items are existing keys, not changes. begins: discard all earlier items.
 *        onlink receives 'open', 'lost' or 'refused'.
 * @param {boolean} [changesOnly] skip the existing keys, and deliver only later changes
 * @returns {() => void} a function that stops watching
 */
export function follow(prefix, to, changesOnly = false) {
    let source = null;
    let place = changesOnly ? null : ''; /* null until the current revision is known */
    let isOver = false;
    const update = () => {
        if (document.hidden || isOver) {
            source?.close();
            source = null;
        } else if (!source && place !== null) {
            source = listen(prefix, place, changesOnly, to, (next, isDone) => {
                place = next;
                if (isDone) {
                    source = null;
                    update();
                }
            });
        }
    };
    const end = () => {
        isOver = true;
        document.removeEventListener('visibilitychange', update);
        update();
    };
    const begin = (at) => {
        place = at;
        update();
    };
    document.addEventListener('visibilitychange', update);
    if (changesOnly) {
        get(prefix || '\0', {count_only: true}).then(({revision}) => begin('&rev=' + (revision + 1)),
            () => begin('&rev=now'));
    }
    update();
    return end;
}
