/* session: the logged-in user and their permissions. The server authorizes every call anyway; the console uses this
 * only to hide actions that would fail. */

import {call, isTransient, keepToken, link, range} from './api.js';
import {covers, formOf, keyRange, merged, permissionRange, prefixRange, rangeEnd, within} from './ranges.js';

/** users: authentication is enabled. writes: this console may write. manage: it may change everything.
 * readable, writable: the merged key ranges of the user's roles. prefixes: those with a read permission.
 * lacksRoles: the roles could not be read, because that needs a leader. The console then tries every read. */
export const may = {known: false, users: false, user: '', writes: false, manage: false, mode: '',
    byCookie: false, ended: false, readable: [], writable: [], prefixes: [], lacksRoles: false};

export async function refresh() {
    const json = await call('/console/session');
    const permissions = json.user && !json.root ? await permissionsOf(json.user, json.leader) : [];
    const ranges = (except) => (!json.users || json.root || !permissions ? [prefixRange('')]
        : permissions.filter(({permType = 'READ'}) => permType !== except).map(permissionRange));
    link.hasLeader = json.leader;
    link.conflict = json.conflict || '';
    Object.assign(may, {known: true, users: json.users, user: json.user, mode: json.mode,
        byCookie: json.cookie, readable: merged(ranges('WRITE')), lacksRoles: !permissions,
        writable: permissions ? merged(ranges('READ')) : [],
        prefixes: ranges('WRITE').filter((each) => formOf(each) === 'prefix').map((each) => each.from),
        writes: json.writes, manage: json.writes && (!json.users || json.root), isRoot: !json.users || json.root});
}

/* Returns null if the permissions cannot be read now. */
async function permissionsOf(user, hasLeader) {
    if (!hasLeader) {
        return null;
    }
    try {
        const {roles = []} = await call('/v3/auth/user/get', {name: user});
        const answers = await Promise.all(roles.map((role) => call('/v3/auth/role/get', {role})));
        return answers.flatMap((answer) => answer.perm || []);
    } catch (error) {
        if (isTransient(error)) {
            return null;
        }
        throw error;
    }
}

/** Reads the user's roles, if that was not possible earlier. */
export function retryRoles() {
    return may.lacksRoles && link.hasLeader ? refresh().catch(() => {}) : null;
}

/** Returns whether a key can be changed now. That needs a leader, and both write and read permission, because the old
 * value is read too. */
export function mayChange(key) {
    return may.writes && link.hasLeader && covers(may.writable, keyRange(key)) && covers(may.readable, keyRange(key));
}

/** Returns whether the user may read all keys under this prefix. */
export function mayRead(prefix) {
    return covers(may.readable, prefixRange(prefix));
}

/** Returns the first prefix that the user may read, which is '' if they may read everything or no whole prefix. */
export function readablePrefix() {
    return mayRead('') ? '' : may.prefixes[0] || '';
}

/**
 * Reads up to `limit` keys under a prefix, without values, starting at the key `from`. It skips the keys that the user
 * may not read, because the member would reject a request that includes one.
 * @returns {Promise<{rows: Array<import('./api.js').Row>, more: boolean}>}
 */
export async function readKeys(prefix, from, limit) {
    const rows = [];
    for (const part of within(may.readable, {...prefixRange(prefix), from})) {
        if (rows.length === limit) {
            return {rows, more: true};
        }
        const answer = await range(part.from, rangeEnd(part), {keys_only: true, limit: limit - rows.length});
        rows.push(...answer.rows);
        if (answer.more) {
            return {rows, more: true};
        }
    }
    return {rows, more: false};
}

/** Counts the keys under a prefix that the user may read. */
export async function countReadable(prefix) {
    let count = 0;
    for (const part of within(may.readable, prefixRange(prefix))) {
        count += (await range(part.from, rangeEnd(part), {count_only: true})).count;
    }
    return count;
}

/** Finds out whether the member has a leader. Unlike the overview, this needs no login. */
export function checkLeader() {
    return call('/console/session').then((json) => {
        link.hasLeader = json.leader;
        link.conflict = json.conflict || '';
    }, () => {});
}

/** Keeps the login alive while the tab is hidden and sends no other requests. */
export function keepAlive() {
    return may.user ? call('/console/session').catch(() => {}) : null;
}

/* Requests that are in flight during a logout are rejected too, but that does not mean that the login has expired. */
let hasLoggedOut = false;

export async function logIn(name, password) {
    const {token} = await call('/v3/auth/authenticate', {name, password});
    await keepToken(token);
    hasLoggedOut = false;
    await refresh();
}

export async function logOut() {
    hasLoggedOut = true;
    await keepToken('');
    await refresh();
}

/* Refreshes the session whenever a call lacks a valid login, because the login has expired or authentication has been
 * enabled. */
export function watchLogout(redraw) {
    link.ended = () => {
        const had = may.user;
        refresh().then(() => {
            may.ended = Boolean(had) && !may.user && !hasLoggedOut;
            redraw();
        }, () => {});
    };
}
