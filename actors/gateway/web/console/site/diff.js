/* diff: compares two texts by lines or by words, with Myers's O(ND) algorithm. Pure. */

/** @typedef {{value: string, count: number, added: boolean, removed: boolean}} Part `count` lines or words */
/** @typedef {{x: number, y: number, same: number, previous: ?Path}} Path ends with `same` equal tokens before x, y */

/* Bounds the time and memory of a search. Texts that differ more are shown as one replacement. */
const MAX_EDITS = 2000;

/**
 * Finds the fewest insertions and deletions that turn one list into the other.
 * @param {string[]} before
 * @param {string[]} after
 * @returns {Path}
 */
function shortestPath(before, after) {
    /** @type {(x: number, y: number, previous: ?Path) => Path} */
    const extend = (x, y, previous) => {
        let same = 0;
        while (x + same < before.length && before[x + same] === after[y + same]) {
            same++;
        }
        return {x: x + same, y: y + same, same, previous};
    };
    const start = extend(0, 0, null);
    let paths = [start]; /* paths[i] gets furthest among those with i deletions */
    for (let edits = 0; edits <= MAX_EDITS; edits++) {
        const complete = paths.find(({x, y}) => x === before.length && y === after.length);
        if (complete) {
            return complete;
        }
        const longer = [];
        for (let i = 0; i <= paths.length; i++) {
            const inserts = i === 0 || (i < paths.length && paths[i].x > paths[i - 1].x);
            const from = paths[inserts ? i : i - 1];
            longer.push(inserts ? extend(from.x, from.y + 1, from) : extend(from.x + 1, from.y, from));
        }
        paths = longer;
    }
    let [x, y] = [before.length, after.length];
    while (x > start.x && y > start.y && before[x - 1] === after[y - 1]) {
        x--;
        y--;
    }
    return extend(x, y, start);
}

/**
 * Between two unchanged parts, the result has at most one removed part, followed by at most one added part.
 * @param {string[]} before
 * @param {string[]} after
 * @returns {Part[]}
 */
function diff(before, after) {
    /** @type {(tokens: string[], kind?: object) => Part} */
    const part = (tokens, kind) =>
        ({value: tokens.join(''), count: tokens.length, added: false, removed: false, ...kind});
    const parts = [];
    let [x, y] = [before.length, after.length];
    for (let path = shortestPath(before, after); path; path = path.previous) {
        if (path.same || !path.previous) {
            parts.push(part(after.slice(path.y, y), {added: true}), part(before.slice(path.x, x), {removed: true}));
            [x, y] = [path.x - path.same, path.y - path.same];
            parts.push(part(before.slice(x, path.x)));
        }
    }
    return parts.filter(({count}) => count).reverse();
}

/** @type {(token: RegExp) => (before: string, after: string) => Part[]} */
const diffBy = (token) => (before, after) => diff(before.match(token) || [], after.match(token) || []);

export const diffLines = diffBy(/[^\n]*\n|[^\n]+/g);
export const diffWords = diffBy(/[\p{L}\p{M}\p{N}_]+|\s+|\S/gu);
