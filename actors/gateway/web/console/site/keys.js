/* keys: the page with the key tree on the left, of which only the visible rows are drawn, and the detail pane on the
 * right. */

import {link} from './api.js';
import {fromPath, fromText, plain, toPath} from './bytes.js';
import * as details from './key.js';
import {may, mayRead} from './session.js';
import {t} from './texts.js';
import {countKeys, more, newTree, rows} from './tree.js';
import {button, failure, name, notice, number, waiting} from './ui.js';
import {h} from './view.js';

const ROWS_AROUND = 10; /* extra rows drawn above and below the viewport */
const TYPING_MS = 250;

const state = {
    tree: null,
    prefix: '',   /* the root of the tree */
    typed: '',
    top: 0, height: 600, rowHeight: 26, /* the viewport */
    at: null,     /* the keyboard cursor */
    chosen: null, /* what the detail pane shows */
    redraw: () => {},
};

let round = 0; // a slow reload must not replace a newer tree

function begin(prefix) {
    round++;
    state.prefix = prefix;
    state.tree = newTree(prefix);
    state.top = 0;
    state.at = null;
}

/* Expands the folders on the path to the selection, as far as they have been loaded. */
async function reveal(parent) {
    const chosen = state.chosen;
    await more(parent, state.redraw);
    const next = parent.kids.find((kid) => kid.isFolder && chosen !== null && chosen.startsWith(kid.prefix)
        && chosen !== kid.prefix);
    if (next && chosen === state.chosen) {
        next.isOpen = true;
        await reveal(next);
    }
}

function open(path) {
    location.hash = '#/keys/' + toPath(path);
}

function toggle(node) {
    node.isOpen = !node.isOpen;
    if (node.isOpen && !node.kids.length) {
        more(node, state.redraw);
    }
    state.redraw();
}

/* ---- keyboard navigation: arrows, Home, End, Enter ---- */

function show(all, at) {
    const index = Math.min(all.length - 1, Math.max(0, at));
    const row = all[index];
    state.at = row && row.node ? row.node.prefix : state.at;
    const box = document.getElementById('tree');
    const y = index * state.rowHeight;
    if (y < box.scrollTop) {
        box.scrollTop = y;
    } else if (y + state.rowHeight > box.scrollTop + box.clientHeight) {
        box.scrollTop = y + state.rowHeight - box.clientHeight;
    }
    state.redraw();
}

function pressed(event, all) {
    const at = all.findIndex((row) => row.node && row.node.prefix === state.at);
    const node = at < 0 ? null : all[at].node;
    const page = Math.floor(state.height / state.rowHeight) - 1;
    const steps = {ArrowDown: at + 1, ArrowUp: Math.max(0, at - 1), Home: 0, End: all.length - 1,
        PageDown: at + page, PageUp: at - page};
    if (event.key in steps) {
        show(all, steps[event.key]);
    } else if (event.key === 'ArrowRight' && node && node.isFolder) {
        node.isOpen ? show(all, at + 1) : toggle(node);
    } else if (event.key === 'ArrowLeft' && node) {
        const parent = node.isOpen ? at : all.findLastIndex((row, i) => i < at && row.node
            && row.node.depth < node.depth);
        node.isOpen ? toggle(node) : show(all, parent < 0 ? at : parent);
    } else if ((event.key === 'Enter' || event.key === ' ') && node) {
        open(node.prefix);
    } else {
        return;
    }
    event.preventDefault();
}

/* ---- rows ---- */

function caret(node) {
    const click = (event) => {
        event.stopPropagation();
        toggle(node);
    };
    return !node.isFolder ? h('span', {class: 'caret'})
        : h('span', {class: 'caret', onclick: click},
            h('svg', {viewBox: '0 0 10 10', 'aria-hidden': 'true'}, h('path', {d: 'M3 1.5L7 5L3 8.5'})));
}

function restRow(parent, place) {
    return h('div', {class: 'row rest', key: 'rest ' + parent.prefix, style: place},
        parent.error ? button(t('again'), () => more(parent, state.redraw)) : t('loads'));
}

function row(each, index) {
    const place = {transform: `translateY(${index * state.rowHeight}px)`};
    if (each.rest) {
        return restRow(each.rest, place);
    }
    const node = each.node;
    const isChosen = node.prefix === state.chosen;
    return h('div', {
        key: (node.isFolder ? 'folder ' : 'key ') + node.prefix,
        class: ['row', isChosen && 'chosen', node.prefix === state.at && 'at'].filter(Boolean).join(' '),
        style: {...place, '--depth': node.depth},
        title: plain(node.prefix),
        onclick: () => choose(node),
        role: 'treeitem',
        id: 'row-' + index,
        'aria-level': node.depth + 1,
        'aria-selected': String(isChosen),
        'aria-expanded': node.isFolder ? String(node.isOpen) : null,
    }, caret(node), name(node.label),
    node.isFolder && node.isOpen && narrow.matches ? pastLink(node) : '',
    node.isFolder && node.count !== null ? h('small', {title: t('keys')}, number(node.count)) : '');
}

