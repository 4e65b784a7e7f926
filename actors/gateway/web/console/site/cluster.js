/* cluster: the page for the cluster's health: its members, problems with their remedies, and recent metrics. */

import {call} from './api.js';
import {chart} from './chart.js';
import {perform} from './outcome.js';
import {isCurrent, leader, overview, perSecond, refresh, steps, verdict} from './overview.js';
import {may} from './session.js';
import {t} from './texts.js';
import {ago, button, clock, duration, facts, failure, joined, mark, moment, none, number, rate, safeText, size, table,
    waiting} from './ui.js';
import {h} from './view.js';

const state = {isMoving: false};

/* Rates and latencies cover the last minute. They are hidden without a quorum, because they would be stale. */
const isServing = () => !['bad', 'off'].includes(verdict().kind);

async function transferLeadership({id, name}, redraw) {
    state.isMoving = true;
    await perform(() => call('/v3/maintenance/transfer-leadership', {targetID: id})
        .then(() => t('leader-moved', name)));
    await refresh();
    state.isMoving = false;
    redraw();
}

/* ---- problems ---- */

/* The member describes a problem in English. Those that have a kind are translated. */
function translated({what, remedy, kind, setting}) {
    return kind && t(kind) ? {what: t(kind), remedy: setting ? t(kind + '-remedy', setting) : t('join-too-few')}
        : {what, remedy};
}

function problems() {
    const same = new Map();
    for (const member of overview.members) {
        /* If this member has no leader, the banner already reports that. */
        const shown = member.problems.filter((each) => isServing() || each.what !== 'no leader');
        for (const {what, remedy} of shown.map(translated)) {
            const known = same.get(what) || {what, remedy, names: []};
            known.names.push(member.name);
            same.set(what, known);
        }
    }
    return [...same.values()].map(({what, remedy, names}) => h('div', {class: 'problem', key: what, role: 'alert'},
        mark('warn', safeText(what)), h('span', {class: 'who'}, safeText(names.join(', '))),
        remedy ? h('p', null, safeText(remedy)) : ''));
}

/* ---- members ---- */

function role(member) {
    if (!isCurrent()) {
        return mark('off', t('unknown'));
    }
    if (member.conflict) {
        return mark('bad', t('in-conflict'));
    }
    if (!member.missing && !isServing()) {
        return mark('warn', t(member.leader === member.id ? 'no-majority' : 'awaits-leader'));
    }
    if (member.missing) {
        return member.isReplica ? mark('warn', t('no-answer-replica')) : mark('bad', t('no-answer-short'));
    }
    return member === leader() ? mark('lead', t('leader'))
        : member.isReplica ? mark('good', t('replica'))
            : member.isLearner ? mark('half', t('learner')) : mark('good', t('follower'));
}

function lagCell(member) {
    const first = leader();
    return !first || member === first ? '–' : number(Math.max(0, first.commit - member.applied));
}

function usageCell({used, quota}) {
    if (!quota) {
        return size(used);
    }
    const bar = {min: 0, max: 1, high: 0.8, low: 0.8, optimum: 0, value: Math.min(1, used / quota)};
    return [size(used), h('span', {class: 'of'}, ' / ' + size(quota)),
        h('meter', {...bar, 'aria-label': t('of-quota')})];
}

function backup(member) {
    const {last, hasFailed} = member.backup || {last: 0, hasFailed: false};
    return !member.backup ? none() : hasFailed ? mark('warn', t('backup-failed'))
        : last ? h('span', {title: clock(last)}, ago(last)) : t('none-yet');
}

/* Only the leader can transfer leadership, so only the leader's console offers the button. */
function transferButton(member, redraw) {
    const first = leader();
    const can = may.manage && isServing() && first.id === overview.asked && member !== first && !member.isLearner;
    const label = t('make-leader') + ': ' + member.name;
    return can ? button(t('make-leader'), () => transferLeadership(member, redraw),
        {disabled: state.isMoving, 'aria-label': label}) : '';
}

function row(member, redraw) {
    const title = [h('b', null, safeText(member.name || t('never-started'))),
        h('small', null, BigInt(member.id).toString(16))];
    if (member.missing) {
        const since = member.missingSince ? t('last-seen', clock(member.missingSince), ago(member.missingSince)) : '';
        return {key: member.id, class: 'gone', cells: [title, role(member),
            safeText([since, member.missing, ...member.urls].filter(Boolean).join(' · '))]};
    }
    const {recent} = member;
    const live = [lagCell(member), rate(perSecond(recent, 'reads') + perSecond(recent, 'writes')),
        duration(recent.writeP99), duration(recent.syncP99)];
    return {key: member.id, cells: [
        title,
        role(member),
        ...(isServing() ? live : live.map(() => '–')),
        usageCell(member),
        backup(member),
        member.version,
        transferButton(member, redraw),
    ]};
}

