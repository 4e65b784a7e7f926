/* access: the page for users and roles, which only users with the root role may see. */

import {call, link} from './api.js';
import {fromText, plain, prefixEnd, to64} from './bytes.js';
import {perform, refuse} from './outcome.js';
import {formOf, permissionRange} from './ranges.js';
import {may} from './session.js';
import {t} from './texts.js';
import {button, confirmButton, failure, name, none, safeText, table, waiting} from './ui.js';
import {h} from './view.js';

const state = {
    users: null, roles: null,
    error: null,
    form: null, /* the open form, with its values */
};

const mayManage = () => may.manage && link.hasLeader;

async function readUsers() {
    const {users = []} = await call('/v3/auth/user/list', {});
    const answers = await Promise.all(users.map((user) => call('/v3/auth/user/get', {name: user})));
    state.users = users.map((user, i) => ({user, roles: answers[i].roles || []}));
}

async function readRoles() {
    const {roles = []} = await call('/v3/auth/role/list', {});
    const answers = await Promise.all(roles.map((role) => call('/v3/auth/role/get', {role})));
    state.roles = roles.map((role, i) => ({role, permissions: answers[i].perm || []}));
}

async function refresh() {
    if (!may.isRoot || !link.hasLeader) {
        return;
    }
    try {
        await Promise.all([readUsers(), readRoles()]);
        state.error = null;
    } catch (error) {
        state.error = error;
    }
}

/* ---- changes ---- */

/* Sends one change, reports `done` or the error, and reloads the page's data. */
async function act(path, body, done, redraw) {
    if (await perform(() => call('/v3/auth/' + path, body).then(() => done))) {
        state.form = null;
    }
    await refresh();
    redraw();
}

/* A button that deletes or revokes something. `of` is as for confirmButton(), plus `done`, the report's text. */
function removeButton(path, body, of, redraw) {
    return mayManage() && confirmButton({id: path + JSON.stringify(body), ...of, redraw,
        run: () => act(path, body, of.done, redraw)});
}

function field(of, values, isFirst) {
    const common = {
        'aria-label': t(of.id),
        value: values[of.id],
        oninput: (event) => {
            values[of.id] = event.currentTarget.value;
        },
        onmount: (node) => isFirst && node.focus(),
    };
    return of.options ? h('select', common, of.options.map(([value, text]) => h('option', {value}, text)))
        : h('input', {...common, type: of.type || 'text', placeholder: t(of.id), spellcheck: 'false',
            autocapitalize: 'off', autocomplete: of.type ? 'new-password' : 'off'});
}

/* A button that expands into an inline form. Each field is {id, type} or {id, options}. */
function form(id, fields, submit, redraw) {
    const open = (which) => () => {
        const first = fields.map((of) => [of.id, of.options ? of.options[0][0] : '']);
        state.form = which && {id: which, values: Object.fromEntries(first)};
        redraw();
    };
    if (!mayManage() || fields.some((of) => of.options && !of.options.length)) {
        return '';
    }
    if (!state.form || state.form.id !== id) {
        return button(t(id), open(id));
    }
    const {values} = state.form;
    return h('form', {class: 'bar', onsubmit: (event) => {
        event.preventDefault();
        submit(values);
    }},
    fields.map((of, i) => field(of, values, i === 0)),
    h('button', {type: 'submit', class: 'main'}, t('save')), button(t('cancel'), open(null)));
}

/* ---- users ---- */

function userRow({user, roles}, redraw) {
    const held = roles.map((role) => h('li', {key: role}, safeText(role),
        removeButton('user/revoke', {name: user, role}, {text: t('revoke'), isSmall: true,
            label: t('take-role', role, user), done: t('role-taken', role, user)}, redraw)));
    return {key: user, cells: [safeText(user), held.length ? h('ul', {class: 'several'}, held) : none(),
        removeButton('user/delete', {name: user},
            {text: t('delete'), label: t('delete') + ': ' + user, done: t('user-deleted', user)}, redraw) || '']};
}

