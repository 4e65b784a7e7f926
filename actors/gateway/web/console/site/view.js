/* view: a minimal virtual DOM. It updates only what has changed, which preserves focus, selection and scroll positions.
 * Content is always set as text or as a property, and never parsed as markup. */

const SVG = 'http://www.w3.org/2000/svg';
/* These are set as DOM properties, because the attribute of the same name would only set the initial value. */
const PROPERTIES = new Set(['value', 'checked', 'disabled', 'selected', 'open', 'hidden', 'tabIndex',
    'readOnly']);

/**
 * @typedef {{tag: string, props: Object<string, any>, kids: Array<Part>}} Part_
 * @typedef {Part_ | string} Part
 */

/**
 * Describes an element, as in h('a', {href: '#/keys'}, 'Keys'). Children that are null or false are skipped.
 * Special properties: `key` identifies it among its siblings, `style` is an object, and `onmount` is called once with
 * the new DOM element.
 * @param {string} tag
 * @param {Object<string, any> | null} [props]
 * @param {...any} kids
 * @returns {Part_}
 */
export function h(tag, props, ...kids) {
    return {tag, props: props || {}, kids: parts(kids)};
}

function parts(kids) {
    return kids.flat(Infinity).filter((kid) => kid !== null && kid !== undefined && typeof kid !== 'boolean')
        .map((kid) => (typeof kid === 'object' ? kid : String(kid)));
}

/** Updates a DOM node so that its children match `kids`. */
export function draw(node, ...kids) {
    const mounted = [];
    fill(node, parts(kids), mounted);
    mounted.forEach((callback) => callback());
}

function keyOf(kid) {
    return typeof kid === 'object' && kid ? kid.props.key : undefined;
}

function fits(node, kid) {
    const was = node.drawn;
    return typeof kid === 'string' ? node.nodeType === Node.TEXT_NODE
        : was && was.tag === kid.tag && keyOf(was) === keyOf(kid)
            && !was.props.onmount === !kid.props.onmount;
}

/* Whether `node` stands in the way of its next sibling, which fits `kid`. Without this check, a message that appears or
 * disappears would cause all later siblings to be created again, including a field that the user is typing in. */
function isObsolete(node, kid, following) {
    const isNeeded = node.drawn && (keyOf(node.drawn) !== undefined || (following && fits(node, following)));
    return !isNeeded && !fits(node, kid) && node.nextSibling && fits(node.nextSibling, kid);
}

function fill(parent, kids, mounted) {
    const wanted = new Set(kids.map(keyOf));
    const known = new Map();
    for (let node = parent.firstChild; node;) {
        const next = node.nextSibling;
        const key = keyOf(node.drawn);
        if (key !== undefined && !wanted.has(key)) {
            node.remove();
        } else if (key !== undefined) {
            known.set(key, node);
        }
        node = next;
    }
    let next = parent.firstChild;
    for (const [i, kid] of kids.entries()) {
        const key = keyOf(kid);
        if (key === undefined && next && isObsolete(next, kid, kids[i + 1])) {
            next = next.nextSibling;
            next.previousSibling.remove();
        }
        let node = key === undefined ? next : known.get(key);
        if (!node || !fits(node, kid)) {
            node = make(parent, kid, mounted);
        } else {
            change(node, kid, mounted);
        }
        if (node === next) {
            next = next.nextSibling;
        } else {
            parent.insertBefore(node, next);
        }
    }
    while (next) {
        const gone = next;
        next = next.nextSibling;
        gone.remove();
    }
}

function make(parent, kid, mounted) {
    if (typeof kid === 'string') {
        return document.createTextNode(kid);
    }
    const isSvg = kid.tag === 'svg' || (parent.namespaceURI === SVG && parent.tagName !== 'foreignObject');
    const node = isSvg ? document.createElementNS(SVG, kid.tag) : document.createElement(kid.tag);
    change(node, kid, mounted);
    if (kid.props.onmount) {
        mounted.push(() => kid.props.onmount(node));
    }
    return node;
}

function change(node, kid, mounted) {
    if (typeof kid === 'string') {
        if (node.data !== kid) {
            node.data = kid;
        }
        return;
    }
    const before = node.drawn ? node.drawn.props : {};
    node.drawn = kid;
    for (const name of Object.keys(before)) {
        if (!(name in kid.props)) {
            set(node, name, undefined, before[name]);
        }
    }
    fill(node, kid.kids, mounted); // a select takes its value once it has its options
    for (const [name, value] of Object.entries(kid.props)) {
        set(node, name, value, before[name]);
    }
}

function set(node, name, value, before) {
    if (name === 'key' || name === 'onmount') {
        return;
    }
    if (name === 'style') {
        const names = new Set([...Object.keys(before || {}), ...Object.keys(value || {})]);
        names.forEach((each) => node.style.setProperty(each, (value && value[each]) ?? ''));
    } else if (name.startsWith('on')) {
        node[name] = value || null;
    } else if (PROPERTIES.has(name)) {
        if (node[name] !== value) {
            node[name] = value ?? '';
        }
    } else if (value === undefined || value === null || value === false) {
        node.removeAttribute(name);
    } else if (value !== before) {
        node.setAttribute(name, value === true ? '' : value);
    }
}