/**
 * Returns links to the consoles of these members, built from their client URLs. A browser that came without TLS, as
 * through `quoralctl console`, lacks the certificates for a member with TLS, so it gets the command instead.
 */
export function consoles(members) {
    return joined(members.flatMap((each) => {
        const url = each.urls.find((one) => /^https?:\/\//i.test(one));
        if (url && /^https:/i.test(url) && location.protocol !== 'https:') {
            return [h('code', null, safeText('quoralctl console --endpoints=' + url))];
        }
        return url ? [h('a', {href: url, rel: 'noreferrer'}, safeText(each.name || url))] : [];
    }));
}

function members(redraw) {
    const heads = [{text: t('member')}, {text: t('role')}, {text: t('behind'), class: 'num'},
        {text: t('requests'), class: 'num'}, {text: t('write-p99'), class: 'num'},
            {text: t('sync-p99'), class: 'num'},
        {text: t('data'), class: 'num room'}, {text: t('backup')}, {text: t('version')}, {text: '', class: 'act'}];
    const first = leader();
    const isElsewhere = may.manage && isServing() && first.id !== overview.asked;
    return h('section', null, table(t('members'), heads, overview.members.map((each) => row(each, redraw))),
        isElsewhere ? h('p', {class: 'hint'}, t('leader-moves'), ' ', consoles([first])) : '');
}

/* ---- metrics ---- */

function charts(redraw) {
    const all = steps();
    if (all.length < 2) {
        return h('p', {class: 'hint'}, t('figures-soon'));
    }
    const recent = overview.members.filter((each) => !each.missing).map((each) => each.recent);
    const sum = (field) => recent.reduce((total, each) => total + perSecond(each, field), 0);
    const most = (field) => Math.max(0, ...recent.map((each) => each[field]));
    const marks = all.flatMap((step, i) => (step.leaderChanges ? [i] : []));
    const changes = all.reduce((total, step) => total + step.leaderChanges, 0);
    const draw = (title, values, now, format, units) => chart({title: t(title), values, marks, format, units, redraw,
        times: all.map((step) => step.time), now: isServing() ? now : null});
    const rates = (field) => draw(field, all.map((step) => step[field]), sum(field), (value) => rate(value) + ' /s',
        [[1, '/s'], [1e3, 'k/s']]);
    /* A latency of 0 means that nothing was measured. */
    const latencies = (title, field) => draw(title, all.map((step) => step[field] || null), most(field), duration,
        [[1, ' µs'], [1e3, ' ms'], [1e6, ' s']]);
    return h('section', null,
        h('h2', null, isCurrent() ? t('ten-minutes') : t('ten-minutes-until', clock(overview.at)),
            h('small', null, changes === 0 ? t('no-changes')
                : t('leader-changes', changes, clock(all[marks[marks.length - 1]].time)))),
        h('div', {class: 'charts'}, rates('reads'), rates('writes'), latencies('write-p99', 'writeP99'),
            latencies('sync-p99', 'syncP99')));
}

/* The follower reports to the members in turn, so the latest report counts. */
function continuousBackup() {
    const [copy] = overview.members.map((each) => each.copy).filter(Boolean).sort((a, b) => b.at - a.at);
    return copy && isCurrent()
        ? [[t('continuous-backup'), copy.isVerified ? ago(copy.at) : t('copy-unverified', ago(copy.at))]] : [];
}

function summary() {
    const all = overview.members;
    const asked = all.find((each) => each.id === overview.asked) || all[0];
    const total = (field) => (isCurrent() ? number(all.reduce((sum, each) => sum + each[field], 0)) : '–');
    return facts([[t('keys'), number(asked.keys)], [t('revision'), number(asked.revision)],
        [t('clients'), total('clients')], [t('watchers'), total('watchers')],
            [t('running-since'), moment(asked.started)], ...continuousBackup()]);
}

export const page = {
    id: 'cluster',
    every: 2000,
    refresh,
    view(redraw) {
        if (!overview.members) {
            return overview.error ? failure(overview.error) : waiting();
        }
        const {kind, title, text} = verdict();
        /* app.js shows a bad verdict in its banner, on every page. */
        const heading = kind === 'bad' ? h('h1', {class: 'unseen'}, t('cluster'))
            : h('header', {class: 'verdict', role: 'status'}, h('h1', null, mark(kind, title)), h('p', null, text));
        return [heading, overview.error && overview.error.code !== 0 ? failure(overview.error) : '',
            isCurrent() ? problems() : '', members(redraw), charts(redraw), summary()];
    },
};
