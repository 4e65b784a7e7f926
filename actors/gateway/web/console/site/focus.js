/* focus: restores the keyboard focus when the focused button is removed or temporarily disabled. Otherwise keyboard
 * users would have to start again at the top of the page. */

let trail = []; /* the element that last had the focus, and its ancestors */

const forget = () => {
    trail = [];
};

addEventListener('focusin', ({target}) => {
    forget();
    for (let node = /** @type {Element} */ (target); node && node !== document.body; node = node.parentElement) {
        trail.push(node);
    }
});
/* Do not restore the focus if the user moves it. */
addEventListener('pointerdown', forget, true);
addEventListener('keydown', (event) => event.key === 'Tab' && forget(), true);

/** Call this after each redraw. */
export function keepFocus() {
    if (!trail.length || document.activeElement !== document.body || !document.hasFocus()) {
        return;
    }
    const near = trail.filter((node) => node.isConnected);
    if (near[0]?.disabled) {
        return; /* it will be enabled again */
    }
    /* Skip input fields, because focusing one opens the keyboard on a phone. */
    const choices = near.flatMap((node) => (node.tabIndex >= 0 || node.id === 'main' ? [node]
        : [...node.querySelectorAll('button:not(:disabled), a[href], [tabindex="0"]')]));
    choices.find((node) => node.checkVisibility())?.focus({preventScroll: true});
}
