/* json: detects JSON values and changes their whitespace. It works on tokens and never on parsed values, so large
 * numbers, escapes, the order of keys and duplicate keys stay as they were written. */

const DEPTH_MOST = 20; /* deeper levels are not indented further, or the output could grow quadratically */

/** Returns whether the text is a JSON object or array. Scalars are more readable as plain text. */
export function isJson(text) {
    return /^\s*[[{]/.test(text) && syntaxError(text) === '';
}

/** Returns the browser's explanation of why the text is not valid JSON, or '' if it is. */
export function syntaxError(text) {
    try {
        JSON.parse(text);
        return '';
    } catch (error) {
        return error.message;
    }
}

/* Splits valid JSON. gaps[i] is the whitespace before tokens[i], and the last gap follows the last token. */
function split(text) {
    const parts = text.split(/("[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+)/);
    return {tokens: parts.filter((_, i) => i % 2), gaps: parts.filter((_, i) => i % 2 === 0)};
}

const opens = (token) => token === '{' || token === '[';
const closes = (token) => token === '}' || token === ']';

/** Indents valid JSON. */
export function indented(text) {
    let depth = 0;
    const line = () => '\n' + '  '.repeat(Math.min(depth, DEPTH_MOST));
    const {tokens} = split(text);
    return tokens.map((token, i) => {
        if (opens(token)) {
            depth++;
            return token + (closes(tokens[i + 1]) ? '' : line());
        }
        if (closes(token)) {
            depth--;
            return (opens(tokens[i - 1]) ? '' : line()) + token;
        }
        return token === ',' ? ',' + line() : token === ':' ? ': ' : token;
    }).join('');
}

/* Classifies the gap before tokens[i] by the punctuation next to it. */
function placeOf(tokens, i) {
    const [before, after] = [tokens[i - 1], tokens[i]];
    return opens(before) && closes(after) ? 'empty' : /^[{[,:]$/.test(before) ? 'after ' + before : 'before ' + after;
}

/**
 * Returns the tokens of `text` with the whitespace of `model`. Both are valid JSON. The bytes before the first changed
 * token and after the last one are those of the model. Between them, each gap is the one that the model first uses in
 * such a place, for example after a comma.
 */
export function spacedLike(text, model) {
    const {tokens} = split(text);
    const old = split(model);
    const usual = new Map();
    for (let i = old.tokens.length - 1; i > 0; i--) {
        usual.set(placeOf(old.tokens, i), old.gaps[i]);
    }
    const most = Math.min(tokens.length, old.tokens.length);
    let [head, tail] = [0, 0];
    while (head < most && tokens[head] === old.tokens[head]) {
        head++;
    }
    while (head + tail < most && tokens.at(-1 - tail) === old.tokens.at(-1 - tail)) {
        tail++;
    }
    const gap = (i) => {
        const at = i <= head ? i : i >= tokens.length - tail ? i - tokens.length + old.tokens.length : -1;
        const place = placeOf(tokens, i);
        return i === 0 || (at > 0 && placeOf(old.tokens, at) === place) ? old.gaps[at] : usual.get(place) ?? '';
    };
    return tokens.map((token, i) => gap(i) + token).join('') + old.gaps.at(-1);
}
