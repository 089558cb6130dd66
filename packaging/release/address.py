# SPDX-License-Identifier: Apache-2.0
"""Where releases are published. Every address derives from one setting, the owner's GitHub repository, which may be unset."""
import re

from checkout import SOURCE, Failure, read

SETTING = 'packaging/release/github-repository'
PARAGRAPH = re.compile(r'(?<=<!-- address -->\n).*?(?=<!-- end of address -->)', re.S)  # in the README
UNPUBLISHED = '''\
Tercet has no public package repository yet. Run `tools/release` in a clone to
[build one](docs/internals/RELEASING.md#build-a-release), and serve `build-release` from a web server that you trust. On
each machine, set the shell variable `url` to its address.
'''
PUBLISHED = '''\
On each machine, set the address of the package repository:

    url={site}

The container image is `{image}`.
'''


def validated(name: str) -> str:
    if not re.fullmatch(r'[A-Za-z0-9]+(-[A-Za-z0-9]+)*/[A-Za-z0-9]+([-_.][A-Za-z0-9]+)*', name) or name.endswith('.git'):
        raise Failure(f'expected a GitHub repository in the form OWNER/NAME, but got {name!r}')
    return name


def image(repository: str | None) -> str:
    return 'ghcr.io/' + repository.lower() if repository else 'tercet'


def site(repository: str) -> str:
    owner, name = repository.split('/')
    host = owner.lower() + '.github.io'
    return 'https://' + host + ('' if name.lower() == host else '/' + name)


def readme_for(repository: str | None) -> str:
    paragraph = PUBLISHED.format(site=site(repository), image=image(repository)) if repository else UNPUBLISHED
    text, count = PARAGRAPH.subn(paragraph, read('README.md'))
    if count != 1:
        raise Failure('README.md must have one paragraph between <!-- address --> and <!-- end of address -->')
    return text


def checked_repository() -> str | None:
    name = re.sub(r'(?m)^#.*', '', read(SETTING)).strip()
    repository = validated(name) if name else None
    if readme_for(repository) != read('README.md'):
        raise Failure(f'the address in README.md disagrees with {SETTING}; run tools/release --set-repository={name}')
    return repository


def set_repository(name: str) -> None:
    """An empty name removes the setting."""
    readme = readme_for(validated(name) if name else None)
    comments = ''.join(re.findall(r'(?m)^#.*\n', read(SETTING)))
    (SOURCE / SETTING).write_text(comments + (name and name + '\n'), encoding='utf-8')
    (SOURCE / 'README.md').write_text(readme, encoding='utf-8')
