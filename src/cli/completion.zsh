#compdef tercet
# SPDX-License-Identifier: Apache-2.0
# Completes the tercet command in zsh. The subcommands and options are read from the output of --help.
local verb word
local -a found

for word in "${(@)words[2,CURRENT-1]}"; do
    [[ $word == -* ]] || { verb=$word; break }
done
if [[ $PREFIX == --config=* ]]; then
    compset -P '--config='
    _files
elif [[ $PREFIX == -* ]]; then
    found=(${(f)"$(tercet $verb --help 2>/dev/null | sed -n 's/^  \(-.,\|   \) \(--[a-z-]*=\{0,1\}\)[^ ]*  *\(.*\)/\2:\3/p')"})
    _describe -o option found -S ''
elif [[ -z $verb ]]; then
    found=(${(f)"$(tercet --help 2>/dev/null | sed -n 's/^  \([a-z-]*\)  *\(.*\)/\1:\2/p')"})
    _describe command found
elif [[ $verb == (node|meta|client|gateway|mirror) && $words[CURRENT-1] == $verb ]]; then
    found=(${(f)"$(tercet $verb --help 2>/dev/null | sed -n '/^Options:/q; s/^  \([a-z][a-z]*\)  *\(.*\)/\1:\2/p')"})
    _describe command found
else
    _files
fi
