# fish completion for effectd. To load it in the current shell: effectd completion fish | source
function __effectd_complete
    set -l typed (commandline -ct)
    set -l words (commandline -opc)
    for line in ($words[1] complete -- $words[2..-1] "$typed" 2>/dev/null)
        if test "$line" = :files
            __fish_complete_path "$typed"
        else
            echo $line
        end
    end
end
complete -c effectd -f -a '(__effectd_complete)'
