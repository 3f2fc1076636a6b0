
# Completes the names of the cluster's objects, in addition to commands and flags.
_swarmctl_names() {
    _swarmctl "$@"
    local current="${COMP_WORDS[COMP_CWORD]}" previous="${COMP_WORDS[COMP_CWORD-1]}" noun= verb= word= field=Name list=ls
    case "$current" in -*) return ;; esac
    case "$previous" in
        --filter)
            word=" ${COMP_WORDS[*]:1:COMP_CWORD-1} "
            compopt -o nospace 2>/dev/null
            COMPREPLY=($(compgen -W "$(_swarmctl_filters "${word// list / ls }")" -- "$current"))
            return
            ;;
        --secret|--secret-add|--secret-rm) noun=secret verb=use ;;
        --config|--config-add|--config-rm) noun=config verb=use ;;
        --network|--network-add|--network-rm) noun=network verb=use ;;
        --skip|--to|--node) noun=node verb=use ;;
        -*) return ;;
        *)
            for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
                case "$noun:$word" in
                    :start|:stop|:restart|:kill|:pause|:unpause|:rm|:rename|:port|:export|:container)
                        noun=container verb=use field=Names ;;
                    :run|:create|:rmi|:push|:save|:history|:tag) noun=image verb=use field=Repository ;;
                    :exec|:attach|:top|:stats|:logs|:port-forward|:debug|:wait|:diff|:why) noun=service verb=use ;;
                    :service|:node|:secret|:config|:volume|:network) noun="$word" ;;
                    :middleware) noun=middleware ;;
                    :stack|:image|:context|:task|:system|:swarm|:dev|:docker) return ;;
                    *:inspect|*:rm|*:remove|*:update|*:ps|*:logs|*:rollback|service:history|service:restart|*:promote|*:demote|volume:move|volume:use|volume:backup|volume:snapshot|volume:history|volume:restore)
                        [ -z "$noun" ] || verb="$word" ;;
                    # The volume that is moved; the next argument is a node.
                    volume:*) [ "$verb" != move ] || noun=node ;;
                esac
            done
            ;;
    esac
    [ -n "$verb" ] || return
    [ "$noun" != node ] || field=Hostname
    [ "$noun" != image ] || noun=docker list=images
    [ "$noun" != middleware ] || noun=domain list="middleware ls"
    [ "$noun" != container ] || list="ls -a"
    word="$(swarmctl "$noun" $list --format "{{.$field}}" 2>/dev/null)"
    COMPREPLY+=($(compgen -W "$word" -- "$current"))
}
complete -F _swarmctl_names -o nosort -o bashdefault -o default swarmctl
