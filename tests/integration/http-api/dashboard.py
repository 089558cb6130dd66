# SPDX-License-Identifier: Apache-2.0
"""Reads and operates the dashboard in a browser (webdriver.py), for the tests of its pages."""
import os

from cluster import wait_until

with open(os.path.join(os.path.dirname(__file__), 'layout-faults.js')) as script_file:
    LAYOUT_FAULTS = 'return (\n%s)' % script_file.read().rstrip(';\n')


class Page:
    """The dashboard, as somebody sees it."""

    def __init__(self, browser, url):
        self.b, self.url = browser, url

    def text(self):
        return self.b.run('return document.body.innerText')

    def see(self, *what):
        def there():
            return all(w in self.text() for w in what) and not self.b.run("return !!document.querySelector('.waiting')")
        try:
            wait_until('page with ' + ', '.join(what), there, 60)
        except TimeoutError:
            print(self.text())
            raise

    def press(self, name):
        """Clicks the button, link or checkbox with this text or label. An open dialog covers the rest of the page."""
        script = '''
const it = [...(document.querySelector('dialog[open]') || document).querySelectorAll('button, a, input')].find(
  e => !e.disabled && [e.textContent.trim(), e.getAttribute('aria-label')].includes(arguments[0]));
it?.click();
return !!it;'''
        wait_until('button ' + name, lambda: self.b.run(script, name))

    def submit(self, **values):
        """Fills in the open dialog and presses its main button."""
        wait_until('dialog', lambda: self.has('dialog[open] .main:enabled'))
        self.b.run('''
const form = document.querySelector('dialog[open] form');
for (const [name, value] of Object.entries(arguments[0])) form.elements[name].value = value;
form.querySelector('.main').click();''', values)

    def has(self, selector):
        return self.b.run('return !!document.querySelector(arguments[0])', selector)

    def texts(self, selector):
        return self.b.run('return [...document.querySelectorAll(arguments[0])].map(e => e.innerText)', selector)

    def wrapped(self, selector):
        """The texts in the elements that match @selector which take more than one line."""
        return self.b.run('''
const found = [], range = document.createRange();
for (const e of document.querySelectorAll(arguments[0])) {
  for (const walker = document.createTreeWalker(e, NodeFilter.SHOW_TEXT); walker.nextNode();) {
    range.selectNode(walker.currentNode);
    if (range.getClientRects().length > 1) found.push(walker.currentNode.data);
  }
}
return found;''', selector)

    def go(self, address, *what):
        self.b.run('''
if (location.hash !== '#' + arguments[0])
  return new Promise(done => { addEventListener('hashchange', () => done(), {once: true}); location.hash = arguments[0]; });''', address)
        self.see(*what)