function users(redraw) {
    const heads = [{text: t('user')}, {text: t('roles')}, {text: '', class: 'act'}];
    const people = {id: 'user', options: state.users.map(({user}) => [user, user])};
    const names = new Set(['root', ...state.roles.map(({role}) => role)]);
    const roles = {id: 'role', options: [...names].map((role) => [role, role])};
    const password = {id: 'password', type: 'password'};
    return h('section', null,
        h('h2', null, t('users'), h('small', null, t(may.users ? 'enforced' : 'not-enforced'))),
        state.users.length ? table(t('users'), heads, state.users.map((user) => userRow(user, redraw)))
            : h('p', {class: 'hint'}, t('no-users')),
        h('div', {class: 'buttons'},
            form('add-user', [{id: 'name'}, password], (v) => act('user/add', v, t('user-added', v.name), redraw),
                redraw),
            form('set-password', [people, password], (v) => act('user/changepw', {name: v.user, password: v.password},
                t('password-set', v.user), redraw), redraw),
            form('give-role', [people, roles], (v) => act('user/grant', v, t('role-given', v.role, v.user), redraw),
                redraw)));
}

/* ---- roles ---- */

const rights = () => [['READ', t('may-read')], ['WRITE', t('may-write')], ['READWRITE', t('may-both')]];

/* Describes a permission, as in "read: all keys". show() renders a key, and the result is a list of parts. */
function describe(permission, show) {
    const [, right] = rights().find(([id]) => id === (permission.permType || 'READ'));
    const range = permissionRange(permission);
    const parts = t('covers-' + formOf(range), '{0}', '{1}').split(/(\{\d\})/);
    return [right, t('colon'), parts.map((part) => (part === '{0}' ? show(range.from)
        : part === '{1}' ? show(range.end) : part))].flat();
}

const inWords = (permission) => describe(permission, plain).join('');

function permission(role, each, redraw) {
    const body = {role, key: each.key, range_end: each.range_end || ''};
    return h('li', {key: body.key + ' ' + body.range_end}, describe(each, name),
        removeButton('role/revoke', body, {text: t('revoke'), isSmall: true,
            label: t('take-permission', role, inWords(each)), done: t('permission-taken', role, inWords(each))},
        redraw));
}

function roleRow({role, permissions}, redraw) {
    const all = permissions.map((each) => permission(role, each, redraw));
    const holders = state.users.filter((each) => each.roles.includes(role)).length;
    return {key: role, cells: [safeText(role),
        role === 'root' ? t('everything') : all.length ? h('ul', null, all) : none(),
        removeButton('role/delete', {role}, {text: t('delete'), label: t('delete') + ': ' + role,
            question: holders ? t('role-holders', holders) : '', done: t('role-deleted', role, holders)},
        redraw) || '']};
}

function permit({role, right, prefix}, redraw) {
    const bytes = fromText(prefix);
    const perm = {permType: right, key: to64(bytes || '\0'), range_end: to64(prefixEnd(bytes))};
    const run = () => act('role/grant', {name: role, perm}, t('permission-given', role, inWords(perm)), redraw);
    /* The same prefixes as in cli/key_prefix.c need a confirmation. */
    return /[A-Za-z0-9\x80-\xff]$/.test(bytes) ? refuse(t('bare-prefix', prefix), {text: t('grant-as-typed'), run})
        : run();
}

function roles(redraw) {
    const heads = [{text: t('role')}, {text: t('permissions')}, {text: '', class: 'act'}];
    const own = {id: 'role', options: state.roles.map(({role}) => [role, role])};
    return h('section', null, h('h2', null, t('roles')),
        state.roles.length ? table(t('roles'), heads, state.roles.map((role) => roleRow(role, redraw)))
            : h('p', {class: 'hint'}, t('no-roles')),
        h('div', {class: 'buttons'},
            form('add-role', [{id: 'name'}], (v) => act('role/add', v, t('role-added', v.name), redraw), redraw),
            form('permit', [own, {id: 'right', options: rights()}, {id: 'prefix'}],
                (values) => permit(values, redraw), redraw)));
}

export const page = {
    id: 'access',
    every: 5000,
    refresh,
    view(redraw) {
        if (!may.isRoot) {
            return h('p', {class: 'hint'}, t('root-only'));
        }
        if (!state.users || !state.roles) {
            return !link.hasLeader ? h('p', {class: 'hint'}, t('access-needs-leader'))
                : state.error ? failure(state.error) : waiting();
        }
        return [h('h1', {class: 'unseen'}, t('access')), users(redraw), roles(redraw)];
    },
};
