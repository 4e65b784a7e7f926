/* tree: arranges keys in folders by their slashes, and loads them on demand. It skips the contents of subfolders, so a
 * million keys in ten folders take ten short responses. A million keys in one folder load as the user scrolls.
 * The tree contains only the keys that the user may read. */

import {prefixEnd} from './bytes.js';
import {countReadable, readKeys} from './session.js';

const ROWS_WANTED = 200; /* rows to load at a time; more than fit on a screen */
const PAGE_KEYS = 100;

/**
 * @typedef {{prefix: string, label: string, depth: number, isOpen: boolean, isFolder: boolean, kids: Array<Node>,
 *            next: string | null, loading: Promise<void> | null, error: any, count: number | null}} Node
 *          prefix: a folder's prefix, or the whole key; next: the key at which loading resumes, or null if complete
 */

/** @returns {Node} */
function node(prefix, label, depth, isFolder) {
    return {prefix, label, depth, isFolder, isOpen: false, kids: [], next: prefix, loading: null, error: null,
        count: null};
}

export function newTree(prefix) {
    return {...node(prefix, prefix, -1, true), isOpen: true};
}

/** Returns the folder's child that contains a key: the key up to its next slash. A leading slash is part of the child's
 * name. */
export function childOf(prefix, key) {
    const slash = key.indexOf('/', prefix.length + 1);
    return slash < 0 ? {prefix: key, isFolder: false} : {prefix: key.slice(0, slash + 1), isFolder: true};
}

/** Loads the next rows of a folder. */
export function more(parent, redraw) {
    if (!parent.loading && parent.next !== null) {
        parent.loading = read(parent, redraw);
    }
    return parent.loading;
}

async function read(parent, redraw) {
    parent.error = null;
    const wanted = parent.kids.length + ROWS_WANTED;
    try {
        while (parent.next !== null && parent.kids.length < wanted && parent.isOpen) {
            const answer = await readKeys(parent.prefix, parent.next, PAGE_KEYS);
            add(parent, answer.rows.map((row) => row.key), answer.more);
            redraw();
        }
    } catch (error) {
        parent.error = error;
    }
    parent.loading = null;
    redraw();
}

function add(parent, keys, isMore) {
    let last = null;
    for (const key of keys) {
        const child = childOf(parent.prefix, key);
        if (!last || last.prefix !== child.prefix) {
            last = node(child.prefix, child.prefix.slice(parent.prefix.length), parent.depth + 1,
                child.isFolder);
            parent.kids.push(last);
        }
    }
    const after = last && (last.isFolder ? prefixEnd(last.prefix) : last.prefix + '\0');
    /* If a page ends inside a subfolder, the next one starts after that subfolder. */
    parent.next = isMore && after !== '\0' ? after : null;
}

/** Returns the rows of all expanded folders. A partly loaded folder ends with a placeholder row. */
export function rows(tree) {
    const out = [];
    const walk = (parent) => {
        for (const kid of parent.kids) {
            out.push({node: kid});
            if (kid.isOpen) {
                walk(kid);
            }
        }
        if (parent.next !== null || parent.error) {
            out.push({rest: parent});
        }
    };
    walk(tree);
    return out;
}

const counting = new Set();

/** Fetches the number of keys in a visible folder. */
export async function countKeys(folder, redraw) {
    if (folder.count !== null || counting.has(folder)) {
        return;
    }
    counting.add(folder);
    try {
        folder.count = await countReadable(folder.prefix);
        redraw();
    } catch {
        /* the row is shown without a count */
    }
    counting.delete(folder);
}
