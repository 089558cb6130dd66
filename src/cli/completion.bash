# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Completes the tercet command in bash. `tercet --complete` lists what can follow the words so far, and FILE stands for file names.
_tercet()
{
    local cur=${COMP_WORDS[COMP_CWORD]} prev=${COMP_WORDS[COMP_CWORD-1]} word files=''
    local -a before=()
    COMPREPLY=()
    for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
        [[ $word == = ]] || before+=("$word") # bash splits --name=value into three words
    done
    [[ $cur == = ]] && cur=''
    [[ $prev == = && ${#before[@]} -gt 0 && ${before[-1]} != -* ]] && return
    while IFS=$'\t' read -r word _; do
        if [[ $word == FILE ]]; then
            files=1
        elif [[ $word == "$cur"* && ($word != -* || $cur == -*) ]]; then
            COMPREPLY+=("$word")
        fi
    done < <(tercet --complete "${before[@]}" 2>/dev/null)
    [[ ${COMPREPLY[0]-} == *= ]] && compopt -o nospace
    if [[ $files && $cur != -* ]]; then
        compopt -o filenames
        mapfile -t -O ${#COMPREPLY[@]} COMPREPLY < <(compgen -f -- "$cur")
    fi
}
complete -F _tercet tercet
