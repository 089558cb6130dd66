#compdef tercet
# SPDX-License-Identifier: Apache-2.0
# Completes the tercet command in zsh. `tercet --complete` lists what can follow the words so far, and FILE stands for file names.
local -a before found

before=("${(@Q)words[2,CURRENT-1]}")
if [[ $PREFIX == --*=* ]]; then
    before+=("${PREFIX%%=*}")
    compset -P 1 '*='
fi
found=(${(f)"$(tercet --complete "${before[@]}" 2>/dev/null | tr '\t' :)"})
if [[ $PREFIX == -* ]]; then
    found=(${(M)found:#-*})
    _describe -o option found -S ''
else
    (( ${found[(Ie)FILE]} )) && _files
    found=(${${found:#-*}:#FILE})
    _describe command found
fi
