/* service_parts: what the list of services and a service's own page share: paged queries of /v3/services
 * (docs/reference/http.md), and the rendering of health, counts and changes. */

import {call, link} from './api.js';
import {t} from './texts.js';
import {button, joined, mark, number, safeText} from './ui.js';
import {h} from './view.js';

const TYPING_MS = 150; /* a search is sent once the user has stopped typing for this long */

/** Worst first. */
export const HEALTH_MARKS = {down: 'bad', degraded: 'warn', stopped: 'off', healthy: 'good'};

/** One page of the rows that match a search. The member sorts, searches and pages, so the cost in the browser does not
 * depend on the number of services or instances. */
export class Listing {
    /** `rows` is the field of the response that holds them, and `parameters` are sent with every request. */
    constructor(rows, limit, parameters = {}) {
        this.rows = rows;
        this.limit = limit;
        this.parameters = parameters;
        this.search = '';
        this.answer = null;
        this.error = null;
        this.sent = 0;
        this.timer = 0;
        /* The offsets of the pages up to the current one. Large rows make a page shorter than the limit. */
        this.offsets = [0];
    }

    async load() {
        const id = ++this.sent;
        const offset = this.offsets.at(-1);
        const query = new URLSearchParams(
            {...this.parameters, search: this.search, offset: String(offset), limit: String(this.limit)});
        const result = await call('/v3/services?' + query)
            .then((answer) => ({answer: {...answer, offset, at: Date.now()}, error: null}), (error) => ({error}));
        if (id !== this.sent) {
            return; /* a newer request is on its way */
        }
        if ('answer' in result && offset > 0 && !result.answer[this.rows].length) {
            this.offsets = [0]; /* the rows of this page are gone */
            await this.load();
        } else {
            Object.assign(this, result);
        }
    }

    /** Returns to the first page with other parameters. */
    filter(parameters, redraw) {
        Object.assign(this.parameters, parameters);
        this.turn([0], redraw);
    }

    turn(offsets, redraw) {
        this.offsets = offsets;
        this.load().then(redraw);
    }

    searchField(label, redraw) {
        const oninput = (event) => {
            this.search = event.currentTarget.value;
            clearTimeout(this.timer);
            this.timer = setTimeout(() => this.turn([0], redraw), TYPING_MS);
        };
        return h('input', {type: 'search', 'aria-label': label, placeholder: label, spellcheck: 'false',
            autocapitalize: 'off', maxlength: 80, value: this.search, oninput});
    }

    pager(redraw) {
        const {offset, matches} = this.answer;
        const end = offset + this.answer[this.rows].length;
        const before = this.offsets.filter((each) => each < offset);
        return offset === 0 && end === matches ? '' : h('div', {class: 'buttons pager'},
            h('span', {class: 'hint'}, t('range-of', number(offset + 1), number(end), number(matches))),
            button(t('previous'), () => this.turn(before, redraw), {disabled: !before.length}),
            button(t('next'), () => this.turn([...before, offset, end], redraw), {disabled: end >= matches}));
    }
}

/** Returns whether the member's view of the services may be out of date. Without a leader no lease expires, so a dead
 * instance stays ready. */
export function isStale() {
    return Boolean(link.lostSince) || !link.hasLeader;
}

export function healthMark(service) {
    return mark(HEALTH_MARKS[service.health], t('health-' + service.health));
}

export const OWN_LAYOUT = 'quoral';

export function otherLayouts(service) {
    return service.layouts.filter((layout) => layout !== OWN_LAYOUT).join(', ');
}

/** Marks a service that other frameworks have registered. It is not read-only if it also has instances of its own. */
export function layoutBadge(service) {
    const others = otherLayouts(service);
    return !others ? '' : h('span', {class: 'badge'},
        service.layouts.includes(OWN_LAYOUT) ? service.layouts.join(', ') : t('layout-read-only', others));
}

export function instanceCount(service) {
    return service.ready + service.weight_zero + service.unready + service.draining + service.suspect;
}

/** Describes the instances that get no work, such as "2 not ready · 1 expired". Suspects have expired too, so they are
 * not counted twice. */
export function otherInstances(service) {
    const counts = {...service, expired: service.expired - service.suspect};
    return joined(['suspect', 'expired', 'unready', 'draining', 'weight_zero'].filter((id) => counts[id] > 0)
        .map((id) => t('count-' + id, number(counts[id]))));
}

/** Renders one mark for a crash loop, and for each kind of warning that the instances have, such as "2 failing". */
export function warningMarks({warnings = {}, crash_loop: crash}) {
    return [crash ? h('div', {title: t('crash-loop-says')}, mark('warn', t('crash-loop'))) : '',
        ...Object.entries(warnings).map(([id, {count}]) => h('div', {title: t('warning-' + id + '-says')},
            mark('warn', t('count-' + id, number(count)))))];
}

/** Lists the keys that are not valid instances. */
export function skippedSection({skipped, skipped_count: count}) {
    return !skipped ? '' : h('section', {key: 'skipped'},
        h('h2', null, t('skipped-instances', number(count))),
        skipped.map(({key, reason}) => h('p', {class: 'hint'}, h('code', null, safeText(key)), ': ', reason)));
}

export function changeText(change) {
    return t('change-' + change.event);
}
