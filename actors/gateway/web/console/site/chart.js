/* chart: a line chart of ten minutes, with a value axis and a time axis. All charts on a page share the hover
 * position. The plot stretches to fit its box, so the labels are HTML elements around it. */

import {STEPS_MS} from './overview.js';
import {clock} from './ui.js';
import {t} from './texts.js';
import {h} from './view.js';

const GAP_MS = 25000; /* more than two steps without data are drawn as a gap */
const TICK_MS = 120000;

/** The time under the pointer, shared by all charts. If it is null, they show the value of the last minute. */
export const pointed = {time: null};

function nearest(times, time) {
    const far = (step) => Math.abs(times[step] - time);
    return times.reduce((best, _, step) => (far(step) < far(best) ? step : best), 0);
}

/* Returns the runs of consecutive steps that have a value. */
function runs(times, values) {
    const found = [];
    values.forEach((value, step) => {
        if (value === null) {
            return;
        }
        if (step && values[step - 1] !== null && times[step] - times[step - 1] < GAP_MS) {
            found.at(-1).push(step);
        } else {
            found.push([step]);
        }
    });
    return found;
}

/** Returns two to four round values, from 0 to at least `peak`, in whole steps of 1, 2 or 5 times a power of ten. */
export function valueTicks(peak) {
    const power = 10 ** Math.floor(Math.log10(Math.max(1, peak / 3)));
    const step = [1, 2, 5, 10].map((each) => each * power).find((each) => 3 * each >= peak);
    return Array.from({length: Math.max(1, Math.ceil(peak / step)) + 1}, (_, i) => i * step);
}

function timeTicks(begin) {
    const first = Math.ceil(begin / TICK_MS) * TICK_MS;
    return Array.from({length: STEPS_MS / TICK_MS}, (_, i) => first + i * TICK_MS);
}

/**
 * @param {{title: string, values: Array<number | null>, times: Array<number>, marks: Array<number>, now: number | null,
 *          format: (value: number) => string, units: Array<[number, string]>, redraw: () => void}} of
 *        values: null for a step without a measurement. marks: the steps in which the leader changed. now: the value to
 *        show when the pointer is elsewhere, or null if it is unknown. units: sizes and names for the axis, ascending
 */
export function chart(of) {
    const {times, values} = of;
    const peak = Math.max(0, ...values);
    const ticks = valueTicks(peak);
    const [unit, unitName] = of.units.filter(([size]) => size <= ticks.at(-1)).at(-1);
    const begin = times.at(-1) - STEPS_MS;
    const x = (time) => Math.max(0, (100 * (time - begin)) / STEPS_MS).toFixed(2);
    const y = (value) => (100 - (100 * value) / ticks.at(-1)).toFixed(2);
    const format = (value) => (value === null ? '–' : of.format(value));
    const lines = runs(times, values).map((run) => ({from: x(times[run[0]]), to: x(times[run.at(-1)]),
        path: run.map((step) => `${x(times[step])} ${y(values[step])}`).join('L')}));
    const step = pointed.time === null ? null : nearest(times, pointed.time);
    const point = (event) => {
        const box = event.currentTarget.getBoundingClientRect();
        pointed.time = begin + (STEPS_MS * (event.clientX - box.left)) / box.width;
        of.redraw();
    };
    const leave = () => {
        pointed.time = null;
        of.redraw();
    };
    const vertical = (kind, at) => h('path', {class: kind, d: `M${x(times[at])} 0V100`});
    return h('figure', {class: 'chart', key: of.title},
        h('figcaption', null, h('span', null, of.title), h('b', null, format(step === null ? of.now : values[step])),
            h('small', null, step !== null ? clock(times[step]) : t(of.now === null ? 'no-current' : 'last-minute'))),
        h('div', {class: 'y-axis', 'aria-hidden': 'true'}, ticks.map((value) =>
            h('span', {style: {top: y(value) + '%'}}, value ? value / unit + unitName : '0'))),
        h('svg', {viewBox: '0 0 100 100', preserveAspectRatio: 'none', role: 'img',
            onpointermove: point, onpointerleave: leave,
            'aria-label': t('chart-says', of.title, clock(begin), clock(times.at(-1)), of.format(peak))},
        h('path', {class: 'gridlines', d: ticks.map((value) => `M0 ${y(value)}H100`).join('')
            + timeTicks(begin).map((time) => `M${x(time)} 100v5`).join('')}),
        h('path', {class: 'area', d: lines.map(({from, to, path}) => `M${from} 100L${path}L${to} 100z`).join('')}),
        h('path', {class: 'line', d: lines.map(({path}) => `M${path}h0`).join('')}), /* h0 makes a lone value a dot */
        of.marks.map((at) => vertical('change', at)),
        step === null ? null : vertical('point', step)),
        h('div', {class: 'x-axis', 'aria-hidden': 'true'}, timeTicks(begin).map((time) =>
            h('span', {style: {left: x(time) + '%'}}, clock(time).slice(-8, -3)))));
}
