// SPDX-License-Identifier: Apache-2.0
// The dashboard's tests evaluate this in the browser. It lists the page's layout faults: text that leaves the window, is clipped or
// overlaps other text, and controls that are out of reach. Fixed and sticky elements may cover the page.
(() => {
  const bad = [], all = [];
  const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  for (let t; (t = walker.nextNode());) {
    const range = document.createRange(), e = t.parentElement;
    range.selectNodeContents(t);
    if (!t.data.trim() || !e.checkVisibility({visibilityProperty: true})) continue;
    const boxes = [];
    let fixed = false;
    for (let p = e; p; p = p.parentElement) {
      const s = getComputedStyle(p);
      fixed ||= ['fixed', 'sticky'].includes(s.position);
      if (s.overflowX !== 'visible' && p !== document.documentElement) boxes.push(p.getBoundingClientRect());
    }
    if (boxes.some(b => b.width < 2)) continue;  // for screen readers
    if (e.closest('pre, .command')) continue;  // These scroll.
    for (const r of range.getClientRects()) {
      const cuts = b => r.right > b.right + 1 || r.bottom > b.bottom + 3;
      const meets = o => o.t !== t && r.left < o.r.right - 2 && o.r.left < r.right - 2 &&
        r.top < o.r.bottom - 5 && o.r.top < r.bottom - 5;
      if (r.left < -1 || r.right > innerWidth + 1 || boxes.some(cuts)) bad.push('cut: ' + t.data);
      if (fixed) continue;
      if (all.some(meets)) bad.push('over another: ' + t.data);
      all.push({t, r});
    }
  }
  for (const e of document.querySelectorAll('main button, main select, main input:not([type=file]), main .button'))
    if (e.getBoundingClientRect().right > innerWidth - 8) bad.push('beyond the edge: ' + e.textContent);
  if ([...document.querySelectorAll('*')].some(e => e.onclick && !e.matches('a, button, input'))) bad.push('no keyboard gets there');
  if (document.documentElement.scrollWidth > innerWidth) bad.push('the page is too wide');
  return bad;
})();