/* A phone shows either the tree or the detail pane. There, tapping a folder only expands it, and a separate link leads
 * to its history. */
const narrow = matchMedia('(max-width: 640px)');

function pastLink(node) {
    return h('a', {href: '#/keys/' + toPath(node.prefix), class: 'past', onclick: (event) => event.stopPropagation()},
        t('history'));
}

function choose(node) {
    state.at = node.prefix;
    if (node.isFolder && narrow.matches) {
        toggle(node);
        return;
    }
    if (node.isFolder && !node.isOpen) {
        toggle(node);
    }
    open(node.prefix);
}

/* Loads the data for a row that has become visible: more children of a folder, or a folder's key count. */
function loadRow(each) {
    if (each.rest && !each.rest.error) {
        more(each.rest, state.redraw);
    } else if (each.node && each.node.isFolder) {
        countKeys(each.node, state.redraw);
    }
}

function drawTree() {
    const all = rows(state.tree);
    if (!all.length) {
        return state.prefix ? notice('empty', t('none-begin')) : !mayRead('') ? notice('empty', t('none-readable'))
            : notice('empty', t('no-keys'), h('code', null, 'quoralctl put greeting hello'));
    }
    const first = Math.max(0, Math.floor(state.top / state.rowHeight) - ROWS_AROUND);
    const last = Math.min(all.length, Math.ceil((state.top + state.height) / state.rowHeight) + ROWS_AROUND);
    const seen = all.slice(first, last);
    const at = all.findIndex((each) => each.node && each.node.prefix === state.at);
    seen.forEach(loadRow);
    return h('div', {
        id: 'tree',
        role: 'tree',
        tabIndex: 0,
        'aria-label': t('keys'),
        'aria-activedescendant': at >= first && at < last ? 'row-' + at : null,
        onkeydown: (event) => pressed(event, all),
        onmount: measure,
        onscroll: (event) => {
            state.top = event.currentTarget.scrollTop;
            state.redraw();
        },
    }, h('div', {class: 'rows', role: 'presentation', style: {height: all.length * state.rowHeight + 'px'}},
        seen.map((each, i) => row(each, first + i))));
}

function measure(box) {
    new ResizeObserver(() => {
        state.height = box.clientHeight || 600;
        state.rowHeight = parseFloat(getComputedStyle(box).getPropertyValue('--row')) || 26;
        state.redraw();
    }).observe(box);
}

function search() {
    clearTimeout(state.timer);
    begin(fromText(state.typed));
    more(state.tree, state.redraw);
}

function findField() {
    const type = (event) => {
        state.typed = event.currentTarget.value;
        clearTimeout(state.timer);
        state.timer = setTimeout(search, TYPING_MS);
    };
    return h('input', {type: 'search', value: state.typed, oninput: type, placeholder: t('begin-with'),
        'aria-label': t('begin-with'), spellcheck: 'false', autocapitalize: 'off', autocomplete: 'off'});
}

const folderOf = (key) => key.slice(0, key.lastIndexOf('/') + 1);

function side() {
    const find = (event) => {
        event.preventDefault();
        search();
    };
    const writes = may.writes && link.hasLeader && may.writable.length > 0;
    const {tree} = state;
    return h('nav', {class: 'side', 'aria-label': t('keys')},
        h('form', {onsubmit: find, role: 'search', class: 'find'}, findField(),
            writes ? button(t('new-key'), () => details.create(folderOf(state.chosen ?? state.prefix), state.redraw))
                : ''),
        tree.kids.length ? drawTree() : tree.error ? failure(tree.error) : tree.loading ? waiting() : drawTree());
}

export const page = {
    id: 'keys',
    every: 5000,
    refresh(redraw) {
        if (state.tree.error) {
            more(state.tree, redraw);
        }
        details.retry();
    },
    enter(path, redraw) {
        state.redraw = redraw;
        state.chosen = path ? fromPath(path) : null;
        if (!state.tree) {
            begin('');
            reveal(state.tree);
        }
        details.open(state.chosen, redraw, changed);
    },
    leave() {
        details.close();
    },
    view() {
        const hasDetails = state.chosen !== null || details.isNew();
        return h('div', {class: 'split' + (hasDetails ? ' detailed' : '')}, side(),
            h('article', {class: 'details'}, hasDetails
                ? [h('a', {class: 'back', href: '#/keys'}, '‹ ' + t('keys')), details.view()]
                : notice('hint', t('choose-key'))));
    },
};

/* Reloads the expanded parts of the tree after a key was created or deleted. */
async function changed() {
    const mine = ++round;
    const opened = new Set(rows(state.tree).map((each) => each.node && each.node.isOpen && each.node.prefix));
    const fresh = newTree(state.prefix);
    const reopen = async (parent) => {
        await more(parent, () => {});
        for (const kid of parent.kids.filter((each) => opened.has(each.prefix))) {
            kid.isOpen = true;
            await reopen(kid);
        }
    };
    await reopen(fresh);
    if (mine === round) {
        state.tree = fresh;
        state.redraw();
    }
}

