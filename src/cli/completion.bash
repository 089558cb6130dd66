# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Completes the tercet command in bash. The subcommands and options are read from the output of --help.
_tercet()
{
    local cur=${COMP_WORDS[COMP_CWORD]} prev=${COMP_WORDS[COMP_CWORD-1]} verb='' word words=''
    COMPREPLY=()
    [ "$prev" = = ] && prev=${COMP_WORDS[COMP_CWORD-2]}
    for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
        [[ $word == -* || $word == = ]] || { verb=$word; break; }
    done
    if [ "$prev" = --config ]; then
        compopt -o filenames
        mapfile -t COMPREPLY < <(compgen -f -- "${cur#=}")
        return
    fi
    if [[ $cur == -* ]]; then
        words=$(tercet ${verb:+"$verb"} --help 2>/dev/null | sed -n 's/^  \(-.,\|   \) \(--[a-z-]*=\{0,1\}\).*/\2/p')
        mapfile -t COMPREPLY < <(compgen -W "$words" -- "$cur")
        [[ ${COMPREPLY[0]-} == *= ]] && compopt -o nospace
        return
    fi
    case $verb in
    '') words=$(tercet --help 2>/dev/null | sed -n 's/^  \([a-z-]*\)  *.*/\1/p') ;;
    node | meta | client | gateway | mirror) [ "$prev" = "$verb" ] && words=$(tercet "$verb" --help 2>/dev/null | sed -n '/^Options:/q; s/^  \([a-z][a-z]*\)  *.*/\1/p') ;;
    key) [ "$prev" = key ] && words='new add list revoke renew rotate plaintext' ;;
    names) [ "$prev" = names ] && words='behind synced' ;;
    trash) [ "$prev" = trash ] && words='list restore empty keep' ;;
    quota) [ "$prev" = quota ] && words='set list remove' ;;
    clean) [ "$prev" = clean ] && words='node member' ;;
    scrub) [ "$prev" = scrub ] && words=node ;;
    snapshot) [ "$prev" = snapshot ] && words='create delete diff list remove restore schedule policy'
        [[ ${COMP_WORDS[2]} == schedule && $COMP_CWORD -gt 3 ]] && compopt -o nospace && words='hourly= daily= weekly= monthly= off' ;;
    esac
    mapfile -t COMPREPLY < <(compgen -W "$words" -- "$cur")
    case $verb in
    locate | verify | explain | usage | quota | umount | trash | versions | scrub | snapshot | mirror | meta | init | join | rebuild | mount | clone | status)
        compopt -o filenames
        mapfile -t -O ${#COMPREPLY[@]} COMPREPLY < <(compgen -f -- "$cur")
        ;;
    esac
}
complete -F _tercet tercet
